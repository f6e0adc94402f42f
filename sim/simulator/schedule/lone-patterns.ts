/**
 * Patterns that need so many steps in a row that any other fault would spoil them. A schedule with such a pattern has
 * no other faults. They are drawn first, with generators of their own, so that adding a pattern only changes the
 * schedules that get it.
 */

import { MAX_LEASE_DRIFT_PPM } from "./leases.ts";
import { LONGER_THAN_TIMEOUTS, repeat, type FaultContext } from "./patterns.ts";
import type { Rng } from "../util/random.ts";
import type { Fault, When } from "./schedule.ts";
import type { Action, Target } from "./action.ts";

type Draft = Omit<Fault, "id">;
type Drafts = readonly Draft[];

/** Share of schedules in which a server leads twice, in parts per million. */
const LEADS_TWICE_PPM = 70_000;

/** Share of schedules that test the end of leases, in parts per million of those whose leaders can have one. */
const LEASES_PPM = 150_000;

/** Share of schedules in which a leader returns, in parts per million. */
const RETURNS_PPM = 40_000;

/** Share of schedules in which a snapshot is lost, in parts per million. */
const LOST_SNAPSHOT_PPM = 30_000;

/** Share of the schedules with long snapshots in which chunks are exchanged, in parts per million. */
const EXCHANGED_CHUNKS_PPM = 500_000;

/** Slows a clock down by a factor of ten, so that an election timeout does not end within the pattern. */
const NEARLY_STOPPED_PPM = -900_000;

/** Time for a leader to send its newest entries to one follower. */
const COPIED_WITHIN_MS = 60;

/** Returns all faults of the schedule, or `undefined` if it gets none of these patterns. */
export function drawLonePattern(
  rngOf: (concern: string) => Rng,
  context: FaultContext,
): Drafts | undefined {
  const { profile, nodes, raft, hasLongSnapshots } = context;
  // With fewer nodes, no other one can lead.
  if (profile === "calm" || nodes < 3) return undefined;
  const leadership = rngOf("leading twice");
  if (leadership.chance(LEADS_TWICE_PPM)) return leadingTwice(leadership, context);
  const leases = rngOf("broken leases");
  if (raft.checkQuorum !== false && leases.chance(LEASES_PPM)) return endingLeases(leases, context);
  const returns = rngOf("returning leaders");
  if (returns.chance(RETURNS_PPM)) return returningLeader(returns, context);
  const lost = rngOf("lost snapshots");
  if (lost.chance(LOST_SNAPSHOT_PPM)) return lostSnapshot(lost, context);
  const chunks = rngOf("exchanged chunks");
  if (hasLongSnapshots && chunks.chance(EXCHANGED_CHUNKS_PPM))
    return exchangedChunks(chunks, context);
  return undefined;
}

/** Different servers lead twice, one after the other. */
function leadingTwice(rng: Rng, context: FaultContext): Drafts {
  const { durationMs, nodes, raft } = context;
  const { draw, timeouts } = rng.pick(LEADS_TWICE.filter(({ minNodes }) => minNodes <= nodes));
  const everyMs = timeouts * (raft.electionTimeoutMs ?? 500);
  return repeat(rng, durationMs, everyMs, (startMs) => draw(rng, context, startMs));
}

/** Another server becomes leader as early as it can, while the old leader does not notice, again and again. */
function endingLeases(rng: Rng, { durationMs, raft, nodes }: FaultContext): Drafts {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const drafts: Draft[] = [];
  for (let atMs = 4 * timeoutMs; atMs < durationMs; atMs += 6 * timeoutMs) {
    const end = rng.pick([cutOff, restartingVoters, cutOffTarget, lateAnswers, reportedGone]);
    const beginMs = atMs + rng.below(timeoutMs);
    drafts.push(...slowLeader(beginMs, 4 * timeoutMs, nodes));
    drafts.push(...end(rng, beginMs, timeoutMs, nodes));
  }
  return drafts;
}

