/** The methods of `Client` for keys, tables and transactions. */

import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import { rejection } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/format.ts";
import type { Rules } from "../../../raft/util/check-options.ts";
import { orReject } from "../../../raft/util/promises.ts";
import type { ClientIndexes } from "../../modules/protocol/index-types.ts";
import type { Expectation, KeyOperation } from "../protocol/keys.ts";
import type { RangeOptions, ScanOptions } from "../protocol/ranges.ts";
import { fromStored, type PlainValue, type Plain, type Writable } from "../../protocol/values.ts";
import type { IndexesIn, InputIn, Module, ValueIn } from "../../modules/protocol/define-module.ts";
import type { StandardSchema } from "../../../raft/util/schemas.ts";
import type { Convert, GetResult } from "../../client/calls.ts";
import {
  changeFrom,
  numberIn,
  incrementRules,
  putRules,
  stored,
  storedOperation,
  transactionCommand,
  transactionFrom,
  writeFrom,
  writeRules,
  type IncrementOptions,
  type ExpireResult,
  type IncrementResult,
  type TransactionResult,
  type WriteResult,
  type PutOptions,
  type Transaction,
  type WriteOptions,
} from "./keys.ts";
import { deletePrefix, readRange, scanRange, type RangeResult } from "./ranges.ts";
import { Table, tableIn, tableNamed, type KeyCalls } from "./table.ts";
import { TransactionCall, type TransactionClient } from "./transactions.ts";
import type { KeyEntry } from "../../protocol/results.ts";
import { PARTS, type Parts } from "../../client/parts.ts";

export abstract class KeyMethods {
  /** @internal */
  abstract readonly [PARTS]: Parts;

  /** Returns the value of a key, which is `undefined` if the key does not exist. A key has 1 to 1,024 UTF-16 code units. */
  get(key: string, options?: ReadOptions): Promise<GetResult> {
    return get(this[PARTS], key, fromStored, options);
  }

  /**
   * Returns a page of keys and their values, in the order of the keys' UTF-16 code units. A page shows the store at a single moment.
   *
   * ```ts
   * const { entries, next } = await db.range({ prefix: "order/", after: cursor, limit: 20 });
   * ```
   */
  range(range: RangeOptions = {}, options?: ReadOptions): Promise<RangeResult> {
    return readRange(this[PARTS].store, "", range, options);
  }

  /**
   * Iterates over all entries of a range, page by page. Each page is read at a different moment, and the time limit in `options` applies
   * per page. A key that exists during the whole scan is returned exactly once.
   *
   * ```ts
   * for await (const { key, value } of db.scan({ prefix: "order/" })) console.log(key, value);
   * ```
   */
  scan(
    range: ScanOptions = {},
    options?: ReadOptions,
  ): AsyncIterableIterator<KeyEntry<PlainValue>> {
    return scanRange(this[PARTS].store, "", range, options);
  }

  /**
   * Deletes all keys with a non-empty prefix, and returns how many were deleted. Works in batches of up to 1,000 keys or 256 KiB, and the
   * time limit in `options` applies per batch. Keys that are created during the call can remain. If the call fails after the first batch,
   * the error's `outcome` is `"unknown"`: call it again.
   */
  deletePrefix(prefix: string, options?: CallOptions): Promise<number> {
    return deletePrefix(this[PARTS].store, "", prefix, options);
  }

  /**
   * Sets the value of a key, whether it exists or not. A key with `ttlMs` or `lease` is deleted when it expires. Rejects with
   * `RAFT_OWNERSHIP_LOST` if the lease has ended. The value is plain data of at most 1 MiB (see `PlainValue`).
   */
  put<Value extends Writable<Value>>(
    key: string,
    value: Value,
    options?: PutOptions,
  ): Promise<WriteResult> {
    const { store, putPlain } = this[PARTS];
    if (options === undefined && (store.tracing.tracer ?? store.admission) === undefined)
      return orReject(() => putPlain(key, stored(value)));
    return write(
      this[PARTS],
      { type: "put", key, value, ...changeFrom(options) },
      options,
      putRules,
    );
  }

