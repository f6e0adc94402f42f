/**
 * Converts between the stored rows of a table and the values that typed code sees. All typed reads and writes pass this file, in clients and
 * in members. `apply` never does.
 *
 * A row fits if the schema accepts it, changes none of its values, and fills in no indexed field. Other rows are invalid.
 *
 * A row has passed a migration exactly if it was written after that migration began. So rows need no version, and members name the last
 * migration of each row in their answers. A read runs the later ones.
 */

import { isRaftError, messageOf, rejection } from "../../../raft/errors.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { format } from "../../../raft/util/format.ts";
import { attempt } from "./error-fields.ts";
import {
  bare,
  Comparison,
  isMarked,
  isSame,
  markedInvalid,
  snapshotOf,
  withHidden,
} from "./hidden-fields.ts";
import { parserFor, type Parse } from "../../../raft/util/schemas.ts";
import { fromStored, isStoredText, orInvalid, sameValue, toStored } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isPromise } from "../../../raft/util/promises.ts";

export interface Migration {
  readonly name: string;
  readonly run: (row: never, key: string) => unknown;
}

/** A migration that has begun at the log index `index`, in the table with this prefix. */
export interface BegunMigration {
  readonly prefix: string;
  readonly name: string;
  readonly index: LogIndex;
}

/** The parts of a `TableDefinition` that concern its rows. */
interface RowRules {
  /** Missing if the table belongs to no module. It then ignores migrations, like untyped calls. */
  readonly migrations?: readonly Migration[];
  readonly parse?: Parse | undefined;
  readonly indexes?: readonly { readonly fields: readonly string[] }[];
}

/** A table, with the prefix of its keys. */
export interface RowType extends RowRules {
  readonly prefix: string;
}

/** Returns the value of a row for a caller. The key lacks the prefix. `migration` is the last one that the row has passed. */
export type ReadRow = (key: string, stored: StoredValue, migration: string | undefined) => unknown;

/** The findings of `inspectRow`. */
export interface Inspection {
  /** Says why commands cannot read the row, as in "does not fit its schema at cents". */
  readonly problem?: string;
  /** The value that the pass would store. Missing if there is a problem, or no migration to run. */
  readonly migrated?: StoredValue;
  /** The result of each migration that has run. */
  readonly steps?: readonly StoredValue[];
  /** The row after its migrations, if the schema has read it. It must not be changed. */
  readonly data?: PlainValue;
  /** The output of the schema, and the fields that it has filled in. */
  readonly output?: unknown;
  readonly defaults?: Comparison["defaults"];
  /** The paths of the fields that the schema strips. */
  readonly hidden: readonly string[];
}

type Fit = Partial<Pick<Comparison, "marked" | "defaults" | "hidden">> & { problem?: string };

/** Maximum length of the part of a problem that comes from an error or a path. */
const DETAIL_LENGTH = 200;

/** Number of invalid rows after which a logger gets no further ones. */
const LOGGED_INVALID_ROWS = 100;

/** Advice for an invalid row. It lists all causes, because the code cannot tell which one applies. */
export const INVALID_ROW_ADVICE =
  "in a rollback, keep the newer schema in the old code. Otherwise correct the row or the schema, or migrate the table. If the schema reads the clock, move that rule into a command";

/** Counts the reads of invalid rows in this thread, for `Metrics`. */
export const invalidRows = { reads: 0 };

const logged = new WeakMap<Logger, Set<string>>();

/**
 * Reads a row for a command or a transaction. Throws `RAFT_VERSION_MISMATCH` if a migration is unknown or fails. Also throws it for an invalid row,
 * unless `onInvalidRow` takes the message.
 */
export function readRow(
  type: RowType,
  key: string,
  stored: StoredValue,
  migration: string | undefined,
  onInvalidRow?: (text: string) => void,
): unknown {
  const data = fromStored(upToDate(type, key, stored, migration));
  if (type.parse === undefined) return data;
  const { marked, problem } = fitOf(type, type.prefix, data);
  if (problem === undefined) return marked;
  const text = invalidRowText(type.prefix + key, problem, INVALID_ROW_ADVICE);
  invalidRows.reads += 1;
  if (onInvalidRow === undefined) throw rejection("RAFT_VERSION_MISMATCH", text);
  onInvalidRow(text);
  return markedInvalid(type.prefix, data);
}

function invalidRowText(key: string, problem: string, advice: string): string {
  return `the row ${format(key)} ${problem}: ${advice}`;
}

