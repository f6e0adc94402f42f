/** The steps and waits that the function of a workflow has asked for in one attempt, their promises, and how the function has ended. */

import { AsyncResource } from "node:async_hooks";
import type { RaftError } from "../../../raft/errors.ts";
import type { EnqueueOperation } from "../protocol/job-operations.ts";
import { recordedError, type NewEntry } from "../protocol/journals.ts";
import type { JobAttempt, Outcome } from "./attempt.ts";
import { givenNameOf, isEnd, keyOf, valueOf } from "./journal.ts";
import type { History, Journal, Label } from "./journal.ts";
import { Replay } from "./replay.ts";
import { DROPPED, errorFrom, type Task } from "./step.ts";
import { errorsIn, survivable } from "./unhandled-rejections.ts";
import type { Wait, WaitRequest } from "./waits.ts";

export type Request =
  | ({ readonly kind: "step" } & Pick<Task, "run" | "options">)
  | (WaitRequest & { readonly kind: "sleep" | "receive" })
  /** `jobOf` gets the name with the number of a repeat. */
  | (WaitRequest &
      Pick<Task, "options"> & {
        readonly kind: "child";
        readonly jobOf: (name: string) => EnqueueOperation;
      });

/** A call of the function whose promise has not settled. */
type OpenRequest = Request &
  Label &
  Pick<Wait, "turn"> & {
    readonly settle: (end: NewEntry) => void;
    /** The job of a child that has not started. */
    readonly job: EnqueueOperation | undefined;
  };

/** A step or a child that the function has asked for. */
interface Step extends Pick<Task, "kind" | "options"> {
  /** The asynchronous context of the call. The step and its undo run in it, so `AsyncLocalStorage` works as in a direct call. */
  readonly context: AsyncResource;
  /** Whether the function has asked for it after `flow.fail`, as in `finally`. */
  readonly isCleanUp: boolean;
}

/** A call with a recorded end. */
interface EndedCall {
  readonly call: OpenRequest;
  readonly history: Pick<History, "last" | "position" | "lagMs">;
}

/** The last error of a step or a child, which the function has got. */
export interface StepError {
  readonly name: string;
  readonly error: Error;
  /** Number of steps that the function had asked for by then. */
  readonly asked: number;
}

export class FlowCalls {
  /** All steps and children that the function has asked for, by name. */
  readonly steps: Map<string, Step> = new Map();
  /** The calls without a recorded end, in the order in which they were made. */
  readonly open: Map<string, OpenRequest> = new Map();
  replay: Replay;
  /** The outcome of the function, and the reason that it has given to `flow.fail`. */
  outcome: Outcome | undefined;
  reason: string | undefined;
  /** The data that the function has given to `flow.restart`, as JSON text. */
  nextData: string | undefined;
  /** The calls of `receive` whose results the function has not got before its end. */
  readonly receives: Set<string> = new Set();
  /** Number of results that the function has got. */
  turn = 0;
  readonly #job: JobAttempt;
  readonly #journal: Journal;
  /** The steps that are running, by name. */
  readonly #running: ReadonlyMap<string, unknown>;
  /** Number of calls with each name. */
  readonly #counts = new Map<string, number>();
  /** The calls with a recorded end, in the order of the journal. */
  readonly #ended: EndedCall[] = [];
  readonly #errors: StepError[] = [];

  constructor(job: JobAttempt, journal: Journal, running: ReadonlyMap<string, unknown>) {
    this.#job = job;
    this.#journal = journal;
    this.#running = running;
    this.replay = new Replay(journal);
  }

  get hasFailed(): boolean {
    return this.outcome !== undefined && ("error" in this.outcome || this.reason !== undefined);
  }

  /** Whether a recorded result waits for `takeEnded`. */
  get hasEnded(): boolean {
    return this.#ended.length > 0;
  }

  /** The error that the function has thrown, and the errors of steps that it contains. */
  get thrown(): { error: unknown; uncaught: readonly StepError[]; isBug: boolean } {
    const outcome = this.outcome;
    const thrown = new Set(outcome && "error" in outcome ? errorsIn(outcome.error) : []);
    const uncaught = this.#errors.filter(({ error }) => thrown.has(error));
    const isBug = thrown.size > 0 && uncaught.length === 0 && this.reason === undefined;
    const [error] = thrown;
    return { error, uncaught, isBug };
  }

