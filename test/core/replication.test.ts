/** Log replication and commitment, on leaders and on followers (sections 5.3 and 5.4.2). */

import { expect, test } from "vitest";
import type { AppendEntries } from "../../src/core/message.ts";
import { NEWS_DELAY_MS } from "../../src/core/commit.ts";
import { sizeOf } from "../../src/core/log.ts";
import { seededRandom } from "../support/random.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { HEARTBEAT_MS, Server } from "./support/server.ts";
import { leader, leaderInAgreement } from "./support/story.ts";
import { entry, run } from "./support/world.ts";

function termsOf(server: Server): (number | undefined)[] {
  return Array.from({ length: server.lastIndex }, (_, at) => server.disk.termAt(at + 1));
}

function appends(server: Server, to = "b"): AppendEntries[] {
  return server.sentOf("AppendEntries").filter((message) => message.to === to);
}

function peer(server: Server, id = "b"): unknown {
  return server.raft.status().peers.find((each) => each.id === id);
}

const ENTRY = sizeOf(entry({ term: 1, index: 1 }));

test("rule 24: an entry of an earlier term is committed only together with one of the current term", () => {
  const a = leader({ log: [1, 1], term: 1 });
  a.receive(from("b", 2).agrees(2)).receive(from("c", 2).agrees(2));
  expect(a.state.commitIndex).toBe(0);
  // Entry 3 is the first one of the current term.
  a.receive(from("b", 2).agrees(3));
  expect(a.state.commitIndex).toBe(3);
});

test("rule 25: a follower commits at most the last entry of the message", () => {
  const a = new Server({ log: [1, 1, 1, 1], term: 1 });
  a.receive(from("b", 2).append({ prev: [1, 1], terms: [1], commit: 4 }));
  expect(a.state.commitIndex).toBe(2);
});

test("rule 25: a follower commits at most the leader's commit index", () => {
  const a = new Server({ term: 1 });
  a.receive(from("b", 1).append({ terms: [1, 1, 1], commit: 2 }));
  expect(a.state.commitIndex).toBe(2);
});

test("rule 25: a late message does not lower the commit index", () => {
  const a = new Server({ term: 1 });
  a.receive(from("b", 1).append({ terms: [1, 1, 1], commit: 3 }));
  a.receive(from("b", 1).append({ prev: [1, 3], commit: 1 })).receive(from("b", 1).heartbeat(1));
  expect(a.state.commitIndex).toBe(3);
});

test("rule 26: an acknowledgement contains the last index of the message, not of the log", () => {
  // Entries 3 and 4 may differ from those of the leader.
  const a = new Server({ log: [1, 1, 1, 1], term: 1 });
  a.receive(from("b", 2).append({ prev: [1, 1], terms: [1] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ success: true, matchIndex: 2 }]);
  a.receive(from("b", 2).append({ prev: [1, 2] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ success: true, matchIndex: 2 }]);
});

test("rule 27: a late message with fewer entries does not shorten the log", () => {
  const a = new Server({ term: 1 });
  a.receive(from("b", 1).append({ terms: [1, 1, 1] }));
  a.receive(from("b", 1).append({ terms: [1] })).receive(from("b", 1).append());
  expect(termsOf(a)).toEqual([1, 1, 1]);
  expect(a.state.log.durableIndex).toBe(3);
});

test("rule 27: a follower removes its entries from the first one with a different term on", () => {
  const a = new Server({ log: [1, 1, 2, 2], term: 2 }).hold("writes");
  a.receive(from("b", 3).append({ prev: [1, 1], terms: [1, 3] }));
  a.finishWrite();
  expect(a.disk.entries.map(({ term }) => term)).toEqual([1, 1, 3]);
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ matchIndex: 3 }]);
});

test("rule 27: a server stops if its leader does not have a committed entry", () => {
  const a = new Server({ log: [1, 1], commit: 1, term: 1 });
  a.receive(from("b", 2).heartbeat(2));
  expect(() => a.receive(from("b", 2).append({ prev: [2, 2] }))).toThrow("Leader Completeness");
});

test("rule 28: an append below the commit index is answered with the commit index", () => {
  const a = new Server({ log: run(1, 5), commit: 4, term: 1 });
  a.receive(from("b", 1).append({ prev: [1, 2], terms: [1] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ success: true, matchIndex: 4 }]);
});

