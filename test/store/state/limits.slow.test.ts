/** Tests the limit on what a command touches, and that the pauses of a member change no result. */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type { TableMemory, Tables } from "../../../src/raft/interfaces/tables.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { MAX_WORKERS } from "../../../src/store/jobs/member/worker-liveness.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { encodeCommand, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import type { JobEnd } from "../../../src/store/jobs/protocol/jobs.ts";
import { TOUCHES_TOO_MUCH } from "../../../src/store/keys/protocol/transactions.ts";
import type { TransactionOperation } from "../../../src/store/keys/protocol/transactions.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { roughSizeOf } from "../../../src/raft/codec/msgpack.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { TestDisk } from "../../tables/support.ts";
import { command as keyCommand, operation as keyOperation } from "../support/histories.ts";
import { QueueStore } from "../support/queue-store.ts";
import { World } from "../support/world.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

const MIB = 2 ** 20;
const LARGE = "v".repeat(MIB);

function times<Item>(count: number, itemFor: (n: number) => Item): Item[] {
  return Array.from({ length: count }, (_, n) => itemFor(n));
}

function transaction(then: readonly TransactionOperation[]): StoreCommand<"transaction"> {
  return { type: "transaction", when: [], then, else: [] };
}

/** The keys have values of exactly 16 MiB together. */
const KEYS = times(16, (n) => `large/${n}`);
const deletes = KEYS.map((key) => ({ type: "delete", key }) as const);

/** Returns a store with the large values, in which the key "last" has a value of this length. */
async function storeWith(length: number) {
  const queues = new QueueStore();
  const { store } = queues;
  for (const key of KEYS) await store.apply({ type: "put", key, value: LARGE });
  await store.apply({ type: "put", key: "last", value: "v".repeat(length) });
  return queues;
}

const last = { type: "get", key: "last" } as const;
const outcome = { type: "returned" } as const;

describe.each<readonly [string, StoreCommand]>([
  ["an operation", transaction([...deletes, last])],
  ["a put", transaction([...deletes, { type: "put", key: "last", value: 1 }])],
  ["the other branch", { ...transaction(deletes), else: [last] }],
  [
    "a condition",
    {
      ...transaction(deletes),
      when: [{ key: "last", expected: { type: "index", modifiedIndex: 17 } }],
    },
  ],
  [
    "the write of a module",
    { type: "effects", parts: [{ reads: [], operations: [...deletes, last], outcome }] },
  ],
])("a command whose last key is in %s", (_, command) => {
  test("the command can touch 16 MiB", async () => {
    const { store } = await storeWith(0);
    await store.apply(command);
    expect(store.get("large/0")).toBeUndefined();
  });

  test("the command has no effect if it touches one character more", async () => {
    const { store } = await storeWith(1);
    expect(await store.apply(command)).toEqual({ status: "excessive" });
    expect(store.get("large/0")).toBeDefined();
  });
});

test("the reads of a module count, and a key that is named twice counts once", async () => {
  const { store } = await storeWith(1);
  const reads = [{ key: "last", value: "v" }];
  const effects = { type: "effects", parts: [{ reads, operations: deletes, outcome }] } as const;

  expect(await store.apply(effects)).toEqual({ status: "excessive" });
  expect(await store.apply(transaction([...deletes, ...deletes]))).toMatchObject({
    status: "committed",
  });
});

test.each([
  [0, "ok"],
  [1, TOUCHES_TOO_MUCH],
])("a job whose writes touch 16 MiB and %i characters ends with: %s", async (length, status) => {
  const queues = await storeWith(length);
  const worker = await queues.worker();
  for (const id of ["greedy", "modest"]) await queues.enqueue(id);

  const ends = await queues.finish(
    worker,
    { type: "done", claim: 1, operations: [...deletes, last] },
    { type: "done", claim: 2, operations: [last] },
  );

  expect(ends).toEqual([status, "ok"]);
});

test("a client gets RAFT_TOO_LARGE for a transaction that touches too much", async () => {
  const world = await World.start();
  const client = world.client("n1");
  const { clock } = world.cluster;
  await clock.settle(Promise.all(KEYS.map((key) => client.put(key, LARGE))));
  await clock.settle(client.put("last", "v"));

  const failure = clock.settle(client.transaction({ then: [...deletes, last] }));

  await expect(failure).rejects.toMatchObject({ code: "RAFT_TOO_LARGE", outcome: "rejected" });
  await world.stop();
});

/** Returns tables with little memory. `changed.peak` is the highest number of records that have changed between two spills. */
function smallTables(changedBytes: number, disk = new TestDisk()) {
  const tables = durableTables(disk.store(), systemClock, { ...BOUNDS, changedBytes });
  const memory = tables.memory as TableMemory;
  const [spill, tableFor] = [memory.spill.bind(memory), tables.table.bind(tables)];
  const changed = { paths: new Set<string>(), peak: 0 };
  memory.spill = () => {
    changed.paths.clear();
    return spill();
  };
  tables.table = (name, codec) => {
    const table = tableFor(name, codec);
    const [set, remove] = [table.set.bind(table), table.delete.bind(table)];
    const note = (key: string): string => {
      changed.peak = Math.max(changed.peak, changed.paths.add(`${name}/${key}`).size);
      return key;
    };
    table.set = (key, value) => set(note(key), value);
    table.delete = (key) => remove(note(key));
    return table;
  };
  return { tables, changed };
}

async function bytesOf(machine: Pick<Tables, "snapshot">): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of machine.snapshot()) chunks.push(chunk);
  return Buffer.concat(chunks).toString("latin1");
}

