/** `randomUUIDv7` and `Temporal.Now`, which some builds of Node lack, have the same time as `Date` in tests and simulations. */

import * as crypto from "node:crypto";
import { describe, expect, test } from "vitest";
import { simulate } from "../../../sim/user-code/index.ts";
import { defineModule, workflow } from "../../../src/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

const now = (name: string, zone?: string): string =>
  String(Reflect.get(globalThis, "Temporal").Now[name](zone));
const uuid = (): string => Reflect.get(crypto, "randomUUIDv7")();

const CLOCKS = [
  {
    name: "Temporal.Now",
    exists: "Temporal" in globalThis,
    read: () => [
      now("instant"),
      now("zonedDateTimeISO").replace(/\[.*/, ""),
      `${now("plainDateTimeISO", "Asia/Tokyo")}+09:00`,
      `${now("plainDateISO", "UTC")}T${now("plainTimeISO", "UTC")}Z`,
    ],
    timeIn: (text: string) => Date.parse(text),
  },
  {
    name: "randomUUIDv7",
    exists: "randomUUIDv7" in crypto,
    read: () => [uuid()],
    timeIn: (text: string) => Number(text.replace(/^(.{8})-(.{4})-7.{21}$/, "0x$1$2")),
  },
];

const SHORT = { runs: 1, durationMs: 2000, shrinkRuns: 0 };

for (const { name, exists, read, timeIn } of CLOCKS)
  describe.runIf(exists)(`the clock of ${name}`, () => {
    const clock = defineModule("clock", { commands: { read } });

    test("it has the time of a test cluster in a command, and the real time afterwards", async () => {
      await using db = await testCluster({ modules: [clock], now: new Date("2001-02-03") });

      for (const text of await db.use(clock).read()) expect(timeIn(text)).toBe(db.now());
      for (const text of read()) expect(timeIn(text)).toBeGreaterThan(Date.parse("2020-01-01"));
    });

    test("it has the simulated time, and is the same in two runs", async () => {
      const { answered } = await simulate({
        ...SHORT,
        modules: [clock],
        async workload({ db }) {
          for (const text of read()) expect(timeIn(text)).toBe(Math.floor(Date.now()));
          await db.put("k", [read(), await db.use(clock).read()]);
        },
      });

      expect(answered).toBeGreaterThan(0);
    });

    test("it is reported outside of a step", async () => {
      const running = simulate({
        ...SHORT,
        jobs: { q: workflow(async () => read()) },
        workload: ({ db }) => db.queue("q").enqueue(1),
      });

      await expect(running).rejects.toThrow("outside of a step (newer-clocks.slow.test.ts:");
    });
  });
