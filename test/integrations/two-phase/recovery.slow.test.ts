/** Tests of the recovery of two-phase commit. */

import { describe, expect, test } from "vitest";
import { twoPhaseMetrics } from "../../../src/store/metrics/index.ts";
import type { MemoryDisk } from "../../../src/raft/storage/memory.ts";
import { copyOf } from "../../store/support/copies.ts";
import { Gate, hang, refuse } from "../../store/support/fake-participant.ts";
import { EVERYWHERE, loggerFor, NOWHERE, order, Shop } from "./shop.ts";
import { listTwoPhase, twoPhase } from "../../../src/integrations/two-phase/index.ts";

/** Leaves a decided transaction that these participants have not committed. Returns its id. */
async function leaveDecided(
  shop: Shop,
  names: readonly ("a" | "b")[],
  { orders } = shop.process(),
): Promise<string> {
  for (const name of names) shop[name].before.commit = refuse;
  const { id } = await shop.clock.settle(orders.run(order));
  for (const name of names) shop[name].before = {};
  shop.events.length = 0;
  return id;
}

/** Leaves prepared changes without a record. */
async function leaveAbandoned(shop: Shop): Promise<void> {
  shop.a.before.abort = shop.b.before.abort = refuse;
  await shop.failure(shop.process().orders.run((tx) => order(tx).then(refuse)));
  shop.a.before = {};
  shop.b.before = {};
  shop.events.length = 0;
}

test("recovery waits for a slow coordinator", async () => {
  const shop = await Shop.start();
  const gate = new Gate();
  shop.b.before.prepare = gate.wait;
  const running = shop.process().orders.run(order);

  await shop.recover(8000);
  gate.open();

  await shop.clock.settle(running);
  expect(await shop.state()).toEqual(EVERYWHERE);
});

test("recovery ends nothing while it only reaches a member that is cut off", async () => {
  const shop = await Shop.start();
  const { cluster } = shop.world;
  const [follower] = cluster.followersOf(await cluster.leader());
  const id = follower?.status().id ?? "";
  const client = shop.world.client(id, { logger: loggerFor([]) });
  await shop.clock.settle(client.status());
  cluster.cutOff(id);
  for (const other of cluster.ids) if (other !== id) cluster.network.cut("client 0", other);
  await leaveDecided(shop, ["b"]);

  void twoPhase(client, "orders", { b: shop.b }).recover();
  await shop.clock.advance(15_000);

  expect(shop.b.calls.filter((call) => call === "prepared")).toHaveLength(2);
  expect(await shop.state()).toEqual({ ...EVERYWHERE, b: [], prepared: 1, records: 1 });
});

test("recovery aborts a prepare that arrives after its abort, and a repeated run has a new id", async () => {
  const shop = await Shop.start();
  const { orders } = shop.process();
  const gate = new Gate();
  await shop.failure(orders.run((tx) => tx.prepare("b", gate.wait), { timeoutMs: 500 }));
  gate.open();
  await shop.clock.until(() => shop.b.changes.size === 1);
  const [id] = shop.b.changes.keys();

  const again = await shop.clock.settle(orders.run(order));
  await shop.recover(100);

  expect(again.id).not.toBe(id);
  expect(await shop.state()).toEqual(EVERYWHERE);
  expect(shop.events).toMatchObject([{ type: "aborted", name: "orders", participant: "b", id }]);
});

test("processes that know one participant each finish a transaction together", async () => {
  const shop = await Shop.start();
  const id = await leaveDecided(shop, ["a", "b"]);
  const { client } = shop.process();

  void twoPhase(client, "orders", { a: shop.a }).recover();
  await shop.clock.advance(5000);

  expect(await shop.state()).toEqual({ ...EVERYWHERE, b: [], prepared: 1, records: 1 });
  expect(shop.events).toContainEqual(
    expect.objectContaining({ type: "committed", participant: "a", id }),
  );
  expect(shop.events.at(-1)).toMatchObject({ type: "unknown-participant", participant: "b", id });
  expect(shop.warnings).toEqual([expect.stringContaining('this process has no participant "b"')]);
  void twoPhase(client, "orders", { b: shop.b }).recover();
  await shop.clock.advance(100);
  expect(await shop.state()).toEqual(EVERYWHERE);
});

test("several processes recover one transaction in their first round", async () => {
  const shop = await Shop.start();
  await leaveDecided(shop, ["a", "b"]);

  for (let count = 0; count < 3; count += 1) void shop.process().orders.recover();
  await shop.clock.advance(500);

  expect(await shop.state()).toEqual(EVERYWHERE);
  expect(shop.events.filter(({ type }) => type !== "committed")).toEqual([]);
});

test.each([
  ["is down", refuse, "connection refused"],
  ["hangs", hang, "no answer within 10000 ms"],
])("a participant that %s delays no other one", async (_, fault, text) => {
  const shop = await Shop.start();
  shop.a.before = { commit: fault, abort: fault, prepared: fault };
  void shop.process().orders.recover();
  await shop.clock.advance(100);
  const { before } = shop.a;
  shop.a.before = {};
  await leaveDecided(shop, ["a", "b"]);
  await leaveAbandoned(shop);
  shop.a.before = before;

  await shop.clock.advance(2000);
  expect([shop.b.rows, shop.b.changes.size, shop.a.changes.size]).toEqual([["row"], 0, 2]);
  await shop.clock.advance(12_000);
  expect(shop.warnings).toEqual([expect.stringContaining(text), expect.stringContaining(text)]);
  expect(shop.events.at(-1)).toMatchObject({ type: "failed", participant: "a" });

  shop.a.before = {};
  await shop.clock.advance(12_000);
  expect(await shop.state()).toEqual(EVERYWHERE);
});

