/** Each invariant is checked: a state or a step that violates it throws. */

import { expect, test } from "vitest";
import { checkState, checkStep, summarize } from "../../src/core/invariants.ts";
import type { Progress } from "../../src/core/progress.ts";
import type { Leadership, RaftState } from "../../src/core/state.ts";
import { snapshotAt, from } from "./support/say.ts";
import { Server } from "./support/server.ts";
import { leaderInAgreement } from "./support/story.ts";
import { entry, run } from "./support/world.ts";

type Mutation = (state: RaftState) => void;

/** Returns a copy of the state that the test can change. */
function copyOf(server: Server): RaftState {
  return server.raft.clone().state;
}

function follower(): RaftState {
  const setup = { snapshot: { term: 1, index: 4 }, compacted: { term: 1, index: 2 }, term: 3 };
  const a = new Server({ ...setup, log: [1, 1, 1, 2, 2] });
  return copyOf(a.receive(from("b", 3).append({ prev: [2, 7], terms: [3, 3], commit: 8 })));
}

function leader(): RaftState {
  return copyOf(leaderInAgreement({ log: run(1, 5), term: 1 }).propose("x"));
}

function leadershipOf(state: RaftState): Leadership {
  if (state.leadership === undefined) throw new Error("it leads");
  return state.leadership;
}

function progressOf(state: RaftState): Progress {
  const progress = leadershipOf(state).progress.get("b");
  if (progress === undefined) throw new Error("b is a member");
  return progress;
}

test("the states that the tests change are consistent at first", () => {
  checkState(follower());
  checkState(leader());
  checkStep(summarize(leader()), leader());
  expect(follower().log.lastIndex).toBe(9);
});

test.each<[string, Mutation]>([
  ["compacted entries are part of the snapshot", (state) => (state.snapshot = snapshotAt([1, 1]))],
  ["a snapshot contains only committed entries", (state) => (state.commitIndex = 3)],
  ["committed entries are in the log", (state) => (state.commitIndex = 10)],
  ["applied entries are committed", (state) => (state.lastApplied = 9)],
  ["applied entries are on this server's disk", (state) => (state.log.durableIndex = 7)],
  ["durable entries are in the log", (state) => (state.log.durableIndex = 10)],
  ["the tail ends with the last entry", (state) => void state.log.tail.pop()],
  [
    "the tail contains no compacted entry",
    ({ log }) => {
      log.tailFirst = 2;
      log.tail = Array.from({ length: 8 }, (_, at) => entry({ term: 1, index: 2 + at }));
    },
  ],
  ["no entry has a higher term than currentTerm", (state) => (state.currentTerm = 2)],
  ["the term of each entry is known", ({ log }) => void log.runs.shift()],
  ["the log has the same term as the snapshot", (state) => (state.snapshot = snapshotAt([2, 4]))],
  ["the configuration of the snapshot is known", (state) => (state.configurations = [])],
  [
    "each configuration belongs to an entry of the log",
    (state) =>
      (state.configurations = state.configurations.flatMap((each) => [
        each,
        { ...each, index: 10 },
      ])),
  ],
  ["only issued writes are durable", ({ durability }) => (durability.durable += 1)],
  [
    "all issued writes are either durable or in flight",
    ({ durability }) => (durability.issued += 1),
  ],
  [
    "at most maxWritesInFlight writes are in flight",
    ({ durability }) => {
      for (const sequence of [1, 2]) {
        durability.issued += 1;
        durability.inFlight.push({ sequence, issuedAt: 0, lastIndex: 9 });
      }
    },
  ],
  ["only entries of the log have been written", ({ durability }) => (durability.unissuedFrom = 11)],
  ["durable entries have been written", ({ durability }) => (durability.unissuedFrom = 9)],
  [
    "entries that have not been written are in memory",
    ({ log, durability }) => {
      log.durableIndex = 8;
      durability.unissuedFrom = 9;
      log.tail = [];
      log.tailFirst = 10;
    },
  ],
  [
    "the next write contains the vote, if no earlier one does",
    ({ durability }) => (durability.voteWrite = durability.issued + 2),
  ],
  [
    "no message waits for a durable write",
    ({ durability }) => {
      const message = from("a", 3, "b").heartbeatResponse();
      durability.held.push({ message, after: durability.issued + 1, term: 3 });
      durability.held.push({ message, after: durability.durable, term: 3 });
    },
  ],
  ["`leadership` is set exactly if the role is leader", (state) => (state.role = "leader")],
  ["a candidate or leader has voted for itself", (state) => (state.role = "candidate")],
  ["`leader` is the own id exactly if the role is leader", (state) => (state.leader = "a")],
])('checkState throws for a follower that violates "%s"', (rule, violate) => {
  const state = follower();
  violate(state);
  expect(() => checkState(state)).toThrow(rule);
});

