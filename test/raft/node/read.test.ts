/** Tests of linearizable reads (thesis 6.4), local reads, and queries that fail. */

import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { RaftError } from "../../../src/raft/errors.ts";
import type { RaftNode } from "../../../src/raft/node/node.ts";
import { Notifier } from "../../../src/raft/interfaces/waiting.ts";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { bytes, failureOf, watch, Wire } from "./support/outcome.ts";

/** Starts a cluster of one member with any state machine. */
async function startSingleMember<Query, Answer>(
  clock: ManualClock,
  machine: StateMachine<unknown, Query, Answer>,
  limits = {},
): Promise<RaftNode<unknown, Query, Answer>> {
  const cluster = await Cluster.start({ size: 1, clock, node: { stateMachine: machine, limits } });
  const node = cluster.node("n1");
  await clock.settle(node.waitForLeader());
  return node;
}

/** Methods that the state machines below have in common. */
const UNUSED_METHODS = {
  apply: (commands: readonly unknown[]) => commands,
  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield* [];
  },
  restore: () => Promise.resolve(),
};

test("rule 46: a read reflects every command that was committed before it", async () => {
  const cluster = await Cluster.start({
    machine: (_, clock) => new Journal({ clock, applyMs: 20 }),
    node: { tuning: { maxApplyBytes: 1 } },
  });
  const leader = await cluster.leader();
  // The commands are committed, but most of them are not applied yet.
  const proposals = Array.from({ length: 10 }, (_, n) => leader.propose(bytes(`${n}`)));
  await cluster.clock.until(() => leader.status().commitIndex === leader.status().lastIndex);
  expect(leader.status().lastApplied).toBeLessThan(leader.status().commitIndex);

  const { index, answer } = await cluster.clock.settle(leader.read(undefined));

  expect(answer).toHaveLength(10);
  expect(index).toBeGreaterThanOrEqual((await Promise.all(proposals)).at(-1)?.index ?? 0);
  await cluster.stop();
});

test("rule 46: a read waits until a majority has responded to a heartbeat that was sent after it", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({
    policy: wire.policy,
    node: { tuning: { checkQuorum: false } },
  });
  const leader = await cluster.leader();
  await cluster.agreement();
  wire.fate = (message) => (message.type === "HeartbeatResponse" ? [] : [0]);

  const read = watch(leader.read(undefined));
  await cluster.clock.advance(2000);
  expect(read.state).toBe("pending");

  wire.fate = () => [0];
  await cluster.clock.until(() => read.state === "done");
  await cluster.stop();
});

test("rule 45: a new leader answers reads after it has committed an entry of its own term", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const old = await cluster.leader();
  // The followers have the command in their logs, but only the old leader knows that it is committed.
  wire.fate = (message) =>
    message.type === "Heartbeat" ||
    (message.type === "AppendEntries" && message.entries.length === 0)
      ? []
      : [0];
  const { index } = await cluster.clock.settle(old.propose(bytes("acknowledged")));
  for (const { status } of cluster.followersOf(old).map((node) => ({ status: node.status() })))
    expect(status.commitIndex).toBeLessThan(index);

  cluster.crash(old.id);
  wire.fate = (message) => (message.type === "AppendEntriesResponse" ? [] : [0]);
  const next = await cluster.leader(old);
  const read = watch(next.read(undefined));
  await cluster.clock.advance(200);
  expect(read.state).toBe("pending");

  wire.fate = () => [0];
  await cluster.clock.until(() => read.state === "done");
  expect(read.value).toMatchObject({ answer: [`${index}:acknowledged`] });
  await cluster.stop();
});

