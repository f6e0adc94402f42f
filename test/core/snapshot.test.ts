/** Snapshots (section 7): taking, installing and sending them. */

import { expect, test } from "vitest";
import { Network } from "./support/network.ts";
import type { PeerStatus } from "../../src/core/status.ts";
import { from, snapshotAt } from "./support/say.ts";
import { Server } from "./support/server.ts";
import { follower, leader, leaderInAgreement } from "./support/story.ts";
import { configuration, configurationEntry, run } from "./support/world.ts";

function peer(server: Server, id = "b"): PeerStatus | undefined {
  return server.raft.status().peers.find((each) => each.id === id);
}

/** Returns a leader that is sending its snapshot at index 9 to `b`, whose log is empty. */
function sending(): Server {
  const a = leader({ snapshot: { term: 1, index: 9 }, log: [1] });
  a.receive(from("c", 2).agrees(11));
  a.receive(from("b", 2).refuses(10, [0, 0]));
  a.sent();
  return a;
}

test("rule 52: one write switches to a new snapshot and compacts the log", () => {
  const a = new Server({ log: run(1, 5), commit: 5, term: 1 }).hold("writes").snapshot(3);
  expect(a.writes).toMatchObject([
    { snapshot: { lastIncluded: { term: 1, index: 5 } }, compactTo: { term: 1, index: 3 } },
  ]);
  a.finishWrite();
  expect(a.disk.compacted).toEqual({ term: 1, index: 3 });
  expect(a.restart().applied).toHaveLength(5);
});

test("rule 52: a snapshot above the applied index stops the server", () => {
  const a = new Server({ log: run(1, 5), commit: 3, term: 1 });
  const taken = { type: "snapshotTaken", id: "s", index: 4, time: 0, compactTo: 4 } as const;
  expect(() => a.step(taken)).toThrow("only applied entries");
});

test("rule 59: a leader sends entries instead of the snapshot if compaction has kept them", () => {
  const a = leaderInAgreement({ log: run(1, 5), term: 1 }).snapshot(2);
  expect(a.state.log.compacted.index).toBe(2);
  a.receive(from("b", 2).refuses(6, [1, 2]));
  expect(a.sendSnapshots).toEqual([]);
});

test("rule 59: the log is compacted at most up to the snapshot", () => {
  const a = new Server({ log: run(1, 5), commit: 3, term: 1 }).snapshot(99);
  expect(a.state.log.compacted.index).toBe(3);
});

test("an older snapshot than the current one is ignored", () => {
  const a = new Server({ log: run(1, 5), commit: 5, term: 1 }).snapshot(5);
  const { snapshot } = a.state;
  a.step({ type: "snapshotTaken", id: "late", index: 4, time: 0, compactTo: 4 });
  expect(a.state.snapshot).toBe(snapshot);
});

test("a snapshot at the same index replaces the current one, as after a repair", () => {
  const a = new Server({ log: run(1, 5), commit: 5, term: 1 }).snapshot(5);
  a.step({ type: "snapshotTaken", id: "repaired", index: 5, time: 0, compactTo: 4 });
  expect(a.state.snapshot.id).toBe("repaired");
});

test("rule 53: a snapshot above the last index replaces the whole log in one write", () => {
  const a = follower({ leader: "b", term: 3, log: run(1, 4) }).hold("writes");
  a.receive(from("b", 3).install(snapshotAt([2, 9])));
  expect(a.writes).toMatchObject([
    { snapshot: { lastIncluded: { term: 2, index: 9 } }, truncateFrom: undefined, entries: [] },
  ]);
  a.finishWrite();
  expect(a.state).toMatchObject({ commitIndex: 9, lastApplied: 9 });
  expect(a.disk).toMatchObject({ compacted: { term: 2, index: 9 }, entries: [] });
});

test("rule 53: entries that conflict with the snapshot are removed in the same write", () => {
  const a = follower({ leader: "b", term: 3, log: run(1, 9) }).hold("writes");
  a.receive(from("b", 3).install(snapshotAt([2, 5])));
  expect(a.writes).toMatchObject([{ truncateFrom: 6, snapshot: { lastIncluded: { index: 5 } } }]);
  a.finishWrite();
  expect(a.disk).toMatchObject({ compacted: { term: 2, index: 5 }, entries: [] });
  expect(a.lastIndex).toBe(5);
});

test("rule 53: entries that follow the snapshot's last entry are kept", () => {
  const a = follower({ leader: "b", term: 3, log: [1, 2, 2, 2] });
  a.receive(from("b", 3).install(snapshotAt([2, 2])));
  expect(a.lastIndex).toBe(4);
  expect(a.state.commitIndex).toBe(2);
  expect(a.sentOf("InstallSnapshotResponse")).toMatchObject([{ matchIndex: 2 }]);
});

test("rule 53: a snapshot at or below the commit index is acknowledged and ignored", () => {
  const a = follower({ leader: "b", term: 3, log: [1, 2, 2, 2], commit: 4 });
  a.receive(from("b", 3).install(snapshotAt([2, 3])));
  expect(a.state.snapshot.lastIncluded.index).toBe(0);
  expect(a.sentOf("InstallSnapshotResponse")).toMatchObject([{ matchIndex: 4 }]);
});

