/** Section `library`: a counter with `replicate` and with hashicorp/raft, and a bank. Most callers are in the leader's process, as hashicorp/raft requires. */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { scratchFolder } from "../../sim/simulator/util/scratch.ts";
import type { Clusters } from "../clusters.ts";
import { PACKAGE_FOLDER, programPath } from "../files.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run, Workload } from "../run.ts";
import { variantOf, type System } from "../system.ts";
import { measureOwnState } from "./own-state.ts";

/** Debian's packages, by the name in the report. */
const PACKAGES = {
  "hashicorp/raft": "golang-github-hashicorp-raft-dev",
  "raft-boltdb": "golang-github-hashicorp-raft-boltdb-dev",
  Go: "golang-go",
};

/** The loads of a service that has other work, or that reads. Only `replicate` has them. */
const IN_SERVICE: readonly Workload[] = [
  inService("commands", 1, "callers in a busy service", { turnMs: 2 }),
  inService("commands", 16, "callers in a busy service", { turnMs: 2 }),
  inService("commands with a local read", 1, "callers on a follower", {
    atFollower: true,
    thenReads: true,
  }),
  inService("linearizable reads", 16, "readers", { operation: "get" }),
];

export async function measureLibrary(run: Run, clusters: Clusters): Promise<void> {
  const { stateMachine, isBrief } = run.plan;
  const clustersOf = (subject: string) => {
    const command = [process.execPath, programPath("quorate/replicated-member.js"), subject];
    return clusters.ofEachBuild((build) => EmbeddedSystem.start(build, 3, { command }));
  };
  if (stateMachine !== undefined) return measureOwnState(run, clusters, stateMachine);
  if (isBrief) return measureCalls(run, await clustersOf("counter"), "Raft alone: commands");
  const hashicorp = await hashicorpOf(clusters);
  const counters = await clustersOf("counter");
  const systems = [...hashicorp, ...counters];
  if (clusters.compared.otherBuild === undefined)
    for (const each of await clustersOf("level"))
      systems.push(variantOf(each, "with levelStorage", {}));
  await measureCalls(run, systems, "commands");
  for (const workload of IN_SERVICE) await run.measureLoad(counters, workload);
  await clusters.stop();
  // With the same unit, the latencies of both state machines would count as one figure.
  await measureCalls(run, await clustersOf("bank"), "transfers", "bank customers");
}

async function measureCalls(
  run: Run,
  systems: readonly System[],
  what: string,
  unit = "callers",
): Promise<void> {
  for (const count of run.plan.clients) {
    const job = { concurrency: count, connections: 1 };
    await run.measureLoad(systems, { what, load: { count, unit }, job });
  }
}

function inService(what: string, count: number, unit: string, job: Workload["job"]): Workload {
  return { what, load: { count, unit }, job: { ...job, concurrency: count, connections: 1 } };
}

async function hashicorpOf(clusters: Clusters): Promise<System[]> {
  if (clusters.compared.otherBuild !== undefined) return [];
  const execute = promisify(execFile);
  const program = join(scratchFolder("bench-hashicorp"), "member");
  try {
    const env = { ...process.env, GO111MODULE: "off", GOPATH: "/usr/share/gocode" };
    const cwd = join(PACKAGE_FOLDER, "bench/hashicorp/member");
    await execute("go", ["build", "-o", program, "."], { env, cwd });
    for (const [name, debian] of Object.entries(PACKAGES))
      clusters.versions[name] = (
        await execute("dpkg-query", ["-Wf", "${source:Upstream-Version}", debian])
      ).stdout;
  } catch {
    const names = Object.values(PACKAGES).join(" ");
    clusters.hints.add(`To compare with hashicorp/raft, run \`apt install ${names}\`.`);
    return [];
  }
  const starting = EmbeddedSystem.start(THIS_BUILD, 3, { command: [program] });
  return (await clusters.add(starting)).map((system) => ({
    ...variantOf(system, "hashicorp/raft", {}),
    isNative: true,
  }));
}
