/** Tests the queries that run in the caller's thread, with real threads, sockets and disks. */

import { once } from "node:events";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import v8 from "node:v8";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { connect, type Client, type EmbedOptions } from "../../../src/index.ts";
import { codeOf } from "../../../src/raft/errors.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { LevelHost } from "../../../src/tables/leveldb/level-host.ts";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { runWithTimeLimit } from "../../../src/store/modules/member/time-limit.ts";
import { ReadTimer } from "../../../src/store/modules/member/views.ts";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";
import { block, greed, library, libraryIn, limiter, tenant } from "./books.ts";
import { ask, Lines, nextThread, start, threeMembers } from "./members.ts";
import { collectGarbage } from "../../support/garbage.ts";
import { makeLeader } from "../../support/leadership.ts";

const mine = libraryIn("caller");
const OFTEN = { snapshot: { everyEntries: 10, keepEntries: 1 } };
const IN_THREAD = { thread: true, modules: new URL("books.ts", import.meta.url) };

/** The promise hooks that are installed now. */
const hooks = new Set<unknown>();

beforeAll(() => {
  const install = v8.promiseHooks.onSettled.bind(v8.promiseHooks);
  const spy = vi.spyOn(v8.promiseHooks, "onSettled").mockImplementation((hook) => {
    const remove = install(hook);
    hooks.add(hook);
    return () => (hooks.delete(hook), remove());
  });
  return () => spy.mockRestore();
});

async function open(options: EmbedOptions = {}) {
  const data = options.data ?? (await temporaryFolder());
  const db = await start({ modules: [library], timeoutMs: LONG_TIMEOUT_MS, data, ...options });
  await db.ready();
  return db;
}

/** Repeats a query until it has run in the caller's thread. */
async function inCaller<Answer extends { place: string }>(query: () => Promise<Answer>) {
  for (const end = performance.now() + LONG_TIMEOUT_MS; ;) {
    const answer = await query();
    if (answer.place === "caller" || performance.now() > end) return answer;
  }
}

/** Runs queries until the returned function is called, which resolves with the different sums that they have seen. */
function keepAsking(db: Client): () => Promise<readonly unknown[]> {
  const [seen, stop] = [new Set<unknown>(), new AbortController()];
  const loops = Array.from({ length: 4 }, async (_, n) => {
    const { sums, twice } = db.use(mine);
    while (!stop.signal.aborted) seen.add((await (n % 2 === 0 ? sums() : twice())).all);
  }).map((loop) => loop.catch((error: { code: string }) => seen.add(error.code)));
  return async () => {
    stop.abort();
    await Promise.all(loops);
    return [...seen];
  };
}

/** Collects the errors that would end a process without the listeners of the test runner. */
function fatalErrors(): readonly unknown[] {
  const [fatal, events]: [unknown[], NodeJS.EventEmitter] = [[], process];
  for (const event of ["unhandledRejection", "uncaughtException"]) {
    const listeners = events.listeners(event);
    events.removeAllListeners(event);
    onTestFinished(() => {
      events.removeAllListeners(event);
      for (const listener of listeners) events.on(event, listener as () => void);
    });
  }
  process.on("uncaughtException", (error) => fatal.push(error.message));
  return fatal;
}

test("each instance runs its own queries, which see one state with all acknowledged writes", async () => {
  const { optionsOf } = await threeMembers();
  const all = await Promise.all([1, 2, 3].map((n) => open({ ...optionsOf(n), ...OFTEN })));
  await all[0]?.use(mine).add(150);
  const stops = all.map(keepAsking);

  for (let round = 1; round <= 30; round += 1) {
    await all[round % 3]?.use(mine).lend(round);
    for (const db of all) expect(await db.use(mine).sums()).toMatchObject({ lent: round });
  }

  for (const stop of stops) expect(await stop()).toEqual([150]);
  for (const db of all)
    expect(await inCaller(db.use(mine).sums)).toEqual({ place: "caller", all: 150, lent: 30 });
});

