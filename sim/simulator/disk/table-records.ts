/** The records of a simulated database, with all states to which a crash can return. */

import { entriesIn, newLayer, type Layer } from "../../../src/tables/memory.ts";
import type { StoreKeys, TableChange, TableRecord } from "../../../src/tables/records.ts";

/** Small, so that a few records have several pages. */
const PAGE_RECORDS = 3;

export class TableRecords {
  #current: Layer<Uint8Array> = newLayer();
  /** The durable state, followed by the state after each batch that was not synced. */
  #states: Layer<Uint8Array>[] = [this.#current.clone()];

  /** Number of batches that a crash can undo. */
  get unsynced(): number {
    return this.#states.length - 1;
  }

  get(key: string): Uint8Array | undefined {
    return this.#current.get(key);
  }

  /** Captures the records when it is called. */
  pages({ start, end, reverse }: StoreKeys): Generator<readonly TableRecord[]> {
    return pagesOf(entriesIn(this.#current.clone(), { start, end, reverse }));
  }

  apply(changes: readonly TableChange[]): void {
    for (const [key, value] of changes) {
      if (value === undefined) this.#current.delete(key);
      else this.#current.set(key, value);
    }
    this.#states.push(this.#current.clone());
  }

  /** Makes all batches durable. */
  sync(): void {
    this.#states = [this.#current.clone()];
  }

  /** Keeps the first `kept` of the batches that were not synced. */
  crash(kept: number): void {
    this.#current = (this.#states[kept] ?? this.#current).clone();
    this.sync();
  }

  /** Returns an independent copy, in constant time. */
  copy(): TableRecords {
    const copy = new TableRecords();
    copy.#current = this.#current.clone();
    return copy;
  }

  /** Deletes everything, as if the files were removed. */
  erase(): void {
    this.#current = newLayer();
    this.sync();
  }
}

function* pagesOf(entries: Iterable<TableRecord>): Generator<readonly TableRecord[]> {
  let page: TableRecord[] = [];
  for (const entry of entries) {
    page.push(entry);
    if (page.length < PAGE_RECORDS) continue;
    yield page;
    page = [];
  }
  if (page.length > 0) yield page;
}
