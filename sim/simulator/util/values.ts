/** Generates the values of commands, states, rows and results, and describes values without any codec of `src`. */

// oxlint-disable no-restricted-globals -- Fixed dates read no clock.

import { isDate, isMap, isSet } from "node:util/types";
import type { Rng } from "./random.ts";
import { Swarm } from "./swarm.ts";

/** Names that a codec uses as tags, that objects inherit, or that change the order of fields. */
const ODD_NAMES = [
  ..."$Map $$Map $Set $Date $Buffer $bare $sparse $number $bigint $undefined".split(" "),
  ..."$bytes $$bytes $date __proto__ $__proto__ constructor toJSON length then".split(" "),
  ..."0 7 1000 4294967295 -1 a.b é 😀".split(" "),
  "",
];
/** Texts with separators, escapes and marks of our formats, and texts whose order differs between UTF-8 and UTF-16. */
const ODD_TEXTS = [
  "",
  "\n",
  "a\tb",
  '"\\',
  "\0",
  "\u2028",
  "é",
  "😀",
  "\uFFFF",
  "!",
  "?",
  ">1",
  "=",
];
const ODD_NUMBERS = [2 ** 31, -(2 ** 31) - 1, 2 ** 32, 2 ** 53, 1e21, 5e-324, -1.5e300];
const MAX_DEPTH = 4;

/** The state of one value while it is drawn. */
interface Draw {
  readonly rng: Rng;
  /** Draws a part, or a few. */
  readonly part: () => unknown;
  readonly parts: () => unknown[];
  /** The finished objects of this value. */
  readonly made: readonly object[];
}

const LEAVES = {
  constant: ({ rng }) => rng.pick([null, true, false]),
  integer: ({ rng }) => rng.between(-3, 300),
  fraction: ({ rng }) => rng.pick([rng.between(-99, 99) / 8, ...ODD_NUMBERS]),
  nonFinite: ({ rng }) => rng.pick([NaN, Infinity, -Infinity]),
  negativeZero: () => -0,
  bigint: ({ rng }) => BigInt(rng.between(-3, 3)) * 10n ** BigInt(rng.pick([0, 19, 400])),
  undefined: () => undefined,
  text: ({ rng }) => "ab".repeat(rng.pick([1, 1, 2, 60])) + rng.below(5),
  oddText: ({ rng }) => rng.pick(ODD_TEXTS) + rng.pick(["", ...ODD_TEXTS, ...ODD_NAMES]),
  loneSurrogate: ({ rng }) => rng.pick(["\uD800", "a\uDC00"]),
  date: ({ rng }) => new Date(rng.pick([0, -1, rng.next() * 1000, 8.64e15, -8.64e15])),
  invalidDate: () => new Date(NaN),
  // A view into a larger buffer shows code that forgets its offset.
  bytes: ({ rng }) => bytesOf(rng, rng.pick([1, 2, 5, 80])).subarray(rng.below(2)),
  buffer: ({ rng }) => Buffer.from(bytesOf(rng, rng.pick([0, 1, 5]))),
  shared: ({ rng, made }) => (made.length === 0 ? null : rng.pick(made)),
} satisfies Record<string, (draw: Draw) => unknown>;

const BRANCHES = {
  array: ({ parts }) => parts(),
  sparse: ({ rng, parts }) => Object.assign(parts(), { [rng.pick([5, 300, "name"])]: 1 }),
  object: ({ rng, parts }) => fieldsOf({}, parts(), () => rng.pick(["b", "a", "c", "d"])),
  oddNames: ({ rng, parts }) => fieldsOf({}, parts(), () => rng.pick(ODD_NAMES)),
  bare: ({ rng, parts }) =>
    fieldsOf(Object.create(null) as object, parts(), () => rng.pick(["a", ...ODD_NAMES])),
  map: ({ parts, part }) => new Map(parts().map((key) => [key, part()])),
  set: ({ parts }) => new Set(parts()),
} satisfies Record<string, (draw: Draw) => object>;

/** Each is above a size at which an encoder takes another way, or a second step. */
const LARGE = {
  longText: ({ rng }) => rng.pick(["x", "é", "😀", "\n"]).repeat(rng.pick([300, 5000, 40_000])),
  longBytes: ({ rng }) => bytesOf(rng, rng.pick([300, 5000, 49_152, 50_000])),
  longArray: ({ rng, part }) => [...numbersTo(rng.pick([201, 2100])), part()],
  wideObject: ({ rng, part }) => {
    const names = numbersTo(rng.pick([70, 300, 2100])).map(
      (at) => `${rng.pick(["", "k"])}${at * 7}`,
    );
    return fieldsOf({}, [...numbersTo(names.length - 1), part()], () => names.pop() ?? "");
  },
  deep: ({ rng, part }) =>
    numbersTo(rng.pick([20, 90])).reduce((inner) => rng.pick([[inner], { a: inner }]), part()),
} satisfies Record<string, (draw: Draw) => unknown>;

