/**
 * The schedule of a run: everything that happens in it, as plain data. The same schedule always gives the same run.
 * Schedules are generated from a seed (`profiles/generate.ts`), saved to files, and shrunk by removing parts.
 *
 * Any part of a schedule is a valid schedule, because whatever cannot be applied is skipped: a fault of a node that
 * does not exist, or of the leader when no node leads. Each fault and operation derives its random numbers from its
 * own id, so that removing one does not change the others.
 *
 * Nodes are numbers from 0; their ids are `n1`, `n2` and so on. Times are true time since the start, in whole
 * milliseconds, or in microseconds if the name ends in `Us`. Chances are in parts per million (`Ppm`).
 */

import type {
  MemberOptions,
  NodeLimits,
  RaftTuning,
  SnapshotPolicy,
} from "../../../src/raft/node/options.ts";
import type { StoreBounds } from "../../../src/store/protocol/bounds.ts";
import type { Action } from "./action.ts";

export interface Schedule {
  /**
   * Seed of all random choices during the run, such as delays, election timeouts and which unsynced batches a crash
   * keeps.
   */
  readonly seed: number;
  /** Seed of the user's program, if the profile draws one. It stays when a schedule is shrunk with other seeds. Default: `seed`. */
  readonly programSeed?: number | undefined;
  readonly profile: Profile;
  /** Number of nodes, from 1 to 7. */
  readonly nodes: number;
  /**
   * The first nodes, which bootstrap the cluster. The others wait until the cluster adds them. Without it, all nodes bootstrap the cluster.
   */
  readonly initialMembers?: number | undefined;
  /** With it, the nodes have the option `discover`, and a platform takes the place of the operator. */
  readonly platform?: PlatformModel | undefined;
  /** Duration of the safety phase, in which the faults happen. */
  readonly durationMs: number;
  /** Whether a liveness phase follows, in which a majority of the nodes has no faults and must make progress. */
  readonly liveness: boolean;
  readonly raft: RaftSettings;
  /** Until the liveness phase, each start of a node has either the usual options or one of these. */
  readonly otherOptions?: readonly OtherOptions[] | undefined;
  readonly snapshot: Partial<SnapshotPolicy>;
  readonly inbox?: Partial<NodeLimits>;
  /** The limits of the store and its clients that are smaller than usual. */
  readonly limits?: Partial<Limits> | undefined;
  /** Drills with a stopwatch, which take the place of the liveness phase. They need a calm cluster with the default options. */
  readonly drills?: readonly DrillName[] | undefined;
  readonly network: NetworkModel;
  readonly disk: DiskModel;
  /** Keeps the state of the key-value store on the disks. Without it, the store is in memory. */
  readonly stateOnDisk?: StateModel | undefined;
  /** Whether nodes get a build with a next format version of the store, which has no new commands. Initial members get it when they restart. */
  readonly upgrades?: boolean | undefined;
  /** Members that start from this time on have a higher version of the modules. */
  readonly deployAtMs?: number | undefined;
  /** From this time on, they get the former modules again. */
  readonly rollBackAtMs?: number | undefined;
  /** Members that start from this time on have the deployed migrations, in spite of a rollback. */
  readonly repairAtMs?: number;
  /** Whether the deployment reaches only one member, while the others stay healthy. */
  readonly isCanary?: boolean;
  /** Whether transports report a crashed peer as gone, as after the end of a process. Otherwise it is only silent, like a dead host. */
  readonly reportsCrashes?: boolean | undefined;
  /** Time between two comparisons of the members' states. Without it, there are none. */
  readonly verifyEveryMs?: number | undefined;
  /** Mean time between two reads of the service that embeds each member of the store. Without it, there are no services. */
  readonly servicesReadEveryMs?: number | undefined;
  /** Time in milliseconds between two requests for a backup to a member that lags. Other members get fewer. By default, no backups are taken. */
  readonly backupEveryMs?: number | undefined;
  /** Whether watches resume on each member of the store that has restarted. */
  readonly resumesWatches?: boolean | undefined;
  /** Whether programs prefer the command that only some releases have, and fall back on a member for queries, as after `embed`. */
  readonly callsNewCode?: boolean | undefined;
  /** The clocks, one per node. */
  readonly clocks: readonly ClockModel[];
  readonly clients: readonly ClientPlan[];
  readonly operations: readonly PlannedOperation[];
  readonly faults: readonly Fault[];
}

/** The limits of members, and the options that limit the calls of a client. */
export type Limits = StoreBounds & Readonly<Record<"maxPending" | "maxInFlight", number>>;

/** These drills write much, so only the profile `stopwatch` has them. */
export const HEAVY_DRILLS = ["mass-expiry", "overtaken-query"] as const;

