/**
 * Keeps the fields of a row that a schema strips, so that old code does not erase what newer code has written. They travel under a symbol on
 * their object. A spread copies the symbol, and JSON cannot forge it.
 *
 * Merging the fields into the stored row by their path would fail: a `put` reads nothing, and code reorders arrays.
 */

import { isDeepStrictEqual } from "node:util";
import { objectFrom, putField, shallowCopy } from "../../../raft/util/objects.ts";
import { isPlainObject } from "../../protocol/plain-data.ts";

const HIDDEN = Symbol.for("quorate.hidden");

type Path = readonly string[];
type Fields = readonly (readonly [name: string, value: unknown])[];

/** An array or an object. The mark is a function, so that `console.log` prints no hidden value. */
type Container = Readonly<Record<string, unknown>> & {
  readonly [HIDDEN]?: ((prefix: string | undefined, written: Container) => Fields) & {
    readonly known: readonly string[];
  };
};

const isContainer: (data: unknown) => data is Container = isPlainObject;

/** The differences between the input and the output of a schema. */
export class Comparison {
  /** A copy of the output that carries the stripped fields, for writes to the table with this prefix. */
  readonly marked: unknown;
  /** The first value that the schema has changed. */
  changed: Path | undefined;
  readonly defaults: [path: Path, value: unknown][] = [];
  readonly hidden: Path[] = [];
  readonly #prefix: string;

  constructor(prefix: string, input: unknown, output: unknown) {
    this.#prefix = prefix;
    this.marked = this.#visit(input, output, []);
  }

  #visit(input: unknown, output: unknown, path: Path): unknown {
    if (input === output) return output;
    if (input === undefined) this.defaults.push([path, output]);
    else if (isContainer(input) && isContainer(output) && lengthOf(input) === lengthOf(output)) {
      const copy = mapped(output, (part, name) =>
        this.#visit(fieldOf(input, name), part, [...path, name]),
      );
      const hidden = Object.entries(input).filter(([name]) => fieldOf(output, name) === undefined);
      for (const [name] of hidden) this.hidden.push([...path, name]);
      return hidden.length === 0 ? copy : mark(copy, this.#prefix, () => hidden);
    } else if (output !== undefined && !isSame(input, output)) this.changed ??= path;
    return output;
  }
}

/** Returns whether a schema has returned its input, which has neither hidden fields nor `undefined`. This is the common case. */
export function isSame(input: unknown, output: unknown): boolean {
  if (typeof output !== "object") return input === output && output !== undefined;
  if (Array.isArray(output))
    return (
      Array.isArray(input) &&
      input.length === output.length &&
      output.every((item, at) => isSame(input[at], item))
    );
  // oxlint-disable-next-line no-restricted-globals -- A comparison reads no clock.
  if (input instanceof Date && output instanceof Date) return input.getTime() === output.getTime();
  if (!isContainer(input) || !isContainer(output)) return isDeepStrictEqual(input, output);
  if (input[HIDDEN] !== undefined || Array.isArray(input)) return false;
  // Each read passes these loops, which are faster than lists of the names.
  let surplus = 0;
  for (const name in output) {
    if (!isSame(input[name], output[name])) return false;
    surplus -= 1;
  }
  for (const _ in input) surplus += 1;
  return surplus === 0;
}

/** Marks a row that its schema refuses. Any of its fields may be unknown, so one that is passed on and then stripped keeps its stored value. */
export function markedInvalid(prefix: string, data: unknown): unknown {
  if (!isContainer(data)) return data;
  const copy = mapped(data, (part) => markedInvalid(prefix, part));
  if (Array.isArray(data)) return copy;
  return mark(copy, prefix, (written) =>
    Object.entries(data).filter(([name]) => fieldOf(written, name) !== undefined),
  );
}

/**
 * Returns the output of a schema with the hidden fields of its input. Throws a `TypeError` if their place is uncertain.
 *
 * With `takesCopies`, an object from another table keeps them, too, as in an archive. It loses them if one of its known fields is left
 * out, because that may be meant to keep secrets out.
 */
export function withHidden(
  prefix: string,
  input: unknown,
  output: unknown,
  takesCopies = false,
): unknown {
  if (!isContainer(input) || !isContainer(output)) return output;
  const known = input[HIDDEN]?.known ?? [];
  const isCopy = takesCopies && known.every((name) => fieldOf(output, name) !== undefined);
  const copy = mapped(output, (part, name) =>
    withHidden(prefix, fieldOf(input, name), part, isCopy),
  );
  if (!Array.isArray(input) && !Array.isArray(output)) {
    const hidden = input[HIDDEN]?.(isCopy ? undefined : prefix, input) ?? [];
    const missing = hidden.filter(([name]) => fieldOf(output, name) === undefined);
    missing.forEach(([name, value], at) => putField(copy, name, value, at));
    return copy;
  }
  const moved = Object.values(input).filter(
    (item, at) => output[at] === undefined || new Comparison("", item, output[at]).changed,
  );
  // A single item has no other place to go to.
  const isInPlace = moved.length === 1 && lengthOf(input) === lengthOf(output);
  if (isInPlace || !moved.some(isMarked)) return copy;
  throw new TypeError(
    "the schema moves or changes the items of an array, which have fields of another release: do that before you write",
  );
}

/** Returns whether plain data carries hidden fields at any depth. */
export function isMarked(data: unknown): boolean {
  return isContainer(data) && (HIDDEN in data || Object.values(data).some(isMarked));
}

/** Returns a copy of plain data without its hidden fields. */
export function bare(data: unknown): unknown {
  return isContainer(data) ? mapped(data, bare) : data;
}

/** Returns a deep copy with the hidden fields, because a schema can change its input in place. This is faster than decoding a row twice. */
export function snapshotOf(data: unknown): unknown {
  if (typeof data !== "object") return data;
  if (Array.isArray(data)) return data.map(snapshotOf);
  // oxlint-disable-next-line no-restricted-globals -- A copy reads no clock.
  if (data instanceof Date) return data.constructor.name === "Date" ? new Date(data) : data;
  if (data instanceof Uint8Array) return Buffer.isBuffer(data) ? Buffer.from(data) : data.slice();
  if (!isContainer(data)) return data;
  let copy: Record<string, unknown> | undefined;
  for (const name in data) {
    copy ??= shallowCopy(data, name);
    if (typeof data[name] === "object") copy[name] = snapshotOf(data[name]);
  }
  return copy ?? { ...data };
}

function mark(copy: object, own: string, fieldsFor: (written: Container) => Fields): object {
  const reveal = (prefix: string | undefined, written: Container) =>
    (prefix ?? own) === own ? fieldsFor(written) : [];
  const known = Object.entries(copy).flatMap(([name, value]) => (value === undefined ? [] : name));
  return Object.assign(copy, {
    [HIDDEN]: Object.defineProperty(reveal, "known", { value: known }),
  });
}

function mapped(data: Container, convert: (part: unknown, name: string) => unknown): object {
  if (Array.isArray(data)) return data.map((item, at) => convert(item, String(at)));
  return objectFrom(Object.keys(data).map((name) => [name, convert(data[name], name)]));
}

function fieldOf(data: Container, name: string): unknown {
  return Object.hasOwn(data, name) ? data[name] : undefined;
}

function lengthOf(data: Container): number | undefined {
  return Array.isArray(data) ? data.length : undefined;
}