test("a query has the same answers and errors as on a member", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const [db] = await Promise.all([open(optionsOf(1)), open(optionsOf(2)), open(optionsOf(3))]);
  const remote = connect(addressOf(1));
  onTestFinished(() => remote.close());
  await db.use(mine).add(1);
  await inCaller(db.use(mine).total);
  const shown = (client: Client, kind: string) =>
    client
      .use(mine, { timeoutMs: LONG_TIMEOUT_MS })
      .odd(kind)
      .then(inspect, (error: Error) => inspect([error.message, Object.entries(error)]));

  for (const kind of ["plain", "error", "bad key", "too long", "getter", "not plain"])
    expect(await shown(db, kind)).toBe(await shown(remote, kind));
});

test("the member counts the queries of the caller, and logs and counts an invalid row", async () => {
  const logger = new Lines();
  const db = await open({ logger });
  await db.put("library/books/bad", { shelf: "a" });
  let calls = 0;

  const count = await inCaller(() => ((calls += 1), db.use(mine).total()));

  expect(count).toEqual({ place: "caller", total: 1 });
  expect(await db.use(mine).one("bad")).toEqual({ place: "member", book: { shelf: "a" } });
  expect(logger.text).toContain("does not fit its schema at copies");
  const counted = new RegExp(`^quorate_\\w*calls\\w*{.*"total".*} ${calls}$`, "m");
  await expect.poll(() => ask(db, "/metrics")).toMatch(counted);
});

test("a query sees no row whose lifetime is over", async () => {
  const db = await open();
  await db.use(mine).add(1);

  for (let round = 0; round < 10; round += 1) {
    await db.use(mine).add(1, 30);
    // The loop holds the member, too, so that it cannot remove the row in time.
    for (const end = performance.now() + 40; performance.now() < end;);
    const answers = await Promise.all([db.use(mine).one("0"), db.use(mine).total()]);

    expect([answers[0].book, answers[1].total]).toEqual([undefined, 0]);
  }
});

test("an endless scan lets timers run, and ends with its signal and its time limit", async () => {
  const db = await open();
  await db.use(mine).add(1);
  await inCaller(db.use(mine).total);

  const late = db.use(mine, { timeoutMs: 300 }).forever();
  const aborted = db.use(mine, { signal: AbortSignal.timeout(100) }).forever();

  await Promise.all([
    expect(aborted).rejects.toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" }),
    expect(late).rejects.toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" }),
  ]);
});

test("a member runs a query that has exceeded its time in the caller", async () => {
  const db = await open({ commandTimeoutMs: 200 });
  await inCaller(db.use(mine).total);

  expect(await db.use(mine).stalled()).toEqual({ place: "member", isThere: false });
});

test("a query cannot catch the error of a time limit in the caller, and give another answer", async () => {
  const db = await open({ commandTimeoutMs: 200 });
  await db.use(mine).add(1);
  await inCaller(db.use(mine).total);

  expect(await db.use(mine).forgiving()).toEqual({ place: "member", isThere: true });
});

test("an error of a table does not end the service if the query has not awaited it", async () => {
  const db = await open({ commandTimeoutMs: 200 });
  await inCaller(db.use(mine).total);
  const fatal = fatalErrors();

  for (const kind of ["key", "limit", "cursor", "scan"])
    await expect.poll(() => db.use(mine).branches(kind).catch(codeOf)).toBe("RAFT_INVALID_COMMAND");
  expect(await db.use(mine).branches("late")).toBe("member");
  await setImmediate();

  expect(fatal).toEqual([]);
});

test("the error of a read stays hidden while a branch can throw it, and costs nothing afterwards", async () => {
  const db = await open();
  await inCaller(db.use(mine).total);
  // An earlier test may still need the hook.
  await expect.poll(() => (collectGarbage(), hooks.size)).toBe(0);
  const [fatal, gate] = [fatalErrors(), Promise.withResolvers<void>()];
  limiter.onTaken = () => gate.promise;
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
  onTestFinished(() => void vi.useRealTimers());

  await inCaller(db.use(mine).forgetful);
  vi.advanceTimersByTime(60_000);
  collectGarbage();
  await setImmediate();
  gate.resolve();
  await setImmediate();

  expect(fatal).toEqual([]);
  await expect.poll(() => (collectGarbage(), hooks.size)).toBe(0);
});

