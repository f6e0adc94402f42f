/** Tests that an id names one job, and of the option `replace`, with a cluster of real members. */

import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { defineModule, table, workflow, type Job, type Queue } from "../../../../src/index.ts";
import { testCluster } from "../../../../src/store/testing/test-cluster.ts";

const HOUR = 3_600_000;
const ORDER = { cents: 1200, card: { last: "4242", kind: "visa" } };
const REORDERED = { card: { kind: "visa", last: "4242" }, cents: 1200 };
const OTHER = { ...ORDER, cents: 1300 };
const ID = { id: "order-7" };
const IN_USE = { code: "RAFT_ID_IN_USE", outcome: "rejected" };

const shop = defineModule("shop", {
  tables: { calls: table<number>() },
  commands: {
    order({ calls, enqueue }, data: typeof ORDER) {
      calls.set("all", (calls.get("all") ?? 0) + 1);
      enqueue("q", data, ID);
    },
  },
});

let db: Awaited<ReturnType<typeof testCluster>>;
let queue: Queue;
/** Ends the handlers that hang. */
let release: () => void;
let released: Promise<void>;

beforeEach(async () => {
  db = await testCluster({ modules: [shop] });
  queue = db.queue("q");
  released = new Promise((resolve) => (release = resolve));
});

afterEach(async () => {
  release();
  await db.close();
});

/** Starts a worker. Returns the list of its attempts. */
function record(handle: (job: Job) => unknown = () => undefined): Job[] {
  const attempts: Job[] = [];
  void queue.work((job) => {
    attempts.push(job);
    return handle(job);
  });
  return attempts;
}

const dataOf = (jobs: readonly Job[]): readonly unknown[] => jobs.map(({ data }) => data);

const failing = workflow(async (_, flow) => {
  await flow.step("charge", () => 1, { undo: () => undefined });
  flow.fail("no stock");
});

/** Each function brings the job of the order into a state. */
const STATES: Readonly<Record<string, () => unknown>> = {
  waiting: () => undefined,
  delayed: () => queue.reschedule(ID.id, { delayMs: HOUR }),
  running: () => record(() => released),
  dead: () => record((job) => job.deadLetter("declined")),
  done: () => record(),
  undone: () => void queue.work(failing),
};

describe.each(Object.keys(STATES))("an id whose job is %s", (state) => {
  beforeEach(async () => {
    await queue.enqueue(ORDER, ID);
    await STATES[state]?.();
    await db.advance(1_000);
  });

  test("the same data adds nothing, whatever the options and the order of fields are", async () => {
    const before = [await queue.status(), await queue.get(ID.id)];

    const repeated = await queue.enqueue(REORDERED, { ...ID, priority: "high", delayMs: 5 });
    const [listed] = await queue.enqueueMany([{ data: ORDER, ...ID }]);
    await db.use(shop).order(ORDER);
    await db.transaction((tx) => {
      tx.enqueue("q", ORDER, ID);
      tx.increment("shop/calls/all");
    });

    expect([repeated, listed]).toMatchObject(
      [1, 2].map(() => ({ ...ID, status: "exists", state })),
    );
    expect([await queue.status(), await queue.get(ID.id)]).toEqual(before);
    expect((await db.get("shop/calls/all")).value).toBe(2);
  });

  test("other data is refused, with all other writes", async () => {
    const both = (tx: Parameters<Parameters<Queue["work"]>[0]>[1]): void => {
      tx.increment("shop/calls/all");
      tx.enqueue("q", OTHER, ID);
    };
    void db.queue("r").work((_, tx) => both(tx));

    await expect(queue.enqueue(OTHER, ID)).rejects.toMatchObject(IN_USE);
    const many = queue.enqueueMany([
      { data: 1, id: "new" },
      { data: OTHER, ...ID },
    ]);
    await expect(many).rejects.toThrow('a job with the id "order-7", which has other data');
    await expect(db.use(shop).order(OTHER)).rejects.toMatchObject(IN_USE);
    await expect(db.transaction((tx) => both(tx as never))).rejects.toMatchObject(IN_USE);
    await db.queue("r").enqueue(0, { id: "r", maxAttempts: 1 });
    await expect(db.queue("r").result("r")).rejects.toThrow("has other data");

    expect([(await db.get("shop/calls/all")).value, await queue.get("new")]).toEqual([
      undefined,
      undefined,
    ]);
    expect((await queue.get(ID.id))?.data).toEqual(ORDER);
  });
});

test("calls that share a log entry get their own results, also from a full queue", async () => {
  await queue.configure({ maxWaiting: 3 });
  for (const id of ["a", "b"]) await queue.enqueue(1, { id });

  const ids = ["c", "a", "d", "b"];
  const all = await Promise.allSettled(ids.map((id) => queue.enqueue(id === "b" ? 2 : 1, { id })));

  expect(all).toMatchObject([
    { value: { status: "added" } },
    { value: { status: "exists", state: "waiting" } },
    { reason: { code: "RAFT_LIMIT_REACHED" } },
    { reason: IN_USE },
  ]);
});

