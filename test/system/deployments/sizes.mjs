/**
 * Measures what more instances cost: `npm run tool -- instances`. One outside client writes with 64 callers to clusters of 3, 6 and 12
 * instances in turns. All instances share this host, so the leader's processor time says more than the rate. See `platform.mjs`.
 */

import { readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import * as platform from "./platform.mjs";

const [SIZES, ROUNDS, CALLERS, DURATION_MS] = [[3, 6, 12], 5, 64, 4000];
const VALUE = "x".repeat(100);
const { db, instanceOf, running } = platform;
const options = { environment: { IDLE: "1" } };

/** Returns the processor time of all threads of an instance in milliseconds. Linux counts it in hundredths of a second. */
function processorMs({ child }) {
  const fields = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1].split(" ");
  return 10 * (Number(fields[11]) + Number(fields[12]));
}

async function write() {
  const end = performance.now() + DURATION_MS;
  let count = 0;
  const call = async () => {
    while (performance.now() < end) await db.put(`key/${(count += 1) % 10_000}`, VALUE);
  };
  await Promise.all(Array.from({ length: CALLERS }, call));
  return count;
}

async function measure(size) {
  const learners = (await platform.members()).filter(({ learner }) => learner).map(instanceOf);
  await platform.stop(learners.slice(size - 3));
  await platform.allReady(platform.startMany(size - running.size, options));
  await write();
  const leader = instanceOf(await db.waitForLeader());
  const before = processorMs(leader);
  const writes = await write();
  const busy = processorMs(leader);
  await pause(DURATION_MS);
  return {
    "writes/s": (1000 * writes) / DURATION_MS,
    "leader µs/write": (1000 * (busy - before)) / writes,
    "idle leader ms/s": (1000 * (processorMs(leader) - busy)) / DURATION_MS,
  };
}

await platform.bootstrap(3, options);
const results = new Map(SIZES.map((size) => [size, []]));
for (let round = 0; round < ROUNDS; round += 1)
  for (const [size, all] of results) all.push(await measure(size));

const rows = [...results].map(([size, all]) => {
  const cells = Object.keys(all[0]).map((name) => {
    const sorted = all.map((each) => Math.round(each[name])).toSorted((a, b) => a - b);
    return [name, `${sorted[ROUNDS >> 1]} (${sorted[0]} to ${sorted.at(-1)})`];
  });
  return [`${size} instances`, Object.fromEntries(cells)];
});
console.table(Object.fromEntries(rows));
process.exit(0);
