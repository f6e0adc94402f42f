/** More calls than three real members can serve. Disks, network and time are simulated, and work takes simulated time. */

import { afterEach, expect, test, vi } from "vitest";
import { defineModule, table, type Client } from "../../../src/index.ts";
import { loopOf } from "../../../src/store/client/event-loop.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import {
  CLIENTS,
  COST_MS,
  expectToBear,
  refusalsOfQuiet,
  MIN_SUCCESSES,
  TIMEOUT_MS,
} from "../../support/overload.ts";
import { World } from "../support/world.ts";

let world: World;
let diskMs = 0;
afterEach(async () => {
  diskMs = 0;
  await world.stop();
});

const slow = defineModule("slow", {
  tables: { done: table<boolean>(), counts: table<number>() },
  commands: {
    mark({ done }, key: string) {
      world.cluster.clock.leap(COST_MS);
      done.set(key, true);
    },
    add({ counts }, key: string) {
      // The member rests after such a slow turn, so it notices each conflict before the next turn.
      world.cluster.clock.leap(3 * COST_MS);
      counts.set(key, (counts.get(key) ?? 0) + 1);
    },
  },
  queries: { look: () => world.cluster.clock.leap(COST_MS) },
});

async function start(count: number, options: Parameters<World["client"]>[1] = {}) {
  world = await World.start({ diskMs: () => diskMs }, () => ({ modules: [slow] }));
  const { clock } = world.cluster;
  // The work keeps deferring callbacks, which would come before all timers.
  clock.defer = (callback) => void clock.setTimer(0, callback);
  const { id } = (await world.cluster.leader()).status();
  const clients = Array.from({ length: count }, () =>
    world.client(id, { timeoutMs: TIMEOUT_MS, ...options }),
  );
  for (const db of clients) await clock.settle(db.use(slow).mark("first"));
  return {
    clock,
    db: clients[0] as Client,
    clientOf: (at: number) => clients[at % count] as Client,
  };
}

test.each([
  ["one client", 1, 256],
  ["ten clients", 10, 256],
  ["a client whose calls wait in its own queue", 1, 3],
])(
  "three times too many commands of %s keep the full rate, and refused ones have no effect",
  async (_, count, maxInFlight) => {
    const { clock, db, clientOf } = await start(count, { maxInFlight });

    const succeeded = await expectToBear(clock, (at) => clientOf(at).use(slow).mark(`k${at}`));

    const { entries } = await clock.settle(
      db.table(slow, "done").range({ prefix: "k", limit: 1000 }),
    );
    expect(entries.length).toBe(succeeded);
  },
);

test("three times too many queries of a module keep the full rate", async () => {
  const { clock, clientOf } = await start(3);

  expect(await expectToBear(clock, (at) => clientOf(at).use(slow).look())).toBeGreaterThan(
    MIN_SUCCESSES,
  );
});

test.each(["mark", "look"] as const)(
  "a flood of the module's call %s refuses no call of a quiet client",
  async (name) => {
    const { clock, clientOf } = await start(CLIENTS);

    const refused = await refusalsOfQuiet(clock, (client, at) => {
      const calls = clientOf(client).use(slow);
      return name === "mark" ? calls.mark(`k${at}`) : calls.look();
    });

    expect(refused).toBe(0);
  },
);

test.each(["hot", "cold"])(
  "a quiet client's command on a %s key gets its turn while a flood conflicts with plain writes",
  async (key) => {
    const { clock, clientOf } = await start(CLIENTS + 1, { timeoutMs: 60_000 });
    const over = new AbortController();
    const add = (client: number, name: string) => clientOf(client).use(slow).add(name);
    const flood = Array.from({ length: 32 }, async (_, at) => {
      while (!over.signal.aborted) await add(at % (CLIENTS - 1), "hot");
    });
    const write = async (): Promise<void> => {
      while (!over.signal.aborted) await clientOf(CLIENTS).put("slow/counts/hot", clock.now());
    };
    diskMs = 2;
    const load = Promise.allSettled([write(), ...flood]);
    await clock.advance(500);

    const quiet = clock.settle(add(CLIENTS - 1, key), 5000).finally(() => over.abort());

    await expect(quiet).resolves.toBeUndefined();
    await clock.settle(load);
  },
);

