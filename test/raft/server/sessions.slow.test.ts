import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { encodeSessionCommand, withLimits } from "../../../src/raft/codec/sessions.ts";
import type { SessionResult } from "../../../src/raft/codec/sessions.ts";
import { sessionLimitsOf, withSessions } from "../../../src/raft/server/sessions.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import type { LoggedResult, SessionOptions } from "../../../src/raft/server/sessions.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { encodeCommand, type StoreResult } from "../../../src/store/protocol/commands.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { command, range, samplesOf, withoutLifetimes } from "../../store/support/histories.ts";
import { quickConformance } from "../../support/conformance.ts";
import type { InSessions } from "../../../src/raft/interfaces/hooks/in-sessions.ts";

const [commandsOf, rangesOf] = [await samplesOf(command, 80), await samplesOf(range, 10)];

/** The key of all sessions, unless a test uses another one. */
const KEY = 2n ** 64n - 5n;

/** Returns a consecutive number for each executed command, and records the batches that it receives. */
class Counter implements StateMachine<number, undefined, number> {
  readonly batches: (readonly AppliedCommand[])[] = [];
  count = 0;

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    this.batches.push(commands);
    return commands.map(() => (this.count += 1));
  }

  query(): number {
    return this.count;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(this.count);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) this.count = chunk[0] ?? 0;
  }
}

/** A log whose entries are applied at once. */
class Log {
  readonly counter = new Counter();
  machine: StateMachine<LoggedResult<number>, undefined, number>;
  time = 0;
  index = 0;
  readonly #options: SessionOptions<number>;
  readonly #inSessions: InSessions<number>;

  constructor(options: SessionOptions<number> = {}, inSessions: InSessions<number> = {}) {
    this.#options = options;
    this.#inSessions = inSessions;
    this.machine = withSessions(this.counter, options, undefined, undefined, { inSessions });
  }

  entry(payload: Uint8Array): AppliedCommand {
    this.index += 1;
    return { index: this.index, term: 1, time: this.time, payload };
  }

  async applyAll(payloads: readonly Uint8Array[]): Promise<readonly SessionResult<number>[]> {
    const results = await this.machine.apply(payloads.map((payload) => this.entry(payload)));
    return results as readonly SessionResult<number>[];
  }

  async apply(payload: Uint8Array): Promise<SessionResult<number> | undefined> {
    return (await this.applyAll([payload]))[0];
  }

  async open(): Promise<number> {
    const opened = await this.apply(encodeSessionCommand({ type: "open", sessionKey: KEY }));
    if (opened?.type !== "opened") throw new Error("no session");
    return opened.sessionId;
  }

  /** Replaces the state machine by a new one that is restored from its snapshot. */
  async restart(): Promise<void> {
    const snapshot = this.machine.snapshot();
    const counter = new Counter();
    this.machine = withSessions(counter, this.#options, undefined, undefined, {
      inSessions: this.#inSessions,
    });
    await this.machine.restore(snapshot);
  }
}

function numbered(
  sessionId: number,
  sequence: number,
  lowestOutstanding = 1,
  sessionKey = KEY,
): Uint8Array {
  const payload = Uint8Array.of(sequence);
  const place = { sessionKey, sessionId, sequence, lowestOutstanding };
  return encodeSessionCommand({ type: "command", ...place, payload });
}

/** Returns all kinds of session commands, with duplicates, unknown sessions and invalid bytes. */
function mixed(payload: Uint8Array, n: number): Uint8Array {
  if (n % 17 === 5) return encodeSessionCommand({ type: "open", sessionKey: KEY });
  if (n % 23 === 7) return encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId: 1 });
  if (n % 11 === 3) return encodeSessionCommand({ type: "plain", payload });
  if (n % 13 === 4) return payload;
  const sequence = 1 + Math.floor(n / 2);
  const lowestOutstanding = Math.max(1, sequence - 4);
  const sessionId = n % 3 === 0 ? 1 : 9;
  const place = { sessionKey: KEY, sessionId, sequence, lowestOutstanding };
  return encodeSessionCommand({ type: "command", ...place, payload });
}

/** Captures its state in the first step of the snapshot, like every asynchronous generator. */
class Total implements StateMachine<number, undefined, number> {
  #total = 0;

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => (this.#total += payload.at(-1) ?? 0));
  }

  query(): number {
    return this.#total;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(String(this.#total));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = "";
    for await (const chunk of chunks) text += Buffer.from(chunk).toString();
    this.#total = Number(text);
  }
}

