/** Gives the commands of modules the time and the randomness of a test, and finds queries that depend on such things. */

/* oxlint-disable no-restricted-properties -- This file injects the randomness. */

import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { isDeepStrictEqual } from "node:util";
import { rejection } from "../../raft/errors.ts";
import { Wait } from "../../raft/interfaces/waiting.ts";
import type { CheckQuery } from "../modules/member/context.ts";
import { thrown } from "../modules/member/outcomes.ts";

/** The second run of a query is 400 days, an hour, a minute and a second later, so that each part of the date differs. */
const LATER_MS = 400 * 86_400_000 + 3_661_001;

/** The parts of `Temporal` that we use. Some builds of Node lack it. */
interface TemporalApi {
  readonly Now: { timeZoneId(): string };
  readonly Instant: {
    fromEpochMilliseconds(ms: number): {
      toZonedDateTimeISO(
        zone: unknown,
      ): Record<`toPlain${"Date" | "Time" | "DateTime"}`, () => unknown>;
    };
  };
}

/** The clock of the command that runs now. */
let current: (() => number) | undefined;

/** Calls `run`. Until it has ended, `Date` and `Temporal.Now` use `now`, and `Math.random` is `random`. */
export function withTimeAndRandom(now: () => number, random: () => number, run: () => void): void {
  const { random: originalRandom } = Math;
  const restore = replaceClocks(() => now);
  [Math.random, current] = [random, now];
  try {
    run();
  } finally {
    restore();
    [Math.random, current] = [originalRandom, undefined];
  }
}

/** Runs each query that returns a second time, with another clock. If the answers differ, reports this and fails the call. */
export function askingTwice(report?: (text: string) => void): CheckQuery {
  return async (module, name, ask) => {
    const first = await ask(module);
    if (first instanceof Wait || first.type !== "returned") return first;
    const later = (...given: Parameters<(typeof module.queries)[string]>): unknown => {
      // oxlint-disable-next-line no-restricted-globals -- This is the clock that the first run has seen.
      const now = Date.now() + LATER_MS;
      const restore = replaceClocks(() => () => now);
      try {
        return module.queries[name]?.(...given);
      } finally {
        restore();
      }
    };
    const second = await ask({ ...module, queries: { [name]: later } });
    if (second instanceof Wait || second.type === "not-yet") return second;
    // A time limit or the end of the caller says nothing about the query.
    const wasStopped =
      second.type === "thrown" && ["RaftError", "AbortError"].includes(second.name);
    if (wasStopped || isDeepStrictEqual(first, second)) return first;
    const text = `${module.name}.${name} gave two answers for the same arguments and tables: pass the time, random numbers and all other input as arguments`;
    report?.(text);
    return thrown(rejection("RAFT_QUERY_FAILED", text));
  };
}

/** Makes `Date` and `Temporal.Now` read the function that `clock` returns. Returns the function that restores them. */
export function replaceClocks(clock: () => () => number): () => void {
  const { Date: original } = globalThis;
  const now = (): number => clock()();
  // With a proxy, `instanceof` works for dates of both sides.
  globalThis.Date = new Proxy(original, {
    get: (target, name): unknown => (name === "now" ? clock() : Reflect.get(target, name)),
    construct: (target, given, subclass): object =>
      Reflect.construct(target, given.length === 0 ? [now()] : given, subclass) as object,
    apply: (target) => new target(now()).toString(),
  });
  const { Temporal: temporal } = globalThis as { Temporal?: TemporalApi };
  const restoreTemporal = temporal && replaceNow(temporal, now);
  return () => {
    globalThis.Date = original;
    restoreTemporal?.();
  };
}

/** Gives `randomUUIDv7` the time of the running command. This is never undone, because updating named imports for each command is slow. */
export function wrapUuids(): void {
  const real = Reflect.get(crypto, "randomUUIDv7") as ((options: unknown) => string) | undefined;
  if (real === undefined) return;
  const own = (options: unknown) => (current ? uuidAt(current(), real(options)) : real(options));
  Reflect.set(crypto, "randomUUIDv7", own);
  syncBuiltinESMExports();
}

/** Returns a UUID of version 7 (RFC 9562, section 5.7) with the random bits of another UUID. */
export function uuidAt(ms: number, other: string): string {
  const time = Math.floor(ms).toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${other.slice(15)}`;
}

function replaceNow({ Now, Instant }: TemporalApi, now: () => number): () => void {
  const before = Object.getOwnPropertyDescriptors(Now);
  const instant = () => Instant.fromEpochMilliseconds(Math.floor(now()));
  const zoned = (zone: unknown = Now.timeZoneId()) => instant().toZonedDateTimeISO(zone);
  Object.assign(Now, {
    instant,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: (zone?: unknown) => zoned(zone).toPlainDateTime(),
    plainDateISO: (zone?: unknown) => zoned(zone).toPlainDate(),
    plainTimeISO: (zone?: unknown) => zoned(zone).toPlainTime(),
  });
  return () => void Object.defineProperties(Now, before);
}
