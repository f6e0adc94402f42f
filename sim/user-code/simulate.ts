/** `simulate` runs a user's state machine with one seed after the other until it finds a violation. */

import { runApplication } from "../simulator/cluster/run.ts";
import { createHash } from "node:crypto";
import type { StateMachine } from "../../src/raft/interfaces/state-machine.ts";
import { throwIfInvalid } from "../../src/raft/util/check-options.ts";
import {
  withCallsBetweenSteps,
  withDeployment,
  withRollout,
} from "../simulator/schedule/deployment.ts";
import { generate } from "../simulator/profiles/generate.ts";
import { Rng } from "../simulator/util/random.ts";
import { writeOutput } from "../simulator/util/writable.ts";
import type { Schedule } from "../simulator/schedule/schedule.ts";
import type { ActionType } from "../simulator/schedule/action.ts";
import type { Outcome, SimulationHooks } from "../simulator/cluster/outcome.ts";
import { reportHtml } from "../simulator/report/report.ts";
import { storyOf } from "../simulator/report/story.ts";
import { inNextTurn } from "../simulator/engine/scheduler.ts";
import type { TraceEvent } from "../simulator/engine/trace.ts";
import { CustomApplication } from "./state-machine/application.ts";
import { stateText } from "./state-machine/definition-checks.ts";
import { withMachine, type SimulateDefinitionOptions } from "./definition.ts";
import { firstDifference, remarksOf, type Remark } from "./difference.ts";
import { SimulationError } from "./failure.ts";
import { JobsApplication, withReplacedGlobals } from "./service/application.ts";
import type { JobsOptions, SimulateStoreOptions } from "./service/options.ts";
import type { Journal } from "./service/journal.ts";
import { assertNode, settingsOf, usesStore } from "./options.ts";
import type { CustomOptions, Settings, SimulateOptions, SimulationSummary } from "./options.ts";
import { seededMeanwhile } from "./service/seeded-globals.ts";
import { serviceStory } from "./service/story.ts";
import { shortest, type Found, type Plan } from "./shorten.ts";

/** Violations that the code of a service can cause. The others need the story of the members. */
const OF_SERVICES = new Set([
  "workload",
  "workflow",
  "invariant",
  "atEnd",
  "calls-answered",
  "work-finishes",
  "no-uncaught-error",
]);

/** The seeds up to this one restart members, whichever other faults they choose. */
const RESTARTING_SEEDS = 3;

/** Number of runs between two lines about the search for a shorter run. */
const RUNS_PER_LINE = 25;

/**
 * Tests your own state machine in a simulated cluster. It runs the real nodes of this library with your workload in
 * simulated time, with lost and delayed messages, partitions, crashes, disk failures and wrong clocks.
 *
 * Every step of a run is checked: the nodes follow the Raft algorithm, each member's state machine has the same state as a
 * new one that applies the same commands, snapshots restore this state and do not change while later commands are applied,
 * and the clients' results are linearizable. Then all faults end, and the cluster must make progress and reach the same
 * state on all members.
 *
 * During a run, `Date` shows a simulated wall clock, which jumps forward and back. `Math.random` and the random functions of `crypto`
 * depend only on the seed.
 *
 * `simulate` works in any test framework, and without one:
 *
 * ```ts
 * test("the counter is replicated", { timeout: 60_000 }, async () => {
 *   await simulate({
 *     stateMachine: () => new Counter(),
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
 * Tests the definition of `replicate` in the same way. Its commands may use the clock and random numbers. It also reports a value that cannot
 * be stored, any exception but a `Refusal`, a read that tries to change the state, and a `whileLeading` that never comes to rest. With
 * `previous`, it releases the new version, and reports a command whose meaning changes.
 *
 * ```ts
 * await simulate({
 *   stateMachine: { name: "sum", initial: { total: 0 }, commands: { add: (state, n: number) => (state.total += n) } },
 *   workload: ({ propose, random }) => propose("add", random.between(1, 9)),
 *   invariant: ({ state }) => assert(state.total > 0),
 * });
 * ```
 */
export async function simulate<
  State extends object,
  Commands,
  Schemas,
  Model = undefined,
  Previous = never,
>(
  options: SimulateDefinitionOptions<State, Commands, Schemas, Model, Previous>,
): Promise<SimulationSummary>;
/**
 * Tests a service that uses keys, locks, modules or queues. It runs the key-value store, and processes that call your workload and your handlers.
 * These processes die or are paused at any `await` of a promise. Then a job runs again in another process. In the end, each job must be
 * done or a dead letter.
 *
 * ```ts
 * await simulate({
 *   modules: [shop],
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
  options: SimulateStoreOptions<Model> & { readonly stateMachine?: undefined },
): Promise<SimulationSummary>;
/** Takes any of the three. TypeScript reports only the errors of the last overload, and this one names the wrong option for each. */
export async function simulate<
  Machine extends StateMachine,
  State extends object,
  Commands,
  Schemas,
  Model = undefined,
  Previous = never,
