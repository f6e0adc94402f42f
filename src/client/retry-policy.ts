/** The reaction of a client to the error of a node. */

import type { RaftErrorCode } from "../errors.ts";
import type { OperationRequest } from "./operation.ts";
import type { ClientSettings } from "./options.ts";

export type Advice =
  /** Reject the call: other nodes, or the same one later, would return the same error. */
  | "give up"
  /** Retry at the same node after a while. */
  | "wait"
  /** Retry at another node. */
  | "move on";

const ADVICE: Partial<Record<RaftErrorCode, Advice>> = {
  RAFT_INVALID_COMMAND: "give up",
  RAFT_INVALID_OPTION: "give up",
  RAFT_TOO_LARGE: "give up",
  RAFT_NO_SPACE: "give up",
  RAFT_QUERY_FAILED: "give up",
  RAFT_OVERLOADED: "wait",
  RAFT_REPLACED: "wait",
  RAFT_ABORTED: "wait",
};

/** Errors of a change of the members after which it must not be repeated, or not without the user. */
const MEMBERS_ADVICE: typeof ADVICE = {
  // Another client has cancelled the change. A repetition would start it again.
  RAFT_REPLACED: "give up",
  RAFT_CHANGE_PENDING: "give up",
  RAFT_CHANGE_UNSAFE: "give up",
  RAFT_TRANSFER_FAILED: "give up",
  // Another member than the expected one answers at the address of a new member.
  RAFT_WRONG_NODE: "give up",
  RAFT_WRONG_CLUSTER: "give up",
  RAFT_WRONG_STATE_MACHINE: "give up",
  RAFT_HANDSHAKE_REFUSED: "give up",
};

/**
 * Factor by which waits may grow longer while a member has no room for the client. Each attempt costs the member a handshake, and a few
 * hundred refused clients would leave it no time for others.
 */
const FULL_FACTOR = 10;

/** Returns how to react to an error with this code. Opening a session has no `request`. */
export function adviceOn(code: RaftErrorCode, request: OperationRequest | undefined): Advice {
  const special = request?.type === "members" ? MEMBERS_ADVICE[code] : undefined;
  return special ?? ADVICE[code] ?? "move on";
}

/**
 * Returns the time to wait before a retry, in milliseconds. `waits` is the number of earlier waits since the last success.
 * The times grow exponentially and are partly random, so that clients which failed at the same time do not retry at the
 * same time. `isFull` says that a member had no room for the client.
 */
export function retryDelay(waits: number, settings: ClientSettings, isFull = false): number {
  const { retryBaseMs, random } = settings;
  const retryMaxMs = settings.retryMaxMs * (isFull ? FULL_FACTOR : 1);
  const longest = Math.min(retryMaxMs, retryBaseMs * 2 ** Math.min(waits, 30));
  return (longest * (1 + random())) / 2;
}
