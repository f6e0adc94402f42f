/**
 * A definition: the state and the functions that a user writes. This file also encodes its commands and results.
 *
 * A command is one line of JSON. From version 2 on, its version comes first, as in `2:{"add":5}`. A result is one line, too. Other lines begin
 * with a `MARK`, with which no JSON begins.
 */

import { isAsyncFunction } from "node:util/types";
import { isError, messageOf, RaftError, rejection } from "../errors.ts";
import type { Outcome, RaftErrorCode } from "../errors.ts";
import { DECODE_RESULT } from "../interfaces/state-machine.ts";
import {
  format,
  group,
  identifier,
  integer,
  isObject,
  must,
  throwIfInvalid,
  type Rules,
} from "../util/check-options.ts";
import { fromText, toText, type DeepReadonly } from "./values.ts";

/** The third argument of a definition's `apply`. It is the same on every member. */
export interface CommandInfo {
  /**
   * The number of the command: unique in this cluster and ascending, with gaps. It can serve as a fencing token or an idempotency key.
   * Commands can share a log entry, so it can exceed the log index in a status.
   */
  readonly index: number;
  readonly term: number;
  /** Time of the cluster in milliseconds. It is no date: it never goes back, and stands still without a leader. */
  readonly time: number;
  /** The version in force. */
  readonly version: number;
}

/** A state and the function that changes it, for `replicate`, `jsonState` and `simulate`. `Previous` is the type of `previous`. */
export interface Definition<State extends object, Command, Result, Previous = never> {
  /** Says what the data means, in 1 to 64 characters. Members, folders and backups with another name are refused, so never change it. */
  readonly name: string;
  /**
   * The state before the first command, of at most 8 MB as JSON. The cluster stores each field once: you can add fields later, but another
   * value for a stored field has no effect.
   *
   * The state, commands and results may contain JSON values, `undefined`, `Infinity`, `NaN`, `bigint`, `Map`, `Set`, `Date` and bytes. If
   * `apply` puts another value into the state, `simulate` and the log name it, because a snapshot would change it.
   */
  readonly initial: State;
  /**
   * Changes the state, and returns the result of the command. Each member runs it, and again after a crash. So it must use no clock,
   * randomness, I/O or variable outside of the state. Also avoid `**`, `Math.pow`, `exp`, `log` and `sin`: runtimes round them differently.
   *
   * Throw a `Refusal` to refuse the command. Any other exception is a bug, and fails the call with `RAFT_APPLY_FAILED` once the members
   * agree on it. In both cases, earlier changes stay.
   */
  readonly apply: (state: State, command: Command, info: CommandInfo) => Result;
  /**
   * Checks a command before it enters the log, perhaps more than once. If it returns false or throws, the call rejects with
   * `RAFT_INVALID_COMMAND`. By default, all except `null` and `undefined` is accepted.
   */
  readonly check?: ((command: unknown, info: Pick<CommandInfo, "version">) => boolean) | undefined;
  /**
   * Returns a command that is due, such as an expiry, or `undefined`. The leader calls it every one to two heartbeat intervals, and less often
   * if it is slow. The command skips `check`. It can come twice or after other commands, so `apply` must decide again. An exception is logged.
   */
  readonly whileLeading?:
    | ((
        state: DeepReadonly<NoInfer<State>>,
        info: Pick<CommandInfo, "time" | "version">,
      ) => NoInfer<Command> | undefined)
    | undefined;
  /**
   * Raise it by one if `apply` gets a new command, or does something else for an old one. One log entry puts it in force, as soon as all
   * members have it. A new cluster begins with it, or with `maxVersion`. Default 1. The model is the machine version of RabbitMQ's ra.
   */
  readonly version?: number | undefined;
  /**
   * The definition of the version before. Its functions run until the switch, so the new ones never meet an old state or command. You can
   * remove it afterwards. A member that lacks the version in force stops with `RAFT_FORMAT_VERSION`.
   */
  readonly previous?: Previous | undefined;
  /**
   * Converts the state of `previous` at the switch, under the rules of `apply`. It returns the whole new state, or changes the old one and
   * returns nothing. In that case, and by default, missing fields come from `initial`. If it throws, the state and the version stay as they were.
   */
  readonly upgrade?:
    | ((
        state: Previous extends { readonly initial: infer Old } ? Old : never,
        info: CommandInfo,
      ) => NoInfer<State> | void)
    | undefined;
  /** Holds back the switch to any higher version, so that you can still roll back. To release it, restart the members without this option. */
  readonly maxVersion?: number | undefined;
}

