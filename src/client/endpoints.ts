/**
 * Chooses the address at which a client looks for the leader: first the leader's address according to a node, then the
 * configured addresses and those of the members in turn. Addresses that have just failed come last.
 *
 * Each node tells its clients where the members are. So a client still finds the cluster when all configured addresses are
 * out of date. But these are the addresses that members use among themselves, and a client may not be able to reach them, for
 * example if the members run in containers. They come first only if the client has reached a member by such an address.
 */

import type { LeaderHint, RaftError, RaftErrorCode } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { retryChannel } from "../util/channels.ts";
import type { KnownCluster } from "./known-cluster.ts";
import { MAX_ADDRESSES } from "../protocol/responses.ts";
import type { ClusterInfo } from "../protocol/responses.ts";

interface Failure {
  readonly error: RaftError;
  /** Time until which the client prefers other addresses. */
  readonly avoidedUntil: number;
}

/**
 * Minimum time in milliseconds for which a failed address is avoided. After a longer attempt, the address is avoided
 * for as long as the attempt took, so that an address that never answers takes at most half of the time. The minimum is
 * short because a leader that was down for a moment may lead again.
 */
const MIN_AVOIDED_MS = 500;

/** Maximum number of remembered failures, in addition to one for each configured address. */
const MAX_HINT_FAILURES = 3 * MAX_ADDRESSES;

/** Errors that will not go away: the node refuses this client, or another program listens at the address. */
const REFUSALS: ReadonlySet<RaftErrorCode> = new Set([
  "RAFT_HANDSHAKE_REFUSED",
  "RAFT_WRONG_CLUSTER",
  "RAFT_WRONG_NODE",
  "RAFT_WRONG_STATE_MACHINE",
  "RAFT_BAD_FRAME",
]);

export class Endpoints {
  readonly #configured: readonly string[];
  readonly #clock: Clock;
  readonly #cluster: KnownCluster;
  #current: string;
  /** The addresses that the client has left since a request was last executed. */
  readonly #tried = new Set<string>();
  /** The address that was last chosen in turn. */
  #last: string;
  /** The last leader that was named by a node. */
  #leader: LeaderHint | undefined;
  /** The address that the client has last connected to, until it has answered or failed. */
  #attempt: { readonly address: string; readonly startedAt: number } | undefined;
  /** Failures by address, in ascending order of time. */
  readonly #failures = new Map<string, Failure>();

  /** Starts at a random address, so that clients spread over the nodes. `addresses` must not be empty. */
  constructor(
    addresses: readonly string[],
    random: () => number,
    clock: Clock,
    cluster: KnownCluster,
  ) {
    this.#configured = [...addresses];
    this.#clock = clock;
    this.#cluster = cluster;
    this.#last = addresses[Math.floor(random() * addresses.length) % addresses.length] ?? "";
    this.#current = this.#last;
  }

  get current(): string {
    return this.#current;
  }

  /** Records that the client starts to connect to the current address. */
  onAttempt(): void {
    this.#attempt = { address: this.#current, startedAt: this.#clock.now() };
  }

  /** The client waits, because the node was busy. */
  onBusy(): void {
    if (retryChannel.hasSubscribers) retryChannel.publish({ code: "RAFT_OVERLOADED" });
  }

  /** Notes the cluster of the node at the current address. Returns an error if the client refuses it. */
  onCluster(info: ClusterInfo): RaftError | undefined {
    return this.#cluster.onNode(this.#current, info);
  }

