/** Tests of queues and topics with clients and a cluster of real members. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { expect, test } from "vitest";
import { queueMetrics } from "../../../../src/store/metrics/index.ts";
import { Calls } from "../../../../src/raft/client/calls.ts";
import type { RaftError } from "../../../../src/raft/errors.ts";
import { Client } from "../../../../src/store/client/client.ts";
import type { JobEvent } from "../../../../src/store/jobs/client/attempt.ts";
import type { DeadLetter, Queue } from "../../../../src/store/jobs/client/queue.ts";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { STORE_NAME } from "../../../../src/store/protocol/commands.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";
import type { ManualClock } from "../../../support/manual-clock.ts";
import { World } from "../../support/world.ts";

/** Waits until the cluster has the newest format version. */
async function start(): Promise<World & { readonly clock: ManualClock }> {
  const world = await World.start();
  const { clock } = world.cluster;
  await clock.advance(1_000);
  return Object.assign(world, { clock });
}

test("a client adds jobs, and workers of other clients run them", async () => {
  const world = await start();
  const { clock } = world;
  const mail = world.client("n1").queue<{ readonly order: number }>("mail");
  const first = await clock.settle(mail.enqueue({ order: 7 }, { id: "order-7", key: "customer" }));
  expect(first.status).toBe("added");
  const second = await clock.settle(mail.enqueue({ order: 7 }, { id: "order-7" }));
  expect(second).toEqual({
    id: "order-7",
    index: first.index + 1,
    status: "exists",
    state: "waiting",
  });
  await clock.settle(mail.enqueue({ order: 9 }, { delayMs: 60_000, priority: "high" }));
  const shutdown = new AbortController();
  const orders: number[] = [];
  const working = world
    .client("n2")
    .queue<{ readonly order: number }>("mail")
    .work(({ data }) => orders.push(data.order), { signal: shutdown.signal });
  await clock.advance(1_000);
  expect(orders).toEqual([7]);
  await clock.advance(60_000);
  expect(orders).toEqual([7, 9]);
  shutdown.abort();
  await clock.settle(working);
  expect(await world.stop()).toBe(0);
});

test("a job whose end was replicated counts as done once, even if the answer is lost", async () => {
  const world = await start();
  const { clock, cluster } = world;
  const events: string[] = [];
  const onEvent = (message: unknown): void => void events.push((message as JobEvent).type);
  subscribe("quorate:job", onEvent);
  const [client, other] = [world.client("n1"), world.client("n2")];
  void client.queue("q").work((_, tx) => tx.increment("n"));
  await clock.advance(1_000);
  const { index } = await clock.settle(other.queue("q").enqueue({}));
  // The end of the job is committed, but the client does not know it yet.
  await clock.until(() => cluster.running.some(({ node }) => node.status().commitIndex > index));
  for (const id of cluster.ids) cluster.network.cut(id, "client 0");
  expect((await clock.settle(other.get("n"))).value).toBe(1);
  expect(events).toEqual(["started"]);
  await clock.advance(5_000);
  cluster.network.healAll();
  await clock.advance(5_000);
  expect(events).toEqual(["started", "done"]);
  expect((await clock.settle(other.get("n"))).value).toBe(1);
  unsubscribe("quorate:job", onEvent);
  expect(await world.stop()).toBe(0);
});

test("each job is counted once while leaders are killed", async () => {
  const world = await start();
  const { clock, cluster } = world;
  const names = ["n1", "n2", "n3"];
  for (const name of names)
    void world
      .client(name)
      .queue("q")
      .work((_, tx) => tx.increment("n"), { concurrency: 3 });
  const producer = world.client("n1").queue("q");
  for (let kill = 0; kill < 6; kill += 1) {
    const jobs = Array.from({ length: 20 }, (_, at) =>
      producer.enqueue({}, { id: `${kill}/${at}` }),
    );
    await clock.advance(5);
    const leader = cluster.running.find(({ node }) => node.status().role === "leader");
    cluster.crash(leader?.id ?? "");
    await clock.settle(Promise.all(jobs));
    await cluster.boot(leader?.id ?? "");
    await clock.advance(1_000);
  }
  await clock.advance(20_000);
  expect((await clock.settle(world.client("n2").get("n"))).value).toBe(120);
  expect(await world.stop()).toBe(0);
});

