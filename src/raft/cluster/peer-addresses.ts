/**
 * The other members: their names and addresses, and which peers are refused. The core knows a member by its id, which is the name
 * and the start of the storage id. People and programs know it by its name.
 */

import { nameOf } from "../../core/bootstrap.ts";
import {
  activeConfiguration,
  configurationsSince,
  has,
  isRemoved,
  isVoter,
  membersOf,
  type Configurations,
} from "../../core/membership.ts";
import type { Obstacle } from "../../core/change.ts";
import { clusterUidOf, type Leadership, type RaftState } from "../../core/state.ts";
import type { PeerStatus } from "../../core/status.ts";
import type { Configuration, Member, MembershipChange, NodeId } from "../../core/types.ts";
import type { LeaderHint } from "../errors.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import type { Peer, PeerIdentity, PeerRefusal } from "../interfaces/transport.ts";
import { addressFrom, isLoopback, isWildcard } from "../util/address.ts";
import { BUSY } from "./sleep.ts";

/** See `PeerIdentity.revision`. */
const REVISION = 1;

/** Maximum number of members whose announcements are kept. */
const MAX_ANNOUNCED = 256;

/** Returns the id of the member `name` with this store. */
export function idOf(name: string, storageId: string): NodeId {
  return `${name}/${storageId.slice(0, 8)}`;
}

/** This member. */
type Self = Member & Pick<PeerIdentity, "formatVersion">;

/** The last introduction of a member. */
interface Announcement {
  readonly peer: PeerIdentity;
  /** The address of the member in the log at that time. `undefined` if the log did not contain the member. */
  readonly logged: string | undefined;
}

/**
 * The known addresses of all members. Addresses are only hints, so all of them are tried, in this order: the address that the member
 * announced last, the address in this member's options, and the address in the log.
 */
export class Members {
  /** Increases when the members or their addresses may have changed. */
  version = 0;
  /** When a member last announced another address or format version. */
  announcedAt: number = -Infinity;
  /** The members whose connection has ended. */
  readonly gone = new Set<NodeId>();
  readonly #self: Self;
  /** The addresses in the options, by name. */
  readonly #configured: ReadonlyMap<string, string>;
  readonly #announced = new Map<NodeId, Announcement>();
  /** The last address at which each member has answered; see `new-addresses.ts`. */
  readonly #reached = new Map<NodeId, string>();
  /** The introductions that this member has recorded. */
  readonly #introductions = new WeakSet<PeerIdentity>();
  readonly #electionTimeoutMs: number;
  /** The configurations whose members take part in decisions: the last committed one, and all later ones. */
  #current: Configurations = [];
  /** Earlier configurations. Members that are only in these have just been removed. */
  #former: Configurations = [];
  #forgetAt = Infinity;
  #isAnnounced = false;
  /** The instances that a search has found. Without the option `discover`, it is `undefined` while the log is empty. */
  #hints: readonly Member[] | undefined;
  #hasNewHints = false;
  /** Whether the last configuration lists this member. */
  #isListed = false;
  /** Whether a leader is sending this member the log from before its addition. The members in that log may have left long ago. */
  #isJoining = false;

  /** `configured`: the addresses in the options of this member, by name. */
  constructor(self: Self, configured: ReadonlyMap<string, string>, electionTimeoutMs: number) {
    this.#self = self;
    this.#configured = configured;
    this.#electionTimeoutMs = electionTimeoutMs;
  }

  /** Records the configurations after a turn. Returns whether `peers` may have changed since the last call. */
  onTurn(state: Readonly<RaftState>): boolean {
    const isChanged = this.#onConfigurations(state) || this.#isAnnounced || this.#hasNewHints;
    this.#hasNewHints = false;
    if (this.#isAnnounced) this.announcedAt = state.now;
    this.#isAnnounced = false;
    if (isChanged) this.version += 1;
    const wasJoining = this.#isJoining;
    this.#isJoining = !this.#isListed && state.now - state.leaderContact < this.#electionTimeoutMs;
    return isChanged || this.#isJoining !== wasJoining;
  }

  /** See `Sleeper`. A change of the members must be watched until it is committed, and a join until it has ended. */
  get idleUntil(): number {
    return this.#current.length > 1 || !this.#isListed ? BUSY : this.#forgetAt;
  }

  /** The members in the last configuration. */
  get #last(): readonly Member[] {
    return this.#current.slice(-1).flatMap(({ configuration }) => membersOf(configuration));
  }

