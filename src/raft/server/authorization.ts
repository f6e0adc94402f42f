/**
 * Enforces the role of a client, and logs refusals and the actions of operators. Every request passes here before it reaches the node.
 * `docs/guides/security.md` has the table of the roles.
 */

import { inspect } from "node:util";
import { rejection, type RaftError } from "../errors.ts";
import type { Logger } from "../interfaces/logger.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import type { Caller, Connection } from "../interfaces/transport.ts";
import { memberRequestFrom, type ClientRequest, type MemberRequest } from "../protocol/requests.ts";
import { decodeSessionCommand, payloadIn, withPayload } from "../codec/sessions.ts";
import type { SessionResult } from "../codec/sessions.ts";
import type { RemoteStatus } from "../protocol/status.ts";

/** An action that needs a higher role than `application`. */
export interface Privilege {
  /** The lowest role that may do it. */
  readonly role: "operator" | "member";
  /**
   * The action as a verb phrase that follows "may not" or "asks to". It has no client data, so that repeated refusals log identical lines.
   */
  readonly action: string;
  /** Text to append to the log line when the action is allowed. If it is absent, only refusals are logged. */
  readonly details?: string;
}

/** Decides which roles may send which commands of a state machine. Without it, every role may send every command. No method may throw. */
export interface CommandRights {
  /** Returns the privilege that a command needs, or `undefined` if every role may send it. */
  privilegeOf(payload: Uint8Array): Privilege | undefined;
  /** Returns the payload that enters the log if this application or operator sends the command. */
  attributed(payload: Uint8Array, caller: Caller): Uint8Array;
  /**
   * Checks whether a result shows that an operator used its privilege. If so, returns the text to log (`deed`) and the result for the
   * client.
   */
  forcedIn(result: unknown): { readonly deed: string; readonly result: unknown } | undefined;
  /** Returns the missing privilege if this result means that the state machine refused an application's command. */
  missingIn(result: unknown): Privilege | undefined;
}

const RANKS = { application: 0, operator: 1, member: 2 } as const;

const WITHOUT_SESSION: Privilege = { role: "member", action: "send a command without a session" };

/** Maximum length of the data of a client in a line of the log. */
const MAX_DETAILS = 1000;

export class Guard {
  readonly #caller: Caller;
  readonly #remote: string;
  readonly #logger: Logger;
  readonly #rights: CommandRights | undefined;
  readonly #isApplication: boolean;

  constructor({ caller, remote }: Connection, logger: Logger, rights: CommandRights | undefined) {
    this.#caller = caller;
    this.#remote = remote;
    this.#logger = logger;
    this.#rights = rights;
    this.#isApplication = caller.role === "application";
  }

