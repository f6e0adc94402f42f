/** Tests of every type of fault: it is generated, has a description, and violates no property. */

import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { describe, expect, test } from "vitest";
import { faultText } from "../../../../sim/simulator/report/fault-words.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Fault, Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import type {
  Action,
  ActionType,
  PlatformAction,
} from "../../../../sim/simulator/schedule/action.ts";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";

const CALM = generate(1, {
  profile: "calm",
  nodes: 5,
  durationMs: 3000,
  operationsPerSecond: 10,
});

/**
 * Ends soon after its faults. The time limits of the liveness phase are multiples of the election timeout. After random commands
 * and programs, a run waits until everything that they have created has expired.
 */
const MANY: Schedule = {
  ...CALM,
  raft: { ...CALM.raft, electionTimeoutMs: 400 },
  operations: CALM.operations.filter(({ type }) => type !== "command" && type !== "watch"),
};

/** One fault of each type, for a calm cluster of five nodes. `platform.slow.test.ts` has those of a platform. */
const ACTIONS: {
  readonly [Type in Exclude<ActionType, PlatformAction["type"]>]: Extract<Action, { type: Type }>;
} = {
  crash: { type: "crash", target: "leader", downMs: 100 },
  stop: { type: "stop", target: "leader", downMs: 100 },
  "crash-many": { type: "crash-many", target: 0, count: 4, downMs: 100 },
  "crash-on-write": { type: "crash-on-write", target: "leader", writes: 2, downMs: 100 },
  "crash-on-io": { type: "crash-on-io", target: "leader", operations: 2, downMs: 100 },
  pause: { type: "pause", target: "leader", forMs: 1000 },
  slow: { type: "slow", target: "leader", turnCostUs: 2000, forMs: 1000 },
  "clock-jump": { type: "clock-jump", target: 0, byMs: 1000 },
  "clock-drift": { type: "clock-drift", target: 0, ppm: 500_000, forMs: 1000 },
  isolate: { type: "isolate", target: "leader", direction: "both", clients: true, forMs: 1000 },
  partition: { type: "partition", side: 3, clients: true, forMs: 1000 },
  "one-way": { type: "one-way", side: 3, forMs: 1000 },
  cut: { type: "cut", from: "leader", to: "after-leader-1", forMs: 1000 },
  "max-size": { type: "max-size", target: "leader", maxBytes: 64, forMs: 1000 },
  "report-gone": { type: "report-gone", target: "leader", count: 4 },
  bridge: { type: "bridge", target: 2, forMs: 1000 },
  echo: { type: "echo", target: "leader", afterMs: 300, forMs: 1000 },
  ring: { type: "ring", forMs: 1000 },
  flapping: { type: "flapping", from: 0, to: 1, periodMs: 50, forMs: 1000 },
  clog: { type: "clog", from: 0, to: 1, forMs: 1000 },
  swizzle: { type: "swizzle", nodes: 3, stepMs: 50, forMs: 500 },
  quality: {
    type: "quality",
    lossPpm: 200_000,
    duplicatePpm: 200_000,
    maxDelayUs: 5000,
    forMs: 1000,
  },
  "bad-link": {
    type: "bad-link",
    from: "leader",
    to: "after-leader-1",
    lossPpm: 500_000,
    duplicatePpm: 200_000,
    maxDelayUs: 5000,
    forMs: 1000,
  },
  narrow: { type: "narrow", from: "leader", to: "after-leader-1", bytesPerMs: 1, forMs: 1000 },
  filter: { type: "filter", from: "leader", messages: ["AppendEntries"], forMs: 1000 },
  reset: { type: "reset", from: 0, to: 1 },
  "disk-stall": { type: "disk-stall", target: "leader", forMs: 1000 },
  "disk-slow": { type: "disk-slow", target: "leader", factor: 50, forMs: 1000 },
  "disk-fail": { type: "disk-fail", target: 0, code: "EIO", isApplied: true, downMs: 10 },
  "sync-fail": { type: "sync-fail", target: 0, downMs: 10 },
  "read-fail": { type: "read-fail", target: 0, downMs: 10 },
  "guard-fail": { type: "guard-fail", target: 0, downMs: 10 },
  quota: { type: "quota", target: 0, level: "full", forMs: 500 },
  "disk-full": { type: "disk-full", target: 0, forMs: 500 },
  "bit-rot": { type: "bit-rot", target: 0, downMs: 10 },
  damage: { type: "damage", target: 0, how: "gone", records: "state", isBudgeted: true },
  "lose-batch": { type: "lose-batch", target: 0, isBudgeted: true },
  "clog-clients": { type: "clog-clients", target: "leader", forMs: 1000 },
  "pause-client": { type: "pause-client", client: 0, forMs: 1000 },
  transfer: { type: "transfer", to: "after-leader-0" },
  propose: { type: "propose", target: "leader", count: 3 },
  "replace-disk": { type: "replace-disk", target: "leader", downMs: 100 },
  "foreign-member": { type: "foreign-member", target: "leader", forMs: 1500 },
  "short-list": { type: "short-list", target: 1, count: 2, forMs: 100 },
  move: { type: "move", target: "leader", downMs: 100 },
  "move-all": { type: "move-all", downMs: 100 },
  "new-cluster": { type: "new-cluster", downMs: 100 },
  recover: { type: "recover", downMs: 100 },
  restore: { type: "restore", target: 1, afterMs: 100, downMs: 100 },
  "change-members": { type: "change-members", voters: 0b0111, learners: 0b1000, times: 2 },
  "remove-member": { type: "remove-member", target: "leader" },
  "replace-member": { type: "replace-member", target: 0, by: 0 },
  "rebuild-member": { type: "rebuild-member", target: 1, by: 4 },
  "cancel-change": { type: "cancel-change" },
};

