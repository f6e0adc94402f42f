/**
 * Transactions as functions. A function takes no locks: its writes are sent as one transaction, on the condition that all values that it
 * has read are still current. If a value has changed, nothing is written and the function runs again.
 */

import { anything, callRules, checkOptions, spreadable } from "../../../raft/util/check-options.ts";
import { pack, unpack } from "../../../raft/codec/rules.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { format } from "../../../raft/util/format.ts";
import type { Calls } from "../../../raft/client/calls.ts";
import { retryDelay, type CallOptions } from "../../../raft/client/options.ts";
import type { LogIndex } from "../../../core/types.ts";
import { isRaftError, rejection, type RaftError } from "../../../raft/errors.ts";
import type { Applied } from "../../../raft/interfaces/results.ts";
import type { Rules } from "../../../raft/util/check-options.ts";
import { checkCommand } from "../../protocol/commands.ts";
import type { ResultOf } from "../../protocol/commands.ts";
import {
  isJobOperation,
  noReceiverText,
  TOO_MANY_COPIES,
} from "../../jobs/protocol/job-operations.ts";
import type { Change, Condition, Expiry, KeyOperation } from "../protocol/keys.ts";
import { keyIn } from "../../modules/protocol/define-module.ts";
import { FetchedRows } from "../../modules/protocol/fetched-rows.ts";
import { changeBy } from "../protocol/new-value.ts";
import type { OperationResult } from "../../protocol/results.ts";
import { checkSize, operationRule } from "../protocol/transactions.ts";
import type { TransactionCommand, TransactionOperation } from "../protocol/transactions.ts";
import { fromStored, prefixIn, type PlainValue, type Writable } from "../../protocol/values.ts";
import { refusedJobError, isErrorStatus, refusalError, runningStep } from "../../client/calls.ts";
import type { Convert, GetResult, StoreCalls } from "../../client/calls.ts";
import { loopOf } from "../../client/event-loop.ts";
import {
  enqueueOperation,
  jobOperation,
  messageRules,
  nameOf,
  sendOperation,
  type JobIds,
  type JobOptions,
  type MessageOptions,
  type SendSignal,
  type SendOptions,
} from "../../jobs/protocol/job-arguments.ts";
import type { Named, QueueOf } from "../../jobs/protocol/define-queue.ts";
import { rawRow, storedOperation, type RawRow } from "./keys.ts";
import type { Table, TableInTransaction, TableWrites } from "./table.ts";
import { turnOf, type Place, type Seen, type Turns } from "./transaction-turns.ts";
import { pause } from "../../../raft/util/scope.ts";
import { expiryIn } from "../protocol/keys.ts";
import { lastMigrationOf, readRow, rowToStore } from "../../modules/protocol/rows.ts";

/**
 * Writes that take effect together after your transaction function or job handler has returned, or not at all. All methods throw
 * `RAFT_INVALID_COMMAND` if an argument is invalid.
 */
export interface TransactionWrites {
  /** Sets the value of a key. Without an `expiry`, the key becomes permanent. */
  put<Value extends Writable<Value>>(key: string, value: Value, expiry?: Expiry): void;
  /** Deletes a key, if it exists. */
  delete(key: string): void;
  /** Appends to a string or to bytes, or creates the key. The writes fail if the value has another type or becomes too long. */
  append(key: string, value: string | Uint8Array): void;
  /** Adds `by`, a safe integer, to the value of a key. A missing key counts as 0. `ttlMs` applies only if this call creates the key. */
  increment(key: string, by?: number, expiry?: Pick<Expiry, "ttlMs">): void;
  /**
   * Adds a job to a queue, like `Queue.enqueue`. A repeat adds nothing, and the other writes take effect. If the id belongs to another job,
   * all writes fail with `RAFT_ID_IN_USE`. Returns the job's id, which stays unused if the job replaces another one.
   */
  enqueue<Data extends Writable<Data>>(
    queue: QueueOf<Data> | string,
    data: Data,
    options?: JobOptions,
  ): string;
  /** Sends a message to all queues that are subscribed to a topic, like `Topic.publish`. Returns the id of the jobs. */
  publish<Data extends Writable<Data>>(
    topic: NamedTopic<Data> | string,
    data: Data,
    options?: MessageOptions,
  ): string;
  /** Sends a signal, like `Queue.send`. If that would return false, all writes fail with `RAFT_UNKNOWN_JOB`, unless `ifExists` is set. */
  readonly send: SendSignal;
  /** Returns typed `put` and `delete` methods that write to `table` as part of this transaction. */
  table<Value, Input>(table: Table<Value, Input>): TableWrites<Input>;
}