test("three times too many transactions on one key keep the full rate", async () => {
  const { clock, db } = await start(1);
  diskMs = COST_MS;

  const succeeded = await expectToBear(clock, () =>
    db.transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1)),
  );

  expect((await clock.settle(db.get("n"))).value).toBe(succeeded);
});

test("a burst that takes half of timeoutMs is not refused, also next to calls with a short timeout", async () => {
  const { clock, db } = await start(1, { maxInFlight: 15 });
  const length = TIMEOUT_MS / 2 / COST_MS;

  const burst = Array.from({ length }, (_, at) => db.use(slow).mark(`k${at}`));
  const hasty = db.use(slow, { timeoutMs: 1000 }).mark("hasty");

  await expect(clock.settle(hasty)).rejects.toMatchObject({ code: "RAFT_OVERLOADED" });
  expect(await clock.settle(Promise.all(burst))).toHaveLength(length);
});

test("calls that have waited for a leader for most of their time are not refused", async () => {
  const { clock, db } = await start(1, { maxInFlight: 1, timeoutMs: 20_000 });
  const { ids, network } = world.cluster;
  for (const from of ids) for (const to of ids) network.cut(from, to);
  const calls = Array.from({ length: 40 }, (_, at) => db.use(slow).mark(`k${at}`));

  await clock.advance(15_000);
  network.healAll();

  expect(await clock.settle(Promise.all(calls))).toHaveLength(40);
});

test("a full client keeps its lock, ends its job, and gets a status at once", async () => {
  const { clock, db } = await start(1, { maxInFlight: 3, maxPending: 80, leaseTtlMs: 2000 });
  const lock = await clock.settle(db.lock("held").acquire());
  const queue = db.queue("jobs");
  const fill = () =>
    Promise.allSettled(Array.from({ length: 90 }, (_, at) => db.use(slow).mark(`k${at}`)));
  let runs = 0;
  void queue.work(() => void ((runs += 1), fill()));
  await clock.settle(queue.enqueue(1, { id: "job" }));
  await clock.until(() => runs === 1);
  const startedAt = clock.now();

  await clock.settle(db.status());
  const statusMs = clock.now() - startedAt;
  for (let round = 0; round < 2; round += 1) await clock.settle(fill());

  await clock.settle(queue.result("job"));
  expect(statusMs).toBeLessThan(500);
  expect([runs, lock.signal.aborted]).toEqual([1, false]);
});

test("transactions on one key are refused in time in a process that often blocks", async () => {
  const { clock, db } = await start(1);
  diskMs = COST_MS;
  vi.spyOn(loopOf(clock), "blockedMs", "get").mockImplementation(() => clock.now() / 2);
  const add = () =>
    db.transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1), {
      timeoutMs: TIMEOUT_MS,
    });

  const results = await clock.settle(Promise.allSettled(Array.from({ length: 400 }, add)));

  const failed = results.filter((each) => each.status === "rejected");
  expect(new Set(failed.map(({ reason }) => (reason as { code: string }).code))).toEqual(
    new Set(["RAFT_OVERLOADED"]),
  );
});

test("a burst keeps its window if the disks are slow", async () => {
  const { clock, db } = await start(1, { maxInFlight: 256, timeoutMs: 10_000 });
  diskMs = 125;
  await clock.settle(db.increment("n"));
  const startedAt = clock.now();

  await clock.settle(Promise.all(Array.from({ length: 1280 }, () => db.increment("n"))));

  // Five windows, each of which takes about three writes.
  expect(clock.now() - startedAt).toBeLessThan(5 * 4 * diskMs);
});

test("an HTTP server with a full client still says ready", async () => {
  const { clock, db } = await start(1, { maxPending: 5 });
  const calls = Array.from({ length: 5 }, (_, at) => db.use(slow).mark(`k${at}`));

  const answer = await clock.settle(httpHandler(db).fetch(new Request("http://localhost/readyz")));

  expect(answer.status).toBe(200);
  await clock.settle(Promise.all(calls));
});

test("a member is removed while the cluster is overloaded", async () => {
  const { clock, db } = await start(1);
  const { id: leader } = (await world.cluster.leader()).status();
  const remove = world.cluster.ids.filter((id) => id !== leader).slice(0, 1);
  let change: Promise<unknown> | undefined;
  clock.setTimer(3000, () => void (change = db.changeMembers({ remove })));

  await expectToBear(clock, (at) => db.use(slow).mark(`k${at}`));

  await change;
  expect((await clock.settle(db.status())).members).toHaveLength(2);
});
