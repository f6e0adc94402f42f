/** The transport interface: messages between members, and connections of clients to members. */

import type { BootstrapState } from "../../core/bootstrap.ts";
import type { Message } from "../../core/message.ts";
import type { LogIndex, Member, NodeId, SnapshotMeta, Term } from "../../core/types.ts";
import type { Clock } from "./clock.ts";
import type { Logger } from "./logger.ts";
import type { SpaceLevel } from "./storage.ts";
import type { Checksum, Verification } from "./verification.ts";

/** Part of a snapshot for a follower (InstallSnapshot, figure 13). The node handles it without the core. */
export interface SnapshotChunk {
  readonly type: "SnapshotChunk";
  readonly from: NodeId;
  readonly to: NodeId;
  /** The leader's term. */
  readonly term: Term;
  readonly snapshot: SnapshotMeta;
  /** Position of this chunk in the snapshot, from 0. */
  readonly chunk: number;
  /** Whether this is the last chunk. */
  readonly done: boolean;
  /** The bytes of this chunk, at most `MAX_CHUNK_BYTES`. */
  readonly data: Uint8Array;
  /** The size of all chunks, if they hold the files of a database. */
  readonly fileBytes?: number | undefined;
  /** The estimated size of all chunks, if they hold no files and the sender has an estimate. */
  readonly expectedBytes?: number | undefined;
}

/**
 * Asks for the next chunk of a snapshot, and confirms all chunks before it. `next` is 0 if the follower has lost the earlier chunks or does
 * not need the snapshot. The transfer then stops.
 */
export interface SnapshotChunkResponse {
  readonly type: "SnapshotChunkResponse";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
  readonly snapshotId: string;
  readonly next: number;
  /** Set if the follower cannot use the files of a database. It is the name of the damaged file, or `""` for other reasons. */
  readonly refusedFile?: string | undefined;
}

/** Asks another member for a copy of its state, because the sender has lost its own state. The answer is a snapshot, sent in chunks. */
export interface StateRequest {
  readonly type: "StateRequest";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
  /** Minimum log index of the state. */
  readonly minIndex: LogIndex;
  /** Set if the sender still has a state, which it wants to replace. A member whose own state is damaged then sends nothing. */
  readonly hasState?: boolean | undefined;
}

/** Like `StateRequest`, but even a quarantined member answers, because an operator has chosen that member's state. */
export interface RepairRequest extends Omit<StateRequest, "type"> {
  readonly type: "RepairRequest";
}

/** The messages with which a state is sent to another member. */
export type SnapshotMessage = SnapshotChunk | SnapshotChunkResponse | StateRequest | RepairRequest;

/** Tells the leader how much space the sender has on its disk. */
export interface SpaceReport {
  readonly type: "SpaceReport";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
  readonly level: SpaceLevel;
  /** Maximum total size in bytes of the commands after `lastApplied` that the sender has disk space for, whatever those commands do. */
  readonly windowBytes: number;
  readonly lastApplied: LogIndex;
  /** Whether the disk of the sender was recently too full for a snapshot. If so, the leader sends no snapshot. */
  readonly refusesSnapshots: boolean;
}

/** Carries a text from the state machine of a member to that of the leader, or back. The node does not read it. */
export interface Announcement {
  readonly type: "Announcement" | "AnnouncementResponse";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly text: string;
}

/** Asks a member for the time of its wall clock. */
export interface ClockQuestion {
  readonly type: "ClockQuestion";
  readonly from: NodeId;
  readonly to: NodeId;
  /** The time of the sender's monotonic clock in milliseconds. */
  readonly askedAt: number;
}

/** Answers a `ClockQuestion`, and repeats its `askedAt`. */
export interface ClockReport extends Omit<ClockQuestion, "type"> {
  readonly type: "ClockReport";
  /** The time of the sender's wall clock, in milliseconds since 1970. */
  readonly wallTime: number;
}

/**
 * Carries the state of a member while a cluster is being bootstrapped (see `core/bootstrap.ts`). It serves as both request and answer. Only in
 * this message can `to` be a name without a storage id, because the members do not know each other's storage ids yet.
 */
export interface BootstrapMessage {
  readonly type: "Bootstrap";
  readonly from: NodeId;
  readonly to: string;
  readonly state: BootstrapState;
}

/**
 * Says where the instances of a cluster are: a `host:port` whose name has the addresses of all instances, a list of such addresses, or a
 * function that returns the addresses. The function is called once a second while there is no leader, and has two seconds to answer.
 */
export type Discover =
  | string
  | readonly string[]
  | ((signal: AbortSignal) => readonly string[] | Promise<readonly string[]>);

