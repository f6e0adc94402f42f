/**
 * `quorate/opentelemetry`: spans for the calls, attempts and steps of a client. See docs/guides/monitoring.md.
 *
 * The span of an attempt is never exported if its process dies. So the parent of a step is the span that has added the job, and not the
 * attempt. Spans have no messages of errors, because these often quote data.
 */

import * as otel from "@opentelemetry/api";
import type { Attributes, Context, Span, SpanOptions } from "@opentelemetry/api";
import { isObject } from "../../raft/util/objects.ts";
import { version } from "../../raft/util/environment.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { givenNameOf } from "../../store/jobs/client/journal.ts";
import { isCommandCall, partsOfTrace, traceOf, withTrace } from "../../store/client/traces.ts";
import type { AttemptSpan, Request, Tracer, Writes } from "../../store/client/traces.ts";
import { commands } from "../../store/protocol/commands.ts";
import { isJobOperation } from "../../store/jobs/protocol/job-operations.ts";
import type { ClaimedJob } from "../../store/jobs/protocol/jobs.ts";

/** The fields that tell how a call has ended, at any level of its value. */
interface Answer extends Partial<Record<"result" | "answer" | "outcome", Answer>> {
  readonly status?: string;
  readonly type?: string;
}

type Description = readonly [name: string, options: SpanOptions];

const { context, ROOT_CONTEXT, SpanKind, trace } = otel;

/** Number of jobs in a chain, or of calls of `job.retryAfter`, after which a new trace begins. */
const HOPS_PER_TRACE = 100;

const HOPS = Symbol("the number of attempts that have led to a span");

/** The requests that a client sends on its own. */
const UPKEEP = Object.entries(commands).flatMap(([type, { priority }]) =>
  priority && type !== "release" ? type : [],
);

/** The statuses with which a call or an attempt has failed. */
const FAILURE =
  /^(?:thrown|aborted|full|taken|overloaded|violation|refused|lost|failed|retried|parked|dead)$/;

/**
 * Connects a client to the global tracer provider of OpenTelemetry. Call it before you start workers. The client then opens spans for its
 * calls, attempts and steps, and sends their contexts with its jobs and signals. Needs the package `@opentelemetry/api`. Throws
 * `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const db = await embed();
 * instrument(db);
 * ```
 */
export function instrument(client: Client): void {
  const { calls, leases } = partsOf(client);
  if (leases.calls.tracing.tracer !== undefined) return;
  leases.calls.tracing.tracer = tracer;
  // All callers share a connection, so it must not keep the context of the first one.
  const { link } = calls.settings;
  const connect = link.connect.bind(link);
  link.connect = (...given) => tracer.detach(() => connect(...given));
}

const tracer: Tracer = {
  async call(request, send) {
    const parent = context.active();
    const isWanted = trace.getSpan(parent) !== undefined || canAddJobs(request);
    if (!isWanted || UPKEEP.includes(request.type)) return await tracer.detach(() => send(request));
    const own = open(parent, describe(request));
    try {
      const value = await tracer.detach(() => send(withTrace(request, textOf(own))));
      const { result, answer }: Answer = value as object;
      const { status, outcome = value as Answer }: Answer = result ?? answer ?? {};
      close(own, outcome.type === "thrown" ? "thrown" : status, outcome);
      return value;
    } catch (error) {
      close(own, "failed", error);
      throw error;
    }
  },
  attempt,
  within(text, run) {
    const [active, remote] = [context.active(), contextOf(text, context.active())];
    // The instrumentation of the server may have read the same header.
    const isKnown = trace.getSpanContext(active)?.traceId === trace.getSpanContext(remote)?.traceId;
    return context.with(isKnown ? active : remote, run);
  },
  detach: (run) => context.with(ROOT_CONTEXT, run),
};

function attempt(queue: string, job: ClaimedJob, isWorkflow: boolean): AttemptSpan {
  const sent = contextOf(job.trace);
  const continues = sent !== ROOT_CONTEXT && hopsOf(sent) <= HOPS_PER_TRACE;
  const number = { "quorate.attempt": job.attempt };
  const process = messaging("process", SpanKind.CONSUMER, queue, job.id, number);
  // A workflow that begins a trace needs a root that has ended, because its process can die.
  const start = messaging("start", SpanKind.PRODUCER, queue, job.id);
  const root = continues ? sent : isWorkflow ? mark(ROOT_CONTEXT, start, sent) : undefined;
  const own = open(root ?? ROOT_CONTEXT, process, sent);
  const home = root ?? own;
  /** The spans of the steps whose writes are not recorded yet, until the attempt has ended. */
  let writers: Map<Writes, Context> | undefined = new Map();
  return {
    run: (handler) => context.with(own, handler),
    async step(task, step, run) {
      const attributes = {
        "messaging.destination.name": queue,
        "messaging.message.id": job.id,
        "quorate.step.name": task.name,
        "quorate.attempt": step.attempt,
      };
      const parent = trace.setSpan(context.active(), trace.getSpan(home) as Span);
      const inner = open(parent, [`${task.kind} ${givenNameOf(task)}`, { attributes }]);
      const entry = await context.with(inner, run);
      stampWrites(step.tx, inner);
      const hasWrites = step.tx.operations.length > 0 || step.tx.call !== undefined;
      if (entry?.type === "done" && hasWrites && writers) writers.set(step.tx, inner);
      else close(inner, entry?.type ?? "lost", step.error);
      return entry;
    },
    recorded(tx, status) {
      const inner = writers?.get(tx);
      if (inner && writers?.delete(tx)) close(inner, status === "ok" ? "done" : status);
    },
    received({ name: signal, trace: text }) {
      const more = { "quorate.signal.name": signal };
      mark(home, messaging("receive", SpanKind.CLIENT, queue, job.id, more), contextOf(text));
    },
    child: (child) => textOf(mark(home, describe(child))),
    stamp(end, tx) {
      if (tx !== undefined) stampWrites(tx, own);
      if (end.type === "restarted") {
        const restart = messaging("restart", SpanKind.PRODUCER, queue, job.id);
        Object.assign(end, { trace: textOf(mark(ROOT_CONTEXT, restart, own)) });
      }
      // A job that had no context keeps this one, so that its next attempt is in the same trace.
      const isNew = !continues && ["record", "suspended", "failed", "dead"].includes(end.type);
      if (end.type === "postponed" || isNew) Object.assign(end, { trace: textOf(home) });
    },
    end(status, error) {
      for (const inner of writers?.values() ?? []) close(inner, "lost");
      writers = undefined;
      close(own, status, error);
    },
  };
}

