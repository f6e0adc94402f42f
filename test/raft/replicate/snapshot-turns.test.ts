/** Rule 149: members take long snapshots one at a time, and a leader hands over first. */
// @module-tag slow

import { expect, test } from "vitest";
import type { Supervised } from "../../../src/raft/interfaces/extension.ts";
import type { Machine } from "../../../src/raft/definition/machine.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { LOW } from "../../support/disks.ts";
import { membersWith } from "./members.ts";

/** A walk of the state takes one step for each 2048 values. */
const STEP_MS = 500;
const [SHORT, LONG] = [1000, 9000];

/** With a command in each 100 ms, a snapshot is due after 20 s. */
const EVERY_ENTRIES = 200;

const v1 = {
  name: "rows",
  initial: { rows: [] as unknown[], count: 0 },
  commands: {
    fill: (state: { rows: unknown[] }, count: number) => void (state.rows = Array(count).fill(0)),
    add: (state: { count: number }) => (state.count += 1),
  },
};

async function started({ size = 3, rows = LONG, bounds = {} } = {}) {
  const machines = new Map<number, Machine>();
  const members = await membersWith(
    {
      node: {
        snapshot: { everyEntries: EVERY_ENTRIES },
        verifyEveryMs: 0,
        bounds: { ...BOUNDS, ...bounds },
      },
      prepare({ machine, extension }, n) {
        machines.set(n, machine);
        slowDown(extension?.supervised as Supervised);
      },
    },
    ...Array.from({ length: size }, () => v1),
  );
  const { at, clock } = members;
  await members.propose(1, "fill", rows);
  const all = [...machines.keys()];
  /** The members in the order in which their snapshots began, each with `!` if it led then. */
  const order: string[] = [];
  const seen = { order, longestMs: 0, mostAtOnce: 0 };
  let holding: number[] = [];

  /** Sends a command from each caller in each 100 ms, until `isOver` or for `ms`. Returns the time that has passed. */
  async function run(ms: number, isOver = () => false, callers = [1]): Promise<number> {
    const startedAt = clock.now();
    while (clock.now() < startedAt + ms && !isOver()) {
      const sentAt = clock.now();
      const onEnd = () => (seen.longestMs = Math.max(seen.longestMs, clock.now() - sentAt));
      for (const n of callers) at(n).propose("add").then(onEnd, onEnd);
      await clock.advance(100);
      const now = all.filter((n) => machines.get(n)?.state.busy !== undefined);
      for (const n of now)
        if (!holding.includes(n)) order.push(at(n).node.isLeader ? `${n}!` : `${n}`);
      seen.mostAtOnce = Math.max(seen.mostAtOnce, (holding = now).length);
    }
    return clock.now() - startedAt;
  }

  return {
    ...members,
    machines,
    seen,
    run,
    untilSnapshots: (count: number) => run(200_000, () => order.length >= count),
    handOvers: () => all.flatMap((n) => at(n).logger.text.match(/hands over to n\d/g) ?? []),
    leader: () => all.find((n) => at(n).node.isLeader) as number,
  };
}

/** Gives each step of a walk a slice of its own, and a pause after it. */
function slowDown(machine: Supervised): void {
  const start = machine.start.bind(machine);
  machine.start = ({ clock, ...host }) => {
    let workedMs = 0;
    const now = () => clock.now() + (workedMs += 10);
    const defer = (callback: () => void) => void clock.setTimer(STEP_MS, callback);
    start({ ...host, clock: Object.assign(Object.create(clock) as typeof clock, { now, defer }) });
  };
}

test("rule 149: followers go first, then the leader hands over, and no command on any member waits", async () => {
  const { seen, run, handOvers } = await started();

  await run(30_000, () => seen.order.length === 3, [1, 2, 3]);
  await run(3000, undefined, [1, 2, 3]);

  expect([seen.order.slice(0, 3), seen.mostAtOnce]).toEqual([["2", "3", "1"], 1]);
  expect(handOvers()).toEqual(["hands over to n3"]);
  expect(seen.longestMs).toBeLessThan(100);
});

test("rule 149: a short snapshot needs no turn and no hand-over", async () => {
  const { at, run, handOvers } = await started({ rows: SHORT });

  await run(20_500);

  for (const n of [1, 2, 3]) expect(at(n).node.status().snapshotIndex).toBeGreaterThan(190);
  expect(handOvers()).toEqual([]);
});

test.each([
  ["a cluster of one", 1, []],
  ["a leader whose followers are dead", 3, [2, 3]],
  ["a follower whose leader is dead", 3, [1, 3]],
])("rule 149: %s takes its snapshot within seconds", async (_, size, dead: number[]) => {
  const { at, clock, lostTypes, run, handOvers } = await started({ size });
  lostTypes.add("AnnouncementResponse");
  await run(20_500);

  for (const n of dead) await at(n).kill();
  await clock.advance(7000);

  expect(at(dead.includes(1) ? 2 : 1).node.status().snapshotIndex).toBeGreaterThan(190);
  expect(handOvers()).toEqual([]);
});

