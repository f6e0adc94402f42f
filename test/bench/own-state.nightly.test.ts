/** `--state-machine` with files that strain the benchmark itself. */

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Results } from "../../bench/results.ts";
import { temporaryFolder } from "../tools/cli/support.ts";
import { bench } from "./smoke.support.ts";

const COUNTER = `export const stateMachine = { name: "n", initial: { n: 0 }, commands: { add: (s) => (s.n += 1) } };`;
const ADD = `export const workload = ({ propose }) => propose("add");`;

/** Resolves with the output, whatever the exit code is. */
async function outputOf(code: string, args: string): Promise<string> {
  const folder = await temporaryFolder();
  await writeFile(join(folder, "own.mjs"), code);
  const ended = await bench(folder, `--state-machine own.mjs ${args}`).catch(
    (error: { stdout: string }) => error,
  );
  return ended.stdout;
}

test("a cluster holds a rate of two calls per second", async () => {
  const { figures } = JSON.parse(await outputOf(COUNTER + ADD, "--rate 2 --json")) as Results;

  const values = Object.fromEntries(figures.map(({ what, clusters }) => [what, clusters[0]?.[0]]));
  expect(values["calls of workload/s"]).toBeCloseTo(2, 1);
  expect(values["longest call in ms while saving and comparing"]).toBeGreaterThan(0);
});

test("a workload that waits for nothing comes to its end", async () => {
  expect(await outputOf(`${COUNTER} export function workload() {}`, "--clients 2")).toContain(
    "failover in ms, killed",
  );
});

test("a start that fails on one member ends all of them", async () => {
  const transport = `export function transport({ id }) { if (id === "n1") throw new Error("no line"); }`;

  expect(await outputOf(COUNTER + ADD + transport, "--clients 2")).toContain("no line");
});

test("a snapshot that costs the leadership is reported with the other figures", async () => {
  const code = `let leads = false;
    export const stateMachine = () => ({
      apply: (all) => all.map(() => 0), query() {}, async restore() {},
      async *snapshot() { if (leads) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000); },
    });
    export const setUp = () => void (leads = true);
    export const workload = ({ propose }) => propose(Uint8Array.of(1));`;

  const output = await outputOf(code, "--rate 20");

  expect(output).toContain("has cost the leader its role");
  expect(output).toMatch(/longest stall of a member in ms *\| *[1-9]/);
});
