/** Options of a node: their types, defaults and checks. */

import { defaultRaftOptions, validateRaftOptions, type RaftOptions } from "../../core/options.ts";
import { randomId, systemRandom } from "../util/random.ts";
import {
  anyFunction,
  anything,
  duplicatesIn,
  group,
  hasMethods,
  hostAndPort,
  memberAddress,
  identifier,
  integer,
  listOf,
  memberName,
  must,
  oneOf,
  optional,
  stateMachineRule,
  throwIfInvalid,
  validateOptions,
  withDefaults,
} from "../util/check-options.ts";
import { format } from "../util/format.ts";
import { isObject } from "../util/objects.ts";
import { spreadGroupsIn } from "../util/spread-groups.ts";
import type { Defaulted, Rules } from "../util/check-options.ts";
import type { Storage } from "../interfaces/storage.ts";
import type { Discover, Transport } from "../interfaces/transport.ts";
import { clockMethods, systemClock, type Clock } from "../interfaces/clock.ts";
import { neverFailing, silentLogger, throttled, refuseJsonBug } from "../util/logging.ts";
import type { Logger } from "../interfaces/logger.ts";
import { UNNAMED, type LeaderTask, type StateMachine } from "../interfaces/state-machine.ts";
import type { ExtendedMachine, NodeHooks } from "../interfaces/hooks/hooks.ts";
import { BOUNDS, type Bounds } from "../util/bounds.ts";
import type { PartSettings } from "../cluster/part.ts";

/**
 * When to take a snapshot, and how much of the log to keep for slow followers. After a snapshot of more than 1 MiB, the log must also grow
 * by four times that snapshot's size before the next snapshot. So snapshots are at most a fifth of all written bytes, whatever the size of
 * the state (thesis 5.1.2).
 */
export interface SnapshotPolicy {
  /** Take a snapshot after this number of entries. Minimum 1. Default 200,000. */
  readonly everyEntries: number;
  /** Also take a snapshot after this number of bytes of commands. Minimum 1. Default 64 MiB. */
  readonly everyBytes: number;
  /** Maximum number of log entries to keep for slow followers, although a snapshot already covers them. Minimum 0. Default 10,000. */
  readonly keepEntries: number;
  /** Maximum bytes of log entries to keep for slow followers, although a snapshot already covers them. Minimum 0. Default 16 MiB. */
  readonly keepBytes: number;
}

/**
 * Maximum numbers of waiting calls and messages. Beyond them, calls reject with `RAFT_OVERLOADED` and messages are dropped. Each is a
 * whole number of at least 1.
 */
export interface NodeLimits {
  /** Maximum number of unanswered commands. Default 65,536. */
  readonly maxProposals: number;
  /** Maximum total size in bytes of the commands that are not in the log yet. One command always fits. Default 64 MiB. */
  readonly maxProposalBytes: number;
  /** Maximum number of unanswered reads. Queries that wait for a change do not count. Default 65,536. */
  readonly maxReads: number;
  /** Maximum number of messages from peers that wait to be processed. Default 16,384. @internal */
  readonly maxMessages: number;
  /** Maximum total size in bytes of the commands in waiting messages from peers. One message always fits. Default 64 MiB. @internal */
  readonly maxMessageBytes: number;
  /** Maximum size in bytes of a single command. Larger commands are rejected with `RAFT_TOO_LARGE`. Maximum and default 8 MiB. */
  readonly maxCommandBytes: number;
}

type Timing = "electionTimeoutMs" | "heartbeatIntervalMs" | "leaderGraceMs";

/** Options of the core that few programs need; see `RaftOptions`. */
export type RaftTuning = Defaulted<Omit<RaftOptions, "id" | "seed" | Timing>>;

/** Options of a member, without those for its clients. */
export interface MemberOptions<
  Result = unknown,
  Query = unknown,
  Answer = unknown,
