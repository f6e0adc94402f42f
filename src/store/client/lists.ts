/** Lists queues, schedules, subscriptions, locks and leases. */

import { checkOptions, integer, readRules, spreadable } from "../../raft/util/check-options.ts";
import type { ReadOptions } from "../../raft/client/options.ts";
import { compareText } from "../../raft/codec/text.ts";
import type { QueueSettings, QueueReport, SubscriptionInfo } from "../jobs/protocol/jobs.ts";
import type { LeaseInfo } from "../leases/protocol.ts";
import { nameRule, type LockEntry, type RequestId } from "../locks/protocol.ts";
import type { ScheduleStatus, SkipReason } from "../jobs/protocol/schedules.ts";
import type { StoreCalls } from "./calls.ts";
import { dateOf } from "../jobs/client/lookups.ts";

/** Options for a list. A long list is read in parts, at different moments. `timeoutMs` limits each part. */
export interface ListOptions extends ReadOptions {
  /** Maximum number of items, at least 1. Default: all. */
  readonly limit?: number | undefined;
}

/** Options for `listLocks`. */
export interface ListLocksOptions extends ListOptions {
  /** Lists only the lock with this name. Default: all locks. */
  readonly name?: string | undefined;
}

/** A queue with its job counts. Its settings have the same names and meanings as in `Queue.configure`. */
export interface QueueInfo extends Omit<QueueReport, keyof QueueSettings> {
  readonly maxAttempts: number;
  readonly backoff: { readonly baseMs: number; readonly maxMs: number };
  readonly maxRunning: number;
  /** The queue's rate limit: at most `max` attempts start within `perMs` milliseconds. `undefined` if there is no limit. */
  readonly rateLimit: { readonly max: number; readonly perMs: number } | undefined;
  /** Maximum duration of an attempt in milliseconds, or `undefined` if there is no limit. */
  readonly attemptTimeoutMs: number | undefined;
  readonly keep: { readonly jobs: number; readonly bytes: number; readonly ageMs: number };
}

/** A schedule, without the data of its jobs. */
export interface ScheduleInfo extends Omit<ScheduleStatus, "last" | "next" | "lastSkipped"> {
  /** The last occurrence that has added a job. */
  readonly last: Date | undefined;
  /** The next occurrence, or `undefined` until the leader has computed it. Just after a change, it can still reflect the old settings. */
  readonly next: Date | undefined;
  /** The latest occurrence that has added no job: the previous job had not ended, the cluster was unavailable, or the queue was full. */
  readonly lastSkipped: { readonly at: Date; readonly reason: SkipReason } | undefined;
}

/** A request that holds a lock or waits for it. */
export interface LockInfo extends Omit<LockEntry, "since"> {
  /** Time in milliseconds for which the request has been holding the lock or waiting for it. */
  readonly durationMs: number;
}

const listRules = { ...readRules, limit: integer(1) };

export function listQueues(calls: StoreCalls, options: ListOptions): Promise<readonly QueueInfo[]> {
  return readPages(calls, options, async (after: string | undefined, limit, rest) => {
    const { queues } = (await calls.ask({ type: "queues", after, limit }, rest)).answer;
    return [queues.map(listedQueue), queues[limit - 1]?.name];
  });
}

export function listSchedules(
  calls: StoreCalls,
  options: ListOptions,
): Promise<readonly ScheduleInfo[]> {
  return readPages(calls, options, async (after: string | undefined, limit, rest) => {
    const { schedules } = (await calls.ask({ type: "schedules", after, limit }, rest)).answer;
    return [schedules.map(listedSchedule), schedules[limit - 1]?.name];
  });
}

export function listSubscriptions(
  calls: StoreCalls,
  options: ListOptions,
): Promise<readonly SubscriptionInfo[]> {
  return readPages(calls, options, async (after: string | undefined, _, rest) => {
    const { subscriptions } = (await calls.ask({ type: "subscriptions", after }, rest)).answer;
    return [subscriptions, subscriptions.at(-1)?.topic];
  });
}

export async function listLocks(
  calls: StoreCalls,
  options: ListLocksOptions,
): Promise<readonly LockInfo[]> {
  checkOptions(options, { ...listRules, name: nameRule });
  const { name, ...others } = spreadable(options);
  const locks = await readPages(
    calls,
    others,
    async (after: RequestId | undefined, limit, rest) => {
      const { entries, time } = (await calls.ask({ type: "locks", name, after, limit }, rest))
        .answer;
      const last = entries[limit - 1];
      const next = last && { name: last.name, lease: last.lease, request: last.request };
      return [entries.map((entry) => listedLock(entry, time)), next];
    },
  );
  return locks.toSorted((a, b) => compareText(a.name, b.name) || a.index - b.index);
}

export async function listLeases(
  calls: StoreCalls,
  options: ListOptions,
): Promise<readonly LeaseInfo[]> {
  const all = await readPages(calls, options, async (after: number | undefined, limit, rest) => {
    const { leases } = (await calls.ask({ type: "leases", after, limit }, rest)).answer;
    return [leases, leases.at(-1)?.id];
  });
  return all.toSorted((a, b) => a.id - b.id);
}

/** Reads the items after a position. Also returns the position of the last one, or `undefined` if there are no more. */
type ReadPage<Item, Position> = (
  after: Position | undefined,
  limit: number,
  options: ReadOptions,
) => Promise<readonly [items: readonly Item[], last: Position | undefined]>;

export async function readPages<Item, Position>(
  { bounds }: Pick<StoreCalls, "bounds">,
  options: ListOptions,
  read: ReadPage<Item, Position>,
): Promise<readonly Item[]> {
  checkOptions(options, listRules);
  const { limit = Infinity, ...rest } = spreadable(options);
  const items: Item[] = [];
  let after: Position | undefined;
  do {
    const [page, last] = await read(
      after,
      Math.min(bounds.itemsPerPart, limit - items.length),
      rest,
    );
    items.push(...page);
    after = last;
  } while (after !== undefined && items.length < limit);
  return items.slice(0, limit);
}

export function listedQueue(queue: QueueReport): QueueInfo {
  const { baseMs, maxMs, rateLimit, timeoutMs, keepJobs, keepBytes, keepMs, ...others } = queue;
  const keep = { jobs: keepJobs, bytes: keepBytes, ageMs: keepMs };
  const settings = { backoff: { baseMs, maxMs }, rateLimit, attemptTimeoutMs: timeoutMs, keep };
  return { ...others, ...settings };
}

/** Converts a lock entry to a `LockInfo`. `now` is the cluster time in milliseconds. */
function listedLock({ since, ...entry }: LockEntry, now: number): LockInfo {
  return { ...entry, durationMs: Math.max(0, now - since) };
}

function listedSchedule(schedule: ScheduleStatus): ScheduleInfo {
  const { last, next, lastSkipped: skip } = schedule;
  const lastSkipped = skip && { at: new Date(skip.at), reason: skip.reason };
  return { ...schedule, last: dateOf(last), next: dateOf(next), lastSkipped };
}
