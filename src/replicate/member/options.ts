/** The options of a member in a service, with their checks, their defaults and the environment variables. */

import { hostname, networkInterfaces } from "node:os";
import { resolve } from "node:path";
import { rejection } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { Scope } from "../../raft/util/scope.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { DEFAULT_ATTEMPT_TIMEOUT_MS } from "../../raft/client/options.ts";
import type { ReadOptions, CallOptions, RaftClientOptions } from "../../raft/client/options.ts";
import {
  anything,
  checkOptions,
  milliseconds,
  folderPath,
  hasMethods,
  listOf,
  memberName,
  must,
  oneOf,
  optional,
  reachable,
  throwIfInvalid,
  trueOrFalse,
  type Rules,
} from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import { format } from "../../raft/util/format.ts";
import type { MemberOptions } from "../../raft/node/options.ts";
import type { FileStorageOptions } from "../../raft/storage/file-storage.ts";
import type { TcpTransportOptions } from "../../raft/transport/tcp.ts";
import { memberCredentialRules } from "../../raft/transport/authentication.ts";
import { isLoopback, isReachable, parseAddress } from "../../raft/util/address.ts";
import { pathIn, textsIn, valueIn } from "../../raft/util/typed-text.ts";

/** Options of the member in a service. All of them are optional. An option takes precedence over its environment variable. */
export interface ServiceOptions
  extends
    Pick<
      MemberOptions,
      | "clusterName"
      | "electionTimeoutMs"
      | "heartbeatIntervalMs"
      | "leaderGraceMs"
      | "snapshot"
      | "verifyEveryMs"
      | "voters"
    >,
    Pick<FileStorageOptions, "quotaBytes" | "reserveBytes">,
    TcpTransportOptions,
    Pick<RaftClientOptions, "timeoutMs" | "consistency"> {
  /** The folder for the data of the member. Default: `QUORATE_DATA`, or else `quorate-data` in the working directory. */
  readonly data?: string | undefined;
  /**
   * A `host:port` whose name leads to all instances of the service, or a list of addresses, the same on every instance. The cluster then
   * adds and replaces members by itself, after you have run `quorate bootstrap` once. Default: `QUORATE_DISCOVER`, with commas between addresses.
   * Excludes `peers`.
   */
  readonly discover?: string | readonly string[] | undefined;
  /** With `discover`: the zone of this instance, 1 to 64 characters. The voters are spread over the zones. Default: `QUORATE_ZONE`. */
  readonly zone?: string | undefined;
  /**
   * With `discover`: whether the platform deletes the data folder with the instance. The cluster then survives a scale-down to one instance,
   * and successors that come after the grace period. Do not set it for persistent volumes. Default: `QUORATE_EPHEMERAL_DISK`, which is `true` or
   * `false`, or else `false`.
   */
  readonly ephemeralDisk?: boolean | undefined;
  /**
   * The members of a fixed cluster, the same on every instance: `"n1=10.0.0.1:7000,n2=..."` or `{ n1: "10.0.0.1:7000", ... }`. Default:
   * `QUORATE_PEERS`. Without peers, the member is a cluster of one.
   */
  readonly peers?: string | Readonly<Record<string, string>> | undefined;
  /**
   * Name of this member. Default: `QUORATE_ID`, or else the one entry in `peers` that matches this host's name or one of its IP addresses.
   * Without peers and `QUORATE_ID`, the default is `"n1"`. With `discover`, it is the name in the data folder, or else the host name with a
   * random suffix; with `tls`, you must set it.
   */
  readonly id?: string | undefined;
  /**
   * The `host:port` at which peers and clients reach this member. Default: this member's address in `peers`, or a free loopback port if
   * there are no peers. With `discover`, it is the address of this host to which the name leads, or else its only external one.
   */
  readonly address?: string | undefined;
  /** Receives the log lines of the member, in the process that runs it. By default they are written to standard error. */
  readonly logger?: Logger | undefined;
}

/** Options of `replicate`, in addition to the state machine. */
export interface ReplicateOptions extends ServiceOptions {
  /** Maximum number of unfinished commands of this process. Further ones reject with `RAFT_OVERLOADED`. Default 10,000. */
  readonly maxPending?: number | undefined;
  /** Replaces the data folder. With `discover`, you must then set `id`. */
  readonly storage?: MemberOptions["storage"] | undefined;
  /** Replaces TCP, with its options such as `secret`. Commands reach the leader through `Transport.relay`. */
  readonly transport?: MemberOptions["transport"] | undefined;
}

type Provided = "stateMachine" | "storage" | "transport" | "whileLeading";

