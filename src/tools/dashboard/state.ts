/**
 * The state of the cluster, as the page gets it. All times are in milliseconds of the monotonic clock of the dashboard, except those named `time`. The page is compiled for browsers, so
 * this file must not import anything.
 */

type MemberState = "leader" | "follower" | "pre-candidate" | "candidate" | "unreachable";

/** A period in which a member had the same state and term. */
export interface Span {
  readonly from: number;
  /** `undefined` if the period has not ended. */
  to?: number;
  readonly state: MemberState;
  readonly term: number;
}

/** The log of a member. All numbers are log indexes. */
interface LogPosition {
  readonly first: number;
  readonly last: number;
  readonly applied: number;
  /** The last index in the snapshot, or 0 if there is no snapshot. */
  readonly snapshot: number;
}

/** The space on the disk of a member, in bytes. */
interface Disk {
  readonly usedBytes: number;
  readonly freeBytes: number;
}

/** State of the process of a member that runs on this host. It is `"ended"` if the member has failed or was removed. */
export type Control = "running" | "killed" | "paused" | "cut-off" | "ended";

export interface Member {
  readonly id: string;
  readonly address: string;
  /** The kind of member. An outsider answers, but does not belong to the cluster. */
  readonly kind: "voter" | "learner" | "outsider";
  readonly state: MemberState;
  /** The member's current term, or 0 if it has never answered. */
  readonly term: number;
  /** The leader according to this member. `undefined` if it knows none, or does not answer. */
  readonly leader: string | undefined;
  /** Whether the member answers the dashboard, but it or the leader reports that they have no contact. */
  readonly isCutOff: boolean;
  /** Number of further voters that can fail, as this member reports it. Only a leader does. */
  readonly failureTolerance: number | undefined;
  /** Whether the member reports that it has no room for new data. */
  readonly isFull: boolean;
  readonly log: LogPosition | undefined;
  /** The member's disk usage, or `undefined` if the member does not measure it. */
  readonly disk: Disk | undefined;
  /** Number of entries that the leader has and this member is not known to have. `undefined` if the member does not answer. */
  readonly behind: number | undefined;
  /** Explains why the member does not answer, or what it waits for. */
  readonly problem: string | undefined;
  /** The state of the member's process, or `undefined` unless the cluster runs on this host. */
  readonly control: Control | undefined;
}

/** The last comparison of the members' states. */
export interface StateCheck {
  readonly outcome: "equal" | "different" | "no-majority" | "incomplete";
  /** When the comparison ended, by the leader's clock, in milliseconds since 1970. */
  readonly time: number;
  /** The names of the members whose state differs. */
  readonly differing: readonly string[];
  readonly unchecked: readonly string[];
}

/** Something that has happened in the cluster. */
export interface TimelineEvent {
  /** When it has happened, in milliseconds since 1970. */
  readonly time: number;
  readonly type: "good" | "bad" | "neutral";
  readonly text: string;
}

/** The load of the whole cluster during a second or more. */
export interface LoadPoint {
  readonly at: number;
  readonly writesPerSecond: number;
  /** Mean duration, or `undefined` if no write was answered. */
  readonly writeMs: number | undefined;
  readonly readsPerSecond: number;
  readonly readMs: number | undefined;
}

/** The counter that a client increments while a page is open. */
export interface CounterState {
  readonly key: string;
  /** The last acknowledged value. */
  readonly value: number;
  /** Number of acknowledged increments that the value does not contain. */
  readonly missing: number;
  /** Number of increments that were applied twice. */
  readonly repeated: number;
  /** Time since the last acknowledgement. */
  readonly waitsMs: number;
  /** The longest time between two acknowledgements. */
  readonly longestMs: number;
}

export interface LockHolder {
  /** The process and its host: `4711@host`. */
  readonly process: string;
  /** Time for which the process has held the lock or waited for it. */
  readonly durationMs: number;
}

export interface LockState {
  readonly name: string;
  readonly isShared: boolean;
  readonly holders: readonly LockHolder[];
  /** The first waiting processes, in order. */
  readonly waiters: readonly LockHolder[];
  readonly waiting: number;
}

export interface LockList {
  readonly locks: readonly LockState[];
  /** Whether there are more locks or waiting processes. */
  readonly isPartial: boolean;
}

/** A transaction of two-phase commit that is decided, but not finished. */
interface UnfinishedTransaction {
  readonly id: string;
  readonly name: string;
  /** The participants that it waits for. */
  readonly pending: readonly string[];
  /** Time since the decision. */
  readonly ageMs: number;
}

export interface TwoPhaseList {
  /** The unfinished transactions, oldest first. */
  readonly transactions: readonly UnfinishedTransaction[];
  /** Whether there are more transactions than the list shows. */
  readonly isPartial: boolean;
}

export interface DashboardState {
  readonly now: number;
  /** The moment `now` in milliseconds since 1970. */
  readonly time: number;
  /** Time that the timeline covers. */
  readonly timelineMs: number;
  /** The state machine of the cluster, or `undefined` if no member has answered yet. Only the store has keys, locks and queues. */
  readonly stateMachine: { readonly name: string; readonly isStore: boolean } | undefined;
  readonly members: readonly Member[];
  readonly check: StateCheck | undefined;
  /** The last minutes of each member, by its id. */
  readonly spans: Readonly<Record<string, readonly Span[]>>;
  /** The latest events in the cluster, newest first. */
  readonly events: readonly TimelineEvent[];
  /** The points of the last minutes, the oldest first. */
  readonly load: readonly LoadPoint[];
  /** The locks, or `undefined` if they have not been read yet. */
  readonly locks: LockList | undefined;
  readonly twoPhase: TwoPhaseList | undefined;
  /** Whether this host can pause a process. */
  readonly canPause: boolean;
  /** The state of the test counter, or `undefined` unless the cluster runs on this host. */
  readonly counter: CounterState | undefined;
}

// Actions of the page on a cluster that runs on this host. `quorate start` carries them out.

export const MEMBER_ACTIONS = [
  "kill",
  "start",
  "restart",
  "pause",
  "resume",
  "cut-off",
  "reconnect",
] as const;

export type MemberAction = (typeof MEMBER_ACTIONS)[number];

export interface Demo {
  /** The state of each process, by the id of the member. */
  readonly controls: ReadonlyMap<string, Control>;
  /** The state of the counter, or `undefined` until the first increment. */
  readonly counter: CounterState | undefined;
  /** Performs an action on a member. Returns false if the member's state does not allow the action. */
  act(id: string, action: MemberAction): boolean;
  /** Called when the first page has opened and when the last one was closed. */
  onPages(arePagesOpen: boolean): void;
}

/** Returns the leader with the highest term: an older one may not know yet that it was replaced. */
export function leaderOf(members: readonly Member[]): Member | undefined {
  const leaders = members.filter(({ state }) => state === "leader");
  return leaders.toSorted((a, b) => b.term - a.term)[0];
}
