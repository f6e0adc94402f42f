/** The part of the model that ends what is due. It ends more than the budget allows only if the command could otherwise notice it. */

import type { LogIndex } from "../../../../src/raft/core/types.ts";
import { isObject } from "../../../../src/raft/util/check-options.ts";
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

/** The keys or locks that a large lease may have left. `time` is the size of the lease. */
export type Remains = Readonly<{ kind: "keys" | "locks"; id: string; time: number }>;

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
  jobs.wakeDue(moment, tick?.wallTime);
  jobs.finished.deleteDue(jobs.queues, budget, moment.time);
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
  const releases = (["keys", "locks"] as const).flatMap((kind) =>
    releasesOf(store, id, kind, moment),
  );
  const workers = jobs.workersOf(id).length;
  const [size, cost] = [releases.length + workers, 1 + workers + jobs.countJobs(id)];
  locks.leases = locks.leases.filter((lease) => lease.id !== id);
  jobs.endLease(id, moment);
  if (size > store.bounds.smallLease) {
    const lease = { id: String(id), time: size };
    store.remains = [...store.remains, { ...lease, kind: "keys" }, { ...lease, kind: "locks" }];
    return cost;
  }
  for (const release of releases) release();
  return cost + releases.length;
}

export function releaseRemains(store: Store, moment: Moment): void {
  for (const kind of ["keys", "locks"] as const) {
    const due = store.remains.filter((each) => each.kind === kind);
    store.jobs.budget.work(`lease-${kind}`, due, (lease, left) => {
      const releases = releasesOf(store, Number(lease.id), kind, moment).slice(0, left);
      for (const release of releases) release();
      if (releases.length < left) store.remains = store.remains.filter((each) => each !== lease);
      return releases.length;
    });
  }
  store.locks.grantLocks(moment);
}

/** Returns a function for each key or each lock of a lease, which releases it. */
function releasesOf(
  store: Store,
  id: LogIndex,
  kind: "keys" | "locks",
  moment: Moment,
): readonly (() => unknown)[] {
  const { locks, ends } = store;
  if (kind === "keys")
    return [...ends]
      .flatMap(([key, end]) => ("lease" in end && end.lease === id ? key : []))
      .toSorted()
      .map((key) => () => store.expire(key, moment));
  return locks.requests
    .filter(({ lease }) => lease === id)
    .toSorted((left, right) => (String(left.request) < String(right.request) ? -1 : 1))
    .map((request) => () => (locks.requests = locks.requests.filter((each) => each !== request)));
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
