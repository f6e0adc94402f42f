/** Random commands for any state, and a text of a state that shows its order and its shared objects. */

import * as fc from "fast-check";

// oxlint-disable-next-line typescript/no-explicit-any -- The programs work on values of any shape.
type Any = any;
type Next = (below: number) => number;

/** A command is a list of numbers, from which its steps draw their choices. */
export const command = fc.array(fc.nat(9999), { minLength: 12, maxLength: 90, size: "max" });

const LEAVES = [0, 1, 2, -0, NaN, 1.5, "", "a", "$Date", null, undefined, true, 7n];
const KEYS = ["a", "b", "c", "d", "0", "7", "3", "$Map", "toString", "k1", "k2"];

const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1);
const isObject = (value: unknown): value is Any => typeof value === "object" && value !== null;
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

export function initial(): object {
  const rows = range(12).map((id) => ({ id, tags: [id] }));
  return {
    rows,
    byId: new Map(rows.map((row) => [row.id, row])),
    byName: Object.fromEntries(rows.map((row) => [row.id % 3 ? `r${row.id}` : row.id, row])),
    chosen: new Set<unknown>([1, ...rows.slice(2)]),
    notes: new Map<object, object>(rows.slice(0, 9).map((row) => [row, { seen: 0 }])),
    numbers: range(40).map((at) => at % 7),
    when: new Date(5),
    bits: new Uint8Array(2500),
    bare: Object.create(null),
  };
}

export function dump(root: unknown): string {
  const ids = new Map<object, number>();
  const text = (value: Any): string => {
    if (!isObject(value)) return Object.is(value, -0) ? "-0" : `${typeof value}:${String(value)}`;
    if (ids.has(value)) return `#${ids.get(value)}`;
    ids.set(value, ids.size);
    const kind = kindOf(value);
    if (kind === "Date") return `Date(${value.getTime()})`;
    if (kind === "Uint8Array") return `${value.constructor.name}(${value.join("")})`;
    const entries = kind === "Map" || kind === "Set" ? [...value.entries()] : Object.entries(value);
    const size = kind === "Array" ? value.length : (value.size ?? "");
    const name = Object.getPrototypeOf(value) === null ? "bare" : kind;
    return `${name}${isObject(size) ? "" : size}{${entries.map(([key, each]) => `${text(key)}=${text(each)}`).join()}}`;
  };
  return text(root);
}

/** Runs the steps of a command, and returns what they have seen. */
export function run(state: object, choices: readonly number[]): string {
  let at = 0;
  const next: Next = (below) => (choices[at++] ?? 0) % Math.max(1, below);
  const seen: unknown[] = [];
  while (at < choices.length) {
    const target = pick(state, next);
    const steps = STEPS[kindOf(target)] as Step[];
    const result = (steps[next(steps.length)] as Step)(target, next, () => valueFor(state, next));
    seen.push(dump(result).slice(0, 300));
  }
  return seen.join("\n");
}

function pick(state: object, next: Next): Any {
  let found: Any = state;
  for (let depth = next(4); depth > 0; depth -= 1) {
    const kind = kindOf(found);
    if (kind === "Date" || kind === "Uint8Array") break;
    const parts =
      kind === "Map" ? [...found].flat() : kind === "Set" ? [...found] : Object.values(found);
    const objects = parts.filter(isObject);
    found = objects[next(objects.length)] ?? found;
  }
  return found;
}

function valueFor(state: object, next: Next, depth = 0): unknown {
  const part = () => valueFor(state, next, depth + 1);
  const makers = [
    () => LEAVES[next(LEAVES.length)],
    () => next(7),
    () => pick(state, next),
    () => ({ a: part(), 7: 1 }),
    () => [part(), part()],
    () => new Map([[part(), part()]]),
    () => new Set([part()]),
    () => [new Date(next(9)), Buffer.from("ab"), Uint8Array.of(1)][next(3)],
    () => ((cycle: Any) => (cycle.self = cycle))({}),
    () =>
      range(40).reduce(
        (inner: unknown, at) => [{ inner }, [inner], new Map([[1, inner]])][at % 3],
        0,
      ),
    () => replaced(pick(state, next), next, part),
  ];
  return makers[next(depth > 1 ? 3 : makers.length)]?.();
}

