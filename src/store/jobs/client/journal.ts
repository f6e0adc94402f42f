/** Reads the entries of a journal, and says what they mean for each step and wait. Workers and `Queue.get` share this. */

import { bytesOfEntry, isCounted, MAX_SIGNAL_NAMES } from "../protocol/journals.ts";
import type {
  JobWaits,
  JournalEntry,
  NewEntry,
  OutcomeEntry,
  SignalEntry,
} from "../protocol/journals.ts";
import { dataIn } from "../../protocol/plain-data.ts";

/** Identifies a step, an undo or a wait. */
export type Label = Pick<NewEntry, "kind" | "name">;

/** The summary of all entries with one label. */
export interface History {
  readonly last: NewEntry & { readonly time: number };
  /** The position of `last` in the journal. */
  readonly position: number;
  /** The cluster time since which it has been waiting, or else that of `last`. */
  readonly since: number;
  /** The cluster time of its first entry. */
  readonly firstAt: number;
  /** The position of that entry. */
  readonly firstPosition: number;
  readonly failures: number;
  /** Number of its runs that have parked the job. */
  readonly parkings: number;
  readonly error: NewEntry["error"];
  /** For a `receive` that has taken a signal: how many milliseconds that signal was unread. */
  readonly lagMs?: number | undefined;
  /** The position of that signal. */
  readonly taken?: number | undefined;
  readonly child?: NewEntry["child"];
}

/** A signal or an outcome that no wait has taken, with its position in the journal. */
export type Unread<Entry = SignalEntry | OutcomeEntry> = Entry &
  Readonly<Record<"time" | "position", number>>;

export class Journal {
  /** Number of entries that were read, and of those among them that workers have recorded. */
  length = 0;
  recorded = 0;
  /** Number of the entries that count for the limit, and the size of all entries. */
  counted = 0;
  bytes = 0;
  /** The cluster time of the last entry that a worker has recorded. */
  recordedAt = 0;
  /** The names of the steps and children that have started and have an `undo` or `revertWrites`, in the order of their starts. */
  readonly undoable: string[] = [];
  /** The names of the children that have started and not ended. */
  readonly children: Set<string> = new Set();
  readonly outcomes: Map<string, Unread<OutcomeEntry>> = new Map();
  /** The steps, children and waits that a replay must ask for, by their keys, in the order of their first entries. */
  readonly calls: Map<string, Label> = new Map();
  /** The first step whose result can have rows of a table with a number of migrations, by `keyOfRead`. */
  readonly reads: Map<string, { step: string; prefix: string; migrations: number }> = new Map();
  readonly #histories = new Map<string, History>();
  /** The unread signals of each name, the oldest first. */
  readonly #inbox = new Map<string, Unread[]>();

  add(entry: JournalEntry): void {
    const position = this.length;
    this.length += 1;
    this.bytes += bytesOfEntry(entry);
    if (entry.kind === "signal") return void this.#unread(entry.name).push({ ...entry, position });
    if (entry.kind === "outcome") {
      this.children.delete(entry.name);
      return void this.outcomes.set(entry.name, { ...entry, position });
    }
    this.recorded += 1;
    if (isCounted(entry)) this.counted += 1;
    this.recordedAt = entry.time;
    for (const read of entry.reads ?? []) {
      const key = keyOfRead(read);
      if (!this.reads.has(key)) this.reads.set(key, { step: entry.name, ...read });
    }
    const takes = entry.kind === "receive" && entry.value !== undefined;
    const taken = takes
      ? this.#unread(entry.signals?.[0] ?? givenNameOf(entry)).shift()
      : undefined;
    const lagMs = taken && entry.time - taken.time;
    if (entry.type === "started" && (entry.kind === "step" || entry.child?.hasUndo === true))
      this.undoable.push(entry.name);
    if (entry.type === "started" && entry.kind === "child") this.children.add(entry.name);
    const hasFailed = entry.type === "retried" || entry.type === "failed";
    const before = this.of(entry);
    if (before === undefined && !isReversal(entry)) this.calls.set(keyOf(entry), entry);
    if (before !== undefined && entry.type === "reset") this.#forgetWaitsAfter(before.position);
    const counted = this.attemptOf(entry) - (hasFailed ? 0 : 1);
    const failures = entry.type === "reset" ? (before?.failures ?? 0) : counted;
    const error = entry.error ?? before?.error;
    const since = before && stateOf(before.last) === "waiting" ? before.since : entry.time;
    const [child, last] = [before?.child ?? entry.child, entry];
    const history = {
      last,
      position,
      since,
      firstAt: before?.firstAt ?? entry.time,
      firstPosition: before?.firstPosition ?? position,
      failures,
      parkings: (before?.parkings ?? 0) + (entry.type === "postponed" && entry.error ? 1 : 0),
      error,
      lagMs,
      taken: taken?.position,
      child,
    };
    this.#histories.set(keyOf(entry), history);
  }

