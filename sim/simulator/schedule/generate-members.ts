/**
 * Draws membership changes, and faults at their steps. Random times rarely hit these steps, so the faults wait for them.
 */

import type { FaultContext } from "./patterns.ts";
import { Rng } from "../util/random.ts";
import { MEMBER_EVENTS, type Fault, type Schedule, type When } from "./schedule.ts";
import type { Action } from "./action.ts";

type Draft = Omit<Fault, "id">;

/** Maximum delay between a step of a change and the fault that waits for it. */
const WITHIN_MS = 5;

/** With rarer snapshots, a pattern would need too many commands to cause one. */
const MAX_ENTRIES_PER_SNAPSHOT = 80;

export function drawMemberChanges(
  rngOf: (concern: string) => Rng,
  context: FaultContext,
): readonly Draft[] {
  return [
    ...drawRequests(rngOf("member changes"), context),
    ...drawRecoveries(rngOf("recoveries"), context),
    ...drawTriggered(rngOf("faults of member changes"), context),
    ...drawLateStarts(rngOf("late starts"), context),
    ...drawMoves(rngOf("moves"), context),
  ];
}

function drawRequests(rng: Rng, { nodes, durationMs }: FaultContext): readonly Draft[] {
  const meanGapMs = rng.pick([500, 1500, 3000]);
  const drafts: Draft[] = [];
  for (let atMs = 1000; atMs < durationMs; atMs += rng.between(1, 2 * meanGapMs)) {
    const at = (delayMs: number): When => ({ type: "at", atMs: atMs + delayMs });
    drafts.push({ when: at(0), action: drawRequest(rng, nodes) });
    if (rng.chance(150_000))
      drafts.push({
        when: at(rng.pick([0, 5, 100])),
        action: { type: "transfer", to: rng.below(nodes) },
      });
    if (rng.chance(200_000))
      drafts.push({ when: at(rng.pick([5, 30, 100, 1000])), action: { type: "cancel-change" } });
  }
  return drafts;
}

function drawRequest(rng: Rng, nodes: number): Action {
  const type = rng.pick([
    "change-members",
    "change-members",
    "change-members",
    "replace-member",
    "replace-member",
    "remove-member",
    "rebuild-member",
  ] as const);
  const target = rng.chance(400_000) ? "leader" : rng.below(nodes);
  if (type === "remove-member") return { type, target };
  if (type !== "change-members") return { type, target, by: rng.below(nodes) };
  const order = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  // A change that leaves no voter must be refused.
  const voters = rng.chance(50_000) ? 0 : rng.between(1, Math.min(5, nodes));
  const learners = voters === 0 ? 1 : rng.pick([0, 0, 1, 2]);
  return {
    type,
    voters: setOf(order.slice(0, voters)),
    learners: setOf(order.slice(voters, voters + learners)),
    times: rng.pick([1, 1, 1, 2]),
  };
}

function setOf(slots: readonly number[]): number {
  return slots.reduce((set, slot) => set | (1 << slot), 0);
}

function drawTriggered(rng: Rng, { durationMs, raft }: FaultContext): readonly Draft[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  // With only two steps per seed, several faults often happen at the same one.
  const events = rng.shuffled(MEMBER_EVENTS).slice(0, 2);
  return Array.from({ length: rng.below(5) }, () => {
    const when: When = {
      type: "on",
      event: rng.pick(events),
      fromMs: rng.below(durationMs),
      untilMs: durationMs,
      times: rng.between(1, 5),
      delayMs: rng.between(0, WITHIN_MS),
    };
    const target = rng.pick(["subject", "leader", "after-subject-0", "after-subject-1"] as const);
    const lastsMs = rng.pick([10, timeoutMs, 3 * timeoutMs, 3000]);
    const action = rng.pick<Action>([
      { type: "crash", target, downMs: lastsMs },
      { type: "crash", target, downMs: lastsMs },
      { type: "replace-disk", target, downMs: lastsMs },
      { type: "cut", from: target, to: rng.pick(["leader", "after-subject-2"]), forMs: lastsMs },
      {
        type: "isolate",
        target,
        direction: rng.pick(["in", "out"]),
        clients: false,
        forMs: lastsMs,
      },
      { type: "transfer", to: target },
      { type: "cancel-change" },
    ]);
    return { when, action };
  });
}

