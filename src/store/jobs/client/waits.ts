/**
 * Chooses which open wait of a workflow ends next. The event that happened first wins, however late a worker looks.
 *
 * Ending all waits that are due at once would be faster, but wrong. A loop opens its next `receive` only after it has got a signal, so a
 * later event would overtake the signals in between.
 */

import type { NewEntry } from "../protocol/journals.ts";
import { dueTimeOf, givenNameOf, type Journal, type Unread } from "./journal.ts";

export interface WaitRequest extends Pick<NewEntry, "delayMs" | "at" | "signals"> {
  readonly kind: "sleep" | "receive" | "child";
}

export interface Wait extends WaitRequest {
  readonly name: string;
  /** Number of results that the function had got when it opened the wait. */
  readonly turn: number;
}

/** A cluster time up to which the journal is known, and the same moment in milliseconds since 1970 if the clocks agree. */
export interface Now {
  readonly time: number;
  readonly wallTime: number | undefined;
}

/** The end of a wait: a signal, the outcome of a child, or else its time limit. */
export interface WaitEnd {
  readonly wait: Wait;
  /** The cluster time of the event. `Infinity` if the limit is a moment and the clocks do not agree. */
  readonly time: number;
  readonly signal?: Unread;
  /** The time limit in milliseconds since 1970, if it is a moment. */
  readonly at?: number | undefined;
  /** The first cluster time at which the event has certainly happened. */
  readonly dueAt: number;
}

/** Returns the event that comes first. It can lie in the future. `waits` are in the order of the calls. */
export function firstEnd(waits: readonly Wait[], journal: Journal, now: Now): WaitEnd | undefined {
  const taken = firstSignal(waits, journal);
  let first: WaitEnd | undefined;
  for (const wait of waits) {
    const limit = limitOf(wait, journal, now);
    if (limit === undefined || (taken !== undefined && isInTime(taken.signal, limit))) continue;
    if (first === undefined || limit.time < first.time) first = limit;
  }
  // A signal that came too late proves that the limit has passed.
  return first === undefined ? taken : { ...first, dueAt: taken?.dueAt ?? first.dueAt };
}

/** Returns the ends of children that come before those of all other waits, the first one first. One record for each would be slow. */
export function childEnds(waits: readonly Wait[], journal: Journal, now: Now): readonly WaitEnd[] {
  const others = waits.filter(({ kind }) => kind !== "child");
  const ends = waits.flatMap((wait) => {
    const hasEnded = wait.kind === "child" && journal.outcomes.has(wait.name);
    const end = hasEnded ? firstEnd([wait, ...others], journal, now) : undefined;
    return end?.wait === wait ? end : [];
  });
  return ends.toSorted(
    (left, right) => (left.signal?.position ?? 0) - (right.signal?.position ?? 0),
  );
}

/** Returns the earliest moment at which one of the waits ends, in milliseconds since 1970, or `Infinity`. */
export function firstMoment(waits: readonly Wait[], journal: Journal): number {
  const momentOf = (wait: Wait): number => (journal.of(wait)?.last ?? wait).at ?? Infinity;
  return waits.reduce((first, wait) => Math.min(first, momentOf(wait)), Infinity);
}

export function namesOf(wait: Wait): readonly string[] {
  return wait.kind === "receive" ? (wait.signals ?? [givenNameOf(wait)]) : [];
}

/**
 * Returns the oldest signal that a wait can take. The waits of the latest turn come first: an earlier wait for the same signal has probably
 * lost a race, and its result would be dropped.
 */
function firstSignal(waits: readonly Wait[], journal: Journal) {
  let first: (WaitEnd & { readonly signal: Unread }) | undefined;
  for (const wait of waits) {
    const signal =
      wait.kind === "child" ? journal.outcomes.get(wait.name) : journal.oldest(namesOf(wait));
    if (signal === undefined) continue;
    const order = first && (signal.position - first.signal.position || first.wait.turn - wait.turn);
    if (order === undefined || order < 0) first = { wait, signal, time: signal.time, dueAt: 0 };
  }
  return first;
}

/** Returns the time limit of a wait. A duration begins only when the wait is recorded. */
function limitOf(wait: Wait, journal: Journal, now: Now): WaitEnd | undefined {
  if (wait.kind === "child") return undefined;
  const started = journal.of(wait)?.last;
  const { at } = started ?? wait;
  if (at !== undefined) {
    const time = now.wallTime === undefined ? Infinity : now.time + at - now.wallTime;
    return { wait, time, at, dueAt: time + 1 };
  }
  if (started?.delayMs === undefined) return undefined;
  return { wait, time: started.time + started.delayMs, dueAt: dueTimeOf(started) };
}

/** Cluster time stands still without a leader, so only the wall time can tell whether a signal came before a moment. */
function isInTime({ time, wallTime }: Unread, limit: WaitEnd): boolean {
  if (limit.at !== undefined && wallTime !== undefined) return wallTime <= limit.at;
  return time <= limit.time;
}
