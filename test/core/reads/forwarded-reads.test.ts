/** Linearizable reads on followers and learners (thesis 6.4). */

import { expect, test } from "vitest";
import type { ReadIndex } from "../../../src/core/message.ts";
import { termToConfirm, confirmedIndex } from "../../../src/core/read-index.ts";
import type { RaftState } from "../../../src/core/state.ts";
import { Network } from "../support/network.ts";
import { from } from "../support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, Server, type Setup } from "../support/server.ts";
import { follower, leader, leaderInAgreement } from "../support/story.ts";
import { configuration } from "../support/world.ts";

/** Returns the last request for a read index that `server` has sent. */
function request(server: Server): ReadIndex {
  const last = server.sentOf("ReadIndex").at(-1);
  if (last === undefined) throw new Error("no request was sent");
  return last;
}

const REFUSED = { index: undefined, refusal: "not leader" };

test.each(["b", "x"])("rule 49: a read on %s returns the commit index of the leader", (id) => {
  const network = new Network({ learners: "x" }).elect("a");
  const [a, other] = [network.server("a"), network.server(id)];
  a.propose("x", "y");
  network.settle();
  other.read(5);
  network.settle();

  expect(other.reads).toEqual([{ batch: 5, index: 3, refusal: undefined }]);
  expect(other.state.commitIndex).toBe(3);
});

test.each<readonly [string, Setup]>([
  ["one of five voters", { voters: "abcde" }],
  ["a learner", { voters: "acd", learners: "b" }],
  ["only one of the new voters", { voters: "abc", outgoing: "acd" }],
])("rule 49: the leader answers %s only after a majority has confirmed it", (_, setup) => {
  const a = leaderInAgreement(setup);
  expect(confirmedIndex(a.state, { id: "b", term: 1 })).toBeUndefined();
  a.receive(from("b", 1).readIndex(7));
  const { round } = a.state.leadership ?? {};
  expect(a.sentOf("ReadIndexResponse")).toEqual([]);
  for (const id of "cd") a.receive(from(id, 1).heartbeatResponse(round));
  expect(a.sentOf("ReadIndexResponse")).toMatchObject([{ to: "b", request: 7 }]);
  expect(a.reads).toEqual([]);
});

test("rule 49: the leader answers at once if it and the follower are a majority", () => {
  const a = leaderInAgreement().receive(from("b", 1).readIndex(7));
  expect(a.sent()).toMatchObject([
    { type: "ReadIndexResponse", to: "b", request: 7, index: 1, leaderCommit: 1 },
  ]);
});

test("rule 49: a confirmation confirms only the leader of its term, after its first commit", () => {
  const network = new Network().elect("a");
  const indexAt = (server: string, id: string, term: number) =>
    confirmedIndex(network.server(server).state, { id, term });

  expect(indexAt("a", "b", 1)).toBe(1);
  for (const term of [0, 2]) expect(indexAt("a", "b", term)).toBeUndefined();
  for (const id of ["a", "stranger"]) expect(indexAt("a", id, 1)).toBeUndefined();
  expect(indexAt("c", "b", 1)).toBeUndefined();
  expect(confirmedIndex(leader().state, { id: "b", term: 1 })).toBeUndefined();
});

test.each([
  ["b", "abc", 1],
  ["a", "abc", undefined],
  ["x", "abc", undefined],
  ["b", "abcde", undefined],
])(
  "rule 49: as a confirmation for the leader a, %s with the voters %s has the term %s",
  (id, voters, term) => {
    const network = new Network({ voters, learners: "x" }).elect("a");
    expect(termToConfirm(network.server(id).state)).toBe(term);
  },
);

test("rule 48: the leader answers a lease read of a follower at once while its lease is valid", () => {
  const a = leaderInAgreement({ voters: "abcde" });
  a.receive(from("b", 1).readIndex(6, true));
  for (const id of "cd") a.receive(from(id, 1).heartbeatResponse(a.state.leadership?.round, 40));
  a.sent();
  a.receive(from("b", 1).readIndex(7, true));
  expect(a.sent()).toMatchObject([{ type: "ReadIndexResponse", request: 7, index: 1 }]);
});

test("a follower asks once for all reads of a turn, and needs no lease if one read must not use it", () => {
  const a = follower({ leader: "b", term: 1 }).hold("turns");
  a.read(1, true).read(2, true).release("turns");
  expect(a.sent()).toMatchObject([{ type: "ReadIndex", to: "b", lease: true }]);

  a.read(3);
  const { request: number, lease } = request(a);
  expect(lease).toBe(false);
  a.receive(from("b", 1).readIndexResponse(number, 4));
  a.receive(from("b", 1).append({ terms: [1, 1, 1, 1], commit: 4 }));
  expect(a.reads.map(({ batch, index }) => [batch, index])).toEqual([
    [1, 4],
    [2, 4],
    [3, 4],
  ]);
});