test.each<[string, Mutation]>([
  ["`leadership` is set exactly if the role is leader", (state) => (state.leadership = undefined)],
  ["a candidate or leader has voted for itself", (state) => (state.votedFor = "b")],
  ["`leader` is the own id exactly if the role is leader", (state) => (state.leader = "b")],
  [
    "a leader's term and vote are durable",
    ({ durability }) => (durability.voteWrite = durability.durable + 1),
  ],
  [
    "the log contains the first entry of the leader, or has compacted it",
    (state) => (state.leadership = { ...leadershipOf(state), firstIndex: 99 }),
  ],
  ["uncommittedBytes is never negative", (state) => (leadershipOf(state).uncommittedBytes = -1)],
  [
    "at most maxPendingReads reads wait",
    (state) => {
      const read = { batch: 1, peer: undefined, lease: false, index: undefined, round: 0 };
      leadershipOf(state).reads = Array.from({ length: 4097 }, () => read);
    },
  ],
  [
    "nextIndex is greater than matchIndex",
    (state) => (progressOf(state).matchIndex = progressOf(state).nextIndex),
  ],
  ["nextIndex is at most the last index plus one", (state) => (progressOf(state).nextIndex = 99)],
  [
    "at most maxInflightAppends appends are in flight to a follower",
    (state) =>
      (progressOf(state).inflight = Array.from({ length: 129 }, () => ({
        lastIndex: 1,
        bytes: 1,
      }))),
  ],
  [
    "`snapshot` is set exactly in the mode snapshot",
    (state) => (progressOf(state).mode = "snapshot"),
  ],
])('checkState throws for a leader that violates "%s"', (rule, violate) => {
  const state = leader();
  violate(state);
  expect(() => checkState(state)).toThrow(rule);
});

test.each<[string, Mutation]>([
  ["currentTerm never decreases", (state) => (state.currentTerm -= 1)],
  ["a server votes at most once per term", (state) => (state.votedFor = "c")],
  ["a server votes at most once per term", (state) => (state.votedFor = undefined)],
  ["commitIndex never decreases", (state) => (state.commitIndex -= 1)],
  ["lastApplied never decreases", (state) => (state.lastApplied -= 1)],
  ["the index of the snapshot never decreases", (state) => (state.snapshot = snapshotAt([0, -1]))],
  [
    "the index of the last compacted entry never decreases",
    ({ log }) => (log.compacted = { term: 0, index: -1 }),
  ],
  ["a durable write stays durable", ({ durability }) => (durability.durable -= 1)],
  ["a committed entry is never removed", ({ log }) => (log.lastIndex = 1)],
  ["within a term a leader can only become a follower", (state) => (state.role = "candidate")],
  ["a leader never removes entries from its log", ({ log }) => (log.lastIndex -= 1)],
  [
    "matchIndex never decreases while a leader is in office",
    (state) => (progressOf(state).matchIndex -= 1),
  ],
])('checkStep throws for a step that violates "%s"', (rule, violate) => {
  const before = summarize(leader());
  const state = leader();
  violate(state);
  expect(() => checkStep(before, state)).toThrow(rule);
});

test("checkStep throws if a new leader was not a candidate in the same term", () => {
  const after = leader();
  const before = summarize(after);
  expect(() => checkStep({ ...before, role: "follower" }, after)).toThrow(
    "a leader was a candidate",
  );
  const earlier = { ...before, role: "candidate", currentTerm: 1, votedFor: "a" } as const;
  expect(() => checkStep(earlier, after)).toThrow("a leader was a candidate");
});

test("checkStep throws if the known leader changes within a term", () => {
  const after = follower();
  const before = { ...summarize(after), leader: "c" };
  expect(() => checkStep(before, after)).toThrow("a term has at most one leader");
});

test("Raft.open throws if an entry has a higher term than the current term", () => {
  expect(() => new Server({ log: [1, 5], term: 4 })).toThrow("no stored entry has a higher term");
});
