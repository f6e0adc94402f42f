/** Counts the events of a run and passes them to the listener. */

import type { BootstrapState } from "../../../src/core/bootstrap.ts";
import type { RaftState } from "../../../src/core/state.ts";
import { isRaftError, messageOf } from "../../../src/raft/errors.ts";
import type { Fault } from "../schedule/schedule.ts";
import type { ActionType } from "../schedule/action.ts";
import type { Scheduler } from "./scheduler.ts";
import type { PeerMessage } from "../../../src/raft/interfaces/transport.ts";
import type {
  ClientOperation,
  Damage,
  LossReason,
  Packet,
  TraceEvent,
  Violation,
} from "./trace.ts";
import { limitsReached } from "../../../src/raft/util/bounds.ts";

/** Situations that only the profile `default` reaches, and only in runs of the usual length. */
export const STATES_OF_UPKEEP = [
  /** A leader has refused to renew the read lease of a slow holder that still reads with it. */
  "slowHolders",
  "backupsOfLateFollowers",
  "backupsOfDeposedLeaders",
  /** A committed command has waited while the state was flushed for a capture. */
  "commandsBeforeCaptures",
  /** A member has read a damaged record of its state. */
  "damagedRecordsRead",
  /** Like `damagedRecordsRead`, in a run in which another member has read one, too. */
  "damagedCopies",
  /** Watches have resumed on a member that has restarted in an orderly way, flushed further commands, and crashed. */
  "watchesAfterStopAndCrash",
] as const;

/** Situations of the leader of a definition. A run is what it gets from running one command, or one batch of them. */
export const STATES_OF_RUNS = [
  "runsInParts",
  "runsInSteps",
  "runsAbandoned",
  /** A command has seen a patch that its leader had not applied yet. */
  "runsAheadOfState",
  "snapshotsBetweenParts",
] as const;

/** Situations that a large batch of runs has to reach. If a count stays 0, the simulator no longer tests that situation. */
export const STATES = [
  "elections",
  "truncations",
  "snapshotsTaken",
  "snapshotsInstalled",
  "duplicatesSuppressed",
  "unsyncedBatchesLost",
  "restarts",
  "damagesNoticed",
  "unknownOutcomes",
  "operationsOk",
  "segmentsMade",
  "segmentsGivenUp",
  "membersChanged",
  /** A member has installed a snapshot while it had a newer configuration. */
  "configurationsDropped",
  "clustersRecovered",
  ...STATES_OF_UPKEEP,
  ...STATES_OF_RUNS,
] as const;
export type State = (typeof STATES)[number];

/** The guarantees of the README, each with the cases in which the simulator checks it. */
export const GUARANTEES = {
  durable: ["An acknowledged write is durable", "committed commands"],
  honest: ["Errors are honest", "rejected writes"],
  linearizable: ["Reads are linearizable", "reads"],
  once: ["Retries are safe", "repeated commands"],
  minority: ["A minority stops", "isolated leaders"],
  damage: ["Damage is reported", "damaged disks"],
  compared: ["Members check each other", "checksum reports"],
} as const;
export type Guarantee = keyof typeof GUARANTEES;

export interface Counts {
  /** Number of times that each guarantee was checked. */
  readonly checked: Readonly<Partial<Record<Guarantee, number>>>;
  /** Number of times that each fault happened. */
  readonly faults: Readonly<Partial<Record<ActionType, number>>>;
  readonly states: Readonly<Record<State, number>>;
  /** Number of times that each excuse was used. */
  readonly excuses: Readonly<Record<string, number>>;
  /** Number of times that each limit was reached. Runs that overlap in one thread share these counts. */
  readonly limits: Readonly<Record<string, number>>;
  /** Number of messages sent between nodes. */
  readonly messages: number;
  /** Number of operations that clients have started. */
  readonly operations: number;
  /** Number of messages lost, by reason. */
  readonly lost: Readonly<Partial<Record<LossReason, number>>>;
  /** Number of committed entries. */
  readonly committed: number;
}

type Body<Event> = Event extends TraceEvent ? Omit<Event, "step" | "timeUs"> : never;

