/** A definition: the state and the commands that a user writes, with their types, their checks and their versions. */

import { isAsyncFunction } from "node:util/types";
import { messageOf, RaftError, rejection } from "../../raft/errors.ts";
import { format } from "../../raft/util/format.ts";
import {
  group,
  identifier,
  integer,
  must,
  type Rule,
  type Rules,
} from "../../raft/util/check-options.ts";
import { isObject } from "../../raft/util/objects.ts";
import { parserFor, schemaRule } from "../../raft/util/schemas.ts";
import type { InputOf, OutputOf, Parse, StandardSchema } from "../../raft/util/schemas.ts";
import { isCommandName, NAME_RULE } from "./commands.ts";
import { fromText, kindOf, toText, type DeepReadonly } from "../../raft/codec/values.ts";

/** The third argument of a command. */
export interface CommandInfo {
  /**
   * The number of the command: unique in this cluster and ascending, with gaps. It can serve as a fencing token or an idempotency key.
   * Commands can share a log entry, so it can exceed the log index in a status.
   */
  readonly index: number;
  readonly term: number;
  /** Time of the cluster in milliseconds. It is no date: it never goes back, and stands still without a leader. */
  readonly time: number;
  /** The active version. */
  readonly version: number;
}

/** A state and the commands that change it, for `replicate`, `jsonState` and `simulate`. `Previous` is the type of `previous`. */
export interface Definition<
  State extends object,
  Commands,
  Previous = never,
  Query = void,
  Answer = never,