/**
 * A leader is cut off, alone or with a follower, and appends commands and then a configuration. The others elect a leader and compact
 * their logs, so they replace this configuration by a snapshot. With enough commands, the snapshot ends before the configuration.
 * Some seeds begin with this pattern. It replaces the other faults until it ends, because they would disturb it.
 */
export function withStaleConfiguration(
  rng: Rng,
  { nodes, raft, snapshot }: FaultContext,
  drafts: readonly Draft[],
): readonly Draft[] {
  const { everyEntries = Infinity, keepEntries = 0 } = snapshot;
  if (nodes < 3 || everyEntries > MAX_ENTRIES_PER_SNAPSHOT || rng.chance(600_000)) return drafts;
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const voters = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot)).slice(0, 5);
  const [leader = 0] = voters;
  const side = setOf(voters.slice(0, voters.length === 5 ? rng.between(1, 2) : 1));
  const [last = 0, ...others] = rng.shuffled(voters);
  const request: Action = {
    type: "change-members",
    voters: setOf(others),
    learners: rng.pick([0, setOf([last])]),
    times: 1,
  };
  const count = everyEntries + keepEntries + 1;
  const cutMs = 5 * timeoutMs;
  const at = (delayMs: number, action: Action): Draft => ({
    when: { type: "at", atMs: cutMs + delayMs },
    action,
  });
  const restart: Action = { type: "crash", target: leader, downMs: 10 };
  return [
    at(-2 * timeoutMs, { type: "change-members", voters: setOf(voters), learners: 0, times: 1 }),
    at(-timeoutMs, { type: "transfer", to: leader }),
    at(0, { type: "partition", side, clients: false, forMs: 6 * timeoutMs }),
    // A client of the store sends nothing but the request for its session until that is committed.
    at(1, {
      type: "propose",
      target: leader,
      count: 1,
      senders: rng.pick([1, count + 60, count + 120, count + 120]),
    }),
    at(50, request),
    ...(rng.chance(300_000) ? [at(3 * timeoutMs, restart)] : []),
    at(5 * timeoutMs, { type: "propose", target: "leader", count }),
    at(7 * timeoutMs, { type: "propose", target: "leader", count: 1 }),
    ...laterThan(cutMs + 8 * timeoutMs, drafts),
  ];
}

/** A leader of three voters is cut off together with a learner, whose reads it must not confirm. Some seeds begin with this pattern. */
export function withStrandedLearner(
  rng: Rng,
  { nodes, raft }: FaultContext,
  drafts: readonly Draft[],
): readonly Draft[] {
  if (nodes < 4 || rng.chance(850_000)) return drafts;
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const [learner = 0, ...others] = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  const [leader = 0] = others;
  const [voters, learners] = [setOf(others.slice(0, 3)), setOf([learner])];
  const side = setOf([leader, learner]);
  const at = (timeouts: number, action: Action): Draft => ({
    when: { type: "at", atMs: timeouts * timeoutMs },
    action,
  });
  return [
    at(3, { type: "change-members", voters, learners, times: 1 }),
    at(6, { type: "transfer", to: leader }),
    at(8, { type: "partition", side, clients: false, forMs: 5 * timeoutMs }),
    ...laterThan(13 * timeoutMs, drafts),
  ];
}

function laterThan(endMs: number, drafts: readonly Draft[]): readonly Draft[] {
  return drafts.flatMap(({ when, action }): readonly Draft[] => {
    if (when.type === "at") return when.atMs < endMs ? [] : [{ when, action }];
    return [{ when: { ...when, fromMs: Math.max(when.fromMs, endMs) }, action }];
  });
}

/**
 * A leader adds a fourth voter, and only this one receives the joint configuration. The other two elect a leader, which cancels the change.
 * These are the only faults of the seed, because others would disturb them. Needs four nodes.
 */
