/** The names of queues or locks that a command must look at before it ends. There can be any number of them, so most go to a table. */

import type { Table } from "../../raft/interfaces/tables.ts";
import type { Steps } from "../../raft/util/promises.ts";

/** It is empty between two commands, and undoing an attempt does not change it. */
export class Agenda {
  readonly #names = new Set<string>();
  readonly #maxInMemory: number;
  readonly #others: Table<true>;
  /** No name in the table comes before this one. `undefined` if the table is empty. */
  #first: string | undefined;

  constructor(others: Table<true>, maxInMemory: number) {
    this.#maxInMemory = maxInMemory;
    this.#others = others;
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  add(name: string): void {
    if (this.#names.size < this.#maxInMemory || this.#names.has(name))
      return void this.#names.add(name);
    this.#others.set(name, true);
    this.#first = "";
  }

  /** Removes all names, and runs the steps of `handle` for each. These must add none. */
  *takeAll(handle: (name: string) => Steps): Steps {
    while (!this.isEmpty) {
      for (const name of this.#names) yield* handle(name);
      this.#names.clear();
      if (this.#first !== undefined) yield this.#load(this.#first);
    }
  }

  async #load(start: string): Promise<void> {
    for await (const [name] of this.#others.range({ start })) {
      this.#first = name;
      if (this.#names.size === this.#maxInMemory) return;
      this.#names.add(name);
      this.#others.delete(name);
    }
    this.#first = undefined;
  }
}
