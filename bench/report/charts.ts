/** The charts of a section. */

import { Histogram } from "../load/histogram.ts";
import type { Distribution, Figure } from "../results.ts";
import { median } from "../statistics.ts";
import type { SystemName } from "../system.ts";
import { shortNumber, type Axis, type Chart, type Point, type Series } from "./chart.ts";
import { groupedBy, labelText, loadText } from "./tables.ts";

const COLOURS: Readonly<Record<SystemName, string>> = {
  quorate: "#1d6fd8",
  "other build": "#c2570c",
  "copy of the files": "#7a8494",
  etcd: "#0f8a7e",
  "etcd Mutex": "#0f8a7e",
  "etcd v3lock": "#8a5a2b",
  "with levelStorage": "#8c6d31",
  "with a class": "#7a8494",
  "etcd-io/raft": "#d1365e",
  "hashicorp/raft": "#0f8a7e",
  Redis: "#d1365e",
  ioredis: "#d1365e",
  "no leases": "#0f8a7e",
  BullMQ: "#d1365e",
  DBOS: "#d1365e",
  "with standbys": "#7b2238",
  PostgreSQL: "#d1365e",
  "delayed jobs": "#7a8494",
};

/** An axis for percentiles: the position is the number of nines. */
const PERCENTILES: Axis = {
  title: "percentile",
  scale: "linear",
  ticks: ["0", "90", "99", "99.9", "99.99"].map((text, at) => ({ at, text })),
};

/** The details that get a chart, next to the main figures. */
const PLOTTED_DETAIL = /^(?:p99|server CPU)/;

/** Returns a chart for each quantity of a section: by load, or by round if there was only one load. */
export function chartsOf(
  figures: readonly Figure[],
  distributions: readonly Distribution[],
): Chart[] {
  if (figures[0]?.section === "overload") return [byOffered(figures)];
  const plotted = figures.filter(
    ({ isDetail, what }) => isDetail !== true || PLOTTED_DETAIL.test(what),
  );
  const charts = groupedBy(plotted, ({ what, load }) => `${what} ${load?.unit}`).map((group) =>
    groupedBy(group, labelText).length > 1 ? byLoad(group) : byRound(group),
  );
  if (figures[0]?.section !== "latency") return charts;
  return [...groupedBy(distributions, ({ load }) => loadText(load)).map(byPercentile), ...charts];
}

function byLoad(figures: readonly [Figure, ...Figure[]]): Chart {
  const [{ what, load }] = figures;
  const counts = new Set(figures.map((figure) => figure.load?.count ?? 0));
  const ticks = [...counts].map((at) => ({ at, text: shortNumber(at) }));
  return {
    title: what,
    x: { title: load?.unit ?? "", scale: "log", ticks },
    y: { title: what, scale: "log" },
    series: seriesOf(figures, (own) =>
      own
        .map((figure) => ({ x: figure.load?.count ?? 0, y: median(figure.clusters.flat()) }))
        .filter(({ y }) => y > 0),
    ),
  };
}

/** Linear axes can show a collapse to zero. */
function byOffered(figures: readonly Figure[]): Chart {
  const [offered, successful] = ["offered writes/s", "successful writes/s"];
  return {
    title: "successful against offered writes",
    x: { title: offered, scale: "linear" },
    y: { title: successful, scale: "linear" },
    series: seriesOf(figures, (own) => {
      const [xs = [], ys = []] = [offered, successful].map((name) =>
        own.filter(({ what }) => what === name).map(({ clusters }) => median(clusters.flat())),
      );
      return xs.map((x, at) => ({ x, y: ys[at] ?? 0 }));
    }),
  };
}

/** The rounds of a second cluster follow those of the first one. */
function byRound(figures: readonly [Figure, ...Figure[]]): Chart {
  const rounds = Math.max(...figures.map(({ clusters }) => clusters.flat().length));
  const step = Math.ceil(rounds / 10);
  const ticks = Array.from({ length: Math.ceil(rounds / step) }, (_, n) => 1 + n * step);
  return {
    title: labelText(figures[0]),
    x: { title: "round", scale: "linear", ticks: ticks.map((at) => ({ at, text: String(at) })) },
    y: { title: figures[0].what, scale: "linear" },
    series: seriesOf(figures, (own) =>
      own.flatMap(({ clusters }) => clusters.flat()).map((y, n) => ({ x: n + 1, y })),
    ),
  };
}

function byPercentile(distributions: readonly [Distribution, ...Distribution[]]): Chart {
  return {
    title: `latency of all rounds, ${loadText(distributions[0].load)}`,
    x: PERCENTILES,
    y: { title: "ms", scale: "log" },
    dots: false,
    series: seriesOf(distributions, (own) =>
      thinned(
        Histogram.of(...own.map(({ latency }) => latency))
          .distribution()
          .map(({ above, value }) => ({ x: -Math.log10(above), y: Math.max(value, 1) / 1000 }))
          .filter(({ x }) => x <= 4),
      ),
    ),
  };
}

/** Removes points that would lie too close together. */
function thinned(points: readonly Point[]): Point[] {
  const MIN_DISTANCE = 0.02;
  const kept: Point[] = [];
  for (const point of points)
    if (point.x - (kept.at(-1)?.x ?? -1) >= MIN_DISTANCE || point === points.at(-1))
      kept.push(point);
  return kept;
}

function seriesOf<Item extends { readonly system: SystemName }>(
  items: readonly Item[],
  pointsOf: (own: readonly Item[]) => Point[],
): Series[] {
  return groupedBy(items, ({ system }) => system).map((own) => {
    const [{ system: name }] = own;
    return { name, colour: COLOURS[name], points: pointsOf(own) };
  });
}
