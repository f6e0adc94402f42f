/** Patterns: groups of faults that belong together. Most are known from the literature. */

import type { Rng } from "../util/random.ts";
import type { Fault, RaftSettings, Schedule, When } from "./schedule.ts";
import type { Action, Target, FaultProfile } from "./action.ts";

export interface FaultContext {
  readonly profile: FaultProfile;
  readonly nodes: number;
  /** Number of nodes that bootstrap the cluster. */
  readonly initialMembers: number;
  readonly durationMs: number;
  readonly raft: RaftSettings;
  readonly snapshot: Schedule["snapshot"];
  /** Whether clients write values that are so large that members take snapshots with several chunks. */
  readonly hasLongSnapshots: boolean;
}

type Draft = Omit<Fault, "id">;
type Pattern = (rng: Rng, context: FaultContext) => readonly Draft[];

/** Duration of a fault, in election timeouts, that is longer than every timeout and retry of a node. */
export const LONGER_THAN_TIMEOUTS = 25;

/**
 * Figure 8 of the paper: each new leader appends an entry, sends it to at most one follower and crashes, so that the
 * same index is written in several terms.
 */
function figure8(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const fromMs = rng.below(durationMs / 2);
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const on = (delayMs: number, times: number): When => ({
    type: "on",
    event: "becomes-leader",
    fromMs,
    untilMs: durationMs,
    times,
    delayMs,
  });
  const times = rng.between(3, 6);
  const cut = (nth: number): Draft => ({
    when: on(rng.pick([0, 1]), times),
    action: { type: "cut", from: "subject", to: `after-subject-${nth}`, forMs: timeoutMs },
  });
  return [
    cut(1),
    cut(2),
    cut(3),
    { when: on(2, times), action: { type: "propose", target: "subject", count: 2 } },
    {
      when: on(rng.pick([8, 15, 40]), times),
      action: { type: "crash", target: "subject", downMs: rng.pick([5, timeoutMs, 3 * timeoutMs]) },
    },
  ];
}

/** A leader is cut off from the other nodes, but not from its clients, and comes back later. */
function staleLeader(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const isSucceeded = rng.chance(500_000);
  return repeat(rng, durationMs, 6 * timeoutMs, (atMs) => [
    {
      when: { type: "at", atMs },
      action: {
        type: "isolate",
        target: "leader",
        direction: rng.pick(["both", "in", "out"]),
        clients: false,
        forMs: 4 * timeoutMs,
      },
    },
    {
      when: { type: "at", atMs: atMs + 5 },
      action: { type: "propose", target: "leader", count: rng.pick([3, 100]) },
    },
    ...(isSucceeded ? [nextLeaderCrash(atMs + 4 * timeoutMs, timeoutMs)] : []),
  ]);
}

/** The leader that was elected in the meantime crashes when the old one comes back. */
function nextLeaderCrash(atMs: number, timeoutMs: number): Draft {
  return {
    when: { type: "at", atMs },
    action: { type: "crash", target: "leader", downMs: 2 * timeoutMs },
  };
}

/** Requests of clients reach the leader late, when it no longer leads and the clients have tried other nodes. */
function lateClients(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  return repeat(rng, durationMs, 8 * timeoutMs, (atMs) => [
    {
      when: { type: "at", atMs },
      action: { type: "clog-clients", target: "leader", forMs: rng.pick([3, 5]) * timeoutMs },
    },
    {
      when: { type: "at", atMs: atMs + rng.pick([5, 100]) },
      action: {
        type: "isolate",
        target: "leader",
        direction: rng.pick(["both", "out"]),
        clients: false,
        forMs: 2 * timeoutMs,
      },
    },
    {
      when: { type: "at", atMs: atMs + timeoutMs },
      action: { type: "pause-client", client: rng.below(6), forMs: 3 * timeoutMs },
    },
  ]);
}

/** A node that receives nothing but can send starts one election after the other. */
function disruptive(rng: Rng, { durationMs, raft, nodes }: FaultContext): readonly Draft[] {
  const atMs = rng.below(durationMs / 2);
  const target = rng.below(nodes);
  return [
    {
      when: { type: "at", atMs },
      action: {
        type: "isolate",
        target,
        direction: "in",
        clients: false,
        forMs: 12 * (raft.electionTimeoutMs ?? 500),
      },
    },
  ];
}

/** All nodes are restarted, one after the other. */
function rollingRestart(rng: Rng, { durationMs, nodes, raft }: FaultContext): readonly Draft[] {
  const startMs = rng.below(durationMs / 2);
  const stepMs = rng.pick([20, raft.electionTimeoutMs ?? 500, 1500]);
  return Array.from({ length: 2 * nodes }, (_, n) => ({
    when: { type: "at", atMs: startMs + n * stepMs },
    action: { type: "crash", target: n % nodes, downMs: rng.pick([1, 10, 200]) },
  }));
}

/** A power failure hits a majority of the nodes while they write. */
function majorityCrash(rng: Rng, { durationMs, nodes }: FaultContext): readonly Draft[] {
  return repeat(rng, durationMs, 3000, () => [
    {
      when: {
        type: "on",
        event: rng.pick(["append-leaves", "append-ack-leaves", "commits"]),
        fromMs: rng.below(durationMs),
        untilMs: durationMs,
        times: 1,
        delayMs: rng.pick([0, 1, 2]),
      },
      action: {
        type: "crash-many",
        target: "subject",
        count: rng.between(Math.floor(nodes / 2) + 1, nodes),
        downMs: rng.pick([1, 100]),
      },
    },
  ]);
}

