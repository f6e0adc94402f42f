/** All calls over HTTP: the name of each one, the shapes of its request and its answer, and what it does. */

import { anyText, natural } from "../../raft/codec/rules.ts";
import { refusalError } from "../../store/client/calls.ts";
import { Queue, Topic } from "../../store/jobs/client/queue.ts";
import { reasonFrom } from "../../store/jobs/client/attempt.ts";
import type { StepInfo } from "../../store/jobs/client/history.ts";
import type { JobInfo } from "../../store/jobs/client/lookups.ts";
import { transactionCommand, type Transaction } from "../../store/keys/client/keys.ts";
import { DEFAULT_TTL_MS } from "../../store/leases/client/leases.ts";
import { prefixRule } from "../../store/watch/protocol/changes.ts";
import { commands } from "../../store/protocol/commands.ts";
import {
  jobIdRule,
  limitRules,
  PRIORITIES,
  queueRule,
} from "../../store/jobs/protocol/job-operations.ts";
import { MAX_CONCURRENCY, type JobEnd, type WorkerId } from "../../store/jobs/protocol/jobs.ts";
import { JOB_STATES } from "../../store/protocol/results.ts";
import { leaseRequest, leaseTtlRule } from "../../store/leases/protocol.ts";
import { nameRule } from "../../store/locks/protocol.ts";
import { jsonFrom, type JobIds } from "../../store/jobs/protocol/job-arguments.ts";
import { MAX_TRANSACTION_ITEMS } from "../../store/keys/protocol/transactions.ts";
import type { PlainValue } from "../../store/protocol/values.ts";
import { integer } from "../../raft/util/check-options.ts";
import {
  acquire,
  callModule,
  claimedJobs,
  clusterOf,
  ended,
  nextEvent,
  readJob,
  resultOfJob,
  transact,
  write,
  type Context,
} from "./calls.ts";
import {
  choice,
  data,
  date,
  flag,
  invalid,
  lease,
  list,
  maybe,
  object,
  position,
  text,
  variants,
  whole,
  type ObjectOf,
  type Shape,
  type Shapes,
} from "./shapes.ts";
import { rangeRules } from "../../store/keys/protocol/ranges.ts";
import { deletePart } from "../../store/keys/client/ranges.ts";

export interface Route<Request = unknown, Answer = unknown> {
  readonly summary: string;
  /** Whether a retry is safe. `read`: the call only reads. `safe`: a retry does no harm. `unsafe`: the call can take effect twice. */
  readonly repeat: "read" | "safe" | "unsafe";
  readonly request: Shape<Request>;
  readonly answer: Shape<Answer>;
  /** Executes the call. All leases in the request belong to the current cluster, but this is only guaranteed until the first `await`. */
  run(request: Request, context: Context): Promise<Answer>;
}

const count = whole(natural);
const index = count;
const string = text(anyText);

// The rules of the store's own declarations check the fields.
const key = text(nameRule);
const queue = text(queueRule);
const id = text(jobIdRule);
const previous = maybe(flag);
const ttlMs = maybe(whole(commands.put.fields.ttlMs));
const expiry = { ttlMs, keepTtl: maybe(flag), lease: maybe(lease) };
const after = maybe(text(rangeRules.after));
const expiresInMs = maybe(count);
const consistency = maybe(choice("linearizable", "lease", "local"));
const requestId = { lease, request: whole(leaseRequest.request) };
const claim = whole(integer(1));

const expected = variants("Expectation", {
  absent: {},
  value: { value: data },
  index: { modifiedIndex: index },
});

