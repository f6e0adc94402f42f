/**
 * Chooses the address at which a client looks for the leader: first the address that a node has reported for the leader, then the
 * configured addresses and the members' addresses in turn. Addresses that have just failed come last.
 *
 * Each node tells its clients where the members are. So a client still finds the cluster when all configured addresses are out of date. But
 * these are the addresses that members use among themselves, and a client may not be able to reach them, for example if the members run in
 * containers. The members' addresses come before the configured ones only if the client has already reached a member at such an address.
 *
 * If the leader's address has failed, and no configured address leads to the leader either, the client asks the next member to pass its
 * connection on (`node/relay.ts`). Behind a balancer, the addresses of the members often drop all packets. So the client waits only
 * briefly for a sign of life from an address that it has learned, and then returns to the address that has worked last.
 */

import type { LeaderHint, RaftError, RaftErrorCode } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import { retryChannel } from "../util/diagnostics-channels.ts";
import type { Route } from "./connection.ts";
import type { KnownCluster } from "./known-cluster.ts";
import { MAX_ADDRESSES, type ClusterInfo } from "../protocol/responses.ts";

interface Attempt {
  readonly address: string;
  readonly startedAt: number;
  readonly isBrief: boolean;
}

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

/**
 * Fraction of `attemptTimeoutMs` within which an address learned from a member must first respond. After `MAX_BRIEF_MOVES` failed moves,
 * such an address gets the full time, because it may just be far away.
 */
const BRIEF_PART = 1 / 4;
const MAX_BRIEF_MOVES = 10;

/**
 * After a full-length connection attempt at a learned address has failed, the client makes only short attempts for this many times
 * that attempt's duration. This applies only if another address still answers. That address may be a load balancer, which can need many
 * attempts to pick a working member.
 */
const BRIEF_AFTER_FULL = 3;

/** Maximum factor by which the time limit for answers grows. */
const MAX_SLOWNESS = 8;

/** Maximum number of remembered failures, in addition to one for each configured address. */
const MAX_HINT_FAILURES = 3 * MAX_ADDRESSES;

/** Errors that will not go away: the node refuses this client, or another program listens at the address. */
const REFUSALS: ReadonlySet<RaftErrorCode> = new Set([
  "RAFT_HANDSHAKE_REFUSED",
  "RAFT_WRONG_CLUSTER",
  "RAFT_WRONG_NODE",
  "RAFT_BAD_FRAME",
]);

export class Endpoints {
  readonly #configured: readonly string[];
  readonly #clock: Clock;
  readonly #cluster: KnownCluster;
  #current: string;
  /** The addresses that the client has left since a request was last executed. */
  readonly #tried = new Set<string>();
  /** The address that the round robin chose last. */
  #last: string;
  /** The last leader that was named by a node. */
  #leader: LeaderHint | undefined;
  /** The configured addresses that the client has tried and left since it first heard of the current leader. */
  readonly #passed = new Set<string>();
  /** The leader to which the current member should relay the connection, if the client needs a relay. */
  #relayTo: LeaderHint | undefined;
  /** The last address at which the client has found a member. */
  #reached: string | undefined;
  /** The current connection attempt. It is cleared when the address answers or fails. */
  #attempt: Attempt | undefined;
  /** Until this time, attempts at addresses learned from members get the short time limit, no matter how many moves have failed. */
  #briefUntil = -Infinity;
  /** Number of connections that have timed out since a request was last executed. */
  #timeouts = 0;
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

