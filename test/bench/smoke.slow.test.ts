/** Very short runs of `quorate bench`: its processes start, measure and end. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text as streamText } from "node:stream/consumers";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import type { Results } from "../../bench/results.ts";
import { temporaryFolder, PROGRAM } from "../tools/cli/support.ts";
import { installedCopy } from "../package/bundles.ts";
import { bench } from "./smoke.support.ts";
import { ROOT } from "../support/paths.ts";

test("the default run prints one table, says how to get etcd and Redis, and writes the page", async () => {
  const folder = await temporaryFolder();

  const { stdout, stderr } = await bench(folder, "--clients 1");

  expect(stdout.match(/^\| \w[^|]*\w/gm)).toEqual([
    "| writes/s, 1 client",
    "| reads/s, 1 client",
    "| median latency in ms, 500 writes/s",
    "| p99 latency in ms, 500 writes/s",
    "| failover in ms, killed",
    "| failover in ms, frozen",
    "| Raft alone: commands/s, 1 caller",
  ]);
  expect(stdout).toMatch(/apt install etcd-server.*\n.*apt install redis-server/);
  expect(stdout).not.toContain("failed");
  expect(stderr).toContain("failover (4 of 6)");
  expect(await readFile(join(folder, "bench.html"), "utf8")).toContain("<svg ");
});

test("a library is found in the project of the current folder, and a missing one gives a hint", async () => {
  const cwd = await temporaryFolder();
  await mkdir(join(cwd, "node_modules"));
  await symlink(join(ROOT, "node_modules/keyv"), join(cwd, "node_modules/keyv"));
  const args = [await installedCopy(), "bench", "--quick", "--only", "adapters"];

  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, env: {} });

  expect(stdout).toMatch(/`npm install --save-dev socket\.io@[\d.]+ socket\.io-adapter@[\d.]+`/);
  expect(stdout).toContain("`npx quorate bench --quick --only adapters` took");
});

test("--against refuses a folder without quorate", async () => {
  await expect(bench(await temporaryFolder(), "--against .")).rejects.toMatchObject({
    code: 2,
    stderr: expect.stringContaining("--against takes a folder with the package.json") as string,
  });
});

test("figures are printed even if the HTML page cannot be written", async ({ skip }) => {
  skip(!existsSync("/dev/full"), "there is no device here that is always full");
  await expect(
    bench(ROOT, "--only footprint --entries 100 --report /dev/full"),
  ).rejects.toMatchObject({
    code: 2,
    stdout: expect.stringContaining("MiB of a member, 100 keys") as string,
    stderr: expect.stringContaining("ENOSPC") as string,
  });
});

test("a temporary folder that does not exist is refused at the start", async () => {
  const options = { cwd: await temporaryFolder(), env: { TMPDIR: "/nonexistent" } };

  const ended = promisify(execFile)(process.execPath, [PROGRAM, "bench", "--quick"], options);

  await expect(ended).rejects.toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/^The temporary folder cannot be used: ENOENT.*TMPDIR/) as string,
  });
  expect(await readdir(options.cwd)).toEqual([]);
});

test("closing the terminal leaves no temporary folder", async () => {
  const folder = await temporaryFolder();
  const running = spawn(process.execPath, [PROGRAM, "bench", "--only", "writes"], {
    cwd: folder,
    env: { ...process.env, TMPDIR: folder, PATH: "" },
    stdio: ["ignore", "ignore", "pipe"],
  });
  const ended = once(running, "exit");
  for await (const text of running.stderr.setEncoding("utf8"))
    if (String(text).includes("warming up")) running.kill("SIGHUP");
  await ended;
  expect(await readdir(folder)).toEqual([]);
});

test.each(["SIGINT", "SIGTERM"] as const)(
  "a run that %s stops prints what it has measured, and writes the page",
  async (signal) => {
    const folder = await temporaryFolder();
    const args = "bench --quick --only library --clients 1,2 --seconds 1".split(" ");
    const running = spawn(process.execPath, [PROGRAM, ...args], {
      cwd: folder,
      env: { ...process.env, TMPDIR: folder, PATH: "" },
    });
    const [ended, stdout] = [once(running, "exit"), streamText(running.stdout)];

    for await (const line of createInterface(running.stderr))
      if (line.endsWith("commands, 2 callers")) running.kill(signal);

    expect(await ended).toEqual([130, null]);
    expect(await stdout).toMatch(/commands\/s, 1 caller *\| *[1-9]/);
    expect(await stdout).toContain("The run was stopped in library (1 of 1)");
    expect(await stdout).not.toContain("transfers");
    expect(await readdir(folder)).toEqual(["bench.html"]);
  },
);

test("--state-machine measures a user's definition with its storage, and names a missing export", async () => {
  const folder = await temporaryFolder();
  const machine = `import { memoryStorage } from "${ROOT}dist/bundles/src/raft/index.js";
    export const storage = () => (console.debug({ opened: true }), process.stdout.write("."), memoryStorage());
    setInterval(() => undefined, 1000);
    export const stateMachine = { name: "list", initial: [], commands: { set: (all, n) => (all[n] = n), size: (all) => all.length } };`;
  await writeFile(join(folder, "half.mjs"), machine);
  await writeFile(
    join(folder, "whole.mjs"),
    `${machine} export const workload = ({ propose, random }) => propose("set", random.below(3));`,
  );

  const { stdout } = await bench(folder, "--clients 2 --state-machine whole.mjs");

  expect(stdout).toMatch(/calls of workload\/s, 2 callers *\| *[1-9]/);
  expect(stdout).not.toContain("failed");
  expect(stdout).toMatch(/failover in ms, killed *\| *[1-9]/);
  expect(stdout).toContain("To measure a restart");
  await expect(bench(folder, "--state-machine half.mjs")).rejects.toMatchObject({
    stdout: expect.stringContaining("must export"),
  });
});

test("--state-machine fails if a follower dies", async () => {
  const folder = await temporaryFolder();
  // Only the leader runs the workload. The first follower that applies a command ends.
  const machine = `import { mkdirSync } from "node:fs";
    let leads = false;
    const isFirst = () => { try { return !mkdirSync(${JSON.stringify(join(folder, "died"))}); } catch { return false; } };
    export const stateMachine = () => ({
      apply: (commands) => commands.map(() => void (!leads && isFirst() && process.exit(1))),
      query() {}, async *snapshot() {}, async restore() {},
    });
    export const workload = ({ propose }) => ((leads = true), propose(Uint8Array.of(1)));`;
  await writeFile(join(folder, "dying.mjs"), machine);

  await expect(bench(folder, "--clients 2 --state-machine dying.mjs")).rejects.toMatchObject({
    code: 1,
    stdout: expect.stringContaining("has ended"),
  });
});

test("--state-machine sets up a state, keeps a rate, and reports its memory, its stall, a restart and a failover", async () => {
  const [folder, rate, stallMs, mib] = [await temporaryFolder(), 40, 70, 24];
  await writeFile(
    join(folder, "large.mjs"),
    `import { Refusal } from "${ROOT}dist/bundles/src/raft/index.js";
    let calls = 0;
    export const stateMachine = { name: "large", initial: { rows: [] }, commands: {
      fill: ({ rows }) => void rows.push(String(rows.length % 10).repeat(2 ** 20)),
      use({ rows }, call) {
        if (rows.length !== ${mib}) throw new Error("the state is not set up");
        if (call === 3) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${stallMs});
        throw new Refusal("TAKEN");
      },
    } };
    export async function setUp({ propose }) { for (let n = 0; n < ${mib}; n += 1) await propose("fill"); }
    export const workload = ({ propose }) => propose("use", (calls += 1));`,
  );

  const { stdout } = await bench(
    folder,
    `--state-machine large.mjs --rate ${rate} --seconds 2 --json`,
  );

  const { figures, failures, errors } = JSON.parse(stdout) as Results;
  const values = Object.fromEntries(figures.map(({ what, clusters }) => [what, clusters[0]?.[0]]));
  expect([failures, errors]).toEqual([[], []]);
  expect(values["calls of workload/s"]).toBeGreaterThan(rate / 2);
  expect(values["calls of workload/s"]).toBeLessThan(rate * 2);
  expect(values["longest stall of a member in ms"]).toBeGreaterThanOrEqual(stallMs);
  expect(values["live heap of a member in MiB"]).toBeGreaterThan(mib);
  expect(values["peak memory of a member in MiB"]).toBeGreaterThan(mib);
  expect(values["longest call in ms while saving and comparing"]).toBeGreaterThan(0);
  expect(values["restart of a killed member in ms"]).toBeGreaterThan(0);
  expect(values["failover in ms, killed"]).toBeGreaterThan(0);
});

test("--state-machine also measures a full state machine, and refuses a rate that it cannot use", async () => {
  const folder = await temporaryFolder();
  await writeFile(
    join(folder, "full.mjs"),
    `export const stateMachine = () => ({ apply: (all) => all.map(() => 0), query() {}, async *snapshot() {}, async restore() {} });
    export const workload = ({ propose }) => propose(Uint8Array.of(1));`,
  );

  const { stdout } = await bench(folder, "--state-machine full.mjs --rate 20");

  expect(stdout).toMatch(/restart of a killed member in ms *\| *[1-9]/);
  for (const args of [
    "--rate 5",
    "--state-machine full.mjs --rate 0",
    "--state-machine full.mjs --rate 5 --clients 2",
  ])
    await expect(bench(folder, args)).rejects.toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/^--rate /),
    });
});
