/** Tests of the methods and events of a node around its life: start, status, waiting, transfer and stop. */

import { expect, test } from "vitest";
import { RaftNode, type NodeOptions } from "../../../src/raft/node/node.ts";
import { memoryStorage, MemoryDisk } from "../../../src/raft/storage/memory.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import type { MemoryTransport } from "../../../src/raft/transport/memory.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { bytes, failureOf, watch, Wire } from "./support/outcome.ts";
import { withMethods } from "./support/storage.ts";

const ELECTION_TIMEOUT_MS = 500;

test("status returns the leader, the positions in the log and the progress of each follower", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const { index } = await cluster.clock.settle(leader.propose(bytes("x")));
  await cluster.agreement();
  const [follower] = cluster.followersOf(leader);

  expect(leader.status()).toMatchObject({
    id: leader.id,
    role: "leader",
    clusterName: "quorate",
    address: `${leader.id}:1`,
    leaderHint: { id: leader.id, address: `${leader.id}:1` },
    commitIndex: index,
    lastApplied: index,
  });
  expect(leader.status().peers.map(({ matchIndex }) => matchIndex)).toEqual([index, index]);
  expect(follower?.status()).toMatchObject({ role: "follower", leader: leader.id, peers: [] });
  await cluster.stop();
});

test("a stopped leader reports itself as a follower and emits role, leader and stopped", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.clock.advance(1);
  const events: unknown[] = [];
  leader.on("role", ({ role }) => events.push(role));
  leader.on("leader", (hint) => events.push(hint));
  leader.on("stopped", (failure) => events.push(["stopped", failure]));
  await cluster.shutDown(leader.id);
  await cluster.clock.advance(1);

  expect(leader.status()).toMatchObject({ role: "follower", peers: [] });
  expect(leader.status().leader).toBeUndefined();
  expect(leader.status().leaderHint).toBeUndefined();
  const nextLeader = { id: expect.any(String), address: expect.any(String) };
  expect(events).toEqual(["follower", undefined, nextLeader, undefined, ["stopped", undefined]]);
  for (const target of cluster.ids) {
    expect(await failureOf(leader.transferLeadership(target))).toMatchObject({
      code: "RAFT_STOPPED",
    });
  }
  await cluster.stop();
});

test("waitForLeader and waitForApplied end when the condition holds, on abort and on stop", async () => {
  const cluster = Cluster.prepare();
  const { node } = await cluster.boot("n1");
  const controller = new AbortController();
  const aborted = failureOf(node.waitForLeader({ signal: controller.signal }));
  controller.abort();
  expect(await aborted).toMatchObject({ code: "RAFT_ABORTED" });
  expect(await failureOf(node.waitForLeader({ signal: controller.signal }))).toMatchObject({
    code: "RAFT_ABORTED",
  });

  const waiting = node.waitForLeader();
  for (const id of ["n2", "n3"]) await cluster.boot(id);
  const hint = await cluster.clock.settle(waiting);
  const leader = await cluster.leader();
  expect(hint).toEqual({ id: leader.id, address: `${leader.id}:1` });

  const applied = node.waitForApplied(3);
  await cluster.clock.settle(leader.propose(bytes("a")));
  await cluster.clock.settle(leader.propose(bytes("b")));
  expect(await cluster.clock.settle(applied)).toBeGreaterThanOrEqual(3);
  const never = failureOf(node.waitForApplied(1000));
  await cluster.shutDown("n1");
  expect(await never).toMatchObject({ code: "RAFT_STOPPED" });
  expect(await failureOf(node.waitForLeader())).toMatchObject({ code: "RAFT_STOPPED" });
  await cluster.stop();
});

test("rule 50: a transfer makes an up-to-date voter leader without an election timeout", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("x")));
  const [target] = cluster.followersOf(leader);
  if (target === undefined) throw new Error("there is a follower");
  const before = cluster.clock.now();
  await cluster.clock.settle(leader.transferLeadership(target.id));

  expect(cluster.clock.now() - before).toBeLessThan(ELECTION_TIMEOUT_MS / 2);
  expect(leader.status().leader).toBe(target.id);
  await cluster.clock.until(() => target.status().role === "leader");
  await cluster.clock.settle(target.transferLeadership(target.id));
  await cluster.stop();
});

