/** Exports of `quorate`: `embed` and `connect` for a service, its machines, and `RaftNode` for a state machine of your own. */

export type { LogIndex, Role, Term } from "./core/types.ts";
export type { PeerStatus } from "./core/status.ts";
export { connect, embed } from "./embed/embed.ts";
export type { Connected, ConnectOptions, Embedded, EmbeddedMember } from "./embed/embed.ts";
export type { EmbedOptions } from "./embed/options.ts";
export type { MemberEvents } from "./embed/supervisor.ts";
export { isRaftError, RaftError } from "./errors.ts";
export type { LeaderHint, Outcome, RaftErrorCode, RaftErrorOptions } from "./errors.ts";
export { systemClock } from "./interfaces/clock.ts";
export type { Clock, Timer } from "./interfaces/clock.ts";
export type { Logger } from "./interfaces/logger.ts";
export { RaftNode } from "./node/node.ts";
export type { NodeCallOptions, NodeChangeOptions, NodeReadOptions } from "./node/call.ts";
export type { RaftNodeEvents } from "./node/events.ts";
export type {
  MemberChange,
  MembersChanged,
  MemberStatus,
  NewMember,
} from "./interfaces/members.ts";
export type { Diagnostics, NodeStatus } from "./node/status.ts";
export type { NodeLimits, RaftTuning, SnapshotPolicy } from "./node/options.ts";
export type { NodeOptions, RepairOptions } from "./node/node.ts";
export type { CompletionHandler } from "./interfaces/results.ts";
export { Topics, Wait } from "./interfaces/waiting.ts";
export { jsonCommand, jsonState } from "./interfaces/json-state.ts";
export type { JsonCommand, JsonStateOptions } from "./interfaces/json-state.ts";
export type { Answered, Applied } from "./interfaces/results.ts";
export type { DurableState, LeaderTask, LedCluster } from "./interfaces/state-machine.ts";
export type { AppliedCommand, FullDiskAdvice, StateMachine } from "./interfaces/state-machine.ts";
export type {
  Difference,
  MemberVerdict,
  Repaired,
  StateRecord,
  Verification,
} from "./interfaces/verification.ts";
export { MemoryDisk, memoryStorage } from "./storage/memory.ts";
export type { Storage } from "./interfaces/storage.ts";
export { MemoryNetwork } from "./transport/memory.ts";
export type { DeliveryPolicy, MemoryNetworkOptions } from "./transport/memory.ts";
export type { MemoryClientLink, MemoryTransport } from "./transport/memory.ts";
export type { ClientLink, Transport } from "./interfaces/transport.ts";
export { defineQueue } from "./kv/protocol/new-jobs.ts";
export type { QueueDefinition } from "./kv/protocol/new-jobs.ts";
export type { KvValue, Plain } from "./kv/protocol/values.ts";
export type { KvTable } from "./kv/client/table.ts";
export { defineMachine, table } from "./kv/protocol/machines.ts";
export type {
  CommandContext,
  CommandTable,
  Machine,
  MachineClient,
  QueryContext,
  QueryTable,
  TableDefinition,
  TableRangeOptions,
} from "./kv/protocol/machines.ts";
