/** Exports of `quorate`: `embed` and `connect` for the store, and the definitions of modules, queues and workflows. */

import type * as changes from "./store/protocol/changes.ts";
import type * as keys from "./store/protocol/keys.ts";
import type * as results from "./store/protocol/results.ts";
import type { PlainValue } from "./store/protocol/values.ts";

export type { CacheOptions, Cache } from "./store/client/cache.ts";
export type { GetResult } from "./store/client/calls.ts";
export type { Client, ClientOptions } from "./store/client/client.ts";
export type {
  ElectionCallOptions,
  ElectionOptions,
  Election,
  Leader,
} from "./store/client/election.ts";
export type { JobHandler, Job, JobEvent } from "./store/client/jobs/attempt.ts";
export type { CronHandler, CronJob, CronOptions, CronTimes } from "./store/client/jobs/cron.ts";
export type { EnqueueResult, NewJob } from "./store/client/jobs/enqueue-many.ts";
export type { JobInfo, JobPage, ListJobsOptions } from "./store/client/jobs/lookups.ts";
export type {
  EnqueueOptions,
  DeadLetter,
  DeleteDeadLettersResult,
  EmptyResult,
  Queue,
  RedriveResult,
  Topic,
  PublishOptions,
  QueueOptions,
  RescheduleOptions,
  WorkOptions,
} from "./store/client/jobs/queue.ts";
export { workflow } from "./store/client/jobs/workflow.ts";
export type {
  ChildOptions,
  Flow,
  NamedSignal,
  ReceiveOptions,
} from "./store/client/jobs/workflow.ts";
export type { StepContext, StepOptions } from "./store/client/jobs/step.ts";
export type { StepInfo } from "./store/client/jobs/history.ts";
export type { ScheduleOptions } from "./store/client/jobs/schedules.ts";
export type {
  IncrementOptions,
  ExpireResult,
  IncrementResult,
  TransactionResult,
  WriteResult,
  PutOptions,
  Transaction,
  WriteOptions,
} from "./store/client/keys.ts";
export type { GrantLeaseOptions, Lease } from "./store/client/leases.ts";
export type {
  LockInfo,
  QueueInfo,
  ScheduleInfo,
  ListLocksOptions,
  ListOptions,
} from "./store/client/lists.ts";
export type { HeldLock, Lock, LockOptions, SemaphoreOptions } from "./store/client/locks.ts";
export type {
  Registration,
  Service,
  PickOptions,
  RegisterOptions,
  ServiceInstance,
} from "./store/client/service-registry.ts";
export type {
  Table,
  TableInTransaction,
  TableWatchOptions,
  TableWrites,
} from "./store/client/table.ts";
export type { JobWrites } from "./store/client/jobs/job-writes.ts";
export type { TransactionClient, TransactionWrites } from "./store/client/transactions.ts";
export type { ChannelEvent, ChannelOptions, Channel } from "./store/client/channels.ts";
export type { WatchEvent, WatchOptions } from "./store/client/watch.ts";
export { connect } from "./store/embed/connect.ts";
export { embed } from "./store/embed/embed.ts";
export type { Connected, ConnectOptions } from "./store/embed/connect.ts";
export type { Embedded, EmbeddedMember } from "./store/embed/embed.ts";
export type { EmbedOptions } from "./store/embed/options.ts";
export type { MemberEvents } from "./store/embed/supervisor.ts";
export type * from "./store/protocol/errors.ts";
export { STORE_NAME } from "./store/protocol/commands.ts";
export type { JobPriority } from "./store/protocol/job-operations.ts";
export type { QueueStatus, SubscriptionInfo } from "./store/protocol/jobs.ts";
export type { JobState } from "./store/protocol/results.ts";
export { MAX_KEY_TTL_MS } from "./store/protocol/keys.ts";
export type { Expiry } from "./store/protocol/keys.ts";
export type { RangeOptions, RangePage, ScanOptions } from "./store/protocol/ranges.ts";
export type { RangeResult } from "./store/client/ranges.ts";
export type { LeaseInfo } from "./store/protocol/leases.ts";
export type {
  ClientIndexes,
  IndexRangeOptions,
  IndexRanges,
  IndexScanOptions,
  IndexType,
  IndexValue,
  NamedIndex,
  Row,
} from "./store/protocol/index-types.ts";
export type { IndexInfo } from "./store/protocol/indexes.ts";
export { defineModule, table } from "./store/protocol/define-module.ts";
export type {
  CommandContext,
  CommandTable,
  Module,
  ModuleClient,
  QueryContext,
  QueryTable,
  TableBuilder,
  TableDefinition,
} from "./store/protocol/define-module.ts";
export { defineQueue } from "./store/protocol/define-queue.ts";
export type { QueueDefinition } from "./store/protocol/define-queue.ts";
export type {
  JobOptions,
  JobWrite,
  MessageOptions,
  SendOptions,
} from "./store/protocol/job-arguments.ts";
export { valueFromJson } from "./store/protocol/plain-data.ts";
export { valueToJson } from "./store/protocol/values.ts";
export type { StandardSchema } from "./raft/util/schemas.ts";
export type { PlainValue, Plain } from "./store/protocol/values.ts";

export { isRefusal, Refusal } from "./raft/util/refusal.ts";
export type { CallOptions, ReadOptions } from "./raft/client/options.ts";
export type { LogIndex } from "./core/types.ts";
export { isRaftError, RaftError } from "./raft/errors.ts";
export type { DataIssue, ErrorCodes, LeaderHint, Outcome, RaftErrorCode } from "./raft/errors.ts";
export type { Logger } from "./raft/interfaces/logger.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "./raft/interfaces/members.ts";
export type { Verification } from "./raft/interfaces/verification.ts";
export type { NodeStatus } from "./raft/node/status.ts";
export type { RemoteStatus } from "./raft/protocol/status.ts";
export type { Credentials, MemberCredentials } from "./raft/transport/authentication.ts";
export { createSecret, createToken } from "./raft/transport/tokens.ts";

// Inside the store, these types hold encoded values by default.
/** Requires that a key has the expected state. */
export type Condition<Value = PlainValue> = keys.Condition<Value>;
/** The expected state of a key: it does not exist, has this value, or was last written at this log index of the same cluster. */
export type Expectation<Value = PlainValue> = keys.Expectation<Value>;
/** An operation on a single key. */
export type KeyOperation<Value = PlainValue> = keys.KeyOperation<Value>;
/** The result of an operation on a single key. */
export type KeyOperationResult<Value = PlainValue> = results.KeyOperationResult<Value>;
/** A value and the log index of the command that wrote it. */
export type VersionedValue<Value = PlainValue> = results.VersionedValue<Value>;
/** A key with its value. */
export type KeyEntry<Value = PlainValue> = results.KeyEntry<Value>;
/** A change of a key. */
export type KeyChange<Value = PlainValue> = changes.KeyChange<Value>;
export type { MigrationInfo, ReleaseInfo } from "./store/protocol/releases.ts";
