/** Linearizable reads without a log entry (section 8; thesis 6.4). */

import { expect, test } from "vitest";
import { confirmReads } from "../../../src/core/read-index.ts";
import type { RaftState } from "../../../src/core/state.ts";
import { Network } from "../support/network.ts";
import { from } from "../support/say.ts";
import { HEARTBEAT_MS, Server } from "../support/server.ts";
import { leader, leaderInAgreement } from "../support/story.ts";
import { configuration } from "../support/world.ts";

/** Returns the round of the last heartbeat that `server` has sent. */
function round(server: Server): number {
  return server.sentOf("Heartbeat").at(-1)?.round ?? -1;
}

test("rule 45: a read returns the commit index after a majority has answered its heartbeat round", () => {
  const a = leaderInAgreement({ voters: "abcde" });
  a.read(7);
  const asked = round(a);
  expect(a.reads).toEqual([]);
  a.receive(from("b", 1).heartbeatResponse(asked));
  expect(a.reads).toEqual([]);
  a.receive(from("c", 1).heartbeatResponse(asked));
  expect(a.reads).toEqual([{ batch: 7, index: 1, refusal: undefined }]);
});

test("rule 45: a new leader confirms a read only after it has committed an entry of its own term", () => {
  const a = leader({ log: [1, 1], commit: 2, term: 1 });
  a.read();
  a.advance(HEARTBEAT_MS);
  a.receive(from("b", 2).heartbeatResponse(round(a)));
  expect(a.reads).toEqual([]);
  // The no-op entry is committed now, so the round for the read starts.
  a.receive(from("b", 2).agrees(3));
  const asked = round(a);
  expect(a.reads).toEqual([]);
  a.receive(from("b", 2).heartbeatResponse(asked));
  expect(a.reads).toMatchObject([{ index: 3 }]);
});

test("rule 45: the response to a heartbeat from before the read does not confirm the read", () => {
  const a = leaderInAgreement();
  a.read(1);
  const first = round(a);
  a.read(2);
  const second = round(a);
  expect(second).toBeGreaterThan(first);
  a.receive(from("b", 1).heartbeatResponse(first));
  expect(a.reads).toMatchObject([{ batch: 1 }]);
  a.receive(from("b", 1).heartbeatResponse(second));
  expect(a.reads).toMatchObject([{ batch: 1 }, { batch: 2 }]);
});

test("rule 45: a heartbeat response from an earlier term does not confirm a read", () => {
  const a = leaderInAgreement();
  a.read(1);
  a.receive(from("b", 4).heartbeat());
  a.now += 1000;
  a.timeOut().receive(from("b", 5).vote()).receive(from("b", 5).agrees(2));
  a.read(2);
  const asked = round(a);
  a.receive(from("b", 1).heartbeatResponse(asked)).receive(from("c", 4).heartbeatResponse(asked));
  expect(a.reads).toEqual([{ batch: 1, index: undefined, refusal: "not leader" }]);
});

test("rule 45: the response to an old heartbeat does not confirm a read after the leader was elected again", () => {
  const network = new Network().elect("a");
  const [a, b] = [network.server("a"), network.server("b")];
  a.read(1);
  const late = a.sentOf("Heartbeat").filter(({ to }) => to === "b");
  network.elect("c").elect("a");
  for (const message of late) b.receive(message);
  network.settle();

  expect(late).toMatchObject([{ round: 2 }]);

  // From now on the others could elect a new leader and commit entries.
  network.isolate("a");
  a.read(2);
  expect(a.state.leadership?.round).toBe(2);
  network.settle();
  expect(a.role).toBe("leader");
  expect(a.reads.filter(({ batch }) => batch === 2)).toEqual([]);
});

test("rule 45: responses of learners do not confirm a read", () => {
  const a = leaderInAgreement({ learners: "xy" });
  a.read();
  const asked = round(a);
  for (const id of ["x", "y"]) a.receive(from(id, 1).heartbeatResponse(asked));
  expect(a.reads).toEqual([]);
});

test("rules 39 and 45: a read in a joint configuration needs both majorities", () => {
  const a = leaderInAgreement({ voters: "abc", outgoing: "ade" });
  a.read();
  const asked = round(a);
  a.receive(from("b", 1).heartbeatResponse(asked)).receive(from("c", 1).heartbeatResponse(asked));
  expect(a.reads).toEqual([]);
  a.receive(from("d", 1).heartbeatResponse(asked));
  expect(a.reads).toHaveLength(1);
});

test("rule 45: reads of one turn share a heartbeat round, even if their batch numbers are equal", () => {
  const a = leaderInAgreement().hold("turns");
  a.read(9).read(9);
  a.release("turns");
  expect(a.sentOf("Heartbeat")).toHaveLength(2);
  a.receive(from("b", 1).heartbeatResponse(a.state.leadership?.round));
  expect(a.reads).toHaveLength(2);
});

test("rule 45: the response to a later heartbeat confirms a read whose own round was lost", () => {
  const a = leaderInAgreement();
  a.read();
  const asked = round(a);
  a.advance(HEARTBEAT_MS);
  const next = round(a);
  expect(next).toBeGreaterThan(asked);
  a.receive(from("c", 1).heartbeatResponse(next));
  expect(a.reads).toHaveLength(1);
});

test("rule 46: a read can be confirmed before its index is applied", () => {
  const a = leaderInAgreement().hold("applies");
  a.propose("x").receive(from("b", 1).agrees(2));
  a.read();
  a.receive(from("b", 1).heartbeatResponse(round(a)));
  expect(a.reads).toMatchObject([{ index: 2 }]);
  expect(a.state.lastApplied).toBeLessThan(2);
});

test("rule 47: a new configuration can confirm a waiting read", () => {
  const a = leaderInAgreement({ voters: "abcde" }).hold("turns");
  a.read();
  a.turn();
  a.receive(from("b", 1).heartbeatResponse(round(a)));
  a.turn();
  expect(a.reads).toEqual([]);

  // The core has no input for membership changes yet, so the test changes a copy of the state.
  const state = a.raft.clone().state as RaftState;
  const smaller = { index: 1, configuration: configuration("abc") };
  state.configurations = [...state.configurations, smaller];
  if (state.leadership === undefined) throw new Error("it leads");
  confirmReads(state, state.leadership);
  expect(state.outbox.reads).toMatchObject([{ index: 1 }]);
});

test("a single voter confirms its reads without other members", () => {
  const a = leader({ voters: "a" });
  a.read();
  expect(a.reads).toMatchObject([{ index: 1 }]);
});

test("a server refuses reads if it knows no leader or steps down", () => {
  const a = new Server();
  expect(a.read(3).reads).toEqual([{ batch: 3, index: undefined, refusal: "not leader" }]);
  const b = leaderInAgreement();
  b.read(4).receive(from("b", 9).heartbeat());
  expect(b.reads).toEqual([{ batch: 4, index: undefined, refusal: "not leader" }]);
});

test("a leader refuses further reads as overloaded if maxPendingReads of them wait", () => {
  const a = leaderInAgreement({ options: { maxPendingReads: 2 } });
  a.read(1).read(2).read(3);
  expect(a.reads).toEqual([{ batch: 3, index: undefined, refusal: "overloaded" }]);
});

test("reads are confirmed in the order of their arrival", () => {
  const a = leaderInAgreement();
  a.read(1).read(2).read(3);
  a.receive(from("b", 1).heartbeatResponse(round(a)));
  expect(a.reads.map(({ batch }) => batch)).toEqual([1, 2, 3]);
});