function entriesOf(commands: readonly StoreCommand[], stepMs: number): AppliedCommand[] {
  return commands.map((command, at) => {
    return { index: at + 1, term: 1, time: stepMs * at, payload: encodeCommand(command) };
  });
}

const grant = { type: "grant-lease", ttlMs: 2_000, host: "h", process: 1 } as const;

const typed = <const Type, Fields extends object>(
  type: Type,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
) => fc.record<Fields>(fields).map((each) => ({ type, ...each }));

const maybe = <Value>(value: Value) => fc.constantFrom(undefined, value);

describe("a member whose memory is always full", () => {
  const lease = fc.constantFrom(1, 2);
  const request = fc.constantFrom(1, 2);
  const queue = fc.constantFrom("q", "r");
  const id = fc.constantFrom("a", "b", "c", "d");
  const enqueue = typed("enqueue", {
    queue,
    id,
    data: id,
    key: maybe("k"),
    group: maybe("g"),
    delayMs: maybe(50),
  });
  const publish = typed("publish", { topic: fc.constant("t"), id, data: id });
  const leased = typed("put", { key: id, value: id, lease: fc.record({ id: lease }) });
  const operations = fc.array(fc.oneof(keyOperation, enqueue, publish, leased), { maxLength: 5 });
  const end: fc.Arbitrary<JobEnd> = fc.record({
    type: fc.constantFrom("done", "done", "failed", "dead", "returned"),
    claim: fc.integer({ min: 1, max: 6 }),
    operations,
    reason: id,
    isFinal: fc.boolean(),
  });
  const lock = { lease, name: id, request: fc.integer({ min: 3, max: 20 }) };
  const mode = fc.constantFrom("read" as const, "write" as const);
  const command = fc.oneof<fc.WeightedArbitrary<StoreCommand>[]>(
    { weight: 6, arbitrary: fc.oneof(keyCommand, enqueue, publish, leased) },
    { weight: 4, arbitrary: operations.map(transaction) },
    {
      weight: 4,
      arbitrary: typed("finish", { lease, request, ends: fc.array(end, { maxLength: 3 }) }),
    },
    { weight: 3, arbitrary: typed("acquire", { ...lock, mode, wait: fc.constant(true) }) },
    {
      weight: 3,
      arbitrary: fc.oneof(
        typed("job-batch", { jobs: fc.array(enqueue, { maxLength: 3 }) }),
        typed("leave", { lease, request }),
        typed("end-lease", { lease }),
        typed("redrive", { queue }),
        typed("empty-queue", { queue, withBegun: fc.boolean() }),
        typed("pause-queue", { queue, isPaused: fc.boolean() }),
        typed("remove-queue", { queue }),
      ),
    },
  );
  const setup: readonly StoreCommand[] = [
    grant,
    grant,
    ...["q", "r"].flatMap((name, at): StoreCommand[] => [
      { type: "subscribe", topic: "t", queue: name, isSubscribed: true },
      { type: "work", lease: 1, request: at + 1, queue: name, concurrency: 2 },
      { type: "work", lease: 2, request: at + 1, queue: name, concurrency: 3 },
    ]),
  ];

  test("the member has the same results and the same state as one that never pauses, also after crashes", async () => {
    const commands = fc.array(command, { maxLength: 60, size: "max" });
    const restarts = fc.array(fc.tuple(fc.nat(20), fc.nat(5)), { maxLength: 3 });
    const memory = fc.constantFrom(1, 500);
    const property = fc.property(commands, restarts, memory, async (history, steps, bytes) => {
      const entries = entriesOf([...setup, ...history], 40);
      const expected = new StoreMachine();
      const results = await expected.apply(entries);
      const disk = new TestDisk();
      let state = "";
      for (const [flushed, lost] of [...steps, [entries.length, 0] as const]) {
        const machine = new StoreMachine(smallTables(bytes, disk).tables);
        const start = (await machine.durable?.open("log")) ?? 0;
        const stop = Math.min(entries.length, start + flushed);
        expect(await machine.apply(entries.slice(start, stop))).toEqual(results.slice(start, stop));
        await machine.durable?.flush(stop, []);
        await machine.apply(entries.slice(stop, stop + lost));
        state = await bytesOf(machine);
        disk.crash(disk.records.unsynced);
      }
      expect(state).toBe(await bytesOf(expected));
    });
    await fc.assert(property, { numRuns: 40 });
  });
});

