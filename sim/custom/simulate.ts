/** `simulate` runs a user's state machine with one seed after the other until it finds a violation. */

import { runApplication } from "../cluster/run.ts";
import { createHash } from "node:crypto";
import { RaftError } from "../../src/raft/errors.ts";
import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import { throwIfInvalid } from "../../src/raft/util/check-options.ts";
import { withCallsBetweenSteps, withDeployment } from "../schedule/deployment.ts";
import { generate } from "../schedule/generate.ts";
import { Rng } from "../util/random.ts";
import { writeOutput } from "../util/writable.ts";
import type { Schedule } from "../schedule/schedule.ts";
import type { ActionType } from "../schedule/action.ts";
import { withEarlySnapshots } from "../schedule/schedule-edits.ts";
import { isOfSameKind, shrink } from "../report/shrink.ts";
import type { Outcome, SimulationHooks } from "../cluster/outcome.ts";
import { reportHtml } from "../report/report.ts";
import { storyOf } from "../report/story.ts";
import type { TraceEvent, Violation } from "../engine/trace.ts";
import { CustomApplication } from "./application.ts";
import { withInterruptions } from "./awaits.ts";
import { SimulationError } from "./failure.ts";
import { JobsApplication } from "./jobs-application.ts";
import { eventsOfJobs } from "./jobs-events.ts";
import { usesStore } from "./jobs-options.ts";
import type { JobsOptions, SimulateStoreOptions } from "./jobs-options.ts";
import { settingsOf } from "./options.ts";
import type { CustomOptions, Settings, SimulateOptions, SimulationSummary } from "./options.ts";

/**
 * Tests your own state machine in a simulated cluster. It runs the real nodes of this library with your workload in
 * simulated time, with lost and delayed messages, partitions, crashes, disk failures and wrong clocks.
 *
 * Every step of a run is checked: the nodes follow the Raft algorithm, each member's machine has the same state as a new
 * machine that applies the same commands, snapshots restore this state and do not change while later commands are applied,
 * and the clients' results are linearizable. Then all faults end, and the cluster must make progress and reach the same
 * state on all members.
 *
 * During a run, `Date.now` returns the time of a simulated wall clock, which jumps forward and back.
 *
 * `simulate` works in any test framework, and without one:
 *
 * ```ts
 * test("the counter is replicated", { timeout: 60_000 }, async () => {
 *   await simulate({
 *     machine: () => new Counter(),
 *     workload: async ({ random, propose }) => {
 *       await propose(Uint8Array.of(random.between(1, 9)));
 *     },
 *   });
 * });
 * ```
 *
 * Returns totals over all runs. The same options always give the same totals and the same `hash`. To check this, the first
 * seed is run twice.
 *
 * Rejects with a `SimulationError` at the first violation, after searching for a shorter run with the same violation. Rejects
 * with `RAFT_INVALID_OPTION` if an option is missing, unknown, of the wrong type or out of range, and with
 * `RAFT_UNSUPPORTED` in Bun and Deno.
 */
export async function simulate<Machine extends StateMachine, Model = undefined>(
  options: SimulateOptions<Machine, Model>,
): Promise<SimulationSummary>;
/**
 * Tests your machines and the handlers of your queues. It runs the key-value store, and processes that call your workload and your handlers.
 * These processes die or are paused at any `await`. Then a job runs again in another process. In the end, each job must be done or a dead letter.
 *
 * ```ts
 * await simulate({
 *   machines: [shop],
 *   workload: ({ db, random }) => db.use(shop).buy(`user ${random.below(9)}`),
 *   invariant: ({ tables }) => assert(tables(shop).tickets.size <= 3),
 * });
 *
 * await simulate({
 *   model: () => ({ sent: new Set() }),
 *   jobs: { mail: async (job, tx, { model }) => void model.sent.add(job.idempotencyKey) },
 *   workload: ({ db, random }) => db.queue("mail").enqueue({ order: random.below(100) }),
 *   atEnd: ({ model }) => assert(model.sent.size > 0),
 * });
 * ```
 */
