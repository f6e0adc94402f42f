/** One attempt of a job: what the handler sees, and how the attempt ends. */

import { createHash } from "node:crypto";
import { channel } from "node:diagnostics_channel";
import { isError, messageOf, RaftError } from "../../../raft/errors.ts";
import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { format } from "../../../raft/util/format.ts";
import { integer, throwIfInvalid } from "../../../raft/util/check-options.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { attempt as orUndefined } from "../../modules/protocol/error-fields.ts";
import { jsonFrom, reportFrom, type JobIds } from "../protocol/job-arguments.ts";
import { plainFrom } from "../../protocol/plain-data.ts";
import { MAX_DELAY_MS } from "../protocol/job-operations.ts";
import { MAX_REASON_LENGTH, MAX_STACK_LENGTH } from "../protocol/jobs.ts";
import type { ClaimedJob, EndResult, JobEnd } from "../protocol/jobs.ts";
import { parksJobs } from "../../modules/protocol/module-calls.ts";
import { isAboutInvalidRow } from "../../modules/protocol/rows.ts";
import type { Parse } from "../../../raft/util/schemas.ts";
import type { TransactionOperation } from "../../keys/protocol/transactions.ts";
import type { CollectedJobWrites, JobWrites } from "./job-writes.ts";
import { errorsIn } from "./unhandled-rejections.ts";
import type { JournalEntry, NewEntry } from "../protocol/journals.ts";
import type { Named, WithInput, WithSignals } from "../protocol/define-queue.ts";
import type { ModuleCall } from "../../modules/client/modules.ts";
import type { AttemptSpan } from "../../client/traces.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";

/** A job, as its handler sees it. */
export interface Job<Data = unknown> {
  /** The id that was passed to `enqueue`, or a generated unique id. Later jobs and jobs in other queues can have the same id. */
  readonly id: string;
  /**
   * A UUID that no other job has. It is the same in all attempts, also after `redrive`. Pass it to other services, so that they recognize a
   * repeated call.
   */
  readonly idempotencyKey: string;
  readonly data: Data;
  /** Number of this attempt, starting at 1. */
  readonly attempt: number;
  /**
   * Aborts if the attempt ends while the handler is still running. The reason is a `RaftError` with one of these codes:
   *
   * - `RAFT_OWNERSHIP_LOST`: the client has lost the job, for example because the cluster was unavailable.
   * - `RAFT_TIMEOUT`: the `attemptTimeoutMs` of the job or of its queue has passed.
   * - `RAFT_ABORTED`: the job was cancelled or deleted.
   * - `RAFT_STOPPED`: the worker is stopping.
   *
   * The handler's result is then ignored. After `RAFT_OWNERSHIP_LOST`, the result can still count if the handler has never read `signal`.
   */
  readonly signal: AbortSignal;
  /**
   * Marks the job as a dead letter, so that it is not retried. This takes effect when the handler returns or throws, and the handler's
   * writes are discarded. `reason` is truncated to 1,000 characters.
   */
  readonly deadLetter: (reason: string) => NoResult;
  /**
   * Runs the job again `delayMs` milliseconds (0 to 100 years) after the handler has returned or thrown, for example if a service has asked
   * for a pause. This attempt does not count towards `maxAttempts`, later jobs with the same key keep waiting, and the writes of the
   * handler have no effect. Throws `RAFT_INVALID_OPTION`.
   */
  readonly retryAfter: (delayMs: number) => NoResult;
  /**
   * Reports the job's progress, which `Queue.get` and the dashboard show. Call it as often as you like: only the latest value is sent,
   * four times per second. `value` must be plain data of at most 1,000 characters as JSON text. Otherwise the call throws
   * `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`.
   */
  readonly progress: (value: unknown) => void;
}

/** Processes a job. If the function returns, the job is done and the return value is its result. If it throws, the job runs again. */
export type JobHandler<Data = unknown, Result = unknown, Signals = unknown, Input = unknown> = (
  job: Job<Data> & WithSignals<Signals> & WithInput<Input>,
  tx: JobWrites,
) => Result | NoResult | PromiseLike<Result | NoResult>;

declare const NO_RESULT: unique symbol;

/**
 * The return type of `job.deadLetter(reason)` and `job.retryAfter(ms)`. A handler must return either this type or the result that its queue
 * declares. At run time, the value is `undefined`.
 */
type NoResult = void & { readonly [NO_RESULT]: true };

const NO_VALUE = undefined as unknown as NoResult;

