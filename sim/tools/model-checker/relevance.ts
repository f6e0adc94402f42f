/** Decides which of the sent messages can still change anything. The others are forgotten, so that fewer worlds differ. */

import type { AppendEntries, Message } from "../../../src/core/message.ts";
import type { EntryId } from "../../../src/core/types.ts";
import type { Disk } from "./disk.ts";
import type { Server } from "./server.ts";

const NOTHING: EntryId = { term: 0, index: 0 };

/**
 * Returns what `message` can still do to its receiver: the message itself, a simpler one with the same effect, or
 * `undefined` if it has none, now and later. The term, the commit index and the entries of the current leader never go back on
 * a disk, so this also holds after crashes. If a disk is lost, only vote requests reach the new one, and it must refuse them.
 */
export function remainderOf(message: Message, server: Server): Message | undefined {
  const { state, disk, lostDisk } = server;
  // No leader has admitted the new disk. Real nodes do not send it vote requests either, because these name the old disk.
  if (lostDisk !== undefined && message.type !== "RequestVote" && message.type !== "PreVote")
    return undefined;
  const { currentTerm } = disk.hardState;
  const isOld = message.term < currentTerm;
  // Only a candidate counts votes, and only its leadership uses the other responses. Neither role comes back in a term.
  const isOpenTo = (...roles: readonly string[]): boolean =>
    message.term > currentTerm ||
    (state.currentTerm === message.term && !isOld && roles.includes(state.role));
  switch (message.type) {
    case "RequestVoteResponse":
      if (!message.voteGranted && message.term <= currentTerm) return undefined;
      return isOpenTo("candidate") ? message : undefined;
    case "AppendEntriesResponse":
    case "HeartbeatResponse":
    case "InstallSnapshotResponse":
      return isOpenTo("leader", "candidate") ? message : undefined;
    case "TimeoutNow":
      return isOld ? undefined : message;
    case "RequestVote":
      if (isOld) return oldRequest(message);
      // Only CheckQuorum makes a difference between elections.
      return state.options.checkQuorum || !message.leadershipTransfer
        ? message
        : { ...message, leadershipTransfer: false };
    case "AppendEntries":
      if (isOld) return oldRequest(message);
      return message.term === currentTerm ? withoutKnown(message, disk) : message;
    case "Heartbeat":
      return isOld ? { ...message, term: 0, leaderCommit: 0, round: 0 } : message;
    default:
      return message;
  }
}

/** The answer to an old request contains only the current term of the receiver, so all of them are equal. */
function oldRequest({ from, to }: Message): AppendEntries {
  const nothing = { prevLog: NOTHING, leaderCommit: 0, entries: [] };
  return { type: "AppendEntries", from, to, term: 0, ...nothing };
}

/** Everything on which `remainderOf` depends, as a text. */
export function standingOf({ state, disk, lostDisk }: Server): string {
  const { currentTerm, commitIndex } = disk.hardState;
  const log = disk.entries.map(({ term }) => term).join(".");
  const isNew = lostDisk === undefined ? "" : "new";
  return `${isNew}${currentTerm},${commitIndex},${state.currentTerm}${state.role},${disk.compacted.index}:${log} `;
}

/**
 * Removes what the receiver has on its disk already: entries, and the commit index. The rest is what the leader sends if it
 * knows how much the receiver has.
 */
function withoutKnown(message: AppendEntries, disk: Disk): Message {
  const { commitIndex } = disk.hardState;
  const last = message.entries.at(-1) ?? message.prevLog;
  if (last.index < commitIndex) return emptyAppend(message, NOTHING);
  const isKnown = ({ term, index }: EntryId): boolean => disk.termAt(index) === term;
  const unknown = message.entries.findIndex((entry) => !isKnown(entry));
  const known = unknown < 0 ? message.entries.length : unknown;
  const { term, index } = message.entries[known - 1] ?? message.prevLog;
  const prevLog = isKnown(message.prevLog) ? { term, index } : message.prevLog;
  const entries = isKnown(message.prevLog) ? message.entries.slice(known) : message.entries;
  const told = Math.min(message.leaderCommit, last.index);
  return { ...message, prevLog, entries, leaderCommit: told > commitIndex ? told : 0 };
}

function emptyAppend(message: AppendEntries, prevLog: EntryId): AppendEntries {
  return { ...message, prevLog, leaderCommit: 0, entries: [] };
}
