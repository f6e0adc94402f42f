/** Tests of the options with which a client writes keys that expire. */

import { expect, onTestFinished, test, vi } from "vitest";
import { Client } from "../../../../src/store/client/client.ts";
import { failure, outcome, setUp } from "../../support/client.ts";
import { startSolo } from "../../support/world.ts";
import { INVALID } from "../../../../src/store/protocol/results.ts";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";

test("a new cluster accepts a key with a TTL as its first command", async () => {
  const { cluster, clock, node } = await startSolo();
  const client = Client.connect(cluster.clientOptions());
  expect(await clock.settle(client.put("k", "v", { ttlMs: 1_000 }))).toMatchObject({
    status: "ok",
  });
  expect(clock.now()).toBeLessThan(1_000);
  await clock.settle(Promise.all([client.close(), node.stop()]));
  expect(clock.timers).toBe(0);
});

/** Makes the members treat all commands like those of a later format version, until the function that it returns is called. */
function refuseAll(): () => void {
  const apply = vi
    .spyOn(StoreMachine.prototype, "applyEach")
    .mockImplementation((next) => (next() === undefined ? [] : [INVALID]));
  onTestFinished(() => apply.mockRestore());
  return () => apply.mockRestore();
}

test("a call that waits for the newest format version ends when its signal aborts or its time is over", async () => {
  const { clock, client } = setUp();
  refuseAll();
  const abort = new AbortController();
  const aborted = client.put("k", "v", { ttlMs: 1_000, signal: abort.signal });
  aborted.catch(() => undefined);
  await clock.advance(200);
  abort.abort();
  expect(await failure(clock, aborted, 10)).toMatchObject({ code: "RAFT_ABORTED" });
  const late = client.put("k", "v", { ttlMs: 1_000, timeoutMs: 100 });
  expect(await failure(clock, late, 200)).toMatchObject({ code: "RAFT_FORMAT_VERSION" });
  await client.close();
});

test("put and compareAndSet reject with RAFT_FORMAT_VERSION while the members do not know the command", async () => {
  const { clock, client } = setUp();
  const refusal = {
    code: "RAFT_FORMAT_VERSION",
    outcome: "rejected",
    message: expect.stringContaining("update all members") as string,
  };
  const create = (): Promise<unknown> =>
    client.compareAndSet("k", { type: "absent" }, "v", { ttlMs: 1_000 });
  const update = refuseAll();
  expect(await failure(clock, client.put("k", "v", { ttlMs: 1_000 }))).toMatchObject(refusal);
  expect(await failure(clock, create())).toMatchObject(refusal);
  update();
  expect(await outcome(clock, create())).toMatchObject({ status: "ok" });
  await client.close();
});

test("a put with a lease that does not exist rejects with RAFT_OWNERSHIP_LOST and changes nothing", async () => {
  const { clock, client } = setUp();
  const put = client.put("k", "v", { lease: { id: 1 } });
  expect(await failure(clock, put)).toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    outcome: "rejected",
  });
  expect((await outcome(clock, client.get("k"))).value).toBeUndefined();
  await client.close();
});

test.each([
  [{ ttlMs: 0 }, "ttlMs must be a whole number from 1 to"],
  [{ ttlMs: 1.5 }, "ttlMs must be a whole number from 1 to"],
  [{ ttlMs: 1, lease: { id: 1 } }, "a key can have either ttlMs or a lease, not both"],
  [{ lease: { id: 0 } }, "the id of the lease must be a whole number"],
])("a put with the options %j is refused before it is sent", async (options, message) => {
  const { clock, cluster, client } = setUp();
  expect(await failure(clock, client.put("k", "v", options))).toMatchObject({
    code: "RAFT_INVALID_COMMAND",
    message: expect.stringContaining(message) as string,
  });
  expect(cluster.frames).toEqual([]);
  await client.close();
});
