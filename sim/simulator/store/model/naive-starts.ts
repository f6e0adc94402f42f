/** The part of the model of queues that gives jobs to workers, and lets suspects run alone. */

import { migrationMarkOf } from "../../../../src/store/releases/protocol.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import type { NaiveJob, NaiveJobs, NaiveQueue, NaiveWorker } from "./naive-jobs.ts";
import { isAtLimit, isSuspect, laneOf, nextJob, withStart } from "./naive-pace.ts";

/** Starts all jobs that can start. */
export function assignJobs(model: NaiveJobs, { time }: Moment): void {
  for (const queue of model.queues) model.finished.trim(queue, time, model.jobsPerCommand);
  const byName = model.queues.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  const isLast = (queue: NaiveQueue): boolean =>
    queue.hold !== undefined || suspectOf(model, queue) !== undefined;
  do for (const queue of model.queues) if (!isLast(queue)) startAll(model, queue, time);
  while (byName.some((queue) => isLast(queue) && isolate(model, queue, time)));
}

function startAll(model: NaiveJobs, queue: NaiveQueue, time: number): void {
  for (;;) {
    if (checkParked(model, queue, time)) continue;
    const worker = nextWorker(model, queue);
    const job = worker && nextJob(model.jobs, queue);
    if (job === undefined || worker === undefined) return;
    const { rateLimit, maxRunning } = queue.settings;
    // The rate limit must allow a start at the end of the wait.
    const until = queue.hold?.until ?? time;
    const stillCounts = rateLimit && isAtLimit([time], { ...rateLimit, max: 1 }, until);
    const others = stillCounts ? { ...rateLimit, max: rateLimit.max - 1 } : undefined;
    const isScarce =
      isAtLimit(queue.counted, others, time) || countRunning(model, queue) + 1 >= maxRunning;
    if (isScarce && queue.hold !== undefined && queue.hold.claim === undefined) return;
    if (!mayStart(model, queue, time)) return;
    const turn = model.nextOrder();
    for (const other of laneOf(model.jobs, job)) other.turn = turn;
    start(model, queue, job, worker, time);
  }
}

/** Checks whether the next parked job can run again. Returns false if no job is due for a check. */
function checkParked(model: NaiveJobs, queue: NaiveQueue, time: number): boolean {
  const { sweep, name } = queue;
  if (sweep === undefined || time < Math.max(sweep.restsUntil, model.invalidRowsWokenAt))
    return false;
  const after = (seen = 0) => model.parked(name).find(({ order }) => order > seen);
  const moves = sweep.moves + 1;
  const moved = { ...sweep, moves, restsUntil: moves % model.jobsPerCommand === 0 ? time + 20 : 0 };
  const swept = after(sweep.seen);
  if (swept?.parking) {
    queue.sweep = { ...moved, seen: swept.order };
    const { isMismatch, isInvalidRow, isSpent, by, startedAt } = swept.parking;
    const isOver =
      startedAt < (isInvalidRow ? model.invalidRowsWokenAt : model.wokenAt) ||
      !(by[0] && model.worker(by[0]));
    if (swept.order <= sweep.redriven || (isOver && !isMismatch && !isSpent))
      model.resume(swept, time);
    return true;
  }
  if (queue.hold) return false;
  const worker = takers(model, name)
    .filter(({ claims }) => claims % 2 === 0 || !nextJob(model.jobs, queue))
    .find(({ lease, seen }) => after(seen) && !model.budget.overdueLeases.includes(lease));
  const job = after(worker?.seen);
  if (!worker || !job?.parking || !mayStart(model, queue, time)) return false;
  [queue.sweep, worker.seen] = [moved, job.order];
  const { parking } = job;
  if (!mayTry(model, worker, parking)) return true;
  start(model, queue, job, worker, time);
  Object.assign(job, { parking, error: undefined });
  return true;
}

function mayTry(
  model: NaiveJobs,
  worker: NaiveWorker,
  { by, isMismatch, isSpent }: NonNullable<NaiveJob["parking"]>,
): boolean {
  const tried = by.map((id) => model.worker(id));
  const fits = (each?: NaiveWorker) =>
    model.active !== undefined && each?.release === model.active.id;
  return !isSpent && !tried.includes(worker) && (isMismatch || (fits(worker) && !fits(tried[0])));
}

