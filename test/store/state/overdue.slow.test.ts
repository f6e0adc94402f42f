import { describe, expect, test, vi } from "vitest";
import { Wait } from "../../../src/raft/interfaces/waiting.ts";
import { rejection } from "../../../src/raft/errors.ts";
import type { StateTable } from "../../../src/raft/interfaces/tables.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { IndexSteps } from "../../../src/store/releases/member/index-steps.ts";
import { OwnRelease } from "../../../src/store/releases/member/own-release.ts";
import { Rollout } from "../../../src/store/releases/member/rollout.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { StoreQuery } from "../../../src/store/member/state-machine.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import type { StoreCommand } from "../../../src/store/protocol/commands.ts";
import { readOf } from "../../../src/store/modules/protocol/module-calls.ts";
import { toStored } from "../../../src/store/protocol/values.ts";
import { QueueStore, recordOf } from "../support/queue-store.ts";

const IDS = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];
const LAST = "m/a/9";
const OTHER = { type: "put", key: "other", value: 1 } as const;

const countOf = (table: string) =>
  ({ module: "m", table, name: "all", kind: "count", fields: [] }) as const;
const UNIQUE = { module: "m", table: "a", name: "byId", kind: "unique", fields: ["id"] } as const;

/** A store that may end two things of each kind per tick. */
class Slow extends QueueStore {
  constructor() {
    super(undefined, { ...STORE_BOUNDS, duePerTick: 2, smallLease: 1, indexRows: 1 });
  }

  override pass(durationMs: number): Promise<void> {
    return super.pass(durationMs, 2);
  }

  get rows(): number {
    return IDS.filter((id) => this.store.get(`m/a/${id}`)).length;
  }

  /** Makes a linearizable read while the wall time is unknown. */
  async read(query: StoreQuery): Promise<unknown> {
    return await this.store.machine.query(query, this.index, () => undefined);
  }

  /** Applies the next command of the leader. Returns false if no command is due. */
  async lead(): Promise<boolean> {
    const command = this.store.machine.commandDue({
      time: this.time,
      wallTime: this.time,
      formatVersion: 1,
    });
    return command !== undefined && (await this.store.apply(command)).status === "ok";
  }

  async lock(name: string, lease: number, request: number): Promise<() => Promise<unknown>> {
    await this.store.apply({ type: "acquire", name, lease, request, mode: "write", wait: true });
    return () => this.read({ type: "request", name, lease, request });
  }
}

