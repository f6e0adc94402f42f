/** Tours of workflows. They need a calm cluster, and `workflows/` has the checks under faults. */

import { codeOf } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import type { StepContext } from "../../../../../src/store/jobs/client/step.ts";
import { workflow, type Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import type { AnySignals } from "../../../../../src/store/jobs/protocol/define-queue.ts";
import { withoutFrames } from "../../clients/process.ts";
import { shop } from "./module.ts";
import { dateAt, expect, failureOf, MONTH_MS, type Tour, type Tourist } from "./session.ts";

const JOB = { id: "a", maxAttempts: 3, backoff: { baseMs: 10, maxMs: 20 } };

/** Each step ends in another way. */
export const steps: Tour = async ({ store, clock }, name, signal) => {
  const once = { maxAttempts: 1 };
  let calls = 0;
  const main = async (_: unknown, flow: Flow): Promise<unknown> => {
    const ends = await Promise.all([
      flow.step("throws", throwAttempt).catch((error) => `${error} ${codeOf(error)}`),
      flow.step("fails", (s) => s.fail(`at ${s.attempt}`)).catch(String),
      flow
        .step("hangs", (s) => pause(clock, MONTH_MS, s.signal), { ...once, attemptTimeoutMs: 20 })
        .catch(codeOf),
      flow.step("map", () => new Map() as never).catch(codeOf),
      flow.step("nests", () => flow.sleep("inside", 1), once).catch(codeOf),
      flow.step("refused", (s) => s.tx.send(name, "z", "x", 0), once).catch(codeOf),
      flow.step("pauses", (s) => ((calls += 1) < 3 ? s.retryAfter(5) : dateAt(s.attempt))),
    ]);
    const keys = new Set<string>();
    for (const by of [1, 2]) {
      keys.add(await flow.step("key", (s) => s.idempotencyKey));
      for (const side of "ab") void flow.step(side, (s) => s.tx.increment(name, by));
    }
    void flow.step("late", (s) => pause(clock, 50).then(() => s.tx.increment(name)));
    await Promise.race([flow.sleep("rest", 0), flow.sleep("long", MONTH_MS)]);
    return [...ends, keys.size];
  };
  const queue = await start(store, name, signal, workflow(main));
  const codes = ["RAFT_TIMEOUT", "RAFT_NO_RESULT", "RAFT_INVALID_COMMAND", "RAFT_COMMAND_FAILED"];
  const ends = ["RangeError: at 3 E_OWN", "Error: at 1", ...codes, dateAt(1), 2];
  expect("the ends of the steps", await queue.result("a", { signal }), ends);
  expect("the sum of the writes of steps", (await store.get(name)).value, 7);
};

/** A sleep, a `retryAfter` and the pause before a retry each take about 400 ms. */
export const pauses: Tour = async ({ store, clock }, name, signal) => {
  const times: number[] = [];
  const run = (s: StepContext): void => {
    if (times.push(clock.now()) === 2) s.retryAfter(400);
    if (times.length === 3) throwAttempt(s);
  };
  const main = async (_: unknown, flow: Flow): Promise<void> => {
    await flow.step("first", run);
    await flow.sleep("rest", 400);
    await flow.step("second", run, { backoff: { baseMs: 500 } });
  };
  await (await start(store, name, signal, workflow(main))).result("a", { signal });
  const gaps = times.slice(1).map((time, at) => time - (times[at] ?? 0));
  expect(
    "the wrong pauses",
    gaps.filter((ms) => ms < 250 || ms > 700),
    [],
  );
};

/** Signals come in all ways. It counts when they were sent, and not when a worker looks at them. */
export const signals: Tour = async ({ store, clock }, name, signal) => {
  const handler = workflow(async (_, flow) => [
    ...(await Promise.all(["x", "y"].map((each) => flow.receive(each, { timeoutMs: 600 })))).map(
      (data) => data ?? "none",
    ),
    ...(await Promise.all([flow.receive("x"), flow.receive("x", { timeoutMs: MONTH_MS })])),
  ]);
  const queue = await start(store, name, signal, handler);
  await pause(clock, 300);
  const { state, steps: waits = [] } = (await queue.get("a")) ?? {};
  const states = [state, ...waits.map((each) => `${each.name} ${each.state}`)];
  expect("a workflow that waits", states, ["delayed", "x waiting", "y waiting"]);
  for (const [waitingFor, minWaitMs, count] of [
    ["y", 50, 1],
    ["y", MONTH_MS, 0],
    ["z", 0, 0],
  ] as const) {
    const { jobs } = await queue.list({ waitingFor, minWaitMs });
    expect(`the workflows that wait ${minWaitMs} ms for ${waitingFor}`, jobs.length, count);
  }
  await queue.pause();
  await queue.send("a", "y", dateAt(1));
  await pause(clock, 700);
  await store.transaction((tx) => {
    for (const data of [1, 2]) tx.send(name, "a", "x", data, { id: "once" });
    tx.send(name, "z", "x", 0, { ifExists: true });
  });
  await queue.resume().then(() => pause(clock, 100));
  await store.use(shop).signal(name, 3);
  expect("the signals", await queue.result("a", { signal }), ["none", dateAt(1), 1, 3]);
  expect("a signal after the end", await queue.send("a", "x", 4), false);
  await failureOf("a command with it", store.use(shop).signal(name, 4), "RAFT_UNKNOWN_JOB");
};

/** Waits end at a moment, and one takes any of several signals. */
export const moments: Tour = async ({ store, clock }, name, signal) => {
  const at = dateAt(Math.ceil(clock.wallTime()) + 500);
  const handler = workflow(async (_, flow) => {
    await flow.sleep("until", { at });
    const lateMs = await flow.step("late", () => clock.wallTime() - at.getTime());
    const next = async () => (await flow.receive(["x", "y"], { at })) ?? "none";
    await flow.step("waits", (s) => pause(clock, 500, s.signal));
    return [lateMs >= 0 && lateMs < 300, await next(), await next()];
  });
  const queue = await start(store, name, signal, handler);
  await queue.send("a", "y", 1);
  await pause(clock, at.getTime() + 100 - clock.wallTime());
  await queue.send("a", "x", 2);
  const expected = [true, { name: "y", data: 1 }, "none"];
  expect("the waits until a moment", await queue.result("a", { signal }), expected);
};

/** An outage makes a dead letter. After `redrive`, only the step that has failed runs again. */
export const outage: Tour = async ({ store }, name, signal) => {
  const calls: string[] = [];
  const call = (s: StepContext): void => {
    if (calls.push(s.id) > 1 && calls.length < 5) throwAttempt(s);
  };
  const handler = workflow((_, flow) => flow.step("x", call).then(() => flow.step("y", call)));
  const queue = await start(store, name, signal, handler);
  await failureOf("the result of a workflow", queue.result("a", { signal }), "RAFT_JOB_FAILED");
  expect("the number of redriven workflows", (await queue.redrive()).redriven, 1);
  await queue.result("a", { signal });
  expect("the calls of the steps", calls, ["a/x", "a/y", "a/y", "a/y", "a/y"]);
};

/** A workflow fails. Then its `undo` fails, then a deployment lacks its first step, and at last it is undone. */
export const undoing: Tour = async ({ store, clock }, name, signal) => {
  let release = 0;
  const undo = (s: StepContext, result: unknown): void => {
    s.tx.append(name, `${String(result)};`);
    if (release === 0 && result === "a") throwAttempt(s);
  };
  const main = async (_: unknown, flow: Flow): Promise<void> => {
    for (const step of release === 1 ? "bc" : "abc")
      await flow.step(step, (s) => (step === "c" ? s.fail("no") : step), {
        undo,
        revertWrites: false,
      });
  };
  const queue = await start(store, name, signal, workflow(main));
  for (const state of ["dead", "parked", "undone"]) {
    if (state === "parked")
      while (/waiting|delayed|running/.test(`${(await queue.get("a", { signal }))?.state}`))
        await pause(clock, 50);
    else
      await failureOf("the result of a workflow", queue.result("a", { signal }), "RAFT_JOB_FAILED");
    expect(`the state of a workflow in release ${release}`, (await queue.get("a"))?.state, state);
    release += 1;
    await queue.redrive();
  }
  expect("the writes of the undos", (await store.get(name)).value, "undefined;b;a;");
};

/** A sleep ends next to a running step. `cancel` aborts this step and undoes it. The next job with this id has other keys. */
export const cancelling: Tour = async ({ store, clock }, name, signal) => {
  const keys = new Set<string>();
  const undo = (s: StepContext): unknown => keys.add(s.idempotencyKey);
  const main = async (_: unknown, flow: Flow): Promise<void> => {
    void flow.step("hangs", (s) => pause(clock, MONTH_MS, s.signal), { undo });
    await flow.sleep("rest", 100);
    await flow.step("cancels", () => store.queue(name).cancel("a"));
  };
  for (const count of [1, 2]) {
    const queue = await start(store, name, signal, workflow(main));
    await failureOf("a cancelled workflow", queue.result("a", { signal }), "RAFT_JOB_FAILED");
    expect("the number of idempotency keys of the undos", keys.size, count);
  }
};

async function start(
  store: Tourist["store"],
  name: string,
  signal: AbortSignal,
  run: JobHandler<unknown, unknown, AnySignals>,
) {
  const queue = store.queue(name);
  queue.work(withoutFrames(run), { signal, wrapsWorkflow: true }).catch(() => undefined);
  await queue.enqueue(null, JOB);
  return queue;
}

function throwAttempt({ attempt }: StepContext): void {
  throw Object.assign(new RangeError(`at ${attempt}`), { code: "E_OWN" });
}
