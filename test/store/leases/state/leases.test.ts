import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { Coordination } from "../../support/coordination.ts";

test("a lease lasts for its TTL after it was renewed, although cluster time is rounded down", async () => {
  const store = new Coordination();
  const lease = await store.grant(2_000);
  store.time = 1_000;
  // The renewal can have been sent at 1000.9 ms.
  expect(await store.renew(lease)).toBe(true);
  await store.pass(2_000);
  expect(store.leases.get(lease)).toBeDefined();
});

test("a lease ends with the first command after its deadline", async () => {
  const store = new Coordination();
  const lease = await store.grant(2_000);
  await store.pass(2_001);
  expect(store.leases.get(lease)).toBeUndefined();
});

test("a lease that is due ends before the command at the same log index is executed", async () => {
  const store = new Coordination();
  const lease = await store.grant(2_000);
  store.time = 2_001;
  const attached = await store.apply(() => store.leases.attach(lease, "key", "k"));
  expect(attached).toBe("lost");
});

test("a renewal after the end of the lease is refused and revives nothing", async () => {
  const store = new Coordination();
  const lease = await store.grant(2_000);
  store.time = 2_001;
  expect(await store.renew(lease)).toBe(false);
  expect(store.leases.get(lease)).toBeUndefined();
  expect(store.leases.deadlines.next).toBe(Infinity);
});

test("the end of a lease returns all that belongs to it, and nothing of other leases", async () => {
  const store = new Coordination();
  const [lease, other] = [await store.grant(), await store.grant()];
  expect(store.leases.attach(lease, "lock", "1/a/b")).toBe("ok");
  expect(store.leases.attach(lease, "key", "k")).toBe("ok");
  expect(store.leases.attach(lease, "key", "gone")).toBe("ok");
  expect(store.leases.attach(other, "key", "l")).toBe("ok");
  store.leases.detach(lease, "key", "gone");
  expect(await store.end(lease)).toEqual([
    { kind: "key", reference: "k" },
    { kind: "lock", reference: "1/a/b" },
  ]);
  expect(await store.end(lease)).toEqual([]);
  expect(await store.end(other)).toHaveLength(1);
});

test("a lease remembers a bounded number of gaps between request numbers", async () => {
  const store = new Coordination();
  const lease = await store.grant();
  const use = (number: number): boolean => store.leases.useNumber(lease, number);
  // Each odd number arrives late.
  for (let number = 2; number <= 2 * STORE_BOUNDS.leaseGaps; number += 2)
    expect(use(number)).toBe(true);
  expect(use(2 * STORE_BOUNDS.leaseGaps + 2)).toBe(true);
  expect(use(1)).toBe(false);
  expect(use(3)).toBe(true);
});

test("a lease with the highest request number can be restored from a snapshot", async () => {
  const store = new Coordination();
  const lease = await store.grant();
  const highest = Number.MAX_SAFE_INTEGER - 1;
  expect(store.leases.useNumber(lease, highest)).toBe(true);
  const restored = await store.copy();
  expect(restored.leases.useNumber(lease, highest)).toBe(false);
  expect(await restored.renew(lease, Number.MAX_SAFE_INTEGER)).toBe(true);
  await restored.copy();
});