export class Recorder {
  readonly #scheduler: Scheduler;
  readonly #listener: ((event: TraceEvent) => void) | undefined;
  readonly #faults: Partial<Record<ActionType, number>> = {};
  readonly #checked: Partial<Record<Guarantee, number>> = {};
  readonly #lost: Partial<Record<LossReason, number>> = {};
  readonly #states = Object.fromEntries(STATES.map((each) => [each, 0])) as Record<State, number>;
  readonly #limitsBefore = new Map(limitsReached);
  #messages = 0;
  #operations = 0;

  constructor(scheduler: Scheduler, listener: ((event: TraceEvent) => void) | undefined) {
    this.#scheduler = scheduler;
    this.#listener = listener;
  }

  /** Whether there is a listener. Without one, there is no need to create costly events. */
  get hasListener(): boolean {
    return this.#listener !== undefined;
  }

  /** Returns all counts. The arguments are not counted here. */
  counts(committed: number, duplicatesSuppressed: number, excuses: Counts["excuses"]): Counts {
    const limits = [...limitsReached]
      .map(([name, count]) => [name, count - (this.#limitsBefore.get(name) ?? 0)] as const)
      .filter(([, count]) => count > 0)
      .toSorted(([left], [right]) => (left < right ? -1 : 1));
    return {
      checked: {
        ...this.#checked,
        once: duplicatesSuppressed,
        damage: this.#states.damagesNoticed,
      },
      faults: this.#faults,
      excuses,
      states: { ...this.#states, duplicatesSuppressed },
      limits: Object.fromEntries(limits),
      messages: this.#messages,
      operations: this.#operations,
      lost: this.#lost,
      committed,
    };
  }

  count(state: State, by: number = 1): void {
    this.#states[state] += by;
  }

  onChecked(guarantee: Guarantee): void {
    this.#checked[guarantee] = (this.#checked[guarantee] ?? 0) + 1;
  }

  emit(event: Body<TraceEvent>): void {
    if (this.#listener === undefined) return;
    const { steps: step, nowUs: timeUs } = this.#scheduler;
    this.#listener({ ...event, step, timeUs });
  }

  onPhase(phase: "safety" | "liveness", core: readonly number[]): void {
    this.emit({ type: "phase", phase, core });
  }

  onStart(node: number, incarnation: number): void {
    if (incarnation > 1) this.count("restarts");
    this.emit({ type: "start", node, incarnation });
  }

  onCrash(node: number, lostBatches: number): void {
    this.count("unsyncedBatchesLost", lostBatches);
    this.emit({ type: "crash", node, lostBatches });
  }

  onStop(node: number, failure: unknown): void {
    this.emit({ type: "stop", node, code: codeOf(failure), text: messageOf(failure) });
  }

  onRole(node: number, state: Readonly<RaftState>): void {
    if (state.role === "leader") this.count("elections");
    const { role, currentTerm: term, votedFor } = state;
    this.emit({ type: "role", node, role, term, votedFor });
  }

  onInvoke(operation: ClientOperation): void {
    this.#operations += 1;
    if (this.hasListener) this.emit({ type: "invoke", operation: { ...operation } });
  }

  onReturn(operation: ClientOperation): void {
    if (operation.outcome === "ok") this.count("operationsOk");
    if (operation.outcome === "unknown") this.count("unknownOutcomes");
    if (this.hasListener) this.emit({ type: "return", operation: { ...operation } });
  }

  onFault(fault: Fault, nodes: readonly number[], untilUs: number | undefined): void {
    const { type } = fault.action;
    this.#faults[type] = (this.#faults[type] ?? 0) + 1;
    this.emit({ type: "fault", fault: fault.id, action: fault.action, nodes, untilUs });
  }

  onFaultEnd({ id, action }: Fault): void {
    this.emit({ type: "fault-end", fault: id, action: action.type });
  }

  onDamage(node: number, damages: readonly Damage[]): void {
    for (const { key, how, entries } of damages) {
      this.emit({ type: "damage", node, key, how, entries });
    }
  }

  onSend(packet: Packet): void {
    this.#messages += 1;
    if (this.#listener === undefined) return;
    const { from: node, to, id, message } = packet;
    const text = textOf(message);
    const term = "term" in message ? message.term : 0;
    this.emit({
      type: "send",
      node,
      to,
      packet: id,
      message: message.type,
      term,
      text,
    });
  }

  onDeliver({ to: node, from, id: packet }: Packet): void {
    if (this.#listener !== undefined) this.emit({ type: "deliver", node, from, packet });
  }

  onLose({ from: node, to, id: packet }: Packet, reason: LossReason): void {
    this.#lost[reason] = (this.#lost[reason] ?? 0) + 1;
    this.emit({ type: "lose", node, to, packet, reason });
  }

  onViolation(violation: Violation): void {
    this.emit({ type: "violation", violation });
  }
}

/** Returns a short text with the important fields of a message. */
export function textOf(message: PeerMessage): string {
  switch (message.type) {
    case "PreVote":
    case "RequestVote":
      return `last ${message.lastLog.index}.${message.lastLog.term}`;
    case "PreVoteResponse":
    case "RequestVoteResponse":
      return message.voteGranted ? "granted" : "refused";
    case "AppendEntries": {
      const { prevLog, entries, leaderCommit } = message;
      return `after ${prevLog.index}.${prevLog.term}, ${entries.length} entries, commit ${leaderCommit}`;
    }
    case "AppendEntriesResponse":
      return message.success ? `match ${message.matchIndex}` : `no ${message.prevLogIndex}`;
    case "Heartbeat":
      return `commit ${message.leaderCommit}, round ${message.round}${message.promise ? ", promise" : ""}`;
    case "HeartbeatResponse":
      return `round ${message.round}`;
    case "InstallSnapshot":
      return `up to ${message.snapshot.lastIncluded.index}`;
    case "InstallSnapshotResponse":
      return `match ${message.matchIndex}`;
    case "SnapshotChunk":
      return `chunk ${message.chunk} of the snapshot at ${message.snapshot.lastIncluded.index}`;
    case "SnapshotChunkResponse":
      return `has ${message.next}`;
    case "SpaceReport":
      return message.level;
    case "StateRequest":
    case "RepairRequest":
      return `needs the state at ${message.minIndex}`;
    case "ReadIndex":
      return `request ${message.request}${message.lease ? ", lease" : ""}`;
    case "ReadIndexResponse":
      return `request ${message.request}, index ${message.index}, commit ${message.leaderCommit}`;
    case "ReadLeaseRequest":
      return `asked at ${message.askedAt}`;
    case "ReadLeaseGrant":
      return `${message.durationMs} ms from ${message.askedAt}`;
    case "ChecksumRequest":
      return `check ${message.number} at ${message.index}`;
    case "ChecksumReport":
      return message.problem ?? (message.checksum === undefined ? "working" : "done");
    case "Verdict":
      return message.verification.outcome;
    case "Presence":
      return message.leavingMs === undefined ? "" : "leaving";
    case "PresenceResponse":
      return message.advice;
    case "Invitation":
      return message.members.map(({ id }) => id).join(", ");
    case "TimeoutNow":
    case "Announcement":
    case "AnnouncementResponse":
    case "ClockQuestion":
    case "ClockReport":
      return "";
    case "Bootstrap":
      return bootstrapText(message.state);
  }
}

function bootstrapText({ clusterUid, record }: BootstrapState): string {
  if (clusterUid !== "") return "bootstrapped";
  return record === undefined ? "blank" : `prepared for attempt ${record.attempt}`;
}

/** Returns the code of an error, or `RAFT_INTERNAL` if it is not a `RaftError`. */
export function codeOf(error: unknown): string {
  return isRaftError(error) ? error.code : "RAFT_INTERNAL";
}

/** Returns the error and all its causes as text. The names distinguish a failed assertion from a bug such as a `TypeError`. */
export function causesOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const text = `${error.name}: ${error.message}`;
  return error.cause === undefined ? text : `${text} (${causesOf(error.cause)})`;
}
