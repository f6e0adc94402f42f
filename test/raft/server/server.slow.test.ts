import { describe, expect, onTestFinished, test } from "vitest";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import { Metrics } from "../../../src/raft/util/metrics.ts";
import { encodeCommand } from "../../../src/store/protocol/commands.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { Reads } from "../../../src/raft/node/reads.ts";
import { ServedConnection } from "../../../src/raft/server/served-connection.ts";
import { ClientServer } from "../../../src/raft/server/server.ts";
import type { ClientServerOptions, ClientHost } from "../../../src/raft/server/server.ts";
import { decodeResponses, type ClientResponse } from "../../../src/raft/protocol/responses.ts";
import type { MembersChanged } from "../../../src/raft/interfaces/members.ts";
import { statusFrom, type RemoteStatus } from "../../../src/raft/protocol/status.ts";
import type { ClientRequest } from "../../../src/raft/protocol/requests.ts";
import { requestFrame } from "../../store/support/request-frame.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";
import type { ConnectionHandler } from "../../../src/raft/interfaces/transport.ts";
import { FakeConnection } from "../../store/support/fake-cluster.ts";
import { Refusal } from "../../../src/raft/util/refusal.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const MIB = 2 ** 20;

interface Submitted {
  readonly command: Uint8Array;
  readonly handler: CompletionHandler<unknown>;
  readonly requestId: number;
}

function parseQuery(value: unknown): unknown {
  if (value === "bad") throw new RaftError("RAFT_INVALID_COMMAND", "bad");
  return value;
}

function unchanged(value: unknown): unknown {
  return value;
}

/** The server of one client connection. Its node records all requests and answers none by itself. */
class World {
  readonly clock = new ManualClock();
  readonly connection = new FakeConnection(this.clock, "client");
  readonly submitted: Submitted[] = [];
  readonly reads: unknown[] = [];
  readonly readHandlers: CompletionHandler<unknown>[] = [];
  readonly host: ClientHost<unknown>;
  readonly server: ClientServer<unknown, unknown, unknown>;
  readonly handler: ConnectionHandler;
  readonly listeners: (() => void)[] = [];
  readonly changes: unknown[] = [];
  status = statusWith("n1:1");
  /** Carries out membership changes. */
  change = (change: unknown, _signal: AbortSignal): Promise<MembersChanged> => {
    this.changes.push(change);
    return Promise.resolve({ index: 7, members: this.status.members });
  };

  constructor(options: Partial<ClientServerOptions<unknown>> = {}) {
    this.host = {
      logger: silentLogger,
      state: { currentTerm: 1 },
      isLeader: true,
      submitEncoded: (command, handler, requestId) =>
        void this.submitted.push({ command, handler, requestId }),
      submitRead: (query, handler) => {
        this.reads.push(query);
        this.readHandlers.push(handler);
      },
      submitConfirmed: () => expect.unreachable(),
      submitBarrier: (handler, id) => handler.completed(id, 7, undefined),
      status: () => this.status,
      changeMembers: (change, { signal }) => this.change(change, signal),
      bootstrap: () => Promise.resolve(),
      cancelMemberChange: ({ signal }) => this.change("cancel", signal),
      ready: () => Promise.resolve(),
      leaderAfter: () => Promise.reject(new Error("not part of this test")),
      verify: () => Promise.reject(new Error("not part of this test")),
      repair: () => Promise.reject(new Error("not part of this test")),
      transferLeadership: async (target, { signal }) => {
        await this.change({ target }, signal);
      },
      on: (_, listener) => this.listeners.push(listener),
      capture: () => Promise.reject(new Error("not asked")),
      diagnostics: () => ({}),
    };
    this.server = new ClientServer(this.host, {
      clock: this.clock,
      parseQuery,
      toPlain: unchanged,
      answerToPlain: unchanged,
      ...options,
    });
    this.handler = new ServedConnection(this.server, this.connection);
    this.connection.join(undefined, this.handler);
  }

