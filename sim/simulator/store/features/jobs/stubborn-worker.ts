/**
 * A worker whose handlers behave badly, but within the rules: some block the event loop for less than a third of the lease, and others ignore
 * their signal for less than `graceMs`. Meanwhile their jobs time out, and are cancelled or deleted, also just before they end with a command.
 */

import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import type { Queue } from "../../../../../src/store/jobs/client/queue.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { tally } from "./tally.ts";
import { broken, LEASE_TTL_MS, says, withoutFrames } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import { ClaimChecks } from "./claim-checks.ts";

/** All times are in milliseconds. */
const BLOCK_MS = 0.3 * LEASE_TTL_MS;
const MAX_WITHDRAWN_MS = 2000;
/** A worker waits a second for any aborted handler. This is so much longer that the next handler would have time to begin. */
const TIMED_OUT_MS = 3200;
const GRACE_MS = 3500;

const CALL = { timeoutMs: 2000 };
const SETTINGS = { maxAttempts: 2, backoff: { baseMs: 50, maxMs: 50 }, attemptTimeoutMs: 300 };
/** Number of jobs of each kind. */
const JOBS = 4;

/** A job without a key blocks. */
interface Data {
  readonly key?: string | undefined;
}

export async function* workStubbornly(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, ending } = process;
  const queue = store.queue<Data>("stubborn");
  await queue.configure(SETTINGS, CALL);
  await Promise.allSettled([
    ...Array.from({ length: JOBS }, () => queue.enqueue({}, CALL)),
    ...Array.from({ length: JOBS }, () => queue.enqueue({ key: "k" }, { key: "k", ...CALL })),
  ]);
  yield says("has added jobs with stubborn handlers");

  const stopping = new AbortController();
  const limits = { concurrency: JOBS + 1, graceMs: GRACE_MS, signal: stopping.signal };
  const ended = queue.work(withoutFrames(handlerOf(process, queue)), limits).catch(() => undefined);
  await pause(clock, 3 * LEASE_TTL_MS, ending);
  stopping.abort();
  await ended;
  return says("ends");
}

function handlerOf(process: Process, queue: Queue<Data>): JobHandler<Data> {
  const { store, clock, rng, record, liveLeases } = process;
  const block = blockerOf(process);
  const readsFirst = rng.chance(500_000);
  return async (job, tx) => {
    const { id, data } = job;
    if (data.key === undefined) {
      if (readsFirst) await store.get("nothing", CALL);
      if (!job.signal.aborted) block();
      tx.use(tally).mark(id, false);
      // The worker cannot learn of this before it sends the command.
      if (rng.chance(500_000)) queue.cancel(id, CALL).catch(() => undefined);
      return;
    }
    const handler = { key: data.key, leases: liveLeases() };
    record(
      says(`begins the handler of ${id}`, (scene) =>
        scene.checksOf(ClaimChecks).onHandlerBegin(handler, scene),
      ),
    );
    const method = rng.pick(["cancel", "delete", undefined, undefined] as const);
    if (method !== undefined) queue[method](id, CALL).catch(() => undefined);
    const withdrawnMs = rng.between(MAX_WITHDRAWN_MS / 4, MAX_WITHDRAWN_MS);
    await pause(clock, method === undefined ? TIMED_OUT_MS : withdrawnMs);
    record(
      says(`ends the handler of ${id}`, ({ checksOf }) =>
        checksOf(ClaimChecks).onHandlerEnd(handler),
      ),
    );
  };
}

/** Returns a function that blocks the process for a short time. It reports if several such pieces in a row cost the lease (`busy-client-keeps-lease`). */
function blockerOf({ clock, block, record, liveLeases }: Process): () => void {
  let pieces = 0;
  return () => {
    const hadLease = liveLeases().length > 0;
    block(BLOCK_MS);
    pieces += 1;
    clock.setTimer(0, () => (pieces = 0));
    if (pieces > 1 && hadLease && liveLeases().length === 0)
      record(
        broken(
          "busy-client-keeps-lease",
          `loses its lease: ${pieces} pieces of ${BLOCK_MS} ms ran as one block`,
        ),
      );
  };
}
