/**
 * The hooks through which a client is traced, and the trace contexts that travel with jobs and signals. A client imports only the types,
 * and `quorate/opentelemetry` implements them.
 */

import type { StoreCommand } from "../protocol/commands.ts";
import {
  isJobOperation,
  traceRule,
  type EnqueueOperation,
} from "../jobs/protocol/job-operations.ts";
import type { ClaimedJob, EndResult, JobEnd } from "../jobs/protocol/jobs.ts";
import type { NewEntry, SignalEntry } from "../jobs/protocol/journals.ts";
import type { MachineQuery } from "../protocol/queries.ts";
import type { TransactionOperation } from "../keys/protocol/transactions.ts";

export type Request = StoreCommand | MachineQuery;

export interface Tracer {
  /** Runs `send` in the span of a call. A command that can add jobs or send signals gets the context of this span. */
  call<Given extends Request, Value>(
    request: Given,
    send: (request: Given) => Promise<Value>,
  ): Promise<Value>;
  attempt(queue: string, job: ClaimedJob, isWorkflow: boolean): AttemptSpan;
  /** Calls `run` as a part of the trace from the headers of a request, if there is one. */
  within<Value>(trace: string | undefined, run: () => Value): Value;
  /** Calls `run` outside of any trace. */
  detach<Value>(run: () => Value): Value;
}

/** The writes of a handler or a step. */
export interface Writes {
  readonly operations: TransactionOperation[];
  call: { readonly trace?: string | undefined } | undefined;
}

export interface AttemptSpan {
  run<Value>(handler: () => Value): Value;
  /** Runs an attempt of a step or an undo in its own span, and gives its writes the context of this span. */
  step(
    task: { readonly kind: string; readonly name: string },
    step: { readonly attempt: number; readonly tx: Writes; readonly error: unknown },
    run: () => Promise<NewEntry | undefined>,
  ): Promise<NewEntry | undefined>;
  /** Ends the span of a step that has writes. Such a step is only done if the members accept them. */
  recorded(tx: Writes, status: EndResult["status"]): void;
  received(signal: SignalEntry): void;
  /** Records the start of a child, and returns the context for its job. */
  child(job: EnqueueOperation): string | undefined;
  /** Adds contexts to a record or to the end of the attempt, and to the writes of its handler, in place. */
  stamp(end: JobEnd, tx?: Writes): void;
  end(status: string, error: unknown): void;
}

/** Returns the text that `traceRule` describes, or `undefined` if `traceparent` is invalid. Drops an invalid `tracestate`. */
export function traceOf(traceparent: unknown, tracestate: unknown, hops = 0): string | undefined {
  // A later version of the header begins with the fields of version 00 (W3C Trace Context, section 3.2.4).
  const parent = String(traceparent).replace(/^(?!00|ff)[\da-f]{2}(.{53})(?:-.*)?$/, "00$1");
  const states = typeof tracestate === "string" ? [tracestate, ""] : [""];
  return states
    .map((state) => `${parent} ${hops} ${state}`)
    .find((trace) => parent.length === 55 && traceRule("", trace).length === 0);
}

/** Reverses `traceOf`. */
export function partsOfTrace(trace: string) {
  const [traceparent = "", hops, ...state] = trace.split(" ");
  return { traceparent, tracestate: state.join(" ") || undefined, hops: Number(hops) };
}

/** Returns a copy of a request in which all new jobs and signals have a context. Returns the request itself if it cannot have any. */
export function withTrace<Given extends Request | JobEnd>(given: Given, trace?: string): Given {
  const request: Request | JobEnd = given;
  const all = <Part extends StoreCommand | JobEnd>(parts: readonly Part[]) =>
    parts.map((part) => withTrace(part, trace));
  if (trace === undefined) return given;
  if (isJobOperation(request) || isCommandCall(request)) return { ...given, trace };
  if (request.type === "transaction")
    return { ...given, then: all(request.then), else: all(request.else) };
  if (request.type === "finish") return { ...given, ends: all(request.ends) };
  return request.type === "done" ? { ...given, operations: all(request.operations) } : given;
}

/** Returns whether a request calls the command of a module. The call of a query has the same type. */
export function isCommandCall(request: Request | JobEnd): boolean {
  return request.type === "call" && "id" in request;
}