  /** Opens another connection to the same node. */
  connect(): FakeConnection {
    const connection = new FakeConnection(this.clock, "other");
    connection.join(undefined, new ServedConnection(this.server, connection));
    return connection;
  }

  receive(...requests: readonly ClientRequest[]): void {
    this.connection.receive(requestFrame(requests));
  }

  async responses(): Promise<readonly ClientResponse[]> {
    await this.clock.settle();
    return this.connection.sent
      .flatMap(decodeResponses)
      .filter((response) => response.type === "done" || response.type === "failed");
  }
}

function statusWith(...addresses: readonly string[]): Omit<RemoteStatus, "traffic"> {
  const members = addresses.map((address) => ({
    id: address.split(":")[0] ?? "",
    storageId: "6f2a91c0",
    address,
    learner: false,
    entriesBehind: 3,
    lastContactMs: 12,
    stalled: false,
  }));
  return {
    id: "n1",
    address: "n1:1",
    clusterUid: "uid",
    stateMachine: "counter",
    role: "leader",
    currentTerm: 1,
    leaderHint: { id: "n1", address: "n1:1" },
    commitIndex: 5,
    lastApplied: 5,
    firstIndex: 1,
    lastIndex: 5,
    snapshotIndex: 0,
    members,
    waitingFor: undefined,
  };
}

function membersRequest(id: number, ...query: readonly unknown[]): ClientRequest {
  return { type: "members", id, query };
}

function propose(id: number): ClientRequest {
  return { type: "propose", id, command: Uint8Array.of(id + 1) };
}

test("rule 62: the node receives the bytes of a command unchanged, including the client's session", () => {
  const world = new World();
  const payload = encodeCommand({ type: "put", key: "k", value: "v" });
  const sent = { sessionKey: 9n, sessionId: 7, sequence: 3, lowestOutstanding: 2 };
  const command = encodeSessionCommand({ type: "command", ...sent, payload });
  world.receive({ type: "propose", id: 1, command });
  expect(Buffer.compare(world.submitted[0]?.command ?? new Uint8Array(), command)).toBe(0);
});

test("a command that can wait is submitted together with the next urgent one", () => {
  const world = new World({ canWait: ([first = 0]) => first < 4 });
  world.receive(propose(1), propose(2));
  expect(world.submitted).toEqual([]);
  world.receive(propose(3));
  expect(world.submitted.map(({ requestId }) => requestId)).toEqual([1, 2, 3]);
});

test("a command that can wait is submitted after 20 ms if no other command arrives", async () => {
  const world = new World({ canWait: () => true });
  world.receive(propose(1));
  await world.clock.advance(19);
  expect(world.submitted).toHaveLength(0);
  await world.clock.advance(1);
  expect(world.submitted).toHaveLength(1);
});

test("a request of a kind that the node does not know is refused, and others are answered", async () => {
  const world = new World();
  world.receive({ type: "unknown", kind: 99, id: 1 }, { type: "status", id: 2 });
  expect(await world.responses()).toMatchObject([
    { type: "failed", id: 1, error: { code: "RAFT_INVALID_COMMAND", outcome: "rejected" } },
    { type: "done", id: 2 },
  ]);
});

test("the status counts the writes and reads that were answered, with their durations", async () => {
  const world = new World();
  world.receive(propose(1), propose(2), { type: "read", id: 3, query: "key" });
  world.receive({ type: "read", id: 4, query: "wait for a change" });
  world.readHandlers[1]?.waiting?.(4, 11, () => undefined);
  const [first, second] = world.submitted;
  await world.clock.advance(10);
  first?.handler.completed(1, 11, "one");
  world.readHandlers[0]?.completed(3, 11, "value");
  await world.clock.advance(20);
  second?.handler.failed(2, new RaftError("RAFT_STOPPED", "stopped"));
  await world.clock.advance(100);
  world.readHandlers[1]?.completed(4, 12, "change");
  world.receive({ type: "status", id: 5 });

  const status = (await world.responses()).find(({ id }) => id === 5);
  // The write that has failed took 30 ms.
  const traffic = { writes: 1, writeMs: 40, reads: 1, readMs: 10 };
  expect(status?.type === "done" && statusFrom(status.value).traffic).toEqual(traffic);
});

