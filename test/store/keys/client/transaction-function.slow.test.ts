/** Tests of transactions as functions. The fake cluster applies writes of other clients at any moment. */

import { getEventListeners } from "node:events";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import type { TransactionClient } from "../../../../src/store/keys/client/transactions.ts";
import { fromStored, type PlainValue } from "../../../../src/store/protocol/values.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { Cluster } from "../../../support/cluster.ts";
import { seededRandom } from "../../../support/random.ts";
import { failure, outcome, setUp, type Setup } from "../../support/client.ts";
import type { FakeCluster } from "../../support/fake-cluster.ts";
import { operation } from "../../support/histories.ts";

/** Applies a command of another client at once. */
function write(cluster: FakeCluster, command: StoreCommand): void {
  cluster.apply(encodeSessionCommand({ type: "plain", payload: encodeCommand(command) }));
}

/** Moves 1 from one key to the other. */
function move(cluster: FakeCluster, from: string, to: string): void {
  const then = [
    { type: "increment", key: from, by: -1 },
    { type: "increment", key: to, by: 1 },
  ] as const;
  write(cluster, { type: "transaction", when: [], then, else: [] });
}

/** Creates a client whose session is open, and a cluster with the keys `a` and `b`, which are 50 each. */
async function setUpAccounts(): Promise<Setup> {
  const setup = setUp();
  const then = ["a", "b"].map((key) => ({ type: "put", key, value: 50 }) as const);
  await outcome(setup.clock, setup.client.transaction({ then }));
  return setup;
}

async function valueOf({ clock, client }: Setup, key: string): Promise<PlainValue | undefined> {
  return (await outcome(clock, client.get(key))).value;
}

/** Reads `a`, calls `between`, reads `b`, and returns the sum. */
async function sum(tx: TransactionClient, between?: () => void): Promise<number> {
  const a = await tx.get("a");
  between?.();
  return Number(a) + Number(await tx.get("b"));
}

test("a function returns only if all values that it read were current at one log index", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  const sums: number[] = [];
  const call = client.transaction(async (tx) => {
    const isFirst = sums.length === 0;
    sums.push(await sum(tx, () => isFirst && move(cluster, "a", "b")));
    return sums.at(-1);
  });
  expect(await outcome(clock, call)).toBe(100);
  expect(sums).toEqual([101, 100]);
  await client.close();
});

test("a function that finds no value for a key returns only if this was so when the others were current", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  const then = [
    { type: "put", key: "a", value: 100 },
    { type: "delete", key: "b" },
  ] as const;
  const call = client.transaction(async (tx) => {
    const a = await tx.get("a");
    if (a === 50) write(cluster, { type: "transaction", when: [], then, else: [] });
    return [a, await tx.get("b")];
  });
  expect(await outcome(clock, call)).toEqual([100, undefined]);
  await client.close();
});

test("a function throws an error only if all values that it read were current at one log index", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  const errors: Error[] = [];
  const call = client.transaction(async (tx) => {
    const isFirst = errors.length === 0;
    const total = await sum(tx, () => isFirst && move(cluster, "a", "b"));
    tx.put("a", 0);
    errors.push(new Error(`the total is ${total}`));
    throw errors.at(-1);
  });
  const error = await failure(clock, call);
  expect(errors.map(({ message }) => message)).toEqual(["the total is 101", "the total is 100"]);
  expect(error).toBe(errors[1]);
  expect(await valueOf(setup, "a")).toBe(49);
  await client.close();
});

test("the writes of a function take effect only if all values that it read are still current", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  let runs = 0;
  const call = client.transaction(async (tx) => {
    const [a, absent] = await Promise.all([tx.get("a"), tx.get("new")]);
    runs += 1;
    if (runs === 1) write(cluster, { type: "increment", key: "a", by: 5 });
    if (runs === 2) write(cluster, { type: "put", key: "new", value: "n" });
    tx.put("a", Number(a) + 1);
    return absent;
  });
  expect(await outcome(clock, call)).toBe("n");
  expect(runs).toBe(3);
  expect(await valueOf(setup, "a")).toBe(56);
  await client.close();
});

