/** The requests of a simulated client, and functions that format and copy their values. */

import { inspect } from "node:util";
import { commandFrom, isCommandName, MARK } from "../../src/replicate/definition/commands.ts";
import type {
  AnyDefinition,
  CallArguments,
  CommandInfo,
  CommandResult,
} from "../../src/replicate/definition/definition.ts";
import { withBareState } from "../../src/replicate/draft/views.ts";
import { copyOf, toText, type DeepReadonly } from "../../src/raft/codec/values.ts";
import type { NodeReadOptions } from "../../src/raft/node/call.ts";
import type { StateReadOptions } from "../../src/replicate/member/options.ts";
import type { ClientOperation } from "../simulator/engine/trace.ts";

/** These calls take and return the same values as those of `replicate`. The simulator chooses their time limits. */
export interface DefinitionCalls<State, Commands> {
  readonly propose: <Name extends keyof Commands & string, Input = never>(
    name: Name,
    ...input: CallArguments<Commands[Name], never, Input>
  ) => Promise<CommandResult<Commands[Name]>>;
  readonly read: <Answer = State>(
    select?: (state: DeepReadonly<State>, info: Pick<CommandInfo, "version">) => Answer,
    options?: Pick<NodeReadOptions, "consistency"> & Pick<StateReadOptions, "unsafeBareState">,
  ) => Promise<Answer>;
  readonly version: () => Promise<number>;
}

/** Returns whether a definition and its `previous` both have this command. @internal */
export function isKept({ commands, previous }: AnyDefinition, name: string): boolean {
  return Object.hasOwn(commands, name) && Object.hasOwn(previous?.commands ?? {}, name);
}

export type Request =
  | { readonly type: "propose"; readonly command: Uint8Array | NamedCall }
  | {
      readonly type: "read";
      readonly query: unknown;
      readonly consistency: "linearizable" | "local";
    };

/** @internal */
export interface CustomOperation extends ClientOperation {
  readonly request: Request;
  /** The result or the answer at the time of the response, if `outcome` is `"ok"`. */
  value: unknown;
}

/** A call of a definition's command, before a member has parsed its input. */
export class NamedCall {
  readonly name: string;
  readonly input: unknown;

  constructor(name: string, input: unknown) {
    this.name = name;
    try {
      // The caller may change its input.
      this.input = copyOf("input", input);
    } catch {
      // A schema can also accept a value that cannot be stored.
      this.input = input;
    }
  }
}

/** The function of the user behind each read that gets the real state. */
const bareReads = new WeakMap<object, Function>();

/** Returns the query of a read with `unsafeBareState`. @internal */
export function bareRead(select: unknown): unknown {
  const query = withBareState(select);
  if (typeof select === "function") bareReads.set(query as object, select);
  return query;
}

/** @internal */
export function isBareRead(query: unknown): boolean {
  return typeof query === "function" && bareReads.has(query);
}

/** Options of `inspect` that leave nothing out. */
export const IN_FULL = {
  depth: null,
  maxArrayLength: null,
  maxStringLength: null,
  breakLength: Infinity,
  compact: true,
};

const MAX_BYTES_SHOWN = 24;
const MAX_STATE_SHOWN = 2000;
const MAX_TEXT_SHOWN = 120;

/** Describes a request. */
export function requestText(request: Request): string {
  if (request.type === "propose") return `propose ${commandText(request.command)}`;
  const kind = request.consistency === "local" ? "local read" : "read";
  if (typeof request.query === "function")
    return `${kind} ${oneLine(String(bareReads.get(request.query) ?? request.query))}`;
  return request.query === undefined ? kind : `${kind} ${valueText(request.query)}`;
}

/** Describes a call, such as `sell {"euros":2}`. */
export function callText({ name, input }: NamedCall): string {
  const shown = typeof name === "string" ? name : valueText(name);
  try {
    return oneLine(input === undefined ? shown : `${shown} ${toText("input", input)}`);
  } catch {
    return oneLine(`${shown} ${valueText(input)}`);
  }
}

/** Describes a command. `mark` is the first character of one for a definition. @internal */
export function commandText(command: Uint8Array | NamedCall, mark: string = MARK.raw): string {
  if (command instanceof NamedCall) return callText(command);
  const text = Buffer.from(command).toString();
  // The bytes of another state machine can begin like those of `jsonCommand`.
  const call = text.startsWith(mark) ? commandFrom(text.slice(1), "logged") : undefined;
  return isCommandName(call?.name) ? callText(call) : bytesText(command);
}

function oneLine(text: string): string {
  const line = text.replaceAll(/\s*\n\s*/g, " ");
  return line.length > MAX_TEXT_SHOWN ? `${line.slice(0, MAX_TEXT_SHOWN)}...` : line;
}

export function valueText(value: unknown): string {
  return inspect(value, {
    depth: 3,
    breakLength: Infinity,
    maxArrayLength: 20,
    maxStringLength: 200,
  });
}

/**
 * Copies a value, because a state machine may return a part of its state, which changes with the next command. Returns the
 * value itself if it cannot be copied.
 */
export function kept(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  try {
    return structuredClone(value);
  } catch {
    return value;
  }
}

/**
 * Formats bytes as a string if they are printable, otherwise in hexadecimal. Shows at most `maxLength` hexadecimal
 * digits, or twice as many characters of text.
 */
export function bytesText(bytes: Uint8Array, maxLength: number = MAX_BYTES_SHOWN): string {
  const text = Buffer.from(bytes).toString("latin1");
  const isText = text !== "" && /^[\x20-\x7e]*$/.test(text);
  const shown = isText ? text : Buffer.from(bytes).toString("hex");
  const max = isText ? maxLength * 2 : maxLength;
  const short = shown.length > max ? `${shown.slice(0, max)}...` : shown;
  return isText ? JSON.stringify(short) : `0x${short}`;
}

/** Describes a state in one line, at any depth. */
export function stateLine(state: unknown): string {
  const text = inspect(state, IN_FULL);
  return text.length > MAX_STATE_SHOWN ? `${text.slice(0, MAX_STATE_SHOWN)} ...` : text;
}