test("a client with 32,768 queries that wait can still write, but cannot add another one", () => {
  const world = new World();
  const cancelled: string[] = [];
  for (let id = 0; id <= BOUNDS.waitingQueries; id += 1) {
    world.receive({ type: "read", id, query: "wait" });
    world.readHandlers[id]?.waiting?.(id, 11, ({ code }) => cancelled.push(`${id} ${code}`));
  }

  world.receive(propose(BOUNDS.waitingQueries + 1));

  expect(cancelled).toEqual([`${BOUNDS.waitingQueries} RAFT_OVERLOADED`]);
  expect(world.submitted).toHaveLength(1);
});

test("the metrics count a failed request, but no query that the client has cancelled", async () => {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const world = new World();
  world.receive({ type: "read", id: 0, query: "wait" }, { type: "read", id: 1, query: "bad" });
  const [handler] = world.readHandlers;
  handler?.waiting?.(0, 11, (error) => handler.failed(0, error));

  world.receive({ type: "cancel", id: 2, query: [0] });

  expect(await world.responses()).toHaveLength(3);
  expect(metrics.text().match(/^quorate_request_errors_total.*/gm)).toEqual([
    'quorate_request_errors_total{member="n1",code="RAFT_INVALID_COMMAND"} 1',
  ]);
});

test("the metrics count each write of a batch that fails, and a refusal of a query as an answer", async () => {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const world = new World({ writesIn: () => 50 });
  world.receive(propose(0), { type: "read", id: 1, query: "any" });

  world.submitted[0]?.handler.failed(0, new RaftError("RAFT_OVERLOADED", "busy"));
  const cause = new Refusal("NOT_FOUND");
  world.readHandlers[0]?.failed(1, new RaftError("RAFT_QUERY_FAILED", "refused", { cause }));

  expect(await world.responses()).toHaveLength(2);
  expect(metrics.text().match(/^quorate_request(s|_errors)_total.*/gm)).toEqual([
    'quorate_requests_total{member="n1",type="write"} 0',
    'quorate_requests_total{member="n1",type="read"} 1',
    'quorate_request_errors_total{member="n1",code="RAFT_OVERLOADED"} 50',
  ]);
});

test("a request that repeats an id is refused, so that no query waits on after the connection", () => {
  const world = new World();
  const read = { type: "read", id: 1, query: "wait" } as const;

  expect(() => world.handler.onFrame(requestFrame([read, read]))).toThrow(/request id 1/);

  expect(world.reads).toHaveLength(1);
});

test("the responses of one turn are sent in one frame, in the order of the results", async () => {
  const world = new World();
  world.receive(propose(1), propose(2), propose(3));
  const [first, second, third] = world.submitted;
  third?.handler.completed(third.requestId, 12, "three");
  first?.handler.failed(
    first.requestId,
    new RaftError("RAFT_STOPPED", "stopped", { outcome: "unknown" }),
  );
  second?.handler.completed(second.requestId, 11, "two");

  expect(await world.responses()).toMatchObject([
    { type: "done", id: 3, index: 12, value: "three" },
    { type: "failed", id: 1, error: { code: "RAFT_STOPPED", outcome: "unknown" } },
    { type: "done", id: 2, index: 11, value: "two" },
  ]);
  expect(world.connection.sent).toHaveLength(1);
});

test("an invalid query gets an error response, and an invalid frame closes the connection", async () => {
  const world = new World();
  world.receive({ type: "read", id: 1, query: "bad" }, { type: "read", id: 2, query: "good" });
  expect(await world.responses()).toMatchObject([
    { type: "failed", id: 1, error: { code: "RAFT_INVALID_COMMAND" } },
  ]);
  expect(world.reads).toEqual(["good"]);

  world.connection.receive(Uint8Array.of(1, 2, 3));
  expect(world.connection.closed).toBe(true);
  expect(world.reads).toEqual(["good"]);
});

