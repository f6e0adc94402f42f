/** Tests of the changes that a state machine reports to watches when keys expire, and when a transaction fails. */

import { expect, test } from "vitest";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { changesFrom } from "../../../../src/store/watch/protocol/changes.ts";
import { TestStore } from "../../support/test-store.ts";

/** Applies commands as one batch, each at its cluster time. Returns the changes, with their log index relative to the batch. */
async function changesOf(
  store: TestStore,
  commands: readonly (readonly [time: number, command: StoreCommand])[],
): Promise<unknown> {
  const after = store.index;
  await store.applyAll(commands);
  const query = { type: "changes", after, isPrefix: true, text: "", wait: false } as const;
  const answer = await store.machine.query(query, store.index);
  const found = changesFrom("encoded" in answer ? answer.encoded : undefined);
  return found?.changes.map(({ type, key, value, index }) => [index - after, type, key, value]);
}

test("a key that expires is reported at the log index of the next command", async () => {
  const store = new TestStore();
  const changes = await changesOf(store, [
    [0, { type: "put", key: "a", value: 1, ttlMs: 1000 }],
    [999, { type: "get", key: "a" }],
    [2000, { type: "put", key: "b", value: 1 }],
  ]);
  expect(changes).toEqual([
    [1, "put", "a", 1],
    [3, "expire", "a", undefined],
    [3, "put", "b", 1],
  ]);
});

test("a key that expires and is set by the same command is reported once", async () => {
  const store = new TestStore();
  await store.apply({ type: "put", key: "a", value: 1, ttlMs: 1000 });
  const changes = await changesOf(store, [[2000, { type: "increment", key: "a", by: 5 }]]);
  expect(changes).toEqual([[1, "put", "a", 5]]);
});

test("the keys of a lease that ends are reported as expired", async () => {
  const store = new TestStore();
  await store.apply({ type: "grant-lease", ttlMs: 2000, host: "h", process: 1 });
  const lease = { id: store.index };
  await store.apply({ type: "put", key: "a", value: 1, lease });
  await store.apply({ type: "put", key: "b", value: 1, lease });
  const changes = await changesOf(store, [[0, { type: "end-lease", lease: lease.id }]]);
  expect(changes).toEqual([
    [1, "expire", "a", undefined],
    [1, "expire", "b", undefined],
  ]);
});

test("a transaction that is aborted reports nothing, but the keys that have expired before it", async () => {
  const store = new TestStore();
  await store.apply({ type: "put", key: "text", value: "x" });
  await store.apply({ type: "put", key: "a", value: 1, ttlMs: 1000 });
  const then = [
    { type: "put", key: "b", value: 1 },
    { type: "delete", key: "text" },
    { type: "put", key: "text", value: "y" },
    { type: "increment", key: "text", by: 1 },
  ] as const;
  const changes = await changesOf(store, [
    [2000, { type: "transaction", when: [], then, else: [] }],
    [2000, { type: "put", key: "c", value: 1 }],
  ]);
  expect(changes).toEqual([
    [1, "expire", "a", undefined],
    [2, "put", "c", 1],
  ]);
});
