/** Helpers for the cases of the transport conformance suite: members and clients that record their events. */

import assert from "node:assert/strict";
import type { BootstrapState } from "../../core/bootstrap.ts";
import type { Heartbeat } from "../../core/message.ts";
import type { Clock } from "../interfaces/clock.ts";
import { silentLogger } from "../util/logging.ts";
import type {
  ClientLink,
  Connection,
  ConnectionHandler,
  BootstrapMessage,
  Peer,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
  Transport,
} from "../interfaces/transport.ts";
import { CONFIGURATION, command, EVERY_BYTE, reconfiguration, snapshotAt } from "./cases.ts";

/** Creates the transports and client links for one test case. They must share a network that no other test case uses. */
export interface TransportFixture {
  /** The clock that the transports get. It must advance by itself. */
  readonly clock: Clock;
  /**
   * Returns a new transport for the member `name`. The test case starts it. If `address` is given, the transport must listen there; another
   * transport has used that address before. Otherwise it must listen on a free address. The suite uses the names n1, n2 and n3, so
   * certificates must contain these names.
   */
  transport(name: string, address?: string): Transport;
  /** Returns the address on which a started transport listens. */
  addressOf(transport: Transport): string;
  /** Returns a new client link. */
  clientLink(): ClientLink;
}

/** Maximum time to wait for an event. */
const TIMEOUT_MS = 10_000;

/** Interval at which a condition is checked. */
const POLL_MS = 1;

/** Time after which a message is sent again if it has not arrived. */
const RESEND_MS = 5;
const LARGE_RESEND_MS = 2000;

/** A member with a transport under test. Records its events. */
export class Node {
  readonly name: string;
  /** The name and the store, for example `n1/a`. */
  readonly id: string;
  readonly transport: Transport;
  readonly received: PeerMessage[] = [];
  readonly refusals: { readonly peer: string; readonly refusal: PeerRefusal }[] = [];
  /** The ids of the peers that were reported as gone. */
  readonly gone: string[] = [];
  readonly clients: Client[] = [];
  servesClients = true;
  admit: (peer: PeerIdentity) => PeerRefusal | undefined = () => undefined;
  onFrame: (client: Client, frame: Uint8Array) => void = (client, frame) => client.send(frame);
  readonly #harness: TransportFixture;

  constructor(harness: TransportFixture, id: string, address?: string) {
    this.#harness = harness;
    this.id = id;
    this.name = id.slice(0, id.indexOf("/"));
    this.transport = harness.transport(this.name, address);
  }

  get address(): string {
    return this.#harness.addressOf(this.transport);
  }

  /** The identity that the member sends to others. */
  get identity(): PeerIdentity {
    const { id: nodeId, name, address } = this;
    return {
      name,
      nodeId,
      clusterUid: `uid of ${name}`,
      address,
      formatVersion: 7,
      revision: 5,
      stateMachine: "counter",
    };
  }

  start(clusterName = "cluster"): Promise<void> {
    return this.transport.start(
      {
        clusterName,
        name: this.name,
        nodeId: this.id,
        address: "127.0.0.1:0",
        clock: this.#harness.clock,
        random: () => 0.5,
        logger: silentLogger,
      },
      {
        onMessage: (message) => void this.received.push(message),
        onPeerGone: (id) => void this.gone.push(id),
        introduce: () => this.identity,
        admitPeer: (peer) => this.admit(peer),
        onRefused: (peer, refusal) => void this.refusals.push({ peer, refusal }),
        onClient: (connection) => {
          if (!this.servesClients) return undefined;
          const client = new Client((frame) => this.onFrame(client, frame));
          client.connection = connection;
          this.clients.push(client);
          return client;
        },
      },
    );
  }

  /** Sets the list of peers to these members, each with its address. It leaves out this member, as a node does. */
  setPeers(...peers: readonly Node[]): void {
    const others = peers.filter((peer) => peer !== this);
    this.transport.setPeers(others.map((peer) => peerAt(peer.name, peer.address)));
  }
}

export function peerAt(name: string, ...addresses: readonly string[]): Peer {
  return { name, addresses };
}

/** One side of a client connection. Records its events. */
export class Client implements ConnectionHandler {
  connection: Connection | undefined;
  /** The received frames. They are not copied, because a handler may keep them. */
  readonly frames: Uint8Array[] = [];
  /** Number of calls of `onClose`. */
  ends = 0;
  /** The value of `bufferedBytes` at each call of `onDrained`. */
  readonly drained: number[] = [];
  /** Whether `onDrained` was called during `send`. */
  isDrainedDuringSend = false;
  readonly #react: (frame: Uint8Array) => void;

