/** The lessons. Each step appears when its claims about the picture hold, so a test notices if a text is no longer true. */

import type { Schedule } from "../simulator/schedule/schedule.ts";
import { Picture } from "./picture.ts";
import type { PlayEvent } from "./recording.ts";
import {
  after,
  answers,
  has,
  is,
  isCut,
  isDown,
  sends,
  stores,
  call,
  changeVoters,
  crash,
  isolate,
  script,
  separate,
  timeOut,
  write,
  n1,
  n2,
  n3,
  n4,
  n5,
  type Claim,
} from "./script.ts";

export interface Lesson {
  readonly id: string;
  readonly title: string;
  readonly schedule: Schedule;
  readonly steps: readonly (readonly [text: string, ...claims: Claim[]])[];
  /** The id of a known bug that follows the last step. */
  readonly bug?: string;
}

/** Returns the time of each step in microseconds. The list ends before the first step whose claims never hold. */
export function timesOf({ schedule, steps }: Lesson, events: readonly PlayEvent[]): number[] {
  const picture = new Picture(schedule.nodes);
  const times: number[] = [];
  // Faults begin at whole milliseconds, and the nodes react a few microseconds later.
  for (let timeUs = 100; timeUs < schedule.durationMs * 1000; timeUs += 1000) {
    const [, ...claims] = steps[times.length] ?? [];
    picture.advance(events, timeUs);
    if (claims.length > 0 && claims.every((claim) => claim(picture))) times.push(timeUs);
  }
  return times;
}

const labelled =
  (id: string, label: string): Claim =>
  ({ labels }) =>
    labels.get(id) === label;

const election: Lesson = {
  id: "election",
  title: "An election",
  schedule: script({ seed: 4, nodes: 5, durationMs: 1600 }, { 800: crash(n1) }),
  steps: [
    [
      "Five nodes keep the same log. n1 is their leader, and says so with heartbeats, the small grey dots. The ring around each follower is its election timer. Every heartbeat restarts it.",
      after(600),
      is(n1, "leader", 2),
      sends(n1, "Heartbeat"),
    ],
    [
      "Raft divides time into numbered terms, each with at most one leader. This is term 2. Each log has two entries so far: “config” lists the members, and “no-op” is the empty entry with which a leader begins its term.",
      after(700),
      has(n1, { term: 2, lastIndex: 2 }),
      labelled("1.1", "config"),
      labelled("2.2", "no-op"),
    ],
    [
      "n1 has crashed. The others are not told: they only miss its heartbeats, and their timers run down. Each timer has a random length, so one of them ends first.",
      isDown(n1),
      after(1050),
    ],
    [
      "The timer of n3 has run out. It becomes a candidate: it starts term 3, votes for itself, and asks the others for their votes. Each term has its own colour.",
      is(n3, "candidate", 3),
      sends(n3, "RequestVote"),
    ],
    [
      "The others move to term 3 and vote for n3. A node has one vote per term, and writes it to its disk before it answers.",
      ...[n2, n4, n5].map((node) => has(node, { votedFor: "n3" })),
      sends(n2, "RequestVoteResponse"),
    ],
    [
      "Three votes of five are a majority, so n3 leads term 3. Two majorities always share a node, so no other node can win this term. n3 begins with a no-op of its own.",
      is(n3, "leader", 3),
      sends(n3, "AppendEntries"),
    ],
    [
      "The cluster works again, without n1. Your turn: restart n1 with the buttons below the nodes, or crash n3 and n2 and see whether the last two can elect a leader.",
      has(n3, { commitIndex: 3 }),
      has(n2, { commitIndex: 3 }),
    ],
  ],
};

