/**
 * `only-requested-changes`: the voters and learners are those that an operator has asked for. Each committed configuration follows from the previous one
 * and from a request that was not rejected. The answer to a request names the members of a committed configuration that fulfils it.
 *
 * `enough-voters`: a change that a leader makes by itself never lowers the number of voters below the option `voters`, except with `ephemeralDisk`.
 * No command is committed with fewer voters than a majority of that option.
 *
 * The checks compute the expected members without the code under test.
 */

import { nameOf } from "../../../src/core/bootstrap.ts";
import type {
  Configuration,
  ConfigurationEntry,
  Member,
  MembershipChange,
  NodeId,
} from "../../../src/core/types.ts";
import type { MemberChange, MembersChanged } from "../../../src/raft/interfaces/members.ts";
import { deepEqual } from "../util/deep-equal.ts";
import { idText, type Ghost, type NodeView } from "./ghost.ts";

/** Checks a configuration that is committed for the first time, before it becomes a part of the golden log. */
export function checkMembersCommitted(
  ghost: Ghost,
  view: NodeView,
  entry: ConfigurationEntry,
): void {
  const before = ghost.golden.configuration;
  const { configuration: after } = entry;
  if (before === undefined || after.change === undefined) return;
  // With `discover`, an entry can update the addresses and leave the rest as it is.
  if (ghost.voters !== undefined && deepEqual(withoutAddresses(before), withoutAddresses(after)))
    return;
  const { length } = after.voters;
  const old = before.votersOutgoing.length > 0 ? before.votersOutgoing : before.voters;
  if (
    after.change.isAutomatic === true &&
    !ghost.mayShrink &&
    length < Math.min(old.length, ghost.voters ?? 0)
  )
    ghost.report(
      "enough-voters",
      `${view.id} committed configuration ${idText(entry)} with ${length} voters`,
      view.slot,
    );
  const problem =
    requestProblem(ghost, before, after.change) ??
    rolesProblem(before, after, after.change) ??
    removalProblem(before, after, after.change);
  if (problem === undefined) return;
  ghost.report(
    "only-requested-changes",
    `${view.id} committed configuration ${idText(entry)}, ${problem}`,
    view.slot,
  );
}

/** Checks a command that is committed for the first time. */
export function checkEnoughVoters(ghost: Ghost, view: NodeView): void {
  const { voters = [], votersOutgoing = [] } = ghost.golden.configuration ?? {};
  const count = Math.max(voters.length, votersOutgoing.length);
  if (2 * count < (ghost.voters ?? 0))
    ghost.report(
      "enough-voters",
      `${view.id} committed a command with only ${count} voters`,
      view.slot,
    );
}

/** Checks the answer to a request for a change, or to a cancellation if `request` is `undefined`. */
export function checkMembersAnswered(
  ghost: Ghost,
  slot: number,
  request: MemberChange | undefined,
  { index, members }: MembersChanged,
): void {
  const report = (problem: string): void =>
    ghost.report(
      "only-requested-changes",
      `n${slot + 1} answered an operator with entry ${index}, ${problem}`,
      slot,
    );
  const entry = ghost.golden.at(index)?.entry;
  if (entry?.kind !== "configuration") return report("which is not a committed configuration");
  const { voters, votersOutgoing, learners, change } = entry.configuration;
  if (request === undefined && change?.state !== "cancelled") {
    // Only a later change can follow the cancellation.
    const isCancelled = ({ index: at, configuration }: ConfigurationEntry): boolean =>
      at < index && configuration.change?.state === "cancelled";
    if (!ghost.configurations.some(isCancelled)) report("but no change was cancelled");
    return;
  }
  if (votersOutgoing.length > 0) return report("which is a joint configuration");
  if (request !== undefined && (change?.state !== "done" || textOf(change) !== askedText(request)))
    return report(`which does not complete the request (${askedText(request)})`);
  const listed = (isLearner: boolean): readonly NodeId[] =>
    members
      .filter(({ learner }) => learner === isLearner)
      .map((one) => `${one.id}/${one.storageId}`);
  const problem =
    difference("voters", listed(false), idsOf(voters)) ??
    difference("learners", listed(true), idsOf(learners));
  if (problem !== undefined) report(problem);
}