test("rule 28: an append below the snapshot is answered with the commit index", () => {
  const a = new Server({ snapshot: { term: 1, index: 7 }, log: [1] });
  a.receive(from("b", 1).append({ prev: [1, 2], terms: [1, 1] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ success: true, matchIndex: 7 }]);
});

test("a follower accepts entries that follow its snapshot", () => {
  const a = new Server({ snapshot: { term: 1, index: 7 } });
  a.receive(from("b", 2).append({ prev: [1, 7], terms: [2], commit: 8 }));
  expect(a.state).toMatchObject({ commitIndex: 8 });
});

test("rule 29: a late response does not lower matchIndex", () => {
  const a = leaderInAgreement().propose("x", "y");
  a.receive(from("b", 1).agrees(3)).receive(from("b", 1).agrees(1));
  expect(peer(a)).toMatchObject({ matchIndex: 3, nextIndex: 4 });
});

test("rule 29: a late refusal of entries that have been acknowledged since is ignored", () => {
  const a = leaderInAgreement().propose("x", "y");
  a.receive(from("b", 1).agrees(3)).receive(from("b", 1).refuses(2, [0, 0]));
  expect(peer(a)).toMatchObject({ mode: "replicate", matchIndex: 3, nextIndex: 4 });
});

test("rule 29: a leader in probe mode ignores refusals of other appends", () => {
  const a = leader({ log: run(1, 9), term: 1 });
  expect(peer(a)).toMatchObject({ mode: "probe", nextIndex: 10 });
  a.receive(from("b", 2).refuses(5, [0, 0]));
  expect(peer(a)).toMatchObject({ nextIndex: 10 });
  a.receive(from("b", 2).refuses(9, [1, 4]));
  expect(peer(a)).toMatchObject({ nextIndex: 5 });
  // A late duplicate.
  a.receive(from("b", 2).refuses(9, [1, 1]));
  expect(peer(a)).toMatchObject({ nextIndex: 5 });
});

test("rule 29: a hint below matchIndex does not lower nextIndex below it", () => {
  const a = leaderInAgreement().propose("x", "y", "z");
  a.receive(from("b", 1).agrees(2)).receive(from("b", 1).refuses(4, [0, 0]));
  expect(peer(a)).toMatchObject({ mode: "probe", matchIndex: 2, nextIndex: 3 });
});

test("rule 30: the commit index in a heartbeat is at most the match index of its receiver", () => {
  const a = leader();
  a.receive(from("b", 1).agrees(1));
  expect(a.state.commitIndex).toBe(1);
  a.advance(HEARTBEAT_MS);
  const beats = a.sentOf("Heartbeat");
  expect(beats.find(({ to }) => to === "b")).toMatchObject({ leaderCommit: 1 });
  expect(beats.find(({ to }) => to === "c")).toMatchObject({ leaderCommit: 0 });
});

test("rule 30: the commit index in a heartbeat is at most the leader's commit index", () => {
  const a = leaderInAgreement({ voters: "abcde" }).propose("x");
  a.receive(from("b", 1).agrees(2)).advance(HEARTBEAT_MS);
  expect(a.sentOf("Heartbeat")[0]).toMatchObject({ to: "b", leaderCommit: 1 });
});

test("rule 30: a server stops if a heartbeat commits an entry that it does not have", () => {
  const a = new Server({ log: [1], term: 1 });
  expect(() => a.receive(from("b", 1).heartbeat(2))).toThrow("has lost entries");
});

test("followers learn what is committed soon after, although the next regular heartbeat is not due", () => {
  const a = leaderInAgreement()
    .advance(NEWS_DELAY_MS + HEARTBEAT_MS)
    .propose("x")
    .advance(1);
  a.receive(from("b", 1).agrees(2)).receive(from("c", 1).agrees(2)).sent();
  a.advance(NEWS_DELAY_MS);
  expect(a.sentOf("Heartbeat")).toMatchObject([
    { to: "b", leaderCommit: 2 },
    { to: "c", leaderCommit: 2 },
  ]);
  a.advance(HEARTBEAT_MS - 1);
  expect(a.sentOf("Heartbeat")).toEqual([]);
});