for (const checkQuorum of [true, false]) {
  test(`a leader without connections answers no read from its old state (${checkQuorum ? "with" : "without"} CheckQuorum)`, async () => {
    const cluster = await Cluster.start({ node: { tuning: { checkQuorum } } });
    const old = await cluster.leader();
    cluster.cutOff(old.id);
    const next = await cluster.leader(old);
    await cluster.clock.settle(next.propose(bytes("new")));

    const read = watch(old.read(undefined));
    await cluster.clock.advance(2000);
    expect(read.state).toBe(checkQuorum ? "failed" : "pending");

    cluster.network.healAll();
    await cluster.clock.until(() => read.state !== "pending");
    expect(read.value).toMatchObject({ code: "RAFT_NOT_LEADER" });
    await cluster.stop();
  });
}

test.each(["linearizable", "lease"] as const)(
  "rule 49: a %s read on each member reflects a command as soon as it is acknowledged",
  async (consistency) => {
    const cluster = await Cluster.start();
    const leader = await cluster.leader();
    for (let count = 0; count < 5; count += 1) {
      await cluster.clock.settle(leader.propose(bytes(`${count}`)));
      const reads = cluster.running.map(({ node }) => node.read(undefined, { consistency }));
      const answers = await cluster.clock.settle(Promise.all(reads));
      expect(answers.map(({ answer }) => answer.length)).toEqual([count + 1, count + 1, count + 1]);
    }
    await cluster.stop();
  },
);

test("a second lease read on the leader sends no messages", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.agreement();
  watch(leader.read(undefined, { consistency: "lease" }));
  await cluster.clock.advance(200);
  wire.sent.length = 0;

  const read = watch(leader.read(undefined, { consistency: "lease" }));
  await cluster.clock.advance(0);
  expect(read.state).toBe("done");
  expect(wire.sent).toEqual([]);
  await cluster.stop();
});

test("rule 100: a leader that was paused until its lease has ended answers no lease read from its old state", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.agreement();
  watch(leader.read(undefined, { consistency: "lease" }));
  await cluster.clock.advance(200);
  cluster.cutOff(leader.id);
  cluster.clock.leap(470);

  const read = watch(leader.read(undefined, { consistency: "lease" }));
  await cluster.clock.advance(0);
  expect(read.state).toBe("pending");
  await cluster.clock.advance(2000);
  expect(read.value).toMatchObject({ code: "RAFT_NOT_LEADER" });
  await cluster.stop();
});

test("rule 101: reads on a follower end although their leader crashes", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.agreement();
  wire.fate = (message) => (message.type === "ReadIndexResponse" ? [] : [0]);
  const reads = cluster.followersOf(leader).map((node) => watch(node.read(undefined)));
  await cluster.clock.advance(20);
  cluster.crash(leader.id);
  wire.fate = () => [0];

  await cluster.clock.until(() => reads.every(({ state }) => state === "failed"), 2000);
  for (const { value } of reads) expect(value).toMatchObject({ code: "RAFT_NOT_LEADER" });
  const next = await cluster.leader();
  for (const { node } of cluster.running) await cluster.clock.settle(node.read(undefined));
  expect(next.id).not.toBe(leader.id);
  await cluster.stop();
});

test("a member without a leader rejects a linearizable read, but answers a local read", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("x")));
  await cluster.agreement();
  const [follower] = cluster.followersOf(leader);
  if (follower === undefined) throw new Error("there is a follower");

  for (const { id } of cluster.followersOf(follower)) cluster.crash(id);
  await cluster.clock.advance(2000);
  const refused = await cluster.clock.settle(failureOf(follower.read(undefined)));
  expect(refused).toMatchObject({ code: "RAFT_NOT_LEADER", outcome: "rejected" });
  const local = await cluster.clock.settle(follower.read(undefined, { consistency: "local" }));
  expect(local).toMatchObject({
    index: follower.status().lastApplied,
    answer: [expect.stringContaining(":x")],
  });
  await cluster.stop();
});

