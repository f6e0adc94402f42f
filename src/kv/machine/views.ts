/** Views that show the keys of a machine as they were at one log index. While a view is open, it keeps the former value of each key that changes. */

import { isStackOverflow, rejection } from "../../errors.ts";
import type { Table } from "../../interfaces/tables.ts";
import type { RangeQuery } from "../protocol/keys.ts";
import type { VersionedValue } from "../protocol/results.ts";
import { lengthOf } from "../protocol/values.ts";
import type { StoredValue } from "../protocol/values.ts";

/** Maximum length of the former keys and values of a view, and of those in a range, in bytes or characters. */
const MAX_LENGTH = 16 * 2 ** 20;

export class Views {
  readonly #table: Table<VersionedValue>;
  readonly #open = new Set<View>();
  /** The last view of each machine. Queries share it until a key changes. */
  readonly #latest = new Map<string, View>();

  constructor(table: Table<VersionedValue>) {
    this.#table = table;
  }

  /** Must not be called while `apply` is running. The caller must close the view. */
  open(machine: string): View {
    let view = this.#latest.get(machine);
    if (view === undefined || !this.#open.has(view) || !view.isCurrent) {
      const created: View = new View(this.#table, `${machine}/`, () => this.#open.delete(created));
      view = created;
      this.#open.add(view);
      this.#latest.set(machine, view);
    }
    view.readers += 1;
    return view;
  }

  /** Must be called before a key is changed. */
  keep(key: string): void {
    if (this.#open.size > 0) for (const view of this.#open) view.keep(key);
  }

  /** Must be called before the state is replaced. */
  outdate(): void {
    for (const view of this.#open) view.isOutdated = true;
    this.#open.clear();
  }
}

export class View {
  readers = 0;
  /** Whether the state was replaced. Then nothing that was read may be used. */
  isOutdated = false;
  /** The error of a read. A query could catch it, and go on with a wrong answer. */
  failure: { readonly error: unknown } | undefined;
  readonly #table: Table<VersionedValue>;
  readonly #prefix: string;
  readonly #onEnd: () => void;
  readonly #former = new Map<string, StoredValue | undefined>();
  #length = 0;

  constructor(table: Table<VersionedValue>, prefix: string, onEnd: () => void) {
    this.#table = table;
    this.#prefix = prefix;
    this.#onEnd = onEnd;
  }

  get isCurrent(): boolean {
    return this.#former.size === 0 && this.failure === undefined;
  }

  get(key: string): StoredValue | undefined {
    try {
      return this.#former.has(key) ? this.#former.get(key) : this.#table.get(key)?.value;
    } catch (error) {
      if (!isStackOverflow(error)) this.failure ??= { error };
      throw error;
    }
  }

  /** Rejects with `RAFT_TOO_LARGE` if the keys and values have more than 16 MiB. */
  async range({ start, end, limit, reverse }: RangeQuery): Promise<[string, StoredValue][]> {
    const found = new Map<string, StoredValue>();
    let length = 0;
    try {
      for await (const [key, { value }] of this.#table.range({ start, end, reverse })) {
        if (this.#former.has(key)) continue;
        found.set(key, value);
        length += key.length + lengthOf(value);
        if (found.size === limit || length > MAX_LENGTH) break;
      }
    } catch (error) {
      if (!isStackOverflow(error)) this.failure ??= { error };
      throw error;
    }
    if (length > MAX_LENGTH)
      throw rejection("RAFT_TOO_LARGE", "the range has more than 16 MiB: lower its limit");
    for (const [key, value] of this.#former) {
      const isInRange = key >= (start ?? "") && (end === undefined || key < end);
      if (value !== undefined && isInRange) found.set(key, value);
    }
    const order = reverse ? -1 : 1;
    return [...found]
      .toSorted(([left], [right]) => (left < right ? -order : order))
      .slice(0, limit);
  }

  keep(key: string): void {
    if (!key.startsWith(this.#prefix) || this.#former.has(key)) return;
    const value = this.#table.get(key)?.value;
    this.#former.set(key, value);
    this.#length += key.length + (value === undefined ? 0 : lengthOf(value));
    if (this.#length <= MAX_LENGTH) return;
    this.failure ??= { error: new Error("more than 16 MiB have changed while it was running") };
    this.#onEnd();
  }

  close(): void {
    this.readers -= 1;
    if (this.readers === 0) this.#onEnd();
  }
}
