/** Draws a lane for each process of a service. Each request or job has rows of its own, in which the labels do not overlap. */

import type { ServiceBar } from "../report-page.ts";
import type { Frame } from "./frame.ts";
import {
  bars,
  CHARACTER_WIDTH,
  escaped,
  isFault,
  OUTCOME_COLORS,
  periodText,
  RED,
  shortened,
} from "./run.ts";

/** A bar with its place in pixels. `from` and `to` include the label. */
interface PlacedBar {
  readonly bar: ServiceBar;
  readonly left: number;
  readonly right: number;
  readonly label: string;
  readonly labelAt: number;
  readonly from: number;
  readonly to: number;
  /** The row among those of its task. */
  readonly row: number;
}

export const BAR_COLORS: Partial<Record<ServiceBar["type"], string>> = {
  task: "#5b8def",
  lock: "#a78bfa",
  pause: "#f0616c",
};
const MAX_LABELS = 150;
const MAX_BARS = 3000;
/** Height of a row, in pixels. */
const ROW = 22;

/** Returns the lanes and their names as SVG, and the lower end of the last lane. */
export function drawProcesses(
  frame: Frame,
  top: number,
): { readonly lanes: string; readonly names: string; readonly bottom: number } {
  const shown = bars.filter(({ fromUs, toUs }) => frame.shows(fromUs, toUs)).slice(0, MAX_BARS);
  const hasLabels = shown.length <= MAX_LABELS;
  let [lanes, names, bottom] = ["", "", top];
  for (const [process, all] of Map.groupBy(shown, ({ task }) => task.process)) {
    /** The right end of each row. */
    const ends: number[] = [];
    for (const own of Map.groupBy(all, ({ task }) => task.name).values()) {
      const placed = place(frame, own, hasLabels);
      const rows = Math.max(...placed.map(({ row }) => row)) + 1;
      const left = Math.min(...placed.map(({ from }) => from));
      const right = Math.max(...placed.map(({ to }) => to));
      let first = 0;
      while (ends.slice(first, first + rows).some((end) => end > left)) first += 1;
      for (let row = first; row < first + rows; row += 1) ends[row] = right;
      for (const each of placed)
        lanes += drawBar(frame, each, bottom + 6 + (first + each.row) * ROW);
    }
    lanes += `<path d="M0,${bottom}H${frame.width}" stroke="var(--edge)"/>`;
    names += `<text x="10" y="${bottom + 20}" style="font-weight:600">${process}</text>`;
    bottom += ends.length * ROW + 10;
  }
  return { lanes, names, bottom };
}

/** Puts each bar of one task into the first row that has room for it. */
function place(frame: Frame, own: readonly ServiceBar[], hasLabels: boolean): readonly PlacedBar[] {
  const ends: number[] = [];
  return own.map((bar) => {
    const left = frame.left(bar.fromUs);
    const right = Math.max(left + 3, frame.right(bar.toUs));
    const label = hasLabels ? shortened(bar.label, Math.max(520, right - left)) : "";
    const labelWidth = label.length * CHARACTER_WIDTH;
    // At the right edge, a label begins before its bar.
    const labelAt = Math.min(left + (bar.type === "death" ? 12 : 4), frame.width - labelWidth - 4);
    const [from, to] = [Math.min(left, labelAt), Math.max(right, labelAt + labelWidth) + 2];
    const free = ends.findIndex((end) => end <= from);
    const row = free < 0 ? ends.length : free;
    ends[row] = to;
    return { bar, left, right, label, labelAt, from, to, row };
  });
}

function drawBar(frame: Frame, { bar, left, right, label, labelAt }: PlacedBar, y: number): string {
  const { type, outcome, task } = bar;
  const isFailedTask = type === "task" && outcome !== "ok";
  const fill = (isFailedTask ? undefined : BAR_COLORS[type]) ?? OUTCOME_COLORS[outcome];
  const shape =
    type === "death"
      ? `<path d="M${left - 6},${y + 3}l12,12m0,-12l-12,12" stroke="${RED}" stroke-width="4" stroke-linecap="round"`
      : `<rect x="${left}" y="${y}" width="${right - left}" height="18" rx="3" fill="${fill}" fill-opacity=".45"`;
  const tip = frame.tip(
    `${task.process}, ${task.name}\n${bar.label}\n${periodText(bar)}`,
    bar.fromUs,
    isFault(bar),
  );
  const style = isFault(bar) || type === "task" ? ' style="font-weight:600"' : "";
  return `${shape} class="bar ${type}" ${tip}/><text class="label" x="${labelAt}" y="${y + 13}"${style}>${escaped(label)}</text>`;
}
