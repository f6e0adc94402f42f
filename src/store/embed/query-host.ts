/** Lets a service run queries on the database of its member. Only a service with modules loads this file. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { fittedCache } from "../../raft/util/platform.ts";
import { LevelHost } from "../../tables/leveldb/level-host.ts";
import { errorsIn } from "../jobs/client/unhandled-rejections.ts";
import { CallerQueries } from "../modules/member/caller-queries.ts";
import { STORE_BOUNDS } from "../protocol/bounds.ts";
import type { MirrorLink, OwnQueries } from "../protocol/shared-memory.ts";

/** The errors that the reads of queries have thrown in this thread, and the promises whose rejections no listener has got. */
const ignored = new WeakSet<object>();
let isLostTurn = false;
let filter: unknown;

/** Returns the host of the database for one start of the member, and a function that makes the queries on it. */
export function queryHost(logger: Logger): {
  store: LevelHost;
  queries: (link: MirrorLink) => OwnQueries;
} {
  const store = new LevelHost();
  const bounds = { ...STORE_BOUNDS, cacheBytes: fittedCache(STORE_BOUNDS.cacheBytes) };
  const parts = { store, logger, survivable, onLostTurn, bounds, clock: systemClock };
  return { store, queries: (link) => new CallerQueries(link, parts) };
}

/** Marks the error of a read, which can reach a branch of a query that is not awaited yet. */
function survivable(error: Error): Error {
  ignored.add(error);
  filterRejections();
  return error;
}

/** Node reports the unhandled rejections of one callback of `setImmediate` before it calls the next one. */
function onLostTurn(isRunning: boolean): void {
  isLostTurn = isRunning;
  filterRejections();
}

/**
 * Hides the rejections of queries from all listeners. We cannot catch them, because a query's inner promises are out of reach. Our own listener
 * would not help either, because many services have one that ends the process.
 */
function filterRejections(): void {
  const emit = Reflect.get(process, "emit") as (...given: unknown[]) => boolean;
  if (emit === filter) return;
  filter = (...given: unknown[]): boolean => {
    const [event, subject, promise] = given as [unknown, object, object | undefined];
    if (event === "rejectionHandled" && ignored.has(subject)) return true;
    const isOfQuery =
      event === "unhandledRejection" &&
      (isLostTurn || errorsIn(subject).some((each) => ignored.has(each as object)));
    if (isOfQuery && promise !== undefined) ignored.add(promise);
    return isOfQuery || emit.apply(process, given);
  };
  Reflect.set(process, "emit", filter);
}