const replication: Lesson = {
  id: "write",
  title: "A write",
  schedule: script(
    { seed: 1, nodes: 5, durationMs: 1500 },
    { 650: crash(n5, 400), 720: write(n1) },
  ),
  steps: [
    [
      "Each row of cells is the log of one node. Entry 1 bootstraps the cluster and lists its members. Entry 2 is the no-op with which n1 began its term. n5 has just crashed.",
      isDown(n5),
      has(n1, { lastIndex: 2 }),
    ],
    [
      "A client sends the write w1 to the leader. n1 appends it as entry 3. The cell is dashed, because the entry is only in memory.",
      has(n1, { lastIndex: 3, durableIndex: 2 }),
    ],
    [
      "n1 has written the entry to its disk, and has sent it to the followers at the same time. The client still waits: one disk is not enough.",
      stores([n1], 3, 2),
      sends(n1, "AppendEntries"),
      answers(n1, undefined),
    ],
    [
      "The followers store the entry, and answer only when it is on their disks.",
      stores([n2, n3, n4], 3, 2),
      sends(n2, "AppendEntriesResponse"),
      has(n1, { commitIndex: 2 }),
    ],
    [
      "n1 now knows that three of five disks have the entry. It commits the entry and answers the client. A committed entry is never lost, because every later leader has it.",
      has(n1, { commitIndex: 3 }),
      answers(n1, "ok"),
    ],
    [
      "The followers learn about the commit from the next message of the leader.",
      ...[n2, n3, n4].map((node) => has(node, { commitIndex: 3 })),
    ],
    [
      "n5 is back, and n1 has sent it the missing entry. Your turn: send a write to a follower, or stall the disks of three nodes and send one to the leader.",
      stores([n5], 3, 2),
      has(n5, { commitIndex: 3 }),
    ],
  ],
};

export const splitVote: Lesson = {
  id: "split-vote",
  title: "A split vote",
  schedule: script(
    { seed: 6, nodes: 5, durationMs: 1800 },
    { 650: crash(n1), 900: timeOut(n2, n5) },
  ),
  steps: [
    [
      "The leader n1 has crashed. Usually one timer ends well before the others. Here we let two of them end at the same moment.",
      isDown(n1),
      after(750),
    ],
    [
      "n2 and n5 are both candidates of term 3. Each has voted for itself, and needs two more votes.",
      is(n2, "candidate", 3),
      is(n5, "candidate", 3),
      sends(n2, "RequestVote"),
    ],
    [
      "n3 and n4 vote for the candidate whose request arrives first, and refuse the other one.",
      sends(n3, "RequestVoteResponse"),
      sends(n4, "RequestVoteResponse"),
    ],
    [
      "Two votes each: the vote is split, and term 3 will never have a leader. Nothing is damaged, but no write can succeed until a timer runs out again.",
      has(n2, { votes: 2 }),
      has(n5, { votes: 2 }),
      after(1020),
    ],
    [
      "All nodes have drawn new random timeouts, so a second tie is unlikely. n4 is first, and starts term 4.",
      is(n4, "candidate", 4),
      sends(n4, "RequestVote"),
    ],
    [
      "n4 wins. Raft needs no rule to break a tie: it just tries again, with random timers.",
      is(n4, "leader", 4),
      sends(n4, "AppendEntries"),
    ],
  ],
};

const deposed: Lesson = {
  id: "deposed-leader",
  title: "A deposed leader",
  schedule: script(
    { nodes: 5, durationMs: 2100 },
    { 650: separate([n1, n2], 950), 720: write(n1), 1000: timeOut(n4), 1300: write(n4) },
  ),
  steps: [
    [
      "The network splits. The leader n1 reaches only n2, and the other three reach only each other.",
      isCut(n1, n3),
      is(n1, "leader", 2),
    ],
    [
      "n1 accepts the write w1, and n2 stores it. Two of five are no majority, so w1 is not committed, and its client waits.",
      stores([n1, n2], 3, 2),
      after(850),
      answers(n1, undefined),
    ],
    [
      "The other side elects n4. Now two nodes call themselves leader, but in different terms, and only n4 has a majority.",
      is(n4, "leader", 3),
      is(n1, "leader", 2),
      sends(n4, "AppendEntries"),
    ],
    [
      "n4 commits the write w2. The logs disagree at index 3: two nodes have w1 there, and three have the no-op of n4.",
      has(n4, { commitIndex: 4 }),
      answers(n4, "ok"),
      stores([n1, n2], 3, 2),
    ],
    [
      "The network heals. n1 sees the higher term in a message, and steps down at once.",
      is(n1, "follower", 3),
    ],
    [
      "n1 and n2 have replaced w1 by the entries of the leader. No promise is broken: w1 was never committed, and its client is told that it failed.",
      stores([n1, n2], 4, 3),
      answers(n1, "rejected"),
    ],
  ],
};

