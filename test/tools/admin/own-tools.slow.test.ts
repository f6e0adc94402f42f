/** A user's own tool for its own state machine, with nothing but the exports of the package. */

import { stat } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  bootstrapCluster,
  readBackup,
  readLog,
  rescueStopped,
  verifyLog,
  writeBackup,
} from "../../../src/tools/admin/index.ts";
import { MemberClient, RaftClient, withClients } from "../../../src/raft/client/index.ts";
import { fileStorage, jsonCommand, jsonState, RaftNode } from "../../../src/raft/index.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { freePorts, temporaryFolder } from "../cli/support.ts";

const add = (state: { total: number }, amount: number): number => (state.total += amount);

function counter() {
  return withClients(jsonState({ name: "counter", initial: { total: 0 }, commands: { add } }));
}

/** Starts the only member of a cluster, and adds 5 to its counter. */
async function addAt(address: string, folder: string) {
  const members = [{ id: "n1", address }];
  const parts = { storage: fileStorage(folder), transport: new TcpTransport() };
  const node = await RaftNode.start({ id: "n1", members, ...counter(), ...parts });
  onTestFinished(() => node.stop());
  await using client = RaftClient.connect({ endpoints: [address], stateMachine: "counter" });
  return { node, total: (await client.propose(jsonCommand("add", 5))).result };
}

async function given() {
  const [folder, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
  const old = join(folder, "old");
  return { folder, address, old, ...(await addAt(address, old)) };
}

test("a backup of a member becomes a new cluster, but never replaces the data in a storage", async () => {
  const { folder, address, old, node } = await given();
  const file = join(folder, "backup");
  await using member = MemberClient.connect(address);
  await member.ready();
  expect(await member.diagnostics()).toMatchObject({ status: { id: "n1" } });
  await writeBackup(file, { ...(await member.backup()), createdAt: Date.now() });
  await node.stop();
  const firstMember = { clusterName: "quorate", id: "n1", address };
  const before = await readLog(old, { limit: 10 });

  await expect(
    bootstrapCluster(fileStorage(old), firstMember, await readBackup(file)),
  ).rejects.toMatchObject({ code: "RAFT_CHANGE_UNSAFE" });
  await bootstrapCluster(fileStorage(join(folder, "new")), firstMember, await readBackup(file));

  expect(await readLog(old, { limit: 10 })).toEqual(before);
  expect(await addAt(address, join(folder, "new"))).toMatchObject({ total: 10 });
});

test("a backup that cannot be written lets the member begin another one", async () => {
  const { folder, address } = await given();
  await using member = MemberClient.connect(address);
  const backup = { ...(await member.backup()), createdAt: 0 };

  await expect(writeBackup(join(folder, "missing", "backup"), backup)).rejects.toMatchObject({
    code: "RAFT_STORAGE_FAILED",
  });

  // The member learns of the end through the closed connection.
  const next = await vi.waitFor(() => member.backup(), { timeout: 10_000 });
  const file = join(folder, "backup");
  await writeBackup(file, { ...next, createdAt: 0 });
  expect(await readBackup(file)).toMatchObject({ index: next.index });
});

test("a captured state that is written twice is refused, instead of becoming an empty backup", async () => {
  const { folder, address, old, node } = await given();
  await using member = MemberClient.connect(address);
  const writeTwice = async (captured) => {
    const [file, backup] = [join(folder, "backup"), { ...captured, createdAt: 0 }];
    const size = await writeBackup(file, backup, { force: true });
    await expect(writeBackup(file, backup, { force: true })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining("only once"),
    });
    expect((await stat(file)).size).toBe(size);
  };

  await writeTwice(await member.backup());
  await node.stop();
  await rescueStopped([old], { lost: "all" }, writeTwice);
});

test("the result of readBackup gives its whole state to each new cluster", async () => {
  const { folder, address, node } = await given();
  const file = join(folder, "backup");
  await using member = MemberClient.connect(address);
  await writeBackup(file, { ...(await member.backup()), createdAt: 0 });
  await node.stop();
  const [backup, firstMember] = [
    await readBackup(file),
    { clusterName: "quorate", id: "n1", address },
  ];

  for (const name of ["first", "second"])
    await bootstrapCluster(fileStorage(join(folder, name)), firstMember, backup);

  expect(await addAt(address, join(folder, "second"))).toMatchObject({ total: 10 });
});

test("the folder of a stopped member can be checked, and becomes a new cluster", async () => {
  const { folder, address, old, node } = await given();
  await node.stop();
  expect(await verifyLog(old)).toMatchObject({ id: "n1", damage: [], failure: undefined });

  const firstMember = { clusterName: "quorate", id: "n1", address };
  const rescue = (lost: [] | "all") =>
    rescueStopped([old], { lost }, (backup) =>
      bootstrapCluster(fileStorage(join(folder, "new")), firstMember, backup),
    );
  await expect(rescue([])).rejects.toThrow("a majority still exists");
  await rescue("all");

  expect(await addAt(address, join(folder, "new"))).toMatchObject({ total: 10 });
});

test("the status of a member that does not run rejects with the reason, and works once it runs", async () => {
  const address = `127.0.0.1:${await freePorts()}`;
  await using member = MemberClient.connect(address);

  await expect(member.status()).rejects.toMatchObject({ code: "RAFT_CONNECTION_LOST" });
  await addAt(address, await temporaryFolder());

  expect(await member.status()).toMatchObject({ id: "n1", role: "leader" });
});
