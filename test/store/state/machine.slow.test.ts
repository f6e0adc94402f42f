import * as fc from "fast-check";
import { answerOf } from "../../support/waits.ts";
import { describe, expect, test } from "vitest";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import { encodeCommand } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand, StoreResult } from "../../../src/store/protocol/commands.ts";
import type { RangeAnswer } from "../../../src/store/protocol/results.ts";
import { MAX_VALUE_LENGTH } from "../../../src/store/protocol/values.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { encodeBlocks } from "../../../src/raft/codec/blocks.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import { isPromise } from "../../../src/raft/util/promises.ts";
import { command, range, samplesOf, withoutLifetimes } from "../support/histories.ts";
import { NaiveStore } from "../support/naive-store.ts";
import { TestStore } from "../support/test-store.ts";
import { quickConformance } from "../../support/conformance.ts";

const [commandsOf, rangesOf] = [await samplesOf(command, 60), await samplesOf(range, 10)];

function entry(index: number, payload: Uint8Array): AppliedCommand {
  return { index, term: 1, time: index, payload };
}

function apply(machine: StoreMachine, index: number, what: StoreCommand): StoreResult | undefined {
  const results = machine.apply([entry(index, encodeCommand(what))]);
  if (isPromise(results)) throw new TypeError("apply must be synchronous if nothing expires");
  return results[0];
}

const everything = {
  type: "range",
  start: undefined,
  end: undefined,
  limit: 1000,
  reverse: false,
} as const;

/** Returns the number of keys. */
async function sizeOf(machine: StoreMachine): Promise<number> {
  let size = 0;
  for (let last: string | undefined, more = true; more;) {
    const start = last === undefined ? undefined : `${last}\0`;
    const answer = (await machine.query({ ...everything, start })) as RangeAnswer;
    size += answer.entries.length;
    ({ more } = answer);
    last = answer.entries.at(-1)?.key;
  }
  return size;
}

async function collect(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return all;
}

