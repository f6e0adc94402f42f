/**
 * Runs commands against a state without changing it, and returns one patch for all that have succeeded.
 *
 * ```
 *   handles   the writes of the running command; dropped if it throws
 *   draft     the writes of the commands before it, which become the patch
 *   under     the patches that are in the log, but not applied yet
 *   state     the real objects, which only `applyPatch` changes
 * ```
 *
 * Libraries such as immer copy each collection that changes, so a write would cost as much as the collection is large. Here each of these
 * levels has only overlays.
 */

import { isObject } from "../../raft/util/objects.ts";
import { wasBypassed } from "./collections.ts";
import { copyOfOpaque, isSameOpaque, keyedOf, listOf } from "./contents.ts";
import { MAX_ENTRIES, TOO_MANY_ENTRIES, type Opaque } from "./contents.ts";
import { checkOpaque, Copier, MEMBER, pathOf, type Place } from "./copier.ts";
import { patchOf, type Changes, type Origin } from "./diff.ts";
import { Handles, STALE, type Handle } from "./handles.ts";
import { KeyedOverlay, Layer, ListOverlay } from "./overlays.ts";
import type { Patch } from "./patch.ts";

export class Draft implements Changes {
  readonly root: object;
  readonly under: Layer;
  readonly layer: Layer;
  readonly origins: Map<object, Origin> = new Map();
  readonly made: Set<object> = new Set();

  constructor(root: object, under: Layer = new Layer()) {
    this.root = root;
    this.under = under;
    this.layer = new Layer(under);
  }

  /**
   * Calls `command` with the state as the earlier commands have left it. Its writes count only if this method returns, and `isKept` accepts
   * the result. Throws a `TypeError` with the path of a value that cannot be stored.
   */
  run<Result>(
    command: (state: object) => Result,
    isKept: (result: Result) => boolean = () => true,
  ): Result {
    const handles = new Handles(this.root, this.layer);
    try {
      const result = command(handles.root.shown);
      if (isKept(result)) this.#keep(handles);
      return result;
    } finally {
      handles.isOpen = false;
    }
  }

  /** Returns the patch of all commands, or `undefined` if they have changed nothing. */
  finish(): Patch | undefined {
    return this.layer.overlays.size === 0 ? undefined : patchOf(this);
  }

  #keep(handles: Handles): void {
    for (const handle of handles.collections ?? NONE)
      if (wasBypassed(handle.shown))
        handle.fail(`was changed through ${handle.kind}.prototype: call its own methods`);
    const changed = handles.copies === undefined ? NONE : this.#changedCopies(handles.copies);
    // All that can throw comes before the first change of the draft.
    this.#adopt(handles);
    for (const handle of changed) {
      const { item, kind, shown } = handle;
      this.#locate(handle);
      if (!this.made.has(item)) this.layer.overlays.set(item, copyOfOpaque(shown as Opaque, kind));
      else if (shown instanceof Uint8Array) (item as Uint8Array).set(shown);
      else (item as Date).setTime((shown as Date).getTime());
    }
    for (const handle of handles.written) this.#merge(handle);
  }

  #changedCopies(copies: ReadonlyMap<object, Handle>): Handle[] {
    return [...copies.values()].filter((handle) => {
      const [before, after] = [this.layer.opaque(handle.item), handle.shown as Opaque];
      if (after instanceof Uint8Array && after.length !== (before as Uint8Array).length)
        handle.fail("has lost its memory, which was transferred: pass on a copy");
      checkOpaque(after, handle.kind, (problem) => handle.fail(problem));
      return !isSameOpaque(before, after);
    });
  }

  /** Replaces the values that the command has written by objects of the state, or by copies. */
  #adopt(handles: Handles): void {
    let copier: Copier | undefined;
    const known = (value: object, refuse: (problem: string) => never): object | undefined => {
      const handle = handles.behind(value);
      if (handle === "stale") refuse(STALE);
      return handle && this.#locate(handle);
    };
    for (const handle of handles.written) {
      this.#locate(handle);
      const take = (value: unknown, key: unknown): unknown =>
        typeof value === "number" || typeof value === "string"
          ? value
          : (copier ??= new Copier(known)).take(value, handle, key);
      const { overlay } = handle;
      if (overlay instanceof ListOverlay) overlay.convert(take);
      else if (overlay !== undefined) {
        if (handle.kind === "Map" || handle.kind === "Set") this.#checkKeys(handle, overlay, take);
        overlay.convert(take, (key) => handles.find(key)?.item ?? take(key, MEMBER));
      }
    }
    if (copier === undefined) return;
    copier.finish();
    if (copier.bytes.length > 0) refuseSharedMemory(copier.bytes, handles);
    for (const made of copier.copies.values()) this.made.add(made);
  }

  #checkKeys(
    collection: Handle,
    { deleted, changed, added, size }: KeyedOverlay,
    take: (value: unknown, key: unknown) => unknown,
  ): void {
    const { handles } = collection;
    if (size > MAX_ENTRIES && Boolean(added?.size)) collection.fail(TOO_MANY_ENTRIES);
    for (const written of [deleted, changed, added])
      for (const key of written?.keys() ?? NONE) {
        const handle = isObject(key) ? handles.find(key) : void take(key, MEMBER);
        if (handle !== undefined) this.#locate(handle);
      }
  }

  /**
   * Records a path to an object in the state before the draft, and returns the object. If an earlier command of the draft has moved it, that
   * command has recorded it. So an object without a record was found in its old place.
   */
  #locate(first: Handle): object {
    const { origins, made, layer } = this;
    if (first.parent === undefined) return first.item;
    const left = [first];
    for (let handle = left.pop(); handle !== undefined; handle = left.pop()) {
      const { item, parent, handles } = handle;
      if (parent === undefined || origins.has(item) || made.has(item)) continue;
      const overlay = layer.overlays.get(parent.item);
      const key =
        overlay instanceof ListOverlay ? overlay.originOf(handle.key as number) : handle.key;
      origins.set(item, { parent: parent.item, key });
      left.push(parent);
      if (isObject(key)) left.push(handles.find(key) as Handle);
    }
    return first.item;
  }

  #merge({ item, kind, overlay }: Handle): void {
    const isMade = this.made.size > 0 && this.made.has(item);
    const earlier = this.layer.overlays.get(item);
    if (overlay === undefined) return;
    if (!isMade && earlier === undefined) this.layer.overlays.set(item, overlay);
    else if (overlay instanceof KeyedOverlay)
      overlay.replay((earlier as KeyedOverlay | undefined) ?? keyedOf(item, kind));
    else overlay.replay((earlier as ListOverlay | undefined) ?? listOf(item));
  }
}

const NONE: readonly never[] = [];

/** Throws if stored bytes overlap, as after `subarray`. They would be separate once they are stored. */
function refuseSharedMemory(stored: Copier["bytes"], { copies }: Handles): void {
  const all: (Place & { readonly source: Uint8Array })[] = [...stored];
  for (const [source, { parent, key }] of copies ?? [])
    if (source instanceof Uint8Array) all.push({ source, parent, key });
  const filled = all.filter(({ source }) => source.length > 0);
  for (const views of Map.groupBy(filled, ({ source }) => source.buffer).values()) {
    views.sort((one, other) => one.source.byteOffset - other.source.byteOffset);
    for (const [at, view] of views.entries()) {
      const before = views[at - 1];
      if (before && view.source.byteOffset < before.source.byteOffset + before.source.length)
        throw new TypeError(
          `${pathOf(view)} shares its memory with ${pathOf(before)}, which cannot be stored: store an offset, or a copy`,
        );
    }
  }
}
