/** Detects promises that can never settle in simulated time, because they wait for a timer or I/O. */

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

/** Calls the option `atEnd`. Resolves with a description of the problem if it throws or waits forever. */
export async function problemAtEnd(
  atEnd: () => unknown,
): Promise<{ readonly text: string; readonly cause: unknown } | undefined> {
  try {
    const hasSettled = await settles(Promise.resolve(atEnd()));
    return hasSettled ? undefined : { text: `atEnd waits for ${NEVER}`, cause: undefined };
  } catch (cause) {
    return { text: `atEnd threw an error: ${messageOf(cause)}`, cause };
  }
}
