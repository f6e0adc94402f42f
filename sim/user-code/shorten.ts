/** Searches for a shorter run with the same violation. The number of runs limits the search, so the result is the same on every host. */

import type { Violation } from "../simulator/engine/trace.ts";
import { isOfSameKind, shrink } from "../simulator/report/shrink.ts";
import { keepNodes, withEarlySnapshots } from "../simulator/schedule/schedule-edits.ts";
import type { Schedule } from "../simulator/schedule/schedule.ts";
import type { Fate } from "./service/fates.ts";

/** Everything that defines a run. */
export interface Plan {
  readonly schedule: Schedule;
  /** The deaths and pauses of the user's processes. The seed chooses them if this is `undefined`. */
  readonly fates?: readonly Fate[] | undefined;
}

export interface Found extends Plan {
  readonly violation: Violation;
}

/** Runs a plan. Resolves with its violation and the fates that have happened, if there is a violation. */
export type Attempt = (plan: Plan) => Promise<Found | undefined>;

export async function shortest(first: Found, attempt: Attempt, maxRuns: number): Promise<Found> {
  if (maxRuns === 0) return first;
  const search = new Search(first, attempt, maxRuns);
  // With frequent snapshots, the search can remove the calls that were only needed to reach the next one.
  if (first.fates === undefined) await search.edit(withEarlySnapshots);
  else await simplifyService(search);
  const { schedule, violation, fates } = search.best;
  const shrunk = await shrink(schedule, violation, {
    maxRuns: search.runsLeft,
    withinMs: Infinity,
    now: () => 0,
    violationOf: async (each) => (await attempt({ schedule: each, fates }))?.violation,
  });
  return { ...shrunk, fates };
}

/** A bug of a service usually needs one death or pause at most, and no fault of the cluster. Without these faults, runs are also faster. */
async function simplifyService(search: Search): Promise<void> {
  const isAlone = await search.edit(withOneSoundMember);
  if (!(await search.keep([]))) await simplifyFates(search);
  if (!isAlone) await search.edit(withOneSoundMember);
  for (const count of [2, 1])
    await search.edit((schedule) => ({ ...schedule, clients: schedule.clients.slice(0, count) }));
}

function withOneSoundMember(schedule: Schedule): Schedule {
  return keepNodes({ ...schedule, faults: [] }, [0]);
}

/** Removes halves of the fates, then quarters, and so on. */
async function simplifyFates(search: Search): Promise<void> {
  const left = (): readonly Fate[] => search.best.fates ?? [];
  for (let size = left().length; size > 1;) {
    size = Math.ceil(Math.min(size, left().length) / 2);
    for (let at = 0; at < left().length && size < left().length;) {
      if (!(await search.keep(left().toSpliced(at, size)))) at += size;
    }
  }
  // If the first task has the fate, the later ones can be removed.
  for (const fate of left()) if (await search.keep([{ ...fate, nth: 1, run: 1 }])) return;
}

class Search {
  best: Found;
  runsLeft: number;
  readonly #attempt: Attempt;

  constructor(first: Found, attempt: Attempt, maxRuns: number) {
    this.best = first;
    this.runsLeft = maxRuns;
    this.#attempt = attempt;
  }

  edit(change: (schedule: Schedule) => Schedule): Promise<boolean> {
    return this.#try({ ...this.best, schedule: change(this.best.schedule) });
  }

  keep(fates: readonly Fate[]): Promise<boolean> {
    return this.#try({ ...this.best, fates });
  }

  /** Continues with this plan if it has the same violation. */
  async #try(plan: Plan): Promise<boolean> {
    if (this.runsLeft === 0) return false;
    this.runsLeft -= 1;
    const found = await this.#attempt(plan);
    if (found === undefined || !isOfSameKind(found.violation, this.best.violation)) return false;
    this.best = found;
    return true;
  }
}
