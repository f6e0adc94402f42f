/** The queries for keys: reads that do not go through the log. */

import { isWellFormed, keyFrom } from "./values.ts";
import { rejection } from "../../errors.ts";
import { integer, must, optional, trueOrFalse, validateOptions } from "../../util/check-options.ts";
import { ruleOf } from "../../util/typed-rules.ts";

/** Maximum value of `limit`. */
const MAX_RANGE_LIMIT = 1000;

/**
 * Maximum total length of the keys and values in the answer to a range query, in bytes or characters. The answer can
 * exceed it only if it has a single entry.
 */
export const MAX_RANGE_BYTES: number = 256 * 1024;

/** Reads a single key. */
interface GetQuery {
  readonly type: "get";
  readonly key: string;
}

/**
 * Selects keys by their position in the order of UTF-16 code units. Like a key, a bound must not contain a lone
 * surrogate.
 */
export interface RangeOptions {
  /** First key, inclusive. Default: the first key of the store. */
  readonly start?: string | undefined;
  /** End of the range, exclusive. Default: the range includes the last key of the store. */
  readonly end?: string | undefined;
  /** Maximum number of keys in the result, from 1 to 1000. Default 100. */
  readonly limit?: number | undefined;
  /** Whether to return the keys in descending order, starting from the end of the range. Default false. */
  readonly reverse?: boolean | undefined;
}

/** Reads the keys of a range. See `KvRange.more` for how to continue after an incomplete answer. */
export interface RangeQuery extends RangeOptions {
  readonly type: "range";
  readonly limit: number;
  readonly reverse: boolean;
}

export type KvQuery = GetQuery | RangeQuery;

/** A bound need not be a valid key: it can be empty, or longer than a key. */
const bound = optional(must<string>("a string without a lone surrogate", isWellFormed));

export const keyQueries = {
  get: { key: ruleOf(keyFrom) },
  range: { start: bound, end: bound, limit: integer(1, MAX_RANGE_LIMIT), reverse: trueOrFalse },
};

/** Checks the options of a range and adds the defaults. Throws `RAFT_INVALID_COMMAND`. */
export function rangeQuery(range: RangeOptions): RangeQuery {
  const problems = validateOptions("range", range, keyQueries.range);
  if (problems.length > 0) throw rejection("RAFT_INVALID_COMMAND", problems.join("; "));
  const { start, end, limit = 100, reverse = false } = range;
  return { type: "range", start, end, limit, reverse };
}