function addition(n: number, seed: number): Uint8Array {
  const payload = Uint8Array.of(1 + ((n * (seed + 1)) % 5));
  return encodeSessionCommand({ type: "plain", payload });
}

function totalCases(create: () => StateMachine<unknown, undefined, number>) {
  return quickConformance({
    create,
    commands: (seed) => Array.from({ length: 40 }, (_, n) => addition(n, seed)),
    queries: () => [undefined],
  });
}

describe("a state machine whose snapshot is an asynchronous generator", () => {
  for (const { name, run } of totalCases(() => new Total())) {
    test(`conformance without sessions, with a generator as snapshot: ${name}`, () =>
      expect(run()).resolves.toBeUndefined());
  }
  for (const { name, run } of totalCases(() => withSessions(new Total()))) {
    test(`conformance with sessions, with a generator as snapshot: ${name}`, () =>
      expect(run()).resolves.toBeUndefined());
  }
});

const EXPIRED = { type: "refused", reason: "session-expired" };

describe("StoreMachine with sessions", () => {
  const options: SessionOptions<StoreResult> = {
    maxSessions: 2,
    maxResultsPerSession: 8,
    sessionTimeoutMs: 100,
  };
  const cases = quickConformance({
    create: () => withSessions(withoutLifetimes(new StoreMachine()), options),
    commands: (seed) => [
      encodeSessionCommand({ type: "open", sessionKey: KEY }),
      ...commandsOf(seed).map((what, n) => mixed(encodeCommand(what), n)),
    ],
    queries: (seed) => [
      { type: "range", start: undefined, end: undefined, limit: 1000, reverse: false } as const,
      ...rangesOf(seed),
    ],
  });
  for (const { name, run } of cases)
    test(`conformance of StoreMachine with sessions: ${name}`, () =>
      expect(run()).resolves.toBeUndefined());
});

describe("provisional results", () => {
  const inSessions = { isProvisional: (count: number) => count % 3 === 1 };

  test("a command with a provisional result is executed again, also after a restart", async () => {
    const log = new Log({}, inSessions);
    const id = await log.open();
    await log.apply(numbered(id, 1));

    await log.restart();

    expect(await log.apply(numbered(id, 1))).toMatchObject({ index: 3, result: 2 });
    expect(await log.apply(numbered(id, 1))).toMatchObject({ index: 3, result: 2 });
  });

  test("the results do not depend on how the commands are divided into batches", async () => {
    const commands = fc.array(fc.tuple(fc.integer({ min: 1, max: 5 }), fc.boolean()));
    await fc.assert(
      fc.property(commands, async (all) => {
        const [single, batched] = [new Log({}, inSessions), new Log({}, inSessions)];
        const [id] = await Promise.all([single.open(), batched.open()]);
        const payloads = all.map(([sequence, isLowest]) =>
          numbered(id, sequence, isLowest ? sequence : 1),
        );
        const expected = [];
        for (const payload of payloads) expected.push(await single.apply(payload));

        expect(await batched.applyAll(payloads)).toEqual(expected);
      }),
    );
  });
});

