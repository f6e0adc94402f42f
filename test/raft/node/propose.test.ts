/** Tests of the outcomes of a proposal: applied, certainly rejected, or unknown. Each proposal has exactly one. */

import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import { Cluster, type JournalNode } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { bytes, failureOf, watch, Wire, type Watched } from "./support/outcome.ts";
import { OutcomeRecorder } from "./propose.support.ts";

/** Without CheckQuorum a leader without connections stays leader, and accepts commands that are never committed. */
const NO_CHECK_QUORUM = { tuning: { checkQuorum: false } } as const;

async function commit(cluster: Cluster, node: JournalNode, text: string): Promise<number> {
  const { index } = await cluster.clock.settle(node.propose(bytes(text)));
  return index;
}

test("propose resolves with the result of the state machine and the index in the log", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();

  const outcomes = await cluster.clock.settle(
    Promise.all(["a", "b", "c"].map((each) => leader.propose(bytes(each)))),
  );

  expect(outcomes.map(({ result }) => result)).toEqual([1, 2, 3]);
  const [first] = outcomes.map(({ index }) => index);
  expect(outcomes.map(({ index }) => index - Number(first))).toEqual([0, 1, 2]);
  await cluster.stop();
});

test("rule 70: a follower rejects a command and names the leader", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const [follower] = cluster.followersOf(leader);
  await cluster.clock.until(() => follower?.status().leader !== undefined);

  const error = await cluster.clock.settle(
    failureOf(follower?.propose(bytes("x")) ?? commit(cluster, leader, "")),
  );

  expect(error).toMatchObject({
    code: "RAFT_NOT_LEADER",
    outcome: "rejected",
    leader: { id: leader.id, address: `${leader.id}:1` },
  });
  expect(await cluster.agreement()).toEqual([]);
  await cluster.stop();
});

test("rule 70: a command that is too large, or too many, is rejected with a specific code", async () => {
  const cluster = await Cluster.start({
    node: {
      tuning: { checkQuorum: false, maxUncommittedBytes: 500 },
      limits: { maxCommandBytes: 600 },
    },
  });
  const leader = await cluster.leader();
  await commit(cluster, leader, "before");

  expect(await failureOf(leader.propose(Buffer.alloc(601)))).toMatchObject({
    code: "RAFT_TOO_LARGE",
    outcome: "rejected",
  });

  cluster.cutOff(leader.id);
  const [one, two, three] = [1, 2, 3].map((each) =>
    watch(leader.propose(Buffer.alloc(500, `${each}`))),
  );
  await cluster.clock.advance(10);
  expect([one?.state, two?.state, three?.state]).toEqual(["pending", "failed", "failed"]);
  expect(two?.value).toMatchObject({ code: "RAFT_OVERLOADED", outcome: "rejected" });

  // Refused commands do not count towards the limit. Accepted ones do until they are committed (rule 35).
  cluster.network.healAll();
  await cluster.clock.until(() => one?.state !== "pending");
  await commit(cluster, await cluster.leader(), "after");
  await cluster.stop();
});

test("rule 68: changing the bytes after propose does not change the command", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const command = Buffer.from("original");
  const proposal = leader.propose(command);
  command.fill("x");
  await cluster.clock.settle(proposal);

  expect((await cluster.agreement())[0]).toContain(":original");
  await cluster.stop();
});

test("rule 60: the command of a leader that loses its connections ends as unknown", async () => {
  const cluster = await Cluster.start();
  const old = await cluster.leader();
  await commit(cluster, old, "before");
  cluster.cutOff(old.id);

  const error = await cluster.clock.settle(failureOf(old.propose(bytes("lost?"))));

  expect(error).toMatchObject({ code: "RAFT_LEADERSHIP_LOST", outcome: "unknown" });
  cluster.network.healAll();
  await commit(cluster, await cluster.leader(old), "after");
  expect((await cluster.agreement()).join()).not.toContain("lost?");
  await cluster.stop();
});