/** The value that a handler has returned, or the error that it has thrown. */
export type Outcome = { readonly value: unknown } | { readonly error: unknown };

/** Minimum time in milliseconds that an aborted attempt waits for its handler. When the worker stops, the attempt waits only this long. */
export const ABORTED_MS = 1000;

const LOST =
  "the job was cancelled or deleted, or runs elsewhere because this process was blocked for too long";

export const NEEDS_WORKFLOW =
  "the job has started as a workflow, but this handler runs none: deploy the workflow";
const WRAP = "pass { wrapsWorkflow: true } to work";

/** Calls a handler. Never rejects. */
export async function outcomeOf(call: () => unknown): Promise<Outcome> {
  try {
    return { value: await call() };
  } catch (error) {
    return { error };
  }
}

/** The parts of a worker that its attempts use. */
export interface AttemptHost {
  readonly bounds: StoreBounds;
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  readonly ids: JobIds;
  readonly graceMs: number;
  /** Whether the handler is not a workflow itself. It may then call one, and act on the result before the job ends. */
  readonly isWrapped: boolean;
  /** Whether the handler is a workflow, or has the option `wrapsWorkflow`. */
  readonly runsWorkflows: boolean;
  /** The name and the schema of the queue. */
  readonly queue: Named;
  /** Logs that a journal is large, unless the worker has done so before. */
  readonly warnOfJournal: (text: string) => void;
  /** Returns whether the worker has begun to stop, so that it must start nothing new. */
  readonly isStopping: () => boolean;
  readonly report: (claim: number, report: string) => void;
  readonly record: (end: JobEnd<"record">, call: ModuleCall | undefined) => Promise<EndResult>;
  /** Waits for entries of a journal after the first `after` ones. Resolves with none after an error, or when the signal aborts. */
  readonly read: (
    id: number,
    after: number,
    signal: AbortSignal,
  ) => Promise<readonly JournalEntry[]>;
}

type AttemptEnd = Exclude<JobEnd, JobEnd<"record">>;

type WorkflowEnd<Type = "undone" | "suspended" | "restarted" | "parked"> =
  Type extends JobEnd["type"] ? Omit<JobEnd<Type>, "claim"> : never;

export class JobAttempt implements Job {
  readonly job: ClaimedJob;
  readonly host: AttemptHost;
  /** Whether the code has chosen to fail, so that the log needs no warning. */
  isExpected = false;
  /** The failed attempt of a step, which events report in place of the attempt of its job. */
  failedStep: Pick<JobEvent, "attempt" | "reason"> | undefined;
  /** Resolves when the steps have ended that ignore their time limits. */
  abandoned: Promise<unknown> | undefined;
  /** The entry of the last step of a workflow that has returned, if it is not recorded yet. */
  lastEntry: NewEntry | undefined;
  span: AttemptSpan | undefined;
  readonly #clock: Clock;
  #attempt: number;
  /** Why the attempt was aborted. */
  #reason: RaftError | undefined;
  /** The controller of `signal`. It is created only if the handler reads `signal`. */
  #ending: AbortController | undefined;
  #data: { readonly parsed: unknown } | undefined;
  /** The outcome that the handler has chosen for the attempt. The choice applies even if the handler throws afterwards. */
  #end: AttemptEnd | undefined;
  #hasHandlerEnded = false;
  /** Aborts the running steps. Only set for a workflow. */
  #abortSteps: ((reason: RaftError) => void) | undefined;
  /** Timer for the attempt's time limit or, after an abort, for the grace period. */
  #timer: Timer | undefined;
  /** When an aborted attempt stops waiting for its handler, in milliseconds of the clock. */
  #waitUntil = Infinity;
  #stopWaiting: () => void = () => undefined;

  constructor(job: ClaimedJob, host: AttemptHost) {
    this.job = job;
    this.host = host;
    this.#clock = host.clock;
    this.#attempt = job.attempt;
  }

  get id(): string {
    return this.job.id;
  }

  get idempotencyKey(): string {
    return uuidOf(this.job.identity);
  }

  /** Parsed when it is first read, so that invalid data counts as an error of the handler. */
  get data(): unknown {
    try {
      this.#data ??= { parsed: plainFrom(this.job.data) };
      return this.#data.parsed;
    } catch (cause) {
      const text = `the data of the job is not plain data: ${messageOf(cause)}`;
      throw new RaftError("RAFT_INVALID_COMMAND", text, { cause });
    }
  }

