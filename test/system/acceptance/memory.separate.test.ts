/**
 * Attacks members that have a heap of 256 MiB with each command and query, with the largest input that the limits allow. Each member must
 * survive, also when it is killed afterwards and applies its log again. Prints the peaks of its memory.
 *
 *     npm run test:separate -- acceptance/memory             takes over an hour, and needs 10 GB on the disk
 *     npm run test:separate -- acceptance/memory -t leases   only some of the attacks
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { workflow, type Flow } from "../../../src/index.ts";
import { decode } from "../../../src/raft/codec/msgpack.ts";
import { encodeCommand, STORE_NAME } from "../../../src/store/protocol/commands.ts";
import type { WorkerNews, JobEnd } from "../../../src/store/jobs/protocol/jobs.ts";
import { unpackNews } from "../../../src/store/jobs/protocol/packed-claims.ts";
import type { StoreCommand } from "../../../src/store/protocol/commands.ts";
import type { MachineQuery } from "../../../src/store/protocol/queries.ts";
import type { TransactionOperation } from "../../../src/store/keys/protocol/transactions.ts";
import { encodeMemberRequest } from "../../../src/raft/protocol/requests.ts";
import { fileStorage, RaftNode, TcpTransport } from "../../../src/raft/index.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { LevelTableStore } from "../../../src/tables/leveldb/level.ts";
import { fullWindows, largePut, transaction } from "../process/attacks.ts";
import { call, manyParts, manyQueries, target } from "../process/greedy-calls.ts";
import { Clients, forEach, long, MIB, plain, SmallMember, times } from "../process/small-heap.ts";
import type { Request, StartOptions } from "../process/small-heap.ts";

const TIMEOUT_MS = 30 * 60_000;
const EMBEDDED = fileURLToPath(new URL("../process/embedded-member.mjs", import.meta.url));
const HALTING = fileURLToPath(new URL("../process/halting-member.mjs", import.meta.url));
const INDEXED = fileURLToPath(new URL("../process/indexed-module.mjs", import.meta.url));

/** The data of a job needs the most memory if one character makes V8 keep all others in two bytes. */
const DATA = JSON.stringify("語".padEnd(16_380, "d"));

type Attack = (clients: Clients, member: SmallMember) => Promise<unknown>;

function attack(name: string, run: Attack, options?: StartOptions): void {
  test(`a member survives ${name}`, { timeout: TIMEOUT_MS }, async () => {
    const [member] = await SmallMember.cluster("n1");
    const clients = new Clients(member);
    await member.start(options);
    await member.survives(clients.kv.put("state", "before"));

    await member.survives(run(clients, member));
    await member.survives(clients.kv.put("state", "after"));
    clients.hangUp();
    await member.start(options);

    expect(await member.survives(clients.kv.get("state"))).toMatchObject({ value: "after" });
    report(name, member);
  });
}

function report(name: string, { peaks }: SmallMember): void {
  process.stdout.write(`heap ${peaks.heap} MiB, resident ${peaks.resident} MiB: ${name}\n`);
}

function reads(count: number, queryFor: (n: number) => MachineQuery): Request[] {
  return times(count, (n) => ({ type: "read", query: queryFor(n) }));
}

/** Asks on one connection, on many, and on many that never read. */
async function askAllWays(clients: Clients, requests: readonly Request[]): Promise<void> {
  await clients.flood(1, requests);
  await clients.flood(100, requests.slice(0, 2));
  await clients.floodDeaf(100, requests.slice(0, 3));
  // This scan has its turn after all others. With the usual time limit, the member may shed it before they are answered.
  await clients.kv.range({ limit: 1, start: "state" }, { timeoutMs: TIMEOUT_MS });
  clients.hangUp();
}

/** Checks that the query has an answer, and then sends it in all ways. */
async function list(clients: Clients, query: MachineQuery): Promise<void> {
  await clients.raw.read(query);
  await askAllWays(
    clients,
    reads(50, () => query),
  );
}

