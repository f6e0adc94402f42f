/** The records of queues that a snapshot must contain, by table and key. Properties that the model does not have are left out. */

import { compareText } from "../../../../src/raft/codec/text.ts";
import type { NaiveJob, NaiveJobs, NaiveQueue, NaiveWorker } from "./naive-jobs.ts";
import { headOf } from "./naive-journals.ts";

type Records = ReadonlyMap<string, object>;

export function jobRecordsOf(
  model: NaiveJobs,
): Readonly<
  Record<
    "queues" | "jobs" | "workers" | "letters" | "topics" | "finished" | "journals" | "signalIds",
    Records
  >
> {
  const alive = model.jobs.filter(({ state }) => state !== "dead");
  const letters = model.jobs.filter(({ state }) => state === "dead");
  const topics = new Set(model.subscriptions.map(({ topic }) => topic));
  return {
    ...journalRecords(model),
    queues: new Map(model.queues.map((queue) => [queue.name, queueRecord(model, queue)])),
    jobs: new Map(alive.map((job) => [keyOf(job), jobRecord(job)])),
    workers: new Map(
      model.workers.map((worker) => {
        const { queue, concurrency, claims } = worker;
        const jobs = model.jobsOf(worker);
        const running = jobs.map(({ claim }) => claim);
        return [nameOf(worker), { queue, concurrency, claims, running, jobs: jobs.map(keyOf) }];
      }),
    ),
    letters: new Map(
      letters.map(({ number, ...letter }) => {
        const { id, data, key, priority, reason, attempt, journal, isUndoing } = letter;
        return [
          `${letter.queue}\0${String(number).padStart(16, "0")}`,
          {
            id,
            data,
            key,
            priority,
            reason,
            attempt,
            journal: journal && headOf(journal),
            isUndoing,
          },
        ];
      }),
    ),
    finished: new Map(
      model.finished.jobs
        .toSorted((left, right) => compareText(left.queue, right.queue))
        .map((job, at) => [String(at), { ...job, history: undefined }]),
    ),
    topics: new Map(
      [...topics].map((name) => {
        const subscribed = model.subscriptions.filter(({ topic }) => topic === name);
        return [name, { queues: subscribed.map(({ queue }) => queue) }];
      }),
    ),
  };
}

function journalRecords(model: NaiveJobs): Record<"journals" | "signalIds", Records> {
  const histories = model.finished.jobs.map(({ history }) => history);
  const entries = [...model.jobs.map(({ journal }) => journal), ...histories].flatMap(
    (journal) => journal?.entries.map((entry, at) => ({ id: journal.id, at, entry })) ?? [],
  );
  return {
    journals: new Map(entries.map(({ id, at, entry }) => [`${id}/${at}`, entry])),
    signalIds: new Map(
      model.jobs.flatMap(({ journal }) => {
        const { owner, first, all = [] } = journal?.signalIds ?? {};
        return all.slice(first).map((id) => [`${owner}/${id}`, {}]);
      }),
    ),
  };
}

function queueRecord(model: NaiveJobs, queue: NaiveQueue): object {
  const { name, isPaused, starts, finishedAt, finished, undone, deaths } = queue;
  const { maxAttempts, baseMs, maxMs, maxRunning, rateLimit, timeoutMs } = queue.settings;
  const jobs = model.jobs.filter((job) => job.queue === name);
  const count = (...states: readonly string[]): number =>
    jobs.filter(({ state }) => states.includes(state)).length;
  return {
    name,
    maxAttempts,
    baseMs,
    maxMs,
    maxRunning,
    rateLimit,
    timeoutMs,
    isPaused,
    finishedAt,
    finished,
    undone,
    deaths,
    started: starts.length,
    waiting: count("ready", "blocked"),
    delayed: count("delayed"),
    running: count("running"),
    parked: count("parked"),
    dead: count("dead"),
    workers: model.workers.filter((worker) => worker.queue === name).length,
    free: model
      .freeWorkers(name)
      .filter(({ lease }) => !model.budget.overdueLeases.includes(lease))
      .map(nameOf),
  };
}

function jobRecord({ since, isFirst, worker, ...job }: NaiveJob): object {
  const { queue, id, data, key, priority, state, at, attempt, journal, isUndoing } = job;
  return {
    queue,
    id,
    data,
    key,
    priority,
    group: job.group,
    state,
    at,
    attempt,
    journal: journal && headOf(journal),
    isUndoing,
    nonce: job.nonce,
    limits: job.limits,
    report: job.report,
    error: job.error,
    time: since,
    holdsKey: isFirst && key !== undefined,
    topic: job.topic,
    parent: job.parent,
    trace: job.trace,
    worker: worker && nameOf(worker),
    withdrawal: job.withdrawal,
  };
}

function keyOf({ queue, id }: NaiveJob): string {
  return `${queue}\0${id}`;
}

function nameOf({ lease, request }: NaiveWorker): string {
  return `${lease}/${request}`;
}
