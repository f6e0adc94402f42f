/**
 * Sends a backup to one client, part by part. The client requests the next part when it has stored the last one, so a large
 * state fills neither the memory nor the connection.
 */

import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../errors.ts";
import type { Clock, Timer } from "../interfaces/clock.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";

/** The member releases the captured state if the client requests nothing for this long. */
const MAX_IDLE_MS = 60_000;

interface Part {
  readonly index: LogIndex;
  /** The content of the part: `[term, time, name of the state machine, id of the cluster, size of the log]` in part 0, bytes in later parts, and `null` at the end. */
  readonly value: unknown;
}

export class BackupSender {
  readonly #capture: (isLocal: boolean) => Promise<CapturedState>;
  readonly #clock: Clock;
  #index: LogIndex = 0;
  #chunks: AsyncIterator<Uint8Array> | undefined;
  /** Number of the part that the client must request next, unless it begins again. */
  #next = 0;
  #idle: Timer | undefined;
  #isClosed = false;

  constructor(capture: (isLocal: boolean) => Promise<CapturedState>, clock: Clock) {
    this.#capture = capture;
    this.#clock = clock;
  }

  /** Returns a part. Rejects with `RAFT_ABORTED` if it is not the next one, or with the error of the capture. */
  async part(number: number, isLocal: boolean = false): Promise<Part> {
    this.#idle?.cancel();
    try {
      if (number === 0) return await this.#begin(isLocal);
      if (this.#chunks === undefined || number !== this.#next) {
        throw rejection("RAFT_ABORTED", "this part of the backup is not available: begin again");
      }
      this.#next += 1;
      const { done, value } = await this.#chunks.next();
      if (done !== true) return { index: this.#index, value };
      this.#release();
      return { index: this.#index, value: null };
    } finally {
      if (this.#chunks !== undefined)
        this.#idle = this.#clock.setTimer(MAX_IDLE_MS, () => this.#release());
    }
  }

  /** Releases the captured state, because the connection has ended. */
  end(): void {
    this.#isClosed = true;
    this.#release();
  }

  async #begin(isLocal: boolean): Promise<Part> {
    this.#release();
    const captured = await this.#capture(isLocal);
    const { index, term, time, stateMachine, clusterUid, logBytes = 0, chunks } = captured;
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#index = index;
    this.#next = 1;
    if (this.#isClosed) this.#release();
    return { index, value: [term, time, stateMachine, clusterUid, logBytes] };
  }

  #release(): void {
    this.#idle?.cancel();
    const chunks = this.#chunks;
    this.#chunks = undefined;
    // The state machine may fail to end early. The backup is not needed any more.
    chunks?.return?.().catch(() => undefined);
  }
}
