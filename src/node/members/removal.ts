/** Stops a member that its cluster has removed. */

import { isRemoved } from "../../core/membership.ts";
import { RaftError } from "../../errors.ts";
import type { Driver } from "../driver.ts";
import type { Settings } from "../options.ts";

export class Removal {
  readonly #settings: Settings;
  readonly #driver: Pick<Driver<never, never, never>, "raft">;
  /** When this member first knew that it was removed. */
  #removedAt: number | undefined;

  constructor(settings: Settings, driver: Pick<Driver<never, never, never>, "raft">) {
    this.#settings = settings;
    this.#driver = driver;
  }

  /**
   * Called after each turn. Returns the error with which this member must stop if it was removed. A leader first hands over, and
   * every member first applies what is committed, so that callers get their answers.
   */
  onTurn(): RaftError | undefined {
    const { configurations, role, commitIndex, lastApplied, leaderContact, now } =
      this.#driver.raft.state;
    const { id, electionTimeoutMs } = this.#settings.raft;
    if (role === "leader" || !isRemoved(configurations, commitIndex, id)) return undefined;
    this.#removedAt ??= now;
    // Until then, callers can learn who leads now.
    const stopAt = Math.max(this.#removedAt, leaderContact) + electionTimeoutMs;
    if (lastApplied < commitIndex || now < stopAt) return undefined;
    return removedError(`${this.#settings.name} was removed from the cluster`);
  }
}

/** Returns the error that stops a removed member. */
export function removedError(reason: string): RaftError {
  return new RaftError("RAFT_REMOVED", `${reason}; to add it again, delete its data first`);
}
