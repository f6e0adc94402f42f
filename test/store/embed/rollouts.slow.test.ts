/** Tests rollouts with migrations, subsets of modules and held instances, on real sockets and disks. */

import { expect, test } from "vitest";
import { z } from "zod";
import { defineModule, table, workflow, type Embedded, type Module } from "../../../src/index.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { block } from "./books.ts";
import { Lines, start, threeMembers } from "./members.ts";

type User = { email: string };

const plain = table<User>();
const old = defineModule("shop", { tables: { users: plain } });
const guarded = defineModule("shop", {
  tables: { users: plain.migrate("same", (row: User) => row).unique("byEmail", "email") },
});

/** Starts three instances with `old`. The first one also has the modules `more`. */
async function service(...more: Module[]) {
  const { optionsOf } = await threeMembers();
  const all: Embedded[] = [];
  const logger = new Lines();
  const launch = async (n: number, ...modules: Module[]) => {
    await all[n]?.close();
    return (all[n] = await start({ ...optionsOf(n), modules, logger, timeoutMs: 30_000 }));
  };
  const deploy = async (n: number, ...modules: Module[]) => {
    const db = await launch(n, ...modules);
    await db.ready();
    return db;
  };
  const [first] = await Promise.all([deploy(1, old, ...more), deploy(2, old), deploy(3, old)]);
  return { first, launch, deploy, logger, all, optionsOf };
}

test("a call without a time limit of its own waits until its member has checked the rows", async () => {
  const data = await temporaryFolder();
  const first = await start({ data, modules: [old] });
  const users = first.table(old, "users");
  await Promise.all(Array.from({ length: 5000 }, (_, n) => users.put(`${n}`, { email: "a" })));
  await first.close();
  let isSlow = true;
  // The dry run of a migration has no time limit, unlike the validation by a schema.
  const slow = plain.migrate("slow", (row: User) => (block(isSlow ? 4 : 0), row));
  const modules = [defineModule("shop", { version: 2, tables: { users: slow } })];
  const logger = new Lines();
  const db = await start({ data, modules, logger, timeoutMs: 4000 });
  await logger.shows(/leader in term/);

  const patient = db.put("key", 1);
  const limited = db.put("key", 2, { timeoutMs: 4500 });

  await expect(limited).rejects.toThrow("the member is not ready after 4500 ms");
  isSlow = false;
  await patient;
  expect(await db.get("key")).toMatchObject({ value: 1 });
});

test("a duplicate next to the canary holds the next instance, which takes no part in the service", async () => {
  const { first, launch, deploy, logger } = await service();
  const users = first.table(old, "users");
  await users.put("ann", { email: "a" });
  await deploy(3, guarded);
  await users.put("twin", { email: "a" });

  const held = await launch(2, guarded);

  await logger.shows(/is held: .*same email/);
  const readiness = held.handler.fetch(new Request("http://held/readyz"));
  const leaders: string[] = [];
  const running = held.election("task").run(() => leaders.push("held"));
  const lease = await held.grantLease();
  const putting = held.put("settings", 2);
  const brief = { timeoutMs: 500 };
  const calls = [
    held.lock("l").acquire(brief),
    held.queue("q").configure({ maxAttempts: 1 }, brief),
    held.schedule("s", { everyMs: 60_000, queue: "q", ...brief }),
    held.topic("t").subscribe("q", brief),
    held.put("here", 1, { lease, ...brief }),
    held.table(guarded, "users").delete("ann", brief),
    held.table(guarded, "users").deletePrefix("", brief),
    held.increment("count", 1, brief),
    held.queue("q").enqueue(0, brief),
    held.queue("q").enqueueMany([{ data: 0 }, { data: 1 }], brief),
    held.queue("q").cancel("job", brief),
    held.queue("q").delete("job", brief),
    held.queue("q").reschedule("job", { delayMs: 0, ...brief }),
    held.revokeLease(lease.id, brief),
  ];
  await Promise.all(
    calls.map((call) => expect(call).rejects.toMatchObject({ code: "RAFT_TIMEOUT" })),
  );
  await first.election("task").run(() => leaders.push("serving"));
  expect([leaders, await first.listMigrations()]).toEqual([["serving"], []]);
  expect((await first.get("settings")).value).toBeUndefined();

  await users.delete("twin");

  await Promise.all([running, putting]);
  await held.waitForRelease();
  await expect(held.table(guarded, "users").put("twin", { email: "a" })).rejects.toMatchObject({
    statusCode: 409,
  });
  expect(await (await readiness).text()).toBe(
    "not ready: its release is held: «RAFT_VERSION_MISMATCH: see its log»\n",
  );
});

