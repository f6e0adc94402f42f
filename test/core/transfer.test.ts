/** Leadership transfer (thesis 3.10). */

import { expect, test } from "vitest";
import { change, activeOn } from "./support/change.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { ELECTION_MS, Server } from "./support/server.ts";
import { follower, leaderInAgreement } from "./support/story.ts";
import { configuration, configurationEntry } from "./support/world.ts";

function transfer(server: Server, target: string): Server {
  return server.step({ type: "transfer", target });
}

function asked(server: Server): string[] {
  return server.sentOf("TimeoutNow").map(({ to }) => to);
}

test("rule 50: the leader sends TimeoutNow at once if the target has the whole log", () => {
  expect(asked(transfer(leaderInAgreement(), "b"))).toEqual(["b"]);
});

test("rule 50: the leader sends TimeoutNow only after the target has the whole log", () => {
  const a = leaderInAgreement().propose("x", "y");
  expect(asked(transfer(a, "b"))).toEqual([]);
  expect(asked(a.receive(from("b", 1).agrees(2)))).toEqual([]);
  expect(asked(a.receive(from("b", 1).agrees(3)))).toEqual(["b"]);
});

test("rule 50: the leader refuses new commands during a transfer", () => {
  const a = transfer(leaderInAgreement().propose("x"), "b").propose("y");
  expect(a.proposed.at(-1)).toMatchObject({ accepted: 0, refusal: "transferring" });
});

test("rule 50: a transfer to a learner, an unknown server or the leader itself is ignored", () => {
  const a = leaderInAgreement({ learners: "x" });
  for (const target of ["x", "z", "a"]) expect(asked(transfer(a, target))).toEqual([]);
  expect(a.propose("x").proposed.at(-1)).toMatchObject({ accepted: 1 });
});

test("rule 50: a transfer ends after an election timeout, and the leader accepts commands again", () => {
  const a = transfer(leaderInAgreement(), "b");
  a.receive(from("c", 1).heartbeatResponse()).advance(ELECTION_MS - 1);
  expect(a.propose("x").proposed.at(-1)).toMatchObject({ refusal: "transferring" });
  a.receive(from("c", 1).heartbeatResponse()).advance(1);
  expect(a.role).toBe("leader");
  expect(a.propose("y").proposed.at(-1)).toMatchObject({ accepted: 1 });
});

test("rule 50: a learner that receives TimeoutNow does not start an election", () => {
  const a = new Server({ voters: "bc", learners: "a", term: 1 });
  a.receive(from("b", 1).timeoutNow());
  expect(a.role).toBe("follower");
});

test("rule 50: a server whose removal is in its log, even uncommitted, ignores TimeoutNow", () => {
  const removal = configurationEntry({ term: 1, index: 1 }, configuration("bc"));
  const a = new Server({ log: [removal], term: 1 }).receive(from("b", 1).timeoutNow());
  expect(a.role).toBe("follower");
});

test("a server ignores TimeoutNow if its disk is stuck or if it is the leader", () => {
  const a = follower({ leader: "b", term: 1 }).hold("writes");
  a.receive(from("b", 1).append({ terms: [1] }));
  a.now += ELECTION_MS;
  expect(a.receive(from("b", 1).timeoutNow()).role).toBe("follower");
  expect(leaderInAgreement().receive(from("b", 1).timeoutNow()).role).toBe("leader");
});

test("rule 51: a second transfer to the same target changes nothing", () => {
  const a = transfer(leaderInAgreement(), "b");
  const before = a.state.leadership?.transfer;
  a.now += 50;
  transfer(a, "b");
  expect(a.state.leadership?.transfer).toEqual(before);
  expect(asked(a)).toEqual(["b"]);
});

test("rule 51: a transfer to another target replaces the first one", () => {
  const a = leaderInAgreement().propose("x");
  transfer(transfer(a, "b"), "c");
  expect(asked(a.receive(from("b", 1).agrees(2)))).toEqual([]);
  expect(asked(a.receive(from("c", 1).agrees(2)))).toEqual(["c"]);
});

test("a transfer without a target goes to the voter with the longest log", () => {
  const a = leaderInAgreement({ voters: "abcd", learners: "x" }).propose("x");
  for (const id of ["x", "c"]) a.receive(from(id, 1).agrees(2));
  expect(asked(a.step({ type: "transfer", target: undefined }))).toEqual(["c"]);
});

test("a transfer without a target goes to the voter that has responded last if several have the whole log", () => {
  const a = leaderInAgreement({ voters: "abcd" });
  a.now += 1;
  a.receive(from("d", 1).heartbeatResponse());
  expect(asked(a.step({ type: "transfer", target: undefined }))).toEqual(["d"]);
});

test("rule 50: a transfer to a member that a pending change removes or has not added yet is ignored", () => {
  const a = leaderInAgreement();
  change(a, { add: "d", remove: "c" });
  for (const id of ["b", "c", "d"]) a.receive(from(id, 1).agrees(2));
  expect(activeOn(a)).toBe("abd|abc");
  for (const id of ["b", "c", "d"]) a.receive(from(id, 1).heartbeatResponse());
  transfer(a, "c");
  expect(a.state.leadership?.transfer).toBeUndefined();
  transfer(a, "d");
  expect(a.state.leadership?.transfer).toMatchObject({ target: "d" });
});

test("a change waits while the leadership is being transferred", () => {
  const a = leaderInAgreement();
  change(a, { remove: "c" });
  transfer(a, "b").receive(from("b", 1).agrees(2));
  expect(a.raft.status().waitsFor).toEqual({ type: "transfer" });
  for (const id of ["b", "c"]) a.receive(from(id, 1).heartbeatResponse());
  a.advance(ELECTION_MS);
  a.receive(from("b", 1).heartbeatResponse());
  expect(activeOn(a)).toBe("ab|abc");
});

test("a follower that was behind becomes leader after the transfer has sent it the missing entries", () => {
  const network = new Network().elect("a").isolate("b");
  network.server("a").propose("x", "y");
  network.settle().heal().beat("a").beat("a");
  transfer(network.server("a"), "b");
  network.settle();
  expect(network.all().map(({ role }) => role)).toEqual(["follower", "leader", "follower"]);
  expect(network.server("b").state.currentTerm).toBe(2);
});

test("a follower ignores a transfer request", () => {
  expect(asked(transfer(new Server(), "b"))).toEqual([]);
});
