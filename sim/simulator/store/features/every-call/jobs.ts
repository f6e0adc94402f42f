/** Tours of queues, topics, workers and cron jobs. */

import { onAbort, pause } from "../../../../../src/raft/util/scope.ts";
import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import type { CronHandler } from "../../../../../src/store/jobs/client/cron.ts";
import type { Queue } from "../../../../../src/store/jobs/client/queue.ts";
import type { JobState } from "../../../../../src/store/protocol/results.ts";
import { defineQueue } from "../../../../../src/store/jobs/protocol/define-queue.ts";
import { withoutFrames } from "../../clients/process.ts";
import { AMOUNT, dateAt, expect, failureOf, itemsOf, MONTH_MS, type Tour } from "./session.ts";

export const settings: Tour = async ({ store }, name) => {
  const queue = store.queue(name);
  const given = {
    maxAttempts: 7,
    backoff: { baseMs: 30, maxMs: 70 },
    maxRunning: 4,
    maxWaiting: 11,
    maxDeadLetters: 12,
    maxTotalDeadLetters: 13,
    rateLimit: { max: 3, perMs: 900 },
    attemptTimeoutMs: 800,
    keep: { jobs: 14, bytes: 15_000, ageMs: MONTH_MS },
  };
  const names = Object.keys(given) as (keyof typeof given)[];
  const read = async (): Promise<object> => {
    const listed = (await store.listQueues()).find((each) => each.name === name);
    return Object.fromEntries(names.map((each) => [each, listed?.[each]]));
  };
  await queue.configure({});
  const defaults = await read();
  await queue.configure(given);
  await queue.configure({ backoff: { baseMs: 30 }, keep: {} });
  expect("the settings of a queue", await read(), given);
  await queue.configure(Object.fromEntries(names.map((each) => [each, null])));
  expect("the settings after null", await read(), defaults);

  const times = {
    cron: "30 2 29 2 *",
    timeZone: "Europe/Berlin",
    overlap: "allow",
    catchUpMs: 5,
  } as const;
  await store.schedule(name, { ...times, queue: name, data: 1 });
  const { cron, timeZone, overlap, catchUpMs } =
    (await store.listSchedules()).find((each) => each.name === name) ?? {};
  expect("a schedule", { cron, timeZone, overlap, catchUpMs }, times);
  await queue.destroy();
  const left = (await store.listSchedules()).filter((each) => each.name === name);
  expect("the schedules of a removed queue", left, []);
};

/** Without a worker, only the calls change the jobs. */
export const waitingJobs: Tour = async ({ store, clock }, name) => {
  const definition = defineQueue(name, AMOUNT);
  const queue = store.queue(definition);
  const at = dateAt(clock.wallTime() + MONTH_MS);
  await queue.configure({ maxWaiting: 6, keep: { jobs: 5, ageMs: MONTH_MS }, backoff: null });
  await failureOf("a job against its schema", queue.enqueue(-1), "RAFT_INVALID_COMMAND");
  const added = await queue.enqueueMany([
    ...["a", "b", "c"].map((id) => ({ id, data: 1 })),
    { id: "d", data: 1, at },
    { id: "a", data: 1, at },
  ]);
  const statuses = added.map(({ id, status }) => `${id} ${status}`);
  expect("enqueueMany", statuses, ["a added", "b added", "c added", "d added", "a exists"]);
  expect("the state of a job that exists", added.at(-1)?.state, "waiting");
  await failureOf("an id with other data", queue.enqueue(2, { id: "a" }), "RAFT_ID_IN_USE");
  expect("the time of a job", (await queue.get("d"))?.dueAt, at);
  const topic = store.topic<number>(name);
  await topic.subscribe(definition);
  await topic.publish(3, { id: "e" });
  expect("a repeated message", (await topic.publish(3, { id: "e" })).status, "exists");
  await failureOf("the id of a message", queue.enqueue(3, { id: "e" }), "RAFT_ID_IN_USE");
  await store.transaction((tx) => tx.enqueue(definition, 4, { id: "f", delayMs: MONTH_MS }));
  await failureOf("a job in a full queue", queue.enqueue(5), "RAFT_LIMIT_REACHED");
  const adding = store.transaction((tx) => tx.enqueue(definition, 5));
  await failureOf("a transaction with a job for a full queue", adding, "RAFT_LIMIT_REACHED");
  const subscriptions = (await store.listSubscriptions()).filter((each) => each.topic === name);
  expect("the subscriptions", subscriptions, [{ topic: name, queue: name }]);
  await topic.unsubscribe(definition);
  await store.transaction((tx) => tx.publish(name, 6));

  expect("reschedule", await queue.reschedule("b", { delayMs: MONTH_MS }), true);
  expect("cancel", [await queue.cancel("c"), await queue.cancel("z")], [true, false]);
  expect("the waiting jobs", await idsOf(queue, "waiting"), ["a", "e"]);
  expect("the delayed jobs", await idsOf(queue, "delayed"), ["b", "d", "f"]);
  await failureOf("the result of a cancelled job", queue.result("c"), "RAFT_JOB_FAILED");
  expect("delete", await queue.delete("c"), true);
  await failureOf("the result of a deleted job", queue.result("c"), "RAFT_UNKNOWN_JOB");
  await queue.pause();
  const listed = (await store.listQueues()).find((each) => each.name === name);
  expect("a listed queue", [listed?.isPaused, listed?.waiting, listed?.maxWaiting], [true, 2, 6]);
  await queue.resume();
  expect("empty", await queue.empty(), { deleted: 5, kept: 0 });
  const { id } = await queue.enqueue(7, { key: "k", replace: true, at });
  const second = await queue.enqueue(8, { key: "k", replace: true });
  const { data, state } = (await queue.get(id)) ?? {};
  expect("replace", [second.id, second.status, data, state], [id, "replaced", 8, "waiting"]);
  expect("destroy", [await queue.destroy(), await queue.destroy()], [true, false]);
};

