/**
 * One simulated node: a disk and a clock that survive crashes, and the process that currently runs on them.
 *
 * A crash combines `kill -9` with a power failure: promises of the crashed incarnation never settle, and nothing that
 * it still does has an effect.
 */

import { UNNAMED, type StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { USAGE } from "../disk/device.ts";
import { withOptionsOfStart } from "../schedule/different-options.ts";
import { limitsOf, measuresDisks } from "../schedule/limits.ts";
import { idOf, type Limits, type Schedule } from "../schedule/schedule.ts";
import { idOf as memberId } from "../../../src/raft/cluster/peer-addresses.ts";
import { RaftNode, type NodeOptions } from "../../../src/raft/node/node.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import type { LogIndex, SnapshotMeta } from "../../../src/core/types.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import type { Application, ApplicationMember } from "./application.ts";
import { Oscillator, SimClock } from "../engine/clock.ts";
import type { SimDisk } from "../disk/disk.ts";
import { StateDisk } from "../disk/state-disk.ts";
import { SimTransport, type SimNetwork } from "../network/network.ts";
import type { State } from "../engine/recorder.ts";
import { readingFlushedState } from "./flushed-machine.ts";
import { observed } from "./observed-machine.ts";
import { observedStorage } from "./observed-storage.ts";
import type { StoreReader, TableStore } from "../../../src/tables/records.ts";
import { Rng } from "../util/random.ts";
import type { Excuses } from "../safety/excuses.ts";
import type { NodeObserver } from "../safety/observer.ts";
import { KIND, type Actor, type Scheduler } from "../engine/scheduler.ts";
import { slowed, withSlowSnapshots } from "./slow-machine.ts";
import { misreading } from "./wrapped-machine.ts";

/** Chances that a crash loses the state of a fragile node, and that it damages a record of any node in such a run, in millionths. */
const LOST_STATE_PPM = 300_000;
const ROTTEN_STATE_PPM = 500_000;

export interface Incarnation {
  readonly number: number;
  readonly actor: Actor;
  readonly clock: SimClock;
  node: RaftNode | undefined;
  observer: NodeObserver | undefined;
  /** Whether the process has noticed an injected fault. It may stop then. */
  isHurt: boolean;
  /** Whether the process has found permanently damaged or missing records. It must stop then. */
  isDamaged: boolean;
  /** Whether the process has read a damaged record of its state. It must not stop for that. */
  hasReadRot: boolean;
  /** Whether an orderly stop has begun. */
  isStopping: boolean;
  /** Lets another thread read the state, if that is on disk. */
  readerFor?: ((thread: Actor) => StoreReader) | undefined;
}

interface ProcessHooks {
  /** The storage has recovered, and the node has not taken its first turn yet. */
  readonly onStarted: (process: SimProcess, incarnation: Incarnation) => void;
  readonly onViolation: (property: string, text: string) => void;
  readonly onStartFailed: (process: SimProcess, incarnation: Incarnation, error: unknown) => void;
  /** The node is about to be notified that a write has failed. */
  readonly onWriteFailed: (process: SimProcess) => void;
  /** The node has read a damaged record of its state. */
  readonly onRot: () => void;
  /** The node has reached a situation that the recorder counts. */
  readonly onReached: (state: State) => void;
  /** The node requests a snapshot from its state machine. */
  readonly onCapture: (process: SimProcess) => void;
  /** A snapshot at `index` is now in use by the storage, or was restored by the state machine. */
  readonly onSnapshot: (
    process: SimProcess,
    what: "taken" | "installed" | "restored",
    index: number,
    chunks: readonly Uint8Array[],
  ) => void;
}

export interface ProcessParts {
  readonly application: Application;
  readonly slot: number;
  readonly schedule: Schedule;
  readonly limits: Limits;
  readonly excuses: Excuses;
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly disk: SimDisk;
  readonly hooks: ProcessHooks;
  /** Returns the nodes that an operator lists in the options. */
  readonly places: () => readonly Place[];
  /** Returns the options that a platform gives to its instances, if there is one. */
  readonly discovery: () =>
    Pick<NodeOptions, "discover" | "voters" | "zone" | "ephemeralDisk"> | undefined;
  /** Whether the cluster has a single voter. */
  readonly hasOneVoter: () => boolean;
}

/** The data of a node that is down, for a program of the operator. */
export interface OfflineData extends Pick<ApplicationMember, "stateMachine"> {
  readonly storage: Storage;
}

type Place = Pick<SimProcess, "slot" | "name" | "address">;

export class SimProcess {
  readonly slot: number;
  /** The name of the member. After a rebuild, two nodes have the same one for a while. */
  name: string;
  /** The disk of the current process, which may belong to a member of another cluster. */
  disk: SimDisk;
  readonly oscillator: Oscillator;
  readonly usualDriftPpm: number;
  incarnation: Incarnation | undefined;
  /** The release with which this process last started. */
  release: string | undefined;
  /** Additional cost of each turn because of faults, in microseconds. */
  extraCostUs = 0;
  /** Time that the state machine takes for each batch, in microseconds. */
  applyUs: number;
  /** Whether checks of the state find a record that the node does not have. */
  misreads = false;
  /** The node has stopped because of a damaged disk, or a platform has no instance on it. It stays down. */
  isLost = false;
  /** Whether a crash has erased the node's state at some time. */
  hasLostState = false;
  /** Number of members in the node's list, in addition to itself. */
  listed: number = Infinity;
  /** Whether the running process has other options than the usual ones of the schedule. */
  hasOtherOptions = false;
  /** Whether all further starts have the usual options. */
  keepsUsualOptions = false;
  /** Whether the node waits until the cluster adds it, instead of bootstrapping one. */
  #joins: boolean;
  readonly #parts: ProcessParts;
  #incarnations = 0;
  /** The states of the state machine, each next to its log. */
  readonly #states = new WeakMap<SimDisk, StateDisk>();
  /** The disk of the member while a member of another cluster uses its address. */
  #diskAside: SimDisk | undefined;

  constructor(parts: ProcessParts) {
    const { slot, schedule, scheduler, disk } = parts;
    this.#parts = parts;
    this.slot = slot;
    this.name = idOf(slot);
    this.disk = disk;
    this.#joins = slot >= (schedule.initialMembers ?? schedule.nodes);
    const { offsetUs, driftPpm } = schedule.clocks[slot] ?? { offsetUs: 0, driftPpm: 0 };
    this.usualDriftPpm = driftPpm;
    this.applyUs = schedule.clocks[slot]?.applyUs ?? 0;
    this.oscillator = new Oscillator(scheduler, offsetUs, driftPpm, slot);
  }

  get address(): string {
    return this.#parts.network.addresses.of(this.slot);
  }

  get isUp(): boolean {
    return this.incarnation !== undefined;
  }

  /** Whether the member has lost data permanently, or another one uses its address. */
  get isDamaged(): boolean {
    return this.isLost || this.isForeign || this.disk.durable.damaged.size > 0;
  }

  get node(): RaftNode | undefined {
    return this.incarnation?.node;
  }

  start(): void {
    const { schedule, scheduler, slot } = this.#parts;
    this.#incarnations += 1;
    const actor: Actor = { slot, isAlive: true, gateUs: 0 };
    const rng = new Rng(schedule.seed, `process ${slot} ${this.#incarnations}`);
    const clock = new SimClock(scheduler, this.oscillator, actor, rng);
    const incarnation: Incarnation = {
      number: this.#incarnations,
      actor,
      clock,
      node: undefined,
      observer: undefined,
      isHurt: false,
      isDamaged: false,
      hasReadRot: false,
      isStopping: false,
    };
    this.incarnation = incarnation;
    this.setTurnCost();
    void this.#boot(incarnation, rng);
  }

  /** Begins an orderly stop. Returns false if the node does not run, or is stopping already. */
  stop(): boolean {
    const { incarnation } = this;
    if (incarnation?.node === undefined || incarnation.isStopping) return false;
    incarnation.isStopping = true;
    void incarnation.node.stop();
    return true;
  }

  /** Ends the process at once. Returns the number of unsynced batches that are lost. */
  crash(): number {
    const { incarnation } = this;
    if (incarnation === undefined) return 0;
    incarnation.actor.isAlive = false;
    this.incarnation = undefined;
    this.#crashState();
    return this.disk.crash();
  }

  /** Whether a member of another cluster uses the address of this node. */
  get isForeign(): boolean {
    return this.#diskAside !== undefined;
  }

  /** The disk of the member, even while a member of another cluster uses its address. */
  get memberDisk(): SimDisk {
    return this.#diskAside ?? this.disk;
  }

  /** Gives the address to a member of another cluster with its own disk. The node must be down. */
  lendAddress(disk: SimDisk): void {
    this.#diskAside = this.disk;
    this.disk = disk;
  }

  /** Gives the address back to the member. The node must be down. */
  returnAddress(): void {
    this.disk = this.memberDisk;
    this.#diskAside = undefined;
  }

  /**
   * Gives the node an empty disk, and so makes it another member. The node must be down. `isBootstrapped`: whether it can only join the
   * cluster now.
   */
  replaceDisk(disk: SimDisk, isBootstrapped: boolean): void {
    this.disk = disk;
    this.#diskAside = undefined;
    this.isLost = false;
    if (this.#parts.schedule.initialMembers !== undefined && isBootstrapped) this.#joins = true;
  }

  /** Returns the log and the state machine of this node, which must be down. Neither is opened yet. */
  offlineData(actor: Actor): OfflineData {
    const { application, schedule, limits, scheduler, slot } = this.#parts;
    const clock = new SimClock(
      scheduler,
      this.oscillator,
      actor,
      new Rng(schedule.seed, "offline"),
    );
    // The program must end within one step.
    clock.defer = (callback) => clock.soon(callback);
    const store = this.#state?.openFor(actor);
    const { segmentBytes } = schedule.disk;
    return {
      storage: new LogStorage(this.disk.openFor(actor), { segmentBytes }),
      stateMachine: application.member({ schedule, limits, scheduler, slot, clock, store })
        .stateMachine,
    };
  }

  get #state(): StateDisk | undefined {
    if (this.#parts.schedule.stateOnDisk === undefined) return undefined;
    const state = this.#states.get(this.disk) ?? new StateDisk(this.disk.device);
    this.#states.set(this.disk, state);
    return state;
  }

  #openState(incarnation: Incarnation): TableStore | undefined {
    const [state, { actor }] = [this.#state, incarnation];
    const onRot = (): void => {
      incarnation.hasReadRot = true;
      this.#parts.hooks.onRot();
    };
    incarnation.readerFor = state && ((thread) => state.readerFor(thread, actor, onRot));
    return state?.openFor(actor, onRot);
  }

  #crashState(): void {
    const { schedule, hasOneVoter } = this.#parts;
    // No other member has the state of an only voter, whose log may be compacted.
    const fragile = hasOneVoter() ? undefined : schedule.stateOnDisk?.fragile;
    const { rng } = this.disk.device;
    if (fragile === this.slot && rng.chance(LOST_STATE_PPM)) {
      this.hasLostState = true;
      return this.#state?.erase();
    }
    this.#state?.crash();
    if (fragile !== undefined && rng.chance(ROTTEN_STATE_PPM)) this.#state?.rot();
  }

  /** Ends the faults of the log's disk and of the state. */
  healDisks(): void {
    this.disk.heal();
    this.#state?.heal();
  }

  /** Pauses the process until `untilUs`. The rest of the simulation continues. */
  pauseUntil(untilUs: number): void {
    const actor = this.incarnation?.actor;
    if (actor !== undefined) actor.gateUs = Math.max(actor.gateUs, untilUs);
  }

  setTurnCost(usual: number = this.#parts.schedule.clocks[this.slot]?.turnCostUs ?? 0): void {
    if (this.incarnation !== undefined)
      this.incarnation.clock.turnCostUs = usual + this.extraCostUs;
  }

  async #boot(incarnation: Incarnation, rng: Rng): Promise<void> {
    const { application, network, schedule: usual, scheduler, hooks } = this.#parts;
    const schedule = this.keepsUsualOptions
      ? usual
      : withOptionsOfStart(usual, this.slot, incarnation.number);
    this.hasOtherOptions = schedule !== usual;
    const limits = this.hasOtherOptions ? limitsOf(schedule) : this.#parts.limits;
    const { actor } = incarnation;
    const storage = (): Storage => {
      const { segmentBytes } = schedule.disk;
      const isMeasured = measuresDisks(schedule);
      const events = {
        measure: () => (isMeasured ? USAGE[this.disk.device.level] : undefined),
        onSwitch: (meta: SnapshotMeta, chunks: readonly Uint8Array[]) =>
          this.#onSwitch(incarnation, meta, chunks),
        onRead: (from: LogIndex, isThere: boolean) => incarnation.observer?.onRead(from, isThere),
        onFailed: () => {
          if (actor.isAlive) hooks.onWriteFailed(this);
        },
      };
      return observedStorage(new LogStorage(this.disk.openFor(actor), { segmentBytes }), events);
    };
    try {
      const { stateMachine, onClient, whileLeading, observe, release } = application.member({
        schedule,
        limits,
        scheduler,
        slot: this.slot,
        clock: incarnation.clock,
        store: this.#openState(incarnation),
        report: hooks.onViolation,
        excuses: this.#parts.excuses,
      });
      this.release = release;
      const observer = this.#machineObserver(incarnation, observe);
      if (this.isForeign && this.disk.durable.lastIndex === 0)
        await bootstrapElsewhere(storage(), this.name, this.#parts.places(), stateMachine.name);
      const slow = slowed(
        misreading(stateMachine, () => this.misreads),
        () => this.#applying(actor),
      );
      incarnation.node = await startNode({
        stateMachine: observed(
          withSlowSnapshots(this.#withFlushes(slow, incarnation), scheduler, actor),
          observer,
        ),
        // A client whose command the other cluster has executed does not accept this one any more.
        onClient: this.isForeign ? undefined : onClient,
        whileLeading,
        schedule,
        bounds: limits,
        id: this.name,
        place: this.#place(),
        storage: storage(),
        transport: new SimTransport(network, actor),
        clock: incarnation.clock,
        rng,
      });
      if (actor.isAlive) hooks.onStarted(this, incarnation);
    } catch (error) {
      if (actor.isAlive) hooks.onStartFailed(this, incarnation, error);
    }
  }

  /**
   * Returns the options that say where the members are. Later starts use the list for addresses only. So as soon as a node has
   * moved, it names all nodes.
   */
  #place(): Pick<NodeOptions, "members" | "join" | "address"> {
    const { network, places, schedule } = this.#parts;
    const { address, name, listed, slot } = this;
    const discovery = this.#parts.discovery();
    if (discovery !== undefined) return { ...discovery, address };
    const first = Array.from({ length: schedule.nodes }, (_, other) => ({
      slot: other,
      name: idOf(other),
      address: network.addresses.of(other),
    }));
    const isComplete = network.addresses.haveChanged && this.disk.durable.clusters.size > 0;
    if (this.#joins && !isComplete) {
      const others = first.filter((other) => other.slot !== slot);
      return { join: others.map((other) => other.address), address };
    }
    const limit = isComplete ? listed : Math.min(listed, schedule.initialMembers ?? Infinity);
    const members = new Map([[name, address]]);
    // Before its first start, an initial member knows only the names that the nodes had then.
    for (const other of isComplete ? places() : first) {
      const isListed = other.slot < limit && other.slot !== slot;
      if (isListed && !members.has(other.name)) members.set(other.name, other.address);
    }
    return { members: [...members].map(([id, at]) => ({ id, address: at })) };
  }

  /** `faithful-snapshots`, if the state needs a flush before each capture: no command is applied between the two. */
  #withFlushes(machine: StateMachine, incarnation: Incarnation): StateMachine {
    const { schedule, hooks } = this.#parts;
    if (schedule.stateOnDisk?.readsFlushed !== true) return machine;
    const fail = (text: string): void => {
      if (incarnation.actor.isAlive)
        hooks.onViolation("faithful-snapshots", `breaks a promise: ${text}`);
    };
    return readingFlushedState(machine, fail, (flushedIndex) => {
      const { commitIndex = 0, log } = incarnation.node?.state ?? {};
      if (Math.min(commitIndex, log?.durableIndex ?? 0) > flushedIndex)
        hooks.onReached("commandsBeforeCaptures");
    });
  }

  /** Returns a function that delays each call of the state machine, or `undefined` if it is not slow. */
  #applying(actor: Actor): ((run: () => void) => void) | undefined {
    const { scheduler } = this.#parts;
    const { applyUs } = this;
    if (applyUs === 0) return undefined;
    return (run) => scheduler.after(applyUs, KIND.apply, actor, run);
  }

  #machineObserver(
    incarnation: Incarnation,
    observe: ApplicationMember["observe"],
  ): Parameters<typeof observed>[1] {
    const { hooks } = this.#parts;
    return {
      onApplied: (commands, results) => {
        if (!incarnation.actor.isAlive) return;
        const seen = observe?.(commands.at(-1)?.index ?? 0);
        incarnation.observer?.onApplied({ commands, results, observed: seen });
      },
      onCapture: () => {
        if (incarnation.actor.isAlive) hooks.onCapture(this);
      },
      onRestore: () => {
        const { applying = 0, snapshot } = incarnation.node?.state ?? {};
        // A repair restores a state outside of the log, while entries can wait to be applied. Its index is unknown here.
        const known = applying <= (snapshot?.lastIncluded.index ?? 0) ? applying : 0;
        return (chunks, index = known) => {
          if (incarnation.actor.isAlive && index > 0)
            hooks.onSnapshot(this, "restored", index, chunks);
        };
      },
    };
  }

  #onSwitch(incarnation: Incarnation, meta: SnapshotMeta, chunks: readonly Uint8Array[]): void {
    const { index } = meta.lastIncluded;
    const isOwn = index <= (incarnation.node?.state.lastApplied ?? 0);
    if (!incarnation.actor.isAlive) return;
    if (chunks.length === 0) void this.#checkFlushed(incarnation);
    else this.#parts.hooks.onSnapshot(this, isOwn ? "taken" : "installed", index, chunks);
  }

  /** Reports the flushed state, because it takes the place of a snapshot. */
  async #checkFlushed({ actor }: Incarnation): Promise<void> {
    const state = await this.#state?.flushed();
    if (state !== undefined && actor.isAlive)
      this.#parts.hooks.onSnapshot(this, "taken", state.index, state.chunks);
  }
}

