/** The reads and watches of a client in another process, and the limits of inputs. The members run on a manual clock. */

import { once } from "node:events";
import { Readable } from "node:stream";
import { finished } from "node:stream/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import { defineState, jsonCommand, Notifier, RaftNode, Refusal } from "../../../src/raft/index.ts";
import { heapLimit } from "../../../src/raft/codec/sizes.ts";
import { pause } from "../../../src/raft/util/scope.ts";
import { eachValue } from "../../formats/definitions.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { membersOf } from "./members.ts";

function boardOf(onQuery: () => void = () => undefined) {
  return defineState({
    name: "board",
    initial: { values: new Map<unknown, unknown>() },
    commands: {
      put: ({ values }, [key, value]: [unknown, unknown]) => void values.set(key, value),
    },
    query({ values }, key: unknown) {
      onQuery();
      if (values.get(key) === "broken") throw new TypeError("the query has a bug");
      return values.get(key);
    },
  });
}

async function start(board: object = boardOf()) {
  const members = await membersOf(board, board, board);
  const client = members.connect<ReturnType<typeof boardOf>>();
  const put = (key: unknown, value: unknown, n = 1) => members.propose(n, "put", [key, value]);
  const next = async (watch: AsyncIterator<{ answer: unknown }>) =>
    (await members.settle(watch.next())).value?.answer as unknown;
  return { ...members, client, put, next };
}

const repeat = (_: object, count: number) => Array<string>(count).fill("x".repeat(2 ** 20));

function refuse(_: object, size: number): never {
  throw new Refusal("NO_SUCH_KEY", { known: new Set([1n, "x".repeat(size)]) });
}

test("the select of a local read can wait for a notifier, like a query", async () => {
  const notifier = new Notifier();
  const set = (state: { value: number }) => ((state.value = 5), notifier.notify("value"));
  const { at, settle, propose, clock } = await start({
    name: "test",
    initial: { value: 0 },
    commands: { set },
  });
  const read = at(2).read(({ value }) => value || notifier.wait("value"));
  await clock.advance(100);

  await propose(1, "set");

  expect(await settle(read)).toBe(5);
});

describe("a remote read", () => {
  test("keeps each value of its query and its answer", async () => {
    const { client, settle } = await start();
    const key = 2n ** 127n + 1n;
    await settle(client.propose(jsonCommand("put", [key, eachValue()])));

    expect((await settle(client.read(key))).answer).toStrictEqual(eachValue());
  });

  test("gets the whole state if the definition has no query", async () => {
    const { client, settle, put } = await start({ ...boardOf(), query: undefined });
    await put(1, new Set([5n]));

    expect((await settle(client.read())).answer).toEqual({ values: new Map([[1, new Set([5n])]]) });
  });

  test("has the refusal of its query as the cause, like a local one", async () => {
    const { client, settle, at } = await start({ ...boardOf(), query: refuse });

    const calls = [at(1).read(1 as never), client.read(1), client.watch(1).next()];
    for (const { reason: error } of (await settle(
      Promise.allSettled(calls),
    )) as PromiseRejectedResult[]) {
      const cause = { isRefusal: true, code: "NO_SUCH_KEY", fields: { known: new Set([1n, "x"]) } };
      expect(error).toMatchObject({ code: "RAFT_QUERY_FAILED", cause });
    }
    await expect(settle(client.read(20_000))).rejects.toMatchObject({
      message: expect.stringContaining("NO_SUCH_KEY"),
      cause: { code: "RAFT_QUERY_FAILED" },
    });
  });

  test("fails alone if its query or its answer is too large", async () => {
    const { client, settle } = await start({ ...boardOf(), query: repeat });

    const query = settle(client.read(Array(2000).fill(undefined)));
    await expect(query).rejects.toMatchObject({ code: "RAFT_TOO_LARGE" });
    await expect(settle(client.read(100_000))).rejects.toThrow("the answer has more than");
    expect((await settle(client.read(1))).answer).toHaveLength(1);
  });
});

