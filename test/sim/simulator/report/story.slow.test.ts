/** Tests of the description of a run: its contents and its length. */

import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { describe, expect, test } from "vitest";
import { causalPast } from "../../../../sim/simulator/engine/causal-past.ts";
import { faultText } from "../../../../sim/simulator/report/fault-words.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import type { Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import type { Action } from "../../../../sim/simulator/schedule/action.ts";
import { storyOf } from "../../../../sim/simulator/report/story.ts";
import type { TraceEvent, Violation } from "../../../../sim/simulator/engine/trace.ts";

type Body<Event> = Event extends TraceEvent ? Omit<Event, "step" | "timeUs"> : never;

/** Events at intervals of one millisecond. */
function told(...bodies: readonly Body<TraceEvent>[]): readonly TraceEvent[] {
  return bodies.map((body, at) => ({ ...body, step: at + 1, timeUs: (at + 1) * 1000 }));
}

function brokenAt(step: number, text: string, node?: number): Violation {
  return { property: "leader-completeness", text, node, step, timeUs: step * 1000 };
}

const ISOLATED = {
  type: "isolate",
  target: 0,
  direction: "both",
  clients: false,
  forMs: 9,
} as const satisfies Action;

const SMALL: Schedule = {
  ...generate(1, { nodes: 3 }),
  raft: { preVote: false },
  operations: [],
  faults: [{ id: 0, when: { type: "at", atMs: 1 }, action: ISOLATED }],
};

/** A granted vote for n1. */
function granted(node: number, packet: number, term: number): Body<TraceEvent> {
  const message = "RequestVoteResponse";
  return { type: "send", node, to: 0, packet, message, term, text: "granted" };
}

function delivered(from: number, packet: number): Body<TraceEvent> {
  return { type: "deliver", node: 0, from, packet };
}

function isolated(node: number, untilUs: number): Body<TraceEvent> {
  return { type: "fault", fault: 0, action: ISOLATED, nodes: [node], untilUs };
}

describe("storyOf", () => {
  test("a story contains faults, elections with their votes, crashes with lost writes, and the violation", () => {
    const story = storyOf(
      SMALL,
      brokenAt(11, "n2 has lost what was committed", 1),
      told(
        { type: "fault", fault: 0, action: ISOLATED, nodes: [0], untilUs: 9000 },
        { type: "role", node: 1, role: "candidate", term: 2, votedFor: "n2" },
        { type: "role", node: 1, role: "candidate", term: 3, votedFor: "n2" },
        {
          type: "send",
          node: 2,
          to: 1,
          packet: 1,
          message: "RequestVoteResponse",
          term: 3,
          text: "granted",
        },
        { type: "deliver", node: 1, from: 2, packet: 1 },
        { type: "role", node: 1, role: "leader", term: 3, votedFor: "n2" },
        {
          type: "append",
          node: 1,
          first: { index: 1, term: 3 },
          last: { index: 2, term: 3 },
          lastIndex: 2,
        },
        { type: "crash", node: 1, lostBatches: 2 },
        { type: "start", node: 1, incarnation: 2 },
        { type: "fault-end", fault: 0, action: "isolate" },
      ),
    );
    expect(story.split("\n")).toEqual([
      "3 nodes, 1 fault, 0 operations (1 decision), without PreVote:",
      "    1.0 ms  n1 is cut off",
      "    3.0 ms  n2 becomes a candidate in terms 2 and 3",
      "    6.0 ms  n2 wins term 3 with the vote of n3",
      "    7.0 ms  n2 appends entries 1.3 to 2.3",
      "    8.0 ms  n2 crashes and loses 2 unsynced writes",
      "    9.0 ms  n2 restarts",
      "   10.0 ms  no longer: n1 is cut off",
      "   11.0 ms  Then, at event 11, leader-completeness is violated:",
      "            n2 has lost what was committed",
    ]);
  });

  test("a story names the voters of the won term, without late votes of older terms", () => {
    const story = storyOf(
      { ...SMALL, nodes: 5 },
      brokenAt(9, "n1 leads without an entry", 0),
      told(
        { type: "role", node: 0, role: "candidate", term: 2, votedFor: "n1" },
        granted(4, 1, 2),
        { type: "role", node: 0, role: "candidate", term: 3, votedFor: "n1" },
        granted(1, 2, 3),
        granted(2, 3, 3),
        delivered(4, 1),
        delivered(1, 2),
        delivered(2, 3),
        { type: "role", node: 0, role: "leader", term: 3, votedFor: "n1" },
      ),
    );
    expect(story).toContain("n1 wins term 3 with the vote of n2 and n3\n");
  });

  test("a story shows which occurrence of a repeated fault has ended", () => {
    const story = storyOf(
      SMALL,
      brokenAt(5, "all is lost"),
      told(
        isolated(0, 3000),
        isolated(2, 4000),
        { type: "fault-end", fault: 0, action: "isolate" },
        { type: "fault-end", fault: 0, action: "isolate" },
      ),
    );
    expect(story.split("\n").slice(1, 5)).toEqual([
      "    1.0 ms  n1 is cut off",
      "    2.0 ms  n3 is cut off",
      "    3.0 ms  no longer: n1 is cut off",
      "    4.0 ms  no longer: n3 is cut off",
    ]);
  });

  test("the story of a long run fits on one screen and omits the least important events", async () => {
    const events: TraceEvent[] = [];
    const schedule = generate(12, { durationMs: 4000 });
    const { events: step } = await runSchedule(schedule, {
      onEvent: (event) => events.push(event),
    });
    const story = storyOf(schedule, brokenAt(step, "all is lost"), events);
    expect(story.split("\n").length).toBeLessThanOrEqual(28);
    expect(story).toMatch(/\d+ less important events are omitted/);
  });
});

function commit(node: number): Body<TraceEvent> {
  return { type: "commit", node, index: 1, term: 1 };
}

function heartbeat(node: number, to: number, packet: number): Body<TraceEvent> {
  return { type: "send", node, to, packet, message: "Heartbeat", term: 1, text: "" };
}

describe("causalPast", () => {
  test("the causal past contains what a sender did before it sent a message, but not after", () => {
    const events = told(
      commit(0),
      heartbeat(0, 1, 1),
      commit(0),
      { type: "deliver", node: 1, from: 0, packet: 1 },
      commit(2),
    );
    expect(causalPast(events, [1]).map(({ step }) => step)).toEqual([1, 2, 4]);
  });

  test("the causal past includes indirect messages, but no lost ones", () => {
    const events = told(
      commit(0),
      heartbeat(0, 2, 1),
      { type: "deliver", node: 2, from: 0, packet: 1 },
      heartbeat(2, 1, 2),
      { type: "deliver", node: 1, from: 2, packet: 2 },
      heartbeat(0, 1, 3),
      { type: "lose", node: 0, to: 1, packet: 3, reason: "cut" },
    );
    expect(causalPast(events, [1]).map(({ step }) => step)).toEqual([1, 2, 3, 4, 5]);
  });
});

test("every generated fault has a description", () => {
  const texts = new Set<string>();
  for (let seed = 1; seed <= 60; seed += 1) {
    for (const { action } of generate(seed).faults) {
      const text = faultText(action, [0, 1]);
      expect(text).not.toMatch(/undefined|NaN|object/);
      texts.add(action.type);
    }
  }
  expect(texts.size).toBeGreaterThan(20);
});