  #onConfigurations({ configurations, commitIndex, now }: Readonly<RaftState>): boolean {
    const current = configurationsSince(configurations, commitIndex);
    const isSame =
      current.length === this.#current.length &&
      current.every((each, at) => each === this.#current[at]);
    if (isSame && now < this.#forgetAt) return false;
    this.#former = isSame ? [] : [...this.#former, ...this.#current];
    this.#forgetAt = isSame ? Infinity : now + this.#electionTimeoutMs;
    this.#current = current;
    this.#isListed = this.#last.some(({ id }) => id === this.#self.id);
    return true;
  }

  /**
   * Records the address and the format version that a peer has announced. Returns whether either has changed. `configuration` is the
   * current configuration.
   */
  announce(peer: PeerIdentity, configuration: Configuration): boolean {
    const { nodeId, address, formatVersion } = peer;
    const known = this.#announced.get(nodeId);
    this.gone.delete(nodeId);
    // A transport repeats the introduction of each open connection, but the peer may have moved since.
    if (known !== undefined && this.#introductions.has(peer)) return false;
    this.#introductions.add(peer);
    this.#announced.delete(nodeId);
    this.#announced.set(nodeId, { peer, logged: loggedAddress(nodeId, configuration) });
    if (this.#announced.size > MAX_ANNOUNCED) {
      const oldest = this.#announced.keys().find((id) => !has(membersOf(configuration), id));
      if (oldest !== undefined) this.#announced.delete(oldest);
    }
    if (known?.peer.address === address && known.peer.formatVersion === formatVersion) return false;
    this.#isAnnounced = true;
    return true;
  }

  /** Replaces the instances to connect to, in addition to the members. Returns whether they have changed. */
  setHints(instances: readonly Member[]): boolean {
    const [now, before] = [instances, this.#hints ?? []].map((all) =>
      all.map(({ id, address }) => id + address).join(),
    );
    this.#hasNewHints ||= now !== before;
    this.#hints = instances;
    return this.#hasNewHints;
  }

  /** Returns what a member has last said about itself, if anything. */
  introductionOf(id: NodeId): PeerIdentity | undefined {
    return this.#announced.get(id)?.peer;
  }

  /** Returns whether `id` is this member, or a member that has introduced itself. */
  isKnown(id: NodeId): boolean {
    return id === this.#self.id || this.#announced.has(id);
  }

  /** Returns whether `id` is this member, or a member that may still be connected to it. */
  isPresent(id: NodeId): boolean {
    return this.isKnown(id) && !this.gone.has(id);
  }

  /** Records that the connection of a member has ended. */
  onGone(id: NodeId, configuration: Configuration): void {
    const members = membersOf(configuration);
    for (const each of this.gone.add(id)) if (!has(members, each)) this.gone.delete(each);
  }

  /**
   * Returns the addresses that this leader writes to the log with the next change. A member gets its newest address only if this leader has
   * reached it there, because the one in the log may be all that the others have. `peers` is what the leader knows about the other members.
   */
  addresses(
    configuration: Configuration,
    peers: readonly PeerStatus[],
  ): ReadonlyMap<NodeId, string> {
    const members = membersOf(configuration);
    const newest = members.map(({ id, address }) =>
      id === this.#self.id
        ? this.#self.address
        : (this.#announced.has(id) && this.addressOf(id, configuration, peers)) || address,
    );
    // A loopback address works on its own host, and so proves nothing.
    const isOneHost = newest.every(isLocal);
    return new Map(
      members.map(({ id, address }, at) => {
        const next = newest[at] ?? address;
        const isReached = this.#reached.get(id) === next || members.length === 1;
        return [
          id,
          isReached && (isOneHost || !isLocal(next) || isLocal(address)) ? next : address,
        ];
      }),
    );
  }

  /** Returns the members, including this one, that claim another address than the log has, and that this member has not reached there yet. */
  get unreached(): readonly Member[] {
    return this.#last.flatMap(({ id, address: logged }) => {
      const address = (id === this.#self.id ? this.#self : this.introductionOf(id))?.address;
      const isKnown = address === logged || address === this.#reached.get(id);
      // Members of 0.4.0 can announce a wildcard.
      return address === undefined || isKnown || isWildcard(address) ? [] : { id, address };
    });
  }

  /** Records that a member has answered at this address. */
  onReached({ id, address }: Member): void {
    for (const each of this.#reached.set(id, address).keys())
      if (!has(this.#last, each)) this.#reached.delete(each);
  }

  /**
   * Returns the newest known address of a member, or `undefined` if none is known. An announced address counts if the member has
   * responded to this leader, or if the log still has the same address as at the time of the announcement. Otherwise, another leader
   * may have learned a newer one.
   */
  addressOf(
    id: NodeId,
    configuration: Configuration,
    peers: readonly PeerStatus[],
  ): string | undefined {
    const announced = this.#announced.get(id);
    const logged = loggedAddress(id, configuration);
    const responds = peers.some((peer) => peer.id === id && peer.lastContactMs !== undefined);
    return announced === undefined || responds || announced.logged === logged
      ? this.hint(id, configuration)?.address
      : logged;
  }

  /**
   * Returns the highest format version that this leader and all its followers support, which is the minimum of their versions. `undefined`
   * if a follower has not introduced itself yet, or has not responded since the time `heardSince`.
   */
  lowestFormatVersion(
    { progress }: Leadership,
    heardSince: number = -Infinity,
  ): number | undefined {
    const versions = [...progress.values()].map(({ id, heardAt }) =>
      heardAt < heardSince ? undefined : this.#announced.get(id)?.peer.formatVersion,
    );
    return versions.every((version) => version !== undefined)
      ? Math.min(this.#self.formatVersion, ...versions)
      : undefined;
  }

  /** Implements `LedCluster.formatVersion`. */
  formatVersionOfAll({ leadership, now, options }: Readonly<RaftState>): number | undefined {
    // A silent member may have been rolled back since it introduced itself. So each member must have responded recently, and after the last
    // upgrade of any member.
    const heardSince = Math.max(this.announcedAt, now - 2 * options.heartbeatIntervalMs);
    if (leadership === undefined || this.#isAnnounced) return undefined;
    return this.lowestFormatVersion(leadership, heardSince);
  }

  /**
   * Returns the members that this member stays connected to: the members in its log. If the log is empty, returns the members in the
   * options and the members that have introduced themselves. A removed member stays in the list for an election timeout, so that it learns
   * of its removal. During a disk replacement, the list includes the other member with the same name.
   */
  peers(): readonly Peer[] {
    const { id: self, address: here } = this.#self;
    const peers = new Map<string, string[]>();
    const add = (name: string, address: string | undefined): void => {
      const addresses = peers.getOrInsert(name, []);
      // This member may have taken over the address of another one, or of its own old disk.
      if (address !== undefined && address !== here && !addresses.includes(address))
        addresses.push(address);
    };
    // The last configuration comes first, because its addresses are the newest in the log.
    const logged = [...this.#former, ...this.#current]
      .toReversed()
      .flatMap(({ configuration }) => membersOf(configuration));
    const others = logged.filter(({ id }) => id !== self);
    for (const { id } of others) add(nameOf(id), this.#announced.get(id)?.peer.address);
    for (const { id } of others) add(nameOf(id), this.#configuredFor(id));
    for (const { id, address } of others) add(nameOf(id), address);
    for (const { id, address } of this.#hints ?? []) if (id !== self) add(nameOf(id), address);
    if (logged.length === 0 && this.#hints === undefined) {
      for (const [name, address] of this.#configured) if (name !== nameOf(self)) add(name, address);
      for (const [id, { peer }] of this.#announced) if (id !== self) add(nameOf(id), peer.address);
    }
    const last = this.#last;
    const needed = this.#isJoining ? [] : last;
    return [...peers].flatMap(([name, addresses]) => {
      if (addresses.length === 0) return [];
      const isOptional = last.length > 0 && !needed.some(({ id }) => nameOf(id) === name);
      return isOptional ? { name, addresses, isOptional } : { name, addresses };
    });
  }

  /**
   * Returns the name of the leader and its address, or `undefined` if no address is known. The leader is in contact with this member,
   * so the address that it has announced is its current one.
   */
  hint(id: NodeId | undefined, configuration: Configuration): LeaderHint | undefined {
    if (id === undefined) return undefined;
    const address =
      this.#announced.get(id)?.peer.address ??
      this.#configuredFor(id) ??
      loggedAddress(id, configuration);
    return address === undefined ? undefined : { id: nameOf(id), address };
  }

  /** Returns a member's address from the options. Returns `undefined` for another member that has this member's name. */
  #configuredFor(id: NodeId): string | undefined {
    const name = nameOf(id);
    const isNamesake = name === nameOf(this.#self.id) && id !== this.#self.id;
    return isNamesake ? undefined : this.#configured.get(name);
  }

  /** Describes the members of a configuration for users. `peers` is what the leader knows about the others. */
  list(
    configuration: Configuration,
    peers: readonly PeerStatus[],
    reportsOf?: (
      id: NodeId,
    ) => Pick<MemberStatus, "space" | "clockOffsetMs" | "zone" | "isLeaving">,
  ): readonly MemberStatus[] {
    return membersOf(configuration).map(({ id, address }) => {
      const peer = peers.find((each) => each.id === id);
      return {
        id: nameOf(id),
        storageId: id.slice(nameOf(id).length + 1),
        address: this.addressOf(id, configuration, peers) ?? address,
        learner: !isVoter(configuration, id),
        entriesBehind: peer?.entriesBehind,
        lastContactMs: peer?.lastContactMs,
        stalled: peer?.stalled ?? false,
        ...reportsOf?.(id),
      };
    });
  }
}

/** Describes a membership change for an operator, for example `add n4, remove n3`. */
export function describeChange({ add, remove }: MembershipChange): string {
  if (add.length + remove.length === 0) return "update the addresses";
  return [
    ...add.map(
      ({ member, learner }) => `add ${nameOf(member.id)}${learner ? " as a learner" : ""}`,
    ),
    ...remove.map((id) => `remove ${nameOf(id)}`),
  ].join(", ");
}

/** Explains to an operator why a membership change does not go on. */
export function describeObstacle(obstacle: Obstacle): string {
  switch (obstacle.type) {
    case "commit":
      return `a majority has not stored entry ${obstacle.index} yet`;
    case "catch-up":
      return `${namesOf(obstacle.members)} must first receive the log`;
    case "silence":
      return `too few of the new voters respond: start ${namesOf(obstacle.members)}`;
    case "transfer":
      return "the leadership is being transferred";
  }
}

/** Returns the introduction of a member for its peers. */
export function introductionOf(
  state: Readonly<RaftState>,
  self: Pick<PeerIdentity, "name" | "address" | "formatVersion"> & { stateMachineName: string },
): PeerIdentity {
  const { name, address, formatVersion, stateMachineName } = self;
  return {
    name,
    nodeId: state.options.id,
    clusterUid: clusterUidOf(state),
    address,
    formatVersion,
    stateMachine: stateMachineName,
    revision: REVISION,
  };
}

/** Returns a refusal if the two members run different state machines, because they cannot belong to the same cluster. */
export function otherStateMachine(
  self: Pick<PeerIdentity, "name" | "address" | "stateMachine">,
  { name, address, stateMachine }: PeerIdentity,
): PeerRefusal | undefined {
  if (stateMachine === self.stateMachine) return undefined;
  const reason =
    `${self.name} at ${self.address} runs the state machine "${self.stateMachine}", but ${name} at ${address} runs ` +
    `"${stateMachine}": correct the address or the program of one of them`;
  return { code: "RAFT_WRONG_CLUSTER", reason };
}

/**
 * Returns the reason why the member `self` refuses a peer, or `undefined` if it accepts the peer. It accepts all peers of its
 * cluster, even unknown ones, because its own configuration may be old. It also accepts members without a cluster, which
 * ask whether there is one. A member without a cluster accepts all peers with its state machine, because any of them may admit it.
 */
export function refusalOf(
  { configurations, commitIndex }: Pick<RaftState, "configurations" | "commitIndex">,
  self: Pick<PeerIdentity, "name" | "nodeId" | "address" | "stateMachine">,
  peer: PeerIdentity,
): PeerRefusal | undefined {
  const mismatch = otherStateMachine(self, peer);
  if (mismatch !== undefined) return mismatch;
  const isKnown = configurations.some(({ configuration }) =>
    has(membersOf(configuration), peer.nodeId),
  );
  // While one disk replaces the other, both members have the same name.
  const isOtherDisk = peer.nodeId !== self.nodeId && (peer.clusterUid !== "" || isKnown);
  if (peer.name === self.name && !isOtherDisk) {
    const reason = `the members at ${self.address} and ${peer.address} are both called ${self.name}`;
    return { code: "RAFT_WRONG_NODE", reason };
  }
  const { clusterUid } = activeConfiguration(configurations);
  if (clusterUid === "") return undefined;
  if (peer.clusterUid !== "" && peer.clusterUid !== clusterUid) {
    const reason =
      `${self.name} at ${self.address} and ${peer.name} at ${peer.address} belong to different clusters ` +
      `(${clusterUid} and ${peer.clusterUid}): correct the address or the data folder of one of them`;
    return { code: "RAFT_WRONG_CLUSTER", reason };
  }
  if (!isRemoved(configurations, commitIndex, peer.nodeId)) return undefined;
  return { code: "RAFT_REMOVED", reason: `${peer.name} was removed from the cluster` };
}

function isLocal(address: string): boolean {
  return isLoopback(addressFrom(address)?.host ?? "");
}

function loggedAddress(id: NodeId, configuration: Configuration): string | undefined {
  return membersOf(configuration).find((member) => member.id === id)?.address;
}

function namesOf(ids: readonly NodeId[]): string {
  return ids.map(nameOf).join(", ");
}
