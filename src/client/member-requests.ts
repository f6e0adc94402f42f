/**
 * Requests of clients to change the members of the cluster or its leader, or to wait for a member. Such a request can take long, so the node answers
 * at short intervals that it goes on, and the client then asks again. All of this is rare, so plain MessagePack will do.
 */

import type { MemberStatus } from "../interfaces/members.ts";
import { arrayFrom, encode, malformed, naturalFrom } from "../util/msgpack.ts";
import { membersFrom, membersToArray } from "./status.ts";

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

export type MemberAnswer =
  | { readonly type: "done"; readonly members: readonly MemberStatus[] }
  /** The request goes on. Ask again with the same number. */
  | { readonly type: "pending"; readonly waitingFor: string | undefined };

const CHANGE = 0;
const CANCEL = 1;
const TRANSFER = 2;
const READY = 3;

/** Encodes a request. The client gives each call a number of its own, which all repetitions have. */
export function encodeMemberRequest(call: number, request: MemberRequest): Uint8Array {
  switch (request.type) {
    case "change":
      return encode([call, CHANGE, request.change, request.repeated]);
    case "cancel":
      return encode([call, CANCEL]);
    case "ready":
      return encode([call, READY]);
    case "transfer":
      return encode([call, TRANSFER, request.target ?? null, request.from]);
  }
}

/** Checks and converts a decoded request. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function memberRequestFrom(value: unknown): {
  readonly call: number;
  readonly request: MemberRequest;
} {
  const fields = arrayFrom(value);
  const call = naturalFrom(fields[0]);
  const [, type, third, fourth] = fields;
  if (type === CHANGE && fields.length === 4 && typeof fourth === "boolean")
    return { call, request: { type: "change", change: third, repeated: fourth } };
  if (type === CANCEL && fields.length === 2) return { call, request: { type: "cancel" } };
  if (type === READY && fields.length === 2) return { call, request: { type: "ready" } };
  const target = third ?? undefined;
  const isTransfer =
    type === TRANSFER &&
    fields.length === 4 &&
    typeof fourth === "string" &&
    (target === undefined || typeof target === "string");
  if (!isTransfer) throw malformed("request to change members");
  return { call, request: { type: "transfer", target, from: fourth } };
}

/** Converts an answer to plain data. */
export function memberAnswerToArray(answer: MemberAnswer): readonly unknown[] {
  return answer.type === "done"
    ? [true, membersToArray(answer.members)]
    : [false, answer.waitingFor ?? null];
}

/** Checks and converts an array of `memberAnswerToArray`. Throws `RAFT_BAD_FRAME` if it is invalid. */
export function memberAnswerFrom(value: unknown): MemberAnswer {
  const [isDone, second, ...rest] = arrayFrom(value);
  if (isDone === true && rest.length === 0) return { type: "done", members: membersFrom(second) };
  const waitingFor = second ?? undefined;
  const isPending =
    isDone === false &&
    rest.length === 0 &&
    (waitingFor === undefined || typeof waitingFor === "string");
  if (!isPending) throw malformed("answer to a change of members");
  return { type: "pending", waitingFor };
}
