/** `scenario` runs a user's script on the simulator's cluster, with the applications and the checks of `simulate`. */

import { membersOf, nextConfiguration } from "../../../src/core/membership.ts";
import { messageOf, rejection } from "../../../src/raft/errors.ts";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type {
  AllCommands,
  AnyDefinition,
  StatesOf,
} from "../../../src/replicate/definition/definition.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import type { RaftTuning, SnapshotPolicy } from "../../../src/raft/node/options.ts";
import {
  anyFunction,
  integer,
  throwIfInvalid,
  validateOptions,
} from "../../../src/raft/util/check-options.ts";
import type { Client } from "../../../src/store/client/client.ts";
import type { Application, WorkloadWorld } from "../../simulator/cluster/application.ts";
import { checkAgreement } from "../../simulator/cluster/liveness.ts";
import { Simulation } from "../../simulator/cluster/simulation.ts";
import { inNextTurn, KIND } from "../../simulator/engine/scheduler.ts";
import type { ClientOperation, TraceEvent } from "../../simulator/engine/trace.ts";
import { reportHtml } from "../../simulator/report/report.ts";
import { storyOf } from "../../simulator/report/story.ts";
import { isQuorum } from "../../simulator/safety/ghost.ts";
import { emptySchedule, type Schedule } from "../../simulator/schedule/schedule.ts";
import { connect } from "../../simulator/store/clients/client-process.ts";
import { Rng } from "../../simulator/util/random.ts";
import { writeOutput } from "../../simulator/util/writable.ts";
import { definitionCalls, withMachine } from "../definition.ts";
import type { SimulateDefinitionOptions } from "../definition.ts";
import type { DefinitionCalls } from "../operation.ts";
import { SimulationError } from "../failure.ts";
import { assertNode, settingsOf, usesStore } from "../options.ts";
import type {
  CustomOptions,
  ScenarioCluster,
  ScenarioMember,
  Settings,
  SimulatedClient,
  SimulateOptions,
} from "../options.ts";
import { JobsApplication, withReplacedGlobals } from "../service/application.ts";
import { within } from "../service/awaits.ts";
import { Journal } from "../service/journal.ts";
import type { JobsOptions, SimulateStoreOptions } from "../service/options.ts";
import { RecordedCalls } from "../service/recorded-calls.ts";
import { seededMeanwhile } from "../service/seeded-globals.ts";
import { NEVER } from "../settles.ts";
import { CustomApplication } from "../state-machine/application.ts";
import { stateText } from "../state-machine/definition-checks.ts";
import type { CustomWorkload } from "../state-machine/workload.ts";
import { ScriptedCluster } from "./cluster.ts";

/** The options of `scenario` for all kinds of state machines. */
export interface ScenarioOptions {
  /** Number of members: 1 to 7. Default 3. */
  readonly members?: number | undefined;
  /** Number of further processes, which wait until `changeMembers` adds them: 0 to 7. Default 0. */
  readonly spares?: number | undefined;
  /** Decides the delays, the elections and what a crash loses: a whole number from 0. Default 1. `QUORATE_SEED` overrides it. */
  readonly seed?: number | undefined;
  /** Maximum duration of the script: 100 to 3,600,000 simulated milliseconds. Default 120,000. */
  readonly durationMs?: number | undefined;
  /** File for an HTML page that shows the run with all messages and faults. */
  readonly report?: string | undefined;
  /** Like the option of `RaftNode.start`. By default, a member takes a snapshot every 10 entries, and keeps 2. */
  readonly snapshot?: Partial<SnapshotPolicy> | undefined;
  /** Like the option of `RaftNode.start`. */
  readonly tuning?: RaftTuning | undefined;
}

/** The part of a scenario that depends on the kind of state machine. */
interface Subject extends Application {
  /** Has the error of the user's function that has found the violation, and the state that it has seen. */
  readonly finder: { readonly cause: unknown; readonly failedState: string | undefined };
  /** Sets the code with which a member starts from now on. */
  readonly install: (slot: number, code: object) => void;
  /** Adds the calls to the cluster and its members, and starts the script. */
  readonly start: (cluster: ScriptedCluster, script: () => unknown) => unknown;
}

type Script = (cluster: never) => unknown;

