/**
 * Turns the writes of a draft into a patch. `patch.ts` describes the format.
 *
 * A command that uses `filter`, a spread or a reducer replaces a whole collection to change one row. So a new collection is compared with the
 * one that it resembles, and the patch has only their difference. The sizes in this file choose between equivalent patches.
 */

import { isObject } from "../../raft/util/objects.ts";
import { base64Of, isBytes, kindOf, leafToJson } from "../../raft/codec/values.ts";
import { hasFields, HOLE, indexOf, isOpaque, keyedOf, listOf, namesOf } from "./contents.ts";
import type { Keyed, List, Opaque } from "./contents.ts";
import { MEMBER } from "./copier.ts";
import { KeyedOverlay, ListOverlay, type Layer } from "./overlays.ts";
import type { Change, Patch } from "./patch.ts";
import { runsOf } from "./runs.ts";

/** A place of an object in the state before the draft. */
export interface Origin {
  readonly parent: object;
  readonly key: unknown;
}

/** The writes of a draft. */
export interface Changes {
  readonly root: object;
  /** The state before the draft, and after it. */
  readonly under: Layer;
  readonly layer: Layer;
  /** A place for each old object that was changed or stored, and for the objects on the way to it. */
  readonly origins: Map<object, Origin>;
  /** The new objects. They have no overlay. */
  readonly made: ReadonlySet<object>;
}

/** A new collection with fewer items is written out. */
const FEW_ITEMS = 8;

/** An array with more pieces is arranged anew, because each splice moves its later items. */
const MANY_PIECES = 64;

/** The parts of deeper objects follow in changes of their own, so that neither side runs out of stack. */
const MAX_DEPTH = 32;

/** Bytes are compared in blocks of this size. Each block that differs gets a change. */
const BLOCK_BYTES = 1024;

export function patchOf(changes: Changes): Patch | undefined {
  return new Differ(changes).patch();
}

class Differ {
  readonly #draft: Changes;
  readonly #references: unknown[] = [];
  readonly #changes: Change[] = [];
  readonly #ids = new Map<object, number>();
  #madeCount = 0;
  /** Writes the changes of new objects. They come last, because a change must not begin within another. */
  readonly #later: (() => void)[] = [];
  #positions: Map<object, Map<unknown, number>> | undefined;

  constructor(draft: Changes) {
    this.#draft = draft;
    this.#ids.set(draft.root, 0);
  }

