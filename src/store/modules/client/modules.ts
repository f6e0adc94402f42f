/** Calls the commands and queries of a module. */

import {
  callRules,
  checkOptions,
  readRules,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { rejection, type RaftErrorCode } from "../../../raft/errors.ts";
import { errorWith } from "../protocol/error-fields.ts";
import { notYetError, type CallOutcome } from "../protocol/module-calls.ts";
import { moduleRule, tablesIn, type Module, type ModuleClient } from "../protocol/define-module.ts";
import { fromStored, orInvalid, toStored, type StoredValue } from "../../protocol/values.ts";
import type { OwnOutcome } from "../../protocol/shared-memory.ts";
import type { JobIds } from "../../jobs/protocol/job-arguments.ts";
import { runningStep, type Convert, type GetResult, type StoreCalls } from "../../client/calls.ts";
import type { Confirmation } from "../../../core/types.ts";

/** A call of a command or a query of a module, as a client sends it. */
export interface ModuleCall {
  readonly type: "call";
  readonly module: string;
  readonly name: string;
  readonly arguments: readonly (StoredValue | undefined)[];
  readonly trace?: string | undefined;
}

/** The reads that can use a member in the same process. `in-process-reads.ts` implements them, and `connect` does not need that file. @internal */
export interface Shortcuts {
  /** Returns the member's confirmation of its leader, for calls that have already begun. */
  confirmation(): Confirmation | undefined;
  /** See `Client.get`. */
  get<Value>(
    key: string,
    convert: Convert<Value>,
    options?: ReadOptions,
  ): Promise<GetResult<Value>>;
  /** Runs a module's query on cached values, or returns `undefined` if they are not enough. `options` must already be validated. */
  queryAtOnce(
    module: Module,
    call: ModuleCall,
    options: ReadOptions,
  ): Promise<CallOutcome> | undefined;
  /** Runs a module's query in this thread. If that is not possible, calls `send` to run the query on a member. */
  query(
    module: Module,
    call: ModuleCall,
    options: ReadOptions,
    send: (options: ReadOptions) => Promise<CallOutcome>,
  ): Promise<OwnOutcome>;
}

const REFUSALS: Readonly<Record<string, RaftErrorCode>> = {
  full: "RAFT_LIMIT_REACHED",
  taken: "RAFT_ID_IN_USE",
  "not-found": "RAFT_UNKNOWN_JOB",
};

/** See `Client.use`. @internal */
export function moduleClient<Definition extends Module>(
  store: StoreCalls,
  ids: JobIds,
  module: Definition,
  options: ReadOptions,
  own: Shortcuts | undefined,
): ModuleClient<Definition> {
  throwIfInvalid(moduleRule("the module", module));
  checkOptions(options, readRules);
  const { signal, timeoutMs } = options;
  const limits = (signal ?? timeoutMs) === undefined ? undefined : { signal, timeoutMs };
  const command = async (call: ModuleCall): Promise<CallOutcome> => {
    const { type, name, arguments: all } = call;
    const whole = { type, module: call.module, name, arguments: all, id: ids.next() };
    const { result } = await store.call(whole, limits);
    if (result.status === "ended") return result.outcome;
    if (result.status === "again") throw rejection("RAFT_INTERNAL", "the command has not run");
    const code = REFUSALS[result.cause] ?? "RAFT_INVALID_COMMAND";
    throw rejection(code, `${call.module}.${call.name}: ${result.reason}`);
  };
  const query = (call: ModuleCall): Promise<OwnOutcome> => {
    const send = async (rest: ReadOptions): Promise<CallOutcome> =>
      (await store.ask(call, rest)).answer.outcome;
    if (own === undefined) return send(options);
    const run = () => own.query(module, call, options, send);
    return store.tracing.tracer?.call(call, run) ?? run();
  };
  const atOnce = (call: ModuleCall) =>
    store.tracing.tracer ? undefined : own?.queryAtOnce(module, call, options);
  return Object.freeze(
    Object.fromEntries([
      ...Object.keys(module.commands).map((name) => [name, methodOf(module, name, command)]),
      ...Object.keys(module.queries).map((name) => [name, methodOf(module, name, query, atOnce)]),
    ]),
  ) as ModuleClient<Definition>;
}

/** Builds the call of a module's command or query, with a copy of the arguments. Throws `RAFT_INVALID_COMMAND`. */
export function callOf(module: string, name: string, given: readonly unknown[]): ModuleCall {
  const stored = given.map((each, at) =>
    each === undefined
      ? undefined
      : orInvalid(() => toStored(each), `argument ${at + 1} of ${module}.${name}: `),
  );
  return { type: "call", module, name, arguments: stored };
}

/** See `Client.waitForRelease`. `waitFor` is the name of an instance, or empty for all. */
export async function waitForRelease(
  store: StoreCalls,
  waitFor: string,
  options: CallOptions,
): Promise<void> {
  checkOptions(options, callRules);
  await store.wait({ type: "releases", waitFor }, options, undefined);
}

function methodOf(
  module: Module,
  name: string,
  send: (call: ModuleCall) => Promise<OwnOutcome>,
  atOnce?: (call: ModuleCall) => Promise<OwnOutcome> | undefined,
): (...given: unknown[]) => Promise<unknown> {
  // V8 takes less time to capture a stack from a small function that is not `async`.
  const method = (...given: unknown[]) => run(given, atOnce ? undefined : callerOf(method));
  const run = async (given: unknown[], known?: { readonly stack?: string }): Promise<unknown> => {
    const call = callOf(module.name, name, given);
    const answered = atOnce?.(call);
    // Captures the caller before the first `await` loses it. Queries from memory skip this: they never fail, and are faster than a capture.
    const caller = known ?? (answered === undefined ? callerOf(method) : {});
    const outcome = await (answered ?? send(call));
    if (outcome.type === "not-yet") throw notYetError(outcome);
    if (outcome.type === "thrown") {
      const awaiting: { stack?: string } = {};
      Error.captureStackTrace(awaiting, run);
      throw errorFrom(outcome, framesOf(caller) + framesOf(awaiting));
    }
    const step = runningStep.getStore();
    // Only the member knows which of the tables the result comes from.
    if (step && (outcome.value ?? outcome.data) !== undefined)
      for (const table of tablesIn(module)) step.onRead(table);
    return outcome.value === undefined ? outcome.data : fromStored(outcome.value);
  };
  return method;
}

/** Captures only the frame that has called `method`, because each frame takes about a microsecond. */
function callerOf(method: () => unknown): { readonly stack?: string } {
  const caller = {};
  const { stackTraceLimit } = Error;
  // An assignment would throw if `Error` is frozen.
  Reflect.set(Error, "stackTraceLimit", Math.min(stackTraceLimit, 1));
  Error.captureStackTrace(caller, method);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return caller;
}

function framesOf({ stack = "" }: { readonly stack?: string }): string {
  return stack.replace(/^.*/, "");
}

function errorFrom(thrown: CallOutcome & { readonly type: "thrown" }, stack: string): Error {
  const fields = thrown.fields === undefined ? {} : (fromStored(thrown.fields) as object);
  const all = { code: "RAFT_COMMAND_FAILED", ...fields, outcome: "rejected" };
  return errorWith(thrown.name, thrown.message, all, stack);
}