const put = (n: number) => ({ type: "put", key: `${n}`, value: n }) as const;

const job = (n: number) => ({ type: "enqueue", queue: "q", id: `${n}`, data: "1" }) as const;

const acquire = (lease: number, n: number, name: string) =>
  ({ type: "acquire", name, lease, request: n + 1, mode: "write", wait: true }) as const;

describe("a command that changes very many records", () => {
  const COUNT = 1200;
  const worker = { lease: 1, request: 1 };
  const endLease = { type: "end-lease", lease: 1 } as const;
  const tick = { type: "tick" } as const;
  const failure = { type: "put", key: "k", value: 1, lease: { id: 99_999 } } as const;
  const running: readonly StoreCommand[] = [
    { type: "configure-queue", queue: "q", maxRunning: 1000 },
    { type: "work", ...worker, queue: "q", concurrency: 1000 },
    ...times(1000, job),
  ];
  const ends = times(1000, (n): JobEnd => ({ type: "failed", claim: n + 1, reason: "r" }));

  test.each<readonly [string, readonly StoreCommand[], StoreCommand]>([
    ["keys expire", times(COUNT, (n) => ({ ...put(n), ttlMs: 15_000 })), tick],
    ["a lease with keys ends", times(COUNT, (n) => ({ ...put(n), lease: { id: 1 } })), endLease],
    ["a transaction commits", [], transaction(times(1000, put))],
    ["a transaction aborts", times(500, put), transaction([...times(1000, put), failure])],
    [
      "many locks pass to their waiters",
      [1, 2].flatMap((lease) => times(COUNT, (n) => acquire(lease, n, `${n}`))),
      endLease,
    ],
    ["jobs become due", times(COUNT, (n) => ({ ...job(n), delayMs: 15_000 })), tick],
    [
      "jobs of many queues become due",
      times(COUNT, (n): StoreCommand[] => [
        { type: "work", lease: 1, request: n + 1, queue: `${n}`, concurrency: 1 },
        { ...job(n), queue: `${n}`, delayMs: 15_000 },
      ]).flat(),
      tick,
    ],
    ["jobs start", running, tick],
    ["jobs fail", [...running, tick], { type: "finish", ...worker, ends }],
    ["a worker leaves", [...running, tick], { type: "leave", ...worker }],
    ["a worker is lost", [...running, tick], endLease],
    ["a queue is emptied", times(1000, job), { type: "empty-queue", queue: "q", withBegun: true }],
  ])("a member keeps few changes in memory while %s", async (_, before, command) => {
    const day = { ...grant, ttlMs: 86_400_000 };
    const all = [day, day, ...before, command];
    // Queues need some seconds until they run many jobs at once.
    const entries = entriesOf(all, 0).map((entry, at) =>
      at === all.length - 1 || all[at] === tick ? { ...entry, time: 20_000 } : entry,
    );
    const expected = new StoreMachine();
    const { tables, changed } = smallTables(2000);
    const machine = new StoreMachine(tables, { bounds: { ...STORE_BOUNDS, draftBytes: 50_000 } });
    await machine.durable?.open("log");
    await expected.apply(entries.slice(0, -1));
    await machine.restore(expected.snapshot());

    const results = await machine.apply(entries.slice(-1));
    await machine.durable?.flush(entries.length, []);

    expect(changed.peak).toBeGreaterThan(20);
    expect(changed.peak).toBeLessThan(700);
    expect(results).toEqual(await expected.apply(entries.slice(-1)));
    expect((await bytesOf(machine)) === (await bytesOf(expected))).toBe(true);
  });
});

