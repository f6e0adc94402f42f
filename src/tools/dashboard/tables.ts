/**
 * Reads and changes keys for the page. The store has no list of tables, so their names come from the keys: a module writes
 * `MODULE/TABLE/KEY`, and a plain table `TABLE/KEY`.
 */

import {
  valueFromJson,
  type CallOptions,
  type Expectation,
  type Client,
  type KeyEntry,
  type IndexInfo,
  type PlainValue,
} from "../../index.ts";
import { rejection } from "../../raft/errors.ts";
import { partsOf } from "../../store/client/client.ts";
import { clientIndex } from "../../store/keys/client/table.ts";
import { attempt } from "../../store/modules/protocol/error-fields.ts";
import type { IndexValue } from "../../store/modules/protocol/index-types.ts";
import { describeIndex } from "../../store/modules/protocol/indexes.ts";
import { isPlainObject } from "../../store/protocol/plain-data.ts";
import { endOfPrefix } from "../../store/protocol/values.ts";
import type { Answers, Row } from "./api.ts";
import { budget, CALL, cellOf, fillPage, jsonOf, shortened, Unchanged } from "./reading.ts";
import type { Fields } from "./reading.ts";

/** Maximum number of modules and plain tables. */
const MAX_GROUPS = 100;

/** Maximum number of tables of a module. More names are probably ids, as in `users/7/address`. */
const MAX_TABLES = 40;

/** Number of keys that are read at a time to find names. */
const PROBE = 200;

const MAX_COLUMNS = 12;

export async function listTables(client: Client, options: CallOptions): Promise<Answers["tables"]> {
  const mayRead = budget();
  const names = new Set<string>();
  const plain = new Set<string>();
  let start: string | undefined = "";
  let hasSkipped = false;
  let flatKeys = 0;
  while (start !== undefined && names.size <= MAX_GROUPS && mayRead()) {
    const { entries, next }: Probed = await client.range({ start, limit: PROBE }, options);
    for (const { key } of entries) {
      const [name = "", ...rest] = key.split("/", 3);
      if (rest.length > 0) names.add(name);
      if (rest.length === 1) plain.add(name);
    }
    // Many keys in a row without a table probably begin a large family, such as "sess:". The search skips its other keys.
    flatKeys = entries.some(hasSlash) ? 0 : flatKeys + entries.length;
    const isFlat = next !== undefined && flatKeys >= PROBE;
    if (isFlat) flatKeys = 0;
    const family = isFlat ? /^\p{L}*./su : /^[^/]*\//;
    const prefix = family.exec(next ?? "")?.[0];
    hasSkipped ||= isFlat;
    start = next === undefined ? undefined : prefix ? endOfPrefix(prefix) : `${next}\0`;
  }
  const groups = [];
  for (const name of [...names].slice(0, MAX_GROUPS))
    groups.push({
      name,
      tables: plain.has(name) ? [] : await tablesOf(client, name, mayRead, options),
    });
  return { groups, isPartial: hasSkipped || names.size > MAX_GROUPS || !mayRead() };
}

interface Probed {
  readonly entries: readonly KeyEntry[];
  readonly next: string | undefined;
}

function hasSlash({ key }: KeyEntry): boolean {
  return key.includes("/");
}

/** Returns the tables of a module, or none if the keys do not look like those of a module. */
async function tablesOf(
  client: Client,
  name: string,
  mayRead: () => boolean,
  options: CallOptions,
) {
  const prefix = `${name}/`;
  const tables = new Set<string>();
  for (let start = prefix; tables.size <= MAX_TABLES && mayRead();) {
    const { entries, more } = await client.range({ prefix, start, limit: MAX_TABLES + 1 }, options);
    for (const { key } of entries) {
      const [, table = "", rest] = key.split("/", 3);
      if (rest === undefined) return [];
      tables.add(table);
      start = endOfPrefix(`${prefix}${table}/`);
    }
    if (!more && tables.size <= MAX_TABLES) return [...tables];
  }
  return [];
}

export async function listIndexes(client: Client): Promise<Answers["indexes"]> {
  const indexes = (await client.listIndexes(CALL)).map((index) => {
    const { name, fields, obstacles } = index;
    const [table, remark] = [prefixOf(index), describeIndex(index)];
    return { table, name, fields, listsRows: listsRows(index), remark, obstacles };
  });
  return { indexes };
}

const prefixOf = ({ module, table }: IndexInfo): string => `${module}/${table}/`;

const listsRows = ({ kind, state }: IndexInfo): boolean => kind !== "count" && state === "ready";

