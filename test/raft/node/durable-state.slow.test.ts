/** Tests of nodes whose state machine keeps its state on disk. */

import { describe, expect, test } from "vitest";
import { UNNAMED } from "../../../src/raft/interfaces/state-machine.ts";
import { withFile } from "../../../src/raft/storage/log/folder.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { MemoryDisk } from "../../../src/raft/storage/memory.ts";
import type { DeliveryPolicy } from "../../../src/raft/transport/memory.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { DurableJournal } from "../../support/durable-journal.ts";
import type { DurableOptions, StateDisk } from "../../support/durable-journal.ts";
import { snapshotsOn } from "./support/disk.ts";
import { join, joining } from "./support/members.ts";
import { watch, Wire } from "./support/outcome.ts";

const SMALL: JournalOptions = { snapshot: { everyEntries: 10, keepEntries: 2 } };

interface DurableCluster {
  readonly cluster: Cluster;
  readonly disks: Map<string, StateDisk>;
  readonly machine: (id: string) => DurableJournal;
}

async function start(
  size: number,
  options: (id: string) => DurableOptions = () => ({}),
  node: JournalOptions = SMALL,
  policy: DeliveryPolicy = () => [0],
): Promise<DurableCluster> {
  const disks = new Map<string, StateDisk>();
  const cluster = await Cluster.start({
    size,
    node,
    policy,
    machine: (id) => {
      const disk = disks.get(id) ?? { saved: undefined };
      disks.set(id, disk);
      return new DurableJournal(disk, options(id));
    },
  });
  const machine = (id: string): DurableJournal => cluster.server(id).machine as DurableJournal;
  return { cluster, disks, machine };
}

/** Writes commands through the current leader, one after the other. */
async function write(cluster: Cluster, from: number, to: number): Promise<void> {
  for (let at = from; at <= to; at += 1) {
    const leader = await cluster.leader();
    await cluster.clock.settle(leader.propose(Buffer.from(`${at}`)));
  }
}

/** Returns the commands without their log indexes. */
function textsOf(commands: readonly string[]): readonly string[] {
  return commands.map((command) => command.split(":")[1] ?? "");
}

function numbers(to: number): readonly string[] {
  return Array.from({ length: to }, (_, at) => `${at + 1}`);
}

/** Copies a disk that no storage has open. */
async function copyOf(disk: MemoryDisk): Promise<MemoryDisk> {
  const copy = new MemoryDisk();
  const [from, to] = [disk.folder(), copy.folder()];
  await Promise.all([from.open(), to.open()]);
  for (const name of await from.list()) {
    const bytes = await withFile(from, name, (file) => file.read(0, file.size));
    await to.create(name, 0);
    await withFile(to, name, (file) => file.write(bytes, 0));
  }
  await Promise.all([from.close(), to.close()]);
  return copy;
}

