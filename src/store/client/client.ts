/** The client of the key-value store: a `RaftClient` with a method for each operation. */

import type { Readable } from "node:stream";
import { Calls } from "../../raft/client/calls.ts";
import { RaftClient } from "../../raft/client/client.ts";
import type { CallOptions, RaftClientOptions, ReadOptions } from "../../raft/client/options.ts";
import type { LogIndex } from "../../core/types.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { MemberChange, MembersChanged } from "../../raft/interfaces/members.ts";
import type { Verification } from "../../raft/interfaces/verification.ts";
import type { RemoteStatus } from "../../raft/protocol/status.ts";
import { messageOf, rejection } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import { hasMethods, throwIfInvalid, withOptions } from "../../raft/util/check-options.ts";
import type { Rules } from "../../raft/util/check-options.ts";
import { escaping, neverFailing } from "../../raft/util/logging.ts";
import { orReject } from "../../raft/util/promises.ts";
import { STORE_NAME } from "../protocol/commands.ts";
import type { ClientIndexes } from "../modules/protocol/index-types.ts";
import type { IndexInfo } from "../modules/protocol/indexes.ts";
import type { SubscriptionInfo } from "../jobs/protocol/jobs.ts";
import { leaseTtlRule, type LeaseInfo } from "../leases/protocol.ts";
import type { Expectation, KeyOperation } from "../keys/protocol/keys.ts";
import type { RangeOptions, ScanOptions } from "../keys/protocol/ranges.ts";
import { fromStored } from "../protocol/values.ts";
import type { MigrationInfo, ReleaseInfo } from "../releases/protocol.ts";
import type { PlainValue, Plain, PlainResult, Writable } from "../protocol/values.ts";
import type {
  IndexesIn,
  InputIn,
  Module,
  ModuleClient,
  ValueIn,
} from "../modules/protocol/define-module.ts";
import type { StandardSchema } from "../../raft/util/schemas.ts";
import { streamBackup } from "./backup.ts";
import { loadCache, type CacheOptions, type Cache } from "../watch/client/cache.ts";
import { plainPuts, storeCalls, type Convert, type GetResult, type StoreCalls } from "./calls.ts";
import { Broadcaster } from "../watch/client/broadcasts.ts";
import { Channels, type ChannelOptions, type Channel } from "../watch/client/channels.ts";
import { Election, type ElectionOptions } from "../locks/client/election.ts";
import {
  CronJobs,
  type CronHandler,
  type CronOptions,
  type CronTimes,
} from "../jobs/client/cron.ts";
import { JobIds } from "../jobs/protocol/job-arguments.ts";
import type { AnySignals, Named, QueueDefinition } from "../jobs/protocol/define-queue.ts";
import { Queue, Topic } from "../jobs/client/queue.ts";
import { deleteSchedule, setSchedule, type ScheduleOptions } from "../jobs/client/schedules.ts";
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
} from "../keys/client/keys.ts";
import {
  ClientLeases,
  DEFAULT_TTL_MS,
  type GrantLeaseOptions,
  type Lease,
} from "../leases/client/leases.ts";
import { listLeases, listLocks, listQueues, listSchedules, listSubscriptions } from "./lists.ts";
import type { LockInfo, QueueInfo, ScheduleInfo, ListLocksOptions, ListOptions } from "./lists.ts";
import { Lock, lockFrom, LockRequests, semaphoreFrom } from "../locks/client/locks.ts";
import type { LockOptions, SemaphoreOptions } from "../locks/client/locks.ts";
import { moduleClient, waitForRelease, type Shortcuts } from "../modules/client/modules.ts";
import { deletePrefix, readRange, scanRange, type RangeResult } from "../keys/client/ranges.ts";
import { Service, prefixOf, register } from "../leases/client/service-registry.ts";
import type { Registration, RegisterOptions } from "../leases/client/service-registry.ts";
import { Table, tableIn, tableNamed, type KeyCalls } from "../keys/client/table.ts";
import { TransactionCall, type TransactionClient } from "../keys/client/transactions.ts";
import { Turns } from "../keys/client/transaction-turns.ts";
import { watch, type WatchEvent, type WatchOptions } from "../watch/client/watch.ts";
import type { KeyEntry } from "../protocol/results.ts";

