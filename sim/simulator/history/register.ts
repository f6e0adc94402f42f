/**
 * A sequential specification of one key of the store, independent of the store's own code. Histories are compared with
 * it.
 *
 * `execute` is the specification. `RegisterModel` adapts it to the search, which needs small integers for states and
 * operations.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import type {
  Call,
  Found,
  HistoryExpectation,
  HistoryValue,
  Operation,
  Result,
} from "./history.ts";
import { Observable } from "./observable.ts";
import { REFUSED, type SequentialModel } from "./search.ts";

export const ABSENT: Found = Object.freeze({ value: undefined, index: undefined });

export interface Execution {
  readonly status: "ok" | "mismatch" | "wrong-type" | "too-large";
  /** The state of the key after the call. */
  readonly after: Found;
}

/**
 * Executes a call on a key with the state `before`. `index` is the log index of the call, if known. Strings have no
 * maximum length here, so an append never returns `"too-large"`.
 */
export function execute(call: Call, before: Found, index: LogIndex | undefined): Execution {
  switch (call.op) {
    case "get":
      return { status: "ok", after: before };
    case "put":
      return written(call.value, index);
    case "delete":
      return written(undefined, index);
    case "cas":
      return meets(call.expected, before)
        ? written(call.value, index)
        : { status: "mismatch", after: before };
    case "append":
      return typeof before.value === "number"
        ? { status: "wrong-type", after: before }
        : written((before.value ?? "") + call.value, index);
    case "increment":
      return incremented(before, call.value, index);
  }
}

function incremented(before: Found, by: number, index: LogIndex | undefined): Execution {
  const from = before.value ?? 0;
  if (typeof from !== "number" || !Number.isSafeInteger(from)) {
    return { status: "wrong-type", after: before };
  }
  const sum = from + by;
  return Number.isSafeInteger(sum) ? written(sum, index) : { status: "too-large", after: before };
}

function written(value: HistoryValue | undefined, index: LogIndex | undefined): Execution {
  return { status: "ok", after: value === undefined ? ABSENT : { value, index } };
}

function meets(expected: HistoryExpectation, before: Found): boolean {
  switch (expected.type) {
    case "absent":
      return before.value === undefined;
    case "value":
      return before.value === expected.value;
    case "index":
      return before.value !== undefined && before.index === expected.index;
  }
}

/** Whether a reported state can be the actual one. Indexes are only compared if both are known. */
function agrees(told: Found, there: Found): boolean {
  return (
    told.value === there.value &&
    (told.index === undefined || there.index === undefined || told.index === there.index)
  );
}

/**
 * Returns the state after a call if the call can have `result` on a key with the state `before`, otherwise `undefined`.
 * Without a result, only a successful call counts: a failed one changes nothing, so it need not be considered.
 */
export function explain(call: Call, result: Result | undefined, before: Found): Found | undefined {
  if (result?.previous !== undefined && !agrees(result.previous, before)) return undefined;
  if (result?.status === "too-large" && call.op === "append") return before;

  if (call.op === "cas" && call.expected.type === "index" && isOfUnknownWrite(before)) {
    // The index of an unknown write is not known, so the result is accepted as it is.
    const took = result === undefined || result.status === "ok";
    return took ? written(call.value, result?.index).after : before;
  }
  const { status, after } = execute(call, before, result?.index);
  return status === (result?.status ?? "ok") ? after : undefined;
}

function isOfUnknownWrite(found: Found): boolean {
  return found.value !== undefined && found.index === undefined;
}

/**
 * The operations of one key in the form that the search needs. States are numbers that stand for a `Found`, operations
 * are positions in the list.
 */
export class RegisterModel implements SequentialModel {
  readonly initialState: number;
  readonly #operations: readonly Operation[];
  readonly #states: Found[] = [];
  /** State numbers by value and index. */
  readonly #ids = new Map<HistoryValue | undefined, Map<LogIndex | undefined, number>>();
  readonly #observable: Observable;
  /**
   * Whether states with equal values but different indexes are distinguished. Only necessary if a result or a
   * compare-and-set contains an index.
   */
  readonly #hasIndexes: boolean;

  constructor(operations: readonly Operation[]) {
    this.#operations = operations;
    this.#observable = new Observable(operations);
    this.#hasIndexes = operations.some(
      ({ call, result }) =>
        result?.previous?.index !== undefined ||
        (call.op === "cas" && call.expected.type === "index"),
    );
    this.initialState = this.#idOf(ABSENT);
  }

  /** Returns the state with this number. */
  stateAt(state: number): Found {
    return this.#states[state] ?? ABSENT;
  }

  step(state: number, operation: number): number {
    const { call, result } = this.#at(operation);
    const after = explain(call, result, this.stateAt(state));
    if (after === undefined) return REFUSED;
    // No operation can see the written value, so the write can be left out.
    if (result === undefined && !this.#observable.has(after.value)) return REFUSED;
    return this.#idOf(after);
  }

  isReadOnly(operation: number): boolean {
    const { call, result } = this.#at(operation);
    return result !== undefined && (call.op === "get" || result.status !== "ok");
  }

  isBlind(operation: number): boolean {
    const { call, result } = this.#at(operation);
    return (call.op === "put" || call.op === "delete") && result?.previous === undefined;
  }

  likeness(operation: number): string {
    return JSON.stringify(this.#at(operation).call);
  }

  #at(operation: number): Operation {
    const found = this.#operations[operation];
    if (found === undefined) throw new RangeError(`unknown operation ${operation}`);
    return found;
  }

  #idOf(found: Found): number {
    const index = this.#hasIndexes ? found.index : undefined;
    let ids = this.#ids.get(found.value);
    if (ids === undefined) {
      ids = new Map();
      this.#ids.set(found.value, ids);
    }
    let id = ids.get(index);
    if (id === undefined) {
      id = this.#states.length;
      this.#states.push({ value: found.value, index });
      ids.set(index, id);
    }
    return id;
  }
}
