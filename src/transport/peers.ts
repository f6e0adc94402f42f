/** Rules, errors and logging that all transports share. */

import type { NodeId } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import type { PeerRefusal, TransportContext } from "../interfaces/transport.ts";
import type { Logger } from "../interfaces/logger.ts";

/** Returns the name in a full id such as `n1/6f2a91c0`. Returns a text without a store id unchanged. */
export function nameIn(id: NodeId): string {
  const end = id.lastIndexOf("/");
  return end === -1 ? id : id.slice(0, end);
}

/** The refusal of someone who expects the cluster `expected`. */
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

/** Maximum number of remembered subjects. They are limited because unknown hosts choose some of them. */
const MAX_SUBJECTS = 256;

/** Logs repeated problems only once. For example, a refused peer is refused again at every attempt to connect. */
export class LogOnce {
  readonly #logger: Logger;
  readonly #last = new Map<string, string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs `text`, unless the last message about this subject was the same. Returns whether it was logged. */
  warn(subject: string, text: string): boolean {
    if (this.#last.get(subject) === text) return false;
    if (this.#last.size >= MAX_SUBJECTS) this.#last.clear();
    this.#last.set(subject, text);
    this.#logger.warn(text);
    return true;
  }

  /** Forgets the last message about the subject, because the problem is solved. The next one is always logged. */
  forget(subject: string): void {
    this.#last.delete(subject);
  }
}
