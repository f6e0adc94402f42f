/** Errors of a node that cannot continue. */

import { InvariantViolation } from "../core/assert.ts";
import type { OldCopy } from "../core/assert.ts";
import { isRaftError, messageOf, RaftError, storageFailure } from "../errors.ts";

/** Converts what has stopped the member `name`. Some invariants fail if an operator starts a member from an old copy of its data. */
export function fatalError(cause: unknown, name: string): RaftError {
  if (isRaftError(cause)) return cause;
  const rule = messageOf(cause);
  if (!(cause instanceof InvariantViolation) || cause.oldCopy === undefined)
    return new RaftError("RAFT_INTERNAL", `a rule of the algorithm does not hold: ${rule}`, {
      cause,
    });
  const otherwise = `If no data was copied or restored, a disk has lost writes, or this is a bug to report (${rule})`;
  return new RaftError("RAFT_COPIED_DATA", `${adviceOn(cause.oldCopy, name)}. ${otherwise}`, {
    cause,
  });
}

function adviceOn(oldCopy: OldCopy, name: string): string {
  const recover =
    'stop all members, choose the data to keep, and run "quorate recover DIR --copies" with it';
  if (oldCopy === "any server")
    return `the data of ${name} contradicts that of another member, because members were started from old copies: ${recover}`;
  return (
    `the data of ${name} is an old copy, which lacks entries that it had acknowledged. Do not start ${name} with it again. ` +
    `Unless its original still runs, start ${name} with an empty folder, and run "quorate members replace ${name}"`
  );
}

/** Converts the error of a storage to a `RaftError`. It stops the node; the operation is never retried. */
export function storageError(cause: unknown): RaftError {
  return storageFailure(cause, "the storage has failed");
}

/**
 * Converts an error of the state machine. One that says that this version of the program is too old is not changed, because it tells
 * the operator what to do.
 */
export function applyError(what: string, cause: unknown): RaftError {
  if (isRaftError(cause, "RAFT_FORMAT_VERSION")) return cause;
  return new RaftError("RAFT_APPLY_FAILED", `${what}: ${messageOf(cause)}`, { cause });
}
