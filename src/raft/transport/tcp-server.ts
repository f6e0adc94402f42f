/**
 * Accepts connections, with or without TLS, and keeps them in a waiting room until their handshake is complete. Shares the
 * limited number of client connections fairly, so that one client cannot keep the others out.
 */

import { createServer, type AddressInfo, type Server, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { createServer as createTlsServer, Server as TlsServer, type TLSSocket } from "node:tls";
import { BACKLOG, cannotListen, WaitingRoom } from "../util/ports.ts";
import { formatAddress, type Address } from "../util/address.ts";
import { codeOf, isRaftError, messageOf } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { adopt, tie, withRemote } from "./dial.ts";
import { HANDSHAKE_TIMEOUT_MS } from "./frame-socket.ts";
import type { Security } from "./authentication.ts";

/** Maximum number of failed handshakes that are logged in a minute. Strangers can cause any number of different errors. */
const MAX_WARNINGS_PER_MINUTE = 20;

/**
 * Passes each incoming stream of bytes to `accept`, which authenticates it. `host` names its sender in the log, and lets the limits on connections
 * tell senders apart. Its default is the address of a socket. Returns the function that stops listening.
 */
export type Listen = (
  accept: (stream: Duplex, host?: string) => void,
) => (() => unknown) | Promise<() => unknown>;

export interface TcpServerOptions {
  /** Replaces TCP. */
  readonly listen?: Listen | undefined;
  readonly address: Address;
  readonly security: Security;
  /** Maximum number of connections that have not completed the handshake. */
  readonly maxPending: number;
  readonly clock: Clock;
  /**
   * Performs the handshake of an accepted socket, and calls `keep` if the connection should stay open. Otherwise the connection is closed
   * when the handshake timeout expires. Rejects if the handshake fails.
   */
  onSocket(socket: Socket, keep: () => void): Promise<void>;
  /** Called with the address of the TCP server, before it accepts a connection. */
  onListening(bound: AddressInfo): void;
  /** Called for each handshake that fails, also if it is not logged. */
  onRefusal(): void;
  /** Reports a problem with a connection from `remoteHost`. Returns whether the problem was logged. */
  onProblem(remoteHost: string, problem: string): boolean;
}

export class TcpServer {
  readonly #options: TcpServerOptions;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #room: WaitingRoom;
  /** Number of warnings about handshakes in the minute that has started at `since`. */
  #warnings = { count: 0, since: -Infinity };
  #listening: Promise<void> | undefined;
  #stopListening: unknown;
  #streams = 0;
  #closed = false;

  constructor(options: TcpServerOptions) {
    this.#options = options;
    const { security, clock, maxPending } = options;
    const tls = security.serverOptions();
    this.#room = new WaitingRoom({
      clock,
      size: maxPending,
      timeoutMs: HANDSHAKE_TIMEOUT_MS,
      // TLS has answered the first message, and waits for the second one.
      hasProgressed: (socket) => socket.bytesWritten > 0,
      onClosed: (host, reason) =>
        reason === "late"
          ? this.#warn(host, `no handshake within ${HANDSHAKE_TIMEOUT_MS} ms`)
          : this.#warn(host, "too many connections without a handshake: the oldest are closed"),
    });
    this.#server = tls === undefined ? createServer() : this.#secured(createTlsServer(tls));
    this.#server.on("connection", (socket: Socket) => {
      this.#admit(socket);
      if (tls === undefined && !socket.destroyed) void this.#serve(socket);
    });
  }

  #secured(server: TlsServer, host?: string): TlsServer {
    server.on("secureConnection", (socket: Socket) => void this.#serve(socket));
    server.on("tlsClientError", (error: Error, socket: TLSSocket) => {
      // A connection that just ends is a check of the port, or was closed by the waiting room.
      const hasEnded = "code" in error && error.code === "ECONNRESET" && !socket.authorizationError;
      // OpenSSL does not show the bytes that it has refused.
      const hint = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(codeOf(error) ?? "")
        ? "the caller has no secret or certificate, or a balancer uses the PROXY protocol, so "
        : "";
      if (!hasEnded)
        this.#warn(
          host ?? socket.remoteAddress ?? "unknown",
          `${hint}TLS failed: ${this.#options.security.failureOf(socket) ?? tlsReason(error, socket)}`,
        );
      socket.destroy();
    });
    return server;
  }

  /** Each stream gets a TLS server of its own, because a TLS socket does not say to which stream it belongs. */
  #onStream(given: Duplex, sender: string | undefined): void {
    const stream = adopt(given);
    if (stream.destroyed) return;
    const host = sender ?? (given as Socket).remoteAddress ?? "unknown";
    const remote = { host, port: (this.#streams += 1) };
    this.#admit(withRemote(stream, remote));
    if (stream.destroyed) return;
    const server = createTlsServer({ ...this.#options.security.serverOptions() });
    server.on("secureConnection", (socket) => tie(socket, stream, remote));
    this.#secured(server, host).emit("connection", stream);
  }

  /** The address as `host:port`, or `undefined` while the server is not listening. */
  get address(): string | undefined {
    if (this.#options.listen) return formatAddress(this.#options.address);
    const bound = this.#server.address();
    return bound === null || typeof bound === "string"
      ? undefined
      : formatAddress({ host: bound.address, port: bound.port });
  }

  /**
   * Starts listening. Rejects with `RAFT_ADDRESS_IN_USE`, or with `RAFT_INVALID_OPTION` if the address does not belong to
   * this host.
   */
  listen(): Promise<void> {
    const { listen } = this.#options;
    if (listen !== undefined) return (this.#listening = this.#listenWith(listen));
    this.#listening = new Promise((resolve, reject) => {
      this.#server.once("error", (error) => reject(cannotListen(this.#options.address, error)));
      // Otherwise the workers of `node:cluster` would share the port, and a connection could reach any of them.
      this.#server.listen({ ...this.#options.address, exclusive: true, backlog: BACKLOG }, () => {
        this.#server.on("error", (error) => this.#options.onProblem("server", messageOf(error)));
        this.#options.onListening(this.#server.address() as AddressInfo);
        resolve();
      });
    });
    return this.#listening;
  }

  async #listenWith(listen: Listen): Promise<void> {
    try {
      this.#stopListening = await listen((stream, host) => this.#onStream(stream, host));
    } catch (error) {
      throw cannotListen(this.#options.address, Object(error) as Error);
    }
  }

  /** Uses the current certificates from now on. This is not needed for secrets, because each handshake reads the current secrets. */
  renewCertificates(): void {
    const tls = this.#options.security.serverOptions();
    if (tls === undefined || !(this.#server instanceof TlsServer)) return;
    this.#server.setSecureContext(tls);
    // Handshakes that have begun still trust the former authorities.
    this.#room.clear();
  }

  /** Stops listening and destroys all accepted sockets. Resolves when the port is free. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#room.clear();
    for (const socket of this.#sockets) socket.destroy();
    await this.#listening?.catch(() => undefined);
    if (typeof this.#stopListening === "function") await this.#stopListening();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #admit(socket: Socket): void {
    if (this.#closed) {
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    this.#room.enter(socket);
  }

  async #serve(socket: Socket): Promise<void> {
    const host = socket.remoteAddress ?? "unknown";
    try {
      await this.#options.onSocket(socket, () => this.#room.release(socket));
    } catch (error) {
      // The waiting room has its own warnings for the connections that it closes.
      const isClosedHere = isRaftError(error, "RAFT_CONNECTION_LOST") && !socket.readableEnded;
      if (!isClosedHere) this.#warn(host, messageOf(error));
      socket.destroy();
    }
  }

  #warn(host: string, problem: string): void {
    this.#options.onRefusal();
    const now = this.#options.clock.now();
    if (now - this.#warnings.since >= 60_000) this.#warnings = { count: 0, since: now };
    if (this.#warnings.count < MAX_WARNINGS_PER_MINUTE && this.#options.onProblem(host, problem))
      this.#warnings.count += 1;
  }
}

/**
 * Returns a readable reason for a failed TLS handshake. The message of OpenSSL refers to its source code, but the property
 * `reason` is understandable. A problem with a certificate is only in `authorizationError`: the error itself then says that
 * the connection was closed.
 */
function tlsReason(error: Error, { authorizationError }: TLSSocket): string {
  if (authorizationError) return `the certificate was not accepted: ${String(authorizationError)}`;
  return "reason" in error && typeof error.reason === "string" ? error.reason : messageOf(error);
}

/** The source of a client connection. */
export interface Origin {
  readonly host: string;
  /**
   * The id that the client's process has chosen for itself. It reveals a process that leaks connections, unless the process fakes its id.
   */
  readonly process: string;
}

/** A client connection that occupies one of the limited slots. */
export interface Place extends Origin {
  /** Time of the last frame in either direction, or of the handshake. */
  readonly usedAt: number;
  /** Whether the last frame came from the client. */
  readonly isWaiting: boolean;
}

/** Idle time in milliseconds after which a connection may be closed to make room. Its client reconnects on its next call. */
const IDLE_MS = 2000;

/**
 * Returns the connection that must make room for a new one, or `undefined` if the new one must be refused.
 *
 * The first choice is a connection of the host with the most connections. Within the newcomer's own host, processes are compared instead.
 * That host or process must have at least two more connections than the newcomer's, so that it cannot take the slot back. The second choice
 * is an idle connection whose process has at least as many connections as the newcomer's process.
 */
export function placeToTake<Held extends Place>(
  places: readonly Held[],
  newcomer: Origin,
  now: number,
): Held | undefined {
  const hosts = new Map<string, { count: number; readonly processes: Map<string, number> }>();
  for (const { host, process } of places) {
    const share = hosts.get(host) ?? { count: 0, processes: new Map<string, number>() };
    share.count += 1;
    share.processes.set(process, (share.processes.get(process) ?? 0) + 1);
    hosts.set(host, share);
  }
  const ofHost = ({ host }: Origin): number => hosts.get(host)?.count ?? 0;
  const ofProcess = ({ host, process }: Origin): number =>
    hosts.get(host)?.processes.get(process) ?? 0;
  const isGreedy = (place: Place): boolean => {
    const count = place.host === newcomer.host ? ofProcess : ofHost;
    return count(place) > count(newcomer) + 1;
  };
  const isSpare = (place: Place): boolean =>
    !place.isWaiting && now - place.usedAt >= IDLE_MS && ofProcess(place) >= ofProcess(newcomer);
  const goesBefore = (a: Place, b: Place): boolean =>
    (ofHost(a) - ofHost(b) || ofProcess(a) - ofProcess(b) || b.usedAt - a.usedAt) > 0;
  const firstOf = (candidates: readonly Held[]): Held | undefined =>
    candidates.reduce<Held | undefined>(
      (first, place) => (first === undefined || goesBefore(place, first) ? place : first),
      undefined,
    );
  return firstOf(places.filter(isGreedy)) ?? firstOf(places.filter(isSpare));
}
