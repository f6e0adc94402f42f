/**
 * Leadership transfer (thesis 3.10): the leader refuses new commands, sends the target its whole
 * log, and lets it start an election.
 */

import { assert } from "./assert.ts";
import { send } from "./durability.ts";
import { campaign, mayCampaign } from "./election.ts";
import { has, isLastCommitted, isVoter, lastConfiguration } from "./membership.ts";
import type { TimeoutNow } from "./message.ts";
import type { Progress } from "./progress.ts";
import type { Input } from "./ready.ts";
import { becomeFollower } from "./role.ts";
import { configurationOf, headerTo, type Leadership, type RaftState } from "./state.ts";
import type { NodeId } from "./types.ts";

/** Starts a transfer. A repeated request changes nothing; a request with another target replaces the first one. */
export function onTransfer(state: RaftState, input: Input & { type: "transfer" }): void {
  const { leadership } = state;
  if (leadership === undefined) return;
  const { transfer } = leadership;
  const target = input.target ?? transfer?.target ?? transferTargetOf(state, leadership)?.id;
  if (target === undefined || target === transfer?.target || !maySucceed(state, target)) return;

  startTransfer(state, leadership, target);
}

/** Records whether this server or a follower is eligible to be the next leader. */
export function onEligibility(
  state: RaftState,
  { peer, isIneligible }: Input & { type: "eligibility" },
): void {
  const member = peer === undefined ? state : state.leadership?.progress.get(peer)?.health;
  if (member !== undefined) member.isIneligible = isIneligible;
}

/** Records whether a follower is about to stop. */
export function onLeaving(state: RaftState, input: Input & { type: "leaving" }): void {
  const health = state.leadership?.progress.get(input.peer)?.health;
  if (health !== undefined) health.isLeaving = input.isLeaving;
}

/**
 * Whether this leader has to hand over, because a committed change has removed it or made it a learner. Until then it
 * leads without counting itself (thesis 4.2.2).
 */
export function isRetired(state: RaftState): boolean {
  return (
    !isVoter(configurationOf(state), state.options.id) &&
    isLastCommitted(state.configurations, state.commitIndex)
  );
}

/** Starts a leadership transfer, because this leader is no longer a voter. */
export function handOver(state: RaftState, leadership: Leadership): void {
  if (leadership.transfer !== undefined) return;
  const target = transferTargetOf(state, leadership)?.id;
  if (target === undefined) return;
  startTransfer(state, leadership, target);
  // The other members, also removed ones, learn that the change is committed.
  leadership.roundWanted = true;
}

/**
 * Sends one TimeoutNow as soon as the target has the whole log and all read leases have ended. A leader that is no longer a voter first
 * commits all accepted commands, so that their clients get an answer, and then steps down. Called at the end of each turn.
 */
export function continueTransfer(state: RaftState, leadership: Leadership): void {
  const { transfer, progress } = leadership;
  if (transfer === undefined || transfer.asked) return;
  const target = progress.get(transfer.target);
  const mustLeave = isRetired(state);
  if (target?.health.isIneligible === true && !mustLeave) return giveUpTransfer(state, leadership);
  const { lastIndex } = state.log;
  if (target?.matchIndex !== lastIndex || state.now < leadership.grantedUntil) return;
  if (mustLeave && state.commitIndex < lastIndex) return;

  transfer.asked = true;
  leadership.hasAskedTarget = true;
  send(state, { type: "TimeoutNow", ...headerTo(state, transfer.target) });
  if (mustLeave) becomeFollower(state, state.currentTerm);
}

/**
 * Abandons a transfer that has taken too long. The leader accepts commands again (thesis 3.10), or steps down if it is no longer a voter.
 */
export function giveUpTransfer(state: RaftState, leadership: Leadership): void {
  leadership.transfer = undefined;
  if (isRetired(state)) becomeFollower(state, state.currentTerm);
}

/** Refuses new commands from now on, until `target` has taken over or an election timeout has passed. */
export function startTransfer(
  { now, options }: RaftState,
  leadership: Leadership,
  target: NodeId,
): void {
  leadership.transfer = { target, deadline: now + options.electionTimeoutMs, asked: false };
}

/** Whether `id` can take over as leader. It must be another voter, and must remain a voter after the membership change in progress. */
function maySucceed(state: RaftState, id: NodeId): boolean {
  const configuration = configurationOf(state);
  const { voters } = lastConfiguration(configuration);
  return id !== state.options.id && isVoter(configuration, id) && has(voters, id);
}

/**
 * Chooses the target of a transfer among the members that pass `test`. It has responded within an election timeout, and is eligible to lead. The longest log
 * wins, and then the latest response. A member that is leaving yields to one that stays and keeps up.
 * Only a leader that is no longer a voter takes any voter if there is no such member.
 */
export function transferTargetOf(
  state: Readonly<RaftState>,
  { progress, startedAt }: Leadership,
  test: (peer: Progress) => boolean = () => true,
): Progress | undefined {
  const voters = [...progress.values()]
    .filter((peer) => maySucceed(state, peer.id) && test(peer))
    .toSorted((a, b) => b.matchIndex - a.matchIndex || b.heardAt - a.heardAt);
  // A new leader has no heartbeat responses yet, but a majority has just voted for it. So its start counts as a response.
  const isPresent = ({ heardAt }: Progress): boolean =>
    state.now - Math.max(startedAt, heardAt) < state.options.electionTimeoutMs;
  const eligible = voters.filter((peer) => isPresent(peer) && !peer.health.isIneligible);
  const stays = (peer: Progress): boolean =>
    !peer.health.isLeaving && (peer === eligible[0] || peer.matchIndex >= peer.health.awaitedIndex);
  return eligible.find(stays) ?? eligible[0] ?? (isRetired(state) ? voters[0] : undefined);
}

/**
 * Starts an election at once. There is no PreVote, because the other servers still hear
 * from the old leader (thesis 4.2.3).
 */
export function onTimeoutNow(state: RaftState, message: TimeoutNow): void {
  assert(message.term === state.currentTerm, "the message has the current term");
  if (state.role === "leader" || !mayCampaign(state)) return;
  // Stricter than `mayCampaign`: this server must be a voter of the active configuration.
  if (!isVoter(configurationOf(state), state.options.id)) return;

  campaign(state, true);
}
