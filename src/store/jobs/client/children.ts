/** Makes the entries with which an attempt of a workflow asks the members to add or cancel its children. */

import { retryDelay, type EnqueueOperation } from "../protocol/job-operations.ts";
import type { NewEntry } from "../protocol/journals.ts";
import type { JobAttempt } from "./attempt.ts";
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
  /** The cluster time of the next try, for each child that this attempt has sent again. The journal has only the first try. */
  readonly #nextTries = new Map<string, number>();
  /** The context for the children of each queue that was full. They are sent repeatedly, so a span for each would be too many. */
  readonly #traces = new Map<string, string | undefined>();

  constructor(parent: JobAttempt, journal: Journal, record: (entry: NewEntry) => unknown) {
    this.#parent = parent;
    this.#journal = journal;
    this.#record = record;
  }

  /** Adds the children that are new, unless an earlier one waits for room in the same queue. Returns the cluster time of the next try, or `Infinity`. */
  start(calls: Iterable<OpenCall>, time: number): number {
    const fullUntil = new Map<string, number>();
    for (const call of calls) {
      if (call.job === undefined) continue;
      const { kind, name, job, options } = call;
      const history = this.#journal.of(call);
      if (history?.child !== undefined || fullUntil.has(job.queue)) continue;
      if (history !== undefined) {
        const dueAt = this.#nextTries.get(name) ?? history.since + pauseAfter(0, job.id);
        if (dueAt <= time)
          this.#nextTries.set(name, time + pauseAfter(time - history.since, job.id));
        fullUntil.set(job.queue, this.#nextTries.get(name) ?? dueAt);
        if (dueAt > time) continue;
      }
      const trace = this.#traces.get(job.queue) ?? this.#parent.span?.child(job);
      if (history !== undefined) this.#traces.set(job.queue, trace);
      const hasUndo = Boolean(options?.undo ?? options?.revertWrites);
      const child = { queue: job.queue, id: job.id, hasUndo };
      const type = history === undefined ? "started" : "retried";
      this.#record({ kind, name, type, child, job: trace === undefined ? job : { ...job, trace } });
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

/** Returns a pause that is about as long as the child has been waiting. */
function pauseAfter(waitedMs: number, id: string): number {
  return retryDelay({ ...FULL_QUEUE, baseMs: Math.max(FULL_QUEUE.baseMs, waitedMs) }, 1, id);
}
