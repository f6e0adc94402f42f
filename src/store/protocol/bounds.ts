/** The large limits of the store that are no options, together with those of the library. The simulator shrinks them. */

import { BOUNDS } from "../../raft/util/bounds.ts";
import { MAX_ANSWER_BYTES } from "./changes.ts";
import { MAX_RANGE_LIMIT } from "./keys.ts";

/** All members of a cluster must have the same values of these, because results depend on them. */
const REPLICATED = {
  /** Keys, locks, waiting requests and workers that belong to one lease. */
  leaseReferences: 20_000,
  /** Gaps between the request numbers that a lease has used. */
  leaseGaps: 64,
  /** Requests that wait for one lock. */
  lockWaiters: 10_000,
  /** Queues that are subscribed to one topic. */
  subscriptions: 100,
  schedules: 10_000,
  /** Jobs that one command redrives or deletes. */
  jobsPerCommand: 1000,
  /** Past origins of the wall time. Each election adds one, because the cluster time stands still for a moment. */
  wallPeriods: 256,
};

export const STORE_BOUNDS = {
  ...BOUNDS,
  ...REPLICATED,
  /** Records that are being changed in place. Their size is only counted when they are saved. */
  drafts: 256,
  /** Bytes that a command reads or changes before the event loop handles other events. */
  bytesPerTurn: 4 * 2 ** 20,
  /** Keys, leases and jobs that expire before the event loop handles other events. */
  expiredPerTurn: 500,
  /** Names of queues or locks that an agenda keeps in memory. */
  agendaNames: 1000,
  /** Overdue keys at which a read looks. If there are more, it waits in any case. */
  overdueKeys: 1000,
  /** Queries that read many records at the same time. */
  scans: 8,
  /** Length of the former keys and values that the views of all queries keep, in bytes or characters. */
  viewsLength: 32 * 2 ** 20,
  /** Bytes of the recent changes, for watches. The option `watchHistoryBytes` replaces this. */
  historyBytes: 8 * 2 ** 20,
  /** Bytes of one block of them. A search reads whole blocks, so they are small. */
  historyBlockBytes: 64 * 1024,
  /** Bytes of them after which a search ends with the current log index, because the member does nothing else meanwhile. */
  searchBytes: 2 ** 20,
  /** Bytes of the changes that are collected for all waiting polls. Further polls search the recent changes themselves. */
  collectedBytes: 3 * MAX_ANSWER_BYTES,
  /** Conflicts of the call of a machine, after which the client must send it again. So its time limit ends the call. */
  conflicts: 20,
  /** Calls of machines that wait for a run or are in flight. */
  machineCalls: 16_384,
  /** Bytes of their entries in flight. Beyond them no call runs, because their writes are in memory. */
  effectsBytes: 16 * 2 ** 20,
  /** Length of the keys and values that a client keeps of the member in its process. */
  ownValuesLength: 16 * 2 ** 20,
  /** Unanswered requests to that member. With `MAX_OWN_LENGTH`, their values have at most 64 MiB. */
  ownRequests: 1024,
  /** Items that a client reads, deletes or adds in one part of a long call. */
  itemsPerPart: MAX_RANGE_LIMIT,
};

export type StoreBounds = Readonly<typeof STORE_BOUNDS>;
