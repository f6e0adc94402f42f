/**
 * Transactions as functions. A function takes no locks: its writes are sent as one transaction, on the condition that all values that it
 * has read are still current. If one is not, nothing is written and the function runs again.
 */

import { callRules } from "../../client/calls.ts";
import type { CallOptions, ClientSettings } from "../../client/options.ts";
import { retryDelay } from "../../client/operation.ts";
import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../../errors.ts";
import type { RaftError } from "../../errors.ts";
import { anything, checkOptions, format } from "../../util/check-options.ts";
import type { Rules } from "../../util/check-options.ts";
import { decodeCommand, encodeCommand, FORMAT_VERSION } from "../protocol/commands.ts";
import { isJobOperation } from "../protocol/job-operations.ts";
import type { Condition, Expiry, KvOperation } from "../protocol/keys.ts";
import { changeBy } from "../protocol/new-value.ts";
import type { OperationResult } from "../protocol/results.ts";
import { checkSize } from "../protocol/transactions.ts";
import type { TransactionCommand, TransactionOperation } from "../protocol/transactions.ts";
import { fromStored } from "../protocol/values.ts";
import type { KvValue, Plain, StoredValue } from "../protocol/values.ts";
import { isRefusal, refusalError } from "./calls.ts";
import type { StoreCalls } from "./calls.ts";
import { enqueueOperation, jobOperation, messageRules } from "../protocol/new-jobs.ts";
import type {
  AnyQueue,
  JobIds,
  JobOptions,
  MessageOptions,
  QueueDefinition,
} from "../protocol/new-jobs.ts";
import { readKey, stored } from "./keys.ts";
import type { KvRead } from "./keys.ts";
import { pause } from "../../util/scope.ts";

/**
 * Writes that take effect together when the function has returned, or not at all. All methods throw `RAFT_INVALID_COMMAND` if an argument is
 * invalid.
 */
export interface TransactionWrites {
  /** Sets the value of a key. Without `ttlMs` and `lease`, the key becomes permanent. */
  put<Value extends Plain<Value>>(key: string, value: Value, expiry?: Expiry): void;
  /** Deletes a key, if it exists. */
  delete(key: string): void;
  /** Appends to a string or to bytes, or creates the key. The writes fail if the value has another type or becomes too long. */
  append(key: string, value: string | Uint8Array): void;
  /** Adds `by`, a safe integer, to the value of a key, or to 0 if it does not exist. */
  increment(key: string, by?: number): void;
  /** Adds a job to a queue, like `KvQueue.enqueue`. */
  enqueue<Data extends Plain<Data>>(
    queue: QueueDefinition<Data> | string,
    data: Data,
    options?: JobOptions,
  ): void;
  /** Sends a message to all queues that are subscribed to a topic, like `KvTopic.publish`. */
  publish(topic: string, data: unknown, options?: MessageOptions): void;
}

const expiryRules: Rules<keyof Expiry> = { ttlMs: anything, lease: anything };

/** Collects the writes of a function. They are sent together when the function has ended. */
export class CollectedWrites implements TransactionWrites {
  readonly operations: TransactionOperation[] = [];
  readonly #ids: JobIds;
  /** Number of reads and writes. */
  #items = 0;
  #hasEnded = false;

  /** `ids` has the ids of new jobs. */
  constructor(ids: JobIds) {
    this.#ids = ids;
  }

  put(key: string, value: unknown, expiry: Expiry = {}): void {
    checkOptions(expiry, expiryRules);
    this.#add({ type: "put", key, value: stored(value), ttlMs: expiry.ttlMs, lease: expiry.lease });
  }

  delete(key: string): void {
    this.#add({ type: "delete", key });
  }

  append(key: string, value: string | Uint8Array): void {
    this.#add({ type: "append", key, value });
  }

  increment(key: string, by: number = 1): void {
    this.#add({ type: "increment", key, by });
  }

