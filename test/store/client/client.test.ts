import { getEventListeners } from "node:events";
import { describe, expect, test } from "vitest";
import { RaftError, rejection } from "../../../src/raft/errors.ts";
import { encodeCommand } from "../../../src/store/protocol/commands.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { Client, partsOf } from "../../../src/store/client/client.ts";
import { ASKS_NOBODY, failure, outcome, setUp, setUpBehindForwarding } from "../support/client.ts";
import { FakeCluster } from "../support/fake-cluster.ts";
import { seededRandom } from "../../support/random.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ProcessClock } from "../support/process-clock.ts";
import type { ClientLink } from "../../../src/raft/interfaces/transport.ts";

/** Creates three clients of one cluster. Each has its own random numbers and its own session. */
async function setUpThree(): Promise<{
  readonly clock: ManualClock;
  readonly cluster: FakeCluster;
  readonly clients: readonly [Client, Client, Client];
}> {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  const connect = (seed: number): Client =>
    Client.connect({ endpoints: ["n1:1"], link: cluster, clock, random: seededRandom(seed) });
  const clients = [connect(1), connect(2), connect(3)] as const;
  for (const client of clients) await outcome(clock, client.put("seed", 1));
  return { clock, cluster, clients };
}

describe("calls", () => {
  test("each method of the client returns its result with a log index", async () => {
    const { clock, client } = setUp();
    const run = <Value>(call: Promise<Value>): Promise<Value> => outcome(clock, call);

    expect(await run(client.put("a", "one"))).toEqual({
      index: 2,
      status: "ok",
      previous: undefined,
    });
    expect(await run(client.append("a", "+two", { previous: true }))).toEqual({
      index: 3,
      status: "ok",
      previous: { value: "one", modifiedIndex: 2 },
    });
    expect(await run(client.get("a"))).toEqual({ index: 3, value: "one+two", modifiedIndex: 3 });
    expect(await run(client.get("b"))).toEqual({
      index: 3,
      value: undefined,
      modifiedIndex: undefined,
    });
    expect(await run(client.increment("n", 5))).toMatchObject({ status: "ok", value: 5 });
    expect(await run(client.increment("n"))).toMatchObject({ status: "ok", value: 6 });
    for (const [key, by] of [
      ["a", 1],
      ["n", Number.MAX_SAFE_INTEGER],
    ] as const)
      expect(await run(client.increment(key, by).catch((error: unknown) => error))).toMatchObject({
        code: "RAFT_INVALID_COMMAND",
        outcome: "rejected",
        message: expect.stringContaining(`cannot increment "${key}"`),
      });
    const swap = client.compareAndSet("a", { type: "index", modifiedIndex: 2 }, "no");
    expect(await run(swap)).toMatchObject({ status: "mismatch", previous: { modifiedIndex: 3 } });
    const bytes = Uint8Array.of(0, 255, 7);
    await run(client.compareAndSet("b", { type: "absent" }, bytes));
    expect((await run(client.get("b"))).value).toEqual(bytes);
    expect(await run(client.delete("a", { previous: true }))).toMatchObject({
      previous: { value: "one+two" },
    });
    const transaction = client.transaction({
      then: [
        { type: "put", key: "x", value: "" },
        { type: "increment", key: "b", by: 1 },
      ],
    });
    expect(await run(transaction)).toMatchObject({
      status: "aborted",
      failedAt: 1,
      cause: { status: "wrong-type" },
    });
    const range = await run(client.range({ limit: 1, reverse: true }));
    expect(range.entries.map(({ key }) => key)).toEqual(["n"]);
    expect(range.more).toBe(true);
    expect((await run(client.status())).role).toBe("leader");
    expect((await run(client.waitForLeader())).address).toBe("n1:1");
  });

  test("the calls of one turn are sent in one frame, and only the first write opens a session", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.waitForLeader());
    expect(cluster.index).toBe(0);
    await outcome(clock, client.put("warm", "up"));
    cluster.frames.length = 0;

    const calls = Array.from({ length: 50 }, (_, n) => client.put(`key ${n}`, n));
    await outcome(clock, Promise.all(calls));

    expect(cluster.frames).toHaveLength(1);
    expect(cluster.index).toBe(3);
  });

  test("a transaction of more than 8 MiB rejects with RAFT_TOO_LARGE before it is sent", async () => {
    const { clock, client } = setUp();
    const value = "x".repeat(1024 * 1024);
    const operations = Array.from({ length: 9 }, (_, n) => {
      return { type: "put", key: `k${n}`, value } as const;
    });
    const error = await failure(clock, client.transaction({ then: operations }));
    expect(error).toMatchObject({ code: "RAFT_TOO_LARGE", outcome: "rejected" });
    expect(await outcome(clock, client.transaction({ then: operations.slice(2) }))).toMatchObject({
      status: "committed",
    });
  });

  test("a query of more than 16 KiB rejects with RAFT_TOO_LARGE before it is sent", async () => {
    const { clock, cluster, client } = setUp();
    const error = await failure(clock, client.range({ start: "k".repeat(16 * 1024) }));
    expect(error).toMatchObject({ code: "RAFT_TOO_LARGE", outcome: "rejected" });
    expect(cluster.dialled).toEqual([]);
  });

  test("a range with a lone surrogate in a bound rejects with RAFT_INVALID_COMMAND", async () => {
    const { clock, cluster, client } = setUp();
    for (const range of [{ start: "\ud83d" }, { end: "k\udc00" }]) {
      const error = await failure(clock, client.range(range));
      expect(error).toMatchObject({ code: "RAFT_INVALID_COMMAND", outcome: "rejected" });
    }
    expect(cluster.dialled).toEqual([]);
  });

  test("a local read is answered by a node that is not the leader", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n2:1"] });
    await outcome(clock, client.put("k", "v"));
    const other = Client.connect({ endpoints: ["n3:1"], link: cluster, clock });
    cluster.dialled.length = 0;
    cluster.leader = undefined;

    const read = await outcome(clock, other.get("k", { consistency: "local" }));

    expect(read.value).toBe("v");
    expect(cluster.dialled).toEqual(["n3"]);
    const error = await failure(clock, other.get("k", { timeoutMs: 500 }));
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  });

  test("an undefined option of the client or of a call has its default value", async () => {
    const { clock, client } = setUp({ timeoutMs: undefined, maxInFlight: undefined });
    await outcome(clock, client.put("k", "v", { signal: undefined, timeoutMs: undefined }));
    const get = client.get("k", { consistency: undefined });
    const range = client.range({ start: undefined, limit: undefined, reverse: undefined });

    expect(await outcome(clock, get)).toMatchObject({ value: "v" });
    expect((await outcome(clock, range)).entries).toHaveLength(1);
  });

  test("calls that share a signal add a single listener to it, and remove it when all have settled", async () => {
    const { clock, client } = setUp();
    const { signal } = new AbortController();
    const calls = Array.from({ length: 20 }, (_, n) => client.put(`k${n}`, "v", { signal }));

    expect(getEventListeners(signal, "abort")).toHaveLength(1);
    await outcome(clock, Promise.all(calls));
    expect(getEventListeners(signal, "abort")).toHaveLength(0);
  });
});

