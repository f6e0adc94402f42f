/** Calls the option `whileLeading`, and proposes the commands that it returns. */

import { messageOf } from "../errors.ts";
import { format } from "../util/format.ts";
import type { CompletionHandler } from "../interfaces/results.ts";
import type { AnyDriver } from "./driver.ts";
import { applyError } from "./failures.ts";
import type { Settings } from "./options.ts";
import { clusterTimeNow } from "../../core/cluster-time.ts";
import type { ExtendedCluster } from "../interfaces/hooks/announcer.ts";

export class LeaderTaskCaller {
  readonly #settings: Settings;
  readonly #driver: AnyDriver;
  /** When `whileLeading` was last called. */
  #calledAt = -Infinity;
  #calledInTerm = 0;
  /** Whether the last command from `whileLeading` has no result yet. */
  #isWaiting = false;
  #wantsCallSoon = false;
  /** Ends the wait for a command. A failure needs no retry: `whileLeading` returns the command again if it is still due. */
  readonly #handler: CompletionHandler<unknown> = {
    completed: () => {
      this.#isWaiting = false;
      if (this.#wantsCallSoon) this.#calledAt = -Infinity;
    },
    failed: () => void (this.#isWaiting = false),
  };

  constructor(settings: Settings, driver: AnyDriver) {
    this.#settings = settings;
    this.#driver = driver;
  }

  /** Calls `whileLeading` if it is due. A leader has at least one turn per heartbeat interval, so a call is at most one interval late. */
  onTurn(): void {
    const { raft, members, parts } = this.#driver;
    const { leadership, lastApplied, now, currentTerm: term } = raft.state;
    const isReady = leadership !== undefined && lastApplied >= leadership.firstIndex;
    const isDue =
      term > this.#calledInTerm || now >= this.#calledAt + this.#settings.raft.heartbeatIntervalMs;
    if (!isReady || !isDue || this.#isWaiting || parts.clocks.isAwaited) return;
    // The state is wrong, or is being replaced.
    if (this.#driver.availability.waitingFor !== undefined) return;
    this.#calledAt = now;
    this.#calledInTerm = term;
    this.#wantsCallSoon = false;
    let hasReturned = false;
    const command = this.#call({
      term,
      time: clusterTimeNow(raft.state, leadership),
      formatVersion: members.formatVersionOfAll(raft.state),
      wallTime: parts.clocks.agreedTime(),
      logger: this.#settings.logger,
      members: parts.announcements.membersOf(leadership),
      callSoon: () => {
        if (!hasReturned) return void (this.#wantsCallSoon = true);
        this.#calledAt = -Infinity;
        this.#driver.report({ type: "tick" });
      },
    });
    hasReturned = true;
    const payload = command && this.#prepared(command);
    if (payload === undefined) return;
    this.#isWaiting = true;
    this.#driver.submit(payload, this.#handler, 0);
  }

  #call(cluster: ExtendedCluster): Uint8Array | undefined {
    try {
      let command: unknown = this.#settings.whileLeading(cluster);
      if (command === undefined) command = this.#settings.hooks.supervised?.whileLeading(cluster);
      if (command === undefined) return undefined;
      if (command instanceof Uint8Array)
        return this.#settings.hooks.admission?.encodeCommand?.(command, true) ?? command;
      throw new TypeError(`it must return a Uint8Array or undefined, not ${format(command)}`);
    } catch (cause) {
      if (this.#driver.damage.explains(cause)) return undefined;
      throw applyError("the function whileLeading has failed", cause);
    }
  }

  /** Only logs a rejected command. Otherwise a new version that removes the command would stop one leader after another. */
  #prepared(command: Uint8Array): Uint8Array | undefined {
    const { hooks, logger } = this.#settings;
    try {
      return hooks.admission?.prepareCommand?.(command) ?? command;
    } catch (error) {
      logger.error(`the command of whileLeading was rejected: ${messageOf(error)}`);
      return undefined;
    }
  }
}
