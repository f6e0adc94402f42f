/** The members of `replicate` in a run: their state machines, their calls, and the order in which their runs are committed. */

import { Calls } from "../../../src/raft/client/calls.ts";
import { RaftClient } from "../../../src/raft/client/client.ts";
import { withClients } from "../../../src/raft/client/index.ts";
import type { AnyDefinition } from "../../../src/replicate/definition/definition.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import type { Machine } from "../../../src/replicate/definition/machine.ts";
import type { Clock } from "../../../src/raft/interfaces/clock.ts";
import type { Runner } from "../../../src/raft/interfaces/hooks/runner.ts";
import type { Supervised } from "../../../src/raft/interfaces/hooks/supervised.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { DefinitionCalls, MemberCalls } from "../../../src/replicate/member/calls.ts";
import type {
  ApplicationMember,
  FinalCall,
  MemberPlace,
  StartedMember,
  Workload,
  WorkloadWorld,
} from "../cluster/application.ts";
import { Oscillator, SimClock } from "../engine/clock.ts";
import { KIND } from "../engine/scheduler.ts";
import { SimClientLink } from "../network/client-link.ts";
import type { Ghost } from "../safety/ghost.ts";
import type { Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { Runs, type SeenRun } from "./runs.ts";
import { DirectWorkload, isPlanned, type DirectCall, type Send } from "./workload.ts";

/** The name of each simulated definition. */
export const NAME = "rows";

/** Time in milliseconds that a command, or a step of a snapshot or a comparison, takes on a slow member. */
const STEP_MS = 10;
/** Chance that it takes this time. The quick commands between two slow ones share a draft. */
const SLOW_PPM = 250_000;
/** Time in milliseconds between two attempts to compare the states at the end. */
const RETRY_MS = 250;
const MAX_BURST = 8;

/** One process of a member. */
export interface Replica {
  readonly slot: number;
  readonly calls: DefinitionCalls;
  readonly member: MemberCalls;
  readonly machine: Machine;
  /** Makes calls as a remote client does. */
  readonly client: RaftClient;
  /** Closes its connection to the leader. The requests that it has sent still arrive. */
  readonly disconnect: () => void;
}

export interface ReplicasParts<Note> {
  /** Whether the work of the state machines takes time, so that other events come between its steps. */
  readonly isSlow: boolean;
  /** Gets each committed run once, in the order of the log, before any member has applied it. */
  readonly onCommitted: (run: SeenRun<Note>) => void;
  /** Gets each run that a member is about to apply. */
  readonly onApply?: (slot: number, run: SeenRun<Note>) => void;
  readonly onReplica?: (replica: Replica) => void;
}

/** Moves the calls together in half of the seeds, so that they share batches and see each other's patches in flight. */
export function withCrowds(schedule: Schedule): Schedule {
  const everyMs = new Rng(schedule.seed, "crowds").pick([1, 1, 200, 600]);
  const operations = schedule.operations.map((each) => ({
    ...each,
    atMs: each.atMs - (each.atMs % everyMs),
  }));
  return { ...schedule, operations };
}

export class Replicas<Note> {
  /** The state machine with which each node has last started. */
  readonly machines = new Map<number, Machine>();
  readonly #parts: ReplicasParts<Note>;
  readonly #replicas = new Map<RaftNode, Replica>();
  readonly #runs = new Runs<Note>();
  readonly #committed = new WeakSet<SeenRun<Note>>();
  readonly #rng: Rng;
  #scanned = 0;
  #world: WorkloadWorld<DirectCall> | undefined;

  constructor(seed: number, parts: ReplicasParts<Note>) {
    this.#rng = new Rng(seed, "slow steps");
    this.#parts = parts;
  }

  of(node: RaftNode | undefined): Replica | undefined {
    return node && this.#replicas.get(node);
  }

  /** Implements `Application.member`. */
  member({ slot, clock, limits }: MemberPlace, definition: AnyDefinition): ApplicationMember {
    const defined = stateMachineOf(definition, limits);
    const { runner, supervised } = defined.raftHooks ?? {};
    this.machines.set(slot, defined.machine);
    if (this.#parts.isSlow) slowDown(supervised as Supervised, this.#rng);
    this.#runs.watch(runner as Runner, { onEnd: (run, isLogged) => this.#count(run, isLogged) });
    // A member can apply an entry in the step in which it commits it, and the golden log grows only at the end of that step.
    const apply: typeof defined.apply = (entries) => {
      for (const run of entries.flatMap((entry) => this.#runs.endedBy(entry) ?? [])) {
        this.#onCommitted(run);
        this.#parts.onApply?.(slot, run);
      }
      return defined.apply(entries);
    };
    const { sessionTimeoutMs, maxSessions, maxResultsPerSession } = limits;
    const options = { clock, sessionTimeoutMs, maxSessions, maxResultsPerSession };
    return withClients({ ...defined, apply }, options) as ApplicationMember;
  }

  /** Must be called by each command and by `upgrade`. Reports a function that runs anywhere else than in a leader's run. */
  onRun({ clock, report }: MemberPlace, note: Note): void {
    if (!this.#runs.note(note)) report?.("applied-once", "runs a command that is in the log");
    if (this.#parts.isSlow && this.#rng.chance(SLOW_PPM)) clock.block(STEP_MS);
  }

  /** Implements `ApplicationChecks.onCommit`. */
  onCommit({ golden }: Ghost): void {
    while (this.#scanned < golden.lastIndex) {
      const entry = golden.at((this.#scanned += 1))?.entry;
      const run = entry?.kind === "command" ? this.#runs.endedBy(entry) : undefined;
      if (run !== undefined) this.#onCommitted(run);
    }
  }

  /** Implements `Application.workload`. */
  workload(world: WorkloadWorld<DirectCall>, send: Send): Workload<DirectCall> {
    const direct = new DirectWorkload(world, this.#withDisconnects(world, send), true);
    this.#world = world;
    return {
      history: direct.history,
      // Sessions and comparisons write by themselves.
      isNeverSilent: true,
      endsInAgreement: true,
      onStarted: (member) => this.#connect(world, member),
      start: () => direct.start(),
      burst: (slot, count) => direct.burst(slot, Math.min(count, MAX_BURST)),
      callByAll: (deadlineMs) => direct.callByAll(deadlineMs),
      finish: () => [this.#compare(world)],
    };
  }

  /** In half of the seeds, some writes lose their connection. The client sends them again, so the leader gets copies of runs in flight. */
  #withDisconnects({ schedule, scheduler }: WorkloadWorld<DirectCall>, send: Send): Send {
    const rng = new Rng(schedule.seed, "disconnects");
    const ppm = rng.pick([0, 0, 50_000, 200_000]);
    return (node, request, signal) => {
      const replica = request.kind === "write" && isPlanned(request.id) ? this.of(node) : undefined;
      if (replica !== undefined && rng.chance(ppm))
        scheduler.after(rng.between(20, 3000), KIND.fault, undefined, replica.disconnect);
      return send(node, request, signal);
    };
  }

  #onCommitted(run: SeenRun<Note>): void {
    if (this.#committed.has(run)) return;
    this.#committed.add(run);
    this.#parts.onCommitted(run);
  }

  #count({ entries, steps }: SeenRun<Note>, isLogged: boolean): void {
    if (entries.length > 1) this.#world?.count("runsInParts");
    if (steps > 1) this.#world?.count("runsInSteps");
    if (!isLogged) this.#world?.count("runsAbandoned");
  }

  /** Lets the members compare their states. `no-false-divergence` checks the verdict. */
  #compare({ scheduler, nodeAt }: WorkloadWorld<DirectCall>): FinalCall {
    const doubt = "the members cannot compare their states";
    const call = { client: 0, outcome: undefined as "ok" | undefined, error: undefined, doubt };
    const retry = (): void => void scheduler.after(1000 * RETRY_MS, KIND.fault, undefined, attempt);
    const attempt = (): void => {
      const leader = [...this.machines.keys()].map(nodeAt).find((node) => node?.isLeader);
      if (leader === undefined) return retry();
      leader.verify().then(() => (call.outcome = "ok"), retry);
    };
    retry();
    return call;
  }

  #connect(
    { schedule, limits, scheduler, network }: WorkloadWorld<DirectCall>,
    { slot, node, isForeign, ...started }: StartedMember,
  ): void {
    const { seed, nodes } = schedule;
    if (isForeign) return;
    const actor = {
      slot: nodes + this.#replicas.size,
      gateUs: 0,
      get isAlive() {
        return started.actor.isAlive;
      },
    };
    const rng = new Rng(seed, `client ${actor.slot}`);
    const resolve = (address: string): number | undefined => {
      const host = network.network.addresses.hostAt(address);
      return host >= 0 && host < nodes ? host : undefined;
    };
    const options = {
      endpoints: [network.network.addresses.of(slot)],
      stateMachine: NAME,
      link: new SimClientLink({ clients: network, actor, seed, resolve }),
      clock: new SimClock(scheduler, new Oscillator(scheduler, 0, 0), actor, rng),
      random: () => rng.fraction(),
      maxInFlight: limits.maxInFlight,
    };
    const client = new Calls(options, {}, undefined, limits);
    const [member, machine] = [new MemberCalls(node, client), this.machines.get(slot) as Machine];
    const calls = new DefinitionCalls(member, machine);
    const disconnect = (): void => network.disconnect(actor);
    const replica = { slot, member, machine, calls, client: new RaftClient(client), disconnect };
    this.#replicas.set(node, replica);
    this.#parts.onReplica?.(replica);
  }
}

/** Makes the state machine's own work take time, so that other events come between its slices. */
function slowDown(machine: Supervised, rng: Rng): void {
  const start = machine.start.bind(machine);
  let workedMs = 0;
  machine.start = ({ clock, ...host }) => {
    const slow: Clock = {
      now: () => clock.now() + (workedMs += rng.chance(SLOW_PPM) ? STEP_MS : 0),
      defer: (callback) => void clock.setTimer(STEP_MS, callback),
      soon: (callback) => clock.soon(callback),
      setTimer: (delayMs, callback) => clock.setTimer(delayMs, callback),
      wallTime: () => clock.wallTime(),
    };
    start({ ...host, clock: slow });
  };
}
