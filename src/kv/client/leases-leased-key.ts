/** A key with information about this client, for example that it leads. The key is deleted when the lease of the client ends, or before. */

import type { CallOptions, ReadCallOptions } from "../../client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import { isRaftError } from "../../errors.ts";
import type { Expectation, Expiry } from "../protocol/keys.ts";
import type { KvValue } from "../protocol/values.ts";
import type { ClientLease } from "./leases.ts";

/** The methods of a `KvClient` for such keys. */
export interface KeyCalls {
  get(
    key: string,
    options: ReadCallOptions,
  ): Promise<{ readonly modifiedIndex: LogIndex | undefined }>;
  put(
    key: string,
    value: KvValue,
    options: CallOptions & Expiry,
  ): Promise<{ readonly index: LogIndex }>;
  compareAndSet(key: string, expected: Expectation, value: undefined): Promise<unknown>;
}

export class LeasedKey {
  readonly #calls: KeyCalls;
  readonly #lease: ClientLease;
  readonly #key: string;
  /** Log index of the last write. */
  #index: LogIndex | undefined;

  constructor(calls: KeyCalls, lease: ClientLease, key: string) {
    this.#calls = calls;
    this.#lease = lease;
    this.#key = key;
  }

  /**
   * Sets the value. Resolves when this has succeeded or the lease is lost. Never rejects. Gives up when `ending` has aborted, unless the
   * key may exist: only its log index allows to delete it.
   */
  set(value: KvValue, ending: AbortSignal): Promise<void> {
    let mayExist = false;
    const put = async (signal: AbortSignal): Promise<void> => {
      try {
        const { index } = await this.#calls.put(this.#key, value, { lease: this.#lease, signal });
        this.#index = index;
      } catch (error) {
        mayExist ||= !isRaftError(error) || error.outcome !== "rejected";
        throw error;
      }
    };
    return this.#lease.insist(put, () => mayExist || !ending.aborted);
  }

  /** Returns whether the key was deleted, as far as the members answer. Never rejects. */
  async isMissing(signal: AbortSignal): Promise<boolean> {
    try {
      const found = await this.#calls.get(this.#key, { signal, consistency: "lease" });
      return found.modifiedIndex === undefined;
    } catch {
      return false;
    }
  }

  /** Deletes the key, unless another client has overwritten it. Like `set`, it never rejects. */
  async delete(): Promise<void> {
    const index = this.#index;
    if (index === undefined) return;
    await this.#lease.insist(() =>
      this.#calls.compareAndSet(this.#key, { type: "index", index }, undefined),
    );
  }
}
