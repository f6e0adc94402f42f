/** Renames the fields that the preview has stored under other names. Data with the current names stays as it is. */

import { isObject } from "../raft/util/objects.ts";

/** The current name for each earlier one. */
export type Renames = Readonly<Record<string, string>>;

/** Returns a copy of plain data with renamed fields at any depth. The order stays, so the result encodes like a new record. */
export function renamed<Value>(value: Value, names: Renames): Value {
  if (Array.isArray(value)) return value.map((item: unknown) => renamed(item, names)) as Value;
  if (!isObject(value) || value instanceof Uint8Array) return value;
  const fields = Object.entries(value).map(([name, part]) => [
    Object.hasOwn(names, name) ? names[name] : name,
    renamed(part, names),
  ]);
  return Object.fromEntries(fields) as Value;
}

/** Converts the changes in a record of `fileStorage`, or the head of `keyValueStorage`. */
export function currentLogNames<Value>(value: Value): Value {
  return renamed(value, {
    founding: "bootstrap",
    clusterId: "clusterName",
    newStoreId: "newStorageId",
  });
}

/** Converts the result of a verification. A `DurableState` of the user stores it without a version. */
export function currentVerification(metadata: unknown): unknown {
  return renamed(metadata, { storeId: "storageId", strikes: "mismatches" });
}
