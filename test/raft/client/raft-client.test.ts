/** Tests `RaftClient` and `withClients` with state machines that know nothing of clients. */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { RaftClient } from "../../../src/raft/client/client.ts";
import type { CallOptions, RaftClientOptions } from "../../../src/raft/client/options.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { withClients, type WithClientsOptions } from "../../../src/raft/server/with-clients.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import type {
  AppliedCommand,
  DurableState,
  StateMachine,
} from "../../../src/raft/interfaces/state-machine.ts";
import type { StateTable, Tables } from "../../../src/raft/interfaces/tables.ts";
import type { ClientLink } from "../../../src/raft/interfaces/transport.ts";
import type { StoreParts } from "../../../src/store/member/kv-store.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { levelTables } from "../../../src/tables/leveldb/level.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { durableStateConformance } from "../../../src/raft/conformance/state-machine.ts";
import type { DurableStateFixture } from "../../../src/raft/conformance/state-machine.ts";
import { failure, outcome } from "../../store/support/client.ts";
import { FakeCluster } from "../../store/support/fake-cluster.ts";
import { Cluster } from "../../support/cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { seededRandom } from "../../support/random.ts";
import { numberCodec, TestDisk } from "../../tables/support.ts";
import { quickConformance } from "../../support/conformance.ts";

class Counter implements StateMachine<number, unknown, number> {
  total = 0;

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => (this.total += payload[0] ?? 0));
  }

  query(): number {
    return this.total;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(String(this.total));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = "";
    for await (const chunk of chunks) text += Buffer.from(chunk).toString();
    this.total = Number(text);
  }
}

/** Returns a value that depends on the command or the query, in `values`. */
class Returning extends Counter {
  readonly #values: readonly unknown[];

  constructor(...values: readonly unknown[]) {
    super();
    this.#values = values;
  }

  override apply(commands: readonly AppliedCommand[]): readonly number[] {
    super.apply(commands);
    return commands.map(({ payload }) => this.#values[payload[0] ?? 0] as number);
  }

  override query(query?: unknown): number {
    return this.#values[Number(query)] as number;
  }
}

/** Returns its own list, which later commands change. */
class Live extends Counter {
  readonly #list: number[] = [];

  override apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => {
      this.#list.push(...payload);
      return this.#list as unknown as number;
    });
  }
}

interface Setup<Machine extends StateMachine> {
  readonly clock: ManualClock;
  readonly cluster: FakeCluster;
  readonly client: RaftClient<Machine>;
}

function setUp<Machine extends StateMachine>(
  machine: Machine,
  options: Partial<RaftClientOptions> = {},
): Setup<Machine> {
  const clock = new ManualClock();
  const cluster = new FakeCluster(clock);
  cluster.store = withClients(machine, { clock }) as unknown as StoreParts;
  const endpoints = ["n1:1", "n2:1", "n3:1"];
  const all = { endpoints, link: cluster, clock, random: () => 0, ...options };
  return { clock, cluster, client: RaftClient.connect<Machine>(all) };
}

