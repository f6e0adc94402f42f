/**
 * Tests of a network in which only some pairs of servers can communicate. Such a network deposed the leaders of etcd
 * repeatedly at Cloudflare in November 2020. With PreVote (thesis 9.6), a server that does not receive the leader's
 * messages cannot depose it.
 */

import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { expect, test } from "vitest";
import { isCall, type Fault, type Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";

const CUT_AT_MS = 2000;
const CUT_FOR_MS = 6000;

/** The leader and the next server cannot communicate. The third server can reach both. */
const CUT: readonly Fault[] = [
  ["leader", "after-leader-1"] as const,
  ["after-leader-1", "leader"] as const,
].map(([from, to], id) => ({
  id,
  when: { type: "at", atMs: CUT_AT_MS },
  action: { type: "cut", from, to, forMs: CUT_FOR_MS },
}));

function scheduleOf(seed: number, preVote: boolean): Schedule {
  const limits = {
    profile: "calm",
    nodes: 3,
    durationMs: 9000,
    operationsPerSecond: 20,
  } as const;
  const calm = generate(seed, limits);
  // Locks and jobs can be lost without a fault, because some renewals of their leases take long. After random commands, the run would
  // wait until everything that they have created has expired.
  const operations = calm.operations
    .filter(({ type }) => isCall(type) && type !== "command")
    .map((operation) => ({ ...operation, deadlineMs: 2000 }));
  return { ...calm, raft: { ...calm.raft, preVote }, operations, faults: CUT };
}

async function runOf(schedule: Schedule) {
  const events: TraceEvent[] = [];
  const outcome = await runSchedule(schedule, { onEvent: (event) => events.push(event) });
  expect(outcome.violation).toBeUndefined();
  const storm = events.filter(({ timeUs }) => timeUs < schedule.durationMs * 1000);
  const cutAt = storm.findIndex(({ type }) => type === "fault");
  const elections = storm
    .slice(cutAt)
    .filter((event) => event.type === "role" && event.role === "leader");
  return { ...outcome, elections: elections.length };
}

/** Their election timeouts are short, so an isolated server starts several elections. */
const SEEDS = [2, 4];

test.each(SEEDS)(
  "the leader stays and every call succeeds if PreVote is on (seed %d)",
  async (seed) => {
    const { elections, history } = await runOf(scheduleOf(seed, true));
    expect(elections).toBe(0);
    // The bursts belong to the drills, which have faults of their own.
    const calls = history.filter(
      ({ startUs, key }) => startUs > CUT_AT_MS * 1000 && key !== "burst",
    );
    expect(calls.length).toBeGreaterThan(80);
    expect(calls.filter(({ outcome }) => outcome !== "ok")).toEqual([]);
  },
);

test.each(SEEDS)(
  "the isolated server deposes the leader if PreVote is off (seed %d)",
  async (seed) => {
    expect((await runOf(scheduleOf(seed, false))).elections).toBeGreaterThan(0);
  },
);
