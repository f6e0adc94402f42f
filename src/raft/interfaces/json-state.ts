/** A state machine for state that is plain JSON. You write only what a command changes and what a query returns. */

import { messageOf, rejection } from "../errors.ts";
import type { AppliedCommand, StateMachine } from "./state-machine.ts";
import type { StateRecord } from "./verification.ts";
import type { Wait } from "./waiting.ts";

declare const COMMAND: unique symbol;

/** The bytes of a command for `jsonState`. The `COMMAND` property carries the command's type, and does not exist at runtime. */
export type JsonCommand<Command> = Uint8Array & { readonly [COMMAND]: Command };

/** Options for `jsonState`. */
export interface JsonStateOptions<State extends object, Command, Result, Query, Answer> {
  /** The name of the state machine, see `StateMachine.name`. */
  readonly name?: string | undefined;
  /**
   * The state before the first command, an object or an array. It must be plain JSON: objects, arrays, strings, finite numbers,
   * booleans and `null`. Other values, such as a `Map`, a `Date` or `undefined`, would be different after a restart.
   */
  readonly initial: State;
  /**
   * Checks a command before it enters the log. If it returns false or throws, the command is rejected with `RAFT_INVALID_COMMAND`, and
   * `apply` never gets it. Use it if commands come from requests, whose bodies the compiler cannot check. By default, all JSON except `null`
   * is accepted.
   */
  readonly check?: ((command: unknown) => boolean) | undefined;
  /**
   * Changes the state and returns the result of the command. The same rules as for `StateMachine.apply` hold: no clock, no
   * randomness, no exceptions. `entry` has the log index and the cluster time. The parts of the state in the result are copied, except in
   * private fields.
   */
  readonly apply: (state: State, command: Command, entry: AppliedCommand) => Result;
  /** Answers a query without changing the state. The caller gets a copy of the answer, which is the whole state by default. */
  readonly query?: ((state: State, query: Query) => Answer | Wait) | undefined;
}

/** Maximum number of characters of a command in an error message. */
const MAX_QUOTED = 200;

/**
 * Replicates a value that is plain JSON. Commands are created with `jsonCommand`. Good for states of up to a few megabytes, since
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
): StateMachine<Result | undefined, Query, Answer, JsonCommand<Command>> {
  const { check = (command) => command !== null } = options;
  let state = structuredClone(options.initial);
  return {
    name: options.name,
    checkCommand(payload) {
      const command = commandFrom(payload);
      if (command === undefined) throw new TypeError("the command is not JSON: use jsonCommand");
      if (check(command.value)) return;
      const text = JSON.stringify(command.value).slice(0, MAX_QUOTED);
      throw new TypeError(`the state machine does not accept the command ${text}`);
    },
    apply: (entries) =>
      entries.map((entry) => {
        const command = commandFrom(entry.payload);
        return command === undefined
          ? undefined
          : detached(options.apply(state, command.value as Command, entry));
      }),
    query: (query) =>
      detached(
        options.query === undefined ? (state as unknown as Answer) : options.query(state, query),
      ),
    records: () => recordsOf(JSON.parse(JSON.stringify(state)) as object),
    async *snapshot() {
      yield Buffer.from(JSON.stringify(state));
    },
    async restore(chunks) {
      const parts: Uint8Array[] = [];
      for await (const chunk of chunks) parts.push(chunk);
      state = JSON.parse(Buffer.concat(parts).toString()) as State;
    },
  };
}

/** Encodes a command for `jsonState`. Throws `RAFT_INVALID_COMMAND` if it cannot be converted to JSON. */
export function jsonCommand<Command>(command: Command): JsonCommand<Command> {
  let text: string | undefined;
  try {
    text = JSON.stringify(command);
  } catch (cause) {
    throw rejection("RAFT_INVALID_COMMAND", `a command must be JSON: ${messageOf(cause)}`, {
      cause,
    });
  }
  if (text !== undefined) return Buffer.from(text) as Uint8Array as JsonCommand<Command>;
  throw rejection("RAFT_INVALID_COMMAND", `a command must be JSON, not ${typeof command}`);
}

/**
 * Copies a result or an answer, because it can contain parts of the state, which later commands change. An instance of a class is no such
 * part, and cannot be copied in general. So it stays, and its public fields are replaced by copies.
 */
function detached<Value>(value: Value, copies?: Map<object, object>): Value {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
  if (copies?.has(value) === true) return copies.get(value) as Value;
  try {
    // By name, because a test runner can give this module other classes than those of `structuredClone`.
    const kind = (Object.getPrototypeOf(value) as object | null)?.constructor?.name ?? "Object";
    if (kind === "Map" || kind === "Set" || kind === "Date") return structuredClone(value);
    const copy = Array.isArray(value) ? value.slice() : kind === "Object" ? { ...value } : value;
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

/** A replacer for `JSON.stringify` that sorts fields by name. A restart drops `undefined` fields, and so can change the order of fields. */
function sorted(_: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(
    Object.entries(value).toSorted(([left], [right]) => (left < right ? -1 : 1)),
  );
}

/** Parses a command. Returns `undefined` if the bytes are not JSON, because an exception would stop every member, even after a restart. */
function commandFrom(payload: Uint8Array): { readonly value: unknown } | undefined {
  try {
    return { value: JSON.parse(Buffer.from(payload).toString()) as unknown };
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}