test("the jobs of a client that is closed run elsewhere at once, and their attempts do not count", async () => {
  const world = await start();
  const { clock } = world;
  const [closed, other] = [world.client("n1"), world.client("n2")];
  const working = closed.queue("q").work(() => new Promise(() => undefined));
  await clock.settle(other.queue("q").enqueue({}));
  await clock.advance(1_000);
  await clock.settle(closed.close());
  const attempts: number[] = [];
  void other.queue("q").work(({ attempt }) => attempts.push(attempt));
  await clock.advance(100);
  expect(attempts).toEqual([1]);
  await clock.settle(working);
  expect(await world.stop()).toBe(0);
});

/** Collects the dead letters of a queue until the iteration ends. */
function collect(queue: Queue, signal?: AbortSignal): DeadLetter[] & { ended?: boolean } {
  const found: DeadLetter[] & { ended?: boolean } = [];
  void (async () => {
    for await (const letter of queue.deadLetters({ signal })) found.push(letter);
    found.ended = true;
  })();
  return found;
}

test("deadLetters delivers existing and new dead letters, also if their worker has died (bullmq#3282)", async () => {
  const world = await start();
  const { clock } = world;
  const [client, worker, killed] = [world.client("n1"), world.client("n2"), world.client("n3")];
  const queue = client.queue("q");
  await clock.settle(queue.configure({ maxAttempts: 1 }));
  const stopping = new AbortController();
  const working = worker
    .queue("q")
    .work((job) => job.deadLetter("no address"), { signal: stopping.signal });
  await clock.settle(queue.enqueue({ order: 1 }, { id: "a" }));
  await clock.advance(1_000);
  const shutdown = new AbortController();
  const [first, second] = [collect(queue, shutdown.signal), collect(queue)];
  await clock.advance(25_000);
  const endedAt = expect.any(Date) as Date;
  const letter = {
    id: "a",
    data: { order: 1 },
    error: "no address",
    attempts: 1,
    endedAt,
  };
  expect(first).toEqual([letter]);
  const ageMs = clock.wallTime() - Number(first[0]?.endedAt);
  expect(ageMs).toBeGreaterThan(25_000);
  expect(ageMs).toBeLessThan(27_000);
  stopping.abort();
  await clock.settle(working);
  void killed.queue("q").work(() => new Promise(() => undefined));
  await clock.settle(queue.enqueue({ order: 2 }, { id: "b" }));
  await clock.advance(1_000);
  world.kill(killed);
  await clock.advance(20_000);
  expect(first[1]).toMatchObject({
    id: "b",
    error: expect.stringContaining("that ran the job has died") as string,
  });
  shutdown.abort();
  await clock.advance(10);
  expect([first.ended, second.ended]).toEqual([true, undefined]);
  expect(await world.stop()).toBe(0);
  expect(second).toEqual(first);
  expect(second.ended).toBe(true);
});

test("a client whose first call is deadLetters gets each dead letter once", async () => {
  const world = await start();
  const { clock } = world;
  const queue = world.client("n1").queue("q");
  void queue.work((job) => job.deadLetter("no address"));
  await clock.settle(queue.enqueue({}, { id: "a" }));
  await clock.advance(1_000);
  const found = collect(world.client("n2").queue("q"));
  await clock.advance(1_000);
  expect(found.map(({ id }) => id)).toEqual(["a"]);
  expect(await world.stop()).toBe(0);
});

