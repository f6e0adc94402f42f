/** Carries out the requests of clients about members. */

import { pack } from "../codec/rules.ts";
import { repairedRule, verificationRule } from "../codec/verification.ts";
import type { LogIndex, Term } from "../../core/types.ts";
import type { LeaderHint } from "../errors.ts";
import type { MemberChange, MembersChanged } from "../interfaces/members.ts";
import type { FirstState } from "../interfaces/state-machine.ts";
import type { Repaired, Verification } from "../interfaces/verification.ts";
import type { MemberRequest } from "../protocol/requests.ts";
import { nextLeaderRule } from "../protocol/responses.ts";
import { packMembers, type RemoteStatus } from "../protocol/status.ts";
import type { Guard } from "./authorization.ts";

/** The methods of a node that change members. */
export interface MemberHost {
  /** Adds and removes members, like `RaftNode.changeMembers`. */
  changeMembers(
    change: MemberChange,
    options: { signal: AbortSignal; repeated: boolean },
  ): Promise<MembersChanged>;
  /** Cancels the membership change, like `RaftNode.cancelMemberChange`. */
  cancelMemberChange(options: { signal: AbortSignal }): Promise<MembersChanged>;
  /** Bootstraps a cluster, like `RaftNode.bootstrap`. */
  bootstrap(options: { signal: AbortSignal; backup?: FirstState }): Promise<void>;
  /** Transfers the leadership, like `RaftNode.transferLeadership`. */
  transferLeadership(target: string | undefined, options: { signal: AbortSignal }): Promise<void>;
  /** Resolves when the member is ready, like `RaftNode.ready`. */
  ready(options: { signal: AbortSignal }): Promise<void>;
  /**
   * Resolves when the member knows a leader of a higher term.
   *
   * @internal
   */
  leaderAfter(term: Term, signal: AbortSignal): Promise<{ term: Term; leader: LeaderHint }>;
  /** Compares the states, like `RaftNode.verify`. */
  verify(options: { signal: AbortSignal }): Promise<Verification>;
  /** Replaces the state of the member, like `RaftNode.repair`. */
  repair(options: { signal: AbortSignal; from: readonly string[] | undefined }): Promise<Repaired>;
  /** Returns the status of the member. The server adds `traffic`. */
  status(): Omit<RemoteStatus, "traffic">;
}

/**
 * Runs a request and resolves with the content of its response, or rejects with the node's error. An abort does not stop a change that has
 * begun. `chunks` is the state for the request `restore`.
 */
export async function runMemberRequest(
  host: MemberHost,
  request: MemberRequest,
  guard: Pick<Guard, "visibleMembers">,
  signal: AbortSignal,
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly index: LogIndex; readonly value: unknown }> {
  if (request.type === "verify")
    return { index: 0, value: pack(verificationRule, await host.verify({ signal })) };
  if (request.type === "repair")
    return {
      index: 0,
      value: pack(repairedRule, await host.repair({ signal, from: request.from })),
    };
  if (request.type === "next-leader") {
    const found = await host.leaderAfter(request.term, signal);
    return { index: 0, value: pack(nextLeaderRule, { ...host.status(), ...found }) };
  }
  const { index, members } = await membersAfter(host, request, signal, chunks);
  return { index, value: packMembers(guard.visibleMembers(members)) };
}

async function membersAfter(
  host: MemberHost,
  request: Exclude<MemberRequest, { readonly type: "verify" | "repair" | "next-leader" }>,
  signal: AbortSignal,
  chunks: AsyncIterable<Uint8Array>,
): Promise<MembersChanged> {
  switch (request.type) {
    case "change":
      return host.changeMembers(request.change as MemberChange, {
        signal,
        repeated: request.repeated,
      });
    case "cancel":
      return host.cancelMemberChange({ signal });
    case "bootstrap":
      await host.bootstrap({ signal });
      break;
    case "restore":
      await host.bootstrap({ signal, backup: { ...request, chunks } });
      break;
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
