/**
 * A network in memory, for tests and simulation. It has no timers or randomness of its own: its creator passes a clock, and
 * can decide what happens to each message.
 *
 * It behaves like a real network in these respects:
 * - Messages travel as bytes, so sender and receiver share no memory.
 * - A message arrives only if one of the two members has the name and the address of the other one in its list of peers, and
 *   only after both have admitted each other.
 * - A member that restarts at its address is a new process.
 *
 * Unlike in a real network, a message sent before a member's restart can reach the restarted process.
 */

import { RaftError } from "../errors.ts";
import { clockMethods, systemClock, type Clock } from "../interfaces/clock.ts";
import { anyFunction, checkOptions, hasMethods, type Rules } from "../util/check-options.ts";
import { connectAborted, nameIn, wrongCluster } from "../util/address.ts";
import { LogOnce } from "../util/logging.ts";
import { decodeMessage, encodeMessage } from "./messages.ts";
import { KEEP_ALIVE_MS } from "./frame-socket.ts";
import type {
  Caller,
  ClientLink,
  Connection,
  ConnectionHandler,
  Peer,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
  Transport,
  TransportContext,
  TransportHandler,
} from "../interfaces/transport.ts";

/**
 * Decides what happens to a message: returns one delay in milliseconds for each copy to deliver. An empty list drops the message. `from`
 * and `to` are the names of the members.
 */
export type DeliveryPolicy = (message: PeerMessage, from: string, to: string) => readonly number[];

/** Options of a `MemoryNetwork`. All of them are optional. */
export interface MemoryNetworkOptions {
  /** The clock that schedules deliveries. Default: the system clock. */
  readonly clock?: Clock | undefined;
  /** Decides whether and when each message arrives. By default each message arrives once, in the next turn of the event loop. */
  readonly policy?: DeliveryPolicy | undefined;
}

const rules: Rules<keyof MemoryNetworkOptions> = {
  clock: hasMethods(...clockMethods),
  policy: anyFunction,
};

/** Creates transports and client links that reach each other, and simulates broken links and crashes. */
export class MemoryNetwork {
  readonly #clock: Clock;
  readonly #policy: DeliveryPolicy;
  readonly #listening = new Set<MemoryTransport>();
  readonly #cuts = new Set<string>();
  /** The members' ends of the client connections. */
  readonly #clients = new Set<MemoryConnection>();

  /** Creates an empty network. Throws `RAFT_INVALID_OPTION`. */
  constructor(options: MemoryNetworkOptions = {}) {
    checkOptions(options, rules);
    const { clock = systemClock, policy = () => [0] } = options;
    this.#clock = clock;
    this.#policy = policy;
  }

  /** Creates the transport of a member. It listens at `address`, by default at the address of the member. */
  transport(address?: string): MemoryTransport {
    return new MemoryTransport(this, address);
  }

  /** Creates the link of a client. `cut` and `heal` identify the client by `name`. */
  clientLink(name: string): MemoryClientLink {
    return new MemoryClientLink(this.#clock, (address, relayTo) =>
      this.#connect(name, address, { relayTo }),
    );
  }

