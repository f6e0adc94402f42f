/** The closed and the open loop against a simulated system with a fixed response time. */

import { deflateSync } from "node:zlib";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { ClosedLoop } from "../../bench/load/closed-loop.ts";
import { Histogram } from "../../bench/load/histogram.ts";
import { UNLIMITED_MS, type Job } from "../../bench/load/job.ts";
import { OpenLoop } from "../../bench/load/open-loop.ts";
import { Keys, Values, type Outcome, type Target } from "../../bench/load/target.ts";

const JOB: Job = {
  operation: "put",
  concurrency: 4,
  connections: 1,
  valueBytes: 8,
  warmUpMs: 100,
  measureMs: 1000,
};

/** Responds after 10 ms, but not at all from `stallFrom` to `stallTo`. */
class Server implements Target {
  readonly #stall: { readonly from: number; readonly to: number };
  /** In the order of their answers. */
  readonly #waiting: { readonly at: number; readonly answer: () => void }[] = [];
  sent = 0;

  constructor(from = 0, to = 0) {
    this.#stall = { from: performance.now() + from, to: performance.now() + to };
  }

  prepare(): Promise<void> {
    return Promise.resolve();
  }

  put(token: number, _key: string, _value: string, outcome: Outcome): void {
    this.sent += 1;
    const due = performance.now() + 10;
    const { from, to } = this.#stall;
    const at = due >= from && due < to ? to : due;
    if (this.#waiting.push({ at, answer: () => outcome.done(token) }) === 1) this.#arm();
  }

  /** One timer for all: timers that are faked are slow in their thousands. */
  #arm(): void {
    const [first] = this.#waiting;
    if (first !== undefined) setTimeout(() => this.#answerDue(), first.at - performance.now());
  }

  #answerDue(): void {
    const later = this.#waiting.findIndex(({ at }) => at > performance.now());
    const due = this.#waiting.splice(0, later === -1 ? this.#waiting.length : later);
    this.#arm();
    for (const { answer } of due) answer();
  }

  get(token: number, _key: string, outcome: Outcome): void {
    outcome.failed(token, new Error("it cannot be read"));
  }
}

function momentsOf(list: string[]) {
  return { begin: () => list.push("begin"), end: () => list.push("end") };
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "performance"] });
});
afterEach(() => {
  vi.useRealTimers();
});

test("keys are used in turn, and all of them are used", () => {
  const inTurn = new Keys({ keys: 5 });
  expect(new Set(Array.from({ length: 5 }, () => inTurn.next())).size).toBe(5);
});

