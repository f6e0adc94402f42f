/**
 * Requests of clients to change the members of the cluster or its leader, or to wait for a member. They can take long, so they wait
 * like queries do.
 */

import { encode } from "../codec/msgpack.ts";
import { anyText, pack, unpackChecked, variants } from "../codec/rules.ts";
import type { Accepted } from "../codec/rules.ts";
import { anything, optional, trueOrFalse } from "../util/check-options.ts";

const memberRequestRule = variants({
  /**
   * The node checks the change, so it can be any value. `repeated`: an earlier attempt may have started the change. If it was
   * cancelled since, it is not started again.
   */
  change: { change: anything, repeated: trueOrFalse },
  cancel: {},
  /** Waits until the member has caught up. */
  ready: {},
  /** Without a `target`, any member but `from` may lead afterwards. So a repeated request changes the leader only once. */
  transfer: { target: optional(anyText), from: anyText },
});

export type MemberRequest = Accepted<typeof memberRequestRule>;

export function encodeMemberRequest(request: MemberRequest): Uint8Array {
  return encode(pack(memberRequestRule, request));
}

/** Checks and converts a decoded request. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function memberRequestFrom(value: unknown): MemberRequest {
  return unpackChecked(memberRequestRule, "request to change members", value);
}
