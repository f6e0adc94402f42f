/**
 * Membership changes on the leader (section 6; thesis, chapter 4).
 *
 * The log says which change is in progress and which of its configurations is active (`nextConfiguration`). At the end of each turn the
 * leader appends the next configuration if there is no obstacle. A later leader does the same, so a change that has begun always ends. Only
 * the round in which new voters catch up is not in the log.
 */

import { clusterTimeNow } from "./cluster-time.ts";
import { commitOwnTerm } from "./commit.ts";
import { append } from "./log.ts";
import {
  has,
  isLastCommitted,
  isSameChange,
  lastConfiguration,
  latest,
  membersOf,
  nextConfiguration,
  withAddresses,
  withRemoved,
} from "./membership.ts";
import { newProgress } from "./progress.ts";
import { majority } from "./quorum.ts";
import type { ChangeAnswer, Input } from "./ready.ts";
import { nextEntryId } from "./role.ts";
import { configurationOf, type Leadership, type RaftState } from "./state.ts";
import { handOver, isRetired } from "./transfer.ts";
import type { Configuration, LogIndex, NodeId } from "./types.ts";

/** The reason why the next configuration of a change cannot be appended yet. */
export type Obstacle =
  /** The entry at `index` must be committed first. */
  | { readonly type: "commit"; readonly index: LogIndex }
  /** These new voters do not have the log yet, or receive it too slowly. */
  | { readonly type: "catch-up"; readonly members: readonly NodeId[] }
  /** A majority of the new configuration's voters must respond first. `members` lists the silent voters. */
  | { readonly type: "silence"; readonly members: readonly NodeId[] }
  /** The leadership is being transferred. */
  | { readonly type: "transfer" };

/**
 * Starts a membership change. Does nothing if the same change is already the last one in the log, because it is then in progress or done. A
 * cancelled change is restarted only by a new request: a retried request must not undo the cancellation.
 */
export function onChangeMembers(state: RaftState, input: Input & { type: "changeMembers" }): void {
  state.outbox.changes.push(requestChange(state, input));
}

function requestChange(
  state: RaftState,
  { change: request, repeated, addresses }: Input & { type: "changeMembers" },
): ChangeAnswer {
  const { leadership } = state;
  if (leadership === undefined) return "not leader";
  const configuration = configurationOf(state);
  const { change } = configuration;
  const { add, remove } = request;
  const named = [...remove, ...add.map(({ member }) => member.id)];
  const isOnlyAddresses = named.length === 0 && request.isAutomatic === true;
  const isOver = change?.state === "cancelled" && !repeated;
  if (change !== undefined && !isOver && !isOnlyAddresses && isSameChange(change, request))
    return "accepted";
  if (leadership.transfer !== undefined) return "transferring";
  // The end of the last change must be committed: otherwise a leader without a majority could append any number of them.
  const hasEnded =
    nextConfiguration(configuration) === undefined &&
    isLastCommitted(state.configurations, state.commitIndex);
  if (change !== undefined && !hasEnded) return "pending";

  if (isOnlyAddresses) {
    if (!hasEnded) return "pending";
    // The last change stays in the configuration, so that its retry is still recognized.
    appendConfiguration(state, leadership, withAddresses(configuration, addresses));
    return "accepted";
  }
  const isKnown = remove.every((id) => has(membersOf(configuration), id));
  const isPossible = !add.some(({ member }) => configuration.removed?.includes(member.id));
  if (!isKnown || !isPossible || new Set(named).size < named.length) return "contradiction";
  const next: Configuration = {
    ...withAddresses(configuration, addresses),
    change: { add, remove, state: "pending", ...(request.isAutomatic && { isAutomatic: true }) },
  };
  if (lastConfiguration(next).voters.length === 0) return "no voters";

  appendConfiguration(state, leadership, next);
  return "accepted";
}

/** Cancels the change in progress. A repeated request changes nothing. */
export function onCancelChange(state: RaftState): void {
  state.outbox.changes.push(cancelChange(state));
}

function cancelChange(state: RaftState): ChangeAnswer {
  const { leadership } = state;
  if (leadership === undefined) return "not leader";
  const configuration = configurationOf(state);
  const { change } = configuration;
  if (change?.state === "cancelled") return "accepted";
  if (change?.state !== "pending") return "no change";
  if (leadership.transfer !== undefined) return "transferring";

  const cancelled: Configuration = { ...configuration, change: { ...change, state: "cancelled" } };
  // A former leader may have sent the next configuration to the new members. They get no more entries, so they would keep it, and those that it
  // makes voters would ask for votes forever. So they are listed as removed, and any member that they ask tells them to stop.
  const isInherited = latest(state.configurations).index < leadership.firstIndex;
  const strays = isInherited
    ? change.add.map(({ member }) => member.id).filter((id) => !has(membersOf(cancelled), id))
    : [];
  // The voters stay the same, so the configuration before this one need not be committed.
  appendConfiguration(state, leadership, withRemoved(cancelled, strays));
  return "accepted";
}