test("an invalid query gets an error response even if the RaftError is of another copy of the package", async () => {
  const error = Object.assign(new Error("bad"), {
    code: "RAFT_INVALID_COMMAND",
    outcome: "rejected",
  });
  error.name = "RaftError";
  const world = new World({
    parseQuery: () => {
      throw error;
    },
  });
  world.receive({ type: "read", id: 1, query: "q" });
  expect(await world.responses()).toMatchObject([
    { type: "failed", id: 1, error: { code: "RAFT_INVALID_COMMAND" } },
  ]);
  expect(world.connection.closed).toBe(false);
});

test("a result that toPlain cannot convert is an error for its own request only", async () => {
  const world = new World({
    toPlain: (value) => {
      if (value === "secret") throw new TypeError("it is secret");
      return value;
    },
  });
  world.receive(propose(1), propose(2));
  const [first, second] = world.submitted;
  first?.handler.completed(first.requestId, 11, "secret");
  second?.handler.completed(second.requestId, 12, "open");

  expect(await world.responses()).toMatchObject([
    {
      type: "failed",
      id: 1,
      error: {
        code: "RAFT_INTERNAL",
        outcome: "unknown",
        message: expect.stringContaining("it is secret"),
      },
    },
    { type: "done", id: 2, value: "open" },
  ]);
});

test("a result that contains itself ends its request with an unknown outcome", async () => {
  const world = new World();
  world.receive(propose(1));
  const circle: unknown[] = [];
  circle.push(circle);
  const [first] = world.submitted;
  first?.handler.completed(first.requestId, 11, circle);

  const error = { code: "RAFT_INTERNAL", outcome: "unknown" };
  expect(await world.responses()).toMatchObject([{ type: "failed", id: 1, error }]);
});

test("a result that cannot be encoded closes the connection", async () => {
  const world = new World();
  world.receive(propose(1));
  const [first] = world.submitted;
  first?.handler.completed(first.requestId, 11, [2n ** 80n]);

  expect(await world.responses()).toEqual([]);
  expect(world.connection.closed).toBe(true);
});

test("rule 70: requests beyond maxOutstanding are refused with RAFT_OVERLOADED and not applied", async () => {
  const world = new World({ bounds: { ...BOUNDS, maxOutstanding: 2 } });
  world.receive(propose(1), propose(2), propose(3));
  expect(world.submitted).toHaveLength(2);
  expect(await world.responses()).toMatchObject([
    { id: 3, error: { code: "RAFT_OVERLOADED", outcome: "rejected" } },
  ]);

  const [first] = world.submitted;
  first?.handler.completed(first.requestId, 1, undefined);
  world.receive(propose(4));
  expect(world.submitted).toHaveLength(3);
});

test("responses beyond 4 MiB are sent when the client has read the earlier ones", async () => {
  const world = new World();
  world.connection.isSlow = true;
  const ids = Array.from({ length: 40 }, (_, n) => n + 1);
  world.receive(...ids.map(propose));
  for (const { handler, requestId } of world.submitted)
    handler.completed(requestId, 1, new Uint8Array(MIB));

  let arrived = await world.responses();
  while (arrived.length < ids.length) {
    expect(world.connection.bufferedBytes).toBeLessThan(5.1 * MIB);
    const before = arrived.length;
    world.connection.drain();
    arrived = await world.responses();
    expect(arrived.length).toBeGreaterThan(before);
  }
  expect(arrived.map(({ id }) => id)).toEqual(ids);
  expect(world.connection.closed).toBe(false);
});

