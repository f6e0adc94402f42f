/** Tests of `schedule` and `unschedule` of a client. */

import { expect, test } from "vitest";
import type { ScheduleOptions } from "../../../../src/store/jobs/client/schedules.ts";
import type { ScheduleInfo } from "../../../../src/store/client/lists.ts";
import { failure, outcome, setUp, type Setup } from "../../support/client.ts";

function schedulesOf({ clock, client }: Setup): Promise<readonly ScheduleInfo[]> {
  return outcome(clock, client.listSchedules());
}

test("a client creates, changes and deletes schedules", async () => {
  const setup = setUp();
  const { clock, client } = setup;
  const report = { cron: "30 2 * * *", queue: "reports" };
  await outcome(clock, client.schedule("report", report));
  const defaults = { timeZone: "UTC", overlap: "skip", catchUpMs: 3_600_000 };
  expect(await schedulesOf(setup)).toMatchObject([{ name: "report", ...report, ...defaults }]);

  const others = { timeZone: "Europe/Berlin", overlap: "allow", catchUpMs: 0 } as const;
  await outcome(clock, client.schedule("report", { ...report, ...others, data: { n: 1 } }));
  expect(await schedulesOf(setup)).toMatchObject([{ name: "report", ...report, ...others }]);

  await outcome(clock, client.unschedule("report"));
  expect(await schedulesOf(setup)).toEqual([]);
  await client.close();
});

test("more than 1,000 schedules are listed in several parts", async () => {
  const setup = setUp();
  const names = Array.from({ length: 1_001 }, (_, at) => `${at}`);
  const options = { cron: "0 0 * * *", queue: "q" };
  const all = Promise.all(names.map((name) => setup.client.schedule(name, options)));
  await outcome(setup.clock, all);
  const listed = await schedulesOf(setup);
  expect(listed.map(({ name }) => name)).toEqual(names.toSorted());
  await setup.client.close();
});

test.each<[Partial<Extract<ScheduleOptions, { queue: string }>>, string]>([
  [{ cron: "0 24 * * *" }, 'the field "hour" of cron must be'],
  [{ cron: "0 0 30 2 *" }, "never occurs"],
  [{ timeZone: "Berlin" }, 'timeZone must be a time zone such as "Europe/Berlin", not "Berlin"'],
  [{ queue: "a\0b" }, "queue must be"],
  [{ catchUpMs: -1 }, "catchUpMs must be"],
])("schedule refuses the invalid option %j and names it", async (wrong, message) => {
  const { clock, client } = setUp();
  const call = client.schedule("s", { cron: "0 0 * * *", queue: "q", ...wrong });
  const error = await failure(clock, call);
  expect(error).toMatchObject({ code: "RAFT_INVALID_OPTION" });
  expect(error.message).toContain(message);
  expect(await failure(clock, client.unschedule(""))).toMatchObject({ code: error.code });
  await client.close();
});
