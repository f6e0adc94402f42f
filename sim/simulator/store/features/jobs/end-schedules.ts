/** The ending of all programs and commands that can leave schedules behind. */

import { pause } from "../../../../../src/raft/util/scope.ts";
import { storeCalls } from "../../../../../src/store/client/calls.ts";
import { Cron } from "../../../../../src/store/jobs/protocol/cron.ts";
import { attempt } from "../../../../../src/store/modules/protocol/error-fields.ts";
import type { ScheduleSettings } from "../../../../../src/store/jobs/protocol/schedules.ts";
import { says, type Process, type Step } from "../../clients/process.ts";
import type { Ending } from "../feature.ts";
import { JobChecks } from "./job-checks.ts";

/** Time in milliseconds in which a leader must handle what is due. */
const DUE_MS = 10_000;

export const END_SCHEDULES: Ending = {
  type: "work",
  call: "delete all schedules",
  program: endSchedules,
};

/**
 * Waits until a leader has handled all occurrences that are due, then deletes all schedules. Otherwise, the leader would find further ones at
 * rest, because the wall clock jumps.
 */
async function endSchedules(process: Process): Promise<Step> {
  const { kv, clock, excuses } = process;
  const calls = storeCalls(process.calls);
  const schedules = async () =>
    (await calls.ask({ type: "schedules", limit: 1000 })).answer.schedules;
  const deadline = clock.now() + DUE_MS;
  // A copy of a command can arrive after its client has given up.
  await pause(clock, 1000);
  let all = await schedules();
  const late = (): string | undefined =>
    all.find(
      (each) =>
        (each.next ?? 0) <= clock.wallTime() &&
        canOccur(each) &&
        !(each.isQueueFull && excuses.allow("fullQueue")),
    )?.name;
  while (late() !== undefined && clock.now() < deadline) {
    await pause(clock, 100);
    all = await schedules();
  }
  const left = late();
  for (const { name } of all) await kv.unschedule(name);
  return says("has deleted all schedules", ({ checksOf }) =>
    checksOf(JobChecks).onSchedulesEnded(left),
  );
}

/** A hostile client can store any text as a cron expression or a time zone. */
function canOccur({ cron, timeZone }: Pick<ScheduleSettings, "cron" | "timeZone">): boolean {
  return cron === undefined || attempt(() => new Cron(cron, timeZone)) !== undefined;
}
