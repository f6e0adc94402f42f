/**
 * Lets the commands of all clients take turns. A command in the log cannot be taken back, and it delays all reads, pings and renewals of
 * leases. So the log only gets a few megabytes at a time, and as many commands as it applies in a fraction of a second. The others wait
 * here, where no work is wasted if they are refused or their callers give up.
 *
 * The commands of one connection keep their order, except for urgent ones.
 */

import type { RaftError } from "../errors.ts";
import { URGENT } from "../protocol/requests.ts";
import type { Clock } from "../interfaces/clock.ts";
import { atLimit, type Bounds } from "../util/bounds.ts";
import { isSpared, Shares, SHED, Shedder, type QueueTimeout } from "../util/load-shedding.ts";

/** A command counts as large from this part of `Bounds.runningBytes` on: 1 KiB by default. */
const LARGE_PART = 1 / 4096;

/** A turn ends after this part of `Bounds.runningBytes`. With one command per turn, the largest commands would starve the others. */
const TURN_PART = 1 / 16;

/** Time in milliseconds that a command should take through the log, unless the disks or the network are slower. */
const TARGET_MS = 200;

/** The minimum of the window, as a part of its first size. */
const MIN_PART = 1 / 64;

/** A command counts once in the window for this many writes, because writes that share a command are cheap. */
const WRITES_PER_WEIGHT = 8;

/** For each large command, the senders of small ones may start about this many commands in total. It is limited because a small one can be slow, too. */
const SMALL_PER_LARGE = 8;

/** The connection to which a queue belongs. */
interface Owner {
  readonly run: (command: Uint8Array, id: number, timeout: QueueTimeout) => void;
  readonly fail: (id: number, error: RaftError) => void;
}

/** The commands of all connections of a member. */
export class CommandLoad {
  runningBytes = 0;
  readonly waitingBytes: Shares = new Shares();
  /** Total weight of the commands on their way through the log. */
  logged = 0;
  isTurnDue = false;
  readonly shedder: Shedder = new Shedder();
  /** The queues with waiting commands, in the order of their turns. */
  readonly queues: Set<CommandQueue> = new Set();
  /** The limit of `logged`. Like the window of TCP, it grows while commands are quick, and shrinks at most once per round trip. */
  #window: number;
  readonly #minWindow: number;
  /** Time that a command takes if few others are in the log. */
  #baseMs = 0;
  #shrunkAt = -Infinity;

  constructor({ loggedCommands }: Bounds) {
    this.#window = loggedCommands;
    this.#minWindow = Math.ceil(MIN_PART * loggedCommands);
  }