describe("calls of a RaftClient", () => {
  test("propose and read return the result and the answer of any state machine with a log index", async () => {
    const { clock, client } = setUp(new Counter());
    const { index, result } = await outcome(clock, client.propose(Uint8Array.of(5)));
    expect({ index, result }).toEqual({ index: 2, result: 5 });
    expect(await outcome(clock, client.read())).toEqual({ index: 2, answer: 5 });
    expect((await outcome(clock, client.waitForLeader())).id).toBe("n1");
    expect((await outcome(clock, client.status())).lastApplied).toBe(2);
  });

  test("a command takes effect once if the connection is lost after it was applied", async () => {
    const { clock, cluster, client } = setUp(new Counter());
    await outcome(clock, client.propose(Uint8Array.of(1)));
    cluster.script.push("apply and disconnect");
    expect(await outcome(clock, client.propose(Uint8Array.of(5)))).toEqual({ index: 3, result: 6 });
    expect(await outcome(clock, client.read())).toMatchObject({ answer: 6 });
  });

  test("the client follows a redirect, and sends local reads to any member", async () => {
    const { clock, cluster, client } = setUp(new Counter());
    cluster.leader = "n3";
    expect((await outcome(clock, client.propose(Uint8Array.of(7)))).result).toBe(7);
    expect(cluster.dialled).toEqual(["n1", "n3"]);
    cluster.leader = undefined;
    const read = client.read(undefined, { consistency: "local" });
    expect((await outcome(clock, read)).answer).toBe(7);
  });

  test("a command is sent as it was at the time of the call", async () => {
    const { clock, client } = setUp(new Counter());
    const command = Uint8Array.of(5);
    const call = client.propose(command);
    command[0] = 9;
    expect((await outcome(clock, call)).result).toBe(5);
  });

  test("invalid arguments reject before anything is sent", async () => {
    const { clock, cluster, client } = setUp(new Counter());
    const command = Uint8Array.of(1);
    const circular: unknown[] = [];
    circular.push(circular);
    const calls: [call: () => Promise<unknown>, code: string, mention: string][] = [
      [() => client.propose("add" as never), "RAFT_INVALID_COMMAND", 'a Uint8Array, not "add"'],
      [() => client.propose(new Uint8Array(2 ** 23 + 1)), "RAFT_TOO_LARGE", "8388609"],
      [() => client.read("x".repeat(2 ** 14)), "RAFT_TOO_LARGE", "the maximum is 16384"],
      [() => client.read(circular), "RAFT_INVALID_COMMAND", "the query is not plain data"],
      [() => client.read(Float64Array.of(1.5)), "RAFT_INVALID_COMMAND", "not plain data"],
      [() => client.read(0, { timeoutMs: 0 }), "RAFT_INVALID_OPTION", "timeoutMs"],
      [() => client.propose(command, { index: 5 } as never), "RAFT_INVALID_OPTION", "index"],
    ];
    for (const [call, code, mention] of calls) {
      const error = await failure(clock, call());
      expect(error).toMatchObject({ code, outcome: "rejected" });
      expect(error.message).toContain(mention);
    }
    expect(cluster.dialled).toEqual([]);
  });

  test("a query that only a definition can take is rejected at the member of a class", async () => {
    const { clock, client } = setUp(new Counter());

    const error = await failure(clock, client.read(new Map([[{}, 1]])));

    expect(error).toMatchObject({ code: "RAFT_INVALID_COMMAND", outcome: "rejected" });
    expect(error.message).toContain("not plain data");
  });

  test("an aborted, a late and a closed call reject with the outcome of the command", async () => {
    const { clock, cluster, client } = setUp(new Counter());
    await outcome(clock, client.propose(Uint8Array.of(1)));
    cluster.script.push("swallow", "swallow", "swallow");
    const abort = new AbortController();
    const errorOf = async (options: CallOptions): Promise<unknown> =>
      client.propose(Uint8Array.of(1), options).catch((error: unknown) => error);
    const aborted = errorOf({ signal: abort.signal });
    const late = errorOf({ timeoutMs: 100 });
    const closed = errorOf({});
    await clock.advance(200);
    abort.abort();
    await outcome(clock, client.close());

    expect(await aborted).toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
    expect(await late).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
    expect(await closed).toMatchObject({ code: "RAFT_STOPPED", outcome: "unknown" });
    const after = await failure(clock, client.read());
    expect(after).toMatchObject({ code: "RAFT_STOPPED", outcome: "rejected" });
    expect(clock.timers).toBe(0);
  });
});

describe("results and answers of a state machine with clients", () => {
  test("plain data arrives unchanged", async () => {
    const bytes = Uint8Array.of(0, 255);
    const values = [undefined, null, true, 1.5, 2 ** 40, "ä", bytes, [1, { a: [], b: bytes }], {}];
    const { clock, client } = setUp(new Returning(...values));
    for (const [at, value] of values.entries()) {
      expect((await outcome(clock, client.propose(Uint8Array.of(at)))).result).toEqual(value);
      expect((await outcome(clock, client.read(at))).answer).toEqual(value);
    }
  });

  test("a result does not change if the state machine returns a part of its state", async () => {
    const { clock, cluster, client } = setUp(new Live());
    await outcome(clock, client.propose(Uint8Array.of(1)));
    cluster.script.push("apply and disconnect");
    const calls = [2, 3].map((value) => client.propose(Uint8Array.of(value)));
    const results = (await outcome(clock, Promise.all(calls))).map(({ result }) => result);
    expect(results).toEqual([
      [1, 2],
      [1, 2, 3],
    ]);
  });

  test.each([
    ["is not plain data", Symbol("no data"), "it is not plain data"],
    ["has a Float64Array", [Float64Array.of(1.5)], "it is not plain data"],
    ["has a Map whose key is an object", new Map([[{}, 1]]), "it is not plain data"],
    ["is longer than 8 MiB", "x".repeat(2 ** 23), "it has more than the maximum of 8388608 bytes"],
    ["needs more than 8 MiB", "ä".repeat(2 ** 22), "it has 8388613 bytes; the maximum is 8388608"],
  ])(
    "a call rejects without a retry if its result %s, and the members continue",
    async (_, value, problem) => {
      const { clock, cluster, client } = setUp(new Returning(0, value));
      const write = await failure(clock, client.propose(Uint8Array.of(1)));
      expect(write).toMatchObject({ code: "RAFT_APPLY_FAILED", outcome: "unknown" });
      expect(write.message).toContain(problem);
      const read = await failure(clock, client.read(1));
      expect(read).toMatchObject({ code: "RAFT_QUERY_FAILED", outcome: "rejected" });
      expect(read.message).toContain(problem);
      expect(cluster.dialled).toEqual(["n1"]);
      expect((await outcome(clock, client.propose(Uint8Array.of(0)))).result).toBe(0);
    },
  );
});

