/** Calls the option `whileLeading`, and proposes the commands that it returns. */

import { clusterTimeNow } from "../core/cluster-time.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import type { LedCluster } from "../interfaces/state-machine.ts";
import { format } from "../util/check-options.ts";
import type { Driver } from "./driver.ts";
import { applyError } from "./failures.ts";
import type { Settings } from "./options.ts";

type TaskDriver = Pick<Driver<unknown, never, never>, "raft" | "members" | "submit">;

export class LeaderTaskCaller {
  readonly #settings: Settings;
  readonly #driver: TaskDriver;
  /** When the function was last called. */
  #calledAt = -Infinity;
  /** Whether its last command has no result yet. */
  #isWaiting = false;
  /** If the command has failed, the function returns it again when it is still due. */
  readonly #handler: CompletionHandler<unknown> = {
    completed: () => void (this.#isWaiting = false),
    failed: () => void (this.#isWaiting = false),
  };

  constructor(settings: Settings, driver: TaskDriver) {
    this.#settings = settings;
    this.#driver = driver;
  }

  /** Calls the function if it is due. A leader has at least one turn per heartbeat interval. */
  onTurn(): void {
    const { raft, members } = this.#driver;
    const { leadership, lastApplied, now } = raft.state;
    const isReady = leadership !== undefined && lastApplied >= leadership.firstIndex;
    const isDue = now >= this.#calledAt + this.#settings.raft.heartbeatIntervalMs;
    if (!isReady || !isDue || this.#isWaiting) return;
    this.#calledAt = now;
    const command = this.#call({
      time: clusterTimeNow(raft.state, leadership),
      formatVersion: members.lowestFormatVersion(leadership),
    });
    if (command === undefined) return;
    this.#isWaiting = true;
    this.#driver.submit(command, this.#handler, 0);
  }

  #call(cluster: LedCluster): Uint8Array | undefined {
    try {
      const command: unknown = this.#settings.whileLeading(cluster);
      if (command === undefined || command instanceof Uint8Array) return command;
      throw new TypeError(`it must return a Uint8Array or undefined, not ${format(command)}`);
    } catch (cause) {
      throw applyError("the function whileLeading has failed", cause);
    }
  }
}