/** Executes an operation for each number below `count`, in transactions. */
function inBulk(
  clients: Clients,
  count: number,
  operationFor: (n: number) => TransactionOperation,
  size = 100,
): Promise<void> {
  const partAt = (part: number) => transaction(times(size, (n) => operationFor(part * size + n)));
  return clients.sendEach(count / size, partAt, 4);
}

const append = (n: number) => ({ type: "append", key: long(n % 300), value: "" }) as const;

const fourGets = (n: number) =>
  times(4, (at) => ({ type: "get", key: long((n + at) % 300) }) as const);

const withLargeValues =
  (character: string): Attack =>
  async (clients) => {
    const keys = times(300, (n) => long(n));
    await clients.sendEach(300, (n) => largePut(long(n), character), 8);
    for (const operation of [
      { type: "append", value: "+" },
      { type: "delete" },
      { type: "get" },
    ] as const) {
      const all = transaction(keys.map((key) => ({ ...operation, key })));
      await expect(clients.send(all)).rejects.toMatchObject({ code: "RAFT_TOO_LARGE" });
    }
    await clients.sendEach(20, (n) => transaction(times(16, (at) => append(16 * n + at))));
    await askAllWays(
      clients,
      reads(300, (n) => ({ type: "get", key: long(n) })),
    );
    await list(clients, { type: "range", limit: 1000, reverse: true });
    await askAllWays(
      clients,
      times(75, (n) => plain(transaction(fourGets(4 * n)))),
    );
    await clients.sendEach(300, (n) => ({ type: "append", key: long(n), value: "+" }), 300);
    await clients.sendEach(300, (n) => ({ type: "delete", key: long(n) }), 300);
  };

const smallPut = (n: number) => ({ type: "put", key: long(n, 100), value: n }) as const;

describe("keys", () => {
  for (const character of ["a", "ж", "語"])
    attack(`300 values of a million ${character}`, withLargeValues(character));
  attack("300 values of a million 語 in embed", withLargeValues("語"), { program: EMBEDDED });

  for (const character of ["a", "語"])
    attack(
      `300 gets and 300 previous values of a million ${character}`,
      async (clients, member) => {
        await clients.sendEach(300, (n) => largePut(`${n}`, character), 8);
        const startedAt = performance.now();
        const { kv } = clients;
        await Promise.all(times(300, (n) => kv.get(`${n}`).then(() => n)));
        const readAt = performance.now();
        await Promise.all(times(300, (n) => kv.put(`${n}`, n, { previous: true }).then(() => n)));
        const [gets, puts] = [readAt - startedAt, performance.now() - readAt].map(Math.round);
        report(`the gets took ${gets} ms, and the puts ${puts} ms`, member);
      },
    );

  attack("commands of 8 MiB from 100 connections", async (clients) => {
    const json = `[${"{},".repeat(MIB / 3 - 2)}{}]`;
    const ofObjects = transaction(times(7, (n) => ({ type: "put", key: `${n}`, value: { json } })));
    const ofTexts = transaction(times(7, (n) => largePut(`${n}`, "a")));
    await clients.flood(10, [plain(ofObjects)]);
    await clients.flood(100, [plain(ofTexts), plain(ofTexts)]);
  });

  attack("a million keys that expire at once", async (clients, member) => {
    const end = Date.now() + 90_000;
    await inBulk(
      clients,
      1e6,
      (n) => ({ ...smallPut(n), ttlMs: Math.max(1, end - Date.now()) }),
      1000,
    );
    await member.kill();
    // The time must be over before the next command.
    await delay(Math.max(0, end - Date.now()) + 5000);
    await member.start();
    const { entries } = await clients.kv.range({ end: "1" });
    assert.deepEqual(entries, []);
  });
});

