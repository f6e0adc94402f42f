/** Tests of transactions. `machine.slow.test.ts` also compares them with a naive store. */

import { expect, test } from "vitest";
import type { StoreResult } from "../../../../src/store/protocol/commands.ts";
import { JobIds } from "../../../../src/store/jobs/protocol/job-arguments.ts";
import { transactionCommand, type Transaction } from "../../../../src/store/keys/client/keys.ts";
import { outcome, setUp } from "../../support/client.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { TestStore } from "../../support/test-store.ts";

const IDS = new JobIds({ clock: new ManualClock(), random: () => 0 });

const run = (store: TestStore, transaction: Transaction): Promise<StoreResult> =>
  store.apply(transactionCommand(transaction, IDS));

async function snapshotOf({ machine }: TestStore): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of machine.snapshot()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test("conditions see the state before a transaction, and operations see those before them", async () => {
  const store = new TestStore();
  const result = await run(store, {
    when: [
      { key: "n", expected: { type: "absent" } },
      { key: "n", expected: { type: "absent" } },
    ],
    then: [
      { type: "increment", key: "n", by: 2 },
      { type: "increment", key: "n", by: 3 },
      { type: "get", key: "n" },
    ],
  });
  expect(result).toMatchObject({
    status: "committed",
    results: [{}, { previous: { value: 2 } }, { previous: { value: 5 } }],
  });
});

test("a conflict names the first condition that failed and the current value, and executes else", async () => {
  const store = new TestStore();
  await store.apply({ type: "put", key: "stock", value: 3 });
  const written = store.index;
  const result = await run(store, {
    when: [
      { key: "other", expected: { type: "absent" } },
      { key: "stock", expected: { type: "value", value: 4 } },
      { key: "stock", expected: { type: "absent" } },
    ],
    then: [{ type: "put", key: "stock", value: 3 }],
    else: [
      { type: "put", key: "stock", value: 0 },
      { type: "get", key: "stock" },
    ],
  });
  const current = { value: 3, modifiedIndex: written };
  expect(result).toMatchObject({ status: "conflict", failedAt: 1, current });
  expect(store.get("stock")).toEqual({ value: 0, modifiedIndex: store.index });
});

test.each(["then", "else"] as const)(
  "a transaction that is aborted names the operation of %s that failed, and leaves nothing behind",
  async (branch) => {
    const [store, other] = [new TestStore(), new TestStore()];
    for (const each of [store, other]) {
      await each.apply({ type: "put", key: "text", value: "a" });
      await each.apply({ type: "put", key: "number", value: 1, ttlMs: 1_000 });
    }
    const type = branch === "then" ? "value" : "absent";
    const result = await run(store, {
      when: [{ key: "text", expected: { type, value: "a" } }],
      then: [],
      [branch]: [
        { type: "delete", key: "number" },
        { type: "put", key: "new", value: 1, ttlMs: 1_000 },
        { type: "put", key: "text", value: "b", ttlMs: 1_000 },
        { type: "increment", key: "text", by: 1 },
      ],
    });
    const cause = { status: "wrong-type", previous: { value: "b", modifiedIndex: store.index } };
    expect(result).toEqual({ status: "aborted", branch, failedAt: 3, cause });
    await other.apply({ type: "get", key: "text" });
    // Also compares what later commands write, because that can depend on values that are kept in memory.
    for (const each of [store, other])
      await each.apply({ type: "put", key: "later", value: 1, ttlMs: 1_000 });
    expect(await snapshotOf(store)).toEqual(await snapshotOf(other));
  },
);

test("a client gets the result of each kind of transaction", async () => {
  const { clock, client } = setUp();
  const isNew = [{ key: "k", expected: { type: "absent" } }] as const;
  const create = { when: isNew, then: [{ type: "put", key: "k", value: "v" }] } as const;
  const committed = await outcome(clock, client.transaction(create));
  expect(committed).toMatchObject({ status: "committed", results: [{ status: "ok" }] });
  const { index } = committed;
  const conflict = client.transaction({ ...create, else: [{ type: "get", key: "k" }] });
  expect(await outcome(clock, conflict)).toEqual({
    index: index + 1,
    status: "conflict",
    failedAt: 0,
    current: { value: "v", modifiedIndex: index },
    results: [{ status: "ok", previous: { value: "v", modifiedIndex: index } }],
  });
  const failing = client.transaction({ ...create, else: [{ type: "increment", key: "k", by: 1 }] });
  expect(await outcome(clock, failing)).toMatchObject({ status: "aborted", branch: "else" });
  await client.close();
});
