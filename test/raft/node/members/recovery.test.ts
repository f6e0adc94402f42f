/** Creates new clusters from storages that are left, and refuses to do so if a majority still exists. */

import { describe, expect, test } from "vitest";
import type { Configuration, EntryId, LogIndex, Term } from "../../../../src/core/types.ts";
import { emptySnapshot } from "../../../../src/core/log.ts";
import { NodeCall } from "../../../../src/raft/node/call.ts";
import { bootstrapFrom } from "../../../../src/raft/cluster/first-snapshot.ts";
import { backupOfStorage, mostRecent, type Survivor } from "../../../../src/raft/node/survivors.ts";
import { MemoryDisk, memoryStorage } from "../../../../src/raft/storage/memory.ts";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import type { SessionCommand, SessionResult } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { Cluster } from "../../../support/cluster.ts";
import { DurableJournal, type StateDisk } from "../../../support/durable-journal.ts";
import { Journal } from "../../../support/journal.ts";
import { seededRandom } from "../../../support/random.ts";
import { membersNamed } from "../support/members.ts";
import { watch, Wire } from "../support/outcome.ts";

const DISTANCE = 2 ** 32;
const WALL_TIME = Date.UTC(2030, 0);

function configurationOf(names: readonly string[], changes: Partial<Configuration> = {}) {
  const voters = names.map((name) => ({ id: `${name}/1`, address: `${name}:1` }));
  return { clusterUid: "uid", voters, votersOutgoing: [], learners: [], ...changes };
}

/** Returns a member whose log ends at `index` with an entry of `term`. */
function survivor(
  name: string,
  [term, index]: readonly [Term, LogIndex],
  configuration: Configuration = configurationOf(["n1", "n2", "n3"]),
): Survivor {
  return {
    id: `${name}/1`,
    state: {
      hardState: { currentTerm: term, votedFor: undefined, commitIndex: 1, promiseMs: 0 },
      snapshot: emptySnapshot,
      compacted: { term: 0, index: 0 },
      lastIndex: index,
      lastTime: 0,
      runs: [{ term, firstIndex: 1 }],
      configurations: [emptySnapshot.configuration, { index: 1, configuration }],
    },
  };
}

describe("the member that a new cluster begins with", () => {
  const five = configurationOf(["n1", "n2", "n3", "n4", "n5"]);

  test("rule 96: the survivor with the highest last term is kept, whatever the length of its log", () => {
    const survivors = [survivor("n1", [2, 90], five), survivor("n2", [3, 10], five)];
    expect(mostRecent(survivors, ["n3", "n4", "n5"]).id).toBe("n2/1");
  });

  test("rule 96: the survivor with the longest log is kept if the last terms are equal", () => {
    const survivors = [survivor("n1", [2, 10], five), survivor("n2", [2, 11], five)];
    expect(mostRecent(survivors, ["n3", "n4", "n5"]).id).toBe("n2/1");
  });

  test("rule 96: a later last term does not count if another survivor knows that this entry has lost (figure 8)", () => {
    const { id, state } = survivor("n1", [2, 10], five);
    const hardState = { currentTerm: 4, votedFor: undefined, commitIndex: 10, promiseMs: 0 };
    const survivors = [survivor("n2", [3, 10], five), { id, state: { ...state, hardState } }];
    expect(mostRecent(survivors, ["n3", "n4", "n5"]).id).toBe("n1/1");
  });

  test("a cluster can be recovered if only a learner has the configuration in which a majority is left", () => {
    const { voters: learners } = configurationOf(["n4"]);
    const { voters: votersOutgoing } = configurationOf(["n1", "n2", "n3"]);
    const joint = configurationOf(["n1"], { votersOutgoing, learners });
    const last = configurationOf(["n1"], { learners });
    const { id, state } = survivor("n4", [2, 6], joint);
    const configurations = [...state.configurations, { index: 6, configuration: last }];
    const survivors = [survivor("n1", [2, 5], joint), { id, state: { ...state, configurations } }];
    expect(mostRecent(survivors, ["n2", "n3"]).id).toBe("n4/1");
  });

  test("a joint configuration without a majority of its old voters can be recovered", () => {
    const { voters: votersOutgoing } = configurationOf(["n2", "n3", "n4"]);
    const joint = configurationOf(["n1"], { votersOutgoing });
    expect(mostRecent([survivor("n1", [2, 5], joint)], ["n2", "n3", "n4"]).id).toBe("n1/1");
  });
});

