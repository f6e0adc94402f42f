/**
 * The plan of a leader whose cluster finds its instances by itself: a pure function from what the leader sees to its next change of the
 * members. Safety never depends on it, because each change needs the old majority (section 6).
 *
 * Removing a dead voter and adding another one later would be simpler, but the cluster would be smaller in between, and could shrink until
 * one failure ends it. So a voter is only ever swapped, and keeps its place while it has no successor.
 *
 * All times are in election timeouts, which are half a second by default.
 */

import { MAX_LISTED_MEMBERS, nameOf } from "../../core/founding.ts";
import { majority } from "../../core/quorum.ts";
import type { Member, MembershipChange, NodeId } from "../../core/types.ts";
import type { LeavingAdvice } from "../../interfaces/transport.ts";

/** An instance that has been silent for this long gets no new task, and a change that gives it a vote is cancelled. */
export const ABSENT_AFTER = 4;

/** A voter that has been silent for this long is replaced. A restart or a pause is usually shorter. */
export const DEAD_AFTER = 20;

/** A learner that has been silent for this long is dropped. */
const FORGOTTEN_AFTER = 120;

/** A learner must have kept up for this long before it gets a vote, unless a voter is leaving. */
const STEADY_AFTER = 6;

/** A member, or a stranger that asks to become one. */
export interface Instance extends Member {
  readonly role: "voter" | "learner" | "stranger";
  /** `""` if it has no zone, and `undefined` if it has not told this leader. */
  readonly zone: string | undefined;
  /** The age of its process. */
  readonly uptime: number;
  readonly isLeaving: boolean;
  /** The time since its last response, or since the election of this leader if there was none. */
  readonly silence: number;
  /** For how long it has had all that was committed a moment earlier. `undefined` if it is behind. */
  readonly current: number | undefined;
  /** Whether it stores entries, has an intact state, and has room on its disk. */
  readonly isHealthy: boolean;
  /** Whether it has the code that the cluster needs. */
  readonly hasCode: boolean;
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

/** `why` is a text for operators. A plan that has nothing to wait for has none. */
export type PlanStep =
  | { readonly type: "change"; readonly change: MembershipChange; readonly why: string }
  | { readonly type: "cancel"; readonly why: string }
  | { readonly type: "wait"; readonly why: string | undefined };

export function planOf(view: View): PlanStep {
  if (view.change === undefined)
    return (
      replaceVoters(view) ??
      admitAndDrop(view) ??
      balance(view) ??
      updateAddresses(view) ??
      waitFor(view)
    );
  const { promoted, isStuck } = view.change;
  const lost = view.instances.filter(
    (each) => promoted.includes(each.id) && (each.silence >= ABSENT_AFTER || !each.isHealthy),
  );
  if (lost.length > 0) return { type: "cancel", why: `${namesOf(lost)} cannot take over a vote` };
  if (isStuck) return { type: "cancel", why: "too few of the new voters respond" };
  return { type: "wait", why: undefined };
}

/** Says whether an instance that is leaving should stop now. */
export function adviceFor(view: View, id: NodeId): LeavingAdvice {
  const { instances, change } = view;
  const { role = "stranger" } = instances.find((each) => each.id === id) ?? {};
  // A learner may be getting a vote just now, and is dropped soon.
  if (role !== "voter") return role === "learner" || change !== undefined ? "wait" : "stop";
  const voters = withRole(view, "voter");
  const isInSight = (each: Instance): boolean =>
    each.role !== "voter" &&
    each.zone !== undefined &&
    isStaying(each) &&
    each.isHealthy &&
    !namesakeOf(view, each);
  if (change !== undefined || instances.some(isInSight)) return "wait";
  // A voter that has not reported to this leader may be leaving, too.
  const staying = voters.filter((each) => isStaying(each) && each.zone !== undefined);
  if (staying.length >= view.voters) return "wait";
  return staying.length >= majority(voters.length) ? "stop" : "linger";
}

/** Swaps the voters that are dead or leaving for learners, and fills up the voters. */
function replaceVoters(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  const going = goingVoters(view);
  const staying = voters.filter((each) => !going.includes(each));
  const successors = successorsOf(view, going.some((each) => each.isLeaving) ? 0 : STEADY_AFTER);
  const promoted = choose(view.voters - staying.length, successors, staying);
  const removed = going.slice(0, Math.max(0, voters.length + promoted.length - view.voters));
  const why = going.length === 0 ? `there are fewer than ${view.voters} voters` : describe(going);
  return changeOfVoters(view, why, { promoted, removed });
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

/** Demotes surplus voters, or makes one swap that spreads the voters better over the zones. Only if all voters are there. */
function balance(view: View): PlanStep | undefined {
  const voters = withRole(view, "voter");
  if (!voters.every((each) => isStaying(each) && each.zone !== undefined)) return undefined;
  const others = voters.filter(({ id }) => id !== view.leader);
  const leader = voters.filter(({ id }) => id === view.leader);
  if (voters.length > view.voters) {
    const fit = others.filter((each) => each.isHealthy && each.current !== undefined);
    const kept = choose(view.voters - leader.length, fit, leader);
    const demoted = others.filter((each) => !kept.includes(each));
    const isEnough = leader.length + kept.length === view.voters;
    return isEnough
      ? changeOfVoters(view, `${view.voters} voters are enough`, { demoted })
      : undefined;
  }
  const promoted = choose(1, successorsOf(view, STEADY_AFTER), voters);
  const [crowded] = others.toSorted((a, b) => countIn(voters, b) - countIn(voters, a));
  if (crowded === undefined || promoted[0] === undefined) return undefined;
  if (countIn(voters, crowded) <= countIn(voters, promoted[0]) + 1) return undefined;
  const why = `the zone ${JSON.stringify(crowded.zone)} has too many voters`;
  return changeOfVoters(view, why, { promoted, demoted: [crowded] });
}

function waitFor(view: View): PlanStep {
  const voters = withRole(view, "voter");
  const missing = voters.filter((each) => !isStaying(each));
  if (missing.length === 0 && voters.length >= view.voters) return { type: "wait", why: undefined };
  const problem = missing.length > 0 ? describe(missing) : `${view.voters} voters are needed`;
  const learners = withRole(view, "learner").filter(isStaying);
  const healthy = learners.filter((each) => each.isHealthy);
  let remedy = "start another instance";
  if (healthy.length > 0) remedy = `${namesOf(healthy)} can take over soon`;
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

/** Returns the voters to replace. Those that have been silent for longest come first, because the others still count. */
function goingVoters(view: View): readonly Instance[] {
  return withRole(view, "voter")
    .filter((each) => each.isLeaving || each.silence >= DEAD_AFTER)
    .toSorted((a, b) => b.silence - a.silence);
}

/** Returns the learners that can take over a vote. A learner without the right code counts only if no learner has it. */
function successorsOf(view: View, steadyFor: number): readonly Instance[] {
  const learners = withRole(view, "learner").filter((each) => isStaying(each) && each.isHealthy);
  const withCode = learners.filter((each) => each.hasCode);
  return (withCode.length > 0 ? withCode : learners).filter(
    ({ current, zone }) => zone !== undefined && current !== undefined && current >= steadyFor,
  );
}

/** Chooses up to `count` voters next to `voters`: from the emptiest zone, and then the youngest process, which a deployment stops last. */
function choose(
  count: number,
  candidates: readonly Instance[],
  voters: readonly Instance[],
): readonly Instance[] {
  const [best, ...rest] = candidates.toSorted(
    (a, b) => countIn(voters, a) - countIn(voters, b) || a.uptime - b.uptime,
  );
  if (count <= 0 || best === undefined) return [];
  return [best, ...choose(count - 1, rest, [...voters, best])];
}

/** Returns the number of voters in the zone of an instance. */
function countIn(voters: readonly Instance[], { zone }: Instance): number {
  return voters.filter((each) => each.zone === zone).length;
}

function isStaying({ isLeaving, silence }: Instance): boolean {
  return !isLeaving && silence < ABSENT_AFTER;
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
  const each = voters.map((one) => `${nameOf(one.id)} is ${one.isLeaving ? "leaving" : "silent"}`);
  return `the voter ${each.join(", and ")}`;
}

function namesOf(instances: readonly Member[]): string {
  return instances.map(({ id }) => nameOf(id)).join(", ");
}
