/** Tests the choice between waits when cluster time and wall time have drifted apart, because the cluster had no leader. */

import { expect, test } from "vitest";
import { Journal } from "../../../../src/store/jobs/client/journal.ts";
import { firstEnd } from "../../../../src/store/jobs/client/waits.ts";

const wait = { kind: "receive", name: "bid", turn: 0, at: 5_000 } as const;

function journalWith(time: number, wallTime: number): Journal {
  const journal = new Journal();
  journal.add({ kind: "signal", name: "bid", value: "1", id: undefined, time, wallTime });
  return journal;
}

test("a signal from before the moment counts, although an outage has followed it", () => {
  const end = firstEnd([wait], journalWith(900, 4_900), { time: 1_000, wallTime: 60_000 });
  expect(end?.signal).toBeDefined();
});

test("a signal from after the moment ends the wait without a result, even if the clocks do not agree now", () => {
  const end = firstEnd([wait], journalWith(900, 5_001), { time: 1_000, wallTime: undefined });
  expect([end?.signal, end?.dueAt]).toEqual([undefined, 0]);
});

test("a moment does not pass while the clocks do not agree", () => {
  const end = firstEnd([wait], new Journal(), { time: 1_000_000, wallTime: undefined });
  expect(end?.dueAt).toBe(Infinity);
});