export const figure8: Lesson = {
  id: "figure-8",
  bug: "commit-old-term",
  title: "Figure 8: a majority is not enough",
  schedule: script(
    // One entry per message, so that an old entry travels without the no-op of the new leader.
    { seed: 1, nodes: 5, durationMs: 2300, raft: { maxAppendBytes: 1, maxInflightAppends: 1 } },
    {
      650: separate([n1, n2], 180),
      660: write(n1),
      800: crash(n1, 60),
      880: timeOut(n5),
      985: isolate(n5, 30),
      1000: crash(n5, 450),
      1100: timeOut(n1),
      1365: isolate(n1, 30),
      1375: crash(n1),
      // The first election only takes n5 to term 4, which the others have reached without it.
      1500: timeOut(n5),
      1540: timeOut(n5),
    },
  ),
  steps: [
    [
      "This is figure 8 of the Raft paper. Watch index 3. n1 leads term 2, and gets the write w1 only to n2.",
      stores([n1, n2], 3, 2),
      has(n3, { lastIndex: 2 }),
    ],
    [
      "n1 has crashed and restarted, and n5 is a candidate. n1 and n2 refuse it, because their logs are longer. But n3 and n4 vote for it.",
      is(n5, "candidate", 3),
      sends(n3, "RequestVoteResponse"),
      has(n1, { term: 3, votedFor: undefined }),
      has(n2, { term: 3, votedFor: undefined }),
    ],
    [
      "n5 has won term 3, and has stored another entry at index 3. It crashes, and its messages are lost.",
      stores([n5], 3, 3),
      isDown(n5),
      has(n3, { lastIndex: 2, votedFor: "n5" }),
      has(n4, { votedFor: "n5" }),
    ],
    [
      "n1 wins term 4, and goes on to replicate its old entry w1.",
      is(n1, "leader", 4),
      sends(n1, "AppendEntries"),
    ],
    [
      "w1 is on four of five disks, and n1 knows of a majority. Still it does not commit w1, because w1 is from an earlier term. The next steps show why.",
      stores([n1, n2, n3, n4], 3, 2),
      ({ nodes }) =>
        Object.values(nodes[n1]?.state.matches ?? {}).filter((index) => index >= 3).length >= 2,
      has(n1, { commitIndex: 2 }),
    ],
    [
      "n1 has crashed again, and n5 is back. Its entry 3 has a newer term than w1, so n3 and n4 have voted for it. It leads term 5.",
      isDown(n1),
      is(n5, "leader", 5),
      sends(n5, "AppendEntries"),
      has(n3, { votedFor: "n5" }),
      has(n4, { votedFor: "n5" }),
    ],
    [
      "n5 has overwritten w1, although a majority had it. That is why a leader counts copies only for entries of its own term. Earlier entries are committed together with those. A leader without this rule would have committed w1, and the cluster would have lost it.",
      stores([n2, n3, n4, n5], 3, 3),
      has(n5, { commitIndex: 4 }),
    ],
  ],
};

const disruption: Lesson = {
  id: "pre-vote",
  title: "A disruptive node, and PreVote",
  schedule: script({ nodes: 3, durationMs: 3400 }, { 650: isolate(n3, 1600) }),
  steps: [
    [
      "n3 is cut off. n1 and n2 are a majority, so the cluster works without it.",
      isCut(n1, n3),
      is(n1, "leader", 2),
    ],
    [
      "n3 gets no heartbeats, and starts one election after the other. It cannot win, but its term grows each time.",
      has(n3, { role: "candidate", term: 4, votes: 1 }),
      is(n1, "leader", 2),
    ],
    [
      "n3 is connected again, and its higher term reaches n1. A healthy leader has to step down, and no write can succeed.",
      is(n1, "follower", 4),
    ],
    [
      "The cluster has a leader again, after a needless election. Your turn: switch on PreVote below, and drag the time back. n3 then first asks whether it could win, so its term stays 2, and n1 stays the leader.",
      is(n3, "leader", 5),
      sends(n3, "AppendEntries"),
    ],
  ],
};

