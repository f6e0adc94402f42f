/** Judges the results of the user's checks, and detects promises that wait for a timer or I/O, and so never settle in simulated time. */

import { messageOf } from "../../src/raft/errors.ts";
import { nextImmediate } from "../simulator/engine/scheduler.ts";

/** Describes such a promise in messages. */
export const NEVER = "a promise that never settles without a timer or I/O";

/**
 * Whether the promise settles without a timer or I/O: then it has settled before the next turn of the event loop.
 * Rejects if `promise` rejects.
 */
export function settles(promise: Promise<unknown>): Promise<boolean> {
  return Promise.race([promise.then(() => true), nextImmediate().then(() => false)]);
}

/** Throws if the result of `invariant` shows that its failures would go unnoticed. */
export function checkInvariantResult(result: unknown): void {
  if (!(result instanceof Promise)) return refuseFalse(result);
  result.catch(() => undefined);
  throw new TypeError("it must be synchronous, but has returned a promise");
}

/** Calls the option `atEnd`. Resolves with a description of the problem if it throws or waits forever. */
export async function problemAtEnd(
  atEnd: () => unknown,
): Promise<{ readonly text: string; readonly cause: unknown } | undefined> {
  try {
    const hasSettled = await settles(Promise.resolve(atEnd()).then(refuseFalse));
    return hasSettled ? undefined : { text: `atEnd waits for ${NEVER}`, cause: undefined };
  } catch (cause) {
    return { text: `atEnd failed: ${messageOf(cause)}`, cause };
  }
}

function refuseFalse(result: unknown): void {
  if (result === false) throw new Error("it has returned false");
}
