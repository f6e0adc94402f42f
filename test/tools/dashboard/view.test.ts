/** Tests of the state that the page shows, with invented answers of members. */

import { expect, test } from "vitest";
import type { RemoteStatus } from "../../../src/raft/protocol/status.ts";
import { Load, Timeline, TIMELINE_MS } from "../../../src/tools/dashboard/timeline.ts";
import { knownMembers, viewOf, type Answer } from "../../../src/tools/dashboard/members.ts";

const MEMBERS = ["n1", "n2", "n3"].map((id) => ({
  id,
  storageId: "6f2a91c0",
  address: `${id}:1`,
  learner: false,
  entriesBehind: undefined,
  lastContactMs: undefined,
  stalled: false,
}));

function statusOf(id: string, changes: Partial<RemoteStatus> = {}): RemoteStatus {
  return {
    id,
    address: `${id}:1`,
    clusterUid: "uid",
    stateMachine: "quorate/kv",
    traffic: { writes: 0, writeMs: 0, reads: 0, readMs: 0 },
    role: "follower",
    currentTerm: 1,
    leaderHint: undefined,
    commitIndex: 5,
    lastApplied: 5,
    firstIndex: 1,
    lastIndex: 5,
    snapshotIndex: 0,
    members: MEMBERS,
    waitingFor: undefined,
    ...changes,
  };
}

function answer(address: string, status: RemoteStatus | undefined, isAnswering = true): Answer {
  return { address, status, isAnswering, problem: isAnswering ? undefined : "refused" };
}

const states = (answers: readonly Answer[]): readonly string[] =>
  viewOf(answers, knownMembers(answers, MEMBERS), undefined).map(({ id, kind, state }) =>
    [id, kind, state].join(" "),
  );

test("a member shows the progress of its snapshot instead of what it waits for", () => {
  const status = statusOf("n1", { progress: "restores", waitingFor: "it is joining" });

  expect(viewOf([answer("n1:1", status)], MEMBERS, undefined)[0]?.problem).toBe("restores");
});

test("a member that has all entries but still restores is not shown as up to date", () => {
  const members = MEMBERS.map((member) => ({ ...member, entriesBehind: 0 }));
  const answers = [answer("n1:1", statusOf("n1", { progress: "restores" }))];

  expect(viewOf(answers, members, undefined)[0]?.behind).toBeUndefined();
});

test("members are found by their names, even if the endpoints have other addresses", () => {
  const tunnel = answer("localhost:9001", statusOf("n2", { role: "leader" }));
  const unknown = answer("localhost:9002", undefined, false);
  expect(states([tunnel, unknown, answer("n1:1", statusOf("n1"), false)])).toEqual([
    "n1 voter unreachable",
    "n2 voter leader",
    "n3 voter unreachable",
  ]);
});

test("the members are those of the leader with the highest term, and others that answer are outsiders", () => {
  const old = answer("n1:1", statusOf("n1", { role: "leader" }));
  const members = MEMBERS.slice(1);
  const leader = answer("n2:1", statusOf("n2", { role: "leader", currentTerm: 2, members }));
  expect(states([old, leader])).toEqual([
    "n2 voter leader",
    "n3 voter unreachable",
    "n1 outsider leader",
  ]);
});

test("a member that does not answer or was killed is not shown as up to date", () => {
  const members = MEMBERS.map((member) => ({ ...member, entriesBehind: 0 }));
  const answers = [
    answer("n1:1", statusOf("n1", { role: "leader", members })),
    answer("n2:1", statusOf("n2"), false),
    answer("n3:1", statusOf("n3")),
  ];

  const view = viewOf(answers, members, new Map([["n3", "killed"]]));

  expect(view.map(({ behind }) => behind)).toEqual([0, undefined, undefined]);
});

test("a member is cut off if it does not follow the leader, or if the leader does not hear it", () => {
  const leaderHint = { id: "n1", address: "n1:1" };
  const cutOff = (hint: typeof leaderHint | undefined, lastContactMs: number) => {
    const members = MEMBERS.map((member) => ({ ...member, lastContactMs }));
    const answers = [
      answer("n1:1", statusOf("n1", { role: "leader", leaderHint, members })),
      answer("n2:1", statusOf("n2", { leaderHint: hint })),
    ];
    return viewOf(answers, members, undefined).flatMap(({ id, isCutOff }) => (isCutOff ? id : []));
  };

  expect(cutOff(leaderHint, 50)).toEqual([]);
  expect(cutOff(undefined, 50)).toEqual(["n2"]);
  expect(cutOff(leaderHint, 3000)).toEqual(["n2"]);
});

test("the timeline has each state of the last minutes, and events for all changes", () => {
  const timeline = new Timeline();
  const record = (now: number, ...answers: readonly Answer[]): void =>
    timeline.record(now, now, viewOf(answers, MEMBERS, undefined));
  const leader = answer("n1:1", statusOf("n1", { role: "leader" }));
  const follower = answer("n2:1", statusOf("n2"));
  const next = answer("n2:1", statusOf("n2", { role: "leader", currentTerm: 2 }));
  record(0, leader, follower);
  record(500, leader, follower);
  record(1000, { ...leader, isAnswering: false }, next);

  expect(timeline.spans["n1"]).toEqual([
    { from: 0, to: 1000, state: "leader", term: 1 },
    { from: 1000, state: "unreachable", term: 1 },
  ]);
  expect(timeline.events.map(({ text }) => text)).toEqual([
    "n2 leads (term 2)",
    "n1 does not answer",
    "n1 leads (term 1)",
  ]);
  record(TIMELINE_MS + 1001, leader, next);
  expect(timeline.spans["n2"]).toEqual([{ from: 1000, state: "leader", term: 2 }]);
});

test("the load is the sum of what the members have counted, also after the restart of a member", () => {
  const load = new Load();
  const idle = { writes: 100, writeMs: 1000, reads: 0, readMs: 0 };
  const restarted = { writes: 10, writeMs: 20, reads: 0, readMs: 0 };
  load.record(1000, new Map([["n1", idle]]));
  load.record(3000, new Map([["n1", { ...idle, writes: 130, writeMs: 1100 }]]));
  load.record(
    5000,
    new Map([
      ["n1", restarted],
      ["n2", idle],
    ]),
  );

  expect(load.points).toMatchObject([
    { at: 3000, writesPerSecond: 15, writeMs: 100 / 30, readsPerSecond: 0, readMs: undefined },
    { at: 5000, writesPerSecond: 5, writeMs: 2 },
  ]);
});
