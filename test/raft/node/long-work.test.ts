/** Tests that a slow line, a slow state machine or a full thread pool does not cost the leader its office. */

import { describe, expect, onTestFinished, test } from "vitest";
import { Cluster } from "../../support/cluster.ts";
import { DurableJournal } from "../../support/durable-journal.ts";
import type { Journal } from "../../support/journal.ts";
import { bytes, watch, Wire } from "./support/outcome.ts";

/** Only the leader's state machine is slow, because all members share the clock. */
async function started() {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  onTestFinished(() => cluster.stop());
  const [{ clock }, leader] = [cluster, await cluster.leader()];
  const heartbeats = [clock.now()];
  wire.fate = ({ type }) => (type === "Heartbeat" && heartbeats.push(clock.now()), [0]);
  return {
    clock,
    leader,
    machine: cluster.server(leader.id).machine,
    all: <Value>(length: number, call: (at: number) => Promise<Value>) =>
      clock.settle(Promise.all(Array.from({ length }, (_, at) => call(at)))),
    longestSilenceMs: () =>
      Math.max(...heartbeats.map((time, at) => (heartbeats[at + 1] ?? clock.now()) - time)),
  };
}

describe("rule 65: a state machine that blocks the event loop", () => {
  test.each([
    ["synchronous", 0],
    ["synchronous", 500],
    ["async", 0],
  ])(
    "heartbeats go on while the %s apply gets %i fast commands, and then slow ones",
    async (kind, fast) => {
      const { clock, leader, machine, all, longestSilenceMs } = await started();
      const apply = machine.apply.bind(machine);
      machine.apply = (commands) => {
        clock.leap(2 * commands.filter(({ payload }) => payload.length > 1).length);
        return kind === "async" ? Promise.resolve(apply(commands)) : apply(commands);
      };

      await all(fast + 200, (at) => leader.propose(bytes(at < fast ? "f" : "slow")));

      expect(machine.commands).toHaveLength(fast + 200);
      expect(longestSilenceMs()).toBeLessThan(120);
    },
  );

  test.each([2, 30, 60])(
    "an apply that costs %i ms per call still gets large batches",
    async (ms) => {
      const { clock, leader, machine, all } = await started();
      const [apply, sizes] = [machine.apply.bind(machine), [] as number[]];
      machine.apply = (commands) => (clock.leap(ms), sizes.push(commands.length), apply(commands));

      await all(500, () => leader.propose(bytes("a")));

      expect(Math.max(...sizes)).toBeGreaterThan(64);
    },
  );

  test("heartbeats go on during many slow queries", async () => {
    const { clock, leader, machine, all, longestSilenceMs } = await started();
    machine.query = () => (clock.leap(2), []);

    await all(200, () => leader.read(undefined));

    expect(longestSilenceMs()).toBeLessThan(120);
  });
});

test.each([
  ["free", 1000, 2500],
  ["full", 9500, 11_000],
])(
  "rule 105: with a %s thread pool, a leader whose apply is stuck hands over after %i to %i ms",
  async (pool, minMs, maxMs) => {
    const probePool = (done: () => void): void => (pool === "free" ? done() : undefined);
    const cluster = await Cluster.start({
      machine(): Journal {
        const journal = new DurableJournal({ saved: undefined });
        journal.durable.probePool = probePool;
        return journal;
      },
    });
    const [{ clock }, leader] = [cluster, await cluster.leader()];
    cluster.server(leader.id).machine.apply = () => new Promise(() => undefined);
    const startedAt = clock.now();

    watch(leader.propose(bytes("a")));
    await clock.until(() => leader.state.role !== "leader", maxMs);

    expect(clock.now() - startedAt).toBeGreaterThan(minMs);
    const warnings = cluster.log.filter((line) => line.includes("UV_THREADPOOL_SIZE"));
    expect(warnings).toHaveLength(pool === "full" ? 3 : 0);
  },
);
