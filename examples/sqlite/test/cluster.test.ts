/** Tests clusters of real processes. `KILLS` and `DATABASE_MIB` set the sizes of the two long tests, and `SHOW_LOG=1` prints the members' logs. */

import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { RaftClient } from "quorate/raft/client";
import type { Row } from "../state-machine.ts";
import { Cluster, freePort, LONG_TIMEOUT, until } from "./support.ts";

const KILLS = Number(process.env.KILLS ?? 100);
const DATABASE_MIB = Number(process.env.DATABASE_MIB ?? 1024);
const MIB = 2 ** 20;
const EQUAL = ["equal", "equal", "equal"];

/** Starts three members, and opens the accounts `a` and `b`. */
async function startBank(t: TestContext, envOf: (id: string) => Record<string, string> = () => ({})): Promise<Cluster> {
  const cluster = await Cluster.create(t);
  for (const id of cluster.ids) cluster.start(id, envOf(id));
  for (const name of ["a", "b"]) await cluster.db.run("open", { name, balance: 1_000_000 }, LONG_TIMEOUT);
  return cluster;
}

const transfer = ({ db }: Cluster, memo = "") => db.run("transfer", { source: "a", target: "b", amount: 1, memo }, LONG_TIMEOUT);
const ready = (cluster: Cluster, id: string) => until(() => cluster.quorate("status", "--ready", "--endpoints", cluster.addresses[id]));

test("each instance of the service takes transactions, and the next one sees them at once", async (t) => {
  const cluster = await Cluster.create(t);
  const ports = [await freePort(), await freePort(), await freePort()];
  cluster.ids.forEach((id, n) => cluster.start(id, { PORT: `${ports[n]}` }, "../main.js"));
  const post = async (n: number, path: string, args: unknown = {}) => {
    const response = await fetch(`http://127.0.0.1:${ports[n % 3]}/${path}`, { method: "POST", body: JSON.stringify(args) });
    return [response.status, Object(await response.json())];
  };
  for (const n of [0, 1, 2]) await until(async () => (await post(n, "query/total"))[0] === 200);

  for (let n = 1; n <= 30; n++) {
    assert.deepEqual(await post(n, "run/open", { name: `${n}`, balance: 1 }), [200, []]);
    assert.deepEqual(await post(n + 1, "query/total"), [200, [{ total: n }]]);
  }
  assert.deepEqual(await post(0, "run/transfer", { source: "1", target: "2", amount: 5, memo: null }), [
    409,
    { code: "SQLITE_CONSTRAINT_CHECK", message: "CHECK constraint failed: balance >= 0" },
  ]);
  assert.equal((await post(0, "run/open", { name: [] }))[0], 400);
  assert.equal((await post(0, "query/SELECT 1"))[1].code, "REFUSED");
});

test("the schema migrates when the last member has the new program, and members in different time zones stay equal", async (t) => {
  const cluster = await startBank(t, () => ({ VERSIONS: "1" }));
  const freeze = () => cluster.db.run("freeze", { name: "a", frozen: 1 }, LONG_TIMEOUT);
  for (const id of cluster.ids) {
    await transfer(cluster);
    await assert.rejects(freeze(), /version 1 has no transaction freeze/);
    await until(async () => assert.deepEqual(await cluster.verify(), EQUAL));
    await cluster.kill(id);
    cluster.start(id);
    await ready(cluster, id);
  }
  await until(freeze);
  await assert.rejects(transfer(cluster), /the account is frozen/);
  assert.deepEqual(await cluster.verify(), EQUAL);
});