function canAddJobs(request: Request): boolean {
  if (request.type === "transaction") return [...request.then, ...request.else].some(canAddJobs);
  return isJobOperation(request) || isCommandCall(request);
}

/** Returns the name and the options of a call's span, by the semantic conventions 1.45 for messaging and for databases. */
function describe(request: Request): Description {
  const { PRODUCER, CLIENT } = SpanKind;
  if (request.type === "enqueue") return messaging("send", PRODUCER, request.queue, request.id);
  if (request.type === "publish") return messaging("publish", PRODUCER, request.topic, request.id);
  if (request.type === "send") {
    const more = { "quorate.signal.name": request.name };
    return messaging("signal", PRODUCER, request.queue, request.job, more);
  }
  const procedure = request.type === "call" ? `${request.module}.${request.name}` : undefined;
  const name = procedure && (isCommandCall(request) ? "command" : "query");
  const attributes = {
    "db.system.name": "quorate",
    "db.operation.name": name ?? request.type,
    "db.stored_procedure.name": procedure,
  };
  return [name ? `${name} ${procedure}` : request.type, { kind: CLIENT, attributes }];
}

function messaging(
  name: string,
  kind: otel.SpanKind,
  destination: string,
  id: string,
  more?: Attributes,
): Description {
  const attributes = {
    "messaging.system": "quorate",
    "messaging.operation.name": name,
    "messaging.operation.type": kind === SpanKind.PRODUCER ? "send" : name,
    "messaging.destination.name": destination,
    "messaging.message.id": id,
    ...more,
  };
  return [`${name} ${destination}`, { kind, attributes }];
}

/** Starts a span, and returns its context. */
function open(parent: Context, [name, given]: Description, linked = ROOT_CONTEXT): Context {
  const other = trace.getSpanContext(linked);
  // Without `root`, @sentry/node 11.27 puts all spans that have no parent into one trace.
  const root = trace.getSpan(parent) === undefined;
  const options = { root, links: other ? [{ context: other }] : [], ...given };
  const span = safely(() => trace.getTracer("quorate", version()).startSpan(name, options, parent));
  return trace.setSpan(parent, span ?? trace.wrapSpanContext(otel.INVALID_SPAN_CONTEXT));
}

/** Records a span without a duration, and returns its context. */
function mark(...given: Parameters<typeof open>): Context {
  const own = open(...given);
  close(own);
  return own;
}

function close(own: Context, status?: string, error?: unknown): void {
  const span = trace.getSpan(own) as Span;
  if (status !== undefined) span.setAttribute("quorate.status", status);
  if (FAILURE.test(String(status))) {
    const names = safely(() => (isObject(error) ? [error["code"], error["name"]] : []));
    const type = names?.find(
      (each): each is string => typeof each === "string" && /^[\w.-]{1,64}$/.test(each),
    );
    span.setAttribute("error.type", type ?? String(status));
    span.setStatus({ code: otel.SpanStatusCode.ERROR });
  }
  safely(() => span.end());
}

/** The SDK passes on the errors of samplers and span processors. They must not fail a call that has taken effect, or stop a worker. */
function safely<Value>(run: () => Value): Value | undefined {
  try {
    return run();
  } catch (error) {
    otel.diag.error("quorate cannot record a span", error);
    return undefined;
  }
}

function stampWrites(tx: Writes, own: Context): void {
  const text = textOf(own);
  for (const [at, operation] of tx.operations.entries())
    tx.operations[at] = withTrace(operation, text);
  tx.call &&= { ...tx.call, trace: text };
}

function textOf(own: Context): string | undefined {
  const { traceId, spanId, traceFlags, traceState } = trace.getSpanContext(own) as otel.SpanContext;
  const flags = traceFlags.toString(16).padStart(2, "0");
  return traceOf(`00-${traceId}-${spanId}-${flags}`, traceState?.serialize(), hopsOf(own));
}

function contextOf(text: string | undefined, base = ROOT_CONTEXT): Context {
  if (text === undefined) return base;
  const { traceparent, tracestate, hops } = partsOfTrace(text);
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  const remote = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  const state = tracestate && { traceState: otel.createTraceState(tracestate) };
  return trace.setSpanContext(base, { ...remote, ...state }).setValue(HOPS, hops + 1);
}

function hopsOf(own: Context): number {
  return (own.getValue(HOPS) as number | undefined) ?? 0;
}
