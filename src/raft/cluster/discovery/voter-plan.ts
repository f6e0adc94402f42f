/**
 * The plan of a leader whose cluster finds its instances by itself: a pure function from what the leader sees to its next membership
 * change. Safety never depends on it, because each change needs the old majority (section 6).
 *
 * Removing a dead voter and adding another one later would be simpler, but the cluster would be smaller in between, and could shrink until
 * one failure ends it. So a voter is only ever swapped, and keeps its place while it has no successor. The exception is `shrink`.
 *
 * Giving votes to the youngest instances would save swaps in a deployment. But the instances of a bad version fail together, and a rollback
 * deletes their disks. So the majority stays with the oldest instances, even if the zones would be spread better without them.
 *
 * All times are in election timeouts, which are half a second by default.
 */

import { MAX_LISTED_MEMBERS, nameOf } from "../../../core/bootstrap.ts";
import { majority } from "../../../core/quorum.ts";
import type { Member, MembershipChange, NodeId } from "../../../core/types.ts";
import type { LeavingAdvice } from "../../interfaces/transport.ts";

/** An instance that has been unreachable for this long gets no new task, and a change that gives it a vote is cancelled. */
export const ABSENT_AFTER = 4;

/** A voter that has been unreachable or unhealthy for this long is replaced. A restart or a pause is usually shorter. */
export const DEAD_AFTER = 20;

/** A learner that has been unreachable for this long is dropped. */
export const FORGOTTEN_AFTER = 120;

/** A learner must have kept up for this long before it gets a vote, unless a voter is leaving, or no voter has the code that the leader needs. */
const STEADY_AFTER = 6;

/** A leaving voter with an ephemeral disk waits this long for a successor. Then `shrink` must finish before the platform kills it. */
const SHRINK_AFTER = 10;

/** An instance that has run for this long is proven: it is not in a crash loop. */
const PROVEN_AFTER = 1200;

/** An instance that hangs also becomes proven, so old instances stay preferred. After four days (more than a weekend), zones matter more than age. */
const TRUSTED_AFTER = 691_200;

/** Instances count as the same version if their starts are this close. The first limit is for new instances, the second for proven ones. */
const SAME_AGE_WITHIN = 4;
const SAME_RELEASE_WITHIN = 600;

/** From best to worst. `"low"` and `"full"` describe the disk. `"broken"`: the instance stores no entries, or its state is wrong or missing. */
const HEALTH = ["ok", "low", "full", "broken"] as const;

/** A member, or a stranger that asks to become one. */
export interface Instance extends Member {
  readonly role: "voter" | "learner" | "stranger";
  /** `""` if it has no zone, and `undefined` if it has not told this leader. */
  readonly zone: string | undefined;
  /** The age of its process. `Infinity` if it has not told this leader. */
  readonly uptime: number;
  readonly isLeaving: boolean;
  /** The time since it has begun to leave, or 0. */
  readonly leavingFor: number;
  /** Its option `ephemeralDisk`. */
  readonly isEphemeral: boolean;
  /** The time since its last response, or since the election of this leader if there was none. */
  readonly silence: number;
  /** Time for which it has kept up with the committed entries. `undefined` if it is behind. */
  readonly current: number | undefined;
  /** Like `current`, but it need not have applied the entries. That is enough for voting. */
  readonly hasLog: boolean;
  readonly health: (typeof HEALTH)[number];
  /** For how long it has been behind, full or broken, or 0. */
  readonly unhealthyFor: number;
  /** Whether it has recently been an unhealthy voter. */
  readonly wasUnhealthy: boolean;
  /** Whether it has the code that a leader needs. One such instance should have a vote. */
  readonly hasCode: boolean;
  /** Whether its code is refused, so that it will probably be rolled back. */
  readonly isHeld: boolean;
}

/** The cluster as its leader sees it. */
export interface View {
  readonly leader: NodeId;
  /** The number of voters that the cluster should have. */
  readonly voters: number;
  readonly instances: readonly Instance[];
  /** The members whose address in the log is out of date. */
  readonly moved: readonly Member[];
  /** The members that get a vote from the change in progress, and whether it lacks a majority. `undefined` if no change is in progress. */
  readonly change: { readonly promoted: readonly NodeId[]; readonly isStuck: boolean } | undefined;
}

/** The next step of the leader. `why` explains it to operators, and is `undefined` if there is nothing to wait for. */
export type PlanStep =
  | { readonly type: "change"; readonly change: MembershipChange; readonly why: string }
  | { readonly type: "cancel"; readonly why: string }
  | { readonly type: "wait"; readonly why: string | undefined };