describe("the arguments of withClients", () => {
  const durable = Object.assign(new Counter(), { durable: onDisk().durable });
  const refused: [mention: string, machine: unknown, options: unknown][] = [
    ["stateMachine must be an object with the methods apply, query, snapshot", Counter, {}],
    ["the options must be an object, not null", new Counter(), null],
    ["maxSession is not an option", new Counter(), { maxSession: 5 }],
    ["sessionTimeoutMs must be a whole number", new Counter(), { sessionTimeoutMs: 0 }],
    ["tables must be an object with the methods", new Counter(), { tables: {} }],
    [
      "flush must store the metadata",
      Object.assign(new Counter(), { durable: { open() {}, flush() {}, close() {} } }),
      {},
    ],
    ["flushed together with the state", new Counter(), { tables: onDisk() }],
    ["so they cannot be in another database", durable, { tables: onDisk() }],
    ["Leave out tables", durable, { tables: memoryTables() }],
  ];
  test.each(refused)(
    "withClients throws an error that contains: %s",
    (mention, machine, options) => {
      const call = (): unknown => withClients(machine as Counter, options as WithClientsOptions);
      expect(call).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }));
      expect(call).toThrow(mention);
    },
  );
});

describe("a state machine on disk with clients", () => {
  const fixture: DurableStateFixture<unknown, string, number> = {
    create: () => served(memoryTables()),
    /** Opens a session. Then each command is in the log twice, and some are sent without a session. */
    commands: (seed) => [
      encodeSessionCommand({ type: "open", sessionKey: 7n }),
      ...Array.from({ length: 40 }, (_, at) => {
        const payload = Buffer.from(`${(seed + (at >> 1)) % 5}`);
        if (at % 7 === 6) return encodeSessionCommand({ type: "plain", payload });
        const place = {
          sessionId: 1,
          sessionKey: 7n,
          sequence: 1 + (at >> 1),
          lowestOutstanding: 1,
        };
        return encodeSessionCommand({ type: "command", ...place, payload });
      }),
    ],
    queries: () => ["0", "1", "2", "3", "4"],
    async createPlace() {
      const folder = await mkdtemp(join(tmpdir(), "quorate-clients-"));
      return {
        create: () => served(levelTables(folder)),
        dispose: () => rm(folder, { recursive: true }),
      };
    },
  };
  const cases = [...quickConformance(fixture, 2), ...durableStateConformance(fixture, 1)];
  for (const { name, run } of cases)
    test(`conformance of a state machine on disk with clients: ${name}`, () =>
      expect(run()).resolves.toBeUndefined());
});

test("a member with a damaged session opens its state, and reports the damage", async () => {
  const disk = new TestDisk();
  const start = (): [StateMachine<unknown, string, number>, Promise<number> | undefined] => {
    const machine = served(durableTables(disk.store(), systemClock));
    return [machine, machine.durable?.open("log")];
  };
  const [machine, opening] = start();
  await opening;
  const payload = encodeSessionCommand({ type: "open", sessionKey: 7n });
  await machine.apply([{ index: 1, term: 1, time: 0, payload }]);
  await machine.durable?.flush(1, []);
  await machine.durable?.close();
  const path = "data/0000000/sessions/session/1";
  const damaged = Uint8Array.from(disk.records.get(path) ?? []);
  damaged[4] = (damaged[4] ?? 0) ^ 1;
  disk.records.apply([[path, damaged]]);
  disk.records.sync();

  const [again, reopening] = start();
  expect(await reopening).toBe(1);
  expect(again.durable?.damage?.()).toMatchObject({ code: "RAFT_CORRUPT" });
});

/** Counts how often each command was executed. */
class Tally implements StateMachine<number, string, number> {
  readonly durable: DurableState | undefined;
  readonly #tables: Tables;
  readonly #counts: StateTable<number>;

