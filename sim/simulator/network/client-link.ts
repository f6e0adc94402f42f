/**
 * Simulated connections between clients and nodes, which transfer frames in order. If the node crashes, its connections
 * close. If the network is cut, they stay half open and lose all frames, so that the client has to notice it itself.
 * A node that passes a client on to the leader has such a connection, too, which hangs if the link between the two nodes is cut.
 */

import { RaftError } from "../../../src/raft/errors.ts";
import type {
  ClientLink,
  Connection,
  ConnectionHandler,
} from "../../../src/raft/interfaces/transport.ts";
import type { Relay, SimNetwork } from "./network.ts";
import { Rng } from "../util/random.ts";
import { digestOf } from "../util/rolling-hash.ts";
import { KIND, type Actor } from "../engine/scheduler.ts";

/** All connections of clients, and the faults between clients and nodes. */
export class ClientNetwork {
  readonly network: SimNetwork;
  readonly #cuts: number[];
  /** Per node: no frame from or to its clients arrives before this time, in microseconds. */
  readonly #cloggedUntilUs: number[];
  readonly #actors: Actor[] = [];
  readonly #pipes = new Set<Pipe>();
  readonly #rng: Rng;

  constructor(network: SimNetwork, nodes: number, seed: number = 0) {
    this.network = network;
    this.#rng = new Rng(seed, "relays");
    network.relay = this.#relay;
    this.#cuts = Array.from({ length: nodes }, () => 0);
    this.#cloggedUntilUs = Array.from({ length: nodes }, () => 0);
  }

