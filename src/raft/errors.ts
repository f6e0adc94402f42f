/**
 * The error class of the library and its codes.
 *
 * `code` says what happened. For a command, `outcome` says whether it may still take effect. Codes and outcomes are stable;
 * messages may change.
 */

/** Whether a command can take effect although its promise has rejected. */
export type Outcome =
  /** The command has no effect, now or later. It is safe to send it again as a new command. */
  | "rejected"
  /** The command may have been committed, or may still be. Only a client session makes a retry safe. */
  | "unknown";

/** The error codes of Raft. `docs/reference/errors.md` says when each of them occurs, and with which outcome. */
export const ERROR_CODES = [
  "RAFT_INVALID_OPTION",
  "RAFT_INVALID_COMMAND",
  "RAFT_NOT_LEADER",
  "RAFT_OVERLOADED",
  "RAFT_LIMIT_REACHED",
  "RAFT_CONFLICT",
  "RAFT_VERSION_MISMATCH",
  "RAFT_TOO_LARGE",
  "RAFT_NO_SPACE",
  "RAFT_PROPOSAL_DROPPED",
  "RAFT_LEADERSHIP_LOST",
  "RAFT_ABORTED",
  "RAFT_TIMEOUT",
  "RAFT_STOPPED",
  "RAFT_TRANSFER_FAILED",
  "RAFT_APPLY_FAILED",
  "RAFT_QUERY_FAILED",
  "RAFT_STORAGE_FAILED",
  "RAFT_CORRUPT",
  "RAFT_STATE_DAMAGED",
  "RAFT_FORMAT_VERSION",
  "RAFT_WRONG_CLUSTER",
  "RAFT_ROLLED_BACK",
  "RAFT_WRONG_NODE",
  "RAFT_UNAVAILABLE",
  "RAFT_REMOVED",
  "RAFT_COPIED_DATA",
  "RAFT_CHANGE_PENDING",
  "RAFT_CHANGE_UNSAFE",
  "RAFT_DATA_IN_USE",
  "RAFT_COMPACTED",
  "RAFT_ADDRESS_IN_USE",
  "RAFT_FORBIDDEN",
  "RAFT_UNSUPPORTED",
  "RAFT_HANDSHAKE_REFUSED",
  "RAFT_CONNECTION_LOST",
  "RAFT_BAD_FRAME",
  "RAFT_SESSION_EXPIRED",
  "RAFT_OWNERSHIP_LOST",
  "RAFT_INTERNAL",
] as const;

/** The error codes of each part of the package. An extension adds a property to this interface. */
export interface ErrorCodes {
  readonly raft: (typeof ERROR_CODES)[number];
}

/** The stable code of a `RaftError`. `docs/reference/errors.md` says when each one occurs, and with which outcome. */
export type RaftErrorCode = ErrorCodes[keyof ErrorCodes];

/** The last known leader. Another member may lead by now. */
export interface LeaderHint {
  readonly id: string;
  readonly address: string;
}

/** A part of some data that does not fit its schema. */
export interface DataIssue {
  readonly message: string;
  /** The names of the fields and the positions in arrays that lead to this part. */
  readonly path: readonly (string | number)[];
}

/** Optional properties of a `RaftError`. */
export interface RaftErrorOptions {
  readonly outcome?: Outcome | undefined;
  readonly leader?: LeaderHint | undefined;
  readonly cause?: unknown;
}

/**
 * The type of all errors that the library throws or rejects with. Compare `code`, not the message or the class: if two
 * copies of the package are loaded, each has its own class.
 */
export class RaftError extends Error {
  /** The name of the error: `"AbortError"` for `RAFT_ABORTED`, as in other Node libraries, and `"RaftError"` for all other codes. */
  override readonly name: string;
  /** Says what has happened. Unlike the message, it stays the same in later versions. */
  readonly code: RaftErrorCode;
  /**
   * Whether the failed command can still take effect (`"unknown"`) or not (`"rejected"`). Other calls, such as reads and membership
   * changes, can have an outcome too. Otherwise it is `undefined`.
   */
  readonly outcome: Outcome | undefined;
  /** The member to ask instead. Only set if the code is `RAFT_NOT_LEADER` and the leader is known. */
  readonly leader: LeaderHint | undefined;
  /** The first 20 problems in the data. Only set if the code is `RAFT_INVALID_COMMAND` and a schema or an index refuses the data. A `RaftClient` gets only the message. */
  declare readonly issues?: readonly DataIssue[];