test("an overflow of AUTOINCREMENT stops no member, and status, members, backup and restore work", async (t) => {
  const cluster = await startBank(t);
  await transfer(cluster);
  await assert.rejects(cluster.db.run("overflow"), { code: "SQLITE_FULL" });
  await transfer(cluster);
  const transfers = await cluster.db.query("transfers", { after: 0 });
  assert.deepEqual(
    transfers.map(({ id }) => id),
    [1, 2],
  );
  await until(async () => assert.deepEqual(await cluster.verify(), EQUAL));
  for (const command of ["status", "members"]) assert.match(await cluster.quorate(command), /n1[^]*n2[^]*n3/);

  const file = join(cluster.folder, "backup");
  await cluster.quorate("backup", file);
  const restored = await Cluster.create(t, ["n1"]);
  await restored.quorate("bootstrap", "--backup", file, "--id", "n1", "--address", restored.addresses.n1, "--data", join(restored.folder, "n1"));
  restored.start("n1");
  assert.deepEqual(await restored.db.query("transfers", { after: 0 }, LONG_TIMEOUT), transfers);
  assert.equal((await transfer(restored))[0].id, 3);
});

test("the leader refuses writes with RAFT_NO_SPACE while space is low, until rows are deleted", async (t) => {
  const cluster = await startBank(t, () => ({ QUOTA_MIB: "16" }));
  const fill = async () => {
    for (let n = 0; n < 2000; n++) await transfer(cluster, "x".repeat(50_000));
  };
  await assert.rejects(fill(), { code: "RAFT_NO_SPACE", outcome: "rejected" });
  assert.deepEqual(await cluster.db.query("total"), [{ total: 2_000_000 }]);
  await cluster.db.run("forget", { upTo: 1e9 });
  await until(() => transfer(cluster, "x".repeat(50_000)));
  assert.ok(cluster.ids.every((id) => cluster.isRunning(id)));
});

test("a disk that fails stops only its member, which catches up after a restart", async (t) => {
  // The files of the log are smaller than this limit.
  const cluster = await startBank(t, (id): Record<string, string> => (id === "n3" ? { MAX_FILE_MIB: "20" } : {}));
  for (let n = 0; n < 30; n++) await cluster.db.run("fill", { rows: 1000 }, LONG_TIMEOUT);
  await until(() => !cluster.isRunning("n3"));
  assert.match(cluster.log, /^n3: .*disk I\/O error/m);
  assert.equal((await transfer(cluster))[0].id, 30_001);
  cluster.start("n3");
  await until(async () => assert.deepEqual(await cluster.verify(), EQUAL));
});

test(`the bank keeps its sum, and loses or repeats no transfer, under ${KILLS} kills and a replaced member`, async (t) => {
  const cluster = await startBank(t);
  const { db } = cluster;
  const admin = RaftClient.connect({ endpoints: Object.values(cluster.addresses) });
  t.after(() => admin.close());
  // More than the log keeps, so that the new member needs a snapshot.
  for (let n = 0; n < 40; n++) await transfer(cluster, "x".repeat(MIB));
  await db.run("forget", { upTo: 40 });

  const acknowledged = new Map<unknown, Row>();
  let [isDone, sent, balance] = [false, 0, 1_000_000 - 40];
  t.after(() => void (isDone = true));
  const client = async () => {
    while (!isDone) {
      const [source, target] = randomInt(2) === 0 ? ["a", "b"] : ["b", "a"];
      // The padding causes frequent flushes.
      const args = { source, target, amount: randomInt(1, 100), memo: `${sent++}`, padding: "x".repeat(4000) };
      const [row] = await db.run("transfer", args, LONG_TIMEOUT);
      acknowledged.set(args.memo, row);
      balance += source === "a" ? -args.amount : args.amount;
      assert.deepEqual(await db.query("total", {}, LONG_TIMEOUT), [{ total: 2_000_000 }]);
      await setTimeout(randomInt(20));
    }
  };
  const kill = async () => {
    let ids = cluster.ids;
    const start = (id: string) => cluster.start(id, id === "n4" ? { JOIN: `${cluster.addresses.n1},${cluster.addresses.n2}` } : {});
    for (let [kills, round] = [0, 0]; kills < KILLS; round++) {
      if (kills >= KILLS / 2 && ids.includes("n3")) {
        await cluster.kill("n3");
        start("n4");
        await cluster.probe("n4");
        await cluster.quorate("members", "replace", "n3", `n4=${cluster.addresses.n4}`, "--timeout", `${LONG_TIMEOUT.timeoutMs}`);
        ids = ["n1", "n2", "n4"];
      }
      // In turns: the leader, any member, and all members.
      const victims = [[(await admin.waitForLeader(LONG_TIMEOUT)).id], [ids[randomInt(3)]], ids][round % 3];
      assert.ok(
        ids.every((id) => cluster.isRunning(id)),
        cluster.log,
      );
      await Promise.all(victims.map((id) => cluster.kill(id)));
      kills += victims.length;
      victims.forEach(start);
      await Promise.all(victims.map((id) => cluster.probe(id)));
      const target = acknowledged.size + randomInt(20, 200);
      await until(() => acknowledged.size >= target);
    }
    assert.ok(ids.includes("n4"));
  };
  await Promise.all([kill().finally(() => (isDone = true)), ...Array.from({ length: 8 }, client)]);

  const stored: Row[] = [];
  for (let page; (page = await db.query("transfers", { after: Number(stored.at(-1)?.id ?? 0) }, LONG_TIMEOUT)).length > 0;) stored.push(...page);
  assert.equal(stored.length, sent);
  assert.deepEqual(new Map(stored.map(({ memo, id, receipt, at }) => [memo, { id, receipt, at }])), acknowledged);
  assert.equal((await db.query("account", { name: "a" }))[0].balance, balance);
  await until(async () => assert.deepEqual(await cluster.verify(), EQUAL));
  assert.match(cluster.log, /^n4: .*snapshot/m);
  t.diagnostic(`${sent} transfers`);
});

