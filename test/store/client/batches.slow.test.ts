/** Tests of calls that share a log entry. */

import { expect, test } from "vitest";
import type { Client } from "../../../src/store/client/client.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import { pack } from "../../../src/raft/codec/rules.ts";
import { commandIn } from "../../../src/store/protocol/declarations.ts";
import {
  encodeCommand,
  encodeJobBatch,
  commands,
  type StoreCommand,
  encodeBatch,
} from "../../../src/store/protocol/commands.ts";
import { MAX_WAITING } from "../../../src/store/jobs/protocol/job-operations.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { failure, outcome, setUp, type Setup } from "../support/client.ts";
import { TestStore } from "../support/test-store.ts";

/** Creates a client that has a session. The next log index is 3. */
async function connected(): Promise<Setup> {
  const setup = setUp();
  await outcome(setup.clock, setup.client.put("first", 0));
  return setup;
}

async function indexesOf(
  { clock }: Setup,
  calls: readonly Promise<{ readonly index: number }>[],
): Promise<readonly number[]> {
  return (await outcome(clock, Promise.all(calls))).map(({ index }) => index);
}

function valuesOf({ clock, client }: Setup, ...keys: readonly string[]): Promise<unknown> {
  return outcome(clock, Promise.all(keys.map(async (key) => (await client.get(key)).value)));
}

test("plain puts of all types share an entry, also through tables, with time limits and between reads", async () => {
  const setup = await connected();
  const { client, clock } = setup;

  const [a, , ...others] = await indexesOf(setup, [
    client.put("a", "text"),
    client.get("first"),
    client.put("b", -1.5, { timeoutMs: 500 }),
    client.put("c", Uint8Array.of(1), { signal: new AbortController().signal }),
    client.table<{ name: string }>("users").put("7", { name: "Änn" }),
  ]);

  expect([a, ...others]).toEqual([3, 3, 3, 3]);
  const values = ["text", -1.5, Uint8Array.of(1), { name: "Änn" }];
  expect(await valuesOf(setup, "a", "b", "c", "users/7")).toEqual(values);
  // The opening of the session counts, too.
  expect((await outcome(clock, client.status())).traffic.writes).toBe(6);
});

test.each<[what: string, write: (client: Client) => Promise<{ index: number }>, indexes: number[]]>(
  [
    ["a second put of a key", (client) => client.put("a", 2), [3, 3, 4, 4]],
    ["another kind of write", (client) => client.delete("c"), [3, 3, 4, 5]],
    ["a put with previous", (client) => client.put("x", 1, { previous: true }), [3, 3, 4, 5]],
    ["a put with keepTtl", (client) => client.put("x", 1, { keepTtl: true }), [3, 3, 4, 5]],
    ["a large put", (client) => client.put("x", "v".repeat(70_000)), [3, 3, 4, 5]],
    ["a job", (client) => client.queue("q").enqueue(1), [3, 3, 4, 5]],
  ],
)("%s ends a batch, and the writes stay in their order", async (_, write, indexes) => {
  const setup = await connected();
  const { client } = setup;

  const calls = [client.put("a", 1), client.put("b", 1), write(client), client.put("c", 1)];

  expect(await indexesOf(setup, calls)).toEqual(indexes);
});

test("a batch has at most 256 calls", async () => {
  const setup = await connected();

  const calls = Array.from({ length: 600 }, (_, n) => setup.client.put(`k${n}`, n));

  expect(new Set(await indexesOf(setup, calls))).toEqual(new Set([3, 4, 5]));
});

test("calls that end while no member accepts their batch are rejected and have no effect", async () => {
  const setup = await connected();
  const { client, clock, cluster } = setup;
  const abort = new AbortController();
  cluster.leader = undefined;

  const late = client.put("a", 1, { timeoutMs: 100 });
  const aborted = client.put("b", 1, { signal: abort.signal });
  const waiting = client.put("c", 1);

  expect(await failure(clock, late)).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  abort.abort();
  expect(await failure(clock, aborted)).toMatchObject({
    code: "RAFT_ABORTED",
    outcome: "rejected",
  });
  cluster.leader = "n2";
  await outcome(clock, waiting);
  expect(await valuesOf(setup, "a", "b", "c")).toEqual([undefined, undefined, 1]);
});

test("a call that times out while its batch is in flight has an unknown outcome, and the others go on", async () => {
  const { client, clock, cluster } = await connected();
  cluster.script.push("hold");

  const late = client.put("a", 1, { timeoutMs: 100 });
  const waiting = client.put("b", 1);

  expect(await failure(clock, late)).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
  cluster.release();
  expect(await outcome(clock, waiting)).toMatchObject({ status: "ok", index: 3 });
});

test("if a member refuses a batch as too large, its calls are sent one by one", async () => {
  const setup = await connected();
  const { client, clock, cluster } = setup;
  cluster.script.push("too large", "too large");

  const large = client.put("a", 1);
  const others = Promise.all([client.put("b", 1), client.put("c", 1)]);

  expect(await failure(clock, large)).toMatchObject({
    code: "RAFT_TOO_LARGE",
    outcome: "rejected",
  });
  expect(await outcome(clock, others)).toMatchObject([{ index: 3 }, { index: 4 }]);
});

