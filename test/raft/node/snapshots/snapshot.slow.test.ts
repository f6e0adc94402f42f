/** Tests of snapshots: when a node takes them, how it sends them, and that it deletes them from the disk. */

import { describe, expect, test } from "vitest";
import type { StateFiles } from "../../../../src/raft/interfaces/state-files.ts";
import { MAX_CHUNK_BYTES } from "../../../../src/raft/interfaces/storage.ts";
import type { PeerMessage, SnapshotChunk } from "../../../../src/raft/interfaces/transport.ts";
import { Cluster } from "../../../support/cluster.ts";
import type { ClusterOptions, JournalNode, JournalOptions } from "../../../support/cluster.ts";
import { Journal } from "../../../support/journal.ts";
import { runProfile } from "../../../../sim/simulator/profiles/run.ts";
import { generateForRaft } from "../../../../sim/simulator/schedule/generate.ts";
import { snapshotsOn } from "../support/disk.ts";
import { bytes, Wire } from "../support/outcome.ts";
import { withMethods } from "../support/storage.ts";

/** A little more than three chunks. */
const BALLAST = 400_000;
const SMALL: JournalOptions = { snapshot: { everyEntries: 10, keepEntries: 2 } };

async function fill(cluster: Cluster, leader: JournalNode, count: number, size = 1): Promise<void> {
  const outcomes = [];
  for (let at = 0; at < count; at += 1) {
    outcomes.push(leader.propose(Buffer.alloc(size, "x")));
    await cluster.clock.advance(1);
  }
  await cluster.clock.settle(Promise.all(outcomes));
}

/** Starts two of three members, and commits so much that the third one needs a snapshot of several chunks. */
async function withLatecomer(
  options: ClusterOptions = {},
): Promise<{ cluster: Cluster; leader: JournalNode; wire: Wire }> {
  const wire = new Wire();
  const cluster = await Cluster.startWithout("n3", {
    node: SMALL,
    machine: () => new Journal({ ballastBytes: BALLAST }),
    policy: wire.policy,
    ...options,
  });
  const leader = await cluster.leader();
  await fill(cluster, leader, 25);
  await cluster.clock.until(() => leader.status().firstIndex > 10);
  wire.sent.length = 0;
  return { cluster, leader, wire };
}

/** Lets a single member take a snapshot and restart from it. Returns its new state machine. */
async function restartFromSnapshot(machineOf: () => Journal): Promise<Journal> {
  const cluster = await Cluster.start({ size: 1, node: SMALL, machine: machineOf });
  await fill(cluster, await cluster.leader(), 12);
  await cluster.clock.until(() => cluster.server("n1").node.status().snapshotIndex > 0);
  cluster.crash("n1");
  const { machine } = await cluster.boot("n1");
  await cluster.clock.until(() => machine.restored === 1);
  await cluster.stop();
  return machine;
}

/** Stops the cluster, and checks that each disk has at most one snapshot, the current one. */
async function expectNoLeftovers(cluster: Cluster): Promise<void> {
  await cluster.clock.advance(1000);
  await cluster.stop();
  for (const { id, disk } of cluster.servers.values()) {
    const names = await snapshotsOn(disk);
    expect(names.length, `snapshots on ${id}`).toBeLessThanOrEqual(1);
  }
}

function isOfSnapshot(message: PeerMessage): boolean {
  return message.type.startsWith("SnapshotChunk");
}

function chunksOf(sent: readonly PeerMessage[]): SnapshotChunk[] {
  return sent.filter((message) => message.type === "SnapshotChunk");
}