export function planOf(view: View): PlanStep {
  if (view.change === undefined)
    return (
      replaceVoters(view) ??
      shrink(view) ??
      admitAndDrop(view) ??
      demoteSurplus(view) ??
      improveVoters(view) ??
      updateAddresses(view) ??
      waitFor(view)
    );
  const { promoted, isStuck } = view.change;
  const isTooLate = (each: Instance): boolean => !each.hasLog && shrink(view) !== undefined;
  const lost = view.instances.filter(
    (each) =>
      promoted.includes(each.id) &&
      (each.silence >= ABSENT_AFTER || each.health === "broken" || isTooLate(each)),
  );
  if (lost.length > 0) return { type: "cancel", why: `${namesOf(lost)} cannot take over a vote` };
  if (isStuck) return { type: "cancel", why: "too few of the new voters respond" };
  return { type: "wait", why: undefined };
}

/** Says whether an instance that is leaving should stop now. */
export function adviceFor(view: View, id: NodeId): LeavingAdvice {
  const { instances, change } = view;
  const self = instances.find((each) => each.id === id);
  // A learner may be getting a vote just now, and is dropped soon.
  if (change !== undefined || self?.role === "learner") return "wait";
  if (self?.role !== "voter") return "stop";
  const isInSight: Test = (each) =>
    maySucceed(view, each) && !namesakeOf(view, each) && !(each.wasUnhealthy && isBehind(each));
  if (instances.some(isInSight)) return "wait";
  const voters = withRole(view, "voter");
  const working = voters.filter((each) => each.silence < ABSENT_AFTER && each.hasLog);
  // A voter that has not reported to this leader may be leaving, too. If it never reports, it has no option `discover`.
  const staying = working.filter(
    (each) => isHere(each) || (isStaying(each) && hasKeptUp(each, STEADY_AFTER)),
  );
  if (staying.length >= view.voters) return "wait";
  // The voters that stay may need its state.
  if (staying.length > 0 && staying.every(isBroken) && !isBroken(self)) return "linger";
  const missing = majority(voters.length) - staying.length;
  if (missing <= 0) return "stop";
  // An unreachable learner may be a successor that is cut off.
  if (!instances.some((each) => (each.role === "voter" ? isHere(each) : !each.isLeaving)))
    return "last";
  // Voters that restart with their disks get no successors, so they stop in turn. The order is by id, so that it is the same for each leader.
  const before = working.filter((each) => each.isLeaving && each.id < id);
  const isSpare = before.length >= missing && !self.isEphemeral && self.leavingFor >= DEAD_AFTER;
  return isSpare ? "stop" : "linger";
}

/** Swaps the voters that are dead or leaving for learners, and fills up the voters. */
function replaceVoters(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  const going = goingVoters(view);
  const staying = voters.filter((each) => !going.includes(each));
  const steadyFor = going.some((each) => each.isLeaving) ? 0 : STEADY_AFTER;
  const successors = withRole(view, "learner").filter((each) => maySucceed(view, each));
  // In an overload, a learner may never apply as fast as the leader. But the log is enough for voting.
  const isUrgent = going.some((each) => Math.max(each.leavingFor, each.silence / 2) >= DEAD_AFTER);
  const isReady: Test = (each) => hasKeptUp(each, steadyFor) || (isUrgent && each.hasLog);
  const promoted = fillUp(view, staying, successors, isReady, youngerIn(view));
  const removed = going.slice(0, Math.max(0, voters.length + promoted.length - view.voters));
  const why = going.length === 0 ? `there are fewer than ${view.voters} voters` : describe(going);
  return changeOfVoters(view, why, { promoted, removed });
}

/**
 * Gives all votes to the instances that stay, if a majority of the voters is leaving and will lose its disks. They may be too few to serve
 * clients (`availability.ts`), but they can add the next instances. With persistent disks, this would make a restart depend on one particular
 * disk.
 */
function shrink(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  const waited = Math.max(...voters.map((each) => (each.isEphemeral ? each.leavingFor : 0)));
  if (waited < SHRINK_AFTER || keepsMajority(view)) return undefined;
  const fit = view.instances.filter(
    (each) => isHere(each) && each.hasLog && each.health !== "broken",
  );
  // Waits if a successor has only just caught up, because more will probably follow soon.
  const isSettled: Test = (each) =>
    hasKeptUp(each, STEADY_AFTER) || each.uptime >= waited + DEAD_AFTER;
  if (!fit.some(isSettled)) return undefined;
  const nextVoters = fit.toSorted((a, b) => b.uptime - a.uptime).slice(0, view.voters);
  const removed = goingVoters(view);
  const promoted = nextVoters.filter((each) => !voters.includes(each));
  const demoted = voters.filter((each) => !removed.includes(each) && !nextVoters.includes(each));
  const why = `${describe(removed)}, and cannot wait any longer`;
  return changeOfVoters(view, why, { promoted, demoted, removed });
}