type Plan = "fails once" | "hangs once" | "dies once" | "dies" | "returns a map";

/** Faults can repeat any attempt, so no check counts them. */
export const runningJobs: Tour = async ({ store, clock }, name, signal) => {
  const queue = store.queue<Plan>(name);
  const options = { signal, timeoutMs: 10_000 };
  /** The idempotency keys of the attempts of each job. */
  const keys = new Map<string, Set<string>>();
  let mayLive = false;
  const handler: JobHandler<Plan> = async (job) => {
    const { id, data, attempt, idempotencyKey } = job;
    keys.set(`${id} ${data}`, new Set(keys.get(`${id} ${data}`)).add(idempotencyKey));
    if (data === "dies" || (data === "dies once" && !mayLive)) return job.deadLetter(`${id} dies`);
    if (data === "returns a map") return new Map();
    if (data === "fails once" && attempt === 1) throw new Error("the job fails");
    job.progress({ id });
    if (data === "hangs once" && attempt === 1)
      await new Promise((resolve) => onAbort(job.signal, () => resolve(undefined)));
    await pause(clock, 10);
    return { id, data };
  };
  const retries = { maxAttempts: 50, backoff: { baseMs: 10, maxMs: 50 } };
  await queue.configure(retries);
  queue.work(withoutFrames(handler), { signal, graceMs: 0 }).catch(() => undefined);
  for (const data of ["fails once", "hangs once"] as const) {
    await queue.delete("a");
    await queue.enqueue(data, { id: "a", ...retries, attemptTimeoutMs: 400 });
    expect("the result of a job", await queue.result("a", options), { id: "a", data });
  }
  const { state, attempts = 0, failures = [] } = (await queue.get("a")) ?? {};
  expect(
    "a job that has timed out",
    [state, attempts > 1, failures.length > 0],
    ["done", true, true],
  );
  await queue.enqueue("returns a map", { id: "b" });
  await failureOf("a result that is no plain data", queue.result("b", options), "RAFT_NO_RESULT");

  await queue.enqueueMany(["c", "d", "e"].map((id) => ({ id, data: "dies once", key: "k" })));
  const letters = await itemsOf(queue.deadLetters({ signal }), 3);
  expect(
    "the dead letters",
    letters.map(({ error }) => error),
    ["c dies", "d dies", "e dies"],
  );
  await failureOf("the result of a dead letter", queue.result("c"), "RAFT_JOB_FAILED");
  mayLive = true;
  expect("the number of redriven jobs", (await queue.redrive()).redriven, 3);
  expect("a redriven job", await queue.result("e", options), { id: "e", data: "dies once" });
  await queue.enqueueMany(["f", "g"].map((id) => ({ id, data: "dies", key: "k" })));
  await failureOf("the result of a dead letter", queue.result("g", options), "RAFT_JOB_FAILED");
  expect("the list of dead letters", await idsOf(queue, "dead"), ["f", "g"]);
  expect("deleteDeadLetters", await queue.deleteDeadLetters(), { deleted: 2, kept: 0 });
  expect("the finished jobs", await idsOf(queue, "done"), ["e", "d", "c", "b", "a"]);

  for (const [job, own] of keys) expect(`the number of idempotency keys of ${job}`, own.size, 1);
  const all = new Set([...keys.values()].flatMap((own) => [...own]));
  expect("the number of all idempotency keys", all.size, keys.size);
};