async function* stream(...chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

/** Returns a stream with one block for each value. Bytes are not encoded. */
function blocks(...values: readonly unknown[]): AsyncGenerator<Uint8Array> {
  return encodeBlocks(values.map((value) => (value instanceof Uint8Array ? value : encode(value))));
}

describe("conformance of StoreMachine", () => {
  const malformed = Uint8Array.of(0xc1);
  const cases = quickConformance({
    create: () => withoutLifetimes(new StoreMachine()),
    commands: (seed) => [...commandsOf(seed).map(encodeCommand), malformed],
    queries: (seed) => [
      { type: "range", start: undefined, end: undefined, limit: 1000, reverse: false } as const,
      ...rangesOf(seed),
    ],
  });
  for (const { name, run } of cases)
    test(`conformance of StoreMachine: ${name}`, () => expect(run()).resolves.toBeUndefined());
});

test("StoreMachine returns the same results as a naive store, including ranges and transactions", async () => {
  const history = fc.array(fc.oneof(command, range), { maxLength: 60, size: "max" });
  await fc.assert(
    fc.property(history, async (steps) => {
      const store = new TestStore();
      withoutLifetimes(store.machine);
      const model = new NaiveStore();
      for (const step of steps) {
        store.time += 10;
        const [actual, expected] =
          step.type === "range"
            ? [await store.machine.query(step), model.query(step)]
            : [await store.apply(step), model.apply(step, store)];
        expect(actual).toEqual(expected);
      }
      expect(await sizeOf(store.machine)).toBe(model.state.size);
    }),
    { numRuns: 500 },
  );
});

test("rule 63: any bytes get a result instead of an exception, and the same one on every member", async () => {
  const bytes = fc.oneof(
    fc.uint8Array({ maxLength: 40 }),
    fc.tuple(command, fc.nat(), fc.nat(255)).map(([what, at, byte]) => {
      const flipped = Uint8Array.from(encodeCommand(what));
      flipped[at % flipped.length] = byte;
      return flipped;
    }),
    fc.jsonValue().map(encode),
  );
  await fc.assert(
    fc.property(fc.array(bytes, { maxLength: 10 }), async (payloads) => {
      const entries = payloads.map((payload, at) => entry(at + 1, payload));
      const [left, right] = [new StoreMachine(), new StoreMachine()];
      const copies = entries.map((each) => ({ ...each }));
      expect(await left.apply(entries)).toEqual(await right.apply(copies));
    }),
    { numRuns: 500 },
  );
});

test("a key that does not exist differs from a key with an empty string", () => {
  const machine = new StoreMachine();
  apply(machine, 1, { type: "put", key: "k", value: "" });
  expect(machine.query({ type: "get", key: "k" })).toEqual({
    type: "get",
    found: { value: "", modifiedIndex: 1 },
  });
  expect(machine.query({ type: "get", key: "l" })).toEqual({ type: "get", found: undefined });
  const swap = { type: "compare-and-set", key: "l", value: "v" } as const;
  const result = apply(machine, 2, { ...swap, expected: { type: "value", value: "" } });
  expect(result).toEqual({ status: "mismatch", previous: undefined });
});

test("an append fails if the value would become too large, and a transaction if its result would", async () => {
  const machine = new StoreMachine();
  const big = "x".repeat(MAX_VALUE_LENGTH);
  for (let n = 1; n <= 5; n++) apply(machine, n, { type: "put", key: `k${n}`, value: big });

  const grown = apply(machine, 6, { type: "append", key: "k1", value: "y" });
  expect(grown).toMatchObject({ status: "too-large", previous: { modifiedIndex: 1 } });

  const operations = [1, 2, 3, 4, 5].map((n) => ({ type: "delete", key: `k${n}` }) as const);
  const asking = operations.map((each) => ({ ...each, previous: true }));
  const aborted = apply(machine, 7, { type: "transaction", when: [], then: asking, else: [] });
  expect(aborted).toMatchObject({ status: "aborted", failedAt: 4, cause: { status: "too-large" } });
  expect(await sizeOf(machine)).toBe(5);

  const committed = apply(machine, 8, {
    type: "transaction",
    when: [],
    then: operations,
    else: [],
  });
  expect(committed).toMatchObject({ status: "committed" });
  expect(await sizeOf(machine)).toBe(0);
});

test("a result contains the previous value only if the command asks for it or changes nothing", () => {
  const machine = new StoreMachine();
  const put = (index: number, previous?: boolean): unknown =>
    apply(machine, index, { type: "put", key: "k", value: `v${index}`, previous });

  expect(put(1, true)).toEqual({ status: "ok", previous: undefined });
  expect(put(2)).toEqual({ status: "ok", previous: undefined });
  expect(put(3, true)).toEqual({ status: "ok", previous: { value: "v2", modifiedIndex: 2 } });
  const expected = { type: "absent" } as const;
  const swap = { type: "compare-and-set", key: "k", expected, value: "w" } as const;
  expect(apply(machine, 4, swap)).toEqual({
    status: "mismatch",
    previous: { value: "v3", modifiedIndex: 3 },
  });
  expect(apply(machine, 5, { type: "delete", key: "k" })).toEqual({
    status: "ok",
    previous: undefined,
  });
});

test("a range of more than 256 KiB is incomplete, says so, and can be continued", async () => {
  const machine = new StoreMachine();
  const value = "x".repeat(100 * 1024);
  for (let n = 0; n < 5; n++) apply(machine, n + 1, { type: "put", key: `k${n}`, value });
  const keys: string[] = [];
  let start: string | undefined;
  for (let more = true; more;) {
    const answer = await answerOf(() =>
      machine.query({
        type: "range",
        start,
        end: undefined,
        limit: 100,
        reverse: false,
      }),
    );
    if (answer.type !== "range") throw new TypeError("not a range");
    expect(answer.entries.length).toBeLessThanOrEqual(2);
    keys.push(...answer.entries.map(({ key }) => key));
    start = `${keys.at(-1)}\0`;
    ({ more } = answer);
  }
  expect(keys).toEqual(["k0", "k1", "k2", "k3", "k4"]);
});

describe("snapshots", () => {
  test("a large snapshot has many chunks, and the same state gives the same bytes", async () => {
    const [left, right] = [new StoreMachine(), new StoreMachine()];
    const values = Array.from({ length: 3000 }, (_, n) => "v".repeat(n % 500));
    values[7] = "w".repeat(MAX_VALUE_LENGTH);
    for (const n of values.keys()) {
      apply(right, n + 1, { type: "put", key: `gone ${n}`, value: 0 });
    }
    for (const machine of [left, right]) {
      const order = machine === left ? values.keys() : [...values.keys()].toReversed();
      for (const n of order) {
        apply(machine, n + 1, { type: "put", key: `k${n}`, value: values[n] ?? "" });
      }
    }
    for (const n of values.keys()) apply(right, 9000, { type: "delete", key: `gone ${n}` });

    const chunks = await collect(left.snapshot());
    expect(chunks.length).toBeGreaterThan(10);
    expect(Buffer.concat(await collect(right.snapshot())).equals(Buffer.concat(chunks))).toBe(true);
  });

  test("rule 56: restoring a snapshot of another version or state machine fails and changes nothing", async () => {
    const machine = new StoreMachine();
    apply(machine, 1, { type: "put", key: "k", value: "v" });
    const other = machine.restore(blocks(["quorate-tables", 6]));
    await expect(other).rejects.toMatchObject({
      code: "RAFT_FORMAT_VERSION",
      message: expect.stringContaining("version 6") as string,
    });
    const foreign = machine.restore(blocks(["something else", 1, 0]));
    await expect(foreign).rejects.toMatchObject({ code: "RAFT_FORMAT_VERSION" });
    const newer = machine.restore(blocks(["quorate-tables", 5], ["other/a", encode(1)], []));
    await expect(newer).rejects.toMatchObject({
      code: "RAFT_FORMAT_VERSION",
      message: expect.stringContaining('"other"') as string,
    });
    expect(await sizeOf(machine)).toBe(1);
  });

  test("restoring a truncated, extended or altered snapshot fails and changes nothing", async () => {
    const source = new StoreMachine();
    for (let n = 1; n < 20; n++) apply(source, n, { type: "put", key: `k${n}`, value: n });
    const bytes = Buffer.concat(await collect(source.snapshot()));
    const machine = new StoreMachine();
    apply(machine, 1, { type: "put", key: "k", value: "v" });
    const header = ["quorate-tables", 5];
    const one = encode([1, 1]);
    const [first, , ...rest] = await collect(blocks(header, ["keys/a", one], ["keys/b", one], []));
    for (const wrong of [
      stream(bytes.subarray(0, -1)),
      stream(bytes.subarray(0, 2)),
      stream(bytes, Uint8Array.of(0)),
      blocks(header, ["keys/a", one, "keys/a", one], []),
      blocks(header, ["keys/b", one], ["keys/a", one], []),
      // One bit is altered, at each position.
      ...[...bytes.entries()].map(([at, byte]) => stream(bytes.with(at, byte ^ 1))),
      blocks(header, ["keys/a"], []),
      blocks(header, ["keys/a", one]),
      blocks(header, Uint8Array.of(0xc1)),
      stream(...(await collect(blocks(header))), Buffer.alloc(8, 0xff)),
      // A whole block is missing.
      stream(first ?? bytes, ...rest),
    ]) {
      await expect(machine.restore(wrong)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
    }
    expect(await sizeOf(machine)).toBe(1);
  });
});

test("stored values do not change if the caller overwrites the bytes of the command", async () => {
  await fc.assert(
    fc.property(command, async (what) => {
      const machine = new StoreMachine();
      const bytes = encodeCommand(what);
      await machine.apply([entry(1, bytes)]);
      const before = await machine.query({
        type: "range",
        start: undefined,
        end: undefined,
        limit: 9,
        reverse: false,
      });
      const seen = structuredClone(before);
      bytes.fill(0);
      expect(structuredClone(before)).toEqual(seen);
    }),
  );
});