  isCut(node: number): boolean {
    return (this.#cuts[node] ?? 0) > 0;
  }

  cut(node: number): void {
    this.#cuts[node] = (this.#cuts[node] ?? 0) + 1;
    for (const pipe of this.#pipes) if (pipe.node === node) pipe.hang();
  }

  heal(node: number): void {
    this.#cuts[node] = Math.max(0, (this.#cuts[node] ?? 0) - 1);
  }

  clog(node: number, untilUs: number): void {
    this.#cloggedUntilUs[node] = Math.max(this.cloggedUntilUs(node), untilUs);
  }

  cloggedUntilUs(node: number): number {
    return this.#cloggedUntilUs[node] ?? 0;
  }

  /** Pauses a client until `untilUs`. Returns `false` if the client does not exist. */
  pause(client: number, untilUs: number): boolean {
    const actor = this.#actors[client];
    if (actor === undefined) return false;
    actor.gateUs = Math.max(actor.gateUs, untilUs);
    return true;
  }

  healAll(): void {
    this.#cuts.fill(0);
    this.#cloggedUntilUs.fill(0);
    for (const actor of this.#actors) this.network.scheduler.resume(actor);
    for (const pipe of this.#pipes) pipe.release();
  }

  /** Adds a client. Clients are numbered in the order of these calls. */
  addClient(actor: Actor): void {
    this.#actors.push(actor);
  }

  /** Closes all client connections of a node that has crashed, and those that it has opened. */
  crash(node: number): void {
    for (const pipe of this.#pipes) {
      if (pipe.node === node) pipe.break(pipe.client);
      else if (pipe.client.actor.slot === node) pipe.break(pipe.member);
    }
  }

  /** Closes all connections of a client. The requests that it has sent still arrive. */
  disconnect(client: Actor): void {
    for (const pipe of this.#pipes) if (pipe.client.actor === client) pipe.client.close();
  }

  /** Whether the link between two nodes is cut in any direction. `from` can also be a client. */
  areApart(from: number, to: number): boolean {
    if (from >= this.#cuts.length) return false;
    return this.network.link(from, to).isCut || this.network.link(to, from).isCut;
  }

  readonly #relay: Relay = (from, client, name, handler, signal) => {
    const { network } = this;
    const delayUs = (): number =>
      this.#rng.between(network.model.minDelayUs, network.model.maxDelayUs);
    return new Promise((resolve, reject) => {
      const fail = (): void =>
        reject(new RaftError("RAFT_CONNECTION_LOST", `cannot reach ${name}`));
      signal.addEventListener("abort", fail, { once: true });
      network.scheduler.after(2 * delayUs(), KIND.clientFrame, from.actor, () => {
        const slot = from.slotOf(name);
        if (signal.aborted || slot === undefined) return fail();
        if (this.areApart(from.actor.slot, slot)) return;
        const leader = network.at(slot);
        if (leader?.name !== name) return fail();
        const pipe = new Pipe(this, from.actor, leader.actor, delayUs);
        pipe.member.caller = client.caller;
        const server = leader.handler.onClient(pipe.member);
        if (server === undefined) return fail();
        pipe.member.serve(server);
        pipe.client.serve(handler);
        resolve(pipe.client);
      });
    });
  };

  add(pipe: Pipe): void {
    this.#pipes.add(pipe);
  }

  remove(pipe: Pipe): void {
    this.#pipes.delete(pipe);
  }
}

export interface SimClientLinkOptions {
  readonly clients: ClientNetwork;
  /** The client's process. */
  readonly actor: Actor;
  readonly seed: number;
  /** The name and the role of the client. By default, it may do everything. */
  readonly caller?: Connection["caller"];
  /** Returns the node that has an address, or `"silent"` if the address drops all packets. */
  readonly resolve: (address: string) => number | "silent" | undefined;
}

export class SimClientLink implements ClientLink {
  readonly #options: SimClientLinkOptions;
  readonly #rng: Rng;
  readonly #open = new Set<Pipe>();
  #isClosed = false;

  constructor(options: SimClientLinkOptions) {
    this.#options = options;
    this.#rng = new Rng(options.seed, `client link ${options.actor.slot}`);
    options.clients.addClient(options.actor);
  }

  connect(
    address: string,
    handler: ConnectionHandler,
    signal: AbortSignal,
    relayTo?: string,
  ): Promise<Connection> {
    const { clients, actor } = this.#options;
    const { scheduler } = clients.network;
    return new Promise((resolve, reject) => {
      const onAbort = (): void => {
        reject(new RaftError("RAFT_ABORTED", `connecting to ${address} was aborted`));
      };
      if (signal.aborted) return onAbort();
      signal.addEventListener("abort", onAbort, { once: true });
      scheduler.after(this.#delayUs(), KIND.clientFrame, actor, () => {
        if (signal.aborted) return;
        const node = this.#options.resolve(address);
        // A node that is cut off does not answer, so the connection attempt lasts until the caller aborts it.
        if (node === "silent" || (node !== undefined && clients.isCut(node))) return;
        signal.removeEventListener("abort", onAbort);
        const connection = this.#connectTo(node, handler, relayTo);
        if (connection === undefined) {
          reject(new RaftError("RAFT_CONNECTION_LOST", `cannot connect to ${address}`));
        } else {
          resolve(connection);
        }
      });
    });
  }

  close(): Promise<void> {
    this.#isClosed = true;
    for (const pipe of this.#open) pipe.client.close();
    return Promise.resolve();
  }

  #connectTo(
    node: number | undefined,
    handler: ConnectionHandler,
    relayTo: string | undefined,
  ): Connection | undefined {
    const { clients, actor } = this.#options;
    const transport = node === undefined ? undefined : clients.network.at(node);
    if (transport === undefined || this.#isClosed) return undefined;

    const pipe = new Pipe(clients, actor, transport.actor, () => this.#delayUs());
    pipe.member.relayTo = relayTo;
    pipe.member.caller = this.#options.caller ?? pipe.member.caller;
    const server = transport.handler.onClient(pipe.member);
    if (server === undefined) return undefined;
    this.#open.add(pipe);
    pipe.member.serve(server);
    pipe.client.serve({
      onFrame: (frame) => handler.onFrame(frame),
      onDrained: () => handler.onDrained?.(),
      onClose: (error) => {
        this.#open.delete(pipe);
        handler.onClose(error);
      },
    });
    return pipe.client;
  }

  #delayUs(): number {
    const { minDelayUs, maxDelayUs } = this.#options.clients.network.model;
    return this.#rng.between(minDelayUs, maxDelayUs);
  }
}

/** A connection between a client and a node. */
class Pipe {
  readonly node: number;
  readonly client: PipeEnd;
  readonly member: PipeEnd;
  readonly #clients: ClientNetwork;
  #isHanging = false;

  constructor(clients: ClientNetwork, client: Actor, member: Actor, delayUs: () => number) {
    this.node = member.slot;
    this.#clients = clients;
    this.client = new PipeEnd(this, client, `n${member.slot + 1}`, delayUs);
    this.member = new PipeEnd(this, member, `client ${client.slot}`, delayUs);
    this.client.other = this.member;
    this.member.other = this.client;
    clients.add(this);
  }

  /** Whether all frames are lost, without either end knowing. */
  get isHanging(): boolean {
    this.#isHanging ||= this.#clients.areApart(this.client.actor.slot, this.node);
    return this.#isHanging;
  }

  get network(): SimNetwork {
    return this.#clients.network;
  }

  get cloggedUntilUs(): number {
    return this.#clients.cloggedUntilUs(this.node);
  }

  release(): void {
    this.client.release();
    this.member.release();
  }

  hang(): void {
    this.#isHanging = true;
  }

  /** Ends the connection after a crash. `survivor` is the end in the other process. */
  break(survivor: PipeEnd): void {
    this.#isHanging = true;
    this.#clients.remove(this);
    survivor.finish(new RaftError("RAFT_CONNECTION_LOST", "the node has crashed"));
  }

  settle(): void {
    if (this.client.isClosed && this.member.isClosed) this.#clients.remove(this);
  }
}

/** One end of a connection. */
class PipeEnd implements Connection {
  readonly remote: string;
  caller: Connection["caller"];
  relayTo: string | undefined;
  other: PipeEnd | undefined;
  isClosed = false;
  bufferedBytes = 0;
  readonly #pipe: Pipe;
  readonly #actor: Actor;
  readonly #delayUs: () => number;
  #handler: ConnectionHandler | undefined;
  #lastArrivalUs = 0;
  /** Frames that are held back by the fault "clog-clients", in order. */
  #held: (() => void)[] = [];

  constructor(pipe: Pipe, actor: Actor, remote: string, delayUs: () => number) {
    this.#pipe = pipe;
    this.#actor = actor;
    this.remote = remote;
    this.caller = { name: this.remote, role: "member" };
    this.#delayUs = delayUs;
  }

  serve(handler: ConnectionHandler): void {
    this.#handler = handler;
  }

  send(frame: Uint8Array): void {
    if (this.isClosed || !this.#actor.isAlive) return;
    this.bufferedBytes += frame.length;
    const copy = Buffer.from(frame);
    this.#dispatch(digestOf(copy), () => {
      this.bufferedBytes -= copy.length;
      this.other?.receive(copy);
      if (this.bufferedBytes === 0 && !this.isClosed && this.#actor.isAlive)
        this.#handler?.onDrained?.();
    });
  }

  close(): void {
    if (this.isClosed || !this.#actor.isAlive) return;
    this.finish(undefined);
    this.#dispatch(0, () => this.other?.finish(undefined));
  }

  /** Closes this end and notifies its handler. Idempotent. */
  finish(error: Error | undefined): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#pipe.settle();
    if (this.#actor.isAlive) this.#handler?.onClose(error);
  }

  receive(frame: Uint8Array): void {
    if (this.isClosed) return;
    try {
      this.#handler?.onFrame(frame);
    } catch {
      // By contract, an exception of `onFrame` closes the connection, and `onClose` notifies the handler.
      this.close();
    }
  }

  #dispatch(digest: number, arrive: () => void): void {
    const { scheduler } = this.#pipe.network;
    const { nowUs } = scheduler;
    this.#lastArrivalUs = Math.max(this.#lastArrivalUs + 1, nowUs + this.#delayUs());
    const to = this.other?.actor;
    scheduler.after(
      this.#lastArrivalUs - nowUs,
      KIND.clientFrame,
      to,
      () => {
        if (this.#pipe.isHanging) return;
        if (this.#held.length > 0 || this.#pipe.cloggedUntilUs > scheduler.nowUs) {
          return this.#hold(arrive);
        }
        this.#land(arrive);
      },
      digest,
    );
  }

  #hold(arrive: () => void): void {
    const { scheduler } = this.#pipe.network;
    this.#held.push(arrive);
    if (this.#held.length > 1) return;
    const waitUs = this.#pipe.cloggedUntilUs - scheduler.nowUs;
    scheduler.after(waitUs, KIND.clientFrame, this.other?.actor, () => this.release());
  }

  /** Delivers the frames that were held back. */
  release(): void {
    for (const arrive of this.#held.splice(0)) if (!this.#pipe.isHanging) this.#land(arrive);
  }

  #land(arrive: () => void): void {
    arrive();
  }

  get actor(): Actor {
    return this.#actor;
  }
}
