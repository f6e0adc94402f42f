/** Exports of `quorate/transport`, for your own transport: its interface, and an encoding that validates messages. */

export { decodeMessage, encodeMessage, WIRE_VERSION } from "./messages.ts";
export type {
  Caller,
  ChecksumReport,
  ChecksumRequest,
  ClientLink,
  ClockQuestion,
  ClockReport,
  Connection,
  ConnectionHandler,
  FoundingMessage,
  Peer,
  PeerIdentity,
  PeerMessage,
  PeerRefusal,
  RepairRequest,
  SnapshotChunk,
  SnapshotChunkResponse,
  SpaceReport,
  StateRequest,
  Transport,
  TransportContext,
  TransportHandler,
  VerdictMessage,
} from "../interfaces/transport.ts";
export type { Checksum, ChecksumPart } from "../interfaces/verification.ts";
