/** A client of quorate with a lease, which takes and releases locks. */

import { hostname } from "node:os";
import type { Calls } from "../../src/client/calls.ts";
import type { LogIndex } from "../../src/core/types.ts";
import { CoordinationCalls } from "../../src/kv/client/coordination-calls.ts";
import { storeCalls } from "../../src/kv/client/calls.ts";

/** The longest possible lease. It need not be renewed during a run. */
const TTL_MS = 24 * 60 * 60 * 1000;

export class LockClient {
  readonly #connection: Calls;
  readonly #calls: CoordinationCalls;
  readonly #lease: LogIndex;
  #lastRequest = 0;

  private constructor(connection: Calls, calls: CoordinationCalls, lease: LogIndex) {
    this.#connection = connection;
    this.#calls = calls;
    this.#lease = lease;
  }

  static async connect(endpoints: readonly string[]): Promise<LockClient> {
    const connection = storeCalls(endpoints);
    const calls = new CoordinationCalls(connection);
    const holder = { ttlMs: TTL_MS, host: hostname(), process: process.pid };
    return new LockClient(connection, calls, await calls.grant(holder));
  }

  /** Rejects if the lock is taken. */
  async takeAndRelease(name: string): Promise<void> {
    this.#lastRequest += 1;
    const id = { name, lease: this.#lease, request: this.#lastRequest };
    const request = { ...id, mode: "write", permits: undefined, wait: true } as const;
    const { status } = await this.#calls.acquire(request);
    if (status !== "granted") throw new Error(`the request for the lock is ${status}`);
    await this.#calls.release(id);
  }

  close(): Promise<void> {
    return this.#connection.close();
  }
}