describe("finding the leader", () => {
  test("the client follows a redirect to an address that is not one of its endpoints", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    cluster.leader = "n9";

    await outcome(clock, client.put("k", "v"));

    expect(cluster.dialled).toEqual(["n1", "n9"]);
  });

  test("the client tries every endpoint if no node names the leader", async () => {
    const { clock, cluster, client } = setUp();
    cluster.hints = false;
    cluster.down.add("n2");
    cluster.leader = "n3";

    await outcome(clock, client.put("k", "v"));

    expect(cluster.dialled).toEqual(["n1", "n2", "n3"]);
  });

  test("the client does not retry in a tight loop if all nodes name a leader that is down", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1", "n2:1"] });
    cluster.leader = "n2";
    await outcome(clock, client.put("k", "v"));
    cluster.dialled.length = 0;

    // From now on, n7 is the leader according to both nodes.
    Object.defineProperty(cluster, "leader", { get: () => "n7" });
    cluster.down.add("n7");
    const error = await failure(clock, client.put("k", "w", { timeoutMs: 5000 }));

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    // That is about ten attempts per second.
    expect(cluster.dialled.length).toBeLessThan(60);
  });

  test("the client needs no pause to pass a dead leader and a node that still names it", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    const diedAt = clock.now();
    cluster.dialled.length = 0;

    cluster.down.add("n1");
    cluster.cut("n1");
    const call = client.put("k", "w");
    await clock.until(() => cluster.dialled.includes("n1"));
    cluster.leader = "n2";
    await clock.settle(call);

    expect(clock.now()).toBe(diedAt);
  });

  test("the client tries another node if connecting takes too long", async () => {
    const { clock, cluster, client } = setUp({ attemptTimeoutMs: 500 });
    cluster.deaf.add("n1");
    cluster.leader = "n2";

    await outcome(clock, client.put("k", "v"), 600);

    expect(cluster.dialled).toEqual(["n1", "n2"]);
  });

  test("the client tries another node if the leader does not answer", async () => {
    const { clock, cluster, client } = setUp({ ...ASKS_NOBODY, attemptTimeoutMs: 500 });
    await outcome(clock, client.put("k", 0));
    cluster.script.push("swallow");

    const call = client.increment("k");
    await clock.advance(499);
    expect(cluster.dialled).toEqual(["n1"]);
    cluster.leader = "n2";

    expect((await outcome(clock, call, 100)).value).toBe(1);
    expect(cluster.dialled).toEqual(["n1", "n2"]);
  });

  test("waitForLeader waits until a node leads, and returns the status of that node", async () => {
    const { clock, cluster, client } = setUp();
    cluster.leader = undefined;
    const call = client.waitForLeader();
    await clock.advance(3000);
    cluster.leader = "n3";

    expect((await outcome(clock, call)).id).toBe("n3");
  });
});

