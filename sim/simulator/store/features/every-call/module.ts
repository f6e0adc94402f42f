/** The tour of a module that uses lifetimes, schemas, ranges, jobs and topics. */

import { defineModule, table } from "../../../../../src/store/modules/protocol/define-module.ts";
import type { ScanOptions } from "../../../../../src/store/keys/protocol/ranges.ts";
import {
  AMOUNT,
  dateAt,
  expect,
  expectMonth,
  fail,
  failureOf,
  itemsOf,
  MONTH_MS,
} from "./session.ts";
import type { Tour } from "./session.ts";

export const shop = defineModule("shop", {
  tables: { stock: table(AMOUNT), orders: table<{ at: Date }>(), shelves: table<number>() },
  commands: {
    stock({ stock }, key: string, amount: number, ttlMs: number) {
      stock.set(key, amount, { ttlMs });
    },
    sell({ stock, orders, enqueue, publish }, key: string, at: Date) {
      // Two writes of one key become one.
      stock.set(key, 0, { keepTtl: true });
      stock.set(key, 7, { keepTtl: true });
      orders.set(`${key}/1`, { at });
      orders.set(`${key}/2`, { at }, { ttlMs: MONTH_MS });
      orders.set(`${key}/2`, { at }, { keepTtl: true });
      publish(key, "sold");
      return enqueue(key, at, { delayMs: MONTH_MS, priority: "low", key: "k", group: "g" });
    },
    shelve({ shelves }, prefix: string, numbers: readonly number[]) {
      for (const number of numbers) shelves.set(`${prefix}${number}`, number);
    },
    signal: ({ send }, queue: string, data: number) => send(queue, "a", "x", data),
  },
  queries: {
    has: ({ stock }, key: string) => stock.has(key),
    fail,
    failLater: ({ stock }) => stock.range().then(fail),
    scan: async ({ orders }, key: string) =>
      (await itemsOf(orders.scan({ prefix: `${key}/` }))).map(({ value }) => value.at),
    async list({ shelves }, range: ScanOptions, count: number) {
      const numbers: number[] = [];
      for await (const { value } of shelves.scan(range)) if (numbers.push(value) === count) break;
      return numbers;
    },
  },
});

export const modules: Tour = async ({ store, clock, rng }, name) => {
  const module = store.use(shop);
  const stock = store.table(shop, "stock");
  const at = dateAt(clock.wallTime());
  await failureOf("a command against a schema", module.stock(name, -1, 1), "RAFT_INVALID_COMMAND");
  await module.stock(`${name}.brief`, 1, 300);
  const brief = await stock.get(`${name}.brief`);
  const restMs = brief.value === undefined ? 0 : (brief.expiresInMs ?? Infinity);
  expect("the rest of a lifetime of 300 ms", Math.max(300, restMs), 300);
  await module.stock(name, 2.6, MONTH_MS);
  expect("the output of a schema", (await stock.get(name)).value, 3);
  await store.topic(name).subscribe(name);
  const id = await module.sell(name, at);
  const sold = await stock.get(name);
  expect("the last write of a command", sold.value, 7);
  expectMonth("a key of a module", sold.expiresInMs);
  const order = await store.table(shop, "orders").get(`${name}/2`);
  expectMonth("a key that a command has written twice", order.expiresInMs);
  expect("the answer of a query", await module.scan(name), [at, at]);
  const [prefix, numbers] = [`${name}/`, [1, 2, 3, 4, 5, 6, 7, 8, 9]];
  await module.shelve(prefix, numbers);
  const [reverse, count] = [rng.chance(500_000), rng.between(5, 12)];
  const listed = (reverse ? numbers.toReversed() : numbers).slice(0, count);
  expect("the rows of a scan in a query", await module.list({ prefix, reverse }, count), listed);
  const queue = store.queue(name);
  const { state, data, priority, key, group } = (await queue.get(id)) ?? {};
  expect(
    "the job of a command",
    [state, data, priority, key, group],
    ["delayed", at, "low", "k", "g"],
  );
  expect("the number of published jobs", (await queue.status()).waiting, 1);
  expect("the result of destroy", await queue.destroy(), true);
  const [release] = await store.listReleases();
  expect("the first release in the list", release?.isActive, true);
  // The members may keep different releases forever.
  await store.waitForRelease({ timeoutMs: 100 }).catch(() => undefined);
};