test("a member keeps few workers in memory while workers with many jobs go away", async () => {
  const queue = "q".repeat(1000);
  const workers = times(10, (n) => ({ lease: 1, request: n + 1 }));
  const before: readonly StoreCommand[] = [
    { ...grant, ttlMs: 86_400_000 },
    { type: "configure-queue", queue, maxRunning: 5000 },
    ...workers.map((worker) => ({ type: "work", ...worker, queue, concurrency: 500 }) as const),
    ...times(5000, (n) => ({ ...job(n), queue, id: `${n}`.padEnd(1000) })),
  ];
  const away = workers.map((worker) => ({ ...worker, awayAfter: 500 }));
  const entries = entriesOf([...before, { type: "attendance", workers: away }], 4);
  const former = new StoreMachine();
  await former.apply(entries.slice(0, -1));
  const { tables, changed } = smallTables(2000);
  const machine = new StoreMachine(tables);
  await machine.durable?.open("log");
  await machine.restore(former.snapshot());

  await machine.apply(entries.slice(-1));

  expect(changed.peak).toBeLessThan(workers.length);
});

test("a batch ends as soon as its results are large, and the next one continues with the same sessions", async () => {
  const session = { sessionKey: 1n, sessionId: 1, lowestOutstanding: 1 };
  const commands = [{ type: "put", key: "last", value: LARGE } as const, last, last, last];
  const entries = [
    encodeSessionCommand({ type: "open", sessionKey: 1n }),
    ...[1, 2, 3, 4, 2].map((sequence) => {
      const payload = encodeCommand(commands[sequence - 1] ?? last);
      return encodeSessionCommand({ type: "command", ...session, sequence, payload });
    }),
  ].map((payload, at) => ({ index: at + 1, term: 1, time: 0, payload }));
  const whole = kvStore().stateMachine;
  const parts: ExtendedMachine<unknown, never> = kvStore().stateMachine;

  const first = await parts.apply(entries, 2 * MIB);
  const second = await parts.apply(entries.slice(first.length), 2 * MIB);

  expect(first).toHaveLength(4);
  expect([...first, ...second]).toEqual(await whole.apply(entries));
  expect((await bytesOf(parts)) === (await bytesOf(whole))).toBe(true);
});

test("all texts of dead letters count for the size of an answer", async () => {
  const queues = new QueueStore();
  const worker = await queues.worker({ concurrency: 1 });
  const text = "t".repeat(1000);
  for (let claim = 1; claim <= 300; claim += 1) {
    await queues.enqueue(`${claim}`, { nonce: text });
    await queues.finish(worker, { type: "dead", claim, reason: text, isFinal: true });
  }

  const answer = await queues.query({ type: "dead-letters", queue: "q", after: 0, wait: false });

  expect(roughSizeOf(answer.letters)).toBeLessThan(257 * 1024);
  expect(await queues.dead()).toHaveLength(300);
});

const work = (n: number, queue = "q") => {
  const worker = { lease: 1 + Math.floor(n / 20_000), request: n + 1 };
  return { type: "work", ...worker, queue, concurrency: 0 } as const;
};

test("the leader refuses a new worker if there are 100,000, but an existing one can change", async () => {
  const queues = new QueueStore();
  const { store } = queues;
  await store.applyAll(times(6, () => [0, grant]));
  const check = (command: StoreCommand) => () => store.machine.checkCommand(encodeCommand(command));
  const refusal = expect.objectContaining({ code: "RAFT_LIMIT_REACHED" }) as Error;
  await store.applyAll(times(MAX_WORKERS - 1, (n) => [0, work(n)]));
  expect(check(work(MAX_WORKERS))).not.toThrow();

  await store.apply(work(MAX_WORKERS));

  expect(check(work(MAX_WORKERS + 1, "other"))).toThrow(refusal);
  expect(check(work(0))).not.toThrow();
  store.machine.onLeading(2);
  expect(check(work(MAX_WORKERS + 1))).toThrow(refusal);
});
