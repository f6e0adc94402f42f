/**
 * Tests that a node sends nothing that depends on an unfinished write, and how it reacts to disks that hang, fail or
 * lose data.
 */

import { expect, test } from "vitest";
import type { RaftError } from "../../../src/raft/errors.ts";
import { Cluster } from "../../support/cluster.ts";
import { bytes, failureOf, watch, Wire } from "./support/outcome.ts";
import { diskFull, withMethods } from "./support/storage.ts";

const ELECTION_TIMEOUT_MS = 500;

test("rule 2: servers whose disks never sync send no vote requests and grant no votes", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  await cluster.leader();
  await cluster.agreement();
  await cluster.stop();
  for (const id of cluster.ids) (await cluster.boot(id)).store.holdSyncs();
  wire.sent.length = 0;

  await cluster.clock.advance(20 * ELECTION_TIMEOUT_MS);

  expect(wire.count("PreVote")).toBeGreaterThan(0);
  expect(wire.count("RequestVote")).toBe(0);
  expect(wire.count("RequestVoteResponse")).toBe(0);
  for (const { store } of cluster.servers.values()) store.releaseSyncs();
  await cluster.leader();
  await cluster.stop();
});

test("rule 1: a voter responds after its vote is durable", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("before")));
  await cluster.agreement();
  wire.sent.length = 0;
  cluster.crash(leader.id);

  // The requests have been sent, but have not arrived.
  await cluster.clock.until(() => wire.count("RequestVote") > 0);
  const voter = cluster.running.find(({ id }) => wire.count("RequestVote", id) === 0);
  voter?.store.holdSyncs();
  await cluster.clock.advance(ELECTION_TIMEOUT_MS / 4);
  expect(wire.count("RequestVoteResponse")).toBe(0);

  voter?.store.releaseSyncs();
  expect((await cluster.leader(leader)).id).not.toBe(leader.id);
  expect(wire.count("RequestVoteResponse", voter?.id)).toBeGreaterThan(0);
  await cluster.stop();
});

test("rule 5: followers that cannot sync acknowledge no entries, but respond to heartbeats (rule 65)", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("before")));
  await cluster.agreement();
  for (const { id } of cluster.followersOf(leader)) cluster.server(id).store.holdSyncs();
  wire.sent.length = 0;

  const proposal = watch(leader.propose(bytes("held")));
  await cluster.clock.advance(3 * ELECTION_TIMEOUT_MS);

  expect(proposal.state).toBe("pending");
  const acknowledged = wire
    .of("AppendEntriesResponse")
    .map((each) => "matchIndex" in each && each.matchIndex);
  expect(acknowledged.filter((index) => Number(index) > leader.status().commitIndex)).toEqual([]);
  expect(leader.status().role).toBe("leader");
  for (const { id } of cluster.followersOf(leader)) {
    expect(wire.count("HeartbeatResponse", id)).toBeGreaterThan(10);
    cluster.server(id).store.releaseSyncs();
  }
  await cluster.clock.until(() => proposal.state === "done");
  await cluster.stop();
});

test("rule 5: a leader counts itself for a command after its own write has completed", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("before")));
  cluster.crash(cluster.followersOf(leader)[0]?.id ?? "");
  cluster.server(leader.id).store.holdSyncs();
  const { commitIndex } = leader.status();

  const proposal = watch(leader.propose(bytes("held")));
  await cluster.clock.advance(0.8 * ELECTION_TIMEOUT_MS);
  expect(leader.status()).toMatchObject({ role: "leader", commitIndex });
  cluster.server(leader.id).store.releaseSyncs();
  await cluster.clock.until(() => proposal.state === "done");
  await cluster.stop();
});

test("rules 5 and 7: a single member acknowledges a command after its own write has completed", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("before")));
  cluster.server("n1").store.holdSyncs();

  const { commitIndex } = leader.status();
  const proposal = watch(leader.propose(bytes("held")));
  await cluster.clock.advance(0.8 * ELECTION_TIMEOUT_MS);
  expect(proposal.state).toBe("pending");
  expect(leader.status().commitIndex).toBe(commitIndex);
  expect(cluster.server("n1").machine.commands).toHaveLength(1);

  cluster.server("n1").store.releaseSyncs();
  await cluster.clock.until(() => proposal.state === "done");
  await cluster.stop();
});

test("rule 65: a leader with a stuck disk sends heartbeats at first, then steps down and is replaced", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const stuck = await cluster.leader();
  await cluster.agreement();
  cluster.server(stuck.id).store.holdSyncs();
  wire.sent.length = 0;
  const proposal = watch(stuck.propose(bytes("while it was stuck")));

  await cluster.clock.advance(ELECTION_TIMEOUT_MS / 2);
  expect(wire.count("Heartbeat", stuck.id)).toBeGreaterThan(5);
  const next = await cluster.leader(stuck);
  expect(stuck.status().role).toBe("follower");

  await cluster.clock.settle(next.propose(bytes("afterwards")));
  cluster.server(stuck.id).store.releaseSyncs();
  await cluster.clock.until(() => proposal.state !== "pending");
  expect((await cluster.agreement()).at(-1)).toContain("afterwards");
  await cluster.stop();
});

