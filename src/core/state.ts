/**
 * The state of a server as one plain object: the state of figure 2 and what the extensions of the thesis need. Only the
 * functions in this folder change it.
 */

import { assert } from "./assert.ts";
import { createLog, lastEntryId, type Log } from "./log.ts";
import { activeConfiguration, type Configurations } from "./membership.ts";
import type { Message, MessageHeader, PreVote } from "./message.ts";
import { promiseMsOf, type RaftOptions } from "./options.ts";
import type { Progress } from "./progress.ts";
import type { ChangeAnswer, Proposed, ReadEntries, ReadOutcome, SendSnapshot } from "./ready.ts";
import type {
  Configuration,
  LogIndex,
  NodeId,
  Role,
  SnapshotMeta,
  StoredState,
  Term,
} from "./types.ts";

/** The complete state of a core (figure 2). Other code may read it between steps but must not change it. */
export interface RaftState {
  readonly options: RaftOptions;
  /** The time of the last input, in milliseconds. */
  now: number;
  /** The state of the random generator for election timeouts. */
  random: number;

  // Persistent state (figure 2). No message shows a change before the change is on disk.
  currentTerm: Term;
  votedFor: NodeId | undefined;
  log: Log;
  configurations: Configurations;
  snapshot: SnapshotMeta;

  // Volatile state.
  role: Role;
  /** The leader of `currentTerm`; `undefined` while it is unknown. */
  leader: NodeId | undefined;
  commitIndex: LogIndex;
  lastApplied: LogIndex;
  /** The last index of the current `ApplyTask`; `undefined` while the state machine is idle. */
  applying: LogIndex | undefined;
  electionDeadline: number;
  /** Number of elections in which this server has voted since it last knew a leader. Votes for itself count too. */
  elections: number;
  /**
   * When the last message from a leader of any term arrived; `-Infinity` if none has arrived. After a restart it is the
   * time of the restart, because the last message may have arrived just before.
   */
  leaderContact: number;
  /** The leader whose message set `leaderContact`, or this server if it has granted a read lease since; `undefined` after a restart. */
  lastLeader: NodeId | undefined;
  /** Until this time, this server refuses to vote because it has a leader (thesis 4.2.3). Never before `promisedUntil`. */
  stickyUntil: number;
  /**
   * The time until which this server has promised not to vote, not even for itself, because a leader lease may rely on it. Never
   * decreases. A restarted server assumes that it has just made a promise of the stored duration.
   */
  promisedUntil: number;
  /** Up to this time, election timeouts are short because the leader is gone. `-Infinity` as soon as there is a leader again. */
  fastFailoverUntil: number;
  /** When a follower next checks whether its leader is silent. It has no meaning while `leader` is unknown. */
  silenceDeadline: number;
  /**
   * The last leader whose heartbeats were overdue. Cleared when that leader sends a message. `since` is `-Infinity` if it was reported as
   * gone.
   */
  suspect: { readonly id: NodeId; readonly since: number } | undefined;
  /** The longest recent pause of a leader that turned out to be alive. `ms` is the length of the pause, and `at` is its end. */
  longestSilence: { readonly ms: number; readonly at: number };
  /** The last PreVote that this server refused because it still had a leader. Cleared by the next message from a leader. */
  earlyPreVote: PreVote | undefined;
  /**
   * The term of the newest leader that this server has heard from or has been, and the highest known cluster time of that leader,
   * in milliseconds. Both are 0 after a restart.
   */
  readonly leaderTime: { term: Term; time: number };
  /**
   * The servers that have granted a vote or a pre-vote in this campaign. A set, so that a repeated response counts
   * once.
   */
  votes: Set<NodeId>;
  /** The state that only a leader has, or `undefined` if this server is not the leader. */
  leadership: Leadership | undefined;
  /** Why this server last gave up its leadership after a failed health check; `undefined` if it never has. */
  stepDown: StepDown | undefined;
  /** Whether a part of the leader's entries or snapshot has arrived since the last response to a heartbeat. */
  isReceiving: boolean;
  /** The value of the last input `eligibility`. */
  isIneligible: boolean;
  /** Time in milliseconds for which a large state may block any member. A shorter silence causes no election, unless the process is gone. */
  graceMs: number;
  /** Whether commands wait because the state is being captured. Another leader would have to do that, too. */
  isHolding: boolean;
  forwarding: Forwarding;
  /** This server's read lease. It ends at `until`, which never decreases. `askedAt` is the time of the last request for it. */
  readonly readLease: { until: number; askedAt: number };

