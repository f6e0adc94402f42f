/** The conformance suites with durable state machines, and with one that breaks the rules. */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { MetadataChange, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { encodeCommand } from "../../../src/store/protocol/commands.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { levelTables } from "../../../src/tables/leveldb/level.ts";
import { durableStateConformance } from "../../../src/raft/conformance/state-machine.ts";
import type { DurableStateFixture } from "../../../src/raft/conformance/state-machine.ts";
import { command, range, samplesOf, withoutLifetimes } from "../../store/support/histories.ts";
import { DurableJournal, type StateDisk } from "../../support/durable-journal.ts";
import { failedCases } from "./support.ts";
import { TestDisk } from "../../tables/support.ts";
import { quickConformance } from "../../support/conformance.ts";

const [commandsOf, rangesOf] = [await samplesOf(command, 60), await samplesOf(range, 10)];

const KEY = 7n;

/** A history of the store: a session is opened, and then used by most commands. */
const kvHistory = {
  commands: (seed: number) => [
    encodeSessionCommand({ type: "open", sessionKey: KEY }),
    ...commandsOf(seed).map((what, at) => {
      const payload = encodeCommand(what);
      if (at % 5 === 0) return encodeSessionCommand({ type: "plain", payload });
      const session = { sessionId: 1, sessionKey: KEY };
      const numbers = { sequence: Math.ceil((at + 1) / 2), lowestOutstanding: 1 };
      return encodeSessionCommand({ type: "command", ...session, ...numbers, payload });
    }),
  ],
  queries: (seed: number) => [
    { type: "range", start: undefined, end: undefined, limit: 1000, reverse: false } as const,
    ...rangesOf(seed),
  ],
};

describe("the key-value store on disk", () => {
  const cases = [
    // The tests of `StoreMachine` try more histories.
    ...quickConformance(
      {
        ...kvHistory,
        create: () =>
          withoutLifetimes(
            kvStore({ tables: durableTables(new TestDisk().store(), systemClock) }).stateMachine,
          ),
      },
      4,
    ),
    ...durableStateConformance({
      ...kvHistory,
      create: () => withoutLifetimes(kvStore().stateMachine),
      async createPlace() {
        const folder = await mkdtemp(join(tmpdir(), "quorate-"));
        return {
          create: () => withoutLifetimes(kvStore({ tables: levelTables(folder) }).stateMachine),
          dispose: () => rm(folder, { recursive: true }),
        };
      },
    }),
  ];
  for (const { name, run } of cases)
    test(`conformance of the store on disk: ${name}`, () => expect(run()).resolves.toBeUndefined());
});

const fixture = (
  change: (machine: DurableJournal, disk: StateDisk) => void,
): DurableStateFixture<number, undefined, readonly string[]> => ({
  create: () => new DurableJournal({ saved: undefined }),
  commands: () => Array.from({ length: 20 }, (_, at) => Buffer.from(`${at}`)),
  queries: () => [undefined],
  async createPlace() {
    const disk: StateDisk = { saved: undefined };
    const create = (): StateMachine<number, undefined, readonly string[]> => {
      const machine = new DurableJournal(disk);
      change(machine, disk);
      return machine;
    };
    return { create, dispose: async () => undefined };
  },
});

const failuresOf = (change: Parameters<typeof fixture>[0]): Promise<readonly string[]> =>
  failedCases(durableStateConformance(fixture(change)));

describe("a state machine that breaks a rule of durable states", () => {
  test("a state machine that keeps all rules passes", async () => {
    expect(await failuresOf(() => undefined)).toEqual([]);
  });

  test("a state machine that shows only flushed commands passes both suites", async () => {
    const flushedOnly = fixture(({ durable }) => (durable.readsFlushedState = true));
    const options = { readsFlushedState: true };
    const create = () => new DurableJournal({ saved: undefined }, options);
    const cases = [
      ...quickConformance({ ...flushedOnly, create }, 1),
      ...durableStateConformance(flushedOnly, 1),
    ];
    expect(await failedCases(cases)).toEqual([]);
  });

  test.each([
    ["drops all metadata", () => false, ["flush adds", "a command of a client"]],
    ["deletes no metadata", ([, bytes]: MetadataChange) => bytes !== undefined, ["flush adds"]],
  ])("a state machine that %s fails", async (_, isStored, rules) => {
    const failures = await failuresOf(({ durable }) => {
      const flush = durable.flush.bind(durable);
      durable.flush = (index, metadata) => flush(index, metadata.filter(isStored));
    });
    expect(failures).toEqual(rules.map((rule) => expect.stringContaining(rule)));
  });

  test("a state machine that ignores the id of the storage fails", async () => {
    const failures = await failuresOf((machine) => {
      const open = machine.durable.open.bind(machine.durable);
      machine.durable.open = () => open("the same");
    });
    expect(failures).toEqual(["durable state: the state of another storage counts as missing"]);
  });

  test("a state machine that flushes the state at the end of the flush fails", async () => {
    const failures = await failuresOf((machine) => {
      const flush = machine.durable.flush.bind(machine.durable);
      machine.durable.flush = async (index, metadata) => {
        await new Promise((resolve) => setImmediate(resolve));
        const last = Number(machine.commands.at(-1)?.split(":")[0] ?? 0);
        await flush(Math.max(index, last), metadata);
      };
    });
    expect(failures).toContain(
      "durable state: commands that are applied during or after a flush are not part of it",
    );
  });
});
