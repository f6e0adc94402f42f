/** The options and results of `simulate`, the arguments of the user's functions, and the validation of options. */

import { RaftError } from "../../src/raft/errors.ts";
import type { RaftNode } from "../../src/raft/node/node.ts";
import type { NodeReadOptions } from "../../src/raft/node/call.ts";
import type {
  AnswerOf,
  Answered,
  Applied,
  QueryOf,
  ReadArguments,
  ResultOf,
} from "../../src/raft/interfaces/results.ts";
import {
  anyFunction,
  integer,
  listOf,
  must,
  oneOf,
  stateMachineRule,
  throwIfInvalid,
  validateOptions,
  type Rules,
} from "../../src/raft/util/check-options.ts";
import { isObject } from "../../src/raft/util/objects.ts";
import type {
  AppliedCommand,
  LedCluster,
  StateMachine,
} from "../../src/raft/interfaces/state-machine.ts";
import type {
  AnyDefinition,
  CommandsOf,
  StatesOf,
} from "../../src/replicate/definition/definition.ts";
import { moduleRule } from "../../src/store/modules/protocol/define-module.ts";
import { PROFILES } from "../simulator/schedule/schedule.ts";
import type { ActionType, FaultProfile } from "../simulator/schedule/action.ts";
import { isKept, type DefinitionCalls } from "./operation.ts";
import { innerOf } from "./state-machine/definition-checks.ts";
import type { ExtendedMachine } from "../../src/raft/interfaces/hooks/hooks.ts";

/** Options of `simulate`. Only `stateMachine` and `workload` are required. */
export interface SimulateOptions<Machine extends StateMachine, Model = undefined> {
  /**
   * Creates a new, empty state machine. Called whenever a member starts, and to create the reference state machines that members are compared
   * with. Some reference state machines apply commands while they write a snapshot, and these commands must not change the snapshot. Use the same
   * code as in production, but the state machine's promises must settle without timers and I/O, because simulated time has neither.
   */
  readonly stateMachine: () => Machine;
  /**
   * A function that acts as a client and calls `propose` and `read`. `simulate` calls it `callsPerSecond` times per simulated second at
   * random times, so calls overlap.
   *
   * A call must end, and may use `propose`, `read` and `sleep` at most 500 times in total. A thrown error counts as a violation, unless the
   * error or its `cause` comes from a `propose` or `read` that failed because of a fault.
   */
  readonly workload: (client: SimulatedClient<Machine, Model>) => unknown;
  /** Like the option of `RaftNode.start`. It also gets the state machine of the leader, which it must not change. */
  readonly whileLeading?:
    ((cluster: LedCluster, stateMachine: Machine) => Uint8Array | undefined) | undefined;
  /**
   * Creates the model of a run: an object of your own in which the run can record what it expects. It is passed to
   * `workload`, `invariant` and `atEnd`.
   */
  readonly model?: (() => Model) | undefined;
  /**
   * Throws or returns `false` if the state of a state machine is invalid. Called after each batch of commands on each member. Must be
   * synchronous.
   */
  readonly invariant?: ((seen: StateMachineSeen<Machine, Model>) => unknown) | undefined;
  /**
   * Throws or returns `false` if the result of a run is wrong. Called at the end, when all faults have ended and the members are
   * at rest. It may return a promise, which must settle without timers and I/O.
   */
  readonly atEnd?: ((end: RunEnd<Machine, Model>) => unknown) | undefined;
  /**
   * Returns a short form of the state machine's state as a string, a number or bytes. Two states must have equal digests
   * exactly if they are equal.
   *
   * With `digest`, states are compared after every batch of commands. Without it, the bytes of snapshots are compared
   * when one is taken or restored, and at the end. You need a digest if state machines with the same state can have different
   * snapshots, for example because a restore changes the order of a map.
   */
  readonly digest?: ((stateMachine: Machine) => Digest) | undefined;
  /** Number of seeds to run: 1 to 1,000,000. Default: 20, or 1 if `seed` is set. */
  readonly runs?: number | undefined;
  /**
   * The first seed: a whole number from 0. Default: 1. The environment variable `QUORATE_SEED` overrides `seed` and
   * `runs`: only that seed is run.
   */
  readonly seed?: number | undefined;
  /** Number of members: 1 to 7. Default: 3 with `deploy` or `previous`, and otherwise a number that depends on the seed. */
  readonly members?: number | undefined;
  /** The kinds of faults. Default: `"default"`, which includes all kinds; each seed chooses some of them. */
  readonly profile?: FaultProfile | undefined;
  /** Duration of the faults in each run: 100 to 3,600,000 simulated milliseconds. Default: 3000, or 6000 with `previous`. */
  readonly durationMs?: number | undefined;
  /** Number of calls of the workload per simulated second, by all clients together: 1 to 1000. Default: 50, or 10 without `stateMachine`. */
  readonly callsPerSecond?: number | undefined;
  /**
   * Maximum number of additional runs after a violation, to find a shorter run with the same violation: 0 to 100,000.
   * Default: 200. The search prints its progress to standard error.
   */
  readonly shrinkRuns?: number | undefined;
  /**
   * File for an HTML page that shows a run with all messages and faults: the shortest run with the violation, or the first run
   * if there is no violation.
   */
  readonly report?: string | undefined;
}

