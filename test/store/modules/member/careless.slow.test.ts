/** Careless code in a module must harm neither the member nor other calls. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table, type ModuleClient } from "../../../../src/index.ts";
import { temporaryFolder } from "../../../tools/cli/support.ts";
import { World } from "../../support/world.ts";
import { Lines, start as embedded } from "../../embed/members.ts";

let world: World;
let usedCpuMs = 0;
let blocks: { readonly from: number; readonly to: number }[] = [];

function block(): void {
  const { clock } = world.cluster;
  const from = clock.now();
  clock.leap(100);
  blocks.push({ from, to: clock.now() });
}

/** Returns the times between the blocks. */
function pauses(): number[] {
  return blocks.slice(1).map(({ from }, at) => from - (blocks[at]?.to ?? 0));
}

function wait(ms: number): Promise<void> {
  return new Promise((resolve) => world.cluster.clock.setTimer(ms, resolve));
}

/** Calls `read` at each depth from the end of the stack upwards, until it has enough room. */
function atEndOfStack<Value>(read: () => Value): Value {
  try {
    return atEndOfStack(read);
  } catch {
    return read();
  }
}

const careless = defineModule("careless", {
  tables: { counts: table<number>() },
  commands: {
    slowCommand: block,
    run(_, cpuMs: number) {
      usedCpuMs += cpuMs;
      world.cluster.clock.leap(160);
    },
    fastCommand: () => blocks.length,
    deepCommand: ({ counts }) => atEndOfStack(() => counts.has("n")),
  },
  queries: {
    slowQuery: block,
    async slowAfterRange({ counts }) {
      await counts.range();
      block();
    },
    async slowAfterPromise() {
      await Promise.resolve();
      block();
    },
    slowAfterTimer: () => wait(5).then(block),
    async slowInParts() {
      for (let left = 3; left > 0; left -= 1) await wait(5).then(block);
    },
    waiting: (_, ms: number) => wait(ms),
    fastQuery: () => blocks.length,
    async manyRanges({ counts }) {
      for (let left = 20; left > 0; left -= 1) await counts.range();
      return blocks.length;
    },
    deepQuery: ({ counts }) => atEndOfStack(() => counts.has("n")),
    async twoRanges({ counts }, limit: number) {
      const [first, second] = [counts.range(), counts.range({ limit })];
      return [await first, await second];
    },
    never: () => new Promise<never>(() => undefined),
    async poll({ counts }) {
      while (!(await Promise.resolve(counts.has("n")))) world.cluster.clock.leap(0.01);
    },
  },
});

async function start(commandTimeoutMs = 150): Promise<ModuleClient<typeof careless>> {
  blocks = [];
  world = await World.start({}, () => ({ modules: [careless], commandTimeoutMs }));
  onTestFinished(async () => {
    await world.stop();
  });
  const client = world.client((await world.cluster.leader()).id);
  await done(client.put("careless/counts/other", 1));
  return client.use(careless);
}

function done<Value>(promise: Promise<Value>): Promise<Value> {
  return world.cluster.clock.settle(promise).then(() => promise);
}

test("the member gets time of its own between slow commands and queries", async () => {
  const { slowCommand, slowQuery } = await start();

  await done(Promise.all([1, 2, 3].flatMap(() => [slowCommand(), slowQuery()])));

  expect(pauses()).toHaveLength(5);
  expect(Math.min(...pauses())).toBeGreaterThanOrEqual(10);
});

test.each([
  ["fastCommand", "slowQuery"],
  ["fastCommand", "slowAfterRange"],
  ["fastCommand", "slowAfterPromise"],
  ["fastQuery", "slowCommand"],
  ["fastQuery", "slowAfterTimer"],
] as const)("a %s does not wait for every %s", async (fast, slow) => {
  const module = await start();
  await done(module.fastCommand());
  const slowCalls = Promise.all(Array.from({ length: 10 }, () => module[slow]()));
  await world.cluster.clock.until(() => blocks.length > 0);

  const blocksBefore = await done(module[fast]());

  expect(blocksBefore).toBeLessThanOrEqual(2);
  await done(slowCalls);
});

test("the member gets time of its own between the first calls of a query that is slow after a timer", async () => {
  const { slowAfterTimer } = await start();

  await done(Promise.all(Array.from({ length: 5 }, () => slowAfterTimer())));

  expect(pauses()).toHaveLength(4);
  expect(Math.min(...pauses())).toBeGreaterThanOrEqual(10);
});

test("the member gets time of its own between different queries that were slow after an await", async () => {
  const { slowAfterPromise, slowAfterTimer, slowInParts } = await start();
  const all = [slowAfterPromise, slowAfterTimer, slowInParts];
  for (const query of all) await done(query());
  blocks = [];

  await done(Promise.all([...all, ...all].map((query) => query())));

  expect(pauses()).toHaveLength(9);
  expect(Math.min(...pauses())).toBeGreaterThanOrEqual(5);
});

test.each([50, 2000])("queries that only wait for %i ms soon run at the same time", async (ms) => {
  const { waiting } = await start();
  const startedAt = world.cluster.clock.now();

  await done(Promise.all(Array.from({ length: 30 }, () => waiting(ms))));

  expect(world.cluster.clock.now() - startedAt).toBeLessThan(8 * ms);
});