test("a function runs again until timeoutMs has passed, after growing waits", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  const startedAt = clock.now();
  const runs: number[] = [];
  const call = client.transaction(
    async (tx) => {
      runs.push(clock.now() - startedAt);
      tx.put("b", Number(await tx.get("a")));
      write(cluster, { type: "increment", key: "a", by: 1 });
    },
    { timeoutMs: 400 },
  );
  expect(await failure(clock, call)).toMatchObject({
    code: "RAFT_TIMEOUT",
    outcome: "rejected",
    message: expect.stringContaining("within 400 ms; conflicts with other writes: 7") as string,
  });
  expect(runs).toEqual([0, 10, 30, 70, 150, 250, 350]);
  expect(clock.now() - startedAt).toBe(400);
  await client.close();
});

test("a function that only reads writes nothing to the log while nothing changes", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  const { index } = cluster;
  const call = client.transaction(async (tx) => [await sum(tx), await tx.get("absent")]);
  expect(await outcome(clock, call)).toEqual([100, undefined]);
  expect(cluster.index).toBe(index);
  await client.close();
});

test("a function does not run again if it is unknown whether its writes have taken effect", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  let runs = 0;
  const increase = async (tx: TransactionClient): Promise<void> => {
    runs += 1;
    tx.put("a", Number(await tx.get("a")) + 1);
  };
  cluster.script.push("hold");
  const late = client.transaction(increase, { timeoutMs: 1_000 });
  expect(await failure(clock, late)).toMatchObject({
    code: "RAFT_TIMEOUT",
    outcome: "unknown",
  });
  expect(runs).toBe(1);
  cluster.release();
  expect(await valueOf(setup, "a")).toBe(51);

  cluster.script.push("apply and disconnect");
  await outcome(clock, client.transaction(increase));
  expect(runs).toBe(2);
  expect(await valueOf(setup, "a")).toBe(52);
  await client.close();
});

async function addOne(tx: TransactionClient): Promise<void> {
  tx.put("a", Number(await tx.get("a")) + 1);
}

test("transactions that wait after a conflict add a single listener to the signal that they share", async () => {
  const { clock, client } = await setUpAccounts();
  const { signal } = new AbortController();
  const calls = Promise.all(
    Array.from({ length: 12 }, () => client.transaction(addOne, { signal, timeoutMs: 60_000 })),
  );
  await clock.advance(1);
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  await outcome(clock, calls);
  expect(getEventListeners(signal, "abort")).toHaveLength(0);
  await client.close();
});

test("a transaction that reads only what it has written has no conflicts, also if it increments and appends", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  let runs = 0;
  const call = client.transaction(async (tx) => {
    runs += 1;
    tx.increment("a");
    tx.append("log", "x");
    tx.put("b", 1);
    const b = await tx.get("b");
    write(cluster, { type: "increment", key: "a", by: 1 });
    write(cluster, { type: "append", key: "log", value: "y" });
    write(cluster, { type: "put", key: "b", value: 2 });
    return b;
  });
  expect(await outcome(clock, call)).toBe(1);
  expect(runs).toBe(1);
  const values = ["a", "log", "b"].map((key) => valueOf(setup, key));
  expect(await Promise.all(values)).toEqual([52, "yx", 1]);
  await client.close();
});

test("a read sees the writes before it and not those after it, also if calls do not wait for each other", async () => {
  const { clock, client } = await setUpAccounts();
  const call = client.transaction((tx) => {
    const reads = [tx.get("a")];
    tx.increment("a", 2);
    reads.push(tx.get("a"));
    tx.put("a", "text");
    reads.push(tx.get("a"));
    tx.delete("a");
    return Promise.all([...reads, tx.get("a")]);
  });
  expect(await outcome(clock, call)).toEqual([50, 52, "text", undefined]);
  await client.close();
});

