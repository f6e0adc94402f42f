/** Draws the schedules of the profile `platform`, in which a platform starts and stops the instances. */

import { Rng } from "../util/random.ts";
import type { Action, Target } from "./action.ts";
import { generateWith, type GenerateOptions } from "./generate.ts";
import { MEMBER_EVENTS } from "./schedule.ts";
import type { Fault, PlatformModel, Schedule, When } from "./schedule.ts";

/** The plan counts in election timeouts, so short ones give more changes in a run. */
const TIMEOUT_MS = 300;

type Draft = Omit<Fault, "id">;

/** Takes the clients, disks and links of the profile `crash`. A third of the seeds has no faults, but only what a platform does daily. */
export function generateForPlatform(seed: number, options: GenerateOptions): Schedule {
  const rng = new Rng(seed, "generate platform");
  const nodes = Math.max(4, options.nodes ?? 7);
  const { operationsPerSecond = 4 } = options;
  const isGentle = rng.chance(333_333);
  const base = generateWith(seed, "crash", { ...options, nodes, operationsPerSecond });
  const voters = nodes === 7 && rng.chance(150_000) ? 5 : 3;
  const platform: PlatformModel = {
    ...drawAccident(new Rng(seed, "generate accident")),
    voters,
    instances: Math.min(nodes - 1, voters + rng.pick([0, 0, 1, 1, 2])),
    zones: rng.pick([1, 2, 3, 3]),
    wrongAnswerPpm: rng.pick([0, 200_000, 600_000]),
  };
  const draws = new Draws(rng, nodes, base.durationMs);
  const drafts = [
    ...draws.bootstrap(isGentle),
    ...draws.some(rng.between(2, 6), () => draws.routine()),
    ...(isGentle ? [] : draws.some(rng.between(1, 8), () => draws.fault())),
    ...(isGentle ? [] : draws.duringChanges()),
    ...(isGentle ? [] : draws.longFaults()),
  ];
  return {
    ...base,
    profile: "platform",
    platform,
    raft: {
      ...base.raft,
      electionTimeoutMs: TIMEOUT_MS,
      heartbeatIntervalMs: 100,
      leaderGraceMs: 0,
      preVote: true,
      checkQuorum: true,
    },
    network: { ...base.network, ...(isGentle && { tailPpm: 0 }) },
    // Slow disks make the steps of a change last.
    disk: { ...base.disk, syncMaxUs: rng.pick([1000, 10_000, 40_000]) },
    stateOnDisk: undefined,
    verifyEveryMs: undefined,
    operations: base.operations.map((operation) => ({ ...operation, bytes: 40 })),
    faults: drafts.map((draft, id) => ({ ...draft, id })),
  };
}

function drawAccident(rng: Rng): Pick<PlatformModel, "accident" | "ephemeralDisk"> {
  const common = ["bad-release", "late-successors", "unhealthy-voters"] as const;
  const accident = rng.pick([...common, ...common, "blue-green", "shutdown"] as const);
  return { accident, ephemeralDisk: accident !== "shutdown" && rng.chance(500_000) };
}

class Draws {
  readonly #rng: Rng;
  readonly #nodes: number;
  readonly #durationMs: number;

  constructor(rng: Rng, nodes: number, durationMs: number) {
    this.#rng = rng;
    this.#nodes = nodes;
    this.#durationMs = durationMs;
  }

