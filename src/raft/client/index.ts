/** Exports of `quorate/raft/client`: clients for any state machine. */

export { RaftClient } from "./client.ts";
export { jsonCommand } from "../../replicate/definition/commands.ts";
export { isRefusal } from "../util/refusal.ts";
export { MemberClient } from "./member-client.ts";
export { TcpClientLink } from "../transport/tcp-client.ts";
export type { TcpClientLinkOptions } from "../transport/tcp-client.ts";
export type { MemberClientOptions } from "./member-client.ts";
export type { CapturedState } from "../interfaces/state-machine.ts";
export type { CallOptions, RaftClientOptions, ReadOptions } from "./options.ts";
export type { RemoteStatus, Traffic } from "../protocol/status.ts";
export type * from "../interfaces/members.ts";
export type {
  Difference,
  MemberVerdict,
  Repaired,
  Verification,
} from "../interfaces/verification.ts";

export { withClients } from "../server/with-clients.ts";
export type { ClientHost } from "../server/server.ts";
export type {
  StateMachineWithClients,
  ServerOptions,
  WithClientsOptions,
} from "../server/with-clients.ts";
