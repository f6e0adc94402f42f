/** The leases of a client, and the keys that belong to them. */

import { hostname } from "node:os";
import { callRules, checkOptions, type Rules } from "../../../raft/util/check-options.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, RaftError, rejection, type RaftErrorCode } from "../../../raft/errors.ts";
import type { Clock, Timer } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import type { Applied } from "../../../raft/interfaces/results.ts";
import type { StoreCommand, ResultOf } from "../../protocol/commands.ts";
import { leaseTtlRule } from "../protocol.ts";
import type { StoredValue } from "../../protocol/values.ts";
import { callScope, type StoreCalls } from "../../client/calls.ts";
import { loopOf } from "../../client/event-loop.ts";
import { leasesOfHandles, writeFrom } from "../../keys/client/keys.ts";
import { pause, Scope } from "../../../raft/util/scope.ts";

/** A lease that the client renews until it is released. */
export interface Lease extends AsyncDisposable {
  /** Log index of the grant. It identifies the lease. */
  readonly id: LogIndex;
  /**
   * Aborts if the lease is lost, for example because it was revoked, it could not be renewed for 90 % of its TTL, or the client was closed.
   * The reason is a `RaftError` with the code `RAFT_OWNERSHIP_LOST`.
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
  /** Receives warnings about background work. */
  readonly logger?: Logger | undefined;
}

/** Options for `grantLease`. */
export interface GrantLeaseOptions extends CallOptions {
  /**
   * Time in milliseconds after which the lease ends if the process dies, from 2,000 up to 24 days. The client renews the lease
   * whenever a third of this time has passed. Default 15,000.
   */
  readonly ttlMs?: number | undefined;
}

/** Default TTL of a lease in milliseconds. */
export const DEFAULT_TTL_MS = 15_000;

/** Errors after which a call that waits for the cluster tries again. */
const TEMPORARY: ReadonlySet<RaftErrorCode> = new Set([
  "RAFT_LIMIT_REACHED",
  "RAFT_OWNERSHIP_LOST",
  "RAFT_OVERLOADED",
  "RAFT_SESSION_EXPIRED",
  "RAFT_TIMEOUT",
]);

/** Maximum time in milliseconds that `close` waits for the members. */
const CLOSE_MS = 2000;

/** Manages a client's leases: its own lease for locks, elections and registrations, and the leases from `grantLease`. */
export class ClientLeases {
  readonly settings: LeaseSettings;
  readonly calls: StoreCalls;
  readonly #closing: Scope;
  readonly #granted = new Set<ClientLease>();
  /** The lease of the client itself. */
  #own: ClientLease | undefined;
  #opening: Promise<ClientLease> | undefined;
  #closed: Promise<void> | undefined;

  constructor(calls: StoreCalls, settings: LeaseSettings) {
    this.calls = calls;
    this.settings = settings;
    this.#closing = new Scope(settings.clock);
  }