describe("taking a snapshot", () => {
  test("a snapshot is taken every everyEntries entries, and keepEntries entries stay in the log", async () => {
    const cluster = await Cluster.start({
      size: 1,
      node: { snapshot: { everyEntries: 10, keepEntries: 4 } },
    });
    const leader = await cluster.leader();
    await fill(cluster, leader, 9);
    await cluster.clock.advance(50);

    const { snapshotIndex, firstIndex } = leader.status();
    expect(snapshotIndex).toBe(10);
    expect(firstIndex).toBe(snapshotIndex - 4 + 1);
    await fill(cluster, leader, 30);
    await cluster.clock.advance(50);
    expect(leader.status()).toMatchObject({ snapshotIndex: 40, firstIndex: 37 });
    expect(cluster.server("n1").machine.captured).toBe(4);
    await expectNoLeftovers(cluster);
  });

  test("a snapshot is taken every everyBytes bytes, and at most keepBytes bytes stay in the log", async () => {
    const cluster = await Cluster.start({
      size: 1,
      node: { snapshot: { everyBytes: 10_000, keepBytes: 4000 } },
    });
    const leader = await cluster.leader();
    await fill(cluster, leader, 200, 500);
    await cluster.clock.advance(50);

    const { snapshotIndex, firstIndex } = leader.status();
    expect(cluster.server("n1").machine.captured).toBe(10);
    const kept = snapshotIndex - firstIndex + 1;
    expect(kept).toBeLessThanOrEqual(4000 / 500);
    expect(kept).toBeGreaterThanOrEqual(4000 / 500 / 2);
    await cluster.stop();
  });

  test("thesis 5.1.2: the next snapshot after a large one is taken when the log has grown by four times its size", async () => {
    const ballastBytes = 1.5 * 2 ** 20;
    const cluster = await Cluster.start({
      size: 1,
      node: SMALL,
      machine: () => new Journal({ ballastBytes }),
    });
    const leader = await cluster.leader();
    const snapshotIndex = (): number => leader.state.snapshot.lastIncluded.index;
    await fill(cluster, leader, 15);
    await cluster.clock.until(() => snapshotIndex() > 0);
    const first = snapshotIndex();

    await fill(cluster, leader, 58, 100_000);
    await cluster.clock.advance(1000);
    expect(snapshotIndex()).toBe(first);

    await fill(cluster, leader, 6, 100_000);
    await cluster.clock.until(() => snapshotIndex() > first);
    await cluster.stop();
  });

  test("thesis 5.1.2: entries without payload count towards the growth of the log", async () => {
    const ballastBytes = 1.1 * 2 ** 20;
    const cluster = await Cluster.start({
      size: 1,
      node: SMALL,
      machine: () => new Journal({ ballastBytes }),
    });
    const leader = await cluster.leader();
    const snapshotIndex = (): number => leader.state.snapshot.lastIncluded.index;
    await fill(cluster, leader, 15);
    await cluster.clock.until(() => snapshotIndex() > 0);
    const first = snapshotIndex();

    const ignored = { completed: () => undefined, failed: () => undefined };
    for (let round = 1; round <= 4; round += 1) {
      for (let n = 0; n < 40_000; n += 1) leader.submit(Buffer.alloc(0), ignored, n);
      await cluster.clock.until(() => leader.status().lastApplied > round * 40_000);
    }
    await cluster.clock.advance(1000);
    expect(snapshotIndex()).toBeGreaterThan(first);
    await cluster.stop();
  });

  test("a snapshot has the state of the moment when it was taken, although later commands are applied meanwhile", async () => {
    const staging: (() => void)[] = [];
    const cluster = await Cluster.start({
      size: 1,
      node: SMALL,
      storage: (storage) =>
        withMethods(storage, {
          stageChunk: async (id, chunk, data) => {
            await new Promise<void>((resolve) => void staging.push(resolve));
            await storage.stageChunk(id, chunk, data);
          },
        }),
    });
    const leader = await cluster.leader();
    await fill(cluster, leader, 30);
    expect(leader.status()).toMatchObject({ lastApplied: 32, snapshotIndex: 0 });
    expect(staging).toHaveLength(1);

    staging.shift()?.();
    await cluster.clock.until(() => leader.status().snapshotIndex > 0);
    const { snapshotIndex } = leader.status();
    expect(snapshotIndex).toBeLessThan(15);
    cluster.crash("n1");
    const again = await cluster.boot("n1");
    await cluster.clock.until(() => again.node.status().lastApplied >= 32);
    expect(again.machine.restored).toBe(1);
    expect(again.machine.commands.map((line) => Number(line.split(":")[0]))).toEqual(
      Array.from({ length: 30 }, (_, n) => n + 3),
    );
    for (const release of staging) release();
    await cluster.clock.settle(again.node.stop());
  });

  test.each([100_000, 10])(
    "stop does not wait for the end of a snapshot with pieces of %i bytes",
    async (size) => {
      const cluster = await Cluster.start({
        size: 1,
        node: SMALL,
        machine: (_, clock) => {
          const journal = new Journal();
          journal.snapshot = async function* forEver(): AsyncGenerator<Uint8Array> {
            for (;;) {
              await new Promise<void>((resolve) => clock.setTimer(10, resolve));
              yield Buffer.alloc(size);
            }
          };
          return journal;
        },
      });
      const leader = await cluster.leader();
      await fill(cluster, leader, 12);
      const before = cluster.clock.now();
      await cluster.clock.settle(leader.stop());
      expect(cluster.clock.now() - before).toBeLessThan(1000);
    },
  );

  test.each<[unknown, string]>([
    ["text", "got String"],
    [5, "got Number"],
    [new ArrayBuffer(5), "got ArrayBuffer"],
    [undefined, "got Undefined"],
  ])("a node stops if its state machine yields %s instead of bytes", async (piece, kind) => {
    const broken = new Journal();
    broken.snapshot = async function* (): AsyncGenerator<Uint8Array> {
      yield piece as Uint8Array;
    };
    const cluster = await Cluster.start({ size: 1, node: SMALL, machine: () => broken });
    const leader = await cluster.leader();
    const outcomes = Array.from({ length: 12 }, () => leader.propose(bytes("x")));
    await cluster.clock.settle(Promise.allSettled(outcomes));
    await cluster.clock.until(() => leader.failure !== undefined);

    expect(leader.failure).toMatchObject({ code: "RAFT_APPLY_FAILED" });
    expect(leader.failure?.message).toContain(kind);
    expect(leader.status().firstIndex).toBe(1);
  });

  test("a state machine can reuse one buffer for all pieces of a snapshot", async () => {
    const text = `${Array.from({ length: 9 }, (_, n) => `${n}`).join("\n")}\0`;
    const machine = await restartFromSnapshot(() => {
      const journal = new Journal();
      journal.snapshot = async function* (): AsyncGenerator<Uint8Array> {
        const buffer = Buffer.alloc(2);
        for (let at = 0; at < text.length; at += buffer.length)
          yield buffer.subarray(0, buffer.write(text.slice(at, at + buffer.length)));
      };
      return journal;
    });

    expect(machine.commands.slice(0, 9)).toEqual(text.slice(0, -1).split("\n"));
  });

  test("restore gets the same bytes as snapshot has yielded, in chunks of the maximum size", async () => {
    const sizes = [1, 4095, 1, 1, 3000, 9000, 60_000, 200_000, 0, 1, 131_072, 7];
    const written = Buffer.concat(sizes.map((size, at) => Buffer.alloc(size, at + 1)));
    const restored: Buffer[] = [];
    await restartFromSnapshot(() => {
      const journal = new Journal();
      journal.snapshot = async function* (): AsyncGenerator<Uint8Array> {
        for (const [at, size] of sizes.entries()) yield Buffer.alloc(size, at + 1);
      };
      journal.restore = async (chunks) => {
        for await (const chunk of chunks) restored.push(Buffer.from(chunk));
        journal.restored += 1;
      };
      return journal;
    });

    expect(Buffer.concat(restored).equals(written)).toBe(true);
    expect(restored).toHaveLength(Math.ceil(written.length / MAX_CHUNK_BYTES));
  });

  test("restore gets no chunks if snapshot has yielded none", async () => {
    const pieces: number[] = [];
    await restartFromSnapshot(() => {
      const journal = new Journal();
      journal.snapshot = async function* (): AsyncGenerator<Uint8Array> {};
      journal.restore = async (chunks) => {
        for await (const { length } of chunks) pieces.push(length);
        journal.restored += 1;
      };
      return journal;
    });

    expect(pieces).toEqual([]);
  });

  test("rule 63: a node stops if snapshot or restore throws", async () => {
    const broken = new Journal();
    broken.snapshot = () => {
      throw new Error("cannot");
    };
    const cluster = await Cluster.start({ size: 1, node: SMALL, machine: () => broken });
    const leader = await cluster.leader();
    const outcomes = Array.from({ length: 12 }, () => leader.propose(bytes("x")));
    await cluster.clock.settle(Promise.allSettled(outcomes));
    await cluster.clock.until(() => leader.failure !== undefined);
    expect(leader.failure).toMatchObject({
      code: "RAFT_APPLY_FAILED",
      cause: { message: "cannot" },
    });

    const { cluster: other } = await withLatecomer({
      machine: (id) => {
        const journal = new Journal();
        if (id === "n3") journal.restore = () => Promise.reject(new Error("cannot"));
        return journal;
      },
    });
    const { node } = await other.boot("n3");
    await other.clock.until(() => node.failure !== undefined);
    expect(node.failure).toMatchObject({ code: "RAFT_APPLY_FAILED", cause: { message: "cannot" } });
  });
});