  /** Records that the node has answered a request, even if with an error. */
  onAnswer(): void {
    if (this.#attempt !== undefined) this.#failures.delete(this.#attempt.address);
    this.#attempt = undefined;
  }

  /** Records that the node has executed a request. */
  onDone(): void {
    this.#cluster.isUsed = true;
    if (this.#tried.size > 0) this.#tried.clear();
  }

  /**
   * Records that connecting has failed or that the connection was lost. This is a failure of the address only if the
   * address has not answered a request.
   */
  onLost(error: RaftError): void {
    // A closed client does not try again.
    if (retryChannel.hasSubscribers && error.code !== "RAFT_STOPPED")
      retryChannel.publish({ code: error.code });
    if (this.#attempt === undefined) return;
    const { address, startedAt } = this.#attempt;
    const now = this.#clock.now();
    const avoidedUntil = now + Math.max(now - startedAt, MIN_AVOIDED_MS);
    this.#attempt = undefined;
    this.#failures.delete(address);
    this.#failures.set(address, { error, avoidedUntil });
    const [oldest] = this.#failures.keys();
    if (oldest !== undefined && this.#failures.size > this.#configured.length + MAX_HINT_FAILURES)
      this.#failures.delete(oldest);
  }

  /**
   * Moves to another address: that of the leader, if known, or the next one in turn. Addresses that have just failed are only
   * chosen if all others have failed, too. If the client needs no leader and has a single endpoint, it stays there, because it
   * may want to know the state of this member.
   */
  moveTo(leader: LeaderHint | undefined, needsLeader: boolean): void {
    if (leader !== undefined) this.#leader = leader;
    const isBound = this.#configured.length === 1 && !needsLeader;
    const { members, former, reachesMembers } = this.#cluster;
    const lists = reachesMembers
      ? [members, this.#configured, former]
      : [this.#configured, members, former];
    const inTurn = (isBound ? [this.#configured] : lists).flatMap((list) => {
      const after = list.indexOf(this.#last) + 1;
      return [...list.slice(after), ...list.slice(0, after)];
    });
    // Members that answer may have been removed and only know each other, so every address gets its turn.
    this.#tried.add(this.#current);
    if (inTurn.every((address) => this.#tried.has(address))) this.#tried.clear();
    const untried = inTurn.filter((address) => !this.#tried.has(address));
    const hint = leader === undefined ? [] : [leader.address];
    const others = [...hint, ...untried, ...inTurn].filter((address) => address !== this.#current);
    const next = this.#bestOf([...others, this.#current]);
    // A hint does not change the turn: if the hint is wrong, the client continues with the next address.
    if (next !== leader?.address && inTurn.includes(next)) this.#last = next;
    this.#current = next;
  }

  /** Returns the refusal if every known address has refused this client since the given time. */
  refusalSince(time: number): RaftError | undefined {
    const failures = this.#failuresSince(time);
    const known = [...this.#configured, ...this.#cluster.members];
    const errors = known.map((address) => failures.get(address));
    const refused = errors.every((error) => error !== undefined && REFUSALS.has(error.code));
    return refused ? errors[0] : undefined;
  }

  /** Returns the latest failure since the given time. */
  lastFailureSince(time: number): RaftError | undefined {
    return [...this.#failuresSince(time).values()].at(-1);
  }

  /**
   * Describes all failures since the given time and, if possible, what to do about them. Returns an empty string if
   * nothing has failed.
   */
  problemsSince(time: number): string {
    const problems = new Map<string, string>();
    for (const [address, { message }] of this.#failuresSince(time))
      problems.set(address, message.includes(address) ? message : `${address}: ${message}`);
    const silent = this.#attempt?.address;
    if (silent !== undefined && !problems.has(silent))
      problems.set(silent, `no answer from ${silent} yet`);
    const leader = this.#leader;
    const text = [...problems.values()].join("; ");
    if (leader === undefined || !problems.has(leader.address)) return text;
    if (this.#configured.includes(leader.address)) return text;
    return (
      `${text}. According to the members, ${leader.id} leads, and its address is ${leader.address}: ` +
      "list all members in endpoints, by addresses that this client can reach, " +
      `or correct the address of ${leader.id} in the members' own list`
    );
  }

  /**
   * Returns failures by address in ascending order of time. Includes earlier failures of addresses that were still
   * avoided at `time`.
   */
  #failuresSince(time: number): ReadonlyMap<string, RaftError> {
    const failures = [...this.#failures].filter(([, { avoidedUntil }]) => avoidedUntil > time);
    return new Map(failures.map(([address, { error }]) => [address, error]));
  }

  /** Returns the first address that has not just failed, or the address that may be tried again first. */
  #bestOf(addresses: readonly string[]): string {
    const now = this.#clock.now();
    const waits = addresses.map((address) =>
      Math.max(0, (this.#failures.get(address)?.avoidedUntil ?? 0) - now),
    );
    return addresses[waits.indexOf(Math.min(...waits))] ?? this.#current;
  }
}
