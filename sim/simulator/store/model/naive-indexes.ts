/** The indexes in the model of the store. It keeps only their definitions, and decides everything by a scan of the rows. */

import { isDate } from "node:util/types";
import { isObject } from "../../../../src/raft/util/check-options.ts";
import type { StoreBounds } from "../../../../src/store/protocol/bounds.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { IndexValue } from "../../../../src/store/protocol/index-types.ts";
import { MISSING, partOf } from "../../../../src/store/protocol/indexes.ts";
import type { IndexTarget, IndexInfo, Violation } from "../../../../src/store/protocol/indexes.ts";
import { fromStored, lengthOf } from "../../../../src/store/protocol/values.ts";
import type { StoredValue } from "../../../../src/store/protocol/values.ts";
import { deepEqual } from "../../util/deep-equal.ts";

interface NaiveIndex extends IndexInfo {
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

  declare(
    { own, others }: StoreCommand<"declare-indexes">,
    inForce: (machine: string) => number,
  ): void {
    for (const declared of [...others, ...own]) {
      const { machine, name, version } = declared;
      if (version < inForce(machine)) continue;
      const known = this.all.find((each) => isSame(each, declared) && each.state !== "dropping");
      if (known !== undefined) {
        this.#update(known, { name, version: Math.max(version, known.version) });
        continue;
      }
      const id = `${machine}/#${(this.created += 1)}/`;
      const state = this.#rowsOf(prefixOf(declared)).size === 0 ? "ready" : "building";
      const progress = { state, border: "", rows: 0, obstacles: [], isUnused: false } as const;
      this.all = [...this.all, { ...declared, ...progress, id }];
    }
    for (const index of this.all)
      this.#update(index, { isUnused: !own.some((each) => isSame(each, index)) });
  }

  build(
    id: string,
    { indexRows, indexBytes }: StoreBounds,
    mayBeOverdue: boolean,
    onCounted: (key: string) => void,
  ): void {
    const index = this.all.find((each) => each.id === id);
    if (index?.state !== "building") return;
    const all = [...this.#rowsOf(prefixOf(index))];
    let [{ rows }, bytes] = [index, 0];
    for (const [at, [key, value]] of all.entries()) {
      if (key < index.border) continue;
      if (rows - index.rows === indexRows || bytes >= indexBytes)
        return this.#update(index, { rows, border: key });
      const holder = holderIn(all.slice(0, at), index, value);
      if (holder !== undefined || isTooLong(index, value)) {
        if (mayBeOverdue) return this.#update(index, { rows, border: key });
        const keys = holder === undefined ? [key] : [holder, key];
        const obstacles = keys.map((each) => each.slice(prefixOf(index).length));
        return this.#update(index, { rows, border: key, state: "stopped", obstacles });
      }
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
    if (left > 0) this.#update(index, { state: "dropping", obstacles: [], left });
    else this.all = this.all.filter((each) => each !== index);
  }

  /** Returns why the indexes refuse some writes that are about to be made together. A contested value belongs to the row that had it first. */
  violationBy(writes: Writes): Violation | undefined {
    for (const [key, value] of writes)
      for (const index of this.#of(key)) {
        const { name, fields, isUnused } = index;
        const violation = { status: "violation", key, name, fields, isUnused } as const;
        if (isTooLong(index, value)) return { ...violation, problem: "too-long" };
        if (index.kind !== "unique") continue;
        const rows = this.#rowsOf(prefixOf(index));
        const moved = new Map(
          [...writes].filter(([each, next]) => !haveSameValues(index, rows.get(each), next)),
        );
        if (!moved.has(key)) continue;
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
      return holderIn(covered, index, value) ?? [];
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

  /** Continues the builds whose obstacles are about to change. */
  beforeWrites(writes: Writes): void {
    for (const [key, value] of writes)
      for (const index of this.#of(key)) {
        const prefix = prefixOf(index);
        if (!index.obstacles.includes(key.slice(prefix.length))) continue;
        if (!haveSameValues(index, this.#rowsOf(prefix).get(key), value))
          this.#update(index, { state: "building", obstacles: [] });
      }
  }

  /** Returns the entries that the store must have for an index that is not being dropped. */
  scan(index: NaiveIndex): ReadonlyMap<string, StoredValue> {
    const entries = new Map<string, StoredValue>();
    for (const [key, value] of this.#rowsOf(prefixOf(index))) {
      const values = valuesIn(index, fromStored(value));
      if (values === undefined || !covers(index, key)) continue;
      const row = key.slice(prefixOf(index).length);
      const parts = values.map((each) => partOf(each) ?? MISSING).join("");
      const entry = index.id + parts + (index.kind === "index" || !isComplete(values) ? row : "");
      entries.set(entry, index.kind === "count" ? Number(entries.get(entry) ?? 0) + 1 : row);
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
export function listingOf(index: IndexInfo): IndexInfo {
  const { machine, table, name, kind, fields, version, state, rows, obstacles, isUnused } = index;
  return { machine, table, name, kind, fields, version, state, rows, obstacles, isUnused };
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

function prefixOf({ machine, table }: IndexTarget): string {
  return `${machine}/${table}/`;
}

function isSame(left: IndexTarget, right: IndexTarget): boolean {
  const isSameTable = prefixOf(left) === prefixOf(right);
  return isSameTable && left.kind === right.kind && deepEqual(left.fields, right.fields);
}
