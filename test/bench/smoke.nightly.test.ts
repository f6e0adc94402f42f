/** Runs each section of the benchmark briefly. */

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import type { Results } from "../../bench/results.ts";
import { temporaryFolder, PROGRAM } from "../tools/cli/support.ts";
import { bench } from "./smoke.support.ts";
import { ROOT } from "../support/paths.ts";

/** Returns a package with the programs of this build in another place, and without the benchmark. */
async function movedBuild(): Promise<string> {
  const folder = await temporaryFolder();
  const manifest = await readFile(join(ROOT, "package.json"), "utf8");
  await writeFile(join(folder, "package.json"), manifest.replaceAll("dist/bundles/", "moved/"));
  await symlink(join(ROOT, "dist/bundles"), join(folder, "moved"));
  return folder;
}

test.each([
  "locks",
  "jobs",
  "failover-embed",
  "overload",
  "single-jobs",
  "workflows",
  "service-jobs",
  "library",
  "snapshots",
  "service-reads",
  "ycsb",
  "commands",
  "shop-queries",
  "shop-commands",
  "shop-mixed",
  "shop-instance",
  "shop-watches",
  "shop-migration",
  "adapters",
  "start",
  "footprint",
])("the section %s is measured", async (name) => {
  const args = `--only ${name} --clients 4 --json`;

  const { figures, failures } = JSON.parse(
    (await bench(await temporaryFolder(), args)).stdout,
  ) as Results;

  expect(failures).toEqual([]);
  expect([...new Set(figures.map(({ section }) => section))]).toEqual([name]);
});

test("another build is reached only through its package.json, and each build has two clusters", async () => {
  const args = "--only failover,start --json --against .";

  const { figures } = JSON.parse((await bench(await movedBuild(), args)).stdout) as Results;

  const rows = (name: string): string[] =>
    figures
      .filter(({ system }) => system === name)
      .map(({ section, what }) => `${section} ${what}`);
  expect(rows("other build")).toEqual(rows("quorate"));
  expect(rows("quorate")).toContain("failover failover in ms, killed");
  expect(rows("quorate")).toContain("start restart: ms until the first write");
  const signs = figures.map(({ clusters }) => clusters.flat().map(Math.sign).join());
  expect(new Set(signs)).toEqual(new Set(["1,1"]));
});

test("--rtt adds one round trip to a write", async () => {
  const args = "--only writes --clients 1 --rtt 200 --seconds 1 --warm-up 0.0001 --json";

  const { figures, failures } = JSON.parse(
    (await bench(await temporaryFolder(), args)).stdout,
  ) as Results;

  const median = figures.find(({ what }) => what === "median latency in ms")?.clusters[0]?.[0];
  expect(failures).toEqual([]);
  expect(median).toBeGreaterThan(195);
  expect(median).toBeLessThan(395);
});

test("library measures each load with etcd's Raft library, and names its version", async ({
  skip,
}) => {
  skip(!existsSync("/usr/share/gocode/src/go.etcd.io/etcd/raft"), "Debian's sources are missing");
  const args = [PROGRAM, ..."bench --quick --only library --json".split(" ")];
  const options = { cwd: await temporaryFolder(), env: { ...process.env, BENCH_ETCD_RAFT: "" } };

  const { stdout } = await promisify(execFile)(process.execPath, args, options);

  const { figures, failures, errors, versions } = JSON.parse(stdout) as Results;
  const loadsOf = (name: string): string[] =>
    figures
      .filter(({ system, what }) => system === name && what === "commands/s")
      .filter(({ clusters }) => clusters.flat().every((rate) => rate > 0))
      .map(({ load }) => `${load?.count} ${load?.unit}`);
  expect([failures, errors]).toEqual([[], []]);
  expect(loadsOf("etcd-io/raft")).toEqual(["1 callers", "64 callers", "64 callers with 16 KiB"]);
  expect(loadsOf("with a class")).toEqual(loadsOf("etcd-io/raft"));
  expect(versions["etcd-io/raft"]).toMatch(/^3\.\d+/);
});
