/** Random commands. They use few keys, so that they affect each other, and values of all types. */

import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { RangeAnswer } from "../../../src/store/protocol/results.ts";
import type {
  Expectation,
  KeyOperation,
  RangeQuery,
} from "../../../src/store/keys/protocol/keys.ts";
import type { TransactionCommand } from "../../../src/store/keys/protocol/transactions.ts";
import { toStored, type StoredValue } from "../../../src/store/protocol/values.ts";

const key: fc.Arbitrary<string> = fc.constantFrom("a", "b", "c", "ä", "😀", "zz", "\uffff");

const number: fc.Arbitrary<number> = fc.oneof(
  fc.integer({ min: -3, max: 3 }),
  fc.constantFrom(Number.MAX_SAFE_INTEGER, 0.5, -0),
);

const bytes: fc.Arbitrary<Uint8Array> = fc
  .array(fc.integer({ min: 0, max: 255 }), { maxLength: 3 })
  .map((values) => Uint8Array.from(values));

export const value: fc.Arbitrary<StoredValue> = fc.oneof(
  fc.constantFrom("", "x", "ü"),
  number,
  bytes,
  fc.constantFrom(null, true, [], { a: [1, "ü"] }).map((data) => toStored(data)),
);

const expected: fc.Arbitrary<Expectation> = fc.oneof(
  fc.constant<Expectation>({ type: "absent" }),
  value.map((what): Expectation => ({ type: "value", value: what })),
  fc
    .integer({ min: 1, max: 40 })
    .map((index): Expectation => ({ type: "index", modifiedIndex: index })),
);

const previous: fc.Arbitrary<true | undefined> = fc.constantFrom(true, undefined);

const ttlMs: fc.Arbitrary<number | undefined> = fc.constantFrom(undefined, undefined, 1, 30, 300);

export const operation: fc.Arbitrary<KeyOperation> = fc.oneof(
  fc.record({ type: fc.constant("get" as const), key }),
  fc.record({ type: fc.constant("put" as const), key, value, previous, ttlMs }),
  fc.record({ type: fc.constant("delete" as const), key, previous }),
  fc.record({
    type: fc.constant("compare-and-set" as const),
    key,
    expected,
    value: fc.constant(undefined),
    previous,
  }),
  fc.record({
    type: fc.constant("compare-and-set" as const),
    key,
    expected,
    value,
    previous,
    ttlMs,
  }),
  fc.record({
    type: fc.constant("append" as const),
    key,
    value: fc.oneof(fc.constantFrom("", "x", "ü"), bytes),
    previous,
  }),
  fc.record({
    type: fc.constant("increment" as const),
    key,
    by: fc.constantFrom(1, -2, Number.MAX_SAFE_INTEGER),
  }),
);

/** A command for keys. */
export type KeyCommand = KeyOperation | TransactionCommand;

export const command: fc.Arbitrary<KeyCommand> = fc.oneof(
  { weight: 4, arbitrary: operation },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constant("transaction" as const),
      when: fc.array(fc.record({ key, expected }), { maxLength: 2 }),
      then: fc.array(operation, { maxLength: 4 }),
      else: fc.array(operation, { maxLength: 2 }),
    }),
  },
);

const bound = fc.option(fc.oneof(key, fc.constantFrom("", "b\0", "\u{10ffff}")), {
  nil: undefined,
});

export const range: fc.Arbitrary<RangeQuery> = fc.record({
  type: fc.constant("range" as const),
  start: bound,
  end: bound,
  limit: fc.integer({ min: 1, max: 5 }),
  reverse: fc.boolean(),
});

/** Generates samples for the ten seeds of the conformance tests, and returns the function that has those of a seed. */
export async function samplesOf<Value>(
  arbitrary: fc.Arbitrary<Value>,
  count: number,
): Promise<(seed: number) => Value[]> {
  const all: Value[][] = [];
  for (let seed = 0; seed < 10; seed += 1)
    all.push(await fc.sample(arbitrary, { seed, numRuns: count }));
  return (seed) => all[seed] ?? assert.fail(`the seed ${seed} has no samples`);
}

/** Removes the lifetimes from the answers of a store to range queries. They are no part of the state, but estimates that depend on a clock. */
export function withoutLifetimes<Machine extends Pick<StateMachine<unknown, never>, "query">>(
  machine: Machine,
): Machine {
  const query = machine.query.bind(machine);
  machine.query = async (...given) => {
    const { entries, ...rest } = (await query(...given)) as RangeAnswer;
    return { ...rest, entries: entries.map((entry) => ({ ...entry, expiresInMs: undefined })) };
  };
  return machine;
}