/** Makes the clock of the leader as slow as leases allow, and all others as fast. So its lease lasts as long as possible. */
function slowLeader(atMs: number, forMs: number, nodes: number): Drafts {
  const others = Array.from({ length: nodes - 1 }, (_, nth): Target => `after-leader-${nth}`);
  const ppm = MAX_LEASE_DRIFT_PPM;
  return [
    at(atMs, { type: "clock-drift", target: "leader", ppm: -ppm, forMs }),
    ...others.map((target) => at(atMs, { type: "clock-drift", target, ppm, forMs })),
  ];
}

function cutOff(_: Rng, atMs: number, timeoutMs: number): Drafts {
  const forMs = 3 * timeoutMs;
  return [
    at(atMs, { type: "isolate", target: "leader", direction: "both", clients: false, forMs }),
  ];
}

/**
 * The leader is cut off, and the others are told that it is gone, as if a proxy refused their connections. In half of the cases, a
 * minority has lost it earlier: its promises have ended, so it votes for a follower that campaigns in spite of its own promise.
 */
function reportedGone(rng: Rng, atMs: number, timeoutMs: number, nodes: number): Drafts {
  const earlier = rng.pick([0, Math.floor((nodes - 1) / 2)]);
  const goneMs = atMs + Math.floor(1.2 * timeoutMs);
  const forMs = 2 * timeoutMs;
  return [
    ...Array.from({ length: earlier }, (_, nth) =>
      at(atMs, { type: "cut", from: "leader", to: `after-leader-${nodes - 2 - nth}`, forMs }),
    ),
    at(goneMs, { type: "isolate", target: "leader", direction: "both", clients: false, forMs }),
    at(goneMs, { type: "report-gone", target: "leader", count: nodes - 1 }),
  ];
}

/**
 * One server cannot reach the leader. All others can, but restart several times while that server asks for votes. Clients write nothing
 * to the leader, because the server would then lack entries and get no votes.
 */
function restartingVoters(rng: Rng, atMs: number, timeoutMs: number, nodes: number): Drafts {
  const forMs = 4 * timeoutMs;
  const restarts = rng.pick([0, 10]);
  return [
    at(atMs, { type: "clog-clients", target: "leader", forMs }),
    at(atMs, { type: "cut", from: "leader", to: "after-leader-1", forMs }),
    at(atMs, { type: "cut", from: "after-leader-1", to: "leader", forMs }),
    ...Array.from({ length: restarts }, (__, nth) =>
      at(atMs + timeoutMs + Math.floor((nth * timeoutMs) / 3), {
        type: "crash-many",
        target: "after-leader-2",
        count: Math.max(1, nodes - 2),
        downMs: 1,
      }),
    ),
  ];
}

/** The leader asks another server to take over, but hears nothing from it. */
function cutOffTarget(rng: Rng, atMs: number, timeoutMs: number, nodes: number): Drafts {
  return [
    at(atMs, { type: "transfer", to: rng.below(nodes) }),
    {
      when: {
        type: "on",
        event: "vote-request-leaves",
        fromMs: atMs,
        untilMs: atMs + timeoutMs,
        times: 1,
        delayMs: 0,
      },
      action: { type: "cut", from: "subject", to: "leader", forMs: timeoutMs },
    },
  ];
}

/** The answers to the last heartbeats of the leader arrive when its followers are about to elect another one. */
function lateAnswers(_: Rng, atMs: number, timeoutMs: number, nodes: number): Drafts {
  const lateMs = Math.floor(0.9 * timeoutMs);
  const clients = false;
  const forMs = 3 * timeoutMs;
  return [
    ...Array.from({ length: nodes - 1 }, (__, nth) =>
      at(atMs, { type: "clog", from: `after-leader-${nth + 1}`, to: "leader", forMs: lateMs }),
    ),
    at(atMs + Math.floor(timeoutMs / 4), {
      type: "isolate",
      target: "leader",
      direction: "out",
      clients,
      forMs: timeoutMs,
    }),
    at(atMs + lateMs + 10, {
      type: "isolate",
      target: "leader",
      direction: "both",
      clients,
      forMs,
    }),
  ];
}

/**
 * A leader is cut off until the others have elected another one, and then takes over from it at once, again and again. It has counted
 * the time in which the cluster had no leader.
 */
