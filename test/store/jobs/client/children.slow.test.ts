/** Tests of children and restarts, with the real client and members of a test cluster. Many rebuild a public report about another system. */

import { afterEach, beforeEach, describe, expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { defineQueue, workflow } from "../../../../src/index.ts";
import type { Flow, JobHandler, Queue } from "../../../../src/index.ts";
import { codeOf } from "../../../../src/raft/errors.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { testCluster, type TestCluster } from "../../../../src/store/testing/index.ts";
import { abortOf } from "../../support/workers.ts";

const ONCE = { maxAttempts: 1 };

let db: TestCluster;
let [parents, kids]: [Queue, Queue] = [] as never;
/** The effects of the steps. */
let log: unknown[];
let warnings: string[];

beforeEach(async () => {
  [log, warnings] = [[], []];
  vi.spyOn(console, "warn").mockImplementation((text) => warnings.push(String(text)));
  db = await testCluster({ handlerWaitMs: 0 });
  [parents, kids] = [db.queue("parents"), db.queue("kids")];
});

afterEach(async () => {
  await db.close();
  vi.restoreAllMocks();
});

/** Starts the parent "a" with the data 1 and the key "k". It has only one place, so it must give that up while it waits. */
async function start(main: (flow: Flow, data: number) => unknown): Promise<void> {
  const handler = workflow((data, flow) => main(flow, data as number));
  void parents.work(handler, { concurrency: 1 });
  await parents.enqueue(1, { id: "a", key: "k", ...ONCE });
  await db.advance(0);
}

async function work(handler: JobHandler<never, unknown, never>): Promise<void> {
  void kids.work(handler as JobHandler);
  await db.advance(0);
}

/** Returns the parent after all that is due has happened. */
async function parent(ms = 0) {
  await db.advance(ms);
  return parents.get("a");
}

/** A step whose undo is logged. */
const book = (flow: Flow, name: string) =>
  flow.step(name, () => undefined, { undo: () => log.push(`undo ${name}`) });

const revertWrites = (_: unknown, result: unknown) => log.push(`revert ${String(result)}`);

/** Adds a child with the queue and the key of the parent. */
const blocked = (flow: Flow) => flow.child("blocked", "parents", 2, { key: "k" }).catch(codeOf);

function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  const controller = new AbortController();
  return { opened: abortOf(controller.signal), open: () => controller.abort() };
}