describe("addresses that cannot be reached", () => {
  test("the client tries an unreachable leader address once, and then the other endpoints", async () => {
    const { clock, cluster, client } = setUpBehindForwarding();
    cluster.leader = "n3";
    const startedAt = clock.now();

    await outcome(clock, client.put("k", "v"));

    expect(cluster.dialled).toEqual(["n1", "inner-n3", "n2", "n3"]);
    // An address that the client has learned has 250 ms for a sign of life.
    expect(clock.now() - startedAt).toBeLessThan(300);
  });

  test("an unreachable endpoint is not tried again before the others", async () => {
    const { clock, cluster, client } = setUp();
    cluster.leader = undefined;
    cluster.deaf.add("n1");
    const call = client.put("k", "v");
    await clock.advance(1750);
    expect(cluster.dialled.filter((node) => node === "n1")).toHaveLength(1);
    cluster.leader = "n3";
    const electedAt = clock.now();

    await outcome(clock, call);

    expect(clock.now() - electedAt).toBeLessThan(500);
  });

  test("the client finds a leader that was down for a moment again within 600 ms", async () => {
    const { clock, cluster, client } = setUp({ random: () => 0.999 });
    cluster.leader = "n3";
    await outcome(clock, client.put("k", "v"));
    cluster.down.add("n3");
    cluster.cut("n3");
    const call = client.put("k", "w");
    await clock.advance(700);
    cluster.down.delete("n3");
    const backAt = clock.now();

    await outcome(clock, call);

    expect(clock.now() - backAt).toBeLessThan(600);
  });

  test("the timeout error names an unreachable leader's address and says what to do", async () => {
    const { clock, cluster, client } = setUpBehindForwarding({ endpoints: ["n1:1"] });
    cluster.leader = "n3";

    for (const timeoutMs of [9000, 500]) {
      const error = await failure(clock, client.put("k", "v", { timeoutMs }));

      expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
      expect(error.message).toContain(`no answer from a leader within ${timeoutMs} ms`);
      expect(error.message).toMatch(/no (connection to|answer from) inner-n3:1/);
      expect(error.message).toContain("n3 leads, and its address is inner-n3:1");
      expect(error.message).toContain("if the members cannot pass this client on");
      expect(error.cause).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
    }
  });

  test("the timeout error names every address that failed, and why", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1", "n2:1"] });
    cluster.down.add("n1");
    cluster.refusing.set("n2", new RaftError("RAFT_OVERLOADED", "no room for more clients"));

    const error = await failure(clock, client.get("k", { timeoutMs: 1000 }));

    expect(error.code).toBe("RAFT_TIMEOUT");
    expect(error.message).toContain("n1:1 is down");
    expect(error.message).toContain("n2:1: no room for more clients");
  });

  test("a client for which a node has no room tries less and less often", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    cluster.refusing.set("n1", new RaftError("RAFT_OVERLOADED", "no room for more clients"));

    await failure(clock, client.get("k", { timeoutMs: 10_000 }));

    expect(cluster.dialled.length).toBeLessThan(20);
  });

  test("a node that closes each connection without an answer is avoided and named in the timeout error", async () => {
    const { clock, cluster, client } = setUp();
    cluster.closing.add("n3");
    cluster.leader = "n3";

    const error = await failure(clock, client.get("k", { timeoutMs: 1000 }));

    expect(error.message).toContain("n3:1: the connection was closed");
    expect(cluster.dialled.filter((node) => node === "n3").length).toBeLessThanOrEqual(2);
  });

  test("the timeout error does not mention failures from before the call", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1", "n2:1"] });
    cluster.down.add("n1");
    await failure(clock, client.get("k", { timeoutMs: 1000 }));
    cluster.down.delete("n1");
    cluster.leader = undefined;

    const error = await failure(clock, client.get("k", { timeoutMs: 1000 }));

    expect(error.message).toBe("no answer from a leader within 1000 ms");
  });
});

