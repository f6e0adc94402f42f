/** Tests that failed attempts are logged, and that a job keeps them. */

import { expect, onTestFinished, test, vi } from "vitest";
import { MAX_STACK_LENGTH } from "../../../../src/store/jobs/protocol/jobs.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";
import { QueueStore } from "../../support/queue-store.ts";

async function start() {
  const lines: string[] = [];
  const warn = vi.spyOn(console, "warn").mockImplementation((line) => lines.push(String(line)));
  const db = await testCluster();
  onTestFinished(() => db.close().then(() => warn.mockRestore()));
  return { db, queue: db.queue("mail"), lines };
}

function sendMail(message: string): never {
  throw new Error(message);
}

test("a dead letter is logged, and keeps its stack and its last five failures", async () => {
  const { db, queue, lines } = await start();
  await queue.enqueue(null, { id: "a", maxAttempts: 7 });
  const times: number[] = [];

  void queue.work(({ attempt }) => sendMail(`refused ${times.push(db.now()) && attempt}`));
  await db.advance(3_600_000);

  const { stack, failures = [] } = (await queue.get("a")) ?? {};
  expect(stack).toMatch(/^Error: refused 7\n +at sendMail /);
  expect(failures.map(({ error }) => error)).toEqual([3, 4, 5, 6, 7].map((n) => `refused ${n}`));
  for (const [at, failure] of failures.entries())
    expect(Math.abs(Number(failure.at) - Number(times[at + 2]))).toBeLessThan(1_000);
  expect((await queue.deadLetters().next()).value).toMatchObject({ stack });
  expect(lines.at(-1)).toBe(
    'the job "a" of the queue "mail" is a dead letter after attempt 7: refused 7',
  );
});

test("a worker logs one failed attempt in ten seconds, and counts the others", async () => {
  const { db, queue, lines } = await start();
  void queue.work(({ attempt }) => attempt > 1 || sendMail("busy"));

  await queue.enqueueMany(Array.from({ length: 50 }, (_, at) => ({ id: `${at}`, data: at })));
  await db.advance(11_000);
  await queue.enqueue(null, { id: "last" });
  await db.advance(11_000);

  expect(lines).toEqual([
    'the job "0" of the queue "mail" has failed in attempt 1: busy',
    'the job "last" of the queue "mail" has failed in attempt 1: busy (49 earlier failures were not logged)',
  ]);
  expect(await queue.get("last")).toMatchObject({
    state: "done",
    failures: [{ error: "busy" }],
    stack: expect.stringContaining("sendMail"),
  });
});

test("a long stack keeps its frames, and an attempt without a stack has none of an earlier one", async () => {
  const { db, queue } = await start();
  await queue.enqueue(null, { id: "long", maxAttempts: 1 });
  await queue.enqueue(null, { id: "given up" });

  void queue.work((job) =>
    job.attempt === 2 ? job.deadLetter("no") : sendMail("😀".repeat(50_000)),
  );
  await db.advance(60_000);

  const { stack = "" } = (await queue.get("long")) ?? {};
  expect([stack.length, stack.includes("at sendMail")]).toEqual([MAX_STACK_LENGTH, true]);
  expect(await queue.get("given up")).toMatchObject({
    stack: undefined,
    failures: [{}, { error: "no" }],
  });
});

test("the leader logs the jobs whose process was lost", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 2, baseMs: 1 });
  await store.enqueue("a");
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => lines.push(line) };

  for (let loss = 0; loss < 2; loss += 1) {
    await store.worker({ lease: await store.grant() });
    await store.pass(16_000);
    store.store.machine.commandDue({ time: store.store.time, formatVersion: undefined, logger });
    await store.pass(100);
  }

  expect(lines).toEqual([
    expect.stringMatching(/^the job "a" of the queue "q" has failed in attempt 1: the process /),
    expect.stringMatching(
      /^the job "a" of the queue "q" is a dead letter after attempt 2: the process /,
    ),
  ]);
});

test("a dead letter that a restore has caused is a warning that names the restore", async () => {
  const store = new QueueStore();
  await store.configure({ maxAttempts: 1 });
  await store.enqueue("a");
  await store.worker({ lease: await store.grant() });
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => lines.push(line) };

  await store.pass(16_000);
  const cluster = { term: 2 ** 32, time: store.store.time, formatVersion: undefined, logger };
  store.store.machine.commandDue(cluster);

  expect(lines).toEqual([
    'the job "a" of the queue "q" is a dead letter after attempt 1: it was running before the cluster was restored or recovered',
  ]);
});

test("the leader counts the dead letters that it does not log one by one", async () => {
  const store = new QueueStore();
  const lease = await store.grant(60_000);
  for (const queue of ["q", "r", "s"]) {
    for (let job = 0; job < 80; job += 1)
      await store.enqueue(`${job}`, { queue, limits: { maxAttempts: 1 } });
    await store.worker({ lease, queue, concurrency: 80 });
  }
  await store.pass(10_000);
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (line: string) => lines.push(line) };

  await store.pass(60_000);
  store.store.machine.commandDue({ time: store.store.time, formatVersion: undefined, logger });

  expect(lines.filter((line) => line.includes("is a dead letter"))).toHaveLength(100);
  expect(lines.slice(100)).toEqual([
    'the queue "q" has 80 further dead letters whose process was lost',
    'the queue "r" has 60 further dead letters whose process was lost',
  ]);
});

test("the member finds all dates, even if the clocks have never agreed", async () => {
  const store = new QueueStore();
  const worker = await store.worker({ concurrency: 3 });
  for (const id of ["done", "dead", "running", "waiting"])
    await store.enqueue(id, { limits: { maxAttempts: 1 } });

  await store.done(worker, 1);
  await store.fail(worker, 2);
  // The clock of the member is now 5 seconds ahead of the cluster time.
  store.store.time += 5_000;

  const dates = (await store.dead()).map(({ diedAt }) => diedAt);
  for (const state of ["done", "dead", "running"] as const)
    for (const { time, failures = [] } of await store.jobs("q", state))
      dates.push(time, ...failures.map((failure) => failure.time));
  expect(dates).toEqual(Array.from({ length: 6 }, () => 5_000));
});
