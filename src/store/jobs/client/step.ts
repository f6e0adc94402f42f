/** One attempt of a step or an undo: what its function sees, and the entry that records how it has ended. */

import { isError, isRaftError, RaftError, rejection } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/format.ts";
import {
  attempt as orUndefined,
  errorWith,
  fieldsOf,
} from "../../modules/protocol/error-fields.ts";
import { retryDelay } from "../protocol/job-operations.ts";
import {
  MAX_ERROR_TEXT,
  MAX_RESULT_BYTES,
  recordedError,
  type NewEntry,
} from "../protocol/journals.ts";
import { jsonFrom, type JobOptions } from "../protocol/job-arguments.ts";
import type { RowType } from "../../modules/protocol/rows.ts";
import { fromStored } from "../../protocol/values.ts";
import { runningStep } from "../../client/calls.ts";
import {
  ABORTED_MS,
  delayFrom,
  mustPark,
  outcomeOf,
  reasonFrom,
  timeoutError,
  uuidOf,
} from "./attempt.ts";
import type { JobAttempt, Outcome } from "./attempt.ts";
import { CollectedJobWrites, type JobWrites } from "./job-writes.ts";
import { errorsIn } from "./unhandled-rejections.ts";
import { keyOfRead, type Journal, type Label } from "./journal.ts";

/** The argument of a step and of its `undo`. */
export interface StepContext {
  /** The id of the job and the name of the step, for logs. A later job can have the same id. */
  readonly id: string;
  /**
   * A UUID that is unique to this step of this job. It is the same in all attempts of the step and of its `undo`. Pass it to other services,
   * so that they recognize a repeated call. Add a suffix in `undo` if a service could take that call for a repeat of the step.
   */
  readonly idempotencyKey: string;
  /**
   * Aborts if the attempt ends while the step is still running. What the step returns, writes or chooses is then ignored, exactly as for
   * `Job.signal`, which lists the reasons. A full journal gives `RAFT_ABORTED`, and so does another step that parks the job.
   */
  readonly signal: AbortSignal;
  /** Number of this attempt, starting at 1. An attempt that was interrupted, for example by a crash, is repeated with the same number. */
  readonly attempt: number;
  /**
   * Writes that take effect exactly once, together with the record of the result. If one is refused, the attempt fails with
   * `RAFT_COMMAND_FAILED`.
   */
  readonly tx: JobWrites;
  /**
   * Like `Job.retryAfter`: the function is called again later, and its return value and its writes are ignored.
   *
   * The pause is free, which means that it uses no attempt, until the workflow's function ends or calls `flow.fail`. A step that is in a
   * free pause when a failed function ends is dropped. A step that was asked for after `flow.fail` is not dropped then, and its pauses are
   * free for up to ten minutes while the function runs.
   */
  readonly retryAfter: (delayMs: number) => void;
  /**
   * Makes the step fail without further attempts when its function has returned or thrown. Unless the error is caught, the workflow is
   * undone. In `undo`, it makes the job a dead letter.
   */
  readonly fail: (reason: string) => void;
}

/**
 * Options for `flow.step`. The limits apply to the step and to its `undo` separately, and default to those that the job or its queue has
 * set. Without any, a step has 30 attempts in 12 to 24 minutes, with pauses from a second to a minute. The death of a process counts as an
 * attempt of the job, and not of the step.
 */
export interface StepOptions<Value = unknown> extends Pick<
  JobOptions,
  "maxAttempts" | "backoff" | "attemptTimeoutMs"
> {
  /**
   * Undoes what the step may have done in other services. It also runs if the step has failed or was interrupted. Then `result` is
   * `undefined`. Its writes always take effect. If it changes keys or calls a command, you must also set `revertWrites`.
   */
  readonly undo?: ((context: StepContext, result: Value | undefined) => unknown) | undefined;
  /**
   * Reverses the step's own writes to `tx`. It runs before `undo`, and only if these writes have taken effect. `false` says that there is
   * nothing to reverse, so the writes of `undo` are right even if the step has failed.
   */
  readonly revertWrites?: ((context: StepContext, result: Value) => unknown) | false | undefined;
}

/** A step or an undo that the function has asked for. */
export interface Task extends Label {
  readonly run: (context: StepContext) => unknown;
  readonly options: StepOptions;
}

