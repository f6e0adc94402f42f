/** Exports of `quorate/kv`. */

export { KvClient } from "./client/client.ts";
export type { KvClientOptions } from "./client/client.ts";
export type {
  KvIncrement,
  KvRange,
  KvRead,
  KvTransaction,
  KvWrite,
  PutOptions,
  Transaction,
  WriteOptions,
} from "./client/keys.ts";
export type { CallOptions, ClientOptions, ReadCallOptions } from "../client/options.ts";
export type { RemoteStatus } from "../protocol/status.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "../interfaces/members.ts";

export { MAX_KEY_LENGTH, MAX_VALUE_LENGTH } from "./protocol/values.ts";
export { MAX_KEY_TTL_MS } from "./protocol/keys.ts";
export { MAX_DEAD_LETTERS } from "./protocol/jobs.ts";
export { MAX_TRANSACTION_ITEMS } from "./protocol/transactions.ts";
export type { TransactionClient } from "./client/transactions.ts";
export type { KvValue } from "./protocol/values.ts";
export type { Condition, Expectation, Expiry, KvOperation } from "./protocol/keys.ts";
export type { KvQuery, RangeOptions } from "./protocol/keys.ts";
export type { KvAnswer, KvEntry, KvOperationResult, VersionedValue } from "./protocol/results.ts";
export type { KvResult } from "./protocol/commands.ts";

export type { CacheOptions, KvCache } from "./client/cache.ts";
export type { KvEvent } from "./client/watch.ts";
export type { KvChange } from "./protocol/changes.ts";
export type { WatchOptions } from "./client/watch.ts";

export type { JobHandler, KvJob } from "./client/jobs/attempt.ts";
export type { KvJobEvent } from "./client/jobs/attempt.ts";
export type {
  JobOptions,
  KvEnqueue,
  KvJobOperation,
  KvPublish,
  MessageOptions,
} from "./client/jobs/operations.ts";
export type { JobPriority } from "./protocol/job-operations.ts";
export type {
  EnqueueOptions,
  KvDeadLetter,
  KvDeletedDeadLetters,
  KvEnqueued,
  KvQueue,
  KvQueueStatus,
  QueueOptions,
  WorkOptions,
} from "./client/jobs/queue.ts";
export type { CronHandler, CronJob, CronOptions } from "./client/jobs/cron.ts";
export { saga } from "./client/jobs/saga.ts";
export type { SagaContext, SagaStep } from "./client/jobs/saga.ts";
export type { ScheduleOptions } from "./client/jobs/schedules.ts";
export type { KvTopic, PublishOptions } from "./client/jobs/queue.ts";
export type { TransactionWrites } from "./client/transactions.ts";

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
  KvListedJob,
  KvListedLock,
  KvListedSchedule,
  ListLocksOptions,
  ListOptions,
} from "./client/lists.ts";
export type { QueueStatus as KvListedQueue } from "./protocol/jobs.ts";

export { STORE_NAME } from "./protocol/commands.ts";
export { kvStore } from "./store.ts";
export type { KvStore, KvStoreOptions } from "./store.ts";
