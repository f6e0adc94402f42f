/** Bootstrap and admission: members without a cluster, lost disks, different lists and foreign addresses. */

import { expect, test } from "vitest";
import { MemoryDisk, memoryStorage } from "../../../src/raft/storage/memory.ts";
import { Cluster, type JournalNode } from "../../support/cluster.ts";
import { removeFromLog } from "../../support/remove-from-log.ts";
import { membersNamed } from "../node/support/members.ts";
import { bytes, failureOf, Wire } from "../node/support/outcome.ts";

const LONG_MS = 5000;

function waitsOf(cluster: Cluster, ...ids: readonly string[]): (string | undefined)[] {
  return ids.map((id) => cluster.node(id).status().waitingFor);
}

function commandsOf(cluster: Cluster, id: string): string[] {
  return cluster.server(id).machine.commands.map((command) => command.replace(/^\d+:/, ""));
}

async function propose(cluster: Cluster, node: JournalNode, text: string): Promise<void> {
  await cluster.clock.settle(node.propose(bytes(text)));
}

test("rule 73: blank members that list a member with data bootstrap no cluster, but wait until it adds them", async () => {
  const cluster = Cluster.prepare();
  await cluster.boot("n1", undefined, { members: membersNamed("n1") });
  const alone = await cluster.leader();
  await propose(cluster, alone, "old");

  await cluster.boot("n2");
  await cluster.boot("n3");
  await cluster.clock.advance(LONG_MS);

  expect(waitsOf(cluster, "n1", "n2", "n3")).toEqual([
    undefined,
    expect.stringMatching(
      /^there is already a cluster with n1 at n1:1: add n2 to the cluster, or replace n2 /,
    ),
    expect.stringMatching(
      /^there is already a cluster with n1 at n1:1: add n3 to the cluster, or replace n3 /,
    ),
  ]);
  expect(await failureOf(cluster.node("n2").propose(bytes("new")))).toMatchObject({
    code: "RAFT_UNAVAILABLE",
    outcome: "rejected",
    message: expect.stringContaining("add n2 to the cluster") as string,
  });
  await propose(cluster, alone, "more");
  expect(commandsOf(cluster, "n1")).toEqual(["old", "more"]);
  expect(commandsOf(cluster, "n2")).toEqual([]);
  await cluster.stop();
});

/** Starts five members, and stops the first three after a write. */
async function withoutFirstThree(): Promise<Cluster> {
  const cluster = await Cluster.start({ size: 5 });
  await propose(cluster, await cluster.leader(), "old");
  await cluster.agreement();
  for (const id of FIRST_THREE) await cluster.shutDown(id);
  return cluster;
}

const FIRST_THREE = ["n1", "n2", "n3"];

test("rule 74: blank members bootstrap no cluster while members outside their list call them, but do so after these have stopped", async () => {
  const cluster = await withoutFirstThree();
  const members = membersNamed(...FIRST_THREE);

  for (const id of FIRST_THREE) {
    await cluster.boot(id, new MemoryDisk(), { members });
    await cluster.clock.advance(LONG_MS);
  }

  for (const text of waitsOf(cluster, ...FIRST_THREE))
    expect(text).toMatch(/^there is already a cluster with n[45] at n[45]:1/);
  for (const id of ["n4", "n5"]) await cluster.shutDown(id);
  await propose(cluster, await cluster.leader(), "new");
  await cluster.stop();
});

test.each([[FIRST_THREE], [["n1"]]])(
  "rule 74: the blank members %j start at once, and wait for the calls of an existing cluster",
  async (ids) => {
    const cluster = await withoutFirstThree();

    for (const id of ids) {
      const transport = Object.assign(cluster.network.transport(`${id}:1`), { redialMs: 3000 });
      await cluster.boot(id, new MemoryDisk(), { members: membersNamed(...ids), transport });
    }
    await cluster.clock.advance(LONG_MS);

    for (const text of waitsOf(cluster, ...ids))
      expect(text).toMatch(/^there is already a cluster with n[45] /);
    await cluster.stop();
  },
);

test("a member with data and one without do not answer each other endlessly if only one of them lists the other", async () => {
  const wire = new Wire();
  wire.fate = () => [1];
  const cluster = await Cluster.startWithout("n2", { size: 2, policy: wire.policy });
  await cluster.boot("n2", new MemoryDisk(), { members: membersNamed("n2", "n3") });
  await cluster.shutDown("n1");
  await cluster.boot("n1");
  const before = wire.count("Bootstrap");
  await cluster.clock.advance(1000);
  // In each heartbeat, n2 asks n1 and n3, and n1 answers.
  expect(wire.count("Bootstrap") - before).toBeLessThan(80);
  await cluster.stop();
});

test("rule 74: members with different lists bootstrap no cluster, and all of them say why", async () => {
  const cluster = Cluster.prepare({ size: 5 });
  const short = { members: membersNamed("n1", "n2", "n3") };
  await cluster.boot("n1", undefined, short);
  await cluster.boot("n2", undefined, short);
  for (const id of ["n3", "n4", "n5"]) await cluster.boot(id);
  await cluster.clock.advance(LONG_MS);

  for (const text of waitsOf(cluster, ...cluster.ids)) {
    expect(text).toMatch(/^the lists of members differ: /);
  }
  expect(cluster.log.filter((line) => line.startsWith("RAFT_WRONG_CLUSTER"))).toHaveLength(5);
  await cluster.stop();
});

