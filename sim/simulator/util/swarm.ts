/**
 * Swarm testing (Groce et al., 2012): a seed first switches a random subset of features off, and gives the rest random weights. If every run
 * had all features, each would be rare, and some would keep others from having an effect.
 */

import { Rng } from "./random.ts";

const WEIGHTS = [1, 1, 2, 5, 20];

/** The features that a seed has kept, with their weights. At least one is left. */
export class Swarm<Name extends string> {
  readonly #weights = new Map<Name, number>();
  #total = 0;

  /** Each name has its own random numbers, so that a new one leaves the others as they are. */
  constructor(seed: number, label: string, names: readonly Name[]) {
    const rng = new Rng(seed, `swarm ${label}`);
    const [keptPpm, always] = [rng.pick([250_000, 500_000, 750_000, 900_000]), rng.pick(names)];
    for (const name of names) {
      const own = new Rng(seed, `swarm ${label} ${name}`);
      if (!own.chance(keptPpm) && name !== always) continue;
      const weight = own.pick(WEIGHTS);
      this.#weights.set(name, weight);
      this.#total += weight;
    }
  }

  has(name: Name): boolean {
    return this.#weights.has(name);
  }

  /** Returns one of the kept features, by their weights. */
  pick(rng: Rng): Name {
    let left = rng.below(this.#total);
    for (const [name, weight] of this.#weights) if ((left -= weight) < 0) return name;
    throw new RangeError("the weights do not add up");
  }
}
