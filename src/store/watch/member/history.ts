/**
 * The history of a member: its recent changes, and the keys of many more.
 *
 * Large values fill the memory for changes within seconds. Without the keys, each idle watch would need a new position just as often, and
 * thousands of watches would keep a member busy. The keys last longer, and are enough to show that a watch has missed nothing.
 */

import { decode, encode } from "../../../raft/codec/msgpack.ts";
import type { LogIndex } from "../../../core/types.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";
import type { EncodedChange, KeyChange, Selection } from "../protocol/changes.ts";
import { RecentChanges, type Found } from "./recent-changes.ts";

/** The memory for keys, as a share of that for changes. */
const KEY_SHARE = 1 / 8;

/** A position in the history. */
export type Mark = readonly [changes: number, keys: number];

/** See `RecentChanges` for the methods. */
export class History {
  readonly #changes: RecentChanges;
  readonly #keys: RecentChanges;

  constructor(bounds: StoreBounds) {
    this.#changes = new RecentChanges(bounds);
    this.#keys = new RecentChanges({
      ...bounds,
      historyBytes: KEY_SHARE * bounds.historyBytes,
      historyBlockBytes: Math.ceil(KEY_SHARE * bounds.historyBlockBytes),
    });
  }

  get end(): LogIndex {
    return this.#changes.end;
  }

  get last(): EncodedChange {
    return this.#changes.last;
  }

  get mark(): Mark {
    return [this.#changes.mark, this.#keys.mark];
  }

  ageOf([changes, keys]: Mark): number {
    return Math.min(this.#changes.ageOf(changes), this.#keys.ageOf(keys));
  }

  add(change: KeyChange): void {
    this.#changes.add(change);
    this.#keys.add({ type: "delete", key: change.key, value: undefined, index: change.index });
  }

  reach(index: LogIndex): void {
    this.#changes.reach(index);
    this.#keys.reach(index);
  }

  save(): readonly Uint8Array[] {
    const changes = this.#changes.save();
    return changes.length === 0 ? [] : [encode(changes.length), ...changes, ...this.#keys.save()];
  }

  reset(index?: LogIndex, [head, ...saved]: readonly Uint8Array[] = []): void {
    const count = head && decode(head);
    const isKnown = typeof count === "number";
    this.#changes.reset(index, isKnown ? saved.slice(0, count) : []);
    this.#keys.reset(index, isKnown ? saved.slice(count) : []);
  }

  find(position: LogIndex, selection: Selection): Found | undefined {
    // After an election, thousands of idle watches ask at once, and each is seconds behind.
    const after = this.#keys.skip(position, selection.text);
    const found = this.#changes.find(after, selection);
    if (found !== undefined && (found.changes.length > 0 || found.end === this.end)) return found;
    const keys = this.#keys.find(found?.end ?? after, selection);
    const first = keys?.changes[0];
    return first === undefined ? (keys ?? found) : this.#changes.find(first.index - 1, selection);
  }
}
