/**
 * Draws a user's program for `replicate`: the shape of its state, its commands with their schemas, its next version, and the input of each call.
 *
 * A command does what its input says: it edits some part of the state, and then returns, refuses or throws. These functions use nothing of
 * `src`, so the model can run them on a plain state that is never saved, restored or copied.
 */

import { isDate, isMap, isSet } from "node:util/types";
import { crc32 } from "node:zlib";
import type { CommandInfo } from "../../../src/raft/definition/definition.ts";
import { Refusal } from "../../../src/raft/util/refusal.ts";
import type { StandardSchema } from "../../../src/raft/util/schemas.ts";
import { MILLION, Rng } from "../util/random.ts";
import { Swarm } from "../util/swarm.ts";
import { describeValue, isObject, setField, valuesOf } from "../util/values.ts";
import { isPlanned } from "./workload.ts";

const FEATURES = [
  "release",
  "rollback",
  "members",
  "broken",
  "slices",
  "small limits",
  "padding",
  "watch",
  "remote",
  "invalid inputs",
  "failing upgrade",
] as const;
const EDITS = ["replace", "put", "remove", "link", "touch", "lock", "remind", "foreign"] as const;
const ENDINGS = ["nothing", "input", "part", "large", "function", "refusal", "exception"] as const;
/** The commands, each with the versions that have it. */
const VERSIONS = { kept: [1, 2], "a name/é": [1, 2], removed: [1], added: [2], unknown: [] };
/** The fields of the state. In an array, they are its items. */
const FIELDS = ["count", "digest", "dueAt", "foreign", "padding", "a", "b", "c", "added"] as const;
const SLOTS = ["a", "b", "c"] as const;
/** Values that no snapshot may contain. One stays in the state for up to `FOREIGN_FOR` commands. */
const FOREIGN = [new Rng(1, "a class"), Symbol("id"), { [Symbol("key")]: 1 }, [/x/], () => 0];
const FOREIGN_FOR = 8;
/** Maximum number of values in a part of the state that leaves it as a copy. */
const MAX_COPIED = 5000;

type Field = (typeof FIELDS)[number];
export type Name = keyof typeof VERSIONS;

export interface Input {
  readonly id: number;
  readonly edit: (typeof EDITS)[number];
  readonly ending: (typeof ENDINGS)[number];
  /** Chooses the parts of the state, and the details of the edit and the ending. */
  readonly choice: number;
  readonly value: unknown;
  /** The schema rejects an input with this field. */
  readonly isInvalid?: true;
  /** Number of times that the input has passed a schema. */
  readonly parsed?: number;
}

/** The input of the command that `whileLeading` returns. */
export const EXPIRY: Input = { id: -1, edit: "remind", ending: "nothing", choice: 0, value: null };

export const SCHEMA: StandardSchema<Input> = {
  "~standard": {
    version: 1,
    validate(given) {
      const input = given as Input;
      if (input.isInvalid) return { issues: [{ message: "is invalid", path: [{ key: "id" }, 0] }] };
      return { value: parsed(input) };
    },
  },
};

export class Program {
  readonly seed: number;
  readonly features: Swarm<(typeof FEATURES)[number]>;
  readonly shape: "fields" | "no fields" | "bare" | "Map" | "Array";
  readonly upgradeKind: "none" | "in place" | "new root";
  readonly #schemas: Swarm<Name>;
  readonly #names: Swarm<Name>;
  readonly #edits: Swarm<Input["edit"]>;
  readonly #endings: Swarm<Input["ending"]>;
  /** Inputs must have no holes. */
  readonly #inputValue: (rng: Rng) => unknown;
  readonly #ownValue: (rng: Rng) => unknown;

  constructor(seed: number) {
    const rng = new Rng(seed, "program");
    this.seed = seed;
    this.features = new Swarm(seed, "features", FEATURES);
    this.shape = rng.pick(["fields", "fields", "fields", "no fields", "bare", "Map", "Array"]);
    this.upgradeKind = rng.pick(["none", "in place", "in place", "new root"]);
    this.#schemas = new Swarm(seed, "schemas", Object.keys(VERSIONS) as Name[]);
    this.#names = new Swarm(seed, "names", Object.keys(VERSIONS) as Name[]);
    this.#edits = new Swarm(seed, "edits", EDITS);
    this.#endings = new Swarm(seed, "endings", ENDINGS);
    this.#inputValue = valuesOf(seed, { without: ["sparse"] });
    this.#ownValue = valuesOf(seed);
  }

  namesIn(version: number): Name[] {
    return Object.entries(VERSIONS).flatMap(([name, all]) =>
      (all as number[]).includes(version) ? (name as Name) : [],
    );
  }

  hasSchema(name: Name): boolean {
    return this.#schemas.has(name);
  }

