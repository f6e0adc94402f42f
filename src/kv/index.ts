/** Exports of `quorate/kv`: the client of the key-value store with its locks, queues and two-phase commit, and `kvStore` for members. */

import type * as changes from "./protocol/changes.ts";
import type * as keys from "./protocol/keys.ts";
import type * as results from "./protocol/results.ts";
import type { KvValue } from "./protocol/values.ts";

export { KvClient } from "./client/client.ts";
export type { KvClientOptions } from "./client/client.ts";
export type {
  KvIncrement,
  KvRange,
  KvTransactionResult,
  KvWrite,
  IncrementOptions,
  PutOptions,
  Transaction,
  WriteOptions,
} from "./client/keys.ts";
export type { KvRead } from "./client/calls.ts";
export type { CallOptions, ReadOptions } from "../client/options.ts";
export type { RemoteStatus } from "../protocol/status.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "../interfaces/members.ts";

export { MAX_KEY_LENGTH, MAX_VALUE_LENGTH, valueToJson } from "./protocol/values.ts";
export { valueFromJson } from "./protocol/plain-data.ts";
export { MAX_KEY_TTL_MS } from "./protocol/keys.ts";
export { MAX_DEAD_LETTERS } from "./protocol/jobs.ts";
export { MAX_TRANSACTION_ITEMS } from "./protocol/transactions.ts";
export type { TransactionClient } from "./client/transactions.ts";
export type { KvValue, Plain } from "./protocol/values.ts";
export type { Expiry } from "./protocol/keys.ts";
export type { KvQuery, RangeOptions } from "./protocol/keys.ts";
export type { KvAnswer } from "./protocol/results.ts";
export type { KvResult } from "./protocol/commands.ts";

// Inside the store, these types hold encoded values by default.
/** Requires that a key has the expected state. */
export type Condition<Value = KvValue> = keys.Condition<Value>;
/** The expected state of a key: it does not exist, has this value, or was last written at this log index of the same cluster. */
export type Expectation<Value = KvValue> = keys.Expectation<Value>;
/** An operation on a single key. */
export type KvOperation<Value = KvValue> = keys.KvOperation<Value>;
/** The result of an operation on a single key. */
export type KvOperationResult<Value = KvValue> = results.KvOperationResult<Value>;
/** A value and the log index of the command that wrote it. */
export type VersionedValue<Value = KvValue> = results.VersionedValue<Value>;
/** A key with its value. */
export type KvEntry<Value = KvValue> = results.KvEntry<Value>;
/** A change of a key. */
export type KvChange<Value = KvValue> = changes.KvChange<Value>;

export type {
  KvTable,
  TableInTransaction,
  TableWatchOptions,
  TableWrites,
} from "./client/table.ts";
export type { CacheOptions, KvCache } from "./client/cache.ts";
export type { KvEvent } from "./client/watch.ts";
export type { WatchOptions } from "./client/watch.ts";

export type { JobHandler, KvJob } from "./client/jobs/attempt.ts";
export type { KvJobEvent } from "./client/jobs/attempt.ts";
export type {
  JobOptions,
  KvJobOperation,
  MessageOptions,
  QueueDefinition,
} from "./protocol/new-jobs.ts";
export { defineQueue } from "./protocol/new-jobs.ts";
export type { JobPriority } from "./protocol/job-operations.ts";
export type {
  EnqueueOptions,
  KvDeadLetter,
  KvDeletedDeadLetters,
  KvQueue,
  KvQueueStatus,
  QueueOptions,
  RescheduleOptions,
  WorkOptions,
} from "./client/jobs/queue.ts";
export type { KvEnqueued, NewJob } from "./client/jobs/enqueue-many.ts";
export type { KvJobInfo, KvJobPage, ListJobsOptions } from "./client/jobs/lookups.ts";
export type { JobState } from "./protocol/jobs.ts";
export type { CronHandler, CronJob, CronOptions, CronTimes } from "./client/jobs/cron.ts";
export { saga } from "./client/jobs/saga.ts";
export type { SagaContext, SagaStep } from "./client/jobs/saga.ts";
export type { KvEmptied } from "./client/jobs/removal.ts";
export type { ScheduleOptions } from "./client/jobs/schedules.ts";
export type { KvTopic, PublishOptions } from "./client/jobs/queue.ts";
export type { TransactionWrites } from "./client/transactions.ts";

export type {
  KvTwoPhase,
  TwoPhaseResult,
  TwoPhaseTransaction,
} from "./client/two-phase/coordinator.ts";
export type { KvListedTwoPhase } from "./client/two-phase/records.ts";
export type { RecoverOptions } from "./client/two-phase/recovery.ts";
export type { TwoPhaseSource, TwoPhaseSources } from "./client/two-phase/source.ts";
export { postgresSource } from "./client/two-phase/postgres.ts";
export type { PostgresConnection, PostgresPool } from "./client/two-phase/postgres.ts";

export type { GrantLeaseOptions, KvLease } from "./client/leases.ts";
export type {
  ElectionCallOptions,
  ElectionOptions,
  KvElection,
  Leader,
} from "./client/election.ts";
export type { HeldLock } from "./client/locks.ts";
export type { KvLock, LockOptions, SemaphoreOptions } from "./client/locks.ts";
export type { KvRegistration, RegisterOptions } from "./client/registry.ts";
export type { KvService, PickOptions, ServiceInstance } from "./client/registry.ts";

export type {
  KvListedLock,
  KvListedQueue,
  KvListedSchedule,
  ListLocksOptions,
  ListOptions,
} from "./client/lists.ts";
export type { Subscription as KvListedSubscription } from "./protocol/jobs.ts";
export type { KvListedLease } from "./protocol/leases.ts";

export { STORE_NAME } from "./protocol/commands.ts";
export { kvStore } from "./store.ts";
export type { KvStore, KvStoreOptions } from "./store.ts";