/** Returns a changed copy, as a reducer makes it. */
function replaced(old: Any, next: Next, value: () => unknown): unknown {
  const [kind, gap] = [kindOf(old), next(12)];
  const isKept = (_: unknown, at: number) => at !== gap;
  if (kind === "Map") return new Map([...old].filter(isKept) as []).set(next(14), value());
  if (kind === "Set") return new Set([...old].filter(isKept)).add(value());
  if (kind === "Object")
    return { ...Object.fromEntries(Object.entries(old).filter(isKept)), [keyFor(next)]: value() };
  if (kind !== "Array") return 0;
  const inner = (each: Any, at: number) =>
    at === gap && isObject(each) ? replaced(each, next, value) : each;
  return [
    () => old.filter(isKept),
    () => [value(), ...old],
    () => old.map(inner),
    () => old.toReversed(),
  ][next(4)]?.();
}

const keyFor = (next: Next): string => KEYS[next(KEYS.length)] as string;
const keyIn = (target: Any, next: Next): unknown => [...target.keys()][next(target.size + 1)];
const byText = (one: unknown, other: unknown) => dump(one).length - dump(other).length;

type Step = (target: Any, next: Next, value: () => unknown) => unknown;

const COLLECTION: Step[] = [
  (target, next) => target.delete(keyIn(target, next)),
  (target, _, value) => target.has(value()),
  (target, next) => next(4) === 0 && target.clear(),
  (target) => target.delete(target.keys().next().value),
  (target, next, value) => {
    // Changes the collection during the loop.
    const keys: unknown[] = [];
    for (const key of target.keys()) {
      if (keys.push(key) > 20) break;
      const choice = next(12);
      if (choice < 3) target.delete(choice === 0 ? key : keyIn(target, next));
      if (choice === 3) target.clear();
      if (choice === 3 || choice === 4) (target.set ?? target.add).call(target, value(), 1);
      if (choice === 5 && target.delete(key)) (target.set ?? target.add).call(target, key, 2);
    }
    return keys;
  },
];

const STEPS: Record<string, Step[]> = {
  Object: [
    (target, next, value) => (target[keyFor(next)] = value()),
    (target, next) => delete target[Object.keys(target)[next(12)] ?? "a"],
    (target, next) => [keyFor(next) in target, Object.hasOwn(target, keyFor(next))],
    (target) => Object.keys(Object.assign(target, { ...target })),
    (target, next, value) => {
      const key = Object.keys(target)[next(9)] ?? "a";
      return (target[key] = replaced(target[key], next, value));
    },
  ],
  Array: [
    (target, _, value) => target.push(value(), value()),
    (target, _, value) => target.unshift(value()),
    (target) => target.pop(),
    (target) => target.shift(),
    (target, next, value) => target.splice(next(16) - 4, next(4), ...range(next(3)).map(value)),
    (target, next) => target.splice(next(50)),
    (target, next, value) => (target[next(target.length + 3)] = value()),
    (target, next) => (target.length = Math.max(0, target.length + next(5) - 3)),
    (target, next) => delete target[next(target.length)],
    // oxlint-disable unicorn/no-array-sort, unicorn/no-array-reverse -- The change in place is what is tested.
    (target) => target.sort(byText),
    (target) => target.reverse(),
    // oxlint-enable unicorn/no-array-sort, unicorn/no-array-reverse
    (target, next) => target.copyWithin(next(5), next(9), next(12)),
    (target, next, value) => Array.prototype.splice.call(target, next(5), next(2), value()),
    (target, next) => range(70).map((at) => target.splice(2 * at + next(2), at % 2, at)),
    (target, _, value) => [target.indexOf(value()), target.at(-1), 1 in target],
  ],
  Map: [
    ...COLLECTION,
    (target, next, value) => target.set(keyIn(target, next), value()).size,
    (target, _, value) => target.set(value(), value()).size,
    (target, next, value) => target.getOrInsert(next(14), value()),
    (target, next) => target.get(keyIn(target, next)),
  ],
  Set: [
    ...COLLECTION,
    (target, _, value) => target.add(value()).size,
    (target, _, value) => [target.union(new Set([value()])), new Set([1]).isSubsetOf(target)],
  ],
  Date: [(target, next) => target.setTime(next(9) || NaN), (target) => target.getTime()],
  Uint8Array: [(target, next) => (target[next(target.length)] += 1), (target) => target.length],
};