describe("children", () => {
  test("the list of a group has its jobs in all states, and their descendants after the parent is gone", async () => {
    void parents.work(
      workflow((_, flow) =>
        Promise.all([
          flow.child("1", "kids", "spawn", { id: "child" }),
          flow.child("2", "kids", "fail", { id: "dead", ...ONCE }),
          flow.child("3", "kids", "", { id: "foreign", group: "other" }),
        ]),
      ),
    );
    await work(
      workflow(async (data, flow) => {
        if (data === "fail") throw new Error("no");
        if (data === "spawn") await flow.child("4", "kids", "", { id: "grandchild" });
      }),
    );
    await parents.enqueue(1, { id: "a", group: "acme" });
    await kids.enqueue("", { id: "later", group: "acme", delayMs: 60_000 });
    await kids.enqueue("", { id: "ungrouped" });
    await db.advance(0);
    await parents.delete("a");
    expect((await kids.list({ group: "acme", state: "dead" })).jobs).toMatchObject([
      { id: "dead" },
    ]);

    let after: string | undefined;
    do {
      const page = await kids.list({ group: "acme", after, limit: 1 });
      for (const { id } of page.jobs) if (await kids.delete(id)) log.push(id);
      after = page.next;
    } while (after !== undefined);

    expect(log).toEqual(["later", "dead", "child", "grandchild"]);
  });

  test("a position from another list does not select jobs in another state", async () => {
    await kids.enqueue("", { group: "acme" });
    const { next } = await kids.list({ group: "acme", limit: 1 });

    expect((await kids.list({ group: "acme", state: "dead", after: next })).jobs).toEqual([]);
  });

  test("dead children stop only their parent's group, which survives a restart and a redrive", async () => {
    let broken = "acme";
    await kids.configure({ maxDeadLetters: 1, maxRunning: 1, ...ONCE });
    await work(({ data }) => (data === broken ? Promise.reject(new Error("no")) : log.push(data)));
    void parents.work(
      workflow(async (data, flow) => {
        if (Array.isArray(data)) return flow.restart(data[0]);
        return await Promise.all(["1", "2"].map((name) => flow.child(name, "kids", data)));
      }),
    );
    for (const group of ["acme", "other"]) await parents.enqueue([group], { id: group, group });
    await db.advance(1000);
    expect(log).toEqual(["other", "other"]);

    broken = "";
    await kids.redrive();
    await db.advance(1000);

    expect(await parents.get("acme")).toMatchObject({ state: "done" });
    expect((await kids.list({ group: "acme", state: "done" })).jobs).toHaveLength(2);
  });

  test("the parents of one group finish in a full queue that they share with their children", async () => {
    await kids.configure({ maxWaiting: 3, maxRunning: 1 });
    await kids.enqueueMany([2, 2, 2].map((data) => ({ data, group: "acme" })));

    await work(
      workflow(async (n: number, flow) => n > 0 && (await flow.child("1", "kids", n - 1))),
    );
    await db.advance(1000);

    expect((await kids.list({ group: "acme", state: "done" })).jobs).toHaveLength(9);
  });

  test("a child is added once, although its parent wakes often and the leader dies", async () => {
    const squares = defineQueue<number, number>("kids");
    await start(async (flow) => {
      const child = flow.child("square", squares, 7, { priority: "high" });
      expectTypeOf(child).toEqualTypeOf<Promise<number>>();
      // @ts-expect-error The queue takes numbers.
      expectTypeOf(() => flow.child("square", squares, "7")).toBeFunction();
      for (const _ of [1, 2, 3]) await flow.sleep("rest", 100);
      return child;
    });
    await db.killLeader();
    const { state, steps = [] } = (await parent(1000)) ?? {};
    const { jobs } = await kids.list();
    expect(jobs).toMatchObject([{ priority: "high", parent: { queue: "parents", id: "a" } }]);
    const child = { queue: "kids", id: jobs[0]?.id };
    expect([state, steps[0]]).toMatchObject([
      "delayed",
      { kind: "child", state: "waiting", child },
    ]);

    await work((job) => job.data ** 2);

    expect(await parent()).toMatchObject({ state: "done", result: 49 });
    expect((await kids.get(child.id ?? ""))?.parent).toEqual({ queue: "parents", id: "a" });
  });

  test("a parent gets a result that the queue of its child has forgotten", async () => {
    await kids.configure({ keep: { jobs: 0 } });
    await start((flow) => flow.child("kid", "kids", 1, { id: "c" }));
    await parents.pause();
    await work(() => new Date(5));
    await db.advance(60_000);
    expect(await kids.get("c")).toBeUndefined();
    await parents.resume();
    expect(await parent()).toMatchObject({ state: "done", result: new Date(5) });
  });

  test("a child that ends while a step of its parent runs is noticed (aikirun/aiki#174)", async () => {
    const { opened, open } = gate();
    await work(() => "early");
    await start(async (flow) => {
      const held = flow.step("held", () => opened);
      const result = await flow.child("kid", "kids", 1);
      await Promise.all([flow.step("open", () => open()), held]);
      return result;
    });
    expect(await parent()).toMatchObject({ state: "done", result: "early" });
  });

  test.each([
    [500, "child"],
    [1500, "limit"],
  ])("if a child takes %i of 1,000 ms, a late worker lets the %s win", async (delayMs, result) => {
    await work(() => "child");
    await start((flow) =>
      Promise.race([
        flow.child("kid", "kids", 1, { delayMs }),
        flow.sleep("limit", 1000).then(() => "limit"),
      ]),
    );
    await parents.pause();
    await db.advance(2000);
    await parents.resume();
    expect(await parent()).toMatchObject({ state: "done", result });
  });

  test("a parent that is a dead letter keeps the result of its child (temporalio/temporal#10639)", async () => {
    let hasBug = true;
    await start(async (flow) => {
      const child = flow.child("kid", "kids", 1);
      await flow.sleep("rest", 10);
      if (hasBug) throw new TypeError("a bug");
      return child;
    });
    expect((await parent(100))?.state).toBe("dead");
    await work(() => "late");
    hasBug = false;
    await parents.redrive();
    expect(await parent()).toMatchObject({ state: "done", result: "late" });
  });

  test("a child without a valid result rejects with RAFT_NO_RESULT", async () => {
    await work(() => new Map());
    await start((flow) => flow.child("kid", "kids", 1).catch(codeOf));
    expect((await parent())?.result).toBe("RAFT_NO_RESULT");
  });

  test.each([
    ["cancelled", "cancel (temporalio/temporal#3977)", () => kids.cancel("c")],
    ["deleted", "delete", () => kids.delete("c")],
    ["deleted", "empty (aikirun/aiki#174)", () => kids.empty()],
    ["deleted", "destroy", () => kids.destroy()],
    ["undone: no", "flow.fail", () => work(workflow((_, flow) => flow.fail("no")))],
  ])("a child that is %s by %s undoes its parent", async (fate, _, end) => {
    await start(async (flow) => {
      await book(flow, "first");
      await flow.child("kid", "kids", 1, { id: "c", undo: (_step, result) => log.push(result) });
    });
    await end();
    const error = `the workflow stopped at the child "kid": the child "kid" was ${fate}`;
    expect(await parent()).toMatchObject({ state: "undone", error });
    expect(log).toEqual([undefined, "undo first"]);
  });

  test("a parent shows why its child is dead, and goes on after redrive (taskforcesh/bullmq#3362, temporalio/temporal#725)", async () => {
    await work((job) => (log.push(1) === 1 ? job.deadLetter("no address") : "sent"));
    await start((flow) => flow.child("mail", "kids", 1));
    const error = 'the child "mail" is a dead letter: no address';
    expect(await parent()).toMatchObject({ state: "delayed", error, steps: [{ error }] });
    await kids.pause();
    await kids.redrive();
    const steps = [{ state: "waiting", error: undefined }];
    expect(await parent()).toMatchObject({ error: undefined, steps });
    await kids.resume();
    expect(await parent()).toMatchObject({ state: "done", result: "sent" });
  });

  test("the history of a parent has no copy of the error of a dead child", async () => {
    await work((job) => job.deadLetter("no address"));
    await start((flow) => Promise.race([flow.child("mail", "kids", 1), flow.sleep("limit", 100)]));
    const error = expect.stringContaining("no address");
    expect(await parent(200)).toMatchObject({ state: "done", steps: [{ error }, {}] });
    await kids.deleteDeadLetters();
    expect((await parent())?.steps?.[0]?.error).toBeUndefined();
  });

  test("a parent keeps showing a dead child if another one is redriven", async () => {
    await work((job) => (log.push(1) <= 2 ? job.deadLetter("no") : "sent"));
    await start((flow) => Promise.all(["b", "c"].map((id) => flow.child(id, "kids", 1, { id }))));
    await kids.redrive({ id: "b" });
    expect((await parent())?.error).toBe('the child "c" is a dead letter: no');
  });

  test.each([
    ["deleteDeadLetters (taskforcesh/bullmq#800, #1752)", () => kids.deleteDeadLetters()],
    ["delete", () => kids.delete("c")],
    ["cancel", () => kids.cancel("c")],
  ])("a parent can catch the end of a dead child by %s", async (_, end) => {
    await work((job) => job.deadLetter("no"));
    await start((flow) => flow.child("kid", "kids", 1, { id: "c" }).catch(codeOf));
    await end();
    const result = "RAFT_JOB_FAILED";
    expect(await parent()).toMatchObject({ state: "done", result, error: undefined });
  });

  test("a cancelled parent waits for its children, also restarted and dead ones (temporalio/temporal#364)", async () => {
    const { opened, open } = gate();
    await work(
      workflow(async (data: string, flow) => {
        if (data === "dead") throw new TypeError("a bug");
        if (data === "done") return 5;
        if (data === "first") return flow.restart("second");
        await flow.step("x", () => 1, { undo: () => opened.then(() => log.push("undo x")) });
        return flow.receive("never");
      }),
    );
    await start(async (flow) => {
      await book(flow, "first");
      const options = { ...ONCE, revertWrites };
      await Promise.all(
        ["done", "dead", "first"].map((data) => flow.child(data, "kids", data, options)),
      );
    });
    await parents.cancel("a");
    expect([(await parent(1000))?.state, log]).toEqual(["delayed", []]);
    open();
    expect((await parent())?.state).toBe("undone");
    expect(log).toEqual(["undo x", "revert 5", "undo first"]);
    expect(await kids.status()).toMatchObject({ waiting: 0, delayed: 0, dead: 0 });
  });

  test("a parent that is undone logs one warning, and its cancelled children log none", async () => {
    await work(workflow((_, flow) => flow.receive("never")));
    await start(async (flow) => {
      for (const data of [1, 2, 3]) void flow.child("kid", "kids", data);
      await flow.sleep("rest", 10);
      flow.fail("no");
    });
    expect([(await parent(100))?.state, (await kids.status()).undone]).toEqual(["undone", 3]);
    expect(warnings).toEqual([expect.stringContaining('"parents" was undone: no')]);
  });

  test("the failure of one child cancels the others", async () => {
    await work(workflow((data, flow) => (data === 1 ? flow.fail("no") : flow.receive("never"))));
    await start((flow) => Promise.all([1, 2, 3].map((data) => flow.child("kid", "kids", data))));
    expect((await parent())?.state).toBe("undone");
    expect(await kids.status()).toMatchObject({ waiting: 0, delayed: 0, running: 0 });
  });

  test("a child starts and goes on although its parent returns at once (PostHog/posthog#38487)", async () => {
    await start((flow) => void flow.child("kid", "kids", 1, { id: "c" }));
    expect(await parent()).toMatchObject({ state: "done", steps: [{ state: "detached" }] });
    await work(() => "alone");
    expect(await kids.result("c")).toBe("alone");
  });

  test("a full queue delays the children, and keeps their order", async () => {
    await kids.configure({ maxWaiting: 2 });
    const all = [1, 2, 3, 4, 5, 6, 7];
    await start((flow) =>
      Promise.all(all.map((data) => flow.child("kid", "kids", data, { key: "k" }))),
    );
    const { state, steps = [] } = (await parent(600_000)) ?? {};
    expect([state, steps.length, steps[2]?.error]).toEqual([
      "delayed",
      3,
      expect.stringContaining("is full"),
    ]);
    await work((job) => log.push(job.data));
    expect(await parent(70_000)).toMatchObject({ state: "done", result: all });
    expect(log).toEqual(all);
  });

  test("the journal does not grow while a queue stays full, and the parent tries once a minute", async () => {
    const sizeOfJournal = async () => {
      const query = { type: "job", queue: "parents", id: "a" } as const;
      return (await partsOf(db).leases.calls.ask(query)).answer.job?.journal?.length;
    };
    await kids.configure({ maxWaiting: 1 });
    await kids.enqueue(0);
    await start((flow) => log.push("try") && flow.child("kid", "kids", 1));
    await db.advance(120_000);
    const tries = log.length;

    await db.advance(300_000);

    expect(await sizeOfJournal()).toBe(1);
    expect(log.length - tries).toBeOneOf([5, 6, 7, 8, 9, 10]);
    await work(() => "in");
    expect((await parent(60_000))?.result).toBe("in");
  });

  test("a queue that stays full does not hold back the children of another one", async () => {
    const others = db.queue("others");
    for (const queue of [kids, others]) {
      await queue.configure({ maxWaiting: 1 });
      await queue.enqueue(0);
    }
    await start((flow) =>
      Promise.race(["others", "kids"].map((name) => flow.child(name, name, 1))),
    );
    await db.advance(1000);
    await work(() => log.push(1));
    await db.advance(5000);
    expect(log).toHaveLength(2);
  });

  test("children that need several records keep their order in a full queue", async () => {
    await kids.configure({ maxWaiting: 8 });
    await work((job) => log.push(Number(job.data)));
    const all = Array.from({ length: 40 }, (_, at) => at);
    await start((flow) =>
      Promise.all(all.map((at) => flow.child("kid", "kids", `${at}`.padEnd(16_000), { key: "k" }))),
    );
    expect([(await parent(5000))?.state, log]).toEqual(["done", all]);
  });

  test("a worker warns if a parent ends without hearing that its child was refused", async () => {
    await kids.enqueue(1, { id: "c" });
    await start((flow) => void flow.child("kid", "kids", 1, { id: "c" }));
    expect(warnings).toEqual([expect.stringMatching(/its child "kid" has failed: .*the id "c"/)]);
  });

  test("a parent that has returned shows the child that waits for room", async () => {
    await kids.configure({ maxWaiting: 1 });
    await start((flow) => ["first", "second"].forEach((name) => void flow.child(name, "kids", 1)));
    expect((await parent())?.waitingFor).toMatchObject([{ kind: "child", name: "second" }]);
  });

  test("parents that fill their own queue still get their children", async () => {
    await kids.configure({ maxWaiting: 2 });
    await kids.enqueueMany([{ data: 1 }, { data: 1 }]);
    await kids.configure({ maxWaiting: 1 });
    await kids.configure({ maxRunning: 1 });
    await work(
      workflow(async (depth: number, flow) => {
        if (depth < 3) await Promise.all([1, 2].map(() => flow.child("kid", "kids", depth + 1)));
      }),
    );
    await db.advance(10_000);
    expect(await kids.status()).toMatchObject({ finished: 14, delayed: 0 });
  });

  test("a parent that fills its own queue gets its child although another child waits elsewhere", async () => {
    await parents.configure({ maxWaiting: 1 });
    await start(async (flow, data) => {
      if (data === 0) return flow.receive("never");
      if (data === 2) return "own";
      await flow.step("fill", (s) => void s.tx.enqueue("parents", 0));
      void flow.child("elsewhere", "kids", 1);
      return flow.child("own", "parents", 2);
    });
    expect((await parent(1000))?.result).toBe("own");
  });

  test("a parent that restarts leaves at most one child too many in its own queue", async () => {
    await parents.configure({ maxWaiting: 2 });
    await start((flow, round) => {
      void flow.child("kid", "parents", 0, { delayMs: 60_000 });
      return round < 10 ? flow.restart(round + 1) : undefined;
    });
    expect(await parent(1000)).toMatchObject({ state: "delayed", round: 4 });
  });

  test.each([
    ["waits (microsoft/duroxide#40)", async () => undefined],
    ["has finished (temporalio/sdk-php#113)", () => work(() => 1)],
  ])("a child is refused if its id belongs to a job that %s", async (_, prepare) => {
    await kids.enqueue(1, { id: "c" });
    await prepare();
    await start((flow) => flow.child("kid", "kids", 1, { id: "c", undo: () => log.push("undo") }));
    expect(await parent()).toMatchObject({
      state: "undone",
      error: expect.stringContaining('the id "c"'),
    });
    expect([log, (await kids.get("c"))?.state === "cancelled"]).toEqual([[], false]);
  });

  test("a child is refused if its parent or an ancestor holds its key", async () => {
    await work(workflow((_, flow) => blocked(flow)));
    await start((flow) => Promise.all([blocked(flow), flow.child("kid", "kids", 1, { key: "k" })]));
    expect((await parent())?.result).toEqual(["RAFT_INVALID_COMMAND", "RAFT_INVALID_COMMAND"]);
  });

  test("an endless recursion ends at 100 ancestors", async () => {
    await start((flow, depth) => flow.child("kid", "parents", depth + 1).catch(() => depth));
    expect((await parent())?.result).toBe(101);
  });

  test("a child with invalid data or options throws at once", async () => {
    const calls: Parameters<Flow["child"]>[] = [
      ["kid", "kids", "x".repeat(20_000)],
      ["kid", "", 1],
      ["kid", "kids", 1, { delayMs: 1, at: new Date() }],
      ["kid", "kids", 1, { replace: true } as never],
    ];
    await start(async (flow) => {
      const codes: unknown[] = [];
      for (const call of calls) codes.push(await (async () => flow.child(...call))().catch(codeOf));
      return codes;
    });
    const invalid = ["RAFT_INVALID_COMMAND", "RAFT_INVALID_COMMAND", "RAFT_INVALID_OPTION"];
    expect((await parent())?.result).toEqual(["RAFT_TOO_LARGE", ...invalid]);
  });

  test("a parent of many children wakes for several results at once, and at once for the last one", async () => {
    await work(() => undefined);
    await start((flow) => {
      log.push("replay");
      const delays = Array.from({ length: 600 }, (_, at) => 1 + at);
      return Promise.all(delays.map((delayMs) => flow.child("kid", "kids", 1, { delayMs }))).then(
        () => 1,
      );
    });
    expect((await parent(602))?.state).toBe("done");
    expect(log.length).toBeLessThan(8);
  }, 60_000);

  test("2,000 children with the largest data and results fit into one Promise.all", async () => {
    const all = Array.from({ length: 2000 }, (_, at) => String(at).padEnd(16_382));
    await start(async (flow) => {
      const results = await Promise.all(all.map((data) => flow.child("kid", "kids", data)));
      return results.every((result, at) => result === all[at]);
    });
    await work((job) => job.data);
    expect(await parents.result("a", { timeoutMs: 100_000 })).toBe(true);
    expect((await kids.status()).finished).toBe(2000);
  }, 120_000);
});

