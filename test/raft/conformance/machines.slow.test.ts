/** Tests that the state machine conformance suite accepts a correct state machine and detects mistakes in others. */

import { describe, expect, test } from "vitest";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { stateMachineConformance, type ConformanceCase } from "../../../src/store/testing/index.ts";
import { seededRandom } from "../../support/random.ts";
import { failedCases } from "./support.ts";
import { quickConformance } from "../../support/conformance.ts";

interface Result {
  readonly name: string;
  count: number;
}

/** A correct state machine. Each command is a name; the state machine counts how often it has received each one. */
class Tally implements StateMachine<Result, string, number> {
  protected counts = new Map<string, number>();

  apply(commands: readonly AppliedCommand[]): readonly Result[] {
    return commands.map((command) => this.add(this.nameOf(command), command));
  }

  query(name: string): number {
    return this.counts.get(name) ?? 0;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    const pairs = [...this.counts];
    for (const pair of pairs) yield Buffer.from(`${JSON.stringify(pair)}\n`);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.load(pairsIn(await textOf(chunks)));
  }

  protected nameOf({ payload }: AppliedCommand): string {
    return Buffer.from(payload).toString();
  }

  protected add(name: string, _command: AppliedCommand): Result {
    const count = (this.counts.get(name) ?? 0) + 1;
    this.counts.set(name, count);
    return { name, count };
  }

  protected load(pairs: readonly [string, number][]): void {
    this.counts = new Map(pairs);
  }
}

const NAMES = ["a", "b", "c", "d", "e"];

type TallyClass = new () => StateMachine<unknown, string, number>;

function casesFor(Machine: TallyClass, suite = quickConformance): readonly ConformanceCase[] {
  return suite({
    create: () => new Machine(),
    commands: (seed) => {
      const random = seededRandom(seed);
      return Array.from({ length: 30 }, () => Buffer.from(NAMES[Math.floor(random() * 5)] ?? "a"));
    },
    queries: () => NAMES,
  });
}

function failuresOf(Machine: TallyClass): Promise<readonly string[]> {
  return failedCases(casesFor(Machine));
}

test("the state machine suite accepts a correct implementation", async () => {
  expect(await failuresOf(Tally)).toEqual([]);
});

test("the state machine suite accepts a query that throws", async () => {
  class Strict extends Tally {
    override query(name: string): number {
      if (!this.counts.has(name)) throw new Error("no such table");
      return super.query(name);
    }
  }
  expect(await failuresOf(Strict)).toEqual([]);
});

test("the state machine suite detects an implementation that stores the time in whole seconds", async () => {
  let start: number | undefined;
  class Stamping extends Tally {
    protected override add(name: string, command: AppliedCommand): Result {
      // The worst case: a second has just begun.
      start ??= performance.now();
      this.counts.set("a", Math.floor((performance.now() - start) / 1000));
      return super.add(name, command);
    }
  }
  const cases = casesFor(Stamping, stateMachineConformance);

  await expect(cases.find(({ name }) => name.includes("clock"))?.run()).rejects.toThrow(
    'breaks the rule "apply reads no clock and no random numbers": seed 0',
  );
});

test("each failure names its rule, also if the state machine has thrown the error", async () => {
  class Throwing extends Tally {
    override apply(): never {
      throw new Error("no such table");
    }
  }
  for (const { name, run } of casesFor(Throwing)) {
    const rule = name.replace("state machine: ", "");
    await expect(run()).rejects.toThrow(`breaks the rule "${rule}": apply has thrown`);
  }
});

test("a failure keeps the message of an error that cannot be changed", async () => {
  class Unclonable extends Tally {
    protected override add(): Result {
      return { name: () => "a" } as never;
    }
  }
  const results = await Promise.allSettled(casesFor(Unclonable).map(({ run }) => run()));

  expect(results.map(({ reason }) => reason?.message).join()).toMatch(
    /breaks the rule .*could not be cloned/,
  );
});

let shared = new Map<string, number>();

