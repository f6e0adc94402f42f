/** Membership changes of a running cluster. */

import { expect, test } from "vitest";
import type { RaftError } from "../../../../src/raft/errors.ts";
import type { MemberChange } from "../../../../src/raft/interfaces/members.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { Cluster, type JournalNode, type JournalOptions } from "../../../support/cluster.ts";
import {
  change,
  join,
  joining,
  membersNamed,
  namesIn,
  removed,
  startAlone,
} from "../support/members.ts";
import { bytes, failureOf, watch, Wire } from "../support/outcome.ts";

const ELECTION_TIMEOUT_MS = 500;
const LONG_MS = 10 * ELECTION_TIMEOUT_MS;

async function refusal(cluster: Cluster, request: MemberChange): Promise<RaftError> {
  const leader = await cluster.leader();
  return cluster.clock.settle(failureOf(leader.changeMembers(request)));
}

/** A client that writes one command after the other. It repeats a command that was certainly not written. */
class Writer {
  readonly written: string[] = [];
  /** Errors after which a command may have been written. */
  readonly failures: RaftError[] = [];
  longestPauseMs = 0;
  readonly #cluster: Cluster;
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#done = this.#run();
  }

  /** Stops the client. Returns its commands that the members have applied. Throws if a command may not have been written. */
  async finish(): Promise<readonly string[]> {
    this.#isStopped = true;
    const { clock } = this.#cluster;
    await clock.settle(this.#done);
    const [failure] = this.failures;
    if (failure !== undefined) throw failure;
    const applied = (await this.#cluster.agreement()).map((text) => text.replace(/^\d+:/, ""));
    return applied.filter((text) => text.startsWith("w"));
  }

  async #run(): Promise<void> {
    const { clock } = this.#cluster;
    let last = clock.now();
    while (!this.#isStopped) {
      const command = `w${this.written.length}`;
      const up = this.#cluster.running.map(({ node }) => node);
      const leader = up.find((node) => node.status().role === "leader");
      const error = await leader?.propose(bytes(command)).then(
        () => undefined,
        (reason: RaftError) => reason,
      );
      if (leader !== undefined && error === undefined) {
        this.written.push(command);
        this.longestPauseMs = Math.max(this.longestPauseMs, clock.now() - last);
        last = clock.now();
      } else if (error !== undefined && error.outcome !== "rejected") {
        this.failures.push(error);
      }
      await new Promise<void>((resolve) => clock.setTimer(20, resolve));
    }
  }
}

test("a cluster grows from one member to three to five and shrinks back to one while a client writes", async () => {
  const cluster = await startAlone(["n2", "n3", "n4", "n5"], { policy: () => [1] });
  const writer = new Writer(cluster);

  expect(await change(cluster, { add: membersNamed("n2", "n3") })).toEqual(["n1", "n2", "n3"]);
  expect(await change(cluster, { add: membersNamed("n4", "n5") })).toHaveLength(5);
  await cluster.clock.until(() => namesIn(cluster.node("n5")).length === 5);
  expect(await change(cluster, { remove: ["n2", "n3"] })).toEqual(["n1", "n4", "n5"]);
  expect(await change(cluster, { remove: ["n4", "n5"] })).toEqual(["n1"]);
  await removed(cluster, "n2", "n3", "n4", "n5");

  expect(await writer.finish()).toEqual(writer.written);
  expect(writer.longestPauseMs).toBeLessThan(ELECTION_TIMEOUT_MS);
  await cluster.stop();
});

test("rules 88 and 89: all members are replaced one by one, also the leader, while a client writes", async () => {
  const cluster = await Cluster.start({ policy: () => [1] });
  await cluster.leader();
  const writer = new Writer(cluster);
  for (const [old, next] of [
    ["n1", "n4"],
    ["n2", "n5"],
    ["n3", "n6"],
  ] as const) {
    await join(cluster, next);
    expect(await change(cluster, { add: membersNamed(next), remove: [old] })).not.toContain(old);
    // The disk of a removed member may be destroyed at once, unless that member still has to answer its callers.
    if (cluster.node(old).status().role !== "leader" && old !== "n1") cluster.crash(old);
    else await removed(cluster, old);
  }

  expect(await writer.finish()).toEqual(writer.written);
  expect(namesIn(await cluster.leader())).toEqual(["n4", "n5", "n6"]);
  await cluster.stop();
});

