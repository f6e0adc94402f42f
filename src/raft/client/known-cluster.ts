/** Tracks which cluster a client is using, and detects whether that cluster has been rolled back. */

import type { LogIndex } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import { UNNAMED } from "../interfaces/state-machine.ts";
import { MAX_ADDRESSES, MAX_MARKS } from "../protocol/responses.ts";
import type { ClusterInfo, Mark, TimelineInfo } from "../protocol/responses.ts";

/** The client's position in the log: the highest index that a node has reported, and the last `Mark` up to that index. */
export interface Seen {
  readonly uid: string;
  readonly timeline: string;
  readonly index: LogIndex;
  readonly mark: Mark | undefined;
}

/** Returns an error if the state machine of the node at `address` is not the one that the client expects. */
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
  return new RaftError("RAFT_WRONG_CLUSTER", text);
}

export class KnownCluster {
  /** The cluster uid that a node has reported most recently, or `""` if no node has reported one. */
  uid = "";
  /** Whether any node has ever answered, even if it has no cluster yet. */
  hasAnswered = false;
  /** Whether this cluster has executed a request of the client. Until then, the client also accepts another cluster. */
  isUsed = false;
  /** The addresses of this cluster's members. `reachesMembers` says whether the client has ever connected to such an address. */
  members: readonly string[] = [];
  reachesMembers = false;
  /** Member addresses that earlier nodes have reported, latest first. They are kept because the last node's list may be out of date. */
  former: readonly string[] = [];
  /**
   * Identifies the log that the client follows, or is `""`. It changes if another cluster takes over, or if the cluster is rolled back.
   * Log indexes, and so the ids of leases, have no meaning in another timeline.
   */
  timeline = "";
  /** Number of times that the client has left a timeline for another one. */
  timelineChanges = 0;
  /** The error message if the cluster has lost writes that the client has seen. Otherwise `undefined`. */
  rollback: string | undefined;
  #index: LogIndex = 0;
  #marks: readonly Mark[] = [];
  #timelines = 0;

  get seen(): Seen {
    return { uid: this.uid, timeline: this.timeline, index: this.#index, mark: this.#marks.at(-1) };
  }

  /**
   * Returns a fingerprint of the command at a log index. It differs from the fingerprint of an entry that takes this index after a
   * rollback. The client must have seen the index, or a command written after the rollback. Returns `undefined` if the members no longer
   * have the mark for this index.
   */
  fingerprintAt(index: LogIndex): number | undefined {
    const at = this.#marks.findLastIndex((mark) => mark.index <= index);
    const [mark, next] = [this.#marks[at], this.#marks[at + 1]];
    if (mark === undefined) return undefined;
    // The entry before the first command of a term is the no-op entry of its leader.
    return mark.index < index && next?.index === index + 1 ? 0 : mark.hash;
  }

  /** Records the log index and the marks that a node has reported. Ignores reports that are older or belong to another timeline. */
  see(timeline: string, index: LogIndex, marks: readonly Mark[]): void {
    if (timeline !== this.timeline || index <= this.#index) return;
    this.#index = index;
    this.#marks = marks;
  }

  /** Starts a new timeline, because the cluster's log may differ from what the client has seen. `isCertain` also records a rollback. */
  onOtherTimeline(isCertain: boolean): void {
    if (isCertain) {
      this.rollback ??=
        `the cluster has lost writes that this client has seen (up to log index ${this.#index}), so fencing tokens can repeat. ` +
        'Its members were probably started from older copies of their data: stop them, run "quorate backup FILE --data DIR --copies", and bootstrap a new cluster from it. ' +
        "To use the cluster as it is, create a new client";
    }
    this.#timelines += 1;
    this.#begin(`${this.uid}/${this.#timelines}`);
  }

  /**
   * Records the cluster of the node at `address`. Returns an error if the client has used a different cluster before. As an exception, it
   * accepts a new cluster that has members at all addresses of the former cluster: all disks are new then, so nothing is left of the former
   * cluster.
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
    if (this.timeline !== "") this.timelineChanges += 1;
    this.timeline = timeline;
    this.#index = 0;
    this.#marks = [];
  }
}

/**
 * Checks that the member at the other end of a connection has everything that the client has seen before. The member reports its marks
 * (`server/timeline.ts`) and a log index, before each response that depends on them.
 *
 * A member only applies committed commands. So a different mark proves that the cluster was rolled back, even if this member is cut off. A
 * lower index may only mean that the member lags. It proves a rollback only if it comes with a linearizable answer.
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

  /** Whether the check is still undecided: the member may just lag, or its cluster may have been rolled back. */
  get isOpen(): boolean {
    return this.#timeline === undefined && (this.#expected?.index ?? 0) > 0;
  }

  /** Records the cluster of the member, which the client has accepted. */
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

  /** Records a linearizable answer: the member has applied everything that was committed before the request. */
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
