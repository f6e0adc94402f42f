/**
 * Estimates the number and the size of the records in a range of a table.
 *
 * Reading all records takes too long, and counters would make each write read the old value. LevelDB knows the space between two keys, but
 * that space includes old versions, and lacks the latest writes. So samples show how many records a byte of it stands for.
 * Records that take no space in the files yet are counted one by one, like those of a table in memory.
 */

import type { StateTable } from "../../raft/interfaces/tables.ts";
import type { SizeInfo } from "../protocol/queries.ts";

export type Size = Pick<SizeInfo, "rows" | "bytes" | "isEstimate">;

/** The records from `start` up to `end`, without `end`. */
export interface Measured<Value> extends Readonly<Record<"start" | "end", string>> {
  readonly table: StateTable<Value>;
  readonly sizeOf: (value: Value) => number;
  /** Lets the event loop handle other events. */
  readonly pause: () => Promise<void>;
}

/** Number of slices of a large range. Each has its own sample, because old and new records can differ. */
const SLICES = 12;

/** A sample has at least two chunks of this size. LevelDB only knows the positions of its blocks, which have 4 KiB. */
const CHUNK_BYTES = 32 * 1024;

/** After this many bytes outside of the files, it is faster to write the remaining ones to a file than to read them. */
const LONG_READ_BYTES = 8 * CHUNK_BYTES;

export async function measure<Value>(range: Measured<Value>): Promise<Size> {
  // A caller can measure thousands of ranges that are smaller than a chunk.
  await range.pause();
  // With rising keys, all of the latest writes are at the end.
  const { read, unread } = await sample(range, true);
  if (unread === undefined) return read;
  const { start, end } = unread;
  const all = [start, ...(range.table.files?.startsIn(start, end) ?? [])];
  const starts = all.filter((_, at) => at % Math.ceil(all.length / SLICES) === 0);
  const slices = await Promise.all(
    starts.map((each, at) => sample({ ...range, start: each, end: starts[at + 1] ?? end }, false)),
  );
  return sumOf([read, ...slices.flatMap((slice) => [slice.read, slice.unread])]);
}

export function sumOf(sizes: readonly (Size | undefined)[]): Size {
  const total = (name: "rows" | "bytes"): number =>
    Math.round(sizes.reduce((sum, size) => sum + (size?.[name] ?? 0), 0));
  const isEstimate = sizes.some((size) => size?.isEstimate);
  return { rows: total("rows"), bytes: total("bytes"), isEstimate };
}

/** Reads records from one side of a range until it can estimate the others. */
async function sample<Value>(
  { table, sizeOf, pause, start, end }: Measured<Value>,
  reverse: boolean,
) {
  const spaceOf = async (from: string, to: string): Promise<number> =>
    (await (reverse ? table.files?.bytesIn(to, from) : table.files?.bytesIn(from, to))) ?? 0;
  const inFiles: Size[] = [];
  let [read, space] = [sumOf([]), 0];
  let chunk: { first: string; rows: number; bytes: number; isEstimate: false } | undefined;
  for await (const [key, value] of table.range({ start, end, reverse })) {
    if (chunk !== undefined && chunk.bytes >= CHUNK_BYTES) {
      const [taken, left] = await Promise.all([
        spaceOf(chunk.first, key),
        spaceOf(key, reverse ? start : end),
        pause(),
      ]);
      if (taken > 0) inFiles.push(chunk);
      else if (read.bytes > LONG_READ_BYTES) table.files?.catchUp();
      [read, space, chunk] = [sumOf([read, chunk]), space + taken, undefined];
      if (inFiles.length >= 2 && left > 2 * space) {
        const [{ rows, bytes }, factor] = [sumOf(inFiles), left / space];
        const keys = reverse ? { start, end: `${key}\0` } : { start: key, end };
        return {
          read,
          unread: { ...keys, rows: factor * rows, bytes: factor * bytes, isEstimate: true },
        };
      }
    }
    chunk ??= { first: key, rows: 0, bytes: 0, isEstimate: false };
    chunk.rows += 1;
    chunk.bytes += key.length + sizeOf(value);
  }
  return { read: sumOf([read, chunk]), unread: undefined };
}
