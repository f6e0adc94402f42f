import { expect, test } from "vitest";
import { Scheduler } from "../../../../sim/simulator/engine/scheduler.ts";
import { slowed, withSlowSnapshots } from "../../../../sim/simulator/cluster/slow-machine.ts";
import type { StateMachine } from "../../../../src/raft/interfaces/state-machine.ts";

function machineOf(seen: number[]): StateMachine<number, undefined, readonly number[]> {
  return {
    apply(commands) {
      for (const { index } of commands) seen.push(index);
      if (seen.includes(13)) throw new RangeError("13");
      return commands.map(({ index }) => index);
    },
    query: () => seen,
    async *snapshot() {
      yield Buffer.from("1");
      yield Buffer.from("2");
      yield Buffer.from("3");
    },
    restore: () => Promise.resolve(),
  };
}

const command = (index: number) => ({ index, term: 1, time: 0, payload: new Uint8Array() });

test("a slowed state machine applies commands only after the delay", async () => {
  const waiting: (() => void)[] = [];
  const machine = slowed(machineOf([]), () => (run) => void waiting.push(run));
  const results = machine.apply([command(1), command(2)]);
  await Promise.resolve();
  expect(machine.query(undefined)).toEqual([]);
  waiting[0]?.();
  expect(await results).toEqual([1, 2]);
  expect(machine.query(undefined)).toEqual([1, 2]);
  const failing = machine.apply([command(13)]);
  waiting[1]?.();
  await expect(failing).rejects.toThrow("13");
});

test("slowed without a delay applies commands at once", () => {
  expect(slowed(machineOf([]), () => undefined).apply([command(1)])).toEqual([1]);
});

test("each step of a slow snapshot after the first waits for a command, or for half a second in total", async () => {
  const scheduler = new Scheduler({ onStep: () => undefined, onThrow: () => undefined });
  const actor = { slot: 0, isAlive: true, gateUs: 0 };
  const machine = withSlowSnapshots(machineOf([]), scheduler, actor);
  const chunks: string[] = [];
  const reading = (async () => {
    for await (const chunk of machine.snapshot()) chunks.push(Buffer.from(chunk).toString());
  })();

  await scheduler.run(100_000);
  expect(chunks).toEqual(["1"]);
  expect(machine.apply([command(1)])).toEqual([1]);
  await scheduler.run(499_999);
  expect(chunks).toEqual(["1", "2"]);
  await scheduler.run(500_000);
  await reading;
  expect(chunks).toEqual(["1", "2", "3"]);
});