test("dead letters can be redriven and deleted, and a queue can be paused", async () => {
  const world = await start();
  const { clock } = world;
  const client = world.client("n1");
  const queue = client.queue("q");
  let isFixed = false;
  const ran: string[] = [];
  void client.queue("q").work((job) => {
    ran.push(job.id);
    if (!isFixed) job.deadLetter("broken");
  });
  for (const id of ["a", "b", "c"]) await clock.settle(queue.enqueue({}, { id }));
  await clock.advance(1_000);
  expect(await clock.settle(queue.delete("a"))).toBe(true);
  expect(await clock.settle(queue.delete("a"))).toBe(false);
  isFixed = true;
  await clock.settle(queue.pause());
  expect(await clock.settle(queue.redrive({ id: "b" }))).toMatchObject({ redriven: 1 });
  expect(await clock.settle(queue.redrive())).toMatchObject({ redriven: 1 });
  expect(await clock.settle(queue.redrive())).toMatchObject({ redriven: 0 });
  await clock.advance(1_000);
  expect(ran).toEqual(["a", "b", "c"]);
  await clock.settle(queue.resume());
  await clock.advance(1_000);
  expect(ran).toEqual(["a", "b", "c", "b", "c"]);
  expect(await world.stop()).toBe(0);
});

test("a client deletes more dead letters than a single command does, and a queue that does not exist has none", async () => {
  const world = await start();
  const { clock } = world;
  const client = world.client("n1");
  const queue = client.queue("q");
  await clock.settle(queue.configure({ maxRunning: 10_000 }));
  const dying = new AbortController();
  const death = once(dying.signal, "abort");
  for (const concurrency of [1_000, 100])
    void queue.work(
      async (job) => {
        await death;
        job.deadLetter("broken");
      },
      { concurrency },
    );
  for (const count of [1_000, 20]) {
    const job = { type: "enqueue", queue: "q", data: {} } as const;
    const jobs = Array.from({ length: count }, () => job);
    await clock.settle(client.transaction({ when: [], then: jobs }));
  }
  await clock.advance(8_000);
  dying.abort();
  await clock.advance(1_000);
  expect(await clock.settle(queue.status())).toMatchObject({ dead: 1_020, running: 0 });

  const deleted = { deleted: 1_020, kept: 0 };
  expect(await clock.settle(queue.deleteDeadLetters())).toEqual(deleted);
  expect(await clock.settle(queue.status())).toMatchObject({ dead: 0 });
  const other = client.queue("misspelled");
  expect(await clock.settle(other.deleteDeadLetters())).toEqual({ deleted: 0, kept: 0 });
  expect(await world.stop()).toBe(0);
});

test("a client reads how many jobs a queue has, and cannot pause a queue that does not exist", async () => {
  const world = await start();
  const { clock } = world;
  const client = world.client("n1");
  const queue = client.queue("mail");
  const none = { waiting: 0, delayed: 0, running: 0, parked: 0, dead: 0, finished: 0, undone: 0 };
  expect(await clock.settle(queue.status())).toEqual({ ...none, isPaused: false });
  await expect(clock.settle(queue.pause())).rejects.toMatchObject({
    code: "RAFT_INVALID_COMMAND",
    message: expect.stringMatching(/^there is no queue "mail": check the name/) as string,
  });
  for (const name of ["mai", "mail", "mail2"]) await clock.settle(client.queue(name).enqueue({}));
  await clock.settle(queue.enqueue({}, { delayMs: 60_000 }));
  await clock.settle(queue.pause());
  const status = { ...none, waiting: 1, delayed: 1, isPaused: true };
  expect(await clock.settle(queue.status())).toEqual(status);
  void queue.work((job) => job.deadLetter("no address"));
  await clock.settle(queue.resume());
  await clock.advance(1_000);
  expect(await clock.settle(queue.status())).toEqual({
    ...none,
    delayed: 1,
    dead: 1,
    isPaused: false,
  });
  expect(await world.stop()).toBe(0);
});

/** Calls that wait as long as the cluster is unavailable. */
function callsOf(client: Client): readonly (() => Promise<unknown>)[] {
  return [
    () => client.queue("q").work(() => 1),
    () => client.election("e").run(() => 1),
    async () => client.queue("q").deadLetters().next(),
    async () => client.watch({ prefix: "" }).next(),
  ];
}

