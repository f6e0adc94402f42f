/**
 * Keeps the errors that `flow` throws from ending the process. A branch of a workflow can get one long before it is awaited. Node takes that
 * for an unhandled rejection, and each replay would end another worker. The promise of the branch is out of reach, so only a listener helps.
 */

import { isError } from "../../../raft/errors.ts";
import { isPlainObject } from "../../protocol/plain-data.ts";

/** Number of objects after which the search inside an error ends. It is far above the number of steps in a journal. */
const MAX_SEARCHED = 100_000;

/** All copies of this file share the marked errors, because only one of them listens. Under tsx, `embed` loads a second copy. */
const ERRORS = Symbol.for("quorate.survivable");
const shared = globalThis as { [ERRORS]?: WeakSet<object> };

/** Marks an error and returns it. A process with its own listener for unhandled rejections decides for itself. */
export function survivable(error: Error): Error {
  (shared[ERRORS] ??= new WeakSet()).add(error);
  if (process.listenerCount("unhandledRejection") === 0)
    process.on("unhandledRejection", onUnhandled);
  return error;
}

/** Returns a function that marks all errors of `call`. */
export function surviving<Given extends unknown[], Result>(call: (...given: Given) => Result) {
  return (...given: Given): Result => {
    try {
      return call(...given);
    } catch (error) {
      throw survivable(error as Error);
    }
  };
}

/** Returns a thrown value and all errors inside it: causes, the errors of an `AggregateError`, and those in other fields. Calls no getter. */
export function errorsIn(thrown: unknown): readonly unknown[] {
  const found = new Set([thrown]);
  for (const each of found) {
    if (found.size >= MAX_SEARCHED || !isContainer(each)) continue;
    for (const { value } of Object.values(Object.getOwnPropertyDescriptors(each)))
      if (isContainer(value)) found.add(value);
  }
  return [...found];
}

function isContainer(value: unknown): value is object {
  return isError(value) || Array.isArray(value) || isPlainObject(value);
}

function onUnhandled(reason: unknown): void {
  if (process.listenerCount("unhandledRejection") > 1) return;
  if (errorsIn(reason).some((each) => shared[ERRORS]?.has(each as object))) return;
  // Node treats any other rejection as if this listener had never existed.
  process.off("unhandledRejection", onUnhandled);
  void Promise.reject(reason);
}
