/**
 * Converts between the stored rows of a table and the values that typed code sees. All typed reads and writes pass this file, in clients and
 * in members. `apply` never does.
 *
 * A row fits if the schema accepts it, changes none of its values, and fills in no indexed field. Other rows are misfits.
 */

import { isRaftError, rejection } from "../../raft/errors.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { format } from "../../raft/util/check-options.ts";
import { attempt } from "./error-fields.ts";
import { bare, Comparison, isMarked, isSame, markedMisfit, withHidden } from "./hidden-fields.ts";
import type { Parse } from "./schemas.ts";
import { fromStored, orInvalid, toStored, valueToJson } from "./values.ts";
import type { PlainValue, StoredValue } from "./values.ts";

/** The parts of a `TableDefinition` that concern its rows. */
interface RowRules {
  readonly parse?: Parse | undefined;
  readonly indexes?: readonly { readonly fields: readonly string[] }[];
}

/** A table, with the prefix of its keys. */
export interface RowType extends RowRules {
  readonly prefix: string;
}

/** Returns the value of a row for a caller. The key lacks the prefix. */
export type ReadRow = (key: string, stored: StoredValue) => unknown;

/** The findings of `inspectRow`. */
export interface Inspection {
  /** Says why commands cannot read the row, as in "does not fit its schema at cents". */
  readonly problem?: string;
  /** The fields that the schema fills in, with their values. Equal defaults give the same text. */
  readonly defaults?: string;
  readonly hasHidden: boolean;
}

type Fit = Partial<Pick<Comparison, "marked" | "defaults" | "hasHidden">> & { problem?: string };

/** Number of misfits after which a logger gets no further ones. */
const LOGGED_MISFITS = 100;

const logged = new WeakMap<Logger, Set<string>>();

/** Reads a row for a command or a transaction. Throws `RAFT_OTHER_RELEASE` for a misfit, unless `onMisfit` takes the message. */
export function readRow(
  type: RowType,
  key: string,
  stored: StoredValue,
  onMisfit?: (text: string) => void,
): unknown {
  const data = fromStored(stored);
  if (type.parse === undefined) return data;
  const { marked, problem } = fitOf(type, type.prefix, data);
  if (problem === undefined) return marked;
  const text = `the row ${format(type.prefix + key)} ${problem}: correct the row or the schema, or add a migration`;
  if (onMisfit === undefined) throw rejection("RAFT_OTHER_RELEASE", text);
  onMisfit(text);
  return markedMisfit(type.prefix, data);
}

/** Returns the function for all other reads. It returns a misfit as it is and logs it once, so that one row breaks no list. */
export function lenientReader(type: RowType, logger: Logger | undefined): ReadRow {
  const onMisfit = (text: string): void => {
    if (logger === undefined) return;
    const known = logged.get(logger) ?? new Set();
    if (known.has(text) || known.size === LOGGED_MISFITS) return;
    logged.set(logger, known.add(text));
    logger.warn(text);
  };
  return (key, stored) => readRow(type, key, stored, onMisfit);
}

/** Returns the value to store for a key of the store: the schema's output, with the hidden fields. Throws `RAFT_INVALID_COMMAND`. */
export function rowToStore(type: RowType, key: string, data: unknown): StoredValue {
  const { parse, prefix } = type;
  const output = parse === undefined ? data : outputOf(parse, key, data);
  const visible = orInvalid(() => toStored(output), `${key}: `);
  if (parse === undefined || isSame(data, output)) return visible;
  const whole = orInvalid(() => toStored(withHidden(prefix, data, output)), `${key}: `);
  const { problem } = fitOf(type, prefix, fromStored(whole));
  if (problem === undefined) return whole;
  const text = `the row ${format(key)} could not be read again, because it ${problem}`;
  const advice = "transform the value before you write it, and not in the schema of the table";
  throw rejection("RAFT_INVALID_COMMAND", `${text}: ${advice}`);
}

/** Describes how code with this table would read a row. Never throws. */
export function inspectRow(table: RowRules, _key: string, stored: StoredValue): Inspection {
  const { problem, defaults = [], hasHidden = false } = fitOf(table, "", fromStored(stored));
  if (problem !== undefined) return { problem, hasHidden };
  const filled = Object.fromEntries(defaults.map(([path, value]) => [path.join("."), value]));
  const text = defaults.length > 0 && attempt(() => valueToJson(filled as PlainValue));
  return { hasHidden, ...(text && { defaults: text }) };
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
function fitOf({ parse, indexes = [] }: RowRules, prefix: string, data: unknown): Fit {
  let output: unknown;
  try {
    output = parse === undefined ? data : parse("the row", data);
  } catch (error) {
    const path = isRaftError(error) ? error.issues?.[0]?.path : undefined;
    return { problem: `does not fit its schema${placeOf(path)}` };
  }
  if (output === data || isSame(data, output)) return { marked: output };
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
  return path.length === 0 ? "" : ` at ${path.join(".")}`;
}