/** Calls the method of the operation. Returns the result of a `get`. */
async function perform(
  tx: TransactionClient,
  what: KeyOperation<PlainValue>,
): Promise<PlainValue | undefined> {
  if (what.type === "get") return tx.get(what.key);
  if (what.type === "put") tx.put(what.key, what.value, { ttlMs: what.ttlMs });
  if (what.type === "append") tx.append(what.key, what.value);
  if (what.type === "increment") tx.increment(what.key, what.by);
  if (what.type === "delete") tx.delete(what.key);
  return undefined;
}

test("a function reads and writes the same values as a list of the same operations", async () => {
  const supported = operation.filter(({ type }) => type !== "compare-and-set");
  const lists = fc.array(supported, { minLength: 1, maxLength: 8 });
  await fc.assert(
    fc.property(lists, lists, async (before, stored) => {
      const operations = stored.map((each) =>
        each.type === "put" ? { ...each, value: fromStored(each.value) } : each,
      ) as KeyOperation<PlainValue>[];
      const [one, other] = [setUp(), setUp()];
      for (const { cluster } of [one, other]) {
        for (const each of before) write(cluster, each);
      }
      const expected = await outcome(one.clock, one.client.transaction({ then: operations }));
      const values: unknown[] = [];
      const call = other.client.transaction(async (tx) => {
        for (const each of operations) {
          const value = await perform(tx, each);
          if (each.type === "get") values.push(value);
        }
      });
      if (expected.status === "committed") {
        await outcome(other.clock, call);
        const reads = expected.results.filter((_, at) => operations[at]?.type === "get");
        expect(values).toEqual(reads.map(({ previous }) => previous?.value));
      } else {
        const refusal = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };
        expect(await failure(other.clock, call)).toMatchObject(refusal);
      }
      const states = [one, other].map(({ clock, client }) => outcome(clock, client.range()));
      const [entries, others] = (await Promise.all(states)).map((range) =>
        range.entries.map(({ key, value }) => [key, value]),
      );
      expect(others).toEqual(entries);
    }),
    { numRuns: 60 },
  );
});

test("a call of tx after the end of the function throws an error and has no effect", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  const leaked = await outcome(
    clock,
    client.transaction((tx) => ({ tx })),
  );
  const refusal = expect.objectContaining({ code: "RAFT_INVALID_COMMAND" }) as Error;
  expect(() => leaked.tx.put("a", 0)).toThrow(refusal);
  await expect(leaked.tx.get("a")).rejects.toEqual(refusal);
  expect(await valueOf(setup, "a")).toBe(50);
  await client.close();
});

/** Reads 24 keys and writes 1,000 times, which fills a transaction. */
async function fill(tx: TransactionClient): Promise<void> {
  await Promise.all(Array.from({ length: 24 }, (_, at) => tx.get(`k${at}`)));
  for (let at = 0; at < 1000; at += 1) tx.increment("a");
}

test("a function can read and write 1,024 times, and the next call throws an error that names the number", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  await outcome(clock, client.transaction(fill));
  expect(await valueOf(setup, "a")).toBe(1050);
  for (const next of ["get", "delete"] as const) {
    const call = client.transaction(async (tx) => {
      await fill(tx);
      await tx[next]("b");
    });
    expect(await failure(clock, call)).toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      message: "a transaction must have at most 1024 conditions and operations, not 1025",
    });
  }
  expect(await valueOf(setup, "a")).toBe(1050);
  await client.close();
});

test("an invalid argument throws an error in the function, and bytes are copied", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  const call = client.transaction((tx) => {
    expect(() => tx.put("", 1)).toThrow("a key must be a non-empty string");
    expect(() => tx.increment("a", 0.5)).toThrow("by must be a safe integer, not 0.5");
    expect(() => tx.put("a", 1, { ttl: 5 } as never)).toThrow("ttl is not an option");
    const bytes = Uint8Array.of(1);
    tx.put("bytes", bytes);
    bytes[0] = 2;
  });
  await outcome(clock, call);
  expect(await valueOf(setup, "bytes")).toEqual(Uint8Array.of(1));
  await client.close();
});