  /** Returns new objects each time. A call that the schedule does not plan is always valid, and ends well. */
  callOf(id: number): { readonly name: Name; readonly input: Input } {
    const rng = new Rng(this.seed, `call ${id}`);
    const [choice, value] = [rng.next(), this.#inputValue(rng)];
    if (!isPlanned(id))
      return { name: "kept", input: { id, edit: "put", ending: "input", choice, value } };
    const name = rng.chance(500_000) ? "kept" : this.#names.pick(rng);
    const [edit, drawn] = [this.#edits.pick(rng), this.#endings.pick(rng)];
    // Each of these costs a snapshot, or a megabyte. They come in runs, so that they also meet each other.
    const isRare = drawn === "exception" || drawn === "large" || edit === "foreign";
    const usual = { edit: "replace", ending: "part" } as const;
    const isInRun = ((id >> 4) + this.seed) % (drawn === "large" ? 24 : 8) === 0;
    const plan = isRare && !isInRun ? usual : { edit, ending: drawn };
    const isInvalid = this.features.has("invalid inputs") && this.hasSchema(name) && id % 9 === 0;
    return { name, input: { id, ...plan, choice, value, ...(isInvalid && { isInvalid }) } };
  }

  initial(version: number): object {
    const rng = new Rng(this.seed, "initial");
    const state = { Map: new Map(), Array: [], bare: Object.create(null) as object }[
      this.shape as "Map"
    ];
    if (this.shape === "no fields") return {};
    const rows = this.features.has("padding") ? rng.pick([300, 1100, 1100, 2100, 6000, 31_000]) : 0;
    const large = valuesOf(this.seed, { largePpm: MILLION });
    const padding = Array.from({ length: rows }, (_, at) => (at < 4 ? copied(large(rng)) : at));
    const values = { count: 0, digest: 0, padding };
    const root = state ?? {};
    for (const field of version === 1 ? FIELDS.slice(0, -1) : FIELDS) {
      const isSlot = field === "added" || SLOTS.some((slot) => slot === field);
      // The log has a copy of `initial`, in which no object is shared.
      write(root, field, isSlot ? copied(this.#ownValue(rng)) : Reflect.get(values, field));
    }
    return root;
  }

  /** The function of all commands. */
  run(state: object, input: Input, info: CommandInfo): unknown {
    const rng = new Rng(input.choice, "command");
    const count = countOf(state) + 1;
    write(state, "count", count);
    const digest = Math.imul(Number(read(state, "digest") ?? 0), 31) + input.id + info.version;
    write(state, "digest", digest | 0);
    if (count % FOREIGN_FOR === 0 || !isPlanned(input.id)) write(state, "foreign", undefined);
    const outcome = this.edit(state, input, rng, info.time);
    const part = copyable(rng.pick(partsOf(state)));
    // Libraries such as immer freeze the root.
    if (input.edit === "lock" && isThawed(state) && rng.chance(200_000)) Object.freeze(state);
    if (input.ending === "refusal") throw new Refusal(`NO_${input.id}`, { part });
    // oxlint-disable-next-line typescript/only-throw-error -- Users throw anything.
    if (input.ending === "exception") throw rng.pick([new TypeError("a bug"), "a bug", undefined]);
    if (input.ending === "function") return { outcome, run: () => count };
    if (input.ending === "large") return `${count}`.padEnd(rng.pick([20_000, 600_000, 1_100_000]));
    if (input.ending === "input") return copyable(input);
    return input.ending === "part" ? rng.pick([part, [outcome, part, info]]) : undefined;
  }

  /** Changes a part of the state. Returns whether that was allowed. */
  edit(state: object, { id, edit, value: given }: Input, rng: Rng, time: number): boolean {
    const value = rng.chance(700_000) ? given : this.#ownValue(rng);
    const parts = partsOf(state);
    const objects = parts.filter(isObject);
    if (edit === "remind") write(state, "dueAt", id < 0 ? undefined : time + rng.below(300));
    else if (edit === "foreign") write(state, "foreign", rng.pick(FOREIGN));
    else if (edit === "replace" || objects.length === 0) write(state, rng.pick(SLOTS), value);
    else if (edit === "link" && rng.chance(300_000)) write(state, rng.pick(SLOTS), rng.pick(parts));
    else
      try {
        change(rng.pick(objects), edit, edit === "link" ? rng.pick(objects) : value, rng);
      } catch {
        return false;
      }
    return true;
  }

  /** The function `upgrade`. It can throw after it has changed the state, unless a foreign value rules out the undo. */
  upgrade(state: object, { index }: CommandInfo): object | undefined {
    const rng = new Rng(index, "upgrade");
    const input = this.callOf(index).input;
    this.edit(state, { ...input, edit: rng.pick(["put", "remove", "touch"]) }, rng, 0);
    write(state, "digest", index);
    if (this.features.has("failing upgrade") && index % 2 === 0 && !read(state, "foreign"))
      throw new TypeError(BAD_UPGRADE);
    if (this.upgradeKind === "in place" || this.shape !== "fields") return undefined;
    return { ...state, added: input.value };
  }
}

export const BAD_UPGRADE = "a bug of upgrade";

export function parsed(input: Input): Input {
  return { ...input, parsed: (input.parsed ?? 0) + 1 };
}

export function read(state: object, field: Field): unknown {
  if (isMap(state)) return state.get(field);
  return Reflect.get(state, Array.isArray(state) ? FIELDS.indexOf(field) : field);
}

export function write(state: object, field: Field, value: unknown): void {
  if (isMap(state)) state.set(field, value);
  else setField(state, Array.isArray(state) ? `${FIELDS.indexOf(field)}` : field, value);
}

/** Returns the number of commands that a state contains. */
export function countOf(state: object): number {
  return Number(read(state, "count") ?? 0);
}

/** The digests of the paddings, which never change. */
const paddings = new WeakMap<object, number>();

/** Describes a state exactly. */
export function describeState(state: object): string {
  const padding = read(state, "padding") ?? [];
  const digest = paddings.get(padding) ?? crc32(describeValue(padding, true));
  paddings.set(padding, digest);
  const fields = FIELDS.map((field) => (field === "padding" ? digest : read(state, field)));
  const keys = isMap(state) ? [...state.keys()] : Object.keys(state);
  return describeValue([state.constructor?.name, keys, fields], true);
}

/** Whether a frozen root of this kind is replaced by a copy. */
export function isThawed(state: object): boolean {
  return Array.isArray(state) || state.constructor === Object;
}

/** Returns the slots, and their first parts at every depth. */
export function partsOf(state: object): unknown[] {
  const parts = new Set([...SLOTS, "added" as const].map((slot) => read(state, slot)));
  for (const part of parts)
    if (parts.size < 60) for (const inner of childrenOf(part).slice(-5)) parts.add(inner);
  return [...parts];
}

/** Returns a value if it can be copied. A cycle cannot, and shared objects can make a copy huge. */
export function copyable(value: unknown): unknown {
  let left = MAX_COPIED;
  const fits = (item: unknown, depth: number): boolean =>
    (left -= 1) > 0 && depth < 120 && childrenOf(item).every((each) => fits(each, depth + 1));
  return fits(value, 0) ? value : "too large";
}

/** Returns a deep copy in which no object is shared or locked. */
export function copied(value: unknown): unknown {
  if (!isObject(value)) return value;
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);
  if (isDate(value)) return structuredClone(value);
  if (isSet(value)) return new Set(Array.from(value, copied));
  if (isMap(value)) return new Map(Array.from(value, (entry) => entry.map(copied) as [0, 0]));
  const prototype = Object.getPrototypeOf(value) as object | null;
  const copy = Array.isArray(value) ? value.slice() : (Object.create(prototype) as object);
  for (const [key, item] of Object.entries(value)) setField(copy, key, copied(item));
  return copy;
}

function childrenOf(value: unknown): unknown[] {
  if (!isObject(value) || value instanceof Uint8Array) return [];
  if (isMap(value)) return [...value].flat();
  return isSet(value) ? [...value] : Object.values(value);
}

/** Throws if the target is locked. */
function change(target: object, edit: Input["edit"], value: unknown, rng: Rng): void {
  if (target instanceof Uint8Array) return void target.fill(rng.below(256), -1);
  if (isDate(target)) return void target.setTime(rng.below(1000));
  if (edit === "lock") return lock(target, rng);
  const keys: unknown[] = isMap(target) || isSet(target) ? [...target.keys()] : Object.keys(target);
  const isNew = keys.length === 0 || (edit !== "touch" && edit !== "remove" && rng.chance(500_000));
  const fresh = Array.isArray(target) ? target.length : rng.pick(["a", "z", 5, "__proto__"]);
  const key = isNew ? fresh : rng.pick(keys);
  if (isSet(target)) {
    if (edit === "remove") target.delete(key);
    else target.add(value);
    return;
  }
  if (isMap(target)) {
    if (edit === "remove") target.delete(key);
    else target.set(key, value);
    return;
  }
  const fields = target as Record<string, unknown>;
  if (edit === "remove") delete fields[String(key)];
  else if (Object.hasOwn(target, String(key))) fields[String(key)] = value;
  else setField(target, String(key), value);
}

function lock(target: object, rng: Rng): void {
  const likeImmer = (): object => {
    if (isMap(target) || isSet(target))
      for (const name of ["set", "add", "clear", "delete"])
        Object.defineProperty(target, name, { value: refuseChange });
    return Object.freeze(target);
  };
  rng.pick<(item: object) => object>([Object.preventExtensions, Object.seal, likeImmer])(target);
}

function refuseChange(): never {
  throw new TypeError("frozen");
}
