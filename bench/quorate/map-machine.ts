/** A minimal state machine: a `Map` whose commands set a key to a value. */

import { decode, encode } from "../../src/codec/msgpack.ts";
import type { AppliedCommand, StateMachine } from "../../src/interfaces/state-machine.ts";

export function encodePut(key: string, value: string): Uint8Array {
  return encode([key, value]);
}

export class MapMachine implements StateMachine<undefined, string, string | undefined> {
  #map = new Map<string, string>();

  apply(commands: readonly AppliedCommand[]): readonly undefined[] {
    return commands.map(({ payload }) => {
      const [key, value] = decode(payload) as [string, string];
      this.#map.set(key, value);
      return undefined;
    });
  }

  query(key: string): string | undefined {
    return this.#map.get(key);
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield encode([...this.#map]);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const parts: Uint8Array[] = [];
    for await (const chunk of chunks) parts.push(chunk);
    this.#map = new Map(decode(Buffer.concat(parts)) as [string, string][]);
  }
}
