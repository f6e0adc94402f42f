/** Tests of the journals of workflows in the replicated state. */

import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { JobEnd } from "../../../../src/store/jobs/protocol/jobs.ts";
import { JOURNAL_IS_FULL, type JournalHead } from "../../../../src/store/jobs/protocol/journals.ts";
import { lengthOfJob, PART_LENGTH } from "../../../../src/store/jobs/state/dead-letters.ts";
import { overviewOf } from "../../../../src/store/state/snapshot-records.ts";
import { QueueStore, recordOf } from "../../support/queue-store.ts";

const SIGNAL = { type: "send", queue: "q", job: "a", name: "s", data: "1", id: "i" } as const;

async function start(bounds = STORE_BOUNDS) {
  const store = new QueueStore(undefined, bounds);
  const worker = await store.worker();
  await store.enqueue("a");
  return { store, worker };
}

const write = (claim: number, after: number): JobEnd => ({
  ...recordOf(claim),
  after,
  operations: [{ type: "increment", key: "n", by: 1 }],
});

test("a record writes only once, and only while its claim holds", async () => {
  const { store, worker } = await start();
  const ends = [write(1, 0), write(1, 0), { type: "returned", claim: 1 } as const, write(1, 1)];
  expect(await store.finish(worker, ...ends)).toEqual(["ok", "lost", "ok", "lost"]);
  await store.store.apply({ type: "cancel-job", queue: "q", id: "a" });
  expect(await store.finish(worker, write(2, 1))).toEqual(["lost"]);
  expect(await store.store.apply({ type: "get", key: "n" })).toMatchObject({
    previous: { value: 1 },
  });
});

test.each([
  [1, ["a"]],
  [2, []],
])(
  "a job that has seen %i of 2 entries when it suspends leaves %j running",
  async (seen, running) => {
    const { store, worker } = await start();
    await store.finish(worker, recordOf(1));
    await store.store.apply(SIGNAL);
    await store.finish(worker, { type: "suspended", claim: 1, seen });
    expect(await store.running(worker)).toEqual(running);
  },
);

test("a signal wakes a suspended job, but does not shorten its next back-off", async () => {
  const { store, worker } = await start();
  await store.finish(worker, recordOf(1), { type: "suspended", claim: 1, seen: 1 });
  await store.store.apply(SIGNAL);
  expect(await store.claimed(worker)).toMatchObject([{ claim: 2, attempt: 1 }]);
  await store.fail(worker, 2);
  await store.store.apply({ ...SIGNAL, id: "other" });
  expect(await store.running(worker)).toEqual([]);
});

const DEAD = { type: "dead", claim: 1, reason: "r", isFinal: true } as const;
const DONE = { type: "done", claim: 1, operations: [] } as const;
const WAITS = { type: "suspended", claim: 1, seen: 2 } as const;

test.each<[string, JobEnd, StoreCommand]>([
  ["is deleted when it is done", DONE, { type: "delete-job", queue: "q", id: "a" }],
  [
    "is undone in a queue that is removed",
    { type: "undone", claim: 1 },
    { type: "remove-queue", queue: "q" },
  ],
  [
    "is done in a queue that loses its room",
    DONE,
    { type: "configure-queue", queue: "q", keepBytes: 0 },
  ],
  ["is deleted", WAITS, { type: "delete-job", queue: "q", id: "a" }],
  ["is removed with its queue", WAITS, { type: "empty-queue", queue: "q", withBegun: true }],
  ["is deleted as a dead letter", DEAD, { type: "delete-job", queue: "q", id: "a" }],
  [
    "is deleted with all dead letters",
    DEAD,
    { type: "delete-dead-letters", queue: "q", withProgress: true, after: 0 },
  ],
])("nothing is left of the journal of a job that %s", async (_, end, command) => {
  const { store, worker } = await start();
  const count = async (): Promise<unknown> => {
    const { counts } = await overviewOf(() => store.store.machine.snapshot());
    return ["journals", "signal-ids", "signal-order"].map((table) => counts.get(table) ?? 0);
  };
  await store.finish(worker, recordOf(1));
  await store.store.apply(SIGNAL);
  expect(await count()).toEqual([1, 1, 1]);
  await store.finish(worker, end);
  await store.store.apply(command);
  expect(await count()).toEqual([0, 0, 0]);
});

test("a journal takes 16 MiB, and more while it is undone", async () => {
  const { store, worker } = await start();
  const entries = [{ kind: "step", name: "s", type: "done", value: "1".repeat(2 ** 18) } as const];
  const record = (claim: number, after: number) =>
    store.finish(worker, { ...recordOf(claim), after, entries });
  for (let after = 0; after < 63; after += 1) await record(1, after);
  expect(await record(1, 63)).toEqual([JOURNAL_IS_FULL]);
  await store.finish(worker, { ...DEAD, isFinal: false });
  expect(await record(2, 63)).toEqual(["ok"]);
});

/** Returns a record that adds a child to the queue "q". */
function childOf(claim: number, after: number, id: string, delayMs = 0): JobEnd {
  const child = { queue: "q", id };
  const job = { type: "enqueue", ...child, data: "1", delayMs } as const;
  const entries = [{ kind: "child", name: id, type: "started", child, job } as const];
  return { ...recordOf(claim), after, entries };
}

