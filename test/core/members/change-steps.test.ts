/** The configurations of a change, for all pairs of up to five voters, compared with a naive definition of quorums. */

import { expect, test } from "vitest";
import { canDisagree } from "../../../sim/simulator/safety/configuration.ts";
import { isQuorum } from "../../../sim/simulator/safety/ghost.ts";
import { nextConfiguration } from "../../../src/core/membership.ts";
import type { Configuration } from "../../../src/core/types.ts";
import { changeOf, shapeOf } from "../support/change.ts";
import { configuration } from "../support/world.ts";

const IDS = "abcde";
const SETS = Array.from({ length: 2 ** IDS.length }, (_, set) => subset(IDS, set));
const PAIRS = SETS.flatMap((before) => SETS.map((after) => [before, after] as const)).filter(
  ([before, after]) => before !== "" && after !== "",
);

function subset(ids: string, set: number): string {
  return ids
    .split("")
    .filter((_, at) => ((set >> at) & 1) === 1)
    .join("");
}

function without(ids: string, others: string): string {
  return ids
    .split("")
    .filter((id) => !others.includes(id))
    .join("");
}

/** Returns the first configuration of the change from one set of voters to another, and all that follow it. */
function stepsOf(before: string, after: string): readonly Configuration[] {
  const change = changeOf({ add: without(after, before), remove: without(before, after) });
  return upToTheEnd({ ...configuration(before), change: { ...change, state: "pending" } });
}

function upToTheEnd(first: Configuration): readonly Configuration[] {
  const next = nextConfiguration(first);
  return next === undefined ? [first] : [first, ...upToTheEnd(next)];
}

/** Returns the number of failures that a configuration survives, whichever servers fail. */
function failuresSurvivedBy(tested: Configuration): number {
  const fatal = SETS.filter((failed) => !isQuorum(tested, (id) => !failed.includes(id)));
  return Math.min(...fatal.map(({ length }) => length)) - 1;
}

test("rule 84: each step survives as many failures as the weaker of the old and the new configuration", () => {
  for (const [before, after] of PAIRS) {
    const weaker = Math.min(
      failuresSurvivedBy(configuration(before)),
      failuresSurvivedBy(configuration(after)),
    );
    for (const step of stepsOf(before, after))
      expect(failuresSurvivedBy(step), `${before} to ${after}`).toBeGreaterThanOrEqual(weaker);
  }
});

test("rule 39: a change has one joint configuration if the voters differ, and ends with the new voters", () => {
  for (const [before, after] of PAIRS) {
    const joint = before === after ? [] : [`${after}|${before}`];
    expect(stepsOf(before, after).map(shapeOf)).toEqual([before, ...joint, after]);
  }
});

test("rule 39: two quorums of consecutive configurations have a server in common", () => {
  for (const [before, after] of PAIRS) {
    const steps = stepsOf(before, after);
    for (const [at, step] of steps.entries())
      expect(canDisagree(step, steps[at + 1] ?? step), `${before} to ${after}`).toBe(false);
  }
});

test("rule 85: a change that is cancelled at any step ends with the old voters", () => {
  for (const [before, after] of PAIRS) {
    for (const step of stepsOf(before, after)) {
      if (step.change?.state !== "pending") continue;
      const rest = upToTheEnd({ ...step, change: { ...step.change, state: "cancelled" } });
      expect(rest.map(shapeOf).at(-1)).toBe(before);
      for (const [at, each] of rest.entries())
        expect(canDisagree(each, rest[at + 1] ?? each)).toBe(false);
    }
  }
});

/** Returns the last configuration if the change is cancelled now. */
function cancelled({ change, ...step }: Configuration): Configuration | undefined {
  return change && upToTheEnd({ ...step, change: { ...change, state: "cancelled" } }).at(-1);
}

test("rule 87: a voter that loses its vote when a change is cancelled counts as removed, and others do not", () => {
  const [pending, joint] = stepsOf("ab", "bc");
  expect(pending && cancelled(pending)?.removed).toBeUndefined();
  expect(joint && cancelled(joint)?.removed).toEqual(["c"]);
});
