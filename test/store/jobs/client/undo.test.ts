/** Tests how workflows record, retry and undo steps. The steps write to a list, so each test shows what has run and in which order. */

import { afterEach, expect, test } from "vitest";
import type { JobHandler } from "../../../../src/store/jobs/client/attempt.ts";
import type { StepContext } from "../../../../src/store/jobs/client/step.ts";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { abortOf, WorkerWorld } from "../../support/workers.ts";

let world: WorkerWorld;
/** The steps that have run, as "name of the step", or "undo name of the step". */
let steps: string[];

async function start(): Promise<WorkerWorld> {
  steps = [];
  world = new WorkerWorld();
  await world.configure({ maxAttempts: 2, baseMs: 10, maxMs: 10 });
  return world;
}

afterEach(() => world.end());

interface Step {
  readonly name: string;
  /** `previous` is the result of the step before. */
  readonly run: (context: StepContext, previous: unknown) => unknown;
  readonly undo?: (context: StepContext, result: unknown) => unknown;
}

function inOrder(list: readonly Step[]): JobHandler {
  return workflow(async (_, flow) => {
    let previous: unknown;
    for (const { name, run, undo } of list)
      previous = await flow.step(name, (context) => run(context, previous), { undo });
  });
}

/** Returns a step that notes each call. `run` and `undo` are called after that. */
function step(name: string, { run, undo }: Partial<Step> = {}): Step {
  return {
    name,
    run(context, value) {
      steps.push(name);
      return run?.(context, value);
    },
    undo(context, value) {
      steps.push(`undo ${name}`);
      return undo?.(context, value);
    },
  };
}

const fail = (): never => {
  throw new Error("no");
};

/** Never settles. */
const forever = (): Promise<never> => new Promise(() => undefined);

test("a step with a recorded end never runs again, and its result is kept", async () => {
  const { clock } = await start();
  const results: unknown[] = [];
  const hotel = step("hotel", {
    run(_, previous) {
      results.push(previous);
      return results.length === 1 ? fail() : undefined;
    },
  });
  world.work(inOrder([step("flight"), step("car", { run: () => [7] }), hotel]));
  await world.enqueue("a");
  await clock.advance(100);
  expect(steps).toEqual(["flight", "car", "hotel", "hotel"]);
  expect(results[1]).toEqual([7]);
  expect(await world.counts()).toEqual({ finished: 1 });
});

test("if two workers run the same step, one result is recorded (vercel/workflow#2331)", async () => {
  const { clock, events } = await start();
  const seen: unknown[] = [];
  const gate = new AbortController();
  const trip = (run: Step["run"]): JobHandler =>
    inOrder([step("flight", { run }), step("hotel", { run: (_, flight) => seen.push(flight) })]);
  const first = world.work(trip(() => abortOf(gate.signal).then(() => "first")));
  await world.enqueue("a");
  await clock.advance(10);
  first.client.clock.pause();
  world.work(trip(() => "second"));
  await clock.advance(20_000);
  gate.abort();
  first.client.clock.resume();
  await clock.advance(5_000);
  expect(steps).toEqual(["flight", "flight", "hotel"]);
  expect(seen).toEqual(["second"]);
  expect(events.filter((event) => event.startsWith("done"))).toEqual(["done a 2"]);
  expect(events.at(-1)).toMatch("lost a 1");
});

test("a step does not start if its start could not be recorded", async () => {
  const { clock, members } = await start();
  members.fateOf = (call) => (call === "record" || call === "renew-lease" ? "lost" : "done");
  world.work(inOrder([step("flight")]));
  await world.enqueue("a");
  await clock.advance(13_000);
  expect(steps).toEqual([]);
  members.fateOf = () => "done";
  await clock.advance(10_000);
  expect(steps).toEqual(["flight"]);
});

test("a step does not start if its worker stops while the start is recorded", async () => {
  const { clock, members } = await start();
  members.fateOf = (call) => (call === "record" ? "late" : "done");
  const worker = world.work(inOrder([step("flight")]), { graceMs: 0 });
  await world.enqueue("a");
  await clock.advance(10);
  worker.stop();
  await clock.advance(10);
  members.deliverLate();
  await clock.advance(2_000);
  expect(steps).toEqual([]);
  expect(await world.jobs()).toEqual(["a waiting 0"]);
});

