import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { NaiveJob } from "../../../../sim/simulator/store/model/naive-jobs.ts";
import { headOf } from "../../../../sim/simulator/store/model/naive-journals.ts";
import { StoreModel } from "../../../../sim/simulator/store/model/store-model.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import {
  PRIORITIES,
  type JobOperation,
} from "../../../../src/store/jobs/protocol/job-operations.ts";
import { DEFAULT_SETTINGS } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { JobEnd, JobStatus, WorkerId } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { JournalEntry } from "../../../../src/store/jobs/protocol/journals.ts";
import { STORE_BOUNDS } from "../../../../src/store/protocol/bounds.ts";
import { QueueStore, recordOf } from "../../support/queue-store.ts";

const QUEUES = ["q", "q", "q", "r"];
/** An operation that is always refused, because this key has a text. */
const REFUSED = { type: "increment", key: "text", by: 1 } as const;

const of = <Type extends string>(type: Type): fc.Arbitrary<Type> => fc.constant(type);
const option = <Value>(arbitrary: fc.Arbitrary<Value>): fc.Arbitrary<Value | undefined> =>
  fc.option(arbitrary, { nil: undefined });
const queue = fc.constantFrom(...QUEUES);
const id = fc.constantFrom("a", "b", "c", "d", "e", "f", "g", "h");
const at = fc.nat(3);
const data = fc.constantFrom("1", "1", '{"a":1,"b":2}', '{"b":2,"a":1}');
const nonce = fc.constantFrom(undefined, "n", "n");
const enqueue = fc.record({
  type: of("enqueue"),
  queue,
  id,
  data,
  nonce,
  key: fc.constantFrom(undefined, undefined, "k", "l"),
  group: fc.constantFrom(undefined, "g", "h"),
  priority: fc.constantFrom("high", "normal", "normal", "low"),
  delayMs: fc.constantFrom(undefined, undefined, undefined, 0, 1, 500, 3_000),
  limits: fc.constantFrom(
    undefined,
    undefined,
    { maxAttempts: 1 },
    { baseMs: 70_000 },
    { maxMs: 2 },
  ),
});
const publish = fc.record({ type: of("publish"), topic: of("t"), id, data, nonce });
const replace = enqueue.map((job) => ({
  ...job,
  key: job.key ?? "k",
  nonce: undefined,
  replace: true,
}));
const send = fc.record({ type: of("send"), queue, job: id, name: of("s"), data, id: option(id) });
const operations = fc.array(
  fc.oneof({ weight: 4, arbitrary: enqueue }, publish, send, fc.constant(REFUSED)),
  {
    maxLength: 4,
  },
);
const reason = fc.constantFrom("x", "y");
const parked = fc.record({ type: of("parked"), reason, isMismatch: fc.boolean() });
const end = fc.oneof(
  { weight: 4, arbitrary: parked },
  {
    weight: 2,
    arbitrary: fc.record({
      type: of("restarted"),
      data,
      seen: fc.nat(3),
      unread: fc.subarray([0, 1]),
    }),
  },
  { weight: 6, arbitrary: fc.record({ type: of("done"), operations, result: option(data) }) },
  { weight: 8, arbitrary: fc.record({ type: of("failed"), reason }) },
  { weight: 2, arbitrary: fc.record({ type: of("dead"), reason, isFinal: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constantFrom("undone", "returned") }) },
  { weight: 2, arbitrary: fc.record({ type: of("postponed"), delayMs: fc.constantFrom(0, 700) }) },
  {
    weight: 3,
    arbitrary: fc.record({
      type: of("suspended"),
      seen: fc.nat(2),
      until: option(fc.nat(50_000)),
      reason: option(reason),
    }),
  },
);
const children = fc.record({
  type: of("children"),
  at: fc.nat(6),
  entries: fc.array(
    fc.tuple(fc.constantFrom("started", "started", "retried", "cancelling"), enqueue),
    {
      minLength: 1,
      maxLength: 3,
    },
  ),
});
const action = fc.oneof(
  { weight: 12, arbitrary: enqueue },
  { weight: 5, arbitrary: replace },
  { weight: 1, arbitrary: publish },
  { weight: 3, arbitrary: send },
  {
    weight: 3,
    arbitrary: fc.record({
      type: of("enqueue"),
      queue,
      id,
      data,
      key: option(of("k")),
      at: fc.constantFrom(1, 2, 9),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ type: of("clock"), time: fc.nat(5), steps: fc.constant(undefined) }),
  },
  { weight: 2, arbitrary: fc.record({ type: of("transaction"), operations }) },
  // Many jobs with ids of their own.
  {
    weight: 2,
    arbitrary: fc.record({ type: of("burst"), queue, count: fc.integer({ min: 5, max: 20 }) }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      type: of("work"),
      at,
      queue,
      concurrency: fc.constantFrom<0 | 1 | 3 | 20>(0, 1, 3, 20),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: of("leave"), at }) },
  { weight: 2, arbitrary: fc.record({ type: of("attendance"), at, awayAfter: option(fc.nat(3)) }) },
  {
    weight: 16,
    arbitrary: fc.record({
      type: of("finish"),
      at,
      // Each end has the position of a running job.
      ends: fc.array(fc.tuple(fc.nat(6), end), { minLength: 1, maxLength: 4 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: of("record"), at, back: fc.nat(4) }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: of("redrive"),
      queue,
      id: option(id),
      after: option(fc.nat(2)),
      until: option(fc.nat(6)),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ type: of("reschedule"), queue, id, delayMs: fc.constantFrom(0, 500) }),
  },
  { weight: 1, arbitrary: fc.record({ type: of("remove-queue"), queue }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: of("empty-queue"),
      queue,
      withBegun: fc.boolean(),
      after: option(id),
      until: option(id),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: of("delete-job"), queue, id }) },
  { weight: 2, arbitrary: fc.record({ type: of("cancel-job"), queue, id }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: of("delete-dead-letters"),
      queue,
      withProgress: fc.boolean(),
      after: fc.constantFrom(0, 0, 1, 4),
      until: fc.constantFrom(undefined, undefined, 0, 2, 6),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ type: of("pause-jobs"), isPaused: fc.constantFrom(false, false, true) }),
  },
  { weight: 1, arbitrary: fc.record({ type: of("pause-queue"), queue, isPaused: fc.boolean() }) },
  {
    weight: 3,
    arbitrary: fc.record({
      type: of("configure-queue"),
      queue,
      maxAttempts: fc.integer({ min: 1, max: 3 }),
      baseMs: fc.constantFrom(1, 1_000),
      maxMs: fc.constantFrom(undefined, null, 1, 1_500, 60_000),
      maxRunning: fc.constantFrom(1, 3, 12, 100),
      rateLimit: fc.oneof(
        fc.constantFrom(undefined, null),
        fc.record({ max: fc.constantFrom(1, 5), perMs: fc.constantFrom(45, 1_000, 60_000) }),
      ),
      keepJobs: fc.constantFrom(0, 2, 1_000),
      keepBytes: fc.constantFrom(5, 100, 1_000),
      keepMs: fc.constantFrom(1, 60_000, 100_000),
      timeoutMs: fc.constant(undefined),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      type: of("configure-queue"),
      queue,
      maxWaiting: fc.constantFrom(undefined, null, null, 6),
      maxDeadLetters: fc.constantFrom(undefined, null, 1, 1, 2),
      maxTotalDeadLetters: fc.constantFrom(undefined, null, 3),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      type: of("subscribe"),
      topic: of("t"),
      queue,
      isSubscribed: fc.boolean(),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      type: of("grant-lease"),
      ttlMs: fc.constantFrom(2_000, 10_000, 100_000),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: of("end-lease"), at }) },
  // All processes die, and two new ones have a worker for each queue.
  { weight: 4, arbitrary: fc.record({ type: of("restart") }) },
  {
    weight: 6,
    arbitrary: fc.record({
      type: of("pass"),
      ms: fc.constantFrom(1, 50, 99, 500, 1_000, 3_000, 61_000),
    }),
  },
);
const history = fc.array(action, { maxLength: 60, size: "max" });
type Action = typeof action | typeof children extends fc.Arbitrary<infer Each> ? Each : never;

