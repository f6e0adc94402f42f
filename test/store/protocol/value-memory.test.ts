/** A decoded or copied value needs at most 50 times as much memory as its JSON, on each way into a member or a client. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import { commandFrom } from "../../../src/replicate/definition/commands.ts";
import { HeldState } from "../../../src/replicate/definition/held-state.ts";
import { copyOf, fromText, toText } from "../../../src/raft/codec/values.ts";
import { decodeResult, encodeResult } from "../../../src/raft/protocol/encoded-result.ts";
import { decodeRequests } from "../../../src/raft/protocol/requests.ts";
import { data, jsonIn } from "../../../src/integrations/http/shapes.ts";
import { errorWith } from "../../../src/store/modules/protocol/error-fields.ts";
import {
  bare,
  Comparison,
  snapshotOf,
  withHidden,
} from "../../../src/store/modules/protocol/hidden-fields.ts";
import { plainCopyOf, plainFrom, typedFrom } from "../../../src/store/protocol/plain-data.ts";
import { fromStored, toStored, valueToJson } from "../../../src/store/protocol/values.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import { collectGarbage } from "../../support/garbage.ts";
import { rawFrame } from "../support/request-frame.ts";

const FACTOR = 50;

/** Size in bytes of the JSON of one measurement, and the noise that a measurement can have. */
const BYTES = 12_000;
const NOISE = 150_000;

const name = fc.oneof(
  fc.nat(40).map(String),
  fc.nat(6000).map(String),
  fc.constantFrom("a", "", "-1", "1.5", "4294967294", "$bytes", "$Map", "__proto__"),
);
const { value: anyValue } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom(0, 1.5, "", null, new Uint8Array(1), new Date(0)),
    fc.array(tie("value"), { maxLength: 3 }),
    fc.array(fc.tuple(name, tie("value")), { maxLength: 4 }).map(Object.fromEntries),
  ),
}));

const nested = (wrap: (part: unknown) => unknown): unknown =>
  Array.from({ length: 20 }).reduce(wrap, 0);

const EXAMPLES = [
  { 1000: 1 },
  { 0: 1, 1000: 1, 2000: 1 },
  { $bytes: 1, $Map: 1, 1000: 1 },
  { 4: 1, 20: 1, 36: 1, 52: 1 },
  nested((part) => [part]),
  nested((part) => ({ 4: part })),
  nested((part) => ({ 9: part })),
];

function restored(value: unknown): Promise<unknown> {
  const state = new HeldState({});
  return state.read(state.snapshot([], { value }), () => undefined);
}

const WAYS: Record<string, (value: PlainValue) => unknown> = {
  "a command of a definition": (value) => commandFrom(`put\t${toText("input", value)}`, "new"),
  "a copy of an answer": (value) => copyOf("answer", value),
  "a query": (value) => decodeRequests(rawFrame([{ kind: 1, id: 1, body: encode(value) }])),
  "a result": (value) => decodeResult(encodeResult(value)),
  "a snapshot": restored,
  "a stored value": (value) => fromStored(toStored(value)),
  "a result of a module": (value) => plainCopyOf(value, Infinity),
  "a row for its schema": snapshotOf,
  "a row with its hidden fields": (value) => withHidden("", value, value),
  "a field of an error": (value) => errorWith("Error", "", { value }),
  "a line of an import": (value) => typedFrom(valueToJson({ value }), 0),
  "a body of HTTP": (value) => data.read("value", jsonIn(Buffer.from(valueToJson(value))), []),
  "a row without its hidden fields": bare,
};

/** Returns the size in bytes of what `make` returns. */
async function memoryOf(make: () => unknown): Promise<number> {
  const kept: unknown[] = [];
  const growths: number[] = [];
  for (let before = 0; kept.length < 4;) {
    kept.push(await make());
    collectGarbage();
    const { heapUsed } = process.memoryUsage();
    growths.push(heapUsed - before);
    before = heapUsed;
  }
  // The compiler holds garbage for a moment, so this takes the median of the three real steps.
  return growths.toSorted((left, right) => left - right)[1] as number;
}

test("the measurement finds the memory of a copy that is made field by field @slow", async () => {
  const list = Array.from({ length: 100 }, () => JSON.parse('{"1000":1}') as object);

  expect(await memoryOf(() => structuredClone(list))).toBeGreaterThan(100 * 10_000);
});

test.each(Object.entries(WAYS))(
  "%s needs at most 50 times the memory of its JSON @nightly",
  async (way, convert) => {
    const property = fc.property(anyValue, async (value) => {
      // A snapshot has a longer text than the JSON.
      const text = valueToJson(value as PlainValue);
      const bytes =
        text.length + 1 + (way === "a snapshot" ? 12 * (text.split("[").length - 1) : 0);
      const list = Array.from({ length: Math.ceil(BYTES / 4 / bytes) }, () => plainFrom(text));
      const all = () => Promise.all([1, 2, 3, 4].map(async () => await convert(list)));

      expect(await memoryOf(all)).toBeLessThan(FACTOR * 4 * list.length * bytes + NOISE);
    });
    const examples = EXAMPLES.map((each): [unknown] => [each]);
    await fc.assert(property, { numRuns: examples.length + 6, examples, endOnFailure: true });
  },
);

/** Returns the shortest of five times in milliseconds. */
async function timeOf(work: () => unknown): Promise<number> {
  let shortest = Infinity;
  for (let round = 0; round < 5; round += 1) {
    const start = performance.now();
    await work();
    shortest = Math.min(shortest, performance.now() - start);
  }
  return shortest;
}

const withEvenNames = (prefix: string): PlainValue =>
  Object.fromEntries(Array.from({ length: 1500 }, (_, at) => [`${prefix}${2 * at}`, 1]));

test.each(Object.entries(WAYS))(
  "%s takes no quadratic time if every second number is a name @slow",
  async (_, convert) => {
    const [numbered, named] = [withEvenNames(""), withEvenNames("a")];

    const usualMs = await timeOf(() => convert(named));

    expect(await timeOf(() => convert(numbered))).toBeLessThan(5 * usualMs + 10);
  },
);

test("the copy of a row with numbers as names keeps its hidden fields", () => {
  const { marked } = new Comparison("", { 1000: 1, newer: 2 }, { 1000: 1 });

  expect(withHidden("", snapshotOf(marked), { 1000: 3 })).toEqual({ 1000: 3, newer: 2 });
});

test("an array with holes needs no memory for them @slow", async () => {
  const list = Object.assign([], { 1_000_000: 1 });
  const ways = [
    () => copyOf("answer", list),
    () => fromText(toText("answer", list), "trusted"),
    () => restored(list),
  ];
  const short = Array.from({ length: 200 }, () => Object.assign([], { 1000: 1 }));

  for (const way of [...ways, () => copyOf("answer", short), () => restored(short)])
    expect(await memoryOf(way)).toBeLessThan(2 * NOISE);
});