> extends Defaulted<Pick<RaftOptions, Timing>> {
  /** Name of this member, 1 to 64 characters without `/`. It is unique in the cluster. */
  readonly id: string;
  /**
   * The first members of the cluster, including this one: the same list on every member. The cluster is bootstrapped when all of
   * them are up and have empty storages. Later starts use the list for addresses only. Required, unless `join` or `discover` is given.
   */
  readonly members?: readonly { readonly id: string; readonly address: string }[] | undefined;
  /**
   * Addresses of members of an existing cluster, `host:port`. This member then never bootstraps a cluster: it waits until that cluster adds it.
   * Cannot be combined with `members`.
   */
  readonly join?: readonly string[] | undefined;
  /**
   * Lets the instances find each other, and lets the leader add, replace and drop members. The cluster begins with one call of `bootstrap`.
   * Call `leave` before `stop`. Cannot be combined with `members` or `join`.
   */
  readonly discover?: Discover | undefined;
  /** With `discover`: the number of voters. All other instances are learners. Only the leader's value is used. Default 3. */
  readonly voters?: 3 | 5 | 7 | undefined;
  /** With `discover`: the zone of this instance, 1 to 64 characters. The voters are spread over the zones. */
  readonly zone?: string | undefined;
  /**
   * With `discover`: whether the platform deletes the disk with the instance. If most voters then leave without successors, they hand their
   * votes to the instances that stay, even to a single one. Do not set it for persistent disks, because a restart could then depend on that one
   * disk. Default `false`.
   */
  readonly ephemeralDisk?: boolean | undefined;
  /** `host:port` at which peers and clients reach this member. Required with `join` and `discover`; otherwise `members` contains it. */
  readonly address?: string | undefined;
  /** Name of the cluster, 1 to 64 characters. Members refuse connections of other clusters. Default `"quorate"`. */
  readonly clusterName?: string | undefined;
  /** The state machine, new and empty. The node restores its state from the log. */
  readonly stateMachine: StateMachine<Result, Query, Answer>;
  /** A function that the node calls regularly while it is the leader. If the function returns a command, the node proposes that command. */
  readonly whileLeading?: LeaderTask | undefined;
  /** The storage of this node. The node opens and closes it. Create a new storage for each start, because it can be opened only once. */
  readonly storage: Storage;
  /**
   * The transport of this node. The node starts and closes it. Create a new transport for each start, because it can be started only once.
   */
  readonly transport: Transport;
  /** When to take snapshots. Each value that is left out has its default. */
  readonly snapshot?: Defaulted<SnapshotPolicy> | undefined;
  /**
   * Time in milliseconds between two comparisons of the members' states, if the state machine has `records`. The first comparison starts
   * within ten minutes. A small state of a definition is also compared after commands, at a start and at a stop. 0 turns all of them off.
   * Give all members the same value. Default: one day.
   */
  readonly verifyEveryMs?: number | undefined;
  /** Limits on the number and size of queued calls and messages. Omitted fields use their defaults. */
  readonly limits?: Defaulted<NodeLimits> | undefined;
  /** Advanced options of the Raft core. Each value that is left out is taken from `defaultRaftOptions` of `quorate/core`. @internal */
  readonly tuning?: RaftTuning | undefined;
  /**
   * Logs what an operator should know, for example that a peer cannot be reached. The same line is logged at most
   * three times a minute. By default nothing is logged.
   */
  readonly logger?: Logger | undefined;
  /** The source of time and timers. Default `systemClock`. */
  readonly clock?: Clock | undefined;
  /** Returns a number from 0 to below 1, like `Math.random`. Used for election timeouts and unique ids. */
  readonly random?: (() => number) | undefined;
  /** @internal */
  readonly bounds?: Bounds;
}

/** All options with their defaults, checked. @internal */
export interface Settings<
  Result = unknown,
  Query = unknown,
  Answer = unknown,
> extends PartSettings {
  readonly stateMachine: ExtendedMachine<Result, Query, Answer>;
  readonly hooks: NodeHooks;
  readonly clusterName: string;
  readonly newStorageId: string;
  readonly whileLeading: LeaderTask;
  readonly snapshot: SnapshotPolicy;
  readonly limits: NodeLimits;
  readonly bounds: Bounds;
}

const defaultSnapshotPolicy: SnapshotPolicy = {
  everyEntries: 200_000,
  everyBytes: 64 * 1024 * 1024,
  keepEntries: 10_000,
  keepBytes: 16 * 1024 * 1024,
};

/**
 * Maximum size of one append. Every transport must be able to send it in one message (see `Transport`). A larger one would be
 * lost each time, and the follower would never catch up.
 */
const CARRIED_BYTES = 8 * 1024 * 1024;

