/**
 * The state as a read gets it: each object is behind a view that refuses writes.
 *
 * All views are replaced when the state changes. So a selector that remembers its result by any object of the state never goes stale, and the
 * views of a large scan are released by the next change.
 */

import { isObject } from "../../raft/util/objects.ts";
import { kindOf, STANDS_FOR } from "../../raft/codec/values.ts";
import { collectionOf, mapped, type Backing } from "./collections.ts";
import { copyOfOpaque, isOpaque, type Opaque } from "./contents.ts";

export class Views {
  #views = new Map<object, object>();
  /** The copies of dates and bytes, and their originals. A read can change them, so each read gets its own. */
  readonly #copies = new Map<object, object>();
  readonly #originals = new Map<unknown, object>();
  readonly #handler: ProxyHandler<object> = {
    get: (item, key) => {
      if (key === STANDS_FOR) return item;
      const value = (item as Record<string | symbol, unknown>)[key];
      return isObject(value) && Object.hasOwn(item, key) ? this.#viewOf(value) : value;
    },
    getOwnPropertyDescriptor: (item, key) => {
      const field = Reflect.getOwnPropertyDescriptor(item, key);
      if (field !== undefined) field.value = this.show(field.value);
      return field;
    },
    set: refuse,
    defineProperty: refuse,
    deleteProperty: refuse,
    setPrototypeOf: refuse,
    preventExtensions: refuse,
  };

  /** Number of objects that have a view. */
  get size(): number {
    return this.#views.size;
  }

  /** Calls `read` with the view of `root`. */
  read<Value>(root: object, read: (view: object) => Value): Value {
    // A view can outlive its read, and make copies that are stale by now.
    this.#dropCopies();
    try {
      return read(this.#viewOf(root));
    } finally {
      this.#dropCopies();
    }
  }

  /** Makes later reads get new views. */
  forget(): void {
    if (this.#views.size > 0) this.#views = new Map();
  }

  readonly show = (value: unknown): unknown => (isObject(value) ? this.#viewOf(value) : value);

  /** Returns the object of the state that a key stands for. */
  keyOf(key: unknown): unknown {
    return isObject(key) ? (Reflect.get(key, STANDS_FOR) ?? this.#originals.get(key) ?? key) : key;
  }

  #viewOf(item: object): object {
    let view = this.#views.get(item);
    if (view !== undefined) return view;
    const kind = kindOf(item);
    if (isOpaque(kind)) return this.#copies.get(item) ?? this.#copy(item as Opaque, kind);
    view =
      kind === "Map" || kind === "Set"
        ? collectionOf(kind, new ReadBacking(item as Map<unknown, unknown>, this))
        : new Proxy(item, this.#handler);
    this.#views.set(item, view);
    return view;
  }

  #copy(item: Opaque, kind: string): object {
    const copy = copyOfOpaque(item, kind);
    this.#copies.set(item, copy);
    this.#originals.set(copy, item);
    return copy;
  }

  #dropCopies(): void {
    if (this.#copies.size > 0) for (const each of [this.#copies, this.#originals]) each.clear();
  }
}

/** Returns a function for a read that passes the real state to `select`. Any other value is returned as it is. */
export function withBareState(select: unknown): unknown {
  if (typeof select !== "function") return select;
  return (view: object, info: unknown): unknown =>
    select(Reflect.get(view, STANDS_FOR) ?? view, info);
}

class ReadBacking implements Backing {
  /** It can also be a `Set`, whose collection calls only the methods that both have. */
  readonly source: Map<unknown, unknown>;
  readonly #views: Views;

  constructor(source: Map<unknown, unknown>, views: Views) {
    this.source = source;
    this.#views = views;
  }

  get size(): number {
    return this.source.size;
  }

  has(key: unknown): boolean {
    return this.source.has(this.#views.keyOf(key));
  }

  get(key: unknown): unknown {
    return this.#views.show(this.source.get(this.#views.keyOf(key)));
  }

  keys(): Iterator<unknown> {
    return mapped(this.source.keys(), this.#views.show);
  }

  values(): Iterator<unknown> {
    return mapped(this.source.values(), this.#views.show);
  }

  entries(): Iterator<[unknown, unknown]> {
    const { show } = this.#views;
    return mapped(this.source.entries(), (entry) => [show(entry[0]), show(entry[1])]);
  }

  set(): never {
    return refuse();
  }

  delete(): never {
    return refuse();
  }

  clear(): never {
    return refuse();
  }
}

function refuse(): never {
  throw new TypeError(
    "a read cannot change the state: copy the value first, as toSorted(), { ...row } and copy(row) do",
  );
}
