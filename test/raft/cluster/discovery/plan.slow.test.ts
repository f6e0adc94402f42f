/** Properties of the leader's plan (rules 131, 132, 135 and 137), for any view. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { MembershipChange } from "../../../../src/core/types.ts";
import {
  ABSENT_AFTER,
  adviceFor,
  DEAD_AFTER,
  planOf,
} from "../../../../src/raft/cluster/discovery/voter-plan.ts";
import type { Instance, View } from "../../../../src/raft/cluster/discovery/voter-plan.ts";

const SETTINGS = { numRuns: 500 };
const mostly = fc.constantFrom(true, true, true, false);

const anyInstance = fc.record({
  role: fc.constantFrom("voter", "voter", "learner", "learner", "stranger"),
  zone: fc.constantFrom("x", "x", "y", "z", undefined),
  uptime: fc.constantFrom(1, 30, 100, 2000, 50_000),
  isLeaving: mostly.map((stays) => !stays),
  silence: fc.constantFrom(0, 0, 0, 0, ABSENT_AFTER, DEAD_AFTER, 1000),
  current: fc.constantFrom(100, 100, 0, undefined),
  leavingFor: fc.constant(0),
  isEphemeral: fc.constant(false),
  health: fc.constantFrom("ok", "ok", "ok", "ok", "low", "full", "broken"),
  unhealthyFor: fc.constantFrom(0, DEAD_AFTER),
  wasUnhealthy: mostly.map((wasHealthy) => !wasHealthy),
  hasCode: mostly,
  isHeld: mostly.map((passes) => !passes),
});

const anyView = fc
  .tuple(fc.constantFrom(3, 5), anyInstance, fc.array(anyInstance, { maxLength: 11, size: "max" }))
  .map(([voters, first, others]): View => {
    const leader = { ...first, role: "voter", zone: "x", silence: 0 } as const;
    const instances = [leader, ...others].map((each, at) => ({
      ...each,
      unhealthyFor:
        each.current === undefined || /full|broken/.test(each.health) ? each.unhealthyFor : 0,
      hasLog: each.current !== undefined,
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

test("a change keeps the number of voters, and gives votes only to learners that are fit", async () => {
  const property = fc.property(anyView, (view) => {
    const step = planOf(view);
    if (step.type !== "change") return;
    const [old, next] = [votersOf(view), votersOf(after(view, step.change))];
    expect(next.length).toBeGreaterThanOrEqual(Math.min(old.length, view.voters));
    for (const each of next.filter(({ id }) => !old.some((voter) => voter.id === id))) {
      expect(each).toMatchObject({ isLeaving: false, silence: 0 });
      expect(each.health).not.toBe("broken");
      expect(each.current).toBeDefined();
    }
    for (const { isLeaving, silence } of old.filter(({ id }) => step.change.remove.includes(id)))
      expect(isLeaving || silence >= DEAD_AFTER).toBe(true);
  });
  await fc.assert(property, SETTINGS);
});

test("the changes end if nothing else happens", async () => {
  const property = fc.property(anyView, (first) => {
    let view = first;
    for (let changes = 0, step = planOf(view); step.type === "change"; step = planOf(view)) {
      expect((changes += 1)).toBeLessThan(10);
      view = after(view, step.change);
    }
  });
  await fc.assert(property, SETTINGS);
});

test("a voter may stop without a successor only if a majority stays", async () => {
  const property = fc.property(anyView, (view) => {
    const voters = votersOf(view);
    const staying = voters.filter(({ isLeaving, silence }) => !isLeaving && silence === 0);
    const mayStop = voters.some(({ id, isLeaving }) => isLeaving && adviceFor(view, id) === "stop");
    expect(!mayStop || 2 * staying.length > voters.length).toBe(true);
  });
  await fc.assert(property, SETTINGS);
});

/** In the end, each instance has caught up and reported, or is dead. */
const ready = (each: Instance): Instance => ({
  ...each,
  current: 100,
  hasLog: true,
  unhealthyFor: /full|broken/.test(each.health) ? DEAD_AFTER : 0,
  zone: each.zone ?? "x",
  silence: each.silence && 1000,
});

test("a member is told to wait without a limit only if the plan can drop it in the end", async () => {
  const property = fc.property(anyView, (first) => {
    let view: View = { ...first, instances: first.instances.map(ready) };
    const voters = votersOf(view);
    fc.pre(2 * voters.filter(({ silence }) => silence === 0).length > voters.length);
    for (let step = planOf(view); step.type === "change"; step = planOf(view))
      view = after(view, step.change);
    const leaving = view.instances.filter(({ isLeaving, silence }) => isLeaving && silence === 0);
    expect(leaving.filter(({ id }) => adviceFor(view, id) === "wait")).toEqual([]);
  });
  await fc.assert(property, SETTINGS);
});

const [MINUTE, HOUR] = [120, 7200];

