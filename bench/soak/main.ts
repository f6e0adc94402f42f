/** `npm run soak -- [MINUTES]`: checks that services do not grow under a steady load, and shrink after a burst. Needs Linux. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { freeBasePort } from "../../src/tools/cli/local-cluster/cluster.ts";
import { median } from "../statistics.ts";
import { judge, measure, plots } from "./report.ts";
import type { Sample } from "./report.ts";
import { burst, check, checkEnd, fillCaches, round, startService, visit } from "./workload.ts";
import type { Service } from "./workload.ts";

const ROUND_MS = 1800;
const ROUNDS_PER_VISIT = 4;

const minutes = Number(process.argv[2] ?? 60);
assert(minutes >= 1, `the number of minutes must be at least 1, got ${process.argv[2]}`);
const restartMinutes = Math.min(3, minutes / 3);
/** Each quarter of a short run needs samples, too. */
const roundsPerSample = Math.min(12, Math.floor(2 * minutes));

const folder = mkdtempSync(join(tmpdir(), "quorate-soak-"));
console.log(`The plots are in soak.html. A wrong result leaves the data in ${folder}.`);
const port = await freeBasePort(3);
const endpoints = [0, 1, 2].map((at) => `127.0.0.1:${port + at}`);
const peers = endpoints.map((address, at) => `n${at + 1}=${address}`).join();
const start = (id: string) => startService(id, join(folder, id), peers);

/** The services that take calls. The first leader and one follower stay in front, and are never restarted. */
const running: Service[] = [];
for (const service of await Promise.all(["n1", "n2", "n3"].map(start)))
  running[(await service.call("leads")) ? "unshift" : "push"](service);
const watched = running.slice(0, 2);
const leader = running[0] as Service;
const term = await leader.call("term");
await fillCaches(running);

const began = performance.now();
const now = (): number => (performance.now() - began) / 60_000;
const samples: Sample[] = [];
const latencies = new Map(watched.map((service) => [service, [] as number[]]));
const background: Promise<void>[] = [];
let [rounds, visits, restarts] = [0, 0, 0];

await runUntil(minutes);
await burst(running);
await sample();
await runUntil(now() + Math.min(5, minutes));
await sample();
const { table, hasPassed } = judge(samples, minutes);
console.log(table);

// After an election, the table would compare different roles.
check("the term", await leader.call("term"), term);
for (const service of watched) await checkEnd(rounds, service);
check("the states of the members", await leader.call("verify"), ["equal", "equal", "equal"]);
await Promise.all(running.map((service) => service.kill()));
rmSync(folder, { recursive: true });
console.log(`\nNo wrong result in ${rounds} rounds, ${visits} clients and ${restarts} restarts.`);
process.exitCode = hasPassed ? 0 : 1;

async function runUntil(minute: number): Promise<void> {
  while (now() < minute) {
    const pause = delay(ROUND_MS);
    if (running.length === 3 && now() > (restarts + 1) * restartMinutes) background.push(restart());
    rounds += 1;
    const pick = (offset: number) => running[(rounds + offset) % running.length] as Service;
    const writer = pick(0);
    const writeMs = await round(rounds, writer, pick(1));
    latencies.get(writer)?.push(writeMs);
    if (rounds % ROUNDS_PER_VISIT === 0)
      background.push(visit((visits += 1), endpoints, visits % 2 === 0));
    if (rounds % roundsPerSample === 0) await sample();
    await pause;
  }
  await Promise.all(background.splice(0));
}

/** Restarts the third service, in turns after a crash and after an orderly stop. */
async function restart(): Promise<void> {
  const service = running.pop() as Service;
  if ((restarts += 1) % 2 === 0) await service.call("close");
  await service.kill();
  running.push(await start(service.id));
}

async function sample(): Promise<void> {
  for (const [at, service] of watched.entries()) {
    const [name, minute] = [at === 0 ? "leader" : "follower", now()];
    const latency = median(latencies.get(service)?.splice(0) ?? []) || undefined;
    // After the burst, the memory must return without forced collections, as in a real service.
    samples.push({ name, minute, latency, ...(await measure(service, minute < minutes)) });
  }
  writeFileSync("soak.html", plots(samples));
  writeFileSync("soak.json", JSON.stringify(samples));
}
