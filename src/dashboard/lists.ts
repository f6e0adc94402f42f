/** Lists the queues, their jobs and the locks for the page. */

import type { CallOptions } from "../client/index.ts";
import { systemClock } from "../index.ts";
import type { KvClient, KvListedJob, KvListedLock } from "../kv/index.ts";
import type { LockHolder, LockList, LockState, QueueJobs, QueueState } from "./state.ts";

const MAX_QUEUES = 100;
/** Maximum number of jobs that are read to find those that run. */
const MAX_READ = 1000;
/** Limits of the search for the next due job, which reads all jobs: number of queues, and of jobs in each. */
const SEARCHED = { queues: 20, jobs: 100 };
/** Maximum number of jobs, and of dead letters, that the page shows for a queue. */
const MAX_JOBS = 50;

export async function readQueues(
  client: KvClient,
  options: CallOptions,
): Promise<readonly QueueState[]> {
  const queues = await client.listQueues({ ...options, limit: MAX_QUEUES });
  const small = queues.filter(
    ({ waiting, delayed, running }) => delayed > 0 && waiting + delayed + running <= SEARCHED.jobs,
  );
  const searched = small.slice(0, SEARCHED.queues).map(async ({ name }) => {
    const jobs = await client.listJobs(name, { ...options, limit: SEARCHED.jobs });
    return [name, nextDueIn(jobs)] as const;
  });
  const due = new Map(await Promise.all(searched));
  return queues.map(({ name, isPaused, waiting, delayed, running, dead, finished }) => {
    const nextDueMs = due.get(name);
    return { name, isPaused, waiting, delayed, running, dead, finished, nextDueMs };
  });
}

/** Returns the time until the next delayed job is due, or `undefined` if there is none. */
export function nextDueIn(jobs: readonly KvListedJob[]): number | undefined {
  const delayed = jobs.filter(({ state }) => state === "delayed");
  return delayed.length === 0 ? undefined : Math.min(...delayed.map(dueIn));
}

function dueIn({ at, dueInMs = 0 }: KvListedJob): number {
  return at === undefined ? dueInMs : Math.max(0, at.getTime() - systemClock.wallTime());
}

/** Returns the jobs of a queue (running, waiting, then delayed ones in the order in which they become due) and its oldest dead letters. */
export async function readJobs(client: KvClient, queue: string): Promise<QueueJobs> {
  const [jobs, letters] = await Promise.all([
    client.listJobs(queue, { limit: MAX_READ }),
    client.listDeadLetters(queue, { limit: MAX_JOBS }),
  ]);
  const order = ["running", "waiting", "delayed"];
  const listed = jobs.map((job) => ({
    id: job.id,
    state: job.state,
    durationMs: job.durationMs ?? dueIn(job),
    attempt: job.attempt,
    process: job.host === undefined ? undefined : `${job.process}@${job.host}`,
  }));
  const place = ({ state }: (typeof listed)[number]): number => order.indexOf(state);
  const sorted = listed.toSorted(
    (a, b) => place(a) - place(b) || (a.state === "delayed" ? a.durationMs - b.durationMs : 0),
  );
  return {
    jobs: sorted.slice(0, MAX_JOBS),
    deadLetters: letters.map(({ id, reason, attempts, diedAt }) => ({
      id,
      reason,
      attempts,
      diedAt: diedAt.getTime(),
    })),
  };
}

/** Maximum number of holders and waiting processes that are read at a time. */
const MAX_ENTRIES = 1000;
const MAX_LOCKS = 100;
/** Maximum number of processes that the page shows for a lock. */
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
    .map(({ host, process, durationMs }) => ({ process: `${process}@${host}`, durationMs }));
}
