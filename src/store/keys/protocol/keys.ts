/** The operations on keys, and the queries for them. An operation is a command of its own, or a part of a transaction. */

import type { LogIndex } from "../../../core/types.ts";
import type { FullDiskAdvice } from "../../../raft/interfaces/state-machine.ts";
import {
  integer,
  must,
  optional,
  trueOrFalse,
  type Rule,
} from "../../../raft/util/check-options.ts";
import { fields, ruleOf, variants } from "../../../raft/codec/rules.ts";
import { command, KEY_WRITE, OTHER_DATA, resultOf } from "../../protocol/declarations.ts";
import type { KeyOperationResult } from "../../protocol/results.ts";
import {
  appendableFrom,
  isWellFormed,
  keyFrom,
  lengthOf,
  textUpTo,
  valueFrom,
} from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";

/** Maximum lifetime of a key in milliseconds: 100 years. */
export const MAX_KEY_TTL_MS: number = 100 * 365 * 24 * 60 * 60 * 1_000;

/**
 * The expected state of a key: the key does not exist, has this value, or was last written at this log index. The
 * index identifies a write only within one cluster: in another cluster, or after restoring a backup, a different write
 * can have the same index.
 */
export type Expectation<Value = StoredValue> =
  | { readonly type: "absent" }
  | { readonly type: "value"; readonly value: Value }
  | { readonly type: "index"; readonly modifiedIndex: LogIndex };

/** Requires that a key has the expected state. */
export interface Condition<Value = StoredValue> {
  readonly key: string;
  readonly expected: Expectation<Value>;
}

/** Reads a key at this position of the log. This is only useful in a transaction: the query `get` does not need the log. */
interface GetOperation {
  readonly type: "get";
  readonly key: string;
}

/** The option of operations that overwrite or remove a value. */
export interface Change {
  /**
   * The last migration of the table in the code of a typed write, or "" if it has none. A value is only stored if exactly that one has begun last.
   *
   * @internal
   */
  readonly migration?: string | undefined;
  /**
   * Whether the result contains the value that the key had before. Default false, because values can be large. The
   * result of an operation that changes nothing, for example after a mismatch, always contains the current value.
   */
  readonly previous?: boolean | undefined;
}

/** Options that make a key expire. Without them, the key is permanent. `lease` cannot be combined with `ttlMs` or `keepTtl`. */
export interface Expiry {
  /** Lifetime of the key in milliseconds, from 1 up to 100 years. */
  readonly ttlMs?: number | undefined;
  /** The key is deleted when this lease ends. */
  readonly lease?: LeaseReference | undefined;
  /**
   * Whether the write leaves the expiry of an existing key (a TTL, a lease or none) unchanged. If `true`, `ttlMs` applies only when the
   * write creates the key.
   */
  readonly keepTtl?: boolean | undefined;
}

/** Refers to a lease. */
interface LeaseReference {
  /** Log index of the command that has granted the lease. */
  readonly id: LogIndex;
}

/** Sets the value of a key, whether it exists or not. Replaces its expiry. */
interface PutOperation<Value = StoredValue> extends Change, Expiry {
  readonly type: "put";
  readonly key: string;
  readonly value: Value;
}

/** Deletes a key. Succeeds even if the key does not exist. */
interface DeleteOperation extends Change {
  readonly type: "delete";
  readonly key: string;
}

/**
 * Sets or deletes a key if its current state matches `expected`. Otherwise nothing changes, and the result contains the current value.
 * Replaces the expiry of the key. An operation that deletes the key must not specify an expiry.
 */
interface CompareAndSetOperation<Value = StoredValue> extends Change, Expiry {
  readonly type: "compare-and-set";
  readonly key: string;
  readonly expected: Expectation<Value>;
  /** `undefined` deletes the key. */
  readonly value?: Value | undefined;
}

/** Appends to a string or to bytes. If the key does not exist, `value` becomes its value. Keeps the expiry of the key. */
interface AppendOperation extends Change {
  readonly type: "append";
  readonly key: string;
  readonly value: string | Uint8Array;
}

/** Adds `by` to a number. Both must be safe integers. A key that does not exist counts as 0. Keeps the expiry of a key that exists. */
interface IncrementOperation {
  readonly type: "increment";
  readonly key: string;
  readonly by: number;
  /** Lifetime of the key in milliseconds if this operation creates it. */
  readonly ttlMs?: number | undefined;
}

/** Gives a key a new lifetime, and changes neither its value nor its index. Succeeds without an effect if the key does not exist. */
interface ExpireOperation {
  readonly type: "expire";
  readonly key: string;
  readonly ttlMs: number;
}

/** An operation on a single key. */
export type KeyOperation<Value = StoredValue> =
  | GetOperation
  | PutOperation<Value>
  | DeleteOperation
  | CompareAndSetOperation<Value>
  | AppendOperation
  | IncrementOperation
  | ExpireOperation;