const COMMON = "members spares seed durationMs report snapshot tuning invariant";
const SNAPSHOT = { everyEntries: 10, keepEntries: 2 };
const AGREEMENT_WITHIN_US = 30_000_000;
const ASK_THE_LEADER =
  "a scenario has no db.changeMembers: call (await cluster.leader()).changeMembers({ add: cluster.spares, remove: [member] })";

/**
 * Runs a script against a simulated cluster of your state machine. The script begins when the cluster has a leader, and only the script causes
 * faults. Each step has the checks of `simulate`. In the end, all cuts, holds and pauses end, and a majority that runs must reach the same state.
 *
 * `propose` and `read` go to one member. Only a leader takes commands, and none is sent twice. A read waits up to 5 seconds for a leader.
 *
 * ```ts
 * await scenario({ stateMachine: () => new Counter() }, async (cluster) => {
 *   const old = await cluster.leader();
 *   await old.propose(Uint8Array.of(7));
 *   await cluster.crash(old);
 *   assert.equal((await (await cluster.leader()).read()).answer, 7);
 * });
 * ```
 *
 * Rejects with a `SimulationError` if a check fails, or if the script throws or does not end. Rejects with `RAFT_INVALID_OPTION` for an invalid
 * option, and with `RAFT_UNSUPPORTED` in Bun and Deno.
 */
export async function scenario<Machine extends StateMachine>(
  options: ScenarioOptions &
    Pick<SimulateOptions<Machine>, "stateMachine" | "invariant" | "digest" | "whileLeading">,
  script: (
    cluster: ScenarioCluster<
      ScenarioMember & Pick<SimulatedClient<Machine>, "propose" | "read">,
      { readonly stateMachine: () => StateMachine }
    >,
  ) => unknown,
): Promise<void>;
/** Runs a script with the store and your modules. `cluster.db` finds the leader, and the `db` of a member reaches only that member. */
export async function scenario(
  options: ScenarioOptions &
    Pick<SimulateStoreOptions, "modules" | "invariant"> & { readonly stateMachine?: undefined },
  script: (
    cluster: ScenarioCluster<
      ScenarioMember & { readonly db: Client },
      Pick<SimulateStoreOptions, "modules">
    > & { readonly db: Client },
  ) => unknown,
): Promise<void>;
// TypeScript reports the errors of the last overload, so the most common one comes last.
/** Runs a script with the definition of `replicate`. All members begin with this code, and `restart` can give them another version. */
export async function scenario<State extends object, Commands, Schemas, Previous = never>(
  options: ScenarioOptions &
    Pick<
      SimulateDefinitionOptions<State, Commands, Schemas, undefined, Previous>,
      "stateMachine" | "invariant"
    >,
  script: (
    cluster: ScenarioCluster<
      ScenarioMember &
        NoInfer<DefinitionCalls<State | StatesOf<Previous>, AllCommands<Commands, Previous>>>,
      { readonly stateMachine: object }
    >,
  ) => unknown,
): Promise<void>;
export async function scenario(options: ScenarioOptions, script: Script): Promise<void> {
  assertNode("scenario");
  throwIfInvalid(anyFunction("the script", script));
  const { snapshot = SNAPSHOT, tuning, spares = 0, ...rest } = { ...options };
  checkNames(
    options,
    `${COMMON} ${usesStore(rest) ? "modules" : "stateMachine digest whileLeading"}`,
  );
  throwIfInvalid(integer(0, 7)("spares", spares));
  const [own, settings] = checked({ ...rest, durationMs: rest.durationMs ?? 120_000 });
  const { nodes = 3, firstSeed: seed } = settings;
  const schedule = {
    ...emptySchedule(nodes + spares),
    seed,
    initialMembers: nodes,
    liveness: true,
    snapshot,
    raft: { ...tuning },
  };
  const play = (subject: Subject) =>
    run(subject, schedule, script, { ...settings, report: own.report });
  return settings.isForStore
    ? withReplacedGlobals(() => play(storeSubject(own as object as JobsOptions, schedule)))
    : play(machineSubject(own));
}

function checkNames(options: object, names: string, required: string[] = []): void {
  const rules = Object.fromEntries(names.split(" ").map((name) => [name, () => []]));
  throwIfInvalid(validateOptions("", options, rules, required));
}

