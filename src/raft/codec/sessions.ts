/**
 * The commands of client sessions in the log, and their results (section 6.3 of the thesis). Each member decodes a command
 * for each entry, so it has a fixed layout and is decoded without copying.
 *
 * ```
 * 0      1     9         17         25                   33
 * | kind | key | session | sequence | lowest outstanding | command ...    integers are big-endian; all but the key are below 2^53
 * ```
 *
 * A plain command starts at position 1. Closing a session takes only the key and the session id. Opening it takes only
 * the key, to which the leader adds its three `SessionLimits`. A shared command has its `count` in 16 bits before the command.
 */

import type { LogIndex } from "../../core/types.ts";
import { ByteReader, ByteWriter, readInteger } from "./bytes.ts";
import { malformed, naturalFrom } from "./msgpack.ts";
import { checked, variants } from "./rules.ts";
import { isVerdict } from "../errors.ts";
import { integer, oneOf } from "../util/check-options.ts";
import { BOUNDS } from "../util/bounds.ts";

/**
 * Default number of results that members keep per session. It is defined here so that clients need not load the server code, which would
 * take longer than running many commands.
 */
export const DEFAULT_RESULTS_PER_SESSION: number = BOUNDS.maxResultsPerSession;

/** Maximum number of calls of a client that share one command; see `client/write-batch.ts`. */
export const MAX_BATCHED_CALLS: number = BOUNDS.batchedCalls;

/** Identifies a session. */
export interface SessionReference {
  /**
   * 64 random bits, chosen by the client for each session. The id alone is not enough: in another log, the same id belongs
   * to another client.
   */
  readonly sessionKey: bigint;
  /** Log index of the command that opened the session, so that no id is used twice. */
  readonly sessionId: LogIndex;
}

/** A command that is applied only once, even if the log contains several copies. */
export interface NumberedCommand extends SessionReference {
  readonly type: "command";
  /** Number of the command in its session, starting at 1. Retries have the same number. */
  readonly sequence: number;
  /**
   * Lowest number of a command that the client still waits for, at most `sequence`. The results of all lower numbers
   * can be forgotten.
   */
  readonly lowestOutstanding: number;
  /**
   * Only a leader sets it, if the payload stands for several commands with consecutive numbers: from 2 to `MAX_BATCHED_CALLS`. Each number
   * gets its own result, so a client can repeat each command alone.
   */
  readonly count?: number;
  readonly payload: Uint8Array;
}

/** The limits of all sessions; see `SessionOptions`. */
export type SessionLimits = Readonly<
  Record<"sessionTimeoutMs" | "maxSessions" | "maxResultsPerSession", number>
>;

/** A command in the log when client sessions are used. */
export type SessionCommand =
  /** A command without a session. It is applied once for each copy in the log. */
  | { readonly type: "plain"; readonly payload: Uint8Array }
  /** Opens a session. `limits` apply to all sessions from this command on. */
  | { readonly type: "open"; readonly sessionKey: bigint; readonly limits?: SessionLimits }
  /** Closes a session. Without this command, it would exist until it expires. */
  | ({ readonly type: "close" } & SessionReference)
  | NumberedCommand;

/** Codes of the types. They are part of the log, so they must never change. */
const CODES = { plain: 0, open: 1, command: 2, close: 3, shared: 4 } as const;

/** Size in bytes of each type of command, without its payload. */
const HEADER_BYTES = { plain: 1, open: 9, command: 33, close: 17 } as const;

/** Encodes a command for a state machine that was created by `withSessions`. */
export function encodeSessionCommand(command: SessionCommand): Uint8Array {
  const writer = new ByteWriter(sessionCommandBytes(command));
  writeSessionCommand(writer, command);
  return writer.bytes;
}

export function sessionCommandBytes(command: SessionCommand): number {
  const bytes = HEADER_BYTES[command.type];
  if (command.type === "open") return bytes + 8 * numbersOf(command.limits).length;
  if (command.type === "command" && command.count !== undefined)
    return bytes + 2 + command.payload.length;
  const hasPayload = command.type === "command" || command.type === "plain";
  return hasPayload ? bytes + command.payload.length : bytes;
}

export function writeSessionCommand(writer: ByteWriter, command: SessionCommand): void {
  const count = command.type === "command" ? command.count : undefined;
  writer.byte(count === undefined ? CODES[command.type] : CODES.shared);
  if (command.type === "plain") return writer.bytesOf(command.payload);
  writer.uint64(command.sessionKey);
  if (command.type === "open")
    return numbersOf(command.limits).forEach((limit) => writer.integer(limit));
  writer.integer(command.sessionId);
  if (command.type === "close") return;
  writer.integer(command.sequence);
  writer.integer(command.lowestOutstanding);
  if (count !== undefined) writer.uint16(count);
  writer.bytesOf(command.payload);
}

/** Decodes a session command, or returns `undefined` if the bytes are invalid. The payload is a view of `bytes`. */
export function decodeSessionCommand(bytes: Uint8Array): SessionCommand | undefined {
  try {
    return readSessionCommand(new ByteReader(bytes));
  } catch (error) {
    if (isVerdict(error)) return undefined;
    throw error;
  }
}

/** Returns a view of the payload if this is a numbered command without `count`. It is faster than `decodeSessionCommand`, and checks nothing else. */
export function payloadIn(bytes: Uint8Array): Uint8Array | undefined {
  return bytes[0] === CODES.command ? bytes.subarray(HEADER_BYTES.command) : undefined;
}

