/** Tests of workflows whose code changes, and of jobs that need another release. */

import { readFileSync } from "node:fs";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { defineModule, defineQueue, RaftError, table, workflow } from "../../../../src/index.ts";
import type { Flow, JobHandler, JobWrites, Module, Queue } from "../../../../src/index.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { migrationMarkOf, releaseOf } from "../../../../src/store/releases/protocol.ts";
import { notYet, notYetError } from "../../../../src/store/modules/protocol/module-calls.ts";
import { testCluster, type TestCluster } from "../../../../src/store/testing/index.ts";

const HOUR_MS = 3_600_000;

function readInvalidRow(): never {
  throw new RaftError("RAFT_VERSION_MISMATCH", "the row does not fit");
}

const tables = { users: table<{ mail: string }>() };
const shop = defineModule("shop", { tables, commands: { readInvalidRow } });
const nextShop = defineModule("shop", { tables, commands: { book: () => "booked" } });

const migrated = defineModule("shop", {
  tables: { users: tables.users.migrate("same", (row: { mail: string }) => row) },
  commands: {},
});

let db: TestCluster;
let queue: Queue;
/** The steps note their actions here. */
let log: unknown[];
let stop: () => Promise<void>;

beforeEach(async () => {
  [log, stop] = [[], async () => undefined];
  vi.spyOn(console, "warn").mockImplementation(() => undefined);
  db = await testCluster({ modules: [shop], handlerWaitMs: 0 });
  queue = db.queue("q");
  await queue.enqueue(null, { id: "a", key: "k" });
});

afterEach(async () => {
  await db.close();
  vi.restoreAllMocks();
});

async function addWorker(
  handler: JobHandler,
  module?: Module,
  wrapsWorkflow = false,
): Promise<void> {
  const release = module && releaseOf([module]);
  partsOf(db).leases.calls.release = () =>
    release && { id: release.id, migrations: migrationMarkOf(release) };
  const stopping = new AbortController();
  const working = queue.work(handler, { signal: stopping.signal, wrapsWorkflow });
  stop = () => (stopping.abort(), working);
  await db.advance(10);
}

/** Replaces the last worker. */
async function deploy(main: (flow: Flow) => unknown): Promise<void> {
  await stop();
  await addWorker(workflow((_, flow) => main(flow as Flow)));
}

async function go(): Promise<void> {
  expect(await queue.send("a", "go", 1)).toBe(true);
  await db.advance(10);
}

const note = (text: string) => () => void log.push(text);
const step = (flow: Flow, name: string) => flow.step(name, note(name));
const pay = (flow: Flow) => flow.step("pay", note("pay"), { undo: note("refund") });
const thenWait = (first: (flow: Flow) => unknown) => async (flow: Flow) => {
  await first(flow);
  return flow.receive("go");
};
const expectParked = async (text: string) =>
  expect(await queue.get("a")).toMatchObject({
    state: "parked",
    attempts: 0,
    failures: [],
    error: expect.stringContaining(text),
  });

const charge = (flow: Flow) => step(flow, "charge");
const child = (name: string) => (flow: Flow) => flow.child(name, "cards", null);
const flaky = (): unknown => log.push("try") > 1 || JSON.parse("");
const loop = (body: (flow: Flow) => unknown) => async (flow: Flow) => {
  for (let round = 0; round < 3; round += 1) await thenWait(body)(flow);
};
const ship = () => (log.push("ship"), db.use(nextShop, { timeoutMs: 500 }).book());

const payByChild = (flow: Flow) => flow.child("pay", "cards", null, { undo: note("refund") });

