/** Converts times to places on the time axis, and places to pixels. */

import { bars, isHeartbeat, isService, run } from "./run.ts";

/** A part of the time axis. */
export interface View {
  readonly from: number;
  readonly to: number;
}

/** The text about an element of the picture, and the time at which the element begins. */
export interface Detail {
  readonly text: string;
  readonly timeUs: number;
  /** Whether it is a fault, a crash or the violation, to which the reader can jump. */
  readonly isFault: boolean;
}

/** The margins of the picture, in pixels. */
export const LEFT = isService ? 92 : 58;
const RIGHT = 18;
export const TOP = 30;

/** Maximum length of a quiet period on a squeezed axis. */
const QUIET = 4000;
/** Length of each step of a service on a squeezed axis. All steps have the same length, because the code of a service takes no time. */
export const STEP = 12_000;

/** The times at which something happens, in ascending order. The axis is linear between two of them. */
const KNOTS = [...new Set(notableTimes())].toSorted((a, b) => a - b);

/** The time axis. Its places are microseconds, unless it is squeezed. */
export class Axis {
  readonly isSqueezed: boolean;
  readonly whole: View;
  /** The place of each knot. */
  readonly #places: readonly number[];

  constructor(isSqueezed: boolean) {
    this.isSqueezed = isSqueezed;
    let place = 0;
    this.#places = KNOTS.map((timeUs, at) => {
      const gap = timeUs - (KNOTS[at - 1] ?? timeUs);
      if (isSqueezed && gap > 0) return (place += isService ? STEP : Math.min(QUIET, gap));
      return (place += gap);
    });
    this.whole = { from: 0, to: this.placeOf(run.endUs) * 1.02 };
  }

  placeOf(timeUs: number): number {
    return interpolate(timeUs, KNOTS, this.#places);
  }

  timeOf(place: number): number {
    return interpolate(place, this.#places, KNOTS);
  }
}

/** One drawing of a view in a width of pixels. */
export class Frame {
  readonly axis: Axis;
  readonly view: View;
  readonly width: number;
  /** The details of the elements, by their attribute `data-tip`. */
  readonly details: Detail[] = [];

  constructor(axis: Axis, view: View, width: number) {
    this.axis = axis;
    this.view = view;
    this.width = width;
  }

  xOfPlace(place: number): number {
    const { from, to } = this.view;
    return LEFT + ((place - from) / (to - from)) * (this.width - LEFT - RIGHT);
  }

  placeAt(x: number): number {
    const { from, to } = this.view;
    return from + ((x - LEFT) / (this.width - LEFT - RIGHT)) * (to - from);
  }

  x(timeUs: number): number {
    return this.xOfPlace(this.axis.placeOf(timeUs));
  }

  /** Returns the left end of a bar that begins at this time. It does not reach into the names of the lanes. */
  left(fromUs: number): number {
    return Math.max(LEFT - 8, this.x(fromUs));
  }

  /** Returns the right end of a bar that ends at this time. */
  right(toUs: number): number {
    return Math.min(this.width, this.x(toUs));
  }

  /** Whether a part of this period is in the view. */
  shows(fromUs: number, toUs: number = fromUs): boolean {
    return this.axis.placeOf(toUs) >= this.view.from && this.axis.placeOf(fromUs) <= this.view.to;
  }

  /** Returns the attribute with which an element shows this text on request. */
  tip(text: string, timeUs: number, isFault = false): string {
    return `data-tip="${this.details.push({ text, timeUs, isFault }) - 1}"`;
  }
}

function notableTimes(): readonly number[] {
  const periods = [...run.faults, ...(isService ? bars : [...run.spans, ...run.operations])];
  const ends = [0, run.endUs, ...periods.flatMap(({ fromUs, toUs }) => [fromUs, toUs])];
  if (isService) return [...ends, run.violation?.timeUs ?? 0];
  const messages = run.messages.filter((message) => !isHeartbeat(message));
  const marks = run.marks.filter(({ type }) => type !== "durable" && type !== "apply");
  return [
    ...ends,
    ...messages.flatMap(({ sentUs, endUs = sentUs }) => [sentUs, endUs]),
    ...marks.map(({ timeUs }) => timeUs),
  ];
}

/** Maps `value` from one ascending list to the other. After the end of the lists, both grow equally fast. */
function interpolate(value: number, from: readonly number[], to: readonly number[]): number {
  let [low, high] = [0, from.length - 1];
  while (low < high - 1) {
    const middle = (low + high) >> 1;
    if ((from[middle] ?? 0) <= value) low = middle;
    else high = middle;
  }
  const [fromLow = 0, fromHigh = 0] = [from[low], from[high]];
  const [toLow = 0, toHigh = 0] = [to[low], to[high]];
  if (value >= fromHigh) return toHigh + value - fromHigh;
  return toLow + ((value - fromLow) * (toHigh - toLow)) / (fromHigh - fromLow);
}
