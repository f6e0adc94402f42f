/** The pauses between the restarts of a member. `embed` and `quorate node` both use them. */

import { RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { pause } from "../../raft/util/scope.ts";

/** Delay in milliseconds before a restart. It doubles with each crash, and resets once the member has run for `MAX_PAUSE_MS`. */
const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 30_000;

/** Maximum number of times that a damaged state is rebuilt until such a reset. */
const MAX_REBUILDS = 5;

/** @internal */
export class Restarts {
  crashes = 0;
  #rebuilds = 0;
  #startedAt = Infinity;

  onStart(): void {
    this.#startedAt = systemClock.now();
  }

  /** Counts a crash, logs it, and waits until the next start. Rejects if the state is damaged too often. */
  async pauseAfter(error: RaftError, logger?: Logger, signal?: AbortSignal): Promise<void> {
    if (systemClock.now() - this.#startedAt > MAX_PAUSE_MS) this.crashes = this.#rebuilds = 0;
    this.#startedAt = Infinity;
    if (error.code === "RAFT_STATE_DAMAGED" && ++this.#rebuilds > MAX_REBUILDS) {
      const text = `the state was damaged again after each of ${MAX_REBUILDS} rebuilds. Move the data folder to another disk, and start the member again`;
      throw new RaftError(error.code, text, { cause: error.cause });
    }
    const pauseMs = Math.min(MAX_PAUSE_MS, FIRST_PAUSE_MS * 2 ** this.crashes++);
    logger?.error(`starts again in ${pauseMs} ms: ${error.code}: ${error.message}`);
    await pause(systemClock, pauseMs, signal);
  }
}
