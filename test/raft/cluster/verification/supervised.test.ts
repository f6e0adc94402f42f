/** Members with the state machine of a definition: cheap comparisons, readiness, and the snapshot at a stop. */

import { describe, expect, test } from "vitest";
import { pause } from "../../../../src/raft/util/scope.ts";
import { Cluster, type JournalOptions } from "../../../support/cluster.ts";
import type { ExtendedMachine } from "../../../../src/raft/interfaces/extension.ts";

type Code = (amount: number) => number;
const right: Code = (amount) => amount;
const misreading: Code = (amount) => amount % 1000;

/** Starts members whose state is one balance. Each runs the code that it was started with. */
async function start(codes: readonly Code[], options: JournalOptions = {}) {
  const cluster = Cluster.prepare({ size: codes.length, diskMs: () => 1 });
  const { clock } = cluster;
  const costs = { heldMs: 0, laterMs: 0, snapshotMs: 0, padding: 0, readings: 0 };
  const states = new Map<
    string,
    { balance: number; snapshotObstacle: string | undefined; doubt: string | undefined }
  >();
  const boot = async (id: string, code: Code) => {
    const state = { balance: 0, changedAt: 0, snapshotObstacle: undefined, doubt: undefined };
    const hooks = {
      start: () => undefined,
      onTurn: () => undefined,
      holdsCommands: () => false,
      waitsForTurn: () => false,
      decide: () => undefined,
      whileLeading: () => undefined,
    };
    states.set(id, state);
    const fixed = {
      wantsRepair: false,
      needsOperator: false,
      wayOut: "",
      snapshotThrough: 0,
      unsureThrough: 0,
    };
    const stateMachine: JournalOptions["stateMachine"] & Pick<ExtendedMachine, "extension"> = {
      name: "balance",
      extension: { supervised: Object.assign(state, hooks, fixed) },
      apply: (commands) =>
        commands.map(({ index, payload }) => {
          state.changedAt = index;
          return (state.balance += code(Number(Buffer.from(payload).toString())));
        }),
      query: () => [],
      async *records() {
        const text = String(state.balance);
        costs.readings += 1;
        await pause(clock, costs.heldMs);
        yield [["state/balance", text] as const];
        await pause(clock, costs.laterMs);
      },
      async *snapshot() {
        yield Buffer.from(JSON.stringify(state).padEnd(costs.padding));
        await pause(clock, costs.snapshotMs);
      },
      async restore(chunks) {
        let text = "";
        for await (const chunk of chunks) text += Buffer.from(chunk).toString();
        Object.assign(state, JSON.parse(text));
      },
    };
    return (await cluster.boot(id, undefined, { ...options, stateMachine })).node;
  };
  const add = async (amount: number) =>
    clock.settle((await cluster.leader()).propose(Buffer.from(String(amount))));
  const timeOf = async (work: Promise<unknown>) => {
    const before = clock.now();
    await clock.settle(work);
    return clock.now() - before;
  };
  const nodes = () => cluster.ids.map((id) => cluster.node(id));
  for (const [at, code] of codes.entries()) await boot(`n${at + 1}`, code);
  await clock.settle((await cluster.leader()).transferLeadership("n1"));
  await add(60);
  return {
    cluster,
    clock,
    costs,
    states,
    boot,
    add,
    timeOf,
    restart: (id: string, code: Code) => cluster.shutDown(id).then(() => boot(id, code)),
    allReady: () => timeOf(Promise.all(nodes().map((node) => node.ready()))),
    stopAll: () => timeOf(Promise.all(nodes().map((node) => node.stop()))),
    balances: () => [...states.values()].map(({ balance }) => balance),
    saved: () =>
      nodes()
        .filter(({ state }) => state.snapshot.lastIncluded.index > 1)
        .map(({ id }) => id),
  };
}

const THREE = [right, right, right];

describe("comparisons after commands @slow", () => {
  test.each([
    ["different", false],
    ["no-majority", true],
  ])("a misread command shows as %s within 6 s (a member is down: %s)", async (outcome, isDown) => {
    const { cluster, clock, add } = await start([right, misreading, right]);
    if (isDown) cluster.crash("n3");
    await clock.advance(5500);

    await add(1000);
    await clock.advance(6000);

    expect(cluster.node("n1").status().verification?.outcome).toBe(outcome);
  });

  test("a member that was cut off is compared when it is back, without further commands", async () => {
    const { cluster, clock, add } = await start([right, right, misreading]);
    cluster.cutOff("n3");
    await add(1000);
    await clock.advance(7000);

    cluster.network.healAll();
    await clock.advance(15_000);

    expect(cluster.node("n3").status().waitingFor).toContain("differs");
  });

  test("an idle cluster compares once, and logs nothing about it", async () => {
    const { cluster, clock, costs } = await start(THREE);

    await clock.advance(40_000);

    expect(costs.readings).toBe(3);
    expect(cluster.log.join()).not.toContain("equal");
  });

  test("verifyEveryMs: 0 turns off all comparisons", async () => {
    const { clock, costs, restart, allReady } = await start(THREE, { verifyEveryMs: 0 });

    await clock.advance(15_000);
    await restart("n2", right);
    await allReady();

    expect(costs.readings).toBe(0);
  });

  test("comparisons take at most 3 % of the time", async () => {
    const { clock, costs, add } = await start([right]);
    Object.assign(costs, { heldMs: 150, laterMs: 150 });

    for (let second = 0; second < 100; second += 1) await add(1).then(() => clock.advance(1000));

    expect(costs.readings).toBeGreaterThan(100 / 15);
    expect(costs.readings * 300).toBeLessThanOrEqual(3000);
  });

  test("an expensive comparison is not repeated, even by a leader that was restarted", async () => {
    const { cluster, clock, costs, add, restart, allReady } = await start(THREE);
    costs.heldMs = 201;
    await clock.advance(7000);

    for (const id of cluster.ids)
      await add(1)
        .then(() => restart(id, right))
        .then(allReady);
    await clock.advance(20_000);

    expect(costs.readings).toBe(3);
  });

  test("one pause of all members does not end the frequent comparisons", async () => {
    const { clock, costs, add } = await start(THREE);

    for (const heldMs of [10, 300, 10]) {
      Object.assign(costs, { heldMs, readings: 0 });
      await add(1);
      await clock.advance(10_000);
    }

    expect(costs.readings).toBe(3);
  });

  test("a large snapshot counts as expensive after a restart of all members", async () => {
    const { clock, costs, boot, stopAll } = await start([right]);
    costs.padding = 8_100_000;
    await stopAll();

    await boot("n1", right);
    await clock.advance(15_000);

    expect(costs.readings).toBe(0);
  });
});

