/** `explained-errors`: a valid call fails only with a code that `ALLOWED` has for its method and its situation, and a read is never `"unknown"`. */

import type { CallOptions } from "../../../../src/raft/client/options.ts";
import { isRaftError, type RaftError, type RaftErrorCode } from "../../../../src/raft/errors.ts";
import { SHED } from "../../../../src/raft/util/load-shedding.ts";
import { isObject } from "../../../../src/raft/util/objects.ts";
import { partsOf, type Client } from "../../../../src/store/client/client.ts";
import type { WorkloadWorld } from "../../cluster/application.ts";
import { EXCUSES, type Excuses, type Happened } from "../../safety/excuses.ts";

/** A call at its start. */
interface StartedCall {
  /** The method, such as `put` or `lock.acquire`. */
  readonly method: string;
  /** The first argument. */
  readonly key: unknown;
  readonly options: CallOptions & { readonly lease?: unknown };
}

/** A call that has failed. */
interface Failure extends StartedCall {
  readonly error: RaftError;
  readonly excuses: Excuses;
  /** Knows what has happened during the call. */
  readonly during: Happened;
  readonly isLate: boolean;
  /** Whether too little time is left to repeat the call after a pause. A client keeps up to a tenth of the time for the last attempt. */
  readonly isNearlyLate: boolean;
  readonly hasWaited: boolean;
  readonly isClosed: boolean;
}

/** These methods return an object with further methods, or an iteration. */
const HANDLES = /^(lock|semaphore|election|queue|topic|table|channel|use)$|^(table\.)?cache$/;
const ITERATIONS = /(^|\.)(watch|deadLetters)$|^(table\.)?scan$|^channel\.subscribe$/;

/** These methods pass on the errors of other calls. */
const NESTING = /^(table\.|channel\.|election\.|service)|\.(run|destroy)$|^transaction$/;

const READS =
  /(^|\.)(get|range|list\w*|status|cache|service|result|reached|look|scan|watch|waitFor\w+)$/;
const ROW_WRITES = /^(table\.(put|compareAndSet)|transaction)/;
const WATCHES = /watch|cache|^service|^election\.|^channel\.subscribe/;
const IN_PARTS = /enqueueMany|deletePrefix|^queue\.(redrive|deleteDeadLetters|empty|destroy)$/;

const ALLOWED: Readonly<Partial<Record<RaftErrorCode, (failure: Failure) => boolean>>> = {
  RAFT_TIMEOUT: ({ isLate }) => isLate,
  RAFT_ABORTED: ({ options }) => options.signal?.aborted === true,
  // A tour closes its cache when its time is over.
  RAFT_STOPPED: ({ isClosed, method }) => isClosed || method === "cache.reached",
  RAFT_OVERLOADED: (failure) =>
    isCertain(failure) &&
    (failure.during("maxPending") ||
      // Slow disks and tiny limits cause overloads, but no call is shed without a wait.
      (isShed(failure.error) && failure.hasWaited) ||
      (failure.method === "channel.publish" && failure.during("waitingMessagesLength")) ||
      (WATCHES.test(failure.method) && failure.excuses.allow("forgottenChanges", failure.during))),
  RAFT_LIMIT_REACHED: (failure) =>
    isCertain(failure) &&
    (/enqueue|^transaction$/.test(failure.method) ||
      (failure.method === "schedule" && failure.during("schedules")) ||
      (failure.method === "topic.subscribe" && failure.during("subscriptions")) ||
      (failure.method === "queue.send" && failure.during("unreadSignals")) ||
      (hasLease(failure) && failure.during("leaseReferences", "lockWaiters"))),
  RAFT_NOT_READY: (failure) => isCertain(failure) && failure.isNearlyLate,
  RAFT_VERSION_MISMATCH: (failure) =>
    isCertain(failure) &&
    (/^the row .* the migration/.test(failure.error.message) ||
      (ROW_WRITES.test(failure.method) && (failure.isNearlyLate || isStaleStep(failure))) ||
      (failure.isNearlyLate && failure.method.startsWith("use.")) ||
      // An increment waits for the migration of its row, which needs a leader with the active release.
      (failure.isNearlyLate && failure.error.message.includes("has not passed the migration"))),
  RAFT_CONFLICT: (failure) =>
    isCertain(failure) &&
    (failure.isNearlyLate || failure.error.message.startsWith("several rows")),
  // A leader that cannot hand over ends the call that has met the record.
  RAFT_STATE_DAMAGED: (failure) => isCertain(failure) && failure.during("damaged record"),
  RAFT_NO_SPACE: ({ method, excuses }) => !READS.test(method) && excuses.hasHappened("quota"),
  RAFT_SESSION_EXPIRED: (failure) =>
    (failure.error.outcome === "unknown" || hasLease(failure)) &&
    failure.excuses.hasHappened(...EXCUSES.lostSession),
  RAFT_OWNERSHIP_LOST: (failure) =>
    hasLease(failure) ||
    isReplaced(failure) ||
    (failure.method === "channel.publish" && !isCertain(failure)),
  RAFT_INVALID_COMMAND: (failure) =>
    isCertain(failure) &&
    (failure.error.issues !== undefined ||
      (failure.method === "increment" &&
        failure.during(`refused increment ${String(failure.key)}`)) ||
      (/pause|resume/.test(failure.method) && isReplaced(failure))),
  RAFT_COMMAND_FAILED: (failure) => isCertain(failure) && failure.method.startsWith("use."),
  // A member measures the time of a query with its own clock.
  RAFT_QUERY_FAILED: ({ during }) => during("clock-jump"),
  RAFT_JOB_FAILED: ({ method }) => method === "queue.result",
  RAFT_UNKNOWN_JOB: ({ method }) => method === "queue.result",
  RAFT_ID_IN_USE: (failure) => isCertain(failure) && failure.method === "queue.enqueue",
  RAFT_NO_RESULT: ({ method }) => method === "queue.result",
};

