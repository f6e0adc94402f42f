/** Tests of the verdict on a batch of seeds. */

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { BatchReport } from "../../../../sim/simulator/batch/batch-report.ts";
import { GUARANTEES, STATES, type Counts } from "../../../../sim/simulator/engine/recorder.ts";
import type { Profile } from "../../../../sim/simulator/schedule/schedule.ts";
import { COUNTED_LIMITS } from "../../../../sim/simulator/schedule/limits.ts";

/** The report on seeds that have reached all states and limits except these. */
function reportWithout(
  missing: readonly string[],
  batch: { readonly profile: Profile; readonly nodes?: number; readonly runs?: number },
): BatchReport {
  const report = new BatchReport({ runs: 50, workers: 1, ...batch, profiles: [batch.profile] });
  const states = Object.fromEntries(
    STATES.map((state) => [state, missing.includes(state) ? 0 : 1]),
  ) as Counts["states"];
  const counts: Counts = {
    checked: { durable: 30 },
    faults: { swizzle: 1, cut: 2, "disk-slow": 1 },
    lost: {},
    excuses: {},
    states,
    limits: Object.fromEntries(
      COUNTED_LIMITS.map((name) => [name, Number(!missing.includes(name))]),
    ),
    messages: 1,
    operations: 1,
    committed: 1,
  };
  for (let seed = 1; seed <= (batch.runs ?? 50); seed += 1) {
    report.add({
      seed,
      hash: "",
      verdict: "ok",
      violation: undefined,
      nodes: batch.nodes ?? 3,
      events: 1,
      simulatedMs: 1000,
      realMs: 1,
      counts: {
        ...counts,
        excuses: seed % 10 === 0 ? { newCluster: 7, ...(seed === 10 && { lateTour: 1 }) } : {},
      },
      command: "",
    });
  }
  return report;
}

const verdictWithout = (...args: Parameters<typeof reportWithout>): string =>
  reportWithout(...args).summary().verdict;

test("the summary says that a guarantee was not checked if no seed had a case for it", () => {
  const text = reportWithout([], { profile: "default" }).text();

  expect(text).toMatch(/An acknowledged write is durable +1,500 committed commands\n/);
  expect(text).toMatch(/Retries are safe +not checked: no repeated commands\n/);
});

test("the summary groups the faults, counts each guarantee of the README, and names what was missed", () => {
  const readme = readFileSync(new URL("../../../../README.md", import.meta.url), "utf8");
  const [section = ""] = /## Guarantees.*?\n## /s.exec(readme) ?? [];

  const text = reportWithout(["membersChanged"], { profile: "default" }).text();

  expect(Object.values(GUARANTEES).map(([name]) => name)).toEqual(
    section.match(/(?<=^- \*\*)[^.]+/gm),
  );
  expect(text).toContain("faults    150 network faults, 50 disk faults\n");
  expect(text).toMatch(/An acknowledged write is durable +1,500 committed commands/);
  expect(text).toMatch(/missed .*clock faults.*membership changes/s);
});

test("the summary counts the seeds that have used each excuse", () => {
  const report = reportWithout([], { profile: "default" });

  expect(report.text()).toContain("excused   5 of 50 seeds, 5 for new cluster, 1 for late tour\n");
  expect(report.summary()).toMatchObject({
    excusedSeeds: 5,
    excuses: { newCluster: 5, lateTour: 1 },
  });
});

test("the summary uses the singular for a count of one", () => {
  const text = reportWithout([], { profile: "default", runs: 1 }).text();

  expect(text).toContain("3 network faults, 1 disk fault\n");
  expect(text).toContain("1 membership change");
});

test("a batch in which nothing has happened does not say that all properties held", () => {
  const report = new BatchReport({ runs: 5, workers: 1, profiles: ["default"] });

  expect(report.summary().verdict).toBe("empty");
  expect(report.text()).not.toContain("held");
  expect(report.text().split("\n").length).toBeLessThan(24);
});

test("a batch that misses a state of its profile has the verdict unreached", () => {
  expect(verdictWithout([], { profile: "default" })).toBe("ok");
  expect(verdictWithout(["truncations"], { profile: "default" })).toBe("unreached");
  expect(verdictWithout(["truncations"], { profile: "calm" })).toBe("ok");
});

test("300 usual seeds fail if they miss a limit, and fewer only count it", () => {
  const short = reportWithout(["rangeBytes"], { profile: "default", runs: 299 });

  expect(short.summary().verdict).toBe("ok");
  expect(short.text()).toContain("1 rare situation (see --json)");
  expect(short.text()).not.toContain("rangeBytes");
  expect(short.summary().limits["rangeBytes"]).toBe(0);
  expect(verdictWithout([], { profile: "default", runs: 300 })).toBe("ok");
  expect(verdictWithout(["rangeBytes"], { profile: "default", runs: 300 })).toBe("unreached");
  expect(verdictWithout(["rangeBytes"], { profile: "raft", runs: 300 })).toBe("ok");
});

test.each(["patchBytesInFlight", "batchResultsLength"])(
  "the profile mistakes must reach %s, because the profile default runs no definition",
  (limit) => {
    expect(verdictWithout([limit], { profile: "default", runs: 300 })).toBe("ok");
    expect(verdictWithout([limit], { profile: "mistakes", runs: 299 })).toBe("ok");
    expect(verdictWithout([limit], { profile: "mistakes", runs: 300 })).toBe("unreached");
    expect(verdictWithout(["rangeBytes"], { profile: "mistakes", runs: 300 })).toBe("ok");
  },
);

test("only 300 usual seeds must reach the states of upkeep", () => {
  expect(verdictWithout(["slowHolders"], { profile: "default", runs: 299 })).toBe("ok");
  expect(verdictWithout(["slowHolders"], { profile: "default", runs: 300 })).toBe("unreached");
  expect(verdictWithout(["slowHolders"], { profile: "members", runs: 300 })).toBe("ok");
});

test("clusters of one or two nodes need not reach states that require three nodes", () => {
  const impossible = ["truncations", "snapshotsInstalled", "damagesNoticed"] as const;
  for (const nodes of [1, 2]) {
    expect(verdictWithout(impossible, { profile: "default", nodes })).toBe("ok");
    expect(verdictWithout(["elections"], { profile: "default", nodes })).toBe("unreached");
  }
  expect(verdictWithout(impossible, { profile: "default", nodes: 3 })).toBe("unreached");
});
