/** `npm run tool -- soak [MINUTES]`: checks that services do not grow under a steady load, and shrink after a burst. Needs Linux. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { MemberClient } from "../../src/raft/client/index.ts";
import { freeBasePort } from "../ports.ts";
import { median } from "../statistics.ts";
import { judge, measure, plots, type Sample } from "./report.ts";
import { burst, check, checkEnd, fillCaches, round, startService, visit } from "./workload.ts";
import type { Service } from "./workload.ts";

const ROUND_MS = 1800;
const ROUNDS_PER_VISIT = 4;

const minutes = Number(process.argv[2] ?? 60);
assert(minutes >= 1, `the number of minutes must be at least 1, got ${process.argv[2]}`);
/** Deployments and crashes take turns. */
const changeMinutes = Math.min(1.5, minutes / 4);
/** Each quarter of a short run needs samples, too. */
const roundsPerSample = Math.min(12, Math.floor(2 * minutes));

const folder = mkdtempSync(join(tmpdir(), "quorate-soak-"));
console.log(`The plots are in soak.html. A wrong result leaves the data in ${folder}.`);
const port = await freeBasePort(3);
const endpoints = [0, 1, 2].map((at) => `127.0.0.1:${port + at}`);
const start = (id: string, address: string) =>
  startService(id, join(folder, id), address, endpoints.join());
let instances = 0;
const launch = (address: string) => start(`n${(instances += 1)}`, address);

/**
 * The services that take calls. The first leader and one follower stay in front, and are never restarted or replaced. So they show what
 * grows with time, and with each member that comes and goes.
 */
const running: Service[] = [];
const initialMembers = await Promise.all(endpoints.map(launch));
const operator = MemberClient.connect(endpoints[0] as string);
await operator.bootstrap();
await operator.close();
for (const service of initialMembers) {
  await service.ready;
  running[(await service.call("leads")) ? "unshift" : "push"](service);
}
await add(launch(await freeAddress()));
const watched = running.slice(0, 2);
const leader = running[0] as Service;
const term = await leader.call("term");
await fillCaches(running);

const began = performance.now();
const now = (): number => (performance.now() - began) / 60_000;
const samples: Sample[] = [];
const latencies = new Map(watched.map((service) => [service, [] as number[]]));
const background: Promise<void>[] = [];
let [rounds, visits, deployments, crashes] = [0, 0, 0, 0];
let lastRound: Promise<unknown> | undefined;
let isChanging = false;
/** The round of the last sample. */
let sampledAt = 0;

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
check("the members", await leader.call("members"), running.map(({ id }) => id).toSorted());
check(
  "the states of the members",
  await leader.call("verify"),
  running.map(() => "equal"),
);
await Promise.all(running.map((service) => service.kill()));
rmSync(folder, { recursive: true });
const changes = `${deployments} deployments and ${crashes} crashes`;
console.log(`\nNo wrong result in ${rounds} rounds, with ${visits} clients, ${changes}.`);
process.exitCode = hasPassed ? 0 : 1;

async function runUntil(minute: number): Promise<void> {
  while (now() < minute) {
    const pause = delay(ROUND_MS);
    const isDue = !isChanging && now() > (deployments + crashes + 1) * changeMinutes;
    // A sample during a change would include a snapshot that is being sent, and make some peaks higher than others.
    if (isDue || (!isChanging && rounds >= sampledAt + roundsPerSample)) await sample();
    if (isDue) {
      isChanging = true;
      const change = deployments > crashes ? crash() : deploy();
      background.push(change.finally(() => (isChanging = false)));
    }
    rounds += 1;
    const pick = (offset: number) => running[(rounds + offset) % running.length] as Service;
    const writer = pick(0);
    lastRound = round(rounds, writer, pick(1)).then((ms) => latencies.get(writer)?.push(ms));
    await lastRound;
    if (rounds % ROUNDS_PER_VISIT === 0)
      background.push(visit((visits += 1), endpoints, visits % 2 === 0));
    await pause;
  }
  await Promise.all(background.splice(0));
}

/** Replaces the services that are not watched, one after the other. A new one has a new name and address, and an empty disk. */
async function deploy(): Promise<void> {
  deployments += 1;
  for (const old of running.slice(watched.length)) {
    await add(launch(await freeAddress()));
    await drain(old);
    // A voter first hands over its vote.
    await old.call("close");
    await old.kill();
    rmSync(old.data, { recursive: true });
  }
}

/** Kills a service that is not watched, and starts it again with its disk. */
async function crash(): Promise<void> {
  const service = running.at(-1 - ((crashes += 1) % 2)) as Service;
  await drain(service);
  await service.kill();
  await add(start(service.id, service.address));
}

async function add(starting: Promise<Service>): Promise<void> {
  const service = await starting;
  await service.ready;
  running.push(service);
}

/** Sends no more calls to a service, and waits for those that it has. */
async function drain(service: Service): Promise<void> {
  running.splice(running.indexOf(service), 1);
  await lastRound;
}

async function freeAddress(): Promise<string> {
  return `127.0.0.1:${await freeBasePort(1)}`;
}

async function sample(): Promise<void> {
  sampledAt = rounds;
  for (const [at, service] of watched.entries()) {
    const [name, minute] = [at === 0 ? "leader" : "follower", now()];
    const latency = median(latencies.get(service)?.splice(0) ?? []) || undefined;
    // After the burst, the memory must return without forced collections, as in a real service.
    samples.push({ name, minute, latency, ...(await measure(service, minute < minutes)) });
  }
  writeFileSync("soak.html", plots(samples));
  writeFileSync("soak.json", JSON.stringify(samples));
}