test("calls without a time limit reject if the client is closed, and all but work do so if no member has ever answered", async () => {
  const world = await start();
  const { clock } = world;
  const wrong = world.client("n9", { timeoutMs: 3_000 });
  const codes = callsOf(wrong)
    .slice(1)
    .map((call) => call().catch(codeOf));
  await clock.advance(4_000);
  expect(await clock.settle(Promise.all(codes))).toEqual(codes.map(() => "RAFT_TIMEOUT"));
  await clock.settle(wrong.close());
  for (const call of callsOf(wrong))
    expect(await clock.settle(call().catch(codeOf))).toBe("RAFT_STOPPED");
  expect(await world.stop()).toBe(0);
});

test("calls without a time limit wait if a member answers, although the cluster is not bootstrapped yet", async () => {
  const cluster: Cluster = Cluster.prepare({
    node: () => kvStore({ clock: cluster.clock }) as unknown as JournalOptions,
  });
  const { clock, ids, network } = cluster;
  const [first = "", ...others] = ids;
  await cluster.boot(first);
  const options = { endpoints: [`${first}:1`], link: network.clientLink("client"), clock };
  const client = Client.connect({ ...options, random: () => 0.5, timeoutMs: 3_000 });
  const ended: unknown[] = [];
  const ran: unknown[] = [];
  const calls = [...callsOf(client), () => client.queue("r").work(({ data }) => ran.push(data))];
  for (const call of calls) call().catch((error: unknown) => ended.push(codeOf(error)));
  await clock.advance(10_000);
  for (const id of others) await cluster.boot(id);
  await cluster.leader();
  await clock.advance(3_000);
  await clock.settle(client.queue("r").enqueue("late"));
  await clock.advance(1_000);
  expect([ended, ran]).toEqual([[], ["late"]]);
  await clock.settle(client.close());
  await cluster.stop();
  expect(clock.timers).toBe(0);
});

test("a query that waits rejects if its client is closed right after the first answer", async () => {
  const world = await start();
  const { clock, cluster } = world;
  const options = { endpoints: ["n1:1"], link: cluster.network.clientLink("client"), clock };
  const calls = new Calls({ ...options, random: () => 0.5 }, {}, STORE_NAME);
  const closed = calls.run({ type: "status" }, () => undefined).then(() => calls.close());
  const codes: unknown[] = [];
  calls.poll([], () => undefined, {}).catch((error: unknown) => codes.push(codeOf(error)));
  await clock.settle(closed);
  await clock.advance(1_000);
  expect(codes).toEqual(["RAFT_STOPPED"]);
  expect(await world.stop()).toBe(0);
});

function codeOf(error: unknown): unknown {
  return (error as RaftError).code;
}

test("the leader reports the numbers of jobs to Prometheus, and no other member does", async () => {
  const world = await start();
  const { clock, cluster } = world;
  const queue = world.client("n1").queue("mail");
  await clock.settle(queue.enqueue({}));
  await clock.settle(queue.enqueue({}, { delayMs: 60_000 }));
  const texts = cluster.running.map(({ node }) => clock.settle(queueMetrics(node)));
  const [text, ...others] = (await Promise.all(texts)).filter((each) => each !== "");
  expect(others).toEqual([]);
  expect(text).toContain('quorate_jobs{queue="mail",state="waiting"} 1\n');
  expect(text).toContain('quorate_jobs{queue="mail",state="delayed"} 1\n');
  expect(text).toContain('quorate_workers{queue="mail"} 0\n');
  expect(text).toContain('quorate_jobs_finished_total{queue="mail"} 0\n');
  expect(text).toContain('quorate_jobs_undone_total{queue="mail"} 0\n');
  expect(await world.stop()).toBe(0);
});