const writes = {
  put: { key, value: data, previous, ...expiry },
  delete: { key, previous },
  append: { key, value: data as Shape<string | Uint8Array>, previous },
  increment: { key, by: maybe(whole(commands.increment.fields.by)), ttlMs },
  expire: { key, ttlMs: whole(commands.expire.fields.ttlMs) },
  "compare-and-set": { key, expected, value: maybe(data), previous, ...expiry },
  enqueue: {
    queue,
    data,
    id: maybe(id),
    key: maybe(id),
    replace: maybe(flag),
    group: maybe(id),
    priority: maybe(choice(...PRIORITIES)),
    delayMs: maybe(whole(commands.enqueue.fields.delayMs)),
    at: maybe(date),
    maxAttempts: maybe(whole(limitRules.maxAttempts)),
    backoff: maybe(
      object({ baseMs: maybe(whole(limitRules.baseMs)), maxMs: maybe(whole(limitRules.maxMs)) }),
    ),
    attemptTimeoutMs: maybe(whole(limitRules.timeoutMs)),
  },
  publish: { topic: queue, data, id: maybe(id) },
};

const operation = variants("Operation", { get: { key }, ...writes });
const operations = list(operation, MAX_TRANSACTION_ITEMS);

const end = variants("JobEnd", {
  done: { claim, operations: maybe(operations), result: maybe(data) },
  failed: { claim, reason: string },
  dead: { claim, reason: string },
  returned: { claim },
});

const versioned = maybe(object({ value: data, modifiedIndex: index }, "VersionedValue"));
const result = object(
  {
    status: string,
    previous: versioned,
    expiresInMs,
    queue: maybe(queue),
    id: maybe(id),
    state: maybe(choice(...JOB_STATES)),
  },
  "OperationResult",
);
const status = choice("ok", "mismatch", "wrong-type", "too-large");
const written = { index, status, previous: versioned };

const relative = object({ queue, id }, "JobName");

const stepInfo = {
  kind: choice("step", "undo", "revert", "sleep", "receive", "child"),
  name: string,
  signals: maybe(list(string)),
  child: maybe(relative),
  state: choice("started", "waiting", "done", "failed", "abandoned", "detached"),
  result: maybe(data),
  error: maybe(string),
  failures: count,
  attempts: list(object({ startedAt: date, endedAt: date, error: maybe(string) }, "StepAttempt")),
  startedAt: date,
  endedAt: maybe(date),
  dueAt: maybe(date),
} satisfies Record<keyof StepInfo, Shape>;

const jobInfo = {
  id,
  state: choice(...JOB_STATES),
  data,
  round: count,
  parent: maybe(relative),
  key: maybe(id),
  group: maybe(id),
  priority: choice(...PRIORITIES),
  attempts: count,
  progress: maybe(data),
  result: maybe(data),
  resultProblem: maybe(string),
  error: maybe(string),
  stack: maybe(string),
  failures: list(object({ at: date, error: string }, "JobFailure")),
  addedAt: maybe(date),
  dueAt: maybe(date),
  startedAt: maybe(date),
  endedAt: maybe(date),
  host: maybe(string),
  process: maybe(count),
  waitingFor: list(object({ kind: stepInfo.kind, name: string, since: date }, "Wait")),
  steps: maybe(list(object(stepInfo, "Step"))),
} satisfies Record<keyof JobInfo, Shape>;

const claimedJob = {
  claim,
  id,
  data,
  attempt: count,
  maxAttempts: count,
  idempotencyKey: string,
  key: maybe(id),
  attemptTimeoutMs: maybe(count),
  traceparent: maybe(string),
  tracestate: maybe(string),
};

