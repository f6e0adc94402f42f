/** A simple model of schedules. It carries out the leader's decisions, and remembers which jobs they have added. */

import type { LogIndex } from "../../../../src/core/types.ts";
import type {
  ScheduleSettings,
  ScheduleStep,
  SetScheduleCommand,
} from "../../../../src/store/jobs/protocol/schedules.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import type { NaiveJobs } from "./naive-jobs.ts";

/** An occurrence that has added a job, in milliseconds since 1970. */
interface Addition {
  readonly occurrence: number;
  /** The time of the leader's wall clock. */
  readonly time: number;
  /** The settings of the schedule at this moment. */
  readonly settings: ScheduleSettings;
}

/** The decision of a leader about a schedule. */
interface Decision {
  /** The time of the leader's wall clock. */
  readonly time: number;
  /** The next occurrence according to the decision before. */
  readonly expected: number | undefined;
  /** The occurrence that must add a job now. */
  readonly occurrence: number | undefined;
}

export interface NaiveSchedule {
  readonly name: string;
  settings: ScheduleSettings;
  /** Log index of the last change. */
  revision: LogIndex;
  next: number | undefined;
  /** All jobs since the schedule was created. */
  readonly added: readonly Addition[];
  /** Number of occurrences that have added no job. Missed ones in a row count once. */
  readonly skipped: number;
  /** The last decision since the settings were changed. */
  readonly decision?: Decision;
}

export class NaiveSchedules {
  readonly all: Map<string, NaiveSchedule>;

  constructor(all: Map<string, NaiveSchedule> = new Map()) {
    this.all = all;
  }

  clone(): NaiveSchedules {
    return new NaiveSchedules(
      new Map([...this.all].map(([name, schedule]) => [name, { ...schedule }])),
    );
  }

  /** The records that a snapshot must contain. */
  get records(): ReadonlyMap<string, object> {
    return new Map(
      [...this.all].map(([name, { settings, revision, next, added, skipped }]) => {
        return [
          name,
          { name, ...settings, skipped, revision, next, last: added.at(-1)?.occurrence },
        ];
      }),
    );
  }

  /** Returns false if there are `max` other schedules. */
  set(command: SetScheduleCommand, { index }: Moment, max: number): boolean {
    const { type: _, name, ...settings } = command;
    const found = this.all.get(name);
    const isSame = JSON.stringify(found?.settings) === JSON.stringify(settings);
    if (isSame) return true;
    if (found === undefined && this.all.size >= max) return false;
    const { next, added = [], skipped = 0 } = found ?? {};
    this.all.set(name, { name, settings, revision: index, next, added, skipped });
    return true;
  }

  delete(name: string): void {
    this.all.delete(name);
  }

  /** `time` is that of the leader's wall clock. */
  carryOut(step: ScheduleStep, time: number, jobs: NaiveJobs, moment: Moment): void {
    const { name, revision, occurrence, next } = step;
    const schedule = this.all.get(name);
    if (schedule?.revision !== revision) return;
    const { settings } = schedule;
    const { queue, data, overlap } = settings;
    const last = schedule.added.at(-1);
    const isBusy = jobs.jobs.some(
      (job) =>
        last !== undefined &&
        job.queue === queue &&
        job.id === jobIdOf(name, last.occurrence) &&
        job.state !== "dead",
    );
    let { added } = schedule;
    let isTaken = false;
    if (occurrence !== undefined && !(isBusy && overlap === "skip")) {
      const job = {
        type: "enqueue",
        queue,
        id: jobIdOf(name, occurrence),
        data,
        nonce: "",
      } as const;
      const { status } = jobs.operate(job, moment);
      // The leader tries again later.
      if (status === "full") return;
      isTaken = status === "taken";
      added = [...added, { occurrence, time, settings }];
    }
    const isOverlap = isTaken || (occurrence !== undefined && added === schedule.added);
    const skipped = schedule.skipped + Number(isOverlap) + Number(step.missed !== undefined);
    const decision = { time, expected: schedule.next, occurrence };
    this.all.set(name, { ...schedule, revision: moment.index, next, added, decision, skipped });
  }
}

/** Returns a moment in UTC, such as "2030-01-01T01:30Z". Leaves out seconds that are 0. */
export function momentText(time: number): string {
  return new Date(time).toISOString().replace(":00.000Z", "Z").replace(".000Z", "Z");
}

function jobIdOf(name: string, occurrence: number): string {
  return `${name}/${momentText(occurrence)}`;
}
