/** The list of all features that the simulation of the store uses. */

import { adapters } from "./adapters.ts";
import { channels } from "./channels.ts";
import type { Feature } from "./feature.ts";
import { hostile } from "./hostile/hostile.ts";
import { jobs } from "./jobs/jobs.ts";
import { ledger } from "./ledger/ledger.ts";
import { elections, locks } from "./locks.ts";
import { rushes } from "./due-together.ts";
import { tours } from "./every-call/every-call.ts";
import { transfers } from "./transfers.ts";
import { twoPhase } from "./two-phase/two-phase.ts";
import { caches, registry, watches } from "./watches.ts";
import { families } from "./workflows/children.ts";
import { revisions } from "./workflows/revisions.ts";
import { workflows } from "./workflows/workflows.ts";
import { crowds } from "./beyond-limits.ts";
import { delays } from "./delayed-jobs.ts";
import { seals } from "./unique-index-rollout.ts";
import { tables } from "./tables/tables.ts";

/** The features that every profile of the store has, even `calm`. */
export const BASIC_FEATURES: readonly Feature[] = [
  jobs,
  locks,
  elections,
  transfers,
  watches,
  caches,
  registry,
  ledger,
  twoPhase,
];

/** Add a new feature at the end, so that seeds without it stay as they are. */
export const FURTHER_FEATURES: readonly Feature[] = [
  hostile,
  tours,
  channels,
  workflows,
  adapters,
  families,
  revisions,
];

/** Plans and endings run in this order. */
export const FEATURES: readonly Feature[] = [
  ...BASIC_FEATURES,
  ...FURTHER_FEATURES,
  crowds,
  tables,
  rushes,
  seals,
  delays,
];

export const PROGRAM_TYPES: readonly string[] = FEATURES.map(({ type }) => type);
