/** Membership changes (section 6; thesis, chapter 4). */

import { describe, expect, test } from "vitest";
import { lastEntryId } from "../../../src/core/log.ts";
import { isRemoved } from "../../../src/core/membership.ts";
import type { ChangeAnswer } from "../../../src/core/ready.ts";
import { cancel, change, changeOf, activeOn, steps, type Letters } from "../support/change.ts";
import { Network } from "../support/network.ts";
import { from } from "../support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, Server } from "../support/server.ts";
import { leader, leaderInAgreement } from "../support/story.ts";
import { configuration, configurationEntry } from "../support/world.ts";

/** Returns a cluster that `a` leads. The members in `blank` have empty logs. */
function cluster(voters: string, blank = "", learners = ""): Network {
  return new Network({ voters, blank, learners }).elect("a");
}

function stateOfChange(server: Server): string | undefined {
  return server.raft.status().configuration.change?.state;
}

/** Returns a leader of a, b and c that is adding d. All but d have the entry that admits d. */
function adding(): Server {
  const a = leaderInAgreement();
  change(a, { add: "d" });
  for (const id of ["b", "c"]) a.receive(from(id, 1).agrees(2));
  return a;
}

/** Lets `ms` pass while b and c answer each heartbeat. */
function pass(a: Server, ms: number): void {
  for (let passed = 0; passed < ms; passed += HEARTBEAT_MS) {
    a.advance(HEARTBEAT_MS);
    for (const id of ["b", "c"])
      a.receive(from(id, 1).heartbeatResponse(a.state.leadership?.round));
  }
}

function isRemovedNow({ state, id }: Server): boolean {
  return isRemoved(state.configurations, state.commitIndex, id);
}

/** Returns the leader of a, b and c in a configuration without itself, which is entry 4 and not committed. */
function removedLeader(): Server {
  const a = leaderInAgreement();
  change(a, { remove: "a" });
  for (const index of [2, 3]) {
    for (const id of ["b", "c"]) a.receive(from(id, 1).agrees(index));
  }
  expect(activeOn(a)).toBe("bc");
  return a;
}

describe("the steps of a change", () => {
  test.each<readonly [string, string, string, Letters, readonly string[]]>([
    ["growing from one to three", "a", "bc", { add: "bc" }, ["a", "a", "abc|a", "abc"]],
    ["shrinking from three to one", "abc", "", { remove: "bc" }, ["abc", "abc", "a|abc", "a"]],
    ["replacing a member", "abc", "d", { add: "d", remove: "c" }, ["abc", "abc", "abd|abc", "abd"]],
    ["adding a learner", "abc", "x", { learners: "x" }, ["abc", "abc", "abc+x"]],
    ["making a voter a learner", "abc", "", { learners: "c" }, ["abc", "abc", "ab|abc", "ab+c"]],
  ])("rule 84: %s needs at most one joint configuration", (_, voters, blank, letters, expected) => {
    const network = cluster(voters, blank);
    expect(change(network.server("a"), letters)).toBe("accepted");
    network.settle().beat("a").beat("a");
    expect(steps(network.server("a"))).toEqual(expected);
    expect(stateOfChange(network.server("a"))).toBe("done");
    expect(network.server("a").state.commitIndex).toBe(network.server("a").lastIndex);
  });

  test("a learner becomes a voter", () => {
    const network = cluster("a", "", "x");
    change(network.server("a"), { add: "x" });
    network.settle();
    expect(steps(network.server("x"))).toEqual(["a+x", "a+x", "ax|a+x", "ax"]);
  });

  test("new members have the commands from before the change", () => {
    const network = cluster("a", "bc");
    network.server("a").propose("x", "y");
    change(network.server("a"), { add: "bc" });
    network.settle().beat("a").beat("a");
    for (const { applied } of network.all())
      expect(applied.map(({ command }) => command)).toEqual(expect.arrayContaining(["x", "y"]));
  });

  test("a new member catches up with a snapshot if the log is compacted", () => {
    const network = cluster("a", "b");
    network.server("a").propose("x").snapshot();
    change(network.server("a"), { add: "b" });
    network.settle().beat("a").beat("a");
    expect(activeOn(network.server("b"))).toBe("ab");
    expect(network.server("b").applied[1]).toMatchObject({ command: "x" });
  });
});

