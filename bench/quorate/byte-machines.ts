/** State machines as classes, whose commands are bytes. Every member applies them, as with the libraries in Go. */

import { buffer } from "node:stream/consumers";
import type { AppliedCommand, StateMachine } from "../../src/raft/index.ts";

/** A command is one byte, which it adds. */
export class Counter implements StateMachine<number> {
  readonly name = "counter";
  #total = 0;

  apply(commands: readonly AppliedCommand[]): number[] {
    return commands.map(({ payload }) => (this.#total += payload[0] ?? 0));
  }

  query(): number {
    return this.#total;
  }

  // oxlint-disable-next-line typescript/require-await -- a snapshot is an async iterable
  async *snapshot(): AsyncIterable<Uint8Array> {
    yield Buffer.from(String(this.#total));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#total = Number(String(await buffer(chunks)));
  }
}

/** A command is a line with a key and a text. The state is the last line of each key. */
export class Texts implements StateMachine<number> {
  readonly name = "texts";
  readonly #lines = new Map<string, Buffer>();

  static command(key: string, text: string): Uint8Array {
    return Buffer.from(`${key} ${text}\n`);
  }

  apply(commands: readonly AppliedCommand[]): number[] {
    return commands.map(({ payload }) => this.#store(payload));
  }

  query(): number {
    return this.#lines.size;
  }

  // oxlint-disable-next-line typescript/require-await -- a snapshot is an async iterable
  async *snapshot(): AsyncIterable<Uint8Array> {
    const lines = [...this.#lines.values()];
    yield* lines;
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const all = await buffer(chunks);
    this.#lines.clear();
    for (let start = 0, end = 0; start < all.length; start = end) {
      end = all.indexOf("\n", start) + 1;
      this.#store(all.subarray(start, end));
    }
  }

  #store(bytes: Uint8Array): number {
    const line = Buffer.from(bytes);
    return this.#lines.set(line.toString("utf8", 0, line.indexOf(" ")), line).size;
  }
}