describe("a workflow that does not match its journal is parked", () => {
  test.each<[string, (flow: Flow) => unknown, (flow: Flow) => unknown, string]>([
    ["a renamed child", child("charge"), child("pay"), "pay"],
    ["a step that has become a child", charge, child("charge"), "charge-2"],
    ["a renamed step", charge, pay, "pay"],
    ["a dropped step", charge, () => undefined, "go"],
    ["an inserted sleep", charge, (flow) => flow.sleep("nap", 1).then(() => charge(flow)), "nap"],
    ["new branches", charge, (flow) => Promise.all([step(flow, "x"), step(flow, "y")]), "x"],
    ["a failure", charge, (flow) => flow.fail("no"), "end"],
    ["a restart", charge, (flow) => flow.restart(null), "end"],
  ])("%s does not charge again, and the old code goes on", async (_, old, edited, name) => {
    void db.queue("cards").work(note("charge"));
    await deploy(thenWait(old));
    await deploy(thenWait(edited));

    await go();
    await db.advance(HOUR_MS);

    await expectParked(`flow.ran("charge", { insteadOf: "${name}" })`);
    await deploy(thenWait(old));
    expect(await queue.get("a")).toMatchObject({ state: "done", result: 1, error: undefined });
    expect(log).toEqual(["charge"]);
  });

  test("an appended step runs, and a rollback parks the workflow that has recorded it", async () => {
    await deploy(thenWait(charge));
    await deploy(thenWait((flow) => thenWait(charge)(flow).then(() => step(flow, "mail"))));
    await go();

    await deploy(thenWait(charge));
    await go();

    await expectParked('recorded the step "mail"');
    expect(log).toEqual(["charge", "mail"]);
  });

  test("a bug fails the attempt, and starts no step", async () => {
    await deploy(thenWait(charge));
    await deploy((flow) => [step(flow, "new"), JSON.parse("")]);

    await go();

    expect(await queue.get("a")).toMatchObject({ state: "delayed", attempts: 1 });
    expect(log).toEqual(["charge"]);
  });

  test("unchanged code is not parked after redrive, although it has waited after an error", async () => {
    await deploy((flow) =>
      flow.step("flaky", flaky, { maxAttempts: 1 }).catch(async (error: unknown) => {
        await flow.sleep("grace", 1);
        throw error;
      }),
    );
    await expect(queue.result("a")).rejects.toThrow("dead letter");

    await queue.redrive();

    expect(await queue.result("a")).toBe(true);
  });

  test("a parked workflow can be cancelled", async () => {
    await deploy(thenWait((flow) => pay(flow).then(() => charge(flow))));
    await deploy(thenWait(pay));
    await go();
    await expectParked('"charge"');

    await queue.cancel("a");

    await expect(queue.result("a")).rejects.toThrow("was undone");
    expect(log).toEqual(["pay", "charge", "refund"]);
  });

  test.each<[string, (flow: Flow) => unknown, (flow: Flow) => unknown]>([
    ["step", pay, child("pay")],
    ["child", payByChild, (flow) => step(flow, "pay")],
  ])("the undo of a %s is not skipped if another kind has its name", async (kind, old, edited) => {
    void db.queue("cards").work(note("pay"));
    await deploy(thenWait(old));
    await deploy(thenWait(edited));

    await queue.cancel("a");
    await db.advance(10);

    await expectParked(`recorded the ${kind} "pay"`);
    await deploy(thenWait(old));
    expect(log).toEqual(["pay", "refund"]);
  });

  test("a cancelled workflow waits for code that reaches its undo", async () => {
    await deploy(thenWait(pay));
    await deploy((flow) => step(flow, "fraud").then(() => pay(flow)));
    await queue.cancel("a");
    await db.advance(10);
    await expectParked('flow.ran("pay", { insteadOf: "fraud" })');

    await deploy(async (flow) => {
      if (!flow.ran("pay", { insteadOf: "fraud" })) await step(flow, "fraud");
      await pay(flow);
    });

    await expect(queue.result("a")).rejects.toThrow("was undone: the job was cancelled");
    expect(log).toEqual(["pay", "refund"]);
  });
});

test("each of ten workers tries a parked workflow once, and signals do not wake it", async () => {
  await deploy(thenWait(charge));
  await stop();
  const tries: number[] = [];
  for (let worker = 0; worker < 9; worker += 1) {
    await addWorker(workflow(() => tries.push(worker)));
    if (worker > 4) await go();
  }
  await db.advance(HOUR_MS);

  await addWorker(workflow((_, flow) => thenWait(charge)(flow as Flow)));

  expect(await queue.get("a")).toMatchObject({ state: "done" });
  expect(tries.toSorted((left, right) => left - right)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8]);
});

