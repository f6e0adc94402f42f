/** Uses a store so that it applies each command, and each of its tables has a record. The recorder runs this, and `recorded.test.ts` goes on from there. */

import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Client } from "../../src/store/client/client.ts";
import { defineQueue } from "../../src/index.ts";
import { workflow } from "../../src/store/jobs/client/workflow.ts";
import type { StoreCommand } from "../../src/store/protocol/commands.ts";
import type { JobEnd } from "../../src/store/jobs/protocol/jobs.ts";
import { releaseOf } from "../../src/store/releases/protocol.ts";
import { FakeParticipant, hang, refuse } from "../store/support/fake-participant.ts";
import { RECORDED_AT, seats } from "./recording.ts";
import type { Recording } from "./recording.ts";
import { twoPhase } from "../../src/integrations/two-phase/index.ts";

const { id: release } = releaseOf([seats]);

/** Writes a command to the log without a client, and returns its index. */
export type Propose = (command: StoreCommand) => Promise<number>;

const DAY_MS = 86_400_000;
const YEAR_MS = 365 * DAY_MS;
const HOLDER = { host: "recorder", process: 7 };

/** Leaves a lease, two requests for a lock, a worker and a transaction of two phases unfinished. */
export async function fillStore(client: Client, propose: Propose): Promise<Recording["ids"]> {
  await fireSchedule(client);
  await writeKeys(client);
  await client.use(seats).reserve("A1", "ann");
  await client
    .use(seats)
    .reserve("A1", "bob")
    .catch(() => undefined);

  await (await client.lock("released").acquire()).release();
  await client.lock("held").acquire();
  client
    .lock("held")
    .acquire({ timeoutMs: 600_000 })
    .catch(() => undefined);
  await client.semaphore("pool", { permits: 2 }).acquire();
  await (await client.grantLease()).release();
  await client.put("leased", "v", { lease: await client.grantLease({ ttlMs: DAY_MS }) });

  await addWaitingJobs(client);
  await endJobs(client);
  await sendRareCommands(propose);
  await failJobs(client, propose);
  await buildIndexes(client, propose);
  await migrateRows(client, propose);
  await exhaustRate(client, propose);
  await parkJob(propose);
  await propose({ type: "steer-release", action: "accept", id: release });
  await client.use(seats).reserve("A2", "bob");
  await addTracedJob(propose);
  const ids = {
    idempotencyKey: await beginWorkflow(client),
    twoPhase: await beginTwoPhase(client),
  };
  // The session keeps this result, which is too large for its own record.
  await client.put("large", "", { previous: true });
  return ids;
}

/** `addWaitingJobs` changes this schedule later. It keeps its last occurrence. */
async function fireSchedule(client: Client): Promise<void> {
  await client.schedule("rarely", { everyMs: 1000, queue: "reports", data: 7 });
  while ((await client.listSchedules())[0]?.last === undefined) await delay(10);
}

/** Leaves a pass unfinished, in a table that the members' code lacks. */
async function migrateRows(client: Client, propose: Propose): Promise<void> {
  const [prefix, name] = ["bank/accounts/", "cents"];
  const rowOf = async (key: string) => ({
    key: prefix + key,
    index: (await client.put(prefix + key, 1)).index,
  });
  const rows = [
    { ...(await rowOf("a")), value: 100 },
    { ...(await rowOf("b")), problem: "fails" },
  ];
  const migrating = { ...releaseOf([seats]), tables: [{ prefix, migrations: [name] }] };
  await propose({ type: "begin-release", release: migrating, indexes: [], after: release });
  await propose({
    type: "migrate-rows",
    prefix,
    name,
    term: 1,
    start: prefix,
    rows,
    next: `${prefix}c`,
  });
  await propose({ type: "put", key: `${prefix}d`, value: 200, migration: name });
}

async function writeKeys(client: Client): Promise<void> {
  await Promise.all([
    client.put("text", "grüße"),
    client.put("number", -1.5),
    client.put("bytes", Uint8Array.of(0, 255)),
    client.put("json", { list: [1, null, true] }),
    client.put("😀", "a key with surrogates"),
    client.put("large", "x".repeat(200)),
    client.put("deleted", 1),
  ]);
  await client.delete("deleted");
  await client.append("text", "!");
  await client.increment("counter", 2);
  await client.compareAndSet("counter", { type: "value", value: 2 }, 3);
  await client.put("expiring", "v", { ttlMs: YEAR_MS });
  await client.put("expired", "v", { ttlMs: 1 });
  await client.transaction(async (tx) => tx.put("copy", (await tx.get("counter")) ?? 0));
}

