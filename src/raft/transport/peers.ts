/** Rules and errors that all transports share. */

import type { NodeId } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import type { PeerRefusal, TransportContext } from "../interfaces/transport.ts";

/** Returns the name in a full id such as `n1/6f2a91c0`. Returns a text without a store id unchanged. */
export function nameIn(id: NodeId): string {
  const end = id.lastIndexOf("/");
  return end === -1 ? id : id.slice(0, end);
}

/** Returns the refusal for a caller that expects the cluster `expected`, while this member belongs to a different cluster. */
export function wrongCluster(
  { name, clusterId }: Pick<TransportContext, "name" | "clusterId">,
  expected: string | undefined,
): PeerRefusal {
  const reason = `${name} belongs to cluster ${clusterId}, not ${expected}`;
  return { code: "RAFT_WRONG_CLUSTER", reason };
}

export function connectAborted(address: string, { reason }: AbortSignal): RaftError {
  const problem = `the attempt to connect to ${address} was aborted`;
  return new RaftError("RAFT_ABORTED", problem, { cause: reason });
}
