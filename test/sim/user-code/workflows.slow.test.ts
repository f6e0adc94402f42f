/** Tests of `simulate` with workflows: correct ones pass, and mistakes are found and described. */

import { expect, test } from "vitest";
import { simulate } from "../../../sim/user-code/index.ts";
import type { SimulatedProcess, SimulateStoreOptions } from "../../../sim/user-code/index.ts";
import { workflow, type Flow } from "../../../src/store/jobs/client/workflow.ts";

type Main = (flow: Flow, process: SimulatedProcess<string[]>) => unknown;

const DAY_MS = 86_400_000;

function run(main: Main, options: Partial<SimulateStoreOptions<string[]>> = {}) {
  return simulate<string[]>({
    members: 1,
    durationMs: 2000,
    callsPerSecond: 4,
    shrinkRuns: 0,
    model: () => [],
    jobs: { order: (job, tx, process) => workflow((_, flow) => main(flow, process))(job, tx) },
    workload: ({ db }) => db.queue("order").enqueue(null),
    ...options,
  });
}

test("workflows with races, signals and long sleeps end and write once, although their processes die", async () => {
  const seen = new Set<string>();
  await run(
    async (flow, { model, sleep }) => {
      const steps = ["a", "b"].map((name) =>
        flow.step(
          name,
          async ({ id, tx }) => {
            if (model.includes(id)) seen.add("a repeated step");
            model.push(id);
            tx.increment(`held/${flow.id}`);
            await sleep((Date.now() % 7) + 20 * Math.random());
            return name;
          },
          { undo: ({ tx }) => tx.increment(`held/${flow.id}`, -1) },
        ),
      );
      await flow.sleep(`after ${await Promise.race(steps)}`, 30 * DAY_MS);
      if ((await flow.receive("paid", { timeoutMs: DAY_MS })) === undefined) flow.fail("not paid");
      await flow.step("sell", ({ tx }) => tx.increment(`sold/${flow.id}`));
    },
    {
      runs: 1,
      async workload({ db, random }) {
        const id = `order-${random.below(1e9)}`;
        await db.queue("order").enqueue(null, { id });
        if (random.below(3) > 0) await db.queue("order").send(id, "paid", true);
      },
      atEnd({ keys, waiting, deadLetters }) {
        expect([...waiting, ...deadLetters]).toEqual([]);
        for (const [key, held] of keys)
          if (key.startsWith("held/"))
            seen.add(JSON.stringify([held, keys.get(key.replace("held", "sold")) ?? 0]));
      },
    },
  );
  expect(seen).toEqual(new Set(["a repeated step", "[2,1]", "[0,0]"]));
});

test("a step that must not run twice is found, even after several long sleeps", async () => {
  const running = run(
    async (flow, { model }) => {
      for (let month = 0; month < 3; month += 1) await flow.sleep("trial", 30 * DAY_MS);
      await flow.step("charge", () => model.push(flow.id));
    },
    { atEnd: ({ model }) => expect(new Set(model).size).toBe(model.length) },
  );
  await expect(running).rejects.toThrow(
    /^atEnd[^]*flow.sleep\('trial'\) ends[^]*the step 'charge' returns/,
  );
});

test.each<[string, Main]>([
  ["reads the clock outside of a step (workflows.slow.test.ts:", () => Date.now()],
  ["reads the clock outside of a step", () => new Date()],
  ["calls Math.random() outside of a step", () => Math.random()],
  ["calls crypto.randomUUID() outside of a step", () => crypto.randomUUID()],
  ["calls db.put('a', 1) outside of a step", (_, { db }) => db.put("a", 1)],
  ["sets a timer outside of a step", (_, { sleep }) => sleep(5)],
  ["repeats a change of the model outside of a step", (_, { model }) => model.push("mail")],
  [
    "where an earlier attempt has reached flow.step(",
    (flow, { model }) => flow.step(`mail ${model.length}`, () => model.push("mail")),
  ],
])("a mistake in a workflow is explained: %s", async (text, mistake) => {
  const running = run(async (flow, process) => {
    await flow.step("first", () => 1);
    await mistake(flow, process);
    await flow.sleep("rest", DAY_MS);
  });
  await expect(running).rejects.toThrow(text);
  await expect(running).rejects.toMatchObject({ property: "workflow" });
});

test.each<[string, Main]>([
  ["gets no signal", (flow) => flow.receive("paid")],
  [
    "loops forever",
    async (flow) => {
      for (;;) await flow.sleep("poll", 10_000);
    },
  ],
])("a workflow that %s is left waiting, with the later jobs of its key", async (_, main) => {
  let count = 0;
  await run(main, {
    runs: 1,
    workload: ({ db }) => db.queue("order").enqueue(null, { key: "ann" }),
    atEnd: ({ waiting }) => (count = waiting.length),
  });
  expect(count).toBeGreaterThan(1);
});

const family = (process: SimulatedProcess<string[]>) =>
  workflow(async (round, flow) => {
    if (typeof round === "string") return flow.step("count", ({ tx }) => tx.increment(round));
    await flow.step("work", () => process.sleep(5));
    await flow.child("count", "order", `rounds/${flow.id}`);
    return round === 1 ? flow.restart(2) : undefined;
  });

test("workflows with children and restarts end and write once, although their processes die", async () => {
  const counts = new Set<unknown>();
  await run(() => undefined, {
    runs: 1,
    jobs: { order: (job, tx, process) => family(process)(job, tx) },
    workload: ({ db }) => db.queue("order").enqueue(1),
    atEnd({ keys, waiting, deadLetters }) {
      expect([...waiting, ...deadLetters]).toEqual([]);
      for (const [, count] of keys) counts.add(count);
    },
  });
  expect([...counts]).toEqual([2]);
});
