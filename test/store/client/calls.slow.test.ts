/** Tests of the client's calls for leases, locks, lists and indexes with a real member. */

import { hostname } from "node:os";
import { expect, test } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { transactionFrom } from "../../../src/store/keys/client/keys.ts";
import { RaftClient } from "../../../src/raft/client/client.ts";
import type { ClientLink } from "../../../src/raft/interfaces/transport.ts";
import { Client } from "../../../src/store/client/client.ts";
import { STORE_NAME } from "../../../src/store/protocol/commands.ts";
import { startSolo } from "../support/world.ts";

async function start() {
  const { cluster, clock, node } = await startSolo();
  const a = Client.connect(cluster.clientOptions());
  const b = Client.connect(cluster.clientOptions());
  const stop = async (): Promise<void> => {
    await clock.settle(Promise.all([a.close(), b.close()]));
    await clock.settle(node.stop());
    expect(clock.timers).toBe(0);
  };
  return { clock, node, a, b, stop };
}

/** Reads a count that no member has declared, and resolves with the error. */
function readMissingIndex(client: Client, timeoutMs: number): Promise<unknown> {
  const people = defineModule("people", { tables: { users: table<object>().count("total") } });
  const { total } = client.table(people, "users");
  return total.get({ timeoutMs }).catch((error: unknown) => error);
}

test("a key lasts while its lease is renewed, and another client can revoke the lease", async () => {
  const { clock, a, b, stop } = await start();
  const lease = await clock.settle(a.grantLease({ ttlMs: 10_000 }));
  await clock.settle(a.put("k", "v", { lease }));
  await clock.advance(18_000);
  expect((await clock.settle(b.get("k"))).value).toBe("v");

  await clock.settle(b.revokeLease(lease.id));
  await clock.settle(b.revokeLease(lease.id));

  expect((await clock.settle(b.get("k"))).value).toBeUndefined();
  await clock.advance(3_400);
  expect(lease.signal.aborted).toBe(true);
  await stop();
});

test("leases are listed with their holder and what belongs to them, until they are revoked", async () => {
  const { clock, a, b, stop } = await start();
  expect(await clock.settle(b.listLeases())).toEqual([]);
  const lease = await clock.settle(a.grantLease({ ttlMs: 10_000 }));
  for (const key of ["k", "l"]) await clock.settle(a.put(key, "v", { lease }));
  await clock.settle(a.lock("l").acquire());

  const holder = { host: hostname(), process: process.pid, workers: 0 };
  const ofLock = { ...holder, id: expect.any(Number), ttlMs: 15_000, keys: 0, locks: 1 };
  expect(await clock.settle(b.listLeases())).toEqual([
    { ...holder, id: lease.id, ttlMs: 10_000, keys: 2, locks: 0 },
    ofLock,
  ]);
  await clock.settle(b.revokeLease(lease.id));
  expect(await clock.settle(b.listLeases())).toEqual([ofLock]);
  await stop();
});

test("a list of more than 1,000 leases is complete and begins with the oldest, or ends at its limit", async () => {
  const { clock, a, stop } = await start();
  const leases = await clock.settle(
    Promise.all(Array.from({ length: 1_002 }, () => a.grantLease())),
  );

  const listed = await clock.settle(a.listLeases());
  expect(listed.map(({ id }) => id)).toEqual(leases.map(({ id }) => id).toSorted((x, y) => x - y));
  expect(await clock.settle(a.listLeases({ limit: 1_001 }))).toHaveLength(1_001);
  await stop();
});

test("a client can wait for a lock for longer than ten seconds, and is listed after the holder meanwhile", async () => {
  const { clock, a, b, stop } = await start();
  await clock.settle(b.lock("other").acquire());
  const held = await clock.settle(a.lock("l").acquire());
  const next = b.lock("l").acquire();
  await clock.advance(15_000);

  const listed = await clock.settle(a.listLocks());
  expect(listed).toMatchObject([
    { name: "l", token: held.token, process: process.pid },
    { name: "l", token: undefined },
    { name: "other" },
  ]);
  expect(listed[1]?.durationMs).toBeGreaterThan(14_000);
  expect(await clock.settle(a.listLocks({ name: "other" }))).toHaveLength(1);
  const releasedAt = clock.now();
  await clock.settle(held.release());
  await clock.settle(next);
  expect(clock.now() - releasedAt).toBeLessThan(1_000);
  await stop();
});

test("lists of more than 1,000 items are complete, or end at their limit", async () => {
  const { clock, a, stop } = await start();
  const names = Array.from({ length: 1_002 }, (_, at) => String(at)).toSorted();
  await clock.settle(Promise.all(names.map((name) => a.queue(name).configure({}))));
  await clock.settle(Promise.all(names.map((name) => a.lock(name).acquire())));

  for (const limit of [undefined, 1, 1_000, 1_001]) {
    const lists = [
      (await clock.settle(a.listQueues({ limit }))).map(({ name }) => name),
      (await clock.settle(a.listLocks({ limit }))).map(({ name }) => name),
    ];
    for (const list of lists) expect(list).toEqual(names.slice(0, limit));
  }
  await expect(a.listQueues({ limit: 0 })).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  await stop();
});