describe("a follower that is far behind", () => {
  test("rule 59: a follower gets entries that the leader has only on disk", async () => {
    const wire = new Wire();
    let reads = 0;
    const cluster = await Cluster.startWithout("n3", {
      policy: wire.policy,
      node: { tuning: { maxTailBytes: 1, maxAppendBytes: 500, maxInflightAppends: 2 } },
      storage: (storage) =>
        withMethods(storage, {
          readEntries: (range) => {
            reads += 1;
            return storage.readEntries(range);
          },
        }),
    });
    await fill(cluster, await cluster.leader(), 200, 20);
    reads = 0;

    await cluster.boot("n3");
    expect(await cluster.agreement()).toHaveLength(200);
    expect(reads).toBeGreaterThan(10);
    expect(chunksOf(wire.sent)).toEqual([]);
    await cluster.stop();
  });

  test("rule 58: a follower behind the compacted log gets a snapshot in several chunks, and the leader keeps its term", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    wire.fate = (message) => [message.type === "SnapshotChunk" ? 300 : 1];
    const { currentTerm } = leader.status();
    const { machine, node } = await cluster.boot("n3");
    await cluster.agreement();

    expect(machine.restored).toBe(1);
    expect(chunksOf(wire.sent).map(({ chunk }) => chunk)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
    expect(leader.status()).toMatchObject({ role: "leader", currentTerm });
    expect(node.status().currentTerm).toBe(currentTerm);
    expect(wire.count("Heartbeat", leader.id)).toBeGreaterThan(20);
    await fill(cluster, leader, 30);
    await cluster.agreement();
    await expectNoLeftovers(cluster);
  });

  test("rule 57, RATIS-2511: a read on a follower that installs a snapshot is answered from the complete state", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    wire.fate = (message) => [message.type === "SnapshotChunk" ? 100 : 1];
    const { machine, node } = await cluster.boot("n3");
    await cluster.clock.until(() => chunksOf(wire.sent).length > 1);
    expect(machine.restored).toBe(0);
    const { answer } = await cluster.clock.settle(node.read(undefined));
    expect(answer).toHaveLength(25);
    expect(machine.restored).toBe(1);
    expect(leader.status().role).toBe("leader");
    await cluster.stop();
  });

  test("rule 33: a snapshot arrives although chunks and responses are lost, duplicated and reordered", async () => {
    for (let seed = 1; seed <= 5; seed += 1) {
      const { cluster, leader, wire } = await withLatecomer({ seed });
      wire.fate = (message) => {
        const dice = cluster.random();
        if (!isOfSnapshot(message)) return [0];
        if (dice < 0.2) return [];
        return dice < 0.6 ? [cluster.random() * 50] : [0, cluster.random() * 400, 1500];
      };
      const { machine } = await cluster.boot("n3");
      await cluster.clock.until(() => machine.restored === 1, 30_000);
      await fill(cluster, leader, 3);
      expect(await cluster.agreement()).toHaveLength(28);
      await expectNoLeftovers(cluster);
    }
  });

  test("a late copy of a response makes the sender repeat no chunk", async () => {
    const { cluster, wire } = await withLatecomer();
    let isLate = false;
    wire.fate = (message) => {
      if (message.type !== "SnapshotChunkResponse" || message.next !== 1 || isLate) return [0];
      isLate = true;
      // The copy of the response arrives while the third chunk is being sent.
      return [0, 15];
    };
    const slow = wire.fate;
    wire.fate = (message, from, to) =>
      message.type === "SnapshotChunk" ? [10] : slow(message, from, to);
    const { machine } = await cluster.boot("n3");

    await cluster.clock.until(() => machine.restored === 1, 400);
    expect(chunksOf(wire.sent).map(({ chunk }) => chunk)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
    await cluster.stop();
  });

  test("a snapshot arrives although each chunk takes longer than the response timeout", async () => {
    const { cluster, wire } = await withLatecomer({
      machine: () => new Journal({ ballastBytes: 64_000 }),
    });
    let isFreeAt = 0;
    // The connection carries 6 bytes per millisecond, one chunk after the other. Short messages overtake the chunks.
    wire.fate = (message) => {
      if (message.type !== "SnapshotChunk") return [0];
      const now = cluster.clock.now();
      isFreeAt = Math.max(isFreeAt, now) + message.data.length / 6;
      return [isFreeAt - now];
    };
    const { machine } = await cluster.boot("n3");
    await cluster.clock.until(() => machine.restored === 1, 25_000);

    expect(chunksOf(wire.sent).length).toBeLessThan(20);
    await cluster.stop();
  });

  test("rule 54: the sender starts again if the receiver has lost its chunks in a crash", async () => {
    const { cluster, wire } = await withLatecomer();
    wire.fate = (message) => [message.type === "SnapshotChunk" ? 100 : 0];
    await cluster.boot("n3");
    await cluster.clock.until(() => chunksOf(wire.sent).some(({ chunk }) => chunk === 2));
    cluster.crash("n3");
    const { machine } = await cluster.boot("n3");
    await cluster.clock.until(() => machine.restored === 1, 5000);

    expect(chunksOf(wire.sent).map(({ chunk }) => chunk)).toEqual([
      0, 1, 2, 0, 1, 2, 3, 4, 5, 6, 7,
    ]);
    await cluster.agreement();
    await expectNoLeftovers(cluster);
  });

  test("a transfer that was given up is replaced by one with the current state", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    const { machine } = await cluster.boot("n3");
    // Chunks 2 and 3 are lost until the sender has given up.
    let isOpen = false;
    wire.fate = (message) =>
      message.type === "SnapshotChunk" && message.chunk >= 2 && !isOpen ? [] : [0];
    await cluster.clock.until(() =>
      leader.status().peers.some(({ id, mode }) => id === "n3" && mode === "snapshot"),
    );
    await cluster.clock.advance(12_000);
    expect(machine.restored).toBe(0);
    isOpen = true;
    await cluster.clock.until(() => machine.restored === 1, 3000);

    const sent = chunksOf(wire.sent).map(({ snapshot }) => snapshot);
    expect(sent.at(-1)?.id).not.toBe(sent[0]?.id);
    expect(sent.at(-1)?.lastIncluded.index).toBe(leader.status().lastApplied);
    await cluster.agreement();
    await expectNoLeftovers(cluster);
  });

  test("a transfer is completed although the leader takes newer snapshots, and entries follow after it", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    wire.fate = (message) => [message.type === "SnapshotChunk" ? 50 : 0];
    const { machine } = await cluster.boot("n3");
    await cluster.clock.until(() => chunksOf(wire.sent).length > 0);
    const before = leader.status().snapshotIndex;
    await fill(cluster, leader, 35);
    expect(leader.status().snapshotIndex).toBeGreaterThan(before);
    await cluster.agreement();

    expect(new Set(chunksOf(wire.sent).map(({ snapshot }) => snapshot.id)).size).toBe(1);
    expect(machine.restored).toBe(1);
    await expectNoLeftovers(cluster);
  });

  test("a follower catches up under a steady load, although the leader takes several snapshots per transfer", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    wire.fate = (message, _from, to) =>
      to === "n3" ? [message.type === "SnapshotChunk" ? 100 : 20] : [0];
    const { machine, node } = await cluster.boot("n3");
    const entriesBehind = (): number => leader.status().lastIndex - node.status().lastApplied;
    for (let ms = 0; ms < 2000 && (machine.restored === 0 || entriesBehind() > 100); ms += 1) {
      void leader.propose(bytes("x"));
      await cluster.clock.advance(1);
    }

    expect(entriesBehind()).toBeLessThanOrEqual(100);
    expect(machine.restored).toBe(1);
    await cluster.agreement();
    await expectNoLeftovers(cluster);
  });

  test("a follower deletes an incomplete snapshot after the leader has crashed", async () => {
    const { cluster, leader, wire } = await withLatecomer();
    wire.fate = (message) => [message.type === "SnapshotChunk" ? 100 : 0];
    await cluster.boot("n3");
    await cluster.clock.until(() => chunksOf(wire.sent).some(({ chunk }) => chunk === 2));
    cluster.crash(leader.id);
    wire.fate = () => [0];
    await cluster.leader(leader);
    await cluster.clock.until(() => cluster.server("n3").machine.restored === 1);
    await cluster.boot(leader.id);
    expect(await cluster.agreement()).toHaveLength(25);
    await expectNoLeftovers(cluster);
  });

  test("a follower that restores the leader's snapshot abandons and deletes its own unfinished one", async () => {
    const cluster = await Cluster.start({
      node: SMALL,
      machine: (id, clock) => {
        const journal = new Journal();
        if (id !== "n3") return journal;
        // Simulates a state machine whose snapshot reads from a resource that `restore` closes.
        journal.snapshot = async function* (): AsyncGenerator<Uint8Array> {
          yield Buffer.alloc(200_000);
          while (journal.restored === 0)
            await new Promise<void>((resolve) => clock.setTimer(5, resolve));
          throw new Error("closed");
        };
        return journal;
      },
    });
    const leader = await cluster.leader();
    const { machine, node } = cluster.server("n3");
    if (leader === node) {
      await cluster.clock.settle(node.transferLeadership("n1"));
    }
    await fill(cluster, await cluster.leader(), 12);
    await cluster.clock.until(() => node.status().lastApplied > 10);
    cluster.cutOff("n3");
    await fill(cluster, await cluster.leader(node), 40);
    cluster.network.healAll();
    await cluster.clock.until(() => machine.restored === 1);
    await cluster.clock.advance(100);

    expect(node.failure).toBeUndefined();
    await expectNoLeftovers(cluster);
  });

  test("a follower finishes restoring a snapshot although a newer one has already arrived", async () => {
    let isHeld = true;
    const reading: (() => void)[] = [];
    const { cluster, leader } = await withLatecomer({
      storage: (storage, id) =>
        withMethods(storage, {
          readChunk: async (snapshot, chunk) => {
            if (id === "n3" && chunk === 1 && isHeld)
              await new Promise<void>((resolve) => void reading.push(resolve));
            return storage.readChunk(snapshot, chunk);
          },
        }),
    });
    const { machine, node } = await cluster.boot("n3");
    await cluster.clock.until(() => reading.length > 0);
    const first = node.status().snapshotIndex;
    cluster.cutOff("n3");
    await fill(cluster, leader, 40);
    // The next leader keeps no entries for the follower.
    await cluster.clock.settle(leader.transferLeadership());
    cluster.network.healAll();
    await cluster.clock.until(() => node.status().snapshotIndex > first);
    await cluster.clock.advance(200);
    isHeld = false;
    for (const release of reading) release();

    await fill(cluster, await cluster.leader(), 1);
    await cluster.agreement();
    expect(machine.restored).toBe(2);
    await expectNoLeftovers(cluster);
  });
});