/** A `Topic`. */
interface NamedTopic<Data> {
  readonly name: string;
  readonly publish: (data: Data) => unknown;
}

const expiryRules: Rules<keyof Expiry> = { ttlMs: anything, lease: anything, keepTtl: anything };

/** Collects the writes of a function. They are sent together when the function has ended. */
export class CollectedWrites implements TransactionWrites {
  readonly operations: TransactionOperation[] = [];
  /** The operations that change each key, in their order. */
  readonly #changes = new Map<string, KeyWrite[]>();
  readonly #ids: JobIds;
  /** Number of reads and writes. */
  #items = 0;
  #hasEnded = false;
  readonly #fetched: FetchedRows | undefined;

  /** `ids` generates the ids of new jobs. */
  constructor(ids: JobIds, fetched?: FetchedRows) {
    this.#ids = ids;
    this.#fetched = fetched;
  }

  put(key: string, value: unknown, expiry: Expiry = {}, migration?: string): void {
    checkOptions(expiry, expiryRules);
    this.#add(storedOperation({ type: "put", key, value, migration, ...expiryIn(expiry) }));
  }

  delete(key: string): void {
    this.#add({ type: "delete", key });
  }

  append(key: string, value: string | Uint8Array): void {
    this.#add({ type: "append", key, value });
  }

  increment(key: string, by: number = 1, expiry: Pick<Expiry, "ttlMs"> = {}): void {
    checkOptions(expiry, { ttlMs: anything });
    this.#add({ type: "increment", key, by, ttlMs: expiry.ttlMs });
  }

