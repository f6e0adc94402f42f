/** Gives the commands of machines the time and the randomness of a test. */

/* oxlint-disable no-restricted-properties -- This file injects the randomness. */

/** Calls `run`. Until it has ended, `Date.now()`, `new Date()` and `Date()` use `now`, and `Math.random` is `random`. */
export function withTimeAndRandom(now: () => number, random: () => number, run: () => void): void {
  const { Date: original } = globalThis;
  const { random: originalRandom } = Math;
  // With a proxy, `instanceof` works for dates of both sides.
  globalThis.Date = new Proxy(original, {
    get: (target, name): unknown => (name === "now" ? now : Reflect.get(target, name)),
    construct: (target, given, subclass): object =>
      Reflect.construct(target, given.length === 0 ? [now()] : given, subclass) as object,
    apply: (target) => new target(now()).toString(),
  });
  Math.random = random;
  try {
    run();
  } finally {
    globalThis.Date = original;
    Math.random = originalRandom;
  }
}
