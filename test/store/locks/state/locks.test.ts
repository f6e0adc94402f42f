import { expect, test } from "vitest";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";
import { durableTables } from "../../../../src/tables/durable.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { TestDisk } from "../../../tables/support.ts";
import { TestStore } from "../../support/test-store.ts";
import type { RequestId, RequestState } from "../../../../src/store/locks/protocol.ts";
import { Coordination } from "../../support/coordination.ts";
import { countingTables } from "../../support/counting-tables.ts";

/** Returns a store, and a request of each of four clients for the lock "l". */
async function start(): Promise<[Coordination, RequestId, RequestId, RequestId, RequestId]> {
  const store = new Coordination();
  const request = async (process: number): Promise<RequestId> => {
    return { name: "l", lease: await store.grant(15_000, process), request: 1 };
  };
  return [store, await request(0), await request(1), await request(2), await request(3)];
}

const WAITING: RequestState = { status: "waiting" };
const GONE: RequestState = { status: "gone" };
const REFUSED: RequestState = { status: "refused" };
const granted = (token: number): RequestState => ({ status: "granted", token });

test("the token is the log index of the command that frees the lock", async () => {
  const [store, a, b] = await start();
  expect(await store.acquire(a)).toEqual(granted(store.index));
  expect(await store.acquire(b)).toEqual(WAITING);
  await store.release(a);
  expect(store.locks.state(b)).toEqual(granted(store.index));
});

test("a resource that rejects lower tokens accepts all who share a lock, and none before them", async () => {
  const [store, writer, a, b, last] = await start();
  const before = await store.acquire(writer);
  await store.release(writer);
  const first = await store.acquire(a, { mode: "read" });
  expect(first).toEqual(granted(store.index));
  expect(before).toEqual(granted(store.index - 2));
  expect(await store.acquire(b, { mode: "read" })).toEqual(first);
  expect(await store.acquire(last)).toEqual(WAITING);
  await store.release(a);
  await store.release(b);
  expect(store.locks.state(last)).toEqual(granted(store.index));
});

test("a semaphore grants nothing while all permits are held", async () => {
  const [store, a, b, c] = await start();
  const options = { mode: "read", permits: 2 } as const;
  for (const each of [a, b, c]) await store.acquire(each, options);
  expect([a, b, c].map((each) => store.locks.state(each).status)).toEqual([
    "granted",
    "granted",
    "waiting",
  ]);
  await store.release(a);
  expect(store.locks.state(c).status).toBe("granted");
});

test("a lower number of permits revokes nothing, and a higher one admits those who wait", async () => {
  const [store, a, b, c, d] = await start();
  const statuses = (): string[] => [a, b, c, d].map((each) => store.locks.state(each).status);
  await store.acquire(a, { mode: "read", permits: 2 });
  await store.acquire(b, { mode: "read", permits: 2 });
  await store.acquire(c, { mode: "read", permits: 1 });
  expect(statuses()).toEqual(["granted", "granted", "waiting", "gone"]);
  await store.release(a);
  expect(statuses()).toEqual(["gone", "granted", "waiting", "gone"]);
  await store.acquire(d, { mode: "read", permits: 3 });
  expect(statuses()).toEqual(["gone", "granted", "granted", "granted"]);
});

test("waiting requests are served in order of arrival", async () => {
  const [store, a, b, c, d] = await start();
  for (const each of [a, c, d, b]) await store.acquire(each);
  for (const each of [a, c, d, b]) {
    expect(store.locks.state(each).status).toBe("granted");
    await store.release(each);
  }
});

test("a waiting writer blocks readers that arrive later, until it gives up", async () => {
  const [store, reader, writer, late] = await start();
  await store.acquire(reader, { mode: "read" });
  await store.acquire(writer);
  expect(await store.acquire(late, { mode: "read" })).toEqual(WAITING);
  await store.release(writer);
  expect(store.locks.state(late).status).toBe("granted");
});

