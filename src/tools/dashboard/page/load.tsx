/** The load of the cluster, and the counter that shows whether writes were lost. */

import type { CounterState, DashboardState, LoadPoint } from "../state.ts";
import { count, milliseconds } from "./format.ts";

const WIDTH = 300;
const HEIGHT = 40;

/** Each kind of requests has two graphs: how many there are, and how long they take. */
const KINDS = [
  ["Writes", "writesPerSecond", "writeMs"],
  ["Reads", "readsPerSecond", "readMs"],
] as const;

export function Load(state: DashboardState) {
  return (
    <div id="load">
      {KINDS.map(([title, rate, duration]) => (
        <section>
          <h2>{title}</h2>
          <div class="graphs">
            <Graph state={state} measure={rate} unit="per second" />
            <Graph state={state} measure={duration} unit="ms each" />
          </div>
        </section>
      ))}
      {state.counter !== undefined && <Counter counter={state.counter} />}
    </div>
  );
}

/** Shows the current value of a measure, and a graph of its last minutes. */
function Graph(props: { state: DashboardState; measure: keyof LoadPoint; unit: string }) {
  const [{ load, now, timelineMs }, measure] = [props.state, props.measure];
  const points = load.filter(({ at }) => at >= now - timelineMs);
  const max = Math.max(0, ...points.map((point) => point[measure] ?? 0));
  let isDrawing = false;
  const steps = points.flatMap((point) => {
    const value = point[measure];
    const command = isDrawing ? "L" : "M";
    isDrawing = value !== undefined;
    if (value === undefined) return [];
    const x = WIDTH * (1 - (now - point.at) / timelineMs);
    const y = HEIGHT - 1 - (max === 0 ? 0 : (value / max) * (HEIGHT - 2));
    // The line of length 0 makes a single point visible.
    return [`${command}${x.toFixed(1)} ${y.toFixed(1)}${command === "M" ? "h0" : ""}`];
  });
  const current = points.at(-1)?.[measure];
  return (
    <div>
      <p>
        <strong>{current === undefined ? "–" : count(current)}</strong> {props.unit}
      </p>
      <svg viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
        <path d={steps.join("")} />
      </svg>
      <small>{max > 0 && `peak ${count(max)}`}</small>
    </div>
  );
}

function Counter({ counter }: { counter: CounterState }) {
  const { key, longestMs, missing, repeated, value, waitsMs } = counter;
  const isRight = missing === 0 && repeated === 0;
  const verdict = isRight
    ? "No acknowledged write is missing."
    : `${missing} acknowledged writes are missing, and ${repeated} were applied twice.`;
  const now = waitsMs > 1000 ? ` Now it has waited for ${milliseconds(waitsMs)}.` : "";
  const text = `A client increments the key ${key} while this page is open. The longest wait was ${milliseconds(longestMs)}.${now}`;
  return (
    <section id="counter" class={isRight ? "good" : "bad"} aria-labelledby="counter-title">
      <h2 id="counter-title">Counter</h2>
      <p>
        <strong>{value.toLocaleString("en-US")}</strong>
      </p>
      <p class="verdict">
        <span class="sign" />
        <span id="verdict">{verdict}</span>
      </p>
      <p class="hint">{text}</p>
    </section>
  );
}
