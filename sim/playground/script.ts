/** The words in which lessons and bugs are written: actions at times, and statements about a picture. */

import type { Role } from "../../src/core/types.ts";
import type { Action, MessageType } from "../simulator/schedule/action.ts";
import type { CallType, Schedule } from "../simulator/schedule/schedule.ts";
import { termIn, type Picture } from "./picture.ts";
import { calmSchedule, FOREVER_MS, withAdded, type Click } from "./schedules.ts";
import { TIME_OUT_MS } from "./words.ts";

export const [n1, n2, n3, n4, n5] = [0, 1, 2, 3, 4] as const;

/**
 * Returns a schedule of Raft as in the paper, without PreVote and CheckQuorum. n1 leads term 2 after about 400 ms.
 * `clicks` has the actions by their times in milliseconds.
 */
export function script(
  settings: Partial<Schedule> & Pick<Schedule, "nodes" | "durationMs">,
  clicks: Readonly<Record<number, Click>>,
): Schedule {
  const calm = calmSchedule(settings.nodes);
  const raft = { ...calm.raft, preVote: false, checkQuorum: false, ...settings.raft };
  return Object.entries(clicks).reduce(
    (schedule: Schedule, [atMs, click]) => withAdded(schedule, click, Number(atMs)),
    { ...calm, ...settings, raft },
  );
}

export const begin = (...actions: Action[]): Click => ({ type: "begin", actions });
export const call = (node: number, type: CallType): Click => ({
  type: "call",
  node,
  call: type,
});
export const write = (node: number): Click => call(node, "put");
export const crash = (target: number, downMs = FOREVER_MS): Click =>
  begin({ type: "crash", target, downMs });
export const isolate = (target: number, forMs = FOREVER_MS): Click =>
  begin({ type: "isolate", target, direction: "both", clients: false, forMs });
export const separate = (nodes: readonly number[], forMs: number): Click =>
  begin({ type: "partition", side: setOf(nodes), clients: false, forMs });
export const stall = (target: number): Click =>
  begin({ type: "disk-stall", target, forMs: FOREVER_MS });
/** Lets election timers run out now, by a jump of the clocks. */
export const timeOut = (...nodes: number[]): Click =>
  begin(...nodes.map((target): Action => ({ type: "clock-jump", target, byMs: TIME_OUT_MS })));
export const changeVoters = (...nodes: number[]): Click =>
  begin({ type: "change-members", voters: setOf(nodes), learners: 0, times: 1 });

function setOf(nodes: readonly number[]): number {
  return nodes.reduce((set, node) => set | (1 << node), 0);
}

/** A statement about a picture. */
export type Claim = (picture: Picture) => boolean;

export const is =
  (node: number, role: Role, term: number): Claim =>
  ({ nodes: { [node]: it } }) =>
    it?.isUp === true && it.state.role === role && it.state.term === term;
export const isDown =
  (node: number): Claim =>
  ({ nodes }) =>
    nodes[node]?.isUp === false;
export const isCut =
  (a: number, b: number): Claim =>
  (picture) =>
    picture.cutsOf(a, b).length > 0;
/** The node has these values in its state. */
export const has =
  (node: number, values: Readonly<Record<string, unknown>>): Claim =>
  ({ nodes }) =>
    Object.entries(values).every(
      ([name, value]) => Reflect.get(nodes[node]?.state ?? {}, name) === value,
    );
/** All these nodes have an entry of this term at this index on their disks. */
export const stores =
  (nodes: readonly number[], index: number, term: number): Claim =>
  (picture) =>
    nodes.every((node) => {
      const state = picture.nodes[node]?.state;
      return state !== undefined && state.durableIndex >= index && termIn(state, index) === term;
    });
/** A message of this type from this node has been in flight for long enough to be seen. */
export const sends =
  (node: number, type: MessageType): Claim =>
  ({ flights, timeUs }) =>
    [...flights.values()].some(
      (sent) => sent.node === node && sent.message === type && timeUs - sent.timeUs >= 16_000,
    );
/** The last call on the node has this outcome, and sees this index if one is given. */
export const answers =
  (node: number, outcome: "ok" | "rejected" | undefined, index?: number): Claim =>
  ({ nodes }) => {
    const operation = nodes[node]?.call?.operation;
    if (operation === undefined || operation.outcome !== outcome) return false;
    return index === undefined || operation.index === index;
  };
export const after =
  (ms: number): Claim =>
  ({ timeUs }) =>
    timeUs >= ms * 1000;
