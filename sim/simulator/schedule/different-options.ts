/** Members with different options, as during a rolling restart. Each start of a node draws its options anew. */

import { Rng } from "../util/random.ts";
import { allowsLeases } from "./leases.ts";
import type { Action } from "./action.ts";
import type { Fault, OtherOptions, Schedule } from "./schedule.ts";

/** Share of schedules whose members have different options, in parts per million. */
const DIFFERENT_PPM = 125_000;

/** A promise of the longest timeout outlasts an election with the shortest one. */
const LONGEST_FACTOR = 6;

/** Adds other options to some schedules. In the profile `raft`, those with leases get faults that test the promises. */
export function withOtherOptions(schedule: Schedule): Schedule {
  const rng = new Rng(schedule.seed, "generate other options");
  if (!rng.chance(DIFFERENT_PPM)) return schedule;
  const otherOptions = [1, rng.pick([2, LONGEST_FACTOR]), LONGEST_FACTOR].map((factor) =>
    drawOptions(rng, schedule, factor),
  );
  const hasPattern = schedule.profile === "raft" && schedule.nodes >= 3 && allowsLeases(schedule);
  return { ...schedule, otherOptions, ...(hasPattern && { faults: lostLeaders(rng, schedule) }) };
}

/** Returns the schedule as a node sees it in its start with this number. */
export function withOptionsOfStart(schedule: Schedule, slot: number, start: number): Schedule {
  const rng = new Rng(schedule.seed, `options ${slot} ${start}`);
  const other = rng.pick([undefined, ...(schedule.otherOptions ?? [])]);
  if (other === undefined) return schedule;
  const raft = { ...schedule.raft, ...other.raft };
  return { ...schedule, raft, limits: { ...schedule.limits, ...other.limits } };
}

function drawOptions(rng: Rng, { raft, limits = {} }: Schedule, factor: number): OtherOptions {
  const { electionTimeoutMs = 500, heartbeatIntervalMs = 50 } = raft;
  const { maxSessions, sessionTimeoutMs } = limits;
  return {
    raft: {
      electionTimeoutMs: factor * electionTimeoutMs,
      heartbeatIntervalMs: heartbeatIntervalMs / rng.pick([1, 1, 2]),
      leaderGraceMs: rng.pick([0, 0, electionTimeoutMs]),
      preVote: rng.chance(750_000),
      checkQuorum: rng.chance(factor === 1 ? 500_000 : 900_000),
      maxWritesInFlight: rng.pick([1, 2, 3]),
    },
    limits: {
      ...(maxSessions !== undefined && { maxSessions: factor * maxSessions }),
      ...(sessionTimeoutMs !== undefined && { sessionTimeoutMs: factor * sessionTimeoutMs }),
    },
  };
}

/**
 * The leader is cut off again and again. The others are told that it is gone, or they restart with other options. A transfer comes
 * first, because a member with a long timeout rarely wins an election.
 */
function lostLeaders(rng: Rng, { durationMs, raft, nodes }: Schedule): readonly Fault[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const forMs = 3 * timeoutMs;
  const faults: Fault[] = [];
  const add = (atMs: number, action: Action): void =>
    void faults.push({ id: faults.length, when: { type: "at", atMs }, action });
  for (let atMs = 2 * forMs; atMs < durationMs; atMs += 2 * forMs) {
    add(atMs - 2 * timeoutMs, { type: "transfer", to: rng.below(nodes) });
    add(atMs, { type: "isolate", target: "leader", direction: "both", clients: false, forMs });
    if (rng.chance(333_333)) add(atMs, { type: "report-gone", target: "leader", count: nodes - 1 });
    else add(atMs, { type: "crash-many", target: "after-leader-0", count: nodes - 1, downMs: 1 });
  }
  return faults;
}
