/** The schedules of the playground: their limits, how they begin, and how a click changes them. */

import { newOperation } from "../simulator/engine/trace.ts";
import type { Action } from "../simulator/schedule/action.ts";
import { generateForRaft } from "../simulator/schedule/generate.ts";
import { allowsLeases } from "../simulator/schedule/leases.ts";
import { problemIn } from "../simulator/schedule/schedule-file.ts";
import { emptySchedule, idOf } from "../simulator/schedule/schedule.ts";
import type { CallType, Fault, Schedule } from "../simulator/schedule/schedule.ts";
import type { PlayEvent } from "./recording.ts";

export const MAX_DURATION_MS = 60_000;
const MAX_FAULTS = 200;
const MAX_OPERATIONS = 500;
const MAX_BURST = 2000;
/** The page itself describes and draws each occurrence of a fault, and no watchdog can end that. */
const MAX_OCCURRENCES = 1000;
const MAX_FAULT_CHARACTERS = 1000;
/** Maximum size of a segment of the log, and of all commands together. */
const MAX_BYTES = 2 ** 23;
/** Duration of a fault that lasts until the visitor ends it. */
export const FOREVER_MS = 100_000;
/** A run is computed this far beyond a click. */
export const AHEAD_MS = 4000;
const DEADLINE_MS = 3000;

/** An action of the visitor, or of a lesson. */
export type Click =
  | { readonly type: "begin"; readonly actions: readonly Action[] }
  | { readonly type: "end"; readonly faults: readonly number[] }
  | { readonly type: "call"; readonly node: number; readonly call: CallType };

/** Returns a cluster without faults. Its links and disks are slow, so that messages and writes are visible. */
export function calmSchedule(nodes: number): Schedule {
  const empty = emptySchedule(nodes);
  return {
    ...empty,
    // With this seed, the first election succeeds.
    seed: 2,
    profile: "raft",
    durationMs: AHEAD_MS,
    // With this grace, followers wait for their election timers, as in the paper.
    raft: { electionTimeoutMs: 400, heartbeatIntervalMs: 100, leaderGraceMs: 400 },
    network: { ...empty.network, mode: "datagram", minDelayUs: 30_000, maxDelayUs: 38_000 },
    disk: { ...empty.disk, syncMinUs: 8000, syncMaxUs: 10_000 },
  };
}

/** Returns the run of a seed without its liveness phase. It ends early if it would leave no room for the visitor's clicks. */
export function scheduleOfSeed(seed: number): Schedule {
  const whole = generateForRaft(seed, {});
  const durationMs = Math.min(
    whole.durationMs,
    limitOf(
      whole.operations.map(({ atMs }) => atMs),
      0.8 * MAX_OPERATIONS,
    ),
    limitOf(whole.faults.map(startOf), 0.8 * MAX_FAULTS),
  );
  const operations = whole.operations.filter(({ atMs }) => atMs < durationMs);
  const faults = whole.faults.filter((fault) => startOf(fault) < durationMs);
  return { ...whole, liveness: false, durationMs, operations, faults };
}

/** Returns why the playground does not run a value, or `undefined` if it is a schedule within the limits. */
export function refusalOf(found: unknown): string | undefined {
  const problem = problemIn(found, []);
  if (problem !== undefined) return problem;
  const { profile, liveness, limits, drills } = found as Schedule;
  if (profile !== "raft" || liveness || limits !== undefined || drills !== undefined)
    return "it must have the profile raft, without a liveness phase, limits and drills";
  return excessOf(found as Schedule);
}

function excessOf({ durationMs, faults, operations, disk }: Schedule): string | undefined {
  if (!(durationMs >= 1 && durationMs <= MAX_DURATION_MS))
    return `a run lasts at most ${MAX_DURATION_MS / 1000} simulated seconds`;
  if (faults.length > MAX_FAULTS) return `a run has at most ${MAX_FAULTS} faults`;
  if (operations.length > MAX_OPERATIONS) return `a run has at most ${MAX_OPERATIONS} calls`;
  if (faults.some((fault) => burstOf(fault) > MAX_BURST))
    return `a fault makes at most ${MAX_BURST} calls at once`;
  if (totalOf(faults.map(({ when }) => (when.type === "on" ? when.times : 1))) > MAX_OCCURRENCES)
    return `the faults of a run happen at most ${MAX_OCCURRENCES} times`;
  if (faults.some((fault) => JSON.stringify(fault).length > MAX_FAULT_CHARACTERS))
    return `a fault has at most ${MAX_FAULT_CHARACTERS} characters`;
  if (Math.max(disk.segmentBytes, totalOf(operations.map(({ bytes = 0 }) => bytes))) > MAX_BYTES)
    return `a segment, and all commands together, have at most ${MAX_BYTES} bytes`;
  return undefined;
}

