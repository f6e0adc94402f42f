/**
 * Schedules: they add a job to a queue at each occurrence of a cron expression. The leader decides with the agreed wall time which occurrence is
 * due and computes the next one, and all members apply its decision. Each decision names the revision of the schedule that the leader has seen.
 * So each occurrence adds one job, even if two leaders have decided about it or the schedule has changed in the meantime.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { Table, Tables } from "../../../interfaces/tables.ts";
import type { ResultOf } from "../../protocol/commands.ts";
import { Cron } from "../../protocol/cron.ts";
import type { QueryForJobs } from "../../protocol/jobs.ts";
import { FULL, OK } from "../../protocol/results.ts";
import type {
  ClockCommand,
  ScheduleSettings,
  ScheduleStatus,
  ScheduleStep,
  SetScheduleCommand,
  SkipReason,
} from "../../protocol/schedules.ts";
import type { Moment } from "../moment.ts";
import { plainCodec } from "../record-codecs.ts";
import type { Jobs } from "./jobs.ts";

/** Maximum number of schedules. */
export const MAX_SCHEDULES = 10_000;

/** Maximum number of schedules that the leader checks at a time. It can do nothing else meanwhile, so this must not take long. */
const MAX_CHECKS = 100;

const MINUTE = 60_000;

/** An occurrence that is late by less than this always adds a job. Otherwise, an election could cause its loss. */
const MIN_CATCH_UP_MS = MINUTE;

/** If the clocks are set back by more than this, a schedule repeats occurrences instead of waiting. */
const MAX_SETBACK_MS = 60 * MINUTE;

/** The agreed time can go back by so much if another clock begins to count. */
const CLOCK_NOISE_MS = 2_000;

interface Schedule extends ScheduleStatus, ScheduleSettings {
  /** Log index of the last change of this record. */
  readonly revision: LogIndex;
  /** The highest occurrence that has added a job, if the clocks were set back since. */
  readonly highest?: number | undefined;
  /** From this occurrence up to `last`, none was missed. */
  readonly since?: number | undefined;
}

export class Schedules {
  readonly #table: Table<Schedule>;
  readonly #jobs: Jobs;
  /**
   * For each schedule, the time of the wall clock at which the leader must look at it. 0 if it must do so at once. Members can have different
   * values here.
   */
  readonly #checkAt = new Map<string, number>();
  /** The schedules that the leader will check although they are not due. */
  #checks: Iterator<string> = this.#checkAt.keys();
  /** The latest wall time that this member has seen, until the clocks are set back. */
  #latestTime = 0;

  constructor(tables: Tables, jobs: Jobs) {
    this.#table = tables.table("schedules", plainCodec());
    this.#jobs = jobs;
  }

  /** Must be called after the tables were opened or restored. */
  async load(): Promise<void> {
    await this.#jobs.appointments.load();
    this.#checkAt.clear();
    for await (const [name] of this.#table.range()) this.#checkAt.set(name, 0);
  }

  /** Creates or changes a schedule. A changed one keeps `next`: if that has just passed, the new settings also apply to the time since then. */
  set(command: SetScheduleCommand, { index }: Moment): ResultOf<"set-schedule"> {
    const { type: _, ...settings } = command;
    const { name } = settings;
    const found = this.#table.get(name);
    if (found === undefined && this.#checkAt.size >= MAX_SCHEDULES) return FULL;
    if (found !== undefined && hasSettings(found, settings)) return OK;
    const { last, next, highest, since } = found ?? {};
    this.#table.set(name, {
      ...settings,
      ...skipsOf(found),
      revision: index,
      last,
      next,
      highest,
      since,
    });
    this.#checkAt.set(name, 0);
    return OK;
  }

  delete(name: string): ResultOf<"delete-schedule"> {
    this.#table.delete(name);
    this.#checkAt.delete(name);
    return OK;
  }