describe("a snapshot after a crash", () => {
  test("rule 55: a snapshot that was staged but not switched to is deleted, and the log is used", async () => {
    const cluster = await Cluster.start({ size: 1, node: SMALL });
    const leader = await cluster.leader();
    const { store } = cluster.server("n1");
    await fill(cluster, leader, 7);
    // Writes the last entry before the snapshot. Then the chunk is staged, but the write that switches to it does not
    // finish.
    const outcome = leader.propose(bytes("last"));
    await cluster.clock.settle(outcome);
    store.holdSyncs();
    await cluster.clock.until(() => leader.status().lastApplied === 10);
    await cluster.clock.advance(20);
    cluster.crash("n1");

    const again = await cluster.boot("n1");
    await cluster.clock.until(() => again.node.status().lastApplied >= 10);
    expect(again.machine.commands).toHaveLength(8);
    await expectNoLeftovers(cluster);
  });

  test("a member restarts from its snapshot and the entries after it", async () => {
    const cluster = await Cluster.start({ node: SMALL });
    await fill(cluster, await cluster.leader(), 37);
    const before = await cluster.agreement();
    for (const id of cluster.ids) cluster.crash(id);
    for (const id of cluster.ids) await cluster.boot(id);
    await fill(cluster, await cluster.leader(), 1);

    expect((await cluster.agreement()).slice(0, -1)).toEqual(before);
    for (const { machine } of cluster.servers.values()) expect(machine.restored).toBe(1);
    await expectNoLeftovers(cluster);
  });
});

