/**
 * Sequences of events during membership changes that broke other implementations of Raft. The end of `RULES.md` lists them
 * all, also those that other files test.
 */

import { expect, test } from "vitest";
import type { Message } from "../../src/core/message.ts";
import { isVoter } from "../../src/core/membership.ts";
import { change, activeOn } from "./support/change.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { ELECTION_MS } from "./support/server.ts";

/** Returns a cluster that `a` leads. The members in `blank` have empty logs. */
function cluster(voters: string, blank = "", preVote = true): Network {
  return new Network({ voters, blank, options: { preVote } }).elect("a");
}

test("openraft#1805: a new voter without the configuration that gives it a vote ignores a TimeoutNow", () => {
  const network = cluster("abc", "d");
  const [a, d] = [network.server("a"), network.server("d")];
  change(a, { add: "d" });
  network.drops = ({ type, to }) =>
    to === "d" && type === "AppendEntries" && a.state.configurations.length > 2;
  network.settle();
  expect([activeOn(a), activeOn(d)]).toEqual(["abcd", "abc"]);
  d.receive(from("a", a.state.currentTerm, "d").timeoutNow());
  expect(d).toMatchObject({ role: "follower", state: { currentTerm: a.state.currentTerm } });
});

test("HomeStore#764: a voter that has become a learner does not campaign after it was cut off", () => {
  const network = cluster("abcd");
  change(network.server("a"), { learners: "d" });
  network.settle().beat("a").beat("a").isolate("d");
  const d = network.server("d");
  expect([activeOn(d), d.state.commitIndex]).toEqual(["abc+d", d.lastIndex]);
  for (const id of ["a", "b", "c"]) network.server(id).restart();
  const { currentTerm } = d.state;
  d.advance(10 * ELECTION_MS);
  expect(d).toMatchObject({ role: "follower", state: { currentTerm } });
  expect(d.sent()).toEqual([]);
});

test("RATIS-2274: a new voter has the configuration with its vote before it campaigns, also if the leader crashes", () => {
  const network = cluster("abc", "d");
  const [a, d] = [network.server("a"), network.server("d")];
  const campaigns: boolean[] = [];
  const watch = ({ from: sender, type }: Message): boolean => {
    if (sender === "d" && type.endsWith("Vote"))
      campaigns.push(isVoter(d.raft.status().configuration, "d"));
    return false;
  };
  network.drops = (message) =>
    watch(message) ||
    (message.from === "a" && message.to === "d" && a.state.configurations.length > 2);
  change(a, { add: "d" });
  network.settle().isolate("a");
  expect(activeOn(d)).toBe("abc");
  d.advance(10 * ELECTION_MS);
  network.advance(10 * ELECTION_MS).heal().drops = watch;
  expect(campaigns).not.toContain(false);
  network.elect("d");
  expect(new Set(campaigns)).toEqual(new Set([true]));
});

test("etcd#21178: a new disk of a removed member accepts a heartbeat before the first entries", () => {
  // x is the new disk of c.
  const network = cluster("abc", "x");
  const [a, x] = [network.server("a"), network.server("x")];
  change(a, { remove: "c" });
  network.settle();
  change(a, { learners: "x" });
  network.drops = ({ type, to }) => to === "x" && type === "AppendEntries";
  network.settle().beat("a");
  expect(x.state).toMatchObject({ leader: "a", commitIndex: 0 });
  network.heal().beat("a").beat("a");
  expect(activeOn(x)).toBe("ab+x");
  expect(x.state.commitIndex).toBe(a.lastIndex);
});

test("hashicorp/raft#524: a removed member without PreVote does not depose the leader when it returns", () => {
  const network = cluster("abc", "", false).isolate("c");
  const [a, c] = [network.server("a"), network.server("c")];
  change(a, { remove: "c" });
  network.settle().advance(10 * ELECTION_MS);
  const { currentTerm } = a.state;
  expect(c.state.currentTerm).toBeGreaterThan(currentTerm);
  network.heal().advance(10 * ELECTION_MS);
  expect(a).toMatchObject({ role: "leader", state: { currentTerm } });
});

test("NuRaft#610: the last response of a member that was removed while it received a snapshot is ignored", () => {
  const network = cluster("abcd").isolate("d");
  const a = network.server("a");
  a.propose("x");
  network.settle();
  a.snapshot();
  let last: Message | undefined;
  network.heal().drops = (message) => {
    if (message.type === "InstallSnapshotResponse") last ??= message;
    return message.from === "d" && last !== undefined;
  };
  network.beat("a").beat("a");
  expect(last).toMatchObject({ from: "d" });
  change(a, { remove: "d" });
  network.settle().advance(2 * ELECTION_MS);
  const before = a.raft.status();
  expect(before.peers.map(({ id }) => id)).toEqual(["b", "c"]);
  if (last !== undefined) a.receive(last);
  expect(a.raft.status()).toEqual(before);
});

test("consul#5922: members that fail one after the other stay members", () => {
  const network = cluster("abcde");
  for (const id of ["e", "d", "c", "b"]) {
    network.isolate(id).advance(20 * ELECTION_MS);
    expect(network.all().map(activeOn)).toEqual(["abcde", "abcde", "abcde", "abcde", "abcde"]);
  }
});
