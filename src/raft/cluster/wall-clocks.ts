/**
 * Compares the wall clocks of the members, so that one wrong clock decides nothing (citusdata/pg_cron#105). Each member asks the others
 * for their time once a second. It uses its own clock if a majority of the voters agrees with it, and otherwise the time of that majority.
 *
 * A member notices a jump of its own wall clock at once, because its monotonic clock does not jump. It then compares the clocks again.
 */

import { nameOf } from "../../core/bootstrap.ts";
import { membersOf } from "../../core/membership.ts";
import { hasQuorum, quorumValue } from "../../core/quorum.ts";
import { configurationOf, type Leadership, type RaftState } from "../../core/state.ts";
import type { NodeId } from "../../core/types.ts";
import type { ClockQuestion, ClockReport } from "../interfaces/transport.ts";
import { clockChannel } from "../util/diagnostics-channels.ts";
import type { Handlers, Host, Part, PartSettings } from "./part.ts";

/** Clocks agree if they differ by at most this number of milliseconds. */
const TOLERANCE_MS = 1000;
/**
 * A jump of the local wall clock by more than this many milliseconds starts a comparison at once. Smaller jumps wait for the next round.
 */
const JUMP_MS = TOLERANCE_MS / 4;

const ASK_EVERY_MS = 1000;
const READING_LIFE_MS = 5 * ASK_EVERY_MS;

/** Lower and upper bound of how far a member's clock is ahead of the local clock, in milliseconds. They differ by the round-trip time. */
interface Reading {
  readonly min: number;
  readonly max: number;
  readonly receivedAt: number;
}

const OWN: Reading = { min: 0, max: 0, receivedAt: Infinity };

export class WallClocks implements Part {
  readonly moment = "before calls";
  readonly messages: Handlers<ClockQuestion | ClockReport> = {
    ClockQuestion: (question) => this.#onQuestion(question),
    ClockReport: (report) => this.#onReport(report),
  };
  readonly #node: Host;
  readonly #settings: PartSettings;
  readonly #state: Readonly<RaftState>;
  readonly #isUsed: boolean;
  readonly #readings = new Map<NodeId, Reading>();
  /** The local wall clock minus the monotonic clock. `undefined` until the clocks are first read. */
  #offset: number | undefined;
  /** The agreed time minus the local wall clock. `undefined` if the clocks do not agree. */
  #correction: number | undefined;
  /** Whether a comparison still waits for answers from a majority. `#correction` is out of date during that time. */
  #isComparing = true;
  #askedAt = -Infinity;
  /** The members whose clocks were logged as wrong. */
  readonly #wrong = new Set<NodeId>();
  #hasLoggedDiscord = false;

  constructor(settings: PartSettings, node: Host) {
    this.#settings = settings;
    this.#node = node;
    this.#state = node.state;
    this.#isUsed = settings.hooks.stamper !== undefined;
    this.#readings.set(settings.raft.id, OWN);
  }

  /** Whether this member is a leader that cannot propose yet, because it waits one round trip for the clock readings of a majority. */
  get isAwaited(): boolean {
    return this.#isUsed && this.#isComparing && this.#state.leadership !== undefined;
  }

