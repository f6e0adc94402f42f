/**
 * Configurations in the log and the roles of their members (section 6). The last configuration in the log is active,
 * committed or not. If a truncation removes it, the one before it is active again.
 */

import { assert } from "./assert.ts";
import type {
  Configuration,
  LogIndex,
  LoggedConfiguration,
  Member,
  MembershipChange,
  NodeId,
} from "./types.ts";

/** The last configuration at or below the snapshot and all later ones, in ascending order of index. Never empty. */
export type Configurations = readonly LoggedConfiguration[];

/** Returns the active configuration. */
export function activeConfiguration(configurations: Configurations): Configuration {
  return latest(configurations).configuration;
}

/** Whether the active configuration is committed. */
export function isLastCommitted(configurations: Configurations, commitIndex: LogIndex): boolean {
  return latest(configurations).index <= commitIndex;
}

/** Returns the last configuration at or below `index`, which a snapshot at `index` must contain. */
export function configurationAt(
  configurations: Configurations,
  index: LogIndex,
): LoggedConfiguration {
  return latest(configurations.filter((each) => each.index <= index));
}

/** Returns the configurations that remain if the entries from `index` on are removed. */
export function withoutFrom(configurations: Configurations, index: LogIndex): Configurations {
  return configurations.filter((each) => each.index < index);
}

/** Returns the last configuration at or below `index` and all later ones. A snapshot at `index` needs no others. */
export function configurationsSince(
  configurations: Configurations,
  index: LogIndex,
): Configurations {
  const kept = configurationAt(configurations, index);
  return configurations.filter((each) => each.index >= kept.index);
}

/** Whether `id` is a voter. In a joint configuration the voters of both sets count. */
export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return has(configuration.voters, id) || has(configuration.votersOutgoing, id);
}

/**
 * Whether `id` may start an election: it is a voter of the last committed configuration or of a later
 * one. A server that is missing only from an uncommitted configuration may have to become leader in
 * order to commit it (thesis 4.2.2).
 */
export function isElectable(
  configurations: Configurations,
  commitIndex: LogIndex,
  id: NodeId,
): boolean {
  return configurationsSince(configurations, commitIndex).some((each) =>
    isVoter(each.configuration, id),
  );
}

/** Returns each member once, in a fixed order. The members that a pending change adds are among them. */
export function membersOf(configuration: Configuration): readonly Member[] {
  const members = new Map<NodeId, Member>();
  const { voters, votersOutgoing, learners, change } = configuration;
  if (change?.state === "pending")
    for (const { member } of change.add) members.set(member.id, member);
  for (const member of [...votersOutgoing, ...learners, ...voters]) members.set(member.id, member);
  return [...members.values()];
}

/**
 * Whether a committed change has removed `id` from the cluster. This is final. It is not enough that `id` is missing from a configuration:
 * a later configuration may add `id`, even after a cancelled addition.
 */
export function isRemoved(
  configurations: Configurations,
  commitIndex: LogIndex,
  id: NodeId,
): boolean {
  const { removed = [] } = configurationAt(configurations, commitIndex).configuration;
  return removed.includes(id);
}

/**
 * Returns the configuration that follows `configuration` in its change; `undefined` if no change is in progress. These
 * are the steps from {A,B,C} to {A,B,D}; each one is an entry of the log.
 *
 * ```
 *   voters   votersOutgoing   change
 *   A B C                     pending     D receives the log
 *   A B D    A B C            pending     joint: each decision needs both majorities (section 6)
 *   A B D                     done
 * ```
 *
 * A cancellation marks the change as cancelled at any step before the last one. If the configuration is joint then, the
 * next one has the old voters again. There is no joint configuration if the voters stay the same.
 */
export function nextConfiguration(configuration: Configuration): Configuration | undefined {
  const { voters, votersOutgoing, learners, change } = configuration;
  const isJoint = votersOutgoing.length > 0;
  if (change?.state === "pending") {
    const goal = goalOf(isJoint ? votersOutgoing : voters, learners, change);
    if (!isJoint && !haveSameIds(goal.voters, voters))
      return { ...configuration, voters: goal.voters, votersOutgoing: voters };
    const next = { ...configuration, ...goal, votersOutgoing: [] };
    return withRemoved({ ...next, change: { ...change, state: "done" } }, change.remove);
  }
  if (change?.state === "cancelled" && isJoint) {
    // A voter must learn that it has lost its vote. Otherwise it would ask for votes forever.
    const lost = voters.filter(({ id }) => !has(votersOutgoing, id) && !has(learners, id));
    const next = { ...configuration, voters: votersOutgoing, votersOutgoing: [] };
    return withRemoved(
      next,
      lost.map(({ id }) => id),
    );
  }
  return undefined;
}

/** Returns a copy of the configuration with `ids` added to its list of permanently removed members, unless its change is automatic. */
export function withRemoved(configuration: Configuration, ids: readonly NodeId[]): Configuration {
  if (ids.length === 0 || configuration.change?.isAutomatic === true) return configuration;
  return { ...configuration, removed: [...(configuration.removed ?? []), ...ids] };
}

/** Returns the configuration in which the change in progress ends, or `configuration` itself if there is no such change. */
export function lastConfiguration(configuration: Configuration): Configuration {
  const next = nextConfiguration(configuration);
  return next === undefined ? configuration : lastConfiguration(next);
}

/** Whether two requests ask for the same change. Only ids and roles count, because an address can change. */
export function isSameChange(a: MembershipChange, b: MembershipChange): boolean {
  return keyOf(a) === keyOf(b);
}

function keyOf({ add, remove }: MembershipChange): string {
  const added = add.map(({ member, learner }) => JSON.stringify([member.id, learner]));
  return JSON.stringify([added.toSorted(), remove.toSorted()]);
}

/** Returns the configuration with the given addresses. Members that `addresses` does not contain keep theirs. */
export function withAddresses(
  configuration: Configuration,
  addresses: ReadonlyMap<NodeId, string> = new Map(),
): Configuration {
  const moved = (members: readonly Member[]): readonly Member[] =>
    members.map(({ id, address }) => ({ id, address: addresses.get(id) ?? address }));
  const { voters, votersOutgoing, learners } = configuration;
  return {
    ...configuration,
    voters: moved(voters),
    votersOutgoing: moved(votersOutgoing),
    learners: moved(learners),
  };
}

/** Returns the voters and the learners after the change. */
function goalOf(
  voters: readonly Member[],
  learners: readonly Member[],
  { add, remove }: MembershipChange,
): Pick<Configuration, "voters" | "learners"> {
  const stays = ({ id }: Member): boolean =>
    !remove.includes(id) && !add.some(({ member }) => member.id === id);
  const added = (asLearner: boolean): Member[] =>
    add.filter(({ learner }) => learner === asLearner).map(({ member }) => member);
  return {
    voters: [...voters.filter(stays), ...added(false)],
    learners: [...learners.filter(stays), ...added(true)],
  };
}

function haveSameIds(a: readonly Member[], b: readonly Member[]): boolean {
  return a.length === b.length && a.every(({ id }) => has(b, id));
}

/** Whether `id` is one of `members`. */
export function has(members: readonly Member[], id: NodeId): boolean {
  return members.some((member) => member.id === id);
}

/** Returns the active configuration with the index of its entry. */
export function latest(configurations: Configurations): LoggedConfiguration {
  const last = configurations.at(-1);
  assert(last !== undefined, "there is always a configuration");
  return last;
}
