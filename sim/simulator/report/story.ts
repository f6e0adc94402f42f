/**
 * Describes a run with a violation in at most one screen of text: faults, leaders, writes and commits that can have
 * caused the violation. It is meant for shrunk runs. For longer runs, it shows only the most important events.
 */

import { idOf, type Schedule } from "../schedule/schedule.ts";
import { causalPast } from "../engine/causal-past.ts";
import { plural } from "../util/plural.ts";
import { damageText, faultText, listText } from "./fault-words.ts";
import { decisionsOf } from "../schedule/schedule-edits.ts";
import type { ClientOperation, TraceEvent, Violation } from "../engine/trace.ts";

const MAX_LINES = 24;

/** Importance of events. If there are too many, the least important ones are omitted. */
const RANK = { minor: 0, client: 1, log: 2, candidacy: 3, role: 4, call: 5, fault: 6 } as const;

/** The user's own checks. The calls explain their failures better than the events of Raft do. */
const ABOUT_CALLS = new Set(["invariant", "atEnd", "scenario", "stuck", "restless"]);

interface Line {
  readonly timeUs: number;
  readonly rank: number;
  readonly text: string;
}

export function storyOf(
  schedule: Schedule,
  violation: Violation,
  events: readonly TraceEvent[],
  isScripted = false,
): string {
  const builder = new StoryBuilder();
  const isAboutCalls = isScripted || ABOUT_CALLS.has(violation.property);
  for (const event of isAboutCalls ? events : causalPast(events, nodesOf(schedule, violation)))
    builder.handle(event);
  const relevant = isAboutCalls ? builder.lines.flatMap(withCallsFirst) : builder.lines;
  const lines = isScripted ? relevant.slice(-MAX_LINES) : fitted(relevant);
  const leftOut = builder.lines.length - lines.length;
  return [
    isScripted ? "The last calls and faults:" : titleOf(schedule, events),
    ...lines.map(({ timeUs, text }) => `${stamp(timeUs)}  ${text}`),
    ...(leftOut > 0 ? [`            (${leftOut} less important events are omitted)`] : []),
    `${stamp(violation.timeUs)}  Then, at event ${violation.step}, ${violation.property} is violated:`,
    `            ${violation.text}`,
  ].join("\n");
}

/** Returns the lines about the faults of the cluster. */
export function faultLines(events: readonly TraceEvent[]): readonly Omit<Line, "rank">[] {
  if (!events.some(({ type }) => type === "fault")) return [];
  const builder = new StoryBuilder();
  for (const event of events) builder.handle(event);
  return builder.lines.filter(({ rank }) => rank === RANK.fault);
}

/** Counts what has happened. Clients also make calls that are not in the schedule. */
function titleOf(schedule: Schedule, events: readonly TraceEvent[]): string {
  const { nodes, raft } = schedule;
  const faults = events.filter(({ type }) => type === "fault");
  const operations = events.filter(({ type }) => type === "invoke");
  const off = [
    ...(raft.preVote === false ? ["PreVote"] : []),
    ...(raft.checkQuorum === false ? ["CheckQuorum"] : []),
  ];
  const parts = [plural(nodes, "node"), plural(faults.length, "fault")];
  const without = off.length > 0 ? `, without ${listText(off)}` : "";
  const size = ` (${plural(decisionsOf(schedule), "decision")})`;
  return `${[...parts, plural(operations.length, "operation")].join(", ")}${size}${without}:`;
}

/** The nodes that the violation mentions, or all nodes if it mentions no particular one. */
export function nodesOf({ nodes }: Schedule, { node, text }: Violation): readonly number[] {
  const all = Array.from({ length: nodes }, (_, slot) => slot);
  const named = all.filter((slot) => slot === node || new RegExp(`\\b${idOf(slot)}\\b`).test(text));
  return named.length === 0 ? all : named;
}

class StoryBuilder {
  readonly lines: Line[] = [];
  readonly #leaders = new Set<number>();
  /** The nodes that voted for each candidate in its current term. */
  readonly #votes = new Map<number, { readonly term: number; readonly by: Set<number> }>();
  /** Granted votes by the packet that carries them. */
  readonly #granted = new Map<number, { readonly term: number; readonly voter: number }>();
  /** Active occurrences of each fault, oldest first. A fault can occur again before it has ended. */
  readonly #faults = new Map<number, string[]>();
  /** The node and terms of the last line, if it describes a candidate. */
  #candidate: { readonly node: number; readonly terms: number[] } | undefined;
  #committed = 0;

