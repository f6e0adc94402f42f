/** Tests the queries and commands that an instance has before the leader has them, on real sockets and disks. */
// @module-tag slow

import { once } from "node:events";
import { expect, test, vi } from "vitest";
import { defineMachine, table, workflow } from "../../../src/index.ts";
import type { JobHandler } from "../../../src/index.ts";
import { rejection } from "../../../src/raft/errors.ts";
import { QueryRunner } from "../../../src/store/member/machines/query-runner.ts";
import { start, threeMembers } from "./members.ts";

const tables = {
  counts: table<number>(),
  files: table<Uint8Array>(),
  users: table<{ email: string; city: string }>().unique("byEmail", "email").count("in", "city"),
};

const old = defineMachine("shop", {
  tables,
  commands: {
    set: ({ counts }, value: number) => counts.set("n", value),
    add: ({ counts }) => counts.set("n", (counts.get("n") ?? 0) + 1),
  },
});

function next(version?: number) {
  return defineMachine("shop", {
    ...(version === undefined ? {} : { version }),
    tables,
    commands: {
      order({ counts, enqueue }) {
        counts.set("n", (counts.get("n") ?? 0) + 1);
        enqueue("mails", null);
        return counts.get("n");
      },
      join({ users }, id: string, email: string) {
        users.set(id, { email, city: "Oslo" });
        if (users.in.get("Oslo") > 3) throw Object.assign(new Error("full"), { statusCode: 403 });
      },
      fill({ files }, byte: number) {
        const [former, file] = [files.get("a"), new Uint8Array(2 ** 20).fill(byte)];
        for (const key of ["a", "b", "c"]) files.set(key, file, { ttlMs: 600_000 });
        return former;
      },
    },
    queries: {
      count: ({ counts }) => counts.get("n"),
      fail() {
        throw new Error("no stock");
      },
      hang: () => new Promise<void>(() => undefined),
    },
  });
}

const notes = defineMachine("notes", { queries: { hello: () => "hello" } });

/** Starts a cluster in which only n3 has the new machines, and does not lead. */
async function duringDeployment(version?: number) {
  const { optionsOf } = await threeMembers();
  const patient = (n: number) => ({ ...optionsOf(n), timeoutMs: 60_000 });
  const shop = next(version);
  const fresh = { ...patient(3), machines: [shop, notes], electionTimeoutMs: 3000 };
  const [before, , db] = await Promise.all([
    start({ ...patient(1), machines: [old] }),
    start({ ...patient(2), machines: [old] }),
    start(fresh),
  ]);
  await before.transferLeadership("n1");
  // The write moves the client to the leader.
  await Promise.all([db.use(old).set(0), before.use(old).set(0), db.ready()]);
  return { before, db, shop, fresh };
}

test("embedding rule 7: a query that the leader lacks runs on the caller's member, and sees all writes", async () => {
  const { before, db, shop } = await duringDeployment();

  for (const consistency of ["linearizable", "lease", "local"] as const)
    for (let value = 1; value <= 5; value += 1) {
      await before.use(old).set(value);
      expect(await db.use(shop, { consistency }).count()).toBe(value);
    }

  expect(await db.use(notes).hello()).toBe("hello");
  await expect(db.use(shop).fail()).rejects.toThrow("no stock");
  await expect(before.use(shop).count()).rejects.toThrow("does not know shop.count");
  const missing = defineMachine("missing", { queries: { any: () => 1 } });
  await expect(db.use(missing).any()).rejects.toThrow('does not know the machine "missing"');
  expect(await db.use(shop).count()).toBe(5);
});

test("embedding rule 7: a query on the caller's member ends with its time limit, its signal and its client", async () => {
  const { db, shop } = await duringDeployment();
  const stop = new AbortController();
  const codeOf = (options: object) =>
    db
      .use(shop, options)
      .hang()
      .catch((error: { code: string }) => error.code);

  const [aborted, closed] = [codeOf({ signal: stop.signal }), codeOf({})];
  expect(await codeOf({ timeoutMs: 300 })).toBe("RAFT_TIMEOUT");
  stop.abort();
  expect(await aborted).toBe("RAFT_ABORTED");
  await db.close();
  expect(await closed).toBe("RAFT_STOPPED");
});

