/**
 * The records of a table that change several times within a few commands. They are changed in place, and written to the table once.
 * So all functions that change a record see the changes of the others.
 */

import type { KeyRange, Table } from "../../../interfaces/tables.ts";

export class Drafts<Value extends object> {
  readonly #table: Table<Value>;
  readonly #copy: (value: Value) => Value;
  /** The records that have changed since they were last saved. `undefined` if a record was deleted. */
  readonly #drafts = new Map<string, Value | undefined>();

  /** `copy` returns a copy of a record that can be changed. */
  constructor(table: Table<Value>, copy: (value: Value) => Value = (value) => ({ ...value })) {
    this.#table = table;
    this.#copy = copy;
  }

  /** Returns a record that the caller must not change. */
  get(key: string): Readonly<Value> | undefined {
    const draft = this.#drafts.get(key);
    return draft !== undefined || this.#drafts.has(key) ? draft : this.#table.get(key);
  }

  /** Returns a record that the caller can change until the records are saved. */
  open(key: string): Value | undefined {
    const draft = this.#drafts.get(key);
    if (draft !== undefined || this.#drafts.has(key)) return draft;
    const saved = this.#table.get(key);
    if (saved === undefined) return undefined;
    const opened = this.#copy(saved);
    this.#drafts.set(key, opened);
    return opened;
  }

  /** Like `open`, for a record that another one refers to. Throws if it does not exist. */
  linked(key: string): Value {
    return existing(key, this.open(key));
  }

  /** Like `linked`, but the caller must not change the record. */
  read(key: string): Readonly<Value> {
    return existing(key, this.get(key));
  }

  /** Adds a record that does not exist. The caller can change it until the records are saved. */
  add(key: string, value: Value): void {
    // If the record was deleted since they were last saved, the table still has it.
    if (!this.#drafts.has(key)) this.#table.noteMissing?.(key);
    this.#drafts.set(key, value);
  }

  delete(key: string): void {
    this.#drafts.set(key, undefined);
  }

  /** Iterates over the records as they were last saved. */
  range(range: KeyRange): AsyncIterableIterator<readonly [key: string, value: Readonly<Value>]> {
    return this.#table.range(range);
  }

  /** Writes all changes to the table. */
  save(): void {
    if (this.#drafts.size === 0) return;
    for (const [key, value] of this.#drafts) {
      if (value === undefined) this.#table.delete(key);
      else this.#table.set(key, value);
    }
    this.#drafts.clear();
  }

  /** Forgets all changes since the records were last saved. */
  discard(): void {
    this.#drafts.clear();
  }
}

function existing<Value>(key: string, record: Value | undefined): Value {
  if (record === undefined) throw new RangeError(`there is no record ${JSON.stringify(key)}`);
  return record;
}
