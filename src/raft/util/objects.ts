/** Recognizes and builds plain objects and arrays, without the memory that V8 would waste on some of them. */

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

/** Below this index, V8 stores an object's numeric keys in an array, even if most of that array is empty. */
const FAR_INDEX = 5000;
const ORDINARY = { writable: true, enumerable: true, configurable: true };

/**
 * Sets a field of a new object, also one that is named `__proto__`. All code that decodes or copies a value must use it: an assignment, a
 * spread, `Object.fromEntries` and `structuredClone` each need 12 KB for `{ 1000: 1 }`. `JSON.parse` does not have this fault.
 *
 * `count` is the number of earlier fields. More fields allow a larger gap, so that V8 does not convert a dense object at each field.
 */
export function putField(item: object, key: string, value: unknown, count: number): void {
  if (key.charCodeAt(0) <= 57 && Number(key) > 4 + 16 * count) prepareGap(item, Number(key));
  if (key !== "__proto__") (item as Record<string, unknown>)[key] = value;
  else Object.defineProperty(item, key, { value, ...ORDINARY });
}

/** Makes V8 use a hash table for the numbers of an object, until they are dense. */
function prepareGap(item: object, index: number): void {
  if (index >= FAR_INDEX || FAR_INDEX in item || Array.isArray(item)) return;
  if (Reflect.set(item, FAR_INDEX, 0)) Reflect.deleteProperty(item, FAR_INDEX);
}

/** Like `Object.fromEntries`, with `putField`. */
export function objectFrom(
  entries: readonly (readonly [string, unknown])[],
): Record<string, unknown> {
  const item = {};
  entries.forEach(([key, value], at) => putField(item, key, value, at));
  return item;
}

/** Like `{ ...item }`, with `putField`. `first` is the name of the first field, which is a number if any name is. */
export function shallowCopy(item: object, first = "none"): Record<string, unknown> {
  if (first.charCodeAt(0) > 57) return { ...item };
  const copy = {};
  Object.keys(item).forEach((key, at) => putField(copy, key, Reflect.get(item, key), at));
  for (const key of Object.getOwnPropertySymbols(item))
    Reflect.set(copy, key, Reflect.get(item, key));
  return copy;
}

/** Returns an array to be filled with `length` items. `[]` would reserve room for 17 at its first item. */
export function listFor(length: number): unknown[] {
  // oxlint-disable-next-line unicorn/no-new-array -- `Array.from` is much slower.
  return new Array<unknown>(Math.min(length, 16));
}