test("a transaction writes data and adds jobs together, or does neither", async () => {
  const world = await start();
  const { clock } = world;
  const client = world.client("n1");
  const ran: string[] = [];
  for (const queue of ["mail", "invoice", "stock"]) {
    void client.queue(queue).work(({ data }) => ran.push(`${queue} ${JSON.stringify(data)}`));
    if (queue !== "stock") await clock.settle(client.topic("placed").subscribe(queue));
  }
  const order = client.transaction(async (tx) => {
    if ((await tx.get("order/7")) !== undefined) return "known";
    tx.put("order/7", "ordered");
    tx.publish("placed", { order: 7 });
    tx.enqueue("stock", { order: 7 }, { id: "order-7" });
    return "ordered";
  });
  expect(await clock.settle(order)).toBe("ordered");
  await clock.advance(1_000);
  expect(ran.toSorted()).toEqual(['invoice {"order":7}', 'mail {"order":7}', 'stock {"order":7}']);
  const failed = client.transaction((tx) => {
    tx.publish("placed", { order: 8 });
    tx.increment("order/7");
  });
  await expect(clock.settle(failed)).rejects.toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  const list = client.transaction({
    when: [{ key: "order/7", expected: { type: "absent" } }],
    then: [{ type: "publish", topic: "placed", data: { order: 9 } }],
    else: [{ type: "enqueue", queue: "stock", data: { order: 10 } }],
  });
  expect(await clock.settle(list)).toMatchObject({
    status: "conflict",
    results: [{ status: "added" }],
  });
  await clock.settle(client.topic("placed").unsubscribe("mail"));
  await clock.settle(client.topic("placed").publish({ order: 11 }));
  await clock.advance(1_000);
  expect(ran.slice(3).toSorted()).toEqual(['invoice {"order":11}', 'stock {"order":10}']);
  expect(await world.stop()).toBe(0);
});

test("a workflow continues at another process after its worker has died", async () => {
  const world = await start();
  const { clock } = world;
  const steps: string[] = [];
  const trip = workflow(async (_, flow) => {
    await flow.step("flight", ({ id }) => void steps.push(id));
    await flow.step("hotel", ({ id }) =>
      steps.push(id) === 2 ? new Promise<number>(() => undefined) : 1,
    );
  });
  const killed = world.client("n1");
  void killed.queue("trips").work(trip);
  const client = world.client("n2");
  await clock.settle(client.queue("trips").enqueue({}, { id: "t" }));
  await clock.advance(1_000);
  world.kill(killed);
  void client.queue("trips").work(trip);
  await clock.advance(20_000);
  expect(steps).toEqual(["t/flight", "t/hotel", "t/hotel"]);
  expect(await world.stop()).toBe(0);
});

test("queues and topics refuse invalid names, options and data before they send anything", async () => {
  const world = await start();
  const client = world.client("n1");
  expect(() => client.queue("a\0b")).toThrow("the name of a queue must be");
  expect(() => client.topic("")).toThrow("the name of a topic must be");
  const queue = client.queue("q");
  const map = queue.enqueue({ at: new Map() });
  await expect(map).rejects.toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  await expect(queue.enqueue("x".repeat(16_384))).rejects.toMatchObject({ code: "RAFT_TOO_LARGE" });
  await expect(queue.enqueue({}, { delay: 1 } as object)).rejects.toThrow("delay is not an option");
  await expect(queue.configure({ maxRunning: 0 })).rejects.toThrow("from 1 to 10000, not 0");
  await expect(queue.configure({ backoff: { baseMs: 0 } })).rejects.toThrow("backoff.baseMs must");
  await expect(queue.work(() => 1, { concurrency: 0 })).rejects.toThrow("from 1 to 1000, not 0");
  await expect(client.topic("t").subscribe("")).rejects.toThrow("the name of a queue must be");
  expect(await world.stop()).toBe(0);
});

test("a topic has at most 100 queues", async () => {
  const world = await start();
  const { clock } = world;
  const topic = world.client("n1").topic("t");
  const names = Array.from({ length: 100 }, (_, at) => `q${at}`);
  await clock.settle(Promise.all(names.map((name) => topic.subscribe(name))));
  await clock.settle(topic.subscribe("q0"));
  await expect(clock.settle(topic.subscribe("q100"))).rejects.toMatchObject({
    code: "RAFT_LIMIT_REACHED",
    message: 'the topic "t" already has 100 queues: unsubscribe one to make room for "q100"',
  });
  expect(await world.stop()).toBe(0);
});