/** Returns the schedule with a click at `atMs`, and without all later actions. The events before `atMs` stay the same. */
export function withClick(schedule: Schedule, click: Click, atMs: number): Schedule {
  const ended = click.type === "end" ? click.faults : [];
  const past: Schedule = {
    ...schedule,
    durationMs: Math.min(MAX_DURATION_MS, atMs + AHEAD_MS),
    operations: schedule.operations.filter((operation) => operation.atMs < atMs),
    faults: schedule.faults.flatMap((fault) => pastOf(fault, atMs, ended.includes(fault.id))),
  };
  // A fault of a clock decides from the start whether reads use leases, so a dropped one is replaced by one that never happens.
  if (!mayJump(schedule) || mayJump(past)) return withAdded(past, click, atMs);
  const jump: Action = { type: "clock-jump", target: 0, byMs: 0 };
  return withAdded(withAdded(past, { type: "begin", actions: [jump] }, FOREVER_MS), click, atMs);
}

/** Adds the faults or the call of a click, and changes nothing else. */
export function withAdded(schedule: Schedule, click: Click, atMs: number): Schedule {
  const { faults, operations, clients } = schedule;
  if (click.type === "end") return schedule;
  if (click.type === "begin") {
    const when = { type: "at", atMs } as const;
    const added = click.actions.map((action, at) => ({ id: nextId(faults) + at, when, action }));
    return { ...schedule, faults: [...faults, ...added] };
  }
  const found = clients.findIndex(({ stuckTo }) => stuckTo === click.node);
  const plan = { stuckTo: click.node, attemptTimeoutMs: DEADLINE_MS, retryBaseMs: 20 };
  const client = found < 0 ? clients.length : found;
  const call = { id: nextId(operations), atMs, client, type: click.call, key: 0 };
  return {
    ...schedule,
    clients: found < 0 ? [...clients, plan] : clients,
    operations: [...operations, { ...call, deadlineMs: DEADLINE_MS }],
  };
}

/** Whether a new jump of a clock leaves the past unchanged. It would take the leases from earlier reads. */
export function mayJump(schedule: Schedule): boolean {
  return !allowsLeases(schedule) || schedule.operations.every(({ lease }) => lease !== true);
}

/** Whether the visitor can end a fault. One that waits for an event can happen several times, so its duration must stay. */
export function mayEnd({ faults }: Schedule, id: number): boolean {
  const fault = faults.find((each) => each.id === id);
  return fault?.when.type === "at" && durationKey(fault.action) !== undefined;
}

/** Returns the events that a click probably causes. The page shows them until the new trace is there. `schedule` has the click. */
export function previewOf(schedule: Schedule, click: Click, atMs: number): PlayEvent[] {
  const stamp = { step: 0, timeUs: atMs * 1000 };
  if (click.type === "end")
    return click.faults.map((fault) => ({ type: "ended", fault, ...stamp }));
  if (click.type === "call") {
    const id = schedule.operations.at(-1)?.id ?? 0;
    const call = `${click.call === "put" ? "propose" : click.call} on ${idOf(click.node)}`;
    const operation = newOperation({ steps: 0, nowUs: stamp.timeUs }, id, 0, call);
    return [{ type: "invoke", operation, ...stamp }];
  }
  return schedule.faults.slice(-click.actions.length).flatMap(({ id: fault, action }) => {
    const targets = "target" in action ? [action.target] : [];
    if (action.type === "cut") targets.push(action.from, action.to);
    const nodes = targets.filter((target) => typeof target === "number");
    const untilUs = durationKey(action) === undefined ? undefined : Infinity;
    const events: PlayEvent[] = [{ type: "fault", fault, action, nodes, untilUs, ...stamp }];
    if (action.type === "crash")
      events.push({ type: "crash", node: nodes[0] ?? 0, lostBatches: 0, ...stamp });
    return nodes.length === 0 ? [] : events;
  });
}

/** Returns the part of a fault before `atMs`. Its end is a later action, too: the fault ends now or lasts forever. */
function pastOf(fault: Fault, atMs: number, isEnded: boolean): Fault[] {
  const { when, action } = fault;
  if (startOf(fault) >= atMs) return [];
  if (when.type === "on")
    return [{ ...fault, when: { ...when, untilMs: Math.min(when.untilMs, atMs) } }];
  const key = durationKey(action);
  if (key === undefined || when.atMs + Number(Reflect.get(action, key)) < atMs) return [fault];
  return [{ ...fault, action: { ...action, [key]: isEnded ? atMs - when.atMs : FOREVER_MS } }];
}

/** Returns a time before which at most `count` of these times lie. */
function limitOf(timesMs: readonly number[], count: number): number {
  return timesMs.toSorted((a, b) => a - b)[count] ?? Infinity;
}

/** Returns the sum of counts from a link, or `Infinity` if one of them is not a count. */
function totalOf(counts: readonly number[]): number {
  return counts.reduce((sum, n) => sum + (Number.isInteger(n) && n >= 0 ? n : Infinity), 0);
}

function startOf({ when }: Fault): number {
  return when.type === "at" ? when.atMs : when.fromMs;
}

/** Returns the number of calls that a fault makes in one step. */
function burstOf({ action }: Fault): number {
  if (action.type === "propose") return Math.max(1, action.count) * (action.senders ?? 1);
  return action.type === "change-members" ? action.times : 0;
}

function durationKey(action: Action): "forMs" | "downMs" | undefined {
  if ("forMs" in action) return "forMs";
  return action.type === "crash" || action.type === "crash-many" ? "downMs" : undefined;
}

function nextId(items: readonly { readonly id: number }[]): number {
  return Math.max(0, ...items.map(({ id }) => id)) + 1;
}
