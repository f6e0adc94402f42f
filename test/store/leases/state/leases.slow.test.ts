/** Tests leases at their limit, and against a model. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import type { Reference } from "../../../../src/store/leases/state/leases.ts";
import { Coordination } from "../../support/coordination.ts";

test("at most 20,000 things belong to a lease", async () => {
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

test("Leases gives the same results as an array of leases", async () => {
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
