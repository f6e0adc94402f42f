/** Tests of leases whose cluster is replaced by a new one. There, another client can have a lease with the same id. */

import { expect, test } from "vitest";
import { KvClient } from "../../../src/store/client/client.ts";
import { outcome, setUp } from "../support/client.ts";
import type { Setup } from "../support/client.ts";

interface Replaced extends Setup {
  readonly other: KvClient;
}

/** Returns a client, and another one that will send the same commands to a new cluster. */
function start(): Replaced {
  const setup = setUp();
  const { clock, cluster } = setup;
  const endpoints = ["n1:1", "n2:1", "n3:1"];
  const other = KvClient.connect({ endpoints, link: cluster, clock, random: () => 0.5 });
  return { ...setup, other };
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
  expect(former.signal.reason).toMatchObject({ code: "RAFT_LOST" });
  await outcome(clock, former.release());
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeUndefined();
  await outcome(clock, lock.release());
  expect(await outcome(clock, client.lock("l").tryAcquire())).toBeDefined();
});