describe("readiness after a restart @slow", () => {
  test.each<[string, number, string[], Code, string[] | undefined]>([
    ["quorate repair n3", 60, ["n3"], misreading, undefined],
    ["quorate repair OTHER --from n3", 1060, ["n1", "n2"], right, ["n3"]],
  ])(
    "a member that differs is never ready, until the advice is followed: %s",
    async (advice, balance, ids, code, from) => {
      const world = await start([misreading, misreading, misreading]);
      await world.add(1000);
      world.cluster.crash("n3");
      const node = await world.boot("n3", right);
      let wasReady = false;
      node.ready().then(
        () => (wasReady = true),
        () => undefined,
      );
      await world.clock.advance(12_000);
      expect([wasReady, node.status().waitingFor]).toEqual([
        false,
        expect.stringContaining(advice),
      ]);

      for (const id of ids) {
        await world.clock.settle(world.cluster.node(id).repair({ from }));
        await world.restart(id, code);
      }

      expect(await world.allReady()).toBeLessThan(15_000);
      expect(world.balances()).toEqual([balance, balance, balance]);
    },
  );

  test("the comparison adds less than 100 ms to a start, also with a member down", async () => {
    const times = [];
    for (const options of [{ verifyEveryMs: 0 }, {}]) {
      const { cluster, clock, restart, timeOf } = await start([...THREE, right, right], options);
      cluster.crash("n5");
      await clock.advance(2000);
      times.push(await timeOf((await restart("n2", right)).ready()));
    }

    expect(times[1]).toBeLessThan(Number(times[0]) + 100);
  });

  test("a clock in apply holds nobody, but is logged", async () => {
    let time = Date.now();
    const now = () => (time += 1);
    const { cluster, restart, allReady } = await start([now, now, now]);

    await restart("n2", now);

    expect(await allReady()).toBeLessThan(1000);
    expect(cluster.log.join()).toContain("no majority of the members has the same");
  });
});

describe("the snapshot at a stop @slow", () => {
  test.each([[[right]], [THREE]])(
    "members that stop at once are quick, and another rounding does not change the past (%#)",
    async (codes) => {
      const { cluster, boot, stopAll, allReady, balances } = await start(codes);

      expect(await stopAll()).toBeLessThan(150);
      for (const id of cluster.ids) await boot(id, (amount) => amount + 1e-9);
      await allReady();

      expect(balances()).toEqual(codes.map(() => 60));
    },
  );

  test.each(["n1 n2 n3", "n3 n2 n1"])(
    "members that stop in the order %s are quick",
    async (order) => {
      const { cluster, timeOf, saved } = await start(THREE);

      for (const id of order.split(" "))
        expect(await timeOf(cluster.node(id).stop())).toBeLessThan(150);

      expect(saved()).toEqual(cluster.ids);
    },
  );

  test.each(["at once", "in turn"])(
    "neither side saves a difference that is found as they stop %s",
    async (how) => {
      const { cluster, add, stopAll, saved } = await start([right, misreading, misreading]);
      await add(1000);

      await (how === "at once" ? stopAll() : cluster.stop());

      expect(saved()).toEqual([]);
    },
  );

  test.each([
    ["doubt", []],
    ["unserializable", ["n1", "n3"]],
  ])("with %s on n2, the members that save are %j", async (problem, ids) => {
    const { cluster, states, stopAll, saved } = await start(THREE);
    const doubt = problem === "doubt" ? "some reason" : undefined;
    Object.assign(states.get("n2") ?? {}, { doubt, snapshotObstacle: "some reason" });

    expect(await stopAll()).toBeLessThan(150);

    expect(saved()).toEqual(ids);
    expect(cluster.log.join()).toContain("commands again: some reason");
  });

  test("a leader hands over before its snapshot, and a signal gives the snapshot up", async () => {
    const { cluster, clock, costs, saved } = await start(THREE);
    const [node, limit] = [cluster.node("n1"), new AbortController()];
    costs.snapshotMs = 400;

    const stopped = node.stop({ signal: limit.signal });
    await clock.advance(200);
    expect(node.status().leader).toMatch(/n[23]/);
    limit.abort();
    await clock.settle(stopped);

    expect(saved()).toEqual([]);
  });

  test("members that differ delay their periodic snapshots, but not forever", async () => {
    const { clock, add, saved } = await start([right, right, misreading], {
      snapshot: { everyEntries: 10 },
    });
    await add(1000);
    await clock.advance(6000);

    for (let count = 0; count < 30; count += 1) await add(1);
    expect(saved()).toEqual([]);
    for (let count = 0; count < 90; count += 1) await add(1);

    expect(saved()).toHaveLength(3);
  });
});