const MISTAKES: readonly (readonly [
  mistake: string,
  Machine: new () => StateMachine<unknown, string, number>,
])[] = [
  [
    "returns random results",
    class extends Tally {
      protected override add(name: string, command: AppliedCommand): Result {
        const { count } = super.add(name, command);
        return { name, count: count + Math.random() };
      }
    },
  ],
  [
    "keeps random numbers in its state without returning them",
    class extends Tally {
      protected override add(name: string, command: AppliedCommand): Result {
        const result = super.add(name, command);
        this.counts.set(name, result.count + Math.random());
        return { name, count: 0 };
      }
    },
  ],
  [
    "returns the time of the system",
    class extends Tally {
      protected override add(name: string, command: AppliedCommand): Result {
        super.add(name, command);
        return { name, count: Date.now() };
      }
    },
  ],
  [
    "keeps the time of the system in its state",
    class extends Tally {
      protected override add(name: string, command: AppliedCommand): Result {
        super.add(name, command);
        this.counts.set("a", Date.now());
        return { name, count: 0 };
      }
    },
  ],
  [
    "returns the same object for each command, with other contents",
    class extends Tally {
      readonly #result: { name: string; count: number } = { name: "", count: 0 };
      protected override add(name: string, command: AppliedCommand): Result {
        return Object.assign(this.#result, super.add(name, command));
      }
    },
  ],
  [
    "returns objects that are part of its state",
    class extends Tally {
      readonly #results = new Map<string, Result>();
      protected override add(name: string, command: AppliedCommand): Result {
        const { count } = super.add(name, command);
        const result = this.#results.get(name) ?? { name, count };
        result.count = count;
        this.#results.set(name, result);
        return result;
      }
      protected override load(pairs: readonly [string, number][]): void {
        this.#results.clear();
        super.load(pairs);
      }
    },
  ],
  [
    "returns the size of the batch",
    class extends Tally {
      override apply(commands: readonly AppliedCommand[]): readonly Result[] {
        return super.apply(commands).map((result) => ({ ...result, count: commands.length }));
      }
    },
  ],
  [
    "returns two results for each command",
    class extends Tally {
      override apply(commands: readonly AppliedCommand[]): readonly Result[] {
        return super.apply(commands).flatMap((result) => [result, result]);
      }
    },
  ],
  [
    "returns one result for each batch",
    class extends Tally {
      override apply(commands: readonly AppliedCommand[]): readonly Result[] {
        return super.apply(commands).slice(-1);
      }
    },
  ],
  [
    "returns no results",
    class extends Tally {
      override apply(commands: readonly AppliedCommand[]): readonly Result[] {
        super.apply(commands);
        return [];
      }
    },
  ],
  [
    "overwrites payloads",
    class extends Tally {
      protected override nameOf(command: AppliedCommand): string {
        const name = super.nameOf(command);
        command.payload.fill(0x61);
        return name;
      }
    },
  ],
  [
    "changes payloads always in the same way",
    class extends Tally {
      protected override nameOf(command: AppliedCommand): string {
        command.payload[0] = command.payload[0] === 0x62 ? 0x61 : (command.payload[0] ?? 0);
        return super.nameOf(command);
      }
    },
  ],
  [
    "keeps references to payloads",
    class extends Tally {
      readonly #names: Uint8Array[] = [];
      override apply(commands: readonly AppliedCommand[]): readonly Result[] {
        this.#names.push(...commands.map(({ payload }) => payload));
        return super.apply(commands);
      }
      override query(name: string): number {
        return this.#names.filter((bytes) => Buffer.from(bytes).toString() === name).length;
      }
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        yield Buffer.concat(this.#names);
      }
      override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
        const text = await textOf(chunks);
        this.#names.splice(0, Infinity, ...text.split("").map((name) => Buffer.from(name)));
      }
    },
  ],
  [
    "returns the number of commands since it was created",
    class extends Tally {
      #applied = 0;
      protected override add(name: string, command: AppliedCommand): Result {
        this.#applied += 1;
        return { ...super.add(name, command), count: this.#applied };
      }
    },
  ],
  [
    "omits a name from its snapshots",
    class extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        for (const pair of this.counts)
          if (pair[0] !== "a") yield Buffer.from(`${JSON.stringify(pair)}\n`);
      }
    },
  ],
  [
    "includes later commands in its snapshots",
    class extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        for (const name of NAMES) {
          const pair = [name, this.query(name)];
          if (pair[1] !== 0) yield Buffer.from(`${JSON.stringify(pair)}\n`);
        }
      }
    },
  ],
  [
    "protects its snapshot from later commands only until the second chunk",
    class extends Tally {
      #former: Map<string, number> | undefined;
      protected override add(name: string, command: AppliedCommand): Result {
        if (this.#former?.has(name) === false) this.#former.set(name, this.query(name));
        return super.add(name, command);
      }
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        const former = new Map<string, number>();
        this.#former = former;
        const names = [...this.counts.keys()];
        for (const name of names) {
          yield Buffer.from(`${JSON.stringify([name, former.get(name) ?? this.query(name)])}\n`);
          this.#former = undefined;
        }
      }
    },
  ],
  [
    "captures its snapshot asynchronously",
    class extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        await Promise.resolve();
        yield* super.snapshot();
      }
    },
  ],
  [
    "cannot take a snapshot after another one was abandoned",
    class extends Tally {
      #isTaking = false;
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        if (this.#isTaking) throw new Error("a snapshot is already being taken");
        this.#isTaking = true;
        yield* super.snapshot();
        this.#isTaking = false;
      }
    },
  ],
  [
    "captures the state for only one snapshot at a time",
    class extends Tally {
      #captured: [string, number][] = [];
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        this.#captured = [...this.counts];
        for (let at = 0; at < this.#captured.length; at += 1)
          yield Buffer.from(`${JSON.stringify(this.#captured[at])}\n`);
      }
    },
  ],
  [
    "adds the state of a snapshot to its current state when the snapshot has been read",
    class extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        const captured = this.counts;
        this.counts = new Map(captured);
        try {
          for (const pair of captured) yield Buffer.from(`${JSON.stringify(pair)}\n`);
        } finally {
          // Keeps the commands that were applied in the meantime, but undoes a restore.
          this.counts = new Map([...captured, ...this.counts]);
        }
      }
    },
  ],
  [
    "removes its state while a snapshot is read",
    class extends Tally {
      override async *snapshot(): AsyncGenerator<Uint8Array> {
        const pairs = [...this.counts];
        for (const pair of pairs) {
          this.counts.delete(pair[0]);
          yield Buffer.from(`${JSON.stringify(pair)}\n`);
        }
      }
    },
  ],
  [
    "expects complete lines in each chunk",
    class extends Tally {
      override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
        const pairs: [string, number][] = [];
        for await (const chunk of chunks) pairs.push(...pairsIn(Buffer.from(chunk).toString()));
        this.load(pairs);
      }
    },
  ],
  [
    "keeps old state during a restore",
    class extends Tally {
      protected override load(pairs: readonly [string, number][]): void {
        for (const [name, count] of pairs) this.counts.set(name, count);
      }
    },
  ],
  [
    "ignores an empty snapshot",
    class extends Tally {
      protected override load(pairs: readonly [string, number][]): void {
        if (pairs.length > 0) super.load(pairs);
      }
    },
  ],
  [
    "changes its state in queries",
    class extends Tally {
      override query(name: string): number {
        this.add(name, { index: 0, term: 0, time: 0, payload: new Uint8Array(0) });
        return super.query(name);
      }
    },
  ],
  [
    "shares its state with other state machines",
    class implements StateMachine<unknown, string, number> {
      apply(commands: readonly AppliedCommand[]): readonly unknown[] {
        return commands.map(({ payload }) => {
          shared.set(Buffer.from(payload).toString(), 1);
          return undefined;
        });
      }
      query(name: string): number {
        return shared.get(name) ?? 0;
      }
      async *snapshot(): AsyncGenerator<Uint8Array> {
        yield Buffer.from([...shared].map((pair) => `${JSON.stringify(pair)}\n`).join(""));
      }
      async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
        shared = new Map(pairsIn(await textOf(chunks)));
      }
    },
  ],
];

describe("wrong state machines", () => {
  test.each(MISTAKES)(
    "the state machine suite detects an implementation that %s",
    async (_, Machine) => {
      expect(await failuresOf(Machine)).not.toEqual([]);
    },
  );
});

async function textOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all).toString();
}

function pairsIn(text: string): [string, number][] {
  return text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as [string, number]);
}

test.each(["result", "answer"])(
  "the suite names the cause if each %s is a part of the state",
  async (kind) => {
    const cases = quickConformance({
      create() {
        const [tally, desk] = [new Tally(), { last: 0 }];
        const give = (what: string) => (what === kind ? desk : { ...desk });
        return {
          apply: (commands) => commands.map(() => ((desk.last += 1), give("result"))),
          query: () => give("answer"),
          snapshot: () => tally.snapshot(),
          restore: (chunks) => tally.restore(chunks),
        };
      },
      commands: () => Array.from({ length: 20 }, () => Buffer.from("a")),
      queries: () => [undefined],
    });

    await expect(cases[0]?.run()).rejects.toThrow(
      new RegExp(`${kind} .* a reference into the state`),
    );
  },
);