export async function simulate<Model = undefined>(
  options: SimulateStoreOptions<Model>,
): Promise<SimulationSummary>;
export async function simulate(options: object): Promise<SimulationSummary> {
  // They run promises at other moments, so the checks would report violations that do not exist.
  if ("bun" in process.versions || "deno" in process.versions)
    throw new RaftError(
      "RAFT_UNSUPPORTED",
      "simulate does not work in Bun or Deno: run this test with Node",
    );
  // The types of the machine and the model are irrelevant from here on.
  const own = options as CustomOptions;
  const settings = settingsOf(own, process.env["QUORATE_SEED"]);
  const sums = new Sums(settings);
  for (let nth = 0; nth < settings.runs; nth += 1) {
    const schedule = scheduleOf(settings, settings.firstSeed + nth);
    const outcome = await runFound(own, schedule, settings);
    if (nth === 0) await checkDeterminism(own, outcome);
    sums.add(outcome);
  }
  const summary = sums.summary();
  checkEffect(summary);
  return summary;
}

function scheduleOf(settings: Settings, seed: number): Schedule {
  const { nodes, profile, durationMs, callsPerSecond: operationsPerSecond } = settings;
  const schedule = generate(seed, {
    nodes,
    profile,
    durationMs,
    operationsPerSecond,
    mayDeploy: false,
  });
  // Snapshots are the most common source of bugs in state machines, so every run takes many of them.
  const rng = new Rng(seed, "own snapshots");
  const snapshot = { everyEntries: rng.pick([5, 12, 30]), keepEntries: rng.pick([0, 1, 10]) };
  // The user's model describes a single cluster.
  const faults = schedule.faults.filter(({ action }) => action.type !== "new-cluster");
  const own = { ...schedule, snapshot, faults };
  if (!settings.deploys) return own;
  // A deployment does its harm without any fault, and faults often stop the calls that would show it.
  return withCallsBetweenSteps(withDeployment(seed % 2 === 0 ? own : { ...own, faults: [] }));
}

/** Runs a schedule. Rejects with a `SimulationError` if it finds a violation. */
async function runFound(
  options: CustomOptions,
  schedule: Schedule,
  { shrinkRuns }: Settings,
): Promise<Outcome> {
  const { outcome, cause } = await runOnce(options, schedule);
  const { violation } = outcome;
  if (violation === undefined) return outcome;
  const { seed } = schedule;
  // The events of an endless loop would not help.
  const isTold = violation.property !== "endless";
  const shrunk = isTold ? await shortest(options, schedule, violation, shrinkRuns) : schedule;
  const events: TraceEvent[] = [];
  const again = await runOnce(options, shrunk, { onEvent: (event) => events.push(event) });
  const shown = { ...again.outcome, violation: again.outcome.violation ?? violation };
  const told = usesStore(options) ? eventsOfJobs(events) : events;
  const story = isTold ? storyOf(shrunk, shown.violation, told) : "";
  const report =
    writeReport(options, shown, events, seed) ??
    options.report ??
    'add report: "run.html" to see the run in a browser';
  throw new SimulationError({ seed, violation, story, cause, report });
}

/** Writes the page of a run that was found with `seed`, if the option `report` is set. Returns the reason if that fails. */
function writeReport(
  { report }: CustomOptions,
  outcome: Outcome,
  events: readonly TraceEvent[],
  seed: number,
): string | undefined {
  const run = { name: `seed ${seed}`, command: `simulate({ ..., seed: ${seed} })` };
  return report && writeOutput(report, reportHtml(outcome, events, run));
}

interface Run {
  readonly outcome: Outcome;
  readonly cause: unknown;
}

async function runOnce(
  options: CustomOptions,
  schedule: Schedule,
  hooks: SimulationHooks = {},
): Promise<Run> {
  if (usesStore(options)) return runJobs(options, schedule, hooks);
  const application = new CustomApplication(options);
  const outcome = await runApplication(application, schedule, hooks);
  return { outcome, cause: application.cause };
}

async function runJobs(
  options: JobsOptions,
  schedule: Schedule,
  hooks: SimulationHooks,
): Promise<Run> {
  const application = new JobsApplication(options, schedule.seed);
  const run = (): Promise<Outcome> => runApplication(application, schedule, hooks);
  return { outcome: await withInterruptions(run), cause: application.cause };
}

/**
 * Searches for a shorter run with the same violation. The search is limited by the number of runs, not by time, so that the
 * result is the same on every computer.
 */