describe("flow.ran keeps the old path", () => {
  test("an inserted step runs only in later rounds of a loop, which repairs a parked workflow", async () => {
    await deploy(loop((flow) => step(flow, "ship")));
    await deploy(loop((flow) => step(flow, "fraud").then(() => step(flow, "ship"))));
    await go();
    const guide = new URL("../../../../docs/guides/workflows.md", import.meta.url);
    expect(readFileSync(guide, "utf8")).toContain(`\n${(await queue.get("a"))?.error}\n`);

    await deploy(
      loop(async (flow) => {
        if (!flow.ran("ship", { insteadOf: "fraud" })) await step(flow, "fraud");
        await step(flow, "ship");
      }),
    );
    await go();
    await go();

    expect(await queue.get("a")).toMatchObject({ state: "done" });
    expect(log).toEqual(["ship", "fraud", "ship", "fraud", "ship"]);
  });

  test.each([
    ["replaced by a child", "pay", child("pay"), ["charge", "card", "card"]],
    ["dropped", "go", () => undefined, ["charge"]],
  ])("a step is %s", async (_, insteadOf, next, expected) => {
    void db.queue("cards").work(note("card"));
    await deploy(loop(charge));

    await deploy(loop((flow) => (flow.ran("charge", { insteadOf }) ? charge(flow) : next(flow))));
    for (let round = 0; round < 3; round += 1) await go();

    expect(await queue.get("a")).toMatchObject({ state: "done" });
    expect(log).toEqual(expected);
  });

  test("the two names must differ", async () => {
    await deploy((flow) => flow.ran("x", { insteadOf: "x" }));

    expect(await queue.get("a")).toMatchObject({
      error: expect.stringContaining("two different names"),
    });
  });
});

describe("a job or a step that needs another release is parked", () => {
  test("a canary's step that calls a new command is not repeated or refunded until its release is active", async () => {
    await db.deploy([nextShop], { members: 1 });
    await deploy((flow) => pay(flow).then(() => flow.step("ship", ship)));

    await db.advance(HOUR_MS);

    await expectParked('the step "ship" runs again after');
    expect(log).toEqual(["pay", "ship"]);
    await db.deploy([nextShop]);
    expect(await queue.result("a")).toBe("booked");
    expect(log).toEqual(["pay", "ship", "ship"]);
  });

  test("another worker gets the job only when the canary is withdrawn", async () => {
    await addWorker(ship);
    const withdraw = stop;
    await addWorker(({ attempt }) => attempt);
    await db.advance(HOUR_MS);
    await expectParked("shop.book");

    await withdraw();

    expect(await queue.result("a")).toBe(1);
    expect(log).toEqual(["ship"]);
  });

  test.each<[string, JobHandler]>([
    ["a handler", readInvalidRow],
    [
      "a cause",
      () => Promise.reject(new Error("x", { cause: notYetError(notYet("index", "does not fit")) })),
    ],
    ["the command of a job", (_, tx) => tx.use(shop).readInvalidRow()],
    [
      "the command of a step",
      workflow((_, flow) => flow.step("s", ({ tx }) => tx.use(shop).readInvalidRow())),
    ],
  ])("the error of %s parks the job with its key, and redrive runs it once", async (_, handler) => {
    await queue.enqueue(null, { id: "b", key: "k" });
    await db.advance(10);
    await addWorker((job, tx) => (log.push(job.id), handler(job, tx)), undefined, true);

    await queue.redrive();
    await db.advance(HOUR_MS);

    await expectParked("does not fit");
    expect(log).toEqual(["a", "a"]);
    expect(await queue.status()).toMatchObject({ parked: 1, waiting: 1, delayed: 0 });
    expect((await queue.list({ state: "parked" })).jobs).toMatchObject([{ id: "a" }]);
  });

  test("a job whose writes need a migration goes on when that has begun", async () => {
    await addWorker((_, tx) => tx.table(db.table(migrated, "users")).put("ann", { mail: "a" }));
    await expectParked("migration");

    await db.deploy([migrated]);

    await queue.result("a");
    expect(await queue.get("a")).toMatchObject({ state: "done", attempts: 1 });
  });

  test.each([{}, { attemptTimeoutMs: 1000 }])(
    "a step with %o that awaits a parked one keeps its attempt",
    async (options) => {
      const main = (first: () => unknown) => (flow: Flow) => {
        const result = flow.step("a", first);
        return flow.step(
          "b",
          ({ attempt }) => result.finally(note("b")).then(() => attempt),
          options,
        );
      };
      await deploy(main(readInvalidRow));

      await db.advance(61_000);

      await expectParked('the step "a"');
      expect(log).toEqual(["b"]);
      await deploy(main(note("a")));
      expect(await queue.result("a")).toBe(1);
    },
  );

  test.each<[string, (flow: Flow) => unknown]>([
    ["a step", (flow) => flow.step("no", ({ fail }) => fail("no"))],
    ["flow.fail before it", async (flow) => flow.fail("no")],
    ["flow.fail after it", (flow) => flow.step("ask", () => 1).then(() => flow.fail("no"))],
  ])("a parked step does not delay the undo that %s causes", async (_, fail) => {
    await deploy(async (flow) => {
      await pay(flow);
      await Promise.all([flow.step("a", readInvalidRow), fail(flow)]);
    });

    expect(log).toEqual(["pay", "refund"]);
  });

  test("a job with a single attempt fails instead", async () => {
    await queue.configure({ maxAttempts: 1 });

    await addWorker((_, tx) => tx.use(shop).readInvalidRow());

    expect(await queue.get("a")).toMatchObject({ state: "dead" });
  });

  test.each(["expiry", "leader"] as const)(
    "a wait for the %s is retried as usual",
    async (reason) => {
      await addWorker(() => Promise.reject(notYetError(notYet(reason, "later"))));

      expect(await queue.get("a")).toMatchObject({ state: "delayed", attempts: 1 });
    },
  );
});