/** The types of the states, commands and results of a definition, and of those before it. */
export type TypesOf<Given> = Given extends {
  readonly initial: infer State;
  readonly apply: (state: never, command: infer Command, info: never) => infer Result;
  readonly previous?: infer Previous;
}
  ? { state: State; command: Command; result: Result } | TypesOf<Previous>
  : never;

/** A definition without its types. @internal */
export interface AnyDefinition extends Omit<Definition<object, unknown, unknown>, "previous"> {
  readonly previous?: AnyDefinition | undefined;
  readonly query?: ((state: object, query: unknown) => unknown) | undefined;
}

declare const COMMAND: unique symbol;

/** The bytes of a command for `jsonState`. The `COMMAND` property carries the command's type, and does not exist at runtime. */
export type JsonCommand<Command> = Uint8Array & { readonly [COMMAND]: Command };

/**
 * Refuses a command. Throw it in `apply` before any change, and `propose` rejects with a copy.
 *
 * ```ts
 * if (owners.has(seat)) throw new Refusal("SEAT_TAKEN", { owner: owners.get(seat) });
 * ```
 */
export class Refusal extends Error {
  override readonly name: string = "Refusal";
  /** Your own code for the reason. It never begins with `RAFT_`. */
  readonly code: string;
  /** Details for the caller. They may contain the same values as a result. */
  readonly fields: Readonly<Record<string, unknown>>;

  /** Throws a `TypeError` if `code` is empty or begins with `RAFT_`. */
  constructor(code: string, fields: Readonly<Record<string, unknown>> = {}) {
    if (typeof code !== "string" || /^(?:RAFT_|$)/.test(code))
      throw new TypeError(`a refusal needs a code without RAFT_, not ${format(code)}`);
    super(`the command was refused: ${code}`);
    this.code = code;
    this.fields = fields;
  }
}

/** Returns whether `error` is a `Refusal`, optionally with this code. Also recognizes those of another copy of the package. */
export function isRefusal(error: unknown, code?: string): error is Refusal {
  if (!isError(error) || !("fields" in error && "code" in error)) return false;
  return (
    (error.name === "Refusal" || error instanceof Refusal) &&
    (code === undefined || error.code === code)
  );
}

/**
 * Encodes a command for this `version` of a definition. Pass the result itself to `propose`, because a copy of its bytes gets an encoded
 * result. Throws `RAFT_INVALID_COMMAND` with the path of a value that cannot be stored.
 */
export function jsonCommand<Command>(command: Command, version: number = 1): JsonCommand<Command> {
  throwIfInvalid(definitionRules.version("version", version));
  const bytes: Uint8Array = Buffer.from(lineOf(command, version));
  return Object.defineProperty(bytes, DECODE_RESULT, { value: resultFrom }) as JsonCommand<Command>;
}

/** The first characters of payloads and results that are not plain JSON. @internal */
export const MARK = {
  /** A payload with one command in each line. The first line names the sender. The result has one line for each command. */
  batch: "*",
  /** A payload with a `Decision` of the leader. */
  decision: "=",
  refusal: "!",
  error: "?",
  /** A result for which its batch has no room. The sender's member keeps it under the number that follows. */
  kept: ">",
} as const;

/** Maximum number of characters of a command in an error message. */
const MAX_QUOTED = 200;

const synchronous = must(
  "a function without async",
  (value) => typeof value === "function" && !isAsyncFunction(value),
);

/** @internal */
export const REQUIRED = ["name", "initial", "apply"] as const;

/** @internal */
export const definitionRules: Rules<keyof AnyDefinition> = {
  name: identifier,
  initial: must("an object, such as { total: 0 }", isObject),
  apply: synchronous,
  check: synchronous,
  query: synchronous,
  whileLeading: synchronous,
  version: integer(1, 2 ** 31),
  previous: (name, value) => group(definitionRules, REQUIRED)(name, value),
  upgrade: synchronous,
  maxVersion: integer(1),
};