describe.each(["lifetime", "outage", "expired lease", "revoked lease"])(
  "ten rows that end by one %s",
  (cause) => {
    async function overdue(): Promise<Slow> {
      const slow = new Slow();
      const { store } = slow;
      store.stamp = { origin: 0 };
      const own = [countOf("a"), countOf("b"), UNIQUE].map((index) => ({
        ...index,
        isEnforced: true,
        awaitsMigration: false,
      }));
      await store.apply({ type: "declare-indexes", indexes: own });
      const lease = await slow.grant(2000);
      const expiry = cause.endsWith("lease") ? { lease: { id: lease } } : { ttlMs: 2000 };
      for (const id of IDS)
        await store.apply({ type: "put", key: `m/a/${id}`, value: toStored({ id }), ...expiry });
      await store.apply({ type: "put", key: "m/b/0", value: 1, ttlMs: 60_000 });
      if (cause === "revoked lease") await store.apply({ type: "revoke-lease", lease });
      else if (cause === "outage") store.stamp = { origin: 3000 };
      else store.time = 3000;
      await store.apply(OTHER);
      expect(store.get(LAST)).toBeDefined();
      return slow;
    }

    test("other commands share one budget, and the leader works off the rest", async () => {
      const slow = await overdue();
      await slow.store.apply(OTHER);
      expect(slow.rows).toBe(8);
      await slow.lead();
      expect(slow.rows).toBeGreaterThanOrEqual(6);
      while (await slow.lead());
      expect(slow.rows).toBe(0);
    });

    test.each<[string, StoreCommand]>([
      ["an operation", { type: "increment", key: LAST, by: 1 }],
      ["a unique check", { type: "put", key: "m/a/new", value: toStored({ id: "9" }) }],
    ])("%s does not see an overdue row", async (_, command) => {
      const { store } = await overdue();
      expect(await store.apply(command)).toEqual({ status: "ok" });
    });

    test("a command that has read a count runs again if its table has overdue rows", async () => {
      const { store } = await overdue();
      const effects = { reads: [], operations: [], outcome: { type: "returned" } } as const;
      expect(
        await store.apply({
          type: "effects",
          parts: [{ ...effects, entries: [readOf("m/#1/", 8)] }],
        }),
      ).toMatchObject({
        status: "again",
      });
      expect(
        await store.apply({
          type: "effects",
          parts: [{ ...effects, entries: [readOf("m/#2/", 1)] }],
        }),
      ).toMatchObject({
        status: "ended",
      });
    });

    test("only the reads that meet an overdue row wait, also after a restore", async () => {
      const slow = new Slow();
      await slow.store.machine.restore((await overdue()).store.machine.snapshot());
      for (const table of ["a", "b"])
        for (const query of [
          { type: "get", key: `m/${table}/9` },
          { type: "range", start: `m/${table}/`, end: `m/${table}0`, limit: 5, reverse: false },
          { type: "index", ...countOf(table), equal: "" },
        ] as const)
          expect((await slow.read(query)) instanceof Wait, query.type).toBe(table === "a");
    });

    test("a view notices an overdue row that has ended since it was opened", async () => {
      const slow = await overdue();
      const answer = await slow.read({
        type: "visit",
        async visit(_, openView) {
          const view = openView("m");
          while (await slow.lead());
          expect(view.get(LAST)).toBeDefined();
          return { type: "get", found: undefined };
        },
      });
      expect(answer).toBeInstanceOf(Wait);
    });

    test("a key for which a read waits ends with the next tick", async () => {
      const slow = await overdue();
      await slow.read({ type: "get", key: LAST });
      await slow.lead();
      expect(slow.store.get(LAST)).toBeUndefined();
      expect(slow.rows).toBeGreaterThan(0);
    });

    test("a follower sends such a read to the leader", async () => {
      const slow = await overdue();
      slow.store.machine.redirect = () => rejection("RAFT_NOT_LEADER", "ask the leader");
      await expect(slow.read({ type: "get", key: LAST })).rejects.toThrow("ask the leader");
    });

    test("a lease ends, and a delayed job starts, ahead of the rows", async () => {
      const slow = await overdue();
      const worker = await slow.worker();
      await slow.enqueue("job", { delayMs: 1 });
      await slow.lock("lock", await slow.grant(2000), 1);
      const state = await slow.lock("lock", await slow.grant(), 1);
      await slow.pass(3000);
      expect(await state()).toMatchObject({ state: { status: "granted" } });
      expect(await slow.running(worker)).toEqual(["job"]);
      expect(slow.rows).toBe(6);
    });
  },
);

test("the locks of a large lease pass on in steps", async () => {
  const slow = new Slow();
  const lease = await slow.grant(2000);
  for (const id of IDS) await slow.lock(id, lease, Number(id) + 1);
  const state = await slow.lock("8", await slow.grant(), 1);
  await slow.pass(3000);
  expect(await state()).toBeInstanceOf(Wait);
  while (await slow.lead());
  expect(await state()).toMatchObject({ state: { status: "granted" } });
});

test("an overdue lease gets no lock, and cannot be renewed", async () => {
  const slow = new Slow();
  await slow.lock("lock", await slow.grant(2000), 1);
  const lease = await slow.grant(2001);
  const state = await slow.lock("lock", lease, 1);
  await slow.pass(3000);
  expect(await state()).toBeInstanceOf(Wait);
  expect(await slow.store.apply({ type: "renew-lease", lease, lowestRequest: 1 })).toMatchObject({
    status: "lost",
  });
});

test("jobs with one key keep their order while they are overdue, and other keys do not wait", async () => {
  const slow = new Slow();
  for (const [at, id] of IDS.entries())
    await slow.enqueue(id, {
      key: "k",
      ...(at > 2 && at % 2 === 1 ? { at: 10 * at } : { delayMs: 10 * at + 1 }),
    });
  const worker = await slow.worker();
  await slow.pass(1000);
  await slow.enqueue("new", { key: "k" });
  await slow.enqueue("other", { key: "other" });
  expect(await slow.status()).toMatchObject({ delayed: 9, running: 2 });

  while (await slow.lead());

  for (const id of [...IDS, "new"])
    expect(await slow.done(worker, await slow.claimOf(worker, id))).toBe("ok");
});