test("requests are refused while the client does not read its responses, and accepted again afterwards", async () => {
  const world = new World();
  world.connection.isSlow = true;
  world.receive(propose(1));
  const [first] = world.submitted;
  first?.handler.completed(first.requestId, 1, new Uint8Array(4 * MIB));
  await world.clock.settle();

  world.receive(propose(2));
  expect(await world.responses()).toMatchObject([{ id: 1 }]);
  world.connection.drain();
  expect(await world.responses()).toMatchObject([
    { id: 1 },
    { id: 2, error: { code: "RAFT_OVERLOADED" } },
  ]);
  expect(world.submitted).toHaveLength(1);

  world.receive(propose(3));
  expect(world.submitted).toHaveLength(2);
});

test("the connection is closed if the client keeps sending requests without reading any responses", async () => {
  const world = new World({ bounds: { ...BOUNDS, maxOutstanding: 2 } });
  world.connection.isSlow = true;
  world.receive(propose(1));
  const [first] = world.submitted;
  first?.handler.completed(first.requestId, 1, new Uint8Array(4 * MIB));
  await world.clock.settle();

  for (let id = 2; id < 18; id += 1) world.receive(propose(id));
  expect(world.connection.closed).toBe(false);
  world.receive(propose(18));
  expect(world.connection.closed).toBe(true);
  expect(world.submitted).toHaveLength(1);
});

test("results and requests that arrive after the connection has closed are ignored", async () => {
  const world = new World();
  world.receive(propose(1), propose(2));
  const [first, second] = world.submitted;
  first?.handler.completed(first.requestId, 1, "early");
  world.connection.close();
  second?.handler.completed(second.requestId, 2, "late");
  expect(await world.responses()).toEqual([]);
  world.connection.receive(Uint8Array.of(1, 2, 3));
  world.handler.onFrame(requestFrame([propose(3)]));
  expect(world.submitted).toHaveLength(2);
});

/** Returns the responses so far, as "done" or as the code and the outcome of their errors. */
function outcomesOn({ sent }: FakeConnection): readonly string[] {
  return sent.flatMap(decodeResponses).flatMap((item) => {
    if (item.type === "failed") return `${item.error.code} ${item.error.outcome}`;
    return item.type === "done" ? "done" : [];
  });
}

function numberOf(outcomes: readonly string[], outcome: string): number {
  return outcomes.filter((each) => each === outcome).length;
}

/** Sends queries on a new connection that reads nothing yet, and answers each with the value. */
async function ask(world: World, queries: number, value: Uint8Array): Promise<FakeConnection> {
  const connection = Object.assign(world.connect(), { isSlow: true });
  for (let id = 0; id < queries; id += 1)
    connection.receive(requestFrame([{ type: "read", id, query: "k" }]));
  for (const [id, handler] of world.readHandlers.splice(0).entries())
    handler.completed(id, 1, value);
  await world.clock.settle();
  return connection;
}

function readAll(connection: FakeConnection): readonly string[] {
  connection.isSlow = false;
  connection.drain();
  return outcomesOn(connection);
}