test("rule 88: a leader that removes itself answers the caller, hands over without an election timeout, and stops", async () => {
  const cluster = await Cluster.start({ policy: () => [1] });
  const leader = await cluster.leader();
  await cluster.clock.advance(ELECTION_TIMEOUT_MS);
  const writer = new Writer(cluster);

  expect(await change(cluster, { remove: [leader.id] })).not.toContain(leader.id);
  await removed(cluster, leader.id);
  expect(await writer.finish()).toEqual(writer.written);
  expect(writer.longestPauseMs).toBeLessThan(ELECTION_TIMEOUT_MS / 2);
  await cluster.stop();
});

test("rule 89: the disk of a removed leader may be destroyed as soon as the call resolves", async () => {
  const cluster = await Cluster.start({ policy: () => [1] });
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("a")));

  expect(await change(cluster, { remove: [leader.id] })).toHaveLength(2);
  cluster.crash(leader.id);
  const next = await cluster.leader();
  await cluster.clock.settle(next.propose(bytes("b")));
  expect(await cluster.agreement()).toHaveLength(2);
  expect(namesIn(next)).not.toContain(leader.id);
  await cluster.stop();
});

/** Asks for a change until a leader has carried it out. Counts the calls. */
async function insist(cluster: Cluster, request: MemberChange): Promise<number> {
  const { clock } = cluster;
  const retried = ["RAFT_NOT_LEADER", "RAFT_LEADERSHIP_LOST", "RAFT_STOPPED"];
  for (let calls = 1; ; calls += 1) {
    const leader = cluster.running.find(({ node }) => node.status().role === "leader");
    const error = await leader?.node.changeMembers(request).then(
      () => undefined,
      (reason: RaftError) => reason,
    );
    if (leader !== undefined && error === undefined) return calls;
    if (error !== undefined && !retried.includes(error.code)) throw error;
    await new Promise<void>((resolve) => clock.setTimer(20, resolve));
  }
}

test("rules 79, 84 and 90: a member is replaced although any one member crashes at any time during the change", async () => {
  let repeated = 0;
  for (let seed = 0; seed < 32; seed += 1) {
    const cluster = await Cluster.start({ seed, policy: () => [5] });
    const leader = await cluster.leader();
    await cluster.clock.settle(leader.propose(bytes("a")));
    await join(cluster, "n4");
    const calls = watch(insist(cluster, { add: membersNamed("n4"), remove: ["n3"] }));
    // The change takes about 50 ms.
    await cluster.clock.advance(1 + 6 * Math.floor(seed / 4));
    const victim = ["n1", "n2", "n3", "n4"][seed % 4] ?? "";
    cluster.crash(victim);
    await cluster.clock.advance(cluster.random() * 2 * ELECTION_TIMEOUT_MS);
    if (victim !== "n3")
      await cluster.boot(victim, undefined, victim === "n4" ? joining("n4") : {});

    await cluster.clock.until(() => calls.state !== "pending");
    expect({ seed, ...calls }).toMatchObject({ state: "done" });
    repeated += Number(calls.value) > 1 ? 1 : 0;
    if (victim !== "n3") await removed(cluster, "n3");
    const next = await cluster.leader();
    await cluster.clock.settle(next.propose(bytes("b")));
    expect(await cluster.agreement()).toHaveLength(2);
    expect(namesIn(next)).toEqual(["n1", "n2", "n4"]);
    await cluster.stop();
  }
  expect(repeated).toBeGreaterThan(3);
});

