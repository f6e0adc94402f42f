/** The TCP implementation of `Connection`, for clients and members. */

import { RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { type Frame, frameOf } from "./frame.ts";
import type { FrameSocket } from "./frame-socket.ts";
import { CLIENT_LIMITS } from "./tcp-limits.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";

export class TcpConnection implements Connection {
  /** Time of the last frame in either direction, or of the handshake. */
  usedAt: number;
  /** Whether the last frame came from the other side. */
  isWaiting = false;
  readonly #socket: FrameSocket;
  readonly #clock: Clock;
  #greeting: Frame | undefined;

  /** `greeting` is the last frame of the handshake, if it has not been sent yet. */
  constructor(socket: FrameSocket, clock: Clock, greeting?: Frame) {
    socket.limit(CLIENT_LIMITS);
    this.#socket = socket;
    this.#clock = clock;
    this.#greeting = greeting;
    this.usedAt = clock.now();
  }

  /** Passes all frames to `handler`. At the end, calls `onClose` before the handler. */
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

  get remote(): string {
    return this.#socket.remote;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  /** All frames must arrive. If too many bytes wait, the connection is therefore closed instead of dropping some. */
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

  close(): void {
    this.greet();
    this.#socket.close();
  }
}