/** A value of the store, and the properties that it must have. */
type Compared = readonly [actual: unknown, expected: object];

/** The store and the model. */
class Run {
  readonly actual: QueueStore;
  readonly model: StoreModel = new StoreModel();
  /** All workers so far. */
  readonly workers: WorkerId[] = [];
  #bursts = 0;
  /** Number of running jobs in each queue after the last command. */
  readonly #running = new Map<string, number>();

  constructor(bounds: Partial<typeof STORE_BOUNDS> = {}) {
    this.model.bounds = { ...STORE_BOUNDS, ...bounds };
    this.actual = new QueueStore(undefined, this.model.bounds);
  }

  /** Registers three workers with this concurrency. */
  async start(concurrency: 1 | 3 | 20): Promise<void> {
    await this.#apply({ type: "format", version: 2 });
    await this.#apply({ type: "put", key: "text", value: "" });
    for (let lease = 0; lease < 3; lease += 1) {
      await this.step({ type: "grant-lease", ttlMs: 10_000 });
      await this.step({ type: "work", at: 3, queue: "q", concurrency });
    }
  }

  /** Executes a step on both. Returns what must be equal. */
  async step(step: Action): Promise<readonly Compared[]> {
    if (step.type === "restart") return this.#restart();
    if (step.type === "pass") this.actual.store.time += step.ms;
    return [await this.#apply(this.#commandOf(step)), ...(await this.#compareState())];
  }

  async #restart(): Promise<readonly Compared[]> {
    for (const { id: lease } of this.model.locks.leases.slice())
      await this.#apply({ type: "end-lease", lease });
    for (const [position, name] of ["q", "r", "r", "q"].entries()) {
      if (position % 2 === 0)
        await this.#apply(this.#commandOf({ type: "grant-lease", ttlMs: 100_000 }));
      await this.#apply(this.#work({ type: "work", at: 3, queue: name, concurrency: 3 }));
    }
    return this.step({ type: "pass", ms: 3_000 });
  }

