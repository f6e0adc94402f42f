/** Converts the result or the exception of a command or a query to plain data. */

import { format } from "../../../raft/util/format.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { attempt, fieldsOf, MAX_ERROR_LENGTH } from "../protocol/error-fields.ts";
import type { CallOutcome } from "../protocol/module-calls.ts";
import type { Module } from "../protocol/define-module.ts";
import { plainCopyOf } from "../../protocol/plain-data.ts";
import type { OwnOutcome } from "../../protocol/shared-memory.ts";
import { fromStored, MAX_VALUE_LENGTH, orInvalid, toStored } from "../../protocol/values.ts";
import type { StoredValue } from "../../protocol/values.ts";
import type { Allowance } from "./memory-limit.ts";

/** The call of a command or a query. */
export interface Target {
  readonly module: string;
  readonly name: string;
  readonly arguments: readonly (StoredValue | undefined)[];
}

/** Returns whether the member has the code of this call. */
export function isKnown(
  module: Module | undefined,
  kind: "commands" | "queries",
  { name }: Target,
): module is Module {
  return module !== undefined && Object.hasOwn(module[kind], name);
}

/** Calls a function of a module with copies of the arguments. */
export function invoke(
  all: Module["commands"],
  target: Target,
  context: object,
  allowance: Pick<Allowance, "take">,
): unknown {
  for (const each of target.arguments) allowance.take(each);
  const given = target.arguments.map((each) => (each === undefined ? each : fromStored(each)));
  return all[target.name]?.(context as never, ...(given as never[]));
}

/** Converts a return value to a `CallOutcome`. Throws `RAFT_INVALID_COMMAND` if the value is not plain data. */
export function returned(label: string, result: unknown): CallOutcome {
  if (result === undefined) return { type: "returned" };
  return { type: "returned", value: orInvalid(() => toStored(result), `the result of ${label}: `) };
}

/** Like `returned`, for a caller in the same thread. It gets a copy, which takes less time than a text. */
export function copied(label: string, result: unknown): OwnOutcome {
  const data = isObject(result) ? attempt(() => plainCopyOf(result, MAX_VALUE_LENGTH)) : undefined;
  return data === undefined ? returned(label, result) : { type: "returned", data };
}

/** Converts a thrown value to a `CallOutcome`. Accepts any value, even an object whose getters throw. */
export function thrown(error: unknown): Extract<CallOutcome, { type: "thrown" }> {
  const property = (name: string): string | undefined =>
    attempt(() => {
      const value = isObject(error) ? error[name] : undefined;
      return typeof value === "string" ? value : undefined;
    });
  const message =
    property("message") ?? attempt(() => (typeof error === "string" ? error : format(error)));
  return {
    type: "thrown",
    name: shortened(property("name") ?? "Error"),
    message: shortened(message ?? ""),
    fields: fieldsOf(error),
  };
}

/** Returns a line for the log if the error is probably a bug. The stack of the caller's error does not show the code of the module. */
export function bugIn(label: string, error: unknown): string | undefined {
  return attempt(() => {
    const isBug = [TypeError, RangeError, ReferenceError].some((type) => error instanceof type);
    const lines = isBug ? String((error as Error).stack).split(/\n\s*/, 3) : undefined;
    return lines && `${label} has thrown ${shortened(lines.join(" "))}`;
  });
}

function shortened(text: string): string {
  return text.slice(0, MAX_ERROR_LENGTH).toWellFormed();
}
