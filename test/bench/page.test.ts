import { describe, expect, test } from "vitest";
import { chartSvg, linearTicks, logTicks, shortNumber } from "../../bench/report/chart.ts";
import { chartsOf } from "../../bench/report/charts.ts";
import { asPage } from "../../bench/report/page.ts";
import { figure, results } from "./support.ts";

describe("a chart", () => {
  test("larger values are drawn higher", () => {
    const svg = chartSvg({
      title: "a < b",
      x: { title: "clients", scale: "log", ticks: [1, 100].map((at) => ({ at, text: `${at}` })) },
      y: { title: "ms", scale: "linear" },
      series: [
        {
          name: "ours",
          colour: "red",
          points: [
            { x: 1, y: 0 },
            { x: 10, y: 5 },
            { x: 100, y: 10 },
          ],
        },
      ],
    });
    expect(svg).toContain('points="62.0,258.0 253.0,152.0 444.0,46.0"');
    expect(svg).toContain("a &lt; b");
    expect(svg).not.toContain("NaN");
  });

  test("a chart without points is empty", () => {
    const axis = { title: "", scale: "log" } as const;
    expect(chartSvg({ title: "", x: axis, y: axis, series: [] })).toBe("");
  });

  test("ticks enclose all values, with more of them for few powers of ten", () => {
    expect(logTicks([12_345, 20])).toEqual([10, 100, 1000, 10_000, 100_000]);
    expect(logTicks([0.2, 0.7, 0])).toEqual([0.1, 0.2, 0.5, 1]);
    expect(linearTicks([3, 20])).toEqual([0, 5, 10, 15, 20]);
    expect(linearTicks([0])).toEqual([0, 0.2, 0.4, 0.6000000000000001, 0.8, 1]);
  });

  test("numbers have at most three significant digits", () => {
    expect([0.125, 128, 1024, 14_250, 2_400_000].map(shortNumber)).toEqual([
      "0.125",
      "128",
      "1.02k",
      "14.3k",
      "2.4M",
    ]);
  });
});

function points(...figures: Parameters<typeof chartsOf>[0]) {
  return chartsOf(figures, []).map(({ series }) =>
    series[0]?.points.map(({ x, y }) => `${x}:${y}`),
  );
}

describe("the page of a run", () => {
  test("a quantity is plotted by load, or by round if it has only one load", () => {
    const few = figure({ load: { count: 1, unit: "clients" }, clusters: [[1, 2, 9]] });

    expect(points(few, figure({}))).toEqual([["1:2", "64:1000"]]);
    expect(points(few)).toEqual([["1:1", "2:2", "3:9"]]);
  });

  test("the page has plots and notes, loads nothing, and escapes all text", () => {
    const page = asPage(results({ figures: [figure({})], errors: ["<full>"] }), true);

    expect(page).toContain("<svg ");
    expect(page).toContain("The host was quiet");
    expect(page).not.toMatch(/\b(src|href)=|url\(|@import|NaN/);
    expect(page).toContain("&lt;full&gt;");
    expect(page).not.toContain("<full>");
  });
});