const key = ruleOf(keyFrom);
const value = ruleOf(valueFrom);
const previous = optional(trueOrFalse);
/** The rule for the name of a migration. */
export const migrationRule = must<string>(
  '1 to 64 letters, digits, "_", "." or "-"',
  (name) => typeof name === "string" && /^[\w.-]{1,64}$/.test(name),
);
const migration = optional(textUpTo(64));
const safeInteger = must<number>("a safe integer", Number.isSafeInteger);
const expected = variants({ absent: {}, value: { value }, index: { modifiedIndex: safeInteger } });
const positive = integer(1);
const leaseId: Rule<number> = (_, id) => positive("the id of the lease", id);
const ttl = integer(1, MAX_KEY_TTL_MS);
const expiry = {
  ttlMs: optional(ttl),
  lease: optional(fields({ id: leaseId })),
  keepTtl: optional(trueOrFalse),
};

/** The rules of a `Condition`. */
export const condition = { key, expected };

const result = resultOf<KeyOperationResult>();

/**
 * Maximum length of a leased value that may still be written to the reserve of a full disk. An example is the registration of a service.
 */
const MAX_LEASED_LENGTH = 1024;

/**
 * The declarations of the operations on keys. Their types are public, so they are written out above for readability instead of being
 * inferred.
 */
export const keyOperations = {
  get: command({
    fields: { key },
    ...OTHER_DATA,
    reads: (given) => [given],
    result,
    whenDiskIsFull: "accept",
  }),
  put: command({
    fields: { key, value, previous, ...expiry, migration },
    problem: problemOfExpiry,
    ...KEY_WRITE,
    role: "holder",
    result,
    whenDiskIsFull: adviceForWrite,
  }),
  delete: command({ fields: { key, previous }, ...KEY_WRITE, result, whenDiskIsFull: "accept" }),
  "compare-and-set": command({
    fields: { key, expected, value: optional(value), previous, ...expiry, migration },
    problem: problemOfExpiry,
    ...KEY_WRITE,
    role: "holder",
    result,
    whenDiskIsFull: adviceForWrite,
  }),
  append: command({
    fields: { key, value: ruleOf(appendableFrom), previous },
    ...KEY_WRITE,
    result,
    whenDiskIsFull: "refuse",
  }),
  increment: command({
    fields: { key, by: safeInteger, ttlMs: expiry.ttlMs },
    ...KEY_WRITE,
    result,
    whenDiskIsFull: "refuse",
  }),
  // It can make room, and adds little.
  expire: command({
    fields: { key, ttlMs: ttl },
    ...KEY_WRITE,
    result,
    whenDiskIsFull: "use-reserve",
  }),
};

/** The fields of an operation that sets a key, or deletes it if there is no value. */
type Write = Pick<CompareAndSetOperation, "value" | keyof Expiry>;

function problemOfExpiry(write: Write): string | undefined {
  const { ttlMs, lease, keepTtl } = write;
  if (keepTtl === true && lease !== undefined) return "keepTtl excludes a lease";
  if (ttlMs !== undefined && lease !== undefined)
    return "a key can have either ttlMs or a lease, not both";
  const isDeleted = write.value === undefined && (ttlMs ?? lease) !== undefined;
  return isDeleted ? "a key without a value cannot expire" : undefined;
}

function adviceForWrite(write: Write): FullDiskAdvice {
  if (write.value === undefined) return "accept";
  const isSmall = lengthOf(write.value) <= MAX_LEASED_LENGTH;
  return write.lease !== undefined && isSmall ? "use-reserve" : "refuse";
}

/** Returns the expiry in the options of a write. */
export function expiryIn(options: Expiry | undefined): Expiry {
  return { ttlMs: options?.ttlMs, lease: options?.lease, keepTtl: options?.keepTtl };
}

/** Maximum value of `limit`. */
export const MAX_RANGE_LIMIT = 1000;

/** Reads the keys of a range, in the order of their UTF-16 code units. */
export interface RangeQuery {
  readonly type: "range";
  /** Lowest key, inclusive. Default: the first key of the store. */
  readonly start?: string | undefined;
  /** Upper end of the range, exclusive. Default: the range includes the last key of the store. */
  readonly end?: string | undefined;
  /** Maximum number of keys in the answer, from 1 to 1000. */
  readonly limit: number;
  readonly reverse: boolean;
}

/** The rule for the start or end of a range. A bound need not be a valid key: it can be empty, or longer than a key. */
const bound = optional(must<string>("a string without a lone surrogate", isWellFormed));

export const keyQueries = {
  get: { key: ruleOf(keyFrom) },
  range: { start: bound, end: bound, limit: integer(1, MAX_RANGE_LIMIT), reverse: trueOrFalse },
};
