/** A copy of some keys in the memory of a client, which follows every change. */

import { isDate } from "node:util/types";
import {
  callRules,
  checkOptions,
  integer,
  throwIfInvalid,
} from "../../../raft/util/check-options.ts";
import { format } from "../../../raft/util/format.ts";
import { isObject, shallowCopy } from "../../../raft/util/objects.ts";
import type { Calls } from "../../../raft/client/calls.ts";
import type { CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, messageOf, rejection } from "../../../raft/errors.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { prefixRule, type KeyChange } from "../protocol/changes.ts";
import type { PlainValue } from "../../protocol/values.ts";
import { callScope } from "../../client/calls.ts";
import { ChangeReader, type Position, type Step } from "./watch.ts";
import { onAbort, pause } from "../../../raft/util/scope.ts";
import type { ReadRow } from "../../modules/protocol/rows.ts";

/** Options for `cache`. `timeoutMs` limits each request for a part of the state, and not the whole call. */
export interface CacheOptions extends CallOptions {
  /** The cache has all keys that begin with this text. The empty text selects all keys. */
  readonly prefix: string;
}

/** Time in milliseconds before a cache tries again after all members have refused the client. */
const RETRY_MS = 1000;

/** Creates a cache and loads its keys, which are relative to the prefix `base`. Rejects like a read, and with `RAFT_INVALID_OPTION`. */
export async function loadCache<Value>(
  calls: Calls,
  logger: Logger | undefined,
  options: CacheOptions,
  base: string = "",
  read?: ReadRow,
): Promise<Cache<Value>> {
  checkOptions(options, { ...callRules, prefix: prefixRule }, ["prefix"]);
  const { prefix, signal, timeoutMs = calls.settings.timeoutMs } = options;
  const reader = new ChangeReader(calls, { isPrefix: true, text: prefix }, base, true, read);
  const state = await reader.state({ signal, timeoutMs });
  return new Cache(calls, reader, state, (problem) =>
    logger?.warn(`the cache of ${format(base + prefix)} keeps its last values: ${problem}`),
  );
}

/**
 * A read-only `Map` of all keys with a prefix. It follows the store, and all changes of one command appear together. No caller can change
 * what another one reads: arrays and objects are frozen, and each read copies dates and bytes. Keys include the `prefix`. In a cache from
 * `Table.cache`, they omit the name of the table.
 *
 * While the cluster is unavailable or cannot be reached, the cache keeps the last values that it has received. Then it continues by
 * itself. If the cluster was replaced or rolled back, the cache loads all keys again.
 *
 * While its table has a row that this code cannot migrate, each read throws `RAFT_VERSION_MISMATCH`, because the values would stay stale.
 */
export class Cache<Value = PlainValue> implements ReadonlyMap<string, Value>, Disposable {
  readonly #calls: Calls;
  readonly #reader: ChangeReader;
  readonly #ending = new AbortController();
  readonly #values = new Map<string, Value>();
  #position: Position;
  /** The error of a row that this code cannot migrate. */
  #failure: Error | undefined;

  /**
   * Use `Client.cache` instead.
   *
   * @hidden
   */
  constructor(
    calls: Calls,
    reader: ChangeReader,
    { event, position }: Step,
    warn: (problem: string) => void,
  ) {
    this.#calls = calls;
    this.#reader = reader;
    this.#position = position;
    this.#change(event.changes);
    const ignore = onAbort(calls.closing, () => this.close());
    void this.#follow(warn).finally(ignore);
  }

  /**
   * Resolves when the cache contains every change up to this log index, such as the index of a write. Rejects like a read, and with
   * `RAFT_STOPPED` if the cache is closed. `timeoutMs` limits the whole call.
   */
  async reached(index: LogIndex, options: CallOptions = {}): Promise<void> {
    throwIfInvalid(integer(0)("index", index));
    checkOptions(options, callRules);
    const { clock } = this.#calls.settings;
    const { signal, timeoutMs = this.#calls.settings.timeoutMs } = options;
    const problem = (ms: number): string =>
      `the cache did not reach log index ${index} within ${ms} ms`;
    using limit = callScope(clock, { signal, timeoutMs }, problem);
    limit.endWith(this.#ending.signal, () => rejection("RAFT_STOPPED", "the cache is closed"));
    try {
      await this.#waitFor(index, limit.signal);
    } catch (error) {
      throw limit.signal.aborted ? limit.signal.reason : error;
    }
  }

  async #waitFor(index: LogIndex, signal: AbortSignal): Promise<void> {
    // The first request does not wait for a change: perhaps only other keys have changed.
    for (let wait = false; !this.#hasReached(index); wait = true) {
      signal.throwIfAborted();
      this.#apply(await this.#reader.next(this.#position, wait, { signal }));
    }
  }

  #hasReached(index: LogIndex): boolean {
    return this.#position.index >= index && this.#position.timeline === this.#calls.timeline;
  }

