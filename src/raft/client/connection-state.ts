/** All that the dispatcher knows about one connection. Each attempt to connect gets a new object, so nothing must be reset. */

import { encode } from "../codec/msgpack.ts";
import type { RaftError } from "../errors.ts";
import type { RequestBody } from "../protocol/requests.ts";
import { MAX_ITEMS_PER_FRAME } from "../protocol/responses.ts";
import type { ClientConnection, OutgoingRequest } from "./connection.ts";
import type { TimelineCheck } from "./known-cluster.ts";
import type { RequestOwner } from "./operation.ts";
import type { NextLeaderWatch } from "./next-leader.ts";

/**
 * A command that tests whether a node only lags or has lost data. It has no effect, because it closes session 1, which never exists. Unlike
 * a read, it is refused at once by a node that is not the leader.
 */
const PROBE: RequestBody = {
  type: "propose",
  command: { type: "close", sessionKey: 0n, sessionId: 1 },
};

export class ConnectionState {
  readonly connection: ClientConnection<RequestOwner>;
  readonly check: TimelineCheck;
  readonly watch: NextLeaderWatch;
  /** The reason why the node must not receive commands and queries. */
  mismatch: RaftError | undefined;
  takesExactQueries = false;
  /** The error that makes the client move to another node once the current frame has been handled. */
  moveReason: RaftError | undefined;
  /** The ids of requests that still wait on the node, although their calls have ended. */
  readonly abandoned: number[] = [];
  /** Records whether a ping or a rollback check is in flight. Only one of each is sent at a time. */
  readonly #unanswered = new Set<"ping" | "check">();
  #isBusy = false;

  constructor(
    connection: ClientConnection<RequestOwner>,
    check: TimelineCheck,
    watch: NextLeaderWatch,
  ) {
    this.connection = connection;
    this.check = check;
    this.watch = watch;
  }

  send(outgoing: readonly OutgoingRequest<RequestOwner>[]): void {
    this.connection.send(outgoing);
    this.watch.onSent();
  }

  /** Sends a ping, unless one is in flight. */
  ping(body: RequestBody): void {
    if (this.#begin("ping")) this.send([{ owner: "ping", body }]);
  }

  /** Returns the request that checks for a rollback, or `undefined` if such a request is already in flight. */
  probe(): OutgoingRequest<RequestOwner> | undefined {
    return this.#begin("check") ? { owner: "check", body: PROBE } : undefined;
  }

  onAnswer(owner: "ping" | "check"): void {
    this.#unanswered.delete(owner);
  }

  /** Returns requests that cancel the `abandoned` requests, and empties that list. */
  takeCancellations(): OutgoingRequest<RequestOwner>[] {
    const requests: OutgoingRequest<RequestOwner>[] = [];
    while (this.abandoned.length > 0) {
      const query = encode(this.abandoned.splice(0, MAX_ITEMS_PER_FRAME));
      requests.push({ owner: "cancel", body: { type: "cancel", query } });
    }
    return requests;
  }

  onBusy(): void {
    this.#isBusy = true;
  }

  /** Returns whether a response has reported a busy node since the last call. */
  takeBusy(): boolean {
    const wasBusy = this.#isBusy;
    this.#isBusy = false;
    return wasBusy;
  }

  #begin(owner: "ping" | "check"): boolean {
    if (this.#unanswered.has(owner)) return false;
    this.#unanswered.add(owner);
    return true;
  }
}
