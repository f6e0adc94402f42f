/**
 * Keeps a connection to one peer open. Reconnects with exponential backoff and jitter.
 *
 * When a process dies, its operating system closes its connections and refuses new ones. So after a connection has ended, the first attempt
 * is immediate, and the peer is reported as gone if it fails. The end of a connection alone says little: proxies and firewalls close them,
 * too.
 */

import { messageOf, RaftError } from "../errors.ts";
import type { Timer } from "../interfaces/clock.ts";
import type { Peer, PeerIdentity, PeerMessage } from "../interfaces/transport.ts";
import { addressFrom, isLoopback } from "../util/address.ts";
import { disconnectChannel } from "../util/diagnostics-channels.ts";
import { dial, hasTimedOut } from "./dial.ts";
import { FRAME_HEADER_BYTES, frameOf } from "./frame.ts";
import { KEEP_ALIVE_MS, PEER_LIMITS, type FrameSocket } from "./frame-socket.ts";
import { greetAsPeer, type Introduced, type PeerResult, type TcpContext } from "./handshake.ts";
import { decodeMessage, encodeMessage, isBulk } from "./messages.ts";
import { backoffMs } from "../util/promises.ts";

/** Delay before the second round of attempts to connect, in milliseconds. The first round is immediate. */
const MIN_DELAY_MS = 20;
const MAX_DELAY_MS = 2000;

/** Attempts on one host are cheap. Short pauses let an empty member bootstrap its cluster soon; see `Transport.redialMs`. */
const MAX_LOOPBACK_DELAY_MS = 100;

/** Minimum time between two immediate attempts after the end of a connection, in milliseconds. */
const IMMEDIATE_EVERY_MS = 500;

/** The connection is closed after this many of the peer's keep-alive intervals without any received data. */
const SILENT_INTERVALS = 3;

/** Body of a keep-alive frame. No peer message starts with this byte. */
const KEEP_ALIVE = Buffer.from([0xc0]);

/** Returns the longest pause in milliseconds between two rounds of attempts, for a member with this address. */
export function longestPauseOf(address: string): number {
  return isLoopback(addressFrom(address)?.host ?? "") ? MAX_LOOPBACK_DELAY_MS : MAX_DELAY_MS;
}

type Occasion = "round" | "new address";

export class TcpPeer {
  /** The peer, with the addresses that each round of attempts tries in turn. */
  #wanted: Peer;
  /** The connection, while there is one. */
  link: PeerLink | undefined;
  readonly #name: string;
  readonly #context: TcpContext;
  /** The controllers of the last attempt in a round, and of the last attempt at a new address. An abort ends the attempt, or closes its connection. */
  readonly #controllers = new Map<Occasion, AbortController>();
  /** The address of the connection, and when it was opened. */
  #address = "";
  #linkedAt = 0;
  /** The next round starts after this address. */
  #skipped = "";
  #rounds = 0;
  /** The timer of the next round. `undefined` during a round, and while there is a connection. */
  #retry: Timer | undefined;
  /** The most recently ended connection. It is kept until a new attempt shows whether the peer's process still runs. */
  #ended: PeerLink | undefined;
  #immediateAt = -Infinity;
  #closed = false;

  /** Starts connecting immediately. */
  constructor(wanted: Peer, context: TcpContext) {
    this.#name = wanted.name;
    this.#wanted = wanted;
    this.#context = context;
    void this.#connect();
  }

  /** The address at which the peer has answered last, or else the first one. */
  get address(): string | undefined {
    return this.#address === "" ? this.#wanted.addresses[0] : this.#address;
  }