  async #apply(command: StoreCommand): Promise<Compared> {
    const { store } = this.actual;
    const expected = this.model.apply(command, {
      index: store.index + 1,
      time: store.time,
    });
    return [await store.apply(command), expected];
  }

  #commandOf(step: Exclude<Action, { type: "restart" }>): StoreCommand {
    switch (step.type) {
      case "burst":
        return { type: "transaction", when: [], then: this.#burst(step), else: [] };
      case "transaction":
        return { type: "transaction", when: [], then: step.operations, else: [] };
      case "work":
        return this.#work(step);
      case "attendance":
        return {
          type: step.type,
          workers: [{ ...this.#workerAt(step.at), awayAfter: step.awayAfter }],
        };
      case "leave":
        return { type: "leave", ...this.#workerAt(step.at) };
      case "finish":
        return this.#finish(step);
      case "record": {
        const worker = this.#workerAt(step.at);
        const claims = this.model.jobs.worker(worker)?.claims ?? 1;
        const claim = Math.max(1, claims - step.back);
        return { type: "finish", ...worker, ends: [recordOf(claim)] };
      }
      case "children":
        return this.#children(step);
      case "grant-lease":
        return { ...step, host: "host", process: 1 };
      case "end-lease":
        return { type: "end-lease", lease: this.model.locks.leases.at(-1 - step.at)?.id ?? 1 };
      case "pass":
        return { type: "tick" };
      default:
        return step;
    }
  }

  #burst({ queue: name, count }: Extract<Action, { type: "burst" }>): readonly JobOperation[] {
    this.#bursts += 1;
    return Array.from({ length: count }, (_, job) => {
      const priority = PRIORITIES[(job + count) % 3];
      const key = job % 4 === 0 ? "k" : undefined;
      return {
        type: "enqueue",
        queue: name,
        id: `${this.#bursts}/${job}`,
        data: "3",
        priority,
        key,
        group: [undefined, "g", "h", "i", "g"][(job * count) % 5],
      };
    });
  }

  #work(step: Extract<Action, { type: "work" }>): StoreCommand {
    const known = this.workers.at(-1 - step.at);
    const lease = this.model.locks.leases.at(-1)?.id ?? 1;
    const isNew = step.at === 3 || known === undefined;
    const worker = isNew ? { lease, request: this.workers.length + 1 } : known;
    if (isNew) this.workers.push(worker);
    return { type: "work", ...worker, queue: step.queue, concurrency: step.concurrency };
  }

  #finish(step: Extract<Action, { type: "finish" }>): StoreCommand {
    const worker = this.#workerAt(step.at);
    const { jobs } = this.model;
    const claimed = jobs.jobsOf(jobs.worker(worker));
    const ends = step.ends.map(([position, what]): JobEnd => {
      return { claim: claimed[position]?.claim ?? position + 1, ...what };
    });
    return { type: "finish", ...worker, ends };
  }

  /** Lets a running job add and cancel children. */
  #children(step: Extract<Action, { type: "children" }>): StoreCommand {
    const running = this.model.jobs.jobs.filter(({ state }) => state === "running");
    const {
      worker = this.#workerAt(0),
      claim = 1,
      journal,
    } = running[step.at % running.length] ?? {};
    const entries = step.entries.map(([type, job]) => {
      const child = { queue: job.queue, id: job.id };
      return {
        kind: "child",
        name: job.id,
        type,
        child,
        ...(type !== "cancelling" && { job }),
      } as const;
    });
    const trace = `00-${"a".repeat(32)}-${"b".repeat(16)}-01 ${step.at} `;
    const ends = [{ ...recordOf(claim), after: headOf(journal).recorded, entries, trace }];
    return { type: "finish", lease: worker.lease, request: worker.request, ends };
  }

  #workerAt(position: number): WorkerId {
    return this.workers.at(-1 - position) ?? { lease: 1, request: 1 };
  }

  /** Checks the jobs of the store without the model. */
  #limitsOf(name: string, jobs: readonly JobStatus[], maxRunning: number = Infinity): Compared {
    const running = jobs.filter(({ state }) => state === "running");
    const keys = running.flatMap(({ key }) => key ?? []);
    const before = this.#running.get(name) ?? 0;
    this.#running.set(name, running.length);
    // A lower limit ends no job.
    const isWithinLimit = running.length <= Math.max(before, maxRunning);
    return [
      { keys: new Set(keys).size, isWithinLimit },
      { keys: keys.length, isWithinLimit: true },
    ];
  }

  async #compareState(): Promise<readonly Compared[]> {
    const { actual } = this;
    const model = this.model.jobs;
    const compared: Compared[] = [];
    for (const name of ["q", "r"]) {
      const jobs = model.jobs.filter((job) => job.queue === name && job.state !== "dead");
      const byId = jobs.toSorted((left, right) => (left.id < right.id ? -1 : 1)).map(statusOf);
      const found = await actual.jobs(name);
      const letters = model.letters(name);
      compared.push([found, byId], [await actual.dead(name), letters.map(letterOf)]);
      for (const { id: each, journal } of [...jobs, ...letters].filter((job) => job.journal)) {
        const { job } = await actual.query({ type: "job", queue: name, id: each });
        const page = { type: "journal", id: job?.journal?.id ?? 0, after: 0, wait: false } as const;
        const { entries } = await actual.query(page);
        compared.push([job?.journal, headOf(journal)]);
        compared.push([entries.map(textOf), journal?.entries.map(textOf) ?? []]);
      }
      const done = model.finished.jobs.filter((job) => job.queue === name && job.state === "done");
      const kept = await actual.query({ type: "jobs", queue: name, state: "done", limit: 1_000 });
      const shown = kept.jobs.map(({ failures, ...job }) => {
        const reasons = failures?.map((each) => each.reason);
        const failed = reasons && { reasons, stack: undefined };
        return { ...job, queue: name, failed, history: null };
      });
      compared.push([shown, done.toReversed().map((job) => ({ ...job, history: null }))]);
      for (const { id: each, history: journal } of done.slice(-3)) {
        const last = model.finished.jobs.findLast((job) => job.queue === name && job.id === each);
        if (last?.history !== journal || model.jobs.some((job) => job.id === each)) continue;
        const { job } = await actual.query({ type: "job", queue: name, id: each });
        compared.push([
          { length: job?.journal?.length ?? 0 },
          { length: journal?.entries.length ?? 0 },
        ]);
      }
      const known = model.queues.find((each) => each.name === name);
      if (known === undefined) continue;
      const { finished, undone, settings } = known;
      const count = (state: string): number => byId.filter((each) => each.state === state).length;
      const counts = {
        waiting: count("waiting"),
        delayed: count("delayed"),
        running: count("running"),
        parked: count("parked"),
        dead: letters.length,
        stoppedGroups: known.stopped.length,
        finished,
        undone,
      };
      compared.push([await actual.status(name), counts]);
      compared.push(this.#limitsOf(name, found, settings.maxRunning));
    }
    for (const worker of this.workers) {
      const hasLease = this.model.locks.leases.some((lease) => lease.id === worker.lease);
      const expected = model.worker(worker) && (hasLease ? model.jobsOf(model.worker(worker)) : []);
      compared.push([{ jobs: await actual.claimed(worker) }, { jobs: expected?.map(claimedOf) }]);
    }
    return compared;
  }
}