/**
 * Returns whether a text contains an `invalidRowText`. The log entry `must-park` has no other field for this, so the beginning of that text is
 * a part of the format.
 */
export function isAboutInvalidRow(text: string): boolean {
  return text.includes('the row "');
}

/** Returns the function for all other reads. It returns an invalid row as it is and logs it once, so that one row breaks no list. */
export function lenientReader(type: RowType, logger: Logger | undefined): ReadRow {
  const onInvalidRow = (text: string): void => {
    if (logger === undefined) return;
    const known = logged.get(logger) ?? new Set();
    if (known.has(text) || known.size === LOGGED_INVALID_ROWS) return;
    logged.set(logger, known.add(text));
    logger.warn(text);
  };
  return (key, stored, migration) => readRow(type, key, stored, migration, onInvalidRow);
}

/** Returns the value to store for a key of the store: the schema's output, with the hidden fields. Throws `RAFT_INVALID_COMMAND`. */
export function rowToStore(type: RowType, key: string, data: unknown): StoredValue {
  const { parse, prefix } = type;
  if (parse === undefined) return orInvalid(() => toStored(data), `${key}: `);
  // Data with a cycle has no copy, but the schema may strip the cycle.
  const input = attempt(() => snapshotOf(data)) ?? data;
  const output = outputOf(parse, key, data);
  const visible = orInvalid(() => toStored(output), `${key}: `);
  // A `Buffer` comes back as a `Uint8Array`, which the schema may refuse.
  if (isSame(input, output) && !hasBytes(visible)) return visible;
  const copy = attempt(() => toStored(withHidden(prefix, input, output, true)));
  if (copy !== undefined && isReadAs(type, copy, visible)) return copy;
  // The hidden fields of another table must not fail a write.
  const whole = orInvalid(() => toStored(withHidden(prefix, input, output)), `${key}: `);
  if (isReadAs(type, whole, visible)) return whole;
  const { problem } = fitOf(type, prefix, fromStored(whole));
  if (problem === undefined) {
    const text = `the row ${format(key)} would be read with other values, because its schema uses a hidden field`;
    throw rejection("RAFT_INVALID_COMMAND", `${text}: rename or drop that field in a migration`);
  }
  const text = `the row ${format(key)} could not be read again, because it ${problem}`;
  const advice = isSame(input, output)
    ? "let the schema accept a Uint8Array, because a Buffer is read as one"
    : "transform the value before you write it, and not in the schema of the table";
  throw rejection("RAFT_INVALID_COMMAND", `${text}: ${advice}`);
}

function hasBytes(value: StoredValue): boolean {
  return isStoredText(value) ? value.json.includes('"$bytes":"') : value instanceof Uint8Array;
}

/** Returns whether a row fits, and shows none of its hidden fields. */
function isReadAs(type: RowType, whole: StoredValue, visible: StoredValue): boolean {
  const { marked, problem } = fitOf(type, type.prefix, fromStored(whole));
  if (problem !== undefined) return false;
  return sameValue(whole, visible) || attempt(() => sameValue(toStored(marked), visible)) === true;
}

/** Returns the migration that a write to a table names: its last one, or "" if it has none. */
export function lastMigrationOf({ migrations }: RowRules): string | undefined {
  return migrations && (migrations.at(-1)?.name ?? "");
}

/** Returns how many migrations of its table a row has passed. */
export function passedBy(
  begun: readonly BegunMigration[],
  prefix: string,
  modifiedIndex: LogIndex,
): number {
  return begun.filter((each) => each.prefix === prefix && each.index < modifiedIndex).length;
}

/** Returns the last migration that a row has passed. `begun` has only those of its table. */
export function lastPassed(
  begun: readonly BegunMigration[] | undefined,
  modifiedIndex: LogIndex,
): string | undefined {
  return begun?.findLast(({ index }) => index < modifiedIndex)?.name;
}

/** Returns how many migrations an old row has passed, or `undefined` if it is up to date. Throws `RAFT_VERSION_MISMATCH` if `last` is unknown. */
export function passedIfOld(
  { prefix, migrations }: RowType,
  key: string,
  last: string | undefined,
): number | undefined {
  if (migrations === undefined || (last ?? "") === (migrations.at(-1)?.name ?? ""))
    return undefined;
  const passed = migrations.findIndex(({ name }) => name === last) + 1;
  if (!last || passed > 0) return passed;
  const problem = `has passed the migration ${format(last)}, which this code lacks`;
  const text = invalidRowText(prefix + key, problem, "deploy code that has it");
  throw rejection("RAFT_VERSION_MISMATCH", text);
}