test("each job of a batch has its own status, and a full queue refuses only its own job", async () => {
  const { client, clock, cluster } = await connected();
  for (let first = 0; first < MAX_WAITING; first += 250) {
    const jobs = Array.from({ length: 250 }, (_, n) => {
      return { type: "enqueue", queue: "full", id: `${first + n}`, data: "1" } as const;
    });
    const payload = encodeCommand({ type: "job-batch", jobs });
    cluster.apply(encodeSessionCommand({ type: "plain", payload }));
  }
  const queue = client.queue("q");
  await outcome(clock, queue.enqueue(1, { id: "old" }));
  const index = cluster.index + 1;

  const calls = [
    queue.enqueue(1, { id: "new" }),
    client.queue("full").enqueue(1),
    queue.enqueue(1, { id: "old" }),
    queue.enqueue(1, { id: "new" }),
  ];

  expect(await outcome(clock, Promise.allSettled(calls))).toMatchObject([
    { value: { status: "added", index } },
    { reason: { code: "RAFT_LIMIT_REACHED", outcome: "rejected" } },
    { value: { status: "exists", index } },
    { value: { status: "exists", index: index + 1 } },
  ]);
});

test("a batch that is sent again without a call has its first results, and no new call joins it", async () => {
  const setup = await connected();
  const { client, clock, cluster } = setup;
  const queue = client.queue("q");
  await outcome(clock, queue.enqueue(1, { id: "old" }));
  cluster.script.push("hold");
  const late = queue.enqueue(1, { timeoutMs: 100 });
  const calls = [queue.enqueue(1, { id: "old" }), queue.enqueue(1, { id: "new" })];
  await failure(clock, late);

  cluster.cut("n1");
  cluster.release();
  calls.push(queue.enqueue(1, { id: "later" }));

  expect(await outcome(clock, Promise.all(calls))).toMatchObject([
    { status: "exists", index: 4 },
    { status: "added", index: 4 },
    { status: "added", index: 6 },
  ]);
});

test("the session keeps the result of a batch until its last call has ended", async () => {
  const { client, clock, cluster } = await connected();
  cluster.script.push("swallow");
  const late = client.put("a", 1, { timeoutMs: 100 });
  const waiting = client.put("b", 1);
  await failure(clock, late);

  await outcome(clock, client.put("c", 1));
  cluster.cut("n1");

  expect(await outcome(clock, waiting)).toMatchObject({ status: "ok", index: 4 });
});

test("a session has room for any number of batches, one after the other", async () => {
  const setup = await connected();
  for (let n = 0; n < 1100; n += 1)
    await indexesOf(setup, [setup.client.put("a", n), setup.client.put("b", n)]);
  expect(await valuesOf(setup, "a", "b")).toEqual([1099, 1099]);
});

const inGeneralForm = (command: StoreCommand) =>
  Buffer.concat([Uint8Array.of(0), encode(pack(commandIn(commands), command))]);

const largeJob = (id: string) =>
  ({ type: "enqueue", queue: "q", id, data: JSON.stringify("x".repeat(14_000)) }) as const;

const jobOf = (id: string, data: string) =>
  encodeCommand({ type: "enqueue", queue: "q", id, data });

test("the fullest batch of jobs that a client can send is accepted", async () => {
  const ids = Array.from({ length: 256 }, (_, n) => `${1000 + n}`);
  const data = JSON.stringify("x".repeat(255 - jobOf("1000", '""').length));
  const jobs = ids.map((id) => jobOf(id, data));
  expect(Buffer.concat(jobs)).toHaveLength(64 * 1024);

  const entry = { index: 1, term: 1, time: 0, payload: encodeJobBatch(jobs) };

  expect(await new TestStore().machine.apply([entry])).not.toMatchObject([
    { status: "invalid-command" },
  ]);
});

test("a batch with an invalid part, or beyond the limits of a client, has no effect", async () => {
  const { machine } = new TestStore();
  const put = encodeCommand({ type: "put", key: "k", value: 1 });
  const payloads = [
    encodeBatch([put, encodeCommand({ type: "delete", key: "k" })]),
    encodeBatch([put, Uint8Array.of(2, 0, 0, 0, 0, 0, 0)]),
    encodeBatch(Array.from({ length: 257 }, () => put)),
    encodeJobBatch([put]),
    inGeneralForm({ type: "job-batch", jobs: ["f", "g", "h", "i", "j"].map(largeJob) }),
    encodeBatch([put, encodeCommand({ type: "put", key: "l", value: "x".repeat(67_000) })]),
    encodeCommand({ type: "job-batch", jobs: ["a", "b", "c", "d", "e"].map(largeJob) }),
  ];

  const results = await machine.apply(
    payloads.map((payload, at) => ({ index: at + 1, term: 1, time: 0, payload })),
  );

  expect(new Set(results.map(({ status }) => status))).toEqual(new Set(["invalid-command"]));
  expect(machine.query({ type: "get", key: "k" })).toEqual({ type: "get", found: undefined });
});

test("puts with different lifetimes share a log entry", async () => {
  const setup = await connected();
  const calls = [undefined, 1, 9000].map((ttlMs) => setup.client.put(`${ttlMs}`, 1, { ttlMs }));

  expect(await indexesOf(setup, calls)).toEqual([3, 3, 3]);
});
