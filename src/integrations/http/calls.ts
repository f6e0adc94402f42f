/** Implements the HTTP calls that cannot simply use a `Client` method, because they wait or because that method keeps state. */

import type { ReadOptions } from "../../raft/client/options.ts";
import { isRaftError, rejection, type RaftErrorCode } from "../../raft/errors.ts";
import { refusalError, type StoreCalls } from "../../store/client/calls.ts";
import type { ClientParts, Client } from "../../store/client/client.ts";
import { NEEDS_WORKFLOW, uuidOf } from "../../store/jobs/client/attempt.ts";
import { infoOf } from "../../store/jobs/client/lookups.ts";
import {
  stored,
  storedOperation,
  transactionCommand,
  transactionFrom,
  writeFrom,
} from "../../store/keys/client/keys.ts";
import type { WriteResult, Transaction } from "../../store/keys/client/keys.ts";
import { partsOfTrace } from "../../store/client/traces.ts";
import { ChangeReader, type Step } from "../../store/watch/client/watch.ts";
import type { Selection } from "../../store/watch/protocol/changes.ts";
import type { JobEnd, WorkerId } from "../../store/jobs/protocol/jobs.ts";
import type { KeyOperation } from "../../store/keys/protocol/keys.ts";
import type { AcquireCommand } from "../../store/locks/protocol.ts";
import { notYetError, type CallOutcome } from "../../store/modules/protocol/module-calls.ts";
import { dataIn, isDataText } from "../../store/protocol/plain-data.ts";
import { fromStored, type PlainValue } from "../../store/protocol/values.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import type { Scope } from "../../raft/util/scope.ts";
import { MAX_BODY_BYTES } from "../../store/util/web.ts";
import { Failure, refusal } from "./failures.ts";
import type { Place } from "./shapes.ts";

/** Everything that a call can use. */
export interface Context extends ClientParts {
  /** The server's client. It may have the operator role, so it must not be used for commands that involve a lease. */
  readonly client: Client;
  /** Sends commands with the rights of an application. */
  readonly store: StoreCalls;
  /** The address of the caller. */
  readonly address: string | undefined;
  /** Starts the request's long poll, which ends on a timeout or a disconnect. Throws `RAFT_OVERLOADED` if too many polls are waiting. */
  readonly startPoll: () => Scope;
  /** Runs a read that needs a lot of memory. Only a few such reads run at the same time, and the others wait. */
  readonly inTurn: <Value>(read: () => Promise<Value>) => Promise<Value>;
}

/** Returns the id of the cluster in a timeline. */
export function clusterOf(timeline: string = ""): string {
  return timeline.replace(/\/.*/, "");
}

/** Resolves when a leader has confirmed that the client's member is up to date. Rejects like a read. */
function confirm(client: Client): Promise<unknown> {
  return client.get("_ready");
}

/**
 * Returns whether `cluster` is the id of the current cluster. Asks the cluster before returning false, because the cluster may have been
 * replaced while the client was idle.
 */
export async function isOwnCluster({ client, calls }: Context, cluster: string): Promise<boolean> {
  if (cluster !== calls.timeline) await confirm(client);
  return cluster === clusterOf(calls.timeline);
}

/** Executes an operation that can give its key a lease. */
export async function write(
  context: Context,
  operation: KeyOperation<unknown>,
): Promise<WriteResult> {
  return writeFrom(await context.store.call(storedOperation(operation)), operation);
}

export async function transact(context: Context, transaction: Transaction) {
  const command = transactionCommand(transaction, context.ids);
  return transactionFrom(await context.store.call(command));
}

export async function nextEvent(
  context: Context,
  selection: Selection,
  after: Place | undefined,
  hasState?: boolean,
) {
  const { calls, inTurn } = context;
  const reader = new ChangeReader(calls, selection, "", hasState);
  const poll = context.startPoll();
  // Another server may have seen more of the log than the member of this one.
  const options = { signal: poll.signal, consistency: "linearizable" } as const;
  let step: Step | undefined;
  if (after !== undefined) {
    const index = after.id;
    try {
      if (await poll.race(isOwnCluster(context, after.cluster)))
        step = await reader.changes({ index, timeline: calls.timeline }, true, options);
    } catch (error) {
      if (poll.hasEnded) return { type: "changes", index, changes: [], after } as const;
      throw error;
    }
  }
  const state = (): Promise<Step> => reader.state({ signal: poll.signal }, MAX_BODY_BYTES);
  const { event, position } = step ?? (await poll.race(inTurn(state)));
  return { ...event, after: { cluster: clusterOf(position.timeline), id: position.index } };
}

export async function acquire({ store, startPoll }: Context, command: AcquireCommand) {
  const { name, lease, request, wait } = command;
  const { timeline } = store;
  // The poll starts before the command, because its 429 promises that the request is not queued. The poll does not abort the command.
  const poll = wait ? startPoll() : undefined;
  let { state } = (await store.call(command)).result;
  if (state.status === "waiting" && poll !== undefined) {
    const query = { type: "request", name, lease, request } as const;
    // Errors are ignored, because the request stays queued whatever ends the poll. If an error persists, the next request reports it.
    const found = await store.wait(query, { signal: poll.signal }, timeline).catch(() => undefined);
    state = found?.answer.state ?? state;
  }
  if (state.status === "refused" && !wait) {
    // This may be the repetition of a request that has found the lock taken.
    const { entries } = (await store.ask({ type: "locks", name, limit: 1 })).answer;
    if (entries.length > 0) state = { status: "taken" };
  }
  const { status } = state;
  if (status === "lost") throw refusalError(status);
  if (status === "gone" || status === "refused") throw ended(request);
  if (status !== "overloaded") return { ...state, status };
  const text = `10,000 requests wait for the lock ${format(name)}, or 20,000 things belong to the lease`;
  throw rejection("RAFT_LIMIT_REACHED", `${text}: try again later, with the next request number`);
}

