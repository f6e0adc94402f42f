/** Encodes frames of requests independently of the client's code, including frames that no client would send. */

import { PROTOCOL_VERSION } from "../../../src/raft/protocol/responses.ts";
import type { ClientRequest } from "../../../src/raft/protocol/requests.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";

export interface RawRequest {
  readonly kind: number;
  readonly id: number;
  readonly body: Uint8Array;
}

const KINDS = {
  propose: 0,
  read: 1,
  status: 2,
  "local-read": 3,
  "lease-read": 4,
  members: 5,
  ping: 6,
  cancel: 7,
  "confirmed-read": 9,
  backup: 16,
  diagnose: 17,
  "local-backup": 18,
  upload: 19,
} as const;

export function requestFrame(requests: readonly ClientRequest[]): Uint8Array {
  return rawFrame(
    requests.map((each) => ({ kind: kindOf(each), id: each.id, body: bodyOf(each) })),
  );
}

export function rawFrame(
  requests: readonly RawRequest[],
  {
    version = PROTOCOL_VERSION,
    count = requests.length,
  }: { version?: number; count?: number } = {},
): Uint8Array {
  const head = Buffer.alloc(5);
  head.writeUInt8(version);
  head.writeUInt32BE(count, 1);
  return Buffer.concat([
    head,
    ...requests.flatMap(({ kind, id, body }) => [headOf(kind, id, body), body]),
  ]);
}

function kindOf(request: ClientRequest): number {
  if ("confirmation" in request) return KINDS["confirmed-read"];
  return request.type === "unknown" ? request.kind : KINDS[request.type];
}

function headOf(kind: number, id: number, body: Uint8Array): Buffer {
  const head = Buffer.alloc(17);
  head.writeUInt8(kind);
  head.writeBigUInt64BE(BigInt(id), 1);
  head.writeUInt32BE(body.length, 13);
  return head;
}

function bodyOf(request: ClientRequest): Uint8Array {
  if (request.type === "propose") return request.command;
  if (request.type === "upload") return request.state;
  if (request.type === "backup") {
    const part = Buffer.alloc(8);
    part.writeBigUInt64BE(BigInt(request.part));
    return part;
  }
  if (request.type === "read" && request.confirmation !== undefined) {
    const [head, id] = [Buffer.alloc(10), Buffer.from(request.confirmation.id)];
    head.writeBigUInt64BE(BigInt(request.confirmation.term));
    head.writeUInt16BE(id.length, 8);
    return Buffer.concat([head, id, encode(request.query)]);
  }
  return "query" in request ? encode(request.query) : new Uint8Array();
}
