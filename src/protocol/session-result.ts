/**
 * The results of a state machine with sessions. They are sent as an array of a code and, depending on the code, a log
 * index with the result of a command, a session id, or a reason.
 */

import type { LogIndex } from "../core/types.ts";
import { arrayFrom, malformed, naturalFrom } from "../codec/msgpack.ts";

/**
 * The reasons why a copy of a command was not executed. The code of a reason is its position in this list. Codes are part of
 * the client protocol, so they must never change.
 */
const REASONS = [
  /** The session does not exist: it has expired, was evicted or closed, or never existed. */
  "session-expired",
  /** The client has declared that it no longer waits for this number. */
  "sequence-forgotten",
  /** The number is too far above the lowest outstanding number. The client must first receive the result of that command. */
  "window-full",
  /** The log entry is not a valid session command. */
  "invalid-command",
  /**
   * The command was executed before, but its result is no longer kept: it was large, and too many other large results
   * came after it.
   */
  "result-forgotten",
] as const;

export type RefusalReason = (typeof REASONS)[number];

/** The command was executed, now or by an earlier copy. */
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

/** The session is closed. It may not have existed. */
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

/** Codes of the results. They are part of the client protocol, so they must never change. */
const APPLIED = 0;
const OPENED = 1;
const CLOSED = 2;
const REFUSED = 3;

/** Converts a result to plain data. The result of the command in it must be plain data already. */
export function sessionResultToArray(outcome: SessionResult<unknown>): readonly unknown[] {
  switch (outcome.type) {
    case "applied":
      return [APPLIED, outcome.index, outcome.result];
    case "opened":
      return [OPENED, outcome.sessionId];
    case "closed":
      return [CLOSED];
    case "refused":
      return [REFUSED, REASONS.indexOf(outcome.reason)];
  }
}

/**
 * Checks and converts an array of `sessionResultToArray`, except for the result of the command in it. Throws
 * `RAFT_BAD_FRAME` if the array is invalid.
 */
export function sessionResultFrom(value: unknown): SessionResult<unknown> {
  const fields = arrayFrom(value);
  const [code] = fields;
  if (code === CLOSED && fields.length === 1) return { type: "closed" };
  const number = naturalFrom(fields[1]);
  if (code === APPLIED && fields.length === 3 && number > 0)
    return { type: "applied", index: number, result: fields[2] };
  if (code === OPENED && fields.length === 2 && number > 0)
    return { type: "opened", sessionId: number };
  const reason = REASONS[number];
  if (code === REFUSED && fields.length === 2 && reason !== undefined)
    return { type: "refused", reason };
  throw malformed("result of a client session");
}
