/**
 * Draws a user's program for `replicate`: the shape of its state, its commands with their schemas, its next version, and the input of each call.
 *
 * A command does what its input says: it edits some parts of the state, and then returns, refuses or throws. These functions use nothing of
 * `src`, so the model can run them on a plain state that is never saved or restored.
 */

import { isMap } from "node:util/types";
import { crc32 } from "node:zlib";
import type { CommandInfo } from "../../../src/replicate/definition/definition.ts";
import { Refusal } from "../../../src/raft/util/refusal.ts";
import type { StandardSchema } from "../../../src/raft/util/schemas.ts";
import { MILLION, Rng } from "../util/random.ts";
import { Swarm } from "../util/swarm.ts";
import { describeValue, isObject, setField, valuesOf } from "../util/values.ts";
import { change, CHANGES, childrenOf, copied, copyable, lock } from "./edits.ts";
import { rebuilt, rowsOf, storable, worked } from "./edits.ts";
import { isPlanned } from "./workload.ts";

const FEATURES = [
  "release",
  "rollback",
  "members",
  "parts",
  "queue",
  "short sessions",
  "slices",
  "small limits",
  "padding",
  "watch",
  "remote",
  "invalid inputs",
  "failing upgrade",
] as const;
/** The edits of which a command can make several. */
const COMMON_EDITS = [...CHANGES, "replace", "rows", "link"] as const;
const EDITS = [...COMMON_EDITS, "lock", "remind", "foreign"] as const;
const ENDINGS = ["nothing", "input", "part", "large", "function", "refusal", "exception"] as const;
/** The commands, each with the versions that have it. */
const VERSIONS = { kept: [1, 2], "a name/é": [1, 2], removed: [1], added: [2], unknown: [] };
/** The fields of the state. In an array, they are its items. */
const FIELDS = [
  "count",
  "digest",
  "dueAt",
  "foreign",
  "padding",
  "queue",
  "a",
  "b",
  "c",
  "added",
] as const;
const SLOTS = ["a", "b", "c"] as const;
/** Values that cannot be stored, and so fail their command. */
const FOREIGN = [
  new Rng(1, "a class"),
  Symbol("id"),
  { [Symbol("key")]: 1 },
  [/x/],
  () => 0,
  Object.assign([1], { name: 1 }),
];

type Field = (typeof FIELDS)[number];
export type Name = keyof typeof VERSIONS;

export interface Input {
  readonly id: number;
  /** The last edit of the command. */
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
    // In tiny parts, a large value would take up the whole run.
    const sizes = this.features.has("parts") ? { largePpm: 0 } : {};
    const ownValue = valuesOf(seed, sizes);
    this.#inputValue = valuesOf(seed, { ...sizes, without: ["sparse"] });
    this.#ownValue = (own) => storable(ownValue(own));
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
    // These have no effect, or cost a megabyte. They come in runs, so that they also meet each other.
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

  /** The function of all commands. `now` is the time of the wall clock, which differs between the members and between two attempts. */
  run(state: object, input: Input, info: CommandInfo, now: number): unknown {
    const rng = new Rng(input.choice, "command");
    const count = countOf(state) + 1;
    write(state, "count", count);
    const digest = Math.imul(Number(read(state, "digest") ?? 0), 31) + input.id + info.version;
    write(state, "digest", (digest + now) | 0);
    if (this.features.has("queue")) write(state, "queue", worked(read(state, "queue"), rng));
    for (let left = input.id < 0 ? 0 : rng.pick([0, 0, 1, 3]); left > 0; left -= 1)
      this.edit(state, { ...input, edit: rng.pick(COMMON_EDITS) }, rng, info.time);
    this.edit(state, input, rng, info.time);
    const part = copyable(rng.pick(partsOf(state)));
    // Libraries such as immer freeze the root.
    if (input.edit === "lock" && rng.chance(200_000)) Object.freeze(state);
    if (input.ending === "refusal") throw new Refusal(`NO_${input.id}`, { part, count, now });
    // oxlint-disable-next-line typescript/only-throw-error -- Users throw anything.
    if (input.ending === "exception") throw rng.pick([new TypeError("a bug"), "a bug", undefined]);
    if (input.ending === "function") return { run: () => count };
    const lengths = this.features.has("parts") ? [500, 5000] : [20_000, 600_000, 1_100_000];
    if (input.ending === "large") return `${count}`.padEnd(rng.pick(lengths));
    if (input.ending === "input") return copyable(input);
    return input.ending === "part" ? rng.pick([part, [count, now, part, info]]) : undefined;
  }

