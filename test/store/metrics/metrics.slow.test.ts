/** Tests of the metrics, and of the documented programs that pass them on. Members and clients run in this process. */

import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { metrics as telemetry } from "@opentelemetry/api";
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";
import { Counter } from "prom-client";
import { expect, onTestFinished, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import { Metrics } from "../../../src/store/metrics/index.ts";
import { Histogram, Metric } from "../../../src/raft/util/metrics.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import { Cluster } from "../../support/cluster.ts";
import { ROOT } from "../../support/paths.ts";

const readme = readFileSync(`${ROOT}/docs/reference/metrics.md`, "utf8");

/** Returns the value of a metric, added up over all labels that contain `label`. */
function valueOf(text: string, name: string, label = ""): number {
  const lines = text.split("\n").filter((line) => line.startsWith(`${name}{`));
  const values = lines.filter((line) => line.includes(label)).map((line) => line.split(" ").at(-1));
  return values.reduce((sum, value) => sum + Number(value), 0);
}

test("counters and histograms have the text format of Prometheus", () => {
  const counter = new Metric("counter", "a_total", "Help.");
  counter.add({ name: 'a "b"\\\n' });
  counter.add({ name: 'a "b"\\\n' }, 2);
  expect(String(counter)).toBe(
    '# HELP a_total Help.\n# TYPE a_total counter\na_total{name="a \\"b\\"\\\\\\n"} 3\n',
  );
  const histogram = new Histogram("b_seconds", "Help.");
  for (const seconds of [0.0005, 0.001, 0.3, 9]) histogram.observe({ a: "b" }, seconds);
  expect(String(histogram).split("\n").slice(2)).toEqual([
    'b_seconds_bucket{a="b",le="0.0005"} 1',
    'b_seconds_bucket{a="b",le="0.002"} 2',
    'b_seconds_bucket{a="b",le="0.01"} 2',
    'b_seconds_bucket{a="b",le="0.05"} 2',
    'b_seconds_bucket{a="b",le="0.25"} 2',
    'b_seconds_bucket{a="b",le="1"} 3',
    'b_seconds_bucket{a="b",le="+Inf"} 4',
    'b_seconds_sum{a="b"} 9.3015',
    'b_seconds_count{a="b"} 4',
    "",
  ]);
});

test("the metrics of members show elections, proposals, writes and snapshots", async () => {
  const metrics = new Metrics();
  onTestFinished(() => metrics.stop());
  const cluster = await Cluster.start({ node: { snapshot: { everyEntries: 5 } } });
  const first = await cluster.leader();
  for (let nth = 0; nth < 10; nth += 1)
    await cluster.clock.settle(first.propose(Buffer.from(String(nth))));
  await cluster.agreement();
  const text = metrics.text();
  expect(valueOf(text, "quorate_elections_started_total")).toBeGreaterThan(0);
  expect(valueOf(text, "quorate_elections_won_total", first.id)).toBe(1);
  expect(valueOf(text, "quorate_leader")).toBe(1);
  expect(text.match(/^quorate_tolerated_failures.*/gm)).toEqual([
    `quorate_tolerated_failures{member="${first.id}"} 1`,
  ]);
  expect(valueOf(text, "quorate_proposals_total", first.id)).toBe(10);
  expect(valueOf(text, "quorate_proposals_total")).toBe(10);
  expect(valueOf(text, "quorate_term", first.id)).toBe(first.status().currentTerm);
  expect(valueOf(text, "quorate_applied_index", first.id)).toBeGreaterThan(10);
  expect(valueOf(text, "quorate_turn_duration_seconds_count")).toBeGreaterThan(10);
  expect(valueOf(text, "quorate_sync_duration_seconds_count")).toBeGreaterThan(10);
  expect(valueOf(text, "quorate_written_bytes_total")).toBeGreaterThan(1000);
  expect(valueOf(text, "quorate_snapshots_total", "taken")).toBeGreaterThan(2);

  const late = new Metrics();
  onTestFinished(() => late.stop());
  await cluster.clock.settle(first.propose(Buffer.from("late")));
  expect(valueOf(late.text(), "quorate_proposals_total")).toBe(1);

  // The first subscriber of all must not get what has happened before, either.
  late.stop();
  metrics.stop();
  await cluster.clock.settle(first.propose(Buffer.from("unseen")));
  const next = new Metrics();
  onTestFinished(() => next.stop());
  await cluster.clock.settle(first.propose(Buffer.from("seen")));
  expect(valueOf(next.text(), "quorate_proposals_total")).toBe(1);

  cluster.crash(first.id);
  const second = await cluster.leader(first);
  expect(valueOf(next.text(), "quorate_elections_won_total", second.id)).toBe(1);
  for (const { id } of cluster.running) await cluster.shutDown(id);
  expect(valueOf(next.text(), "quorate_leader", second.id)).toBe(0);
  expect(next.text()).not.toContain(`quorate_tolerated_failures{member="${second.id}"}`);

  const names = [...text.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name);
  const documented = [...readme.matchAll(/`(quorate_\w+)`/g)].map(([, name]) => name);
  const ofQueues = [
    "quorate_jobs",
    "quorate_jobs_finished_total",
    "quorate_jobs_undone_total",
    "quorate_workers",
  ];
  const ofLeader = [
    "quorate_backup_timestamp_seconds",
    "quorate_release_instances",
    "quorate_migration_rows",
    "quorate_migration_failed_rows",
    "quorate_index_conflicts",
  ];
  const ofTwoPhase = ["quorate_two_phase_unfinished", "quorate_two_phase_oldest_timestamp_seconds"];
  const ofDefinitions = ["quorate_active_version", "quorate_state_bytes"];
  expect(new Set(documented)).toEqual(
    new Set([...names, ...ofDefinitions, ...ofQueues, ...ofTwoPhase, ...ofLeader]),
  );
});

/** Runs the documented program that contains `text`. Returns its exports. */
async function documentedProgram(text: string): Promise<Record<string, () => Promise<string>>> {
  const programs = [...readme.matchAll(/```js\n([^]*?)```/g)].map(([, program = ""]) => program);
  const program = programs.find((each) => each.includes(text)) ?? "";
  // In the folder of the package, so that it can import the package by name.
  const folder = `${ROOT}/dist/readme-metrics`;
  mkdirSync(folder, { recursive: true });
  const path = `${folder}/${text}.mjs`;
  writeFileSync(path, program);
  try {
    return (await import(pathToFileURL(path).href)) as Record<string, () => Promise<string>>;
  } finally {
    rmSync(path);
  }
}

test("the documented programs for prom-client and OpenTelemetry get the metrics of members and clients", async () => {
  const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE);
  const reader = new PeriodicExportingMetricReader({ exporter });
  telemetry.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  onTestFinished(() => reader.shutdown());
  await documentedProgram("createHistogram");
  const { allMetrics } = await documentedProgram("prom-client");
  new Counter({ name: "orders_total", help: "Orders." }).inc();

  const basePort = await freeBasePort(2);
  const members = ["n1", "n2"].map((id, at) => ({ id, address: `127.0.0.1:${basePort + at}` }));
  const nodes = await Promise.all(
    members.map(({ id }) =>
      RaftNode.start({
        id,
        members,
        ...kvStore(),
        storage: memoryStorage(),
        transport: new TcpTransport(),
      }),
    ),
  );
  const client = Client.connect({ endpoints: members.map(({ address }) => address) });
  await Promise.all(Array.from({ length: 100 }, (_, n) => client.put(`key ${n}`, "value")));
  const leader = nodes.find((node) => node.status().role === "leader");
  await leader?.stop();
  await client.put("key", "value", { timeoutMs: 100 }).catch(() => undefined);
  await client.close();
  for (const node of nodes) await node.stop();

  const text = (await allMetrics?.()) ?? "";
  expect(text).toContain("\norders_total 1\n");
  // The puts share one log entry, but each of them counts.
  expect(valueOf(text, "quorate_proposals_total")).toBeGreaterThan(100);
  expect(valueOf(text, "quorate_lost_connections_total", `peer="${leader?.id}"`)).toBe(1);
  expect(valueOf(text, "quorate_client_retries_total")).toBeGreaterThan(0);
  const { resourceMetrics } = await reader.collect();
  const names = resourceMetrics.scopeMetrics.flatMap((scope) =>
    scope.metrics.map(({ descriptor }) => descriptor.name),
  );
  expect(names).toEqual(["quorate.sync.duration", "quorate.proposals"]);
});
