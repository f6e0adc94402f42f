/** The tour of calls that end early. `explained-errors` checks their codes, and this tour their outcomes. */

import type { CallOptions } from "../../../../../src/raft/client/options.ts";
import { isRaftError } from "../../../../../src/raft/errors.ts";
import { Scope } from "../../../../../src/raft/util/scope.ts";
import { shop } from "./module.ts";
import { expect, failureOf, itemsOf, MONTH_MS, type Tour } from "./session.ts";

export const timeouts: Tour = async ({ store, clock, rng }, name, signal) => {
  const [rows, queue] = [store.table<number>(name), store.queue<number>(name)];
  const keys = ["a", "b", "c", "d", "e", "f"];
  const stateOf = async (): Promise<unknown> => [
    (await itemsOf(rows.scan())).map(({ key, value }) => [key, value]),
    (await queue.status()).waiting,
    (await store.table(shop, "stock").get(name)).value,
  ];
  const writes: Readonly<Record<string, (options: CallOptions) => Promise<unknown>>> = {
    enqueueMany: (options) =>
      queue.enqueueMany(
        keys.map(() => ({ data: 1 })),
        options,
      ),
    enqueue: (options) => queue.enqueue(1, options),
    deletePrefix: (options) => rows.deletePrefix("", options),
    transaction: (options) =>
      store.transaction(async (tx) => {
        const own = tx.table(rows);
        own.put("g", ((await own.get("g")) ?? 0) + 1);
      }, options),
    command: (options) => store.use(shop, options).stock(name, 1, MONTH_MS),
  };
  const startedAt = clock.now();
  await Promise.all(keys.map((key) => rows.put(key, 0)));
  const writeMs = Math.ceil(clock.now() - startedAt) + 1;
  for (const [method, write] of rng.shuffled(Object.entries(writes))) {
    const before = await stateOf();
    const timeoutMs = rng.between(1, writeMs * (/Many|Prefix/.test(method) ? 5 : 2));
    const limit = new Scope(clock).endAfter(timeoutMs);
    const error = await write(rng.pick([{ timeoutMs }, { signal: limit.signal }])).catch(
      (failure: unknown) => failure,
    );
    limit.dispose();
    // After the next write of its session, no attempt of an earlier one can take effect.
    await store.put(`${name}.fence`, 0);
    if (isRaftError(error) && error.outcome === "rejected")
      expect(`the state after a rejected ${method}`, await stateOf(), before);
  }

  const cache = await rows.cache();
  signal.addEventListener("abort", () => cache.close());
  const { id } = await queue.enqueue(1);
  const waits: Readonly<Record<string, (options: CallOptions) => Promise<unknown>>> = {
    reached: (options) => cache.reached(2 ** 50, options),
    result: (options) => queue.result(id, options),
  };
  for (const [method, wait] of Object.entries(waits)) {
    await failureOf(method, wait({ timeoutMs: 30 }), "RAFT_TIMEOUT");
    await failureOf(method, wait({ signal: new Scope(clock).endAfter(30).signal }), "RAFT_ABORTED");
  }
};
