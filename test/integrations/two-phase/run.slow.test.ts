/** Tests of the coordinator of two-phase commit. */

import { once } from "node:events";
import { expect, expectTypeOf, test, vi } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import type { TwoPhaseTransaction } from "../../../src/integrations/two-phase/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { FakeParticipant, Gate, hang, refuse } from "../../store/support/fake-participant.ts";
import { EVERYWHERE, NOWHERE, order, Shop, type Participants } from "./shop.ts";
import { listTwoPhase, twoPhase } from "../../../src/integrations/two-phase/index.ts";

type Tx = TwoPhaseTransaction<Participants>;

const ignore = (): undefined => undefined;
const write = (rows: string[]): number => rows.push("row");

test("a transaction changes both participants and the store, and returns the results of its functions", async () => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();

  const result = await shop.clock.settle(
    orders.run(async (tx) => {
      tx.increment("orders");
      return Promise.all([tx.prepare("a", write), tx.prepare("b", write)]);
    }),
  );

  expectTypeOf(result.value).toEqualTypeOf<[number, number]>();
  expect(result).toMatchObject({ value: [1, 1], pending: [] });
  expect(result.id).toMatch(/^[0-9a-z]{64}$/);
  expect(result.id).toContain((await shop.clock.settle(client.status())).clusterUid);
  expect(await shop.state()).toEqual(EVERYWHERE);
  expect(shop.events).toEqual([]);
});

test("nothing is prepared while the record is not acknowledged", async () => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();
  await shop.clock.settle(client.put("connected", true));
  shop.world.kill(client);

  const error = await shop.failure(orders.run(order));

  expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  expect(shop.a.calls).toEqual([]);
});

test("a decision that arrives after the TTL fails, and the function is not repeated", async () => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();
  shop.b.before.prepare = () => shop.world.kill(client);
  const failure = orders.run(order, { timeoutMs: 300 }).catch((error: unknown) => error);
  shop.b.before.prepared = refuse;
  void shop.process().orders.recover({ intervalMs: 50 });
  await shop.clock.until(() => shop.a.calls.includes("abort"));

  shop.world.cluster.network.healAll();

  expect(await shop.clock.settle(failure)).toMatchObject({
    message: expect.stringContaining("has expired before its decision") as string,
    outcome: "rejected",
  });
  expect(await shop.state()).toEqual(NOWHERE);
  expect(shop.a.calls.filter((call) => call === "prepare")).toHaveLength(1);
});

test.each([
  ["was lost", NOWHERE, true],
  ["was committed", EVERYWHERE, false],
])(
  "if a decision without an answer %s, recovery finishes the transaction",
  async (_, state, isLost) => {
    const shop = await Shop.start();
    const { client, orders } = shop.process();
    const leader = await shop.world.cluster.leader();
    let before = Infinity;
    shop.b.before.prepare = () => {
      before = leader.status().lastIndex;
      if (isLost) shop.world.cluster.cutOff(leader.status().id);
    };
    const failure = orders.run(order, { timeoutMs: 2000 }).catch((error: unknown) => error);
    await shop.clock.until(() => leader.status().lastIndex > before);

    shop.world.kill(client);

    const error = await shop.clock.settle(failure);
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
    expect([shop.a.calls, shop.b.calls]).toEqual([["prepare"], ["prepare"]]);
    await shop.recover(3000);
    expect(await shop.state()).toEqual(state);
  },
);