describe.each([
  ["delays", (time: number) => ({ delayMs: time })],
  ["appointments", (time: number) => ({ at: time })],
])("40 %s of one queue and priority that are due together", (_, when) => {
  async function withBacklog(keyOf: (id: number) => string | undefined = () => undefined) {
    const slow = new Slow();
    for (let id = 0; id < 40; id += 1)
      await slow.enqueue(`low${id}`, { priority: "low", key: keyOf(id), ...when(100 + (id >> 2)) });
    return slow;
  }

  test.each([
    { priority: "high", delayMs: 200 },
    { priority: "high", at: 200, key: "own" },
    { priority: "low", queue: "r", delayMs: 200 },
    { priority: "low", queue: "r", at: 200 },
  ] as const)("do not delay %j, also after a restore", async (other) => {
    const [first, slow] = [await withBacklog(String), new Slow()];
    await first.enqueue("other", other);
    await slow.store.machine.restore(first.store.machine.snapshot());
    slow.store.time = 1000;

    for (let step = 0; step < 3; step += 1) await slow.lead();

    const { job } = await slow.query({ type: "job", queue: other.queue ?? "q", id: "other" });
    expect(job?.state).toBe("waiting");
    expect((await slow.status())?.delayed).toBeGreaterThan(30);
  });

  test("keep their place before a later job of a higher priority with the same key", async () => {
    const slow = await withBacklog((id) => (id === 39 ? "k" : undefined));
    await slow.enqueue("high", { priority: "high", key: "k", ...when(200) });
    slow.store.time = 1000;

    while (await slow.lead());

    const worker = await slow.worker({ concurrency: 1 });
    expect(await slow.running(worker)).toEqual(["low0"]);
  });
});

test("many schedules of one queue do not delay the schedule of another", async () => {
  const slow = new QueueStore(undefined, { ...STORE_BOUNDS, scheduleChecks: 4 });
  const every = {
    type: "set-schedule",
    everyMs: 60_000,
    timeZone: "UTC",
    overlap: "allow",
    data: "1",
    catchUpMs: 0,
  } as const;
  for (const name of [...IDS, "other"])
    await slow.store.apply({
      ...every,
      name,
      queue: name === "other" ? "r" : "q",
      cron: undefined,
    });
  const lead = async (): Promise<boolean> => {
    const { time, store } = slow;
    const command = store.machine.commandDue({ time, wallTime: time, formatVersion: 1 });
    return command !== undefined && (await store.apply(command)).status === "ok";
  };
  while (await lead());
  slow.store.time = 61_000;

  await lead();

  expect([(await slow.status("q"))?.waiting, (await slow.status("r"))?.waiting]).toEqual([3, 1]);
});

test("finished jobs are deleted in steps", async () => {
  const slow = new Slow();
  await slow.configure({ keepMs: 1000 });
  for (const id of IDS) {
    await slow.enqueue(id);
    await slow.store.apply({ type: "cancel-job", queue: "q", id });
  }
  const kept = async () =>
    (await Promise.all(IDS.map((id) => slow.query({ type: "job", queue: "q", id })))).filter(
      ({ job }) => job,
    ).length;
  await slow.pass(60_000);
  expect(await kept()).toBe(8);
  while (await slow.lead());
  expect(await kept()).toBe(0);
});

test("the backlog shrinks although clients add more than one budget between two ticks", async () => {
  const slow = new Slow();
  for (let round = 0; round < 20; round += 1) {
    for (const id of IDS)
      await slow.store.apply({ type: "put", key: `${round}/${id}`, value: 1, ttlMs: 1000 });
    slow.store.time += 2000;
    await slow.lead();
  }
  expect(slow.store.get("18/9")).toBeUndefined();
});

test("a job with replace does not overtake an overdue job", async () => {
  const slow = new Slow();
  await slow.enqueue("a", { key: "k", replace: true, nonce: undefined });
  for (const id of IDS) await slow.enqueue(id, { key: id === "9" ? "k" : id, delayMs: 10 });
  await slow.pass(1000);

  await slow.enqueue("c", { key: "k", replace: true, nonce: undefined });

  expect((await slow.query({ type: "job", queue: "q", id: "c" })).job).toBeDefined();
});

