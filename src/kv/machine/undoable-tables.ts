/**
 * Tables whose latest changes can be undone. A transaction changes the records directly, in any number of tables. If one of its
 * operations fails, all of its changes are undone.
 */

import type { DurableState } from "../../interfaces/state-machine.ts";
import type { KeyRange, Table, Tables, ValueCodec } from "../../interfaces/tables.ts";

export class UndoableTables implements Tables {
  readonly #tables: Tables;
  readonly #log = new UndoLog();
  readonly #drafts: Pick<Drafts<object>, "save" | "discard">[] = [];
  readonly #afterUndo: (() => void)[] = [];

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get durable(): DurableState | undefined {
    return this.#tables.durable;
  }

  table<Value>(name: string, codec: ValueCodec<Value>): Table<Value> {
    return new UndoableTable(this.#tables.table(name, codec), this.#log);
  }

  /** Returns a table whose records are changed in place until `save` is called. `copy` returns a copy of a record that can be changed. */
  drafts<Value extends object>(
    name: string,
    codec: ValueCodec<Value>,
    copy: (value: Value) => Value = (value) => ({ ...value }),
  ): Drafts<Value> {
    const drafts = new Drafts(this.table(name, codec), copy);
    this.#drafts.push(drafts);
    return drafts;
  }

  /** Writes all drafts to their tables. Must be called at the end of each batch. */
  save(): void {
    for (const drafts of this.#drafts) drafts.save();
  }

  /** Calls a function after each attempt that was undone. It must correct what its owner knows about the tables. */
  onUndo(reload: () => void): void {
    this.#afterUndo.push(reload);
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.#tables.snapshot();
  }

  restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#tables.restore(chunks);
  }

  /** Calls a function that changes the tables. If it returns false, undoes its changes. No draft may be open before the call. */
  attempt(change: () => boolean): void {
    this.save();
    if (this.#log.attempt(change)) return;
    for (const drafts of this.#drafts) drafts.discard();
    for (const reload of this.#afterUndo) reload();
  }
}

/** The changes of the attempt that is running. */
class UndoLog {
  /** For each changed record of each table, the function that restores it. `undefined` if there is no attempt. */
  #steps: Map<object, Map<string, () => void>> | undefined;

  /** Returns the result of `change`. */
  attempt(change: () => boolean): boolean {
    const steps = new Map<object, Map<string, () => void>>();
    this.#steps = steps;
    const isDone = change();
    this.#steps = undefined;
    if (isDone) return true;
    for (const ofTable of steps.values()) for (const restore of ofTable.values()) restore();
    return false;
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

/**
 * The records of a table that change several times within a few commands. They are changed in place, and written to the table once.
 * So all functions that change a record see the changes of the others.
 */
export class Drafts<Value extends object> {
  readonly #table: Table<Value>;
  readonly #copy: (value: Value) => Value;
  /** The records that have changed since they were last saved. `undefined` if a record was deleted. */
  readonly #drafts = new Map<string, Value | undefined>();

  constructor(table: Table<Value>, copy: (value: Value) => Value) {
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
