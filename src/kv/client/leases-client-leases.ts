/** All leases of a client: the one to which its locks, elections and registrations belong, and those that the caller has requested. */

import { hostname } from "node:os";
import { callRules } from "../../client/calls.ts";
import type { CallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, rejection } from "../../errors.ts";
import type { Clock } from "../../interfaces/clock.ts";
import { checkOptions } from "../../util/check-options.ts";
import { leaseTtlRule } from "../protocol/leases.ts";
import { isTemporary, unlessAborted } from "./call-limit.ts";
import type { CallLimit } from "./call-limit.ts";
import { ClientLease } from "./leases.ts";
import type { LeaseCalls, LeaseUse } from "./leases.ts";

/** A lease that the client renews until it is released. */
export interface KvLease extends AsyncDisposable {
  /** Log index of the grant. It identifies the lease. */
  readonly id: LogIndex;
  /**
   * Aborts if the lease is lost, because it could not be renewed for 90 % of its TTL or the client was closed. The reason is a
   * `RaftError` with the code `RAFT_LOST`.
   */
  readonly signal: AbortSignal;
  /**
   * Ends the lease and deletes its keys. Resolves when this has happened, or at once if the lease is lost. Can be called more than
   * once, and never rejects.
   */
  release(): Promise<void>;
}

/** The settings of a client for leases and everything that belongs to them. */
export interface LeaseSettings {
  readonly clock: Clock;
  /** Default time limit of a call in milliseconds. */
  readonly timeoutMs: number;
  /** TTL of the client's own lease in milliseconds. */
  readonly leaseTtlMs: number;
}

/** Options for `grantLease`. */
export interface GrantLeaseOptions extends CallOptions {
  /**
   * Time in milliseconds after which the lease ends if the process dies, from 2,000 up to 24 hours. The client renews the lease
   * whenever a third of this time has passed. Default 15,000.
   */
  readonly ttlMs?: number | undefined;
}

/** Default TTL of a lease in milliseconds. */
export const DEFAULT_TTL_MS = 15_000;

/** Maximum time in milliseconds that `close` waits for the members. */
const CLOSE_MS = 2000;

export class ClientLeases {
  readonly settings: LeaseSettings;
  readonly #calls: LeaseCalls;
  readonly #closing = new AbortController();
  readonly #granted = new Set<ClientLease>();
  /** The lease of the client itself. */
  #own: ClientLease | undefined;
  #opening: Promise<ClientLease> | undefined;
  #closed: Promise<void> | undefined;

  constructor(calls: LeaseCalls, settings: LeaseSettings) {
    this.#calls = calls;
    this.settings = settings;
  }

  /** Aborts when the client is closed, with the error for all calls that have not finished. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /**
   * Returns whether a call that waits for the cluster should try again after this error. If no member has ever answered, the addresses may be
   * wrong.
   */
  mayRetry(error: unknown): boolean {
    return isTemporary(error) && this.#calls.hasAnswered;
  }

  /** Returns the lease of the client. Creates one if there is none, or if it is lost or about to end. */
  async own(limit: CallLimit): Promise<ClientLease> {
    for (;;) {
      if (this.#own?.isReusable() === true) return this.#own;
      this.#opening ??= this.#open();
      limit.explain("the cluster has not answered");
      try {
        const lease = await unlessAborted(this.#opening, limit.signal);
        limit.explain("");
        return lease;
      } catch (error) {
        // An earlier call may have started the request. Then this call can still have time.
        const hasTime = limit.timeoutMs !== undefined && !limit.signal.aborted;
        if (!hasTime || !isRaftError(error, "RAFT_TIMEOUT")) throw error;
      }
    }
  }

  /** Creates a lease for the caller. */
  async grant(options: GrantLeaseOptions): Promise<KvLease> {
    checkOptions(options, { ...callRules, ttlMs: leaseTtlRule });
    const lease = await this.#grant(options.ttlMs ?? DEFAULT_TTL_MS, options);
    return new LeaseHandle(lease, () => this.#release(lease));
  }

  /** Aborts the signals of all leases and locks, then ends the leases. Can be called more than once, and never rejects. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#closing.abort(rejection("RAFT_STOPPED", "the client was closed"));
    const leases = [...this.#granted].filter((lease) => !lease.isLost());
    for (const lease of leases) lease.lose("the client was closed");
    await Promise.allSettled(leases.map(({ id }) => this.#calls.end(id, { timeoutMs: CLOSE_MS })));
  }

  async #open(): Promise<ClientLease> {
    try {
      this.#own = await this.#grant(this.settings.leaseTtlMs, {});
      return this.#own;
    } finally {
      this.#opening = undefined;
    }
  }

  async #grant(ttlMs: number, options: CallOptions): Promise<ClientLease> {
    const { clock } = this.settings;
    const { signal, timeoutMs = this.settings.timeoutMs } = options;
    const holder = { ttlMs, host: hostname(), process: process.pid };
    const deadline = clock.now() + timeoutMs;
    for (let sentAt = clock.now(); sentAt < deadline; sentAt = clock.now()) {
      this.closing.throwIfAborted();
      const id = await this.#calls.grant(holder, { signal, timeoutMs: deadline - sentAt });
      const lease = new ClientLease(this.#calls, clock, id, ttlMs, sentAt);
      // If the answer is late, the lease may have ended.
      if (lease.isLost() || this.closing.aborted) continue;
      for (const each of this.#granted) if (each.isLost()) this.#granted.delete(each);
      this.#granted.add(lease);
      return lease;
    }
    throw rejection("RAFT_TIMEOUT", `no lease within ${timeoutMs} ms`);
  }

  async #release(lease: ClientLease): Promise<void> {
    await lease.insist(() => this.#calls.end(lease.id, {}));
    this.#granted.delete(lease);
  }
}

class LeaseHandle implements KvLease {
  readonly id: LogIndex;
  readonly signal: AbortSignal;
  readonly #use: LeaseUse;
  readonly #end: () => Promise<void>;
  #released: Promise<void> | undefined;

  constructor(lease: ClientLease, end: () => Promise<void>) {
    this.#use = lease.use();
    this.#end = end;
    this.id = lease.id;
    this.signal = this.#use.signal;
  }

  release(): Promise<void> {
    if (this.#released === undefined) {
      this.#use.end();
      this.#released = this.#end();
    }
    return this.#released;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}
