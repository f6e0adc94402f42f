/**
 * Checks of the commit index. `same-committed-entries`: all nodes commit the same entry at each index. The first commit adds the entry to the
 * golden log, and all others are compared with it. `commit-rule`: an entry is on the disks of a quorum when it is committed. `commits-stay-durable`:
 * it stays there.
 */

import type { RaftState } from "../../../src/core/state.ts";
import type { Configuration, LogIndex } from "../../../src/core/types.ts";
import { configurationIn, countsFor, idText, isQuorum } from "./ghost.ts";
import type { Ghost, NodeView } from "./ghost.ts";
import type { LogMirror } from "./log-mirror.ts";
import { checkEnoughVoters, checkMembersCommitted } from "./members.ts";

/**
 * Checks the entries that a node has newly committed. `before` is its previous commit index, and `former` the configuration that
 * was active before this turn: the node may have appended the next one after the commit.
 */
export function checkCommit(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  mirror: Pick<LogMirror, "termAt">,
  before: LogIndex,
  former: Configuration,
): void {
  const { golden } = ghost;
  for (
    let index = Math.max(before, state.log.compacted.index) + 1;
    index <= state.commitIndex;
    index += 1
  ) {
    const term = mirror.termAt(index);
    const known = golden.at(index);
    if (known !== undefined) {
      if (known.entry.term === term) continue;
      return ghost.report(
        "same-committed-entries",
        `${view.id} committed entry ${index}.${term}, but another node committed ${idText(known.entry)}`,
        view.slot,
      );
    }
    if (!commitFirst(ghost, view, state, index, term ?? 0, former)) return;
  }
  const { lastIncluded } = state.snapshot;
  if (lastIncluded.index > 0 && golden.termAt(lastIncluded.index) !== lastIncluded.term) {
    ghost.report(
      "faithful-snapshots",
      `${view.id} has a snapshot that ends with entry ${idText(lastIncluded)}, which was never committed`,
      view.slot,
    );
  }
}

function commitFirst(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  index: LogIndex,
  term: number,
  former: Configuration,
): boolean {
  const entry = ghost.entry({ term, index });
  if (entry === undefined) {
    ghost.report(
      "same-committed-entries",
      `${view.id} committed entry ${index}.${term}, which was never in any log`,
      view.slot,
    );
    return false;
  }
  const active = [configurationIn(state), former];
  if (!active.some((each) => isOnQuorum(ghost, each, index, term))) {
    ghost.report(
      "commit-rule",
      `${view.id} committed entry ${idText(entry)}, which is not on the disks of a majority`,
      view.slot,
    );
    return false;
  }
  const before = ghost.golden.at(index - 1)?.entry.time ?? 0;
  if (entry.time < before) {
    const text = `${view.id} committed entry ${idText(entry)} with the time ${entry.time}, after one with ${before}`;
    ghost.report("time-never-decreases", text, view.slot);
  }
  if (entry.kind === "command") ghost.onChecked("durable");
  if (entry.kind === "command") checkEnoughVoters(ghost, view);
  if (entry.kind === "configuration") checkMembersCommitted(ghost, view, entry);
  ghost.golden.push({ entry, commitTerm: state.currentTerm, timeUs: ghost.nowUs });
  return true;
}

/** Checks `commits-stay-durable` after a disk has lost or replaced entries, beginning with `from`. */
export function checkStillDurable(ghost: Ghost, view: NodeView, from: LogIndex): void {
  const { lastIndex, configuration } = ghost.golden;
  if (configuration === undefined) return;
  for (let index = from; index <= lastIndex; index += 1) {
    const term = ghost.golden.termAt(index) ?? 0;
    if (isSafe(ghost, configuration, index, term)) continue;
    ghost.report(
      "commits-stay-durable",
      `committed entry ${index}.${term} is no longer on the disks of a majority after ${view.id} removed it`,
      view.slot,
    );
    return;
  }
}

/**
 * Whether no quorum can elect a leader without the entry. In a joint configuration, a majority of one set is enough for that: the
 * last configuration may already be the active one for the commit.
 */
function isSafe(
  ghost: Ghost,
  { voters, votersOutgoing, ...rest }: Configuration,
  index: LogIndex,
  term: number,
): boolean {
  return [voters, votersOutgoing].some(
    (set) =>
      set.length > 0 &&
      isOnQuorum(ghost, { ...rest, voters: set, votersOutgoing: [] }, index, term),
  );
}

function isOnQuorum(
  ghost: Ghost,
  configuration: Configuration,
  index: LogIndex,
  term: number,
): boolean {
  return isQuorum(configuration, (id) => countsFor(ghost.view(id)?.durable, { term, index }));
}