test("a transaction whose write is impossible rejects and names the write", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  const call = client.transaction((tx) => {
    tx.delete("b");
    tx.append("a", "x");
  });
  expect(await failure(clock, call)).toMatchObject({
    code: "RAFT_INVALID_COMMAND",
    outcome: "rejected",
    message: 'the transaction cannot append "a": its value has another type',
  });
  const late = client.transaction((tx) => tx.put("a", 1, { lease: { id: 1 } }));
  expect(await failure(clock, late)).toMatchObject({
    code: "RAFT_OWNERSHIP_LOST",
    outcome: "rejected",
  });
  expect(await valueOf(setup, "b")).toBe(50);
  await client.close();
});

test("a transaction that is aborted while it waits rejects at once, and an aborted signal starts none", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  const abort = new AbortController();
  let runs = 0;
  const run = async (tx: TransactionClient): Promise<void> => {
    runs += 1;
    tx.put("b", Number(await tx.get("a")));
    write(cluster, { type: "increment", key: "a", by: 1 });
  };
  const call = client.transaction(run, { signal: abort.signal });
  await clock.settle();
  expect(runs).toBe(1);
  abort.abort();
  const refusal = { code: "RAFT_ABORTED", outcome: "rejected" };
  expect(await failure(clock, call, 0)).toMatchObject(refusal);
  const next = client.transaction(run, { signal: abort.signal });
  expect(await failure(clock, next, 0)).toMatchObject(refusal);
  expect(runs).toBe(1);
  await client.close();
  expect(clock.timers).toBe(0);
});

/** Takes one from `a`, unless it is 0. Returns whether it has. */
async function buy(tx: TransactionClient): Promise<boolean> {
  const stock = Number(await tx.get("a"));
  if (stock > 0) tx.put("a", stock - 1);
  return stock > 0;
}

test("functions of one client that conflict at a key run at most twice, and each stock is sold once", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  let runs = 0;
  const buyers = Array.from({ length: 500 }, () =>
    client.transaction((tx) => {
      runs += 1;
      return buy(tx);
    }),
  );
  const bought = await outcome(clock, Promise.all(buyers));
  expect(bought.filter(Boolean)).toHaveLength(50);
  expect(runs).toBe(999);
  expect(await valueOf(setup, "a")).toBe(0);
  await client.close();
  expect(clock.timers).toBe(0);
});

test("500 buyers of one article at once need fewer round trips than one after another", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  const roundTripsOf = async (call: Promise<unknown>): Promise<number> => {
    const before = cluster.frames.length;
    await outcome(clock, call);
    return cluster.frames.length - before;
  };
  write(cluster, { type: "put", key: "a", value: 1000 });

  const inOrder = await roundTripsOf(
    (async () => {
      for (let n = 0; n < 500; n += 1) await client.transaction(buy);
    })(),
  );
  const atOnce = await roundTripsOf(
    Promise.all(Array.from({ length: 500 }, () => client.transaction(buy))),
  );

  expect(atOnce).toBeLessThan(0.6 * inOrder);
  expect(await valueOf(setup, "a")).toBe(0);
  await client.close();
});

/** Starts a transaction that has a conflict at `a`, and so gets the turn. Its second run calls `during` after it has read `a`. */
function withTurn({ cluster, client }: Setup, during: () => unknown): Promise<void> {
  let runs = 0;
  return client.transaction(async (tx) => {
    await tx.get("a");
    runs += 1;
    if (runs === 2) await during();
    if (runs > 1) return;
    write(cluster, { type: "put", key: "a", value: 1 });
    tx.put("b", 0);
  });
}

test("a function that waits for its turn sees a write that was acknowledged before its call", async () => {
  const setup = await setUpAccounts();
  const { clock, cluster, client } = setup;
  let later: Promise<unknown> = Promise.resolve();
  const first = withTurn(setup, () => {
    write(cluster, { type: "put", key: "a", value: 2 });
    later = client.transaction((tx) => tx.get("a"));
  });
  await outcome(clock, first);
  expect(await outcome(clock, later)).toBe(2);
  await client.close();
});

