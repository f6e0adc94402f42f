/** What the metrics and the status of a definition show, on a manual clock. */

import { expect, onTestFinished, test } from "vitest";
import { RECENT_MS } from "../../../src/replicate/definition/recent-failures.ts";
import { Metrics, Refusal } from "../../../src/raft/index.ts";
import { publicText } from "../../../src/raft/util/logging.ts";
import { z } from "zod";
import { membersOf } from "./members.ts";

type State = { rows: Map<number, string> };

const shop = {
  name: "shop",
  initial: { rows: new Map() },
  commands: {
    add: {
      input: z.string(),
      run: ({ rows }: State, text: string) => void rows.set(rows.size, text),
    },
    clear: ({ rows }: State) => rows.clear(),
    refuse() {
      throw new Refusal("NO");
    },
    fail(_: State, text: string) {
      throw new Error(text);
    },
  },
};

const ignore = () => undefined;

/** Returns a function that returns the values of the series of a metric whose labels contain `label`. */
function newMetrics() {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  return (name: string, label = ""): number[] =>
    metrics
      .text()
      .split("\n")
      .filter((line) => line.startsWith(`quorate_${name}{`) && line.includes(label))
      .map((line) => Number(line.split(" ").at(-1)));
}

const sum = (values: number[]): number => values.reduce((a, b) => a + b, 0);

test("each call counts once in the cluster, also after a restart, and only under a declared name", async () => {
  const valuesOf = newMetrics();
  const { propose, deploy, clock } = await membersOf(shop, shop, shop);
  expect(valuesOf("call_errors_total", 'name="fail"')).toEqual([0, 0, 0]);

  const calls = [
    ["add", "a"],
    ["add", "b"],
    ["add", 5],
    ["refuse"],
    ["fail", "x"],
    ["other"],
  ] as const;
  for (const [name, input] of calls) await propose(2, name, input).catch(ignore);
  await deploy(shop, 3);
  await clock.advance(200);

  const countsOf = (name: string) =>
    ["calls", "call_refusals", "call_errors"].map((each) =>
      sum(valuesOf(`${each}_total`, `name="${name}"`)),
    );
  expect(["add", "refuse", "fail"].map(countsOf)).toEqual([
    [3, 1, 0],
    [1, 1, 0],
    [1, 0, 1],
  ]);
  expect(valuesOf("calls_total", "other")).toEqual([]);
});

test("the reads of a member count, and so do their errors", async () => {
  const { read, at, settle } = await membersOf(shop, shop);
  const valuesOf = newMetrics();

  await Promise.all([read(2), at(2).read()]);
  await settle(at(2).read(() => JSON.parse("{") as unknown)).catch(ignore);
  await settle(at(2).read(() => shop.commands.refuse())).catch(ignore);

  expect(valuesOf("requests_total", 'member="n2",type="read"')).toEqual([3]);
  expect(valuesOf("request_errors_total", 'member="n2",code="RAFT_QUERY_FAILED"')).toEqual([1]);
});

test("a member that has stopped no longer counts as a voter", async () => {
  const valuesOf = newMetrics();
  const { at, settle } = await membersOf(shop, shop, shop);

  await settle(at(3).node.stop());

  expect(valuesOf("voter").toSorted((a, b) => a - b)).toEqual([0, 1, 1]);
});

test("the metrics follow the active version and the size of the state", async () => {
  const valuesOf = newMetrics();
  const { propose, deploy, clock } = await membersOf(shop, shop);
  const text = "x".repeat(50_000);
  const sizes = async () => (await clock.advance(1500), valuesOf("state_bytes"));
  expect(valuesOf("active_version")).toEqual([1, 1]);

  await propose(1, "add", text);
  for (const size of await sizes()) expect(size / text.length).toBeCloseTo(1, 1);
  await propose(1, "clear");
  expect((await sizes()).map((size) => size < 100)).toEqual([true, true]);
  await deploy({ ...shop, version: 2, previous: shop }, 1, 2);
  await clock.advance(500);

  expect(valuesOf("active_version")).toEqual([2, 2]);
});

test("the status names a failed command after a failover, keeps its text private, and forgets it in time", async () => {
  const { propose, at, lead, clock } = await membersOf(shop, shop, shop);
  const failuresAt = (n: number) => at(n).node.status().definition?.failures ?? [];
  for (const text of ["first", "secret"]) await propose(1, "fail", text).catch(ignore);
  await propose(1, "refuse").catch(ignore);

  await lead(2);
  await clock.advance(1000);

  expect(failuresAt(1)).toEqual([]);
  expect(failuresAt(2)).toMatchObject([
    { name: "fail", count: 2, message: expect.stringContaining("secret") },
  ]);
  expect(failuresAt(2)[0]?.agoMs).toBeGreaterThanOrEqual(1000);
  expect(publicText(JSON.stringify(failuresAt(2)))).not.toContain("secret");
  await clock.advance(RECENT_MS);
  expect(failuresAt(2)).toEqual([]);
  await propose(2, "fail", "again").catch(ignore);
  expect(failuresAt(2)).toMatchObject([{ count: 1 }]);
});

test("an exception of whileLeading shows in the status and in the metrics", async () => {
  const valuesOf = newMetrics();
  const { at } = await membersOf({ ...shop, whileLeading: () => JSON.parse("{") as unknown });

  const [failure] = at(1).node.status().definition?.failures ?? [];

  expect(failure?.name).toBe("whileLeading");
  expect(valuesOf("call_errors_total", "whileLeading")).toEqual([failure?.count]);
});

test("an exception of a query or a schema shows in the status of its member and in the metrics", async () => {
  const valuesOf = newMetrics();
  const input = z.string().transform((text) => JSON.parse(text) as string);
  const buggy = {
    ...shop,
    commands: { add: { ...shop.commands.add, input } },
    query(_: State, text: string) {
      if (text === "no") throw new Refusal("NO");
      return JSON.parse(text) as unknown;
    },
  };
  const { at, propose, settle, clock } = await membersOf(buggy, buggy, buggy);
  const failures = () => at(2).node.status().definition?.failures;

  for (const text of ["1", "no", "{"]) await settle(at(2).read(text as never)).catch(ignore);
  await clock.advance(10);
  for (const text of [5, "{"]) await propose(2, "add", text).catch(ignore);
  await clock.advance(1000);

  expect(failures()).toMatchObject([
    { name: "add", count: 1 },
    { name: "query", count: 1 },
  ]);
  const counts = ["calls", "call_refusals", "call_errors"].map((name) =>
    sum(valuesOf(`${name}_total`, 'name="query"')),
  );
  expect(counts).toEqual([3, 1, 1]);
  await clock.advance(RECENT_MS);
  expect(failures()).toEqual([]);
});
