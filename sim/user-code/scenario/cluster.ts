/** The cluster that the script of a scenario controls. Each fault is one of the simulator's own. */

import { nameOf } from "../../../src/core/bootstrap.ts";
import { isRaftError, RaftError, rejection } from "../../../src/raft/errors.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import {
  checkOptions,
  integer,
  must,
  oneOf,
  throwIfInvalid,
} from "../../../src/raft/util/check-options.ts";
import type { SimProcess } from "../../simulator/cluster/process.ts";
import type { Simulation } from "../../simulator/cluster/simulation.ts";
import { KIND } from "../../simulator/engine/scheduler.ts";
import type { Action } from "../../simulator/schedule/action.ts";
import type { Done } from "../client.ts";
import { requestText, valueText, type Request } from "../operation.ts";
import type { HeldMessages, ScenarioCluster, ScenarioMember } from "../options.ts";
import type { Submit } from "../state-machine/connection.ts";
import { Holds } from "./holds.ts";

type Change = Parameters<ScenarioMember["changeMembers"]>[0];
type SubmitTo = (slot: number, node: RaftNode) => Submit;

interface Wait {
  readonly what: string;
  readonly isOver: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** A read is repeated this often while its member knows no leader. */
const READ = { attempts: 250, everyMs: 20 };

/** A script with more waits is considered an endless loop, which need not move the time. */
const MAX_WAITS = 200_000;

const clockRules = {
  offsetMs: integer(-1e12, 1e12),
  speed: must(
    "a number from 0.1 to 10",
    (value) => typeof value === "number" && value >= 0.1 && value <= 10,
  ),
};

const memberList = must("a list of members", Array.isArray);
const changeRules = { add: memberList, remove: memberList };
const ASKING = [
  "PreVote",
  "RequestVote",
  "AppendEntries",
  "Heartbeat",
  "ReadIndex",
  "SnapshotChunk",
];
const TYPES = ["TimeoutNow", ...ASKING.flatMap((type) => [type, `${type}Response`])];
const holdRules = { from: () => [], to: () => [], type: oneOf(...TYPES) };

export class ScriptedCluster implements ScenarioCluster<ScenarioMember, object> {
  /** The members and the spares, by their slots. */
  readonly all: readonly ScenarioMember[];
  readonly holds: Holds;
  readonly #simulation: Simulation;
  readonly #install: (slot: number, code: object) => void;
  readonly #waits = new Set<Wait>();
  readonly #cuts: (() => void)[] = [];
  readonly #offsetsMs: number[] = [];
  #faults = 0;
  #waitsSoFar = 0;

  constructor(simulation: Simulation, install: (slot: number, code: object) => void) {
    this.#simulation = simulation;
    this.#install = install;
    simulation.scheduler.steadyClocks = { offsetsMs: this.#offsetsMs };
    this.holds = new Holds(simulation);
    this.all = simulation.processes.map((process) => ({
      id: process.name,
      status: () => nodeOf(process).status(),
      changeMembers: (change) => this.#changeMembers(process, change),
      transferLeadership: async (to) => {
        const target = to === undefined ? undefined : this.#processOf(to).name;
        await this.#operate(process, `transferLeadership(${target ?? ""})`, (node) =>
          node.transferLeadership(target),
        );
      },
    }));
  }

  get members(): readonly ScenarioMember[] {
    return this.all.filter((member) => this.#isMember(this.#processOf(member)));
  }

  get spares(): readonly ScenarioMember[] {
    return this.all.filter((member) => !this.#isMember(this.#processOf(member)));
  }

  /** Describes what the script waits for. */
  get awaited(): readonly string[] {
    return [...this.#waits].map(({ what }) => what);
  }

  /** Ends the waits that are over. The script continues in an event of its own, so the checks have seen all that it sees. */
  poll(): void {
    for (const wait of this.#waits) {
      let end = wait.resolve;
      try {
        if (!wait.isOver()) continue;
      } catch (error) {
        end = () => wait.reject(error);
      }
      this.#waits.delete(wait);
      this.#simulation.scheduler.after(0, KIND.operation, undefined, end);
    }
  }

  async leader({ except }: { readonly except?: ScenarioMember } = {}): Promise<ScenarioMember> {
    const excluded = except && this.#processOf(except).slot;
    let slot = -1;
    await this.#wait(except ? `a leader other than ${except.id}` : "a leader", () => {
      slot = this.#simulation.leader() ?? -1;
      const process = this.#simulation.processes[slot];
      // A leader that has removed itself is about to hand over.
      if (!this.#isMember(process)) return false;
      const { leadership, lastApplied = 0 } = process?.node?.state ?? {};
      return slot !== excluded && lastApplied >= (leadership?.firstIndex ?? Infinity);
    });
    return this.all[slot] as ScenarioMember;
  }

  async advance(ms: number): Promise<void> {
    throwIfInvalid(integer(0)("ms", ms));
    let isOver = false;
    this.#simulation.scheduler.after(1000 * ms, KIND.timer, undefined, () => (isOver = true));
    await this.#wait(`advance(${ms})`, () => isOver);
  }

  until(condition: () => unknown): Promise<void> {
    return this.#wait(`until(${String(condition)})`, () => {
      const result = condition();
      if (result instanceof Promise) throwIfInvalid(["the condition of until must be synchronous"]);
      return Boolean(result);
    });
  }