  /**
   * Drops all messages from `from` to `to`, including messages in flight, and breaks client connections between the two. Both arguments are
   * names of members or clients.
   */
  cut(from: string, to: string): void {
    this.#cuts.add(linkOf(from, to));
    for (const end of this.#clients) {
      if (!this.#isCut(end.local, end.remote) && !this.#isCut(end.remote, end.local)) continue;
      end.finish(connectionLost(end));
      end.other.finish(connectionLost(end));
    }
  }

  /** Ends a `cut` in this direction. */
  heal(from: string, to: string): void {
    this.#cuts.delete(linkOf(from, to));
  }

  /** Ends every `cut`. */
  healAll(): void {
    this.#cuts.clear();
  }

  /**
   * Simulates a crash of the member `name`: it receives no callbacks, and its client connections break. The other members only notice
   * that it is silent.
   */
  crash(name: string): void {
    for (const transport of this.#listening) {
      if (transport.context.name === name) this.#listening.delete(transport);
    }
    for (const end of this.#endsOf(name)) {
      end.abandon();
      end.other.finish(connectionLost(end));
    }
  }

  /**
   * Starts listening. For transports only.
   *
   * @internal
   */
  attach(transport: MemoryTransport): void {
    const { address } = transport;
    if (this.#listenerAt(address) !== undefined) {
      throw new RaftError("RAFT_ADDRESS_IN_USE", `${address} is already in use`);
    }
    this.#listening.add(transport);
  }

  /**
   * Stops listening, closes the client connections of the member, and reports it as gone to the peers that dial it. For transports only.
   *
   * @internal
   */
  detach(transport: MemoryTransport): void {
    if (!this.#listening.delete(transport)) return;
    const { name, nodeId } = transport.context;
    for (const end of this.#endsOf(name)) end.close();
    // After the messages that are in flight.
    this.#clock.defer(() => {
      for (const other of this.#listening)
        if (other.dials(transport) && !this.#isCut(name, other.context.name))
          other.handler.onPeerGone?.(nodeId);
    });
  }

  /** @internal */
  isAttached(transport: MemoryTransport): boolean {
    return this.#listening.has(transport);
  }

  /**
   * Sends a message. For transports only.
   *
   * @internal
   */
  carry(sender: MemoryTransport, message: PeerMessage): void {
    const { name, nodeId } = sender.context;
    // A member cannot send in the name of another one: on a real network, the receiver would notice.
    if (message.from !== nodeId) return;
    const to = nameIn(message.to);
    const delays = this.#policy(message, name, to);
    if (delays.length === 0 || this.#isCut(name, to)) return;
    const bytes = Buffer.concat(encodeMessage(message));
    for (const delayMs of delays) {
      // Each copy has its own bytes because the receiver keeps views of them.
      const arrive = (): void => this.#arrive(sender, message.to, Buffer.from(bytes));
      if (delayMs > 0) this.#clock.setTimer(delayMs, arrive);
      else this.#clock.defer(arrive);
    }
  }

  /**
   * Implements `Transport.identify`. For transports only.
   *
   * @internal
   */
  async identify(
    sender: MemoryTransport,
    address: string,
    signal: AbortSignal,
  ): Promise<PeerIdentity> {
    await takeTurn(this.#clock, address, signal);
    if (!this.#listening.has(sender))
      throw new RaftError("RAFT_STOPPED", "the transport is not running");
    const { name, clusterName } = sender.context;
    const member = this.#reach(name, address);
    if (member.context.clusterName === clusterName) return member.handler.introduce();
    const { code, reason } = wrongCluster(member.context, clusterName);
    throw new RaftError(code, reason);
  }

  /**
   * Implements `Transport.relay`. For transports only.
   *
   * @internal
   */
  async relay(
    sender: MemoryTransport,
    ...[{ caller }, name, handler, signal]: Parameters<Transport["relay"]>
  ): Promise<Connection> {
    await takeTurn(this.#clock, name, signal);
    const leader = this.#listening.has(sender) ? this.#receiverOf(sender, name) : undefined;
    if (leader === undefined) throw new RaftError("RAFT_CONNECTION_LOST", `cannot reach ${name}`);
    const connection = this.#connect(sender.context.name, leader.address, { caller });
    connection.serve(handler);
    return connection;
  }

  #isCut(from: string, to: string): boolean {
    return this.#cuts.has(linkOf(from, to));
  }

  /** Returns the member's ends of its client connections, and of the relay connections that it has opened for clients. */
  #endsOf(name: string): readonly MemoryConnection[] {
    return [...this.#clients]
      .flatMap((end) => [end, end.other])
      .filter(({ local }) => local === name);
  }

  #listenerAt(address: string): MemoryTransport | undefined {
    return [...this.#listening].find((transport) => transport.address === address);
  }

  /** Returns the member at `address`. Throws if `name` cannot connect to it. */
  #reach(name: string, address: string): MemoryTransport {
    const member = this.#listenerAt(address);
    const other = member?.context.name ?? "";
    if (member === undefined || this.#isCut(name, other) || this.#isCut(other, name)) {
      throw new RaftError("RAFT_CONNECTION_LOST", `cannot connect to ${address}`);
    }
    return member;
  }

  /** Connects a client to the member at `address`, and returns the client's end. */
  #connect(
    client: string,
    address: string,
    stated: Partial<Pick<Connection, "caller" | "relayTo">>,
  ): MemoryConnection {
    const member = this.#reach(client, address);
    for (const end of this.#clients) if (end.isClosed) this.#clients.delete(end);
    const end = Object.assign(
      new MemoryConnection(member.context.name, client, this.#clock),
      stated,
    );
    const handler = member.handler.onClient(end);
    if (handler === undefined) {
      throw new RaftError("RAFT_HANDSHAKE_REFUSED", `the member at ${address} serves no clients`);
    }
    this.#clients.add(end);
    end.serve(handler);
    return end.other;
  }

  #arrive(sender: MemoryTransport, to: string, bytes: Buffer): void {
    const receiver = this.#receiverOf(sender, to);
    if (receiver === undefined || this.#isCut(sender.context.name, receiver.context.name)) return;
    if (!receiver.isConnectedTo(sender) && !this.#handshake(sender, receiver)) return;
    const { name, nodeId } = receiver.context;
    if (to === nodeId || to === name) receiver.receive(decodeMessage(bytes));
  }

  /** Returns the peer that `sender` connects to for a message to `to`. If no peer has that node id, returns a peer with the same name. */
  #receiverOf(sender: MemoryTransport, to: string): MemoryTransport | undefined {
    const connected = [...this.#listening].filter(
      (member) => member !== sender && (sender.dials(member) || member.dials(sender)),
    );
    return (
      connected.find(({ context }) => context.nodeId === to) ??
      connected.find(({ context }) => context.name === nameIn(to))
    );
  }

  /** Returns whether both members admit each other. As with TCP, only the one that dials is notified of a refusal. */
  #handshake(sender: MemoryTransport, receiver: MemoryTransport): boolean {
    // A member that no longer runs cannot open a connection.
    if (!this.isAttached(sender)) return false;
    const [dialler, acceptor] = sender.dials(receiver) ? [sender, receiver] : [receiver, sender];
    const refusal = acceptor.refuse(dialler);
    if (refusal !== undefined) dialler.refusedBy(acceptor.context.name, refusal);
    if (refusal !== undefined || dialler.refuse(acceptor) !== undefined) return false;
    dialler.connectTo(acceptor);
    acceptor.connectTo(dialler);
    return true;
  }
}

function linkOf(from: string, to: string): string {
  return JSON.stringify([from, to]);
}

function connectionLost({ local, remote }: MemoryConnection): RaftError {
  return new RaftError(
    "RAFT_CONNECTION_LOST",
    `the connection between ${remote} and ${local} was lost`,
  );
}

interface Started {
  readonly context: TransportContext;
  readonly handler: TransportHandler;
  readonly log: LogOnce;
}

/** The transport of a member in a `MemoryNetwork`. Created by `MemoryNetwork.transport`. */
export class MemoryTransport implements Transport {
  readonly #network: MemoryNetwork;
  readonly #listen: string | undefined;
  /** The peers with which a handshake has succeeded, and the time of the last one. */
  readonly #connected = new WeakMap<MemoryTransport, number>();
  #started: Started | undefined;
  #peers: readonly Peer[] = [];

  /** @hidden */
  constructor(network: MemoryNetwork, listen?: string) {
    this.#network = network;
    this.#listen = listen;
  }

  /** The address at which this transport listens in its network. */
  get address(): string {
    return this.#listen ?? this.context.address;
  }

  /** @internal */
  get context(): TransportContext {
    return this.#state().context;
  }

  /** @internal */
  get handler(): TransportHandler {
    return this.#state().handler;
  }

  async start(context: TransportContext, handler: TransportHandler): Promise<void> {
    this.#started = { context, handler, log: new LogOnce(context.logger) };
    this.#network.attach(this);
  }

  setPeers(peers: readonly Peer[]): void {
    this.#peers = peers;
  }

  send(message: PeerMessage): void {
    if (this.#network.isAttached(this)) this.#network.carry(this, message);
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

  /**
   * Whether the other member is in the list of peers, and listens at one of the addresses there.
   *
   * @internal
   */
  dials({ context, address }: MemoryTransport): boolean {
    return this.#peers.some(
      ({ name, addresses }) => name === context.name && addresses.includes(address),
    );
  }

  /** @internal */
  isConnectedTo(other: MemoryTransport): boolean {
    const connectedAt = this.#connected.get(other) ?? -Infinity;
    return this.context.clock.now() < connectedAt + KEEP_ALIVE_MS;
  }

  /** @internal */
  connectTo(other: MemoryTransport): void {
    this.#connected.set(other, this.context.clock.now());
  }

  /**
   * Returns the reason if this member refuses the other one.
   *
   * @internal
   */
  refuse(other: MemoryTransport): PeerRefusal | undefined {
    const { context, handler, log } = this.#state();
    const { name, clusterName } = other.context;
    const refusal =
      clusterName === context.clusterName
        ? handler.admitPeer(other.handler.introduce())
        : wrongCluster(context, clusterName);
    if (refusal !== undefined) log.warn(name, `this member refuses ${name}: ${refusal.reason}`);
    return refusal;
  }

  /** @internal */
  receive(message: PeerMessage): void {
    this.handler.onMessage(message);
  }

  /** @internal */
  refusedBy(name: string, refusal: PeerRefusal): void {
    const { handler, log } = this.#state();
    // This subject differs from that in `refuse`: if two members refuse each other, both refusals are logged.
    if (log.warn(`by ${name}`, `${name} refuses this member: ${refusal.reason}`)) {
      handler.onRefused(name, refusal);
    }
  }

  #state(): Started {
    if (this.#started === undefined) throw new Error("the transport has not been started");
    return this.#started;
  }
}

/** One end of a connection between a client and a member. */
export class MemoryConnection implements Connection {
  readonly local: string;
  readonly remote: string;
  readonly caller: Caller;
  readonly other: MemoryConnection;
  bufferedBytes = 0;
  readonly #clock: Pick<Clock, "defer">;
  #handler: ConnectionHandler | undefined;
  #closed: { readonly error: Error | undefined } | undefined;

  /** Creates one end of a connection. Also creates the `other` end, unless it is given. */
  constructor(
    local: string,
    remote: string,
    clock: Pick<Clock, "defer">,
    other?: MemoryConnection,
  ) {
    this.local = local;
    this.remote = remote;
    this.caller = { name: remote, role: "member" };
    this.#clock = clock;
    this.other = other ?? new MemoryConnection(remote, local, clock, this);
  }

  get isClosed(): boolean {
    return this.#closed !== undefined;
  }

  serve(handler: ConnectionHandler): void {
    this.#handler = handler;
    if (this.#closed !== undefined) handler.onClose(this.#closed.error);
  }

  send(frame: Uint8Array): void {
    if (this.#closed !== undefined) return;
    const copy = Buffer.from(frame);
    this.bufferedBytes += copy.length;
    this.#clock.defer(() => {
      this.bufferedBytes -= copy.length;
      this.other.#receive(copy);
      if (this.bufferedBytes === 0 && this.#closed === undefined) this.#handler?.onDrained?.();
    });
  }

  close(): void {
    if (this.#closed !== undefined) return;
    this.finish(undefined);
    this.#clock.defer(() => this.other.finish(undefined));
  }

  /** Closes only this end, and calls `onClose`. Idempotent. */
  finish(error: Error | undefined): void {
    if (this.#closed !== undefined) return;
    this.#closed = { error };
    this.#handler?.onClose(error);
  }

  /** Closes only this end, without calling `onClose`, because its process has crashed. */
  abandon(): void {
    this.#handler = undefined;
    this.finish(undefined);
  }

  #receive(frame: Uint8Array): void {
    if (this.#closed !== undefined) return;
    try {
      this.#handler?.onFrame(frame);
    } catch {
      // `ConnectionHandler` requires that an exception closes the connection.
      this.close();
    }
  }
}

/** Simulates the delay of connecting to `address` by waiting one turn. Rejects with `RAFT_ABORTED` if `signal` has aborted by then. */
async function takeTurn(
  clock: Clock,
  address: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  await new Promise<void>((resolve) => clock.defer(resolve));
  if (signal?.aborted === true) throw connectAborted(address, signal);
}

/** Connects clients to the members of a `MemoryNetwork`. Created by `MemoryNetwork.clientLink`. */
export class MemoryClientLink implements ClientLink {
  readonly #clock: Clock;
  readonly #open: (address: string, relayTo?: string) => MemoryConnection;
  readonly #connections = new Set<MemoryConnection>();
  #closed = false;

  /**
   * Creates a link. `open` connects to the member at an address and returns the client's end of the connection.
   *
   * @hidden
   */
  constructor(clock: Clock, open: (address: string, relayTo?: string) => MemoryConnection) {
    this.#clock = clock;
    this.#open = open;
  }

  /** Like `ClientLink.connect`, but `signal` is optional. */
  async connect(
    address: string,
    handler: ConnectionHandler,
    signal?: AbortSignal,
    relayTo?: string,
  ): Promise<Connection> {
    await takeTurn(this.#clock, address, signal);
    if (this.#closed) throw new RaftError("RAFT_STOPPED", "the client link is closed");
    const connection = this.#open(address, relayTo);
    this.#connections.add(connection);
    connection.serve({
      onFrame: (frame) => handler.onFrame(frame),
      onDrained: () => handler.onDrained?.(),
      onClose: (error) => {
        this.#connections.delete(connection);
        handler.onClose(error);
      },
    });
    return connection;
  }

  close(): Promise<void> {
    this.#closed = true;
    for (const connection of this.#connections) connection.close();
    return Promise.resolve();
  }
}