describe("the responses that clients have not read", () => {
  const REFUSED = "RAFT_OVERLOADED rejected";
  const large = new Uint8Array(MIB);

  test("one connection gets half of the room for answers, and all of them share 64 MiB", async () => {
    const world = new World();

    const connections = [
      await ask(world, 33, large),
      await ask(world, 33, large),
      await ask(world, 1, large),
    ];
    const modest = await ask(world, 2, new Uint8Array(30_000));

    expect(readAll(modest)).toEqual(["done", REFUSED]);
    expect(
      connections.map(readAll).map((all) => [numberOf(all, "done"), numberOf(all, REFUSED)]),
    ).toEqual([
      [32, 1],
      [32, 1],
      [0, 1],
    ]);
    expect(readAll(await ask(world, 1, large))).toEqual(["done"]);
  });

  test("a member computes no answers for a connection that has no room, until its client reads", async () => {
    const world = new World();
    world.connection.isSlow = true;
    world.receive(
      ...Array.from({ length: 33 }, (_, id) => ({ type: "read", id, query: "k" }) as const),
    );
    const [handler] = world.readHandlers;

    for (let id = 0; id < 33; id += 1) handler?.completed(id, 1, large);

    expect(handler?.refusal?.()).toMatchObject({ code: "RAFT_OVERLOADED" });
    await world.clock.settle();
    readAll(world.connection);
    expect(handler?.refusal?.()).toBeUndefined();
  });

  test("a slow client gets 320 results of 1 MiB, and the next one has an unknown outcome", async () => {
    const world = new World();
    world.connection.isSlow = true;
    world.receive(...Array.from({ length: 321 }, (_, id) => propose(id)));

    // The log does not get all commands at once.
    while (world.submitted.length > 0) {
      for (const { handler, requestId } of world.submitted.splice(0))
        handler.completed(requestId, 1, large);
      await world.clock.settle();
    }

    const outcomes = readAll(world.connection);
    expect([numberOf(outcomes, "done"), outcomes.at(-1)]).toEqual([320, "RAFT_OVERLOADED unknown"]);
  });

  test("texts count by their bytes as soon as they are encoded", async () => {
    const world = new World();
    const connection = await ask(world, 32, "語".repeat(MIB) as never);
    expect(numberOf(readAll(connection), "done")).toBe(11);
  });

  test("without room, any response closes the connections that have read nothing for 10 seconds", async () => {
    const world = new World();
    const [slow, deaf] = [await ask(world, 32, large), await ask(world, 31, large)];
    await world.clock.advance(9_999);
    // This client reads 4 MiB, and others take the room.
    slow.drain();
    const late = await ask(world, 10, large);
    expect(deaf.closed).toBe(false);

    await world.clock.advance(1);
    world.receive({ type: "status", id: 0 });

    expect([slow, deaf, late].map(({ closed }) => closed)).toEqual([false, true, false]);
  });
});

function send(connection: FakeConnection, from: number, to: number, request: object): void {
  for (let id = from; id < to; id += 1)
    connection.receive(requestFrame([{ ...request, id } as ClientRequest]));
}

describe("the queries that a member has not answered", () => {
  const LARGE = "q".repeat(4096 + 256 - 3);

  /** Sends 4 MiB of queries, and returns how many of them the member accepts. */
  function accepted(world: World, connection: FakeConnection, from = 0): number {
    const before = world.reads.length;
    send(connection, from, from + 1024, { type: "read", query: LARGE });
    return world.reads.length - before;
  }

  test("large queries share 8 MiB, and each client has a part of a reserve", () => {
    const world = new World();
    const clients = [world.connect(), world.connect(), world.connect(), world.connection];

    expect(clients.map((each) => accepted(world, each))).toEqual([1024, 1024, 256, 256]);

    for (let id = 0; id < 10; id += 1) world.readHandlers.at(-1)?.completed(id, 1, "answer");
    expect(accepted(world, world.connection, 1024)).toBe(10);
  });

  test("when the reserve is full, each client can still send small queries and one large one", async () => {
    const world = new World();
    for (let client = 0; client < 9; client += 1) accepted(world, world.connect());
    const before = world.reads.length;

    send(world.connection, 0, 2, { type: "read", query: LARGE });
    send(world.connection, 2, 4, { type: "read", query: "small" });

    expect(before).toBeLessThan(3072 + 9);
    expect(world.reads).toHaveLength(before + 1 + 2);
    expect(await world.responses()).toMatchObject([{ id: 1, error: { code: "RAFT_OVERLOADED" } }]);
  });

  test("queries that wait cannot fill the reserve", () => {
    const world = new World();
    for (let client = 1; client <= 200; client += 1) {
      const connection = world.connect();
      for (let id = 0; id < (client === 1 ? 1024 : 512 / client); id += 1) {
        const next = world.readHandlers.length;
        send(connection, id, id + 1, { type: "read", query: LARGE });
        const handler = world.readHandlers[next];
        handler?.waiting?.(id, 1, (error) => handler.failed(id, error));
      }
    }

    expect(accepted(world, world.connection)).toBe(5);
  });

  test("a change counts once for each member that it adds", async () => {
    const world = new World();
    world.host.changeMembers = (_, { signal }) =>
      signal.aborted ? Promise.reject(signal.reason as Error) : new Promise(() => undefined);
    const add = Array.from({ length: 400 }, (_, n) => ({ id: `n${n}`, address: "n:1" }));

    send(world.connection, 0, 10, membersRequest(0, "change", { add }, false));

    expect(await world.responses()).toHaveLength(8);
  });

  test("large queries that wait get half of the room, so their client can still ask", async () => {
    const world = new World();
    for (let id = 0; id < 1025; id += 1) {
      send(world.connection, id, id + 1, { type: "read", query: LARGE });
      const handler = world.readHandlers[id];
      handler?.waiting?.(id, 1, (error) => handler.failed(id, error));
    }

    send(world.connection, 1025, 1027, { type: "read", query: LARGE });

    expect(world.reads).toHaveLength(1027);
    expect(await world.responses()).toMatchObject([{ id: 1024, type: "failed" }]);
  });

  test("only about a thousand requests can wait for the members", async () => {
    const world = new World();
    world.host.ready = ({ signal }) =>
      signal.aborted ? Promise.reject(signal.reason as Error) : new Promise(() => undefined);

    send(world.connection, 0, 3000, membersRequest(0, "ready"));

    expect((await world.responses()).length).toBeGreaterThan(1900);
  });
});

