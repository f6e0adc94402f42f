/**
 * Tries every kind of request, command and query with every role, and compares the result with the table in docs/guides/security.md. A new kind
 * needs a row here. `test/raft/transport/roles.slow.test.ts` does the same for the messages between members.
 */

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Caller } from "../../../src/raft/interfaces/transport.ts";
import { Client } from "../../../src/store/client/client.ts";
import {
  attributed,
  commands,
  decodeCommand,
  encodeCommand,
  FORMAT_VERSION,
  stamped,
} from "../../../src/store/protocol/commands.ts";
import type { CommandType, StoreCommand } from "../../../src/store/protocol/commands.ts";
import { defineModule, table } from "../../../src/store/modules/protocol/define-module.ts";
import { queries, type MachineQuery } from "../../../src/store/protocol/queries.ts";
import { encodeAsApplication, storeRights } from "../../../src/store/member/command-roles.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { decode } from "../../../src/raft/codec/msgpack.ts";
import { encodeMemberRequest, KINDS } from "../../../src/raft/protocol/requests.ts";
import type { ClientRequest, MemberRequest } from "../../../src/raft/protocol/requests.ts";
import { decodeResponses, type ClientResponse } from "../../../src/raft/protocol/responses.ts";
import { encodeSessionCommand, type SessionCommand } from "../../../src/raft/codec/sessions.ts";
import { membersFrom } from "../../../src/raft/protocol/status.ts";
import { EXAMPLES } from "../../store/support/example-commands.ts";
import { allPlaces, commandsWithLease } from "../../store/support/lease-places.ts";
import { requestFrame } from "../../store/support/request-frame.ts";
import { Cluster } from "../../support/cluster.ts";
import { allowedBy, ROLES } from "../../support/roles.ts";

const shop: Caller = { name: "shop", role: "application" };
const blog: Caller = { name: "blog", role: "application" };
const ann: Caller = { name: "ann", role: "operator" };

/** `commandsWithLease` calls this module. */
const simplest = defineModule("k", { commands: { k: () => undefined } });

const counter = defineModule("counter", {
  tables: { counts: table<number>() },
  commands: { set: ({ counts }, count: number) => counts.set("k", count) },
  queries: { count: ({ counts }) => counts.get("k") },
});

