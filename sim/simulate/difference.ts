/** Describes the first difference between two snapshots, or between two runs. */

import type { ClientOperation } from "../simulator/engine/trace.ts";
import { returnText, stamp } from "../simulator/report/story.ts";
import { bytesText } from "./operation.ts";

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