test("a leader sends no additional heartbeat if a later append has shown what is committed", () => {
  const a = leaderInAgreement()
    .advance(NEWS_DELAY_MS + HEARTBEAT_MS)
    .propose("x")
    .advance(1);
  a.receive(from("b", 1).agrees(2)).advance(1).propose("y").advance(NEWS_DELAY_MS);
  expect(a.sentOf("Heartbeat").filter(({ leaderCommit }) => leaderCommit === 2)).toEqual([]);
});

test("a leader sends no additional heartbeat before all its entries are committed", () => {
  const a = leaderInAgreement()
    .advance(NEWS_DELAY_MS + HEARTBEAT_MS)
    .propose("x")
    .propose("y")
    .advance(1);
  a.receive(from("b", 1).agrees(2)).receive(from("c", 1).agrees(2)).sent();
  a.advance(NEWS_DELAY_MS);
  expect(a.sentOf("Heartbeat")).toEqual([]);
  a.receive(from("b", 1).agrees(3)).receive(from("c", 1).agrees(3)).sent();
  a.advance(NEWS_DELAY_MS);
  expect(a.sentOf("Heartbeat")).toMatchObject([{ leaderCommit: 3 }, { leaderCommit: 3 }]);
});

test("a leader sends no additional heartbeats because of a follower that is down", () => {
  const a = leaderInAgreement()
    .advance(NEWS_DELAY_MS + HEARTBEAT_MS)
    .propose("x")
    .propose("y")
    .advance(1);
  // c does not answer, so it receives no further appends.
  a.receive(from("b", 1).agrees(3)).advance(1).propose("z").sent();
  a.advance(NEWS_DELAY_MS);
  expect(a.sentOf("Heartbeat")).toEqual([]);
});

test("a follower commits and applies its entries after a heartbeat", () => {
  const a = new Server({ term: 1 });
  a.receive(from("b", 1).append({ terms: [1, 1] })).receive(from("b", 1).heartbeat(2));
  expect(a.state).toMatchObject({ commitIndex: 2, lastApplied: 2 });
});

test("rule 31: a leader sends the snapshot if the entry before nextIndex is compacted", () => {
  const a = leader({ snapshot: { term: 1, index: 9 }, log: [1, 1] });
  a.receive(from("b", 2).refuses(11, [1, 4]));
  expect(appends(a)).toEqual([]);
  expect(a.sendSnapshots).toMatchObject([{ peer: "b", snapshot: { lastIncluded: { index: 9 } } }]);
});

test("rule 31: a leader sends the snapshot if the entries are compacted while the storage reads them", () => {
  const a = leader({ options: { maxTailBytes: 1 }, log: run(1, 6), term: 1 }).hold("reads");
  a.receive(from("c", 2).agrees(7));
  a.receive(from("b", 2).refuses(6, [1, 1]));
  expect(a.readRequests).toMatchObject([{ peer: "b", from: 2 }]);
  a.snapshot();
  a.finishRead();
  expect(a.sendSnapshots).toMatchObject([{ peer: "b", snapshot: { lastIncluded: { index: 7 } } }]);
});

