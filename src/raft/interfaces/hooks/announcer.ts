/** The hook through which a member talks to the leader outside of the log, and the leader's view of the members. */

import type { Logger } from "../logger.ts";
import type { LedCluster } from "../state-machine.ts";

/** Lets a state machine tell the leader about the code of its member, outside of the log. Texts can be lost, repeated or late. */
export interface Announcer {
  /** The text for `LedMember.announcement`. The node reads it in each turn. */
  readonly announcement: string;
  /** Whether the state machine is ready. `RaftNode.ready` waits for it. */
  readonly isReady: boolean;
  /** Says why the member is not ready, if that needs an operator. */
  readonly waitingFor: string | undefined;
  /** Says what a member that is not ready does meanwhile, such as `"checks its data"`. */
  readonly progress?: string | undefined;
  /** Receives the text that the leader has passed to `LedMember.answer`. */
  onAnswer(text: string, member: AnnouncingMember): void;
}

/** The member on which an `Announcer` runs. */
export interface AnnouncingMember {
  readonly logger: Logger;
  /** Resolves with the answer to a query. Rejects like `RaftNode.read`. */
  readonly read: (query: unknown, consistency: "linearizable" | "local") => Promise<unknown>;
}

/** A member as the leader sees it. */
export interface LedMember {
  readonly id: string;
  readonly name: string;
  /** The last announcement of the member, or `undefined` if none has arrived in this term. */
  readonly announcement: string | undefined;
  /** Whether it has not responded for four election timeouts. */
  readonly isUnreachable: boolean;
  /** Time in milliseconds for which it has not responded to this leader. */
  readonly silentMs: number;
  /** The format version of the member, or `undefined` until it has introduced itself. */
  readonly formatVersion: number | undefined;
  /** Whether it is a voter that responds and has an intact state. */
  readonly canLead: boolean;
  /** Whether it responds, but its state is wrong or lost. */
  readonly isIneligible: boolean;
  readonly answer: (text: string) => void;
}

/** With `discover`, one of the `needed` members gets a vote, and the `held` ones only if no other member can take it. */
export type VoteAdvice = Readonly<Record<"needed" | "held", readonly LedMember[]>>;

/** The members of a cluster whose state machine has an `announcer`. */
export interface LedMembers {
  readonly all: readonly LedMember[];
  readonly advise: (advice: VoteAdvice) => void;
  /**
   * Starts a leadership transfer to one of these members, and returns its name. Does nothing if another transfer is in progress, or if all
   * of them have just failed to take over.
   */
  readonly handOver: (to: readonly LedMember[]) => string | undefined;
}

/** The cluster as the node passes it to a `LeaderTask`. */
export interface ExtendedCluster extends LedCluster {
  /** The time in milliseconds since 1970 on which a majority of the members agrees. `undefined` without a majority or a `stamper`. */
  readonly wallTime?: number | undefined;
  readonly members?: LedMembers | undefined;
  /** Asks for an early next call: after the command of this call was applied, or at once if this call has returned already. */
  readonly callSoon?: () => void;
}