async function addWaitingJobs(client: Client): Promise<void> {
  const mail = client.queue("mail");
  await mail.configure({ maxAttempts: 3, rateLimit: { max: 100, perMs: 1000 } });
  await mail.configure({ maxWaiting: 1000, maxDeadLetters: 10 });
  await mail.pause();
  await mail.enqueue(1, { id: "first", key: "ann", priority: "high" });
  await mail.enqueue(2, { id: "blocked", key: "ann" });
  await mail.enqueueMany([
    { data: 3, id: "grouped", group: "g" },
    { data: 0, id: "cancelled" },
    { data: 0, id: "deleted" },
  ]);
  await mail.cancel("cancelled");
  await mail.delete("deleted");
  await mail.enqueue(4, { id: "delayed" });
  await mail.reschedule("delayed", { delayMs: YEAR_MS });
  await mail.enqueue(5, { id: "appointment", at: new Date(RECORDED_AT + YEAR_MS) });
  await client.topic("news").subscribe("mail");
  await client.topic("news").publish(6, { id: "published" });
  await client.schedule("yearly", {
    cron: "0 3 1 1 *",
    timeZone: "Europe/Berlin",
    queue: "reports",
  });
  await client.schedule("rarely", { everyMs: YEAR_MS, queue: "reports", data: 7 });
  await client.schedule("deleted", { everyMs: YEAR_MS, queue: "reports" });
  await client.unschedule("deleted");
}

async function endJobs(client: Client): Promise<void> {
  for (const name of ["removed", "sums"]) {
    const queue = client.queue(name);
    const ending = new AbortController();
    const working = queue.work((job, tx) => {
      if (job.id === "dead") return job.deadLetter("no sum");
      tx.put("written by a job", job.id);
      return 42;
    }, ending);
    await queue.enqueue(0, { id: "dead" });
    await queue.enqueue(0, { id: "done" });
    await queue.result("done");
    await queue.result("dead").catch(() => undefined);
    ending.abort();
    await working;
  }
  await client.queue("removed").destroy();
}

/** Leaves an index, a count, and a unique index with a duplicate. */
async function buildIndexes(client: Client, propose: Propose): Promise<void> {
  const user = { email: "ann@example.com", city: "Oslo", since: new Date(0), age: 30, isNew: true };
  for (const id of ["ann", "bob"]) await client.put(`people/users/${id}`, user);
  const table = { module: "people", table: "users", isEnforced: true, awaitsMigration: false };
  const indexes = [
    { ...table, name: "byCity", kind: "index", fields: ["city"] },
    { ...table, name: "perAge", kind: "count", fields: ["age", "since", "isNew"] },
    { ...table, name: "byEmail", kind: "unique", fields: ["email"] },
    { ...table, name: "dropped", kind: "count", fields: [] },
  ] as const;
  await propose({ type: "declare-indexes", indexes, release });
  for (const number of [1, 2, 3]) await propose({ type: "build-index", id: `people/#${number}/` });
  await propose({ type: "drop-index", id: "people/#4/" });
  await client.put(`people/${table.table}/visitor`, {}, { ttlMs: YEAR_MS });
  const entries = [{ key: "people/#2/", value: 1 }];
  await propose({
    type: "effects",
    release,
    parts: [{ reads: [], entries, operations: [], outcome: { type: "returned" } }],
  });
}

