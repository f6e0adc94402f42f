/**
 * Schedules: they add a job to a queue at each occurrence of a cron expression. The leader uses the agreed wall time to decide which
 * occurrence is due, and computes the next occurrence. All members apply this decision. Each decision names the revision of the schedule
 * that the leader has seen. So each occurrence adds one job, even if two leaders have decided about it or the schedule has changed in the
 * meantime.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import type { ResultOf } from "../../protocol/commands.ts";
import type { QueryForJobs } from "../protocol/jobs.ts";
import type { AnswerTo } from "../../protocol/queries.ts";
import { FULL, OK } from "../../protocol/results.ts";
import type {
  ClockCommand,
  ScheduleSettings,
  ScheduleStatus,
  ScheduleStep,
  SetScheduleCommand,
  SkipReason,
} from "../protocol/schedules.ts";
import type { Moment } from "../../state/moment.ts";
import { plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import type { Jobs } from "./jobs.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

export const MINUTE = 60_000;

export interface Schedule extends ScheduleStatus, ScheduleSettings {
  /** Log index of the last change of this record. */
  readonly revision: LogIndex;
  /** The highest occurrence that has added a job. Only set if it is later than `last`, because the clocks were set back. */
  readonly highest?: number | undefined;
  /** The first occurrence of the unbroken run that ends at `last`: no occurrence between the two was missed. */
  readonly since?: number | undefined;
}

/** Gets the wall time at which the leader must look at a schedule, or 0 for at once. `check` is `undefined` if the schedule was deleted. */
export type OnChange = (name: string, check?: readonly [at: number, queue: string]) => void;

export class Schedules {
  readonly #table: StateTable<Schedule>;
  readonly #jobs: Jobs;
  readonly #max: number;
  readonly #onChange: OnChange;
  readonly #names = new Set<string>();

  constructor(tables: UndoableTables, jobs: Jobs, onChange: OnChange) {
    this.#table = tables.table("schedules", plainCodec());
    this.#jobs = jobs;
    this.#max = tables.bounds.schedules;
    this.#onChange = onChange;
  }

  /** Must be called after the tables were opened or restored. */
  async load(): Promise<void> {
    this.#names.clear();
    for await (const [name, { queue }] of this.#table.range()) {
      this.#names.add(name);
      this.#onChange(name, [0, queue]);
    }
  }

  get(name: string): Schedule | undefined {
    return this.#table.get(name);
  }

  /**
   * Creates or changes a schedule. A changed schedule keeps `next`. If `next` has just passed, the new settings also apply to the time
   * since `next`.
   */
  set(command: SetScheduleCommand, { index }: Moment): ResultOf<"set-schedule"> {
    const { type: _, ...settings } = command;
    const { name } = settings;
    const found = this.#table.get(name);
    if (found === undefined && atLimit("schedules", this.#names.size >= this.#max)) return FULL;
    this.#names.add(name);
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
    this.#onChange(name, [0, settings.queue]);
    return OK;
  }

  delete(name: string): ResultOf<"delete-schedule"> {
    this.#names.delete(name);
    this.#table.delete(name);
    this.#onChange(name);
    return OK;
  }

  /** Adds the jobs that are due. The caller must then assign them to workers. */
  execute({ time, steps = [] }: ClockCommand, moment: Moment): ResultOf<"clock"> {
    for (const step of steps) this.#carryOut(step, time, moment);
    return OK;
  }

  /** Returns schedules in order of their names, or a single one with its data. */
  async list({
    after,
    limit,
    name,
  }: QueryForJobs<"schedules">): Promise<AnswerTo<QueryForJobs<"schedules">>> {
    const type = "schedules";
    if (name !== undefined) {
      const found = this.#table.get(name);
      return found
        ? { type, schedules: [statusOf(found)], data: found.data }
        : { type, schedules: [] };
    }
    const schedules: ScheduleStatus[] = [];
    const start = after === undefined ? undefined : `${after}\0`;
    for await (const [, schedule] of this.#table.range({ start })) {
      if (schedules.length === limit) break;
      schedules.push(statusOf(schedule));
    }
    return { type, schedules };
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
      // The nonce is always the same, so the occurrence keeps its idempotency key even after a restore.
      const job = {
        type: "enqueue",
        queue,
        id: jobIdOf(name, occurrence),
        data,
        nonce: "",
      } as const;
      const { status } = this.#jobs.operate(job, moment);
      if (status === "taken") skips = withSkip(skips, occurrence, "overlap");
      if (status === "full") {
        // The leader tries again as long as the occurrence is not too old.
        this.#onChange(name, [Math.min(next, time + MINUTE), queue]);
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
    this.#onChange(name, [next, schedule.queue]);
  }

  #isSkipped({ name, overlap, queue, last }: Schedule): boolean {
    return overlap === "skip" && last !== undefined && this.#jobs.has(queue, jobIdOf(name, last));
  }
}

function statusOf(schedule: Schedule): ScheduleStatus {
  const { data: _, revision: __, highest: ___, since: ____, ...status } = schedule;
  return status;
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
