/** A user's own durable state stores the sessions and the quarantine as metadata, and can ask for a flush before it is read. */

import { describe, expect, test } from "vitest";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import type { Backup, MetadataChange } from "../../../src/raft/interfaces/state-machine.ts";
import { bootstrapFrom } from "../../../src/raft/cluster/first-snapshot.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { withSessions } from "../../../src/raft/server/sessions.ts";
import { MemoryDisk, memoryStorage } from "../../../src/raft/storage/memory.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { DurableJournal } from "../../support/durable-journal.ts";
import type { DurableOptions, StateDisk } from "../../support/durable-journal.ts";
import { Journal } from "../../support/journal.ts";
import { change, join, membersNamed } from "./support/members.ts";

type OnFlush = (id: string, cluster: Cluster) => Promise<void> | void;

/** Starts a cluster with a client. Its states show only flushed commands, and a flush takes 20 ms by default. */
async function start(size: number, onFlush: OnFlush = (_, cluster) => delay(cluster, 20)) {
  const disks = new Map<string, StateDisk>();
  const journals = new Map<string, DurableJournal>();
  const cluster: Cluster = Cluster.prepare({
    size,
    storage: (storage) => Object.assign(storage, { keepAside }),
    machine(id) {
      const disk = disks.get(id) ?? { saved: undefined };
      const journal = new DurableJournal(disk, {
        readsFlushedState: true,
        onFlush: (step) => (step === "begins" ? onFlush(id, cluster) : undefined),
      });
      disks.set(id, disk);
      journals.set(id, journal);
      return journal;
    },
    node: (id): JournalOptions => ({
      ...withClients(journals.get(id) as DurableJournal, { clock: cluster.clock }),
      snapshot: { everyEntries: 10, keepEntries: 1 },
      verifyEveryMs: 0,
    }),
  });
  for (const id of cluster.ids) await cluster.boot(id);
  const { clock, network } = cluster;
  const link = network.clientLink("outside");
  const client = RaftClient.connect({ endpoints: cluster.ids.map((id) => `${id}:1`), link, clock });
  const write = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at += 1) await clock.settle(client.propose(Buffer.from("x")));
  };
  await cluster.leader();
  return { cluster, clock, disks, write };
}

async function keepAside({ chunks }: Backup): Promise<string> {
  let bytes = 0;
  for await (const chunk of chunks) bytes += chunk.length;
  return `${bytes} bytes`;
}

function delay({ clock }: Cluster, durationMs: number): Promise<void> {
  return new Promise((resolve) => clock.setTimer(durationMs, resolve));
}

function sessionsOn(disk: StateDisk | undefined): readonly string[] {
  return [...(disk?.saved?.metadata?.keys() ?? [])].filter((key) => key.includes("/session/"));
}

describe("the session of a client", () => {
  test.each(["shutDown", "crash"] as const)(
    "a session outlasts a %s of all members",
    async (end) => {
      const { cluster, disks, write } = await start(3);
      await write(25);
      await cluster.clock.advance(100);
      const sessions = sessionsOn(disks.get("n1"));

      for (const id of cluster.ids) await cluster[end](id);
      for (const id of cluster.ids) await cluster.boot(id);
      await write(15);
      await cluster.clock.advance(100);

      expect(await cluster.agreement()).toHaveLength(40);
      expect(sessions).toHaveLength(1);
      expect(sessionsOn(disks.get("n1"))).toEqual(sessions);
    },
  );

  test("a session reaches a new member in a snapshot, and outlasts its crash", async () => {
    const { cluster, write } = await start(1);
    await write(25);
    await cluster.clock.advance(100);
    await write(1);

    await join(cluster, "n2");
    await change(cluster, { add: membersNamed("n2") });
    await cluster.agreement();
    expect(cluster.server("n2").machine.restored).toBe(1);
    cluster.crash("n2");
    await cluster.boot("n2", undefined, { members: membersNamed("n1", "n2") });
    await write(1);

    expect(await cluster.agreement()).toHaveLength(27);
  });

  test("a session is in a backup, which has the commands up to its index although more follow at once", async () => {
    const { cluster, clock, write } = await start(1);
    await write(3);
    const captured = await clock.settle(cluster.node("n1").capture());
    await write(3);

    const disk = new MemoryDisk();
    const firstMember = { clusterName: "quorate", name: "n1", address: "n1:1" };
    const options = { wallTime: 1e12, random: cluster.random };
    await clock.settle(bootstrapFrom(memoryStorage(disk), firstMember, captured, options));
    const next = await start(1);
    await next.cluster.shutDown("n1");
    await next.cluster.boot("n1", disk);
    await next.cluster.leader();

    expect(await next.cluster.agreement()).toHaveLength(3);
    expect(sessionsOn(next.disks.get("n1"))).toHaveLength(1);
  });
});