const putWith =
  (module: typeof shop | typeof migrated, name: string): JobHandler =>
  (_, tx) => {
    log.push(name);
    tx.table(db.table(module, "users")).put("ann", { mail: name });
  };

describe("a worker with the active release takes what another release has parked", () => {
  test("a job that an old worker parks after the switch goes to a new worker", async () => {
    await db.deploy([migrated]);
    await db.advance(10);
    await addWorker(putWith(shop, "old"), shop);
    await addWorker(putWith(shop, "also old"), shop);
    await expectParked("migration");

    await addWorker(putWith(migrated, "new"), migrated);

    expect(await queue.get("a")).toMatchObject({ state: "done", attempts: 1 });
    expect(log).toEqual(["old", "new"]);
  });

  test("a job that the active release parks, too, goes to no further worker", async () => {
    for (const module of [nextShop, shop, shop, nextShop])
      await addWorker(() => (log.push(module), readInvalidRow()), module);

    expect(log).toEqual([nextShop, shop]);
  });

  test("a workflow that only its canaries can replay waits for their release", async () => {
    const [next, old]: [JobHandler, JobHandler] = [
      workflow((_, flow) => flow.step("ship", ship)),
      workflow(note("old")),
    ];
    for (const module of [nextShop, nextShop, shop, shop])
      await addWorker(module === shop ? old : next, module);
    await db.advance(HOUR_MS);
    expect(log).toEqual(["ship", "old", "old"]);

    await db.deploy([nextShop]);

    expect(await queue.result("a")).toBe("booked");
  });
});

const readerWith = (schema: z.ZodType) =>
  defineModule("shop", {
    tables: { users: table(schema as z.ZodString) },
    commands: { read: ({ users }) => users.get("ann") },
  });
const [narrow, wide] = [readerWith(z.enum(["free"])), readerWith(z.enum(["free", "pro"]))];

test.each<[string, JobHandler]>([
  ["a call", () => db.use(wide).read()],
  ["tx.use", (_, tx) => tx.use(wide).read()],
  ["a step", workflow((_, flow) => flow.step("s", ({ tx }) => tx.use(wide).read()))],
])(
  "a rollout that only changes a schema wakes the job if %s has met an invalid row",
  async (_, handler) => {
    await db.deploy([narrow]);
    await db.table(wide, "users").put("ann", "pro");
    await addWorker(handler);
    await expectParked("does not fit its schema");

    await db.deploy([wide]);
    await db.advance(10);

    expect(await queue.get("a")).toMatchObject({ state: "done", attempts: 1 });
  },
);

test.each<[string, (flow: Flow) => Promise<unknown>]>([
  ["a postponed step", (flow) => flow.step("poll", ({ retryAfter }) => retryAfter(1000))],
  ["a parked step", (flow) => flow.step("read", readInvalidRow)],
  ["a signal", (flow) => flow.receive("go")],
  ["a child", child("charge")],
])("a step that awaits %s does not keep a failed workflow from its undo", async (_, ask) => {
  await deploy(async (flow) => {
    await pay(flow);
    const sibling = ask(flow);
    await Promise.all([flow.step("use", () => sibling), flow.step("no", ({ fail }) => fail("no"))]);
  });

  expect(log).toEqual(["pay", "refund"]);
});