test("a repeated acquire keeps its place and changes nothing", async () => {
  const [store, a, b, c] = await start();
  const semaphore = { mode: "read", permits: 1 } as const;
  for (const each of [a, b, c]) await store.acquire(each, semaphore);
  expect(await store.acquire(b, { ...semaphore, permits: 3 })).toEqual(WAITING);
  await store.release(a);
  expect(await store.acquire(b, semaphore)).toEqual(granted(store.index - 1));
  expect(store.locks.state(c)).toEqual(WAITING);
});

test("an acquire that arrives after its release leaves no place (curator#566)", async () => {
  const [store, a, b] = await start();
  await store.release(a);
  expect(await store.acquire(a)).toEqual(REFUSED);
  expect((await store.acquire(b)).status).toBe("granted");
  await store.release(b);
  expect(await store.acquire(b)).toEqual(REFUSED);
  const restored = await store.copy();
  expect(await restored.acquire(b)).toEqual(REFUSED);
  expect(await restored.acquire({ ...a, request: 2 })).toEqual(granted(restored.index));
});

test("an acquire below the lowest open number is refused unless it has a place", async () => {
  const [store, a, b] = await start();
  await store.acquire(a);
  await store.acquire(b);
  await store.renew(b.lease, 5);
  expect(await store.acquire(b)).toEqual(WAITING);
  expect(await store.acquire({ ...b, request: 4 })).toEqual(REFUSED);
  expect(await store.acquire({ ...b, request: 5 })).toEqual(WAITING);
});

test("the lock of a client that dies is granted to the next one after the TTL (redisson#4462)", async () => {
  const [store, a, b] = await start();
  await store.acquire(a, { mode: "read", permits: 1 });
  await store.acquire(b, { mode: "read", permits: 1 });
  store.time = 10_000;
  await store.renew(b.lease);
  await store.pass(5_000);
  expect(store.locks.state(b)).toEqual(WAITING);
  await store.pass(1);
  expect(store.locks.state(a)).toEqual(GONE);
  expect(store.locks.state(b)).toEqual(granted(store.index));
});

test("a client whose lease ends while it waits does not get the lock (etcd#9921)", async () => {
  const [store, a, b, c] = await start();
  for (const each of [a, b, c]) await store.acquire(each);
  await store.end(b.lease);
  await store.release(a);
  expect([a, b].map((each) => store.locks.state(each))).toEqual([GONE, GONE]);
  expect(store.locks.state(c)).toEqual(granted(store.index));
  expect(await store.acquire(b)).toEqual({ status: "lost" });
});

test("leases that end together do not pass their locks to each other", async () => {
  const [store, a, b, c] = await start();
  // The lease ends first, and its second request is the next one in the queue.
  const again = { ...a, request: 2 };
  for (const each of [a, again, b, c]) await store.acquire(each);
  store.time = 1;
  await store.renew(c.lease);
  store.changes.length = 0;
  await store.pass(15_000);
  expect(store.changes.filter(({ status }) => status === "granted")).toEqual([
    { ...c, status: "granted" },
  ]);
});

test("an acquire that does not wait leaves no place if the lock is taken", async () => {
  const [store, a, b, c] = await start();
  expect((await store.acquire(a, { mode: "read", wait: false })).status).toBe("granted");
  expect(await store.acquire(b, { wait: false })).toEqual({ status: "taken" });
  expect((await store.acquire(c, { mode: "read", wait: false })).status).toBe("granted");
});

test("the owner of Locks is told about each request that gets the lock or is removed", async () => {
  const [store, a, b, c] = await start();
  for (const each of [a, b, c]) await store.acquire(each);
  store.changes.length = 0;
  await store.release(a);
  await store.release(c);
  expect(store.changes).toEqual([
    { ...a, status: "gone" },
    { ...b, status: "granted" },
    { ...c, status: "gone" },
  ]);
});