  constructor(react: (frame: Uint8Array) => void = () => undefined) {
    this.#react = react;
  }

  send(frame: Uint8Array): void {
    const before = this.drained.length;
    this.connection?.send(frame);
    this.isDrainedDuringSend ||= this.drained.length > before;
  }

  onFrame(frame: Uint8Array): void {
    this.frames.push(frame);
    this.#react(frame);
  }

  onDrained(): void {
    this.drained.push(this.connection?.bufferedBytes ?? 0);
  }

  onClose(): void {
    this.ends += 1;
  }
}

/** Everything that one case has opened, with helpers to open more and to wait for events. */
export class World {
  readonly harness: TransportFixture;
  readonly #opened: { close(): Promise<void> }[] = [];

  constructor(harness: TransportFixture) {
    this.harness = harness;
  }

  /** Creates the member with this id, for example `n1/a`. */
  node(id: string, address?: string): Node {
    const node = new Node(this.harness, id, address);
    this.#opened.unshift(node.transport);
    return node;
  }

  /** Starts n1, n2 and n3, which have empty lists of peers. */
  async strangers(): Promise<readonly [Node, Node, Node]> {
    const nodes = [this.node("n1/a"), this.node("n2/a"), this.node("n3/a")] as const;
    for (const node of nodes) await node.start();
    return nodes;
  }

  /** Starts n1, n2 and n3, which have each other in their lists of peers. */
  async cluster(): Promise<readonly [Node, Node, Node]> {
    const nodes = await this.strangers();
    for (const node of nodes) node.setPeers(...nodes);
    return nodes;
  }

  link(): ClientLink {
    const link = this.harness.clientLink();
    this.#opened.unshift(link);
    return link;
  }

  /**
   * Connects a client to the member, which sends each frame back. Returns both sides of the connection when the first frame
   * has returned.
   */
  async connect(
    node: Node,
    link: ClientLink = this.link(),
  ): Promise<readonly [client: Client, server: Client]> {
    const client = new Client();
    client.connection = await link.connect(node.address, client, new AbortController().signal);
    client.send(Buffer.from("hello"));
    await this.until("the echo", () => client.frames.length === 1);
    const server = node.clients.at(-1);
    assert(server !== undefined);
    return [client, server];
  }

  /**
   * Polls `look` until its result is neither false nor `undefined`, and resolves with that result. Meanwhile calls `again` every `everyMs`.
   * Rejects after `TIMEOUT_MS`.
   */
  async until<Found>(
    what: string,
    look: () => Found | false | undefined,
    again: () => void = () => undefined,
    everyMs: number = RESEND_MS,
  ): Promise<Found> {
    const { clock } = this.harness;
    const deadline = clock.now() + TIMEOUT_MS;
    for (let next = clock.now(); ;) {
      const found = look();
      if (found !== undefined && found !== false) return found;
      assert(clock.now() <= deadline, `timed out while waiting for ${what}`);
      if (clock.now() >= next) {
        again();
        next = clock.now() + everyMs;
      }
      await new Promise<void>((resolve) => clock.setTimer(POLL_MS, resolve));
    }
  }

  /** Sends a message repeatedly until a message with the same type and term has arrived. Returns the received message. */
  deliver(
    from: Node,
    to: Node,
    message: PeerMessage,
    everyMs: number = RESEND_MS,
  ): Promise<PeerMessage> {
    const before = to.received.length;
    return this.until(
      `${message.type} from ${from.id} to ${to.id}`,
      () => to.received.slice(before).find((one) => isAlike(one, message)),
      () => from.transport.send(message),
      everyMs,
    );
  }

  /** Like `deliver`, for large messages: first waits for a connection, and then sends the message again only rarely. */
  async deliverLarge(from: Node, to: Node, message: PeerMessage): Promise<PeerMessage> {
    await this.deliver(from, to, heartbeat(from.id, to.id));
    return this.deliver(from, to, message, LARGE_RESEND_MS);
  }