  enqueue(queue: AnyQueue, data: unknown, options: JobOptions = {}): void {
    this.#add(enqueueOperation(queue, data, options, this.#ids));
  }

  publish(topic: string, data: unknown, options: MessageOptions = {}): void {
    checkOptions(options, messageRules);
    this.#add(jobOperation({ ...options, type: "publish", topic, data }, this.#ids));
  }

  /** Counts a read or a write. Throws `RAFT_INVALID_COMMAND` if there are more than 1,024. */
  count(): void {
    checkSize(this.#items + 1);
    this.#items += 1;
  }

  /** From now on, all methods throw an error. */
  end(): void {
    this.#hasEnded = true;
  }

  checkNotEnded(): void {
    if (!this.#hasEnded) return;
    const text = "the function has ended, so its argument `tx` can no longer be used";
    throw rejection("RAFT_INVALID_COMMAND", `${text}: await all calls in the function`);
  }

  #add(given: TransactionOperation): void {
    this.checkNotEnded();
    // Checks the operation, and copies its bytes, which the caller can change before the function ends.
    const operation = decodeCommand(encodeCommand(given), FORMAT_VERSION) as TransactionOperation;
    this.count();
    this.operations.push(operation);
  }
}

/**
 * The store as the function of a transaction sees it. Each call sees the calls before it. The writes take effect together when the
 * function has returned, or not at all. If `append` or `increment` is impossible, the transaction rejects with `RAFT_INVALID_COMMAND`.
 */
export interface TransactionClient extends TransactionWrites {
  /**
   * Returns the value of a key, or `undefined` if it does not exist. Only keys that the function reads can cause a conflict, also if it uses
   * `append` and `increment`.
   */
  get(key: string): Promise<KvValue | undefined>;
}

type KeyChange = Exclude<KvOperation, { readonly type: "get" }>;

const ABSENT = { type: "absent" } as const;

/** Implements `KvClient.transaction` for functions. */
export async function runTransaction<Value>(
  calls: StoreCalls,
  ids: JobIds,
  run: (tx: TransactionClient) => Value | Promise<Value>,
  settings: ClientSettings,
  options: CallOptions = {},
): Promise<Value> {
  checkOptions(options, callRules);
  const { signal, timeoutMs = settings.timeoutMs } = options;
  const { clock } = settings;
  const deadline = clock.now() + timeoutMs;
  let conflicts = 0;
  /** Returns the options of the next call. Throws if the transaction was aborted or no time is left. */
  const rest = (): { readonly signal: AbortSignal | undefined; readonly timeoutMs: number } => {
    if (signal?.aborted === true)
      throw rejection("RAFT_ABORTED", "the transaction was aborted", { cause: signal.reason });
    const restMs = deadline - clock.now();
    if (restMs > 0) return { signal, timeoutMs: restMs };
    const text = `the transaction has not succeeded within ${timeoutMs} ms`;
    throw rejection("RAFT_TIMEOUT", `${text}; conflicts with other writes: ${conflicts}`);
  };
  for (;;) {
    rest();
    let timeline: string | undefined;
    const attempt = new Attempt(async (key) => {
      const read = await readKey(calls, key, rest());
      timeline ??= calls.timeline;
      return read;
    }, ids);
    const result = (async () => run(attempt.tx))();
    const hasReturned = await result.then(
      () => true,
      () => false,
    );
    const transaction = attempt.end(hasReturned);
    const isComparable = timeline === undefined || timeline === calls.timeline;
    if (isComparable && (transaction === undefined || (await commit(calls, transaction, rest()))))
      return result;
    const delayMs = retryDelay(conflicts, settings);
    conflicts += 1;
    await pause(clock, Math.min(delayMs, rest().timeoutMs), signal);
  }
}

/**
 * Returns false if a condition did not hold. An error is final: if its outcome is unknown, the writes may have taken effect, so the function
 * must not run again.
 */
async function commit(
  calls: StoreCalls,
  transaction: TransactionCommand,
  options: CallOptions,
): Promise<boolean> {
  const { result } = await calls.call(transaction, options);
  if (result.status !== "aborted") return result.status === "committed";
  throw failureOf(transaction.then[result.failedAt], result.cause.status);
}

/** One run of the function. */
class Attempt {
  /** The argument of the function. */
  readonly tx: TransactionClient;
  readonly #writes: CollectedWrites;
  readonly #load: (key: string) => Promise<KvRead<StoredValue>>;
  /** The first read of each key. Later ones return the same value. */
  readonly #reads = new Map<string, Promise<StoredValue | undefined>>();
  /** The conditions that the values of all finished reads are still current. */
  readonly #conditions: Condition[] = [];
  /** All these values were current at each log index from `#since` to `#until`. There is none if `#since` is higher. */
  #since: LogIndex = 0;
  #until: LogIndex = Infinity;