function withoutAddresses({ voters, votersOutgoing, learners, ...rest }: Configuration): unknown {
  return [rest, ...[voters, votersOutgoing, learners].map(idsOf)];
}

type Change = NonNullable<Configuration["change"]>;

function requestProblem(ghost: Ghost, before: Configuration, change: Change): string | undefined {
  const text = textOf(change);
  const isInProgress = before.change?.state === "pending" || before.votersOutgoing.length > 0;
  if (isInProgress && before.change !== undefined) {
    const former = textOf(before.change);
    return former === text ? undefined : `whose change (${text}) replaces another one (${former})`;
  }
  if (change.isAutomatic === true && ghost.voters !== undefined) return undefined;
  const isAsked = [...ghost.requests].some((request) => askedText(request) === text);
  return isAsked ? undefined : `whose change (${text}) was rejected or never requested`;
}

function rolesProblem(
  before: Configuration,
  after: Configuration,
  { add, remove, state }: Change,
): string | undefined {
  const voters = idsOf(before.votersOutgoing.length > 0 ? before.votersOutgoing : before.voters);
  const learners = idsOf(before.learners);
  const named = new Set([...remove, ...add.map(({ member }) => member.id)]);
  const changed = (ids: readonly NodeId[], isLearner: boolean): readonly NodeId[] => [
    ...ids.filter((id) => !named.has(id)),
    ...add.filter(({ learner }) => learner === isLearner).map(({ member }) => member.id),
  ];
  const isDone = state === "done";
  const isJoint = !isDone && after.votersOutgoing.length > 0;
  return (
    difference(
      "voters",
      idsOf(after.voters),
      isDone || isJoint ? changed(voters, false) : voters,
    ) ??
    difference("old voters", idsOf(after.votersOutgoing), isJoint ? voters : []) ??
    difference("learners", idsOf(after.learners), isDone ? changed(learners, true) : learners)
  );
}

/** A removal is final. An operator's change removes the members that it names, and its cancellation at most those that it would add. */
function removalProblem(
  before: Configuration,
  { voters, votersOutgoing, learners, removed = [] }: Configuration,
  { add, remove, state, isAutomatic = false }: Change,
): string | undefined {
  const members = idsOf([...voters, ...votersOutgoing, ...learners]);
  const former = before.removed ?? [];
  const strays = add
    .map(({ member }) => member.id)
    .filter((id) => removed.includes(id) && !former.includes(id) && !members.includes(id));
  const added = { pending: [], done: remove, cancelled: strays }[state];
  return difference("removed members", removed, isAutomatic ? former : [...former, ...added]);
}

function difference(
  what: string,
  found: readonly NodeId[],
  expected: readonly NodeId[],
): string | undefined {
  const [is, should] = [found, expected].map((ids) => ids.toSorted().join(", ") || "none");
  return is === should ? undefined : `whose ${what} are ${is}, expected ${should}`;
}

function idsOf(members: readonly Member[]): readonly NodeId[] {
  return members.map(({ id }) => id);
}

/** Describes a change in the log like the request for it. */
function textOf({ add, remove }: MembershipChange): string {
  return askedText({
    add: add.map(({ member, learner }) => ({ ...member, id: nameOf(member.id), learner })),
    remove: remove.map(nameOf),
  });
}

function askedText({ add = [], remove = [] }: MemberChange): string {
  return [
    ...add.map(({ id, learner }) => `add ${id}${learner === true ? " as a learner" : ""}`),
    ...remove.map((name) => `remove ${name}`),
  ]
    .toSorted()
    .join(", ");
}