/** Returns the time in milliseconds that the calls take together. */
async function timeOf(count: number, call: () => Promise<unknown>): Promise<number> {
  const startedAt = world.cluster.clock.now();
  await done(Promise.all(Array.from({ length: count }, () => call())));
  return world.cluster.clock.now() - startedAt;
}

/** Repeats calls until the test ends. */
function repeat(callers: number, call: () => Promise<unknown>): void {
  const loop = (): void => void call().then(loop, () => undefined);
  for (let left = callers; left > 0; left -= 1) loop();
}

test("calls that wait for seconds do not hold up a further call of their query", async () => {
  const { waiting } = await start();
  repeat(50, () => waiting(4000));

  expect(await timeOf(1, () => waiting(1))).toBeLessThan(1500);
});

test.each(["slowAfterPromise", "slowAfterTimer", "slowAfterRange"] as const)(
  "an async query that only runs next to %s is not starved",
  async (slow) => {
    const module = await start();
    repeat(5, () => module[slow]());

    expect(await timeOf(50, () => module.waiting(10))).toBeLessThan(1000);
  },
);

test("a query that blocks the member is not starved by other async queries", async () => {
  const { waiting, slowAfterTimer } = await start();
  repeat(5, () => waiting(10));

  expect(await timeOf(5, () => slowAfterTimer())).toBeLessThan(2000);
});

test("calls that wait for seconds run together again after a stall of another cause", async () => {
  const { waiting } = await start();
  await done(Promise.all([waiting(4000), wait(1000).then(block)]));

  repeat(50, () => waiting(4000));

  expect(await timeOf(1, () => waiting(1))).toBeLessThan(1500);
});

test("queries go on after a stall even if the time limit is too short for a rest", async () => {
  const { slowAfterPromise } = await start(10);

  expect(await timeOf(3, () => slowAfterPromise())).toBeLessThan(1000);
});

test("a fast query does not wait for a slow command after each range", async () => {
  const { slowCommand, manyRanges } = await start();
  const slowCalls = Promise.all(Array.from({ length: 10 }, () => slowCommand()));
  await world.cluster.clock.until(() => blocks.length > 0);

  const blocksBefore = await done(manyRanges());

  await done(slowCalls);
  expect(blocksBefore).toBeLessThanOrEqual(3);
});

test("queries that wait for their turn are dropped when their client has gone", async () => {
  const { slowQuery } = await start();
  const { clock } = world.cluster;
  const gone = world.client((await world.cluster.leader()).id);
  const calls = Promise.allSettled(
    Array.from({ length: 50 }, () => gone.use(careless).slowQuery()),
  );
  while (blocks.length === 0) await clock.advance(1);

  await done(Promise.all([gone.close(), calls]));
  await done(slowQuery());

  expect(blocks.length).toBeLessThan(5);
});

test("a query that never ends leaves no timer when its member stops", async () => {
  const { never } = await start();
  never().catch(() => undefined);
  await world.cluster.clock.advance(100);

  await world.cluster.stop();

  expect(await world.stop()).toBe(0);
});

test("an async query that reads in a loop is interrupted at the time limit", async () => {
  const { poll } = await start();
  const before = world.cluster.clock.now();

  const error = await done(poll().catch(String));

  expect(error).toContain("careless.poll was interrupted after 150 ms");
  expect(world.cluster.clock.now() - before).toBeLessThan(250);
});

test("a command is only blamed for time in which the process has run", async () => {
  const { run } = await start();
  const usage = vi.spyOn(process, "cpuUsage");
  usage.mockImplementation(() => ({ user: 1000 * usedCpuMs, system: 0 }));
  onTestFinished(() => usage.mockRestore());

  const paused = await done(run(1).catch(String));
  const logOfPause = world.cluster.log.join();
  const slow = await done(run(160).catch(String));

  expect(paused).toContain("interrupted after 150 ms, but the process hardly ran");
  expect(logOfPause).not.toContain("has blocked");
  expect(slow).toContain("make it faster");
  expect(world.cluster.log.join()).toContain("careless.run has blocked this member");
});

test("a stack overflow within a read is no failure of the tables", async () => {
  const { deepCommand, deepQuery } = await start();

  const results = await done(Promise.allSettled([deepCommand(), deepQuery()]));

  expect(results).toMatchObject([{ value: false }, { value: false }]);
});

test("a range that fails before the query awaits it is no unhandled rejection", async () => {
  const { twoRanges } = await start();
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on("unhandledRejection", note);
  onTestFinished(() => void process.off("unhandledRejection", note));

  expect(await done(twoRanges(-1).catch(String))).toContain("limit");

  expect(unhandled).toEqual([]);
});

test("a promise that a command leaves behind does not end the thread", async () => {
  const folder = await temporaryFolder();
  const file = join(folder, "modules.mjs");
  const source = `export const stray = {
    [Symbol.for("quorate.module")]: true, name: "stray", tables: {}, queries: {},
    commands: { run() { Promise.reject(new Error("nobody waits")); } },
  };`;
  writeFileSync(file, source);
  const logger = new Lines();
  const modules = pathToFileURL(file);
  const db = await embedded({ data: join(folder, "data"), thread: true, modules, logger });
  const stray = defineModule("stray", { commands: { run: () => undefined } });

  const call = db.use(stray).run();
  call.catch(() => undefined);
  await logger.shows(/nobody waits/);

  expect(logger.text).not.toContain("crashed");
  await call;
});