test("large answers are spread over turns of the event loop", async () => {
  const world = new World();
  let asked = 0;
  const reads: Reads<unknown, unknown> = new Reads(
    { query: () => new Uint8Array(MIB + (asked += 1)) },
    Infinity,
    {
      clock: world.clock,
      onDamage: () => undefined,
      onWake: () => world.clock.defer(() => reads.answer(1)),
    },
  );
  world.host.submitRead = (query, handler, requestId) =>
    void reads.add({ query, handler, requestId }, "local");
  for (let id = 0; id < 10; id += 1) world.receive({ type: "local-read", id, query: id });

  reads.answer(1);

  expect(asked).toBe(4);
  await world.clock.settle();
  expect(asked).toBe(10);
});

function idsIn({ submitted }: World): number[] {
  return submitted.map(({ requestId }) => requestId);
}

async function answerAll(world: World): Promise<void> {
  for (const { handler, requestId } of world.submitted) {
    handler.completed(requestId, 1, "done");
    await world.clock.settle();
  }
}

describe("large commands", () => {
  const command = new Uint8Array(4 * MIB);
  const large = (id: number): ClientRequest => ({ type: "propose", id, command });

  test("connections take turns, each in its order, and a small command of another one does not wait", async () => {
    const world = new World();
    world.receive(large(1), large(2), propose(3));
    world.connect().receive(requestFrame([large(11)]));
    world.connect().receive(requestFrame([propose(21)]));
    expect(idsIn(world)).toEqual([1, 21]);

    await answerAll(world);

    expect(idsIn(world)).toEqual([1, 21, 2, 3, 11]);
  });

  test("a connection runs many commands in one turn if they are much smaller than those of the others", async () => {
    const world = new World();
    world.receive(large(1), large(2), large(3));
    const medium = [11, 12, 13].map((id) => ({ ...large(id), command: new Uint8Array(2048) }));
    world.connect().receive(requestFrame(medium));

    await answerAll(world);

    expect(idsIn(world)).toEqual([1, 2, 11, 12, 13, 3]);
  });

  test("a waiting command is dropped if it is cancelled or its connection closes", async () => {
    const world = new World();
    const other = world.connect();
    world.receive(large(1), large(2), { type: "cancel", id: 3, query: [1, 2] });
    other.receive(requestFrame([large(11)]));
    other.close();
    await world.clock.settle();

    await answerAll(world);

    expect(idsIn(world)).toEqual([1]);
    expect(await world.responses()).toMatchObject([
      { type: "failed", id: 2, error: { code: "RAFT_ABORTED", outcome: "rejected" } },
      { type: "done", id: 3 },
      { type: "done", id: 1 },
    ]);
  });

  test("a small command does not keep a large frame in memory", () => {
    const world = new World();

    world.receive(propose(1), large(2));

    expect(world.submitted[0]?.command.buffer.byteLength).toBeLessThan(MIB);
  });

  test("a command is refused if 32 MiB of its connection are waiting", async () => {
    const world = new World();
    for (let id = 1; id <= 10; id += 1) world.receive(large(id));
    expect(await world.responses()).toMatchObject([
      { type: "failed", id: 10, error: { code: "RAFT_OVERLOADED", outcome: "rejected" } },
    ]);
  });
});

