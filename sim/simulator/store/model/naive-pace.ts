/** The part of the model of queues that decides which job starts next, and when. */

import { crc32 } from "node:zlib";
import {
  PRIORITIES,
  type JobPriority,
} from "../../../../src/store/jobs/protocol/job-operations.ts";
import type { QueueSettings } from "../../../../src/store/jobs/protocol/jobs.ts";

type RateLimit = QueueSettings["rateLimit"];

/** The properties of a job that decide its place. */
interface Placed {
  readonly queue: string;
  readonly state: string;
  readonly priority: JobPriority;
  readonly group: string | undefined;
  readonly turn: number;
  readonly order: number;
  readonly sharedLosses: number;
  readonly isCleared?: boolean;
}

/** Returns whether a job must run alone. Such a job is in no lane. */
export function isSuspect({ sharedLosses, isCleared }: Placed): boolean {
  return sharedLosses >= 2 && isCleared !== true;
}

/** Returns the ready jobs with the queue, the priority and the group of a job. */
export function laneOf<Job extends Placed>(
  jobs: readonly Job[],
  { queue, priority, group }: Job,
): readonly Job[] {
  return jobs
    .filter((job) => job.state === "ready" && job.queue === queue && !isSuspect(job))
    .filter((job) => job.priority === priority && job.group === group);
}

/** Returns the job that a queue starts next. */
export function nextJob<Job extends Placed>(
  jobs: readonly Job[],
  queue: {
    readonly name: string;
    readonly starts: readonly number[];
    readonly stopped: readonly string[];
  },
): Job | undefined {
  const ready = jobs
    .filter((job) => job.queue === queue.name && job.state === "ready" && !isSuspect(job))
    .filter(({ group = "" }) => !queue.stopped.includes(group))
    .toSorted((left, right) => left.turn - right.turn || left.order - right.order);
  const next = PRIORITIES.flatMap((each) => ready.find(({ priority }) => priority === each) ?? []);
  if (queue.starts.length % 8 !== 7) return next[0];
  return next.toSorted((left, right) => left.order - right.order)[0];
}

/** Returns whether a rate limit forbids a further start. */
export function isAtLimit(counted: readonly number[], limit: RateLimit, time: number): boolean {
  return limit !== undefined && recent(counted, limit.perMs, time).length >= limit.max;
}

/** Adds a start. Earlier starts in the same 32nd of the window count from now on, too. */
export function withStart(
  counted: readonly number[],
  limit: RateLimit,
  time: number,
): readonly number[] {
  if (limit === undefined) return counted;
  const starts = recent(counted, limit.perMs, time);
  const partBegin = time - (time % Math.ceil(limit.perMs / 32));
  const moved = starts.map((start) =>
    start === starts.at(-1) && start >= partBegin ? time : start,
  );
  return [...moved, time];
}

function recent(counted: readonly number[], perMs: number, time: number): readonly number[] {
  return counted.filter((start) => time - start < perMs + Math.min(100, perMs / 10));
}

/** Returns the cluster time at which a job is due, and its appointment. */
export function dueOf(
  { delayMs = 0, at }: { readonly delayMs?: number | undefined; readonly at?: number | undefined },
  { time }: { readonly time: number },
): { readonly dueAt: number; readonly at: number | undefined } {
  return { dueAt: delayMs === 0 ? time : time + delayMs + 1, at };
}

/** Returns the time until the next attempt: from half of the back-off up to all of it, by the checksum of `seed`. */
export function retryDelay(
  { baseMs, maxMs }: Readonly<Record<"baseMs" | "maxMs", number>>,
  attempt: number,
  seed: string,
): number {
  const half = Math.min(baseMs * 2 ** Math.min(attempt - 1, 100), maxMs) / 2;
  return Math.ceil(half + (half * crc32(seed)) / 2 ** 32);
}