describe("nodes that refuse the client", () => {
  const refusal = new RaftError("RAFT_HANDSHAKE_REFUSED", "no clients are served here");

  test("calls reject at once if every endpoint refuses the client", async () => {
    const { clock, cluster, client } = setUp();
    for (const node of ["n1", "n2", "n3"]) cluster.refusing.set(node, refusal);

    const calls = Promise.allSettled([client.put("k", "v"), client.get("k"), client.status()]);

    const expected = { code: "RAFT_HANDSHAKE_REFUSED", outcome: "rejected" };
    for (const call of await outcome(clock, calls, 500)) {
      expect(call).toMatchObject({ status: "rejected", reason: expected });
      expect(call).toHaveProperty("reason.message", "no clients are served here");
    }
    expect(cluster.dialled).toEqual(["n1", "n2", "n3"]);
  });

  test("the client uses the only endpoint that does not refuse it", async () => {
    const { clock, cluster, client } = setUp();
    cluster.refusing.set("n1", refusal).set("n2", refusal);
    cluster.leader = "n3";

    await outcome(clock, client.put("k", "v"), 500);

    expect(cluster.dialled).toEqual(["n1", "n2", "n3"]);
  });

  test("a write that may have been applied is unknown if the node refuses the client afterwards", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    await outcome(clock, client.put("n", 0));
    cluster.script.push("apply and disconnect");
    for (const node of cluster.members) cluster.refusing.set(node, refusal);

    const error = await failure(clock, client.increment("n"));

    expect(error).toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED", outcome: "unknown" });
  });

  test("the client waits until an overloaded node accepts its connection", async () => {
    const { clock, cluster, client } = setUp({ endpoints: ["n1:1"] });
    cluster.refusing.set("n1", new RaftError("RAFT_OVERLOADED", "no room for more clients"));
    const call = client.put("k", "v");
    await clock.advance(3000);
    cluster.refusing.clear();

    expect(await outcome(clock, call, 500)).toMatchObject({ status: "ok" });
  });
});