const at = (atMs: number, action: Action, id = 0): Fault => ({
  id,
  when: { type: "at", atMs },
  action,
});

/** Damages every disk, and restarts its node at once. */
function everywhere(isBudgeted: boolean): readonly Fault[] {
  return MANY.clocks.flatMap((_, target) => [
    at(1500, { ...ACTIONS.damage, target, isBudgeted }, target),
    at(1501, { type: "crash", target, downMs: 1 }, 10 + target),
  ]);
}

async function eventsOf(schedule: Schedule): Promise<TraceEvent[]> {
  const events: TraceEvent[] = [];
  const { violation } = await runSchedule(schedule, { onEvent: (event) => events.push(event) });
  expect(violation).toBeUndefined();
  return events;
}

describe("faults", () => {
  test("some seed of the default profile or of members generates each type of fault", () => {
    const drawn = new Set<ActionType>();
    for (let seed = 1; seed <= 100; seed += 1) {
      for (const profile of ["default", "members"] as const)
        for (const { action } of generate(seed, { profile }).faults) drawn.add(action.type);
    }
    expect(drawn).toEqual(new Set(Object.keys(ACTIONS)));
  });

  test.each(Object.values(ACTIONS))(
    "a fault of type $type occurs, has a description, and violates no property",
    async (action) => {
      const { violation, counts } = await runSchedule({ ...MANY, faults: [at(1500, action)] });
      expect(violation).toBeUndefined();
      expect(counts.faults).toEqual({ [action.type]: 1 });
      expect(faultText(action, [0, 1])).not.toMatch(/undefined|NaN|object/);
    },
  );
});

/** Returns the time from the crash of a leader until another one commits an entry, in election timeouts. */
async function failover(seed: number, nodes: number, reportsCrashes: boolean): Promise<number> {
  const calm = generate(seed, { profile: "calm", nodes, durationMs: 3000 });
  const events = await eventsOf({
    ...calm,
    raft: { ...calm.raft, electionTimeoutMs: 500 },
    operations: calm.operations.filter(({ type }) => type === "put"),
    faults: [at(1500, { type: "crash", target: "leader", downMs: 3000 })],
    liveness: false,
    reportsCrashes,
  });
  const term = Math.max(...events.map((each) => (each.type === "commit" ? each.term : 0)));
  const commit = events.find((each) => each.type === "commit" && each.term === term);
  return ((commit?.timeUs ?? Infinity) / 1000 - 1500) / 500;
}

