/** Leader election: campaigns, votes and the election timer (sections 5.1, 5.2 and 5.4.1). */

import { describe, expect, test } from "vitest";
import { Network } from "./support/network.ts";
import { from, snapshotAt } from "./support/say.ts";
import { ELECTION_MS, Server, type Setup } from "./support/server.ts";
import { candidate, follower, leader, leaderInAgreement } from "./support/story.ts";
import { configuration, configurationEntry, entries } from "./support/world.ts";

/** Returns whether the last RequestVoteResponse of `server` grants the vote. */
function granted(server: Server): boolean | undefined {
  return server.sentOf("RequestVoteResponse").at(-1)?.voteGranted;
}

describe("rule 103: a restarted server", () => {
  const alone = { voters: "a", term: 3, vote: "a", commit: 2, log: [3, 3] } as const;
  const followedBy = (voters: string): Setup => ({
    ...alone,
    log: [...entries(1, [3, 3]), configurationEntry({ term: 3, index: 3 }, configuration(voters))],
  });

  test.each<readonly [string, Setup]>([
    ["is the only voter", alone],
    ["is the only voter beside learners", { ...alone, learners: "x" }],
    ["is also the only voter in an uncommitted configuration", followedBy("a")],
  ])("leads without an election timeout if it %s", (_, setup) => {
    const a = new Server(setup).advance(0);
    expect(a.state).toMatchObject({ role: "leader", currentTerm: 4 });
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test.each<readonly [string, Setup]>([
    ["is one of two voters", { ...alone, voters: "ab" }],
    ["is the only new voter of a joint configuration", { ...alone, outgoing: "ab" }],
    ["is not the only voter in an uncommitted configuration", followedBy("ab")],
    ["has voted for another server in its term", { ...alone, vote: "b" }],
    ["is a learner", { ...alone, voters: "b", learners: "a" }],
  ])("waits for its election timeout if it %s", (_, setup) => {
    const a = new Server(setup).advance(ELECTION_MS - 1);
    expect(a.state).toMatchObject({ role: "follower", currentTerm: 3 });
  });
});

test.each([
  ["with a higher last term and a shorter log gets the vote", [3, 1], true],
  ["with the same last term and a longer log gets the vote", [2, 4], true],
  ["with the same last entry gets the vote", [2, 3], true],
  ["with the same last term and a shorter log is refused", [2, 2], false],
  ["with a lower last term and a longer log is refused", [1, 9], false],
] as const)("rule 8: a candidate %s", (_, last, expected) => {
  const a = new Server({ log: [1, 1, 2], term: 3 });
  a.receive(from("b", 4).requestVote(last));

  expect(granted(a)).toBe(expected);
});

test("rule 8: a voter whose log is compacted compares the candidate's log with its snapshot", () => {
  const a = new Server({ snapshot: { term: 2, index: 7 } });
  expect(granted(a.receive(from("b", 3).requestVote([2, 6])))).toBe(false);
  expect(granted(a.receive(from("b", 4).requestVote([2, 7])))).toBe(true);
});

test("rule 8: a voter ignores its commit index when it compares logs", () => {
  const a = new Server({ log: [1, 1, 1], commit: 3, term: 1 });
  expect(granted(a.receive(from("b", 2).requestVote([1, 3])))).toBe(true);
});

test("rule 9: a vote that arrives several times counts once", () => {
  const a = candidate({ voters: "abcde" });
  for (let count = 0; count < 5; count += 1) a.receive(from("b", 1).vote());
  expect(a.role).toBe("candidate");
  expect(a.receive(from("c", 1).vote()).role).toBe("leader");
});

test("rule 9: votes of learners and of unknown servers do not count", () => {
  const a = candidate({ voters: "abcde", learners: "xy" });
  for (const id of ["x", "y", "z"]) a.receive(from(id, 1).vote());
  expect(a.role).toBe("candidate");
});

test("rule 9: a granted pre-vote does not count as a vote", () => {
  const a = candidate();
  a.receive(from("b", 1).preVoteResponse(true)).receive(from("b", 2).preVoteResponse(true));
  expect(a.state).toMatchObject({ role: "candidate", currentTerm: 1 });
});

test("rule 9: a granted vote does not count as a pre-vote", () => {
  const a = new Server({ term: 1 }).timeOut();
  a.receive(from("b", 1).vote());
  expect(a.role).toBe("pre-candidate");
});

test("rule 9: a vote for an earlier term does not count", () => {
  const a = candidate();
  a.timeOut();
  expect(a.state.currentTerm).toBe(2);
  expect(a.receive(from("b", 1).vote()).role).toBe("candidate");
  expect(a.receive(from("b", 2).vote()).role).toBe("leader");
});

test("rule 9: votes of one campaign do not count in the next one", () => {
  const a = candidate({ voters: "abcde" });
  a.receive(from("b", 1).vote());
  a.timeOut();
  expect(a.receive(from("c", 2).vote()).role).toBe("candidate");
});

test("rule 10: a refused vote does not count as a vote", () => {
  const a = candidate();
  a.receive(from("b", 1).vote(false)).receive(from("c", 1).vote(false));
  expect(a.role).toBe("candidate");
});

test("rule 10: a candidate that gets a refusal with a higher term becomes a follower", () => {
  const a = candidate().receive(from("b", 4).vote(false));
  expect(a.state).toMatchObject({ role: "follower", currentTerm: 4, votedFor: undefined });
});

test("rule 11: a candidate that follows the leader of its own term keeps its vote", () => {
  const a = candidate().receive(from("b", 1).heartbeat());
  expect(a.state).toMatchObject({ role: "follower", votedFor: "a" });
  expect(granted(a.receive(from("c", 1).requestVote([9, 9])))).toBe(false);
});

test("rule 11: a leader that steps down within its term keeps its vote", () => {
  const a = leader().advance(3 * ELECTION_MS - 1);
  expect(a.state.currentTerm).toBe(1);
  expect(a.state.votedFor).toBe("a");
  expect(a.role).not.toBe("leader");
});

test("rule 11: sending or answering a PreVote does not change the vote", () => {
  const a = new Server({ term: 3, vote: "b" });
  a.receive(from("c", 4).preVote([9, 9]));
  expect(a.state).toMatchObject({ currentTerm: 3, votedFor: "b" });
  a.timeOut();
  expect(a.state).toMatchObject({ role: "pre-candidate", currentTerm: 3, votedFor: "b" });
});

test("rule 12: a candidate that already has the vote gets it again each time it asks", () => {
  const a = new Server();
  for (let count = 0; count < 3; count += 1) {
    expect(granted(a.receive(from("b", 2).requestVote([0, 0])))).toBe(true);
  }
  expect(granted(a.receive(from("c", 2).requestVote([0, 0])))).toBe(false);
});

test("rule 12: a restarted server remembers its vote", () => {
  const a = new Server().receive(from("b", 2).requestVote([0, 0]));
  a.restart();
  expect(granted(a.receive(from("c", 2).requestVote([9, 9])))).toBe(false);
  expect(granted(a.receive(from("b", 2).requestVote([0, 0])))).toBe(true);
});

test("rule 13: a leader refuses to vote for another candidate in its own term", () => {
  const a = leader();
  expect(granted(a.receive(from("c", 1).requestVote([9, 9])))).toBe(false);
  expect(a.role).toBe("leader");
});

test("rule 13: a leader that hears from another leader of its term stops", () => {
  const a = leader();
  expect(() => a.receive(from("c", 1).heartbeat())).toThrow("at most one leader");
});

test("rule 13: a follower that hears from two leaders of one term stops", () => {
  const a = follower({ leader: "b", term: 2 });
  expect(() => a.receive(from("c", 2).heartbeat())).toThrow("at most one leader");
});

test("rule 14: each campaign draws a new random timeout between one and two times the minimum", () => {
  const a = new Server();
  const waits = new Set<number>();
  for (let count = 0; count < 50; count += 1) {
    const wait = a.raft.deadline - a.now;
    expect(wait).toBeGreaterThanOrEqual(ELECTION_MS);
    expect(wait).toBeLessThan(2 * ELECTION_MS);
    waits.add(wait);
    a.timeOut();
  }
  expect(waits.size).toBeGreaterThan(40);
});

test("rule 14: members with different seeds have different election timeouts", () => {
  const deadlines = Array.from({ length: 20 }, (_, seed) => new Server({ options: { seed } }));
  expect(new Set(deadlines.map(({ raft }) => raft.deadline)).size).toBe(20);
});

test.each([
  ["a granted vote restarts", from("b", 2).requestVote([1, 1]), true],
  ["a heartbeat from the leader restarts", from("b", 1).heartbeat(), true],
  ["an append from the leader restarts", from("b", 1).append({ prev: [1, 1] }), true],
  ["an append that is refused restarts", from("b", 1).append({ prev: [1, 9] }), true],
  ["a snapshot from the leader restarts", from("b", 1).install(snapshotAt([1, 5])), true],
  ["a refused vote does not restart", from("b", 2).requestVote([0, 0]), false],
  ["a granted pre-vote does not restart", from("b", 2).preVote([1, 1]), false],
  ["a refused pre-vote does not restart", from("b", 2).preVote([0, 0]), false],
  ["a heartbeat with a lower term does not restart", from("b", 0).heartbeat(), false],
  ["a response with a higher term does not restart", from("b", 7).heartbeatResponse(), false],
] as const)("rule 15: %s the election timer", (_, message, resets) => {
  const a = new Server({ log: [1], term: 1 });
  const before = a.raft.deadline;
  a.now += 50;
  a.receive(message);
  expect(a.state.electionDeadline !== before).toBe(resets);
  expect(a.state.electionDeadline).toBeGreaterThanOrEqual(resets ? a.now + ELECTION_MS : before);
});

test("rule 15: a leader that steps down waits for a full election timeout", () => {
  const a = leader();
  a.now += 50;
  a.receive(from("b", 5).heartbeatResponse());
  expect(a.role).toBe("follower");
  expect(a.raft.deadline).toBeGreaterThanOrEqual(a.now + ELECTION_MS);
  expect(a.raft.deadline).toBeLessThan(a.now + 2 * ELECTION_MS);
});

test("rule 15: a new campaign restarts the election timer", () => {
  const a = new Server({ options: { preVote: false } }).timeOut();
  expect(a.raft.deadline).toBeGreaterThanOrEqual(a.now + ELECTION_MS);
});

test("rule 16: a learner does not start an election", () => {
  const a = new Server({ voters: "bc", learners: "a" });
  expect(a.advance(10 * ELECTION_MS).role).toBe("follower");
  expect(a.sent()).toEqual([]);
});

test("rule 16: a server whose removal is committed does not start an election", () => {
  const removal = configurationEntry({ term: 1, index: 1 }, configuration("bcd"));
  const a = new Server({ voters: "abc", log: [removal], commit: 1 });
  expect(a.timeOut().role).toBe("follower");
});

test("rule 16: a server that is missing only from an uncommitted configuration can become leader", () => {
  const removal = configurationEntry({ term: 1, index: 1 }, configuration("bcd"));
  const a = new Server({ voters: "abc", log: [removal], options: { preVote: false } });
  a.timeOut();
  expect(a.role).toBe("candidate");
  // It needs a majority of the new configuration, which it does not belong to.
  expect(a.sentOf("RequestVote").map(({ to }) => to)).toEqual(["b", "c", "d"]);
  expect(a.receive(from("b", 2).vote()).role).toBe("candidate");
  expect(a.receive(from("c", 2).vote()).role).toBe("leader");
});

test("rule 16: a server does not start an election while it is installing a snapshot", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] })).receive(from("b", 1).install(snapshotAt([1, 5])));
  // The disk is not stuck: it has only just started to write the snapshot.
  a.now = a.raft.deadline - 1;
  a.finishWrite().timeOut();
  expect(a.writes).toMatchObject([{ snapshot: { lastIncluded: { index: 5 } } }]);
  expect(a.role).toBe("follower");
  a.finishWrite().timeOut();
  expect(a.role).toBe("pre-candidate");
});