describe("a closed loop", () => {
  test("a closed loop counts the responses within the measured time", async () => {
    const moments: string[] = [];
    const running = new ClosedLoop(new Server(), JOB, momentsOf(moments)).run();
    await vi.advanceTimersByTimeAsync(2000);
    const result = await running;
    expect(result).toMatchObject({ count: 400, elapsedMs: 1000, failed: 0 });
    // The last operation of each writer ends after the measured time.
    expect(Histogram.of(result.latency).total).toBe(400 + JOB.concurrency);
    expect(Histogram.of(result.latency).percentile(50) / 1000).toBeCloseTo(10, 0);
    expect(moments).toEqual(["begin", "end"]);
  });

  test("a stall of a closed loop affects one operation per writer", async () => {
    const running = new ClosedLoop(new Server(300, 800), JOB, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(3000);
    const { latency } = await running;
    const slow = latency.filter(([bucket]) => bucket > (latency[0]?.[0] ?? 0));
    expect(slow.map(([, count]) => count)).toEqual([4]);
  });

  test("a closed loop records an operation that ends after the measured time", async () => {
    const running = new ClosedLoop(new Server(1000, 3000), JOB, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(4000);
    expect(Histogram.of((await running).latency).percentile(100) / 1000).toBeGreaterThan(1900);
  });

  test("a closed loop with a number of operations ends after them and counts them all", async () => {
    const server = new Server();
    const job = { ...JOB, warmUpMs: 0, operations: 10 };
    const running = new ClosedLoop(server, job, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(2000);
    expect(await running).toMatchObject({ count: 10 });
    expect(server.sent).toBe(10);
  });

  test("the latency of a job ends when its handler starts", async () => {
    const server = new Server();
    const jobs = {
      prepare: () => Promise.resolve(),
      put: server.put.bind(server),
      get: server.get.bind(server),
      enqueue(token: number, outcome: Outcome): void {
        setTimeout(() => outcome.started?.(token), 3);
        setTimeout(() => outcome.done(token), 10);
      },
    };
    const running = new ClosedLoop(jobs, { ...JOB, operation: "enqueue" }, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(2000);
    const { count, latency } = await running;
    expect(count).toBe(400);
    expect(Histogram.of(latency)).toMatchObject({ total: 400 });
    expect(Histogram.of(latency).percentile(100) / 1000).toBeCloseTo(3, 0);
  });

  test.each([
    ["a closed loop", {}],
    [
      "a closed loop with a number of operations",
      { warmUpMs: 0, measureMs: UNLIMITED_MS, operations: 10 },
    ],
  ])("%s ends although a job has no result, and reports the job as failed", async (_, end) => {
    const late: (() => void)[] = [];
    let running = 0;
    const jobs = {
      prepare: () => Promise.resolve(),
      put: () => undefined,
      get: () => undefined,
      enqueue(token: number, outcome: Outcome): void {
        running += 1;
        const finish = (): void => {
          running -= 1;
          outcome.done(token);
        };
        if (late.length === 0) late.push(finish);
        else setTimeout(finish, 10);
      },
    };
    const job: Job = { ...JOB, measureMs: 40_000, operation: "enqueue", ...end };
    const result = new ClosedLoop(jobs, job, momentsOf([])).run();

    await vi.advanceTimersByTimeAsync(35_000);
    // The job has finished after all. Its writer has another one now.
    late[0]?.();
    expect(running).toBeLessThanOrEqual(JOB.concurrency);
    await vi.advanceTimersByTimeAsync(10_000);

    const failure = "it was not answered in time";
    expect(await result).toMatchObject({ failed: 1, failure });
    expect(running).toBe(0);
  });

  test("a closed loop reports errors and continues", async () => {
    const job: Job = { ...JOB, operation: "get" };
    const running = new ClosedLoop(new Server(), job, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(2000);
    const { count, failed, failure } = await running;
    expect({ count, failure }).toEqual({ count: 0, failure: "it cannot be read" });
    expect(failed).toBeGreaterThan(100);
  });
});

describe("an open loop", () => {
  test("an open loop sends at its rate and counts the responses within the measured time", async () => {
    const moments: string[] = [];
    const running = new OpenLoop(new Server(), JOB, 200, momentsOf(moments)).run();
    await vi.advanceTimersByTimeAsync(2000);
    const { count, latency } = await running;
    expect(Math.abs(count - 200)).toBeLessThanOrEqual(1);
    expect(Math.abs(Histogram.of(latency).total - 200)).toBeLessThanOrEqual(1);
    expect(moments).toEqual(["begin", "end"]);
  });

  test("a stall of an open loop affects all operations that were due during it", async () => {
    const running = new OpenLoop(new Server(300, 800), JOB, 200, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(3000);
    const { latency } = await running;
    // Half a second of 200 a second waits for up to that long; half of them for more than a quarter.
    expect(Histogram.of(latency).total).toBeGreaterThanOrEqual(199);
    expect(Histogram.of(latency).percentile(60) / 1000).toBeGreaterThan(50);
    expect(Histogram.of(latency).percentile(99) / 1000).toBeGreaterThan(450);
  });

  test("an open loop without a warm-up records its first operation", async () => {
    const running = new OpenLoop(new Server(), { ...JOB, warmUpMs: 0 }, 0.5, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(2000);
    expect(Histogram.of((await running).latency).total).toBe(1);
  });

  test("an unbounded open loop sends each operation on time", async () => {
    const server = new Server(0, 1050);
    const running = new OpenLoop(
      server,
      { ...JOB, isUnbounded: true },
      10_000,
      momentsOf([]),
    ).run();
    await vi.advanceTimersByTimeAsync(1000);
    expect(server.sent).toBeGreaterThan(9900);
    await vi.advanceTimersByTimeAsync(1000);
    await running;
  });

  test("latency counts from the due time, even if too many operations are in flight", async () => {
    const running = new OpenLoop(new Server(150, 1050), JOB, 10_000, momentsOf([])).run();
    await vi.advanceTimersByTimeAsync(5000);
    const { latency, count } = await running;
    // Some 4096 wait at the server and the rest are not even sent until it goes on.
    expect(Histogram.of(latency).total).toBeGreaterThan(9900);
    expect(Histogram.of(latency).percentile(50) / 1000).toBeGreaterThan(400);
    expect(count).toBeGreaterThan(4096);
  });
});

test.each([16, 128, 2 ** 20])("values of %i bytes differ, and do not compress", (valueBytes) => {
  const source = new Values({ valueBytes });

  const values = Array.from({ length: valueBytes > 128 ? 2 : 10_000 }, () => source.next());

  expect(new Set(values.map((value) => Buffer.byteLength(value)))).toEqual(new Set([valueBytes]));
  expect(new Set(values).size).toBe(values.length);
  // A character of Base64 has six bits.
  expect(deflateSync(values.join("")).length).toBeGreaterThan(0.74 * valueBytes * values.length);
});
