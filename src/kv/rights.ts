/**
 * Says which role may send each command of the store. Every role may send every query.
 *
 * A lease belongs to the application that was granted it. Otherwise any application could end the leases of others, or release their locks.
 * The leader cannot check that before the log: the entry that grants the lease may not be applied yet. So it puts the name of the application in
 * front of the command, and the state machine compares it.
 */

import type { CommandRights, Privilege } from "../server/guard.ts";
import { attributed, decodeCommand, FORMAT_VERSION, typeIn } from "./protocol/commands.ts";
import type { CommandType, KvResult } from "./protocol/commands.ts";

/** "holder": every role, but an application only for its own leases. */
const SENDERS: Readonly<Record<CommandType, "anyone" | "holder" | "operator" | "member">> = {
  get: "anyone",
  put: "anyone",
  pack: "anyone",
  delete: "anyone",
  "compare-and-set": "anyone",
  append: "anyone",
  increment: "anyone",
  transaction: "anyone",
  call: "anyone",
  enqueue: "anyone",
  "job-pack": "anyone",
  publish: "anyone",
  subscribe: "anyone",
  "configure-queue": "anyone",
  "pause-queue": "anyone",
  "empty-queue": "anyone",
  "remove-queue": "anyone",
  redrive: "anyone",
  reschedule: "anyone",
  "cancel-job": "anyone",
  "delete-job": "anyone",
  "delete-dead-letters": "anyone",
  "set-schedule": "anyone",
  "delete-schedule": "anyone",

  "grant-lease": "holder",
  "renew-lease": "holder",
  "end-lease": "holder",
  acquire: "holder",
  release: "holder",
  work: "holder",
  record: "holder",
  report: "holder",
  finish: "holder",
  leave: "holder",

  "revoke-lease": "operator",

  format: "member",
  tick: "member",
  clock: "member",
  attendance: "member",
  effects: "member",
};

const senders: ReadonlyMap<string | undefined, string> = new Map(Object.entries(SENDERS));

const OF_LEADER: Privilege = { role: "member", action: "send a command of the leader" };
const OF_OTHERS: Privilege = { role: "operator", action: "use the lease of another client" };

export const storeRights: CommandRights = {
  privilegeOf(payload) {
    const type = typeIn(payload);
    // A type that this build does not know needs no privilege, because the command is invalid on all members.
    const sender = type === undefined ? "member" : senders.get(type);
    if (sender !== "operator") return sender === "member" ? OF_LEADER : undefined;
    const command = decodeCommand(payload, FORMAT_VERSION);
    const details = command?.type === "revoke-lease" ? `: lease ${command.lease}` : "";
    return { role: "operator", action: "force the release of a lease and its locks", details };
  },
  attributed: (payload, name) =>
    senders.get(typeIn(payload)) === "holder" ? attributed(payload, name) : payload,
  missingIn: (result) => ((result as KvResult).status === "foreign" ? OF_OTHERS : undefined),
};