const removeWith = (module: typeof shop | typeof migrated) => {
  const users = db.table(module, "users");
  return thenWait((flow) =>
    flow.step("remove", ({ tx }) => (tx.table(users).delete("ann"), { mail: "a" }), {
      revertWrites: ({ tx }, row) => tx.table(users).put("ann", row),
    }),
  );
};

describe("an undo writes no row back across a migration", () => {
  test("the job becomes a dead letter that names the remedy", async () => {
    await deploy(removeWith(shop));
    await db.deploy([migrated]);
    await deploy(removeWith(migrated));

    await queue.cancel("a");

    await expect(queue.result("a")).rejects.toThrow(
      /dead letter.*"remove".*migration "same".*redrive/,
    );
    expect((await db.get("shop/users/ann")).value).toBeUndefined();
  });

  test("a step that has run after the migration is reverted", async () => {
    await db.deploy([migrated]);
    await deploy(removeWith(migrated));

    await queue.cancel("a");

    await expect(queue.result("a")).rejects.toThrow("was undone");
    expect((await db.get("shop/users/ann")).value).toEqual({ mail: "a" });
  });
});

test("a parked occurrence of a cron job holds back the next ones, and goes on with its release", async () => {
  void db.cron("report", { everyMs: 60_000 }, ship);
  await db.advance(300_000);
  expect(await db.queue("cron/report").status()).toMatchObject({ parked: 1, waiting: 0, dead: 0 });
  expect(log).toHaveLength(1);

  await db.deploy([nextShop]);
  await db.advance(60_000);

  expect(await db.queue("cron/report").status()).toMatchObject({ parked: 0, finished: 2 });
});

const withMove = (after: (flow: Flow, isOld: boolean) => unknown) => async (flow: Flow) => {
  const isOld = flow.ran("charge", { insteadOf: "go" });
  if (isOld) await charge(flow);
  await flow.receive("go");
  await step(flow, "pack");
  await after(flow, isOld);
};
const chargeAgain = (flow: Flow) =>
  step(flow, flow.ran("charge", { insteadOf: "charge-2" }) ? "charge" : "charge-2");

describe("a step that runs before a wait on the old path, and again after it", () => {
  test.each([1000, HOUR_MS])("does not fail a step that awaits it for %d ms", async (timeoutMs) => {
    await deploy(thenWait(charge));
    await deploy((flow) => {
      const moved = withMove(charge)(flow);
      return flow.step("outer", () => moved, { attemptTimeoutMs: timeoutMs, maxAttempts: 1 });
    });

    await go();
    await db.advance(HOUR_MS / 10);

    await expectParked('"charge" again');
    expect((await queue.get("a"))?.steps?.filter(({ failures }) => failures > 0)).toEqual([]);
  });

  test.each<[string, Parameters<typeof withMove>[0], readonly string[]]>([
    ["a guard at both places", (flow, isOld) => isOld || charge(flow), []],
    ["a name of its own", chargeAgain, ["charge-2"]],
  ])("is parked until it has %s", async (_, repaired, rest) => {
    await deploy(thenWait(charge));
    await deploy(withMove((flow) => flow.step("charge", note("charge"), { undo: note("refund") })));

    await go();

    await expectParked('would run the step "charge" again');
    await deploy(withMove(repaired));
    expect(await queue.get("a")).toMatchObject({ state: "done" });
    expect(log).toEqual(["charge", "pack", ...rest]);
  });
});

