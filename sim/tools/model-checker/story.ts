/** Describes the path to a violation in words: one line per move, with the event and the server's reaction. */

import { plural } from "../../simulator/util/plural.ts";
import { textOf } from "../../simulator/engine/recorder.ts";
import { idText } from "../../simulator/safety/ghost.ts";
import type { Found } from "./explore.ts";
import { afterMove, type Move, type Server } from "./server.ts";
import { beginningOf, type Setup } from "./beginning.ts";
import type { Step } from "./world.ts";

export function storyOf(setup: Setup, { violation, steps }: Found): string {
  const servers = [...beginningOf(setup).servers];
  const lines = steps.map((step, at) => {
    const isLast = at === steps.length - 1;
    return `${String(at + 1).padStart(4)}  ${lineOf(servers, step, isLast)}`;
  });
  return [
    `${plural(setup.nodes, "node")}, ${plural(steps.length, "move")}:`,
    ...lines,
    `      Then ${violation.property} is violated:`,
    `      ${violation.message}`,
  ].join("\n");
}

function lineOf(servers: Server[], { slot, move, isLate }: Step, isLast: boolean): string {
  const before = servers[slot];
  if (before === undefined) throw new RangeError(`server ${slot} does not exist`);
  const late = isLate ? " (its write is slow)" : "";
  const text = moveText(before, move) + late;
  try {
    const { server } = afterMove(before, move, isLate);
    servers[slot] = server;
    const changes = changesOf(before, server);
    return changes.length === 0 ? text : `${text}: ${changes.join(", ")}`;
  } catch (error) {
    if (isLast) return text;
    throw error;
  }
}

function moveText({ id, isLeader, writes }: Server, move: Move): string {
  switch (move.type) {
    case "timer":
      return isLeader ? `the heartbeat of ${id} is due` : `the election timer of ${id} expires`;
    case "peerGone":
      return `${id} is told that ${move.from} is gone`;
    case "propose":
      return `a client sends a write to ${id}`;
    case "transfer":
      return `${id} is asked to transfer its leadership to ${move.target}`;
    case "changeMembers":
      return `${id} is asked to change the members`;
    case "cancelChange":
      return `${id} is asked to cancel the membership change`;
    case "write":
      return `the oldest write of ${id} completes`;
    case "crash": {
      const lost = writes.length - move.survivors;
      return `${id} crashes${lost > 0 ? ` and loses ${plural(lost, "unsynced write")}` : ""}, then restarts`;
    }
    case "wipe":
      return `${id} loses its disk, then restarts with an empty one`;
    case "message": {
      const { message } = move;
      const { from, type, term } = message;
      return `${id} receives ${from}'s ${type} of term ${term} (${textOf(message)})`;
    }
    case "snapshot":
      return `${id} takes a snapshot`;
    case "snapshot-sent":
      return `${id} learns that its snapshot has ${move.delivered ? "" : "not "}reached ${move.peer}`;
  }
}

/** Describes the differences between a server before and after a move. */
function changesOf(before: Server, after: Server): string[] {
  const changes: string[] = [];
  const [old, now] = [before.state, after.state];
  const isNewTerm = old.currentTerm !== now.currentTerm;
  if (now.role === "candidate" && isNewTerm)
    changes.push(`becomes a candidate in term ${now.currentTerm}`);
  if (after.isLeader && !before.isLeader) {
    const votes = [...now.votes].filter((id) => id !== after.id).toSorted();
    changes.push(`wins term ${now.currentTerm} with the vote of ${votes.join(" and ") || "none"}`);
  }
  if (before.isLeader && !after.isLeader) changes.push(`no longer leads (term ${now.currentTerm})`);
  if (
    now.votedFor !== undefined &&
    now.votedFor !== after.id &&
    (isNewTerm || old.votedFor === undefined)
  )
    changes.push(`votes for ${now.votedFor} in term ${now.currentTerm}`);
  const kept = commonLength(before, after);
  if (kept < old.log.lastIndex) changes.push(`removes entry ${kept + 1} and all after it`);
  for (let index = kept + 1; index <= now.log.lastIndex; index += 1) {
    const entry = after.entryAt(index);
    if (entry !== undefined)
      changes.push(`${after.isLeader ? "appends" : "has"} entry ${idText(entry)}`);
  }
  if (now.commitIndex > old.commitIndex) changes.push(`commits up to ${now.commitIndex}`);
  return changes;
}

/** Returns the index up to which both logs are equal. */
function commonLength(before: Server, after: Server): number {
  let index = Math.max(before.state.log.compacted.index, after.state.log.compacted.index);
  const end = Math.min(before.state.log.lastIndex, after.state.log.lastIndex);
  while (index < end && before.entryAt(index + 1)?.term === after.entryAt(index + 1)?.term)
    index += 1;
  return index;
}
