/** Tests what members do when the space on their disks runs out. */

import { expect, test } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import type { ReclaimEffort } from "../../../src/raft/interfaces/state-machine.ts";
import { Cluster, type ClusterOptions } from "../../support/cluster.ts";
import { Disks, EXHAUSTED, FULL, LOW, MIB, ROOMY } from "../../support/disks.ts";
import { DurableJournal } from "../../support/durable-journal.ts";
import { Journal } from "../../support/journal.ts";
import { bytes, failureOf } from "../node/support/outcome.ts";

const LARGE = bytes("x".repeat(2000));
const NO_SPACE = { code: "RAFT_NO_SPACE", outcome: "rejected" };
const FEW_ENTRIES = { snapshot: { everyEntries: 5, keepEntries: 0 } };

async function start(options: ClusterOptions = {}) {
  const disks = new Disks();
  const cluster = await Cluster.start({ ...options, storage: disks.storage });
  const leader = await cluster.leader();
  const [follower = "", other = ""] = cluster.followersOf(leader).map(({ id }) => id);
  const { clock } = cluster;
  return {
    cluster,
    clock,
    leader,
    follower,
    other,
    propose: (command: Uint8Array) => clock.settle(leader.propose(command)),
    /** Changes disks, and lets the members notice it. */
    set: async (...change: Parameters<Disks["set"]>) => {
      disks.set(...change);
      await clock.advance(200);
    },
  };
}

test.each(["leader", "follower"])(
  "new data is refused while the disk of the %s is full, and accepted when it has room again",
  async (role) => {
    const { cluster, leader, follower, propose, set } = await start();
    const id = role === "leader" ? leader.id : follower;

    await set(FULL, id);
    const error = await failureOf(propose(LARGE));
    await set(ROOMY, id);
    await propose(LARGE);

    expect(error).toMatchObject({ ...NO_SPACE, message: expect.stringContaining(id) as string });
    expect(await cluster.agreement()).toHaveLength(1);
  },
);

test("a full disk stays full until it has some room", async () => {
  const { follower, propose, set } = await start();

  await set(FULL, follower);
  await set({ ...FULL, availableBytes: MIB }, follower);

  expect(await failureOf(propose(LARGE))).toMatchObject(NO_SPACE);
});

test("a member with little room warns once, the leader shows it, and writes go on", async () => {
  const { cluster, leader, follower, propose, set } = await start();

  for (const disk of [LOW, ROOMY, LOW]) await set(disk, follower);
  await propose(LARGE);

  expect(cluster.log.filter((line) => line.includes("disk space is low"))).toHaveLength(1);
  expect(cluster.node(follower).status().space).toBe("low");
  expect(leader.status().members.filter(({ space }) => space !== "ok")).toMatchObject([
    { id: follower, space: "low" },
  ]);
});

test("short commands use the reserve by default, until it is exhausted", async () => {
  const { follower, propose, set } = await start();

  await set(FULL, follower);
  await propose(bytes("short"));
  await set(EXHAUSTED, follower);

  expect(await failureOf(propose(bytes("short")))).toMatchObject(NO_SPACE);
});

test("a state machine decides which commands go on, and an exception rejects only that command", async () => {
  class Deciding extends Journal {
    whenDiskIsFull(payload: Uint8Array): "accept" | "refuse" {
      if (payload.length === 0) throw new Error("empty");
      return Buffer.from(payload).toString() === "delete" ? "accept" : "refuse";
    }
  }
  const { cluster, propose, set } = await start({ machine: () => new Deciding() });

  await set(EXHAUSTED, ...cluster.ids);

  expect(await failureOf(propose(bytes("add")))).toMatchObject(NO_SPACE);
  expect(await failureOf(propose(bytes("")))).toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  await propose(bytes("delete"));
  expect(await cluster.agreement()).toHaveLength(1);
});

test("a new leader refuses new data, too, and the former one names it", async () => {
  const { cluster, clock, leader, follower, other, propose, set } = await start();
  await set(FULL, follower);

  await clock.settle(leader.transferLeadership(other));
  await clock.advance(10);

  expect(await failureOf(cluster.node(other).propose(LARGE))).toMatchObject(NO_SPACE);
  expect(await failureOf(propose(LARGE))).toMatchObject({ code: "RAFT_NOT_LEADER" });
});

test("writes resume when the member with the full disk is stopped", async () => {
  const { cluster, clock, follower, propose, set } = await start();
  await set(FULL, follower);

  cluster.crash(follower);
  await clock.advance(7000);

  await expect(propose(LARGE)).resolves.toMatchObject({ result: 1 });
});

test("a learner without space does not block writes, and falls behind until it has room", async () => {
  const { cluster, clock, leader, follower, propose, set } = await start();
  const add = [{ id: follower, address: `${follower}:1`, learner: true }];
  await set(EXHAUSTED, follower);
  await clock.settle(leader.changeMembers({ add }));
  await clock.advance(1100);

  await propose(bytes("x".repeat(100_000)));
  await clock.advance(1000);
  const before = cluster.server(follower).machine.commands.length;
  await set(ROOMY, follower);

  expect(before).toBe(0);
  expect(await cluster.agreement()).toHaveLength(1);
});

