/** The leader's part of schedules: uses the leader's time zone data to find the occurrences that are due. This state is not replicated. */

import { Cron } from "../protocol/cron.ts";
import type { ClockCommand, ScheduleStep } from "../protocol/schedules.ts";
import { MINUTE } from "../state/schedules.ts";
import type { OnChange, Schedule, Schedules } from "../state/schedules.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import { Line } from "../../../raft/util/load-shedding.ts";

/** An occurrence that is late by less than this always adds a job. Otherwise, an election could cause its loss. */
const MIN_CATCH_UP_MS = MINUTE;

/** If the clocks are set back by more than this, a schedule repeats occurrences instead of waiting. */
const MAX_SETBACK_MS = 60 * MINUTE;

/** Maximum number of milliseconds that the agreed time can move back when it starts to follow the clock of another member. */
const CLOCK_NOISE_MS = 2_000;

export class Scheduler {
  readonly #schedules: Pick<Schedules, "get">;
  /** For each schedule, the wall time at which the leader must look at it, and its queue. */
  readonly #checkAt = new Map<string, readonly [at: number, queue: string]>();
  /** Cycles through all schedules, so that each pass also checks one schedule that need not be due. */
  #checks: Iterator<string> = this.#checkAt.keys();
  /** The latest wall time that this member has seen. It is reset when the clocks are set back. */
  #latestTime = 0;
  readonly #maxChecks: number;

  constructor(schedules: Pick<Schedules, "get">, maxChecks: number) {
    this.#maxChecks = maxChecks;
    this.#schedules = schedules;
  }

  /** Must be called before the schedules are loaded. */
  reset(): void {
    this.#checkAt.clear();
  }

  onChange(...[name, check]: Parameters<OnChange>): void {
    if (check === undefined) this.#checkAt.delete(name);
    else this.#checkAt.set(name, check);
  }

  /** Records a time on which the members have agreed. */
  onTime(time: number): void {
    this.#latestTime = Math.max(this.#latestTime, time);
  }

  /** Returns the command that the leader should propose now, if there is one. `time` is the agreed wall time. */
  commandDue(time: number, nextAppointment: number): ClockCommand | undefined {
    if (time < this.#latestTime - CLOCK_NOISE_MS) {
      for (const [name, [, queue]] of this.#checkAt) this.#checkAt.set(name, [0, queue]);
      this.#latestTime = time;
    }
    this.onTime(time);
    const steps = this.#stepsDue(time);
    if (steps.length > 0) return { type: "clock", time, steps };
    return time < nextAppointment ? undefined : { type: "clock", time, steps: undefined };
  }

  #stepsDue(now: number): readonly ScheduleStep[] {
    // Each call also checks one schedule that is not due. This corrects next occurrences that were computed with older time zone data, in which
    // the clocks change on another day.
    const checked = this.#checks.next();
    if (checked.done === true) this.#checks = this.#checkAt.keys();
    const steps: ScheduleStep[] = [];
    // The queues take turns, so that thousands of schedules of one queue do not delay the others.
    const due = new Line<readonly [name: string, queue: string]>();
    for (const [name, [at, queue]] of this.#checkAt)
      if (at <= now || name === checked.value) due.add([name, queue], queue);
    let checks = 0;
    for (const [name, queue] of due) {
      if (atLimit("scheduleChecks", checks === this.#maxChecks)) break;
      checks += 1;
      const schedule = this.#schedules.get(name);
      const step = schedule && stepOf(schedule, now);
      const { next = 0 } = schedule ?? {};
      if (step === undefined) this.#checkAt.set(name, [next > now ? next : now + MINUTE, queue]);
      else steps.push(step);
    }
    return steps;
  }
}

/** Returns the step for a schedule that is due or whose next occurrence has changed. Otherwise returns `undefined`. */
function stepOf(schedule: Schedule, now: number): ScheduleStep | undefined {
  const { name, revision, catchUpMs, last = 0, next: expected = Infinity } = schedule;
  const begin = isPast(schedule, now) ? last : 0;
  // No occurrence before the expected one was missed.
  const missedSince = Math.min(now, expected - 1);
  const oldest = now - Math.max(catchUpMs, MIN_CATCH_UP_MS);
  try {
    const cron = occurrencesOf(schedule);
    const occurrence = cron.latest(Math.max(begin, missedSince, oldest - 1), now);
    const missed = cron.latest(Math.max(begin, missedSince), (occurrence ?? now + 1) - 1);
    const hasRun = (time: number): boolean => time === last || time === schedule.highest;
    let next = cron.next(Math.max(begin, now));
    while (hasRun(next)) next = cron.next(next);
    if (occurrence !== undefined && !hasRun(occurrence))
      return { name, revision, occurrence, next, missed };
    return next === schedule.next ? undefined : { name, revision, next, missed };
  } catch {
    // This version of Node does not know the time zone. The schedule waits for another leader.
    return undefined;
  }
}

/**
 * Returns whether the occurrences up to `last` count as done. After the clocks were set back, they count only if the schedule really ran
 * through them. They do not count if a clock jumped ahead briefly and skipped them.
 */
function isPast({ last = 0, since = last }: Schedule, now: number): boolean {
  return now >= since - CLOCK_NOISE_MS && now >= last - MAX_SETBACK_MS;
}

function occurrencesOf({ cron = "", timeZone, everyMs }: Schedule): Pick<Cron, "next" | "latest"> {
  if (everyMs === undefined) return new Cron(cron, timeZone);
  const latestAt = (time: number): number => time - (time % everyMs);
  return {
    next: (after) => latestAt(after) + everyMs,
    latest: (after, until) => (latestAt(until) > after ? latestAt(until) : undefined),
  };
}
