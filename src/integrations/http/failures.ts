/** The answers to requests that fail. Their status tells HTTP libraries whether they may repeat the request. */

import { isRaftError, messageOf, type RaftErrorCode } from "../../raft/errors.ts";
import { anyText } from "../../raft/codec/rules.ts";
import { choice, data, maybe, object, text, type ObjectOf } from "./shapes.ts";

const fields = {
  code: text(anyText),
  outcome: choice("rejected", "unknown"),
  message: text(anyText),
  /** The name and the plain fields of an error that a module has thrown. */
  name: maybe(text(anyText)),
  fields: maybe(data),
};

/** The body of all errors. */
export const FAILURE = object(fields, "Failure");

/** The meaning of each HTTP error status. */
export const STATUSES = {
  400: "The request is invalid.",
  401: "The token is missing or wrong, or a server without a token is called by another user of its host.",
  403: "The request has an Origin header, or a Host that is not allowed, or the lease belongs to another application.",
  404: "There is no such call.",
  405: "The method is wrong.",
  408: "The request has not arrived within 10 seconds.",
  409: "The queue has another job with this id, or a unique index has another row with these values. The request had no effect.",
  410: "The lease, the request for a lock or the worker has ended.",
  413: "The request, or the state of a watch, is too large.",
  415: "The content type is not application/json.",
  422: "The command or query of the module has failed, and has changed nothing.",
  429: "The server, a queue, a lock or a lease is full. The request had no effect.",
  500: "The server has a bug. The request may have taken effect.",
  503: "The cluster is unavailable or refuses the request. The request had no effect.",
  504: "The outcome is unknown: the request may have taken effect, or may still do so.",
} as const;

type Status = keyof typeof STATUSES;

/** An error that carries the HTTP status and the body of the response. */
export class Failure extends Error {
  readonly status: Status;
  readonly body: ObjectOf<typeof fields>;

  constructor(status: Status, body: ObjectOf<typeof fields>) {
    super(body.message);
    this.status = status;
    this.body = body;
  }
}

/** Maximum length of an error message. A message can quote the request, which can be large. */
const MAX_MESSAGE_LENGTH = 1000;

const REJECTIONS: Partial<Record<RaftErrorCode, Status>> = {
  RAFT_INVALID_COMMAND: 400,
  RAFT_INVALID_OPTION: 400,
  RAFT_FORBIDDEN: 403,
  RAFT_ID_IN_USE: 409,
  RAFT_OWNERSHIP_LOST: 410,
  RAFT_TOO_LARGE: 413,
  RAFT_OVERLOADED: 429,
  RAFT_LIMIT_REACHED: 429,
};

/** Creates the `Failure` for a request that was rejected and had no effect. */
export function refusal(status: Status, code: RaftErrorCode, message: string): Failure {
  return new Failure(status, { code, outcome: "rejected", message });
}

export function failureOf(error: unknown): Failure {
  if (error instanceof Failure) return error;
  const message = messageOf(error).slice(0, MAX_MESSAGE_LENGTH).toWellFormed();
  if (!isRaftError(error))
    return new Failure(500, { code: "RAFT_INTERNAL", outcome: "unknown", message });
  const { code, outcome } = error;
  if (outcome === "unknown") return new Failure(504, { code, outcome, message });
  return refusal(error.statusCode === 409 ? 409 : (REJECTIONS[code] ?? 503), code, message);
}
