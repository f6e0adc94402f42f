/** Tests of property `timely-step-down` for leaders. */

import { beforeEach, expect, test } from "vitest";
import type { RaftState } from "../../../../src/core/state.ts";
import type { Role, Term } from "../../../../src/core/types.ts";
import { DurableState } from "../../../../sim/simulator/disk/durable-state.ts";
import { AuthorityChecks } from "../../../../sim/simulator/safety/authority.ts";
import { Ghost } from "../../../../sim/simulator/safety/ghost.ts";

const ELECTION_TIMEOUT_MS = 200;
const VOTERS = ["n1", "n2", "n3"].map((id) => ({ id, address: `${id}:1` }));

let told: string[] = [];
let checks: AuthorityChecks;

beforeEach(() => {
  told = [];
  const view = { slot: 0, id: "n1", durable: new DurableState() };
  const ghost = new Ghost(
    (property) => told.push(property),
    () => 0,
  );
  checks = new AuthorityChecks(ghost, view);
});

/** Passes a state with only the fields that the checks use. */
function look(now: number, role: Role, currentTerm: Term): void {
  const configuration = { clusterUid: "x", voters: VOTERS, votersOutgoing: [], learners: [] };
  const options = { id: "n1", electionTimeoutMs: ELECTION_TIMEOUT_MS, checkQuorum: true };
  const state = { now, role, currentTerm, options, configurations: [{ configuration }] };
  checks.look(state as unknown as RaftState);
}

function lead(fromMs: number, toMs: number, term: Term): void {
  for (let now = fromMs; now <= toMs; now += 50) look(now, "leader", term);
}

test("a leader without responses for more than three election timeouts violates timely-step-down", () => {
  lead(50, 650, 1);
  expect(told).toEqual([]);
  lead(700, 700, 1);
  expect(told).toEqual(["timely-step-down"]);
});

test("time without responses in an earlier leadership does not count for timely-step-down", () => {
  lead(50, 600, 1);
  look(650, "candidate", 2);
  lead(700, 1200, 2);
  expect(told).toEqual([]);
});