describe("busy nodes", () => {
  test("the client stays connected to a node that answers late but steadily", async () => {
    const { clock, cluster, client } = setUp({ ...ASKS_NOBODY, attemptTimeoutMs: 500 });
    await outcome(clock, client.put("warm", "up"));
    cluster.script.push("hold", "hold", "hold", "hold");
    const calls = Promise.all([1, 2, 3, 4].map((n) => client.put("k", n)));
    for (let n = 0; n < 4; n += 1) {
      await clock.advance(400);
      cluster.release(1);
      await clock.settle();
    }
    await outcome(clock, calls);
    expect(cluster.dialled).toEqual(["n1"]);
    expect(cluster.index).toBe(6);
  });

  test("the client leaves a node that answers new requests, but neither the oldest one nor a ping", async () => {
    const { clock, cluster, client } = setUp({ attemptTimeoutMs: 500, timeoutMs: 2000 });
    await outcome(clock, client.put("warm", "up"));
    cluster.script.push("swallow");
    const call = client.put("k", "v");
    for (let passed = 0; passed < 700; passed += 100) {
      await clock.advance(100);
      await outcome(clock, client.get("warm"));
    }
    await outcome(clock, call);
    expect(cluster.dialled.length).toBeGreaterThan(1);
  });
});

describe("writes that are sent again", () => {
  test("rules 61 and 62: a retry gets the first result if the connection was lost after the write was applied", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("n", 0));
    cluster.script.push("apply and disconnect");

    const write = await outcome(clock, client.increment("n"));

    expect(write).toEqual({
      index: 3,
      status: "ok",
      value: 1,
      previous: { value: 0, modifiedIndex: 2 },
    });
    expect(cluster.index).toBe(4);
    expect((await outcome(clock, client.get("n"))).value).toBe(1);
  });

  test("writes count once if the old leader's copies are applied before or after the retries", async () => {
    for (const late of [false, true]) {
      const { clock, cluster, client } = setUp();
      await outcome(clock, client.put("n", 0));
      cluster.script.push("hold", "hold", "hold");
      const calls = [client.increment("n"), client.increment("n"), client.increment("n")];
      await clock.settle();
      if (!late) cluster.release();
      cluster.leader = "n2";
      cluster.cut("n1");
      await outcome(clock, Promise.all(calls));
      if (late) cluster.release();

      const values = (await Promise.all(calls)).map(({ value }) => value);
      expect(values).toEqual([1, 2, 3]);
      expect((await outcome(clock, client.get("n"))).value).toBe(3);
    }
  });

  test("a late copy of a write that has timed out is not applied after the next write", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "first"));
    cluster.script.push("hold");
    const error = await failure(clock, client.put("k", "late", { timeoutMs: 100 }));
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });

    await outcome(clock, client.put("k", "second"));
    cluster.release();
    await clock.settle();

    expect((await outcome(clock, client.get("k"))).value).toBe("second");
  });

  test("an invalid answer closes the connection, and the write still counts once", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("n", 0));
    cluster.script.push("hold");
    const call = client.increment("n");
    await clock.settle();
    const [held] = cluster.held.splice(0);
    if (held === undefined) throw new Error("nothing is held");
    cluster.apply(held.command);
    held.handler.completed(held.requestId, cluster.index, {
      type: "applied",
      index: 0,
      result: { status: "ok" },
    });

    expect((await outcome(clock, call)).value).toBe(1);
    expect(cluster.dialled).toEqual(["n1", "n2", "n1"]);
  });
});

test("a redirect in an invalid frame does not make the client leave the next node", async () => {
  const { clock, cluster, client } = setUp();
  await outcome(clock, client.put("n", 0));
  cluster.script.push("hold", "hold");
  const calls = Promise.all([client.increment("n"), client.increment("n")]);
  await clock.settle();
  const [first, second] = cluster.held.splice(0);
  cluster.leader = "n2";
  first?.handler.failed(first.requestId, rejection("RAFT_NOT_LEADER", "n1 leads no more"));
  second?.handler.completed(second.requestId, cluster.index, {
    type: "applied",
    index: 0,
    result: { status: "ok" },
  });
  await outcome(clock, calls);

  expect((await outcome(clock, client.get("n"))).value).toBe(2);
  expect(cluster.dialled).toEqual(["n1", "n2"]);
});