/** A real member with the store, whose clients can be any caller. */
class World {
  readonly #cluster = Cluster.prepare({
    size: 1,
    node(_, clock) {
      const store = kvStore({ clock, modules: [counter, simplest] });
      const onClient: typeof store.onClient = (host, connection) => {
        const [role, name] = connection.remote.split(/[.:]/);
        const remote = "10.0.0.9:4711";
        return store.onClient(host, Object.assign(connection, { caller: { role, name }, remote }));
      };
      return { ...store, onClient };
    },
  });
  readonly clock = this.#cluster.clock;
  readonly log = this.#cluster.log;

  static async start(): Promise<World> {
    const world = new World();
    await world.restart();
    return world;
  }

  /** Starts the member, after it has stopped if it runs. Resolves when it is ready. */
  async restart(): Promise<void> {
    await this.#cluster.stop();
    await this.clock.settle((await this.#cluster.boot("n1")).node.ready());
    await this.clock.advance(500);
    this.log.length = 0;
  }

  get lastIndex(): number {
    return this.#cluster.node("n1").status().lastIndex;
  }

  client({ role, name }: Caller): Client {
    return Client.connect(this.#cluster.clientOptions(`${role}.${name}`));
  }

  /** Sends a request on a new connection. Returns its response, or `undefined` if it waits. */
  async send({ role, name }: Caller, request: ClientRequest): Promise<ClientResponse | undefined> {
    const frames: Uint8Array[] = [];
    const handler = { onFrame: (frame: Uint8Array) => void frames.push(frame), onClose() {} };
    const link = this.#cluster.network.clientLink(`${role}.${name}`);
    const connection = await this.clock.settle(link.connect("n1:1", handler));
    connection.send(requestFrame([request]));
    await this.clock.advance(30);
    connection.close();
    const items = frames.flatMap(decodeResponses);
    if (!items.some((item) => "id" in item || "ids" in item)) throw new Error("no response");
    return items.find((item) => item.type === "done" || item.type === "failed");
  }

  /** Sends a command in a new session. Returns the error code, or the status of the result. */
  async command(caller: Caller, command: StoreCommand | Uint8Array): Promise<unknown> {
    const opened = await this.send(caller, propose({ type: "open", sessionKey: 7n }));
    const payload = command instanceof Uint8Array ? command : encodeCommand(command);
    const sessionId = opened?.type === "done" ? opened.index : 0;
    const response = await this.send(caller, numbered(payload, sessionId));
    if (response?.type !== "done") return response?.error.code;
    return (response.value as [number, { status: string }])[1].status;
  }
}

function propose(command: SessionCommand): ClientRequest {
  return { type: "propose", id: 1, command: encodeSessionCommand(command) };
}

function numbered(payload: Uint8Array, sessionId = 1): ClientRequest {
  const session = { sessionKey: 7n, sessionId, sequence: 1, lowestOutstanding: 1 };
  return propose({ type: "command", ...session, payload });
}

function members(request: MemberRequest): ClientRequest {
  return { type: "members", id: 1, query: decode(encodeMemberRequest(request)) };
}

// The beginnings of the rows of the table.
const STORE = "Use the store";
const STATUS = "See the members";
const DIAGNOSTICS = "Read diagnostics";
const FORCE = "Force";
const MEMBERS = "Change the members";
const VERIFY = "Compare and repair";
const BACKUP = "Take backups";
const LEADER = "Send the commands of the leader";

type Attempt = readonly [row: string, request: ClientRequest];

const get = { type: "get", key: "k" } as const;
const put = encodeCommand({ type: "put", key: "k", value: "v" });

const SESSION_COMMANDS: Record<SessionCommand["type"], Attempt> = {
  open: [STORE, propose({ type: "open", sessionKey: 7n })],
  command: [STORE, numbered(put)],
  close: [STORE, propose({ type: "close", sessionKey: 7n, sessionId: 1 })],
  plain: [LEADER, propose({ type: "plain", payload: put })],
};

const MEMBER_REQUESTS: Record<MemberRequest["type"], Attempt> = {
  ready: [STATUS, members({ type: "ready" })],
  change: [MEMBERS, members({ type: "change", change: { remove: ["n1"] }, repeated: false })],
  cancel: [MEMBERS, members({ type: "cancel" })],
  bootstrap: [MEMBERS, members({ type: "bootstrap" })],
  restore: [
    MEMBERS,
    members({ type: "restore", stateMachine: "", index: 1, term: 1, time: 0, logBytes: 0 }),
  ],
  transfer: [MEMBERS, members({ type: "transfer", target: "n2", from: "" })],
  verify: [VERIFY, members({ type: "verify" })],
  repair: [VERIFY, members({ type: "repair", from: undefined })],
  "next-leader": [STATUS, members({ type: "next-leader", term: 0 })],
};

const COMMAND_ROWS: Record<CommandType, string> = {
  ...all(STORE, "get", "put", "batch", "delete", "compare-and-set", "append", "increment"),
  ...all(STORE, "transaction", "call", "grant-lease", "renew-lease", "end-lease"),
  ...all(STORE, "acquire", "release", "work", "send", "report", "finish", "leave"),
  ...all(STORE, "enqueue", "job-batch", "publish", "subscribe", "set-schedule", "delete-schedule"),
  ...all(STORE, "configure-queue", "pause-queue", "empty-queue", "remove-queue", "redrive"),
  ...all(STORE, "report-stacks", "expire", "finish-call", "broadcast"),
  ...all(STORE, "reschedule", "cancel-job", "delete-job", "delete-dead-letters"),
  ...all(FORCE, "revoke-lease"),
  ...all("Promote or accept a release", "steer-release"),
  ...all("Raise the fencing tokens", "raise-tokens"),
  ...all("Resume the jobs of a restored cluster", "pause-jobs"),
  ...all(LEADER, "format", "tick", "clock", "attendance", "effects", "begin-release"),
  ...all(LEADER, "declare-indexes", "build-index", "drop-index", "migrate-rows", "take-over"),
};

const QUERY_ROWS: Record<MachineQuery["type"], string> = {
  ...all(
    STORE,
    "get",
    "range",
    "changes",
    "migrations",
    "call",
    "leases",
    "locks",
    "request",
    "worker",
    "journal",
  ),
  ...all(STORE, "dead-letters", "queues", "jobs", "job", "schedules", "subscriptions", "releases"),
  ...all(STORE, "broadcasts", "index", "indexes", "table-sizes", "queue-sizes", "call-counts"),
};

function all<Type extends string>(row: string, ...types: Type[]): Record<Type, string> {
  return Object.fromEntries(types.map((type) => [type, row])) as Record<Type, string>;
}

const examples = Object.values<readonly (readonly [StoreCommand, string])[]>(EXAMPLES)
  .flat()
  .map(([command]) => command);

const request = { lease: 5, request: 2 };
const queryFields = { key: "k", name: "l", ...request, limit: 1, queue: "q", id: "i", wait: false };

function reads(type: "read" | "lease-read" | "local-read"): readonly Attempt[] {
  return Object.entries(QUERY_ROWS).map(([query, row]) => [
    row,
    { type, id: 1, query: { ...queryFields, type: query } },
  ]);
}

const REQUESTS: Record<keyof typeof KINDS, readonly Attempt[]> = {
  propose: [
    ...Object.values(SESSION_COMMANDS),
    ...examples.map((each): Attempt => [COMMAND_ROWS[each.type], numbered(encodeCommand(each))]),
    [LEADER, numbered(attributed(encodeCommand({ type: "end-lease", lease: 5 }), "bob", true))],
    [LEADER, numbered(stamped(put, 2 ** 49))],
    [LEADER, numbered(attributed(encodeCommand({ type: "end-lease", lease: 5 }), "blog"))],
    [STORE, numbered(encodeAsApplication({ type: "end-lease", lease: 5 }))],
    [LEADER, numbered(attributed(encodeCommand({ type: "revoke-lease", lease: 5 }), "http"))],
    [LEADER, numbered(attributed(stamped(put, 2 ** 49), "http"))],
    [LEADER, numbered(attributed(encodeAsApplication({ type: "end-lease", lease: 5 }), "http"))],
  ],
  read: reads("read"),
  "confirmed-read": reads("read").map(([row, read]) => [
    row,
    { ...read, confirmation: { id: "n2", term: 1 } },
  ]),
  "lease-read": reads("lease-read"),
  "local-read": reads("local-read"),
  cancel: [[STORE, { type: "cancel", id: 1, query: [] }]],
  status: [[STATUS, { type: "status", id: 1 }]],
  ping: [[STATUS, { type: "ping", id: 1 }]],
  members: Object.values(MEMBER_REQUESTS),
  backup: [0, 1].map((part) => [BACKUP, { type: "backup", id: 1, part }]),
  "local-backup": [[BACKUP, { type: "local-backup", id: 1 }]],
  upload: [[MEMBERS, { type: "upload", id: 1, state: new Uint8Array() }]],
  diagnose: [[DIAGNOSTICS, { type: "diagnose", id: 1 }]],
};

test("each kind of request, command and query has a row in the table of the roles", () => {
  expect(Object.keys(REQUESTS).toSorted()).toEqual(Object.keys(KINDS).toSorted());
  expect(Object.keys(COMMAND_ROWS).toSorted()).toEqual(Object.keys(commands).toSorted());
  expect(Object.keys(EXAMPLES).toSorted()).toEqual(Object.keys(commands).toSorted());
  expect(Object.keys(QUERY_ROWS).toSorted()).toEqual(Object.keys(queries).toSorted());
});

describe.each(ROLES)("the role %s", (role) => {
  test.each(Object.entries(REQUESTS))(
    "may send the requests of the kind %s that the table allows, and the others are refused and logged",
    async (_, attempts) => {
      for (const [row, attempt] of attempts) {
        const world = await World.start();
        const { lastIndex } = world;

        const response = await world.send({ role, name: "x" }, attempt);

        const error = response?.type === "failed" ? response.error : undefined;
        const lines = world.log.filter((line) => line.startsWith("RAFT_FORBIDDEN"));
        if (allowedBy(row, role)) {
          expect([error?.code, ...lines], row).not.toContain("RAFT_FORBIDDEN");
          continue;
        }
        expect(error, row).toMatchObject({ code: "RAFT_FORBIDDEN", outcome: "rejected" });
        expect(lines).toEqual([expect.stringContaining(`the ${role} "x" at 10.0.0.9 may not`)]);
        expect(world.lastIndex).toBe(lastIndex);
      }
    },
  );
});

describe("a command in another encoding", () => {
  const [t = 0, ...ick] = Buffer.from("tick");

  test.each([
    ["a command that can wait", [1, 0x91, 0xa4, t, ...ick]],
    ["a text with a length of 8 bits", [0, 0x91, 0xd9, 4, t, ...ick]],
    ["a list with a length of 16 bits", [0, 0xdc, 0, 1, 0xa4, t, ...ick]],
    ["a letter in two bytes", [0, 0x91, 0xa5, 0xc1, 0xb4, ...ick]],
  ])("an application cannot send a tick as %s", async (_, bytes) => {
    const world = await World.start();
    expect(await world.command(shop, Uint8Array.from(bytes))).toBe("RAFT_FORBIDDEN");
  });

  test("needs a privilege if members decode it to a command that needs one", async () => {
    const change = fc.tuple(fc.nat(12), fc.nat(2), fc.uint8Array({ maxLength: 3 }));
    const changed = fc.tuple(fc.constantFrom(...examples), change).map(([command, edit]) => {
      const [at, removed, added] = edit;
      return Uint8Array.from([...encodeCommand(command)].toSpliced(at, removed, ...added));
    });
    const property = fc.property(changed, (bytes) => {
      const type = decodeCommand(bytes, FORMAT_VERSION)?.type ?? "get";
      expect(storeRights.privilegeOf(bytes) !== undefined || COMMAND_ROWS[type] === STORE).toBe(
        true,
      );
    });
    await fc.assert(property, { numRuns: 3000 });
  });
});

/** Starts a member on which the caller holds a lock. */
async function holding(caller: Caller) {
  const world = await World.start();
  const client = world.client(caller);
  await world.clock.settle(client.lock("l").acquire());
  const locks = () => world.clock.settle(client.listLocks());
  const [{ lease, request: number } = request] = await locks();
  return { world, locks, id: { lease, request: number } };
}

describe("the lease of an application", () => {
  test("the declarations have these places for a lease", () => {
    const operations = ["put", "compare-and-set"];
    const nested = ["transaction.then", "transaction.else", "finish.ends.done.operations"];
    expect([...commandsWithLease(1, 1).keys()]).toEqual(
      expect.arrayContaining([
        ...operations.map((type) => `${type}.lease.id`),
        ...nested.flatMap((list) => operations.map((type) => `${list}.${type}.lease.id`)),
        "acquire.lease",
        "finish.lease",
        "attendance.workers.lease",
      ]),
    );
  });

  describe("the places of a lease", () => {
    const places = [...commandsWithLease(1, 1).keys()];

    /** Starts a member on which the sender runs a job with a lease of its own. */
    async function start(holder: Caller, sender: Caller) {
      const { world, id } = await holding(holder);
      const own = sender === ann ? { name: "http", role: "application" as const } : sender;
      const [client, observer] = [world.client(own), world.client(ann)];
      void client.queue("q").work(() => new Promise(() => undefined));
      await world.clock.settle(client.queue("q").enqueue(1));
      await world.clock.advance(100);
      const leases = () => world.clock.settle(observer.listLeases());
      const worker = (await leases()).find((lease) => lease.workers > 0)?.id ?? 0;
      return { world, leases, foreign: id.lease, own: worker };
    }

    test.each([
      ["an application", shop, blog, encodeCommand],
      ["an application", ann, blog, encodeCommand],
      ["an application that calls itself http", shop, blog, encodeAsApplication],
      ["an operator that acts for the application http", shop, ann, encodeAsApplication],
    ])("%s cannot use the lease of %o in any place", async (_, holder, sender, encode) => {
      for (const place of places) {
        const { world, leases, foreign, own } = await start(holder, sender);
        const command = commandsWithLease(foreign, own).get(place) as StoreCommand;
        // The server for HTTP sends no commands of operators and members.
        if (sender === ann && COMMAND_ROWS[command.type] !== STORE) continue;
        const before = await leases();

        const outcome = await world.command(sender, encode(command));

        // The job fails instead.
        const ofCall = place.startsWith("finish-call.end") ? "refused" : "RAFT_FORBIDDEN";
        expect(outcome, place).toBe(place.startsWith("finish.ends") ? "finished" : ofCall);
        expect(await leases(), place).toEqual(before);
      }
    });

    test("an application can give its own lease to a key in each place", async () => {
      for (const place of commandsWithLease(1, 1).keys()) {
        if (!place.endsWith(".id") || place.startsWith("effects")) continue;
        const { world, leases, own } = await start(shop, blog);

        await world.command(blog, commandsWithLease(own, own).get(place) as StoreCommand);

        expect(await leases(), place).toContainEqual(expect.objectContaining({ id: own, keys: 1 }));
      }
    });
  });

  test("the log names an application that uses the lease of another client", async () => {
    const { world, id } = await holding(shop);
    await world.command(blog, { type: "end-lease", lease: id.lease });
    expect(world.log).toContain(
      'RAFT_FORBIDDEN: the application "blog" at 10.0.0.9 may not use the lease of another client: that needs the role operator',
    );
  });

  test("no command contains an operation that needs a higher role than the command", () => {
    const inner = allPlaces()
      .flatMap(({ path }) => path.slice(1, -1))
      .filter((name) => name in commands);
    expect(new Set(inner.map((type) => COMMAND_ROWS[type as CommandType]))).toEqual(
      new Set([STORE]),
    );
  });

  test("keeps its owner after a restart, and each client with this name can end it", async () => {
    const { world, locks, id } = await holding(shop);
    await world.restart();
    const end = { type: "end-lease", lease: id.lease } as const;
    expect(await world.command(blog, end)).toBe("RAFT_FORBIDDEN");
    expect(await world.command(shop, end)).toBe("ok");
    expect(await locks()).toEqual([]);
  });

  test("an operator can act for the application http, but another application keeps its own name", async () => {
    const { world, locks, id } = await holding({ name: "http", role: "application" });
    const end = encodeAsApplication({ type: "end-lease", lease: id.lease });
    expect(await world.command(blog, end)).toBe("RAFT_FORBIDDEN");
    expect(await world.command(ann, end)).toBe("ok");
    expect(await locks()).toEqual([]);
  });

  test("is safe from an operator that acts for the application http", async () => {
    const { world, id } = await holding(shop);
    const end = encodeAsApplication({ type: "end-lease", lease: id.lease });
    expect(await world.command(ann, end)).toBe("RAFT_FORBIDDEN");
    expect(world.log).toEqual([
      expect.stringContaining(
        '"ann" at 10.0.0.9 acts for an application, which may not use the lease',
      ),
    ]);
    expect(await world.command(shop, end)).toBe("ok");
  });

  test("an operator revokes it, and the log has the name of the operator", async () => {
    const { world, locks, id } = await holding(shop);
    await world.clock.settle(world.client(ann).revokeLease(id.lease));
    expect(await locks()).toEqual([]);
    expect(world.log).toEqual([
      `the operator "ann" at 10.0.0.9:4711 asks to force the release of a lease and its locks: lease ${id.lease}`,
    ]);
  });
});

describe("an operator that sends the commands of a holder", () => {
  const bob: Caller = { name: "bob", role: "operator" };
  const namesake: Caller = { name: "ann", role: "application" };

  test.each([
    ["end-lease", shop],
    ["end-lease", bob],
    ["end-lease", namesake],
    ["release", shop],
    ["leave", shop],
  ] as const)("the log names the operator if %s names the lease of %o", async (type, holder) => {
    const { world, id } = await holding(holder);
    const example = examples.find((each) => each.type === type);
    expect(await world.command(ann, { ...example, ...id } as StoreCommand)).toBe("ok");
    expect(world.log).toEqual([
      `the operator "ann" at 10.0.0.9:4711 has forced a release with the lease of another client: lease ${id.lease}`,
    ]);
  });

  test("the end of its own lease is not logged, and an application with its name cannot end it", async () => {
    const { world, locks, id } = await holding(ann);
    const end = { type: "end-lease", lease: id.lease } as const;
    expect(await world.command(ann, end)).toBe("ok");
    expect([await locks(), world.log]).toEqual([[], []]);

    const other = await holding(ann);
    const attack = { ...end, lease: other.id.lease };
    expect(await other.world.command(namesake, attack)).toBe("RAFT_FORBIDDEN");
  });
});

test("an application cannot close the session of another client without its key", async () => {
  const world = await World.start();
  const opened = await world.send(ann, propose({ type: "open", sessionKey: 7n }));
  const sessionId = opened?.type === "done" ? opened.index : 0;
  await world.send(shop, propose({ type: "close", sessionKey: 8n, sessionId }));
  const response = await world.send(ann, numbered(encodeCommand(get), sessionId));
  expect(response).toMatchObject({ value: [expect.any(Number), { status: "ok" }] });
});

test("an application calls modules, runs jobs and uses locks without a refusal", async () => {
  const world = await World.start();
  const client = world.client(shop);
  const queue = client.queue<number, number>("q");
  const use = async (): Promise<unknown> => {
    void queue.work(({ data }) => client.lock("l").run(() => data + 1));
    const { id } = await queue.enqueue(1);
    await client.use(counter).set(await queue.result(id));
    await client.put("k", "v", { ttlMs: 1000 });
    const count = await client.use(counter).count();
    await client.close();
    return count;
  };
  expect(await world.clock.settle(use())).toBe(2);
  expect(await world.clock.settle(world.client(ann).listLeases())).toEqual([]);
  expect(world.log).toEqual([]);
});

test("a refused call of a client rejects at once, and its other calls go on", async () => {
  const world = await World.start();
  const client = world.client(shop);
  const calls = Promise.allSettled([
    client.changeMembers({ remove: ["n1"] }),
    client.revokeLease(5),
    client.put("k", "v"),
  ]);
  const refused = { reason: { code: "RAFT_FORBIDDEN", outcome: "rejected" } };
  const startedAt = world.clock.now();
  expect(await world.clock.settle(calls)).toMatchObject([
    refused,
    refused,
    { status: "fulfilled" },
  ]);
  expect(world.clock.now() - startedAt).toBeLessThan(100);
});

test("an application sees the members and the leader, but no diagnostics", async () => {
  const world = await World.start();
  await world.clock.settle(world.client(shop).put("k", "v"));
  const full = await world.clock.settle(world.client(ann).status());
  const seen = await world.clock.settle(world.client(shop).status());
  const ready = await world.send(shop, members({ type: "ready" }));

  const visible = [{ id: "n1", address: "n1:1", learner: false, storageId: "", stalled: false }];
  expect(full.traffic.writes).toBeGreaterThan(0);
  expect(full.version).toMatch(/^\d+\.\d+\.\d+/);
  expect(full.members).not.toEqual(visible);
  const traffic = { writes: 0, writeMs: 0, reads: 0, readMs: 0 };
  expect(seen).toEqual({
    ...full,
    members: visible,
    terms: undefined,
    traffic,
    version: undefined,
    disk: undefined,
    space: undefined,
    failureTolerance: undefined,
  });
  expect(ready?.type === "done" && membersFrom(ready.value)).toEqual(visible);
});

test("the log names the operator of each membership change, backup and report", async () => {
  const world = await World.start();
  for (const [, attempt] of [...REQUESTS.members, ...REQUESTS.backup, ...REQUESTS.diagnose])
    await world.send(ann, attempt);
  expect(world.log.map((line) => line.replace('the operator "ann" at 10.0.0.9:4711 ', ""))).toEqual(
    [
      "asks to change the members: { remove: [ 'n1' ] }",
      "asks to cancel a membership change",
      "asks to bootstrap a cluster",
      "asks to bootstrap a cluster from a backup",
      "asks to transfer the leadership to 'n2'",
      "asks to compare the states of the members",
      "the states of n1 are equal at index 5",
      "asks to replace the state of this member",
      "asks to take a backup",
      "asks to read diagnostics",
    ],
  );
});

test("a client can neither add a line to the log nor fill it with refusals", async () => {
  const world = await World.start();
  const change = { remove: ["a\nb".repeat(2000)], "c\nd": 1 };
  await world.send({ ...ann, name: "a\nb" }, members({ type: "change", change, repeated: false }));
  for (let count = 0; count < 20; count += 1)
    await world.send(shop, members({ type: "change", change: count, repeated: false }));
  expect(world.log).toHaveLength(1 + 3);
  expect(world.log[0]).toMatch(/^.{100,1200}$/);
});
