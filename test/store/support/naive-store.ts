/** A simple but slow model of the store: maps, which are copied for each transaction. */

import type { Moment } from "../../../src/store/state/moment.ts";
import type { StoreResult } from "../../../src/store/protocol/commands.ts";
import type {
  Expectation,
  KeyOperation,
  RangeQuery,
} from "../../../src/store/keys/protocol/keys.ts";
import type {
  KeyAnswer,
  KeyOperationResult,
  VersionedValue,
} from "../../../src/store/protocol/results.ts";
import type { StoredValue } from "../../../src/store/protocol/values.ts";
import type { KeyCommand } from "./histories.ts";

export class NaiveStore {
  state = new Map<string, VersionedValue>();
  /** Cluster time in milliseconds up to which a key exists. */
  ends = new Map<string, number>();

  apply(command: KeyCommand, moment: Moment): StoreResult {
    for (const [key, end] of this.ends) if (moment.time > end) this.#delete(key);
    if (command.type !== "transaction")
      return this.#resultFor(command, this.operate(command, moment), moment);
    const [state, ends] = [new Map(this.state), new Map(this.ends)];
    const failedCondition = command.when.findIndex(
      ({ key, expected }) => !holds(expected, this.state.get(key)),
    );
    const current = this.state.get(command.when[failedCondition]?.key ?? "");
    const branch = failedCondition === -1 ? "then" : "else";
    const results: KeyOperationResult[] = [];
    // The histories have no jobs.
    const operations = command[branch] as readonly KeyOperation[];
    for (const [failedAt, operation] of operations.entries()) {
      const cause = this.operate(operation, moment);
      if (cause.status !== "ok") {
        [this.state, this.ends] = [state, ends];
        return { status: "aborted", branch, failedAt, cause };
      }
      results.push(this.#resultFor(operation, cause, moment));
    }
    if (branch === "then") return { status: "committed", results };
    return { status: "conflict", failedAt: failedCondition, current, results };
  }

  query(query: KeyQuery): KeyAnswer {
    if (query.type === "get") return { type: "get", found: this.state.get(query.key) };
    const { start, end, limit, reverse } = query;
    const all = [...this.state]
      .map(([key, versioned]) => ({ key, ...versioned }))
      .filter(({ key }) => start === undefined || !(key < start))
      .filter(({ key }) => end === undefined || key < end)
      .toSorted((left, right) => (left.key < right.key ? -1 : 1));
    if (reverse) all.reverse();
    return { type: "range", entries: all.slice(0, limit), more: all.length > limit };
  }

  operate(operation: KeyOperation, { index, time }: Moment): KeyOperationResult {
    const { key } = operation;
    const previous = this.state.get(key);
    const next = effectOf(operation, previous);
    if (typeof next === "object" && "failure" in next) return { status: next.failure, previous };
    if (next === "keep") return { status: "ok", previous };
    const end =
      operation.type === "append" || operation.type === "increment"
        ? this.ends.get(key)
        : undefined;
    this.#delete(key);
    if (next.value !== undefined) this.state.set(key, { value: next.value, modifiedIndex: index });
    if (end !== undefined) this.ends.set(key, end);
    if ("ttlMs" in operation && operation.ttlMs !== undefined)
      this.ends.set(key, time + operation.ttlMs);
    return { status: "ok", previous };
  }

  #delete(key: string): void {
    this.state.delete(key);
    this.ends.delete(key);
  }

  /** Removes the previous value from a successful result, unless the operation returns it. Adds the lifetime of a key that was read. */
  #resultFor(
    operation: KeyOperation,
    result: KeyOperationResult,
    { time }: Moment,
  ): KeyOperationResult {
    if (result.status !== "ok") return result;
    if (operation.type === "get" || operation.type === "increment") {
      const end = this.ends.get(operation.key);
      return end === undefined ? result : { ...result, expiresInMs: Math.max(1, end - time) };
    }
    return "previous" in operation && operation.previous === true
      ? result
      : { status: "ok", previous: undefined };
  }
}

type Effect =
  | "keep"
  | { readonly value: StoredValue | undefined }
  | { readonly failure: "mismatch" | "wrong-type" | "too-large" };

function effectOf(operation: KeyOperation, previous: VersionedValue | undefined): Effect {
  const old = previous?.value;
  switch (operation.type) {
    case "get":
    case "expire":
      return "keep";
    case "put":
      return { value: operation.value === 0 ? 0 : operation.value };
    case "delete":
      return { value: undefined };
    case "compare-and-set": {
      if (!holds(operation.expected, previous)) return { failure: "mismatch" };
      return { value: operation.value === 0 ? 0 : operation.value };
    }
    case "append": {
      if (old === undefined) return { value: operation.value };
      if (typeof old === "string" && typeof operation.value === "string") {
        return { value: `${old}${operation.value}` };
      }
      if (old instanceof Uint8Array && operation.value instanceof Uint8Array) {
        return { value: Uint8Array.from([...old, ...operation.value]) };
      }
      return { failure: "wrong-type" };
    }
    case "increment": {
      const from = old ?? 0;
      if (typeof from !== "number" || !Number.isSafeInteger(from)) return { failure: "wrong-type" };
      const sum = from + operation.by;
      return Number.isSafeInteger(sum) ? { value: sum } : { failure: "too-large" };
    }
  }
}

function holds(expected: Expectation, found: VersionedValue | undefined): boolean {
  if (expected.type === "absent") return found === undefined;
  if (expected.type === "index") return found?.modifiedIndex === expected.modifiedIndex;
  return same(found?.value, expected.value);
}

function same(left: StoredValue | undefined, right: StoredValue): boolean {
  if (left instanceof Uint8Array && right instanceof Uint8Array) {
    return left.join() === right.join();
  }
  return JSON.stringify(left) === JSON.stringify(right);
}

/** A query for a key or a range. */
export type KeyQuery = { readonly type: "get"; readonly key: string } | RangeQuery;
