// @ts-nocheck
/** The members of `replicate` in a run: their state machines, their calls, and an operator who does what their status advises. */

import { Calls } from "../../../src/raft/client/calls.ts";
import { RaftClient } from "../../../src/raft/client/client.ts";
import { withClients } from "../../../src/raft/client/index.ts";
import type { AnyDefinition } from "../../../src/raft/definition/definition.ts";
import { stateMachineOf } from "../../../src/raft/definition/json-state.ts";
import type { Machine } from "../../../src/raft/definition/machine.ts";
import type { Supervised } from "../../../src/raft/interfaces/extension.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { DefinitionCalls, MemberCalls } from "../../../src/raft/replicate/calls.ts";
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
import { idOf } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { DirectWorkload, type DirectCall, type Send } from "./workload.ts";

/** The name of each simulated definition. */
export const NAME = "rows";

/** Time in milliseconds between two looks of the operator, and for which a piece of advice must stand before it is followed. */
const [LOOK_MS, ADVICE_DELAY_MS] = [250, 1500];
const MAX_BURST = 8;

const SILENT = /answers no clients|is being repaired/;
const START = /Start (\w+) with the code that it ran/;
const REPAIR =
  /(If only \w+ is right, )?run "quorate repair \w+ --from (\w+)", and after that give/;
const QUARANTINE = /if the majority is right, run "quorate repair \w+"\. If \w+ is right, run/;
const ACCEPT = /QUORATE_ACCEPT_FAILURE=((\d+)-(\d+)-\w+)/;

/** One process of a member. */
export interface Replica {
  readonly slot: number;
  readonly calls: DefinitionCalls;
  readonly member: MemberCalls;
  readonly machine: Machine;
  /** Makes calls as a remote client does. */
  readonly client: RaftClient;
}

export class Replicas {
  /** The state machine with which each node has last started. */
  readonly machines = new Map<number, Machine>();
  /** For each time that the operator has given up commands, the number of the first one. */
  readonly acceptedFrom: number[] = [];
  readonly #replicas = new Map<RaftNode, Replica>();
  readonly #onReplica: (replica: Replica) => void;
  readonly #wrongCodes: readonly string[];
  /** The release of each node, and the one before it unless the operator has gone back already. */
  readonly #codes: { readonly code: string; readonly former?: string }[] = [];
  readonly #acceptFailure = new Map<number, string>();
  /** The status of each node, and the time since which it stands. */
  readonly #advice = new Map<number, { readonly text: string; readonly sinceUs: number }>();

  /** If the advice leaves a choice, the operator does not choose a member or a release with one of `wrongCodes`. */
  constructor(onReplica: (replica: Replica) => void, wrongCodes: readonly string[] = []) {
    this.#onReplica = onReplica;
    this.#wrongCodes = wrongCodes;
  }

  /** Returns the name of the release with which a node starts. */
  codeOf(slot: number): string {
    return this.#codes[slot]?.code ?? "right";
  }

  /** Gives a node another release for its next start. */
  deploy(slot: number, code: string): void {
    if (code !== this.codeOf(slot)) this.#codes[slot] = { code, former: this.codeOf(slot) };
  }

  of(node: RaftNode | undefined): Replica | undefined {
    return node && this.#replicas.get(node);
  }

  /** Implements `Application.member`. */
  member(
    { slot, clock, limits }: MemberPlace,
    definition: AnyDefinition,
    prepare: (machine: Supervised) => void,
  ): ApplicationMember {
    const acceptFailure = this.#acceptFailure.get(slot);
    const stateMachine = stateMachineOf({ ...definition, acceptFailure }, limits);
    this.machines.set(slot, stateMachine.machine);
    prepare(stateMachine.extension?.supervised as Supervised);
    return withClients(stateMachine, { clock }) as ApplicationMember;
  }

