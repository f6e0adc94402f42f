/** The client's side of a lease: it is renewed while it is in use, and counts as lost if that fails for too long. */

import type { CallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { RaftError } from "../../errors.ts";
import type { Clock, Timer } from "../../interfaces/clock.ts";
import { onAbort } from "../../util/abort.ts";
import type { GrantLeaseCommand } from "../protocol/leases.ts";
import { pause, unlessAborted } from "./call-limit.ts";

/** A lease that a client requests. */
export type NewLease = Omit<GrantLeaseCommand, "type" | "wallTime">;

/** The calls for leases. They settle within their time limit, and soon after their signal has aborted. */
export interface LeaseCalls {
  /** Changes if the cluster is replaced or rolled back. */
  readonly timeline: string;
  /** Whether any member has ever answered. */
  readonly hasAnswered: boolean;
  /** Returns the id of a new lease. */
  grant(lease: NewLease, options: CallOptions): Promise<LogIndex>;
  /** Returns false if the lease has ended. */
  renew(lease: LogIndex, lowestRequest: number, options: CallOptions): Promise<boolean>;
  end(lease: LogIndex, options: CallOptions): Promise<void>;
}

/** Parts of the TTL, counted from the moment at which the last successful renewal was sent. */
const RENEWED_AFTER: number = 1 / 3;
/** The rest is for clocks of different speeds, and for the holder to stop. */
const LOST_AFTER = 0.9;

/** An unused lease is not renewed. After this part of the TTL, the first renewal for a new use could come too late. */
const REUSED_UNTIL = 0.5;

/** Part of the TTL between a failed renewal and the next one. */
const RETRIED_AFTER = 0.05;

/** Time in milliseconds between a failed call for something that belongs to the lease and the next one. */
const RETRY_MS = 1000;

const ENDED =
  "the cluster has ended the lease of this client, because it was not renewed in time or an operator has taken a lock away";

/** The use of a lease. */
export interface LeaseUse {
  /** Aborts if the lease is lost while it is used. The reason is a `RAFT_LOST` error. */
  readonly signal: AbortSignal;
  /** Must be called once. */
  end(): void;
}

export class ClientLease {
  readonly id: LogIndex;
  readonly requests: RequestNumbers = new RequestNumbers();
  readonly #calls: LeaseCalls;
  readonly #clock: Clock;
  readonly #ttlMs: number;
  /**
   * The timeline in which the lease was granted. In another one, the same id can belong to another client, or the lease can lack locks,
   * because the cluster was restored from a backup.
   */
  readonly #timeline: string;
  readonly #ending = new AbortController();
  /** When the last successful renewal was sent, in milliseconds of the clock. */
  #renewedAt: number;
  /** When the next renewal is due. */
  #renewAt: number;
  #isRenewing = false;
  /** Number of uses. Without any, there are neither renewals nor timers. */
  #uses = 0;
  #timers: readonly Timer[] = [];

  /** `grantedAt`: when the request for the lease was sent, in milliseconds of the clock. */
  constructor(calls: LeaseCalls, clock: Clock, id: LogIndex, ttlMs: number, grantedAt: number) {
    this.#calls = calls;
    this.#clock = clock;
    this.id = id;
    this.#ttlMs = ttlMs;
    this.#timeline = calls.timeline;
    this.#renewedAt = grantedAt;
    this.#renewAt = grantedAt + RENEWED_AFTER * ttlMs;
  }

  /** Returns whether the lease is lost. It looks at the clock, because a blocked event loop delays timers and signals. */
  isLost(): boolean {
    if (this.#ending.signal.aborted) return true;
    if (this.#isReplaced)
      this.lose("the cluster that this client has used was replaced or rolled back");
    else if (this.#clock.now() < this.#renewedAt + LOST_AFTER * this.#ttlMs) return false;
    else this.lose("this process was blocked, or did not reach the cluster for too long");
    return true;
  }

  /** Returns whether something new can belong to the lease: it is not lost, and there is enough time to renew it. */
  isReusable(): boolean {
    const isFresh = this.#clock.now() < this.#renewedAt + REUSED_UNTIL * this.#ttlMs;
    return !this.isLost() && (this.#uses > 0 || isFresh);
  }

  get #isReplaced(): boolean {
    return this.#calls.timeline !== this.#timeline;
  }

  /** Tells all users that the lease is lost. Does nothing if it was lost before. By default, the cluster has ended it. */
  lose(reason: string = ENDED): void {
    this.#setTimers([]);
    this.#ending.abort(new RaftError("RAFT_LOST", reason));
  }

  /** Keeps the lease until the use ends. */
  use(): LeaseUse {
    const ending = new AbortController();
    const lost = this.#ending.signal;
    const onLost = (): void => ending.abort(lost.reason);
    const ignore = onAbort(lost, onLost);
    if (this.isLost()) onLost();
    this.#uses += 1;
    if (this.#uses === 1) this.#schedule();
    return {
      signal: ending.signal,
      end: () => {
        ignore();
        this.#uses -= 1;
        if (this.#uses === 0) this.#setTimers([]);
      },
    };
  }

  /**
   * Repeats a call until it succeeds, and returns its value. Returns `undefined` if the lease is lost. Never rejects. If the lease is lost
   * already, makes the call only once and does not wait for it: the members may still have the lease. The signal of the call aborts when
   * the lease is lost. Makes no call if the timeline has changed, and no further one if `isWanted` returns false
   * after a failure.
   */
  async insist<Value>(
    call: (signal: AbortSignal) => Promise<Value>,
    isWanted: () => boolean = () => true,
  ): Promise<Value | undefined> {
    if (this.#isReplaced) return undefined;
    const use = this.use();
    try {
      for (;;) {
        try {
          return await unlessAborted(call(use.signal), use.signal);
        } catch {
          if (this.isLost() || !isWanted()) return undefined;
          await pause(this.#clock, RETRY_MS, use.signal);
        }
      }
    } finally {
      use.end();
    }
  }

  #schedule(): void {
    if (this.#uses === 0 || this.isLost()) return;
    const now = this.#clock.now();
    // Whole milliseconds, because the time could otherwise be too short by a rounding error.
    const remainingMs = Math.ceil(this.#renewedAt + LOST_AFTER * this.#ttlMs - now);
    const lost = this.#clock.setTimer(remainingMs, () =>
      // After a pause of this process, timers run before the client reads what has arrived meanwhile. So the check comes later.
      this.#clock.defer(() => this.#schedule()),
    );
    const due = this.#isRenewing
      ? []
      : [this.#clock.setTimer(this.#renewAt - now, () => void this.#renew())];
    this.#setTimers([lost, ...due]);
  }

  #setTimers(timers: readonly Timer[]): void {
    for (const timer of this.#timers) timer.cancel();
    this.#timers = timers;
  }

  async #renew(): Promise<void> {
    if (this.isLost()) return;
    this.#isRenewing = true;
    const sentAt = this.#clock.now();
    const { signal } = this.#ending;
    try {
      const isAlive = await this.#calls.renew(this.id, this.requests.lowest, { signal });
      if (!isAlive) this.lose();
      this.#renewedAt = sentAt;
      this.#renewAt = sentAt + RENEWED_AFTER * this.#ttlMs;
    } catch {
      this.#renewAt = this.#clock.now() + RETRIED_AFTER * this.#ttlMs;
    }
    this.#isRenewing = false;
    this.#schedule();
  }
}

/** The numbers of the requests that a client makes with a lease. */
class RequestNumbers {
  #next = 1;
  /** In ascending order. */
  readonly #open = new Set<number>();

  /** The lowest number for which an `acquire` may still arrive at the members. */
  get lowest(): number {
    const [lowest = this.#next] = this.#open;
    return lowest;
  }

  open(): number {
    const number = this.#next;
    this.#next += 1;
    this.#open.add(number);
    return number;
  }

  close(number: number): void {
    this.#open.delete(number);
  }
}
