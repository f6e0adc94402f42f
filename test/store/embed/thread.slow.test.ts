/** Tests the thread of an embedded member: blocked services, crashes, and the end. */

import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { RaftError } from "../../../src/index.ts";
import { Program, temporaryFolder } from "../../tools/cli/support.ts";
import { run } from "./application.ts";
import { ask, Lines, nextThread, start, threeMembers } from "./members.ts";
import { makeLeader } from "../../support/leadership.ts";

function block(durationMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, durationMs);
}

test("a service that blocks its event loop for 3 s keeps the leadership, its lock and its calls", async () => {
  const { optionsOf, peers } = await threeMembers();
  const others = [2, 3].map(optionsOf).map(({ id, data }) => {
    return new Program(
      "node",
      "--id",
      id,
      "--data",
      data,
      "--peers",
      peers,
      "--election-timeout",
      "1000",
    );
  });
  const db = await start({ ...optionsOf(1), thread: true, electionTimeoutMs: 1000 });
  await Promise.all(others.map((other) => other.shows(/follows|leader in/)));
  await makeLeader(db, "n1");
  await db.ready();
  const lock = await db.lock("report").acquire();
  const { currentTerm } = await db.member.status();

  const inFlight = db.increment("count");
  await new Promise(setImmediate);
  block(3000);

  expect(await inFlight).toMatchObject({ value: 1 });
  expect(await db.member.status()).toMatchObject({ role: "leader", currentTerm });
  expect(lock.signal.aborted).toBe(false);
  expect(await db.listLocks()).toHaveLength(1);
});

test("a thread that ends during writes is started again with growing pauses, and no write is lost or doubled", async () => {
  const logger = new Lines();
  let next = nextThread();
  const db = await start({
    data: await temporaryFolder(),
    thread: true,
    logger,
    timeoutMs: 50_000,
  });
  const lock = await db.lock("report").acquire();
  const writes: Promise<unknown>[] = [];

  for (let crash = 0; crash < 2; crash += 1) {
    const thread = await next;
    next = nextThread();
    for (let n = 0; n < 500; n += 1) writes.push(db.increment("count"));
    await writes.at(-500);
    await thread.terminate();
    await db.get("count");
  }

  await Promise.all(writes);
  expect(await db.get("count")).toMatchObject({ value: 1000 });
  expect(lock.signal.aborted).toBe(false);
  expect(logger.text.match(/(?<=starts again in )\d+/g)).toEqual(["50", "100"]);
});

test("ready keeps its time limit while the member's thread is down", async () => {
  const [thread, logger] = [nextThread(), new Lines()];
  const db = await start({ data: await temporaryFolder(), thread: true, logger });
  const next = nextThread();
  await (await thread).terminate();
  await logger.shows(/starts again/);

  // The next thread needs much longer than this to start, and would then report its status.
  const ready = db.ready({ timeoutMs: 1 });

  await expect(ready).rejects.toMatchObject({
    code: "RAFT_TIMEOUT",
    message: "the member is not ready after 1 ms: it does not run",
  });
  await next;
});

test.each(["an event", "a log line"])(
  "a damaged log is %s with advice, and the process continues as a client",
  async (how) => {
    const { optionsOf } = await threeMembers();
    const [logger, thread] = [new Lines(), nextThread()];
    const [db] = await Promise.all([
      start({ ...optionsOf(1), thread: true, logger }),
      start(optionsOf(2)),
      start(optionsOf(3)),
    ]);
    await db.put("key", 1);
    await db.ready();
    const reported =
      how === "an event"
        ? once(db.member, "error").then(
            ([error]: RaftError[]) => `${error?.code}: ${error?.message}`,
          )
        : logger.shows(/RAFT_CORRUPT/).then(() => logger.text);

    await (await thread).terminate().then(() => damage(optionsOf(1).data));

    expect(await reported).toMatch(/RAFT_CORRUPT: .*"quorate members replace n1"/);
    expect(await db.increment("key")).toMatchObject({ value: 2 });
    expect(await ask(db, "/readyz")).toMatch(/^503 not ready: the member has stopped/);
    expect(await ask(db, "/healthz")).toBe("503 stopped: RAFT_CORRUPT\n");
    await expect(db.ready()).rejects.toMatchObject({ code: "RAFT_CORRUPT" });
  },
);

test("embed rejects with the error of the thread's first start, and frees the folder", async () => {
  const data = await temporaryFolder();

  await expect(start({ data, thread: true, electionTimeoutMs: -1 })).rejects.toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message: expect.stringContaining("electionTimeoutMs") as unknown,
  });
  expect((await start({ data })).member.isHere).toBe(true);
});

// The warning follows a full collection, and V8 chooses its time. Steps of under 1 MiB leave room for one between half and full.
const HOARDER = {
  "hoard.js": `
    import { defineModule } from "quorate";

    const kept = [];
    export const hoard = defineModule("hoard", {
      tables: {},
      queries: {
        grow() {
          for (let n = 0; n < 10; n += 1) kept.push(Array(10_000).fill(n));
        },
      },
    });`,
  "main.js": `
    import { embed } from "quorate";
    import { hoard } from "./hoard.js";

    let isFull = false;
    const error = (text) => ((isFull = true), console.log(text));
    const db = await embed({
      modules: new URL("./hoard.js", import.meta.url),
      maxHeapBytes: 64 * 2 ** 20,
      commandTimeoutMs: 10_000,
      logger: { info() {}, warn: console.log, error },
    });
    await db.put("key", "kept");
    // A local query runs on the member.
    while (!isFull) await db.use(hoard, { consistency: "local" }).grow();
    console.log((await db.get("key")).value);
    await db.close();`,
};

test.each([
  [[], "raise the option maxHeapBytes of embed, which is 64 MiB"],
  [["--max-old-space-size=100"], "raise Node's flag --max-old-space-size=100"],
])(
  "a member names the setting before and when its heap is full, and starts again with its data: %j",
  async (flags, advice) => {
    const lines = (await run(HOARDER, ...flags, "main.js")).split("\n");

    const [warning, reason, value] = lines.filter((line) => /heap|kept/.test(line));
    expect(warning).toContain("more than half of its heap");
    expect(warning).toContain(advice);
    expect(reason).toMatch(/^starts again .* has reached the limit of its heap/);
    expect(reason).toContain(advice);
    expect(value).toBe("kept");
  },
);

test.each([{ maxHeapBytes: 1000 }, { maxHeapBytes: 2 ** 30, thread: false }])(
  "embed refuses %j",
  async (options) => {
    await expect(start({ thread: true, ...options })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining("maxHeapBytes") as unknown,
    });
  },
);

/** Synchronous, so that it happens before the restart. */
function damage(data: string): void {
  const log = join(data, "log");
  for (const name of readdirSync(log)) if (name.startsWith("segment-")) rmSync(join(log, name));
}
