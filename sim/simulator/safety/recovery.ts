/**
 * `safe-recovery`: a new cluster from a backup, also from one of stopped members, is safe and possible.
 *
 * - A recovery is refused if the survivors can elect a leader, or if a member is neither given nor declared lost. Otherwise it is accepted.
 * - It keeps the most recent log, with all committed entries that the survivors can know to be committed.
 * - A backup contains everything that was committed before it was requested.
 * - The new cluster has a single member and a new uid. Its log indexes and terms are new, and its time does not go back.
 *
 * The checks read the disks and the memory of the ghost, without the code under test.
 */

import { nameOf } from "../../../src/core/bootstrap.ts";
import type { Configuration, Entry, EntryId, LogIndex, NodeId } from "../../../src/core/types.ts";
import type { CapturedState } from "../../../src/raft/interfaces/state-machine.ts";
import { deepEqual } from "../util/deep-equal.ts";
import { idText, isQuorum, type Ghost, type NodeView } from "./ghost.ts";

/** Asks the code under test. Returns the member whose log it keeps, or the reason for its refusal. */
export type Choose = (survivors: readonly NodeView[], lost: readonly string[]) => NodeView | string;

/** The contents of a disk. */
interface Remains {
  readonly view: NodeView;
  readonly last: EntryId;
  /** The last entry that the member knows to be committed. */
  readonly known: EntryId;
  /** The last configuration that the member knows to be committed, and all later ones. */
  readonly configurations: readonly Configuration[];
  /** Index of the last entry whose commit shows on this disk. */
  readonly committed: LogIndex;
}

/** Checks the verdict for every set of these members as the survivors. Returns the chosen member of each accepted recovery. */
export function checkChoices(
  ghost: Ghost,
  members: readonly NodeView[],
  choose: Choose,
): readonly NodeView[] {
  const all = members.map((view) => remainsOf(ghost, view));
  const accepted: NodeView[] = [];
  for (let set = 1; set < 2 ** all.length; set += 1) {
    const left = all.filter((_, at) => ((set >> at) & 1) === 1);
    const source = checkChoice(ghost, left, choose);
    if (source !== undefined) accepted.push(source);
  }
  return accepted;
}

/** Checks a backup that was requested when the entries up to `committed` were committed. */
export function checkBackup(
  ghost: Ghost,
  view: NodeView,
  committed: LogIndex,
  { index, term, time }: CapturedState,
): void {
  const entry = ghost.golden.at(index)?.entry;
  if (entry !== undefined && index >= committed && term >= entry.term && time >= entry.time) return;
  const found = `index ${index}, term ${term} and time ${time}`;
  const expected = `at least index ${committed}, term ${entry?.term} and time ${entry?.time}`;
  ghost.report(
    "safe-recovery",
    `a backup of ${view.id} has ${found}, expected ${expected}`,
    view.slot,
  );
}

/** Returns all entries of a member from the first one on, including those in its snapshot. */
export function entriesOf(ghost: Ghost, { durable }: NodeView): readonly Entry[] {
  return Array.from({ length: durable.lastIndex }, (_, at) => at + 1).flatMap((index) => {
    const isCompacted = index <= durable.snapshotIndex;
    const term = durable.termAt(index) ?? 0;
    return (isCompacted ? ghost.golden.at(index)?.entry : ghost.entry({ term, index })) ?? [];
  });
}

/**
 * Checks the disk of the first member of a new cluster, which continues after the entry `last`. `ghost` is that of the old cluster, and
 * `used` the highest number that it has used as a log index or a term. Returns whether the disk is correct.
 */
export function checkFirstMember(
  ghost: Ghost,
  { id, slot, durable }: NodeView,
  { address, last, used }: { address: string; last: Entry | undefined; used: number },
): boolean {
  const problem = (): string | undefined => {
    if (durable.snapshot === undefined) return "has no snapshot";
    const { lastIncluded, time, configuration } = durable.snapshot.meta;
    const { clusterUid, ...members } = configuration.configuration;
    if (clusterUid === "" || clusterUid === ghost.configuration?.clusterUid)
      return "has no uid of its own";
    const { voters, votersOutgoing, learners, change } = members;
    const isAlone = votersOutgoing.length + learners.length === 0 && change === undefined;
    if (!isAlone || !deepEqual(voters, [{ id, address }]))
      return `does not consist of this member alone: ${JSON.stringify(members)}`;
    if (Math.min(lastIncluded.index, lastIncluded.term, durable.hardState.currentTerm) <= used)
      return `begins with entry ${idText(lastIncluded)}, but the old one has used the number ${used}`;
    return time < (last?.time ?? 0) ? `begins at time ${time}, before ${last?.time}` : undefined;
  };
  const text = problem();
  if (text !== undefined) ghost.report("safe-recovery", `the new cluster of ${id} ${text}`, slot);
  return text === undefined;
}

