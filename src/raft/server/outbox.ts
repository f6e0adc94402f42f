/**
 * Buffers the responses of one connection until the client has read them. The responses of a turn are sent together at its end. To wait any
 * longer would delay each of them by another round of the event loop.
 *
 * A small request can have a large response, and a client need not read it. So responses wait as bytes outside of the heap, and all
 * connections of a member share a limit for them.
 */

import type { LogIndex } from "../../core/types.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import type { Connection } from "../interfaces/transport.ts";
import { encodeResponses, MAX_ITEMS_PER_FRAME, TARGET_FRAME_BYTES } from "../protocol/responses.ts";
import type { NodeItem } from "../protocol/responses.ts";
import type { Timeline } from "./timeline.ts";
import { atLimit, type Bounds } from "../util/bounds.ts";

/** Number of bytes in the connection above which further frames are held back. */
const MAX_BUFFERED_BYTES = 4 * 2 ** 20;

/**
 * The room for responses, as multiples of `Bounds.unreadBytes`. The answer to a query can be computed again later. The result of a command
 * may be lost, so there is room for all 256 commands that a client has in flight, even if each returns a value of 1 MiB.
 */
const ROOM = { answer: 1, result: 5 };

/** The part of `Bounds.unreadBytes` that each connection may always have: 32 KiB by default. */
const OWN_PART = 1 / 2048;

/**
 * Maximum delay and maximum count before a client is told which of its requests are waiting. An earlier response takes this notice along. A
 * wait that ends before the notice is sent costs no extra frame.
 */
const REPORT_WAITING_AFTER_MS = 10;
const REPORT_WAITING_AT = 32;

/** The unread responses of all connections of a member. */
export interface Unread {
  bytes: number;
  /** The outboxes that exceed their `OWN_PART`. The outbox whose client has not read for the longest time comes first. */
  readonly large: Set<Outbox>;
}

interface OutboxOptions {
  readonly clock: Clock;
  readonly timeline?: Timeline | undefined;
  readonly unread: Unread;
  readonly bounds: Bounds;
  readonly isWaiting: (id: number) => boolean;
}

export class Outbox {
  /** Number of responses since the client has fallen behind. */
  heldBack = 0;
  readonly #connection: Connection;
  readonly #options: OutboxOptions;
  /** Responses that no frame contains yet, and the rough size of their values. */
  #responses: NodeItem[] = [];
  #responseBytes = 0;
  #frames: Uint8Array[] = [];
  #frameBytes = 0;
  /** Bytes that this connection adds to `Unread.bytes`. */
  #bytes = 0;
  /** When the client has last been seen reading, or has had nothing to read. */
  #readAt = 0;
  /** Ids of the waiting requests that were not reported to the client yet, and the timer for that report. */
  #unreported: number[] = [];
  #reportTimer: Timer | undefined;
  /** Highest log index of a result or an answer. */
  #index: LogIndex = 0;
  /** The log index that the client was told last. It has received all marks up to there. */
  #reportedIndex = -1;
  /** Whether the client must read what was sent before it receives more. */
  #isBehind = false;
  /** Whether a response of this turn had no room. */
  #hasRefused = false;
  #flushing = false;
  #closed = false;

  constructor(connection: Connection, options: OutboxOptions) {
    this.#connection = connection;
    this.#options = options;
  }

  /** Whether the client does not read its responses fast enough. */
  get isBehind(): boolean {
    return this.#isBehind || this.#connection.bufferedBytes > MAX_BUFFERED_BYTES;
  }

  /** Whether a new answer would be dropped, because the outbox has run out of room in this turn or is closed. */
  get isFull(): boolean {
    return this.#hasRefused || this.#closed;
  }

