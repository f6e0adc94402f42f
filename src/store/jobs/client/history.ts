/** Describes the steps of a workflow for people: when each one ran, how often, and how it ended. */

import type { JournalEntry } from "../protocol/journals.ts";
import { dueTimeOf, isEnd, isReversal, Journal, keyOf, stateOf, valueOf } from "./journal.ts";
import type { History, Label } from "./journal.ts";

/** A step, an undo or a wait of a workflow, as `Queue.get` returns it. */
export interface StepInfo {
  /** `"revert"` stands for the `revertWrites` of a step. */
  readonly kind: Label["kind"];
  /** The name of the step, the sleep or the signal. A repeated name ends with `#2`, `#3` and so on. */
  readonly name: string;
  /** For a `receive` with a list of names: this list while it waits, and then the name of the signal that it has taken. */
  readonly signals: readonly string[] | undefined;
  /** The job of a child, as soon as it was added. */
  readonly child: { readonly queue: string; readonly id: string } | undefined;
  /**
   * `"waiting"`: for a time, for a signal, for a child, or for the end of the next attempt. `"failed"`: the last attempt has failed. `"abandoned"`: it was
   * still open when the workflow ended, or began to be undone. `"detached"`: a child that has gone on after the end of its parent.
   */
  readonly state: "started" | "waiting" | "done" | "failed" | "abandoned" | "detached";
  /** The result of a step or a child, or the data of a signal. A `receive` that is done without a result has reached its time limit. */
  readonly result: unknown;
  /** The message of the last error, even if a later attempt has succeeded. For a child that is a dead letter, it says why. */
  readonly error: string | undefined;
  /** Number of attempts that have failed. After `redrive`, the count begins again. */
  readonly failures: number;
  /**
   * The attempts that have ended, the oldest first, including those that called `retryAfter`. An attempt that a crash has interrupted is
   * missing. `endedAt` is when the cluster recorded the attempt, and `startedAt` is earlier by the time for which it ran.
   */
  readonly attempts: readonly Attempt[];
  /** When the wait or the first attempt began. */
  readonly startedAt: Date;
  /** `undefined` unless it is done or has failed. */
  readonly endedAt: Date | undefined;
  /** When the wait ends, or the next attempt is due. */
  readonly dueAt: Date | undefined;
}

interface Attempt {
  readonly startedAt: Date;
  readonly endedAt: Date;
  readonly error: string | undefined;
}

export class StepList {
  readonly #journal = new Journal();
  readonly #steps = new Map<
    string,
    Label & { startedAt: Date; lastAt: Date; attempts: Attempt[] }
  >();

  /** Number of entries that were added. */
  get length(): number {
    return this.#journal.length;
  }

  /** Adds the next entry. `date` is when it was appended, in milliseconds since 1970. */
  add(entry: JournalEntry, date: number): void {
    this.#journal.add(entry);
    if (entry.kind === "signal") return;
    if (entry.kind === "outcome") {
      const child = this.#steps.get(keyOf({ kind: "child", name: entry.name }));
      if (child) child.lastAt = dateOf(date);
      return;
    }
    const { kind, name, type, tookMs = 0, error } = entry;
    const [startedAt, lastAt] = [dateOf(Math.max(0, date - tookMs)), dateOf(date)];
    const step = this.#steps.get(keyOf(entry)) ?? { kind, name, startedAt, lastAt, attempts: [] };
    this.#steps.set(keyOf(entry), step);
    if (type === "reset" || (kind === "child" && this.#journal.outcomes.has(name))) return;
    step.lastAt = lastAt;
    if (type !== "started" && (kind === "step" || isReversal(entry)))
      step.attempts.push({ startedAt, endedAt: lastAt, error: error?.message });
  }

  /** Lists all steps and waits. `origin` is the present wall time minus the cluster time. */
  describe(origin: number, phase: "running" | "undoing" | "finished"): readonly StepInfo[] {
    return [...this.#steps.values()].map(({ kind, name, startedAt, lastAt, attempts }) => {
      const {
        last,
        failures,
        error: earlier,
        child: job,
      } = this.#journal.of({ kind, name }) as History;
      const { signals, delayMs, at } = last;
      const end = job && this.#journal.outcomes.get(name);
      const [child, error] = [job && { queue: job.queue, id: job.id }, end?.error ?? earlier];
      const recorded = end?.type ?? stateOf(last);
      const hasEnded = isEnd(recorded);
      const isOver = phase === "finished" || (phase === "undoing" && !job && !isReversal(last));
      const state = isOver && !hasEnded ? (job ? "detached" : "abandoned") : recorded;
      const due = at ?? (delayMs === undefined ? undefined : origin + dueTimeOf(last));
      const dueAt = due === undefined || isOver ? undefined : dateOf(due);
      const times = { startedAt, endedAt: hasEnded ? lastAt : undefined, dueAt };
      const outcome = {
        state,
        result: valueOf(end ?? last),
        error: error?.message,
        failures,
      } as const;
      return { kind, name, signals, child, ...outcome, attempts, ...times };
    });
  }
}

function dateOf(moment: number): Date {
  // oxlint-disable-next-line no-restricted-globals -- This converts a moment, and reads no clock.
  return new Date(moment);
}