/**
 * A client in simulated time. Its network delays and loses messages. The client finds the leader and retries rejected
 * requests until a deadline, which the seed chooses. The functions can be used without `this`.
 */
export interface SimulatedClient<Machine extends StateMachine, Model = undefined> {
  /** Number of the client, from 0. All calls are distributed over a few clients. */
  readonly client: number;
  readonly model: Model;
  /** Randomness of this call. It does not depend on other calls. */
  readonly random: SeededRandom;
  /**
   * Like `RaftNode.propose`, with the same three outcomes. The command was applied, or the promise rejects with a
   * `RaftError` whose `outcome` is `"rejected"` (certainly not in the log) or `"unknown"`. The command is in the log at
   * most once.
   */
  readonly propose: (command: Uint8Array) => Promise<Applied<ResultOf<Machine>>>;
  /** Like `RaftNode.read`. The answers of linearizable reads are checked. */
  readonly read: (
    ...asked: ReadArguments<QueryOf<Machine>, Pick<NodeReadOptions, "consistency">>
  ) => Promise<Answered<AnswerOf<Machine>>>;
  /** Resolves after this number of simulated milliseconds, at least 0. */
  readonly sleep: (ms: number) => Promise<void>;
}

/** A summary of a state machine's state that `simulate` can compare directly: a string, a number or bytes. */
export type Digest = string | number | bigint | Uint8Array;

/** A member of a scenario. The object stays the same across restarts. */
export interface ScenarioMember {
  /** Such as `"n1"`. */
  readonly id: string;
  /** Like `RaftNode.status`. Throws `RAFT_STOPPED` if the member is down. */
  readonly status: RaftNode["status"];
  /**
   * Like `RaftNode.changeMembers`, with the same errors: call it on the leader. It adds voters from `cluster.spares`, removes members, or
   * replaces them in one step. When a removed member learns of its removal, it starts again as a spare with an empty disk.
   */
  readonly changeMembers: (change: {
    readonly add?: readonly ScenarioMember[];
    readonly remove?: readonly ScenarioMember[];
  }) => Promise<void>;
  /** Like `RaftNode.transferLeadership`, with the same errors: call it on the leader. Resolves when `to`, or else any other member, leads. */
  readonly transferLeadership: (to?: ScenarioMember) => Promise<void>;
}

type Asking =
  "PreVote" | "RequestVote" | "AppendEntries" | "Heartbeat" | "ReadIndex" | "SnapshotChunk";

/** The result of `hold`. Either `deliver` or `drop` ends the hold, once. */
export interface HeldMessages {
  /** Number of messages that were held so far. At most 10,000: later ones are lost. */
  readonly count: number;
  /** Delivers the messages in their order, even after a restart, and takes 2 ms. A message is lost if its link is cut or its receiver is down. */
  deliver(): Promise<void>;
  /** Loses the messages. */
  drop(): void;
}

