/** Tests of the replicated format version: members of two builds in one cluster. Build 2 also supports a next format, which has no new commands. */

import { expect, test } from "vitest";
import type { RaftError } from "../../../src/raft/errors.ts";
import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type { Tables } from "../../../src/raft/interfaces/tables.ts";
import { Client } from "../../../src/store/client/client.ts";
import { decodeCommand, encodeCommand } from "../../../src/store/protocol/commands.ts";
import type { StoreCommand } from "../../../src/store/protocol/commands.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { storeOfBuild, type StoreParts } from "../../../src/store/member/kv-store.ts";
import type { NodeOptions, RaftNode } from "../../../src/raft/node/node.ts";
import { durableTables } from "../../../src/tables/durable.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { Cluster } from "../../support/cluster.ts";
import { TestDisk } from "../../tables/support.ts";

const IDS = ["n1", "n2", "n3"];

type StartOptions = Partial<Pick<NodeOptions, "snapshot" | "join" | "address" | "members">>;

/** A cluster of stores. Each member runs a build of its own. */
class Builds {
  /** Names of the members that receive no entries and no snapshots. */
  readonly starved = new Set<string>();
  readonly #cluster = Cluster.prepare<unknown, unknown, unknown>({
    policy: ({ type }, _, to) =>
      this.starved.has(to) && (type === "AppendEntries" || type === "SnapshotChunk") ? [] : [2],
  });
  readonly clock = this.#cluster.clock;
  readonly network = this.#cluster.network;
  readonly log = this.#cluster.log;
  readonly client = Client.connect(this.#cluster.clientOptions());
  /** The disks of the states. Without one, a state is in memory. */
  readonly states = new Map<string, TestDisk>();
  readonly #stores = new Map<string, StoreParts>();

  /** Starts all members with this build, and waits until they have a leader. */
  static async start(
    build: number,
    options: { readonly isDurable?: boolean } = {},
  ): Promise<Builds> {
    const cluster = new Builds();
    if (options.isDurable === true) for (const id of IDS) cluster.states.set(id, new TestDisk());
    for (const id of IDS) await cluster.boot(id, build);
    await cluster.settle(cluster.client.waitForLeader());
    return cluster;
  }

  settle<Value>(call: Promise<Value>): Promise<Value> {
    return this.clock.settle(call);
  }

  async boot(id: string, build: number, options: StartOptions = {}): Promise<void> {
    const { clock, states } = this;
    const state = states.get(id)?.store();
    const tables: Tables = state === undefined ? memoryTables() : durableTables(state, clock);
    const store = storeOfBuild(build, { clock, tables });
    await this.#cluster.boot(id, undefined, { ...store, ...options });
    this.#stores.set(id, store);
  }

  async stop(id: string): Promise<void> {
    await this.#cluster.shutDown(id);
    this.#stores.delete(id);
  }

  node(id: string): RaftNode {
    return this.#cluster.node(id);
  }

  get leader(): RaftNode | undefined {
    return this.#cluster.running.find(({ node }) => node.status().role === "leader")?.node;
  }

  /** The format version of each running member. */
  get versions(): readonly number[] {
    return [...this.#stores.values()].map(versionOf);
  }

  async untilVersion(version: number): Promise<void> {
    await this.clock.until(() => this.versions.every((each) => each === version));
  }

  /** Waits until the member stops because of an error. */
  async failureOf(id: string): Promise<RaftError | undefined> {
    const node = this.node(id);
    await this.clock.until(() => node.failure !== undefined);
    await this.stop(id);
    return node.failure;
  }
}

/** Asks the store which version it would raise if all members supported every version. */
function versionOf({ whileLeading }: StoreParts): number {
  const payload = whileLeading({ term: 1, time: 0, formatVersion: Infinity });
  const command = payload && decodeCommand(payload, 1);
  if (command?.type !== "format") throw new Error("the store returned another command");
  return command.version - 1;
}

function entry(index: number, command: StoreCommand): AppliedCommand {
  return { index, term: 1, time: index, payload: encodeCommand(command) };
}

const REFUSAL = {
  code: "RAFT_FORMAT_VERSION",
  message: expect.stringContaining(
    "the store has format version 2, and this version of quorate supports only 1: start",
  ) as string,
};

test("the format version rises one step at a time, and other steps are invalid commands", async () => {
  const machine = new StoreMachine(memoryTables(), { formatVersion: 3 });
  const raise = async (version: number): Promise<unknown> =>
    (await machine.apply([entry(1, { type: "format", version })]))[0];
  const invalid = { status: "invalid-command", previous: undefined };
  expect(await raise(3)).toEqual(invalid);
  expect(await raise(1)).toEqual(invalid);
  expect(await raise(2)).toEqual({ status: "ok", previous: undefined });
  expect(await raise(2)).toEqual(invalid);
  expect(machine.commandDue({ time: 0, formatVersion: 3 })).toEqual({ type: "format", version: 3 });
  expect(machine.commandDue({ time: 0, formatVersion: 2 })).toBeUndefined();
  expect(machine.commandDue({ time: 0, formatVersion: undefined })).toBeUndefined();
});

test("a build refuses the command that raises the format version above its own, and a snapshot of such a store", async () => {
  const newer = new StoreMachine(memoryTables(), { formatVersion: 2 });
  const older = new StoreMachine(memoryTables(), { formatVersion: 1 });
  const raise = entry(2, { type: "format", version: 2 });
  await newer.apply([entry(1, { type: "put", key: "k", value: "new" }), raise]);
  await older.apply([entry(1, { type: "put", key: "k", value: "old" })]);

  expect(() => older.apply([raise])).toThrow(expect.objectContaining(REFUSAL));
  await expect(older.restore(newer.snapshot())).rejects.toMatchObject(REFUSAL);
  expect(await older.query({ type: "get", key: "k" })).toMatchObject({ found: { value: "old" } });
});

test("a cluster raises its format version when its last member has the new build, while a client writes", async () => {
  const cluster = await Builds.start(1);
  const stop = new AbortController();
  const write = async (): Promise<number> => {
    let count = 0;
    for (; !stop.signal.aborted; count += 1) {
      await cluster.client.increment("n");
      await new Promise<void>((resolve) => cluster.clock.setTimer(50, resolve));
    }
    return count;
  };
  const writing = write();
  for (const [at, id] of IDS.entries()) {
    await cluster.stop(id);
    await cluster.clock.advance(1000);
    await cluster.boot(id, 2);
    await cluster.settle(cluster.node(id).ready());
    if (at === IDS.length - 1) break;
    await cluster.clock.advance(5000);
    expect(cluster.versions).toEqual([1, 1, 1]);
  }
  await cluster.untilVersion(2);
  stop.abort();
  const count = await cluster.settle(writing);
  expect(count).toBeGreaterThan(100);
  expect((await cluster.settle(cluster.client.get("n"))).value).toBe(count);
});

test("the format version does not rise while a member is silent, and the log and the status show the raise", async () => {
  const cluster = new Builds();
  for (const id of IDS) await cluster.boot(id, id === "n3" ? 1 : 2);
  await cluster.clock.until(() => cluster.leader !== undefined);
  await cluster.settle(cluster.leader?.transferLeadership("n1") ?? Promise.resolve());
  await cluster.clock.advance(200);
  const upgrade = async (id: string, build: number): Promise<void> => {
    await cluster.stop(id);
    await cluster.boot(id, build);
    await cluster.clock.advance(1000);
  };
  const remark = async () => (await cluster.settle(cluster.client.waitForLeader())).remark;

  await cluster.stop("n2");
  await upgrade("n3", 2);
  await cluster.boot("n2", 1);
  await cluster.clock.advance(1000);
  expect(cluster.versions).toEqual([1, 1, 1]);
  expect(await remark()).toBe("has format version 1, and supports 2");

  await upgrade("n2", 2);
  expect([cluster.versions, await remark()]).toEqual([[2, 2, 2], undefined]);
  expect(
    cluster.log.filter((line) => line.includes("raises the format version to 2")),
  ).toHaveLength(1);
});

test("an idle cluster writes nothing, before and after its format version was raised", async () => {
  const old = await Builds.start(1);
  const first = old.leader?.status().lastIndex;
  await old.clock.advance(60_000);
  expect(old.leader?.status().lastIndex).toBe(first);

  const cluster = await Builds.start(2);
  await cluster.untilVersion(2);
  const { leader } = cluster;
  const before = leader?.status().lastIndex ?? 0;
  await cluster.settle(leader?.transferLeadership() ?? Promise.resolve());
  await cluster.clock.advance(60_000);
  // The new leader has only appended its no-op entry.
  expect(cluster.leader?.status().lastIndex).toBe(before + 1);
  expect(cluster.leader?.id).not.toBe(leader?.id);
});

test("the format version rises once if the leader crashes right after it has proposed that", async () => {
  const cluster = await Builds.start(1);
  for (const id of ["n1", "n2"]) {
    await cluster.stop(id);
    await cluster.boot(id, 2);
  }
  await cluster.clock.until(() => cluster.leader !== undefined);
  await cluster.stop("n3");
  await cluster.clock.until(() => cluster.leader !== undefined);
  await cluster.clock.advance(1000);
  const { leader } = cluster;
  if (leader === undefined) throw new Error("there is no leader");
  const { lastIndex } = leader.status();
  await cluster.boot("n3", 2);
  await cluster.clock.until(() => leader.status().lastIndex > lastIndex);
  cluster.network.crash(leader.id);
  await cluster.stop(leader.id);
  await cluster.clock.until(() => cluster.leader !== undefined);
  await cluster.boot(leader.id, 2);
  await cluster.untilVersion(2);
  await cluster.clock.advance(1000);
  expect(cluster.versions).toEqual([2, 2, 2]);
});

test("a cluster whose members all have the new build does not add a member of an old build", async () => {
  const cluster = await Builds.start(2);
  await cluster.boot("n4", 1, { members: undefined, join: ["n1:1"], address: "n4:1" });
  const changed = cluster.client.changeMembers({ add: [{ id: "n4", address: "n4:1" }] });
  await expect(cluster.settle(changed)).rejects.toMatchObject({
    code: "RAFT_CHANGE_UNSAFE",
    message: expect.stringContaining(
      "n4 at n4:1 runs an older version of the program than all members (format 1, not 2)",
    ) as string,
  });
  expect(cluster.node("n4").failure).toBeUndefined();
});

test.each([
  ["the log", {}],
  ["a snapshot", { snapshot: { everyEntries: 5, keepEntries: 1 } }],
])(
  "a new member that returns to an old build and receives the new format version in %s stops, and works with the new build",
  async (_, options) => {
    const cluster = new Builds();
    for (const id of IDS) await cluster.boot(id, 2, options);
    await cluster.untilVersion(2);
    for (let n = 1; n <= 20; n += 1) await cluster.settle(cluster.client.increment("n"));

    const isCompacted = (cluster.leader?.status().firstIndex ?? 0) > 1;
    expect(isCompacted).toBe("snapshot" in options);

    const joining = { members: undefined, join: ["n1:1"], address: "n4:1" };
    await cluster.boot("n4", 2, joining);
    cluster.starved.add("n4");
    const changed = cluster.client.changeMembers(
      { add: [{ id: "n4", address: "n4:1" }] },
      { timeoutMs: 60_000 },
    );
    changed.catch(() => undefined);
    await cluster.clock.until(() => cluster.leader?.status().members.length === 4);
    await cluster.stop("n4");
    await cluster.boot("n4", 1, joining);
    cluster.starved.clear();
    expect(await cluster.failureOf("n4")).toMatchObject(REFUSAL);
    await cluster.boot("n4", 2, joining);
    expect((await cluster.settle(changed)).members).toHaveLength(4);
    await cluster.settle(cluster.node("n4").ready());
    expect(cluster.versions).toEqual([2, 2, 2, 2]);
  },
);

test("a member that returns to an old build just after the format version was raised does not start, and keeps its data", async () => {
  const cluster = await Builds.start(2, { isDurable: true });
  await cluster.settle(cluster.client.put("k", "v"));
  await cluster.untilVersion(2);
  const contentOf = (id: string) => [
    ...(cluster.states.get(id)?.records.pages({ start: "", end: "~", reverse: false }) ?? []),
  ];

  await cluster.stop("n2");
  const before = contentOf("n2");
  await expect(cluster.boot("n2", 1)).rejects.toMatchObject(REFUSAL);
  expect(contentOf("n2")).toEqual(before);

  await cluster.boot("n2", 2);
  await cluster.settle(cluster.node("n2").ready());
  expect(cluster.versions).toEqual([2, 2, 2]);
});
