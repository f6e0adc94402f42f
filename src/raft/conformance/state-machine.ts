/**
 * Conformance suites for implementations of `StateMachine` and `DurableState`.
 *
 * ```ts
 * const cases = stateMachineConformance({ create: () => new MyStateMachine(), commands, queries });
 * for (const { name, run } of cases) test(name, run);
 * ```
 */

import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { AppliedCommand, StateMachine } from "../interfaces/state-machine.ts";
import { encodeSessionCommand } from "../codec/sessions.ts";
import { withSessions } from "../server/sessions.ts";
import { casesOf, EVERY_BYTE, type ConformanceCase, type Tests } from "./cases.ts";
import { Tested } from "./tested-machine.ts";

/** The state machine under test, with commands and queries for it. */
export interface StateMachineFixture<Result, Query, Answer> {
  /** Returns a new, empty state machine. The test case opens and closes a `durable` one, which needs a place of its own. */
  create(): StateMachine<Result, Query, Answer>;
  /**
   * Returns the payloads of a sequence of commands. The same seed must give the same payloads. Return at least 20, and include every kind
   * of command and some invalid commands. The first command gets log index 1, and later indexes have gaps.
   */
  commands(seed: number): readonly Uint8Array[];
  /** Returns queries. Their answers should depend on every part of the state. */
  queries(seed: number): readonly Query[];
}

/** An empty location on disk, such as a folder, in which a state machine under test keeps its state. */
export interface StatePlace<Result, Query, Answer> {
  /** Returns a new state machine that keeps its state in this location. The test case opens and closes the state machine. */
  create(): StateMachine<Result, Query, Answer>;
  /** Removes the data. It is called after all state machines are closed. */
  dispose(): Promise<void>;
}

/**
 * The fixture for a state machine that keeps its state on disk. The inherited `create` returns a reference state machine, which can be in memory.
 */
export interface DurableStateFixture<Result, Query, Answer> extends StateMachineFixture<
  Result,
  Query,
  Answer
> {
  /** Returns a new, empty place. Each case calls this once per seed. */
  createPlace(): Promise<StatePlace<Result, Query, Answer>>;
}

/**
 * Returns the tests that every `StateMachine` must pass. `seeds` is the number of command sequences that each test tries. Results and
 * answers are compared deeply.
 */
export function stateMachineConformance<Result, Query, Answer>(
  fixture: StateMachineFixture<Result, Query, Answer>,
  seeds: number = 10,
): readonly ConformanceCase[] {
  return casesOf("state machine", namingRules(TESTS), async (test) => {
    for (let seed = 0; seed < seeds; seed++) {
      const history = new History(fixture, seed);
      try {
        await test(history);
      } finally {
        await history.close();
      }
    }
  });
}

/**
 * Returns the cases for a state machine that keeps its state on disk (`DurableState`). `seeds` is the number of command sequences that each
 * case tries. Also run `stateMachineConformance`, because the rules for all state machines hold, too.
 */
export function durableStateConformance<Result, Query, Answer>(
  fixture: DurableStateFixture<Result, Query, Answer>,
  seeds: number = 3,
): readonly ConformanceCase[] {
  return casesOf("durable state", namingRules(DURABLE_TESTS), async (test) => {
    for (let seed = 0; seed < seeds; seed++) {
      const place = await fixture.createPlace();
      const subject = new Subject(new History(fixture, seed), place);
      try {
        await test(subject);
      } finally {
        await subject.close();
        await subject.history.close();
        await place.dispose();
      }
    }
  });
}

/** Lets each failure begin with the rule that its test checks. */
function namingRules<Subject>(tests: Tests<Subject>): Tests<Subject> {
  const named = Object.entries(tests).map(([rule, test]) => {
    const fail = (error: unknown): never => {
      const failure = error instanceof Error ? error : new Error(String(error));
      const value = `the state machine breaks the rule "${rule}": ${failure.message}`;
      // The message of a `DOMException` has no setter.
      throw Object.defineProperty(failure, "message", {
        value,
        writable: true,
        configurable: true,
      });
    };
    return [rule, (subject: Subject) => test(subject).catch(fail)] as const;
  });
  return Object.fromEntries(named);
}

