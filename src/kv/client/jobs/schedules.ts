/** The calls of a client for schedules. */

import { callRules } from "../../../client/calls.ts";
import type { CallOptions } from "../../../client/options.ts";
import { rejection } from "../../../errors.ts";
import { anything, checkOptions, throwIfInvalid } from "../../../util/check-options.ts";
import type { Rules } from "../../../util/check-options.ts";
import { cronRule, timeZoneRule } from "../../protocol/cron.ts";
import type { KvValue } from "../../protocol/plain-data.ts";
import { scheduleCommands } from "../../protocol/schedules.ts";
import type { StoreCalls } from "../calls.ts";
import { jsonFrom, nameOf } from "../../protocol/new-jobs.ts";
import type { Named, QueueDefinition } from "../../protocol/new-jobs.ts";

/**
 * A schedule, which adds a job to a queue at each occurrence. `data` is the data of each job: plain data of at most 16 KiB. Its default is `{}`
 * if `queue` is a name.
 */
export type ScheduleOptions<Data = KvValue> = ScheduleTimes &
  (
    | { readonly queue: QueueDefinition<Data>; readonly data: Data }
    | { readonly queue: string; readonly data?: Data | undefined }
  );

/** The occurrences of a schedule. */
interface ScheduleTimes extends CallOptions {
  /**
   * A cron expression with five fields: minute, hour, day of month, month and day of week. For example, `"30 2 * * MON-FRI"` occurs at 2:30 from
   * Monday to Friday. If neither field for days begins with `*`, one of them is enough.
   */
  readonly cron: string;
  /** The name of the time zone, such as `"Europe/Berlin"`. Default `"UTC"`. */
  readonly timeZone?: string | undefined;
  /** With `"skip"`, an occurrence adds no job while the previous job is waiting or running. With `"allow"`, it always does. Default `"skip"`. */
  readonly overlap?: "skip" | "allow" | undefined;
  /**
   * If the cluster was unavailable, the latest missed occurrence adds a job if it is not older than this, in milliseconds. Default 3,600,000 (an
   * hour). An occurrence that is less than a minute late always adds a job.
   */
  readonly catchUpMs?: number | undefined;
}

const rulesOfCommand = scheduleCommands["set-schedule"].fields;
export const scheduleRules: Rules<keyof ScheduleOptions> = {
  ...callRules,
  cron: cronRule,
  timeZone: timeZoneRule,
  queue: (name, queue) => rulesOfCommand.queue(name, nameOf(queue as Named)),
  data: anything,
  overlap: rulesOfCommand.overlap,
  catchUpMs: rulesOfCommand.catchUpMs,
};

/** Creates or replaces a schedule. */
export async function setSchedule(
  calls: StoreCalls,
  name: string,
  options: ScheduleTimes & { readonly queue: Named; readonly data?: unknown },
): Promise<void> {
  checkName(name);
  checkOptions(options, scheduleRules, ["cron", "queue"]);
  const { cron, timeZone = "UTC", data = {}, overlap = "skip" } = options;
  const { catchUpMs = 3_600_000, signal, timeoutMs } = options;
  const queue = nameOf(options.queue);
  const settings = { cron, timeZone, queue, data: jsonFrom("data", data), overlap, catchUpMs };
  const command = { type: "set-schedule", name, ...settings } as const;
  const { result } = await calls.call(command, { signal, timeoutMs });
  if (result.status === "full")
    throw rejection("RAFT_OVERLOADED", "there are already 10,000 schedules");
}

export async function deleteSchedule(
  calls: StoreCalls,
  name: string,
  options?: CallOptions,
): Promise<void> {
  checkName(name);
  await calls.call({ type: "delete-schedule", name }, options);
}

export function checkName(name: string): void {
  throwIfInvalid(rulesOfCommand.name("the name of a schedule", name));
}
