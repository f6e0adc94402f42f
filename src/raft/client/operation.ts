/**
 * One call of a client, with all its attempts, what is known about its outcome, and when it is tried again.
 *
 * **The outcome of a write.** The outcome of an attempt is unknown while it is in flight, after its connection was
 * lost, and after a node answered that it does not know the outcome. Later attempts do not change this. If a node
 * refuses the retry, the first copy can still be in another node's log or in a network buffer, and can still be
 * committed. Because both copies belong to the same session, at most one of them is executed, but the first copy does
 * not go away. So once an attempt is unknown, the call cannot end as "rejected" any more. It ends
 * - with its result, if any copy is answered: the session returns the result of the first execution, or
 * - as "unknown".
 *
 * The client could learn more from its session: once a command with a *higher* lowest outstanding number is committed, all later copies of
 * this command are refused. A call that gives up has no time left for that step. But the next write of the session has the same effect, so
 * no late copy takes effect after that write.
 *
 * **Classes instead of object literals.** If many objects from one literal live long during startup, V8 can assume that all of them will.
 * It then allocates them in the old generation of the heap for as long as the process runs. Everything that they reference, including the
 * caller's promise, would only be freed by a full garbage collection.
 */

import { encode } from "../codec/msgpack.ts";
import { onAbort } from "../util/scope.ts";
import { RaftError, rejection, type RaftErrorCode } from "../errors.ts";
import type { LogIndex, Confirmation } from "../../core/types.ts";
import type { ClientSession } from "./session.ts";
import type { ExactQuery } from "../codec/exact-query.ts";
import { encodeQuery, MAX_QUERY_BYTES, type ReadType } from "../protocol/requests.ts";
import { QUEUE_TIMEOUT_PART, type QueueTimeout } from "../util/load-shedding.ts";

export type OperationRequest =
  /** A command for the log, sent in a session. */
  | WriteRequest
  /** A query in MessagePack. A local read is answered by the connected node, which need not be the leader. */
  | ReadRequest
  /** Asks for the status of the connected node. */
  | { readonly type: "status" }
  /** Asks for the status of the leader. */
  | { readonly type: "leader" }
  /** Changes the members or the leader; see `MemberRequest`. An attempt after an unknown outcome sends `repetition`. */
  | { readonly type: "members"; readonly query: Uint8Array; readonly repetition: Uint8Array };

/** Joins the commands of several calls into one, and splits its result; see `write-batch.ts`. */
export interface Batcher<Command = Uint8Array> {
  /**
   * Joins commands into one. A finished call's command is `undefined`. The other calls must still find their results at their positions.
   */
  join(commands: readonly (Command | undefined)[]): Uint8Array;
  resultAt(result: unknown, position: number, key: string | undefined): unknown;
}

/** One command that several calls share. `Batch` implements it. */
export interface SharedCommand {
  resultAt(result: unknown, position: number): unknown;
  readonly calls: readonly Operation[];
  commandAfter(first: Operation): Uint8Array;
  leave(): boolean;
}

export interface WriteConditions {
  /** The only timeline (`KnownCluster.timeline`) that may receive the command, or `""` if any may. */
  readonly timeline?: string;
  /** Whether the command passes the waiting ones, in the client and on the member. An overload does not refuse it. */
  readonly isUrgent?: boolean;
  /** Whether running work depends on the command. It keeps its place in the queue, but an overload does not refuse it. */
  readonly isVital?: boolean;
  /** Whether the caller has to wait anyway, as for something that another client holds. Such commands have their own queue, so they do not delay other calls. */
  readonly isWaiter?: boolean;
  /** Weight of the command in `maxInFlight`. Default 1. It must be a fraction that binary numbers represent exactly. */
  readonly weight?: number;
  /**
   * Lets the command share a log entry with commands that have the same batcher and no equal `key`. Do not combine it with `timeline`,
   * `isUrgent`, `isVital` or `isWaiter`.
   */
  readonly batcher?: Batcher<Uint8Array | string> | undefined;
  readonly key?: string | undefined;
}

