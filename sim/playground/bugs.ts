/** The known bugs that a visitor can switch on, each with a short schedule that shows it. Their code is in `test/mutants`. */

import type { Schedule } from "../simulator/schedule/schedule.ts";
import { figure8, splitVote, staleRead } from "./lessons.ts";
import { crash, isolate, n1, n2, n3, script, stall, timeOut, write } from "./script.ts";

export interface Bug {
  /** The name in links and on the command line. */
  readonly id: string;
  /** The file in `test/mutants`. Users do not see it. */
  readonly mutant: string;
  readonly title: string;
  /** The events of the schedule. */
  readonly story: string;
  /** The damage that the bug would do if the run went on. */
  readonly harm: string;
  readonly schedule: Schedule;
  /** The time at which the page begins. By default, that is when the cluster has its first leader. */
  readonly startMs?: number;
}

const three = (durationMs: number) => ({ nodes: 3, durationMs });

export const BUGS: readonly Bug[] = [
  {
    id: "vote-for-any-log",
    mutant: "E03",
    title: "Voting without comparing logs",
    story: "n3 is cut off and misses a write. Then the leader crashes, and n3 asks for votes.",
    harm: "The new leader would overwrite a write that has succeeded.",
    schedule: script(three(1800), {
      620: isolate(n3, 300),
      650: write(n1),
      850: crash(n1),
      950: timeOut(n3),
    }),
  },
  {
    id: "vote-for-longest-log",
    mutant: "E01",
    title: "Voting for the longest log",
    story:
      "n1 is cut off, and appends two writes that it cannot commit. n2 takes over, commits an entry and crashes. Then n1 asks for votes with its longer, but older log.",
    harm: "The new leader would overwrite a committed entry.",
    schedule: script(three(2200), {
      620: isolate(n1, 530),
      650: write(n1),
      680: write(n1),
      800: timeOut(n2),
      1100: crash(n2),
      1350: timeOut(n1),
    }),
  },
  {
    id: "vote-twice",
    mutant: "E05",
    title: "Voting twice in a term",
    story: "The leader crashes, and n2 and n5 ask for votes at the same moment.",
    harm: "With second votes, two candidates can win the same term.",
    schedule: splitVote.schedule,
  },
  {
    id: "forget-vote",
    mutant: "E06",
    title: "Forgetting the vote in a restart",
    story: "n2 has voted for n1. It crashes and restarts.",
    harm: "n2 could vote again in the same term, and so help a second leader to win it.",
    schedule: script(three(1200), { 650: crash(n2, 200) }),
  },
  {
    id: "ignore-previous-term",
    mutant: "R03",
    title: "Ignoring the term of the previous entry",
    story:
      "n1 is cut off with a write at index 3, where the others commit another entry. n1 returns just as n3 takes over and sends entry 4.",
    harm: "The logs end with the same entry but differ before it, so the nodes would apply different commands.",
    schedule: script(three(1800), {
      620: isolate(n1, 580),
      650: write(n1),
      800: timeOut(n2),
      1150: timeOut(n3),
    }),
  },
  {
    id: "trust-heartbeat",
    mutant: "R22",
    title: "Trusting the commit index of a heartbeat",
    story:
      "n1 is cut off with a write at index 3, where the others commit another entry. Then n1 returns and gets a heartbeat.",
    harm: "n1 would apply a write that the cluster has never committed.",
    schedule: script(three(1700), { 620: isolate(n1, 530), 650: write(n1), 800: timeOut(n2) }),
  },
  {
    id: "acknowledge-early",
    mutant: "R08",
    title: "Acknowledging before the disk has it",
    story:
      "No fault is needed. Watch the very first entries: a follower answers while its cells are still dashed.",
    harm: "The leader would count a copy that a power failure can erase.",
    schedule: script(three(700), {}),
    startMs: 330,
  },
  {
    id: "count-memory",
    mutant: "R15",
    title: "Counting the leader's memory as a copy",
    story: "n3 is down, and the disk of the leader stalls. Then a client sends a write.",
    harm: "The write would succeed with one copy on a disk. If n1 crashes, n1 and n3 can elect a leader without it.",
    schedule: script(three(1000), { 620: crash(n3), 650: stall(n1), 700: write(n1) }),
  },
  {
    id: "commit-old-term",
    mutant: "R10",
    title: "Committing an entry of an earlier term",
    story:
      "This is figure 8 of the Raft paper. n1 is elected again, and copies its old entry 3 to a majority, while n5 has a newer entry there.",
    harm: "n5 can still be elected, and would overwrite the committed entry.",
    schedule: figure8.schedule,
  },
  {
    id: "read-without-majority",
    mutant: "D01",
    title: "Reading without asking a majority",
    story:
      "The leader n1 is cut off, and the others commit a write. Then n1 gets a local read, which may be stale, and a normal read, which may not.",
    harm: "A client sees old data after a newer write has succeeded.",
    schedule: staleRead.schedule,
  },
];