export class StepAttempt implements StepContext {
  readonly attempt: number;
  readonly tx: CollectedJobWrites;
  /** The error with which the attempt has failed. */
  error: unknown;
  readonly #job: JobAttempt;
  readonly #task: Task;
  /** Created only if it is needed. */
  #ending: AbortController | undefined;
  #abortedBy: RaftError | undefined;
  /** Called after an abort. */
  #onAbort: () => void = () => undefined;
  /** The end that the function has chosen. */
  #choice: { readonly delayMs: number } | { readonly error: Error } | undefined;
  /** Time in milliseconds for which the function has run, or `undefined` if that was less than one. */
  #tookMs: number | undefined;
  readonly #journal: Journal;
  /** The number of migrations of each table that the function has read, by its prefix. `undefined` after its end. */
  #reads: Map<string, number> | undefined = new Map();
  /** The error of a write that could undo a migration. It parks the job, even if the function catches it. */
  #staleWrite: Error | undefined;

  constructor(job: JobAttempt, task: Task, journal: Journal) {
    this.#job = job;
    this.#task = task;
    this.#journal = journal;
    this.attempt = journal.attemptOf(task);
    this.tx = new CollectedJobWrites(job.host.ids);
  }

  get id(): string {
    return `${this.#job.id}/${this.#task.name}`;
  }

  get idempotencyKey(): string {
    return uuidOf(`${this.#job.idempotencyKey}/${this.#task.name}`);
  }

  get signal(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.#abortedBy !== undefined) this.#ending.abort(this.#abortedBy);
    return this.#ending.signal;
  }

  get maxAttempts(): number {
    return this.#task.options.maxAttempts ?? this.#job.job.retries[0];
  }

  get hasTimedOut(): boolean {
    return this.#abortedBy?.code === "RAFT_TIMEOUT";
  }

  readonly retryAfter = (delayMs: number): void => {
    this.#choice = { delayMs: delayFrom("the delay of retryAfter", delayMs) };
  };

  readonly fail = (reason: string): void => {
    this.#choice = { error: new Error(reasonFrom(reason)) };
  };

  abort(reason: RaftError): void {
    this.#abortedBy ??= reason;
    this.#ending?.abort(reason);
    this.#onAbort();
  }

