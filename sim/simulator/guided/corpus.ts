/** The schedules that the guided search varies: for each abstract state, a short way to it. */

import type { Schedule } from "../schedule/schedule.ts";
import type { Rng } from "../util/random.ts";
import type { Reached } from "./abstract-state.ts";

/** A schedule whose run reaches a state at `atMs`. */
export interface Way {
  readonly schedule: Schedule;
  readonly atMs: number;
}

interface Place {
  way: Way;
  /** Number of runs that have reached the state, and of variations of this way. */
  visits: number;
}

/** Chance that a later way replaces an earlier one. Not every way allows the next step, because a state leaves out so much. */
const REPLACED_PPM = 250_000;
/** Number of places that are compared to choose a rare one. */
const COMPARED = 30;

export class Corpus {
  readonly #limit: number;
  readonly #places = new Map<number, Place>();
  /** The keys of `#places`, in any order. */
  readonly #states: number[] = [];

  /** `limit`: maximum number of states. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  get size(): number {
    return this.#states.length;
  }

  /** Adds the states of a run. If the corpus is full, each new one replaces a common one. */
  add(schedule: Schedule, reached: Reached, rng: Rng): void {
    for (const [state, atMs] of reached) {
      const place = this.#places.get(state);
      if (place === undefined) {
        if (this.size >= this.#limit) this.#forgetCommon(rng);
        this.#places.set(state, { way: { schedule, atMs }, visits: 1 });
        this.#states.push(state);
      } else {
        place.visits += 1;
        if (atMs < place.way.atMs || rng.chance(REPLACED_PPM)) place.way = { schedule, atMs };
      }
    }
  }

  /** Returns a way to a state that few runs have reached. `undefined` if the corpus is empty. */
  choose(rng: Rng): Way | undefined {
    const place = this.#extreme(rng, (a, b) => a.visits < b.visits)?.place;
    if (place === undefined) return undefined;
    place.visits += 1;
    return place.way;
  }

  #forgetCommon(rng: Rng): void {
    const common = this.#extreme(rng, (a, b) => a.visits > b.visits);
    if (common === undefined) return;
    const last = this.#states.pop();
    if (last !== undefined && common.at < this.#states.length) this.#states[common.at] = last;
    this.#places.delete(common.state);
  }

  #extreme(
    rng: Rng,
    isBetter: (a: Place, b: Place) => boolean,
  ): { readonly at: number; readonly state: number; readonly place: Place } | undefined {
    let best: { at: number; state: number; place: Place } | undefined;
    for (let n = 0; n < COMPARED && this.size > 0; n += 1) {
      const at = rng.below(this.size);
      const state = this.#states[at] ?? 0;
      const place = this.#places.get(state);
      if (place !== undefined && (best === undefined || isBetter(place, best.place)))
        best = { at, state, place };
    }
    return best;
  }
}