  /** Takes the addresses for the next rounds. A new one is also tried at once, because a round waits for seconds at a silent address. */
  update(wanted: Peer): void {
    const address = wanted.addresses.find((each) => !this.#wanted.addresses.includes(each));
    this.#wanted = wanted;
    if (address === undefined || this.link !== undefined) return;
    this.#controllers.get("new address")?.abort();
    void this.#dial(address, "new address");
  }

  close(): void {
    this.#closed = true;
    this.#abortAll();
  }

  #abortAll(except?: Occasion): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    for (const [occasion, controller] of this.#controllers) {
      if (occasion === except) continue;
      this.#controllers.delete(occasion);
      controller.abort();
    }
  }

  /**
   * Closes the connection, and tries the other addresses first. Does nothing while the connection is new, so that two stores with the same
   * name take turns.
   */
  tryOtherAddresses(): void {
    if (this.link === undefined || this.#wanted.addresses.length < 2 || !this.#hasLasted()) return;
    this.#skipped = this.#address;
    this.link.close();
  }

  /** Checks whether the peer still runs after `link` has ended. `link` can be an incoming or an outgoing connection. */
  onEnded(link: PeerLink): void {
    if (this.#closed || this.link !== undefined) return;
    this.#ended = link;
    const now = this.#context.clock.now();
    if (this.#retry === undefined || now < this.#immediateAt + IMMEDIATE_EVERY_MS) return;
    this.#immediateAt = now;
    this.#retry.cancel();
    void this.#connect();
  }

  /** Tries each address once, until one leads to the peer. Never rejects. */
  async #connect(): Promise<void> {
    this.#retry = undefined;
    const { addresses } = this.#wanted;
    const first = addresses.indexOf(this.#skipped) + 1;
    this.#skipped = "";
    for (const address of [...addresses.slice(first), ...addresses.slice(0, first)]) {
      if ((await this.#dial(address, "round")) || this.#closed || this.link !== undefined) return;
      // The peer's last address has failed, so report it as gone now. The other addresses may take seconds to fail.
      if (address === this.#address) this.#reportIfGone(undefined);
    }
    this.#retryLater();
    this.#reportIfGone(undefined);
  }

  /** Reports the peer of the last ended connection as gone, unless the same process (`answeringRun`) has just answered. */
  #reportIfGone(answeringRun: string | undefined): void {
    const ended = this.#ended;
    this.#ended = undefined;
    if (ended !== undefined && ended.run !== answeringRun)
      this.#context.handler.onPeerGone?.(ended.peer.nodeId);
  }

  /** Makes one attempt to connect, including the handshake. Returns whether it has succeeded or is no longer needed. */
  async #dial(address: string, occasion: Occasion): Promise<boolean> {
    const controller = new AbortController();
    this.#controllers.set(occasion, controller);
    const options = { ...this.#context, controller };
    try {
      return await dial(address, options, async (socket) => {
        const result = await greetAsPeer(socket, this.#context, this.#name);
        controller.signal.throwIfAborted();
        if (result.type !== "refused") this.#abortAll(occasion);
        return this.#conclude(socket, address, result);
      });
    } catch (error) {
      if (this.#controllers.get(occasion) !== controller) return true;
      // The port of an ended process refuses at once. After a time-out, the peer may only be busy.
      if (hasTimedOut(controller)) this.#ended = undefined;
      // The report already says that there is no connection to this address.
      const problem = messageOf(error).replace(`cannot connect to ${address}: `, "");
      if (this.#isMissed) this.#report(address, problem);
      return false;
    }
  }

  #conclude(socket: FrameSocket, address: string, result: PeerResult): boolean {
    if (result.type === "refused") {
      socket.end();
      const isNew = this.#report(address, result.problem);
      if (isNew && result.refusal) this.#context.handler.onRefused(this.#name, result.refusal);
      return false;
    }
    const { clock, log } = this.#context;
    log.forget(`${this.#name} ${address}`);
    this.#address = address;
    this.#linkedAt = clock.now();
    this.#skipped = "";
    this.#reportIfGone(result.run);
    const link = new PeerLink(socket, result, this.#context, (error) => {
      this.link = undefined;
      if (!this.#closed && disconnectChannel.hasSubscribers)
        disconnectChannel.publish({ member: this.#context.name, peer: this.#name });
      if (error !== undefined && this.#isMissed) this.#report(address, error.message);
      // Only a connection that has lasted makes the delays short again. Otherwise a member that closes each connection at
      // once would be dialled again and again without a pause.
      if (this.#hasLasted()) this.#rounds = 0;
      this.#retryLater();
      // If `tryOtherAddresses` has closed the connection, the peer still runs, and must not be reported as gone.
      if (this.#skipped === "") this.onEnded(link);
    });
    this.link = link;
    link.open();
    return true;
  }

  get #isMissed(): boolean {
    return !this.#closed && this.#wanted.isOptional !== true;
  }

  #hasLasted(): boolean {
    return this.#context.clock.now() - this.#linkedAt >= MAX_DELAY_MS;
  }

  #retryLater(): void {
    if (this.#closed) return;
    const { address, clock, random } = this.#context;
    const delayMs = backoffMs(MIN_DELAY_MS, longestPauseOf(address), this.#rounds++, random());
    this.#retry = clock.setTimer(delayMs, () => void this.#connect());
  }

  /** Logs a connection problem unless it repeats the previous problem. Returns whether it was logged. */
  #report(address: string, problem: string): boolean {
    const name = this.#name;
    const text = `no connection to ${name} at ${address}: ${problem}`;
    return this.#context.log.warn(`${name} ${address}`, text);
  }
}

/**
 * A connection between two members after its handshake. It carries messages in both directions. Both sides also send
 * keep-alive frames: otherwise a broken network is noticed only when the operating system stops retransmitting, after many
 * minutes.
 */
export class PeerLink {
  readonly peer: PeerIdentity;
  readonly run: string;
  /** The IP address at the other end of the connection. */
  readonly remoteHost: string;
  /** Maximum time without received data, in milliseconds. */
  readonly #maxSilenceMs: number;
  readonly #socket: FrameSocket;
  readonly #context: TcpContext;
  readonly #onClose: (error: Error | undefined) => void;
  #timer: Timer | undefined;
  /** Time without received data. It does not include pauses of this process. */
  #silentMs = 0;
  /**
   * Number of bytes received until the end of the last interval. Bytes are counted, not messages, because a large message
   * may take longer than an interval.
   */
  #receivedBytes = 0;

  /** Wraps a socket after its handshake. `onClose` is called once, when the connection has ended. */
  constructor(
    socket: FrameSocket,
    { peer, keepAliveMs, run }: Introduced,
    context: TcpContext,
    onClose: (error: Error | undefined) => void,
  ) {
    socket.limit(PEER_LIMITS);
    this.#socket = socket;
    this.peer = peer;
    this.run = run;
    this.remoteHost = socket.remoteHost;
    this.#maxSilenceMs = SILENT_INTERVALS * keepAliveMs;
    this.#context = context;
    this.#onClose = onClose;
  }

  /** Starts delivering messages. */
  open(): void {
    this.#watch();
    this.#socket.serve({
      onProgress: () => this.#context.handler.onProgress?.(this.peer.nodeId),
      onFrame: (frame) => this.#onFrame(frame),
      onClose: (error) => {
        this.#timer?.cancel();
        this.#onClose(error);
      },
    });
  }

  send(message: PeerMessage): void {
    const frame = frameOf(encodeMessage(message));
    // The peer has the same limit and would close the connection.
    const bodyBytes = frame.bytes - FRAME_HEADER_BYTES;
    if (bodyBytes <= PEER_LIMITS.maxBodyBytes) {
      this.#socket.send(frame, isBulk(message) ? "bulk" : "urgent");
    } else {
      const problem = `a message of ${bodyBytes} bytes to ${this.peer.name} is too large`;
      this.#context.log.warn("frame", problem);
    }
  }

  close(): void {
    this.#socket.close();
  }

  #onFrame(frame: Uint8Array): void {
    if (KEEP_ALIVE.equals(frame)) return;
    const message = decodeMessage(frame);
    const { from, to, type } = message;
    const { name, nodeId, handler } = this.#context;
    const isForUs = to === nodeId || (type === "Bootstrap" && to === name);
    if (from !== this.peer.nodeId || !isForUs) {
      throw new RaftError(
        "RAFT_BAD_FRAME",
        `received a message from ${from} to ${to} on the connection from ${this.peer.nodeId} to ${nodeId}`,
      );
    }
    handler.onMessage(message);
  }

  #watch(): void {
    this.#timer = this.#context.clock.setTimer(KEEP_ALIVE_MS, () => {
      const { receivedBytes } = this.#socket;
      if (receivedBytes > this.#receivedBytes) this.#silentMs = 0;
      this.#receivedBytes = receivedBytes;
      this.#silentMs += KEEP_ALIVE_MS;
      if (this.#silentMs > this.#maxSilenceMs) {
        const problem = `no data received from ${this.peer.name} for more than ${this.#maxSilenceMs} ms`;
        this.#socket.close(new RaftError("RAFT_CONNECTION_LOST", problem));
        return;
      }
      if (this.#context.handler.admitPeer(this.peer) !== undefined) return this.close();
      this.#socket.send(frameOf([KEEP_ALIVE]));
      this.#watch();
    });
  }
}