test("the list of locks has holders and waiting requests with their processes and times", async () => {
  const [store, a, b] = await start();
  const other = { name: "l\0", lease: a.lease, request: 2 };
  await store.acquire(a);
  store.time = 5;
  await store.acquire(b, { mode: "read" });
  await store.acquire(other);
  store.time = 7;
  const first = { ...a, mode: "write", index: 5, since: 0, token: 5, host: "host", process: 0 };
  const second = {
    ...b,
    mode: "read",
    index: 6,
    since: 5,
    token: undefined,
    host: "host",
    process: 1,
  };
  expect(await store.locks.list({ name: "l", limit: 10 })).toEqual([first, second]);
  expect(await store.locks.list({ name: "l", limit: 1 })).toEqual([first]);
  await store.release(a);
  expect(await store.locks.list({ name: "l", after: a, limit: 10 })).toEqual([
    { ...second, since: 7, token: store.index },
  ]);
  expect(await store.locks.list({ limit: 10 })).toHaveLength(2);
});

test("a lock has at most 10,000 waiting requests, and each step touches few records", async () => {
  const counted = countingTables();
  const store = new Coordination(counted.tables);
  const requests: RequestId[] = [];
  for (let each = 0; each <= STORE_BOUNDS.lockWaiters; each += 1) {
    const lease = each % 2 === 0 ? await store.grant() : store.index - 1;
    requests.push({ name: "l", lease, request: each + 1 });
    await store.acquire({ name: "l", lease, request: each + 1 });
  }
  const at = (position: number): RequestId => requests[position] ?? { ...late, request: 0 };
  const late = { name: "l", lease: 1, request: STORE_BOUNDS.lockWaiters + 2 };
  expect(await store.acquire(late)).toEqual({ status: "overloaded" });
  for (const step of [
    () => store.release(at(STORE_BOUNDS.lockWaiters / 2)),
    () => store.release(at(0)),
    () => store.acquire({ ...late, request: STORE_BOUNDS.lockWaiters + 3 }),
  ]) {
    counted.accesses = 0;
    await step();
    expect(counted.accesses).toBeLessThan(40);
  }
  expect(store.locks.state(at(1)).status).toBe("granted");
  expect(store.locks.state(at(2))).toEqual(WAITING);
});

test("a client that leaks locks is refused further ones, and loses them all with its lease", async () => {
  const [store, a, b] = await start();
  for (let request = 1; request <= STORE_BOUNDS.leaseReferences; request += 1)
    await store.acquire({ name: `l${request}`, lease: a.lease, request });
  const next = { ...a, request: STORE_BOUNDS.leaseReferences + 1 };
  expect(await store.acquire(next)).toEqual({ status: "overloaded" });
  await store.release({ name: "l2", lease: a.lease, request: 2 });
  expect((await store.acquire({ ...next, request: next.request + 1 })).status).toBe("granted");
  expect(await store.acquire({ ...b, name: "l1" })).toEqual(WAITING);
  await store.end(a.lease);
  expect(store.locks.state({ ...b, name: "l1" }).status).toBe("granted");
  expect(await store.locks.list({ limit: 10 })).toHaveLength(1);
});

test("locks that are released before the next flush of a state on disk leave nothing to write", async () => {
  const tables = durableTables(new TestDisk().store(), systemClock);
  await tables.durable?.open("log");
  const store = new TestStore(new StoreMachine(tables));
  const holder = { host: "host", process: 1 };
  await store.apply({ type: "grant-lease", ttlMs: 15_000, ...holder });
  const lease = store.index;
  const lockAndRelease = async (from: number, to: number): Promise<number | undefined> => {
    for (let request = from; request < to; request += 1) {
      const id = { name: `lock ${request % 3}`, lease, request };
      const lock = { ...id, mode: "write", permits: undefined, wait: true } as const;
      await store.apply({ type: "acquire", ...lock });
      await store.apply({ type: "release", ...id });
    }
    return tables.durable?.unflushedBytes?.(0);
  };
  const unflushed = await lockAndRelease(1, 10);
  expect(unflushed).toBeGreaterThan(0);
  expect(await lockAndRelease(10, 500)).toBe(unflushed);
});
