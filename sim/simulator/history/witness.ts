/**
 * A fast check of long histories. Each result contains a log index, so there is no need to search for an order. Sorted
 * by log index, the results must equal those of a replay, and no operation may have ended before an earlier one in that
 * order began. The check only takes as long as sorting, for all keys together.
 *
 * It is stricter than linearizability, because it relies on the reported indexes. A history that it accepts is
 * linearizable. One that it rejects can be checked again with `checkLinearizability`.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import { resolveUnknown } from "./golden-log.ts";
import type { GoldenCommand, GoldenViolation, PlacedOperation } from "./golden-log.ts";
import { isWrite, type Found, type Operation } from "./history.ts";
import { ABSENT, execute, explain } from "./register.ts";

export interface WitnessOptions {
  /**
   * All executed commands in ascending order of index, including those with an unknown outcome. Without it, a key is
   * undecided if its results can only be explained by unknown writes.
   */
  readonly golden?: readonly GoldenCommand[];
}

type WitnessViolation =
  /** `operation` has the higher index, but ended before `earlier` began. */
  | { readonly type: "order"; readonly earlier: Operation; readonly operation: Operation }
  /** The result differs from that of a replay, which has reached `state` at this index. */
  | { readonly type: "answer"; readonly operation: Operation; readonly state: Found }
  /** Two writes were reported with the same index, and they are not puts of different keys. */
  | { readonly type: "shared-index"; readonly earlier: Operation; readonly operation: Operation }
  | GoldenViolation;

export type WitnessVerdict =
  | { readonly type: "linearizable"; readonly placed: number }
  | { readonly type: "violation"; readonly violation: WitnessViolation }
  /**
   * These keys may have a visible unknown write, or have a result without an index. Use `checkLinearizability` for
   * them.
   */
  | { readonly type: "undecided"; readonly keys: readonly string[] };

/**
 * Checks a history, whose operations may be in any order. Local reads may be stale, but must return a state that
 * existed at their index, and not one from the future.
 */
export function checkWitness(
  history: readonly Operation[],
  { golden }: WitnessOptions = {},
): WitnessVerdict {
  const { placed, unknown, rejected, unplaceable } = sort(history);
  let order = byIndex(placed);
  if (golden !== undefined) {
    if (unplaceable.some(({ call }) => isWrite(call))) {
      throw new TypeError("with a golden log, every result of a write names its index");
    }
    const answered = order.filter(({ operation }) => isWrite(operation.call));
    const resolution = resolveUnknown(golden, { answered, unknown, rejected });
    if (resolution.type !== "resolved") return { type: "violation", violation: resolution };
    if (resolution.placed.length > 0) order = byIndex([...order, ...resolution.placed]);
  }
  const violation = misplaced(order);
  if (violation !== undefined) return { type: "violation", violation };

  const open =
    golden === undefined ? new Set(unknown.map(({ call }) => call.key)) : new Set<string>();
  return replay(order, open, new Set(unplaceable.map(({ call }) => call.key)));
}

interface SortedHistory {
  readonly placed: PlacedOperation[];
  readonly unknown: Operation[];
  readonly rejected: Operation[];
  readonly unplaceable: Operation[];
}

function sort(history: readonly Operation[]): SortedHistory {
  const sorted: SortedHistory = { placed: [], unknown: [], rejected: [], unplaceable: [] };
  for (const operation of history) {
    const { call, result } = operation;
    if (result === undefined) {
      if (isWrite(call)) sorted.unknown.push(operation);
    } else if (result.status === "rejected") {
      if (isWrite(call)) sorted.rejected.push(operation);
    } else if (result.index === undefined) sorted.unplaceable.push(operation);
    else sorted.placed.push({ operation, index: result.index });
  }
  return sorted;
}

/** Sorts by index. At the same index, the write comes before the reads. */
function byIndex(placed: readonly PlacedOperation[]): readonly PlacedOperation[] {
  const lowest = placed.reduce((least, { index }) => Math.min(least, index), Infinity);
  // Sorting numbers that combine index and position is ten times faster than sorting with a comparison function.
  const keys = new Float64Array(placed.length);
  for (const [position, { operation, index }] of placed.entries()) {
    const place = 2 * (index - lowest) + (isWrite(operation.call) ? 0 : 1);
    keys[position] = place * placed.length + position;
    if (place * placed.length > Number.MAX_SAFE_INTEGER - position) {
      throw new RangeError(`${placed.length} operations are spread over too many log indexes`);
    }
  }
  return Array.from(keys.toSorted(), (key) => placed[key % placed.length] ?? unplaced());
}

function unplaced(): never {
  throw new RangeError("position out of range");
}

function misplaced(order: readonly PlacedOperation[]): WitnessViolation | undefined {
  /**
   * `latest` is the operation that began last among those with a lower index. `latestHere` is the same among the reads
   * at the current index, whose order is free.
   */
  let latest: Operation | undefined;
  let latestHere: Operation | undefined;
  let indexHere: LogIndex = -1;
  let writesHere: Operation[] = [];
  for (const { operation, index } of order) {
    if (index !== indexHere) {
      latest = laterOf(latest, latestHere);
      latestHere = undefined;
      indexHere = index;
      writesHere = [];
    }
    if (latest !== undefined && operation.end !== undefined && operation.end < latest.start) {
      return { type: "order", earlier: latest, operation };
    }
    if (isWrite(operation.call)) {
      const earlier = writesHere.find((other) => !canShareIndex(other, operation));
      if (earlier !== undefined) return { type: "shared-index", earlier, operation };
      writesHere.push(operation);
      latest = laterOf(latest, operation);
    } else if (!isLocal(operation)) latestHere = laterOf(latestHere, operation);
  }
  return undefined;
}

function canShareIndex({ call: left }: Operation, { call: right }: Operation): boolean {
  return left.op === "put" && right.op === "put" && left.key !== right.key;
}

function laterOf(left: Operation | undefined, right: Operation | undefined): Operation | undefined {
  if (left === undefined || right === undefined) return left ?? right;
  return right.start > left.start ? right : left;
}

function isLocal({ call }: Operation): boolean {
  return call.op === "get" && call.consistency === "local";
}

/** `open`: keys with writes of unknown index. `undecided`: keys that are skipped. */
function replay(
  order: readonly PlacedOperation[],
  open: ReadonlySet<string>,
  undecided: Set<string>,
): WitnessVerdict {
  const states = new Map<string, Found>();
  for (const { operation, index } of order) {
    const { call, result } = operation;
    if (undecided.has(call.key)) continue;
    const before = states.get(call.key) ?? ABSENT;
    const after =
      result === undefined ? execute(call, before, index).after : explain(call, result, before);
    if (after !== undefined) {
      if (after !== before) states.set(call.key, after);
    } else if (open.has(call.key)) undecided.add(call.key);
    else return { type: "violation", violation: { type: "answer", operation, state: before } };
  }
  return undecided.size > 0
    ? { type: "undecided", keys: [...undecided] }
    : { type: "linearizable", placed: order.length };
}
