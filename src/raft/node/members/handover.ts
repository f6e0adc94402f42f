/**
 * Support for restarts of one member after another: a leader hands over the leadership before it stops, and a member reports
 * when it is ready again.
 */

import { nameOf } from "../../core/founding.ts";
import { lastConfiguration } from "../../core/membership.ts";
import { configurationOf } from "../../core/state.ts";
import { isRaftError, RaftError, rejection } from "../../errors.ts";
import { format } from "../../util/check-options.ts";
import { Call } from "../call.ts";
import type { Driver } from "../driver.ts";
import type { Settings } from "../options.ts";
import { NO_QUERY } from "../reads.ts";
import type { Waiters } from "../call.ts";
import { Scope } from "../../util/scope.ts";

type HandoverDriver = Pick<
  Driver<never, never, never>,
  | "raft"
  | "unavailableError"
  | "notLeaderError"
  | "stoppedError"
  | "turns"
  | "report"
  | "submitRead"
  | "proposals"
>;

export class Handover {
  readonly #settings: Settings;
  readonly #driver: HandoverDriver;
  readonly #waiters: Waiters;

  constructor(settings: Settings, driver: HandoverDriver, waiters: Waiters) {
    this.#settings = settings;
    this.#driver = driver;
    this.#waiters = waiters;
  }

  /** Implements `RaftNode.transferLeadership`. */
  async transfer(target: string | undefined, signal: AbortSignal | undefined): Promise<void> {
    await this.#waiters.admit(signal, this.#driver.notLeaderError);
    const { state } = this.#driver.raft;
    const voter = configurationOf(state).voters.find(({ id }) => nameOf(id) === target);
    if (target !== undefined && voter === undefined)
      throw rejection("RAFT_INVALID_OPTION", `${format(target)} is not a voter`);
    if (target === this.#settings.name) return;

    const { clock, raft } = this.#settings;
    const giveUpAt = clock.now() + 2 * raft.electionTimeoutMs;
    const { turns } = this.#driver;
    this.#driver.report({ type: "transfer", target: voter?.id });
    await this.#waiters.until(signal, () => {
      // The transfer starts in the next turn.
      if (this.#driver.turns === turns) return undefined;
      const { role, leader, leadership, now } = state;
      const isOver = role !== "leader" && leader !== undefined;
      if (isOver && (voter === undefined || leader === voter.id)) return true;
      const hasFailed =
        role === "leader" ? leadership?.transfer === undefined : isOver || now >= giveUpAt;
      if (!hasFailed) return undefined;
      const who = target === undefined ? "no other voter has" : `${format(target)} has not`;
      throw new RaftError("RAFT_TRANSFER_FAILED", `${who} taken over`);
    });
  }

  /** Whether this member leads and another voter could take over now. */
  get hasSuccessor(): boolean {
    const { state } = this.#driver.raft;
    const { leadership, now } = state;
    if (leadership === undefined || this.#driver.stoppedError !== undefined) return false;
    const { id: self, electionTimeoutMs } = this.#settings.raft;
    const others = lastConfiguration(configurationOf(state)).voters.filter(({ id }) => id !== self);
    // A majority has just voted for a new leader, although it has not responded to a heartbeat yet.
    const heardAt = others.map(({ id }) => leadership.progress.get(id)?.heardAt ?? -Infinity);
    return (
      others.length > 0 && now - Math.max(leadership.startedAt, ...heardAt) < electionTimeoutMs
    );
  }

  /**
   * Hands over the leadership and answers the waiting commands, so that the cluster needs no election when this member stops.
   * Resolves after an election timeout at the latest.
   */
  async leave(): Promise<void> {
    const { clock, raft } = this.#settings;
    const deadline = new Scope(clock).endAfter(raft.electionTimeoutMs);
    try {
      await this.transfer(undefined, deadline.signal);
      const { proposals } = this.#driver;
      await this.#waiters.until(deadline.signal, () => proposals.size === 0 || undefined);
    } catch {
      // The others elect a leader, as after a crash.
    } finally {
      deadline.dispose();
    }
  }

  /** Implements `RaftNode.ready`. */
  async ready(signal: AbortSignal | undefined): Promise<void> {
    const { state } = this.#driver.raft;
    let turn = -1;
    do {
      // A read that fails is repeated in a later turn.
      const mayRead = (): boolean =>
        this.#driver.unavailableError === undefined &&
        state.leader !== undefined &&
        this.#driver.turns > turn;
      await this.#waiters.until(signal, () => mayRead() || undefined);
      turn = this.#driver.turns;
    } while (!(await this.#isCurrent(signal)));
  }

  /** Waits until the state machine has applied what a leader knows to be committed. Returns false if no leader answers. */
  async #isCurrent(signal: AbortSignal | undefined): Promise<boolean> {
    const call = new Call<unknown>(signal, () => true);
    const read = { query: NO_QUERY, handler: call, requestId: 0 } as const;
    if (!call.isAborted) this.#driver.submitRead(read, "linearizable");
    try {
      await call.promise;
      return true;
    } catch (error) {
      if (isRaftError(error, "RAFT_ABORTED") || isRaftError(error, "RAFT_STOPPED")) throw error;
      return false;
    }
  }
}