/** Options of a client of the store. */
export interface ClientOptions extends Omit<RaftClientOptions, "stateMachine"> {
  /**
   * TTL in milliseconds of this client's lease, from 2,000 up to 24 days. Default 15,000. The locks, elections and registrations
   * of the client belong to this lease. If the process dies, the lease ends after this time. The client also loses the lease if the cluster
   * is unavailable for about as long.
   */
  readonly leaseTtlMs?: number | undefined;
  /**
   * Receives warnings about background work that no caller would otherwise notice: a worker that reaches no member, a job that fails, a
   * cache that cannot follow the store, or a problem in the recovery of two-phase commit. Default: `console`.
   */
  readonly logger?: Logger | undefined;
}

const clientRules = { leaseTtlMs: leaseTtlRule, logger: hasMethods("info", "warn", "error") };

/** The client's internal parts, for the features that build on it: HTTP, two-phase commit and the dashboard. */
export interface ClientParts {
  readonly calls: Calls;
  readonly ids: JobIds;
  readonly leases: ClientLeases;
}

const allParts = new WeakMap<Client, ClientParts>();

/** Returns the internal parts of a client. Throws `RAFT_INVALID_OPTION` if `client` is not a `Client`. */
export function partsOf(client: Client): ClientParts {
  const parts = allParts.get(client);
  if (parts === undefined) throwIfInvalid(["the client must be a result of connect or embed"]);
  return parts as ClientParts;
}

/**
 * A client of the key-value store. `connect` and `embed` return one.
 *
 * ```ts
 * const db = connect(["10.0.0.1:7000", "10.0.0.2:7000"]);
 * await db.put("greeting", "hello");
 * const { value } = await db.get("greeting");
 * await db.close();
 * ```
 *
 * Calls that do not await each other run concurrently and can take effect in any order. They reject with the same errors as the calls of a
 * `RaftClient`, and with `RAFT_INVALID_COMMAND` if a key, a value or another argument is invalid. `RaftClient` also describes what happens
 * when the members change. If the members run a state machine other than the store, all calls reject with `RAFT_WRONG_CLUSTER`.
 */
export class Client implements AsyncDisposable {
  readonly #calls: Calls;
  readonly #store: StoreCalls;
  readonly #putPlain: ReturnType<typeof plainPuts>;
  readonly #client: RaftClient;
  readonly #leases: ClientLeases;
  readonly #ids: JobIds;
  readonly #locks: LockRequests;
  readonly #turns: Turns;
  readonly #cronJobs: CronJobs;
  readonly #channels: Channels;
  #own: Shortcuts | undefined;

  /**
   * Creates a client. Applications call `connect` or `embed` instead. Throws `RAFT_INVALID_OPTION`.
   *
   * @internal
   */
  static connect(options: string | readonly string[] | ClientOptions): Client {
    const calls = new Calls(options, clientRules, STORE_NAME);
    const { leaseTtlMs = DEFAULT_TTL_MS, logger = console } = options as Partial<ClientOptions>;
    const settings = { ...calls.settings, leaseTtlMs, logger: escaping(neverFailing(logger)) };
    return new Client(calls, new ClientLeases(storeCalls(calls), settings));
  }

