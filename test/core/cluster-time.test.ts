/** Cluster time, and how a new leader continues it. */

import { expect, test } from "vitest";
import type { Message } from "../../src/core/message.ts";
import { from, snapshotAt } from "./support/say.ts";
import { HEARTBEAT_MS, type Server } from "./support/server.ts";
import { follower, leader } from "./support/story.ts";
import { entry } from "./support/world.ts";

/** Returns a follower of b whose only entry has the time 1. */
function followerOfB(): Server {
  return follower({ leader: "b", term: 1, log: [1], options: { preVote: false } });
}

/** Makes the server the leader of the next term. Returns the time of its first entry. */
function timeOfNextLeader(server: Server): number | undefined {
  server.timeOut();
  server.receive(from("c", server.state.currentTerm).vote());
  expect(server.role).toBe("leader");
  return server.state.log.tail.at(-1)?.time;
}

test("a leader adds the time since its election to the last time in its log, in entries and heartbeats", () => {
  const a = leader({ log: [1, 1, 1], term: 1 });
  a.advance(7).propose("x");
  expect(a.state.log.tail.map(({ time }) => time)).toEqual([3, 10]);
  a.advance(HEARTBEAT_MS - 7);
  expect(a.sentOf("Heartbeat").map(({ time }) => time)).toEqual([13, 13]);
});

test("a new leader continues from the last heartbeat of an idle leader, without the time since then", () => {
  const a = followerOfB();
  a.receive(from("b", 1).heartbeat(0, 1, 5000));
  a.now += 100_000;
  expect(timeOfNextLeader(a)).toBe(5000);
});

test("a late heartbeat does not lower the cluster time of a follower", () => {
  const a = followerOfB();
  a.receive(from("b", 1).heartbeat(0, 2, 5000));
  a.receive(from("b", 1).heartbeat(0, 1, 4000));
  expect(timeOfNextLeader(a)).toBe(5000);
});

test("a new leader continues from its last entry if no heartbeat had a higher time", () => {
  const a = followerOfB();
  const entries = [{ ...entry({ term: 1, index: 2 }), time: 6000 }];
  a.receive(from("b", 1).append({ prev: [1, 1], entries }));
  a.receive(from("b", 1).heartbeat(0, 1, 5000));
  expect(timeOfNextLeader(a)).toBe(6000);
});

test("a server that has restarted continues from its last entry if it hears from no leader", () => {
  const a = followerOfB();
  a.receive(from("b", 1).heartbeat(0, 1, 5000));
  expect(timeOfNextLeader(a.restart())).toBe(1);
});

test("a candidate's request for votes does not change the cluster time of a follower", () => {
  const a = followerOfB();
  a.receive(from("b", 1).heartbeat(0, 1, 5000));
  a.now += 1000;
  a.receive(from("c", 2).requestVote([1, 1]));
  expect(a.state.currentTerm).toBe(2);
  expect(timeOfNextLeader(a)).toBe(5000);
});

// a has led term 2 for 90 ms, and its last entry has the time 1.
test.each<[string, Message, number]>([
  ["a heartbeat", from("b", 3).heartbeat(0, 1, 20), 1],
  ["an append without entries", from("b", 3).append({ prev: [1, 1] }), 1],
  ["a snapshot", from("b", 3).install(snapshotAt([3, 50])), 50],
])(
  "a deposed leader that leads again forgets its own time after %s of the next leader",
  (_, message, time) => {
    const a = leader({ log: [1], term: 1, snapshots: new Map() });
    a.advance(90).receive(message);
    expect(timeOfNextLeader(a)).toBe(time);
  },
);

test("a new leader ignores the heartbeats of a leader that may lack its last entry", () => {
  const a = followerOfB();
  a.receive(from("c", 2).heartbeat(0, 1, 5000));
  expect(timeOfNextLeader(a)).toBe(1);
  a.receive(from("c", 4).append({ prev: [1, 1], terms: [4] }));
  a.receive(from("c", 4).heartbeat(0, 1, 6000));
  expect(timeOfNextLeader(a)).toBe(6000);
});

test("a leader that loses its majority and leads again without another leader in between continues from its last heartbeat", () => {
  const a = leader({ log: [1], term: 1 });
  // Its votes count as responses in the first check of its majority, after 100 ms.
  a.advance(200);
  expect(a.role).toBe("follower");
  expect(timeOfNextLeader(a)).toBe(191);
});