describe("restart", () => {
  test("a restarted member continues with the flushed state, and applies only later commands", async () => {
    const { cluster, disks, machine } = await start(1);
    await write(cluster, 1, 25);
    await cluster.clock.until(() => cluster.node("n1").status().snapshotIndex >= 20);
    expect(cluster.node("n1").status().firstIndex).toBeGreaterThan(10);
    cluster.crash("n1");
    expect(await snapshotsOn(cluster.server("n1").disk)).toEqual([]);

    const index = disks.get("n1")?.saved?.index ?? 0;
    await cluster.boot("n1");
    await write(cluster, 26, 26);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(26));
    expect(machine("n1").restored).toBe(0);
    expect(machine("n1").applied[0]).toBeGreaterThan(index);
    await cluster.stop();
    expect(machine("n1").isOpen).toBe(false);
  });

  test.each(["begins", "is written"] as const)(
    "a crash when a flush %s neither loses nor repeats a command",
    async (step) => {
      for (const nth of [1, 2]) {
        let flushes = 0;
        const { cluster, disks, machine } = await start(1, (id) => ({
          onFlush(each) {
            if (each !== step || (flushes += 1) !== nth) return undefined;
            cluster.crash(id);
            return new Promise(() => undefined);
          },
        }));
        for (let at = 1; cluster.server("n1").isUp; at += 1) {
          void (await cluster.leader()).propose(Buffer.from(`${at}`)).catch(() => undefined);
          await cluster.clock.advance(1);
        }
        const index = disks.get("n1")?.saved?.index ?? 0;
        await cluster.boot("n1");
        // A local read needs no leader, and shows the state of the flush.
        const { answer } = await cluster.clock.settle(
          cluster.node("n1").read(undefined, { consistency: "local" }),
        );
        expect(answer.length > 0).toBe(index > 0);
        await write(cluster, 100, 100);
        const texts = textsOf(await cluster.agreement());
        expect(texts.slice(0, -1)).toEqual(numbers(texts.length - 1));
        expect(texts.length).toBeGreaterThan(4 * nth);
        expect(machine("n1").restored).toBe(0);
        await cluster.stop();
      }
    },
  );

  test("a flush waits until the node has reached the state that it found", async () => {
    const written: number[] = [];
    const { cluster } = await start(
      1,
      (id) => ({
        onFlush(step, index) {
          if (step === "begins" || written.push(index) > 1) return undefined;
          cluster.crash(id);
          return new Promise(() => undefined);
        },
      }),
      { snapshot: { everyEntries: 30 } },
    );
    for (let at = 1; cluster.server("n1").isUp; at += 1) {
      void (await cluster.leader()).propose(Buffer.from(`${at}`)).catch(() => undefined);
      await cluster.clock.advance(1);
    }
    // A flush is due three times on the way to that state.
    await cluster.boot("n1", undefined, { ...SMALL, tuning: { maxApplyBytes: 1 } });
    await write(cluster, 100, 120);
    const [found = 0, ...later] = written;
    expect(later.length).toBeGreaterThan(1);
    expect(Math.min(...later)).toBeGreaterThanOrEqual(found);
    await cluster.stop();
  });

  test("a member whose log has lost commands that its state contains accepts no others in their place", async () => {
    const { cluster, machine } = await start(1);
    await write(cluster, 1, 8);
    cluster.crash("n1");
    // Like a copy of a running member's folder: its log is older than its state.
    const older = await copyOf(cluster.server("n1").disk);
    await cluster.boot("n1");
    await write(cluster, 9, 25);
    cluster.crash("n1");

    await cluster.boot("n1", older);
    const acknowledged: string[] = [];
    for (let at = 0; at < 20 && cluster.node("n1").failure === undefined; at += 1) {
      const call = cluster.node("n1").propose(Buffer.from(`new ${at}`));
      void call.then(() => acknowledged.push(`new ${at}`)).catch(() => undefined);
      await cluster.clock.advance(100);
    }
    expect(textsOf(machine("n1").commands)).toEqual(expect.arrayContaining(acknowledged));
    expect(cluster.node("n1").failure).toMatchObject({ code: "RAFT_CORRUPT" });
  });

  test("a restarted member knows that the commands in its state are committed", async () => {
    const { cluster, disks } = await start(3, (id) => ({
      // The log does not know yet that these commands are committed.
      onFlush: (step) => {
        if (step === "is written") cluster.crash(id);
      },
    }));
    const calls = Array.from({ length: 12 }, async () =>
      (await cluster.leader()).propose(Buffer.from("x")),
    );
    for (const call of calls) call.catch(() => undefined);
    await cluster.clock.until(() => cluster.running.length < 2);
    for (const { id } of cluster.running) cluster.crash(id);
    const found = cluster.ids.filter((id) => disks.get(id)?.saved !== undefined);
    expect(found.length).toBeGreaterThan(0);
    for (const id of found) {
      await cluster.boot(id);
      const { commitIndex } = cluster.node(id).state;
      expect(commitIndex).toBeGreaterThanOrEqual(disks.get(id)?.saved?.index ?? 0);
      cluster.crash(id);
    }
  });

  test("a member applies only a limited number of commands while a flush hangs", async () => {
    const flushes: (() => void)[] = [];
    const endFlush = (): void => flushes.pop()?.();
    const { cluster, machine } = await start(1, () => ({
      onFlush: () => new Promise((resolve) => flushes.push(resolve)),
    }));
    const leader = await cluster.leader();
    const outcomes = Array.from({ length: 30 }, () => leader.propose(Buffer.alloc(2 ** 21)));
    await cluster.clock.advance(1000);
    const applied = machine("n1").commands.length;
    expect(applied).toBeGreaterThan(15);
    expect(applied).toBeLessThan(25);
    // The first flush has ended, and the next one begins.
    endFlush();
    await cluster.clock.advance(0);
    endFlush();
    await cluster.clock.settle(Promise.all(outcomes));
    await cluster.clock.until(() => {
      endFlush();
      return machine("n1").commands.length === 30;
    });
    cluster.crash("n1");
  });

  test("a member that cannot open its state closes its storage", async () => {
    const { cluster } = await start(1);
    await cluster.shutDown("n1");
    const locked = new DurableJournal({ saved: undefined });
    locked.durable.open = () => Promise.reject(new Error("locked"));
    await expect(cluster.boot("n1", undefined, { stateMachine: locked })).rejects.toThrow("locked");
    await cluster.boot("n1");
    await cluster.stop();
  });
});

