/**
 * Overlays keep changes apart from the object that they change, so that no collection is copied. They can lie on each other, as long as the
 * lower one does not change.
 *
 * Writing to the object itself and undoing that later would be simpler, but a `Map` cannot put a deleted key back into its old place.
 */

import { isObject } from "../../raft/util/objects.ts";
import { keyedOf, listOf, spliceInto, type Keyed, type List, type Opaque } from "./contents.ts";

export type Overlay = KeyedOverlay | ListOverlay | Opaque;

/** The overlays for any number of objects. A date or bytes have a changed copy instead. */
export class Layer {
  readonly overlays: Map<object, Overlay> = new Map();
  readonly #under: Layer | undefined;

  constructor(under?: Layer) {
    this.#under = under;
  }

  keyed(item: object, kind: string): Keyed {
    return (this.#find(item) as KeyedOverlay | undefined) ?? keyedOf(item, kind);
  }

  list(item: object): List {
    return (this.#find(item) as ListOverlay | undefined) ?? listOf(item);
  }

  opaque(item: object): Opaque {
    return (this.#find(item) ?? item) as Opaque;
  }

  #find(item: object): Overlay | undefined {
    const own = this.overlays.size === 0 ? undefined : this.overlays.get(item);
    return own ?? (this.#under && this.#under.#find(item));
  }
}

/** Changes to a plain object, a `Map` or a `Set`. */
export class KeyedOverlay implements Keyed {
  readonly under: Keyed;
  isCleared = false;
  /** The keys of `under` that were deleted. One that was set again is also in `added`, because it has moved to the end. */
  deleted: Set<unknown> | undefined = undefined;
  /** New values for keys that keep their place. */
  changed: Map<unknown, unknown> | undefined = undefined;
  added: Map<unknown, unknown> | undefined = undefined;
  /** The first key of `under` that may be left. Without it, taking all keys from the front of a queue would need quadratic time. */
  #front: { readonly rest: Iterator<unknown>; step: IteratorResult<unknown> } | undefined =
    undefined;

  constructor(under: Keyed) {
    this.under = under;
  }

  get size(): number {
    const kept = this.isCleared ? 0 : this.under.size - (this.deleted?.size ?? 0);
    return kept + (this.added?.size ?? 0);
  }

  /** Whether the value of this key was written to this overlay. */
  owns(key: unknown): boolean {
    return this.changed?.has(key) === true || this.added?.has(key) === true;
  }

  /** Whether a key of `under` has lost its place. */
  hides(key: unknown): boolean {
    return this.isCleared || this.deleted?.has(key) === true;
  }

  has(key: unknown): boolean {
    return this.added?.has(key) === true || this.#keeps(key);
  }

  get(key: unknown): unknown {
    if (this.changed?.has(key) === true) return this.changed.get(key);
    if (this.added?.has(key) === true) return this.added.get(key);
    return this.hides(key) ? undefined : this.under.get(key);
  }

  set(key: unknown, value: unknown): void {
    (this.#keeps(key) ? (this.changed ??= new Map()) : (this.added ??= new Map())).set(key, value);
  }

  delete(key: unknown): void {
    if (!this.#keeps(key)) return void this.added?.delete(key);
    this.changed?.delete(key);
    (this.deleted ??= new Set()).add(key);
  }

  clear(): void {
    this.isCleared = true;
    this.changed = this.deleted = undefined;
    this.added?.clear();
  }

  /** Like the iterator of a `Map`, it sees later changes. */
  *keys(): Generator<unknown, void> {
    const first = this.#first();
    if (first.done !== true) {
      yield first.value;
      for (const key of this.under.keys()) {
        if (this.isCleared) break;
        if (!this.hides(key) && !Object.is(key, first.value)) yield key;
      }
    }
    if (this.added !== undefined) yield* this.added.keys();
  }

  /** Replaces each written value, and each added key that is an object. */
  convert(
    ofValue: (value: unknown, key: unknown) => unknown,
    ofKey: (key: object) => unknown,
  ): void {
    const { changed, added } = this;
    if (changed !== undefined)
      for (const [key, value] of changed) changed.set(key, ofValue(value, key));
    if (added === undefined) return;
    this.added = new Map();
    for (const [key, value] of added)
      this.added.set(isObject(key) ? ofKey(key) : key, ofValue(value, key));
  }

  /** Makes the same changes to `target`, which must have the content of `under`. */
  replay(target: Pick<Keyed, "clear" | "delete" | "set">): void {
    if (this.isCleared) target.clear();
    if (this.deleted !== undefined) for (const key of this.deleted) target.delete(key);
    if (this.changed !== undefined) for (const [key, value] of this.changed) target.set(key, value);
    if (this.added !== undefined) for (const [key, value] of this.added) target.set(key, value);
  }

  #keeps(key: unknown): boolean {
    return !this.hides(key) && this.under.has(key);
  }

  #first(): IteratorResult<unknown> {
    if (this.isCleared) return { done: true, value: undefined };
    if (this.#front === undefined) {
      const rest = this.under.keys()[Symbol.iterator]();
      this.#front = { rest, step: rest.next() };
    }
    const front = this.#front;
    while (front.step.done !== true && this.hides(front.step.value)) front.step = front.rest.next();
    return front.step;
  }
}

/** A range of the list below, or values that were inserted. */
type Piece = { readonly from: number; readonly length: number } | unknown[];

/** Changes to an array. */
export class ListOverlay implements List {
  readonly under: List;
  length: number;
  /** The list in pieces. The ranges ascend. */
  readonly pieces: Piece[];
  /** New values within the ranges, by their position in `under`. */
  changed: Map<number, unknown> | undefined = undefined;
  /** The piece that was used last, and the position of its first value. The next access is usually near. */
  #piece = 0;
  #offset = 0;

  constructor(under: List) {
    this.under = under;
    this.length = under.length;
    this.pieces = [{ from: 0, length: this.length }];
  }

  /** Returns the position of a value in `under`, or -1 if the value was written to this overlay. */
  originOf(at: number): number {
    const piece = this.#seek(at);
    if (Array.isArray(piece)) return -1;
    const origin = piece.from + at - this.#offset;
    return this.changed?.has(origin) === true ? -1 : origin;
  }

  get(at: number): unknown {
    const piece = this.#seek(at);
    if (Array.isArray(piece)) return piece[at - this.#offset];
    const origin = piece.from + at - this.#offset;
    return this.changed?.has(origin) === true ? this.changed.get(origin) : this.under.get(origin);
  }

  set(at: number, value: unknown): void {
    const piece = this.#seek(at);
    if (Array.isArray(piece)) piece[at - this.#offset] = value;
    else (this.changed ??= new Map()).set(piece.from + at - this.#offset, value);
  }

  splice(start: number, count: number, values: readonly unknown[]): void {
    const piece = this.#seek(count === 0 ? start - 1 : start);
    this.length += values.length - count;
    if (Array.isArray(piece) && start + count <= this.#offset + piece.length)
      return spliceInto(piece, start - this.#offset, count, values);
    const first = this.#cut(start);
    const removed = this.pieces.splice(first, this.#cut(start + count) - first, [...values]);
    if (values.length === 0 && this.pieces.length > 1) this.pieces.splice(first, 1);
    [this.#piece, this.#offset] = first < this.pieces.length ? [first, start] : [0, 0];
    if (this.changed === undefined) return;
    for (const range of removed)
      if (!Array.isArray(range))
        for (let at = 0; at < range.length; at += 1) this.changed.delete(range.from + at);
  }

  /** Replaces each written value. */
  convert(ofValue: (value: unknown, at: number) => unknown): void {
    const { changed } = this;
    if (changed !== undefined)
      for (const [at, value] of changed) changed.set(at, ofValue(value, at));
    let offset = 0;
    for (const piece of this.pieces) {
      if (Array.isArray(piece))
        for (let at = 0; at < piece.length; at += 1) piece[at] = ofValue(piece[at], offset + at);
      offset += piece.length;
    }
  }

  /** Makes the same changes to `target`, which must have the content of `under`. */
  replay(target: Pick<List, "set" | "splice">): void {
    const end = { from: this.under.length, length: 0 };
    if (this.changed !== undefined) for (const [at, value] of this.changed) target.set(at, value);
    let [at, next, values] = [0, 0, [] as unknown[]];
    for (const piece of [...this.pieces, end]) {
      if (Array.isArray(piece)) {
        for (const value of piece) values.push(value);
        continue;
      }
      if (piece.from > next || values.length > 0) target.splice(at, piece.from - next, values);
      [at, next, values] = [at + values.length + piece.length, piece.from + piece.length, []];
    }
  }

  /** Moves to the piece that has this position. Beyond the ends of the list, that is the first or the last piece. */
  #seek(at: number): Piece {
    const { pieces } = this;
    while (at < this.#offset && this.#piece > 0)
      this.#offset -= (pieces[(this.#piece -= 1)] as Piece).length;
    let piece = pieces[this.#piece] as Piece;
    while (at >= this.#offset + piece.length && this.#piece < pieces.length - 1) {
      this.#offset += piece.length;
      piece = pieces[(this.#piece += 1)] as Piece;
    }
    return piece;
  }

  /** Makes a piece begin at this position. Returns the number of pieces before it. */
  #cut(at: number): number {
    const piece = this.#seek(at);
    const length = at - this.#offset;
    if (length === 0) return this.#piece;
    if (length >= piece.length) return this.#piece + 1;
    const halves = Array.isArray(piece)
      ? [piece, piece.splice(length)]
      : [
          { from: piece.from, length },
          { from: piece.from + length, length: piece.length - length },
        ];
    this.pieces.splice(this.#piece, 1, ...halves);
    return this.#piece + 1;
  }
}
