/**
 * All excuses of the simulator. A check that fails, or cannot be made, reports a violation unless one of these allows it. An excuse needs
 * something that has happened in the run: a setting of the seed is never enough. The verdict counts each use.
 */

import { limitsReached } from "../../../src/raft/util/bounds.ts";
import { MAX_LEASE_DRIFT_PPM } from "../schedule/leases.ts";
import { MILLION } from "../util/random.ts";

/** Returns whether one of these has happened: the name of a limit that was reached, or an event of `Excuses.record`. */
export type Happened = (...events: readonly string[]) => boolean;

/** The events of which each excuse needs one. If there are none, the check has found the described state itself. */
export const EXCUSES = {
  /** The liveness phase is left out, because the disks that are left cannot elect a leader or bootstrap a cluster. */
  lostMajority: [],
  /** A member restarts with a healed state, in place of an operator's rescue, because several members have damaged or lost states and no voter has a whole copy. */
  damagedCopies: [],
  /** A client has used a cluster that is gone, so the model of the present one says nothing about its beliefs. */
  newCluster: ["new cluster"],
  /** A write ends with `RAFT_SESSION_EXPIRED`, because its answer was lost and the members no longer know it. */
  lostSession: ["new cluster", "maxSessions", "sessionTimeoutMs", "keptResultBytes"],
  /** A lease ends before its holder expects it. */
  wrongClock: ["wrong clock"],
  /** A workflow ends as a dead letter, because it needs more room than a journal has. */
  fullJournal: ["journalEntries", "journalBytes"],
  /** A schedule is late, because the queue has refused its job. */
  fullQueue: [],
  /** A candidate misses a message of the leader. */
  fullInbox: ["maxMessages", "maxMessageBytes"],
  /** A subscriber is not woken when the leader forgets its cursor. */
  forgottenBroadcast: ["broadcasts"],
  /** A watch gives up, because the changes were forgotten between two pages of its keys. `AwkwardCalls` makes these pages short. */
  forgottenChanges: ["historyBytes"],
  /** A request ends with an internal error, because its member stops. */
  failedDisk: ["failed disk"],
  /** A tour has not seen its events in time. */
  lateTour: ["fault"],
  /** A leader hands over in a drill, because a crash has activated another release. */
  otherRelease: [],
  /** The checks of a cluster at rest are left out, because a call has not ended. */
  openCall: [],
} as const;
export type Excuse = keyof typeof EXCUSES;

export class Excuses {
  /** Number of times that each excuse was used. */
  readonly used: Partial<Record<Excuse, number>> = {};
  readonly #events = new Map<string, number>();
  readonly #gains: ((atUs: number) => number)[] = [];
  readonly hasHappened: Happened = this.watch();

  /** Returns whether the run has given the reason for an excuse, and counts its use. Ask only when a check needs it. */
  allow(excuse: Excuse, hasHappened: Happened = this.hasHappened): boolean {
    const events: readonly string[] = EXCUSES[excuse];
    if (events.length > 0 && !hasHappened(...events)) return false;
    this.used[excuse] = (this.used[excuse] ?? 0) + 1;
    return true;
  }

  /** Records that something has happened. */
  record(...events: readonly string[]): void {
    for (const event of events) this.#events.set(event, (this.#events.get(event) ?? 0) + 1);
  }

  /** Returns a function that knows what happens from now on. Runs that overlap in one thread see each other's limits. */
  watch(): Happened {
    const before = new Map([...limitsReached, ...this.#events]);
    const countOf = (event: string) => this.#events.get(event) ?? limitsReached.get(event);
    return (...events) => events.some((event) => countOf(event) !== before.get(event));
  }

  /** Records that the clock of a member has jumped, or runs at another speed for a while. */
  onClock(fromUs: number, { byMs = 0, ppm = 0, forMs = Infinity }): void {
    if (byMs === 0 && Math.abs(ppm) <= MAX_LEASE_DRIFT_PPM) return;
    this.record("wrong clock");
    const rate = Math.max(0, ppm - MAX_LEASE_DRIFT_PPM) / MILLION;
    this.#gains.push((atUs) =>
      atUs > fromUs ? byMs + rate * Math.min(forMs, (atUs - fromUs) / 1000) : 0,
    );
  }

  /** Returns the milliseconds that wrong clocks have gained until a true time, beyond the speed that leases allow. */
  gainMs(atUs: number): number {
    return this.#gains.reduce((sum, gainAt) => sum + gainAt(atUs), 0);
  }
}