/** Returns whether two encoded `NumberedCommand`s belong to one session and have consecutive numbers. */
export function isNextInSession(former: Uint8Array, next: Uint8Array): boolean {
  const at = HEADER_BYTES.close;
  for (let each = 0; each < at; each += 1) if (former[each] !== next[each]) return false;
  return readInteger(former, at) + 1 === readInteger(next, at);
}

/** Returns a copy of an encoded `NumberedCommand` with a payload that replaces its own, and those of the next `count - 1` commands. */
export function withPayload(bytes: Uint8Array, payload: Uint8Array, count = 1): Uint8Array {
  const writer = new ByteWriter(HEADER_BYTES.command + (count > 1 ? 2 : 0) + payload.length);
  writer.byte(count > 1 ? CODES.shared : CODES.command);
  writer.bytesOf(bytes.subarray(1, HEADER_BYTES.command));
  if (count > 1) writer.uint16(count);
  writer.bytesOf(payload);
  return writer.bytes;
}

/** Returns an encoded command that opens a session with these limits instead of any others. Returns other commands as they are. */
export function withLimits(bytes: Uint8Array, limitsNow: () => SessionLimits): Uint8Array {
  const command = bytes[0] === CODES.open ? decodeSessionCommand(bytes) : undefined;
  return command?.type === "open"
    ? encodeSessionCommand({ ...command, limits: limitsNow() })
    : bytes;
}

/** Returns the limits in the order in which they are stored; no numbers if there are no limits. */
export function numbersOf(limits: SessionLimits | undefined): readonly number[] {
  return limits ? [limits.sessionTimeoutMs, limits.maxSessions, limits.maxResultsPerSession] : [];
}

/** Reverses `numbersOf`. */
export function limitsFrom(next: () => number): SessionLimits {
  return { sessionTimeoutMs: next(), maxSessions: next(), maxResultsPerSession: next() };
}

function readSessionCommand(reader: ByteReader): SessionCommand | undefined {
  const code = reader.byte();
  if (code === CODES.plain) return { type: "plain", payload: reader.bytes() };
  const sessionKey = reader.uint64();
  if (code === CODES.open) {
    const added = reader.isAtEnd ? {} : { limits: limitsFrom(() => reader.integer()) };
    return reader.isAtEnd ? { type: "open", sessionKey, ...added } : undefined;
  }
  const sessionId = reader.integer();
  if (sessionId === 0) return undefined;
  if (code === CODES.close)
    return reader.isAtEnd ? { type: "close", sessionKey, sessionId } : undefined;
  const sequence = reader.integer();
  const lowestOutstanding = reader.integer();
  const isInOrder = lowestOutstanding > 0 && lowestOutstanding <= sequence;
  if ((code !== CODES.command && code !== CODES.shared) || !isInOrder) return undefined;
  const count = code === CODES.shared ? reader.uint16() : undefined;
  const payload = reader.bytes();
  if (count === undefined)
    return { type: "command", sessionKey, sessionId, sequence, lowestOutstanding, payload };
  if (count < 2 || count > MAX_BATCHED_CALLS || !Number.isSafeInteger(sequence + count))
    return undefined;
  return { type: "command", sessionKey, sessionId, sequence, lowestOutstanding, count, payload };
}

/** The reasons why a copy of a command was not executed. */
const REASONS = [
  /** The session does not exist: it has expired, was evicted or closed, or never existed. */
  "session-expired",
  /** The client has declared that it no longer waits for this number. */
  "sequence-forgotten",
  /** The number is too far above the lowest outstanding number. The client must first receive the result of that command. */
  "window-full",
  /** The log entry is not a valid session command, or it has a `count` and one of its numbers was executed before. */
  "invalid-command",
  /**
   * The command was executed before, but its result is no longer kept: it was large, and too many other large results
   * came after it.
   */
  "result-forgotten",
] as const;

export type RefusalReason = (typeof REASONS)[number];

/** The result of a command that was executed, either now or when an earlier copy was applied. */
export interface AppliedResult<Result> {
  readonly type: "applied";
  /** Log index at which the command was executed. For a retry, this is the index of the first copy. */
  readonly index: LogIndex;
  readonly result: Result;
}

/** A session was opened. */
export interface SessionOpened {
  readonly type: "opened";
  readonly sessionId: LogIndex;
}

/** The result of closing a session. It is also returned if the session did not exist. */
export interface SessionClosed {
  readonly type: "closed";
}

/** This copy of the command was not executed. */
export interface Refused {
  readonly type: "refused";
  readonly reason: RefusalReason;
}

/** The result of a session command. */
export type SessionResult<Result> = AppliedResult<Result> | SessionOpened | SessionClosed | Refused;

/** The wire format of all results except `AppliedResult`. They are maps; the frequent `AppliedResult` is the shorter [index, result]. */
const otherResults = variants({
  opened: { sessionId: integer(1) },
  closed: {},
  refused: { reason: oneOf(...REASONS) },
});

/** Converts a result to plain data. The state machine's own result inside it must already be plain data. */
export function packSessionResult(outcome: SessionResult<unknown>): unknown {
  return outcome.type === "applied" ? [outcome.index, outcome.result] : outcome;
}

/** Reverses `packSessionResult`, and leaves the state machine's own result as it is. Throws `RAFT_BAD_FRAME` if the value is invalid. */
export function sessionResultFrom(value: unknown): SessionResult<unknown> {
  if (!Array.isArray(value)) return checked(otherResults, "result of a client session", value);
  const index = naturalFrom(value[0]);
  if (value.length !== 2 || index === 0) throw malformed("result of a client session");
  return { type: "applied", index, result: value[1] };
}