  /** Lets a replay skip the waits that began after a failure which is now reset. The function may have opened them only for that error. */
  #forgetWaitsAfter(position: number): void {
    for (const [key, { last, firstPosition }] of this.#histories)
      if (firstPosition > position && (last.kind === "sleep" || last.kind === "receive"))
        this.calls.delete(key);
  }

  /** Returns the last entry of a step, or the outcome of a child. These two share their names. */
  endOf(name: string): NewEntry | OutcomeEntry | undefined {
    return this.outcomes.get(name) ?? this.of({ kind: "step", name })?.last;
  }

  /** Returns the positions of the signals that no `receive` has taken. */
  get unread(): readonly number[] {
    return [...this.#inbox.values()].flat().map(({ position }) => position);
  }

  of(label: Label): History | undefined {
    return this.#histories.get(keyOf(label));
  }

  /** Returns the number of the next attempt. A step or an undo that has made its job a dead letter begins again after `redrive`. */
  attemptOf(label: Label): number {
    const history = this.of(label);
    return history === undefined || stateOf(history.last) === "failed" ? 1 : history.failures + 1;
  }

  /** Returns the oldest unread signal with one of these names. */
  oldest(names: readonly string[]): Unread | undefined {
    const firsts = names.flatMap((name) => this.#inbox.get(name)?.[0] ?? []);
    return firsts.toSorted((left, right) => left.position - right.position)[0];
  }

  /** Returns those of these steps and waits that are waiting, each name once. A `receive` has an item for each of its signals. */
  waitsAmong(labels: Iterable<Label>): JobWaits {
    const waits = new Map<string, JobWaits[number]>();
    for (const label of labels) {
      const history = this.of(label);
      if (history === undefined || stateOf(history.last) !== "waiting") continue;
      for (const name of history.last.signals ?? [givenNameOf(label)]) {
        const wait = { kind: label.kind, name, since: history.since };
        if (wait.since < (waits.get(keyOf(wait))?.since ?? Infinity)) waits.set(keyOf(wait), wait);
      }
    }
    const oldestFirst = [...waits.values()].toSorted((left, right) => left.since - right.since);
    return oldestFirst.slice(0, MAX_SIGNAL_NAMES);
  }

  #unread(name: string): Unread[] {
    return this.#inbox.getOrInsert(name, []);
  }
}

export function stateOf({ kind, type }: NewEntry): "started" | "waiting" | "done" | "failed" {
  if (isEnd(type) || (kind === "step" && type === "started")) return type;
  return type === "reset" ? "failed" : "waiting";
}

/** Returns the name without the number of a repeat. */
export function givenNameOf({ name }: Pick<Label, "name">): string {
  return name.replace(/#.*/, "");
}

export function keyOf({ kind, name }: Label): string {
  return `${kind} ${name}`;
}

export function keyOfRead({ prefix, migrations }: { prefix: string; migrations: number }): string {
  return `${migrations} ${prefix}`;
}

export function isReversal({ kind }: Label): boolean {
  return kind === "undo" || kind === "revert";
}

export function isEnd(type: string): type is "done" | "failed" {
  return type === "done" || type === "failed";
}

export function valueOf({ value }: Pick<NewEntry, "value">): unknown {
  return value === undefined ? undefined : dataIn(value);
}

/** Returns the first cluster time at which the delay of an entry has certainly passed. Cluster time is rounded down. */
export function dueTimeOf({ time, delayMs = Infinity }: History["last"]): number {
  return delayMs === 0 ? time : time + delayMs + 1;
}