/** Returns a definition and those before it, by version. Throws `RAFT_INVALID_OPTION`. @internal */
export function versionsOf(definition: AnyDefinition): Map<number, AnyDefinition> {
  const { name, version = 1, previous, upgrade } = definition;
  if (previous === undefined && upgrade === undefined) return new Map([[version, definition]]);
  if (previous === undefined)
    throw rejection(
      "RAFT_INVALID_OPTION",
      "upgrade needs previous: the old definition, which runs until the switch",
    );
  const expected = (previous.version ?? 1) + 1;
  if (version !== expected)
    throw rejection(
      "RAFT_INVALID_OPTION",
      `version must be ${expected}, one more than that of previous, not ${version}`,
    );
  if (name !== previous.name)
    throw rejection("RAFT_INVALID_OPTION", `name must stay ${format(previous.name)}`);
  // That happens with `{ ...v2, version: 3, previous: v2 }`.
  if (upgrade !== undefined && upgrade === previous.upgrade)
    throw rejection(
      "RAFT_INVALID_OPTION",
      "the upgrade of previous would run a second time: pass another one, or undefined",
    );
  return versionsOf(previous).set(version, definition);
}

/** Encodes a command. Throws `RAFT_INVALID_COMMAND`. @internal */
export function lineOf(command: unknown, version: number): string {
  try {
    const text = toText("command", command);
    return version === 1 ? text : `${version}:${text}`;
  } catch (cause) {
    throw rejection("RAFT_INVALID_COMMAND", messageOf(cause), { cause });
  }
}

/** Reverses `lineOf`. Returns `undefined` for an invalid line, because an exception would stop every member. @internal */
export function commandFrom(line: string): { value: unknown; version: number } | undefined {
  const [prefix = "", version = 1] = /^(\d{1,10}):/.exec(line) ?? [];
  try {
    return { value: fromText(line.slice(prefix.length)), version: Number(version) };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}

/** Runs the `check` of a definition. Throws `RAFT_INVALID_COMMAND`. @internal */
export function assertAccepted({ check, version = 1 }: AnyDefinition, command: unknown): void {
  try {
    if (check ? check(command, { version }) : command !== null && command !== undefined) return;
  } catch (cause) {
    throw rejection("RAFT_INVALID_COMMAND", describeThrown(cause), { cause });
  }
  const quoted = lineOf(command, 1).slice(0, MAX_QUOTED);
  const text = `version ${version} of the state machine does not accept the command ${quoted}`;
  throw rejection("RAFT_INVALID_COMMAND", text);
}

/** Encodes what `apply` has returned, or its refusal. Never throws. @internal */
export function resultLine(result: unknown): string {
  try {
    if (result === undefined) return "";
    if (!isObject(result) || !isRefusal(result)) return toText("result", result);
    return MARK.refusal + toText("refusal", { code: result.code, fields: result.fields });
  } catch (error) {
    const text = `the command was applied, but ${describeThrown(error)}`;
    return errorLine("RAFT_APPLY_FAILED", "unknown", text);
  }
}

/** @internal */
export function errorLine(code: RaftErrorCode, outcome: Outcome, message: string): string {
  return MARK.error + JSON.stringify([code, outcome, message]);
}

/** Decodes a result. Throws the `Refusal` or the `RaftError` that it stands for. @internal */
export function resultFrom(line: string): unknown {
  if (line.startsWith(MARK.refusal)) {
    const { code, fields } = fromText(line.slice(1), true) as Refusal;
    throw new Refusal(code, fields);
  }
  if (!line.startsWith(MARK.error)) return line === "" ? undefined : fromText(line, true);
  const [code, outcome, message] = JSON.parse(line.slice(1)) as Parameters<typeof errorLine>;
  throw new RaftError(code, message, { outcome });
}

/** Returns a short text for any value that a user's code has thrown. @internal */
export function describeThrown(error: unknown): string {
  const message = isObject(error) ? error["message"] : error;
  return (typeof message === "string" ? message : format(error)).slice(0, 1000).toWellFormed();
}