describe("reported crashes", () => {
  test.each([3, 5])(
    "rule 108: %i nodes replace a leader that is reported gone much sooner",
    async (nodes) => {
      for (const seed of [1, 2, 3]) {
        const timeouts = await failover(seed, nodes, true);
        expect(timeouts, `seed ${seed}`).toBeGreaterThan(0);
        expect(timeouts, `seed ${seed}`).toBeLessThan(0.3);
      }
    },
  );

  test.each([3, 5])(
    "rule 120: %i nodes replace a silent leader before any election timeout",
    async (nodes) => {
      const timeouts = await failover(1, nodes, false);
      expect(timeouts).toBeGreaterThan(0.3);
      expect(timeouts).toBeLessThan(0.8);
    },
  );
});

const replaced = (atMs: number, target: number): Fault =>
  at(atMs, { ...ACTIONS["replace-disk"], target }, target);

describe("replaced disks", () => {
  test("a member with a replaced disk waits without voting, and the others continue", async () => {
    const events = await eventsOf({ ...MANY, durationMs: 6000, faults: [replaced(2700, 0)] });
    const later = events.slice(
      events.findIndex((event) => event.type === "fault" && event.action.type === "replace-disk"),
    );
    const sent = later.flatMap((event) =>
      event.type === "send" && event.node === 0 ? event.message : [],
    );
    expect(new Set(sent)).toEqual(new Set(["Bootstrap"]));
    expect(later.some((event) => event.type === "commit")).toBe(true);
    const core = later.flatMap((event) => (event.type === "phase" ? event.core : []));
    expect(core.length).toBeGreaterThanOrEqual(3);
    expect(core).not.toContain(0);
  });

  test("only a minority of the disks is replaced", async () => {
    const faults = MANY.clocks.map((_, target) => replaced(2700, target));
    const { counts } = await runSchedule({ ...MANY, faults });
    expect(counts.faults["replace-disk"]).toBe(2);
  });
});

/** Crashes a node before it has written anything, so that it starts for the first time after `downMs`. */
const startLate = (target: number, downMs: number): Fault =>
  at(0, { type: "crash", target, downMs }, target);

describe("bootstraps", () => {
  test("the cluster is bootstrapped when the last member starts for the first time", async () => {
    const events = await eventsOf({ ...MANY, faults: [startLate(3, 1500)] });
    const first = events.find(({ type }) => type === "commit");
    expect(first?.timeUs).toBeGreaterThan(1_500_000);
    expect(first?.timeUs).toBeLessThan(3_000_000);
  });

  test("a member that has bootstrapped a cluster alone goes on, and the others wait", async () => {
    const alone: Action = { type: "short-list", target: 0, count: 1, forMs: 1000 };
    const events = await eventsOf({ ...MANY, faults: [at(0, alone), startLate(1, 500)] });
    const nodes = events.flatMap((event) => (event.type === "commit" ? event.node : []));
    expect(new Set(nodes)).toEqual(new Set([0]));
    expect(events.filter(({ type }) => type === "phase").at(-1)).toMatchObject({ core: [0] });
  });

  test("members with different lists bootstrap no cluster until their lists are the same", async () => {
    const shorter: Action = { type: "short-list", target: 1, count: 3, forMs: 1500 };
    const events = await eventsOf({ ...MANY, faults: [at(0, shorter)] });
    const first = events.find(({ type }) => type === "commit");
    expect(first?.timeUs).toBeGreaterThan(1_500_000);
  });

  test("a disk that is replaced during the bootstrap takes part with its new id", async () => {
    for (const atMs of [1, 5, 20]) {
      const events = await eventsOf({ ...MANY, faults: [replaced(atMs, 2)] });
      expect(events.some(({ type }) => type === "commit")).toBe(true);
    }
  });
});

