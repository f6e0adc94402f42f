/** Reads the table of the roles in docs/guides/security.md, so that tests check what the guide says. */

import { readFileSync } from "node:fs";
import type { Caller } from "../../src/raft/interfaces/transport.ts";

/** The roles in the order of the columns. */
export const ROLES = ["application", "operator", "member"] as const;

const guide = readFileSync(new URL("../../docs/guides/security.md", import.meta.url), "utf8");

/** Returns whether the row that begins with this text allows the role. */
export function allowedBy(row: string, role: Caller["role"]): boolean {
  const line = guide.split("\n").find((each) => each.startsWith(`| ${row}`));
  const cell = line?.split("|")[2 + ROLES.indexOf(role)]?.trim();
  if (cell !== "yes" && cell !== "no") throw new Error(`the table has no decision for "${row}"`);
  return cell === "yes";
}
