/** `simulate` finds the bugs of a service that need a death, a pause or a race, and tells them in the user's terms. */

import assert from "node:assert/strict";
import nodeCrypto, { randomBytes, randomFillSync, randomInt, randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { Fates } from "../../../sim/user-code/service/fates.ts";
import { simulate, SimulationError } from "../../../sim/user-code/index.ts";
import type { SimulateStoreOptions } from "../../../sim/user-code/index.ts";
import { generate } from "../../../sim/simulator/profiles/generate.ts";
import { defineModule, table } from "../../../src/index.ts";
import { RaftError } from "../../../src/raft/errors.ts";

const SHORT = { members: 1, durationMs: 1000, callsPerSecond: 30, shrinkRuns: 0 };
const ONCE = { ...SHORT, durationMs: 200, runs: 1, profile: "calm" } as const;

async function violationOf<Model>(options: SimulateStoreOptions<Model>): Promise<SimulationError> {
  const found: unknown = await simulate({ ...SHORT, ...options }).catch((error: unknown) => error);
  if (found instanceof SimulationError) return found;
  throw new Error(`expected a violation, got ${JSON.stringify(found)}`);
}

/** The handler loses money if its process dies at the await with the number `fatal`. */
function transfers(fatal: number, awaits: number): SimulateStoreOptions<Set<string>> {
  return {
    model: () => new Set(),
    jobs: {
      async transfer({ id }, _, { model: inTransit }) {
        if (inTransit.has(id)) return;
        for (let step = 1; step <= awaits; step += 1) {
          if (step === fatal) inTransit.add(id);
          await Promise.resolve();
          inTransit.delete(id);
        }
      },
    },
    workload: ({ db }) => db.queue("transfer").enqueue({ cents: 5 }),
    atEnd: ({ model }) => assert.ok(model.size === 0, "money is lost"),
  };
}

// The last search begins at a seed that finds the bug. A test below checks that the default seeds reach each await.
test.each([
  [1, 4, 1],
  [4, 4, 1],
  [23, 24, 14],
])("a handler that loses money at await %i of %i is found", async (fatal, awaits, seed) => {
  const { message } = await violationOf({ ...transfers(fatal, awaits), seed });
  expect(message).toContain("money is lost");
});

test("the story of lost money has one death, and names its job, its await and its line", async () => {
  const { story } = await violationOf({ ...transfers(7, 8), shrinkRuns: 20 });

  expect(story).toMatch(/^A run with 1 member, .* and 1 fault:\n/);
  expect(story).toMatch(
    / ! worker \d+, transfer job \d+ +the process dies at await 7 \(service\.slow\.test\.ts:\d+\)\n/,
  );
  expect(story).toContain("db.queue('transfer').enqueue({ cents: 5 }) returns { id: '");
  expect(story).toMatch(/\nLook at transfer job \d+ with { cents: 5 }: the run passes if no/);
});

test("the default runs choose each of 30 points of a handler for a death", () => {
  const points = new Set<number>();
  for (let seed = 1; seed <= 20; seed += 1) {
    const fates = new Fates(
      generate(seed, { durationMs: 3000, operationsPerSecond: 10 }),
      undefined,
    );
    for (let nth = 1; nth <= 30; nth += 1) {
      const id = { queue: "mail", nth, run: 1 };
      const fateAt = fates.of(id, () => false);
      for (let point = 1; point <= 30; point += 1) {
        const fate = fateAt(point, point === 30);
        if (fate !== undefined && fate.pauseMs === undefined) points.add(fate.point);
      }
      fates.onEnd(id, 30);
    }
  }

  expect(points.size).toBe(30);
});

test("deaths and pauses alone make no dead letter, even if a job is retried at once", async () => {
  const { unknown } = await simulate({
    ...SHORT,
    durationMs: 8000,
    callsPerSecond: 4,
    runs: 2,
    jobs: { mail: (_, __, { sleep }) => sleep(300) },
    async workload({ db }) {
      await db.queue("mail").configure({ backoff: { baseMs: 1 } });
      await db.queue("mail").enqueue(1);
    },
    atEnd: ({ deadLetters }) => assert.deepEqual(deadLetters, []),
  });

  expect(unknown).toBeGreaterThan(10);
});

/** A resource that ignores calls with an old token. */
class Storage {
  value = 0;
  writes = 0;
  #token = 0;

  async read(token: number): Promise<number> {
    this.#token = Math.max(this.#token, token);
    return this.value;
  }

  async write(value: number, token: number): Promise<void> {
    if (token < this.#token) return;
    this.value = value;
    this.writes += 1;
  }
}

function underLock(usesToken: boolean): SimulateStoreOptions<Storage> {
  return {
    model: () => new Storage(),
    workload: ({ db, model }) =>
      db.lock("file").run(async (lock) => {
        const token = usesToken ? lock.token : 0;
        await model.write((await model.read(token)) + 1, token);
      }),
    atEnd: ({ model }) => assert.ok(model.value === model.writes, "an update is lost"),
  };
}

test("a lock that is used without its token is found by a pause, and the same seed passes with the token", async () => {
  const { story, seed } = await violationOf({ ...underLock(false), shrinkRuns: 20 });

  const steps = [
    "gets the lock 'file' with the token",
    "the process is paused for",
    "gets the lock 'file' with the token",
    "the process continues",
    "has lost the lock 'file'",
    "an update is lost",
  ];
  expect(story).toMatch(new RegExp(steps.join("[^]*")));
  await simulate({ ...SHORT, ...underLock(true), seed });
});

function counting(
  increment: SimulateStoreOptions<{ done: number }>["workload"],
): SimulateStoreOptions<{ done: number }> {
  return {
    ...ONCE,
    callsPerSecond: 50,
    model: () => ({ done: 0 }),
    async workload(process) {
      await increment(process);
      process.model.done += 1;
    },
    atEnd: ({ keys, model }) => assert.ok(keys.get("n") === model.done, "an increment is lost"),
  };
}

test("a get and a put that race are found, and the story counts and shows their calls", async () => {
  let [requests, calls] = [0, 0];
  const options = counting(async ({ db }) => {
    [requests, calls] = [requests + 1, calls + 2];
    await db.put("n", Number((await db.get("n")).value ?? 0) + 1);
  });

  const { story } = await violationOf(options);

  // The run is repeated for the story.
  const title = `A run with 1 member, ${requests / 2} requests, ${calls / 2} calls and 0 faults:`;
  expect(story.split("\n")[0]).toBe(title);
  expect(story).toMatch(/client \d+, request \d+ +db\.get\('n'\) returns { value: \d+ }\n/);
  expect(story).toMatch(/db\.put\('n', \d+\) returns { status: 'ok' }\n/);
});

test("a correct service that only has keys passes, and one that never calls db is refused", async () => {
  const options = counting(({ db }) =>
    db.transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1)),
  );

  expect((await simulate(options)).answered).toBeGreaterThan(10);
  expect((await violationOf({ ...ONCE, workload: () => undefined })).property).toBe("effect");
});

