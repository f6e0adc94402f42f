/** Workflows: jobs that are plain async functions, whose steps and waits survive crashes. `workflow-run.ts` executes them. */

import {
  anyFunction,
  checkOptions,
  anything,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { jobRules } from "../../protocol/new-jobs.ts";
import type { AnySignals } from "../../protocol/new-jobs.ts";
import type { PlainResult } from "../../protocol/plain-types.ts";
import { delayFrom } from "./attempt.ts";
import type { JobHandler } from "./attempt.ts";
import type { StepContext, StepOptions } from "./step.ts";
import { surviving } from "./survivable.ts";
import { WorkflowRun } from "./workflow-run.ts";

/**
 * The second argument of a workflow. A name has 1 to 64 characters without `#`, and identifies a call in all attempts and deployments. A
 * name can be repeated, but branches that run side by side need different names. Durations are milliseconds of cluster time, up to 100 years.
 *
 * All methods throw `RAFT_INVALID_OPTION`, and `RAFT_INVALID_COMMAND` if they are called inside a step or after the workflow has ended.
 */
export interface Flow<Signals = AnySignals> {
  /** The id of the job. */
  readonly id: string;
  /**
   * Runs a function, and resolves with the recorded copy of its result. The function can run more than once, but never after its end was
   * recorded. If its last attempt fails, rejects with an `Error` that has the same name, message and code, each cut to 1,000 characters.
   *
   * If the result is not plain data of at most 256 KiB, the step is done all the same, but the call rejects with `RAFT_NO_RESULT`.
   */
  step<Value extends PlainResult<Value>>(
    name: string,
    run: (context: StepContext) => Value | PromiseLike<Value>,
    options?: StepOptions<Value>,
  ): Promise<Value>;
  /** Resolves after a time. The duration in the first call counts, even if a deployment changes it. */
  sleep(name: string, durationMs: number): Promise<void>;
  /**
   * Resolves with the oldest unread signal of this name; see `KvQueue.send`. A call that has lost a `Promise.race` still takes the next
   * signal, so use `timeoutMs` instead of a race with `sleep`.
   */
  receive<Name extends keyof Signals & string>(name: Name): Promise<Signals[Name]>;
  /** Resolves with `undefined` if no signal was sent within `timeoutMs`. A later signal stays for the next call. */
  receive<Name extends keyof Signals & string>(
    name: Name,
    options: { readonly timeoutMs?: number | undefined },
  ): Promise<Signals[Name] | undefined>;
  /** Ends the workflow, and undoes its steps. It throws to leave the function, and catching that error changes nothing. */
  fail(reason: string): never;
}

const { maxAttempts, backoff, attemptTimeoutMs } = jobRules;
const stepRules = { undo: anyFunction, maxAttempts, backoff, attemptTimeoutMs };

/**
 * Returns a handler for `KvQueue.work` that runs an async function as a workflow. Throws `RAFT_INVALID_OPTION`.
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
 * When the function has ended, the job waits for the steps that are running, and starts no others. So await a result before the step that
 * needs it, and not inside. If a branch gets an error of `flow` before it is awaited, the process goes on, but listeners for
 * `unhandledRejection` are called.
 *
 * The steps are undone after `flow.fail`, after `cancel`, and if the function does not catch the last error of a step. Any other exception
 * fails only the attempt, and `redrive` continues the dead letter. A job that records more than 10,000 entries or 16 MiB becomes a dead letter.
 * A step needs one entry, and one more for its `undo` and for each retry. A wait needs two.
 */
export function workflow<Data = unknown, Result = unknown, Signals = AnySignals>(
  main: (data: Data, flow: Flow<Signals>) => Result | PromiseLike<Result>,
): JobHandler<Data, Result, Signals> {
  throwIfInvalid(anyFunction("the first argument", main));
  return (job) => {
    const run = new WorkflowRun(job);
    const flow = {
      id: job.id,
      step: surviving(
        (name: string, step: (context: StepContext) => unknown, options?: StepOptions) => {
          throwIfInvalid(anyFunction("the second argument of step", step));
          if (options !== undefined) checkOptions(options, stepRules);
          return run.ask(name, { kind: "step", run: step, options: options ?? {} });
        },
      ),
      sleep: surviving((name: string, durationMs: number) =>
        run.ask(name, { kind: "sleep", delayMs: delayFrom("the duration of sleep", durationMs) }),
      ),
      receive: surviving((name: string, options: { readonly timeoutMs?: number } = {}) => {
        checkOptions(options, { timeoutMs: anything });
        const { timeoutMs } = options;
        const delayMs = timeoutMs === undefined ? undefined : delayFrom("timeoutMs", timeoutMs);
        return run.ask(name, { kind: "receive", delayMs });
      }),
      fail: surviving((reason: string) => run.fail(reason)),
    };
    return run.execute(() => main(job.data, flow as Flow<Signals>)) as Promise<Result>;
  };
}
