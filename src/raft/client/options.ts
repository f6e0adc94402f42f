/** The options of clients and of their calls, with their defaults and checks. */

import type { Term } from "../../core/types.ts";
import type { LeaderHint } from "../errors.ts";
import { clockMethods, systemClock, type Clock } from "../interfaces/clock.ts";
import { textsIn } from "../util/typed-text.ts";
import { systemRandom } from "../util/random.ts";
import {
  anyFunction,
  checkOptions,
  hasMethods,
  identifier,
  integer,
  listOf,
  milliseconds,
  oneOf,
  reachable,
  withDefaults,
  type Rules,
} from "../util/check-options.ts";
import type { ClientLink } from "../interfaces/transport.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import { backoffMs } from "../util/promises.ts";

/** Options for `RaftClient.connect`, and for other clients. */
export interface RaftClientOptions {
  /**
   * Addresses of members as `host:port`, without duplicates, in a list or separated by commas. One is enough, but with several
   * addresses the client also finds the cluster while some of these members are down.
   */
  readonly endpoints: string | readonly string[];
  /**
   * The name of the state machine that the commands and queries are meant for. The client refuses members that run a different state
   * machine, with `RAFT_WRONG_CLUSTER`. Without this option, `propose` and `read` only work with a state machine that has no name,
   * and all other calls work with any cluster.
   */
  readonly stateMachine?: string | undefined;
  /**
   * The link that opens connections to the members. Closing the client also closes the link, so do not share a link between clients.
   * Default: a new `TcpClientLink`.
   */
  readonly link?: ClientLink | undefined;
  /** The clock for timeouts and retries. Default: the system clock. */
  readonly clock?: Clock | undefined;
  /**
   * Returns a random number from 0 (inclusive) to 1 (exclusive). It selects the first endpoint, spreads retries over
   * time, and creates the keys that distinguish sessions. So no two clients may use the same sequence of numbers.
   * Default: random numbers of the system.
   */
  readonly random?: (() => number) | undefined;
  /** Maximum duration of a call in milliseconds, with all its attempts. Can be set for each call. Default 10,000. */
  readonly timeoutMs?: number | undefined;
  /** The consistency of reads that do not set their own; see `ReadOptions`. Default `"linearizable"`. */
  readonly consistency?: "linearizable" | "lease" | undefined;
  /**
   * Time in milliseconds without progress after which the client tries another node. Default 1000. Progress is a step of opening a
   * connection, an answer to the oldest unanswered request, or a part of a large answer. Other limits depend on this time:
   *
   * - After a tenth of this time without a byte, the client asks another member, and moves at once if there is a new leader.
   * - After half of this time, the client pings the member. While the member answers pings, a request may take 30 times as long.
   * - A large request gets one more second per MiB. Increase this option if your network is slower than that.
   * - After a move to another node, each step of opening the connection gets twice this time.
   * - From the second timeout in a row, the limit for answers doubles with each new connection, up to eight times this time.
   */
  readonly attemptTimeoutMs?: number | undefined;
  /**
   * Maximum wait before the first retry, in milliseconds. This maximum doubles with each further retry. The client does not wait the first
   * five times that it switches to another node, unless a member is too full to accept it. Default 20.
   *
   * @internal
   */
  readonly retryBaseMs?: number | undefined;
  /**
   * Maximum wait before any retry, in milliseconds. After an election, the client finds the new leader within a few such waits. While a
   * member is too full to accept the client, the maximum is ten times as high. Default 200.
   *
   * @internal
   */
  readonly retryMaxMs?: number | undefined;
  /**
   * Maximum number of unfinished calls. Further calls reject with `RAFT_OVERLOADED`. Default 10,000. In addition, up to 32,768 queries can
   * wait for a change, and up to 32,768 calls can wait for what another client holds.
   */
  readonly maxPending?: number | undefined;
  /**
   * Maximum number of requests in flight. A batch of calls is one request, and the command of a module counts as 3/8. Sending also pauses while 16 MiB are in flight.
   * Default 256.
   *
   * @internal
   */
  readonly maxInFlight?: number | undefined;
  /**
   * Asks a local member who has replaced a leader that no longer answers. By default, the client connects to another member to ask.
   *
   * @internal
   */
  readonly leaderAfter?: LeaderAfter | undefined;
}

/** Resolves when a member knows a leader of a higher term, and rejects when `signal` aborts. */
export type LeaderAfter = (
  term: Term,
  signal: AbortSignal,
) => Promise<{ readonly term: Term; readonly leader: LeaderHint }>;

