/** The load of the cluster, and the counter that shows whether writes were lost. */

import type { CounterState, DashboardState, LoadPoint } from "../state.ts";
import { count, find, make, milliseconds, setText } from "./dom.ts";

const SVG = "http://www.w3.org/2000/svg";
const WIDTH = 300;
const HEIGHT = 40;

type Measure = (point: LoadPoint) => number | undefined;

/** Shows the current value of a measure, and a graph of its last minutes. */
class Graph {
  readonly element: HTMLElement;
  readonly #measure: Measure;
  readonly #format: (value: number) => string;
  readonly #value = make("strong", "", "–");
  readonly #highest = make("small");
  readonly #path = document.createElementNS(SVG, "path");

  constructor(unit: string, measure: Measure, format: (value: number) => string) {
    const picture = document.createElementNS(SVG, "svg");
    picture.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
    picture.setAttribute("preserveAspectRatio", "none");
    picture.setAttribute("aria-hidden", "true");
    picture.append(this.#path);
    this.#measure = measure;
    this.#format = format;
    this.element = make("div", "", make("p", "", this.#value, ` ${unit}`), picture, this.#highest);
  }

  show({ load, now, timelineMs }: DashboardState): void {
    const points = load.filter(({ at }) => at >= now - timelineMs);
    const max = Math.max(0, ...points.map((point) => this.#measure(point) ?? 0));
    let isDrawing = false;
    const steps = points.flatMap((point) => {
      const value = this.#measure(point);
      const command = isDrawing ? "L" : "M";
      isDrawing = value !== undefined;
      if (value === undefined) return [];
      const x = WIDTH * (1 - (now - point.at) / timelineMs);
      const y = HEIGHT - 1 - (max === 0 ? 0 : (value / max) * (HEIGHT - 2));
      // The line of length 0 makes a single point visible.
      return [`${command}${x.toFixed(1)} ${y.toFixed(1)}${command === "M" ? "h0" : ""}`];
    });
    this.#path.setAttribute("d", steps.join(""));
    const last = points.at(-1);
    const value = last && this.#measure(last);
    setText(this.#value, value === undefined ? "–" : this.#format(value));
    setText(this.#highest, max === 0 ? "" : `peak ${this.#format(max)}`);
  }
}

/** Creates the graphs of one kind of requests: how many there are, and how long they take. */
function graphsOf(title: string, rate: Measure, duration: Measure): readonly Graph[] {
  const graphs = [new Graph("per second", rate, count), new Graph("ms each", duration, count)];
  const place = make("div", "graphs", ...graphs.map(({ element }) => element));
  find("#counter").before(make("section", "", make("h2", "", title), place));
  return graphs;
}

const graphs = [
  ...graphsOf(
    "Writes",
    ({ writesPerSecond }) => writesPerSecond,
    ({ writeMs }) => writeMs,
  ),
  ...graphsOf(
    "Reads",
    ({ readsPerSecond }) => readsPerSecond,
    ({ readMs }) => readMs,
  ),
];

export function showLoad(state: DashboardState): void {
  for (const graph of graphs) graph.show(state);
  if (state.counter !== undefined) showCounter(state.counter);
}

function showCounter({ key, longestMs, missing, repeated, value, waitsMs }: CounterState): void {
  const isRight = missing === 0 && repeated === 0;
  find("#counter").hidden = false;
  find("#counter").className = isRight ? "good" : "bad";
  setText(find("#counter strong"), value.toLocaleString("en-US"));
  const verdict = isRight
    ? "No acknowledged write is missing."
    : `${missing} acknowledged writes are missing, and ${repeated} were applied twice.`;
  setText(find("#verdict"), verdict);
  const now = waitsMs > 1000 ? ` Now it has waited for ${milliseconds(waitsMs)}.` : "";
  const text = `A client increments the key ${key} while this page is open. The longest wait was ${milliseconds(longestMs)}.${now}`;
  setText(find("#counter .hint"), text);
}
