/** A storage on an abstract-level database. It uses only names that `quorate/raft` exports, so it is also an example. */

import { RaftError } from "../errors.ts";
import type { Storage } from "../interfaces/storage.ts";
import { keyValueStorage } from "./key-value.ts";

/** The part of an abstract-level database or sublevel that `levelStorage` uses. */
interface LevelDatabase {
  open(): Promise<void>;
  close(): Promise<void>;
  getMany(keys: string[], options: object): Promise<unknown[]>;
  batch(): {
    put(key: string, value: Uint8Array, options: object): unknown;
    del(key: string, options: object): unknown;
    write(options: object): Promise<void>;
  };
}

const ENCODINGS = { keyEncoding: "utf8", valueEncoding: "view" };

/** The lock of LevelDB does not notice two members that share one object. */
const inUse = new WeakSet<LevelDatabase>();

/**
 * Returns a storage in an abstract-level database or sublevel, which it opens and closes. Nothing else may write there.
 *
 * A write survives a loss of power only if the database obeys the option `sync`. `classic-level` does, and so does `level` in Node.
 * `memory-level` ignores it. See `keyValueStorage` for the differences from `fileStorage`.
 */
export function levelStorage(db: LevelDatabase): Storage {
  return keyValueStorage({
    async open() {
      const taken = new RaftError("RAFT_DATA_IN_USE", "another member uses this database");
      await db.open().catch((error: Error & { cause?: Error & { code?: string } }) => {
        throw error.cause?.code === "LEVEL_LOCKED" ? taken : (error.cause ?? error);
      });
      if (inUse.has(db)) throw taken;
      inUse.add(db);
    },
    get: (keys) => db.getMany(keys, ENCODINGS) as Promise<(Uint8Array | undefined)[]>,
    write(changes) {
      const batch = db.batch();
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key, ENCODINGS);
        else batch.put(key, value, ENCODINGS);
      }
      return batch.write({ sync: true });
    },
    close: () => db.close().finally(() => inUse.delete(db)),
  });
}
