/** Workflows: jobs that are plain async functions, whose steps and waits survive crashes. `workflow-run.ts` executes them. */

import { rejection } from "../../../raft/errors.ts";
import {
  anyFunction,
  checkOptions,
  copyOfOptions,
  anything,
  must,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { stepNameRule, type EnqueueOperation } from "../protocol/job-operations.ts";
import { childRule, MAX_SIGNAL_NAMES } from "../protocol/journals.ts";
import { isValidDate } from "../../protocol/plain-data.ts";
import { dataFor, enqueueOperation, jobRules } from "../protocol/job-arguments.ts";
import type { AnySignals, Named, QueueDefinition } from "../protocol/define-queue.ts";
import type { JobOptions } from "../protocol/job-arguments.ts";
import type { PlainResult, Writable } from "../../protocol/plain-types.ts";
import { delayFrom, JobAttempt, uuidOf, type JobHandler } from "./attempt.ts";
import type { StepContext, StepOptions } from "./step.ts";
import { surviving } from "./unhandled-rejections.ts";
import type { WaitRequest } from "./waits.ts";
import { WorkflowRun } from "./workflow-run.ts";

/** The time limit of `flow.receive`. Set at most one of the two. */
export interface ReceiveOptions {
  /** Time in milliseconds from the start of the wait. A negative value counts as 0. */
  readonly timeoutMs?: number | undefined;
  /** The moment at which the wait ends, as in `JobOptions`. If it has passed, the call takes only a signal that was sent before it. */
  readonly at?: Date | undefined;
}

/**
 * Options for `flow.child`. The default `id` is a UUID that differs for each child and each round. `undo` also runs if the child was not
 * done, and `revertWrites` only if it was. The default `group` is that of the parent.
 */
export interface ChildOptions<Result = unknown>
  extends Omit<JobOptions, "replace">, Pick<StepOptions<Result>, "undo" | "revertWrites"> {}

/** A signal with its name. Check `name` to narrow the type of `data`. */
export type NamedSignal<Signals, Name extends keyof Signals> = {
  [Each in Name]: { readonly name: Each; readonly data: Signals[Each] };
}[Name];

/**
 * The second argument of a workflow. A name has 1 to 64 characters without `#`, and identifies a call in all attempts and deployments. A
 * name can be repeated, but branches that run side by side need different names. Durations are milliseconds of cluster time, up to 100 years.
 *
 * All methods throw `RAFT_INVALID_OPTION`, and `RAFT_INVALID_COMMAND` if they are called inside a step or after the workflow has ended.
 */
export interface Flow<Signals = AnySignals, Input = unknown> {
  /** The id of the job. */
  readonly id: string;
  /**
   * Runs a function, and resolves with the recorded copy of its result. The function can run more than once, but never after its end was
   * recorded. If its last attempt fails, rejects with an `Error` that has the same name and message, each cut to 1,000 characters. It
   * also has the other fields that are plain data, such as `code`, `status` and `cause`, up to 16,384 characters in all.
   *
   * If the result is not plain data of at most 256 KiB, the step is done all the same, but the call rejects with `RAFT_NO_RESULT`.
   */
  step<Value extends PlainResult<Value>>(
    name: string,
    run: (context: StepContext) => Value | PromiseLike<Value>,
    options?: StepOptions<Value>,
  ): Promise<Value>;
  /**
   * Resolves after a duration, or at a moment as in `JobOptions`. A negative duration and a moment that has passed end the wait at once. The
   * time in the first call counts, even if a deployment changes it.
   */
  sleep(name: string, time: number | { readonly at: Date }): Promise<void>;
  /**
   * Resolves with the oldest unread signal of this name; see `Queue.send`. A call that has lost a `Promise.race` stays open and can take
   * a later signal, so use a list of names or a time limit instead of a race.
   */
  receive<Name extends keyof Signals & string>(name: Name): Promise<Signals[Name]>;
  /** Resolves with `undefined` if no signal was sent in time. A later signal stays for the next call. */
  receive<Name extends keyof Signals & string>(
    name: Name,
    options: ReceiveOptions,
  ): Promise<Signals[Name] | undefined>;
  /**
   * Resolves with the oldest unread signal that has one of 1 to 100 names. The first name identifies the call, so a deployment must add
   * names after it.
   */
  receive<Name extends keyof Signals & string>(
    names: readonly Name[],
  ): Promise<NamedSignal<Signals, Name>>;
  /** Resolves with `undefined` if no signal with one of these names was sent in time. */
  receive<Name extends keyof Signals & string>(
    names: readonly Name[],
    options: ReceiveOptions,
  ): Promise<NamedSignal<Signals, Name> | undefined>;
  /**
   * Adds a job exactly once, and resolves with its result. The job can be a workflow. The call waits while the queue is full, and while the
   * child is a dead letter. Children and steps share their names. Throws like `Queue.enqueue` if the data or an option is invalid.
   *
   * Rejects with `RAFT_JOB_FAILED` if the child is undone, cancelled or deleted, and with `RAFT_ID_IN_USE` if any other job has its `id`.
   * Rejects with `RAFT_INVALID_COMMAND` if the child has more than 100 ancestors, or one of them holds its `key`. If the function throws such an
   * error, the workflow is undone. Rejects with `RAFT_NO_RESULT` like `Queue.result`.
   *
   * A workflow that is undone first cancels its children, and waits for their end. If it returns, restarts or is deleted, they go on.
   */
  child<Data extends Writable<Data>, Result = unknown>(
    name: string,
    queue: QueueDefinition<Data, Result, unknown, unknown> | string,
    data: Data,
    options?: ChildOptions<Result>,
  ): Promise<Result>;
  /**
   * Returns whether this workflow has passed this place with older code, which went on with the call `name` where the new code goes on with
   * `insteadOf`. Use it to insert, replace or drop a step, a child or a wait. Without it, such a workflow is parked.
   *
   * ```ts
   * if (!flow.ran("ship", { insteadOf: "fraud" })) await flow.step("fraud", screen);
   * await flow.step("ship", ship);
   * ```
   *
   * Among the records that the function has not asked for yet, it looks for the first with one of the two names. It records nothing.
   */
  ran(name: string, options: { readonly insteadOf: string }): boolean;
  /**
   * Begins the next round of the workflow, with this data and an empty journal. Return or await the result, which ends the function and never
   * settles. So no `catch` runs, and `finally` runs only after `return`. Throws like `Queue.enqueue` if the data is invalid.
   *
   * The job keeps its id, its `key`, its parent, its unread signals, and the ids of its last 1,000 signals. Steps get new idempotency keys,
   * and children new ids. Earlier steps can no longer be undone. `Queue.result` waits for the last round.
   */
  restart(data: Input): PromiseLike<never>;
  /**
   * Makes the workflow fail. It throws `RAFT_JOB_FAILED`, and the waits that are open reject with this error. The function runs to its end,
   * with the steps of `catch` and `finally`. Branches that it no longer awaits then stop. Then all steps are undone, even if the function has
   * caught the error.
   */
  fail(reason: string): never;
}

/** The message for a workflow that is used as the handler of a cron job. */
export const NEEDS_QUEUE =
  "a workflow needs the job of queue.work, and cannot be a cron job: let db.schedule add jobs to its queue";

const { maxAttempts, backoff, attemptTimeoutMs } = jobRules;
const revertWrites = must(
  "a function or false",
  (value) => value === false || typeof value === "function",
);
const limits = { maxAttempts, backoff, attemptTimeoutMs };
const stepRules = { undo: anyFunction, revertWrites, ...limits };
const { replace: _, ...ofJob } = jobRules;
const childRules = { ...ofJob, undo: anyFunction, revertWrites };
const at = must("a valid Date", isValidDate);
const namesRule = must(
  `a name, or a list of 1 to ${MAX_SIGNAL_NAMES} names`,
  (names) => Array.isArray(names) && names.length > 0 && names.length <= MAX_SIGNAL_NAMES,
);

const handlers = new WeakSet<object>();

/**
 * Returns a handler for `Queue.work` that runs an async function as a workflow. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * await db.queue(orders).work(workflow(async (order, flow) => {
 *   await flow.step("reserve", (s) => reserve(order, s.idempotencyKey), { undo: (s) => release(s.idempotencyKey) });
 *   const payment = await flow.receive("paid", { timeoutMs: 900_000 });
 *   if (payment === undefined) return flow.fail("not paid");
 *   await flow.step("book", (s) => s.tx.increment("sold"));
 * }));
 * ```
 *
 * Each attempt runs the function from its start, and recorded steps return their results. So code outside of steps must have no effects,
 * must not use the clock or randomness, and must await only the promises of `flow`. A workflow that only waits takes no place of a worker.
 * When the function has ended, its open waits end, and the steps that it has asked for run to their end. So await a result before the step
 * that needs it, and not inside. If a branch gets an error of `flow` before it is awaited, the process goes on, but listeners for
 * `unhandledRejection` are called.
 *
 * The steps are undone after `flow.fail`, after `cancel`, and if the function throws the last error of a step, or an error that contains it.
 * But if that step has only used up its attempts, no step was asked for after its error, and there is nothing to undo, the job becomes a dead
 * letter, and `redrive` gives the step new attempts. Any other exception fails only the attempt, and `redrive` continues the dead letter.
 *
 * A job that records more than 10,000 entries or 16 MiB becomes a dead letter. A step needs one entry, and one more if it can be undone and
 * for each `retryAfter`. A wait needs up to two, and a child one. The results of children have another 48 MiB. So a long life needs
 * `flow.restart`. If the journal becomes full after `flow.fail`, the job is undone, and a step without a recorded end counts as interrupted.
 */
export function workflow<Data = unknown, Result = unknown, Signals = AnySignals, Input = unknown>(
  main: (data: Data, flow: Flow<Signals, Input>) => Result | PromiseLike<Result>,
): JobHandler<Data, Result, Signals, Input> {
  throwIfInvalid(anyFunction("the first argument", main));
  const handler: JobHandler<Data, Result, Signals> = (job) => {
    if (!(job instanceof JobAttempt)) throw new TypeError(NEEDS_QUEUE);
    const run = new WorkflowRun(job);
    const flow = {
      id: job.id,
      step: surviving(
        (name: string, step: (context: StepContext) => unknown, options?: StepOptions) => {
          throwIfInvalid(anyFunction("the second argument of step", step));
          if (options !== undefined) checkOptions(options, stepRules);
          // An undo reads the options much later.
          const kept = copyOfOptions(options ?? {}, stepRules);
          return run.ask(name, { kind: "step", run: step, options: kept });
        },
      ),
      sleep: surviving((name: string, time: number | ReceiveOptions) => {
        if (isObject(time)) checkOptions(time, { at }, ["at"]);
        const limit = isObject(time) ? limitOf(time) : delayOf("the duration of sleep", time);
        return run.ask(name, { kind: "sleep", ...limit });
      }),
      receive: surviving((names: string | readonly string[], options: ReceiveOptions = {}) => {
        checkOptions(options, { timeoutMs: anything, at });
        if (typeof names === "string")
          return run.ask(names, { kind: "receive", ...limitOf(options) });
        throwIfInvalid(namesRule("the first argument of receive", names));
        const signals = [...names];
        throwIfInvalid(signals.flatMap((name) => stepNameRule("the name of a signal", name)));
        return run.ask(signals[0] ?? "", { kind: "receive", signals, ...limitOf(options) });
      }),
      child: surviving((name: string, queue: Named, data: unknown, given: ChildOptions = {}) => {
        checkOptions(given, childRules);
        const { undo, revertWrites: revert, ...options } = copyOfOptions(given, childRules);
        const jobOf = (unique: string) => childOf(job, unique, queue, data, options);
        return run.ask(name, { kind: "child", jobOf, options: { undo, revertWrites: revert } });
      }),
      ran: surviving((name: string, options: { readonly insteadOf: string }) => {
        throwIfInvalid(stepNameRule("the first argument of ran", name));
        checkOptions(options, { insteadOf: stepNameRule }, ["insteadOf"]);
        if (name === options.insteadOf)
          throwIfInvalid(["ran needs two different names: give the new call a new name"]);
        return run.ran(name, options.insteadOf);
      }),
      restart: surviving((data: unknown) => run.restart(dataFor(job.host.queue, data))),
      fail: surviving((reason: string) => run.fail(reason)),
    };
    return run.execute(() => main(job.data, flow as Flow<Signals, Input>)) as Promise<Result>;
  };
  handlers.add(handler);
  return handler;
}

export function isWorkflow(handler: object): boolean {
  return handlers.has(handler);
}

/** Returns the job of a child. Its id and its idempotency key stay the same if a restored backup lets the parent add it again. */
function childOf(
  parent: JobAttempt,
  name: string,
  queue: Named,
  data: unknown,
  options: JobOptions,
): EnqueueOperation {
  const next = (): string => uuidOf(`${parent.idempotencyKey}#${name}`);
  const job = enqueueOperation(queue, data, options, { next });
  const [problem] = childRule("the child", job);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", problem);
  return job;
}

type Limit = Pick<WaitRequest, "delayMs" | "at">;

function limitOf({ timeoutMs, at: moment }: ReceiveOptions): Limit {
  if (moment === undefined) return timeoutMs === undefined ? {} : delayOf("timeoutMs", timeoutMs);
  if (timeoutMs !== undefined) throwIfInvalid(["a wait can have either timeoutMs or at, not both"]);
  return { at: Math.max(0, moment.getTime()) };
}

/** Treats a negative duration as 0. It often is the time left until a past moment, and an error would recur in each replay. */
function delayOf(name: string, durationMs: unknown): Limit {
  const isPast = typeof durationMs === "number" && durationMs < 0;
  return { delayMs: isPast ? 0 : delayFrom(name, durationMs as number) };
}
