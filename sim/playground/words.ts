/** Describes faults, calls and messages for students. */

import type { ClientOperation, TraceEvent } from "../simulator/engine/trace.ts";
import { faultText } from "../simulator/report/fault-words.ts";
import type { Action } from "../simulator/schedule/action.ts";
import { idOf } from "../simulator/schedule/schedule.ts";

/** A jump of a clock by this time lets an election timer run out, even after many failed elections. */
export const TIME_OUT_MS = 20_000;

/** Returns the name of a write. The writes of a burst have ids that are too long for a cell. */
export function writeName(id: number): string {
  return id < 10_000 ? `w${id}` : "w";
}

/** Describes a fault without its duration, because the visitor decides when it ends. */
export function beginText(action: Action, nodes: readonly number[]): string {
  const name = idOf(nodes[0] ?? 0);
  if (action.type === "pause") return `${name} is frozen`;
  if (action.type === "cut") return `${name} → ${idOf(nodes[1] ?? 0)} is cut`;
  if (action.type === "disk-stall") return `the disk of ${name} stalls`;
  if (action.type === "clock-jump" && action.byMs === TIME_OUT_MS)
    return `the election timer of ${name} is made to run out`;
  return faultText(action, nodes);
}

export function endText(action: Action, nodes: readonly number[]): string {
  const name = idOf(nodes[0] ?? 0);
  if (action.type === "crash") return `${name} restarts with what is on its disk`;
  if (action.type === "pause") return `${name} continues`;
  if (action.type === "isolate") return `${name} is connected again`;
  if (action.type === "partition") return "the partition heals";
  if (action.type === "cut") return `${name} → ${idOf(nodes[1] ?? 0)} heals`;
  return `no longer: ${beginText(action, nodes)}`;
}

export function callName({ id, call }: ClientOperation): string {
  if (call.startsWith("propose")) return `write ${writeName(id)}`;
  return call.includes("local") ? "local read" : "read";
}

const REASONS: Readonly<Record<string, string>> = {
  RAFT_NOT_LEADER: "the node is not the leader",
  RAFT_UNAVAILABLE: "the node is not a member yet",
  RAFT_STOPPED: "the node is down",
  RAFT_PROPOSAL_DROPPED: "another entry has taken its place",
};

/** Describes the result of a call: in a few words, and with the reason. */
export function resultTexts({ call, outcome, index, error = "" }: ClientOperation): string[] {
  const isWrite = call.startsWith("propose");
  if (outcome === undefined) return ["waits"];
  if (outcome === "ok") return [isWrite ? "succeeds" : `sees entry ${index}`];
  if (outcome === "rejected") return ["is rejected", REASONS[error] ?? error];
  return ["gets no answer", isWrite ? "it may still take effect" : error];
}

/** The properties that have another name in figure 3 of the paper. */
const PROPERTIES: Readonly<Record<string, string>> = {
  "one-leader-per-term": "Election Safety",
  "same-committed-entries": "State Machine Safety",
};

export function caughtText(property: string): string {
  const name = PROPERTIES[property];
  return `Caught: property ${property}${name === undefined ? "" : ` (${name})`} is violated`;
}

export type Sent = Extract<TraceEvent, { type: "send" }>;

/** Returns the few words that travel with a message. Heartbeats have none. */
export function messageLabel({ message, text }: Sent): string {
  const [first = 0, , count = 0] = (text.match(/\d+/g) ?? []).map(Number);
  switch (message) {
    case "PreVote":
      return "would you vote?";
    case "RequestVote":
      return "vote?";
    case "PreVoteResponse":
    case "RequestVoteResponse":
      return text === "granted" ? "yes" : "no";
    case "AppendEntries":
      if (count === 0) return `have ${first}?`;
      return count === 1 ? `entry ${first + 1}` : `entries ${first + 1}–${first + count}`;
    case "AppendEntriesResponse":
    case "InstallSnapshotResponse":
      return text.startsWith("match") ? `have ${first}` : "no match";
    case "InstallSnapshot":
    case "SnapshotChunk":
      return "snapshot";
    case "TimeoutNow":
      return "take over";
    case "ReadIndex":
      return "read index?";
    default:
      return "";
  }
}
