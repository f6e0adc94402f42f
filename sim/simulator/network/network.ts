/**
 * The simulated network between the nodes. Messages are encoded to bytes. Each one travels independently through a link
 * that can lose, copy, delay and reorder it, and arrives at the process that runs on the receiving node by then. As in
 * the real transports, a receiver accepts messages only from members that it has admitted.
 */

import type { NodeId } from "../../../src/core/types.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import { decodeMessage, encodeMessage } from "../../../src/raft/transport/messages.ts";
import { nameIn } from "../../../src/raft/util/address.ts";
import type {
  Connection,
  Peer,
  PeerIdentity,
  PeerMessage,
  Transport,
  TransportContext,
  TransportHandler,
} from "../../../src/raft/interfaces/transport.ts";
import { Link, type LinkQuality, type Stream } from "./link.ts";
import { Rng } from "../util/random.ts";
import { digestOf } from "../util/rolling-hash.ts";
import { Addresses, FOREIGN_ADDRESS } from "./addresses.ts";
import type { NetworkModel } from "../schedule/schedule.ts";
import { KIND, type Actor, type Scheduler } from "../engine/scheduler.ts";
import type { LossReason, Packet } from "../engine/trace.ts";

export interface NetworkHooks {
  /** Called before a message is sent. If the hook crashes the process, the message is not sent. */
  readonly onLeave: (node: number, message: PeerMessage) => void;
  readonly onSend: (packet: Packet) => void;
  /** `decoded` is the message that the receiver gets. */
  readonly onDeliver: (packet: Packet, decoded: PeerMessage) => void;
  readonly onLose: (packet: Packet, reason: LossReason) => void;
  /** Changes the bytes of a message before they are hashed, to test that the hash notices it. */
  readonly tamper?: ((packet: Packet) => void) | undefined;
}

/** Implements `Transport.relay` for the member `from`. */
export type Relay = (
  from: SimTransport,
  ...parts: Parameters<Transport["relay"]>
) => Promise<Connection>;

export type PeerLink = Link<Packet, SimTransport>;

/** Maximum delay of a healed network. */
const CALM_DELAY_US = 3000;

/** Time after which two processes decide again whether they accept each other. */
const HANDSHAKE_EVERY_US = 1_000_000;

export class SimNetwork {
  /** The current behaviour of all links, including faults. */
  model: NetworkModel;
  /** Set by the network of the clients, which has the connections. */
  relay: Relay = () => Promise.reject(new RaftError("RAFT_CONNECTION_LOST", "no clients"));
  /** Set by a scenario. Returns true if it keeps a message that is about to arrive. It can call `deliver` later. */
  intercept: ((packet: Packet, deliver: () => void) => boolean) | undefined;
  readonly #qualities: LinkQuality[] = [];
  readonly scheduler: Scheduler;
  readonly hooks: NetworkHooks;
  readonly addresses: Addresses;
  readonly #links: readonly (readonly PeerLink[])[];
  readonly #rngs: readonly (readonly Rng[])[];
  /**
   * Generators of their own for the message that a full link loses, for the times to connect and to ask, and for reports of peers that
   * are gone, so that these draws do not change others.
   */
  readonly #overflowRng: Rng;
  readonly #connectRng: Rng;
  readonly #identifyRng: Rng;
  readonly #goneRng: Rng;
  readonly #usual: NetworkModel;
  readonly #running: (SimTransport | undefined)[];
  #packets = 0;
  /** Increases when late copies of earlier messages are cancelled. */
  #era = 0;

  constructor(
    scheduler: Scheduler,
    seed: number,
    nodes: number,
    model: NetworkModel,
    hooks: NetworkHooks,
  ) {
    this.scheduler = scheduler;
    this.model = model;
    this.#usual = model;
    this.hooks = hooks;
    const all = Array.from({ length: nodes }, (_, node) => node);
    this.#overflowRng = new Rng(seed, "overflow");
    this.#connectRng = new Rng(seed, "connect");
    this.#identifyRng = new Rng(seed, "identify");
    this.#goneRng = new Rng(seed, "gone");
    this.#links = all.map(() => all.map(() => new Link()));
    this.#rngs = all.map((from) => all.map((to) => new Rng(seed, `link ${from} ${to}`)));
    this.#running = all.map(() => undefined);
    this.addresses = new Addresses(nodes);
  }