/** Tells the leader about an instance with the option `discover`. If the leader does not list the sender, it adds it as a learner. */
export interface Presence {
  readonly type: "Presence";
  readonly from: NodeId;
  readonly to: NodeId;
  /** The option `zone` of the sender, or `""`. */
  readonly zone: string;
  /** Time in milliseconds since the sender has started. */
  readonly uptimeMs: number;
  /** Time in milliseconds since the sender has begun to leave. `undefined` if it stays. */
  readonly leavingMs?: number | undefined;
  /** The option `ephemeralDisk` of the sender. */
  readonly isEphemeral: boolean;
}

/**
 * The leader's advice to an instance that is leaving. `"wait"`: the leader is replacing it. `"stop"`: it has no successor, but a majority stays.
 * `"linger"`: it has no successor, and the cluster needs its vote. `"last"`: the leader knows no instance that stays.
 */
export type LeavingAdvice = "wait" | "stop" | "linger" | "last";

/** Answers the `Presence` of an instance that is leaving. */
interface PresenceResponse {
  readonly type: "PresenceResponse";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly advice: LeavingAdvice;
}

/** Asks an instance with the option `discover` to bootstrap a cluster with these members, because an operator has asked the sender for it. */
interface Invitation {
  readonly type: "Invitation";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly members: readonly Member[];
}

/** The messages of instances with the option `discover`. */
export type DiscoveryMessage = Presence | PresenceResponse | Invitation;

/** Asks a member for the checksum of its state at a log index. The leader repeats the request until it gets the result. */
export interface ChecksumRequest {
  readonly type: "ChecksumRequest";
  readonly from: NodeId;
  readonly to: NodeId;
  /** The term of the leader. Together with `number`, which counts the checks from 1, it identifies the check. */
  readonly term: Term;
  readonly number: number;
  readonly index: LogIndex;
  /** Whether a caller of `verify` waits for the result. The member then spends more of its time on the checksum. */
  readonly isAwaited?: boolean | undefined;
}

/**
 * Answers a `ChecksumRequest`. `checksum` or `problem` is set once the computation has ended. A report with `number` 0 asks for a new
 * check.
 */
export interface ChecksumReport extends Omit<ChecksumRequest, "type" | "index" | "isAwaited"> {
  readonly type: "ChecksumReport";
  /** A counter that increases while the member computes the checksum. */
  readonly progress: number;
  readonly checksum?: Checksum | undefined;
  readonly problem?: string | undefined;
  readonly cost?: CheckCost | undefined;
}

/** Tells a member the result of the last check. */
export interface VerdictMessage {
  readonly type: "Verdict";
  readonly from: NodeId;
  readonly to: NodeId;
  readonly verification: Verification;
  readonly cost?: CheckCost | undefined;
}

/** Time in milliseconds for which a checksum has blocked commands, and its processor time. Only 0.4.0 sends it, and nothing reads it. */
type CheckCost = Readonly<Record<"heldMs" | "workedMs", number>>;

/** The messages with which members compare their states. */
export type VerificationMessage = ChecksumRequest | ChecksumReport | VerdictMessage;

/** Any message between members: Raft messages of the core, and messages about snapshots, disk space, clocks, verification, discovery and bootstrap. */
export type PeerMessage =
  | Message
  | SnapshotMessage
  | SpaceReport
  | Announcement
  | ClockQuestion
  | ClockReport
  | VerificationMessage
  | DiscoveryMessage
  | BootstrapMessage;

/** The data with which a member introduces itself when a connection is opened. */
export interface PeerIdentity {
  /** The name that people use, for example `n1`. A TLS certificate of a member contains it. */
  readonly name: string;
  /** The member's name and the start of its storage id, for example `n1/6f2a91c0`. The id changes when the member gets a new disk. */
  readonly nodeId: NodeId;
  /** The cluster that the member belongs to, or `""` if it belongs to none yet. */
  readonly clusterUid: string;
  /** The address at which the member can be reached, according to itself. */
  readonly address: string;
  /** The highest format version that the member's state machine supports, at least 1. */
  readonly formatVersion: number;
  /** The name of the member's state machine. */
  readonly stateMachine: string;
  /** The protocol revision, which a later version raises to say that it understands further messages. Default 1. */
  readonly revision?: number | undefined;
}

/** A member to which the transport keeps a connection. */
export interface Peer {
  /** The name without a storage id. It is unique in the list. */
  readonly name: string;
  /** One or more addresses in the form `host:port`. The transport tries them in turn, starting with the first. */
  readonly addresses: readonly string[];
  /** True if the peer may not belong to the cluster, so that a missing connection is no reason for a warning. */
  readonly isOptional?: boolean;
}