describe("the outcome of failed calls (rule 60)", () => {
  test("a write succeeds if its answer arrives in time, but the process is blocked for longer than the time limit", async () => {
    const { clock, cluster } = setUp();
    const own = new ProcessClock(clock);
    const link: ClientLink = {
      connect: (address, handler, signal) => {
        const onFrame = (frame: Uint8Array): void => own.onEvent(() => handler.onFrame(frame));
        return cluster.connect(address, { onFrame, onClose: () => undefined }, signal);
      },
      close: () => cluster.close(),
    };
    const client = Client.connect({ endpoints: ["n1:1"], link, clock: own, random: () => 0 });
    await outcome(clock, client.put("k", 1));
    cluster.script.push("hold");
    const call = client.put("k", 2, { timeoutMs: 100 });
    await clock.settle();
    own.pause();
    cluster.release();
    await clock.advance(200);
    own.resume();
    expect(await outcome(clock, call)).toMatchObject({ status: "ok" });
  });

  test("a write that was never sent is rejected", async () => {
    const { clock, cluster, client } = setUp();
    for (const node of ["n1", "n2", "n3"]) cluster.down.add(node);

    const error = await failure(clock, client.put("k", "v", { timeoutMs: 300 }));

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    expect(error.cause).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
  });

  test("the timeout error says whether the call needed a leader or any node", async () => {
    const { clock, cluster, client } = setUp({ timeoutMs: 300 });
    for (const node of ["n1", "n2", "n3"]) cluster.down.add(node);

    const text = async (call: Promise<unknown>): Promise<string> =>
      (await failure(clock, call)).message;

    expect(await text(client.get("k"))).toContain("from a leader");
    expect(await text(client.waitForLeader())).toContain("from a leader");
    expect(await text(client.put("k", "v"))).toContain("from a leader");
    expect(await text(client.status())).toContain("from any node");
    expect(await text(client.get("k", { consistency: "local" }))).toContain("from any node");
  });

  test("the timeout error has no cause if other calls have succeeded since the last failure", async () => {
    const { clock, cluster, client } = setUp();
    cluster.leader = "n2";
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("hold");

    const error = await failure(clock, client.put("k", "w", { timeoutMs: 300 }));

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
    expect(error.cause).toBeUndefined();
  });

  test("a write that every node has refused is rejected", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.leader = undefined;

    const error = await failure(clock, client.put("k", "w", { timeoutMs: 300 }));

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  });

  test("a write that is in flight at its deadline is unknown", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("swallow");

    const call = client.put("k", "w", { timeoutMs: 300 });
    await clock.advance(299);
    const error = await failure(clock, call, 5);

    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
  });

  test("a write is unknown if its retries are refused after an unknown attempt", async () => {
    for (const fate of ["leadership lost", "swallow"] as const) {
      const { clock, cluster, client } = setUp({ attemptTimeoutMs: 50 });
      await outcome(clock, client.put("k", "v"));
      cluster.script.push(fate);
      const call = client.put("k", "w", { timeoutMs: 500 });
      await clock.until(() => cluster.script.length === 0);
      cluster.leader = undefined;

      const error = await failure(clock, call);

      expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
    }
  });

  test("a write that is too large is rejected at the first attempt, and unknown after an unknown one", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("too large", "leadership lost", "too large");
    const first = await failure(clock, client.put("k", "w"));
    const second = await failure(clock, client.put("k", "w"));

    expect(first).toMatchObject({ code: "RAFT_TOO_LARGE", outcome: "rejected" });
    expect(second).toMatchObject({ code: "RAFT_TOO_LARGE", outcome: "unknown" });
  });

  test("an aborted write is rejected if it was not sent and otherwise unknown, and an aborted read is rejected", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("swallow");
    cluster.readScript.push("swallow");
    const early = new AbortController();
    const late = new AbortController();

    const unsent = client.put("k", "w", { signal: early.signal });
    unsent.catch(() => undefined);
    await Promise.resolve();
    early.abort();
    const sent = client.put("k", "w", { signal: late.signal });
    const read = client.get("k", { signal: late.signal });
    for (const call of [sent, read]) call.catch(() => undefined);
    await clock.settle();
    late.abort(new Error("enough"));

    expect(await failure(clock, unsent)).toMatchObject({
      code: "RAFT_ABORTED",
      outcome: "rejected",
    });
    const error = await failure(clock, sent);
    expect(error).toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
    expect(error.cause).toMatchObject({ message: "enough" });
    expect(await failure(clock, read)).toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" });
    const already = client.put("k", "w", { signal: AbortSignal.abort() });
    expect(await failure(clock, already)).toMatchObject({ code: "RAFT_ABORTED" });
  });

  test("close rejects unfinished calls with the correct outcome, and leaves no connection or timer", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    cluster.script.push("swallow");
    const sent = failure(clock, client.put("k", "w"));
    await clock.settle();
    const unsent = failure(clock, client.put("k", "x"));

    await outcome(clock, client.close());

    expect(await sent).toMatchObject({ code: "RAFT_STOPPED", outcome: "unknown" });
    expect(await unsent).toMatchObject({ code: "RAFT_STOPPED", outcome: "rejected" });
    expect(await failure(clock, client.get("k"))).toMatchObject({ code: "RAFT_STOPPED" });
    expect(cluster.connections).toBe(0);
    expect(cluster.closed).toBe(true);
    expect(clock.timers).toBe(0);
  });

  test("close leaves no connection or timer while the client connects or waits for a retry", async () => {
    for (const trouble of ["deaf", "down"] as const) {
      const { clock, cluster, client } = setUp();
      for (const node of ["n1", "n2", "n3"]) cluster[trouble].add(node);
      const call = failure(clock, client.put("k", "v"));
      await clock.advance(500);

      await outcome(clock, client.close());

      expect(await call).toMatchObject({ code: "RAFT_STOPPED", outcome: "rejected" });
      expect(clock.timers).toBe(0);
      expect(cluster.connections).toBe(0);
    }
  });
});