test("a function that waits for a transaction behind it loses its turn after a second", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  const start = clock.now();
  const call = withTurn(setup, () => client.transaction(buy));
  await outcome(clock, call);
  expect(clock.now() - start).toBeGreaterThanOrEqual(1000);
  expect(clock.now() - start).toBeLessThan(1100);
  expect(await valueOf(setup, "a")).toBe(0);
  await client.close();
});

test("a transaction that waits for its turn ends with its time limit and its signal", async () => {
  const setup = await setUpAccounts();
  const { clock, client } = setup;
  const stop = new AbortController();
  let ends: unknown;
  const start = clock.now();
  const call = withTurn(setup, async () => {
    const all = [{ timeoutMs: 50 }, { signal: stop.signal }].map((each) =>
      client.transaction(buy, each),
    );
    stop.abort();
    ends = await Promise.allSettled(all);
  });
  await outcome(clock, call);
  expect(ends).toMatchObject([
    { reason: { code: "RAFT_TIMEOUT" } },
    { reason: { code: "RAFT_ABORTED" } },
  ]);
  expect(clock.now() - start).toBeLessThan(200);
  await client.close();
  expect(clock.timers).toBe(0);
});

const ACCOUNTS = ["a", "b", "c", "d"];

test.each([1, 2, 3])(
  "concurrent transfers keep the total constant while the leader changes, with seed %i",
  async (seed) => {
    const random = seededRandom(seed);
    const cluster = await Cluster.start({
      seed,
      policy: () => [1 + 4 * random()],
      node: (_, clock) => kvStore({ clock }),
    });
    const { clock, network } = cluster;
    const clients = ["c1", "c2", "c3", "c4"].map((name) =>
      Client.connect({ ...cluster.clientOptions(name), timeoutMs: 60_000 }),
    );
    const [first] = clients as [Client];
    const leader = (await clock.settle(first.waitForLeader())).id;
    await clock.advance(1_000);
    const then = ACCOUNTS.map((key) => ({ type: "put", key, value: 100 }) as const);
    await clock.settle(first.transaction({ then }));

    const expected = new Map(ACCOUNTS.map((key) => [key, 100]));
    const transfer = async (client: Client): Promise<void> => {
      const [from = "", to = ""] = ACCOUNTS.toSorted(() => random() - 0.5);
      await client.transaction(async (tx) => {
        const [left, right] = [Number(await tx.get(from)), Number(await tx.get(to))];
        tx.put(from, left - 1);
        tx.put(to, right + 1);
      });
      expected.set(from, (expected.get(from) ?? 0) - 1);
      expected.set(to, (expected.get(to) ?? 0) + 1);
      const read = (tx: TransactionClient): Promise<unknown[]> =>
        Promise.all(ACCOUNTS.map((key) => tx.get(key)));
      const values = await client.transaction(read);
      expect(values.reduce((total: number, value) => total + Number(value), 0)).toBe(400);
    };
    const all = clients.map(async (client) => {
      for (let count = 0; count < 12; count += 1) await transfer(client);
    });
    const done = Promise.all(all);
    done.catch(() => undefined);
    await clock.advance(100);
    for (const other of [...cluster.ids, "c1", "c2", "c3", "c4"]) network.cut(leader, other);
    await clock.advance(3_000);
    network.healAll();
    await clock.settle(done);

    const { entries } = await clock.settle(first.range());
    expect(new Map(entries.map(({ key, value }) => [key, value]))).toEqual(expected);
    expect((await clock.settle(first.waitForLeader())).id).not.toBe(leader);
    for (const client of clients) await clock.settle(client.close());
    await cluster.stop();
  },
);

test("the function runs again if another cluster has taken over between its reads", async () => {
  const { clock, cluster, client } = await setUpAccounts();
  let runs = 0;

  const found = client.transaction(async (tx) => {
    const a = await tx.get("a");
    runs += 1;
    if (runs === 1) {
      cluster.replace();
      for (const key of ["c", "b", "a"]) write(cluster, { type: "put", key, value: 7 });
    }
    return [a, await tx.get("b")];
  });

  expect(await outcome(clock, found)).toEqual([7, 7]);
});
