/** Helpers for promises. */

import { isError } from "../errors.ts";

/** Returns whether `await` would wait for the value. Accepts promises of other libraries and realms. */
export function isPromise<Value>(value: Value | PromiseLike<Value>): value is PromiseLike<Value> {
  return (
    typeof value === "object" &&
    value !== null &&
    "then" in value &&
    typeof value.then === "function"
  );
}

/** Converts an exception of `call` to a rejected promise. An `async` function would add another promise. */
export function orReject<Value>(call: () => Promise<Value>): Promise<Value> {
  try {
    return call();
  } catch (error) {
    return Promise.reject(isError(error) ? error : new Error(String(error)));
  }
}

/**
 * A generator for work that rarely has to wait. It yields a promise to wait, or `undefined` to continue at once. An `async` function would
 * make its callers wait every time.
 */
export type Steps<Value = void> = Generator<PromiseLike<unknown> | undefined, Value, void>;

/** Runs all steps. Returns a promise only if one of them waits. */
export function runSteps<Value>(steps: Steps<Value>): Value | Promise<Value> {
  let step = steps.next();
  while (step.done !== true && step.value === undefined) step = steps.next();
  if (step.done === true) return step.value;
  const runRest = async (): Promise<Value> => {
    for (; step.done !== true; step = steps.next()) if (step.value !== undefined) await step.value;
    return step.value;
  };
  return runRest();
}