  get isLogFull(): boolean {
    return atLimit("loggedCommands", this.logged >= this.#window);
  }

  /** The weight that a queue may add to the log in its turn. One round of all queues fills a quarter of the window. */
  get turnWeight(): number {
    return this.#window / 4 / this.queues.size;
  }

  /** Adapts the window to the time that a command has taken through the log. */
  onApplied(loggedAt: number, now: number, weight: number): void {
    // A command that was logged before the window last shrank says nothing about the new window.
    if (loggedAt < this.#shrunkAt) return;
    const tookMs = now - loggedAt;
    // With so few commands, any delay comes from the disks or the network. It sets the base time, and leaves the window as it is.
    const isLight = this.queues.size === 0 && this.logged <= this.#minWindow;
    if (isLight || tookMs < this.#baseMs || this.#window === this.#minWindow) this.#baseMs = tookMs;
    if (isLight) return;
    // Even without an overload, a command can wait for two earlier writes of the log.
    const share = Math.max(TARGET_MS, 4 * this.#baseMs) / tookMs;
    if (share < 1) {
      this.#window = Math.max(this.#minWindow, share * Math.min(this.#window, this.logged));
      this.#shrunkAt = now;
    } else if (this.queues.size > 0 && this.logged > this.#window / 4) this.#window += weight;
  }
}

/** The commands of one connection. */
export class CommandQueue {
  readonly #load: CommandLoad;
  readonly #clock: Clock;
  readonly #bounds: Bounds;
  readonly #owner: Owner;
  /** The waiting commands, the sizes of the large ones that run, and those in the log, by request id. */
  readonly #waiting = new Map<number, { command: Uint8Array; timeout: QueueTimeout }>();
  readonly #running = new Map<number, number>();
  readonly #logged = new Map<number, { at: number; weight: number }>();
  /** The used part of this queue's turn. The queue keeps its place until this reaches 1. */
  #used = 0;

  constructor(load: CommandLoad, clock: Clock, bounds: Bounds, owner: Owner) {
    this.#load = load;
    this.#clock = clock;
    this.#bounds = bounds;
    this.#owner = owner;
  }

  /** Runs a command now or in its turn. Returns false if there is no room for it. */
  add(command: Uint8Array, id: number, timeout: QueueTimeout): boolean {
    const load = this.#load;
    const isCrowded = load.runningBytes >= this.#bounds.runningBytes || load.queues.size > 0;
    const isBehind =
      timeout.queueTimeoutMs !== URGENT && (this.#waiting.size > 0 || load.isLogFull);
    if (!isBehind && !(isCrowded && this.#isLarge(command))) {
      this.#start(command, id, timeout);
      return true;
    }
    const [bytes, limit] = [load.waitingBytes, this.#bounds.waitingCommandBytes];
    const isFull = 4 * bytes.of(this) >= limit || bytes.isFullFor(this, limit);
    if (atLimit("waitingCommandBytes", isFull)) return false;
    this.#waiting.set(id, { command, timeout });
    bytes.add(this, command.length);
    load.queues.add(this);
    return true;
  }

  /** Removes a command if it still waits. Returns whether it did. */
  withdraw(id: number): boolean {
    const command = this.#waiting.get(id)?.command;
    if (command === undefined) return false;
    this.#waiting.delete(id);
    this.#load.waitingBytes.add(this, -command.length);
    if (this.#waiting.size === 0) this.#endTurn();
    return true;
  }

  withdrawAll(): void {
    for (const id of this.#waiting.keys()) this.withdraw(id);
  }

  /** Must be called when a command goes directly to the log. A `Rewriter` has a queue of its own. */
  onLogged(id: number, writes: number): void {
    const weight = 1 + Math.floor(writes / WRITES_PER_WEIGHT);
    this.#logged.set(id, { at: this.#clock.now(), weight });
    this.#load.logged += weight;
  }

  /** Must be called when a command that has run has its result or has failed. */
  onEnd(id: number, isApplied: boolean): void {
    const load = this.#load;
    const logged = this.#logged.get(id);
    if (logged !== undefined) {
      if (isApplied) load.onApplied(logged.at, this.#clock.now(), logged.weight);
      load.logged -= logged.weight;
      this.#logged.delete(id);
    }
    load.runningBytes -= this.#running.get(id) ?? 0;
    this.#running.delete(id);
    if (load.queues.size === 0 || load.isTurnDue) return;
    load.isTurnDue = true;
    // The next commands start later. A command can fail while it starts, and would then call `#startNext` recursively.
    this.#clock.soon(() => {
      load.isTurnDue = false;
      if (isApplied) this.#shed();
      this.#startNext();
    });
  }

  #shed(): void {
    this.#load.shedder.search(this.#clock.now(), (isLate) => {
      for (const queue of this.#load.queues)
        for (const [id, { timeout }] of queue.#waiting)
          if (isLate(timeout) && queue.withdraw(id)) queue.#owner.fail(id, SHED);
    });
  }

  #startNext(): void {
    const load = this.#load;
    const costOf = this.#costs();
    // The loop comes back to a queue that it has added again.
    for (const queue of load.queues) {
      if (load.isLogFull) return;
      const isFull = atLimit("runningBytes", load.runningBytes >= this.#bounds.runningBytes);
      let room = isFull ? 0 : TURN_PART * this.#bounds.runningBytes;
      const end = load.logged + load.turnWeight;
      for (const [id, { command, timeout }] of queue.#waiting) {
        const isUsedUp = queue.#used >= 1 && load.logged >= end;
        if (load.isLogFull || isUsedUp || (room <= 0 && this.#isLarge(command))) break;
        room -= command.length;
        queue.#used += costOf(command, timeout);
        queue.withdraw(id);
        queue.#start(command, id, timeout);
      }
      if (queue.#used >= 1 || (!isFull && room <= 0)) queue.#endTurn();
    }
  }

  /**
   * Returns a function that computes which part of a turn a waiting command uses. The size of a turn is the average size of the next command of
   * each queue. So a client with small commands can start several per turn, and keeps up with a flood of large ones, as in deficit round robin
   * (Shreedhar and Varghese, 1996). If a sender's commands were refused lately, each of them uses a whole turn.
   */
  #costs(): (command: Uint8Array, timeout: QueueTimeout) => number {
    const sizeOf = (command?: Uint8Array): number =>
      (command?.length ?? 0) + LARGE_PART * this.#bounds.runningBytes;
    const sizes = Array.from(this.#load.queues, (queue) =>
      sizeOf(queue.#waiting.values().next().value?.command),
    );
    const average = sizes.reduce((sum, size) => sum + size, 0) / sizes.length;
    const smallest = sizes.reduce((least, size) => Math.min(least, size), Infinity);
    const small = sizes.filter((size) => size < SMALL_PER_LARGE * smallest).length;
    const minimum = Math.min(1, small / (SMALL_PER_LARGE * (sizes.length - small)));
    return (command, timeout) =>
      timeout.queueTimeoutMs < URGENT && !isSpared(timeout)
        ? 1
        : Math.max(minimum, sizeOf(command) / average);
  }

  #endTurn(): void {
    this.#used = 0;
    this.#load.queues.delete(this);
    if (this.#waiting.size > 0) this.#load.queues.add(this);
  }

  #start(command: Uint8Array, id: number, timeout: QueueTimeout): void {
    if (this.#isLarge(command)) {
      this.#running.set(id, command.length);
      this.#load.runningBytes += command.length;
    }
    this.#owner.run(command, id, timeout);
  }

  #isLarge({ length }: Uint8Array): boolean {
    return length >= LARGE_PART * this.#bounds.runningBytes;
  }
}