const snapshot: Lesson = {
  id: "snapshot",
  title: "A snapshot",
  schedule: script(
    { nodes: 3, durationMs: 2900, snapshot: { everyEntries: 6, keepEntries: 0 } },
    {
      620: crash(n3, 930),
      650: write(n1),
      700: write(n1),
      750: write(n1),
      850: write(n1),
      2500: write(n1),
    },
  ),
  steps: [
    [
      "n3 is down, and misses some writes. A log cannot grow forever: these nodes take a snapshot of their state after six entries.",
      isDown(n3),
      has(n1, { commitIndex: 5 }),
    ],
    [
      "n1 and n2 have each saved a snapshot, and have deleted the entries that it covers.",
      has(n1, { compacted: 6 }),
      has(n2, { compacted: 6 }),
    ],
    [
      "n3 is back, and needs entry 3. The leader no longer has that entry, so it sends its snapshot.",
      has(n3, { lastIndex: 2 }),
      sends(n1, "SnapshotChunk"),
    ],
    ["n3 has replaced its log and its state by the snapshot.", has(n3, { compacted: 6 })],
    [
      "n3 has caught up. The next write reaches it as an ordinary entry.",
      stores([n3], 7, 2),
      has(n3, { commitIndex: 7 }),
    ],
  ],
};

const members: Lesson = {
  id: "members",
  title: "A membership change",
  schedule: script(
    { nodes: 5, initialMembers: 3, durationMs: 1400 },
    { 700: changeVoters(n1, n2, n3, n4, n5) },
  ),
  steps: [
    [
      "We add n4 and n5 to three members. Nodes cannot all switch to a new list at once. For a moment, two of the old three and three of the new five could each elect a leader. Raft avoids that with an extra step.",
      after(600),
      is(n1, "leader", 2),
      has(n4, { lastIndex: 0 }),
    ],
    [
      "First the leader records the request in entry 3, and sends the log to the new nodes. They are learners without a vote, so they cannot slow the cluster down.",
      stores([n4, n5], 3, 2),
    ],
    [
      "They have caught up, and n1 appends a joint configuration. From now on, each decision needs a majority of the old three and a majority of the new five.",
      labelled("4.2", "joint"),
      sends(n1, "AppendEntries"),
    ],
    [
      "The joint configuration is committed, so the old three can no longer decide alone. n1 appends the new configuration as entry 5.",
      stores([n1], 5, 2),
      has(n1, { commitIndex: 4 }),
      sends(n1, "AppendEntries"),
      labelled("5.2", "config"),
    ],
    [
      "The change is complete. Your turn: crash any two nodes, and the other three go on.",
      has(n1, { commitIndex: 5 }),
      has(n5, { commitIndex: 5 }),
    ],
  ],
};

export const staleRead: Lesson = {
  id: "stale-read",
  title: "A stale read",
  schedule: script(
    { nodes: 3, durationMs: 2100 },
    {
      650: isolate(n1, 1100),
      800: timeOut(n2),
      1050: write(n2),
      1250: call(n1, "local-get"),
      1400: call(n1, "get"),
    },
  ),
  steps: [
    [
      "The leader n1 is cut off, and does not know it. Can it still answer reads? They change nothing, after all.",
      isCut(n1, n2),
      is(n1, "leader", 2),
    ],
    [
      "The others have elected n2, which has committed the write w1 as entry 4. Its client knows that w1 has succeeded.",
      is(n2, "leader", 3),
      answers(n2, "ok", 4),
    ],
    [
      "A local read asks no other node, so n1 answers at once with its state at entry 2. That misses w1, which had already succeeded: the read is stale.",
      answers(n1, "ok", 2),
    ],
    [
      "A normal read is safe. Before n1 answers, a majority must confirm that it is still the leader. Its heartbeats are lost, so the read waits.",
      answers(n1, undefined),
      after(1420),
    ],
    [
      "n1 has learned of term 3, and rejects the read. The client can ask n2. It had to wait, but it never saw old data.",
      is(n1, "follower", 3),
      answers(n1, "rejected"),
    ],
  ],
};

export const LESSONS: readonly Lesson[] = [
  election,
  replication,
  splitVote,
  deposed,
  figure8,
  disruption,
  snapshot,
  members,
  staleRead,
];
