/** Tests dates as plain data. */

import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  defineModule,
  defineQueue,
  workflow,
  table,
  valueFromJson,
  valueToJson,
} from "../../../src/index.ts";
import { fromStored, toStored } from "../../../src/store/protocol/values.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

const ISO = "2030-01-31T12:00:00.000Z";
const TEXT = `{"$date":"${ISO}","$bytes":null}`;
const at = new Date(ISO);

test("a date has one text, whatever its realm or subclass is, also under fake timers", () => {
  class Zoned extends Date {
    override toISOString(): string {
      return "2030-01-31T13:00:00.000+01:00";
    }
  }
  vi.useFakeTimers({ now: at });
  onTestFinished(() => void vi.useRealTimers());

  for (const date of [
    at,
    new Date(),
    new Zoned(ISO),
    runInNewContext(`new Date("${ISO}")`) as Date,
  ])
    expect(valueToJson(date)).toBe(TEXT);
  expect(valueFromJson(TEXT)).toBeInstanceOf(Date);
});

test.each([
  [{ $date: ISO }, `{"$date":"${ISO}"}`],
  [{ $date: ISO, $bytes: null }, `{"$$bytes":null,"$date":"${ISO}"}`],
  [{ 'a,"$bytes': null }, String.raw`{"a,\"$bytes":null}`],
  [[TEXT], JSON.stringify([TEXT])],
])("%j is no date", (value, json) => {
  expect([toStored(value), fromStored({ json })]).toEqual([{ json }, value]);
});

test.each([
  '"2030-02-30T00:00:00Z"',
  '"2030-01-31T12:00:00"',
  '"+275761-01-01T00:00:00Z"',
  '"today"',
  "5",
  `"${ISO}","other":1`,
])("the date %s is invalid, and a stored text with it is read as a string", (date) => {
  const json = `[{"$date":${date},"$bytes":null}]`;
  expect(() => valueFromJson(json)).toThrow(SyntaxError);
  expect(fromStored({ json })).toBe(json);
});

test("the deepest date that can be written can be read", () => {
  let value: unknown = at;
  for (let level = 0; level < 99; level += 1) value = [value];
  expect(fromStored(toStored(value))).toEqual(value);
  expect(() => toStored([value])).toThrow("more than 100 nested");
});

const reminders = defineQueue<{ due: Date }, { sent: Date }>("reminders");
const diary = defineModule("diary", {
  tables: { days: table<{ since: Date; until: Date }>() },
  commands: {
    note({ days, enqueue }, until: Date) {
      days.set("day", { since: new Date(), until });
      enqueue(reminders, { due: until }, { id: "a" });
      return until instanceof Date;
    },
  },
  queries: { day: ({ days }) => days.get("day") },
});

test("dates pass through modules, jobs, progress, results, schedules and workflows", async () => {
  await using db = await testCluster({ modules: [diary], now: new Date("2029-01-01") });
  const seen: unknown[] = [];
  void db.queue(reminders).work((job) => (job.progress([job.data.due]), { sent: job.data.due }));
  void db.queue("workflows").work(
    workflow(async (data, flow) => {
      const first = await flow.step("first", () => data as Date);
      await flow.step("second", (s) => seen.push(first) === s.attempt && s.retryAfter(1));
    }),
  );

  expect(await db.use(diary).note(at)).toBe(true);
  await db.schedule("daily", { cron: "1 0 * * *", queue: "workflows", data: at });
  await db.advance(90_000);

  const day = await db.use(diary).day();
  expect([day?.since.getUTCFullYear(), day?.until]).toEqual([2029, at]);
  expect(await db.queue(reminders).result("a")).toEqual({ sent: at });
  expect(await db.queue(reminders).get("a")).toMatchObject({ data: { due: at }, progress: [at] });
  expect(seen).toEqual([at, at]);
});

test("puts with dates share a log entry", async () => {
  await using db = await testCluster();
  await db.put("first", at);

  const [one, two] = await Promise.all([db.put("a", at), db.put("b", at)]);

  expect(one.index).toBe(two.index);
});
