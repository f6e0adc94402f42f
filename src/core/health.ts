/**
 * The leader's health check, which runs once per election timeout. CheckQuorum (thesis 6.2) asks only whether a majority responds. That is
 * not enough: heartbeats are short and need no disk, so they also pass a network that loses large packets, and members whose disks hang. So
 * the leader also looks at the progress of entries, reads and its own state machine.
 *
 * Waiting is measured in checks and not in milliseconds. So a pause of the leader's own process counts only once.
 */

import { oldestWriteMs } from "./durability.ts";
import { isVoter } from "./membership.ts";
import type { Progress } from "./progress.ts";
import { hasQuorum, majority } from "./quorum.ts";
import { becomeFollower } from "./role.ts";
import { configurationOf, type Leadership, type RaftState, type StepDown } from "./state.ts";
import { startTransfer, transferTargetOf } from "./transfer.ts";
import type { Member, NodeId } from "./types.ts";

/** Number of checks in a row without progress after which a member is stalled. By then, TCP has resent a lost packet three times. */
const STALLED_AFTER_CHECKS = 3;

/** Maximum time for a write to a disk, or for a step of a snapshot, in election timeouts. A disk that takes longer hangs. */
const SLOW_WORK_TIMEOUTS = 20;

/** Number of interrupted transfers of entries after which partly received entries no longer count as progress. */
const MAX_BROKEN_TRANSFERS = 4;

/** Time after which a stalled member that no longer responds counts as silent instead, in election timeouts. */
const SILENT_AFTER_TIMEOUTS = 12;

/**
 * Extra time that a leader waits before it campaigns again after it has stepped down because of a stall, in election timeouts. It has the
 * longest log and would often win, so the other voters get several attempts first. The wait ends when another voter leads.
 */
const PAUSE_TIMEOUTS = 8;

/** Makes the leader step down or hand over if it cannot do its job. */
export function checkHealth(state: RaftState, leadership: Leadership): void {
  const { options, now } = state;
  leadership.quorumCheckDeadline = now + options.electionTimeoutMs;
  const peers = [...leadership.progress.values()];
  for (const peer of peers) checkPeer(state, leadership, peer);
  const problem = problemOf(state, leadership);
  const target = fasterVoter(state, leadership);
  for (const peer of peers) peer.active = false;

  if (problem !== undefined) {
    state.stepDown = { term: state.currentTerm, ...problem };
    becomeFollower(state, state.currentTerm);
    if (problem.reason === "stall")
      state.electionDeadline += PAUSE_TIMEOUTS * options.electionTimeoutMs;
  } else if (target !== undefined && leadership.transfer === undefined) {
    state.stepDown = { term: state.currentTerm, reason: "apply", members: [target] };
    startTransfer(state, leadership, target);
  }
}

/** Whether a member responds to this leader, but does not store the entries that it lacks, or does not answer heartbeats. */
export function isStalled({ now, options }: Readonly<RaftState>, peer: Progress): boolean {
  const checks = peer.mode === "snapshot" ? SLOW_WORK_TIMEOUTS : STALLED_AFTER_CHECKS;
  return (
    peer.health.idleChecks >= checks &&
    now - peer.heardAt < SILENT_AFTER_TIMEOUTS * options.electionTimeoutMs
  );
}

/** Returns how many of the voters that respond and store entries a leader can do without. In a joint configuration, the weaker half counts. */
export function failureToleranceOf(state: Readonly<RaftState>): number | undefined {
  const { leadership, now, options } = state;
  if (leadership === undefined) return undefined;
  const works = ({ id }: Member): boolean => {
    const peer = leadership.progress.get(id);
    if (peer === undefined) return id === options.id;
    const heardAt = Math.max(leadership.startedAt, peer.heardAt);
    return now - heardAt < 2 * options.electionTimeoutMs && !isStalled(state, peer);
  };
  const { voters, votersOutgoing } = configurationOf(state);
  const halves = [voters, votersOutgoing].filter((half) => half.length > 0);
  const spares = halves.map((half) => half.filter(works).length - majority(half.length));
  return Math.max(0, Math.min(...spares));
}

/**
 * Whether this follower is working on entries that it cannot acknowledge yet. That is the case if its disk is slow, or if part of the
 * entries has arrived since its last heartbeat response.
 */