/** Checks the values by the rules of `simulate`. */
function checked(options: object): [CustomOptions, Settings] {
  const [given, definition] = withMachine({ ...options, workload: () => undefined });
  const settings = settingsOf(given, process.env["QUORATE_SEED"]);
  const digest = given.digest ?? (settings.hasStateText ? stateText : undefined);
  return [{ ...given, definition, digest }, settings];
}

async function run(
  subject: Subject,
  schedule: Schedule,
  script: Script,
  settings: Settings & Pick<ScenarioOptions, "report">,
): Promise<void> {
  const { firstSeed: seed, durationMs, report: file, hasStateText: isDefinition } = settings;
  const events: TraceEvent[] = [];
  const rng = new Rng(seed, "globals");
  const simulation = new Simulation(subject, schedule, {
    onEvent: (event) => events.push(event),
    onStep: () => cluster.poll(),
    enter: (begin) => inNextTurn(() => seededMeanwhile(rng, begin)),
  });
  const { scheduler, safety } = simulation;
  const cluster: ScriptedCluster = new ScriptedCluster(simulation, subject.install);
  let [isOver, thrown]: [boolean, unknown] = [false, undefined];
  const play = async (): Promise<void> => {
    try {
      await subject.start(cluster, () => script(cluster as never));
      isOver = true;
    } catch (error) {
      thrown = error;
      safety.report("scenario", `the script threw an error: ${messageOf(error).trim()}`, undefined);
    }
  };
  const phases = async (): Promise<readonly number[]> => {
    await waitForStart(simulation);
    scheduler.after(0, KIND.operation, undefined, () => void play());
    if (!(await scheduler.run(scheduler.nowUs + 1000 * durationMs, () => isOver))) {
      const calls = simulation.workload.history.filter(({ outcome }) => outcome === undefined);
      const what =
        cluster.awaited[0] ??
        calls[0]?.call ??
        "a promise of its own, but simulated time has no timers and no I/O: use cluster.advance";
      safety.report(
        "stuck",
        `after ${durationMs} ms, the script still waits for ${what}`,
        undefined,
      );
      return [];
    }
    cluster.heal();
    cluster.holds.deliverAll();
    const settled = await settle(simulation);
    // At rest, the checks of the store demand that all jobs have ended. A script need not run them.
    return settings.isForStore ? [] : settled;
  };
  const outcome = await seededMeanwhile(rng, () => simulation.run(phases));
  const { violation } = outcome;
  // The members check `tuning` and `snapshot`.
  for (const event of events)
    if (event.type === "stop" && event.code === "RAFT_INVALID_OPTION") throwIfInvalid([event.text]);
  const name = { name: `scenario, seed ${seed}`, command: `scenario({ ..., seed: ${seed} })` };
  const problem = file && writeOutput(file, reportHtml(outcome, events, name));
  if (violation === undefined) return throwIfInvalid(problem === undefined ? [] : [problem]);
  const report = problem ?? file ?? 'add report: "run.html" to see the run in a browser';
  throw new SimulationError({
    seed,
    violation,
    story: storyOf(schedule, violation, events, true),
    cause: subject.finder.cause ?? thrown,
    state: subject.finder.failedState,
    report,
    isDefinition,
    finder: "scenario",
  });
}

async function waitForStart(simulation: Simulation): Promise<void> {
  const { scheduler, safety, processes } = simulation;
  await scheduler.run(AGREEMENT_WITHIN_US, () => safety.ghost.golden.lastIndex > 0);
  const text = `a member cannot start: its state machine waits for ${NEVER}`;
  if (safety.ghost.golden.lastIndex === 0 && processes.some(({ node }) => !node))
    safety.report("stuck", text, undefined);
  await settle(simulation);
}

