/** Makes the entries with which an attempt of a workflow asks the members to add or cancel its children. */

import { retryDelay } from "../../protocol/job-operations.ts";
import type { EnqueueOperation } from "../../protocol/job-operations.ts";
import type { NewEntry } from "../../protocol/journals.ts";
import type { JobAttempt } from "./attempt.ts";
import { dueTimeOf } from "./journal.ts";
import type { Journal, Label } from "./journal.ts";
import type { StepOptions } from "./step.ts";

/** A call of the function that has not ended. Only a child that has not started has a `job`. */
interface OpenCall extends Label {
  readonly job: EnqueueOperation | undefined;
  readonly options?: StepOptions;
}

/** The pauses in milliseconds after which a child tries again to enter a full queue. */
const FULL_QUEUE = { baseMs: 250, maxMs: 60_000 };

export class Children {
  readonly #parent: JobAttempt;
  readonly #journal: Journal;
  readonly #record: (entry: NewEntry) => unknown;

  constructor(parent: JobAttempt, journal: Journal, record: (entry: NewEntry) => unknown) {
    this.#parent = parent;
    this.#journal = journal;
    this.#record = record;
  }

  /** Adds the children that are new, unless an earlier one waits for room in the same queue. Returns the cluster time of the next try, or `Infinity`. */
  start(calls: Iterable<OpenCall>, time: number): number {
    const fullUntil = new Map<string, number>();
    // Each attempt sends all children that wait for room in a queue. So they share its span, or their spans would grow quadratically.
    const shared = new Map<string, string | undefined>();
    for (const call of calls) {
      if (call.job === undefined) continue;
      const { kind, name, job, options } = call;
      const history = this.#journal.of(call);
      if (history?.child !== undefined || fullUntil.has(job.queue)) continue;
      const dueAt = history === undefined ? 0 : dueTimeOf(history.last);
      const hasUndo = Boolean(options?.undo ?? options?.revertWrites);
      const child = { queue: job.queue, id: job.id, hasUndo };
      const delayMs = retryDelay(FULL_QUEUE, this.#journal.attemptOf(call), job.id);
      if (dueAt > time) fullUntil.set(job.queue, dueAt);
      else {
        const trace = shared.get(job.queue) ?? this.#parent.span?.child(job);
        if (history !== undefined) shared.set(job.queue, trace);
        const sent = trace === undefined ? job : { ...job, trace };
        this.#record({ kind, name, type: "started", delayMs, child, job: sent });
      }
    }
    return Math.min(...fullUntil.values());
  }

  /** Cancels each child that has not ended, once. Their outcomes wake the job. */
  cancel(): void {
    for (const name of this.#journal.children) {
      const { last, child } = this.#journal.of({ kind: "child", name }) ?? {};
      if (last?.type !== "cancelling")
        this.#record({ kind: "child", name, type: "cancelling", child });
    }
  }
}
