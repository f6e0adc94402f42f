/** Tests that each check of jobs reports a violation of its property. */

import { beforeEach, expect, test } from "vitest";
import { JobChecks } from "../../../../sim/simulator/store/features/jobs/job-checks.ts";
import { MachineChecks } from "../../../../sim/simulator/store/checks/machine-checks.ts";
import { NaiveJobs } from "../../../../sim/simulator/store/model/naive-jobs.ts";
import { assignJobs } from "../../../../sim/simulator/store/model/naive-starts.ts";
import { QueueLimits } from "../../../../sim/simulator/store/checks/queue-limits.ts";
import { problemOf } from "../../../../sim/simulator/store/checks/schedule-checks.ts";
import { counterOf, orderOf, QUEUE } from "../../../../sim/simulator/store/features/jobs/queue.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import { DEFAULT_SETTINGS, type QueueSettings } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { TransactionOperation } from "../../../../src/store/keys/protocol/transactions.ts";
import { markOf } from "../../../../sim/simulator/store/features/jobs/tally.ts";

let properties: string[] = [];
let ghost: Ghost;
let machines: MachineChecks;
let checks: JobChecks;

beforeEach(() => {
  properties = [];
  ghost = new Ghost(
    (property) => properties.push(property),
    () => 0,
  );
  machines = new MachineChecks(ghost);
  checks = new JobChecks(ghost, machines);
  push(encodeSessionCommand({ type: "open", sessionKey: 7n }));
});

function push(payload: Uint8Array): number {
  const index = ghost.golden.lastIndex + 1;
  const entry = { kind: "command", index, term: 1, time: 0, payload, encoded: undefined } as const;
  ghost.golden.push({ entry, commitTerm: 1, timeUs: 0 });
  machines.follow();
  return index;
}

/** Commits a command of a client. Returns its index. */
function commit(command: StoreCommand): number {
  const sequence = ghost.golden.lastIndex;
  const session = { sessionKey: 7n, sessionId: 1, sequence, lowestOutstanding: 1 };
  return push(
    encodeSessionCommand({ type: "command", ...session, payload: encodeCommand(command) }),
  );
}

function enqueue(id: string): void {
  const data = JSON.stringify({ isPoison: false, key: "x" });
  commit({ type: "enqueue", queue: QUEUE, id, data });
}

/** Registers a worker, which gets all jobs. Returns a function that ends one of them with these operations. */
function startWorker(): (claim: number, ...operations: readonly TransactionOperation[]) => void {
  const lease = commit({ type: "grant-lease", ttlMs: 2000, host: "", process: 1 });
  const worker = { lease, request: 1 };
  commit({ type: "work", ...worker, queue: QUEUE, concurrency: 10 });
  return (claim, ...operations) => {
    commit({ type: "finish", ...worker, ends: [{ claim, type: "done", operations }] });
  };
}

/** The operations of a job that is done. */
function effectsOf(id: string): readonly TransactionOperation[] {
  return [
    { type: "increment", key: counterOf(id), by: 1 },
    { type: "append", key: orderOf("x"), value: `${id};` },
    { type: "increment", key: markOf(id), by: 1 },
  ];
}

const begin = (id: string, attempt: number): void => checks.checkClaim(0, id, attempt);

function rest(): void {
  checks.onJobsEnded();
  checks.checkRest();
}

test("a handler that begins without a valid claim on its job violates exclusive-claims", () => {
  enqueue("a");
  const finish = startWorker();
  begin("a", 1);
  // From an earlier cluster.
  ghost.excuses.record("new cluster");
  begin("b", 1);
  expect(properties).toEqual([]);
  begin("a", 2);
  expect(properties).toEqual(["exclusive-claims"]);
  finish(1, ...effectsOf("a"));
  begin("a", 1);
  expect(properties).toEqual(["exclusive-claims", "exclusive-claims"]);
});

test("a job that has not ended at rest violates work-finishes", () => {
  enqueue("a");
  rest();
  expect(properties).toEqual(["work-finishes"]);
});

test("a job that was done without its command violates job-done-once", () => {
  enqueue("b");
  startWorker()(1, ...effectsOf("b").slice(0, -1));
  rest();
  expect(properties).toEqual(["job-done-once"]);
});

test("a job that was done twice or has disappeared violates job-done-once", () => {
  enqueue("a");
  enqueue("b");
  const finish = startWorker();
  finish(1, ...effectsOf("a"));
  finish(2, ...effectsOf("b"));
  rest();
  expect(properties).toEqual([]);
  commit({ type: "increment", key: counterOf("a"), by: 1 });
  rest();
  expect(properties).toEqual(["job-done-once"]);
  commit({ type: "delete", key: counterOf("a") });
  commit({ type: "put", key: orderOf("x"), value: "b;" });
  rest();
  expect(properties).toEqual(["job-done-once", "job-done-once"]);
});