  /** Implements `Application.workload`. The operator begins at `fromMs`. */
  workload(world: WorkloadWorld<DirectCall>, send: Send, fromMs: number): Workload<DirectCall> {
    const direct = new DirectWorkload(world, send, true);
    const rng = new Rng(world.schedule.seed, "advice");
    const look = (): void => {
      this.#look(world, rng);
      world.scheduler.after(1000 * LOOK_MS, KIND.fault, undefined, look);
    };
    world.scheduler.after(1000 * fromMs, KIND.fault, undefined, look);
    return {
      history: direct.history,
      // Sessions and comparisons write by themselves.
      isNeverSilent: true,
      endsInAgreement: true,
      onStarted: (member) => this.#connect(world, member),
      start: () => direct.start(),
      burst: (slot, count) => direct.burst(slot, Math.min(count, MAX_BURST)),
      callByAll: (deadlineMs) => direct.callByAll(deadlineMs),
      finish: () => [this.#lastStep(world)],
    };
  }

  /** Keeps comparing the states, and succeeds when all members have answered clients for a while. So each piece of advice must have worked. */
  #lastStep(world: WorkloadWorld<DirectCall>): FinalCall {
    const { scheduler } = world;
    const call = { client: 0, outcome: undefined as "ok" | undefined, error: undefined, doubt: "" };
    const look = (calmSinceUs: number): void => {
      const silent = [...this.#advice.values()].find(({ text }) => SILENT.test(text));
      this.#verify(world);
      call.doubt = silent?.text ?? call.doubt;
      const sinceUs = silent === undefined ? calmSinceUs : scheduler.nowUs;
      if (scheduler.nowUs > sinceUs + 2000 * ADVICE_DELAY_MS) call.outcome = "ok";
      else scheduler.after(1000 * LOOK_MS, KIND.fault, undefined, () => look(sinceUs));
    };
    look(scheduler.nowUs);
    return call;
  }

  #verify({ nodeAt }: WorkloadWorld<DirectCall>): void {
    const leader = [...this.machines.keys()].map(nodeAt).find((node) => node?.isLeader);
    leader?.verify().catch(ignore);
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
    const replica = { slot, member, machine, calls, client: new RaftClient(client) };
    this.#replicas.set(node, replica);
    this.#onReplica(replica);
  }

  /** Follows at most one piece of advice, which has stood for a while. */
  #look(world: WorkloadWorld<DirectCall>, rng: Rng): void {
    const { nowUs } = world.scheduler;
    // The liveness phase stops some nodes for good, and has no time for a repair that waits for one of them.
    const untilEndMs = world.schedule.durationMs - nowUs / 1000;
    if (untilEndMs >= 0 && untilEndMs < ADVICE_DELAY_MS) return;
    const slots = Array.from({ length: world.schedule.nodes }, (_, slot) => slot);
    for (const slot of rng.shuffled(slots)) {
      const text = world.nodeAt(slot)?.status().waitingFor ?? "";
      const before = this.#advice.get(slot);
      if (before?.text !== text) this.#advice.set(slot, { text, sinceUs: nowUs });
      else if (
        nowUs >= before.sinceUs + 1000 * ADVICE_DELAY_MS &&
        this.#follow(world, slot, text, rng)
      )
        return this.#advice.clear();
    }
  }

  /** Takes the first way out that is left in the status of a node. Returns whether there was one. */
  #follow(world: WorkloadWorld<DirectCall>, slot: number, text: string, rng: Rng): boolean {
    const [start, repair, accept] = [START, REPAIR, ACCEPT].map((each) => each.exec(text));
    const [named, source] = [slotOf(start?.[1]), slotOf(repair?.[2])];
    const { former } = this.#codes[named] ?? {};
    const mayBeRight = (each: number) => !this.#wrongCodes.includes(this.codeOf(each));
    if (former !== undefined && !this.#wrongCodes.includes(former) && world.nodeAt(named)) {
      this.#codes[named] = { code: former };
      world.restart(named, `starts ${idOf(named)} with the code "${former}"`);
    } else if (repair && (repair[1] === undefined || mayBeRight(source)))
      this.#repair(world, slot, source);
    else if (QUARANTINE.test(text)) {
      const others = [...this.machines.keys()].filter(
        (each) => each !== slot && world.nodeAt(each),
      );
      const sources = others.filter(mayBeRight);
      const isCanary = mayBeRight(slot) && others.some((n) => this.codeOf(n) !== this.codeOf(slot));
      if (sources.length > 0 && (!isCanary || rng.chance(500_000)))
        this.#repair(world, slot, rng.pick(sources));
      else if (mayBeRight(slot)) for (const other of others) this.#repair(world, other, slot);
    } else if (accept && mayBeRight(slot)) {
      this.#acceptFailure.set(slot, accept[1] as string);
      if (accept[3] !== "0") this.acceptedFrom.push(Number(accept[2]));
      world.ghost().excuses.record("accepted failure");
      world.restart(slot, `gives up ${accept[3]} commands from command ${accept[2]} on`);
    } else return false;
    return true;
  }

  /** Gives a node the state of another one, and then its code. */
  #repair(world: WorkloadWorld<DirectCall>, slot: number, from: number): void {
    const onRepaired = (): void => {
      if (this.codeOf(slot) === this.codeOf(from)) return this.#verify(world);
      this.deploy(slot, this.codeOf(from));
      world.restart(slot, `gives ${idOf(slot)} the code of ${idOf(from)} after its repair`);
    };
    void world
      .nodeAt(slot)
      ?.repair({ from: [idOf(from)] })
      .then(() => world.scheduler.after(0, KIND.fault, undefined, onRepaired), ignore);
  }
}

function ignore(): void {}

function slotOf(name: string = ""): number {
  return Number(name.slice(1)) - 1;
}
