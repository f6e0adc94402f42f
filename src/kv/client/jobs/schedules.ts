/** The calls of a client for schedules. */

import { callRules } from "../../../client/calls.ts";
import type { Calls } from "../../../client/calls.ts";
import type { CallOptions, ReadCallOptions } from "../../../client/options.ts";
import { rejection } from "../../../errors.ts";
import { anything, checkOptions, throwIfInvalid } from "../../../util/check-options.ts";
import type { Rules } from "../../../util/check-options.ts";
import { cronRule, timeZoneRule } from "../../protocol/cron.ts";
import { scheduleCommands } from "../../protocol/schedules.ts";
import type { ScheduleStatus } from "../../protocol/schedules.ts";
import { ask, proposeCommand } from "../calls.ts";
import { jsonFrom } from "./operations.ts";

/** A schedule, which adds a job to a queue at each occurrence. */
export interface ScheduleOptions extends CallOptions {
  /**
   * A cron expression with five fields: minute, hour, day of month, month and day of week. For example, `"30 2 * * MON-FRI"` occurs at 2:30 from
   * Monday to Friday. If neither field for days begins with `*`, one of them is enough.
   */
  readonly cron: string;
  /** The name of the time zone, such as `"Europe/Berlin"`. Default `"UTC"`. */
  readonly timeZone?: string | undefined;
  readonly queue: string;
  /** The data of each job: plain JSON of at most 16 KiB. Default `{}`. */
  readonly data?: unknown;
  /** With `"skip"`, an occurrence adds no job while the previous job is waiting or running. With `"allow"`, it always does. Default `"skip"`. */
  readonly overlap?: "skip" | "allow" | undefined;
  /**
   * If the cluster was unavailable, the latest missed occurrence adds a job if it is not older than this, in milliseconds. Default 3,600,000 (an
   * hour). An occurrence that is less than a minute late always adds a job.
   */
  readonly catchUpMs?: number | undefined;
}

const rulesOfCommand = scheduleCommands["set-schedule"].fields;
const scheduleRules: Rules<keyof ScheduleOptions> = {
  ...callRules,
  cron: cronRule,
  timeZone: timeZoneRule,
  queue: rulesOfCommand.queue,
  data: anything,
  overlap: rulesOfCommand.overlap,
  catchUpMs: rulesOfCommand.catchUpMs,
};

/** Number of schedules that are requested at a time. */
const PAGE = 1000;

/** Creates or replaces a schedule. */
export async function setSchedule(
  calls: Calls,
  name: string,
  options: ScheduleOptions,
): Promise<void> {
  checkName(name);
  checkOptions(options, scheduleRules, ["cron", "queue"]);
  const { cron, timeZone = "UTC", queue, data = {}, overlap = "skip" } = options;
  const { catchUpMs = 3_600_000, signal, timeoutMs } = options;
  const settings = { cron, timeZone, queue, data: jsonFrom("data", data), overlap, catchUpMs };
  const command = { type: "set-schedule", name, ...settings } as const;
  await proposeCommand(calls, command, { signal, timeoutMs }, ({ status }) =>
    status === "full"
      ? Promise.reject(rejection("RAFT_OVERLOADED", "there are already 10,000 schedules"))
      : undefined,
  );
}

export async function deleteSchedule(
  calls: Calls,
  name: string,
  options?: CallOptions,
): Promise<void> {
  checkName(name);
  await proposeCommand(calls, { type: "delete-schedule", name }, options, () => undefined);
}

/** Returns all schedules in order of their names. */
export async function listSchedules(
  calls: Calls,
  options?: ReadCallOptions,
): Promise<readonly ScheduleStatus[]> {
  const schedules: ScheduleStatus[] = [];
  for (;;) {
    const after = schedules.at(-1)?.name;
    const { answer } = await ask(calls, { type: "schedules", after, limit: PAGE }, options);
    const page = answer.schedules;
    schedules.push(...page);
    if (page.length < PAGE) return schedules;
  }
}

function checkName(name: string): void {
  throwIfInvalid(rulesOfCommand.name("the name of a schedule", name));
}
