/** Tests the estimated sizes of the records of jobs. They bound the memory of a member, and decide how often it writes its tables. */

import { expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { roughSizeOf } from "../../../../src/raft/codec/msgpack.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { MAX_KEPT_JOBS } from "../../../../src/store/jobs/protocol/jobs.ts";
import { FinishedJobs } from "../../../../src/store/jobs/state/finished.ts";
import { Journals } from "../../../../src/store/jobs/state/journals.ts";
import { JobRecords, newJob, newQueue } from "../../../../src/store/jobs/state/records.ts";
import type { Job, Worker } from "../../../../src/store/jobs/state/records.ts";
import { UndoableTables } from "../../../../src/store/state/undoable-tables.ts";
import { TestDisk } from "../../../tables/support.ts";

const LONG = "x".repeat(1000);

/** Returns the size that tables on disk count for some changes. */
async function bytesOf(prepare: (tables: UndoableTables) => () => void): Promise<number> {
  const onDisk = durableTables(new TestDisk().store(), systemClock);
  const tables = new UndoableTables(onDisk, () => Promise.resolve());
  const change = prepare(tables);
  await onDisk.durable?.open("store");
  change();
  tables.save();
  await onDisk.durable?.close();
  return tables.usedBytes;
}

test("the size of a job and of a worker includes all of their long texts and lists", async () => {
  const texts = { queue: LONG, id: LONG, data: LONG, key: LONG, group: LONG, nonce: LONG };
  const job: Job = {
    ...newJob(texts),
    report: LONG,
    error: LONG,
    stack: LONG,
    previous: LONG,
    next: LONG,
    journal: { cause: LONG } as Job["journal"],
    waits: [{ kind: "sleep", name: LONG, since: 1 }],
    failures: [{ time: 1, reason: LONG, stack: LONG }],
  };
  const claims = Array.from({ length: 100 }, (_, at) => at);
  const lists = { running: claims, aborted: claims, jobs: claims.map(() => LONG) };
  const counts = { concurrency: 100, claims: 100, aborts: 100 };
  const worker: Worker = { queue: LONG, heldBy: LONG, isAway: false, ...lists, ...counts };

  const ofJob = await bytesOf((tables) => {
    const { jobs } = new JobRecords(tables);
    return () => jobs.add("key", job);
  });
  const ofWorker = await bytesOf((tables) => {
    const { workers } = new JobRecords(tables);
    return () => workers.add("key", worker);
  });

  expect(ofJob).toBeGreaterThanOrEqual(roughSizeOf(job));
  expect(ofWorker).toBeGreaterThanOrEqual(roughSizeOf(worker));
});

test("finished jobs count about as much as other records with the same content", async () => {
  const job = newJob({ queue: "queue", id: "i".repeat(32), data: "d".repeat(100) });
  const holder = { host: "host", process: 1 } as Parameters<FinishedJobs["add"]>[4];
  let plainBytes = 0;

  const bytes = await bytesOf((tables) => {
    const finished = new FinishedJobs(tables, new Journals(tables));
    const queue = newQueue("queue", 0);
    return () => {
      for (let index = 1; index <= MAX_KEPT_JOBS; index += 1)
        finished.add(queue, job, { state: "done" }, { index, time: index }, holder);
      plainBytes = roughSizeOf([...finished.newest("queue")]) + MAX_KEPT_JOBS * job.id.length;
    };
  });

  expect(bytes / plainBytes).toBeGreaterThanOrEqual(1);
  expect(bytes / plainBytes).toBeLessThan(1.1);
});