test("rule 50: a transfer to an unreachable member fails, and the leader continues", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const [target] = cluster.followersOf(leader);
  cluster.cutOff(target?.id ?? "");
  const transfer = failureOf(leader.transferLeadership(target?.id ?? ""));
  await cluster.clock.advance(50);
  const meanwhile = await cluster.clock.settle(failureOf(leader.propose(bytes("x"))));

  expect(meanwhile).toMatchObject({ code: "RAFT_NOT_LEADER", outcome: "rejected" });
  expect(await cluster.clock.settle(transfer)).toMatchObject({ code: "RAFT_TRANSFER_FAILED" });
  expect(leader.status().role).toBe("leader");
  await cluster.clock.settle(leader.propose(bytes("y")));
  await cluster.stop();
});

test("transferLeadership rejects on a follower, for an unknown target and with an aborted signal", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const [follower] = cluster.followersOf(leader);
  if (follower === undefined) throw new Error("there is a follower");

  expect(await failureOf(follower.transferLeadership(leader.id))).toMatchObject({
    code: "RAFT_NOT_LEADER",
  });
  expect(await failureOf(leader.transferLeadership("unknown"))).toMatchObject({
    code: "RAFT_INVALID_OPTION",
  });
  const signal = AbortSignal.abort();
  expect(await failureOf(leader.transferLeadership(follower.id, { signal }))).toMatchObject({
    code: "RAFT_ABORTED",
  });
  await cluster.clock.advance(200);
  expect(leader.status().role).toBe("leader");
  await cluster.stop();
});

test("a transfer that is requested during a turn starts with the next turn", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.agreement();
  const [target] = cluster.followersOf(leader);
  let transfer: Promise<void> | undefined;
  leader.submit(
    bytes("x"),
    {
      completed: () => {
        transfer = leader.transferLeadership(target?.id ?? "");
      },
      failed: () => undefined,
    },
    0,
  );
  await cluster.clock.until(() => transfer !== undefined);
  const outcome = watch(transfer ?? Promise.reject(new Error("it was asked for")));
  await cluster.clock.until(() => outcome.state !== "pending");

  expect(outcome).toMatchObject({ state: "done" });
  await cluster.stop();
});

test("rule 64: events are emitted after the turn, and an exception of a listener does not affect the node", async () => {
  const cluster = Cluster.prepare({ size: 1 });
  const { node } = await cluster.boot("n1");
  const events: unknown[] = [];
  node.on("role", ({ role }) => {
    // The node can be called here, and returns its current state.
    events.push(role, node.status().role);
    if (role === "leader") throw new Error("error of a listener");
  });
  node.on("leader", (hint) => events.push(hint?.id));

  await expect(cluster.clock.until(() => events.includes("n1"))).rejects.toThrow(
    "error of a listener",
  );
  await cluster.clock.settle(node.propose(bytes("x")));
  expect(events.slice(-3)).toEqual(["leader", "leader", "n1"]);
  await cluster.stop();
});

test("stop can be called repeatedly, waits for the disk and leaves no timers", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const { store } = cluster.server(leader.id);
  store.holdSyncs();
  const proposal = failureOf(leader.propose(bytes("x")));
  await cluster.clock.advance(10);
  const stops = [leader.stop(), leader.stop(), leader[Symbol.asyncDispose]()].map(watch);
  expect((await cluster.clock.settle(proposal)).code).toBe("RAFT_STOPPED");
  await cluster.clock.advance(100);
  expect(stops.map(({ state }) => state)).toEqual(["pending", "pending", "pending"]);

  store.releaseSyncs();
  await cluster.clock.until(() => stops.every(({ state }) => state === "done"));
  cluster.server(leader.id).isUp = false;
  await cluster.stop();
  expect(cluster.clock.timers).toBe(0);
  // The disk and the address can be used again.
  await cluster.boot(leader.id);
  await cluster.stop();
});

