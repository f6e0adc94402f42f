/** The results of a state machine with sessions. */

import type { LogIndex } from "../core/types.ts";
import { malformed, naturalFrom } from "../codec/msgpack.ts";
import { checked, variants } from "../codec/rules.ts";
import { integer, oneOf } from "../util/check-options.ts";

/** The reasons why a copy of a command was not executed. */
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

/** An `AppliedResult` is sent as [index, result], because each write has one. The other results are sent as these maps. */
const otherResults = variants({
  opened: { sessionId: integer(1) },
  closed: {},
  refused: { reason: oneOf(...REASONS) },
});

/** Converts a result to plain data. The result of the command in it must be plain data already. */
export function packSessionResult(outcome: SessionResult<unknown>): unknown {
  return outcome.type === "applied" ? [outcome.index, outcome.result] : outcome;
}

/** Reverses `packSessionResult`, except for the result of the command. Throws `RAFT_BAD_FRAME` if the value is invalid. */
export function sessionResultFrom(value: unknown): SessionResult<unknown> {
  if (!Array.isArray(value)) return checked(otherResults, "result of a client session", value);
  const index = naturalFrom(value[0]);
  if (value.length !== 2 || index === 0) throw malformed("result of a client session");
  return { type: "applied", index, result: value[1] };
}