  durability: Durability;
  outbox: Outbox;
}

/** The reason why a leader has given up its leadership. */
export interface StepDown {
  readonly term: Term;
  /**
   * `silence`: no majority responds. `stall`: no majority makes progress. `disk`: the leader's own disk is stuck. `apply`: its
   * state machine is stuck, so it hands over.
   */
  readonly reason: "silence" | "stall" | "disk" | "apply";
  /** The voters that are silent or stalled, or the target of the transfer. */
  readonly members: readonly NodeId[];
}

/** The volatile state of a leader (figure 2). It is created after the election and dropped when the leader steps down. */
export interface Leadership {
  /** The index of the no-op entry that this leader appended first (section 8). */
  readonly firstIndex: LogIndex;
  /** Cluster time at the start of this leadership. */
  readonly clusterTimeAtStart: number;
  /** The value of `now` at the start of this leadership. */
  readonly startedAt: number;
  /** One element for each other member, learners included. */
  readonly progress: Map<NodeId, Progress>;
  heartbeatDeadline: number;
  /**
   * When to send an extra heartbeat that announces the commit index, unless an append does so first. `Infinity` if there is nothing to
   * announce.
   */
  newsDeadline: number;
  quorumCheckDeadline: number;
  /** The value of `lastApplied` at the last health check. */
  checkedApplied: LogIndex;
  /**
   * Number of consecutive health checks in which the leader's state machine was stuck on entries that another voter had already applied.
   */
  idleApplyChecks: number;
  /** Whether there was an input `crowded` since the last check. */
  isCrowded: boolean;
  /** The number of the last heartbeat round. A read waits until a majority has responded to its round (thesis 6.4). */
  round: number;
  /** Whether to send heartbeats at the end of this turn. */
  roundWanted: boolean;
  /** Until this time, heartbeats ask for promises, because a read has recently wanted a leader lease. */
  leaderLeaseWantedUntil: number;
  /** The members that have asked for a read lease, which can include this leader. */
  readonly holders: Map<NodeId, Holder>;
  /** The time at which the last read lease that this leader has granted ends. */
  grantedUntil: number;
  /** Before this time, the leader grants no read lease, because a change of the voters waits for the end of all of them. */
  noGrantsUntil: number;
  /** Reads that wait for their confirmation, oldest first. */
  reads: PendingRead[];
  transfer: { readonly target: NodeId; readonly deadline: number; asked: boolean } | undefined;
  /**
   * Whether this leader has sent a TimeoutNow. That message may arrive late and let another server win at any time, so this leader has no
   * leader lease for the rest of its term.
   */
  hasAskedTarget: boolean;
  /** The size of the commands that this leader has accepted and not yet committed. */
  uncommittedBytes: number;
  /** The round in which new voters catch up; `undefined` if none has started since the last configuration. */
  catchUp: CatchUpRound | undefined;
}

export interface Holder {
  /** Before this time, the leader commits only what the member has stored. */
  readonly until: number;
  /** When the member's last request for a read lease arrived. */
  readonly askedAt: number;
  /** The last entry that a majority had stored at `askedAt`. */
  readonly awaited: LogIndex;
  /** The data from which `slow-holders.ts` decides whether the member is too slow for a read lease. */
  readonly pace: {
    /** The last entry that a majority has stored. */
    quorum: LogIndex;
    /** The commit that is being timed. */
    timed?: { readonly index: LogIndex; readonly lateAt: number } | undefined;
    period?: { readonly startedAt: number; commits: number; late: number } | undefined;
    /** Before this time, the member gets no read lease. */
    slowUntil: number;
  };
}