test("a state that small commands have changed much is flushed soon", async () => {
  const { cluster, disks, machine } = await start(1, undefined, {});
  await write(cluster, 1, 5);
  expect(disks.get("n1")?.saved).toBeUndefined();
  machine("n1").durable.unflushedBytes = () => 16 * 1024 * 1024;
  await write(cluster, 6, 6);
  await cluster.clock.until(() => disks.get("n1")?.saved !== undefined);
  await cluster.stop();
});

test("the members of a cluster flush their states at different indexes", async () => {
  const flushed = new Map<string, number[]>();
  const { cluster } = await start(3, (id) => ({
    onFlush(step, index) {
      if (step === "begins") flushed.set(id, [...(flushed.get(id) ?? []), index]);
      return undefined;
    },
  }));
  await write(cluster, 1, 100);
  await cluster.agreement();
  await cluster.stop();
  const [first = [], ...others] = [...flushed.values()];
  expect(first.length).toBeGreaterThanOrEqual(100 / 10);
  for (const other of others) {
    const common = other.filter((index) => first.includes(index));
    expect(common.length).toBeLessThan(first.length / 2);
  }
});

test("a state in which all commands change the same data is flushed after 16 to 32 MiB of commands", async () => {
  const { cluster, disks, machine } = await start(1, undefined, {});
  machine("n1").durable.unflushedBytes = () => 1024;
  const leader = await cluster.leader();
  const propose = (): Promise<unknown> =>
    cluster.clock.settle(leader.propose(Buffer.alloc(4 * 1024 * 1024, "x")));
  for (let n = 0; n < 3; n += 1) await propose();
  expect(disks.get("n1")?.saved).toBeUndefined();
  for (let n = 3; n < 8; n += 1) await propose();
  await cluster.clock.until(() => disks.get("n1")?.saved !== undefined);
  await cluster.stop();
});

