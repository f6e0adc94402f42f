/** The methods of `Client` for locks, semaphores and elections. */

import { Election, type ElectionOptions } from "./election.ts";
import { listLocks, type LockInfo, type ListLocksOptions } from "../../client/lists.ts";
import { Lock, lockFrom, semaphoreFrom, type LockOptions, type SemaphoreOptions } from "./locks.ts";
import { watch } from "../../watch/client/watch.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class LockMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /**
   * Returns a lock. Call `run`, `acquire` or `tryAcquire` to request it. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.lock("invoices").run(async (lock) => {
   *   await storage.write(rows, { token: lock.token, signal: lock.signal });
   * });
   * ```
   */
  lock(name: string, options: LockOptions = {}): Lock {
    return new Lock(this[PARTS].locks, lockFrom(name, options));
  }

  /**
   * Returns a semaphore. Request a permit like a lock. An exclusive lock with the same name waits until all permits are released. Throws
   * `RAFT_INVALID_OPTION`.
   */
  semaphore(name: string, options: SemaphoreOptions): Lock {
    return new Lock(this[PARTS].locks, semaphoreFrom(name, options));
  }

  /**
   * Returns an election, in which one of several clients becomes the leader. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.election("reports").run(async (leader) => {
   *   await runCron({ token: leader.token, signal: leader.signal });
   * }, { signal: shutdown });
   * ```
   */
  election(name: string, options: ElectionOptions = {}): Election {
    const { locks, leases, calls } = this[PARTS];
    return new Election(locks, leases, (selection) => watch(calls, selection), name, options);
  }

  /**
   * Returns the requests that hold or wait for a lock, sorted by lock name and then by arrival. The list includes semaphores, and elections
   * as `_election/NAME`. If `limit` is reached, any of the requests for the last lock can be missing. Rejects like a read.
   */
  listLocks(options: ListLocksOptions = {}): Promise<readonly LockInfo[]> {
    return listLocks(this[PARTS].store, options);
  }
}
