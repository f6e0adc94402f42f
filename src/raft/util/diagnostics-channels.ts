/**
 * The events for monitoring, on channels of `node:diagnostics_channel`. An event is only created if its channel has subscribers. There
 * is at most one event for each turn, each write to the disk and each attempt of a client, but never one for each command.
 */

import { channel } from "node:diagnostics_channel";
import type { LogIndex, Role, Term } from "../../core/types.ts";

/** The number of answered writes and reads, and the time in milliseconds for which all of them have waited. */
type Traffic = Readonly<Record<"writes" | "writeMs" | "reads" | "readMs", number>>;

/** The running totals of a command or a query. `ms` is the time for which its code has run. */
export interface CallCount extends Record<"calls" | "errors" | "conflicts" | "ms", number> {
  readonly kind: "command" | "query";
  /** The name of its module or its definition. */
  readonly module: string;
  readonly name: string;
  /** Only a definition counts its refusals. They are then no part of `errors`. */
  refusals?: number;
}

/** The events by the name of their channel. `member` is the name of the member that reports the event. */
export interface MonitoringEvents {
  /** The role or the term of a member has changed. An election begins when a member becomes a candidate. */
  readonly "quorate:role": { readonly member: string; readonly role: Role; readonly term: Term };
  /** A member has stopped, also if an error has stopped it. */
  readonly "quorate:stop": { readonly member: string };
  /** Published after each turn, in which a member processes its queued inputs, such as messages and commands. */
  readonly "quorate:turn": {
    readonly member: string;
    readonly durationMs: number;
    /** Number of commands that the member has added to the log as the leader in this turn. Calls that share a log entry count one each. */
    readonly proposals: number;
    readonly role: Role;
    readonly term: Term;
    readonly commitIndex: LogIndex;
    readonly lastApplied: LogIndex;
    /** Number of voters in the member's configuration. */
    readonly voters: number;
    /** Whether the member is a voter. */
    readonly isVoter: boolean;
    /** Number of further voters that may fail. Only a leader knows it. */
    readonly failureTolerance: number | undefined;
    /** See `NodeStatus.needsOperator`. */
    readonly needsOperator: boolean;
  };
  /** Published when a member answers requests, or a client connects or disconnects. All numbers except `clients` are running totals. */
  readonly "quorate:requests": Traffic & {
    readonly member: string;
    /** Number of open connections of clients. */
    readonly clients: number;
    /** Number of requests that have failed, by error code. Clients repeat most of them. */
    readonly errors: Readonly<Record<string, number>>;
  };
  /** Published when reads of `replicate` have ended. They are no part of `quorate:requests`. All numbers are running totals. */
  readonly "quorate:reads": Pick<Traffic, "reads" | "readMs"> & {
    readonly member: string;
    /** Number of reads that have failed, by error code. */
    readonly errors: Readonly<Record<string, number>>;
  };
  /** Published when a member of the store begins a turn of commands or queries. It keeps updating the same `counts`. */
  readonly "quorate:calls": {
    readonly member: string;
    readonly counts: readonly Readonly<CallCount>[];
  };
  /** Published in each turn of a member with a definition, and when it has applied entries. It keeps updating the same `counts`. */
  readonly "quorate:definition": {
    readonly member: string;
    readonly name: string;
    /** The active version, or 0 while the member does not know it. */
    readonly version: number;
    /** Size of the state as a snapshot, when it was last measured. */
    readonly stateBytes: number | undefined;
    /** Time of the last backup in milliseconds since 1970, or 0 if there was none. */
    readonly backupAt: number;
    readonly counts: readonly Readonly<CallCount>[];
  };
  /** A member has closed a connection because its handshake has failed, for example with a wrong secret. */
  readonly "quorate:refusal": { readonly member: string };
  /** A log record was synced to disk. The record contains everything that was waiting when the write began. */
  readonly "quorate:sync": {
    readonly member: string;
    readonly durationMs: number;
    readonly bytes: number;
  };
  /** A member has measured the space on its disk, in bytes. It does so at least once a second. */
  readonly "quorate:disk": {
    readonly member: string;
    /** Size of all files in the data folder. */
    readonly usedBytes: number;
    /** Space that is left on the disk. */
    readonly freeBytes: number;
    /** Space that new data must leave free. */
    readonly reserveBytes: number;
    /** Space that new data may still take. If it is not above 0, the cluster refuses new data. */
    readonly availableBytes: number;
  };
  /** A member has compared its wall clock with the others. It does so once a second while there is a leader. */
  readonly "quorate:clock": {
    readonly member: string;
    /** Whether a majority agrees on the time. */
    readonly isAgreed: boolean;
    /** Milliseconds by which the member's clock is ahead of the majority (negative if behind). 0 if the difference is at most a second. */
    readonly offsetMs: number;
  };
  /** A member has taken a snapshot, or has replaced its state by the snapshot of another member. */
  readonly "quorate:snapshot": {
    readonly member: string;
    readonly type: "taken" | "restored";
    readonly index: LogIndex;
  };
  /**
   * The result of the last comparison of the members' states. A member reports it when it receives the result, when it loads the result at
   * startup, and when it has replaced its state.
   */
  readonly "quorate:verification": {
    readonly member: string;
    /** See `Verification`. `time` is in milliseconds since 1970. */
    readonly outcome: "equal" | "different" | "no-majority" | "incomplete";
    readonly time: number;
    /** Whether this member's current state differs from the majority's, and whether the member therefore answers no clients. */
    readonly differs: boolean;
    readonly isQuarantined: boolean;
    /** Number of members that were not checked, for example because they were too slow or absent. */
    readonly unchecked: number;
  };
  /** When a member's certificate or its CA certificate expires, in milliseconds since 1970. Reported on loading, and once a minute. */
  readonly "quorate:certificate": { readonly member: string; readonly endsAt: number };
  /** Published when a client tries another member after an error, or waits because a member is busy. `code` is the error code. */
  readonly "quorate:retry": { readonly code: string };
  /** A member has lost its connection to the member `peer`. */
  readonly "quorate:disconnect": { readonly member: string; readonly peer: string };
}