/** Returns the methods of the newest index with this name. During a deployment, an older one with other fields can have the same name. */
async function indexOf(client: Client, prefix: string, name: string) {
  const index = (await client.listIndexes(CALL)).findLast(
    (each) => prefixOf(each) === prefix && each.name === name && listsRows(each),
  );
  if (index === undefined)
    throw rejection("RAFT_INVALID_COMMAND", `the table has no index ${name} that is ready`);
  return clientIndex(partsOf(client).leases.calls, index);
}

/** Reads values that are separated by commas. Each is JSON, a time as the page shows it, or else a text. */
function valuesIn(search: string): IndexValue[] {
  const all = search.match(/\s*"(?:[^"\\]|\\.)*"|[^,]+/g) ?? [];
  return all
    .map((each) => each.trim())
    .filter((text) => text !== "")
    .map((text) => {
      // oxlint-disable-next-line no-restricted-globals -- It parses a text, and reads no clock.
      const date = new Date(text);
      if (date.toJSON() === text) return date;
      return (attempt(() => valueFromJson(text)) ?? text) as IndexValue;
    });
}

/**
 * Returns a page of the keys with a prefix. With `index`, returns the rows of a table whose first fields in this index have the values in
 * `equal`. The most frequent fields of the values become columns.
 */
export async function listRows(client: Client, { optional }: Fields): Promise<Answers["rows"]> {
  const [prefix = "", reverse] = [optional("prefix"), optional("order") === "descending"];
  const [name, equal] = [optional("index"), valuesIn(optional("equal") ?? "")];
  const index = name === undefined ? undefined : await indexOf(client, prefix, name);
  const { items, next } = await fillPage(optional("after"), async (position, limit) => {
    if (index?.range !== undefined) {
      const page = await index.range({ equal, after: position, limit, reverse }, CALL);
      const rows = page.entries.map((row) => ({ ...row, key: prefix + row.key }) as KeyEntry);
      return { items: rows.map(summaryOf), next: page.next };
    }
    // A position leaves out the prefix, so that the URL stays short.
    const after = position === undefined ? undefined : prefix + position;
    const page = await client.range({ prefix, after, limit, reverse }, CALL);
    return { items: page.entries.map(summaryOf), next: page.next?.slice(prefix.length) };
  });
  const counts = new Map<string, number>();
  for (const field of items.flatMap(({ fields }) => [...fields.keys()]))
    counts.set(field, (counts.get(field) ?? 0) + 1);
  const frequent = [...counts].toSorted(([, a], [, b]) => b - a).slice(0, MAX_COLUMNS);
  // If the values have little in common, most cells would be empty.
  const isTable = 2 * (frequent[0]?.[1] ?? 0) >= items.length;
  const columns = isTable ? frequent.map(([field]) => field) : [];
  const rows = items.map(({ fields, value, ...rest }): Row => {
    const cells = columns.map((field) => fields.get(field) ?? null);
    return { ...rest, cells, value: cells.some((cell) => cell !== null) ? undefined : value };
  });
  const moreColumns = isTable ? counts.size - columns.length : 0;
  return { items: rows, next, columns: columns.map(shortened), moreColumns };
}

/**
 * Summarizes an entry with shortened values, because a value can have a megabyte. An object with very many fields is not split into
 * columns.
 */
function summaryOf({ key, value, expiresInMs }: KeyEntry) {
  const all = isPlainObject(value) && !Array.isArray(value) ? Object.entries(value) : [];
  const named = all.length > 10 * MAX_COLUMNS ? [] : all;
  const fields = new Map(named.map(([name, field]) => [name, cellOf(field as PlainValue)]));
  return { key, expiresInMs, fields, value: cellOf(value) };
}

export async function readKey(client: Client, { text }: Fields): Promise<Answers["key"]> {
  const { value, modifiedIndex: index, expiresInMs } = await client.get(text("key"), CALL);
  return { found: index === undefined ? undefined : { json: jsonOf(value), index, expiresInMs } };
}

export async function saveKey(client: Client, fields: Fields): Promise<string> {
  await write(client, fields, valueFromJson(fields.text("json")));
  return "The key is saved.";
}

export async function deleteKey(client: Client, fields: Fields): Promise<string> {
  await write(client, fields, undefined);
  return "The key is deleted.";
}

/** Writes a key if its last write is still the one at `index`. Without an index, the key must not exist. */
async function write(client: Client, fields: Fields, value: PlainValue | undefined): Promise<void> {
  const index = fields.optional("index");
  const isNew = index === undefined;
  const expected: Expectation = isNew
    ? { type: "absent" }
    : { type: "index", modifiedIndex: +index };
  const options = { ...CALL, keepTtl: !isNew && value !== undefined };
  const { status } = await client.compareAndSet(fields.text("key"), expected, value, options);
  if (status === "ok") return;
  throw new Unchanged(isNew ? "the key exists already" : "the key has changed in the meantime");
}