async function manyWatches(clients: Clients): Promise<void> {
  const { index: after } = await clients.kv.get("state");
  for (let client = 0; client < 950; client += 1) {
    const rude = await clients.connect();
    for (let part = 0; part < (client < 2 ? 32 : 1); part += 1) {
      const textOf = (n: number) => `${client}/${part}/${n}`.padEnd(200, "p");
      const queryFor = (n: number) =>
        ({ type: "changes", isPrefix: true, text: textOf(n), after, wait: true }) as const;
      await rude.ask(reads(client < 2 ? 1024 : 100, queryFor));
    }
  }
}

describe("connections", () => {
  attack("1,000 connections that never read", async (clients) => {
    await clients.send(largePut("k", "a"));
    await clients.floodDeaf(
      900,
      reads(1024, () => ({ type: "get", key: "k" })),
    );
  });

  attack("100 connections that never read small responses", async (clients) => {
    await clients.floodDeaf(
      100,
      times(50_000, () => ({ type: "status" })),
    );
  });

  attack("130,000 watches", manyWatches);

  attack("130,000 queries that wait for one job", async (clients) => {
    await clients.send({ type: "enqueue", queue: "q", id: "i", data: DATA });
    const waits = reads(1024, () => ({ type: "job", queue: "q", id: "i", since: 1 }));
    for (let client = 0; client < 64; client += 1) await clients.flood(1, waits);
    await clients.flood(900, waits.slice(0, 64));
    await clients.send({ type: "cancel-job", queue: "q", id: "i" });
  });

  attack("watches of all prefixes of large values", async (clients) => {
    for (let round = 0; round < 5; round += 1) {
      const { index: after } = await clients.kv.get("state");
      const queryFor = (n: number) =>
        ({ type: "changes", isPrefix: true, text: "k".repeat(n), after, wait: true }) as const;
      await clients.flood(4, reads(1024, queryFor));
      const puts = times(7, (n) => largePut(`${n}`.padStart(1024, "k"), "a"));
      await clients.send(transaction(puts));
      await askAllWays(clients, reads(1024, queryFor));
    }
  });

  attack("10,000 sessions with full windows", (clients) => fullWindows(clients, 10_000, 1024));
  attack("10,000 sessions with one command at the end of the window", async (clients) => {
    await fullWindows(clients, 10_000, 1);
  });

  test(
    "a member without a leader survives 130,000 requests that wait for it",
    { timeout: TIMEOUT_MS },
    async () => {
      const [member, other] = await SmallMember.cluster("n1", "n2");
      const clients = new Clients(member);
      await Promise.all([member.start(), other.start()]);
      await clients.kv.put("k", 1);
      await other.kill();
      const query = decode(encodeMemberRequest({ type: "ready" }));
      const ready = times(32_768, () => ({ type: "members", query }) as const);

      await member.survives(clients.flood(2, ready));
      await member.survives(clients.flood(900, ready.slice(0, 64)));
      await other.start();

      expect(await member.survives(clients.kv.put("k", 2))).toMatchObject({ status: "ok" });
      report("130,000 requests that wait for a leader", member);
    },
  );
});

const acquire = (lease: number, n: number, name: string, mode: "read" | "write") =>
  ({ type: "acquire", name, lease, request: n + 1, mode, wait: true }) as const;

describe("leases", () => {
  attack("ten leases with 20,000 long keys that end at once", async (clients) => {
    const leases = await Promise.all(times(10, () => clients.grant()));
    await inBulk(clients, 200_000, (n) => {
      const lease = { id: leases[n % 10] ?? 0 };
      return { type: "put", key: long(n), value: long(n), lease };
    });
    await list(clients, { type: "leases", limit: 1000 });
    await Promise.all(leases.map((lease) => clients.send({ type: "end-lease", lease })));
  });

  attack("the end of a lease with 500 large values", async (clients) => {
    const lease = await clients.grant();
    await clients.sendEach(500, (n) => ({ ...largePut(long(n), "語"), lease: { id: lease } }), 8);
    await clients.send({ type: "revoke-lease", lease });
  });

  attack("locks with long names and many waiters", async (clients) => {
    const [holder, waiter] = [await clients.grant(), await clients.grant()];
    await clients.sendEach(20_000, (n) => acquire(holder, n, long(n), "write"));
    await clients.sendEach(20_000, (n) => acquire(waiter, n, long(n), "write"));
    for (let lock = 0; lock < 4; lock += 1) {
      const readers = await clients.grant();
      await clients.sendEach(9999, (n) => acquire(readers, n, long(lock), "read"));
    }
    await list(clients, { type: "locks", limit: 1000 });
    await clients.send({ type: "end-lease", lease: holder });
    await clients.send({ type: "end-lease", lease: waiter });
  });
});