test("EastGuard#134: two members with a list of three and one with a list of two bootstrap no cluster, and say why", async () => {
  const cluster = Cluster.prepare();
  await cluster.boot("n1");
  await cluster.boot("n2");
  await cluster.boot("n3", undefined, { members: membersNamed("n1", "n3") });
  await cluster.clock.advance(LONG_MS);
  for (const text of waitsOf(cluster, ...cluster.ids))
    expect(text).toMatch(/^the lists of members differ: /);
  expect(cluster.running.map(({ node }) => node.status().role)).not.toContain("leader");
  await cluster.stop();
});

test("rules 74 and 77: the first start needs all members, and a member with a new disk does not vote", async () => {
  const cluster = Cluster.prepare();
  await cluster.boot("n1");
  await cluster.boot("n3");
  await cluster.clock.advance(LONG_MS);
  const text = "the first start needs all members: no answer yet from n2 at n2:1";
  expect(waitsOf(cluster, "n1", "n3")).toEqual([text, text]);
  await cluster.boot("n2");
  await propose(cluster, await cluster.leader(), "kept");
  await cluster.agreement();

  await cluster.shutDown("n1");
  await cluster.shutDown("n3");
  await cluster.boot("n3", new MemoryDisk());
  await cluster.clock.advance(LONG_MS);
  expect(cluster.running.map(({ node }) => node.status().role)).not.toContain("leader");
  expect(waitsOf(cluster, "n3")).toEqual([expect.stringContaining("replace n3")]);

  await cluster.boot("n1");
  await propose(cluster, await cluster.leader(), "new");
  await cluster.clock.until(() => commandsOf(cluster, "n1").length === 2);
  expect(commandsOf(cluster, "n1")).toEqual(["kept", "new"]);
  expect(commandsOf(cluster, "n3")).toEqual([]);
  await cluster.stop();
});

test("rules 76 and 77: a member of another cluster at a wrong address is refused, and no member stops", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await propose(cluster, leader, "x");
  const other = new MemoryDisk();
  await cluster.shutDown("n2");
  // The other cluster consists of one member, which has the same name as n2 and now also its address.
  await cluster.boot("n2", other, { members: membersNamed("n2") });
  await cluster.clock.advance(LONG_MS);

  expect(cluster.running.map(({ node }) => node.failure)).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect(cluster.log.join("\n")).toMatch(/refuses n\d: RAFT_WRONG_CLUSTER: .*different clusters/);
  expect(commandsOf(cluster, "n2")).toEqual([]);
  await cluster.stop();
});

test("all members continue from their disks if one crashes while the cluster is bootstrapped", async () => {
  for (let steps = 0; steps < 12; steps += 1) {
    const cluster = await Cluster.start({ seed: steps, policy: () => [3] });
    await cluster.clock.advance(3 * steps);
    const victim = cluster.ids[steps % 3] ?? "";
    cluster.crash(victim);
    await cluster.clock.advance(steps);
    await cluster.boot(victim);
    await propose(cluster, await cluster.leader(), "x");
    await cluster.agreement();
    expect(commandsOf(cluster, victim)).toEqual(["x"]);
    await cluster.stop();
  }
});

test("rule 76: a member that was removed stops when a peer says so, and again after a restart", async () => {
  const cluster = await Cluster.start({ size: 2 });
  await propose(cluster, await cluster.leader(), "x");
  await cluster.agreement();
  await cluster.stop();
  await removeFromLog(memoryStorage(cluster.server("n1").disk), "n1", "n2");

  await cluster.boot("n1");
  for (let start = 0; start < 2; start += 1) {
    const { node } = await cluster.boot("n2");
    await cluster.clock.until(() => node.failure !== undefined);
    expect(node.failure).toMatchObject({
      code: "RAFT_REMOVED",
      message: expect.stringContaining("n2 was removed from the cluster") as string,
    });
  }
  await propose(cluster, await cluster.leader(), "y");
  await cluster.shutDown("n1");
});

test("a member that joins waits without bootstrapping a cluster, and names the cluster that must add it", async () => {
  const cluster = Cluster.prepare();
  const join = { members: undefined, join: ["n1:1"], address: "n2:1" };
  await cluster.boot("n2", undefined, join);
  await cluster.clock.advance(LONG_MS);
  expect(waitsOf(cluster, "n2")).toEqual([expect.stringContaining("n1:1 cannot be asked")]);

  await cluster.boot("n1", undefined, { members: membersNamed("n1") });
  await cluster.clock.advance(LONG_MS);
  expect(waitsOf(cluster, "n2")).toEqual(["add n2 at n2:1 to the cluster of n1"]);
  expect(cluster.log.filter((line) => line.includes("add n2 at n2:1"))).toHaveLength(1);
  await cluster.stop();
  expect(cluster.clock.timers).toBe(0);
});
