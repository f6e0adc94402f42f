/**
 * Keeps dates out of a cluster with format version 1, because its members could pass a date to a machine as an ordinary object.
 *
 * `apply` cannot refuse the text of a date, because members of version 0.2.0 accept it. So the sender appends the field `needs` to the
 * command, which makes it invalid for all members until the version is raised.
 */

import { isObject } from "../../raft/util/check-options.ts";
import { END_OF_DATE } from "./plain-data.ts";

/** The first format version with dates. */
export const WITH_DATES = { needs: 2 } as const;

/** Names of the fields in commands and values that contain plain data encoded as text. */
const TEXTS: ReadonlySet<string> = new Set(["json", "data", "result", "progress", "report"]);

/** Removes the field `needs`, because some commands store all their fields. */
export function withoutNeeds<Command extends object>(command: Command): Command {
  if (!("needs" in command)) return command;
  const { needs: _, ...rest } = command;
  return rest as Command;
}

/** Returns whether a command, a query or a part of either contains a date. */
export function hasDate(item: unknown): boolean {
  // An error that a machine has thrown must not be replaced by another one.
  if (!isObject(item) || item instanceof Uint8Array || item["type"] === "thrown") return false;
  if (Array.isArray(item)) return item.some(hasDate);
  for (const field in item) {
    const part = item[field];
    if (typeof part === "string" ? TEXTS.has(field) && part.includes(END_OF_DATE) : hasDate(part))
      return true;
  }
  return false;
}