test.each<[string, (tx: Tx, shop: Shop) => unknown, string, string]>([
  [
    "the function throws an error whose own outcome is unknown",
    () => Promise.reject(new RaftError("RAFT_TIMEOUT", "late", { outcome: "unknown" })),
    "RAFT_NOT_PREPARED",
    "the function has thrown an error: late",
  ],
  [
    "a prepare fails",
    (tx) => tx.prepare("b", refuse),
    "RAFT_NOT_PREPARED",
    'the participant "b" was not prepared: connection refused',
  ],
  [
    "the function catches the error of a prepare",
    (tx) => tx.prepare("b", refuse).catch(ignore),
    "RAFT_NOT_PREPARED",
    'the participant "b" was not prepared: connection refused',
  ],
  [
    "the function does not await a prepare",
    (tx) => void tx.prepare("b", () => once(tx.signal, "abort").then(refuse)),
    "RAFT_NOT_PREPARED",
    'the participant "b" is not prepared yet: await tx.prepare',
  ],
  [
    "the function prepares a participant twice",
    (tx) => tx.prepare("a", ignore).catch(ignore),
    "RAFT_NOT_PREPARED",
    "only once",
  ],
  [
    "the function names an unknown participant",
    (tx) => tx.prepare("toString" as "a", ignore).catch(ignore),
    "RAFT_NOT_PREPARED",
    'there is no such participant, only "a", "b"',
  ],
  [
    "a participant hangs, also in its abort",
    (tx, { b }) => {
      b.before = { prepare: hang, abort: hang };
      return tx.prepare("b", ignore).catch(ignore);
    },
    "RAFT_TIMEOUT",
    'within 10000 ms: the participant "b" is not prepared yet',
  ],
  ["the function hangs", hang, "RAFT_TIMEOUT", "its function still runs"],
  [
    "the store refuses a write",
    (tx) => tx.append("orders", "text"),
    "RAFT_INVALID_COMMAND",
    'cannot append "orders"',
  ],
])("nothing remains if %s", async (_, then, code, text) => {
  const shop = await Shop.start();

  const error = await shop.failure(
    shop.process().orders.run(async (tx) => {
      await tx.prepare("a", (rows) => rows.push("row"));
      tx.increment("orders");
      return then(tx, shop);
    }),
  );

  const message = expect.stringContaining(text) as string;
  expect(error).toMatchObject({ code, outcome: "rejected", message });
  expect(await shop.state()).toEqual(NOWHERE);
});

test("the outcome is unknown if a participant may have committed by itself, whatever the function throws", async () => {
  const shop = await Shop.start();
  const cause = new RaftError("RAFT_NOT_PREPARED", "it has committed", { outcome: "unknown" });
  shop.b.before.prepare = () => Promise.reject(cause);

  const error = await shop.failure(shop.process().orders.run((tx) => order(tx).catch(refuse)));

  expect(error).toMatchObject({ code: "RAFT_NOT_PREPARED", outcome: "unknown", cause });
  expect(await shop.state()).toEqual(NOWHERE);
});

test.each<[string, (tx: Tx) => unknown]>([
  ["the time is over", hang],
  ["another participant fails first", (tx) => tx.prepare("a", refuse)],
  ["the function returns early", ignore],
])("a participant can still report its doubt after %s", async (_, then) => {
  const shop = await Shop.start();
  const cause = new RaftError("RAFT_NOT_PREPARED", "it has committed", { outcome: "unknown" });

  const error = await shop.failure(
    shop.process().orders.run((tx) => {
      shop.b.before.prepare = async () => {
        await new Promise((resolve) => tx.signal.addEventListener("abort", resolve));
        await new Promise<void>((resolve) => shop.clock.setTimer(1000, resolve));
        throw cause;
      };
      void tx.prepare("b", ignore);
      return then(tx);
    }),
  );

  expect(error).toMatchObject({ code: "RAFT_NOT_PREPARED", outcome: "unknown", cause });
});

test("the outcome is unknown if a participant stays silent after it has begun its work", async () => {
  const shop = await Shop.start();

  const error = await shop.failure(shop.process().orders.run((tx) => tx.prepare("b", hang)));

  const cause = { code: "RAFT_TIMEOUT" };
  expect(error).toMatchObject({ code: "RAFT_NOT_PREPARED", outcome: "unknown", cause });
  expect(await shop.state()).toEqual(NOWHERE);
});

test("a participant cannot begin its work after the transaction was rejected", async () => {
  const shop = await Shop.start();
  const work = vi.fn<typeof write>(write);
  shop.b.before.prepare = () => new Promise<void>((done) => shop.clock.setTimer(20_000, done));

  const error = await shop.failure(shop.process().orders.run((tx) => tx.prepare("b", work)));
  await shop.clock.advance(20_000);

  expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  expect(work).not.toHaveBeenCalled();
});

