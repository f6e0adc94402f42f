/** Shares the metrics that a leader reads from the store among their callers. */

import { systemClock } from "../interfaces/clock.ts";
import type { RaftNode } from "../node/node.ts";
import { sharedWork } from "../util/shared-work.ts";

export type StoreMember = Pick<RaftNode, "status" | "read">;

type Read = (member: StoreMember) => Promise<string>;

/** Returns a function that calls `read` through `sharedWork` if the member leads, and otherwise resolves with the empty text. */
export function sharedAtLeader(read: Read): Read {
  const byMember = new WeakMap<StoreMember, () => Promise<string>>();
  return async (member) => {
    if (member.status().role !== "leader") return "";
    const shared = byMember.get(member) ?? sharedWork(systemClock, () => read(member));
    byMember.set(member, shared);
    return shared();
  };
}
