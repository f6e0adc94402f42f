/** Reads UTF-8 text from bytes, compares texts, and formats sizes. */

/**
 * Undocumented method of Node's `Buffer`, which exists in every supported version. Without it, reading takes three times as
 * long.
 */
const utf8Slice = Reflect.get(Buffer.prototype, "utf8Slice") as
  ((this: Uint8Array, start: number, end: number) => string) | undefined;

/** An ASCII text up to this length is read in half the time without calling native code. */
const MAX_SHORT = 24;
/** For each length, a list that `asciiIn` fills with the characters. */
const LISTS = Array.from({ length: MAX_SHORT + 1 }, (_, length) => Array<number>(length).fill(0));

/** Returns the text from `start` to before `end`. Invalid UTF-8 becomes U+FFFD. The caller checks the bounds. */
export function textIn(bytes: Uint8Array, start: number, end: number): string {
  const short = asciiIn(bytes, start, LISTS[end - start]);
  if (short !== undefined) return short;
  if (utf8Slice !== undefined) return utf8Slice.call(bytes, start, end);
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString();
}

/** Returns a text of as many characters as the list has. Returns `undefined` if there is no list, or if the text is not ASCII. */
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
 * Compares by UTF-16 code units: this order is the same on every machine, unlike the order of a locale. Uses `===`, because
 * it is faster for strings than a second `<`.
 */
export function compareText(left: string, right: string): number {
  return left < right ? -1 : left === right ? 0 : 1;
}