export class WriteRequest {
  readonly type = "write";
  /** A text is sent as UTF-8. It is much cheaper to encode the texts of a batch together. */
  readonly command: Uint8Array | string;
  /** Size of the command in bytes. */
  readonly length: number;
  readonly isUrgent: boolean;
  readonly isVital: boolean;
  readonly isWaiter: boolean;
  readonly weight: number;
  batcher: WriteConditions["batcher"];
  readonly key: string | undefined;
  readonly #timeline: string;

  constructor(command: Uint8Array | string, conditions: WriteConditions) {
    this.command = command;
    this.length = typeof command === "string" ? Buffer.byteLength(command) : command.length;
    this.isUrgent = conditions.isUrgent ?? false;
    this.isVital = conditions.isVital ?? false;
    this.isWaiter = conditions.isWaiter ?? false;
    this.weight = conditions.weight ?? 1;
    this.batcher = conditions.batcher;
    this.key = conditions.key;
    this.#timeline = conditions.timeline ?? "";
  }

  isFor(timeline: string): boolean {
    return this.#timeline === "" || this.#timeline === timeline;
  }
}

/** A query in both forms, and the form of its last attempt. */
export class TwoForms {
  isExact = false;
  readonly #plain: Uint8Array | RaftError;
  readonly #exact: Uint8Array;

  constructor(plain: Uint8Array | RaftError, exact: ExactQuery) {
    this.#plain = plain;
    this.#exact = encode(exact);
  }

  /** Explains why the query cannot be sent in the chosen form, if it cannot. */
  get problem(): RaftError | undefined {
    if (!this.isExact) return this.#plain instanceof RaftError ? this.#plain : undefined;
    if (this.#exact.length <= MAX_QUERY_BYTES) return undefined;
    return rejection("RAFT_TOO_LARGE", `the query has more than ${MAX_QUERY_BYTES} bytes as JSON`);
  }

  get bytes(): Uint8Array {
    return this.isExact ? this.#exact : (this.#plain as Uint8Array);
  }
}

export class ReadRequest {
  readonly type: ReadType;
  readonly forms: TwoForms | undefined;
  readonly #query: Uint8Array | undefined;
  /** Whether the query is expected to wait for a change. */
  readonly isPoll: boolean;
  /** The only timeline in which the query makes sense, if any. */
  readonly timeline: string | undefined;
  confirmation: Confirmation | undefined = undefined;

  constructor(type: ReadType, query: unknown, isPoll: boolean, timeline?: string) {
    this.type = type;
    if (query instanceof TwoForms) this.forms = query;
    else this.#query = encodeQuery(query);
    this.isPoll = isPoll;
    this.timeline = timeline;
  }

  get query(): Uint8Array {
    return this.#query ?? (this.forms as TwoForms).bytes;
  }

  /** Whether the answer may be arbitrarily old. */
  get mayBeStale(): boolean {
    return this.type === "local-read" && !this.isPoll;
  }
}

/** The kinds of calls. Each kind has its own queue and limits, so that thousands of calls of one kind do not delay the other kinds. */
export type LaneName = "urgent" | "calls" | "polls" | "waiters";

export function laneOf(request: OperationRequest): LaneName {
  if (request instanceof ReadRequest) return request.isPoll ? "polls" : "calls";
  if (request.type !== "write" || request.isUrgent) return "urgent";
  return request.isWaiter ? "waiters" : "calls";
}

/** The limits of a call, for further work that its answer needs. */
export type CallLimits = Pick<Operation, "deadline" | "signal">;

export type AcceptInCall<Value> = (
  index: LogIndex,
  value: unknown,
  call: CallLimits,
) => Value | Promise<Value>;

export class Operation implements QueueTimeout {
  readonly request: OperationRequest;
  /** Time of the call, in milliseconds of the clock. */
  readonly startedAt: number;
  /** Maximum duration of the call, in milliseconds. */
  readonly timeoutMs: number;
  /** When the call began to wait for its turn. The search for a leader does not count. */
  since: number;
  /** The operation's position in a `LinkedQueue`. Only the queue changes `isQueued`, `ahead` and `behind`. */
  isQueued = false;
  ahead: Operation | undefined = undefined;
  behind: Operation | undefined = undefined;
  /** The session of a write, and its number there. All attempts share them, unless the session has expired. */
  session: ClientSession | undefined = undefined;
  sequence = 0;
  /** The batch of a write, and its position there. All calls of a batch have the same session and number. */
  batch: SharedCommand | undefined = undefined;
  #position = 0;
  lastError: RaftError | undefined = undefined;
  /** The queue and limits that apply to this call. A read moves to the `"polls"` lane when it begins to wait. */
  lane: LaneName;
  /** Whether the call counts toward its lane's limit of requests in flight. */
  hasPlace = false;
  /** The id of the request while it waits on the node. Otherwise `undefined`. */
  waitingId: number | undefined = undefined;
  /** Explains why a membership change has not ended yet. `undefined` if the last answer did not say so. */
  waitingFor: string | undefined = undefined;
  signal: AbortSignal | undefined = undefined;
  readonly #accept: AcceptInCall<unknown>;
  readonly #resolve: (result: never) => void;
  readonly #reject: (error: RaftError) => void;
  #onSettled: (() => void) | undefined = undefined;
  #inFlight = false;
  #maybeApplied = false;
  #settled = false;

