/**
 * A connection between two members after its handshake. It carries messages in both directions. Both sides also send
 * keep-alive frames: otherwise a broken network is noticed only when the operating system stops retransmitting, after many
 * minutes.
 */

import { RaftError } from "../errors.ts";
import type { Timer } from "../interfaces/clock.ts";
import { FRAME_HEADER_BYTES, frameOf } from "./frame.ts";
import type { Dial } from "./dial.ts";
import { KEEP_ALIVE_MS, PEER_LIMITS, type FrameSocket } from "./frame-socket.ts";
import type { LogOnce } from "../util/logging.ts";
import { decodeMessage, encodeMessage, isBulk } from "./messages.ts";
import type { Security } from "./authentication.ts";
import type {
  PeerIdentity,
  PeerMessage,
  TransportContext,
  TransportHandler,
} from "../interfaces/transport.ts";

/** The parts of a started `TcpTransport` that its connections use. */
export interface TcpContext extends TransportContext {
  readonly handler: TransportHandler;
  readonly dial?: Dial | undefined;
  readonly security: Security;
  readonly log: LogOnce;
  /** Random id of this start of the member. */
  readonly run: string;
}

/** A member that has introduced itself. */
export interface Introduced {
  readonly type: "peer";
  readonly peer: PeerIdentity;
  /** Interval at which the member sends keep-alive frames, in milliseconds. */
  readonly keepAliveMs: number;
  /** Random id that the member has chosen at its current start. */
  readonly run: string;
}

/** The connection is closed after this many of the peer's keep-alive intervals without any received data. */
const SILENT_INTERVALS = 3;

/** Body of a keep-alive frame. No peer message starts with this byte. */
const KEEP_ALIVE = Buffer.from([0xc0]);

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
