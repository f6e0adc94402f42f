/** The cluster that a client uses, according to its nodes. All connections of the client share this knowledge. */

import type { LogIndex } from "../core/types.ts";
import { RaftError } from "../errors.ts";
import { UNNAMED } from "../interfaces/state-machine.ts";
import { MAX_ADDRESSES } from "../protocol/responses.ts";
import type { ClusterInfo, Mark } from "../protocol/responses.ts";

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
  if (stateMachine === undefined || stateMachine === (expected ?? UNNAMED)) return undefined;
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
  #mark: Mark | undefined;
  #timelines = 0;

  get seen(): Seen {
    return { uid: this.uid, timeline: this.timeline, index: this.#index, mark: this.#mark };
  }

  /** Notes how far a node has got in a timeline. */
  see(timeline: string, index: LogIndex, mark: Mark | undefined): void {
    if (timeline !== this.timeline || index <= this.#index) return;
    this.#index = index;
    this.#mark = mark;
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
    this.#mark = undefined;
  }
}