> {
  /** Says what the data means, in 1 to 64 characters. Members, folders and backups with another name are refused, so never change it. */
  readonly name: string;
  /**
   * The state before the first command, of at most 8 MB as JSON. The cluster stores it once, so another value has no effect later. A new
   * field needs a new `version`. As in JSON, an object that it has twice becomes two objects.
   *
   * The state, inputs and results may contain JSON values, `undefined`, `Infinity`, `NaN`, `bigint`, `Map`, `Set`, `Date` and bytes. A
   * command that stores another value fails with its path, and has no effect.
   */
  readonly initial: State;
  /**
   * The commands, by names of 1 to 128 characters. Each is a function `(state, input, info)` that changes the state and returns the result,
   * or an object `{ input, run }` with a Standard Schema and such a function. The member that receives a call parses its input, and the
   * function gets the output. An input that does not fit rejects with `RAFT_INVALID_COMMAND`.
   *
   * The leader runs the function against a draft of the state, and the log gets its result and its changes. So it may use the clock and
   * random numbers. It must do no I/O, because it can run again after a failover. Use `copy` instead of `structuredClone` for a part of the
   * state, and keep no such part after the function has returned.
   *
   * Throw a `Refusal` to refuse the command. Any other exception is a bug, and rejects the call with `RAFT_APPLY_FAILED`. In both cases,
   * nothing has changed.
   *
   * A name is a contract: its input and its result keep their types and their meaning in all versions. Its schema may get stricter.
   */
  readonly commands: Commands;
  /**
   * Answers `read` and `watch` of a `RaftClient`, or returns a `Wait`. Without it, the answer is the whole state. A client can send any query,
   * so check it.
   */
  readonly query?: ((state: DeepReadonly<NoInfer<State>>, query: Query) => Answer) | undefined;
  /**
   * Returns a command that is due as `[name, input]`, or `undefined`. The leader calls it every one to two heartbeat intervals, and less often
   * if it is slow. The command can come twice or after other commands, so it must decide again. An exception is logged.
   */
  readonly whileLeading?:
    | ((
        state: DeepReadonly<NoInfer<State>>,
        info: Pick<CommandInfo, "time" | "version">,
      ) =>
        | NoInfer<unknown extends Commands ? readonly [string, unknown?] : Call<Commands>>
        | undefined)
    | undefined;
  /**
   * Raise it by one if you add a field, add or remove a command, or change what the state means. It becomes active when all members have it.
   * A new cluster begins with it, or with `maxVersion`. Default 1. The model is the versioning of state machines in RabbitMQ's ra.
   */
  readonly version?: number | undefined;
  /**
   * The definition of the version before. Its functions run until the switch, so the new ones never meet an old state. You can remove it
   * afterwards. A member that lacks the active version stops with `RAFT_FORMAT_VERSION`.
   */
  readonly previous?: Previous | undefined;
  /**
   * Converts the state of `previous` at the switch, under the rules of a command. It returns the whole new state, or changes the old one and
   * returns nothing. In that case, and by default, missing fields come from `initial`. If it throws, the state and the version stay as they were.
   * They also stay if a field would come from `initial` while the state still has one that `initial` has dropped.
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

/** A `Definition` as a user writes it. The extra types give each command its state and input types, and compare it with `previous`. */
export type CheckedDefinition<
  State extends object,
  Commands,
  Previous,
  Schemas,
  Query = never,
  Answer = unknown,
> = Definition<State, Commands, Previous, Query, Answer> & {
  readonly commands: {
    readonly [Name in keyof Schemas]:
      { readonly input: Schemas[Name]; readonly run: Run<State, Parsed<Schemas[Name]>> } | Function;
  } & Record<string, Run<State, never> | { readonly input: StandardSchema; readonly run: unknown }>;
} & NoInfer<KeepsContracts<Changed<Commands, CommandsOf<Previous>>>>;

type Run<State, Input> = (state: NoInfer<State>, input: Input, info: CommandInfo) => unknown;
type Parsed<Schema> = Schema extends StandardSchema ? OutputOf<Schema> : never;

/** The input that a caller passes to a command. With `Command["input"]` instead of `infer`, TypeScript 5 overflows on a schema of ArkType. */
type CommandInput<Command> = Command extends { readonly input: infer Schema extends StandardSchema }
  ? InputOf<Schema>
  : RunInput<Command>;

/** The result of a command. */
export type CommandResult<Command> =
  RunOf<Command> extends (...all: never) => infer Result ? Result : never;

type RunOf<Command> = Command extends { readonly run: infer Given } ? Given : Command;
/** An input without an annotation, as in `(state, _, info)`, has the type `never`. Such a command takes no input. */
type RunInput<Command> = Command extends { readonly input: infer Schema }
  ? Parsed<Schema>
  : Command extends (state: never, ...rest: infer Rest) => unknown
    ? Rest extends [] | [never, ...unknown[]]
      ? undefined
      : Rest[0]
    : never;

/**
 * The arguments of a call after the name of its command. An input that may be `undefined` can be left out. `Given` is the type of the
 * argument: a command with a schema also takes `unknown`, such as the body of a request.
 */
export type CallArguments<Command, Options, Given = never> =
  TypedArguments<CommandInput<Command>, Options> | UnknownArguments<Command, Options, Given>;

type TypedArguments<Input, Options> = undefined extends Input
  ? [input?: Input, options?: Options]
  : [input: Input, options?: Options];
type UnknownArguments<Command, Options, Given> = [Command, unknown] extends [
  { readonly input: unknown },
  Given,
]
  ? [input: Given, options?: Options]
  : never;

/** The name of one of these commands, with its input. */
export type Call<Commands> = {
  [Name in keyof Commands]: undefined extends CommandInput<Commands[Name]>
    ? readonly [Name, DeepReadonly<CommandInput<Commands[Name]>>?]
    : readonly [Name, DeepReadonly<CommandInput<Commands[Name]>>];
}[keyof Commands];

/** The states of a definition and of those before it. */
export type StatesOf<Given> = Given extends {
  readonly initial: infer State;
  readonly previous?: infer Previous;
}
  ? State | StatesOf<Previous>
  : never;

/** The commands of a definition and of those before it. */
export type CommandsOf<Given> = [Given] extends [never]
  ? {}
  : Given extends { readonly commands: infer Commands; readonly previous?: infer Previous }
    ? AllCommands<Commands, NonNullable<Previous>>
    : {};

/** These commands, and those that only earlier versions have. */
export type AllCommands<Commands, Previous> = [Previous] extends [never]
  ? Commands
  : Commands & Omit<CommandsOf<Previous>, keyof Commands>;

/** The names whose input or result has another type than before. */
type Changed<Commands, Before> = {
  [Name in keyof Commands & keyof Before & string]:
    | Same<CommandInput<Commands[Name]>, CommandInput<Before[Name]>>
    | Takes<RunInput<RunOf<Commands[Name]>>, RunInput<Before[Name]>>
    | Same<CommandResult<Commands[Name]>, CommandResult<Before[Name]>> extends true
    ? never
    : Name;
}[keyof Commands & keyof Before & string];

/** A call can be parsed before the switch and run after it. So the new function gets the output of the old schema, unless it takes no input. */
type Takes<Input, Output> = [Input] extends [undefined]
  ? true
  : [Output] extends [Input]
    ? true
    : false;

/** Compares by identity. Assignability would miss an optional field, and a mapped type overflows on a recursive schema. */
type Same<A, B> =
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- Only deferred conditions are compared by identity.
  (<X>() => X extends Voidless<A> ? 1 : 2) extends <X>() => X extends Voidless<B> ? 1 : 2
    ? true
    : false;
type Voidless<Value> = Value extends void ? undefined : Value;

/** Asks for the message as the `name`, so that the compiler prints one short line. The missing field catches a `name` of the type `any`. */
type KeepsContracts<Names extends string> = [Names] extends [never]
  ? unknown
  : { readonly name: BrokenContract<Names> } & Record<BrokenContract<Names>, never>;
type BrokenContract<Name extends string> =
  `${Name} has another input or result than in previous: give it a new name`;

/**
 * Returns its argument, with the types that `replicate` would infer. Use it for a definition in a file of its own, which `replicate`,
 * `simulate`, `scenario` and remote clients then share. The type has only the fields that you give, so the next version can spread it.
 *
 * ```ts
 * export const till = defineState({
 *   name: "till",
 *   initial: { cents: 0 },
 *   commands: { sell: { input: z.int(), run: (state, cents) => (state.cents += cents) } },
 * });
 * ```
 */
export function defineState<
  State extends object,
  Commands,
  Schemas,
  Previous = never,
  Query = void,
  Answer = never,
  Given extends Field = Field,
>(
  definition: CheckedDefinition<State, Commands, Previous, Schemas, Query, Answer> & {
    readonly [Name in Given]?: unknown;
  },
): Pick<
  Definition<State, Commands, Previous, Query, Answer>,
  Given | "name" | "initial" | "commands"
> {
  return definition;
}

type Field = keyof Definition<object, unknown>;

/** @internal */
export type AnyRun = (state: object, input: unknown, info: CommandInfo) => unknown;

/** @internal */
export type AnyCommands = Readonly<
  Record<string, AnyRun | { readonly input: StandardSchema; readonly run: AnyRun }>
>;

/** A definition without its types. @internal */
export interface AnyDefinition extends Omit<
  Definition<object, AnyCommands>,
  "previous" | "whileLeading" | "query"
> {
  readonly previous?: AnyDefinition | undefined;
  readonly whileLeading?: ((state: object, info: object) => unknown) | undefined;
  readonly query?: ((state: object, query: unknown) => unknown) | undefined;
}

const synchronous = must(
  "a function without async",
  (value) => typeof value === "function" && !isAsyncFunction(value),
);

const withSchema = group({ input: schemaRule, run: synchronous }, ["input", "run"]);

const commandsRule: Rule = (name, commands) => {
  if (!isObject(commands) || !["Object", "bare"].includes(kindOf(commands)))
    return [
      `${name} must be a plain object with a function for each name, not ${format(commands)}`,
    ];
  return Object.entries(commands).flatMap(([key, command]) =>
    isCommandName(key)
      ? (isObject(command) ? withSchema : synchronous)(`${name}.${key}`, command)
      : `each name in ${name} must have ${NAME_RULE}, not ${format(key)}`,
  );
};

/** @internal */
export const REQUIRED = ["name", "initial", "commands"] as const;

/** @internal */
export const definitionRules: Rules<keyof AnyDefinition> = {
  name: identifier,
  initial: must("an object, such as { total: 0 }", isObject),
  commands: commandsRule,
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
  // A spread such as `{ ...v2, version: 3, previous: v2 }` copies the old `upgrade` by accident.
  if (upgrade !== undefined && upgrade === previous.upgrade)
    throw rejection(
      "RAFT_INVALID_OPTION",
      "the upgrade of previous would run a second time: pass another one, or undefined",
    );
  return versionsOf(previous).set(version, definition);
}

/** Maximum size in bytes of `initial`, and of a command of `whileLeading`. @internal */
export const MAX_VALUE_BYTES = 8_000_000;

/** One version of a definition, ready to run. @internal */
export interface Version extends Omit<AnyDefinition, "commands"> {
  readonly version: number;
  readonly commands: ReadonlyMap<string, { readonly run: AnyRun; readonly parse?: Parse }>;
}

/** The part of a version that the log records. All members must agree on it. @internal */
export interface Outline {
  /** The active version, or 0 before the first one. */
  readonly version: number;
  /** The top-level fields of `initial`, and the names of the commands. */
  readonly fields: readonly string[];
  readonly names: readonly string[];
}

/** Takes a definition that satisfies `definitionRules`. Throws `RAFT_INVALID_OPTION`. @internal */
export function versionOf(definition: AnyDefinition): Version {
  const commands = Object.entries(definition.commands).map(([name, given]) => {
    const isPlain = typeof given === "function";
    return [
      name,
      isPlain
        ? { run: given.bind(definition.commands) }
        : { run: given.run.bind(given), parse: parserFor(given.input) },
    ] as const;
  });
  const { version = 1 } = definition;
  return { ...definition, version, initial: initialOf(definition), commands: new Map(commands) };
}

/** @internal */
export function outlineOf({ version, initial, commands }: Version): Outline {
  return { version, fields: fieldsOf(initial), names: [...commands.keys()] };
}

/** Throws `RAFT_FORMAT_VERSION` if the code has a field or a command that the log lacks, or lacks one of its commands. @internal */
export function assertFits(code: Version, { version, fields, names }: Outline): void {
  const field = fieldsOf(code.initial).find((name) => !fields.includes(name));
  const added = [...code.commands.keys()].find((name) => !names.includes(name));
  const removed = names.find((name) => !code.commands.has(name));
  if ((field ?? added ?? removed) === undefined) return;
  const change =
    field === undefined
      ? `${added === undefined ? "removes" : "adds"} the command ${JSON.stringify(added ?? removed)}`
      : `adds the field ${JSON.stringify(field)}`;
  const text = `version ${version} of "${code.name}" is active, and this code ${change} under the same number. Set version: ${version + 1}, and pass the old definition as previous. While you develop, you can start with another folder instead, through data or QUORATE_DATA`;
  throw new RaftError("RAFT_FORMAT_VERSION", text);
}

/**
 * Returns the state after `upgrade`. `fields` are those of the version before. Throws for a value that was returned by mistake, as by
 * `(state) => (state.tags = {})`, and if `upgrade` or its `return` seems to be forgotten, which would hide the old data.
 *
 * @internal
 */
export function upgraded(
  old: object,
  fields: readonly string[],
  returned: unknown,
  initial: object,
): object {
  const state = returned === undefined ? old : returned;
  const rule = "upgrade must return the whole new state";
  if (!isObject(state) || kindOf(state) !== kindOf(initial))
    throw new TypeError(`${rule}, of the same type as initial`);
  const missing = fieldsOf(initial).find((name) => !Object.hasOwn(state, name));
  if (missing === undefined) return state;
  if (state !== old) throw new TypeError(`${rule}, but the field ${missing} is missing`);
  const left = fields.find((name) => Object.hasOwn(old, name) && !Object.hasOwn(initial, name));
  if (left === undefined) return state;
  throw new TypeError(
    `the new version adds ${missing} and drops ${left}, so ${rule}, or delete ${left}`,
  );
}

/** A state such as an array or a `Map` has no fields. @internal */
export function fieldsOf(state: object): string[] {
  return kindOf(state) === "Object" ? Object.keys(state) : [];
}

function initialOf({ initial }: AnyDefinition): object {
  try {
    const text = toText("initial", initial);
    if (Buffer.byteLength(text) <= MAX_VALUE_BYTES) return fromText(text, "trusted") as object;
    throw new RangeError(`initial must have at most ${MAX_VALUE_BYTES} bytes as JSON`);
  } catch (cause) {
    throw rejection("RAFT_INVALID_OPTION", messageOf(cause), { cause });
  }
}
