/**
 * `one-job-per-occurrence`: an occurrence of a schedule adds one job, or none if a later one has passed or it is later than `catchUpMs` allows. The time is that of
 * the leader's wall clock, which jumps.
 */

import type { ScheduleSettings } from "../../../../src/store/jobs/protocol/schedules.ts";
import { momentText, type NaiveSchedule } from "../model/naive-schedules.ts";
import { PERIODS } from "../clients/random-command.ts";

/** An occurrence that is less late always adds a job. */
const MIN_CATCH_UP_MS = 60_000;

/** Returns what is wrong with the last job that a schedule has added, or with the last decision about it, if anything. */
export function problemOf(schedule: NaiveSchedule): string | undefined {
  return problemOfAdded(schedule) ?? problemOfDecision(schedule);
}

function problemOfAdded({ name, added }: NaiveSchedule): string | undefined {
  const last = added.at(-1);
  if (last === undefined) return undefined;
  const { occurrence, time, settings } = last;
  const what = `${name} has added a job for ${momentText(occurrence)}`;
  // After all clocks were set back, a schedule goes on, and only remembers two occurrences.
  const earlier = added.slice(0, -1).map((each) => each.occurrence);
  if (occurrence === earlier.at(-1) || occurrence === Math.max(...earlier)) return `${what} twice`;
  const lateMs = time - occurrence;
  const periodMs = periodOf(settings);
  const isLatest = periodMs === undefined || (occurrence % periodMs === 0 && lateMs < periodMs);
  if (!isLatest || lateMs < 0)
    return `${what}, which is not the latest occurrence of ${settings.cron ?? `every ${periodMs} ms`} at ${momentText(time)}`;
  if (lateMs > maxLateMs(settings)) return `${what}, which is ${lateMs} ms late`;
  return undefined;
}

function problemOfDecision({ name, settings, added, decision }: NaiveSchedule): string | undefined {
  const periodMs = periodOf(settings);
  if (decision === undefined || decision.occurrence !== undefined || periodMs === undefined)
    return undefined;
  const { time, expected = Infinity } = decision;
  const lateMs = time % periodMs;
  const latest = time - lateMs;
  const isDue = latest >= expected && added.every(({ occurrence }) => latest > occurrence);
  if (!isDue || lateMs > maxLateMs(settings)) return undefined;
  return `${name} has added no job for ${momentText(latest)}, which was due at ${momentText(time)}`;
}

/** Returns the time between two occurrences, if it is always the same. */
function periodOf({
  cron = "",
  timeZone,
  everyMs,
}: Omit<ScheduleSettings, "data">): number | undefined {
  if (everyMs !== undefined) return everyMs;
  return timeZone === "UTC" ? PERIODS.get(cron) : undefined;
}

function maxLateMs({ catchUpMs }: ScheduleSettings): number {
  return Math.max(catchUpMs, MIN_CATCH_UP_MS);
}
