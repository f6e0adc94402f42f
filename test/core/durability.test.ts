/** When messages are sent: not before the state that they depend on is on disk. */

import { expect, test } from "vitest";
import { from, snapshotAt } from "./support/say.ts";
import { Server } from "./support/server.ts";
import { candidate, follower, leader, leaderInAgreement } from "./support/story.ts";

function types(server: Server): string[] {
  return server.sent().map(({ type }) => type);
}

test("rule 1: a granted vote is sent after one write has saved the term and the vote", () => {
  const a = new Server().hold("writes");
  a.receive(from("b", 3).requestVote([0, 0]));

  expect(a.sent()).toEqual([]);
  expect(a.writes).toMatchObject([{ hardState: { currentTerm: 3, votedFor: "b" } }]);
  a.finishWrite();
  expect(a.sent()).toMatchObject([{ type: "RequestVoteResponse", term: 3, voteGranted: true }]);
});

test("rule 1: a refused vote with a new term is sent after the term is durable", () => {
  const a = new Server({ log: [1, 1], term: 1 }).hold("writes");
  a.receive(from("b", 2).requestVote([1, 1]));

  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(a.sent()).toMatchObject([{ type: "RequestVoteResponse", term: 2, voteGranted: false }]);
});

test("rule 1: the response to a heartbeat with a new term is sent after the term is durable", () => {
  const a = new Server({ term: 1 }).hold("writes");
  a.receive(from("b", 2).heartbeat(0, 7));

  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(a.sent()).toMatchObject([{ type: "HeartbeatResponse", term: 2, round: 7 }]);
});

test("rule 2: a candidate requests votes after its own vote is durable", () => {
  const a = new Server({ options: { preVote: false } }).hold("writes").timeOut();

  expect(a.role).toBe("candidate");
  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(types(a)).toEqual(["RequestVote", "RequestVote"]);
});

test("rule 2: a candidate with the votes of a majority becomes leader only after its own vote is durable", () => {
  const a = new Server({ options: { preVote: false } }).hold("writes").timeOut();
  // Both voted for this server in the same term before it crashed and lost its own vote.
  a.receive(from("b", 1).vote()).receive(from("c", 1).vote());

  expect(a.role).toBe("candidate");
  a.finishWrite();
  expect(a.role).toBe("leader");
});

test("rule 2: vote requests of an earlier term are not sent", () => {
  const a = new Server({ options: { preVote: false } }).hold("writes").timeOut();
  a.receive(from("b", 5).heartbeat());
  a.finishWrite().finishWrite();

  expect(types(a)).toEqual(["HeartbeatResponse"]);
});

test("rule 2: a pre-candidate sends its PreVotes without a write", () => {
  const a = new Server().hold("writes").timeOut();

  expect(types(a)).toEqual(["PreVote", "PreVote"]);
  expect(a.writes).toEqual([]);
});

test("rule 4: votes, truncations and entries are written in the order of their messages", () => {
  const a = new Server({ log: [1, 1, 1], options: { maxWritesInFlight: 4 } }).hold("writes");
  a.receive(from("b", 2).requestVote([1, 3]));
  a.receive(from("b", 2).append({ prev: [1, 1], terms: [2] }));
  a.receive(from("b", 2).append({ prev: [2, 2], terms: [2] }));

  expect(a.writes).toMatchObject([
    { sequence: 1, hardState: { currentTerm: 2, votedFor: "b" }, entries: [] },
    { sequence: 2, truncateFrom: 2, entries: [{ term: 2, index: 2 }] },
    { sequence: 3, truncateFrom: undefined, entries: [{ term: 2, index: 3 }] },
  ]);
});

test("entries that arrive during a write are combined into the next write", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  for (let index = 0; index < 4; index += 1) {
    a.receive(from("b", 1).append({ prev: [index === 0 ? 0 : 1, index], terms: [1] }));
  }

  expect(a.writes).toHaveLength(1);
  a.finishWrite();
  expect(a.writes).toMatchObject([{ entries: [{ index: 2 }, { index: 3 }, { index: 4 }] }]);
});

