/** Decides when a queue may start its next job. All times are cluster time. */

import { atLimit } from "../../../raft/util/bounds.ts";
import type { QueueReport } from "../protocol/jobs.ts";

/** Maximum number of running jobs when a queue begins to ramp up. The limit doubles every second. */
const FIRST_LIMIT = 8;
const DOUBLE_AFTER_MS = 1_000;

/** A queue ramps up again if no job has finished for `MAX_IDLE_MS`, or after `MAX_FAILURES` failures in a row. */
const MAX_IDLE_MS = 60_000;
const MAX_FAILURES = 10;

/** Number of parts of a rate limit's window. Starts in the same part are counted together, so the state stays small for any limit. */
const PARTS = 32;

/**
 * Maximum safety margin of a rate limit. A start counts a tenth longer than the window, because jobs reach their handlers with different
 * delays.
 */
const MAX_MARGIN_MS = 100;

/** Time in milliseconds for which a queue starts no job after it has started `startsPerStep` at one moment. Other calls run meanwhile. */
const REST_MS = 100;

/** A group of job starts. All of them count against the rate limit until the latest start stops counting. */
type Starts = readonly [latest: number, count: number];

/** The state of a queue's rate limit and ramp-up. Times are in milliseconds. */
export interface Pace {
  /** Number of jobs that were started since the queue exists. */
  started: number;
  /** The recent starts, the latest last. They are only recorded while the queue has a rate limit. */
  starts: readonly Starts[];
  /** The time of the last start, and the number of starts at that time. */
  step: Starts;
  /** When the last job finished. */
  finishedAt: number;
  /** When the queue last began to ramp up from a small number of running jobs. */
  rampSince: number;
  /** Number of failed attempts since the last job finished or the last ramp began. */
  failures: number;
}

/**
 * Describes the start that a queue reserves while a suspect job waits for its process. "own" means that the suspect is about to use this
 * start. A number means that another job wants to start and must leave the reserved start unused. The number is the time at which the wait
 * ends.
 */
export type SavedStart = "own" | number | undefined;

type PacedQueue = Pace & Pick<QueueReport, "isPaused" | "running" | "maxRunning" | "rateLimit">;

/**
 * Returns the earliest time at which a queue with ready jobs and free workers may start another job. The result is at most `time` if a job
 * may start now, and `Infinity` if waiting alone is not enough. If no job has finished for `MAX_IDLE_MS`, the queue ramps up again. The
 * ramp-up does not delay a suspect that uses its `saved` start, because the suspect's wait can itself be longer than `MAX_IDLE_MS`.
 */
export function nextStart(queue: PacedQueue, time: number, saved?: SavedStart): number {
  const { isPaused, running, maxRunning } = queue;
  const isOther = typeof saved === "number";
  if (isPaused || running + Number(isOther) >= maxRunning) return Infinity;
  // Another job must leave room for the suspect only if its start would still count against the rate limit when the suspect's wait ends.
  const isScarce = isOther && endOfCount(time, queue.rateLimit?.perMs ?? 0) > saved;
  const pacedAt = nextPacedStart(queue, Number(isScarce));
  if (pacedAt > time) return pacedAt;
  if (time - Math.max(queue.finishedAt, queue.rampSince) > MAX_IDLE_MS) queue.rampSince = time;
  if (saved === "own") return time;
  let allowedAt = queue.rampSince;
  for (let limit = FIRST_LIMIT; limit <= running; limit *= 2) allowedAt += DOUBLE_AFTER_MS;
  return allowedAt;
}

/** Returns the time until which a queue rests after a large step, or 0. Jobs that have ended do not count. */
export function endOfRest(
  { step: [time, count], running }: PacedQueue,
  startsPerStep: number,
): number {
  return atLimit("startsPerStep", Math.min(count, running) >= startsPerStep) ? time + REST_MS : 0;
}

export function onStart(queue: PacedQueue, time: number): void {
  queue.started += 1;
  queue.step = [time, queue.step[0] === time ? queue.step[1] + 1 : 1];
  if (queue.rateLimit === undefined) return;
  const { perMs } = queue.rateLimit;
  const recent = queue.starts.filter(([latest]) => endOfCount(latest, perMs) > time);
  const partOf = (start: number): number => Math.floor(start / Math.ceil(perMs / PARTS));
  const [latest, count] = recent.at(-1) ?? [-1, 0];
  const isSamePart = partOf(latest) === partOf(time);
  queue.starts = isSamePart ? [...recent.slice(0, -1), [time, count + 1]] : [...recent, [time, 1]];
}

/** Returns the pace of a queue that has not started any job. */
export function newPace(time: number): Pace {
  return { started: 0, starts: [], step: [0, 0], finishedAt: time, rampSince: time, failures: 0 };
}

export function onSuccess(queue: Pace, time: number): void {
  queue.finishedAt = time;
  queue.failures = 0;
}

export function onFailure(queue: Pace, time: number): void {
  queue.failures += 1;
  if (queue.failures < MAX_FAILURES) return;
  queue.failures = 0;
  queue.rampSince = time;
}

/** Returns the earliest time at which the rate limit allows one start and still has room for `left` more starts. */
function nextPacedStart({ rateLimit, starts }: PacedQueue, left: number): number {
  if (rateLimit === undefined) return 0;
  if (left >= rateLimit.max) return Infinity;
  let total = left;
  const blocking = starts.findLast(([, count]) => (total += count) >= rateLimit.max);
  return blocking === undefined ? 0 : endOfCount(blocking[0], rateLimit.perMs);
}

/** Returns the first time at which a start no longer counts against the rate limit. */
function endOfCount(start: number, perMs: number): number {
  return start + perMs + Math.min(MAX_MARGIN_MS, Math.ceil(perMs / 10));
}