test("rule 53: a snapshot below the current one is acknowledged and ignored", () => {
  const a = follower({ leader: "b", term: 3, snapshot: { term: 2, index: 7 } });
  a.receive(from("b", 3).install(snapshotAt([2, 5])));
  expect(a.state.snapshot.lastIncluded.index).toBe(7);
  expect(a.sentOf("InstallSnapshotResponse")).toMatchObject([{ matchIndex: 7 }]);
});

test("rule 53: a server stops if a snapshot conflicts with its committed entries", () => {
  const a = follower({ leader: "b", term: 3, log: [1, 2, 2, 2], commit: 4 });
  expect(() => a.receive(from("b", 3).install(snapshotAt([1, 3])))).toThrow(
    "same terms as the committed entries",
  );
});

test("rule 53: entries that arrive during the switch to a snapshot are stored after it", () => {
  const a = follower({ leader: "b", term: 3, log: run(1, 9) }).hold("writes");
  a.receive(from("b", 3).install(snapshotAt([2, 5])));
  a.receive(from("b", 3).append({ prev: [2, 5], terms: [3, 3] }));
  a.finishWrite().finishWrite();
  expect(a.disk.entries.map(({ term, index }) => [term, index])).toEqual([
    [3, 6],
    [3, 7],
  ]);
});

test("rules 6 and 53: a write from before a snapshot does not make later entries durable", () => {
  const a = follower({ leader: "b", term: 3 }).hold("writes");
  a.receive(from("b", 3).append({ terms: [1, 1, 1, 1] }));
  a.receive(from("b", 3).install(snapshotAt([2, 3])));
  a.receive(from("b", 3).append({ prev: [2, 3], terms: [3] }));
  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(0);
  expect(a.state.lastApplied).toBe(0);
  a.finishWrite();
  expect(a.state.log.durableIndex).toBe(4);
});

test("rule 55: a server that crashes before the switch is durable restarts with its old log", () => {
  const a = follower({ leader: "b", term: 3, log: run(1, 4) }).hold("writes");
  a.receive(from("b", 3).install(snapshotAt([2, 9])));
  a.restart(0);
  expect(a.state).toMatchObject({ commitIndex: 0, snapshot: { lastIncluded: { index: 0 } } });
  expect(a.lastIndex).toBe(4);
});

test("rule 56: a snapshot contains the configuration at its index, also a joint one", () => {
  const log = [
    configurationEntry({ term: 1, index: 1 }, configuration("abcd", "abc")),
    configurationEntry({ term: 1, index: 2 }, configuration("abcd")),
  ];
  const a = new Server({ log, commit: 1, term: 1 }).snapshot();
  expect(a.state.snapshot.configuration).toEqual({
    index: 1,
    configuration: configuration("abcd", "abc"),
  });
  // The later configuration remains active.
  expect(a.raft.status().configuration).toEqual(configuration("abcd"));
  expect(a.restart().raft.status().configuration).toEqual(configuration("abcd"));
});

test("rule 57: a snapshot is restored after the current apply task has ended", () => {
  const a = follower({ leader: "b", term: 3, log: run(1, 4) }).hold("applies");
  a.receive(from("b", 3).heartbeat(4));
  expect(a.applyTask).toMatchObject({ type: "entries", from: 1, to: 4 });
  a.receive(from("b", 3).install(snapshotAt([2, 9])));
  expect(a.applyTask).toMatchObject({ type: "entries", from: 1, to: 4 });
  a.step({ type: "applied", index: 2 });
  a.applyTask = undefined;
  a.turn();
  expect(a.state.applying).toBe(9);
});

test("rule 57: a server stops if the applied index decreases or exceeds the task", () => {
  const a = follower({ leader: "b", term: 1, log: run(1, 4) }).hold("applies");
  a.receive(from("b", 1).heartbeat(4));
  expect(() => a.step({ type: "applied", index: 5 })).toThrow("lastApplied stays within");
  const b = follower({ leader: "b", term: 1, log: run(1, 4), commit: 2 }).hold("applies");
  b.receive(from("b", 1).append({ prev: [1, 4], commit: 4 }));
  expect(b.applyTask).toMatchObject({ from: 3, to: 4 });
  expect(() => b.step({ type: "applied", index: 1 })).toThrow("lastApplied stays within");
});

test("a restarted server first restores its snapshot", () => {
  const a = new Server({ log: run(1, 5), commit: 5, term: 1 }).snapshot(2);
  a.hold("applies").restart();
  expect(a.applyTask).toMatchObject({ type: "restore" });
});

test("rule 58: a successful append response that reaches the leader's log ends the snapshot transfer", () => {
  const a = sending();
  expect(peer(a)).toMatchObject({ mode: "snapshot" });
  a.receive(from("b", 2).agrees(9));
  expect(peer(a)).toMatchObject({ mode: "replicate", matchIndex: 9 });
});