test("rule 5: a leader counts itself for an entry after its own write has completed", () => {
  const a = leaderInAgreement().hold("writes");
  const before = a.state.commitIndex;
  a.propose("x");
  // Only b has the entry on disk, which is no majority.
  a.receive(from("b", 1).agrees(before + 1));

  expect(a.state.commitIndex).toBe(before);
  a.finishWrite();
  expect(a.state.commitIndex).toBe(before + 1);
});

test("rule 5: an entry is committed if a majority without the leader has it on disk", () => {
  const a = leaderInAgreement().hold("writes");
  const before = a.state.commitIndex;
  a.propose("x");
  a.receive(from("b", 1).agrees(before + 1)).receive(from("c", 1).agrees(before + 1));

  expect(a.state.commitIndex).toBe(before + 1);
  // The leader applies it only when it is on its own disk, too.
  expect(a.state.lastApplied).toBe(before);
  a.finishWrite();
  expect(a.state.lastApplied).toBe(before + 1);
});

test("rules 5 and 7: a single voter becomes leader and commits its no-op entry after its own writes", () => {
  const a = new Server({ voters: "a", options: { preVote: false } }).hold("writes").timeOut();

  expect(a.role).toBe("candidate");
  a.finishWrite();
  expect(a.role).toBe("leader");
  expect(a.state.commitIndex).toBe(0);
  a.finishWrite();
  expect(a.state.commitIndex).toBe(1);
});

test("rule 6: an entry that was removed and appended again is durable only after its second write", () => {
  const a = new Server({ term: 1 }).hold("writes");
  // Write 1: term 2 and the entry (1, 2).
  a.receive(from("b", 2).append({ terms: [2] }));
  // Before write 1 is durable, the leader of term 3 removes this entry and the leader of term 4 sends it again.
  a.receive(from("c", 3).append({ terms: [3] }));
  a.receive(from("b", 4).append({ terms: [2, 4] }));
  a.finishWrite();

  expect(a.state.log.durableIndex).toBe(0);
  expect(a.sentOf("AppendEntriesResponse")).toEqual([]);
  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(2);
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ term: 4, matchIndex: 2 }]);
});

test("rule 6: a write that completes after a truncation does not make the removed entries durable", () => {
  const a = new Server({ term: 1, options: { maxWritesInFlight: 4 } }).hold("writes");
  a.receive(from("b", 2).append({ terms: [2, 2, 2] }));
  a.receive(from("c", 3).append({ prev: [2, 1], terms: [3] }));
  a.receive(from("c", 3).append({ prev: [3, 2], terms: [3, 3] }));

  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(1);
  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(2);
  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(4);
});

test("rule 6: a duplicate append is acknowledged after the entries are durable", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  const append = from("b", 1).append({ terms: [1, 1] });
  a.receive(append).receive(append);

  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(a.sentOf("AppendEntriesResponse").map((each) => each.success)).toContain(true);
});

test("rule 6: a duplicate append in a later turn waits for the write of the earlier turn", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1, 1] }));
  // This message contains no new entry, so its turn does not write.
  a.receive(from("b", 1).append({ terms: [1] }));

  expect(a.writes).toHaveLength(1);
  expect(a.sent()).toEqual([]);
});

test("rule 6: a completed write makes all earlier writes durable", () => {
  const a = follower({ leader: "b", term: 1, options: { maxWritesInFlight: 4 } }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] }));
  a.receive(from("b", 1).append({ prev: [1, 1], terms: [1] }));
  const sequence = a.state.durability.issued;
  a.step({ type: "persisted", sequence });

  expect(a.state.log.durableIndex).toBe(2);
  expect(() => a.step({ type: "persisted", sequence })).toThrow("completes once");
});

test("an acknowledgement of an earlier term is not sent", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] }));
  a.receive(from("c", 2).heartbeat());
  a.finishWrite();

  expect(a.sent()).toEqual([]);
});

test("a heartbeat is answered while entries are being written", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] }));
  a.receive(from("b", 1).heartbeat(0, 3));

  expect(a.sent()).toMatchObject([{ type: "HeartbeatResponse", round: 3 }]);
});

test("the response to an older heartbeat does not replace the response to a newer one", () => {
  const a = new Server({ term: 1 }).hold("writes");
  a.receive(from("b", 2).heartbeat(0, 8));
  a.receive(from("b", 2).heartbeat(0, 7));
  a.finishWrite();

  expect(a.sent()).toMatchObject([{ type: "HeartbeatResponse", round: 8 }]);
});

