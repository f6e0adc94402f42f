/** Tables: typed views of the keys with a prefix. */

import type { Calls } from "../../../raft/client/calls.ts";
import type { CallOptions, ReadOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { rejection } from "../../../raft/errors.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { format } from "../../../raft/util/format.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { must, oneOf, throwIfInvalid, withOptions } from "../../../raft/util/check-options.ts";
import { equalTo, rangesOf, rowFrom, type IndexTarget } from "../../modules/protocol/indexes.ts";
import type { Expectation, Expiry, KeyOperation } from "../protocol/keys.ts";
import type { RangeOptions, ScanOptions } from "../protocol/ranges.ts";
import type { KeyEntry } from "../../protocol/results.ts";
import {
  keyIn,
  tablesIn,
  type Module,
  type ModuleTable,
} from "../../modules/protocol/define-module.ts";
import { isPlainObject } from "../../protocol/plain-data.ts";
import { withHidden } from "../../modules/protocol/hidden-fields.ts";
import {
  lastMigrationOf,
  lenientReader,
  parserOf,
  rowToStore,
} from "../../modules/protocol/rows.ts";
import type { ReadRow, RowType } from "../../modules/protocol/rows.ts";
import { isKey, sameValue, type StoredValue } from "../../protocol/values.ts";
import { loadCache, type Cache } from "../../watch/client/cache.ts";
import {
  runningStep,
  withLifetime,
  type GetResult,
  type plainPuts,
  type StoreCalls,
} from "../../client/calls.ts";
import {
  changeFrom,
  putRules,
  rawRow,
  readUntyped,
  stored,
  storedOperation,
  writeFrom,
  writeRules,
} from "./keys.ts";
import type { ExpireResult, WriteResult, PutOptions, WriteOptions } from "./keys.ts";
import { deletePrefix, readRange, scanRange, type RangeResult } from "./ranges.ts";
import { watch, type WatchEvent } from "../../watch/client/watch.ts";

/** Options for `Table.watch`. Without `key` and `prefix`, it watches the whole table. */
export interface TableWatchOptions {
  /** The only key to watch. Cannot be combined with `prefix`. */
  readonly key?: string | undefined;
  /** Watches only the keys that start with this prefix. */
  readonly prefix?: string | undefined;
  /** The `index` of an earlier event, after which the watch resumes. See `WatchOptions`. */
  readonly after?: LogIndex | undefined;
  /** Whether `"state"` events contain the current keys and values. Default `true`. See `WatchOptions`. */
  readonly state?: boolean | undefined;
  /** Ends the watch, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** The writes of a transaction to a table. The methods work as in `TransactionWrites`. */
export interface TableWrites<Value> {
  /** Sets the value of a key of the table. Without an `expiry`, the key becomes permanent. */
  put(key: string, value: Value, expiry?: Expiry): void;
  /** Deletes a key of the table, if it exists. */
  delete(key: string): void;
}

/** A table as the function of a transaction sees it. */
export interface TableInTransaction<Value, Input = Value> extends TableWrites<Input> {
  /** Returns the value of a key, like `TransactionClient.get`. */
  get(key: string): Promise<Value | undefined>;
}

/** The calls of a `Client` for keys. */
export interface KeyCalls extends Pick<StoreCalls, "get"> {
  readonly putPlain: ReturnType<typeof plainPuts>;
  expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult>;
}

type ClientTable = RowType & Pick<ModuleTable, "indexes">;

/** An expectation that only yields the current value. */
const NEVER = { type: "index", modifiedIndex: -1 } as const;

const nameRule = must("a text of 1 to 512 characters", (name) => isKey(name) && name.length <= 512);

/**
 * A typed view of the keys that begin with `NAME/`. The methods work as in `Client`, but keys in arguments and results omit this prefix.
 * If the table has a schema, a write stores the schema's output, and an invalid write rejects with `RAFT_INVALID_COMMAND` and `issues`.
 * `Input` is the type that the schema accepts. Reads return the schema's output. They log an invalid row, and return it as it is stored.
 */
export class Table<Value, Input = Value> {
  readonly name: string;
  /** @internal */
  readonly rowType: RowType;
  readonly #read: ReadRow;
  readonly #prefix: string;
  readonly #keys: KeyCalls;
  readonly #calls: Calls;
  readonly #store: StoreCalls;
  readonly #logger: Logger | undefined;

  /**
   * Use `Client.table` instead.
   *
   * @hidden
   */
  constructor(
    keys: KeyCalls,
    calls: Calls,
    store: StoreCalls,
    logger: Logger | undefined,
    type: ClientTable,
  ) {
    this.name = type.prefix.slice(0, -1);
    this.rowType = type;
    const read = lenientReader(type, logger);
    this.#read = (key, value, migration) => {
      runningStep.getStore()?.onRead(type);
      return read(key, value, migration);
    };
    this.#prefix = type.prefix;
    this.#keys = keys;
    this.#calls = calls;
    this.#store = store;
    this.#logger = logger;
    for (const index of type.indexes)
      Reflect.set(this, index.name, clientIndex(store, index, this.#read, lastMigrationOf(type)));
  }

  /** Returns the value of a key, like `Client.get`. */
  async get(key: string, options?: ReadOptions): Promise<GetResult<Value>> {
    const found = await this.#keys.get(keyIn(this.#prefix, key), rawRow, options);
    const value = found.value && this.#read(key, found.value.value, found.value.migration);
    const { index, modifiedIndex, expiresInMs } = found;
    return withLifetime({ index, value: value as Value, modifiedIndex }, expiresInMs);
  }

  /** Returns a page of the table, like `Client.range`. */
  range(range: RangeOptions = {}, options?: ReadOptions): Promise<RangeResult<Value>> {
    return readRange(this.#store, this.#prefix, range, options, this.#read) as Promise<
      RangeResult<Value>
    >;
  }

  /** Delivers the entries of all pages, like `Client.scan`. */
  scan(range: ScanOptions = {}, options?: ReadOptions): AsyncIterableIterator<KeyEntry<Value>> {
    const entries = scanRange(this.#store, this.#prefix, range, options, this.#read);
    return entries as AsyncIterableIterator<KeyEntry<Value>>;
  }

  /** Deletes keys in parts, like `Client.deletePrefix`. The empty prefix selects the whole table. */
  deletePrefix(prefix: string, options?: CallOptions): Promise<number> {
    return deletePrefix(this.#store, this.#prefix, prefix, options);
  }

  /** Sets the value of a key, like `Client.put`. */
  async put(key: string, value: Input, options?: PutOptions): Promise<WriteResult<Value>> {
    const full = keyIn(this.#prefix, key);
    runningStep.getStore()?.beforePut(this.rowType);
    if (
      options === undefined &&
      (this.#store.tracing.tracer ?? this.#store.admission) === undefined
    )
      return await this.#keys.putPlain(
        full,
        rowToStore(this.rowType, full, value),
        lastMigrationOf(this.rowType),
      );
    return await this.#write(
      this.#encoded({ type: "put", key: full, value, ...changeFrom(options) }),
      options,
    );
  }

  /** Deletes a key, like `Client.delete`. */
  async delete(key: string, options?: WriteOptions): Promise<WriteResult<Value>> {
    const full = keyIn(this.#prefix, key);
    return await this.#write({ type: "delete", key: full, previous: options?.previous }, options);
  }

  /** Changes the lifetime of a key, like `Client.expire`. */
  async expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult> {
    return await this.#keys.expire(keyIn(this.#prefix, key), ttlMs, options);
  }

  /** Sets or deletes a key if its state matches `expected`, like `Client.compareAndSet`. An expected value is compared with the result of a read. */
  async compareAndSet(
    key: string,
    expected: Expectation<Value>,
    value: Input | undefined,
    options?: PutOptions,
  ): Promise<WriteResult<Value>> {
    if (value !== undefined) runningStep.getStore()?.beforePut(this.rowType);
    const fields = { key: keyIn(this.#prefix, key), expected, value, ...changeFrom(options) };
    const operation = this.#encoded({ type: "compare-and-set", ...fields });
    const migrates = Boolean(lastMigrationOf(this.rowType));
    if (expected?.type !== "value" || (this.rowType.parse === undefined && !migrates))
      return await this.#write(operation, options);
    const whole = (data: unknown): StoredValue => stored(withHidden(this.#prefix, data, data));
    const wanted = whole(expected.value);
    // Members compare stored values, which can differ from what a read returns. An old row could even match by chance.
    let next: Expectation = migrates ? NEVER : { type: "value", value: wanted };
    for (let conflicts = 0; conflicts <= this.#store.bounds.conflicts; conflicts += 1) {
      const result = await this.#write({ ...operation, expected: next } as KeyOperation, options);
      const { status, previous } = result;
      if (status !== "mismatch" || !previous || !sameValue(whole(previous.value), wanted))
        return result;
      next = { type: "index", modifiedIndex: previous.modifiedIndex };
    }
    throw rejection("RAFT_CONFLICT", `other writes keep changing ${format(fields.key)}`);
  }

  #encoded(operation: KeyOperation<unknown>): KeyOperation {
    const typed = { ...operation, migration: lastMigrationOf(this.rowType) };
    return storedOperation(typed, (data) => rowToStore(this.rowType, operation.key, data));
  }

  async #write(operation: KeyOperation, options?: CallOptions): Promise<WriteResult<Value>> {
    const rules = operation.type === "delete" ? writeRules : putRules;
    const applied = await this.#store.call(operation, options, rules);
    const [result, { previous }] = [
      writeFrom(applied, operation) as WriteResult<Value>,
      applied.result,
    ];
    if (previous === undefined) return result;
    try {
      const value = this.#read(
        operation.key.slice(this.#prefix.length),
        previous.value,
        previous.migration,
      ) as Value;
      return { ...result, previous: { value, modifiedIndex: previous.modifiedIndex } };
    } catch (error) {
      // A write that has taken effect must not reject, so it returns the former row as it was stored.
      if (result.status === "ok") return result;
      throw error;
    }
  }

  /** Delivers the state of keys of the table, and then every change, like `Client.watch`. */
  watch(options: TableWatchOptions = {}): AsyncIterableIterator<WatchEvent<Value>> {
    const all =
      options.key === undefined ? withOptions(options, { prefix: options.prefix ?? "" }) : options;
    return watch(this.#calls, all, this.#prefix, this.#read) as AsyncIterableIterator<
      WatchEvent<Value>
    >;
  }

  /** Resolves with a `Map` that follows the table, like `Client.cache`. Without `prefix`, it has the whole table. */
  cache(
    options: CallOptions & { readonly prefix?: string | undefined } = {},
  ): Promise<Cache<Value>> {
    const all = withOptions(options, { prefix: options.prefix ?? "" });
    return loadCache(this.#calls, this.#logger, all, this.#prefix, this.#read);
  }
}

/** Returns the methods of an index for a client; see `ClientIndexes`. */
export function clientIndex(
  store: StoreCalls,
  { module, table, name, kind, fields }: IndexTarget,
  read = readUntyped,
  migration?: string,
) {
  const index = { type: "index", module, table, name, kind, fields, migration } as const;
  const get = async (...given: unknown[]): Promise<unknown> => {
    const last = given.at(-1);
    const hasOptions = given.length > fields.length && (last === undefined || isPlainObject(last));
    const options = hasOptions ? (given.pop() as ReadOptions | undefined) : undefined;
    const { answer } = await store.ask({ ...index, equal: equalTo(index, given) }, options);
    return kind === "count" ? answer.count : answer.rows.map((row) => rowFrom(row, read))[0];
  };
  const ranges = rangesOf(
    index,
    store.bounds.itemsPerPart,
    read,
    async ({ equal, ...range }, options?: ReadOptions) =>
      (await store.ask({ ...index, equal, range }, options)).answer,
  );
  return { ...(kind !== "index" && { get }), ...(kind !== "count" && ranges) };
}

/** Returns a table that belongs to no module. Throws `RAFT_INVALID_OPTION`. */
export function tableNamed(name: string, schema: unknown): ClientTable {
  throwIfInvalid(nameRule("the name of a table", name));
  return { prefix: `${name}/`, parse: parserOf(schema), indexes: [] };
}

/** Returns a table of a module. Throws `RAFT_INVALID_OPTION`. */
export function tableIn(module: Module | string, table: string): ClientTable {
  if (typeof module === "string" || !isObject(module?.tables))
    throw rejection(
      "RAFT_INVALID_OPTION",
      `expected a result of defineModule, not ${format(module)}`,
    );
  throwIfInvalid(oneOf(...Object.keys(module.tables))("the name of the table", table));
  return tablesIn(module).find(({ name }) => name === table) as ModuleTable;
}
