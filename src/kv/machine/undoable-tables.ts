/**
 * Tables whose latest changes can be undone. A transaction changes the records directly, in any number of tables. If one of its
 * operations fails, all of its changes are undone.
 */

import type { DurableState } from "../../interfaces/state-machine.ts";
import type { KeyRange, Table, Tables, ValueCodec } from "../../interfaces/tables.ts";

export class UndoableTables implements Tables {
  readonly #tables: Tables;
  readonly #log = new UndoLog();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get durable(): DurableState | undefined {
    return this.#tables.durable;
  }

  table<Value>(name: string, codec: ValueCodec<Value>): Table<Value> {
    return new UndoableTable(this.#tables.table(name, codec), this.#log);
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.#tables.snapshot();
  }

  restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#tables.restore(chunks);
  }

  /** Calls a function that changes the tables. If it returns false, undoes its changes. */
  attempt(change: () => boolean): void {
    this.#log.attempt(change);
  }
}

/** The changes of the attempt that is running. */
class UndoLog {
  /** For each changed record of each table, the function that restores it. `undefined` if there is no attempt. */
  #steps: Map<object, Map<string, () => void>> | undefined;

  attempt(change: () => boolean): void {
    const steps = new Map<object, Map<string, () => void>>();
    this.#steps = steps;
    const isDone = change();
    this.#steps = undefined;
    if (isDone) return;
    for (const ofTable of steps.values()) for (const restore of ofTable.values()) restore();
  }

  /** Notes a record that is about to be changed. Keeps only its first value, because a thousand large ones would fill the memory. */
  note<Value>(table: Table<Value>, key: string): void {
    if (this.#steps === undefined) return;
    const steps = this.#steps.get(table) ?? new Map<string, () => void>();
    if (steps.has(key)) return;
    this.#steps.set(table, steps);
    const before = table.get(key);
    steps.set(key, () => (before === undefined ? table.delete(key) : table.set(key, before)));
  }
}

class UndoableTable<Value> implements Table<Value> {
  readonly #table: Table<Value>;
  readonly #log: UndoLog;

  constructor(table: Table<Value>, log: UndoLog) {
    this.#table = table;
    this.#log = log;
  }

  get(key: string): Value | undefined {
    return this.#table.get(key);
  }

  set(key: string, value: Value): void {
    this.#log.note(this.#table, key);
    this.#table.set(key, value);
  }

  delete(key: string): void {
    this.#log.note(this.#table, key);
    this.#table.delete(key);
  }

  noteMissing(key: string): void {
    this.#table.noteMissing?.(key);
  }

  range(range?: KeyRange): AsyncIterableIterator<readonly [string, Value]> {
    return this.#table.range(range);
  }
}