/** The argument of a script. Time moves only while the script awaits something. Invalid arguments cause `RAFT_INVALID_OPTION`. */
export interface ScenarioCluster<Member = ScenarioMember, Code = never> {
  /** The members, as of the last committed change. */
  readonly members: readonly Member[];
  /** The processes that are not members: those of the option `spares` until they are added, and removed members. */
  readonly spares: readonly Member[];
  /** Waits for a leader that has committed an entry. A leader that was cut off still counts for a while, so pass it as `except`. */
  leader(options?: { readonly except?: Member }): Promise<Member>;
  /** Lets this whole number of simulated milliseconds pass. */
  advance(ms: number): Promise<void>;
  /** Waits for a synchronous condition, which is tested after each event. */
  until(condition: () => boolean): Promise<void>;
  /** Cuts these members off from all others until `heal`. They still reach each other, and the script can still call them. */
  isolate(...members: readonly Member[]): void;
  /** Loses the messages in one direction until `heal`. */
  cut(from: Member, to: Member): void;
  /** Ends all cuts, but no hold. */
  heal(): void;
  /** Holds back the messages between members that match all given fields, including those in flight. Other messages overtake them. */
  hold(messages?: {
    readonly from?: Member;
    readonly to?: Member;
    readonly type?: Asking | `${Asking}Response` | "TimeoutNow";
  }): HeldMessages;
  /** Freezes the process for this whole number of milliseconds, like a long garbage collection. */
  pause(member: Member, ms: number): void;
  /** Makes the member's wall clock wrong by `offsetMs` (default 0), and lets its timers run at `speed` (0.1 to 10, default 1). */
  setClock(member: Member, clock: { readonly offsetMs?: number; readonly speed?: number }): void;
  /** Cuts the power. Writes that were not synced may be lost, and open calls of `propose` reject with the outcome `"unknown"`. */
  crash(member: Member): Promise<void>;
  /**
   * Starts a member, after a crash if it runs. It keeps `code` for later restarts. It may not have caught up when this resolves. Resolves
   * with this cluster, in whose type the members also have the commands of a new definition.
   */
  restart<Given extends Code = Code>(
    member: Member,
    code?: Given,
  ): Promise<ScenarioCluster<WithCode<Member, Given>, Code>>;
  /** Restarts a member with an empty disk. It stays outside of the cluster until `readmit`. A majority must keep its disks. */
  loseDisk(member: Member): Promise<void>;
  /** Replaces a member by its new disk, as an operator would, and waits until it votes again. Rejects with `RAFT_CHANGE_PENDING` during another change. */
  readmit(member: Member): Promise<void>;
}

type WithCode<Member, Code> = [Code] extends [
  { readonly stateMachine: infer Given extends { readonly commands: object } },
]
  ? DefinitionCalls<StatesOf<Given>, CommandsOf<Given>> & Member
  : Member;

/** Random numbers that depend only on the seed. */
export interface SeededRandom {
  /** Returns a number from 0 to below 1. */
  fraction(): number;
  /** Returns a whole number from 0 to below `count`. */
  below(count: number): number;
  /** Returns a whole number from `min` to `max`, both included. */
  between(min: number, max: number): number;
  /** Returns one of the values. Throws a `RangeError` if the list is empty. */
  pick<Value>(values: readonly Value[]): Value;
  /** Returns the same values in random order. */
  shuffled<Value>(values: readonly Value[]): Value[];
}

/** The argument of `invariant`. */
export interface StateMachineSeen<Machine extends StateMachine, Model = undefined> {
  /** The state machine, which `invariant` must not change. */
  readonly stateMachine: Machine;
  /** Id of the member, such as `"n1"`. */
  readonly member: string;
  /** Log index of the last applied command. */
  readonly index: number;
  readonly model: Model;
}

/** The argument of `atEnd`. */
export interface RunEnd<Machine extends StateMachine, Model = undefined> {
  /** State machines of the running members by id. All of them have applied `commands`. */
  readonly stateMachines: ReadonlyMap<string, Machine>;
  /** All committed commands in order. For a definition, each has the payload that the leader has run, and the place of its result in the log. */
  readonly commands: readonly AppliedCommand[];
  readonly model: Model;
}

/** Totals over all runs. */
export interface SimulationSummary {
  readonly runs: number;
  /** The first seed. The other runs use the seeds after it. */
  readonly seed: number;
  /** Number of events that the simulator has processed. */
  readonly events: number;
  readonly simulatedMs: number;
  /** Number of times that each fault occurred. */
  readonly faults: Readonly<Partial<Record<ActionType, number>>>;
  /** Number of committed log entries. */
  readonly committed: number;
  /**
   * Number of successful calls of `propose` and `read`. In a simulation of the store, it counts the `db` calls and handlers that returned.
   */
  readonly answered: number;
  /** Number of calls with an unknown outcome. In a simulation of the store, it also counts handlers that failed or were interrupted. */
  readonly unknown: number;
  readonly elections: number;
  readonly restarts: number;
  readonly snapshotsTaken: number;
  readonly snapshotsInstalled: number;
  /** Hash of all events. It is the same on every host, as long as the code and the options stay the same. */
  readonly hash: string;
}

/** The options for any types of state machine and model. */
export type CustomOptions = SimulateOptions<StateMachine, unknown> & {
  /** The definition that the user has passed as `stateMachine`. @internal */
  readonly definition?: AnyDefinition | undefined;
  /** Whether the members begin with `definition.previous`. */
  readonly rollsOut?: boolean;
  readonly changed?: readonly string[] | undefined;
};

export interface Settings {
  readonly firstSeed: number;
  readonly runs: number;
  readonly nodes: number | undefined;
  readonly profile: FaultProfile;
  readonly durationMs: number;
  readonly callsPerSecond: number;
  readonly shrinkRuns: number;
  readonly isForStore: boolean;
  /** Whether the state machine is a `jsonState` or a definition. */
  readonly hasStateText: boolean;
  /** Whether the runs release the next version of a definition. */
  readonly rollsOut: boolean;
  readonly deploys: boolean;
  readonly rollsBack: boolean;
}