describe("a member that needs the state of another one", () => {
  test("a follower that needs old entries gets the current state while commands are applied", async () => {
    const { cluster, machine } = await start(3);
    await write(cluster, 1, 5);
    const leader = await cluster.leader();
    const [follower = leader] = cluster.followersOf(leader);
    await cluster.shutDown(follower.id);
    await write(cluster, 6, 40);
    await cluster.boot(follower.id);
    await write(cluster, 41, 60);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(60));
    expect(machine(follower.id).restored).toBe(1);
    expect(machine(leader.id).captured).toBe(1);
    // The restored state was flushed.
    cluster.crash(follower.id);
    await cluster.boot(follower.id);
    await write(cluster, 61, 61);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(61));
    expect(machine(follower.id).restored).toBe(0);
    await cluster.stop();
  });

  test("a restored state is flushed after the end of the flush in progress", async () => {
    const steps: string[] = [];
    const flushes: (() => void)[] = [];
    const { cluster, machine } = await start(3, (id) => ({
      onFlush(step, index) {
        if (id !== "n3") return undefined;
        steps.push(`${step} ${index}`);
        if (steps.length > 1) return undefined;
        return new Promise((resolve) => flushes.push(resolve));
      },
    }));
    while (flushes.length === 0) await write(cluster, 1, 1);
    cluster.cutOff("n3");
    const leader = await cluster.leader(cluster.node("n3"));
    for (let at = 1; at <= 40; at += 1)
      await cluster.clock.settle(leader.propose(Buffer.from(`${at}`)));
    cluster.network.healAll();
    await cluster.clock.until(() => machine("n3").restored === 1);
    await cluster.clock.advance(1000);
    flushes.pop()?.();
    await cluster.agreement();
    const begun = steps.map((step) => step.startsWith("begins"));
    expect(begun).toEqual(steps.map((_, at) => at % 2 === 0));
    expect(steps.length).toBeGreaterThan(3);
    await cluster.stop();
  });

  test("a follower gets the state although the maximum number of reads waits for this follower", async () => {
    const { cluster } = await start(3, undefined, { ...SMALL, limits: { maxReads: 1 } });
    const { id } = await cluster.leader();
    const [behind, upToDate] = cluster.followersOf(cluster.node(id)).map((node) => node.id);
    await cluster.shutDown(String(behind));
    await write(cluster, 1, 40);
    await cluster.agreement();
    for (const each of [id, String(upToDate)]) cluster.crash(each);
    for (const each of [id, String(behind)]) await cluster.boot(each);
    const leader = await cluster.leader();
    const { index } = await cluster.clock.settle(leader.read(undefined));
    expect(index).toBeGreaterThan(40);
    await cluster.stop();
  });

  test("a lost state is rebuilt from the log if that contains all commands", async () => {
    const { cluster, disks, machine } = await start(1, undefined, {
      snapshot: { everyEntries: 10, keepEntries: 1000 },
    });
    await write(cluster, 1, 25);
    cluster.crash("n1");
    disks.delete("n1");
    await cluster.boot("n1");
    await write(cluster, 26, 26);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(26));
    expect(machine("n1").restored).toBe(0);
    await cluster.stop();
  });

  test("a lost state is received from another member if the log is incomplete", async () => {
    for (const wasLeader of [false, true]) {
      const { cluster, disks, machine } = await start(3);
      await write(cluster, 1, 25);
      await cluster.agreement();
      const leader = await cluster.leader();
      const { id } = wasLeader ? leader : (cluster.followersOf(leader)[0] ?? leader);
      cluster.crash(id);
      disks.delete(id);
      await cluster.boot(id);
      await cluster.clock.until(() => cluster.node(id).status().waitingFor !== undefined);
      await write(cluster, 26, 40);
      await cluster.clock.until(() => machine(id).restored === 1);
      await write(cluster, 41, 45);
      expect(textsOf(await cluster.agreement())).toEqual(numbers(45));
      expect(cluster.node(id).status().waitingFor).toBeUndefined();
      await cluster.clock.advance(1000);
      await cluster.stop();
      expect(await snapshotsOn(cluster.server(id).disk)).toEqual([]);
    }
  });

  test("a member that has lost its state ignores a late copy of an older one", async () => {
    const wire = new Wire();
    const { cluster, disks, machine } = await start(3, undefined, SMALL, wire.policy);
    const leader = await cluster.leader();
    const [{ id } = leader] = cluster.followersOf(leader);
    const loseState = async (): Promise<void> => {
      await cluster.agreement();
      cluster.crash(id);
      disks.delete(id);
      await cluster.boot(id);
    };
    await write(cluster, 1, 25);
    wire.fate = ({ type }) => (type === "SnapshotChunk" ? [0, 10_000] : [0]);
    await loseState();
    await cluster.clock.until(() => machine(id).restored === 1);
    await write(cluster, 26, 60);

    wire.fate = ({ type }) => (type === "SnapshotChunk" ? [] : [0]);
    await loseState();
    await cluster.clock.advance(10_000);
    expect(machine(id).restored).toBe(0);

    wire.fate = () => [0];
    await write(cluster, 61, 61);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(61));
    await cluster.stop();
  });

  test("a leader that has lost its state answers no clients, and hands over as soon as another member can lead", async () => {
    const { cluster, disks, machine } = await start(3);
    const leader = await cluster.leader();
    const [behind = leader, upToDate = leader] = cluster.followersOf(leader);
    await cluster.shutDown(behind.id);
    await write(cluster, 1, 25);
    await cluster.agreement();
    for (const { id } of cluster.running) cluster.crash(id);
    disks.delete(leader.id);
    // Only the member without a state can win an election, and the other one needs its snapshot.
    await cluster.boot(leader.id);
    await cluster.boot(behind.id);
    const lost = await cluster.leader();
    expect(lost.id).toBe(leader.id);
    await cluster.clock.advance(5000);
    const calls = [
      lost.propose(Buffer.from("x")),
      lost.read(undefined),
      lost.read(undefined, { consistency: "local" }),
    ];
    const refused = { code: "RAFT_NOT_LEADER", outcome: "rejected" };
    await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(refused)));

    await cluster.boot(upToDate.id);
    await cluster.clock.until(() => cluster.node(upToDate.id).status().role === "leader");
    await write(cluster, 26, 40);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(40));
    expect(machine(lost.id).restored).toBe(1);
    await cluster.stop();
  });

  test.each([1, 2, 3])(
    "all members stop with RAFT_CORRUPT if each of %i has lost its state",
    async (size) => {
      const { cluster, disks } = await start(size);
      await write(cluster, 1, 25);
      await cluster.agreement();
      for (const id of cluster.ids) cluster.crash(id);
      disks.clear();
      for (const id of cluster.ids) {
        await cluster.boot(id);
        // The others have been waiting for a while when the last one starts.
        await cluster.clock.advance(1500);
      }
      const failures = (): unknown[] => cluster.ids.map((id) => cluster.node(id).failure?.code);
      await cluster.clock.until(() => !failures().includes(undefined));
      expect(new Set(failures())).toEqual(new Set(["RAFT_CORRUPT"]));
    },
  );

  test.each(["has no data yet", "has an older state"])(
    "an only voter that has lost its state stops with RAFT_CORRUPT if the other member %s",
    async (other) => {
      const wire = new Wire();
      const { cluster, disks } = await start(1, undefined, SMALL, wire.policy);
      await write(cluster, 1, 25);
      await join(cluster, "n2");
      const leader = await cluster.leader();
      if (other === "has no data yet") wire.fate = () => [];
      const adding = leader.changeMembers({ add: [{ id: "n2", address: "n2:1", learner: true }] });
      const added = watch(adding);
      if (other === "has no data yet") await cluster.clock.advance(1000);
      else await cluster.clock.settle(cluster.node("n2").ready());
      expect(added.state).toBe("done");
      await cluster.shutDown("n2");
      await write(cluster, 26, 50);

      cluster.crash("n1");
      disks.delete("n1");
      wire.fate = () => [0];
      const { node } = await cluster.boot("n1");
      await cluster.clock.advance(10_000);
      // The other member may have the state.
      expect(node.failure).toBeUndefined();
      await cluster.boot("n2", undefined, joining("n2"));
      await cluster.clock.until(() => node.failure !== undefined);
      expect(node.failure).toMatchObject({
        code: "RAFT_CORRUPT",
        message: expect.stringContaining("restore a backup") as string,
      });
      await cluster.shutDown("n2");
    },
  );
});