function start(
  model: NaiveJobs,
  queue: NaiveQueue,
  job: NaiveJob,
  worker: NaiveWorker,
  time: number,
): void {
  queue.starts.push(time);
  queue.counted = withStart(queue.counted, queue.settings.rateLimit, time);
  worker.claims += 1;
  worker.turn = model.nextOrder();
  Object.assign(job, {
    state: "running",
    isSuspended: false,
    since: time,
    worker,
    claim: worker.claims,
  });
  job.attempt += 1;
  job.stack = undefined;
  job.parking = undefined;
}

/** Returns the free workers. If a worker with the active migrations serves the queue, leaves out those with other ones. */
function takers(model: NaiveJobs, name: string): readonly NaiveWorker[] {
  const { active, workers } = model;
  const isOther = (part: string) =>
    active?.modules.some((each) => each.name === part.split("/")[0]) &&
    !migrationMarkOf(active).split(" ").includes(part);
  const differs = ({ migrations }: NaiveWorker) => migrations?.split(" ").some(isOther);
  const isServed = workers.some(
    (each) =>
      each.queue === name && each.concurrency > 0 && !each.isAway && differs(each) === false,
  );
  return model.freeWorkers(name).filter((each) => !isServed || !differs(each));
}

function nextWorker(model: NaiveJobs, { name }: NaiveQueue): NaiveWorker | undefined {
  return takers(model, name).find(({ lease }) => !model.budget.overdueLeases.includes(lease));
}

function suspectOf(model: NaiveJobs, { name }: NaiveQueue): NaiveJob | undefined {
  return model.jobs
    .filter((job) => job.queue === name && job.state === "ready" && isSuspect(job))
    .toSorted((left, right) => left.order - right.order)[0];
}

/** Holds a process, starts a suspect in it, or lets it go. If none of these is possible, starts other jobs and returns false. */
function isolate(model: NaiveJobs, queue: NaiveQueue, time: number): boolean {
  const { hold } = queue;
  const job = suspectOf(model, queue);
  const worker = hold === undefined ? nextWorker(model, queue) : model.worker(hold);
  const canStart = job && worker && hold?.claim === undefined && model.isAvailable(worker);
  const until = time + 15_000 * 2 ** (job?.sharedLosses ?? 0);
  const isBusy = hold?.claim
    ? model.claimed(hold, hold.claim) !== undefined
    : canStart && model.countJobs(worker.lease) > 0;
  const { rateLimit } = queue.settings;
  const isPaced =
    canStart &&
    !isStopped(model, queue) &&
    isAtLimit(queue.counted, rateLimit, time) &&
    !isAtLimit(queue.counted, rateLimit, hold?.until ?? time);
  const isOverdue = worker !== undefined && model.budget.overdueLeases.includes(worker.lease);
  const waits = isOverdue || (hold !== undefined && time < hold.until && (isBusy || isPaced));
  if (!waits && canStart && mayStart(model, queue, time, hold !== undefined)) {
    if (hold !== undefined) start(model, queue, job, worker, time);
    const { lease, request, claims } = worker;
    queue.hold = { lease, request, until, ...(hold && { claim: claims }) };
  } else if (!waits && hold !== undefined) {
    queue.hold = undefined;
    for (const each of model.workersOf(hold.lease)) each.turn = model.nextOrder();
  } else startAll(model, queue, time);
  return queue.hold !== hold;
}

function countRunning(model: NaiveJobs, { name }: NaiveQueue): number {
  return model.jobs.filter((job) => job.queue === name && job.state === "running").length;
}

function isStopped(model: NaiveJobs, queue: NaiveQueue): boolean {
  const { maxDeadLetters = 1_000, maxTotalDeadLetters = 10 * maxDeadLetters } = queue.settings;
  const isFull = countRunning(model, queue) >= queue.settings.maxRunning;
  const isPaused = model.pause?.isPaused === true || queue.isPaused;
  return isPaused || isFull || model.letters(queue.name).length >= maxTotalDeadLetters;
}

function mayStart(model: NaiveJobs, queue: NaiveQueue, time: number, isSaved = false): boolean {
  const running = countRunning(model, queue);
  if (isStopped(model, queue)) return false;
  const last = queue.starts.at(-1) ?? -Infinity;
  const rests = queue.starts.at(-model.startsPerStep) === last && running >= model.startsPerStep;
  if (!isSaved && rests && time < last + 100) return false;
  if (isAtLimit(queue.counted, queue.settings.rateLimit, time)) return false;
  if (time - Math.max(queue.finishedAt, queue.rampSince) > 60_000) queue.rampSince = time;
  return isSaved || running < 8 * 2 ** Math.floor((time - queue.rampSince) / 1_000);
}
