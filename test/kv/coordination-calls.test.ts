/** Tests of the client's calls for leases and locks with a real member. */

import { expect, test } from "vitest";
import { KvClient } from "../../src/kv/client/client.ts";
import { CoordinationCalls } from "../../src/kv/client/coordination-calls.ts";
import { storeCalls } from "../../src/kv/client/calls.ts";
import { failure, setUp } from "./support/client.ts";
import { SoloMember } from "./support/solo-member.ts";

const HOLDER = { ttlMs: 10_000, host: "host", process: 7 };

test("a client can grant, renew and end a lease, and a key that belongs to it is deleted then", async () => {
  const member = await SoloMember.start();
  const { clock, node } = member;
  const calls = storeCalls(member.clientOptions());
  const leases = new CoordinationCalls(calls);
  const client = KvClient.connect(member.clientOptions());

  const id = await clock.settle(leases.grant(HOLDER));
  await clock.settle(client.put("k", "v", { lease: { id } }));
  await clock.advance(9_000);
  expect(await clock.settle(leases.renew(id, 1))).toBe(true);
  await clock.advance(9_000);
  expect((await clock.settle(client.get("k"))).value).toBe("v");
  await clock.settle(leases.end(id));
  expect((await clock.settle(client.get("k"))).value).toBeUndefined();
  expect(await clock.settle(leases.renew(id, 1))).toBe(false);
  await clock.settle(leases.end(id));

  await clock.settle(Promise.all([calls.close(), client.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

test("a client can request, list and release locks", async () => {
  const member = await SoloMember.start();
  const { clock, node } = member;
  const calls = storeCalls(member.clientOptions());
  const locks = new CoordinationCalls(calls);
  const lease = await clock.settle(locks.grant(HOLDER));
  const lock = { name: "l", lease, mode: "write", permits: undefined } as const;

  const held = await clock.settle(locks.acquire({ ...lock, request: 1, wait: false }));
  expect(held).toEqual({ status: "granted", token: lease + 1 });
  const taken = await clock.settle(locks.acquire({ ...lock, request: 2, wait: false }));
  expect(taken).toEqual({ status: "taken" });
  const { entries } = await clock.settle(locks.list({ limit: 10 }));
  expect(entries).toMatchObject([{ name: "l", request: 1, host: "host", process: 7 }]);
  await clock.settle(locks.release({ name: "l", lease, request: 1 }));
  expect(await clock.settle(locks.list({ limit: 10 }))).toMatchObject({ entries: [] });

  await clock.settle(Promise.all([calls.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

test("a client can wait for a lock for longer than ten seconds, and gets it when the holder releases it", async () => {
  const member = await SoloMember.start();
  const { clock, node } = member;
  const calls = storeCalls(member.clientOptions());
  const locks = new CoordinationCalls(calls);
  const lease = await clock.settle(locks.grant({ ...HOLDER, ttlMs: 60_000 }));
  const lock = { name: "l", lease, mode: "write", permits: undefined, wait: true } as const;
  await clock.settle(locks.acquire({ ...lock, request: 1 }));
  const state = await clock.settle(locks.acquire({ ...lock, request: 2 }));
  expect(state).toEqual({ status: "waiting" });

  const waiting = { name: "l", lease, request: 2 };
  const start = clock.now();
  const granted = locks.waitFor(waiting);
  await clock.advance(15_000);
  await clock.settle(locks.release({ name: "l", lease, request: 1 }));
  expect(await clock.settle(granted)).toMatchObject({ status: "granted" });
  expect(clock.now() - start).toBeLessThan(16_000);

  await clock.settle(Promise.all([calls.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

test("clients that wait for changes and locks take no places of other reads", async () => {
  const member = await SoloMember.start({ limits: { maxReads: 1 } });
  const { clock, node } = member;
  const [a, b] = [0, 1].map(() => KvClient.connect(member.clientOptions()));
  if (a === undefined || b === undefined) throw new Error("two clients are needed");
  const lock = await clock.settle(a.lock("l").acquire());
  const events = a.watch({ key: "k" });
  await clock.settle(events.next());
  const change = events.next();
  const next = b.lock("l").acquire();
  await clock.advance(1_000);

  const start = clock.now();
  for (const client of [a, b]) await clock.settle(client.get("k"));
  await clock.settle(Promise.all([b.put("k", 1), lock.release()]));
  expect(await clock.settle(change)).toMatchObject({ value: { type: "changes" } });
  await clock.settle((await clock.settle(next)).release());
  expect(clock.now() - start).toBeLessThan(1_000);

  await clock.settle(Promise.all([a.close(), b.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

test("a lease with an invalid TTL is refused before it is requested", async () => {
  const { clock, cluster } = setUp();
  const calls = storeCalls({ endpoints: ["n1:1"], link: cluster, clock, random: () => 0 });
  const grant = new CoordinationCalls(calls).grant({ ...HOLDER, ttlMs: 1_999 });
  expect(await failure(clock, grant)).toMatchObject({
    code: "RAFT_INVALID_COMMAND",
    message: expect.stringContaining(
      "ttlMs must be a whole number from 2000 to 86400000",
    ) as string,
  });
  expect(cluster.frames).toEqual([]);
  await calls.close();
});
