/** Tests of clients whose cluster is replaced by a new one. There, the same log index can belong to another lease or value. */

import { expect, test } from "vitest";
import { Client } from "../../../../src/store/client/client.ts";
import type { Lease } from "../../../../src/store/leases/client/leases.ts";
import { failure, outcome, setUp, type Setup } from "../../support/client.ts";
import { FakeCluster } from "../../support/fake-cluster.ts";

interface Replaced extends Setup {
  readonly other: Client;
}

/** Returns a client, and another one that will send the same commands to a new cluster. */
function start(): Replaced {
  const setup = setUp();
  return { ...setup, other: connect(setup.cluster, 0.5) };
}

function connect(link: FakeCluster, random: number): Client {
  const endpoints = ["n1:1", "n2:1", "n3:1"];
  return Client.connect({ endpoints, link, clock: link.clock, random: () => random });
}

const lead = (): Promise<never> => new Promise(() => undefined);

/** Makes the results of all clients wait for a second, because a lease in the same process is overdue. */
async function delayResults(clock: Setup["clock"]): Promise<void> {
  const unrelated = new FakeCluster(clock);
  await outcome(clock, connect(unrelated, 0.9).grantLease());
  for (const node of unrelated.members) {
    unrelated.down.add(node);
    unrelated.cut(node);
  }
  await clock.advance(8000);
}

test("the release of a lock in a former cluster does not release the lock of another client", async () => {
  const { clock, cluster, client, other } = start();
  const former = await outcome(clock, client.lock("l").acquire());
  cluster.replace();
  const lock = await outcome(clock, other.lock("l").acquire());
  expect(lock.token).toBe(former.token);
  await outcome(clock, former.release());
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeUndefined();
});

test("a client loses its lock with the next renewal if a new cluster has replaced the former one", async () => {
  const { clock, cluster, client, other } = start();
  const former = await outcome(clock, client.lock("l").acquire());
  cluster.replace();
  const lock = await outcome(clock, other.lock("l").acquire());
  await clock.advance(5_100);
  expect(former.signal.reason).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
  await outcome(clock, former.release());
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeUndefined();
  await outcome(clock, lock.release());
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeDefined();
});

test("a release that is repeated in a new cluster does not release the lock of another client", async () => {
  const { clock, cluster, client, other } = start();
  const former = await outcome(clock, client.lock("l").acquire());
  const { token } = former;
  cluster.script.push("too large");
  const released = former.release();
  await clock.advance(100);

  cluster.replace();
  const lock = await outcome(clock, other.lock("l").acquire());
  await outcome(clock, client.get("k"));
  await outcome(clock, released);

  expect(lock.token).toBe(token);
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeUndefined();
});

test.each<[string, (client: Client, lease: Lease) => Promise<unknown>]>([
  ["put", (client, lease) => client.put("k", 1, { lease })],
  ["compareAndSet", (client, lease) => client.compareAndSet("k", { type: "absent" }, 1, { lease })],
  ["a table", (client, lease) => client.table("t").put("k", 1, { lease })],
  [
    "a transaction",
    (client, lease) => client.transaction({ then: [{ type: "put", key: "k", value: 1, lease }] }),
  ],
  [
    "a transaction function",
    (client, lease) => client.transaction((tx) => tx.put("k", 1, { lease })),
  ],
])(
  "%s refuses a lease of a former cluster, before and after the client has met the new one",
  async (_, write) => {
    const { clock, cluster, client, other } = start();
    const former = await outcome(clock, client.grantLease());
    cluster.replace();
    expect((await outcome(clock, other.grantLease())).id).toBe(former.id);

    const before = await failure(clock, write(client, former));
    const after = await failure(clock, write(client, former));

    expect(before).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
    expect(after).toMatchObject({ code: "RAFT_OWNERSHIP_LOST", outcome: "rejected" });
  },
);

test("a transaction function is refused if the cluster of its lease is replaced after its write", async () => {
  const { clock, cluster, client, other } = start();
  const lease = await outcome(clock, client.grantLease());

  const written = client.transaction(async (tx) => {
    tx.put("k", 1, { lease });
    cluster.replace();
    expect((await other.grantLease()).id).toBe(lease.id);
    await client.get("k");
  });

  expect(await failure(clock, written)).toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    outcome: "rejected",
  });
});

test("a transaction function runs again if the key that it has read has the same index in a new cluster", async () => {
  const { clock, cluster, client, other } = start();
  const { index } = await outcome(clock, client.put("k", 1));

  const doubled = client.transaction(async (tx) => {
    const value = Number(await tx.get("k"));
    tx.put("k", 2 * value);
    if (value !== 1) return;
    cluster.replace();
    expect((await other.put("k", 50)).index).toBe(index);
  });
  await outcome(clock, doubled);

  expect((await outcome(clock, other.get("k"))).value).toBe(100);
});

test("a transaction function runs again if the cluster is replaced while its client's first result waits", async () => {
  const { clock, cluster, client, other } = start();
  await outcome(clock, connect(cluster, 0.7).put("k", 1));
  await delayResults(clock);
  const doubled = client.transaction(async (tx) => tx.put("k", 2 * Number(await tx.get("k"))));
  await clock.advance(50);

  cluster.replace();
  await outcome(clock, Promise.all([other.put("k", 50), client.get("x"), doubled]));

  expect((await outcome(clock, other.get("k"))).value).toBe(100);
});

test("result does not wait for a job with the same id in a new cluster", async () => {
  const { clock, cluster, client, other } = start();
  await outcome(clock, client.queue("q").enqueue(1, { id: "j" }));
  await delayResults(clock);
  const result = client.queue("q").result("j");
  await clock.advance(50);

  cluster.replace();
  const calls = Promise.all([client.get("x"), other.queue("q").enqueue(2, { id: "j" }), result]);

  expect(await failure(clock, calls)).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
});

test("the watch of an election reports the leader of a new cluster, although its key has the same index", async () => {
  const { clock, cluster, client, other } = start();
  const former = connect(cluster, 0.7);
  void former.election("e", { value: "old" }).run(lead);
  await clock.advance(100);
  const leaders = client.election("e").watch();
  expect((await outcome(clock, leaders.next())).value).toBe("old");

  cluster.replace();
  void other.election("e", { value: "new" }).run(lead);
  await clock.advance(100);

  expect((await outcome(clock, leaders.next())).value).toBe("new");
});

test("a cron job that meets the new cluster during its declaration does not undo a later expression", async () => {
  const { clock, cluster, client, other } = start();
  await outcome(clock, client.get("k"));
  cluster.replace();

  void client.cron("c", "0 1 * * *", () => undefined);
  await clock.advance(5000);
  void other.cron("c", "0 2 * * *", () => undefined);
  await clock.advance(130_000);

  expect(await outcome(clock, other.listSchedules())).toMatchObject([{ cron: "0 2 * * *" }]);
});