describe("copies of a command", () => {
  test("rule 61: a command is executed once and each copy gets its result, in any order and batch and after restarts", async () => {
    // A client with at most `window` unfinished commands. The log contains each command one to three times. Some copies
    // come so late that the client no longer waits for them.
    const history = fc.record({
      copies: fc.array(fc.array(fc.integer({ min: 0, max: 12 }), { minLength: 1, maxLength: 3 }), {
        minLength: 1,
        maxLength: 25,
      }),
      window: fc.integer({ min: 1, max: 6 }),
      batch: fc.integer({ min: 1, max: 9 }),
      restartEvery: fc.integer({ min: 1, max: 4 }),
    });
    await fc.assert(
      fc.property(history, async ({ copies, window, batch, restartEvery }) => {
        const log = new Log();
        const session = await log.open();
        const placed = copies
          .flatMap((delays, n) => delays.map((delay) => ({ sequence: n + 1, at: n + delay })))
          .toSorted((left, right) => left.at - right.at)
          .map(({ sequence }) => ({ sequence, lowest: Math.max(1, sequence - window + 1) }));

        const outcomes: { sequence: number; outcome: SessionResult<number> | undefined }[] = [];
        for (let start = 0; start < placed.length; start += batch) {
          const part = placed.slice(start, start + batch);
          const payloads = part.map(({ sequence, lowest }) => numbered(session, sequence, lowest));
          const results = await log.applyAll(payloads);
          part.forEach(({ sequence }, n) => outcomes.push({ sequence, outcome: results[n] }));
          if ((start / batch) % restartEvery === 0) await log.restart();
        }

        let executions = 0;
        const firsts = new Map<number, SessionResult<number>>();
        let lowest = 1;
        for (const [n, { sequence, outcome }] of outcomes.entries()) {
          lowest = Math.max(lowest, placed[n]?.lowest ?? 1);
          let expected = firsts.get(sequence);
          if (sequence < lowest) {
            expected = { type: "refused", reason: "sequence-forgotten" };
          } else if (expected === undefined) {
            executions += 1;
            expected = { type: "applied", index: n + 2, result: executions };
            firsts.set(sequence, expected);
          }
          expect(outcome).toEqual(expected);
        }
        expect(await log.machine.query(undefined)).toBe(executions);
      }),
      { numRuns: 300 },
    );
  });

  test("a batch ends before a copy of one of its commands, which gets the result of the original", async () => {
    const log = new Log();
    const session = await log.open();
    const plain = encodeSessionCommand({ type: "plain", payload: Uint8Array.of(9) });

    const results = await log.applyAll([
      numbered(session, 2),
      numbered(session, 1),
      plain,
      numbered(session, 2),
      plain,
    ]);

    expect(results).toEqual([
      { type: "applied", index: 2, result: 1 },
      { type: "applied", index: 3, result: 2 },
      3,
      { type: "applied", index: 2, result: 1 },
      4,
    ]);
    const indexes = log.counter.batches.map((batch) => batch.map(({ index }) => index));
    expect(indexes).toEqual([[2, 3, 4], [6]]);
    expect(log.counter.batches.flat().map(({ payload }) => payload[0])).toEqual([2, 1, 9, 9]);
  });

  test("withSessions waits for the results of an asynchronous state machine", async () => {
    const counter = new Counter();
    const slow: StateMachine<number, undefined, number> = {
      apply: async (commands) => counter.apply(commands),
      query: () => counter.query(),
      snapshot: () => counter.snapshot(),
      restore: (chunks) => counter.restore(chunks),
    };
    const machine = withSessions(slow);
    const entries = [
      encodeSessionCommand({ type: "open", sessionKey: KEY }),
      numbered(1, 1),
      numbered(1, 1),
    ].map((payload, n) => ({ index: n + 1, term: 1, time: 0, payload }));
    expect((await machine.apply(entries)).slice(1)).toEqual([
      { type: "applied", index: 2, result: 1 },
      { type: "applied", index: 2, result: 1 },
    ]);
  });
});

/** Opens sessions, and sends the first and the last command of the window in each. Returns these commands. */
async function fillWindows(log: Log, count: number): Promise<readonly Uint8Array[]> {
  const commands: Uint8Array[] = [];
  while (commands.length < 2 * count) {
    const session = await log.open();
    commands.push(numbered(session, 1), numbered(session, 1024));
  }
  return commands;
}

const sizeAfterClose = async (isSaved: boolean): Promise<number> => {
  const log = new Log({ keep: () => "r".repeat(1000) as never });
  const sessionId = await log.open();
  await log.apply(numbered(sessionId, 1));
  if (isSaved) await log.restart();
  await log.apply(encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId }));
  let size = 0;
  for await (const chunk of log.machine.snapshot()) size += chunk.length;
  return size;
};

describe("sessions with very many results", () => {
  test("a batch ends when its sessions have many results, and each copy still gets its result", async () => {
    const log = new Log();
    const commands = await fillWindows(log, 300);

    const results = await log.applyAll(commands);

    expect(Math.max(...log.counter.batches.map(({ length }) => length))).toBeLessThan(200);
    expect(await log.applyAll(commands)).toEqual(results);
    await log.restart();
    expect(await log.applyAll(commands)).toEqual(results);
  });

  test("the large results of a saved session are deleted with it", async () => {
    expect(await sizeAfterClose(true)).toBe(await sizeAfterClose(false));
    expect(await sizeAfterClose(true)).toBeLessThan(1000);
  });
});