test("a burst of commands takes only a part of the room, and the rest can be sent later", async () => {
  const { clock, leader, follower, propose, set } = await start();
  await set(LOW, follower);
  await clock.advance(1000);

  const burst = Array.from({ length: 20 }, () => leader.propose(new Uint8Array(MIB / 2)));
  const ends = await clock.settle(Promise.allSettled(burst));
  await clock.advance(200);

  const errors = ends.flatMap((end) =>
    end.status === "rejected" ? [end.reason as RaftError] : [],
  );
  expect(errors.length).toBeGreaterThan(10);
  for (const error of errors)
    expect(error).toMatchObject({ code: "RAFT_OVERLOADED", outcome: "rejected" });
  await propose(LARGE);
});

test("short commands do not make the log long on a full disk", async () => {
  const { cluster, clock, leader, set } = await start();
  await set({ ...FULL, freeBytes: 6 * MIB }, ...cluster.ids);

  for (let round = 0; round < 20; round += 1) {
    const commands = Array.from({ length: 100 }, () => leader.propose(bytes("x".repeat(500))));
    await clock.settle(Promise.all(commands));
    await clock.advance(100);
  }

  for (const { node } of cluster.running)
    expect(node.status().lastIndex - node.status().firstIndex).toBeLessThan(900);
});

test("an idle member with a full disk takes a snapshot, but only when it fits", async () => {
  const { cluster, clock, follower, propose, set } = await start();
  const { index } = await propose(bytes("delete"));

  await set(EXHAUSTED, follower);
  await clock.advance(20_000);
  const without = cluster.node(follower).status().snapshotIndex;
  await set(FULL, follower);
  await clock.advance(6000);

  expect([without, cluster.node(follower).status().snapshotIndex]).toEqual([0, index]);
});

test("members whose snapshots meet a full disk keep running, and go on when it has room", async () => {
  let isFull = false;
  const cluster = await Cluster.start({
    node: FEW_ENTRIES,
    storage(storage) {
      const stage = storage.stageChunk.bind(storage);
      storage.stageChunk = (...chunk) =>
        isFull ? Promise.reject(new RaftError("RAFT_NO_SPACE", "no room")) : stage(...chunk);
      return storage;
    },
  });
  const [leader, { clock }] = [await cluster.leader(), cluster];
  const follower = cluster.followersOf(leader)[0]?.id as string;
  const propose = async () => {
    for (let count = 0; count < 10; count += 1) await clock.settle(leader.propose(bytes("a")));
  };
  await cluster.shutDown(follower);
  await clock.advance(7000);
  await propose();
  const { snapshotIndex } = leader.status();

  isFull = true;
  await cluster.boot(follower);
  await propose();
  await clock.advance(1000);

  expect(leader.status().snapshotIndex).toBe(snapshotIndex);
  expect(cluster.log.join("\n")).toContain("a snapshot does not fit");
  expect(cluster.log.join("\n")).toContain("the snapshot of another member does not fit");
  isFull = false;
  await clock.advance(11_000);
  await propose();
  expect(await cluster.agreement()).toHaveLength(30);
  expect(leader.status().snapshotIndex).toBeGreaterThan(snapshotIndex);
});

test("an idle member flushes its durable state, and reclaims more eagerly with less room", async () => {
  const efforts = new Set<ReclaimEffort>();
  const machine = (): Journal => {
    const journal = new DurableJournal({ saved: undefined });
    journal.durable.reclaim = async (effort) => void efforts.add(effort);
    return journal;
  };
  const { cluster, clock, follower, propose, set } = await start({ machine });

  const { index } = await propose(bytes("delete"));
  await clock.advance(41_000);
  const flushed = cluster.running.map(({ node }) => node.status().snapshotIndex);
  for (const disk of [LOW, { ...FULL, freeBytes: 30 * MIB }]) {
    await set(disk, follower);
    await clock.advance(2000);
  }

  expect(flushed).toEqual([index, index, index]);
  expect([...efforts]).toEqual(["usual", "urgent", "thorough"]);
});

test("a follower without room for a snapshot keeps running, is spared captures, and catches up when it has room", async () => {
  const steps: string[] = [];
  const machine = (): Journal => {
    const journal = new DurableJournal({ saved: undefined });
    journal.durable.discard = async () => void steps.push(`discards after ${journal.restored}`);
    return journal;
  };
  const { cluster, clock, leader, follower, propose, set } = await start({
    machine,
    node: FEW_ENTRIES,
  });
  await cluster.shutDown(follower);
  await clock.advance(7000);
  for (let count = 0; count < 10; count += 1) await propose(bytes("a"));

  await set(EXHAUSTED, follower);
  await cluster.boot(follower);
  await clock.advance(9000);
  const { captured } = cluster.server(leader.id).machine;
  const before = cluster.server(follower).machine.restored;
  await set({ ...FULL, freeBytes: 10 * MIB }, follower);

  expect([captured, before]).toEqual([1, 0]);
  expect(cluster.log.join("\n")).toContain("the snapshot of another member does not fit");
  expect(await cluster.agreement()).toHaveLength(10);
  expect(steps).toEqual(["discards after 0"]);
});
