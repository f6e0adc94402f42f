/** A new cluster: servers without a cluster, the first entry, and the first election. */

import { expect, test } from "vitest";
import { from } from "../support/say.ts";
import { ELECTION_MS, Server } from "../support/server.ts";
import { configuration, configurationEntry } from "../support/world.ts";

const bootstrap = { ...configuration("abc"), clusterUid: "u1" };
const entry1 = configurationEntry({ term: 1, index: 1 }, bootstrap);

function blank(id = "a", preVote = true): Server {
  return new Server({ id, voters: "", options: { preVote } });
}

test.each([true, false])(
  "rule 73: a blank server does not campaign (with PreVote: %s)",
  (preVote) => {
    const a = blank("a", preVote).advance(10_000);
    a.receive(from("b", 3).timeoutNow());
    expect(a.role).toBe("follower");
    expect(a.sent()).toEqual([]);
    expect(a.state.votedFor).toBeUndefined();
  },
);

test("rule 73: a blank server refuses votes and pre-votes", () => {
  const a = blank();
  a.receive(from("b", 3).preVote([2, 5]));
  a.receive(from("b", 3).requestVote([2, 5]));
  expect(a.sent()).toMatchObject([
    { type: "PreVoteResponse", voteGranted: false },
    { type: "RequestVoteResponse", voteGranted: false },
  ]);
  expect(a.state.votedFor).toBeUndefined();
});

test("rule 73: a blank server accepts entries from a leader, and can vote after that", () => {
  const a = blank();
  a.receive(from("b", 2).append({ entries: [entry1] }));
  expect(a.sent()).toMatchObject([{ success: true, matchIndex: 1 }]);
  a.now += ELECTION_MS;
  a.receive(from("c", 3).requestVote([2, 5]));
  expect(a.sent()).toMatchObject([{ voteGranted: true }]);
});

test("rule 75: the bootstrap configuration is entry 1 in term 1, and not committed yet", () => {
  const b = blank("b").step({ type: "bootstrap", configuration: bootstrap });
  expect(b.entryAt(1)).toMatchObject({ ...entry1, time: 0 });
  expect(b.state).toMatchObject({ currentTerm: 1, commitIndex: 0, role: "follower" });
  expect(b.raft.status().configuration).toEqual(bootstrap);
  expect(b.restart().raft.status().configuration).toEqual(bootstrap);
});

test("the first voter of a bootstrap configuration asks for votes when entry 1 is durable", () => {
  const a = blank().hold("writes").step({ type: "bootstrap", configuration: bootstrap });
  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(a.sent()).toMatchObject([
    { type: "RequestVote", to: "b", term: 2, lastLog: { term: 1, index: 1 } },
    { type: "RequestVote", to: "c", term: 2, lastLog: { term: 1, index: 1 } },
  ]);
  a.receive(from("b", 2).vote());
  expect(a.role).toBe("leader");
});

test("an initial member that crashes before entry 1 is durable is blank again", () => {
  const a = blank().hold("writes").step({ type: "bootstrap", configuration: bootstrap });
  a.restart();
  expect(a.state).toMatchObject({ currentTerm: 0, votedFor: undefined });
  expect(a.lastIndex).toBe(0);
});

test("a cluster of one commits its bootstrap configuration at once", () => {
  const a = blank().step({ type: "bootstrap", configuration: configuration("a") });
  expect(a.state).toMatchObject({ role: "leader", commitIndex: 2 });
});

test("a server with a log does not bootstrap a cluster", () => {
  const a = new Server({ log: [1] });
  expect(() => a.step({ type: "bootstrap", configuration: bootstrap })).toThrow("log is empty");
});
