import * as fc from "fast-check";
import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { Reference } from "../../../../src/store/leases/state.ts";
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

test("at most 20,000 things belong to a lease @slow", async () => {
  const store = new Coordination();
  const lease = await store.grant();
  const attach = (reference: number): string => store.leases.attach(lease, "key", `${reference}`);
  const results = Array.from({ length: STORE_BOUNDS.leaseReferences }, (_, reference) =>
    attach(reference),
  );
  expect(new Set(results)).toEqual(new Set(["ok"]));
  expect(attach(STORE_BOUNDS.leaseReferences)).toBe("full");
  expect(attach(0)).toBe("ok");
  store.leases.detach(lease, "key", "0");
  expect(attach(STORE_BOUNDS.leaseReferences)).toBe("ok");
  expect(store.leases.attachNew(lease, 1, { kind: "lock", reference: "1/a" })).toBe("full");
  expect(store.leases.useNumber(lease, 1)).toBe(false);
  expect(await store.end(lease)).toHaveLength(STORE_BOUNDS.leaseReferences);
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

const lease = fc.nat(3);
const of = <Type extends string>(type: Type): fc.Arbitrary<Type> => fc.constant(type);
const what = { kind: fc.constantFrom("key" as const, "lock" as const), name: fc.nat(3) };
const action = fc.oneof(
  fc.record({ type: of("grant"), ttlMs: fc.constantFrom(2_000, 3_000) }),
  fc.record({ type: of("renew"), lease, number: fc.integer({ min: 1, max: 9 }) }),
  fc.record({ type: of("attach"), lease, ...what }),
  fc.record({ type: of("detach"), lease, ...what }),
  fc.record({ type: of("use"), lease, number: fc.integer({ min: 1, max: 9 }) }),
  fc.record({ type: of("attachNew"), lease, number: fc.integer({ min: 1, max: 9 }) }),
  fc.record({ type: of("end"), lease }),
  fc.record({ type: of("pass"), durationMs: fc.constantFrom(1, 999, 1_000, 2_000) }),
  fc.record({ type: of("restore") }),
);
type Action = typeof action extends fc.Arbitrary<infer Each> ? Each : never;

interface NaiveLease {
  readonly ttlMs: number;
  renewedAt: number;
  readonly references: Set<string>;
  readonly used: Set<number>;
}

/** Executes one step on an array of leases, in which `undefined` is a lease that has ended. */
function executeNaively(leases: (NaiveLease | undefined)[], step: Action, time: number): unknown {
  for (const [at, each] of leases.entries())
    if (each !== undefined && time > each.renewedAt + each.ttlMs) leases[at] = undefined;
  if (step.type === "pass" || step.type === "restore") return undefined;
  if (step.type === "grant") {
    leases.push({ ttlMs: step.ttlMs, renewedAt: time, references: new Set(), used: new Set() });
    return undefined;
  }
  const found = leases[step.lease];
  switch (step.type) {
    case "renew":
      for (let number = 1; number < step.number; number += 1) found?.used.add(number);
      if (found !== undefined) found.renewedAt = time;
      return found !== undefined;
    case "attach":
      found?.references.add(`${step.kind}/${step.name}`);
      return found === undefined ? "lost" : "ok";
    case "detach":
      found?.references.delete(`${step.kind}/${step.name}`);
      return undefined;
    case "use": {
      const isNew = found !== undefined && !found.used.has(step.number);
      found?.used.add(step.number);
      return isNew;
    }
    case "attachNew":
      if (found === undefined) return "lost";
      if (found.used.has(step.number)) return "used";
      found.used.add(step.number);
      found.references.add(`key/new${step.number}`);
      return "ok";
    case "end":
      if (found !== undefined) leases[step.lease] = undefined;
      return [...(found?.references ?? [])].toSorted();
  }
}

function textOf({ kind, reference }: Reference): string {
  return `${kind}/${reference}`;
}

async function execute(store: Coordination, ids: number[], step: Action): Promise<unknown> {
  if (step.type === "restore") return undefined;
  if (step.type === "pass") return store.pass(step.durationMs);
  if (step.type === "grant") return void ids.push(await store.grant(step.ttlMs));
  const id = ids[step.lease] ?? 0;
  switch (step.type) {
    case "renew":
      return store.renew(id, step.number);
    case "attach":
    case "detach":
      return store.apply(() => store.leases[step.type](id, step.kind, `${step.name}`));
    case "use":
      return store.apply(() => store.leases.useNumber(id, step.number));
    case "attachNew": {
      const reference = { kind: "key", reference: `new${step.number}` } as const;
      return store.apply(() => store.leases.attachNew(id, step.number, reference));
    }
    case "end":
      return (await store.end(id)).map(textOf).toSorted();
  }
}

test("Leases gives the same results as an array of leases @slow", async () => {
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 60, size: "max" }), async (actions) => {
      let store = new Coordination();
      const ids: number[] = [];
      const model: (NaiveLease | undefined)[] = [];
      for (const step of actions) {
        if (step.type === "restore") store = await store.copy();
        const result = await execute(store, ids, step);
        expect(result).toEqual(executeNaively(model, step, store.time));
        expect(ids.map((id) => store.leases.get(id) !== undefined)).toEqual(
          model.map((each) => each !== undefined),
        );
      }
    }),
    { numRuns: 150 },
  );
});
