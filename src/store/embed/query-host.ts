/** Lets a service run queries on the database of its member. Only a service with machines loads this file. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { fittedCache } from "../../raft/util/platform.ts";
import { LevelHost } from "../../raft/tables/level-host.ts";
import { errorsIn } from "../client/jobs/unhandled-rejections.ts";
import { CallerQueries } from "../member/machines/caller-queries.ts";
import { STORE_BOUNDS } from "../protocol/bounds.ts";
import type { MirrorLink, OwnQueries } from "../protocol/shared-memory.ts";

/** The errors that the reads of queries have thrown in this thread. */
const ofReads = new WeakSet<object>();
let filter: unknown;

/** Returns the host of the database for one start of the member, and a function that makes the queries on it. */
export function queryHost(logger: Logger): {
  store: LevelHost;
  queries: (link: MirrorLink) => OwnQueries;
} {
  const store = new LevelHost();
  const bounds = { ...STORE_BOUNDS, cacheBytes: fittedCache(STORE_BOUNDS.cacheBytes) };
  const parts = { store, logger, survivable, bounds, clock: systemClock };
  return { store, queries: (link) => new CallerQueries(link, parts) };
}

/**
 * Marks the error of a read, which can reach a branch of a query that is not awaited yet. The promise of that branch is out of reach. A
 * listener would not help, because many services have one of their own that ends the process. So no listener gets this rejection.
 */
function survivable(error: Error): Error {
  ofReads.add(error);
  const emit = Reflect.get(process, "emit") as (...given: unknown[]) => boolean;
  if (emit === filter) return error;
  filter = (...given: unknown[]): boolean =>
    (given[0] === "unhandledRejection" &&
      errorsIn(given[1]).some((each) => ofReads.has(each as object))) ||
    emit.apply(process, given);
  Reflect.set(process, "emit", filter);
  return error;
}