describe("nodes that move", () => {
  test.each([ACTIONS.move, ACTIONS["move-all"]])(
    "members and clients find each other after a fault of type $type",
    async (action) => {
      const events = await eventsOf({ ...MANY, faults: [at(1500, action)] });
      const later = events.slice(events.findIndex(({ type }) => type === "fault"));
      const committing = later.flatMap((event) => (event.type === "commit" ? event.node : []));
      expect(new Set(committing)).toEqual(new Set([0, 1, 2, 3, 4]));
      expect(
        later.some((event) => event.type === "return" && event.operation.outcome === "ok"),
      ).toBe(true);
    },
  );

  test("rule 77: the old process of a member notices that the member runs elsewhere with a new disk", async () => {
    const events = await eventsOf({ ...MANY, faults: [at(1500, ACTIONS["rebuild-member"])] });
    const doneAt = events.findIndex(
      (event) => event.type === "operator" && event.text === "changeMembers succeeds",
    );
    const stoppedAt = events.findIndex(({ type }) => type === "stop");
    expect(doneAt).toBeGreaterThan(0);
    expect(stoppedAt).toBeGreaterThan(doneAt);
    expect(events[stoppedAt]).toMatchObject({ node: 1, code: "RAFT_REMOVED" });
  });
});

describe("permanently damaged disks", () => {
  test.each([
    ["damage", { ...ACTIONS.damage, records: "log", how: "rot" }],
    ["damage", { ...ACTIONS.damage, records: "log", how: "gone" }],
    ["damage", { ...ACTIONS.damage, records: "log", how: "exchanged" }],
    ["damage", ACTIONS.damage],
    ["lose-batch", ACTIONS["lose-batch"]],
  ] as const)(
    "a node with a damaged disk stops with RAFT_CORRUPT and stays down, and the others continue (%s)",
    async (_, action) => {
      // The damage is in the first entries. Without a snapshot, the node must read them when it restarts.
      const damaged = { ...MANY, snapshot: { everyEntries: 10_000 } };
      const crash: Action = { type: "crash", target: 0, downMs: 1 };
      const events = await eventsOf({ ...damaged, faults: [at(1500, action), at(1500, crash, 1)] });

      const told = events.findIndex((event) => event.type === "damage");
      const stopped = events.findIndex((event) => event.type === "stop");
      expect(told).toBeGreaterThan(0);
      expect(events[stopped]).toMatchObject({ node: 0, code: "RAFT_CORRUPT" });
      const later = events.slice(stopped);
      expect(later.some((event) => event.type === "start" && event.node === 0)).toBe(false);
      expect(later.some((event) => event.type === "commit")).toBe(true);
      const core = later.flatMap((event) => (event.type === "phase" ? event.core : []));
      expect(core.length).toBeGreaterThanOrEqual(3);
      expect(core).not.toContain(0);
    },
  );

  test("only a minority of the disks is damaged, unless the damage is not budgeted", async () => {
    for (const [isBudgeted, count] of [
      [true, 2],
      [false, 5],
    ] as const) {
      const events = await eventsOf({ ...MANY, faults: everywhere(isBudgeted) });
      expect(events.filter(({ type }) => type === "damage")).toHaveLength(count);
      expect(events.filter(({ type }) => type === "stop")).toHaveLength(count);
    }
  });
});

test("followers install snapshots with several chunks if values are large", async () => {
  const operations = MANY.operations.map((operation, n) => ({
    ...operation,
    type: "put" as const,
    // While the follower is cut off.
    atMs: 600 + 50 * n,
    key: n % 5,
    bytes: 200_000,
  }));
  const events = await eventsOf({
    ...MANY,
    operations,
    snapshot: { everyEntries: 10, keepEntries: 0 },
    faults: [at(500, { ...ACTIONS.isolate, target: 1, forMs: 2000 })],
  });
  const chunks = events.flatMap((event) =>
    event.type === "send" && event.message === "SnapshotChunk" ? [event.text] : [],
  );
  expect(chunks.some((text) => text.startsWith("chunk 2 "))).toBe(true);
  expect(events.some((event) => event.type === "snapshot-installed")).toBe(true);
});