test("a branch can put the error of a read into its own words, whenever the garbage is collected", async () => {
  const db = await open();
  await inCaller(db.use(mine).total);
  const [fatal, gate] = [fatalErrors(), Promise.withResolvers<void>()];
  limiter.onTaken = () => gate.promise;
  // The branch must throw within the time limit of a query, and the collections can take longer on a slow host.
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
  onTestFinished(() => void vi.advanceTimersByTime(60_000).useRealTimers());

  await inCaller(db.use(mine).rewording);
  for (let round = 0; round < 3; round += 1) await setImmediate(collectGarbage());
  gate.resolve();
  await setImmediate();

  expect(fatal).toEqual([]);
});

test("a query whose result the caller drops reads a limited amount, and logs no bug there", async () => {
  const logger = new Lines();
  const db = await open({ logger, commandTimeoutMs: LONG_TIMEOUT_MS });
  await db.put("library/books/bad", { shelf: "a" });
  await db.put("library/books/large", { shelf: "a", copies: 1, text: "x".repeat(500_000) });
  await inCaller(db.use(mine).total);

  await expect.poll(async () => (await db.use(mine).greedy(), greed.rows)).toBeGreaterThan(0);
  await expect(db.use(mine).buggy()).rejects.toMatchObject({ name: "TypeError" });

  expect.soft(greed.rows).toBe(Math.floor(2 ** 24 / 500_000));
  expect(logger.text.match(/library.buggy has thrown/g)).toHaveLength(1);
});

test.each<[string, EmbedOptions, string]>([
  ["in the caller", IN_THREAD, "linearizable"],
  ["in the caller, with a read lease", IN_THREAD, "lease"],
  ["in the caller of a member without a thread", {}, "linearizable"],
  ["on a member without a thread", {}, "local"],
])("a query sees no caller's context %s", async (_, options, consistency) => {
  const db = await tenant.run("first", () => open(options));
  const queries = db.use(mine, { consistency: consistency as "local" });
  await queries.add(1);
  const [seen, places] = [new Set<string>(), new Set<string>()];
  const request = async (): Promise<void> => {
    const own = tenant.getStore();
    for (let round = 0; round < 200; round += 1) {
      const { place, tenants } = await (round % 2 ? queries.tenantNow() : queries.tenantLater());
      for (const each of tenants) seen.add(each);
      places.add(place);
    }
    expect(tenant.getStore()).toBe(own);
  };

  await Promise.all(Array.from({ length: 8 }, (_each, n) => tenant.run(`t${n}`, request)));

  expect([...seen]).toEqual([""]);
  expect(places).toContain(consistency === "local" ? "member" : "caller");
});

test.each(
  ["a flush", "its signal", "the end of the member"].flatMap((cause) => [
    ["limited", cause] as const,
    ["strict", cause] as const,
  ]),
)(
  "each read of the query %s settles if %s drops it, and the service goes on",
  async (name, cause) => {
    const db = await open(OFTEN);
    await db.use(mine).add(150);
    await inCaller(db.use(mine).total);
    const [fatal, stop] = [fatalErrors(), new AbortController()];
    // The listeners of many services end the process.
    process.on("unhandledRejection", (error) => process.emit("uncaughtException", error as Error));
    const onHandled = () =>
      process.emit("uncaughtException", new Error(`Node would warn after ${cause}`));
    process.on("rejectionHandled", onHandled);
    onTestFinished(() => void process.off("rejectionHandled", onHandled));
    const emit: unknown = Reflect.get(process, "emit");
    let hasRun = false;
    limiter.taken = 0;
    limiter.onTaken = async () => {
      hasRun = true;
      if (cause === "its signal") return stop.abort();
      if (cause !== "a flush") return await db.close();
      // The rounds must not cancel each other out.
      for (let round = 0; round < 60; round += 1) await db.use(mine).lend(0);
      await inCaller(db.use(mine).total);
    };

    const place = await db.use(mine, { signal: stop.signal })[name]().catch(codeOf);

    expect([hasRun, place]).toEqual([true, expect.stringMatching(/member|ABORTED|STOPPED/)]);
    await expect.poll(() => limiter.taken).toBe(0);
    await setImmediate();
    expect(fatal).toEqual([]);
    expect(Reflect.get(process, "emit")).toBe(emit);
    void Promise.reject(new Error("a bug of the service"));
    await expect.poll(() => fatal).toEqual(["a bug of the service"]);
  },
);