/** Sends the commands that a client sends only at certain moments, or never. */
async function sendRareCommands(propose: Propose): Promise<void> {
  // Version 1 is not the next one, so each later build must refuse this command, too.
  await propose({ type: "format", version: 1 });
  await propose({ type: "get", key: "json" });
  await propose({ type: "put", key: "short", value: 1, ttlMs: DAY_MS, keepTtl: true });
  await propose({ type: "expire", key: "short", ttlMs: 2 * DAY_MS });
  await propose({ type: "delete", key: "short" });
  await propose({ type: "call", module: "seats", name: "reserve", arguments: [], id: "call" });

  const revoked = await propose({ type: "grant-lease", ttlMs: DAY_MS, ...HOLDER });
  await propose({ type: "put", key: "revoked", value: "v", lease: { id: revoked } });
  await propose({ type: "revoke-lease", lease: revoked });
  await propose({ type: "raise-tokens", above: 7 });
  await propose({ type: "pause-jobs", isPaused: false });
  await propose({ type: "broadcast", channel: "c", lines: "1", after: { stream: "s", offset: 0 } });
  await propose({ type: "renew-lease", lease: revoked, lowestRequest: 1 });

  // This worker stays away, with a report and a job that it must abort.
  const lease = await propose({ type: "grant-lease", ttlMs: DAY_MS, ...HOLDER });
  const [worker, queue] = [{ lease, request: 1 }, "away"];
  const [reported, aborted] = [jobOf(queue, "reported"), jobOf(queue, "aborted")];
  await propose({ type: "job-batch", jobs: [reported, undefined, aborted] });
  await propose({ type: "work", ...worker, queue, concurrency: 2 });
  await propose({ type: "attendance", workers: [{ ...worker, awayAfter: 2 }] });
  await propose({ type: "report", ...worker, reports: [{ claim: 1, report: "50" }] });
  await propose({ type: "report-stacks", ...worker, reports: [{ claim: 1, report: "at main" }] });
  // The worker does not have this claim.
  const end = { type: "done", claim: 9, operations: [] } as const;
  const call = { module: "seats", name: "reserve", arguments: [], id: "call" };
  await propose({ type: "finish-call", ...worker, end, ...call });
  const effects = { reads: [], operations: [], outcome: { type: "returned" } } as const;
  await propose({ type: "effects", release, parts: [effects], job: { ...worker, end } });
  const failed = { ...effects, outcome: { type: "thrown", name: "E", message: "m" } } as const;
  await propose({ type: "effects", release, parts: [effects, failed] });
  await propose({ type: "cancel-job", queue, id: "aborted" });
  await propose({ type: "renew-lease", lease, lowestRequest: 3 });

  // The query `job` finds one of these two jobs with `since`, and the other one without.
  await propose(jobOf(queue, "twice"));
  await propose({ type: "cancel-job", queue, id: "twice" });
  await propose(jobOf(queue, "twice"));
  await propose({ type: "job-batch", jobs: [undefined, jobOf(queue, "twice")] });
}

/** Leaves a queue that waits for its rate limit. */
async function exhaustRate(client: Client, propose: Propose): Promise<void> {
  const queue = "paced";
  await client.queue(queue).configure({ rateLimit: { max: 1, perMs: DAY_MS } });
  for (const id of ["first", "second"]) await propose(jobOf(queue, id));
  const lease = await propose({ type: "grant-lease", ttlMs: DAY_MS, ...HOLDER });
  await propose({ type: "work", lease, request: 1, queue, concurrency: 2 });
  await propose({ type: "leave", lease, request: 1 });
  await propose({ type: "end-lease", lease });
}

/** Leaves a job that waits for a worker with other code. */
async function parkJob(propose: Propose): Promise<void> {
  await propose(jobOf("changed", "parked"));
  const lease = await propose({ type: "grant-lease", ttlMs: DAY_MS, ...HOLDER });
  await propose({ type: "work", lease, request: 1, queue: "changed", concurrency: 1 });
  const end = { type: "parked", claim: 1, isMismatch: true, reason: "a step is gone" } as const;
  await propose({ type: "finish", lease, request: 1, ends: [end] });
}

