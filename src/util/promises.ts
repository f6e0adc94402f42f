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