export function drawCancelledJoint(
  rng: Rng,
  { nodes, durationMs, raft }: Pick<FaultContext, "nodes" | "durationMs" | "raft">,
): readonly Fault[] {
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const order = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  const [leader = 0, , , added = 0] = order;
  const at = (timeouts: number): When => ({ type: "at", atMs: timeouts * timeoutMs });
  const changeTo = (count: number): Action => ({
    type: "change-members",
    voters: setOf(order.slice(0, count)),
    learners: 0,
    times: 1,
  });
  const joint = { event: "appends-joint", fromMs: 8 * timeoutMs, untilMs: durationMs } as const;
  const side = setOf([leader, added]);
  const drafts: readonly Draft[] = [
    { when: at(4), action: changeTo(3) },
    { when: at(7), action: { type: "transfer", to: leader } },
    { when: at(8), action: changeTo(4) },
    {
      when: { type: "on", ...joint, times: 1, delayMs: 0 },
      action: { type: "partition", side, clients: false, forMs: 8 * timeoutMs },
    },
    { when: at(14), action: { type: "cancel-change" } },
  ];
  return drafts.map((draft, id) => ({ id, ...draft }));
}

/**
 * A voter is down while another one is replaced, and the third loses its disk. It returns at a new address, and is cut off at first. It must
 * find the new voter, although neither log says where the other is. In some seeds, these are the only faults, because restarts would help.
 */
export function withMissedChange(schedule: Schedule): Schedule {
  const { seed, profile, nodes, raft, durationMs } = schedule;
  const rng = new Rng(seed, "generate missed change");
  if (profile !== "members" || nodes < 4 || !rng.chance(120_000)) return schedule;
  const timeoutMs = raft.electionTimeoutMs ?? 500;
  const order = rng.shuffled(Array.from({ length: nodes }, (_, slot) => slot));
  const [target = 0, lost = 0, replaced = 0, by = 0] = order;
  const forMs = rng.between(1, 8) * timeoutMs;
  const at = (timeouts: number, action: Action): Draft => ({
    when: { type: "at", atMs: timeouts * timeoutMs },
    action,
  });
  const drafts = [
    at(4, { type: "change-members", voters: setOf(order.slice(0, 3)), learners: 0, times: 1 }),
    at(8, { type: "crash", target, downMs: durationMs }),
    at(12, { type: "replace-member", target: replaced, by }),
    at(16, { type: "replace-disk", target: lost, downMs: 1 }),
    at(17, { type: "isolate", target, direction: "both", clients: false, forMs }),
    at(17, { type: "move", target, downMs: 1 }),
  ];
  return { ...schedule, faults: drafts.map((draft, id) => ({ id, ...draft })) };
}

/** Recovers or restores the cluster, mostly at a step of a change. */
function drawRecoveries(rng: Rng, { nodes, durationMs }: FaultContext): readonly Draft[] {
  return Array.from({ length: rng.pick([0, 0, 1, 3]) }, () => {
    const fromMs = rng.below(durationMs);
    const event = rng.pick([...MEMBER_EVENTS, "appends-joint", "appends-final"] as const);
    const delayMs = rng.between(0, 2 * WITHIN_MS);
    const when: When = rng.chance(250_000)
      ? { type: "at", atMs: fromMs }
      : { type: "on", event, fromMs, untilMs: durationMs, times: 1, delayMs };
    const downMs = rng.pick([1, 100]);
    const action: Action = rng.chance(700_000)
      ? { type: "recover", downMs }
      : { type: "restore", target: rng.below(nodes), afterMs: rng.pick([0, 1000]), downMs };
    return { when, action };
  });
}

/** Gives some nodes new addresses, or all of them at once. */
function drawMoves(rng: Rng, { nodes, durationMs }: FaultContext): readonly Draft[] {
  return Array.from({ length: rng.pick([0, 0, 0, 1, 4]) }, () => {
    const downMs = rng.pick([1, 100, 1000]);
    const target = rng.chance(400_000) ? "leader" : rng.below(nodes);
    const action: Action = rng.chance(300_000)
      ? { type: "move-all", downMs }
      : { type: "move", target, downMs };
    return { when: { type: "at", atMs: rng.below(durationMs) }, action };
  });
}

/** Lets some nodes start late. A cluster is only bootstrapped when all its first members are up. */
function drawLateStarts(rng: Rng, { nodes }: FaultContext): readonly Draft[] {
  if (!rng.chance(200_000)) return [];
  const downMs = rng.pick([1000, 3000]);
  return [
    { when: { type: "at", atMs: 0 }, action: { type: "crash", target: rng.below(nodes), downMs } },
  ];
}
