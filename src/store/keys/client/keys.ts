/** Options and results of the client's key operations, and their conversion from the members' answers. */

import {
  anything,
  callRules,
  must,
  trueOrFalse,
  validateOptions,
  type Rules,
  spreadable,
} from "../../../raft/util/check-options.ts";
import { isObject } from "../../../raft/util/objects.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { rejection } from "../../../raft/errors.ts";
import type { Applied } from "../../../raft/interfaces/results.ts";
import { isJobOperation } from "../../jobs/protocol/job-operations.ts";
import { expiryIn, keyOperations } from "../protocol/keys.ts";
import type { Change, Condition, Expectation, Expiry, KeyOperation } from "../protocol/keys.ts";
import type {
  KeyOperationResult,
  Lifetime,
  OperationResult,
  TransactionOutcome,
  VersionedValue,
} from "../../protocol/results.ts";
import type { TransactionCommand } from "../protocol/transactions.ts";
import { copyOf, fromStored, isTextOrBytes, orInvalid, toStored } from "../../protocol/values.ts";
import type { PlainValue, StoredValue } from "../../protocol/values.ts";
import { isErrorStatus, refusalError, withLifetime, type ErrorStatus } from "../../client/calls.ts";
import { jobOperation, jobRules, messageRules } from "../../jobs/protocol/job-arguments.ts";
import type { JobIds, JobWrite } from "../../jobs/protocol/job-arguments.ts";
import type { ReadRow } from "../../modules/protocol/rows.ts";

/** Options for a single write. */
export interface WriteOptions extends CallOptions {
  /**
   * Whether the result contains the value that the key had before, as `previous`. Default false, because values can be
   * large. A write that changes nothing always returns the current value.
   */
  readonly previous?: boolean | undefined;
}

/** Options for `put` and `compareAndSet`. Without `ttlMs`, `keepTtl` and `lease`, the write makes the key permanent. */
export interface PutOptions extends WriteOptions, Expiry {}

/** Options for `increment`. */
export interface IncrementOptions extends Omit<WriteOptions, "previous"> {
  /** Lifetime of the key in milliseconds if this call creates it, from 1 up to 100 years. A key that exists keeps its expiry. */
  readonly ttlMs?: number | undefined;
}

/** The result of a write. */
export interface WriteResult<Value = PlainValue> extends Pick<
  KeyOperationResult<Value>,
  "previous"
> {
  /** Log index of the write. Concurrent puts of other keys by the same client can share this index. */
  readonly index: LogIndex;
  /** `"ok"`, or the reason why the write has changed nothing. */
  readonly status: Exclude<KeyOperationResult["status"], ErrorStatus>;
}

/** The result of `increment`. */
export interface IncrementResult extends WriteResult, Lifetime {
  readonly status: "ok";
  /** The new number. */
  readonly value: number;
}

/** The result of `expire`. */
export interface ExpireResult {
  /** Log index of the change. */
  readonly index: LogIndex;
  /** `"not-found"` if the key does not exist. Then nothing has changed. */
  readonly status: "ok" | "not-found";
}

/** Several operations that take effect together or not at all. */
export interface Transaction {
  /** Conditions for `then`. All of them see the state before the transaction. Default: none. */
  readonly when?: readonly Condition<PlainValue>[] | undefined;
  /** Operations that run in order if all conditions hold. Each operation sees the effects of the earlier operations. */
  readonly then: readonly (KeyOperation<PlainValue> | JobWrite)[];
  /** Operations that run instead of `then` if a condition does not hold. Default: none. */
  readonly else?: readonly (KeyOperation<PlainValue> | JobWrite)[] | undefined;
}

/** The result of `transaction`, if it was called with lists of operations. */
export type TransactionResult = TransactionOutcome<PlainValue> & {
  /** Log index of the transaction. */
  readonly index: LogIndex;
};

export const writeRules: Rules<keyof WriteOptions> = { ...callRules, previous: trueOrFalse };
/** Rules for `PutOptions`. They accept any expiry, because `encodeCommand` checks it. */
export const putRules: Rules<keyof PutOptions> = {
  ...writeRules,
  ttlMs: anything,
  lease: anything,
  keepTtl: anything,
};

export const incrementRules: Rules<keyof IncrementOptions> = { ...callRules, ttlMs: anything };

export function changeFrom(options: PutOptions | undefined): Change & Expiry {
  return { previous: options?.previous, ...expiryIn(options) };
}

/** Converts the result of an operation. Throws if the members have refused it. */
export function writeFrom(
  { index, result }: Applied<KeyOperationResult>,
  operation: KeyOperation<unknown>,
): WriteResult & Lifetime {
  const { status, previous, expiresInMs } = result;
  if (isErrorStatus(status)) throw refusalError(status, operation);
  return withLifetime({ index, status, previous: previous && decoded(previous) }, expiresInMs);
}