function checkChoice(ghost: Ghost, left: readonly Remains[], choose: Choose): NodeView | undefined {
  const survivors = left.map(({ view }) => view);
  const given = survivors.map(({ id }) => nameOf(id));
  const report = (problem: string): undefined => {
    const ids = survivors.map(({ id }) => id).join(", ");
    ghost.report("safe-recovery", `a recovery from ${ids} ${problem}`, survivors[0]?.slot);
    return undefined;
  };
  const best = bestOf(ghost, left);
  // Members with the same log can know different commit indexes, and so expect different members.
  const lists = best.map(namesIn);
  const answers = lists.map((names) => {
    const lost = names.filter((name) => !given.includes(name));
    return { lost, verdict: choose(survivors, lost) };
  });
  const { lost, verdict } = answers.find((each) => typeof each.verdict !== "string") ??
    answers[0] ?? { lost: [], verdict: "" };
  const winner = left.find((candidate) => canWin(candidate, left));
  if (typeof verdict === "string") {
    const areMembers = lists.every((names) => given.every((name) => names.includes(name)));
    if (winner !== undefined || !areMembers) return undefined;
    return report(`is refused, although they cannot elect a leader: ${verdict}`);
  }
  if (winner !== undefined) return report(`is accepted, although they can elect ${winner.view.id}`);
  if (!best.some(({ view }) => view === verdict))
    return report(`keeps the log of ${verdict.id}, expected that of ${best[0]?.view.id}`);
  for (const name of lost.filter((each) => lists.every((names) => names.includes(each)))) {
    const others = lost.filter((each) => each !== name);
    if (typeof choose(survivors, others) !== "string")
      return report(`is accepted, although ${name} is neither given nor declared lost`);
  }
  return verdict;
}

/** Returns the members with the most recent log among those that have all entries whose commit shows. */
function bestOf({ golden }: Ghost, left: readonly Remains[]): readonly Remains[] {
  const index = Math.max(...left.map(({ committed }) => committed));
  const complete = left.filter(({ view }) =>
    view.durable.holds({ index, term: golden.termAt(index) ?? 0 }),
  );
  return complete.filter((one) => complete.every((other) => isAtLeast(one.last, other.last)));
}

function canWin(candidate: Remains, left: readonly Remains[]): boolean {
  const active = candidate.configurations.at(-1);
  const grants = (other: Remains): boolean =>
    isAtLeast(candidate.last, isVoter(other) ? other.last : other.known);
  const votes = (id: NodeId): boolean => left.some((each) => each.view.id === id && grants(each));
  return isVoter(candidate) && active !== undefined && isQuorum(active, votes);
}

function isVoter({ view, configurations }: Remains): boolean {
  const voters = configurations.flatMap((each) => [...each.voters, ...each.votersOutgoing]);
  return voters.some(({ id }) => id === view.id);
}

function remainsOf(ghost: Ghost, view: NodeView): Remains {
  const { durable } = view;
  const known = Math.max(durable.hardState.commitIndex, durable.snapshotIndex);
  const entries = entriesOf(ghost, view);
  const logged = entries.filter((entry) => entry.kind === "configuration");
  const first = logged.findLastIndex(({ index }) => index <= known);
  // An entry of an earlier term than that of its commit may look uncommitted, and older than an entry that it has replaced (figure 8).
  const committed = entries.findLast(({ index, term }) => {
    const golden = ghost.golden.at(index);
    return golden?.entry.term === term && (index <= known || golden.commitTerm === term);
  });
  return {
    view,
    last: entries.at(-1) ?? { term: 0, index: 0 },
    known: entries.findLast(({ index }) => index <= known) ?? { term: 0, index: 0 },
    configurations: logged.slice(Math.max(0, first)).map(({ configuration }) => configuration),
    committed: committed?.index ?? 0,
  };
}

/** Returns the names of all voters and learners, and of members that are being added. */
function namesIn({ configurations }: Remains): readonly string[] {
  const members = configurations.flatMap(({ voters, votersOutgoing, learners, change }) => [
    ...voters,
    ...votersOutgoing,
    ...learners,
    ...(change?.state === "pending" ? change.add.map(({ member }) => member) : []),
  ]);
  return [...new Set(members.map(({ id }) => nameOf(id)))];
}

function isAtLeast(a: EntryId, b: EntryId): boolean {
  return a.term === b.term ? a.index >= b.index : a.term > b.term;
}
