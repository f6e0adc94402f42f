/**
 * Renames the error codes that the preview has stored in the journals of workflows.
 *
 * A client converts them when it revives an error. Members leave them as they are: a journal counts its bytes, and one member may have
 * an entry in its tables while another one still has it in its log.
 */

const CODES: ReadonlyMap<unknown, string> = new Map([
  ["RAFT_FULL", "RAFT_LIMIT_REACHED"],
  ["RAFT_LOST", "RAFT_OWNERSHIP_LOST"],
  ["RAFT_NOT_ADMITTED", "RAFT_UNAVAILABLE"],
  ["RAFT_OTHER_RELEASE", "RAFT_VERSION_MISMATCH"],
  ["RAFT_REPLACED", "RAFT_PROPOSAL_DROPPED"],
]);

/** Returns the current value for a field of a stored error. */
export function currentErrorField(name: string, value: unknown): unknown {
  return (name === "code" && CODES.get(value)) || value;
}