describe("answers", () => {
  test.each<readonly [ChangeAnswer, string, Letters]>([
    ["no voters", "that removes all voters", { remove: "abc" }],
    ["no voters", "that makes all voters learners", { learners: "abc" }],
    ["contradiction", "that removes an unknown member", { remove: "z" }],
    ["contradiction", "that adds and removes the same member", { add: "c", remove: "c" }],
    ["contradiction", "that adds a member as voter and learner", { add: "d", learners: "d" }],
  ])("a leader answers `%s` to a change %s", (answer, _, letters) => {
    const a = leaderInAgreement();
    expect(change(a, letters)).toBe(answer);
    expect(a.lastIndex).toBe(1);
  });

  test("a follower refuses changes and cancellations", () => {
    expect(change(new Server(), { add: "d" })).toBe("not leader");
    expect(cancel(new Server())).toBe("not leader");
  });

  test("a leader refuses changes and cancellations during a transfer", () => {
    const a = leaderInAgreement();
    change(a, { add: "d" });
    a.step({ type: "transfer", target: "b" });
    expect(change(a, { add: "e" })).toBe("transferring");
    expect(cancel(a)).toBe("transferring");
  });

  test("a leader refuses a change while another one is in progress", () => {
    const a = leaderInAgreement();
    change(a, { add: "d" });
    expect(change(a, { add: "e" })).toBe("pending");
    cancel(a);
    // The cancellation is not committed yet.
    expect(change(a, { add: "e" })).toBe("pending");
    a.receive(from("b", 1).agrees(a.lastIndex));
    expect(change(a, { add: "e" })).toBe("accepted");
  });

  test("a leader has nothing to cancel before the first change and after a change is done", () => {
    const network = cluster("ab");
    const a = network.server("a");
    expect(cancel(a)).toBe("no change");
    change(a, { remove: "b" });
    network.settle();
    expect(cancel(a)).toBe("no change");
  });

  test("rule 80: a repeated request is accepted and not carried out again", () => {
    const network = cluster("abc", "de");
    const a = network.server("a");
    change(a, { add: "de", remove: "c" });
    expect(change(a, { add: "ed", remove: "c" })).toBe("accepted");
    network.settle();
    expect(change(a, { add: "de", remove: "c" })).toBe("accepted");
    expect(steps(a)).toEqual(["abc", "abc", "abde|abc", "abde"]);
  });

  test("rule 80: a new leader recognizes a change that the old one has done", () => {
    const network = cluster("abc", "d");
    change(network.server("a"), { add: "d", remove: "c" });
    network.settle().elect("b");
    expect(change(network.server("b"), { add: "d", remove: "c" })).toBe("accepted");
    expect(activeOn(network.server("b"))).toBe("abd");
  });
});