test("a thousand reads in one turn share one round of heartbeats", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await cluster.agreement();
  wire.sent.length = 0;

  const reads = Array.from({ length: 1000 }, () => leader.read(undefined));
  const answers = await cluster.clock.settle(Promise.all(reads));

  expect(answers).toHaveLength(1000);
  expect(wire.count("Heartbeat", leader.id)).toBeLessThanOrEqual(4);
  await cluster.stop();
});

test("an aborted read rejects at once, and other reads are answered", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  const controller = new AbortController();
  const aborted = failureOf(leader.read(undefined, { signal: controller.signal }));
  const other = leader.read(undefined);
  controller.abort();

  expect(await aborted).toMatchObject({ code: "RAFT_ABORTED", outcome: "rejected" });
  expect(await failureOf(leader.read(undefined, { signal: controller.signal }))).toMatchObject({
    code: "RAFT_ABORTED",
  });
  await cluster.clock.settle(other);
  await cluster.stop();
});

test("an error in a query rejects only that read", async () => {
  const clock = new ManualClock();
  const node = await startSingleMember<string, string>(clock, {
    ...UNUSED_METHODS,
    query(query) {
      if (query === "throw") throw new Error("thrown");
      if (query === "reject") return Promise.reject(new Error("rejected"));
      return query === "later" ? Promise.resolve("later") : "now";
    },
  });
  const [thrown, rejected, later, now] = await clock.settle(
    Promise.all([
      failureOf(node.read("throw")),
      failureOf(node.read("reject", { consistency: "local" })),
      node.read("later"),
      node.read("now"),
    ]),
  );

  expect(thrown).toMatchObject({ code: "RAFT_QUERY_FAILED", cause: { message: "thrown" } });
  expect(rejected).toMatchObject({ code: "RAFT_QUERY_FAILED", cause: { message: "rejected" } });
  expect([later.answer, now.answer]).toEqual(["later", "now"]);
  expect(node.failure).toBeUndefined();
  await clock.settle(node.stop());
});

test.each(["throws", "rejects"])(
  "a member stops if a query %s because the state is damaged, so that clients ask another member",
  async (how) => {
    const clock = new ManualClock();
    const damage = new RaftError("RAFT_CORRUPT", "a record has a wrong checksum");
    const node = await startSingleMember<string, string>(clock, {
      ...UNUSED_METHODS,
      query() {
        if (how === "throws") throw damage;
        return Promise.reject(damage);
      },
    });
    const stopped = new Promise((resolve) => node.on("error", resolve));
    const reads = [node.read("first"), node.read("second")].map(failureOf);
    for (const failure of await clock.settle(Promise.all(reads)))
      expect(failure).toMatchObject({ code: "RAFT_APPLY_FAILED", outcome: "rejected" });
    expect(await clock.settle(stopped)).toMatchObject({ cause: damage });
  },
);

test("a member stops if its disk fails during a query, so that clients ask another member", async () => {
  const clock = new ManualClock();
  const failure = new RaftError("RAFT_STORAGE_FAILED", "cannot read the database: IO error");
  const node = await startSingleMember<string, string>(clock, {
    ...UNUSED_METHODS,
    query: () => Promise.reject(failure),
  });
  const stopped = new Promise((resolve) => node.on("error", resolve));

  const error = await clock.settle(failureOf(node.read("first")));

  expect(error).toMatchObject({ code: "RAFT_STORAGE_FAILED", outcome: "rejected" });
  expect(await clock.settle(stopped)).toBe(failure);
});

test("promises of another realm are awaited in query and apply", async () => {
  const clock = new ManualClock();
  // These promises are not instances of the global `Promise`.
  const Foreign = runInNewContext("Promise") as PromiseConstructor;
  const node = await startSingleMember<string, string>(clock, {
    ...UNUSED_METHODS,
    apply: (commands) => Foreign.resolve(commands.map(() => "applied")),
    query: (query) => Foreign.resolve(`answer to ${query}`),
  });
  const proposed = await clock.settle(node.propose(Uint8Array.of(1)));
  const read = await clock.settle(node.read("it"));
  expect([proposed.result, read.answer]).toEqual(["applied", "answer to it"]);
  await clock.settle(node.stop());
});