/** Lets each read of a book from this store take `disk.ms`, and counts those that are delayed. */
function slowDown({ prototype }: typeof LevelHost | typeof LevelTableStore, disk: { ms: number }) {
  const [get, delayed] = [Reflect.get(prototype, "get"), { reads: 0 }];
  prototype.get = function (key: string) {
    if (disk.ms > 0 && key.includes("books")) [delayed.reads] = [delayed.reads + 1, block(disk.ms)];
    return get.call(this, key);
  };
  onTestFinished(() => void (prototype.get = get));
  return delayed;
}

test.each([
  [60, 1],
  [10, 6],
])(
  "if a read takes %d ms, the caller waits for at most %d, until the disk is fast again",
  async (ms, most) => {
    const options = { ...OFTEN, data: await temporaryFolder(), commandTimeoutMs: LONG_TIMEOUT_MS };
    const first = await open(options);
    await first.use(mine).add(450);
    for (let n = 0; n < 30; n += 1) await first.put("other", n);
    await first.close();
    const [db, disk] = [await open(options), { ms: 0 }];
    const [ofCaller, ofMember] = [slowDown(LevelHost, disk), slowDown(LevelTableStore, disk)];
    await inCaller(db.use(mine).total);

    disk.ms = ms;
    // These take several times as long as the caller waits before it asks for the pace.
    for (let at = 0; ms * at < 3500; at += 7)
      expect(await db.use(mine).many(at, 7)).toEqual({ place: "member", found: 7 });

    expect(ofCaller.reads).toBeLessThanOrEqual(most);
    expect(ofMember.reads).toBeGreaterThan(50);
    disk.ms = 0;
    expect(await inCaller(() => db.use(mine).many(440, 7))).toEqual({ place: "caller", found: 7 });
  },
);

test("queries return to a caller that has dropped its changes while the disk was slow", async () => {
  const db = await open({ commandTimeoutMs: LONG_TIMEOUT_MS });
  const [queries, disk] = [db.use(mine), { ms: 0 }];
  slowDown(LevelHost, disk);
  await inCaller(queries.total);
  limiter.onTaken = async () => {
    disk.ms = 60;
    await queries.one("cold");
    disk.ms = 0;
    // The open query needs the former row, which the caller may not read now. And a rare query would not fetch so large a change.
    await db.put("library/books/large", { shelf: "a", copies: 1, text: "x".repeat(300_000) });
    for (const end = performance.now() + 1200; performance.now() < end;) await queries.total();
  };

  await queries.limited();

  // The member's next flush would hide the bug, but that takes longer.
  const often = { interval: 1, timeout: 12_000 };
  await expect.poll(() => queries.total(), often).toEqual({ place: "caller", total: 1 });
});

test("a read counts as slow if the time limit of its query interrupts it", () => {
  const timer = new ReadTimer(systemClock);

  expect(() => runWithTimeLimit(() => timer.time(() => block(LONG_TIMEOUT_MS)), 100)).toThrow(
    "timed out",
  );

  expect(timer.slowReads).toBe(1);
});

test("queries stay away longer if the disk is slow again soon", async () => {
  const db = await open({ commandTimeoutMs: LONG_TIMEOUT_MS });
  const [queries, disk] = [db.use(mine), { ms: 0 }];
  slowDown(LevelHost, disk);
  const timeAway = async (key: string): Promise<number> => {
    const startedAt = performance.now();
    disk.ms = 60;
    await queries.one(key);
    disk.ms = 0;
    expect(await inCaller(queries.total)).toMatchObject({ place: "caller" });
    return performance.now() - startedAt;
  };
  await inCaller(queries.total);
  await timeAway("cold");

  expect(await timeAway("colder")).toBeGreaterThan(4000);
});

