/** A state machine for a state of plain values. You write only what a command changes and what a query returns. */

import { messageOf, rejection } from "../errors.ts";
import type { RaftErrorCode } from "../errors.ts";
import type { Logger } from "../interfaces/logger.ts";
import type { AppliedCommand, StateMachine } from "../interfaces/state-machine.ts";
import type { StateRecord } from "../interfaces/verification.ts";
import type { Wait } from "../interfaces/waiting.ts";
import { copyOf, fromJson, kindOf, toJson } from "./values.ts";

declare const COMMAND: unique symbol;

/** The bytes of a command for `jsonState`. The `COMMAND` property carries the command's type, and does not exist at runtime. */
export type JsonCommand<Command> = Uint8Array & { readonly [COMMAND]: Command };

/** Options for `jsonState`. */
export interface JsonStateOptions<State extends object, Command, Result, Query, Answer> {
  /** The name of the state machine, see `StateMachine.name`. */
  readonly name?: string | undefined;
  /**
   * The state before the first command. The state and the commands may contain JSON values, `undefined`, `Infinity`, `NaN`, `bigint`, `Map`,
   * `Set` and `Date`. Other values, such as a function or an instance of a class, are refused here and in commands. If `apply` puts one into
   * the state, the log names it, and a snapshot keeps only its fields.
   */
  readonly initial: State;
  /**
   * Checks a command before it enters the log. If it returns false or throws, the command is rejected with `RAFT_INVALID_COMMAND`, and
   * `apply` never gets it. Use it if commands come from requests, whose bodies the compiler cannot check. By default, all except `null` and
   * `undefined` is accepted.
   */
  readonly check?: ((command: unknown) => boolean) | undefined;
  /**
   * Changes the state and returns the result of the command. The same rules as for `StateMachine.apply` hold: no clock, no
   * randomness, no exceptions. `entry` has the log index and the cluster time. The parts of the state in the result are copied, except in
   * private fields.
   */
  readonly apply: (state: State, command: Command, entry: AppliedCommand) => Result;
  /** Answers a query without changing the state. The caller gets a copy of the answer, which is the whole state by default. It can return a `Wait`. */
  readonly query?: ((state: State, query: Query) => Answer) | undefined;
  /** Gets the path of a value in the state that cannot be stored. Default: standard error. */
  readonly logger?: Logger | undefined;
}

/** Maximum number of characters of a command in an error message. */
const MAX_QUOTED = 200;

/**
 * Returns a state machine for `RaftNode`; `replicate` is the easier way. Commands are created with `jsonCommand`. Good for states of up to a few megabytes, since
 * a snapshot converts the whole state to text at once.
 *
 * ```ts
 * const stateMachine = jsonState({
 *   name: "counter",
 *   initial: { total: 0 },
 *   apply: (state, { add }: { add: number }) => (state.total += add),
 * });
 * const node = await RaftNode.start({ id, members, stateMachine, storage, transport });
 * await node.propose(jsonCommand({ add: 5 }));
 * ```
 *
 * `propose` accepts only commands of the type that `apply` takes. The same is true for a `RaftClient` from `connect<typeof stateMachine>`.
 * Bytes that are not JSON are rejected. If the log contains such bytes anyway, their result is `undefined`, and `apply` is not called.
 */
export function jsonState<State extends object, Command, Result, Query = void, Answer = State>(
  options: JsonStateOptions<State, Command, Result, Query, Answer>,
): { query(query: Query): Answer } & StateMachine<
  Result | undefined,
  Query,
  Exclude<Answer, Wait>,
  JsonCommand<Command>
> {
  const { query = (state) => state } = options;
  const { held, machine } = jsonParts(options, (entry): Result | undefined => {
    const command = commandFrom(entry.payload);
    return command && detached(options.apply(held.state, command.value as Command, entry));
  });
  return { ...machine, query: (asked: Query) => detached(query(held.state, asked)) as never };
}