  /** Returns the promise of a step or a wait. */
  add(given: string, request: Request): Promise<unknown> {
    const first = keyOf({ kind: request.kind === "child" ? "step" : request.kind, name: given });
    const count = (this.#counts.get(first) ?? 0) + 1;
    this.#counts.set(first, count);
    const name = count === 1 ? given : `${given}#${count}`;
    const isNew = request.kind === "child" && !this.#journal.of({ kind: "child", name })?.child;
    const job = isNew ? request.jobOf(name) : undefined;
    const promise = new Promise((resolve, reject) => {
      // A branch that goes on after the end of the function has lost a race, or belongs to a `Promise.all` that has failed.
      if (this.outcome !== undefined && !this.#job.job.isUndoing) return;
      const settle = (taken: NewEntry): void => {
        const isOutcome = request.kind === "child" && taken.error === undefined;
        const end = (isOutcome && this.#journal.outcomes.get(name)) || taken;
        if (request.kind === "receive" && this.outcome === undefined) this.receives.delete(name);
        if (end.error === undefined) return resolve(resultOf(request, end));
        const error = errorFrom(end.error);
        if ("options" in request && end.type === "failed" && this.outcome === undefined)
          this.#errors.push({ name, error, asked: this.steps.size });
        // The function may await the promise later. Until then, the rejection must not end the process.
        promise.catch(() => undefined);
        reject(survivable(error));
      };
      if ("options" in request) {
        const { kind, options } = request;
        const context = new AsyncResource("quorate");
        this.steps.set(name, { kind, options, context, isCleanUp: this.reason !== undefined });
      } else if (request.kind === "receive") this.receives.add(name);
      this.replay.onCall({ kind: request.kind, name });
      this.#place({ name, turn: this.turn, settle, job, ...request });
    });
    return promise;
  }

  /** Records that the journal has a new entry for a call. */
  onEntry(label: Label): void {
    const call = this.open.get(keyOf(label));
    if (call !== undefined) this.#place(call);
  }

  /** Removes the call with the earliest recorded end. The caller must settle it. */
  takeEnded(): EndedCall | undefined {
    return this.#ended.shift();
  }

  /** Makes all waits reject, even those with a recorded end, so that the function ends even if another branch has failed. */
  failWaits({ message, code }: RaftError): void {
    const error = recordedError(code, message);
    const ended = this.#ended.splice(0);
    const calls = [...ended.map(({ call }) => call), ...this.open.values()];
    // All attempts must use the same order, whatever is recorded by then.
    for (const call of calls.toSorted((left, right) => (keyOf(left) < keyOf(right) ? -1 : 1))) {
      if (call.kind === "step") continue;
      this.reject(call, error);
    }
    this.#ended.push(...ended.filter(({ call }) => call.kind === "step"));
  }

  reject(call: OpenRequest, error: NewEntry["error"]): void {
    this.open.delete(keyOf(call));
    const last = { kind: call.kind, name: call.name, type: "failed", error, time: 0 } as const;
    this.#ended.push({ call, history: { last, position: -1 } });
  }

  /** Returns whether an open call will never end, because the function has ended. */
  isDropped(call: OpenRequest): boolean {
    if (this.outcome === undefined || this.#job.job.isUndoing) return false;
    if (call.kind === "child") return this.hasFailed || this.#journal.of(call)?.child !== undefined;
    if (call.kind !== "step") return true;
    // A step that polls with `retryAfter` is a wait, too, and must not delay the undo unless it cleans up.
    const isPaused =
      this.#journal.of(call)?.last.type === "postponed" && !this.#running.has(call.name);
    return isPaused && this.hasFailed && !this.steps.get(call.name)?.isCleanUp;
  }

  /** Lets the dropped calls reject, because a running step may await one. Returns whether there were any. */
  rejectDropped(): boolean {
    if (this.outcome === undefined) return false;
    const dropped = [...this.open.values()].filter((call) => this.isDropped(call));
    for (const call of dropped) this.reject(call, DROPPED);
    return dropped.length > 0;
  }

  /** Returns the entries of the failed steps and refused children whose errors the function has not got, because it had ended. */
  unseenFailures(): readonly NewEntry[] {
    const seen = new Set(this.#errors.map(({ name }) => name));
    const failures: NewEntry[] = [];
    for (const [name, { kind }] of this.steps) {
      const last = this.#journal.of({ kind, name })?.last;
      if (last?.type === "failed" && !seen.has(name)) failures.push(last);
    }
    return failures;
  }

  #place(call: OpenRequest): void {
    const history = this.#journal.of(call);
    if (history === undefined || !isEnd(history.last.type))
      return void this.open.set(keyOf(call), call);
    this.open.delete(keyOf(call));
    const before = this.#ended.findLastIndex((each) => each.history.position < history.position);
    this.#ended.splice(before + 1, 0, { call, history });
  }
}

/** Returns the value for the promise of a call that is done. */
function resultOf(request: Request, end: Omit<NewEntry, "kind">): unknown {
  const isNamed = "signals" in request && request.signals !== undefined && end.value !== undefined;
  return isNamed
    ? { name: end.signals?.[0] ?? givenNameOf(end), data: valueOf(end) }
    : valueOf(end);
}
