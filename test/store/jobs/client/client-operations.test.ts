/** Tests of the data of jobs: only plain data is accepted, because everything else would arrive changed. */

import * as fc from "fast-check";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import {
  JobIds,
  jobOperation,
  jsonFrom,
} from "../../../../src/store/jobs/protocol/job-arguments.ts";
import type { EnqueueWrite } from "../../../../src/store/jobs/protocol/job-arguments.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import { seededRandom } from "../../../support/random.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const enqueue = (options: Partial<EnqueueWrite>): EnqueueWrite => ({
  type: "enqueue",
  queue: "mail",
  data: {},
  ...options,
});

test("plain JSON arrives unchanged", async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 5 }), (data) => {
      expect(JSON.parse(jsonFrom("data", data))).toEqual(JSON.parse(JSON.stringify(data)));
    }),
  );
  const foreign: unknown = runInNewContext("({ list: [1, { a: null }] })");
  expect(jsonFrom("data", foreign)).toBe('{"list":[1,{"a":null}]}');
  expect(jsonFrom("data", Object.create(null))).toBe("{}");
  expect(jsonFrom("data", { note: undefined, order: 7 })).toBe('{"order":7}');
});

const cycle: { readonly list: unknown[] } = { list: [] };
cycle.list.push({ again: cycle });

const holed = [1];
holed[2] = 3;

class Order {
  readonly id = 7;
}

const INVALID: readonly (readonly [name: string, data: unknown, message: string])[] = [
  ["undefined", undefined, "data must be plain data (JSON, bytes or a Date), not undefined"],
  [
    "undefined in an array",
    { a: [undefined] },
    "data.a[0] must be plain data (JSON, bytes or a Date), not undefined",
  ],
  [
    "a hole in an array",
    holed,
    "data[1] must be plain data (JSON, bytes or a Date), not undefined",
  ],
  [
    "an invalid Date",
    { due: new Date(NaN) },
    "data.due must be plain data (JSON, bytes or a Date), not Invalid Date",
  ],
  [
    "a function",
    { a: [() => 1] },
    "data.a[0] must be plain data (JSON, bytes or a Date), not [Function (anonymous)]",
  ],
  ["NaN", { n: NaN }, "data.n must be plain data (JSON, bytes or a Date), not NaN"],
  ["a bigint", 1n, "data must be plain data (JSON, bytes or a Date), not 1n"],
  ["a Map", { m: new Map() }, "data.m must be plain data (JSON, bytes or a Date), not Map(0) {}"],
  [
    "an instance of a class",
    { order: new Order() },
    "data.order must be plain data (JSON, bytes or a Date), not Order",
  ],
  ["a cycle", cycle, "data.list[0].again contains itself"],
];

test.each(INVALID)("%s is refused, and the message names its place", (_, data, message) => {
  expect(() => jsonFrom("data", data)).toThrow(
    expect.objectContaining({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringContaining(message) as string,
    }),
  );
});

test("data of more than 16 KiB is refused, also if it is nested or repeats itself", () => {
  expect(jsonFrom("data", "x".repeat(16_382))).toHaveLength(16_384);
  const tooLarge = expect.objectContaining({ code: "RAFT_TOO_LARGE" }) as Error;
  expect(() => jsonFrom("data", "x".repeat(16_383))).toThrow(tooLarge);
  expect(() => jsonFrom("data", "é".repeat(8_192))).toThrow("data must have at most 16384 bytes");
  // Contains 2^60 values.
  let doubled: unknown = 0;
  for (let n = 0; n < 60; n += 1) doubled = [doubled, doubled];
  expect(() => jsonFrom("data", doubled)).toThrow(tooLarge);
  let nested: unknown = 0;
  for (let n = 0; n < 5_000; n += 1) nested = [nested];
  expect(() => jsonFrom("data", nested)).toThrow("more than 100 nested arrays and objects");
});

test("jobs without an id get rising ones, even if the clock goes back, and those of two clients differ", () => {
  const clock = new ManualClock();
  const random = seededRandom(1);
  const [ids, others] = [new JobIds({ clock, random }), new JobIds({ clock, random })];
  const found = [0, 0, 1, -1, -1, 1, 1].map((ms) => {
    clock.wallStart += ms;
    return jobOperation(enqueue({}), ids).id;
  });
  found.push(jobOperation({ type: "publish", topic: "news", data: 1 }, ids).id);
  expect(found).toEqual([...new Set(found)].toSorted());
  expect(found[0]).toMatch(/^[0-9a-f]{32}$/);
  expect(found).not.toContain(others.next());
  expect(new JobIds({ clock, random }).next()).not.toBe(others.next());
});

test("two clients give different nonces to the same job, so that a restored backup repeats no key", () => {
  const sources = { clock: new ManualClock(), random: seededRandom(1) };
  const nonceOf = (id?: string) => jobOperation(enqueue({ id }), new JobIds(sources)).nonce;
  expect(nonceOf("a")).not.toBe(nonceOf("a"));
  expect(nonceOf()).toBeUndefined();
});

test("appointments become numbers, and invalid ones are refused", () => {
  const ids = new JobIds({ clock: new ManualClock(), random: seededRandom(1) });
  const timed = jobOperation(enqueue({ id: "a", at: new Date(5) }), ids);
  expect(timed).toMatchObject({ id: "a", at: 5, data: "{}" });
  expect(() => jobOperation(enqueue({ at: new Date(NaN) }), ids)).toThrow(
    "at must be a valid Date, not Invalid Date",
  );
  expect(() => encodeCommand(jobOperation(enqueue({ id: "" }), ids))).toThrow("id must be");
});
