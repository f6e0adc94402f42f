/** `quorate/core`: the Raft algorithm without I/O, for use in a runtime of your own. */

export { InvariantViolation } from "./assert.ts";
export type { Obstacle } from "./change.ts";
export { emptySnapshot, storedStateOf } from "./log.ts";
export type { StoredParts } from "./log.ts";
export type {
  AppendEntries,
  AppendEntriesRefusal,
  AppendEntriesResponse,
  AppendEntriesSuccess,
  Heartbeat,
  HeartbeatResponse,
  InstallSnapshot,
  InstallSnapshotResponse,
  ReadLeaseGrant,
  ReadLeaseRequest,
  Message,
  PreVote,
  PreVoteResponse,
  ReadIndex,
  ReadIndexResponse,
  RequestVote,
  RequestVoteResponse,
  TimeoutNow,
} from "./message.ts";
export { defaultRaftOptions, validateRaftOptions } from "./options.ts";
export type { RaftOptions } from "./options.ts";
export { Raft } from "./raft.ts";
export type {
  ApplyTask,
  ChangeAnswer,
  Input,
  Proposed,
  ReadEntries,
  ReadOutcome,
  Ready,
  CallRefusal,
  SendSnapshot,
} from "./ready.ts";
export type { PeerStatus, RaftStatus } from "./status.ts";
export type {
  CommandEntry,
  Configuration,
  ConfigurationEntry,
  EncodedBytes,
  Entry,
  EntryId,
  HardState,
  LoggedConfiguration,
  LogIndex,
  Member,
  MembershipChange,
  NodeId,
  NoOpEntry,
  RequestedChange,
  Role,
  SnapshotMeta,
  StoredState,
  Term,
  TermRun,
  Write,
} from "./types.ts";
