/**
 * Polls that were aborted. A node answers them as late as all others, and until then they take up places on their connection. If there are
 * too many, only a new connection has room for further polls at once.
 */

import { RaftError } from "../errors.ts";
import { ReadRequest } from "./operation.ts";
import type { RequestOwner } from "./operation.ts";

/** The reason for closing a connection whose node works. */
export const CROWDED: RaftError = new RaftError(
  "RAFT_CONNECTION_LOST",
  "too many polls on this connection were aborted",
);

/** Returns whether at least a tenth of the unanswered requests are such polls. With fewer, the others would be repeated too often. */
export function hasAbandonedPolls(owners: readonly RequestOwner[]): boolean {
  return owners.filter(isAbandonedPoll).length >= owners.length / 10;
}

function isAbandonedPoll(owner: RequestOwner): boolean {
  if (typeof owner === "string" || !owner.settled) return false;
  return owner.request instanceof ReadRequest && owner.request.isPoll;
}
