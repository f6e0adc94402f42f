/** Carries out the requests of clients to change the members or the leader. */

import type { MemberChange, MembersChanged } from "../interfaces/members.ts";
import type { MemberRequest } from "../protocol/member-requests.ts";
import type { RemoteStatus } from "../protocol/status.ts";

/** The methods of a node that change members. */
export interface MemberHost {
  changeMembers(
    change: MemberChange,
    options: { signal: AbortSignal; repeated: boolean },
  ): Promise<MembersChanged>;
  cancelMemberChange(options: { signal: AbortSignal }): Promise<MembersChanged>;
  transferLeadership(target: string | undefined, options: { signal: AbortSignal }): Promise<void>;
  ready(options: { signal: AbortSignal }): Promise<void>;
  status(): RemoteStatus;
}

/** Resolves with the members after the request. Rejects with the error of the node. A change that has begun goes on after `signal`. */
export async function runMemberRequest(
  host: MemberHost,
  request: MemberRequest,
  signal: AbortSignal,
): Promise<MembersChanged> {
  switch (request.type) {
    case "change":
      return host.changeMembers(request.change as MemberChange, {
        signal,
        repeated: request.repeated,
      });
    case "cancel":
      return host.cancelMemberChange({ signal });
    case "ready":
      await host.ready({ signal });
      break;
    case "transfer": {
      const { target, from } = request;
      const { id, role } = host.status();
      const hasChanged = target === undefined && role === "leader" && id !== from;
      if (!hasChanged) await host.transferLeadership(target, { signal });
    }
  }
  const { lastApplied: index, members } = host.status();
  return { index, members };
}