  /** An import passes the `nonce` that the job had, or "" if it had none, so that its idempotency key stays the same. */
  enqueue(queue: Named, data: unknown, options: JobOptions = {}, nonce?: string): string {
    const operation = enqueueOperation(queue, data, options, this.#ids);
    this.#add(nonce === undefined ? operation : { ...operation, nonce: nonce || undefined });
    return operation.id;
  }

  publish(topic: Named, data: unknown, options: MessageOptions = {}): string {
    checkOptions(options, messageRules);
    const message = {
      ...spreadable(options, messageRules),
      type: "publish",
      topic: nameOf(topic),
      data,
    } as const;
    const operation = jobOperation(message, this.#ids);
    this.#add(operation);
    return operation.id;
  }

  send(queue: Named, job: string, name: string, data: unknown, options?: SendOptions): void {
    this.#add(sendOperation(queue, job, name, data, options));
  }

  table<Value, Input>(table: Table<Value, Input>): TableWrites<Input> {
    if (!isObject(table) || !("rowType" in table))
      throw rejection(
        "RAFT_INVALID_COMMAND",
        `tx.table takes a result of db.table, not ${format(table)}`,
      );
    const { rowType } = table;
    return {
      put: (given, value, expiry = {}) => {
        checkOptions(expiry, expiryRules);
        const key = keyIn(rowType.prefix, given);
        runningStep.getStore()?.beforePut(rowType, this);
        const migration = lastMigrationOf(rowType);
        const put = { type: "put", key, value, migration, ...expiryIn(expiry) } as const;
        this.#add(storedOperation(put, (data) => rowToStore(rowType, key, data)));
      },
      delete: (key) => this.delete(keyIn(rowType.prefix, key)),
    };
  }

  /** Returns the writes of a key so far. */
  changesOf(key: string): readonly KeyWrite[] {
    return [...(this.#changes.get(key) ?? [])];
  }

  /** Counts a read or a write. Throws `RAFT_INVALID_COMMAND` if there are more than 1,024. */
  count(): void {
    checkSize(this.#items + 1);
    this.#items += 1;
  }

  /** Ends the collection of writes. After this call, all methods throw. */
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
    checkCommand(given);
    // Copies the operation and its bytes, which the caller can change before the function ends.
    const operation = unpack(operationRule, pack(operationRule, given)) as TransactionOperation;
    if ("value" in operation && operation.value instanceof Uint8Array)
      Object.assign(operation, { value: new Uint8Array(operation.value) });
    this.count();
    this.operations.push(operation);
    if (isChange(operation)) this.#changes.getOrInsert(operation.key, []).push(operation);
    if (operation.type === "put") this.#fetched?.onSet(operation.key);
    else if (operation.type === "delete") this.#fetched?.onDeleted(operation.key);
  }
}

/**
 * The `tx` argument of a transaction function. Each call sees the writes of earlier calls on `tx`. The writes take effect together when the
 * function has returned, or not at all. If `append` or `increment` is impossible, the transaction rejects with `RAFT_INVALID_COMMAND`.
 */
export interface TransactionClient extends TransactionWrites {
  /**
   * Returns the value of a key, or `undefined` if it does not exist. Only keys that the function reads can cause a conflict. `append` and
   * `increment` do not count as reads.
   */
  get(key: string): Promise<PlainValue | undefined>;
  /** Returns typed `get`, `put` and `delete` methods that access `table` as part of this transaction. */
  table<Value, Input>(table: Table<Value, Input>): TableInTransaction<Value, Input>;
}

type KeyWrite = Exclude<KeyOperation, { readonly type: "get" }>;

const ABSENT = { type: "absent" } as const;

/** The parts of a client that its transactions share. */
interface Shared {
  readonly calls: StoreCalls;
  readonly ids: JobIds;
  readonly turns: Turns;
  readonly settings: Calls["settings"];
}

/** One call of `Client.transaction` with a function. */
export class TransactionCall {
  readonly #shared: Shared;
  /** Position among the transactions of the client, starting at 1. */
  readonly #number: number;
  readonly #signal: AbortSignal | undefined;
  readonly #timeoutMs: number;
  /** Whether the caller has set the time limit. */
  readonly #isStrict: boolean;
  /** Returns the time that counts for the time limit, in milliseconds. */
  readonly #now: () => number;
  readonly #deadline: number;
  #conflicts = 0;
  /** This transaction's place in the waiting line for a key. A transaction joins at most one line, so transactions cannot deadlock. */
  #place: Place | undefined;

  /** Throws `RAFT_INVALID_OPTION`. */
  constructor(shared: Shared, options: CallOptions = {}) {
    checkOptions(options, callRules);
    this.#shared = shared;
    shared.turns.started += 1;
    this.#number = shared.turns.started;
    this.#signal = options.signal;
    this.#timeoutMs = options.timeoutMs ?? shared.settings.timeoutMs;
    this.#isStrict = options.timeoutMs !== undefined;
    const { clock } = shared.settings;
    const loop = loopOf(clock);
    // Each read waits for its turn at the event loop. Ten handlers that block for a second each would use up the default limit.
    this.#now = () => clock.now() - (this.#isStrict ? 0 : loop.blockedMs);
    this.#deadline = this.#now() + this.#timeoutMs;
  }

  /** Runs the function, and runs it again after each conflict. */
  async run<Value>(run: (tx: TransactionClient) => Value | Promise<Value>): Promise<Value> {
    const { calls, ids, turns } = this.#shared;
    try {
      for (;;) {
        this.#rest();
        const seen = new Map<string, Seen>();
        const { timelineChanges } = calls;
        const attempt = new Attempt(async (key) => {
          const found = await this.#read(key);
          seen.set(key, found);
          return found.read;
        }, ids);
        const result = attempt.run(run);
        const hasReturned = await result.then(
          () => true,
          () => false,
        );
        const transaction = attempt.end(hasReturned);
        let conflict: Conflict | undefined;
        if (calls.timelineChanges !== timelineChanges) conflict = {};
        else if (transaction !== undefined) conflict = await this.#commit(transaction, seen);
        if (conflict === undefined) {
          turns.leave(this.#place, this.#place && seen.get(this.#place.key));
          return await result;
        }
        await this.#waitAfter(conflict);
      }
    } finally {
      turns.leave(this.#place);
    }
  }

  /** Returns the options of the next call. Throws if the transaction was aborted or no time is left. */
  #rest(): { readonly signal: AbortSignal | undefined; readonly timeoutMs: number } {
    const signal = this.#signal;
    if (signal?.aborted === true)
      throw rejection("RAFT_ABORTED", "the transaction was aborted", { cause: signal.reason });
    const restMs = this.#deadline - this.#now();
    if (restMs > 0) return { signal, timeoutMs: restMs };
    const text = `the transaction has not succeeded within ${this.#timeoutMs} ms`;
    throw rejection("RAFT_TIMEOUT", `${text}; conflicts with other writes: ${this.#conflicts}`);
  }

  async #read(key: string): Promise<Seen> {
    const { calls, turns } = this.#shared;
    // New transactions could otherwise overtake those that wait, again and again.
    if (this.#place === undefined && turns.hasLine(key)) await turnOf(this.#join(key));
    const options = this.#rest();
    if (this.#place?.key === key) {
      const { seen } = this.#place;
      this.#place.seen = undefined;
      // Reuses the state only if it was read after this transaction started. An older state could already have been overwritten by then.
      if (seen?.timeline === calls.timeline && seen.started >= this.#number) return seen;
    }
    const { started } = turns;
    const read = await calls.get(key, rawRow, options);
    return { read, timeline: calls.timeline, started };
  }

  /**
   * Returns a conflict if a condition did not hold or the cluster was replaced, and otherwise updates `seen`. An error is final: if its
   * outcome is unknown, the writes may have taken effect, so the function must not run again.
   */
  async #commit(
    transaction: TransactionCommand,
    seen: Map<string, Seen>,
  ): Promise<Conflict | undefined> {
    const { calls, turns } = this.#shared;
    const { started } = turns;
    // A read that the function has not awaited can end later, and has no condition.
    const checked = transaction.when.find(({ key }) => key === this.#place?.key)?.key;
    let applied: Applied<ResultOf<"transaction">>;
    try {
      // In another timeline, a key can have another value with the same log index.
      applied = await calls.call(transaction, this.#rest(), undefined, calls.timeline);
    } catch (error) {
      if (isRaftError(error, "RAFT_OWNERSHIP_LOST") && error.outcome === "rejected") return {};
      throw error;
    }
    const { index, result } = applied;
    if (result.status === "conflict") return { key: transaction.when[result.failedAt]?.key };
    if (result.status === "aborted")
      throw abortError(transaction.then[result.failedAt], result.cause);
    const before = checked === undefined ? undefined : seen.get(checked);
    seen.clear();
    if (checked === undefined || before === undefined) return undefined;
    let { value, modifiedIndex } = before.read;
    for (const write of transaction.then.filter(isChange).filter(({ key }) => key === checked)) {
      const { migration } = write as Change;
      // Only the members know which migration an untyped write has passed.
      if (migration === undefined && prefixIn(checked) !== "") return undefined;
      value = rowAfter(write, value, migration);
      modifiedIndex = value === undefined ? undefined : index;
    }
    seen.set(checked, { ...before, read: { index, value, modifiedIndex }, started });
    return undefined;
  }

  /** Waits for this client's other transactions that conflict on the same key. If there are none, backs off with a growing delay. */
  async #waitAfter({ key }: Conflict): Promise<void> {
    const { turns, settings } = this.#shared;
    const delayMs = retryDelay(this.#conflicts, settings);
    this.#conflicts += 1;
    const place = this.#place;
    if (key !== undefined && !(place?.key === key && turns.hasTurn(place))) {
      const joined = this.#join(key);
      if (!turns.hasTurn(joined)) return turnOf(joined);
    }
    await pause(settings.clock, Math.min(delayMs, this.#rest().timeoutMs), this.#signal);
  }

  #join(key: string): Place {
    const { turns } = this.#shared;
    const { signal, timeoutMs } = this.#rest();
    turns.leave(this.#place);
    this.#place = turns.join(key, signal, timeoutMs, this.#isStrict);
    return this.#place;
  }
}

/** A conflict that makes the function run again. `key` is missing if the cluster was replaced. */
interface Conflict {
  readonly key?: string | undefined;
}

/** One run of the function. */
class Attempt {
  /** The argument of the function. */
  readonly tx: TransactionClient;
  readonly #writes: CollectedWrites;
  readonly #fetched = new FetchedRows();
  readonly #load: (key: string) => Promise<GetResult<RawRow>>;
  /** The first read of each key. Later ones return the same value. */
  readonly #reads = new Map<string, Promise<RawRow | undefined>>();
  /** The conditions that the values of all finished reads are still current. */
  readonly #conditions: Condition[] = [];
  /** All values read so far were current at every log index from `#since` to `#until`. The range is empty if `#since` is higher. */
  #since: LogIndex = 0;
  #until: LogIndex = Infinity;

  constructor(load: (key: string) => Promise<GetResult<RawRow>>, ids: JobIds) {
    this.#load = load;
    this.#writes = new CollectedWrites(ids, this.#fetched);
    const writesTo = this.#writes.table.bind(this.#writes);
    this.tx = Object.assign(this.#writes, {
      get: async (key: string) => this.#get(key, fromStored),
      table: <Value, Input>(table: Table<Value, Input>): TableInTransaction<Value, Input> => ({
        ...writesTo(table),
        get: async (key) =>
          this.#get(
            keyIn(table.rowType.prefix, key),
            (value, migration) => {
              runningStep.getStore()?.onRead(table.rowType);
              return readRow(table.rowType, key, value, migration) as Value;
            },
            lastMigrationOf(table.rowType),
          ),
      }),
    });
  }

  /** Rejects with `RAFT_COMMAND_FAILED` if the function has changed a row, and has not saved it. */
  async run<Value>(run: (tx: TransactionClient) => Value | Promise<Value>): Promise<Value> {
    const result = await run(this.tx);
    this.#fetched.throwIfChanged("the transaction", "put");
    return result;
  }

  /**
   * Ends the run. Returns the transaction that must commit for the function's result to be valid, or `undefined` if no commit is needed. A
   * function that has thrown writes nothing.
   */
  end(hasReturned: boolean): TransactionCommand | undefined {
    this.#writes.end();
    const writes = hasReturned ? this.#writes.operations : [];
    if (writes.length === 0 && this.#since <= this.#until) return undefined;
    return { type: "transaction", when: [...this.#conditions], then: writes, else: [] };
  }

  /** The function's own writes count as having passed `migration`. */
  async #get<Value>(
    key: string,
    convert: Convert<Value>,
    migration?: string,
  ): Promise<Value | undefined> {
    this.#writes.checkNotEnded();
    const writes = this.#writes.changesOf(key);
    const replacedAt = writes.findLastIndex(({ type }) => type === "put" || type === "delete");
    let value = replacedAt === -1 ? await this.#read(key) : undefined;
    for (const write of writes.slice(Math.max(0, replacedAt)))
      value = rowAfter(write, value, migration);
    const row = value && convert(value.value, value.migration);
    this.#fetched.add(key, row);
    return row;
  }

  #read(key: string): Promise<RawRow | undefined> {
    const known = this.#reads.get(key);
    if (known !== undefined) return known;
    this.#writes.count();
    const reading = this.#load(key).then(({ index, value, modifiedIndex }) => {
      // Nothing is known about the time before an absent key was read.
      this.#since = Math.max(this.#since, modifiedIndex ?? index);
      this.#until = Math.min(this.#until, index);
      const isAbsent = modifiedIndex === undefined;
      const expected = isAbsent ? ABSENT : ({ type: "index", modifiedIndex } as const);
      this.#conditions.push({ key, expected });
      return value;
    });
    this.#reads.set(key, reading);
    return reading;
  }
}

/** Returns whether the operation changes a key. */
function isChange(operation: TransactionOperation): operation is KeyWrite {
  return !isJobOperation(operation) && operation.type !== "get";
}

/** Returns the value of a key after a write, as the members will compute it. Throws an error if they will refuse the write. */
function rowAfter(
  write: KeyWrite,
  row: RawRow | undefined,
  migration: string | undefined,
): RawRow | undefined {
  const change = changeBy(write, row && { value: row.value, modifiedIndex: 0 });
  if (change.status !== "ok") throw failureOf(write, change.status);
  return change.value === undefined ? undefined : { value: change.value, migration };
}

/** Returns the error for the write that has aborted a transaction. */
export function abortError(
  write: TransactionOperation | undefined,
  cause: OperationResult,
): RaftError {
  const isForJob =
    (cause.status === "full" || cause.status === "taken") &&
    write !== undefined &&
    isJobOperation(write);
  return isForJob ? refusedJobError(write, cause) : failureOf(write, cause.status);
}

function failureOf(
  write: TransactionOperation | undefined,
  status: OperationResult["status"],
): RaftError {
  if (isErrorStatus(status)) return refusalError(status, write && isChange(write) ? write : {});
  if (write?.type === "send") return rejection("RAFT_UNKNOWN_JOB", noReceiverText(write));
  if (write?.type === "publish") {
    const text = `the transaction cannot publish to the topic ${format(write.topic)}`;
    return rejection("RAFT_TOO_LARGE", `${text}: ${TOO_MANY_COPIES}`);
  }
  const problem =
    status === "wrong-type" ? "its value has another type" : "the result is too large";
  const key = write !== undefined && "key" in write ? write.key : undefined;
  const text = `the transaction cannot ${write?.type} ${format(key)}: ${problem}`;
  return rejection("RAFT_INVALID_COMMAND", text);
}
