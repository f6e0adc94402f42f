/**
 * Fingerprints of servers and messages. Two servers with the same fingerprint behave the same forever, whatever happens
 * to them; so do two messages. A fingerprint leaves out everything that makes no difference:
 *
 * - the random numbers for election timeouts, because time stands still
 * - the absolute sequence numbers of writes, because the core only compares them
 * - heartbeat rounds and leases, because there are no reads
 * - the progress by which a leader judges its health, because it is never checked
 * - which leader a cluster time is from, because all of them are 0
 * - the names of the servers, because their behaviour does not depend on names (`Naming`), unless they have fast failover
 */

import type { Message } from "../../../src/core/message.ts";
import type { RaftOptions } from "../../../src/core/options.ts";
import { nextConfiguration } from "../../../src/core/membership.ts";
import { configurationOf, type Leadership, type RaftState } from "../../../src/core/state.ts";
import type { NodeId } from "../../../src/core/types.ts";
import type { Server } from "./server.ts";

/** Fields of the state that make no difference. */
const LEFT_OUT = {
  options: 0,
  now: 0,
  random: 0,
  electionDeadline: 0,
  elections: 0,
  leaderContact: 0,
  lastLeader: 0,
  stickyUntil: 0,
  promisedUntil: 0,
  leaderTime: 0,
  stepDown: 0,
  isReceiving: 0,
  isIneligible: 0,
  forwarding: 0,
  readLease: 0,
  // Empty between turns.
  outbox: 0,
} as const;

/** Gives each server another name. An empty naming keeps all names, and its fingerprints are quicker to compute. */
export type Naming = ReadonlyMap<NodeId, NodeId>;

export function fingerprintOf(
  { id, state, disk, writes, lostDisk }: Server,
  naming: Naming,
): string {
  const { durability, leadership, options, role } = state;
  const since = (sequence: number): number => Math.max(0, sequence - durability.durable);
  const next = nextConfiguration(configurationOf(state));
  const relevant = {
    ...state,
    votes: role === "leader" ? [] : listOf(state.votes, naming),
    durability: durabilityOf(durability, since, naming),
    leadership:
      leadership &&
      leadershipOf(leadership, options, (next?.votersOutgoing.length ?? 0) > 0, naming),
    ...LEFT_OUT,
  };
  return renamedJson(naming, [
    id,
    relevant,
    disk,
    writes.map((each) => ({ ...each, sequence: since(each.sequence) })),
    lostDisk,
  ]);
}

export function fingerprintOfMessage(message: Message, naming: Naming): string {
  return renamedJson(
    naming,
    "round" in message ? { ...message, round: 0, lastApplied: 0 } : message,
  );
}

function durabilityOf(
  durability: RaftState["durability"],
  since: (sequence: number) => number,
  naming: Naming,
): unknown {
  return {
    ...durability,
    issued: since(durability.issued),
    durable: 0,
    voteWrite: since(durability.voteWrite),
    inFlight: durability.inFlight.map((each) => ({ ...each, sequence: since(each.sequence) })),
    // The order makes no difference, because all messages that wait for the same write are released together.
    held: durability.held
      .map((each) => renamedJson(naming, { ...each, after: since(each.after) }))
      .toSorted(),
  };
}

/**
 * New voters only catch up before a joint configuration. Without CheckQuorum, the core does not use `active`. All responses arrive at
 * the same time, so it does not matter when. A window above the maximum behaves like the maximum.
 */
function leadershipOf(
  { progress, catchUp, ...rest }: Leadership,
  options: RaftOptions,
  needsCatchUp: boolean,
  naming: Naming,
): unknown {
  const peers = [...progress.values()].map(({ active, window, ...each }) => ({
    ...each,
    active: options.checkQuorum && active,
    sentAt: 0,
    sentCommit: 0,
    health: 0,
    heardAt: 0,
    round: 0,
    timedHeartbeat: 0,
    promisedUntil: 0,
    window: Math.min(window, options.maxInflightAppends),
  }));
  return {
    ...rest,
    catchUp: needsCatchUp && catchUp && { ...catchUp, heard: listOf(catchUp.heard, naming) },
    round: 0,
    newsDeadline: 0,
    checkedApplied: 0,
    idleApplyChecks: 0,
    hasAskedTarget: false,
    peers,
  };
}

/** Prepares a set for `renamedJson`. */
function listOf(ids: ReadonlySet<NodeId>, naming: Naming): unknown {
  return naming.size === 0 ? [...ids].toSorted() : ids;
}

/** Returns the value as JSON with the new names. Sets, and lists of items with an id, are sorted by the new names. */
export function renamedJson(naming: Naming, value: unknown): string {
  if (naming.size === 0) return JSON.stringify(value);
  const named = (text: string): string => {
    const id = /^n\d/.exec(text)?.[0] ?? "";
    return (naming.get(id) ?? id) + text.slice(id.length);
  };
  const idOf = (each: unknown): string =>
    typeof each === "object" && each !== null && "id" in each ? named(String(each.id)) : "";
  return JSON.stringify(value, (_, each: unknown) => {
    if (typeof each === "string") return named(each);
    if (each instanceof Set) return [...each].map((name) => named(String(name))).toSorted();
    if (Array.isArray(each) && each.length > 1 && idOf(each[0]) !== "")
      return each.toSorted((a, b) => (idOf(a) < idOf(b) ? -1 : 1));
    return each;
  });
}