const isGone = (each: Instance): boolean => each.isLeaving || each.silence >= FORGOTTEN_AFTER;

/** Adds strangers as learners, and drops the learners that are gone. */
function admitAndDrop(view: View): PlanStep | undefined {
  const dropped = new Set(withRole(view, "learner").filter(isGone));
  const strangers = withRole(view, "stranger");
  let room = MAX_LISTED_MEMBERS - (view.instances.length - strangers.length) + dropped.size;
  const add = new Map<string, MembershipChange["add"][number]>();
  for (const stranger of strangers.filter(isStaying)) {
    // The old disk of this name may still run, or return.
    const old = namesakeOf(view, stranger);
    const mustWait = old === undefined ? room <= 0 : old.silence < DEAD_AFTER;
    if (mustWait || add.has(nameOf(stranger.id))) continue;
    if (old === undefined) room -= 1;
    else dropped.add(old);
    add.set(nameOf(stranger.id), { member: memberOf(stranger), learner: old?.role !== "voter" });
  }
  if (add.size + dropped.size === 0) return undefined;
  const change = { add: [...add.values()], remove: [...dropped].map(({ id }) => id) };
  return { type: "change", change, why: "instances have come or gone" };
}

/**
 * Makes an empty change, which only writes the current addresses to the log. Followers do not search while they have a leader. So
 * two followers that have moved would otherwise stay unconnected until they need each other's votes.
 */
function updateAddresses({ moved }: View): PlanStep | undefined {
  if (moved.length === 0) return undefined;
  return { type: "change", change: { add: [], remove: [] }, why: `${namesOf(moved)} moved` };
}

/** Demotes the voters that are not needed, as after a bootstrap. Waits until each voter has caught up or counts as unhealthy. */
function demoteSurplus(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  const areKnown = voters.every((each) => isHere(each) && (!isBehind(each) || isUnhealthy(each)));
  if (voters.length <= view.voters || !areKnown) return undefined;
  const others = voters.filter(({ id }) => id !== view.leader);
  const leader = voters.filter(({ id }) => id === view.leader);
  const kept = fillUp(view, leader, others, (each) => !isBehind(each), unprovenIn(view));
  if (leader.length + kept.length < view.voters) return undefined;
  const demoted = others.filter((each) => !kept.includes(each));
  return changeOfVoters(view, `${view.voters} voters are enough`, { demoted });
}

/**
 * Swaps one voter for a better learner. The goals are, in this order: healthy voters, one voter with the needed code, a majority of old
 * instances, and even zones. No swap undoes a goal with a higher rank, so the swaps cannot cycle.
 */
function improveVoters(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  const [isUnproven, isYounger] = [unprovenIn(view), youngerIn(view)];
  const isMuchYounger = youngerIn(view, SAME_RELEASE_WITHIN);
  const isNeeded: Test = ({ hasCode }) =>
    hasCode && !voters.some((each) => each.hasCode && isStaying(each));
  const isReady: Test = (each) => hasKeptUp(each, isNeeded(each) ? 0 : STEADY_AFTER);
  const learners = withRole(view, "learner").filter(
    (each) => isHere(each) && isReady(each) && hasRoom(each) && !each.wasUnhealthy,
  );
  const reasonFor = (voter: Instance, learner: Instance): string | undefined => {
    if (isUnhealthy(voter)) return describe([voter]);
    const others = voters.filter((each) => each !== voter);
    if (learner.isHeld || !others.every(isWorking)) return undefined;
    if (isNeeded(learner)) return "no voter has the code that the leader needs";
    const takesCode = voter.hasCode && ![...others, learner].some((each) => each.hasCode);
    if (takesCode || !isWorking(voter)) return undefined;
    for (const isNew of [isUnproven, isMuchYounger])
      if (isNew(voter) && !isNew(learner) && isMajority(view, voters, isNew))
        return "most voters are much younger than other instances";
    const isCrowded = countIn(voters, voter) > countIn(voters, learner) + 1;
    return isCrowded && voter.id !== view.leader && byHealth(learner, voter) <= 0
      ? `the zone ${JSON.stringify(voter.zone)} has too many voters`
      : undefined;
  };
  const worstFirst = (a: Instance, b: Instance): number =>
    b.unhealthyFor - a.unhealthyFor ||
    countIn(voters, b) - countIn(voters, a) ||
    a.uptime - b.uptime;
  for (const voter of voters.toSorted(worstFirst)) {
    const others = voters.filter((each) => each !== voter);
    for (const learner of bestFirst(learners, others)) {
      const isRisky = [isUnproven, isYounger].some(
        (isNew) =>
          isNew(learner) &&
          !(isUnhealthy(voter) && isNew(voter)) &&
          isMajority(view, [...others, learner], isNew),
      );
      const why = reasonFor(voter, learner);
      if (why !== undefined && !isRisky)
        return changeOfVoters(view, why, { promoted: [learner], demoted: [voter] });
    }
  }
  return undefined;
}