interface NodeParts extends Pick<
  NodeOptions,
  "id" | "stateMachine" | "onClient" | "whileLeading" | "bounds"
> {
  readonly schedule: Schedule;
  readonly place: Pick<NodeOptions, "members" | "join" | "address">;
  readonly storage: Storage;
  readonly transport: SimTransport;
  readonly clock: SimClock;
  readonly rng: Rng;
}

/** Starts the same `RaftNode` that users run, with simulated storage, transport and clock. */
function startNode({ schedule, place, rng, ...parts }: NodeParts): Promise<RaftNode> {
  const { electionTimeoutMs, heartbeatIntervalMs, leaderGraceMs, ...tuning } = schedule.raft;
  return RaftNode.start({
    electionTimeoutMs,
    heartbeatIntervalMs,
    leaderGraceMs,
    tuning,
    ...place,
    ...parts,
    snapshot: schedule.snapshot,
    verifyEveryMs: schedule.verifyEveryMs ?? 0,
    ...(schedule.inbox === undefined ? {} : { limits: schedule.inbox }),
    random: () => rng.fraction(),
  });
}

/**
 * Writes the first entry of another cluster to an empty disk. Its members have the same names and addresses. Each node gets a
 * cluster of its own, so that the foreign members never elect a leader.
 */
async function bootstrapElsewhere(
  storage: Storage,
  name: string,
  places: readonly Place[],
  stateMachine: string = UNNAMED,
): Promise<void> {
  const storageId = "f".repeat(32);
  const identity = { clusterName: "quorate", name, stateMachine, newStorageId: storageId };
  await storage.open(identity);
  const voters = places.map((place) => ({
    id: memberId(place.name, storageId),
    address: place.address,
  }));
  const configuration = { clusterUid: `other-${name}`, voters, votersOutgoing: [], learners: [] };
  await storage.write({
    sequence: 1,
    hardState: { currentTerm: 1, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
    truncateFrom: undefined,
    entries: [
      { kind: "configuration", term: 1, index: 1, time: 0, configuration, encoded: undefined },
    ],
    snapshot: undefined,
    compactTo: undefined,
  });
  await storage.close();
}