/** Lets attempts fail in several ways. The back-off is long, so that the last records still show it. */
async function failJobs(client: Client, propose: Propose): Promise<void> {
  const queue = "failures";
  await client.queue(queue).configure({ backoff: { baseMs: 10 * DAY_MS, maxMs: 30 * DAY_MS } });
  const lease = await propose({ type: "grant-lease", ttlMs: 2000, ...HOLDER });
  await propose({ type: "put", key: "lapsed", value: "v", lease: { id: lease } });
  const worker = { lease, request: 1 };
  await propose({ type: "work", ...worker, queue, concurrency: 2 });
  let claim = 0;
  const finish = (end: JobEnd) => propose({ type: "finish", ...worker, ends: [end] });

  // The back-off doubles for the second attempt, and reaches its maximum with the third one.
  for (const attempts of [2, 3]) {
    const id = `failed-${attempts}`;
    await propose(jobOf(queue, id));
    for (let attempt = 1; attempt <= attempts; attempt += 1) {
      if (attempt > 1) await propose({ type: "reschedule", queue, id, delayMs: 0 });
      await finish({ type: "failed", claim: (claim += 1), reason: "no luck" });
    }
  }

  await propose(jobOf(queue, "redriven"));
  await finish({ type: "dead", claim: (claim += 1), reason: "no luck", isFinal: true });
  await propose({ type: "redrive", queue, id: "redriven" });

  // The worker keeps the redriven job until its lease expires, and returns the other one.
  await propose(jobOf(queue, "returned"));
  await propose({ type: "attendance", workers: [{ ...worker, awayAfter: claim + 1 }] });
  while ((await client.listLeases()).some(({ id }) => id === lease)) await delay(10);
  const { delayed, waiting } = await client.queue(queue).status();
  assert.deepEqual([delayed, waiting], [3, 1], "the leader has taken jobs back: run this again");
}

/** Leaves a job and its signal, each with a trace context. */
async function addTracedJob(propose: Propose): Promise<void> {
  const trace = `00-${"a".repeat(32)}-${"b".repeat(16)}-01 1 vendor=state`;
  await propose({ ...jobOf("traced", "a"), trace });
  await propose({ type: "send", queue: "traced", job: "a", name: "paid", data: "7", trace });
}

function jobOf(queue: string, id: string): StoreCommand<"enqueue"> {
  return { type: "enqueue", queue, id, data: "0" };
}

/** Leaves a parent in its second round. One child has finished with a history, and the other one waits. */
async function beginFamily(client: Client): Promise<void> {
  const [parents, children] = [defineQueue<number>("parents"), defineQueue<number>("children")];
  const parent = workflow<number, void>(async (round, flow) => {
    if (round === 1) return flow.restart(2);
    await flow.child("first", children, 1);
    await flow.child("second", children, 2, { id: "late", delayMs: YEAR_MS });
  });
  const child = workflow<number, void>((_, flow) => flow.step("only", () => undefined));
  const stop = new AbortController();
  const workers = [
    client.queue(parents).work(parent, { signal: stop.signal }),
    client.queue(children).work(child, { signal: stop.signal }),
  ];
  await client.queue(parents).enqueue(1, { id: "parent" });
  while ((await client.queue(parents).get("parent"))?.waitingFor[0]?.name !== "second")
    await delay(10);
  stop.abort();
  await Promise.all(workers);
}

/** Returns the idempotency key of the step that never ends. */
async function beginWorkflow(client: Client): Promise<string> {
  await beginFamily(client);
  const trips = client.queue("trips");
  await trips.configure({ backoff: { baseMs: 1, maxMs: 1 } });
  await trips.enqueue("Rome", { id: "trip" });
  const key = await new Promise<string>((resolve) => {
    const steps = workflow(async (_, flow) => {
      await flow.step("flight", () => "booked");
      await flow.step("hotel", ({ idempotencyKey }) => (resolve(idempotencyKey), hang()));
    });
    void trips.work(steps);
  });
  await trips.send("trip", "paid", 7, { id: "hook" });
  await trips.enqueue("Paris", { key: "next", replace: true, delayMs: YEAR_MS });
  return key;
}

/** Returns the id of a transaction that is decided, and that one participant has not committed. */
async function beginTwoPhase(client: Client): Promise<string> {
  const participants = { orders: new FakeParticipant(), stock: new FakeParticipant() };
  participants.stock.before.commit = refuse;
  const { id } = await twoPhase(client, "shop", participants).run(async (tx) => {
    await tx.prepare("orders", async (rows) => rows.push("order"));
    await tx.prepare("stock", async (rows) => rows.push("item"));
  });
  // The leader computes the next occurrences of the schedules on its own.
  while ((await client.listSchedules()).some(({ next }) => next === undefined)) await delay(10);
  return id;
}
