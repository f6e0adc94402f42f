/** Records, results and answers are plain data, which MessagePack encodes as it is. Only members write them, so they are not checked. */

import type { ValueCodec } from "../../interfaces/tables.ts";
import { isObject } from "../../util/check-options.ts";
import { decode, encode } from "../../codec/msgpack.ts";

/** Returns the codec of a table whose records are plain data. */
export function plainCodec<Value>(): ValueCodec<Value> {
  return { encode, decode: (bytes) => detached(decode(bytes) as Value) };
}

/** Replaces the bytes in decoded data by copies, because a view would keep the whole frame in memory. */
export function detached<Value>(value: Value): Value {
  if (value instanceof Uint8Array) return new Uint8Array(value) as Value;
  if (isObject(value))
    for (const name in value)
      if (isObject(value[name])) Reflect.set(value, name, detached(value[name]));
  return value;
}