test("a leader sends new entries before they are on its own disk (thesis 10.2.1)", () => {
  const a = leaderInAgreement().hold("writes");
  a.propose("x");

  expect(types(a)).toEqual(["AppendEntries", "AppendEntries"]);
});

test("a server with a stuck disk holds back a limited number of messages", () => {
  const a = new Server({ term: 1 }).hold("writes");
  a.receive(from("b", 2).append({ terms: [2, 2, 2] }));
  for (let round = 1; round <= 500; round += 1) {
    a.receive(from("b", 2).heartbeat(0, round));
    a.receive(from("b", 2).append({ prev: [2, 1 + (round % 3)] }));
    a.receive(from("b", 2).append({ prev: [2, 9 + (round % 3)] }));
    a.receive(from("c", 2).requestVote([2, 9]));
    a.receive(from("c", 2).preVote([2, 9]));
    a.receive(from("c", 1).requestVote([1, 1]));
  }

  expect(a.state.durability.held.length).toBeLessThan(20);
  a.finishWrite();
  const sent = a.sent();
  // Only the most useful message of each kind is kept: the last round and the highest match index.
  expect(sent).toContainEqual(expect.objectContaining({ type: "HeartbeatResponse", round: 500 }));
  expect(sent).toContainEqual(
    expect.objectContaining({ type: "AppendEntriesResponse", success: true, matchIndex: 3 }),
  );
});

test("a write with new entries also saves their commit index", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1, 1], commit: 2 }));

  expect(a.writes).toMatchObject([{ hardState: { commitIndex: 2 }, entries: [{}, {}] }]);
  a.restart(1);
  expect(a.state.commitIndex).toBe(2);
});

test("rule 65: a server with a stuck disk does not start an election", () => {
  const a = follower({ leader: "b", term: 1, options: { leaderGraceMs: 100 } }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] }));
  a.advance(1000);

  expect(a.role).toBe("follower");
  expect(types(a)).toEqual([]);
  a.finishWrite().timeOut();
  expect(a.role).toBe("pre-candidate");
});

test("rule 65: a leader with a stuck disk steps down although its followers respond", () => {
  const a = leaderInAgreement().hold("writes");
  a.propose("x").receive(from("b", 1).agrees(a.lastIndex));
  for (let passed = 0; passed < 250; passed += 5) {
    a.advance(5);
    for (const id of ["b", "c"]) a.receive(from(id, 1).heartbeatResponse());
  }

  expect(a.role).toBe("follower");
});

test("rule 65: a leader with a stuck disk steps down without CheckQuorum, too", () => {
  const a = leaderInAgreement({ options: { checkQuorum: false } }).hold("writes");
  // No other server has stored the entry, so another leader may do no better.
  a.propose("x").advance(1900);
  expect(a.role).toBe("leader");
  a.advance(200);

  expect(a.role).toBe("follower");
});

test("rule 65: a leader sends heartbeats while a write is in flight", () => {
  const a = leaderInAgreement().hold("writes");
  a.propose("x");
  a.sent();
  a.advance(10);

  expect(types(a)).toContain("Heartbeat");
});

test("an installed snapshot is acknowledged after the write that switches to it", () => {
  const a = follower({ leader: "b", term: 2 }).hold("writes");
  a.receive(from("b", 2).install(snapshotAt([1, 5])));

  expect(a.sent()).toEqual([]);
  a.finishWrite();
  expect(a.sent()).toMatchObject([{ type: "InstallSnapshotResponse", matchIndex: 5 }]);
});

test("rule 67: a server stops before its term reaches 2^53", () => {
  const a = new Server({ term: Number.MAX_SAFE_INTEGER, options: { preVote: false } });

  expect(() => a.timeOut()).toThrow("2^53");
});

test("rule 2: a candidate that crashes before its write has completed restarts in the old term without a vote", () => {
  const a = new Server({ options: { preVote: false } }).hold("writes").timeOut();
  a.restart(0);
  expect(a.state).toMatchObject({ currentTerm: 0, votedFor: undefined });

  const b = candidate();
  b.restart(0);
  expect(b.state).toMatchObject({ currentTerm: 1, votedFor: "a", role: "follower" });
  expect(leader().state.durability.durable).toBeGreaterThan(0);
});