test("stop does not wait for a query that never ends, and rejects its read", async () => {
  const clock = new ManualClock();
  const node = await startSingleMember<undefined, string>(clock, {
    ...UNUSED_METHODS,
    query: () => new Promise<string>(() => undefined),
  });
  const reads = [node.read(undefined), node.read(undefined, { consistency: "local" })].map(
    failureOf,
  );
  await clock.advance(100);
  const stopped = node.stop();

  const errors = await clock.settle(Promise.all(reads));
  expect(errors.map(({ code }) => code)).toEqual(["RAFT_STOPPED", "RAFT_STOPPED"]);
  await clock.settle(stopped);
});

test("reads are answered while an asynchronous state machine is constantly applying commands", async () => {
  const cluster = await Cluster.start({
    size: 1,
    machine: (_, clock) => new Journal({ clock, applyMs: 5 }),
  });
  const leader = await cluster.leader();
  let calls = 0;
  const reads = [
    watch(leader.read(undefined)),
    watch(leader.read(undefined, { consistency: "local" })),
  ];
  while (reads.some(({ state }) => state === "pending") && calls < 200) {
    watch(leader.propose(bytes(`${(calls += 1)}`)));
    await cluster.clock.advance(1);
  }

  expect(reads.map(({ state }) => state)).toEqual(["done", "done"]);
  expect(calls).toBeLessThan(50);
  await cluster.stop();
});

test("a local read after a restart waits until the snapshot is restored", async () => {
  const cluster = await Cluster.start({ size: 1, node: { snapshot: { everyEntries: 5 } } });
  const leader = await cluster.leader();
  for (let count = 0; count < 12; count += 1)
    await cluster.clock.settle(leader.propose(bytes(`${count}`)));
  await cluster.clock.until(() => leader.status().snapshotIndex > 5);
  await cluster.shutDown("n1");

  const { node } = await cluster.boot("n1");
  const { answer } = await cluster.clock.settle(node.read(undefined, { consistency: "local" }));

  expect(answer.length).toBeGreaterThanOrEqual(5);
  await cluster.stop();
});

test("rule 70: reads above the maximum number are rejected, both linearizable and local", async () => {
  const clock = new ManualClock();
  const answers: ((answer: string) => void)[] = [];
  const node = await startSingleMember<undefined, string>(
    clock,
    {
      ...UNUSED_METHODS,
      query: () => new Promise<string>((resolve) => void answers.push(resolve)),
    },
    { maxReads: 3 },
  );
  const reads = [1, 2, 3].map(() => node.read(undefined));
  await clock.until(() => answers.length === 3);

  for (const consistency of ["linearizable", "local"] as const) {
    const refused = await failureOf(node.read(undefined, { consistency }));
    expect(refused).toMatchObject({ code: "RAFT_OVERLOADED", outcome: "rejected" });
  }
  for (const answer of answers) answer("done");
  await clock.settle(Promise.all(reads));
  const next = node.read(undefined);
  await clock.until(() => answers.length === 4);
  answers[3]?.("done");
  await clock.settle(next);
  await clock.settle(node.stop());
});

test("queries that wait for a change take no places of other reads", async () => {
  const clock = new ManualClock();
  const notifier = new Notifier();
  const node = await startSingleMember<string, string>(
    clock,
    { ...UNUSED_METHODS, query: (query) => (query === "wait" ? notifier.wait("") : "answer") },
    { maxReads: 1 },
  );

  for (let n = 0; n < 3; n += 1) {
    watch(node.read("wait"));
    await clock.advance(100);
  }

  expect(notifier.count("")).toBe(3);
  expect(await clock.settle(node.read("now"))).toMatchObject({ answer: "answer" });
  await clock.settle(node.stop());
});
