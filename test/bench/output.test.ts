import { describe, expect, test } from "vitest";
import { DEFAULT, optionsFrom, SECTIONS } from "../../bench/options.ts";
import { asText } from "../../bench/report/text.ts";
import { figure, results } from "./support.ts";

test("the column of another system names its version", () => {
  const figures = [figure({}), figure({ system: "etcd-io/raft" })];

  const text = asText(results({ figures, versions: { "etcd-io/raft": "3.7.0" } }), true);

  expect(text).toMatch(/quorate \| etcd-io\/raft 3\.7\.0 \| ratio/);
});

describe("the command line", () => {
  test("a run without arguments is a summary of six sections, and writes the page", () => {
    expect(optionsFrom([])).toMatchObject({
      plan: { sections: ["writes", "reads", "latency", "failover", "failover-frozen", "library"] },
      isSummary: true,
      report: "bench.html",
    });
  });

  test("--all runs all sections, and --only runs the named ones in a fixed order", () => {
    expect(optionsFrom(["--all"])).toMatchObject({
      plan: { sections: SECTIONS },
      isSummary: false,
    });
    expect(optionsFrom("--only start,jobs --seconds 0.2 --entries 9,3,9".split(" "))).toMatchObject(
      {
        plan: {
          ...DEFAULT,
          sections: ["jobs", "start"],
          measureMs: 200,
          entries: [3, 9],
          isBrief: false,
        },
        isSummary: false,
      },
    );
  });

  test("--all runs only the sections that write and read keys in a running cluster", () => {
    expect(optionsFrom(["--all", "--endpoints", "a:1, b:2"])).toMatchObject({
      plan: { sections: ["writes", "reads", "latency"] },
      running: { endpoints: ["a:1", "b:2"] },
    });
  });

  test.each([
    ["--only cor", 'not "cor"'],
    ["--seconds 0", "--seconds takes a positive number up to 3600, not 0"],
    ["--seconds Infinity", "not Infinity"],
    ["--clients 1,x", "--clients takes whole numbers of at least 1, not 1,x"],
    ["--rounds 1,3", "--rounds takes one number, not 1,3"],
    ["--warm-up 0", "--warm-up takes a positive number, not 0"],
    ["--fast", "--fast"],
    ["--rtt 0", "--rtt must be a whole number from 1 to 250, not 0"],
    ["--rtt 20ms", "not 20ms"],
    ["--rtt 5 --only writes,ycsb", "failover, failover-frozen, not with ycsb"],
    ["--endpoints a", '--endpoints must be host:port with a port from 1 to 65535, got "a"'],
    ["--endpoints=", 'got ""'],
    ["--endpoints a:1 --only failover", "writes, reads, latency, not with failover"],
    ["--endpoints a:1 --rtt 5", "--rtt is for clusters that the benchmark starts"],
    ["--endpoints a:1 --against .", "--against is for clusters that the benchmark starts"],
    ["--endpoints a:1 --tls-key k", "TLS needs all of"],
    ["--secret-file s", "--secret-file needs --endpoints"],
  ])("the invalid option %s gives a sentence that names the mistake", (args, text) => {
    expect(optionsFrom(args.split(" "))).toEqual(expect.stringContaining(text));
  });
});

describe("the printed results", () => {
  const load = { count: 1, unit: "clients" };
  const figures = [
    figure({ load, clusters: [[750, 1000, 1250]] }),
    figure({ load, system: "etcd", clusters: [[500, 500, 500]] }),
    figure({ load, what: "p99 latency in ms", isDetail: true, clusters: [[1.5]] }),
    figure({ clusters: [[12_345]] }),
    figure({ section: "failover", what: "failover in ms", load: undefined, clusters: [[640]] }),
  ];

  test("a summary is one table of the main figures, with ratios and noise", () => {
    expect(asText(results({ figures }), true).split("\n\n")[0]?.split("\n")).toEqual([
      "|                      |    quorate | etcd |     ratio |",
      "| -------------------- | ---------: | ---: | --------: |",
      "| writes/s, 1 client   | 1,000 ±25% |  500 | 2.00 ±25% |",
      "| writes/s, 64 clients |     12,300 |      |           |",
      "| failover in ms       |        640 |      |           |",
    ]);
  });

  test("other runs have a table for each section, with details", () => {
    const text = asText(results({ figures }), false);
    expect(text.match(/^\| -/gm)).toHaveLength(2);
    expect(text).toMatch(/p99 latency in ms, 1 client +\| +1\.50 /);
  });

  test.each([
    [{ syncMs: 8, othersShare: 0.02 }, "The host was quiet: other programs used 2 %"],
    [{ syncMs: 0.1, othersShare: 0.45 }, "The host was busy: other programs used 45 %"],
    [{ syncMs: 0.1, othersShare: undefined }, "Only on Linux"],
  ])("only other programs make a host busy, and a slow disk does not: %o", (quietness, text) => {
    expect(asText(results({ quietness }), true)).toContain(text);
  });

  test("notes name failed operations, unfinished sections and a missing warm-up", () => {
    const failures = [{ section: "reads", system: "etcd", count: 3, message: "busy" }] as const;
    const text = asText(results({ failures, errors: ["It has stopped"], wasWarm: false }), true);
    expect(text).toContain("In reads, 3 of the operations of etcd failed: busy");
    expect(text).toContain("It has stopped");
    expect(text).toContain("warm-up was shortened");
  });
});