test("rule 87: a member that was down during its removal stops when it returns, and again after a restart", async () => {
  const cluster = await Cluster.startWithout("n3");
  expect(await change(cluster, { remove: ["n3"] })).toEqual(["n1", "n2"]);
  await cluster.clock.advance(LONG_MS);

  for (let start = 0; start < 2; start += 1) {
    await cluster.boot("n3");
    await removed(cluster, "n3");
  }
  // It can be added again with an empty disk.
  await cluster.boot("n3", new MemoryDisk());
  expect(await change(cluster, { add: membersNamed("n3") })).toEqual(["n1", "n2", "n3"]);
  await cluster.agreement();
  await cluster.stop();
});

test("NuRaft#129: a removed member is not added again with its old disk", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  for (let count = 0; count < 100; count += 1) void leader.propose(bytes("x"));
  await cluster.agreement();
  const old = cluster.followersOf(leader)[0]?.id ?? "";
  wire.fate = (_, from, to) => ([from, to].includes(old) ? [] : [0]);
  await change(cluster, { remove: [old] });

  // The member has not noticed its removal.
  expect(await refusal(cluster, { add: membersNamed(old) })).toMatchObject({
    code: "RAFT_CHANGE_UNSAFE",
    message: `${old} at ${old}:1 was a member before: delete its data, so that it starts with an empty storage`,
  });
  cluster.crash(old);
  wire.fate = () => [0];
  await cluster.boot(old, new MemoryDisk(), { ...joining(old), join: [`${leader.id}:1`] });
  expect(await change(cluster, { add: membersNamed(old) })).toEqual(["n1", "n2", "n3"]);
  await cluster.agreement();
  await cluster.stop();
});

test("a lost disk is replaced if the member is named in both lists, and a repeated call changes nothing", async () => {
  const cluster = await Cluster.startWithout("n3");
  await cluster.boot("n3", new MemoryDisk());
  const leader = await cluster.leader();
  const request = { add: membersNamed("n3"), remove: ["n3"] };
  expect(await refusal(cluster, { add: membersNamed("n3") })).toMatchObject({
    code: "RAFT_INVALID_OPTION",
    message:
      "n3 is already a member, with another disk: choose another name for a new member, or replace n3 if its old disk is lost",
  });

  const calls = [leader.changeMembers(request), leader.changeMembers(request)];
  const [first, second] = await cluster.clock.settle(Promise.all(calls));
  expect(first?.members).toHaveLength(3);
  expect(second?.index).toBe(first?.index);
  await cluster.clock.settle(leader.transferLeadership("n3"));
  // Rule 80: the next leader recognizes the change too.
  const repeated = await cluster.clock.settle(cluster.node("n3").changeMembers(request));
  expect(repeated.index).toBe(first?.index);
  await cluster.agreement();
  await cluster.stop();
});

test("a change that cannot end is named in the errors of other changes, and can be cancelled", async () => {
  const wire = new Wire();
  wire.fate = (message, _from, to) => (to === "n4" && message.type === "AppendEntries" ? [] : [0]);
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await join(cluster, "n4", "n5");

  const controller = new AbortController();
  const { signal } = controller;
  const stuck = watch(leader.changeMembers({ add: membersNamed("n4") }));
  const abandoned = failureOf(leader.changeMembers({ add: membersNamed("n4") }, { signal }));
  await cluster.clock.advance(LONG_MS);
  controller.abort();
  expect(await abandoned).toMatchObject({ code: "RAFT_ABORTED", outcome: "unknown" });
  expect(stuck.state).toBe("pending");
  expect(leader.status().waitingFor).toBe("n4 must first receive the log");
  expect(await refusal(cluster, { add: membersNamed("n5") })).toMatchObject({
    code: "RAFT_CHANGE_PENDING",
    outcome: "rejected",
    message:
      "another change is in progress (add n4): n4 must first receive the log; wait until it ends, or cancel it",
  });

  const { members } = await cluster.clock.settle(leader.cancelMemberChange());
  expect(members).toHaveLength(3);
  await cluster.clock.until(() => stuck.state === "failed");
  expect(stuck.value).toMatchObject({ code: "RAFT_PROPOSAL_DROPPED", outcome: "rejected" });
  expect(await change(cluster, { add: membersNamed("n5") })).toEqual(["n1", "n2", "n3", "n5"]);

  // The same change can be requested and cancelled again.
  const again = watch(leader.changeMembers({ add: membersNamed("n4") }));
  await cluster.clock.until(() => namesIn(leader).includes("n4"));
  expect((await cluster.clock.settle(leader.cancelMemberChange())).members).toHaveLength(4);
  await cluster.clock.until(() => again.state === "failed");
  wire.fate = () => [0];
  expect(await change(cluster, { add: membersNamed("n4") })).toHaveLength(5);
  expect(await cluster.clock.settle(failureOf(leader.cancelMemberChange()))).toMatchObject({
    code: "RAFT_INVALID_OPTION",
  });
  await cluster.stop();
});

