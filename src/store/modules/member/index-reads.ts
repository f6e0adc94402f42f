/** Reads rows through an index, for the queries of modules and for the tables of clients. */

import { rejection } from "../../../raft/errors.ts";
import { repeated, type Wait } from "../../../raft/interfaces/waiting.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { Row } from "../protocol/index-types.ts";
import { labelOf } from "../protocol/indexes.ts";
import type { AnswerOfIndexes, EntryRange, RowPage, StoredRow } from "../protocol/indexes.ts";
import type { MachineQuery } from "../../protocol/queries.ts";
import { boundsOf } from "../../keys/protocol/ranges.ts";
import { lengthOf, type StoredValue } from "../../protocol/values.ts";
import type { Index } from "../state/indexes.ts";
import type { View } from "./views.ts";

/** Number of rows after which a page lets the event loop handle other events. Each row can need its own access to the disk. */
const ROWS_PER_TURN = 100;

/** Returns whether a row still belongs to the page that is being read. It must accept the first row. */
export type Fits = (row: Row<StoredValue>) => boolean;

/** Returns the row that an entry names, if the entry exists. Throws `RAFT_CONFLICT` if several rows have its unique values. */
export function rowOf(
  index: Index,
  key: StoredValue | undefined,
  get: (
    key: string,
  ) => (Pick<StoredRow, "migration"> & { value: StoredValue | undefined }) | undefined,
): StoredRow | undefined {
  if (typeof key === "object")
    throw rejection(
      "RAFT_CONFLICT",
      `several rows have these values in the unique index ${labelOf(index)}: see "quorate release"`,
    );
  if (typeof key !== "string") return undefined;
  // A command that sees writes in flight can find an entry without its row. Such a run has no effect, and is repeated.
  const { value, migration } = get(index.prefix + key) ?? {};
  return value === undefined ? undefined : { key, value, ...(migration && { migration }) };
}

/** Reads a page of rows. The page ends before the first row for which `fits` returns false. */
export async function readRows(
  view: View,
  index: Index,
  range: EntryRange,
  fits: Fits,
  pause: () => Promise<void>,
): Promise<RowPage> {
  const base = index.id + range.equal;
  const { entries, more } = await view.range(boundsOf(range, base), () => undefined);
  const rows: Row<StoredValue>[] = [];
  for (const [, key] of entries) {
    if (rows.length > 0 && rows.length % ROWS_PER_TURN === 0) await pause();
    if (view.isOutdated) break;
    const row = rowOf(index, key, (each) => view.row(each, true)) as Row<StoredValue>;
    if (!fits(row)) break;
    rows.push(row);
  }
  const hasNext = more || rows.length < entries.length;
  return { rows, next: hasNext ? entries[rows.length - 1]?.[0].slice(base.length) : undefined };
}

/** Answers the query of a client, and closes the view. A page has about `maxBytes` at most. */
export async function answerFrom(
  view: View,
  index: Index,
  { equal, range }: Extract<MachineQuery, { type: "index" }>,
  maxBytes: number,
  pause: () => Promise<void>,
): Promise<AnswerOfIndexes | Wait> {
  let bytes = 0;
  const fits = ({ key, value }: Row<StoredValue>): boolean => {
    const isFirst = bytes === 0;
    bytes += 1 + key.length + lengthOf(value);
    return isFirst || !atLimit("rangeBytes", bytes > maxBytes);
  };
  try {
    if (range === undefined || index.kind === "count") {
      const entry = view.get(index.id + equal);
      if (index.kind === "count") return { type: "index", rows: [], count: Number(entry ?? 0) };
      const row = rowOf(index, entry, (key) => view.row(key));
      return { type: "index", rows: row ? [row] : [] };
    }
    const page = await readRows(view, index, { ...range, equal }, fits, pause);
    return view.isOutdated ? repeated() : { type: "index", ...page };
  } catch (error) {
    if (view.isOutdated) return repeated();
    throw error;
  } finally {
    view.close();
  }
}