test("rule 149: the turn of a member that dies passes on", async () => {
  const { at, seen, untilSnapshots, handOvers } = await started();
  await untilSnapshots(1);

  await at(2).kill();

  expect(await untilSnapshots(3)).toBeLessThan(8000);
  expect([seen.order, handOvers()]).toEqual([["2", "3", "1"], ["hands over to n3"]]);
});

test("rule 149: the next leaders wait for the end of the rest, even if the one that has handed over is dead", async () => {
  const { at, seen, lead, run, untilSnapshots, handOvers } = await started({
    size: 5,
    bounds: { handOverRestMs: 60_000 },
  });
  await untilSnapshots(5);
  await at(1).kill();
  await lead(2);

  const tookMs = await run(100_000, () => handOvers().length === 2, [2]);
  await run(10_000, () => seen.order.slice(5).includes("2"), [2]);

  expect(tookMs).toBeGreaterThan(58_000);
  expect(tookMs).toBeLessThan(72_000);
  expect(seen.order.slice(5)).toContain("2");
  expect(seen.order.join()).not.toContain("!");
});

test.each([
  ["time", { turnWaitMs: 10_000 }],
  ["growth of the log", { turnWaitBytes: 8000 }],
])("rule 149: the %s bounds the wait if no turn comes, and the leader flaps", async (_, bounds) => {
  const { seen, lostTypes, lead, leader, run } = await started({ bounds });
  lostTypes.add("AnnouncementResponse");
  await run(21_000);
  expect(seen.order).toEqual([]);

  for (let round = 0; round < 5; round += 1) {
    await lead((leader() % 3) + 1);
    await run(2000);
  }

  expect(seen.order).toHaveLength(3);
});

test("rule 149: a member with a short disk waits for no turn", async () => {
  const { at, seen, lostTypes, settle, storageOf, run } = await started();
  lostTypes.add("AnnouncementResponse");
  await run(21_000);

  Object.defineProperty(storageOf(2), "diskUsage", {
    value: { ...LOW, availableBytes: 1, freeBytes: 2 ** 24 },
  });
  for (let n = 0; n < 5; n += 1) await settle(at(1).propose("add", "x".repeat(500_000)));
  await run(500);

  expect(seen.order).toEqual(["2"]);
});

test("rule 149: a member that stops waits for no turn", async () => {
  const { at, lostTypes, run } = await started();
  lostTypes.add("AnnouncementResponse");
  await run(21_000);

  await at(2).close();

  expect(at(2).node.status().snapshotIndex).toBeGreaterThan(200);
});

test("rule 149: the next leader has applied its log, even if another member has the newer snapshot", async () => {
  const { machines, run, untilSnapshots, handOvers } = await started();
  await untilSnapshots(2);
  const slow = machines.get(3) as Machine;
  const apply = slow.apply.bind(slow);
  let resume!: () => void;
  const stuck = new Promise<void>((resolve) => (resume = resolve));
  slow.apply = (...given) => stuck.then(() => apply(...given));

  await run(6000);

  expect(handOvers()).toEqual(["hands over to n2"]);
  resume();
});

test("rule 149: a leader does not hand over while a switch is open", async () => {
  const { seen, deploy, untilSnapshots, handOvers } = await started();
  await deploy({ ...v1, version: 2, previous: v1 }, 3);

  await untilSnapshots(3);

  expect([seen.order.includes("1!"), seen.mostAtOnce, handOvers()]).toEqual([true, 1, []]);
});

test("rule 149: a leader does not hand over while a follower is in doubt", async () => {
  const { seen, deploy, lostTypes, untilSnapshots, handOvers } = await started();
  lostTypes.add("RepairRequest");
  await deploy({ ...v1, commands: { ...v1.commands, add: () => JSON.parse("{") as unknown } }, 3);

  await untilSnapshots(2);

  expect([seen.order.includes("1!"), seen.mostAtOnce, handOvers()]).toEqual([true, 1, []]);
});

test("rule 149: the snapshot after a switch waits for no turn", async () => {
  const { at, clock, deploy, machines, handOvers } = await started();
  await deploy({ ...v1, version: 2, previous: v1 }, 1, 2, 3);

  await clock.advance(4000);

  for (const [n, { snapshotThrough, version }] of machines)
    expect([version, at(n).node.status().snapshotIndex >= snapshotThrough]).toEqual([2, true]);
  expect(handOvers()).toEqual([]);
});