test("an answer does not count for reads that arrived after its request", () => {
  const a = follower({ leader: "b", term: 1 });
  const first = request(a.read(1));
  a.read(2);
  a.receive(from("b", 1).append({ terms: [1], commit: 1 }));
  a.receive(from("b", 1).readIndexResponse(first.request, 1));

  expect(a.reads).toMatchObject([{ batch: 1, index: 1 }]);
});

test("rule 49: a follower waits until it knows that the read index is committed", () => {
  const a = follower({ leader: "b", term: 1 });
  const { request: number } = request(a.read(1));
  a.receive(from("b", 1).append({ terms: [1, 1] }));
  a.receive(from("b", 1).readIndexResponse(number, 2, 1));
  expect(a.reads).toEqual([]);
  a.receive(from("b", 1).heartbeat(2));
  expect(a.reads).toMatchObject([{ index: 2 }]);
});

test("rule 49: a follower ignores an answer of an earlier term or of an earlier process", () => {
  const a = follower({ leader: "b", term: 1 });
  const old = request(a.read(1));
  a.receive(from("c", 2).append({ terms: [2], commit: 1 }));
  a.read(2);
  a.receive(from("b", 1).readIndexResponse(old.request + 1, 1));
  expect(a.reads).toMatchObject([{ batch: 1, ...REFUSED }]);

  const before = request(a);
  a.restart().receive(from("c", 2).heartbeat());
  a.read(3);
  a.receive(from("c", 2).readIndexResponse(before.request, 1));
  expect(a.reads).toEqual([]);
  a.receive(from("c", 2).readIndexResponse(request(a).request, 1, 1));
  expect(a.reads).toMatchObject([{ batch: 3, index: 1 }]);
});

test("rule 101: a follower repeats a lost request, and refuses the read after two election timeouts", () => {
  const a = follower({ leader: "b", term: 1 });
  const first = request(a.read(1));
  let requests = 0;
  for (let passed = 0; passed < 2 * ELECTION_MS; passed += HEARTBEAT_MS) {
    expect(a.reads).toEqual([]);
    a.now += HEARTBEAT_MS;
    a.receive(from("b", 1).heartbeat());
    requests += a.sentOf("ReadIndex").filter((each) => each.request > first.request).length;
  }

  expect(requests).toBe((2 * ELECTION_MS) / HEARTBEAT_MS - 1);
  expect(a.reads).toMatchObject([REFUSED]);
});

test.each(["abc", "bcd"])("rule 101: a read ends if the leader is silent (voters %s)", (voters) => {
  const learners = voters.includes("a") ? "" : "a";
  const a = follower({ leader: "b", term: 1, voters, learners });
  a.read(1).advance(4 * ELECTION_MS);
  expect(a.reads).toMatchObject([REFUSED]);
});

test("rule 101: a read ends if its server becomes the leader", () => {
  const network = new Network().elect("a");
  const b = network.server("b");
  network.isolate("a");
  b.read(1);
  network.elect("b");
  expect(b.reads).toMatchObject([REFUSED]);
});

test("rule 101: a refusal of the leader ends the read", () => {
  const a = leaderInAgreement({ options: { maxPendingReads: 1 } });
  a.read(1).receive(from("b", 1).readIndex(7));
  expect(a.sentOf("ReadIndexResponse")).toMatchObject([{ to: "b", request: 7, index: 0 }]);

  const b = follower({ leader: "b", term: 1 });
  const { request: number } = request(b.read(1));
  b.receive(from("b", 1).readIndexResponse(number, 0));
  expect(b.reads).toEqual([{ batch: 1, index: undefined, refusal: "overloaded" }]);
});

test("a follower refuses further reads as overloaded if maxPendingReads of them wait", () => {
  const a = follower({ leader: "b", term: 1, options: { maxPendingReads: 1 } });
  a.read(1).read(2);
  expect(a.reads).toEqual([{ batch: 2, index: undefined, refusal: "overloaded" }]);
});

test("a leader of an earlier term learns the new term from the answer to a request", () => {
  const a = new Server({ term: 5 });
  a.receive(from("b", 3).readIndex(7));
  expect(a.sent()).toMatchObject([{ type: "ReadIndexResponse", term: 5, request: 0, index: 0 }]);
});

test("rule 102: a server that its committed configuration does not list refuses reads", () => {
  const a = follower({ leader: "b", term: 1 });
  a.receive(from("b", 1).append({ terms: [1], commit: 1 }));
  const removed = { index: 1, configuration: configuration("bcd") };
  // The core has no input for membership changes yet, so the test changes the state.
  (a.state as RaftState).configurations = [...a.state.configurations, removed];
  const { request: number } = request(a.read(1));
  a.receive(from("b", 1).readIndexResponse(number, 1));
  expect(a.reads).toMatchObject([REFUSED]);
});
