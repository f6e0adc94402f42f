/** The indexes in the model of the store. It keeps only their definitions, and decides everything by a scan of the rows. */

import { isDate } from "node:util/types";
import { isObject } from "../../../../src/raft/util/objects.ts";
import type { StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { IndexValue } from "../../../../src/store/modules/protocol/index-types.ts";
import { MISSING, partOf } from "../../../../src/store/modules/protocol/indexes.ts";
import type {
  IndexDeclaration,
  IndexTarget,
  IndexInfo,
  Violation,
} from "../../../../src/store/modules/protocol/indexes.ts";
import { fromStored, lengthOf, type StoredValue } from "../../../../src/store/protocol/values.ts";
import { deepEqual } from "../../util/deep-equal.ts";

/** The model does not say which example the store must choose. */
export type Listing = Omit<IndexInfo, "obstacles">;

interface NaiveIndex extends Omit<Listing, "conflicts"> {
  readonly id: string;
  /** The first row that a build does not cover. */
  readonly border: string;
  /** Number of entries that a drop has yet to delete. */
  readonly left?: number;
}

/** Values by their keys. `undefined` stands for a deletion. */
export type Writes = ReadonlyMap<string, StoredValue | undefined>;

/** The values of a row in an index. `undefined` stands for a missing field. */
type Values = readonly (IndexValue | undefined)[];

const MAX_STRING_LENGTH = 256;

export class NaiveIndexes {
  /** Oldest first. Each change replaces the list. */
  all: readonly NaiveIndex[] = [];
  created = 0;
  /** The indexes while a list of writes, which they have already checked, is made without them. */
  paused: readonly NaiveIndex[] = [];
  readonly #rowsOf: (prefix: string) => ReadonlyMap<string, StoredValue>;

  /** `rowsOf` returns the present keys with a prefix, in their order. */
  constructor(rowsOf: (prefix: string) => ReadonlyMap<string, StoredValue>) {
    this.#rowsOf = rowsOf;
  }

  declare(declarations: readonly IndexDeclaration[]): void {
    for (const declared of declarations) {
      const known = this.all.find((each) => isSame(each, declared) && each.state !== "dropping");
      if (known !== undefined) {
        this.#update(known, declared);
        continue;
      }
      const id = `${declared.module}/#${(this.created += 1)}/`;
      const state = this.#rowsOf(prefixOf(declared)).size === 0 ? "ready" : "building";
      this.all = [...this.all, { ...declared, state, border: "", rows: 0, id }];
    }
  }

  /** The indexes as `listIndexes` shows them. */
  get listing(): readonly Listing[] {
    return this.all.map((index) => {
      const rows = [...this.#rowsOf(prefixOf(index))].filter(([key]) => covers(index, key));
      const refused = rows.filter(
        ([key, value]) => isTooLong(index, value) || (holderIn(rows, index, value) ?? key) !== key,
      );
      return listingOf({ ...index, conflicts: index.state === "dropping" ? 0 : refused.length });
    });
  }

  build(
    id: string,
    { indexRows, indexBytes }: StoreBounds,
    onCounted: (key: string) => void,
  ): void {
    const index = this.all.find((each) => each.id === id);
    if (index?.state !== "building") return;
    const all = [...this.#rowsOf(prefixOf(index))];
    let [{ rows }, bytes] = [index, 0];
    for (const [key, value] of all) {
      if (key < index.border) continue;
      if (rows - index.rows === indexRows || bytes >= indexBytes)
        return this.#update(index, { rows, border: key });
      if (index.kind === "count") onCounted(key);
      rows += 1;
      bytes += key.length + lengthOf(value);
    }
    this.#update(index, { rows, state: "ready" });
  }

  drop(id: string, { indexRows }: StoreBounds): void {
    const index = this.all.find((each) => each.id === id);
    if (index === undefined) return;
    const left = (index.left ?? this.scan(index).size) - indexRows;
    if (left > 0) this.#update(index, { state: "dropping", left });
    else this.all = this.all.filter((each) => each !== index);
  }

  /**
   * Returns why the indexes refuse some writes that are about to be made together. A contested value belongs to the row that had it first.
   * `isOld` says which rows have yet to be migrated.
   */
  violationBy(writes: Writes, isOld = (_key: string) => false): Violation | undefined {
    for (const [key, value] of writes)
      for (const index of this.#of(key)) {
        const { name, fields, isEnforced } = index;
        const rows = this.#rowsOf(prefixOf(index));
        const staysLong = isTooLong(index, value) && isTooLong(index, rows.get(key));
        if (!isEnforced || staysLong || storedValuesIn(index, value) === undefined) continue;
        const violation = { status: "violation", key, name, fields } as const;
        if (isTooLong(index, value)) return { ...violation, problem: "too-long" };
        if (index.kind !== "unique") continue;
        const moved = new Map(
          [...writes].filter(([each, next]) => !haveSameValues(index, rows.get(each), next)),
        );
        if (!moved.has(key) && !(index.awaitsMigration && isOld(key))) continue;
        if (index.state !== "ready" || index.awaitsMigration)
          return { ...violation, problem: "incomplete" };
        const after = [...[...rows].filter(([each]) => !moved.has(each)), ...moved];
        const covered = after.filter(([each]) => covers(index, each));
        if ((holderIn(covered, index, value) ?? key) !== key)
          return { ...violation, problem: "duplicate" };
      }
    return undefined;
  }

  /** Returns the rows that have the unique values of a new row. */
  rivalsOf(key: string, value: StoredValue | undefined): readonly string[] {
    return this.#of(key).flatMap((index) => {
      const covered = [...this.#rowsOf(prefixOf(index))].filter(([each]) => covers(index, each));
      const holders = covered.flatMap((row) => holderIn([row], index, value) ?? []);
      return holders.length === 1 && !isTooLong(index, value) ? holders : [];
    });
  }

  /** Returns the prefix of a key's table if that has a count, and otherwise "". */
  groupOf(key: string): string {
    const count = [...this.all, ...this.paused].find(
      (each) =>
        each.kind === "count" && each.state !== "dropping" && key.startsWith(prefixOf(each)),
    );
    return count === undefined ? "" : prefixOf(count);
  }

  /** Returns the entries that the store must have for an index that is not being dropped. */
  scan(index: NaiveIndex): ReadonlyMap<string, StoredValue> {
    const entries = new Map<string, StoredValue>();
    const holders = new Map<string, readonly string[]>();
    for (const [key, value] of this.#rowsOf(prefixOf(index))) {
      const values = valuesIn(index, fromStored(value));
      if (values === undefined || !covers(index, key) || isTooLong(index, value)) continue;
      const row = key.slice(prefixOf(index).length);
      const parts = values.map((each) => partOf(each) ?? MISSING).join("");
      const entry = index.id + parts + (index.kind === "index" || !isComplete(values) ? row : "");
      const rows = [...(holders.get(entry) ?? []), row];
      holders.set(entry, rows);
      entries.set(
        entry,
        index.kind === "count" ? rows.length : rows.length > 1 ? tallyOf(rows) : row,
      );
    }
    return entries;
  }

  /** Returns the scans of all indexes that are not being dropped. */
  scanAll(): ReadonlyMap<string, StoredValue> {
    const kept = this.all.filter(({ state }) => state !== "dropping");
    return new Map(kept.flatMap((index) => [...this.scan(index)]));
  }

  #of(key: string): readonly NaiveIndex[] {
    return this.all.filter((each) => key.startsWith(prefixOf(each)) && each.state !== "dropping");
  }

  #update({ id }: NaiveIndex, change: Partial<NaiveIndex>): void {
    this.all = this.all.map((each) => (each.id === id ? { ...each, ...change } : each));
  }
}