test("a queue recognizes the ids of thousands of finished jobs for a day", async () => {
  const jobs = Array.from({ length: 10_000 }, (_, data) => ({ id: `order-${data}`, data }));
  void queue.work(() => undefined, { concurrency: 100 });
  await queue.enqueueMany(jobs);
  await queue.result("order-9999");
  await db.advance(60_000);

  const again = await queue.enqueueMany(jobs);

  expect(new Set(again.map(({ state }) => state))).toEqual(new Set(["done"]));
});

test("an id is free when its finished job is not kept any more", async () => {
  await queue.configure({ keep: { ageMs: 30_000 } });
  record();
  await queue.enqueue(ORDER, ID);
  await db.advance(45_000);

  expect(await queue.enqueue(OTHER, ID)).toMatchObject({ status: "added" });
});

test("a message is a repeat only if it comes from the same topic", async () => {
  for (const topic of ["placed", "paid"]) await db.topic(topic).subscribe("q");
  await queue.configure({ maxWaiting: 1 });
  await db.topic("placed").publish(ORDER, ID);
  for (const topic of ["placed", "paid"]) await db.topic(topic).subscribe("late");

  await expect(db.topic("paid").publish(ORDER, ID)).rejects.toThrow("another topic");
  await expect(db.topic("placed").publish(OTHER, ID)).rejects.toMatchObject(IN_USE);
  await expect(queue.enqueue(ORDER, ID)).rejects.toMatchObject(IN_USE);
  expect(await db.queue("late").status()).toMatchObject({ waiting: 0 });

  expect(await db.topic("placed").publish(ORDER, ID)).toMatchObject({ status: "added" });
  expect(await db.topic("placed").publish(ORDER, ID)).toMatchObject({ status: "exists" });
  for (const name of ["q", "late"])
    expect(await db.queue(name).status()).toMatchObject({ waiting: 1 });
});

test.each<[string, Parameters<Queue["work"]>[0]]>([
  ["enqueue", (_, tx) => void tx.enqueue("q", ORDER, ID)],
  ["publish", (_, tx) => void tx.publish("t", ORDER, ID)],
  ["a command", (_, tx) => tx.use(shop).order(ORDER)],
  [
    "a step",
    workflow((_, flow) => flow.step("s", (s) => s.tx.enqueue("q", ORDER, ID), { maxAttempts: 1 })),
  ],
])("a job cannot add its own id with %s", async (_, handler) => {
  await db.topic("t").subscribe("q");
  void queue.work(handler);
  await queue.enqueue(ORDER, { ...ID, maxAttempts: 1 });

  await expect(queue.result(ID.id)).rejects.toThrow("use job.retryAfter");
});

