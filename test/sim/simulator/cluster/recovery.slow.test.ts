/** The simulator recovers and restores clusters, and installs snapshots over newer configurations. */

import { expect, test } from "vitest";
import { runProfile } from "../../../../sim/simulator/profiles/run.ts";
import type { Action } from "../../../../sim/simulator/schedule/action.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { withStaleConfiguration } from "../../../../sim/simulator/schedule/generate-members.ts";
import type { Schedule, When } from "../../../../sim/simulator/schedule/schedule.ts";
import { Rng } from "../../../../sim/simulator/util/random.ts";

const CALM: Schedule = {
  ...generate(1, { profile: "calm", nodes: 5, durationMs: 4000, operationsPerSecond: 20 }),
  profile: "raft",
  initialMembers: 3,
  raft: { electionTimeoutMs: 200, heartbeatIntervalMs: 50 },
  snapshot: { everyEntries: 12, keepEntries: 0 },
};

const at = (atMs: number): When => ({ type: "at", atMs });
const WHEN_JOINT: When = {
  type: "on",
  event: "commits-joint",
  fromMs: 0,
  untilMs: 4000,
  times: 1,
  delayMs: 0,
};

const change = (voters: number): Action => ({
  type: "change-members",
  voters,
  learners: 0b10000,
  times: 1,
});

test.each<[string, When, Action]>([
  ["recovered in a joint configuration", WHEN_JOINT, { type: "recover", downMs: 10 }],
  ["restored from a learner", at(3000), { type: "restore", target: 4, afterMs: 300, downMs: 10 }],
])("a cluster that is %s goes on and grows again", async (_, when, action) => {
  const faults = [
    { id: 0, when: at(1500), action: change(0b0111) },
    { id: 1, when: at(2000), action: change(0b1110) },
    { id: 2, when, action },
  ];
  for (const stateOnDisk of [undefined, {}]) {
    const { violation, counts } = await runProfile({ ...CALM, stateOnDisk, faults });
    expect(violation).toBeUndefined();
    expect(counts.states.clustersRecovered).toBe(1);
    expect(counts.states.membersChanged).toBeGreaterThanOrEqual(2);
  }
});

test("the pattern of a stale configuration makes a member install a snapshot that ends before it", async () => {
  const context = {
    ...CALM,
    profile: "members",
    initialMembers: 3,
    hasLongSnapshots: false,
  } as const;
  let dropped = 0;
  for (let seed = 1; seed <= 8; seed += 1) {
    const drafts = withStaleConfiguration(new Rng(seed, "test"), context, []);
    if (drafts.length === 0) continue;
    const faults = drafts.map((draft, id) => ({ ...draft, id }));
    const { violation, counts } = await runProfile({ ...CALM, liveness: false, faults });
    expect(violation, `seed ${seed}`).toBeUndefined();
    dropped += counts.states.configurationsDropped;
  }
  expect(dropped).toBeGreaterThan(0);
});