  handle(event: TraceEvent): void {
    switch (event.type) {
      case "start":
        if (event.incarnation > 1) this.#add(event, "fault", `${idOf(event.node)} restarts`);
        return;
      case "crash":
        return this.#onCrash(event);
      case "stop":
        return this.#add(event, "fault", `${idOf(event.node)} stops itself: ${event.text}`);
      case "role":
        return this.#onRole(event);
      case "append":
        return this.#onAppend(event);
      case "truncate":
        return this.#onTruncate(event);
      case "commit":
        return this.#onCommit(event);
      case "snapshot-taken":
        return this.#add(event, "log", `${idOf(event.node)} takes a snapshot at ${event.index}`);
      case "snapshot-installed":
        return this.#add(
          event,
          "log",
          `${idOf(event.node)} installs the snapshot at ${event.index}`,
        );
      case "snapshot-restored":
        return this.#add(
          event,
          "minor",
          `${idOf(event.node)} restores its state at ${event.index}`,
        );
      case "send":
        if (event.message === "RequestVoteResponse" && event.text === "granted") {
          this.#granted.set(event.packet, { term: event.term, voter: event.node });
        }
        return;
      case "deliver":
        return this.#onDeliver(event);
      case "fault":
        return this.#onFault(event);
      case "operator": {
        const kind = event.isCall ? "client" : "fault";
        return this.#add(event, kind, `on ${idOf(event.node)}, ${event.text}`);
      }
      case "damage":
        return this.#add(event, "fault", damageText(event.node, event));
      case "fault-end":
        return this.#onFaultEnd(event);
      case "invoke":
        return this.#add(
          event,
          "client",
          `c${event.operation.client + 1} calls ${event.operation.call}`,
        );
      case "return":
        return this.#add(event, "client", returnText(event.operation));
      case "phase":
        if (event.phase === "safety") return;
        return this.#add(
          event,
          "fault",
          `all faults end; only ${listText(event.core.map(idOf))} ${event.core.length === 1 ? "keeps" : "keep"} running`,
        );
      case "durable":
      case "apply":
      case "lose":
      case "violation":
        return;
    }
  }

  #onTruncate(event: Extract<TraceEvent, { type: "truncate" }>): void {
    const text = `${idOf(event.node)} removes entry ${event.from} and all later ones`;
    this.#add(event, "log", text);
  }

  #onCrash(event: Extract<TraceEvent, { type: "crash" }>): void {
    const { node, lostBatches } = event;
    this.#leaders.delete(node);
    const lost = lostBatches > 0 ? ` and loses ${plural(lostBatches, "unsynced write")}` : "";
    this.#add(event, "fault", `${idOf(node)} crashes${lost}`);
  }

  #onRole(event: Extract<TraceEvent, { type: "role" }>): void {
    const { node, role, term } = event;
    const wasLeader = this.#leaders.delete(node);
    if (role === "candidate") {
      this.#votes.set(node, { term, by: new Set() });
      this.#onCandidate(event);
    } else if (role === "leader") {
      this.#leaders.add(node);
      const voters = [...(this.#votes.get(node)?.by ?? [])].toSorted((a, b) => a - b);
      const own = this.#takeOwnAppend(event);
      const by = voters.length > 0 ? ` with the vote of ${listText(voters.map(idOf))}` : "";
      this.#add(event, "role", `${idOf(node)} wins term ${term}${by}`);
      if (own !== undefined) this.#add(event, "log", own);
    } else if (wasLeader) {
      this.#add(event, "candidacy", `${idOf(node)} no longer leads (term ${term})`);
    }
  }

  /**
   * A new leader wins and appends its first entry in the same step. This removes the line about the entry, so that it
   * can follow the line about the win.
   */
  #takeOwnAppend({ node, timeUs }: Extract<TraceEvent, { type: "role" }>): string | undefined {
    const last = this.lines.at(-1);
    const start = `${idOf(node)} has `;
    if (last?.timeUs !== timeUs || !last.text.startsWith(start)) return undefined;
    this.lines.pop();
    return `${idOf(node)} appends ${last.text.slice(start.length)}`;
  }

  /** Combines successive elections of the same candidate in one line. */
  #onCandidate(event: Extract<TraceEvent, { type: "role" }>): void {
    const { node, term } = event;
    const before = this.#candidate;
    const terms = before?.node === node ? [...before.terms, term] : [term];
    if (before?.node === node) this.lines.pop();
    this.#add(event, "candidacy", `${idOf(node)} becomes a candidate in ${rangeText(terms)}`);
    this.#candidate = { node, terms };
  }

  #onAppend(event: Extract<TraceEvent, { type: "append" }>): void {
    const { node, first, last } = event;
    const entries =
      first.index === last.index
        ? `entry ${first.index}.${first.term}`
        : `entries ${first.index}.${first.term} to ${last.index}.${last.term}`;
    const isLeader = this.#leaders.has(node);
    const text = `${idOf(node)} ${isLeader ? "appends" : "has"} ${entries}`;
    this.#add(event, isLeader ? "log" : "minor", text);
  }

  #onCommit(event: Extract<TraceEvent, { type: "commit" }>): void {
    const { node, index } = event;
    const isNew = index > this.#committed;
    this.#committed = Math.max(index, this.#committed);
    this.#add(event, isNew ? "log" : "minor", `${idOf(node)} commits up to ${index}`);
  }

  #onDeliver({ node, packet }: Extract<TraceEvent, { type: "deliver" }>): void {
    const vote = this.#granted.get(packet);
    const election = this.#votes.get(node);
    // Late votes of an older term do not count.
    if (vote !== undefined && vote.term === election?.term) election.by.add(vote.voter);
  }

  #onFault(event: Extract<TraceEvent, { type: "fault" }>): void {
    const { action, nodes, fault } = event;
    const text = faultText(action, nodes);
    // The crash event has its own line.
    if (action.type === "crash" || action.type === "crash-many") return;
    if (action.type === "new-cluster") this.#committed = 0;
    const active = this.#faults.get(fault);
    if (active === undefined) this.#faults.set(fault, [text]);
    else active.push(text);
    this.#add(event, "fault", text);
  }

  #onFaultEnd(event: Extract<TraceEvent, { type: "fault-end" }>): void {
    const text = this.#faults.get(event.fault)?.shift();
    if (text !== undefined) this.#add(event, "fault", `no longer: ${text}`);
  }

  #add({ timeUs }: TraceEvent, rank: keyof typeof RANK, text: string): void {
    this.#candidate = undefined;
    this.lines.push({ timeUs, rank: RANK[rank], text });
  }
}