test("overdue appointments keep their place while the wall time is unknown", async () => {
  const slow = new Slow();
  for (const id of IDS) await slow.enqueue(id, { key: "k", at: 10 });
  const worker = await slow.worker();
  await slow.pass(1000);
  await slow.store.apply({ type: "tick", wallTime: slow.time });
  await slow.enqueue("new", { key: "k" });

  await slow.pass(1);
  while (await slow.lead());

  for (const id of [...IDS, "new"])
    expect(await slow.done(worker, await slow.claimOf(worker, id))).toBe("ok");
});

test("the worker of an overdue lease gets no job", async () => {
  const slow = new Slow();
  for (let count = 0; count < 4; count += 1) {
    const lease = await slow.grant(2000);
    await slow.store.apply({ type: "work", lease, request: 1, queue: "q", concurrency: 1 });
  }
  await slow.enqueue("a", { delayMs: 2500 });

  await slow.pass(3000);

  expect(await slow.status()).toMatchObject({ waiting: 1, running: 0 });
});

test("ticks, the steps of an index and other commands of the leader take turns, and the ticks keep up with the clients", async () => {
  const slow = new Slow();
  const { store } = slow;
  for (let id = 0; id < 100; id += 1)
    await store.apply({ type: "put", key: `m/a/${id}`, value: 1 });
  await store.apply({
    type: "declare-indexes",
    indexes: [{ ...countOf("a"), isEnforced: false, awaitsMigration: false }],
  });
  const rollout = new Rollout(
    new OwnRelease([], store.machine.releases, systemClock),
    store.machine,
  );
  const indexes = new IndexSteps(rollout, store.machine, Infinity);
  const types: string[] = [];

  for (let round = 0; round < 60; round += 1) {
    for (const id of IDS)
      await store.apply({ type: "put", key: `${round}/${id}`, value: 1, ttlMs: 1000 });
    if (round === 30) await slow.worker();
    const time = (store.time += 2000);
    const cluster = { term: 1, time, wallTime: time, formatVersion: 1 };
    const command = indexes.commandDue(cluster, store.machine.commandDue(cluster));
    types.push(command?.type ?? "");
    if (command !== undefined) await store.apply(command);
  }

  expect(new Set(types.slice(30))).toEqual(new Set(["build-index", "tick", "attendance"]));
  expect(store.get("50/9")).toBeUndefined();
});

test.each([{ until: 1000 }, { at: 1000 }])(
  "workflows that sleep with %o wake in steps",
  async (end) => {
    const slow = new Slow();
    const worker = await slow.worker();
    for (const id of IDS) {
      await slow.enqueue(id);
      const claim = await slow.claimOf(worker, id);
      await slow.finish(worker, recordOf(claim), { type: "suspended", claim, seen: 1, ...end });
    }
    await slow.store.apply({ type: "leave", ...worker });
    slow.store.time = 2000;

    await slow.lead();

    expect(await slow.status()).toMatchObject({ delayed: 8, waiting: 2 });
    while (await slow.lead());
    expect(await slow.status()).toMatchObject({ delayed: 0, waiting: 10 });
  },
);

test("a new maxDeadLetters does not rewrite the groups that it leaves running, and a higher one does not read them", async () => {
  const tables = memoryTables();
  const opened = vi.spyOn(tables, "table");
  const store = new QueueStore(tables);
  const worker = await store.worker();
  for (const id of IDS) {
    await store.enqueue(id, { group: id, limits: { maxAttempts: 1 } });
    await store.fail(worker, await store.claimOf(worker, id));
  }
  const at = opened.mock.calls.findIndex(([name]) => name === "dead-letter-groups");
  const groups = opened.mock.results[at]?.value as StateTable<unknown>;
  const [range, set] = [vi.spyOn(groups, "range"), vi.spyOn(groups, "set")];

  for (const maxDeadLetters of [2, 3])
    await store.store.apply({ type: "configure-queue", queue: "q", maxDeadLetters });

  expect(range).toHaveBeenCalledOnce();
  expect(set).not.toHaveBeenCalled();
});

async function crowded(bounds: Partial<typeof STORE_BOUNDS>, tables = memoryTables()) {
  const queues = new QueueStore(tables, { ...STORE_BOUNDS, ...bounds });
  const lease = await queues.grant(60_000);
  const workers = [];
  for (let n = 0; n < 4; n += 1) workers.push(await queues.worker({ lease, concurrency: 2 }));
  for (const id of IDS.slice(2)) await queues.enqueue(id);
  return { queues, lease, workers };
}