/** `store/drills/stopwatch.ts` says what each drill measures. */
export const LIGHT_DRILLS = [
  "killed-leader",
  "killed-after-lease-read",
  "frozen-leader",
  "frozen-after-lease-read",
  "refusing-leader",
  "stopped-leader",
  "lonely-leader",
  "deposed-leader",
  "hanging-disk",
  "hanging-majority",
  "lost-appends",
  "stuck-state-machine",
  "longer-timeouts",
  "silent-address",
  "killed-reader",
  "transfer-with-reader",
  "transfer-with-quarantine",
  "frozen-watched-member",
  "rolling-restart",
  "tours",
  "repair",
  "full-disk",
  "time-limit",
  "idle-watch",
  "key-lifetime",
  "dead-holder",
  "dead-candidate",
  "lost-lease",
  "revoked-lease",
  "slow-transaction",
  "stopped-worker",
  "dead-worker",
  "absent-worker",
  "failed-job",
  "delayed-job",
  "rate-limit",
  "cron",
] as const;
/** Each seed of the profile `stopwatch` ends with this drill. */
export const LAST_DRILL = "administration";

export type DrillName = (typeof LIGHT_DRILLS | typeof HEAVY_DRILLS)[number] | typeof LAST_DRILL;
export const DRILL_NAMES: readonly DrillName[] = [...LIGHT_DRILLS, ...HEAVY_DRILLS, LAST_DRILL];

/** Options of the core. */
export type RaftSettings = RaftTuning &
  Pick<MemberOptions, "electionTimeoutMs" | "heartbeatIntervalMs" | "leaderGraceMs">;

/** Options that take the place of those in the schedule. */
export interface OtherOptions {
  readonly raft: RaftSettings;
  readonly limits: Partial<Pick<Limits, "maxSessions" | "sessionTimeoutMs">>;
}

/** Those before `raft` only choose faults. */
export const PROFILES = [
  "default",
  "calm",
  "network",
  "disk",
  "clock",
  "crash",
  "snapshots",
  "tiny",
  "members",
  "raft",
  "platform",
  "stopwatch",
  "indexes",
  "releases",
  "definitions",
  "mistakes",
] as const;
/**
 * The faults of a run: all kinds, none, or those of one kind. `tiny` has all kinds, with very small limits. `members` changes
 * the members during the run. `raft` has the faults of `default` and of `members`, with a trivial state machine instead of the
 * key-value store. `platform` has that state machine, too, on instances that find each other. `stopwatch` has only drills.
 * `indexes` is like `default`, but each seed uses indexes. `releases` has short runs with a deployment. `definitions` runs `replicate`, and
 * `mistakes` changes its code without a version.
 */
export type Profile = (typeof PROFILES)[number];

/** See `cluster/accidents.ts`. */
export type Accident =
  "bad-release" | "late-successors" | "blue-green" | "unhealthy-voters" | "shutdown";

export interface PlatformModel {
  /** The accident that follows when the cluster has healed from the faults. */
  readonly accident: Accident;
  /** The option `ephemeralDisk`. */
  readonly ephemeralDisk: boolean;
  /** The option `voters`. */
  readonly voters: 3 | 5;
  /** Number of instances at the start. The other nodes are free. */
  readonly instances: number;
  /** Number of zones. The nodes belong to them in turn. */
  readonly zones: number;
  /** Chance that an answer of the name server is stale, partial, empty or missing. */
  readonly wrongAnswerPpm: number;
}

/** The behaviour of all links without faults. */
export interface NetworkModel {
  /**
   * Datagrams arrive in any order. A stream keeps the order between two processes; a reset loses its messages in
   * flight.
   */
  readonly mode: "datagram" | "stream";
  readonly minDelayUs: number;
  readonly maxDelayUs: number;
  /** Chance that a message takes up to `tailDelayUs` longer. */
  readonly tailPpm: number;
  readonly tailDelayUs: number;
  readonly lossPpm: number;
  readonly duplicatePpm: number;
  /**
   * Maximum number of messages in flight per link. If there are more, a random datagram is lost; a stream loses the new
   * message.
   */
  readonly capacity: number;
  /** Bandwidth of each link. 0: unlimited. */
  readonly bytesPerMs: number;
}

/** Duration of disk operations, drawn between the limits, and the size of the files of the log. */
export interface DiskModel {
  readonly readMinUs: number;
  readonly readMaxUs: number;
  readonly syncMinUs: number;
  readonly syncMaxUs: number;
  /** Size of each segment. */
  readonly segmentBytes: number;
}

interface StateModel {
  /** This node loses its state in some of its crashes, but not its log. A crash of any node can then damage a record. `undefined`: neither. */
  readonly fragile?: number | undefined;
  /** Whether the state machines set `readsFlushedState`, and so need a flush before each capture. */
  readonly readsFlushed?: boolean | undefined;
}

