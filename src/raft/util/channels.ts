/**
 * The events for monitoring, on channels of `node:diagnostics_channel`. An event is only created if its channel has subscribers. There
 * is at most one event for each turn, each write to the disk and each attempt of a client, but never one for each command.
 */

import { channel } from "node:diagnostics_channel";
import type { LogIndex, Role, Term } from "../core/types.ts";

/** The number of answered writes and reads, and the time in milliseconds for which all of them have waited. */
type Traffic = Readonly<Record<"writes" | "writeMs" | "reads" | "readMs", number>>;

/** The events by the name of their channel. `member` is the name of the member that reports the event. */
export interface MonitoringEvents {
  /** The role or the term of a member has changed. An election begins when a member becomes a candidate. */
  readonly "quorate:role": { readonly member: string; readonly role: Role; readonly term: Term };
  /** A member has handled the inputs that were waiting. */
  readonly "quorate:turn": {
    readonly member: string;
    readonly durationMs: number;
    /** Number of commands that the member has added to the log as the leader in this turn. Calls that share a log entry count one each. */
    readonly proposals: number;
    readonly role: Role;
    readonly term: Term;
    readonly commitIndex: LogIndex;
    readonly lastApplied: LogIndex;
    /** Number of voters in its configuration. */
    readonly voters: number;
    /** Whether the member is one of them. */
    readonly isVoter: boolean;
  };
  /** A member has answered clients, or one has come or gone. All numbers but `clients` are totals since its start. */
  readonly "quorate:requests": Traffic & {
    readonly member: string;
    /** Number of open connections of clients. */
    readonly clients: number;
    /** Number of requests that have failed, by error code. Clients repeat most of them. */
    readonly errors: Readonly<Record<string, number>>;
  };
  /** A member has closed a connection because its handshake has failed, for example with a wrong secret. */
  readonly "quorate:refusal": { readonly member: string };
  /** A record of the log is on the disk. It has everything that was waiting when the write began. */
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
    readonly roomBytes: number;
  };
  /** A member has compared its wall clock with the others. It does so once a second while there is a leader. */
  readonly "quorate:clock": {
    readonly member: string;
    /** Whether a majority agrees on the time. */
    readonly isAgreed: boolean;
    /** Milliseconds by which its clock is ahead of the majority, or behind it if negative. 0 if the difference is at most a second. */
    readonly errorMs: number;
  };
  /** A member has taken a snapshot, or has replaced its state by the snapshot of another member. */
  readonly "quorate:snapshot": {
    readonly member: string;
    readonly type: "taken" | "restored";
    readonly index: LogIndex;
  };
  /** A member has learned the result of a comparison of all states, has found it on its disk at the start, or has replaced its state since. */
  readonly "quorate:verification": {
    readonly member: string;
    /** See `Verification`. `time` is in milliseconds since 1970. */
    readonly outcome: "equal" | "different" | "no-majority" | "incomplete";
    readonly time: number;
    /** Whether the present state of this member differs from that of the majority, and whether it answers no clients because of that. */
    readonly differs: boolean;
    readonly isQuarantined: boolean;
    /** Number of members that were old, slow or absent. */
    readonly unchecked: number;
  };
  /** The end of a member's certificate or of its authority, in milliseconds since 1970. Reported when it is loaded, and once a minute. */
  readonly "quorate:certificate": { readonly member: string; readonly endsAt: number };
  /** A client tries another member after an error with this code, or waits because a member was busy. */
  readonly "quorate:retry": { readonly code: string };
  /** A member has lost its connection to the member `peer`. */
  readonly "quorate:disconnect": { readonly member: string; readonly peer: string };
  /**
   * The recovery of a two-phase commit has `"committed"` or `"aborted"` a change in a source, or a call of recovery or of `run` has `"failed"`.
   * Recovery also reports in each round what it must leave prepared: a change in an `"unknown-source"`, which its process lacks, and a
   * `"foreign"` one, whose record this cluster never had or has lost in a rollback.
   */
  readonly "quorate:two-phase": {
    readonly type: "committed" | "aborted" | "failed" | "unknown-source" | "foreign";
    /** The name that was passed to `twoPhase`. */
    readonly name: string;
    readonly source?: string | undefined;
    /** The id of the transaction. */
    readonly id?: string | undefined;
    readonly message: string;
    readonly error?: unknown;
  };
}

interface EventChannel<Name extends keyof MonitoringEvents> {
  /** Check this before you create an event. */
  readonly hasSubscribers: boolean;
  publish(event: MonitoringEvents[Name]): void;
}

export const roleChannel: EventChannel<"quorate:role"> = channel("quorate:role");
export const turnChannel: EventChannel<"quorate:turn"> = channel("quorate:turn");
export const requestsChannel: EventChannel<"quorate:requests"> = channel("quorate:requests");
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
export const twoPhaseChannel: EventChannel<"quorate:two-phase"> = channel("quorate:two-phase");
