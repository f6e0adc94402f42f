/** Converts the fields of an error that a module has thrown to plain data, and back. */

import { isError } from "../../../raft/errors.ts";
import { isObject, objectFrom, putField } from "../../../raft/util/objects.ts";
import { currentErrorField } from "../../../migrations/store/error-codes.ts";
import { isPlainObject, isValidDate, textOf } from "../../protocol/plain-data.ts";

/** Maximum length of the message of an error, and of its fields together. */
export const MAX_ERROR_LENGTH = 16_384;

/**
 * Limits for the number of items per array or object, the length of each text, and the nesting depth. They are tried in order until the
 * fields fit into `MAX_ERROR_LENGTH`.
 */
const LIMITS = [
  { items: MAX_ERROR_LENGTH, length: MAX_ERROR_LENGTH, depth: 20 },
  { items: 100, length: 4096, depth: 10 },
  { items: 20, length: 512, depth: 6 },
  { items: 5, length: 256, depth: 5 },
  { items: 0, length: 256, depth: 1 },
] as const;

/** Number of fields that an object may always keep, even if the limit `items` is lower. */
const MIN_FIELDS = 30;

/** The client sets these properties of an error itself. */
const NOT_FIELDS = new Set(["name", "message", "stack", "outcome"]);

/**
 * These properties count even if they are hidden, inherited or getters, as in JavaScript, zod and http-errors. Other getters are not called,
 * because they can return something that differs between members, such as a stack.
 */
const KNOWN = ["cause", "errors", "issues", "code", "status", "statusCode", "expose", "headers"];

/** The field that marks a nested error, to distinguish it from an ordinary object with a name and a message. */
const MARK = "$error";

/**
 * Encodes the fields of an error as plain data. Accepts any value, even with getters that throw. A value that is not plain data is left
 * out, or becomes `null` in an array.
 */
export function fieldsOf(error: unknown): { readonly json: string } | undefined {
  if (!isObject(error)) return undefined;
  for (const limits of LIMITS) {
    const options = { isSorted: true, maxLength: MAX_ERROR_LENGTH };
    const json = attempt(() => textOf("the error", plainFields(error, limits), options));
    if (json !== undefined) return json === "{}" ? undefined : { json };
  }
  return undefined;
}

/**
 * Creates an error from the result of `fieldsOf`. Nested errors become `Error` objects again. `frames` is appended to the first line of the
 * stack.
 */
export function errorWith(name: string, message: string, fields: object, frames = ""): Error {
  const error = Object.defineProperty(new Error(message), "name", { value: name, writable: true });
  error.stack = `${name}: ${message}${frames}`;
  // A refusal always has `fields`, even if they were too large.
  if (Reflect.get(fields, "isRefusal") === true) Object.assign(error, { fields: {} });
  Object.entries(fields).forEach(([key, part], at) =>
    putField(error, key, currentErrorField(key, revived(part)), at),
  );
  return error;
}

/** Calls `get` and returns its result, or `undefined` if it throws. */
export function attempt<Value>(get: () => Value): Value | undefined {
  try {
    return get();
  } catch {
    return undefined;
  }
}

/**
 * Converts the fields of an error to plain data. Throws as soon as the result is too large, because an object can refer to another object
 * many times.
 */
function plainFields(error: object, limits: (typeof LIMITS)[number]): object {
  const parents = [error];
  let room = MAX_ERROR_LENGTH;
  const partsOf = (item: object, names: readonly string[]): unknown[] =>
    names.map((name) => {
      if ((room -= 1) < 0) throw new RangeError("the fields are too large");
      return attempt(() => convert(Reflect.get(item, name)));
    });
  const objectOf = (item: object, all: readonly string[]): object => {
    const names = all.slice(0, Math.max(MIN_FIELDS, limits.items));
    return objectFrom(partsOf(item, names).map((part, at) => [names[at] as string, part]));
  };
  const convert = (item: unknown): unknown => {
    if (typeof item === "string" || item instanceof Uint8Array)
      return item.length <= limits.length ? item : undefined;
    if (item === null || typeof item === "boolean" || Number.isFinite(item) || isValidDate(item))
      return item;
    if (!isObject(item) || parents.includes(item) || parents.length >= limits.depth)
      return undefined;
    parents.push(item);
    try {
      if (Array.isArray(item)) {
        const positions = Array.from(
          { length: Math.min(item.length, limits.items) },
          (_, at) => `${at}`,
        );
        return partsOf(item, positions).map((part) => part ?? null);
      }
      if (!isError(item))
        return isPlainObject(item) ? objectOf(item, Object.keys(item)) : undefined;
      const [name, message] = [item.name, item.message].map((text) => text.slice(0, limits.length));
      return { ...objectOf(item, namesIn(item)), name, message, [MARK]: true };
    } finally {
      parents.pop();
    }
  };
  const fields = objectOf(error, namesIn(error));
  if (room < 0) throw new RangeError("the fields are too large");
  return fields;
}

function namesIn(error: object): readonly string[] {
  const known = KNOWN.filter((name) => name in error);
  return [...new Set([...known, ...Object.keys(error)])].filter((name) => !NOT_FIELDS.has(name));
}

function revived(item: unknown): unknown {
  if (Array.isArray(item)) return item.map(revived);
  if (!isPlainObject(item)) return item;
  const { name, message, [MARK]: mark, ...fields } = item;
  const isMarked = mark === true && typeof name === "string" && typeof message === "string";
  if (isMarked) return errorWith(name, message, fields);
  return objectFrom(Object.entries(item).map(([key, part]) => [key, revived(part)]));
}