/**
 * A round of replication to new members (thesis 4.2.1). It ends after an election timeout, and the next one begins. A new
 * member may vote if it gets all entries of a round before the round ends: it then keeps up with the leader.
 */
interface CatchUpRound {
  readonly startedAt: number;
  /** The last entry of the leader's log when the round began. */
  readonly upTo: LogIndex;
  /** The members that have responded since the round began. */
  readonly heard: Set<NodeId>;
}

/** A read of this server (`batch`), or the reads that a follower has passed on (`peer` and `request`). */
export type PendingRead = (
  | { readonly batch: number; readonly peer: undefined }
  | { readonly request: number; readonly peer: NodeId }
) & {
  /** Whether the leader may confirm this read with its leader lease, without a round of heartbeats. */
  readonly lease: boolean;
  /** The commit index when the round started; `undefined` before that. */
  index: LogIndex | undefined;
  /** The heartbeat round that confirms this read; `Infinity` before it has started. */
  round: number;
};

/** The reads that a follower passes on to its leader. */
interface Forwarding {
  /** Reads without an outcome, oldest first. */
  reads: ForwardedRead[];
  /** The number of the last ReadIndex. */
  request: number;
  /** When the last ReadIndex was sent. */
  requestedAt: number;
}

interface ForwardedRead {
  readonly batch: number;
  readonly lease: boolean;
  /** The term in which the read arrived. */
  readonly term: Term;
  /** When the read is refused if it still has no outcome. */
  readonly deadline: number;
  /** The number of the first ReadIndex that covers this read; `Infinity` before it is sent. */
  request: number;
  /** The read index; `undefined` until the leader has answered. */
  index: LogIndex | undefined;
}

/** The writes that are in flight, the changes for the next write, and the messages that wait for a write. */
interface Durability {
  /** The sequence number of the last write that was given to the driver. */
  issued: number;
  /** The sequence number of the last write that is durable. */
  durable: number;
  /** The writes that are issued but not durable, oldest first. */
  inFlight: IssuedWrite[];
  /** The first entry that no write contains yet. */
  unissuedFrom: LogIndex;
  /** The last index of the stored log after all writes in flight. */
  storedLast: LogIndex;

  // What the next write must contain in addition to new entries.
  hardStateChanged: boolean;
  truncateFrom: LogIndex | undefined;
  snapshot: SnapshotMeta | undefined;
  compacted: boolean;

  /** The sequence number of the write that contains the current term and vote, and the duration of promises. */
  voteWrite: number;
  /** Messages that wait for a write, oldest first. */
  held: HeldMessage[];
}

interface IssuedWrite {
  readonly sequence: number;
  readonly issuedAt: number;
  /** The index up to which the log is durable once this write completes. A truncation lowers this index. */
  lastIndex: LogIndex;
}

interface HeldMessage {
  readonly message: Message;
  /** The sequence number of the write that must be durable before the message is sent. */
  readonly after: number;
  /** The term in which the message was created. The message is dropped if the term changes. */
  readonly term: Term;
}

/** Outputs that the next `takeReady` returns. */
export interface Outbox {
  messages: Message[];
  proposed: Proposed[];
  changes: ChangeAnswer[];
  reads: ReadOutcome[];
  readEntries: ReadEntries[];
  sendSnapshots: SendSnapshot[];
}

export function emptyOutbox(): Outbox {
  return {
    messages: [],
    proposed: [],
    changes: [],
    reads: [],
    readEntries: [],
    sendSnapshots: [],
  };
}