/** Converts the result of a transaction. */
export function transactionFrom({ index, result }: Applied<TransactionOutcome>): TransactionResult {
  if (result.status === "aborted") return { index, ...result, cause: resultFrom(result.cause) };
  const results = result.results.map(resultFrom);
  if (result.status === "committed") return { index, ...result, results };
  return { index, ...result, results, current: result.current && decoded(result.current) };
}

function resultFrom(result: OperationResult): OperationResult<PlainValue> {
  if (result.previous === undefined) return { ...result, previous: undefined };
  return { ...result, previous: decoded(result.previous) };
}

/** Converts the value in a result to the data of the application. */
function decoded({ value, modifiedIndex }: VersionedValue): VersionedValue<PlainValue> {
  return { value: fromStored(value), modifiedIndex };
}

/** A value from an answer, for a typed read. */
export interface RawRow {
  readonly value: StoredValue;
  readonly migration?: string | undefined;
}

export function rawRow(value: StoredValue, migration: string | undefined): RawRow {
  return { value: copyOf(value), migration };
}

/** Reads a key that belongs to no table. */
export const readUntyped: ReadRow = (_, value) => fromStored(value);

/** Converts data for a command that is encoded at once. Throws `RAFT_INVALID_COMMAND`. */
export function stored(data: unknown): StoredValue {
  // `encodeCommand` checks and copies these.
  if (isTextOrBytes(data) || typeof data === "number") return data;
  return orInvalid(() => toStored(data));
}

/** The lease behind each result of `grantLease`. */
export const leasesOfHandles: WeakMap<object, { readonly isReplaced: boolean }> = new WeakMap();

/** Converts the values in an operation. Throws `RAFT_OWNERSHIP_LOST` for a lease of a former cluster. `encodeCommand` rejects malformed operations. */
export function storedOperation(operation: KeyOperation<unknown>, encode = stored): KeyOperation {
  if (!isObject(operation)) return operation as never;
  // In another timeline, the same id can belong to the lease of another client.
  const { lease } = operation as Expiry;
  if (lease !== undefined && leasesOfHandles.get(lease)?.isReplaced === true)
    throw refusalError("lost", operation);
  if (operation.type === "put") return { ...operation, value: encode(operation.value) };
  if (operation.type !== "compare-and-set") return operation;
  const value = operation.value === undefined ? undefined : encode(operation.value);
  return { ...operation, expected: storedExpectation(operation.expected), value };
}

function storedExpectation(expected: Expectation<unknown>): Expectation {
  if (!isObject(expected) || expected.type !== "value") return expected;
  return { type: "value", value: stored(expected.value) };
}

export function numberIn(previous: VersionedValue<PlainValue> | undefined): number {
  return typeof previous?.value === "number" ? previous.value : 0;
}

const list = must("an array", Array.isArray);
const transactionRules: Rules<keyof Transaction> = { when: list, then: list, else: list };

/**
 * Adds the defaults to a transaction, and converts its operations. `ids` generates the ids of new jobs. Throws `RAFT_INVALID_COMMAND` or
 * `RAFT_TOO_LARGE`.
 */
export function transactionCommand(transaction: Transaction, ids: JobIds): TransactionCommand {
  const problems = validateOptions("transaction", transaction, transactionRules, ["then"]);
  if (problems.length > 0) throw rejection("RAFT_INVALID_COMMAND", problems.join("; "));
  const { when = [], then, else: otherwise = [] } = transaction;
  const [problem] = [...then, ...otherwise].flatMap(problemsOfOptions);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", problem);
  const converted = (operations: Transaction["then"]): TransactionCommand["then"] =>
    operations
      .map((each) =>
        isObject(each) ? spreadable(each, operationRules.get(each.type) ?? {}) : each,
      )
      .map((each) => (isForJobs(each) ? jobOperation(each, ids) : storedOperation(each)));
  const conditions = when.map((each) =>
    isObject(each)
      ? { key: each.key, expected: storedExpectation(each.expected) }
      : (each as never),
  );
  return {
    type: "transaction",
    when: conditions,
    then: converted(then),
    else: converted(otherwise),
  };
}

/** The options of each type of operation. `encodeCommand` checks their values. */
const operationRules = new Map<unknown, Rules>([
  ...Object.entries(keyOperations).map(([type, { fields }]): [string, Rules] => [
    type,
    Object.fromEntries(["type", ...Object.keys(fields)].map((name) => [name, anything])),
  ]),
  ["enqueue", { type: anything, queue: anything, data: anything, ...jobRules }],
  ["publish", { type: anything, topic: anything, data: anything, ...messageRules }],
]);

/** Finds unknown options, which `encodeCommand` would leave out without an error. */
function problemsOfOptions(operation: unknown): readonly string[] {
  const type = isObject(operation) ? operation["type"] : undefined;
  if (type === "send") return ["only a transaction that is a function can send a signal"];
  const rules = operationRules.get(type);
  return rules === undefined ? [] : validateOptions(String(type), operation, rules);
}

function isForJobs(operation: KeyOperation<PlainValue> | JobWrite): operation is JobWrite {
  // `encodeCommand` refuses items that are not objects.
  return isObject(operation) && isJobOperation(operation);
}
