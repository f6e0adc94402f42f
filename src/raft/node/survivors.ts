/** Chooses among the members that are left of a cluster, and makes a backup from the storage of a stopped one. */

import { nameOf } from "../../core/bootstrap.ts";
import { isUpToDate } from "../../core/log.ts";
import {
  activeConfiguration,
  configurationsSince,
  isElectable,
  membersOf,
} from "../../core/membership.ts";
import { hasQuorum } from "../../core/quorum.ts";
import { storedCommit } from "../../core/state.ts";
import type { EntryId, LogIndex, StoredState, TermRun } from "../../core/types.ts";
import { RaftError } from "../errors.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import { inChunks, type Storage } from "../interfaces/storage.ts";
import { storedChunks } from "./snapshots/stored.ts";
import { entriesAfter, withEntries } from "./backup-log.ts";
import { logBytesOf } from "../cluster/first-snapshot.ts";
import { bytesOf } from "./snapshots/taker.ts";
import type { ExtendedMachine } from "../interfaces/hooks/hooks.ts";

/** The end of a log, by which survivors are compared. */
export interface LogEnd {
  readonly commitIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** The terms of the entries after `commitIndex`, and of that entry itself. */
  readonly terms: readonly TermRun[];
}

/** The opened storage of a member that has survived the loss of its cluster. */
export interface Survivor {
  /** The id of its member, which contains the name and the start of the storage id. */
  readonly id: string;
  readonly state: StoredState;
}

/**
 * Returns the survivor with the most recent log. It has every committed entry that is left. Throws `RAFT_CHANGE_UNSAFE` if the survivors
 * can still elect a leader, or if a member is neither a survivor nor named in `lost`. There must be at least one survivor.
 */
export function mostRecent<Each extends Survivor>(
  survivors: readonly Each[],
  lost: readonly string[],
): Each {
  const best = mostRecentCopy(survivors);
  const given = survivors.map(({ id }) => nameOf(id));
  if (survivors.some((candidate) => canWin(candidate, survivors))) {
    throw refused(
      `a majority still exists: start ${given.join(", ")}, and replace other members. If the folders are older copies, or you want a backup anyway, use --copies`,
    );
  }
  assertAllKnown(membersOfLast(best.state), given, lost);
  return best;
}

/**
 * Like `mostRecent`, but for copies of members' data that may have been taken at different times. The copies may form a majority, because a
 * majority of old copies need not have all committed entries.
 */
export function mostRecentCopy<Each extends Survivor>(copies: readonly Each[]): Each {
  const best = withLatestLog(copies, ({ state }) => logEndOf(state, storedCommit(state)));
  for (const copy of copies) assertSameCluster(copy, best);
  return best;
}

/**
 * Returns the member with the most recent log, among those that have every entry that any of them knows to be committed. A log with a later
 * last term can lack such an entry, if the entry was committed in a still later term (figure 8).
 */
export function withLatestLog<Each>(members: readonly Each[], endOf: (each: Each) => LogEnd): Each {
  const ends = members.map((member) => ({ ...endOf(member), member }));
  const surest = ends.reduce((most, each) => (each.commitIndex > most.commitIndex ? each : most));
  const { index, term } = entryIn(surest, surest.commitIndex);
  return ends
    .filter(
      (each) =>
        each.commitIndex === index ||
        (each.lastIndex >= index && entryIn(each, index).term === term),
    )
    .reduce((former, each) => (isUpToDate(entryIn(former), entryIn(each)) ? former : each)).member;
}

export function logEndOf(
  log: Pick<StoredState, "compacted" | "runs" | "lastIndex">,
  commitIndex: LogIndex,
): LogEnd {
  const all = [{ term: log.compacted.term, firstIndex: 0 }, ...log.runs];
  const terms = all.slice(all.findLastIndex(({ firstIndex }) => firstIndex <= commitIndex));
  return { commitIndex, lastIndex: log.lastIndex, terms };
}

/**
 * Returns the latest state of a stopped member, and the log after it. Writes nothing to the storage. `flushed` is the member's opened durable state machine, with
 * the index of its state. Rejects with `RAFT_CHANGE_UNSAFE` if there is no state from which the log goes on.
 */