  constructor(load: (key: string) => Promise<KvRead<StoredValue>>, ids: JobIds) {
    this.#load = load;
    this.#writes = new CollectedWrites(ids);
    this.tx = Object.assign(this.#writes, { get: async (key: string) => this.#get(key) });
  }

  /**
   * Ends the run. Returns the transaction that must succeed before the result of the function counts, or `undefined` if it counts in any
   * case. A function that has thrown an error writes nothing.
   */
  end(hasReturned: boolean): TransactionCommand | undefined {
    this.#writes.end();
    const writes = hasReturned ? this.#writes.operations : [];
    if (writes.length === 0 && this.#since <= this.#until) return undefined;
    return { type: "transaction", when: this.#conditions, then: writes, else: [] };
  }

  async #get(key: string): Promise<KvValue | undefined> {
    this.#writes.checkNotEnded();
    const writes = this.#writes.operations.filter(isChange).filter((write) => write.key === key);
    const replacedAt = writes.findLastIndex(({ type }) => type === "put" || type === "delete");
    let value = replacedAt === -1 ? await this.#read(key) : undefined;
    for (const write of writes.slice(Math.max(0, replacedAt))) value = valueAfter(write, value);
    return value === undefined ? undefined : fromStored(value);
  }

  #read(key: string): Promise<StoredValue | undefined> {
    const known = this.#reads.get(key);
    if (known !== undefined) return known;
    this.#writes.count();
    const reading = this.#load(key).then(({ index, value, modifiedIndex }) => {
      // Nothing is known about the time before an absent key was read.
      this.#since = Math.max(this.#since, modifiedIndex ?? index);
      this.#until = Math.min(this.#until, index);
      const isAbsent = modifiedIndex === undefined;
      const expected = isAbsent ? ABSENT : ({ type: "index", index: modifiedIndex } as const);
      this.#conditions.push({ key, expected });
      return value;
    });
    this.#reads.set(key, reading);
    return reading;
  }
}

/** Returns whether the operation changes a key. */
function isChange(operation: TransactionOperation): operation is KeyChange {
  return !isJobOperation(operation) && operation.type !== "get";
}

/** Returns the value of a key after a write, as the members will compute it. Throws an error if they will refuse the write. */
function valueAfter(write: KeyChange, value: StoredValue | undefined): StoredValue | undefined {
  const change = changeBy(write, value === undefined ? undefined : { value, index: 0 });
  if (change.status === "ok") return change.value;
  throw failureOf(write, change.status);
}

function failureOf(
  write: TransactionOperation | undefined,
  status: OperationResult["status"],
): RaftError {
  if (isRefusal(status)) return refusalError(status);
  const problem =
    status === "wrong-type" ? "its value has another type" : "the result is too large";
  const key = write !== undefined && "key" in write ? write.key : undefined;
  const text = `the transaction cannot ${write?.type} ${format(key)}: ${problem}`;
  return rejection("RAFT_INVALID_COMMAND", text);
}
