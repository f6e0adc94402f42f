/**
 * Checks of reads that may be stale (Terry et al. 1994): a client sees its own writes, and never an older state than
 * before. The check compares the log indexes of results, for all keys of the store together.
 *
 * Only operations that did not overlap and have the same client name are compared.
 */

import type { LogIndex } from "../../../src/raft/core/types.ts";
import { isWrite } from "./history.ts";
import type { Operation } from "./history.ts";

/**
 * A read that reflects less of the log than an earlier operation of the same client, which had ended before the read
 * began.
 */
export interface StaleRead {
  readonly read: Operation;
  readonly earlier: Operation;
}

/** Returns the first read that misses a write of its client, although the write had ended before the read began. */
export function findUnseenWrite(history: readonly Operation[]): StaleRead | undefined {
  return findStaleRead(history, ({ call, result }) => isWrite(call) && result?.status === "ok");
}

/** Returns the first read that reflects less than an earlier read of the same client. */
export function findNonMonotonicRead(history: readonly Operation[]): StaleRead | undefined {
  return findStaleRead(history, ({ call }) => !isWrite(call));
}

interface Event {
  readonly operation: Operation;
  readonly time: number;
  readonly isEnd: boolean;
  readonly index: LogIndex;
}

function findStaleRead(
  history: readonly Operation[],
  binds: (operation: Operation) => boolean,
): StaleRead | undefined {
  /** For each client, the ended operation with the highest index. */
  const furthest = new Map<string, Event>();
  for (const event of eventsOf(history, binds)) {
    const { operation, isEnd, index } = event;
    const earlier = furthest.get(operation.client);
    if (isEnd) {
      if (earlier === undefined || earlier.index < index) furthest.set(operation.client, event);
    } else if (earlier !== undefined && index < earlier.index) {
      return { read: operation, earlier: earlier.operation };
    }
  }
  return undefined;
}

/**
 * The starts of reads and the ends of the operations that `binds` selects, sorted by time. At the same time, starts
 * come first.
 */
function eventsOf(
  history: readonly Operation[],
  binds: (operation: Operation) => boolean,
): readonly Event[] {
  const events: Event[] = [];
  for (const operation of history) {
    const { call, start, end, result } = operation;
    if (end === undefined || result === undefined || result.status === "rejected") continue;
    if (result.index === undefined) throw new TypeError(`the result of a ${call.op} has no index`);
    const { index } = result;
    if (!isWrite(call)) events.push({ operation, time: start, isEnd: false, index });
    if (binds(operation)) events.push({ operation, time: end, isEnd: true, index });
  }
  return events.toSorted(
    (left, right) => left.time - right.time || Number(left.isEnd) - Number(right.isEnd),
  );
}
