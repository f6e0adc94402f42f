/** Reads UTF-8 text from bytes, compares texts, and formats sizes. */

/**
 * Undocumented method of Node's `Buffer`, which exists in every supported version. Without it, reading takes three times as
 * long.
 */
const utf8Slice = Reflect.get(Buffer.prototype, "utf8Slice") as
  ((this: Uint8Array, start: number, end: number) => string) | undefined;

/** Maximum length of an ASCII string that is decoded in JavaScript. Up to this length, that is twice as fast as native code. */
const MAX_SHORT = 24;
/** One reusable array per string length, which `asciiIn` fills with character codes. */
const LISTS = Array.from({ length: MAX_SHORT + 1 }, (_, length) => Array<number>(length).fill(0));

/** Returns the text from `start` to before `end`. Invalid UTF-8 becomes U+FFFD. The caller checks the bounds. */
export function textIn(bytes: Uint8Array, start: number, end: number): string {
  const short = asciiIn(bytes, start, LISTS[end - start]);
  if (short !== undefined) return short;
  if (utf8Slice !== undefined) return utf8Slice.call(bytes, start, end);
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString();
}

/** Decodes `list.length` bytes as ASCII, with `list` as scratch space. Returns `undefined` if `list` is missing or a byte is not ASCII. */
function asciiIn(bytes: Uint8Array, start: number, list: number[] | undefined): string | undefined {
  if (list === undefined) return undefined;
  for (let at = 0; at < list.length; at += 1) {
    const byte = bytes[start + at] ?? 0;
    if (byte >= 0x80) return undefined;
    list[at] = byte;
  }
  return String.fromCharCode(...list);
}

/**
 * Compares by UTF-16 code units: this order is the same on every host, unlike the order of a locale. Uses `===`, because
 * it is faster for strings than a second `<`.
 */
export function compareText(left: string, right: string): number {
  return left < right ? -1 : left === right ? 0 : 1;
}

/** Returns the entries in the order of their keys. */
export function sortedByKey<Entry extends readonly [string, ...unknown[]]>(
  entries: Iterable<Entry>,
): Entry[] {
  return [...entries].toSorted(([left], [right]) => compareText(left, right));
}
