import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { Histogram } from "../../bench/load/histogram.ts";

function histogramOf(values: readonly number[]): Histogram {
  const histogram = new Histogram();
  for (const value of values) histogram.record(value);
  return histogram;
}

/** A naive percentile for comparison. */
function percentileOf(values: readonly number[], percent: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.max(1, Math.ceil((percent / 100) * sorted.length)) - 1] ?? 0;
}

const latencies = fc.array(
  fc.oneof(fc.nat(300), fc.nat(1_000_000), fc.nat(Number.MAX_SAFE_INTEGER)),
  { minLength: 1, maxLength: 200 },
);
const percents = fc.constantFrom(0, 1, 50, 90, 99, 99.9, 100);

describe("a histogram", () => {
  test("a histogram stores values below 128 exactly", () => {
    const histogram = histogramOf([1, 2, 3, 4, 100]);
    expect([0, 20, 50, 80, 81].map((percent) => histogram.percentile(percent))).toEqual([
      1, 1, 3, 4, 100,
    ]);
  });

  test("percentiles are at most 1/128 too high and never too low", async () => {
    await fc.assert(
      fc.property(latencies, percents, (values, percent) => {
        const exact = percentileOf(values, percent);
        const found = histogramOf(values).percentile(percent);
        expect(found).toBeGreaterThanOrEqual(exact);
        expect(found - exact).toBeLessThanOrEqual(exact / 128);
      }),
    );
  });

  test("adding histograms gives the histogram of all their values", async () => {
    await fc.assert(
      fc.property(latencies, latencies, (some, others) => {
        const added = Histogram.of(histogramOf(some).counts, histogramOf(others).counts);
        expect(added.counts).toEqual(histogramOf([...some, ...others]).counts);
        expect(added.total).toBe(some.length + others.length);
      }),
    );
  });

  test("fractions are dropped, negative values count as 0, and an empty histogram has percentile 0", () => {
    expect(histogramOf([7.9, -3]).counts).toEqual([
      [0, 1],
      [7, 1],
    ]);
    expect(new Histogram().percentile(99)).toBe(0);
  });
});