describe("a journal protects its job from a plain handler", () => {
  const order: JobHandler = workflow((_, flow) => thenWait(pay)(flow as Flow));
  const wrapped: JobHandler = (job, tx) => order(job, tx);

  test.each([
    ["wakes", go, ["pay"]],
    ["is cancelled", () => queue.cancel("a"), ["pay", "refund"]],
  ])("a workflow that %s after a rollback waits for its code", async (_, wake, expected) => {
    await addWorker(wrapped, undefined, true);
    await stop();
    await addWorker(note("pay again"));

    await wake();
    await db.advance(10);

    await expectParked("deploy the workflow");
    await addWorker(order);
    expect(await queue.status()).toMatchObject({ parked: 0, dead: 0 });
    expect(log).toEqual(expected);
  });

  test("a signal alone does not park a plain job", async () => {
    await go();

    await addWorker(() => 1);

    expect(await queue.result("a")).toBe(1);
  });

  test.each(["new", "started"])("a %s job waits until a wrapper has its option", async (kind) => {
    if (kind === "started") await addWorker(order).then(() => stop());
    await go();

    await addWorker(wrapped);

    await expectParked("wrapsWorkflow: true");
    expect(log).toEqual(kind === "new" ? [] : ["pay"]);
    await addWorker(wrapped, undefined, true);
    expect([await queue.result("a"), log]).toEqual([1, ["pay"]]);
  });

  test("a wrapper that skips its workflow does not end the job", async () => {
    await addWorker(order);
    await stop();
    await addWorker(() => 1, undefined, true);

    await go();

    await expectParked("only after redrive");
    await stop();
    await addWorker(order);
    await queue.redrive();
    expect(await queue.result("a")).toBe(1);
  });
});

test("jobs with one attempt wait for a schema that accepts them, and the queue goes on", async () => {
  await queue.configure({ maxAttempts: 1, maxDeadLetters: 1 });
  const strict = db.queue(defineQueue("q", z.string()));
  void strict.work(({ data }) => data);

  expect(await strict.result((await strict.enqueue("new")).id)).toBe("new");

  await expectParked("deploy a schema that accepts it");
  void db.queue(defineQueue("q", z.string().nullable())).work(() => 1);
  expect(await queue.result("a")).toBe(1);
});

test("a job that no schema accepts can be deleted, which frees its key", async () => {
  const strict = db.queue(defineQueue("q", z.string()));
  void strict.work(({ data }) => data);
  const { id } = await strict.enqueue("next", { key: "k" });
  await db.advance(10);
  await expectParked("or delete the job");
  expect(await strict.get(id)).toMatchObject({ attempts: 0 });

  await queue.delete("a");

  expect(await strict.result(id)).toBe("next");
});

const mail = () => (log.push("mail"), readInvalidRow());

test.each<[string, JobHandler, number]>([
  ["job", mail, 2],
  ["step", workflow((_, flow) => flow.step("s", mail, { maxAttempts: 3 })), 3],
])(
  "a parked %s that has run as often as it has attempts waits for redrive",
  async (_, handler, runs) => {
    await queue.configure({ maxAttempts: 2 });

    for (let round = 0; round < 5; round += 1) await addWorker(handler).then(() => stop());
    await addWorker(handler, shop);

    await expectParked("only after redrive");
    expect(log).toHaveLength(runs);
    await queue.redrive();
    await db.advance(10);
    expect(log).toHaveLength(runs + 1);
  },
);

test("a worker with other migrations gets no job while a fitting one is busy, but after the switch", async () => {
  await addWorker(() => new Promise(() => undefined), shop);
  await addWorker(note("new"), migrated);
  for (let count = 0; count < 10; count += 1) await queue.enqueue(null);
  await db.advance(5000);
  expect(log).toEqual([]);

  await db.deploy([migrated]);
  await db.advance(10);

  expect(log).toEqual(["new"]);
});

test.each([
  ["accepts", z.object({ mail: z.string() })],
  ["refuses", z.object({ mail: z.string().min(2) })],
])(
  "refunds run if a migrated table %s an old row, and redrive reverts the rest in order",
  async (_, schema) => {
    const next = defineModule("shop", {
      tables: {
        users: table(schema).migrate("twice", (row: { mail: string }) => ({
          mail: row.mail.repeat(2),
        })),
      },
      commands: {
        restore: ({ users }, text: string) => users.set("ann", { mail: text.repeat(2) }),
      },
    });
    const orderWith = (module: Module, isRepaired = false) =>
      thenWait(async (flow) => {
        const users = db.table(module as typeof shop, "users");
        await pay(flow);
        await flow.step("add", ({ tx }) => tx.table(users).put("ann", { mail: "a" }), {
          revertWrites: ({ tx }) => tx.table(users).delete("ann"),
        });
        await flow.step(
          "edit",
          ({ tx }) => (tx.table(users).put("ann", { mail: "b" }), { mail: "a" }),
          {
            revertWrites: ({ tx }, row) =>
              isRepaired
                ? (log.push("restore"), tx.use(next).restore(row.mail))
                : tx.table(users).put("ann", row),
            undo: note("tell"),
          },
        );
      });
    await deploy(orderWith(shop));
    await db.deploy([next]);
    await deploy(orderWith(next));

    await queue.cancel("a");

    await expect(queue.result("a")).rejects.toThrow(/dead letter.*"edit".*command.*redrive/);
    expect(log).toEqual(["pay", "tell", "refund"]);
    expect((await db.get("shop/users/ann")).value).toEqual({ mail: "bb" });
    await deploy(orderWith(next, true));
    await queue.redrive();
    await expect(queue.result("a")).rejects.toThrow("was undone");
    expect(log).toEqual(["pay", "tell", "refund", "restore"]);
    expect((await db.get("shop/users/ann")).value).toBeUndefined();
  },
);