test("a service that keeps renewing its leases passes, although its members are rarely at rest", async () => {
  const { answered } = await simulate({
    ...ONCE,
    members: 3,
    durationMs: 1000,
    callsPerSecond: 100,
    seed: 2,
    workload: ({ db }) => db.grantLease({ ttlMs: 2000 }),
  });

  expect(answered).toBeGreaterThan(50);
});

/** The first request of each run throws an error with this cause. */
function wrapping(cause: unknown): SimulateStoreOptions<{ calls: number }> {
  return {
    ...ONCE,
    model: () => ({ calls: 0 }),
    async workload({ db, model }) {
      await db.put("order", 1);
      if (model.calls++ === 0) throw new Error("the checkout has failed", { cause });
    },
  };
}

test("an error of the workload is excused only if its cause is a fault", async () => {
  const circle = new Error("it causes itself");
  circle.cause = circle;

  await simulate(wrapping(new RaftError("RAFT_TIMEOUT", "no answer")));

  for (const cause of [circle, new RaftError("RAFT_TOO_LARGE", "too large")])
    expect((await violationOf(wrapping(cause))).property).toBe("workload");
});

test("code can set the constructor of its own kind of promise during a run", async () => {
  const prototype = Object.create(Promise.prototype) as object;

  await simulate({
    ...ONCE,
    workload: ({ db }) => db.put("name", (prototype.constructor = Map).name),
  });

  expect([prototype.constructor, Promise.prototype.constructor]).toEqual([Map, Promise]);
});

function randomValues(): string[] {
  return [
    crypto.randomUUID(),
    nodeCrypto.randomUUID(),
    randomUUID(),
    randomBytes(8).toString("hex"),
    randomFillSync(Buffer.alloc(10), 1, 8).toString("hex"),
    String(randomInt(2 ** 40, 2 ** 47)),
    crypto.getRandomValues(new Uint32Array(2)).join(),
    nodeCrypto.getRandomValues(new Uint32Array(2)).join(),
    String(Math.random()),
  ];
}

test("the random functions of crypto depend only on the seed in commands, handlers and the workload", async () => {
  const real = [randomUUID, nodeCrypto.randomBytes, Date];
  const shop = defineModule("shop", {
    tables: { ids: table<string[]>() },
    commands: { add: ({ ids }) => ids.set(randomUUID(), randomValues()) },
  });
  const ends: string[][][] = [];

  await simulate({
    ...ONCE,
    runs: 2,
    modules: [shop],
    jobs: { mail: (_, tx) => tx.put(randomUUID(), randomValues()) },
    async workload({ db }) {
      await db.put(randomUUID(), randomValues());
      await db.use(shop).add();
      await db.queue("mail").enqueue(new Date());
    },
    atEnd: ({ keys }) => ends.push([...keys.values()] as string[][]),
  });

  // The first seed runs twice.
  const [first = [], again, second = []] = ends;
  const all = [...first, ...second].flat();
  expect(again).toEqual(first);
  expect(new Set(all).size).toBe(all.length);
  expect(all[0]).toMatch(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  expect(all[4]).toMatch(/^00[\da-f]{16}00$/);
  expect([randomUUID, nodeCrypto.randomBytes, Date]).toEqual(real);
});

test("the first date of a call is simulated, also after the faults", async () => {
  const years = new Set<number>();

  await simulate({
    ...ONCE,
    workload: ({ db }) => db.put("year", years.add(new Date().getUTCFullYear()).size),
  });

  expect([...years]).toEqual([2030]);
});

test("a counter that outlives a run is named by the first call or the first key that differs", async () => {
  let count = 0;
  const shop = defineModule("shop", {
    tables: { ids: table<number>() },
    commands: { add: ({ ids }) => ids.set("last", (count += 1)) },
  });

  const call = await violationOf({ ...ONCE, workload: ({ db }) => db.put("id", (count += 1)) });
  const key = await violationOf({
    ...ONCE,
    modules: [shop],
    workload: ({ db }) => db.use(shop).add(),
  });

  expect(call.message).toMatch(
    /^determinism: .* first here:\n {2}run 1: .* request 1: calls db\.put\('id', 1\)\n {2}run 2: .* calls db\.put\('id', \d+\)\n/,
  );
  expect(key.message).toMatch(/run 1: .* the key 'shop\/ids\/last' gets the value \d+\n/);
});
