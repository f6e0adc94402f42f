/** The calls of a client for schedules. */

import {
  anything,
  callRules,
  checkOptions,
  throwIfInvalid,
  type Rules,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import { rejection } from "../../../raft/errors.ts";
import { cronRule, storedCronRule, storedTimeZoneRule, timeZoneRule } from "../protocol/cron.ts";
import type { PlainValue } from "../../protocol/values.ts";
import { problemOfTimes, scheduleCommands } from "../protocol/schedules.ts";
import type { SetScheduleCommand } from "../protocol/schedules.ts";
import type { StoreCalls } from "../../client/calls.ts";
import { dataFor, nameOf } from "../protocol/job-arguments.ts";
import type { Named, QueueOf } from "../protocol/define-queue.ts";

/**
 * A schedule, which adds a job to a queue at each occurrence. `data` is the data of each job: plain data of at most 16 KiB. `data` defaults
 * to `{}` if `queue` is a string.
 */
export type ScheduleOptions<Data = PlainValue> = ScheduleTimes &
  (
    | { readonly queue: QueueOf<Data>; readonly data: Data }
    | { readonly queue: string; readonly data?: Data | undefined }
  );

/** The occurrences of a schedule. */
interface ScheduleTimes extends CallOptions {
  /**
   * A cron expression with five fields: minute, hour, day of month, month and day of week. For example, `"30 2 * * MON-FRI"` occurs at 2:30
   * from Monday to Friday. An optional sixth field at the start gives the seconds. See docs/guides/cron.md for `@daily`, `L`, `#` and `?`.
   * If neither day field begins with `*` or `?`, a day needs to match only one of the two fields.
   */
  readonly cron?: string | undefined;
  /** Interval in milliseconds, at least 1,000, as an alternative to `cron`. Occurrences fall on multiples of the interval since 1970. */
  readonly everyMs?: number | undefined;
  /** The name of the time zone of `cron`, such as `"Europe/Berlin"`, and not an abbreviation such as `"BST"`. Default `"UTC"`. */
  readonly timeZone?: string | undefined;
  /**
   * With `"skip"`, an occurrence adds no job while the previous job is waiting or running. With `"allow"`, an occurrence adds a job
   * regardless. Default `"skip"`.
   */
  readonly overlap?: "skip" | "allow" | undefined;
  /**
   * Maximum time in milliseconds by which an occurrence can be late and still add a job, for example after a cluster outage. Only the
   * latest missed occurrence counts. Default 3,600,000 (an hour). An occurrence that is less than a minute late always adds a job.
   */
  readonly catchUpMs?: number | undefined;
}

const rulesOfCommand = scheduleCommands["set-schedule"].fields;
export const scheduleRules: Rules<keyof ScheduleOptions> = {
  ...callRules,
  cron: cronRule,
  everyMs: rulesOfCommand.everyMs,
  timeZone: timeZoneRule,
  queue: (name, queue) => rulesOfCommand.queue(name, nameOf(queue as Named)),
  data: anything,
  overlap: rulesOfCommand.overlap,
  catchUpMs: rulesOfCommand.catchUpMs,
};

/** The rules for a schedule that a cluster has had before. */
export const storedScheduleRules: typeof scheduleRules = {
  ...scheduleRules,
  cron: storedCronRule,
  timeZone: storedTimeZoneRule,
};

/** Creates or replaces a schedule. */
export async function setSchedule(
  calls: StoreCalls,
  name: string,
  options: AnyOptions,
  rules: typeof scheduleRules = scheduleRules,
): Promise<void> {
  const command = scheduleCommand(name, options, rules);
  const { signal, timeoutMs } = options;
  const { result } = await calls.call(command, { signal, timeoutMs });
  if (result.status !== "full") return;
  const text = `the schedule ${format(name)} was refused, because there are already 10,000`;
  throw rejection(
    "RAFT_LIMIT_REACHED",
    `${text}: find unused ones with listSchedules, and unschedule them`,
  );
}

type AnyOptions = ScheduleTimes & { readonly queue: Named; readonly data?: unknown };

/** Returns the command that sets a schedule. Throws if the name or an option is invalid. */
export function scheduleCommand(
  name: string,
  options: AnyOptions,
  rules: typeof scheduleRules = scheduleRules,
): SetScheduleCommand {
  checkName(name);
  checkOptions(options, rules, ["queue"]);
  const problem = problemOfTimes(options);
  if (problem !== undefined) throwIfInvalid([problem]);
  if (options.everyMs !== undefined) checkZoneOfInterval(options.timeZone);
  const { cron, everyMs, timeZone = "UTC", data = {}, overlap = "skip" } = options;
  const { catchUpMs = 3_600_000 } = options;
  const queue = nameOf(options.queue);
  const settings = {
    cron,
    timeZone,
    queue,
    data: dataFor(options.queue, data),
    overlap,
    catchUpMs,
  };
  return { type: "set-schedule", name, ...settings, everyMs };
}

export async function deleteSchedule(
  calls: StoreCalls,
  name: string,
  options?: CallOptions,
): Promise<void> {
  checkName(name);
  await calls.call({ type: "delete-schedule", name }, options);
}

/** Throws if `everyMs` is combined with a time zone other than UTC. The caller would wrongly expect days to begin at local midnight. */
export function checkZoneOfInterval(timeZone: string = "UTC"): void {
  if (timeZone === "UTC") return;
  const problem = "timeZone has no effect with everyMs, which counts from 1970 in UTC";
  throwIfInvalid([`${problem}: use a cron expression for ${format(timeZone)}, or leave it out`]);
}

export function checkName(name: string): void {
  throwIfInvalid(rulesOfCommand.name("the name of a schedule", name));
}
