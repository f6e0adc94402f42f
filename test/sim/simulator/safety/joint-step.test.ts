/** Tests of property `available-during-change` for leaders that append a joint configuration. */

import { beforeEach, expect, test } from "vitest";
import type { HeartbeatResponse } from "../../../../src/core/message.ts";
import type { RaftState } from "../../../../src/core/state.ts";
import type { Member } from "../../../../src/core/types.ts";
import { DurableState } from "../../../../sim/simulator/disk/durable-state.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";
import { JointStepChecks } from "../../../../sim/simulator/safety/joint-step.ts";

const ELECTION_TIMEOUT_MS = 200;
const TERM = 3;

let told: string[] = [];
let checks: JointStepChecks;

beforeEach(() => {
  told = [];
  const view = { slot: 0, id: "n1", durable: new DurableState() };
  const ghost = new Ghost(
    (property) => told.push(property),
    () => 0,
  );
  checks = new JointStepChecks(ghost, view);
});

function memberOf(id: string): Member {
  return { id, address: `${id}:1` };
}

/** Passes the state of the leader n1 with only the fields that the checks use. */
function look(now: number, voters: readonly string[], votersOutgoing: readonly string[]): void {
  const configuration = {
    voters: voters.map(memberOf),
    votersOutgoing: votersOutgoing.map(memberOf),
  };
  const options = { id: "n1", electionTimeoutMs: ELECTION_TIMEOUT_MS };
  const configurations = [{ index: 1, configuration }];
  const state = { now, role: "leader", currentTerm: TERM, options, configurations };
  checks.look(state as unknown as RaftState);
}

function hear(from: string, term = TERM): void {
  const message: HeartbeatResponse = {
    type: "HeartbeatResponse",
    from,
    to: "n1",
    term,
    round: 1,
    busy: false,
    ineligible: false,
    promiseMs: 0,
    lastApplied: 0,
  };
  checks.onDelivered(message);
}

test("a joint configuration without recent responses of most new voters violates available-during-change", () => {
  look(100, ["n1", "n2", "n3"], []);
  hear("n2");
  look(200, ["n1", "n2", "n3"], []);
  look(601, ["n1", "n2"], ["n1", "n2", "n3"]);
  expect(told).toEqual(["available-during-change"]);
});

test("a response in an earlier term does not count for the joint step", () => {
  look(100, ["n1", "n2", "n3"], []);
  hear("n2", TERM - 1);
  look(200, ["n1", "n2"], ["n1", "n2", "n3"]);
  expect(told).toEqual(["available-during-change"]);
});

test("a joint configuration is allowed if most new voters have responded recently", () => {
  look(100, ["n1", "n2", "n3"], []);
  hear("n2");
  look(200, ["n1", "n2", "n3"], []);
  look(600, ["n1", "n2", "n4"], ["n1", "n2", "n3"]);
  expect(told).toEqual([]);
});

test("a cancellation of a joint configuration needs no responses", () => {
  look(100, ["n1", "n2", "n3"], []);
  hear("n2");
  look(200, ["n1", "n2"], ["n1", "n2", "n3"]);
  look(5000, ["n1", "n2"], ["n1", "n2", "n3"]);
  expect(told).toEqual([]);
});
