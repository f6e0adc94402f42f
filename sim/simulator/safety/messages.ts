/**
 * Checks of messages. When a node sends a message, the state that the message reveals must be valid and on its disk.
 * `one-vote-per-term`: one vote per term. `terms-never-decrease`: terms never decrease. `store-before-send`: acknowledged entries are durable. `well-formed-messages`: messages are
 * well-formed. `silent-after-failed-write`: no message reveals a write that has failed, and once the process knows of the failure, it sends
 * nothing more. `only-voters-vote`: a member without a log neither votes nor asks for votes. `no-false-divergence`: no comparison of the states finds a difference.
 *
 * When a message is delivered, it must equal the one that was sent (`unchanged-messages`).
 */

import type { AppendEntries } from "../../../src/core/message.ts";
import type { EntryId, NodeId, Term } from "../../../src/core/types.ts";
import type { BootstrapMessage, PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import type { Verification } from "../../../src/raft/interfaces/verification.ts";
import { describeVerification } from "../../../src/raft/cluster/verification/verdict.ts";
import { deepEqual } from "../util/deep-equal.ts";
import { idText, sameEntry, type Ghost, type NodeView } from "./ghost.ts";
import { Refusals } from "./refusals.ts";
import { Repetition } from "./repetition.ts";

/** The table of the record that `misreading` adds. It sorts after all others. */
export const MISREAD_TABLE = "zz-misread";

export class MessageChecks {
  /** The members that have read a damaged record of their state. */
  readonly rotten: Set<NodeId | undefined> = new Set();
  /** Nodes at rest: they may send each other only heartbeats. */
  silent: readonly number[] = [];
  readonly #ghost: Ghost;
  readonly #repetition: Repetition;
  readonly #refusals: Refusals;
  /** The highest term that each member has sent. */
  readonly #shownTerms = new Map<NodeId, Term>();
  /** The nodes with a failed write, and whether the process was told of the failure. */
  readonly #failed = new Map<number, { readonly isKnown: boolean }>();
  /** Appends that were sent in this step. Their preceding entries may only be seen at the end of the step. */
  readonly #appends: { readonly view: NodeView; readonly prevLog: EntryId }[] = [];

  constructor(ghost: Ghost) {
    this.#ghost = ghost;
    this.#repetition = new Repetition(ghost);
    this.#refusals = new Refusals(ghost);
  }

  /** Ignores senders that belong to another cluster. */
  onSend(message: PeerMessage): void {
    const view = this.#ghost.view(message.from);
    if (view === undefined) return;
    // The comparison of clocks has nothing to do with terms and disks, and never rests.
    if (message.type === "ClockQuestion" || message.type === "ClockReport") return;
    // The same holds for the comparison of states. Its terms only name a check.
    if (message.type === "ChecksumRequest" || message.type === "ChecksumReport") return;
    // And for announcements, and the messages of `discover`.
    if ("text" in message) return;
    if (message.type === "Presence" || message.type === "PresenceResponse") return;
    if (message.type === "Invitation") return;
    if (message.type === "Verdict") return this.#checkVerdict(view, message.verification);
    const { slot } = view;
    if (this.#failed.get(slot)?.isKnown === true) this.#checkSilence(view, message);
    if (message.type === "Bootstrap") return this.#checkBootstrap(view, message);
    this.#checkTerm(view, message);
    if (this.silent.includes(slot)) this.#checkRest(view, message);
    if (isForElection(message) && view.durable.clusters.size === 0) {
      const text = `${view.id} sends a ${message.type}, but does not belong to a cluster`;
      this.#ghost.report("only-voters-vote", text, slot);
    }
    switch (message.type) {
      case "RequestVote":
        return this.#checkVote(view, message.term, view.id);
      case "RequestVoteResponse":
        if (message.voteGranted) this.#checkVote(view, message.term, message.to);
        return;
      case "AppendEntries":
        this.#repetition.onAppend(view, message);
        this.#refusals.onAppend(view, message);
        return this.#checkAppend(view, message);
      case "Heartbeat":
        this.#repetition.onHeartbeat(view, message);
        return this.#checkCommit(view, message.leaderCommit);
      case "TimeoutNow":
        return void this.#ghost.handedOver.add(message.term);
      case "ReadIndexResponse":
        return this.#checkCommit(view, Math.max(message.index, message.leaderCommit));
      case "AppendEntriesResponse":
        if (message.success) this.#checkAcknowledged(view, message.matchIndex);
        return;
      case "InstallSnapshotResponse":
        this.#checkSnapshotAnswer(view, message.matchIndex);
        return this.#checkAcknowledged(view, message.matchIndex);
      default:
        return undefined;
    }
  }

  /** A write has failed, so the disk lacks data that should be on it. */
  onWriteFailed(slot: number): void {
    this.#failed.set(slot, { isKnown: false });
  }

  /** The process was told of a failed write. From now on it cannot know what is on its disk. */
  onWriteRejected(slot: number): void {
    this.#failed.set(slot, { isKnown: true });
  }

  /** A new process has started, and has read the actual contents of the disk. */
  onStart(slot: number): void {
    this.#failed.delete(slot);
  }

  /** Called at the end of a step, when all entries that were appended in it are known. */
  afterStep(): void {
    if (this.#appends.length === 0) return;
    for (const { view, prevLog } of this.#appends.splice(0)) {
      const isThere = prevLog.index === 0 ? prevLog.term === 0 : this.#ghost.entry(prevLog);
      if (isThere !== undefined && isThere !== false) continue;
      const text = `${view.id} sends entries that follow ${idText(prevLog)}, which was never in any log`;
      this.#ghost.report("well-formed-messages", text, view.slot);
    }
  }

  /** The property that is violated if a message reveals state that is not on the disk. */
  #durability({ slot }: NodeView): "store-before-send" | "silent-after-failed-write" {
    return this.#failed.has(slot) ? "silent-after-failed-write" : "store-before-send";
  }

  /**
   * `quiet-at-rest`: nodes at rest send each other only heartbeats. Other nodes may still be sent a snapshot. If entries are sent, a
   * delayed call of a client has arrived: the nodes are no longer at rest, and the check ends.
   */
  #checkRest(view: NodeView, message: PeerMessage): void {
    const { type, to } = message;
    if (type === "Heartbeat" || type === "HeartbeatResponse" || type === "SpaceReport") return;
    // A delayed read of a client.
    if (["ReadIndex", "ReadIndexResponse", "ReadLeaseRequest", "ReadLeaseGrant"].includes(type))
      return;
    if (type === "AppendEntriesResponse" && message.success) return;
    const receiver = this.#ghost.view(to);
    if (receiver === undefined || !this.silent.includes(receiver.slot)) return;
    if (type === "AppendEntries" && message.entries.length > 0) {
      this.silent = [];
      return;
    }
    const text = `${view.id} sends a ${type} to ${to} although both are at rest`;
    this.#ghost.report("quiet-at-rest", text, view.slot);
  }

  /** `no-false-divergence`. */
  #checkVerdict(view: NodeView, verification: Verification): void {
    const tables = verification.members.flatMap(({ differences }) => differences);
    if (tables.length > 0 && tables.every(({ table }) => table === MISREAD_TABLE)) return;
    const checked = verification.members.filter(({ checksum }) => checksum !== undefined);
    const intact = checked.filter(({ id, storageId }) => !this.rotten.has(`${id}/${storageId}`));
    const isRot =
      intact.length < checked.length && new Set(intact.map(({ checksum }) => checksum)).size <= 1;
    if (isRot && verification.outcome !== "equal") return;
    if (verification.outcome === "equal") this.#ghost.onChecked("compared");
    const differ = verification.outcome === "different" || verification.outcome === "no-majority";
    if (differ)
      this.#ghost.report("no-false-divergence", describeVerification(verification), view.slot);
  }

  /** `silent-after-failed-write`. Snapshot chunks are allowed, because they do not depend on the failed write. */
  #checkSilence(view: NodeView, { type }: PeerMessage): void {
    if (["SnapshotChunk", "SnapshotChunkResponse", "StateRequest", "RepairRequest"].includes(type))
      return;
    const text = `${view.id} sends a ${type} after one of its disk writes has failed`;
    this.#ghost.report("silent-after-failed-write", text, view.slot);
  }

  /** Checks that the bootstrap record and the cluster in a message are on the sender's disk. */
  #checkBootstrap(view: NodeView, { state }: BootstrapMessage): void {
    const { record, clusterUid } = state;
    const { bootstrap, clusters } = view.durable;
    const isThere =
      (record === undefined || deepEqual(record, bootstrap)) &&
      (clusterUid === "" || clusters.has(clusterUid));
    if (isThere) return;
    const text = `${view.id} sends a bootstrap record or a cluster that is not on its disk`;
    this.#ghost.report(this.#durability(view), text, view.slot);
  }

  onDeliver(sent: PeerMessage, decoded: PeerMessage): void {
    this.#checkSame(sent, decoded);
    if (sent.type === "AppendEntriesResponse") this.#refusals.onAnswer(sent);
  }

  /** `unchanged-messages`. */
  #checkSame(sent: PeerMessage, decoded: PeerMessage): void {
    if (sameMessage(sent, decoded)) return;
    const text = `a ${sent.type} differs from the message that was sent`;
    this.#ghost.report("unchanged-messages", text, this.#ghost.view(sent.from)?.slot);
  }

  /**
   * `terms-never-decrease`. Pre-votes and granted pre-votes are exempt, because their term is only proposed. So are responses to snapshot
   * chunks, which repeat the leader's term.
   */
  #checkTerm(view: NodeView, message: Extract<PeerMessage, { term: Term }>): void {
    const { type, term } = message;
    if (type === "PreVote" || type === "SnapshotChunkResponse" || type === "SpaceReport") return;
    if (type === "PreVoteResponse" && message.voteGranted) return;
    const shown = this.#shownTerms.get(view.id) ?? 0;
    if (term < shown) {
      this.#ghost.report(
        "terms-never-decrease",
        `${view.id} sends a ${type} of term ${term} after a message of term ${shown}`,
        view.slot,
      );
    }
    this.#shownTerms.set(view.id, Math.max(shown, term));
    const durable = view.durable.hardState.currentTerm;
    if (durable < term) {
      this.#ghost.report(
        this.#durability(view),
        `${view.id} sends a ${type} of term ${term}, but its disk has only term ${durable}`,
        view.slot,
      );
    }
  }

  /** `one-vote-per-term`, and that the vote is on the disk. */
  #checkVote(view: NodeView, term: number, candidate: string): void {
    const given = this.#ghost.voteOf(view.id, term);
    if (given !== undefined && given !== candidate) {
      this.#ghost.report(
        "one-vote-per-term",
        `${view.id} voted for both ${given} and ${candidate} in term ${term}`,
        view.slot,
      );
    }
    this.#ghost.recordVote(view.id, term, candidate);
    const { currentTerm, votedFor } = view.durable.hardState;
    if (currentTerm !== term || votedFor !== candidate) {
      this.#ghost.report(
        this.#durability(view),
        `${view.id} sends a vote for ${candidate} in term ${term}, but its disk has a vote for ${votedFor ?? "none"} in term ${currentTerm}`,
        view.slot,
      );
    }
  }

  #checkAcknowledged(view: NodeView, matchIndex: number): void {
    const { lastIndex, snapshotIndex } = view.durable;
    if (Math.max(lastIndex, snapshotIndex) >= matchIndex) return;
    this.#ghost.report(
      this.#durability(view),
      `${view.id} acknowledges entries up to ${matchIndex}, but its disk ends at ${lastIndex}`,
      view.slot,
    );
  }

  /** A snapshot compares no logs, so only committed entries are known to match. */
  #checkSnapshotAnswer(view: NodeView, matchIndex: number): void {
    const committed = this.#ghost.golden.termAt(matchIndex);
    const own = view.durable.termAt(matchIndex) ?? committed;
    if (committed === undefined ? this.hasCommitted(view, matchIndex) : own === committed) return;
    const text = `${view.id} answers a snapshot with its entry ${matchIndex}, which is not committed`;
    this.#ghost.report("well-formed-messages", text, view.slot);
  }

  #checkAppend(view: NodeView, { entries, prevLog, term, leaderCommit }: AppendEntries): void {
    this.#appends.push({ view, prevLog });
    let previous = prevLog;
    for (const entry of entries) {
      if (entry.index !== previous.index + 1 || entry.term < previous.term || entry.term > term) {
        const text = `${view.id} sends entry ${idText(entry)} directly after ${idText(previous)} in term ${term}`;
        return this.#ghost.report("well-formed-messages", text, view.slot);
      }
      previous = entry;
    }
    this.#checkCommit(view, leaderCommit);
  }

  #checkCommit(view: NodeView, leaderCommit: number): void {
    if (leaderCommit <= this.#ghost.golden.lastIndex || this.hasCommitted(view, leaderCommit))
      return;
    this.#ghost.report(
      "well-formed-messages",
      `${view.id} sends commit index ${leaderCommit}, but no node has committed that entry`,
      view.slot,
    );
  }

  /**
   * Whether a node has committed up to `index`. A leader may commit entries and announce this in the same turn, before
   * the golden log is updated.
   */
  hasCommitted: (view: NodeView, index: number) => boolean = () => false;
}

/** Whether the sender asks for a vote or grants one. Pre-votes are exempt, because they promise nothing. */
function isForElection(message: PeerMessage): boolean {
  if (message.type === "RequestVoteResponse") return message.voteGranted;
  return message.type === "RequestVote";
}

function sameMessage(a: PeerMessage, b: PeerMessage): boolean {
  if (a.type === "AppendEntries" && b.type === "AppendEntries") {
    return (
      a.term === b.term &&
      a.from === b.from &&
      a.to === b.to &&
      a.leaderCommit === b.leaderCommit &&
      deepEqual(a.prevLog, b.prevLog) &&
      a.entries.length === b.entries.length &&
      a.entries.every((entry, at) => {
        const other = b.entries[at];
        return other !== undefined && sameEntry(entry, other);
      })
    );
  }
  if (a.type === "SnapshotChunk" && b.type === "SnapshotChunk") {
    return (
      deepEqual({ ...a, data: undefined }, { ...b, data: undefined }) &&
      Buffer.compare(a.data, b.data) === 0
    );
  }
  return deepEqual(a, b);
}
