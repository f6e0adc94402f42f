import { describe, expect, test } from "vitest";
import { bytesWrittenIn } from "../../bench/disk-probe.ts";
import { measuredOf, type Sample } from "../../bench/measured.ts";
import { estimateOf, median, ratioOf } from "../../bench/statistics.ts";

function usage(cpuMicros: number, residentBytes: number) {
  return { cpuMicros, residentBytes, anonymousBytes: 1 };
}

const begin: Sample = {
  servers: [usage(1_000_000, 10), usage(0, 30)],
  load: usage(5_000_000, 0),
  host: { allMicros: 10_000_000, ownMicros: 9_000_000 },
  diskBytes: 1_000_000,
};
const end: Sample = {
  servers: [usage(1_040_000, 20), usage(60_000, 10)],
  load: usage(6_000_000, 0),
  host: { allMicros: 14_000_000, ownMicros: 12_000_000 },
  diskBytes: 1_007_000,
};
const answered = {
  count: 1000,
  elapsedMs: 2000,
  latency: [
    [100, 98],
    [200, 2],
  ] as const,
  failed: 0,
};

describe("the figures of a measurement", () => {
  test("resources are counted between begin and end, per operation", () => {
    const measured = measuredOf(answered, begin, end);
    expect(measured).toMatchObject({
      perSecond: 500,
      serversMicros: 100,
      clientsMicros: 1000,
      diskBytes: 7,
      residentBytes: 20,
      othersCores: 0.5,
    });
  });

  test("resources that the operating system does not report are missing instead of 0", () => {
    const nothing = { servers: [undefined], load: undefined, host: undefined, diskBytes: 0 };
    const measured = measuredOf(answered, nothing, nothing);
    expect(measured).toMatchObject({
      serversMicros: undefined,
      diskBytes: undefined,
      residentBytes: undefined,
      othersCores: undefined,
    });
  });

  test("a server that ended during the measurement is reported and never counts negatively", () => {
    const [first] = end.servers;
    const measured = measuredOf(answered, begin, { ...end, servers: [first, undefined] });
    expect(measured).toMatchObject({
      serversMicros: 40,
      failed: 1,
      failure: "a server has ended",
    });
  });
});

describe("bytes written to a disk", () => {
  const diskstats = [
    "   7       0 loop0 1 1 1 1 1 1 11 1 0 1 1",
    " 254       0 vda 2 2 2 2 2 2 22 2 0 2 2",
    " 259  262145 nvme1n1p1 3 3 3 3 3 3 33 3 0 3 3",
  ].join("\n");

  test("converts the device's sector count to bytes", () => {
    expect(bytesWrittenIn(diskstats, 0xfe00)).toBe(22 * 512);
    expect(bytesWrittenIn(diskstats, 0x4001_0301)).toBe(33 * 512);
  });

  test("an unknown device has written 0 bytes", () => {
    expect(bytesWrittenIn(diskstats, 0x0017)).toBe(0);
    expect(bytesWrittenIn("", 0xfe00)).toBe(0);
  });
});

describe("statistics", () => {
  test("the median of an even number of values is the mean of the middle two", () => {
    expect([median([]), median([4]), median([9, 1]), median([3, 1, 2])]).toEqual([0, 4, 5, 2]);
  });

  test("the noise of a few rounds is half their range, and one round has none", () => {
    expect(estimateOf([[100, 90, 130]])).toEqual({ value: 100, noise: 0.2 });
    expect(estimateOf([[100]])).toEqual({ value: 100, noise: undefined });
  });

  test("one slow round among many does not add to the noise", () => {
    expect(estimateOf([[1, 99, 100, 100, 100, 100, 100, 100, 101, 101]]).noise).toBe(0.01);
  });

  test("the noise includes a lasting difference between two clusters", () => {
    const [slow, fast] = [[80, 80, 80], Array.from({ length: 20 }, () => 100)];
    expect(estimateOf([slow, fast]).noise).toBe(0.1);
    expect(estimateOf([[...slow, ...fast]]).noise).toBe(0);
  });

  test("a ratio has the noise of both figures, and there is no ratio to 0", () => {
    const some = { value: 6, noise: 0.75 };
    expect(ratioOf(some, { value: 3, noise: 1 })).toEqual({ value: 2, noise: 1.25 });
    expect(ratioOf(some, { value: 0, noise: undefined })).toBeUndefined();
  });
});
