/**
 * Compares a table on disk with the slow way. Its reads merge recent changes, a flush, a cache and the database, but must return what a plain
 * map has. So some changes are followed by reads of the keys that have changed last, and by a range over them in either direction.
 */

import type { StateTable, Tables, ValueCodec } from "../../../../src/raft/interfaces/tables.ts";
import type { Rng } from "../../util/random.ts";

type Report = (property: string, text: string) => void;

/** Number of changed keys that each table remembers, and the share of the changes that a probe follows. */
const [KEYS, PROBE_PPM] = [8, 60_000];

/** Number of records after which a probe ends its range. */
const MAX_RECORDS = 30;

/** Adds the probes to all tables that are opened from now on. */
export function probeTables(tables: Tables, rng: Rng, report: Report): void {
  const [open, restore] = [tables.table.bind(tables), tables.restore.bind(tables)];
  const all: Map<string, unknown>[] = [];
  tables.restore = (chunks) => {
    for (const known of all) known.clear();
    return restore(chunks);
  };
  tables.table = <Value>(name: string, codec: ValueCodec<Value>) => {
    const [table, known] = [open(name, codec), new Map<string, Value | undefined>()];
    const [set, remove] = [table.set.bind(table), table.delete.bind(table)];
    const onWrong = (text: string) => report("same-state", `has a table ${name} whose ${text}`);
    // Faults of the disk can end a probe, but cause no such errors.
    const onError = (error: unknown) =>
      (error instanceof TypeError || error instanceof RangeError) &&
      onWrong(`read throws ${String(error)}`);
    all.push(known);
    const onChange = (key: string, value: Value | undefined): void => {
      known.delete(key);
      known.set(key, value);
      for (const [oldest] of known) if (known.size > KEYS) known.delete(oldest);
      if (!rng.chance(PROBE_PPM)) return;
      probe(table, codec, known, rng.chance(500_000), onWrong).catch(onError);
    };
    table.set = (key, value) => (set(key, value), onChange(key, value));
    table.delete = (key) => (remove(key), onChange(key, undefined));
    return table;
  };
}

async function probe<Value>(
  table: StateTable<Value>,
  codec: ValueCodec<Value>,
  known: ReadonlyMap<string, Value | undefined>,
  reverse: boolean,
  onWrong: (text: string) => void,
): Promise<void> {
  const textOf = (value: Value | undefined) =>
    value === undefined ? undefined : Buffer.from(codec.encode(value)).toString("latin1");
  const expected = new Map([...known].map(([key, value]) => [key, textOf(value)]));
  for (const [key, text] of expected)
    if (textOf(table.get(key)) !== text) onWrong(`get returns an old value of ${key}`);

  const keys = [...expected.keys()].toSorted();
  const range = { start: keys[0], end: `${keys.at(-1)}\0`, reverse };
  const precedes = (left: string, right: string) => (reverse ? left > right : left < right);
  const found = new Map<string, string | undefined>();
  let last: string | undefined;
  for await (const [key, value] of table.range(range)) {
    if (last !== undefined && !precedes(last, key)) onWrong(`range returns ${key} after ${last}`);
    found.set((last = key), expected.has(key) ? textOf(value) : "");
    if (found.size === MAX_RECORDS) break;
  }
  for (const [key, text] of expected) {
    const isCovered = found.size < MAX_RECORDS || !precedes(last ?? "", key);
    if (isCovered && found.get(key) !== text) onWrong(`range returns an old value of ${key}`);
  }
}