/** The other side of a connection, according to its certificate or its key. */
export interface Caller {
  readonly name: string;
  /**
   * The caller's permissions. A `"member"` may do everything, including sending Raft messages. An `"operator"` may use the state machine, change
   * the members and take backups. An `"application"` may only use the state machine.
   */
  readonly role: "member" | "operator" | "application";
}

/** One end of a connection between a client and a member. Frames arrive complete and in order. */
export interface Connection {
  /** Address of the other side, for logs. */
  readonly remote: string;
  /**
   * The identity of the other side. Without authentication, `name` is the `remote` address and `role` is `"member"`, which may do
   * everything.
   */
  readonly caller: Caller;
  /** The `relayTo` argument that the client has passed to `ClientLink.connect`. Only set on the member's side. */
  readonly relayTo?: string | undefined;
  /**
   * Number of bytes that were passed to `send` but are still buffered. If this number grows large, wait for `onDrained` before sending
   * more.
   */
  readonly bufferedBytes: number;
  /** Sends a frame, which must not be changed afterwards. Never throws or blocks, and has no effect after `close`. */
  send(frame: Uint8Array): void;
  /**
   * Pauses or resumes receiving frames. During a pause, the other side has to wait. If a connection omits this method, a relay buffers the
   * frames that a slow client has not read.
   */
  setPaused?(isPaused: boolean): void;
  /**
   * Closes the connection. Buffered frames are still transmitted if that is possible without waiting. `onClose` is called on this side too.
   * Idempotent.
   */
  close(): void;
}

/** The callbacks of one end of a connection. */
export interface ConnectionHandler {
  /**
   * Called while connecting, each time the other side has completed a step, and afterwards each time a part of a large frame has
   * arrived. The caller can then extend its timeout.
   */
  onProgress?(): void;
  /** Called for each received frame, which the handler may keep. An exception closes the connection. */
  onFrame(frame: Uint8Array): void;
  /** Called whenever `bufferedBytes` has dropped to 0, even if the frame was transmitted immediately. Never called during `send`. */
  onDrained?(): void;
  /** Called exactly once, when the connection has ended. */
  onClose(error: Error | undefined): void;
}

/** Connects clients to members. Replaceable like the transport, so that the simulator can run the real client. */
export interface ClientLink {
  /**
   * Connects to the member at `address`. Rejects with `RAFT_CONNECTION_LOST` if the connection fails, and with `RAFT_ABORTED` if `signal`
   * aborts. Rejects with `RAFT_OVERLOADED` if the member has no room for the client now. If the refusal is permanent, rejects with
   * `RAFT_HANDSHAKE_REFUSED` or a more specific code.
   *
   * `relayTo` asks the member to relay the connection; the link only transmits this string. A plain name is a leader that the client cannot
   * reach, and the member relays only if it follows that leader. `member/NAME` selects a member, whether it leads or not. A member that
   * cannot relay serves the client itself. A client that passes `relayTo` must not send anything before it has received a frame.
   */
  connect(
    address: string,
    handler: ConnectionHandler,
    signal: AbortSignal,
    relayTo?: string,
  ): Promise<Connection>;
  /** Tells the link that the client may need `address` after a failure, so that it can look up the host name now. Must not throw. */
  prepare?(address: string): void;
  /** Closes all connections of this link. */
  close(): Promise<void>;
}

/** The callbacks through which a transport reports to its node. */
export interface TransportHandler {
  /** Called for each received message. Must not throw. */
  onMessage(message: PeerMessage): void;
  /**
   * Called each time a part of a message from the member `from` has arrived, but not its end. A transport must call it if a message can
   * take longer than three election timeouts. Otherwise the leader considers the member stalled, and may step down.
   */
  onProgress?(from: NodeId): void;
  /**
   * Called when the process of the member `id` has probably ended: its connection has closed, and a new one was refused. If it was the
   * leader, the others elect a new one without waiting for their election timeout. The report may be repeated, and may be wrong: safety
   * does not depend on it. A transport need not notice a host that dies silently.
   */
  onPeerGone?(id: NodeId): void;
  /** Returns this member's current identity, which the transport sends in each handshake. */
  introduce(): PeerIdentity;
  /**
   * Decides whether a peer may talk to this member. Returns `undefined` to admit the peer, or the reason for refusing it. The transport
   * calls this method for each new connection before it delivers a message, and closes the connection after a refusal. The transport
   * repeats the call every few seconds, because the peer may have been removed meanwhile. Such a peer learns the reason when it reconnects.
   */
  admitPeer(peer: PeerIdentity): PeerRefusal | undefined;
  /** Called when a peer refuses this member, and again only if the reason changes. The transport keeps trying to connect. */
  onRefused(peer: string, refusal: PeerRefusal): void;
  /** Called when a client has connected. Returns the handler of the connection, or `undefined` to refuse clients. */
  onClient(connection: Connection): ConnectionHandler | undefined;
}

