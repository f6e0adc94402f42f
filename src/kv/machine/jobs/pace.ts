/** Decides when a queue may start its next job, and how long a job waits after a failed attempt. All times are cluster time. */

import { crc32 } from "node:zlib";
import { MAX_DEAD_LETTERS } from "../../protocol/jobs.ts";
import type { QueueSettings, QueueStatus } from "../../protocol/jobs.ts";

/** Number of jobs that a queue runs at first. The limit doubles every second. */
const FIRST_LIMIT = 8;
const DOUBLE_AFTER_MS = 1_000;

/** A queue begins with few jobs again if none has finished for this long, or after so many failures in a row. */
const MAX_IDLE_MS = 60_000;
const MAX_FAILURES = 10;

/** Starts are counted in parts of a second. Eleven of them contain every second, no matter when it begins. */
const PART_MS = 100;
const PARTS = 11;

/** The starts and ends of a queue. Times are in milliseconds. */
export interface Pace {
  /** Number of jobs that were started since the queue exists. */
  started: number;
  /** Number of starts in each of the last parts of a second, the latest last. */
  readonly starts: number[];
  /** Number of the latest of these parts, counted since the cluster began. */
  startsUntil: number;
  /** When the last job finished. */
  finishedAt: number;
  /** When the queue began to run few jobs only. */
  rampSince: number;
  /** Number of failed attempts since the last job finished or the last ramp began. */
  failures: number;
}

type PacedQueue = Pace &
  Pick<QueueStatus, "isPaused" | "dead" | "running" | "maxRunning" | "maxPerSecond">;

/**
 * Returns the first time at which a queue with jobs and free workers may start another job. It is not after `time` if the queue may do so
 * now, and `Infinity` if this depends on more than time. If nothing has finished for a while, the queue begins with few jobs again.
 */
export function nextStart(queue: PacedQueue, time: number): number {
  const { isPaused, dead, running, maxRunning } = queue;
  if (isPaused || dead >= MAX_DEAD_LETTERS || running >= maxRunning) return Infinity;
  const pacedAt = nextPacedStart(queue, time);
  if (pacedAt > time) return pacedAt;
  if (time - Math.max(queue.finishedAt, queue.rampSince) > MAX_IDLE_MS) queue.rampSince = time;
  let allowedAt = queue.rampSince;
  for (let limit = FIRST_LIMIT; limit <= running; limit *= 2) allowedAt += DOUBLE_AFTER_MS;
  return allowedAt;
}

/** Notes that a job has started. */
export function onStart(queue: Pace, time: number): void {
  queue.started += 1;
  forgetStarts(queue, time);
  queue.starts.push((queue.starts.pop() ?? 0) + 1);
}

/** Returns the pace of a queue that has not started any job. */
export function newPace(time: number): Pace {
  const starts = Array<number>(PARTS).fill(0);
  return { started: 0, starts, startsUntil: 0, finishedAt: time, rampSince: time, failures: 0 };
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

function nextPacedStart(queue: PacedQueue, time: number): number {
  const { maxPerSecond, starts } = queue;
  if (maxPerSecond === undefined) return 0;
  forgetStarts(queue, time);
  const total = starts.reduce((sum, count) => sum + count, 0);
  if (total < maxPerSecond) return 0;
  // When the oldest starts do not count any more.
  return (queue.startsUntil + 1 + starts.findIndex((count) => count > 0)) * PART_MS;
}

/** Removes the starts that are too old, so that the last part is the present one. */
function forgetStarts(queue: Pace, time: number): void {
  const part = Math.floor(time / PART_MS);
  for (let passed = Math.min(PARTS, part - queue.startsUntil); passed > 0; passed -= 1) {
    queue.starts.shift();
    queue.starts.push(0);
  }
  queue.startsUntil = part;
}
