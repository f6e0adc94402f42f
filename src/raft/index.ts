/** Exports of `quorate/raft`: a member for a state machine of your own, its metrics, storages, tables and transports, and their interfaces. */

export type { CallOptions, ReadOptions } from "./client/options.ts";
export type { BootstrapRecord } from "../core/bootstrap.ts";
export type { PeerStatus } from "../core/status.ts";
export type { LogIndex, Role, Term } from "../core/types.ts";
export { isRaftError, RaftError } from "./errors.ts";
export type {
  DataIssue,
  ErrorCodes,
  LeaderHint,
  Outcome,
  RaftErrorCode,
  RaftErrorOptions,
} from "./errors.ts";
export { systemClock } from "./interfaces/clock.ts";
export type { Clock, Timer } from "./interfaces/clock.ts";
export { jsonState } from "../replicate/definition/json-state.ts";
export type { DeepReadonly } from "./codec/values.ts";
export type { Logger } from "./interfaces/logger.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "./interfaces/members.ts";
export type { Answered, Applied } from "./interfaces/results.ts";
export type {
  AppliedCommand,
  DurableState,
  MetadataEntry,
  MetadataChange,
  FullDiskAdvice,
  LeaderTask,
  LedCluster,
  StateMachine,
} from "./interfaces/state-machine.ts";
export { emptySnapshot } from "../core/log.ts";
export { MAX_CHUNK_BYTES } from "./interfaces/storage.ts";
export type {
  DiskUsage,
  EntryRange,
  OpenedStorage,
  SpaceLevel,
  Storage,
  StorageIdentity,
} from "./interfaces/storage.ts";
export type { KeyRange, StateTable, Tables, ValueCodec } from "./interfaces/tables.ts";
export type {
  Caller,
  ClientLink,
  Connection,
  ConnectionHandler,
  Peer,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
  Transport,
  TransportContext,
  TransportHandler,
} from "./interfaces/transport.ts";
export type {
  Difference,
  MemberVerdict,
  Repaired,
  StateRecord,
  Verification,
} from "./interfaces/verification.ts";
export { Notifier, Wait } from "./interfaces/waiting.ts";
export type { NodeCallOptions, NodeChangeOptions, NodeReadOptions } from "./node/call.ts";
export type { RaftNodeEvents } from "./node/events.ts";
export { RaftNode } from "./node/node.ts";
export type { NodeOptions, RepairOptions } from "./node/node.ts";
export type { NodeLimits, SnapshotPolicy } from "./node/options.ts";
export type { Discover } from "./interfaces/transport.ts";
export type { Diagnostics, NodeStatus } from "./node/status.ts";
export { jsonCommand } from "../replicate/definition/commands.ts";
export type { JsonCommand } from "../replicate/definition/commands.ts";
export { copy } from "../replicate/draft/copier.ts";
export { defineState } from "../replicate/definition/definition.ts";
export type {
  CallArguments,
  CommandInfo,
  CommandResult,
  Definition,
} from "../replicate/definition/definition.ts";
export type { MonitoringEvents } from "./util/diagnostics-channels.ts";
export { Metrics, onEvent } from "./util/metrics.ts";
export { isRefusal, Refusal } from "./util/refusal.ts";
export type { StandardSchema } from "./util/schemas.ts";
export type {
  ReplicateOptions,
  ServiceOptions,
  StateReadOptions,
} from "../replicate/member/options.ts";
export { replicate } from "../replicate/member/replicate.ts";
export type { Replica, Replicated } from "../replicate/member/replicate.ts";
export { fileStorage } from "./storage/file-storage.ts";
export type { FileStorageOptions } from "./storage/file-storage.ts";
export { keyValueStorage } from "./storage/key-value.ts";
export type { KeyValueDatabase } from "./storage/key-value.ts";
export { levelStorage } from "./storage/level-storage.ts";
export { MemoryDisk, memoryStorage } from "./storage/memory.ts";
export { levelTables } from "../tables/leveldb/level.ts";
export { memoryTables } from "../tables/memory.ts";
export type { Credentials, MemberCredentials } from "./transport/authentication.ts";
export { MemoryNetwork } from "./transport/memory.ts";
export type {
  DeliveryPolicy,
  MemoryClientLink,
  MemoryNetworkOptions,
  MemoryTransport,
} from "./transport/memory.ts";
export { decodeMessage, encodeMessage, WIRE_VERSION } from "./transport/messages.ts";
export type { Dial } from "./transport/dial.ts";
export type { Listen } from "./transport/tcp-server.ts";
export { streamTransport, TcpTransport } from "./transport/tcp.ts";
export type { TcpTransportOptions } from "./transport/tcp.ts";
export type { TlsOptions } from "./transport/tls.ts";
export { createSecret, createToken } from "./transport/tokens.ts";
