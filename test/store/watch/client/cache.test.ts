/** Tests of `client.cache` at a cluster whose members share one state machine. */

import { expect, test } from "vitest";
import { Calls } from "../../../../src/raft/client/calls.ts";
import { RaftError } from "../../../../src/raft/errors.ts";
import { Cache } from "../../../../src/store/watch/client/cache.ts";
import type { ChangeReader, Step } from "../../../../src/store/watch/client/watch.ts";
import { failure, outcome, setUp } from "../../support/client.ts";

/** Returns the state at a log index, which is also the value of the only key. */
function stateAt(index: number): Step {
  const changes = [{ type: "put", key: "a", value: index, index } as const];
  return { event: { type: "state", index, changes }, position: { index, timeline: "" } };
}

test("a cache has the keys with its prefix, and follows them", async () => {
  const { clock, client } = setUp();
  await outcome(clock, client.put("a/1", 1));
  await outcome(clock, client.put("b", 1));
  const cache = await outcome(clock, client.cache({ prefix: "a/" }));
  expect([...cache]).toEqual([["a/1", 1]]);

  await outcome(clock, client.put("a/2", "x"));
  await outcome(clock, client.delete("a/1"));
  await clock.settle();
  expect([...cache.entries()]).toEqual([["a/2", "x"]]);
  expect([cache.size, cache.get("a/2"), cache.has("a/1")]).toEqual([1, "x", false]);
  expect([[...cache.keys()], [...cache.values()]]).toEqual([["a/2"], ["x"]]);
  const seen: unknown[] = [];
  cache.forEach((value, key, map) => seen.push(value, key, map === cache));
  expect(seen).toEqual(["x", "a/2", true]);
});

test("reached resolves when the cache contains every change up to a log index", async () => {
  const { clock, client } = setUp();
  const cache = await outcome(clock, client.cache({ prefix: "a/" }));
  for (let value = 1; value <= 20; value += 1) {
    const { index } = await outcome(clock, client.put("a/1", value));
    await outcome(clock, cache.reached(index));
    expect(cache.get("a/1")).toBe(value);
  }
});

test("reached resolves at once if only other keys have changed", async () => {
  const { clock, client } = setUp();
  const cache = await outcome(clock, client.cache({ prefix: "a/" }));
  for (const write of [() => client.put("b", 1), () => client.delete("a/missing")]) {
    const { index } = await outcome(clock, write());
    expect(await outcome(clock, cache.reached(index), 100)).toBeUndefined();
  }
  const { index } = await outcome(clock, client.get("b"));
  expect(await outcome(clock, cache.reached(index), 100)).toBeUndefined();
});

test("reached waits for a write that comes later, and for at most timeoutMs", async () => {
  const { clock, client } = setUp();
  const { index } = await outcome(clock, client.put("a", 1));
  const cache = await outcome(clock, client.cache({ prefix: "a" }));
  const reached = cache.reached(index + 1);
  await clock.advance(5000);
  await outcome(clock, client.put("a", 2));
  await outcome(clock, reached, 100);
  expect(cache.get("a")).toBe(2);
  const late = await failure(clock, cache.reached(index + 100, { timeoutMs: 300 }), 400);
  expect(late.code).toBe("RAFT_TIMEOUT");
});

test("reached rejects after timeoutMs, even if polls have ended or keys have changed before", async () => {
  const { clock, client } = setUp();
  const { index } = await outcome(clock, client.put("a", 1));
  const cache = await outcome(clock, client.cache({ prefix: "a" }));
  const quiet = cache.reached(index + 100, { timeoutMs: 25_000 });
  expect((await failure(clock, quiet, 25_100)).code).toBe("RAFT_TIMEOUT");
  const busy = failure(clock, cache.reached(index + 100, { timeoutMs: 300 }), 400);
  for (let value = 0; value < 3; value += 1) await client.put("a", value);
  expect((await busy).message).toContain("did not reach log index");
});

test("a late answer does not replace newer values", async () => {
  const { clock, client } = setUp();
  await client.close();
  const calls = new Calls("n1:1");
  const answers: ((step: Step) => void)[] = [];
  const next = (): Promise<Step> => new Promise((resolve) => answers.push(resolve));
  const cache = new Cache(calls, { next } as unknown as ChangeReader, stateAt(1), () => undefined);

  const reached = cache.reached(3);
  answers[1]?.(stateAt(3));
  await outcome(clock, reached);
  answers[0]?.(stateAt(2));
  await clock.settle();
  expect(cache.get("a")).toBe(3);
  await calls.close();
});

