/** The changes of one command: the last one of each key, because a thousand values of a large key would fill the memory. */

import type { KvChange } from "../protocol/changes-changes.ts";

const NONE: readonly KvChange[] = [];

export class LastChanges {
  /** The only change of most commands, which need no map. */
  #first: KvChange | undefined;
  /** All changes, if there is more than one. */
  #all: Map<string, KvChange> | undefined;

  add(change: KvChange): void {
    if (this.#first === undefined) {
      this.#first = change;
      return;
    }
    this.#all ??= new Map([[this.#first.key, this.#first]]);
    // A key that changes again becomes the last one.
    this.#all.delete(change.key);
    this.#all.set(change.key, change);
  }

  /** Removes all changes, and returns them in their order. */
  take(): readonly KvChange[] {
    if (this.#first === undefined) return NONE;
    const changes = this.#all === undefined ? [this.#first] : [...this.#all.values()];
    this.#first = undefined;
    this.#all = undefined;
    return changes;
  }
}