  isolate(...members: readonly ScenarioMember[]): void {
    const side = members.reduce((bits, member) => bits | (1 << this.#processOf(member).slot), 0);
    const action = { type: "partition", side, clients: false, forMs: Infinity } as const;
    this.#cuts.push(this.#begin(action, "isolate needs some members, but not all"));
  }

  cut(sender: ScenarioMember, receiver: ScenarioMember): void {
    const [from, to] = [this.#processOf(sender).slot, this.#processOf(receiver).slot];
    const action = { type: "cut", from, to, forMs: Infinity } as const;
    this.#cuts.push(this.#begin(action, "cut needs two different members"));
  }

  heal(): void {
    for (const end of this.#cuts.splice(0)) end();
  }

  hold(messages: Parameters<ScenarioCluster["hold"]>[0] = {}): HeldMessages {
    checkOptions(messages, holdRules);
    const [from, to] = (["from", "to"] as const).map((end) =>
      end in messages ? this.#processOf(messages[end] as ScenarioMember).slot : undefined,
    );
    if (from !== undefined && from === to) throwIfInvalid(["hold needs two different members"]);
    const { type } = messages;
    const hold = this.holds.begin(
      (packet) =>
        packet.from === (from ?? packet.from) &&
        packet.to === (to ?? packet.to) &&
        packet.message.type === (type ?? packet.message.type),
    );
    return {
      get count() {
        return hold.held.length;
      },
      deliver: async () => {
        // A member that has just started ignores messages until its first turn.
        await this.advance(1);
        this.holds.end(hold, "delivers");
        await this.advance(1);
      },
      drop: () => this.holds.end(hold, "drops"),
    };
  }

  pause(member: ScenarioMember, forMs: number): void {
    throwIfInvalid(integer(0)("ms", forMs));
    const target = this.#processOf(member).slot;
    this.#begin({ type: "pause", target, forMs }, `${member.id} is down, so it cannot pause`);
  }

  setClock(member: ScenarioMember, clock: { offsetMs?: number; speed?: number }): void {
    checkOptions(clock, clockRules);
    const { offsetMs = 0, speed = 1 } = clock;
    const { slot, oscillator } = this.#processOf(member);
    const { excuses, recorder, scheduler } = this.#simulation;
    const ppm = Math.round((speed - 1) * 1e6);
    this.#offsetsMs[slot] = offsetMs;
    oscillator.drift(ppm);
    excuses.onClock(scheduler.nowUs, { ppm });
    const text = `the clock is wrong by ${offsetMs} ms, and has the speed ${speed}`;
    recorder.emit({ type: "operator", node: slot, text });
  }

  async crash(member: ScenarioMember): Promise<void> {
    const { slot } = this.#processOf(member);
    this.#simulation.operator.keptDown.add(slot);
    this.#simulation.crash(slot);
    await this.advance(0);
  }

  async restart(member: ScenarioMember, code?: object): Promise<never> {
    const process = this.#processOf(member);
    if (code !== undefined) this.#install(process.slot, code);
    this.#simulation.operator.keptDown.delete(process.slot);
    this.#simulation.crash(process.slot);
    this.#simulation.start(process.slot);
    await this.#wait(`the start of ${member.id}`, () => process.node !== undefined);
    // `scenario` has added the calls to the members.
    return this as never;
  }

  async loseDisk(member: ScenarioMember): Promise<void> {
    const target = this.#processOf(member).slot;
    const problem = `without the disk of ${member.id}, no majority would be left`;
    this.#begin({ type: "replace-disk", target, downMs: Infinity }, problem);
    await this.restart(member);
  }

  async readmit(member: ScenarioMember): Promise<void> {
    const { disk, name: id, address } = this.#processOf(member);
    const {
      operator,
      safety: { ghost },
    } = this.#simulation;
    const votes = (): boolean =>
      ghost.configuration?.votersOutgoing.length === 0 &&
      ghost.configuration.voters.some((voter) => voter.id === ghost.viewOn(disk.durable)?.id);
    if (votes()) throwIfInvalid([`${id} has not lost its disk`]);
    if (this.spares.includes(member)) throwIfInvalid([`${id} is a spare: use changeMembers`]);
    await this.leader();
    let refusal: RaftError | undefined;
    operator.request({ add: [{ id, address }], remove: [id] }, [], (error) => (refusal = error));
    await this.#wait(`the readmission of ${member.id}`, () => refusal !== undefined || votes());
    if (refusal === undefined) return;
    const text = `${id} cannot be readmitted during another change: await each readmit and changeMembers before the next`;
    throw refusal.code === "RAFT_CHANGE_PENDING" ? rejection(refusal.code, text) : refusal;
  }

  /** Makes a call in the process of a member. */
  async call(member: ScenarioMember, request: Request, submitTo: SubmitTo): Promise<Done> {
    // Even a loop of calls to a member that is down must let other events run.
    if (this.#processOf(member).node === undefined) await this.advance(1);
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await this.#attempt(this.#processOf(member), request, submitTo);
      } catch (error) {
        const mayRepeat = request.type === "read" && isRaftError(error, "RAFT_NOT_LEADER");
        if (!mayRepeat || attempt === READ.attempts) throw error;
        await this.advance(READ.everyMs);
      }
    }
  }

  #attempt(process: SimProcess, request: Request, submitTo: SubmitTo): Promise<Done> {
    const outcome = request.type === "propose" ? "unknown" : "rejected";
    return this.#callOn<Done>(process, requestText(request), outcome, (node, end) => {
      const handler = {
        completed: (_: number, index: number, value: unknown) =>
          end({ type: "done", index, value }),
        failed: (_: number, error: RaftError) => end(error),
      };
      submitTo(process.slot, node)(request, handler, 0);
    });
  }