test("rule 37: the response to a snapshot of an earlier term does not change the progress", () => {
  const a = leader({ snapshot: { term: 1, index: 9 }, log: [1] });
  const before = peer(a);
  a.receive(from("b", 2).installed(0));
  expect(peer(a)).toEqual({ ...before, lastContactMs: 0 });
  expect(a.sendSnapshots).toEqual([]);
});

test("rule 58: a successful append response below the leader's log does not end the snapshot transfer", () => {
  const a = sending();
  a.receive(from("b", 2).agrees(8));
  expect(peer(a)).toMatchObject({ mode: "snapshot", matchIndex: 8 });
  // The snapshot is not sent a second time.
  expect(a.sendSnapshots).toHaveLength(1);
});

test("rule 58: a follower gets the next snapshot at once if the log was compacted during the transfer", () => {
  const a = sending();
  a.propose("x").receive(from("c", 2).agrees(12));
  a.snapshot();
  expect(a.sendSnapshots).toHaveLength(1);
  // The transfer has not ended, because the response to the last chunk was lost.
  a.receive(from("b", 2).installed(9));
  expect(a.sendSnapshots[1]).toMatchObject({
    peer: "b",
    snapshot: { lastIncluded: { index: 12 } },
  });
});

test("rule 58: a follower that is receiving a snapshot gets no entries", () => {
  const a = sending();
  a.propose("x").receive(from("b", 2).heartbeatResponse());
  expect(a.sentOf("AppendEntries").filter(({ to }) => to === "b")).toEqual([]);
});

test("rule 58: a leader sends the entries after the snapshot when it has been delivered", () => {
  const a = sending();
  const id = a.state.snapshot.id;
  a.step({ type: "snapshotSent", peer: "b", id, delivered: true });
  expect(peer(a)).toMatchObject({ mode: "probe", nextIndex: 10 });
  a.receive(from("b", 2).installed(9));
  expect(peer(a)).toMatchObject({ mode: "replicate", nextIndex: 12 });
  expect(a.sentOf("AppendEntries")[0]).toMatchObject({ to: "b", prevLog: { index: 9 } });
});

test("rule 33: a lost snapshot is sent again after the next heartbeat response", () => {
  const a = sending();
  a.sendSnapshots = [];
  a.step({ type: "snapshotSent", peer: "b", id: a.state.snapshot.id, delivered: false });
  expect(a.sendSnapshots).toEqual([]);
  a.advance(10).receive(from("b", 2).heartbeatResponse());
  expect(a.sendSnapshots).toMatchObject([{ peer: "b" }]);
});

test("rule 33: a leader probes after a delivered snapshot if the response was lost", () => {
  const a = sending();
  a.step({ type: "snapshotSent", peer: "b", id: a.state.snapshot.id, delivered: true });
  a.advance(10).receive(from("b", 2).heartbeatResponse());
  expect(a.sentOf("AppendEntries")).toMatchObject([{ to: "b", prevLog: { term: 1, index: 9 } }]);
});

test("rule 33: a follower with a full window gets the snapshot if its next entry is compacted", () => {
  const a = leaderInAgreement({ options: { maxInflightAppends: 1 } });
  a.propose("x").propose("y").propose("z");
  a.receive(from("c", 1).agrees(2)).receive(from("c", 1).agrees(3)).receive(from("c", 1).agrees(4));
  expect(peer(a)).toMatchObject({ mode: "replicate", nextIndex: 3 });
  a.snapshot();
  expect(a.sendSnapshots).toEqual([]);
  a.advance(10).receive(from("b", 1).heartbeatResponse());
  expect(a.sendSnapshots).toMatchObject([{ peer: "b", snapshot: { lastIncluded: { index: 4 } } }]);
});

test("rule 54: the end of an earlier snapshot transfer is ignored", () => {
  const a = sending();
  const before = peer(a);
  a.step({ type: "snapshotSent", peer: "b", id: "another", delivered: true });
  a.step({ type: "snapshotSent", peer: "c", id: a.state.snapshot.id, delivered: true });
  expect(peer(a)).toEqual(before);
});

test("rule 59: a follower behind the compacted log gets the snapshot and then the later entries", () => {
  const network = new Network().elect("a").isolate("c");
  const a = network.server("a");
  for (let count = 0; count < 20; count += 1) {
    a.propose(`${count}`);
    network.settle();
  }
  a.snapshot();
  a.propose("behind it");
  network.settle().heal().beat("a").beat("a").beat("a");
  const c = network.server("c");
  expect(c.state.snapshot.lastIncluded.index).toBe(21);
  expect(c.applied).toEqual(a.applied);
});

test("rule 53: a duplicate InstallSnapshot is answered without another write", () => {
  const a = follower({ leader: "b", term: 3 }).hold("writes");
  const install = from("b", 3).install(snapshotAt([2, 9]));
  a.receive(install).receive(install).finishWrite();
  expect(a.writes).toEqual([]);
  expect(a.sentOf("InstallSnapshotResponse")).toMatchObject([{ matchIndex: 9 }]);
});
