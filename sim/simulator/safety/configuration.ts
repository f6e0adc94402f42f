/**
 * `valid-configuration`: membership changes are safe. Each node uses the latest configuration in its log, also after a truncation, a
 * restart or a snapshot. A change begins only after the previous one is committed. The request for the first change and a
 * cancellation need not wait, because they keep the voters. Every quorum of a configuration shares a server with every quorum
 * of the next one.
 *
 * `available-during-change`: new voters have the log, so that the cluster survives as many failures as before.
 *
 * The checks compute all of this from the entries that they have seen, without the code under test.
 */

import type { RaftState } from "../../../src/core/state.ts";
import type {
  Configuration,
  ConfigurationEntry,
  EntryId,
  LogIndex,
  LoggedConfiguration,
  SnapshotMeta,
} from "../../../src/core/types.ts";
import { deepEqual } from "../util/deep-equal.ts";
import { countsFor, idText, isQuorum, type Ghost, type NodeView } from "./ghost.ts";
import type { LogMirror } from "./log-mirror.ts";

type Terms = Pick<LogMirror, "termAt">;

/** Checks a node's configuration after its log or its snapshot has changed. */
export function checkActiveConfiguration(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  terms: Terms,
): void {
  const expected = configurationAt(ghost, state, terms, Infinity);
  const found = state.configurations.at(-1);
  if (found === undefined || !isSame(found, expected)) {
    const text = `${view.id} uses the configuration of entry ${found?.index ?? "none"}, but the latest in its log is at ${expected.index}`;
    return ghost.report("valid-configuration", text, view.slot);
  }
  const { lastIncluded, configuration } = state.snapshot;
  // An earlier configuration is active again after a truncation, and decides who may be elected.
  const logged = ghost.configurations.filter(
    ({ index, term }) => index > lastIncluded.index && terms.termAt(index) === term,
  );
  const known = state.configurations.filter(({ index }) => index > configuration.index);
  if (
    known.length !== logged.length ||
    known.some(({ index }, at) => index !== logged[at]?.index)
  ) {
    const [is, should] = [known, logged].map((list) => list.map(({ index }) => index).join(", "));
    const text = `${view.id} knows configurations at [${is}] after its snapshot, but its log has them at [${should}]`;
    return ghost.report("valid-configuration", text, view.slot);
  }
  const missing = ghost.configurations.find(
    ({ index, term }) =>
      index > configuration.index &&
      index <= lastIncluded.index &&
      ghost.golden.termAt(index) === term,
  );
  if (missing !== undefined) {
    const text = `the snapshot of ${view.id} at ${lastIncluded.index} lacks the configuration of entry ${missing.index}`;
    ghost.report("valid-configuration", text, view.slot);
  }
}

/** Checks that a snapshot has the committed configuration, with all voters and learners and with the change in progress. */
export function checkSnapshotConfiguration(
  ghost: Ghost,
  view: NodeView,
  { lastIncluded, configuration: logged }: SnapshotMeta,
): void {
  const entry = ghost.golden.at(logged.index)?.entry;
  const isCommitted = entry?.kind === "configuration" && isSame(entry, logged);
  if (isCommitted && logged.index <= lastIncluded.index) return;
  const text = `the snapshot of ${view.id} at ${lastIncluded.index} has a configuration that was not committed at ${logged.index}: ${JSON.stringify(logged.configuration)}`;
  ghost.report("valid-configuration", text, view.slot);
}

/** Checks a new configuration entry when it is first appended to a log. */
export function checkConfigurationChange(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  terms: Terms,
  entry: ConfigurationEntry,
): void {
  const before = configurationAt(ghost, state, terms, entry.index - 1);
  const committed = Math.max(ghost.golden.lastIndex, state.commitIndex);
  const isHarmless =
    haveSameVoters(before.configuration, entry.configuration) &&
    (before.configuration.change === undefined ||
      entry.configuration.change?.state === "cancelled");
  if (before.index > committed && !isHarmless) {
    const text = `${view.id} appended configuration ${idText(entry)} before the one at ${before.index} was committed`;
    ghost.report("valid-configuration", text, view.slot);
  }
  if (canDisagree(before.configuration, entry.configuration)) {
    const text = `${view.id} appended configuration ${idText(entry)}, which has a quorum without a common server with a quorum of the previous configuration`;
    ghost.report("valid-configuration", text, view.slot);
  }
  const { votersOutgoing } = before.configuration;
  if (votersOutgoing.length === 0 && before.index > 0)
    checkNewVoters(
      ghost,
      view,
      // The log may be compacted up to there, but then the entry is committed.
      {
        index: before.index,
        term: terms.termAt(before.index) ?? ghost.golden.at(before.index)?.entry.term ?? 0,
      },
      entry,
    );
}

/** `available-during-change`: new voters must have the entry that added them, or each of them would count as one more failure. */
function checkNewVoters(
  ghost: Ghost,
  view: NodeView,
  before: EntryId,
  { configuration, ...entry }: ConfigurationEntry,
): void {
  const { voters, votersOutgoing } = configuration;
  for (const { id } of voters) {
    const isNew = votersOutgoing.length > 0 && !votersOutgoing.some((other) => other.id === id);
    if (!isNew || countsFor(ghost.view(id)?.durable, before)) continue;
    const text = `${view.id} appended configuration ${idText(entry)}, in which ${id} gets a vote without entry ${idText(before)}`;
    ghost.report("available-during-change", text, view.slot);
  }
}

/** Whether both configurations have the same quorums. The addresses may differ. */
function haveSameVoters(a: Configuration, b: Configuration): boolean {
  return deepEqual(voterIds(a), voterIds(b));
}

function voterIds({ voters, votersOutgoing }: Configuration): string[][] {
  return [voters, votersOutgoing].map((members) => members.map(({ id }) => id));
}

/** The latest configuration at or below `upTo`: from this log, or from the snapshot. */
function configurationAt(
  ghost: Ghost,
  { snapshot, configurations }: Readonly<RaftState>,
  terms: Terms,
  upTo: LogIndex,
): LoggedConfiguration {
  let last = snapshot.configuration;
  if (last.index > upTo) last = configurations.findLast(({ index }) => index <= upTo) ?? last;
  for (const { index, term, configuration } of ghost.configurations) {
    const isInLog = index > snapshot.lastIncluded.index && terms.termAt(index) === term;
    if (isInLog && index > last.index && index <= upTo) last = { index, configuration };
  }
  return last;
}

function isSame(a: LoggedConfiguration, b: LoggedConfiguration): boolean {
  if (a.index !== b.index) return false;
  const { configuration } = a;
  return configuration === b.configuration || deepEqual(configuration, b.configuration);
}

/** Whether a quorum of `a` and a quorum of `b` without a common server exist. Tries all sets of voters. */
export function canDisagree(a: Configuration, b: Configuration): boolean {
  const voters = [a, b].flatMap((each) => [...each.voters, ...each.votersOutgoing]);
  const ids = [...new Set(voters.map(({ id }) => id))];
  for (let set = 0; set < 2 ** ids.length; set += 1) {
    const isIn = (id: string): boolean => ((set >> ids.indexOf(id)) & 1) === 1;
    if (isQuorum(a, isIn) && isQuorum(b, (id) => !isIn(id))) return true;
  }
  return false;
}
