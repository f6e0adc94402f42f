/**
 * A program that adds jobs and runs a worker in a process of its own. The process can die, or be paused for longer than its lease. The
 * effects of each job show whether it was done exactly once.
 */

import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import type { Rng } from "../../../util/random.ts";
import { chargeHandler, isCharge, order, Provider } from "./charges.ts";
import { edit, editHandler, isEdit } from "./edits.ts";
import { isReminder, remind, reminderHandler } from "./reminders.ts";
import { workStubbornly } from "./stubborn-worker.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { tally, TOTAL_KEY } from "./tally.ts";
import { broken, isNotAborted, LEASE_TTL_MS, says, withoutFrames } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { ClaimChecks } from "./claim-checks.ts";
import { hasClaim, JobChecks } from "./job-checks.ts";
import { counterOf, endsWithCommand, orderOf, QUEUE, queueOf, type JobData } from "./queue.ts";

/** Time limit of each call in milliseconds. */
const CALL_MS = 2000;

const CONCURRENCY = 2;

const SETTINGS = {
  maxAttempts: 3,
  backoff: { baseMs: 50, maxMs: 200 },
  maxRunning: 3,
  rateLimit: { max: 8, perMs: 500 },
} as const;

export const jobs: Feature = {
  type: "work",
  plan: { turns: [3, 8], minSize: 1, maxSize: 3 },
  program: work,
  checks: [JobChecks, ClaimChecks, Provider],
  modules: [tally],
  ending: { type: "work", call: "finish all jobs", program: finishJobs },
};

/** Adds jobs, and runs a worker for a while. */
async function* work(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, kill, freeze, ending } = process;
  const queue = queueOf(process);
  await queue.configure(SETTINGS, { timeoutMs: CALL_MS });
  const added = await Promise.allSettled(
    Array.from({ length: 6 }, () => {
      const data = { isPoison: rng.chance(150_000), key: keyFor(rng) };
      return queue.enqueue(data, {
        key: data.key,
        group: rng.pick([undefined, "g", "h"]),
        maxAttempts: rng.pick([undefined, 2]),
        timeoutMs: CALL_MS,
      });
    }),
  );
  const count = added.filter(({ status }) => status === "fulfilled").length;
  yield says(`has added ${count} jobs`);

  const stopping = new AbortController();
  const limits = { concurrency: CONCURRENCY, graceMs: rng.pick([0, 300]), signal: stopping.signal };
  const freezes = { count: 0 };
  const working = queue.work(
    withoutFrames(counting(process, freezing(process, freezes, handlerOf(process)))),
    limits,
  );
  // It rejects if a new cluster has replaced the first one, and does not know queues yet.
  const ended = working.catch(() => undefined);
  void remind(process, stopping.signal);
  void edit(process, stopping.signal);
  void order(process, stopping.signal);
  await pause(clock, rng.between(500, 2 * LEASE_TTL_MS), ending);
  // The worker gets a new lease, and the lost jobs again.
  for (let round = 0; round < freezes.count; round += 1)
    await pause(clock, 2 * LEASE_TTL_MS, ending);
  if (rng.chance(400_000)) {
    kill();
    return says("dies");
  }
  if (rng.chance(500_000)) {
    freeze(1.5 * LEASE_TTL_MS);
    await pause(clock, LEASE_TTL_MS, ending);
  }
  stopping.abort();
  await ended;
  return ending.aborted ? says("ends") : yield* workStubbornly(process);
}

/** Runs a worker until no job is left, or the time is over. */
async function finishJobs(process: Process): Promise<Step> {
  const { clock, timeoutMs } = process;
  const deadline = clock.now() + timeoutMs - 2 * CALL_MS;
  const end = says("has no jobs left", ({ checksOf }) => checksOf(JobChecks).onJobsEnded());
  if ((await countJobs(process)) === 0) return end;
  const stopping = new AbortController();
  const working = queueOf(process).work(withoutFrames(handlerOf(process)), {
    graceMs: 0,
    signal: stopping.signal,
  });
  while ((await countJobs(process)) > 0 && clock.now() < deadline) await pause(clock, 100);
  stopping.abort();
  await working;
  return end;
}

/** Returns the number of jobs in the queue that have not ended. */
async function countJobs({ store }: Process): Promise<number> {
  const found = (await store.listQueues()).find(({ name }) => name === QUEUE);
  return found === undefined ? 0 : found.waiting + found.delayed + found.running;
}

/** Adds a check that the worker does not run too many handlers at a time. */
function counting({ record }: Process, handler: JobHandler<JobData>): JobHandler<JobData> {
  let running = 0;
  return async (job, tx) => {
    running += 1;
    if (running > CONCURRENCY)
      record(broken("exclusive-claims", `runs ${running} handlers at a time`));
    try {
      await handler(job, tx);
    } finally {
      running -= 1;
    }
  };
}

/** Lets jobs that always fail pause their process for longer than its lease, up to three times. So other jobs are lost with them. */
function freezing(
  { clock, freeze, ending }: Process,
  freezes: { count: number },
  handler: JobHandler<JobData>,
): JobHandler<JobData> {
  return async (job, tx) => {
    if (!job.data.isPoison || freezes.count === 3) return handler(job, tx);
    freezes.count += 1;
    clock.setTimer(20, () => ending.aborted || freeze(1.5 * LEASE_TTL_MS));
    return handler(job, tx);
  };
}

function keyFor(rng: Rng): string | undefined {
  return rng.chance(500_000) ? undefined : rng.pick(["x", "y"]);
}

function handlerOf(process: Process): JobHandler<JobData> {
  const { clock, rng, record, liveLeases } = process;
  return async (job, tx) => {
    const { id, attempt, data } = job;
    if (isReminder(data.key)) return reminderHandler(rng)(job, tx);
    if (isEdit(data.key)) return editHandler({ clock })(job, tx);
    if (isCharge(id)) return chargeHandler(process)(job, tx);
    const recordClaim = (verb: string): void => {
      record(says(`${verb} ${id} (attempt ${attempt})`, hasClaim(id, attempt)));
      if (liveLeases().length === 0)
        record(broken("exclusive-claims", `${verb} ${id} too long after the last renewal`));
    };
    recordClaim("runs");
    tx.increment(counterOf(id));
    if (data.key !== undefined) tx.append(orderOf(data.key), `${id};`);
    if (endsWithCommand(id)) tx.use(tally).mark(id, rng.chance(150_000));
    else tx.increment(TOTAL_KEY);
    await pause(clock, rng.below(300), job.signal);
    if (await isNotAborted(clock, job.signal)) recordClaim("still runs");
    if (rng.chance(100_000)) return job.retryAfter(rng.below(200));
    if (data.isPoison || rng.chance(100_000)) throw new Error("the job fails");
  };
}