  /**
   * Calls the function, and returns the entry to record, or `undefined` if the attempt was interrupted. Never rejects. `mayPostpone` says
   * whether `retryAfter` is free; otherwise it uses an attempt.
   */
  async run(mayPostpone: boolean): Promise<NewEntry | undefined> {
    const { kind, name, run, options } = this.#task;
    const { clock } = this.#job.host;
    const startedAt = clock.now();
    const { attemptTimeoutMs = this.#job.job.timeoutMs } = options;
    const tables = {
      onRead: ({ prefix, migrations }: RowType) =>
        migrations && this.#reads?.set(prefix, migrations.length),
      // `Undos` checks the `tx` of a reversal, so that the other reversals can still run.
      beforePut: (table: RowType, tx?: object) =>
        (kind === "step" || tx !== this.tx) && this.#checkPut(table),
    };
    const running = runningStep.run(tables, () => outcomeOf(() => run(this)));
    const outcome = await (attemptTimeoutMs ? this.#limit(running, attemptTimeoutMs) : running);
    const reads = [...(this.#reads ?? [])]
      .map(([prefix, migrations]) => ({ prefix, migrations }))
      .filter((read) => !this.#journal.reads.has(keyOfRead(read)));
    this.#reads = undefined;
    this.tx.end();
    const tookMs = (this.#tookMs = Math.floor(clock.now() - startedAt) || undefined);
    const abort = this.#abortedBy;
    if (abort?.code === "RAFT_TIMEOUT") return this.failWith(abort);
    // A step that has never looked at its signal has done all of its work. The members decide whether its result still counts.
    const isComplete = abort?.code === "RAFT_OWNERSHIP_LOST" && this.#ending === undefined;
    if ((abort !== undefined && !isComplete) || outcome === undefined) return undefined;
    if (this.#staleWrite !== undefined) return this.failWith(this.#staleWrite);
    const end = this.#choice ?? outcome;
    if ("error" in end) return this.failWith(end.error, end === this.#choice);
    if ("delayMs" in end) {
      if (mayPostpone) return { kind, name, type: "postponed", tookMs, ...end };
      const entry = this.failWith(new Error("the step still waits, but the workflow has ended"));
      return entry.type === "retried" ? { ...entry, ...end } : entry;
    }
    if (end.value === undefined || kind !== "step") return { kind, name, type: "done", tookMs };
    try {
      const value = jsonFrom("the result", end.value, MAX_RESULT_BYTES);
      return { kind, name, type: "done", value, tookMs, ...(reads.length > 0 && { reads }) };
    } catch (error) {
      // The step has had its effect, so it must not run again.
      const text = `the step ${format(name)} has no result: ${reasonFrom(error)}`;
      const problem = recordOf(new RaftError("RAFT_NO_RESULT", text));
      return { kind, name, type: "done", error: problem, tookMs };
    }
  }

  /** Returns the entry of a failed attempt. `isChosen` says that the function has called `fail`. An error that parks the job uses no attempt. */
  failWith(thrown: unknown, isChosen: boolean = false): NewEntry {
    const { kind, name, options } = this.#task;
    const [, baseOfJob, maxOfJob] = this.#job.job.retries;
    const tookMs = this.#tookMs;
    this.error = thrown;
    if (this.#staleWrite !== undefined || mustPark(thrown, this.maxAttempts))
      return { kind, name, type: "postponed", error: textsOf(thrown), tookMs };
    if (isChosen || this.attempt >= this.maxAttempts || isDropped(thrown))
      return { kind, name, type: "failed", error: { ...recordOf(thrown), isChosen }, tookMs };
    const { baseMs, maxMs = Math.max(maxOfJob, baseMs ?? 0) } = options.backoff ?? {};
    const backoff = { baseMs: baseMs ?? baseOfJob, maxMs };
    const delayMs = retryDelay(backoff, this.attempt, `${this.attempt}/${this.idempotencyKey}`);
    // The function never gets this error, so its fields would only fill the journal.
    return { kind, name, type: "retried", delayMs, error: textsOf(thrown), tookMs };
  }

  /** Throws if an earlier step read this table with other migrations. Its result was never migrated, but a written row counts as migrated. */
  #checkPut({ prefix, migrations }: RowType): void {
    if (this.#reads === undefined || migrations === undefined) return;
    for (const read of this.#journal.reads.values()) {
      if (read.prefix !== prefix || read.migrations === migrations.length) continue;
      const problem = `the step ${format(read.step)} has read the table ${prefix.slice(0, -1)} with ${read.migrations} migrations, and this write has ${migrations.length}`;
      const orCancel = this.#task.kind === "step" ? ", or cancel the job and add it again" : "";
      const advice = `write the row in a command that converts it${orCancel}`;
      throw (this.#staleWrite ??= rejection("RAFT_VERSION_MISMATCH", `${problem}: ${advice}`));
    }
  }

  /** Aborts the signal after `timeoutMs`, and then gives the function the grace period to end. Resolves with `undefined` if it does not. */
  #limit(running: Promise<Outcome>, timeoutMs: number): Promise<Outcome | undefined> {
    const { clock, graceMs } = this.#job.host;
    return new Promise((resolve) => {
      let timer = clock.setTimer(timeoutMs, () => {
        timer = clock.setTimer(Math.max(graceMs, ABORTED_MS), () => {
          this.#job.abandoned = Promise.all([this.#job.abandoned, running]);
          resolve(undefined);
        });
        this.abort(timeoutError(timeoutMs));
      });
      // After an abort of the job, the worker limits the wait, and no timer may keep the process alive.
      this.#onAbort = () => {
        if (this.#job.isAborted) timer.cancel();
      };
      void running.then((outcome) => {
        timer.cancel();
        resolve(outcome);
      });
    });
  }
}

type RecordedError = NonNullable<NewEntry["error"]>;

/** The error of a call that will never end. Its fields are recorded, so they also reach a step that awaits the failed one. */
export const DROPPED: NewEntry["error"] = recordedError(
  "RAFT_ABORTED",
  "the workflow has ended, so this call gets no result",
  { isDropped: true },
);

/** Returns whether a step has failed because of `DROPPED`, which further attempts would get, too. */
function isDropped(thrown: unknown): boolean {
  return orUndefined(() => errorsIn(thrown).some(hasDroppedFields)) === true;
}

function hasDroppedFields(error: unknown): boolean {
  return isRaftError(error, "RAFT_ABORTED") && Reflect.get(error, "isDropped") === true;
}

export function errorFrom({ name, message, fields = "{}" }: RecordedError): Error {
  return errorWith(name, message, fromStored({ json: fields }) as object);
}

/** Accepts any value, even with getters that throw. */
function recordOf(error: unknown): RecordedError {
  return { ...textsOf(error), fields: fieldsOf(error)?.json };
}

function textsOf(error: unknown): RecordedError {
  const [name = "Error", message = reasonFrom(error)] = (["name", "message"] as const).map((each) =>
    orUndefined(() =>
      isError(error) ? error[each].slice(0, MAX_ERROR_TEXT).toWellFormed() : undefined,
    ),
  );
  return { name, message };
}