test.each([
  ["before work", 0],
  ["in the handler", 1],
])(
  "a worker without a member stands back if it opens a table with other migrations %s",
  async (_, wasted) => {
    for (const module of [shop, migrated] as (typeof shop)[]) {
      const client = db.connect();
      if (wasted === 0) client.table(module, "users");
      void client.queue("q").work(({ id }, tx) => {
        log.push(module === shop ? "old" : "new");
        tx.table(client.table(module, "users")).put(id, { mail: id });
      });
      await db.advance(10);
    }

    for (let count = 0; count < 6; count += 1) await queue.enqueue(null).then(() => db.advance(10));

    expect(log.filter((each) => each === "new")).toHaveLength(wasted);
    expect(log).toHaveLength(7);
  },
);

describe("a step writes no row back across a migration", () => {
  type Order = { readonly euros?: number; readonly cents?: number };
  const toCents = (order: Order): Order => ({ cents: order.cents ?? 100 * (order.euros ?? 0) });
  const tillWith = (isNew: boolean) => {
    const orders = table<Order>();
    return defineModule("till", {
      tables: { orders: isNew ? orders.migrate("cents", toCents) : orders, notes: table<Order>() },
      commands: { save: (all, order: Order) => all.orders.set("o", toCents(order)) },
      queries: { order: (all) => all.orders.get("o") },
    });
  };
  let till = tillWith(false);
  const orders = () => db.table(till, "orders");
  type Read = () => Promise<Order | undefined>;
  type Write = (tx: JobWrites, order: Order) => unknown;
  const get: Read = async () => (await orders().get("o")).value;
  const put: Write = (tx, order) => tx.table(orders()).put("o", order);
  const flowOf = (read: Read, write: Write, maxAttempts?: number) => async (flow: Flow) => {
    const order = await flow.step("read", () => Promise.resolve().then(read));
    await flow.receive("go");
    await flow.step("write", ({ tx }) => write(tx, order ?? { cents: 700 }), { maxAttempts });
  };

  /** Runs the first step before the migration, and the second one after it. */
  async function sleepThrough(main: (flow: Flow) => unknown): Promise<void> {
    await db.deploy([shop, (till = tillWith(false))]);
    await orders().put("o", { euros: 7 });
    await db.table(till, "notes").put("n", { cents: 700 });
    await deploy(main);
    await db.deploy([shop, (till = tillWith(true))]);
    await deploy(main);
    await go();
  }

  test.each<[string, Read, Write, number?]>([
    ["get and tx", get, put],
    ["a single attempt", get, put, 1],
    ["a range", async () => (await orders().range()).entries[0]?.value, put],
    ["a scan", async () => (await orders().scan().next()).value?.value, put],
    ["a query", () => db.use(till).order(), put],
    ["a direct put", get, (_, order) => orders().put("o", order).catch(String)],
    ["compareAndSet", get, (_, order) => orders().compareAndSet("p", { type: "absent" }, order)],
    [
      "transactions",
      () => db.transaction((tx) => tx.table(orders()).get("o")),
      (_, order) => db.transaction((tx) => tx.table(orders()).put("o", order)),
    ],
  ])("the workflow is parked with %s", async (_, read, write, maxAttempts) => {
    await sleepThrough(flowOf(read, write, maxAttempts));

    await expectParked('the step "read" has read the table till/orders with 0 migrations');
    expect((await orders().range()).entries).toMatchObject([{ value: { cents: 700 } }]);
  });

  test.each<[string, Read, Write]>([
    ["has read another table", async () => (await db.table(till, "notes").get("n")).value, put],
    ["writes another table", get, (tx, order) => tx.table(db.table(till, "notes")).put("n", order)],
    ["has kept nothing of the row", () => get().then(() => undefined), put],
    ["deletes a row", get, (tx) => tx.table(orders()).delete("p")],
  ])("a workflow goes on if it %s", async (_, read, write) => {
    await sleepThrough(flowOf(read, write));

    expect(await queue.get("a")).toMatchObject({ state: "done" });
  });

  test("a read of other code during a step does not count", async () => {
    let onStep: (() => void) | undefined;
    const other = new Promise<void>((resolve) => (onStep = resolve)).then(get);

    await sleepThrough(flowOf(() => (onStep?.(), other.then(() => ({ cents: 1 }))), put));

    expect(await queue.get("a")).toMatchObject({ state: "done" });
  });

  test("the workflow goes on with a command that converts the row, as its error advises", async () => {
    await sleepThrough(flowOf(get, put));
    await expectParked("write the row in a command that converts it");
    await orders().delete("o");

    await deploy(flowOf(get, (tx, order) => tx.use(till).save(order)));

    expect([(await queue.get("a"))?.state, await get()]).toEqual(["done", { cents: 700 }]);
  });

  test("the job can be cancelled and added again, as its error advises", async () => {
    await sleepThrough(flowOf(get, put));
    await expectParked("cancel the job and add it again");

    await queue.cancel("a");
    await db.advance(10);
    await queue.enqueue(null, { id: "b" });
    await queue.send("b", "go", 1);
    await queue.result("b");

    expect(await get()).toEqual({ cents: 700 });
  });

  test("an undo does not put back what another step has read", async () => {
    await sleepThrough(async (flow) => {
      const order = await flow.step("read", get);
      await flow.step("pay", note("pay"), { revertWrites: ({ tx }) => put(tx, order ?? {}) });
      await flow.receive("never");
    });

    await queue.cancel("a");

    await expect(queue.result("a")).rejects.toThrow("may put an old row back");
    expect(await get()).toEqual({ cents: 700 });
  });

  test("an undo that puts the row back without its tx is parked, until it uses a command", async () => {
    const undoneBy = (write: (order: Order) => unknown) => async (flow: Flow) => {
      await flow.step("read", get, { undo: (_, order) => write(order ?? {}) });
      await flow.receive("never");
    };
    await sleepThrough(undoneBy((order) => orders().put("o", order)));

    await queue.cancel("a");
    await db.advance(10);

    expect(await get()).toEqual({ cents: 700 });
    expect((await queue.get("a"))?.error).toMatch(/write the row in a command that converts it$/);
    await deploy(undoneBy((order) => db.use(till).save(order)));
    await expect(queue.result("a")).rejects.toThrow("cancelled");
    expect(await get()).toEqual({ cents: 700 });
  });

  test.each(["step", "undo"])(
    "after a rollback, a later %s does not put back a row that newer code has converted",
    async (kind) => {
      await db.deploy([shop, (till = tillWith(false))]);
      await orders().put("o", { euros: 7 });
      await deploy(async (flow) => {
        const converted = db.table(tillWith(true), "orders");
        const { value = {} } = await flow.step("read", () => converted.get("o"));
        await flow.step("pay", note("pay"), { revertWrites: ({ tx }) => put(tx, value) });
        await flow.receive("go");
        await flow.step("write", ({ tx }) => put(tx, value));
      });

      await (kind === "step" ? go() : queue.cancel("a"));
      await db.advance(10);

      expect(await get()).toEqual({ euros: 7 });
      expect((await queue.get("a"))?.state).toBe(kind === "step" ? "parked" : "dead");
    },
  );

  test("the journal names each table once, so a long workflow on a large module still fits", async () => {
    const names = Array.from({ length: 200 }, (_, n) => `table${n}`.padEnd(60, "x"));
    const large = defineModule("large".padEnd(60, "x"), {
      tables: Object.fromEntries(names.map((name) => [name, table<number>()])),
      queries: { one: () => 1 },
    });
    await db.deploy([shop, large]);

    await deploy(async (flow) => {
      for (let n = 0; n < 600; n += 1) await flow.step("ask", () => db.use(large).one());
      return "fits";
    });

    expect(await queue.result("a")).toBe("fits");
  });
});
