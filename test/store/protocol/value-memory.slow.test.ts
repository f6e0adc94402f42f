/** A decoded or copied value needs at most 50 times as much memory as its JSON, on each way into a member or a client. */

import { expect, test } from "vitest";
import { copyOf, fromText, toText } from "../../../src/raft/codec/values.ts";
import {
  Comparison,
  snapshotOf,
  withHidden,
} from "../../../src/store/modules/protocol/hidden-fields.ts";
import type { PlainValue } from "../../../src/store/protocol/values.ts";
import { NOISE, restored, WAYS, memoryOf } from "./value-memory.support.ts";

test("the measurement finds the memory of a copy that is made field by field", async () => {
  const list = Array.from({ length: 100 }, () => JSON.parse('{"1000":1}') as object);

  expect(await memoryOf(() => structuredClone(list))).toBeGreaterThan(100 * 10_000);
});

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
  "%s takes no quadratic time if every second number is a name",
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

test("an array with holes needs no memory for them", async () => {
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
