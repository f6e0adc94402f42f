/**
 * A trivial state machine. Its state is a checksum of all commands in their order, so every lost, repeated or changed command shows.
 * It also keeps the last large commands, so that some snapshots have several chunks.
 */

import type { Tables, ValueCodec } from "../../../src/raft/interfaces/tables.ts";
import { digestOf } from "../util/rolling-hash.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";

/** Minimum size of a command that the state keeps. */
const LARGE_BYTES = 1000;
/** Maximum number of large commands in the state. */
const LARGE_COMMANDS = 8;

const CHECKSUM = "checksum";

/** The contents of the state machine's table. */
export type Records = ReadonlyMap<string, Uint8Array>;

const bytesCodec: ValueCodec<Uint8Array> = {
  encode: (bytes) => bytes,
  decode: (bytes) => Uint8Array.from(bytes),
};

export interface ChecksumMachine extends ExtendedMachine<number, undefined, number> {
  /** Returns the whole state. */
  contents(): Promise<Records>;
}

/** Returns a state machine whose results and answers are the current checksum. */
export function checksumMachine(tables: Tables): ChecksumMachine {
  const table = tables.table("state", bytesCodec);
  return {
    apply: (commands) => commands.map(({ payload }) => applyTo(table, payload)),
    query: () => checksumIn(table),
    snapshot: () => tables.snapshot(),
    restore: (chunks) => tables.restore(chunks),
    durable: tables.durable,
    records: () => tables.records(),
    async contents() {
      const records = new Map<string, Uint8Array>();
      for await (const [key, value] of table.range()) records.set(key, value);
      return records;
    },
  };
}

/** Applies a command and returns the new checksum. */
export function applyTo(
  records: Pick<Records, "get"> & { set(key: string, value: Uint8Array): unknown },
  payload: Uint8Array,
): number {
  const checksum = (Math.imul(checksumIn(records), 0x01000193) + digestOf(payload)) >>> 0;
  records.set(CHECKSUM, withNumber(checksum));
  if (payload.length >= LARGE_BYTES)
    records.set(`large ${numberIn(payload) % LARGE_COMMANDS}`, Uint8Array.from(payload));
  return checksum;
}

export function checksumIn(records: Pick<Records, "get">): number {
  const bytes = records.get(CHECKSUM);
  return bytes === undefined ? 0 : numberIn(bytes);
}

/** Returns at least four bytes, which begin with a number of 32 bits. */
export function withNumber(number: number, length: number = 4): Uint8Array {
  const bytes = new Uint8Array(Math.max(4, length));
  for (let at = 0; at < 4; at += 1) bytes[at] = number >>> (8 * at);
  return bytes;
}

export function numberIn([a = 0, b = 0, c = 0, d = 0]: Uint8Array): number {
  return (a | (b << 8) | (c << 16) | (d << 24)) >>> 0;
}
