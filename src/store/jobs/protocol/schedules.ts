/** The commands for schedules, and for appointments (jobs that are due at a wall-clock time). */

import { integer, oneOf, optional } from "../../../raft/util/check-options.ts";
import { arrayOf, fields, type Fields } from "../../../raft/codec/rules.ts";
import {
  command,
  OF_LEADER,
  resultOf,
  SETTING,
  type CommandIn,
} from "../../protocol/declarations.ts";
import { dataRule, MAX_DELAY_MS, queueRule } from "./job-operations.ts";
import { nameAfter, textUpTo } from "../../protocol/values.ts";
import type { Bare } from "../../protocol/results.ts";

/** The last millisecond of the year 9999. Later moments would have a longer text in the id of a job. */
const MAX_TIME = 253_402_300_799_999;

/** The rule for the name of a schedule. It leaves room for a time, because a job's id is the name plus the time of the occurrence. */
const name = nameAfter("/2030-01-01T00:00:00.500Z");

const settings = {
  /** The cron expression, or `undefined` if the schedule uses `everyMs`. Only clients and the leader parse it. */
  cron: optional(textUpTo(1_000)),
  /** The name of the time zone. Members accept any text here, because time zone data differs between versions of Node. */
  timeZone: textUpTo(1_000),
  queue: queueRule,
  /** The data of each job. */
  data: dataRule,
  /** The effect of an occurrence if the previous job has not ended: `"skip"` adds no job, and `"allow"` adds a job anyway. */
  overlap: oneOf("skip", "allow"),
  /** Maximum time in milliseconds by which an occurrence can be late and still add a job. Values below a minute count as a minute. */
  catchUpMs: integer(0, MAX_DELAY_MS),
  /** Interval in milliseconds. The schedule occurs whenever the time since 1970 is a multiple of the interval. */
  everyMs: optional(integer(1_000, MAX_DELAY_MS)),
};

/** The leader's decision about one schedule. */
const step = {
  name,
  /** The revision of the schedule that the leader saw. The step has no effect if the revision has changed since. */
  revision: integer(1),
  /** The occurrence that adds a job now, if there is one. All moments are in milliseconds since 1970. */
  occurrence: optional(integer(0, MAX_TIME)),
  next: integer(0),
  /** The latest occurrence that was missed since the previous step. It adds no job. */
  missed: optional(integer(0, MAX_TIME)),
};

const clock = { time: integer(0), steps: optional(arrayOf(fields(step), 10_000)) };

export const scheduleCommands = {
  /** Creates or changes a schedule. Has no effect if the settings are unchanged. Returns "full" if this would exceed 10,000 schedules. */
  "set-schedule": command({
    fields: { name, ...settings },
    problem: problemOfTimes,
    ...SETTING,
    // A service sets its cron jobs at each start, but the data of a schedule may exist only here.
    isData: ({ data }) => data !== "{}",
    result: resultOf<Bare<"ok" | "full">>(),
    whenDiskIsFull: "refuse",
  }),
  /** Deletes a schedule. Its jobs remain. */
  "delete-schedule": command({
    fields: { name },
    ...SETTING,
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "accept",
  }),
  /**
   * Makes the appointments due that have passed at the wall-clock `time`, and applies the `steps` of schedules. Only the leader sends it.
   */
  clock: command({
    fields: clock,
    ...OF_LEADER,
    isData: ({ steps = [] }) => steps.some(({ occurrence }) => occurrence !== undefined),
    result: resultOf<Bare<"ok">>(),
    whenDiskIsFull: "use-reserve",
  }),
};

/** Returns an error text unless the schedule has exactly one of `cron` and `everyMs`. */
export function problemOfTimes({
  cron,
  everyMs,
}: Partial<Record<"cron" | "everyMs", unknown>>): string | undefined {
  const hasOne = (cron === undefined) !== (everyMs === undefined);
  return hasOne ? undefined : "a schedule must have either cron or everyMs";
}

/**
 * The reason why an occurrence has added no job. "overlap": the previous job had not ended, or another job had its id.
 * "late": the cluster had no leader, and the
 * occurrence was then older than `catchUpMs` or was not the latest one. "full": the queue was full.
 */
export type SkipReason = "overlap" | "late" | "full";

export type ScheduleSettings = Fields<typeof settings>;
export type ScheduleStep = Fields<typeof step>;
export type SetScheduleCommand = CommandIn<typeof scheduleCommands, "set-schedule">;
export type ClockCommand = CommandIn<typeof scheduleCommands, "clock">;

/** A schedule without the data of its jobs. All moments are in milliseconds since 1970. */
export interface ScheduleStatus extends Omit<ScheduleSettings, "data"> {
  readonly name: string;
  /** The last occurrence that has added a job. */
  readonly last: number | undefined;
  /** The next occurrence, or `undefined` until the leader has computed it. Right after a change, it can still follow the old settings. */
  readonly next: number | undefined;
  /** Number of occurrences that have added no job. Consecutive missed occurrences count as one. */
  readonly skipped: number;
  /** The latest occurrence that added no job, and the reason. */
  readonly lastSkipped: { readonly at: number; readonly reason: SkipReason } | undefined;
  /** Whether the latest occurrence has added no job so far, because the queue is full. */
  readonly isQueueFull: boolean;
}