test("embedding rule 7: a query still runs after the caller's member has moved to another process", async () => {
  const { db: first, shop, fresh } = await duringDeployment();
  const db = await start(fresh);
  await db.use(old).set(1);
  expect(await db.use(shop).count()).toBe(1);

  await first.close();
  await db.ready();

  expect(await db.use(shop).count()).toBe(1);
});

test("embedding rule 7: the caller's member runs no code of a version that is not in force", async () => {
  const { db, shop } = await duringDeployment(2);

  await expect(db.use(shop).count()).rejects.toThrow("does not know shop.count");
  await expect(db.use(shop).order()).rejects.toThrow("does not know shop.order");
});

test("embedding rule 7: a command that the leader lacks takes effect once, next to old commands on its key", async () => {
  const { before, db, shop } = await duringDeployment();

  const added = Array.from({ length: 20 }, () => before.use(old).add());
  const numbers = await Promise.all(added.map(() => db.use(shop).order()));
  await Promise.all(added);

  expect(new Set(numbers).size).toBe(20);
  expect(await db.use(shop).count()).toBe(40);
  expect(await db.queue("mails").status()).toMatchObject({ waiting: 20 });
  await expect(before.use(shop).order()).rejects.toThrow("does not know shop.order");
});

test("embedding rule 7: a command that the leader lacks can use indexes, errors and large values", async () => {
  const { db, shop } = await duringDeployment();
  const { join, fill } = db.use(shop);
  const file = new Uint8Array(2 ** 20).fill(7);

  await join("ann", "a@example.com");
  await expect(join("eve", "a@example.com")).rejects.toMatchObject({ statusCode: 409 });
  const ends = await Promise.allSettled(["b", "c", "d"].map((id) => join(id, id)));
  expect(await fill(7)).toBeUndefined();

  expect(ends.filter(({ status }) => status === "rejected")).toMatchObject([
    { reason: { message: "full", statusCode: 403, outcome: "rejected" } },
  ]);
  expect(Buffer.from(file).equals((await fill(7)) ?? new Uint8Array())).toBe(true);
  expect((await db.get("shop/files/c")).expiresInMs).toBeGreaterThan(0);
  await expect(join("long", "x".repeat(20_000))).rejects.toThrow("does not know shop.join");
});

test("embedding rule 7: jobs and steps end with a command that the leader lacks, and fail if their member lacks it, too", async () => {
  const { before, db, shop } = await duringDeployment();
  void db.queue("jobs").work((_, tx) => tx.use(shop).order());
  void db.queue("flows").work(workflow((_, flow) => flow.step("x", (s) => s.tx.use(shop).order())));
  void before.queue("early").work((_, tx) => tx.use(shop).order());
  const run = async (name: string) =>
    db.queue(name).result((await db.queue(name).enqueue(null, { maxAttempts: 1 })).id);

  await Promise.all([run("jobs"), run("flows")]);

  await expect(run("early")).rejects.toThrow("does not know shop.order");
  expect(await db.use(shop).count()).toBe(2);
});

test("embedding rule 7: a stopping worker ends all its jobs, although their drafts conflict", async () => {
  const { db, shop } = await duringDeployment();
  const [queue, stop] = [db.queue("jobs"), new AbortController()];
  const stopped = once(stop.signal, "abort");
  let runs = 0;
  const handler: JobHandler = async (_, tx) => {
    if ((runs += 1) === 5) stop.abort();
    await stopped;
    tx.use(shop).order();
  };
  for (let jobs = 0; jobs < 5; jobs += 1) await queue.enqueue(null);

  await queue.work(handler, { concurrency: 5, signal: stop.signal });

  expect(await db.use(shop).count()).toBe(5);
});

test("embedding rule 7: a command that the leader lacks outlasts a failure of the caller's member", async () => {
  const { db, shop } = await duringDeployment();
  using drafts = vi.spyOn(QueryRunner.prototype, "queryFor").mockImplementationOnce(() => {
    throw rejection("RAFT_STORAGE_FAILED", "the disk has failed");
  });

  expect(await db.use(shop).order()).toBe(1);

  expect(drafts).toHaveBeenCalledTimes(2);
  expect(await db.use(shop).count()).toBe(1);
});
