/** Makes the random numbers and the dates of a user's code depend only on the seed. Other code in the process keeps real randomness. */

/* oxlint-disable no-restricted-properties -- This file injects the randomness. */

import { AsyncLocalStorage } from "node:async_hooks";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { replaceClocks, uuidAt } from "../../../src/store/testing/replaced-globals.ts";
import type { Rng } from "../../simulator/util/random.ts";
import { runningNow } from "./awaits.ts";

/** Computes the result of a function from its arguments and its real result. */
type Fake = (rng: Rng, real: never, given: never) => unknown;

/** Returns the random numbers of the code that runs now, or `undefined` if it gets real ones. */
type Source = () => Rng | undefined;

const sources = new AsyncLocalStorage<Rng>();

/** Calls a function. In it, and in the functions that it calls, `Math.random` and the random functions of `crypto` use `rng`. */
export function seeded<Value>(rng: Rng, call: () => Value): Value {
  return sources.run(rng, call);
}

/** Makes `seeded` work. Returns the function that restores the globals. */
export function seedGlobals(): () => void {
  const restore = replaceGlobals(() => sources.getStore());
  return () => {
    restore();
    sources.disable();
  };
}

/** Like `seeded`, but only until `call` returns. It needs no `seedGlobals`, which makes all promises slower. */
export function seededMeanwhile<Value>(rng: Rng, call: () => Value): Value {
  const restore = replaceGlobals(() => rng);
  try {
    return call();
  } finally {
    restore();
  }
}

function replaceGlobals(source: Source): () => void {
  const { Date: original } = globalThis;
  const restores = [
    replaceClocks(() => {
      runningNow()?.onImpure?.("reads the clock");
      // The scheduler replaces this function.
      return original.now;
    }),
    replace(source, Math, "random", (rng) => rng.fraction()),
    replace(source, crypto, "randomUUID", uuid),
    replace(source, crypto, "randomUUIDv7", (rng) => uuidAt(globalThis.Date.now(), uuid(rng))),
    replace(source, crypto, "randomBytes", filled),
    replace(source, crypto, "randomFillSync", partlyFilled),
    replace(source, crypto, "randomInt", integer),
    // This object is also the global `crypto`.
    replace(source, crypto.webcrypto, "randomUUID", uuid),
    replace(source, crypto.webcrypto, "getRandomValues", filled),
  ];
  // Updates named imports.
  syncBuiltinESMExports();
  return () => {
    for (const restore of restores) restore();
    syncBuiltinESMExports();
  };
}

/** The real function still runs, because it checks the arguments. */
function replace(source: Source, owner: object, name: string, fake: Fake): () => void {
  if (!(name in owner)) return () => undefined;
  const before = Reflect.getOwnPropertyDescriptor(owner, name);
  const real = Reflect.get(owner, name) as (...given: unknown[]) => unknown;
  const value = (...given: unknown[]): unknown => {
    const rng = source();
    if (rng === undefined) return real.apply(owner, given);
    runningNow()?.onImpure?.(`calls ${owner === Math ? "Math" : "crypto"}.${name}()`);
    const callback = given.at(-1);
    const rest = typeof callback === "function" ? given.slice(0, -1) : given;
    const result = fake(rng, real.apply(owner, rest) as never, rest as never);
    if (typeof callback !== "function") return result;
    return queueMicrotask(() => void Reflect.apply(callback, undefined, [null, result]));
  };
  Reflect.defineProperty(owner, name, { value, configurable: true, writable: true });
  return () => {
    if (before === undefined) Reflect.deleteProperty(owner, name);
    else Reflect.defineProperty(owner, name, before);
  };
}

function filled<View extends ArrayBufferView>(rng: Rng, view: View): View {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = rng.below(256);
  return view;
}

/** `offset` and `size` count elements. */
function partlyFilled(
  rng: Rng,
  target: Uint8Array | ArrayBuffer,
  [, offset = 0, size]: readonly [unknown, number?, number?],
): unknown {
  const view = ArrayBuffer.isView(target) ? target : new Uint8Array(target);
  const unit = view instanceof DataView ? 1 : view.BYTES_PER_ELEMENT;
  const length = size === undefined ? view.byteLength - offset * unit : size * unit;
  filled(rng, new Uint8Array(view.buffer, view.byteOffset + offset * unit, length));
  return target;
}

function integer(rng: Rng, _: number, [first, second]: readonly [number, number?]): number {
  const [min, max] = second === undefined ? [0, first] : [first, second];
  return min + ((rng.below(2 ** 21) * 2 ** 32 + rng.next()) % (max - min));
}

/** Returns a UUID of version 4 (RFC 9562). */
function uuid(rng: Rng): string {
  return "xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx".replaceAll(/[xy]/g, (digit) =>
    (digit === "x" ? rng.below(16) : 8 + rng.below(4)).toString(16),
  );
}
