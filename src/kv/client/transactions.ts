/**
 * Transactions as functions. A function takes no locks: its writes are sent as one transaction, on the condition that all values that it
 * has read are still current. If one is not, nothing is written and the function runs again.
 */

import { callRules } from "../../client/calls.ts";
import type { CallOptions, ClientSettings } from "../../client/options.ts";
import { retryDelay } from "../../client/retry-policy.ts";
import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../../errors.ts";
import type { RaftError } from "../../errors.ts";
import { checkOptions, format } from "../../util/check-options.ts";
import { isJobOperation } from "../protocol/job-operations.ts";
import type { Condition, KvOperation } from "../protocol/keys.ts";
import { changeBy } from "../protocol/new-value.ts";
import type { KvTransactionResult, OperationResult } from "../protocol/results.ts";
import type { TransactionCommand, TransactionOperation } from "../protocol/transactions.ts";
import type { KvValue } from "../protocol/values.ts";
import { pause } from "./call-limit.ts";
import { isRefusal, refusalError } from "./calls-refusals.ts";
import type { JobIds } from "./jobs/operations-job-ids.ts";
import { CollectedWrites } from "./transactions-collected-writes.ts";
import type { TransactionWrites } from "./transactions-collected-writes.ts";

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

/** The calls that a transaction makes. */
interface Store {
  readonly ids: JobIds;
  /** Changes if the cluster is replaced or rolled back. Log indexes of different timelines cannot be compared. */
  timeline(): string;
  get(
    key: string,
    options: CallOptions,
  ): Promise<{
    readonly index: LogIndex;
    readonly value: KvValue | undefined;
    readonly modifiedIndex: LogIndex | undefined;
  }>;
  commit(transaction: TransactionCommand, options: CallOptions): Promise<KvTransactionResult>;
}

type KeyChange = Exclude<KvOperation, { readonly type: "get" }>;

const ABSENT = { type: "absent" } as const;

/** Implements `KvClient.transaction` for functions. */
export async function runTransaction<Value>(
  store: Store,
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
      const read = await store.get(key, rest());
      timeline ??= store.timeline();
      return read;
    }, store.ids);
    const result = (async () => run(attempt.tx))();
    const hasReturned = await result.then(
      () => true,
      () => false,
    );
    const transaction = attempt.end(hasReturned);
    const isComparable = timeline === undefined || timeline === store.timeline();
    if (isComparable && (transaction === undefined || (await commit(store, transaction, rest()))))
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
  store: Store,
  transaction: TransactionCommand,
  options: CallOptions,
): Promise<boolean> {
  const result = await store.commit(transaction, options);
  if (result.status !== "aborted") return result.status === "committed";
  throw failureOf(transaction.then[result.failedAt], result.cause.status);
}

/** One run of the function. */
class Attempt {
  /** The argument of the function. */
  readonly tx: TransactionClient;
  readonly #writes: CollectedWrites;
  readonly #load: (key: string) => ReturnType<Store["get"]>;
  /** The first read of each key. Later ones return the same value. */
  readonly #reads = new Map<string, Promise<KvValue | undefined>>();
  /** The conditions that the values of all finished reads are still current. */
  readonly #conditions: Condition[] = [];
  /** All these values were current at each log index from `#since` to `#until`. There is none if `#since` is higher. */
  #since: LogIndex = 0;
  #until: LogIndex = Infinity;

  constructor(load: (key: string) => ReturnType<Store["get"]>, ids: JobIds) {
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
    return value;
  }

  #read(key: string): Promise<KvValue | undefined> {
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
function valueAfter(write: KeyChange, value: KvValue | undefined): KvValue | undefined {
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