test("the lists of a queue say when its jobs are due, and have dead letters of more than one answer", async () => {
  const { clock, a, stop } = await start();
  const queue = a.queue("q");
  const at = new Date("2100-01-01");
  const ids = Array.from({ length: 80 }, (_, n) => `dead ${n}`);
  for (const id of ids) await clock.settle(queue.enqueue("x".repeat(16_000), { id }));
  const working = new AbortController();
  const worked = queue.work((job) => job.deadLetter("no"), { signal: working.signal });
  await clock.advance(1_000);
  working.abort();
  await clock.settle(worked);
  for (const options of [{ id: "a" }, { id: "b", delayMs: 60_000 }, { id: "c", at }])
    await clock.settle(queue.enqueue({}, options));
  await clock.advance(5_000);

  const { jobs } = await clock.settle(queue.list());
  expect(jobs.map(({ state, dueAt }) => [state, Number(dueAt) - clock.wallTime()])).toEqual([
    ["waiting", expect.closeTo(-5_000, -3)],
    ["delayed", expect.closeTo(55_000, -3)],
    ["delayed", at.getTime() - clock.wallTime()],
  ]);
  const dead = await clock.settle(queue.list({ state: "dead" }));
  expect(dead.jobs.map(({ id }) => id)).toEqual(ids);
  expect(dead.jobs[0]).toMatchObject({ error: "no", attempts: 1 });
  await stop();
});

test("a RaftClient can read the store like any other state machine, which refuses invalid queries", async () => {
  const { cluster, clock, node } = await startSolo();
  const client = Client.connect(cluster.clientOptions());
  const plain = RaftClient.connect({ ...cluster.clientOptions(), stateMachine: STORE_NAME });
  await clock.settle(client.put("k", Uint8Array.of(7)));

  const { answer } = await clock.settle(plain.read({ type: "get", key: "k" }));
  expect(answer).toMatchObject({ found: { value: Uint8Array.of(7) } });
  await expect(clock.settle(plain.read({ type: "get" }))).rejects.toMatchObject({
    code: "RAFT_INVALID_COMMAND",
  });

  await clock.settle(Promise.all([client.close(), plain.close(), node.stop()]));
});

test("clients that wait for changes and locks take no places of other reads", async () => {
  const { cluster, clock, node } = await startSolo({ limits: { maxReads: 1 } });
  const [a, b] = [0, 1].map(() => Client.connect(cluster.clientOptions()));
  if (a === undefined || b === undefined) throw new Error("two clients are needed");
  const lock = await clock.settle(a.lock("l").acquire());
  const events = a.watch({ key: "k" });
  await clock.settle(events.next());
  const change = events.next();
  const next = b.lock("l").acquire();
  await clock.advance(1_000);

  const startedAt = clock.now();
  for (const client of [a, b]) await clock.settle(client.get("k"));
  await clock.settle(Promise.all([b.put("k", 1), lock.release()]));
  expect(await clock.settle(change)).toMatchObject({ value: { type: "changes" } });
  await clock.settle((await clock.settle(next)).release());
  expect(clock.now() - startedAt).toBeLessThan(1_000);

  await clock.settle(Promise.all([a.close(), b.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

test("the result of an aborted transaction names the queue that is full", () => {
  const cause = { status: "full", previous: undefined, queue: "mail" } as const;
  const result = { status: "aborted", branch: "then", failedAt: 0, cause } as const;

  expect(transactionFrom({ index: 7, result })).toEqual({ index: 7, ...result });
});

test.each([
  [500, "RAFT_TIMEOUT"],
  [1_000, "RAFT_NOT_READY"],
])(
  "a call with a limit of 1,000 ms ends in time if its pause for an index takes %i ms",
  async (pauseMs, code) => {
    const { clock, node, a, stop } = await start();
    await clock.settle(a.put("k", 1));
    const startedAt = clock.now();
    const failure = readMissingIndex(a, 1_000);
    await clock.settle();
    await clock.settle(node.stop());

    clock.leap(pauseMs);

    expect(await clock.settle(failure)).toMatchObject({ code, outcome: "rejected" });
    expect(clock.now() - startedAt).toBe(1_000);
    await stop();
  },
);

test("a waiting call ends with its reason instead of a timeout if answers are slow", async () => {
  const { cluster, clock, node } = await startSolo();
  const options = cluster.clientOptions();
  const fast = options.link as ClientLink;
  const link: ClientLink = {
    close: () => fast.close(),
    connect(address, handler, signal) {
      const onFrame = (frame: Uint8Array) => void clock.setTimer(400, () => handler.onFrame(frame));
      return fast.connect(address, { onFrame, onClose: (error) => handler.onClose(error) }, signal);
    },
  };
  const client = Client.connect({ ...options, link });

  for (let timeoutMs = 5000; timeoutMs < 5800; timeoutMs += 100)
    expect(await clock.settle(readMissingIndex(client, timeoutMs))).toMatchObject({
      code: "RAFT_NOT_READY",
    });

  await clock.settle(Promise.all([client.close(), node.stop()]));
});

test("a call that reads an index refuses a time limit that is not a number", async () => {
  const { clock, a, stop } = await start();

  const error = await clock.settle(readMissingIndex(a, 1_000n as never));

  expect(error).toMatchObject({ code: "RAFT_INVALID_OPTION" });
  await stop();
});