test("rule 60: propose resolves if the next leader commits the command", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const old = await cluster.leader();
  await commit(cluster, old, "before");
  // The followers receive the command, but their responses are lost.
  wire.fate = (message) => (message.type === "AppendEntriesResponse" ? [] : [0]);
  const proposal = watch(old.propose(bytes("inherited")));
  await cluster.clock.advance(20);
  expect(proposal.state).toBe("pending");

  wire.fate = () => [0];
  const [transferee] = cluster.followersOf(old);
  cluster.network.cut(transferee?.id ?? "", old.id);
  await cluster.clock.until(() => old.status().role === "follower" || proposal.state !== "pending");
  cluster.network.healAll();
  await cluster.clock.until(() => proposal.state !== "pending");

  expect(proposal.state).toBe("done");
  await cluster.stop();
});

test("a command that another leader's entry replaces is rejected with RAFT_PROPOSAL_DROPPED", async () => {
  const cluster = await Cluster.start({ node: NO_CHECK_QUORUM });
  const old = await cluster.leader();
  await commit(cluster, old, "before");
  cluster.cutOff(old.id);
  const proposal = failureOf(old.propose(bytes("replaced")));
  const next = await cluster.leader(old);
  await commit(cluster, next, "instead");

  cluster.network.healAll();
  const error = await cluster.clock.settle(proposal);

  expect(error).toMatchObject({ code: "RAFT_PROPOSAL_DROPPED", outcome: "rejected" });
  expect((await cluster.agreement()).join()).not.toContain("replaced");
  await cluster.stop();
});

test("a leader that is elected again distinguishes its old and new commands at the same indexes", async () => {
  const cluster = await Cluster.start({ node: NO_CHECK_QUORUM });
  const old = await cluster.leader();
  await commit(cluster, old, "before");
  cluster.cutOff(old.id);
  const lost = ["old 1", "old 2", "old 3", "old 4"].map((each) =>
    failureOf(old.propose(bytes(each))),
  );
  const next = await cluster.leader(old);
  const { lastIndex } = old.status();
  await commit(cluster, next, "instead");

  cluster.network.healAll();
  await cluster.clock.until(() => old.status().leader === next.id);
  const transfer = cluster.clock.settle(next.transferLeadership(old.id));
  await transfer;
  const kept = ["new 1", "new 2"].map((each) => old.propose(bytes(each)));

  const applied = await cluster.clock.settle(Promise.all(kept));
  const errors = await cluster.clock.settle(Promise.all(lost));
  // The new commands have the indexes of old ones.
  expect(applied[0]?.index).toBeLessThanOrEqual(lastIndex);
  expect(errors.map(({ code }) => code)).toEqual(Array(4).fill("RAFT_PROPOSAL_DROPPED"));
  const journal = (await cluster.agreement()).join();
  expect(journal).toContain("new 2");
  expect(journal).not.toContain("old");
  await cluster.stop();
});

test("a command that is aborted before it reaches the log is rejected, and other commands are not affected", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const controller = new AbortController();

  const first = leader.propose(bytes("first"));
  const aborted = failureOf(leader.propose(bytes("aborted"), { signal: controller.signal }));
  const last = leader.propose(bytes("last"));
  controller.abort(new Error("never mind"));

  expect(await aborted).toMatchObject({
    code: "RAFT_ABORTED",
    outcome: "rejected",
    cause: { message: "never mind" },
  });
  const late = failureOf(leader.propose(bytes("late"), { signal: controller.signal }));
  expect(await late).toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" });
  const outcomes = await cluster.clock.settle(Promise.all([first, last]));
  expect(outcomes.map(({ result }) => result)).toEqual([1, 2]);
  expect(await cluster.agreement()).toHaveLength(2);
  await cluster.stop();
});

test("a command that is aborted in the log ends as unknown and can still be applied", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  wire.fate = (message) => (message.type === "AppendEntriesResponse" ? [100] : [0]);
  const controller = new AbortController();
  const aborted = failureOf(leader.propose(bytes("aborted"), { signal: controller.signal }));
  await cluster.clock.advance(10);
  controller.abort();

  expect(await aborted).toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
  await commit(cluster, leader, "next");
  expect((await cluster.agreement())[0]).toContain("aborted");
  await cluster.stop();
});