test("a leader that stops as soon as it is elected hands over without an election timeout", async () => {
  const cluster = await Cluster.start({ policy: () => [1] });
  const stopped: { readonly id: string; readonly at: number }[] = [];
  for (const { id, node } of cluster.running) {
    node.on("role", ({ role }) => {
      if (role !== "leader" || stopped.length > 0) return;
      stopped.push({ id, at: cluster.clock.now() });
      void node.stop();
    });
  }
  await cluster.clock.until(() => stopped.length > 0);
  const [first] = stopped;
  const others = cluster.running.filter(({ id }) => id !== first?.id);
  await cluster.clock.until(() => others.some(({ node }) => node.status().role === "leader"));
  expect(cluster.clock.now() - (first?.at ?? 0)).toBeLessThan(ELECTION_TIMEOUT_MS / 2);
  await cluster.stop();
});

/** Starts a node that must fail. Returns the error code and which of storage and transport were closed. */
async function failedStart(
  cluster: Cluster,
  storage: Storage,
  transport: MemoryTransport,
  more: Partial<NodeOptions<number, undefined, readonly string[]>> = {},
): Promise<{ readonly code: string; readonly closed: string[] }> {
  const closed: string[] = [];
  const closing = transport.close.bind(transport);
  transport.close = async () => {
    closed.push("transport");
    await closing();
  };
  const starting = RaftNode.start({
    id: "n1",
    members: ["n1", "n2", "n3"].map((id) => ({ id, address: `${id}:1` })),
    stateMachine: new Journal(),
    storage: withMethods(storage, {
      close: async () => {
        closed.push("storage");
        await storage.close();
      },
    }),
    transport,
    clock: cluster.clock,
    ...more,
  });
  const { code } = await cluster.clock.settle(failureOf(starting));
  return { code, closed };
}

test("a start that fails closes what it has opened, and nothing else", async () => {
  const cluster = await Cluster.start();
  await cluster.leader();
  const { disk } = cluster.server("n1");
  const at = (address: string): MemoryTransport => cluster.network.transport(address);

  const busy = await failedStart(cluster, memoryStorage(), at("n1:1"));
  expect(busy).toEqual({ code: "RAFT_ADDRESS_IN_USE", closed: ["storage"] });
  const locked = await failedStart(cluster, memoryStorage(disk), at("x:1"));
  expect(locked).toEqual({ code: "RAFT_DATA_IN_USE", closed: [] });
  await cluster.shutDown("n1");
  const otherCluster = await failedStart(cluster, memoryStorage(disk), at("n1:1"), {
    clusterName: "other",
  });
  expect(otherCluster).toEqual({ code: "RAFT_WRONG_CLUSTER", closed: [] });
  const other = await failedStart(cluster, memoryStorage(disk), at("n1:1"), { id: "n2" });
  expect(other).toEqual({ code: "RAFT_WRONG_NODE", closed: [] });

  await cluster.boot("n1");
  await cluster.agreement();
  await cluster.stop();
  expect(cluster.clock.timers).toBe(0);
});

test("a start with the transport of a running node fails and does not affect that node", async () => {
  const cluster = Cluster.prepare({ size: 1 });
  const transport = cluster.network.transport("n1:1");
  const { node } = await cluster.boot("n1", new MemoryDisk(), { transport });
  await cluster.leader();

  const second = await failedStart(cluster, memoryStorage(), transport);
  expect(second).toEqual({ code: "RAFT_ADDRESS_IN_USE", closed: ["storage"] });
  expect(cluster.network.isAttached(transport)).toBe(true);
  await cluster.clock.settle(node.propose(bytes("x")));
  await cluster.stop();
});

test("a member warns if its list lacks members of the cluster or has others", async () => {
  const cluster = await Cluster.start();
  await cluster.leader();
  await cluster.agreement();
  await cluster.shutDown("n1");
  cluster.log.length = 0;
  const members = ["n1", "n4"].map((id) => ({ id, address: `${id}:1` }));
  await cluster.boot("n1", undefined, { members });
  await cluster.clock.advance(1);

  const log = cluster.log.join("\n");
  expect(log).toContain("the option peers or members lacks n2, n3");
  // The data folder may be that of another cluster.
  expect(log).toContain(
    "the option peers or members has n4, but the cluster in this member's storage consists of n1, n2, n3: add n4 to it, or correct the option or the storage",
  );
  await cluster.agreement();
  await cluster.stop();
});

