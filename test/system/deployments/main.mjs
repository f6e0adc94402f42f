/** Replaces all instances of a service again and again: `npm run tool -- deployments [DEPLOYMENTS]`. See `platform.mjs`. */

import assert from "node:assert/strict";
import * as platform from "./platform.mjs";

const { allReady, orders, running, startMany } = platform;
const DEPLOYMENTS = Number(process.argv[2] ?? 20);

let longestStop = 0;
const start = (count) => allReady(startMany(count));
const stop = async (instances) => {
  longestStop = Math.max(longestStop, await platform.stop(instances));
};

async function killVoter() {
  const seconds = await platform.disturb(async () => {
    await platform.kill((await platform.voters()).slice(0, 1).map(platform.instanceOf));
    return await platform.untilWhole();
  });
  console.log(`  a killed voter was replaced after ${seconds} s`);
  assert(seconds <= 15);
  await start(1);
}

console.log(await platform.bootstrap(5));
for (let round = 1; round <= DEPLOYMENTS; round += 1) {
  const old = [...running];
  let [swaps, voters] = [0, await platform.voters()];
  // Even rounds start all new instances at once, and odd rounds one after the other.
  for (const group of round % 2 === 0 ? [old] : old.map((each) => [each])) {
    await start(group.length);
    await stop(group);
    const before = voters.map(({ id }) => id);
    voters = await platform.voters();
    swaps += voters.filter(({ id }) => !before.includes(id)).length;
  }
  if (round % 5 === 2) await killVoter();
  if (round % 10 === 3) {
    await stop([...running].slice(3));
    await start(9);
    await stop([...running].slice(0, 9));
    await start(2);
  }
  await platform.untilTidy();
  const { acknowledged, failures } = orders;
  console.log(
    `deployment ${round}: ${swaps} swaps, ${acknowledged.length} orders, ${failures.length} failures`,
  );
}
await platform.audit();
console.log(`${platform.summary()}\nthe longest stop took ${longestStop} s`);
process.exit(0);