  /** Returns the agreed time in milliseconds since 1970, or `undefined` if there is none at the moment. */
  agreedTime(): number | undefined {
    const wallTime = this.#look();
    if (this.#isComparing || this.#correction === undefined) return undefined;
    return Math.floor(wallTime + this.#correction);
  }

  /** Like `agreedTime`, but returns the latest plausible time during a comparison. Use the result only to decide whether to wait. */
  readonly timeForReads = (): number | undefined => {
    const agreed = this.agreedTime();
    if (!this.#isComparing) return agreed;
    return Math.floor(this.#settings.clock.wallTime() + Math.max(0, this.#correction ?? 0));
  };

  /** Lets the state machine add the wall time to commands. */
  stamped(commands: readonly Uint8Array[]): readonly Uint8Array[] {
    const { leadership, currentTerm } = this.#state;
    if (commands.length === 0 || leadership === undefined) return commands;
    const { hooks, limits } = this.#settings;
    const stamp = hooks.stamper?.(currentTerm, this.#originOf(leadership));
    if (stamp === undefined) return commands;
    return commands.map((command) => {
      const stamped = stamp(command);
      return stamped.length > limits.maxCommandBytes ? command : stamped;
    });
  }

  /** Returns the agreed wall time minus the cluster time, in milliseconds. `undefined` if the clocks do not agree. */
  #originOf({ startedAt, clusterTimeAtStart }: Leadership): number | undefined {
    if (this.#offset === undefined || this.#correction === undefined) return undefined;
    return Math.round(this.#offset + this.#correction + startedAt - clusterTimeAtStart);
  }

  /**
   * Returns by how many milliseconds a member's clock is ahead of the agreed time, or `undefined` if it is close or unknown. Without
   * an agreed time, compares with the local clock.
   */
  offsetOf(id: NodeId): number | undefined {
    const reading = this.#isComparing ? undefined : this.#readings.get(id);
    const correction = this.#correction ?? 0;
    if (reading === undefined || isNear(reading, correction)) return undefined;
    return Math.round(middleOf(reading) - correction);
  }

  /** Asks the other members for their time when that is due. */
  onTurn(): void {
    if (!this.#isUsed) return;
    this.#look();
    const { now, leader } = this.#state;
    const { raft, transport } = this.#settings;
    const intervalMs = this.#isComparing ? raft.heartbeatIntervalMs : ASK_EVERY_MS;
    if (leader === undefined || now < this.#askedAt + intervalMs) return;
    this.#askedAt = now;
    this.#decide();
    this.#report();
    for (const { id: to } of membersOf(configurationOf(this.#state))) {
      if (to === raft.id) continue;
      transport.send({ type: "ClockQuestion", from: raft.id, to, askedAt: Math.floor(now) });
    }
  }

  #onQuestion({ from: to, to: from, askedAt }: ClockQuestion): void {
    const { clock, transport } = this.#settings;
    const wallTime = Math.max(0, Math.floor(clock.wallTime()));
    transport.send({ type: "ClockReport", from, to, askedAt, wallTime });
  }

  #onReport({ from, askedAt, wallTime }: ClockReport): void {
    if (this.isAwaited) this.#node.wantTurn();
    const min = wallTime - this.#look();
    const receivedAt = this.#settings.clock.now();
    const isMember = membersOf(configurationOf(this.#state)).some(({ id }) => id === from);
    // The report may answer a question from before a restart.
    if (!isMember || askedAt > receivedAt) return;
    const reading = { min, max: min + receivedAt - askedAt, receivedAt };
    const former = this.#readings.get(from);
    // A slow answer is imprecise. If it matches the last reading, it only renews that reading.
    const isSlow = receivedAt - askedAt > TOLERANCE_MS;
    const isConfirmed = isSlow && former !== undefined && isNear(reading, middleOf(former));
    this.#readings.set(from, isConfirmed ? { ...former, receivedAt } : reading);
    this.#decide();
  }

  /** Returns the time of the local wall clock. Starts a comparison if the clock has jumped. */
  #look(): number {
    const { clock, raft } = this.#settings;
    const before = clock.now();
    const wallTime = clock.wallTime();
    // The wall clock is rounded down, and the process can pause between two calls. Neither may change the offset.
    const former = this.#offset ?? -Infinity;
    this.#offset = Math.min(Math.max(former, wallTime - clock.now()), wallTime + 1 - before);
    const jumpMs = this.#offset - former;
    if (Math.abs(jumpMs) <= JUMP_MS) return wallTime;
    // The other clocks may have jumped, too: all of them do if the hosts were suspended.
    this.#readings.clear();
    this.#readings.set(raft.id, OWN);
    if (this.#correction !== undefined) this.#correction -= jumpMs;
    this.#isComparing = true;
    this.#askedAt = -Infinity;
    return wallTime;
  }

  #decide(): void {
    const configuration = configurationOf(this.#state);
    const readings = this.#readings;
    const oldest = this.#settings.clock.now() - READING_LIFE_MS;
    for (const [id, { receivedAt }] of readings) if (receivedAt < oldest) readings.delete(id);
    this.#isComparing = !hasQuorum(configuration, (id) => readings.has(id));
    if (!this.#isComparing) this.#correction = this.#agreedCorrection();
  }

  #agreedCorrection(): number | undefined {
    const configuration = configurationOf(this.#state);
    const readings = this.#readings;
    if (hasQuorum(configuration, (id) => isNear(readings.get(id), 0))) return 0;
    const reached = (sign: number): number =>
      quorumValue(configuration, (id) => {
        const reading = readings.get(id);
        return reading === undefined ? -Infinity : sign * middleOf(reading);
      });
    // A majority is not before the first bound, and a majority is not after the second. If all voters answer, this is the median.
    const [earliest, latest] = [reached(1), -reached(-1)];
    if (latest - earliest <= TOLERANCE_MS) return (earliest + latest) / 2;
    // For example, one of three members is down, and the other two disagree. The clock that has kept the agreed time is the right one.
    const former = this.#correction;
    const steady = [...readings.values()].find((each) => isNear(each, former ?? NaN));
    return steady && middleOf(steady);
  }

  /** Logs wrong clocks. Each member logs its own clock offset, and the leader logs the offsets of all members. */
  #report(): void {
    if (this.#isComparing) return;
    const { logger, raft, name: member } = this.#settings;
    const isLeader = this.#state.leadership !== undefined;
    const isAgreed = this.#correction !== undefined;
    if (clockChannel.hasSubscribers)
      clockChannel.publish({ member, isAgreed, offsetMs: this.offsetOf(raft.id) ?? 0 });
    if (isLeader && isAgreed === this.#hasLoggedDiscord) {
      this.#hasLoggedDiscord = !isAgreed;
      if (isAgreed) logger.info("a majority of the members agrees on the time again");
      else logger.error(DISCORD);
    }
    if (!isAgreed) return;
    for (const id of isLeader ? this.#readings.keys() : [raft.id]) {
      const offsetMs = this.offsetOf(id);
      if (offsetMs === undefined) {
        if (this.#wrong.delete(id)) logger.info(`the clock of ${nameOf(id)} is right again`);
      } else if (!this.#wrong.has(id)) {
        this.#wrong.add(id);
        const offset = `${(Math.abs(offsetMs) / 1000).toFixed(1)} s ${offsetMs > 0 ? "ahead" : "behind"}`;
        logger.warn(`the clock of ${nameOf(id)} is ${offset}, so it is ignored: synchronize it`);
      }
    }
  }
}

const DISCORD =
  "no majority of the members agrees on the time, so all that depends on the date waits: synchronize the clocks";

function middleOf({ min, max }: Reading): number {
  return (min + max) / 2;
}

function isNear(reading: Reading | undefined, ms: number): boolean {
  return (
    reading !== undefined && ms >= reading.min - TOLERANCE_MS && ms <= reading.max + TOLERANCE_MS
  );
}