for (const code of ["EIO", "ENOSPC"] as const) {
  for (const isApplied of [false, true]) {
    const kept = isApplied ? "which has kept the data" : "which has lost the data";
    test(`rules 3 and 72: ${code} from its disk, ${kept}, stops a leader without losing acknowledged commands`, async () => {
      const cluster = await Cluster.start();
      const leader = await cluster.leader();
      await cluster.clock.settle(leader.propose(bytes("acknowledged")));
      const events: [string, RaftError | undefined][] = [];
      leader.on("error", (failure) => events.push(["error", failure]));
      leader.on("stopped", (failure) => events.push(["stopped", failure]));
      const { store } = cluster.server(leader.id);

      const { writes } = store;
      store.failNextSync({ code, isApplied });
      const proposal = failureOf(leader.propose(bytes("in flight")));
      const read = failureOf(leader.read(undefined));
      const wait = failureOf(leader.waitForApplied(1_000_000));
      const [proposed, asked, waited] = await cluster.clock.settle(
        Promise.all([proposal, read, wait]),
      );

      expect(proposed).toMatchObject({ code: "RAFT_STORAGE_FAILED", outcome: "unknown" });
      expect([asked.code, waited.code]).toEqual(["RAFT_STORAGE_FAILED", "RAFT_STORAGE_FAILED"]);
      expect(leader.failure?.code).toBe("RAFT_STORAGE_FAILED");
      expect(leader.failure?.cause).toMatchObject({ code });
      await cluster.clock.settle(leader.stop());
      await cluster.clock.until(() => events.length > 0);
      expect(events).toEqual([
        ["error", leader.failure],
        ["stopped", leader.failure],
      ]);
      // The write is not repeated.
      expect(store.writes).toBe(writes + 1);

      await cluster.leader(leader);
      await cluster.boot(leader.id);
      expect((await cluster.agreement())[0]).toContain("acknowledged");
      await cluster.stop();
    });
  }
}

test("rule 3: a full disk while a snapshot is taken stops the node with RAFT_STORAGE_FAILED", async () => {
  const cluster = await Cluster.start({
    size: 1,
    node: { snapshot: { everyEntries: 5 } },
    storage: (storage) => withMethods(storage, { stageChunk: () => Promise.reject(diskFull()) }),
  });
  const leader = await cluster.leader();
  const outcomes = Array.from({ length: 10 }, (_, n) => leader.propose(bytes(`${n}`)));
  await Promise.allSettled(outcomes.map((outcome) => cluster.clock.settle(outcome)));
  await cluster.clock.until(() => leader.failure !== undefined);

  expect(leader.failure).toMatchObject({ code: "RAFT_STORAGE_FAILED", cause: { code: "ENOSPC" } });
});

test("rule 3: a snapshot chunk that cannot be written or read stops the receiver with RAFT_STORAGE_FAILED", async () => {
  for (const broken of ["stageChunk", "readChunk"] as const) {
    const fails = { [broken]: () => Promise.reject(diskFull()) };
    const cluster = await Cluster.startWithout("n3", {
      node: { snapshot: { everyEntries: 5, keepEntries: 1 } },
      storage: (storage, id) => (id === "n3" ? withMethods(storage, fails) : storage),
    });
    const leader = await cluster.leader();
    for (let count = 0; count < 12; count += 1)
      await cluster.clock.settle(leader.propose(bytes(`${count}`)));
    const { node } = await cluster.boot("n3");
    await cluster.clock.until(() => node.failure !== undefined);

    expect(node.failure).toMatchObject({ code: "RAFT_STORAGE_FAILED", cause: { code: "ENOSPC" } });
  }
});

test("rule 3: a node that cannot write its bootstrap record stops, and bootstraps the cluster after a restart", async () => {
  let isFull = true;
  const cluster = await Cluster.start({
    storage: (storage, id) =>
      id === "n2" && isFull
        ? withMethods(storage, { recordBootstrap: () => Promise.reject(diskFull()) })
        : storage,
  });
  const { node } = cluster.server("n2");
  await cluster.clock.until(() => node.failure !== undefined);
  expect(node.failure).toMatchObject({ code: "RAFT_STORAGE_FAILED", cause: { code: "ENOSPC" } });
  await cluster.clock.advance(20 * ELECTION_TIMEOUT_MS);
  expect(cluster.running.map(({ node: each }) => each.status().members)).toEqual([[], [], []]);

  isFull = false;
  await cluster.boot("n2");
  await cluster.clock.settle((await cluster.leader()).propose(bytes("on we go")));
  expect(await cluster.agreement()).toHaveLength(1);
  await cluster.stop();
});