test("a schedule whose next occurrence has passed at rest violates work-finishes", () => {
  checks.onSchedulesEnded("s");
  checks.checkRest();
  expect(properties).toEqual(["work-finishes"]);
});

test("an occurrence that adds a job twice violates one-job-per-occurrence", () => {
  const MINUTE = 60_000;
  const job = { queue: "q", data: "1", overlap: "allow", catchUpMs: 0 } as const;
  let revision = commit({
    type: "set-schedule",
    name: "s",
    cron: "* * * * *",
    timeZone: "UTC",
    ...job,
  });
  const occur = (occurrence: number, time: number = occurrence): void => {
    const step = { name: "s", revision, occurrence: occurrence * MINUTE, next: 0 };
    revision = commit({ type: "clock", time: time * MINUTE, steps: [step] });
  };
  occur(1);
  occur(2);
  expect(properties).toEqual([]);
  occur(2);
  expect(properties).toEqual(["one-job-per-occurrence"]);
});

test("a job for an occurrence that is wrong, not the latest or too late violates one-job-per-occurrence", () => {
  const MINUTE = 60_000;
  const problemAt = (occurrence: number, time: number, catchUpMs: number = 0) => {
    const job = { queue: "q", data: "1", overlap: "allow", catchUpMs } as const;
    const settings = { cron: "*/20 * * * *", timeZone: "UTC", ...job };
    const addition = { occurrence: occurrence * MINUTE, time: time * MINUTE, settings };
    return problemOf({
      skipped: 0,
      name: "s",
      settings,
      revision: 1,
      next: undefined,
      added: [addition],
    });
  };
  expect(problemAt(20, 21)).toBeUndefined();
  expect(problemAt(20, 39, 60 * MINUTE)).toBeUndefined();
  expect(problemAt(21, 21)).toContain("not the latest occurrence");
  expect(problemAt(40, 39)).toContain("not the latest occurrence");
  expect(problemAt(20, 41, 60 * MINUTE)).toContain("not the latest occurrence");
  expect(problemAt(20, 22)).toContain("120000 ms late");
});

test("an occurrence that is due and adds no job violates one-job-per-occurrence", () => {
  const MINUTE = 60_000;
  const job = { queue: "q", data: "1", overlap: "allow", catchUpMs: 10 * MINUTE } as const;
  const settings = { cron: "*/20 * * * *", timeZone: "UTC", ...job };
  const problemAt = (time: number, expected: number, last?: number) => {
    const decision = { time: time * MINUTE, expected: expected * MINUTE, occurrence: undefined };
    const added =
      last === undefined ? [] : [{ occurrence: last * MINUTE, time: last * MINUTE, settings }];
    return problemOf({
      skipped: 0,
      name: "s",
      settings,
      revision: 1,
      next: undefined,
      added,
      decision,
    });
  };
  expect(problemAt(45, 40)).toContain("no job for 1970-01-01T00:40Z, which was due");
  expect(problemAt(39, 40)).toBeUndefined();
  expect(problemAt(51, 40)).toBeUndefined();
  expect(problemAt(45, 60)).toBeUndefined();
  expect(problemAt(45, 40, 40)).toBeUndefined();
});

test("jobs with the same key that were done in another order violate exclusive-claims", () => {
  enqueue("a");
  enqueue("b");
  const finish = startWorker();
  finish(1, ...effectsOf("a"));
  finish(2, ...effectsOf("b"));
  commit({ type: "put", key: orderOf("x"), value: "b;a;" });
  rest();
  expect(properties).toEqual(["exclusive-claims"]);
});

test("a queue that exceeds its limits, or runs two jobs with the same key, violates exclusive-claims", () => {
  const moment = { index: 1, time: 0 };
  const problemWith = (settings: Partial<QueueSettings>, key?: string) => {
    const model = new NaiveJobs();
    for (const id of ["a", "b"])
      model.operate({ type: "enqueue", queue: "q", id, data: "1" }, moment);
    const worker = { type: "work", lease: 1, request: 1, queue: "q", concurrency: 10 } as const;
    model.register(worker, "");
    assignJobs(model, moment);
    for (const job of model.jobs) Object.assign(job, { key });
    model.queue("q", moment).settings = { ...DEFAULT_SETTINGS, ...settings };
    return new QueueLimits().problemIn(model);
  };
  expect(problemWith({})).toBeUndefined();
  expect(problemWith({}, "k")).toContain("two jobs with the same key");
  expect(problemWith({ maxRunning: 1 })).toContain("runs 2 jobs");
  expect(problemWith({ rateLimit: { max: 1, perMs: 60_000 } })).toContain("has started 2 jobs");
});
