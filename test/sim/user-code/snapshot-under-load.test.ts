/** Tests of snapshots that are taken while commands are applied: how many commands there are, and when. */

import { expect, test } from "vitest";
import { snapshotUnderLoad } from "../../../sim/user-code/state-machine/snapshot-under-load.ts";
import { GoldenLog } from "../../../sim/simulator/safety/ghost.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";

const INDEX = 6;

/** A log of ten commands, whose first byte is their index, with a no-op entry before them. */
function logOfCommands(bytes = 1): GoldenLog {
  const golden = new GoldenLog();
  const header = { term: 1, time: 5, encoded: undefined };
  golden.push({ entry: { ...header, index: 1, kind: "no-op" }, commitTerm: 1, timeUs: 0 });
  for (let index = 2; index <= 11; index += 1) {
    const payload = new Uint8Array(bytes).fill(index, 0, 1);
    const entry = { ...header, index, kind: "command", payload } as const;
    golden.push({ entry, commitTerm: 1, timeUs: 0 });
  }
  return golden;
}

/** A state machine whose snapshot has `steps` empty chunks. `taken` is the number of those that were requested. */
class Steps implements StateMachine {
  taken = 0;
  /** The commands that were applied after each step. */
  readonly seen: AppliedCommand[][] = [];

  readonly #steps: () => number;

  constructor(steps: () => number) {
    this.#steps = steps;
  }

  apply(commands: readonly AppliedCommand[]): readonly unknown[] | Promise<readonly unknown[]> {
    (this.seen[this.taken] ??= []).push(...commands);
    return commands.map(() => undefined);
  }

  query(): unknown {
    return undefined;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    while (this.taken < this.#steps()) {
      this.taken += 1;
      yield new Uint8Array(1);
    }
  }

  async restore(): Promise<void> {}
}

test.each([1, 3, 5, 7, 5000])(
  "a snapshot of %i steps sees a command after each step, and all later commands of the log",
  async (steps) => {
    const machine = new Steps(() => steps);
    const load = { golden: logOfCommands(), index: INDEX, steps };
    const bytes = await snapshotUnderLoad(machine, load);
    expect(bytes).toHaveLength(steps);
    const batches = machine.seen.slice(1);
    expect(batches).toHaveLength(steps);
    expect(batches.every((batch) => batch?.length > 0)).toBe(true);
    const commands = batches.flat();
    expect(commands.map(({ index }) => index)).toEqual(commands.map((_, at) => INDEX + 1 + at));
    const later = commands.map(({ payload }) => payload[0] ?? 0).filter((value) => value > INDEX);
    expect(later).toEqual([7, 8, 9, 10, 11]);
    expect(batches.at(-1)?.at(-1)?.payload).toEqual(Uint8Array.of(11));
  },
);

test("large commands are applied after some of the steps, up to the last one", async () => {
  const machine = new Steps(() => 5000);
  const load = { golden: logOfCommands(1024 * 1024), index: INDEX, steps: 5000 };
  await snapshotUnderLoad(machine, load);
  expect(machine.seen.flat()).toHaveLength(16 + 5);
  expect(machine.seen.findLastIndex((batch) => batch !== undefined)).toBe(5000);
});

test("without commands in the log, no command is applied", async () => {
  const machine = new Steps(() => 3);
  const load = { golden: new GoldenLog(), index: INDEX, steps: 3 };
  expect(await snapshotUnderLoad(machine, load)).toHaveLength(3);
  expect(machine.seen).toEqual([]);
});

test("a snapshot that grows with each command ends", async () => {
  const machine = new Steps(() => 100 + machine.seen.length);
  const load = { golden: logOfCommands(), index: INDEX, steps: 100 };
  expect(await snapshotUnderLoad(machine, load)).toHaveLength(201);
});

test("an asynchronous apply ends before the next step", async () => {
  const ends: number[] = [];
  class Slow extends Steps {
    override async apply(commands: readonly AppliedCommand[]): Promise<readonly unknown[]> {
      for (let turn = 0; turn < 10; turn += 1) await Promise.resolve();
      ends.push(this.taken);
      return super.apply(commands);
    }
  }
  const load = { golden: logOfCommands(), index: INDEX, steps: 3 };
  await snapshotUnderLoad(new Slow(() => 3), load);
  expect(ends).toEqual([1, 2, 3]);
});

test("an apply that waits for the end of the snapshot does not block it", async () => {
  let calls = 0;
  class Locked extends Steps {
    override apply(): Promise<readonly unknown[]> {
      calls += 1;
      return new Promise(() => undefined);
    }
  }
  const load = { golden: logOfCommands(), index: INDEX, steps: 3 };
  expect(await snapshotUnderLoad(new Locked(() => 3), load)).toHaveLength(3);
  expect(calls).toBe(1);
});

test("an apply that refuses a repeated command does not end the snapshot", async () => {
  class Strict extends Steps {
    override apply(): never {
      throw new Error("applied twice");
    }
  }
  const load = { golden: logOfCommands(), index: INDEX, steps: 3 };
  expect(await snapshotUnderLoad(new Strict(() => 3), load)).toHaveLength(3);
});
