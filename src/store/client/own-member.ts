/** Connects a client to the member in the same process, and caches the values read from that member (see `protocol/shared-memory.ts`). */

import type { LogIndex, Confirmation } from "../../core/types.ts";
import { DeadlineTimer, onAbort } from "../../raft/util/scope.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import type {
  Board,
  MirrorLink,
  MirrorMessage,
  OwnAnswers,
  OwnRequest,
  OwnValue,
  Port,
} from "../protocol/shared-memory.ts";
import type { StoreBounds } from "../protocol/bounds.ts";
import { lengthOf, type StoredValue } from "../protocol/values.ts";
import { atLimit } from "../../raft/util/bounds.ts";

/** Overhead that is added to the length of each cached value. */
const ENTRY_LENGTH = 160;

/** Time in milliseconds for which the member keeps a read lease after a read has requested one. */
const WANTED_MS = 1000;

/** Fraction of a key's remaining lifetime for which its cached value is used. The members' clocks can run faster than the client's. */
const SHARE_OF_LIFETIME = 0.8;

/** A value that the member has sent. */
export interface Found {
  /** The log index at which it was read. */
  readonly index: LogIndex;
  readonly value: StoredValue | undefined;
  readonly modifiedIndex: LogIndex | undefined;
  /** First cluster time at which the key can expire unnoticed (see `OwnValue`). `Infinity` for a permanent key. */
  readonly safeUntil: number;
  /** The time of the request, by the clock of the client. */
  readonly askedAt: number;
  readonly expiresInMs: number | undefined;
  readonly migration: string | undefined;
  readonly slot: number;
}

interface Asked {
  readonly at: number;
  readonly resolve: (answer: unknown) => void;
}

/** The client's connection to the member in this process. Each restart of the member gets a new instance. */
export class OwnMember implements MirrorLink {
  /** The cluster of the member, according to its last message. */
  clusterUid = "";
  readonly board: Board;
  readonly #clock: Clock;
  readonly #port: Port<readonly OwnRequest[], OwnAnswers>;
  readonly #timeoutMs: number;
  readonly #bounds: StoreBounds;
  readonly #timer: DeadlineTimer;
  /** The requests for which a call waits, oldest first. */
  readonly #asked = new Map<number, Asked>();
  #unsent: OwnRequest[] = [];
  #memberId: string | undefined;
  #lastId = 0;
  #unanswered = 0;
  /** Whether the member has not started yet, or still has unanswered requests that have timed out. */
  #isLate = true;
  #isClosed = false;
  #wantedAt = -Infinity;
  // When the recent values have filled their half of the room, they replace the former ones.
  #recent = new Map<string, Found>();
  #former = new Map<string, Found>();
  #recentLength = 0;

