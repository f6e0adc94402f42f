/**
 * Visits a state in steps, as it was when the walk began, while patches go on changing it. Before an object first changes, the walk keeps a
 * shallow copy of it. So no command waits for a snapshot or a comparison.
 */

import { isObject } from "../../raft/util/objects.ts";
import { copyOfOpaque, isOpaque, type Opaque } from "../draft/contents.ts";
import { base64Of, isBytes, isCollection, keysOf, kindOf } from "../../raft/codec/values.ts";

/** Number of values in a step. A string counts once more for each 64 characters. */
export const STEP = 2048;
export const PIECE_BYTES = 49_152;

/** Gets the values of a state, depth first. Objects are numbered in the order in which they open. */
export interface Visitor {
  leaf(value: unknown, parent: Cursor): void;
  open(cursor: Cursor, parent: Cursor | undefined): void;
  again(id: number, parent: Cursor): void;
  close(cursor: Cursor, parent: Cursor | undefined): void;
  /** Whether to open the current object of `parent`, even if it has occurred before. */
  reopens?(parent: Cursor): boolean;
}

/** The former content of a `Map` or a `Set`. Two lists are many times quicker to make than another `Map`. */
class Entries {
  readonly keys: unknown[];
  readonly values: unknown[];

  constructor(item: Map<unknown, unknown>) {
    this.keys = [...item.keys()];
    this.values = item instanceof Set ? this.keys : [...item.values()];
  }

  get size(): number {
    return this.keys.length;
  }
}

/** A position in an object. The items of a `Map` are its keys and values in turn, and those of bytes are pieces of base64. */
export class Cursor {
  readonly item: object;
  /** The object itself, or the copy that was kept of it. */
  content: object;
  readonly id: number;
  readonly kind: string;
  /** The names of the fields, or `undefined` if the object has only items. */
  readonly keys: string[] | undefined;
  at = -1;
  value: unknown;
  /** The name of `value` in a path. */
  key: string | number = 0;
  /** For `Hasher`. If each part of this object gets its own record, `outline` hashes the rest, and `budget` is each part's share of the records. */
  hash = 0;
  outline = 0;
  path = "";
  budget = 0;
  #iterator: Iterator<[unknown, unknown], undefined> | undefined;
  #entry: [unknown, unknown] | undefined;

  constructor(item: object, content: object, id: number) {
    this.item = item;
    this.content = content;
    this.id = id;
    this.kind = kindOf(item);
    this.keys = keysOf(content, this.kind, ignore, false);
  }

  get size(): number {
    const { keys, content } = this;
    return keys?.length ?? (content as Set<unknown>).size ?? (content as unknown[]).length ?? 0;
  }

  get isAtMapKey(): boolean {
    return this.kind === "Map" && this.at % 2 === 0;
  }

  /** Moves to the next value, and returns whether there is one. */
  next(): boolean {
    const { content, kind, keys } = this;
    const at = (this.at += 1);
    if (keys !== undefined) {
      if (at < keys.length)
        this.value = (content as Record<string, unknown>)[(this.key = keys[at] as string)];
      return at < keys.length;
    }
    if (kind === "Array") {
      // With `content[at]`, optimized code would turn each number of an array of floats into an object.
      this.value = Reflect.get(content, (this.key = at));
      return at < (content as unknown[]).length;
    }
    if (kind === "Date") return false;
    if (isBytes(kind)) {
      const piece = (content as Uint8Array).subarray(at * PIECE_BYTES, (at + 1) * PIECE_BYTES);
      this.value = base64Of(piece);
      return this.value !== "";
    }
    const position = kind === "Set" ? at : at >> 1;
    const isNew = kind === "Set" || this.isAtMapKey;
    if (isNew) this.#entry = this.#entryAt(position);
    const key = this.#entry?.[0];
    this.key = typeof key === "string" || typeof key === "number" ? key : position;
    this.value = isNew ? key : this.#entry?.[1];
    return this.#entry !== undefined;
  }

  #entryAt(position: number): [unknown, unknown] | undefined {
    const { content } = this;
    if (!(content instanceof Entries))
      return (this.#iterator ??= (content as Set<unknown>).entries()).next().value;
    return position < content.size ? [content.keys[position], content.values[position]] : undefined;
  }
}

/** It has a stack of its own, so any depth and any cycle is fine. */
export class Walk {
  values = 0;
  objects = 0;
  /** Number of keys of the largest object. */
  widest = 0;
  readonly #visitor: Visitor;
  readonly #stack: Cursor[] = [];
  readonly #kept = new Map<object, object>();
  /** Whether the cursors on the stack have not seen all of `#kept` yet. */
  #hasKept = false;
  /**
   * The number of each visited object, spread over several maps, the newest map first. A single `Map` would rehash all its entries in one step
   * when it grows, which takes over 100 ms for a million. Each map costs one lookup per object, so the later maps are larger.
   */
  readonly #ids = [new Map<object, number>()];

  constructor(root: object, visitor: Visitor) {
    this.#visitor = visitor;
    visitor.open(this.#open(root), undefined);
  }

  /** Must be called before each change of an object. */
  keep(item: object): void {
    if (this.#kept.has(item)) return;
    this.#kept.set(item, shallowCopyOf(item));
    this.#hasKept = true;
  }

  /** Visits some values, and returns whether more are left. */
  step(): boolean {
    const [stack, visitor] = [this.#stack, this.#visitor];
    if (this.#hasKept) for (const each of stack) each.content = this.#contentOf(each.item);
    this.#hasKept = false;
    for (const end = this.values + STEP; this.values < end && stack.length > 0; this.values += 1) {
      const top = stack.at(-1) as Cursor;
      const hasNext = top.next();
      if (hasNext && top.keys !== undefined) this.values += (top.key as string).length >> 6;
      if (!hasNext) visitor.close(stack.pop() as Cursor, stack.at(-1));
      else if (isObject(top.value)) {
        const id = visitor.reopens?.(top) === true ? undefined : this.#idOf(top.value);
        if (id === undefined) visitor.open(this.#open(top.value), top);
        else visitor.again(id, top);
      } else {
        if (typeof top.value === "string") this.values += top.value.length >> 6;
        visitor.leaf(top.value, top);
      }
    }
    return stack.length > 0;
  }

  #contentOf(item: object): object {
    return this.#kept.get(item) ?? item;
  }

  #idOf(item: object): number | undefined {
    let id: number | undefined;
    for (const ids of this.#ids) id ??= ids.get(item);
    return id;
  }

  #open(item: object): Cursor {
    const id = this.objects++;
    const maxIds = (2 ** 19) << Math.min(3, (this.#ids.length - 1) >> 1);
    if (this.#ids[0]?.set(item, id).size === maxIds) this.#ids.unshift(new Map());
    const cursor = new Cursor(item, this.#contentOf(item), id);
    this.widest = Math.max(this.widest, cursor.keys?.length ?? 0);
    this.#stack.push(cursor);
    return cursor;
  }
}

function shallowCopyOf(item: object): object {
  const kind = kindOf(item);
  if (isCollection(kind)) return new Entries(item as Map<unknown, unknown>);
  if (isOpaque(kind)) return copyOfOpaque(item as Opaque, kind);
  if (!Array.isArray(item)) return { ...item };
  const hasOnlyItems = keysOf(item, kind, ignore, false) === undefined;
  return hasOnlyItems ? item.slice() : Object.assign([], item, { length: item.length });
}

/** Only patches change the state, so all its values can be stored. */
export function ignore(): void {}
