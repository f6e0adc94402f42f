/**
 * The state machine for a definition of `replicate`.
 *
 * A member that replays its log begins with `initial`. So an edit of `initial` would change the past, but only on members without a snapshot.
 * Therefore the leader writes each field of `initial` to the log once, and accepts no command before that. Until then, a member uses the value
 * in its own code. The leader logs the current value, because older code may have created the field in `apply`.
 */

import { isAsyncFunction, isPromise } from "node:util/types";
import { isStackOverflow, RaftError, rejection } from "../errors.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";
import {
  anyFunction,
  format,
  identifier,
  isObject,
  must,
  throwIfInvalid,
} from "../util/check-options.ts";
import { commandFrom, jsonParts } from "./json-state.ts";
import type { JsonStateOptions } from "./json-state.ts";
import { readOnly } from "./read-only.ts";
import { copyOf, fromJson, kindOf, toJson } from "./values.ts";

/** A state and the function that changes it, for `replicate` and `simulate`. It suits states of up to a few megabytes. */
export interface Definition<State extends object, Command, Result> extends Pick<
  JsonStateOptions<State, Command, Result, void, State>,
  "initial" | "check" | "logger"
> {
  /** The name of the state machine, see `StateMachine.name`. Default `"replicated"`. */
  readonly name?: string | undefined;
  /**
   * Changes the state, and returns the result of the command. Each member runs it, and again after a restart. So it must use no clock,
   * randomness, I/O or variable outside of the state, and later versions must do the same for the same command. An exception rejects only
   * this call, but the changes before it stay.
   */
  readonly apply: (state: State, command: Command, entry: AppliedCommand) => Result;
}

/** @internal */
export const definitionRules = {
  name: identifier,
  initial: must("an object, such as { total: 0 }", isObject),
  apply: must("a function without async", (f) => typeof f === "function" && !isAsyncFunction(f)),
  check: anyFunction,
};

type Fields = [index: number, entries: [name: string, value: unknown][]];

/** Maximum size of `initial` in bytes. It must fit into one command. */
const MAX_INITIAL_BYTES = 8_000_000;

/** Returns whether a command has fields of `initial`. No JSON begins with `=`, so `checkCommand` refuses it from clients. @internal */
export const isInitial = (payload: Uint8Array): boolean => payload[0] === 0x3d;

/** Returns the options `stateMachine` and `whileLeading` of a node. Throws `RAFT_INVALID_OPTION`. @internal */
export function machineOf(definition: Definition<object, never, unknown>, leads = () => true) {
  const { held, machine } = jsonParts(definition, (entry): unknown => {
    if (isInitial(entry.payload)) return setFields(entry.payload.subarray(1));
    held.index = entry.index;
    return resultOf(definition, held.state, entry);
  });
  // A state such as an array or a `Map` counts as one field.
  const hasFields = kindOf(held.state) === "Object";
  const fields = () => (hasFields ? held.state : held) as Record<string, unknown>;
  const initial = copyOf("initial", hasFields ? fields() : { state: held.state });
  let unlogged = Object.keys(initial);
  let isTooLarge = false;
  const addNewFields = (): void => {
    isTooLarge = false;
    const logged = new Set(held.logged);
    unlogged = Object.keys(initial).filter((key) => !logged.has(key));
    for (const key of unlogged)
      if (!Object.hasOwn(fields(), key)) fields()[key] = copyOf(key, initial[key]);
  };
  const setFields = (text: Uint8Array): void => {
    const logged = new Set(held.logged);
    const [index, entries] = fromJson(JSON.parse(Buffer.from(text).toString()), []) as Fields;
    // A command that has waited for the election may have changed the values. The leader then tries again.
    if (index !== held.index) return;
    for (const [key, value] of entries.filter(([each]) => !logged.has(each))) {
      // All members get the same order of fields.
      delete fields()[key];
      fields()[key] = value;
      held.logged.push(key);
    }
    addNewFields();
  };
  const assertLogged = (): void => {
    if (isTooLarge)
      throw new RangeError(
        `new fields have grown beyond ${MAX_INITIAL_BYTES} bytes: remove ${unlogged.join(", ")} from initial, and let apply create them`,
      );
    // Clients retry after this code.
    if (unlogged.length > 0)
      throw rejection("RAFT_OVERLOADED", `initial.${unlogged[0]} is not in the log yet`);
  };
  const stateMachine = {
    ...machine,
    name: definition.name ?? "replicated",
    checkCommand(payload: Uint8Array): void {
      // A follower must send the client on to the leader, which may have older code.
      if (leads()) assertLogged();
      machine.checkCommand(payload);
    },
    records: () => (assertLogged(), machine.records()),
    restore: (chunks: AsyncIterable<Uint8Array>) => machine.restore(chunks).then(addNewFields),
    // Another process cannot send a function, and gets the whole state.
    query: (select: unknown): unknown =>
      copyOf<unknown>(
        "answer",
        typeof select === "function" ? select(readOnly(held.state)) : held.state,
      ),
  };
  const whileLeading = (): Uint8Array | undefined => {
    if (unlogged.length === 0 || isTooLarge) return undefined;
    const entries = unlogged.map((key) => [key, fields()[key]]);
    const command = Buffer.from(
      `=${JSON.stringify(toJson("state", [held.index, entries], () => undefined))}`,
    );
    isTooLarge = command.length > MAX_INITIAL_BYTES;
    return isTooLarge ? undefined : command;
  };
  if (unlogged.length > 0 && whileLeading() === undefined)
    throwIfInvalid([`initial must have at most ${MAX_INITIAL_BYTES} bytes as JSON`]);
  return { stateMachine, whileLeading };
}

/** Decodes a result of the machine. Throws `RAFT_APPLY_FAILED` if `apply` has thrown, or has returned an unfit value. @internal */
export function resultFrom(json: unknown): unknown {
  if (!isObject(json) || typeof json["$error"] !== "string") return fromJson(json, []);
  throw new RaftError("RAFT_APPLY_FAILED", json["$error"], { outcome: "unknown" });
}

function resultOf(
  definition: Definition<object, never, unknown>,
  state: object,
  entry: AppliedCommand,
): unknown {
  const command = commandFrom(entry.payload);
  try {
    const result = command && definition.apply(state, command.value as never, entry);
    // A promise is refused below. Its rejection would end every process, also after a restart.
    if (isPromise(result)) result.catch(() => undefined);
    return result === undefined ? undefined : toJson("result", result);
  } catch (error) {
    // Other members may have a larger stack.
    if (isStackOverflow(error)) throw error;
    const message = isObject(error) ? error["message"] : error;
    const $error = typeof message === "string" ? message : format(error);
    definition.logger?.warn(`apply has failed: ${$error}`);
    return { $error };
  }
}