  /** Deletes a key. The `status` is `"ok"` even if the key did not exist. */
  delete(key: string, options?: WriteOptions): Promise<WriteResult> {
    return write(this[PARTS], { type: "delete", key, previous: options?.previous }, options);
  }

  /**
   * Sets the key to `value`, or deletes it if `value` is `undefined`, but only if its current state matches `expected`.
   * Otherwise `status` is `"mismatch"`, and `previous` is the current value. The key can expire as with `put`.
   */
  compareAndSet<Expected extends Writable<Expected>, Value extends Writable<Value>>(
    key: string,
    expected: Expectation<Expected>,
    value: Value | undefined,
    options?: PutOptions,
  ): Promise<WriteResult> {
    const operation = { key, expected, value, ...changeFrom(options) };
    return write(this[PARTS], { type: "compare-and-set", ...operation }, options, putRules);
  }

  /**
   * Appends to a string or to bytes. If the key does not exist, `value` becomes its value. The `status` is
   * `"wrong-type"` if the current value has another type, and `"too-large"` if the new value would be longer than 1 MiB.
   */
  append(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<WriteResult> {
    return write(this[PARTS], { type: "append", key, value, previous: options?.previous }, options);
  }

  /**
   * Adds `by`, a safe integer, to the value of a key. A key that does not exist counts as 0. Rejects with `RAFT_INVALID_COMMAND` if the
   * current value or the sum is not a safe integer.
   *
   * `ttlMs` applies only if this call creates the key. Later increments do not extend the lifetime, so you can count within a time window:
   *
   * ```ts
   * const { value, expiresInMs } = await db.increment(`requests/${user}`, 1, { ttlMs: 60_000 });
   * if (value > 100) throw new Error(`too many requests: try again in ${expiresInMs} ms`);
   * ```
   */
  async increment(
    key: string,
    by: number = 1,
    options?: IncrementOptions,
  ): Promise<IncrementResult> {
    const operation = { type: "increment", key, by, ttlMs: options?.ttlMs } as const;
    const written = await write(this[PARTS], operation, options, incrementRules);
    if (written.status !== "ok") {
      const what = written.status === "wrong-type" ? "its value" : "the sum";
      throw rejection(
        "RAFT_INVALID_COMMAND",
        `cannot increment ${format(key)}: ${what} is not a safe integer`,
      );
    }
    return { ...written, status: "ok", value: numberIn(written.previous) + by };
  }

  /**
   * Makes a key expire in `ttlMs` milliseconds (from 1 ms to 100 years), replacing its previous lifetime or lease. The value and
   * `modifiedIndex` do not change, and watches get no event. The call never creates a key, so it cannot restore a deleted or expired key.
   */
  async expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult> {
    const { index, result } = await this[PARTS].store.call({ type: "expire", key, ttlMs }, options);
    return { index, status: result.expiresInMs === undefined ? "not-found" : "ok" };
  }

  /**
   * Returns a typed view of the keys that begin with `NAME/`. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * const users = db.table<{ name: string }>("users");
   * await users.put("7", { name: "Ann" });                  // the key "users/7"
   * await db.transaction(async (tx) => (await tx.table(users).get("7"))?.name);
   * ```
   */
  table<Value extends Plain<Value> = PlainValue>(name: string): Table<Value>;
  /** Returns a table that validates its rows with a schema, as `table(schema)` does in a module. */
  table<Value extends Plain<Value>, Input = Value>(
    name: string,
    schema: StandardSchema<Input, Value>,
  ): Table<Value, Input>;
  /** Returns a table of a module, with the type, the schema and the indexes of its definition. Writes to it bypass the commands of the module. */
  table<Definition extends Module, Name extends keyof Definition["tables"] & string>(
    module: Definition,
    name: Name,
  ): Table<ValueIn<Definition["tables"][Name]>, InputIn<Definition["tables"][Name]>> &
    ClientIndexes<
      ValueIn<Definition["tables"][Name]>,
      IndexesIn<Definition["tables"][Name]>,
      ReadOptions
    >;
  table(owner: string | Module, second?: string | StandardSchema): Table<unknown> {
    const type =
      typeof second === "string" ? tableIn(owner, second) : tableNamed(owner as string, second);
    const { calls, store, leases, putPlain } = this[PARTS];
    if (typeof owner !== "string") store.opened.set(owner.name, owner);
    const keys: KeyCalls = {
      get: (key, convert, options) => get(this[PARTS], key, convert, options),
      putPlain,
      expire: (key, ttlMs, options) => this.expire(key, ttlMs, options),
    };
    return new Table(keys, calls, store, leases.settings.logger, type);
  }

  /**
   * Executes several operations that take effect together or not at all.
   *
   * ```ts
   * const { status } = await db.transaction({
   *   when: [{ key: "stock/7", expected: { type: "value", value: 3 } }],
   *   then: [{ type: "put", key: "stock/7", value: 2 }],
   *   else: [{ type: "get", key: "stock/7" }],
   * });
   * ```
   *
   * The `status` is `"committed"` if all conditions held. It is `"conflict"` if a condition failed and `else` was executed. It is
   * `"aborted"` if an operation failed; then nothing has changed. If an index refuses the writes, the call rejects. A transaction has at most 1,024 conditions and operations.
   */
  transaction(transaction: Transaction, options?: CallOptions): Promise<TransactionResult>;
  /**
   * Calls a function that reads and writes keys, and resolves with its result after the writes have taken effect together.
   *
   * ```ts
   * const answer = await db.transaction(async (tx) => {
   *   const stock = await tx.get("stock/7");
   *   if (stock === 0) return "sold out";
   *   tx.increment("stock/7", -1);
   *   return "ordered";
   * });
   * ```
   *
   * If another client changes a value that the function has read, nothing is written and the function runs again, until `timeoutMs` has
   * passed. So the function must have no other side effects. If the function throws, nothing is written. The call rejects with that error
   * only if all values that the function read were current at the same moment. Otherwise the function runs again.
   *
   * If this client's transactions conflict on a key, they take turns of at most a second. Waiting counts towards `timeoutMs`.
   *
   * The call never settles while the function is running. After a timeout or an abort, `tx.get` rejects if it must read from the store.
   */
  transaction<Value>(
    run: (tx: TransactionClient) => Value | Promise<Value>,
    options?: CallOptions,
  ): Promise<Value>;
  async transaction(
    transaction: Transaction | ((tx: TransactionClient) => unknown),
    options?: CallOptions,
  ): Promise<unknown> {
    if (typeof transaction === "function") {
      const { calls, store, ids, turns } = this[PARTS];
      const shared = { calls: store, ids, turns, settings: calls.settings };
      return new TransactionCall(shared, options).run(transaction);
    }
    const command = transactionCommand(transaction, this[PARTS].ids);
    return transactionFrom(await this[PARTS].store.call(command, options));
  }
}

function get<Value>(
  parts: Parts,
  key: string,
  convert: Convert<Value>,
  options?: ReadOptions,
): Promise<GetResult<Value>> {
  const own = parts.own;
  if (own === undefined) return parts.store.get(key, convert, options);
  const { tracer } = parts.store.tracing;
  return (
    tracer?.call({ type: "get", key }, () => own.get(key, convert, options)) ??
    own.get(key, convert, options)
  );
}

function write(
  parts: Parts,
  operation: KeyOperation<unknown>,
  options: CallOptions | undefined,
  rules: Rules = writeRules,
): Promise<WriteResult> {
  return orReject(() =>
    parts.store
      .call(storedOperation(operation), options, rules)
      .then((applied) => writeFrom(applied, operation)),
  );
}