test("rule 60: stop rejects queued commands, and ends those in the log as unknown", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  await commit(cluster, leader, "before");
  const { store } = cluster.server(leader.id);
  store.holdSyncs();
  const inLog = failureOf(leader.propose(bytes("in the log")));
  await cluster.clock.advance(10);
  const queued = failureOf(leader.propose(bytes("queued")));
  const stopped = leader.stop();

  expect(await inLog).toMatchObject({ code: "RAFT_STOPPED", outcome: "unknown" });
  expect(await queued).toMatchObject({ code: "RAFT_STOPPED", outcome: "rejected" });
  expect(await failureOf(leader.propose(bytes("late")))).toMatchObject({
    code: "RAFT_STOPPED",
    outcome: "rejected",
  });
  store.releaseSyncs();
  await cluster.clock.settle(stopped);
});

test("a completion handler can stop the node, and each call still gets one outcome", async () => {
  for (const [applyMs, stopAt] of [
    [0, 1],
    [5, 1],
    [0, 9],
  ] as const) {
    // With other members, the node would hand over the leadership and answer most calls before it stops.
    const cluster = await Cluster.start({
      size: 1,
      machine: (_, clock) => new Journal({ clock, applyMs }),
      node: { tuning: { maxUncommittedBytes: 500 } },
    });
    const leader = await cluster.leader();
    const recorder = new OutcomeRecorder((token) => {
      if (token === stopAt) void leader.stop();
    });
    for (let token = 0; token < 10; token += 1) leader.submit(bytes(`t${token}`), recorder, token);
    const read = watch(leader.read(undefined));
    await cluster.clock.until(() => recorder.outcomes.size === 10 && read.state !== "pending");

    const outcomes = Array.from({ length: 10 }, (_, token) => recorder.of(token));
    expect(outcomes[0]).toMatch(stopAt === 1 ? /^applied/ : /^unknown RAFT_STOPPED/);
    expect(outcomes[9]).toMatch(/^rejected RAFT_OVERLOADED/);
    cluster.server(leader.id).isUp = false;
    await cluster.clock.settle(leader.stop());
    await cluster.stop();
  }
});

test("a failed assertion during a turn stops the node and ends all pending calls", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  await cluster.clock.advance(20);
  // The first step of the turn, which is the proposal, notices that the time decreases.
  cluster.clock.leap(-100);
  const error = await cluster.clock.settle(failureOf(leader.propose(bytes("x"))));

  expect(error).toMatchObject({ code: "RAFT_INTERNAL", outcome: "unknown" });
  expect(leader.failure?.code).toBe("RAFT_INTERNAL");
});

test("rule 70: commands that wait for a slow state machine count towards the maximum number", async () => {
  const cluster = await Cluster.start({
    size: 1,
    machine: (_, clock) => new Journal({ clock, applyMs: 10_000 }),
    node: { limits: { maxProposals: 5 }, tuning: { maxApplyBytes: 1 } },
  });
  const leader = await cluster.leader();
  const calls: Watched[] = [];
  for (let count = 0; count < 8; count += 1) {
    calls.push(watch(leader.propose(bytes(`${count}`))));
    await cluster.clock.advance(10);
  }

  expect(calls.map(({ state }) => state)).toEqual([
    ...Array<string>(5).fill("pending"),
    ...Array<string>(3).fill("failed"),
  ]);
  expect(calls[7]?.value).toMatchObject({ code: "RAFT_OVERLOADED", outcome: "rejected" });
  await cluster.clock.until(() => calls[0]?.state === "done");
  const next = watch(leader.propose(bytes("next")));
  await cluster.clock.until(() => next.state === "done", 100_000);
  await cluster.stop();
});

test("propose and submit reject a command that is not a Uint8Array", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  const recorder = new OutcomeRecorder();
  const text = "text" as unknown as Uint8Array;
  leader.submit(text, recorder, 1);

  expect(recorder.of(1)).toBe("rejected RAFT_INVALID_COMMAND");
  expect(await failureOf(leader.propose(text))).toMatchObject({
    code: "RAFT_INVALID_COMMAND",
    message: "a command is a Uint8Array, not string: encode it first",
  });
  await cluster.stop();
});

test("calls that share a signal add a single listener, which is removed after the last call", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const leader = await cluster.leader();
  const { signal } = new AbortController();
  const calls = Array.from({ length: 20 }, () => [
    leader.propose(bytes("x"), { signal }),
    leader.read(undefined, { signal }),
    leader.waitForApplied(20, { signal }),
  ]).flat();

  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  await cluster.clock.settle(Promise.all(calls));
  expect(getEventListeners(signal, "abort")).toHaveLength(0);
  await cluster.stop();
});
