/**
 * The interface for extensions: all that a state machine of this package may use of Raft beyond the public names, `errors.ts`, `codec/`
 * and `util/`. It is not public, so any version can change it. `test/tidy.test.ts` enforces this list.
 *
 * Import each name from the file that is named here. An import of this module would load a whole member into each client.
 */

// A state machine that asks more of its node than `StateMachine` does.
export type { AgreedTime, Stamper } from "./interfaces/hooks/wall-time.ts";
export type {
  Announcer,
  AnnouncingMember,
  ExtendedCluster,
  LedMember,
} from "./interfaces/hooks/announcer.ts";
export type { ExtendedMachine, Hooks } from "./interfaces/hooks/hooks.ts";
export { repeated } from "./interfaces/waiting.ts";

// Its part in serving clients: it checks their rights, rewrites their commands, and runs their queries.
export type { CompletionHandler } from "./interfaces/results.ts";
export type { CommandRights } from "./server/authorization.ts";
export type { ClientCommand, Reader, Rewriter } from "./server/server.ts";
export { serverRules, withHooks } from "./server/with-clients.ts";
export type { OwnServer, ServerParts } from "./server/with-clients.ts";

// A client of its own, on top of sessions and retries.
export { Calls, READ_TYPES } from "./client/calls.ts";
export type { Accept } from "./client/calls.ts";
export { MemberConnection } from "./client/member-connection.ts";
export type { Batcher, WriteConditions } from "./client/operation.ts";
export { retryDelay } from "./client/options.ts";
export { PROTOCOL_VERSION } from "./protocol/responses.ts";

// Reads through a member in the same process, which confirms the leader for its client.
export { termToConfirm } from "../core/read-index.ts";
export { clusterUidOf } from "../core/state.ts";
export type { Confirmation } from "../core/types.ts";

// Tables: loading from them, and reading them in a snapshot or in a second thread.
export type { MirrorUpdate, TableFeed, TableMemory, TableReader } from "./interfaces/tables.ts";
export { LevelHost } from "../tables/leveldb/level-host.ts";
export { hostedTables } from "../tables/leveldb/level.ts";
export { loadWhenOpen } from "../tables/load-when-open.ts";
export { Mirror } from "../tables/mirror.ts";
export { recordsInSnapshot } from "../tables/records.ts";
export type { StoreReader } from "../tables/records.ts";

// The conversion of the records that an earlier build has written.
export type { RecordMigration, RecordMigrations } from "./interfaces/tables.ts";
export { renamed } from "../migrations/names.ts";
export type { Renames } from "../migrations/names.ts";

// The steps with which `replicate` runs a member in a service.
export { STATE, verifyFormat } from "../replicate/member/data-folder.ts";
export { withIdentity } from "../replicate/member/identity.ts";
export { keepMemberInfo, logStart, SharedFolder } from "../replicate/member/member-info.ts";
export type { MemberInfo, ObservedNode } from "../replicate/member/member-info.ts";
export { limitOfClose, serviceSettingsOf } from "../replicate/member/options.ts";
export type { ServiceSettings } from "../replicate/member/options.ts";
export { prepareFolder } from "../replicate/member/prepare-folder.ts";
export { Security } from "./transport/authentication.ts";

// Random numbers that a test can repeat.
export { draw, seedFrom } from "../core/state.ts";
