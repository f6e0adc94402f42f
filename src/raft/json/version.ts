/** One version of a definition, ready to run, and its comparison with what the log says about that version. */

import { messageOf, RaftError, rejection } from "../errors.ts";
import { isObject } from "../util/check-options.ts";
import { parserFor, type Parse } from "../util/schemas.ts";
import type { AnyDefinition, AnyRun } from "./definition.ts";
import { fromText, kindOf, toText } from "./values.ts";

/** Maximum size in bytes of the values in a decision. It must fit into one log entry. */
export const MAX_VALUE_BYTES = 8_000_000;

export interface Version extends Omit<AnyDefinition, "commands"> {
  readonly version: number;
  readonly commands: ReadonlyMap<string, { readonly run: AnyRun; readonly parse?: Parse }>;
}

/** The part of a version that the log records. All members must agree on it. */
export interface Outline {
  /** The version in force, or 0 before the first one. */
  readonly version: number;
  /** The top-level fields of `initial`, and the names of the commands. */
  readonly fields: readonly string[];
  readonly names: readonly string[];
}

/** Takes a definition that satisfies `definitionRules`. Throws `RAFT_INVALID_OPTION`. */
export function versionOf(definition: AnyDefinition): Version {
  const commands = Object.entries(definition.commands).map(([name, given]) => {
    const isPlain = typeof given === "function";
    return [
      name,
      isPlain ? { run: given } : { run: given.run, parse: parserFor(given.input) },
    ] as const;
  });
  const { version = 1 } = definition;
  return { ...definition, version, initial: initialOf(definition), commands: new Map(commands) };
}

/** Throws `RAFT_FORMAT_VERSION` if the code has a field or a command that the log lacks, or lacks one of its commands. */
export function assertFits(code: Version, { version, fields, names }: Outline): void {
  const field = fieldsOf(code.initial).find((name) => !fields.includes(name));
  const added = [...code.commands.keys()].find((name) => !names.includes(name));
  const removed = names.find((name) => !code.commands.has(name));
  if ((field ?? added ?? removed) === undefined) return;
  const change =
    field === undefined
      ? `${added === undefined ? "removes" : "adds"} the command ${JSON.stringify(added ?? removed)}`
      : `adds the field ${JSON.stringify(field)}`;
  const text = `version ${version} of "${code.name}" is in force, and this code ${change} under the same number. Set version: ${version + 1}, and pass the old definition as previous. While you develop, you can start with another folder instead, through data or QUORATE_DATA`;
  throw new RaftError("RAFT_FORMAT_VERSION", text);
}

/** Returns the state after `upgrade`. Throws for a value that was returned by mistake, as by `(state) => (state.tags = {})`. */
export function upgraded(old: object, returned: unknown, initial: object): object {
  const state = returned === undefined ? old : returned;
  const rule = "upgrade must return the whole new state";
  if (!isObject(state) || kindOf(state) !== kindOf(initial))
    throw new TypeError(`${rule}, of the same type as initial`);
  const missing = fieldsOf(initial).find((name) => !Object.hasOwn(state, name));
  if (state === old || missing === undefined) return state;
  throw new TypeError(`${rule}, but the field ${missing} is missing`);
}

/** A state such as an array or a `Map` has no fields. */
export function fieldsOf(state: object): string[] {
  return kindOf(state) === "Object" ? Object.keys(state) : [];
}

function initialOf({ initial }: AnyDefinition): object {
  try {
    const text = toText("initial", initial);
    if (Buffer.byteLength(text) <= MAX_VALUE_BYTES) return fromText(text, true) as object;
    throw new RangeError(`initial must have at most ${MAX_VALUE_BYTES} bytes as JSON`);
  } catch (cause) {
    throw rejection("RAFT_INVALID_OPTION", messageOf(cause), { cause });
  }
}