const queue = long(0);

function largeJob(n: number) {
  const texts = { id: long(n), key: long(n), group: long(n), nonce: long(n) };
  return { type: "enqueue", queue, data: DATA, ...texts } as const;
}

/** Registers a worker, and keeps it asking for jobs until it has `count` claims. */
async function claim(clients: Clients, lease: number, request: number, count: number) {
  await clients.send({ type: "work", lease, request, queue, concurrency: 1000 });
  for (let after = 0; after < count;) {
    const { answer } = await clients.raw.read({ type: "worker", lease, request, after });
    after = unpackNews(answer as WorkerNews).jobs?.at(-1)?.claim ?? after;
  }
}

const shortTexts = (n: number) => ({ id: `${n}`, data: "1", key: undefined, group: undefined });

const publish = (n: number, data: string) =>
  ({ type: "publish", topic: long(n % 20), id: long(n), data, nonce: long(n) }) as const;

describe("jobs", () => {
  attack("100,000 large jobs", async (clients, member) => {
    const at = Date.now() + 120_000;
    await clients.send({ type: "configure-queue", queue, maxRunning: 10_000 });
    await inBulk(clients, 100_000, (n) => ({ ...largeJob(n), at }));
    await member.kill();
    await delay(at - Date.now());
    await member.start();
    await list(clients, { type: "jobs", queue, limit: 1000 });
    const lease = await clients.grant();
    await Promise.all(times(10, (n) => claim(clients, lease, n + 1, 500)));
    await clients.send({ type: "pause-queue", queue, isPaused: true });
    await clients.send({ type: "leave", lease, request: 1 });
    await clients.send({ type: "pause-queue", queue, isPaused: false });
    await clients.send({ type: "end-lease", lease });
    await clients.kv.queue(queue).destroy({ timeoutMs: TIMEOUT_MS });
  });

  attack("10,000 jobs that report, finish and die with long texts", async (clients) => {
    const settings = { maxRunning: 10_000, keepJobs: 10_000, keepBytes: 32 * MIB };
    await clients.send({ type: "configure-queue", queue, ...settings });
    await inBulk(clients, 10_000, (n) => ({ ...largeJob(n), ...shortTexts(n) }));
    const lease = await clients.grant();
    const text = long(0, 1000, "語");
    await Promise.all(times(10, (n) => claim(clients, lease, n + 1, 1000)));
    await list(clients, { type: "worker", lease, request: 1, after: 0 });
    for (let request = 1; request <= 10; request += 1) {
      const reports = times(1000, (n) => ({ claim: n + 1, report: text }));
      await clients.send({ type: "report", lease, request, reports });
      const endOf = (n: number): JobEnd =>
        request > 2
          ? { type: "dead", claim: n + 1, reason: text, isFinal: true }
          : {
              type: "done",
              claim: n + 1,
              operations: [],
              result: `"${text}"`,
              resultProblem: text,
            };
      await clients.send({ type: "finish", lease, request, ends: times(1000, endOf) });
    }
    await list(clients, { type: "dead-letters", queue, after: 0, wait: false });
    for (const state of ["dead", "done"] as const)
      await list(clients, { type: "jobs", queue, state, limit: 1000 });
    await clients.sendEach(4, () => ({ type: "redrive", queue }));
    await clients.kv.queue(queue).destroy({ timeoutMs: TIMEOUT_MS });
  });

  attack("jobs that write large values, and the other commands for one job", async (clients) => {
    await clients.sendEach(300, (n) => largePut(`${n}`, "ж"), 8);
    await clients.send({ type: "configure-queue", queue, maxRunning: 1000 });
    await clients.sendEach(8, (part) => transaction(times(256, (n) => largeJob(256 * part + n))));
    const worker = { lease: await clients.grant(), request: 1 };
    await claim(clients, worker.lease, worker.request, 1000);
    await clients.sendEach(1000, (n) => ({
      type: "finish",
      ...worker,
      ends: [
        {
          type: "record",
          claim: n + 1,
          after: 0,
          entries: [{ kind: "step", name: "s", type: "done", value: DATA }],
          isProgress: true,
          operations: [],
        },
      ],
    }));
    const ends = times(1000, (n): JobEnd => {
      const operations = [{ type: "append", key: `${n}`, value: "+" } as const];
      if (n < 300) return { type: "done", claim: n + 1, operations, result: DATA };
      return { type: "dead", claim: n + 1, reason: "r", isFinal: true };
    });
    await clients.send({ type: "finish", ...worker, ends });
    await clients.sendEach(2000, (n) => ({ type: "reschedule", queue, id: long(n), delayMs: 1 }));
    await clients.sendEach(2000, (n) => ({
      type: n % 2 ? "cancel-job" : "delete-job",
      queue,
      id: long(n),
    }));
    await clients.sendEach(20, () => {
      return { type: "delete-dead-letters", queue, withProgress: true, after: 0 };
    });
    // These fail, and return the values.
    await clients.sendEach(100, (n) => ({ type: "increment", key: `${n}`, by: 1 }));
    await clients.sendEach(100, (n) => {
      return { type: "compare-and-set", key: `${n}`, expected: { type: "absent" } };
    });
  });

  attack("topics with 100 queues", async (clients) => {
    await clients.sendEach(2000, (n) => {
      const names = { topic: long(Math.floor(n / 100)), queue: long(n) };
      return { type: "subscribe", ...names, isSubscribed: true };
    });
    await list(clients, { type: "subscriptions" });
    await clients.sendEach(200, (n) => publish(n, DATA));
    await inBulk(clients, 300, (n) => publish(1000 + n, `"${long(n, 1600)}"`));
    const failure = { type: "increment", key: "state", by: 1 } as const;
    await clients.sendEach(3000, (n) => transaction([publish(20 * (100 + n), "1"), failure]));
  });

  attack("100,000 queues and 10,000 schedules with long names", async (clients) => {
    await inBulk(clients, 100_000, (n) => ({ ...largeJob(n), queue: long(n), data: "1" }));
    await list(clients, { type: "queues", limit: 1000 });
    const rest = {
      timeZone: long(0, 1000, "語"),
      overlap: "allow",
      catchUpMs: 0,
      data: DATA,
    } as const;
    const schedule = (n: number) =>
      ({
        type: "set-schedule",
        name: long(n, 999, "語"),
        queue: long(n, 1024, "語"),
        ...rest,
      }) as const;
    const withCron = (n: number) => ({ ...schedule(n), cron: long(n, 1000, "語") });
    const page = { type: "schedules", limit: 1000 } as const;
    await clients.sendEach(1000, withCron);
    // With all 10,000 schedules, these lists would take half an hour.
    await list(clients, page);
    await clients.sendEach(8900, (n) => withCron(1000 + n));
    await clients.sendEach(100, (n) => ({ ...schedule(9900 + n), everyMs: 1000 }));
    await clients.floodDeaf(24, [{ type: "read", query: page }]);
    await Promise.all(times(8, () => clients.raw.read(page)));
  });

  attack("half a million new workers", async (clients) => {
    const work = async (): Promise<void> => {
      const lease = await clients.grant();
      const rude = await clients.connect();
      for (let part = 0; part < 20; part += 1) {
        const worker = (n: number) => ({ lease, request: 1000 * part + n + 1, concurrency: 1 });
        await rude.ask(times(1000, (n) => plain({ type: "work", queue: "q", ...worker(n) })));
      }
    };
    await forEach(25, work, 4);
    await list(clients, { type: "queues", limit: 1000 });
  });
});

