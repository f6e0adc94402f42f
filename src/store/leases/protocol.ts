/** The commands for leases, and the query that lists them. */

import { arrayOf, type Variant } from "../../raft/codec/rules.ts";
import type { LogIndex } from "../../core/types.ts";
import { integer, optional, trueOrFalse } from "../../raft/util/check-options.ts";
import {
  command,
  OF_HOLDER,
  OF_LEADER,
  resultOf,
  type CommandIn,
} from "../protocol/declarations.ts";
import type { Bare } from "../protocol/results.ts";
import { keyOperations, MAX_RANGE_LIMIT } from "../keys/protocol/keys.ts";
import { textUpTo } from "../protocol/values.ts";

/** Maximum TTL of a lease in milliseconds: 24 days. Long leases save a test cluster most renewals. */
export const MAX_LEASE_TTL_MS: number = 24 * 86_400_000;

export const leaseTtlRule = integer(2_000, MAX_LEASE_TTL_MS);

/** Identifies a worker, or a request for a lock. */
export const leaseRequest = {
  /** The lease of the client. When it ends, the lock is released, and the worker is lost. */
  lease: integer(1),
  /**
   * A number that the client chooses. It must be unique within the lease. The lease stores this number plus 1, which must be a safe
   * integer.
   */
  request: integer(1, Number.MAX_SAFE_INTEGER - 1),
};

const tick = {
  /** The new budget. Default `duePerTick`. */
  limit: optional(integer(1)),
  /** The agreed time in milliseconds since 1970, up to which appointments are due. */
  wallTime: optional(integer(0)),
  /** Keys for which reads wait. Those that are overdue end ahead of all others. */
  keys: optional(arrayOf(keyOperations.get.fields.key, MAX_RANGE_LIMIT)),
  /** Whether all watches and caches load their keys again, because a member may have given them wrong values. */
  reloadsWatches: optional(trueOrFalse),
};

export const leaseCommands = {
  /** Creates a lease. Its id is the log index of this command. */
  "grant-lease": command({
    fields: {
      /** The lease ends if it is not renewed for this long, in milliseconds. */
      ttlMs: leaseTtlRule,
      /** The name of the host that holds the lease, for operators. */
      host: textUpTo(255),
      /** The id of the process that holds the lease, for operators. */
      process: integer(0),
    },
    ...OF_HOLDER,
    role: "owner",
    priority: "internal",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Postpones the end of a lease. */
  "renew-lease": command({
    fields: {
      lease: integer(1),
      /**
       * The lowest number of an `acquire` that has neither been answered nor released. Lower numbers are refused from now
       * on, except for requests that hold a lock or wait for one.
       */
      lowestRequest: integer(1),
    },
    ...OF_HOLDER,
    priority: "urgent",
    result: resultOf<Bare<"ok" | "lost">>(),
    whenDiskIsFull: "accept",
    // Each client renews its lease now and then. A write of its own for each renewal would delay all other writes.
    canWait: true,
  }),
  /** Ends a lease before its deadline. Has no effect if it has ended. */
  "end-lease": command({
    fields: { lease: integer(1) },
    ...OF_HOLDER,
    role: "owner",
    priority: "internal",
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Like `end-lease`, for the lease of any client. Only operators may send it, and the leader logs it. */
  "revoke-lease": command({
    fields: { lease: integer(1) },
    ...OF_HOLDER,
    role: { operatorTo: "force the release of a lease and its locks" },
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /** Renews the budget for ending things that are due (see `state/budget.ts`). Only the leader sends it. */
  tick: command({
    fields: tick,
    since: ({ reloadsWatches }) => (reloadsWatches === undefined ? 1 : 2),
    ...OF_LEADER,
    reads: ({ keys = [] }) => keys.map((key) => ({ key })),
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
};

export type GrantLeaseCommand = CommandIn<typeof leaseCommands, "grant-lease">;

export const leaseQueries = {
  /** Lists leases in the order of their ids as text. A page can have fewer than `limit` leases. Only an empty page marks the end. */
  leases: { after: optional(integer(1)), limit: integer(1, 1000) },
};

export type LeaseQuery = Variant<typeof leaseQueries>;

/** A lease that has not ended. */
export interface LeaseInfo {
  /** The id, for `revokeLease`. */
  readonly id: LogIndex;
  /** Host name of the process that holds the lease. */
  readonly host: string;
  /** The id of the process that holds the lease. */
  readonly process: number;
  /** The lease ends if it is not renewed for this long, in milliseconds. */
  readonly ttlMs: number;
  /** Number of keys that belong to the lease. */
  readonly keys: number;
  /** Number of lock requests that belong to the lease, both granted and waiting. */
  readonly locks: number;
  /** Number of queue workers that belong to the lease. */
  readonly workers: number;
}

export interface AnswerOfLeases {
  readonly type: "leases";
  readonly leases: readonly LeaseInfo[];
}
