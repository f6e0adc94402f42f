/** Leases (thesis 6.4.1), and the promise of followers that they rely on (thesis 4.2.3). */

import { expect, test } from "vitest";
import type { RaftState } from "../../../src/core/state.ts";
import { change, activeOn } from "../support/change.ts";
import { Network } from "../support/network.ts";
import { from } from "../support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, Server, type Setup } from "../support/server.ts";
import { follower, leaderInAgreement } from "../support/story.ts";
import { configuration } from "../support/world.ts";

const PROMISE_MS = 0.4 * ELECTION_MS;
const LEASE_MS = 0.9 * PROMISE_MS;

/** Returns a leader that has just sent a heartbeat for a lease read, which `answers` have answered. */
function leased(setup: Setup & { readonly answers: string }): Server {
  const server = leaderInAgreement(setup);
  server.read(0, true);
  const { round } = server.state.leadership ?? {};
  server.sent();
  for (const id of setup.answers)
    server.receive(from(id, server.state.currentTerm).heartbeatResponse(round, PROMISE_MS));
  server.reads = [];
  return server;
}

/** Whether the leader answers a lease read in the same turn. */
function answersAtOnce(server: Server): boolean {
  server.reads = [];
  server.read(1, true);
  return server.reads.length === 1;
}

test("rule 48: a leader answers a lease read without a heartbeat round while its lease is valid", () => {
  const a = leased({ answers: "b" });
  a.read(4, true);

  expect(a.reads).toEqual([{ batch: 4, index: 1, refusal: undefined }]);
  expect(a.sent()).toEqual([]);
});

test("rule 48: a lease starts when the heartbeat is sent, not when it is answered", () => {
  const a = leased({ answers: "b" });
  a.timeOut();
  const { round } = a.state.leadership ?? {};
  const sentAt = a.now;
  a.now = sentAt + LEASE_MS - 1;
  a.receive(from("b", 1).heartbeatResponse(round, PROMISE_MS));
  expect(answersAtOnce(a)).toBe(true);

  a.now = sentAt + LEASE_MS;
  expect(answersAtOnce(a)).toBe(false);
});

test("rule 48: each answered heartbeat extends the lease", () => {
  const network = new Network().elect("a");
  const a = network.server("a");
  a.read(0, true);
  network.advance(2 * ELECTION_MS);

  expect(answersAtOnce(a)).toBe(true);
});

test("rule 48: the response to an older heartbeat does not extend the lease", () => {
  const a = leased({ answers: "b" });
  const { round = 0 } = a.state.leadership ?? {};
  const since = a.now;
  for (let count = 0; count < 3; count += 1) a.advance(HEARTBEAT_MS);
  a.receive(from("b", 1).heartbeatResponse(round, PROMISE_MS));
  a.now = since + LEASE_MS;

  expect(answersAtOnce(a)).toBe(false);
});

test("rule 48: without CheckQuorum a lease read waits for a heartbeat round", () => {
  const a = leased({ answers: "bc", options: { checkQuorum: false } });
  expect(answersAtOnce(a)).toBe(false);

  a.receive(from("b", 1).heartbeatResponse(a.state.leadership?.round, PROMISE_MS));
  expect(a.reads).toMatchObject([{ index: 1 }]);
});

test("rule 98: a leader that has sent TimeoutNow answers no lease read in that term, even if the transfer has failed", () => {
  const a = leased({ answers: "bc" });
  a.step({ type: "transfer", target: "b" });
  expect(a.sentOf("TimeoutNow")).toHaveLength(1);
  expect(answersAtOnce(a)).toBe(false);

  for (let passed = 0; passed < 2 * ELECTION_MS; passed += HEARTBEAT_MS) {
    a.advance(HEARTBEAT_MS);
    for (const id of "bc")
      a.receive(from(id, 1).heartbeatResponse(a.state.leadership?.round, PROMISE_MS));
  }
  expect(a.state.leadership?.transfer).toBeUndefined();
  expect(answersAtOnce(a)).toBe(false);
});

test.each([
  ["both", "bd", true],
  ["only the new", "bc", false],
  ["only the old", "de", false],
])(
  "rule 99: a majority of %s voters of a joint configuration has answered",
  (_, answers, expected) => {
    const a = leased({ voters: "abc", outgoing: "ade", answers });
    expect(answersAtOnce(a)).toBe(expected);
  },
);

test("rule 99: learners do not extend a lease", () => {
  expect(answersAtOnce(leased({ learners: "xy", answers: "xy" }))).toBe(false);
});

