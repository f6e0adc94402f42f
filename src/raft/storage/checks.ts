/** Checks for damaged data, and for callers that violate the contract of `Storage`. */

import { RaftError } from "../errors.ts";

/** Throws `RAFT_CORRUPT` if `condition` is false. Damaged data is never repaired or skipped. */
export function verify(condition: boolean, message: string): asserts condition {
  if (!condition) throw new RaftError("RAFT_CORRUPT", message);
}

/** Throws `RAFT_INTERNAL` if the caller violates the contract of `Storage`. */
export function assertContract(condition: boolean, message: string): asserts condition {
  if (!condition) throw new RaftError("RAFT_INTERNAL", `the storage was misused: ${message}`);
}