function waitFor(view: View): PlanStep {
  const voters = withRole(view, "voter");
  const missing = voters.filter((each) => !isStaying(each) || isUnhealthy(each));
  if (missing.length === 0 && voters.length >= view.voters) return { type: "wait", why: undefined };
  const problem = missing.length > 0 ? describe(missing) : `${view.voters} voters are needed`;
  const learners = withRole(view, "learner").filter(isStaying);
  const healthy = learners.filter(hasRoom);
  const when = missing.some(isStaying) ? "after running well for a while" : "soon";
  let remedy = "start another instance";
  if (healthy.length > 0) remedy = `${namesOf(healthy)} can take over ${when}`;
  else if (learners.length > 0)
    remedy += `, because ${namesOf(learners)} is stalled, in quarantine or short of space`;
  return { type: "wait", why: `${problem}: ${remedy}` };
}

/** Returns the change, unless it changes nothing or too few of its voters respond. */
function changeOfVoters(
  view: View,
  why: string,
  parts: Partial<Record<"promoted" | "demoted" | "removed", readonly Instance[]>>,
): PlanStep | undefined {
  const { promoted = [], demoted = [], removed = [] } = parts;
  const kept = withRole(view, "voter").filter((each) => ![...demoted, ...removed].includes(each));
  const next = [...kept, ...promoted];
  const responding = next.filter(({ silence }) => silence < ABSENT_AFTER);
  const isEmpty = promoted.length + demoted.length + removed.length === 0;
  if (isEmpty || responding.length < majority(next.length)) return undefined;
  const add = [...promoted, ...demoted].map((each) => ({
    member: memberOf(each),
    learner: demoted.includes(each),
  }));
  return { type: "change", change: { add, remove: removed.map(({ id }) => id) }, why };
}

/** Returns the voters to replace. Those that have been unreachable for longest come first, because the others still count. */
function goingVoters(view: View): readonly Instance[] {
  return withRole(view, "voter")
    .filter((each) => each.isLeaving || each.silence >= DEAD_AFTER)
    .toSorted((a, b) => b.silence - a.silence);
}

/** Whether the voters that stay and store entries are a majority. */
function keepsMajority(view: View): boolean {
  const voters = withRole(view, "voter");
  const staying = voters.filter((each) => isStaying(each) && (each.hasLog || !isUnhealthy(each)));
  return staying.length >= majority(voters.length);
}

/** Whether an instance can replace a dead or leaving voter once it has caught up. */
function maySucceed(view: View, each: Instance): boolean {
  if (each.role === "voter" || !isHere(each)) return false;
  if (each.health !== "full") return hasRoom(each);
  // A full voter makes the cluster refuse new data. That is still better than losing the majority.
  return !keepsMajority(view) || withRole(view, "voter").some(({ health }) => health === "full");
}

type Test = (each: Instance) => boolean;

/**
 * Chooses the missing voters next to `voters`, so that the instances that pass `isNew` get no majority. Among the remaining candidates,
 * it chooses a held or unhealthy one only if there are no others.
 */
function fillUp(
  view: View,
  voters: readonly Instance[],
  candidates: readonly Instance[],
  isReady: Test,
  isNew: Test,
): readonly Instance[] {
  const allowed = candidates.filter(
    (each) => !isNew(each) || !isMajority(view, [...voters, each], isNew),
  );
  const fit = allowed.filter((each) => !each.isHeld && !(isBehind(each) && isUnhealthy(each)));
  const ranked = bestFirst(fit.length > 0 ? fit : allowed, voters);
  const best = ranked.find(isReady);
  if (voters.length >= view.voters || best === undefined) return [];
  const rest = candidates.filter((each) => each !== best);
  return [best, ...fillUp(view, [...voters, best], rest, isReady, isNew)];
}