  async #changeMembers(process: SimProcess, change: Change): Promise<void> {
    checkOptions(change, changeRules);
    const [add = [], remove = []] = [change.add, change.remove].map((members) =>
      members?.map((member) => this.#processOf(member)),
    );
    const { operator } = this.#simulation;
    const known = add.find((each) => this.#isMember(each));
    if (known !== undefined)
      throwIfInvalid([`${known.name} is a member already: add one of cluster.spares`]);
    if (change.add?.length === 0)
      throwIfInvalid(["add is empty: for more cluster.spares, raise the option spares"]);
    // A removed member may still have its old disk.
    for (const { slot, node } of add) {
      if (node === undefined || operator.isUsable(slot)) continue;
      operator.renew(slot);
      await this.restart(this.all[slot] as ScenarioMember);
    }
    const request = {
      add: add.map(({ name: id, address }) => ({ id, address })),
      remove: remove.map(({ name }) => name),
    };
    const names = [...add.map(({ name }) => `+${name}`), ...remove.map(({ name }) => `-${name}`)];
    await this.#operate(process, `changeMembers(${names.join(" ")})`, (node) =>
      operator.ask(process.slot, node, request),
    );
  }

  /** Makes a call of an operator in the process of a member. */
  async #operate(
    process: SimProcess,
    what: string,
    run: (node: RaftNode) => Promise<unknown>,
  ): Promise<void> {
    if (process.node === undefined) await this.advance(1);
    await this.#callOn<true>(process, what, "unknown", (node, end) => {
      const text = `the script calls ${what}`;
      this.#simulation.recorder.emit({ type: "operator", node: process.slot, text });
      // After a crash, `#callOn` has its own error.
      run(node).then(
        () => end(true),
        (error: Error) => process.node === node && end(error),
      );
    });
  }

  /** `outcome` is that of a call whose member crashes. */
  async #callOn<Reply>(
    process: SimProcess,
    what: string,
    outcome: "unknown" | "rejected",
    run: (node: RaftNode, end: (reply: Reply | Error) => void) => void,
  ): Promise<Reply> {
    const [node, actor] = [nodeOf(process), process.incarnation?.actor];
    let reply: Reply | Error | undefined;
    // This event waits for the end of a pause.
    this.#simulation.scheduler.after(0, KIND.operation, actor, () =>
      run(node, (given) => void (reply = given)),
    );
    await this.#wait(
      `${what} on ${process.name}`,
      () => reply !== undefined || process.node !== node,
    );
    reply ??= new RaftError("RAFT_STOPPED", `${process.name} has crashed`, { outcome });
    if (reply instanceof Error) throw reply;
    return reply;
  }

  #isMember(process: SimProcess | undefined): boolean {
    const { voters = [], votersOutgoing = [] } = this.#simulation.safety.ghost.configuration ?? {};
    return [...voters, ...votersOutgoing].some(({ id }) => nameOf(id) === process?.name);
  }

  #wait(what: string, isOver: () => boolean): Promise<void> {
    if (++this.#waitsSoFar > MAX_WAITS)
      this.#simulation.safety.report(
        "stuck",
        `the script has waited ${MAX_WAITS} times, last for ${what}`,
        undefined,
      );
    return new Promise(
      (resolve, reject) => void this.#waits.add({ what, isOver, resolve, reject }),
    );
  }

  /** Returns the function that ends the fault. */
  #begin(action: Action, problem: string): () => void {
    const { nemesis, scheduler } = this.#simulation;
    const when = { type: "at", atMs: scheduler.nowUs / 1000 } as const;
    const end = nemesis.begin({ id: ++this.#faults, when, action });
    if (end === undefined) throw rejection("RAFT_INVALID_OPTION", problem);
    return end;
  }

  #processOf(member: ScenarioMember): SimProcess {
    const process = this.#simulation.processes[this.all.indexOf(member)];
    if (process !== undefined) return process;
    const found = member instanceof Promise ? "a promise: is an await missing?" : valueText(member);
    throw rejection(
      "RAFT_INVALID_OPTION",
      `expected a member, such as cluster.members[0], not ${found}`,
    );
  }
}

function nodeOf({ node, name }: SimProcess): RaftNode {
  if (node === undefined) throw rejection("RAFT_STOPPED", `${name} is down`);
  return node;
}