describe("all at once", () => {
  attack("waiting queries, long names, large values and lists together", async (clients) => {
    const lease = await clients.grant();
    await inBulk(clients, 5000, (n) => ({ ...largeJob(n), queue: long(n), data: "1" }));
    await clients.sendEach(20_000, (n) => {
      return { type: "acquire", name: long(n), lease, request: n + 1, mode: "write", wait: true };
    });
    await clients.sendEach(100, (n) => largePut(`${n}`, "ж"), 8);
    await manyWatches(clients);
    await Promise.all([
      fullWindows(clients, 300, 1024),
      clients.sendEach(300, (n) => largePut(`${n % 100}`, "ж"), 8),
      clients.flood(
        10,
        reads(20, () => ({ type: "locks", limit: 1000 })),
      ),
      clients.floodDeaf(
        10,
        reads(100, (n) => ({ type: "get", key: `${n}` })),
      ),
    ]);
    await clients.send({ type: "end-lease", lease });
  });
});

describe("modules", () => {
  const objects = { json: `[${"{},".repeat(MIB / 3 - 2)}{}]` };

  for (const [kind, value] of [
    ["texts", long(0, MIB)],
    ["objects", objects],
  ] as const) {
    const put = (n: number) => ({ type: "put", key: `greedy/values/${n}`, value }) as const;

    attack(`commands and queries of a module that read large ${kind}`, async (clients) => {
      await clients.sendEach(30, put, 4);
      for (const count of [1, 3, 30]) {
        const firstOf = (n: number) => n % (31 - count);
        await clients.sendEach(30, (n) => call("take", firstOf(n), count), 20);
        for (const queryFor of [
          (n: number) => target("look", firstOf(n), count),
          () => target("scan", count),
        ]) {
          await clients.flood(1, reads(50, queryFor));
          await clients.floodDeaf(20, reads(2, queryFor));
          await clients.raw.read(queryFor(0));
          clients.hangUp();
        }
      }
      await clients.sendEach(300, (n) => call("fill", n, 3));
    });

    attack(`slow queries of a module while large ${kind} change`, async (clients) => {
      await clients.sendEach(3, put);
      const queries = clients.flood(
        1,
        reads(200, () => target("scanLater", 1000)),
      );
      await clients.raw.read(target("scanLater", 100));
      await clients.sendEach(3, (n) => ({ ...put(n), value: 1 }));
      await queries;
    });
  }

  for (const count of [0, 64])
    attack(`100,000 slow queries with ${count} small arguments`, (clients) =>
      manyQueries(clients, count),
    );
});

