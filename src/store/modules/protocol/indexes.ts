/**
 * Indexes: their declarations, their commands and queries, and the texts that sort like the values of their fields. An index names fields
 * and no function, so each member can derive its entries; see `state/indexes.ts`.
 */

import { crc32 } from "node:zlib";
import { arrayOf, fields, type Accepted, type Fields } from "../../../raft/codec/rules.ts";
import { rejection, type RaftError } from "../../../raft/errors.ts";
import { anything, must, oneOf, optional, trueOrFalse } from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import { command, OF_LEADER, resultOf } from "../../protocol/declarations.ts";
import { invalidData } from "../../../raft/util/schemas.ts";
import type { IndexRangeOptions, IndexScanOptions, Row } from "./index-types.ts";
import { keyQueries } from "../../keys/protocol/keys.ts";
import { isValidDate } from "../../protocol/plain-data.ts";
import { allPages, checkRange, type RangePage } from "../../keys/protocol/ranges.ts";
import type { Bare } from "../../protocol/results.ts";
import { textUpTo, type StoredValue } from "../../protocol/values.ts";
import type { ReadRow } from "./rows.ts";

/** Maximum number of indexes per table, and of fields per index. */
export const MAX_INDEXES = 8;
const MAX_FIELDS = 4;

/** Maximum length of a string in an index, in UTF-16 code units. */
export const MAX_FIELD_LENGTH = 256;

/** The rule for the key of an entry, or a part of it. Four escaped strings and the key of a row have fewer characters. */
export const entryRule = textUpTo(4096);

export const nameRule = must<string>(
  'a letter and up to 63 letters, digits, "_", "." or "-"',
  (value) => typeof value === "string" && /^[A-Za-z][\w.-]{0,63}$/.test(value),
);

export const definitionRules = {
  name: nameRule,
  kind: oneOf("index", "unique", "count"),
  fields: arrayOf(textUpTo(64), MAX_FIELDS),
};

/** An index in the definition of a table. */
export type IndexDefinition = Fields<typeof definitionRules>;

const targetRules = { module: nameRule, table: nameRule, ...definitionRules };

/** An index with its table. Its name is no part of its identity. */
export type IndexTarget = Fields<typeof targetRules>;

/** The rule for the indexes of some code. */
export const targetsRule = arrayOf(fields(targetRules), 1024);

/** The rule for the indexes that the cluster should have. `IndexInfo` explains the fields. */
export const declarationsRule = arrayOf(
  fields({ ...targetRules, isEnforced: trueOrFalse, awaitsMigration: trueOrFalse }),
  4096,
);

export type IndexDeclaration = Accepted<typeof declarationsRule>[number];

const result = resultOf<Bare<"ok">>();

/** Only the leader sends these commands. Each one has no effect if its work is done already. */
export const indexCommands = {
  /** Adds these indexes or changes their settings, if this `release` is still active. */
  "declare-indexes": command({
    fields: { indexes: declarationsRule, release: optional(entryRule) },
    ...OF_LEADER,
    result,
    whenDiskIsFull: "accept",
  }),
  /** Adds the next rows to an index. */
  "build-index": command({
    fields: { id: entryRule },
    ...OF_LEADER,
    result,
    whenDiskIsFull: "refuse",
  }),
  /** Takes an index out of use, and deletes its next entries. */
  "drop-index": command({
    fields: { id: entryRule },
    ...OF_LEADER,
    result,
    whenDiskIsFull: "accept",
  }),
};

const { limit, reverse } = keyQueries.range;
const bound = optional(entryRule);

/** A range of entries. `start`, `end` and `after` are relative to `equal`, so they cannot lead out of it. */
const entryRange = { start: bound, end: bound, after: bound, limit, reverse };

export type EntryRange = Fields<typeof entryRange> & { readonly equal: string };