/** The reason why a member refuses a peer or a client. */
export interface PeerRefusal {
  readonly code:
    | "RAFT_WRONG_CLUSTER"
    | "RAFT_WRONG_NODE"
    | "RAFT_HANDSHAKE_REFUSED"
    /** The peer was removed from the cluster. */
    | "RAFT_REMOVED"
    /** Another process with the id of the peer is running, so one of them has a copy of the data. The peer stops. */
    | "RAFT_COPIED_DATA"
    /** The member has its maximum number of clients. The client may try again later. */
    | "RAFT_OVERLOADED";
  readonly reason: string;
}

/** The data and services that a node passes to its transport. The id is known once the storage is open. */
export interface TransportContext {
  /** The name of the cluster. Members and clients that expect another name are refused. */
  readonly clusterName: string;
  readonly name: string;
  readonly nodeId: NodeId;
  /** The address of this member. The transport listens here, unless its own options say otherwise. */
  readonly address: string;
  readonly clock: Clock;
  /** Returns a number from 0 to below 1. */
  readonly random: () => number;
  readonly logger: Logger;
}

/**
 * Carries messages between the members of a cluster, without guaranteed delivery, and accepts connections of clients on the
 * same port.
 *
 * A transport may lose, delay, duplicate and reorder messages; the core tolerates all of that. It must not change or invent
 * messages, and must deliver them only to the member in `to`. It must also validate what it delivers: every field has the
 * right type and range, as checked by `decodeMessage` of `quorate/raft`, and `from` is the member that was
 * authenticated for the connection.
 */
export interface Transport {
  /**
   * Time in milliseconds within which running peers connect to a member that has just started. An empty member waits this long before it
   * bootstraps a cluster, so that the members of an existing one can object. The node reads it after `start`. Default 0.
   */
  readonly redialMs?: number;
  /**
   * Starts listening. Rejects with `RAFT_ADDRESS_IN_USE` if the address is taken. A failed call must leave nothing open. The node does not
   * call `close` after a failure, because another node may be using this transport.
   */
  start(context: TransportContext, handler: TransportHandler): Promise<void>;
  /**
   * Replaces the list of peers: connects to new ones, disconnects those that are no longer in it, and uses changed addresses for the next
   * attempt to connect. The list never contains this member, but it can contain a member with the same name and another storage id.
   */
  setPeers(peers: readonly Peer[]): void;
  /**
   * Sends a message. Never throws or blocks: a message that cannot be queued is lost, as on any network, and so is a message
   * to this member itself.
   *
   * The message reaches only the member with the id in `to`, never a member with the same name and another storage id. If `to` is only a
   * name, the message reaches the listed peer with that name.
   *
   * Must be able to carry 8 MiB of entries in one message, whatever their number, or 128 KiB of a snapshot. Must also reach a peer that is
   * not in the list if that peer has connected to this member: the peer may be part of a configuration that this member has not received
   * yet, and the peer needs responses before it can send that configuration.
   */
  send(message: PeerMessage): void;
  /**
   * Asks the member at `address` who it is, without admitting it. Rejects with `RAFT_CONNECTION_LOST` if no member answers, with
   * the code of a refusal, with `RAFT_ABORTED`, or with `RAFT_STOPPED` if this transport is not running. With `isExact`, it must
   * try no other way to that member, such as the address from which the member has connected.
   */
  identify(address: string, signal: AbortSignal, isExact?: boolean): Promise<PeerIdentity>;
  /**
   * Returns all addresses for which a `host:port` stands, for the option `discover`. Rejects if it knows none. Without this method, an
   * address stands only for itself.
   */
  resolve?(address: string): Promise<readonly string[]>;
  /**
   * Connects to the peer `name` on behalf of a client of this member. The peer gets the connection through `onClient`, with the `caller` of
   * `client` and without `relayTo`. It must accept such a connection only from a member. Rejects like `ClientLink.connect`.
   */
  relay(
    client: Connection,
    name: string,
    handler: ConnectionHandler,
    signal: AbortSignal,
  ): Promise<Connection>;
  /** Stops listening and closes all connections. After this call, no message is delivered. Idempotent. */
  close(): Promise<void>;
}
