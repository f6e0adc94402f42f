/** Tables: typed views of the keys with a prefix. */

import type { Calls } from "../../raft/client/calls.ts";
import type { CallOptions, ReadOptions } from "../../raft/client/options.ts";
import type { LogIndex } from "../../raft/core/types.ts";
import { rejection } from "../../raft/errors.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import {
  format,
  isObject,
  must,
  oneOf,
  throwIfInvalid,
  withOptions,
} from "../../raft/util/check-options.ts";
import { equalTo, rangesOf, rowFrom } from "../protocol/indexes.ts";
import type { IndexTarget } from "../protocol/indexes.ts";
import type { Expectation, Expiry } from "../protocol/keys.ts";
import type { RangeOptions, ScanOptions } from "../protocol/ranges.ts";
import type { KeyEntry } from "../protocol/results.ts";
import { keyIn, outputFor, prefixOfTable } from "../protocol/machines.ts";
import type { Machine } from "../protocol/machines.ts";
import { isPlainObject } from "../protocol/plain-data.ts";
import type { Parse } from "../protocol/schemas.ts";
import { isKey } from "../protocol/values.ts";
import type { PlainValue } from "../protocol/values.ts";
import { loadCache } from "./cache.ts";
import type { Cache } from "./cache.ts";
import type { GetResult, StoreCalls } from "./calls.ts";
import type { ExpireResult, WriteResult, PutOptions, WriteOptions } from "./keys.ts";
import { deletePrefix, readRange, scanRange } from "./ranges.ts";
import type { RangeResult } from "./ranges.ts";
import { watch } from "./watch.ts";
import type { WatchEvent } from "./watch.ts";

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
interface KeyCalls {
  get(key: string, options?: ReadOptions): Promise<GetResult<unknown>>;
  put(key: string, value: PlainValue, options?: PutOptions): Promise<WriteResult<unknown>>;
  delete(key: string, options?: WriteOptions): Promise<WriteResult<unknown>>;
  expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult>;
  compareAndSet(
    key: string,
    expected: Expectation<PlainValue>,
    value: PlainValue | undefined,
    options?: PutOptions,
  ): Promise<WriteResult<unknown>>;
}

const nameRule = must("a text of 1 to 512 characters", (name) => isKey(name) && name.length <= 512);

/**
 * A typed view of the keys that begin with `NAME/`. The methods work as in `Client`, but keys in arguments and results omit this prefix.
 * If the table has a schema, a write stores the schema's output, and an invalid write rejects with `RAFT_INVALID_COMMAND` and `issues`.
 * `Input` is the type that the schema accepts. Reads are not validated, and other programs can write values of other types.
 */
export class Table<Value, Input = Value> {
  readonly name: string;
  /** @internal */
  readonly parse: Parse | undefined;
  readonly #prefix: string;
  readonly #keys: KeyCalls;
  readonly #calls: Calls;
  readonly #store: StoreCalls;
  readonly #logger: Logger | undefined;

  /**
   * Use `Client.table` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @hidden
   */
  constructor(
    keys: KeyCalls,
    calls: Calls,
    store: StoreCalls,
    logger: Logger | undefined,
    { name, parse }: { readonly name: string; readonly parse: Parse | undefined },
  ) {
    throwIfInvalid(nameRule("the name of a table", name));
    this.name = name;
    this.parse = parse;
    this.#prefix = `${name}/`;
    this.#keys = keys;
    this.#calls = calls;
    this.#store = store;
    this.#logger = logger;
  }