  /** Replaces the data by the output of a schema. Parks the job and returns false if the code does not fit its data or its journal. */
  prepare(parse: Parse | undefined): boolean {
    if (this.job.hasStarted && !this.host.runsWorkflows)
      return this.#mismatch(`${NEEDS_WORKFLOW}, ${WRAP} if the handler calls it`);
    if (parse === undefined) return true;
    const { data } = this;
    try {
      this.#data = { parsed: parse("the data of the job", data) };
      return true;
    } catch (error) {
      return this.#mismatch(`${reasonFrom(error)}: deploy a schema that accepts it`);
    }
  }

  #mismatch(text: string): false {
    this.endAs({
      type: "parked",
      isMismatch: true,
      reason: reasonFrom(`${text}, or delete the job`),
    });
    return false;
  }

  get attempt(): number {
    return this.#attempt;
  }

  /** Whether the handler has called `deadLetter` or `retryAfter`. */
  get hasChosenEnd(): boolean {
    return this.#end !== undefined;
  }

  /** Like `signal.aborted`, but does not count as reading the signal. */
  get isAborted(): boolean {
    return this.#reason !== undefined;
  }

  get signal(): AbortSignal {
    if (this.#ending === undefined) {
      this.#ending = new AbortController();
      if (this.#reason !== undefined) this.#ending.abort(this.#reason);
    }
    return this.#ending.signal;
  }

  /** Makes the job a dead letter. Any recorded progress is undone first, unless `isFinal` is set. */
  readonly deadLetter = (reason: string, isFinal: boolean = false): NoResult => {
    this.#end = { claim: this.job.claim, type: "dead", reason: reasonFrom(reason), isFinal };
    return NO_VALUE;
  };

  readonly retryAfter = (delayMs: number): NoResult => {
    const rounded = delayFrom("the delay of retryAfter", delayMs);
    this.#end = { claim: this.job.claim, type: "postponed", delayMs: rounded };
    return NO_VALUE;
  };

  readonly progress = (value: unknown): void => {
    const report = reportFrom(value);
    if (!this.#hasHandlerEnded) this.host.report(this.job.claim, report);
  };

  /** Logs a warning about a workflow. */
  warn(text: string): void {
    this.host.logger?.warn(`the workflow ${format(this.id)} ${text}`);
  }

  /** Chooses one of the ends that only a workflow has. */
  endAs(end: WorkflowEnd): void {
    this.#end = { claim: this.job.claim, ...end };
  }

  /** Makes this the attempt of a workflow, whose steps have their own time limits and signals. */
  runSteps(abort: (reason: RaftError) => void): void {
    if (!this.host.runsWorkflows) {
      const text = `the handler calls a workflow: ${WRAP}`;
      this.#mismatch(text);
      throwIfInvalid([text]);
    }
    this.#abortSteps = abort;
    this.limitTime(false);
  }

  /** Appends to the journal, even after an abort. Aborts the attempt if its claim is lost. */
  async record(
    after: number,
    entries: readonly NewEntry[],
    isProgress: boolean,
    tx?: CollectedJobWrites,
  ): Promise<EndResult> {
    const [{ claim }, operations] = [this.job, tx?.operations ?? []];
    const end = { type: "record", claim, after, entries, isProgress, operations } as const;
    this.span?.stamp(end);
    const result = await this.host.record(end, tx?.call);
    if (tx !== undefined) this.span?.recorded(tx, result.status);
    if (result.status === "lost")
      this.abort(new RaftError("RAFT_OWNERSHIP_LOST", LOST), this.host.graceMs);
    if (result.status === "ok" && isProgress) this.#attempt = 1;
    return result;
  }

  /** Starts the handler and waits for it. Resolves with `undefined` if it is still running a while after the attempt was aborted. */
  async run(start: () => Promise<Outcome>): Promise<Outcome | undefined> {
    this.limitTime(true);
    const outcome = await new Promise<Outcome | undefined>((resolve) => {
      this.#stopWaiting = () => resolve(undefined);
      void start().then(resolve);
    });
    this.#hasHandlerEnded = true;
    this.#timer?.cancel();
    return outcome;
  }

  /** Starts the time limit again, or stops it. */
  limitTime(isLimited: boolean): void {
    const { timeoutMs } = this.job;
    if (timeoutMs === undefined || this.#reason !== undefined || this.#hasHandlerEnded) return;
    this.#timer?.cancel();
    const onLate = (): void => this.abort(timeoutError(timeoutMs), this.host.graceMs);
    if (isLimited) this.#timer = this.#clock.setTimer(timeoutMs, onLate);
  }

  /** Aborts the signal of a running handler, and waits up to `graceMs` for the handler to end. Later calls can only shorten the wait. */
  abort(reason: RaftError, graceMs: number = 0): void {
    const waitMs = Math.max(graceMs, ABORTED_MS);
    if (this.#hasHandlerEnded || this.#clock.now() + waitMs >= this.#waitUntil) return;
    this.#waitUntil = this.#clock.now() + waitMs;
    this.#timer?.cancel();
    this.#timer = this.#clock.setTimer(waitMs, () => this.#stopWaiting());
    if (this.#reason !== undefined) return;
    this.#reason = reason;
    this.#ending?.abort(reason);
    this.#abortSteps?.(reason);
  }

  /** Returns how the attempt ends. `operations` are the writes of the handler. */
  endAfter(outcome: Outcome | undefined, operations: readonly TransactionOperation[]): AttemptEnd {
    const { claim } = this.job;
    const reason = this.#reason;
    if (this.#end?.type === "parked") return this.#end;
    if (reason?.code === "RAFT_OWNERSHIP_LOST" && this.#abortSteps !== undefined)
      return { claim, type: "returned" };
    // A handler that has never looked at its signal has done all of its work. The members decide whether its result still counts.
    const isComplete = reason?.code === "RAFT_OWNERSHIP_LOST" && this.#ending === undefined;
    if ((reason !== undefined && !isComplete) || outcome === undefined) {
      if (reason?.code !== "RAFT_TIMEOUT" && reason?.code !== "RAFT_OWNERSHIP_LOST")
        return { claim, type: "returned" };
      return { claim, type: "failed", reason: reason.message };
    }
    if (this.#end !== undefined) return this.#end;
    if ("error" in outcome) return this.failure(outcome.error);
    if (this.job.hasStarted && this.#abortSteps === undefined)
      return { claim, ...parkingFor("the job", NEEDS_WORKFLOW, true) };
    return { claim, type: "done", operations, entry: this.lastEntry, ...resultFrom(outcome.value) };
  }

  /** Returns the end of an attempt that has failed with this error. */
  failure(error: unknown): JobEnd<"failed" | "parked"> {
    const { claim, maxAttempts, parkings = 0 } = this.job;
    if (!mustPark(error, maxAttempts)) return { claim, type: "failed", reason: reasonFrom(error) };
    return { claim, ...parkingFor("the job", error, this.attempt + parkings >= maxAttempts) };
  }

  /** Returns the event type and the reason that describe how the attempt ended. `result` is the members' answer to `end`. */
  newsAfter(end: AttemptEnd, result: EndResult): Pick<JobEvent, "type" | "reason"> {
    if (result.status === "lost" || end.type === "returned") {
      return { type: "lost", reason: this.#reason?.message ?? LOST };
    }
    if (end.type === "suspended")
      return { type: end.reason === undefined ? "postponed" : "failed", ...this.failedStep };
    if (end.type === "parked") return { type: end.type, reason: end.reason };
    if (end.type === "restarted") return { type: "postponed" };
    if (end.type === "undone") return { type: end.type, reason: end.cause ?? this.job.cause };
    if (result.status === "ok" && !("reason" in end)) return { type: end.type };
    const reason = "reason" in result ? result.reason : "reason" in end ? end.reason : "";
    const mayUndo = end.type === "dead" && !end.isFinal;
    const isLast = end.type === "dead" || this.attempt >= this.job.maxAttempts;
    const isUndoneNext = mayUndo && this.#abortSteps !== undefined && !this.job.isUndoing;
    return { type: isLast && !isUndoneNext ? "dead" : "failed", reason, ...this.failedStep };
  }
}

/** Returns whether an error parks a job or a step. Users choose a single attempt if a failure is better than a second run. */
export function mustPark(error: unknown, maxAttempts: number): boolean {
  return maxAttempts > 1 && orUndefined(() => errorsIn(error).some(parksJobs)) === true;
}

/** Returns the end for a job or a step whose error parks it. `isSpent` says that it must not run again by itself. */
export function parkingFor(
  subject: string,
  error: unknown,
  isSpent: boolean,
): WorkflowEnd<"parked"> {
  const isInvalidRow = errorsIn(error).some((each) => isAboutInvalidRow(reasonFrom(each)));
  const causes = `the next deployment, ${isInvalidRow ? "a new leader, " : ""}a new index or redrive`;
  const text = `${subject} runs again ${isSpent ? "only after redrive" : `after ${causes}`}`;
  const reason = reasonFrom(`${text}: ${reasonFrom(error)}`);
  return { type: "parked", isMismatch: false, isInvalidRow, isSpent, reason };
}

/** Rounds a duration up to whole milliseconds. Throws `RAFT_INVALID_OPTION`. */
export function delayFrom(name: string, delayMs: number): number {
  const rounded = Number.isFinite(delayMs) ? Math.ceil(delayMs) : delayMs;
  throwIfInvalid(integer(0, MAX_DELAY_MS)(name, rounded));
  return rounded;
}

export function timeoutError(timeoutMs: number): RaftError {
  return new RaftError(
    "RAFT_TIMEOUT",
    `the attempt took longer than ${timeoutMs} ms, its time limit`,
  );
}

/**
 * Derives a UUID from a text. The UUID has the format of version 4, because some services accept no other keys. The result must never
 * change, because the attempts of a job can run under different versions of quorate.
 */
export function uuidOf(text: string): string {
  const hex = createHash("sha256").update(text).digest("hex");
  return hex.replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, "$1-$2-4$3-8$4-$5");
}

/**
 * Encodes a handler's return value. An invalid value never fails the job, because many handlers return something by accident, such as a
 * `Response`.
 */
function resultFrom(value: unknown): { result?: string; resultProblem?: string } | undefined {
  if (value === undefined) return undefined;
  try {
    return { result: jsonFrom("the result", value) };
  } catch (error) {
    return { resultProblem: reasonFrom(error) };
  }
}

/** Returns the text that the members store for an error or another value. */
export function reasonFrom(value: unknown): string {
  try {
    const text = textOf(value) || "an error without a message";
    return text.slice(0, MAX_REASON_LENGTH).toWellFormed();
  } catch {
    return "the error cannot be converted to text";
  }
}

/** Returns the stack of the error that a handler has thrown. A long stack is cut in the middle, to keep both message and frames. */
export function stackFrom(outcome: Outcome | undefined): string | undefined {
  try {
    const error = outcome !== undefined && "error" in outcome ? outcome.error : undefined;
    const stack = isError(error) ? error.stack : undefined;
    if (typeof stack !== "string" || stack === "") return undefined;
    if (stack.length <= MAX_STACK_LENGTH) return stack.toWellFormed();
    return `${stack.slice(0, 499)}…${stack.slice(500 - MAX_STACK_LENGTH)}`.toWellFormed();
  } catch {
    return undefined;
  }
}

/** Maximum number of errors in a reason, because an error can be its own cause. */
const MAX_CAUSES = 5;

/** Returns the messages of an error and of its causes. For example, `fetch` only says that it has failed, and its cause says why. */
function textOf(value: unknown): string {
  if (value === undefined) return "no reason was given";
  if (isObject(value) && !isError(value)) return format(value);
  const texts: string[] = [];
  let error: unknown = value;
  for (let count = 0; count < MAX_CAUSES && error !== undefined; count += 1) {
    const text = messageOf(error);
    if (!texts.some((known) => known.includes(text))) texts.push(text);
    error = isError(error) ? error.cause : undefined;
  }
  return texts.filter((text) => text !== "").join(": ");
}

/** An event on the diagnostics channel `quorate:job`. Each attempt publishes `"started"`, and one more event when it ends. */
export interface JobEvent {
  readonly type:
    | "started"
    /** The handler has returned, and its writes have taken effect. */
    | "done"
    /** The attempt has failed. The job runs again, or the steps of the workflow are undone. */
    | "failed"
    /**
     * The worker stopped or lost the job before the members confirmed its end. The job runs again, unless the members had received the end.
     */
    | "lost"
    /** The handler has called `retryAfter`, or the workflow waits or restarts. The job runs again. */
    | "postponed"
    /** The job waits for other code. The attempt does not count. */
    | "parked"
    /** All steps of the workflow were undone. */
    | "undone"
    /** The job is a dead letter now. */
    | "dead";
  readonly queue: string;
  /** The id of the job. */
  readonly id: string;
  /** Number of the attempt, starting at 1. If a step has failed, it is the attempt of this step. */
  readonly attempt: number;
  /** The value that the handler has returned. */
  readonly value?: unknown;
  /** The error that the handler has thrown. */
  readonly error?: unknown;
  /** Says why the attempt has failed, was lost or was parked, or why the workflow was undone. */
  readonly reason?: string | undefined;
}

const events = channel("quorate:job");

export function reportJob(event: JobEvent): void {
  if (events.hasSubscribers) events.publish(event);
}
