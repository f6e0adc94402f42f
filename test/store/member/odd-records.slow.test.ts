/** Tests that a record which no client would write does not stop the readers of other records. */

import * as fc from "fast-check";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { valueFromJson, valueToJson } from "../../../src/index.ts";
import { Cron } from "../../../src/store/jobs/protocol/cron.ts";
import { dataIn, isDataText } from "../../../src/store/protocol/plain-data.ts";
import { failure, outcome, setUp } from "../support/client.ts";
import { entryOf, nested, ODD_TEXTS } from "../support/odd-texts.ts";
import { WorkerWorld } from "../support/workers.ts";
import { loggerFor } from "../../integrations/two-phase/shop.ts";

describe.each(ODD_TEXTS)("a stored text that %s", (_, json) => {
  test("the checks for new texts refuse it", () => {
    expect(isDataText(json)).toBe(false);
    expect(() => valueFromJson(json)).toThrow(SyntaxError);
  });

  test("all readers of keys get a string, and its key can be deleted", async () => {
    const { clock, cluster, client } = setUp();
    const run = async (): Promise<void> => {
      const { index: after } = await client.put("k/good", 1);
      using before = await client.cache({ prefix: "k/" });
      cluster.apply(entryOf({ type: "put", key: "k/odd", value: { json } }));
      await before.reached((await client.put("k/good", 2)).index);
      using later = await client.table("k").cache();

      expect(Object.fromEntries(before)).toEqual({ "k/good": 2, "k/odd": json });
      expect(Object.fromEntries(later)).toEqual({ good: 2, odd: json });
      expect((await client.range()).entries).toMatchObject([{ value: 2 }, { value: json }]);
      expect((await client.watch({ prefix: "k/", after }).next()).value).toMatchObject({
        changes: [{ value: json }, { value: 2 }],
      });
      expect((await client.get("k/odd")).value).toBe(json);
      expect(await client.transaction((tx) => tx.get("k/odd"))).toBe(json);
      expect((await client.delete("k/odd", { previous: true })).previous?.value).toBe(json);
    };
    await outcome(clock, run());
    await client.close();
  });

  test("a job with this data is listed, and can be deleted", async () => {
    const { clock, cluster, client } = setUp();
    const queue = client.queue("q");
    await outcome(clock, queue.enqueue(1, { id: "good" }));
    cluster.apply(entryOf({ type: "enqueue", queue: "q", id: "odd", data: json }));

    expect((await outcome(clock, queue.list())).jobs).toMatchObject([{ data: 1 }, { data: json }]);
    expect(await outcome(clock, queue.delete("odd"))).toBe(true);
    await client.close();
  });

  test("a job with this data fails with a reason, and the other jobs run", async () => {
    const world = new WorkerWorld();
    onTestFinished(() => world.end());
    const odd = { type: "enqueue", queue: "q", id: "odd", data: json } as const;
    await world.members.execute((moment) => world.members.store.jobs.operate(odd, moment));
    await world.enqueue("good");

    world.work((job) => void Reflect.get(job, "data"));
    await world.clock.advance(100);

    expect(world.events).toContain("done good 1");
    expect(world.events.join()).toContain("failed odd 1 the data of the job is not plain data: ");
  });
});

test("a text with 100 levels is data, also with bytes in the last one", () => {
  for (const text of [nested(100), nested(100, '{"$bytes":"AA=="}'), nested(99, '{"a":1e+308}')]) {
    expect(isDataText(text)).toBe(true);
    expect(valueToJson(dataIn(text))).toBe(text);
  }
});

test("an error of the process is no verdict on a text", () => {
  const parse = vi.spyOn(JSON, "parse").mockImplementation(() => {
    throw new RangeError("Maximum call stack size exceeded");
  });
  onTestFinished(() => parse.mockRestore());

  expect(() => dataIn("[]")).toThrow(RangeError);
});

