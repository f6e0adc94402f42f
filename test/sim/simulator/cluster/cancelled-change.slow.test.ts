/**
 * Once violated `member-changes-end`: a newcomer had a joint configuration that the next leader overwrote. That leader cancelled the change, and the
 * newcomer asked for votes forever. These faults are the essence of seed 100 of the profile `members`.
 */

import { expect, test } from "vitest";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Schedule } from "../../../../sim/simulator/schedule/schedule.ts";

const schedule: Schedule = {
  ...generate(100, { profile: "calm", nodes: 4, durationMs: 8000 }),
  initialMembers: 3,
  raft: { electionTimeoutMs: 200, heartbeatIntervalMs: 50 },
  operations: [],
  faults: [
    { id: 0, when: { type: "at", atMs: 1500 }, action: { type: "transfer", to: 2 } },
    {
      id: 1,
      when: { type: "at", atMs: 2000 },
      action: { type: "change-members", voters: 0b1111, learners: 0, times: 1 },
    },
    {
      id: 2,
      when: { type: "on", event: "appends-joint", fromMs: 0, untilMs: 8000, times: 1, delayMs: 0 },
      action: { type: "partition", side: 0b1100, clients: false, forMs: 5000 },
    },
    { id: 3, when: { type: "at", atMs: 5500 }, action: { type: "cancel-change" } },
  ],
};

test("a newcomer stops if its joint configuration is overwritten and the change is cancelled", async () => {
  const events: TraceEvent[] = [];
  const { violation } = await runSchedule(schedule, { onEvent: (event) => events.push(event) });
  expect(violation).toBeUndefined();
  expect(events).toContainEqual(
    expect.objectContaining({ type: "stop", node: 3, code: "RAFT_REMOVED" }),
  );
});

test("a newcomer that has missed the cancellation says what it waits for", async () => {
  const faults: Schedule["faults"] = [
    ...schedule.faults.filter(({ action }) => action.type !== "partition"),
    // The newcomer gets the entry that adds it later than the others, and nothing after that.
    {
      id: 5,
      when: { type: "at", atMs: 1900 },
      action: { type: "disk-stall", target: 3, forMs: 1000 },
    },
    {
      id: 4,
      when: {
        type: "on",
        event: "adds-members",
        fromMs: 2500,
        untilMs: 8000,
        times: 1,
        delayMs: 0,
      },
      action: { type: "isolate", target: 3, direction: "both", clients: false, forMs: 5000 },
    },
  ];
  const { violation, counts } = await runSchedule({ ...schedule, faults });
  expect(violation).toBeUndefined();
  expect(counts.faults).toMatchObject({ isolate: 1, "cancel-change": 1 });
});