export const indexQueries = {
  /** Reads a page of rows. Without `range`, reads the one entry that `equal` names. Typed code names its last `migration`, as in a write. */
  index: {
    ...targetRules,
    equal: entryRule,
    range: optional(fields(entryRange)),
    migration: optional(textUpTo(64)),
  },
  indexes: {},
};

/** A row as it is stored, with the last migration that it has passed. */
export interface StoredRow extends Row<StoredValue> {
  readonly migration?: string | undefined;
}

/** A page of rows. `next` is the key of its last entry, relative to `equal`, if further entries follow. */
export interface RowPage {
  readonly rows: readonly StoredRow[];
  readonly next?: string | undefined;
}

export type AnswerOfIndexes =
  | (RowPage & { readonly type: "index"; readonly count?: number; readonly outcome?: object })
  | { readonly type: "indexes"; readonly indexes: readonly IndexInfo[] };

/** An index that the cluster has, with the progress of its build. */
export interface IndexInfo {
  readonly module: string;
  readonly table: string;
  /** The name under which the index was last declared. */
  readonly name: string;
  readonly kind: "index" | "unique" | "count";
  readonly fields: readonly string[];
  /** Calls can only read an index that is `"ready"`, and does not await a migration. */
  readonly state: "building" | "ready" | "dropping";
  /** Whether a migration of its table has yet to give the rows their values in this index. */
  readonly awaitsMigration: boolean;
  /** Whether it refuses duplicates and long strings. It does while the active release or a ready instance declares it. */
  readonly isEnforced: boolean;
  /** Number of rows that the build has passed. */
  readonly rows: number;
  /** Number of rows that the index would refuse, because they repeat unique values or have a string that is too long. */
  readonly conflicts: number;
  /** One example of the `conflicts`, until it is corrected: the keys of two rows with the same values, or that of one with a long string. */
  readonly obstacles: readonly string[];
}

/** The result of a command whose writes an index or a migration has refused. Nothing has changed. The client gets an error instead. */
export interface Violation extends Pick<IndexInfo, "name" | "fields"> {
  readonly status: "violation";
  /**
   * With `"incomplete"`, a unique index cannot decide yet. With `"migration"`, the write comes from code whose last migration is not `name`. With
   * `"old-row"`, it builds on a row that has not passed the migration `name`. In these cases, the client repeats the write.
   */
  readonly problem: "duplicate" | "too-long" | "incomplete" | "migration" | "old-row";
  /** The key of the store that was written. */
  readonly key: string;
}

export function isViolation(given: { readonly status: string } | undefined): given is Violation {
  return given?.status === "violation";
}

/** Returns a text that is the same for two indexes if `isSameIndex` is true. */
export function identityOf(index: IndexTarget): string {
  return prefixOf(index) + index.kind + JSON.stringify(index.fields);
}

/** Returns the prefix of the rows of an index. */
export function prefixOf({ module, table }: Pick<IndexTarget, "module" | "table">): string {
  return `${module}/${table}/`;
}

export function isSameIndex(left: IndexTarget, right: IndexTarget): boolean {
  const isSameTable = left.module === right.module && left.table === right.table;
  if (!isSameTable || left.kind !== right.kind) return false;
  const { length } = left.fields;
  return (
    length === right.fields.length && left.fields.every((name, at) => name === right.fields[at])
  );
}

/** The code units that end a part, and those that can be half of a character. */
// oxlint-disable-next-line no-control-regex -- These characters are the point.
const SPECIAL = /[\0\x01\ud7ff-\uffff]/g;

/** The part for a field that a row lacks. It sorts after those of all values. */
export const MISSING = "z\0";

const bits = new DataView(new ArrayBuffer(8));

/**
 * Returns a well-formed text that sorts like the value, or `undefined` if the value cannot be in an index. The text ends with a character
 * below all its others, so that joined texts sort like lists of values.
 */