>(
  // oxlint-disable-next-line typescript/unified-signatures -- The union alone cannot type the workload of an inline definition.
  options:
    | SimulateOptions<Machine, Model>
    | SimulateDefinitionOptions<State, Commands, Schemas, Model, Previous>
    | (SimulateStoreOptions<Model> & { readonly stateMachine?: undefined }),
): Promise<SimulationSummary>;
export async function simulate(options: object): Promise<SimulationSummary> {
  assertNode("simulate");
  return runSeeds(...checked(options));
}

function checked(options: object): [CustomOptions, Settings] {
  // The types of the state machine and the model are irrelevant from here on.
  const [given, definition] = withMachine(options);
  const settings = settingsOf(given, process.env["QUORATE_SEED"], definition);
  const { hasStateText, rollsOut } = settings;
  const own = hasStateText
    ? { ...given, definition, rollsOut, digest: given.digest ?? stateText }
    : given;
  return [own, settings];
}

async function runSeeds(own: CustomOptions, settings: Settings): Promise<SimulationSummary> {
  const sums = new Sums(settings);
  let [hasChanged, hasSwitched] = [false, false];
  for (let nth = 0; nth < settings.runs; nth += 1) {
    const schedule = scheduleOf(settings, settings.firstSeed + nth);
    const run = await runOnce(own, { schedule });
    const found = foundIn(run);
    if (found !== undefined) throw await explained(own, run, found, settings);
    if (nth === 0) await checkDeterminism(own, run);
    sums.add(run.outcome);
    hasChanged ||= run.reached?.hasChanged === true;
    hasSwitched ||= run.reached?.version === own.definition?.version;
  }
  const summary = sums.summary();
  if (summary.answered === 0)
    throw withoutEffect(
      summary,
      "no call of db, propose or read was answered and no handler has returned, so nothing was tested",
    );
  if (settings.hasStateText && !hasChanged)
    throw withoutEffect(
      summary,
      "no command has changed the state. A command must change it in place: what it returns is only the caller's result. For a reducer, write Object.assign(state, reducer({ ...state }, input))",
    );
  // The faults of a single run can prevent the switch.
  if (settings.rollsOut && !hasSwitched && settings.runs > 1)
    throw withoutEffect(
      summary,
      "the new version never became active, so it was not tested: raise durationMs",
    );
  return summary;
}