test("a change that follows too closely on another one is told to try again, not to cancel", async () => {
  const wire = new Wire();
  wire.fate = () => [20];
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await join(cluster, "n4", "n5");
  await change(cluster, { add: membersNamed("n4") });

  const removal = leader.changeMembers({ remove: ["n4"] });
  // The last step is in the log, so nothing is left to cancel.
  await cluster.clock.until(() => !namesIn(leader).includes("n4"));
  const next = { add: membersNamed("n5") };
  expect(await refusal(cluster, next)).toMatchObject({
    code: "RAFT_CHANGE_PENDING",
    outcome: "rejected",
    message: "the last configuration is not committed yet: try again",
  });
  await cluster.clock.settle(removal);
  expect(await change(cluster, next)).toEqual(["n1", "n2", "n3", "n5"]);
  await cluster.stop();
});

test("rules 80 and 85: a repeated call does not start a cancelled change again, but a new call does", async () => {
  const wire = new Wire();
  wire.fate = (message, _from, to) => (to === "n4" && message.type === "AppendEntries" ? [] : [0]);
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await join(cluster, "n4");
  const request = { add: membersNamed("n4"), remove: ["n3"] };
  const first = watch(leader.changeMembers(request));
  await cluster.clock.until(() => namesIn(leader).includes("n4"));
  cluster.crash("n4");
  await cluster.clock.settle(leader.cancelMemberChange());
  await cluster.clock.until(() => first.state === "failed");

  const { lastIndex } = leader.status();
  const repeated = failureOf(leader.changeMembers(request, { repeated: true }));
  expect(await cluster.clock.settle(repeated)).toMatchObject({
    code: "RAFT_PROPOSAL_DROPPED",
    outcome: "rejected",
    message: "the change was cancelled: add n4, remove n3",
  });
  expect(leader.status().lastIndex).toBe(lastIndex);

  wire.fate = () => [0];
  await join(cluster, "n4");
  expect(await change(cluster, request)).toEqual(["n1", "n2", "n4"]);
  await cluster.stop();
});

test("rule 91: a new member is added although it gets another address before it has received the log", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  await join(cluster, "n4");
  wire.fate = (_, from, to) => (from === "n4" || to === "n4" ? [] : [0]);
  const added = leader.changeMembers({ add: membersNamed("n4") });
  await cluster.clock.advance(LONG_MS);
  await cluster.shutDown("n4");

  wire.fate = () => [0];
  await cluster.boot("n4", undefined, {
    members: undefined,
    join: cluster.ids.map((id) => `${id}:1`),
    address: "n4:2",
    transport: cluster.network.transport("n4:2"),
  });
  const { members } = await cluster.clock.settle(added);
  expect(members.map(({ id }) => id)).toEqual(["n1", "n2", "n3", "n4"]);
  expect(leader.status().members.at(-1)?.address).toBe("n4:2");
  await cluster.stop();
});

