/**
 * The queues in which the calls of a client wait, and their limits.
 *
 * During an overload, the client refuses the calls that have waited too long in its queues. Each request tells the node how long it may wait there.
 */

import { rejection, type RaftError } from "../errors.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import { URGENT } from "../protocol/requests.ts";
import { atLimit, BOUNDS, type Bounds } from "../util/bounds.ts";
import { LinkedQueue } from "../util/linked-queue.ts";
import { QUEUE_TIMEOUT_PART, Shedder } from "../util/load-shedding.ts";
import { isVital, laneOf, Operation } from "./operation.ts";
import type { OperationRequest, RequestOwner } from "./operation.ts";
import type { ClientSettings } from "./options.ts";

/** The queue and the limits for one kind of call. */
export class Lane {
  readonly limits: Pick<ClientSettings, "maxPending" | "maxInFlight">;
  readonly queue: LinkedQueue<Operation> = new LinkedQueue();
  /** Number of unsettled calls. */
  pending = 0;
  /** Number of sent requests that the node has neither answered nor reported as waiting. */
  inFlight = 0;
  /** While this timer is running, the lane sends nothing. */
  pause: Timer | undefined = undefined;
  /** The error of all calls for which the lane has no room. */
  full: RaftError | undefined = undefined;

  constructor(limits: Lane["limits"]) {
    this.limits = limits;
  }
}

export class Lanes {
  readonly urgent: Lane;
  readonly calls: Lane;
  readonly polls: Lane;
  readonly waiters: Lane;
  /** The lanes in the order in which they send. */
  readonly all: readonly Lane[];
  /** Whether the node has served or shed a call in the current frame. */
  hasServed = false;
  /** `undefined` until the connected node has served a call, so that the wait for a leader does not count as an overload. */
  #shedder: Shedder | undefined;
  readonly #clock: Clock;
  readonly #bounds: Bounds;

  constructor(settings: ClientSettings, bounds: Bounds) {
    const { waitingQueries: maxPending, othersInFlight } = bounds;
    this.#bounds = bounds;
    this.#clock = settings.clock;
    this.urgent = new Lane({ maxPending: BOUNDS.waitingQueries, maxInFlight: othersInFlight });
    this.calls = new Lane(settings);
    this.polls = new Lane({ maxPending, maxInFlight: othersInFlight });
    const maxInFlight = Math.min(settings.maxInFlight, othersInFlight);
    this.waiters = new Lane({ maxPending, maxInFlight });
    this.all = [this.urgent, this.calls, this.polls, this.waiters];
  }

  /** Returns the error for a new call if its lane has no room. */
  refusalOf(request: OperationRequest): RaftError | undefined {
    const lane = this[laneOf(request)];
    const { pending, queue } = lane;
    const { maxPending } = lane.limits;
    const reserve = lane === this.calls && isVital(request) ? this.#bounds.waitingQueries : 0;
    if (!atLimit("maxPending", pending >= maxPending + reserve)) return undefined;
    const now = this.#clock.now();
    if (!isVital(request)) this.#shedder?.onRefused(queue.first ?? { since: now }, now);
    lane.full ??= rejection(
      "RAFT_OVERLOADED",
      `the client already has ${maxPending} unfinished calls`,
    );
    return lane.full;
  }

  enqueue(operation: Operation): void {
    this[operation.lane].queue.add(operation);
  }

  freePlace(owner: RequestOwner): void {
    if (!(owner instanceof Operation) || !owner.hasPlace) return;
    owner.hasPlace = false;
    this[owner.lane].inFlight -= owner.weight;
  }

  /** Handles the end of the connection. Its unsettled calls return to the front of their queues. */
  onLost(again: readonly Operation[]): void {
    this.#shedder = undefined;
    this.hasServed = false;
    for (const lane of this.all)
      lane.queue.addFirst(again.filter((call) => this[call.lane] === lane));
  }

  /** Refuses the calls that have waited too long. It spares calls that were sent before, because they may have taken effect. */
  shed(unsettled: () => readonly Operation[], refuse: (call: Operation) => void): void {
    const now = this.#clock.now();
    this.hasServed = false;
    if (this.#shedder === undefined) for (const call of unsettled()) call.since = now;
    this.#shedder ??= new Shedder();
    this.#shedder.search(now, (isLate) => {
      for (const call of [...this.calls.queue, ...this.waiters.queue])
        if (call.lastError === undefined && !call.maybeApplied && isLate(call)) refuse(call);
    });
  }

  /** Records that the node has refused a call which has waited too long. */
  onShed(operation: Operation): void {
    this.#shedder?.onRefused(operation, this.#clock.now());
  }

  /** Returns the time in milliseconds for which a call may wait on the node. */
  queueTimeoutOf(call: Operation, now: number): number {
    if (isVital(call.request)) return call.lane === "urgent" ? URGENT : Infinity;
    return Math.min(
      QUEUE_TIMEOUT_PART * (call.deadline - now),
      this.#shedder?.limitMs(call) ?? Infinity,
    );
  }
}