/**
 * Appends the next configuration of the change in progress as soon as there is no obstacle. A leader that has lost its own
 * vote hands over instead. Called at the end of each turn.
 */
export function continueChange(state: RaftState, leadership: Leadership): void {
  if (isRetired(state)) return handOver(state, leadership);
  const next = nextConfiguration(configurationOf(state));
  if (next === undefined) return;

  startRound(state, leadership);
  if (obstacleTo(state, leadership, next) !== undefined) return;
  // Read leases rely on the promises of the present voters, so they must end first. Grants pause for a whole election timeout, so that they do
  // not resume when the next catch-up round holds up the change.
  if (next.votersOutgoing.length > 0 && state.now < leadership.grantedUntil)
    leadership.noGrantsUntil = state.now + state.options.electionTimeoutMs;
  else appendConfiguration(state, leadership, next);
}

/** Returns what the change in progress waits for; `undefined` if no change is in progress or if this server is not the leader. */
export function obstacleOf(state: RaftState): Obstacle | undefined {
  const next = nextConfiguration(configurationOf(state));
  if (next === undefined || state.leadership === undefined) return undefined;
  return obstacleTo(state, state.leadership, next);
}

/**
 * Stops replicating to removed members after they have had an election timeout to learn of their removal. The driver closes their
 * connections after the same time. A member that has never received an entry reconnects after the next heartbeat, and learns of its removal
 * that way. The holder of a read lease stays until the lease has ended. Called at each tick.
 */
export function forgetRemoved(state: RaftState, { progress, holders }: Leadership): void {
  const { electionTimeoutMs, heartbeatIntervalMs } = state.options;
  if (!isLastCommitted(state.configurations, state.commitIndex)) return;
  const members = membersOf(configurationOf(state));
  for (const peer of progress.values()) {
    const isHolder = state.now < (holders.get(peer.id)?.until ?? -Infinity);
    if (isHolder || has(members, peer.id)) peer.removedAt = undefined;
    else if (peer.removedAt === undefined) peer.removedAt = state.now;
    else if (state.now >= peer.removedAt + electionTimeoutMs + heartbeatIntervalMs) {
      progress.delete(peer.id);
      holders.delete(peer.id);
    }
  }
}

function obstacleTo(
  state: RaftState,
  { firstIndex, transfer, progress, catchUp }: Leadership,
  next: Configuration,
): Obstacle | undefined {
  if (transfer !== undefined) return { type: "transfer" };
  // Only the quorums of consecutive configurations overlap, so the last one must be committed before the next is appended.
  // The same goes for an entry of the leader's own term: a former leader may have appended a different next configuration,
  // and after this commit no server that has it can win an election.
  const index = Math.max(latest(state.configurations).index, firstIndex);
  if (index > state.commitIndex) return { type: "commit", index };
  if (next.votersOutgoing.length === 0) return undefined;

  const isHeard = (id: NodeId): boolean =>
    id === state.options.id || catchUp?.heard.has(id) === true;
  const hasRound = (id: NodeId): boolean =>
    isHeard(id) && (progress.get(id)?.matchIndex ?? 0) >= (catchUp?.upTo ?? Infinity);
  const voters = next.voters.map(({ id }) => id);
  const behind = voters.filter((id) => !has(next.votersOutgoing, id) && !hasRound(id));
  if (behind.length > 0) return { type: "catch-up", members: behind };
  // Otherwise the joint configuration could stop the cluster, although the old voters alone could go on.
  const silent = voters.filter((id) => !isHeard(id));
  return voters.length - silent.length >= majority(voters.length)
    ? undefined
    : { type: "silence", members: silent };
}

/** Starts a round for the new voters if no round is running, or if the current one has lasted an election timeout. */
function startRound(state: RaftState, leadership: Leadership): void {
  const { catchUp } = leadership;
  if (catchUp !== undefined && state.now - catchUp.startedAt < state.options.electionTimeoutMs)
    return;
  leadership.catchUp = { startedAt: state.now, upTo: state.log.lastIndex, heard: new Set() };
}

/** Appends a configuration, which is active at once (section 6), and updates the state that depends on it. */
function appendConfiguration(
  state: RaftState,
  leadership: Leadership,
  configuration: Configuration,
): void {
  const { progress } = leadership;
  const id = nextEntryId(state);
  const time = clusterTimeNow(state, leadership);
  append(state.log, { kind: "configuration", ...id, time, configuration, encoded: undefined });
  state.configurations = [...state.configurations, { index: id.index, configuration }];
  for (const member of membersOf(configuration)) {
    if (member.id === state.options.id || progress.has(member.id)) continue;
    progress.set(member.id, newProgress(member.id, id.index - 1));
  }
  leadership.catchUp = undefined;
  leadership.noGrantsUntil = -Infinity;
  // Fewer voters may be enough now. Waiting reads are checked again at the end of the turn.
  commitOwnTerm(state);
}