/** All routes by name. The path of a route is `/v1/NAME`. Keys are in the body, because proxies and libraries change paths (consul-snapshot#20). */
export const ROUTES: Readonly<Record<string, Route>> = {
  "keys/get": route("read", "Returns the value of a key.", {
    request: { key, consistency },
    answer: { index, value: maybe(data), modifiedIndex: maybe(index), expiresInMs },
    run: ({ key: name, ...options }, { client }) => client.get(name, options),
  }),
  "keys/range": route("read", "Returns a page of keys and their values.", {
    request: {
      prefix: maybe(text(rangeRules.prefix)),
      start: maybe(text(rangeRules.start)),
      end: maybe(text(rangeRules.end)),
      after,
      limit: maybe(whole(rangeRules.limit)),
      reverse: maybe(flag),
      consistency,
    },
    answer: {
      index,
      entries: list(object({ key, value: data, modifiedIndex: index, expiresInMs })),
      next: after,
      more: flag,
    },
    run: ({ consistency: kind, ...range }, { client }) =>
      client.range(range, { consistency: kind }),
  }),
  "keys/put": route("unsafe", "Sets the value of a key.", {
    request: writes.put,
    answer: written,
    run: (given, context) => write(context, { type: "put", ...given }),
  }),
  "keys/delete": route("unsafe", "Deletes a key.", {
    request: writes.delete,
    answer: written,
    run: ({ key: name, ...options }, { client }) => client.delete(name, options),
  }),
  "keys/delete-prefix": route("unsafe", "Deletes the next part of the keys with a prefix.", {
    request: { prefix: key, after },
    answer: { count, next: after },
    run: (given, { store }) => deletePart(store, "", given.prefix, given.after),
  }),
  "keys/append": route("unsafe", "Appends to a string or to bytes.", {
    request: writes.append,
    answer: written,
    run: ({ key: name, value, ...options }, { client }) => client.append(name, value, options),
  }),
  "keys/increment": route("unsafe", "Adds to a number, by default 1.", {
    request: writes.increment,
    answer: {
      ...written,
      status: choice("ok"),
      value: whole(commands.increment.fields.by),
      expiresInMs,
    },
    run: ({ key: name, by, ...options }, { client }) => client.increment(name, by, options),
  }),
  "keys/expire": route("safe", "Changes the lifetime of a key that exists.", {
    request: writes.expire,
    answer: { index, status: choice("ok", "not-found") },
    run: (given, { client }) => client.expire(given.key, given.ttlMs),
  }),
  "keys/compare-and-set": route("unsafe", "Sets or deletes a key if it has the expected state.", {
    request: writes["compare-and-set"],
    answer: written,
    run: (given, context) => write(context, { type: "compare-and-set", ...given }),
  }),
  transaction: route("unsafe", "Executes operations that take effect together or not at all.", {
    request: {
      when: maybe(list(object({ key, expected }), MAX_TRANSACTION_ITEMS)),
      then: operations,
      else: maybe(operations),
    },
    answer: {
      index,
      status: choice("committed", "conflict", "aborted"),
      results: maybe(list(result)),
      failedAt: maybe(count),
      current: versioned,
      branch: maybe(choice("then", "else")),
      cause: maybe(result),
    },
    run: ({ when, then, else: otherwise = [] }, context) =>
      transact(context, { when, then: then.map(completed), else: otherwise.map(completed) }),
  }),
  "watch/next": route("read", "Returns the state of some keys, or waits for their next changes.", {
    request: {
      key: maybe(key),
      prefix: maybe(text(prefixRule)),
      after: maybe(position),
      state: maybe(flag),
    },
    answer: {
      type: choice("state", "changes"),
      index,
      changes: list(
        object({ type: choice("put", "delete", "expire"), key, value: maybe(data), index }),
      ),
      after: position,
    },
    run({ key: name, prefix, after: place, state }, context) {
      if ((name === undefined) === (prefix === undefined))
        throw invalid("a watch needs either a key or a prefix");
      return nextEvent(
        context,
        { isPrefix: name === undefined, text: name ?? prefix ?? "" },
        place,
        state,
      );
    },
  }),
  "leases/grant": route("safe", "Creates a lease, which the caller must renew.", {
    request: {
      ttlMs: maybe(whole(leaseTtlRule)),
      holder: maybe(text(commands["grant-lease"].fields.host)),
    },
    answer: { lease, ttlMs: count },
    async run({ ttlMs: ttl = DEFAULT_TTL_MS, holder }, { calls, store, address = "" }) {
      const wallTime = Math.max(0, Math.floor(calls.settings.clock.wallTime()));
      const grant = { ttlMs: ttl, host: holder ?? address, process: 0, wallTime };
      const granted = await store.call({ type: "grant-lease", ...grant });
      return { lease: { cluster: clusterOf(store.timeline), id: granted.index }, ttlMs: ttl };
    },
  }),
  "leases/renew": route("safe", "Starts the TTL of a lease anew.", {
    request: { lease },
    answer: { index },
    async run(given, { store }) {
      // The server does not know which requests of the caller are still on their way.
      const renewed = await store.call({
        type: "renew-lease",
        lease: given.lease.id,
        lowestRequest: 1,
      });
      if (renewed.result.status === "lost") throw refusalError("lost");
      return renewed;
    },
  }),
  "leases/release": route("safe", "Ends a lease with its keys, locks and workers.", {
    request: { lease },
    answer: { index },
    run: (given, { store }) => store.call({ type: "end-lease", lease: given.lease.id }),
  }),
  "locks/acquire": route("safe", "Requests a lock, and waits for it for a while.", {
    request: {
      name: key,
      ...requestId,
      mode: maybe(choice("read", "write")),
      permits: maybe(whole(commands.acquire.fields.permits)),
      wait: maybe(flag),
    },
    answer: { status: choice("granted", "waiting", "taken"), token: maybe(index) },
    run(given, context) {
      const { name, permits, mode = permits === undefined ? "write" : "read", wait = true } = given;
      if (permits !== undefined && mode === "write") throw invalid('permits needs the mode "read"');
      return acquire(context, { type: "acquire", name, ...idOf(given), mode, permits, wait });
    },
  }),
  "locks/release": route("safe", "Releases a lock, or stops waiting for it.", {
    request: { name: key, ...requestId },
    answer: { index },
    run: (given, { store }) => store.call({ type: "release", name: given.name, ...idOf(given) }),
  }),
  "jobs/enqueue": route("unsafe", "Adds a job to a queue.", {
    request: writes.enqueue,
    answer: {
      id,
      index,
      status: choice("added", "exists", "replaced"),
      state: maybe(choice(...JOB_STATES)),
    },
    run: ({ queue: name, data: job, ...options }, { leases, ids, store }) =>
      new Queue(leases, ids, name, store).enqueue(job, options),
  }),
  "jobs/send": route("unsafe", "Sends a signal to a workflow, once for each signalId.", {
    request: { queue, id, name: text(commands.send.fields.name), data, signalId: maybe(id) },
    answer: { status: choice("ok", "not-found") },
    async run({ id: job, name, signalId, ...given }, { leases, ids, store }) {
      const target = new Queue(leases, ids, given.queue, store);
      const isSent = await target.send(job, name, given.data, { id: signalId });
      return { status: isSent ? "ok" : "not-found" } as const;
    },
  }),
  "topics/publish": route("unsafe", "Adds a job to each queue that is subscribed to a topic.", {
    request: writes.publish,
    answer: { id, index, status: choice("added", "exists") },
    run: ({ topic, data: message, ...options }, { store, ids }) =>
      new Topic(store, ids, topic).publish(message, options),
  }),
  "queues/status": route("read", "Returns how many jobs a queue has.", {
    request: { queue, consistency },
    answer: {
      waiting: count,
      delayed: count,
      running: count,
      parked: count,
      dead: count,
      finished: count,
      undone: count,
      isPaused: flag,
    },
    run: ({ queue: name, ...options }, { client }) => client.queue(name).status(options),
  }),
  "jobs/get": route("read", "Returns a job in any state.", {
    request: { queue, id, consistency },
    answer: { job: maybe(object(jobInfo, "Job")) },
    run: async ({ queue: name, id: job, ...options }, context) => ({
      job: (await readJob(context, name, job, options)) as ObjectOf<typeof jobInfo> | undefined,
    }),
  }),
  "jobs/result": route("read", "Waits for the end of a job for a while, and returns its result.", {
    request: { queue, id },
    answer: {
      status: choice("done", "waiting", "failed", "not-found", "no-result"),
      result: maybe(data),
      message: maybe(string),
    },
    run: (given, context) => resultOfJob(context, given.queue, given.id),
  }),
  "modules/call": route("unsafe", "Calls a command or a query of a module.", {
    request: {
      module: text(commands.call.fields.module),
      name: text(commands.call.fields.name),
      arguments: maybe(list<PlainValue>(data)),
    },
    answer: { index, value: maybe(data) },
    run: (given, context) => callModule(context, given.module, given.name, given.arguments ?? []),
  }),
  "workers/start": route("safe", "Registers a worker, or changes its concurrency.", {
    request: { ...requestId, queue, concurrency: maybe(whole(commands.work.fields.concurrency)) },
    answer: { index },
    async run({ queue: name, concurrency = 1, ...worker }, { store }) {
      const started = await store.call({ type: "work", ...idOf(worker), queue: name, concurrency });
      if (started.result.status === "ok") return started;
      if (started.result.status === "refused") throw ended(worker.request);
      throw refusalError(started.result.status);
    },
  }),
  "workers/jobs": route("read", "Waits for a while for the jobs of a worker after a claim.", {
    request: { ...requestId, after: maybe(count) },
    answer: { jobs: list(object(claimedJob, "ClaimedJob")), after: count },
    run: (given, context) => claimedJobs(context, idOf(given), given.after ?? 0),
  }),
  "workers/finish": route("safe", "Ends jobs, together with their operations.", {
    request: { ...requestId, ends: list(end, MAX_CONCURRENCY) },
    answer: {
      index,
      ends: list(object({ status: choice("ok", "lost", "refused"), reason: maybe(string) })),
    },
    async run(given, { store, ids }) {
      const ends = given.ends.map((each) => endFrom(each, ids));
      const finished = await store.call({ type: "finish", ...idOf(given), ends });
      return { index: finished.index, ends: finished.result.ends };
    },
  }),
  "workers/leave": route("safe", "Removes a worker, and returns its jobs to the queue.", {
    request: requestId,
    answer: { index },
    run: (given, { store }) => store.call({ type: "leave", ...idOf(given) }),
  }),
};

