/**
 * Tours use every method and option of the client while faults happen. A tour has keys and queues of its own, and ends at its first failed
 * call. So it knows each result. S64: these results are those that the documents promise.
 */

import { isRaftError } from "../../../../../src/raft/errors.ts";
import { Scope } from "../../../../../src/raft/util/scope.ts";
import { broken, says } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import { impatience } from "./impatience.ts";
import { cronJobs, manyQueues, runningJobs, sagas, settings, waitingJobs } from "./jobs.ts";
import { channels, elections, leases, ranges, values } from "./keys.ts";
import { machines } from "./machine.ts";
import { Mismatch } from "./tour.ts";

const TOURS = Object.entries({
  values,
  ranges,
  leases,
  elections,
  channels,
  machines,
  settings,
  waitingJobs,
  runningJobs,
  sagas,
  cronJobs,
  impatience,
  manyQueues,
});

/** Time in milliseconds after which a tour stops waiting for events. */
const MAX_TOUR_MS = 15_000;

/** No fault causes these errors. A tour catches them where it expects them. */
const REFUSALS = ["RAFT_JOB_FAILED", "RAFT_UNKNOWN_JOB", "RAFT_NO_RESULT", "RAFT_COMMAND_FAILED"];

export async function* tour(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, number, variant } = process;
  const [subject, run] = TOURS[variant % TOURS.length] ?? ["values", values];
  const name = `_tour${number}`;
  // Only format version 2 has this command.
  await store.expire(name, 1);
  yield says(`begins the tour of ${subject}`);
  const scope = new Scope(clock).endAfter(MAX_TOUR_MS);
  try {
    await run(process, name, scope.signal);
    return says(`has made the tour of ${subject}`);
  } catch (error) {
    const isRefusal = isRaftError(error) && REFUSALS.includes(error.code);
    if (!isRefusal && !(error instanceof Mismatch)) throw error;
    const isExcused = scope.hasEnded || process.onlyCluster() === undefined;
    if (isExcused) return says(`gives up the tour of ${subject}`);
    return broken("S64", isRefusal ? `gets ${error.code}: ${error.message}` : error.message);
  } finally {
    scope.end();
  }
}