/** The clock and the speed of a node. */
export interface ClockModel {
  readonly offsetUs: number;
  readonly driftPpm: number;
  /** Duration of each turn of the event loop. 0: turns take no time. */
  readonly turnCostUs: number;
  /** Time that the state machine needs for each batch of commands. Without it, `apply` returns synchronously. */
  readonly applyUs?: number | undefined;
}

/** The behaviour of a client. */
export interface ClientPlan {
  /** The node that the client always connects to, even if it is redirected. `undefined`: it follows redirects. */
  readonly stuckTo?: number | undefined;
  /** Whether a client of the store only reaches a balancer, which picks a random node for each connection. All other addresses are silent. */
  readonly hasBalancer?: boolean | undefined;
  readonly attemptTimeoutMs: number;
  readonly retryBaseMs: number;
}

export interface PlannedOperation {
  readonly id: number;
  readonly atMs: number;
  /** Index of the client in `clients`. */
  readonly client: number;
  readonly type: OperationType;
  /** Number of the key. There are few, so that clients share them. */
  readonly key: number;
  /** The client gives up after this time. */
  readonly deadlineMs: number;
  /** Minimum length of the text that the operation writes, if it writes one. */
  readonly bytes?: number;
  /** Whether a lease is enough for a `get`. Ignored if the clocks do not allow leases. */
  readonly lease?: boolean;
  /** For a `put`: further puts of the same client in the same turn. None of them asks for the previous value, so they can share a log entry. */
  readonly together?: readonly Pick<PlannedOperation, "key" | "deadlineMs">[];
}

/** The operations that are a single call. */
export const CALL_TYPES = [
  "get",
  "put",
  "cas",
  "delete",
  "append",
  "increment",
  "local-get",
  /** A random command for leases, locks, transactions or keys that expire. */
  "command",
] as const;
export type CallType = (typeof CALL_TYPES)[number];

/** A `CallType`, or the type of a feature of the store, whose program makes several calls. */
export type OperationType = string;

export function isCall(type: OperationType): type is CallType {
  return CALL_TYPES.some((each) => each === type);
}

export interface Fault {
  readonly id: number;
  readonly when: When;
  readonly action: Action;
}

export type When =
  | { readonly type: "at"; readonly atMs: number }
  /** Happens `delayMs` after each `event` from `fromMs` to below `untilMs`, at most `times` times. */
  | {
      readonly type: "on";
      readonly event: TriggerEvent;
      readonly fromMs: number;
      readonly untilMs: number;
      readonly times: number;
      readonly delayMs: number;
    };

/**
 * Events that can trigger a fault. The node of the event is the fault's subject. The events `...-leaves` come before
 * the message is sent, so that a crash can prevent the sending.
 */
export const TRIGGER_EVENTS = [
  "becomes-leader",
  "steps-down",
  "vote-request-leaves",
  "vote-leaves",
  "append-leaves",
  "append-ack-leaves",
  "snapshot-chunk-leaves",
  "takes-snapshot",
  "truncates",
  "commits",
  "restarts",
] as const;

/**
 * Steps of a membership change: new members begin to receive the log, a joint configuration is appended or committed, the
 * final configuration is appended or committed, and a member gets its first entry.
 */
export const MEMBER_EVENTS = [
  "adds-members",
  "appends-joint",
  "commits-joint",
  "appends-final",
  "commits-final",
  "first-entry",
] as const;
export type TriggerEvent = (typeof TRIGGER_EVENTS | typeof MEMBER_EVENTS)[number];

/** Returns a schedule without faults, calls and time. A message and a sync each take 1 to 2 ms. */
export function emptySchedule(nodes: number): Schedule {
  return {
    seed: 1,
    profile: "calm",
    nodes,
    durationMs: 0,
    liveness: false,
    raft: {},
    snapshot: {},
    network: {
      mode: "stream",
      minDelayUs: 1000,
      maxDelayUs: 2000,
      tailPpm: 0,
      tailDelayUs: 0,
      lossPpm: 0,
      duplicatePpm: 0,
      capacity: 1000,
      bytesPerMs: 0,
    },
    disk: { readMinUs: 10, readMaxUs: 50, syncMinUs: 1000, syncMaxUs: 2000, segmentBytes: 65_536 },
    clocks: [],
    clients: [],
    operations: [],
    faults: [],
  };
}

/** Returns the id of a node. */
export function idOf(slot: number): string {
  return `n${slot + 1}`;
}

/** Returns the first address of a node, or another one for each `move`. */
export function addressOf(slot: number, move: number = 0): string {
  return `n${slot + 1}:${move + 1}`;
}

/** Returns the profile that the option `--profile` names. Throws a `RangeError`. */
export function profileOf(text: string): Profile {
  const profile = PROFILES.find((name) => name === text);
  if (profile !== undefined) return profile;
  throw new RangeError(
    `--profile must be one of ${PROFILES.join(", ")}, not ${JSON.stringify(text)}`,
  );
}