/** Returns a view in which the first three instances vote. */
function viewWith(...given: readonly Partial<Instance>[]): View {
  const healthy = {
    health: "ok",
    current: 100,
    silence: 0,
    unhealthyFor: 0,
    wasUnhealthy: false,
    isHeld: false,
  } as const;
  const usual = { zone: "x", uptime: 24 * HOUR, hasCode: true, hasLog: true, isEphemeral: false };
  const instances = given.map((each, at): Instance => {
    const place = {
      id: `${at}/1`,
      address: `n${at}:1`,
      role: at < 3 ? "voter" : "learner",
    } as const;
    return { ...place, ...healthy, ...usual, isLeaving: false, leavingFor: 0, ...each };
  });
  return { leader: "0/1", voters: 3, instances, moved: [], change: undefined };
}

/** Returns the numbers of the voters in the end. */
function votersAmong(...given: readonly Partial<Instance>[]): string {
  let view = viewWith(...given);
  for (let step = planOf(view); step.type === "change"; step = planOf(view))
    view = after(view, step.change);
  return votersOf(view)
    .map(({ id }) => id[0])
    .join("");
}

const inNewZones = (uptime: number) => ["y", "z"].map((zone) => ({ zone, uptime }));

test.each([MINUTE, HOUR, 23 * HOUR])(
  "a later release gets no majority for its zones at the age %i",
  (uptime) => {
    const [y = {}, z = {}] = inNewZones(uptime);
    expect(votersAmong({}, {}, {}, y, z)).toBe("023");
    expect(votersAmong({}, { silence: DEAD_AFTER }, y, z, { hasCode: false })).toBe("024");
  },
);

test("a release that must lead gets one vote, and keeps it", () => {
  const [old, canary] = [{ hasCode: false }, { uptime: 10 }];
  expect(votersAmong(old, old, old, canary, canary, { ...old, zone: "y" })).toMatch(/^[012]35$/);
});

test("a learner that has just caught up gets a vote for its code, but not for its zone", () => {
  const [old, fresh] = [{ hasCode: false }, { current: 0, zone: "y" }];
  expect(votersAmong(old, old, old, fresh)).toContain("3");
  expect(votersAmong({}, {}, {}, fresh)).toBe("012");
});

test("a held instance gets a vote only if no other one can take it", () => {
  const [dead, held] = [{ silence: DEAD_AFTER }, { isHeld: true, zone: "y" }];
  expect(votersAmong({}, {}, dead, held, {})).toBe("014");
  expect(votersAmong({}, {}, dead, held)).toBe("013");
});

test("proven instances of about the same age are spread over the zones", () => {
  expect(votersAmong({}, {}, {}, ...inNewZones(24 * HOUR - MINUTE))).toBe("034");
});

test("the zones count more than the age after four days", () => {
  const old = { uptime: 1000 * HOUR };
  expect(votersAmong(old, old, old, ...inNewZones(97 * HOUR))).toBe("034");
});

test("an old instance that returns takes the majority from a later release", () => {
  expect(votersAmong({}, ...inNewZones(HOUR), {})).toBe("023");
});

test("a voter waits without a limit for a successor that is still copying the log", () => {
  const copying = { current: undefined, hasLog: false, unhealthyFor: HOUR };
  const view = viewWith({}, {}, { isLeaving: true, leavingFor: HOUR }, copying);
  expect([planOf(view).type, adviceFor(view, "2/1")]).toEqual(["wait", "wait"]);
});

test("young successors are better than a single voter", () => {
  const leaving = { isLeaving: true, leavingFor: 10, isEphemeral: true };
  const [young, behind] = [{ uptime: MINUTE }, { current: undefined, hasLog: false }];
  expect(votersAmong(young, leaving, leaving, young, young, behind, behind)).toBe("034");
});

test("a leaving voter waits for an old learner that is behind, unless that is unhealthy", () => {
  const others = [{}, { isLeaving: true }, ...inNewZones(MINUTE)];
  expect(votersAmong(...others, { current: undefined })).toBe("012");
  expect(votersAmong(...others, { current: undefined, unhealthyFor: DEAD_AFTER })).toBe("023");
});

test.each(["full", "broken"] as const)(
  "a %s voter is not swapped if unproven instances would get the majority",
  (health) => {
    const old = [{}, { health, unhealthyFor: DEAD_AFTER }];
    expect(votersAmong(...old, ...inNewZones(MINUTE))).toBe("012");
    expect(votersAmong(...old, ...inNewZones(HOUR))).toBe("023");
  },
);

test("a learner that stores all entries, but applies them late, replaces a voter in the end", () => {
  const slow = { current: undefined, unhealthyFor: DEAD_AFTER };
  expect(votersAmong({}, {}, { silence: DEAD_AFTER }, slow)).toBe("012");
  expect(votersAmong({}, {}, { silence: 2 * DEAD_AFTER }, slow)).toBe("013");
  expect(votersAmong({}, {}, { isLeaving: true, leavingFor: DEAD_AFTER }, slow)).toBe("013");
});

test("a leaving voter waits if no voter that stays has an intact state (rule 148)", () => {
  const [leaving, broken] = [{ isLeaving: true }, { health: "broken" }] as const;
  expect(adviceFor(viewWith(leaving, broken, {}), "0/1")).toBe("stop");
  expect(adviceFor(viewWith(leaving, broken, broken), "0/1")).toBe("linger");
});