function returningLeader(rng: Rng, { durationMs, raft, nodes }: FaultContext): Drafts {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const target = rng.below(nodes);
  const drafts: Draft[] = [];
  for (let atMs = 3 * timeoutMs; atMs < durationMs; atMs += 4 * timeoutMs) {
    const forMs = rng.between(Math.floor(1.3 * timeoutMs), 2 * timeoutMs);
    drafts.push(
      at(atMs, { type: "isolate", target, direction: "both", clients: false, forMs }),
      at(atMs + forMs + rng.pick([5, 50]), { type: "transfer", to: target }),
    );
  }
  return drafts;
}

/**
 * Exchanges two chunks of a snapshot, then restarts the server, which restores it. This is repeated for one server
 * after the other, because nothing is damaged while a snapshot has a single chunk.
 */
function exchangedChunks(rng: Rng, { durationMs, nodes }: FaultContext): Drafts {
  const everyMs = rng.between(500, 1000);
  return Array.from({ length: Math.floor(durationMs / everyMs) }, (_, nth) => {
    const target = nth % nodes;
    const atMs = nth * everyMs;
    return [
      at(atMs, {
        type: "damage",
        target,
        how: "exchanged",
        records: "snapshot",
        isBudgeted: true,
      }),
      at(atMs + 1, { type: "crash", target, downMs: 1 }),
    ];
  }).flat();
}

/**
 * A leader sends entries to only one follower and crashes before they are on its own disk. It wins the next election
 * with the votes of the other servers and writes other entries at the same indexes. Then the follower's
 * acknowledgements of the first entries arrive.
 */
function lateAcknowledgements(rng: Rng, { raft, nodes }: FaultContext, startMs: number): Drafts {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const { leader, follower, others } = drawRoles(rng, nodes);
  const copyMs = startMs + 3 * timeoutMs;
  const crashMs = copyMs + COPIED_WITHIN_MS;
  const forMs = 4 * timeoutMs;
  return [
    at(startMs, { type: "transfer", to: leader }),
    ...[follower, ...others].map((target) =>
      at(copyMs, { type: "clock-drift", target, ppm: NEARLY_STOPPED_PPM, forMs }),
    ),
    at(copyMs, { type: "disk-stall", target: leader, forMs: COPIED_WITHIN_MS + 5 }),
    ...others.map((to) =>
      at(copyMs, { type: "cut", from: leader, to, forMs: COPIED_WITHIN_MS + 5 }),
    ),
    at(copyMs, { type: "clog", from: follower, to: leader, forMs }),
    at(copyMs + 1, { type: "propose", target: leader, count: 3 }),
    at(crashMs, { type: "crash", target: leader, downMs: 1 }),
    at(crashMs, { type: "cut", from: leader, to: follower, forMs }),
    {
      when: onWin(crashMs, crashMs + forMs, 5),
      action: { type: "propose", target: "subject", count: 12 },
    },
  ];
}

/**
 * A leader sends entries to only one follower. Another server wins the next term, replaces these entries on the
 * follower with its own first entry, and crashes. Then the first leader, whose log still has the entries, leads again.
 *
 * This needs at least five servers: with fewer, the leader and the follower are enough to prevent the election of
 * another server.
 */
function replacedMeanwhile(rng: Rng, { raft, nodes }: FaultContext, startMs: number): Drafts {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const { leader, follower, others } = drawRoles(rng, nodes);
  const copyMs = startMs + 3 * timeoutMs;
  const forMs = 6 * timeoutMs;
  const wonMs = copyMs + 3 * timeoutMs;
  return [
    at(startMs, { type: "transfer", to: leader }),
    at(copyMs, { type: "clock-drift", target: follower, ppm: NEARLY_STOPPED_PPM, forMs }),
    ...others.map((to) => at(copyMs, { type: "cut", from: leader, to, forMs: 2 * timeoutMs })),
    at(copyMs + 1, { type: "propose", target: leader, count: 3 }),
    ...[leader, ...others].map((to): Draft => ({
      when: onWin(copyMs, wonMs, 0),
      action: { type: "cut", from: "subject", to, forMs: timeoutMs },
    })),
    {
      when: onWin(copyMs, wonMs, COPIED_WITHIN_MS),
      action: { type: "crash", target: "subject", downMs: forMs },
    },
  ];
}

