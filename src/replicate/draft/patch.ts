/**
 * The format of a patch, and the only code that changes a member's state. It runs no code of the user.
 *
 * A patch is JSON: `[references, ...changes]`. The root has the number 0. Each pair `parent, step` of the references gives the next number
 * to an object of the state before the patch. So moved objects, shared objects and cycles keep their identity.
 *
 * | step | the object |
 * |---|---|
 * | a value | the value of this key, or at this position of an array |
 * | `{ at }` | the key at this position of a `Map` or a `Set` |
 * | `{ copy: 1 }` | a new, shallow copy of the parent |
 *
 * | value | meaning |
 * |---|---|
 * | `[n]` | The object with this number. New objects get -1, -2 ... in the order in which they begin. |
 * | `[kind, ...parts]` | A new object. Its parts are its items, its keys and values in turn, its time, or its base64. |
 * | `[]` | A hole in an array. |
 * | others | A primitive value, as in `values.ts`. |
 */

import { unreachable } from "../../core/assert.ts";
import { isObject, putField } from "../../raft/util/objects.ts";
import { bytesOf, emptyOf, isBytes, kindOf, revived } from "../../raft/codec/values.ts";
import { copyOfOpaque, hasFields, HOLE, keyedOf, listOf } from "./contents.ts";
import type { Keyed, List, Opaque } from "./contents.ts";
import { KeyedOverlay, Layer, ListOverlay } from "./overlays.ts";

export type Patch = readonly [references: readonly unknown[], ...changes: Change[]];

/** Each change names its object first. */
export type Change =
  | readonly [type: "set", id: number, key: unknown, value: unknown]
  | readonly [type: "delete", id: number, key: unknown]
  | readonly [type: "clear", id: number]
  | readonly [type: "splice", id: number, start: number, count: number, values: readonly unknown[]]
  /** Replaces all items. Each run is a list of values, or two numbers: the start and the length of a range of the old items. */
  | readonly [type: "arrange", id: number, runs: readonly (number | readonly unknown[])[]]
  | readonly [type: "time", id: number, time: string]
  | readonly [type: "bytes", id: number, offset: number, base64: string];

/**
 * Changes the real state. `beforeChange` gets each object just before it changes. Returns `false` if the patch is for another state. It then
 * makes the changes that fit, because they can be those of other commands.
 */
export function applyPatch(
  root: object,
  patch: Patch,
  beforeChange?: (item: object) => void,
): boolean {
  return new Patcher(root, REAL, beforeChange).apply(patch);
}

/** Records a patch in `layer`, and leaves the real state as it is. */
export function overlayPatch(root: object, patch: Patch, layer: Layer): void {
  new Patcher(root, layer, undefined).apply(patch);
}

/** This layer stays empty. */
const REAL = new Layer();

class Patcher {
  readonly #layer: Layer;
  readonly #beforeChange: ((item: object) => void) | undefined;
  readonly #found: object[];
  readonly #made: object[] = [];
  /** The keys of the collections in which a step has named a position. */
  #keys: Map<object, unknown[]> | undefined;

  constructor(root: object, layer: Layer, beforeChange: ((item: object) => void) | undefined) {
    this.#found = [root];
    this.#layer = layer;
    this.#beforeChange = beforeChange;
  }

  apply(patch: Patch): boolean {
    const [references] = patch;
    let fits = true;
    for (let at = 0; at < references.length; at += 2) {
      const item = this.#follow(this.#objectOf(references[at] as number), references[at + 1]);
      fits &&= isObject(item);
      this.#found.push(isObject(item) ? item : {});
    }
    for (let at = 1; at < patch.length; at += 1)
      try {
        this.#change(patch[at] as Change);
      } catch {
        fits = false;
      }
    return fits;
  }

