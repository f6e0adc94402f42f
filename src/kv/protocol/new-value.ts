/** Computes the value of a key after an operation. */

import type { Expectation, KvOperation } from "./keys.ts";
import type { VersionedValue } from "./results.ts";
import { MAX_VALUE_LENGTH } from "./values.ts";
import type { KvValue } from "./values.ts";

/** The new value of a key, or `undefined` if the key is deleted; or the reason why it does not change. */
type ValueChange =
  | { readonly status: "ok"; readonly value: KvValue | undefined }
  | { readonly status: "mismatch" | "wrong-type" | "too-large" };

export function changeBy(
  operation: Exclude<KvOperation, { readonly type: "get" }>,
  previous: VersionedValue | undefined,
): ValueChange {
  switch (operation.type) {
    case "put":
      return { status: "ok", value: copied(operation.value) };
    case "delete":
      return { status: "ok", value: undefined };
    case "compare-and-set": {
      const { expected, value } = operation;
      if (!meets(expected, previous)) return { status: "mismatch" };
      return { status: "ok", value: value === undefined ? undefined : copied(value) };
    }
    case "append": {
      const { value } = operation;
      const joined = previous === undefined ? copied(value) : join(previous.value, value);
      if (joined === undefined) return { status: "wrong-type" };
      if (joined.length > MAX_VALUE_LENGTH) return { status: "too-large" };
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

/** Copies bytes, because the value in a command is a view of the log entry. */
function copied<Value extends KvValue>(value: Value): Value | Uint8Array {
  // MessagePack does not keep the sign of 0, so the state has none.
  if (value === 0) return 0 as Value;
  return value instanceof Uint8Array ? new Uint8Array(value) : value;
}

/** Returns whether the key has the expected state. */
export function meets(expected: Expectation, found: VersionedValue | undefined): boolean {
  switch (expected.type) {
    case "absent":
      return found === undefined;
    case "value":
      return found !== undefined && equal(found.value, expected.value);
    case "index":
      return found?.index === expected.index;
  }
}

function equal(left: KvValue, right: KvValue): boolean {
  if (left instanceof Uint8Array && right instanceof Uint8Array) {
    return Buffer.compare(left, right) === 0;
  }
  return left === right;
}

/** Concatenates two strings or two byte arrays. Returns `undefined` if the types differ. */
function join(left: KvValue, right: string | Uint8Array): string | Uint8Array | undefined {
  if (typeof left === "string" && typeof right === "string") return left + right;
  if (!(left instanceof Uint8Array) || !(right instanceof Uint8Array)) return undefined;
  const joined = new Uint8Array(left.length + right.length);
  joined.set(left);
  joined.set(right, left.length);
  return joined;
}