describe("the end of a session", () => {
  test("rule 61: a session expires in cluster time after its last command, and refuses all later ones", async () => {
    const log = new Log({ sessionTimeoutMs: 100 });
    const session = await log.open();
    log.time = 100;
    expect(await log.apply(numbered(session, 1))).toMatchObject({ type: "applied" });
    log.time = 200;
    expect(await log.apply(numbered(session, 1))).toMatchObject({ type: "applied", result: 1 });
    await log.restart();
    log.time = 301;
    expect(await log.apply(numbered(session, 1))).toEqual(EXPIRED);
    expect(await log.apply(numbered(session, 2))).toEqual(EXPIRED);
    expect(await log.machine.query(undefined)).toBe(1);
  });

  test("the least recently used session is removed if there are too many, even after a restart", async () => {
    const log = new Log({ maxSessions: 3 });
    const [a, b, c] = [await log.open(), await log.open(), await log.open()];
    await log.apply(numbered(a, 1));
    await log.restart();
    await log.apply(numbered(b, 1));
    const d = await log.open();
    expect(await log.apply(numbered(c, 1))).toEqual(EXPIRED);
    for (const session of [a, b, d]) {
      expect(await log.apply(numbered(session, 2))).toMatchObject({ type: "applied" });
    }
    const e = await log.open();
    expect(await log.apply(numbered(a, 3))).toEqual(EXPIRED);
    expect(await log.apply(numbered(e, 1))).toMatchObject({ type: "applied" });
  });

  test("the limits in the log replace those of the member and of the client, even after a restart", async () => {
    const log = new Log({ sessionTimeoutMs: 10 });
    const limits = sessionLimitsOf({ sessionTimeoutMs: 100 }, BOUNDS);
    const forged = encodeSessionCommand({ type: "open", sessionKey: KEY, limits: BOUNDS });
    await log.apply(withLimits(forged, () => limits));
    await log.restart();

    log.time = 100;
    expect(await log.apply(numbered(1, 1))).toMatchObject({ type: "applied" });
    log.time = 201;
    expect(await log.apply(numbered(1, 2))).toEqual(EXPIRED);
  });

  test("a closed session refuses its commands, and its id is not used again", async () => {
    const log = new Log();
    const first = await log.open();
    const close = encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId: first });
    expect(await log.applyAll([close, close])).toEqual([{ type: "closed" }, { type: "closed" }]);
    expect(await log.open()).toBe(4);
    expect(await log.apply(numbered(first, 1))).toEqual(EXPIRED);
  });
});

describe("a session id with the wrong key", () => {
  const STRANGER = KEY - 1n;

  test("a command with the wrong session key is refused as expired and leaves the session unchanged", async () => {
    const log = new Log();
    const session = await log.open();
    await log.apply(numbered(session, 1));
    await log.restart();

    expect(await log.apply(numbered(session, 1, 1, STRANGER))).toEqual(EXPIRED);
    expect(await log.apply(numbered(session, 2, 2, STRANGER))).toEqual(EXPIRED);

    expect(await log.machine.query(undefined)).toBe(1);
    // The session has not forgotten any results either.
    expect(await log.apply(numbered(session, 1))).toEqual({ type: "applied", index: 2, result: 1 });
  });

  test("a session stays open if it is closed with the wrong key", async () => {
    const log = new Log();
    const sessionId = await log.open();
    const close = encodeSessionCommand({ type: "close", sessionKey: STRANGER, sessionId });

    expect(await log.apply(close)).toEqual({ type: "closed" });

    expect(await log.apply(numbered(sessionId, 1))).toMatchObject({ type: "applied" });
  });
});

