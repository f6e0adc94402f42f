/**
 * A client's connection to one node. Assigns ids to requests, matches responses to requests, and closes the connection
 * if the node makes no progress: the oldest request stays unanswered for too long.
 *
 * A busy node answers late, but roughly in order, so its connection stays open. Closing it would only add work, because
 * all unanswered requests would have to be sent again. For the same reason, a large request has more time, and each part of a
 * large response that arrives is progress. After half of the time without progress, the client sends a ping. If the node answers
 * it, the node works, and the oldest request is only slow. While requests wait for a change, there are pings in any case: a node that
 * no longer gets the log still answers local reads and requests for its status.
 */

import { isRaftError, messageOf, RaftError, type LeaderHint } from "../errors.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import type { ClientLink, Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { decodeResponses } from "../protocol/responses.ts";
import type { ClientResponse, ClusterInfo, TimelineInfo } from "../protocol/responses.ts";
import { bodyBytes, encodeRequests, type TimedRequest } from "../protocol/requests.ts";
import { Ring } from "../util/ring.ts";
import { onAbort, Scope } from "../util/scope.ts";

/** The time limit for an answer grows by one millisecond for every this many bytes of the request. */
const BYTES_PER_MS = 1024;

/** Size in bytes from which a request is cancelled if its caller gives up. */
const LARGE_BYTES = 1024;

/** Maximum wait for the answer to a request while the node still answers pings, as a multiple of the normal time limit. */
const MAX_TIMEOUT_FACTOR = 30;

/** The target and the time limits of one connection attempt. */
export interface Route {
  readonly address: string;
  /** The leader to which the member should relay the connection, if any. */
  readonly leader?: LeaderHint | undefined;
  /** Time limits in milliseconds for the first sign of life, and for each further step. */
  readonly firstStepMs: number;
  readonly stepMs: number;
}

/** A request that has no id yet, and the owner that receives the response. */
export interface OutgoingRequest<Owner> extends TimedRequest {
  readonly owner: Owner;
}

class SentRequest<Owner> {
  readonly owner: Owner;
  readonly sentAt: number;
  readonly bytes: number;

  constructor(owner: Owner, sentAt: number, bytes: number) {
    this.owner = owner;
    this.sentAt = sentAt;
    this.bytes = bytes;
  }
}

export interface ConnectionEvents<Owner> {
  /**
   * Checks the cluster to which the node belongs. Returns an error if the client refuses this cluster; the connection is then
   * closed with this error.
   */
  onCluster(cluster: ClusterInfo): RaftError | undefined;
  /** Called when the node reports how much of the log it has applied. */
  onTimeline?(info: TimelineInfo): void;
  /**
   * Handles a response. An exception counts as an invalid frame: the request stays unanswered, and the connection is
   * closed.
   */
  onResponse(owner: Owner, response: ClientResponse): void;
  /** Called when a request begins to wait for a change, and so no longer counts as in flight. `id` can be used to cancel the request. */
  onWaiting?(owner: Owner, id: number): void;
  /** Called when a ping is due, because the node makes no progress or requests are waiting. Call `onAlive` when the ping is answered. */
  onSilence?(): void;
  /** Called after all responses of a frame, if it has any. */
  onFrameEnd(): void;
  /** Called once, when the connection has ended for any reason. `unanswered` is in the order of sending. */
  onLost(unanswered: readonly Owner[], error: RaftError): void;
}

export class ClientConnection<Owner> implements ConnectionHandler {
  readonly #events: ConnectionEvents<Owner>;
  readonly #clock: Clock;
  readonly #attemptTimeoutMs: number;
  /**
   * The unanswered requests by id. The gap between the oldest and the newest id has no fixed limit. It cannot grow forever, though, because
   * a request that stays unanswered for too long ends the connection.
   */
  readonly #inFlight = new Ring<SentRequest<Owner>>(0);
  #bytesInFlight = 0;
  /** The owners of the requests that wait for a change, by id. */
  readonly #waiting = new Map<number, Owner>();
  /** Starts the time limit of the next step. Only set while the client connects. */
  #onStep: (() => void) | undefined;
  readonly #ending = new AbortController();
  #connection: Connection | undefined;
  #timer: Timer | undefined;
  /** When the oldest request was last answered, or a part of a large frame has arrived. */
  #progressAt = -Infinity;
  /** When the last frame has arrived. */
  #frameAt = -Infinity;
  /** When a ping was last asked for, and when one was last answered. */
  #pingedAt = -Infinity;
  #aliveAt = -Infinity;
  /** The reason why the connection has ended. */
  #reason: RaftError | undefined;
  /** Ends the wait for the first frame of the node. */
  #onIntroduced: () => void = () => undefined;

