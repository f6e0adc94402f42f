/**
 * The platform of the profile `platform`, which takes the place of the operator. It starts, closes and kills instances that have the option
 * `discover`, runs their name server, and asks them to bootstrap the cluster. Each node is a place for one instance at a time.
 *
 * `one-cluster`: if two lists of initial members overlap, only one cluster gets a majority. A third list can undo this (`core/bootstrap.ts`).
 * An empty instance that finds two clusters joins neither.
 * `handover-before-leave`: `leave` hands over the vote.
 */

import { messageOf } from "../../../src/raft/errors.ts";
import { lastConfiguration, membersOf } from "../../../src/core/membership.ts";
import type { BootstrapRecord } from "../../../src/core/bootstrap.ts";
import type { Configuration, Member, NodeId } from "../../../src/core/types.ts";
import type { NodeOptions } from "../../../src/raft/node/node.ts";
import type { SimDisk } from "../disk/disk.ts";
import type { Recorder } from "../engine/recorder.ts";
import { FOREIGN_ADDRESS, type Addresses } from "../network/addresses.ts";
import { isQuorum, type Ghost } from "../safety/ghost.ts";
import type { PlatformAction, Target } from "../schedule/action.ts";
import { idOf, type PlatformModel, type Schedule } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import type { Incarnation, SimProcess } from "./process.ts";

/** The parts of a simulation that the platform acts on. */
interface PlatformWorld {
  readonly schedule: Schedule;
  readonly processes: readonly SimProcess[];
  readonly addresses: Addresses;
  readonly recorder: Recorder;
  readonly ghost: Ghost;
  readonly leader: () => number | undefined;
  readonly start: (slot: number) => void;
  readonly crash: (slot: number) => void;
  /** Shows the present state of a node to the checks. */
  readonly look: (process: SimProcess) => void;
  readonly newDisk: (slot: number, name: string) => SimDisk;
  /** Runs `run` after a delay, unless faults are frozen by then. */
  readonly later: (delayUs: number, run: () => void) => void;
}

type Cluster = Pick<BootstrapRecord, "clusterUid" | "members">;

export class Platform {
  readonly model: PlatformModel;
  /** Whether the run has no faults, so that no instance may stop before it has handed over its vote. */
  readonly isGentle: boolean;
  /** Whether the name server gives only correct answers from now on. */
  isHealed = false;
  readonly #world: PlatformWorld;
  readonly #ghost: Ghost;
  readonly #rng: Rng;
  readonly #timeoutUs: number;
  /** The answers that the name server has given, for stale ones. */
  readonly #answers: (readonly string[])[] = [];
  readonly #closing = new WeakSet<Incarnation>();
  /** The zones that differ from the usual one of their node. */
  readonly #zones = new Map<number, string | undefined>();
  /** When the instance on each node has last started, by its own clock. */
  readonly #startedAt = new Map<number, number>();
  /** While the name leads to a second cluster: the disks that were added since then. */
  #undecided: Set<SimDisk> | undefined;
  /** The different lists of initial members so far. */
  readonly #lists = new Set<string>();
  #launches = 0;
  /** The cluster that the checks follow. */
  #cluster: Cluster | undefined;

  constructor(model: PlatformModel, world: PlatformWorld) {
    const { schedule, processes } = world;
    this.model = model;
    this.isGentle =
      schedule.network.tailPpm + schedule.network.lossPpm === 0 &&
      schedule.faults.every(({ action }) =>
        ["bootstrap", "launch", "close", "deploy"].includes(action.type),
      );
    this.#world = world;
    this.#ghost = world.ghost;
    this.#rng = new Rng(schedule.seed, "platform");
    this.#timeoutUs = 1000 * (schedule.raft.electionTimeoutMs ?? 500);
    for (const process of processes) process.isLost = process.slot >= model.instances;
  }

  /** The nodes with an instance, which may be down. */
  get instances(): readonly SimProcess[] {
    return this.#world.processes.filter(({ isLost }) => !isLost);
  }