  /** `timeoutMs` is the maximum time that a call waits for the member, which may be catching up or disconnected. */
  constructor(
    clock: Clock,
    board: Board,
    port: Port<readonly OwnRequest[], OwnAnswers>,
    timeoutMs: number,
    bounds: StoreBounds,
  ) {
    this.#bounds = bounds;
    this.board = board;
    this.#clock = clock;
    this.#port = port;
    this.#timeoutMs = timeoutMs;
    this.#timer = new DeadlineTimer(clock, () => this.#onTimer());
    port.on("message", (message) => this.#onAnswers(message));
  }

  /** Whether no call waits for the member. */
  get isIdle(): boolean {
    return this.#asked.size === 0;
  }

  /** Whether the member takes no requests at the moment, because it has not answered in time. */
  get isLate(): boolean {
    return this.#isLate;
  }

  /** Returns the member's confirmation of its leader, for reads that have begun before this call. */
  confirmation(): Confirmation | undefined {
    const [id, { term }] = [this.#memberId, this.board];
    return id === undefined || term === undefined ? undefined : { id, term };
  }

  /** Returns whether the member holds a read lease, and signals to the member that one is wanted. */
  hasReadLease(now: number): boolean {
    if (now >= this.#wantedAt + WANTED_MS / 10) {
      this.#wantedAt = now;
      this.board.want(now + WANTED_MS);
    }
    return !this.#isClosed && this.board.hasReadLease(now);
  }

  /** Returns whether the value was current when `hasReadLease` last returned true. */
  isCurrent({ slot, index, safeUntil, askedAt, expiresInMs = 0 }: Found, now: number): boolean {
    if (!this.board.isUnchanged(slot, index)) return false;
    if (safeUntil === Infinity) return true;
    // No log entry may have expired the key. The local clock is checked too, because the leader can be late with that entry.
    return this.board.spares(index, safeUntil) && now < askedAt + SHARE_OF_LIFETIME * expiresInMs;
  }

  /** Returns the cached value of a key, which may be out of date. */
  kept(key: string): Found | undefined {
    const recent = this.#recent.get(key);
    if (recent !== undefined) return recent;
    const former = this.#former.get(key);
    if (former !== undefined) this.keep(key, former);
    return former;
  }

  keep(key: string, found: Found): void {
    // A value with `safeUntil` 0 is never current. Its entry is kept without the value, so that the key is not loaded again in vain.
    const value = found.safeUntil === 0 ? undefined : found.value;
    const length = ENTRY_LENGTH + key.length + (value === undefined ? 0 : lengthOf(value));
    this.#recentLength += length;
    if (atLimit("ownValuesLength", 2 * this.#recentLength > this.#bounds.ownValuesLength)) {
      this.#former = this.#recent;
      this.#recent = new Map();
      this.#recentLength = length;
    }
    // A key that was cut out of a long text would keep all of that text in memory.
    this.#recent.set(
      Buffer.from(key).toString(),
      value === found.value ? found : { ...found, value },
    );
  }

  /** Reads a valid key. Resolves with `undefined` if the member gives no value in time, or if `signal` aborts. */
  ask(
    key: string,
    consistency: OwnRequest[2],
    callDeadline: number,
    signal: AbortSignal | undefined,
  ): Promise<Found | undefined> | undefined {
    const at = this.#clock.now();
    // The call must have time left for another way.
    if (at + 2 * this.#timeoutMs > callDeadline || !this.#isAvailable) return undefined;
    return new Promise((resolve) => {
      const ignore = signal && onAbort(signal, () => resolve(undefined));
      this.#send(key, consistency, at, (value) => {
        ignore?.();
        resolve(value === undefined ? value : this.#foundFrom(key, at, value as OwnValue));
      });
    });
  }

  request(message: MirrorMessage, consistency: OwnRequest[2]): Promise<unknown> | undefined {
    if (!this.#isAvailable) return undefined;
    return new Promise((resolve) => this.#send(message, consistency, this.#clock.now(), resolve));
  }

  report(message: MirrorMessage): void {
    if (!this.#isClosed) this.#post([0, message, "local"]);
  }

  /**
   * Closes the connection. Call this when the member has ended and before a new member starts with the same data, because the new member
   * does not update this board.
   */
  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    this.#giveUp();
  }

  get #isAvailable(): boolean {
    if (this.#isLate || this.#isClosed) return false;
    return !atLimit("ownRequests", this.#unanswered >= this.#bounds.ownRequests);
  }

  #send(
    subject: OwnRequest[1],
    consistency: OwnRequest[2],
    at: number,
    resolve: Asked["resolve"],
  ): void {
    const id = (this.#lastId += 1);
    this.#unanswered += 1;
    this.#timer.setFor(at + this.#timeoutMs);
    this.#asked.set(id, { at, resolve });
    this.#post([id, subject, consistency]);
  }

  #post(request: OwnRequest): void {
    if (this.#unsent.push(request) === 1)
      this.#clock.soon(() => this.#port.postMessage(this.#unsent.splice(0), []));
  }

  #onAnswers({ id: memberId, clusterUid, answers }: OwnAnswers): void {
    this.#memberId = memberId;
    this.clusterUid = clusterUid;
    this.#unanswered -= answers.length;
    this.#isLate &&= this.#unanswered > 0;
    for (const [id, value] of answers) {
      const asked = this.#asked.get(id);
      this.#asked.delete(id);
      asked?.resolve(value);
    }
  }

  #foundFrom(key: string, at: number, own: OwnValue): Found {
    const [index, value, modifiedIndex, safeUntil, expiresInMs, migration] = own;
    const slot = this.board.slotOf(key);
    return { index, value, modifiedIndex, safeUntil, migration, expiresInMs, askedAt: at, slot };
  }

  #onTimer(): void {
    const [oldest] = this.#asked.values();
    if (oldest === undefined) return;
    const deadline = oldest.at + this.#timeoutMs;
    if (this.#clock.now() < deadline) this.#timer.setFor(deadline);
    else this.#giveUp();
  }

  #giveUp(): void {
    this.#isLate = true;
    for (const { resolve } of this.#asked.values()) resolve(undefined);
    this.#asked.clear();
  }
}
