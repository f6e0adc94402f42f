/** A service with `embed`, which runs the calls of its parent. Any error ends the process, and with it the run. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { defineQueue, embed, workflow } from "../../src/index.ts";
import { rateLimitStore, sessionStore } from "../../src/integrations/adapters/index.ts";
import { counter, liveMib, liveMibOfMember, tickets } from "./in-member.ts";

export type Calls = typeof calls;

const [LIFETIME_MS = 0, TIMEOUT_MS = 0] = process.argv.slice(3).map(Number);

process.on("disconnect", () => process.exit());
// The parent can have ended during the imports.
if (!process.connected) process.exit();
const db = await embed({
  address: process.argv[2],
  modules: new URL("./in-member.js", import.meta.url),
  consistency: "lease",
  // A busy host must not fail a call, or depose the leader.
  timeoutMs: TIMEOUT_MS,
  electionTimeoutMs: 3000,
  heartbeatIntervalMs: 300,
  // The log must fill and empty several times in each quarter of the hour.
  snapshot: { everyBytes: 16 * 2 ** 20 },
});
process.send?.(["started"]);
await db.ready();
await db.waitForRelease();
// `embed` replaces a thread that has crashed, which would hide both the crash and a leak.
process.on("worker", () => assert.fail("the member was restarted"));
// This keeps the read lease between two rounds.
setInterval(() => void db.get("flag").catch(allow("RAFT_STOPPED")), 500);

const sessions = sessionStore(db, { ttlMs: LIFETIME_MS });
const limits = rateLimitStore(db, "soak", { timeoutMs: TIMEOUT_MS });
limits.init({ windowMs: LIFETIME_MS });

const jobs = db.queue(defineQueue<number>("jobs"));
const flows = db.queue(defineQueue<number, void, { go: number }>("flows"));
void jobs.work((job, tx) => tx.increment("sum/jobs", job.data));
const parts = defineQueue<number, number>("parts");
const doubles = defineQueue<number, number>("doubles");
void db.queue(doubles).work(({ data }) => 2 * data);
void db.queue(parts).work(
  workflow(async (n, flow) => {
    await flow.step("add", (step) => step.tx.increment("sum/children", n));
    return (await flow.child("double", doubles, n)) - n;
  }),
);
void flows.work(
  workflow(async (_, flow) => {
    const n = await flow.receive("go");
    await flow.sleep("pause", 1000);
    const halves = [Math.floor(n / 2), Math.ceil(n / 2)];
    const [a = 0, b = 0] = await Promise.all(halves.map((half) => flow.child("half", parts, half)));
    await flow.step("add", (step) => step.tx.increment("sum/flows", a + b));
  }),
);
void db.cron("tick", { everyMs: 5000 }, async ({ scheduledAt }, tx) => {
  const { value: last = 0 } = await db.get("cron/last");
  if (Number(scheduledAt) <= Number(last)) tx.increment("cron/repeats");
  tx.put("cron/last", Number(scheduledAt));
});
// With the default, the finished jobs would grow for most of the hour.
for (const name of ["jobs", "flows", "parts", "doubles", "cron/tick"])
  await db.queue(name).configure({ keep: { jobs: 100 } });

const channels = [true, false].map((durable) => db.channel<[number, string]>("news", { durable }));
/** The number of messages that each channel has delivered. */
const heard = [0, 0];
for (const [at, channel] of channels.entries()) {
  const events = await channel.subscribe();
  void (async () => {
    let [last, maySkip] = [0, true];
    for await (const event of events) {
      if (event.type === "gap") console.error(`channel ${at} has a gap after message ${last}`);
      else {
        const [n] = event.data;
        assert(maySkip ? n > last : n === last + 1, `channel ${at}: ${n} after ${last}`);
        last = n;
        heard[at] = (heard[at] ?? 0) + 1;
      }
      maySkip = event.type === "gap";
    }
  })();
}

/** Returns a text that LevelDB cannot compress. */
const padding = (length: number): string => randomBytes(length * 0.75).toString("base64");

const calls = {
  put: (key: string, n: number, length: number) => db.put(key, `${n} ${padding(length)}`),
  get: async (key: string) => parseInt((await db.get(key)).value as string, 10) || 0,
  deletePrefix: (prefix: string) => db.deletePrefix(prefix),
  hasKeys: async (prefix: string) => (await db.range({ prefix, limit: 1 })).entries.length > 0,
  logIn: (n: number) =>
    promisify<string, object, void>(sessions.set.bind(sessions))(`s${n}`, { cookie: {}, n }),
  session: async (n: number) =>
    ((await promisify(sessions.get.bind(sessions))(`s${n}`)) as { n: number } | undefined)?.n,
  hit: async (key: string) => (await limits.increment(key)).totalHits,
  async publish(n: number) {
    await channels[0]?.publish([n, ""]);
    // These messages fill the leader's memory within ten minutes. A change of the leader can lose one.
    await channels[1]?.publish([n, padding(40_000)]).catch(allow("RAFT_OWNERSHIP_LOST"));
  },
  heard: () => heard,
  countWithLock: (name: string) =>
    db.lock(name).run(async () => {
      const count = (await db.use(counter).get()) + 1;
      await db.use(counter).set(count);
      return count;
    }),
  setTicket: (key: string, n: number, team: number) => db.use(tickets).set(key, n, team),
  lookUp(n: number, formerN: number, team: number) {
    const own = db.use(tickets);
    return Promise.all([own.keyOf(n), own.keyOf(formerN), own.newest(team), own.count(team)]);
  },
  enqueue: (n: number) => Promise.all([jobs.enqueue(n), flows.enqueue(n, { id: `f${n}` })]),
  signal: (n: number) => flows.send(`f${n}`, "go", n),
  leads: async () => (await db.member.status()).role === "leader",
  term: async () => (await db.member.status()).currentTerm,
  members: async () => (await db.waitForLeader()).members.map(({ id }) => id).toSorted(),
  locks: () => db.listLocks(),
  verify: async () => (await db.verify()).members.map(({ result }) => result),
  heaps: async () => ({ member: await liveMibOfMember(), service: liveMib() }),
  close: () => db.close(),
};

process.on("message", ([id, name, args]: [string, keyof Calls, unknown[]]) => {
  const call = calls[name] as (...args: unknown[]) => unknown;
  void Promise.resolve(call(...args)).then((result) => process.send?.([id, result]));
});
process.send?.(["ready"]);

function allow(code: string) {
  return (error: { code?: string }): void => {
    if (error.code !== code) throw error;
  };
}