  patch(): Patch | undefined {
    for (const [item, overlay] of this.#draft.layer.overlays) {
      if (overlay instanceof KeyedOverlay) this.#writeKeyed(item, overlay);
      else if (overlay instanceof ListOverlay) this.#writeList(item, overlay);
      else this.#writeOpaque(item, overlay);
    }
    // The loop also runs the functions that it adds.
    for (const write of this.#later) write();
    return this.#changes.length === 0 ? undefined : [this.#references, ...this.#changes];
  }

  #writeKeyed(item: object, overlay: KeyedOverlay): void {
    const changes = this.#changes;
    overlay.replay({
      clear: () => void changes.push(["clear", this.#idOf(item)]),
      delete: (key) => changes.push(["delete", this.#idOf(item), this.#json(key)]),
      set: (key, value) => {
        // Assigning the same value is no change, as in `Object.assign(state, next)`.
        if (overlay.changed?.has(key) === true && Object.is(value, overlay.under.get(key))) return;
        const like = this.#likeOf(value, item, key);
        changes.push(["set", this.#idOf(item), this.#json(key), this.#json(value, like)]);
      },
    });
  }

  #writeList(item: object, overlay: ListOverlay): void {
    const { pieces, changed, under } = overlay;
    let written = changed?.size ?? 0;
    for (const piece of pieces) if (Array.isArray(piece)) written += piece.length;
    if (pieces.length > MANY_PIECES || written > FEW_ITEMS + under.length / 8)
      return this.#arrange(this.#idOf(item), overlay, item);
    overlay.replay({
      set: (at, value) => {
        if (Object.is(value, under.get(at))) return;
        const json = this.#json(value, this.#likeOf(value, item, at));
        this.#changes.push(["set", this.#idOf(item), at, json]);
      },
      splice: (start, count, values) => {
        const like = (value: unknown, at: number): object | undefined =>
          at < count ? this.#likeOf(value, item, start + at) : undefined;
        const json = values.map((value, at) => this.#json(value, like(value, at)));
        this.#changes.push(["splice", this.#idOf(item), start, count, json]);
      },
    });
  }

  #writeOpaque(item: object, after: Opaque): void {
    if (!(after instanceof Uint8Array))
      return void this.#changes.push(["time", this.#idOf(item), `${after.getTime()}`]);
    const before = this.#draft.under.opaque(item) as Uint8Array;
    for (let block = 0; block < after.length; block += BLOCK_BYTES) {
      let [from, to] = [block, Math.min(after.length, block + BLOCK_BYTES)];
      if (Buffer.compare(after.subarray(from, to), before.subarray(from, to)) === 0) continue;
      while (after[from] === before[from]) from += 1;
      while (after[to - 1] === before[to - 1]) to -= 1;
      this.#changes.push(["bytes", this.#idOf(item), from, base64Of(after.subarray(from, to))]);
    }
  }

  /** Describes `list` by the items of the old array `like`, which the object `id` has at first. */
  #arrange(id: number, list: List, like: object): void {
    const { under, origins, made } = this.#draft;
    const runs = runsOf(list, under.list(like), {
      positionOf(item) {
        const origin = origins.get(item);
        return made.has(item) ? -1 : origin?.parent === like ? (origin.key as number) : undefined;
      },
      encode: (value, replaced) => this.#json(value, this.#likeOf(value, like, replaced)),
    });
    this.#changes.push(["arrange", id, runs]);
  }

  /** Returns the old value of a key, if the new `value` may be a changed copy of it. */
  #likeOf(value: unknown, parent: object | undefined, key: unknown): object | undefined {
    const { under, origins, made, root } = this.#draft;
    if (parent === undefined || !isObject(value) || isObject(key) || !made.has(value))
      return undefined;
    const kind = kindOf(parent);
    const list = kind === "Array" ? under.list(parent) : undefined;
    if (list !== undefined && (key as number) >= list.length) return undefined;
    const old = list ? list.get(key as number) : under.keyed(parent, kind).get(key);
    if (!isObject(old) || kindOf(old) !== kindOf(value)) return undefined;
    if (old !== root && !origins.has(old)) origins.set(old, { parent, key });
    return old;
  }

  #json(value: unknown, like?: object, depth = 0): unknown {
    if (!isObject(value)) return value === HOLE ? [] : leafToJson(value, cannotHappen);
    if (!this.#draft.made.has(value) || this.#ids.has(value)) return [this.#idOf(value)];
    const kind = kindOf(value);
    const copy = isOpaque(kind) ? undefined : this.#asCopy(value, kind, like);
    if (copy !== undefined) return [copy];
    const id = -(this.#madeCount += 1);
    this.#ids.set(value, id);
    if (kind === "Date") return [kind, `${(value as object as Date).getTime()}`];
    if (isBytes(kind)) return [kind, base64Of(value as object as Uint8Array)];
    if (depth < MAX_DEPTH) return this.#partsOf(value, kind, like, depth + 1);
    this.#later.push(() => {
      if (kind === "Array")
        this.#changes.push(["splice", id, 0, 0, this.#partsOf(value, kind, like, 0).slice(1)]);
      else this.#setAll(id, keyedOf(value, kind), keyedOf(value, kind).keys(), like);
    });
    return [kind];
  }

  #partsOf(item: object, kind: string, like: object | undefined, depth: number): unknown[] {
    const json: unknown[] = [kind];
    const add = (value: unknown, key: unknown): void =>
      void json.push(this.#json(value, this.#likeOf(value, like, key), depth));
    if (kind === "Array") {
      const list = listOf(item);
      for (let at = 0; at < list.length; at += 1) add(list.get(at), at);
      return json;
    }
    const content = keyedOf(item, kind);
    for (const key of content.keys()) {
      json.push(this.#json(key, undefined, depth));
      if (kind !== "Set") add(content.get(key), key);
    }
    return json;
  }

  /** Describes a new collection as a changed copy of an old one, and returns its number. Returns `undefined` if they have little in common. */
  #asCopy(item: object, kind: string, given: object | undefined): number | undefined {
    const { under, origins } = this.#draft;
    let like = given;
    let write: (id: number) => void;
    if (Array.isArray(item)) {
      if (item.length < FEW_ITEMS) return undefined;
      // The rows tell best where they come from, as in `done = todo.filter(...)`.
      const donor = origins.get(item[item.length >> 1] as object)?.parent;
      const source = (like = Array.isArray(donor) ? donor : given);
      write = (id) => this.#arrange(id, listOf(item), source as object);
    } else {
      const content = keyedOf(item, kind);
      const changes = given && keyChanges(under.keyed(given, kind), content, hasFields(kind));
      if (changes === undefined) return undefined;
      write = (id) => {
        for (const key of changes.deleted) this.#changes.push(["delete", id, this.#json(key)]);
        this.#setAll(id, content, changes.set, given);
      };
    }
    if (like === undefined) return undefined;
    const id = this.#references.push(this.#idOf(like), { copy: 1 }) / 2;
    this.#ids.set(item, id);
    this.#later.push(() => write(id));
    return id;
  }

  #setAll(id: number, content: Keyed, keys: Iterable<unknown>, like: object | undefined): void {
    for (const key of keys) {
      const value = content.get(key);
      const own = this.#likeOf(value, like, key);
      this.#changes.push(["set", id, this.#json(key), this.#json(value, own)]);
    }
  }

  /** Returns the number of an object. An old object gets one now, after the objects on the way to it. */
  #idOf(wanted: object): number {
    const ids = this.#ids;
    for (const left = ids.has(wanted) ? [] : [wanted]; left.length > 0;) {
      const item = left.at(-1) as object;
      const { parent, key } = this.#draft.origins.get(item) ?? cannotHappen("has no origin");
      if (!ids.has(parent)) left.push(parent);
      else if (isObject(key) && !ids.has(key)) left.push(key);
      else {
        const step = key === MEMBER ? { at: this.#positionOf(item, parent) } : this.#json(key);
        ids.set(left.pop() as object, this.#references.push(ids.get(parent), step) / 2);
      }
    }
    return ids.get(wanted) as number;
  }

  #positionOf(key: object, parent: object): number | undefined {
    const positions = (this.#positions ??= new Map()).getOrInsertComputed(parent, () => {
      const keys = this.#draft.under.keyed(parent, kindOf(parent)).keys();
      return new Map(Array.from(keys, (each, at) => [each, at]));
    });
    return positions.get(key);
  }
}

/** Returns the keys to delete and then to set, so that a copy of `before` equals `after`, also in its order. */
function keyChanges(before: Keyed, after: Keyed, isObjectWithFields: boolean) {
  const keys = [...after.keys()];
  if (keys.length < FEW_ITEMS) return undefined;
  const [deleted, set]: [unknown[], unknown[]] = [[], []];
  // An index finds its place by itself.
  const isIndex = (key: unknown): boolean => isObjectWithFields && indexOf(key as string) >= 0;
  let [at, kept] = [0, 0];
  for (const key of isObjectWithFields ? namesOf(before) : before.keys()) {
    while (keys[at] !== key && isIndex(keys[at]) && !before.has(keys[at])) set.push(keys[at++]);
    if (at < keys.length && Object.is(keys[at], key)) {
      if (Object.is(after.get(key), before.get(key))) kept += 1;
      else set.push(key);
      at += 1;
    } else if (isObject(key)) return undefined;
    else deleted.push(key);
  }
  // A key that is an object has a number only if a command has stored it, which is true for all keys of `after`.
  return kept > deleted.length ? { deleted, set: set.concat(keys.slice(at)) } : undefined;
}

function cannotHappen(problem: string): never {
  throw new TypeError(`a value of a draft ${problem}`);
}