  constructor(tables: Tables) {
    this.#tables = tables;
    this.#counts = tables.table("counts", numberCodec);
    this.durable = tables.durable;
  }

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => {
      const name = Buffer.from(payload).toString();
      const count = this.query(name) + 1;
      this.#counts.set(name, count);
      return count;
    });
  }

  query(name: string): number {
    return this.#counts.get(name) ?? 0;
  }

  snapshot(): AsyncIterable<Uint8Array> {
    return this.#tables.snapshot();
  }

  restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#tables.restore(chunks);
  }
}

function onDisk(): Tables {
  return durableTables(new TestDisk().store(), systemClock);
}

function served(tables: Tables): StateMachine<unknown, string, number> {
  return withClients(new Tally(tables), { tables }).stateMachine;
}

test.each([{ maxSessions: 1 }, { sessionTimeoutMs: 100 }])(
  "rule 61: all members apply the same commands although only one of them has %j",
  async (limits) => {
    const cluster = await Cluster.start({
      policy: () => [5],
      node: (id, clock) => ({
        random: () => 0.1 + 0.3 * (Number(id[1]) - 1),
        ...withClients(new Counter(), { clock, ...(id === "n3" && limits) }),
      }),
    });
    const [{ clock }, nodes] = [cluster, cluster.running.map(({ node }) => node)];
    const clients = ["c1", "c2"].map((name) => RaftClient.connect(cluster.clientOptions(name)));

    for (const client of [...clients, ...clients]) {
      await outcome(clock, client.propose(Uint8Array.of(1)));
      await clock.advance(200);
    }

    const reads = await outcome(clock, Promise.all(nodes.map((node) => node.read())));
    expect(reads.map(({ answer }) => answer)).toEqual([4, 4, 4]);
    await outcome(clock, Promise.all(clients.map((client) => client.close())));
    await cluster.stop();
  },
);

test.each([
  { writers: 12, maxSessions: 1, timeoutMs: 10_000 },
  { writers: 24, maxSessions: 3, timeoutMs: 3000 },
])(
  "rule 61: $writers clients that share $maxSessions sessions take turns, and open few sessions",
  async ({ writers, maxSessions, timeoutMs }) => {
    const clock = new ManualClock();
    const cluster = new FakeCluster(clock);
    const counter = new Counter();
    cluster.store = withClients(counter, { clock, maxSessions }) as unknown as StoreParts;
    const write = async (seed: number): Promise<void> => {
      const random = seededRandom(seed);
      const link = withDelay(cluster, 40 + 20 * random());
      const client = RaftClient.connect({ endpoints: ["n1:1"], link, clock, random, timeoutMs });
      for (const by of [1, 2]) await client.propose(Uint8Array.of(by));
    };

    await outcome(clock, Promise.all(Array.from({ length: writers }, (_, at) => write(at + 1))));

    expect(counter.total).toBe(3 * writers);
    expect(cluster.index).toBeLessThan(20 * writers);
  },
);

/** Returns a link on which each request takes this time. */
function withDelay(cluster: FakeCluster, delayMs: number): ClientLink {
  return {
    close: () => cluster.close(),
    async connect(address, handler, signal) {
      const connection = await cluster.connect(address, handler, signal);
      const send = connection.send.bind(connection);
      connection.send = (frame) => void cluster.clock.setTimer(delayMs, () => send(frame));
      return connection;
    },
  };
}

test("a cluster with any state machine survives a crash of its leader, and applies each command once", async () => {
  const cluster = await Cluster.start({
    policy: () => [5],
    node: (_, clock) => withClients(new Counter(), { clock }),
  });
  const [{ clock, network }, nodes] = [cluster, cluster.running.map(({ node }) => node)];
  const counter = RaftClient.connect<Counter>(cluster.clientOptions());
  const add = (): Promise<unknown> => counter.propose(Uint8Array.of(1));

  const leader = await outcome(clock, counter.waitForLeader());
  await outcome(clock, Promise.all(Array.from({ length: 100 }, add)));
  const across = Array.from({ length: 100 }, add);
  // The leader has received the calls, and its messages to the followers are in flight.
  await clock.advance(3);
  network.crash(leader.id);
  await outcome(clock, Promise.all(across));

  expect((await outcome(clock, counter.read())).answer).toBe(200);
  const reads = nodes.filter(({ id }) => id !== leader.id).map((node) => node.read());
  const answers = (await outcome(clock, Promise.all(reads))).map(({ answer }) => answer);
  expect(answers).toEqual([200, 200]);
  await outcome(clock, counter.close());
  await cluster.stop();
  // The last messages arrive.
  await clock.advance(5);
  expect(clock.timers).toBe(0);
});
