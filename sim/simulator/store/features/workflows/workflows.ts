/** Processes that start, signal, cancel and run workflows, and that die or are paused. `workflows-end`: after the faults, each workflow ends. */

import { pause, Scope } from "../../../../../src/raft/util/scope.ts";
import { workflow } from "../../../../../src/store/jobs/client/workflow.ts";
import { JOURNAL_IS_FULL } from "../../../../../src/store/jobs/protocol/journals.ts";
import { ignoreFault, LEASE_TTL_MS, says, withoutFrames } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { tally } from "../jobs/tally.ts";
import { replacing } from "../plans.ts";
import { runErrands } from "./steps-without-writes.ts";
import { problemOfHistory } from "./histories.ts";
import { checkTrip, PLOTS, shop, SIGNALS, travel, Trip, TRIPS } from "./steps-and-signals.ts";

const PROCESSES = 4;
const CALL = { timeoutMs: 2000 };
const RETRIES = { maxAttempts: 3, backoff: { baseMs: 50, maxMs: 200 } };

/** This is enough for all trips, and for about two of their histories. */
const KEPT_BYTES = 4000;

class Trips {
  readonly all = new Map<string, Trip>();
}

export const workflows: Feature = {
  type: "workflow",
  plan: replacing("put", "workflow", PROCESSES, 333_333),
  program: organize,
  modules: [tally],
  ending: { type: "workflow", call: "finish all workflows", program: finishTrips },
};

async function* organize(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, number, ending, kill, freeze } = process;
  const working = Promise.all([deploy(process), runErrands(process)]);
  const trips = [1, 2].map((nth) => new Trip(`trip-${number}-${nth}`, rng.pick(PLOTS)));
  const guiding = trips.map((trip) => guide(process, trip).catch(ignoreFault));
  yield says(`starts ${trips.map(({ id, plot }) => `${id} (${plot})`).join(" and ")}`);
  await pause(clock, rng.below(rng.pick([300, 2000])), ending);
  if (rng.chance(300_000)) {
    kill();
    return says("dies");
  }
  if (rng.chance(500_000) && !ending.aborted) freeze(1.5 * LEASE_TTL_MS);
  await Promise.all([working, ...guiding]);
  return says("ends");
}

/** Runs a worker. Sometimes it stops while steps are running, and the next one starts. */
async function deploy(process: Process): Promise<void> {
  const { clock, rng, ending } = process;
  for (let deployments = rng.below(3); deployments > 0; deployments -= 1) {
    const release = new Scope(clock, ending).endAfter(1 + rng.below(1000));
    await work(process, release.signal, rng.pick([0, 100]));
    release.dispose();
  }
  await work(process, ending);
}

function work(process: Process, signal: AbortSignal, graceMs = 0): Promise<void> {
  const { all } = process.shared(Trips);
  const handler = workflow((_, flow) => {
    const trip = all.get(flow.id) as Trip;
    return (trip.plot === "cart" ? shop : travel)(process, trip, flow);
  });
  const options = { concurrency: 2 * PROCESSES, graceMs, signal, wrapsWorkflow: true };
  return process.store.queue(TRIPS).work(withoutFrames(handler), options).catch(ignoreFault);
}

/** Adds the job of a trip, and sends its signals or cancels it. */
async function guide(process: Process, trip: Trip): Promise<void> {
  const { store, clock, rng, ending, shared } = process;
  const { id, plot } = trip;
  shared(Trips).all.set(id, trip);
  if (plot === "fail") await store.queue(TRIPS).configure({ keep: { bytes: 2 * KEPT_BYTES } });
  // `no-shared-blame` would blame a lost process for a `cancel` at the same moment.
  const priority = plot === "cancel" ? "high" : "normal";
  await store.queue(TRIPS).enqueue(plot, { id, priority, ...RETRIES, timeoutMs: 10_000 });
  const gapMs = rng.pick([50, 1000, 1000]);
  for (let isOpen = true; isOpen && !ending.aborted; isOpen = await signalTo(process, trip)) {
    // Aim the last signal at the moment at which the attempt ends.
    const waits = (): boolean =>
      plot !== "cart" && trip.sent === SIGNALS - 1 && !trip.seen.has("car");
    if (!waits()) await pause(clock, rng.below(gapMs), ending);
    for (let polls = 0; polls < gapMs / 5 && waits(); polls += 1) await pause(clock, 10, ending);
    if (plot === "cancel" && rng.chance(500_000)) await store.queue(TRIPS).cancel(id, CALL);
  }
}

/** Sends the next signal, or repeats the last one. Returns whether the trip needs more. */
async function signalTo({ store, rng }: Process, trip: Trip): Promise<boolean> {
  if (trip.sent === SIGNALS) return false;
  const nth = trip.sent > 0 && rng.chance(200_000) ? trip.sent : trip.sent + 1;
  const name = trip.plot === "cart" && nth === SIGNALS ? "checkout" : "go";
  const sending = store.queue(TRIPS).send(trip.id, name, nth, { id: String(nth), ...CALL });
  const isAccepted = await sending.catch(ignoreFault);
  if (isAccepted === true) trip.sent = nth;
  return isAccepted !== false;
}

/** Lets all trips end. Then corrects the code and continues the dead letters, until nothing is left or the time is over. */
async function finishTrips(process: Process): Promise<Step> {
  const { store, clock, timeoutMs, shared } = process;
  const [queue, trips] = [store.queue(TRIPS), [...shared(Trips).all.values()]];
  const deadline = clock.now() + (2 * timeoutMs) / 3;
  const stopping = new AbortController();
  const working = work(process, stopping.signal);
  const advance = async (): Promise<boolean> => {
    await Promise.all(trips.map((trip) => signalTo(process, trip)));
    const { waiting, delayed, running, dead } = await queue.status();
    if (waiting + delayed + running > 0) return false;
    for (const trip of trips) trip.isRepaired = true;
    for (const { id, error = "" } of (await queue.list({ state: "dead" })).jobs)
      if (error.includes(JOURNAL_IS_FULL) && process.excuses.allow("fullJournal"))
        await queue.delete(id);
    await queue.redrive();
    return dead === 0;
  };
  let hasEnded = false;
  while (clock.now() < deadline && !(hasEnded = (await advance().catch(ignoreFault)) === true))
    await pause(clock, 250);
  stopping.abort();
  await working;
  // Only now are the first jobs so old that the queue may delete them.
  const jobs = await queue
    .configure({ keep: { bytes: KEPT_BYTES } }, CALL)
    .then(() => Promise.all(trips.map(({ id }) => queue.get(id, CALL))))
    .catch(ignoreFault);
  return says("has finished all workflows", (scene) => {
    const left = scene.model.store.jobs.jobs.find((job) => job.queue === TRIPS);
    scene.report(
      "workflows-end",
      left && `finds that ${left.id} has not ended: it is ${left.state}`,
    );
    for (const trip of trips) checkTrip(scene, trip);
    if (jobs === undefined || !hasEnded) return;
    for (const [at, trip] of trips.entries())
      scene.report("workflow-history-kept", problemOfHistory(scene, trip, jobs[at]));
  });
}