test("the leader checks a text without parsing it, which could take longer than an election timeout", () => {
  const parse = vi.spyOn(JSON, "parse");
  onTestFinished(() => parse.mockRestore());

  expect(isDataText(`[${"{},".repeat(100_000)}"${"\\n".repeat(500_000)}"]`)).toBe(true);

  expect(parse.mock.calls.length).toBe(0);
});

test.each([
  ["1e308", true],
  ["12e999", false],
  ["1.5e999", false],
  ["9".repeat(308), true],
  ["9".repeat(309), false],
  ["01", false],
  ["1.", false],
  ["nulls", false],
  ["", false],
])("the leader checks each scalar of a long row (%#)", (scalar, isValid) => {
  for (const count of [1, 100, 101, 250]) {
    expect(isDataText(`[${"1,".repeat(count)}${scalar}]`)).toBe(isValid);
    expect(isDataText(`{${'"a":1,'.repeat(count)}"b":${scalar},"c":2}`)).toBe(isValid);
  }
});

test("the leader accepts a text if and only if clients can parse it", async () => {
  const part = fc.constantFrom(
    "",
    "1e999",
    "9".repeat(309),
    ...'[]{},:"\\u-+.e01 \t\n\f'.split(""),
  );
  const property = fc.property(fc.json(), fc.nat(), fc.nat(1), part, (json, n, cut, added) => {
    const at = n % (json.length + 1);
    const text = json.slice(0, at) + added + json.slice(at + cut);
    expect([isDataText(json), isDataText(text)]).toEqual([true, dataIn(text) !== text]);
  });
  await fc.assert(property, { numRuns: 1000 });
});

test("a job that is due after the last possible date has a valid date", async () => {
  const { clock, cluster, client } = setUp();
  const at = Number.MAX_SAFE_INTEGER;
  await outcome(clock, client.delete("none"));
  cluster.apply(entryOf({ type: "enqueue", queue: "q", id: "a", data: "1", at }));

  const { jobs } = await outcome(clock, client.queue("q").list());

  expect(jobs[0]?.dueAt?.toISOString()).toBe("+275760-09-13T00:00:00.000Z");
  await client.close();
});

test("a service leaves out instances whose value is not a load", async () => {
  const { clock, client } = setUp();
  const values = [3, { valueOf: 1, toString: 1 }, "high", -1, null];
  for (const [at, value] of values.entries())
    await outcome(clock, client.put(`_service/s/host:${at + 1}`, value));

  using service = await outcome(clock, client.service("s"));

  expect([...service.instances.values()]).toEqual([{ address: "host:1", load: 3 }]);
  await client.close();
});

test("a long cron expression that never occurs is refused with few computations of dates", () => {
  const dates = vi.spyOn(Date, "UTC");
  onTestFinished(() => dates.mockRestore());

  expect(() => new Cron(`0 0 */31 * ${"1L,".repeat(320)}1L`, "UTC")).toThrow("never occurs");

  expect(dates.mock.calls.length).toBeLessThan(100);
});

test("if changes cannot be decoded, a watch fails, and a cache warns once and recovers", async () => {
  const { clock, cluster } = setUp();
  const warnings: string[] = [];
  const logger = loggerFor(warnings);
  const client = Client.connect({ endpoints: ["n1:1"], link: cluster, clock, logger });
  const { index: after } = await outcome(clock, client.put("k", 1));
  const query = vi.spyOn(cluster.store.stateMachine, "query");
  const loading = client.cache({ prefix: "k" }).finally(() => {
    query.mockReturnValue({ type: "changes", encoded: Uint8Array.of(1) });
  });
  const cache = await outcome(clock, loading);

  const error = await failure(clock, client.watch({ key: "k", after }).next());
  await outcome(clock, client.put("k", 2));
  await clock.advance(15_000);
  query.mockRestore();
  await outcome(clock, client.put("k", 3));
  await clock.advance(1000);

  expect(error.code).toBe("RAFT_BAD_FRAME");
  expect(warnings).toEqual([expect.stringMatching(/^the cache of "k" keeps its last values/)]);
  expect(cache.get("k")).toBe(3);
  await client.close();
});
