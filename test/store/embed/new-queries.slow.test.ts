/** Tests the queries and commands that an instance has before the leader has them, on real sockets and disks. */

import { expect, test } from "vitest";
import { defineModule, table, workflow } from "../../../src/index.ts";
import { start, threeMembers } from "./members.ts";
import { makeLeader } from "../../support/leadership.ts";

const tables = {
  counts: table<number>(),
};

const old = defineModule("shop", {
  tables,
  commands: {
    set: ({ counts }, value: number) => counts.set("n", value),
    add: ({ counts }) => counts.set("n", (counts.get("n") ?? 0) + 1),
  },
});

function next(version?: number) {
  return defineModule("shop", {
    ...(version === undefined ? {} : { version }),
    tables,
    commands: {
      ...old.commands,
      order({ counts, enqueue }) {
        counts.set("n", (counts.get("n") ?? 0) + 1);
        enqueue("mails", null);
        return counts.get("n");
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

const notes = defineModule("notes", { queries: { hello: () => "hello" } });

/** Starts a cluster in which only n3 has the new modules, and does not lead. */
async function duringDeployment(version?: number) {
  const { optionsOf } = await threeMembers();
  const withLongTimeout = (n: number) => ({ ...optionsOf(n), timeoutMs: 60_000 });
  const shop = next(version);
  const fresh = { ...withLongTimeout(3), modules: [shop, notes], electionTimeoutMs: 3000 };
  const [before, , db] = await Promise.all([
    start({ ...withLongTimeout(1), modules: [old] }),
    start({ ...withLongTimeout(2), modules: [old] }),
    start(fresh),
  ]);
  await makeLeader(before, "n1");
  // The write moves the client to the leader.
  await Promise.all([db.use(old).set(0), before.use(old).set(0), db.ready()]);
  return { before, db, shop, fresh };
}

test("a query that the leader lacks runs on the caller's member, and sees all writes", async () => {
  const { before, db, shop } = await duringDeployment();

  for (const consistency of ["linearizable", "lease", "local"] as const)
    for (let value = 1; value <= 5; value += 1) {
      await before.use(old).set(value);
      expect(await db.use(shop, { consistency }).count()).toBe(value);
    }

  expect(await db.use(notes).hello()).toBe("hello");
  await expect(db.use(shop).fail()).rejects.toThrow("no stock");
  await expect(before.use(shop).count()).rejects.toThrow("lacks the query shop.count");
  const missing = defineModule("missing", { queries: { any: () => 1 } });
  await expect(db.use(missing).any()).rejects.toThrow("lacks the query missing.any");
  expect(await db.use(shop).count()).toBe(5);
});

test("a query on the caller's member ends with its time limit, its signal and its client", async () => {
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

test("a query still runs after the caller's member has moved to another process", async () => {
  const { db: first, shop, fresh } = await duringDeployment();
  const db = await start(fresh);
  await db.use(old).set(1);
  expect(await db.use(shop).count()).toBe(1);

  await first.close();
  await db.ready();

  expect(await db.use(shop).count()).toBe(1);
});

test("a new query also works with a new version, and activates no release", async () => {
  const { db, shop } = await duringDeployment(2);

  expect(await db.use(shop).count()).toBe(0);
  await expect(db.waitForRelease({ timeoutMs: 300 })).rejects.toMatchObject({
    code: "RAFT_TIMEOUT",
  });
});

test("a command that the leader lacks takes effect once, next to old commands on its key", async () => {
  const { before, db, shop } = await duringDeployment();

  const added = Array.from({ length: 20 }, () => before.use(old).add());
  const numbers = await Promise.all(added.map(() => db.use(shop).order()));
  await Promise.all(added);

  expect(new Set(numbers).size).toBe(20);
  expect(await db.use(shop).count()).toBe(40);
  expect(await db.queue("mails").status()).toMatchObject({ waiting: 20 });
  await Promise.all([db.waitForRelease(), before.waitForRelease()]);
});

test("jobs and steps end with a command that the leader lacks", async () => {
  const { db, shop } = await duringDeployment();
  void db.queue("jobs").work((_, tx) => tx.use(shop).order());
  void db.queue("flows").work(workflow((_, flow) => flow.step("x", (s) => s.tx.use(shop).order())));
  const run = async (name: string) =>
    db.queue(name).result((await db.queue(name).enqueue(null, { maxAttempts: 1 })).id);

  await Promise.all([run("jobs"), run("flows")]);

  expect(await db.use(shop).count()).toBe(2);
});