describe("calls that end jobs", () => {
  // Below 1 KiB, a command need not wait for its turn among the large ones.
  for (const count of [80, 1000])
    attack(`calls with ${count} small parts`, (clients) => manyParts(clients, count));
});

/** Returns the put of a row. An index needs two characters for each character of its fields. */
function row(n: number, round: number, rest = "0") {
  const text = JSON.stringify(long(100_000 * round + n, 256, "\uffff"));
  const json = `{"a":${text},"b":${text},"c":${text},"d":${text},"rest":${rest}}`;
  return { type: "put", key: `greedy/values/${long(n, 1000)}`, value: { json } } as const;
}

describe("indexes", () => {
  const index = { module: "greedy", table: "values", name: "abdc", kind: "index" } as const;
  const page = {
    ...index,
    fields: index.name.split(""),
    equal: "",
    range: { limit: 1000, reverse: false },
  };

  for (const [kind, count, size, rest] of [
    ["the longest entries", 4000, 1000, "0"],
    ["large objects", 28, 7, `[${"{},".repeat(MIB / 3 - 2000)}{}]`],
  ] as const)
    attack(`the build, use and drop of eight indexes with ${kind}`, async (clients, member) => {
      const states = async () => (await clients.kv.listIndexes()).map(({ state }) => state);
      const longTimeout = { timeout: TIMEOUT_MS, interval: 1000 };
      await inBulk(clients, count / 2, (n) => row(n, 0, rest), size);
      await member.start({ modules: INDEXED });
      await expect.poll(states, longTimeout).toEqual(times(8, () => "ready"));

      const lease = { id: await clients.grant() };
      await inBulk(clients, count, (n) => ({ ...row(n, 1, rest), lease }), size);
      await list(clients, { type: "index", ...page });
      await clients.send({ type: "end-lease", lease: lease.id });

      await inBulk(clients, count / 2, (n) => row(n, 2, rest), size);
      await member.start();
      await expect.poll(states, longTimeout).toEqual([]);
    });
});

