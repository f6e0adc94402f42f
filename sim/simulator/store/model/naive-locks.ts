/** A simple but slow model of leases and locks: arrays, which each command searches from the beginning. */

import { STORE_BOUNDS, type StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { Sender } from "../../../../src/store/protocol/commands.ts";
import type { GrantLeaseCommand } from "../../../../src/store/leases/protocol.ts";
import type {
  AcquireCommand,
  RequestId,
  RequestState,
} from "../../../../src/store/locks/protocol.ts";
import type { Moment } from "../../../../src/store/state/moment.ts";

interface NaiveLease {
  readonly id: number;
  readonly ttlMs: number;
  /** The process that holds the lease. */
  readonly process: string;
  readonly owner: Sender | undefined;
  renewedAt: number;
  /** All lower numbers of requests count as used. */
  lowest: number;
  readonly used: Set<number>;
}

interface NaiveRequest extends RequestId {
  readonly mode: AcquireCommand["mode"];
  readonly index: number;
  since: number;
  token: number | undefined;
}

export class NaiveLocks {
  bounds: StoreBounds = STORE_BOUNDS;
  leases: NaiveLease[] = [];
  tokenFloor = 0;
  #countedAt = 0;
  /** In order of arrival. */
  requests: NaiveRequest[] = [];
  readonly #permits = new Map<string, number | undefined>();

  clone(): NaiveLocks {
    const copy = new NaiveLocks();
    copy.tokenFloor = this.tokenFloor;
    copy.leases = this.leases.map((lease) => ({ ...lease, used: new Set(lease.used) }));
    copy.requests = this.requests.map((request) => ({ ...request }));
    for (const [name, permits] of this.#permits) copy.#permits.set(name, permits);
    return copy;
  }

  grant(
    { ttlMs, host, process }: GrantLeaseCommand,
    { index, time }: Moment,
    owner?: Sender,
  ): void {
    const lease = { id: index, ttlMs, process: process === 0 ? host : `${process}@${host}`, owner };
    this.leases.push({ ...lease, renewedAt: time, lowest: 1, used: new Set() });
  }

  renew(id: number, lowestRequest: number, { time }: Moment): void {
    const lease = this.leases.find((each) => each.id === id);
    if (lease === undefined) return;
    lease.renewedAt = time;
    lease.lowest = Math.max(lease.lowest, lowestRequest);
  }

  isAlive(id: number, time: number): boolean {
    return this.leases.some((each) => each.id === id && time <= each.renewedAt + each.ttlMs);
  }

  /** Ends all leases that were not renewed in time, whatever it costs. */
  expire(moment: Moment): void {
    this.#keepLeases(({ id }) => this.isAlive(id, moment.time), moment);
  }

  end(id: number, moment: Moment): void {
    this.#keepLeases((lease) => lease.id !== id, moment);
  }

  /** Uses the number of a request. */
  useNumber(lease: number, request: number): "ok" | "lost" | "refused" {
    const found = this.leases.find((each) => each.id === lease);
    if (found === undefined) return "lost";
    if (request < found.lowest || found.used.has(request)) return "refused";
    found.used.add(request);
    const afterGaps = [...found.used].filter(
      (each) => each > found.lowest && !found.used.has(each - 1),
    );
    if (afterGaps.length > this.bounds.leaseGaps) found.lowest = Math.min(...afterGaps);
    return "ok";
  }

  /** `isFull`: whether nothing more can belong to the lease. */
  acquire(command: AcquireCommand, moment: Moment, isFull: boolean = false): RequestState {
    const { name, lease, request, mode, permits, wait } = command;
    const status = this.useNumber(lease, request);
    const known = this.state(command);
    if (status === "refused" && known.status !== "gone") return known;
    if (status !== "ok") return { status };
    if (isFull) return { status: "overloaded" };
    if (mode === "read") this.#permits.set(name, permits);
    const { index, time: since } = moment;
    this.requests.push({ name, lease, request, mode, index, since, token: undefined });
    this.grantLocks(moment);
    const waiters = this.requests.filter((each) => each.name === name && each.token === undefined);
    const mayWait = wait && waiters.length <= this.bounds.lockWaiters;
    if (mayWait || this.state(command).status !== "waiting") return this.state(command);
    this.requests.pop();
    return { status: wait ? "overloaded" : "taken" };
  }

  release(id: RequestId, moment: Moment): void {
    this.useNumber(id.lease, id.request);
    this.requests = this.requests.filter((each) => each !== this.#find(id));
    this.grantLocks(moment);
  }

  state(id: RequestId): RequestState {
    const found = this.#find(id);
    if (found === undefined) return { status: "gone" };
    const { token } = found;
    return token === undefined ? { status: "waiting" } : { status: "granted", token };
  }

  #find({ name, lease, request }: RequestId): NaiveRequest | undefined {
    return this.requests.find(
      (each) => each.name === name && each.lease === lease && each.request === request,
    );
  }

  #keepLeases(isKept: (lease: NaiveLease) => boolean, moment: Moment): void {
    this.leases = this.leases.filter(isKept);
    this.requests = this.requests.filter((each) =>
      this.leases.some((lease) => lease.id === each.lease),
    );
    this.grantLocks(moment);
  }

  #tokenAt(index: number): number {
    if (index > this.tokenFloor) return index;
    if (index !== this.#countedAt) this.tokenFloor += 1;
    this.#countedAt = index;
    return this.tokenFloor;
  }

  grantLocks({ index, time }: Moment): void {
    for (const request of this.requests) {
      const others = this.requests.filter((each) => each.name === request.name);
      const holders = others.filter((each) => each.token !== undefined);
      const isFirst = others.find((each) => each.token === undefined) === request;
      const canShare =
        request.mode === "read" &&
        holders.every((holder) => holder.mode === "read") &&
        holders.length < (this.#permits.get(request.name) ?? Infinity);
      if (!isFirst || !this.isAlive(request.lease, time) || (holders.length > 0 && !canShare))
        continue;
      request.token = holders[0]?.token ?? this.#tokenAt(index);
      request.since = time;
    }
  }
}
