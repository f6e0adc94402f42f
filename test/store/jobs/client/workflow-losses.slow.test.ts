/** Tests that a workflow loses no work silently: at a deployment, in an outage, in its clean-up, or because a worker looks late. */

import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { afterEach, beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import { defineQueue, workflow } from "../../../../src/index.ts";
import type { Flow, Queue, StepContext, StepOptions } from "../../../../src/index.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { testCluster, type TestCluster } from "../../../../src/store/testing/index.ts";

const MINUTE_MS = 60_000;
const ONCE = { maxAttempts: 1 };

let db: TestCluster;
let queue: Queue;
/** The steps note their actions here. */
let log: unknown[];
let warnings: string[];
let isDown: boolean;
let kill: () => Promise<void>;

beforeEach(async () => {
  [log, warnings, isDown, kill] = [[], [], true, async () => undefined];
  vi.spyOn(console, "warn").mockImplementation((text: string) => warnings.push(text));
  await start();
});

afterEach(async () => {
  await db.close();
  vi.restoreAllMocks();
});

async function start(): Promise<void> {
  db = await testCluster({ handlerWaitMs: 0 });
  queue = db.queue("q");
  await queue.enqueue(null, { id: "a" });
}

/** Starts a new cluster with a smaller limit. Members copy their limits when they start. */
async function shrink(bound: "journalEntries" | "journalBytes", limit: number): Promise<void> {
  await db.close();
  vi.spyOn(STORE_BOUNDS, bound, "get").mockReturnValue(limit);
  await start();
}

/** Kills the previous worker, and starts one with this code. Returns the function that tells it to stop. */
async function deploy(main: (flow: Flow) => unknown, graceMs = 0): Promise<() => Promise<void>> {
  await kill();
  const [instance, stopping] = [db.connect(), new AbortController()];
  kill = () => instance.crash();
  const handler = workflow((_, flow) => main(flow));
  void instance.queue("q").work(handler, { graceMs, signal: stopping.signal });
  await db.advance(0);
  return () => (stopping.abort(), db.advance(0));
}

function gate(): { readonly opened: Promise<void>; open(): Promise<void> } {
  let resolve: () => void;
  const opened = new Promise<void>((given) => (resolve = given));
  return { opened, open: () => (resolve(), db.advance(0)) };
}

/** Sends signals, each after a pause, while no worker looks at the job. */
async function sendUnseen(signals: readonly string[], gapMs: number, restMs = 0): Promise<void> {
  await queue.pause();
  for (const [at, name] of signals.entries())
    await db.advance(gapMs).then(() => queue.send("a", name, at));
  await db.advance(restMs);
  await queue.resume();
  await db.advance(0);
}

const note = (text: string) => () => (log.push(text), text);
const undoable = (flow: Flow, name: string) =>
  flow.step(name, note(name), { undo: note(`undo ${name}`) });
const plain = (flow: Flow, name: string) => flow.step(name, note(name));
const forever = (): Promise<never> => new Promise(() => undefined);
const valueOf = async (key: string): Promise<unknown> => (await db.get(key)).value;
const job = () => queue.get("a");

/** Returns a step that calls a provider, which throws while it is down. */
const provider = (name: string) => (): string => {
  log.push(name);
  if (!isDown) return name;
  throw Object.assign(new Error("unavailable", { cause: new Error("reset") }), { status: 503 });
};

/** Does half of its work if `isDown` is set, and returns when its signal aborts. */
async function copy({ signal, tx }: StepContext): Promise<string> {
  if (isDown) await once(signal, "abort");
  tx.enqueue("copies", signal.aborted ? "half" : "all");
  return signal.aborted ? "half" : "all";
}

async function cleanUp(flow: Flow, work: Promise<unknown>, step = plain): Promise<void> {
  try {
    await work;
  } finally {
    await step(flow, "unlock");
  }
}

const copies = async () => (await db.queue("copies").list()).jobs.map(({ data }) => data);

const failLate = async (s: StepContext) => {
  if (s.attempt === 1) await once(s.signal, "abort").then(() => s.fail("aborted"));
  return s.attempt;
};

describe("after the signal of a step has aborted", () => {
  test.each([
    ["a step", (flow: Flow) => flow.step("copy", copy), "done"],
    [
      "a step with a time limit",
      (flow: Flow) => flow.step("copy", copy, { attemptTimeoutMs: MINUTE_MS }),
      "done",
    ],
    ["an undo", (flow: Flow) => flow.step("x", (s) => s.fail("no"), { undo: copy }), "undone"],
    [
      "a revertWrites",
      (flow: Flow) =>
        flow.step("x", note("x"), { revertWrites: copy }).then((why) => flow.fail(why)),
      "undone",
    ],
  ])("the result and the writes of %s are ignored", async (_, main, state) => {
    await (
      await deploy(main)
    )();
    expect(await job()).toMatchObject({ state: "waiting", attempts: 0 });
    isDown = false;
    await deploy(main);
    expect(await job()).toMatchObject({ state });
    expect(await copies()).toEqual(["all"]);
  });

  test("a step that has reached its time limit is retried, although it calls fail", async () => {
    await deploy((flow) => flow.step("slow", failLate, { attemptTimeoutMs: 500 }));
    await db.advance(2_000);
    expect(await job()).toMatchObject({ state: "done", result: 2 });
  });
});

describe("a stopping worker", () => {
  test("finishes the running step, starts no other, and hands the workflow over without an attempt", async () => {
    const slow = gate();
    const main = async (flow: Flow) => {
      await flow.step("first", () => slow.opened.then(note("first")));
      await Promise.all([flow.step("second", note("second")), undoable(flow, "third")]);
    };
    await (
      await deploy(main, MINUTE_MS)
    )();
    await slow.open();
    expect(await job()).toMatchObject({
      state: "waiting",
      attempts: 0,
      steps: [{ name: "first", state: "done" }],
    });
    expect(log).toEqual(["first"]);
    await deploy(main);
    expect([log, warnings]).toEqual([["first", "second", "third"], []]);
  });

  test("starts no further undo", async () => {
    const slow = gate();
    const main = async (flow: Flow) => {
      await undoable(flow, "pay");
      await flow.step("ship", (s) => s.fail("no"), { undo: () => slow.opened });
    };
    await (
      await deploy(main, MINUTE_MS)
    )();
    await slow.open();
    expect([log, (await queue.get("a"))?.state]).toEqual([["pay"], "waiting"]);
  });

  test("ends a workflow whose last step was running", async () => {
    const slow = gate();
    await (
      await deploy((flow) => flow.step("last", () => slow.opened), MINUTE_MS)
    )();
    await slow.open();
    expect(await job()).toMatchObject({ state: "done" });
  });
});

const giveBack = ({ tx }: StepContext) => tx.increment("stock");

const refund = ({ tx }: StepContext) => tx.enqueue("refunds", 1);

const order = (options: StepOptions) => async (flow: Flow) => {
  await flow.step("first", ({ tx }) => tx.increment("stock", -1), options);
  await flow.step("second", (s) => (s.tx.increment("stock", -1), s.fail("no")), options);
};

describe("the writes of an undo", () => {
  test("take effect although its step has failed, unlike those of revertWrites", async () => {
    await deploy(order({ undo: refund, revertWrites: giveBack }));
    expect(await job()).toMatchObject({ state: "undone" });
    expect([await valueOf("stock"), (await db.queue("refunds").status()).waiting]).toEqual([0, 2]);
  });

  test("make a dead letter if they may give back what the step has never taken", async () => {
    await deploy(order({ undo: giveBack }));
    expect(await job()).toMatchObject({
      state: "dead",
      error: expect.stringContaining("the option revertWrites"),
    });
    expect(await valueOf("stock")).toBe(-1);
    await deploy(order({ revertWrites: giveBack }));
    await queue.redrive();
    await expect(queue.result("a")).rejects.toThrow("was undone");
    expect(await valueOf("stock")).toBe(0);
  });

  test("cause a warning if they are right only because the step has succeeded", async () => {
    await deploy((flow) =>
      flow.step("take", note("take"), { undo: giveBack }).then((why) => flow.fail(why)),
    );
    expect(await job()).toMatchObject({ state: "undone" });
    expect(warnings[0]).toContain("the option revertWrites");
  });

  test("change keys in both cases with revertWrites: false", async () => {
    await deploy(order({ undo: ({ tx }) => tx.increment("refunds"), revertWrites: false }));
    expect([await valueOf("refunds"), warnings.length]).toEqual([2, 2]);
  });
});

const failOften = ({ attempt }: StepContext) => (attempt <= 11 ? provider("mail")() : 1);

describe("an outage of a provider", () => {
  test("a step outlasts it for ten minutes, with pauses of at most a minute", async () => {
    const times: number[] = [];
    await deploy((flow) => flow.step("mail", () => (times.push(db.now()), provider("mail")())));
    await db.advance(10 * MINUTE_MS);
    isDown = false;
    await db.advance(MINUTE_MS + 100);
    expect(await job()).toMatchObject({ state: "done" });
    const pauses = times.slice(1).map((time, at) => time - (times[at] ?? 0));
    expect(Math.max(...pauses)).toBeLessThan(MINUTE_MS + 100);
  });

  test("ends a step sooner if its queue sets maxAttempts, even to the default of jobs", async () => {
    await queue.configure({ maxAttempts: 5 });
    await queue.configure({ maxRunning: 7 });
    await deploy((flow) => flow.step("mail", provider("mail")));
    await db.advance(MINUTE_MS);
    expect(await job()).toMatchObject({ state: "dead", steps: [{ state: "failed", failures: 5 }] });
  });

  test("makes a dead letter if nothing can be undone, and redrive repeats only the uncaught steps", async () => {
    await deploy(async (flow) => {
      await flow.step("done", note("done"));
      await flow.step("caught", provider("caught"), ONCE).catch(() => undefined);
      return Promise.all(["x", "y"].map((name) => flow.step(name, provider(name), ONCE)));
    });
    expect(await job()).toMatchObject({
      state: "dead",
      error: expect.stringContaining('"x": unavailable: reset'),
    });
    expect(warnings).toEqual([expect.stringContaining("is a dead letter")]);
    await queue.redrive();
    await expect(queue.result("a")).rejects.toThrow("is a dead letter");
    isDown = false;
    await queue.redrive();
    expect(await queue.result("a")).toEqual(["x", "y"]);
    expect(log).toEqual(["done", "caught", "x", "y", "x", "y", "x", "y"]);
  });

  test.each([
    ["the step calls fail", (flow: Flow) => flow.step("x", (s) => s.fail("no"))],
    [
      "a step has run after the error",
      (flow: Flow) => cleanUp(flow, flow.step("x", provider("x"), ONCE)),
    ],
    [
      "there is something to undo",
      (flow: Flow) => undoable(flow, "y").then(() => flow.step("x", provider("x"), ONCE)),
    ],
  ])("undoes the workflow and logs this if %s", async (_, main) => {
    await deploy(main);
    expect(await job()).toMatchObject({ state: "undone" });
    expect(warnings.at(-1)).toContain('was undone: the workflow stopped at the step "x"');
  });

  test("cancel undoes a workflow that is a dead letter", async () => {
    await queue.configure(ONCE);
    await deploy((flow) => undoable(flow, "pay").then(provider("bug")));
    expect(await job()).toMatchObject({ state: "dead" });
    expect(await queue.cancel("a")).toBe(true);
    await expect(queue.result("a")).rejects.toThrow("was undone: the job was cancelled");
    expect(log.at(-1)).toBe("undo pay");
    expect(await queue.status()).toMatchObject({ dead: 0, undone: 1 });
  });

  test("does not fill the journal of a workflow with 1,000 parallel steps", async () => {
    const backoff = { baseMs: 1, maxMs: 1 };
    await deploy((flow) =>
      Promise.all(Array.from({ length: 1_000 }, () => flow.step("mail", failOften, { backoff }))),
    );
    await db.advance(2_000);
    expect(await job()).toMatchObject({ state: "done" });
  });
});

const bad = (flow: Flow, name = "bad") => flow.step(name, provider(name), ONCE);

const wrapped = (wrap: (cause: unknown) => unknown) => (flow: Flow) =>
  bad(flow).catch((cause: unknown) => Promise.reject(wrap(cause)));

describe("the error of a step", () => {
  test.each([
    ["Promise.any", (flow: Flow) => Promise.any([bad(flow), bad(flow, "worse")])],
    ["a cause", wrapped((cause) => new Error("outer", { cause: new Error("inner", { cause }) }))],
    ["another field", wrapped((original) => Object.assign(new Error("outer"), { original }))],
    [
      "the results of Promise.allSettled",
      async (flow: Flow) => {
        throw new Error("outer", { cause: await Promise.allSettled([bad(flow)]) });
      },
    ],
  ])("undoes the workflow if it is inside %s", async (_, main) => {
    await deploy((flow) => undoable(flow, "pay").then(() => main(flow)));
    expect(await job()).toMatchObject({
      state: "undone",
      error: expect.stringContaining("unavailable"),
    });
    expect(log.at(-1)).toBe("undo pay");
  });

  test("keeps its status and its cause", async () => {
    await deploy((flow) => bad(flow).catch((error) => [error.status, String(error.cause)]));
    expect(await job()).toMatchObject({ result: [503, "Error: reset"] });
  });
});

const flaky = ({ attempt }: StepContext) => (attempt < 3 ? provider("flaky")() : log.push("sent"));

const poll = (s: StepContext) => (log.push("poll"), s.retryAfter(1_000));

describe("a step that the function has asked for", () => {
  test("runs in finally after flow.fail, also after a sleep and a crash", async () => {
    const main = async (flow: Flow) => {
      try {
        await undoable(flow, "pay");
        flow.fail("no");
      } finally {
        await flow.sleep("rest", MINUTE_MS);
        await undoable(flow, "unlock");
      }
    };
    await deploy(main);
    await deploy(main);
    await db.advance(2 * MINUTE_MS);
    expect(await job()).toMatchObject({ state: "undone", error: "no" });
    expect(log).toEqual(["pay", "unlock", "undo unlock", "undo pay"]);
  });

  test("loses no attempt by retryAfter in finally after flow.fail", async () => {
    const unlock = (s: StepContext) => (isDown ? s.retryAfter(1_000) : log.push("unlock"));
    await deploy(async (flow) => {
      try {
        await undoable(flow, "pay");
        flow.fail("no");
      } finally {
        await flow.step("unlock", unlock, ONCE);
      }
    });
    await db.advance(5_000);
    isDown = false;
    await db.advance(2_000);
    expect(log).toEqual(["pay", "unlock", "undo pay"]);
    expect(await job()).toMatchObject({ state: "undone", error: "no" });
  });

  test.each([
    ["is not awaited", (): void => undefined, 1],
    ["is awaited", (step: Promise<unknown>) => step, 3],
  ])("pauses only for a while after flow.fail if it %s", async (_, finish, freePauses) => {
    const unlock = (s: StepContext) => (log.push("try"), s.retryAfter(4 * MINUTE_MS));
    await deploy(async (flow) => {
      try {
        await undoable(flow, "pay");
        flow.fail("no");
      } finally {
        const step = flow.step("unlock", unlock, { maxAttempts: 2 });
        await flow.sleep("rest", 1_000);
        await finish(step);
      }
    });
    await db.advance(17 * MINUTE_MS);
    expect(log).toEqual([
      "pay",
      ...Array.from({ length: freePauses + 2 }, () => "try"),
      "undo pay",
    ]);
    expect(await job()).toMatchObject({ state: "undone", error: "no" });
  });

  test("can still poll after flow.fail if most of the journal is used", async () => {
    await shrink("journalEntries", 12);
    let polls = 0;
    await deploy(async (flow) => {
      try {
        for (let steps = 0; steps < 4; steps += 1) await undoable(flow, "pay");
        flow.fail("no");
      } finally {
        await flow.step("poll", (step) => ((polls += 1) < 3 ? poll(step) : undefined), ONCE);
      }
    });
    await db.advance(15_000);
    expect([polls, await job()]).toMatchObject([3, { state: "undone", error: "no" }]);
  });

  test.each([
    ["journalEntries", 12],
    ["journalBytes", 60],
  ] as const)(
    "does not prevent the undo if it polls up to %s after flow.fail",
    async (bound, limit) => {
      await shrink(bound, limit);
      await deploy(async (flow) => {
        try {
          await undoable(flow, "pay");
          flow.fail("no");
        } finally {
          await flow.step("poll", poll, ONCE);
        }
      });
      await db.advance(30_000);
      const error = "a full journal has cut off the last steps after flow.fail: no";
      expect(await job()).toMatchObject({ state: "undone", error });
      expect(log).toContain("undo pay");
    },
  );

  test("stops polling if another branch calls flow.fail while the function waits for it", async () => {
    await deploy((flow) =>
      Promise.allSettled([
        flow.step("poll", poll, ONCE),
        flow.sleep("limit", 1_500).then(() => flow.fail("late")),
      ]),
    );
    await db.advance(5_000);
    expect(await job()).toMatchObject({ state: "undone", error: "late" });
  });

  test("runs in finally if another branch calls flow.fail while the function waits", async () => {
    await deploy(async (flow) => {
      flow
        .receive("stop")
        .then(() => flow.fail("stopped"))
        .catch(() => undefined);
      await cleanUp(flow, flow.receive("never"), undoable);
    });
    await queue.send("a", "stop", null);
    await expect(queue.result("a")).rejects.toThrow("was undone: stopped");
    expect(log).toEqual(["unlock", "undo unlock"]);
  });

  test.each([
    ["returns", () => 1, "done"],
    ["fails", (flow: Flow) => flow.fail("no"), "undone"],
  ])("runs to its end if the function %s without awaiting it", async (_, end, state) => {
    await deploy(async (flow) => {
      void flow.step("mail", flaky);
      void flow.receive("never");
      return end(flow);
    });
    await db.advance(5_000);
    expect(await job()).toMatchObject({ state });
    expect(log).toEqual(["flaky", "flaky", "sent"]);
  });

  test("a step is logged if it fails after the function has returned", async () => {
    await deploy((flow) => void flow.step("mail", provider("mail"), ONCE));
    expect(await job()).toMatchObject({ state: "done" });
    expect(warnings).toEqual([expect.stringContaining('its step "mail" has failed: unavailable')]);
  });

  test.each([
    ["fails", (flow: Flow) => flow.fail("late"), "undone", 2],
    ["returns", () => "late", "done", 5],
  ])("stops polling if it loses a race and the function %s", async (_, end, state, polls) => {
    await deploy(async (flow) => {
      await Promise.race([flow.step("poll", poll, { maxAttempts: 3 }), flow.sleep("limit", 1_500)]);
      return end(flow);
    });
    await db.advance(MINUTE_MS);
    expect(await job()).toMatchObject({ state });
    expect(log).toHaveLength(polls);
  });
});

const storage = new AsyncLocalStorage<string>();

const see = () => void log.push(storage.getStore());

const seeTwice = ({ attempt }: StepContext) => (see(), attempt === 1 && provider("fails")());

describe("the context of the caller", () => {
  afterEach(() => storage.disable());

  test("reaches each attempt of a step, its revertWrites and its undo", async () => {
    await deploy(async (flow) => {
      await storage.run("x", () => flow.step("a", seeTwice, { undo: see, revertWrites: see }));
      await Promise.all(["y", "z"].map((name) => storage.run(name, () => flow.step(name, see))));
      flow.fail("no");
    });
    await db.advance(2_000);
    expect(log).toEqual(["x", "fails", "x", "y", "z", "x", "x"]);
  });

  test("reaches the functions of transactions, locks, elections, workers and cron jobs that wait for each other", async () => {
    const [stopping, calls] = [new AbortController(), [] as Promise<unknown>[]];
    const { signal } = stopping;
    for (const name of ["x", "y"])
      storage.run(name, () => {
        const check = () => void log.push(storage.getStore() === name);
        calls.push(
          db.transaction(async (tx) => (check(), tx.put("n", Number(await tx.get("n")) || 1))),
          db.lock("l").run(check),
          db.election("e").run(check),
          db.queue(name).work(check, { signal }),
          db.cron(name, { everyMs: MINUTE_MS }, check, { signal }),
        );
      });
    await Promise.all(["x", "y"].map((name) => db.queue(name).enqueue(null)));
    await db.advance(MINUTE_MS + 1_000);
    stopping.abort();
    await Promise.all(calls);
    expect([log.length >= 10, new Set(log)]).toEqual([true, new Set([true])]);
  });
});

async function race(flow: Flow, name: string, end: () => Promise<unknown>, hasStep = false) {
  const all: unknown[] = [];
  for (;;) {
    const next = await Promise.race([flow.receive(name), end().then(() => "end")]);
    if (next === "end") return all;
    all.push(next);
    if (hasStep) await undoable(flow, "save");
  }
}

async function auction(flow: Flow, save: () => Promise<void>) {
  const end = flow.sleep("end", 10 * MINUTE_MS).then(() => "end");
  for (const all: unknown[] = []; ; await flow.step("save", save)) {
    const next = await Promise.race([flow.receive("bid"), end]);
    if (next === "end") return all;
    all.push(next);
  }
}

describe("a worker that looks late", () => {
  const CART = ["noise", "add", "add", "add", "checkout"];

  test.each([false, true])(
    "the signals of a race arrive in their order (with steps: %s)",
    async (hasStep) => {
      await deploy((flow) => {
        const checkout = flow.receive("checkout");
        return race(flow, "add", () => checkout, hasStep);
      });
      await sendUnseen(CART, 0);
      expect(await job()).toMatchObject({ result: [1, 2, 3] });
      expect(warnings).toEqual([]);
    },
  );

  test("gives a signal to the latest race, and warns of the waits that have lost", async () => {
    await deploy((flow) => race(flow, "add", () => flow.receive("checkout")));
    await sendUnseen(CART, 0);
    expect(await job()).toMatchObject({ result: [1, 2, 3] });
    expect(warnings).toEqual([expect.stringContaining('can take the signal "checkout"')]);
  });

  test.each([false, true])(
    "keeps all timely bids of an auction (with steps: %s)",
    async (hasStep) => {
      await deploy((flow) => {
        const end = flow.sleep("end", 1_000);
        return race(flow, "bid", () => end, hasStep);
      });
      await sendUnseen(["bid", "bid", "bid", "bid"], 300, MINUTE_MS);
      expect(await job()).toMatchObject({ result: [0, 1, 2] });
    },
  );

  test.each(["stops", "dies"])("keeps all timely bids if the late worker %s", async (how) => {
    const slow = gate();
    const main = (flow: Flow) => auction(flow, () => slow.opened);
    const stop = await deploy(main, MINUTE_MS);
    await sendUnseen(["bid", "bid", "bid"], 300, 11 * MINUTE_MS);
    if (how === "stops") await stop().then(() => slow.open());
    await deploy(main);
    await db.advance(MINUTE_MS);
    await slow.open();
    expect(await job()).toMatchObject({ result: [0, 1, 2] });
  });

  test("keeps the bids that came while the worker of a step was away", async () => {
    const slow = gate();
    const stop = await deploy((flow) => auction(flow, forever));
    await queue.send("a", "bid", "first");
    await db.advance(0).then(stop);
    await sendUnseen(["bid", "bid"], 300, 11 * MINUTE_MS);
    await deploy((flow) => auction(flow, () => slow.opened));
    await slow.open();
    expect(await job()).toMatchObject({ result: ["first", 0, 1] });
  });

  test("ends a wait next to a step that hangs, although an older signal is unread", async () => {
    await deploy(async (flow) => {
      const end = flow.sleep("end", 1_000);
      await flow.receive("bid");
      await Promise.race([flow.step("hangs", forever), end.then(note("end"))]);
    });
    await sendUnseen(["bid", "bid"], 300, MINUTE_MS);
    await db.advance(10_800);
    expect(log).toEqual(["end"]);
  });

  test("takes the oldest signal of a list, with its name and its type", async () => {
    const carts = defineQueue<null, unknown, { add: number; checkout: { card: string } }>("q");
    await sendUnseen(CART.slice(0, 3), 0);
    void db.queue(carts).work(
      workflow(async (_, flow) => {
        for (const items: number[] = []; ; await flow.step("save", note("save"))) {
          const signal = await flow.receive(["checkout", "add"], { timeoutMs: MINUTE_MS });
          if (signal?.name === "add") items.push(signal.data);
          else return (expectTypeOf(signal?.data.card).toEqualTypeOf<string | undefined>(), items);
        }
      }),
    );
    await db.advance(0);
    expect((await queue.get("a"))?.steps?.at(-1)?.signals).toEqual(["checkout", "add"]);
    await sendUnseen(["add", "checkout", "add"], 0);
    expect(await job()).toMatchObject({ result: [1, 2, 0] });
  });
});

describe("a step that kills its process", () => {
  test("uses up the attempts of its job, although another branch makes progress", async () => {
    const main = (flow: Flow) =>
      Promise.all([
        flow.step("killer", () => (log.push("killer"), forever())),
        (async () => {
          for (;;) await flow.sleep("tick", 5_000).then(() => flow.step("beat", () => 1));
        })(),
      ]);
    for (let deaths = 0; deaths < 8; deaths += 1) await deploy(main).then(() => db.advance(30_000));
    expect(await job()).toMatchObject({ state: "dead" });
    expect(log).toHaveLength(5);
  });
});

describe("a wait until a moment", () => {
  test("ends at that moment, although the leader dies in between", async () => {
    const at = new Date(db.now() + 60 * MINUTE_MS);
    await deploy((flow) =>
      flow.sleep("trial", { at }).then(() => flow.step("now", () => db.now())),
    );
    expect(await job()).toMatchObject({ state: "delayed", steps: [{ dueAt: at }] });
    await db.killLeader();
    await db.advance(at.getTime() - db.now() + 1_000);
    expect(Number(await queue.result("a")) - at.getTime()).toBeOneOf([...Array(200).keys()]);
  });

  test("does not delay an earlier sleep, and ends next to a running step", async () => {
    const at = new Date(db.now() + 5_000);
    await deploy(async (flow) => {
      const moment = flow.sleep("moment", { at }).then(note("moment"));
      await flow.sleep("short", 1_000).then(note("short"));
      await Promise.race([moment, flow.step("hangs", forever)]);
    });
    await db.advance(1_200);
    expect(log).toEqual(["short"]);
    await db.advance(4_000);
    expect(log).toEqual(["short", "moment"]);
  });

  test("takes only the signals that came in time, if the moment has passed before the first attempt", async () => {
    const at = new Date(db.now() + 1_000);
    await sendUnseen(["bid", "bid", "bid"], 400);
    await deploy(async (flow) => {
      const next = async () => (await flow.receive("bid", { at })) ?? "none";
      await Promise.all([flow.sleep("past", -5), flow.sleep("ancient", { at: new Date(-1) })]);
      return [
        await next(),
        await next(),
        await next(),
        await flow.receive("bid", { timeoutMs: -1 }),
      ];
    });
    expect(await job()).toMatchObject({ result: [0, 1, "none", 2] });
  });

  test("can be the last one that a Date can hold", async () => {
    await deploy((flow) => flow.receive("go", { at: new Date(8.64e15) }));
    expect(await job()).toMatchObject({ state: "delayed" });
    await queue.send("a", "go", 1);
    await db.advance(0);
    expect(await job()).toMatchObject({ result: 1 });
  });

  test("does not delay the next attempt after a signal has ended it", async () => {
    const at = new Date(db.now() + 60 * MINUTE_MS);
    await deploy((flow) => flow.receive("go", { at }).then(provider("bug")));
    await queue.send("a", "go", 1);
    await db.advance(0);
    isDown = false;
    await db.advance(5_000);
    expect(await job()).toMatchObject({ result: "bug" });
  });

  test("a wait is refused with an invalid date, or together with a duration", async () => {
    await deploy((flow) =>
      [
        () => flow.sleep("s", { at: new Date(NaN) }),
        () => flow.sleep("s", new Date() as never),
        () => flow.receive("s", { at: new Date(), timeoutMs: 1 }),
        () => flow.receive([]),
        () => flow.receive(["s", "t#"]),
      ].forEach((call) =>
        expect(call).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" })),
      ),
    );
    expect(await job()).toMatchObject({ state: "done" });
  });
});

test("cron refuses a workflow, and names schedule", () => {
  expect(() => db.cron("daily", "0 3 * * *", workflow(() => 1) as never)).toThrow("db.schedule");
});