  /** Returns the error if the client may not send this request. */
  check(request: ClientRequest): RaftError | undefined {
    const privilege = this.#privilegeOf(request);
    if (privilege === undefined) return undefined;
    const { role, action, details } = privilege;
    if (!(RANKS[this.#caller.role] >= RANKS[role])) return this.#refuse(privilege);
    if (details !== undefined)
      this.#logger.info(`${this.#describe(this.#remote)} asks to ${action}${details}`);
    return undefined;
  }

  /** Returns the session command to append to the log, with its payload attributed to the caller (see `CommandRights.attributed`). */
  attributed(command: Uint8Array): Uint8Array {
    const payload = this.#caller.role === "member" ? undefined : payloadIn(command);
    const changed = payload && this.#rights?.attributed(payload, this.#caller);
    return changed === undefined || changed === payload ? command : withPayload(command, changed);
  }

  /** Returns the error if the result of a session command says that the client was not allowed to send it. */
  checkResult(value: unknown): RaftError | undefined {
    if (this.#rights === undefined) return undefined;
    const outcome = value as SessionResult<unknown>;
    const missing = outcome.type === "applied" ? this.#rights.missingIn(outcome.result) : undefined;
    return (
      missing && this.#refuse(missing, this.#isApplication ? "" : "acts for an application, which ")
    );
  }

  /** Logs it if the result of a session command shows that an operator used its privilege. Returns the result for the client. */
  logged<Result>(value: Result): Result {
    if (this.#caller.role !== "operator" || this.#rights === undefined) return value;
    const outcome = value as SessionResult<unknown>;
    const forced = outcome.type === "applied" ? this.#rights.forcedIn(outcome.result) : undefined;
    if (forced === undefined) return value;
    this.#logger.info(`${this.#describe(this.#remote)} ${forced.deed}`);
    return { ...value, result: forced.result };
  }

  /** Returns the part of a status that the client may see. The visible fields are listed, so new fields are hidden from applications. */
  visibleStatus(status: RemoteStatus): RemoteStatus {
    if (!this.#isApplication) return status;
    const { id, address, clusterUid, stateMachine, role, currentTerm, leaderHint } = status;
    const { commitIndex, lastApplied, firstIndex, lastIndex, snapshotIndex } = status;
    const place = { id, address, clusterUid, stateMachine, role, currentTerm, leaderHint };
    const log = { commitIndex, lastApplied, firstIndex, lastIndex, snapshotIndex };
    const members = this.visibleMembers(status.members);
    const traffic = { writes: 0, writeMs: 0, reads: 0, readMs: 0 };
    return { ...place, ...log, members, waitingFor: undefined, traffic };
  }

  visibleMembers(members: readonly MemberStatus[]): readonly MemberStatus[] {
    if (!this.#isApplication) return members;
    const hidden = {
      storageId: "",
      entriesBehind: undefined,
      lastContactMs: undefined,
      stalled: false,
    };
    return members.map(({ id, address, learner }) => ({ id, address, learner, ...hidden }));
  }

  #privilegeOf(request: ClientRequest): Privilege | undefined {
    switch (request.type) {
      case "propose": {
        const payload = payloadIn(request.command);
        if (payload !== undefined) return this.#rights?.privilegeOf(payload);
        // Only its own client can close a session, because that needs the random key of the session.
        const type = decodeSessionCommand(request.command)?.type;
        return type === "open" || type === "close" ? undefined : WITHOUT_SESSION;
      }
      case "members":
        return privilegeOfMemberRequest(memberRequestFrom(request.query));
      case "backup":
        return { role: "operator", action: "take a backup", ...(request.part === 0 && LOGGED) };
      case "local-backup":
        return { role: "operator", action: "take a backup", details: " without a leader" };
      case "upload":
        return { role: "operator", action: "bootstrap a cluster" };
      case "diagnose":
        return { role: "operator", action: "read diagnostics", ...LOGGED };
      case "read":
      case "lease-read":
      case "local-read":
      case "status":
      case "ping":
      case "cancel":
      case "unknown":
        return undefined;
    }
  }

  #refuse({ role, action }: Privilege, preface = ""): RaftError {
    const problem = `${preface}may not ${action}: that needs the role ${role}`;
    // The port is left out. The logger limits repetitions of a line, and each new connection would get around that with a new port.
    const host = this.#remote.replaceAll(/(?<=\]|\.\d+):\d+/g, "");
    this.#logger.warn(`RAFT_FORBIDDEN: ${this.#describe(host)} ${problem}`);
    return rejection("RAFT_FORBIDDEN", `${nameOf(this.#caller)} ${problem}`);
  }

  /** Describes the caller for the log. Without security, its name is only its address, so it is called "a client". */
  #describe(place: string): string {
    return `${this.#caller.name === this.#remote ? "a client" : nameOf(this.#caller)} at ${place}`;
  }
}

const LOGGED = { details: "" };

function nameOf({ role, name }: Caller): string {
  return `the ${role} ${JSON.stringify(name)}`;
}

function privilegeOfMemberRequest(request: MemberRequest): Privilege | undefined {
  const role = "operator";
  switch (request.type) {
    case "ready":
    case "next-leader":
      return undefined;
    case "change":
      return { role, action: "change the members", details: `: ${quoted(request.change)}` };
    case "cancel":
      return { role, action: "cancel a membership change", ...LOGGED };
    case "bootstrap":
      return { role, action: "bootstrap a cluster", ...LOGGED };
    case "restore":
      return { role, action: "bootstrap a cluster", details: " from a backup" };
    case "verify":
      return { role, action: "compare the states of the members", ...LOGGED };
    case "repair":
      return { role, action: "replace the state of this member", ...LOGGED };
    case "transfer": {
      const details = request.target === undefined ? "" : ` to ${quoted(request.target)}`;
      return { role, action: "transfer the leadership", details };
    }
  }
}

/** Formats a value from a client as single-line text of limited length, for the log. */
function quoted(value: unknown): string {
  const text = inspect(value, { depth: 2, breakLength: Infinity, compact: true });
  return text.replaceAll(/\p{Cc}/gu, " ").slice(0, MAX_DETAILS);
}
