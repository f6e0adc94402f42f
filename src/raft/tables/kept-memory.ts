/** Saves what a state machine has in memory when its tables are closed, and returns it after the next start. See `TableMemory.keep`. */

import { atLimit } from "../util/bounds.ts";
import { inParts, KEPT, sealed, sortable, type Database } from "./database.ts";
import { contentOf } from "./records.ts";

export class KeptMemory {
  readonly #database: Database;
  /** The parts that `keep` returns, and its argument. */
  #parts: Uint8Array[] = [];
  #save: (() => readonly Uint8Array[]) | undefined;

  constructor(database: Database) {
    this.#database = database;
  }

  keep(save: () => readonly Uint8Array[]): readonly Uint8Array[] {
    this.#save = save;
    return this.#parts.splice(0);
  }

  /** Reads the parts. The next batch deletes them, because they fit no later state. */
  async read(): Promise<void> {
    const found = await this.#database.recordsIn(this.#database.prefix + KEPT);
    this.#database.stale = found.map(([key]) => [key, undefined]);
    const parts = found.map(([, record], at) => contentOf(keptPath(at, found.length), record));
    if (parts.every((part) => part !== undefined)) this.#parts = parts;
  }

  /** Each batch is synced. Otherwise a loss of power could drop one of them but not the next, and the state would count as lost. */
  async write(batchBytes: number, isSpaceLow: boolean): Promise<void> {
    const database = this.#database;
    // The first batch deletes a damaged database.
    const parts = database.number === 0 || isSpaceLow ? [] : (this.#save?.() ?? []);
    this.#save = undefined;
    if (parts.length === 0) return;
    const records = parts.map((part, at) => [keptPath(at, parts.length), part] as const);
    for (const batch of inParts(sealed(database.prefix, records), batchBytes)) {
      atLimit("keptBatchBytes", batch.length < records.length);
      await database.write(undefined, batch, { sync: true });
    }
  }
}

/** The checksum covers this path, so it also reveals a missing part. */
function keptPath(at: number, count: number): string {
  return `${KEPT}/${sortable(at)}/${count}`;
}
