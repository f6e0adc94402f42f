/** Tests of the log entries that a workflow needs, and of the results that its function gets before they are recorded. */

import { afterEach, beforeEach, expect, test } from "vitest";
import { workflow, type Flow } from "../../../../src/index.ts";
import type { JobHandler } from "../../../../src/store/jobs/client/attempt.ts";
import type { JobEnd } from "../../../../src/store/jobs/protocol/jobs.ts";
import { finishesOf, WorkerWorld } from "../../support/workers.ts";

let world: WorkerWorld;
beforeEach(() => void (world = new WorkerWorld()));
afterEach(() => world.end());

const undo = (): void => undefined;

function textOf(end: JobEnd): string {
  const entries = end.type === "record" ? end.entries : end.type === "done" ? [end.entry] : [];
  const texts = entries.flatMap((entry) => (entry ? `${entry.name} ${entry.type}` : []));
  return `${end.type}: ${texts.join(", ")}`;
}

/** Runs one job, and returns a text for each command of its worker. */
async function commandsOf(handler: JobHandler): Promise<readonly string[]> {
  await world.configure({ maxAttempts: 1 });
  const finishes = finishesOf(world.work(handler, { wrapsWorkflow: true }).client);
  await world.enqueue("job");
  await world.clock.advance(100);
  return finishes.map((ends) => ends.map(textOf).join(" | "));
}

const flowOf = (main: (flow: Flow) => unknown): JobHandler =>
  workflow((_, flow) => main(flow as Flow));

test("the end of a step shares its record with the next start, and with the end of the job", async () => {
  const handler = flowOf(async (flow) => {
    for (const name of ["a", "b", "c"]) await flow.step(name, () => 1, { undo });
  });

  expect(await commandsOf(handler)).toEqual([
    "record: a started",
    "record: a done, b started",
    "record: b done, c started",
    "done: c done",
  ]);
});

test("a step without an undo starts only when the previous result is recorded", async () => {
  const { journals } = world.members.store.jobs;
  let recorded: unknown;

  await commandsOf(
    flowOf(async (flow) => {
      await flow.step("a", () => 7);
      await flow.step("b", () => void (recorded = journals.page(1, 0)));
    }),
  );

  expect(recorded).toMatchObject([{ name: "a", type: "done", value: "7" }]);
});

test.each<[string, (flow: Flow) => unknown, string]>([
  ["throws", () => Promise.reject(new Error("a bug")), "failed: "],
  ["fails", (flow) => flow.fail("no"), "dead: "],
  ["catches its failure", (flow) => (async () => flow.fail("no"))().catch(undo), "dead: "],
  ["waits", (flow) => flow.receive("go"), "record: go started"],
])("a function that %s records its last step first", async (_, rest, next) => {
  const commands = await commandsOf(flowOf((flow) => flow.step("a", undo).then(() => rest(flow))));

  expect(commands.slice(0, 2)).toEqual(["record: a done", next]);
});

test("a handler that calls a workflow gets its result only after the last record", async () => {
  const inner = flowOf((flow) => flow.step("a", () => 1));

  expect(await commandsOf((job, tx) => inner(job, tx))).toEqual(["record: a done", "done: "]);
});

test("a full journal keeps the result of a step if only the next start does not fit", async () => {
  const commands = await commandsOf(
    flowOf(async (flow) => {
      await Promise.all(Array.from({ length: 9_999 }, () => flow.step("fill", undo)));
      await flow.step("a", undo);
      await flow.step("b", undo, { undo });
    }),
  );

  expect(commands.slice(-3)).toEqual(["record: a done, b started", "record: a done", "dead: "]);
  expect(world.members.store.jobs.journals.page(1, 9_999)).toMatchObject([{ name: "a" }]);
});
