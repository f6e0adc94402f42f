/**
 * The short form of the usual effects in a shared entry: reads of rows, puts without options, and a returned value.
 *
 * ```
 * [ number of reads, returned value, by, (key, value, log index) of each read ..., (key, value) of each put ... ]
 * ```
 *
 * The general rules look up each field by its name. For a small command, that costs every member more than applying it.
 */

import { arrayFrom, malformed, naturalFrom } from "../../raft/codec/msgpack.ts";
import { pack, unpack } from "../../raft/codec/rules.ts";
import { NO_PROBLEMS } from "../../raft/util/check-options.ts";
import type { Rule } from "../../raft/util/check-options.ts";
import { MAX_TRANSACTION_ITEMS } from "./transactions.ts";
import { isKey, isValue, isWellFormed } from "./values.ts";

/** The fields of effects and of their items, before they are checked. */
type Unchecked = Readonly<Record<string, unknown>> | undefined;

interface Usual {
  readonly reads: readonly { key: unknown; value: unknown; index: unknown }[];
  readonly operations: readonly { type: "put"; key: unknown; value: unknown }[];
  readonly outcome: { readonly type: "returned"; readonly value: unknown };
  readonly by: { readonly machine: unknown; readonly version: unknown } | undefined;
}

/** Number of items before the reads. */
const HEAD = 3;

/** Extends the rule for effects. It accepts the same values, but checks and packs the usual ones faster. */
export function withShortEffects<Effects>(general: Rule<Effects>): Rule<Effects> {
  const check: Rule = (name, given) => (isUsual(given) ? NO_PROBLEMS : general(name, given));
  return Object.assign(check, general, {
    pack: (given: unknown) => (isUsual(given) ? packUsual(given) : pack(general, given)),
    unpack(packed: unknown) {
      const items = arrayFrom(packed);
      return typeof items[0] === "number" ? unpackUsual(items) : unpack(general, packed);
    },
  });
}

/** Returns whether these effects are valid, and have nothing that the short form lacks. */
function isUsual(given: unknown): given is Usual {
  const { reads, operations, outcome, by, entries } = (given as Unchecked) ?? {};
  if (!Array.isArray(reads) || !Array.isArray(operations) || entries !== undefined) return false;
  const { type, value } = (outcome as Unchecked) ?? {};
  return (
    type === "returned" &&
    (value === undefined || isValue(value)) &&
    (by === undefined || isAuthor(by as Unchecked)) &&
    reads.length + operations.length <= MAX_TRANSACTION_ITEMS &&
    reads.every(isUsualRead) &&
    operations.every(isUsualPut)
  );
}

function isAuthor(by: Unchecked): boolean {
  const { machine, version } = by ?? {};
  return isWellFormed(machine) && machine.length <= 256 && isNatural(version);
}

function isUsualRead(read: Unchecked): boolean {
  const { key, value, index, digest } = read ?? {};
  const isValid = isKey(key) && (value === undefined || isValue(value));
  return isValid && (index === undefined || isNatural(index)) && digest === undefined;
}

function isUsualPut(operation: Unchecked): boolean {
  if (operation?.["type"] !== "put") return false;
  // So an option that a later version adds cannot get lost.
  for (const name in operation)
    if (name !== "type" && name !== "key" && name !== "value" && operation[name] !== undefined)
      return false;
  return isKey(operation["key"]) && isValue(operation["value"]);
}

function isNatural(given: unknown): boolean {
  return Number.isSafeInteger(given) && (given as number) >= 0;
}

function packUsual({ reads, operations, outcome, by }: Usual): unknown[] {
  const items = [reads.length, outcome.value, by && [by.machine, by.version]];
  for (const { key, value, index } of reads) items.push(key, value, index);
  for (const { key, value } of operations) items.push(key, value);
  return items;
}

function unpackUsual(items: readonly unknown[]): Usual {
  const end = HEAD + 3 * naturalFrom(items[0]);
  const author = items[2] === undefined ? undefined : arrayFrom(items[2]);
  const fits = end <= items.length && (items.length - end) % 2 === 0;
  if (!fits || (author?.length ?? 2) !== 2) throw malformed("effects");
  const reads: Usual["reads"][number][] = [];
  const operations: Usual["operations"][number][] = [];
  for (let at = HEAD; at < end; at += 3)
    reads.push({ key: items[at], value: items[at + 1], index: items[at + 2] });
  for (let at = end; at < items.length; at += 2)
    operations.push({ type: "put", key: items[at], value: items[at + 1] });
  const by = author && { machine: author[0], version: author[1] };
  return { reads, operations, outcome: { type: "returned", value: items[1] }, by };
}