  /** Returns the value of a key, like `Client.get`. */
  async get(key: string, options?: ReadOptions): Promise<GetResult<Value>> {
    return (await this.#keys.get(keyIn(this.#prefix, key), options)) as GetResult<Value>;
  }

  /** Returns a page of the table, like `Client.range`. */
  range(range: RangeOptions = {}, options?: ReadOptions): Promise<RangeResult<Value>> {
    return readRange(this.#store, this.#prefix, range, options) as Promise<RangeResult<Value>>;
  }

  /** Delivers the entries of all pages, like `Client.scan`. */
  scan(range: ScanOptions = {}, options?: ReadOptions): AsyncIterableIterator<KeyEntry<Value>> {
    const entries = scanRange(this.#store, this.#prefix, range, options);
    return entries as AsyncIterableIterator<KeyEntry<Value>>;
  }

  /** Deletes keys in parts, like `Client.deletePrefix`. The empty prefix selects the whole table. */
  deletePrefix(prefix: string, options?: CallOptions): Promise<number> {
    return deletePrefix(this.#store, this.#prefix, prefix, options);
  }

  /** Sets the value of a key, like `Client.put`. */
  async put(key: string, value: Input, options?: PutOptions): Promise<WriteResult<Value>> {
    const full = keyIn(this.#prefix, key);
    const output = outputFor(this, full, value) as PlainValue;
    return (await this.#keys.put(full, output, options)) as WriteResult<Value>;
  }

  /** Deletes a key, like `Client.delete`. */
  async delete(key: string, options?: WriteOptions): Promise<WriteResult<Value>> {
    return (await this.#keys.delete(keyIn(this.#prefix, key), options)) as WriteResult<Value>;
  }

  /** Changes the lifetime of a key, like `Client.expire`. */
  async expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult> {
    return await this.#keys.expire(keyIn(this.#prefix, key), ttlMs, options);
  }

  /** Sets or deletes a key if its state matches `expected`, like `Client.compareAndSet`. */
  async compareAndSet(
    key: string,
    expected: Expectation<Value>,
    value: Input | undefined,
    options?: PutOptions,
  ): Promise<WriteResult<Value>> {
    const [full, before] = [keyIn(this.#prefix, key), expected as Expectation<PlainValue>];
    const after = value === undefined ? undefined : (outputFor(this, full, value) as PlainValue);
    return (await this.#keys.compareAndSet(full, before, after, options)) as WriteResult<Value>;
  }

  /** Delivers the state of keys of the table, and then every change, like `Client.watch`. */
  watch(options: TableWatchOptions = {}): AsyncIterableIterator<WatchEvent<Value>> {
    const all =
      options.key === undefined ? withOptions(options, { prefix: options.prefix ?? "" }) : options;
    return watch(this.#calls, all, this.#prefix) as AsyncIterableIterator<WatchEvent<Value>>;
  }

  /** Resolves with a `Map` that follows the table, like `Client.cache`. Without `prefix`, it has the whole table. */
  cache(
    options: CallOptions & { readonly prefix?: string | undefined } = {},
  ): Promise<Cache<Value>> {
    const all = withOptions(options, { prefix: options.prefix ?? "" });
    return loadCache(this.#calls, this.#logger, all, this.#prefix);
  }
}

/** Returns the methods of an index for a client; see `ClientIndexes`. */
export function clientIndex(
  store: StoreCalls,
  { machine, table, name, kind, fields }: IndexTarget,
) {
  const index = { type: "index", machine, table, name, kind, fields } as const;
  const get = async (...given: unknown[]): Promise<unknown> => {
    const last = given.at(-1);
    const hasOptions = given.length > fields.length && (last === undefined || isPlainObject(last));
    const options = hasOptions ? (given.pop() as ReadOptions | undefined) : undefined;
    const { answer } = await store.ask({ ...index, equal: equalTo(index, given) }, options);
    return kind === "count" ? answer.count : answer.rows.map(rowFrom)[0];
  };
  const ranges = rangesOf(
    index,
    store.bounds.itemsPerPart,
    async ({ equal, ...range }, options?: ReadOptions) =>
      (await store.ask({ ...index, equal, range }, options)).answer,
  );
  return { ...(kind !== "index" && { get }), ...(kind !== "count" && ranges) };
}

/** Returns the name of the view for a table of a machine. Throws `RAFT_INVALID_OPTION`. */
export function nameIn(machine: Machine | string, table: string): string {
  if (typeof machine === "string" || !isObject(machine?.tables))
    throw rejection(
      "RAFT_INVALID_OPTION",
      `expected a result of defineMachine, not ${format(machine)}`,
    );
  throwIfInvalid(oneOf(...Object.keys(machine.tables))("the name of the table", table));
  return prefixOfTable(machine, table).slice(0, -1);
}