test.each(["local", "remote"])(
  "a %s watch that waits ends with the stream that reads it",
  async (kind) => {
    const { at, client, settle, clock } = await start();
    const stream = Readable.from(kind === "local" ? at(2).watch(() => 1) : client.watch("a"));
    await settle(once(stream, "data"));
    await clock.advance(100);

    stream.destroy(new Error("the browser has gone"));

    await expect(settle(finished(stream))).rejects.toThrow("the browser has gone");
  },
);

test("the time limit of verify includes the wait for a leader", async () => {
  const { client, clock, settle } = await start();
  vi.spyOn(client, "waitForLeader").mockReturnValue(pause(clock, 1500));
  const verify = vi
    .spyOn(RaftNode.prototype, "verify")
    .mockReturnValue(new Promise(() => undefined));
  onTestFinished(() => verify.mockRestore());
  const startedAt = clock.now();

  await expect(settle(client.verify({ timeoutMs: 2000 }))).rejects.toThrow("within 2000 ms");

  expect(clock.now() - startedAt).toBeLessThan(2100);
});

describe("a remote watch", () => {
  test("yields the present answer, and then only different ones", async () => {
    const { client, put, next, clock } = await start();
    const watch = client.watch("a");
    expect(await next(watch)).toBeUndefined();

    const second = watch.next();
    await put("b", 1);
    await clock.advance(1000);
    await put("a", new Set([1]));
    await clock.advance(100);

    expect((await second).value).toMatchObject({ answer: new Set([1]) });
    await put("a", 2);
    await put("a", 3);
    await clock.advance(100);
    expect(await next(watch)).toBe(3);
  });

  test("goes on after each member has crashed in turn", async () => {
    const board = boardOf();
    const members = await start(board);
    const { client, put, next, at, settle } = members;
    const watch = client.watch("a");
    await next(watch);

    for (const n of [1, 2, 3]) {
      const waiting = watch.next();
      await members.clock.advance(100);
      await at(n).kill();
      await put("a", n, (n % 3) + 1);
      expect((await settle(waiting)).value).toMatchObject({ answer: n });
      await settle((await members.start(n, board)).ready());
    }
  });

  test("runs its query at most every 10 ms, and never while nothing changes", async () => {
    let count = 0;
    const { client, put, next, clock } = await start(boardOf(() => (count += 1)));
    const watch = client.watch("a");
    await next(watch);
    const ended = watch.next();
    await clock.advance(100);

    count = 0;
    await clock.advance(60_000);
    expect(count).toBe(0);
    for (let ms = 0; ms < 100; ms += 1) await put("b", ms).then(() => clock.advance(1));
    expect(count).toBeGreaterThan(0);
    expect(count).toBeLessThanOrEqual((clock.now() - 60_100) / 10);

    await watch.return?.();
    expect(await ended).toEqual({ done: true, value: undefined });
    await clock.advance(100);
    count = 0;
    await put("a", 1);
    await clock.advance(100);
    expect(count).toBe(0);
  });

  test("throws the error of its query, and ends with its signal or its client", async () => {
    const { client, put, next, settle } = await start();
    const stop = new AbortController();
    const watches = [
      client.watch("a"),
      client.watch("b", { signal: stop.signal }),
      client.watch("c"),
    ];
    for (const watch of watches) await next(watch);
    const [failed, aborted, closed] = watches.map((watch) => watch.next().catch((error) => error));

    await put("a", "broken");
    expect(await settle(failed as Promise<unknown>)).toMatchObject({ code: "RAFT_QUERY_FAILED" });
    stop.abort();
    expect(await aborted).toMatchObject({ done: true });
    await settle(client.close());
    expect(await closed).toMatchObject({ done: true });
  });

  test("a slow local watch that has ended delays no other", async () => {
    const { at, put, clock, settle } = await start();
    const select = (ms: number) => (state: Record<string, unknown>) => {
      clock.leap(ms);
      return (state["values"] as Map<string, unknown>).get("a");
    };
    const [quick, slow] = [at(1).watch(select(0)), at(1).watch(select(100))];
    for (const watch of [quick, slow]) await settle(watch.next());
    const both = Promise.all([quick.next(), slow.next()]);
    await put("a", 1);
    await settle(both);
    const next = quick.next();

    await slow.return?.();
    const startedAt = clock.now();
    await put("a", 2);

    expect((await settle(next)).value).toBe(2);
    expect(clock.now() - startedAt).toBeLessThan(100);
  });

  test("skips the times at which its query waits", async () => {
    const notifier = new Notifier();
    const query = ({ values }: { values: Map<string, unknown> }, key: string) =>
      values.get(key) ?? notifier.wait(key);
    const { client, put, next, clock, settle } = await start({ ...boardOf(), query });
    await put("a", 1);
    const watch = client.watch("a");
    expect(await next(watch)).toBe(1);

    const second = watch.next();
    await put("a", undefined);
    await clock.advance(100);
    await put("a", 2);

    expect((await settle(second)).value).toMatchObject({ answer: 2 });
    expect(notifier.count("a")).toBe(0);
  });

  test("the members of a class refuse it", async () => {
    const cluster = Cluster.prepare({ size: 1 });
    await cluster.boot("n1", undefined, withClients(new Journal(), { clock: cluster.clock }));
    const client = RaftClient.connect(cluster.clientOptions());

    const first = cluster.clock.settle(client.watch(undefined).next());

    await expect(first).rejects.toMatchObject({ code: "RAFT_UNSUPPORTED", outcome: "rejected" });
  });
});

