/** The additions of `embed` to the info of a running member. */

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import type { MemberInfo } from "../../replicate/member/member-info.ts";
import type { WorkerRelease } from "../releases/protocol.ts";
import type { Settings } from "./options.ts";

/** Describes a running member of the store. */
export interface StoreMemberInfo extends MemberInfo {
  /** URL of the member's health server. The path is random, so only processes that can read the folder can query the server. */
  readonly health: string;
  /** The result of `fingerprintOf` for the modules that the member has loaded. */
  readonly modules?: string | undefined;
  /** The names of their migrations, each after the prefix of its table. */
  readonly migrations?: readonly string[];
  readonly release?: WorkerRelease | undefined;
}

/** Returns a hash of the code of modules, without the files that they import. */
export function fingerprintOf(modules: Settings["modules"]): string | undefined {
  if (modules === undefined) return undefined;
  const code =
    typeof modules === "string"
      ? sourceOf(modules)
      : JSON.stringify(modules, (_, value: unknown) =>
          typeof value === "function" ? String(value) : value,
        );
  return createHash("sha256").update(code).digest("base64url");
}

/** Returns a file's source code, or its URL if it cannot be read. With a loader such as tsx, the URL need not name a file. */
function sourceOf(url: string): string {
  try {
    return readFileSync(new URL(url), "utf8");
  } catch {
    return url;
  }
}