test("a workflow that fails for the last time undoes its steps in reverse order, also the one that has failed", async () => {
  const { clock, events } = await start();
  const ids: string[] = [];
  const undo: Step["undo"] = ({ id }) => void ids.push(id);
  const noUndo = { name: "mail", run: () => void steps.push("mail") };
  world.work(
    inOrder([
      step("flight", { undo }),
      noUndo,
      step("hotel", { run: fail, undo }),
      step("car", { undo }),
    ]),
  );
  await world.enqueue("a");
  await clock.advance(1_000);
  expect(steps).toEqual(["flight", "mail", "hotel", "hotel", "undo hotel", "undo flight"]);
  expect(ids).toEqual(["a/hotel", "a/flight"]);
  expect(await world.counts()).toEqual({ undone: 1 });
  expect(events.filter((event) => !event.startsWith("started"))).toEqual([
    "failed a 1 no",
    "failed a 2 no",
    'undone a 1 the workflow stopped at the step "hotel": no',
  ]);
});

test("a step that was interrupted by the death of its process is undone, too", async () => {
  const { clock, members } = await start();
  await world.configure({ maxAttempts: 1 });
  const killed = world.work(inOrder([step("flight"), step("hotel", { run: forever })]));
  await world.enqueue("a");
  await clock.advance(100);
  killed.client.clock.pause();
  members.fateOf = (_, client) => (client === killed.client ? "lost" : "done");
  world.work(inOrder([step("flight"), step("hotel")]));
  await clock.advance(20_000);
  expect(steps).toEqual(["flight", "hotel", "undo hotel", "undo flight"]);
  expect(await world.counts()).toEqual({ undone: 1 });
});

test("an undo is retried, then the workflow is a dead letter, and redrive continues with this undo (cadence-java-client PR #340)", async () => {
  const { clock, members, events } = await start();
  let isFixed = false;
  const flight = step("flight", { undo: () => (isFixed ? undefined : fail()) });
  world.work(inOrder([step("train"), flight, step("hotel", { run: fail })]));
  await world.enqueue("a");
  await clock.advance(1_000);
  const undone = ["undo hotel", "undo flight", "undo flight"];
  expect(steps).toEqual(["train", "flight", "hotel", "hotel", ...undone]);
  expect(await world.counts()).toEqual({ dead: 1 });
  expect(events.at(-1)).toBe("dead a 2 no");
  isFixed = true;
  steps = [];
  await members.execute((moment) =>
    members.store.executeForJobs({ type: "redrive", queue: "q", id: undefined }, moment),
  );
  await clock.advance(1_000);
  expect(steps).toEqual(["undo flight", "undo train"]);
  expect(await world.counts()).toEqual({ undone: 1 });
});

test("a workflow with a recorded step that the code does not have is parked, and names the step (temporalio/sdk-rust#443)", async () => {
  const { clock, events } = await start();
  const old = world.work(inOrder([step("flight"), step("hotel", { run: forever })]), {
    graceMs: 0,
  });
  await world.enqueue("a");
  await clock.advance(100);
  old.stop();
  await clock.advance(2_000);
  const shortened = world.work(inOrder([step("hotel")]));
  await clock.advance(100);
  expect(events.at(-1)).toContain('parked a 1 the workflow has recorded the step "flight"');
  expect(await world.counts()).toEqual({ parked: 1 });
  shortened.stop();
  await clock.advance(100);
  world.work(inOrder([step("flight"), step("hotel")]));
  await clock.advance(100);
  expect(steps).toEqual(["flight", "hotel", "hotel"]);
  expect(await world.counts()).toEqual({ finished: 1 });
});

test("five steps that each fail once are not undone", async () => {
  const { clock } = await start();
  const failed = new Set<string>();
  const attempts: number[] = [];
  const run: Step["run"] = ({ id, attempt }) => {
    attempts.push(attempt);
    return failed.size < failed.add(id).size ? fail() : undefined;
  };
  world.work(inOrder(["a", "b", "c", "d", "e"].map((name) => step(name, { run }))));
  await world.enqueue("a");
  await clock.advance(1_000);
  expect(await world.counts()).toEqual({ finished: 1 });
  expect(attempts).toEqual([1, 2, 1, 2, 1, 2, 1, 2, 1, 2]);
});