describe("a large input", () => {
  const MIB = "x".repeat(2 ** 20);
  const doubled = Array.from({ length: 40 }).reduce<unknown>((part) => [part, part], 0);

  test.each([
    ["one long text", MIB.repeat(100)],
    ["a text in a million places", Array(1e6).fill(MIB)],
    ["bytes", new Uint8Array(100 * 2 ** 20)],
  ])("with %s is refused before it is encoded", async (_, value) => {
    const { put } = await start();
    const refusal = { code: "RAFT_TOO_LARGE", outcome: "rejected" };

    await expect(put("a", value)).rejects.toMatchObject(refusal);
    expect(() => jsonCommand("put", ["a", value])).toThrow(expect.objectContaining(refusal));
  });

  test("one object in a trillion places is refused", () => {
    expect(() => jsonCommand("put", doubled)).toThrow("the input has more than");
  });

  test.each(["member", "client"])(
    "a %s refuses another one while unfinished ones fill an eighth of the heap, and small ones go on",
    async (caller) => {
      const { at, client, settle } = await start();
      const stop = new AbortController();
      const large = jsonCommand("put", ["a", MIB]);
      const send = (value: string, signal?: AbortSignal): Promise<unknown> =>
        caller === "member"
          ? at(1).propose("put", ["a", value], { signal })
          : client.propose(value === MIB ? large : jsonCommand("put", ["a", value]), { signal });
      const propose = (value: string) =>
        send(value, stop.signal).then(
          () => "done",
          ({ code }: { code: string }) => code,
        );
      const room = Math.floor(heapLimit() / 8 / 2 ** 20);

      const calls = [...Array.from({ length: room + 1 }, () => propose(MIB)), propose("small")];
      stop.abort();

      const codes = await Promise.all(calls);
      expect(codes.slice(-2)).toEqual(["RAFT_OVERLOADED", "RAFT_ABORTED"]);
      expect(codes.indexOf("RAFT_OVERLOADED")).toBeGreaterThanOrEqual(room - 1);
      await settle(send(MIB));
    },
  );
});