/** Returns the error for a request number that is used up. */
export function ended(request: number): Error {
  const cause = "it was released, has left, has found the lock taken, or its lease has ended";
  const text = `the request ${request} of the lease has ended, because ${cause}`;
  return rejection("RAFT_OWNERSHIP_LOST", `${text}: a new request needs the next number`);
}

/** Time in milliseconds after which a worker asks a new leader again. */
const RETRY_MS = 20;

const NOT_PLAIN = "the data of the job is not plain data: it is not JSON, or beyond its limits";

export async function claimedJobs({ store, startPoll }: Context, worker: WorkerId, after: number) {
  const { timeline } = store;
  const poll = startPoll();
  const query = { type: "worker", ...worker, after } as const;
  try {
    for (;;) {
      const { jobs } = (await store.wait(query, { signal: poll.signal }, timeline)).answer;
      if (jobs === undefined) throw ended(worker.request);
      const last = jobs.at(-1);
      if (last !== undefined) {
        const ends = jobs.flatMap(({ claim, data, hasStarted }): JobEnd | [] => {
          if (hasStarted)
            return { type: "parked", claim, isMismatch: true, reason: NEEDS_WORKFLOW };
          return isDataText(data) ? [] : { type: "failed", claim, reason: NOT_PLAIN };
        });
        if (ends.length > 0) await store.call({ type: "finish", ...worker, ends });
        const valid = jobs.filter((job) => !ends.some(({ claim }) => claim === job.claim));
        const all = valid.map((job) => ({
          ...job,
          data: dataIn(job.data),
          attemptTimeoutMs: job.timeoutMs,
          idempotencyKey: uuidOf(job.identity),
          ...(job.trace && partsOfTrace(job.trace)),
        }));
        return { jobs: all, after: last.claim };
      }
      // The leader is changing, and only a leader sends jobs.
      await poll.sleep(RETRY_MS);
    }
  } catch (error) {
    if (poll.hasEnded) return { jobs: [], after };
    throw error;
  }
}

/** Reads a job. A workflow waits for its turn, because its journal can be large. */
export async function readJob(context: Context, queue: string, id: string, options: ReadOptions) {
  const { job } = (await context.store.ask({ type: "job", queue, id }, options)).answer;
  if (job?.journal === undefined) return job && infoOf(job);
  const poll = context.startPoll();
  const read = () => context.client.queue(queue).get(id, { ...options, signal: poll.signal });
  return poll.race(context.inTurn(read));
}

/** Maps the errors that describe the job itself to the status in the answer. A retry would not help with these errors. */
const WITHOUT_RESULT: Partial<Record<RaftErrorCode, "failed" | "not-found" | "no-result">> = {
  RAFT_JOB_FAILED: "failed",
  RAFT_UNKNOWN_JOB: "not-found",
  RAFT_NO_RESULT: "no-result",
};

export async function resultOfJob({ client, startPoll }: Context, queue: string, id: string) {
  const poll = startPoll();
  try {
    const result = await client.queue(queue).result(id, { signal: poll.signal });
    return { status: "done", result: result as PlainValue | undefined } as const;
  } catch (error) {
    if (poll.hasEnded || isRaftError(error, "RAFT_OWNERSHIP_LOST"))
      return { status: "waiting" } as const;
    const status = isRaftError(error) ? WITHOUT_RESULT[error.code] : undefined;
    if (status === undefined) throw error;
    return { status, message: (error as Error).message };
  }
}

/**
 * Calls a query or a command of a module. The server does not know which of the two `name` is, so it first tries a query, which needs no
 * log entry.
 */
export async function callModule(
  { store, ids }: Context,
  module: string,
  name: string,
  given: readonly PlainValue[],
) {
  const call = { type: "call", module, name, arguments: given.map(stored) } as const;
  // For a command, this attempt fails, which must not appear as an error in a trace.
  const query = await store.tracing
    .detach(() => store.ask(call))
    .catch((error: unknown) => {
      if (isRaftError(error) && NO_QUERY.includes(error.code)) return;
      throw error;
    });
  if (query !== undefined) return { index: query.index, value: valueOf(query.answer.outcome) };
  const { index, result } = await store.call({ ...call, id: ids.next(), isUntyped: true });
  if (result.status === "ended") return { index, value: valueOf(result.outcome) };
  if (result.status === "again") throw rejection("RAFT_INTERNAL", "the command has not run");
  const text = `${module}.${name}: ${result.reason}`;
  if (result.cause === "taken") throw rejection("RAFT_ID_IN_USE", text);
  throw result.cause === "full"
    ? rejection("RAFT_LIMIT_REACHED", text)
    : refusal(
        422,
        result.cause === "not-found" ? "RAFT_UNKNOWN_JOB" : "RAFT_INVALID_COMMAND",
        text,
      );
}

/** The errors which suggest that a name is that of a command. */
const NO_QUERY = ["RAFT_INVALID_COMMAND", "RAFT_VERSION_MISMATCH", "RAFT_TOO_LARGE"];

function valueOf(outcome: CallOutcome): PlainValue | undefined {
  if (outcome.type === "returned")
    return outcome.value === undefined ? undefined : fromStored(outcome.value);
  if (outcome.type === "not-yet") throw notYetError(outcome);
  const { name, message } = outcome;
  const fields = outcome.fields === undefined ? undefined : fromStored(outcome.fields);
  const own: unknown = isObject(fields) ? Reflect.get(fields, "code") : undefined;
  const code = typeof own === "string" ? own : "RAFT_COMMAND_FAILED";
  throw new Failure(422, { code, outcome: "rejected", message, name, fields });
}