describe("a recovery is refused", () => {
  const { voters: votersOutgoing } = configurationOf(["n1", "n2", "n3"]);
  const joining = configurationOf(["n1", "n2", "n3", "n4"], { votersOutgoing });
  const { id, state } = survivor("n4", [2, 4]);
  const learner = { id, state: { ...state, runs: [...state.runs, { term: 3, firstIndex: 4 }] } };

  test.each<[string, readonly Survivor[], readonly string[], string]>([
    [
      "if a majority still exists",
      [survivor("n1", [2, 5]), survivor("n2", [2, 9])],
      ["n3"],
      "a majority still exists",
    ],
    [
      "if a majority needs a new member whose later entries are not committed",
      [survivor("n1", [2, 5], joining), survivor("n2", [2, 4]), learner],
      ["n3"],
      "a majority still exists",
    ],
    [
      "if the cluster has only one member, which is given",
      [survivor("n1", [2, 5], configurationOf(["n1"]))],
      ["n2"],
      "a majority still exists",
    ],
    [
      "if a member is neither given nor declared lost",
      [survivor("n1", [2, 5])],
      ["n2"],
      "n3: neither given nor declared lost",
    ],
    [
      "if a learner is neither given nor declared lost",
      [
        survivor(
          "n1",
          [2, 5],
          configurationOf(["n1", "n2", "n3"], { learners: [{ id: "n4/1", address: "n4:1" }] }),
        ),
      ],
      ["n2", "n3"],
      "n4: neither given nor declared lost",
    ],
    [
      "if a member is given and declared lost",
      [survivor("n1", [2, 5])],
      ["n1", "n2", "n3"],
      "n1: declared lost, but its data is given",
    ],
    [
      "if a lost member is unknown",
      [survivor("n1", [2, 5])],
      ["n2", "n3", "n9"],
      "n9: not a member of the cluster, which has n1, n2, n3",
    ],
    [
      "if the data of another cluster is given",
      [
        survivor("n1", [2, 5]),
        survivor("n2", [2, 4], configurationOf(["n1", "n2", "n3"], { clusterUid: "other" })),
      ],
      ["n3"],
      "n2 and n1 belong to different clusters",
    ],
    [
      "if a member has never belonged to a cluster",
      [survivor("n1", [2, 5]), survivor("n2", [0, 0], emptySnapshot.configuration.configuration)],
      ["n3"],
      "n2 has never belonged to a cluster",
    ],
  ])("%s", (_, survivors, lost, message) => {
    expect(() => mostRecent(survivors, lost)).toThrow(
      expect.objectContaining({
        code: "RAFT_CHANGE_UNSAFE",
        message: expect.stringContaining(message) as string,
      }),
    );
  });
});

/** Creates a new cluster from the disk of one member of a cluster that has stopped. */
async function recoveredFrom(old: Cluster, name: string, seed = 9): Promise<MemoryDisk> {
  const storage = memoryStorage(old.server(name).disk);
  const { state } = await storage.open({
    clusterName: "quorate",
    name,
    stateMachine: "unnamed",
    newStorageId: "",
  });
  const captured = await backupOfStorage(storage, state, "unnamed");
  const disk = new MemoryDisk();
  const firstMember = { clusterName: "quorate", name, address: `${name}:1` };
  const options = { wallTime: WALL_TIME, random: seededRandom(seed) };
  await bootstrapFrom(memoryStorage(disk), firstMember, captured, options);
  await storage.close();
  return disk;
}

/** Stops a cluster after some commands, and creates a new one from the disk of n3. */
async function recovered(everyEntries: number) {
  const old = await Cluster.start({ node: { snapshot: { everyEntries, keepEntries: 1 } } });
  const leader = await old.leader();
  for (const command of "abcdefghijkl")
    await old.clock.settle(leader.propose(Buffer.from(command)));
  const commands = await old.agreement();
  const { lastIndex, currentTerm } = leader.status();
  await old.stop();
  return { old, disk: await recoveredFrom(old, "n3"), commands, lastIndex, currentTerm };
}

/** Creates a cluster, and returns the state of its storage. */
async function bootstrapped(last: EntryId, wallTime: number, seed = 1): Promise<EntryId> {
  const disk = new MemoryDisk();
  const firstMember = { clusterName: "quorate", name: "n1", address: "n1:1" };
  const captured = {
    ...last,
    stateMachine: "unnamed",
    clusterUid: "u",
    time: 0,
    chunks: new Journal().snapshot(),
  };
  await bootstrapFrom(memoryStorage(disk), firstMember, captured, {
    wallTime,
    random: seededRandom(seed),
  });
  const storage = memoryStorage(disk);
  const { state } = await storage.open({
    clusterName: "quorate",
    name: "n1",
    stateMachine: "unnamed",
    newStorageId: "",
  });
  await storage.close();
  return { index: state.lastIndex, term: state.hardState.currentTerm };
}

/** Returns the last entry of this cluster after it was in use. */
function afterUse({ index, term }: EntryId): EntryId {
  return { index: index + 1_000_000, term: term + 5 };
}

