/**
 * The options of a core. Times are in milliseconds, sizes in bytes. The size of an entry is its payload
 * plus a fixed overhead of 64 bytes.
 */

import type { NodeId } from "./types.ts";

/**
 * The options of a core. `defaultRaftOptions` has a default for each option except `id` and `seed`. Times are at most
 * one day, sizes are positive and at most 1 GiB.
 */
export interface RaftOptions {
  readonly id: NodeId;
  /** Seed for the random election timeouts: any finite number, different for each member. */
  readonly seed: number;
  /**
   * The minimum election timeout. Each campaign draws a random timeout between one and two times this value
   * (section 5.2). It must be well above the time for a network round trip and a disk write (section 5.6), and at
   * least 3 x `heartbeatIntervalMs`. In milliseconds, default 500.
   */
  readonly electionTimeoutMs: number;
  /** Time between the heartbeats of a leader (section 5.2). In milliseconds, default 50. */
  readonly heartbeatIntervalMs: number;
  /**
   * Minimum time that a follower waits after the leader's last message before it starts an election, even if the leader's connection has
   * ended. In milliseconds, from 0 to `electionTimeoutMs`. With the default, 0, a follower gives up at once on a leader that refuses
   * connections. For a silent leader, it waits for the longest of these times: 0.3 election timeouts, three heartbeats, and twice a
   * leader's longest recent pause.
   */
  readonly leaderGraceMs: number;
  /**
   * Whether a server asks if it can win before it starts an election, so that a returning server does not
   * disturb the leader (thesis 9.6). Default `true`.
   */
  readonly preVote: boolean;
  /**
   * Turns on two rules. A leader steps down if a majority has not responded for an election timeout (thesis 6.2). A server refuses to vote
   * if it has heard from a leader within that time (thesis 4.2.3). The rules share one option, because the second rule alone could keep a
   * leader without a majority in office. Default `true`.
   */
  readonly checkQuorum: boolean;
  /** Maximum size of the entries in one AppendEntries, and of one read from the storage. A single entry may be larger. Default 128 KiB. */
  readonly maxAppendBytes: number;
  /** Maximum number of AppendEntries with entries that are in flight to one follower: 1 to 65,536. Default 128. */
  readonly maxInflightAppends: number;
  /** No further entries are sent to a follower while this many bytes are in flight to it. Default 4 MiB. */
  readonly maxInflightBytes: number;
  /**
   * Maximum total size of uncommitted commands. At this limit, a leader refuses new commands as `overloaded`. The last command that it
   * accepts may exceed this limit. Default 64 MiB.
   */
  readonly maxUncommittedBytes: number;
  /** Maximum size of the entries that stay in memory after they are committed and durable, for followers that need them. Default 2 MiB. */
  readonly maxTailBytes: number;
  /**
   * Maximum size of the entries in one task for the state machine. A single entry may be larger. A program may be unable to do
   * anything else during a task. Default 128 KiB.
   */
  readonly maxApplyBytes: number;
  /**
   * Maximum number of `read` inputs that wait for confirmation: 1 to 1,048,576. Further
   * ones are refused as `overloaded`. Default 4096.
   */
  readonly maxPendingReads: number;
  /** Maximum number of writes that are in flight to the storage: 1 to 64. Default 1. */
  readonly maxWritesInFlight: number;
  /**
   * Whether to check all invariants after each step (`"all"`), or only those of the state
   * at the end of a turn (`"cheap"`). Default `"cheap"`.
   */
  readonly invariants: "cheap" | "all";
}

/** Defaults that suit members in one data center. */
export const defaultRaftOptions: Omit<RaftOptions, "id" | "seed"> = {
  electionTimeoutMs: 500,
  heartbeatIntervalMs: 50,
  leaderGraceMs: 0,
  preVote: true,
  checkQuorum: true,
  maxAppendBytes: 128 * 1024,
  maxInflightAppends: 128,
  maxInflightBytes: 4 * 1024 * 1024,
  maxUncommittedBytes: 64 * 1024 * 1024,
  maxTailBytes: 2 * 1024 * 1024,
  maxApplyBytes: 128 * 1024,
  maxPendingReads: 4096,
  maxWritesInFlight: 1,
  invariants: "cheap",
};