test(`with ${DATABASE_MIB} MiB, a snapshot and a verify need little memory and delay no write, and a restart applies only the last commands`, async (t) => {
  const cluster = await startBank(t);
  for (let n = 0; n < DATABASE_MIB; n++) await cluster.db.run("fill", { rows: 1024 }, LONG_TIMEOUT);
  await until(async () =>
    (await Promise.all(cluster.ids.map((id) => cluster.probe(id)))).every(({ applied }) => applied >= DATABASE_MIB + 2),
  );
  const file = join(cluster.folder, "backup");

  const steps = {
    snapshot: async () => {
      await cluster.quorate("backup", file);
      assert.ok(statSync(file).size >= DATABASE_MIB * MIB);
    },
    verify: async () => assert.deepEqual(await cluster.verify(), EQUAL),
  };
  for (const [name, step] of Object.entries(steps)) {
    await t.test(name, async (t) => {
      const probe = () => Promise.all(cluster.ids.map((id) => cluster.probe(id)));
      const [before, began] = [await probe(), performance.now()];
      let [isDone, longestMs] = [false, 0];
      const write = async () => {
        for (; !isDone; await setTimeout(20)) {
          const start = performance.now();
          await transfer(cluster);
          longestMs = Math.max(longestMs, performance.now() - start);
        }
      };
      await Promise.all([step().finally(() => (isDone = true)), write()]);
      const grownMib = Math.max(...(await probe()).map(({ peak }, n) => peak - before[n].rss)) / MIB;
      const text = `${Math.round((performance.now() - began) / 1000)} s, ${Math.round(grownMib)} MiB more memory, longest write ${Math.round(longestMs)} ms`;
      t.diagnostic(text);
      assert.ok(grownMib <= 256 && longestMs <= 1000, text);
    });
  }

  await t.test("restart", async () => {
    const admin = RaftClient.connect({ endpoints: Object.values(cluster.addresses) });
    const { commitIndex } = await admin.waitForLeader(LONG_TIMEOUT).finally(() => admin.close());
    const { index: flushed } = await cluster.probe("n1");
    await cluster.kill("n1");
    cluster.start("n1");
    await ready(cluster, "n1");
    assert.ok(flushed > DATABASE_MIB);
    assert.ok((await cluster.probe("n1")).applied <= commitIndex - flushed);
  });
});