  /** Stops following the store. The values stay as they are. Can be called more than once. */
  close(): void {
    this.#ending.abort();
  }

  /** Calls `close`, for `using`. */
  [Symbol.dispose](): void {
    this.close();
  }

  get #readable(): ReadonlyMap<string, Value> {
    if (this.#failure !== undefined) throw this.#failure;
    return this.#values;
  }

  /** Number of keys in the cache. */
  get size(): number {
    return this.#readable.size;
  }

  /** Returns the value of a key from memory, or `undefined`. To see a recent write, await `reached` first. */
  get(key: string): Value | undefined {
    return forReader(this.#readable.get(key));
  }

  /** Returns whether the cache contains a key. */
  has(key: string): boolean {
    return this.#readable.has(key);
  }

  /** Calls `callback` for each key, in the order of `entries`. */
  forEach(callback: (value: Value, key: string, map: ReadonlyMap<string, Value>) => void): void {
    for (const [key, value] of this) callback(value, key, this);
  }

  /** Iterates over the keys, in the order of `entries`. */
  keys(): MapIterator<string> {
    return this.#readable.keys();
  }

  /** Iterates over the values, in the order of `entries`. */
  *values(): MapIterator<Value> {
    for (const value of this.#readable.values()) yield forReader(value);
  }

  /** Iterates over the pairs of key and value, which are not sorted. If the loop awaits something, the cache can change meanwhile. */
  *entries(): MapIterator<[string, Value]> {
    for (const [key, value] of this.#readable) yield [key, forReader(value)];
  }

  /** Iterates like `entries`. */
  [Symbol.iterator](): MapIterator<[string, Value]> {
    return this.entries();
  }

  /** Applies changes until the cache is closed. Calls `warn` only for the first of several consecutive errors. */
  async #follow(warn: (problem: string) => void): Promise<void> {
    const { signal } = this.#ending;
    let hasWarned = false;
    while (!signal.aborted && !this.#calls.closing.aborted) {
      try {
        // After a failure, reloads the whole state. The changes would still contain the bad row, even after it was corrected.
        if (this.#failure !== undefined) this.#apply(await this.#reader.state({ signal }));
        else this.#apply(await this.#reader.next(this.#position, true, { signal }));
        this.#failure = undefined;
        hasWarned = false;
      } catch (error) {
        if (isRaftError(error, "RAFT_VERSION_MISMATCH")) this.#failure = error;
        // All members have refused this client, their answers are invalid, or the keys change too fast to be loaded now.
        if (!hasWarned && !this.#failure && !signal.aborted) warn(messageOf(error));
        hasWarned = true;
        await pause(this.#calls.settings.clock, RETRY_MS, signal);
      }
    }
  }

  /** Applies an event to the cache. Skips changes that are already applied, because requests can overlap. */
  #apply({ event, position }: Step): void {
    const { index, timeline } = this.#position;
    const isSameTimeline = position.timeline === timeline;
    if (this.#ending.signal.aborted || (isSameTimeline && position.index <= index)) return;
    if (event.type === "state") {
      this.#values.clear();
      this.#change(event.changes);
    } else if (isSameTimeline) {
      this.#change(event.changes.filter((change) => change.index > index));
    } else return;
    this.#position = position;
  }

  #change(changes: readonly KeyChange<PlainValue>[]): void {
    for (const { type, key, value } of changes) {
      if (type === "put") this.#values.set(key, frozen(value) as Value);
      else this.#values.delete(key);
    }
  }
}

/** Freezes the parts of a value that readers can share. Dates and bytes cannot be frozen, so the objects around them stay unfrozen, too. */
function frozen(value: unknown): unknown {
  if (!isObject(value) || value instanceof Uint8Array || isDate(value)) return value;
  return Object.values(value).map(frozen).every(Object.isFrozen) ? Object.freeze(value) : value;
}

/** Copies the parts of a value that `frozen` has left unfrozen. */
function forReader<Value>(value: Value): Value {
  if (Object.isFrozen(value)) return value;
  if (value instanceof Uint8Array) return new Uint8Array(value) as Value;
  // oxlint-disable-next-line no-restricted-globals -- This reads no clock.
  if (isDate(value)) return new Date(value) as Value;
  if (Array.isArray(value)) return Object.freeze(value.map(forReader)) as Value;
  // The copy keeps hidden fields.
  const copy = shallowCopy(value as object, Object.keys(value as object)[0]);
  for (const name of Object.keys(copy)) copy[name] = forReader(copy[name]);
  return Object.freeze(copy) as Value;
}
