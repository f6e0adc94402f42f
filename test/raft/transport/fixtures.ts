/** Helpers for the tests of the TCP transport: certificates, and members whose events can be awaited. */

import { readFileSync } from "node:fs";
import { isRaftError, type RaftErrorCode } from "../../../src/raft/errors.ts";
import { heartbeat } from "../../../src/raft/conformance/transport-world.ts";
import { systemClock, type Clock } from "../../../src/raft/interfaces/clock.ts";
import type { Logger } from "../../../src/raft/interfaces/logger.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import type { TlsOptions } from "../../../src/raft/transport/tls.ts";
import type {
  Connection,
  ConnectionHandler,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
} from "../../../src/raft/interfaces/transport.ts";

const folder = new URL("certificates/", import.meta.url);

function read(file: string): Buffer {
  return readFileSync(new URL(file, folder));
}

/** Reads the certificate with this file name, and the authority that its owner trusts. */
export function certificate(name: string, authority = "ca"): TlsOptions {
  return { cert: read(`${name}.crt`), key: read(`${name}.key`), ca: read(`${authority}.crt`) };
}

/** A list of events. Tests can wait for an event. */
export class Events<Item> {
  readonly items: Item[] = [];
  #waiting: { readonly test: (item: Item) => boolean; readonly resolve: (item: Item) => void }[] =
    [];

  add(item: Item): void {
    this.items.push(item);
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const waiter of waiting) {
      if (waiter.test(item)) waiter.resolve(item);
      else this.#waiting.push(waiter);
    }
  }

  /** Resolves to the first event for which `test` returns true, whether it has already happened or not. */
  until(test: (item: Item) => boolean = () => true): Promise<Item> {
    const past = this.items.find(test);
    if (past !== undefined) return Promise.resolve(past);
    return new Promise((resolve) => this.#waiting.push({ test, resolve }));
  }
}

class TestLogger implements Logger {
  readonly warnings = new Events<string>();
  info(): void {}
  warn(message: string): void {
    this.warnings.add(message);
  }
  error(message: string): void {
    this.warnings.add(message);
  }
}

export interface NodeOptions {
  readonly clock?: Clock;
  readonly clusterName?: string;
  /** The storage id, which is the second part of the node id. */
  readonly store?: string;
  readonly maxClients?: number;
  readonly tls?: TlsOptions;
  readonly secret?: string | readonly string[];
  readonly listen?: string;
  readonly insecure?: boolean;
  /** The address of the member. Default: a free port on loopback. */
  readonly address?: string;
  readonly random?: () => number;
}

/** A started transport. Its events can be awaited. */
export class TestNode {
  readonly name: string;
  /** The name and the store, for example `n1/a`. */
  readonly id: string;
  readonly transport: TcpTransport;
  readonly logger = new TestLogger();
  readonly received = new Events<PeerMessage>();
  /** The senders of the parts of messages that have arrived. */
  readonly parts = new Events<string>();
  /** The ids of the peers that were reported as gone. */
  readonly gone = new Events<string>();
  readonly refusals = new Events<{ readonly peer: string; readonly refusal: PeerRefusal }>();
  /** The peers for which `admitPeer` was called. */
  readonly admissions = new Events<PeerIdentity>();
  readonly clients = new Events<Connection>();
  readonly clientEnds = new Events<Error | undefined>();
  admit: (peer: PeerIdentity) => PeerRefusal | undefined = () => undefined;
  serve: (connection: Connection) => ConnectionHandler = (connection) => ({
    onFrame: (frame) => connection.send(frame),
    onClose: (error) => this.clientEnds.add(error),
  });

  private constructor(
    name: string,
    { store = "a", listen, insecure, tls, secret, maxClients }: NodeOptions,
  ) {
    this.name = name;
    this.id = `${name}/${store}`;
    this.transport = new TcpTransport({ listen, insecure, tls, secret, maxClients });
    nodes.add(this);
  }

  static async start(name: string, options: NodeOptions = {}): Promise<TestNode> {
    const node = new TestNode(name, options);
    const { clusterName = "cluster", clock = systemClock, random = () => 0.5 } = options;
    const { address = "127.0.0.1:0" } = options;
    const { id: nodeId, logger } = node;
    await node.transport.start(
      { clusterName, name, nodeId, address, clock, random, logger },
      {
        onMessage: (message) => node.received.add(message),
        onProgress: (from) => node.parts.add(from),
        onPeerGone: (id) => node.gone.add(id),
        introduce: () => node.identity,
        admitPeer: (peer) => {
          node.admissions.add(peer);
          return node.admit(peer);
        },
        onRefused: (peer, refusal) => node.refusals.add({ peer, refusal }),
        onClient: (connection) => {
          node.clients.add(connection);
          return node.serve(connection);
        },
      },
    );
    return node;
  }

  /** The identity that the node sends to others. */
  get identity(): PeerIdentity {
    const { name, id: nodeId, address } = this;
    return { name, nodeId, clusterUid: "uid", address, formatVersion: 1, stateMachine: "counter" };
  }

  get address(): string {
    return this.transport.address ?? "not started";
  }

  get port(): number {
    return Number(this.address.split(":").at(-1));
  }

  /** Sets the list of peers to `others`, with their real addresses or with given ones. */
  join(
    ...others: readonly (TestNode | { readonly name: string; readonly address: string })[]
  ): void {
    this.transport.setPeers(others.map(({ name, address }) => ({ name, addresses: [address] })));
  }
}

const nodes = new Set<TestNode>();

/** Closes all transports that tests have started. */
export async function closeAll(): Promise<void> {
  for (const node of nodes) await node.transport.close();
  nodes.clear();
}

/** Returns the code of the error that `run` throws, or its result. */
export function codeOf<Value>(run: () => Value): RaftErrorCode | Value {
  try {
    return run();
  } catch (error) {
    if (isRaftError(error)) return error.code;
    throw error;
  }
}

/** Repeats `send` until `arrival` resolves, because messages are lost before the connection is established. */
export async function sendUntil<Item>(arrival: Promise<Item>, send: () => void): Promise<Item> {
  const arrived = arrival.then(() => true);
  while (!(await Promise.race([arrived, nextTick()]))) send();
  return arrival;
}

/** Resolves to false after the pending I/O events. */
export function nextTick(): Promise<boolean> {
  return new Promise((resolve) => setImmediate(() => resolve(false)));
}

/** Sends a heartbeat with this round until it arrives. */
export function deliver(from: TestNode, to: TestNode, round = 1): Promise<PeerMessage> {
  return sendUntil(
    to.received.until((message) => message.type === "Heartbeat" && message.round === round),
    () => from.transport.send(heartbeat(from.id, to.id, round)),
  );
}