describe("a new cluster", () => {
  test.each([5, 1000])(
    "a new cluster has all commands of the old one, with snapshots every %i entries",
    async (everyEntries) => {
      const { disk, commands, lastIndex, currentTerm } = await recovered(everyEntries);
      const cluster = Cluster.prepare({ size: 3 });
      const { node, machine } = await cluster.boot("n3", disk);
      await cluster.leader();
      const { index } = await cluster.clock.settle(node.propose(Buffer.from("new")));

      expect(machine.commands).toEqual([...commands, `${index}:new`]);
      expect(index).toBeGreaterThan(lastIndex + DISTANCE);
      expect(node.status().currentTerm).toBeGreaterThan(currentTerm + DISTANCE);
      expect(node.status().members).toMatchObject([{ id: "n3", address: "n3:1" }]);
      await cluster.stop();
    },
  );

  test.each([5, 1000])(
    "rule 145: a new cluster is rescued while its first snapshot still has a log, with snapshots every %i entries",
    async (everyEntries) => {
      const { disk, commands } = await recovered(everyEntries);
      const cluster = Cluster.prepare();
      await cluster.boot("n3", disk);
      const { index } = await cluster.clock.settle(
        (await cluster.leader()).propose(Buffer.from("new")),
      );
      await cluster.shutDown("n3");

      const { machine, node } = await cluster.boot("n3", await recoveredFrom(cluster, "n3", 10));
      await cluster.clock.settle(node.ready());

      expect(machine.commands).toEqual([...commands, `${index}:new`]);
      await cluster.stop();
    },
  );

  test("rule 145: a durable member that crashes before it has flushed the log of a backup applies that log once", async () => {
    const { disk, commands } = await recovered(10);
    const state: StateDisk = { saved: undefined };
    let hasHung = false;
    const onFlush = (_: string, index: number): Promise<void> | undefined => {
      if (index < DISTANCE || hasHung) return undefined;
      hasHung = true;
      return new Promise(() => undefined);
    };
    const cluster = Cluster.prepare({ machine: () => new DurableJournal(state, { onFlush }) });
    await cluster.boot("n3", disk);
    await cluster.clock.until(() => hasHung);
    expect(state.saved?.commands.length).toBeLessThan(commands.length);
    cluster.crash("n3");

    const { node } = await cluster.boot("n3");
    await cluster.clock.settle(node.ready());

    expect(state.saved?.commands).toEqual(commands);
    await cluster.stop();
  });

  test("a new cluster refuses an old member that returns, and neither of them stops", async () => {
    const { old, disk } = await recovered(1000);
    await old.boot("n3", disk);
    await old.clock.until(() => old.node("n3").status().role === "leader");
    await old.boot("n1");
    await old.clock.advance(5000);

    expect(old.node("n1").status()).toMatchObject({ role: expect.not.stringMatching("leader") });
    expect(old.node("n1").failure).toBeUndefined();
    expect(old.node("n3").status()).toMatchObject({ role: "leader", members: [{ id: "n3" }] });
    expect(old.log.join("\n")).toContain("RAFT_WRONG_CLUSTER");
    await old.stop();
  });

  test("rule 95: new clusters from two survivors and an old member that returns do not join each other", async () => {
    const old = await Cluster.start({ size: 5 });
    await old.leader();
    await old.agreement();
    await old.stop();
    const disks = [await recoveredFrom(old, "n4", 1), await recoveredFrom(old, "n5", 2)];

    await old.boot("n4", disks[0]);
    await old.boot("n5", disks[1]);
    await old.boot("n1");
    await old.clock.advance(5000);
    const state = old.running.map(({ node }) => {
      const { id, role, members } = node.status();
      return { id, isLeader: role === "leader", members: members.length };
    });
    expect(state).toEqual([
      { id: "n1", isLeader: false, members: 5 },
      { id: "n4", isLeader: true, members: 1 },
      { id: "n5", isLeader: true, members: 1 },
    ]);
    await old.stop();
  });

  test("redpanda#15153: new members do not elect each other while the only member of a recovered cluster is slow", async () => {
    const { disk, commands } = await recovered(1000);
    const wire = new Wire();
    const cluster = Cluster.prepare({ policy: wire.policy });
    const { node } = await cluster.boot("n3", disk);
    await cluster.leader();
    wire.fate = (_, from) => [from === "n3" ? 3000 : 0];
    const add = membersNamed("n1", "n2");
    const roles: string[] = [];
    for (const { id } of add) {
      const { node: added } = await cluster.boot(id);
      added.on("role", ({ role }) => roles.push(role));
    }
    const changed = watch(node.changeMembers({ add }));
    await cluster.clock.advance(20_000);
    expect(new Set(roles)).toEqual(new Set(["follower"]));
    expect(node.status().role).toBe("leader");

    wire.fate = () => [0];
    await cluster.clock.until(() => changed.state !== "pending");
    expect(changed.state).toBe("done");
    expect(await cluster.agreement()).toEqual(commands);
    await cluster.stop();
  });

  test("a member with old data is refused by a cluster that was bootstrapped again with blank disks", async () => {
    const { old } = await recovered(1000);
    const members = ["n1", "n2"].map((id) => ({ id, address: `${id}:1` }));
    for (const { id } of members) await old.boot(id, new MemoryDisk(), { members });
    const leader = await old.leader();
    await old.clock.settle(leader.propose(Buffer.from("new")));
    await old.boot("n3");
    await old.clock.advance(5000);

    for (const id of ["n1", "n2"]) {
      expect(old.server(id).machine.commands).toEqual([expect.stringMatching(/:new$/)]);
      expect(old.node(id).status().members).toHaveLength(2);
    }
    expect(old.node("n3").status().role).not.toBe("leader");
    await old.stop();
  });

  describe("rule 95: no log index and no term is used again", () => {
    const MINUTE = 60_000;
    const OLD = { index: 10, term: 3 };

    test("if the same data is recovered or restored again, also after other new clusters", async () => {
      const first = afterUse(await bootstrapped(OLD, WALL_TIME));
      const second = afterUse(await bootstrapped(first, WALL_TIME + MINUTE));
      const third = await bootstrapped(OLD, WALL_TIME + 2 * MINUTE);
      expect(first.index).toBeGreaterThan(OLD.index + DISTANCE);
      expect(second.index).toBeGreaterThan(first.index);
      expect(third.index).toBeGreaterThan(second.index);
      expect(third.term).toBeGreaterThan(second.term);
    });

    test("if the clock is behind", async () => {
      const last = afterUse(await bootstrapped(OLD, WALL_TIME));
      const first = await bootstrapped(last, WALL_TIME - MINUTE, 1);
      const second = await bootstrapped(last, WALL_TIME - MINUTE, 2);
      expect(Math.min(first.index, second.index)).toBeGreaterThanOrEqual(last.index + DISTANCE);
      expect(Math.abs(second.index - first.index)).toBeGreaterThan(1_000_000);
    });
  });

  test("rule 95: a client whose session is lost gets an error, and a client whose session is left can retry", async () => {
    // The lost members had opened the session 9 for a client. The state that is left ends at index 5.
    const { stateMachine } = kvStore();
    const payload = encodeCommand({ type: "increment", key: "count", by: 1 });
    const left = { sessionKey: 1n, sessionId: 3, sequence: 1, lowestOutstanding: 1 };
    const lost = { ...left, sessionKey: 2n, sessionId: 9 };
    const commands = [
      { index: 3, session: { type: "open", sessionKey: 1n } },
      { index: 5, session: { type: "command", ...left, payload } },
    ] as const;
    await stateMachine.apply(
      commands.map(({ index, session }) => ({
        index,
        term: 1,
        time: 0,
        payload: encodeSessionCommand(session),
      })),
    );
    const disk = new MemoryDisk();
    const firstMember = { clusterName: "quorate", name: "n1", address: "n1:1" };
    const captured = {
      stateMachine: "quorate/kv",
      clusterUid: "u",
      index: 5,
      term: 1,
      time: 0,
      chunks: stateMachine.snapshot(),
    };
    await bootstrapFrom(memoryStorage(disk), firstMember, captured, {
      wallTime: WALL_TIME,
      random: seededRandom(1),
    });

    const cluster = Cluster.prepare({ size: 1, node: (_, clock) => kvStore({ clock }) });
    const [{ clock }, { node }] = [cluster, await cluster.boot("n1", disk)];
    await cluster.leader();
    const propose = async (session: SessionCommand): Promise<SessionResult<unknown>> => {
      const call = new NodeCall<unknown>(undefined, () => false);
      node.submitEncoded(encodeSessionCommand(session), call, 0);
      return (await clock.settle(call.promise)).value as SessionResult<unknown>;
    };
    // Other clients open many sessions. None of them gets the id of the lost one.
    for (let key = 10n; key < 20n; key += 1n) {
      const result = await propose({ type: "open", sessionKey: key });
      expect(result).toMatchObject({ type: "opened" });
      if (result.type === "opened") expect(result.sessionId).toBeGreaterThan(DISTANCE);
    }
    expect(await propose({ type: "command", ...lost, payload })).toEqual({
      type: "refused",
      reason: "session-expired",
    });
    expect(await propose({ type: "command", ...left, payload })).toMatchObject({
      type: "applied",
      index: 5,
    });
    await clock.settle(node.stop());
  });
});
