/** Computes the value of a key after an operation. */

import type { Expectation, KeyOperation } from "./keys.ts";
import type { VersionedValue } from "../../protocol/results.ts";
import {
  copyOf,
  lengthOf,
  MAX_VALUE_LENGTH,
  sameValue,
  type StoredValue,
} from "../../protocol/values.ts";

/** The effect of an operation: the new value of the key (`undefined` if deleted), or the reason why the key is unchanged. */
type ValueChange =
  | { readonly status: "ok"; readonly value: StoredValue | undefined }
  | { readonly status: "mismatch" | "wrong-type" | "too-large" };

export function changeBy(
  operation: Exclude<KeyOperation, { readonly type: "get" }>,
  previous: VersionedValue | undefined,
): ValueChange {
  switch (operation.type) {
    case "put":
      return { status: "ok", value: copyOf(operation.value) };
    case "delete":
      return { status: "ok", value: undefined };
    case "expire":
      return { status: "ok", value: previous?.value };
    case "compare-and-set": {
      const { expected, value } = operation;
      if (!meets(expected, previous)) return { status: "mismatch" };
      return { status: "ok", value: value === undefined ? undefined : copyOf(value) };
    }
    case "append": {
      const { value } = operation;
      const joined = previous === undefined ? copyOf(value) : join(previous.value, value);
      if (joined === undefined) return { status: "wrong-type" };
      if (lengthOf(joined) > MAX_VALUE_LENGTH) return { status: "too-large" };
      return { status: "ok", value: joined };
    }
    case "increment": {
      const from = previous === undefined ? 0 : previous.value;
      if (typeof from !== "number" || !Number.isSafeInteger(from)) return { status: "wrong-type" };
      const value = from + operation.by;
      return Number.isSafeInteger(value) ? { status: "ok", value } : { status: "too-large" };
    }
  }
}

/** Returns whether the key has the expected state. */
export function meets(expected: Expectation, found: VersionedValue | undefined): boolean {
  switch (expected.type) {
    case "absent":
      return found === undefined;
    case "value":
      return found !== undefined && sameValue(found.value, expected.value);
    case "index":
      return found?.modifiedIndex === expected.modifiedIndex;
  }
}

/** Concatenates two strings or two byte arrays. Returns `undefined` if the types differ. */
function join(left: StoredValue, right: string | Uint8Array): string | Uint8Array | undefined {
  if (typeof left === "string" && typeof right === "string") return left + right;
  if (!(left instanceof Uint8Array) || !(right instanceof Uint8Array)) return undefined;
  const joined = new Uint8Array(left.length + right.length);
  joined.set(left);
  joined.set(right, left.length);
  return joined;
}
