/** Tests of the alerts and the dashboard in `deploy/`. Some need `promtool`, which comes with Prometheus. */

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../../src/index.ts";
import {
  clusterArguments,
  freePorts,
  quorate,
  startMember,
  temporaryFolder,
} from "../../tools/cli/support.ts";
import { ROOT } from "../../support/paths.ts";

const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const alerts = textOf("deploy/alerts.yaml");
const hasPromtool = spawnSync("promtool", ["--version"]).status === 0;

const matchesOf = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, found = ""]) => found);

const panels = matchesOf(textOf("deploy/grafana.json"), /"expr": (".*?[^\\]")/g).map((query) =>
  String(JSON.parse(query)).replaceAll("$__rate_interval", "5m"),
);

/** A member has values of these only with certificates, after a day, after an error, with two-phase commit, or with `replicate`. */
const RARE = /certificate|states_equal|verification|request_errors|two_phase|call_/;

/** For each alert: series as `promtool` writes them, by minute. With the first value it must fire in time, and with the second never. */
const CASES: Readonly<
  Record<string, Readonly<Record<string, readonly [bad: string, good?: string]>>>
> = {
  NoLeader: { 'leader{member="a"}': ["0"], 'leader{member="b"}': ["0", "1"] },
  NoMetrics: { 'voters{job="staging"}': ["3"], 'voters{job="production"}': ["3 _", "3"] },
  MemberDown: {
    'voters{member="a"}': ["2"],
    'voter{member="a"}': ["1"],
    'voter{member="b"}': ["_", "1"],
    'voters{member="learner"}': ["2"],
    'voter{member="learner"}': ["0"],
  },
  NoReserve: { tolerated_failures: ["0", "1"], voters: ["3"] },
  MemberBehind: { commit_index: ["9+9"], applied_index: ["9", "5+9"] },
  FrequentElections: { term: ["1+1", "7"], 'term{member="new"}': ["0", "0x9 20"] },
  SlowDisk: {
    'sync_duration_seconds_bucket{le="0.25"}': ["0+90", "0+100"],
    'sync_duration_seconds_bucket{le="1"}': ["0+100"],
    'sync_duration_seconds_bucket{le="+Inf"}': ["0+100"],
  },
  DiskFillsUp: { disk_used_bytes: ["100"], disk_available_bytes: ["24", "26"] },
  DiskFull: { disk_available_bytes: ["0", "1"] },
  HeapFillsUp: {
    'memory_bytes{type="heap"}': ["81", "79"],
    'memory_bytes{type="heap-limit"}': ["100"],
  },
  ClockWrong: { clock_offset_seconds: ["-2", "0"], clocks_agree: ["1"] },
  StatesDiffer: { states_equal: ["0", "1"] },
  NeedsOperator: { needs_operator: ["1", "0"] },
  CommandFails: {
    'call_errors_total{name="book"}': ["0+1", "5"],
    'call_refusals_total{name="book"}': ["0+9"],
    'call_errors_total{name="of the store"}': ["0+1"],
  },
  NotVerified: { verification_timestamp_seconds: ["-180000", "0"] },
  NoBackup: { backup_timestamp_seconds: ["-94000", "0"] },
  CertificateExpires: { certificate_expiry_timestamp_seconds: ["600000", "700000"] },
  RefusedCallers: { refused_connections_total: ["0+10", "0+2"] },
  RequestsFail: {
    requests_total: ["0+100"],
    'request_errors_total{code="RAFT_OVERLOADED"}': ["0+6", "0+4"],
    'request_errors_total{code="RAFT_NOT_LEADER"}': ["0+50"],
  },
  SlowWrites: {
    'requests_total{type="write"}': ["0+100"],
    'request_seconds_total{type="write"}': ["0+60", "0+40"],
  },
  ReleaseHeld: { 'release_instances{state="held"}': ["1", "0"] },
  MigrationFailed: { migration_failed_rows: ["1", "0"] },
  InvalidRows: { invalid_row_reads_total: ["0+1", "5"] },
  IndexConflicts: { index_conflicts: ["1", "0"] },
  MixedVersions: {
    'build_info{version="1"}': ["1"],
    'build_info{version="1",node="2"}': ["1"],
    'build_info{version="2"}': ["1", "_"],
  },
  DeadLetters: {
    'jobs{queue="a",state="dead"}': ["1", "0"],
    'jobs{queue="a",state="waiting"}': ["1"],
  },
  ParkedJobs: { 'jobs{queue="a",state="parked"}': ["1", "0"] },
  NoWorker: { 'jobs{queue="a",state="waiting"}': ["1"], 'workers{queue="a"}': ["0", "1"] },
  TwoPhaseUnfinished: { two_phase_oldest_timestamp_seconds: ["0", "0+60"] },
};

/** Each simulated minute costs time. */
const minutesOf = (name: string): number => (name === "MixedVersions" ? 370 : 70);