async function shortest(
  options: CustomOptions,
  schedule: Schedule,
  violation: Violation,
  maxRuns: number,
): Promise<Schedule> {
  const violationOf = async (candidate: Schedule): Promise<Violation | undefined> =>
    (await runOnce(options, candidate)).outcome.violation;
  const found = { schedule, violation };
  const start = maxRuns === 0 ? found : await withMoreSnapshots(found, violationOf);
  const shrunk = await shrink(start.schedule, start.violation, {
    maxRuns: Math.max(0, maxRuns - 1),
    withinMs: Infinity,
    now: () => 0,
    violationOf,
  });
  return shrunk.schedule;
}

interface Found {
  readonly schedule: Schedule;
  readonly violation: Violation;
}

/**
 * Repeats the run with more frequent snapshots, and returns that run if it has the same violation. Shrinking can then
 * remove the calls that were only needed to reach the next snapshot. Otherwise it could not remove them one by one.
 */
async function withMoreSnapshots(
  found: Found,
  violationOf: (schedule: Schedule) => Promise<Violation | undefined>,
): Promise<Found> {
  const schedule = withEarlySnapshots(found.schedule);
  const violation = await violationOf(schedule);
  const isAlike = violation !== undefined && isOfSameKind(violation, found.violation);
  return isAlike ? { schedule, violation } : found;
}

/** Repeats the first run, and writes its page. */
async function checkDeterminism(options: CustomOptions, first: Outcome): Promise<void> {
  const { schedule, hash, events, simulatedMs } = first;
  const trace: TraceEvent[] = [];
  const onEvent = (event: TraceEvent): unknown => trace.push(event);
  const { outcome } = await runOnce(options, schedule, options.report ? { onEvent } : {});
  if (outcome.hash === hash) {
    const problem = writeReport(options, outcome, trace, schedule.seed);
    return throwIfInvalid(problem === undefined ? [] : [problem]);
  }
  const text = `two runs with the same seed differ (${events} and ${outcome.events} events): the machine, the workload or a handler depends on a clock, randomness, I/O, or the state of an earlier run`;
  throw new SimulationError({
    seed: schedule.seed,
    violation: {
      property: "determinism",
      text,
      node: undefined,
      step: events,
      timeUs: simulatedMs * 1000,
    },
    story: "",
    cause: undefined,
  });
}

/** Rejects a workload that has no effect, because such a test can never fail. */
function checkEffect({ answered, events, simulatedMs, seed, runs }: SimulationSummary): void {
  if (answered > 0) return;
  throw new SimulationError({
    seed,
    violation: {
      property: "effect",
      text: `in ${runs} runs, no call of propose, read or a machine was answered and no handler has returned, so nothing was tested`,
      node: undefined,
      step: events,
      timeUs: simulatedMs * 1000,
    },
    story: "",
    cause: undefined,
  });
}

class Sums {
  readonly #settings: Settings;
  readonly #faults: Partial<Record<ActionType, number>> = {};
  readonly #hash = createHash("sha256");
  readonly #sums = {
    events: 0,
    simulatedMs: 0,
    committed: 0,
    answered: 0,
    unknown: 0,
    elections: 0,
    restarts: 0,
    snapshotsTaken: 0,
    snapshotsInstalled: 0,
  };

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  add({ hash, events, simulatedMs, counts }: Outcome): void {
    const { states, committed, faults } = counts;
    const sums = this.#sums;
    sums.events += events;
    sums.simulatedMs += simulatedMs;
    sums.committed += committed;
    sums.answered += states.operationsOk;
    sums.unknown += states.unknownOutcomes;
    sums.elections += states.elections;
    sums.restarts += states.restarts;
    sums.snapshotsTaken += states.snapshotsTaken;
    sums.snapshotsInstalled += states.snapshotsInstalled;
    for (const [type, times] of Object.entries(faults) as [ActionType, number][]) {
      this.#faults[type] = (this.#faults[type] ?? 0) + times;
    }
    this.#hash.update(hash);
  }

  summary(): SimulationSummary {
    const { runs, firstSeed: seed } = this.#settings;
    const hash = this.#hash.digest("hex").slice(0, 16);
    return { runs, seed, ...this.#sums, faults: this.#faults, hash };
  }
}
