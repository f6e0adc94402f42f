/** Tests the limits on the memory of queries that read much, and of the commands and queries of modules. */

import { describe, expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table } from "../../../src/index.ts";
import { Wait } from "../../../src/raft/interfaces/waiting.ts";
import { STORE_BOUNDS } from "../../../src/store/protocol/bounds.ts";
import { versionedValueCodec } from "../../../src/store/state/record-codecs.ts";
import { Scans } from "../../../src/store/member/scans.ts";
import { View, Views } from "../../../src/store/modules/member/views.ts";
import { Allowance } from "../../../src/store/modules/member/memory-limit.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { answerOf } from "../../support/waits.ts";
import { World } from "../support/world.ts";

const MIB = 2 ** 20;
const LARGE = "v".repeat(MIB);

/** Starts scans, each of which runs until the test calls its function in `running`. */
function startScans(count: number) {
  const clock = new ManualClock();
  const scans = new Scans(clock, STORE_BOUNDS.scans);
  const [started, running, waits]: [number[], (() => void)[], Wait[]] = [[], [], []];
  for (let n = 0; n < count; n += 1) {
    const scan = () => new Promise<void>((end) => started.push(n) && running.push(end));
    void answerOf(
      () => scans.run(scan),
      (wait) => waits.push(wait),
    );
  }
  return { clock, scans, started, running, waits };
}

describe("queries that read many records", () => {
  test("eight scans run at a time, and the others follow in order", async () => {
    const { clock, started, running } = startScans(20);
    await clock.advance(1000);
    expect(started).toHaveLength(STORE_BOUNDS.scans);

    for (let end = running.shift(); end !== undefined; end = running.shift()) {
      end();
      await clock.settle();
      expect(running.length).toBeLessThanOrEqual(STORE_BOUNDS.scans);
    }

    expect(started).toEqual([...Array(20).keys()]);
    expect(clock.timers).toBe(0);
  });

  test("a scan that is cancelled, even after it was woken, blocks no other", async () => {
    const { clock, scans, running } = startScans(STORE_BOUNDS.scans);
    const [cancelled, forgotten] = [scans.run(() => 1), scans.run(() => 2)];
    const last = answerOf(() => scans.run(() => 3));

    if (cancelled instanceof Wait) cancelled.cancel();
    running[0]?.();

    expect(forgotten).toBeInstanceOf(Wait);
    expect(await clock.settle(last, 100)).toBe(3);
  });
});

function startViews() {
  const keys = memoryTables().table("keys", versionedValueCodec);
  const views = new Views({ table: keys, releases: { marked: (_, row) => row } }, STORE_BOUNDS);
  const put = (key: string, value: string): void => {
    views.keep(key);
    keys.set(key, { value, modifiedIndex: 1 });
  };
  return { views, put };
}

describe("the views of module queries", () => {
  test("a range counts each value that it returns, also one that has changed since", async () => {
    const { views, put } = startViews();
    for (const key of ["m/a", "m/b", "m/c"]) put(key, "old");
    const view = views.open("m");
    for (const key of ["m/a", "m/c"]) put(key, "new");
    const taken: string[] = [];

    const { entries } = await view.range({ type: "range", limit: 2, reverse: false }, (_, key) => {
      taken.push(key);
    });

    expect(Object.fromEntries(entries)).toEqual({ "m/a": "old", "m/b": "old" });
    expect(taken.toSorted()).toEqual(["m/a", "m/b"]);
  });

  test("the oldest view ends if all views together keep more than 32 MiB", () => {
    const { views, put } = startViews();
    const all = ["l", "m", "n"].map((module) => {
      for (let n = 0; n < 11; n += 1) put(`${module}/${n}`, LARGE);
      const view = views.open(module);
      for (let n = 0; n < 11; n += 1) put(`${module}/${n}`, "");
      return view;
    });

    expect(() => all[0]?.get("l/0")).toThrow(expect.objectContaining({ code: "RAFT_OVERLOADED" }));
    expect([all[1]?.get("m/0"), all[2]?.get("n/0")]).toEqual([LARGE, LARGE]);
  });
});

test("arrays and objects count as more than their text, but any single value can be read", () => {
  const objects = { json: `[${"{},".repeat(MIB / 3 - 2)}{}]` };
  const allowance = new Allowance("m.call");
  for (let n = 0; n < 3; n += 1) allowance.take(objects);
  expect(() => allowance.take(objects)).toThrow("m.call must read at most 16 MiB");
});

const read = (values: { get(key: string): string | undefined }, keys: string): number =>
  keys.split("").reduce((sum, key) => sum + (values.get(key)?.length ?? 0), 0);