  link(from: number, to: number): PeerLink {
    const link = this.#links[from]?.[to];
    if (link === undefined) throw new RangeError(`there is no link from ${from} to ${to}`);
    return link;
  }

  /** Changes the quality of all links. If several changes overlap, the last one counts. */
  spoil(quality: LinkQuality): void {
    this.#qualities.push(quality);
    this.model = { ...this.#usual, ...quality };
  }

  /** Ends a change of `spoil`. */
  unspoil(quality: LinkQuality): void {
    const at = this.#qualities.indexOf(quality);
    if (at === -1) return;
    this.#qualities.splice(at, 1);
    this.model = { ...this.#usual, ...this.#qualities.at(-1) };
  }

  /** Ends all faults. From then on, no message is lost, and all arrive soon. */
  heal(): void {
    const { minDelayUs, maxDelayUs } = this.#usual;
    this.model = {
      ...this.#usual,
      maxDelayUs: Math.max(minDelayUs, Math.min(maxDelayUs, CALM_DELAY_US)),
      tailPpm: 0,
      lossPpm: 0,
      duplicatePpm: 0,
      bytesPerMs: 0,
    };
    this.#qualities.length = 0;
    this.#era += 1;
    for (const row of this.#links) for (const link of row) this.#clear(link);
  }

  /** Loses all messages in flight, because a new cluster has no connections to their senders. */
  loseAll(): void {
    this.#era += 1;
    for (const row of this.#links) for (const link of row) link.reset();
  }

  /** Ends the faults of a link. Its messages in flight arrive soon and in the same order. */
  #clear(link: PeerLink): void {
    link.clear();
    const lateUs = this.scheduler.nowUs + CALM_DELAY_US;
    const late = link.transits.filter(({ event }) => event.timeUs > lateUs);
    late.sort((a, b) => a.event.timeUs - b.event.timeUs || a.event.order - b.event.order);
    for (const transit of late) {
      const { kind, actor, run, digest } = transit.event;
      if (run === undefined) continue;
      transit.event.run = undefined;
      transit.event = this.scheduler.after(CALM_DELAY_US, kind, actor, run, digest);
    }
    link.lastArrivalUs = late.length > 0 ? lateUs : 0;
  }

  /** Returns the transport of the process that runs on a node, if it has started. */
  at(node: number): SimTransport | undefined {
    const transport = this.#running[node];
    return transport?.actor.isAlive === true ? transport : undefined;
  }

  /** Returns the transports of all processes that have started. */
  running(): readonly SimTransport[] {
    return this.#running.flatMap((_, node) => this.at(node) ?? []);
  }

  /** Makes this transport the receiver of its node's messages. */
  attach(transport: SimTransport): void {
    this.#running[transport.actor.slot] = transport;
  }

  detach(transport: SimTransport): void {
    const { slot } = transport.actor;
    if (this.#running[slot] === transport) this.#running[slot] = undefined;
  }

  /**
   * Tells the processes on the nodes `witnesses` that the member on `node` is gone, after the time for a refused connection. The
   * report does not wait for messages in flight.
   */
  reportGone(node: number, witnesses: readonly number[]): void {
    const id = this.at(node)?.nodeId;
    if (id === undefined) return;
    const { minDelayUs, maxDelayUs } = this.#usual;
    for (const witness of witnesses.flatMap((each) => this.at(each) ?? [])) {
      const delayUs = 3 * this.#goneRng.between(minDelayUs, Math.max(minDelayUs, maxDelayUs));
      this.scheduler.after(delayUs, KIND.admit, witness.actor, () => {
        if (this.at(witness.actor.slot) === witness) witness.handler.onPeerGone?.(id);
      });
    }
  }

  /** Sends a message. */
  carry(sender: SimTransport, message: PeerMessage): void {
    const from = sender.actor.slot;
    const to = sender.slotOf(message.to);
    if (to === undefined || to === from) return;
    this.hooks.onLeave(from, message);
    if (!sender.actor.isAlive) return;

    this.#packets += 1;
    const bytes = Buffer.concat(encodeMessage(message));
    const packet: Packet = { id: this.#packets, from, to, message, bytes };
    this.hooks.tamper?.(packet);
    this.scheduler.hash.mix(this.scheduler.nowUs, KIND.send, from, digestOf(bytes));
    this.hooks.onSend(packet);

    const link = this.link(from, to);
    const model = link.modelOf(this.model);
    const reason = link.refusal(message.type, bytes.length) ?? this.#accident(link, packet, model);
    if (reason !== undefined) return this.hooks.onLose(packet, reason);
    this.#dispatch(sender, link, packet, model);
    if (model.mode === "stream") return;
    // Each copy has its own bytes, because the receiver keeps views of them.
    const copy = (): Packet => ({ ...packet, bytes: Buffer.from(bytes) });
    if (this.#rng(from, to).chance(model.duplicatePpm)) this.#dispatch(sender, link, copy(), model);
    for (const afterMs of link.echoesMs) this.#echo(sender, link, copy(), afterMs * 1000);
  }

  /** Returns why the message is lost at random or by lack of space, if it is. */
  #accident(link: PeerLink, { from, to }: Packet, model: NetworkModel): LossReason | undefined {
    const { mode, lossPpm, capacity } = model;
    const { transits } = link;
    if (transits.length >= capacity) {
      // In a stream, the new message is lost because the send buffer is full. Of datagrams, any can be lost.
      const victim =
        mode === "stream" ? undefined : transits[this.#overflowRng.below(capacity + 1)];
      if (victim === undefined) return "capacity";
      link.remove(victim);
      this.hooks.onLose(victim.packet, "capacity");
    }
    return mode === "datagram" && this.#rng(from, to).chance(lossPpm) ? "loss" : undefined;
  }

  #dispatch(sender: SimTransport, link: PeerLink, packet: Packet, model: NetworkModel): void {
    const { scheduler } = this;
    const { nowUs } = scheduler;
    const stream = model.mode === "stream" ? this.#streamOf(sender, link, packet) : undefined;
    if (model.mode === "stream" && stream === undefined) return this.hooks.onLose(packet, "gone");
    const departureUs = link.departureUs(nowUs, packet.bytes.length, model.bytesPerMs);
    let arrivalUs = Math.max(departureUs, stream?.readyUs ?? 0) + this.#delayUs(packet, model);
    if (stream !== undefined) {
      arrivalUs = Math.max(arrivalUs, link.lastArrivalUs + 1);
      link.lastArrivalUs = arrivalUs;
    }
    const { epoch } = link;
    const arrive = (): void => {
      const current = this.at(packet.to);
      const waitUs = Math.max(link.cloggedUntilUs, current?.actor.gateUs ?? 0) - scheduler.nowUs;
      if (waitUs > 0) {
        transit.event = scheduler.after(Math.ceil(waitUs), KIND.deliver, undefined, arrive);
        return;
      }
      link.remove(transit);
      if (link.epoch !== epoch) return this.hooks.onLose(packet, link.isCut ? "cut" : "reset");
      const isSame = stream === undefined || current === stream.receiver;
      if (current === undefined || !isSame) return this.hooks.onLose(packet, "gone");
      if (this.intercept?.(packet, () => this.#deliverLate(sender, link, packet)) === true) return;
      this.#arrive(sender, current, packet);
    };
    const event = scheduler.after(arrivalUs - nowUs, KIND.deliver, undefined, arrive, packet.id);
    const transit = link.add(packet, event);
  }

  /** Delivers a message at once. It is outside of its stream by now, so it also reaches a process that has restarted. */
  #deliverLate(sender: SimTransport, link: PeerLink, packet: Packet): void {
    if (link.isCut) return this.hooks.onLose(packet, "cut");
    const atOnce = { mode: "datagram", minDelayUs: 0, maxDelayUs: 0 } as const;
    this.#dispatch(sender, link, packet, { ...this.model, ...atOnce });
  }

  /** Sends a copy of the message after `afterUs`, unless the network was healed or got a new cluster in the meantime. */
  #echo(sender: SimTransport, link: PeerLink, packet: Packet, afterUs: number): void {
    const era = this.#era;
    this.scheduler.after(afterUs, KIND.deliver, undefined, () => {
      if (era !== this.#era) return;
      const reason = link.refusal(packet.message.type, packet.bytes.length);
      if (reason === undefined) this.#dispatch(sender, link, packet, link.modelOf(this.model));
      else this.hooks.onLose(packet, reason);
    });
  }

  /**
   * Returns the stream for a message, or `undefined` if the message is lost.
   *
   * If the receiving process has died, the stream is half open: the next message is lost, which tells the sender. The
   * message after that opens a new stream to the process that runs there now.
   */
  #streamOf(
    sender: SimTransport,
    link: PeerLink,
    { to }: Packet,
  ): Stream<SimTransport> | undefined {
    const { stream, resets } = link;
    const receiver = this.at(to);
    const isOwn = stream?.sender === sender;
    if (isOwn && stream.receiver !== receiver) {
      link.stream = undefined;
      return undefined;
    }
    if (receiver === undefined) return undefined;
    if (isOwn && stream.resets === resets) return stream;
    const { minDelayUs, maxDelayUs } = this.model;
    const handshakeUs = 2 * this.#connectRng.between(minDelayUs, maxDelayUs);
    link.stream = { sender, receiver, resets, readyUs: this.scheduler.nowUs + handshakeUs };
    return link.stream;
  }

  #delayUs({ from, to }: Packet, model: NetworkModel): number {
    const { minDelayUs, maxDelayUs, tailPpm, tailDelayUs, mode, lossPpm } = model;
    const rng = this.#rng(from, to);
    let delayUs = rng.between(minDelayUs, Math.max(minDelayUs, maxDelayUs));
    if (rng.chance(tailPpm)) delayUs += rng.below(tailDelayUs);
    // A stream sends lost data again, which also delays everything behind it.
    if (mode === "stream" && rng.chance(lossPpm)) delayUs += 200_000;
    return delayUs;
  }

  #arrive(sender: SimTransport, receiver: SimTransport, packet: Packet): void {
    if (!receiver.isAddressedBy(packet.message.to) || !receiver.isConnectedTo(sender))
      return this.hooks.onLose(packet, "refused");
    const decoded = decodeMessage(packet.bytes);
    this.hooks.onDeliver(packet, decoded);
    receiver.receive(decoded);
  }

  /** Implements `Transport.identify`: the answer takes as long as opening a connection. */
  identify(asker: SimTransport, address: string, signal: AbortSignal): Promise<PeerIdentity> {
    if (address === FOREIGN_ADDRESS) {
      const other = { name: "foreign", nodeId: "foreign/ffffffff", clusterUid: "other", address };
      return Promise.resolve({ ...asker.handler.introduce(), ...other });
    }
    const { minDelayUs, maxDelayUs } = this.model;
    const delayUs = 2 * this.#identifyRng.between(minDelayUs, maxDelayUs);
    const from = asker.actor.slot;
    return new Promise((resolve, reject) => {
      this.scheduler.after(delayUs, KIND.admit, asker.actor, () => {
        const to = this.addresses.slotAt(address) ?? from;
        const member =
          this.link(from, to).isCut || this.link(to, from).isCut ? undefined : this.at(to);
        if (signal.aborted) reject(new RaftError("RAFT_ABORTED", `stopped asking ${address}`));
        else if (this.at(from) !== asker) reject(new RaftError("RAFT_STOPPED", "not running"));
        else if (member === undefined || this.addresses.slotAt(address) === undefined)
          reject(new RaftError("RAFT_CONNECTION_LOST", `no member answers at ${address}`));
        else resolve(member.handler.introduce());
      });
    });
  }

  #rng(from: number, to: number): Rng {
    const rng = this.#rngs[from]?.[to];
    if (rng === undefined) throw new RangeError(`there is no link from ${from} to ${to}`);
    return rng;
  }
}

/** The result of the last handshake with another process. */
interface Handshake {
  readonly isAccepted: boolean;
  readonly atUs: number;
}

interface Started {
  readonly context: TransportContext;
  readonly handler: TransportHandler;
}

/** The transport of one incarnation of a node. */
export class SimTransport implements Transport {
  readonly actor: Actor;
  readonly #network: SimNetwork;
  readonly #handshakes = new Map<SimTransport, Handshake>();
  /** The last reason with which each peer has refused this member, by name. */
  readonly #refusals = new Map<string, string>();
  #started: Started | undefined;
  #peers: readonly Peer[] = [];

  constructor(network: SimNetwork, actor: Actor) {
    this.#network = network;
    this.actor = actor;
  }

  get handler(): TransportHandler {
    return this.#state().handler;
  }

  start(context: TransportContext, handler: TransportHandler): Promise<void> {
    if (!this.actor.isAlive) return new Promise(() => undefined);
    this.#started = { context, handler };
    this.#network.attach(this);
    return Promise.resolve();
  }

  setPeers(peers: readonly Peer[]): void {
    this.#peers = peers;
  }

  send(message: PeerMessage): void {
    if (this.#network.at(this.actor.slot) === this) this.#network.carry(this, message);
  }

  identify(address: string, signal: AbortSignal): Promise<PeerIdentity> {
    return this.#network.identify(this, address, signal);
  }

  relay(...parts: Parameters<Transport["relay"]>): Promise<Connection> {
    return this.#network.relay(this, ...parts);
  }

  close(): Promise<void> {
    this.#network.detach(this);
    return Promise.resolve();
  }

  receive(message: PeerMessage): void {
    this.handler.onMessage(message);
  }

  /**
   * Returns the number of the node to which a message goes. It is the first one among the peer's addresses where this store runs, or
   * one that has connected to this member. If the store does not run, the message goes to the first address.
   */
  slotOf(to: NodeId): number | undefined {
    const { addresses } = this.#network;
    const name = nameIn(to);
    const peer = this.#peers.find((each) => each.name === name);
    const first = addresses.slotAt(peer?.addresses[0] ?? "");
    if (first !== undefined && this.#network.at(first)?.isAddressedBy(to) === true) return first;
    const slots = peer?.addresses.flatMap((address) => addresses.slotAt(address) ?? []) ?? [];
    const isThere = (slot: number): boolean => this.#network.at(slot)?.isAddressedBy(to) === true;
    const connected = (): SimTransport | undefined =>
      this.#network.running().find((other) => other.isAddressedBy(to) && other.#dials(this));
    return slots.find(isThere) ?? connected()?.actor.slot ?? slots[0];
  }

  get name(): string {
    return this.#state().context.name;
  }

  get nodeId(): NodeId {
    return this.#state().context.nodeId;
  }

  /** Whether a message to this store or name is for this process, and not for another store of the same name. */
  isAddressedBy(to: string): boolean {
    const { name, nodeId } = this.#state().context;
    return to === nodeId || to === name;
  }

  /** Whether both processes have accepted each other. They decide it again from time to time. */
  isConnectedTo(other: SimTransport): boolean {
    const { nowUs } = this.#network.scheduler;
    const last = this.#handshakes.get(other);
    if (last !== undefined && nowUs < last.atUs + HANDSHAKE_EVERY_US) return last.isAccepted;
    const isAccepted =
      (this.#dials(other) || other.#dials(this)) && this.#accepts(other) && other.#accepts(this);
    this.#handshakes.set(other, { isAccepted, atUs: nowUs });
    other.#handshakes.set(this, { isAccepted, atUs: nowUs });
    return isAccepted;
  }

  #dials({ name, actor }: SimTransport): boolean {
    const address = this.#network.addresses.of(actor.slot);
    return this.#peers.some((peer) => peer.name === name && peer.addresses.includes(address));
  }

  /** Asks this process whether it accepts the other one. A dead process did so before it sent the message. */
  #accepts(other: SimTransport): boolean {
    if (!this.actor.isAlive) return true;
    const refusal = this.handler.admitPeer(other.handler.introduce());
    if (refusal === undefined) return true;
    if (other.actor.isAlive && other.#refusals.get(this.name) !== refusal.reason) {
      other.#refusals.set(this.name, refusal.reason);
      other.handler.onRefused(this.name, refusal);
    }
    return false;
  }

  #state(): Started {
    if (this.#started === undefined) throw new Error("start() must be called first");
    return this.#started;
  }
}
