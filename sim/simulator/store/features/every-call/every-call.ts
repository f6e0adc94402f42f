/**
 * Tours use every method and option of the client while faults happen. A tour has keys and queues of its own, and ends at its first failed
 * call. So it knows each result. `documented-results`: these results are those that the documents promise.
 */

import { isRaftError, messageOf } from "../../../../../src/raft/errors.ts";
import { Scope } from "../../../../../src/raft/util/scope.ts";
import { timeouts } from "./timeouts.ts";
import {
  cronHandlers,
  cronJobs,
  groups,
  manyQueues,
  runningJobs,
  settings,
  waitingJobs,
} from "./jobs.ts";
import {
  callbacks,
  clearing,
  elections,
  expiry,
  leases,
  lifetimes,
  messages,
  ranges,
  schemas,
  values,
  windows,
} from "./keys.ts";
import { modules, shop } from "./module.ts";
import { Mismatch, type Tourist } from "./session.ts";
import { cancelling, moments, outage, pauses, signals, steps, undoing } from "./workflows.ts";
import { broken, LAST_RENEWAL_MS, says, type Process, type Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import type { PlannedOperation, Schedule } from "../../../schedule/schedule.ts";
import { Rng } from "../../../util/random.ts";
import { END_SCHEDULES } from "../jobs/end-schedules.ts";
import { LAST_EXPIRY_MS } from "../../clients/random-command.ts";

const TOURS = Object.entries({
  values,
  ranges,
  leases,
  elections,
  modules,
  settings,
  waitingJobs,
  runningJobs,
  cronJobs,
  timeouts,
  manyQueues,
  lifetimes,
  callbacks,
  groups,
});

/** Faults would change the results of these tours. */
const CALM_TOURS = Object.entries({
  expiry,
  windows,
  messages,
  steps,
  signals,
  undoing,
  cancelling,
  pauses,
  moments,
  outage,
  clearing,
  schemas,
  cronHandlers,
});

/** Time in milliseconds after which a tour stops waiting for events. */
const MAX_TOUR_MS = 15_000;

/** No fault causes these errors. A tour catches them where it expects them. */
const REFUSALS = [
  "RAFT_JOB_FAILED",
  "RAFT_UNKNOWN_JOB",
  "RAFT_ID_IN_USE",
  "RAFT_NO_RESULT",
  "RAFT_COMMAND_FAILED",
];

export const tours: Feature = {
  type: "tour",
  plan: withTours,
  program: tour,
  modules: [shop],
  ending: END_SCHEDULES,
  maxTtlMs: Math.max(LAST_EXPIRY_MS, LAST_RENEWAL_MS),
  isPunctual: true,
};

/** Makes all tours in a cluster without faults, where nothing excuses an error or a wait. Rejects with the first problem. */
export async function makeAllTours(
  newTourist: () => Promise<Tourist>,
  name: string,
): Promise<void> {
  const all = [...TOURS, ...CALM_TOURS].map(async ([subject, run]) => {
    const tourist = await newTourist();
    const scope = new Scope(tourist.clock).endAfter(MAX_TOUR_MS);
    await run(tourist, `${name}${subject}`, scope.signal).catch((error: unknown) => {
      throw new Error(`the tour of ${subject} fails: ${messageOf(error)}`);
    });
    scope.end();
  });
  await Promise.all(all);
}

/** Replaces a few reads by tours of the API, in half of the seeds. The key chooses the tour. */
function withTours(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate tours");
  if (rng.chance(500_000)) return schedule;
  const reads = schedule.operations.filter(({ type }) => type === "get");
  const chosen = rng.shuffled(reads).slice(0, 8);
  const first = rng.below(100);
  const operations = schedule.operations.map((operation): PlannedOperation => {
    const at = chosen.indexOf(operation);
    return at === -1 ? operation : { ...operation, type: "tour", key: first + at };
  });
  return { ...schedule, operations };
}

async function* tour(process: Process): AsyncGenerator<Step, Step> {
  const { clock, number, variant } = process;
  const [subject, run] = TOURS[variant % TOURS.length] ?? ["values", values];
  const name = `_tour${number}`;
  yield says(`begins the tour of ${subject}`);
  const scope = new Scope(clock).endAfter(MAX_TOUR_MS);
  try {
    await run(process, name, scope.signal);
    return says(`has made the tour of ${subject}`);
  } catch (error) {
    const isRefusal = isRaftError(error) && REFUSALS.includes(error.code);
    if (!isRefusal && !(error instanceof Mismatch)) throw error;
    const { excuses } = process;
    const isExcused =
      (scope.hasEnded && excuses.allow("lateTour")) ||
      (process.onlyCluster() === undefined && excuses.allow("newCluster")) ||
      ([leases, elections].includes(run) && excuses.allow("wrongClock"));
    if (isExcused) return says(`gives up the tour of ${subject}`);
    return broken(
      "documented-results",
      isRefusal ? `gets ${error.code}: ${error.message}` : error.message,
    );
  } finally {
    scope.end();
  }
}
