/** Locks and semaphores of a client. */

import {
  anyFunction,
  callRules,
  checkOptions,
  integer,
  oneOf,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, messageOf, RaftError, rejection } from "../../../raft/errors.ts";
import { nameRule, type AcquireCommand, type LockMode, type RequestId } from "../protocol.ts";
import type { ClientLease, ClientLeases, LeaseUse } from "../../leases/client/leases.ts";
import type { Scope } from "../../../raft/util/scope.ts";

/** Options for `lock`. */
export interface LockOptions {
  /** `"write"` (default) is exclusive. Several clients can hold the lock in the mode `"read"`. */
  readonly mode?: LockMode | undefined;
}

/** Options for `semaphore`. */
export interface SemaphoreOptions {
  /** Maximum number of holders, at least 1. If requests specify different numbers, the most recent request wins. */
  readonly permits: number;
}

/** Checks the arguments of `Client.lock`. Throws `RAFT_INVALID_OPTION`. */
export function lockFrom(name: string, options: LockOptions): LockOfClient {
  throwIfInvalid(nameRule("the name of a lock", name));
  checkOptions(options, { mode: oneOf("read", "write") });
  return { name, mode: options.mode ?? "write", permits: undefined };
}

/** Checks the arguments of `Client.semaphore`. Throws `RAFT_INVALID_OPTION`. */
export function semaphoreFrom(name: string, options: SemaphoreOptions): LockOfClient {
  throwIfInvalid(nameRule("the name of a semaphore", name));
  checkOptions(options, { permits: integer(1) }, ["permits"]);
  return { name, mode: "read", permits: options.permits };
}

/** A lock or a semaphore that all clients share. Each call makes a new request for it. */
export class Lock {
  readonly #requests: LockRequests;
  readonly #lock: LockOfClient;

  /**
   * Use `Client.lock` or `Client.semaphore` instead.
   *
   * @hidden
   */
  constructor(requests: LockRequests, lock: LockOfClient) {
    this.#requests = requests;
    this.#lock = lock;
  }

  /**
   * Waits until this client gets the lock. Requests are served in the order of their arrival. Locks are not reentrant: a second request
   * from the same client waits like any other request.
   *
   * By default the call waits as long as the lock is taken, and rejects with `RAFT_TIMEOUT` only if the cluster does not answer within the
   * client's `timeoutMs`. Rejects with `RAFT_OWNERSHIP_LOST` if the client could not keep its place in line, because the cluster was unavailable for
   * too long. After any error, the client neither holds the lock nor waits for it.
   */
  acquire(options?: CallOptions): Promise<HeldLock> {
    return this.#acquire(options);
  }

  /** Acquires the lock if it is free. Resolves with `undefined` instead of waiting if the lock is taken. Rejects like `acquire`. */
  async tryAcquire(options: CallOptions = {}): Promise<HeldLock | undefined> {
    checkOptions(options, callRules);
    return this.#requests.request(this.#lock, false, options);
  }

  /**
   * Waits for the lock like `acquire`, calls a function once, releases the lock, and resolves with the result. Rejects with the function's
   * error if it throws. Otherwise rejects with `RAFT_OWNERSHIP_LOST` if the lock was lost before the function ended.
   */
  async run<Result>(
    call: (lock: HeldLock) => Result | Promise<Result>,
    options?: CallOptions,
  ): Promise<Result> {
    throwIfInvalid(anyFunction("the first argument", call));
    await using lock = await this.#acquire(options);
    const result = await call(lock);
    lock.throwIfLost();
    return result;
  }

  async #acquire(options: CallOptions = {}): Promise<LockHandle> {
    checkOptions(options, callRules);
    const lock = await this.#requests.request(this.#lock, true, options);
    if (lock === undefined) throw new TypeError("a request that waits was refused as taken");
    return lock;
  }
}

/** A lock or a semaphore permit that this client holds. It is valid until it is released or lost. */
export interface HeldLock extends AsyncDisposable {
  /**
   * The fencing token: the log index of the grant, or a higher number after an import. Pass it with every read and write, and let the
   * resource reject a token that is lower than the last one it saw. Read this property again before each access: it throws
   * `RAFT_OWNERSHIP_LOST` if the lock is lost or released.
   */
  readonly token: LogIndex;
  /**
   * Aborts if the lock is lost, for example because its lease was revoked, the lease could not be renewed for 90 % of the TTL, or the
   * client was closed. The reason is a `RaftError` with the code `RAFT_OWNERSHIP_LOST`.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock. Resolves when other clients can get it, or at once if it is lost. Can be called more than once, and never
   * rejects.
   */
  release(): Promise<void>;
}

/** A lock that this client holds. */
export class LockHandle implements HeldLock {
  readonly lease: ClientLease;
  readonly #name: string;
  readonly #token: LogIndex;
  readonly #use: LeaseUse;
  readonly #free: () => Promise<void>;
  #released: Promise<void> | undefined;

  /** `free` releases the lock and never rejects. */
  constructor(name: string, token: LogIndex, lease: ClientLease, free: () => Promise<void>) {
    this.#name = name;
    this.#token = token;
    this.#use = lease.use();
    this.#free = free;
    this.lease = lease;
  }

  get signal(): AbortSignal {
    return this.#use.scope.signal;
  }