test("a change is refused if it contradicts itself or the members of the cluster", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.agreement();
  await cluster.clock.advance(ELECTION_TIMEOUT_MS);
  const before = leader.status().lastIndex;
  const wrong: readonly [MemberChange, string][] = [
    [{}, "add or remove must name a member"],
    [{ remove: ["n9"] }, '"n9" is not a member: the members are n1, n2, n3'],
    [{ remove: ["n2", "n2"] }, 'remove contains "n2" twice'],
    [{ add: [...membersNamed("n4"), { id: "n4", address: "n5:1" }] }, 'add contains "n4" twice'],
    [{ add: [{ id: "n4", address: "n4" }] }, "add[0].address must be host:port"],
    [{ add: membersNamed("n2"), remove: ["n2"] }, "n2 cannot be replaced by itself: start it"],
    [{ add: membersNamed(leader.id), remove: [leader.id] }, "start it with an empty storage"],
  ];
  for (const [request, message] of wrong) {
    expect(await refusal(cluster, request)).toMatchObject({
      code: "RAFT_INVALID_OPTION",
      message: expect.stringContaining(message) as string,
    });
  }
  const [follower] = cluster.followersOf(leader);
  expect(
    await failureOf(follower?.changeMembers({ remove: ["n1"] }) ?? Promise.resolve()),
  ).toMatchObject({
    code: "RAFT_NOT_LEADER",
    leader: { id: leader.id },
  });
  expect(leader.status().lastIndex).toBe(before);
  await cluster.stop();
});

test("rule 84: a new disk can replace the only voter of the same name, while both members run", async () => {
  const cluster = await Cluster.start({ size: 1 });
  const old = await cluster.leader();
  const { node } = await cluster.boot("n1", new MemoryDisk(), {
    members: undefined,
    join: ["n1:1"],
    address: "n1:2",
    transport: cluster.network.transport("n1:2"),
  });

  const request = { add: [{ id: "n1", address: "n1:2" }], remove: ["n1"] };
  const { members } = await cluster.clock.settle(old.changeMembers(request));
  expect(members).toMatchObject([{ id: "n1", address: "n1:2" }]);
  await cluster.clock.until(() => node.status().role === "leader" && old.failure !== undefined);
  expect(old.failure).toMatchObject({ code: "RAFT_REMOVED" });
  await cluster.stop();
});

test("a change is refused if a new member does not answer, or if too few voters would remain", async () => {
  const cluster = await Cluster.start();
  const leader = await cluster.leader();
  await cluster.clock.advance(ELECTION_TIMEOUT_MS);
  const all = { remove: ["n1", "n2", "n3"] };
  expect(await refusal(cluster, all)).toMatchObject({
    code: "RAFT_CHANGE_UNSAFE",
    message: "no voter would be left: keep or add at least one",
  });
  expect(await refusal(cluster, { add: membersNamed("n4") })).toMatchObject({
    code: "RAFT_CHANGE_UNSAFE",
    message: expect.stringContaining("n4 does not answer at n4:1: start it first") as string,
  });

  // A new member must not get the name of an old one.
  for (const id of cluster.ids) {
    expect(await refusal(cluster, { add: [{ id, address: "n4:1" }] })).toMatchObject({
      code: "RAFT_CHANGE_UNSAFE",
      message: expect.stringContaining(
        `${id} does not answer at n4:1, but is already a member at ${id}:1: choose another name`,
      ) as string,
    });
  }

  const [down, other] = cluster.followersOf(leader).map(({ id }) => id);
  cluster.crash(down ?? "");
  await cluster.clock.advance(ELECTION_TIMEOUT_MS);
  expect(await refusal(cluster, { remove: [other ?? ""] })).toMatchObject({
    code: "RAFT_CHANGE_UNSAFE",
    message: expect.stringContaining(`only 1 of the 2 voters after this change`) as string,
  });
  expect(await change(cluster, { remove: [down ?? ""] })).toHaveLength(2);
  await cluster.stop();
});