describe("a queue with eight jobs and four workers in one process", () => {
  test.each([{ smallLease: 3 }, { jobsPerCommand: 7 }])(
    "loses the workers in steps with %j, but none of them gets or finishes a job",
    async (bounds) => {
      const { queues, lease } = await crowded({ ...bounds, duePerTick: 2 });

      await queues.store.apply({ type: "revoke-lease", lease });

      expect(await queues.status()).toMatchObject({ running: 6 });
      expect(await queues.running({ lease, request: 4 })).toEqual([]);
      expect(await queues.done({ lease, request: 4 }, 1)).toBe("lost");
      await queues.pass(0);
      expect(await queues.status()).toMatchObject({ running: 0, delayed: 8, workers: 0 });
    },
  );

  test("starts the jobs in steps", async () => {
    const { queues } = await crowded({ startsPerStep: 5 });
    expect(await queues.status()).toMatchObject({ running: 5 });
    await queues.pass(100);
    expect(await queues.status()).toMatchObject({ running: 8 });
  });

  test("deletes the finished jobs in steps when keepJobs is lowered", async () => {
    const { queues, workers } = await crowded({ jobsPerCommand: 3 });
    for (const worker of workers) for (const claim of [1, 2]) await queues.done(worker, claim);
    await queues.pass(30_000);

    await queues.configure({ keepJobs: 1 });

    expect(await queues.jobs("q", "done")).toHaveLength(5);
    await queues.pass(0);
    expect(await queues.jobs("q", "done")).toHaveLength(1);
  });

  test.each([{}, { smallLease: 1 }, { jobsPerCommand: 1 }])(
    "searches no table for a pause, a new leader or the end of the lease, with %j",
    async (bounds) => {
      const tables = memoryTables();
      const opened = vi.spyOn(tables, "table");
      const { queues, lease } = await crowded(bounds, tables);
      await queues.store.apply({ ...OTHER, lease: { id: lease } });
      const searches = opened.mock.results.map(({ value }) => vi.spyOn(value, "range"));

      await queues.store.apply({ type: "pause-jobs", isPaused: true });
      await queues.store.apply({ type: "take-over", term: 2 });
      await queues.pass(70_000);

      expect(searches.flatMap(({ mock }) => mock.calls)).toEqual([]);
      expect(queues.store.get(OTHER.key)).toBeUndefined();
      expect(await queues.status()).toMatchObject({ running: 0 });
    },
  );
});

test.each(["a pause", "a rate limit"])(
  "300 queues wake in steps at the end of %s, also after a restore",
  async (cause) => {
    const [first, slow] = [new Slow(), new Slow()];
    const names = Array.from({ length: 300 }, (_, at) => `q${at}`);
    const lease = await first.grant(60_000);
    const rateLimit = { max: 1, perMs: 1000 };
    await first.store.apply({ type: "pause-jobs", isPaused: cause === "a pause" });
    for (const queue of names) {
      await first.store.apply({ type: "configure-queue", queue, rateLimit });
      await first.worker({ lease, queue });
      for (const id of cause === "a pause" ? "a" : "ab") await first.enqueue(id, { queue });
    }
    const countAsleep = async () => {
      const { queues } = await slow.query({ type: "queues", after: undefined, limit: 300 });
      return queues.filter(({ waiting }) => waiting > 0).length;
    };

    first.store.time += 2000;
    await first.store.apply({ type: "pause-jobs", isPaused: false });
    await first.store.apply(OTHER);
    await slow.store.machine.restore(first.store.machine.snapshot());
    Object.assign(slow.store, { index: first.index, time: first.time });

    expect(await countAsleep()).toBe(77);
    while (await slow.lead());
    expect(await countAsleep()).toBe(0);
  },
);

test("a new maxDeadLetters reaches 600 groups in steps, and a further change overtakes it", async () => {
  const queues = new QueueStore();
  const worker = await queues.worker();
  for (let claim = 1; claim <= 600; claim += 1) {
    await queues.enqueue(`${claim}`, { group: `${claim}`, limits: { maxAttempts: 1 } });
    await queues.fail(worker, claim);
  }
  const stopped: unknown[] = [];

  for (const maxDeadLetters of [1, undefined, 2, 1, 2, undefined]) {
    if (maxDeadLetters === undefined) await queues.pass(20);
    else await queues.store.apply({ type: "configure-queue", queue: "q", maxDeadLetters });
    stopped.push((await queues.status())?.stoppedGroups);
  }

  expect(stopped).toEqual([500, 600, 100, 600, 100, 0]);
});
