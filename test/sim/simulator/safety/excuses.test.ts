/** An excuse follows from what has happened in a run, and is counted. */

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { EXCUSES, Excuses } from "../../../../sim/simulator/safety/excuses.ts";
import { atLimit } from "../../../../src/raft/util/bounds.ts";

test("an excuse needs its event in this run, and only an allowed one is counted", () => {
  atLimit("maxSessions", true);
  const excuses = new Excuses();
  expect(excuses.allow("lostSession")).toBe(false);

  atLimit("maxSessions", true);

  expect(excuses.allow("lostSession")).toBe(true);
  expect(excuses.allow("newCluster")).toBe(false);
  expect(excuses.used).toEqual({ lostSession: 1 });
});

test("an event from before a call does not excuse the call", () => {
  const excuses = new Excuses();
  excuses.record("failed disk");
  const during = excuses.watch();
  expect(excuses.allow("failedDisk", during)).toBe(false);

  excuses.record("failed disk");

  expect(excuses.allow("failedDisk", during)).toBe(true);
});

test("only a clock that jumps or exceeds the drift of leases is wrong, and its gain is known for each moment", () => {
  const excuses = new Excuses();
  excuses.onClock(0, { ppm: 50_000 });
  expect(excuses.allow("wrongClock")).toBe(false);

  excuses.onClock(1_000_000, { ppm: 550_000, forMs: 1000 });
  excuses.onClock(3_000_000, { byMs: 7 });

  expect(excuses.allow("wrongClock")).toBe(true);
  const gains = [1, 1.5, 2.5, 4].map((seconds) => excuses.gainMs(seconds * 1_000_000));
  expect(gains).toEqual([0, 250, 500, 507]);
});

test("the reference lists each excuse", () => {
  const url = new URL("../../../../docs/reference/simulator.md", import.meta.url);
  const [section = ""] = /^## Excuses.*?^## /ms.exec(readFileSync(url, "utf8")) ?? [];

  const names = Object.keys(EXCUSES).map((name) => name.replace(/[A-Z]/, " $&").toLowerCase());

  expect(section.match(/(?<=^\| )[a-z]+ [a-z]+(?= \|)/gm)).toEqual(names);
});
