/**
 * The state while commands change it directly. A walk cannot see such changes, so commands wait for it. Its output is buffered, so that they
 * never wait for a disk or a network.
 */

import type { HeldState } from "../../replicate/definition/held-state.ts";
import { Reader } from "../../replicate/definition/snapshot-lines.ts";
import { kindOf } from "../../raft/codec/values.ts";
import { lock, OLD_FORMAT, OldWriter } from "./old-snapshots.ts";

export class OldState {
  readonly #state: HeldState;
  readonly #walks = new Set<Promise<void>>();

  constructor(state: HeldState) {
    this.#state = state;
  }

  /** Resolves when the state may change. */
  async idle(): Promise<void> {
    while (this.#walks.size > 0) await Promise.all(this.#walks);
  }

  /** Yields what a walk yields, which runs at its own pace. */
  async *buffered<Item>(walk: AsyncIterable<Item>): AsyncGenerator<Item> {
    const items: Item[] = [];
    let [isOver, isWanted, wake] = [false, true, (): void => undefined];
    const read = async (): Promise<void> => {
      for await (const item of walk) {
        if (!isWanted) return;
        items.push(item);
        wake();
      }
    };
    const done = read();
    const end = (): void => {
      isOver = true;
      this.#hold(held, false);
      wake();
    };
    const held: Promise<void> = done.then(end, end);
    this.#hold(held, true);
    try {
      // oxlint-disable-next-line no-unmodified-loop-condition -- `end` sets it.
      while (!isOver || items.length > 0) {
        if (items.length === 0) await new Promise<void>((resolve) => (wake = resolve));
        yield* items.splice(0);
      }
      await done;
    } finally {
      isWanted = false;
    }
  }

  /** Throws a `TypeError` if the state has a value that cannot be stored. */
  snapshot(header: unknown): AsyncGenerator<Uint8Array> {
    return this.buffered(
      this.#state.snapshot([OLD_FORMAT, header], this.#state.value, new OldWriter()),
    );
  }

  /** Reads a snapshot. It leaves out the locks if `thaws` is set. */
  read(chunks: AsyncIterable<Uint8Array>, check: (first: string) => void, thaws = false) {
    return this.#state.read(chunks, check, new Reader(thaws ? undefined : lock));
  }

  /** Saves the state in memory. Rejects like `snapshot`. */
  saved(): Promise<Uint8Array[]> {
    return Array.fromAsync(this.snapshot({}));
  }

  /** Replaces the state by one that was saved. */
  async load(chunks: readonly Uint8Array[], thaws = false): Promise<void> {
    async function* stream(): AsyncGenerator<Uint8Array> {
      yield* chunks;
    }
    // The heap may have no room for two states.
    this.#state.value = {};
    this.#state.value = await this.read(stream(), () => undefined, thaws);
  }

  /** Replaces a frozen root by a copy. Libraries such as immer freeze the state that they get, and no later command could change it. */
  thawRoot(): void {
    const { value } = this.#state;
    if (Object.isExtensible(value)) return;
    if (Array.isArray(value)) this.#state.value = value.slice();
    else if (kindOf(value) === "Object") this.#state.value = { ...value };
  }

  #hold(walk: Promise<void>, holds: boolean): void {
    if (holds) this.#walks.add(walk);
    else this.#walks.delete(walk);
    const load = this.#state.host?.load;
    if (load !== undefined) load.isHolding = this.#walks.size > 0;
  }
}
