/** An id that a caller has given protects for the whole age limit of its queue. */

import { expect, test } from "vitest";
import type { WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import { QueueStore, type EnqueueOptions } from "../../support/queue-store.ts";

const HOUR = 3_600_000;

interface Given {
  readonly store: QueueStore;
  readonly worker: WorkerId;
}

async function finishAll({ store, worker }: Given): Promise<void> {
  for (let jobs = await store.claimed(worker); jobs?.length; jobs = await store.claimed(worker))
    await store.finish(
      worker,
      ...jobs.map(({ claim }) => ({ type: "done", operations: [], claim }) as const),
    );
}

async function start(version = 2): Promise<Given> {
  const store = new QueueStore();
  await store.store.apply({ type: "format", version });
  const worker = await store.worker({ concurrency: 1_000, lease: await store.grant(240 * HOUR) });
  return { store, worker };
}

/** Runs the job `order-7` in a queue that keeps no finished jobs, and waits until it is gone. */
async function forgotten(options: EnqueueOptions = {}, version = 2): Promise<Given> {
  const given = await start(version);
  await given.store.configure({ keepJobs: 0 });
  await given.store.enqueue("order-7", options);
  await finishAll(given);
  await given.store.pass(20_000);
  expect(await given.store.jobs("q", "done")).toEqual([]);
  return given;
}

async function recordsOfIds({ store }: Given): Promise<string> {
  const chunks = await Array.fromAsync(store.store.machine.snapshot());
  return /used-id[\w-]*/.exec(String(Buffer.concat(chunks)))?.[0] ?? "none";
}

test("an id protects although 10,500 jobs have followed within seconds", async () => {
  const given = await start();
  const { store } = given;
  await store.enqueue("order-7");
  await finishAll(given);
  for (let part = 0; part < 21; part += 1) {
    const job = { type: "enqueue", queue: "q", data: "0" } as const;
    const then = Array.from({ length: 500 }, (_, at) => ({ ...job, id: `${part}-${at}` }));
    await store.store.apply({ type: "transaction", when: [], then, else: [] });
    await finishAll(given);
  }
  await store.pass(7_000);

  expect(await store.status()).toMatchObject({ finished: 10_501 });
  expect(await store.enqueue("order-7")).toBe("exists");
});

test("a repeat needs the same data, in any order of fields", async () => {
  const { store } = await forgotten({ data: '{"a":1,"b":2}' });
  const job = { type: "enqueue", queue: "q", id: "order-7", nonce: "m" } as const;

  const same = await store.store.apply({ ...job, data: '{"b":2,"a":1}' });
  const other = await store.store.apply({ ...job, data: '{"a":1,"b":3}' });

  expect(same).toMatchObject({ status: "exists", state: "done" });
  expect(other).toMatchObject({ status: "taken", conflict: "data" });
});

test.each([1, 24, 72])(
  "an id is free after an age limit of %i hours, and leaves no record",
  async (hours) => {
    const given = await forgotten();
    const { store } = given;
    await store.configure({ keepJobs: 0, keepMs: hours * HOUR });

    await store.pass(hours * HOUR - 30_000);
    expect([await store.enqueue("order-7"), await recordsOfIds(given)]).toEqual([
      "exists",
      "used-id-ends",
    ]);
    await store.pass(0.11 * hours * HOUR);

    expect([await store.enqueue("order-7"), await recordsOfIds(given)]).toEqual(["added", "none"]);
  },
);

test.each([
  { type: "delete-job", queue: "q", id: "order-7" },
  { type: "remove-queue", queue: "q" },
] as const)("$type frees an id, and its next job has the whole age limit", async (command) => {
  const given = await forgotten();
  const { store } = given;
  await store.pass(20 * HOUR);

  expect(await store.store.apply(command)).toMatchObject({ status: "ok" });

  expect(await store.enqueue("order-7", { data: "2" })).toBe("added");
  await store.configure({ keepJobs: 0 });
  await finishAll(given);
  await store.pass(20 * HOUR);
  expect(await store.enqueue("order-7", { data: "2" })).toBe("exists");
});

test("a generated id leaves no record", async () => {
  expect(await recordsOfIds(await forgotten({ nonce: undefined }))).toBe("none");
});

test("format version 1 remembers no id, as in members that know no other", async () => {
  const given = await forgotten({}, 1);

  expect([await recordsOfIds(given), await given.store.enqueue("order-7")]).toEqual([
    "none",
    "added",
  ]);
});