test("frequent snapshots on slow disks with several writes in flight are kept as long as they are needed", async () => {
  let installed = 0;
  for (const seed of [1, 2, 3, 4, 5, 6]) {
    const drawn = generateForRaft(seed, { nodes: 5, durationMs: 3000 });
    const small = { maxAppendBytes: 150, maxInflightAppends: 2, maxApplyBytes: 200 };
    const { violation, counts } = await runProfile({
      ...drawn,
      raft: { ...drawn.raft, ...small, preVote: false, checkQuorum: false, maxWritesInFlight: 3 },
      otherOptions: undefined,
      snapshot: { everyEntries: 3, keepEntries: 1 },
      disk: { ...drawn.disk, syncMinUs: 100, syncMaxUs: 20_000 },
    });
    expect(violation).toBeUndefined();
    installed += counts.states.snapshotsInstalled;
  }
  expect(installed).toBeGreaterThan(3);
});

/** Returns a cluster whose first leader has handed over, because n3 has found damage in its files. n3 still needs a state. */
async function withDamagedMember() {
  const files: StateFiles = {
    isLarge: true,
    async *read(onSize) {
      onSize(1);
      yield Uint8Array.of(1);
    },
    estimateSnapshot: async () => 1,
    checkOwn: async () => true,
    async checkAll() {},
    receive: () => ({
      write: async () => ({ reason: "damage", damaged: "1.ldb" }),
      async cancel() {},
    }),
    find: async () => undefined,
    async drop() {},
    async dropOthers() {},
  };
  const {
    cluster,
    leader: damaged,
    wire,
  } = await withLatecomer({
    machine: () => Object.assign(new Journal(), { raftHooks: { files } }),
  });
  const intact = damaged.id === "n1" ? "n2" : "n1";
  wire.fate = ({ type, from }) => {
    if (!from.startsWith(intact)) return [1];
    return type === "SnapshotChunk" ? [] : [20];
  };
  await cluster.boot("n3");
  await cluster.clock.advance(2000);
  expect((await cluster.leader()).id).toBe(intact);
  files.receive = () => undefined;
  wire.sent.length = 0;
  return { cluster, damaged, wire };
}

