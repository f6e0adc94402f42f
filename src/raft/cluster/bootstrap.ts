/**
 * Runs the bootstrap protocol (`core/bootstrap.ts`) while this member has no cluster: exchanges states with the listed members,
 * writes the bootstrap record, and passes the first configuration to the core. Once the member has a cluster, it only answers
 * members that have none.
 *
 * `Search` finds the members of an existing cluster, for a member that has no leader.
 */

import { forget, hear, nameOf, nextStep, recorded, startBootstrap } from "../../core/bootstrap.ts";
import type {
  Bootstrap,
  BootstrapRecord,
  BootstrapState,
  BootstrapStep,
} from "../../core/bootstrap.ts";
import { has, membersOf } from "../../core/membership.ts";
import { clusterUidOf, configurationOf, type RaftState } from "../../core/state.ts";
import type { Member, SnapshotMeta, NodeId } from "../../core/types.ts";
import { RaftError, rejection } from "../errors.ts";
import { privateError } from "../util/logging.ts";
import type { Timer } from "../interfaces/clock.ts";
import type { BootstrapMessage, PeerIdentity, PeerMessage } from "../interfaces/transport.ts";
import { randomId } from "../util/random.ts";
import { otherStateMachine, introductionOf, refusalOf } from "./peer-addresses.ts";
import { Scope } from "../util/scope.ts";
import type { Handlers, Host, Part, PartSettings } from "./part.ts";
import { BUSY } from "./sleep.ts";

/** Number of election timeouts without a message after which a member counts as not running. */
const SILENT_TIMEOUTS = 3;

/** Number of election timeouts between two rounds of questions to the addresses in the option `join`. */
const JOIN_INTERVAL = 10;

export class Bootstrapper implements Part {
  readonly moment = "before sending";
  readonly messages: Handlers<BootstrapMessage> = {
    Bootstrap: (message) => this.#receive(message),
  };
  readonly #settings: PartSettings;
  readonly #node: Host;
  #bootstrap: Bootstrap;
  /** When the state of each member is forgotten, by name. */
  readonly #forgetAt = new Map<string, number>();
  /** Until this time, the members of an existing cluster may still connect, so this member does not bootstrap. */
  #listensUntil = 0;
  /**
   * `opened`: the node has not taken its first turn. `running`: the protocol goes on. `recording`: a record is being written.
   * `ended`: the core has its first configuration, or receives it from a leader.
   */
  #stage: "opened" | "running" | "recording" | "ended" = "opened";
  /** Set while a leader sends its log and the core has nothing of it yet. `invited`: an operator has asked for a bootstrap since then. */
  #joining: "begun" | "invited" | undefined;
  /** The uid of the cluster that is stored on disk, or `""` if there is none. */
  #clusterUid = "";
  /** The uid of the cluster whose log is in memory or in the inbox, or `""`. */
  #followed = "";
  #hasLog = false;
  #waitingFor: string | undefined;
  /** The last refusal of each listed member that has not been heard from since, by name. */
  readonly #refusals = new Map<string, string>();
  /** With the option `discover`: the reason why the last bootstrap has waited, and when its list of members expires. */
  obstacle: string | undefined;
  #invitedUntil = Infinity;
  /** A staged backup. If this instance coordinates a bootstrap, the cluster begins with it. */
  #backup: SnapshotMeta | undefined;
  /** The backup that was passed to the core, if any. */
  bootstrappedFrom: SnapshotMeta | undefined;
  #timer: Timer | undefined;
  readonly #ended = new AbortController();

  constructor(settings: PartSettings, node: Host, record: BootstrapRecord | undefined) {
    this.#settings = settings;
    this.#node = node;
    this.#bootstrap = this.#begin(settings.addresses, record);
  }

