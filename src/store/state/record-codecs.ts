/** The codecs of the tables. Only members write records, and snapshots have checksums, so records are not checked. */

import { decode, detached, encode } from "../../raft/codec/msgpack.ts";
import type { LogIndex } from "../../raft/core/types.ts";
import type { ValueCodec } from "../../raft/interfaces/tables.ts";
import { roughSizeOf } from "../../raft/protocol/responses.ts";
import type { VersionedValue } from "../protocol/results.ts";
import { lengthOf } from "../protocol/values.ts";
import type { StoredValue } from "../protocol/values.ts";

/**
 * Returns a codec that stores records as plain data, including their field names. `sizeOf` runs twice per change, so pass a faster function
 * for records that change with every job. That function must count all texts and lists that can be long.
 */
export function plainCodec<Value>(
  sizeOf: (value: Value) => number = roughSizeOf,
): ValueCodec<Value> {
  return { encode, decode: (bytes) => detached(decode(bytes) as Value), sizeOf };
}

export function lengthOfAll(texts: readonly (string | undefined)[]): number {
  let length = 0;
  for (const text of texts) length += text?.length ?? 0;
  return length;
}

/** The codec for the values of keys. It leaves out the field names, because a store can have very many keys. */
export const versionedValueCodec: ValueCodec<VersionedValue> = {
  encode: ({ value, modifiedIndex }) => encode([value, modifiedIndex]),
  decode(bytes) {
    const [value, modifiedIndex] = detached(decode(bytes) as [StoredValue, LogIndex]);
    return { value, modifiedIndex };
  },
  sizeOf: ({ value }) => lengthOf(value),
};

/** The codec for records that have a key, but no value. */
export const keyOnlyCodec: ValueCodec<true> = {
  encode: () => new Uint8Array(0),
  decode: () => true,
};

export const bytesCodec: ValueCodec<Uint8Array> = {
  encode: (bytes) => bytes,
  decode: (bytes) => bytes,
  sizeOf: ({ length }) => length,
};
