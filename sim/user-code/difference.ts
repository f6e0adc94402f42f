/** Describes the first difference between two values, two snapshots or two runs. */

import { isDeepStrictEqual } from "node:util";
import { kindOf, stepOf } from "../../src/raft/codec/values.ts";
import type { ClientOperation } from "../simulator/engine/trace.ts";
import { returnText, stamp } from "../simulator/report/story.ts";
import { bytesText, valueText } from "./operation.ts";

/** Something that happened in a run, in the user's terms. */
export interface Remark {
  readonly step: number;
  /** `undefined` if it is not known. */
  readonly timeUs: number | undefined;
  readonly text: string;
}

const SHOWN_BEFORE = 20;
const SHOWN_BYTES = 60;

/** `found` and `expected` must differ. */
export function differenceText(found: Uint8Array, expected: Uint8Array): string {
  const differing = found.findIndex((byte, at) => byte !== expected[at]);
  const at = differing < 0 ? found.length : differing;
  return `from byte ${at} on ${excerpt(found, at)} instead of ${excerpt(expected, at)}`;
}

/** Names the first part in which two values differ, such as `state.rows[2].at is 7 instead of 5`. */
export function pathDifference(path: string, found: unknown, expected: unknown): string {
  return differenceAt(path, found, expected, new Set()) ?? `${path} differs`;
}

function differenceAt(
  path: string,
  found: unknown,
  expected: unknown,
  seen: Set<unknown>,
): string | undefined {
  const [parts, wanted] = [partsOf(found), partsOf(expected)];
  if (parts !== undefined && wanted !== undefined) {
    if (seen.has(found)) return undefined;
    seen.add(found);
    for (const step of new Set([...parts.keys(), ...wanted.keys()])) {
      if (!parts.has(step)) return `${path}${step} is missing`;
      if (!wanted.has(step)) return `${path}${step} should not exist`;
      const text = differenceAt(path + step, parts.get(step), wanted.get(step), seen);
      if (text !== undefined) return text;
    }
    if (!isDeepStrictEqual([...parts.keys()], [...wanted.keys()]))
      return `${path} has its keys in another order`;
  }
  if (isDeepStrictEqual(found, expected)) return undefined;
  return typeof found === "string" && typeof expected === "string" && found.length > SHOWN_BYTES
    ? `${path} has ${differenceText(Buffer.from(found), Buffer.from(expected))}`
    : `${path} is ${valueText(found)} instead of ${valueText(expected)}`;
}

/** Returns the parts of an object, each by its step in a path. */
function partsOf(value: unknown): ReadonlyMap<string, unknown> | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (kindOf(value) === "Map")
    return new Map(
      Array.from(value as Map<unknown, unknown>, ([key, part]) => [
        `.get(${valueText(key)})`,
        part,
      ]),
    );
  const entries =
    Symbol.iterator in value ? [...(value as Iterable<unknown>)].entries() : Object.entries(value);
  return new Map([...entries].map(([key, part]) => [stepOf(key), part]));
}

/** Returns the calls and the results of a history, in their order. */
export function remarksOf(history: readonly ClientOperation[]): readonly Remark[] {
  const remarks = history.flatMap((operation) => {
    const { client, call, startStep, startUs, endStep } = operation;
    const start = { step: startStep, timeUs: startUs, text: `c${client + 1} calls ${call}` };
    if (endStep === undefined) return [start];
    return [start, { step: endStep, timeUs: undefined, text: returnText(operation) }];
  });
  return remarks.toSorted((a, b) => a.step - b.step);
}

/** Returns one line for each run with the first remark that differs, or `undefined` if none does. */
export function firstDifference(
  first: readonly Remark[],
  second: readonly Remark[],
): string | undefined {
  for (let at = 0; at < Math.max(first.length, second.length); at += 1) {
    const [a, b] = [remarkText(first[at]), remarkText(second[at])];
    if (a !== b) return `  run 1:  ${a}\n  run 2:  ${b}`;
  }
  return undefined;
}

function remarkText(remark: Remark | undefined): string {
  if (remark === undefined) return "nothing more happens";
  const { timeUs, text } = remark;
  return timeUs === undefined ? text : `at ${stamp(timeUs).trim()}, ${text}`;
}

function excerpt(bytes: Uint8Array, at: number): string {
  const from = Math.max(0, at - SHOWN_BEFORE);
  const shown = bytes.subarray(from, from + SHOWN_BYTES);
  if (shown.length === 0) return "nothing";
  const isWholeEnd = from + shown.length === bytes.length;
  return `${from > 0 ? "..." : ""}${bytesText(shown, Infinity)}${isWholeEnd ? "" : "..."}`;
}
