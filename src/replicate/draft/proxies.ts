/**
 * Makes the handle of a plain object or an array look like that value. What a patch cannot express throws, and never passes silently.
 *
 * The target of a proxy is empty, because V8 compares some answers with it. It gets the fields only when the command freezes the proxy, as
 * immer and Redux do. That lasts until the command ends.
 */

import { inspect } from "node:util";
import { putField } from "../../raft/util/objects.ts";
import { STANDS_FOR } from "../../raft/codec/values.ts";
import { HOLE, indexOf, MAX_HOLES, namesOf, type Keyed, type List } from "./contents.ts";
import { inspected } from "./inspection.ts";

/** An object of the state within one command, as far as its proxy needs it. `handles.ts` implements it. */
interface Handle {
  readonly item: object;
  readonly kind: string;
  readonly shown: object;
  readonly keyed: Keyed;
  readonly list: List;
  writeKeyed(): Keyed;
  writeList(): List;
  valueAt(key: unknown): unknown;
  itemAt(at: number): unknown;
  fail(problem: string): never;
}

type Key = string | symbol;

/** The operations that differ between plain objects and arrays. */
interface Access<Target> {
  readonly handleOf: (target: Target) => Handle;
  readonly get: (target: Target, key: Key, receiver?: unknown) => unknown;
  readonly hasOwn: (handle: Handle, key: Key) => boolean;
  readonly keys: (handle: Handle) => string[];
  readonly put: (handle: Handle, key: string, value: unknown) => void;
  readonly remove: (handle: Handle, key: string) => void;
}

export function proxyOf(handle: Handle): object {
  return handle.kind === "Array"
    ? new Proxy(new ArrayTarget(handle), ARRAY)
    : new Proxy(new ObjectTarget(handle), OBJECT);
}

class ObjectTarget {
  readonly #handle: Handle;

  constructor(handle: Handle) {
    this.#handle = handle;
  }

  static readonly handleOf = (target: ObjectTarget): Handle => target.#handle;

  /** `inspect` looks for this method on the target, and calls it on the proxy. */
  [inspect.custom](): object {
    const fields = Object.fromEntries(Object.entries(this));
    return inspected(this, Object.setPrototypeOf(fields, Reflect.getPrototypeOf(this)) as object);
  }
}

class ArrayTarget extends Array<unknown> {
  readonly #handle: Handle;

  constructor(handle: Handle) {
    super();
    this.#handle = handle;
  }

  static readonly handleOf = (target: ArrayTarget): Handle => target.#handle;

  [inspect.custom](): unknown[] {
    return inspected(this, this.slice());
  }
}

const OBJECT = handlerOf<ObjectTarget>({
  handleOf: ObjectTarget.handleOf,
  get(target, key, receiver) {
    const handle = ObjectTarget.handleOf(target);
    if (typeof key === "symbol") return key === STANDS_FOR ? handle : undefined;
    const value = handle.valueAt(key);
    if (value !== undefined || handle.kind === "bare" || handle.keyed.has(key)) return value;
    return Reflect.get(Object.prototype, key, receiver);
  },
  hasOwn: (handle, key) => typeof key === "string" && handle.keyed.has(key),
  keys: (handle) => namesOf(handle.keyed),
  put: (handle, key, value) => handle.writeKeyed().set(key, value),
  remove: (handle, key) => handle.writeKeyed().delete(key),
});

const ARRAY = handlerOf<ArrayTarget>({
  handleOf: ArrayTarget.handleOf,
  get(target, key) {
    const handle = ArrayTarget.handleOf(target);
    if (key === "length") return handle.list.length;
    const at = indexOf(key);
    if (at < 0)
      return key === STANDS_FOR ? handle : (EDITS.get(key) ?? Reflect.get(handle.item, key));
    const item = at < handle.list.length ? handle.itemAt(at) : undefined;
    return item === HOLE ? undefined : item;
  },
  hasOwn({ list }, key) {
    const at = indexOf(key);
    return at < 0 ? key === "length" : at < list.length && list.get(at) !== HOLE;
  },
  keys({ list }) {
    const keys: string[] = [];
    for (let at = 0; at < list.length; at += 1) if (list.get(at) !== HOLE) keys.push(`${at}`);
    keys.push("length");
    return keys;
  },
  put(handle, key, value) {
    const at = key === "length" ? Number(value) : indexOf(key);
    if (key === "length" && at >>> 0 !== at) throw new RangeError("Invalid array length");
    if (at < 0) handle.fail(`is an array, and cannot store the field ${key}`);
    const list = handle.writeList();
    if (at - list.length > MAX_HOLES) handle.fail(`would get more than ${MAX_HOLES} holes`);
    if (at > list.length)
      list.splice(list.length, 0, Array.from({ length: at - list.length }).fill(HOLE));
    if (key === "length") {
      if (at < list.length) list.splice(at, list.length - at, []);
    } else if (at < list.length) list.set(at, value);
    else list.splice(at, 0, [value]);
  },
  remove(handle, key) {
    if (key === "length") handle.fail("is an array, whose length cannot be deleted");
    handle.writeList().set(indexOf(key), HOLE);
  },
});

