/** Exports of `quorate`: `embed` and `connect` for the store, and the definitions of modules, queues and workflows. */

import type * as changes from "./store/watch/protocol/changes.ts";
import type * as keys from "./store/keys/protocol/keys.ts";
import type * as results from "./store/protocol/results.ts";
import type { PlainValue } from "./store/protocol/values.ts";

export type { CacheOptions, Cache } from "./store/watch/client/cache.ts";
export type { GetResult } from "./store/client/calls.ts";
export type { Client, ClientOptions } from "./store/client/client.ts";
export type {
  ElectionCallOptions,
  ElectionOptions,
  Election,
  Leader,
} from "./store/locks/client/election.ts";
export type { JobHandler, Job, JobEvent } from "./store/jobs/client/attempt.ts";
export type { CronHandler, CronJob, CronOptions, CronTimes } from "./store/jobs/client/cron.ts";
export type { EnqueueResult, NewJob } from "./store/jobs/client/enqueue-many.ts";
export type { JobInfo, JobPage, ListJobsOptions } from "./store/jobs/client/lookups.ts";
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
} from "./store/jobs/client/queue.ts";
export { workflow } from "./store/jobs/client/workflow.ts";
export type {
  ChildOptions,
  Flow,
  NamedSignal,
  ReceiveOptions,
} from "./store/jobs/client/workflow.ts";
export type { StepContext, StepOptions } from "./store/jobs/client/step.ts";
export type { StepInfo } from "./store/jobs/client/history.ts";
export type { ScheduleOptions } from "./store/jobs/client/schedules.ts";
export type {
  IncrementOptions,
  ExpireResult,
  IncrementResult,
  TransactionResult,
  WriteResult,
  PutOptions,
  Transaction,
  WriteOptions,
} from "./store/keys/client/keys.ts";
export type { GrantLeaseOptions, Lease } from "./store/leases/client/leases.ts";
export type {
  LockInfo,
  QueueInfo,
  ScheduleInfo,
  ListLocksOptions,
  ListOptions,
} from "./store/client/lists.ts";
export type { HeldLock, Lock, LockOptions, SemaphoreOptions } from "./store/locks/client/locks.ts";
export type {
  Registration,
  Service,
  PickOptions,
  RegisterOptions,
  ServiceInstance,
} from "./store/leases/client/service-registry.ts";
export type {
  Table,
  TableInTransaction,
  TableWatchOptions,
  TableWrites,
} from "./store/keys/client/table.ts";
export type { JobWrites } from "./store/jobs/client/job-writes.ts";
export type { TransactionClient, TransactionWrites } from "./store/keys/client/transactions.ts";
export type { ChannelEvent, ChannelOptions, Channel } from "./store/watch/client/channels.ts";
export type { WatchEvent, WatchOptions } from "./store/watch/client/watch.ts";
export { connect } from "./store/embed/connect.ts";
export { embed } from "./store/embed/embed.ts";
export type { Connected, ConnectOptions } from "./store/embed/connect.ts";
export type { Embedded, EmbeddedMember } from "./store/embed/embed.ts";
export type { EmbedOptions } from "./store/embed/options.ts";
export type { MemberEvents } from "./store/embed/supervisor.ts";
export type * from "./store/protocol/errors.ts";
export { STORE_NAME } from "./store/protocol/commands.ts";
export type { JobPriority } from "./store/jobs/protocol/job-operations.ts";
export type { QueueStatus, SubscriptionInfo } from "./store/jobs/protocol/jobs.ts";
export type { JobState } from "./store/protocol/results.ts";
export { MAX_KEY_TTL_MS } from "./store/keys/protocol/keys.ts";
export type { Expiry } from "./store/keys/protocol/keys.ts";
export type { RangeOptions, RangePage, ScanOptions } from "./store/keys/protocol/ranges.ts";
export type { RangeResult } from "./store/keys/client/ranges.ts";
export type { LeaseInfo } from "./store/leases/protocol.ts";
export type {
  ClientIndexes,
  IndexRangeOptions,
  IndexRanges,
  IndexScanOptions,
  IndexType,
  IndexValue,
  NamedIndex,
  Row,
} from "./store/modules/protocol/index-types.ts";
export type { IndexInfo } from "./store/modules/protocol/indexes.ts";
export { defineModule, table } from "./store/modules/protocol/define-module.ts";
export type {
  CommandContext,
  CommandTable,
  Module,
  ModuleClient,
  QueryContext,
  QueryTable,
  TableBuilder,
  TableDefinition,
} from "./store/modules/protocol/define-module.ts";
export { defineQueue } from "./store/jobs/protocol/define-queue.ts";
export type { QueueDefinition } from "./store/jobs/protocol/define-queue.ts";
export type {
  JobOptions,
  JobWrite,
  MessageOptions,
  SendOptions,
} from "./store/jobs/protocol/job-arguments.ts";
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
export type { MigrationInfo, ReleaseInfo } from "./store/releases/protocol.ts";