  get token(): LogIndex {
    if (this.#released !== undefined)
      throw new RaftError("RAFT_OWNERSHIP_LOST", `the lock ${format(this.#name)} was released`);
    this.throwIfLost();
    return this.#token;
  }

  /** Throws `RAFT_OWNERSHIP_LOST` if the lock was lost before it was released. */
  throwIfLost(): void {
    if (this.#released !== undefined || !this.lease.isLost()) return;
    const cause: unknown = this.signal.reason;
    const text = `the lock ${format(this.#name)} is lost: ${messageOf(cause)}`;
    throw new RaftError("RAFT_OWNERSHIP_LOST", text, { cause });
  }

  release(): Promise<void> {
    if (this.#released === undefined) {
      this.#use.end();
      this.#released = this.#free();
    }
    return this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

/** A lock that can be requested. */
export type LockOfClient = Pick<AcquireCommand, "name" | "mode" | "permits">;

/** Maximum number of attempts to request a lock. A request is retried if the members have ended the lease or refuse its number. */
const MAX_ATTEMPTS = 3;

/** The members have refused the request, but a new request can succeed. */
const AGAIN = "again";

/**
 * Sends the client's lock requests. A failed request is always released, whatever its outcome, so that it neither holds the lock nor stays
 * in the lock's queue.
 */
export class LockRequests {
  readonly #leases: ClientLeases;
  /** Releases that the members have not confirmed yet. */
  readonly #releases = new Set<{ readonly name: string; readonly done: Promise<unknown> }>();

  constructor(leases: ClientLeases) {
    this.#leases = leases;
  }

  /** Requests a lock. Without `wait`, returns `undefined` if it is taken. If the call rejects, the outcome is `"rejected"`. */
  async request(
    lock: LockOfClient,
    wait: boolean,
    options: CallOptions,
  ): Promise<LockHandle | undefined> {
    const problem = `did not get the lock ${format(lock.name)}`;
    using limit = this.#leases.scopeOf(options, problem);
    try {
      // `tryAcquire` must not fail because this client's own release is still in flight. A waiting call gets the lock after it anyway.
      if (!wait) await limit.race(this.#released(lock.name));
      for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt += 1) {
        const lease = await this.#leases.own(limit);
        const answer = await this.#requestWith(lease, { ...lock, wait }, limit);
        if (answer !== AGAIN) return answer;
      }
      const text = `did not get the lock ${format(lock.name)}: the client has lost its lease`;
      throw rejection("RAFT_OWNERSHIP_LOST", `${text} ${MAX_ATTEMPTS} times`);
    } catch (error) {
      throw withoutEffect(limit.hasEnded ? limit.signal.reason : error);
    }
  }

  async #requestWith(
    lease: ClientLease,
    lock: LockOfClient & { readonly wait: boolean },
    limit: Scope,
  ): Promise<LockHandle | undefined | typeof AGAIN> {
    const id = { name: lock.name, lease: lease.id, request: lease.requests.open() };
    const use = lease.use();
    /** Whether this request may hold the lock or wait for it on the members, now or later. */
    let mayHavePlace = true;
    try {
      const command = { type: "acquire", ...lock, ...id } as const;
      const { result } = await lease.call(command, limit).catch((error: unknown) => {
        mayHavePlace = !isRaftError(error) || error.outcome !== "rejected";
        throw error;
      });
      const first = result.state;
      mayHavePlace = first.status === "waiting" || first.status === "granted";
      if (first.status === "taken") return undefined;
      if (first.status === "overloaded") throw overloaded(lock.name);
      if (first.status === "lost") lease.lose();
      if (!mayHavePlace || lease.isLost()) return AGAIN;
      const token = first.status === "granted" ? first.token : await this.#wait(id, use, limit);
      if (lease.isLost()) throw use.scope.signal.reason;
      limit.signal.throwIfAborted();
      mayHavePlace = false;
      return new LockHandle(lock.name, token, lease, () => this.#release(lease, id));
    } finally {
      use.end();
      if (mayHavePlace) void this.#release(lease, id);
      else lease.requests.close(id.request);
    }
  }

  /** Returns the token when the lock is granted. Rejects if the lease is lost. */
  async #wait(id: RequestId, use: LeaseUse, limit: Scope): Promise<LogIndex> {
    limit.endWith(use.scope.signal);
    const { calls } = this.#leases;
    const query = { type: "request", ...id } as const;
    const { state } = (await calls.wait(query, { signal: limit.signal }, calls.timeline)).answer;
    if (state.status === "granted") return state.token;
    throw rejection(
      "RAFT_OWNERSHIP_LOST",
      `the cluster has removed the request for ${format(id.name)}`,
    );
  }

  /**
   * Releases a lock, or cancels a request so that it has no effect even if it arrives later. Resolves when this has happened or the lease
   * is lost. Never rejects.
   */
  async #release(lease: ClientLease, id: RequestId): Promise<void> {
    const done = lease.insist(() => lease.call({ type: "release", ...id }));
    const release = { name: id.name, done };
    this.#releases.add(release);
    await done;
    this.#releases.delete(release);
    lease.requests.close(id.request);
  }

  /** Resolves when all releases of a lock that are in flight are done. */
  async #released(name: string): Promise<void> {
    const releases = [...this.#releases].filter((release) => release.name === name);
    await Promise.all(releases.map(({ done }) => done));
  }
}

function overloaded(name: string): Error {
  const text = `10,000 requests wait for the lock ${format(name)}, or 20,000 keys and locks belong to this client`;
  return rejection("RAFT_LIMIT_REACHED", text);
}

/** Gives an error the outcome `"rejected"`. A failed request is always released, so it has no effect even if its outcome was unknown. */
function withoutEffect(error: unknown): unknown {
  if (!isRaftError(error) || error.outcome === "rejected") return error;
  return rejection(error.code, error.message, { cause: error });
}