describe("catching up", () => {
  test("rule 42: a new member receives the log, but its acknowledgements do not count", () => {
    const a = leaderInAgreement();
    change(a, { add: "d" });
    expect(a.sentOf("AppendEntries").map(({ to }) => to)).toEqual(["b", "c", "d"]);
    a.receive(from("d", 1).agrees(2));
    expect(a.state.commitIndex).toBe(1);
  });

  test("rule 81: a new member must have the entry that admitted it", () => {
    const a = adding().receive(from("d", 1).agrees(1));
    expect(activeOn(a)).toBe("abc");
    expect(activeOn(a.receive(from("d", 1).agrees(2)))).toBe("abcd|abc");
  });

  test("rule 81: a new member must catch up within one round that is shorter than an election timeout", () => {
    const a = adding();
    for (let round = 0; round < 3; round += 1) {
      a.propose("x");
      pass(a, ELECTION_MS);
      // d has what the last round needed, but the next round has begun.
      a.receive(from("d", 1).agrees(a.lastIndex - 1));
      expect(activeOn(a)).toBe("abc");
    }
    a.receive(from("d", 1).agrees(a.lastIndex));
    expect(activeOn(a)).toBe("abcd|abc");
  });

  test("rule 81: a new member that has all entries must also have responded in the current round", () => {
    const a = leaderInAgreement();
    change(a, { add: "d" });
    a.receive(from("d", 1).agrees(2));
    a.now += ELECTION_MS;
    a.receive(from("b", 1).agrees(2));
    a.receive(from("b", 1).heartbeatResponse()).receive(from("c", 1).heartbeatResponse());
    expect(activeOn(a)).toBe("abc");
    expect(activeOn(a.receive(from("d", 1).heartbeatResponse()))).toBe("abcd|abc");
  });

  test("rule 81: a round of the last change does not count for the next one", () => {
    const a = leaderInAgreement();
    change(a, { remove: "c" });
    for (const index of [2, 3, 4])
      for (const id of ["b", "c"]) a.receive(from(id, 1).agrees(index));
    change(a, { add: "d" });
    a.receive(from("b", 1).agrees(5)).receive(from("d", 1).agrees(4));
    expect(activeOn(a)).toBe("ab");
    expect(activeOn(a.receive(from("d", 1).agrees(5)))).toBe("abd|ab");
  });

  test("rule 82: a learner that does not respond does not delay a change", () => {
    const network = cluster("abc", "dx");
    network.isolate("x");
    change(network.server("a"), { add: "d", learners: "x" });
    network.settle();
    expect(activeOn(network.server("a"))).toBe("abcd+x");
  });

  test("rule 83: there is no joint configuration while a majority of the new voters does not respond", () => {
    const a = leaderInAgreement({ voters: "abcde" });
    change(a, { remove: "de" });
    for (const id of ["d", "e"]) a.receive(from(id, 1).agrees(2));
    expect(a.state.commitIndex).toBe(2);
    expect(activeOn(a)).toBe("abcde");
    expect(a.raft.status().waitsFor).toEqual({ type: "silence", members: ["b", "c"] });
    expect(activeOn(a.receive(from("b", 1).heartbeatResponse()))).toBe("abc|abcde");
  });

  test("rule 83: new members that stop responding do not stop a cluster of one", () => {
    const network = cluster("a", "b");
    change(network.server("a"), { add: "b" });
    network
      .isolate("b")
      .settle()
      .advance(2 * ELECTION_MS);
    const a = network.server("a").restart().timeOut();
    a.propose("x");
    expect(a.applied.at(-1)).toMatchObject({ command: "x" });
    expect(cancel(a)).toBe("accepted");
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });
});

test("the status of a leader shows how far each member is and what a change waits for", () => {
  const a = leaderInAgreement();
  change(a.propose("x"), { add: "d" });
  expect(a.raft.status().waitsFor).toEqual({ type: "commit", index: 3 });
  a.receive(from("b", 1).agrees(3)).advance(5);
  const { waitsFor, peers } = a.raft.status();
  expect(waitsFor).toEqual({ type: "catch-up", members: ["d"] });
  expect(peers).toMatchObject([
    { id: "b", entriesBehind: 0, lastContactMs: 5 },
    { id: "c", entriesBehind: 2, lastContactMs: 5 },
    { id: "d", entriesBehind: 3, lastContactMs: undefined },
  ]);
});

