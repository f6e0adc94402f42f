/**
 * The start of the liveness phase in the profile `platform`. `discovery-settles`: after the faults, a bootstrap succeeds and each `leave` ends. Then the
 * cluster heals itself: all instances are members at their current addresses, the voters are alive and spread over the zones, and
 * the changes stop.
 */

import { nameOf } from "../../../src/core/bootstrap.ts";
import { Rng } from "../util/random.ts";
import type { Platform } from "./platform.ts";
import type { SimProcess } from "./process.ts";
import type { Simulation } from "./simulation.ts";

/** Time limits, in minimum election timeouts. */
const CLOSED_WITHIN = 100;
const BOOTSTRAP_EVERY = 40;
const BOOTSTRAP_ATTEMPTS = 3;
const HEALED_WITHIN = 100;
/** A dead learner is dropped within this time, and a voter that was unhealthy can vote again. */
const FORGOTTEN_WITHIN = 130;
const STEADY_FOR = 10;

/** Returns the nodes of the healed cluster, or nothing if it has lost a majority of its disks. All faults must have ended. */
export async function settlePlatform(
  simulation: Simulation,
  platform: Platform,
): Promise<readonly number[]> {
  const { scheduler, schedule, safety } = simulation;
  const { ghost } = safety;
  const timeoutUs = 1000 * (schedule.raft.electionTimeoutMs ?? 500);
  // The conditions are too costly to check after each event.
  const within = async (timeouts: number, isDone: () => boolean): Promise<boolean> => {
    for (let left = timeouts; left > 0 && !isDone() && !safety.violation; left -= 1)
      await scheduler.run(scheduler.nowUs + timeoutUs);
    return isDone();
  };
  const fail = (text: string): readonly number[] => {
    const isLost = ghost.leaders.size > 0 && !platform.hasQuorum() && !platform.isGentle;
    if (!isLost) safety.report("discovery-settles", text, undefined);
    return [];
  };

  platform.isHealed = true;
  const closing = () => platform.instances.find((each) => platform.isClosing(each));
  const haveLeft = (): boolean => {
    platform.fill();
    return closing() === undefined;
  };
  // An initial member without a leader cannot know whether it is needed, so its grace period ends.
  for (const each of platform.instances)
    if (ghost.leaders.size === 0 && platform.isClosing(each)) {
      simulation.crash(each.slot);
      simulation.start(each.slot);
    }
  if (!(await within(CLOSED_WITHIN, haveLeft)))
    return fail(`${closing()?.name} does not finish leaving`);

  for (let attempt = 0; ghost.leaders.size === 0; attempt += 1) {
    if (attempt === BOOTSTRAP_ATTEMPTS)
      return fail(`no cluster after ${attempt} requests to bootstrap one`);
    for (const each of platform.instances) if (isStranded(platform, each)) platform.destroy(each);
    platform.fill();
    await within(1, () => false);
    platform.instances.some((each) => platform.bootstrap(each));
    await within(BOOTSTRAP_EVERY, () => ghost.leaders.size > 0);
  }
  platform.fill();

  // Few seeds wait until dead learners are dropped, because that takes long.
  const awaitsLearners = new Rng(schedule.seed, "patient").chance(100_000);
  const problem = (): string | undefined => problemOf(simulation, platform, awaitsLearners);
  const limit = HEALED_WITHIN + FORGOTTEN_WITHIN;
  let steady = 0;
  let seen = ghost.golden.configuration;
  for (let left = limit; steady < STEADY_FOR && !safety.violation; left -= 1) {
    if (left === 0) return fail(problem() ?? "the members keep changing");
    await scheduler.run(scheduler.nowUs + timeoutUs);
    steady = problem() === undefined && seen === ghost.golden.configuration ? steady + 1 : 0;
    seen = ghost.golden.configuration;
  }
  return safety.violation === undefined ? platform.instances.map(({ slot }) => slot) : [];
}

/** Whether an instance waits for initial members that are gone. Its log asks to replace it. */
function isStranded(platform: Platform, { disk: { durable } }: SimProcess): boolean {
  const { bootstrap, clusters } = durable;
  if (bootstrap === undefined) return false;
  if (clusters.size > 0) return !platform.canWork(bootstrap);
  const ids = platform.instances.map((each) => platform.idOf(each));
  const left = bootstrap.members.filter(({ id }) => ids.includes(id));
  return left[0] !== bootstrap.members[0] && 2 * left.length <= bootstrap.members.length;
}

/** Returns what the committed configuration still lacks. */
function problemOf(
  { safety }: Simulation,
  platform: Platform,
  awaitsLearners: boolean,
): string | undefined {
  const { configuration } = safety.ghost.golden;
  if (configuration === undefined) return "nothing is committed";
  const { voters, votersOutgoing, learners, change } = configuration;
  if (votersOutgoing.length > 0 || change?.state === "pending") return "a change does not end";
  const zones = new Map(
    platform.instances.map((each) => [platform.idOf(each), platform.zoneOf(each.slot)]),
  );
  const dead = [...voters, ...(awaitsLearners ? learners : [])].find(({ id }) => !zones.has(id));
  if (dead !== undefined) return `${nameOf(dead.id)} is gone, but is still a member`;
  const ids = [...voters, ...learners].map(({ id }) => id);
  const stranger = platform.instances.find((each) => !ids.includes(platform.idOf(each) ?? ""));
  if (stranger !== undefined) return `${stranger.name} does not become a member`;
  const addresses = new Map(platform.instances.map((each) => [platform.idOf(each), each.address]));
  const moved = [...voters, ...learners].find(
    ({ id, address }) => (addresses.get(id) ?? address) !== address,
  );
  if (moved !== undefined) return `the log has an old address of ${nameOf(moved.id)}`;
  if (voters.length !== platform.model.voters) return `there are ${voters.length} voters`;
  const votersIn = (id: string): number =>
    voters.filter((voter) => zones.get(voter.id) === zones.get(id)).length;
  const most = Math.max(...voters.map(({ id }) => votersIn(id)));
  // The majority stays with the oldest instances, so only those are sure to get a vote for their zone.
  const ages = new Map(
    platform.instances.map((each) => [platform.idOf(each), platform.uptimeOf(each)]),
  );
  const oldFrom = ([...ages.values()].toSorted((a, b) => b - a)[voters.length >> 1] ?? 0) - 2;
  const isOld = (id: string): boolean => (ages.get(id) ?? 0) >= oldFrom;
  const mayVote = (id: string): boolean => isOld(id) || voters.every((each) => isOld(each.id));
  const better = learners.find(({ id }) => zones.has(id) && mayVote(id) && votersIn(id) + 1 < most);
  return better && `a zone has ${most} voters, although ${nameOf(better.id)} could take a vote`;
}
