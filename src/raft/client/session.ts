/**
 * Manages the session of a client. Opens it when a write needs one, and opens another one when the members have
 * forgotten it. All attempts of a write use the same session and sequence number.
 *
 * If more clients write than the members keep sessions, each new session evicts another one, often before its first write. Clients that
 * reopen at once would then do nothing else. So a client waits longer after each session that has served no write.
 */

import type { LogIndex } from "../../core/types.ts";
import { retryDelay, type ClientSettings } from "./options.ts";
import { randomBits } from "../util/random.ts";
import { DEFAULT_RESULTS_PER_SESSION } from "../codec/sessions.ts";

/** The fields of a write that the session manager uses. */
interface SessionWrite {
  session: ClientSession | undefined;
  sequence: number;
  readonly maybeApplied: boolean;
  readonly deadline: number;
}

/** Sequence numbers that only urgent writes may use. Otherwise one slow write and many quick ones would keep a lease from being renewed. */
const RESERVED_NUMBERS = 64;

/** The wait doubles after a session that has served no write, and halves after this many that have. So most sessions serve one, even with many clients. */
const USEFUL_PER_HALVING = 16;
const MAX_DOUBLINGS = 7;

/** A write waits for at most this part of its remaining time, so the writes that have waited longest get the most attempts. */
const WAIT_PART = 1 / 4;

export class SessionManager {
  /** The earliest time at which the client may ask for the next session, in milliseconds of the clock. */
  opensAt: number = -Infinity;
  readonly #settings: ClientSettings;
  #session: ClientSession | undefined;
  #requestedKey: bigint | undefined;
  #openedAt = 0;
  #isUseful = false;
  #doublings = 0;

  constructor(settings: ClientSettings) {
    this.#settings = settings;
  }

  get current(): ClientSession | undefined {
    return this.#session;
  }

  /**
   * Returns the key of a new session. The caller must then ask the members to open it. Returns `undefined` if a session
   * exists or is already being opened.
   */
  open(): bigint | undefined {
    if (this.#session !== undefined || this.#requestedKey !== undefined) return undefined;
    this.#requestedKey = randomBits(this.#settings.random);
    return this.#requestedKey;
  }

  /** Records that the members have opened the requested session with this id. */
  onOpened(id: LogIndex): void {
    if (this.#requestedKey === undefined)
      throw new TypeError("a session was opened without a request");
    this.#session = new ClientSession(id, this.#requestedKey);
    this.#requestedKey = undefined;
    this.#openedAt = this.#settings.clock.now();
    this.#isUseful = false;
  }

  /** Records that the members have applied a write. */
  onApplied(): void {
    this.#isUseful = true;
  }

  /** The request for a session has failed, or its response was lost. */
  onNotOpened(): void {
    this.#requestedKey = undefined;
  }

  /** Forgets the session of this write, because a member has reported that the session does not exist. */
  onExpired({ session, deadline }: SessionWrite): void {
    if (session !== this.#session) return;
    this.#session = undefined;
    const step = this.#isUseful ? -1 / USEFUL_PER_HALVING : 1;
    this.#doublings = Math.min(MAX_DOUBLINGS, Math.max(0, this.#doublings + step));
    if (this.#doublings === 0) return;
    const now = this.#settings.clock.now();
    // The wait counts from the opening, so a session that has lasted is replaced at once.
    const dueAt = this.#openedAt + retryDelay(Math.floor(this.#doublings), this.#settings, true);
    this.opensAt = Math.min(dueAt, now + WAIT_PART * (deadline - now));
  }

  /**
   * Returns the session for a write, and gives the write a sequence number if necessary. Returns `"wait"` if there is no session yet, or if
   * the session is full. Returns `"lost"` if the session has expired and an earlier copy may have been executed: the members would not
   * recognize a copy in a new session, so the write could be applied twice.
   */
  sessionFor(operation: SessionWrite, isUrgent: boolean): ClientSession | "wait" | "lost" {
    const session = this.#session;
    if (operation.session !== undefined) {
      if (operation.session === session) return session;
      if (operation.maybeApplied) return "lost";
    }
    const sequence = session?.start(isUrgent ? 0 : RESERVED_NUMBERS);
    if (session === undefined || sequence === undefined) return "wait";
    operation.session = session;
    operation.sequence = sequence;
    return session;
  }
}

/**
 * The client's side of a session (section 6.3 of the thesis). Assigns sequence numbers to commands and tracks which
 * commands are unfinished. The members can forget the results of all others.
 */
export class ClientSession {
  readonly id: LogIndex;
  /** The random key with which the session was opened. */
  readonly key: bigint;
  #next = 1;
  /** Lowest unfinished number. Equal to `#next` if all commands are finished. */
  #lowest = 1;
  /** Finished numbers above `#lowest`. There are few, because answers arrive roughly in order. */
  readonly #finished = new Set<number>();

  constructor(id: LogIndex, key: bigint) {
    this.id = id;
    this.key = key;
  }

  /** The lowest number of an unfinished command. If all commands are finished, this is the number of the next one. */
  get lowestOutstanding(): number {
    return this.#lowest;
  }

  /**
   * Returns the number for a new command. Returns `undefined` if it would be too far above the lowest outstanding
   * number: members keep only `DEFAULT_RESULTS_PER_SESSION` results. `reserved` numbers are left for other commands.
   */
  start(reserved: number = 0): number | undefined {
    if (this.#next - this.#lowest >= DEFAULT_RESULTS_PER_SESSION - reserved) return undefined;
    const sequence = this.#next;
    this.#next += 1;
    return sequence;
  }

  /** Marks a command as finished, whether it succeeded or failed. */
  finish(sequence: number): void {
    if (sequence !== this.#lowest) {
      this.#finished.add(sequence);
      return;
    }
    do this.#lowest += 1;
    while (this.#finished.delete(this.#lowest));
  }
}
