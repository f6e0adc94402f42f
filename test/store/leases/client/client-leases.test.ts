import { expect, test } from "vitest";
import type { Lease } from "../../../../src/store/leases/client/leases.ts";
import { FakeMembers, TestClient } from "../../support/fake-members.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { Scope } from "../../../../src/raft/util/scope.ts";

interface Setup {
  readonly clock: ManualClock;
  readonly members: FakeMembers;
  readonly client: TestClient;
  readonly lease: Lease;
}

/** Returns a client with a lease for 15 seconds. */
async function start(): Promise<Setup> {
  const clock = new ManualClock();
  const members = new FakeMembers(clock);
  const client = new TestClient(members);
  const [lease] = await Promise.all([client.leases.grant({}), clock.advance(2)]);
  return { clock, members, client, lease };
}

test("a lease lasts as long as the client renews it, with a command every third of the TTL", async () => {
  const { clock, members, client, lease } = await start();
  let renewals = 0;
  members.fateOf = () => {
    renewals += 1;
    return "done";
  };
  await clock.advance(60_000);
  expect(members.isAlive(lease.id)).toBe(true);
  expect(lease.signal.aborted).toBe(false);
  expect(renewals).toBe(12);
  await Promise.all([lease.release(), clock.advance(2)]);
  expect(members.isAlive(lease.id)).toBe(false);
  expect(client.clock.timers).toBe(0);
});

test("a holder whose renewal hangs for a minute stops before its lease ends (kubernetes#44887)", async () => {
  const { clock, members, lease } = await start();
  const grantedAt = clock.now() - 2;
  members.fateOf = () => "lost";
  await clock.advance(grantedAt + 13_499 - clock.now());
  expect(lease.signal.aborted).toBe(false);
  await clock.advance(1);
  expect(lease.signal.aborted).toBe(true);
  expect(lease.signal.reason).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
  expect(members.isAlive(lease.id)).toBe(true);
});

test("the holder counts the TTL from the sending of a renewal, and not from its answer", async () => {
  const { clock, members, client, lease } = await start();
  const grantedAt = clock.now() - 2;
  client.answerMs = 4_000;
  await clock.advance(grantedAt + 5_000 + 4_001 - clock.now());
  expect(members.store.index).toBe(2);
  members.fateOf = () => "lost";
  await clock.advance(grantedAt + 5_000 + 13_499 - clock.now());
  expect(lease.signal.aborted).toBe(false);
  await clock.advance(1);
  expect(lease.signal.aborted).toBe(true);
});

test("a lease that ends while its renewal is on the way is lost as soon as the answer arrives", async () => {
  const { clock, members, lease } = await start();
  await clock.advance(4_000);
  await members.execute(() => members.store.endLease(lease.id));
  await clock.advance(1_000);
  expect(lease.signal.reason).toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    message: expect.stringMatching(/^the cluster has ended the lease of this client/) as string,
  });
});

test("the answer to a renewal does not revive a lease that the client has given up", async () => {
  const { clock, members, client, lease } = await start();
  await clock.advance(4_000);
  members.fateOf = () => "late";
  await clock.advance(10_000);
  expect(lease.signal.aborted).toBe(true);
  members.fateOf = () => "done";
  members.deliverLate();
  await clock.advance(30_000);
  expect(members.isAlive(lease.id)).toBe(false);
  expect(client.clock.timers).toBe(0);
});

test("a lease is lost at once for a process that was blocked, even if no timer has run", async () => {
  const { clock, client, lease } = await start();
  const own = client.leases.own(new Scope(client.clock));
  await clock.advance(2);
  client.clock.pause();
  await clock.advance(20_000);
  expect(lease.signal.aborted).toBe(false);
  expect((await own).isLost()).toBe(true);
  client.clock.resume();
  await clock.settle();
  expect(lease.signal.aborted).toBe(true);
});

