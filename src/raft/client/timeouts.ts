/** Words the error of a call whose time is over. It names the most likely reason. */

import type { RaftError } from "../errors.ts";
import type { ClientConnection } from "./connection.ts";
import type { Endpoints } from "./endpoints.ts";
import { isForAnyNode, type Operation, type RequestOwner } from "./operation.ts";

/** The observations of a client that can explain a timeout. */
interface Signs {
  readonly endpoints: Endpoints;
  readonly connection: ClientConnection<RequestOwner> | undefined;
  readonly unavailable: RaftError | undefined;
}

export function explainTimeout(
  operation: Operation,
  { endpoints, connection, unavailable }: Signs,
): { readonly text: string; readonly cause?: unknown } {
  const { request, startedAt, timeoutMs, isQueued, waitingFor } = operation;
  if (waitingFor !== undefined)
    return { text: `the change goes on, but has not ended within ${timeoutMs} ms: ${waitingFor}` };
  if (operation.waitingId !== undefined)
    return { text: `the query has waited for ${timeoutMs} ms` };
  const who = isForAnyNode(request) ? "any node" : "a leader";
  // A node that refuses a call which needs no leader says why, for example that it is in quarantine.
  const isRefused = isForAnyNode(request) && operation.lastError?.code === "RAFT_NOT_LEADER";
  const refusal = isRefused ? operation.lastError : unavailable;
  const why = refusal?.message ?? overloadFor(operation, connection);
  const text = `no answer from ${who} within ${timeoutMs} ms${why === undefined ? "" : ` (${why})`}`;
  // If the call was sent, the cause is the node that has not answered, and not the nodes that could not be reached.
  const problems = isQueued ? endpoints.problemsSince(startedAt) : "";
  const cause = isQueued ? endpoints.lastFailureSince(startedAt) : undefined;
  return { text: problems === "" ? text : `${text}: ${problems}`, cause };
}

/** Describes the signs of an overload that the client has seen during a call, if any. */
function overloadFor(
  { lastError, startedAt }: Operation,
  connection: Signs["connection"],
): string | undefined {
  if (lastError?.code === "RAFT_OVERLOADED") return `overloaded: ${lastError.message}`;
  const isAlive = connection?.wasAliveAfter(startedAt) === true;
  return isAlive ? "the member answers pings, so it is overloaded or slow" : undefined;
}
