/** Tests of the platform: each of its actions is generated, has a description, and changes the cluster. */

import { expect, test } from "vitest";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { runProfile } from "../../../../sim/simulator/profiles/run.ts";
import { faultText } from "../../../../sim/simulator/report/fault-words.ts";
import type { PlatformAction } from "../../../../sim/simulator/schedule/action.ts";
import type { Fault } from "../../../../sim/simulator/schedule/schedule.ts";

const at = (atMs: number, action: PlatformAction): Fault => ({
  id: atMs,
  when: { type: "at", atMs },
  action,
});

const FAULTS: readonly Fault[] = [
  at(100, { type: "bootstrap", target: 0 }),
  at(1000, { type: "launch", count: 2 }),
  at(3000, { type: "close", target: "leader", count: 1 }),
  {
    id: 0,
    when: { type: "on", event: "adds-members", fromMs: 3000, untilMs: 4000, times: 1, delayMs: 0 },
    action: { type: "kill-successor" },
  },
  at(5000, { type: "second-cluster", forMs: 1500 }),
  at(7000, { type: "deploy", surge: 3, isHasty: false }),
  at(11_000, { type: "kill", target: "leader", count: 1, keepsName: false }),
];

test("the profile platform generates each action of a platform", () => {
  const schedules = Array.from({ length: 30 }, (_, seed) =>
    generate(seed, { profile: "platform" }),
  );
  const drawn = schedules.flatMap(({ faults }) => faults.map(({ action }) => action.type));
  expect(drawn).toEqual(expect.arrayContaining(FAULTS.map(({ action }) => action.type)));
});

test("a platform replaces all initial members, and the cluster heals", async () => {
  const schedule = generate(1, { profile: "platform", durationMs: 12_000 });
  const platform = {
    voters: 3,
    instances: 3,
    zones: 3,
    wrongAnswerPpm: 0,
    accident: "shutdown",
    ephemeralDisk: false,
  } as const;
  let names: readonly string[] = [];

  const { violation, counts } = await runProfile(
    { ...schedule, platform, faults: FAULTS },
    { onStep: (all) => void (names = all.filter(({ isUp }) => isUp).map(({ name }) => name)) },
  );

  expect(violation).toBeUndefined();
  expect(counts.faults).toEqual(Object.fromEntries(FAULTS.map(({ action }) => [action.type, 1])));
  expect(counts.states.membersChanged).toBeGreaterThan(4);
  expect(names.filter((name) => name.includes("-"))).toHaveLength(3);
  for (const { action } of FAULTS) expect(faultText(action, [0, 1])).not.toMatch(/undefined|NaN/);
});
