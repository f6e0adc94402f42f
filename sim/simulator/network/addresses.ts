/** The addresses of the nodes. A node can move to a new one. Its old address is then no longer in use. */

import { addressOf } from "../schedule/schedule.ts";

/** The address of an instance of another cluster, which is not simulated. It only says who it is. */
export const FOREIGN_ADDRESS = "foreign:1";

export class Addresses {
  /** The current address of each node. */
  readonly #current: string[];
  /** The addresses at which clients first look for each node, and the addresses to which these lead. */
  readonly #endpoints: readonly string[];
  #targets: readonly string[];
  #moves = 0;

  constructor(nodes: number) {
    this.#endpoints = Array.from({ length: nodes }, (_, slot) => addressOf(slot));
    this.#current = [...this.#endpoints];
    this.#targets = this.#endpoints;
  }

  /** Whether a node has moved. */
  get haveChanged(): boolean {
    return this.#moves > 0;
  }

  of(slot: number): string {
    return this.#current[slot] ?? "";
  }

  /** Returns the number of the node at an address. */
  slotAt(address: string): number | undefined {
    const slot = this.#current.indexOf(address);
    return slot === -1 ? undefined : slot;
  }

  move(slot: number): void {
    this.#moves += 1;
    this.#current[slot] = addressOf(slot, this.#moves);
  }

  /** Returns the number of the node that a client reaches at an address. */
  slotForClient(address: string): number | undefined {
    return this.slotAt(this.#targets[this.#endpoints.indexOf(address)] ?? address);
  }

  /** Lets the endpoints of the clients lead to the current addresses, as an operator does by changing host names. */
  correctEndpoints(): void {
    this.#targets = [...this.#current];
  }

  /** Returns the number of the node that has or had an address. */
  hostAt(address: string): number {
    const host = address.slice(0, address.indexOf(":") + 1);
    return this.#endpoints.findIndex((endpoint) => endpoint.startsWith(host));
  }
}