  /** Draws actions at random times. */
  some(count: number, draw: () => Action): readonly Draft[] {
    return Array.from({ length: count }, () => ({
      when: at(this.#rng.below(this.#durationMs)),
      action: draw(),
    }));
  }

  /** Draws up to three requests that race, and faults that interrupt them. */
  bootstrap(isGentle: boolean): readonly Draft[] {
    const rng = this.#rng;
    const requests = Array.from({ length: rng.between(1, 3) }, (): Draft => {
      const action = { type: "bootstrap", target: rng.below(this.#nodes) } as const;
      return { when: at(100 + rng.pick([0, 0, 5, 60, 500])), action };
    });
    const faults = Array.from({ length: isGentle ? 0 : rng.pick([0, 1, 2, 3]) }, (): Draft => {
      const when = rng.chance(300_000) ? this.#on("first-entry", 0) : at(rng.between(100, 250));
      return { when, action: this.fault(when.type === "on" ? "subject" : rng.below(4)) };
    });
    return [...requests, ...faults];
  }

  /** Draws what a platform does without any fault. */
  routine(): Action {
    const rng = this.#rng;
    const [target, count] = [this.#target(), rng.pick([1, 1, 2, 3])];
    return rng.pick<Action>([
      { type: "deploy", surge: rng.pick([1, 2, 7]), isHasty: false },
      { type: "deploy", surge: rng.pick([1, 7, 7]), isHasty: rng.chance(700_000) },
      { type: "launch", count },
      { type: "close", target, count },
      { type: "close", target, count: rng.pick([1, 2, 7]), downMs: this.#duration() },
      { type: "bootstrap", target },
    ]);
  }

  fault(target: Target = this.#target()): Action {
    const rng = this.#rng;
    const [forMs, side] = [this.#duration(), rng.below(2 ** this.#nodes)];
    const direction = rng.pick(["both", "both", "in", "out"] as const);
    return rng.pick<Action>([
      { type: "kill", target, count: rng.pick([1, 1, 2]), keepsName: false },
      { type: "kill", target, count: 1, keepsName: rng.chance(700_000) },
      { type: "crash", target, downMs: forMs },
      { type: "crash-many", target, count: rng.pick([2, 3, 7]), downMs: forMs },
      { type: "crash-on-write", target, writes: rng.between(1, 3), downMs: forMs },
      { type: "pause", target, forMs },
      { type: "isolate", target, direction, clients: false, forMs },
      { type: "partition", side, clients: false, forMs },
      { type: "quality", lossPpm: 200_000, duplicatePpm: 100_000, maxDelayUs: 150_000, forMs },
      rng.chance(500_000)
        ? { type: "move", target, downMs: forMs }
        : { type: "move-all", downMs: forMs },
    ]);
  }

  /** Draws faults that wait for a step of a change, which random times rarely hit. */
  duringChanges(): readonly Draft[] {
    const rng = this.#rng;
    const drafts = Array.from({ length: rng.between(0, 3) }, () => ({
      when: this.#on(rng.pick(MEMBER_EVENTS), rng.below(this.#durationMs / 2)),
      action: this.fault(),
    }));
    if (rng.chance(700_000)) return drafts;
    // Most changes have no successor, and each member's append is an event.
    const when = {
      ...this.#on("adds-members", rng.below(this.#durationMs / 2)),
      times: 20,
      delayMs: 0,
    };
    return [...drafts, { when, action: { type: "kill-successor" } }];
  }

  /** Draws faults that outlast the timeouts of an instance: a second cluster, and an outage during which instances close. */
  longFaults(): readonly Draft[] {
    const rng = this.#rng;
    const second: Action = { type: "second-cluster", forMs: TIMEOUT_MS * rng.between(4, 30) };
    const drafts = this.some(rng.pick([0, 0, 1]), () => second);
    if (rng.chance(600_000)) return drafts;
    const [atMs, forMs] = [rng.below(this.#durationMs / 2), TIMEOUT_MS * rng.between(23, 35)];
    const outage: Action = {
      type: "partition",
      side: rng.below(2 ** this.#nodes),
      clients: false,
      forMs,
    };
    const close: Action = {
      type: "close",
      target: this.#target(),
      count: rng.pick([2, 7, 7]),
      downMs: this.#duration(),
    };
    // The outage begins before or after the leader's first advice.
    return [
      ...drafts,
      { when: at(atMs + rng.pick([0, 0, 20, 200])), action: outage },
      { when: at(atMs + 10), action: close },
    ];
  }

  #on(event: (typeof MEMBER_EVENTS)[number], fromMs: number): When & { type: "on" } {
    const [times, delayMs] = [this.#rng.pick([1, 1, 2]), this.#rng.pick([1, 1, 3, 20])];
    return { type: "on", event, fromMs, untilMs: this.#durationMs, times, delayMs };
  }

  #target(): Target {
    return this.#rng.chance(300_000) ? "leader" : this.#rng.below(this.#nodes);
  }

  /** Some durations are so long that the leader replaces a voter. */
  #duration(): number {
    return this.#rng.between(10, TIMEOUT_MS * this.#rng.pick([2, 8, 40]));
  }
}

function at(atMs: number): When {
  return { type: "at", atMs };
}