test("each job sends one mail, before and after the migration of a canary begins", async () => {
  const { first, deploy } = await service();
  const canary = await deploy(3, guarded);
  const mails: string[] = [];
  for (const [db, shop] of [
    [first, old],
    [canary, guarded],
  ] as const)
    void db.queue("mail").work(({ id }, tx) => {
      mails.push(shop === old ? "old" : "new");
      tx.table(db.table(shop as typeof old, "users")).put(id, { email: id });
    });
  await expect.poll(() => first.listQueues(), { timeout: 10_000 }).toMatchObject([{ workers: 2 }]);
  const queue = first.queue("mail");
  const run = () =>
    Promise.all([1, 2, 3].map(async () => queue.result((await queue.enqueue(0)).id)));

  await run();
  await (await deploy(2, guarded)).waitForRelease();
  await run();

  expect(mails).toEqual(["old", "old", "old", "new", "new", "new"]);
});

test("while a unique field is renamed, a command that keeps it does not wait for the pass", async () => {
  const { first, deploy } = await service();
  const keys = Array.from({ length: 15_000 }, (_, at) => `u${at}`);
  while (keys.length > 0)
    await Promise.all(
      keys.splice(0, 1000).map((key) => first.put(`shop/users/${key}`, { email: key })),
    );
  let msPerRow = 0;
  const cell = new Int32Array(new SharedArrayBuffer(4));
  const renamed = table<{ mail: string; visits: number }>()
    .migrate("rename", ({ email }: User) => {
      if (msPerRow > 0) Atomics.wait(cell, 0, 0, msPerRow);
      return { mail: email, visits: 0 };
    })
    .unique("byMail", "mail");
  const shop = defineModule("shop", {
    tables: { users: renamed },
    commands: {
      visit: ({ users }, key: string) => users.set(key, { mail: "", ...users.get(key), visits: 1 }),
    },
  });
  const db = await deploy(3, shop);
  await deploy(2, shop);
  // The pass must outlast the command on any host.
  msPerRow = 1;

  await db.use(shop).visit("u9999");

  expect(await db.listMigrations()).toMatchObject([{ state: "running" }]);
  expect((await db.get("shop/users/u9999")).value).toEqual({ mail: "u9999", visits: 1 });
});

test("all modules work if the instances with a subset of them are deployed first", async () => {
  const billing = defineModule("billing", { commands: { pay: () => "paid" } });
  const { first, deploy } = await service(billing);
  await first.use(billing).pay();

  for (const n of [2, 3]) await deploy(n, guarded);
  const states = async () =>
    (await first.listReleases()).flatMap(({ instances }) => instances.map(({ state }) => state));
  await expect.poll(states, { timeout: 10_000 }).toEqual(["ready", "ready", "ready"]);

  expect(await first.use(billing).pay()).toBe("paid");
  const web = await deploy(1, guarded, billing);
  expect(await web.use(billing).pay()).toBe("paid");
});

test("start-up code outlasts a check that is longer than the default time limit, and its signals keep their order", async () => {
  const { first, all, optionsOf } = await service();
  await first.put("shop/users/ann", { email: "a" });
  const queue = first.queue("q");
  await queue.enqueue(0, { id: "a" });
  await all[3]?.close();
  await first.get("any");

  // The check pauses for a second for the migration, and for another one for the default.
  const users = table(z.object({ email: z.string(), visits: z.int().default(0) })).migrate(
    "same",
    (row: User) => row,
  );
  const modules = [defineModule("shop", { tables: { users } })];
  const db = await start({ ...optionsOf(3), modules, timeoutMs: 1900 });
  await expect
    .poll(async () => (await db.member.status()).leader, { timeout: 10_000 })
    .toBeDefined();
  const early = [
    db.queue("q").configure({ maxAttempts: 2 }),
    db.put("settings", 1),
    db.queue("q").send("a", "n", 1),
  ];
  await Promise.all([...early, db.ready().then(() => db.queue("q").send("a", "n", 2))]);

  void queue.work(workflow(async (_, flow) => [await flow.receive("n"), await flow.receive("n")]));
  expect(await queue.result("a")).toEqual([1, 2]);
});
