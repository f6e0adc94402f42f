/** Tests that callers of the metrics of the store cause a limited amount of work. */

import { expect, test } from "vitest";
import { toStored } from "../../../src/store/protocol/values.ts";
import { queueMetrics, twoPhaseMetrics } from "../../../src/store/metrics/index.ts";
import { manualSystemTime } from "../../support/strangers.ts";

/** Returns a leader whose reads take `costMs`, and have the answer that `answerTo` returns for their number. */
function leaderWith(costMs: number, answerTo: (read: number) => object = () => EMPTY) {
  const time = manualSystemTime();
  const state = { time, reads: 0, role: "leader" };
  const read = (): Promise<object> => {
    time.now += costMs;
    return Promise.resolve({ answer: answerTo((state.reads += 1)) });
  };
  return Object.assign(state, { member: { status: () => state, read } as never });
}

const EMPTY = { queues: [], entries: [], more: false };

test.each([queueMetrics, twoPhaseMetrics])(
  "a flood of calls of %o takes a twentieth of the time, and a former leader reports nothing",
  async (metrics) => {
    const leader = leaderWith(50);

    for (const end = leader.time.now + 100_000; leader.time.now < end; leader.time.now += 10)
      await Promise.all([metrics(leader.member), metrics(leader.member)]);
    leader.role = "follower";

    expect(leader.reads).toBeGreaterThan(90);
    expect(leader.reads).toBeLessThan(110);
    expect(await metrics(leader.member)).toBe("");
  },
);

test("a few calls in a row all read the current state", async () => {
  const leader = leaderWith(10);

  for (let call = 0; call < 10; call += 1) await queueMetrics(leader.member);

  expect(leader.reads).toBe(10);
});

test("the metrics of two-phase commit read a limited amount, and have at most 1,000 participants", async () => {
  const leader = leaderWith(0, (read) => {
    const pending = Array.from({ length: 100 }, (_, at) => `${read}/${at}`);
    const decision = { state: "committed", id: `${read}`, name: "n", decidedAt: 0 };
    const value = toStored({ ...decision, sources: pending, pending });
    return { entries: [{ key: `_two-phase/${read}`, value, modifiedIndex: 1 }], more: read < 100 };
  });

  const text = await twoPhaseMetrics(leader.member);

  expect(leader.reads).toBe(32);
  expect(text.match(/participant=/g)).toHaveLength(1000);
});
