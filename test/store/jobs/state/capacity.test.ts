/** Tests of the limits for waiting jobs and dead letters. */

import { expect, test } from "vitest";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { QueueStore } from "../../support/queue-store.ts";

const CONFIGURE = { type: "configure-queue", queue: "q" } as const;

/** Makes dead letters with the ids "GROUP-1", "GROUP-2" and so on. */
async function addLetters(
  store: QueueStore,
  group: string | undefined,
  count: number,
): Promise<void> {
  const worker = await store.worker({ concurrency: 1 });
  for (let claim = 1; claim <= count; claim += 1) {
    await store.enqueue(`${group}-${claim}`, { group });
    await store.finish(worker, { claim, type: "dead", reason: "", isFinal: true });
  }
  await store.store.apply({ type: "leave", ...worker });
}

/** Adds a job for each of the groups "a" and "b", and one without a group. */
async function addJobs(store: QueueStore): Promise<void> {
  for (const group of ["a", "b", undefined]) await store.enqueue(group ?? "none", { group });
}

test.each([
  ["a", ["b", "none"]],
  [undefined, ["a", "b"]],
])("1,000 dead letters of the group %s stop only this group", async (group, others) => {
  const store = new QueueStore();
  await addLetters(store, group, 1_000);

  await addJobs(store);

  expect(await store.running(await store.worker())).toEqual(others);
  expect(await store.status()).toMatchObject({ waiting: 1, stoppedGroups: 1 });
});

test.each<StoreCommand>([
  { type: "delete-job", queue: "q", id: "a-1" },
  { type: "redrive", queue: "q", id: "a-1" },
  { type: "delete-dead-letters", queue: "q", withProgress: false, after: 0 },
  { type: "remove-queue", queue: "q" },
  { ...CONFIGURE, maxDeadLetters: 3 },
])("a group that a lower limit has stopped continues after $type", async (command) => {
  const store = new QueueStore();
  await addLetters(store, "a", 2);
  await addJobs(store);
  await store.store.apply({ ...CONFIGURE, maxDeadLetters: 2 });
  const worker = await store.worker();
  expect(await store.running(worker)).toEqual(["b", "none"]);

  await store.store.apply(command);

  expect(await store.running(worker)).toContain("a");
  expect(await store.status()).toMatchObject({ stoppedGroups: 0 });
});

test("a queue stops at ten times the limit of a group, unless its total limit is set", async () => {
  const store = new QueueStore();
  await store.store.apply({ ...CONFIGURE, maxDeadLetters: 1 });
  for (let group = 0; group < 10; group += 1) await addLetters(store, `g${group}`, 1);
  await addJobs(store);
  const worker = await store.worker();
  expect(await store.running(worker)).toEqual([]);

  await store.store.apply({ ...CONFIGURE, maxTotalDeadLetters: 11 });

  expect(await store.running(worker)).toEqual(["a", "b", "none"]);
});

test("the leader warns about a stopped group", async () => {
  const store = new QueueStore();
  await store.store.apply({ ...CONFIGURE, maxDeadLetters: 2 });
  await addLetters(store, "a", 2);
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => void lines.push(line) };

  store.store.machine.commandDue({ time: store.time, formatVersion: undefined, logger });

  expect(lines.join()).toMatch(/has 2 dead letters.*stopped groups: 1.*From 20 on/);
});

test("a refusal names the configured limit, and null selects the default", async () => {
  const store = new QueueStore();
  await store.store.apply({ ...CONFIGURE, maxWaiting: 3 });
  await addJobs(store);
  const worker = await store.worker({ queue: "r" });
  await store.enqueue("x", { queue: "r" });
  const operations = [{ type: "enqueue", queue: "q", id: "x", data: "1" }] as const;

  const [reason] = await store.finish(worker, { claim: 1, type: "done", operations });
  await store.store.apply({ ...CONFIGURE, maxWaiting: null });

  expect(reason).toContain("is full, with 3 waiting and delayed jobs");
  expect(await store.enqueue("x")).toBe("added");
});