  /** Changes a part of the state. */
  edit(state: object, { id, edit, value: given }: Input, rng: Rng, time: number): void {
    const value = rng.chance(700_000) ? given : this.#ownValue(rng);
    const [parts, slot] = [partsOf(state), rng.pick(SLOTS)];
    const objects = parts.filter(isObject);
    if (edit === "remind") write(state, "dueAt", id < 0 ? undefined : time + rng.below(300));
    else if (edit === "foreign") write(state, "foreign", rng.pick(FOREIGN));
    else if (edit === "rows") write(state, slot, rowsOf(rng));
    else if (edit === "replace" || objects.length === 0) write(state, slot, value);
    else if (edit === "lock") lock(rng.pick(objects), rng);
    else if (edit === "link" && rng.chance(300_000)) write(state, slot, rng.pick(parts));
    else if (edit === "link") change(rng.pick(objects), "put", rng.pick(objects), rng);
    else if (edit === "rebuild" && rng.chance(700_000))
      write(state, slot, rebuilt(read(state, slot), value, rng));
    else {
      // The collections in the slots are the largest ones.
      const whole = read(state, slot);
      change(isObject(whole) && rng.chance(400_000) ? whole : rng.pick(objects), edit, value, rng);
    }
  }

  /** The function `upgrade`. It can throw after it has changed the state. */
  upgrade(state: object, { index }: CommandInfo, now: number): object | undefined {
    const rng = new Rng(index, "upgrade");
    const input = this.callOf(index).input;
    this.edit(state, { ...input, edit: rng.pick(CHANGES) }, rng, 0);
    write(state, "digest", (index + now) | 0);
    if (this.features.has("failing upgrade") && index % 2 === 0) throw new TypeError("a bug");
    if (this.upgradeKind === "in place" || this.shape !== "fields") return undefined;
    return { ...state, added: input.value };
  }
}

export function parsed(input: Input): Input {
  return { ...input, parsed: (input.parsed ?? 0) + 1 };
}

export function read(state: object, field: Field): unknown {
  if (isMap(state)) return state.get(field);
  return Reflect.get(state, Array.isArray(state) ? FIELDS.indexOf(field) : field);
}

function write(state: object, field: Field, value: unknown): void {
  if (isMap(state)) state.set(field, value);
  else setField(state, Array.isArray(state) ? `${FIELDS.indexOf(field)}` : field, value);
}

/** Returns the number of commands that a state contains. */
export function countOf(state: object): number {
  return Number(read(state, "count") ?? 0);
}

/** The digests of the paddings, which never change. */
const paddings = new WeakMap<object, number>();

/** Returns the digest of the padding of a state. */
export function paddingOf(state: object): number {
  const padding = read(state, "padding") ?? [];
  return paddings.getOrInsertComputed(padding, () => crc32(describeValue(padding, true)));
}

/** Describes a state exactly, without its padding. */
export function describeState(given: object): string {
  // The copy is not locked, unlike the maps and sets of a view.
  const state = copyOfState(given);
  const fields = FIELDS.map((field) => (field === "padding" ? 0 : read(state, field)));
  const keys = isMap(state) ? [...state.keys()] : Object.keys(state);
  return describeValue([state.constructor?.name, keys, fields], true);
}

/** Returns a copy that keeps shared objects and cycles. It shares the padding with the original. */
export function copyOfState(state: object): object {
  const padding = read(state, "padding");
  return copied(state, new Map([[padding, padding]])) as object;
}

/** Returns the slots, and their first parts at every depth. */
export function partsOf(state: object): unknown[] {
  const parts = new Set([...SLOTS, "added" as const].map((slot) => read(state, slot)));
  for (const part of parts)
    if (parts.size < 60) for (const inner of childrenOf(part).slice(-5)) parts.add(inner);
  return [...parts];
}