export interface EventChannel<Name extends keyof MonitoringEvents> {
  /** Check this before you create an event. */
  readonly hasSubscribers: boolean;
  publish(event: MonitoringEvents[Name]): void;
}

export const roleChannel: EventChannel<"quorate:role"> = channel("quorate:role");
export const stopChannel: EventChannel<"quorate:stop"> = channel("quorate:stop");
export const turnChannel: EventChannel<"quorate:turn"> = channel("quorate:turn");
export const requestsChannel: EventChannel<"quorate:requests"> = channel("quorate:requests");
export const readsChannel: EventChannel<"quorate:reads"> = channel("quorate:reads");
export const callsChannel: EventChannel<"quorate:calls"> = channel("quorate:calls");
export const definitionChannel: EventChannel<"quorate:definition"> = channel("quorate:definition");
export const refusalChannel: EventChannel<"quorate:refusal"> = channel("quorate:refusal");
export const syncChannel: EventChannel<"quorate:sync"> = channel("quorate:sync");
export const diskChannel: EventChannel<"quorate:disk"> = channel("quorate:disk");
export const clockChannel: EventChannel<"quorate:clock"> = channel("quorate:clock");
export const snapshotChannel: EventChannel<"quorate:snapshot"> = channel("quorate:snapshot");
export const verificationChannel: EventChannel<"quorate:verification"> =
  channel("quorate:verification");
export const certificateChannel: EventChannel<"quorate:certificate"> =
  channel("quorate:certificate");
export const retryChannel: EventChannel<"quorate:retry"> = channel("quorate:retry");
export const disconnectChannel: EventChannel<"quorate:disconnect"> = channel("quorate:disconnect");
