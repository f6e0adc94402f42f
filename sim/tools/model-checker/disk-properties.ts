/** Checks that the messages and writes of a server agree with its disk. */

import { must } from "./violation.ts";
import type { Disk } from "./disk.ts";
import type { NodeId, Write } from "../../../src/core/types.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { Message } from "../../../src/core/message.ts";

/** `terms-never-decrease` and `store-before-send`: a message shows only what is already on the sender's disk, and never an older term. */
export function checkMessage(state: Readonly<RaftState>, disk: Disk, message: Message): void {
  const { type, from, to, term } = message;
  const isPreVote = type === "PreVote" || (type === "PreVoteResponse" && message.voteGranted);
  if (isPreVote) return;
  const { currentTerm, votedFor } = disk.hardState;
  const onDisk = `its disk has term ${currentTerm} and votedFor ${votedFor ?? "none"}`;
  must(
    currentTerm >= term,
    "store-before-send",
    () => `${from} sends a ${type} of term ${term}; ${onDisk}`,
  );
  must(
    currentTerm <= term,
    "terms-never-decrease",
    () => `${from} sends a ${type} of term ${term}; ${onDisk}`,
  );
  const voteFor = voteIn(message);
  const isVoteThere = voteFor === undefined || (currentTerm === term && votedFor === voteFor);
  must(
    isVoteThere,
    "store-before-send",
    () => `${from} shows its vote for ${voteFor} in term ${term}; ${onDisk}`,
  );
  if (!("matchIndex" in message)) return;
  const { matchIndex } = message;
  must(
    matchIndex <= disk.lastIndex,
    "store-before-send",
    () =>
      `${from} acknowledges to ${to} entries up to ${matchIndex}; its disk ends at entry ${disk.lastIndex}`,
  );
  const own =
    matchIndex >= state.log.tailFirst
      ? state.log.tail[matchIndex - state.log.tailFirst]
      : undefined;
  must(
    own === undefined || disk.termAt(matchIndex) === own.term,
    "store-before-send",
    () => `${from} acknowledges entry ${matchIndex}.${own?.term}; its disk has a different entry`,
  );
}

/**
 * `one-vote-per-term` and `terms-never-decrease`: on the disk, the term never decreases and a vote never changes, even after crashes. It is enough to check
 * the disk, because messages show only what is on it (`store-before-send`).
 */
export function checkWrite(id: NodeId, { hardState }: Disk, write: Write): void {
  const { currentTerm, votedFor } = hardState;
  const next = write.hardState ?? hardState;
  must(
    next.currentTerm >= currentTerm,
    "terms-never-decrease",
    () => `${id} writes term ${next.currentTerm} over term ${currentTerm}`,
  );
  must(
    next.currentTerm > currentTerm || votedFor === undefined || votedFor === next.votedFor,
    "one-vote-per-term",
    () =>
      `${id} has voted for ${votedFor} and for ${next.votedFor ?? "none"} in term ${currentTerm}`,
  );
}

function voteIn(message: Message): NodeId | undefined {
  if (message.type === "RequestVote") return message.from;
  return message.type === "RequestVoteResponse" && message.voteGranted ? message.to : undefined;
}
