/** One attempt of a step or an undo: what its function sees, and the entry that records how it has ended. */

import { isError, RaftError } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/check-options.ts";
import { attempt as orUndefined, errorWith } from "../../protocol/error-fields.ts";
import { retryDelay } from "../../protocol/job-operations.ts";
import { MAX_ERROR_TEXT, MAX_RESULT_BYTES } from "../../protocol/journals.ts";
import type { NewEntry } from "../../protocol/journals.ts";
import { jsonFrom } from "../../protocol/new-jobs.ts";
import type { JobOptions } from "../../protocol/new-jobs.ts";
import { dataIn } from "../../protocol/plain-data.ts";
import { ABORTED_MS, delayFrom, outcomeOf, reasonFrom, timeoutError, uuidOf } from "./attempt.ts";
import type { JobAttempt, Outcome } from "./attempt.ts";
import { CollectedJobWrites } from "./job-writes.ts";
import type { JobWrites } from "./job-writes.ts";
import type { Label } from "./journal.ts";

/** The argument of a step and of its `undo`. */
export interface StepContext {
  /** The id of the job and the name of the step, for logs. A later job can have the same id. */
  readonly id: string;
  /**
   * A UUID that is unique to this step of this job. It is the same in all attempts of the step and of its `undo`. Pass it to other services,
   * so that they recognize a repeated call. Add a suffix in `undo` if a service could take that call for a repeat of the step.
   */
  readonly idempotencyKey: string;
  /** Aborts if the attempt ends while the step is still running. See `KvJob.signal` for the reasons. A full journal gives `RAFT_ABORTED`. */
  readonly signal: AbortSignal;
  /** Number of this attempt, starting at 1. An attempt that was interrupted, for example by a crash, is repeated with the same number. */
  readonly attempt: number;
  /**
   * Writes that take effect exactly once, together with the record of the result. If one is refused, the attempt fails with
   * `RAFT_COMMAND_FAILED`. The writes of an `undo` take effect only if those of its step did.
   */
  readonly tx: JobWrites;
  /** Like `KvJob.retryAfter`: the function is called again later, and its return value and its writes are ignored. */
  readonly retryAfter: (delayMs: number) => void;
  /** Makes the step fail without further attempts when its function has returned or thrown. In `undo`, it makes the job a dead letter. */
  readonly fail: (reason: string) => void;
}

/**
 * Options for `flow.step`. The limits apply to the step and to its `undo` separately, and default to those of the job. The death of a
 * process counts as an attempt of the job, and not of the step.
 */
export interface StepOptions<Value = unknown> extends Pick<
  JobOptions,
  "maxAttempts" | "backoff" | "attemptTimeoutMs"
> {
  /** Undoes the step. It also runs if the step has failed or was interrupted. Then `result` is `undefined`. */
  readonly undo?: ((context: StepContext, result: Value | undefined) => unknown) | undefined;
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
  /** The end that the function has chosen. */
  #choice: { readonly delayMs: number } | { readonly error: Error } | undefined;

  constructor(job: JobAttempt, task: Task, attempt: number) {
    this.#job = job;
    this.#task = task;
    this.attempt = attempt;
    this.tx = new CollectedJobWrites(job.host.ids);
  }

  get id(): string {
    return `${this.#job.id}/${this.#task.name}`;
  }

  get idempotencyKey(): string {
    return uuidOf(`${this.#job.idempotencyKey}/${this.#task.name}`);
  }

  get signal(): AbortSignal {
    return (this.#ending ??= new AbortController()).signal;
  }

  readonly retryAfter = (delayMs: number): void => {
    this.#choice = { delayMs: delayFrom("the delay of retryAfter", delayMs) };
  };

  readonly fail = (reason: string): void => {
    this.#choice = { error: new Error(reasonFrom(reason)) };
  };

  abort(reason: RaftError): void {
    (this.#ending ??= new AbortController()).abort(reason);
  }

  /** Calls the function, and returns the entry to record. Never rejects. */
  async run(): Promise<NewEntry> {
    const { kind, name, run, options } = this.#task;
    const { attemptTimeoutMs = this.#job.job.timeoutMs } = options;
    const running = outcomeOf(() => run(this));
    const outcome = await (attemptTimeoutMs ? this.#limit(running, attemptTimeoutMs) : running);
    this.tx.end();
    const end = this.#choice ?? outcome;
    if ("delayMs" in end) return { kind, name, type: "postponed", delayMs: end.delayMs };
    if ("error" in end) return this.failWith(end.error);
    if (end.value === undefined || kind === "undo") return { kind, name, type: "done" };
    try {
      const value = jsonFrom("the result", end.value, MAX_RESULT_BYTES);
      return { kind, name, type: "done", value };
    } catch (error) {
      // The step has had its effect, so it must not run again.
      const text = `the step ${format(name)} has no result: ${reasonFrom(error)}`;
      return { kind, name, type: "done", error: recordOf(new RaftError("RAFT_NO_RESULT", text)) };
    }
  }

  /** Returns the entry of a failed attempt. */
  failWith(thrown: unknown): NewEntry {
    const { kind, name, options } = this.#task;
    const [attemptsOfJob, baseOfJob, maxOfJob] = this.#job.job.retries;
    const error = recordOf((this.error = thrown));
    if (this.#choice !== undefined || this.attempt >= (options.maxAttempts ?? attemptsOfJob))
      return { kind, name, type: "failed", error };
    const { baseMs, maxMs = Math.max(maxOfJob, baseMs ?? 0) } = options.backoff ?? {};
    const backoff = { baseMs: baseMs ?? baseOfJob, maxMs };
    const delayMs = retryDelay(backoff, this.attempt, `${this.attempt}/${this.idempotencyKey}`);
    return { kind, name, type: "retried", delayMs, error };
  }

  /** Aborts the signal after `timeoutMs`, and then gives the function the grace period to end. */
  #limit(running: Promise<Outcome>, timeoutMs: number): Promise<Outcome> {
    const { clock, graceMs } = this.#job.host;
    return new Promise((resolve) => {
      let late: Outcome | undefined;
      let timer = clock.setTimer(timeoutMs, () => {
        const error = timeoutError(timeoutMs);
        late = { error };
        timer = clock.setTimer(Math.max(graceMs, ABORTED_MS), () => {
          this.#job.abandoned = Promise.all([this.#job.abandoned, running]);
          resolve({ error });
        });
        this.abort(error);
      });
      // After an abort of the job, the worker limits the wait, and no timer may keep the process alive.
      this.signal.addEventListener("abort", () => this.#job.isAborted && (late ?? timer.cancel()));
      void running.then((outcome) => {
        timer.cancel();
        resolve(late ?? outcome);
      });
    });
  }
}

type RecordedError = NonNullable<NewEntry["error"]>;

export function errorFrom({ name, message, code }: RecordedError): Error {
  return errorWith(name, message, code === undefined ? {} : { code: dataIn(code) });
}

/** Accepts any value, even with getters that throw. */
function recordOf(error: unknown): RecordedError {
  const [name = "Error", message = reasonFrom(error)] = (["name", "message"] as const).map((each) =>
    orUndefined(() =>
      isError(error) ? error[each].slice(0, MAX_ERROR_TEXT).toWellFormed() : undefined,
    ),
  );
  const code = orUndefined(() => jsonFrom("", (error as { code?: unknown }).code, MAX_ERROR_TEXT));
  return { name, message, code };
}
