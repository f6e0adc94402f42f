/**
 * The form of a command in the log when client sessions are used (section 6.3 of the thesis). Each member decodes it
 * for each entry, so it has a fixed layout and is decoded without copying.
 *
 * ```
 * 0      1     9         17         25                   33
 * | kind | key | session | sequence | lowest outstanding | command ...    integers are big-endian; all but the key are below 2^53
 * ```
 *
 * A plain command starts at position 1. Opening a session takes only the key, and closing it only the key and the
 * session id.
 */

import type { LogIndex } from "../core/types.ts";
import { ByteReader, ByteWriter } from "../codec/bytes.ts";

/**
 * Number of results that members keep per session by default. It is here, because clients must not load the code of members, which
 * takes longer than many commands.
 */
export const DEFAULT_RESULTS_PER_SESSION = 1024;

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
  readonly payload: Uint8Array;
}

/** A command in the log when client sessions are used. */
export type SessionCommand =
  /** A command without a session. It is applied once for each copy in the log. */
  | { readonly type: "plain"; readonly payload: Uint8Array }
  /** Opens a session. */
  | { readonly type: "open"; readonly sessionKey: bigint }
  /** Closes a session. Without this command, it would exist until it expires. */
  | ({ readonly type: "close" } & SessionReference)
  | NumberedCommand;

/** Codes of the types. They are part of the log, so they must never change. */
const CODES = { plain: 0, open: 1, command: 2, close: 3 } as const;

/** Sizes without the payload. */
const HEADER_BYTES = { plain: 1, open: 9, command: 33, close: 17 } as const;

/** Encodes a command for a state machine that was created by `withSessions`. */
export function encodeSessionCommand(command: SessionCommand): Uint8Array {
  const writer = new ByteWriter(sessionCommandBytes(command));
  writeSessionCommand(writer, command);
  return writer.bytes;
}

export function sessionCommandBytes(command: SessionCommand): number {
  const bytes = HEADER_BYTES[command.type];
  const hasPayload = command.type === "command" || command.type === "plain";
  return hasPayload ? bytes + command.payload.length : bytes;
}

export function writeSessionCommand(writer: ByteWriter, command: SessionCommand): void {
  writer.byte(CODES[command.type]);
  if (command.type === "plain") return writer.bytesOf(command.payload);
  writer.uint64(command.sessionKey);
  if (command.type === "open") return;
  writer.integer(command.sessionId);
  if (command.type === "close") return;
  writer.integer(command.sequence);
  writer.integer(command.lowestOutstanding);
  writer.bytesOf(command.payload);
}

/** Returns `undefined` if the bytes are not a valid session command. The payload is a view of `bytes`. */
export function decodeSessionCommand(bytes: Uint8Array): SessionCommand | undefined {
  try {
    return readSessionCommand(new ByteReader(bytes));
  } catch {
    return undefined;
  }
}

/** Returns a view of the payload if this is a numbered command. It is faster than `decodeSessionCommand`, and checks nothing else. */
export function payloadIn(bytes: Uint8Array): Uint8Array | undefined {
  return bytes[0] === CODES.command ? bytes.subarray(HEADER_BYTES.command) : undefined;
}

function readSessionCommand(reader: ByteReader): SessionCommand | undefined {
  const code = reader.byte();
  if (code === CODES.plain) return { type: "plain", payload: reader.bytes() };
  const sessionKey = reader.uint64();
  if (code === CODES.open) return reader.isAtEnd ? { type: "open", sessionKey } : undefined;
  const sessionId = reader.integer();
  if (sessionId === 0) return undefined;
  if (code === CODES.close)
    return reader.isAtEnd ? { type: "close", sessionKey, sessionId } : undefined;
  const sequence = reader.integer();
  const lowestOutstanding = reader.integer();
  const isInOrder = lowestOutstanding > 0 && lowestOutstanding <= sequence;
  if (code !== CODES.command || !isInOrder) return undefined;
  const payload = reader.bytes();
  return { type: "command", sessionKey, sessionId, sequence, lowestOutstanding, payload };
}