function scheduleOf(settings: Settings, seed: number): Schedule {
  const { nodes, profile, durationMs, callsPerSecond: operationsPerSecond } = settings;
  const schedule = generate(seed, {
    // A single member never runs two versions, and many members leave too little time for each step.
    nodes: nodes ?? (settings.deploys || settings.rollsOut ? 3 : undefined),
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
  // The switch needs all members, so faults often prevent it.
  if (settings.rollsOut) return withRollout(seed % 2 === 0 ? own : { ...own, faults: [] });
  if (!settings.isForStore && profile !== "calm" && seed <= RESTARTING_SEEDS)
    return withRestarts(own);
  if (!settings.deploys) return own;
  // A deployment does its harm without any fault, and faults often stop the calls that would show it.
  return withCallsBetweenSteps(
    withDeployment(seed % 4 === 0 ? own : { ...own, faults: [] }, settings.rollsBack),
  );
}

/** Restarts members from a snapshot. This shows the most common mistake: a variable that the snapshot leaves out. */
function withRestarts(schedule: Schedule): Schedule {
  const { faults, durationMs, snapshot } = schedule;
  const firstId = Math.max(0, ...faults.map(({ id }) => id)) + 1;
  const restarts = [0.5, 0.9].map((part, at) => {
    const when = { type: "at", atMs: Math.floor(part * durationMs) } as const;
    return {
      id: firstId + at,
      when,
      action: { type: "stop", target: "leader", downMs: 20 },
    } as const;
  });
  return {
    ...schedule,
    snapshot: { ...snapshot, everyEntries: 5 },
    faults: [...faults, ...restarts],
  };
}

interface Run {
  readonly outcome: Outcome;
  readonly cause: unknown;
  readonly state: string | undefined;
  /** Empty unless the run was traced. */
  readonly events: readonly TraceEvent[];
  readonly remarks: () => readonly Remark[];
  /** The progress of a run with a definition. */
  readonly reached?: { readonly hasChanged: boolean; readonly version: number };
  /** Only a run with the store has these. */
  readonly fates?: Plan["fates"];
  readonly journal?: Journal | undefined;
}

async function runOnce(options: CustomOptions, plan: Plan, isTraced = false): Promise<Run> {
  const events: TraceEvent[] = [];
  const hooks: SimulationHooks = isTraced ? { onEvent: (event) => events.push(event) } : {};
  if (usesStore(options)) {
    return withReplacedGlobals(async () => {
      const service = new JobsApplication(options as object as JobsOptions, plan);
      const outcome = await runApplication(service, plan.schedule, hooks);
      const { cause, failedState: state, journal, fates } = service;
      const remarks = (): readonly Remark[] => service.remarks();
      return { outcome, cause, state, events, remarks, journal, fates: fates.happened };
    });
  }
  const rng = new Rng(plan.schedule.seed, "globals");
  const application = seededMeanwhile(rng, () => new CustomApplication(options));
  // `begin` runs the events and their promises before it returns.
  const enter = (begin: () => void): void => inNextTurn(() => seededMeanwhile(rng, begin));
  const outcome = await runApplication(application, plan.schedule, { ...hooks, enter });
  return {
    outcome,
    cause: application.cause,
    state: application.failedState,
    reached: application.definitionChecks,
    events,
    remarks: () => remarksOf(outcome.history),
  };
}

function foundIn({ outcome: { schedule, violation }, fates }: Run): Found | undefined {
  return violation && { schedule, violation, fates };
}

/** Searches for a shorter run with the same violation, and returns the error that describes it. */
async function explained(
  options: CustomOptions,
  first: Run,
  found: Found,
  { shrinkRuns, hasStateText: isDefinition }: Settings,
): Promise<SimulationError> {
  const { violation } = found;
  const { seed } = found.schedule;
  // The events of an endless loop would not help.
  const isTold = violation.property !== "endless";
  const attempt = async (plan: Plan): Promise<Found | undefined> =>
    foundIn(await runOnce(options, plan));
  let runs = 0;
  const withProgress = (plan: Plan): Promise<Found | undefined> => {
    if (runs++ % RUNS_PER_LINE === 0)
      process.stderr.write(
        `simulate: seed ${seed} fails (${violation.property}); looking for a shorter run, ${runs} of at most ${shrinkRuns}\n`,
      );
    return attempt(plan);
  };
  const short = await shortest(found, withProgress, isTold ? shrinkRuns : 0);
  const again = await runOnce(options, short, true);
  // Code that does not depend on the seed alone may pass this time.
  const shown = again.outcome.violation === undefined ? first : again;
  const { outcome, events, journal, fates = [] } = shown;
  const told = { outcome, events, violation: outcome.violation ?? violation };
  let story = "";
  if (journal !== undefined && OF_SERVICES.has(violation.property)) {
    const mayNeed = shrinkRuns > 0 && shown === again && fates.length > 0;
    const needsFates = mayNeed && (await attempt({ ...short, fates: [] })) === undefined;
    story = serviceStory({ ...told, journal, needsFates });
  } else if (isTold) {
    story = storyOf(outcome.schedule, told.violation, events);
  }
  const report =
    writeReport(options, shown, seed, story) ??
    options.report ??
    'add report: "run.html" to see the run in a browser';
  const { cause, state } = first;
  return new SimulationError({ seed, violation, story, cause, state, report, isDefinition });
}

/** Writes the page of a run that was found with `seed`, if the option `report` is set. Returns the reason if that fails. */
function writeReport(
  { report }: CustomOptions,
  { outcome, events, journal }: Run,
  seed: number,
  story: string,
): string | undefined {
  const run = { name: `seed ${seed}`, command: `simulate({ ..., seed: ${seed} })` };
  const service = journal && { story, bars: journal.bars };
  return report && writeOutput(report, reportHtml(outcome, events, run, service));
}

/** Repeats the first run, and writes its page. */
async function checkDeterminism(options: CustomOptions, first: Run): Promise<void> {
  const { schedule, hash, events, simulatedMs } = first.outcome;
  const second = await runOnce(options, { schedule }, options.report !== undefined);
  const difference = firstDifference(first.remarks(), second.remarks());
  if (second.outcome.hash === hash && difference === undefined) {
    const problem = writeReport(options, second, schedule.seed, "");
    return throwIfInvalid(problem === undefined ? [] : [problem]);
  }
  const text =
    difference === undefined
      ? "two runs with the same seed differ, but not in their calls or results: look at long values, and at the data of jobs and snapshots"
      : `two runs with the same seed differ, first here:\n${difference}`;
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

/** Returns the error for a workload that has no effect, because such a test can never fail. */
function withoutEffect(
  { events, simulatedMs, seed, runs }: SimulationSummary,
  problem: string,
): SimulationError {
  return new SimulationError({
    seed,
    violation: {
      property: "effect",
      text: `in ${runs} runs, ${problem}`,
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
