/** Reads the entries of a journal, and says what they mean for each step and wait. Workers and `KvQueue.get` share this. */

import type { JournalEntry, NewEntry } from "../../protocol/journals.ts";
import { dataIn } from "../../protocol/plain-data.ts";

/** A step, an undo or a wait of a workflow, as `KvQueue.get` returns it. */
export interface KvStepInfo {
  readonly kind: "step" | "undo" | "sleep" | "receive";
  /** The name of the step, the sleep or the signal. A repeated name ends with `#2`, `#3` and so on. */
  readonly name: string;
  /** `"waiting"`: for a time, for a signal, or for the end of the next attempt. `"failed"`: the last attempt has failed. */
  readonly state: "started" | "waiting" | "done" | "failed";
  /** The result of a step, or the data of a signal. A `receive` that is done without a result has reached its time limit. */
  readonly result: unknown;
  /** The message of the last error, even if a later attempt has succeeded. */
  readonly error: string | undefined;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** When the wait ends, or the next attempt is due. */
  readonly dueAt: Date | undefined;
}

/** Identifies a step, an undo or a wait. */
export type Label = Pick<NewEntry, "kind" | "name">;

/** The summary of all entries with one label. */
export interface History {
  readonly last: NewEntry & { readonly time: number };
  /** The position of `last` in the journal. */
  readonly position: number;
  readonly failures: number;
  readonly error: NewEntry["error"];
}

export class Journal {
  /** Number of entries that were read, and of those among them that are not signals. */
  length = 0;
  recorded = 0;
  /** The names of the steps that have started and have an `undo`, in the order of their starts. */
  readonly undoable: string[] = [];
  readonly #histories = new Map<string, History>();
  /** The unread signals of each name, the oldest first. */
  readonly #inbox = new Map<string, { value: string; time: number; position: number }[]>();

  add(entry: JournalEntry): void {
    const position = this.length;
    this.length += 1;
    if (entry.kind === "signal") return void this.unread(entry).push({ ...entry, position });
    this.recorded += 1;
    if (entry.kind === "receive" && entry.value !== undefined) this.unread(entry).shift();
    if (entry.kind === "step" && entry.type === "started") this.undoable.push(entry.name);
    const hasFailed = entry.type === "retried" || entry.type === "failed";
    const failures = this.attemptOf(entry) - (hasFailed ? 0 : 1);
    const error = entry.error ?? this.of(entry)?.error;
    this.#histories.set(keyOf(entry), { last: entry, position, failures, error });
  }

  of(label: Label): History | undefined {
    return this.#histories.get(keyOf(label));
  }

  /** Returns the number of the next attempt. An undo that has failed for good begins again after `redrive`. */
  attemptOf(label: Label): number {
    const history = this.of(label);
    return history === undefined || history.last.type === "failed" ? 1 : history.failures + 1;
  }

  /** Returns the signals that a `receive` can take. */
  unread({ name }: Pick<Label, "name">): { value: string; time: number; position: number }[] {
    const [signal = ""] = name.split("#");
    const found = this.#inbox.get(signal) ?? [];
    this.#inbox.set(signal, found);
    return found;
  }

  /** Lists all steps and waits. `dateOf` converts a cluster time. */
  describe(dateOf: (time: number) => Date): readonly KvStepInfo[] {
    return [...this.#histories.values()].map(({ last, failures, error }) => {
      const { kind, name, type } = last;
      const isStarted = kind === "step" && type === "started";
      const state = isEnd(type) ? type : isStarted ? "started" : "waiting";
      const dueAt = last.delayMs === undefined ? undefined : dateOf(dueTimeOf(last));
      return { kind, name, state, result: valueOf(last), error: error?.message, failures, dueAt };
    });
  }
}

export function keyOf({ kind, name }: Label): string {
  return `${kind} ${name}`;
}

export function isEnd(type: NewEntry["type"]): type is "done" | "failed" {
  return type === "done" || type === "failed";
}

export function valueOf({ value }: NewEntry): unknown {
  return value === undefined ? undefined : dataIn(value);
}

/** Returns the first cluster time at which the delay of an entry has certainly passed. Cluster time is rounded down. */
export function dueTimeOf({ time, delayMs = Infinity }: History["last"]): number {
  return delayMs === 0 ? time : time + delayMs + 1;
}