/** The built-in forms of these methods would write each later item of the array anew. */
const EDITS = new Map<Key, unknown>([
  edit("splice", spliced),
  edit("shift", (handle) => spliced(handle, [0, 1])[0]),
  edit("unshift", (handle, values) => (spliced(handle, [0, 0, ...values]), handle.list.length)),
  edit("push", (handle, values) => {
    const list = handle.writeList();
    list.splice(list.length, 0, values);
    return list.length;
  }),
]);

/** A library can call the method of a proxy on another array. That call gets the built-in method. */
function edit(name: string, run: (handle: Handle, given: unknown[]) => unknown): [Key, unknown] {
  const builtIn = Reflect.get(Array.prototype, name) as Function;
  return [
    name,
    function (this: object, ...given: unknown[]): unknown {
      const handle = Reflect.get(this, STANDS_FOR) as Handle | undefined;
      const isOwn = handle?.shown === this && Object.isExtensible(this);
      return isOwn ? run(handle, given) : Reflect.apply(builtIn, this, given);
    },
  ];
}

function spliced(handle: Handle, given: readonly unknown[]): unknown[] {
  const { length } = handle.list;
  const [first = 0, wanted = given.length === 1 ? length : 0] = given
    .slice(0, 2)
    .map((number) => Math.trunc(Number(number)) || 0);
  const start = first < 0 ? Math.max(0, length + first) : Math.min(first, length);
  const removed: unknown[] = [];
  removed.length = Math.max(0, Math.min(wanted, length - start));
  for (let at = 0; at < removed.length; at += 1) {
    const item = handle.itemAt(start + at);
    if (item !== HOLE) removed[at] = item;
  }
  handle.writeList().splice(start, removed.length, given.slice(2));
  return removed;
}

function handlerOf<Target extends object>(access: Access<Target>): ProxyHandler<Target> {
  const { handleOf, get, hasOwn, keys, put, remove } = access;
  const prototypeOf = (target: Target) =>
    Object.getPrototypeOf(handleOf(target).item) as object | null;
  const writable = (target: Target, key: Key): Handle => {
    const handle = handleOf(target);
    if (!Object.isExtensible(target)) handle.fail("was frozen by this command, and cannot change");
    if (typeof key === "symbol") handle.fail(`cannot store the key ${String(key)}`);
    return handle;
  };
  return {
    get,
    has: (target, key) => hasOwn(handleOf(target), key) || key in (prototypeOf(target) ?? BARE),
    ownKeys: (target) => keys(handleOf(target)),
    getPrototypeOf: prototypeOf,
    getOwnPropertyDescriptor(target, key) {
      if (!Object.isExtensible(target)) return Reflect.getOwnPropertyDescriptor(target, key);
      if (!hasOwn(handleOf(target), key)) return undefined;
      const isField = key !== "length" || !Array.isArray(target);
      return {
        value: get(target, key),
        writable: true,
        enumerable: isField,
        configurable: isField,
      };
    },
    set(target, key, value, receiver) {
      // The receiver differs if the proxy is only the prototype of the object that is changed.
      if (receiver !== handleOf(target).shown) return Reflect.set({}, key, value, receiver);
      const handle = writable(target, key);
      if (key === "__proto__" && handle.kind !== "bare" && !hasOwn(handle, key))
        handle.fail("cannot store __proto__, which would replace its prototype: use a Map");
      put(handle, key as string, value);
      return true;
    },
    deleteProperty(target, key) {
      if (hasOwn(handleOf(target), key)) remove(writable(target, key), key as string);
      return true;
    },
    defineProperty(target, key, field) {
      if (!Object.isExtensible(target) && !("value" in field))
        return Reflect.defineProperty(target, key, field);
      const handle = writable(target, key);
      const exists = hasOwn(handle, key);
      const flags = [field.writable, field.enumerable, field.configurable];
      if (!("value" in field) || !flags.every((flag) => flag ?? exists))
        handle.fail(`can store ${String(key)} only as an ordinary field`);
      put(handle, key as string, field.value);
      return true;
    },
    setPrototypeOf: (target, prototype) =>
      prototype === prototypeOf(target) || handleOf(target).fail("cannot get another prototype"),
    preventExtensions(target) {
      if (!Object.isExtensible(target)) return true;
      Object.setPrototypeOf(target, prototypeOf(target));
      for (const [count, key] of keys(handleOf(target)).entries())
        putField(target, key, get(target, key), count);
      return Reflect.preventExtensions(target);
    },
  };
}

const BARE = Object.create(null) as object;