  /**
   * Records the start of a connection attempt at the current address, and returns its route and time limits. `moves` is the number of moves
   * since the last success.
   */
  onAttempt(attemptTimeoutMs: number, moves: number): Route {
    const address = this.#current;
    const now = this.#clock.now();
    const isBrief =
      this.#isDoubtful(address) && (moves <= MAX_BRIEF_MOVES || now < this.#briefUntil);
    this.#attempt = { address, startedAt: now, isBrief };
    // Allow twice the time after a move, because all clients reconnect at once after a failure.
    const stepMs = attemptTimeoutMs * (moves > 0 ? 2 : 1);
    const firstStepMs = isBrief ? Math.ceil(attemptTimeoutMs * BRIEF_PART) : stepMs;
    return { address, leader: this.#relayTo, firstStepMs, stepMs };
  }

  /**
   * Returns the time limit for the answers on the next connection. One timeout usually means that a member has died. More mean that the
   * cluster may be slow, and attempts with the same limit would never succeed.
   */
  answerMs(attemptTimeoutMs: number): number {
    return attemptTimeoutMs * Math.min(MAX_SLOWNESS, 2 ** Math.max(0, this.#timeouts - 1));
  }

  /** Records that the client has found a member at this address. */
  onReached(address: string): void {
    this.#reached = address;
  }

  /** Publishes a retry event when the client has to wait because the node is busy. */
  onBusy(): void {
    if (retryChannel.hasSubscribers) retryChannel.publish({ code: "RAFT_OVERLOADED" });
  }

  /** Records the cluster of the node at the current address. Returns an error if the client refuses it. */
  onCluster(info: ClusterInfo): RaftError | undefined {
    const refusal = this.#cluster.onNode(this.#current, info);
    if (refusal === undefined) this.onReached(this.#current);
    return refusal;
  }

  /** Records that the node has answered a request, even if with an error. */
  onAnswer(): void {
    if (this.#attempt !== undefined) this.#failures.delete(this.#attempt.address);
    this.#attempt = undefined;
  }

  /** Records that the node has executed a request. */
  onDone(): void {
    this.#cluster.isUsed = true;
    this.#timeouts = 0;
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
    if (error.code === "RAFT_TIMEOUT") this.#timeouts += 1;
    if (this.#attempt === undefined) return;
    const { address, startedAt, isBrief } = this.#attempt;
    const now = this.#clock.now();
    const anotherAnswers = this.#reached !== undefined && !this.#failures.has(this.#reached);
    if (!isBrief && this.#isDoubtful(address) && anotherAnswers)
      this.#briefUntil = now + BRIEF_AFTER_FULL * (now - startedAt);
    const avoidedUntil = now + Math.max(now - startedAt, MIN_AVOIDED_MS);
    this.#attempt = undefined;
    this.#failures.delete(address);
    this.#failures.set(address, { error, avoidedUntil });
    const [oldest] = this.#failures.keys();
    if (oldest !== undefined && this.#failures.size > this.#configured.length + MAX_HINT_FAILURES)
      this.#failures.delete(oldest);
  }

  /**
   * Moves to the leader's address if it is known, or else to the next address in turn. An address that has just failed is chosen only if
   * all others have failed, too. A client with a single endpoint stays there unless it needs the leader, because it may be asking for the
   * state of that member.
   */
  moveTo({ code, leader }: RaftError, needsLeader: boolean): void {
    if (leader !== undefined && leader.id !== this.#leader?.id) this.#passed.clear();
    if (leader !== undefined) this.#leader = leader;
    if (this.#configured.includes(this.#current)) this.#passed.add(this.#current);
    // Stay at a relay that has worked. The connection also ends when the leader is gone, and a balancer may pick another member next time.
    const hasWorked = this.#relayTo !== undefined && !this.#failures.has(this.#current);
    if (hasWorked && code === "RAFT_CONNECTION_LOST") return;
    this.#current = this.#nextAddress(leader, needsLeader);
    this.#relayTo = needsLeader && this.#needsRelay() ? this.#leader : undefined;
  }

  #nextAddress(leader: LeaderHint | undefined, needsLeader: boolean): string {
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
    // Retry a single endpoint after each former member. Its name can lead to new members at any time, and many former members may be silent.
    const [only = "", second] = this.#configured;
    if (second === undefined && former.includes(this.#current)) this.#tried.delete(only);
    if (inTurn.every((address) => this.#tried.has(address))) this.#tried.clear();
    const untried = inTurn.filter((address) => !this.#tried.has(address));
    const mayReturn = this.#hasPassedAll && this.#isDoubtful(this.#current) && !isBound;
    const first = [leader?.address ?? [], (mayReturn ? this.#reached : undefined) ?? []].flat();
    const others = [...first, ...untried, ...inTurn].filter((address) => address !== this.#current);
    const next = this.#bestOf([...others, this.#current]);
    // The leader's address and the last working one do not advance the round robin. If they fail, the client continues where it left off.
    if (!first.includes(next) && inTurn.includes(next)) this.#last = next;
    return next;
  }

  /** Returns whether the client must reach the leader through another member. A relay does not help if the leader is overloaded. */
  #needsRelay(): boolean {
    if (this.#leader === undefined || this.#leader.address === this.#current) return false;
    const failure = this.#failures.get(this.#leader.address);
    return failure !== undefined && failure.error.code !== "RAFT_OVERLOADED" && this.#hasPassedAll;
  }

  get #hasPassedAll(): boolean {
    return this.#passed.size === this.#configured.length;
  }

  /** Returns whether this may be an address that only members can reach. */
  #isDoubtful(address: string): boolean {
    return address !== this.#reached && !this.#configured.includes(address);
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
    const failures = this.#failuresSince(time);
    const errors = this.#configured.map((address) => failures.get(address));
    // If all endpoints lead to another cluster, the former members are gone. Their errors would only hide what the user must do.
    if (errors.every((error) => error?.code === "RAFT_WRONG_CLUSTER"))
      return errors[0]?.message ?? "";
    const problems = new Map<string, string>();
    for (const [address, { message }] of failures)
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
      "if the members cannot pass this client on to it, their logs say why"
    );
  }

  /** Returns the last error of each address that has failed since `time`, or was still avoided then. The oldest error comes first. */
  #failuresSince(time: number): ReadonlyMap<string, RaftError> {
    const failures = [...this.#failures].filter(([, { avoidedUntil }]) => avoidedUntil > time);
    return new Map(failures.map(([address, { error }]) => [address, error]));
  }

  /** Returns the first address that has not just failed. If all have, returns the address that may be retried soonest. */
  #bestOf(addresses: readonly string[]): string {
    const now = this.#clock.now();
    const waits = addresses.map((address) =>
      Math.max(0, (this.#failures.get(address)?.avoidedUntil ?? 0) - now),
    );
    return addresses[waits.indexOf(Math.min(...waits))] ?? this.#current;
  }
}