/** Creates the state of a follower from its stored state (section 5.2). The election timer is not started yet. */
export function createState(options: RaftOptions, stored: StoredState, now: number): RaftState {
  const { hardState, snapshot } = stored;
  const log = createLog(stored);
  assert(
    lastEntryId(log).term <= hardState.currentTerm,
    "no stored entry has a higher term than the stored current term",
  );
  // In term 0 there has never been a leader.
  const leaderContact = hardState.currentTerm === 0 ? -Infinity : now;
  const promisedUntil = leaderContact + hardState.promiseMs;
  // If the options ask for a longer promise than the stored one, its duration must be written first. In term 0, the write of the next term does that.
  const mustWrite = hardState.currentTerm > 0 && promiseMsOf(options) > hardState.promiseMs;
  return {
    options,
    now,
    random: seedFrom(options.seed),
    currentTerm: hardState.currentTerm,
    votedFor: hardState.votedFor,
    log,
    configurations: stored.configurations,
    snapshot,
    role: "follower",
    leader: undefined,
    commitIndex: storedCommit(stored),
    lastApplied: 0,
    applying: undefined,
    electionDeadline: Infinity,
    elections: 0,
    leaderContact,
    lastLeader: undefined,
    stickyUntil: Math.max(promisedUntil, leaderContact + options.electionTimeoutMs),
    promisedUntil,
    fastFailoverUntil: -Infinity,
    silenceDeadline: Infinity,
    suspect: undefined,
    longestSilence: { ms: 0, at: now },
    earlyPreVote: undefined,
    leaderTime: { term: 0, time: 0 },
    votes: new Set(),
    leadership: undefined,
    stepDown: undefined,
    isReceiving: false,
    isIneligible: false,
    graceMs: 0,
    isHolding: false,
    forwarding: { reads: [], request: seedFrom(options.seed) * 2 ** 20, requestedAt: -Infinity },
    readLease: { until: -Infinity, askedAt: -Infinity },
    durability: newDurability(stored.lastIndex, mustWrite),
    outbox: emptyOutbox(),
  };
}

/** The commit index after a restart: everything in the snapshot is committed, and so is the log up to the stored index. */
export function storedCommit(stored: StoredState): LogIndex {
  return Math.max(
    stored.snapshot.lastIncluded.index,
    Math.min(stored.hardState.commitIndex, stored.lastIndex),
  );
}

function newDurability(lastIndex: LogIndex, hardStateChanged: boolean): Durability {
  return {
    issued: 0,
    durable: 0,
    inFlight: [],
    unissuedFrom: lastIndex + 1,
    storedLast: lastIndex,
    hardStateChanged,
    truncateFrom: undefined,
    snapshot: undefined,
    compacted: false,
    voteWrite: hardStateChanged ? 1 : 0,
    held: [],
  };
}

/** Returns the active configuration: the last one in the log, committed or not (section 6). */
export function configurationOf(state: RaftState): Configuration {
  return activeConfiguration(state.configurations);
}

/** Returns the cluster that this server belongs to according to its disk, or `""` if the disk names no cluster. */
export function clusterUidOf({ configurations, log }: Readonly<RaftState>): string {
  return log.durableIndex > 0 ? activeConfiguration(configurations).clusterUid : "";
}

/** Returns the header of a message from this server to `to`. */
export function headerTo(state: RaftState, to: NodeId): MessageHeader {
  return { from: state.options.id, to, term: state.currentTerm };
}

/** Returns a deep copy of plain objects, arrays, maps and sets. Byte arrays are shared, because they are never changed. */
export function clone<T>(value: T): T;
export function clone(value: unknown): unknown {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) return value.map((item: unknown) => clone(item));
  if (value instanceof Map)
    return new Map([...value].map(([key, item]) => [clone<unknown>(key), clone<unknown>(item)]));
  if (value instanceof Set) return new Set(value);
  const copy: Record<string, unknown> = { ...value };
  for (const [key, item] of Object.entries(value))
    if (typeof item === "object") copy[key] = clone<unknown>(item);
  return copy;
}

/** Returns the initial state of the random generator (32-bit xorshift) for a seed. It is never 0, because xorshift would stay at 0. */
export function seedFrom(seed: number): number {
  // The multiplication gives seeds such as 1 and 2 very different states.
  return Math.imul(Math.floor(seed) ^ 0x9e3779b9, 0x85ebca6b) >>> 0 || 1;
}

/** Returns the next random number, from 0 to below 1. */
export function draw(state: { random: number }): number {
  let x = state.random;
  x ^= x << 13;
  x ^= x >>> 17;
  x ^= x << 5;
  state.random = x >>> 0;
  return state.random / 2 ** 32;
}
