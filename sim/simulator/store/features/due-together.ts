/**
 * Many things that become due together, in runs with a small budget for that. The checks know only what a client sees.
 * `keys-end-with-lease`: no call finds a key after the end of its lease. `due-jobs-in-order`: jobs with one key start in the order in which they became due.
 */

import { pause, Scope } from "../../../../src/raft/util/scope.ts";
import { storeCalls } from "../../../../src/store/client/calls.ts";
import { shrinks } from "../../schedule/limits.ts";
import type { Schedule } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { broken, LEASE_TTL_MS, says, type Process, type Step } from "../clients/process.ts";
import type { Feature } from "./feature.ts";

const IDS = ["a", "b", "c", "d", "e", "f", "g", "h"];
const DELAY_MS = 50;

export const rushes: Feature = {
  type: "rush",
  plan: withRushes,
  async *program(process) {
    yield says("makes many things due together");
    return await (process.variant === 0 ? endLease : wakeJobs)(process, `_rush${process.number}`);
  },
  isPunctual: true,
};

async function endLease({ store, calls, rng }: Process, name: string): Promise<Step> {
  const direct = storeCalls(calls);
  const grant = { type: "grant-lease", ttlMs: LEASE_TTL_MS, host: name, process: 0 } as const;
  const wish = { type: "acquire", name, request: 1, mode: "write", wait: false } as const;
  const [{ index: lease }, { index: next }] = [await direct.call(grant), await direct.call(grant)];
  const then = IDS.map(
    (id) => ({ type: "put", key: name + id, value: 1, lease: { id: lease } }) as const,
  );
  await direct.call({ type: "transaction", when: [], then, else: [] });
  await direct.call({ ...wish, lease });
  await direct.call({ type: "end-lease", lease });
  await direct.call({ ...wish, lease: next });
  const key = name + rng.pick(IDS.slice(-3));
  const finds = rng.pick([
    async () => (await store.get(key)).value !== undefined,
    async () => (await store.range({ start: key, end: `${name}z` })).entries.length > 0,
    async () => (await store.increment(key, 1, { ttlMs: 1000 })).value !== 1,
  ]);
  return (await finds())
    ? broken("keys-end-with-lease", `finds ${key} after the end of its lease`)
    : says(`does not find ${key}`);
}

async function wakeJobs({ store, clock }: Process, name: string): Promise<Step> {
  const queue = store.queue<string>(name);
  await store.transaction((tx) => {
    for (const id of IDS) tx.enqueue(name, id, { id, key: "key", delayMs: DELAY_MS });
  });
  await pause(clock, DELAY_MS + 5);
  // Cluster time can stand still. But all jobs are due if one is.
  if ((await queue.status())?.delayed === IDS.length) await store.delete(name);
  if ((await queue.status())?.delayed !== IDS.length) await queue.enqueue("z", { key: "key" });
  const started: string[] = [];
  const scope = new Scope(clock).endAfter(1000);
  await queue
    .work(({ data }) => void started.push(data), { graceMs: 0, signal: scope.signal })
    .finally(() => scope.end());
  await queue.empty();
  const text = `runs the jobs of one key in the order ${started.join()}`;
  return started.join() === started.toSorted().join()
    ? says(text)
    : broken("due-jobs-in-order", text);
}

function withRushes(schedule: Schedule): Schedule {
  if (!shrinks(schedule, "duePerTick")) return schedule;
  const { seed, operations, durationMs } = schedule;
  const rng = new Rng(seed, "generate rushes");
  const firstId = Math.max(0, ...operations.map(({ id }) => id)) + 1;
  const added = [0, 0, 1].map((key, at) => ({
    id: firstId + at,
    atMs: rng.below(durationMs),
    client: 0,
    deadlineMs: 100,
    type: "rush",
    key,
  }));
  return { ...schedule, operations: [...operations, ...added] };
}