describe("limits and options", () => {
  test("a session refuses commands beyond maxResultsPerSession, but always accepts its lowest one", async () => {
    const log = new Log({ maxResultsPerSession: 3 });
    const session = await log.open();
    const full = { type: "refused", reason: "window-full" };
    expect(await log.apply(numbered(session, 2))).toMatchObject({ type: "applied" });
    expect(await log.apply(numbered(session, 3))).toMatchObject({ type: "applied" });
    expect(await log.apply(numbered(session, 4))).toEqual(full);
    expect(await log.apply(numbered(session, 1))).toMatchObject({ type: "applied" });
    expect(await log.apply(numbered(session, 4, 2))).toMatchObject({ type: "applied" });
    expect(await log.apply(numbered(session, 1))).toEqual({
      type: "refused",
      reason: "sequence-forgotten",
    });
    expect(await log.machine.query(undefined)).toBe(4);
  });

  test("a huge increase of the lowest outstanding number takes no time", async () => {
    const log = new Log();
    const session = await log.open();
    const far = Number.MAX_SAFE_INTEGER;
    expect(await log.apply(numbered(session, far, far))).toMatchObject({ type: "applied" });
  });

  test("withSessions throws if an option is not a positive integer, or is too large", () => {
    for (const options of [
      { maxSessions: 0 },
      { sessionTimeoutMs: 0.5 },
      { maxResultsPerSession: -1 },
      { maxResultsPerSession: 2 ** 20 + 1 },
    ]) {
      expect(() => withSessions(new Counter(), options)).toThrow(
        expect.objectContaining({ code: "RAFT_INVALID_OPTION" }),
      );
    }
  });

  test("the error for an invalid argument of withSessions names it and its value", () => {
    const counter = new Counter();
    const refused: [machine: unknown, options: unknown, mention: string][] = [
      [undefined, {}, "stateMachine must be an object with the methods"],
      [
        Counter,
        {},
        "stateMachine must be an object with the methods apply, query, snapshot, restore",
      ],
      [counter, null, "the options must be an object, not null"],
      [counter, { maxSession: 5 }, "maxSession is not an option"],
      [
        counter,
        { maxSessions: "5" },
        'maxSessions must be a whole number from 1 to 1048576, not "5"',
      ],
      [counter, { keep: 5 }, "keep must be a function"],
    ];
    for (const [machine, options, mention] of refused) {
      const make = (): unknown => withSessions(machine as Counter, options as object);
      expect(make).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      expect(make).toThrow(mention);
    }
  });

  test("the error for an invalid option of kvStore names it and its value", () => {
    const refused: [options: unknown, mention: string][] = [
      [null, "the options must be an object, not null"],
      [{ maxKeys: 5 }, "maxKeys is not an option"],
      [{ parseQuery: undefined }, "parseQuery is not an option"],
      [
        { clock: 5 },
        "clock must be an object with the methods now, wallTime, setTimer, defer, soon, not 5",
      ],
      [{ sessionTimeoutMs: 0 }, "sessionTimeoutMs must be a whole number of at least 1, not 0"],
      [
        { maxSessions: Number.NaN },
        "maxSessions must be a whole number from 1 to 1048576, not NaN",
      ],
    ];
    for (const [options, mention] of refused) {
      const make = (): unknown => kvStore(options as object);
      expect(make).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      expect(make).toThrow(mention);
    }
  });
});

describe("errors", () => {
  test("rule 63: invalid session commands get the same result on every member", async () => {
    const commands = fc.oneof(
      fc.uint8Array({ maxLength: 20 }),
      fc.tuple(fc.nat(30), fc.nat(255)).map(([at, byte]) => {
        const flipped = Uint8Array.from(numbered(1, 1));
        flipped[at % flipped.length] = byte;
        return flipped;
      }),
    );
    await fc.assert(
      fc.property(fc.array(commands), async (payloads) => {
        const [left, right] = [new Log(), new Log()];
        for (const log of [left, right]) await log.open();
        expect(await left.applyAll(payloads)).toEqual(await right.applyAll(payloads));
      }),
    );
    for (const wrong of [numbered(1, 2, 3), numbered(1, 0), numbered(0, 1), Uint8Array.of()]) {
      expect(await new Log().apply(wrong)).toEqual({ type: "refused", reason: "invalid-command" });
    }
  });

  test("withSessions throws if the state machine throws or returns too few results", () => {
    const plain = encodeSessionCommand({ type: "plain", payload: Uint8Array.of(1) });
    const entries = [{ index: 1, term: 1, time: 0, payload: plain }];
    const broken = new Counter();
    broken.apply = () => {
      throw new Error("out of order");
    };
    expect(() => withSessions(broken).apply(entries)).toThrow("out of order");
    broken.apply = () => [];
    expect(() => withSessions(broken).apply(entries)).toThrow("0 results for 1 commands");
  });
});

describe("snapshots", () => {
  test("rule 56: a snapshot contains the sessions as they were when it was taken", async () => {
    const log = new Log();
    const session = await log.open();
    await log.apply(numbered(session, 1));
    const snapshot = log.machine.snapshot();
    await log.apply(numbered(session, 2));
    const restored = withSessions(new Counter());
    await restored.restore(snapshot);
    const results = await restored.apply([
      log.entry(numbered(session, 1)),
      log.entry(numbered(session, 2)),
    ]);
    expect(results[0]).toEqual({ type: "applied", index: 2, result: 1 });
    expect(results[1]).toMatchObject({ type: "applied", index: 5 });
  });

  test("restoring a snapshot without sessions rejects with RAFT_CORRUPT", async () => {
    const restored = withSessions(new StoreMachine());
    await expect(restored.restore(new StoreMachine().snapshot())).rejects.toMatchObject({
      code: "RAFT_CORRUPT",
    });
  });
});