  /** Returns the options of the instance on a node. */
  optionsOf(slot: number): Pick<NodeOptions, "discover" | "voters" | "zone" | "ephemeralDisk"> {
    const discover = async (): Promise<readonly string[]> => {
      const addresses = await this.#resolve();
      if (this.isHealed || this.#undecided === undefined) return addresses;
      return this.#rng.shuffled([...addresses, FOREIGN_ADDRESS]);
    };
    const { voters, ephemeralDisk } = this.model;
    return { discover, voters, ephemeralDisk, zone: this.zoneOf(slot) };
  }

  zoneOf(slot: number): string {
    return this.#zones.get(slot) ?? `zone-${slot % this.model.zones}`;
  }

  idOf({ disk }: SimProcess): NodeId | undefined {
    return this.#ghost.viewOn(disk.durable)?.id;
  }

  isClosing({ incarnation }: SimProcess): boolean {
    return incarnation !== undefined && this.#closing.has(incarnation);
  }

  /** Applies an action. Returns the affected instances, or an empty list if the action is not possible now. */
  apply(
    action: PlatformAction,
    resolve: (target: Target) => number | undefined,
  ): readonly SimProcess[] {
    const from = ("target" in action ? resolve(action.target) : undefined) ?? 0;
    const { instances } = this;
    // A node without an instance stands for the next one.
    const inTurn = [...instances.filter(({ slot }) => slot >= from), ...instances];
    const chosen = [...new Set(inTurn)].slice(0, "count" in action ? action.count : 1);
    switch (action.type) {
      case "bootstrap":
        return chosen.filter((each) => this.#bootstrapUntilLed(each));
      case "launch":
        return Array.from({ length: action.count }).flatMap(() => this.launch() ?? []);
      case "close":
        return chosen.filter((each) => this.#close(each, action.downMs, false));
      case "kill":
        return chosen.filter((each) => this.#kill(each, action.keepsName));
      case "kill-successor":
        return this.#successors().filter((each) => this.#kill(each, false));
      case "second-cluster":
        return this.#addSecondCluster(action.forMs);
      case "deploy":
        this.#deploy(new Set(instances.map(({ disk }) => disk)), action);
        return instances;
    }
  }

  /** Starts an instance with an empty disk on a free node. Some get the address of an earlier instance. */
  launch(name?: string, zone?: string): SimProcess | undefined {
    const free = this.#world.processes.filter(({ isLost }) => isLost);
    if (free.length === 0) return undefined;
    const process = this.#rng.pick(free);
    this.#launches += 1;
    this.#zones.set(process.slot, zone);
    process.name = name ?? `${idOf(process.slot)}-${this.#launches}`;
    process.replaceDisk(this.#world.newDisk(process.slot, `launch ${this.#launches}`), false);
    this.#undecided?.add(process.disk);
    if (this.#rng.chance(700_000)) this.#world.addresses.move(process.slot);
    this.#world.start(process.slot);
    return process;
  }

  /** Starts instances until as many stay as there should be voters. */
  fill(): void {
    for (let n = this.model.voters - this.#staying(undefined, false).length; n > 0; n -= 1)
      this.launch();
  }

  /** Lets an instance leave and stop, as SIGTERM does. A crash in between skips the callbacks. */
  async terminate(process: SimProcess, onStopped: () => void, onLeft?: () => void): Promise<void> {
    const { incarnation, node } = process;
    if (incarnation === undefined || node === undefined) return;
    this.#closing.add(incarnation);
    await node.leave();
    if (process.incarnation !== incarnation) return;
    onLeft?.();
    await node.stop();
    if (process.incarnation === incarnation) onStopped();
  }

  /** Ends an instance and deletes its disk. */
  destroy(process: SimProcess): void {
    this.#world.crash(process.slot);
    process.isLost = true;
  }

  /** Asks an instance to bootstrap the cluster. Returns false if it does not run. */
  bootstrap({ node, slot }: SimProcess): boolean {
    const record = (text: string): void =>
      this.#world.recorder.emit({ type: "operator", node: slot, text: `bootstrap: ${text}` });
    node?.bootstrap().then(
      () => record("done"),
      (error: unknown) => record(messageOf(error)),
    );
    return node !== undefined;
  }

  /** Whether the remaining disks are a quorum of each configuration that may become active. */
  hasQuorum(without?: SimProcess): boolean {
    const ids = new Set(this.instances.map((each) => each !== without && this.idOf(each)));
    return this.#ghost.openConfigurations.every((each) => isQuorum(each, (id) => ids.has(id)));
  }

  /** Whether a majority of the initial members has this cluster or its bootstrap record on a disk. */
  canWork({ clusterUid, members }: Cluster): boolean {
    const holders = this.#among(members).filter(
      ({ disk: { durable } }) =>
        durable.clusters.has(clusterUid) ||
        (durable.clusters.size === 0 && durable.bootstrap?.clusterUid === clusterUid),
    );
    return 2 * holders.length > members.length;
  }

  /**
   * Call it before the checks look at a node. They follow one cluster, but a second one can be bootstrapped from a partial answer of the name
   * server. The platform then destroys one of them, as the log of the instances asks.
   */
  onTurn(process: SimProcess): void {
    const first = lastOf(process);
    const { bootstrap } = process.disk.durable;
    if (first?.clusterUid === "" && bootstrap !== undefined)
      this.#lists.add(bootstrap.members.map(({ id }) => id).join());
    const old = this.#cluster;
    const isUndecided = !this.isHealed && this.#undecided?.has(process.disk) === true;
    if (isUndecided && first?.clusterUid === old?.clusterUid)
      this.#ghost.report(
        "one-cluster",
        `${process.name} has joined one of two clusters`,
        process.slot,
      );
    if (first === undefined || first.clusterUid === "" || first.clusterUid === old?.clusterUid)
      return;
    const next = { clusterUid: first.clusterUid, members: first.voters };
    if (old !== undefined && (this.#ghost.leaders.size > 0 || this.canWork(old))) {
      const common = next.members.find(({ id }) => old.members.some((each) => each.id === id));
      if (common !== undefined && this.canWork(next) && this.#lists.size <= 2) {
        const text = `${common.id} has bootstrapped two clusters that both have a majority`;
        this.#ghost.report("one-cluster", text, process.slot);
      }
      return this.#disown(process);
    }
    this.#cluster = next;
    this.#ghost.isBootstrapped = false;
    for (const each of this.instances) {
      const inMemory = lastOf(each)?.clusterUid;
      if (old && (inMemory === old.clusterUid || each.disk.durable.clusters.has(old.clusterUid)))
        this.#disown(each);
    }
  }

  onStarted(slot: number, { clock }: Incarnation): void {
    this.#startedAt.set(slot, clock.now());
  }

  /** Returns the age of an instance's process in election timeouts. */
  uptimeOf({ slot, incarnation }: SimProcess): number {
    const ms = incarnation && incarnation.clock.now() - (this.#startedAt.get(slot) ?? 0);
    return (1000 * (ms ?? 0)) / this.#timeoutUs;
  }

  #disown(process: SimProcess): void {
    this.#ghost.forget(process.disk.durable);
    if (process.incarnation !== undefined) process.incarnation.node = undefined;
    this.destroy(process);
  }

  /** Returns an answer of the name server: correct, stale, partial or empty, an error, or none at all. */
  #resolve(): Promise<readonly string[]> {
    const rng = this.#rng;
    const addresses = this.instances.map(({ address }) => address);
    if (addresses.join() !== this.#answers.at(-1)?.join()) this.#answers.push(addresses);
    if (this.isHealed || !rng.chance(this.model.wrongAnswerPpm)) return Promise.resolve(addresses);
    const kind = rng.pick(["stale", "partial", "partial", "empty", "error", "none"] as const);
    if (kind === "error") return Promise.reject(new Error("the name server fails"));
    if (kind === "none") return new Promise(() => undefined);
    if (kind === "stale") return Promise.resolve(rng.pick(this.#answers));
    return Promise.resolve(addresses.filter(() => kind === "partial" && rng.chance(700_000)));
  }

  #addSecondCluster(forMs: number): readonly SimProcess[] {
    const isFull = this.instances.length === this.#world.processes.length;
    if (isFull || this.#ghost.leaders.size === 0 || this.#undecided !== undefined) return [];
    this.#undecided = new Set();
    this.#world.later(1000 * forMs, () => (this.#undecided = undefined));
    return [this.launch() ?? []].flat();
  }

  /** Repeats the request at other instances, without waiting for its end. */
  #bootstrapUntilLed(process: SimProcess): boolean {
    this.#world.later(this.#rng.between(1, 10) * this.#timeoutUs, () => {
      if (this.#ghost.leaders.size === 0 && this.instances.length > 0)
        this.#bootstrapUntilLed(this.#rng.pick(this.instances));
    });
    return this.bootstrap(process);
  }

  #kill(process: SimProcess, keepsName: boolean): boolean {
    if (this.#ghost.leaders.size > 0 && !this.hasQuorum(process)) return false;
    this.destroy(process);
    if (keepsName || this.instances.length < this.model.voters)
      this.launch(keepsName ? process.name : undefined);
    return true;
  }

  /** Returns the instances that get a vote from the leader's change. */
  #successors(): readonly SimProcess[] {
    const now = lastOf(this.#world.processes[this.#world.leader() ?? -1]);
    if (now === undefined) return [];
    const before = this.#among(now.votersOutgoing.length > 0 ? now.votersOutgoing : now.voters);
    return this.#among(lastConfiguration(now).voters).filter((each) => !before.includes(each));
  }

  /**
   * Lets an instance leave and stop. It starts again with its disk after `downMs`. Without `downMs` its disk is deleted, so enough
   * instances must remain. `isHasty`: they need not be members yet.
   */
  #close(process: SimProcess, downMs: number | undefined, isHasty: boolean): boolean {
    const { incarnation, node, slot } = process;
    if (incarnation === undefined || node === undefined || this.isClosing(process)) return false;
    const { isGentle, model } = this;
    const { voters, wrongAnswerPpm } = model;
    const hasSuccessor = (): boolean => this.#staying(process, true).length >= voters;
    // An instance that never finds the cluster cannot take over.
    const mayLeaveEarly =
      isHasty && !(isGentle && wrongAnswerPpm > 0) && this.#ghost.leaders.size > 0;
    const isEnough = this.#staying(process, !mayLeaveEarly).length >= voters;
    if (!isEnough && (downMs === undefined || isGentle)) return false;
    const hadSuccessor = hasSuccessor();
    const onStopped = (): void => {
      if (downMs === undefined && (isGentle || this.hasQuorum(process)))
        return this.destroy(process);
      this.#world.crash(slot);
      if (this.isHealed) this.#world.start(slot);
      else this.#world.later(1000 * (downMs ?? 0), () => this.#world.start(slot));
    };
    void this.terminate(process, onStopped, () => {
      if (isGentle) this.#checkLeft(process, hadSuccessor && hasSuccessor());
    });
    return true;
  }

  /** `handover-before-leave`, for a run without faults. */
  #checkLeft(process: SimProcess, hasSuccessor: boolean): void {
    this.#world.look(process);
    const { voters = [], votersOutgoing = [] } = this.#ghost.configuration ?? {};
    // An initial member without a log cannot know that it votes.
    const hasLog = process.disk.durable.clusters.size > 0;
    const isVoter = hasLog && this.#among([...voters, ...votersOutgoing]).includes(process);
    if (isVoter && hasSuccessor)
      this.#ghost.report(
        "handover-before-leave",
        `${process.name} has left, but is still a voter`,
        process.slot,
      );
    else if (!this.hasQuorum(process))
      this.#ghost.report(
        "handover-before-leave",
        `${process.name} has left, but no majority stays`,
        process.slot,
      );
  }

  /** Replaces the instances with these disks, and has at most `surge` more instances meanwhile. */
  #deploy(disks: ReadonlySet<SimDisk>, action: Extract<PlatformAction, { type: "deploy" }>): void {
    const { surge, isHasty } = action;
    const old = this.instances.filter((each) => disks.has(each.disk) && !this.isClosing(each));
    if (old.length === 0) return;
    const running = this.#staying(undefined, false).length;
    for (let n = Math.min(old.length, surge) + disks.size - running; n > 0; n -= 1) this.launch();
    for (const each of this.#rng.shuffled(old))
      if (this.#staying(each, !isHasty).length >= disks.size) this.#close(each, undefined, isHasty);
    this.#world.later(this.#timeoutUs, () => this.#deploy(disks, action));
  }

  /** Returns the other instances that are not closing. `areListed`: only the running members of the committed configuration. */
  #staying(except: SimProcess | undefined, areListed: boolean): readonly SimProcess[] {
    const { configuration } = this.#ghost.golden;
    const listed = this.#among(configuration === undefined ? [] : membersOf(configuration));
    const all = areListed ? listed.filter(({ isUp }) => isUp) : this.instances;
    return all.filter((each) => each !== except && !this.isClosing(each));
  }

  #among(members: readonly Member[]): readonly SimProcess[] {
    return this.instances.filter((each) => members.some(({ id }) => id === this.idOf(each)));
  }
}

function lastOf(process: SimProcess | undefined): Configuration | undefined {
  return process?.node?.state.configurations.at(-1)?.configuration;
}