test("the signal of the caller ends a prepare and the transaction", async () => {
  const shop = await Shop.start();
  const stop = new AbortController();
  let kept: Tx | undefined;
  shop.b.before.prepare = () => (stop.abort(), hang());

  const running = shop.process().orders.run((tx) => order((kept = tx)), { signal: stop.signal });

  expect(await shop.failure(running)).toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" });
  expect(kept?.signal.aborted).toBe(true);
  await expect(kept?.prepare("b", ignore)).rejects.toThrow("the function has ended");
  expect(await shop.state()).toEqual(NOWHERE);
});

test("the participants are aborted without the cluster, and the error of the function is the cause", async () => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();
  const cause = new Error("sold out");

  const error = await shop.failure(
    orders.run(async (tx) => {
      await order(tx);
      shop.world.kill(client);
      throw cause;
    }),
  );

  expect(error).toMatchObject({ outcome: "rejected", cause });
  expect(await shop.state()).toEqual({ ...NOWHERE, records: 1 });
});

test.each([
  ["is down", refuse],
  ["hangs", hang],
])("a participant that %s after the decision is pending", async (_, fault) => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();
  shop.a.before.commit = fault;

  const { id, pending } = await shop.clock.settle(orders.run(order, { timeoutMs: 1000 }));
  await shop.clock.advance(5000);

  expect(pending).toEqual(["a"]);
  expect(await shop.state()).toEqual({ ...EVERYWHERE, a: [], prepared: 1, records: 1 });
  const [listed] = await shop.clock.settle(listTwoPhase(client));
  expect(listed).toMatchObject({ id, name: "orders", participants: ["a", "b"], pending: ["a"] });
  expect(listed?.ageMs).toBeGreaterThanOrEqual(5000);
  expect(shop.events).toMatchObject([{ type: "failed", participant: "a", id }]);
});

test("run resolves if its signal aborts and the cluster is lost after the decision", async () => {
  const shop = await Shop.start();
  const { client, orders } = shop.process();
  const stop = new AbortController();
  shop.a.before.commit = () => (stop.abort(), shop.world.kill(client));

  const { pending } = await shop.clock.settle(orders.run(order, { signal: stop.signal }));

  expect(pending).toEqual([]);
  await shop.recover(100);
  expect(await shop.state()).toEqual(EVERYWHERE);
});

test("a transaction in a test cluster survives a new leader, and recovery finishes it", async () => {
  await using db = await testCluster();
  const [a, b, gate] = [new FakeParticipant(), new FakeParticipant(), new Gate()];
  b.before = { prepare: () => db.killLeader(), commit: () => (gate.open(), hang()) };
  const instance = db.connect();
  const running = twoPhase(instance, "orders", { a, b }).run(order);
  await gate.wait();
  await instance.crash();
  expect((await running).pending).toContain("b");

  b.before = {};
  void twoPhase(db, "orders", { a, b }).recover();
  await db.advance(5000);

  expect([a.rows, b.rows, await listTwoPhase(db)]).toEqual([["row"], ["row"], []]);
});

test("invalid arguments are refused with a message that names them", async () => {
  await using db = await testCluster();
  const a = new FakeParticipant();
  const orders = twoPhase(db, "orders", { a });

  expect(() => twoPhase(db, "", { a })).toThrow("the name of a two-phase commit must be");
  expect(() => twoPhase(db, "orders", {})).toThrow("the participants must be an object");
  expect(() => twoPhase(db, "orders", [a] as never)).toThrow("the participants must be an object");
  expect(() => twoPhase(db, "orders", { a: {} as never })).toThrow('the participant "a" must be');
  expect(() => orders.recover({ intervalMs: 0 })).toThrow("intervalMs must be");
  const invalid = { code: "RAFT_INVALID_OPTION", outcome: "rejected" };
  await expect(orders.run(undefined as never)).rejects.toMatchObject(invalid);
  await expect(orders.run(ignore, { timeoutMs: -1 })).rejects.toMatchObject(invalid);
});
