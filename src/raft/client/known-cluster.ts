/** The cluster that a client uses, according to its nodes, and the check that it has not been rolled back. */

import type { LogIndex } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import { UNNAMED } from "../interfaces/state-machine.ts";
import { MAX_ADDRESSES, MAX_MARKS } from "../protocol/responses.ts";
import type { ClusterInfo, Mark, TimelineInfo } from "../protocol/responses.ts";

/** The highest log index that a node has reported to the client, and the last mark up to there. */
export interface Seen {
  readonly uid: string;
  readonly timeline: string;
  readonly index: LogIndex;
  readonly mark: Mark | undefined;
}

/** Returns an error if the node at `address` runs another state machine than the one in the options of the client. */
export function wrongStateMachine(
  address: string,
  { stateMachine }: ClusterInfo,
  expected: string | undefined,
): RaftError | undefined {
  if (stateMachine === (expected ?? UNNAMED)) return undefined;
  const problem =
    expected === undefined
      ? `: if the commands and queries are meant for it, connect with { endpoints, stateMachine: "${stateMachine}" }`
      : `, but this client is for "${expected}": check the endpoints`;
  const text = `the member at ${address} runs the state machine "${stateMachine}"${problem}`;
  return new RaftError("RAFT_WRONG_STATE_MACHINE", text);
}

export class KnownCluster {
  /** Id of the cluster of the last node that has one, or `""`. */
  uid = "";
  /** Whether any node has ever answered, even if it has no cluster yet. */
  hasAnswered = false;
  /** Whether this cluster has executed a request of the client. Until then, the client also accepts another cluster. */
  isUsed = false;
  /** The addresses of the members of this cluster, and whether the client has reached a member by one of them. */
  members: readonly string[] = [];
  reachesMembers = false;
  /** Addresses according to earlier nodes, latest first: the last node may have been cut off from the others for long. */
  former: readonly string[] = [];
  /**
   * Identifies the log that the client follows, or is `""`. It changes if another cluster takes over, or if the cluster is rolled back.
   * Log indexes, and so the ids of leases, have no meaning in another timeline.
   */
  timeline = "";
  /** Explains that this cluster has lost something that the client has seen. Otherwise `undefined`. */
  rollback: string | undefined;
  #index: LogIndex = 0;
  #marks: readonly Mark[] = [];
  #timelines = 0;