/**
 * Late copies of messages from the first leadership of a server are answered during its second. The answers arrive when it
 * is cut off and another server leads. Its clock is slow by then; otherwise it would step down first (CheckQuorum).
 */
function lateAnswersToHeartbeats(rng: Rng, { raft, nodes }: FaultContext, startMs: number): Drafts {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const { leader, follower, others } = drawRoles(rng, nodes);
  // The first leadership must last longer than the second, so that it has more rounds of heartbeats.
  const deposedMs = startMs + 10 * timeoutMs;
  const againMs = deposedMs + timeoutMs;
  const answersMs = againMs + timeoutMs;
  const cutMs = answersMs + Math.floor(timeoutMs / 2);
  const forMs = 4 * timeoutMs;
  return [
    at(startMs, { type: "transfer", to: leader }),
    at(deposedMs - timeoutMs, {
      type: "echo",
      target: leader,
      afterMs: cutMs - deposedMs,
      forMs: timeoutMs,
    }),
    at(deposedMs, { type: "transfer", to: follower }),
    at(againMs, { type: "transfer", to: leader }),
    ...[follower, ...others].map((from) =>
      at(answersMs, { type: "clog", from, to: leader, forMs }),
    ),
    at(answersMs, {
      type: "clock-drift",
      target: leader,
      ppm: NEARLY_STOPPED_PPM,
      forMs: 2 * forMs,
    }),
    at(cutMs, { type: "isolate", target: leader, direction: "out", clients: false, forMs }),
    {
      when: onWin(cutMs, cutMs + forMs, 0),
      action: { type: "cut", from: "subject", to: leader, forMs },
    },
  ];
}

/**
 * A follower is cut off while the log is compacted, and then no chunk of the snapshot reaches it until the leader gives
 * up.
 */
function lostSnapshot(rng: Rng, { durationMs, raft }: FaultContext): Drafts {
  const atMs = rng.between(1000, 2000);
  return [
    at(atMs, {
      type: "isolate",
      target: "after-leader-0",
      direction: "both",
      clients: false,
      forMs: 1000,
    }),
    at(atMs + 100, { type: "propose", target: "leader", count: 400 }),
    ...(["subject", "after-subject-0", "after-subject-1"] as const).map((from): Draft => ({
      when: {
        type: "on",
        event: "snapshot-chunk-leaves",
        fromMs: atMs,
        untilMs: durationMs,
        times: 1,
        delayMs: 0,
      },
      action: {
        type: "filter",
        from,
        messages: ["SnapshotChunk"],
        forMs: LONGER_THAN_TIMEOUTS * (raft.electionTimeoutMs ?? 500),
      },
    })),
  ];
}

/** Draws a leader, a follower that receives its entries, and the others, which do not. */
function drawRoles(
  rng: Rng,
  nodes: number,
): { readonly leader: number; readonly follower: number; readonly others: readonly number[] } {
  const leader = rng.below(nodes);
  const follower = (leader + 1) % nodes;
  const all = Array.from({ length: nodes }, (_, node) => node);
  return {
    leader,
    follower,
    others: all.filter((node) => node !== leader && node !== follower),
  };
}

function onWin(fromMs: number, untilMs: number, delayMs: number): When {
  return { type: "on", event: "becomes-leader", fromMs, untilMs, times: 1, delayMs };
}

function at(atMs: number, action: Action): Draft {
  return { when: { type: "at", atMs }, action };
}

/** A round of a pattern that begins at `startMs`. */
type Round = (rng: Rng, context: FaultContext, startMs: number) => Drafts;

/** These patterns, with the minimum number of nodes and the time between two rounds in election timeouts. */
const LEADS_TWICE: readonly {
  readonly draw: Round;
  readonly minNodes: number;
  readonly timeouts: number;
}[] = [
  { draw: lateAcknowledgements, minNodes: 3, timeouts: 8 },
  { draw: replacedMeanwhile, minNodes: 5, timeouts: 10 },
  { draw: lateAnswersToHeartbeats, minNodes: 3, timeouts: 20 },
];