/** Returns the state, and the methods that `jsonState` and `replicate` share. Throws `RAFT_INVALID_OPTION`. @internal */
export function jsonParts<State extends object, Result>(
  options: Pick<
    JsonStateOptions<State, never, never, never, never>,
    "name" | "initial" | "check" | "logger"
  >,
  applyOne: (entry: AppliedCommand) => Result,
) {
  const {
    name,
    check = (command) => command !== null && command !== undefined,
    logger = console,
  } = options;
  const state = orRefuse("RAFT_INVALID_OPTION", () => copyOf("initial", options.initial));
  /** Only `replicate` sets the names of the fields of `initial` that are in the log, and the index of the last command. */
  const held = { state, logged: [] as string[], index: 0 };
  let [applied, checkAt] = [0, 0];
  const save = (): string => {
    let problem: string | undefined;
    const json = toJson("state", held.state, (text) => (problem ??= text));
    if (problem !== undefined)
      logger.error(`${problem}. A restart can change this value, so correct apply`);
    return JSON.stringify({ ...held, state: json });
  };
  const machine = {
    name,
    checkCommand(payload: Uint8Array): void {
      const command = commandFrom(payload);
      if (command === undefined) throw new TypeError("the command is not JSON: use jsonCommand");
      if (check(command.value)) return;
      const text = Buffer.from(payload.subarray(0, MAX_QUOTED)).toString();
      throw new TypeError(`the state machine does not accept the command ${text}`);
    },
    apply(entries: readonly AppliedCommand[]): Result[] {
      const results = entries.map(applyOne);
      // Reports an unfit value long before the first snapshot. The intervals grow, also with the size of the state.
      if ((applied += entries.length) >= checkAt) checkAt = 2 * applied + (save().length >> 8);
      return results;
    },
    /** Returns a text that is equal for equal states. Throws if the state has an unfit value. */
    stateText: () => JSON.stringify(toJson("state", held.state)),
    records: () => recordsOf(toJson("state", held.state) as object),
    async *snapshot() {
      yield Buffer.from(save());
    },
    async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
      const parts: Uint8Array[] = [];
      for await (const chunk of chunks) parts.push(chunk);
      const saved = JSON.parse(Buffer.concat(parts).toString()) as typeof held;
      if (!Array.isArray(saved.logged)) throw new TypeError("the snapshot has another format");
      Object.assign(held, saved, { state: fromJson(saved.state, []) });
    },
  };
  return { held, machine };
}

/** Encodes a command for `jsonState`. Throws `RAFT_INVALID_COMMAND` with the path of a value that cannot be stored. */
export function jsonCommand<Command>(command: Command): JsonCommand<Command> {
  const json = orRefuse("RAFT_INVALID_COMMAND", () => toJson("command", command));
  return Buffer.from(JSON.stringify(json)) as Uint8Array as JsonCommand<Command>;
}

function orRefuse<Value>(code: RaftErrorCode, convert: () => Value): Value {
  try {
    return convert();
  } catch (cause) {
    throw rejection(code, messageOf(cause), { cause });
  }
}

/**
 * Copies a result or an answer, because it can contain parts of the state, which later commands change. An instance of a class is no such
 * part, and cannot be copied in general. So it stays, and its public fields are replaced by copies.
 */
function detached<Value>(value: Value, copies?: Map<object, object>): Value {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
  if (copies?.has(value) === true) return copies.get(value) as Value;
  try {
    const kind = kindOf(value);
    if (kind === "Map" || kind === "Set" || kind === "Date") return structuredClone(value);
    const copy = Array.isArray(value)
      ? value.slice()
      : kind === "Object" || kind === "bare"
        ? { ...value }
        : value;
    const seen = (copies ?? new Map<object, object>()).set(value, copy);
    for (const key of Reflect.ownKeys(copy))
      Reflect.set(copy, key, detached(Reflect.get(copy, key), seen));
    return copy as Value;
  } catch {
    // It is nested too deeply, for example. An exception would stop every member.
    return value;
  }
}

/** Yields one record per field of the state. If a field holds an object, yields one record per property instead, such as `seats.A1`. */
function* recordsOf(state: object): Generator<StateRecord> {
  for (const [name, value] of Object.entries(state) as [string, unknown][]) {
    const isMap = typeof value === "object" && value !== null && !Array.isArray(value);
    const fields = isMap ? Object.entries(value) : [];
    if (fields.length === 0) yield [`state/${name}`, JSON.stringify(value, sorted)];
    for (const [key, item] of fields) yield [`state/${name}.${key}`, JSON.stringify(item, sorted)];
  }
}

/** A replacer for `JSON.stringify` that sorts fields by name. Their order can depend on the version of `initial`. */
function sorted(_: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(
    Object.entries(value).toSorted(([left], [right]) => (left < right ? -1 : 1)),
  );
}

/** Parses a command. Returns `undefined` if the bytes are not JSON, because an exception would stop every member, even after a restart. */
export function commandFrom(payload: Uint8Array): { readonly value: unknown } | undefined {
  try {
    return { value: fromJson(JSON.parse(Buffer.from(payload).toString())) };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}