  get seen(): Seen {
    return { uid: this.uid, timeline: this.timeline, index: this.#index, mark: this.#marks.at(-1) };
  }

  /**
   * Returns a number that tells the command at a log index from the entry that a cluster has there after a rollback. The client must have seen
   * the index, or a later command than the rollback. Returns `undefined` if the members have forgotten the mark.
   */
  fingerprintAt(index: LogIndex): number | undefined {
    const at = this.#marks.findLastIndex((mark) => mark.index <= index);
    const [mark, next] = [this.#marks[at], this.#marks[at + 1]];
    if (mark === undefined) return undefined;
    // The entry before the first command of a term is the no-op entry of its leader.
    return mark.index < index && next?.index === index + 1 ? 0 : mark.hash;
  }

  /** Notes how far a node has got in a timeline. */
  see(timeline: string, index: LogIndex, marks: readonly Mark[]): void {
    if (timeline !== this.timeline || index <= this.#index) return;
    this.#index = index;
    this.#marks = marks;
  }

  /** Notes that the log of the cluster is, or may be, another one than the client has seen. */
  onOtherTimeline(isCertain: boolean): void {
    if (isCertain) {
      this.rollback ??=
        `the cluster has lost writes that this client has seen (up to log index ${this.#index}), so fencing tokens can repeat. ` +
        'Its members were probably started from older copies of their data: stop them and run "quorate recover --copies". ' +
        "To use the cluster as it is, create a new client";
    }
    this.#timelines += 1;
    this.#begin(`${this.uid}/${this.#timelines}`);
  }

  /**
   * Notes the cluster of the node at `address`. Returns an error if the client has used another cluster before. It accepts the new
   * one only if that has members at all addresses of the former one: each of their disks is new then, so nothing is left of the
   * former cluster.
   */
  onNode(address: string, { clusterUid, addresses }: ClusterInfo): RaftError | undefined {
    this.hasAnswered = true;
    if (clusterUid === "") return undefined;
    const isLeft = this.members.some((member) => !addresses.includes(member));
    if (this.isUsed && clusterUid !== this.uid && isLeft) {
      const text =
        `the member at ${address} belongs to another cluster (${clusterUid}) than the one that this client has used ` +
        `(${this.uid}, with members at ${this.members.join(", ")}): if this is intended, create a new client`;
      return new RaftError("RAFT_WRONG_CLUSTER", text);
    }
    const former = clusterUid === this.uid ? [...this.members, ...this.former] : [];
    this.former = [...new Set(former)]
      .filter((member) => !addresses.includes(member))
      .slice(0, MAX_ADDRESSES);
    this.isUsed &&= clusterUid === this.uid;
    if (clusterUid !== this.uid) {
      this.rollback = undefined;
      this.#begin(clusterUid);
    }
    this.uid = clusterUid;
    this.members = addresses;
    this.reachesMembers ||= addresses.includes(address);
    return undefined;
  }

  #begin(timeline: string): void {
    this.timeline = timeline;
    this.#index = 0;
    this.#marks = [];
  }
}

/**
 * Checks that the member at the other end of a connection has everything that the client has seen before. The member reports its marks
 * (`server/timeline.ts`) and a log index, before each response that depends on them.
 *
 * A member only applies committed commands. So another mark proves that the cluster was rolled back, even if this member is cut off. A lower
 * index proves nothing, because the member may lag, unless it is that of a linearizable answer.
 *
 * A rollback ends all connections, so a member that has passed the check is not checked again.
 */
export class TimelineCheck {
  readonly #cluster: KnownCluster;
  /** The state that the client had seen when the member sent its first frame, and so before any request on this connection. */
  #expected: Seen | undefined;
  /** The timeline of the client at the end of the check. */
  #timeline: string | undefined;
  #uid = "";
  #index: LogIndex = 0;
  #marks: readonly Mark[] = [];
  /** The last mark of the member at or before the expected index. */
  #comparedMark: Mark | undefined | "forgotten";

  constructor(cluster: KnownCluster) {
    this.#cluster = cluster;
  }

  /** Whether the member may only lag, or may belong to a cluster that was rolled back. */
  get isOpen(): boolean {
    return this.#timeline === undefined && (this.#expected?.index ?? 0) > 0;
  }

  /** Notes the cluster of the member, which the client has accepted. */
  onCluster(uid: string): void {
    this.#uid = uid;
    this.#judge(false);
  }

  onTimeline({ index, marks }: TimelineInfo): void {
    const expected = (this.#expected ??= this.#cluster.seen);
    const unknown = marks.length >= MAX_MARKS ? "forgotten" : this.#comparedMark;
    this.#comparedMark = marks.findLast((mark) => mark.index <= expected.index) ?? unknown;
    if (marks.length > 0) this.#marks = [...this.#marks, ...marks].slice(-MAX_MARKS);
    this.#index = index;
    this.#judge(false);
  }

  /** Notes a linearizable answer: the member has applied everything that was committed before the request. */
  onCurrent(): void {
    if (this.isOpen) this.#judge(true);
  }

  #judge(isCurrent: boolean): void {
    const expected = this.#expected;
    if (expected === undefined || this.#uid === "") return;
    if (this.#timeline === undefined) {
      const verdict = this.#compareWith(expected);
      if (verdict === "behind" && !isCurrent) return;
      if (verdict !== "same" && expected.timeline === this.#cluster.timeline)
        this.#cluster.onOtherTimeline(verdict !== "unknown");
      this.#timeline = this.#cluster.timeline;
    }
    if (this.#uid === this.#cluster.uid)
      this.#cluster.see(this.#timeline, this.#index, this.#marks);
  }

  #compareWith({ uid, index, mark }: Seen): "same" | "behind" | "different" | "unknown" {
    const found = this.#comparedMark;
    if (uid !== this.#uid || index === 0) return "same";
    if (found === "forgotten") return "unknown";
    if (this.#index < (mark?.index ?? 0)) return "behind";
    if (found?.index !== mark?.index || found?.hash !== mark?.hash) return "different";
    return this.#index < index ? "behind" : "same";
  }
}