/** Returns the duration of a server's promises not to vote (`lease.ts`), in whole milliseconds. Without CheckQuorum, it makes none. */
export function promiseMsOf({ checkQuorum, electionTimeoutMs }: RaftOptions): number {
  return checkQuorum ? Math.floor(0.4 * electionTimeoutMs) : 0;
}

/** Returns one error message for each invalid option, or an empty array if all options are valid. */
export function validateRaftOptions(options: RaftOptions): string[] {
  const problems: string[] = [];
  const positive = (name: keyof RaftOptions, max: number): void => {
    const value = options[name];
    if (typeof value !== "number" || !(value > 0) || value > max) {
      problems.push(`${name} must be a positive number up to ${max}, not ${format(value)}`);
    }
  };
  const count = (name: keyof RaftOptions, max: number): void => {
    const value = options[name];
    if (typeof value !== "number" || !Number.isInteger(value) || value < 1 || value > max) {
      problems.push(`${name} must be a whole number from 1 to ${max}, not ${format(value)}`);
    }
  };
  const oneOf = (name: keyof RaftOptions, ...values: readonly unknown[]): void => {
    if (values.includes(options[name])) return;
    problems.push(
      `${name} must be ${values.map(format).join(" or ")}, not ${format(options[name])}`,
    );
  };
  const DAY_MS = 86_400_000;
  const GIB = 2 ** 30;
  if (typeof options.id !== "string" || options.id === "" || options.id.length > 128) {
    problems.push(`id must be a string of 1 to 128 characters, not ${format(options.id)}`);
  }
  if (!Number.isFinite(options.seed))
    problems.push(`seed must be a finite number, not ${options.seed}`);
  positive("electionTimeoutMs", DAY_MS);
  positive("heartbeatIntervalMs", DAY_MS);
  positive("maxAppendBytes", GIB);
  count("maxInflightAppends", 2 ** 16);
  positive("maxInflightBytes", GIB);
  positive("maxUncommittedBytes", GIB);
  positive("maxTailBytes", GIB);
  positive("maxApplyBytes", GIB);
  count("maxPendingReads", 2 ** 20);
  count("maxWritesInFlight", 64);
  oneOf("preVote", true, false);
  oneOf("checkQuorum", true, false);
  oneOf("invariants", "cheap", "all");
  const { electionTimeoutMs, heartbeatIntervalMs } = options;
  const areNumbers = Number.isFinite(electionTimeoutMs) && Number.isFinite(heartbeatIntervalMs);
  if (areNumbers && electionTimeoutMs < 3 * heartbeatIntervalMs) {
    problems.push(
      `electionTimeoutMs must be at least 3 x heartbeatIntervalMs (${3 * heartbeatIntervalMs}), ` +
        `not ${electionTimeoutMs}, because otherwise one lost heartbeat can start an election`,
    );
  }
  const { leaderGraceMs: graceMs } = options;
  if (!Number.isFinite(graceMs) || graceMs < 0 || graceMs > Math.max(0, electionTimeoutMs)) {
    problems.push(
      `leaderGraceMs must be a number from 0 to electionTimeoutMs (${electionTimeoutMs}), not ${format(graceMs)}`,
    );
  }
  return problems;
}

/** Formats a value for an error message. Strings get quotes, so that "500" and 500 look different. */
function format(value: unknown): string {
  // The text of a list or of bytes could be a secret, and would have no quotes.
  if (typeof value === "object" && value !== null) return "an object";
  return typeof value === "string" ? JSON.stringify(value) : String(value);
}
