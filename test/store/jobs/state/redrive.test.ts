/** Tests that commands for dead letters have a bounded size. */

import { expect, test } from "vitest";
import { QueueStore } from "../../support/queue-store.ts";

const REDRIVE = { type: "redrive", queue: "q", id: undefined } as const;

/** Returns a store in which all these jobs have died. */
async function withDeadLetters(ids: readonly string[], data: string = "0") {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 1, maxRunning: 10_000 });
  for (const id of ids) await store.enqueue(id, { data });
  const leases = [await store.grant(86_400_000), await store.grant(86_400_000)];
  for (const lease of leases) await store.worker({ concurrency: 1_000, lease });
  await store.pass(20_000);
  for (const lease of leases) {
    const ended = store.store.apply({ type: "end-lease", lease });
    await store.clock.settle();
    await ended;
  }
  return store;
}

const numbers = (length: number): string[] => Array.from({ length }, (_, at) => `${at}`);

test.each([
  ["1,000 small dead letters", 1_200, "0", 1_000],
  ["1 MiB of large dead letters", 100, `"${"x".repeat(16_382)}"`, 64],
])("one command redrives at most %s", async (_, total, data, count) => {
  const store = await withDeadLetters(numbers(total), data);
  const first = await store.store.apply(REDRIVE);
  expect(first).toEqual({ status: "redriven", count, replaced: [], after: count, until: total });
  const second = await store.store.apply({ ...REDRIVE, after: count, until: total });
  expect(second).toMatchObject({ count: total - count, after: total });
  expect(await store.status()).toMatchObject({ dead: 0, waiting: total });
});

test("a job that dies again during a redrive is not redriven twice", async () => {
  const store = await withDeadLetters(["a", "b"]);
  const worker = await store.worker();
  await store.store.apply({ ...REDRIVE, after: 0, until: 1 });
  await store.fail(worker, 1);
  const rest = await store.store.apply({ ...REDRIVE, after: 1, until: 2 });
  expect(rest).toEqual({ status: "redriven", count: 1, replaced: [], after: 2, until: 2 });
  expect(await store.dead()).toMatchObject([{ id: "a" }]);
});

test("one command finds a dead letter by its id behind 1,000 others", async () => {
  const store = await withDeadLetters(numbers(1_200));
  const id = (await store.dead()).at(-1)?.id;
  expect(await store.store.apply({ ...REDRIVE, id })).toMatchObject({ count: 1, after: 1_200 });
});
