/**
 * Decides when an instance that is leaving may stop although the cluster still lists it.
 *
 * A time limit would be simpler, but only the platform knows how late a successor can be. So a voter that the cluster needs serves until it is
 * killed, unless all instances are leaving. It must detect that case without a leader, because the majority is lost once the first
 * instances have stopped.
 *
 * All constants for times are in election timeouts.
 */

import { configurationsSince, isVoter, lastConfiguration } from "../../../core/membership.ts";
import type { RaftState } from "../../../core/state.ts";
import type { NodeId } from "../../../core/types.ts";
import type { LeavingAdvice } from "../../interfaces/transport.ts";
import { ABSENT_AFTER, DEAD_AFTER } from "./voter-plan.ts";
import type { PartSettings } from "../part.ts";

/** Time for which the last instances wait for successors, if an address is silent or their disks will be deleted. A new host can take two minutes. */
const LAST_COPIES_WAIT = 360;

/** Time before a leaving instance logs why it waits. A usual hand-over is faster. */
const QUIET_FOR = 2;

const REASONS = {
  wait: "until its successor has the data",
  stop: "for a moment, because others may be leaving, too",
  linger: "until another instance takes over its vote, which the cluster needs",
  last: "for new instances, because all members that respond are leaving",
  none: "until a leader answers, because the cluster may need its vote",
};

export class Leaving {
  readonly startedAt: number;
  /** Explains to an operator why this instance has not stopped. */
  waitingFor: string | undefined;
  readonly #settings: PartSettings;
  #advice: { readonly advice: LeavingAdvice; readonly at: number };
  /** When this instance last saw a sign that another instance stays. */
  #hopefulAt: number;
  /** The address that was silent in the last search. */
  #silent: string | undefined;

  constructor(settings: PartSettings) {
    this.#settings = settings;
    this.startedAt = this.#hopefulAt = settings.clock.now();
    this.#advice = { advice: "wait", at: this.startedAt };
  }

  onAdvice(advice: LeavingAdvice): void {
    this.#advice = { advice, at: this.#settings.clock.now() };
    if (advice !== "last") this.onStayingInstance();
  }

  /** Records that some instance is not known to be leaving. */
  onStayingInstance(): void {
    this.#hopefulAt = this.#settings.clock.now();
  }

  /** Records an address or a name that does not answer. It may hide a successor, but may also be out of date for good. */
  onSearch(silent: string | undefined): void {
    const isOver =
      this.#advice.advice === "last" && this.#since(this.startedAt) >= LAST_COPIES_WAIT;
    this.#silent = isOver ? undefined : silent;
    if (this.#silent !== undefined) this.onStayingInstance();
  }

  /** Returns whether this instance may stop now, and logs why. */
  mayStop(state: Readonly<RaftState>): boolean {
    const { ephemeralDisk, logger, raft } = this.#settings;
    const advice = this.#since(this.#advice.at) < ABSENT_AFTER ? this.#advice.advice : "none";
    // The leader may not know yet that other voters are leaving at the same moment.
    if (advice === "stop" && this.#since(this.startedAt) >= 1)
      logger.info("stops without a successor, because a majority stays");
    else if (this.#since(this.#hopefulAt) >= (ephemeralDisk ? LAST_COPIES_WAIT : DEAD_AFTER))
      logger.warn("stops with its vote, because all instances are leaving");
    else if (this.#since(this.#advice.at) >= DEAD_AFTER && !mayVote(state, raft.id))
      logger.info("stops although no leader answers, because it has no vote");
    else {
      const isSilent = advice === "last" && this.#silent !== undefined;
      const why = isSilent ? `for ${this.#silent}, which may hide a successor` : REASONS[advice];
      const text = `it is leaving, but waits ${why}`;
      if (text !== this.waitingFor && this.#since(this.startedAt) >= QUIET_FOR)
        logger.info((this.waitingFor = text));
      return false;
    }
    return true;
  }

  #since(time: number): number {
    return (this.#settings.clock.now() - time) / this.#settings.raft.electionTimeoutMs;
  }
}

/** Whether a member has a vote, or gets one from a change in its log. */
function mayVote({ configurations, commitIndex }: Readonly<RaftState>, id: NodeId): boolean {
  return configurationsSince(configurations, commitIndex).some(
    ({ configuration }) =>
      isVoter(configuration, id) || isVoter(lastConfiguration(configuration), id),
  );
}
