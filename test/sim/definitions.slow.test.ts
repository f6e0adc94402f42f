/** The profiles `definitions` and `mistakes`. */

import { expect, test, vi } from "vitest";
import { generate } from "../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../sim/simulator/profiles/run.ts";
import { windowOf } from "../../sim/simulator/schedule/schedule-edits.ts";
import { MistakesApplication } from "../../sim/simulator/raft/mistakes.ts";
import { runApplication } from "../../sim/simulator/cluster/run.ts";
import { STATES_OF_RUNS } from "../../sim/simulator/engine/recorder.ts";
import type { Schedule } from "../../sim/simulator/schedule/schedule.ts";

test("seeds with exceptions, parts and a switch violate no property", async () => {
  const seen = new Set<string | undefined>();

  for (const seed of [6, 7, 8, 11, 12]) {
    const schedule = generate(seed, { profile: "definitions", durationMs: 8000 });
    const { violation, history, counts } = await runProfile(schedule);
    expect(violation, `seed ${seed}`).toBeUndefined();
    for (const { error } of history) seen.add(error);
    for (const state of STATES_OF_RUNS) if (counts.states[state] > 0) seen.add(state);
  }

  expect([...seen]).toEqual(
    expect.arrayContaining(["RAFT_APPLY_FAILED", "RAFT_VERSION_MISMATCH", ...STATES_OF_RUNS]),
  );
});

test("seeds with changed code keep what was acknowledged, without any excuse", async () => {
  const ends = new Set<string | undefined>();

  // These seeds have all four mistakes.
  for (const seed of [1, 2, 4, 5, 13, 16]) {
    const schedule = generate(seed, { profile: "mistakes", durationMs: 10_000 });
    const { violation, history, counts } = await runProfile(schedule);
    expect(violation, `seed ${seed}`).toBeUndefined();
    expect(counts.excuses, `seed ${seed}`).toEqual({});
    for (const { error, answer } of history) ends.add(error ?? answer);
  }

  for (const text of ["RAFT_APPLY_FAILED", "refuses with NOT_ALLOWED", '"amount":2'])
    expect([...ends].join()).toContain(text);
});

const deploymentsOf = async (schedule: Schedule) => {
  const application = new MistakesApplication(schedule);
  const deploy = vi.spyOn(application.codes, "set");
  await runApplication(application, schedule, {});
  return deploy.mock.calls;
};

test("a shorter run of mistakes with another seed begins with the same deployments", async () => {
  const drawn = { ...generate(1, { profile: "mistakes" }), operations: [], liveness: false };
  const all = await deploymentsOf(drawn);

  const first = await deploymentsOf({ ...windowOf(drawn, 0, drawn.durationMs / 2), seed: 2 });

  expect(first).toEqual(all.slice(0, Math.max(1, first.length)));
  expect(first.length).toBeLessThan(all.length);
});
