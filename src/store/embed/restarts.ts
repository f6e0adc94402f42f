/** The pauses between the restarts of a member. */

import type { RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { pause } from "../../raft/util/scope.ts";

/** Delay in milliseconds before a restart. It doubles with each crash, and resets once the member has run for `MAX_PAUSE_MS`. */
const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 30_000;

/** @internal */
export class Restarts {
  crashes = 0;
  #startedAt = Infinity;

  onStart(): void {
    this.#startedAt = systemClock.now();
  }

  /** Counts a crash, logs it, and waits until the next start. */
  async pauseAfter(error: RaftError, logger?: Logger, signal?: AbortSignal): Promise<void> {
    if (systemClock.now() - this.#startedAt > MAX_PAUSE_MS) this.crashes = 0;
    this.#startedAt = Infinity;
    const pauseMs = Math.min(MAX_PAUSE_MS, FIRST_PAUSE_MS * 2 ** this.crashes++);
    logger?.error(`starts again in ${pauseMs} ms: ${error.code}: ${error.message}`);
    await pause(systemClock, pauseMs, signal);
  }
}
