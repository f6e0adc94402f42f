/** A lock that this client holds. */

import type { LogIndex } from "../../core/types.ts";
import { messageOf, RaftError } from "../../errors.ts";
import { format } from "../../util/check-options.ts";
import type { ClientLease, LeaseUse } from "./leases.ts";

/** A lock or a permit of a semaphore, until it is released or lost. */
export interface HeldLock extends AsyncDisposable {
  /**
   * The fencing token: the log index of the grant. Pass it with every read and write, and let the resource reject a token that is lower
   * than the last one it saw. Read this property again before each access: it throws `RAFT_LOST` if the lock is lost or released.
   */
  readonly token: LogIndex;
  /**
   * Aborts if the lock is lost, because its lease could not be renewed for 90 % of the TTL or the client was closed. The reason is a
   * `RaftError` with the code `RAFT_LOST`.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock. Resolves when other clients can get it, or at once if it is lost. Can be called more than once, and never
   * rejects.
   */
  release(): Promise<void>;
}

export class LockHandle implements HeldLock {
  readonly lease: ClientLease;
  readonly signal: AbortSignal;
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
    this.signal = this.#use.signal;
  }

  get token(): LogIndex {
    if (this.#released !== undefined)
      throw new RaftError("RAFT_LOST", `the lock ${format(this.#name)} was released`);
    this.throwIfLost();
    return this.#token;
  }

  /** Throws `RAFT_LOST` if the lock was lost before it was released. */
  throwIfLost(): void {
    if (this.#released !== undefined || !this.lease.isLost()) return;
    const cause: unknown = this.signal.reason;
    const text = `the lock ${format(this.#name)} is lost: ${messageOf(cause)}`;
    throw new RaftError("RAFT_LOST", text, { cause });
  }

  release(): Promise<void> {
    if (this.#released === undefined) {
      this.#use.end();
      this.#released = this.#free();
    }
    return this.#released;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}
