/** The results of commands and the answers to queries. */

import type { LogIndex } from "../../core/types.ts";
import type { StoredValue } from "./values.ts";

/**
 * A value and the log index of the command that wrote it. Each command that writes a key has a higher index than the one before, so
 * the index can serve as a fencing token for this key within the cluster. Different keys can have the same index.
 */
export interface VersionedValue<Value = StoredValue> {
  readonly value: Value;
  readonly modifiedIndex: LogIndex;
  /**
   * The last migration that the row has passed. It is not stored: a member adds it to its answers.
   *
   * @internal
   */
  readonly migration?: string | undefined;
}

/** The statuses of an operation on a key: success, or the reason why it changed nothing. */
type KeyStatus =
  | "ok"
  /** The key did not match the expectation of a compare-and-set. */
  | "mismatch"
  /** The value has the wrong type: for example, `append` was called for a number, or `increment` for a string. */
  | "wrong-type"
  /** The new value, or the result of the transaction, would exceed its maximum size. */
  | "too-large"
  /** The log entry is not a valid command. */
  | "invalid-command"
  /** The lease has ended. */
  | "lost"
  /** Too many keys, locks and waiting requests belong to the lease. */
  | "overloaded";

/** All states of a job. */
export const JOB_STATES = [
  "waiting",
  "delayed",
  "running",
  "dead",
  "done",
  "undone",
  "cancelled",
  "parked",
] as const;

/** The state of a job; see `JobInfo.state`. */
export type JobState = (typeof JOB_STATES)[number];

/** The other statuses of operations and commands for jobs. */
type StatusForJobs =
  /** The job was added. */
  | "added"
  /** The queue has a job with this id and the same data. Nothing has changed. */
  | "exists"
  /** A job that had not started has the new data and options now. */
  | "replaced"
  /** The queue has the maximum number of waiting and delayed jobs, or the topic has 100 queues. Nothing has changed. */
  | "full"
  /** The worker's request number was used before. */
  | "refused"
  /** There is no job with this id. */
  | "not-found";

/** The remaining lifetime of a key. */
export interface Lifetime {
  /**
   * The key's remaining lifetime in milliseconds, at least 1, independent of the caller's clock. Missing if the key is permanent or belongs
   * to a lease.
   */
  readonly expiresInMs?: number;
}

/** The result of an operation on a single key. For `get`, `increment` and `expire`, it includes the key's remaining lifetime. */
export interface KeyOperationResult<Value = StoredValue> extends Lifetime {
  readonly status: KeyStatus;
  /**
   * The value before the operation, or `undefined` if the key did not exist. `get` and `increment` always return it. Other successful
   * operations return it only if their option `previous` is set. It is `undefined` if the operation failed because of its lease.
   */
  readonly previous: VersionedValue<Value> | undefined;
}

/** The result of a job command whose status is not a `KeyStatus`. */
interface JobWriteResult {
  readonly status: StatusForJobs;
  readonly previous: undefined;
  /** The state of the job that has the id, if `enqueue` has the status "exists". */
  readonly state?: JobState;
  /** The id of the job that has the new data, if the status is "replaced". */
  readonly id?: string;
  /** The queue that is full, if `publish` has the status "full". */
  readonly queue?: string;
  /** The limit of the queue that is full, unless it is the default. */
  readonly maxWaiting?: number;
}

/** The result of a job that repeats one which its queue has. */
export type Existing = Bare<"exists"> & { readonly state: JobState };

/** The result of a job whose id belongs to another job. Nothing has changed. */
export interface Taken {
  readonly status: "taken";
  readonly previous: undefined;
  /** The other job has other data, has another topic, or was cancelled or deleted and has not ended. */
  readonly conflict: "data" | "topic" | "ending";
  /** The queue that has the other job, if the operation is `publish`. */
  readonly queue?: string;
}

/** The result of an operation, which can be a part of a transaction. */
export type OperationResult<Value = StoredValue> =
  KeyOperationResult<Value> | JobWriteResult | Taken;

/** Returns whether an operation has succeeded. Otherwise, it has changed nothing. */
export function hasSucceeded({ status }: OperationResult): boolean {
  return status === "ok" || status === "added" || status === "exists" || status === "replaced";
}

/** A result that only has a status. */
export interface Bare<Status extends OperationResult["status"]> {
  readonly status: Status;
  readonly previous: undefined;
}

function bare<Status extends OperationResult["status"]>(status: Status): Bare<Status> {
  return Object.freeze({ status, previous: undefined });
}

// All commands share these objects.
export const OK = bare("ok");
export const INVALID = bare("invalid-command");
export const LOST = bare("lost");
export const OVERLOADED = bare("overloaded");
export const TOO_LARGE = bare("too-large");
export const ADDED = bare("added");
export const EXISTS = bare("exists");
export const FULL = bare("full");
export const REFUSED = bare("refused");
export const NOT_FOUND = bare("not-found");

/** All conditions held, and the operations of `then` took effect. */
interface Committed<Value = StoredValue> {
  readonly status: "committed";
  /** The result of each operation, in order. */
  readonly results: readonly OperationResult<Value>[];
}

/** A condition did not hold, and the operations of `else` took effect. */
export interface Conflicted<Value = StoredValue> {
  readonly status: "conflict";
  /** Position of the first condition in `when` that did not hold, starting at 0. */
  readonly failedAt: number;
  /** The value of the failed condition's key before the transaction, or `undefined` if the key did not exist. */
  readonly current: VersionedValue<Value> | undefined;
  /** The result of each operation of `else`, in order. */
  readonly results: readonly OperationResult<Value>[];
}

/** An operation failed. Nothing has changed. */
interface Aborted<Value = StoredValue> {
  readonly status: "aborted";
  /** The list that contains the failed operation. */
  readonly branch: "then" | "else";
  /** Position of the failed operation in this list, starting at 0. */
  readonly failedAt: number;
  /** The result of the failed operation. */
  readonly cause: OperationResult<Value>;
}

/** The result of a transaction. */
export type TransactionOutcome<Value = StoredValue> =
  Committed<Value> | Conflicted<Value> | Aborted<Value>;

/** A key with its value. */
export interface KeyEntry<Value = StoredValue> extends VersionedValue<Value>, Lifetime {
  readonly key: string;
}

/** The answer to the query `get`. */
export interface GetAnswer extends Lifetime {
  readonly type: "get";
  /** `undefined` if the key does not exist. */
  readonly found: VersionedValue | undefined;
}

/** The answer to a `RangeQuery`. */
export interface RangeAnswer {
  readonly type: "range";
  readonly entries: readonly KeyEntry[];
  /** Whether the range contains further entries, which exceed the maximum number or size of an answer. */
  readonly more: boolean;
}

/** The answer to a query for a key or a range. */
export type KeyAnswer = GetAnswer | RangeAnswer;
