/**
 * A queue from which an item can be removed at any position without a search, because it is a linked list.
 *
 * A `Set` would cost more memory. It replaces its internal table from time to time, and each old table references the
 * next one. If one old table has moved to the old generation of the heap, all later tables and all items in them are only
 * freed by a full garbage collection.
 */

/** The properties of an item that only its queue changes. */
export interface Queued<Item> {
  isQueued: boolean;
  ahead: Item | undefined;
  behind: Item | undefined;
}

export class LinkedQueue<Item extends Queued<Item>> {
  #first: Item | undefined;
  #last: Item | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The first item. Its property `behind` is the next one. */
  get first(): Item | undefined {
    return this.#first;
  }

  /** The last item. Its property `ahead` is the one before it. */
  get last(): Item | undefined {
    return this.#last;
  }

  /** Adds an item at the end, unless it is already in the queue. */
  add(item: Item): void {
    if (item.isQueued) return;
    item.isQueued = true;
    item.ahead = this.#last;
    if (this.#last === undefined) this.#first = item;
    else this.#last.behind = item;
    this.#last = item;
    this.#size += 1;
  }

  /** Adds items at the front, in the given order. */
  addFirst(items: readonly Item[]): void {
    const others = [...this];
    for (const item of others) this.delete(item);
    for (const item of [...items, ...others]) this.add(item);
  }

  delete(item: Item): void {
    if (!item.isQueued) return;
    const { ahead, behind } = item;
    if (ahead === undefined) this.#first = behind;
    else ahead.behind = behind;
    if (behind === undefined) this.#last = ahead;
    else behind.ahead = ahead;
    item.ahead = undefined;
    item.behind = undefined;
    item.isQueued = false;
    this.#size -= 1;
  }

  /** Iterates from the first item to the last. Do not remove items while iterating. */
  *[Symbol.iterator](): Generator<Item> {
    for (let each = this.#first; each !== undefined; each = each.behind) yield each;
  }
}