  constructor(events: ConnectionEvents<Owner>, clock: Clock, attemptTimeoutMs: number) {
    this.#events = events;
    this.#clock = clock;
    this.#attemptTimeoutMs = attemptTimeoutMs;
  }

  /**
   * Connects to the node, and waits until it has said to which cluster it belongs. If this fails, it rejects with the reason and
   * does not call `onLost`.
   *
   * Each step has its own time limit. A node to which many clients connect at once needs time, and a new attempt would have to start from
   * the beginning.
   */
  async open(link: ClientLink, route: Route, signal?: AbortSignal): Promise<void> {
    using attempt = new Scope(lateTimers(this.#clock), signal).endAfter(route.firstStepMs);
    this.#onStep = () => void attempt.endAfter(route.stepMs);
    const introduced = new Promise<void>((resolve) => (this.#onIntroduced = resolve));
    const stopWatching = onAbort(attempt.signal, this.#onIntroduced);
    const { address, leader } = route;
    try {
      const connection = await link.connect(address, this, attempt.signal, leader?.id);
      this.#onStep();
      if (!this.ended && !attempt.hasEnded) await introduced;
      if (!this.ended && !attempt.hasEnded) {
        this.#connection = connection;
        return;
      }
      connection.close();
      const text = `the connection to ${address} was closed while it was being opened`;
      throw this.#reason ?? new RaftError("RAFT_CONNECTION_LOST", text);
    } catch (cause) {
      const late = `no connection to ${address} within ${attempt.timeoutMs} ms`;
      const code = attempt.hasEnded || !isRaftError(cause) ? "RAFT_CONNECTION_LOST" : cause.code;
      throw new RaftError(code, attempt.hasEnded ? late : messageOf(cause), { cause });
    } finally {
      this.#onStep = undefined;
      stopWatching();
    }
  }

  /** Aborts when the connection has ended. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  get ended(): boolean {
    return this.#reason !== undefined;
  }

  get isOpen(): boolean {
    return this.#connection !== undefined && !this.ended;
  }

  /** The time since which the node has been silent while a request is in flight. `undefined` if no request is in flight. */
  get silentSince(): number | undefined {
    const oldest = this.#inFlight.get(this.#inFlight.lowest);
    return oldest && Math.max(oldest.sentAt, this.#progressAt, this.#frameAt);
  }

  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** Owners of the unanswered requests: first those that wait, then the others in the order of sending. */
  get unanswered(): Owner[] {
    const inFlight = Array.from(this.#inFlight.entries(), ([, { owner }]) => owner);
    return [...this.#waiting.values(), ...inFlight];
  }

  /** Returns the id of the owner's request if it is in flight and large, so that it may still wait for its turn on the node. */
  idOfLarge(owner: Owner): number | undefined {
    for (const [id, sent] of this.#inFlight.entries())
      if (sent.owner === owner && sent.bytes >= LARGE_BYTES) return id;
    return undefined;
  }

  /** Returns whether the node has answered a ping since this time. */
  wasAliveAfter(time: number): boolean {
    return this.#aliveAt > time;
  }

  send(outgoing: readonly OutgoingRequest<Owner>[]): void {
    const sentAt = this.#clock.now();
    const frames = encodeRequests(outgoing, this.#inFlight.end);
    for (const { owner, body } of outgoing) {
      const bytes = bodyBytes(body);
      this.#inFlight.set(this.#inFlight.end, new SentRequest(owner, sentAt, bytes));
      this.#bytesInFlight += bytes;
    }
    if (this.#timer === undefined) this.#checkProgressIn(this.#attemptTimeoutMs / 2);
    for (const frame of frames) this.#connection?.send(frame);
  }

  /** Closes the connection and passes the unanswered requests to `onLost`. Can be called more than once. */
  close(reason: RaftError): void {
    if (this.ended) return;
    this.#reason = reason;
    this.#ending.abort(reason);
    this.#onIntroduced();
    this.#timer?.cancel();
    this.#connection?.close();
    // Without an open connection, `open` rejects instead.
    if (this.#connection === undefined) return;
    this.#events.onLost(this.unanswered, reason);
  }

  /** Records that the node has answered a ping. */
  onAlive(): void {
    this.#aliveAt = this.#clock.now();
  }

  onProgress(): void {
    this.#onStep?.();
    this.#progressAt = this.#clock.now();
  }

  onFrame(frame: Uint8Array): void {
    if (this.ended) return;
    const oldest = this.#inFlight.lowest;
    this.#frameAt = this.#clock.now();
    let isAnswer = false;
    try {
      for (const response of decodeResponses(frame)) {
        if (response.type === "cluster") this.#introduce(response);
        else if (response.type === "timeline") this.#events.onTimeline?.(response);
        else if (response.type === "waiting") this.#onWaiting(response.ids);
        else this.#deliver(response);
        if (this.ended) return;
        isAnswer ||= response.type !== "cluster" && response.type !== "timeline";
      }
    } catch (cause) {
      this.close(new RaftError("RAFT_BAD_FRAME", messageOf(cause), { cause }));
      return;
    }
    if (this.#inFlight.lowest > oldest) this.#progressAt = this.#frameAt;
    if (isAnswer) this.#events.onFrameEnd();
  }

  onClose(error: Error | undefined): void {
    const reason = error === undefined ? "the connection was closed" : messageOf(error);
    this.close(new RaftError("RAFT_CONNECTION_LOST", reason, { cause: error }));
  }

  #introduce(cluster: ClusterInfo): void {
    const refusal = this.#events.onCluster(cluster);
    if (refusal === undefined) this.#onIntroduced();
    else this.close(refusal);
  }

  #deliver(response: ClientResponse): void {
    const { id } = response;
    const waiting = this.#waiting.size === 0 ? undefined : this.#waiting.get(id);
    if (waiting !== undefined) {
      this.#events.onResponse(waiting, response);
      this.#waiting.delete(id);
      return;
    }
    const found = this.#find(id);
    this.#events.onResponse(found.owner, response);
    this.#inFlight.delete(id);
    this.#bytesInFlight -= found.bytes;
  }

  #onWaiting(ids: readonly number[]): void {
    for (const id of ids) {
      const { owner, bytes } = this.#find(id);
      this.#inFlight.delete(id);
      this.#bytesInFlight -= bytes;
      this.#waiting.set(id, owner);
      this.#events.onWaiting?.(owner, id);
    }
  }

  #find(id: number): SentRequest<Owner> {
    const found = this.#inFlight.get(id);
    if (found !== undefined) return found;
    throw new TypeError(`received a response to the unknown request ${id}`);
  }

  #checkProgressIn(delayMs: number): void {
    this.#timer = lateTimers(this.#clock).setTimer(delayMs, () => this.#checkProgress());
  }

  #checkProgress(): void {
    this.#timer = undefined;
    const oldest = this.#inFlight.get(this.#inFlight.lowest);
    if (this.ended || (oldest === undefined && this.#waiting.size === 0)) return;
    const now = this.#clock.now();
    const timeoutMs = this.#attemptTimeoutMs + Math.floor((oldest?.bytes ?? 0) / BYTES_PER_MS);
    const excusedAt = Math.min(
      this.#aliveAt,
      (oldest?.sentAt ?? now) + MAX_TIMEOUT_FACTOR * timeoutMs,
    );
    const silentMs = now - Math.max(oldest?.sentAt ?? -Infinity, this.#progressAt, excusedAt);
    const pingAfterMs = this.#attemptTimeoutMs / 2;
    const uncheckedMs = Math.max(silentMs, this.#waiting.size > 0 ? now - this.#pingedAt : 0);
    if (uncheckedMs < pingAfterMs) return this.#checkProgressIn(pingAfterMs - uncheckedMs);
    if (oldest !== undefined && silentMs >= timeoutMs)
      return this.close(new RaftError("RAFT_TIMEOUT", `no answer within ${timeoutMs} ms`));
    this.#checkProgressIn(Math.min(pingAfterMs, oldest ? timeoutMs - silentMs : Infinity));
    this.#pingedAt = now;
    this.#events.onSilence?.();
  }
}

/**
 * Returns timers that fire only after pending input has been read. After a pause of this process, normal timers would fire before the
 * client sees the answers that have arrived meanwhile.
 */
export function lateTimers(clock: Clock): Pick<Clock, "setTimer"> {
  return {
    setTimer(delayMs, callback) {
      let isCancelled = false;
      const run = (): void => (isCancelled ? undefined : callback());
      const timer = clock.setTimer(delayMs, () => clock.defer(run));
      const cancel = (): void => {
        isCancelled = true;
        timer.cancel();
      };
      return { cancel };
    },
  };
}