/** Leadership changes again and again, each time with one directed link cut. */
function pingPong(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const when: When = {
    type: "on",
    event: "becomes-leader",
    fromMs: 0,
    untilMs: durationMs,
    times: rng.between(4, 12),
    delayMs: rng.pick([5, 20, 100]),
  };
  const to: Target = `after-subject-${rng.below(2)}`;
  return [
    { when: { ...when, delayMs: 1 }, action: { type: "propose", target: "subject", count: 2 } },
    {
      when: { ...when, delayMs: 2 },
      action: { type: "cut", from: "subject", to, forMs: timeoutMs },
    },
    {
      when,
      action: rng.chance(500_000)
        ? { type: "transfer", to: `after-subject-${rng.below(2)}` }
        : {
            type: "isolate",
            target: "subject",
            direction: "out",
            clients: false,
            forMs: 2 * timeoutMs,
          },
    },
  ];
}

/** Every leader has a slow disk, so the others commit entries that the leader has not written yet. */
function slowLeader(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  return [
    {
      when: {
        type: "on",
        event: "becomes-leader",
        fromMs: 0,
        untilMs: durationMs,
        times: 30,
        delayMs: 0,
      },
      action: { type: "disk-slow", target: "subject", factor: 20, forMs: 5 * timeoutMs },
    },
    ...repeat(rng, durationMs, 6 * timeoutMs, (atMs) => [
      {
        when: { type: "at", atMs },
        action: { type: "transfer", to: "after-leader-0" },
      },
    ]),
  ];
}

/** A node crashes as it sends a vote or a vote request, and is back within milliseconds. */
function crashOnVote(rng: Rng, { durationMs }: FaultContext): readonly Draft[] {
  return [
    {
      when: {
        type: "on",
        event: rng.pick(["vote-leaves", "vote-request-leaves"]),
        fromMs: 0,
        untilMs: durationMs,
        times: rng.between(2, 10),
        delayMs: rng.pick([0, 1]),
      },
      action: { type: "crash", target: "subject", downMs: rng.pick([1, 3, 10]) },
    },
    ...repeat(rng, durationMs, 2500, (atMs) => [
      { when: { type: "at", atMs }, action: { type: "crash", target: "leader", downMs: 400 } },
    ]),
  ];
}

/**
 * A follower is cut off while the log is compacted, and the transfer of the snapshot to it is interrupted. The chunks arrive a second
 * time when the follower has newer entries.
 */
function interruptedSnapshot(rng: Rng, { durationMs, nodes }: FaultContext): readonly Draft[] {
  const laggard = rng.below(nodes);
  const interruption = rng.pick<Action>([
    { type: "crash", target: laggard, downMs: 20 },
    { type: "crash", target: "subject", downMs: 300 },
    { type: "cut", from: "subject", to: laggard, forMs: 400 },
    { type: "narrow", from: "subject", to: laggard, bytesPerMs: 20, forMs: 4000 },
  ]);
  const everyMs = 5000;
  return repeat(rng, durationMs, everyMs, (atMs) => {
    const onChunk = (delayMs: number, action: Action): Draft => ({
      when: {
        type: "on",
        event: "snapshot-chunk-leaves",
        fromMs: atMs,
        untilMs: atMs + everyMs,
        times: 1,
        delayMs,
      },
      action,
    });
    return [
      {
        when: { type: "at", atMs },
        action: {
          type: "isolate",
          target: laggard,
          direction: "both",
          clients: false,
          forMs: 2500,
        },
      },
      {
        when: { type: "at", atMs: atMs + 100 },
        action: { type: "propose", target: "leader", count: 100 },
      },
      onChunk(0, { type: "echo", target: "subject", afterMs: 1500, forMs: 500 }),
      onChunk(rng.pick([0, 2]), interruption),
      onChunk(1000, { type: "propose", target: "subject", count: 100 }),
    ];
  });
}

/** All messages of the first seconds arrive a second time when the log has grown. */
function lateBeginning(rng: Rng, context: FaultContext): readonly Draft[] {
  const forMs = 1000 + 3 * (context.raft.electionTimeoutMs ?? 500);
  return echoes(context, 0, rng.pick([500, 1500, 4000]), forMs);
}

/** All messages of an election arrive a second time, at once or during the next one. */
function lateVotes(rng: Rng, context: FaultContext): readonly Draft[] {
  const timeoutMs = context.raft.electionTimeoutMs ?? 500;
  const afterMs = rng.pick([2, timeoutMs, 2 * timeoutMs]);
  return [
    ...echoes(context, 0, afterMs, context.durationMs),
    ...repeat(rng, context.durationMs, 4 * timeoutMs, (atMs) => [
      {
        when: { type: "at", atMs },
        action: { type: "crash", target: "leader", downMs: rng.pick([10, timeoutMs]) },
      },
    ]),
  ];
}

/** Delivers the messages of all nodes a second time, `afterMs` later. */
function echoes(
  { nodes }: FaultContext,
  atMs: number,
  afterMs: number,
  forMs: number,
): readonly Draft[] {
  return Array.from({ length: nodes }, (_, target) => ({
    when: { type: "at", atMs },
    action: { type: "echo", target, afterMs, forMs },
  }));
}

/** Repeats a pattern until the end of the run. */
export function repeat(
  rng: Rng,
  durationMs: number,
  everyMs: number,
  make: (atMs: number) => readonly Draft[],
): readonly Draft[] {
  const drafts: Draft[] = [];
  for (let atMs = rng.below(everyMs); atMs < durationMs; atMs += everyMs)
    drafts.push(...make(atMs));
  return drafts;
}

export const PATTERNS: readonly Pattern[] = [
  figure8,
  staleLeader,
  lateClients,
  disruptive,
  rollingRestart,
  majorityCrash,
  pingPong,
  slowLeader,
  crashOnVote,
  interruptedSnapshot,
  lateBeginning,
  lateVotes,
];
