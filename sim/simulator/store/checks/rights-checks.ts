/**
 * `access-control`: a command of an application never affects the lease of another client. The check knows the true sender by the key of the session, so it
 * relies neither on the name that the leader has put into the log nor on the fields of commands.
 */

import type { Entry, LogIndex } from "../../../../src/core/types.ts";
import type { Caller } from "../../../../src/raft/interfaces/transport.ts";
import type { StoreModel } from "../model/store-model.ts";
import { headOf } from "../model/naive-journals.ts";

/**
 * Records the leases of others before the model applies an entry. The returned function describes what the entry has done to one of them.
 * `callerAt` returns the hostile sender of an entry.
 */
export function guardLeases(
  store: StoreModel,
  { index, time }: Entry,
  callerAt: (index: LogIndex) => Caller | undefined,
): () => string | undefined {
  const caller = callerAt(index);
  if (caller?.role !== "application") return () => undefined;
  const before = store.locks.leases
    .filter(({ id, renewedAt, ttlMs }) => callerAt(id) !== caller && time <= renewedAt + ttlMs)
    .map(({ id }) => ({ id, ...holdingsOf(store, id) }));
  return () => {
    for (const { id, fixed, keys, claims } of before) {
      const after = holdingsOf(store, id);
      // Every application may delete all keys, and add jobs for all workers.
      const isIntact =
        after.fixed === fixed &&
        after.keys.every((key) => keys.includes(key)) &&
        claims.every((claim) => after.claims.includes(claim));
      if (!isIntact) return `${caller.name} has affected the lease ${id} with entry ${index}`;
    }
    return undefined;
  };
}

function holdingsOf({ locks, jobs, ends }: StoreModel, id: LogIndex) {
  const { renewedAt, lowest, used } = locks.leases.find((each) => each.id === id) ?? {};
  const requests = locks.requests.filter(({ lease }) => lease === id).map(({ index }) => index);
  const workers = jobs.workers.filter(({ lease }) => lease === id);
  const places = workers.map(({ request, concurrency }) => [request, concurrency]);
  return {
    fixed: JSON.stringify([renewedAt, lowest, used?.size, requests, places]),
    keys: [...ends].flatMap(([key, end]) => ("lease" in end && end.lease === id ? key : [])),
    claims: workers
      .flatMap((worker) => jobs.jobsOf(worker))
      .map((job) =>
        JSON.stringify([job.worker?.request, job.claim, headOf(job.journal).recorded, job.report]),
      ),
  };
}
