/** Measures tables, indexes and queues. Commands are applied meanwhile, so the numbers belong to no single log index. */

import { sumOf, type Size } from "../state/measure.ts";
import { labelOf } from "../modules/protocol/indexes.ts";
import type { SizeInfo } from "../protocol/queries.ts";
import { tableName } from "../releases/protocol.ts";
import { endOfPrefix, prefixIn } from "../protocol/values.ts";
import { backlogOf, type Job } from "../jobs/state/records.ts";
import type { StoreState } from "../state/store.ts";

/** Measures the declared tables, the keys with the `given` prefixes, all other keys, and the indexes. */
export async function measureTables(
  { tables, keys, releases }: StoreState,
  given: readonly string[],
): Promise<SizeInfo[]> {
  const declared = new Set(releases.record.active?.tables.map(({ prefix }) => prefix));
  const prefixes = new Set([...declared, ...given]);
  const borders = ["", ...prefixes, ...[...prefixes].map(endOfPrefix)].toSorted();
  const byPrefix = new Map<string, Size>();
  for (const [at, start] of borders.entries()) {
    const size = await tables.measure("keys", start, borders[at + 1] ?? endOfPrefix("\uffff"));
    const owners = [prefixIn(start), start.slice(0, start.indexOf("/") + 1)];
    const prefix = owners.find((each) => prefixes.has(each)) ?? "";
    if (size.rows > 0 || declared.has(prefix))
      byPrefix.set(prefix, sumOf([byPrefix.get(prefix), size]));
  }
  const sizes = Array.from(byPrefix, ([prefix, size]): SizeInfo => {
    if (prefixIn(prefix) === "") return { kind: "keys", name: `${prefix}*`, ...size };
    const kind = declared.has(prefix) ? "table" : "undeclared table";
    return { kind, name: tableName(prefix), ...size };
  });
  for (const index of keys.indexes.all) {
    const size = await tables.measure("index-entries", index.id, endOfPrefix(index.id));
    sizes.push({ kind: "index", name: labelOf(index), ...size });
  }
  // More digits would look exact.
  return sizes.map((size) =>
    size.isEstimate ? { ...size, rows: +size.rows.toPrecision(3) } : size,
  );
}

/** Measures the jobs in all states, with their journals. Must not be called while a command is applied. */
export async function measureQueues(
  { tables, jobs }: StoreState,
  names: readonly string[],
): Promise<SizeInfo[]> {
  tables.save();
  const counted = names.map((name) => {
    const queue = jobs.records.queues.get(name);
    const counts = {
      jobs: backlogOf(queue) + (queue?.running ?? 0),
      "dead-letters": queue?.dead ?? 0,
    };
    const { rows, bytes } = jobs.finished.sizeOf(name);
    return { name, counts, finished: { rows, bytes: bytes + jobs.usedIds.bytesOf(name) } };
  });
  const sizes: SizeInfo[] = [];
  for (const { name, counts, finished } of counted) {
    const parts = [{ ...finished, isEstimate: false }];
    for (const [table, rows] of Object.entries(counts).filter(([, count]) => count > 0)) {
      const size = await tables.measure(table, `${name}\0`, `${name}\x01`, sizeOfJournal);
      parts.push({ ...size, rows, bytes: (size.bytes * rows) / (size.rows || 1) });
    }
    sizes.push({ kind: "queue", name, ...sumOf(parts) });
  }
  return sizes;
}

function sizeOfJournal(job: unknown): number {
  return (job as Pick<Job, "journal">).journal?.size ?? 0;
}