  /** Returns the command that the leader should propose now, if there is one. `time` is the agreed wall time. */
  commandDue(time: number): ClockCommand | undefined {
    if (time < this.#latestTime - CLOCK_NOISE_MS) {
      for (const name of this.#checkAt.keys()) this.#checkAt.set(name, 0);
      this.#latestTime = time;
    }
    this.#latestTime = Math.max(this.#latestTime, time);
    const steps = this.#stepsDue(time);
    if (steps.length > 0) return { type: "clock", time, steps };
    return time < this.#jobs.appointments.next
      ? undefined
      : { type: "clock", time, steps: undefined };
  }

  /**
   * Adds the jobs that are due. The caller must then assign them to workers. `onDue` is called after each appointment, and can let the event
   * loop handle other events.
   */
  async execute(
    { time, steps = [] }: ClockCommand,
    moment: Moment,
    onDue: () => Promise<void> | undefined,
  ): Promise<ResultOf<"clock">> {
    this.#latestTime = Math.max(this.#latestTime, time);
    for await (const due of this.#jobs.appointments.takeDue(time)) {
      this.#jobs.onDeadline(due, moment);
      await onDue();
    }
    for (const step of steps) this.#carryOut(step, time, moment);
    return OK;
  }

  /** Returns schedules in order of their names. */
  async list({ after, limit }: QueryForJobs<"schedules">): Promise<readonly ScheduleStatus[]> {
    const schedules: ScheduleStatus[] = [];
    const start = after === undefined ? undefined : `${after}\0`;
    for await (const [, schedule] of this.#table.range({ start })) {
      if (schedules.length === limit) break;
      const { data: _, revision: __, highest: ___, since: ____, ...status } = schedule;
      schedules.push(status);
    }
    return schedules;
  }

  #carryOut(
    { name, revision, occurrence, next, missed }: ScheduleStep,
    time: number,
    moment: Moment,
  ): void {
    const schedule = this.#table.get(name);
    if (schedule?.revision !== revision) return;
    let { last, highest, since } = schedule;
    let skips = withSkip(skipsOf(schedule), missed, schedule.isQueueFull ? "full" : "late");
    if (this.#isSkipped(schedule)) skips = withSkip(skips, occurrence, "overlap");
    else if (occurrence !== undefined) {
      const { queue, data } = schedule;
      const job = { type: "enqueue", queue, id: jobIdOf(name, occurrence), data } as const;
      if (this.#jobs.operate(job, moment).status === "full") {
        // The leader tries again as long as the occurrence is not too old.
        this.#checkAt.set(name, Math.min(next, time + MINUTE));
        this.#table.set(name, { ...schedule, isQueueFull: true });
        return;
      }
      const before = Math.max(last ?? 0, highest ?? 0);
      highest = before > occurrence ? before : undefined;
      if (occurrence !== schedule.next || occurrence < (last ?? Infinity)) since = occurrence;
      last = occurrence;
    }
    this.#table.set(name, {
      ...schedule,
      ...skips,
      revision: moment.index,
      last,
      next,
      highest,
      since,
    });
    this.#checkAt.set(name, next);
  }

  #isSkipped({ name, overlap, queue, last }: Schedule): boolean {
    return overlap === "skip" && last !== undefined && this.#jobs.has(queue, jobIdOf(name, last));
  }

  #stepsDue(now: number): readonly ScheduleStep[] {
    // One other schedule is checked each time. So all recover if the clocks of a time zone change on another day
    // than they would have according to an older version of Node.
    const checked = this.#checks.next();
    if (checked.done === true) this.#checks = this.#checkAt.keys();
    const steps: ScheduleStep[] = [];
    let checks = 0;
    for (const [name, checkAt] of this.#checkAt) {
      if (checkAt > now && name !== checked.value) continue;
      if (checks === MAX_CHECKS) break;
      checks += 1;
      const schedule = this.#table.get(name);
      const step = schedule && stepOf(schedule, now);
      const { next = 0 } = schedule ?? {};
      if (step === undefined) this.#checkAt.set(name, next > now ? next : now + MINUTE);
      else steps.push(step);
    }
    return steps;
  }
}

/** Returns what must happen to a schedule now: it is due, or its next occurrence must be computed. */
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
 * Returns whether the occurrences up to `last` are over. If the clocks were set back, they are over only if the schedule has gone through
 * them. A clock that was ahead for a moment has jumped over them.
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

type Skips = Pick<Schedule, "skipped" | "lastSkipped" | "isQueueFull">;

/** Returns what a schedule keeps about skipped occurrences when it changes. */
function skipsOf({ skipped = 0, lastSkipped }: Partial<Skips> = {}): Skips {
  return { skipped, lastSkipped, isQueueFull: false };
}

function withSkip(skips: Skips, at: number | undefined, reason: SkipReason): Skips {
  if (at === undefined) return skips;
  return { ...skips, skipped: skips.skipped + 1, lastSkipped: { at, reason } };
}

/** Returns the id of the job of an occurrence, such as "report/2030-01-01T00:00Z". It has seconds unless they are 0. */
function jobIdOf(name: string, occurrence: number): string {
  return `${name}/${new Date(occurrence).toISOString().replace(/(:00)?\.000Z/, "Z")}`;
}

function hasSettings(schedule: Schedule, settings: ScheduleSettings): boolean {
  const names = Object.keys(settings) as (keyof ScheduleSettings)[];
  return names.every((name) => schedule[name] === settings[name]);
}