describe("workflows", () => {
  const text = JSON.parse(DATA) as string;
  const longTimeout = { timeoutMs: TIMEOUT_MS };

  /** Starts workflows, whose ids are their numbers. */
  async function begin(
    { kv }: Clients,
    count: number,
    main: (round: unknown, flow: Flow) => unknown,
  ) {
    const flows = kv.queue("flows");
    await flows.configure({ attemptTimeoutMs: TIMEOUT_MS });
    void flows.work(workflow(main), { concurrency: count });
    await flows.enqueueMany(times(count, (n) => ({ id: `${n}`, data: 1 })));
    return flows;
  }

  const children = (flow: Flow, count: number) =>
    Promise.all(times(count, (n) => flow.child(`${n}`, queue, text, { key: long(n) })));

  attack("parents with 2,000 large results of children", async (clients) => {
    void clients.kv.queue(queue).work(() => text, { concurrency: 1000 });
    const flows = await begin(clients, 4, async (_, flow) => (await children(flow, 2000)).length);
    for (const id of "0123") expect(await flows.result(id, longTimeout)).toBe(2000);
  });

  attack("the cancellation of a parent with 8,000 large children", async (clients) => {
    const flows = await begin(clients, 1, (_, flow) => children(flow, 8000));
    const status = () => clients.kv.queue(queue).status();
    await expect.poll(status, { timeout: TIMEOUT_MS / 2 }).toMatchObject({ waiting: 8000 });
    await flows.cancel("0");
    await expect(flows.result("0", longTimeout)).rejects.toThrow("was undone");
  });

  attack("workflows that end together with full journals", async (clients) => {
    const flows = await begin(clients, 16, async (_, flow) => {
      for (let n = 0; n < 60; n += 1) await flow.step("fill", () => long(n, 250_000));
    });
    await Promise.all(times(16, (n) => flows.result(`${n}`, longTimeout)));
    await Promise.all(times(16, (n) => flows.get(`${n}`)));
    await flows.destroy(longTimeout);
  });

  attack("workflows that restart together with 900 large signals", async (clients) => {
    const flows = await begin(clients, 12, async (round, flow) => {
      if (round === 2) return await flow.receive("unread");
      await flow.receive("go");
      return flow.restart(2);
    });
    await forEach(12 * 900, (n) => flows.send(`${n % 12}`, "unread", text, { id: long(n) }), 100);
    await Promise.all(times(12, (n) => flows.send(`${n}`, "go", 0)));
    for (let n = 0; n < 12; n += 1) expect(await flows.result(`${n}`, longTimeout)).toBe(text);
  });
});

const expiring = (n: number) =>
  ({ type: "put", key: String(n).padEnd(1000, "-"), value: 1, ttlMs: 10_000 }) as const;

/** The value shows if this change is lost or applied twice. */
const lasting = (n: number) => ({ type: "append", key: long(n), value: "+" }) as const;