/** A dead letter stops only its own group, and only until the limit is raised. */
export const groups: Tour = async ({ store }, name, signal) => {
  const queue = store.queue(name);
  await queue.configure({ maxDeadLetters: 1, maxAttempts: 50 });
  const handler = withoutFrames((job) => (job.id === "a" ? job.deadLetter("a dies") : job.id));
  queue.work(handler, { signal, graceMs: 0 }).catch(() => undefined);
  await queue.enqueue(0, { id: "a", group: "g" });
  await failureOf("the result of a dead letter", queue.result("a", { signal }), "RAFT_JOB_FAILED");
  await queue.enqueueMany(["b", "c", "d"].map((id) => ({ id, data: 0, group: "g" })));
  await queue.enqueue(0, { id: "e", group: "h" });
  expect("the result in another group", await queue.result("e", { signal }), "e");
  expect("the jobs of a stopped group", await idsOf(queue, "waiting", "g"), ["b", "c", "d"]);
  expect("the jobs of another group", await idsOf(queue, "waiting", "h"), []);
  await queue.configure({ maxDeadLetters: 2 });
  expect("the result in a resumed group", await queue.result("d", { signal }), "d");
};

/** One command adds jobs to more queues than a small agenda keeps in memory. */
export const manyQueues: Tour = async ({ store }, name, signal) => {
  const names = ["a", "b", "c", "d"].map((each) => `${name}/${each}`);
  for (const each of names)
    store
      .queue(each)
      .work(() => each, { signal, graceMs: 0 })
      .catch(() => undefined);
  // In the second round, all workers are idle, so only this command can start the jobs.
  for (const id of ["first", "second"]) {
    await store.transaction((tx) => {
      for (const each of names) tx.enqueue(each, null, { id, maxAttempts: 50 });
    });
    for (const each of names)
      expect("the result of a job", await store.queue(each).result(id, { signal }), each);
  }
};

/** Two clients run the same cron job. */
export const cronJobs: Tour = async ({ store, kv, clock, rng, hasCorrectClocks }, name, signal) => {
  const times = rng.pick(["* * * * * *", { everyMs: 1000 }]);
  const ids = new Map<string, Date>();
  const stopping = new AbortController();
  onAbort(signal, () => stopping.abort());
  const options = {
    signal: stopping.signal,
    overlap: rng.pick(["skip", "allow"] as const),
    timeZone: typeof times === "string" ? "Asia/Kathmandu" : undefined,
    catchUpMs: 0,
    graceMs: 0,
  };
  const run = (client: typeof store): Promise<void> =>
    client.cron(
      name,
      times,
      ({ id, scheduledAt }, tx) => {
        ids.set(id, scheduledAt);
        tx.increment(`${name}/${id}`);
      },
      options,
    );
  const running = Promise.allSettled([run(store), run(kv)]);
  await pause(clock, 3000, signal);
  stopping.abort();
  await running;
  const listed = (await store.listSchedules()).find((each) => each.name === name);
  if (ids.size > 0) expect("the queue of a cron job", listed?.queue, `cron/${name}`);
  await store.unschedule(name);
  for (const [id, at] of ids) {
    const time = at.toISOString().replace(/(:00)?\.000Z/, "Z");
    expect("the id of an occurrence", id, `${name}/${time}`);
  }
  // An occurrence can come again after all clocks were set back.
  for (const { key, value } of await itemsOf(store.scan({ prefix: `${name}/` })))
    if (hasCorrectClocks) expect(`the number of runs of ${key}`, value, 1);
};

/** The handler of a cron job can do what that of a queue can. The only occurrence is added by hand. */
export const cronHandlers: Tour = async ({ store, clock }, name, signal) => {
  const queue = store.queue(`cron/${name}`);
  let runs = 0;
  const handler: CronHandler = async (job) => {
    if ((runs += 1) === 1) return job.retryAfter(10);
    job.progress(runs);
    await pause(clock, 300, job.signal);
    return job.deadLetter(`has the progress ${String((await queue.get("a"))?.progress)}`);
  };
  store.cron(name, "0 0 L 2 *", handler, { signal }).catch(() => undefined);
  await queue.enqueue(null, { id: "a" });
  const [letter] = await itemsOf(queue.deadLetters({ signal }), 1);
  expect("the dead letter of a cron job", letter?.error, "has the progress 2");
  const { next } = (await store.listSchedules()).find((each) => each.name === name) ?? {};
  const dayAfter = dateAt(Number(next) + 86_400_000).toISOString();
  expect("the day after the last one of February", dayAfter.slice(5, 10), "03-01");
  await store.unschedule(name);
};

/** Reads a list in pages of two jobs. */
async function idsOf(
  queue: Pick<Queue, "list">,
  state: JobState,
  group?: string,
): Promise<readonly string[]> {
  const ids: string[] = [];
  let after: string | undefined;
  do {
    const { jobs, next } = await queue.list({ state, group, after, limit: 2 });
    ids.push(...jobs.map(({ id }) => id));
    after = next;
  } while (after !== undefined);
  return ids;
}