export async function backupOfStorage(
  storage: Storage,
  { snapshot, compacted, lastIndex, lastTime: time, hardState, configurations }: StoredState,
  stateMachine: string,
  flushed?: { readonly machine: ExtendedMachine; readonly index: LogIndex },
): Promise<CapturedState> {
  const { id, lastIncluded } = snapshot;
  let state = {
    index: 0,
    logBytes: 0,
    chunks: (async function* (): AsyncIterable<Uint8Array> {})(),
  };
  if ((await storage.readChunk(id, 0)) !== undefined)
    state = {
      index: lastIncluded.index,
      logBytes: logBytesOf(id),
      chunks: storedChunks(storage, id),
    };
  if (flushed !== undefined && flushed.index >= Math.max(1, state.index))
    state = { index: flushed.index, logBytes: 0, chunks: inChunks(bytesOf(flushed.machine)) };
  const files =
    state.index < lastIncluded.index && (await flushed?.machine.raftHooks?.files?.find(id));
  if (files && flushed !== undefined) {
    await flushed.machine.restore(files);
    state = { index: lastIncluded.index, logBytes: 0, chunks: inChunks(bytesOf(flushed.machine)) };
  }
  if (state.index < compacted.index)
    throw refused(
      flushed === undefined
        ? `the state machine "${stateMachine}" keeps its state itself: start the member and use --without-leader, or pass the state machine to rescueStopped of quorate/admin`
        : "the state of the member with the most recent log is damaged, and the log does not contain all commands: declare it lost if another member is left, or use an older backup",
    );
  const { clusterUid } = activeConfiguration(configurations);
  const captured = { ...state, stateMachine, clusterUid, term: hardState.currentTerm, time };
  return await withEntries(captured, () => entriesAfter(storage, state.index, lastIndex));
}

function entryIn({ terms, lastIndex }: LogEnd, index: LogIndex = lastIndex): EntryId {
  return { index, term: terms.findLast(({ firstIndex }) => firstIndex <= index)?.term ?? 0 };
}

/** Returns the names in the last committed configuration and in all later ones. */
function membersOfLast(state: StoredState): readonly string[] {
  const last = configurationsSince(state.configurations, storedCommit(state));
  const ids = last.flatMap(({ configuration }) => membersOf(configuration)).map(({ id }) => id);
  return [...new Set(ids.map(nameOf))];
}

/** Throws unless each member is either given or declared lost. */
function assertAllKnown(
  members: readonly string[],
  given: readonly string[],
  lost: readonly string[],
): void {
  const foreign = [...given, ...lost].filter((name) => !members.includes(name));
  refuseIfAny(foreign, `not a member of the cluster, which has ${members.join(", ")}`);
  const both = lost.filter((name) => given.includes(name));
  refuseIfAny(both, "declared lost, but its data is given");
  const missing = members.filter((name) => !given.includes(name) && !lost.includes(name));
  refuseIfAny(missing, "neither given nor declared lost with --lost");
}

/**
 * Whether the survivors can elect `candidate`. It must be electable, and a quorum of its voters must have survived and grant their votes, as
 * in `requiredEntry` of the core.
 */
function canWin(candidate: Survivor, survivors: readonly Survivor[]): boolean {
  if (!mayLead(candidate)) return false;
  const voters = survivors.filter((each) => isUpToDate(requiredBy(candidate), requiredBy(each)));
  const configuration = activeConfiguration(candidate.state.configurations);
  return hasQuorum(configuration, (id) => voters.some((voter) => voter.id === id));
}

function mayLead({ id, state }: Survivor): boolean {
  return isElectable(state.configurations, storedCommit(state), id);
}

/** Returns the id of the last entry, or of the last committed one if the survivor cannot be elected. */
function requiredBy(survivor: Survivor): EntryId {
  const end = logEndOf(survivor.state, storedCommit(survivor.state));
  return entryIn(end, mayLead(survivor) ? end.lastIndex : end.commitIndex);
}

function assertSameCluster(survivor: Survivor, best: Survivor): void {
  const [uid, expected] = [survivor, best].map(
    ({ state }) => activeConfiguration(state.configurations).clusterUid,
  );
  const name = nameOf(survivor.id);
  if (uid === "") throw refused(`${name} has never belonged to a cluster: declare it lost`);
  if (uid !== expected) {
    throw refused(`${name} and ${nameOf(best.id)} belong to different clusters`);
  }
}

function refuseIfAny(names: readonly string[], problem: string): void {
  if (names.length > 0) throw refused(`${names.join(", ")}: ${problem}`);
}

function refused(reason: string): RaftError {
  return new RaftError("RAFT_CHANGE_UNSAFE", reason);
}
