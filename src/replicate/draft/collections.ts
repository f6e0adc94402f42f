/**
 * The `Map` and the `Set` that a command or a read gets in place of the real one.
 *
 * They must not be proxies, because libraries ask V8 whether a value is a `Map`: lodash would clone a proxy as an empty map, and Node would call
 * any two sets equal. So they are real collections with other methods. Their only real item is a symbol, at which `structuredClone` throws
 * instead of returning an empty copy. They are frozen, so that immer does not walk them.
 *
 * `Map.prototype.get.call(map, key)` reads the real items, and calls no code that could answer or throw. Only a real collection with the whole
 * content satisfies both that call and `util.types.isMap`, and filling one would make each command as slow as its collection is large.
 */

import { inspect } from "node:util";
import { STANDS_FOR } from "../../raft/codec/values.ts";
import { inspected } from "./inspection.ts";

/** The content of a collection, with keys and values as the user's function sees them. */
export interface Backing {
  /** The value of the property `STANDS_FOR`. */
  readonly source: object;
  readonly size: number;
  has(key: unknown): boolean;
  get(key: unknown): unknown;
  keys(): Iterator<unknown>;
  values(): Iterator<unknown>;
  entries(): Iterator<[unknown, unknown]>;
  set(key: unknown, value: unknown): void;
  delete(key: unknown): boolean;
  clear(): void;
}

const UNCLONABLE = Symbol("a part of the replicated state, which needs copy() of quorate/raft");

export function collectionOf(kind: string, backing: Backing): object {
  return kind === "Map" ? new StateMap(backing) : new StateSet(backing);
}

/** Whether a method of `Map.prototype` or `Set.prototype` was called on this collection directly, and has missed its content. */
export function wasBypassed(collection: object): boolean {
  const { prototype } = collection instanceof StateMap ? Map : Set;
  return Reflect.get(prototype, "size", collection) !== 1;
}

/** Converts each value of an iterator. Like the iterators of a real collection, the result goes on after a `break`. */
export function mapped<From, To>(
  from: Iterator<From>,
  convert: (value: From) => To,
): MapIterator<To> {
  return new Mapped(from, convert) as Iterator<To> as MapIterator<To>;
}

class Mapped<From, To> extends Iterator<To> {
  readonly #from: Iterator<From>;
  readonly #convert: (value: From) => To;

  constructor(from: Iterator<From>, convert: (value: From) => To) {
    super();
    this.#from = from;
    this.#convert = convert;
  }

  next(): IteratorResult<To, undefined> {
    const step = this.#from.next();
    if (step.done === true) return { value: undefined, done: true };
    return { value: this.#convert(step.value), done: false };
  }
}

class StateMap extends Map<unknown, unknown> {
  readonly #backing: Backing;

  constructor(backing: Backing) {
    super();
    this.#backing = backing;
    Map.prototype.set.call(this, UNCLONABLE, 0);
    Object.freeze(this);
  }

  get [STANDS_FOR](): object {
    return this.#backing.source;
  }

  override get size(): number {
    return this.#backing.size;
  }

  override has(key: unknown): boolean {
    return this.#backing.has(key);
  }

  override get(key: unknown): unknown {
    return this.#backing.get(key);
  }

  override set(key: unknown, value: unknown): this {
    this.#backing.set(key, value);
    return this;
  }

  override getOrInsert(key: unknown, value: unknown): unknown {
    return this.getOrInsertComputed(key, () => value);
  }

  override getOrInsertComputed(key: unknown, make: (key: unknown) => unknown): unknown {
    if (!this.has(key)) this.set(key, make(key === 0 ? 0 : key));
    return this.get(key);
  }

  override delete(key: unknown): boolean {
    return this.#backing.delete(key);
  }

  override clear(): void {
    this.#backing.clear();
  }

  override keys(): MapIterator<unknown> {
    return this.#backing.keys() as MapIterator<unknown>;
  }

  override values(): MapIterator<unknown> {
    return this.#backing.values() as MapIterator<unknown>;
  }

  override entries(): MapIterator<[unknown, unknown]> {
    return this.#backing.entries() as MapIterator<[unknown, unknown]>;
  }

  override [Symbol.iterator](): MapIterator<[unknown, unknown]> {
    return this.entries();
  }

  override forEach(visit: (value: unknown, key: unknown, map: this) => void, self?: unknown): void {
    for (const [key, value] of this.entries()) visit.call(self, value, key, this);
  }

  [inspect.custom](): Map<unknown, unknown> {
    return inspected(this, new Map(this));
  }
}

class StateSet extends Set<unknown> {
  readonly #backing: Backing;

  constructor(backing: Backing) {
    super();
    this.#backing = backing;
    Set.prototype.add.call(this, UNCLONABLE);
    Object.freeze(this);
  }

  get [STANDS_FOR](): object {
    return this.#backing.source;
  }

  override get size(): number {
    return this.#backing.size;
  }

  override has(key: unknown): boolean {
    return this.#backing.has(key);
  }

  override add(key: unknown): this {
    this.#backing.set(key, true);
    return this;
  }

  override delete(key: unknown): boolean {
    return this.#backing.delete(key);
  }

  override clear(): void {
    this.#backing.clear();
  }

  override keys(): SetIterator<unknown> {
    return this.#backing.keys() as SetIterator<unknown>;
  }

  override values(): SetIterator<unknown> {
    return this.keys();
  }

  override entries(): SetIterator<[unknown, unknown]> {
    return mapped(this.keys(), (key): [unknown, unknown] => [key, key]);
  }

  override [Symbol.iterator](): SetIterator<unknown> {
    return this.keys();
  }

  override forEach(visit: (value: unknown, key: unknown, set: this) => void, self?: unknown): void {
    for (const key of this.keys()) visit.call(self, key, key, this);
  }

  [inspect.custom](): Set<unknown> {
    return inspected(this, new Set(this));
  }
}

// Libraries make a new collection with `new value.constructor()`, and Node compares the constructors.
Object.defineProperty(StateMap.prototype, "constructor", { value: Map });
Object.defineProperty(StateSet.prototype, "constructor", { value: Set });

// Methods such as `union` read the real items of their set. They all leave it unchanged, so they can run on a copy.
for (const name of Object.getOwnPropertyNames(Set.prototype))
  if (!Object.hasOwn(StateSet.prototype, name))
    Object.defineProperty(StateSet.prototype, name, {
      value(this: StateSet, ...given: unknown[]): unknown {
        return Reflect.apply(Reflect.get(Set.prototype, name) as Function, new Set(this), given);
      },
    });

// In sloppy mode, a frozen object ignores `map[key] = value` without an error. But the assignment first looks for a setter in its prototypes.
for (const { prototype } of [StateMap, StateSet]) {
  const set = (_: object, key: string | symbol): never => {
    const kind = prototype.constructor.name;
    throw new TypeError(
      `a ${kind} of the state cannot store the field ${String(key)}: use its methods`,
    );
  };
  const parent = Object.create(Object.getPrototypeOf(prototype) as object) as object;
  Object.setPrototypeOf(prototype, new Proxy(parent, { set }));
}
