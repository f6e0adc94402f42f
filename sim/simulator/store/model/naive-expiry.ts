/** The part of the model that ends what is due. It ends more than the budget allows only if the command could otherwise notice it. */

import type { LogIndex } from "../../../../src/core/types.ts";
import { isObject } from "../../../../src/raft/util/objects.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { StoredValue } from "../../../../src/store/protocol/values.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";
import type { NaiveIndexes } from "./naive-indexes.ts";
import type { NaiveJobs } from "./naive-jobs.ts";
import type { NaiveLocks } from "./naive-locks.ts";

/** The last cluster time and the last wall time at which a key exists. The wall time is `NaN` if it is unknown. */
type Last = Readonly<Record<"time" | "wallTime", number>>;

/** The end of a key's lifetime and the moment after which the store looks at the key, or its lease. The keys of a group share a budget. */
export type End = { readonly group: string } & (
  (Last & { readonly listed: Last }) | { readonly lease: LogIndex }
);

const KINDS = ["keys", "locks", "workers"] as const;

/** The keys, locks or workers that a large lease may have left. `time` is the size of the lease. */
export type Remains = Readonly<{
  kind: (typeof KINDS)[number];
  id: string;
  time: number;
  isShared: boolean;
}>;

/** The parts of `StoreModel` in which something can end. */
interface Store {
  readonly locks: NaiveLocks;
  readonly jobs: NaiveJobs;
  readonly indexes: NaiveIndexes;
  readonly ends: ReadonlyMap<string, End>;
  readonly origin: number;
  readonly bounds: { readonly smallLease: number };
  remains: readonly Remains[];
  isOverdue(key: string, time: number): boolean;
  expire(key: string, moment: Moment): void;
  relist(key: string): void;
}

/** The fields of commands that can hold operations, conditions and reads. */
const LISTS = ["when", "then", "else", "puts", "rows", "parts", "reads", "ends", "operations"];

export function endDue(store: Store, command: StoreCommand | undefined, moment: Moment): void {
  const { locks, jobs } = store;
  const { budget } = jobs;
  const tick = command?.type === "tick" ? command : undefined;
  if (tick !== undefined) Object.assign(budget, { limit: tick.limit, spent: {} });
  const leases = locks.leases
    .map(({ id, renewedAt, ttlMs }) => ({ id: String(id), time: renewedAt + ttlMs }))
    .filter(({ time }) => time < moment.time);
  budget.overdueLeases = leases.map(({ id }) => Number(id));
  budget.work("leases", leases, ({ id }) => endLease(store, Number(id), moment));
  const parts = partsOf(command);
  for (const { lease, job } of parts) {
    const id = isObject(lease) ? lease["id"] : isObject(job) ? job["lease"] : lease;
    if (typeof id === "number" && !locks.isAlive(id, moment.time)) endLease(store, id, moment);
  }
  releaseRemains(store, moment);
  const actor = command?.type === "effects" ? command.job : command;
  const worker = actor !== undefined && "request" in actor ? jobs.worker(actor) : undefined;
  const lost = store.remains.find(({ id }) => Number(id) === worker?.lease);
  if (worker && lost) jobs.lose(worker, lost.isShared, moment);
  jobs.wakeDue(moment, tick?.wallTime);
  jobs.finished.deleteDue(jobs.queues, budget, moment.time);
  jobs.usedIds.deleteDue(jobs.queues, budget, moment.time);
  endKeys(store, moment);
  if (!budget.isAnyBehind) return;
  const met = parts.flatMap(({ type, key, value }) =>
    typeof key !== "string" || type === "enqueue" || type === "publish"
      ? []
      : [key, ...store.indexes.rivalsOf(key, value as StoredValue | undefined)],
  );
  for (const key of [...met, ...(tick?.keys ?? [])])
    if (store.isOverdue(key, moment.time)) store.expire(key, moment);
}

/** Returns the cost. The caller must then call `releaseRemains`. */
export function endLease(store: Store, id: LogIndex, moment: Moment): number {
  const { locks, jobs } = store;
  if (!locks.leases.some((lease) => lease.id === id)) return 0;
  const running = jobs.countJobs(id);
  const lease = { id: String(id), isShared: running > 1 };
  const releases = KINDS.flatMap((kind) => releasesOf(store, { ...lease, kind }, moment));
  const time = releases.length;
  locks.leases = locks.leases.filter((each) => each.id !== id);
  if (time <= store.bounds.smallLease && running <= jobs.jobsPerCommand)
    return releases.reduce((cost, release) => cost + 1 + (release() ?? 0), 1);
  store.remains = [...store.remains, ...KINDS.map((kind) => ({ ...lease, time, kind }))];
  return 1;
}

export function releaseRemains(store: Store, moment: Moment): void {
  const { budget } = store.jobs;
  for (const kind of KINDS) {
    const due = store.remains.filter((each) => each.kind === kind);
    budget.work(`lease-${kind}`, due, (lease, left) => {
      let cost = 0;
      for (const release of releasesOf(store, lease, moment))
        if (cost < left) cost += 1 + (release() ?? 0);
      if (cost < left) store.remains = store.remains.filter((each) => each !== lease);
      return cost;
    });
  }
  budget.overdueLeases = [...budget.overdueLeases, ...store.remains.map(({ id }) => Number(id))];
  store.locks.grantLocks(moment);
}

/** Returns a function for each key, lock or worker of a lease, which releases it. That of a worker returns its number of jobs. */
function releasesOf(
  store: Store,
  { kind, isShared, ...remains }: Omit<Remains, "time">,
  moment: Moment,
): readonly (() => number | void)[] {
  const { locks, jobs, ends } = store;
  const id = Number(remains.id);
  if (kind === "workers")
    return jobs.workersOf(id).map((worker) => () => jobs.lose(worker, isShared, moment));
  if (kind === "keys")
    return [...ends]
      .flatMap(([key, end]) => ("lease" in end && end.lease === id ? key : []))
      .map((key) => () => store.expire(key, moment));
  return locks.requests
    .filter(({ lease }) => lease === id)
    .map((request) => () => {
      locks.requests = locks.requests.filter((each) => each !== request);
    });
}

/** A key whose lifetime was extended costs work at its former end, too. */
function endKeys(store: Store, moment: Moment): void {
  const due = [...store.ends].flatMap(([key, end]) => {
    if ("lease" in end) return [];
    const rest = end.listed.time - moment.time;
    const wallRest = end.listed.wallTime - store.origin - moment.time;
    const [time, clock] = wallRest < rest ? [wallRest, "wall"] : [rest, "cluster"];
    return time < 0 ? { time, id: clock + key, key, group: end.group } : [];
  });
  for (const name of new Set(due.map(({ group }) => group)))
    store.jobs.budget.work(
      `keys/${name}`,
      due.filter(({ group }) => group === name),
      ({ key }) =>
        store.isOverdue(key, moment.time) ? store.expire(key, moment) : store.relist(key),
    );
}

function partsOf(part: unknown): readonly Readonly<Record<string, unknown>>[] {
  if (Array.isArray(part)) return part.flatMap(partsOf);
  return isObject(part) ? [part, ...LISTS.flatMap((name) => partsOf(part[name]))] : [];
}