export function isBusy(state: RaftState): boolean {
  const { heartbeatIntervalMs, electionTimeoutMs } = state.options;
  const writeMs = oldestWriteMs(state);
  return (
    state.isReceiving ||
    (writeMs >= heartbeatIntervalMs && writeMs < SLOW_WORK_TIMEOUTS * electionTimeoutMs)
  );
}

/**
 * Counts the checks in a row in which a member has responded without making progress. On a network with a long delay, a check
 * only counts if the member has answered a heartbeat that left after the entries.
 */
function checkPeer(state: RaftState, leadership: Leadership, peer: Progress): void {
  const { log, lastApplied, snapshot, isIneligible } = state;
  const { health, matchIndex, round } = peer;
  // A leader can send its state only when it has restored it, which takes long after a bootstrap from a backup.
  const waitsForLeader =
    peer.mode === "snapshot" && !isIneligible && lastApplied < snapshot.lastIncluded.index;
  const hasStored = matchIndex > health.matchIndex || matchIndex >= health.awaitedIndex;
  if (hasStored) health.brokenTransfers = 0;
  const isWorking = health.wasBusy && health.brokenTransfers < MAX_BROKEN_TRANSFERS;
  const answersHeartbeats = round > health.round;
  const hasProgress = (hasStored || isWorking || waitsForLeader) && answersHeartbeats;
  const isOverdue = peer.active && (round >= health.awaitedRound || !answersHeartbeats);
  if (hasProgress || isOverdue) {
    health.idleChecks = hasProgress ? 0 : health.idleChecks + 1;
    health.awaitedIndex = log.lastIndex;
    health.awaitedRound = leadership.round + 1;
  }
  health.matchIndex = matchIndex;
  health.round = round;
  health.wasBusy = false;
}

/** Returns the reason to step down, if there is one. */
function problemOf(state: RaftState, leadership: Leadership): Omit<StepDown, "term"> | undefined {
  const { options } = state;
  const configuration = configurationOf(state);
  const voters = [...leadership.progress.values()].filter(({ id }) => isVoter(configuration, id));
  const idsOf = (test: (peer: Progress) => boolean): NodeId[] =>
    voters.filter(test).map(({ id }) => id);
  const isQuorum = (ids: readonly NodeId[]): boolean =>
    hasQuorum(configuration, (id) => id === options.id || ids.includes(id));
  const responds = (peer: Progress): boolean =>
    peer.active || state.now - peer.heardAt < state.graceMs;

  if (hasWorseDisk(state, voters)) return { reason: "disk", members: [] };
  if (!isQuorum(idsOf(responds))) {
    const members = idsOf(({ active }) => !active);
    return options.checkQuorum ? { reason: "silence", members } : undefined;
  }
  if (isQuorum(idsOf((peer) => responds(peer) && !isStalled(state, peer)))) return undefined;
  return { reason: "stall", members: idsOf((peer) => isStalled(state, peer)) };
}

/**
 * Whether the leader should step down because of its disk. Either the disk hangs, or it has spent an election timeout on entries that
 * another voter has already stored. If all disks are slow, another leader would do no better.
 */
function hasWorseDisk(state: RaftState, voters: readonly Progress[]): boolean {
  const timeouts = (oldestWriteMs(state) - state.graceMs) / state.options.electionTimeoutMs;
  // A write without entries, such as a compaction, only matters if entries wait behind it.
  const { durability, log } = state;
  const lastIndex = Math.max(durability.inFlight[0]?.lastIndex ?? 0, log.durableIndex + 1);
  return (
    timeouts >= SLOW_WORK_TIMEOUTS ||
    (timeouts >= 1 && voters.some(({ matchIndex }) => matchIndex >= lastIndex))
  );
}

/** Returns a target for a transfer that has applied the entries on which the leader's state machine has been stuck for several checks. */
function fasterVoter(state: RaftState, leadership: Leadership): NodeId | undefined {
  const { applying = Infinity, lastApplied } = state;
  const faster = transferTargetOf(
    state,
    leadership,
    ({ active, health }) => active && health.lastApplied >= applying,
  );
  const isIdle = faster !== undefined && lastApplied === leadership.checkedApplied;
  leadership.idleApplyChecks = isIdle && !state.isHolding ? leadership.idleApplyChecks + 1 : 0;
  leadership.checkedApplied = lastApplied;
  const checks = leadership.isCrowded ? SLOW_WORK_TIMEOUTS : STALLED_AFTER_CHECKS;
  leadership.isCrowded = false;
  return leadership.idleApplyChecks >= checks ? faster?.id : undefined;
}