function textOf(entry: JournalEntry): string {
  const outcome = entry.kind === "signal" ? [] : [entry.type, entry.error?.message];
  return [entry.kind, entry.name, entry.value, ...outcome].join();
}

function letterOf({ id: name, data: text, reason: why, attempt, isUndoing }: NaiveJob) {
  return { id: name, data: text, reason: why, attempt, isUndoing };
}

function claimedOf({ claim, id: name, key, attempt, isUndoing, trace, ...job }: NaiveJob) {
  return { claim, id: name, data: job.data, key, attempt, isUndoing, ...(trace && { trace }) };
}

function statusOf({ id: name, state, since, key, priority, attempt }: NaiveJob) {
  const isWaiting = state === "ready" || state === "blocked";
  return { id: name, state: isWaiting ? "waiting" : state, time: since, key, priority, attempt };
}

test("queues have the same jobs, claims and dead letters as arrays that are searched", async () => {
  await fc.assert(
    fc.property(
      fc.constantFrom<1 | 3 | 20>(1, 3, 20),
      history,
      fc.constantFrom({ duePerTick: 1, smallLease: 0 }, { duePerTick: 3, startsPerStep: 2 }, {}),
      async (concurrency, actions, bounds) => {
        const run = new Run(bounds);
        await run.start(concurrency);
        for (const each of actions)
          for (const [actual, expected] of await run.step(each))
            expect(actual).toMatchObject(expected);
      },
    ),
    { numRuns: 75 },
  );
});