test("a leader with a damaged file hands over without sending records, keeps running, and gets another state", async () => {
  const { cluster, damaged, wire } = await withDamagedMember();
  expect(cluster.log.filter((line) => line.includes("state is damaged"))).toHaveLength(1);
  expect(damaged.status().waitingFor).toContain("is being repaired");

  wire.fate = () => [1];
  await cluster.clock.settle(damaged.ready());

  expect(wire.count("SnapshotChunk", damaged.id)).toBe(0);
  expect(cluster.log.join()).toContain("has replaced its state");
  await cluster.clock.advance(100);
  await cluster.clock.settle((await cluster.leader()).transferLeadership(damaged.id));
  await cluster.stop();
});

test("a damaged follower gives its state only to the leader", async () => {
  const { cluster, damaged, wire } = await withDamagedMember();
  // The repair gives up, because no chunk arrives.
  await cluster.clock.until(() => damaged.status().waitingFor === undefined);
  const { options, currentTerm: term } = damaged.state;
  const chunksFor = async (name: string): Promise<number> => {
    const { node, transport } = cluster.server(name);
    transport.send({
      type: "StateRequest",
      from: node.state.options.id,
      to: options.id,
      term,
      minIndex: 1,
    });
    await cluster.clock.advance(100);
    return wire.count("SnapshotChunk", damaged.id);
  };

  expect(await chunksFor("n3")).toBe(0);
  expect(await chunksFor((await cluster.leader()).id)).toBeGreaterThan(0);
  await cluster.stop();
});

test("a member shows how far a slow transfer is", async () => {
  const { cluster, wire } = await withLatecomer();
  wire.fate = (message) => [message.type === "SnapshotChunk" ? 300 : 1];

  const { node } = await cluster.boot("n3");
  await cluster.clock.until(() => chunksOf(wire.sent).length > 5);

  expect(node.status().progress).toMatch(
    /^receives a snapshot .*: \d+ kB of \d+ kB, about \d s left$/,
  );
  await cluster.stop();
});

test("a member logs the start and the end of a snapshot that it receives", async () => {
  const { cluster, leader } = await withLatecomer();

  await cluster.boot("n3");
  await cluster.agreement();

  expect(cluster.log.filter((line) => line.includes("snapshot"))).toEqual([
    expect.stringMatching(`^receives a snapshot up to entry \\d+ from ${leader.id}$`),
    expect.stringMatching(/^has received the snapshot up to entry \d+ \(.+B\)$/),
  ]);
  await cluster.stop();
});
