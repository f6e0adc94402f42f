/** The queries for locks. */

import type { LogIndex } from "../../core/types.ts";
import { integer, optional } from "../../util/check-options.ts";
import { fields } from "../../util/typed-rules.ts";
import type { Fields } from "../../util/typed-rules.ts";
import { nameRule, requestId } from "./locks.ts";
import type { LockMode, RequestState } from "./locks.ts";

export const lockQueries = {
  /** Asks for holders and waiting requests. */
  locks: {
    /** Default: all locks. */
    name: optional(nameRule),
    /** Begins after this request, which need not exist any more. Default: the first one. */
    after: optional(fields(requestId)),
    /** Maximum number of entries. */
    limit: integer(1, 1000),
  },
  /** Asks for the state of a request. As long as it waits for its lock, the answer waits, too. */
  request: requestId,
};

/** Selects entries. */
export type LockQuery = Fields<typeof lockQueries.locks>;

/** A request that holds a lock or waits for it. */
export interface LockEntry {
  /** The name of the lock. */
  readonly name: string;
  /** The id of the lease of the client, and the number of the request within this lease. */
  readonly lease: LogIndex;
  readonly request: number;
  readonly mode: LockMode;
  /** Log index of the `acquire`. Waiting requests are served in this order. */
  readonly index: LogIndex;
  /** Cluster time in milliseconds since which the request holds the lock or waits for it. */
  readonly since: number;
  /**
   * The fencing token of a holder: the log index of the grant. It is higher than those of all earlier exclusive holders, and an
   * exclusive holder has a higher one than all earlier holders. Holders that share the lock have the same token, that of the first of
   * them. So a resource that rejects lower tokens than the last one accepts all present holders. `undefined` while the request waits.
   */
  readonly token: LogIndex | undefined;
  /** The machine and the process that hold the lease. */
  readonly host: string;
  readonly process: number;
}

/** A part of all holders and waiting requests. */
export interface LockList {
  /** Cluster time in milliseconds of the last command. The entries have the same clock. */
  readonly time: number;
  readonly entries: readonly LockEntry[];
}

export type AnswerOfLocks =
  | ({ readonly type: "locks" } & LockList)
  | { readonly type: "request"; readonly state: RequestState };
