/**
 * Requests of clients to change the members of the cluster or its leader, or to wait for a member. They can take long, so they wait
 * like queries do.
 */

import { arrayFrom, encode, malformed } from "../codec/msgpack.ts";

export type MemberRequest =
  /**
   * The node checks the change, so it can be any value. `repeated`: an earlier attempt may have started the change. If it was
   * cancelled since, it is not started again.
   */
  | { readonly type: "change"; readonly change: unknown; readonly repeated: boolean }
  | { readonly type: "cancel" }
  /** Waits until the member has caught up. */
  | { readonly type: "ready" }
  /** Without a `target`, any member but `from` may lead afterwards. So a repeated request changes the leader only once. */
  | { readonly type: "transfer"; readonly target: string | undefined; readonly from: string };

const CHANGE = 0;
const CANCEL = 1;
const TRANSFER = 2;
const READY = 3;

export function encodeMemberRequest(request: MemberRequest): Uint8Array {
  switch (request.type) {
    case "change":
      return encode([CHANGE, request.change, request.repeated]);
    case "cancel":
      return encode([CANCEL]);
    case "ready":
      return encode([READY]);
    case "transfer":
      return encode([TRANSFER, request.target ?? null, request.from]);
  }
}

/** Checks and converts a decoded request. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function memberRequestFrom(value: unknown): MemberRequest {
  const fields = arrayFrom(value);
  const [type, second, third] = fields;
  if (type === CHANGE && fields.length === 3 && typeof third === "boolean")
    return { type: "change", change: second, repeated: third };
  if (type === CANCEL && fields.length === 1) return { type: "cancel" };
  if (type === READY && fields.length === 1) return { type: "ready" };
  const target = second ?? undefined;
  const isTransfer =
    type === TRANSFER &&
    fields.length === 3 &&
    typeof third === "string" &&
    (target === undefined || typeof target === "string");
  if (!isTransfer) throw malformed("request to change members");
  return { type: "transfer", target, from: third };
}