  /**
   * Creates an unsettled operation. `accept` converts an answer, and throws if the answer is invalid. The operation then stays unsettled,
   * so that it can be retried.
   */
  constructor(
    request: OperationRequest,
    startedAt: number,
    timeoutMs: number,
    accept: AcceptInCall<unknown>,
    resolve: (result: never) => void,
    reject: (error: RaftError) => void,
  ) {
    this.request = request;
    this.lane = laneOf(request);
    this.startedAt = startedAt;
    this.since = startedAt;
    // Rounded for the error message: there is a fraction if a part of the time has passed before this call.
    this.timeoutMs = Math.ceil(timeoutMs);
    this.#accept = accept;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /** Calls `callback` if `signal` aborts before the operation is settled. */
  watch(signal: AbortSignal, callback: () => void): void {
    this.signal = signal;
    this.#onSettled = onAbort(signal, callback);
  }

  /** When the operation times out, in milliseconds of the clock. */
  get deadline(): number {
    return this.startedAt + this.timeoutMs;
  }

  get queueTimeoutMs(): number {
    return isVital(this.request) ? Infinity : QUEUE_TIMEOUT_PART * (this.deadline - this.since);
  }

  /** Weight of the call in its lane's limit of requests in flight. */
  get weight(): number {
    return this.request.type === "write" ? this.request.weight : 1;
  }

  /** Whether the call has resolved or rejected. */
  get settled(): boolean {
    return this.#settled;
  }

  /** Whether any attempt may have taken effect, or can still do so. */
  get maybeApplied(): boolean {
    return this.#maybeApplied || (this.#inFlight && isChange(this.request));
  }

  join(batch: SharedCommand, position: number): void {
    this.batch = batch;
    this.#position = position;
  }

  /**
   * Removes the write from its batch and its session, so that it can be sent alone as a new write. Only allowed if no attempt has taken effect.
   */
  unbatch(): void {
    this.#finishInSession();
    (this.request as WriteRequest).batcher = undefined;
    this.batch = undefined;
    this.session = undefined;
  }

  sent(): void {
    this.#inFlight = true;
  }

  /** Records that the attempt certainly has no effect, now or later. */
  refused(error: RaftError): void {
    this.#inFlight = false;
    this.lastError = error;
    this.waitingFor = undefined;
    this.waitingId = undefined;
  }

  /** Records that the attempt has ended and that its outcome is unknown. */
  lost(error: RaftError): void {
    this.#maybeApplied = this.maybeApplied;
    this.#inFlight = false;
    this.lastError = error;
    this.waitingFor = undefined;
    this.waitingId = undefined;
  }

  /** Records that the request with this id is waiting on the node. */
  waits(id: number): void {
    this.waitingId = id;
    this.lastError = undefined;
    if (this.request.type === "members") this.waitingFor = "the members have not agreed yet";
  }

  /** Resolves the call. Throws if `value` is not a valid answer. */
  succeed(index: LogIndex, value: unknown): void {
    if (this.#settled) return;
    const own = this.batch === undefined ? value : this.batch.resultAt(value, this.#position);
    this.#resolve(this.#accept(index, own, this) as never);
    this.#settle();
  }

  /** Returns an error whose outcome covers all attempts. */
  errorOf(code: RaftErrorCode, message: string, cause: unknown): RaftError {
    const outcome = this.maybeApplied ? "unknown" : "rejected";
    return new RaftError(code, message, { outcome, cause });
  }

  /** Rejects the call, which must be unsettled. */
  fail(error: RaftError): void {
    this.#settle();
    this.#reject(error);
  }

  #settle(): void {
    this.#settled = true;
    this.#onSettled?.();
    this.#finishInSession();
  }

  #finishInSession(): void {
    if (this.batch?.leave() ?? true) this.session?.finish(this.sequence);
  }
}

/** The receiver of a response: a call, a batch of calls, or the name of a request that the client has made by itself. */
export type RequestOwner = Operation | SharedCommand | "session" | "check" | "ping" | "cancel";

/** Returns the calls in `owners`, including those inside a `SharedCommand`. Skips the client's own requests, such as pings. */
export function callsOf(owners: readonly RequestOwner[] = []): Operation[] {
  // `flatMap` is many times slower.
  const calls: Operation[] = [];
  for (const owner of owners)
    if (owner instanceof Operation) calls.push(owner);
    else if (typeof owner !== "string") calls.push(...owner.calls);
  return calls;
}

export function isUnsettled(owner: RequestOwner): owner is Operation {
  return owner instanceof Operation && !owner.settled;
}

/** Whether the request can have an effect. */
function isChange({ type }: OperationRequest): boolean {
  return type === "write" || type === "members";
}

/** Returns whether any node can answer the request, also without a leader. */
export function isForAnyNode(request: OperationRequest): boolean {
  return request.type === "status" || (request instanceof ReadRequest && request.mayBeStale);
}

/** Returns whether the request is a command or a query. */
export function isForStateMachine({ type }: OperationRequest): boolean {
  return type !== "status" && type !== "leader" && type !== "members";
}

/** Returns whether the request keeps waiting during an overload. */
export function isVital(request: OperationRequest): boolean {
  if (request instanceof ReadRequest) return request.isPoll;
  return request.type !== "write" || request.isVital || request.isUrgent;
}

/** The reaction of a client to the error of a node. */
type Advice =
  /** Reject the call: other nodes, or the same one later, would return the same error. */
  | "give up"
  /** Retry at the same node after a while. */
  | "wait"
  /** Retry at another node. */
  | "move on";

const ADVICE: Partial<Record<RaftErrorCode, Advice>> = {
  RAFT_INVALID_COMMAND: "give up",
  RAFT_INVALID_OPTION: "give up",
  RAFT_TOO_LARGE: "give up",
  RAFT_NO_SPACE: "give up",
  RAFT_QUERY_FAILED: "give up",
  RAFT_STATE_DAMAGED: "give up",
  RAFT_FORBIDDEN: "give up",
  RAFT_OWNERSHIP_LOST: "give up",
  RAFT_VERSION_MISMATCH: "give up",
  RAFT_LIMIT_REACHED: "give up",
  RAFT_CONFLICT: "give up",
  RAFT_OVERLOADED: "wait",
  RAFT_PROPOSAL_DROPPED: "wait",
  RAFT_ABORTED: "wait",
};

/** Errors after which the client must not retry a membership change by itself. */
const MEMBERS_ADVICE: typeof ADVICE = {
  // Another client has cancelled the change. A repetition would start it again.
  RAFT_PROPOSAL_DROPPED: "give up",
  RAFT_CHANGE_PENDING: "give up",
  RAFT_CHANGE_UNSAFE: "give up",
  RAFT_TRANSFER_FAILED: "give up",
  // Another member than the expected one answers at the address of a new member.
  RAFT_WRONG_NODE: "give up",
  RAFT_WRONG_CLUSTER: "give up",
  RAFT_HANDSHAKE_REFUSED: "give up",
};

/** Returns how to react to an error with this code. `request` is `undefined` for the client's own requests, such as opening a session. */
export function adviceOn(code: RaftErrorCode, request: OperationRequest | undefined): Advice {
  const special = request?.type === "members" ? MEMBERS_ADVICE[code] : undefined;
  return special ?? ADVICE[code] ?? "move on";
}