  /** @internal */
  constructor(calls: Calls, leases: ClientLeases) {
    this.#calls = calls;
    this.#store = leases.calls;
    this.#putPlain = plainPuts(calls);
    this.#ids = new JobIds(calls.settings);
    this.#client = new RaftClient(calls);
    this.#leases = leases;
    this.#turns = new Turns(calls.settings.clock);
    this.#locks = new LockRequests(leases);
    this.#cronJobs = new CronJobs(leases, this.#ids);
    const confirmation = () => this.#own?.confirmation();
    const broadcaster = new Broadcaster(this.#store, calls.settings, confirmation);
    this.#channels = new Channels(calls, broadcaster, this, this.#store);
    allParts.set(this, { calls, ids: this.#ids, leases });
  }

  /**
   * Lets reads use the member in this process.
   *
   * @internal
   */
  readThrough(own: Shortcuts): void {
    this.#own = own;
  }

  /** Returns the value of a key, which is `undefined` if the key does not exist. A key has 1 to 1,024 UTF-16 code units. */
  get(key: string, options?: ReadOptions): Promise<GetResult> {
    return this.#get(key, fromStored, options);
  }

  #get<Value>(
    key: string,
    convert: Convert<Value>,
    options?: ReadOptions,
  ): Promise<GetResult<Value>> {
    const own = this.#own;
    if (own === undefined) return this.#store.get(key, convert, options);
    const { tracer } = this.#store.tracing;
    return (
      tracer?.call({ type: "get", key }, () => own.get(key, convert, options)) ??
      own.get(key, convert, options)
    );
  }

  /**
   * Returns a page of keys and their values, in the order of the keys' UTF-16 code units. A page shows the store at a single moment.
   *
   * ```ts
   * const { entries, next } = await db.range({ prefix: "order/", after: cursor, limit: 20 });
   * ```
   */
  range(range: RangeOptions = {}, options?: ReadOptions): Promise<RangeResult> {
    return readRange(this.#store, "", range, options);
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
    return scanRange(this.#store, "", range, options);
  }

  /**
   * Deletes all keys with a non-empty prefix, and returns how many were deleted. Works in batches of up to 1,000 keys or 256 KiB, and the
   * time limit in `options` applies per batch. Keys that are created during the call can remain. If the call fails after the first batch,
   * the error's `outcome` is `"unknown"`: call it again.
   */
  deletePrefix(prefix: string, options?: CallOptions): Promise<number> {
    return deletePrefix(this.#store, "", prefix, options);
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
    if (
      options === undefined &&
      (this.#store.tracing.tracer ?? this.#store.admission) === undefined
    )
      return orReject(() => this.#putPlain(key, stored(value)));
    return this.#write({ type: "put", key, value, ...changeFrom(options) }, options, putRules);
  }

  /** Deletes a key. The `status` is `"ok"` even if the key did not exist. */
  delete(key: string, options?: WriteOptions): Promise<WriteResult> {
    return this.#write({ type: "delete", key, previous: options?.previous }, options);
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
    return this.#write({ type: "compare-and-set", ...operation }, options, putRules);
  }

  /**
   * Appends to a string or to bytes. If the key does not exist, `value` becomes its value. The `status` is
   * `"wrong-type"` if the current value has another type, and `"too-large"` if the new value would be longer than 1 MiB.
   */
  append(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<WriteResult> {
    return this.#write({ type: "append", key, value, previous: options?.previous }, options);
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
    const write = await this.#write(operation, options, incrementRules);
    if (write.status !== "ok") {
      const what = write.status === "wrong-type" ? "its value" : "the sum";
      throw rejection(
        "RAFT_INVALID_COMMAND",
        `cannot increment ${format(key)}: ${what} is not a safe integer`,
      );
    }
    return { ...write, status: "ok", value: numberIn(write.previous) + by };
  }

  /**
   * Makes a key expire in `ttlMs` milliseconds (from 1 ms to 100 years), replacing its previous lifetime or lease. The value and
   * `modifiedIndex` do not change, and watches get no event. The call never creates a key, so it cannot restore a deleted or expired key.
   */
  async expire(key: string, ttlMs: number, options?: CallOptions): Promise<ExpireResult> {
    const { index, result } = await this.#store.call({ type: "expire", key, ttlMs }, options);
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
    if (typeof owner !== "string") this.#store.opened.set(owner.name, owner);
    const keys: KeyCalls = {
      get: (key, convert, options) => this.#get(key, convert, options),
      putPlain: this.#putPlain,
      expire: (key, ttlMs, options) => this.expire(key, ttlMs, options),
    };
    return new Table(keys, this.#calls, this.#store, this.#leases.settings.logger, type);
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
      const { settings } = this.#calls;
      const shared = { calls: this.#store, ids: this.#ids, turns: this.#turns, settings };
      return new TransactionCall(shared, options).run(transaction);
    }
    const command = transactionCommand(transaction, this.#ids);
    return transactionFrom(await this.#store.call(command, options));
  }

  /**
   * Returns the commands and queries of a module as methods. `options` apply to each call, `consistency` only to queries. Throws
   * `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.use(seats).reserve("A1", "ann");
   * ```
   *
   * If a command or a query throws, the call rejects with an error that has the same `name`, `message`, `cause` and fields, plus the
   * `outcome` `"rejected"`. The `code` is `RAFT_COMMAND_FAILED` unless the thrown error has a code. Calls also reject like writes and
   * reads, and with `RAFT_INVALID_COMMAND` if the leader does not know the command or query. With `embed`, the caller's own member runs a
   * query that the leader does not know.
   */
  use<Definition extends Module>(
    module: Definition,
    options: ReadOptions = {},
  ): ModuleClient<Definition> {
    return moduleClient(this.#store, this.#ids, module, options, this.#own);
  }

  /**
   * Waits until the code of this instance is active, and its indexes and migrations are complete. A release that only has more commands counts, too. A
   * client without a member waits for all instances that respond. Do not await this before your service says ready, because the rollout
   * must go on first. The call has no time limit by default. Rejects like a read.
   */
  waitForRelease(options: CallOptions = {}): Promise<void> {
    return waitForRelease(this.#store, "", options);
  }

  /** Lists the active release, and then the other releases that instances have. Rejects like a read. */
  async listReleases(options?: CallOptions): Promise<readonly ReleaseInfo[]> {
    return (await this.#store.ask({ type: "releases" }, options)).answer.releases;
  }

  /** Lists the migrations that have begun, oldest first, with their progress and their failed rows. Rejects like a read. */
  async listMigrations(options?: ReadOptions): Promise<readonly MigrationInfo[]> {
    return (await this.#store.ask({ type: "migrations" }, options)).answer.migrations;
  }

  /**
   * Delivers the state of a key, or of all keys with a prefix, and then every change.
   *
   * ```ts
   * const config = new Map();
   * for await (const event of db.watch({ prefix: "config/", signal })) {
   *   if (event.type === "state") config.clear();
   *   for (const { type, key, value } of event.changes) {
   *     if (type === "put") config.set(key, value);
   *     else config.delete(key);                        // "delete" or "expire"
   *   }
   * }
   * ```
   *
   * The first event is the `state`, which includes all writes that were acknowledged before. Then each change arrives once and in log
   * order, and all changes of one log index are in one event. The watch moves to another member if its member fails, and waits as long as
   * there is no leader. After a long interruption or with a slow caller, the members may no longer have all missed changes. The watch then
   * delivers the state again, as it does after the cluster was replaced or rolled back. With `state: false`, state events are empty.
   *
   * The watch ends without an error when `signal` aborts or the client is closed. It throws `RAFT_INVALID_OPTION` for invalid options. It
   * fails like a read if all members refuse the client or no member has ever answered. It throws `RAFT_OVERLOADED` if the store keeps
   * changing faster than the client can read the state. If a client has more than 1,000 watches and caches, changes can be 10 seconds late.
   */
  watch(options: WatchOptions): AsyncIterableIterator<WatchEvent> {
    return watch(this.#calls, options);
  }

  /**
   * Resolves with a read-only `Map` of all keys with a prefix, which follows every change like a watch. While the cluster is
   * unavailable, the cache keeps its last values. Rejects like a read.
   */
  cache(options: CacheOptions): Promise<Cache> {
    return loadCache(this.#calls, this.#leases.settings.logger, options);
  }

  /**
   * Creates a lease, which the client renews until it is released. Pass the lease to `put` or `compareAndSet` to have the key deleted when
   * the lease ends. Rejects like a write.
   */
  grantLease(options: GrantLeaseOptions = {}): Promise<Lease> {
    return this.#leases.grant(options);
  }

  /**
   * Returns a lock. Call `run`, `acquire` or `tryAcquire` to request it. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.lock("invoices").run(async (lock) => {
   *   await storage.write(rows, { token: lock.token, signal: lock.signal });
   * });
   * ```
   */
  lock(name: string, options: LockOptions = {}): Lock {
    return new Lock(this.#locks, lockFrom(name, options));
  }

  /**
   * Returns a semaphore. Request a permit like a lock. An exclusive lock with the same name waits until all permits are released. Throws
   * `RAFT_INVALID_OPTION`.
   */
  semaphore(name: string, options: SemaphoreOptions): Lock {
    return new Lock(this.#locks, semaphoreFrom(name, options));
  }

  /**
   * Returns an election, in which one of several clients becomes the leader. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.election("reports").run(async (leader) => {
   *   await runCron({ token: leader.token, signal: leader.signal });
   * }, { signal: shutdown });
   * ```
   */
  election(name: string, options: ElectionOptions = {}): Election {
    return new Election(
      this.#locks,
      this.#leases,
      (selection) => this.watch(selection),
      name,
      options,
    );
  }

  /**
   * Registers this process as an instance of a service. If the lease is lost, for example because the process was blocked, the client
   * registers the instance again. Resolves when the instance is registered. Rejects like a write.
   */
  register(service: string, options: RegisterOptions): Promise<Registration> {
    return register(this.#leases, service, options);
  }

  /** Resolves with a view of a service's instances, which stays up to date like a `cache`. Rejects like a read. */
  async service(name: string, options?: CallOptions): Promise<Service> {
    const prefix = prefixOf(name);
    const cache = await this.cache(withOptions(options, { prefix }));
    return new Service(cache, prefix, this.#calls.settings.random);
  }

  /**
   * Returns a queue. Add jobs with `enqueue`, and run them in any process with `work`. Throws `RAFT_INVALID_OPTION`.
   *
   * ```ts
   * await db.queue("mail").enqueue({ order: 7 });
   * await db.queue("mail").work(async (job) => send(job.data), { signal: shutdown });
   * ```
   */
  queue(name: string): Queue;
  /** Returns a typed queue. The job type comes from the `defineQueue` definition or from the type argument. */
  queue<
    Data extends Plain<Data>,
    Result extends PlainResult<Result> = unknown,
    Output = Data,
    Signals = AnySignals,
  >(
    queue: QueueDefinition<Data, Result, Output, Signals> | string,
  ): Queue<Data, Result, Output, Signals>;
  queue(queue: Named): Queue {
    return new Queue(this.#leases, this.#ids, queue);
  }

  /** Returns a topic, which copies each message to all queues that are subscribed. Throws `RAFT_INVALID_OPTION`. */
  topic(name: string): Topic;
  /** Returns a topic whose messages have a type. */
  topic<Data extends Plain<Data>>(name: string): Topic<Data>;
  topic(name: string): Topic {
    return new Topic(this.#store, this.#ids, name);
  }

  /** Returns a channel, which sends messages to all processes. Its name has 1 to 256 characters. Throws `RAFT_INVALID_OPTION`. */
  channel<Data extends Plain<Data> = PlainValue>(
    name: string,
    options: ChannelOptions = {},
  ): Channel<Data> {
    return this.#channels.open(name, options);
  }

  /**
   * Runs `handler` at each occurrence of a cron expression or of `{ everyMs }`, in one of the processes that make this call. See docs/guides/cron.md.
   *
   * ```ts
   * void db.cron("report", "0 7 * * *", ({ scheduledAt }) => sendReport(scheduledAt), { timeZone: "Europe/Berlin" });
   * ```
   *
   * This declares the `schedule` with this name, and starts a worker for the queue `cron/NAME`. Both happen in the background, and wait as long
   * as the cluster is unavailable. If the handler throws an error or its process dies, the occurrence runs again with the same `id`. Errors go
   * to the `logger` of the client. By default, an occurrence is skipped while the previous one has not ended.
   *
   * Resolves after `signal` has aborted or the client was closed. The schedule remains until `unschedule`. Rejects if all members refuse the
   * client. Throws `RAFT_INVALID_OPTION` if an argument is invalid or the client already runs a cron job with this name, and `RAFT_STOPPED` if
   * the client is closed.
   */
  cron(
    name: string,
    expression: CronTimes,
    handler: CronHandler,
    options: CronOptions = {},
  ): Promise<void> {
    return this.#cronJobs.run(name, expression, handler, options);
  }

  /**
   * Adds a job to a queue at each occurrence of `cron` or `everyMs`. Every process can call this at its start: if the schedule already has these
   * settings, nothing changes. Rejects like a write, and with `RAFT_INVALID_OPTION`, which names the wrong field of the expression.
   *
   * ```ts
   * await db.schedule("report", { cron: "30 2 * * *", timeZone: "Europe/Berlin", queue: "reports" });
   * ```
   *
   * The id of each job is the name of the schedule and the time in UTC, such as `"report/2030-01-01T01:30Z"`. Occurrences are as exact as
   * the wall clocks of the members. If a clock change skips the scheduled local time, the job is added right after the gap. If a clock
   * change repeats that time, the job is added only the first time. A schedule with `*` as the hour occurs once in each hour that passes.
   */
  schedule<Data extends Writable<Data>>(
    name: string,
    options: ScheduleOptions<Data>,
  ): Promise<void> {
    return setSchedule(this.#store, name, options);
  }

  /** Deletes a schedule. The jobs that it has added remain. Rejects like a write. */
  unschedule(name: string, options?: CallOptions): Promise<void> {
    return deleteSchedule(this.#store, name, options);
  }

  /** Returns the queues with their settings and job counts, sorted by name. Rejects like a read. */
  listQueues(options: ListOptions = {}): Promise<readonly QueueInfo[]> {
    return listQueues(this.#store, options);
  }

  /** Returns which queues are subscribed to which topics, in order of the names of the topics. Rejects like a read. */
  listSubscriptions(options: ListOptions = {}): Promise<readonly SubscriptionInfo[]> {
    return listSubscriptions(this.#store, options);
  }

  /** Returns the indexes of all tables with the progress of their builds, oldest first. Rejects like a read. */
  async listIndexes(options?: ReadOptions): Promise<readonly IndexInfo[]> {
    return (await this.#store.ask({ type: "indexes" }, options)).answer.indexes;
  }

  /** Returns the schedules in order of their names. Rejects like a read. */
  listSchedules(options: ListOptions = {}): Promise<readonly ScheduleInfo[]> {
    return listSchedules(this.#store, options);
  }

  /**
   * Returns the requests that hold or wait for a lock, sorted by lock name and then by arrival. The list includes semaphores, and elections
   * as `_election/NAME`. If `limit` is reached, any of the requests for the last lock can be missing. Rejects like a read.
   */
  listLocks(options: ListLocksOptions = {}): Promise<readonly LockInfo[]> {
    return listLocks(this.#store, options);
  }

  /**
   * Returns all leases, oldest first. This includes leases from `grantLease` and the leases that clients use for their locks and workers.
   * If `limit` is reached, the omitted leases are not necessarily the newest. Rejects like a read.
   */
  listLeases(options: ListOptions = {}): Promise<readonly LeaseInfo[]> {
    return listLeases(this.#store, options);
  }

  /**
   * Ends the lease with this id, which you can get from `listLeases` or `listLocks`. The lease's keys are deleted, and its owner loses all
   * locks, elections, registrations and jobs that belong to the lease. The owner notices this only at its next renewal, after up to a third
   * of the TTL. Until then, only fencing tokens protect the resources that the owner uses. Has no effect if the lease has already ended.
   * Rejects like a write, and with `RAFT_FORBIDDEN` if this client has the application role.
   */
  async revokeLease(id: LogIndex, options?: CallOptions): Promise<void> {
    await this.#store.call({ type: "revoke-lease", lease: id }, options);
  }

  /** Returns the status of the connected node, which is not necessarily the leader. */
  status(options?: CallOptions): Promise<RemoteStatus> {
    return this.#client.status(options);
  }

  /** Waits until the cluster has a leader that answers, and returns the status of that leader. */
  waitForLeader(options?: CallOptions): Promise<RemoteStatus> {
    return this.#client.waitForLeader(options);
  }

  /** Adds and removes members; see `RaftClient.changeMembers`. */
  changeMembers(change: MemberChange, options?: CallOptions): Promise<MembersChanged> {
    return this.#client.changeMembers(change, options);
  }

  /** Cancels the membership change in progress; see `RaftClient.cancelMemberChange`. */
  cancelMemberChange(options?: CallOptions): Promise<MembersChanged> {
    return this.#client.cancelMemberChange(options);
  }

  /** Transfers the leadership to the voter `target`, or to the most up-to-date one; see `RaftClient.transferLeadership`. */
  transferLeadership(target?: string, options?: CallOptions): Promise<void> {
    return this.#client.transferLeadership(target, options);
  }

  /** Compares the states of all members; see `RaftClient.verify`. */
  verify(options?: CallOptions): Promise<Verification> {
    return this.#client.verify(options);
  }

  /**
   * Passes a backup to `save` as a stream of bytes, and resolves with the result of `save`. The backup has every write that was acknowledged
   * before the call, in the format of `quorate backup`. The client needs the operator role or the secret.
   *
   * ```ts
   * await db.backup((stream) => pipeline(stream, createWriteStream(path)));
   * ```
   *
   * The backup counts for the metric and the alert only if `save` has read the stream to its end and has resolved. Otherwise the call rejects
   * with the error of `save`, or with `RAFT_ABORTED`. The stream fails if the member stops, or if `save` reads nothing for a minute. The call
   * also rejects like a read, and with `RAFT_OVERLOADED` if all members are making a backup.
   */
  async backup<Value>(save: (stream: Readable) => Value | Promise<Value>): Promise<Value> {
    if (typeof save !== "function")
      throwIfInvalid([`save must be a function, got ${format(save)}`]);
    const { clock, logger = console } = this.#leases.settings;
    const leader = await this.waitForLeader();
    const createdAt = Math.floor(clock.wallTime());
    const value = await streamBackup(this.#calls, leader, createdAt, save);
    await this.put("_backup", createdAt).catch((error: unknown) => {
      logger.warn(`the metrics do not show this backup: ${messageOf(error)}`);
    });
    return value;
  }

  /**
   * Ends all leases, locks, elections, registrations and workers of this client, then closes all connections. The jobs of its workers run
   * elsewhere. Unfinished calls reject with `RAFT_STOPPED`. Can be called more than once.
   */
  async close(): Promise<void> {
    await this.#leases.close();
    await this.#client.close();
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #write(
    operation: KeyOperation<unknown>,
    options: CallOptions | undefined,
    rules: Rules = writeRules,
  ): Promise<WriteResult> {
    return orReject(() =>
      this.#store
        .call(storedOperation(operation), options, rules)
        .then((applied) => writeFrom(applied, operation)),
    );
  }
}