test("a member of another name or another cluster, or with old data, is not added", async () => {
  const cluster = await Cluster.start();
  await cluster.leader();
  await cluster.boot("n4", undefined, { members: membersNamed("n4") });
  await cluster.clock.advance(LONG_MS);
  expect(await failureOf(cluster.node("n4").changeMembers({ remove: ["n1"] }))).toMatchObject({
    code: "RAFT_INVALID_OPTION",
  });
  const leader = cluster.running.find(
    ({ id, node }) => id !== "n4" && node.status().role === "leader",
  );
  const refused = async (request: MemberChange): Promise<RaftError> =>
    cluster.clock.settle(failureOf(leader?.node.changeMembers(request) ?? Promise.resolve()));

  expect(await refused({ add: membersNamed("n4") })).toMatchObject({
    code: "RAFT_WRONG_CLUSTER",
    message:
      "n4 at n4:1 belongs to another cluster: to add it to this one, start it with an empty storage",
  });
  expect(await refused({ add: [{ id: "n5", address: "n4:1" }] })).toMatchObject({
    code: "RAFT_WRONG_NODE",
    message: "the member at n4:1 is n4, not n5: correct the name or the address",
  });
  await cluster.stop();
});

test("members that were started with the complete list wait for the cluster of n1, which then adds them", async () => {
  const cluster = await startAlone();
  await cluster.clock.settle(cluster.node("n1").propose(bytes("old")));
  await cluster.boot("n2", undefined, { members: membersNamed("n1", "n2", "n3", "n4") });
  await cluster.boot("n3");
  await cluster.clock.advance(LONG_MS);

  expect(await change(cluster, { add: membersNamed("n2", "n3") })).toEqual(["n1", "n2", "n3"]);
  await cluster.agreement();
  expect(cluster.server("n3").machine.commands).toHaveLength(1);
  await cluster.stop();
});

test("a learner receives the log without a vote, and can become a voter", async () => {
  const cluster = await startAlone(["n2"]);
  const leader = await cluster.leader();
  await cluster.clock.advance(1);
  const events: string[] = [];
  leader.on("members", (members) => {
    events.push(members.map(({ id, learner }) => `${id}${learner ? " learns" : ""}`).join());
  });
  await change(cluster, { add: [{ id: "n2", address: "n2:1", learner: true }] });
  await cluster.clock.settle(cluster.node("n2").ready());
  expect(leader.status().members).toMatchObject([
    { id: "n2", learner: true, entriesBehind: 0 },
    { id: "n1", learner: false },
  ]);

  await change(cluster, { add: membersNamed("n2") });
  await cluster.clock.settle(leader.transferLeadership());
  expect((await cluster.leader()).id).toBe("n2");
  expect(events).toEqual(["n2 learns,n1", "n2,n1"]);
  await cluster.stop();
});

test("members are restarted one after the other without a failed write or an election timeout", async () => {
  const cluster = await Cluster.start({ policy: () => [1] });
  await cluster.leader();
  const writer = new Writer(cluster);
  await cluster.clock.advance(ELECTION_TIMEOUT_MS);
  for (const id of [...cluster.ids, ...cluster.ids]) {
    await cluster.shutDown(id);
    const { node } = await cluster.boot(id);
    await cluster.clock.settle(node.ready());
    expect(node.status().lastApplied).toBeGreaterThan(0);
  }
  expect(await writer.finish()).toEqual(writer.written);
  expect(writer.longestPauseMs).toBeLessThan(ELECTION_TIMEOUT_MS / 2);
  await cluster.stop();
});

test("ready ends only when the member has caught up, on abort and on stop", async () => {
  const cluster = await startAlone(["n2"]);
  const { node } = cluster.server("n2");
  const ready = watch(node.ready());
  const signal = AbortSignal.abort();
  expect(await failureOf(node.ready({ signal }))).toMatchObject({ code: "RAFT_ABORTED" });
  await cluster.clock.advance(LONG_MS);
  expect(ready.state).toBe("pending");

  await change(cluster, { add: membersNamed("n2") });
  await cluster.clock.until(() => ready.state === "done");
  cluster.crash("n1");
  await cluster.clock.advance(LONG_MS);
  const never = failureOf(node.ready());
  await cluster.shutDown("n2");
  expect(await never).toMatchObject({ code: "RAFT_STOPPED" });
});

