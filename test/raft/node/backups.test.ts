/** Backups of running nodes, as `RaftNode.capture` returns them and as clients receive them. */

import { beforeEach, expect, test } from "vitest";
import { BackupSender } from "../../../src/raft/server/backup-sender.ts";
import { MemberClient } from "../../../src/raft/client/index.ts";
import { ServedConnection } from "../../../src/raft/server/served-connection.ts";
import { ClientServer } from "../../../src/raft/server/server.ts";
import type { CapturedState } from "../../../src/raft/interfaces/state-machine.ts";
import { rescueRunning, restoreBackup } from "../../../src/tools/admin/index.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { join } from "./support/members.ts";

/** A little more than three chunks. */
const BALLAST = 400_000;

let cluster: Cluster;
/** The index of an entry that a member cannot read, by its id. */
const unreadable = new Map<string, number>();

beforeEach(async () => {
  unreadable.clear();
  cluster = await Cluster.start({
    storage(storage, id) {
      const read = storage.readEntries.bind(storage);
      storage.readEntries = (range) => {
        const index = unreadable.get(id) ?? 0;
        return range.from <= index && index <= range.to
          ? Promise.reject(new Error("EIO"))
          : read(range);
      };
      return storage;
    },
    machine: () => new Journal({ ballastBytes: BALLAST }),
    node: {
      snapshot: { everyEntries: 10, keepEntries: 2 },
      onClient: (host, connection) =>
        new ServedConnection(
          new ClientServer(host, {
            clock: cluster.clock,
            parseQuery: () => undefined,
            toPlain: (value: unknown) => value,
            answerToPlain: (value: unknown) => value,
          }),
          connection,
        ),
    },
  });
  // Each connection has a server of its own here, and each server listens to its node.
  for (const { node } of cluster.running) node.setMaxListeners(0);
  return () => cluster.stop();
});

async function write(...commands: readonly string[]): Promise<void> {
  const leader = await cluster.leader();
  for (const command of commands) await cluster.clock.settle(leader.propose(Buffer.from(command)));
}

async function commandsIn(backup: CapturedState): Promise<readonly string[]> {
  const machine = new Journal({ ballastBytes: BALLAST });
  await restoreBackup(machine, backup);
  return machine.commands;
}

function stepsOf({ chunks }: CapturedState): AsyncIterator<Uint8Array> {
  return chunks[Symbol.asyncIterator]();
}

test("a backup of any member has all commands that were acknowledged before, and no later ones", async () => {
  for (const id of cluster.ids) {
    await write("before");
    const expected = [...(await cluster.agreement())];
    const captured = await cluster.clock.settle(cluster.node(id).capture());
    await write("after");
    expect(await commandsIn(captured)).toEqual(expected);
    expect(captured.index).toBeLessThan((await cluster.leader()).status().commitIndex);
  }
});

test("a backup has the time of its last command, although the cluster has been idle since", async () => {
  await write("a");
  for (const id of cluster.ids) {
    const node = cluster.node(id);
    const first = await cluster.clock.settle(node.capture());
    await stepsOf(first).return?.();
    await cluster.clock.advance(5000);
    const second = await cluster.clock.settle(node.capture());
    expect(second.time).toBe(first.time);
    await stepsOf(second).return?.();
  }
});

test("a member makes one backup at a time, until the last chunk was read or reading has ended", async () => {
  const node = cluster.node("n1");
  await write("a");
  const first = await cluster.clock.settle(node.capture());
  await expect(node.capture()).rejects.toMatchObject({ code: "RAFT_OVERLOADED" });
  await stepsOf(first).return?.();
  const second = await cluster.clock.settle(node.capture());
  await stepsOf(first).return?.();
  await expect(node.capture()).rejects.toMatchObject({ code: "RAFT_OVERLOADED" });
  await commandsIn(second);
  await commandsIn(await cluster.clock.settle(node.capture()));
});

test("a backup ends with an error if its member restores a newer state", async () => {
  await write("a");
  const leader = await cluster.leader();
  const follower = cluster.followersOf(leader)[0] ?? leader;
  const steps = stepsOf(await cluster.clock.settle(follower.capture()));
  await steps.next();
  cluster.cutOff(follower.id);
  await write(...Array.from({ length: 25 }, (_, number) => `later ${number}`));
  cluster.network.healAll();
  await cluster.clock.until(() => cluster.server(follower.id).machine.restored > 0);
  await expect(steps.next()).rejects.toMatchObject({ code: "RAFT_ABORTED" });
});

test("a client receives a backup, and gets an error if the member stops before the end", async () => {
  const { clock } = cluster;
  await write("a", "b");
  const link = cluster.network.clientLink("client");
  const member = MemberClient.connect("n1:1", { link, clock, timeoutMs: 1000 });
  const whole = await clock.settle(member.backup());
  expect(await clock.settle(commandsIn(whole))).toEqual(await cluster.agreement());

  const partial = stepsOf(await clock.settle(member.backup()));
  await clock.settle(partial.next());
  await cluster.shutDown("n1");
  await expect(clock.settle(partial.next())).rejects.toMatchObject({
    code: "RAFT_CONNECTION_LOST",
  });
});