const TESTS: Tests<History> = {
  async "later commands change neither results nor answers"(history) {
    const machine = await history.create();
    let checks: (() => void)[] = [];
    for (const command of history.commands) {
      const [result] = await machine.apply([command]);
      for (const check of checks) check();
      checks = [
        unchanging(result, `the result of command ${command.index}`),
        unchanging(await history.answersOf(machine), `an answer after command ${command.index}`),
      ];
    }
  },

  async "apply reads no clock and no random numbers"(history) {
    const [first, second] = [await history.create(), await history.create()];
    const results = await applyEach(first, history.commands);
    // SQL's `current_timestamp` has whole seconds.
    wait(history.seed === 0 ? 1000 : 1);
    history.assertSameResults(await applyEach(second, history.commands), results, "later results");
    await history.assertSameState(second, first, "state of a state machine that has run later");
  },

  async "the same commands give the same results and state, whatever the size of the batches"(
    history,
  ) {
    const expected = await history.create();
    const results = await applyEach(expected, history.commands);
    for (const size of [1, 2, 3, 7, history.commands.length]) {
      const machine = await history.create();
      const batched: unknown[] = [];
      for (let start = 0; start < history.commands.length; start += size) {
        const batch = history.commands.slice(start, start + size);
        const answers = await machine.apply(batch);
        assert.equal(answers.length, batch.length, "apply must return one result for each command");
        // Copies the results now: if a later command changes a result, it will differ from its copy.
        batched.push(...structuredClone(answers));
      }
      history.assertSameResults(batched, results, `results of batches of ${size}`);
      await history.assertSameState(machine, expected, `state after batches of ${size}`);
    }
  },

  async "queries see the commands of their own state machine, but not those of another one"(
    history,
  ) {
    const empty = await history.answersOf(await history.create());
    const machine = await history.create();
    let isSeen = false;
    for (const command of history.commands) {
      await machine.apply([command]);
      isSeen ||= !isDeepStrictEqual(await history.answersOf(machine), empty);
    }
    assert.ok(isSeen, "all answers are the same as those of an empty state machine");
    const after = await history.answersOf(await history.create());
    assert.deepStrictEqual(after, empty, "a new state machine must be empty");
  },

  async "apply neither changes payloads nor keeps references to them"(history) {
    const machine = await history.create();
    for (const command of history.commands) {
      const payload = Uint8Array.from(command.payload);
      await machine.apply([{ ...command, payload }]);
      assert.deepEqual(payload, Uint8Array.from(command.payload), `payload ${command.index}`);
      payload.fill(0xee);
    }
    const expected = await history.machineAt();
    await history.assertSameState(machine, expected, "state after payloads were overwritten");
  },

  async "commands that are applied while a snapshot is being read do not change it"(history) {
    const { half } = history;
    const machine = await history.machineAt(half);
    const rest = history.commands.slice(half);
    const steps = (await machine.snapshot())[Symbol.asyncIterator]();
    const chunks: Uint8Array[] = [];
    for (;;) {
      // As on a node: a command can be applied while the next chunk is being read.
      const [step] = await Promise.all([steps.next(), applyEach(machine, rest.splice(0, 1))]);
      if (step.done === true) break;
      chunks.push(Uint8Array.from(step.value));
    }
    await applyEach(machine, rest);

    const bytes = Buffer.concat(chunks);
    const restored = await history.create();
    await restored.restore(streamOf(bytes, bytes.length));
    const original = await history.machineAt(half);
    await history.assertSameState(restored, original, "snapshot of the first half");
    const whole = await history.machineAt();
    await history.assertSameState(machine, whole, "state after a snapshot of the first half");
  },

  async "two snapshots that are read at the same time each have the state of their own moment"(
    history,
  ) {
    const { half } = history;
    const machine = await history.machineAt(half);
    const former = (await machine.snapshot())[Symbol.asyncIterator]();
    const first = await former.next();
    await applyEach(machine, history.commands.slice(half));
    const later = await collect(await machine.snapshot());
    const chunks = first.done === true ? [] : [Uint8Array.from(first.value)];
    for (let step = await former.next(); step.done !== true; step = await former.next())
      chunks.push(Uint8Array.from(step.value));

    for (const [bytes, count] of [
      [Buffer.concat(chunks), half],
      [later, history.commands.length],
    ] as const) {
      const restored = await history.create();
      await restored.restore(streamOf(bytes, bytes.length));
      const original = await history.machineAt(count);
      await history.assertSameState(restored, original, `one of two snapshots, at ${count}`);
    }
  },

  async "restore replaces the whole state, whatever the size of the chunks"(history) {
    const { half } = history;
    const source = await history.machineAt(half);
    const bytes = await collect(await source.snapshot());
    for (const size of [1, 7, 4096]) {
      const target = await history.machineAt();
      await target.restore(streamOf(bytes, size));
      await history.assertSameState(target, source, `restored from chunks of ${size}`);
    }
  },

  async "a snapshot that is abandoned when another one is restored has no effect"(history) {
    const { half } = history;
    const source = await history.machineAt(half);
    const bytes = await collect(await source.snapshot());
    const machine = await history.machineAt();
    const abandoned = (await machine.snapshot())[Symbol.asyncIterator]();
    await abandoned.next();
    await machine.restore(streamOf(bytes, bytes.length));
    // The abandoned snapshot is allowed to fail now.
    await abandoned.next().catch(() => undefined);
    await abandoned.return?.().catch(() => undefined);
    await history.assertSameState(machine, source, "restored while a snapshot was taken");
  },

  async "after a restore, commands have the same results as on the original state machine"(
    history,
  ) {
    for (const share of [0.25, 0.5, 0.75]) {
      const at = Math.floor(history.commands.length * share);
      const original = await history.machineAt(at);
      const restored = await history.create();
      await restored.restore(await original.snapshot());
      const rest = history.commands.slice(at);
      const expected = await applyEach(original, rest);
      const results = await applyEach(restored, rest);
      history.assertSameResults(results, expected, `results after a restore at ${at}`);
      await history.assertSameState(restored, original, `state after a restore at ${at}`);
    }
  },

  async "the snapshot of an empty state machine can be restored"(history) {
    const target = await history.machineAt();
    await target.restore(await (await history.create()).snapshot());
    await history.assertSameState(target, await history.create(), "the empty state");
  },

  async "a query does not change the state"(history) {
    const machine = await history.create();
    const expected = await history.create();
    for (const command of history.commands) {
      await history.answersOf(machine);
      const results = await machine.apply([command]);
      history.assertSameResults(results, await expected.apply([command]), "results after queries");
    }
    await history.assertSameState(machine, expected, "state after queries");
  },
};

