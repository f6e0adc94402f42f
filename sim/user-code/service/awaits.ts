/**
 * Interrupts a user's function at an `await`, as if its process died or was paused there.
 *
 * `await` reads the property `constructor` of a promise. If this is not `Promise`, `await` calls the method `then` of the promise instead of
 * waiting for it directly (ECMAScript, PromiseResolve). That method can call back later, or never. Code that calls `then` itself is
 * interrupted in the same way. An `await` of anything but a promise cannot be interrupted.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import type { WorkflowRun } from "../../../src/store/jobs/client/workflow-run.ts";
import type { Task } from "./journal.ts";

/** Holds up a function at an `await`. It continues when `resume` is called, which may never happen. */
export type Interruption = (resume: () => void) => void;

/** A call of the workload or of a handler that has begun. */
export interface Running {
  readonly task: Task;
  /** Called at each `await`, and `after` each call of `db`. Returns `undefined` if the function can continue. */
  readonly onAwait: (after?: string) => Interruption | undefined;
  /** Called with a text such as "reads the clock" if the code does what a workflow may only do in a step. */
  readonly onImpure?: (what: string) => void;
  /** Called if a handler turns out to be a workflow. Returns the function to run in place of `main`. */
  readonly onWorkflow?: (run: WorkflowRun, main: () => unknown) => () => unknown;
}

const contexts = new AsyncLocalStorage<Running | undefined>();

type Then = Promise<unknown>["then"];

const nativeThen: Then = Reflect.get(Promise.prototype, "then");
/** Whether `nativeThen` is running. It reads `constructor`, too. */
let isInThen = false;

/** Calls a function. `onAwait` is called at each `await` in it, and in the functions that it calls. With `undefined`, nothing is called. */
export function within<Value>(running: Running | undefined, call: () => Value): Value {
  return contexts.run(running, call);
}

/** Returns the call to which the current code belongs. */
export function runningNow(): Running | undefined {
  return contexts.getStore();
}

/** Makes `within` work. Returns the function that restores promises. */
export function watchAwaits(): () => void {
  const before = Reflect.getOwnPropertyDescriptor(Promise.prototype, "constructor") ?? {};
  const thenBefore: Then = Reflect.get(Promise.prototype, "then");
  Reflect.defineProperty(Promise.prototype, "constructor", {
    get: constructorOf,
    // Old code sets it on the prototype of its own kind of promise.
    set(this: object, value: unknown) {
      if (this !== Promise.prototype)
        Reflect.defineProperty(this, "constructor", { ...before, value });
    },
  });
  Reflect.set(Promise.prototype, "then", watchedThen);
  return () => {
    Reflect.set(Promise.prototype, "then", thenBefore);
    Reflect.defineProperty(Promise.prototype, "constructor", before);
    // Otherwise, all promises stay slower.
    contexts.disable();
  };
}

/** Returns the file and the line of the user's code that runs now, such as `bank.ts:23`. */
export function placeInCode(): string | undefined {
  const frames = [...(new Error("here").stack ?? "").matchAll(/([^\s(]+:\d+):\d+\)?$/gm)];
  const places = frames.map(([, place = ""]) => place.replaceAll("\\", "/"));
  // The first frame is this function.
  const root = places[0]?.replace(/sim\/user-code\/(?:service\/)?[^/]*$/, "");
  const foreign = [`${root}sim/`, `${root}src/`, "node:"];
  const own = places.find((place) => !foreign.some((start) => place.startsWith(start)));
  return own?.replace(/^.*\//, "");
}

function constructorOf(this: Promise<unknown>): unknown {
  const interruption = isInThen ? undefined : contexts.getStore()?.onAwait();
  if (interruption === undefined) return Promise;
  const then = (...handlers: Parameters<Then>): Promise<unknown> => {
    Reflect.deleteProperty(this, "then");
    return plainThen(heldUp(this, interruption), ...handlers);
  };
  Reflect.defineProperty(this, "then", { value: then, configurable: true });
  return undefined;
}

function watchedThen(this: Promise<unknown>, ...handlers: Parameters<Then>): Promise<unknown> {
  // For a subclass, `then` must return a promise of that class.
  const isPlain = Object.getPrototypeOf(this) === Promise.prototype;
  const interruption = isPlain ? contexts.getStore()?.onAwait() : undefined;
  return plainThen(interruption === undefined ? this : heldUp(this, interruption), ...handlers);
}

function plainThen(promise: Promise<unknown>, ...handlers: Parameters<Then>): Promise<unknown> {
  isInThen = true;
  try {
    return nativeThen.apply(promise, handlers);
  } finally {
    isInThen = false;
  }
}

/** Returns a promise that settles like `promise`, but not before the interruption has ended. */
function heldUp(promise: Promise<unknown>, interruption: Interruption): Promise<unknown> {
  // Without another handler, an error of this promise would count as uncaught.
  void plainThen(promise, undefined, () => undefined);
  return new Promise((resolve, reject) =>
    within(undefined, () => interruption(() => void plainThen(promise, resolve, reject))),
  );
}