const KINDS = { ...LEAVES, ...BRANCHES, ...LARGE };
export type ValueKind = keyof typeof KINDS;

export interface ValueOptions {
  /** The kinds that the receiver does not support. */
  readonly without?: readonly ValueKind[];
  /** Chance that a value has a large part, in the third of the seeds that has any. Default 30,000. */
  readonly largePpm?: number;
}

/** Returns a function that draws a value. The seed decides which kinds occur, and how often. Equal random numbers give equal values. */
export function valuesOf(seed: number, options: ValueOptions = {}): (rng: Rng) => unknown {
  const { without = [], largePpm = 30_000 } = options;
  const [leaves, branches, large] = Object.entries({ LEAVES, BRANCHES, LARGE }).map(
    ([label, all]) => {
      const kinds = (Object.keys(all) as ValueKind[]).filter((kind) => !without.includes(kind));
      return new Swarm(seed, `values ${label}`, kinds);
    },
  ) as [Swarm<ValueKind>, Swarm<ValueKind>, Swarm<ValueKind>];
  const hasLarge = new Swarm(seed, "sizes", ["large", "small", "tiny", "none"]).has("large");
  return (rng) => {
    const made: object[] = [];
    let largeLeft = hasLarge && rng.chance(largePpm) ? 1 : 0;
    const at = (depth: number): unknown => {
      const isBranch = rng.chance(200_000 * (MAX_DEPTH - 0.5 - depth));
      const isLarge = (!isBranch || rng.chance(300_000)) && largeLeft-- > 0;
      const part = (): unknown => at(depth + 1);
      const parts = (): unknown[] => numbersTo(rng.pick([0, 1, 1, 2, 2, 4])).map(part);
      const kind = (isLarge ? large : isBranch ? branches : leaves).pick(rng);
      const value: unknown = KINDS[kind]({ rng, part, parts, made });
      if (isObject(value)) made.push(value);
      return value;
    };
    return at(0);
  };
}

/**
 * Returns a text that is equal only for equal values, with their types and the order of their parts. With `isExact`, it also says which
 * objects are one, and which are frozen. Only then may the value have cycles.
 */
export function describeValue(value: unknown, isExact = false): string {
  const numbers = new Map<object, number>();
  const describe = (item: unknown): string => {
    if (typeof item === "string") return JSON.stringify(item);
    if (typeof item === "bigint") return `${item}n`;
    if (!isObject(item)) return Object.is(item, -0) ? "-0" : String(item);
    if (numbers.has(item)) return `#${numbers.get(item)}`;
    if (isExact) numbers.set(item, numbers.size);
    const isOpen = !isExact || Object.isExtensible(item);
    const lock = isOpen
      ? ""
      : Object.isFrozen(item)
        ? "frozen "
        : Object.isSealed(item)
          ? "sealed "
          : "closed ";
    if (isDate(item)) return `${lock}Date(${item.getTime()})`;
    if (item instanceof Uint8Array)
      return `${item.constructor.name}(${Buffer.from(item).toString("base64")})`;
    if (isSet(item)) return `${lock}Set(${Array.from(item, describe).join()})`;
    if (isMap(item)) return `${lock}Map(${Array.from(item).flat().map(describe).join()})`;
    const keys = Object.keys(item);
    if (Array.isArray(item) && keys.length === item.length && keys.at(-1) === `${item.length - 1}`)
      return `${lock}[${item.map(describe).join()}]`;
    const prototype = Object.getPrototypeOf(item) as object | null;
    const kind = Array.isArray(item)
      ? `Array(${item.length})`
      : prototype === Object.prototype
        ? ""
        : (prototype?.constructor.name ?? "bare");
    return `${lock}${kind}{${keys.map((key) => `${JSON.stringify(key)}:${describe(Reflect.get(item, key))}`).join()}}`;
  };
  return describe(value);
}

/** Describes the first place at which two results of `describeValue` differ. */
export function differenceOf(found: string, expected: string): string {
  let at = 0;
  while (at < found.length && found[at] === expected[at]) at += 1;
  const around = (text: string): string =>
    `${at > 40 ? "…" : ""}${text.slice(Math.max(0, at - 40), at + 60)}`;
  return `${around(found)}, expected ${around(expected)}`;
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/** Adds or replaces an own field, also if its name is `__proto__`. */
export function setField(target: object, name: string, value: unknown): void {
  Object.defineProperty(target, name, {
    value,
    enumerable: true,
    writable: true,
    configurable: true,
  });
}

function fieldsOf(target: object, values: readonly unknown[], nextName: () => string): object {
  for (const value of values) setField(target, nextName(), value);
  return target;
}

function bytesOf(rng: Rng, length: number): Uint8Array {
  const first = rng.below(256);
  return new Uint8Array(length).map((_, at) => first + (at % 251));
}

function numbersTo(length: number): number[] {
  return Array.from({ length }, (_, at) => at);
}
