/** The names of the queues or locks that a command must process before it ends. Names that do not fit into memory go to a table. */

import type { StateTable } from "../../raft/interfaces/tables.ts";
import type { Steps } from "../../raft/util/promises.ts";
import { atLimit } from "../../raft/util/bounds.ts";

/** A set of names to process. It is empty between commands, and undoing the changes of a transaction does not affect it. */
export class Agenda {
  readonly #names = new Set<string>();
  readonly #maxInMemory: number;
  readonly #others: StateTable<true>;
  /** A lower bound for the names in the table. `undefined` if the table is empty. */
  #first: string | undefined;

  constructor(others: StateTable<true>, maxInMemory: number) {
    this.#maxInMemory = maxInMemory;
    this.#others = others;
  }

  get isEmpty(): boolean {
    return this.#names.size === 0;
  }

  add(name: string): void {
    if (this.#names.has(name) || !atLimit("agendaNames", this.#names.size >= this.#maxInMemory))
      return void this.#names.add(name);
    this.#others.set(name, true);
    this.#first = "";
  }

  /** Forgets the names of a command that has not ended, after the tables were replaced. */
  discard(): void {
    this.#names.clear();
    this.#first = undefined;
  }

  /** Removes all names, and runs the steps of `handle` for each. `handle` must not add names. */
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