function withCallsFirst(line: Line): readonly Line[] {
  if (line.rank === RANK.client) return [{ ...line, rank: RANK.call }];
  return line.rank < RANK.role ? [] : [line];
}

function fitted(lines: readonly Line[]): readonly Line[] {
  const excess = lines.length - MAX_LINES;
  if (excess <= 0) return lines;
  const least = lines.toSorted((a, b) => a.rank - b.rank || a.timeUs - b.timeUs).slice(0, excess);
  const dropped = new Set(least);
  return lines.filter((line) => !dropped.has(line));
}

/** Describes the result of an operation. */
export function returnText({
  client,
  call,
  outcome,
  index,
  error,
  answer,
}: ClientOperation): string {
  const who = `c${client + 1}'s ${call}`;
  const place = index === undefined ? "" : ` at index ${index}`;
  if (outcome === "ok") return `${who} ${answer ?? "succeeds"}${place}`;
  return `${who} has the outcome "${outcome}" (${error ?? "no answer"})`;
}

function rangeText(terms: readonly number[]): string {
  const [first, last] = [terms[0] ?? 0, terms.at(-1) ?? 0];
  if (terms.length === 1) return `term ${first}`;
  return terms.length === 2 ? `terms ${first} and ${last}` : `terms ${first} to ${last}`;
}

/** Formats a time for the first column of a story. */
export function stamp(timeUs: number): string {
  return `${(timeUs / 1000).toFixed(1)} ms`.padStart(10);
}
