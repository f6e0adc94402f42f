/** Tells the operator and `close` which call of a storage hangs. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { Storage } from "../../raft/interfaces/storage.ts";
import { HANG_MS } from "../../raft/node/failures.ts";
import { isObject } from "../../raft/util/objects.ts";

/** Logs the calls of a storage that hang. It never ends one, because a write could still reach the disk. @internal */
export class StorageWatch {
  /** The storage with watched calls. They reject instead of throwing. */
  readonly storage: Storage;
  readonly #calls = new Set<{ readonly name: () => string; readonly since: number }>();

  constructor(storage: Storage, logger: Logger) {
    const inner = () => (storage.lastCall ? ` (in "${storage.lastCall}" of its database)` : "");
    const watch = async (method: string, start: () => unknown): Promise<unknown> => {
      const call = {
        name: () => `the storage's call "${method}"${inner()}`,
        since: systemClock.now(),
      };
      const warn = () => logger.warn(`${call.name()} has not ended after ${HANG_MS} ms`);
      const timer = systemClock.setTimer(HANG_MS, warn);
      this.#calls.add(call);
      try {
        return await start();
      } finally {
        timer.cancel();
        this.#calls.delete(call);
      }
    };
    const get = (_: Storage, name: keyof Storage): unknown => {
      const value: unknown = Reflect.get(storage, name);
      if (typeof value !== "function") return value;
      if (name === "snapshotBytes" || name === "watermark") return value.bind(storage);
      return (...values: unknown[]) => watch(name, () => value.apply(storage, values));
    };
    // The node refuses any other value.
    this.storage = isObject(storage) ? new Proxy({} as Storage, { get }) : storage;
  }

  /** Names the oldest open call, if it began at least `ageMs` ago. */
  callOlderThan(ageMs: number): string | undefined {
    const [oldest] = this.#calls;
    return oldest && systemClock.now() - oldest.since >= ageMs ? oldest.name() : undefined;
  }
}
