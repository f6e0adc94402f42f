/** Tests of workflows and signals, with the real client and members of a test cluster. */

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { afterEach, beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import { defineModule, defineQueue, table, workflow } from "../../../../src/index.ts";
import type { Flow, Queue, StepContext } from "../../../../src/index.ts";
import { testCluster, type TestCluster } from "../../../../src/store/testing/index.ts";

const DAY_MS = 86_400_000;

const orders = defineQueue<{ item: string }, number, { paid: { cents: number }; note: string }>(
  "orders",
);
const shop = defineModule("shop", {
  tables: { counts: table<number>() },
  commands: {
    add({ counts }, isRefused: boolean) {
      if (isRefused) throw new Error("sold out");
      counts.set("n", (counts.get("n") ?? 0) + 1);
    },
    pay(context, id: string) {
      context.counts.set(id, 1);
      context.send(orders, id, "paid", { cents: 3 });
    },
  },
});

let db: TestCluster;
let queue: Queue;
/** The steps note their actions here. */
let log: unknown[];
let warnings: unknown[];
let stop: () => Promise<void>;

beforeEach(async () => {
  [log, warnings, stop] = [[], [], async () => undefined];
  vi.spyOn(console, "warn").mockImplementation((text) => warnings.push(text));
  db = await testCluster({ modules: [shop], handlerWaitMs: 0 });
  queue = db.queue("q");
  await queue.configure({ maxAttempts: 2, backoff: { baseMs: 100, maxMs: 100 } });
  await queue.enqueue(null, { id: "a", key: "k" });
});

afterEach(async () => {
  await db.close();
  vi.restoreAllMocks();
});

/** Kills the previous worker, and starts one with this code. */
async function deploy(main: (flow: Flow) => unknown): Promise<void> {
  await stop();
  const instance = db.connect();
  stop = () => instance.crash();
  void instance.queue("q").work(
    workflow((_, flow) => main(flow)),
    { concurrency: 1 },
  );
  await db.advance(0);
}

async function send(name: string, data: unknown = null): Promise<void> {
  expect(await queue.send("a", name, data)).toBe(true);
  await db.advance(0);
}

function gate(): { readonly opened: Promise<void>; open(): Promise<void> } {
  let resolve: () => void;
  const opened = new Promise<void>((given) => (resolve = given));
  return { opened, open: () => (resolve(), db.advance(0)) };
}

const note = (text: string) => () => (log.push(text), text);
const undoable = (flow: Flow, name: string) =>
  flow.step(name, note(name), { undo: note(`undo ${name}`) });
const forever = (): Promise<never> => new Promise(() => undefined);
const valueOf = async (key: string): Promise<unknown> => (await db.get(key)).value;
const expectJob = async (fields: object): Promise<void> =>
  expect(await queue.get("a")).toMatchObject(fields);

function decline(): never {
  throw Object.assign(new RangeError("declined"), { code: 402, other: new Map() });
}

test("recorded steps do not run again, and get lists them with the waits", async () => {
  await deploy(async (flow) => [
    await flow.step("x", note("first")),
    await flow.step("x", note("second")),
    await flow.receive("x", { timeoutMs: DAY_MS }),
  ]);
  const { steps = [] } = (await queue.get("a")) ?? {};
  expect(steps).toMatchObject([
    { kind: "step", name: "x", state: "done", result: "first" },
    { kind: "step", name: "x#2", state: "done", result: "second" },
    { kind: "receive", name: "x", state: "waiting" },
  ]);
  expect(Number(steps[2]?.dueAt)).toBeCloseTo(db.now() + DAY_MS, -1);
  await db.killLeader();
  await send("x", new Date(5));
  expect(await queue.result("a")).toEqual(["first", "second", new Date(5)]);
  expect(log).toEqual(["first", "second"]);
});

test("a race keeps its winner, even if it needs more promises, and a step is added next to it", async () => {
  const slow = gate();
  const main = async (flow: Flow): Promise<void> => {
    const loser = flow.step("slow", () => slow.opened);
    let winner = flow.step("fast", () => "fast");
    for (let hops = 0; hops < 50; hops += 1) winner = winner.then(String);
    log.push(await Promise.race([loser, winner]));
    for (;;) await flow.receive("go");
  };
  await deploy(main);
  await slow.open();
  await send("go");
  await deploy((flow) => Promise.all([flow.step("added", () => 1), main(flow)]));
  await send("go");
  expect(log).toEqual(["fast", "fast", "fast"]);
});

test("the first attempt gets the same copies of results and errors as later ones", async () => {
  await deploy(async (flow) => {
    log.push(await flow.step("copy", () => ({ absent: undefined })));
    await flow
      .step("error", decline, { maxAttempts: 1 })
      .catch((error: Error) => log.push([String(error), Object.entries(error)]));
    await flow.receive("go");
  });
  await send("go");
  const seen = [{}, ["RangeError: declined", [["code", 402]]]];
  expect(log).toStrictEqual([...seen, ...seen]);
  await expectJob({ state: "done" });
});

test("a sleep of 30 days runs neither catch nor finally early, and takes no place", async () => {
  await queue.enqueue(null, { id: "b" });
  await deploy(async (flow) => {
    try {
      await flow.sleep("trial", 30 * DAY_MS);
    } catch {
      log.push("catch");
    } finally {
      log.push(flow.id);
    }
  });
  await db.advance(30 * DAY_MS - 1_000);
  await queue.reschedule("a", { delayMs: 0 });
  await send("other");
  expect([log, await queue.status()]).toMatchObject([[], { delayed: 2, running: 0 }]);
  await db.advance(1_000);
  expect(new Set(log)).toEqual(new Set(["a", "b"]));
  // Each renewal of a lease would take real time.
  expect((await db.status()).commitIndex).toBeLessThan(60);
});

test("a sleep, a retry and a signal end next to a running step, which runs once", async () => {
  const long = gate();
  await deploy(async (flow) => {
    const step = flow.step("long", (s) => (log.push("long"), s.tx.increment("n"), long.opened));
    log.push(await Promise.race([step, flow.sleep("short", 1_000).then(() => "sleep")]));
    log.push(await flow.step("flaky", ({ attempt }) => (attempt === 1 ? decline() : attempt)));
    log.push(await flow.receive("go"));
  });
  await db.advance(990);
  expect(log).toEqual(["long"]);
  await db.advance(9_000);
  await send("go", "signal");
  expect(log).toEqual(["long", "sleep", 2, "signal"]);
  await expectJob({ state: "running" });
  await long.open();
  await expectJob({ state: "done" });
  expect(await valueOf("n")).toBe(1);
});

test("the worker warns if the function awaits other code next to a wait", async () => {
  const other = gate();
  await deploy(async (flow) => {
    await Promise.race([flow.receive("yes"), flow.receive("no")]);
    await other.opened;
    await flow.step("late", note("late"));
  });
  await send("yes");
  await other.open();
  expect([log, warnings]).toEqual([[], [expect.stringContaining("a promise of other code")]]);
});

test("a step has its own attempts, back-off and time limit", async () => {
  const hang = ({ attempt, signal, tx }: StepContext): Promise<void> => {
    log.push(attempt);
    tx.increment("n");
    return new Promise((resolve) => signal.addEventListener("abort", () => resolve()));
  };
  const options = { maxAttempts: 3, backoff: { baseMs: 60_000 }, attemptTimeoutMs: 500 };
  await deploy((flow) =>
    flow.step("hang", hang, options).catch(({ code }: { code: string }) => code),
  );
  await db.advance(29_000);
  const error = expect.stringContaining("longer than 500 ms");
  await expectJob({ state: "delayed", error, steps: [{ state: "waiting", failures: 1, error }] });
  await db.advance(200_000);
  await expectJob({ result: "RAFT_TIMEOUT" });
  expect([log, await valueOf("n")]).toEqual([[1, 2, 3], undefined]);
});

test("a step that ignores its time limit keeps its place until it ends", async () => {
  const stuck = gate();
  await deploy((flow) =>
    flow.step("stuck", () => (log.push("run"), stuck.opened), { attemptTimeoutMs: 500 }),
  );
  await db.advance(60_000);
  await expectJob({ state: "waiting" });
  await stuck.open();
  await expectJob({ state: "done" });
  expect(log).toEqual(["run", "run"]);
});

test("the time limit of the job ends a function that waits for other code", async () => {
  await queue.configure({ attemptTimeoutMs: 500 });
  await deploy((flow) => undoable(flow, "pay").then(forever));
  await db.advance(5_000);
  await expectJob({ state: "dead", error: expect.stringContaining("longer than 500 ms") });
  expect(log).toEqual(["pay"]);
});

test("flow.fail waits for running steps, undoes all in reverse order even if it is caught, and logs one line", async () => {
  const slow = gate();
  await deploy(async (flow) => {
    void flow.step("slow", () => slow.opened.then(() => 7), {
      undo: (_, result) => log.push(result),
    });
    await undoable(flow, "pay");
    try {
      flow.fail("not paid");
    } catch {
      await undoable(flow, "later");
    }
  });
  expect(log).toEqual(["pay", "later"]);
  await slow.open();
  await expectJob({ state: "undone", error: "not paid" });
  expect(log).toEqual(["pay", "later", "undo later", "undo pay", 7]);
  expect(warnings).toEqual([expect.stringContaining('"a" of the queue "q" was undone: not paid')]);
});

test("a running step that awaits another one does not block the undo", async () => {
  const slow = gate();
  await deploy((flow) => {
    const first = flow.step("first", () => slow.opened);
    return Promise.all([
      flow.step("second", () => first),
      flow.step("bad", (s) => s.fail("declined")),
    ]);
  });
  await slow.open();
  expect((await queue.get("a"))?.state).toBe("undone");
});

test("flow.fail before the first step ends the job as undone", async () => {
  await deploy((flow) => flow.fail("invalid"));
  await expect(queue.result("a")).rejects.toThrow("was undone: invalid");
});

test("cancel undoes a workflow that waits, which then accepts no signal", async () => {
  await deploy(async (flow) => [await undoable(flow, "pay"), await flow.receive("go")]);
  await expectJob({ state: "delayed", dueAt: undefined });
  await queue.pause();
  await queue.cancel("a");
  expect(await queue.send("a", "go", 1)).toBe(false);
  await queue.resume();
  await expect(queue.result("a")).rejects.toThrow("was undone: the job was cancelled");
  expect(log).toEqual(["pay", "undo pay"]);
});

test("revertWrites runs only if the writes of its step have taken effect", async () => {
  const revertWrites = ({ tx }: StepContext, result: unknown): void => (
    log.push(result),
    tx.increment("n", -1)
  );
  await deploy(async (flow) => {
    await flow.step("good", ({ tx }) => (tx.increment("n"), "result"), { revertWrites });
    await flow.step("bad", ({ tx }) => (tx.increment("n"), decline()), { revertWrites });
  });
  await db.advance(1_000);
  await expectJob({
    state: "undone",
    error: 'the workflow stopped at the step "bad": declined',
    stack: expect.stringContaining("at decline"),
  });
  expect([log, await valueOf("n")]).toEqual([["result"], 0]);
});

test.each([
  ["an exception", decline],
  ["a crash", forever],
])("%s outside of a step undoes nothing, and redrive continues", async (_, bug) => {
  await queue.configure({ maxAttempts: 1 });
  await send("early", 5);
  await deploy((flow) => undoable(flow, "pay").then(bug));
  await deploy((flow) => undoable(flow, "pay").then(() => flow.receive("early")));
  await expectJob({ state: "dead", steps: [{ name: "pay", state: "done" }] });
  await queue.redrive();
  expect([await queue.result("a"), log]).toEqual([5, ["pay"]]);
});

test("the errors of flow in a branch that is not awaited do not end the process, but others do", () => {
  const program = `
    import { workflow } from "quorate";
    import { testCluster } from "quorate/testing";
    const queue = (await testCluster()).queue("q");
    queue.work(workflow(async (_, flow) => {
      flow.step("bad", (s) => s.fail("declined")).then(String);
      Promise.any([flow.step("worse", (s) => s.fail("declined"))]).then(String);
      flow.receive("stop").then(flow.fail);
      (async () => flow.sleep("order #7", 1))();
      await flow.receive("never");
    }));
    await queue.enqueue(null, { id: "a" });
    await queue.send("a", "stop", "stopped");
    await queue.result("a").catch((error) => console.log(error.message));
    Promise.reject(new Error("unrelated"));`;
  const options = { input: program, encoding: "utf8", timeout: 60_000 } as const;
  expect(spawnSync(process.execPath, ["--input-type=module"], options)).toMatchObject({
    status: 1,
    stdout: expect.stringContaining("was undone: stopped"),
    stderr: expect.stringContaining("Error: unrelated"),
  });
});

test("a schedule starts a workflow, which can sleep", async () => {
  await queue.delete("a");
  await deploy((flow) => flow.sleep("nap", 1_000).then(() => flow.step("report", note("report"))));
  await db.schedule("daily", { everyMs: DAY_MS, queue: "q" });
  await db.advance(DAY_MS + 1_000);
  expect(log).toContain("report");
});

test.each([
  ["has one attempt", (error: Error) => error, 1],
  ["has one attempt if it wraps the error", (cause: Error) => new Error("failed", { cause }), 1],
  ["is retried after an error with the same text", (error: Error) => new Error(error.message), 2],
  [
    "is retried after an error with a field of the same name",
    () => Object.assign(new Error("503"), { isDropped: true }),
    2,
  ],
])("a step that awaits a call after the end of its function %s", async (_, toThrow, attempts) => {
  await deploy((flow) => {
    const signal = flow.receive("never");
    const inner = flow.step("inner", () => signal);
    const outer = flow.step("outer", () => {
      log.push("outer");
      return inner.catch((error: Error) => Promise.reject(toThrow(error)));
    });
    outer.catch(() => undefined);
  });

  await db.advance(1000);

  expect(log).toHaveLength(attempts);
});

test("signals arrive once and in order, and a repeated id is dropped", async () => {
  for (const data of [1, 2]) expect(await queue.send("a", "s", data, { id: "hook" })).toBe(true);
  await deploy((flow) => Promise.all([flow.receive("s"), flow.receive("s"), flow.receive("s")]));
  await queue.send("a", "s", 3, { id: "hook" });
  await db.transaction((tx) => [4, 5, 6].forEach((data) => tx.send("q", "a", "s", data)));
  expect(await queue.result("a")).toEqual([1, 4, 5]);
  expect(await queue.send("a", "s", 7)).toBe(false);
  await queue.delete("a");
  await queue.enqueue(null, { id: "a" });
  for (const id of ["hook", "x", "y"]) await queue.send("a", "s", id, { id });
  expect(await queue.result("a")).toEqual(["hook", "x", "y"]);
});

test.each([
  [990, ["sent", "none", "signal"]],
  [1_010, ["none", "sent", "sleep"]],
])(
  "the log decides about a signal after %i ms with a limit of 1 s, although no worker runs",
  async (afterMs, expected) => {
    await deploy(async (flow) => {
      const race = Promise.race([flow.sleep("t", 1_000).then(() => "sleep"), flow.receive("t")]);
      const next = async (timeoutMs: number) => (await flow.receive("s", { timeoutMs })) ?? "none";
      return [await next(1_000), await next(0), await race];
    });
    await queue.pause();
    await db.advance(afterMs);
    await send("s", "sent");
    await send("t", "signal");
    await db.advance(5_000);
    await queue.resume();
    expect(await queue.result("a")).toEqual(expected);
  },
);

test("a transaction or a command sends a typed signal, or fails as a whole", async () => {
  const typed = db.queue(orders);
  void typed.work(
    workflow(async (order, flow) => {
      expectTypeOf(order).toEqualTypeOf<{ item: string }>();
      expectTypeOf(await flow.receive("note", { timeoutMs: 0 })).toEqualTypeOf<
        string | undefined
      >();
      // @ts-expect-error -- The queue has no such signal.
      void flow.receive("payed");
      return (await flow.receive("paid")).cents;
    }),
  );
  await typed.enqueue({ item: "tea" }, { id: "o" });
  await db.use(shop).pay("o");
  expect(await typed.result("o")).toBe(3);
  const refusal = { code: "RAFT_UNKNOWN_JOB", outcome: "rejected" };
  const write = (ifExists: boolean) =>
    db.transaction((tx) => {
      tx.increment("n");
      // @ts-expect-error -- This is the data of another signal.
      tx.send(orders, "o", "paid", "text", { ifExists });
    });
  await expect(db.use(shop).pay("gone")).rejects.toMatchObject(refusal);
  await expect(write(false)).rejects.toMatchObject(refusal);
  await write(true);
  expect([await valueOf("shop/counts/gone"), await valueOf("n")]).toEqual([undefined, 1]);
  // @ts-expect-error -- The data has the wrong type.
  await typed.send("o", "note", 1);
});

const awaitPayment = (flow: Flow) => flow.receive("paid", { timeoutMs: 60_000 });

test("a dead letter keeps a signal for redrive, so a bug does not make it miss its time limit", async () => {
  await deploy(awaitPayment);
  await deploy(decline);
  await send("other");
  await db.advance(1_000);
  const refused = db.transaction((tx) => ["a", "b"].forEach((id) => tx.send("q", id, "paid", 1)));
  await expect(refused).rejects.toThrow('the job "b"');
  await send("paid", 2);
  await db.advance(61_000);
  await expectJob({ state: "dead" });
  await deploy(awaitPayment);
  await queue.redrive();
  expect(await queue.result("a")).toBe(2);
});

const book = ({ tx, attempt }: StepContext): number => {
  tx.use(shop).add(attempt === 1);
  tx.increment(attempt === 2 ? "text" : "n");
  return attempt;
};

test("a command or a write that is refused fails only the attempt of its step", async () => {
  await db.put("text", "t");
  await deploy((flow) =>
    Promise.all([flow.step("book", book, { maxAttempts: 3 }), flow.step("other", note("other"))]),
  );
  await expectJob({ error: "shop.add has failed: sold out" });
  await db.advance(1_000);
  await expectJob({ result: [3, "other"] });
  expect([await valueOf("shop/counts/n"), await valueOf("n"), log]).toEqual([1, 1, ["other"]]);
});

test("a workflow survives more crashes than it has attempts, if it records in between", async () => {
  for (let last = 0; last <= 4; last += 1) {
    await deploy(async (flow) => {
      for (let at = 0; at < 4; at += 1)
        await flow
          .step("s", ({ tx }) => (tx.increment("n"), at === last ? forever() : at))
          .catch(note("caught"));
    });
    await db.advance(200);
  }
  await expectJob({ state: "done" });
  expect([await valueOf("n"), log]).toEqual([4, []]);
});

test("the records of one turn share a log entry", async () => {
  await deploy(async (flow) => {
    const before = await flow.step("before", async () => (await db.put("k", 1)).index);
    await Promise.all(Array.from({ length: 100 }, (_, at) => undoable(flow, `${at}`)));
    return flow.step("after", async () => (await db.put("k", 1)).index - before);
  });
  expect(await queue.result("a")).toBe(3);
});

test("a workflow that waits keeps its key and its data, and empty leaves it alone", async () => {
  await deploy((flow) => flow.receive("go"));
  await queue.enqueue(null, { id: "b", key: "k" });
  await db.advance(0);
  expect(await queue.empty()).toEqual({ deleted: 1, kept: 1 });
  await expectJob({ state: "delayed", data: null });
});

test("results of 256 KiB are read in pages, and a step with another result does not run again", async () => {
  const largest = "x".repeat(256 * 1024 - 2);
  await deploy(async (flow) => {
    const results = [largest, largest, `${largest}x`, new Map()].map((value: unknown) =>
      flow
        .step("s", () => (log.push(1), value))
        .then(
          (copy) => copy === value,
          (error: Error & { code: string }) => `${error.code} ${error.message.slice(0, 14)}`,
        ),
    );
    await flow.receive("go");
    return Promise.all(results);
  });
  expect((await queue.get("a"))?.steps).toHaveLength(5);
  await send("go");
  await expectJob({
    result: [true, true, 'RAFT_NO_RESULT the step "s#3"', 'RAFT_NO_RESULT the step "s#4"'],
  });
  expect(log).toHaveLength(4);
});

test("a workflow with more than 10,000 entries aborts its steps, and is a dead letter that says so", async () => {
  await deploy((flow) =>
    Promise.all([
      flow.step("endless", ({ signal }) =>
        once(signal, "abort").then(() => signal.throwIfAborted()),
      ),
      ...Array.from({ length: 10_001 }, () => flow.sleep("s", DAY_MS)),
    ]),
  );
  await expect(queue.result("a")).rejects.toThrow(
    "is a dead letter: the journal of a workflow must",
  );
});

test("invalid, large and too many signals are rejected", async () => {
  for (const name of ["", "a#2", "x".repeat(65), "\ud800"])
    await expect(send(name)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  await expect(send("s", "x".repeat(16_383))).rejects.toMatchObject({ code: "RAFT_TOO_LARGE" });
  await db.transaction((tx) => {
    for (let at = 0; at < 1_000; at += 1) tx.send("q", "a", "s", at);
  });
  await expect(send("s")).rejects.toMatchObject({ code: "RAFT_LIMIT_REACHED" });
  await deploy((flow) => flow.receive("s").then(() => flow.receive("end")));
  await send("end", "x".repeat(16_382));
  await expectJob({ state: "done" });
});

test("flow refuses invalid arguments, calls inside a step, and calls after the end", async () => {
  let kept: Flow | undefined;
  const attempt = (call: () => unknown): void => {
    try {
      call();
    } catch (error) {
      log.push((error as { code: string }).code);
    }
  };
  await deploy(async (flow) => {
    kept = flow;
    attempt(() => flow.sleep("a#b", 1));
    attempt(() => flow.sleep("s", Number.NaN));
    attempt(() => flow.step("s", decline, { maxAttempts: 0 }));
    await flow.step("outer", async () => {
      attempt(() => flow.fail("inside"));
      await db.get("k");
      attempt(() => flow.receive("inside"));
    });
  });
  await queue.result("a");
  attempt(() => kept?.sleep("late", 1));
  expect(log).toEqual(
    ["OPTION", "COMMAND"].flatMap((kind) => Array(3).fill(`RAFT_INVALID_${kind}`)),
  );
});

describe("bugs that users of other systems have reported", () => {
  test("inngest/inngest#1433: a signal right after enqueue arrives, even if enqueue is repeated", async () => {
    await send("go", 1);
    await queue.enqueue(null, { id: "a", key: "k" });
    await deploy((flow) => flow.receive("go", { timeoutMs: 60_000 }));
    expect(await queue.get("a")).toMatchObject({ result: 1 });
  });

  test("inngest/inngest#4897: a slow step runs once while another branch goes on", async () => {
    const slow = gate();
    await deploy((flow) =>
      Promise.all([
        flow.step("a", note("a")).then(() => flow.step("b", note("b"))),
        flow.step("c", () => (log.push("c"), slow.opened.then(() => "c"))),
      ]),
    );
    expect(log).toEqual(["a", "c", "b"]);
    await slow.open();
    expect([await queue.result("a"), log.length]).toEqual([["b", "c"], 3]);
  });

  test("inngest/inngest-js#1617: a wait that has lost a race does not delay the end", async () => {
    await deploy((flow) =>
      Promise.race(["error", "ready"].map((name) => flow.receive(name, { timeoutMs: DAY_MS }))),
    );
    await send("ready", 1);
    expect(await queue.get("a")).toMatchObject({ state: "done", result: 1 });
  });

  test("dbos-inc/dbos-transact-ts#451: a crash does not restart a time limit", async () => {
    for (const ms of [3_000, 2_100]) {
      await deploy((flow) =>
        Promise.all([
          flow.step("busy", forever),
          flow.receive("go", { timeoutMs: 5_000 }).then(note("late")),
        ]),
      );
      await db.advance(ms);
    }
    expect(log).toEqual(["late"]);
  });

  test("dbos-inc/dbos-transact-py#716: a workflow goes on if its worker and the leader die together", async () => {
    await deploy((flow) => undoable(flow, "pay").then(() => flow.step("ship", forever)));
    await Promise.all([stop(), db.killLeader()]);
    await deploy((flow) => undoable(flow, "pay").then(() => flow.step("ship", note("ship"))));
    await db.advance(60_000);
    expect([await queue.result("a"), log]).toEqual(["ship", ["pay", "ship"]]);
  });

  test("temporalio/sdk-typescript#1115: catch gets the error of a step that has failed before it is awaited", async () => {
    await deploy(async (flow) => {
      const early = flow.step("early", decline, { maxAttempts: 1 });
      await flow.receive("go");
      return early.catch(String);
    });
    await send("go");
    expect(await queue.get("a")).toMatchObject({ result: "RangeError: declined" });
  });

  test("aws/aws-durable-execution-sdk-js#194: a caught error of Promise.any stays caught in a replay", async () => {
    await deploy(async (flow) => {
      const steps = ["x", "y"].map((name) => flow.step(name, decline, { maxAttempts: 1 }));
      await Promise.any(steps).catch(note("caught"));
      return flow.receive("go");
    });
    await send("go", 1);
    expect([await queue.result("a"), log]).toEqual([1, ["caught", "caught"]]);
  });

  test("openworkflowdev/openworkflow#134: a sleep inside a step fails with an explanation", async () => {
    await deploy((flow) => flow.step("outer", () => flow.sleep("inner", 5_000)));
    await db.advance(1_000);
    await expect(queue.result("a")).rejects.toThrow("`flow` cannot be used inside a step");
  });

  test("Azure/azure-functions-durable-extension#141: each receive of a loop waits for a new signal", async () => {
    await deploy(async (flow) => {
      const files = [];
      while (files.length < 3) files.push(await flow.receive("file"));
      return files;
    });
    for (const file of [null, 0, ""]) await send("file", file);
    expect(await queue.get("a")).toMatchObject({ result: [null, 0, ""] });
  });

  test("Azure/azure-functions-durable-extension#3255: waits that have timed out take no later signal", async () => {
    await deploy(async (flow) => {
      for (let misses = 0; ; misses += 1)
        if (await flow.receive("go", { timeoutMs: 1_000 })) return misses;
    });
    await db.advance(3_500);
    await send("go", true);
    expect(await queue.get("a")).toMatchObject({ result: 3 });
  });
});