/** Defines a route. The compiler infers the types of the request and the answer from their shapes. */
function route<Request extends Shapes, Answer extends Shapes>(
  repeat: Route["repeat"],
  summary: string,
  {
    request,
    answer,
    run,
  }: {
    readonly request: Request;
    readonly answer: Answer;
    readonly run: (
      request: ObjectOf<Request>,
      context: Context,
    ) => Promise<NoInfer<ObjectOf<Answer>>>;
  },
): Route<ObjectOf<Request>, ObjectOf<Answer>> {
  return { summary, repeat, request: object(request), answer: object(answer), run };
}

function idOf(given: ObjectOf<typeof requestId>): WorkerId {
  return { lease: given.lease.id, request: given.request };
}

/** Fills in the default `by: 1` for an increment in a transaction, to match `keys/increment`. */
function completed(given: ReturnType<typeof operation.read>): Transaction["then"][number] {
  return given.type === "increment" ? { ...given, by: given.by ?? 1 } : given;
}

function endFrom(given: ReturnType<typeof end.read>, ids: JobIds): JobEnd {
  if (given.type === "returned") return given;
  if (given.type === "failed") return { ...given, reason: reasonFrom(given.reason) };
  if (given.type === "dead") return { ...given, reason: reasonFrom(given.reason), isFinal: false };
  const { then } = transactionCommand({ then: (given.operations ?? []).map(completed) }, ids);
  const json = given.result === undefined ? undefined : jsonFrom("result", given.result);
  return { ...given, operations: then, result: json };
}
