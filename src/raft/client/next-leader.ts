/**
 * Finds the next leader after a member has fallen silent. A host without power closes no connections, and the members replace such a
 * leader long before `attemptTimeoutMs` ends. So the client asks another member to name the leader of a higher term as soon as there is
 * one.
 *
 * The member may only be slow. So the client keeps its connection until another member leads. It compares ids and terms, because a relay
 * or a balancer has another address than the member behind it.
 */

import { unpackChecked } from "../codec/rules.ts";
import { rejection, type LeaderHint } from "../errors.ts";
import type { Timer } from "../interfaces/clock.ts";
import { encodeMemberRequest } from "../protocol/requests.ts";
import { nextLeaderRule, type Sender } from "../protocol/responses.ts";
import { onAbort, Scope } from "../util/scope.ts";
import { lateTimers, type ClientConnection } from "./connection.ts";
import type { KnownCluster } from "./known-cluster.ts";
import { MemberConnection } from "./member-connection.ts";
import type { ClientSettings, LeaderAfter } from "./options.ts";

/** Time for which a member may be silent before the client asks for a new leader, as a fraction of `attemptTimeoutMs`. */
const SILENCE_PART = 0.1;

/** Time in milliseconds after which false alarms are forgotten. Until then, each false alarm doubles the silence that is tolerated. */
const FORGET_AFTER_MS = 60_000;

/**
 * Time limit for each step of connecting to another member, as a fraction of `attemptTimeoutMs`. It is short because a load balancer may
 * pick the silent member again.
 */
const CONNECT_PART = 0.25;

/** Maximum number of attempts to ask other members while one member stays silent. */
const MAX_ATTEMPTS = 3;

/** A member, and the address at which the client has reached it. */
type Member = Sender & { readonly dialled: string };

type Watched = Pick<ClientConnection<unknown>, "silentSince" | "signal" | "close">;

/** Watches one connection. If its member is silent and another member leads, closes the connection with an error that names the leader. */
export class NextLeaderWatch {
  readonly #connection: Watched;
  readonly #settings: ClientSettings;
  readonly #cluster: KnownCluster;
  readonly #needsLeader: () => boolean;
  #member: Member | undefined;
  /** The random delay, up to `spreadMs`, that this client adds before it asks another member. */
  #turnMs: number | undefined;
  #timer: Timer | undefined;
  /** The running search, and the start of the silence that has caused it. */
  #search: { readonly scope: Scope; readonly since: number } | undefined;
  #needless = { count: 0, at: -Infinity };

  /** Creates the watch for `connection`. `needsLeader` returns false if the pending calls do not need the leader. */
  constructor(
    connection: Watched,
    settings: ClientSettings,
    cluster: KnownCluster,
    needsLeader: () => boolean,
  ) {
    this.#connection = connection;
    this.#settings = settings;
    this.#cluster = cluster;
    this.#needsLeader = needsLeader;
    onAbort(connection.signal, () => {
      this.#timer?.cancel();
      this.#search?.scope.end();
    });
  }

  /** Records which member is at the other end. */
  onSender(sender: Sender, dialled: string): void {
    this.#member = { ...sender, dialled };
  }

  /** Starts watching for silence, unless the watch is already running. Call it each time that requests are sent. */
  onSent(): void {
    if (this.#timer === undefined) this.#check();
  }

  #check(): void {
    const { attemptTimeoutMs, clock } = this.#settings;
    const { silentSince: since, signal } = this.#connection;
    const member = this.#member;
    const now = clock.now();
    this.#timer = undefined;
    if (this.#search !== undefined && this.#search.since !== since) {
      this.#search.scope.end();
      this.#search = undefined;
    }
    if (since === undefined || member === undefined || signal.aborted) return;

    if (now >= this.#needless.at + FORGET_AFTER_MS) this.#needless.count = 0;
    const stepMs = SILENCE_PART * attemptTimeoutMs;
    let dueAt = since + stepMs * 2 ** this.#needless.count;
    if (now >= dueAt) dueAt += this.#spreadMs(member);
    if (now >= dueAt && this.#search === undefined && this.#needsLeader()) {
      this.#search = { scope: new Scope(clock), since };
      void this.#leaveForNextLeader(member, this.#search.scope, since);
    }
    const delayMs = now < dueAt ? Math.min(stepMs, Math.ceil(dueAt - now)) : stepMs;
    this.#timer = lateTimers(clock).setTimer(delayMs, () => this.#check());
  }

  #spreadMs({ spreadMs }: Sender): number {
    const { leaderAfter, random } = this.#settings;
    return leaderAfter === undefined ? (this.#turnMs ??= random() * spreadMs) : 0;
  }

  /** Waits for a new leader, and then closes the connection if `member` is still silent. Never rejects. */
  async #leaveForNextLeader(member: Member, { signal }: Scope, since: number): Promise<void> {
    const { leaderAfter } = this.#settings;
    const leader = await (leaderAfter === undefined
      ? this.#askOthers(member, signal)
      : nextLeaderOf(member, signal, leaderAfter).catch(() => undefined));
    if (leader === undefined || this.#connection.silentSince !== since) return;
    const text = `${member.id} does not answer, and ${leader.id} leads now`;
    this.#connection.close(rejection("RAFT_NOT_LEADER", text, { leader }));
  }

  async #askOthers(member: Member, signal: AbortSignal): Promise<LeaderHint | undefined> {
    const { attemptTimeoutMs, clock, endpoints, random } = this.#settings;
    const { members, reachesMembers } = this.#cluster;
    if (members.length < 2) return undefined;
    const known = reachesMembers ? members : endpoints;
    const others = known.filter((each) => each !== member.address && each !== member.dialled);
    // A balancer or a relay also leads to other members.
    if (others.length === 0 && member.dialled !== member.address) others.push(member.dialled);
    // Count each search as a false alarm in advance. If the member is really dead, the connection ends, and the count with it.
    this.#needless = { count: this.#needless.count + 1, at: clock.now() };
    const first = Math.floor(random() * others.length);
    const settings = { ...this.#settings, timeoutMs: CONNECT_PART * attemptTimeoutMs };
    for (let attempt = 0; attempt < MAX_ATTEMPTS && !signal.aborted; attempt += 1) {
      const address = others[(first + attempt) % others.length];
      if (address === undefined) break;
      try {
        const other = await MemberConnection.open(address, settings, signal);
        const stopWatching = onAbort(signal, () => other.close());
        return await nextLeaderOf(member, signal, async (term) => {
          signal.throwIfAborted();
          const query = encodeMemberRequest({ type: "next-leader", term });
          const { value } = await other.request({ type: "members", query });
          const answer = unpackChecked(nextLeaderRule, "next leader", value);
          if (answer.clusterUid === this.#cluster.uid && answer.term > term) return answer;
          throw rejection("RAFT_WRONG_CLUSTER", `${address} belongs to another cluster`);
        }).finally(() => {
          stopWatching();
          other.close();
        });
      } catch {
        // That member is down or full. The next one may know more.
      }
    }
    return undefined;
  }
}

/** Resolves with the first leader other than `member`. Skips later terms in which `member` itself was elected. */
async function nextLeaderOf(
  member: Sender,
  signal: AbortSignal,
  leaderAfter: LeaderAfter,
): Promise<LeaderHint> {
  let found = await leaderAfter(member.term, signal);
  while (found.leader.id === member.id) found = await leaderAfter(found.term, signal);
  return found.leader;
}