test("the results of children have three times the room of steps, and no limit while their parent is undone", async () => {
  const { store, worker } = await start({ ...STORE_BOUNDS, journalBytes: 1000 });
  const statuses: string[] = [];
  for (const at of [0, 1, 2, 3]) {
    statuses.push(...(await store.finish(worker, childOf(1, at, `c${at}`))));
    await store.finish(worker, { ...DONE, claim: 2 + at, result: "1".repeat(900) });
  }
  expect(statuses).toEqual(["ok", "ok", "ok", "ok"]);
  expect(await store.finish(worker, { ...recordOf(1), after: 4 })).toEqual([JOURNAL_IS_FULL]);
  await store.finish(worker, { ...DEAD, isFinal: false });
  expect(await store.finish(worker, { ...recordOf(6), after: 4 })).toEqual(["ok"]);
});

test("a full queue stops growing although each child leaves a grandchild in it", async () => {
  const { store, worker } = await start({ ...STORE_BOUNDS, surplusJobs: 2 });
  await store.enqueue("b", { delayMs: 1000 });
  await store.store.apply({ type: "configure-queue", queue: "q", maxWaiting: 1 });
  for (const at of [0, 1, 2, 3, 4]) {
    await store.finish(worker, childOf(1, at, `c${at}`));
    await store.finish(worker, childOf(2 + at, 0, `g${at}`, 1000), { ...DONE, claim: 2 + at });
  }
  expect(await store.jobs()).toMatchObject([{ id: "a" }, { id: "b" }, { id: "g0" }, { id: "g1" }]);
});

test("a queue that takes no more children still takes grandchildren", async () => {
  const { store, worker } = await start({ ...STORE_BOUNDS, surplusJobs: 1 });
  await store.finish(worker, childOf(1, 0, "child"));
  for (const id of ["x", "y"]) await store.enqueue(id, { delayMs: 1000 });
  await store.store.apply({ type: "configure-queue", queue: "q", maxWaiting: 1 });
  await store.finish(worker, childOf(1, 1, "second"), childOf(2, 0, "grandchild"));
  expect(await store.running(worker)).toEqual(["a", "child", "grandchild"]);
});

const restarted = (claim: number, seen: number, unread: readonly number[] = []): JobEnd => ({
  type: "restarted",
  claim,
  data: "2",
  seen,
  unread,
});

async function entriesOf(store: QueueStore, id: number) {
  return (await store.query({ type: "journal", id, after: 0, wait: false })).entries;
}

test("a restart keeps the unread signals, and those that came after the worker has looked (cschleiden/go-workflows#493)", async () => {
  const { store, worker } = await start();
  for (const data of ["1", "2", "3"]) await store.store.apply({ ...SIGNAL, data, id: data });
  await store.finish(worker, restarted(1, 2, [1]));
  expect(await entriesOf(store, 1)).toEqual([]);
  expect(await entriesOf(store, 2)).toMatchObject([{ value: "2" }, { value: "3" }]);
});

test("a restart keeps the ids of the last 1,000 signals", async () => {
  const { store, worker } = await start();
  for (let count = 0; count < 1002; count += 1) {
    await store.store.apply({ ...SIGNAL, id: String(count) });
    if (count % 501 === 500) await store.finish(worker, restarted((count + 1) / 501, 501));
  }
  for (const id of ["1", "2", "1001"]) await store.store.apply({ ...SIGNAL, id });
  expect(await entriesOf(store, 3)).toMatchObject([{ id: "1" }]);
});

test("a journal is read from any position, however its entries share records", async () => {
  const { store, worker } = await start();
  const lengths = Array.from({ length: 60 }, (_, at) => (at % 23 === 5 ? 5000 : at));
  const entries = lengths.map(
    (length) => ({ kind: "step", name: "s", type: "done", value: "1".repeat(length) }) as const,
  );
  await store.finish(worker, { ...recordOf(1), entries }, DONE);

  for (let after = 0; after <= 61; after += 1) {
    const page = await store.query({ type: "journal", id: 1, after, wait: false });
    expect(page.entries.map(({ value }) => value?.length)).toEqual(lengths.slice(after));
  }
});

test("a job that has only got a signal leaves no history", async () => {
  const { store, worker } = await start();
  await store.store.apply(SIGNAL);
  await store.finish(worker, DONE);

  expect((await store.query({ type: "journal", id: 1, after: 0, wait: false })).entries).toEqual(
    [],
  );
  expect((await store.query({ type: "job", queue: "q", id: "a" })).job?.journal).toBeUndefined();
});

test("the ids of signals that a restart has kept count for the size of a command that deletes jobs", () => {
  const journal = { bytes: 0, unread: 0, signalIds: { owner: 1, first: 5, next: 1005 } };
  const job = { id: "", data: "", key: "", group: "", journal: journal as JournalHead };
  expect(PART_LENGTH / lengthOfJob(job)).toBeLessThan(50);
});

test("a restored member stores the same bytes as the others when a child becomes a dead letter", async () => {
  const { store, worker } = await start();
  await store.finish(worker, childOf(1, 0, "b"));
  const copy = new QueueStore();
  await copy.store.machine.restore(store.store.machine.snapshot());
  copy.store.index = store.index;

  const snapshots: string[] = [];
  for (const each of [store, copy]) {
    await each.finish(worker, { ...DEAD, claim: 2 });
    snapshots.push((await buffer(each.store.machine.snapshot())).toString("latin1"));
  }

  expect(snapshots[0]).toContain("is a dead letter");
  expect(snapshots[1]).toBe(snapshots[0]);
});
