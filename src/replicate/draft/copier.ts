/**
 * Copies the values that a command has made, and checks that they can be stored exactly. The state never shares an object with the user's
 * code, so a later command cannot change a constant through it. The copy keeps order, shared objects and cycles, at any depth.
 */

import { isDeepStrictEqual } from "node:util";
import { isObject, putField } from "../../raft/util/objects.ts";
import {
  emptyOf,
  fieldOf,
  isBytes,
  isCollection,
  keysOf,
  kindOf,
  leafToJson,
  stepOf,
} from "../../raft/codec/values.ts";
import { copyOfOpaque, HOLE, indexOf, isOpaque, MAX_HOLES, type Opaque } from "./contents.ts";
import { MAX_ENTRIES, TOO_MANY_ENTRIES } from "./contents.ts";

/** The place of a value, for messages. The root has no parent. */
export interface Place {
  readonly parent: Place | undefined;
  readonly key: unknown;
}

/** The `key` of a value that is itself a key of a `Map`, or a member of a `Set`. */
export const MEMBER: unique symbol = Symbol("member");

interface Task extends Place {
  readonly source: object;
  readonly copy: object;
  readonly kind: string;
}

/**
 * Returns a deep copy of a value in which nothing is frozen. Use it instead of `structuredClone`, which throws for the state that a command
 * or a read gets. Throws a `TypeError` with the path of a part that a state cannot hold.
 */
export function copy<Value>(value: Value): Value {
  const copier = new Copier(() => undefined);
  const result = copier.take(value, undefined, "value");
  copier.finish();
  return result as Value;
}

/** Returns a path such as `state.rows[3]`. @internal */
export function pathOf(place: Place): string {
  const steps: string[] = [];
  let each = place;
  for (; each.parent !== undefined; each = each.parent) {
    const { key } = each;
    steps.push(typeof key === "string" || typeof key === "number" ? stepOf(key) : "[…]");
  }
  return (
    (typeof each.key === "string" ? each.key : "state") + steps.toReversed().slice(0, 20).join("")
  );
}

/** Calls `refuse` if a date or bytes have a field of their own, which a copy would lack. @internal */
export function checkOpaque(value: Opaque, kind: string, refuse: (problem: string) => never): void {
  keysOf(value, kind, refuse);
  // This comparison finds the named fields without making a string of each index.
  if (ArrayBuffer.isView(value) && !isDeepStrictEqual(value, value.subarray()))
    refuse(`is a ${kind} with a named field, which cannot be stored`);
}

/** @internal */
export class Copier {
  /** The copy of each object. */
  readonly copies: Map<object, object> = new Map();
  /** The originals of all bytes. */
  readonly bytes: (Place & { readonly source: Uint8Array })[] = [];
  readonly #known: (value: object, refuse: (problem: string) => never) => object | undefined;
  readonly #tasks: Task[] = [];
  /** The place of the value that is being checked. */
  #parent: Place | undefined;
  #key: unknown;

  /** `known` returns the object that takes the place of a value which needs no copy. */
  constructor(known: (value: object, refuse: (problem: string) => never) => object | undefined) {
    this.#known = known;
  }

  /** Returns the copy of a value. An object is empty until `finish`. Both methods throw a `TypeError` for a value that cannot be stored. */
  take(value: unknown, parent: Place | undefined, key: unknown): unknown {
    this.#parent = parent;
    this.#key = key;
    if (!isObject(value)) {
      if (typeof value === "function" || (typeof value === "symbol" && value !== HOLE))
        leafToJson(value, this.#refuse);
      return value;
    }
    const known = this.#known(value, this.#refuse) ?? this.copies.get(value);
    if (known !== undefined) return known;
    const kind = kindOf(value);
    const made = isOpaque(kind) ? copyOfOpaque(value as object as Opaque, kind) : emptyOf(kind);
    this.copies.set(value, made);
    this.#tasks.push({ source: value, copy: made, kind, parent, key });
    return made;
  }

  finish(): void {
    for (let task = this.#tasks.pop(); task !== undefined; task = this.#tasks.pop())
      this.#fill(task);
  }

  #fill(task: Task): void {
    const { source, copy: made, kind } = task;
    this.#parent = task.parent;
    this.#key = task.key;
    if (isOpaque(kind)) checkOpaque(source as Opaque, kind, this.#refuse);
    const keys = isOpaque(kind) ? undefined : keysOf(source, kind, this.#refuse);
    if (keys !== undefined) return this.#fillFields(task, keys);
    if (isCollection(kind) && (source as Set<unknown>).size > MAX_ENTRIES)
      this.#refuse(TOO_MANY_ENTRIES);
    if (isBytes(kind)) this.bytes.push({ ...task, source: source as Uint8Array });
    else if (Array.isArray(made))
      for (const item of source as unknown[]) made.push(this.take(item, task, made.length));
    else if (made instanceof Set)
      for (const key of source as Set<unknown>) made.add(this.take(key, task, MEMBER));
    else if (made instanceof Map)
      for (const [key, value] of source as Map<unknown, unknown>)
        made.set(this.take(key, task, MEMBER), this.take(value, task, key));
  }

  #fillFields(task: Task, keys: readonly string[]): void {
    const { source, copy: made } = task;
    if (Array.isArray(source)) {
      const name = keys.find((key) => indexOf(key) < 0);
      if (name !== undefined) this.#refuse(`is an array, and cannot store the field ${name}`);
      if (source.length - keys.length > MAX_HOLES) this.#refuse(`has more than ${MAX_HOLES} holes`);
      (made as unknown[]).length = source.length;
    }
    let count = 0;
    for (const key of keys) {
      this.#parent = task;
      this.#key = key;
      putField(made, key, this.take(fieldOf(source, key, this.#refuse), task, key), count++);
    }
  }

  readonly #refuse = (problem: string): never => {
    throw new TypeError(`${pathOf({ parent: this.#parent, key: this.#key })} ${problem}`);
  };
}
