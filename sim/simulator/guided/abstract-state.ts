/**
 * Abstract states of a cluster, which tell the guided search whether a run has reached something new. A state says which members
 * have newer terms in their logs, and newer configurations, than others. It leaves out all names, numbers and roles: with more
 * details, nearly every run would reach a new state.
 */

import { lastEntryId } from "../../../src/raft/core/log.ts";
import { latest } from "../../../src/raft/core/membership.ts";
import type { RaftState } from "../../../src/raft/core/state.ts";
import type { SimulationHooks } from "../cluster/outcome.ts";

type State = Readonly<RaftState>;

/** The states that a run has reached, each with the time in milliseconds at which it first did. */
export type Reached = ReadonlyMap<number, number>;

/** Maximum number of different newer logs or configurations that is counted. */
const MAX_NEWER = 2;

/** Time between two looks at the state of the cluster. Longer than a message takes in these runs. */
const SAMPLE_US = 120_000;
/** States that a run reaches later than this do not count, so that all runs stay short. */
const MAX_WAY_US = 4_000_000;

/**
 * Returns a hook that adds the states of a run to `reached`. States that end soon do not count, because a variation could hardly
 * continue from them.
 */
export function recordStates(reached: Map<number, number>): NonNullable<SimulationHooks["onStep"]> {
  const servers: State[] = [];
  let nextUs = 0;
  let before: number | undefined;
  return (processes, nowUs) => {
    if (nowUs < nextUs || nowUs > MAX_WAY_US) return;
    nextUs = nowUs + SAMPLE_US;
    // A crashed server counts with its last state.
    for (const [slot, { node }] of processes.entries())
      if (node !== undefined) servers[slot] = node.state;
    const state = abstractStateOf(servers.filter((server) => server !== undefined));
    if (state === before && !reached.has(state)) reached.set(state, Math.floor(nowUs / 1000));
    before = state;
  };
}

/** Returns a hash of the abstract state. It does not depend on the order of the servers. */
function abstractStateOf(servers: readonly State[]): number {
  const members = servers.filter(({ configurations }) => votersIn(configurations) > 0);
  const newerLogs = counterOfNewer(members, ({ log }) => lastEntryId(log).term);
  const newerConfigurations = counterOfNewer(
    members,
    ({ configurations }) => latest(configurations).index,
  );
  return members.reduce((sum, state) => {
    const voters = newerConfigurations(state) === 0 ? votersIn(state.configurations) : 0;
    const parts = [newerLogs(state), newerConfigurations(state), voters];
    return (sum + parts.reduce(mixed, 1)) | 0;
  }, 0);
}

function votersIn(configurations: State["configurations"]): number {
  return latest(configurations).configuration.voters.length;
}

/** Returns a function that counts the different values of other servers above that of a server. */
function counterOfNewer(
  servers: readonly State[],
  valueOf: (state: State) => number,
): (state: State) => number {
  const values = [...new Set(servers.map(valueOf))];
  return (state) => Math.min(MAX_NEWER, values.filter((value) => value > valueOf(state)).length);
}

function mixed(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x9e3779b1);
  return Math.imul(product ^ (product >>> 15), 0x85ebca77) ^ (product >>> 13);
}