test("queues with suspects and a rate limit start the same jobs as those arrays", async () => {
  const limits = { max: fc.constantFrom(1, 2), perMs: fc.constantFrom(45, 1_000, 30_000, 60_000) };
  const later = action.filter(({ type }) => /^(pass|finish|burst|pause-queue)$/.test(type));
  await fc.assert(
    fc.property(
      fc.record(limits),
      fc.array(later, { maxLength: 30, size: "max" }),
      async (rateLimit, actions) => {
        const run = new Run();
        const [burst, restart] = [{ type: "burst", count: 5 }, { type: "restart" }] as const;
        const settings = { ...DEFAULT_SETTINGS, type: "configure-queue", queue: "q", rateLimit };
        const start = [{ ...burst, queue: "q" }, restart, restart];
        const wait = [{ ...burst, queue: "r" }, restart, settings, { ...burst, queue: "q" }];
        for (const each of [...start, ...wait, ...actions] as Action[])
          for (const [actual, expected] of await run.step(each))
            expect(actual).toMatchObject(expected);
      },
    ),
    { numRuns: 25 },
  );
});

test("queues with many parked jobs start the same jobs as those arrays", async () => {
  const ends = fc.array(fc.tuple(fc.nat(1), parked), { minLength: 1, maxLength: 2 });
  const parking = fc.record({ type: of("finish"), at: fc.nat(2), ends });
  const events = action.filter(({ type }) =>
    /^(work|leave|redrive|cancel-job|reschedule)$/.test(type),
  );
  await fc.assert(
    fc.property(
      fc.array(fc.oneof(parking, parking, events, action), { maxLength: 60, size: "max" }),
      async (actions) => {
        const run = new Run();
        await run.start(1);
        const jobs = ["a", "b", "c", "d", "e"].map((each) => ({
          type: "enqueue",
          queue: "q",
          id: each,
          data: "1",
        }));
        for (const each of [...jobs, ...actions] as Action[])
          for (const [actual, expected] of await run.step(each))
            expect(actual).toMatchObject(expected);
      },
    ),
    { numRuns: 50 },
  );
});

test("a second take-over in a term wakes no job that an invalid row has parked, also in those arrays", async () => {
  const run = new Run();
  const parkedByRow = { type: "parked", reason: "x", isMismatch: false, isInvalidRow: true };
  const stateAfter = async (...actions: readonly object[]) => {
    for (const each of [...actions, { type: "pass", ms: 100 }] as Action[])
      for (const [actual, expected] of await run.step(each)) expect(actual).toMatchObject(expected);
    return (await run.actual.jobs("q"))[0]?.state;
  };
  await run.start(1);
  await stateAfter({ type: "take-over", term: 2 });
  await stateAfter({ type: "enqueue", queue: "q", id: "a", data: "1" });
  expect(await stateAfter({ type: "finish", at: 2, ends: [[0, parkedByRow]] })).toBe("parked");

  expect(await stateAfter({ type: "take-over", term: 2, schemas: [] })).toBe("parked");
  expect(await stateAfter({ type: "take-over", term: 3 })).toBe("running");
});

test("parents and their children have the same states and journals as those arrays", async () => {
  const others = action.filter(({ type }) => !/^(burst|work|leave|attendance|clock)$/.test(type));
  const family = fc.oneof(children, others, others, others);
  await fc.assert(
    fc.property(
      fc.constantFrom(1, 2, 6),
      fc.array(family, { maxLength: 60, size: "max" }),
      async (maxWaiting, actions) => {
        const run = new Run();
        await run.start(1);
        const settings = { type: "configure-queue", queue: "q", maxWaiting };
        for (const each of [settings, ...actions] as Action[])
          for (const [actual, expected] of await run.step(each))
            expect(actual).toMatchObject(expected);
      },
    ),
    { numRuns: 100 },
  );
});
