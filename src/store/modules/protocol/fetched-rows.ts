/**
 * Notices that a command or a transaction has changed a row from `get`, and has not saved it. The row is a copy, so the change would be lost without an error.
 *
 * Frozen rows would be simpler, but would also refuse a change that `set` follows. Reading the row again for the comparison would run its
 * migrations and its schema twice, and a default such as a random id would then look like a change.
 */

import { isDeepStrictEqual } from "node:util";
import { rejection } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/format.ts";
import { snapshotOf } from "./hidden-fields.ts";
import { isPlainObject } from "../../protocol/plain-data.ts";

interface Fetched {
  readonly row: unknown;
  /** A copy of the row as it was when it was fetched, or when its key was last set. */
  original: unknown;
}

/** Maximum number of watched objects per key. A loop can fetch one row any number of times, and each object takes memory. */
const MAX_OBJECTS = 8;

/** The rows that one run has fetched since it last deleted their keys. */
export class FetchedRows {
  readonly #byKey = new Map<string, Fetched[]>();

  add(key: string, row: unknown): void {
    if (typeof row !== "object" || row === null) return;
    const all = this.#byKey.getOrInsert(key, []);
    // The first object and the latest ones stay. A changed one takes the place of the first, because one is enough to fail the run.
    const [dropped] = all.length === MAX_OBJECTS ? all.splice(1, 1) : [];
    if (dropped !== undefined && isChanged(dropped)) all[0] = dropped;
    all.push({ row, original: snapshotOf(row) });
  }

  /** Call it when a key is set. Only later changes of its rows count from then on. */
  onSet(key: string): void {
    for (const each of this.#byKey.get(key) ?? []) each.original = snapshotOf(each.row);
  }

  onDeleted(key: string): void {
    this.#byKey.delete(key);
  }

  /** Throws `RAFT_COMMAND_FAILED` if a row has changed. */
  throwIfChanged(label: string, method = "set"): void {
    for (const [key, all] of this.#byKey) {
      if (!all.some(isChanged)) continue;
      const text = `${label} has changed the row ${format(key)}, but has not saved it`;
      const advice = `call ${method} after the change, or change a copy such as { ...row }`;
      throw rejection("RAFT_COMMAND_FAILED", `${text}: ${advice}`);
    }
  }

  clear(): void {
    this.#byKey.clear();
  }
}

function isChanged({ row, original }: Fetched): boolean {
  return !isEqual(row, original);
}

/** Several times faster than `isDeepStrictEqual` for plain data. */
function isEqual(now: unknown, original: unknown): boolean {
  if (Object.is(now, original)) return true;
  if (!isPlainObject(now) || !isPlainObject(original)) return isDeepStrictEqual(now, original);
  if (Array.isArray(now) || Array.isArray(original))
    return (
      Array.isArray(now) &&
      Array.isArray(original) &&
      now.length === original.length &&
      original.every((item, at) => isEqual(now[at], item))
    );
  for (const name in original) if (!isEqual(now[name], original[name])) return false;
  // A field that is `undefined` would not be stored.
  for (const name in now)
    if (!Object.hasOwn(original, name) && now[name] !== undefined) return false;
  return true;
}