export const defaultNodeLimits: NodeLimits = {
  maxProposals: 65_536,
  maxProposalBytes: 64 * 1024 * 1024,
  maxReads: 65_536,
  maxMessages: 16_384,
  maxMessageBytes: 64 * 1024 * 1024,
  maxCommandBytes: CARRIED_BYTES,
};

const count = integer(1);

/** Rules for the timing options. They accept anything, because `validateRaftOptions` checks the values. */
const timingRules: Rules<Timing> = {
  electionTimeoutMs: anything,
  heartbeatIntervalMs: anything,
  leaderGraceMs: anything,
};

/** Rules for the names in `tuning`. They check only the size limit of the transports; `validateRaftOptions` checks the rest. */
const tuningRules: Rules = {
  ...Object.fromEntries(
    Object.keys(defaultRaftOptions)
      .filter((name) => !Object.hasOwn(timingRules, name))
      .map((name) => [name, anything]),
  ),
  maxAppendBytes: must(
    `at most ${CARRIED_BYTES}, which every transport can carry`,
    (value) => typeof value !== "number" || !(value > CARRIED_BYTES),
  ),
};

const rules: Rules = {
  id: memberName,
  members: listOf("{ id, address }", (name, member) =>
    isObject(member)
      ? [
          ...memberName(`${name}.id`, member.id),
          ...memberAddress(`${name}.address`, member.address),
        ]
      : [`${name} must be { id, address }, not ${format(member)}`],
  ),
  join: listOf("addresses", hostAndPort),
  discover: (name, value) => {
    if (typeof value === "function") return [];
    return Array.isArray(value)
      ? listOf("addresses", hostAndPort)(name, value)
      : hostAndPort(name, value);
  },
  voters: oneOf(3, 5, 7),
  zone: identifier,
  ephemeralDisk: oneOf(true, false),
  address: memberAddress,
  clusterName: identifier,
  stateMachine: (name, value) => [
    ...stateMachineRule(name, value),
    ...(isObject(value) && value.name !== undefined ? identifier(`${name}.name`, value.name) : []),
    ...(isObject(value) ? optional(anyFunction)(`${name}.records`, value.records) : []),
    ...(isObject(value) && value.formatVersion !== undefined
      ? count(`${name}.formatVersion`, value.formatVersion)
      : []),
  ],
  whileLeading: anyFunction,
  storage: hasMethods(
    "open",
    "write",
    "readEntries",
    "stageChunk",
    "readChunk",
    "dropSnapshot",
    "recordBootstrap",
    "close",
  ),
  transport: hasMethods("start", "setPeers", "send", "identify", "relay", "close"),
  clock: hasMethods(...clockMethods),
  logger: hasMethods("info", "warn", "error"),
  onClient: anyFunction,
  ifEmpty: anything,
  random: anyFunction,
  bounds: anything,
  snapshot: group({
    everyEntries: count,
    everyBytes: count,
    keepEntries: integer(0),
    keepBytes: integer(0),
  }),
  limits: group({
    maxProposals: count,
    maxProposalBytes: count,
    maxReads: count,
    maxMessages: count,
    maxMessageBytes: count,
    maxCommandBytes: integer(1, CARRIED_BYTES),
  }),
  verifyEveryMs: integer(0),
  ...timingRules,
  tuning: group(tuningRules),
};