  #begin(addresses: ReadonlyMap<string, string>, record: BootstrapRecord | undefined): Bootstrap {
    const { raft, discover } = this.#settings;
    return startBootstrap(raft.id, addresses, record, discover !== undefined);
  }

  /**
   * Lets this instance bootstrap a cluster with these members, for a short time. Returns false if it has a cluster, or another list. So an
   * instance takes part in only one bootstrap at a time, and only while an operator's request lasts. The first member coordinates.
   */
  invite(members: readonly Member[]): boolean {
    const { clock, raft } = this.#settings;
    const { own } = this.#bootstrap;
    this.#joining &&= "invited";
    if (this.#stage === "ended" || !has(members, raft.id)) return false;
    const addresses = new Map(members.map(({ id, address }) => [nameOf(id), address]));
    const sorted = this.#begin(addresses, own.record);
    const next = { ...sorted, own: { ...sorted.own, names: [...addresses.keys()] } };
    if (own.names.length === 0) this.#bootstrap = next;
    else if (own.names.join() !== next.own.names.join()) return false;
    this.#invitedUntil = clock.now() + SILENT_TIMEOUTS * raft.electionTimeoutMs;
    return true;
  }

  /** Makes the cluster begin with this staged snapshot, if this instance bootstraps it while `bootstrap` runs. */
  async withBackup(snapshot: SnapshotMeta, bootstrap: () => Promise<void>): Promise<void> {
    if (this.#backup !== undefined)
      throw rejection(
        "RAFT_CHANGE_PENDING",
        "this instance is bootstrapping a cluster from another backup",
      );
    this.#backup = snapshot;
    try {
      await bootstrap();
    } finally {
      this.#backup = undefined;
      // The invitation lasts a little longer, and would now bootstrap an empty cluster.
      this.#bootstrap = this.#begin(new Map(), this.#bootstrap.own.record);
    }
  }

  /** With the option `discover`: says why this instance has no cluster yet. */
  explain(text: string): void {
    if (this.#hasLog || text === this.#waitingFor) return;
    this.#waitingFor = text;
    this.#settings.logger.info(`waits: ${text}`);
  }

  /** Explains what the member waits for, if it has no cluster yet. */
  get waitingFor(): string | undefined {
    if (this.#waitingFor === undefined) return undefined;
    const refusals = [...this.#refusals].map(
      ([name, reason]) => `${name} has refused this member: ${reason}`,
    );
    return refusals.length > 0 ? refusals.join("; ") : this.#waitingFor;
  }

  /** Records that a listed member has refused this member, so that the operator is not told to start a member that is running. */
  onRefused(name: string, reason: string): void {
    if (this.#bootstrap.addresses.has(name)) this.#refusals.set(name, reason);
  }

  stop(): void {
    this.#stage = "ended";
    this.#joining = undefined;
    this.#timer?.cancel();
    this.#ended.abort();
  }

  get idleUntil(): number {
    return this.#clusterUid === "" ? BUSY : Infinity;
  }

  /** Starts or ends the protocol, depending on the state of the core. */
  onTurn(): void {
    if (this.#clusterUid !== "") return;
    const { state, snapshots } = this.#node;
    this.#followed = configurationOf(state).clusterUid;
    if (state.log.lastIndex === 0) {
      if (this.#stage === "opened") this.#start();
      const isLost =
        this.#joining === "invited" &&
        state.now - state.leaderContact >= SILENT_TIMEOUTS * state.options.electionTimeoutMs;
      // This turn has emptied the inbox. Once the partial snapshot is dropped, this member has no data of that cluster, as after a restart.
      if (isLost && snapshots.incoming.abandon()) this.#start();
      return;
    }
    if (this.#stage === "opened") this.#warnOfOtherMembers(state);
    this.stop();
    this.#hasLog = true;
    this.#waitingFor = undefined;
    this.#clusterUid = clusterUidOf(state);
    // Prepared members ignore vote requests until they know that their cluster was bootstrapped.
    if (this.#clusterUid !== "") this.#sendToAll();
  }

  /** Handles the state of another member. */
  #receive({ from, state }: BootstrapMessage): void {
    if (this.#clusterUid !== "") {
      if (state.clusterUid === "") this.#send(from);
      return;
    }
    if (this.#stage === "ended" || state.id !== from) return;
    const name = nameOf(from);
    this.#refusals.delete(name);
    const known = this.#bootstrap.heard.get(name);
    // Two processes have this name, and would replace each other's state all the time. The process that has a cluster wins as long as it runs.
    const isOther = known !== undefined && known.id !== from;
    if (isOther && known.clusterUid !== "" && state.clusterUid === "") return;
    const isNew = known === undefined;
    const isHeard = this.#hear(state);
    // The other member may have started just now and missed earlier messages. If only its own list names both members, it has
    // to learn that the lists differ. A member with a cluster answers by itself, and would do so again and again.
    if (isNew && state.clusterUid === "" && state.names.includes(this.#settings.name))
      this.#send(from);
    if (isHeard) this.#advance();
  }

  /** Records a peer that has a cluster. Such a peer sends its state only when asked, and this member's list may lack it. */
  onPeer({ nodeId: id, clusterUid }: PeerIdentity): void {
    if (this.#stage !== "ended" && clusterUid !== "")
      this.#hear({ id, names: [], record: undefined, clusterUid });
  }

  /** Records the state of another member. Returns false if the protocol ignores it. */
  #hear(state: BootstrapState): boolean {
    const { clock, raft, transport } = this.#settings;
    const name = nameOf(state.id);
    this.#bootstrap = hear(this.#bootstrap, state);
    if (this.#bootstrap.heard.get(name) !== state) return false;
    const redialMs = state.clusterUid === "" ? 0 : (transport.redialMs ?? 0);
    this.#forgetAt.set(name, clock.now() + SILENT_TIMEOUTS * raft.electionTimeoutMs + redialMs);
    return true;
  }

  /**
   * Whether the core may handle this message from another member. Messages are dropped before the first turn, and while a bootstrap record
   * is on disk. Otherwise the log would lack entry 1, or a cluster other than the recorded one could take over this disk.
   */
  allows(message: PeerMessage): boolean {
    // An empty member accepts peers of any cluster, and their connections stay open for a moment after it has joined one.
    const uid = this.#node.members.introductionOf(message.from)?.clusterUid ?? "";
    if (uid !== "" && this.#followed !== "" && uid !== this.#followed) return false;
    const isLog = message.type === "AppendEntries" || message.type === "SnapshotChunk";
    if (isLog) this.#followed ||= uid;
    if (this.#stage === "ended") return true;
    const { own, isRepeatable } = this.#bootstrap;
    // A leader repeats lost entries only after an answer to its heartbeat.
    const isCalled = message.type === "Heartbeat" && uid !== "" && uid !== own.record?.clusterUid;
    // With `discover`, an instance may join another cluster than the one in its record, because no operator is there to empty its disk.
    const isFree = own.record === undefined || (isRepeatable && (isLog || isCalled));
    if (this.#stage !== "running" || !isFree) return false;
    if (!isLog) return true;
    // A cluster has admitted this store and sends its log.
    this.stop();
    this.#joining = "begun";
    this.obstacle = `${this.#settings.name} is receiving the data of ${nameOf(message.from)}`;
    return true;
  }

  #start(): void {
    this.#stage = "running";
    this.#joining = undefined;
    this.#listensUntil = this.#settings.clock.now() + (this.#settings.transport.redialMs ?? 0);
    if (this.#settings.join.length > 0) this.#askForCluster();
    else this.#tick();
  }

  /**
   * Warns if the option `members` does not match the cluster's members. If the option lacks members, this member could bootstrap a new cluster
   * without them after losing its disk. If the option has extra members, the disk may belong to another cluster.
   */
  #warnOfOtherMembers(state: Readonly<RaftState>): void {
    const { addresses, logger } = this.#settings;
    if (addresses.size === 0) return;
    const names = membersOf(configurationOf(state)).map(({ id }) => nameOf(id));
    const missing = names.filter((name) => !addresses.has(name)).join(", ");
    if (missing !== "")
      logger.warn(`the option peers or members lacks ${missing}: add all members of the cluster`);
    const others = [...addresses.keys()].filter((name) => !names.includes(name)).join(", ");
    if (others === "") return;
    logger.warn(
      `the option peers or members has ${others}, but the cluster in this member's storage consists of ${names.join(", ")}: ` +
        `add ${others} to it, or correct the option or the storage`,
    );
  }

  /** Sends this member's state again, and forgets members that no longer respond. */
  #tick(): void {
    const { clock, raft } = this.#settings;
    if (clock.now() >= this.#invitedUntil) {
      this.#invitedUntil = Infinity;
      this.#bootstrap = this.#begin(new Map(), this.#bootstrap.own.record);
    }
    for (const [name, forgetAt] of this.#forgetAt) {
      if (clock.now() < forgetAt) continue;
      this.#forgetAt.delete(name);
      this.#bootstrap = forget(this.#bootstrap, name);
    }
    this.#sendToAll();
    this.#advance();
    if (this.#stage === "ended") return;
    this.#timer = clock.setTimer(raft.heartbeatIntervalMs, () => this.#tick());
  }

  #advance(): void {
    if (this.#stage !== "running") return;
    const { clock, random } = this.#settings;
    const step = nextStep(
      this.#bootstrap,
      () => randomId(random),
      (id) => this.#node.members.introductionOf(id)?.address,
    );
    switch (step.type) {
      case "record":
        if (clock.now() < this.#listensUntil)
          return this.#wait({ reason: "members", text: "an existing cluster may still call" });
        this.#stage = "recording";
        return this.#node.track(this.#record(step.record));
      case "bootstrap":
        this.stop();
        this.#followed = step.configuration.clusterUid;
        // A cluster from a backup has another uid than the record, so the other members wait until that cluster adds them.
        if (
          this.#backup !== undefined &&
          step.configuration.voters[0]?.id === this.#settings.raft.id
        )
          return this.#node.report({
            type: "bootstrapFrom",
            snapshot: (this.bootstrappedFrom = this.#backup),
          });
        return this.#node.report({ type: "bootstrap", configuration: step.configuration });
      case "wait":
        return this.#wait(step);
    }
  }

  async #record(record: BootstrapRecord): Promise<void> {
    refuseForeignState(this.#settings);
    await this.#settings.storage.recordBootstrap(record);
    if (this.#stage !== "recording") return;
    this.#stage = "running";
    this.#bootstrap = recorded(this.#bootstrap, record);
    this.#sendToAll();
    this.#advance();
  }

  #wait({ reason, text }: Pick<BootstrapStep & { type: "wait" }, "reason" | "text">): void {
    if (this.#bootstrap.isRepeatable) return void (this.obstacle = text);
    if (text === this.#waitingFor) return;
    this.#waitingFor = text;
    const { logger } = this.#settings;
    if (reason === "members") logger.info(`waits: ${text}`);
    else if (reason === "lists") logger.warn(`RAFT_WRONG_CLUSTER: ${text}`);
    else logger.warn(`waits: ${text}`);
  }

  /**
   * Asks the addresses in the option `join`, at intervals, which cluster must add this member. This member then connects to that cluster.
   * So the cluster learns the member's address, even if the address has changed since the addition began.
   */
  #askForCluster(): void {
    const { clock, raft } = this.#settings;
    const ask = async (): Promise<void> => {
      const text = await this.#clusterToJoin();
      if (this.#stage !== "running") return;
      this.#wait({ reason: "admission", text });
      const delayMs = JOIN_INTERVAL * raft.electionTimeoutMs;
      this.#timer = clock.setTimer(delayMs, () => this.#askForCluster());
    };
    this.#node.track(ask());
  }

  async #clusterToJoin(): Promise<string> {
    const { address, clock, join, name, raft, stateMachineName, transport } = this.#settings;
    const problems: string[] = [];
    let found: PeerIdentity | undefined;
    for (const target of join) {
      using deadline = new Scope(clock, this.#ended.signal).endAfter(2 * raft.electionTimeoutMs);
      try {
        const peer = await transport.identify(target, deadline.signal);
        const mismatch = otherStateMachine({ name, address, stateMachine: stateMachineName }, peer);
        if (mismatch !== undefined) {
          problems.push(mismatch.reason);
          continue;
        }
        // A member without a cluster may be added together with this one, and may have moved since.
        this.#node.onPeer(peer);
        if (peer.clusterUid === "") problems.push(`${peer.name} at ${target} has no cluster yet`);
        else found ??= peer;
      } catch (error) {
        problems.push(`${target} cannot be asked for its cluster: ${privateError(error)}`);
      }
    }
    return found === undefined
      ? problems.join(", ")
      : `add ${name} at ${address} to the cluster of ${found.name}`;
  }

  #sendToAll(): void {
    const self = nameOf(this.#settings.raft.id);
    const { addresses, heard } = this.#bootstrap;
    for (const name of addresses.keys()) if (name !== self) this.#send(name);
    for (const [name, { id }] of heard) if (name === self || !addresses.has(name)) this.#send(id);
  }

  #send(to: string): void {
    // Until the storage has answered, it is unknown which record is on the disk.
    if (this.#stage === "recording") return;
    const { raft, transport } = this.#settings;
    const state: BootstrapState = { ...this.#bootstrap.own, clusterUid: this.#clusterUid };
    transport.send({ type: "Bootstrap", from: raft.id, to, state });
  }
}

/** Throws `RAFT_CORRUPT` if the state belongs to another log. Call it if no other member can send a replacement. */
export function refuseForeignState({ stateMachine }: Pick<PartSettings, "stateMachine">): void {
  if (stateMachine.durable?.hasForeignState?.() !== true) return;
  const text = `the state on this disk belongs to another log, and may be the only copy of the data. Start with the log that belongs to it, in place of the present one. To go on without this state, move it away`;
  throw new RaftError("RAFT_CORRUPT", text);
}

// Lets a member without a leader find members that its log does not name, or names with an old address.
//
// The log alone is not enough. If n2 moves while n4 is added, n2 does not know n4, and n4 has the old address of n2. Both would wait for a
// leader that needs their votes. Dialling all addresses in the options all the time would also do, but these often name removed members
// for years, and other clusters reuse such addresses. So the member first asks who is there, and only while it has no leader.

/** The minimum time between two searches, and the maximum time for an answer, in election timeouts. */
const INTERVAL = 2;
const ANSWER_WITHIN = 4;

/** Searches the addresses in the options `members` and `join`. The option `discover` has a search of its own. */
export class Search implements Part {
  readonly moment = "before sending";
  readonly #settings: PartSettings;
  readonly #node: Host;
  /** The members that have answered and that the log lacks, by address. */
  readonly #found = new Map<string, Member>();
  #searchedAt = -Infinity;

  constructor(settings: PartSettings, node: Host) {
    this.#settings = settings;
    this.#node = node;
  }

  get idleUntil(): number {
    const { leadership, leaderContact, options } = this.#node.state;
    if (this.#found.size > 0) return BUSY;
    return leadership === undefined ? leaderContact + options.electionTimeoutMs : Infinity;
  }

  /** Without a leader, the election timer causes turns. */
  onTurn(): void {
    const { state } = this.#node;
    const { now, leader = "", leadership, leaderContact, options } = state;
    if (leadership !== undefined || now - leaderContact < options.electionTimeoutMs) {
      if (this.#found.size === 0 || !isInLog(state, leader)) return;
      this.#found.clear();
      return this.#node.setHints([]);
    }
    const isDue = now - this.#searchedAt >= INTERVAL * options.electionTimeoutMs;
    if (!isDue || clusterUidOf(state) === "") return;
    this.#searchedAt = now;
    const { address: own, addresses, join } = this.#settings;
    for (const each of [...addresses.values(), ...join])
      if (each !== own) void this.#ask(each, state);
  }

  async #ask(address: string, state: Readonly<RaftState>): Promise<void> {
    const { clock, raft, transport } = this.#settings;
    using deadline = new Scope(clock).endAfter(ANSWER_WITHIN * raft.electionTimeoutMs);
    const peer = await transport.identify(address, deadline.signal).catch(() => undefined);
    const self = introductionOf(state, this.#settings);
    if (peer?.clusterUid !== self.clusterUid || refusalOf(state, self, peer) !== undefined) return;
    this.#node.onPeer(peer);
    if (isInLog(state, peer.nodeId)) return;
    this.#found.set(address, { id: peer.nodeId, address });
    this.#node.setHints([...this.#found.values()]);
  }
}

function isInLog(state: Readonly<RaftState>, id: NodeId): boolean {
  return has(membersOf(configurationOf(state)), id);
}
