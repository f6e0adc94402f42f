/**
 * Lets a second thread read a LevelDB database. classic-level 3.0.0 can share a database between threads, but its block cache belongs to the
 * handle that has opened it first, and is freed with that handle. A member's thread can end at any moment. So the reading thread, which
 * outlives it, is the host: it opens the database first, and closes it last.
 */

import type { MessagePort } from "node:worker_threads";
import { pagesIn, recordIn } from "./level-database.ts";
import type { Database, DatabaseHost, Opening } from "./level-database.ts";
import type { StoreKeys, StoreReader, TableRecord } from "../records.ts";

export class LevelHost implements DatabaseHost, StoreReader {
  #database: Database | undefined;
  #changing: Promise<void> = Promise.resolve();

  /** Serves `hostedTables` in another thread. When that thread has ended, call `hold` without a database. */
  listen(port: MessagePort): void {
    port.on("message", (opening: Opening | undefined) => {
      void this.hold(opening).then(() => port.postMessage("done", []));
    });
  }

  hold(opening?: Opening): Promise<void> {
    const change = async (): Promise<void> => {
      const former = this.#database;
      this.#database = undefined;
      await former?.close();
      if (opening === undefined) return;
      const { ClassicLevel } = await import("classic-level");
      const database = new ClassicLevel<string, Uint8Array>(opening.location, opening.settings);
      await database.open();
      this.#database = database;
    };
    // Errors are ignored. The tables then open the database without a host, and report the error themselves.
    return (this.#changing = this.#changing.then(change).catch(() => undefined));
  }

  get(key: string): Uint8Array | undefined {
    return recordIn(this.#database, key);
  }

  pages(keys: StoreKeys): AsyncGenerator<readonly TableRecord[]> {
    return pagesIn(this.#database, keys);
  }
}
