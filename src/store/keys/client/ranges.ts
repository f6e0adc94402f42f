/** Reads and deletes ranges of keys. All keys are relative to the prefix `base`, which is a table's prefix or empty. */

import { callRules, checkOptions, withOptions } from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { rejection } from "../../../raft/errors.ts";
import { allPages, pageOf, rangeQuery } from "../protocol/ranges.ts";
import type { RangeOptions, RangePage, ScanOptions } from "../protocol/ranges.ts";
import type { KeyEntry } from "../../protocol/results.ts";
import type { PlainValue } from "../../protocol/values.ts";
import { partialFailure, type StoreCalls } from "../../client/calls.ts";
import { readUntyped } from "./keys.ts";

/** The result of `range`. A page has fewer keys than its `limit` if it would exceed about 256 KiB. */
export interface RangeResult<Value = PlainValue> extends RangePage<KeyEntry<Value>> {
  /** The page reflects all writes up to this log index. */
  readonly index: LogIndex;
}

export async function readRange(
  store: StoreCalls,
  base: string,
  range: RangeOptions,
  options: ReadOptions | undefined,
  read = readUntyped,
): Promise<RangeResult> {
  const { index, answer } = await store.ask(rangeQuery(range, base), options);
  const entries = answer.entries.map(({ migration, ...entry }) => {
    const key = entry.key.slice(base.length);
    return { ...entry, key, value: read(key, entry.value, migration) as PlainValue };
  });
  return { index, ...pageOf(entries, answer.more) };
}

export function scanRange(
  store: StoreCalls,
  base: string,
  range: ScanOptions,
  options: ReadOptions | undefined,
  read = readUntyped,
): AsyncIterableIterator<KeyEntry<PlainValue>> {
  return allPages(range, store.bounds.itemsPerPart, (page) =>
    readRange(store, base, page, options, read),
  );
}

/** Deletes all keys with a prefix, page by page. Returns the number of deleted keys. */
export async function deletePrefix(
  store: StoreCalls,
  base: string,
  prefix: string,
  options: CallOptions = {},
): Promise<number> {
  let [total, after] = [0, undefined as string | undefined];
  try {
    do {
      const { count, next } = await deletePart(store, base, prefix, after, options);
      [total, after] = [total + count, next];
    } while (after !== undefined);
    return total;
  } catch (cause) {
    throw total === 0 ? cause : partialFailure(`${total} keys were deleted`, cause);
  }
}

/** Deletes one page of the keys with a prefix, in one transaction. */
export async function deletePart(
  store: StoreCalls,
  base: string,
  prefix: string,
  after: string | undefined,
  options: CallOptions = {},
): Promise<{ readonly count: number; readonly next: string | undefined }> {
  checkOptions(options, callRules);
  // A missing variable must not delete the whole store.
  if (typeof prefix !== "string" || base + prefix === "")
    throw rejection(
      "RAFT_INVALID_COMMAND",
      `the prefix must be a text that is not empty, not ${format(prefix)}`,
    );
  const query = rangeQuery({ prefix, after, limit: store.bounds.itemsPerPart }, base);
  const { entries, more } = (
    await store.ask(query, withOptions(options, { consistency: "linearizable" } as const))
  ).answer;
  const then = entries.map(({ key }) => ({ type: "delete", key }) as const);
  if (then.length > 0) await store.call({ type: "transaction", when: [], then, else: [] }, options);
  return { count: then.length, next: pageOf(entries, more, base).next };
}