/** The errors that the simulator has made itself. */
export const INJECTED_ERRORS: WeakSet<object> = new WeakSet();
const checkedErrors = new WeakSet<object>();

/** Checks the errors of all methods of a client, and of the objects that they return. */
export function checkErrors(
  client: Client,
  world: Pick<WorkloadWorld<never>, "scheduler" | "ghost">,
): Client {
  const { settings, closing } = partsOf(client).calls;
  return withChecks(client, "", {}, (call) => {
    const { method, options } = call;
    const { excuses } = world.ghost();
    const [startedAt, startUs] = [settings.clock.now(), world.scheduler.nowUs];
    const during = excuses.watch();
    return (error) => {
      if (!isRaftError(error) || INJECTED_ERRORS.has(error)) throw error;
      if (checkedErrors.has(error) && NESTING.test(method)) throw error;
      checkedErrors.add(error);
      const tookMs = settings.clock.now() - startedAt;
      // Timers have whole milliseconds.
      const isLate = tookMs + 1 >= (options.timeoutMs ?? settings.timeoutMs);
      // Pauses double, and jitter can halve each one. So the next pause is at most about twice as long as all earlier ones.
      const pauseMs = Math.min(settings.retryMaxMs, 2 * (tookMs + settings.retryBaseMs));
      const isNearlyLate =
        tookMs + 1 + 2 * Math.max(20, pauseMs) >= 0.9 * (options.timeoutMs ?? settings.timeoutMs);
      const minWaitMs = Math.min(200, (options.timeoutMs ?? settings.timeoutMs) / 8);
      const gainMs = excuses.gainMs(world.scheduler.nowUs) - excuses.gainMs(startUs);
      const situation = {
        excuses,
        during,
        isLate,
        isNearlyLate,
        hasWaited: tookMs + gainMs >= minWaitMs,
        isClosed: closing.aborted,
      };
      const isAllowed = ALLOWED[error.code]?.({ ...call, error, ...situation }) === true;
      if (isAllowed && (error.outcome !== "unknown" || !READS.test(method))) throw error;
      const text = `${method} fails after ${Math.round(tookMs)} ms with ${error.code} (${error.outcome}), which nothing explains: ${error.message}`;
      world.ghost().report("explained-errors", text, undefined);
      throw error;
    };
  });
}

/** Is called at the start of a call. Returns a function that checks its error, and throws it again. */
type Begin = (call: StartedCall) => (error: unknown) => never;

/** Replaces the methods of an object. `shared` are the options of the call that has returned it. */
function withChecks<Target extends object>(
  target: Target,
  prefix: string,
  shared: CallOptions,
  begin: Begin,
): Target {
  const prototype: unknown = Object.getPrototypeOf(target);
  const isPlain = prototype === Object.prototype || prototype === null;
  const checked = isPlain ? { ...target } : target;
  const fields = Object.getOwnPropertyDescriptors(isPlain ? target : prototype);
  for (const [name, { value }] of Object.entries(fields)) {
    if (typeof value !== "function" || name === "constructor") continue;
    Reflect.set(checked, name, (...given: unknown[]): unknown => {
      const call = {
        method: prefix + name,
        key: given[0],
        options: given.findLast(isCallOptions) ?? shared,
      };
      const onError = begin(call);
      const onResult = (result: unknown): unknown => {
        if (ITERATIONS.test(call.method)) return withCheckedSteps(result as Steps, call, begin);
        if (!HANDLES.test(call.method)) return result;
        const options = name === "use" ? call.options : {};
        return withChecks(result as object, `${name}.`, options, begin);
      };
      const result: unknown = Reflect.apply(value as () => unknown, target, given);
      return result instanceof Promise ? result.then(onResult, onError) : onResult(result);
    });
  }
  return checked;
}

type Steps = AsyncIterator<unknown>;

function withCheckedSteps(steps: Steps, call: StartedCall, begin: Begin): Steps {
  const next = steps.next.bind(steps);
  return Object.assign(steps, { next: () => next().catch(begin(call)) });
}

function isCallOptions(value: unknown): value is CallOptions {
  return isObject(value) && ("timeoutMs" in value || "signal" in value || "lease" in value);
}

/** A call in parts may have executed some of them. */
function isCertain({ method, error }: Failure): boolean {
  return error.outcome === "rejected" || IN_PARTS.test(method);
}

function hasLease({ method, options }: StartedCall): boolean {
  return /^(lock\.|semaphore\.|election\.run|register)/.test(method) || "lease" in options;
}

/** A step may not write to a table that an earlier step has read with other migrations. That fails at once. */
function isStaleStep({ error }: Failure): boolean {
  return /^the step .* with (\d+) migrations, and this write has (?!\1:)/.test(error.message);
}

function isReplaced({ excuses }: Failure): boolean {
  return excuses.hasHappened("new cluster");
}

function isShed(error: unknown): boolean {
  return error === SHED || (isRaftError(error) && isShed(error.cause));
}