test("rule 134: a backup without a leader has the most recent state of the members that do not refuse", async () => {
  const { clock, network } = cluster;
  await write("a");
  await cluster.agreement();
  const leader = await cluster.leader();
  const [behind = "", lost = ""] = cluster.ids.filter((id) => id !== leader.id);
  for (const other of [leader.id, lost]) {
    network.cut(behind, other);
    network.cut(other, behind);
  }
  await write("b");
  cluster.crash(lost);
  await clock.advance(5000);
  const clients = new Map(
    [lost, behind, leader.id].map((id) => {
      const options = { link: network.clientLink("client"), clock, timeoutMs: 1000 };
      return [id, MemberClient.connect(`${id}:1`, options)];
    }),
  );

  const first = await clock.settle(rescueRunning(clients));
  const second = await clock.settle(rescueRunning(clients));

  expect(first.source).toEqual({ member: leader.id, unreachable: [lost], refused: [] });
  expect(await clock.settle(commandsIn(first))).toHaveLength(2);
  const refused = [`${leader.id}: this member already has a backup in progress`];
  expect(second.source).toEqual({ member: behind, unreachable: [lost], refused });
  expect(await clock.settle(commandsIn(second))).toHaveLength(1);
});

test("rule 145: a backup of a restarted survivor has the acknowledged commands that it cannot apply, and leaves it unchanged", async () => {
  await write(...Array.from({ length: 15 }, (_, number) => `${number}`));
  const expected = [...(await cluster.agreement())];
  for (const id of cluster.ids) cluster.crash(id);
  const { node, machine } = await cluster.boot("n1");
  await stepsOf(await cluster.clock.settle(node.capture(true))).return?.();

  const backup = await cluster.clock.settle(node.capture(true));

  expect(await commandsIn(backup)).toEqual(expected);
  expect(machine.commands.length).toBeLessThan(expected.length);
});

test("rule 134: of two running survivors that know the same commits, the one with the longer log is saved", async () => {
  const { clock, network } = cluster;
  await write("a");
  await cluster.agreement();
  const leader = await cluster.leader();
  const [behind = "", lost = ""] = cluster.ids.filter((id) => id !== leader.id);
  cluster.crash(lost);
  network.cut(leader.id, behind);
  leader.propose(Buffer.from("b")).catch(() => undefined);
  await clock.advance(5000);
  const connect = (id: string) =>
    MemberClient.connect(`${id}:1`, { link: network.clientLink("client"), clock, timeoutMs: 1000 });

  const backup = await clock.settle(
    rescueRunning(new Map([behind, leader.id].map((id) => [id, connect(id)]))),
  );

  expect(await clock.settle(commandsIn(backup))).toHaveLength(2);
});

test("a new learner that answers without data does not count as unreachable", async () => {
  const { clock, network } = cluster;
  await write("a");
  const leader = await cluster.leader();
  const lost = cluster.ids.filter((id) => id !== leader.id);
  await join(cluster, "n4");
  const connect = (id: string) =>
    MemberClient.connect(`${id}:1`, { link: network.clientLink("client"), clock, timeoutMs: 1000 });
  const add = [{ id: "n4", address: "n4:1", learner: true }];
  leader.changeMembers({ add }).catch(() => undefined);
  leader.once("members", () => network.cut(leader.id, "n4"));
  await clock.advance(1000);
  for (const id of lost) cluster.crash(id);
  expect([leader.status().members.length, cluster.node("n4").status().lastIndex]).toEqual([4, 0]);

  const backup = await clock.settle(
    rescueRunning(new Map([leader.id, "n4"].map((id) => [id, connect(id)]))),
  );

  expect(backup.source.unreachable).toEqual(lost);
});

test("a backup of a survivor ends before an unreadable entry, and names the entries that it lacks", async () => {
  const { clock, network } = cluster;
  await write("a");
  const leader = await cluster.leader();
  for (const id of cluster.ids) if (id !== leader.id) cluster.crash(id);
  // The first entry is longer than a chunk.
  for (const text of ["b".repeat(200_000), "c", "d", "e"])
    leader.propose(Buffer.from(text)).catch(() => undefined);
  await clock.advance(5000);
  const { lastIndex } = leader.status();
  unreadable.set(leader.id, lastIndex - 1);
  const client = MemberClient.connect(`${leader.id}:1`, {
    link: network.clientLink("client"),
    clock,
    timeoutMs: 1000,
  });

  const backup = await clock.settle(rescueRunning(new Map([[leader.id, client]])));

  expect(await clock.settle(commandsIn(backup))).toHaveLength(3);
  expect(backup.source.refused.join()).toContain(`entries ${lastIndex - 1} to ${lastIndex}`);
});

test("a backup fails if its log changes while it is read, and the next one can begin", async () => {
  const leader = await cluster.leader();
  await write("a");
  for (const id of cluster.ids) if (id !== leader.id) cluster.crash(id);
  leader.propose(Buffer.from("b")).catch(() => undefined);
  await cluster.clock.advance(5000);
  const backup = await cluster.clock.settle(leader.capture(true));

  unreadable.set(leader.id, backup.index);

  await expect(commandsIn(backup)).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  expect(await commandsIn(await cluster.clock.settle(leader.capture(true)))).toHaveLength(1);
});

test("a member releases the state if the client requests nothing for a minute", async () => {
  const clock = new ManualClock();
  let released = 0;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    try {
      for (;;) yield new Uint8Array(1);
    } finally {
      released += 1;
    }
  }
  const capture = async () => ({
    stateMachine: "c",
    clusterUid: "u",
    index: 5,
    term: 2,
    time: 30,
    chunks: chunks(),
  });
  const sender = new BackupSender(capture, clock);
  expect(await sender.part(0)).toEqual({ index: 5, value: [2, 30, "c", "u", 0] });
  expect(await sender.part(1)).toEqual({ index: 5, value: new Uint8Array(1) });
  await clock.advance(59_000);
  await sender.part(2);
  await clock.advance(59_000);
  expect(released).toBe(0);
  await clock.advance(1000);
  expect(released).toBe(1);
  await expect(sender.part(3)).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  expect(clock.timers).toBe(0);
});
