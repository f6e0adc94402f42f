/** Tests of `simulate` with the handlers of queues: correct handlers pass, and mistakes are found and described. */

import { expect, test } from "vitest";
import { simulate, SimulationError } from "../../../sim/user-code/index.ts";
import type { StoreEnd, SimulateStoreOptions } from "../../../sim/user-code/index.ts";
import type { Job } from "../../../src/store/jobs/client/attempt.ts";
import { workflow } from "../../../src/store/jobs/client/workflow.ts";

interface Order {
  readonly order: number;
}

/** A service outside of the store. */
class Bank {
  readonly charges: string[] = [];
  readonly notes = new Set<string>();

  async charge(id: string): Promise<void> {
    this.charges.push(id);
  }

  async note(id: string): Promise<void> {
    this.notes.add(id);
  }
}

const SHORT = { members: 1, durationMs: 2000, shrinkRuns: 0 };

const queued: SimulateStoreOptions<Bank>["workload"] = ({ db, random }) =>
  db.queue("invoice").enqueue({ order: random.below(1_000_000) });

const handler = (): undefined => undefined;

async function violationOf(options: SimulateStoreOptions<Bank>): Promise<SimulationError> {
  const found = await simulate({ ...SHORT, model: () => new Bank(), ...options }).then(
    () => undefined,
    (error: unknown) => error,
  );
  if (found instanceof SimulationError) return found;
  throw new Error(`expected a violation, got ${String(found)}`);
}

test("all writes of a handler take effect once and each workflow is complete or undone, although their processes die", async () => {
  const ends: StoreEnd<Set<string>>[] = [];
  const { unknown } = await simulate({
    ...SHORT,
    members: 3,
    seed: 1,
    model: () => new Set<string>(),
    jobs: {
      invoice(job: Job<Order>, tx) {
        tx.increment("invoices");
        tx.enqueue("trip", job.data, { id: `trip-${job.data.order}` });
      },
      trip: (job, tx, { model: booked }) => {
        const trip = workflow<Order>(async ({ order }, flow) => {
          for (const name of ["flight", "hotel"]) {
            const book = ({ id }: { readonly id: string }): void => {
              booked.add(id);
              if (name === "hotel" && order % 3 === 0) throw new Error("the hotel is full");
            };
            await flow.step(name, book, { undo: ({ id }) => booked.delete(id) });
          }
        });
        return trip(job as Job<Order>, tx);
      },
    },
    workload: async ({ db, random }) => {
      await db.queue("trip").configure({ maxAttempts: 5, backoff: { baseMs: 10 } });
      const order = random.below(1_000_000);
      await db.transaction(async (tx) => {
        tx.put(`order/${order}`, 1);
        tx.enqueue("invoice", { order });
      });
    },
    atEnd: (end) => void ends.push(end),
  });
  // The first seed is run twice.
  expect(ends).toHaveLength(2);
  expect(unknown).toBeGreaterThan(0);
  const [
    { keys, deadLetters, model: booked } = {
      keys: new Map(),
      deadLetters: [],
      model: new Set<string>(),
    },
  ] = ends;
  const orders = [...keys.keys()].flatMap((key) => /^order\/(\d+)$/.exec(key)?.[1] ?? []);
  expect(orders.length).toBeGreaterThan(5);
  expect(keys.get("invoices")).toBe(orders.length);
  expect(deadLetters).toEqual([]);
  for (const order of orders) {
    const steps = ["flight", "hotel"].filter((name) => booked.has(`trip-${order}/${name}`));
    expect(steps).toHaveLength(Number(order) % 3 === 0 ? 0 : 2);
  }
});

test("a handler that charges a card before it records it is found, and the story shows why", async () => {
  const { property, message, seed } = await violationOf({
    jobs: {
      invoice: async (job, tx, { model }) => {
        await model.charge(job.id);
        tx.put(`paid/${job.id}`, 1);
      },
    },
    workload: queued,
    atEnd({ model: { charges } }) {
      if (new Set(charges).size < charges.length) throw new Error("a customer has paid twice");
    },
  });
  expect(property).toBe("atEnd");
  expect(message).toContain("a customer has paid twice");
  expect(message).toContain(`QUORATE_SEED=${seed}`);
  expect(message).toMatch(
    /ms ! worker \d+, (invoice job \d+) +the process dies [^]*\1 +starts attempt [2-5] with { order: \d+ }\n/,
  );
});

test("a handler that records a charge before it charges the card is found, because its process dies at the await in between", async () => {
  const { message } = await violationOf({
    runs: 20,
    jobs: {
      invoice: async ({ id }, _, { model }) => {
        if (model.notes.has(id)) return;
        await model.note(id);
        await model.charge(id);
      },
    },
    workload: queued,
    atEnd({ model: { charges, notes } }) {
      if (charges.length < notes.size) throw new Error("a customer has not paid");
    },
  });
  expect(message).toContain("a customer has not paid");
});

test("a workload that saves an order and adds its job in two calls is found, because its process dies in between", async () => {
  const { message } = await violationOf({
    // The first seed that finds it.
    seed: 3,
    runs: 20,
    jobs: { mail: (job: Job<Order>, tx) => tx.put(`mailed/${job.data.order}`, 1) },
    workload: async ({ db, random }) => {
      const order = random.below(1_000_000);
      await db.put(`order/${order}`, 1);
      await db.queue("mail").enqueue({ order });
    },
    atEnd({ keys }) {
      for (const key of keys.keys())
        if (!keys.has(key.replace("order", "mailed"))) throw new Error("an order has no mail");
    },
  });
  expect(message).toContain("an order has no mail");
});

test("a job that never ends is found, also if no handler belongs to its queue", async () => {
  const options = { ...SHORT, members: 1, workload: queued, callsPerSecond: 2 };
  const never = await violationOf({
    ...options,
    jobs: { invoice: () => new Promise(() => undefined) },
  });
  expect(never.property).toBe("work-finishes");
  expect(never.message).toContain("hint:   look for a timer or I/O in the handler");
  const other = await violationOf({ ...options, jobs: { invoices: handler } });
  expect(other.message).toContain("has not ended: the queue has no handler");
});

test("a handler with an endless loop is found", async () => {
  const { property } = await violationOf({
    jobs: {
      invoice: async () => {
        for (;;) await Promise.resolve();
      },
    },
    workload: queued,
  });
  expect(property).toBe("endless");
});

test("simulate refuses jobs without handlers, and jobs together with a state machine", async () => {
  const workload = queued as () => unknown;
  for (const [options, text] of [
    [{ jobs: {}, workload }, /jobs must be an object with a handler for each queue, not/],
    [{ jobs: { mail: 5 }, workload }, /jobs must be an object with a handler for each queue, not/],
    [{ jobs: { mail: handler } }, /workload must be a function, not undefined/],
    [{ jobs: { mail: handler }, workload, stateMachine: handler }, /stateMachine is not an option/],
  ] as const)
    await expect(simulate(options as unknown as SimulateStoreOptions)).rejects.toThrow(text);
});

test("a handler that calls retryAfter by chance gets other random numbers the next time, so its job ends", async () => {
  const draws: number[] = [];
  await simulate({
    ...SHORT,
    seed: 1,
    model: () => new Bank(),
    jobs: {
      invoice(job, _, { random }) {
        draws.push(random.below(2));
        if (draws.at(-1) === 0) job.retryAfter(100);
      },
    },
    workload: queued,
  });
  expect(draws).toContain(0);
  expect(draws.length).toBeLessThan(200);
});
