/**
 * Manages the session of a client. Opens it when a write needs one, and opens another one when the members have
 * forgotten it. All attempts of a write use the same session and sequence number.
 */

import type { LogIndex } from "../core/types.ts";
import { randomBits } from "../util/random.ts";
import { ClientSession } from "./client-session.ts";
import type { Operation } from "./operation.ts";

export class SessionManager {
  readonly #random: () => number;
  #session: ClientSession | undefined;
  #requestedKey: bigint | undefined;

  constructor(random: () => number) {
    this.#random = random;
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
    this.#requestedKey = randomBits(this.#random);
    return this.#requestedKey;
  }

  /** The members have opened the session with this id. */
  onOpened(id: LogIndex): void {
    if (this.#requestedKey === undefined)
      throw new TypeError("a session was opened without a request");
    this.#session = new ClientSession(id, this.#requestedKey);
    this.#requestedKey = undefined;
  }

  /** The request for a session has failed, or its response was lost. */
  onNotOpened(): void {
    this.#requestedKey = undefined;
  }

  /** A member does not know the session of this write. */
  onExpired({ session }: Operation): void {
    if (session === this.#session) this.#session = undefined;
  }

  /**
   * Returns the session of a write, in which the write has a number. Returns `"wait"` if there is no session yet, or no
   * room in it. Returns `"lost"` if the session has expired and an earlier copy may have been executed: the members
   * would not recognize a copy in a new session, so the write could be applied twice.
   */
  sessionFor(operation: Operation): ClientSession | "wait" | "lost" {
    const session = this.#session;
    if (operation.session !== undefined) {
      if (operation.session === session) return session;
      if (operation.maybeApplied) return "lost";
    }
    const sequence = session?.start();
    if (session === undefined || sequence === undefined) return "wait";
    operation.session = session;
    operation.sequence = sequence;
    return session;
  }
}
