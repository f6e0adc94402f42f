/**
 * Follows each attempt of a write on the wire. `rejected-has-no-effect`: the outcome `"rejected"` is certain. A command that a member rejects does not enter the
 * log, and a client rejects a call only if each of its attempts was answered. Otherwise a wrong outcome would only be found by the luck that
 * the command is executed later.
 */

import { Calls } from "../../../../src/raft/client/calls.ts";
import type { RaftClientOptions } from "../../../../src/raft/client/options.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import type { ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { decodeRequests } from "../../../../src/raft/protocol/requests.ts";
import { decodeResponses, type ClientResponse } from "../../../../src/raft/protocol/responses.ts";
import { decodeSessionCommand, sessionResultFrom } from "../../../../src/raft/codec/sessions.ts";
import type { NumberedCommand } from "../../../../src/raft/codec/sessions.ts";
import type { Bounds } from "../../../../src/raft/util/bounds.ts";
import { STORE_NAME } from "../../../../src/store/protocol/commands.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { readingOf } from "../model/decoded-commands.ts";

/** The leader appends these commands again after a conflict, so one attempt can have several entries. */
const REWRITTEN = ["call", "finish-call", "effects"];

/** The attempts of all clients, compared with the log. */
export class Attempts {
  readonly #ghost: () => Ghost;
  /** For each command of a session: the attempts that were sent, and are neither rejected nor committed. */
  readonly #open = new Map<string, number>();
  #scanned = { ghost: undefined as Ghost | undefined, index: 0 };

  constructor(ghost: () => Ghost) {
    this.#ghost = ghost;
  }

  /** Counts an attempt that was sent (1) or rejected (-1). */
  count(command: NumberedCommand, by: 1 | -1): void {
    const name = nameOf(command);
    const open = (this.#open.get(name) ?? 0) + by;
    this.#open.set(name, open);
    if (open < 0) this.report(`a member has rejected ${name}, but this attempt is in the log`);
  }

  /** Counts the attempts that were committed since the last call. */
  follow(): void {
    const ghost = this.#ghost();
    if (ghost !== this.#scanned.ghost) this.#scanned = { ghost, index: 0 };
    while (this.#scanned.index < ghost.golden.lastIndex) {
      const entry = ghost.golden.at((this.#scanned.index += 1))?.entry;
      if (entry?.kind !== "command") continue;
      const { sessionCommand, command } = readingOf(entry.payload);
      if (sessionCommand?.type !== "command" || REWRITTEN.includes(command?.type ?? "")) continue;
      if (this.#open.has(nameOf(sessionCommand))) this.count(sessionCommand, -1);
    }
  }

  report(text: string): void {
    this.#ghost().report("rejected-has-no-effect", text, undefined);
  }
}

/** The calls of a client with the same bytes. */
interface Sending {
  calls: number;
  /** The attempts that may still take effect. */
  readonly open: Set<NumberedCommand>;
}

/** Calls whose attempts are followed. */
export class ObservedCalls extends Calls {
  readonly #attempts: Attempts;
  readonly #sendings: Map<string, Sending>;

  constructor(
    options: RaftClientOptions & { link: ClientLink },
    bounds: Bounds,
    attempts: Attempts,
  ) {
    const sendings = new Map<string, Sending>();
    const link = observed(options.link, sendings, attempts);
    super({ ...options, link }, {}, STORE_NAME, bounds);
    this.#attempts = attempts;
    this.#sendings = sendings;
  }

  override propose<Value>(...[command, ...rest]: Parameters<Calls["propose"]>): Promise<Value> {
    const text = textOf(command as Uint8Array);
    const sending = this.#sendings.get(text) ?? { calls: 0, open: new Set() };
    this.#sendings.set(text, sending);
    sending.calls += 1;
    return (super.propose(command, ...rest) as Promise<Value>).catch((error: unknown) => {
      const [attempt] = sending.calls === 1 ? sending.open : [];
      if (attempt !== undefined && isRaftError(error) && error.outcome === "rejected")
        this.#attempts.report(
          `${nameOf(attempt)} is rejected with ${error.code}, but one of its attempts may take effect`,
        );
      throw error;
    });
  }
}

function observed(
  link: ClientLink,
  sendings: ReadonlyMap<string, Sending>,
  attempts: Attempts,
): ClientLink {
  const onResponse = (attempt: NumberedCommand, response: ClientResponse): void => {
    const open = sendings.get(textOf(attempt.payload))?.open;
    if (response.type === "failed" && response.error.outcome !== "rejected") return;
    if (response.type === "failed") attempts.count(attempt, -1);
    const result = response.type === "done" ? sessionResultFrom(response.value) : undefined;
    // The session returns the result of the only attempt that is executed.
    if (result?.type === "applied") open?.clear();
    else if (result?.type !== "refused" || result.reason !== "result-forgotten")
      open?.delete(attempt);
  };
  return {
    close: () => link.close(),
    async connect(address, handler, ...rest) {
      const sent = new Map<number, NumberedCommand>();
      const onFrame = (frame: Uint8Array): void => {
        for (const item of sent.size === 0 ? [] : decodeResponses(frame)) {
          const attempt = "id" in item ? sent.get(item.id) : undefined;
          if (attempt === undefined || !("id" in item)) continue;
          sent.delete(item.id);
          onResponse(attempt, item);
        }
        attempts.follow();
        handler.onFrame(frame);
      };
      const onClose = (error: Parameters<typeof handler.onClose>[0]) => handler.onClose(error);
      const onDrained = (): void => handler.onDrained?.();
      const connection = await link.connect(address, { onFrame, onClose, onDrained }, ...rest);
      const send = connection.send.bind(connection);
      connection.send = (frame) => {
        for (const request of decodeRequests(frame)) {
          const attempt = request.type === "propose" && decodeSessionCommand(request.command);
          if (!attempt || attempt.type !== "command") continue;
          sent.set(request.id, attempt);
          sendings.get(textOf(attempt.payload))?.open.add(attempt);
          attempts.count(attempt, 1);
        }
        return send(frame);
      };
      return connection;
    },
  };
}

function nameOf({ sequence, sessionId, sessionKey }: NumberedCommand): string {
  return `command ${sequence} of session ${sessionId} with key ${sessionKey}`;
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}