describe("restarts", () => {
  test("each round has new data, an empty journal and new keys, and the job keeps its id and its key", async () => {
    await start(async (flow, month) => {
      await flow.step("charge", (s) => log.push(s.idempotencyKey));
      await flow.sleep("month", 1000);
      return month < 3 ? flow.restart(month + 1) : "over";
    });
    const result = parents.result("a");
    await parents.enqueue(3, { id: "b", key: "k" });
    expect(await parent(1500)).toMatchObject({ round: 2, data: 2, steps: [{}, {}] });
    expect((await parents.get("b"))?.attempts).toBe(0);
    expect(await parent(2000)).toMatchObject({ state: "done", round: 3 });
    expect([await result, new Set(log).size]).toEqual(["over", 4]);
  });

  test("a repeated enqueue is compared with the first data, also after the end", async () => {
    await start((flow, round) => (round < 3 ? flow.restart(round + 1) : flow.receive("end")));
    for (const _ of ["waits", "has ended"]) {
      expect(await parents.enqueue(1, { id: "a" })).toMatchObject({ status: "exists" });
      await expect(parents.enqueue(3, { id: "a" })).rejects.toMatchObject({
        code: "RAFT_ID_IN_USE",
      });
      await parents.send("a", "end", null);
      await db.advance(0);
    }
  });

  test("signals that keep coming all arrive, and delay no restart (temporalio/temporal#1289, dapr/dotnet-sdk#1717, temporalio/sdk-java#1538)", async () => {
    await start(async (flow, round) => {
      const signal = await flow.receive("n");
      await flow.step("note", () => log.push(signal));
      return flow.restart(round + 1);
    });
    const all = Array.from({ length: 40 }, (_, at) => at);
    for (const at of all.filter((each) => each % 2 === 0)) {
      const sent = [at, at + 1, 0].map((n) => parents.send("a", "n", n, { id: String(n) }));
      expect(await Promise.all(sent)).toEqual([true, true, true]);
    }
    expect([(await parent())?.round, log]).toEqual([41, all]);
  });

  test("a restart keeps a signal that was recorded together with the last result of the round", async () => {
    await start(async (flow, round) => {
      if (round === 2) return flow.receive("n");
      await flow.sleep("rest", 100);
      // One record has the refusal of the child, and then the end of the wait.
      await Promise.race([blocked(flow), flow.receive("n")]);
      return flow.restart(2);
    });
    await parents.send("a", "n", "kept");
    await db.advance(200);
    expect(await parent()).toMatchObject({ state: "done", result: "kept" });
  });

  test("the children of each round have their own ids, and earlier ones tell no later round (microsoft/duroxide#32)", async () => {
    await start((flow, round) => {
      const child = flow.child("kid", "kids", round, { delayMs: 100 * round });
      return round < 3 ? flow.restart(round + 1) : child;
    });
    await work((job) => log.push(job.data) && job.data);
    expect([(await parent(1000))?.result, log]).toEqual([3, [1, 2, 3]]);
  });

  test("a child is refused if one of an earlier round still has its id (dapr/dapr#10400)", async () => {
    await start((flow, round) => {
      const child = flow.child("kid", "kids", 1, { id: "c" }).catch(codeOf);
      return round === 1 ? flow.restart(2) : child;
    });
    expect((await parent())?.result).toBe("RAFT_ID_IN_USE");
  });

  test("a new round does not show the dead child of an earlier one", async () => {
    await work((job) => job.deadLetter("no address"));
    await start(async (flow, round) => {
      if (round === 2) return flow.receive("never");
      await Promise.race([flow.child("mail", "kids", 1), flow.sleep("limit", 100)]);
      return flow.restart(2);
    });
    expect((await parent())?.error).toContain("no address");
    expect(await parent(200)).toMatchObject({ round: 2, error: undefined });
  });

  test("a parent gets the result of the last round of its child (durable-workflow/workflow#248)", async () => {
    await work(workflow((round: number, flow) => (round < 3 ? flow.restart(round + 1) : round)));
    await start((flow) => flow.child("kid", "kids", 1));
    expect((await parent())?.result).toBe(3);
  });

  test("a cancel just before a restart undoes only that round, and no round follows (temporalio/temporal#3241)", async () => {
    await start(async (flow, round) => {
      await book(flow, `round ${round}`);
      if (round === 2) void flow.step("cancel", () => parents.cancel("a").then(() => undefined));
      return flow.restart(round + 1);
    });
    expect(await parent()).toMatchObject({ state: "undone", round: 2 });
    expect(log).toEqual(["undo round 2"]);
  });

  test("a workflow between two rounds counts as started", async () => {
    await start(async (flow) => {
      await flow.step("pause", () => parents.pause().then(() => undefined));
      return flow.restart(2);
    });
    await parents.empty();
    expect(await parent()).toMatchObject({ state: "waiting", round: 2, steps: [] });
  });

  test("a restart runs no catch, ends a loop that awaits it, and lets finally run after return", async () => {
    await start(async (flow, round) => {
      const note = (text: string) => flow.step(text, () => log.push(`${text} ${round}`));
      try {
        if (round === 1) for (;;) await flow.restart(2);
        return round === 2 ? flow.restart(3) : "over";
      } catch {
        return await note("catch");
      } finally {
        await note("finally");
      }
    });
    expect([(await parent())?.result, log]).toEqual(["over", ["finally 2", "finally 3"]]);
  });

  test("a restart takes the input of the queue's schema, and checks it", async () => {
    const schema = z
      .string()
      .min(1)
      .transform((text) => text.length);
    const queue = db.queue(defineQueue("texts", schema));
    void queue.work(
      workflow((length, flow) => {
        expectTypeOf<Parameters<typeof flow.restart>>().toEqualTypeOf<[string]>();
        return flow.restart(length === 1 ? "abc" : "");
      }),
    );
    await queue.enqueue("a", { id: "a", ...ONCE });
    await db.advance(0);
    expect(await queue.get("a")).toMatchObject({ state: "dead", data: "abc", round: 2 });
  });

  test("a worker warns once of a journal with many bytes", async () => {
    await start(async (flow) => {
      await Promise.all(
        Array.from({ length: 17 }, () => flow.step("large", () => "x".repeat(250_000))),
      );
      for (const _ of [1, 2]) await flow.sleep("rest", 10);
    });
    expect((await parent(100))?.state).toBe("done");
    expect(warnings).toEqual([expect.stringMatching(/"a" replays \d+ entries.*flow\.restart/)]);
  });

  test("a worker warns of 3,000 entries, and a restart leaves nothing of them to replay", async () => {
    let calls = 0;
    await start(async (flow, round) => {
      const count = round === 1 ? 3000 : 1;
      await Promise.all(
        Array.from({ length: count }, () => flow.step("x", () => void (calls += 1))),
      );
      await flow.sleep("rest", 1000);
      return flow.restart(round + 1);
    });
    expect(await parent(2500)).toMatchObject({ round: 3, steps: [{}, {}] });
    expect([calls, warnings.length]).toEqual([3002, 1]);
  }, 60_000);
});
