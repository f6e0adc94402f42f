/** Tests of keys that expire. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";
import { TestDisk } from "../../../tables/support.ts";
import { TestStore, turnsUntil } from "../../support/test-store.ts";

const put = (key: string, ttlMs?: number): KeyOperation => ({ type: "put", key, value: 1, ttlMs });

test("a key exists for its TTL, although cluster time is rounded down", async () => {
  const store = new TestStore();
  await store.apply(put("k", 100));
  store.time = 100;
  expect(await store.apply({ type: "get", key: "k" })).toMatchObject({ previous: { value: 1 } });
  store.time = 101;
  expect(await store.apply({ type: "get", key: "k" })).toEqual({ status: "ok" });
});

test("a key that is due no longer exists for the command at the same log index", async () => {
  const store = new TestStore();
  await store.apply(put("k", 100));
  store.time = 101;
  const create = { type: "compare-and-set", key: "k", value: 2 } as const;
  const result = await store.apply({ ...create, expected: { type: "absent" } });
  expect(result).toMatchObject({ status: "ok" });
  store.time = 1_000;
  await store.apply({ type: "tick" });
  expect(store.get("k")).toEqual({ value: 2, modifiedIndex: store.index - 1 });
});

test.each<[string, KeyOperation]>([
  ["put without a TTL", put("k")],
  [
    "compare-and-set without a TTL",
    { type: "compare-and-set", key: "k", expected: { type: "value", value: 1 }, value: 2 },
  ],
])("a %s makes a key permanent", async (_, operation) => {
  const store = new TestStore();
  await store.apply(put("k", 100));
  await store.apply(operation);
  store.time = 101;
  await store.apply({ type: "tick" });
  expect(store.get("k")).toBeDefined();
});

test("append and increment keep the expiry of a key", async () => {
  const store = new TestStore();
  await store.apply({ type: "put", key: "text", value: "a", ttlMs: 100 });
  await store.apply(put("number", 100));
  store.time = 50;
  await store.apply({ type: "append", key: "text", value: "b" });
  await store.apply({ type: "increment", key: "number", by: 1 });
  expect([store.get("text")?.value, store.get("number")?.value]).toEqual(["ab", 2]);
  store.time = 101;
  await store.apply({ type: "tick" });
  expect([store.get("text"), store.get("number")]).toEqual([undefined, undefined]);
});

test("a key that was deleted and created again is permanent", async () => {
  const store = new TestStore();
  await store.apply(put("k", 100));
  await store.apply({ type: "delete", key: "k" });
  await store.apply({ type: "increment", key: "k", by: 1 });
  store.time = 101;
  await store.apply({ type: "tick" });
  expect(store.get("k")).toBeDefined();
});

test("a transaction that is aborted does not change the expiry of a key", async () => {
  const store = new TestStore();
  await store.apply(put("permanent"));
  await store.apply(put("expiring", 100));
  const failing: KeyOperation = { type: "append", key: "permanent", value: "x" };
  const then = [put("permanent", 100), put("expiring"), failing];
  const result = await store.apply({ type: "transaction", when: [], then, else: [] });
  expect(result).toMatchObject({ status: "aborted" });
  store.time = 101;
  await store.apply({ type: "tick" });
  expect([store.get("permanent")?.value, store.get("expiring")]).toEqual([1, undefined]);
});

const transaction = (...then: KeyOperation[]): StoreCommand => ({
  type: "transaction",
  when: [],
  then,
  else: [],
});

test.each<[string, StoreCommand, string[]]>([
  ["put", put("k", 100), ["key-expiries", "keys"]],
  ["expire", { type: "expire", key: "k", ttlMs: 100 }, ["key-expiries"]],
  ["a transaction", transaction(put("k", 100)), ["key-expiries", "keys"]],
])("%s extends a lifetime with one record", async (_, command, expected) => {
  const written: string[] = [];
  const tables = memoryTables();
  const open = tables.table.bind(tables);
  tables.table = (name, codec) => {
    const table = open(name, codec);
    const set = table.set.bind(table);
    table.set = (key, value) => {
      written.push(name);
      set(key, value);
    };
    return table;
  };
  const store = new TestStore(new StoreMachine(tables));
  store.stamp = { origin: 5_000 };
  await store.apply(put("k", 100));
  written.length = 0;

  store.time = 50;
  await store.apply(command);

  expect(written).toEqual(expected);
});

test("nothing becomes due for a key whose lifetime is extended steadily", async () => {
  const store = new TestStore();
  for (; store.time < 300; store.time += 20) {
    await store.apply(put("k", 100));
    await store.apply({ type: "tick" });

    const cluster = { time: store.time + 20, formatVersion: undefined };
    expect(store.machine.commandDue(cluster)).toBeUndefined();
  }
});

test("only the last lifetime of a key counts, with any clocks, undone writes and snapshots", async () => {
  const step = fc.record({
    action: fc.constantFrom("put", "put", "expire", "keep forever", "undo", "restore", "wait"),
    afterMs: fc.nat(3),
    ttlMs: fc.integer({ min: 1, max: 9 }),
    origin: fc.constantFrom(100, 100, 100, 96, 104, undefined),
  });
  const property = fc.property(fc.array(step, { minLength: 30 }), async (steps) => {
    const store = new TestStore();
    let last: { time: number; wallTime: number } | undefined;
    for (const { action, afterMs, ttlMs, origin } of steps) {
      const time = (store.time += afterMs);
      const wallTime = time + (origin ?? NaN);
      store.stamp = { origin };
      if (last !== undefined && (time > last.time || wallTime > last.wallTime)) last = undefined;
      if (action === "put" || (action === "expire" && last !== undefined))
        last = { time: time + ttlMs, wallTime: wallTime + ttlMs };
      if (action === "keep forever") last = { time: Infinity, wallTime: Infinity };

      if (action === "restore") await store.machine.restore(store.machine.snapshot());
      const commands: Record<string, StoreCommand> = {
        put: put("k", ttlMs),
        expire: { type: "expire", key: "k", ttlMs },
        "keep forever": put("k"),
        undo: transaction(put("k", ttlMs), { type: "append", key: "k", value: "no number" }),
      };
      await store.apply(commands[action] ?? { type: "tick" });

      expect(store.get("k") !== undefined).toBe(last !== undefined);
    }
  });
  await fc.assert(property);
});

test("a batch of commands that covers minutes expires each key at the first command after its deadline", async () => {
  const store = new TestStore();
  const results = await store.applyAll([
    [0, put("a", 1_000)],
    [0, put("b", 90_000)],
    [1_000, { type: "get", key: "a" }],
    [1_001, { type: "get", key: "a" }],
    [60_000, put("a", 1_000)],
    [60_500, { type: "get", key: "a" }],
    [120_000, { type: "get", key: "a" }],
    [120_000, { type: "get", key: "b" }],
  ]);
  const found = results.map((result) => "previous" in result && result.previous !== undefined);
  expect(found).toEqual([false, false, true, false, false, true, false, false]);
});

test("a store on disk reports that much has changed if many keys expire at once", async () => {
  const tables = durableTables(new TestDisk().store(), systemClock);
  const machine = new StoreMachine(tables);
  await machine.durable?.open("log");
  const store = new TestStore(machine);
  for (let n = 0; n < 1_000; n += 1) await store.apply(put(`k${n}`, 100));
  await machine.durable?.flush(store.index, []);
  expect(machine.durable?.unflushedBytes?.(0)).toBe(0);
  store.time = 101;
  await store.apply({ type: "tick", limit: 1_000 });
  expect(machine.durable?.unflushedBytes?.(0)).toBeGreaterThan(1_000 * 50);
  await machine.durable?.close();
});

test("a tick takes the same time after 10,000 keys have expired in a store on disk", async () => {
  const machine = new StoreMachine(durableTables(new TestDisk().store(), systemClock));
  await machine.durable?.open("log");
  const store = new TestStore(machine);
  await store.apply(put("later", 1_000));
  const turns = await turnsUntil(store.apply({ type: "tick" }));
  for (let n = 0; n < 10_000; n += 1) await store.apply(put(`k${n}`, 100));
  store.time = 101;
  await store.apply({ type: "tick", limit: 10_000 });
  expect(await turnsUntil(store.apply({ type: "tick" }))).toBeLessThanOrEqual(turns + 1);
  expect(machine.commandDue({ time: 1_000, formatVersion: 1 })).toBeUndefined();
  expect(machine.commandDue({ time: 1_001, formatVersion: 1 })).toEqual({ type: "tick" });
  await machine.durable?.close();
});

test("a command is proposed when a key is due, and once a minute while a key can expire", async () => {
  const store = new TestStore();
  const dueAt = (time: number): unknown => store.machine.commandDue({ time, formatVersion: 1 });
  expect(dueAt(1_000_000)).toBeUndefined();
  await store.apply(put("k", 100_000));
  expect(dueAt(59_999)).toBeUndefined();
  expect(dueAt(60_000)).toEqual({ type: "tick" });
  store.time = 60_000;
  await store.apply({ type: "tick" });
  expect(dueAt(100_000)).toBeUndefined();
  expect(dueAt(100_001)).toEqual({ type: "tick" });
  store.time = 100_001;
  await store.apply({ type: "tick" });
  expect(dueAt(1_000_000)).toBeUndefined();
});

test("after the last key with a TTL was deleted, one more command is proposed at most", async () => {
  const store = new TestStore();
  await store.apply(put("k", 1_000_000));
  await store.apply({ type: "delete", key: "k" });
  store.time = 60_000;
  await store.apply({ type: "tick" });
  expect(store.machine.commandDue({ time: 10_000_000, formatVersion: 1 })).toBeUndefined();
});
