/**
 * Lets the large commands of all clients take turns. Only a few megabytes are on their way through the log at a time, so that reads, pings
 * and small commands stay quick. The others wait here, where no work is wasted if their callers give up.
 *
 * The commands of one connection keep their order.
 */

import type { Clock } from "../interfaces/clock.ts";
import type { Bounds } from "../util/bounds.ts";
import { atLimit } from "../util/bounds.ts";

/** A command counts as large from this part of `Bounds.runningBytes` on: 1 KiB by default. */
const LARGE_PART = 1 / 4096;

/** A turn ends after this part of `Bounds.runningBytes`. With one command per turn, the largest commands would starve the others. */
const TURN_PART = 1 / 16;

/** The commands of all connections of a member. */
export interface CommandLoad {
  runningBytes: number;
  waitingBytes: number;
  /** The queues with waiting commands, in the order of their turns. */
  readonly queues: Set<CommandQueue>;
}

/** The commands of one connection. */
export class CommandQueue {
  readonly #load: CommandLoad;
  readonly #clock: Clock;
  readonly #bounds: Bounds;
  readonly #run: (command: Uint8Array, id: number) => void;
  /** The waiting commands, and the sizes of the large ones that run, by request id. */
  readonly #waiting = new Map<number, Uint8Array>();
  readonly #running = new Map<number, number>();
  #waitingBytes = 0;

  constructor(
    load: CommandLoad,
    clock: Clock,
    bounds: Bounds,
    run: (command: Uint8Array, id: number) => void,
  ) {
    this.#load = load;
    this.#clock = clock;
    this.#bounds = bounds;
    this.#run = run;
  }

  /** Runs a command now or in its turn. Returns false if there is no room for it. */
  add(command: Uint8Array, id: number): boolean {
    const load = this.#load;
    const isCrowded = load.runningBytes >= this.#bounds.runningBytes || load.queues.size > 0;
    if (this.#waiting.size === 0 && !(isCrowded && this.#isLarge(command))) {
      this.#start(command, id);
      return true;
    }
    const bytes = Math.max(4 * this.#waitingBytes, load.waitingBytes);
    if (atLimit("waitingCommandBytes", bytes >= this.#bounds.waitingCommandBytes)) return false;
    this.#waiting.set(id, command);
    this.#count(command.length);
    load.queues.add(this);
    return true;
  }

  /** Removes a command if it still waits. Returns whether it did. */
  withdraw(id: number): boolean {
    const command = this.#waiting.get(id);
    if (command === undefined) return false;
    this.#waiting.delete(id);
    this.#count(-command.length);
    if (this.#waiting.size === 0) this.#load.queues.delete(this);
    return true;
  }

  withdrawAll(): void {
    for (const id of this.#waiting.keys()) this.withdraw(id);
  }

  /** Must be called when a command that has run has its result or has failed. */
  onEnd(id: number): void {
    const bytes = this.#running.get(id);
    if (bytes === undefined) return;
    this.#running.delete(id);
    this.#load.runningBytes -= bytes;
    // Not at once, because a command can fail while it starts.
    if (this.#load.queues.size > 0) this.#clock.soon(() => this.#startNext());
  }

  #startNext(): void {
    const { queues } = this.#load;
    // The loop comes back to a queue that it has added again.
    for (const queue of queues) {
      if (atLimit("runningBytes", this.#load.runningBytes >= this.#bounds.runningBytes)) return;
      let room = TURN_PART * this.#bounds.runningBytes;
      for (const [id, command] of queue.#waiting) {
        if (room <= 0 && this.#isLarge(command)) break;
        room -= command.length;
        queue.withdraw(id);
        queue.#start(command, id);
      }
      if (queues.delete(queue)) queues.add(queue);
    }
  }

  #start(command: Uint8Array, id: number): void {
    if (this.#isLarge(command)) {
      this.#running.set(id, command.length);
      this.#load.runningBytes += command.length;
    }
    this.#run(command, id);
  }

  #isLarge({ length }: Uint8Array): boolean {
    return length >= LARGE_PART * this.#bounds.runningBytes;
  }

  #count(bytes: number): void {
    this.#waitingBytes += bytes;
    this.#load.waitingBytes += bytes;
  }
}