describe("one configuration at a time", () => {
  const pending = {
    ...configuration("abc"),
    change: { ...changeOf({ remove: "c" }), state: "pending" as const },
  };

  test("rule 38: a leader continues a change only after it has committed an entry of its own term", () => {
    const log = [configurationEntry({ term: 1, index: 1 }, pending)];
    const a = leader({ log, commit: 1 });
    a.receive(from("b", 2).agrees(1));
    expect(activeOn(a)).toBe("abc");
    expect(a.raft.status().waitsFor).toEqual({ type: "commit", index: 2 });
    expect(activeOn(a.receive(from("b", 2).agrees(2)))).toBe("ab|abc");
  });

  test("rule 38: a leader appends the last configuration only after the joint one is committed", () => {
    const a = leaderInAgreement();
    change(a, { add: "d", remove: "c" });
    for (const id of ["b", "d"]) a.receive(from(id, 1).agrees(2));
    // The majorities are a and c of the old voters, and a and d of the new ones.
    expect(activeOn(a.receive(from("c", 1).agrees(3)))).toBe("abd|abc");
    expect(activeOn(a.receive(from("d", 1).agrees(3)))).toBe("abd");
  });

  test("rule 39: a leader that reaches a minority cannot remove the majority", () => {
    const network = cluster("abcde").isolate("c", "d", "e");
    const a = network.server("a");
    const { commitIndex } = a.state;
    change(a, { remove: "c" });
    network.settle();
    expect(change(a, { remove: "d" })).toBe("pending");
    network.settle();
    expect(a.state.commitIndex).toBe(commitIndex);
    expect(activeOn(a)).toBe("abcde");
  });

  test("rule 38: a former leader cannot win with the vote of a member that only it has added", () => {
    const network = cluster("abcd", "e");
    network.drops = ({ from: sender, to }) => sender === "a" && to !== "e";
    change(network.server("a"), { add: "e" });
    network.settle().heal().isolate("a").elect("b");
    change(network.server("b"), { remove: "a" });
    network.settle().heal().isolate("b", "c");
    const a = network.server("a");
    a.now += 10 * ELECTION_MS;
    for (const id of ["d", "e"]) network.server(id).now += 10 * ELECTION_MS;
    a.timeOut();
    network.settle();
    expect(a.role).not.toBe("leader");
  });

  test("rule 38: two leaders that each remove another voter do not get separate majorities (Ongaro, raft-dev 2015)", () => {
    const network = cluster("abcd").isolate("a");
    const [a, b] = [network.server("a"), network.server("b")];
    const { commitIndex } = a.state;
    change(a, { remove: "d" });
    // c votes for b, but gets none of its entries. b and d would be a majority without c.
    network.drops = ({ type, to }) => type === "AppendEntries" && to === "c";
    network.elect("b");
    change(b, { remove: "c" });
    network.settle().heal().isolate("b", "d");

    // a and c would be a majority without d.
    network.advance(20 * ELECTION_MS);

    expect([b.state.commitIndex, a.state.commitIndex]).toEqual([commitIndex, commitIndex]);
  });

  test("commands that only removed voters lack are committed as soon as the last configuration is appended", () => {
    const a = leaderInAgreement();
    change(a, { remove: "bc" });
    a.receive(from("b", 1).agrees(2)).propose("x").hold("writes");
    // This commits the joint configuration, entry 3. The last configuration is not on disk yet.
    a.receive(from("b", 1).agrees(3));
    expect(a.lastIndex).toBe(5);
    expect(a.state.commitIndex).toBe(4);
  });

  test("rule 47: waiting reads are confirmed by the voters of the last configuration", () => {
    const a = leaderInAgreement();
    change(a, { remove: "bc" });
    a.receive(from("b", 1).agrees(2)).read(7);
    expect(a.reads).toEqual([]);
    a.receive(from("b", 1).agrees(3));
    expect(a.reads).toMatchObject([{ batch: 7, refusal: undefined }]);
  });
});