const rules: Rules<keyof SimulateOptions<StateMachine>> = {
  stateMachine: anyFunction,
  workload: anyFunction,
  whileLeading: anyFunction,
  model: anyFunction,
  invariant: anyFunction,
  atEnd: anyFunction,
  digest: anyFunction,
  runs: integer(1, 1_000_000),
  seed: integer(0),
  members: integer(1, 7),
  profile: oneOf(...PROFILES.slice(0, PROFILES.indexOf("raft"))),
  durationMs: integer(100, 3_600_000),
  callsPerSecond: integer(1, 1000),
  shrinkRuns: integer(0, 100_000),
  report: must("the name of a file", (value) => typeof value === "string" && value !== ""),
};

const { stateMachine: _, digest: __, whileLeading: ___, ...rulesOfRuns } = rules;
const rulesForStore: Rules = {
  ...rulesOfRuns,
  modules: listOf("modules", moduleRule),
  deploy: listOf("modules", moduleRule),
  rollBack: must("true or false", (value) => typeof value === "boolean"),
  jobs: must("an object with a handler for each queue", (value) => {
    const handlers = isObject(value) ? Object.values(value) : [];
    return handlers.length > 0 && handlers.every((handler) => typeof handler === "function");
  }),
};

/** Throws `RAFT_INVALID_OPTION` with a list of all problems. `seedVariable` is the value of QUORATE_SEED, if it is set. @internal */
export function settingsOf(
  options: CustomOptions,
  seedVariable: string | undefined,
  definition?: AnyDefinition,
): Settings {
  const isForStore = isObject(options) && usesStore(options);
  const isReplay = seedVariable !== undefined;
  const onlySeed = /^\d+$/.test(seedVariable ?? "") ? Number(seedVariable) : seedVariable;
  throwIfInvalid([
    ...(isForStore
      ? validateOptions("", options, rulesForStore, ["workload"])
      : validateOptions("", options, rulesFor(definition), ["stateMachine", "workload"])),
    ...(isReplay ? rules.seed("QUORATE_SEED", onlySeed) : []),
  ]);
  const hasStateText = !isForStore && innerOf(checked(options.stateMachine())) !== undefined;
  // While the members change, one with old code could join after the switch, and would rightly stop.
  const rollsOut = definition?.previous !== undefined && options.profile !== "members";
  const { seed, runs = seed === undefined ? 20 : 1, members: nodes, profile = "default" } = options;
  const {
    durationMs = rollsOut ? 6000 : 3000,
    callsPerSecond = isForStore ? 10 : 50,
    shrinkRuns = 200,
  } = options;
  return {
    firstSeed: isReplay ? Number(seedVariable) : (seed ?? 1),
    runs: isReplay ? 1 : runs,
    nodes,
    profile,
    durationMs,
    callsPerSecond,
    shrinkRuns,
    isForStore,
    hasStateText,
    rollsOut,
    deploys: Reflect.get(options, "deploy") !== undefined,
    rollsBack: Reflect.get(options, "rollBack") === true,
  };
}

function rulesFor(definition: AnyDefinition | undefined): Rules {
  if (definition === undefined) return rules;
  const kept = must(
    "the name of a command that stateMachine and its previous both have",
    (name) => typeof name === "string" && isKept(definition, name),
  );
  return { ...rules, changed: listOf("names", kept) };
}

/** Returns whether these are the options for a service, and not for a state machine. */
export function usesStore(options: object): boolean {
  return "jobs" in options || "modules" in options || !("stateMachine" in options);
}

/** Throws `RAFT_UNSUPPORTED` in Bun and Deno. @internal */
export function assertNode(name: string): void {
  // They run promises at other moments, so the checks would report violations that do not exist.
  if ("bun" in process.versions || "deno" in process.versions)
    throw new RaftError(
      "RAFT_UNSUPPORTED",
      `${name} does not work in Bun or Deno: run this test with Node`,
    );
}

function checked(stateMachine: ExtendedMachine): StateMachine {
  throwIfInvalid(stateMachineRule("the result of stateMachine()", stateMachine));
  // Only `levelTables` has this method.
  if (stateMachine.durable?.probePool !== undefined)
    throwIfInvalid([
      "stateMachine() uses levelTables, but simulated time cannot wait for real files: pass memoryTables() in this test",
    ]);
  // The checks look for the commands of the workload in the log.
  if (stateMachine.raftHooks?.admission?.encodeCommand !== undefined)
    throwIfInvalid(["stateMachine() must return the state machine itself, without withClients"]);
  return stateMachine;
}