test("a member of another cluster at the address of a peer stops no node", async () => {
  const [cluster, other] = [await Cluster.start(), await Cluster.start({ seed: 2 })];
  for (const each of [cluster, other]) {
    await each.clock.settle((await each.leader()).propose(bytes("first")));
    await each.agreement();
  }
  await other.stop();
  const { disk } = cluster.server("n3");
  cluster.crash("n3");

  const { node: foreignMember } = await cluster.boot("n3", other.server("n3").disk);
  await cluster.clock.advance(20 * ELECTION_TIMEOUT_MS);
  await cluster.clock.settle((await cluster.leader()).propose(bytes("second")));
  for (const { node } of cluster.running) expect(node.failure).toBeUndefined();
  expect(foreignMember.status().leader).toBeUndefined();
  const refusals = cluster.log.filter((line) => /refuses n\d: RAFT_WRONG_CLUSTER/.test(line));
  expect(refusals.length).toBeGreaterThan(0);
  expect(new Set(refusals).size).toBe(refusals.length);

  await cluster.shutDown("n3");
  await cluster.boot("n3", disk);
  expect(await cluster.agreement()).toHaveLength(2);
  await cluster.stop();
});

test("a blank member that was started in another cluster by mistake can still bootstrap its own", async () => {
  const cluster = await Cluster.start();
  await cluster.leader();
  cluster.crash("n3");
  const disk = new MemoryDisk();
  await cluster.boot("n3", disk);
  await cluster.clock.advance(20 * ELECTION_TIMEOUT_MS);
  expect(cluster.node("n3").status().waitingFor).toContain("there is already a cluster");
  await cluster.stop();

  const own = Cluster.prepare({ seed: 2 });
  await own.boot("n3", disk);
  for (const id of ["n1", "n2"]) await own.boot(id);
  await own.clock.settle((await own.leader()).propose(bytes("x")));
  expect(await own.agreement()).toEqual(["3:x"]);
  await own.stop();
});

test("members can get new addresses while the whole cluster is stopped", async () => {
  const cluster = await Cluster.start();
  await cluster.clock.settle((await cluster.leader()).propose(bytes("x")));
  await cluster.agreement();
  await cluster.stop();
  const members = cluster.ids.map((id) => ({ id, address: `${id}.new:1` }));
  for (const id of cluster.ids)
    await cluster.boot(id, cluster.server(id).disk, {
      members,
      transport: cluster.network.transport(`${id}.new:1`),
    });

  const leader = await cluster.leader();
  expect(leader.status().leaderHint?.address).toBe(`${leader.id}.new:1`);
  await cluster.clock.settle(leader.propose(bytes("y")));
  expect(await cluster.agreement()).toHaveLength(2);
  await cluster.stop();
});

test("rule 66: a cluster continues after its clock jumps ahead by an hour", async () => {
  const cluster = await Cluster.start();
  for (let pause = 0; pause < 5; pause += 1) {
    const leader = await cluster.leader();
    const proposal = watch(leader.propose(bytes(`${pause}`)));
    cluster.clock.leap(3_600_000);
    await cluster.clock.until(() => proposal.state !== "pending");
  }
  await cluster.clock.settle((await cluster.leader()).propose(bytes("end")));
  expect((await cluster.agreement()).at(-1)).toContain("end");
  await cluster.stop();
});

test("rules 65 and 69: heartbeats are sent and answered while a large command is being written", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.agreement();
  for (const { store } of cluster.servers.values()) store.holdSyncs();
  const proposal = watch(leader.propose(Buffer.alloc(1_000_000)));
  wire.sent.length = 0;
  await cluster.clock.advance(ELECTION_TIMEOUT_MS * 0.8);

  expect(proposal.state).toBe("pending");
  expect(wire.count("Heartbeat")).toBeGreaterThanOrEqual(2 * 7);
  expect(wire.count("HeartbeatResponse")).toBeGreaterThanOrEqual(2 * 6);
  for (const { store } of cluster.servers.values()) store.releaseSyncs();
  await cluster.clock.until(() => proposal.state === "done");
  await cluster.stop();
});