test.each(["cancel", "delete"] as const)(
  "after %s, the id of a running job is refused until the job has ended, and is free then",
  async (method) => {
    const attempts = record(() => released);
    await queue.enqueue(ORDER, ID);
    await db.advance(100);
    await queue[method](ID.id);

    await expect(queue.enqueue(ORDER, ID)).rejects.toThrow("has not ended");
    release();
    await db.advance(100);

    expect(await queue.enqueue(ORDER, ID)).toMatchObject({ status: "added" });
    await queue.result(ID.id);
    expect(new Set(attempts.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(2);
    expect(await queue.enqueue(ORDER, ID)).toMatchObject({ status: "exists", state: "done" });
  },
);

test("a cancelled workflow frees its id when its steps are undone", async () => {
  const waiting = workflow(async (_, flow) => {
    await flow.step("charge", () => 1, { undo: () => released });
    await flow.sleep("wait", HOUR);
  });
  void queue.work(waiting);
  await queue.enqueue(ORDER, ID);
  await db.advance(10_000);
  await queue.cancel(ID.id);
  await db.advance(100);

  await expect(queue.enqueue(ORDER, ID)).rejects.toMatchObject(IN_USE);
  release();
  await expect(queue.result(ID.id)).rejects.toThrow("was undone");

  expect(await queue.enqueue(OTHER, ID)).toMatchObject({ status: "added" });
});

describe("replace", () => {
  const REPLACE = { key: "document", replace: true };

  test("a job that has not started gets the new data and keeps its id and its place, also in a full queue (bullmq#1287)", async () => {
    await queue.configure({ maxWaiting: 2 });
    const { id } = await queue.enqueue(1, REPLACE);
    await queue.enqueue("other");

    expect(await queue.enqueue(2, REPLACE)).toMatchObject({ id, status: "replaced" });
    await db.transaction((tx) => tx.enqueue("q", 3, REPLACE));

    const attempts = record();
    await db.advance(1_000);
    expect(dataOf(attempts)).toEqual([3, "other"]);
  });

  test("each change moves the time of a delayed job", async () => {
    const attempts = record();
    for (const version of [1, 2, 3]) {
      await queue.enqueue(version, { ...REPLACE, delayMs: 1_000 });
      await db.advance(700);
    }
    expect(attempts).toEqual([]);
    await db.advance(700);
    expect(dataOf(attempts)).toEqual([3]);
  });

  test.each<[string, (job: Job) => unknown, readonly number[]]>([
    ["runs", () => released, [1, 3]],
    [
      "waits for a retry",
      ({ attempt, data }) => data === 1 && attempt === 1 && Promise.reject(new Error("no")),
      [1, 1, 3],
    ],
    ["is a dead letter", (job) => job.data === 1 && job.deadLetter("no"), [1, 3]],
    ["has finished", () => undefined, [1, 3]],
    ["has postponed itself", (job) => job.data === 1 && job.retryAfter(HOUR), [1, 3]],
  ])(
    "the last change runs last with its own idempotency key if the job before it %s",
    async (_, handle, expected) => {
      const attempts = record(handle);
      await queue.enqueue(1, REPLACE);
      await db.advance(100);

      await queue.enqueueMany([2, 3].map((data) => ({ data, ...REPLACE })));
      release();
      await db.advance(5_000);

      expect(dataOf(attempts)).toEqual(expected);
      expect(attempts.at(-1)?.idempotencyKey).not.toBe(attempts[0]?.idempotencyKey);
    },
  );

  test("a job without replace is neither replaced nor overtaken", async () => {
    await queue.enqueue("save 1", REPLACE);
    await queue.enqueue("print", { key: REPLACE.key });
    for (const data of ["save 2", "save 3"]) await queue.enqueue(data, REPLACE);

    const attempts = record();
    await db.advance(1_000);
    expect(dataOf(attempts)).toEqual(["save 1", "print", "save 3"]);
  });

  test.each<[string, () => Promise<unknown>]>([
    ["a job without replace", () => queue.enqueue("other", { key: REPLACE.key })],
    ["a dead letter that is redriven", () => queue.redrive()],
  ])(
    "a delayed change does not run after the last one if %s comes between them",
    async (_, comeBetween) => {
      const attempts = record((job) => attempts.length === 1 && job.deadLetter("no"));
      await queue.enqueue("other", { key: REPLACE.key });
      await db.advance(100);

      await queue.enqueue("old", { ...REPLACE, delayMs: 5_000 });
      await comeBetween();
      await queue.enqueue("new", REPLACE);
      await db.advance(10_000);

      expect(dataOf(attempts)).toEqual(["other", "other", "new"]);
    },
  );

  test.each([
    ["is done", 0, ["v1", "v2"]],
    ["is delayed", HOUR, ["v1"]],
  ])("redrive skips and names a dead letter whose successor %s", async (_, delayMs, runs) => {
    const attempts = record((job) => job.data === "v1" && job.deadLetter("no"));
    const { id } = await queue.enqueue("v1", REPLACE);
    await db.advance(100);
    await queue.enqueue("v2", { ...REPLACE, delayMs });
    await db.advance(100);

    for (const options of [{}, { id }])
      expect(await queue.redrive(options)).toEqual({ redriven: 0, replaced: [id] });

    await db.advance(100);
    expect(dataOf(attempts)).toEqual(runs);
    expect(await queue.get(id)).toMatchObject({ state: "dead" });
  });

  test("only the newest version is redriven, also if it came while the older one ran", async () => {
    const attempts = record(async (job) => {
      if (attempts.length === 1) await queue.enqueue("v2", REPLACE);
      job.deadLetter("no");
    });
    const { id } = await queue.enqueue("v1", REPLACE);
    await db.advance(100);

    expect(await queue.redrive()).toEqual({ redriven: 1, replaced: [id] });
    await db.advance(100);
    await queue.delete(id);
    expect(await queue.redrive()).toEqual({ redriven: 1, replaced: [] });

    await db.advance(100);
    expect(dataOf(attempts)).toEqual(["v1", "v2", "v2", "v2"]);
  });

  test("a replaced workflow whose undo has failed is redriven, and only undone", async () => {
    const calls: string[] = [];
    let isDown = true;
    const undo = () => (isDown ? Promise.reject(new Error("down")) : void calls.push("refund"));
    await queue.configure({ maxAttempts: 1 });
    void queue.work(
      workflow(async (version, flow) => {
        await flow.step("charge", () => void calls.push("charge"), { undo });
        if (version === "v1") flow.fail("no");
      }),
    );
    for (const version of ["v1", "v2"]) {
      await queue.enqueue(version, REPLACE);
      await db.advance(HOUR);
    }
    isDown = false;

    expect(await queue.redrive()).toEqual({ redriven: 1, replaced: [] });

    await db.advance(100);
    expect(calls).toEqual(["charge", "charge", "refund"]);
  });

  test.each([{ replace: true }, { ...REPLACE, ...ID }])(
    "the options %o are refused",
    async (options) => {
      await expect(queue.enqueue(1, options)).rejects.toThrow("needs a key, and cannot have an id");
    },
  );
});