test("rule 32: a follower with a shorter log returns its last entry as hint", () => {
  const a = new Server({ log: [1, 1, 3], term: 3 });
  a.receive(from("b", 9).append({ prev: [8, 9] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([
    { success: false, prevLogIndex: 9, hint: { term: 3, index: 3 } },
  ]);
});

test("rule 32: the hint of a follower skips terms that are higher than the leader's", () => {
  const a = new Server({ log: [1, 1, 4, 4, 5], term: 5 });
  a.receive(from("b", 9).append({ prev: [3, 5] }));
  expect(a.sentOf("AppendEntriesResponse")).toMatchObject([{ hint: { term: 1, index: 2 } }]);
});

test("rule 32: a leader skips terms that are higher than the hint's", () => {
  const a = leader({ log: [1, 1, 4, 4, 5], term: 5 });
  a.receive(from("b", 6).refuses(5, [3, 5]));
  expect(appends(a)).toMatchObject([{ prevLog: { term: 1, index: 2 } }]);
});

test("rule 33: a leader with a full window sends an empty append after a heartbeat response", () => {
  const a = leaderInAgreement({ options: { maxInflightAppends: 2 } });
  a.propose("1").propose("2").propose("3");
  expect(appends(a)).toHaveLength(2);
  a.advance(10).receive(from("b", 1).heartbeatResponse());
  expect(appends(a)).toMatchObject([{ prevLog: { index: 3 }, entries: [] }]);
  a.receive(from("b", 1).agrees(2));
  expect(appends(a)).toMatchObject([{ prevLog: { index: 3 }, entries: [{ index: 4 }] }]);
});

test("rule 33: the window is full if maxInflightBytes are in flight", () => {
  const a = leaderInAgreement({ options: { maxInflightBytes: 1 } });
  a.propose("1").propose("2");
  expect(appends(a)).toHaveLength(1);
  a.receive(from("b", 1).agrees(2));
  expect(appends(a)).toMatchObject([{ entries: [{ index: 3 }] }]);
});

test("rule 33: a leader sends lost entries again after the follower has refused an empty append", () => {
  const a = leaderInAgreement().propose("x", "y");
  a.sent();
  a.advance(10).receive(from("b", 1).heartbeatResponse());
  expect(appends(a)).toMatchObject([{ prevLog: { index: 3 }, entries: [] }]);
  a.receive(from("b", 1).refuses(3, [1, 1]));
  expect(appends(a)).toMatchObject([{ prevLog: { index: 1 }, entries: [{}, {}] }]);
});

test("rule 33: a leader repeats an unanswered probe without entries, once per heartbeat response", () => {
  const a = leader({ log: [1, 1], term: 1 });
  a.propose("x");
  expect(appends(a)).toEqual([]);
  for (let n = 0; n < 2; n += 1) {
    a.advance(10).receive(from("b", 2).heartbeatResponse());
    expect(appends(a)).toMatchObject([{ prevLog: { index: 2 }, entries: [] }]);
  }
  a.receive(from("b", 2).agrees(2));
  expect(appends(a)).toMatchObject([{ prevLog: { index: 2 }, entries: [{}, {}] }]);
});

test("many late heartbeat responses trigger a single empty append", () => {
  const a = leader({ log: [1, 1], term: 1 });
  a.sent();
  a.advance(10);
  for (let n = 0; n < 40; n += 1) a.receive(from("b", 2).heartbeatResponse());
  expect(appends(a)).toHaveLength(1);
});

test("a heartbeat response triggers no empty append shortly after another append", () => {
  const a = leaderInAgreement().propose("x");
  a.sent();
  a.receive(from("b", 1).heartbeatResponse());
  expect(appends(a)).toEqual([]);
});

test("a network that reorders messages does not cause many repeated appends", () => {
  const network = new Network({ voters: "ab", options: { maxAppendBytes: 1 } }).elect("a");
  const a = network.server("a");
  const b = network.server("b").hold("writes");
  const random = seededRandom(1);
  const commands = Array.from({ length: 300 }, (_, n) => String(n));
  a.propose(...commands);
  let delivered = 0;
  for (network.collect(); b.disk.lastIndex < a.lastIndex; network.collect()) {
    const [message] = network.inFlight.splice(Math.floor(random() * network.inFlight.length), 1);
    if (b.writes.length > 0 && (message === undefined || random() < 0.02)) b.finishWrite();
    if (message === undefined) continue;
    network.server(message.to).receive(message);
    delivered += 1;
  }
  // Each entry needs an append and a response. Some appends are refused and sent again.
  expect(delivered).toBeLessThan(5 * commands.length);
});

test("a heartbeat response of a follower with the whole log triggers no append", () => {
  const a = leaderInAgreement();
  a.receive(from("b", 1).heartbeatResponse());
  expect(a.sent()).toEqual([]);
});

test("rule 34: a new leader first appends a no-op entry", () => {
  const a = leader({ log: [1], term: 1 });
  expect(a.state.log.tail.at(-1)).toMatchObject({ kind: "no-op", term: 2, index: 2 });
});

test("rule 35: an entry that is larger than maxAppendBytes is sent alone", () => {
  const a = leaderInAgreement({ options: { maxAppendBytes: 1 } });
  a.propose("a long command", "another");
  expect(appends(a).map(({ entries }) => entries.length)).toEqual([1, 1]);
});

test("rule 35: an append contains at most maxAppendBytes", () => {
  const a = leaderInAgreement({ options: { maxAppendBytes: 3 * ENTRY } });
  a.propose("1:2", "1:3", "1:4", "1:5");
  expect(appends(a).map(({ entries }) => entries.length)).toEqual([3, 1]);
});

test("rule 35: a command that is larger than maxUncommittedBytes is accepted, and the next one is refused", () => {
  const a = leaderInAgreement({ options: { maxUncommittedBytes: 1 } });
  a.propose("too large by far", "next");
  expect(a.proposed).toMatchObject([
    { accepted: 1, first: { term: 1, index: 2 }, refusal: "overloaded" },
  ]);
});

test("rule 35: a large command is accepted while a small one is uncommitted, so a steady writer cannot keep it out", () => {
  const a = leaderInAgreement({ options: { maxUncommittedBytes: 2 * ENTRY } });
  a.propose("1:2").propose("large".repeat(100));
  expect(a.proposed.at(-1)).toMatchObject({ accepted: 1, refusal: undefined });
});

test("rule 35: a leader accepts commands until it has maxUncommittedBytes, including the overhead of the entries", () => {
  const a = leaderInAgreement({ options: { maxUncommittedBytes: 2 * ENTRY } });
  a.propose("1:2", "1:3", "1:4", "1:5");
  expect(a.proposed).toMatchObject([{ accepted: 2, refusal: "overloaded" }]);
  expect(a.state.leadership?.uncommittedBytes).toBe(2 * ENTRY);
});

test("rule 35: committed commands no longer count against maxUncommittedBytes", () => {
  const a = leaderInAgreement({ options: { maxUncommittedBytes: 2 * ENTRY } });
  a.propose("1:2", "1:3").propose("1:4");
  expect(a.proposed.at(-1)).toMatchObject({ accepted: 0, refusal: "overloaded" });
  a.receive(from("b", 1).agrees(3));
  expect(a.state.leadership?.uncommittedBytes).toBe(0);
  a.propose("1:4");
  expect(a.proposed.at(-1)).toMatchObject({ accepted: 1, refusal: undefined });
});

test("a state machine gets at most 2,048 commands at a time, so that the process can handle other events", () => {
  const a = leaderInAgreement({ voters: "a" }).hold("applies");
  a.propose(...Array.from({ length: 5000 }, () => "x"));
  const task = a.applyTask;
  expect(task?.type === "entries" && task.to - task.from < 2048).toBe(true);
});

test("rule 35: a leader that is elected again starts with 0 uncommitted bytes", () => {
  const a = leaderInAgreement({ options: { maxUncommittedBytes: 1 } });
  a.propose("x").propose("y");
  a.receive(from("b", 5).heartbeat());
  a.now += 1000;
  a.timeOut();
  a.receive(from("b", 6).vote());
  expect(a.role).toBe("leader");
  expect(a.state.log.tail.at(-1)).toMatchObject({ kind: "no-op", term: 6 });
  a.propose("z");
  expect(a.proposed.at(-1)).toMatchObject({ accepted: 1 });
  // The commit also includes commands of the earlier leadership, which are not subtracted here.
  a.receive(from("b", 6).agrees(a.lastIndex));
  expect(a.state.leadership?.uncommittedBytes).toBe(0);
});

test("a follower refuses commands", () => {
  const a = new Server().propose("x");
  expect(a.proposed).toMatchObject([{ accepted: 0, refusal: "not leader" }]);
});

test("rule 37: an append response from an earlier term is ignored", () => {
  const a = leader({ log: run(1, 5), term: 1 });
  a.receive(from("b", 1).agrees(5));
  expect(peer(a)).toMatchObject({ matchIndex: 0 });
});

test("rule 37: responses of an unknown server are ignored", () => {
  const a = leader();
  a.receive(from("z", 1).agrees(1)).receive(from("z", 1).heartbeatResponse());
  expect(a.state.commitIndex).toBe(0);
});

test("a leader stops if a follower acknowledges entries that the leader does not have", () => {
  const a = leader();
  expect(() => a.receive(from("b", 1).agrees(7))).toThrow("only entries of this leader");
});

test("a leader reads entries that are no longer in memory from the storage, one read at a time", () => {
  const a = leader({ log: run(1, 9), term: 1, options: { maxAppendBytes: 1 } }).hold("reads");
  a.receive(from("b", 2).refuses(9, [0, 0]));
  expect(a.readRequests).toMatchObject([{ peer: "b", from: 1, to: 9, term: 2 }]);
  a.receive(from("b", 2).heartbeatResponse()).receive(from("b", 2).heartbeatResponse());
  expect(a.readRequests).toHaveLength(1);
  a.sent();
  a.finishRead();
  expect(appends(a)).toMatchObject([{ prevLog: { index: 0 }, entries: [{ index: 1 }] }]);
});

test("a leader starts no second storage read for a follower while one is in progress", () => {
  const a = leader({ log: run(1, 9), term: 1, options: { maxAppendBytes: 1 } }).hold("reads");
  a.receive(from("b", 2).refuses(9, [1, 3]));
  // A late acknowledgement shows that the follower already has the entries that are being read.
  a.receive(from("b", 2).agrees(5));
  expect(a.readRequests).toMatchObject([{ from: 4 }]);
  a.sent();
  a.finishRead();
  // These entries are not sent. The next read starts after the entries that the follower has.
  expect(appends(a)).toEqual([]);
  expect(a.readRequests).toMatchObject([{ from: 6 }]);
});

test("entries that were read for an earlier leadership are not sent", () => {
  const a = leader({ log: run(1, 9), term: 1 }).hold("reads");
  a.receive(from("b", 2).refuses(9, [0, 0])).receive(from("b", 5).heartbeat());
  a.sent();
  a.finishRead();
  expect(a.sent()).toEqual([]);
});

test("a leader stops if the storage returns other entries than were written", () => {
  const a = leader({ log: run(1, 9), term: 1 }).hold("reads");
  a.receive(from("b", 2).refuses(9, [0, 0]));
  const [request] = a.readRequests;
  if (request === undefined) throw new Error("there is a read");
  const wrongTerm = {
    type: "entriesRead",
    request,
    entries: [entry({ term: 2, index: 1 })],
  } as const;
  expect(() => a.raft.clone().step(a.now, wrongTerm)).toThrow("entries that were written");
  const wrongPlace = {
    type: "entriesRead",
    request,
    entries: [entry({ term: 1, index: 2 })],
  } as const;
  expect(() => a.raft.clone().step(a.now, wrongPlace)).toThrow("entries that were written");
});

test("rule 58: a leader sends heartbeats to a follower that is receiving a snapshot", () => {
  const a = leader({ snapshot: { term: 1, index: 9 }, log: [1] });
  a.receive(from("b", 2).refuses(10, [0, 0]));
  a.advance(HEARTBEAT_MS);
  expect(a.sentOf("Heartbeat").map(({ to }) => to)).toContain("b");
});

test("a leader removes committed entries from memory if they exceed maxTailBytes", () => {
  const a = leaderInAgreement({ options: { maxTailBytes: 10 * ENTRY } });
  for (let count = 0; count < 100; count += 1) {
    a.propose("1:2");
    a.receive(from("b", 1).agrees(a.lastIndex));
  }
  expect(a.state.log.tailBytes).toBeLessThanOrEqual(10 * ENTRY);
});

test("a leader keeps entries in memory until they are on disk, applied and on all followers", () => {
  const a = leaderInAgreement();
  const kept = (): number => a.state.log.lastIndex + 1 - a.state.log.tailFirst;
  a.hold("writes", "applies").propose("x", "y");
  const { lastIndex } = a;
  expect(kept()).toBe(2);
  a.receive(from("b", 1).agrees(lastIndex)).turn();
  expect(kept()).toBe(2);
  a.release("writes", "applies").turn();
  expect(a.state.lastApplied).toBe(lastIndex);
  expect(kept()).toBe(2);
  a.receive(from("c", 1).agrees(lastIndex)).turn();
  expect(kept()).toBe(0);
});

test("a follower removes entries from memory after they are on disk and applied", () => {
  const b = new Server({ term: 1 });
  b.receive(from("b", 1).append({ terms: [1, 1, 1], commit: 2 })).turn();
  expect(b.state.log.tailFirst).toBe(3);
});
