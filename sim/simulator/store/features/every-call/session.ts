/** The parts that all tours share. */

import { inspect } from "node:util";
import { codeOf, isRaftError, type RaftErrorCode } from "../../../../../src/raft/errors.ts";
import type { StandardSchema } from "../../../../../src/raft/util/schemas.ts";
import type { Process } from "../../clients/process.ts";

export type Tourist = Pick<Process, "store" | "kv" | "clock" | "rng" | "hasCorrectClocks">;

/** Uses one part of the API on keys and queues that only it uses. `signal` aborts when it has ended. */
export type Tour = (process: Tourist, name: string, signal: AbortSignal) => Promise<void>;

/** No key with this lifetime ends in a run, although wall clocks are wrong by hours. */
export const MONTH_MS: number = 30 * 86_400_000;

export function dateAt(time: number): Date {
  // oxlint-disable-next-line no-restricted-globals -- it reads no clock
  return new Date(time);
}

/** A result that differs from what the documents promise. */
export class Mismatch extends Error {}

/** Throws a `Mismatch` unless two values look the same. */
export function expect(subject: string, found: unknown, expected: unknown): void {
  const [left, right] = [found, expected].map((value) =>
    inspect(value, { depth: 6, sorted: true, compact: true, breakLength: Infinity }),
  );
  if (left !== right) throw new Mismatch(`finds that ${subject} is ${left}, expected ${right}`);
}

/** Throws a `Mismatch` unless the rest of a lifetime is that of a new key with `MONTH_MS`. */
export function expectMonth(subject: string, restMs: number = Infinity): void {
  const isRight = restMs <= MONTH_MS && restMs > MONTH_MS - 86_400_000;
  expect(`the rest of the lifetime of ${subject}`, isRight ? MONTH_MS : restMs, MONTH_MS);
}

/** Returns the error of a call that must fail. Throws that of a fault. */
export async function failureOf(
  subject: string,
  call: Promise<unknown>,
  code: RaftErrorCode | "E_OWN",
): Promise<Error> {
  const found = await call.catch((error: unknown) => {
    if (isRaftError(error) && error.code !== code) throw error;
    return error;
  });
  expect(`the error of ${subject}`, codeOf(found), code);
  return found as Error;
}

/** A callback of a user that fails. */
export function fail(): never {
  throw Object.assign(new Error("the callback fails"), { code: "E_OWN" });
}

/** Returns all items of an iteration, or the first `count`. */
export async function itemsOf<Item>(
  items: AsyncIterable<Item>,
  count: number = Infinity,
): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) if (all.push(item) === count) break;
  return all;
}

/** Accepts numbers from 0 on, and rounds them. */
export const AMOUNT: StandardSchema<number, number> = {
  "~standard": {
    version: 1,
    validate: (value) =>
      typeof value === "number" && value >= 0
        ? { value: Math.round(value) }
        : { issues: [{ message: "must not be negative", path: [] }] },
  },
};
