import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { GrantLeaseCommand } from "../../../../src/store/leases/protocol.ts";
import type { AcquireCommand } from "../../../../src/store/locks/protocol.ts";
import { Coordination } from "../../support/coordination.ts";
import { NaiveLocks } from "../../../../sim/simulator/store/model/naive-locks.ts";

/** Most requests are for the first lock, so that they have to wait. */
const NAMES = ["l", "l", "l", "l/1", "l\0"];

const of = <Type extends string>(type: Type): fc.Arbitrary<Type> => fc.constant(type);
const lease = fc.nat(2);
const request = fc.integer({ min: 1, max: 6 });
const id = { name: fc.constantFrom(...NAMES), lease, request };
const shared = fc.record({
  mode: fc.constant("read" as const),
  permits: fc.option(fc.integer({ min: 1, max: 3 }), { nil: undefined }),
});
const exclusive = fc.constant({ mode: "write", permits: undefined } as const);
const grant = fc.record({ type: of("grant"), ttlMs: fc.constantFrom(2_000, 3_000) });
const action = fc.oneof(
  { weight: 1, arbitrary: grant },
  { weight: 1, arbitrary: fc.record({ type: of("renew"), lease, request }) },
  { weight: 1, arbitrary: fc.record({ type: of("end"), lease }) },
  {
    weight: 12,
    arbitrary: fc.record({
      type: of("acquire"),
      ...id,
      as: fc.oneof(shared, exclusive),
      wait: fc.constantFrom(true, true, false),
    }),
  },
  { weight: 6, arbitrary: fc.record({ type: of("release"), ...id }) },
  { weight: 1, arbitrary: fc.record({ type: of("pass"), ms: fc.constantFrom(1, 999, 2_000) }) },
  { weight: 1, arbitrary: fc.record({ type: of("restore") }) },
);
/** Begins with three leases. */
const history = fc
  .tuple(fc.tuple(grant, grant, grant), fc.array(action, { maxLength: 80, size: "max" }))
  .map(([grants, actions]) => [...grants, ...actions]);
type Action = typeof action extends fc.Arbitrary<infer Each> ? Each : never;

function leaseOf({ ttlMs }: { readonly ttlMs: number }): GrantLeaseCommand {
  return { type: "grant-lease", ttlMs, host: "", process: 1 };
}

/** Executes a step on both. Returns their results. */
function execute(store: Coordination, model: NaiveLocks, ids: number[], step: Action) {
  // The newest leases.
  const leaseAt = (at: number): number => ids.at(-1 - at) ?? 1_000;
  return store.apply(async (moment): Promise<readonly [unknown, unknown]> => {
    model.expire(moment);
    switch (step.type) {
      case "grant":
        ids.push(moment.index);
        return [store.leases.grant(leaseOf(step), moment), model.grant(leaseOf(step), moment)];
      case "renew":
        store.leases.renew(leaseAt(step.lease), step.request, moment);
        return [undefined, model.renew(leaseAt(step.lease), step.request, moment)];
      case "end":
        await store.endLease(leaseAt(step.lease));
        return [undefined, model.end(leaseAt(step.lease), moment)];
      case "acquire": {
        const { type, name, as, wait } = step;
        const which = { name, lease: leaseAt(step.lease), request: step.request };
        const command: AcquireCommand = { type, ...which, ...as, wait };
        return [store.locks.acquire(command, moment), model.acquire(command, moment)];
      }
      case "release": {
        const which = { name: step.name, lease: leaseAt(step.lease), request: step.request };
        return [store.locks.release(which, moment), model.release(which, moment)];
      }
      case "pass":
      case "restore":
        return [undefined, undefined];
    }
  });
}

test("Locks gives the same results as arrays that are searched, and has the same requests", async () => {
  await fc.assert(
    fc.property(history, async (actions) => {
      let store = new Coordination();
      const model = new NaiveLocks();
      const ids: number[] = [];
      for (const step of actions) {
        if (step.type === "restore") store = await store.copy();
        if (step.type === "pass") store.time += step.ms;
        const [actual, expected] = await execute(store, model, ids, step);
        expect(actual).toEqual(expected);
        const entries = await store.locks.list({ limit: 1_000 });
        expect(entries.toSorted((left, right) => left.index - right.index)).toEqual(
          model.requests.map((each) => ({ ...each, host: "", process: 1 })),
        );
      }
    }),
    { numRuns: 150 },
  );
});

test("an exclusive holder has a higher token than all earlier holders of the lock", async () => {
  await fc.assert(
    fc.property(history, async (actions) => {
      const store = new Coordination();
      const model = new NaiveLocks();
      const ids: number[] = [];
      /** The highest token of each lock, and the request that had it first. */
      const highest = new Map<string, { token: number; holder: string }>();
      for (const step of actions) {
        if (step.type === "pass") store.time += step.ms;
        await execute(store, model, ids, step);
        for (const entry of await store.locks.list({ limit: 1_000 })) {
          if (entry.token === undefined) continue;
          const holder = `${entry.lease}/${entry.request}`;
          const last = highest.get(entry.name) ?? { token: 0, holder };
          if (entry.mode === "write" && holder !== last.holder)
            expect(entry.token).toBeGreaterThan(last.token);
          expect(entry.token).toBeGreaterThanOrEqual(last.token);
          if (entry.token > last.token) highest.set(entry.name, { token: entry.token, holder });
        }
      }
    }),
    { numRuns: 200 },
  );
});