  /** Returns whether a response of this size may be added. One connection gets at most half of the room for answers. */
  hasRoomFor(bytes: number, kind: keyof typeof ROOM): boolean {
    const { unread, bounds } = this.#options;
    if (this.#bytes + bytes <= OWN_PART * bounds.unreadBytes) return true;
    const max = ROOM[kind] * bounds.unreadBytes;
    const hasRoom = unread.bytes < max && (kind === "result" || 2 * this.#bytes < max);
    if (atLimit("unreadBytes", !hasRoom)) this.#hasRefused = true;
    return hasRoom;
  }

  /** Records the log index of a result or an answer. */
  onIndex(index: LogIndex): void {
    if (index > this.#index) this.#index = index;
  }

  /** Queues a response. `bytes` is the rough size of the value in the response. */
  add(response: NodeItem, bytes: number = 0): void {
    if (this.#closed) return;
    this.#responses.push(response);
    this.#responseBytes += bytes;
    if (this.#isBehind) this.heldBack += 1;
    if (this.#responseBytes > TARGET_FRAME_BYTES || this.#responses.length >= MAX_ITEMS_PER_FRAME)
      this.#encode();
    this.#recount();
    this.#flushSoon();
    this.#closeStalled();
  }

  /** Tells the client soon that a request waits. */
  addWaiting(id: number): void {
    if (this.#unreported.push(id) >= REPORT_WAITING_AT) return this.#flushSoon();
    this.#reportTimer ??= this.#options.clock.setTimer(REPORT_WAITING_AFTER_MS, () => {
      this.#reportTimer = undefined;
      this.#flushSoon();
    });
  }

  onDrained(): void {
    // The client has just read, so `#recount` moves this outbox to the end of the set.
    this.#options.unread.large.delete(this);
    if (this.#isBehind) this.#flush();
    else this.#recount();
  }

  /** Discards all responses, also later ones. */
  close(): void {
    this.#closed = true;
    this.#reportTimer?.cancel();
    this.#responses = [];
    this.#frames = [];
    this.#recount();
  }

  #flushSoon(): void {
    if (this.#flushing || this.#isBehind) return;
    this.#flushing = true;
    this.#options.clock.soon(() => this.#flush());
  }

  #flush(): void {
    this.#flushing = false;
    this.#isBehind = false;
    this.#hasRefused = false;
    this.#encode();
    while (!this.#isBehind) {
      const frame = this.#frames.shift();
      if (frame === undefined) break;
      this.#frameBytes -= frame.length;
      this.#connection.send(frame);
      this.#isBehind = this.#connection.bufferedBytes > MAX_BUFFERED_BYTES;
    }
    if (this.#frames.length === 0) this.heldBack = 0;
    this.#recount();
  }

  #encode(): void {
    if (this.#unreported.length > 0) this.#reportWaiting();
    if (this.#responses.length === 0 || this.#closed) return;
    this.#reportTimeline();
    const responses = this.#responses;
    this.#responses = [];
    this.#responseBytes = 0;
    try {
      for (const frame of encodeResponses(responses)) {
        this.#frames.push(frame);
        this.#frameBytes += frame.length;
      }
    } catch {
      // The value of a response cannot be encoded.
      this.#connection.close();
    }
  }

  #recount(): void {
    const { unread, clock, bounds } = this.#options;
    const waiting = this.#responseBytes + this.#frameBytes + this.#connection.bufferedBytes;
    const bytes = this.#closed ? 0 : waiting;
    unread.bytes += bytes - this.#bytes;
    if (bytes > OWN_PART * bounds.unreadBytes && !unread.large.has(this)) {
      this.#readAt = clock.now();
      unread.large.add(this);
    } else if (bytes <= OWN_PART * bounds.unreadBytes && this.#bytes > bytes)
      unread.large.delete(this);
    this.#bytes = bytes;
  }

  #closeStalled(): void {
    const { unread, clock, bounds } = this.#options;
    if (unread.bytes < bounds.unreadBytes) return;
    for (const each of unread.large) {
      if (!atLimit("stalledMs", clock.now() >= each.#readAt + bounds.stalledMs)) return;
      each.close();
      each.#connection.close();
    }
  }

  #reportWaiting(): void {
    const ids = this.#unreported.filter(this.#options.isWaiting);
    this.#unreported = [];
    if (ids.length > 0) this.#responses.push({ type: "waiting", ids });
  }

  /**
   * Sends the current log index and new timeline marks ahead of the responses. An asynchronous query can see a state newer than its index.
   */
  #reportTimeline(): void {
    const { timeline } = this.#options;
    if (timeline === undefined) return;
    const index = Math.max(this.#index, timeline.index);
    if (index <= this.#reportedIndex) return;
    const marks = timeline.marksAfter(this.#reportedIndex);
    this.#responses.unshift({ type: "timeline", index, marks });
    this.#reportedIndex = index;
  }
}
