/**
 * Lets a service run queries on the database of its member. Only a service with modules loads this file.
 *
 * A read can fail in a branch that its query has not awaited yet. Node takes that for an unhandled rejection, which ends the process. The
 * promise of the branch is out of reach, and a listener for `unhandledRejection` does not help, because many services have one that exits.
 * So while the query can still throw that error, a promise hook marks its promises as handled. It touches only the promises
 * that stem from that query.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import util from "node:util";
import v8 from "node:v8";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { fittedCache } from "../../raft/util/platform.ts";
import { LevelHost } from "../../tables/leveldb/level-host.ts";
import { CallerQueries } from "../modules/member/caller-queries.ts";
import { MAX_QUERY_MS } from "../modules/member/query-runner.ts";
import { STORE_BOUNDS } from "../protocol/bounds.ts";
import type { Interruptions, MirrorLink, OwnQueries } from "../protocol/shared-memory.ts";

/** Node 26.13 has this function, but `@types/node` 26.6 lacks it. */
const { markPromiseAsHandled } = util as unknown as {
  markPromiseAsHandled: (promise: Promise<unknown>) => void;
};

interface Run {
  hasFailedRead: boolean;
  /** Only for a query that can be interrupted: whether it has not returned yet, and what to call if it has promises. */
  isOnStack?: boolean;
  readonly onPromise?: () => void;
}

/** The run of a query to which the current code belongs. */
const runs = new AsyncLocalStorage<Run>();
let [isLostTurn, isInterrupting] = [false, false];
/** Runs for `MAX_QUERY_MS` after the last failed read, because a branch can drop the error and throw one in its own words. */
let afterFailure: NodeJS.Timeout | undefined;
let removeHook: (() => void) | undefined;

/**
 * Has a token for each failed read whose error a branch may yet throw. A branch can await anything first, so only the garbage collector
 * knows when that is over: when it has freed the error or the run.
 */
const failures = new Set<object>();
const freed = new FinalizationRegistry<object>((token) => {
  failures.delete(token);
  updateHook();
});

/** Returns the host of the database for one start of the member, and a function that makes the queries on it. */
export function queryHost(logger: Logger): {
  store: LevelHost;
  queries: (link: MirrorLink) => OwnQueries;
} {
  const store = new LevelHost();
  const bounds = { ...STORE_BOUNDS, cacheBytes: fittedCache(STORE_BOUNDS.cacheBytes) };
  const parts = { store, logger, track, survivable, onLostTurn, bounds, clock: systemClock };
  return {
    store,
    queries: (link) => Object.assign(new CallerQueries(link, parts), { interruptions }),
  };
}

function track<Value>(run: () => Value): Value {
  return runs.run({ hasFailedRead: false }, run);
}

/** Each missing key interrupts a query. So the hook lasts only until the query returns, unless it has met a promise. */
const interruptions: Interruptions = {
  run(query, onPromise, isNew) {
    const onInit = (promise: Promise<unknown>): void => {
      markPromiseAsHandled(promise);
      onPromise();
    };
    const removeOwnHook = isNew ? (v8.promiseHooks.onInit(onInit) as () => void) : undefined;
    const run: Run = { hasFailedRead: false, onPromise, isOnStack: true };
    try {
      return runs.run(run, query);
    } finally {
      removeOwnHook?.();
      run.isOnStack = false;
      if (isInterrupting) {
        isInterrupting = false;
        updateHook();
      }
    }
  },
  interrupt() {
    const run = runs.getStore();
    if (run?.isOnStack !== true) return onPromiseOf(run);
    run.hasFailedRead = isInterrupting = true;
    updateHook();
  },
};

/** An interrupted query has turned out to have branches, which can reject after it has returned. */
function onPromiseOf(run: Run | undefined): void {
  run?.onPromise?.();
  survivable(new Error("the query is interrupted"));
}

function survivable(error: Error): Error {
  const run = runs.getStore();
  if (run === undefined) return error;
  run.hasFailedRead = true;
  const token = {};
  failures.add(token);
  for (const each of [error, run]) freed.register(each, token);
  clearTimeout(afterFailure);
  // oxlint-disable-next-line no-restricted-globals -- A timer of a `Clock` would keep the process alive.
  afterFailure = setTimeout(() => {
    afterFailure = undefined;
    updateHook();
  }, MAX_QUERY_MS).unref();
  updateHook();
  return error;
}

function onLostTurn(isRunning: boolean): void {
  isLostTurn = isRunning;
  updateHook();
}

/** The hook slows down each promise of the thread, so it exists only while it is needed. */
function updateHook(): void {
  if (isLostTurn || isInterrupting || afterFailure !== undefined || failures.size > 0) {
    removeHook ??= v8.promiseHooks.onSettled(onSettled) as () => void;
  } else {
    removeHook?.();
    removeHook = undefined;
  }
}

function onSettled(promise: Promise<unknown>): void {
  const run = runs.getStore();
  if (run !== undefined && (run.hasFailedRead || isLostTurn)) markPromiseAsHandled(promise);
  if (run?.isOnStack === true && run.hasFailedRead) onPromiseOf(run);
}