describe("a state that shows only flushed commands", () => {
  test("the state is flushed for checks and backups at the same time, under load", async () => {
    const { cluster, clock } = await start(3);
    const leader = await cluster.leader();
    const writing = (async () => {
      for (let at = 0; at < 60; at += 1) {
        await leader.propose(Buffer.from("x"));
        await delay(cluster, 3);
      }
    })();

    for (let round = 0; round < 3; round += 1) {
      const [check, { chunks }] = await clock.settle(
        Promise.all([leader.verify(), leader.capture()]),
      );
      await clock.settle(withSessions(new Journal()).restore(chunks));
      expect(check.outcome).toBe("equal");
    }

    await clock.settle(writing);
    expect(await cluster.agreement()).toHaveLength(60);
  });

  test("the state is flushed before a repair keeps it aside", async () => {
    const { cluster, clock, write } = await start(3);
    await write(2);
    await cluster.agreement();

    const repaired = await clock.settle(cluster.node("n2").repair({ from: ["n1"] }));
    await write(1);

    expect(repaired.kept).toMatch(/bytes/);
    expect(await cluster.agreement()).toHaveLength(3);
  });

  test("the state is not flushed again after a flush has failed, because the changes of that flush are lost", async () => {
    let flushes = 0;
    const { cluster, clock, disks, write } = await start(1, async (_, each) => {
      if ((flushes += 1) > 1) return;
      await delay(each, 500);
      throw new Error("the disk has failed");
    });
    await write(12);

    await clock.settle(cluster.node("n1").capture());
    await clock.advance(1000);

    expect(cluster.node("n1").failure?.code).toBe("RAFT_STORAGE_FAILED");
    expect(disks.get("n1")?.saved).toBeUndefined();
  });

  test("the member stops without an error while a backup waits for a flush", async () => {
    const { cluster, clock, write } = await start(1);
    await write(2);
    const node = cluster.node("n1");

    const [{ chunks }] = await clock.settle(
      Promise.all([node.capture().finally(() => void node.stop()), node.verify().catch(String)]),
    );
    await cluster.shutDown("n1");

    expect(node.failure).toBeUndefined();
    await expect(chunks[Symbol.asyncIterator]().next()).rejects.toThrow("has stopped");
  });
});

async function quarantined() {
  const started = await start(3);
  const { cluster, clock, write } = started;
  await write(2);
  await cluster.agreement();
  const { id } = cluster.followersOf(await cluster.leader())[0]?.status() ?? { id: "" };
  const isQuarantined = (): boolean =>
    cluster.node(id).status().waitingFor?.includes("answers no clients") === true;
  cluster.server(id).machine.commands[0] = "0:wrong";
  void (await cluster.leader()).verify();
  await clock.until(isQuarantined);
  return { ...started, id, isQuarantined };
}

describe("a quarantine", () => {
  test("a quarantine outlasts a crash of all members, although no command has followed", async () => {
    const { cluster, clock, id, isQuarantined } = await quarantined();
    await clock.advance(100);

    for (const each of cluster.ids) cluster.crash(each);
    await cluster.boot(id);

    expect(isQuarantined()).toBe(true);
  });

  test("a quarantine outlasts a stop that follows at once", async () => {
    const { cluster, id, isQuarantined } = await quarantined();

    await cluster.shutDown(id);
    await cluster.boot(id);

    expect(isQuarantined()).toBe(true);
  });
});

async function opened(disk: StateDisk, options?: DurableOptions) {
  const journal = new DurableJournal(disk, options);
  const machine = withSessions(journal);
  await machine.durable?.open("log");
  const payload = encodeSessionCommand({ type: "open", sessionKey: 1n });
  const open = async (index: number) => machine.apply([{ index, term: 1, time: 0, payload }]);
  const flush = async (index: number) => machine.durable?.flush(index, []);
  return { journal, machine, open, flush };
}

describe("the metadata of sessions", () => {
  test("a flush gets no idle session", async () => {
    const { journal, open, flush } = await opened({ saved: undefined });
    for (let index = 1; index <= 100; index += 1) await open(index);
    await flush(100);
    let given: readonly MetadataChange[] = [];
    journal.durable.flush = async (_, metadata) => void (given = metadata);

    await open(101);
    await flush(101);

    expect(given.map(([key]) => key)).toEqual(["sessions/session/101", "sessions/total"]);
  });

  test("a restore removes the former sessions, also those that a running flush is writing", async () => {
    const disk: StateDisk = { saved: undefined };
    let resume: (() => void) | undefined;
    const paused = new Promise<void>((resolve) => (resume = resolve));
    const { machine, open, flush } = await opened(disk, { onFlush: () => paused });
    const other = await opened({ saved: undefined });
    await other.open(5);
    await open(1);

    const flushing = flush(1);
    await machine.restore(other.machine.snapshot());
    resume?.();
    await flushing;
    await flush(5);

    expect(sessionsOn(disk)).toEqual(["sessions/session/5"]);
  });

  test("a state at index 0 has no sessions, also if discard has left their metadata", async () => {
    const disk: StateDisk = { saved: undefined };
    const former = await opened(disk);
    await former.open(7);
    await former.flush(7);
    disk.saved &&= { ...disk.saved, index: 0 };

    const { open, flush } = await opened(disk);
    await open(1);
    await flush(1);

    expect(sessionsOn(disk)).toEqual(["sessions/session/1"]);
  });

  test("a state that has lost its sessions is refused", async () => {
    const saved = { storageId: "log", index: 7, commands: [] };
    await expect(opened({ saved })).rejects.toThrow("has no sessions of clients");
  });
});