test("a transaction that finishes while recovery looks at it is not reported as aborted", async () => {
  const shop = await Shop.start();
  const id = await leaveDecided(shop, ["b"]);
  await shop.recover(100);
  const stale = [[id]];
  shop.b.prepared = () => Promise.resolve(stale.pop() ?? []);

  await shop.recover(100);

  expect(shop.events).toMatchObject([{ type: "committed" }]);
});

test("recovery ignores the changes of other names and of other programs", async () => {
  const shop = await Shop.start();
  await leaveAbandoned(shop);
  await leaveDecided(shop, ["b"]);
  shop.a.changes.set("by hand", []);

  void twoPhase(shop.process().client, "refunds", { a: shop.a, b: shop.b }).recover();
  await shop.clock.advance(100);

  expect(await shop.state()).toMatchObject({ prepared: 4, records: 1 });
  expect(shop.events).toEqual([]);
});

test.each([1, 35])(
  "recovery aborts an abandoned change after %i changes of the leader",
  async (count) => {
    const shop = await Shop.start();
    await leaveAbandoned(shop);
    const { client } = shop.process();
    for (let n = 0; n < count; n += 1) {
      await shop.clock.settle(client.transferLeadership());
      for (let writes = 0; writes < 4; writes += 1) await shop.clock.settle(client.increment("n"));
    }

    await shop.recover(500);

    expect(await shop.state()).toEqual(NOWHERE);
  },
);

describe.each([0, 1, 10])(
  "members that were started from copies, %i writes before a transaction",
  (gap) => {
    test.each([0, 40])("recovery only reports its id after %i new writes", async (writes) => {
      const shop = await Shop.start();
      const { cluster } = shop.world;
      const write = async ({ client } = shop.process(), count = writes): Promise<void> => {
        for (let n = 0; n < count; n += 1) await shop.clock.settle(client.increment("n"));
      };
      const coordinator = shop.process();
      await write(coordinator, 10);
      const copies = new Map<string, MemoryDisk>();
      // The leader keeps running, so the copies and the transaction are from one term.
      for (const follower of cluster.followersOf(await cluster.leader())) {
        const { id } = follower.status();
        await shop.clock.advance(100);
        cluster.crash(id);
        copies.set(id, await copyOf(cluster.server(id).disk));
        await cluster.boot(id);
      }
      await write(coordinator, gap);
      const id = await leaveDecided(shop, ["b"], coordinator);
      await shop.clock.settle(coordinator.client.close());
      for (const each of cluster.ids) cluster.crash(each);
      for (const [each, disk] of copies) await cluster.boot(each, disk);
      await cluster.leader();
      await write();

      await shop.recover(3000);

      expect([...shop.b.changes.keys()]).toEqual([id]);
      expect(shop.events.at(-1)).toMatchObject({ type: "foreign", participant: "b", id });
      expect(shop.warnings).toEqual([expect.stringContaining("started from older copies")]);
    });
  },
);

test.each([
  { id: 7 },
  { id: "another" },
  { name: null },
  { sources: null },
  { pending: 1 },
  { pending: [{ toString: 1 }] },
  { decidedAt: { valueOf: 1, toString: 1 } },
  { decidedAt: 1e300 },
])("recovery, lists and metrics skip a record with %j", async (change) => {
  const shop = await Shop.start();
  const { client } = shop.process();
  const id = await leaveDecided(shop, ["b"]);
  const [record] = (await shop.clock.settle(client.range({ limit: 1 }))).entries;
  // Its key comes before that of the real record.
  const odd = { ...(record?.value as object), id: id.slice(0, 36), ...change };
  await shop.clock.settle(client.put(`_two-phase/${id.slice(0, 36)}`, odd));

  const listed = await shop.clock.settle(listTwoPhase(client));
  const metrics = await shop.clock.settle(twoPhaseMetrics(await shop.world.cluster.leader()));
  await shop.recover(1000);

  expect(listed).toMatchObject([{ id }]);
  expect(metrics).toContain("quorate_two_phase_unfinished{} 1\n");
  expect(await shop.state()).toEqual({ ...EVERYWHERE, records: 1 });
  expect(shop.warnings).toEqual([]);
});

test("the log of a client escapes the control characters in a record of another one", async () => {
  const shop = await Shop.start();
  const { client } = shop.process();
  const id = await leaveDecided(shop, ["b"]);
  const [record] = (await shop.clock.settle(client.range({ limit: 1 }))).entries;
  const odd = { id: `${id.slice(0, 36)}\u001b[2J\n`, pending: ["\u009b"] };
  await shop.clock.settle(
    client.put(`_two-phase/${odd.id}`, { ...(record?.value as object), ...odd }),
  );

  await shop.recover(1000);

  expect(shop.warnings).toEqual([
    expect.stringContaining(
      String.raw`\u001b[2J\n, because this process has no participant "\u009b"`,
    ),
  ]);
});
