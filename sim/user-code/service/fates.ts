/**
 * Decides where the processes of a user's service die or are paused. The points of a task are its awaits, the ends of its calls of `db`,
 * and the return of a handler. All points have the same chance, because a run learns their number from the tasks that have ended.
 */

import { LEASE_TTL_MS } from "../../simulator/store/clients/process.ts";
import type { Schedule } from "../../simulator/schedule/schedule.ts";
import { Rng } from "../../simulator/util/random.ts";

/** Identifies a task in a way that stays valid if the seed changes. */
export interface TaskId {
  /** `undefined` for a call of the workload. */
  readonly queue: string | undefined;
  /** Number of the job in its queue or of the call, from 1. */
  readonly nth: number;
  /** Number of the handler's call for this job, from 1. */
  readonly run: number;
}

/** The death or the pause of a process. */
export interface Fate extends TaskId {
  /** Number of the point, from 1. */
  readonly point: number;
  /** `undefined` for a death. */
  readonly pauseMs: number | undefined;
}

/**
 * Percentages of tasks with a death and with a pause. Each seed chooses a pair, because one kind of fault can hide the other: a dead holder
 * of a lock keeps all others waiting. Calls of the workload are often spared, because they bring the races and the jobs.
 */
const MIXES = {
  handlers: [
    [60, 0],
    [60, 0],
    [50, 15],
    [10, 50],
  ],
  workload: [
    [3, 3],
    [40, 0],
    [40, 0],
    [0, 50],
    [0, 50],
  ],
} as const;

/** In a run with more calls, the chances are lower, so that the service still makes progress. */
const USUAL_CALLS = 40;

/** In most pauses, the process loses its locks and its jobs, even if the cluster needs time to notice. */
const PAUSES_MS = [100, ...[1.5, 2, 3, 3].map((times) => times * LEASE_TTL_MS)];

/** The fate of a task that has not reached its point yet. */
interface Doom {
  readonly point: () => number;
  readonly pauseMs: number | undefined;
  /** Replaces `pauseMs` if the task holds a lock at its point. */
  readonly pauseInLockMs?: number | undefined;
}

export class Fates {
  /** The deaths and pauses that have happened. */
  readonly happened: Fate[] = [];
  readonly #schedule: Schedule;
  readonly #planned: readonly Fate[] | undefined;
  /** Highest number of points of a task that has ended, by queue. */
  readonly #lengths = new Map<string | undefined, number>();

  /** With `planned`, no other deaths and pauses happen. */
  constructor(schedule: Schedule, planned: readonly Fate[] | undefined) {
    this.#schedule = schedule;
    this.#planned = schedule.profile === "calm" ? [] : planned;
  }

  /** Returns a function that must be called at each point of a task. It returns the fate of the task at most once. */
  of(task: TaskId, holdsLock: () => boolean): (point: number, isLast: boolean) => Fate | undefined {
    let doom = this.#planned === undefined ? this.#drawn(task) : this.#plannedFor(task);
    return (point, isLast) => {
      if (doom === undefined || (point < doom.point() && !isLast)) return undefined;
      const pauseMs = (holdsLock() ? doom.pauseInLockMs : undefined) ?? doom.pauseMs;
      doom = undefined;
      return { ...task, point, pauseMs };
    };
  }

  #plannedFor({ queue, nth, run }: TaskId): Doom | undefined {
    const fate = this.#planned?.find(
      (it) => it.queue === queue && it.nth === nth && it.run === run,
    );
    return fate && { point: () => fate.point, pauseMs: fate.pauseMs };
  }

  #drawn({ queue, nth, run }: TaskId): Doom | undefined {
    const { seed, operations } = this.#schedule;
    const kind = queue === undefined ? "workload" : "handlers";
    const [deaths, pauses] = new Rng(seed, `fates of ${kind}`).pick<readonly [number, number]>(
      MIXES[kind],
    );
    const rng = new Rng(seed, `fate ${run} of ${kind} ${queue} ${nth}`);
    const drawn = 100 * rng.fraction() * Math.max(1, operations.length / USUAL_CALLS);
    if (drawn >= deaths + pauses) return undefined;
    const [part, guess] = [rng.fraction(), rng.pick([2, 8, 32])];
    return {
      // Other tasks can end while this one waits.
      point: () => 1 + Math.floor(part * (this.#lengths.get(queue) ?? guess)),
      pauseMs: drawn < deaths ? undefined : rng.pick(PAUSES_MS),
      // Few points are in a lock, and a pause there is the test of its token.
      pauseInLockMs: rng.pick([undefined, 3 * LEASE_TTL_MS]),
    };
  }

  /** A task has ended after this number of points. */
  onEnd({ queue }: TaskId, points: number): void {
    this.#lengths.set(queue, Math.max(1, points, this.#lengths.get(queue) ?? 0));
  }
}
