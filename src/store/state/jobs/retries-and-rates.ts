/** Decides when a queue may start its next job, and how long a job waits after a failed attempt. All times are cluster time. */

import { crc32 } from "node:zlib";
import type { QueueSettings, QueueStatus } from "../../protocol/jobs.ts";

/** Number of jobs that a queue runs at first. The limit doubles every second. */
const FIRST_LIMIT = 8;
const DOUBLE_AFTER_MS = 1_000;

/** A queue begins with few jobs again if none has finished for this long, or after so many failures in a row. */
const MAX_IDLE_MS = 60_000;
const MAX_FAILURES = 10;

/** Starts in the same part of the window of a rate limit are counted together. So the state is small, whatever the limit. */
const PARTS = 32;

/** Jobs reach their handlers with different delays. So a start counts a tenth longer than the window, but at most this much. */
const MAX_MARGIN_MS = 100;

/** A number of starts. All of them count as long as the latest one. */
type Starts = readonly [latest: number, count: number];

/** The starts and ends of a queue. Times are in milliseconds. */
export interface Pace {
  /** Number of jobs that were started since the queue exists. */
  started: number;
  /** The recent starts, the latest last. They are only noted while the queue has a rate limit. */
  starts: readonly Starts[];
  /** When the last job finished. */
  finishedAt: number;
  /** When the queue began to run few jobs only. */
  rampSince: number;
  /** Number of failed attempts since the last job finished or the last ramp began. */
  failures: number;
}

/**
 * A queue saves one start while a suspect waits for its process. "own": the suspect is about to use it. A number: another job must leave it,
 * and this is the end of the wait.
 */
export type SavedStart = "own" | number | undefined;

type PacedQueue = Pace & Pick<QueueStatus, "isPaused" | "running" | "maxRunning" | "rateLimit">;

/**
 * Returns the first time at which a queue with jobs and free workers may start another job. It is not after `time` if the queue may do so
 * now, and `Infinity` if this depends on more than time. If nothing has finished for a while, the queue begins with few jobs again.
 * That does not delay a start that was `saved` for this job, because the wait for it can be longer than this while.
 */
export function nextStart(queue: PacedQueue, time: number, saved?: SavedStart): number {
  const { isPaused, running, maxRunning } = queue;
  const isOther = typeof saved === "number";
  if (isPaused || running + Number(isOther) >= maxRunning) return Infinity;
  // The suspect can wait for a start that stops counting in time.
  const isScarce = isOther && endOfCount(time, queue.rateLimit?.perMs ?? 0) > saved;
  const pacedAt = nextPacedStart(queue, Number(isScarce));
  if (pacedAt > time) return pacedAt;
  if (time - Math.max(queue.finishedAt, queue.rampSince) > MAX_IDLE_MS) queue.rampSince = time;
  if (saved === "own") return time;
  let allowedAt = queue.rampSince;
  for (let limit = FIRST_LIMIT; limit <= running; limit *= 2) allowedAt += DOUBLE_AFTER_MS;
  return allowedAt;
}

/** Notes that a job has started. */
export function onStart(queue: PacedQueue, time: number): void {
  queue.started += 1;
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
  return { started: 0, starts: [], finishedAt: time, rampSince: time, failures: 0 };
}

/** Notes that a job has finished. */
export function onSuccess(queue: Pace, time: number): void {
  queue.finishedAt = time;
  queue.failures = 0;
}

/** Notes that an attempt has failed. */
export function onFailure(queue: Pace, time: number): void {
  queue.failures += 1;
  if (queue.failures < MAX_FAILURES) return;
  queue.failures = 0;
  queue.rampSince = time;
}

/**
 * Returns the time in milliseconds until the next attempt: between half of the back-off and all of it. `seed` is different for each job,
 * so that jobs that have failed together do not return together.
 */
export function retryDelay(
  { baseMs, maxMs }: Pick<QueueSettings, "baseMs" | "maxMs">,
  attempt: number,
  seed: string,
): number {
  let backoff = baseMs;
  for (let failed = 1; failed < attempt && backoff < maxMs; failed += 1) backoff *= 2;
  const half = Math.min(backoff, maxMs) / 2;
  return Math.ceil(half + (half * crc32(seed)) / 2 ** 32);
}

/** Returns the time from which on fewer starts count than the rate limit allows, with `left` further ones. */
function nextPacedStart({ rateLimit, starts }: PacedQueue, left: number): number {
  if (rateLimit === undefined) return 0;
  if (left >= rateLimit.max) return Infinity;
  let total = left;
  const blocking = starts.findLast(([, count]) => (total += count) >= rateLimit.max);
  return blocking === undefined ? 0 : endOfCount(blocking[0], rateLimit.perMs);
}

/** Returns the first time at which a start does not count any more. */
function endOfCount(start: number, perMs: number): number {
  return start + perMs + Math.min(MAX_MARGIN_MS, Math.ceil(perMs / 10));
}
