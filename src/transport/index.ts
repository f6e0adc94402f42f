/** Exports of `quorate/transport`, for your own transport: its interface, and an encoding that validates messages. */

export { decodeMessage, encodeMessage, WIRE_VERSION } from "./messages.ts";
export type {
  Caller,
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
  SnapshotChunk,
  SnapshotChunkResponse,
  SpaceReport,
  StateRequest,
  Transport,
  TransportContext,
  TransportHandler,
} from "../interfaces/transport.ts";