/** Runs the migrations that follow `last`. An invalid row counts as their failure, because writing it back would destroy the original. */
function upToDate(
  type: RowType,
  key: string,
  stored: StoredValue,
  last: string | undefined,
): StoredValue {
  const passed = passedIfOld(type, key, last);
  if (passed === undefined) return stored;
  const { migrated = stored, problem } = inspectRow(type, key, stored, passed);
  if (problem === undefined) return migrated;
  const advice = "correct the migration, or overwrite or delete the row";
  throw rejection("RAFT_VERSION_MISMATCH", invalidRowText(type.prefix + key, problem, advice));
}

/** Describes how code with this table would read a row that has `passed` some of its migrations. Never throws. */
export function inspectRow(
  table: RowRules,
  key: string,
  stored: StoredValue,
  passed: number,
): Inspection {
  const outcome = migrate(table.migrations?.slice(passed) ?? [], key, stored);
  if (outcome.problem !== undefined || table.parse === undefined) return { ...outcome, hidden: [] };
  const data = fromStored(outcome.migrated ?? stored);
  const { problem, marked: output, defaults = [], hidden: paths = [] } = fitOf(table, "", data);
  const hidden = paths.map((path) => shortened(path.join(".")));
  if (problem !== undefined) return { problem, hidden };
  return { ...outcome, hidden, defaults, output, data };
}

/** Encodes the row after each migration, so that the next one sees the same whether or not the row was stored in between. */
function migrate(
  all: readonly Migration[],
  key: string,
  stored: StoredValue,
): Pick<Inspection, "migrated" | "steps" | "problem"> {
  const steps: StoredValue[] = [];
  let migrated = stored;
  for (const { name, run } of all) {
    try {
      const result = run(fromStored(migrated) as never, key);
      // `toStored` refuses it, and its rejection must not end the process.
      if (isPromise(result)) result.then(undefined, () => undefined);
      migrated = toStored(result, "its result");
      steps.push(migrated);
    } catch (error) {
      const why = attempt(() => shortened(messageOf(error)));
      return { problem: `fails the migration "${name}" (${why})` };
    }
  }
  return all.length === 0 ? {} : { migrated, steps };
}

function outputOf(parse: Parse, key: string, data: unknown): unknown {
  const name = `the value of ${format(key)}`;
  try {
    return parse(name, data);
  } catch (error) {
    // Records and strict objects can refuse the symbol of the hidden fields.
    if (attempt(() => toStored(data)) === undefined || !isMarked(data)) throw error;
    return parse(name, bare(data));
  }
}

/** Applies the schema to a row. A problem names only paths, because the messages of schemas can contain personal data. */
export function fitOf({ parse, indexes = [] }: RowRules, prefix: string, data: unknown): Fit {
  let output: unknown;
  try {
    output = parse === undefined ? data : parse("the row", snapshotOf(data));
  } catch (error) {
    const path = isRaftError(error) ? error.issues?.[0]?.path : undefined;
    return { problem: `does not fit its schema${placeOf(path)}` };
  }
  if (isSame(data, output)) return { marked: output };
  const found = new Comparison(prefix, data, output);
  if (found.changed !== undefined || output === undefined)
    return { problem: `is changed by its schema${placeOf(found.changed)}` };
  // Indexes are made from the stored fields, so they would not find the row under its default.
  for (const [[name = "", ...rest], value] of found.defaults)
    if (rest.length === 0 && value !== null && indexes.some(({ fields }) => fields.includes(name)))
      return { problem: `needs a default for the indexed field ${name}` };
  return found;
}

function placeOf(path: readonly (string | number)[] = []): string {
  return path.length === 0 ? "" : ` at ${shortened(path.join("."))}`;
}

function shortened(text: string): string {
  return text.slice(0, DETAIL_LENGTH).toWellFormed();
}

/** Returns a function that checks data with the schema, or `undefined` if there is no schema. Throws `RAFT_INVALID_OPTION`. */
export function parserOf(schema: unknown): Parse | undefined {
  if (schema === undefined) return undefined;
  const parse = parserFor(schema);
  return (name, data) => {
    const output = parse(name, data);
    // Libraries put the same objects of a default into each output. Data with a cycle has no copy.
    return attempt(() => snapshotOf(output)) ?? output;
  };
}