/** If a majority runs, waits until it has one state, and returns it. */
async function settle(simulation: Simulation): Promise<readonly number[]> {
  const { processes, scheduler, operator } = simulation;
  const { ghost } = simulation.safety;
  const running = processes.filter(({ isUp }) => isUp);
  for (const { incarnation, oscillator } of running) {
    if (incarnation !== undefined) scheduler.resume(incarnation.actor);
    oscillator.drift(0);
  }
  // A membership change can remove a voter. It need not end while a member is down, or has lost its disk.
  const isSteady = (): boolean =>
    operator.openCalls.length === 0 &&
    ghost.openConfigurations.every((each) => nextConfiguration(each) === undefined);
  const hasEnded = await scheduler.run(scheduler.nowUs + AGREEMENT_WITHIN_US, isSteady);
  const slots = new Map(running.map(({ disk, slot }) => [ghost.viewOn(disk.durable)?.id, slot]));
  const members = ghost.openConfigurations.flatMap(membersOf);
  if (!hasEnded && processes.every(({ isUp }) => isUp) && members.every(({ id }) => slots.has(id)))
    simulation.safety.report("stuck", "all members run, but their change does not end", undefined);
  if (!ghost.openConfigurations.every((each) => isQuorum(each, (id) => slots.has(id)))) return [];
  const voters = ghost.configuration?.voters.flatMap(({ id }) => slots.get(id) ?? []) ?? [];
  await checkAgreement(simulation, voters, AGREEMENT_WITHIN_US);
  return voters;
}

function machineSubject(options: CustomOptions): Subject {
  let newest: AnyDefinition | undefined = options.definition;
  const application = new CustomApplication(options);
  const codes = new Map<number, () => StateMachine>();
  const known = new Set([options.stateMachine]);
  let workload: CustomWorkload;
  return {
    finder: application,
    member: (place) => application.member(place, codes.get(place.slot)),
    checks: (ghost) => application.checks(ghost),
    workload: (world) => (workload = application.workload(world)),
    install(slot, code) {
      checkNames(code, "stateMachine", ["stateMachine"]);
      const [{ stateMachine, definition: next }] = checked(code);
      if (typeof next !== typeof newest)
        throwIfInvalid([
          `stateMachine must be a ${newest ? "definition" : "function"}, as at the start`,
        ]);
      codes.set(slot, stateMachine);
      if (next === undefined && !known.has(stateMachine))
        application.machineChecks?.compareWith(stateMachine);
      known.add(stateMachine);
      if (next === undefined || (next.version ?? 1) <= (newest?.version ?? 1)) return;
      // The log may begin with a version that the new code has dropped.
      const all = (newest = { ...next, previous: newest });
      application.machineChecks?.compareWith(() => stateMachineOf(all));
    },
    start(cluster, script) {
      for (const [number, member] of cluster.all.entries()) {
        const client = workload.callsOf(number, {
          call: (request) => cluster.call(member, request, application.submitTo.bind(application)),
        });
        Object.assign(member, options.definition ? definitionCalls(client) : client);
      }
      return script();
    },
  };
}

function storeSubject(options: JobsOptions, schedule: Schedule): Subject {
  const application = new JobsApplication(options, { schedule });
  const codes = new Map<number, JobsOptions["modules"]>();
  let world: WorkloadWorld<ClientOperation>;
  let journal: Journal;
  return {
    finder: application,
    member: (place) => application.member(place, codes.get(place.slot)),
    checks: (ghost) => application.checks(ghost),
    workload(given) {
      [world, journal] = [given, new Journal(given)];
      return { history: journal.history, start() {}, burst() {}, callByAll: () => [] };
    },
    install(slot, code) {
      checkNames(code, "modules", ["modules"]);
      checked(code);
      codes.set(slot, (code as JobsOptions).modules);
    },
    start(cluster, script) {
      const recorded = new RecordedCalls(journal);
      for (const [number, owner] of [...cluster.all, cluster].entries()) {
        const stuckTo = owner === cluster ? undefined : number;
        const { store } = connect(world, number, {
          stuckTo,
          attemptTimeoutMs: 1000,
          retryBaseMs: 20,
        });
        // The checks only know the changes that the simulator's operator has asked for.
        store.changeMembers = () => Promise.reject(rejection("RAFT_UNSUPPORTED", ASK_THE_LEADER));
        Object.assign(owner, { db: recorded.watch(store, "db") });
      }
      const task = { name: "the script", job: undefined, process: "client", processNumber: 0 };
      return within({ task, onAwait: () => undefined }, script);
    },
  };
}