test("rules 91 and 93: all members get new addresses while they are stopped", async () => {
  const cluster = await Cluster.start();
  await cluster.clock.settle((await cluster.leader()).propose(bytes("x")));
  await cluster.agreement();
  await cluster.stop();

  const members = cluster.ids.map((id) => ({ id, address: `${id}:2` }));
  for (const { id, address } of members) {
    const transport = cluster.network.transport(address);
    await cluster.boot(id, undefined, { members, transport });
  }
  const leader = await cluster.leader();
  await cluster.clock.settle(leader.propose(bytes("y")));
  expect(await cluster.agreement()).toHaveLength(2);
  expect(leader.status().members.map(({ address }) => address)).toEqual(["n1:2", "n2:2", "n3:2"]);
  await cluster.stop();
});

test("rule 94: a member says when another one has a new address, also if that one joined the cluster", async () => {
  const cluster = await startAlone(["n2"]);
  await change(cluster, { add: membersNamed("n2") });
  const leader = await cluster.leader();
  await cluster.clock.settle(cluster.node("n2").ready());
  const events: string[][] = [];
  leader.on("members", (members) => events.push(members.map(({ address }) => address)));

  await cluster.shutDown("n2");
  const transport = cluster.network.transport("n2:2");
  const { node } = await cluster.boot("n2", undefined, {
    ...joining("n2"),
    address: "n2:2",
    transport,
  });
  await cluster.clock.settle(node.ready());

  expect(events).toEqual([["n1:1", "n2:2"]]);
  expect(node.status().members.map(({ address }) => address)).toEqual(["n1:1", "n2:2"]);
  await cluster.stop();
});

test("rule 94: new members find a member that moved before they joined, also if all that knew it are down", async () => {
  const cluster = await Cluster.startWithout("n2");
  const members = [...membersNamed("n1", "n3"), { id: "n2", address: "n2:2" }];
  const transport = cluster.network.transport("n2:2");
  const { node } = await cluster.boot("n2", undefined, { members, transport });
  await cluster.clock.settle(node.ready());
  await cluster.shutDown("n2");

  await join(cluster, "n4", "n5");
  await change(cluster, { add: membersNamed("n4", "n5") });
  await cluster.clock.until(() => namesIn(cluster.node("n5")).length === 5);
  await cluster.shutDown("n1");
  await cluster.shutDown("n3");
  await cluster.boot("n2", undefined, { members, transport: cluster.network.transport("n2:2") });

  expect(["n4", "n5"]).toContain((await cluster.leader()).id);
  await cluster.stop();
});

test("rule 93: a leader that has not heard of a member's move keeps the new address that the log has", async () => {
  const cluster = await Cluster.start();
  await cluster.agreement();
  const leadBy = async (id: string): Promise<JournalNode> => {
    const leader = await cluster.leader();
    if (leader.id !== id) await cluster.clock.settle(leader.transferLeadership(id));
    return cluster.node(id);
  };
  await leadBy("n2");
  // n1 never hears from n3 again, which moves.
  await cluster.shutDown("n3");
  cluster.network.cut("n1", "n3");
  cluster.network.cut("n3", "n1");
  const members = [...membersNamed("n1", "n2"), { id: "n3", address: "n3:2" }];
  const transport = cluster.network.transport("n3:2");
  await cluster.boot("n3", undefined, { members, transport });
  await cluster.clock.settle(cluster.node("n3").ready());
  await join(cluster, "n4", "n5");
  await change(cluster, { add: [{ id: "n4", address: "n4:1", learner: true }] });

  const leader = await leadBy("n1");
  await cluster.clock.settle(leader.ready());
  await change(cluster, { add: [{ id: "n5", address: "n5:1", learner: true }] });
  await cluster.clock.settle(cluster.node("n5").ready());
  for (const node of [cluster.node("n5"), leader])
    expect(node.status().members.find(({ id }) => id === "n3")?.address).toBe("n3:2");
  await cluster.stop();
});