/** Sorts the candidates for a vote next to `voters`: the healthiest, from the emptiest zone, and then the oldest. */
function bestFirst(candidates: readonly Instance[], voters: readonly Instance[]): Instance[] {
  return candidates.toSorted(
    (a, b) => byHealth(a, b) || countIn(voters, a) - countIn(voters, b) || b.uptime - a.uptime,
  );
}

function byHealth(a: Instance, b: Instance): number {
  return HEALTH.indexOf(a.health) - HEALTH.indexOf(b.health);
}

/** Returns a test for the instances that may have a later version than the oldest ones. `margin` is for those that are not proven. */
function youngerIn(view: View, margin = SAME_AGE_WITHIN): Test {
  const age = ageOfMajority(view, (voter) => !isUnhealthy(voter));
  return ({ uptime }) =>
    uptime < Math.min(TRUSTED_AFTER, age - (uptime < PROVEN_AFTER ? margin : SAME_RELEASE_WITHIN));
}

/** Returns a test for the instances that are not proven. In a young cluster, half of `ageOfMajority` is enough. */
function unprovenIn(view: View): Test {
  const age = ageOfMajority(view, () => true);
  return ({ uptime }) => uptime < Math.min(PROVEN_AFTER, (age - DEAD_AFTER) / 2);
}

/**
 * Returns the age that enough instances for a majority have reached, or 0. With three voters, that is the age of the second oldest one.
 * A voter counts only if it passes `test`.
 */
function ageOfMajority(view: View, test: Test): number {
  const going = goingVoters(view);
  const voters = withRole(view, "voter").filter((each) => !going.includes(each) && test(each));
  // Also counts a learner that is briefly behind or has not reported its age yet, so that the plan waits for it.
  const learners = withRole(view, "learner").filter(
    (each) =>
      isStaying(each) &&
      hasRoom(each) &&
      !isUnhealthy(each) &&
      (isHere(each) || !hasKeptUp(each, STEADY_AFTER)),
  );
  const ages = [...voters, ...learners].map(({ uptime }) => uptime).toSorted((a, b) => b - a);
  return ages[majority(view.voters) - 1] ?? 0;
}

function isMajority(view: View, voters: readonly Instance[], test: Test): boolean {
  return voters.filter(test).length >= majority(view.voters);
}

/** Returns the number of voters in the zone of an instance. */
function countIn(voters: readonly Instance[], { zone }: Instance): number {
  return voters.filter((each) => each.zone === zone).length;
}

function isStaying({ isLeaving, silence }: Instance): boolean {
  return !isLeaving && silence < ABSENT_AFTER;
}

/** Whether an instance stays, and has said so to this leader. */
const isHere: Test = (each) => isStaying(each) && each.zone !== undefined;
const isUnhealthy: Test = ({ unhealthyFor }) => unhealthyFor >= DEAD_AFTER;
const isBroken: Test = ({ health }) => health === "broken";
const isBehind: Test = ({ current }) => current === undefined;
const isWorking: Test = (each) => isHere(each) && !isBehind(each);
const hasRoom: Test = ({ health }) => health === "ok" || health === "low";

function hasKeptUp({ current = -1 }: Instance, time: number): boolean {
  return current >= time;
}

/** Returns the member that has the name of a stranger, but another disk. */
function namesakeOf({ instances }: View, { id, role }: Instance): Instance | undefined {
  if (role !== "stranger") return undefined;
  return instances.find((each) => each.role !== "stranger" && nameOf(each.id) === nameOf(id));
}

function withRole({ instances }: View, role: Instance["role"]): readonly Instance[] {
  return instances.filter((each) => each.role === role);
}

function memberOf({ id, address }: Instance): Member {
  return { id, address };
}

function describe(voters: readonly Instance[]): string {
  return `the voter ${voters.map((each) => `${nameOf(each.id)} ${problemOf(each)}`).join(", and ")}`;
}

function problemOf(voter: Instance): string {
  if (!isStaying(voter)) return voter.isLeaving ? "is leaving" : "is unreachable";
  if (voter.health === "full") return "has a full disk";
  return isBehind(voter) ? "does not keep up" : "lacks an intact state";
}

function namesOf(instances: readonly Member[]): string {
  return instances.map(({ id }) => nameOf(id)).join(", ");
}