  /** Creates an error, for example in a storage or a transport of your own. */
  constructor(code: RaftErrorCode, message: string, options: RaftErrorOptions = {}) {
    const text = code === "RAFT_INVALID_OPTION" ? withoutCredentials(message) : message;
    super(text, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = code === "RAFT_ABORTED" ? "AbortError" : "RaftError";
    this.code = code;
    this.outcome = options.outcome;
    this.leader = options.leader;
  }
}

/** Find the bytes and the strings in a message, as `inspect` and `JSON.stringify` print them. The closing quote is optional, or the search could take exponential time. */
const BYTES = /<Buffer [^<>]*>|(?<=Uint8Array\(\d+\) )\[[^[\]]*\]/g;
const QUOTED = /(?<!\w)(["'`])((?:[^"'`\\\n]+|\\.?|(?!\1).)*)(\1?)/g;

/** Matches a path, an address or a host name. */
const PLACE = /^(\.{0,2}\/|\w:\\)[^+=]*$|^[^@]*(:\d{1,6}|\.(local|internal|svc|com|net|org|io))$/;

/**
 * Hides all quoted text that could be a secret, a token or a private key, because a wrong call can put those into any option. Each has 32
 * characters in a row without a space or a comma. Paths and addresses stay.
 *
 * @internal
 */
export function withoutCredentials(message: string): string {
  return message
    .replace(BYTES, "<bytes>")
    .replace(QUOTED, (_, start: string, text: string, end: string) => start + hidden(text) + end);
}

function hidden(text: string): string {
  return text.replace(/[^\s,]{32,}/g, (word) => (PLACE.test(word) ? word : "<a long text>"));
}

/** Creates the error of a command, read or call that certainly has no effect. */
export function rejection(
  code: RaftErrorCode,
  message: string,
  options: Omit<RaftErrorOptions, "outcome"> = {},
): RaftError {
  return new RaftError(code, message, { ...options, outcome: "rejected" });
}

/** Returns whether `error` is a `RaftError`, optionally with this code. Also recognizes errors of another copy of the package. */
export function isRaftError<Code extends RaftErrorCode = RaftErrorCode>(
  error: unknown,
  code?: Code,
): error is RaftError & { readonly code: Code } {
  const found = codeOf(error);
  return code === undefined ? found?.startsWith("RAFT_") === true : found === code;
}

/**
 * Returns whether a value is an error. `instanceof` is not enough: Jest runs this code in a context of `node:vm`, and Node's errors come from
 * outside. `Error.isError` is not enough either: it refuses objects that only inherit from `Error`, and in Bun 1.5 a `DOMException`.
 */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Error.isError(value);
}

/** Returns the code of an error, such as `ENOENT`. Returns `undefined` for other thrown values. */
export function codeOf(error: unknown): string | undefined {
  return isError(error) && "code" in error && typeof error.code === "string"
    ? error.code
    : undefined;
}

/** Returns the message of any thrown value. For an `AggregateError` without a message, joins the messages of its errors. */
export function messageOf(error: unknown): string {
  if (!isError(error)) return String(error);
  // When a host has several addresses, Node reports only one error per address, without a common message.
  if (error.message === "" && "errors" in error && Array.isArray(error.errors)) {
    return error.errors.map(messageOf).join(", ");
  }
  return error.message;
}

/**
 * Returns whether an error or one of its causes is a stack overflow. An overflow is the fault of the caller, not of the code that threw.
 * V8 gives it no code, so only its text tells it from other range errors.
 */
export function isStackOverflow(error: unknown): boolean {
  if (error instanceof RaftError) return isStackOverflow(error.cause);
  return error instanceof RangeError && error.message.includes("call stack size");
}

/**
 * Returns whether a decoder's error means that the bytes are invalid. Other errors prove nothing, because they may not occur on other
 * members.
 */
export function isVerdict(error: unknown): boolean {
  const code = codeOf(error);
  return (code === "RAFT_BAD_FRAME" || code === "RAFT_INVALID_COMMAND") && !isStackOverflow(error);
}

/** Converts the error of a storage to a `RaftError`. `what` says what has failed. */
export function storageFailure(cause: unknown, what: string): RaftError {
  if (isRaftError(cause)) return cause;
  const text = `${what}: ${messageOf(cause)}`;
  if (codeOf(cause) === "ERR_ACCESS_DENIED")
    return new RaftError("RAFT_UNSUPPORTED", `${text}. ${PERMISSION_ADVICE}`, { cause });
  return new RaftError("RAFT_STORAGE_FAILED", text, { cause });
}

/** Returns the error for a package with native code that cannot be loaded. The loaders report the cause only as text, which chooses the advice. */
export function cannotLoad(name: string, cause: unknown): RaftError {
  // The package is there, and a later attempt can succeed.
  if (/too many open files/i.test(messageOf(cause)))
    return storageFailure(cause, `cannot load the package ${name}`);
  const remedy = /native Koffi module/.test(messageOf(cause)) ? BINARY_ADVICE : BUNDLE_ADVICE;
  const advice = "permission" in process ? PERMISSION_ADVICE : remedy;
  const text = `cannot load the package ${name}, which a member needs for its data folder. ${advice}`;
  return new RaftError("RAFT_UNSUPPORTED", text, { cause });
}

const PERMISSION_ADVICE =
  "Start the process without --permission: a data folder needs native addons and fsync, and Node's permission model has no option that allows fsync";

const BINARY_ADVICE =
  "Its binary for this platform is missing. Install and build on this platform, with optional dependencies, and deploy all of node_modules/@koromix";

const BUNDLE_ADVICE =
  "If this program is a bundle, leave quorate out of it, with --external:quorate of esbuild, externals in webpack, or serverExternalPackages in Next.js, and install quorate next to it. Otherwise install quorate again on this host, with its optional dependencies";
