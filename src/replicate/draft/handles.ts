/** The objects that one command has reached, and its writes to them. `proxies.ts` makes them look like plain values. */

import { isObject } from "../../raft/util/objects.ts";
import { kindOf, STANDS_FOR } from "../../raft/codec/values.ts";
import { collectionOf, mapped, type Backing } from "./collections.ts";
import { copyOfOpaque, hasFields, isOpaque, type Keyed, type List } from "./contents.ts";
import { MEMBER, pathOf, type Place } from "./copier.ts";
import { KeyedOverlay, ListOverlay, type Layer } from "./overlays.ts";
import { proxyOf } from "./proxies.ts";

export const STALE =
  "belongs to an earlier command or to a read: keep copy(value) instead of a part of the state";

/** All handles of one command. Each object has at most one, so that `===` works. */
export class Handles {
  readonly layer: Layer;
  readonly root: Handle;
  /** The handles with an overlay. */
  readonly written: Handle[] = [];
  /** The handles of maps and sets. */
  collections: Handle[] | undefined = undefined;
  /** The handles of dates and bytes, by the copy that the command has got. */
  copies: Map<object, Handle> | undefined = undefined;
  isOpen = true;
  /** All handles but the root's. Many commands need no other. */
  #byItem: Map<object, Handle> | undefined = undefined;

  /** `layer` has the writes of earlier commands. */
  constructor(root: object, layer: Layer) {
    this.layer = layer;
    this.root = new Handle(this, root, undefined, undefined);
  }

  /** Returns the handle of an object of the state, if the command has reached it. */
  find(item: object): Handle | undefined {
    return item === this.root.item ? this.root : this.#byItem?.get(item);
  }

  /** Returns a value of the state as the command sees it. */
  show(value: unknown, parent: Handle, key: unknown): unknown {
    if (!isObject(value)) return value;
    let handle = this.find(value);
    if (handle === undefined)
      (this.#byItem ??= new Map()).set(value, (handle = new Handle(this, value, parent, key)));
    return handle.shown;
  }

  /** Reverses `show`. Returns `undefined` for an object that the command has made, and `"stale"` for one that another function has got. */
  behind(shown: object): Handle | "stale" | undefined {
    const source: unknown = Reflect.get(shown, STANDS_FOR);
    if (source === undefined) return this.copies?.get(shown);
    if (!(source instanceof Handle) || source.handles !== this) return "stale";
    // Another object can inherit the property, or pass it on.
    return source.shown === shown ? source : undefined;
  }
}

/** An object of the state within one command. `parent` and `key` say where the command has first found it. */
export class Handle implements Place {
  readonly handles: Handles;
  readonly item: object;
  readonly kind: string;
  readonly parent: Handle | undefined;
  readonly key: unknown;
  /** The value that the command gets in place of `item`. */
  readonly shown: object;
  /** The writes of the command. Its values are as the command has given them, but its keys are objects of the state where possible. */
  overlay: KeyedOverlay | ListOverlay | undefined = undefined;
  /** The content before the command. */
  readonly #under: Keyed | List | undefined;

  constructor(handles: Handles, item: object, parent: Handle | undefined, key: unknown) {
    const [kind, { layer }] = [kindOf(item), handles];
    this.handles = handles;
    this.item = item;
    this.kind = kind;
    this.parent = parent;
    this.key = key;
    if (isOpaque(kind)) {
      this.shown = copyOfOpaque(layer.opaque(item), kind);
      (handles.copies ??= new Map()).set(this.shown, this);
      return;
    }
    this.#under = kind === "Array" ? layer.list(item) : layer.keyed(item, kind);
    if (kind === "Array" || hasFields(kind)) this.shown = proxyOf(this);
    else {
      this.shown = collectionOf(kind, new DraftBacking(this));
      (handles.collections ??= []).push(this);
    }
  }

  /** The present content of a plain object, a `Map` or a `Set`. */
  get keyed(): Keyed {
    return this.#content as Keyed;
  }

  get list(): List {
    return this.#content as List;
  }

  writeKeyed(): KeyedOverlay {
    const content = this.keyed;
    if (this.overlay === undefined) this.#begin(new KeyedOverlay(content));
    return this.overlay as KeyedOverlay;
  }

  writeList(): ListOverlay {
    const content = this.list;
    if (this.overlay === undefined) this.#begin(new ListOverlay(content));
    return this.overlay as ListOverlay;
  }

  valueAt(key: unknown): unknown {
    const value = this.keyed.get(key);
    if (!isObject(value) || (this.overlay as KeyedOverlay | undefined)?.owns(key)) return value;
    return this.handles.show(value, this, key);
  }

  /** Returns the item at an existing position of an array, or `HOLE`. */
  itemAt(at: number): unknown {
    const value = this.list.get(at);
    if (!isObject(value)) return value;
    const origin = (this.overlay as ListOverlay | undefined)?.originOf(at) ?? at;
    return origin < 0 ? value : this.handles.show(value, this, origin);
  }

  /** Throws a `TypeError` that names this object. */
  fail(problem: string): never {
    throw new TypeError(`${pathOf(this)} ${problem}`);
  }

  get #content(): Keyed | List | undefined {
    if (!this.handles.isOpen) this.fail(STALE);
    return this.overlay ?? this.#under;
  }

  #begin(overlay: KeyedOverlay | ListOverlay): void {
    this.overlay = overlay;
    this.handles.written.push(this);
  }
}

class DraftBacking implements Backing {
  readonly source: Handle;

  constructor(source: Handle) {
    this.source = source;
  }

  get size(): number {
    return this.source.keyed.size;
  }

  has(key: unknown): boolean {
    return this.source.keyed.has(this.#stored(key));
  }

  get(key: unknown): unknown {
    return this.source.valueAt(this.#stored(key));
  }

  set(key: unknown, value: unknown): void {
    this.source.writeKeyed().set(this.#stored(key), value);
  }

  delete(key: unknown): boolean {
    if (!this.has(key)) return false;
    this.source.writeKeyed().delete(this.#stored(key));
    return true;
  }

  clear(): void {
    this.source.writeKeyed().clear();
  }

  keys(): Iterator<unknown> {
    return mapped(this.#keys(), (key) => this.#shown(key));
  }

  values(): Iterator<unknown> {
    // The path of a value includes its key, so the key needs a handle, too.
    return mapped(this.#keys(), (key) => (this.#shown(key), this.source.valueAt(key)));
  }

  entries(): Iterator<[unknown, unknown]> {
    return mapped(this.#keys(), (key) => [this.#shown(key), this.source.valueAt(key)]);
  }

  /** Yields the stored keys, also if the command first writes while it iterates. */
  *#keys(): Generator<unknown, void> {
    const { source } = this;
    if (source.overlay !== undefined) return yield* source.keyed.keys();
    const written = (): KeyedOverlay | undefined => source.overlay as KeyedOverlay | undefined;
    for (const key of source.keyed.keys()) if (written()?.hides(key) !== true) yield key;
    yield* written()?.added?.keys() ?? [];
  }

  #stored(key: unknown): unknown {
    const handle = isObject(key) ? this.source.handles.behind(key) : undefined;
    if (handle === "stale") this.source.fail(`has got a key that ${STALE}`);
    return handle === undefined ? key : handle.item;
  }

  #shown(key: unknown): unknown {
    if (!isObject(key)) return key;
    const { source } = this;
    const isAdded = (source.overlay as KeyedOverlay | undefined)?.added?.has(key) === true;
    if (isAdded) return source.handles.find(key)?.shown ?? key;
    return source.handles.show(key, source, MEMBER);
  }
}