describe("sessions", () => {
  test("a write that starts after the session has expired gets a new session", async () => {
    const { clock, cluster, client } = setUp({}, { sessionTimeoutMs: 1000 });
    await outcome(clock, client.put("k", "v"));
    cluster.time = 5000;

    const write = await outcome(clock, client.put("k", "w", { previous: true }));

    expect(write.previous).toEqual({ value: "v", modifiedIndex: 2 });
    expect(write.index).toBe(5);
  });

  test("rule 61: a write that was in flight when the session expired is unknown and not sent again", async () => {
    const { clock, cluster, client } = setUp({}, { sessionTimeoutMs: 1000 });
    await outcome(clock, client.put("n", 0));
    cluster.script.push("apply and disconnect");
    const call = client.increment("n");
    await clock.until(() => cluster.script.length === 0);
    cluster.time = 5000;

    expect(await failure(clock, call)).toMatchObject({
      code: "RAFT_SESSION_EXPIRED",
      outcome: "unknown",
    });
    expect((await outcome(clock, client.get("n"))).value).toBe(1);
    expect((await outcome(clock, client.increment("n"))).value).toBe(2);
  });

  test("a client gets a new session if its old one was evicted", async () => {
    const { clock, cluster, client } = setUp({}, { maxSessions: 1 });
    const other = Client.connect({ endpoints: ["n1:1"], link: cluster, clock, random: () => 0 });
    for (let round = 0; round < 3; round++) {
      await outcome(clock, client.increment("n"));
      await outcome(clock, other.increment("n"));
    }
    expect((await outcome(clock, client.get("n"))).value).toBe(6);
  });

  test("clients get the results of their own writes after their cluster was replaced by a new one", async () => {
    const { clock, cluster, clients } = await setUpThree();
    const [, second] = clients;

    cluster.replace();
    for (const client of clients) await outcome(clock, client.put("seed", 1));
    await outcome(clock, second.put("paid", "4711"));

    expect((await outcome(clock, second.get("paid"))).value).toBe("4711");
  });

  test("a write in flight is unknown if its cluster is replaced by one that uses the same session id", async () => {
    const { clock, cluster, clients } = await setUpThree();
    const [client] = clients;
    cluster.script.push("swallow");
    const failed = failure(clock, client.put("k", "mine"));
    await clock.settle();

    cluster.replace();
    const stranger = { sessionKey: 7n, sessionId: 1 };
    cluster.apply(encodeSessionCommand({ type: "open", sessionKey: stranger.sessionKey }));
    for (const sequence of [1, 2, 3]) {
      const payload = encodeCommand({ type: "put", key: "theirs", value: sequence });
      const place = { ...stranger, sequence, lowestOutstanding: 1 };
      cluster.apply(encodeSessionCommand({ type: "command", ...place, payload }));
    }

    expect(await failed).toMatchObject({ code: "RAFT_SESSION_EXPIRED", outcome: "unknown" });
    expect((await outcome(clock, client.get("k"))).value).toBeUndefined();
  });

  test("a write that finds no room in its session times out because of RAFT_OVERLOADED", async () => {
    const { clock, cluster, client } = setUp({}, { maxResultsPerSession: 1 });
    await outcome(clock, client.put("k", 0));
    cluster.script.push("swallow");
    const first = failure(clock, client.put("k", 1, { timeoutMs: 900 }));
    await clock.settle();

    const second = failure(clock, client.put("k", 2, { timeoutMs: 500 }));

    expect(await second).toMatchObject({
      code: "RAFT_TIMEOUT",
      outcome: "rejected",
      message: expect.stringContaining("ms (overloaded: the session has too many writes"),
      cause: { code: "RAFT_OVERLOADED" },
    });
    await first;
  });

  test("a write that the members cannot decode rejects with RAFT_INVALID_COMMAND", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", 1));
    const refused = { type: "refused", reason: "invalid-command" };
    cluster.store.stateMachine.apply = () => [refused];

    expect(await failure(clock, client.put("k", 2))).toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      outcome: "rejected",
      cause: { code: "RAFT_INVALID_COMMAND" },
    });
  });

  test("close ends the session of the client", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", "v"));
    await outcome(clock, client.close());
    await clock.settle();
    expect(cluster.index).toBe(3);
  });
});