const largeChange = (part: number) =>
  transaction(times(500, (n) => 500 * part + n).flatMap((n) => [expiring(n), lasting(n)]));

/** Gives the only member of a cluster no state, and a log of large transactions with 60,000 expired keys and 60,000 lasting ones. */
async function writeLargeChanges({ folder, address }: SmallMember): Promise<void> {
  await using node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address }],
    storage: fileStorage(folder),
    transport: new TcpTransport(),
    snapshot: { everyBytes: 1024 * MIB },
    stateMachine: {
      name: STORE_NAME,
      apply: (commands) => commands.map(() => undefined),
      query: () => undefined,
      async *snapshot() {},
      restore: () => Promise.resolve(),
    },
  });
  const propose = (command: StoreCommand) =>
    node.propose(encodeSessionCommand({ type: "plain", payload: encodeCommand(command) }));
  await node.waitForLeader();
  await forEach(120, (part) => propose(largeChange(part)), 4);
  await delay(10_100);
  await propose({ type: "put", key: "last", value: "last" });
}

/** Returns what a member was doing with its staged changes when it was killed. */
async function stageOf({ folder }: SmallMember): Promise<string> {
  const store = new LevelTableStore(join(folder, "state"));
  await store.open({ isNew: false });
  const first = async (start: string, end: string) => {
    for await (const [record] of store.pages({ start, end, reverse: false })) return record?.[1];
    return undefined;
  };
  const meta = await first("meta/", "meta0");
  const staged = await first("data/0000000/~", "data/0000001");
  await store.close();
  // The last field says whether changes are being moved. 0xc3 is true in MessagePack.
  return meta?.at(-1) === 0xc3 ? "moving" : staged === undefined ? "empty" : "staging";
}

/** Returns how many keys have each value. */
async function countValues({ kv }: Clients): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for await (const { value } of kv.scan()) {
    const text = value as string;
    counts[text] = (counts[text] ?? 0) + 1;
  }
  return counts;
}

describe("crashes", () => {
  test.for(["staging", "moving"])(
    "a member survives a kill while it is %s changes, and further kills",
    { timeout: TIMEOUT_MS },
    async (stage) => {
      const [member] = await SmallMember.cluster("n1");
      await writeLargeChanges(member);
      vi.stubEnv("HALT_WHILE", stage);
      onTestFinished(() => void vi.unstubAllEnvs());

      await member.start({ program: HALTING });
      await expect(member.survives(delay(120_000, 0, { ref: false }))).rejects.toThrow(
        `halts while ${stage}`,
      );
      expect(await stageOf(member)).toBe(stage);
      // These kills hit the recovery, and the rest of the log.
      for (let ms = 1000; ms < 5000; ms *= 1.15) {
        await member.start();
        await member.survives(delay(ms));
        await member.kill();
      }
      await member.start();

      expect(await member.survives(countValues(new Clients(member)))).toEqual({
        "+": 60_000,
        last: 1,
      });
      report(`a kill while ${stage}`, member);
    },
  );

  test(
    "three members survive large values, and one of them catches up with a snapshot",
    { timeout: TIMEOUT_MS },
    async () => {
      const members = await SmallMember.cluster("n1", "n2", "n3");
      const [first, second, third] = members;
      const clients = new Clients(first, second, third);
      await Promise.all(members.map((member) => member.start()));
      const lease = { id: await clients.grant() };
      await third.kill();
      const work = async (): Promise<void> => {
        await clients.sendEach(300, (n) => ({ ...largePut(`${n}`, "ж"), lease }), 16);
        await third.start();
        await first.kill();
        await clients.sendEach(300, (n) => ({ type: "append", key: `${n}`, value: "+" }));
        await clients.send({ type: "end-lease", lease: lease.id });
        expect((await clients.kv.range()).entries).toEqual([]);
      };

      await first.survives(second.survives(third.survives(work())));

      report("a member of three", second);
      report("a member that catches up", third);
    },
  );
});
