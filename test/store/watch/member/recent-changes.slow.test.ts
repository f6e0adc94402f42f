/** Tests of the changes that a member remembers, and of the answers with them. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { StoredValue } from "../../../../src/store/protocol/values.ts";
import {
  answerWith,
  changesFrom,
  sizeOfChange,
} from "../../../../src/store/watch/protocol/changes.ts";
import type {
  Changes,
  KeyChange,
  Selection,
} from "../../../../src/store/watch/protocol/changes.ts";
import { History } from "../../../../src/store/watch/member/history.ts";
import { RecentChanges } from "../../../../src/store/watch/member/recent-changes.ts";
import { readInteger } from "../../../../src/raft/codec/bytes.ts";
import { value as anyValue } from "../../support/histories.ts";

const ALL: Selection = { isPrefix: true, text: "" };

function read(
  recent: Pick<RecentChanges, "find">,
  after: number,
  selection: Selection,
): Changes | undefined {
  const found = recent.find(after, selection);
  return found && changesFrom(answerWith(found.changes, found.end).encoded);
}

function put(key: string, value: StoredValue, index: number): KeyChange {
  return { type: "put", key, value, index };
}

const MAX_BYTES = 400;
const BLOCK_BYTES = 60;

/** A simple model, which never forgets changes unless the state is replaced. */
class NaiveChanges {
  #changes: KeyChange[] = [];
  /** Log index of the state when it was last replaced. */
  #restoredAt = 0;
  /** Log index at which the member has learned its position since then. */
  #start: number | undefined;

  restore(index: number): void {
    this.#changes = [];
    this.#restoredAt = index;
    this.#start = undefined;
  }

  add(changes: readonly KeyChange[], index: number): void {
    this.#start ??= index;
    this.#changes.push(...changes);
  }