describe("members", () => {
  test("a client learns the cluster and its addresses before it sends anything, and whenever the members change", async () => {
    const world = new World();
    await world.clock.settle();
    const first = {
      type: "cluster",
      clusterUid: "uid",
      addresses: ["n1:1"],
      stateMachine: "counter",
      sender: { id: "n1", address: "n1:1", term: 1, spreadMs: 2 },
    };
    expect(world.connection.sent.flatMap(decodeResponses)).toEqual([first]);

    world.status = statusWith("n2:1", "n3:1");
    for (const listener of world.listeners) listener();
    await world.clock.settle();
    const second = { ...first, addresses: ["n2:1", "n3:1"] };
    expect(world.connection.sent.flatMap(decodeResponses)).toEqual([first, second]);

    world.connection.close();
    for (const listener of world.listeners) listener();
    await world.clock.settle();
    expect(world.connection.sent).toHaveLength(2);
  });

  test("the connections of a node share one listener", () => {
    const world = new World();
    for (let count = 0; count < 20; count += 1) world.connect();
    expect(world.listeners).toHaveLength(1);
  });

  test("a membership change is answered with its log index and the new members", async () => {
    const world = new World();
    world.receive(
      membersRequest(1, "change", { remove: ["n2"] }, false),
      membersRequest(2, "cancel"),
    );
    const value = world.status.members;
    expect(await world.responses()).toMatchObject([
      { type: "done", id: 1, index: 7, value },
      { type: "done", id: 2, index: 7, value },
    ]);
    expect(world.changes).toEqual([{ remove: ["n2"] }, "cancel"]);
  });

  test("the wait for a change ends when the client cancels it or disconnects", async () => {
    const world = new World();
    const signals: AbortSignal[] = [];
    world.change = (_, signal) => {
      signals.push(signal);
      return new Promise((_resolve, reject) => {
        signal.addEventListener("abort", () => reject(new RaftError("RAFT_ABORTED", "aborted")));
      });
    };
    world.receive(membersRequest(1, "change", {}, false), membersRequest(2, "change", {}, false));
    world.receive({ type: "cancel", id: 3, query: [1] });
    await world.clock.settle();
    expect(signals.filter(({ aborted }) => aborted)).toEqual([signals[0]]);

    world.connection.close();
    await world.clock.settle();
    expect(signals.every(({ aborted }) => aborted)).toBe(true);
    expect(world.clock.timers).toBe(0);
  });

  test("without a target, the leadership is not transferred again if another member leads already", async () => {
    const world = new World();
    world.receive(
      membersRequest(1, "transfer", undefined, "n9"),
      membersRequest(2, "transfer", undefined, "n1"),
    );
    expect(await world.responses()).toMatchObject([{ type: "done" }, { type: "done" }]);
    expect(world.changes).toEqual([{ target: undefined }]);
  });

  test.each([
    [[]],
    [[9]],
    [["change", {}]],
    [["cancel", 1]],
    [["transfer", 3, "n1"]],
    [["transfer", "n2"]],
    [["a"]],
  ])("the unknown request %j is rejected, and others are answered", async (query) => {
    const world = new World();
    world.receive({ type: "members", id: 1, query }, { type: "status", id: 2 });
    expect(await world.responses()).toMatchObject([
      { type: "failed", id: 1, error: { code: "RAFT_INVALID_COMMAND", outcome: "rejected" } },
      { type: "done", id: 2 },
    ]);
    expect(world.changes).toEqual([]);
  });
});
