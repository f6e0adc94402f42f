/** Errors of commands, and how they are printed. */

import { isRaftError, messageOf, withoutCredentials, type RaftError } from "../../raft/errors.ts";

/** Invalid arguments. The message names the option and its value. */
export class UsageError extends Error {
  /** The command whose help page explains the arguments, for example "kv put". */
  readonly command: string | undefined;

  constructor(message: string, command?: string) {
    super(withoutCredentials(message));
    this.command = command;
  }
}

/** Thrown to set the exit code after a command has printed its output. A commander action cannot return an exit code. */
export class Exit extends Error {
  readonly code: number;

  constructor(code: number) {
    super(`exit code ${code}`);
    this.code = code;
  }
}

/** Returns one line that begins with the error code, if there is one. Unexpected errors include a stack trace. */
export function describeFailure(error: unknown): string {
  if (error instanceof UsageError) return `quorate: ${error.message}`;
  if (isRaftError(error)) return `${error.code}: ${withCause(error)}`;
  return error instanceof Error ? String(error.stack) : String(error);
}

/** Returns the message of the error, and that of its cause if it adds something. */
export function withCause({ message, cause }: RaftError): string {
  const reason = cause === undefined ? "" : messageOf(cause);
  return reason === "" || message.includes(reason) ? message : `${message}: ${reason}`;
}

/**
 * Returns 2 for invalid arguments, 4 if the member was removed or its data is a copy, and 1 for all other errors. The codes 2 and 4 tell a
 * supervisor that restarting the member cannot help.
 */
export function exitCodeOf(error: unknown): number {
  if (isRaftError(error, "RAFT_REMOVED") || isRaftError(error, "RAFT_COPIED_DATA")) return 4;
  const isWrongUsage =
    error instanceof UsageError ||
    (isRaftError(error, "RAFT_INVALID_OPTION") && !isFromSystem(error.cause)) ||
    isRaftError(error, "RAFT_INVALID_COMMAND");
  return isWrongUsage ? 2 : 1;
}

/**
 * Returns whether a system call has failed. This can be temporary: after a power failure, a host may not have its address or DNS yet.
 */
function isFromSystem(cause: unknown): boolean {
  return cause instanceof Error && "syscall" in cause;
}