/** Checks the options and adds the defaults. Throws `RAFT_INVALID_OPTION` with a list of all problems. @internal */
export function settingsOf<Result, Query, Answer>(
  options: MemberOptions<Result, Query, Answer>,
): Settings<Result, Query, Answer> {
  const problems = validateOptions("", options, rules, [
    "id",
    "stateMachine",
    "storage",
    "transport",
  ]);
  if (!isObject(options)) throwIfInvalid(problems);
  const { id, members = [], join = [], clusterName = "quorate" } = options;
  const { logger = silentLogger, clock = systemClock } = options;
  const { electionTimeoutMs, heartbeatIntervalMs, leaderGraceMs, tuning } = options;
  const timing = { electionTimeoutMs, heartbeatIntervalMs, leaderGraceMs };
  const random = typeof options.random === "function" ? options.random : systemRandom;
  const raft: RaftOptions = {
    ...withDefaults({ ...tuning, ...timing }, defaultRaftOptions),
    // The storage id follows when the storage is open.
    id: `${typeof id === "string" ? id : ""}/`,
    seed: Math.floor(random() * 2 ** 32),
  };
  // Each of these problems starts with the name of an option of the core.
  const raftProblems = validateRaftOptions(raft).map((problem) =>
    Object.hasOwn(tuningRules, problem.split(" ", 1).join()) ? `tuning.${problem}` : problem,
  );
  throwIfInvalid([
    ...problems,
    ...raftProblems,
    ...validateMembers(options),
    ...validateSpread(options),
  ]);
  refuseJsonBug(options.logger);
  const addresses = new Map(members.map((member) => [member.id, member.address]));
  if (members.length > 0 && members.length % 2 === 0) {
    logger.warn(
      `${members.length} members tolerate no more failures than ${members.length - 1} do: an odd number is better`,
    );
  }
  return {
    load: { graceMs: 0, isHolding: false, isStopped: false },
    raft,
    name: id,
    address: options.address ?? addresses.get(id) ?? "",
    addresses,
    join,
    discover: options.discover,
    voters: options.voters ?? 3,
    zone: options.zone ?? "",
    ephemeralDisk: options.ephemeralDisk ?? false,
    clusterName,
    hooks: (options.stateMachine as ExtendedMachine).raftHooks ?? {},
    newStorageId: randomId(random),
    stateMachine: options.stateMachine,
    stateMachineName: options.stateMachine.name ?? UNNAMED,
    formatVersion: options.stateMachine.formatVersion ?? 1,
    whileLeading: options.whileLeading ?? (() => undefined),
    storage: options.storage,
    transport: options.transport,
    snapshot: withDefaults(options.snapshot ?? {}, defaultSnapshotPolicy),
    verifyEveryMs: options.verifyEveryMs ?? 86_400_000,
    limits: withDefaults(options.limits ?? {}, defaultNodeLimits),
    bounds: options.bounds ?? BOUNDS,
    logger: throttled(neverFailing(logger), clock),
    clock,
    random,
  };
}

/** Reports options from a group such as `...withClients()` that a later property or spread has overwritten. */
function validateSpread(
  given: Pick<MemberOptions, "stateMachine" | "whileLeading">,
): readonly string[] {
  const groups = spreadGroupsIn(given);
  const [first] = groups;
  if (first === undefined) return [];
  const { source, options } = first;
  const advice = "a member has one state machine, so start a cluster for each of them";
  if (groups.length > 1)
    return [
      `the options contain ${groups.map((each) => `...${each.source}()`).join(" and ")}: ${advice}`,
    ];
  // Compares names, because a wrapper of the state machine is another object with the same name.
  if (nameIn(given.stateMachine) !== nameIn(options.stateMachine))
    return [`stateMachine replaces the state machine of ...${source}(): ${advice}`];
  if (options.whileLeading !== undefined && given.whileLeading !== options.whileLeading)
    return [
      `whileLeading replaces the function of ...${source}(), without which nothing would expire`,
    ];
  return [];
}

function nameIn(stateMachine: unknown): unknown {
  return isObject(stateMachine) ? stateMachine.name : undefined;
}

/** Finds contradictions between the options that name members. */
function validateMembers(
  options: Pick<
    MemberOptions,
    "id" | "members" | "join" | "discover" | "address" | "voters" | "zone" | "ephemeralDisk"
  >,
): readonly string[] {
  const { id, members, address, discover, voters, zone } = options;
  const given = (["members", "join", "discover"] as const).filter(
    (name) => options[name] !== undefined,
  );
  if (given.length > 1) return [`${given.join(" and ")} exclude each other`];
  if (discover === undefined && (voters ?? zone ?? options.ephemeralDisk) !== undefined)
    return ["voters, zone and ephemeralDisk need discover"];
  if (given.length === 0)
    return ["members is required, or join to enter an existing cluster, or discover"];
  if (members === undefined)
    return address === undefined ? [`address is required with ${given[0]}`] : [];
  const known = Array.isArray(members) ? members.filter(isObject) : [];
  const ids = known.map((member) => member.id);
  const addresses = known.map((member) => member.address);
  return [
    ...duplicatesIn("members", ids),
    ...duplicatesIn("members", addresses),
    ...(ids.length === 0 ? [] : oneOf(...ids)("id", id)),
  ];
}
