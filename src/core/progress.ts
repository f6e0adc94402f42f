/**
 * The state that a leader keeps for each other member: `nextIndex` and `matchIndex` (figure 2) and how much it may send.
 *
 * ```
 *   probe      looks for the last entry that both logs contain, with one append at a time
 *   replicate  sends entries without waiting for each response
 *   snapshot   sends a snapshot, because the entries that the follower needs have been compacted
 *
 *   probe     -> replicate   an append succeeded
 *   replicate -> probe       an append was refused
 *   both      -> snapshot    the next entry has been compacted
 *   snapshot  -> probe       sending has ended, successfully or not
 *   snapshot  -> replicate   a response shows that the follower has the snapshot, or does not need it
 * ```
 */

import type { LogIndex, NodeId, SnapshotMeta } from "./types.ts";

type ProgressMode = "probe" | "replicate" | "snapshot";

interface InflightAppend {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
}

/** The data from which `health.ts` decides whether a member is stalled. */
interface Health {
  /** The match index and the answered round at the last check. */
  matchIndex: LogIndex;
  round: number;
  /** The member is expected to have the entries up to `awaitedIndex` soon after it has answered the heartbeat round `awaitedRound`. */
  awaitedIndex: LogIndex;
  awaitedRound: number;
  /** Whether the member has said since the last check that it is receiving or writing entries. */
  wasBusy: boolean;
  /** Whether the member has reported receiving or writing entries since the leader last had to resend entries. */
  isTransferring: boolean;
  /** Counts the resends of entries that the member was already receiving or writing. Reset when the member stores entries. */
  brokenTransfers: number;
  /** Number of checks in a row in which the member has responded, but made no progress. */
  idleChecks: number;
  /** The last entry that the member's state machine has applied, according to its last response to a heartbeat. */
  lastApplied: LogIndex;
  /** Whether the member is ineligible to lead, according to the same response. */
  isIneligible: boolean;
  /** The value of the last input `leaving`. */
  isLeaving: boolean;
}

/** The progress of one other member, as its leader sees it. */
export interface Progress {
  readonly id: NodeId;
  mode: ProgressMode;
  /** The member's log is known to match up to here. Never decreases while the leader is in office. */
  matchIndex: LogIndex;
  /** The next entry to send. Always greater than `matchIndex`. */
  nextIndex: LogIndex;
  /**
   * Whether the leader waits for the answer to a probe, and sends no more entries. Only used in `probe` mode. The leader still sends empty
   * appends, to find out whether the probe was lost.
   */
  paused: boolean;
  /**
   * Maximum number of unanswered appends in `replicate` mode; `maxInflightAppends` also applies. The window starts small and grows by one
   * with each answered append. With a large window from the start, a network that reorders messages would cause most appends to be refused
   * and sent again.
   */
  window: number;
  /** The unanswered appends that carry entries, oldest first. Only used in `replicate` mode. */
  inflight: InflightAppend[];
  inflightBytes: number;
  /** When the last append was sent, with or without entries. */
  sentAt: number;
  /** The commit index that the member learns from the last append or heartbeat. */
  sentCommit: LogIndex;
  /** The snapshot that is being sent. Only used in `snapshot` mode. */
  snapshot: SnapshotMeta | undefined;
  /**
   * The first index of the storage read that is in progress for this member; `undefined` if no read is in progress. There is
   * at most one such read per member.
   */
  reading: LogIndex | undefined;
  /** Whether the member has responded since the last quorum check (thesis 6.2). Starts as `true`. */
  active: boolean;
  /** When the last response arrived; `-Infinity` if none has arrived since this leader took office. */
  heardAt: number;
  /** When this leader found out that the member's removal is committed; `undefined` for a present member. */
  removedAt: number | undefined;
  /** The highest heartbeat round that the member has answered. */
  round: number;
  /**
   * The heartbeat that the leader is timing for its leader lease. The promise in a response to this round or a later round counts from
   * `sentAt`.
   */
  timedHeartbeat: { readonly round: number; readonly sentAt: number } | undefined;
  /** Until this time on the leader's clock, the member does not vote for another server (thesis 6.4.1). */
  promisedUntil: number;
  readonly health: Health;
}

/** The size of `window` before the first response. */
const FIRST_WINDOW = 2;

export function newProgress(id: NodeId, lastIndex: LogIndex): Progress {
  return {
    id,
    mode: "probe",
    matchIndex: 0,
    nextIndex: lastIndex + 1,
    paused: false,
    window: FIRST_WINDOW,
    inflight: [],
    inflightBytes: 0,
    sentAt: -Infinity,
    sentCommit: 0,
    snapshot: undefined,
    reading: undefined,
    active: true,
    heardAt: -Infinity,
    removedAt: undefined,
    round: 0,
    timedHeartbeat: undefined,
    promisedUntil: -Infinity,
    health: {
      matchIndex: 0,
      round: 0,
      awaitedIndex: lastIndex + 1,
      awaitedRound: 0,
      wasBusy: false,
      isTransferring: false,
      brokenTransfers: 0,
      idleChecks: 0,
      lastApplied: 0,
      isIneligible: false,
      isLeaving: false,
    },
  };
}

/** Probes again, starting with `nextIndex`, or after the match index if that is higher. */
export function becomeProbe(progress: Progress, nextIndex: LogIndex): void {
  const { health } = progress;
  if (health.isTransferring) health.brokenTransfers += 1;
  health.isTransferring = false;
  enter(progress, "probe");
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
}

export function becomeReplicate(progress: Progress): void {
  enter(progress, "replicate");
  progress.nextIndex = progress.matchIndex + 1;
}

export function becomeSnapshot(progress: Progress, snapshot: SnapshotMeta): void {
  enter(progress, "snapshot");
  progress.snapshot = snapshot;
}

/** Records an append with entries that has just been sent. */
export function sent(progress: Progress, lastIndex: LogIndex, bytes: number): void {
  if (progress.mode === "probe") {
    progress.paused = true;
    return;
  }
  progress.nextIndex = lastIndex + 1;
  progress.inflight.push({ lastIndex, bytes });
  progress.inflightBytes += bytes;
}

/** Records that the logs match up to `matchIndex`. Returns whether that raises the match index. */
export function advanceMatch(progress: Progress, matchIndex: LogIndex): boolean {
  while ((progress.inflight[0]?.lastIndex ?? Infinity) <= matchIndex) {
    progress.inflightBytes -= progress.inflight.shift()?.bytes ?? 0;
    progress.window += 1;
  }
  if (matchIndex <= progress.matchIndex) return false;
  progress.matchIndex = matchIndex;
  progress.nextIndex = Math.max(progress.nextIndex, matchIndex + 1);
  return true;
}

function enter(progress: Progress, mode: ProgressMode): void {
  progress.mode = mode;
  progress.paused = false;
  progress.inflight = [];
  progress.inflightBytes = 0;
  progress.window = FIRST_WINDOW;
  progress.snapshot = undefined;
}
