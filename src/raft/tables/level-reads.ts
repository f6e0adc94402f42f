/** Reads the records of an open LevelDB database. Both functions throw `RAFT_CORRUPT` or `RAFT_STORAGE_FAILED`. */

import { iteratorOf, levelFailure } from "./level-database.ts";
import type { Database } from "./level-database.ts";
import type { StoreKeys, TableRecord } from "./records.ts";

/** Maximum size of a page of records in bytes. A page with a single record can be larger. */
const PAGE_BYTES = 64 * 1024;
const PAGE_RECORDS = 256;

/** Maximum number of records of a range that enters LevelDB's cache. A long scan would push out the blocks that other reads need. */
const CACHED_RECORDS = 128;

/** See `TableStore.get`. */
export function recordIn(given: Database | undefined, key: string): Uint8Array | undefined {
  const database = opened(given);
  try {
    if (Buffer.byteLength(key) === key.length) return database.getSync(key);
    // classic-level 3.0.0 cuts off a text if its buffer for keys ends within a character. Bytes take twice as long.
    return database.getSync(Buffer.from(key), { keyEncoding: "buffer" });
  } catch (error) {
    throw levelFailure(error, `cannot read the database in ${database.location}`);
  }
}

/** See `TableStore.pages`. */
export async function* pagesIn(
  given: Database | undefined,
  { start, end, reverse, expected = Infinity }: StoreKeys,
): AsyncGenerator<readonly TableRecord[]> {
  const database = opened(given);
  const iterator = iteratorOf(database, {
    gte: start,
    lt: end,
    reverse,
    highWaterMarkBytes: PAGE_BYTES,
    fillCache: expected <= CACHED_RECORDS,
  });
  try {
    for (let read = 0; ;) {
      // Changes in memory can hide records, so a caller may need a few more than it has expected.
      const wanted = read < expected ? expected - read : read;
      const page = await iterator.nextv(Math.min(wanted, PAGE_RECORDS));
      if (page.length === 0) return;
      read += page.length;
      yield page;
    }
  } catch (error) {
    throw levelFailure(error, `cannot read the database in ${database.location}`);
  } finally {
    await iterator.close();
  }
}

function opened(database: Database | undefined): Database {
  if (database !== undefined) return database;
  throw levelFailure(new Error("it is not open"), "cannot read the database");
}
