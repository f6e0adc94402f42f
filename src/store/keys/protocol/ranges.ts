/** The options and pages of key ranges. Clients, tables and the queries of modules all use these types. */

import { rejection } from "../../../raft/errors.ts";
import {
  copyOfOptions,
  optional,
  validateOptions,
  type Rules,
} from "../../../raft/util/check-options.ts";
import { itemsOf } from "../../../raft/util/promises.ts";
import { keyQueries, MAX_RANGE_LIMIT, type RangeQuery } from "./keys.ts";
import { endOfPrefix, MAX_KEY_LENGTH, textUpTo } from "../../protocol/values.ts";

/**
 * Selects keys in the order of their UTF-16 code units. A key must match all options that are given. Like keys, the strings in these
 * options must not contain a lone surrogate.
 */
export interface ScanOptions {
  /** Selects only keys that start with this prefix. */
  readonly prefix?: string | undefined;
  /** Lowest key, inclusive. */
  readonly start?: string | undefined;
  /** Upper end of the range, exclusive. */
  readonly end?: string | undefined;
  /** The value of `next` in the previous page of the same range. */
  readonly after?: string | undefined;
  /** Whether the keys come in descending order. Default false. */
  readonly reverse?: boolean | undefined;
}

/** Selects a page of keys. */
export interface RangeOptions extends ScanOptions {
  /** Maximum number of keys in the page, from 1 to 1000. Default 100. */
  readonly limit?: number | undefined;
}

/** A page of a range. */
export interface RangePage<Entry> {
  /** The keys and their values, in the requested order. */
  readonly entries: readonly Entry[];
  /** The last key of this page (for an index, a cursor), or `undefined` at the end of the range. Pass it as `after` to get the next page. */
  readonly next: string | undefined;
  /** Whether there is a next page. */
  readonly more: boolean;
}

const { limit: _, ...withoutLimit } = keyQueries.range;
const text = optional(textUpTo(MAX_KEY_LENGTH));
const scanRules = { prefix: text, after: text, ...withoutLimit };
export const rangeRules = { ...scanRules, limit: keyQueries.range.limit };

/** Returns the query for a range. Its keys are relative to the prefix `base`. Throws `RAFT_INVALID_COMMAND`. */
export function rangeQuery(range: RangeOptions, base: string = ""): RangeQuery {
  checkRange(range, rangeRules);
  return boundsOf(range, base);
}

/** Like `rangeQuery`, for options that are valid. */
export function boundsOf(range: RangeOptions, base: string): RangeQuery {
  const { prefix = "", after, limit = 100, reverse = false } = range;
  const starts = [prefix, range.start, reverse || after === undefined ? undefined : `${after}\0`];
  const ends = [range.end, reverse ? after : undefined];
  const within = (keys: readonly (string | undefined)[]): string[] =>
    keys.flatMap((key) => (key === undefined ? [] : base + key));
  const last = base + prefix === "" ? [] : [endOfPrefix(base + prefix)];
  // The default order of texts is that of the keys.
  const [start, end] = [within(starts).toSorted().at(-1), [...within(ends), ...last].toSorted()[0]];
  return { type: "range", start, end, limit, reverse };
}

/** Builds a page from the entries, and removes the prefix `base` from their keys. */
export function pageOf<Entry extends { readonly key: string }>(
  found: readonly Entry[],
  more: boolean,
  base: string = "",
): RangePage<Entry> {
  const relative = (entry: Entry): Entry => ({ ...entry, key: entry.key.slice(base.length) });
  const entries = base === "" ? found : found.map(relative);
  return { entries, next: more ? entries.at(-1)?.key : undefined, more };
}

/**
 * Yields the entries of all pages. Reads the next page only when the caller has consumed the previous page. Such a caller probably wants
 * many entries, so each page may be twice as long as the previous one.
 */
export function allPages<Entry, Range extends Pick<ScanOptions, "after">>(
  given: Range,
  firstLimit: number,
  read: (range: Range & { readonly limit: number }) => Promise<RangePage<Entry>>,
  rules: Rules = scanRules,
): AsyncIterableIterator<Entry, undefined> {
  const range = copyOfOptions(given, rules);
  async function* pages(): AsyncGenerator<readonly Entry[]> {
    checkRange(range, rules);
    let [after, limit] = [range.after, firstLimit];
    do {
      const { entries, next } = await read({ ...range, after, limit });
      yield entries;
      after = next;
      limit = Math.min(Math.max(firstLimit, 2 * entries.length), MAX_RANGE_LIMIT);
    } while (after !== undefined);
  }
  return itemsOf(pages());
}

/** Throws `RAFT_INVALID_COMMAND` if the options of a range break the rules. */
export function checkRange(range: unknown, rules: Rules): void {
  const problems = validateOptions("range", range, rules);
  if (problems.length > 0) throw rejection("RAFT_INVALID_COMMAND", problems.join("; "));
}
