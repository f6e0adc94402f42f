/** The list of all features that the simulation of the store uses. */

import type { Feature } from "./feature.ts";
import { hostile } from "./hostile/hostile.ts";
import { jobs } from "./jobs/jobs.ts";
import { ledger } from "./ledger/ledger.ts";
import { elections, locks } from "./locks.ts";
import { tours } from "./tours/tours.ts";
import { transfers } from "./transfers.ts";
import { twoPhase } from "./two-phase/two-phase.ts";
import { caches, registry, watches } from "./watches.ts";

/** Plans and endings run in this order. Add a new feature at the end, so that seeds without it stay as they are. */
export const FEATURES: readonly Feature[] = [
  jobs,
  locks,
  elections,
  transfers,
  watches,
  caches,
  registry,
  ledger,
  twoPhase,
  hostile,
  tours,
];

export const PROGRAM_TYPES: readonly string[] = FEATURES.map(({ type }) => type);
