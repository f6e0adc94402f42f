/** Connects clients to members over TCP. Both sides use the same implementation of `Connection`. */

import type { LookupAddress } from "node:dns";
import { isIP } from "node:net";
import { messageOf, RaftError } from "../errors.ts";
import { clockMethods, systemClock, type Clock } from "../interfaces/clock.ts";
import { addressFrom } from "../util/address.ts";
import {
  anyFunction,
  checkOptions,
  hasMethods,
  identifier,
  type Rules,
} from "../util/check-options.ts";
import { Scope } from "../util/scope.ts";
import { abortWith, dial, rotated, type Dial } from "./dial.ts";
import { greetAs } from "./handshake.ts";
import { addressesOf, chooseAddress, learn } from "./host-names.ts";
import { credentialRules, Security, type Credentials } from "./authentication.ts";
import type { Caller, ClientLink, Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { frameOf, type Frame } from "./frame.ts";
import { CLIENT_LIMITS, HANDSHAKE_TIMEOUT_MS, type FrameSocket } from "./frame-socket.ts";

/** Options of a `TcpClientLink`. All of them are optional. */
export interface TcpClientLinkOptions extends Credentials {
  /** Replaces TCP, for members with `streamTransport`. It needs a secret, a token or certificates. */
  readonly dial?: Dial | undefined;
  /** The clock for the handshake timeout. Default: the system clock. */
  readonly clock?: Clock | undefined;
  /** The name of the expected cluster. The link refuses members of other clusters. By default every cluster is accepted. */
  readonly clusterName?: string | undefined;
}

const rules: Rules<keyof TcpClientLinkOptions> = {
  dial: anyFunction,
  clock: hasMethods(...clockMethods),
  // In a handshake, an empty id stands for any cluster, so it is refused here.
  clusterName: identifier,
  ...credentialRules,
};

/** Connects one client to members over TCP. Closing the client also closes the link. */
export class TcpClientLink implements ClientLink {
  readonly #options: TcpClientLinkOptions & { readonly clock: Clock };
  readonly #security: Security;
  /** One controller for each connection that is open or being opened. */
  readonly #open = new Set<AbortController>();
  /** The uid of the first cluster that this link has reached, or `""`. */
  #clusterUid = "";
  #closed = false;

  /** Creates a link, without connecting yet. Throws `RAFT_INVALID_OPTION`. */
  constructor(options: TcpClientLinkOptions = {}) {
    checkOptions(options, rules);
    this.#options = { ...options, clock: options.clock ?? systemClock };
    this.#security = new Security(options, "client");
    if (options.dial !== undefined) this.#security.assertFitForStreams();
  }

  /**
   * Replaces the secret, the token or the certificates. Connections that rely on a removed secret or authority are closed, and the client
   * reconnects. Invalid changes throw `RAFT_INVALID_OPTION` and have no effect.
   */
  setCredentials(changes: Credentials): void {
    this.#security.update(changes);
  }

  /**
   * Connects to the member at `address`. Rejects with `RAFT_CONNECTION_LOST` if that fails, with the code of the
   * `PeerRefusal` if the client or the member refuses the other side, with `RAFT_ABORTED` if `signal` aborts, and with
   * `RAFT_STOPPED` if the link is closed. Apart from `onProgress`, `handler` is called only after the promise has resolved.
   *
   * If a host name has several addresses, the link skips those that refuse it or are silent, and prefers the cluster that it has reached
   * before. A new link rejects with `RAFT_WRONG_CLUSTER` if two clusters accept it.
   */
  async connect(
    address: string,
    handler: ConnectionHandler,
    signal: AbortSignal = new AbortController().signal,
    relayTo?: string,
  ): Promise<Connection> {
    if (this.#closed) throw stopped();
    const { clock, clusterName = "" } = this.#options;
    const opening = new AbortController();
    this.#open.add(opening);
    const detach = abortWith(signal, opening, address);
    try {
      const onProgress = (): void => handler.onProgress?.();
      const options = {
        dial: this.#options.dial,
        security: this.#security,
        clock,
        controller: opening,
        onProgress,
      };
      const open = (host: LookupAddress | undefined, controller: AbortController) =>
        dial(address, { ...options, hosts: host && [host], controller }, async (socket) => {
          const { peer } = await greetAs("client", socket, address, clusterName, relayTo);
          return { connection: new TcpConnection(socket, clock), clusterUid: peer.clusterUid };
        });
      const hosts = options.dial ? [] : await hostsOf(address, clock, opening.signal);
      const { connection, clusterUid } = await (hosts.length > 1
        ? chooseAddress(address, hosts, this.#clusterUid, options, open)
        : open(hosts[0], opening));
      this.#clusterUid ||= clusterUid;
      clock.defer(() => connection.serve(handler, () => this.#open.delete(opening)));
      return connection;
    } catch (error) {
      this.#open.delete(opening);
      throw error;
    } finally {
      detach();
    }
  }

  /** Looks up the host name of `address` in the background, so that `connect` works even if the name server fails later. */
  prepare(address: string): void {
    const host = addressFrom(address)?.host;
    if (host !== undefined && isIP(host) === 0 && !this.#options.dial)
      learn(host, this.#options.clock);
  }

  /** Closes all connections and aborts the attempts to connect. Idempotent. */
  close(): Promise<void> {
    this.#closed = true;
    for (const open of this.#open) open.abort(stopped());
    return Promise.resolve();
  }
}

/** Looks up the host name of `address`. Resolves with an empty list for an IP address. */
async function hostsOf(
  address: string,
  clock: Clock,
  signal: AbortSignal,
): Promise<LookupAddress[]> {
  const host = addressFrom(address)?.host;
  if (host === undefined || isIP(host) !== 0) return [];
  const late = (): Error => new Error(`${host} has no address after ${HANDSHAKE_TIMEOUT_MS} ms`);
  using scope = new Scope(clock, signal).endAfter(HANDSHAKE_TIMEOUT_MS, late);
  try {
    return rotated(await scope.race(addressesOf(host, clock)));
  } catch (cause) {
    signal.throwIfAborted();
    const text = `cannot connect to ${address}: ${messageOf(cause)}`;
    throw new RaftError("RAFT_CONNECTION_LOST", text, { cause });
  }
}

function stopped(): RaftError {
  return new RaftError("RAFT_STOPPED", "the client link is closed");
}

export class TcpConnection implements Connection {
  readonly remote: string;
  readonly caller: Caller;
  readonly relayTo: string | undefined;
  /** Time of the last frame in either direction, or of the handshake. */
  usedAt: number;
  /** Whether the last frame came from the other side. */
  isWaiting = false;
  readonly #socket: FrameSocket;
  readonly #clock: Clock;
  #greeting: Frame | undefined;

  /** Wraps a socket after its handshake. Pass `greeting` if the last frame of the handshake has not been sent yet. */
  constructor(
    socket: FrameSocket,
    clock: Clock,
    greeting?: Frame,
    other: Pick<Connection, "caller" | "relayTo"> & { readonly remote?: string } = socket.proof,
  ) {
    this.remote = other.remote ?? socket.remote;
    this.caller = other.caller;
    this.relayTo = other.relayTo;
    socket.limit(CLIENT_LIMITS);
    this.#socket = socket;
    this.#clock = clock;
    this.#greeting = greeting;
    this.usedAt = clock.now();
  }

  /** Passes all frames to `handler`. When the connection ends, calls `onClose` and then `handler.onClose`. */
  serve(handler: ConnectionHandler, onClose: (error: Error | undefined) => void): void {
    this.#socket.serve({
      onProgress: () => handler.onProgress?.(),
      onFrame: (frame) => {
        this.usedAt = this.#clock.now();
        this.isWaiting = true;
        handler.onFrame(frame);
      },
      onDrained: () => handler.onDrained?.(),
      onClose: (error) => {
        onClose(error);
        handler.onClose(error);
      },
    });
  }

  /** Sends the last frame of the handshake, unless it has been sent. It must come before all other frames. */
  greet(): void {
    const greeting = this.#greeting;
    this.#greeting = undefined;
    if (greeting !== undefined) this.#socket.send(greeting);
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  /** Sends a frame. If too many bytes are queued, it closes the connection, because frames to and from clients must never be dropped. */
  send(body: Uint8Array): void {
    this.greet();
    this.usedAt = this.#clock.now();
    this.isWaiting = false;
    const frame = frameOf([body]);
    const { maxBytes } = CLIENT_LIMITS.queue;
    if (this.bufferedBytes + frame.bytes > maxBytes) {
      this.#socket.close(
        new RaftError(
          "RAFT_CONNECTION_LOST",
          `${this.remote} is not reading: more than ${maxBytes} bytes wait to be sent`,
        ),
      );
      return;
    }
    this.#socket.send(frame);
  }

  setPaused(isPaused: boolean): void {
    this.#socket.setPaused(isPaused);
  }

  close(): void {
    this.greet();
    this.#socket.close();
  }
}