describe("back-pressure", () => {
  test("rule 70: the client retries at an overloaded node with growing waits", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("n", 0));
    cluster.script.push(...Array.from({ length: 6 }, () => "overloaded" as const));

    const write = await outcome(clock, client.increment("n"));

    expect(write.value).toBe(1);
    expect(cluster.dialled).toEqual(["n1"]);
    // The waits take at least 10 + 20 + 40 + 80 + 100 + 100 ms.
    expect(clock.now()).toBeGreaterThan(340);
  });

  test("the wait after a refused poll is short again once a poll was answered", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", 0));

    for (let round = 0; round < 12; round += 1) {
      const startedAt = clock.now();
      cluster.readScript.push("overloaded");
      await outcome(
        clock,
        partsOf(client).calls.poll({ type: "get", key: "k" }, () => 0, {}),
      );

      expect(clock.now() - startedAt).toBeLessThan(100);
    }
  });

  test("the waits keep growing if a node answers one poll and refuses many others", async () => {
    const { clock, cluster, client } = setUp();
    await outcome(clock, client.put("k", 0));
    const { calls } = partsOf(client);
    const fates = Array.from({ length: 10_000 }, (_, at) => (at % 100 ? "overloaded" : "apply"));
    cluster.readScript.push(...fates);
    const poll = (): unknown =>
      cluster.readScript.length > 0 &&
      calls.poll({ type: "get", key: "k" }, () => 0, {}).then(poll, () => 0);

    for (let polls = 0; polls < 100; polls += 1) poll();
    await clock.advance(2000);

    expect(fates.length - cluster.readScript.length).toBeLessThan(1200);
    await outcome(clock, client.close());
  });

  test("calls beyond maxPending are refused at once, and calls beyond maxInFlight wait", async () => {
    const { clock, cluster, client } = setUp({ maxPending: 100, maxInFlight: 10 });
    await outcome(clock, client.put("k", "v"));
    const calls = Array.from({ length: 100 }, () => client.increment("n"));

    const refused = await failure(clock, client.increment("n"));
    expect(refused).toMatchObject({ code: "RAFT_OVERLOADED", outcome: "rejected" });
    const results = await outcome(clock, Promise.all(calls));

    expect(new Set(results.map(({ value }) => value)).size).toBe(100);
    expect(cluster.index).toBe(102);
  });
});