  /** Returns what the member must find, or, if it has found nothing, whether it may have forgotten the changes. */
  check(after: number, { isPrefix, text }: Selection, hasFound: boolean): KeyChange[] | boolean {
    const later = this.#changes.filter(({ index }) => index > after);
    if (!hasFound) {
      const bytes = later.reduce((sum, change) => sum + sizeOfChange(change), 0);
      return after < (this.#start ?? 0) || bytes > MAX_BYTES / 2;
    }
    if (after < this.#restoredAt) return false;
    return later.filter(
      ({ key, index }, at) =>
        (isPrefix ? key.startsWith(text) : key === text) &&
        !later.slice(at + 1).some((next) => next.key === key && next.index === index),
    );
  }
}

const key = fc.constantFrom("a", "a/1", "a/2", "b", "ä", "ä😀");
const gap = fc.integer({ min: 1, max: 3 });
const step = fc.oneof(
  {
    weight: 20,
    arbitrary: fc.record({
      gap,
      // A key without a value has expired.
      changes: fc.array(fc.record({ key, value: fc.option(anyValue, { nil: undefined }) }), {
        maxLength: 4,
      }),
    }),
  },
  {
    weight: 20,
    arbitrary: fc.record({
      back: fc.nat(20),
      selection: fc.record({ isPrefix: fc.boolean(), text: key }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ gap, restore: fc.constant(true) }) },
);

test("a member finds the same changes as a naive model, or none if some are forgotten", async () => {
  let [complete, lost] = [0, 0];
  const property = fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
    const recent = new RecentChanges({
      ...STORE_BOUNDS,
      historyBytes: MAX_BYTES,
      historyBlockBytes: BLOCK_BYTES,
    });
    const model = new NaiveChanges();
    let end = 0;
    for (const each of steps) {
      if ("gap" in each) end += each.gap;
      if ("restore" in each) {
        recent.reset();
        model.restore(end);
        continue;
      }
      const changes = ("changes" in each ? each.changes : []).map(
        ({ key: name, value }): KeyChange =>
          value === undefined
            ? { type: "expire", key: name, value, index: end }
            : put(name, value === 0 ? 0 : value, end),
      );
      for (const change of changes) recent.add(change);
      recent.reach(end);
      model.add(changes, end);
      if (!("back" in each)) continue;
      const after = Math.max(0, end - each.back);
      const found = read(recent, after, each.selection);
      const expected = model.check(after, each.selection, found !== undefined);
      expect(found?.changes ?? true).toEqual(expected);
      if (found === undefined) lost += 1;
      else complete += 1;
    }
  });
  await fc.assert(property, { numRuns: 400 });
  expect(Math.min(complete, lost)).toBeGreaterThan(100);
});

test("a search that skips blocks of other keys misses no change, even if a log index spans blocks", async () => {
  const entries = fc.array(fc.array(key, { maxLength: 5 }), { maxLength: 30, size: "max" });
  const property = fc.property(entries, key, fc.boolean(), (all, text, isPrefix) => {
    const both = [new History({ ...STORE_BOUNDS, historyBlockBytes: 600 }), new RecentChanges()];
    for (const each of both)
      for (const [at, keys] of all.entries()) {
        for (const name of keys) each.add(put(name, at, at + 1));
        each.reach(at + 1);
      }

    for (let after = 0; after <= all.length + 1; after += 1) {
      const [fast, plain] = both.map((each) => read(each, after, { isPrefix, text }));
      expect(fast).toEqual(plain);
    }
  });
  await fc.assert(property);
});

test("a member remembers changes of almost 8 MiB", () => {
  const recent = new RecentChanges();
  const value = "x".repeat(1024 * 1024);
  for (let index = 1; index <= 100; index += 1) recent.add(put("k", value, index));
  recent.reach(100);
  const isKnown = (after: number): boolean => recent.find(after, ALL) !== undefined;
  expect([isKnown(100 - 8), isKnown(100 - 7)]).toEqual([false, true]);
});

test.each([9, 17, 22, 33])(
  "a member remembers about half of its 8 MiB or more with texts of %d KiB",
  (size) => {
    const recent = new RecentChanges();
    const value = "x".repeat(size * 1024);
    for (let index = 1; index <= 1000; index += 1) recent.add(put("k", value, index));
    recent.reach(1000);

    expect(recent.find(1000 - Math.floor(4000 / size), ALL)).toBeDefined();
  },
);

test("a search for rare changes ends early, but never within a log index", () => {
  const recent = new RecentChanges();
  const value = "x".repeat(1000);
  for (let n = 0; n < 4000; n += 1) recent.add(put("other", value, 1 + Math.floor(n / 100)));
  recent.add(put("rare", "y", 41));
  recent.reach(41);
  const ends: number[] = [];
  let found: Changes | undefined = { index: 0, changes: [] };
  while (found !== undefined && found.index < 41) {
    found = read(recent, found.index, { isPrefix: false, text: "rare" });
    ends.push(found?.index ?? -1);
  }
  expect(ends).toEqual([11, 22, 33, 41]);
  expect(found?.changes).toEqual([put("rare", "y", 41)]);
});

const KIB = 1024;
const MIB = 1024 * KIB;

/** Returns the log index up to which the answer goes, and its size, or `undefined` if it says that changes are missing. */
function answerTo(...changes: readonly (readonly [index: number, bytes: number])[]) {
  const encoded = changes.map(([index, bytes]) => ({ index, bytes: new Uint8Array(bytes) }));
  const answer = answerWith(encoded, 100).encoded;
  return answer.length === 0 ? undefined : [readInteger(answer, 0), answer.length - 8];
}

describe("the size of an answer", () => {
  test("an answer ends after 256 KiB, but never within a log index", () => {
    expect(answerTo([1, 256 * KIB], [2, 9], [3, 9])).toEqual([2, 256 * KIB + 9]);
    expect(answerTo([1, 200 * KIB], [1, 200 * KIB], [1, 9], [2, 9])).toEqual([1, 400 * KIB + 9]);
    expect(answerTo([1, 200 * KIB], [2, 200 * KIB])).toEqual([100, 400 * KIB]);
  });

  test("an answer lacks the changes if those of one log index have more than 8 MiB", () => {
    expect(answerTo([1, 4 * MIB], [1, 4 * MIB])).toEqual([100, 8 * MIB]);
    expect(answerTo([1, 4 * MIB], [1, 4 * MIB], [1, 1])).toBeUndefined();
    expect(answerTo([1, 9], [2, 9], [3, 8 * MIB], [3, 1])).toEqual([2, 18]);
  });
});

test("a change stays intact until all changes of its log index are there, although their memory is used again later", () => {
  const recent = new RecentChanges({
    ...STORE_BOUNDS,
    historyBytes: MAX_BYTES,
    historyBlockBytes: BLOCK_BYTES,
  });
  const value = "x".repeat(BLOCK_BYTES / 3);
  const addMany = (index: number): void => {
    for (let n = 0; n < MAX_BYTES; n += 10) recent.add(put("other", value, index));
  };
  for (let index = 1; index <= 3; index += 1) {
    recent.add(put("key", value, index));
    const { last } = recent;
    addMany(index);
    const found = changesFrom(answerWith([last], index).encoded);
    expect(found).toEqual({ index, changes: [put("key", value, index)] });
    recent.reach(index);
  }
});