test("each alert has a test, and names a section of the guides", () => {
  expect(matchesOf(alerts, /alert: Quorate(\w+)/g)).toEqual(Object.keys(CASES));
  const guides = matchesOf(alerts, /guide: (\S+)/g);
  expect(guides).toHaveLength(Object.keys(CASES).length);
  for (const [path = "", section] of guides.map((guide) => guide.split("#"))) {
    const headings = matchesOf(textOf(path), /^#+ (.*)/gm);
    if (section !== undefined)
      expect(headings.map((each) => each.toLowerCase().replaceAll(" ", "-"))).toContain(section);
  }
});

test("a member reports what the alerts and the dashboard ask for", async () => {
  const [folder, port] = [await temporaryFolder(), await freePorts()];
  const [[args = []], endpoints] = [clusterArguments(folder, port, ["n1"]), `127.0.0.1:${port}`];
  const modules = join(folder, "shop.mjs");
  writeFileSync(
    modules,
    `import { defineModule, table } from "${pathToFileURL(join(ROOT, "dist/bundles/src/index.js")).href}";
    const users = table().migrate("first", (row) => row).unique("byEmail", "email");
    export const shop = defineModule("shop", { tables: { users } });`,
  );
  await startMember(...args, "--modules", modules, "--health", `127.0.0.1:${port + 1}`).shows(
    / leader in term /,
  );
  const db = connect({ endpoints });
  onTestFinished(() => db.close());
  await db.waitForRelease();
  await db.queue("mail").enqueue(1);
  const startedAt = Date.now();
  await quorate("backup", join(folder, "backup"), "--endpoints", endpoints);
  await fetch(`http://${endpoints}`).catch(() => undefined);
  await db.verify();
  const metrics = await (await fetch(`http://127.0.0.1:${port + 1}/metrics`)).text();
  const valueOf = (start: string): number =>
    Number(
      metrics
        .split("\n")
        .find((line) => line.startsWith(`quorate_${start}`))
        ?.split(" ")
        .at(-1),
    );
  expect([valueOf("voters"), valueOf("voter{")]).toEqual([1, 1]);
  expect(valueOf("clients")).toBeGreaterThan(0);
  expect(valueOf("refused_connections_total")).toBe(1);
  expect(valueOf('requests_total{member="n1",type="write"}')).toBeGreaterThan(1);
  expect(valueOf("backup_timestamp_seconds")).toBeGreaterThanOrEqual(startedAt / 1000);

  expect(panels.length).toBeGreaterThan(10);
  const queries = [...matchesOf(alerts, /expr: (.*)/g), ...panels].join("\n");
  for (const [, name = "", selector = ""] of queries.matchAll(/(quorate_\w+)(\{.*?\})?/g)) {
    const lines = metrics.split("\n").filter((line) => line.split(/[{ ]/)[0] === name);
    if (RARE.test(name)) expect(textOf("docs/reference/metrics.md")).toContain(`\`${name}\``);
    else expect(lines, name).not.toEqual([]);
    for (const label of matchesOf(selector, /\b((?!job|namespace)\w+="[^"]*")/g))
      expect(lines.join()).toContain(label);
  }
});

test.runIf(hasPromtool)(
  "each alert fires when it should, and the queries of the dashboard are valid",
  async () => {
    const tests = Object.entries(CASES).flatMap(([name, all]) =>
      [true, false].map((isBad) => ({
        name: `${name} ${isBad ? "fires" : "stays silent"}`,
        interval: "1m",
        input_series: Object.entries(all).map(([series, [bad, good = bad]]) => ({
          series: `quorate_${series}`,
          values: `${isBad ? bad : good}x${minutesOf(name)}`,
        })),
        promql_expr_test: [
          {
            expr: `group(max_over_time(ALERTS{alertname="Quorate${name}",alertstate="firing"}[1d]))`,
            eval_time: `${minutesOf(name)}m`,
            exp_samples: isBad ? [{ labels: "{}", value: 1 }] : [],
          },
        ],
      })),
    );
    const never = {
      name: "NoMetrics fires if no member has ever reported",
      interval: "1m",
      promql_expr_test: [
        {
          expr: 'count(ALERTS{alertname="QuorateNoMetrics",alertstate="firing"})',
          eval_time: "10m",
          exp_samples: [{ labels: "{}", value: 1 }],
        },
      ],
    };
    const valid = panels.map((query) => ({
      expr: `(${query}) and vector(0) > 1`,
      exp_samples: [],
    }));
    const rules = { rule_files: [join(ROOT, "deploy/alerts.yaml")], evaluation_interval: "5m" };
    const path = join(await temporaryFolder(), "tests.json");
    writeFileSync(
      path,
      JSON.stringify({
        ...rules,
        tests: [...tests, never, { interval: "1m", promql_expr_test: valid }],
      }),
    );
    const { status, stdout, stderr } = spawnSync("promtool", ["test", "rules", path], {
      encoding: "utf8",
    });
    expect(status, stdout + stderr).toBe(0);
  },
);
