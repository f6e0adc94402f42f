/**
 * The client's requests for locks. A request that fails for any reason, with any outcome, is released, so that the members keep no
 * place for it.
 */

import type { CallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError, rejection } from "../../errors.ts";
import { format } from "../../util/check-options.ts";
import type { AcquireCommand, RequestId, RequestState } from "../protocol/locks.ts";
import { CallLimit, unlessAborted } from "./call-limit.ts";
import type { ClientLease, LeaseUse } from "./leases.ts";
import type { ClientLeases } from "./leases-client-leases.ts";
import { LockHandle } from "./locks-held-lock.ts";

/** The calls for locks. They settle within their time limit, and soon after their signal has aborted. */
export interface LockCalls {
  acquire(command: Omit<AcquireCommand, "type">, options: CallOptions): Promise<RequestState>;
  /** Returns the state of a request when it does not wait any more. There is no time limit by default. */
  waitFor(id: RequestId, options: CallOptions): Promise<RequestState>;
  release(id: RequestId, options: CallOptions): Promise<void>;
}

/** A lock that can be requested. */
export type LockOfClient = Pick<AcquireCommand, "name" | "mode" | "permits">;

/** Maximum number of times that a lock is requested, if the members have ended the lease or do not accept the request number. */
const MAX_ATTEMPTS = 3;

/** The members have refused the request, but a new request can succeed. */
const AGAIN = "again";

export class LockRequests {
  readonly #calls: LockCalls;
  readonly #leases: ClientLeases;
  /** Releases that the members have not confirmed yet. */
  readonly #releases = new Set<{ readonly name: string; readonly done: Promise<void> }>();

  constructor(calls: LockCalls, leases: ClientLeases) {
    this.#calls = calls;
    this.#leases = leases;
  }

  /** Requests a lock. Without `wait`, returns `undefined` if it is taken. If the call rejects, the outcome is `"rejected"`. */
  async request(
    lock: LockOfClient,
    wait: boolean,
    options: CallOptions,
  ): Promise<LockHandle | undefined> {
    const { settings, closing } = this.#leases;
    const problem = `did not get the lock ${format(lock.name)}`;
    const limit = new CallLimit(settings.clock, options, problem);
    limit.endWith(closing);
    try {
      // A call that waits gets the lock after its release anyway.
      if (!wait) await unlessAborted(this.#released(lock.name), limit.signal);
      for (let attempt = 1; attempt <= MAX_ATTEMPTS; attempt += 1) {
        const lease = await this.#leases.own(limit);
        const answer = await this.#requestWith(lease, { ...lock, wait }, limit);
        if (answer !== AGAIN) return answer;
      }
      const text = `did not get the lock ${format(lock.name)}: the client has lost its lease`;
      throw rejection("RAFT_LOST", `${text} ${MAX_ATTEMPTS} times`);
    } catch (error) {
      throw withoutEffect(limit.signal.aborted ? limit.signal.reason : error);
    } finally {
      limit.dispose();
    }
  }

  async #requestWith(
    lease: ClientLease,
    lock: LockOfClient & { readonly wait: boolean },
    limit: CallLimit,
  ): Promise<LockHandle | undefined | typeof AGAIN> {
    const id = { name: lock.name, lease: lease.id, request: lease.requests.open() };
    const use = lease.use();
    /** Whether the members may keep a place for this request, now or later. */
    let mayHavePlace = true;
    try {
      const first = await this.#calls.acquire({ ...lock, ...id }, limit).catch((error: unknown) => {
        mayHavePlace = !isRaftError(error) || error.outcome !== "rejected";
        throw error;
      });
      mayHavePlace = first.status === "waiting" || first.status === "granted";
      if (first.status === "taken") return undefined;
      if (first.status === "overloaded") throw overloaded(lock.name);
      if (first.status === "lost") lease.lose();
      if (!mayHavePlace || lease.isLost()) return AGAIN;
      const token = first.status === "granted" ? first.token : await this.#wait(id, use, limit);
      if (lease.isLost()) throw use.signal.reason;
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
  async #wait(id: RequestId, use: LeaseUse, limit: CallLimit): Promise<LogIndex> {
    limit.endWith(use.signal);
    const state = await this.#calls.waitFor(id, { signal: limit.signal });
    if (state.status === "granted") return state.token;
    throw rejection("RAFT_LOST", `the cluster has removed the request for ${format(id.name)}`);
  }

  /**
   * Releases a lock, or makes sure that a request gets no place even if it arrives later. Resolves when this has happened or the lease
   * is lost. Never rejects.
   */
  async #release(lease: ClientLease, id: RequestId): Promise<void> {
    const done = lease.insist(() => this.#calls.release(id, {}));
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
  const text = `10,000 requests wait for the lock ${format(name)}, or 10,000 keys and locks belong to this client`;
  return rejection("RAFT_OVERLOADED", text);
}

/** Each failed request is released, so it has no effect even if the outcome of its last call is unknown. */
function withoutEffect(error: unknown): unknown {
  if (!isRaftError(error) || error.outcome === "rejected") return error;
  return rejection(error.code, error.message, { cause: error });
}