/** The checked options. They are plain data. */
export interface ServiceSettings {
  /** `QUORATE_ID` as it is, if that differs from the id. */
  readonly typedId?: string | undefined;
  /** The data folder. */
  readonly data: string;
  readonly storage: FileStorageOptions;
  readonly member: Omit<MemberOptions, Provided | "id" | "discover"> & {
    /** Can only be missing with `discover`. */
    readonly id: string | undefined;
    readonly discover?: string | readonly string[] | undefined;
  };
  readonly tcp: TcpTransportOptions;
  /** The addresses of the other peers, or those in `discover`. */
  readonly others: readonly string[];
  /** For the client in this process. A long election timeout means a slow network or slow hosts. */
  readonly attemptTimeoutMs: number;
}

interface Peer {
  readonly id: string;
  readonly address: string;
}

/** Options for a read of a definition's state. */
export interface StateReadOptions extends ReadOptions {
  /**
   * Passes the real state to `select`, which makes a large scan many times faster. Nothing then stops a write, which would make this member
   * differ from the others, and a cache by an object of the state goes stale. `simulate` finds such a write. Default `false`.
   */
  readonly unsafeBareState?: boolean | undefined;
}

export const DEFAULT_FOLDER = "quorate-data";

/** Rules for `ServiceOptions`. Options with the rule `anything` are checked by the component that receives them. */
const serviceRules: Rules<keyof ServiceOptions> = {
  data: folderPath,
  peers: must(
    'a string "id=host:port,..." or an object { id: "host:port" }',
    (value) => typeof value === "string" || (typeof value === "object" && value !== null),
  ),
  id: memberName,
  address: reachable,
  discover: (name, value) =>
    Array.isArray(value) && value.length > 0
      ? listOf("addresses", reachable)(name, value)
      : reachable(name, value),
  voters: anything,
  zone: anything,
  ephemeralDisk: trueOrFalse,
  logger: hasMethods("info", "warn", "error"),
  ...memberCredentialRules,
  insecure: trueOrFalse,
  listen: reachable,
  maxClients: anything,
  clusterName: anything,
  electionTimeoutMs: anything,
  heartbeatIntervalMs: anything,
  leaderGraceMs: anything,
  snapshot: anything,
  verifyEveryMs: anything,
  quotaBytes: anything,
  reserveBytes: anything,
  timeoutMs: anything,
  consistency: anything,
};

/** Checks the options, those of the caller with `moreRules`, and applies environment variables and defaults. Throws `RAFT_INVALID_OPTION`. */
export function serviceSettingsOf(
  given: ServiceOptions,
  moreRules: Rules = {},
  required: readonly string[] = [],
  environment = process.env,
): ServiceSettings {
  checkOptions(given, { ...serviceRules, ...moreRules }, required);
  // An empty variable counts as absent, because templates of deployments produce those.
  const variable = (name: string): string | undefined => valueIn(environment[`QUORATE_${name}`]);
  const discover =
    given.discover ?? (given.peers === undefined ? listIn(variable("DISCOVER")) : undefined);
  const listed = given.peers ?? (given.discover === undefined ? variable("PEERS") : undefined);
  if (discover !== undefined)
    throwIfInvalid([
      ...serviceRules.discover("discover", discover),
      ...(listed === undefined ? [] : ["discover excludes peers and QUORATE_PEERS"]),
    ]);
  const peers = peersFrom(listed ?? {});
  const typedId = environment["QUORATE_ID"] || undefined;
  const named = given.id ?? variable("ID");
  const id = named ?? (peers.length > 0 ? ownId(peers) : discover === undefined ? "n1" : undefined);
  const self = peers.find((peer) => peer.id === id);
  const others = peers.filter((peer) => peer !== self).map((peer) => peer.address);
  const address = given.address ?? self?.address;
  throwIfInvalid([
    ...optional(memberName)("id", id),
    ...contradictionsIn({ ...given, discover }, peers, address, id),
  ]);

  const { secret, tls, revoked, listen, insecure, maxClients, quotaBytes, reserveBytes } = given;
  const { clusterName, electionTimeoutMs, heartbeatIntervalMs, snapshot, verifyEveryMs } = given;
  const zone = given.zone ?? (discover === undefined ? undefined : variable("ZONE"));
  const cluster = self ? { members: peers } : others.length > 0 ? { join: others } : {};
  return {
    data: resolve(pathIn("data", given.data) ?? folderIn(environment)),
    typedId: given.id === undefined && typedId !== id ? typedId : undefined,
    storage: { quotaBytes, reserveBytes },
    member: {
      id,
      ...cluster,
      discover,
      voters: given.voters,
      zone,
      ephemeralDisk:
        given.ephemeralDisk ?? (discover === undefined ? undefined : isEphemeralIn(environment)),
      address,
      clusterName,
      electionTimeoutMs,
      heartbeatIntervalMs,
      leaderGraceMs: given.leaderGraceMs,
      snapshot,
      verifyEveryMs,
    },
    tcp: { listen, secret, tls, revoked, insecure, maxClients },
    others: discover === undefined ? others : [discover].flat(),
    attemptTimeoutMs: Math.max(DEFAULT_ATTEMPT_TIMEOUT_MS, 2 * (electionTimeoutMs ?? 0)),
  };
}

