/**
 * Support for restarts of one member after another: a leader hands over the leadership before it stops, a member with a definition
 * saves its state, and a member reports when it is ready again.
 */

import { nameOf } from "../../core/bootstrap.ts";
import { has, membersOf } from "../../core/membership.ts";
import { configurationOf } from "../../core/state.ts";
import { transferTargetOf } from "../../core/transfer.ts";
import { isRaftError, RaftError, rejection } from "../errors.ts";
import { format } from "../util/format.ts";
import { NodeCall, type Waiters } from "./call.ts";
import type { AnyDriver } from "./driver.ts";
import type { Settings } from "./options.ts";
import { NO_QUERY } from "./reads.ts";
import { Scope, withUnknownOutcome } from "../util/scope.ts";
import type { Supervised } from "../interfaces/hooks/supervised.ts";

/** Election timeouts for which a member that stops waits for its hand-over, and for its snapshot to begin. */
const STOP_TIMEOUTS = { handOver: 4, snapshot: 60 };

export class LeadershipTransfer {
  readonly #settings: Settings;
  readonly #driver: AnyDriver;
  readonly #waiters: Waiters;

  constructor(settings: Settings, driver: AnyDriver, waiters: Waiters) {
    this.#settings = settings;
    this.#driver = driver;
    this.#waiters = waiters;
  }

  /** Implements `RaftNode.transferLeadership`. */
  async transfer(target: string | undefined, signal: AbortSignal | undefined): Promise<void> {
    await this.#waiters.admit(signal, this.#driver.availability.notLeaderError);
    const { state } = this.#driver.raft;
    const voter = configurationOf(state).voters.find(({ id }) => nameOf(id) === target);
    if (target !== undefined && voter === undefined)
      throw rejection("RAFT_INVALID_OPTION", `${format(target)} is not a voter`);
    if (target === this.#settings.name) return;

    const { clock, raft } = this.#settings;
    // Waits for two heartbeats, because a member that was just repaired reports that only in its next response.
    const refuseAt = clock.now() + 2 * raft.heartbeatIntervalMs;
    await this.#waiters.until(signal, () => {
      const { notLeaderError } = this.#driver.availability;
      if (notLeaderError !== undefined) throw notLeaderError;
      const named = voter && state.leadership?.progress.get(voter.id);
      if (named === undefined ? this.hasTarget : !named.health.isIneligible) return true;
      if (state.now < refuseAt) return undefined;
      const text =
        target === undefined
          ? "no other voter responds and has an intact state"
          : `${format(target)} cannot lead, because its state is wrong or missing`;
      throw rejection("RAFT_TRANSFER_FAILED", text);
    });

    const giveUpAt = clock.now() + 2 * raft.electionTimeoutMs;
    const { turns } = this.#driver;
    this.#driver.report({ type: "transfer", target: voter?.id });
    const transfer = this.#waiters.until(signal, () => {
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
    // Even after the leader has given up, its request to campaign can still arrive.
    await transfer.catch(withUnknownOutcome);
  }

  /** Whether this member leads and another voter could take over now. */
  get hasTarget(): boolean {
    const { state } = this.#driver.raft;
    if (this.#driver.availability.stopReason !== undefined) return false;
    return (
      state.leadership !== undefined && transferTargetOf(state, state.leadership) !== undefined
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

  /** Prepares the stop of a member with a definition: it hands over, and saves a snapshot. `limit` ends only the latter. Never rejects. */
  async retire(machine: Supervised, limit: Scope): Promise<void> {
    const { raft } = this.#driver;
    const ledIn = raft.state.leadership && raft.state.currentTerm;
    await this.#handOver();
    const obstacle = await this.#save(machine, limit).catch(() => "its time is up");
    if (obstacle && this.#driver.availability.stopReason === undefined)
      this.#settings.logger.warn(
        `stops without a snapshot, so the next start applies its last entries again: ${obstacle}`,
      );
    // Another member that stops may have handed over to this one.
    if (raft.state.currentTerm !== ledIn) await this.#handOver();
  }

  /** Hands over the leadership, but gives up when all other members have stopped, too. */
  async #handOver(): Promise<void> {
    if (!this.hasTarget) return;
    const [{ clock, raft }, { members, state }] = [this.#settings, this.#driver];
    const scope = new Scope(clock).endAfter(STOP_TIMEOUTS.handOver * raft.electionTimeoutMs);
    const isDeserted = (): boolean =>
      membersOf(configurationOf(state)).filter(({ id }) => members.isPresent(id)).length <= 1;
    const deserted = this.#waiters.until(scope.signal, () => isDeserted() || undefined);
    await Promise.race([deserted, this.leave()]).catch(() => undefined);
    scope.end();
    scope.dispose();
  }

  /** Resolves with the reason why no snapshot was saved, or with `""` if the disk has all commands in one. */
  async #save(machine: Supervised, limit: Scope): Promise<string> {
    const { availability, raft } = this.#driver;
    const { changedAt } = machine;
    if (changedAt <= raft.state.snapshot.lastIncluded.index) return "";
    const giveUpAt =
      raft.state.now + STOP_TIMEOUTS.snapshot * this.#settings.raft.electionTimeoutMs;
    return await this.#waiters.until(limit.signal, () => {
      if (availability.suspension !== undefined) return availability.suspension;
      const step = this.#driver.snapshots.saveLast(changedAt);
      if (step === "refused") return "the disk has no room";
      if (step === "due" && raft.state.now > giveUpAt) return "its state is busy";
      return step === "saved" ? "" : undefined;
    });
  }

  /** Implements `RaftNode.ready`. */
  async ready(signal: AbortSignal | undefined): Promise<void> {
    const { state } = this.#driver.raft;
    let turn = -1;
    do {
      // A read that fails is repeated in a later turn.
      const mayRead = (): boolean =>
        this.#driver.availability.error === undefined &&
        state.leader !== undefined &&
        this.#settings.hooks.announcer?.isReady !== false &&
        has(membersOf(configurationOf(state)), state.options.id) &&
        this.#driver.turns > turn;
      await this.#waiters.until(signal, () => mayRead() || undefined);
      turn = this.#driver.turns;
    } while (!(await this.#isCurrent(signal)));
  }

  /** Waits until the state machine has applied what a leader knows to be committed. Returns false if no leader answers. */
  async #isCurrent(signal: AbortSignal | undefined): Promise<boolean> {
    const call = new NodeCall<unknown>(signal, () => true);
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