/** Returns the fields of an index that `listIndexes` shows. */
export function listingOf(index: Listing): Listing {
  const { module, table, name, kind, fields, state, rows, conflicts, isEnforced, awaitsMigration } =
    index;
  return {
    module,
    table,
    name,
    kind,
    fields,
    state,
    rows,
    conflicts,
    isEnforced,
    awaitsMigration,
  };
}

/** Returns the entry for several rows with the same unique values. */
function tallyOf(rows: readonly string[]): StoredValue {
  const xor = rows.reduce((all, row) => all ^ BigInt(`0x1${Buffer.from(row).toString("hex")}`), 0n);
  return { json: JSON.stringify([rows.length, xor.toString(16)]) };
}

/** Returns the values that a row has in an index, or `undefined` if it is not in the index. */
export function valuesIn(
  { kind, fields }: Pick<IndexTarget, "kind" | "fields">,
  row: unknown,
): Values | undefined {
  const hasFields = isObject(row) && !Array.isArray(row) && !(row instanceof Uint8Array);
  const values = fields.map((name) =>
    hasFields && rankOf(row[name]) >= 0 ? (row[name] as IndexValue) : undefined,
  );
  return isComplete(kind === "count" ? values : values.slice(0, 1)) ? values : undefined;
}

export function isComplete(values: Values | undefined): values is readonly IndexValue[] {
  return values?.includes(undefined) === false;
}

/** Compares the first values of two lists, as far as the right one goes. */
export function compareValues(left: Values, right: Values): number {
  const orders = right.map((other, at) => {
    const value = left[at];
    if (value === undefined || other === undefined)
      return Number(value === undefined) - Number(other === undefined);
    return rankOf(value) - rankOf(other) || Number(value > other) - Number(value < other);
  });
  return orders.find((order) => order !== 0) ?? 0;
}

/** Returns the place of a value's type in the order of an index, or -1. */
function rankOf(value: unknown): number {
  return ["boolean", "date", "number", "string"].indexOf(isDate(value) ? "date" : typeof value);
}

function storedValuesIn(index: NaiveIndex, row: StoredValue | undefined) {
  return row === undefined ? undefined : valuesIn(index, fromStored(row));
}

function haveSameValues(index: NaiveIndex, ...rows: readonly (StoredValue | undefined)[]): boolean {
  return deepEqual(storedValuesIn(index, rows[0]), storedValuesIn(index, rows[1]));
}

function isTooLong(index: NaiveIndex, row: StoredValue | undefined): boolean {
  const values = storedValuesIn(index, row) ?? [];
  return values.some((value) => typeof value === "string" && value.length > MAX_STRING_LENGTH);
}

/** Returns the key of the first of these rows that has the unique values of `row`. */
function holderIn(
  rows: readonly (readonly [string, StoredValue | undefined])[],
  index: NaiveIndex,
  row: StoredValue | undefined,
): string | undefined {
  if (index.kind !== "unique" || !isComplete(storedValuesIn(index, row))) return undefined;
  return rows.find(([, other]) => haveSameValues(index, other, row))?.[0];
}

function covers(index: NaiveIndex, key: string): boolean {
  return key.startsWith(prefixOf(index)) && (index.state === "ready" || key < index.border);
}

function prefixOf({ module, table }: IndexTarget): string {
  return `${module}/${table}/`;
}

function isSame(left: IndexTarget, right: IndexTarget): boolean {
  const isSameTable = prefixOf(left) === prefixOf(right);
  return isSameTable && left.kind === right.kind && deepEqual(left.fields, right.fields);
}
