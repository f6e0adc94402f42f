/**
 * Linearizable reads on a follower or a learner (thesis 6.4). It asks the leader for a read index, and answers as soon as
 * it knows that everything up to this index is committed.
 *
 * Each read ends within two election timeouts: with an index, or with a refusal if the term changes or the leader does
 * not answer. Messages can be lost, so the request is repeated.
 */

import { sendAfterVote } from "./durability.ts";
import { adoptCommit } from "./heartbeat.ts";
import { configurationAt, membersOf } from "./membership.ts";
import type { ReadIndexResponse } from "./message.ts";
import type { CallRefusal } from "./ready.ts";
import { headerTo, type RaftState } from "./state.ts";

/** Queues a read until the end of the turn. A single message then asks the leader for the read index of all new reads. */
export function forwardRead(state: RaftState, batch: number, lease: boolean): void {
  const { forwarding, options, leader } = state;
  if (leader === undefined) return refuse(state, batch, "not leader");
  if (forwarding.reads.length >= options.maxPendingReads) return refuse(state, batch, "overloaded");
  forwarding.reads.push({
    batch,
    lease,
    term: state.currentTerm,
    deadline: state.now + 2 * options.electionTimeoutMs,
    request: Infinity,
    index: undefined,
  });
}

/**
 * Answers or refuses the reads whose outcome is known, and asks the leader for the read index of the rest. Called at the end of each turn.
 */
export function forwardReads(state: RaftState): void {
  const { forwarding, options, now, leader } = state;
  if (forwarding.reads.length === 0) return;
  endReads(state);

  const open = forwarding.reads.filter(({ index }) => index === undefined);
  const isLost = now - forwarding.requestedAt >= options.heartbeatIntervalMs;
  if (leader === undefined || (open.at(-1)?.request !== Infinity && !isLost)) return;
  if (open.length === 0) return;
  forwarding.request += 1;
  forwarding.requestedAt = now;
  for (const read of open) read.request = Math.min(read.request, forwarding.request);
  sendAfterVote(state, {
    type: "ReadIndex",
    ...headerTo(state, leader),
    request: forwarding.request,
    lease: open.every(({ lease }) => lease),
  });
}

/** Stores the read index for all reads that the request covers. */
export function onReadIndexResponse(state: RaftState, message: ReadIndexResponse): void {
  const { forwarding } = state;
  // A higher number is the answer to an earlier process of this server.
  if (message.from !== state.leader || message.request > forwarding.request) return;

  adoptCommit(state, message.leaderCommit);
  const covered = forwarding.reads.filter(
    ({ request, index }) => index === undefined && request <= message.request,
  );
  if (message.index > 0) {
    for (const read of covered) read.index = message.index;
    return;
  }
  forwarding.reads = forwarding.reads.filter((read) => !covered.includes(read));
  for (const { batch } of covered) refuse(state, batch, "overloaded");
}

function endReads(state: RaftState): void {
  const { forwarding, now, currentTerm, leader, commitIndex } = state;
  const isMember = isCommittedMember(state);
  forwarding.reads = forwarding.reads.filter(({ batch, term, deadline, index }) => {
    const isOver = term !== currentTerm || leader === undefined || now >= deadline;
    const isKnown = index !== undefined && index <= commitIndex;
    if (isKnown && isMember) state.outbox.reads.push({ batch, index, refusal: undefined });
    else if (isKnown || isOver) refuse(state, batch, "not leader");
    else return true;
    return false;
  });
}

/** Whether the last committed configuration lists this server. A removed server may never learn of later commands. */
function isCommittedMember({ configurations, commitIndex, options }: RaftState): boolean {
  const { configuration } = configurationAt(configurations, commitIndex);
  return membersOf(configuration).some(({ id }) => id === options.id);
}

function refuse({ outbox }: RaftState, batch: number, refusal: CallRefusal): void {
  outbox.reads.push({ batch, index: undefined, refusal });
}
