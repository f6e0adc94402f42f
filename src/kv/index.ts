/** Exports of `quorate/kv`. */

export { KvClient } from "./client.ts";
export type { KvClientOptions } from "./client.ts";
export type {
  KvIncrement,
  KvRange,
  KvRead,
  KvTransaction,
  KvWrite,
  PutOptions,
  Transaction,
  WriteOptions,
} from "./keys/calls.ts";
export type { CallOptions, ClientOptions, ReadCallOptions } from "../client/options.ts";
export type { RemoteStatus } from "../client/status.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "../interfaces/members.ts";

export { MAX_KEY_LENGTH, MAX_VALUE_LENGTH } from "./keys/values.ts";
export { MAX_TRANSACTION_ITEMS } from "./keys/transaction-codec.ts";
export type { TransactionClient } from "./keys/transaction-function.ts";
export type { KvValue } from "./keys/values.ts";
export type { Condition, Expectation, Expiry, KvOperation } from "./keys/operations.ts";
export type { KvQuery, RangeOptions } from "./keys/queries.ts";
export type { KvAnswer, KvEntry, KvOperationResult, VersionedValue } from "./keys/results.ts";
export type { KvResult } from "./command-codec.ts";

export type { CacheOptions, KvCache } from "./watch/cache.ts";
export type { KvEvent } from "./watch/change-reader.ts";
export type { KvChange } from "./watch/changes.ts";
export type { WatchOptions } from "./watch/watch.ts";

export type { JobHandler, KvJob } from "./jobs/client-attempt.ts";
export type { KvJobEvent } from "./jobs/client-events.ts";
export type {
  JobOptions,
  KvEnqueue,
  KvJobOperation,
  KvPublish,
  MessageOptions,
} from "./jobs/client-operations.ts";
export type { KvDeletedDeadLetters } from "./jobs/lists.ts";
export type { JobPriority } from "./jobs/operations.ts";
export type {
  EnqueueOptions,
  KvDeadLetter,
  KvEnqueued,
  KvQueue,
  KvQueueStatus,
  QueueOptions,
  WorkOptions,
} from "./jobs/queue-handle.ts";
export { saga } from "./jobs/saga.ts";
export type { SagaContext, SagaStep } from "./jobs/saga.ts";
export type { ScheduleOptions } from "./jobs/schedule.ts";
export type { KvTopic, PublishOptions } from "./jobs/topic.ts";
export type { TransactionWrites } from "./keys/collected-writes.ts";

export type { GrantLeaseOptions, KvLease } from "./leases/client-leases.ts";
export type { ElectionCallOptions, ElectionOptions, KvElection, Leader } from "./locks/election.ts";
export type { HeldLock } from "./locks/held-lock.ts";
export type { KvLock, LockOptions, SemaphoreOptions } from "./locks/lock.ts";
export type { KvRegistration, RegisterOptions } from "./registry/registration.ts";
export type { KvService, PickOptions, ServiceInstance } from "./registry/service.ts";

export { kvStore } from "./store.ts";
export type { KvStore, KvStoreOptions } from "./store.ts";
