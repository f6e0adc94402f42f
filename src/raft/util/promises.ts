/** Helpers for promises and retries. */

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

/** Returns the result of a user's check. Throws if it is a promise, whose rejection would come too late, and would end the process. */
export function settledResult<Value>(name: string, result: Value): Value {
  if (!isPromise(result)) return result;
  result.then(undefined, () => undefined);
  throw new TypeError(`${name} must be synchronous, but has returned a promise`);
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

/** Yields the items of all pages, and reads a page only when an item of it is requested. A generator would need three promises per item. */
export function itemsOf<Item>(
  pages: AsyncGenerator<readonly Item[]>,
): AsyncIterableIterator<Item, undefined> {
  type Step = IteratorResult<Item, undefined>;
  let [page, at, waiting] = [[] as readonly Item[], 0, 0];
  let last: Promise<unknown> = Promise.resolve();
  const inOrder = (call: () => Promise<Step>): Promise<Step> => {
    const step = (waiting += 1) === 1 ? call() : last.then(call);
    const onEnd = () => (waiting -= 1);
    last = step.then(onEnd, onEnd);
    return step;
  };
  const next = async (): Promise<Step> => {
    while (at === page.length) {
      const step = await pages.next();
      if (step.done === true) return { done: true, value: undefined };
      [page, at] = [step.value, 0];
    }
    return { done: false, value: page[at++] as Item };
  };
  const end = async (): Promise<Step> => {
    at = page.length;
    await pages.return(undefined);
    return { done: true, value: undefined };
  };
  const iterator = {
    next: () => (waiting === 0 && at < page.length ? next() : inOrder(next)),
    return: () => inOrder(end),
    [Symbol.asyncIterator]: () => iterator,
  };
  return iterator;
}

/** Repeats `attempt` until it resolves. After each error, `onFailure` pauses, or throws to give up. `failures` starts at 1. */
export async function retry<Value>(
  attempt: () => Promise<Value>,
  onFailure: (error: unknown, failures: number) => Promise<void>,
): Promise<Value> {
  for (let failures = 1; ; failures += 1) {
    try {
      return await attempt();
    } catch (error) {
      await onFailure(error, failures);
    }
  }
}

/**
 * Returns the pause in milliseconds before a retry, after `waits` earlier pauses. It doubles each time, up to `maxMs`. `jitter` is from 0 to
 * below 1, and chooses between half of the pause and all of it, so that callers which failed together do not retry together. The replicated
 * state depends on the exact result.
 */
export function backoffMs(baseMs: number, maxMs: number, waits: number, jitter: number): number {
  const half = Math.min(maxMs, baseMs * 2 ** Math.min(waits, 64)) / 2;
  return half + half * jitter;
}