/** Options for a single call of a client. */
export interface CallOptions {
  /** Aborts the call, which rejects with `RAFT_ABORTED`. A command that has already been sent can still take effect. */
  readonly signal?: AbortSignal | undefined;
  /** Maximum duration of this call in milliseconds, with all its attempts. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined;
}

/** Options for a single read of a client. */
export interface ReadOptions extends CallOptions {
  /**
   * `"linearizable"` (default): the result reflects every command that was answered before the call.
   *
   * `"lease"`: the same guarantee, but faster, especially with a member in the same process. This is only safe if the clocks of the nodes differ in speed by
   * less than 10 %.
   *
   * `"local"`: the result reflects what the connected node has applied, which can be arbitrarily old. This also works
   * without a leader. To read from a certain node, create a client with only that endpoint, and use it only for local
   * reads and `status`: any other call connects the client to the leader, and it stays there.
   */
  readonly consistency?: "linearizable" | "lease" | "local" | undefined;
}

/** One address `host:port`, several addresses in a list or separated by commas, or all options. */
export type ConnectOptions = string | readonly string[] | RaftClientOptions;

/** The options of a client after the defaults have been filled in. */
export type ClientSettings = {
  readonly [
    Name in Exclude<keyof RaftClientOptions, "stateMachine" | "leaderAfter" | "endpoints">
  ]-?: Exclude<RaftClientOptions[Name], undefined>;
} & Pick<RaftClientOptions, "stateMachine"> & {
    readonly leaderAfter: LeaderAfter | undefined;
    readonly endpoints: readonly string[];
  };

const addressesRule = listOf("addresses", reachable);

const rules: Rules<keyof RaftClientOptions> = {
  endpoints: (name, value) => addressesRule(name, listIn(value)),
  // With an invalid link, every call would wait for its deadline and then report that no node answers.
  link: hasMethods("connect", "close"),
  clock: hasMethods(...clockMethods),
  random: anyFunction,
  timeoutMs: milliseconds,
  consistency: oneOf("linearizable", "lease"),
  attemptTimeoutMs: milliseconds,
  retryBaseMs: milliseconds,
  retryMaxMs: milliseconds,
  maxPending: integer(1),
  maxInFlight: integer(1),
  leaderAfter: anyFunction,
  stateMachine: identifier,
};

const DEFAULT_TIMEOUT_MS = 10_000;
export const DEFAULT_ATTEMPT_TIMEOUT_MS = 1000;

const defaults = {
  clock: systemClock,
  random: systemRandom,
  timeoutMs: DEFAULT_TIMEOUT_MS,
  consistency: "linearizable" as "linearizable" | "lease",
  attemptTimeoutMs: DEFAULT_ATTEMPT_TIMEOUT_MS,
  retryBaseMs: 20,
  retryMaxMs: 200,
  maxPending: 10_000,
  maxInFlight: 256,
};

/**
 * Checks the options and adds the defaults. Throws `RAFT_INVALID_OPTION` with a list of all problems. `moreRules` check additional options
 * that the caller handles itself. `fixedName` is set if the client only works with the state machine of that name.
 */
export function clientSettingsOf(
  given: ConnectOptions,
  moreRules: Rules,
  fixedName?: string,
): ClientSettings {
  const options: RaftClientOptions =
    typeof given === "string" || isList(given) ? { endpoints: given } : given;
  const nameRule = fixedName === undefined ? {} : { stateMachine: oneOf(fixedName) };
  checkOptions(options, { ...rules, ...nameRule, ...moreRules }, ["endpoints"]);
  const { endpoints, link, leaderAfter, stateMachine = fixedName } = options;
  const settings = withDefaults(options, defaults);
  return {
    ...settings,
    endpoints: listIn(endpoints),
    stateMachine,
    leaderAfter,
    link: link ?? new TcpClientLink({ clock: settings.clock }),
  };
}

/** Splits a text at its commas, and returns any other value as it is. */
function listIn<Other>(given: string | Other): readonly string[] | Other {
  return typeof given === "string" ? textsIn("endpoints", given) : given;
}

/** Returns whether the value is an array. Unlike `Array.isArray`, it also narrows the type of readonly arrays. */
function isList(value: readonly string[] | object): value is readonly string[] {
  return Array.isArray(value);
}

/**
 * Factor by which the maximum wait grows while a member is too full to accept the client. Each attempt costs the member a handshake, so a
 * few hundred refused clients would leave it no time for other work.
 */
const FULL_FACTOR = 10;

/**
 * Returns the time to wait before a retry, in milliseconds. `waits` is the number of earlier waits since the last success.
 * `isFull` says that a member had no room for the client.
 */
export function retryDelay(waits: number, settings: ClientSettings, isFull = false): number {
  const { retryBaseMs, retryMaxMs, random } = settings;
  return backoffMs(retryBaseMs, retryMaxMs * (isFull ? FULL_FACTOR : 1), waits, random());
}
