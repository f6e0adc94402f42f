/** The frequent comparisons of real states. */

import { expect, test } from "vitest";
import { membersOf } from "./members.ts";

// 30,000 rows have 1 MB as JSON.
const reading = (factor: number) => ({
  name: "bank",
  initial: {},
  commands: {
    fill(state: Record<string, object>, [count, n]: [number, number]) {
      for (let at = 0; at < count; at += 1) state[`a${at}`] = { owner: "annie", n: n * factor };
    },
  },
});

test.each([
  [30_000, 300, "no-majority"],
  [30_000, 900, "no-majority"],
  [60_000, 300, "equal"],
])(
  "15 s after a comparison of %i rows in %i ms and a misread command, the last result is %s @slow",
  async (rows, ms, outcome) => {
    const { at, clock, settle, propose } = await membersOf(reading(1), reading(2));
    await propose(1, "fill", [rows, 0]);
    // The host is busy: each look at the clock takes time.
    const now = clock.now.bind(clock);
    const busyUntil = now() + ms;
    clock.now = () => (now() < busyUntil && clock.leap(ms / 300), now());
    await settle(at(1).node.verify());

    await propose(1, "fill", [1, 1]);
    await clock.advance(15_000);

    expect(at(1).node.status().verification?.outcome).toBe(outcome);
    expect(at(1).logger.text.includes("no longer compares")).toBe(outcome === "equal");
  },
);

test("the snapshots after comparisons write less than 2 GB a day for 1 MB and a command each second @nightly", async () => {
  const { at, clock, propose, storageOf } = await membersOf(reading(1));
  await propose(1, "fill", [30_000, 1]);
  await clock.advance(10_000);
  const [storage, seconds] = [storageOf(1), 300];
  const stageChunk = storage.stageChunk.bind(storage);
  let bytes = 0;
  storage.stageChunk = (id, number, chunk) => (
    (bytes += chunk.length),
    stageChunk(id, number, chunk)
  );

  for (let second = 0; second < seconds; second += 1) {
    await propose(1, "fill", [1, second]);
    await clock.advance(1000);
  }

  expect((bytes * 86_400) / seconds).toSatisfy((perDay: number) => perDay > 1e9 && perDay < 2e9);
  // The last commands get their snapshot without a further one.
  await clock.advance(100_000);
  expect(at(1).node.status().snapshotIndex).toBe(at(1).node.status().lastApplied);
});
