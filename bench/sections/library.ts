/**
 * Section `library`: a counter and large texts with `replicate` and with libraries in Go, and a bank. Most callers are in the leader's
 * process, as those libraries require.
 */

import type { Clusters } from "../clusters.ts";
import { programPath } from "../files.ts";
import { buildGoPeers, type GoPeer } from "../go-peers.ts";
import { THIS_BUILD } from "../quorate/build.ts";
import { EmbeddedSystem } from "../quorate/embedded-cluster.ts";
import type { Run, Workload } from "../run.ts";
import { variantOf, type System, type SystemName } from "../system.ts";
import { measureOwnState } from "./own-state.ts";

/** Commands that each store a text under one of 1,000 keys. */
const TEXTS = { concurrency: 64, connections: 1, valueBytes: 16 * 1024, keys: 1000 };
const WARM_UP_TEXTS = 20_000;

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
  if (stateMachine !== undefined) return measureOwnState(run, clusters, stateMachine);
  const ours = (subject: string) => clustersOf(clusters, subject);
  if (isBrief) return measureCalls(run, await ours("counter"), "Raft alone: commands");
  // With another build, the columns are the builds, so a class gets its own rows.
  const hasOtherBuild = clusters.compared.otherBuild !== undefined;
  const peers = hasOtherBuild ? [] : await buildGoPeers(clusters);
  const variant = async (subject: string, name: SystemName) =>
    hasOtherBuild ? [] : (await ours(subject)).map((each) => variantOf(each, name, {}));
  const others = async (subject: string) => [
    ...(await peersOf(clusters, peers, subject)),
    ...(await variant(`${subject} class`, "with a class")),
  ];

  const counters = await ours("counter");
  const systems = [...counters, ...(await others("counter"))];
  systems.push(...(await variant("level", "with levelStorage")));
  await measureCalls(run, systems, "commands");
  for (const workload of IN_SERVICE) await run.measureLoad(counters, workload);
  await clusters.stop();
  await measureTexts(run, [...(await ours("texts")), ...(await others("texts"))], "callers");
  await clusters.stop();
  // With the same unit, the latencies of two state machines would count as one figure.
  if (hasOtherBuild) {
    await measureCalls(run, await ours("counter class"), "commands", "callers of a class");
    await clusters.stop();
    await measureTexts(run, await ours("texts class"), "callers of a class");
    await clusters.stop();
  }
  await measureCalls(run, await ours("bank"), "transfers", "bank customers");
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

/** Has its own warm-up, because the usual one would write gigabytes. */
async function measureTexts(run: Run, systems: readonly System[], unit: string): Promise<void> {
  const load = { count: TEXTS.concurrency, unit: `${unit} with 16 KiB` };
  for (const system of systems) await run.warmUp(system, TEXTS, WARM_UP_TEXTS);
  await run.measureWarm(systems, { what: "commands", load, job: TEXTS });
}

function clustersOf(clusters: Clusters, subject: string): Promise<System[]> {
  const command = [process.execPath, programPath("quorate/replicated-member.js"), subject];
  return clusters.ofEachBuild((build) => EmbeddedSystem.start(build, 3, { command }));
}

async function peersOf(
  clusters: Clusters,
  peers: readonly GoPeer[],
  subject: string,
): Promise<System[]> {
  const systems: System[] = [];
  for (const { name, program } of peers) {
    const starting = EmbeddedSystem.start(THIS_BUILD, 3, { command: [program, subject] });
    for (const system of await clusters.add(starting))
      systems.push({ ...variantOf(system, name, {}), isNative: true });
  }
  return systems;
}