test("rule 99: the lease needs a majority of a new configuration as soon as the leader has appended it", () => {
  const a = leased({ answers: "b" });
  // The core has no input for membership changes yet, so the test changes the state.
  const larger = { index: 1, configuration: configuration("abcde") };
  (a.state as RaftState).configurations = [...a.state.configurations, larger];

  expect(answersAtOnce(a)).toBe(false);
});

test("a single voter always has a lease", () => {
  const a = leaderInAgreement({ voters: "a" });
  a.now += 10 * ELECTION_MS;
  expect(answersAtOnce(a)).toBe(true);
});

test("a leader that a change has removed has no lease, because the last voter may restart and lead at once", () => {
  const a = leaderInAgreement({ voters: "ab" });
  change(a, { remove: "a" });
  for (const index of [2, 3]) a.receive(from("b", 1).agrees(index));
  expect(activeOn(a)).toBe("b");
  a.read(0, true);
  a.receive(from("b", 1).heartbeatResponse(a.state.leadership?.round, PROMISE_MS));
  expect(answersAtOnce(a)).toBe(false);
});

test("a new leader answers a lease read only after it has committed an entry of its own term", () => {
  const a = leased({ answers: "b", log: [1], commit: 0 });
  expect(a.state.commitIndex).toBe(2);

  const b = new Server({ log: [1, 1], commit: 2, options: { preVote: false } });
  b.timeOut().receive(from("b", 2).vote());
  b.read(0, true).timeOut();
  b.receive(from("b", 2).heartbeatResponse(b.state.leadership?.round, PROMISE_MS));
  expect(answersAtOnce(b)).toBe(false);
});

/** Whether `server` grants a vote in `term` to a candidate with the longest log. */
function votes(server: Server, candidate: string, term: number, isTransfer = false): boolean {
  server.sent();
  server.receive(from(candidate, term).requestVote([9, 9], isTransfer));
  return server.sentOf("RequestVoteResponse").some(({ voteGranted }) => voteGranted);
}

test("rule 103: a higher term does not shorten the time in which a follower refuses to vote", () => {
  const a = follower({ leader: "b", term: 3 });
  // A refused vote shows the higher term.
  a.receive(from("c", 7).vote(false));
  expect(a.state).toMatchObject({ currentTerm: 7, leader: undefined });
  a.now += ELECTION_MS - 1;
  expect(votes(a, "c", 7)).toBe(false);
  expect(votes(a, "c", 8)).toBe(false);
  a.receive(from("c", 8).preVote([9, 9]));
  expect(a.sent()).toMatchObject([{ type: "PreVoteResponse", voteGranted: false }]);

  a.now += 1;
  expect(votes(a, "c", 8)).toBe(true);
});

test("rule 103: a restarted server refuses to vote for one election timeout", () => {
  const a = follower({ leader: "b", term: 3 });
  a.restart();
  a.now += ELECTION_MS - 1;
  expect(votes(a, "c", 4)).toBe(false);

  a.now += 1;
  expect(votes(a, "c", 4)).toBe(true);
});

test("rule 103: a server that has never seen a term votes at once after its start", () => {
  const a = new Server();
  a.restart();
  expect(votes(a, "c", 1)).toBe(true);
});

test("rule 103: a follower votes at once in an election that the leader has asked for", () => {
  const a = follower({ leader: "b", term: 3 });
  a.receive(from("c", 4).vote(false));
  expect(votes(a, "c", 4, true)).toBe(true);
});

test("rule 103: a follower votes at once for the leader that it has heard from, even in a later term", () => {
  const a = follower({ leader: "b", term: 3 });
  a.receive(from("c", 5).vote(false));
  expect(votes(a, "b", 6)).toBe(true);
});

test("rule 103: a leader does not vote for the previous leader that it has heard from", () => {
  const a = follower({ leader: "b", term: 3, log: [3], options: { preVote: false } });
  a.timeOut().receive(from("c", 4).vote());
  expect(a.role).toBe("leader");
  expect(votes(a, "b", 5)).toBe(false);
  expect(a.role).toBe("leader");
});

test("rule 103 (tikv#15035): a restarted follower does not elect another leader while the old one has a lease", () => {
  const network = new Network().elect("a").elect("a");
  const [a, b, c] = [network.server("a"), network.server("b"), network.server("c")];
  network.drops = ({ from: sender, to }) => [sender, to].toSorted().join("") === "ab";
  for (let passed = 0; b.role === "follower"; passed += 1) {
    expect(passed).toBeLessThan(2 * ELECTION_MS);
    network.advance(1);
  }
  // The leader renews its lease with c, which then restarts and is asked for its vote.
  a.read(0, true);
  network.beat("a");
  c.restart();
  b.advance(2 * ELECTION_MS);
  network.settle();

  expect(answersAtOnce(a)).toBe(true);
  expect(b.role).not.toBe("leader");
});