test("rule 93: a request with the old address of a silent member does not bring that address back", async () => {
  const cluster = await Cluster.start();
  await join(cluster, "n4");
  await change(cluster, { add: membersNamed("n4") });
  await cluster.shutDown("n4");
  const transport = cluster.network.transport("n4:2");
  await cluster.boot("n4", undefined, { ...joining("n4"), address: "n4:2", transport });
  await cluster.clock.settle(cluster.node("n4").ready());
  await cluster.shutDown("n4");

  await join(cluster, "n5");
  const learners = membersNamed("n4", "n5").map((member) => ({ ...member, learner: true }));
  await change(cluster, { add: learners });
  const { node } = cluster.server("n5");
  await cluster.clock.settle(node.ready());
  expect(node.status().members.find(({ id }) => id === "n4")?.address).toBe("n4:2");
  await cluster.stop();
});

test("rule 87: a member that received nothing during its removal stops as soon as the others hear from it", async () => {
  const wire = new Wire();
  const cluster = await Cluster.start({ policy: wire.policy });
  const leader = await cluster.leader();
  const id = cluster.followersOf(leader)[0]?.id ?? "";
  wire.fate = (_, from, to) => (from === id || to === id ? [] : [0]);
  await change(cluster, { remove: [id] });
  await cluster.clock.advance(LONG_MS);
  expect(cluster.node(id).failure).toBeUndefined();

  wire.fate = () => [0];
  await removed(cluster, id);
  await cluster.stop();
});

/** Makes n2 miss the addition of n3, and loses the only other voter. */
async function missAddition(): Promise<Cluster> {
  const cluster = await startAlone(["n2", "n3", "n4"]);
  await change(cluster, { add: membersNamed("n2", "n4") });
  await cluster.clock.settle(cluster.node("n2").ready());
  await cluster.shutDown("n2");
  await change(cluster, { add: membersNamed("n3"), remove: ["n4"] });
  await removed(cluster, "n4");
  await cluster.agreement();
  cluster.crash("n1");
  return cluster;
}

const MOVED = { id: "n2", address: "n2:2" };

test.each<[string, JournalOptions]>([
  ["members", { members: [MOVED, ...membersNamed("n1", "n3")] }],
  [
    "members, under the name of the lost voter",
    { members: [MOVED, { id: "n1", address: "n3:1" }] },
  ],
  ["join", { members: undefined, join: ["n1:1", "n3:1"], address: MOVED.address }],
])(
  "rule 91: a member that moves and misses the addition of another one finds it through the option %s",
  async (_, options) => {
    const cluster = await missAddition();

    const transport = cluster.network.transport(MOVED.address);
    await cluster.boot("n2", undefined, { ...options, transport });

    await cluster.clock.settle((await cluster.leader()).propose(bytes("x")));
    expect(await cluster.agreement()).toHaveLength(1);
    await cluster.stop();
  },
);

test("rule 91: a new member finds one that has moved and missed its addition, if the option join has the new address", async () => {
  const cluster = await missAddition();
  const transport = cluster.network.transport(MOVED.address);
  await cluster.boot("n2", undefined, { members: [MOVED], transport });

  await cluster.shutDown("n3");
  await cluster.boot("n3", undefined, { ...joining("n3"), join: [MOVED.address] });

  expect((await cluster.leader()).id).toBe("n3");
  await cluster.stop();
});

test("rule 91: two members elect a leader after they have swapped their addresses", async () => {
  const cluster = await Cluster.startWithout("n3");
  await cluster.stop();

  const members = [
    { id: "n1", address: "n2:1" },
    { id: "n2", address: "n1:1" },
  ];
  for (const { id, address } of members)
    await cluster.boot(id, undefined, { members, transport: cluster.network.transport(address) });

  await cluster.clock.settle((await cluster.leader()).propose(bytes("x")));
  expect(await cluster.agreement()).toHaveLength(1);
  await cluster.stop();
});

test("a member without a leader does not connect to another cluster at an old address in its options", async () => {
  const cluster = await Cluster.startWithout("n3");
  await cluster.stop();
  await cluster.boot("n4", undefined, { members: membersNamed("n4") });
  await cluster.leader();

  await cluster.boot("n1", undefined, { members: membersNamed("n1", "n2", "n3", "n4") });
  await cluster.clock.advance(LONG_MS);

  expect(cluster.server("n1").transport.dials(cluster.server("n4").transport)).toBe(false);
  await cluster.stop();
});