  async close(): Promise<void> {
    for (const each of this.#opened) await each.close();
  }
}

function isAlike(one: PeerMessage, other: PeerMessage): boolean {
  if (!("term" in one && "term" in other)) return one.type === other.type;
  return one.type === other.type && one.term === other.term;
}

export function heartbeat(from: string, to: string, round = 1): Heartbeat {
  return { type: "Heartbeat", from, to, term: 1, leaderCommit: 0, promise: false, round, time: 0 };
}

/** Returns messages of every type, with every value of their flags, and with integers of more than 32 bits. */
export function messagesOfEveryType(from: string, to: string): readonly PeerMessage[] {
  const large = 2 ** 40;
  const base = { from, to, term: 0 };
  const none = { term: 0, index: 0 };
  const prevLog = { term: 2, index: large };
  const snapshot = {
    ...snapshotAt(large, 2),
    configuration: { index: 4, configuration: CONFIGURATION },
  };
  const entries = [
    command(large + 1, 2, EVERY_BYTE),
    { kind: "no-op", index: large + 2, term: 3, time: 20 * large, encoded: undefined } as const,
    reconfiguration(large + 3, 3, {}),
  ];
  const bytes = { snapshot, chunk: 1, data: EVERY_BYTE };
  const health = { promiseMs: 200, busy: true, ineligible: true, lastApplied: 7 };
  const messages: readonly Exclude<PeerMessage, BootstrapMessage>[] = [
    { type: "PreVote", ...base, lastLog: prevLog },
    { type: "PreVoteResponse", ...base, voteGranted: true },
    { type: "PreVoteResponse", ...base, voteGranted: false },
    { type: "RequestVote", ...base, lastLog: none, leadershipTransfer: true },
    { type: "RequestVote", ...base, lastLog: prevLog, leadershipTransfer: false },
    { type: "RequestVoteResponse", ...base, voteGranted: true },
    { type: "RequestVoteResponse", ...base, voteGranted: false },
    { type: "AppendEntries", ...base, prevLog, leaderCommit: large, entries },
    { type: "AppendEntries", ...base, prevLog: none, leaderCommit: 0, entries: [] },
    { type: "AppendEntriesResponse", ...base, success: true, matchIndex: large },
    { type: "AppendEntriesResponse", ...base, success: false, prevLogIndex: large, hint: prevLog },
    { type: "Heartbeat", ...base, leaderCommit: 4, promise: true, round: large, time: 3 * large },
    { type: "HeartbeatResponse", ...base, round: Number.MAX_SAFE_INTEGER, ...health },
    { type: "InstallSnapshot", ...base, snapshot },
    { type: "InstallSnapshotResponse", ...base, matchIndex: large },
    { type: "TimeoutNow", ...base },
    { type: "ReadIndex", ...base, request: large, lease: true },
    { type: "ReadIndexResponse", ...base, request: large, index: 4, leaderCommit: 3 },
    { type: "ReadLeaseRequest", ...base, run: 7, askedAt: large },
    { type: "ReadLeaseGrant", ...base, run: 7, askedAt: large, durationMs: 180 },
    { type: "SnapshotChunk", ...base, ...bytes, done: false },
    { type: "SnapshotChunk", ...base, ...bytes, done: true },
    { type: "SnapshotChunkResponse", ...base, snapshotId: "snapshot", next: 2 },
    { type: "StateRequest", ...base, minIndex: large },
    { type: "RepairRequest", ...base, minIndex: large },
    {
      type: "SpaceReport",
      ...base,
      level: "full",
      windowBytes: large,
      lastApplied: 3,
      refusesSnapshots: true,
    },
  ];
  const state: BootstrapState = {
    id: from,
    names: ["n1", "n2"],
    record: { clusterUid: "uid", attempt: large, members: CONFIGURATION.voters },
    clusterUid: "uid",
  };
  return [
    ...messages.map((message, at) => ({ ...message, term: large + at })),
    { type: "Announcement", from, to, text: "{}" },
    { type: "AnnouncementResponse", from, to, text: "" },
    { type: "ClockQuestion", from, to, askedAt: large },
    { type: "ClockReport", from, to, askedAt: 1, wallTime: large },
    { type: "Bootstrap", from, to, state },
    { type: "Presence", from, to, zone: "east", uptimeMs: large, leavingMs: 7, isEphemeral: true },
    { type: "PresenceResponse", from, to, advice: "linger" },
    { type: "Invitation", from, to, members: CONFIGURATION.voters },
    ...messagesOfChecks(from, to, large),
  ];
}

function messagesOfChecks(from: string, to: string, large: number): readonly PeerMessage[] {
  const check = { term: large, number: 2 };
  const checksum = { level: 0, parts: [] };
  const verification = { ...check, outcome: "equal", index: 4, time: large, members: [] } as const;
  return [
    { type: "ChecksumRequest", from, to, ...check, index: large },
    { type: "ChecksumReport", from, to, ...check, progress: large, checksum, problem: "text" },
    { type: "Verdict", from, to, verification },
  ];
}
