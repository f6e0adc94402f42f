/**
 * Encodes and decodes MessagePack, and checks decoded values. The only place that configures msgpackr, so that it produces
 * plain MessagePack, which any implementation can read.
 */

// This entry point is a separate copy without native code. The other entry points share their extensions and their decoder with the
// service, and the native decoder (msgpackr-extract 3.0.7) can return wrong texts while another thread loads it.
import { Packr as ExportedPackr } from "msgpackr/index-no-eval";
import { RaftError } from "../errors.ts";
import { isObject } from "../util/objects.ts";

/** With `ssr.noExternal`, the development server of Vite 8 runs that UMD file as an ES module. The file then sets a global variable instead. */
const Packr = ExportedPackr ?? Reflect.get(globalThis, "msgpackr").Packr;

/**
 * `useRecords: false` avoids structures that only msgpackr can read. Without `copyBuffers`, decoded bytes are views of the
 * input, so copy a small part that you keep. `int64AsType` returns integers as numbers. `structuredClone: false` rejects
 * references between values, because a few hundred bytes of them could decode to billions of values.
 */
const OPTIONS = { useRecords: false, int64AsType: "number", structuredClone: false } as const;
const packr = new Packr(OPTIONS) as ExportedPackr & { position: number };
const copyingPackr = new Packr({ ...OPTIONS, copyBuffers: true });

/** U+FEFF in UTF-8. */
const MARK = Buffer.from("\uFEFF");

/**
 * Wraps an input for msgpackr that contains U+FEFF. msgpackr decodes strings of more than 64 bytes with a `TextDecoder`, which strips a
 * leading U+FEFF. This class prepends a second U+FEFF to such a string, so that the original one survives.
 */
// oxlint-disable-next-line no-unnecessary-type-arguments -- The default of the constructor is `ArrayBuffer`.
class MarkedInput extends Uint8Array<ArrayBufferLike> {
  static get [Symbol.species](): Uint8ArrayConstructor {
    return Uint8Array;
  }

  /** msgpackr only calls this method for texts, because it gets bytes from `slice` if `copyBuffers` is true. */
  override subarray(start: number, end: number): Uint8Array {
    const text = super.subarray(start, end);
    return MARK.every((byte, at) => byte === text[at]) ? Buffer.concat([MARK, text]) : text;
  }
}

/** Maximum size of a buffer that later results share. It is enough for a text of 1 MiB. */
const MAX_SHARED_BYTES = 16 * 1024 * 1024;

/** Returns a view of a buffer that other results share. */
export function encode(value: unknown): Uint8Array {
  const bytes = packr.pack(value);
  // msgpackr 2.1.4 grows its buffer to up to twelve times the size of a value, and never shrinks it (`makeRoom` in its pack.js).
  if (bytes.buffer.byteLength > MAX_SHARED_BYTES) packr.useBuffer(Buffer.allocUnsafeSlow(8192));
  return bytes;
}

/** Calls `work`, which must not keep the results of `encode`. Later results overwrite them, so that no new buffer is needed. */
export function withoutKeeping<Value>(work: () => Value): Value {
  const { position } = packr;
  const value = work();
  // If `work` has begun a new buffer, that one holds nothing else.
  packr.position = Math.min(position, packr.position);
  return value;
}

/** Decodes one value, whose type the caller must check. Throws `RAFT_BAD_FRAME` if `bytes` are not one MessagePack value. */
export function decode(bytes: Uint8Array): unknown {
  const { buffer, byteOffset, length } = bytes;
  try {
    if (length <= 64 || !Buffer.from(buffer, byteOffset, length).includes(MARK))
      return packr.unpack(bytes) as unknown;
    return copyingPackr.unpack(new MarkedInput(buffer, byteOffset, length)) as unknown;
  } catch (cause) {
    throw new RaftError("RAFT_BAD_FRAME", "the bytes are not a MessagePack value", { cause });
  }
}

/** Replaces the bytes in decoded data by copies, because a view would keep the whole frame in memory. */
export function detached<Value>(value: Value): Value {
  if (!isObject(value)) return value;
  // `for … in` would turn each position into a string.
  if (Array.isArray(value))
    for (let at = 0; at < value.length; at += 1) value[at] = detached<unknown>(value[at]);
  else if (value instanceof Uint8Array) return new Uint8Array(value) as Value;
  else
    for (const name in value) {
      const part: unknown = value[name];
      const own = isObject(part) ? detached(part) : undefined;
      // `Reflect.set` is slow, and only bytes are replaced.
      if (own !== undefined && own !== part) Reflect.set(value, name, own);
    }
  return value;
}

/** Returns a decoded array. Throws `RAFT_BAD_FRAME` if the value is not an array. */
export function arrayFrom(value: unknown): readonly unknown[] {
  if (!Array.isArray(value)) throw malformed("value instead of an array");
  return value;
}

/** Returns a decoded number. Throws `RAFT_BAD_FRAME` if the value is not a non-negative integer. */
export function naturalFrom(value: unknown): number {
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw malformed("value instead of a non-negative integer");
  }
  return value;
}

/** Returns a decoded text. Throws `RAFT_BAD_FRAME` if the value is not a string. */
export function stringFrom(value: unknown): string {
  if (typeof value !== "string") throw malformed("value instead of a string");
  return value;
}

/** Creates the error for a decoded value of the wrong form. */
export function malformed(what: string): RaftError {
  return new RaftError("RAFT_BAD_FRAME", `malformed ${what}`);
}

/**
 * Estimates the encoded size of plain data in bytes. Text can take up to three times as much, and small values slightly
 * less.
 */
export function roughSizeOf(value: unknown): number {
  if (typeof value === "string") return value.length;
  if (typeof value === "number") return 8;
  return typeof value === "object" && value !== null ? roughSizeOfObject(value) : 1;
}

/**
 * Estimates the size of an object. V8 does not inline a recursive function, so a single function for all values would take twice as long.
 */
function roughSizeOfObject(value: object): number {
  if (value instanceof Uint8Array) return value.length;
  let size = 1;
  // This runs for each result and each record, and iterators are slower in a recursive function.
  if (Array.isArray(value))
    for (let at = 0; at < value.length; at += 1) size += roughSizeOf(value[at]);
  else for (const name in value) size += roughSizeOf((value as Record<string, unknown>)[name]);
  return size;
}