export function partOf(value: unknown): string | undefined {
  if (typeof value === "string") return `s${value.replace(SPECIAL, escaped)}\0`;
  if (typeof value === "boolean") return value ? "b1\0" : "b0\0";
  const isNumber = typeof value === "number" && !Number.isNaN(value);
  if (!isNumber && !isValidDate(value)) return undefined;
  // The sum has no sign if it is 0. Doubles sort like their bits once the sign is flipped, and all other bits of a negative one, too.
  bits.setFloat64(0, Number(value) + 0);
  const flip = bits.getInt32(0) >> 31;
  const [high, low] = [bits.getInt32(0) ^ (flip | (1 << 31)), bits.getInt32(4) ^ flip];
  return `${isNumber ? "n" : "d"}${hexOf(high)}${hexOf(low)}\0`;
}

/** Returns the text for the arguments of `get`. Throws `RAFT_INVALID_COMMAND`. */
export function equalTo(index: IndexDefinition, values: readonly unknown[]): string {
  if (values.length > index.fields.length) throw tooManyValues(index);
  return index.fields.map((_, at) => partFor(index, at, values[at])).join("");
}

const scanRules = {
  equal: must("an array", Array.isArray),
  start: anything,
  end: anything,
  after: must("the `next` of a page", (text) => typeof text === "string" && /^[\w-]*$/.test(text)),
  reverse,
};

/** Returns the methods `range` and `scan` of an index. They reject with `RAFT_INVALID_COMMAND` if the range is invalid. */
export function rangesOf<Rest extends readonly unknown[]>(
  index: IndexTarget,
  rowsPerPage: number,
  readRow: ReadRow,
  read: (range: EntryRange, ...rest: Rest) => Promise<RowPage>,
) {
  const readPage = async (
    options: IndexRangeOptions,
    rest: Rest,
  ): Promise<RangePage<Row<unknown>>> => {
    const wanted = entryRangeOf(index, options);
    const { rows, next } = await read(wanted, ...rest);
    const cursor = next === undefined ? next : cursorOf(index, wanted.equal, next);
    return {
      entries: rows.map((row) => rowFrom(row, readRow)),
      next: cursor,
      more: next !== undefined,
    };
  };
  const range = (given: IndexRangeOptions = {}, ...rest: Rest) => {
    const page = readPage(given, rest);
    // A query may await it later, or never. An unhandled rejection would end the process of the member.
    page.catch(() => undefined);
    return page;
  };
  const scan = (given: IndexScanOptions = {}, ...rest: Rest) =>
    allPages(given, rowsPerPage, (page) => readPage(page, rest), scanRules);
  return { range, scan };
}

export function rowFrom({ key, value, migration }: StoredRow, readRow: ReadRow): Row<unknown> {
  return { key, value: readRow(key, value, migration) };
}

/** Says why a write was refused. The text is replicated as the reason of a failed job. It does not name the other row, because users may see it. */
export function violationText(violation: Violation): string {
  return `cannot write ${format(violation.key)}: ${problemIn(violation)}`;
}

export function violationError(violation: Violation): RaftError {
  const issues = violation.fields.map((name) => ({ message: problemIn(violation), path: [name] }));
  const error = invalidData(violationText(violation), issues);
  return violation.problem === "duplicate" ? Object.assign(error, { statusCode: 409 }) : error;
}

/** Describes an index for an operator. Returns `undefined` if the index is complete and has no conflicts. */
export function describeIndex(index: IndexInfo): string | undefined {
  const subject = `the index ${labelOf(index)}`;
  const keys = index.obstacles.map((key) => JSON.stringify(key)).join(" and ");
  if (index.state === "dropping") return `${subject} is being dropped`;
  if (index.state === "building") return `${subject} is being built: ${index.rows} rows so far`;
  if (index.awaitsMigration) return `${subject} waits for the migration of its table`;
  if (index.conflicts === 0) return undefined;
  const example = [
    '"quorate release check" names them',
    `${keys} has a string of more than ${MAX_FIELD_LENGTH} characters`,
    `${keys} have the same ${index.fields.join(" and ")}`,
  ][index.obstacles.length];
  const rows = index.conflicts === 1 ? "1 row" : `${index.conflicts} rows`;
  return `${subject} refuses ${rows}, which you must change or delete: ${example}`;
}

