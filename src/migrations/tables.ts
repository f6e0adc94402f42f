/** Converts the records of the preview's tables: those of a snapshot while it is read, and those of a database in place. */

import type { RecordMigrations } from "../raft/interfaces/tables.ts";

type Stored = readonly [path: string, value: Uint8Array];
type Change = readonly [key: string, value: Uint8Array | undefined];

/** The current generation of a database. Its paths have no prefix, and its values have no checksums. */
export interface StoredRecords {
  /** Yields the records below a folder, as they are when the first page is requested. */
  pagesIn(folder: string): AsyncIterable<readonly Stored[]>;
  /** Writes and syncs the changes as one batch. */
  write(changes: readonly Change[]): Promise<void>;
}

/** The folder of the node's metadata in the preview. */
const NOTES = "~~note";

/** Converts one record of a snapshot. */
export function currentRecord(record: Stored, migrations: RecordMigrations): Stored {
  const [path, value] = record;
  const table = path.slice(0, path.indexOf("/"));
  const converted = migrations.get(table)?.(path.slice(table.length + 1), value);
  return converted === undefined ? record : [`${table}/${converted[0]}`, converted[1]];
}

/**
 * Converts a database in place. `metadata` is the current folder of the node's metadata. A converted record stays as it is, so the next start
 * can repeat this after a crash.
 */
export async function migrateDatabase(
  records: StoredRecords,
  metadata: string,
  migrations: RecordMigrations,
): Promise<void> {
  await convert(records, NOTES, ([path, value]) => [metadata + path.slice(NOTES.length), value]);
  for (const table of migrations.keys())
    await convert(records, table, (record) => currentRecord(record, migrations));
}

async function convert(
  records: StoredRecords,
  folder: string,
  current: (record: Stored) => Stored,
): Promise<void> {
  for await (const page of records.pagesIn(folder)) {
    const changes = page.flatMap((record): Change[] => {
      const converted = current(record);
      if (converted === record) return [];
      return converted[0] === record[0] ? [converted] : [[record[0], undefined], converted];
    });
    if (changes.length > 0) await records.write(changes);
  }
}