/** Returns a scope that ends after the `timeoutMs` of `close`, if there is one. Throws `RAFT_INVALID_OPTION`. @internal */
export function limitOfClose(given?: Pick<CallOptions, "timeoutMs">): Scope {
  // As a listener, this method gets other arguments, such as the name of a signal.
  const options = isObject(given) && "timeoutMs" in given ? given : {};
  checkOptions(options, { timeoutMs: milliseconds });
  const limit = new Scope(systemClock);
  if (options.timeoutMs !== undefined) limit.endAfter(options.timeoutMs);
  return limit;
}

/** Returns the folder in `QUORATE_DATA`, or the default. Throws `RAFT_INVALID_OPTION`. @internal */
export function folderIn(environment: NodeJS.ProcessEnv): string {
  return pathIn("QUORATE_DATA", environment["QUORATE_DATA"]) ?? DEFAULT_FOLDER;
}

/** Reads `QUORATE_EPHEMERAL_DISK`. Throws `RAFT_INVALID_OPTION`. @internal */
export function isEphemeralIn(environment: NodeJS.ProcessEnv): boolean {
  const text = valueIn(environment["QUORATE_EPHEMERAL_DISK"]) ?? "false";
  throwIfInvalid(oneOf("true", "false")("QUORATE_EPHEMERAL_DISK", text));
  return text === "true";
}

/** Returns the addresses in a text with commas. A single one stays a string. */
function listIn(text: string | undefined): string | readonly string[] | undefined {
  if (text === undefined) return undefined;
  const addresses = textsIn("QUORATE_DISCOVER", text);
  return addresses.length === 1 ? addresses[0] : addresses;
}

function contradictionsIn(
  options: ServiceOptions,
  peers: readonly Peer[],
  address: string | undefined,
  id: string | undefined,
): readonly string[] {
  const { listen, discover } = options;
  const ids = peers.map((peer) => peer.id).join(", ");
  const problems = [
    address === undefined &&
      peers.length > 0 &&
      `id must be one of the ids in peers (${ids}), got ${format(id)}. A member that peers does not list needs the option address`,
    address === undefined &&
      peers.length === 0 &&
      discover === undefined &&
      listen !== undefined &&
      "listen needs address, peers or discover",
    id === undefined &&
      options.tls !== undefined &&
      "tls needs id or QUORATE_ID, because the certificate must contain it",
  ];
  return problems.filter((problem) => typeof problem === "string");
}

function peersFrom(given: NonNullable<ServiceOptions["peers"]>): readonly Peer[] {
  const items =
    typeof given === "string"
      ? textsIn("peers", given)
      : Object.entries(given).map(([id, address]) => `${id}=${address}`);
  // A text without items must not start a cluster of one.
  return (typeof given === "string" && items.length === 0 ? [given] : items).map((item) => {
    const [, id, address = ""] = /^([^=]+)=(.*)$/.exec(item) ?? [];
    if (id !== undefined && isReachable(address) && !Array.isArray(given)) return { id, address };
    const text = `peers and QUORATE_PEERS must be "id=host:port,..." with ports from 1 to 65535, got ${format(given)}`;
    throw rejection("RAFT_INVALID_OPTION", text);
  });
}

/** Finds this host among the peers without a name lookup, which fails in many containers until they are ready. */
function ownId(peers: readonly Peer[]): string {
  const name = hostname().toLowerCase();
  const addresses = Object.values(networkInterfaces()).flatMap((list = []) =>
    list.map(({ address }) => address),
  );
  const found = peers.filter(({ id, address }) => {
    const host = parseAddress(address).host.toLowerCase();
    const isNamed = [id, host, host.split(".")[0]].includes(name) || name.split(".")[0] === host;
    return isNamed || isLoopback(host) || addresses.includes(host);
  });
  if (found[0] !== undefined && found.length === 1) return found[0].id;
  const ids = (found.length === 0 ? peers : found).map(({ id }) => id).join(", ");
  const problem = found.length === 0 ? "no peer has" : "several peers have";
  const text = `${problem} the name or an address of this host (${name}): set id or QUORATE_ID to one of ${ids}`;
  throw rejection("RAFT_INVALID_OPTION", text);
}