/** A history of commands, with helpers that create and compare state machines. */
class History {
  readonly commands: readonly AppliedCommand[];
  /** Half the number of commands. */
  readonly half: number;
  readonly seed: number;
  readonly #fixture: StateMachineFixture<unknown, unknown, unknown>;
  readonly #queries: readonly unknown[];
  readonly #created: Tested[] = [];

  constructor(fixture: StateMachineFixture<unknown, unknown, unknown>, seed: number) {
    this.#fixture = fixture;
    this.#queries = fixture.queries(seed);
    this.seed = seed;
    this.commands = fixture.commands(seed).map((payload, position) => ({
      // There is a gap after every third command, because no-op entries take indexes too.
      index: position + 1 + Math.floor(position / 3),
      term: 1 + Math.floor(position / 10),
      time: 5 * position,
      payload,
    }));
    this.half = Math.floor(this.commands.length / 2);
    assert.ok(this.commands.length >= 20, "a history must have at least 20 commands");
  }

  async create(wrap: Wrap = (machine) => machine): Promise<Tested> {
    const machine = new Tested(wrap(this.#fixture.create()));
    await machine.open(STORAGE_ID);
    this.#created.push(machine);
    return machine;
  }

  async close(): Promise<void> {
    for (const machine of this.#created.splice(0)) await machine.close();
  }

  /** Returns a new state machine that has applied the first `count` commands, one per batch. By default it has applied all. */
  async machineAt(count: number = this.commands.length): Promise<Tested> {
    const machine = await this.create();
    await applyEach(machine, this.commands.slice(0, count));
    return machine;
  }

  async answersOf(machine: Tested): Promise<readonly unknown[]> {
    const answers: unknown[] = [];
    for (const query of this.#queries) answers.push(await machine.query(query));
    return answers;
  }

  /** Compares copies, so that a Buffer equals a `Uint8Array` with the same bytes. */
  assertSameResults(actual: readonly unknown[], expected: readonly unknown[], label: string): void {
    const text = `seed ${this.seed}: ${label}`;
    assert.deepStrictEqual(structuredClone(actual), structuredClone(expected), text);
  }

  /** Asserts that two state machines have the same state: compares their answers and records, and the answers of state machines restored from their snapshots. */
  async assertSameState(actual: Tested, expected: Tested, label: string): Promise<void> {
    const text = `seed ${this.seed}: ${label}`;
    assert.deepStrictEqual(await this.answersOf(actual), await this.answersOf(expected), text);
    const [again, mirror] = [await this.create(), await this.create()];
    for (const [source, target] of [
      [actual, again],
      [expected, mirror],
    ] as const) {
      const bytes = await collect(await source.snapshot());
      await target.restore(streamOf(bytes, bytes.length));
    }
    assert.deepStrictEqual(await this.answersOf(again), await this.answersOf(mirror), text);
    assert.deepStrictEqual(await actual.records(), await expected.records(), `${text}: records`);
    for (const copy of this.#created.splice(-2)) await copy.close();
  }
}

/** Waits, so that a state machine that reads the clock of the system gets another time. */
function wait(durationMs: number): void {
  // A loop that watches the clock would never end under the fake timers of a test runner.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs);
}

/** Applies the commands one by one and returns their results. */
async function applyEach(
  machine: Tested,
  commands: readonly AppliedCommand[],
): Promise<readonly unknown[]> {
  const results: unknown[] = [];
  const checks: (() => void)[] = [];
  for (const command of commands) {
    const given = await machine.apply([command]);
    const text = `expected one result for command ${command.index}, got ${given.length}`;
    assert.equal(given.length, 1, text);
    results.push(...given);
    checks.push(unchanging(given[0], `the result of command ${command.index}`));
  }
  for (const check of checks) check();
  return results;
}

/** Returns a function that asserts that `value` is still the same as now. */
function unchanging(value: unknown, what: string): () => void {
  const copy = structuredClone(value);
  const text = `a later command has changed ${what}, because it is a reference into the state: return a copy`;
  return () => assert.deepStrictEqual(structuredClone(value), copy, text);
}

async function collect(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const copies: Uint8Array[] = [];
  for await (const chunk of chunks) copies.push(Uint8Array.from(chunk));
  return Buffer.concat(copies);
}

async function* streamOf(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let start = 0; start < bytes.length; start += size) yield bytes.slice(start, start + size);
}

const STORAGE_ID = "0123456789abcdef0123456789abcdef";

const DURABLE_TESTS: Tests<Subject> = {
  async "a new state is empty and has index 0"(subject) {
    const { machine, index } = await subject.open();
    assert.equal(index, 0);
    await subject.assertStateAt(machine, 0, "a new state");
  },

  async "a restarted state machine has the flushed state and its index, and continues from there"(
    subject,
  ) {
    const { history } = subject;
    for (const count of [1, history.half, history.half + 1]) {
      const { machine, index } = await subject.open();
      const found = history.commands.filter((command) => command.index <= index).length;
      await applyEach(machine, history.commands.slice(found, count));
      await subject.flushAt(machine, count);
      const reopened = await subject.open();
      assert.equal(reopened.index, subject.indexAt(count));
      await subject.assertStateAt(reopened.machine, count, `state after ${count} commands`);
    }
    const { machine } = await subject.open();
    const rest = history.commands.slice(history.half + 1);
    const expected = await history.machineAt(history.half + 1);
    history.assertSameResults(
      await applyEach(machine, rest),
      await applyEach(expected, rest),
      "results after a restart",
    );
  },

  async "commands that are applied during or after a flush are not part of it"(subject) {
    const { history } = subject;
    const { machine } = await subject.open();
    await applyEach(machine, history.commands.slice(0, history.half));
    const flush = subject.flushAt(machine, history.half);
    await applyEach(machine, history.commands.slice(history.half));
    await flush;
    // A snapshot could need another flush.
    const answers = await history.answersOf(await history.machineAt());
    assert.deepStrictEqual(await history.answersOf(machine), answers, "answers after the flush");
    const { machine: reopened, index } = await subject.open();
    assert.equal(index, subject.indexAt(history.half));
    await subject.assertStateAt(reopened, history.half, "state after a restart");
  },

  async "a restored snapshot takes effect with the next flush, together with its index"(subject) {
    const { history } = subject;
    const { machine } = await subject.open();
    await applyEach(machine, history.commands.slice(0, 5));
    await subject.flushAt(machine, 5);
    await machine.restore(await (await history.machineAt(history.half)).snapshot());
    await subject.assertStateAt(machine, history.half, "state after a restore");

    const { machine: former, index } = await subject.open();
    assert.equal(index, subject.indexAt(5), "a restore without a flush must not change the index");
    await subject.assertStateAt(former, 5, "state after a restore without a flush");
    await former.restore(await (await history.machineAt(history.half)).snapshot());
    await subject.flushAt(former, history.half);
    const reopened = await subject.open();
    assert.equal(reopened.index, subject.indexAt(history.half));
    await subject.assertStateAt(reopened.machine, history.half, "state after a restart");
  },

  async "flush adds, replaces and deletes metadata, which is not a part of the records"(subject) {
    const [one, two] = [Uint8Array.of(1), new Uint8Array(EVERY_BYTE)];
    const { machine } = await subject.open();
    await applyEach(machine, subject.history.commands.slice(0, 1));
    await machine.flush(1, [
      ["a/1", one],
      ["b", one],
      ["c", one],
    ]);
    await machine.flush(1, [
      ["b", two],
      ["c", undefined],
      ["d", undefined],
    ]);
    const reopened = (await subject.open()).machine;
    assert.deepStrictEqual(await reopened.metadata(), { "a/1": one, b: two });
    await subject.assertStateAt(reopened, 1, "state with metadata");
  },

  async "a command of a client takes effect once, also if it is repeated after a restart or a restore"(
    subject,
  ) {
    const { history } = subject;
    const first = inSession(history.commands);
    const lastIndex = first.at(-1)?.index ?? 0;
    const repeated = first.slice(1).map((each) => ({
      ...each,
      index: lastIndex + each.index,
      term: 100,
      time: 1000 + each.time,
    }));
    const expected = await history.create(withClientSessions);
    await applyEach(expected, first);
    const snapshot = await collect(await expected.snapshot());
    const results = await applyEach(expected, repeated);
    for (const way of ["restart", "restore"]) {
      const { machine } = await subject.open(`${STORAGE_ID}-${way}`, withClientSessions);
      if (way === "restart") await applyEach(machine, first);
      else await machine.restore(streamOf(snapshot, 4096));
      await machine.flush(lastIndex);
      const reopened = (await subject.open(`${STORAGE_ID}-${way}`, withClientSessions)).machine;
      history.assertSameResults(
        await applyEach(reopened, repeated),
        results,
        `results after a ${way}`,
      );
      assert.deepStrictEqual(
        await history.answersOf(reopened),
        await history.answersOf(expected),
        `state after a ${way}`,
      );
    }
  },

  async "the state of another storage counts as missing"(subject) {
    const { machine } = await subject.open();
    await applyEach(machine, subject.history.commands);
    await machine.flush(subject.indexAt(subject.history.commands.length), [
      ["a", Uint8Array.of(1)],
    ]);
    await subject.open(STORAGE_ID.toUpperCase());
    const { index } = await subject.open();
    assert.notEqual(index, 0, "the state of another storage must be kept until the next flush");
    const other = await subject.open(STORAGE_ID.toUpperCase());
    assert.equal(other.index, 0);
    assert.deepStrictEqual(await other.machine.metadata(), {}, "metadata of another storage");
    await subject.assertStateAt(other.machine, 0, "state of another storage");
  },
};

type Wrap = (machine: StateMachine) => StateMachine;

const withClientSessions: Wrap = (machine) => withSessions(machine, { keep: () => undefined });

/** Returns a command that opens a session, and the given commands as those of its client. */
function inSession(commands: readonly AppliedCommand[]): readonly AppliedCommand[] {
  const session = { sessionKey: 1n, sessionId: 1, lowestOutstanding: 1 };
  const open = {
    index: 1,
    term: 1,
    time: 0,
    payload: encodeSessionCommand({ type: "open", sessionKey: 1n }),
  };
  return [
    open,
    ...commands.map(({ payload, ...entry }, at) => ({
      ...entry,
      index: entry.index + 1,
      payload: encodeSessionCommand({ type: "command", ...session, sequence: at + 1, payload }),
    })),
  ];
}

class Subject {
  readonly history: History;
  readonly #place: StatePlace<unknown, unknown, unknown>;
  #machine: Tested | undefined;

  constructor(history: History, place: StatePlace<unknown, unknown, unknown>) {
    this.history = history;
    this.#place = place;
  }

  /** Closes the current state machine and opens another one. */
  async open(
    storageId: string = STORAGE_ID,
    wrap: Wrap = (machine) => machine,
  ): Promise<{ readonly machine: Tested; readonly index: number }> {
    await this.close();
    const created = this.#place.create();
    assert.ok(created.durable, "the state machine must have the property `durable`");
    const machine = new Tested(wrap(created));
    const index = await machine.open(storageId);
    this.#machine = machine;
    return { machine, index };
  }

  async close(): Promise<void> {
    const machine = this.#machine;
    this.#machine = undefined;
    await machine?.close();
  }

  /** Log index of the state after the first `count` commands. */
  indexAt(count: number): number {
    return this.history.commands[count - 1]?.index ?? 0;
  }

  async flushAt(machine: Tested, count: number): Promise<void> {
    await machine.flush(this.indexAt(count));
  }

  async assertStateAt(machine: Tested, count: number, label: string): Promise<void> {
    await this.history.assertSameState(machine, await this.history.machineAt(count), label);
  }
}
