/**
 * Encodes the commands of a definition, and their results.
 *
 * A command is one line: its name, a tab, and its input as JSON. A result is one line of JSON, too. Other results begin with a `MARK`, with
 * which no JSON begins.
 */

import { isPromise } from "node:util/types";
import { isError, isRaftError, RaftError, rejection } from "../../raft/errors.ts";
import type { Outcome, RaftErrorCode } from "../../raft/errors.ts";
import { DECODE_RESULT } from "../../raft/interfaces/state-machine.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import { isRefusal, Refusal } from "../../raft/util/refusal.ts";
import { toSmallText } from "../../raft/codec/sizes.ts";
import { fromText, toText, type Origin } from "../../raft/codec/values.ts";

/** The bytes of a command for a definition. The property `~call` carries the types of its name and input, and does not exist at runtime. */
export type JsonCommand<Call> = Uint8Array & { readonly "~call": Call };

/**
 * Encodes a command for `RaftClient.propose` or `RaftNode.propose`. The leader parses `input` with the command's schema. Pass the result
 * itself to `propose`, because a copy of its bytes gets an encoded result. Throws `RAFT_INVALID_COMMAND` with the path of a value that
 * cannot be stored, and `RAFT_TOO_LARGE` for an input of more than 8 MiB.
 */
export function jsonCommand<const Name extends string>(name: Name): JsonCommand<[Name]>;
export function jsonCommand<const Name extends string, const Input>(
  name: Name,
  input: Input,
): JsonCommand<[Name, Input]>;
export function jsonCommand(name: string, input?: unknown): Uint8Array {
  const bytes = Buffer.from(MARK.raw + lineOf(name, input));
  return Object.defineProperty(bytes, DECODE_RESULT, { value: resultFrom });
}

/** The first characters of payloads, and of results that are not plain JSON. @internal */
export const MARK = {
  /** A payload with one command whose input the schema has not parsed yet. */
  raw: "+",
  /** A payload with one parsed command. */
  parsed: "\n",
  /** A payload with the name of the sender, followed by payloads of the kind `parsed`. The result has one line for each of them. */
  batch: "*",
  /** A payload with which the leader runs `upgrade`. */
  upgrade: "^",
  /** A payload with the time of a backup, in milliseconds since 1970. */
  backup: "@",
  /** The log has only the following three; see `entries.ts`. */
  start: "=",
  part: "-",
  run: "%",
  refusal: "!",
  error: "?",
  /** Stands in for a result that is too large for its batch. The line has its place in the log, by which the sender finds its own copy. */
  kept: ">",
} as const;

/** @internal */
export const NOT_JSON = "the command is not a name with JSON: use jsonCommand";

/** @internal */
export const NAME_RULE = "1 to 128 characters, without control characters";

/** @internal */
export function isCommandName(name: unknown): name is string {
  return typeof name === "string" && /^[^\p{Cc}\p{Cs}]{1,128}$/u.test(name);
}

/** Encodes a command. `isKnown` skips the check of the name. Throws `RAFT_INVALID_COMMAND` or `RAFT_TOO_LARGE`. @internal */
export function lineOf(name: string, input: unknown, isKnown = false): string {
  try {
    if (isKnown || isCommandName(name))
      return input === undefined ? name : `${name}\t${toSmallText("input", input)}`;
    throw new TypeError(`a command begins with a name of ${NAME_RULE}, not with ${format(name)}`);
  } catch (cause) {
    if (isRaftError(cause, "RAFT_TOO_LARGE")) throw cause;
    throw rejection("RAFT_INVALID_COMMAND", describeThrown(cause), { cause });
  }
}

/** Reverses `lineOf`. Returns `undefined` for an invalid line, because an exception would stop the leader. It throws only for the origin `"new"`. @internal */
export function commandFrom(
  line: string,
  origin: Origin,
): { name: string; input: unknown } | undefined {
  const tab = line.indexOf("\t");
  try {
    if (tab < 0) return { name: line, input: undefined };
    return { name: line.slice(0, tab), input: fromText(line.slice(tab + 1), origin) };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}

/** Encodes what a command has returned, or its refusal. Throws like `toText`. @internal */
export function resultLine(result: unknown, encode = toText): string {
  if (result === undefined) return "";
  if (!isObject(result) || !isRefusal(result)) return encode("result", result);
  return MARK.refusal + encode("refusal", { code: result.code, fields: result.fields });
}

/** @internal */
export function errorLine(code: RaftErrorCode, outcome: Outcome, message: string): string {
  return MARK.error + JSON.stringify([code, outcome, message]);
}

/** Decodes a result. Throws the `Refusal` or the `RaftError` that it stands for. @internal */
export function resultFrom(line: string): unknown {
  if (line.startsWith(MARK.refusal)) {
    const { code, fields } = fromText(line.slice(1), "trusted") as Refusal;
    throw new Refusal(code, fields);
  }
  if (!line.startsWith(MARK.error)) return line === "" ? undefined : fromText(line, "trusted");
  const [code, outcome, message] = JSON.parse(line.slice(1)) as Parameters<typeof errorLine>;
  throw new RaftError(code, message, { outcome });
}

/** Returns a short text for any value that a user's code has thrown. @internal */
export function describeThrown(error: unknown): string {
  const message = isObject(error) ? error["message"] : error;
  return (typeof message === "string" ? message : format(error)).slice(0, 1000).toWellFormed();
}

/** Returns the result of a user's function. If it is a promise, marks it as handled: an unhandled rejection would end the process. @internal */
export function observed(value: unknown): unknown {
  if (isObject(value) && isPromise(value)) value.catch(() => undefined);
  return value;
}

/** Replaces a thrown value that throws when it is read, such as a revoked draft of immer. That second exception would stop the member. @internal */
export function readable(error: unknown): unknown {
  try {
    for (const part of [error, isRefusal(error), isError(error) && error.stack])
      describeThrown(part);
    return error;
  } catch {
    return "a value that cannot be read";
  }
}
