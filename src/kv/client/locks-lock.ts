/** Locks and semaphores of a client. */

import { callRules } from "../../client/calls.ts";
import type { CallOptions } from "../../client/options.ts";
import {
  anyFunction,
  checkOptions,
  integer,
  oneOf,
  throwIfInvalid,
} from "../../util/check-options.ts";
import { nameRule } from "../protocol/locks.ts";
import type { LockMode } from "../protocol/locks.ts";
import type { LockOfClient, LockRequests } from "./locks.ts";
import type { HeldLock, LockHandle } from "./locks-held-lock.ts";

/** Options for `lock`. */
export interface LockOptions {
  /** `"write"` (default) is exclusive. Several clients can hold the lock in the mode `"read"`. */
  readonly mode?: LockMode | undefined;
}

/** Options for `semaphore`. */
export interface SemaphoreOptions {
  /** Maximum number of holders, at least 1. If calls differ, the most recent one counts. */
  readonly permits: number;
}

/** Checks the arguments of `KvClient.lock`. Throws `RAFT_INVALID_OPTION`. */
export function lockFrom(name: string, options: LockOptions): LockOfClient {
  throwIfInvalid(nameRule("the name of a lock", name));
  checkOptions(options, { mode: oneOf("read", "write") });
  return { name, mode: options.mode ?? "write", permits: undefined };
}

/** Checks the arguments of `KvClient.semaphore`. Throws `RAFT_INVALID_OPTION`. */
export function semaphoreFrom(name: string, options: SemaphoreOptions): LockOfClient {
  throwIfInvalid(nameRule("the name of a semaphore", name));
  checkOptions(options, { permits: integer(1) }, ["permits"]);
  return { name, mode: "read", permits: options.permits };
}

/** A lock or a semaphore that all clients share. Each call makes a new request for it. */
export class KvLock {
  readonly #requests: LockRequests;
  readonly #lock: LockOfClient;

  /** Use `KvClient.lock` or `KvClient.semaphore` instead. */
  constructor(requests: LockRequests, lock: LockOfClient) {
    this.#requests = requests;
    this.#lock = lock;
  }

  /**
   * Waits until this client gets the lock. Requests are served in the order of their arrival, so a client that requests a lock twice
   * waits for itself.
   *
   * By default the call waits as long as the lock is taken, and rejects with `RAFT_TIMEOUT` only if the cluster does not answer within
   * the client's `timeoutMs`. Rejects with `RAFT_LOST` if the client could not keep its place, because the cluster was unavailable for
   * too long. After any error, the client neither holds the lock nor waits for it.
   */
  acquire(options?: CallOptions): Promise<HeldLock> {
    return this.#acquire(options);
  }

  /** Returns the lock if it is free, or `undefined` if it is taken. Rejects like `acquire`. */
  async tryAcquire(options: CallOptions = {}): Promise<HeldLock | undefined> {
    checkOptions(options, callRules);
    return this.#requests.request(this.#lock, false, options);
  }

  /**
   * Waits for the lock like `acquire`, calls a function once, releases the lock, and resolves with the result. Rejects with the error
   * of the function. If there is none, but the lock was lost before the function had ended, rejects with `RAFT_LOST`.
   */
  async run<Result>(
    call: (lock: HeldLock) => Result | Promise<Result>,
    options?: CallOptions,
  ): Promise<Result> {
    throwIfInvalid(anyFunction("the first argument", call));
    const lock = await this.#acquire(options);
    try {
      const result = await call(lock);
      lock.throwIfLost();
      return result;
    } finally {
      await lock.release();
    }
  }

  async #acquire(options: CallOptions = {}): Promise<LockHandle> {
    checkOptions(options, callRules);
    const lock = await this.#requests.request(this.#lock, true, options);
    if (lock === undefined) throw new TypeError("a request that waits was refused as taken");
    return lock;
  }
}