test("rule 17: a learner grants its vote", () => {
  const a = new Server({ voters: "bc", learners: "a" });
  expect(granted(a.receive(from("b", 1).requestVote([0, 0])))).toBe(true);
});

test("rule 17: a learner grants a pre-vote", () => {
  const a = new Server({ voters: "bc", learners: "a" });
  a.receive(from("b", 1).preVote([0, 0]));
  expect(a.sentOf("PreVoteResponse")).toMatchObject([{ voteGranted: true }]);
});

test.each([
  ["a learner", "bc", "a", [1, 1], false],
  ["a learner", "bc", "a", [1, 2], true],
  ["a voter", "abc", "", [1, 2], false],
] as const)(
  "rule 17: %s of %s+%s with two committed entries of three answers the log %j with %s",
  (_, voters, learners, [term, index], isGranted) => {
    const setup = { voters, learners, term: 2, log: [1, 1, 2], commit: 2 };
    const request = from("b", 3).requestVote([term, index]);
    expect(granted(new Server(setup).advance(ELECTION_MS).receive(request))).toBe(isGranted);
  },
);

test.each([
  ["gives it a vote", "bc", "abc"],
  ["takes its vote", "abc", "bc"],
])(
  "rule 17: a server requires its last entry if an uncommitted configuration %s",
  (_, voters, next) => {
    const last = configurationEntry({ term: 2, index: 3 }, configuration(next));
    const a = new Server({ voters, term: 2, log: [...entries(1, [1, 1]), last], commit: 2 });
    expect(granted(a.advance(ELECTION_MS).receive(from("b", 3).requestVote([1, 2])))).toBe(false);
    expect(granted(a.receive(from("b", 3).requestVote([2, 3])))).toBe(true);
  },
);

test("a candidate requests votes from the other voters, not from learners", () => {
  const a = candidate({ voters: "abcd", learners: "x" });
  a.timeOut();
  expect(a.sentOf("RequestVote").map(({ to }) => to)).toEqual(["b", "c", "d"]);
});

test("a follower that receives regular heartbeats never starts an election", () => {
  const network = new Network().elect("a").advance(50 * ELECTION_MS);
  expect(network.server("a").role).toBe("leader");
  expect(new Set(network.all().map(({ state }) => state.currentTerm)).size).toBe(1);
});

test("rule 23: a leader stays while a majority responds, and steps down when it no longer does", () => {
  const a = leaderInAgreement({ voters: "abcde" });
  for (let passed = 0; passed < 3 * ELECTION_MS; passed += 10) {
    a.advance(10);
    for (const id of ["b", "c"]) a.receive(from(id, 1).heartbeatResponse(passed));
  }
  expect(a.role).toBe("leader");
  for (let passed = 0; passed < 3 * ELECTION_MS && a.role === "leader"; passed += 10) {
    a.advance(10);
    a.receive(from("b", 1).heartbeatResponse());
  }
  expect(a.role).not.toBe("leader");
});
