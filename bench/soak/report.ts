/** The samples of a long run, their limits, and their table and plots. */

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { mebibytes, usageOf } from "../process-usage.ts";
import { chartSvg } from "../report/chart.ts";
import { STYLE } from "../report/page.ts";
import { groupedBy } from "../report/tables.ts";
import { tableText } from "../report/text.ts";
import { median, sum } from "../statistics.ts";
import type { Service } from "./workload.ts";

type Figure = keyof typeof FIGURES;

export interface Sample extends Readonly<Record<Figure, number | undefined>> {
  readonly name: string;
  readonly minute: number;
}

const peak = (values: readonly number[]): number => Math.max(...values);

/** Caches and the log fill and empty in turns, so their peaks count. Latency depends on the host, and has no limit. */
const FIGURES = {
  service: { title: "heap of the service, MiB", by: peak, limit: 1.1 },
  member: { title: "heap of the member, MiB", by: peak, limit: 1.1 },
  resident: { title: "resident memory, MiB", by: median, limit: 1.1 },
  anonymous: { title: "anonymous resident memory, MiB", by: median, limit: 1.1 },
  files: { title: "open files", by: median, limit: 1.1 },
  disk: { title: "disk, MiB", by: peak, limit: 1.1 },
  latency: { title: "latency of a write, ms", by: median, limit: Infinity },
};
const NAMES = Object.keys(FIGURES) as Figure[];
const BURST_LIMIT = 1.5;

/** Measures a service. The heaps are only known if it `collects` its garbage. */
export async function measure(service: Service, collects: boolean) {
  const { pid, data } = service;
  const usage = usageOf(pid);
  const sizes = readdirSync(data, { recursive: true, encoding: "utf8" }).map(
    (name) => statSync(join(data, name), { throwIfNoEntry: false })?.size ?? 0,
  );
  return {
    resident: mebibytes(usage?.residentBytes),
    anonymous: mebibytes(usage?.anonymousBytes),
    files: readdirSync(`/proc/${pid}/fd`).length,
    disk: mebibytes(sum(sizes)),
    ...(collects ? await service.call("heaps") : { service: undefined, member: undefined }),
  };
}

/** Compares the last quarter of `minutes` with the second one, and the last half minute after the burst with that last quarter. */
export function judge(samples: readonly Sample[], minutes: number) {
  const end = samples.at(-1)?.minute ?? 0;
  const rows = groupedBy(samples, ({ name }) => name).flatMap((own) =>
    NAMES.map((figure) => {
      const { title, by, limit } = FIGURES[figure];
      const during = (from: number, to: number): number => {
        const inside = pointsOf(own, figure).filter(({ x }) => x > from && x <= to);
        return inside.length === 0 ? NaN : by(inside.map(({ y }) => y));
      };
      const [early, late] = [during(minutes / 4, minutes / 2), during(minutes * 0.75, minutes)];
      const isMemory = figure === "resident" || figure === "anonymous";
      return [
        `${own[0].name}: ${title} (${by.name})`,
        early.toFixed(1),
        ...compared(late, early, limit),
        ...(isMemory ? compared(during(end - 0.5, end), late, BURST_LIMIT) : ["", ""]),
      ];
    }),
  );
  const columns = ["", "second quarter", "last quarter", "growth", "after the burst", "growth"];
  const table = tableText({ columns, rows });
  return { table, hasPassed: !table.includes("FAILED") };
}

export function plots(samples: readonly Sample[]): string {
  const charts = NAMES.map((figure) =>
    chartSvg({
      title: FIGURES[figure].title,
      x: { title: "minutes", scale: "linear" },
      y: { title: "", scale: figure === "latency" ? "log" : "linear" },
      dots: false,
      series: groupedBy(samples, ({ name }) => name).map((own, at) => ({
        name: own[0].name,
        colour: at === 0 ? "#2563eb" : "#d97706",
        points: pointsOf(own, figure),
      })),
    }),
  );
  return `<!doctype html><title>quorate: a long run</title><style>${STYLE}</style><div class="charts">${charts.join("")}</div>`;
}

function compared(value: number, former: number, limit: number): string[] {
  const growth = value / former;
  return [value.toFixed(1), `${growth <= limit ? "" : "FAILED "}${growth.toFixed(2)}`];
}

function pointsOf(samples: readonly Sample[], figure: Figure) {
  return samples.flatMap(({ minute: x, [figure]: y }) => (y === undefined ? [] : { x, y }));
}