test("with queriesInCaller: false, the member runs all queries", async () => {
  const db = await open({ ...IN_THREAD, queriesInCaller: false });
  await db.use(mine).add(1);

  for (const consistency of ["linearizable", "lease"] as const)
    for (let round = 0; round < 200; round += 1)
      expect(await db.use(mine, { consistency }).one("0")).toMatchObject({ place: "member" });
});

test("the member learns of damage that a query has found", async () => {
  const [data, logger] = [await temporaryFolder(), new Lines()];
  const snapshot = { everyEntries: 10, keepEntries: 1000 };
  const first = await open({ data, snapshot });
  await first.use(mine).add(3);
  for (let n = 0; n < 30; n += 1) await first.put("other", n);
  await first.close();
  const store = new LevelTableStore(join(data, "state"));
  await store.open({ isNew: false });
  const db = await (async () => {
    const keys: string[] = [];
    for await (const page of store.pages({ start: "data/", end: "data0", reverse: false }))
      keys.push(...page.map(([key]) => key).filter((key) => /index-entries.*\/1$|#.*1$/.test(key)));
    expect(keys).not.toEqual([]);
    await store.batch(
      keys.map((key) => [key, Buffer.from("not a record")]),
      { sync: true },
    );
    await store.close();
    return await open({ data, logger });
  })();

  await expect(db.use(mine).sums()).rejects.toMatchObject({ code: "RAFT_STATE_DAMAGED" });

  await logger.shows(/its state is damaged/);
  expect(await db.get("other")).toMatchObject({ value: 29 });
});

test("queries go on while the member's thread crashes, and end when it closes", async () => {
  let next = nextThread();
  const db = await open({ ...IN_THREAD, ...OFTEN });
  await db.use(mine).add(150);
  for (let round = 1; round <= 20; round += 1) await db.use(mine).lend(round);
  const stop = keepAsking(db);

  for (let crashes = 0; crashes < 2; crashes += 1) {
    expect(await inCaller(db.use(mine).sums)).toEqual({ place: "caller", all: 150, lent: 20 });
    const thread = await next;
    next = nextThread();
    await Promise.all([once(thread, "exit"), thread.terminate()]);
  }
  expect(await inCaller(db.use(mine).sums)).toMatchObject({ place: "caller" });
  await db.close();

  expect(await stop()).toEqual([150, "RAFT_STOPPED"]);
});

test("a member replaces its files while its service sends queries", async () => {
  const { optionsOf } = await threeMembers();
  const optionsFor = (n: number) => ({ ...optionsOf(n), ...OFTEN });
  const [db, , behind] = await Promise.all([1, 2, 3].map((n) => open(optionsFor(n))));
  await behind?.close();
  // The log soon lacks the entries that this member has missed.
  await db?.use(mine).add(150);
  for (let round = 1; round <= 60; round += 1) await db?.use(mine).lend(round);

  const back = await start({ ...optionsFor(3), ...IN_THREAD, timeoutMs: LONG_TIMEOUT_MS });
  const stop = keepAsking(back);
  await back.ready();

  expect(await inCaller(back.use(mine).sums)).toEqual({ place: "caller", all: 150, lent: 60 });
  expect(await stop()).toEqual([150]);
});

test("a second process of a folder sends its queries to that folder's member, also after a write", async () => {
  const { optionsOf } = await threeMembers();
  const optionsFor = (n: number) => ({ ...optionsOf(n), modules: [libraryIn(`n${n}`)] });
  const [first] = await Promise.all([
    open(optionsFor(1)),
    open(optionsFor(2)),
    open(optionsFor(3)),
  ]);
  await makeLeader(first, "n1");
  const second = await open(optionsFor(2));

  await second.use(mine).add(1);

  await expect.poll(() => second.use(mine).total()).toEqual({ place: "n2", total: 1 });
});

test("a long query of a second process keeps all of its time", async () => {
  const data = await temporaryFolder();
  await open({ data });
  const second = await open({ data });
  await second.use(mine).add(1);

  // A second run would end after 4.2 s.
  expect(await second.use(mine, { timeoutMs: 4000 }).long(3200)).toBe(true);
});
