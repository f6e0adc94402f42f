/** Runs a schedule of the profile `raft`, and adds the events that a picture needs to its trace. It only reads, so no hash changes. */

import { nameOf } from "../../src/core/bootstrap.ts";
import { configurationOf, type RaftState } from "../../src/core/state.ts";
import type { Entry, Role, TermRun } from "../../src/core/types.ts";
import { runLiveness } from "../simulator/cluster/liveness.ts";
import type { Outcome } from "../simulator/cluster/outcome.ts";
import type { SimProcess } from "../simulator/cluster/process.ts";
import { Simulation } from "../simulator/cluster/simulation.ts";
import type { TraceEvent } from "../simulator/engine/trace.ts";
import { raftApplication } from "../simulator/raft/application.ts";
import { numberIn } from "../simulator/raft/machine.ts";
import type { Action } from "../simulator/schedule/action.ts";
import type { Schedule } from "../simulator/schedule/schedule.ts";
import { writeName } from "./words.ts";

/** The state of a node. Members have their names, such as `n1`. */
export interface NodeState {
  readonly role: Role;
  readonly term: number;
  readonly votedFor: string | undefined;
  /** Number of votes or pre-votes in its campaign. */
  readonly votes: number;
  /** The voters of its configuration. If that is joint, the former ones are included. */
  readonly voters: readonly string[];
  readonly runs: readonly TermRun[];
  /** The last entry that a snapshot has replaced. */
  readonly compacted: number;
  readonly lastIndex: number;
  readonly durableIndex: number;
  readonly commitIndex: number;
  /** The `matchIndex` of each follower of a leader. */
  readonly matches: Readonly<Record<string, number>>;
}

/** An event of the playground. The simulator's own events have a `step`. */
export type PlayEvent =
  | TraceEvent
  | ({ readonly timeUs: number } & (
      | { readonly type: "state"; readonly node: number; readonly state: NodeState }
      /** The election timer was set. A leader's timer has the end `Infinity`. */
      | { readonly type: "timer"; readonly node: number; readonly untilUs: number }
      /** An entry appears for the first time. `id` is `index.term`. */
      | { readonly type: "entry"; readonly id: string; readonly label: string }
      | { readonly type: "skipped"; readonly action: Action }
      /** The visitor has ended a fault, and the new trace is not there yet. */
      | { readonly type: "ended"; readonly fault: number }
    ));

/** Runs a schedule until it ends, or until `isOver` returns `true`. The events are in the order of their times. */
export function record(
  schedule: Schedule,
  onEvent: (event: PlayEvent) => void,
  isOver: () => boolean = () => false,
): Promise<Outcome> {
  const due = schedule.faults
    .flatMap(({ id, when, action }) =>
      when.type === "at" ? { id, action, timeUs: when.atMs * 1000 } : [],
    )
    .toSorted((a, b) => a.timeUs - b.timeUs);
  const applied = new Set<number>();
  const emit = (event: PlayEvent): void => {
    if (event.type === "fault") applied.add(event.fault);
    for (let next = due[0]; next !== undefined && next.timeUs < event.timeUs; next = due[0]) {
      due.shift();
      if (!applied.has(next.id))
        onEvent({ type: "skipped", action: next.action, timeUs: next.timeUs });
    }
    onEvent(event);
  };
  const look = watcher(emit);
  const simulation = new Simulation(raftApplication, schedule, {
    onEvent: emit,
    onStep: (processes, nowUs) => {
      for (const process of processes) look(process, nowUs);
      if (isOver()) simulation.scheduler.stop();
    },
  });
  return simulation.run(runLiveness);
}

/** Returns a function that emits the changes of a node since its last call. */
function watcher(emit: (event: PlayEvent) => void): (process: SimProcess, timeUs: number) => void {
  const seen = new WeakMap<
    object,
    { text?: string; deadline?: number; inputMs?: number; timeUs?: number }
  >();
  const entries = new Set<string>();
  return ({ slot: node, incarnation }, timeUs) => {
    const raft = incarnation?.node?.state;
    if (incarnation === undefined || raft === undefined) return;
    const before = seen.get(incarnation) ?? {};
    // Only an input changes the state, and each input sets `now`.
    if (raft.now === before.inputMs && timeUs !== before.timeUs) return;
    const state = stateOf(raft);
    const now = {
      text: JSON.stringify(state),
      deadline: raft.electionDeadline,
      inputMs: raft.now,
      timeUs,
    };
    seen.set(incarnation, now);
    if (now.deadline !== before.deadline) {
      const untilUs = timeUs + 1000 * (now.deadline - incarnation.clock.now());
      emit({ type: "timer", node, untilUs, timeUs });
    }
    if (now.text === before.text) return;
    for (const entry of raft.role === "follower" ? [] : raft.log.tail) {
      const id = `${entry.index}.${entry.term}`;
      if (!entries.has(id)) emit({ type: "entry", id, label: labelOf(entry), timeUs });
      entries.add(id);
    }
    emit({ type: "state", node, state, timeUs });
  };
}

function stateOf(raft: Readonly<RaftState>): NodeState {
  const { role, currentTerm: term, votedFor, votes, log, commitIndex, leadership } = raft;
  const { voters, votersOutgoing } = configurationOf(raft);
  const followers = [...(leadership?.progress.values() ?? [])];
  return {
    role,
    term,
    votedFor: votedFor === undefined ? undefined : nameOf(votedFor),
    votes: votes.size,
    voters: [...new Set([...voters, ...votersOutgoing].map(({ id }) => nameOf(id)))],
    runs: [...log.runs],
    compacted: log.compacted.index,
    lastIndex: log.lastIndex,
    durableIndex: log.durableIndex,
    commitIndex,
    matches: Object.fromEntries(followers.map(({ id, matchIndex }) => [nameOf(id), matchIndex])),
  };
}

function labelOf(entry: Entry): string {
  if (entry.kind === "command") return writeName(numberIn(entry.payload));
  if (entry.kind === "no-op") return "no-op";
  return entry.configuration.votersOutgoing.length > 0 ? "joint" : "config";
}