test("a process that was blocked reads the answer to its renewal before it gives up the lease", async () => {
  const { clock, client, lease } = await start();
  // The renewal is sent after 5 seconds.
  await clock.advance(4_999);
  client.clock.pause();
  await clock.advance(9_000);
  client.clock.resume();
  await clock.advance(60_000);
  expect(lease.signal.aborted).toBe(false);
});

test("a client whose clock stood still notices the end of its lease with the next renewal", async () => {
  const { clock, members, client, lease } = await start();
  await members.passAlone(3_600_000);
  expect(lease.signal.aborted).toBe(false);
  await clock.advance(5_000);
  expect(lease.signal.aborted).toBe(true);
  const [next] = await Promise.all([client.leases.grant({}), clock.advance(2)]);
  expect(members.isAlive(next.id)).toBe(true);
});

test("a lease survives 8 seconds without a leader", async () => {
  const { clock, members, lease } = await start();
  for (let change = 0; change < 20; change += 1) {
    members.stopLeader();
    await clock.advance(8_000);
    members.startLeader();
    await clock.advance(2_000 + 100 * change);
  }
  expect(lease.signal.aborted).toBe(false);
  expect(members.isAlive(lease.id)).toBe(true);
});

test("a renewal that is refused is repeated a few times", async () => {
  const { clock, members, lease } = await start();
  let renewals = 0;
  members.fateOf = () => {
    renewals += 1;
    return renewals === 5 ? "done" : "refused";
  };
  await clock.advance(9_000);
  expect(renewals).toBe(5);
  await clock.advance(60_000);
  expect(lease.signal.aborted).toBe(true);
  expect(renewals).toBeLessThan(20);
});

test("a lease is granted anew if the answer comes so late that the lease may have ended", async () => {
  const { clock, members, client } = await start();
  client.answerMs = 3_000;
  const call = client.leases.grant({ ttlMs: 2_000 });
  await clock.advance(3_500);
  client.answerMs = 1;
  const [lease] = await Promise.all([call, clock.advance(3_000)]);
  expect(members.isAlive(lease.id)).toBe(true);
  await clock.advance(60_000);
  expect(lease.signal.aborted).toBe(false);
});

test("the release of a lease resolves when the lease has ended, or when the client would have lost it", async () => {
  const { clock, members, client, lease } = await start();
  let released = 0;
  members.stopLeader();
  void lease.release().then(() => (released = clock.now()));
  await clock.advance(12_000);
  expect(released).toBe(0);
  await clock.advance(3_000);
  expect(released).toBeGreaterThan(0);
  await lease.release();
  expect(lease.signal.aborted).toBe(false);
  // The client still ends the lease when the cluster is back.
  await clock.advance(10_000);
  members.startLeader();
  await clock.advance(1_100);
  expect(members.isAlive(lease.id)).toBe(false);
  expect(client.clock.timers).toBe(0);
});

test("the end of a client ends its leases at once, and leaves no timers", async () => {
  const { clock, members, client, lease } = await start();
  const own = client.leases.own(new Scope(client.clock));
  await clock.advance(2);
  const late = client.leases.grant({});
  const closed = Promise.all([client.close(), client.close()]);
  expect(lease.signal.reason).toMatchObject({ code: "RAFT_OWNERSHIP_LOST" });
  await expect(Promise.all([late, clock.advance(5)])).rejects.toMatchObject({
    code: "RAFT_STOPPED",
  });
  await closed;
  expect([lease.id, (await own).id].map((id) => members.isAlive(id))).toEqual([false, false]);
  await expect(client.leases.grant({})).rejects.toMatchObject({ code: "RAFT_STOPPED" });
  expect(client.clock.timers).toBe(0);
});

test("the end of a client takes at most 2 seconds if there is no leader", async () => {
  const { clock, members, client } = await start();
  members.stopLeader();
  let isClosed = false;
  void client.close().then(() => (isClosed = true));
  await clock.advance(2_000);
  expect(isClosed).toBe(true);
  expect(client.clock.timers).toBe(0);
});
