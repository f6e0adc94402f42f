/** The commands and queries for locks and semaphores. */

import type { LogIndex } from "../../core/types.ts";
import { integer, oneOf, optional, trueOrFalse } from "../../raft/util/check-options.ts";
import { fields, type Fields } from "../../raft/codec/rules.ts";
import { command, OTHER_DATA, resultOf, type CommandIn } from "../protocol/declarations.ts";
import { leaseRequest } from "../leases/protocol.ts";
import type { Bare } from "../protocol/results.ts";
import { nameAfter } from "../protocol/values.ts";

/** Names of locks follow the rules for keys. */
export const nameRule = nameAfter("");

/** Identifies a request for a lock. */
const requestId = { name: nameRule, ...leaseRequest };

export const lockCommands = {
  /** Requests a lock. A duplicate of the command returns the current state of the request and changes nothing. */
  acquire: command({
    fields: {
      ...requestId,
      /** The holders in the mode "read" share the lock. The mode "write" is exclusive. */
      mode: oneOf("read", "write"),
      /** For semaphores: the new maximum number of holders in the mode "read". By default, there is no maximum. */
      permits: optional(integer(1)),
      /** Whether to wait if the lock is taken. */
      wait: trueOrFalse,
    },
    ...OTHER_DATA,
    role: "holder",
    result: resultOf<{ readonly status: "requested"; readonly state: RequestState }>(),
    whenDiskIsFull: "accept",
  }),
  /** Releases a lock or stops waiting for it. If the `acquire` has not arrived yet, it will be refused. */
  release: command({
    fields: requestId,
    ...OTHER_DATA,
    role: "owner",
    priority: "vital",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Makes all later fencing tokens higher than `above`. The maximum leaves room for 10^15 grants. */
  "raise-tokens": command({
    fields: { above: integer(0, 8e15) },
    ...OTHER_DATA,
    role: { operatorTo: "raise the fencing tokens" },
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
};

export type RequestId = Fields<typeof requestId>;
export type AcquireCommand = CommandIn<typeof lockCommands, "acquire">;
export type LockMode = AcquireCommand["mode"];

/** The result of `acquire`, and the state of a request. */
export type RequestState =
  /** `token` is the fencing token, as in `LockEntry`. */
  | { readonly status: "granted"; readonly token: LogIndex }
  | {
      readonly status:
        /** The request is in the queue. */
        | "waiting"
        /** The request does not exist any more, because it was released or its lease has ended. */
        | "gone"
        /** The lock is taken, and the request does not wait. */
        | "taken"
        /** The lease has ended. */
        | "lost"
        /** The request number was used before, or is lower than the numbers of all open requests. The client must use a new number. */
        | "refused"
        /** 10,000 requests already wait for the lock, or the lease already has 20,000 keys, lock requests and workers. */
        | "overloaded";
    };

export const lockQueries = {
  /** Asks for holders and waiting requests. */
  locks: {
    /** Default: all locks. */
    name: optional(nameRule),
    /** The list starts after this request, which need not exist any more. By default, the list starts with the first request. */
    after: optional(fields(requestId)),
    /** Maximum number of entries. */
    limit: integer(1, 1000),
  },
  /** Asks for the state of a request. The answer is delayed as long as the request waits for its lock. */
  request: requestId,
};

/** A query for the holders of locks and the waiting requests. */
export type LockQuery = Fields<typeof lockQueries.locks>;

/** A request that holds a lock or waits for it. */
export interface LockEntry {
  /** The name of the lock. */
  readonly name: string;
  /** The id of the client's lease. `request` is the number of the request within this lease. */
  readonly lease: LogIndex;
  readonly request: number;
  readonly mode: LockMode;
  /** Log index of the `acquire`. Waiting requests are served in this order. */
  readonly index: LogIndex;
  /** Cluster time in milliseconds since which the request holds the lock or waits for it. */
  readonly since: number;
  /**
   * The fencing token of a holder: the log index of the grant, or a higher number after an import. `undefined` while the request waits.
   * Every holder has a higher token than all earlier exclusive holders. An exclusive holder has a higher token than all earlier holders.
   * Holders that share the lock all have the token of the first of them. So a resource that rejects tokens below the last token it saw
   * accepts all current holders.
   */
  readonly token: LogIndex | undefined;
  /** Host name of the process that holds the lease. */
  readonly host: string;
  readonly process: number;
}

/** A page of lock holders and waiting requests. */
interface LockList {
  /** Cluster time in milliseconds of the last command. The times in the entries are cluster times, too. */
  readonly time: number;
  readonly entries: readonly LockEntry[];
}

export type AnswerOfLocks =
  | ({ readonly type: "locks" } & LockList)
  | { readonly type: "request"; readonly state: RequestState };
