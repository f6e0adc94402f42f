/** S63: a valid call fails only with a code that `ALLOWED` has for its method and its situation, and a read is never `"unknown"`. */

import type { CallOptions } from "../../src/raft/client/options.ts";
import { isRaftError } from "../../src/raft/errors.ts";
import type { RaftError, RaftErrorCode } from "../../src/raft/errors.ts";
import type { Clock } from "../../src/raft/interfaces/clock.ts";
import { isObject } from "../../src/raft/util/check-options.ts";
import { partsOf } from "../../src/store/client/client.ts";
import type { KvClient } from "../../src/store/client/client.ts";
import type { WorkloadWorld } from "../cluster/application.ts";
import type { ActionType } from "../schedule/action.ts";
import { measuresDisks, shrinks } from "../schedule/limits.ts";
import type { Schedule } from "../schedule/schedule.ts";

/** A call that has failed. */
interface Failure {
  /** The method, such as `put` or `lock.acquire`. */
  readonly method: string;
  readonly error: RaftError;
  readonly schedule: Schedule;
  readonly isLate: boolean;
  readonly isAborted: boolean;
  readonly isClosed: boolean;
}

/** These methods return an object with further methods. */
const HANDLES = ["lock", "semaphore", "election", "queue", "topic", "table", "channel", "use"];

const READS = /(^|\.)(get|range|list\w*|status|cache|service|result|reached|look|scan|waitFor\w+)$/;
const WITH_LEASE = /^(lock\.|semaphore\.|election\.|register|grantLease|(table\.)?put)/;
const ADDS_JOBS = /enqueue|publish|transaction|^use\./;
const IN_PARTS = /enqueueMany|deletePrefix/;

/** The limits at which a call is refused. */
const REFUSING = ["maxPending", "leaseReferences", "lockWaiters", "schedules"] as const;

const ALLOWED: Readonly<Partial<Record<RaftErrorCode, (failure: Failure) => boolean>>> = {
  RAFT_TIMEOUT: ({ isLate }) => isLate,
  RAFT_ABORTED: ({ isAborted }) => isAborted,
  RAFT_STOPPED: ({ isClosed }) => isClosed,
  RAFT_OVERLOADED: (failure) =>
    isCertain(failure) &&
    (shrinks(failure.schedule, ...REFUSING) || /enqueue/.test(failure.method)),
  RAFT_NO_SPACE: ({ method, schedule }) => !READS.test(method) && measuresDisks(schedule),
  RAFT_SESSION_EXPIRED: ({ method, error, schedule }) =>
    (error.outcome === "unknown" || WITH_LEASE.test(method)) &&
    (has(schedule, "new-cluster") ||
      shrinks(schedule, "maxSessions", "sessionTimeoutMs", "keptResultBytes")),
  RAFT_LOST: ({ method, schedule }) => WITH_LEASE.test(method) || has(schedule, "new-cluster"),
  RAFT_FORMAT_VERSION: ({ schedule }) =>
    schedule.oldFormatUntilMs !== undefined || schedule.faults.length > 0,
  // Half of the members lack the command `amend`.
  RAFT_INVALID_COMMAND: (failure) =>
    isCertain(failure) &&
    (failure.error.issues !== undefined ||
      failure.method === "use.amend" ||
      (ADDS_JOBS.test(failure.method) && failure.schedule.deployAtMs !== undefined) ||
      (/pause|resume/.test(failure.method) && has(failure.schedule, "new-cluster"))),
  RAFT_INVALID_OPTION: ({ method, schedule }) =>
    /subscribe|schedule/.test(method) && shrinks(schedule, "subscriptions", "schedules"),
  RAFT_COMMAND_FAILED: (failure) => isCertain(failure) && failure.method.startsWith("use."),
  RAFT_JOB_FAILED: ({ method }) => method === "queue.result",
  RAFT_UNKNOWN_JOB: ({ method }) => method === "queue.result",
  RAFT_NO_RESULT: ({ method }) => method === "queue.result",
};

/** The errors that were checked, and those that the simulator has made. A call passes on the error of a call within it. */
export const KNOWN_ERRORS: WeakSet<object> = new WeakSet();

/** Checks the errors of all methods of a client, and of the objects that they return. */
export function checkErrors(
  client: KvClient,
  { schedule, ghost }: Pick<WorkloadWorld<never>, "schedule" | "ghost">,
): KvClient {
  const { calls } = partsOf(client);
  const check: Check = (method, error, tookMs, { signal, timeoutMs }) => {
    if (!isRaftError(error) || KNOWN_ERRORS.has(error)) return;
    KNOWN_ERRORS.add(error);
    // Timers have whole milliseconds.
    const isLate = tookMs + 1 >= (timeoutMs ?? calls.settings.timeoutMs);
    const moment = { isLate, isAborted: signal?.aborted === true, isClosed: calls.closing.aborted };
    const isAllowed = ALLOWED[error.code]?.({ method, error, schedule, ...moment }) === true;
    if (isAllowed && (error.outcome !== "unknown" || !READS.test(method))) return;
    const text = `${method} fails after ${Math.round(tookMs)} ms with ${error.code} (${error.outcome}), which nothing explains: ${error.message}`;
    ghost().report("S63", text, undefined);
  };
  return withChecks(client, "", {}, calls.settings.clock, check);
}

type Check = (method: string, error: unknown, tookMs: number, options: CallOptions) => void;

/** Replaces the methods of an object. `shared` are the options of the call that has returned it. */
function withChecks<Target extends object>(
  target: Target,
  prefix: string,
  shared: CallOptions,
  clock: Clock,
  check: Check,
): Target {
  const prototype: unknown = Object.getPrototypeOf(target);
  const isPlain = prototype === Object.prototype || prototype === null;
  const checked = isPlain ? { ...target } : target;
  const fields = Object.getOwnPropertyDescriptors(isPlain ? target : prototype);
  for (const [name, { value }] of Object.entries(fields)) {
    if (typeof value !== "function" || name === "constructor") continue;
    Reflect.set(checked, name, (...given: unknown[]): unknown => {
      const startedAt = clock.now();
      const result: unknown = Reflect.apply(value as () => unknown, target, given);
      const options = given.findLast(isCallOptions) ?? shared;
      if (prefix === "" && HANDLES.includes(name))
        return withChecks(result as object, `${name}.`, options, clock, check);
      if (!(result instanceof Promise)) return result;
      const withMethods = (handle: unknown): unknown =>
        name === "cache" ? withChecks(handle as object, "cache.", {}, clock, check) : handle;
      return result.then(withMethods, (error: unknown) => {
        check(prefix + name, error, clock.now() - startedAt, options);
        throw error;
      });
    });
  }
  return checked;
}

function isCallOptions(value: unknown): value is CallOptions {
  return isObject(value) && ("timeoutMs" in value || "signal" in value);
}

/** A call in parts may have executed some of them. */
function isCertain({ method, error }: Failure): boolean {
  return error.outcome === "rejected" || IN_PARTS.test(method);
}

function has({ faults }: Schedule, type: ActionType): boolean {
  return faults.some(({ action }) => action.type === type);
}