describe("rule 146: the state of another log", () => {
  test("a single member with an empty log refuses each start, and goes on with its own log", async () => {
    const { cluster } = await start(1);
    await write(cluster, 1, 25);
    await cluster.shutDown("n1");
    const [{ disk }, empty] = [cluster.server("n1"), new MemoryDisk()];

    for (const _ of [1, 2])
      await expect(cluster.boot("n1", empty)).rejects.toMatchObject({ code: "RAFT_CORRUPT" });

    await cluster.boot("n1", disk);
    await write(cluster, 26, 26);
    expect(textsOf(await cluster.agreement())).toEqual(numbers(26));
    await cluster.stop();
  });

  test("a joining member starts if its log so far only names the first member", async () => {
    const { cluster, disks, machine } = await start(1);
    await write(cluster, 1, 25);
    await cluster.shutDown("n1");
    disks.set("n2", { saved: disks.get("n1")?.saved });
    const disk = new MemoryDisk();
    const storage = new LogStorage(disk.folder(), { segmentBytes: 4096 });
    await storage.open({
      clusterName: "quorate",
      name: "n2",
      stateMachine: UNNAMED,
      newStorageId: "0".repeat(32),
    });
    const voters = [{ id: "n1/12345678", address: "n1:1" }];
    const configuration = { clusterUid: "u", voters, votersOutgoing: [], learners: [] };
    await storage.write({
      sequence: 1,
      hardState: { currentTerm: 1, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
      entries: [
        { kind: "configuration", index: 1, term: 1, time: 0, configuration, encoded: undefined },
      ],
      truncateFrom: undefined,
      snapshot: undefined,
      compactTo: undefined,
    });
    await storage.close();

    await cluster.boot("n2", disk, joining("n2"));

    expect(machine("n2").durable.hasForeignState?.()).toBe(true);
    await cluster.stop();
  });

  test("three members with empty logs bootstrap no cluster", async () => {
    const { cluster } = await start(3);
    await write(cluster, 1, 25);
    await cluster.stop();

    const nodes = [];
    for (const id of cluster.ids) nodes.push((await cluster.boot(id, new MemoryDisk())).node);
    await cluster.clock.advance(10_000);

    expect(nodes.map((node) => node.status().lastIndex)).toEqual([0, 0, 0]);
    expect(nodes.map((node) => node.failure?.code)).toContain("RAFT_CORRUPT");
    await cluster.stop();
  });
});
