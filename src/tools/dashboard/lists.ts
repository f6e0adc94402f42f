/** Lists the queues, the locks and the unfinished transactions for the page. */

import type { CallOptions } from "../../raft/client/index.ts";
import { systemClock } from "../../raft/index.ts";
import type { KvClient, KvJobInfo, KvListedLock, KvListedSchedule } from "../../index.ts";
import { holderOf } from "../../store/util/holders.ts";
import type { LockHolder, LockList, LockState, QueueState, TwoPhaseList } from "./state.ts";
import { listTwoPhase } from "../../store/two-phase/index.ts";

const MAX_QUEUES = 100;
const MAX_SCHEDULES = 1000;
/** Limits of the search for the next due job, which reads all jobs: number of queues, and of jobs in each. */
const SEARCHED = { queues: 20, jobs: 100 };

export async function readQueues(
  client: KvClient,
  options: CallOptions,
): Promise<readonly QueueState[]> {
  const queues = await client.listQueues({ ...options, limit: MAX_QUEUES });
  const small = queues.filter(
    ({ waiting, delayed, running }) => delayed > 0 && waiting + delayed + running <= SEARCHED.jobs,
  );
  const searched = small.slice(0, SEARCHED.queues).map(async ({ name }) => {
    const { jobs } = await client.queue(name).list({ ...options, state: "delayed" });
    return [name, nextDueIn(jobs)] as const;
  });
  const due = new Map(await Promise.all(searched));
  const schedules = await client.listSchedules({ ...options, limit: MAX_SCHEDULES });
  return queues.map(({ name, isPaused, waiting, delayed, running, dead, finished }) => {
    const nextDueMs = due.get(name);
    const skips = schedules
      .filter(({ queue }) => queue === name)
      .flatMap(skipsOf)
      .slice(0, MAX_SHOWN);
    return { name, skips, isPaused, waiting, delayed, running, dead, finished, nextDueMs };
  });
}

const SKIP_REASONS = {
  overlap: "the previous job had not ended",
  late: "the cluster was unavailable",
  full: "the queue was full",
};

function skipsOf({ name, skipped, lastSkipped, isQueueFull }: KvListedSchedule): readonly string[] {
  if (isQueueFull) return [`Schedule ${name} adds no jobs, because the queue is full.`];
  if (lastSkipped === undefined) return [];
  const last = `${lastSkipped.at.toISOString()}: ${SKIP_REASONS[lastSkipped.reason]}`;
  return [`Schedule ${name}: ${skipped} skipped, last at ${last}.`];
}

/** Returns the time until the next delayed job is due, or `undefined` if no job is delayed. */
export function nextDueIn(jobs: readonly Pick<KvJobInfo, "state" | "dueAt">[]): number | undefined {
  const times = jobs.filter(({ state }) => state === "delayed").map(({ dueAt }) => Number(dueAt));
  return times.length === 0 ? undefined : Math.max(0, Math.min(...times) - systemClock.wallTime());
}

/** Maximum number of holders and waiting processes, or of transactions, that are read at a time. */
const MAX_ENTRIES = 1000;
const MAX_LOCKS = 100;
/** Maximum number of processes that the page shows for a lock, and of transactions. */
const MAX_SHOWN = 10;

export async function readLocks(client: KvClient, options: CallOptions): Promise<LockList> {
  const entries = await client.listLocks({ ...options, limit: MAX_ENTRIES });
  const byName = new Map<string, KvListedLock[]>();
  for (const entry of entries) {
    const requests = byName.get(entry.name);
    if (requests === undefined) byName.set(entry.name, [entry]);
    else requests.push(entry);
  }
  const locks = [...byName].map(([name, requests]) => lockFrom(name, requests));
  return {
    locks: locks.slice(0, MAX_LOCKS),
    isPartial: entries.length === MAX_ENTRIES || locks.length > MAX_LOCKS,
  };
}

function lockFrom(name: string, requests: readonly KvListedLock[]): LockState {
  const holders = requests.filter(({ token }) => token !== undefined);
  const waiters = requests.filter(({ token }) => token === undefined);
  return {
    name,
    isShared: holders.some(({ mode }) => mode === "read"),
    holders: shown(holders),
    waiters: shown(waiters),
    waiting: waiters.length,
  };
}

function shown(entries: readonly KvListedLock[]): readonly LockHolder[] {
  return entries
    .slice(0, MAX_SHOWN)
    .map(({ host, process, durationMs }) => ({ process: holderOf(host, process), durationMs }));
}

/** Age in milliseconds from which a decided transaction is shown. Younger ones are normal, and would make the page flicker. */
const LATE_MS = 5000;

export async function readTwoPhase(client: KvClient, options: CallOptions): Promise<TwoPhaseList> {
  const all = await listTwoPhase(client, { ...options, limit: MAX_ENTRIES });
  const late = all.filter(({ ageMs }) => ageMs >= LATE_MS);
  return {
    transactions: late
      .slice(0, MAX_SHOWN)
      .map(({ id, name, pending, ageMs }) => ({ id, name, pending, ageMs })),
    isPartial: late.length > MAX_SHOWN,
  };
}