/** Returns whether an index has the entries of all rows. */
export function isComplete(index: IndexInfo | undefined): boolean {
  return index?.state === "ready" && !index.awaitsMigration;
}

export function labelOf({ module, table, name }: IndexTarget): string {
  return `${module}.${table}.${name}`;
}

/** Says that the last migration of some code is not `begun`, which is the last one of the table. */
export function otherMigrationsText(begun: string): string {
  return `this code has other migrations than the table, which ${begun ? `is at "${begun}"` : "has begun none"}: go on with the rollout, or see "quorate release"`;
}

function problemIn({ problem, name, fields: names }: Violation): string {
  if (problem === "migration") return otherMigrationsText(name);
  if (problem === "old-row")
    return `its value has not passed the migration "${name}": if listMigrations names it as failed, overwrite or delete it`;
  if (problem === "incomplete") return `the unique index ${name} is not complete yet`;
  return problem === "duplicate"
    ? `another row has the same ${names.join(" and ")} in the unique index ${name}`
    : `a string in the index ${name} (${names.join(", ")}) must have at most ${MAX_FIELD_LENGTH} characters`;
}

function entryRangeOf(index: IndexTarget, options: IndexRangeOptions): EntryRange {
  checkRange(options, { ...scanRules, limit });
  const { equal = [], start, end, after } = options;
  if (equal.length + (start === undefined && end === undefined ? 0 : 1) > index.fields.length)
    throw tooManyValues(index);
  const [low, high] = [start, end].map((value) =>
    value === undefined ? value : partFor(index, equal.length, value),
  );
  const fixed = Array.from(equal, (value, at) => partFor(index, at, value)).join("");
  // An empty cursor, as in a URL without a value, is the beginning.
  const position = after ? Buffer.from(after.slice(8), "base64url").toString() : undefined;
  if (position !== undefined && after !== cursorOf(index, fixed, position)) {
    const text = `range.after must be the \`next\` of a page of ${index.name} with the same \`equal\``;
    throw rejection("RAFT_INVALID_COMMAND", text);
  }
  return {
    equal: fixed,
    // As in SQL, no comparison with `null` or with a missing field is true.
    start: start === null ? MISSING : low,
    end: high ?? (low && MISSING),
    after: position,
    limit: options.limit ?? 100,
    reverse: options.reverse ?? false,
  };
}

/** Encodes a cursor, with a checksum that detects its use with another range. Forging one is harmless: it only selects another position. */
function cursorOf(index: IndexTarget, equal: string, position: string): string {
  const all = [index.module, index.table, index.kind, index.fields, equal, position];
  return hexOf(crc32(JSON.stringify(all))) + Buffer.from(position).toString("base64url");
}

function partFor(index: IndexDefinition, at: number, value: unknown): string {
  // `null` sorts below all values, and so matches no entry.
  if (value === null) return "\0";
  // The rest of a longer string changes no comparison with the strings in the index.
  const part = partOf(typeof value === "string" ? value.slice(0, MAX_FIELD_LENGTH + 1) : value);
  if (part !== undefined) return part;
  const text = `${index.name}: ${index.fields[at]} must be a string, a number, a boolean or a date`;
  throw rejection("RAFT_INVALID_COMMAND", `${text}, not ${format(value)}`);
}

function tooManyValues({ name, fields: names }: IndexDefinition): RaftError {
  const text = `${name} got more values than it has fields (${names.join(", ") || "none"})`;
  return rejection("RAFT_INVALID_COMMAND", text);
}

function escaped(unit: string): string {
  const code = unit.charCodeAt(0);
  return code <= 1 ? String.fromCharCode(1, code + 1) : String.fromCharCode(0xd7ff, code - 0xd000);
}

function hexOf(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
