/** Calls that exceed a small limit on purpose, because the other programs rarely do. The model and `explained-errors` check their outcomes. */

import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { shrinks } from "../../schedule/limits.ts";
import type { Limits, Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { LEASE_TTL_MS, says, withoutFrames, type Process } from "../clients/process.ts";
import type { Feature } from "./feature.ts";
import { END_SCHEDULES } from "./jobs/end-schedules.ts";
import { STEADY_LEDGER } from "./ledger/ledger.ts";
import { storeCalls } from "../../../../src/store/client/calls.ts";

/** `name` is for the keys and queues of this crowd alone. */
type Crowd = (process: Process, name: string, signal: AbortSignal) => Promise<unknown>;

const IDS = ["a", "b", "c", "d", "e"];

/** Time in milliseconds after which a crowd stops its watches and workers. */
const CROWD_MS = 1000;

const CROWDS: readonly (readonly [readonly (keyof Limits)[], Crowd])[] = [
  [["subscriptions"], ({ store }, name) => atOnce((id) => store.topic(name).subscribe(name + id))],
  [
    ["schedules", "scheduleChecks"],
    async ({ store, clock }, name) => {
      await atOnce((id) => store.schedule(name + id, { queue: name, cron: "0 * * * *", data: 0 }));
      await pause(clock, CROWD_MS);
      await atOnce((id) => store.unschedule(name + id));
    },
  ],
  [
    ["unreadSignals", "jobsPerCommand", "listedLength", "enqueuedBytes"],
    async ({ store }, name) => {
      const queue = store.queue(name);
      await queue.enqueueMany(IDS.map((id) => ({ id, data: id })));
      await atOnce((id) => queue.send("a", "signal", id));
      await queue.list();
      await queue.empty();
    },
  ],
  [
    ["journalEntries", "journalBytes"],
    async ({ store }, name, signal) => {
      const handler = workflow(async (_, flow) => {
        await Promise.all([...IDS, ...IDS].map((id) => flow.step(id, () => id.repeat(100))));
      });
      await store.queue(name).enqueue(0, { maxAttempts: 1 });
      await store
        .queue(name)
        .work(withoutFrames(handler), { graceMs: 0, signal, wrapsWorkflow: true });
    },
  ],
  [
    ["leaseReferences", "leaseGaps", "lockWaiters"],
    async ({ store, calls }, name) => {
      const lease = await store.grantLease({ ttlMs: LEASE_TTL_MS });
      const wish = { type: "acquire", name, lease: lease.id, mode: "write", wait: true } as const;
      try {
        await atOnce((_, at) => storeCalls(calls).call({ ...wish, request: 2 * at + 2 }));
        await store.put(name, 0, { lease });
      } finally {
        await lease.release();
      }
    },
  ],
  [
    ["waitingQueries"],
    ({ store }, name, signal) =>
      atOnce(async (id) => {
        for await (const _ of store.watch({ key: name + id, signal }));
      }),
  ],
  [
    ["waitingMessagesLength", "batchedMessagesLength"],
    ({ store }, name) => atOnce((id) => store.channel(name, { durable: false }).publish(id)),
  ],
  [
    ["jobsPerPage"],
    async ({ store, rng }, name) => {
      const queue = store.queue(name);
      // The first round deletes the newest pages of finished jobs. The second one fills new pages, and must find each of their jobs.
      for (const kept of [rng.between(1, 3), 0]) {
        await queue.enqueueMany(IDS.map((id) => ({ id: id + kept, data: 0 })));
        await atOnce((id) => queue.cancel(id + kept));
        await atOnce(async (id, at) => at < kept || (await queue.delete(id + kept)));
      }
    },
  ],
];

export const crowds: Feature = {
  type: "crowd",
  plan: withCrowds,
  async *program(process) {
    const [limits, run] = CROWDS[process.variant] ?? [];
    yield says(`exceeds ${limits?.join(" or ")}`);
    const scope = new Scope(process.clock).endAfter(CROWD_MS);
    await run?.(process, `_crowd${process.number}`, scope.signal).finally(() => scope.end());
    return says("ends");
  },
  ending: END_SCHEDULES,
  isPunctual: true,
};

/** Adds two crowds for each group of limits of which one is small. The key chooses the group. */
function withCrowds(schedule: Schedule): Schedule {
  const { seed, operations, durationMs } = schedule;
  const rng = new Rng(seed, "generate crowds");
  const firstId = Math.max(0, ...operations.map(({ id }) => id)) + 1;
  const programs = CROWDS.flatMap(([limits], key) =>
    shrinks(schedule, ...limits) ? { type: "crowd", key } : [],
  );
  // The ledger has crowds of its own.
  if (shrinks(schedule, "moduleCalls", "conflicts", "viewsLength"))
    programs.push({ type: "ledger", key: STEADY_LEDGER });
  const added = [...programs, ...programs].map((program, at) => ({
    id: firstId + at,
    atMs: rng.below(durationMs),
    client: 0,
    deadlineMs: 100,
    ...program,
  }));
  return { ...schedule, operations: [...operations, ...added] };
}

/** Makes a call for each id. Rejects only when all have ended. */
async function atOnce(call: (id: string, at: number) => Promise<unknown>): Promise<unknown> {
  const calls = IDS.map(call);
  await Promise.allSettled(calls);
  return await Promise.all(calls);
}
