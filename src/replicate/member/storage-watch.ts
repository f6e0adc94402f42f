/** Tells the operator and `close` which call of a storage hangs. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { Storage } from "../../raft/interfaces/storage.ts";
import { HANG_MS } from "../../raft/node/failures.ts";
import { isObject } from "../../raft/util/objects.ts";

interface Call {
  readonly method: string;
  readonly since: number;
  isReported: boolean;
}

/** Logs the calls of a storage that hang. It never ends one, because a write could still reach the disk. @internal */
export class StorageWatch {
  /** The storage with watched calls. They reject instead of throwing. */
  readonly storage: Storage;
  readonly #inner: Storage;
  readonly #logger: Logger;
  readonly #calls = new Set<Call>();
  /** One timer for all calls, because each write would otherwise make one. It keeps the process alive only while a call is open. */
  #timer: NodeJS.Timeout | undefined;

  constructor(storage: Storage, logger: Logger) {
    this.#inner = storage;
    this.#logger = logger;
    const get = (_: Storage, name: keyof Storage): unknown => {
      const value: unknown = Reflect.get(storage, name);
      if (typeof value !== "function") return value;
      if (name === "snapshotBytes" || name === "watermark") return value.bind(storage);
      return (...values: unknown[]) => this.#watch(name, value, values);
    };
    // The node refuses any other value.
    this.storage = isObject(storage) ? new Proxy({} as Storage, { get }) : storage;
  }

  /** Names the oldest open call, if it began at least `ageMs` ago. */
  callOlderThan(ageMs: number): string | undefined {
    const [oldest] = this.#calls;
    return oldest && systemClock.now() - oldest.since >= ageMs ? this.#nameOf(oldest) : undefined;
  }

  async #watch(method: string, run: Function, values: unknown[]): Promise<unknown> {
    const call = { method, since: systemClock.now(), isReported: false };
    this.#calls.add(call);
    if (this.#timer === undefined) this.#lookIn(HANG_MS);
    else this.#timer.ref();
    try {
      return await Reflect.apply(run, this.#inner, values);
    } finally {
      this.#calls.delete(call);
      if (this.#calls.size === 0) this.#timer?.unref();
    }
  }

  #lookIn(delayMs: number): void {
    // oxlint-disable-next-line no-restricted-globals -- The timer of a `Clock` would keep the process alive.
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      for (const call of this.#calls) {
        const leftMs = call.since + HANG_MS - systemClock.now();
        if (leftMs > 0) return this.#lookIn(leftMs);
        if (!call.isReported)
          this.#logger.warn(`${this.#nameOf(call)} has not ended after ${HANG_MS} ms`);
        call.isReported = true;
      }
    }, delayMs);
  }

  #nameOf({ method }: Call): string {
    const { lastCall } = this.#inner;
    return `the storage's call "${method}"${lastCall ? ` (in "${lastCall}" of its database)` : ""}`;
  }
}