test("a workflow is no dead letter if each undo fails once", async () => {
  const { clock, events } = await start();
  const failed = new Set<string>();
  const undo: Step["undo"] = ({ id }) => (failed.size < failed.add(id).size ? fail() : undefined);
  world.work(inOrder([step("a", { undo }), step("b", { undo }), step("c", { run: fail, undo })]));
  await world.enqueue("a");
  await clock.advance(1_000);
  expect(await world.counts()).toEqual({ undone: 1 });
  expect(events.filter((event) => event.startsWith("dead"))).toEqual([]);
});

test("timeoutMs limits each step, and not all of them together", async () => {
  const { clock } = await start();
  await world.configure({ maxAttempts: 1, timeoutMs: 1_000 });
  const run = (): Promise<void> => pause(clock, 700);
  world.work(
    inOrder([
      step("a", { run }),
      step("b", { run }),
      step("c", { run: ({ signal }) => abortOf(signal) }),
      step("d"),
    ]),
  );
  await world.enqueue("a");
  await clock.advance(2_300);
  expect(steps).toEqual(["a", "b", "c"]);
  await clock.advance(300);
  expect(steps.slice(3)).toEqual(["undo c", "undo b", "undo a"]);
});

test("a step or an undo that calls retryAfter runs again, and loses no attempt", async () => {
  const { clock } = await start();
  await world.configure({ maxAttempts: 1 });
  const run: Step["run"] = ({ retryAfter }) =>
    steps.at(-1) === steps.at(-2) ? undefined : retryAfter(100);
  world.work(inOrder([step("a", { run, undo: run }), step("b", { run: fail })]));
  await world.enqueue("a");
  await clock.advance(1_000);
  expect(steps).toEqual(["a", "a", "b", "undo b", "undo a", "undo a"]);
  expect(await world.counts()).toEqual({ undone: 1 });
});

test("a step can fail for good, and the workflow says at which step it was undone and why", async () => {
  const { clock, members } = await start();
  const { jobs } = members.store;
  let isFixed = false;
  const undo: Step["undo"] = (context) => (isFixed ? undefined : context.fail("no refund"));
  const hotel = step("hotel", { run: (context) => context.fail("no rooms") });
  world.work(inOrder([step("flight", { undo }), hotel, step("car")]));
  await world.enqueue("a");
  await clock.advance(1_000);
  expect(steps).toEqual(["flight", "hotel", "undo hotel", "undo flight"]);
  const cause = 'the workflow stopped at the step "hotel": no rooms';
  expect(jobs.deadLetters.find("q", "a")?.[1].reason).toBe(
    `${cause}; then the undo of the step "flight" failed: no refund`,
  );
  isFixed = true;
  await members.execute((moment) =>
    members.store.executeForJobs({ type: "redrive", queue: "q", id: undefined }, moment),
  );
  await clock.advance(1_000);
  expect(jobs.finished.latest("q", "a")).toMatchObject({ state: "undone", error: cause });
});

test.each([
  ["flight", ["flight", "hotel"], { finished: 1 }],
  ["hotel", ["flight", "hotel"], { finished: 1 }],
  ["undo hotel", ["flight", "hotel", "undo hotel", "undo flight"], { undone: 1 }],
  ["undo flight", ["flight", "hotel", "undo hotel", "undo flight"], { undone: 1 }],
])(
  "a workflow loses no attempt if %s succeeds during a long outage",
  async (slow, expected, counts) => {
    const { clock, members } = await start();
    await world.configure({ maxAttempts: 1 });
    const wait = (): unknown => (steps.at(-1) === slow ? pause(clock, 15_000) : undefined);
    const run = slow.startsWith("undo") ? fail : wait;
    world.work(
      inOrder([step("flight", { run: wait, undo: wait }), step("hotel", { run, undo: wait })]),
    );
    await world.enqueue("a");
    await clock.advance(100);

    members.stopLeader();
    await clock.advance(60_000);
    members.startLeader();
    await clock.advance(5_000);

    expect(steps).toEqual(expected);
    expect(await world.counts()).toEqual(counts);
  },
);
