/** Checks for damaged data, for data of other versions, and for callers that violate the contract of `Storage`. */

import { RaftError } from "../errors.ts";
import { isEarlier, type Format } from "../../migrations/versions.ts";
import { version } from "../util/environment.ts";

/** Throws `RAFT_CORRUPT` if `condition` is false. Damaged data is never repaired or skipped. */
export function verify(condition: boolean, message: string): asserts condition {
  if (!condition) throw new RaftError("RAFT_CORRUPT", message);
}

/** Throws `RAFT_FORMAT_VERSION` unless a file has the current version of its format, or an earlier one that this build reads. */
export function verifyVersion(what: string, format: Format, found: unknown, current: number): void {
  if (found === current || isEarlier(format, found)) return;
  const problem = `${what} has format version ${String(found)}, which quorate ${version()} cannot read (it writes version ${current})`;
  throw new RaftError("RAFT_FORMAT_VERSION", `${problem}: use the version that has written it`);
}

/** Throws `RAFT_INTERNAL` if the caller violates the contract of `Storage`. */
export function assertContract(condition: boolean, message: string): asserts condition {
  if (!condition) throw new RaftError("RAFT_INTERNAL", `the storage was misused: ${message}`);
}

export function alreadyOpened(): RaftError {
  const text =
    "this storage was already opened or closed: create a new one for each start of a node";
  return new RaftError("RAFT_INVALID_OPTION", text);
}
