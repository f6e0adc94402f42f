/**
 * Checks of elections. `one-leader-per-term`: a term has at most one leader. `leader-completeness`: a new leader has all committed entries (leader
 * completeness). `elected-by-quorum`: a leader has the votes of a quorum, and each vote that it counts was granted. `only-voters-vote`: by a voter. Only voters
 * become candidates.
 */

import type { RaftState } from "../../../src/core/state.ts";
import type { Configuration } from "../../../src/core/types.ts";
import { configurationIn, idText, isQuorum, type Ghost, type NodeView } from "./ghost.ts";
import type { LogMirror } from "./log-mirror.ts";

/**
 * Checks a node that has become the leader of its current term. `former` is the configuration that was active before this turn:
 * the node may have appended the next one after the election.
 */
export function checkElection(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  mirror: LogMirror,
  former: Configuration,
): void {
  const term = state.currentTerm;
  const rival = ghost.leaders.get(term);
  if (rival !== undefined) {
    ghost.report(
      "one-leader-per-term",
      `${rival} and ${view.id} are both leader of term ${term}`,
      view.slot,
    );
  }
  ghost.leaders.set(term, view.id);
  checkVotes(ghost, view, state, former);
  checkCompleteness(ghost, view, state, mirror);
}

/**
 * `only-voters-vote`: a candidate is a voter of its last committed configuration, or of a later one in its log. It may have to become leader in
 * order to commit a configuration that lacks it (thesis 4.2.2).
 */
export function checkCandidate(ghost: Ghost, view: NodeView, state: Readonly<RaftState>): void {
  const { configurations, commitIndex, currentTerm } = state;
  const committed = configurations.findLastIndex(({ index }) => index <= commitIndex);
  const open = configurations.slice(Math.max(0, committed));
  const voters = open.flatMap(({ configuration }) => [
    ...configuration.voters,
    ...configuration.votersOutgoing,
  ]);
  if (voters.some(({ id }) => id === view.id)) return;
  const text = `${view.id} is a candidate in term ${currentTerm}, but not a voter`;
  ghost.report("only-voters-vote", text, view.slot);
}

/**
 * Checks that each vote that a candidate has was granted (`elected-by-quorum`), by a voter of its configuration (`only-voters-vote`). A candidate that is being
 * removed has its own vote too, although it does not count (thesis 4.2.2).
 */
export function checkVotesSoFar(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  { voters, votersOutgoing }: Configuration = configurationIn(state),
): void {
  for (const id of state.votes) {
    if (id !== view.id && ![...voters, ...votersOutgoing].some((voter) => voter.id === id))
      ghost.report(
        "only-voters-vote",
        `${view.id} counts a vote of ${id}, which is not a voter`,
        view.slot,
      );
    if (hasVote(ghost, view, state, id)) continue;
    ghost.report(
      "elected-by-quorum",
      `${view.id} counts a vote of ${id} for term ${state.currentTerm} that was not granted`,
      view.slot,
    );
  }
}

/**
 * Whether server `of` has voted for this candidate. Its own vote must be on its disk; the vote of another server counts
 * once it was sent.
 */
function hasVote(
  ghost: Ghost,
  { id, durable }: NodeView,
  state: Readonly<RaftState>,
  of: string,
): boolean {
  const { currentTerm } = state;
  if (of !== id) return ghost.voteOf(of, currentTerm) === id;
  return durable.hardState.currentTerm === currentTerm && durable.hardState.votedFor === id;
}

function checkVotes(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  configuration: Configuration,
): void {
  checkVotesSoFar(ghost, view, state, configuration);
  if (!isQuorum(configuration, (id) => hasVote(ghost, view, state, id))) {
    ghost.report(
      "elected-by-quorum",
      `${view.id} leads term ${state.currentTerm} without the votes of a majority`,
      view.slot,
    );
  }
}

function checkCompleteness(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  mirror: LogMirror,
): void {
  const covered = state.log.compacted.index;
  for (let index = ghost.golden.lastIndex; index > covered; index -= 1) {
    const golden = ghost.golden.at(index);
    if (golden === undefined || golden.commitTerm >= state.currentTerm) continue;
    if (mirror.termAt(index) === golden.entry.term) continue;
    ghost.report(
      "leader-completeness",
      `${view.id} leads term ${state.currentTerm} without entry ${idText(golden.entry)}, which was committed in term ${golden.commitTerm}`,
      view.slot,
    );
    return;
  }
}