test("a cache keeps its values while no member answers, and continues afterwards", async () => {
  const { clock, cluster, client } = setUp();
  await outcome(clock, client.put("a", 1));
  const cache = await outcome(clock, client.cache({ prefix: "a" }));
  cluster.leader = undefined;
  const refusal = new RaftError("RAFT_HANDSHAKE_REFUSED", "no clients");
  for (const node of cluster.members) cluster.refusing.set(node, refusal);
  for (const node of cluster.members) cluster.cut(node);
  await clock.advance(30_000);
  expect(cache.get("a")).toBe(1);
  cluster.refusing.clear();
  cluster.leader = "n2";
  const { index } = await outcome(clock, client.put("a", 2));
  await outcome(clock, cache.reached(index), 2000);
  expect(cache.get("a")).toBe(2);
});

test("a cache has the content of the new cluster if that has replaced the former one", async () => {
  const { clock, cluster, client } = setUp();
  await outcome(clock, client.put("a", 1));
  const cache = await outcome(clock, client.cache({ prefix: "" }));
  cluster.replace();
  const { index } = await outcome(clock, client.put("b", 1));
  await clock.advance(1000);
  expect([...cache]).toEqual([["b", 1]]);
  await outcome(clock, cache.reached(index));
});

test("a closed cache keeps its values and does not follow the store", async () => {
  const { clock, cluster, client } = setUp();
  const cache = await outcome(clock, client.cache({ prefix: "" }));
  await clock.settle();
  cache.close();
  const { index } = await outcome(clock, client.put("a", 1));
  await clock.advance(20_000);
  expect(cache.size).toBe(0);
  expect((await failure(clock, cache.reached(index))).code).toBe("RAFT_STOPPED");

  const other = await outcome(clock, client.cache({ prefix: "" }));
  await client.close();
  await clock.settle();
  expect([clock.timers, cluster.connections]).toEqual([0, 0]);
  expect((await failure(clock, other.reached(index + 1))).code).toBe("RAFT_STOPPED");
});

test("cache rejects if its options are invalid, or if no member answers in time", async () => {
  const { clock, cluster, client } = setUp();
  const wrong = client.cache({} as { readonly prefix: string });
  expect((await failure(clock, wrong)).code).toBe("RAFT_INVALID_OPTION");
  cluster.leader = undefined;
  const late = client.cache({ prefix: "", timeoutMs: 500 });
  expect((await failure(clock, late, 600)).code).toBe("RAFT_TIMEOUT");
  const signal = AbortSignal.abort();
  expect((await failure(clock, client.cache({ prefix: "", signal }))).code).toBe("RAFT_ABORTED");
});

test("close rejects a reached that waits, and the values stay as they are", async () => {
  const { clock, client } = setUp();
  const { index } = await outcome(clock, client.put("a", 1));
  const cache = await outcome(clock, client.cache({ prefix: "" }));
  const reached = cache.reached(index + 1).catch((error: unknown) => error);
  await clock.settle();

  cache.close();
  await outcome(clock, client.put("a", 2));
  await clock.settle();

  expect([await reached, cache.get("a")]).toMatchObject([{ code: "RAFT_STOPPED" }, 1]);
});

test("no reader of a cache can change what another one reads", async () => {
  const { clock, client } = setUp();
  const task = { due: [new Date(5)], file: Uint8Array.of(1), tags: ["a"] };
  await outcome(clock, client.put("a", task));
  await outcome(clock, client.put("b", Uint8Array.of(1)));
  const cache = (await outcome(clock, client.cache({ prefix: "" }))) as Cache<unknown>;

  const read = [cache.get("a"), cache.get("b"), ...cache.values(), ...new Map(cache).values()];
  cache.forEach((value) => read.push(value));
  for (const value of read as (typeof task | Uint8Array)[]) {
    if (value instanceof Uint8Array) value.fill(0);
    else {
      value.due[0]?.setTime(0);
      value.file.fill(0);
      expect(() => value.tags.pop()).toThrow(TypeError);
      expect(() => value.due.pop()).toThrow(TypeError);
    }
  }

  expect([...cache.values()]).toEqual([task, Uint8Array.of(1)]);
});