describe("a module that reads much", () => {
  let gate = Promise.resolve();
  const reading = { now: 0, peak: 0 };
  const greedy = defineModule("greedy", {
    tables: { values: table<string>() },
    commands: { take: ({ values }, keys: string) => read(values, keys) },
    queries: {
      look: ({ values }, keys: string) => read(values, keys),
      scan: async ({ values }) => (await values.range()).entries.length,
      async hold({ values }, keys: string) {
        const length = read(values, keys);
        reading.peak = Math.max(reading.peak, (reading.now += length));
        await gate;
        reading.now -= length;
        return length;
      },
    },
  });

  /** The values of these keys are 16 MiB together with the argument that names them, and one more key. */
  const KEYS = "0123456789abcdef";

  async function start() {
    const store = { modules: [greedy], commandTimeoutMs: 60_000 };
    const world = await World.start({}, () => store);
    onTestFinished(async () => {
      await world.stop();
    });
    const [client, { clock }] = [world.client("n1"), world.cluster];
    const put = (key: string, value: string) =>
      clock.settle(client.put(`greedy/values/${key}`, value));
    for (const key of KEYS) await put(key, key === "0" ? LARGE.slice(KEYS.length + 1) : LARGE);
    await put("x", "");
    await put("y", "v");
    return { clock, module: client.use(greedy) };
  }

  test("a command or a query can read 16 MiB, and rejects with RAFT_TOO_LARGE after that", async () => {
    const { clock, module } = await start();
    const tooLarge = { code: "RAFT_TOO_LARGE" };

    for (const call of [module.take, module.look]) {
      expect(await clock.settle(call(`${KEYS}x`))).toBe(16 * MIB - KEYS.length - 1);
      await expect(clock.settle(call(`${KEYS}y`))).rejects.toMatchObject(tooLarge);
    }
    await expect(clock.settle(module.scan())).rejects.toMatchObject(tooLarge);
  });

  test("queries that run at the same time share 16 MiB, and all get their answers", async () => {
    const { clock, module } = await start();
    let open: (() => void) | undefined;
    gate = new Promise((resolve) => (open = resolve));

    const answers = Promise.all(Array.from({ length: 20 }, () => module.hold("12345")));
    await clock.advance(300);
    open?.();

    expect(await clock.settle(answers)).toEqual(Array(20).fill(5 * MIB));
    expect(reading.peak).toBe(15 * MIB);
  });
});

describe.each(["key", "index"] as const)("a query that scans by %s and stops early", (by) => {
  const peeking = defineModule("peeking", {
    tables: { rows: table<{ n: number; text: string }>().index("byNumber", "n") },
    commands: {},
    queries: {
      async peek({ rows }, counts: readonly number[]) {
        let total = 0;
        for (const count of counts) {
          let next = 0;
          for await (const { value } of by === "key" ? rows.scan() : rows.byNumber.scan()) {
            if (value.n !== next) throw new Error(`row ${next} is missing`);
            if ((next += 1) === count) break;
          }
          total += next;
        }
        return total;
      },
    },
  });

  test("only the rows that the query has used count for its 16 MiB", async () => {
    const world = await World.start({}, () => ({ modules: [peeking], commandTimeoutMs: 60_000 }));
    onTestFinished(async () => {
      await world.stop();
    });
    const [client, { clock }] = [world.client("n1"), world.cluster];
    await clock.settle(client.waitForRelease());
    const rows = client.table(peeking, "rows");
    // With its key and its JSON, a row counts as a little less than 4 KiB.
    const put = (n: number) => rows.put(String(1000 + n), { n, text: "x".repeat(4035) });
    await clock.settle(Promise.all(Array.from({ length: 400 }, (_, n) => put(n))));
    const peek = (counts: readonly number[]) => clock.settle(client.use(peeking).peek(counts));

    expect(await peek([...Array<number>(40).fill(101), 56])).toBe(4096);
    await expect(peek(Array<number>(11).fill(400))).rejects.toMatchObject({
      code: "RAFT_TOO_LARGE",
    });
  });
});

test("a module can still read ranges after the process was paused within eight of them", async () => {
  const counter = defineModule("counter", {
    tables: { values: table<string>() },
    commands: {},
    queries: { count: async ({ values }) => (await values.range()).entries.length },
  });
  const world = await World.start({}, () => ({ modules: [counter], commandTimeoutMs: 50 }));
  onTestFinished(async () => {
    await world.stop();
  });
  const [module, { clock }] = [world.client("n1").use(counter), world.cluster];
  const range = vi.spyOn(View.prototype, "range");
  onTestFinished(() => range.mockRestore());

  for (let n = 0; n < STORE_BOUNDS.scans; n += 1) {
    range.mockImplementationOnce(() => {
      for (const end = performance.now() + 150; performance.now() < end;);
      return Promise.resolve({ entries: [], more: false });
    });
    expect(await clock.settle(module.count())).toBe(0);
  }

  expect(await clock.settle(module.count())).toBe(0);
});