  /** Aborts when the client is closed. The abort reason is the error with which unfinished calls reject. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Returns the scope of a call, which also ends when the client is closed. A timeout's error message begins with `problem`. */
  scopeOf(options: CallOptions, problem: string = ""): Scope {
    const cause = (): string =>
      this.#opening === undefined ? "" : ": the cluster has not answered";
    const text = (timeoutMs: number): string => `${problem} within ${timeoutMs} ms${cause()}`;
    return callScope(this.settings.clock, options, text).endWith(this.#closing);
  }

  /**
   * Calls `work` repeatedly with a pause in between, for work that must restart after a lost lease. Stops when `work` returns true or
   * rejects, when `signal` aborts, or when the client is closed.
   */
  async repeat(
    signal: AbortSignal | undefined,
    work: (scope: Scope) => Promise<boolean>,
  ): Promise<void> {
    using scope = this.scopeOf({ signal });
    const once = () => this.calls.tracing.detach(() => work(scope));
    while (!scope.hasEnded && !(await once())) await scope.sleep(RETRY_MS);
  }

  /**
   * Awaits `call`, but resolves with `undefined` instead of rejecting if the scope has ended or the error is temporary. A temporary error
   * still rejects if no member has ever answered, because the addresses may be wrong.
   */
  async attempt<Value>(call: Promise<Value>, scope: Scope): Promise<Value | undefined> {
    try {
      return await call;
    } catch (error) {
      const isTemporary = isRaftError(error) && TEMPORARY.has(error.code);
      if (scope.hasEnded || (isTemporary && this.calls.hasAnswered)) return undefined;
      throw error;
    }
  }

  /**
   * Returns the client's own lease. Creates a new lease if the current one is missing, lost or about to end. The call waits until the scope
   * ends, or for the client's `timeoutMs` if the scope has no time limit.
   */
  async own(scope: Scope): Promise<ClientLease> {
    if (this.#own?.isReusable() === true) return this.#own;
    const { clock, timeoutMs } = this.settings;
    const deadline = clock.now() + timeoutMs;
    using limit = new Scope(clock, scope);
    for (;;) {
      try {
        return await limit.race((this.#opening ??= this.#open()));
      } catch (error) {
        // An earlier call may have started the request. Then this call can still have time.
        if (limit.hasEnded || !isRaftError(error, "RAFT_TIMEOUT")) throw error;
        if (scope.timeoutMs !== undefined) continue;
        if (clock.now() >= deadline) throw error;
        limit.endAfter(deadline - clock.now(), () => error);
      }
    }
  }

  /** Creates a lease for the caller. */
  async grant(options: GrantLeaseOptions): Promise<Lease> {
    checkOptions(options, { ...callRules, ttlMs: leaseTtlRule });
    const lease = await this.#grant(options.ttlMs ?? DEFAULT_TTL_MS, options);
    return new LeaseHandle(lease, () => this.#release(lease));
  }

  /** Aborts the signals of all leases and locks, then ends the leases. Can be called more than once, and never rejects. */
  close(): Promise<void> {
    if (this.#closed !== undefined) return this.#closed;
    // The listener of a signal may call this method again before `#close` returns.
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#closed = promise;
    resolve(this.#close());
    return promise;
  }

  async #close(): Promise<void> {
    this.#closing.end(rejection("RAFT_STOPPED", "the client was closed"));
    const leases = [...this.#granted].filter((lease) => lease.mayHold());
    for (const lease of leases) lease.lose("the client was closed");
    await Promise.allSettled(
      leases.map((lease) =>
        lease.call({ type: "end-lease", lease: lease.id }, { timeoutMs: CLOSE_MS }),
      ),
    );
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
    const command = { type: "grant-lease", ttlMs, host: hostname(), process: process.pid } as const;
    const deadline = clock.now() + timeoutMs;
    for (let sentAt = clock.now(); sentAt < deadline; sentAt = clock.now()) {
      this.closing.throwIfAborted();
      const { index: id } = await this.calls.call(command, {
        signal,
        timeoutMs: deadline - sentAt,
      });
      const lease = new ClientLease(this, id, ttlMs, sentAt);
      // If the answer is late, the lease may have ended.
      if (lease.isLost() || this.closing.aborted) continue;
      for (const each of this.#granted) if (each.isLost()) this.#granted.delete(each);
      this.#granted.add(lease);
      return lease;
    }
    throw rejection("RAFT_TIMEOUT", `no lease within ${timeoutMs} ms`);
  }

  async #release(lease: ClientLease): Promise<void> {
    await lease.insist(() => lease.call({ type: "end-lease", lease: lease.id }));
    this.#granted.delete(lease);
  }
}

class LeaseHandle implements Lease {
  readonly id: LogIndex;
  readonly signal: AbortSignal;
  readonly #use: LeaseUse;
  readonly #end: () => Promise<void>;
  #released: Promise<void> | undefined;

  constructor(lease: ClientLease, end: () => Promise<void>) {
    this.#use = lease.use();
    this.#end = end;
    this.id = lease.id;
    this.signal = this.#use.scope.signal;
    leasesOfHandles.set(this, lease);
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

/** Fraction of the TTL after which a lease is renewed, counted from when the last successful renewal was sent. */
const RENEWED_AFTER: number = 1 / 3;
/** Fraction of the TTL after which a lease counts as lost. The remainder allows for clock drift and gives the holder time to stop. */
const LOST_AFTER = 0.9;

/**
 * Fraction of the TTL after which a renewal could come too late if the process blocks. An unused lease is not renewed, so it is not reused
 * after this point.
 */
const REUSED_UNTIL = 0.5;

/** Fraction of the TTL to wait before retrying a failed renewal. */
const RETRIED_AFTER = 0.05;

/** Time in milliseconds before a failed call that depends on the lease is retried. */
const RETRY_MS = 1000;

const ENDED =
  "the cluster has ended the lease of this client, because it was not renewed in time or an operator has taken a lock away";

/** One use of a lease. The client renews a lease as long as it has at least one use. */
export interface LeaseUse {
  /** Ends if the lease is lost while it is used. The reason is a `RAFT_OWNERSHIP_LOST` error. */
  readonly scope: Scope;
  /** Ends this use of the lease. Must be called exactly once. */
  end(): void;
}

/**
 * The client's side of a lease. The lease is renewed while it is in use, and counts as lost if renewals fail for too long. A lost lease may
 * still exist on the members, because cluster time stands still without a leader. So the client ends a lost lease explicitly after its last
 * use.
 */
export class ClientLease {
  readonly id: LogIndex;
  readonly requests: RequestNumbers = new RequestNumbers();
  readonly calls: StoreCalls;
  readonly #clock: Clock;
  readonly #closing: AbortSignal;
  readonly #ttlMs: number;
  /**
   * The timeline in which the lease was granted. In another timeline, the same id can belong to another client, or the lease can lack
   * locks, because the cluster was restored from a backup.
   */
  readonly #timeline: string;
  readonly #ending: Scope;
  /** When the last successful renewal was sent, in milliseconds of the clock. */
  #renewedAt: number;
  /** When the next renewal is due. */
  #renewAt: number;
  #isRenewing = false;
  /** Whether the client has given up the lease while it was in use, and has not yet confirmed that the lease has ended. */
  #isGivenUp = false;
  /** Number of active uses. An unused lease has no renewals and no timers. */
  #uses = 0;
  #timers: readonly Timer[] = [];

  /** `grantedAt`: when the request for the lease was sent, in milliseconds of the clock. */
  constructor(
    { calls, settings, closing }: ClientLeases,
    id: LogIndex,
    ttlMs: number,
    grantedAt: number,
  ) {
    this.calls = calls;
    this.#clock = settings.clock;
    this.#closing = closing;
    this.#ending = new Scope(settings.clock);
    this.id = id;
    this.#ttlMs = ttlMs;
    this.#timeline = calls.timeline;
    this.#renewedAt = grantedAt;
    this.#renewAt = grantedAt + RENEWED_AFTER * ttlMs;
  }

  /** Sends a command that depends on the lease. Rejects with `RAFT_OWNERSHIP_LOST` instead of sending it into another timeline. */
  call<Command extends StoreCommand>(
    command: Command,
    options?: CallOptions,
    rules?: Rules,
  ): Promise<Applied<ResultOf<Command["type"]>>> {
    return this.calls.call(command, options, rules, this.#timeline);
  }

  /** Returns whether the lease is lost. It looks at the clock, because a blocked event loop delays timers and signals. */
  isLost(): boolean {
    if (this.#ending.hasEnded) return true;
    if (this.isReplaced)
      this.lose("the cluster that this client has used was replaced or rolled back");
    else if (this.#clock.now() < this.#renewedAt + LOST_AFTER * this.#ttlMs) return false;
    else this.lose("this process was blocked, or did not reach the cluster for too long", true);
    return true;
  }

  /** Returns whether the lease may still hold keys, locks or jobs on the members, even if the client has given it up. */
  mayHold(): boolean {
    return !this.isLost() || (this.#isGivenUp && !this.isReplaced);
  }

  /** Returns whether the lease must be renewed before the process blocks. */
  isBehind(now: number): boolean {
    return now >= this.#renewedAt + REUSED_UNTIL * this.#ttlMs;
  }

  /** Returns whether the lease can be used for something new: it is not lost, and there is enough time to renew it. */
  isReusable(): boolean {
    const isFresh = this.#clock.now() < this.#renewedAt + REUSED_UNTIL * this.#ttlMs;
    return !this.isLost() && (this.#uses > 0 || isFresh);
  }

  /** Whether the client has left the timeline in which the lease was granted. */
  get isReplaced(): boolean {
    return this.calls.timeline !== this.#timeline;
  }

  /** Notifies all users that the lease is lost, unless it was lost before. The default `reason` says that the cluster ended the lease. */
  lose(reason: string = ENDED, isGivenUp: boolean = false): void {
    this.#isGivenUp = isGivenUp && this.#uses > 0;
    this.#rest();
    this.#ending.end(new RaftError("RAFT_OWNERSHIP_LOST", reason));
  }

  /** Starts a use of the lease. The lease is renewed until the use ends. */
  use(): LeaseUse {
    // This ends a lease whose time is over.
    this.isLost();
    const scope = new Scope(this.#clock, this.#ending);
    this.#uses += 1;
    if (this.#uses === 1) this.calls.tracing.detach(() => this.#schedule());
    return {
      scope,
      end: () => {
        scope.dispose();
        this.#uses -= 1;
        if (this.#uses > 0) return;
        this.#rest();
        if (this.#isGivenUp) void this.#end();
      },
    };
  }

  /**
   * Retries `call` until it succeeds, and returns its value. Never rejects. When the lease is lost, the call's scope ends and the result is
   * `undefined`. If the lease is already lost, `call` is sent once and not awaited, because the members may still have the lease. If the
   * timeline has changed, `call` is not sent at all. Retries stop if `isWanted` returns false after a failure.
   */
  async insist<Value>(
    call: (scope: Scope) => Promise<Value>,
    isWanted: () => boolean = () => true,
  ): Promise<Value | undefined> {
    if (this.isReplaced) return undefined;
    const use = this.use();
    try {
      for (;;) {
        try {
          return await use.scope.race(call(use.scope));
        } catch {
          if (this.isLost() || !isWanted()) return undefined;
          await use.scope.sleep(RETRY_MS);
        }
      }
    } finally {
      use.end();
    }
  }

  /**
   * Like `insist`, but continues after the client has given up the lease, for calls that return work to the cluster. Returns `undefined` if
   * the lease has ended or the client was closed.
   */
  async deliver<Value>(call: () => Promise<Value>): Promise<Value | undefined> {
    const use = this.use();
    try {
      while (this.mayHold()) {
        try {
          return await call();
        } catch {
          if (this.#closing.aborted) break;
          await pause(this.#clock, RETRY_MS, this.#closing);
        }
      }
      return undefined;
    } finally {
      use.end();
    }
  }

  /** Ends a lease that the client has given up. Otherwise its locks and keys would remain for up to one TTL after the cluster is back. */
  async #end(): Promise<void> {
    // This use never ends, so there is no second call.
    this.#uses += 1;
    await this.deliver(() => this.call({ type: "end-lease", lease: this.id }));
    this.#isGivenUp = false;
  }

  #rest(): void {
    this.#setTimers([]);
    loopOf(this.#clock).leases.delete(this);
  }

  #schedule(): void {
    if (this.#uses === 0 || this.isLost()) return;
    loopOf(this.#clock).leases.add(this);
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
      const command = {
        type: "renew-lease",
        lease: this.id,
        lowestRequest: this.requests.lowest,
      } as const;
      const { result } = await this.call(command, { signal });
      if (result.status === "lost") this.lose();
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
  /** The numbers of the open requests, in ascending order. */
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

/** A key with information about this client, for example that it leads. The key is deleted when the lease of the client ends, or before. */
export class LeasedKey {
  readonly #lease: ClientLease;
  readonly #key: string;
  /** Log index of the last write. */
  #index: LogIndex | undefined;

  constructor(lease: ClientLease, key: string) {
    this.#lease = lease;
    this.#key = key;
  }

  /**
   * Sets the value. Resolves when this has succeeded or the lease is lost. Never rejects. Stops retrying when
   * `ending` aborts, unless the key may already exist, because deleting the key requires the log index of the write.
   */
  async set(value: StoredValue, ending: AbortSignal): Promise<void> {
    let mayExist = false;
    const put = async ({ signal }: Scope): Promise<void> => {
      try {
        const command = { type: "put", key: this.#key, value, lease: this.#lease } as const;
        this.#index = writeFrom(await this.#lease.call(command, { signal }), command).index;
      } catch (error) {
        mayExist ||= !isRaftError(error) || error.outcome !== "rejected";
        throw error;
      }
    };
    await this.#lease.insist(put, () => mayExist || !ending.aborted);
  }

  /** Returns whether the key is missing, or false if the read fails. Never rejects. */
  async isMissing(signal: AbortSignal): Promise<boolean> {
    try {
      const { modifiedIndex } = await this.#lease.calls.get(this.#key, () => undefined, { signal });
      return modifiedIndex === undefined;
    } catch {
      return false;
    }
  }

  /** Deletes the key, unless another client has overwritten it. Never rejects. */
  async delete(): Promise<void> {
    const index = this.#index;
    if (index === undefined) return;
    await this.#lease.insist(() =>
      this.#lease.call({
        type: "compare-and-set",
        key: this.#key,
        expected: { type: "index", modifiedIndex: index },
      }),
    );
  }
}
