/** Tests of leases in the state machine, together with the keys and locks that belong to them. */

import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { answerOf } from "../../../support/waits.ts";
import { expect, test } from "vitest";
import type { LockMode, RequestState } from "../../../../src/store/locks/protocol.ts";
import { TestStore, turnsUntil } from "../../support/test-store.ts";

/** Returns the id of a new lease. */
async function grant(store: TestStore, ttlMs: number = 10_000): Promise<number> {
  await store.apply({ type: "grant-lease", ttlMs, host: "host", process: 1 });
  return store.index;
}

async function acquire(
  store: TestStore,
  lease: number,
  { mode = "write", request = 1 }: { readonly mode?: LockMode; readonly request?: number } = {},
): Promise<RequestState> {
  const id = { name: "l", lease, request, permits: undefined, wait: true };
  const result = await store.apply({ type: "acquire", ...id, mode });
  if (result.status !== "requested") throw new TypeError("expected the state of a request");
  return result.state;
}

async function holders(store: TestStore): Promise<readonly number[]> {
  const answer = await answerOf(() => store.machine.query({ type: "locks", limit: 10 }));
  if (answer.type !== "locks") throw new TypeError("expected a list of locks");
  return answer.entries.map(({ lease }) => lease);
}

test.each([
  ["its deadline passes", 10_001, { type: "tick" }],
  ["a command ends it", 0, undefined],
] as const)(
  "when %s, the keys, locks and waiting requests of a lease are released at one log index",
  async (_, time, command) => {
    const store = new TestStore();
    const holder = await grant(store);
    const waiting = await grant(store);
    const next = await grant(store, 20_000);
    await store.apply({ type: "put", key: "k", value: 1, lease: { id: holder } });
    await acquire(store, holder);
    expect(await acquire(store, waiting)).toEqual({ status: "waiting" });
    expect(await acquire(store, next)).toEqual({ status: "waiting" });
    store.time = time;
    if (command === undefined) {
      await store.apply({ type: "end-lease", lease: waiting });
      await store.apply({ type: "end-lease", lease: holder });
    } else await store.apply(command);

    expect(store.get("k")).toBeUndefined();
    expect(await holders(store)).toEqual([next]);
    const state = { type: "request", name: "l", lease: next, request: 1 } as const;
    expect(await store.machine.query(state)).toEqual({
      type: "request",
      state: { status: "granted", token: store.index },
    });
  },
);

test.each([
  ["the same lease", 0],
  ["another lease that ends at the same time", 1],
])(
  "a lock whose holder has ended is granted with a new token, although %s was waiting for it",
  async (_, other) => {
    const store = new TestStore();
    const leases = [await grant(store), await grant(store)];
    const next = await grant(store, 20_000);
    await acquire(store, leases[other] ?? 0, { mode: "read", request: 2 });
    await acquire(store, leases[0] ?? 0, { mode: "write", request: 1 });
    await acquire(store, next, { mode: "read" });
    store.time = 10_001;
    await store.apply({ type: "tick" });
    const state = { type: "request", name: "l", lease: next, request: 1 } as const;
    expect(await store.machine.query(state)).toMatchObject({
      state: { status: "granted", token: store.index },
    });
  },
);

test("a renewal after the end of a lease is refused, and one before it keeps its keys", async () => {
  const store = new TestStore();
  const lease = await grant(store);
  const renew = { type: "renew-lease", lease, lowestRequest: 1 } as const;
  await store.apply({ type: "put", key: "k", value: 1, lease: { id: lease } });
  store.time = 9_000;
  expect(await store.apply(renew)).toMatchObject({ status: "ok" });
  store.time = 19_000;
  await store.apply({ type: "tick" });
  expect(store.get("k")).toBeDefined();
  store.time = 19_001;
  expect(await store.apply(renew)).toMatchObject({ status: "lost" });
  expect(store.get("k")).toBeUndefined();
  const put = { type: "put", key: "k", value: 1, lease: { id: lease } } as const;
  expect(await store.apply(put)).toMatchObject({ status: "lost" });
  expect(store.get("k")).toBeUndefined();
});

test("a key that was written without a lease, or with another one, survives the end of its former lease", async () => {
  const store = new TestStore();
  const [former, other] = [await grant(store), await grant(store)];
  const put = async (key: string, lease?: number): Promise<void> => {
    const reference = lease === undefined ? undefined : { id: lease };
    await store.apply({ type: "put", key, value: 1, lease: reference });
  };
  for (const key of ["permanent", "moved", "same", "gone"]) await put(key, former);
  await put("permanent");
  await put("moved", other);
  await put("same", former);
  await store.apply({ type: "delete", key: "gone" });
  await put("gone", other);
  await store.apply({ type: "end-lease", lease: former });
  const keys = ["permanent", "moved", "same", "gone"].filter((key) => store.get(key) !== undefined);
  expect(keys).toEqual(["permanent", "moved", "gone"]);
  await store.apply({ type: "end-lease", lease: other });
  expect([store.get("permanent")?.value, store.get("moved")]).toEqual([1, undefined]);
});

test("a put with a lease to which 20,000 things belong changes nothing, and neither does its transaction", async () => {
  const store = new TestStore();
  const lease = { id: await grant(store) };
  const put = (key: string) => ({ type: "put", key, value: 1, lease }) as const;
  for (let n = 0; n < STORE_BOUNDS.leaseReferences - 1; n += 1) await store.apply(put(`k${n}`));
  const transaction = { type: "transaction", when: [], else: [] } as const;
  expect(await store.apply({ ...transaction, then: [put("a"), put("b")] })).toMatchObject({
    status: "aborted",
    failedAt: 1,
    cause: { status: "overloaded" },
  });
  expect(store.get("a")).toBeUndefined();
  expect(await store.apply(put("a"))).toMatchObject({ status: "ok" });
  expect(await store.apply(put("b"))).toMatchObject({ status: "overloaded" });
  expect(await store.apply(put("a"))).toMatchObject({ status: "ok" });
  expect(store.get("b")).toBeUndefined();
});

test.each([
  ["each of them has expired", { ttlMs: 1_000 }],
  ["their lease has ended", undefined],
])(
  "the event loop handles other events while 5,000 keys are deleted because %s",
  async (_, expiry) => {
    const store = new TestStore();
    const lease = { id: await grant(store, 2_000) };
    const options = expiry ?? { lease };
    for (let n = 0; n < 5_000; n += 1)
      await store.apply({ type: "put", key: `k${n}`, value: 1, ...options });
    store.time = 2_001;
    expect(await turnsUntil(store.apply({ type: "tick", limit: 5_000 }))).toBeGreaterThanOrEqual(9);
    expect(store.get("k4999")).toBeUndefined();
  },
);
