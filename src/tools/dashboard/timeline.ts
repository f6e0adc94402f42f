/** Records the last minutes of each member, the load, and what has happened in the cluster. */

import type { Traffic } from "../../raft/client/index.ts";
import { leaderOf } from "./state.ts";
import type { Control, LoadPoint, Member, TimelineEvent, Span } from "./state.ts";

/** Time that the timeline covers, in milliseconds. */
export const TIMELINE_MS: number = 5 * 60_000;

/** Maximum number of periods per member. Only a cluster with several elections per second has more. */
const MAX_SPANS = 300;

const MAX_EVENTS = 50;

export class Timeline {
  readonly #spans = new Map<string, Span[]>();
  #events: readonly TimelineEvent[] = [];
  #before: readonly Member[] | undefined;

  /** The periods of each member, the oldest first. */
  get spans(): Readonly<Record<string, readonly Span[]>> {
    return Object.fromEntries(this.#spans);
  }

  /** The latest events in the cluster, newest first. */
  get events(): readonly TimelineEvent[] {
    return this.#events;
  }

  /** Records the state of the members at this moment, which is `time` on the wall clock. */
  record(now: number, time: number, members: readonly Member[]): void {
    for (const member of members) this.#recordMember(now, member);
    for (const id of this.#spans.keys())
      if (members.every((member) => member.id !== id)) this.#spans.delete(id);
    const changes = changesBetween(this.#before ?? [], members);
    const events = changes.map((change) => ({ time, ...change }));
    this.#events = [...events.toReversed(), ...this.#events].slice(0, MAX_EVENTS);
    this.#before = members;
  }

  #recordMember(now: number, { id, state, term }: Member): void {
    const spans = this.#spans.getOrInsert(id, []);
    const last = spans.at(-1);
    if (last?.state !== state || last.term !== term) {
      if (last !== undefined) last.to = now;
      spans.push({ from: now, state, term });
    }
    while ((spans[0]?.to ?? now) < now - TIMELINE_MS || spans.length > MAX_SPANS) spans.shift();
  }
}

type Change = Omit<TimelineEvent, "time">;

/** Describes what has changed, in the order in which an operator wants to read it. */
function changesBetween(before: readonly Member[], after: readonly Member[]): readonly Change[] {
  const isFirst = before.every(({ kind }) => kind === "outsider");
  const changes: Change[] = [];
  for (const member of isFirst ? [] : after) {
    const old = before.find(({ id }) => id === member.id);
    changes.push(...changesOf(old, member));
  }
  for (const { id, kind } of before) {
    const isLeft = after.some((member) => member.id === id && member.kind !== "outsider");
    if (!isLeft && kind !== "outsider")
      changes.push({ type: "neutral", text: `${id} was removed from the cluster` });
  }
  const [leader, next] = [leaderOf(before), leaderOf(after)];
  if (next !== undefined && (next.id !== leader?.id || next.term !== leader.term))
    changes.push({ type: "good", text: `${next.id} leads (term ${next.term})` });
  else if (next === undefined && leader !== undefined)
    changes.push({ type: "bad", text: `${leader.id} no longer leads` });
  return changes;
}

/** The text for the event that puts a process into each state. */
const ACTIONS: Readonly<Record<Exclude<Control, "running">, string>> = {
  killed: "was killed",
  paused: "was paused",
  "cut-off": "was cut off from the other members",
  ended: "has ended",
};

/** The text for the event that takes a process out of each state. */
const REMEDIES: typeof ACTIONS = {
  killed: "was started",
  paused: "was resumed",
  "cut-off": "was reconnected",
  ended: "was started",
};

function changesOf(old: Member | undefined, member: Member): readonly Change[] {
  const { control, id, kind, state } = member;
  if (old === undefined || old.kind === "outsider")
    return kind === "outsider" ? [] : [{ type: "neutral", text: `${id} was added to the cluster` }];
  const changes: Change[] = [];
  if (old.kind === "learner" && kind === "voter")
    changes.push({ type: "neutral", text: `${id} votes now` });
  if (control !== old.control && control !== undefined && old.control !== undefined) {
    if (control !== "running") return [{ type: "bad", text: `${id} ${ACTIONS[control]}` }];
    if (old.control !== "running")
      changes.push({ type: "neutral", text: `${id} ${REMEDIES[old.control]}` });
  }
  if (state === "unreachable" && old.state !== "unreachable")
    changes.push({ type: "bad", text: `${id} does not answer` });
  if (state !== "unreachable" && old.state === "unreachable")
    changes.push({ type: "good", text: `${id} answers again` });
  return changes;
}

// Computes requests per second and their mean duration from what the members have counted.

/** Minimum time between two points. */
const INTERVAL_MS = 1000;

export class Load {
  /** The points of the last minutes, the oldest first. */
  readonly points: LoadPoint[] = [];
  #before: ReadonlyMap<string, Traffic> | undefined;
  #lastAt = 0;

  /** Adds a point if the last one is old enough. `traffic` has the last answer of each member by its id. */
  record(now: number, traffic: ReadonlyMap<string, Traffic>): void {
    const elapsedMs = now - this.#lastAt;
    if (elapsedMs < INTERVAL_MS) return;
    if (this.#before !== undefined)
      this.points.push(pointAt(now, elapsedMs, this.#before, traffic));
    while ((this.points[0]?.at ?? now) < now - TIMELINE_MS) this.points.shift();
    this.#before = traffic;
    this.#lastAt = now;
  }
}

function pointAt(
  at: number,
  elapsedMs: number,
  before: ReadonlyMap<string, Traffic>,
  traffic: ReadonlyMap<string, Traffic>,
): LoadPoint {
  const sum = { writes: 0, writeMs: 0, reads: 0, readMs: 0 };
  for (const [id, now] of traffic) {
    const last = before.get(id);
    // A member that was not known before may have counted for days.
    if (last === undefined) continue;
    const hasRestarted = now.writes < last.writes || now.reads < last.reads;
    for (const name of ["writes", "writeMs", "reads", "readMs"] as const)
      sum[name] += Math.max(0, now[name] - (hasRestarted ? 0 : last[name]));
  }
  return {
    at,
    writesPerSecond: (sum.writes * 1000) / elapsedMs,
    writeMs: sum.writes === 0 ? undefined : sum.writeMs / sum.writes,
    readsPerSecond: (sum.reads * 1000) / elapsedMs,
    readMs: sum.reads === 0 ? undefined : sum.readMs / sum.reads,
  };
}
