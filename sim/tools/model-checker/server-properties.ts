/** Checks a single server after each move. The properties have the names of the list in `docs/reference/simulator.md`. */

import { sameEntry } from "../../simulator/safety/ghost.ts";
import type { Move, Server } from "./server.ts";
import { must } from "./violation.ts";

/** Checks how a move has changed a server. */
export function checkStep(before: Server, after: Server, move: Move): void {
  if (move.type !== "crash" && move.type !== "wipe") checkKept(before, after);
  checkFollows(after, move);
}

/** `timely-step-down`: a server that receives a message from the leader of its term follows that leader (section 5.2). */
function checkFollows({ id, state }: Server, move: Move): void {
  if (move.type !== "message") return;
  const { from, type, term } = move.message;
  const isLeaders = type === "AppendEntries" || type === "Heartbeat" || type === "InstallSnapshot";
  must(
    !isLeaders || term < state.currentTerm || state.role === "follower",
    "timely-step-down",
    () => `${id} is still a ${state.role} after a message from ${from}, the leader of term ${term}`,
  );
}

/** `leader-append-only`, `log-without-gaps` and `sound-indexes`, for all moves except crashes and lost disks. */
function checkKept(before: Server, after: Server): void {
  const [old, now] = [before.state, after.state];
  must(
    now.commitIndex >= old.commitIndex,
    "sound-indexes",
    () => `${after.id} decreases its commit index from ${old.commitIndex} to ${now.commitIndex}`,
  );
  must(
    now.currentTerm >= old.currentTerm,
    "sound-indexes",
    () => `${after.id} goes back from term ${old.currentTerm} to ${now.currentTerm}`,
  );
  const [was, is] = [old.snapshot.lastIncluded.index, now.snapshot.lastIncluded.index];
  must(
    is >= was,
    "sound-indexes",
    () => `${after.id} goes back from a snapshot at ${was} to one at ${is}`,
  );
  must(
    now.log.compacted.index <= is,
    "log-without-gaps",
    () =>
      `${after.id} has compacted its log up to ${now.log.compacted.index}, but its snapshot ends at ${is}`,
  );
  if (!before.isLeader || !after.isLeader || old.currentTerm !== now.currentTerm) return;
  for (let index = now.log.compacted.index + 1; index <= old.log.lastIndex; index += 1) {
    const entry = before.entryAt(index);
    const kept = after.entryAt(index);
    const isKept = entry !== undefined && kept !== undefined && sameEntry(entry, kept);
    must(
      isKept,
      "leader-append-only",
      () => `${after.id} leads term ${now.currentTerm} and has changed its entry ${index}`,
    );
  }
  for (const { id, matchIndex } of old.leadership?.progress.values() ?? []) {
    const next = now.leadership?.progress.get(id)?.matchIndex ?? 0;
    must(
      next >= matchIndex,
      "sound-indexes",
      () => `${after.id} decreases the matchIndex of ${id} from ${matchIndex} to ${next}`,
    );
  }
}
