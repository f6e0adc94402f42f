/** Properties of the leader's plan (rules 131 and 132), for any view. */

import fc from "fast-check";
import { expect, test } from "vitest";
import type { MembershipChange } from "../../../../src/raft/core/types.ts";
import {
  ABSENT_AFTER,
  adviceFor,
  DEAD_AFTER,
  planOf,
} from "../../../../src/raft/node/members/plan.ts";
import type { Instance, View } from "../../../../src/raft/node/members/plan.ts";

const SETTINGS = { numRuns: 500 };
const mostly = fc.constantFrom(true, true, true, false);

const anyInstance = fc.record({
  role: fc.constantFrom("voter", "voter", "learner", "learner", "stranger"),
  zone: fc.constantFrom("x", "x", "y", "z", undefined),
  uptime: fc.nat(100),
  isLeaving: mostly.map((stays) => !stays),
  silence: fc.constantFrom(0, 0, 0, 0, ABSENT_AFTER, DEAD_AFTER, 1000),
  current: fc.constantFrom(100, 100, 0, undefined),
  isHealthy: mostly,
  hasCode: mostly,
});

const anyView = fc
  .tuple(fc.constantFrom(3, 5), anyInstance, fc.array(anyInstance, { maxLength: 11, size: "max" }))
  .map(([voters, first, others]): View => {
    const leader = { ...first, role: "voter", zone: "x", silence: 0 } as const;
    const instances = [leader, ...others].map((each, at) => ({
      ...each,
      id: `n${at}/1`,
      address: `n${at}:1`,
    }));
    return { leader: "n0/1", voters, instances, moved: [], change: undefined };
  });

function after(view: View, { add, remove }: MembershipChange): View {
  const changed = (each: Instance): Instance => {
    const added = add.find(({ member }) => member.id === each.id);
    return added === undefined ? each : { ...each, role: added.learner ? "learner" : "voter" };
  };
  const instances = view.instances.filter(({ id }) => !remove.includes(id)).map(changed);
  return { ...view, instances };
}

const votersOf = ({ instances }: View) => instances.filter(({ role }) => role === "voter");

test("a change keeps the number of voters, and gives votes only to learners that are fit", () => {
  const property = fc.property(anyView, (view) => {
    const step = planOf(view);
    if (step.type !== "change") return;
    const [old, next] = [votersOf(view), votersOf(after(view, step.change))];
    expect(next.length).toBeGreaterThanOrEqual(Math.min(old.length, view.voters));
    for (const each of next.filter(({ id }) => !old.some((voter) => voter.id === id))) {
      expect(each).toMatchObject({ isLeaving: false, silence: 0, isHealthy: true });
      expect(each.current).toBeDefined();
    }
    for (const { isLeaving, silence } of old.filter(({ id }) => step.change.remove.includes(id)))
      expect(isLeaving || silence >= DEAD_AFTER).toBe(true);
  });
  fc.assert(property, SETTINGS);
});

test("the changes end if nothing else happens", () => {
  const property = fc.property(anyView, (first) => {
    let view = first;
    for (let changes = 0, step = planOf(view); step.type === "change"; step = planOf(view)) {
      expect((changes += 1)).toBeLessThan(10);
      view = after(view, step.change);
    }
  });
  fc.assert(property, SETTINGS);
});

test("a voter may stop without a successor only if a majority stays", () => {
  const property = fc.property(anyView, (view) => {
    const voters = votersOf(view);
    const staying = voters.filter(({ isLeaving, silence }) => !isLeaving && silence === 0);
    const mayStop = voters.some(({ id, isLeaving }) => isLeaving && adviceFor(view, id) === "stop");
    expect(!mayStop || 2 * staying.length > voters.length).toBe(true);
  });
  fc.assert(property, SETTINGS);
});

/** In the end, each instance has caught up and reported, or is dead. */
const ready = (each: Instance): Instance => ({
  ...each,
  current: 100,
  zone: each.zone ?? "x",
  silence: each.silence && 1000,
});

test("a member is told to wait without a limit only if the plan can drop it in the end", () => {
  const property = fc.property(anyView, (first) => {
    let view: View = { ...first, instances: first.instances.map(ready) };
    const voters = votersOf(view);
    fc.pre(2 * voters.filter(({ silence }) => silence === 0).length > voters.length);
    for (let step = planOf(view); step.type === "change"; step = planOf(view))
      view = after(view, step.change);
    const leaving = view.instances.filter(({ isLeaving, silence }) => isLeaving && silence === 0);
    expect(leaving.filter(({ id }) => adviceFor(view, id) === "wait")).toEqual([]);
  });
  fc.assert(property, SETTINGS);
});
