/** A state machine that records every command with its log index, so that tests can compare the members of a cluster. */

import type { Clock } from "../../src/raft/interfaces/clock.ts";
import type { AppliedCommand, StateMachine } from "../../src/raft/interfaces/state-machine.ts";

export interface JournalOptions {
  /** With a clock and `applyMs`, `apply` is asynchronous and takes that long. */
  readonly clock?: Clock;
  readonly applyMs?: number;
  /** Number of additional bytes in each snapshot, so that it has several chunks. */
  readonly ballastBytes?: number;
}

export class Journal implements StateMachine<number, undefined, readonly string[]> {
  readonly commands: string[] = [];
  /** Number of calls of `restore`. */
  restored = 0;
  /** Number of calls of `snapshot`. */
  captured = 0;
  /** Whether an asynchronous `apply` is in progress. */
  isApplying = false;
  readonly #options: JournalOptions;

  constructor(options: JournalOptions = {}) {
    this.#options = options;
  }

  apply(commands: readonly AppliedCommand[]): readonly number[] | Promise<readonly number[]> {
    const { clock, applyMs = 0 } = this.#options;
    if (clock === undefined || applyMs === 0) return this.#take(commands);
    this.isApplying = true;
    return new Promise((resolve) => {
      clock.setTimer(applyMs, () => {
        this.isApplying = false;
        resolve(this.#take(commands));
      });
    });
  }

  query(): readonly string[] {
    if (this.isApplying) throw new Error("query was called during an apply");
    return [...this.commands];
  }

  snapshot(): AsyncGenerator<Uint8Array> {
    this.captured += 1;
    return Journal.#stream([...this.commands], this.#options.ballastBytes ?? 0);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const parts: Uint8Array[] = [];
    for await (const chunk of chunks) parts.push(chunk);
    const text = Buffer.concat(parts).toString();
    const end = text.indexOf("\0");
    if (end === -1) throw new Error("the snapshot is truncated");
    if (text.length !== end + 1 + (this.#options.ballastBytes ?? 0)) {
      throw new Error("the snapshot has a wrong length");
    }
    const commands = end === 0 ? [] : text.slice(0, end).split("\n");
    this.commands.splice(0, this.commands.length, ...commands);
    this.restored += 1;
  }

  #take(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload, index }) => {
      const command = Buffer.from(payload).toString();
      return this.commands.push(`${index}:${command}`);
    });
  }

  static async *#stream(commands: string[], ballast: number): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`${commands.join("\n")}\0`);
    if (ballast > 0) yield Buffer.alloc(ballast, ".");
  }
}
