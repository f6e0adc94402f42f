/** A minimal state machine: a `Map` whose commands set a key to a value. */

import type { AppliedCommand, StateMachine } from "../../src/raft/index.ts";
import { pack, unpack } from "../bare/frames.ts";

export function encodePut(key: string, value: string): Uint8Array {
  return pack([key, value]);
}

export class MapMachine implements StateMachine<undefined, string, string | undefined> {
  #map = new Map<string, string>();

  apply(commands: readonly AppliedCommand[]): readonly undefined[] {
    return commands.map(({ payload }) => {
      const [key, value] = unpack(payload) as [string, string];
      this.#map.set(key, value);
      return undefined;
    });
  }

  query(key: string): string | undefined {
    return this.#map.get(key);
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield pack([...this.#map]);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const parts: Uint8Array[] = [];
    for await (const chunk of chunks) parts.push(chunk);
    this.#map = new Map(unpack(Buffer.concat(parts)) as [string, string][]);
  }
}