describe("cancelling", () => {
  test("rule 85: a change is cancelled although its new member is gone", () => {
    const network = cluster("abc", "d").isolate("d");
    const a = network.server("a");
    change(a, { add: "d", remove: "c" });
    network.settle().beat("a");
    expect(a.raft.status().waitsFor).toEqual({ type: "catch-up", members: ["d"] });
    expect(cancel(a)).toBe("accepted");
    expect(cancel(a)).toBe("accepted");
    network.settle();
    expect(activeOn(a)).toBe("abc");
    expect(stateOfChange(a)).toBe("cancelled");
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test("rule 85: a joint configuration returns to the old voters after both majorities have the cancellation", () => {
    const a = leaderInAgreement();
    change(a, { add: "de", remove: "bc" });
    for (const id of ["b", "d", "e"]) a.receive(from(id, 1).agrees(2));
    expect(activeOn(a)).toBe("ade|abc");
    cancel(a);
    expect(activeOn(a.receive(from("b", 1).agrees(4)))).toBe("ade|abc");
    expect(activeOn(a.receive(from("d", 1).agrees(4)))).toBe("abc");
    expect(stateOfChange(a)).toBe("cancelled");
  });

  test("rule 85: a later leader that cancels a change removes the new voters, which may have a joint configuration", () => {
    const network = cluster("abc", "d");
    const [b, d] = [network.server("b"), network.server("d")];
    change(network.server("a"), { add: "d" });
    network.drops = ({ to }) => steps(network.server("a")).length > 2 && to !== "a" && to !== "d";
    network.settle();
    expect(activeOn(d)).toBe("abcd|abc");
    network.heal().isolate("a").isolate("d").elect("b");
    expect(activeOn(b)).toBe("abc");
    cancel(b);
    network.settle();
    expect(isRemoved(b.state.configurations, b.state.commitIndex, "d")).toBe(true);
  });

  test("a promotion that a later leader cancels leaves a learner", () => {
    const network = cluster("abc", "", "x").isolate("x");
    const b = network.server("b");
    change(network.server("a"), { add: "x" });
    network.settle().elect("b");
    cancel(b);
    network.settle();
    expect(activeOn(b)).toBe("abc+x");
    expect(isRemoved(b.state.configurations, b.state.commitIndex, "x")).toBe(false);
  });

  test("a cancelled promotion leaves a learner", () => {
    const network = cluster("a", "", "x").isolate("x");
    change(network.server("a"), { add: "x" });
    cancel(network.server("a"));
    expect(activeOn(network.server("a"))).toBe("a+x");
  });

  test("rules 80 and 85: a repeated request does not start a cancelled change again", () => {
    const a = cluster("a", "b").isolate("b").server("a");
    change(a, { add: "b" });
    cancel(a);
    const { lastIndex } = a;
    expect(change(a, { add: "b" }, true)).toBe("accepted");
    expect(a.lastIndex).toBe(lastIndex);
    expect(stateOfChange(a)).toBe("cancelled");
  });

  test("rule 90: the same change can be requested again after it was cancelled", () => {
    const network = cluster("a", "b").isolate("b");
    const a = network.server("a");
    change(a, { add: "b" });
    cancel(a);
    network.heal().settle();
    expect(change(a, { add: "b" })).toBe("accepted");
    network.settle().beat("a");
    expect(activeOn(network.server("b"))).toBe("ab");
  });
});

describe("later leaders", () => {
  test.each([
    ["the request", 2],
    ["the joint configuration", 3],
    ["the last configuration", 4],
  ])("rule 79: a new leader continues a change if the old one is gone after %s", (_, count) => {
    const network = cluster("abc", "d");
    const b = network.server("b");
    change(network.server("a"), { add: "d", remove: "c" });
    network.drops = (message) =>
      steps(b).length >= count && (message.from === "a" || message.to === "a");
    network.settle();
    expect(steps(b)).toEqual(["abc", "abc", "abd|abc", "abd"].slice(0, count));
    network.heal().isolate("a").elect("b").beat("b").beat("b");
    expect(activeOn(b)).toBe("abd");
    expect(stateOfChange(network.server("d"))).toBe("done");
  });

  test("rule 40: a voter that has the last configuration leads without the removed one", () => {
    const network = cluster("ab");
    change(network.server("a"), { remove: "a" });
    network.settle();
    const b = network.server("b").restart();
    network.isolate("a").elect("b");
    expect(activeOn(b)).toBe("b");
    expect(b.propose("x").applied.at(-1)).toMatchObject({ command: "x" });
  });

  test("rule 83: the cluster goes on if its leader fails right after the joint configuration", () => {
    const network = cluster("abc", "de");
    const a = network.server("a");
    change(a, { add: "de", remove: "bc" });
    network.drops = (message) => message.from === "a" && activeOn(a) !== "abc";
    network
      .settle()
      .heal()
      .isolate("a")
      .advance(10 * ELECTION_MS);
    const leaders = network.all().filter((each) => each !== a && each.role === "leader");
    expect(leaders.map(activeOn)).toEqual(["ade"]);
  });
});

describe("removal", () => {
  test("rule 41: a leader that is being removed commits without counting itself", () => {
    const a = removedLeader().receive(from("b", 1).agrees(4));
    expect(a.state.commitIndex).toBe(3);
    expect(a.receive(from("c", 1).agrees(4)).state.commitIndex).toBe(4);
  });

  test("rule 88: a removed leader commits its commands, hands over to the most up-to-date voter and steps down", () => {
    const a = removedLeader();
    a.propose("x");
    a.receive(from("b", 1).agrees(4)).receive(from("c", 1).agrees(4));
    expect(a.propose("y").proposed.at(-1)).toMatchObject({ refusal: "transferring" });
    a.sent();
    // b has the whole log, but the command is not committed yet.
    a.receive(from("b", 1).agrees(5));
    expect(a.role).toBe("leader");
    a.receive(from("c", 1).agrees(5));
    expect(a.applied.at(-1)).toMatchObject({ command: "x" });
    expect(a.sentOf("TimeoutNow")).toMatchObject([{ to: "b" }]);
    expect(a.role).toBe("follower");
    expect(isRemovedNow(a)).toBe(true);
  });

  test("rule 88: a leader that becomes a learner hands over and follows the new leader", () => {
    const network = cluster("abc");
    change(network.server("a"), { learners: "a" });
    network.settle();
    const leaders = network.all().filter(({ role }) => role === "leader");
    expect(leaders.map(activeOn)).toEqual(["bc+a"]);
    expect(network.server("a").state.leader).toBe(leaders[0]?.id);
    expect(isRemovedNow(network.server("a"))).toBe(false);
  });

  test("rule 88: a removed leader steps down after an election timeout if its commands are not committed", () => {
    const a = removedLeader();
    a.propose("x");
    for (const id of ["b", "c"]) a.receive(from(id, 1).agrees(4));
    const answer = (): void => {
      for (const id of ["b", "c"]) a.receive(from(id, 1).heartbeatResponse());
    };
    answer();
    a.advance(ELECTION_MS - 1);
    answer();
    expect(a.role).toBe("leader");
    expect(a.advance(1).role).toBe("follower");
    expect(a.advance(10 * ELECTION_MS).role).toBe("follower");
  });

  test("rule 89: the cluster goes on if the removed members are destroyed as soon as the change is committed", () => {
    const network = cluster("abcde");
    const a = network.server("a");
    change(a, { remove: "abc" });
    network.drops = ({ from: sender, to }) =>
      [sender, to].some((id) => "abc".includes(id)) && a.raft.status().commitIndex === 4;
    network.settle();
    expect(activeOn(a)).toBe("de");
    network.isolate("a", "b", "c").advance(10 * ELECTION_MS);
    expect(
      network
        .all()
        .filter(({ role }) => role === "leader")
        .map(activeOn),
    ).toContain("de");
  });

  test("rule 88: a removed leader hands over although it has accepted another change in the same turn", () => {
    const a = removedLeader().receive(from("b", 1).agrees(4)).hold("turns");
    a.receive(from("c", 1).agrees(4));
    const input = {
      type: "changeMembers",
      change: changeOf({ add: "d" }),
      repeated: false,
    } as const;
    a.step(input).release("turns");
    for (const id of ["b", "c"]) a.receive(from(id, 1).agrees(5));
    expect(a.role).toBe("follower");
    expect(activeOn(a)).toBe("bc");
  });

  test("rule 88: the leadership does not go to a new member that has died during the change", () => {
    const network = cluster("abc", "d");
    const a = network.server("a");
    change(a, { add: "d", remove: "a" });
    network.drops = ({ from: sender }) => sender === "d" && activeOn(a) !== "abc";
    network.settle();
    expect(a.role).toBe("follower");
    expect(["b", "c"].map((id) => network.server(id).role)).toContain("leader");
  });

  test("a new leader tells the removed members of the old one that they are removed", () => {
    const network = cluster("abcd");
    const a = network.server("a");
    change(a, { remove: "d" });
    network.drops = ({ from: sender, to }) => sender === "a" && to !== "b" && activeOn(a) === "abc";
    network.settle().heal().isolate("a").elect("b").beat("b");
    expect(isRemovedNow(network.server("d"))).toBe(true);
  });

  test("removed members learn that they are removed, and then receive nothing more", () => {
    const network = cluster("abc");
    const a = network.server("a");
    change(a, { remove: "c" });
    network.settle().beat("a");
    expect(network.all().map(isRemovedNow)).toEqual([false, false, true]);
    network.advance(2 * ELECTION_MS);
    expect(a.raft.status().peers.map(({ id }) => id)).toEqual(["b"]);
    network.server("c").advance(10 * ELECTION_MS);
    expect(network.server("c").role).toBe("follower");
  });

  test("rule 43: a removed member is never added again, also after other changes", () => {
    const network = cluster("ab", "de");
    const a = network.server("a");
    change(a, { add: "d" });
    network.settle();
    change(a, { remove: "d" });
    network.settle();
    change(a, { add: "e" });
    network.settle();
    expect(change(a, { add: "d" })).toBe("contradiction");
    expect(activeOn(a)).toBe("abe");
    expect(isRemovedNow(a.restart())).toBe(false);
    expect(isRemoved(a.state.configurations, a.state.commitIndex, "d")).toBe(true);
  });

  test("rule 87: a new member that replays old configurations does not consider itself removed", () => {
    // One command per message.
    const options = { maxAppendBytes: 1 };
    const network = new Network({ voters: "a", blank: "bcd", options }).elect("a");
    const a = network.server("a");
    for (const add of ["b", "c"]) {
      change(a.propose("x", "y"), { add });
      network.settle();
    }
    change(a, { add: "d" });
    const d = network.server("d");
    const found = new Set<string>();
    network.drops = () => {
      found.add(`${activeOn(d)} ${isRemovedNow(d)}`);
      return false;
    };
    network.settle().beat("a");
    expect([...found].slice(0, 4)).toEqual(
      ["", "ab", "abc", "abcd|abc"].map((shape) => `${shape} false`),
    );
    expect(activeOn(network.server("d"))).toBe("abcd");
  });
});

test("rule 17: a new member without a vote does not block the election with its uncommitted entries", () => {
  const network = new Network({ blank: "d" }).elect("a");
  const [a, c, d] = [network.server("a"), network.server("c"), network.server("d")];
  // Only a gets the joint configuration.
  network.drops = (message) => message.from === "a" && a.state.configurations.length > 2;
  change(a, { add: "d" });
  network.settle().isolate("a");
  // Only d gets the entry of the next leader.
  network.drops = (message) =>
    [message.from, message.to].includes("a") ||
    (message.type === "AppendEntries" && message.to === "c");
  network.elect("b");
  expect([a, c, d].map(activeOn)).toEqual(["abcd|abc", "abc", "abc"]);
  expect([a, c, d].map(({ state }) => lastEntryId(state.log).term)).toEqual([1, 1, 2]);

  network.heal().drops = (message) => [message.from, message.to].includes("b");
  network.advance(20 * ELECTION_MS);

  expect([a, c, d].map(activeOn)).toEqual(["abcd", "abcd", "abcd"]);
});

test.each([
  ["d", [2, 9], "waits for", 2],
  ["d", [1, 1], "waits for", 2],
  ["d", [0, 0], "does not wait for", 3],
  ["b", [2, 9], "does not wait for", 3],
] as const)(
  "rule 15: without PreVote, a candidate of abc that %s asks with the log %j %s its next election",
  (rival, last, _, term) => {
    const a = new Server({ term: 1, log: [1], options: { preVote: false } }).timeOut();
    a.receive(from(rival, 2).requestVote(last));
    expect(a.advance(2 * ELECTION_MS).state.currentTerm).toBe(term);
    expect(a.advance(4 * ELECTION_MS).state.currentTerm).toBeGreaterThan(2);
  },
);

test("rule 15: with PreVote, a candidate does not wait for a rival that it does not know", () => {
  const a = new Server({ term: 1, log: [1] }).timeOut();
  a.receive(from("b", 2).preVoteResponse(true));
  const { role, electionDeadline } = a.state;

  a.receive(from("d", 2).requestVote([2, 9]));

  expect([role, a.state.electionDeadline]).toEqual(["candidate", electionDeadline]);
});
