/** Tests the sizes of tables, and the counts of calls on the page and in the metrics. */

import { expect, onTestFinished, test } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { partsOf } from "../../../src/store/client/client.ts";
import { Metrics } from "../../../src/store/metrics/index.ts";
import { listCalls, listSizes } from "../../../src/tools/dashboard/usage.ts";
import { World } from "../../store/support/world.ts";

async function setUp() {
  let busyMs = 0;
  const shop = defineModule("shop", {
    tables: { users: table<{ mail: string }>().unique("byMail", "mail"), counts: table<number>() },
    commands: {
      add: ({ users }, id: string, mail: string) => users.set(id, { mail }),
      copy: ({ counts }) => counts.set("copy", counts.get("hot") ?? 0),
      slow: () => void (busyMs += 7),
    },
    queries: {
      parse: (_, text: string) => ((busyMs += 2), JSON.parse(text) as number),
      wait: (): Promise<void> => new Promise((resolve) => void clock.setTimer(30, resolve)),
    },
  });
  const world: World = await World.start({ diskMs: () => 5 }, () => ({ modules: [shop] }));
  const { clock } = world.cluster;
  const now = clock.now.bind(clock);
  clock.now = () => now() + busyMs;
  const metrics = new Metrics();
  onTestFinished(async () => {
    metrics.stop();
    await world.stop();
  });
  const leader = await world.cluster.leader();
  const db = world.client(leader.id);
  await clock.settle(db.use(shop).add("ann", "a"));
  const counts = async () =>
    Object.fromEntries((await clock.settle(listCalls(db))).calls.map((each) => [each.name, each]));
  return { world, clock, leader, db, shop, metrics, counts };
}

test("the sizes cover declared, empty and undeclared tables, indexes, queues and all other keys", async () => {
  const { clock, db } = await setUp();
  const keys = [
    "shop/old/1",
    "shop/old/2",
    "carts/7/items",
    "carts/8/items",
    "a",
    "shop0",
    "\uffff",
  ];
  await clock.settle(Promise.all(keys.map((key) => db.put(key, "x".repeat(100)))));
  for (const id of ["1", "2"])
    await clock.settle(db.queue("mail").enqueue("x".repeat(1000), { id }));
  await clock.settle(db.queue("mail").cancel("1"));

  const sizes = await clock.settle(listSizes(db));

  expect(sizes).toMatchObject([
    { kind: "queue", name: "mail", rows: 2, bytes: expect.closeTo(2200, -2.5) },
    { kind: "keys", name: "*", rows: 3, bytes: 307 },
    { kind: "keys", name: "carts/*", rows: 2, bytes: 226 },
    { kind: "undeclared table", name: "shop.old", rows: 2, bytes: 220, isEstimate: false },
    { kind: "table", name: "shop.users", rows: 1 },
    { kind: "index", name: "shop.users.byMail", rows: 1 },
    { kind: "table", name: "shop.counts", rows: 0, bytes: 0 },
  ]);
});

test("keys with odd names count once", async () => {
  const { clock, db } = await setUp();
  const odd = ["/", "//", "\0/\0/", "🙂/🙂/1", "__proto__/a/1", "\uffff/1"];
  await clock.settle(Promise.all([...odd, "shop/old/1"].map((key) => db.put(key, 1))));

  const sizes = await clock.settle(listSizes(db));

  expect(sizes.filter(({ kind }) => kind === "undeclared table")).toMatchObject([
    { name: "shop.old" },
  ]);
  expect(sizes.reduce((sum, { kind, rows }) => sum + (kind === "keys" ? rows : 0), 0)).toBe(
    odd.length,
  );
});

test.for([
  ["many small", 40, 30_000],
  ["large", 2, 600_000],
] as const)("measurements of %s tables do not hold up a range", async ([, count, bytes]) => {
  const { clock, db } = await setUp();
  const prefixes = Array.from({ length: count }, (_, n) => `t${n}/`);
  for (const prefix of prefixes)
    for (let n = 0; n < bytes; n += 30_000)
      await clock.settle(db.put(prefix + n, "x".repeat(30_000)));
  const defer = clock.defer.bind(clock);
  // Each turn of the event loop takes time.
  clock.defer = (work) => void clock.setTimer(1, () => defer(work));
  const { calls } = partsOf(db).leases;

  const measured = Array.from({ length: 8 }, () =>
    calls.ask({ type: "table-sizes", prefixes }, {}),
  );
  const first = await clock.settle(Promise.race([...measured, db.range({ prefix: "shop/" })]));

  expect(first).toHaveProperty("entries");
  await clock.settle(Promise.all(measured));
});

test("the calls, errors and time of each declared name are counted, and no other name", async () => {
  const { clock, db, shop, leader, metrics, counts } = await setUp();
  const { add, slow, parse, wait } = db.use(shop);
  const unknown = {
    type: "call",
    module: "shop",
    name: "odd",
    arguments: [],
    id: "1",
    isUntyped: true,
  } as const;

  await clock.settle(
    Promise.allSettled([
      add("bob", "a"),
      slow(),
      slow(),
      parse("1"),
      parse("{"),
      partsOf(db).leases.calls.call(unknown, undefined),
    ]),
  );
  await clock.settle(wait());

  expect(await counts()).toMatchObject({
    add: { kind: "command", calls: 2, errors: 1, ms: 0 },
    slow: { calls: 2, errors: 0, conflicts: 0, ms: expect.closeTo(14) },
    parse: { kind: "query", calls: 2, errors: 1, ms: expect.closeTo(4) },
    wait: { calls: 1, errors: 0, ms: expect.closeTo(30) },
  });
  const labels = `{member="${leader.id}",kind="command",module="shop",name="slow"}`;
  expect(metrics.text()).toContain(`quorate_calls_total${labels} 2\n`);
  expect(metrics.text()).toContain(`quorate_call_seconds_total${labels} 0.01`);
  expect(metrics.text()).not.toContain("odd");
});

test("a command that runs again after a conflict counts as one call", async () => {
  const { clock, db, shop, counts } = await setUp();

  await clock.settle(Promise.all([db.increment("shop/counts/hot"), db.use(shop).copy()]));

  expect(await counts()).toMatchObject({ copy: { calls: 1, errors: 0, conflicts: 1 } });
});

test("the page adds up all members, also one without a direct connection, and names an unreachable one", async () => {
  const { world, clock, db, shop, leader, counts } = await setUp();
  const { id } = world.cluster.followersOf(leader)[0] ?? leader;
  for (const client of [db, world.client(id)])
    await clock.settle(client.use(shop, { consistency: "local" }).parse("1"));

  world.cluster.network.cut("client 0", id);
  expect(await counts()).toMatchObject({ parse: { calls: 2 } });

  world.cluster.crash(id);
  expect(await counts()).toMatchObject({ parse: { calls: 1 } });
  expect((await clock.settle(listCalls(db))).unreachable).toEqual([id]);
});
