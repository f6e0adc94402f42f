/** Finds the rows of an import that an index would refuse, before the import has written anything. */

import { rejection } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import type { Client } from "../../store/client/client.ts";
import { MAX_FIELD_LENGTH } from "../../store/modules/protocol/indexes.ts";
import { toStored } from "../../store/protocol/values.ts";
import { movesOf, TOO_LONG, type Move } from "../../store/modules/state/indexes.ts";
import type { Line } from "./lines.ts";

/**
 * Returns the numbers of the lines that must be written first and together, because a row needs a unique value that a later line frees.
 * `lines` are the keys to import. Rejects with `RAFT_INVALID_COMMAND` if no order works.
 */
export async function swapsIn(
  db: Client,
  lines: AsyncIterable<Line>,
  overwrite: boolean,
): Promise<ReadonlySet<number>> {
  const indexes = (await db.listIndexes())
    .filter(({ isEnforced }) => isEnforced)
    .map((each, at) => ({
      ...each,
      id: `${at}/`,
      prefix: `${each.module}/${each.table}/`,
      next: "",
    }));
  if (indexes.length === 0) return new Set();
  const claimsOf = (key: string, value: unknown): readonly Move[] => {
    const own = indexes.filter(({ prefix }) => key.startsWith(prefix));
    const moves = own.length > 0 ? movesOf(own, key, undefined, toStored(value)) : [];
    return moves.filter(({ index, to }) => index.kind === "unique" || to === TOO_LONG);
  };

  const problems: string[] = [];
  const rows = new Map<string, Row>();
  const tables = new Set<string>();
  /** For each entry that the file needs, the key of the row that has it now. */
  const holders = new Map<string | undefined, string | undefined>();
  for await (const { number, fields } of lines) {
    const key = fields["key"] as string;
    const [claims, twin] = [claimsOf(key, fields["value"]), rows.get(key)];
    if (twin) problems.push(`line ${number}: ${format(key)} is also in line ${twin.number}`);
    else if (claims.length > 0) rows.set(key, { number, claims, rivals: [] });
    for (const { index } of claims) tables.add(index.prefix);
    for (const { to } of claims) if (to) holders.set(to, undefined);
  }
  // An index that is being built refuses duplicates, but cannot be read.
  for (const prefix of tables)
    for await (const { key, value } of db.scan({ prefix })) {
      if (!overwrite) rows.delete(key);
      for (const { to } of claimsOf(key, value)) if (holders.has(to)) holders.set(to, key);
    }

  const taken = new Map<string | undefined, string>();
  const swaps = new Set<Row>();
  for (const [key, row] of rows)
    for (const { index, to } of row.claims) {
      const other = taken.get(to) ?? holders.get(to) ?? key;
      const rival = taken.has(to) ? undefined : rows.get(other);
      if (to) taken.set(to, key);
      if (rival === undefined || to === TOO_LONG) {
        const flaw = to
          ? `the same ${index.fields.join(" and ")} as ${format(other)}`
          : `more than ${MAX_FIELD_LENGTH} characters in ${index.name}`;
        problems.push(`line ${row.number}: ${format(key)} has ${flaw}`);
      } else if (rival !== row) {
        row.rivals.push(rival);
        if (rival.number > row.number) swaps.add(rival);
      }
    }
  if (problems.length > 0) {
    const text = `indexes would refuse ${problems.length} of the values, so nothing was imported. Change or delete each of these lines, or the other row that it names:`;
    throw rejection("RAFT_INVALID_COMMAND", [text, ...problems.slice(0, 100)].join("\n"));
  }
  // The loop also visits the rows that it adds.
  for (const { rivals } of swaps) for (const rival of rivals) swaps.add(rival);
  return new Set([...swaps].map(({ number }) => number));
}

/** A row of the file. `rivals` are the other rows of the file that have its unique values in the cluster. */
interface Row {
  readonly number: number;
  readonly claims: readonly Move[];
  readonly rivals: Row[];
}