  #follow(parent: object, step: unknown): unknown {
    const [layer, kind] = [this.#layer, kindOf(parent)];
    if (isObject(step) && step["copy"] === 1) return this.#shallowCopy(parent, kind);
    if (kind === "Array") return layer.list(parent).get(step as number);
    const content = layer.keyed(parent, kind);
    if (!isObject(step) || Array.isArray(step) || typeof step["at"] !== "number")
      return content.get(this.#valueOf(step));
    const keys = (this.#keys ??= new Map()).getOrInsertComputed(parent, () => [...content.keys()]);
    return keys[step["at"]];
  }

  #shallowCopy(item: object, kind: string): object {
    const copy = emptyOf(kind);
    if (kind === "Array") {
      const list = this.#layer.list(item);
      listOf(copy).splice(0, 0, rangeOf(list, 0, list.length, []));
    } else {
      const [from, to] = [this.#layer.keyed(item, kind), keyedOf(copy, kind)];
      for (const key of from.keys()) to.set(key, from.get(key));
    }
    return copy;
  }

  #change(change: Change): void {
    const item = this.#objectOf(change[1]);
    this.#beforeChange?.(item);
    switch (change[0]) {
      case "set":
        if (Array.isArray(item))
          return this.#list(item).set(change[2] as number, this.#valueOf(change[3]));
        return void this.#keyed(item).set(this.#valueOf(change[2]), this.#valueOf(change[3]));
      case "delete":
        return void this.#keyed(item).delete(this.#valueOf(change[2]));
      case "clear":
        return this.#keyed(item).clear();
      case "splice": {
        const values = change[4].map((each) => this.#valueOf(each));
        return this.#list(item).splice(change[2], change[3], values);
      }
      case "arrange":
        return this.#arrange(this.#list(item), change[2]);
      case "time":
        return void (this.#opaque(item) as Date).setTime(Number(change[2]));
      case "bytes":
        return (this.#opaque(item) as Uint8Array).set(Buffer.from(change[3], "base64"), change[2]);
      default:
        return unreachable(change);
    }
  }

  #arrange(list: List, runs: readonly (number | readonly unknown[])[]): void {
    const items: unknown[] = [];
    for (let at = 0; at < runs.length; at += 1) {
      const run = runs[at] as (typeof runs)[number];
      if (typeof run === "number") rangeOf(list, run, runs[(at += 1)] as number, items);
      else for (const value of run) items.push(this.#valueOf(value));
    }
    list.splice(0, list.length, items);
  }

  #valueOf(json: unknown): unknown {
    if (!Array.isArray(json)) return revived(json, "trusted", 0);
    const kind = json[0] as string | number | undefined;
    if (typeof kind !== "string") return kind === undefined ? HOLE : this.#objectOf(kind);
    const item = isBytes(kind)
      ? bytesOf(kind, Buffer.from(json[1] as string, "base64"))
      : emptyOf(kind, kind === "Date" ? Number(json[1]) : 0);
    this.#made.push(item);
    if (hasFields(kind))
      for (let at = 1; at < json.length; at += 2)
        putField(item, json[at] as string, this.#valueOf(json[at + 1]), at >> 1);
    else if (kind === "Array")
      listOf(item).splice(
        0,
        0,
        json.slice(1).map((each) => this.#valueOf(each)),
      );
    else if (item instanceof Set)
      for (let at = 1; at < json.length; at += 1) item.add(this.#valueOf(json[at]));
    else if (item instanceof Map)
      for (let at = 1; at < json.length; at += 2)
        item.set(this.#valueOf(json[at]), this.#valueOf(json[at + 1]));
    return item;
  }

  #objectOf(id: number): object {
    return (id < 0 ? this.#made[-1 - id] : this.#found[id]) as object;
  }

  #keyed(item: object): Keyed {
    const real = (): Keyed => keyedOf(item, kindOf(item));
    return this.#overlay(item, () => new KeyedOverlay(real())) ?? real();
  }

  #list(item: object): List {
    return this.#overlay(item, () => new ListOverlay(listOf(item))) ?? listOf(item);
  }

  #opaque(item: object): Opaque {
    return (
      this.#overlay(item, () => copyOfOpaque(item as Opaque, kindOf(item))) ?? (item as Opaque)
    );
  }

  #overlay<Own extends KeyedOverlay | ListOverlay | Opaque>(item: object, make: () => Own) {
    return this.#layer === REAL
      ? undefined
      : (this.#layer.overlays.getOrInsertComputed(item, make) as Own);
  }
}

/** Appends a range of a list to `items`, and returns these. */
function rangeOf(list: List, from: number, length: number, items: unknown[]): unknown[] {
  for (let at = from; at < from + length; at += 1) items.push(list.get(at));
  return items;
}
