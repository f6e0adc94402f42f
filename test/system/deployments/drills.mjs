/**
 * Takes a cluster with `discover` through one accident after the other: `npm run tool -- healing [PATTERN FOR TITLES]`. Each drill begins
 * with five instances under load. See `platform.mjs`.
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { NAME_DRILLS } from "./name-drills.mjs";
import * as platform from "./platform.mjs";

const { allReady, disturb, instanceOf, kill, NAME, orders, quorate, running } = platform;
const { seconds, shell, start, startMany, stop, until, untilTidy, untilWhole } = platform;

const voters = async () => (await platform.voters()).map(instanceOf);
const learners = async () => (await platform.members()).filter((m) => m.learner).map(instanceOf);
const leader = async () => instanceOf(await platform.db.waitForLeader());
const follower = async () => {
  const first = await leader();
  return (await voters()).find((each) => each !== first);
};
const voterIds = async () => (await platform.voters()).map(({ id }) => id).toSorted();
const zones = async () => new Set((await voters()).map(({ zone }) => zone));
const allRun = (instances) => Promise.all(instances.map(({ runs }) => runs));

/** Lets the time pass in which a cluster would change its members or bootstrap itself, if it were going to. */
const watch = () => pause(13_000);

function within(limit, actual) {
  assert(actual <= limit, `it took ${actual} s instead of ${limit}`);
  return `${actual.toFixed(1)} s`;
}

async function assertNoCluster(instances) {
  await watch();
  for (const { host } of instances) {
    const status = () => quorate("status", "--json", "--endpoints", `${host}:7000`);
    await until(`${host} has no cluster`, async () => (await status()).includes('"clusterUid":""'));
  }
}

/** Replaces all instances by `count` new ones. */
async function redeploy(count, options) {
  const [old, fresh] = [[...running], startMany(count, options)];
  await allReady(fresh);
  await stop(old);
  await untilTidy();
  return fresh;
}

/** Makes a voter unhealthy, and returns when a learner has its vote and the cluster accepts data. */
function swapUnhealthy(voter, harm, cure) {
  return disturb(async () => {
    await harm();
    const swapped = await until("the unhealthy voter is a learner", async () => {
      await platform.db.put("large", "x".repeat(10_000));
      return (await learners()).includes(voter);
    });
    shell(cure);
    return within(30, swapped);
  });
}

const DRILLS = {
  async "the voters spread over the zones"() {
    return within(15, await until("three zones vote", async () => (await zones()).size === 3));
  },

  "the leader is killed, and there is a spare"() {
    return disturb(async () => {
      await kill([await leader()]);
      return within(15, await untilWhole());
    });
  },

  async "a voter is killed, and there is no spare"() {
    await stop(await learners());
    const before = await voterIds();
    await disturb(async () => await kill([await follower()]));
    await watch();
    assert.deepEqual(await voterIds(), before);
    assert.match(await quorate("members", "--endpoints", NAME), /start another instance/);
    await start().runs;
    return within(15, await untilWhole());
  },

  async "all old instances get SIGTERM while all new ones are empty"() {
    const [old, fresh] = [[...running], startMany(5)];
    await allRun(fresh);
    const stopped = await stop(old);
    await untilWhole();
    return `the longest stop took ${stopped} s`;
  },

  async "three of six leave together"() {
    await start().ready;
    const stopped = await stop(await voters());
    return within(15, stopped + (await untilWhole()));
  },

  "the leader and two learners are cut off"() {
    return disturb(async () => {
      await start().ready;
      const island = [await leader(), ...(await learners()).slice(0, 2)];
      const connect = (bridge) => {
        for (const { name } of island) shell(`ip link set ${name} master ${bridge}`);
      };
      connect("island");
      const healed = await untilWhole(island);
      connect("hub");
      await untilTidy();
      return within(20, healed);
    });
  },

  ...NAME_DRILLS,

  "voters pause five times for four seconds"() {
    return disturb(async () => {
      const before = await voterIds();
      for (let count = 0; count < 5; count += 1) {
        const { child } = count % 2 === 0 ? await leader() : await follower();
        child.kill("SIGSTOP");
        await pause(4000);
        child.kill("SIGCONT");
        await pause(1000);
        assert.deepEqual(await voterIds(), before);
      }
    });
  },

  "the successor dies"() {
    return disturb(async () => {
      // The older of two learners in one zone is the first choice.
      await stop(await learners());
      const voter = await follower();
      const successor = start({ zone: voter.zone });
      await successor.ready;
      await start({ zone: voter.zone }).ready;
      await pause(1000);
      successor.child.kill("SIGSTOP");
      const healed = (await stop([voter])) + (await untilWhole([successor]));
      await kill([successor]);
      return within(15, healed);
    });
  },

  "all addresses change"() {
    return disturb(async () => {
      const old = [...running];
      await kill(old, { keepsDisk: true });
      const again = old.map(({ data, zone }) => start({ data, zone }));
      await allRun(again);
      return within(15, await seconds(() => allReady(again)));
    });
  },

  async "a dropped voter returns"() {
    const voter = await follower();
    await disturb(() => kill([voter], { keepsDisk: true }));
    await untilWhole();
    const { currentTerm } = await platform.db.waitForLeader();
    // In another zone, it might get a vote back, because that spreads the voters better.
    const again = start({ data: voter.data, zone: (await leader()).zone });
    await again.ready;
    await untilTidy();
    assert.equal(again.id, voter.id);
    assert((await learners()).includes(again));
    assert.equal((await platform.db.waitForLeader()).currentTerm, currentTerm);
  },

  async "a new disk has the name of a voter"() {
    await stop(await learners());
    const voter = await follower();
    await disturb(() => kill([voter]));
    const again = start({ environment: { QUORATE_ID: voter.id } });
    await again.runs;
    const joined = await seconds(() => again.ready);
    await untilTidy();
    return within(20, joined);
  },

  "all instances stop at once, and return with their disks"() {
    return disturb(async () => {
      const old = [...running];
      const stopped = await stop(old, { keepsDisk: true });
      await allReady(old.map(start));
      return `the longest stop took ${within(15, stopped)}`;
    });
  },

  async "the instances restart one after the other, with their disks"() {
    for (const size of [5, 3]) {
      await stop((await learners()).slice(size - 3));
      for (const instance of Array.from(running)) {
        await stop([instance], { keepsDisk: true });
        await start(instance).ready;
      }
    }
  },

  async "bad release: new instances in other zones hang, and are deleted"() {
    await redeploy(3, { zone: "zone-0" });
    const bad = ["zone-1", "zone-2"].map((zone) => start({ zone, environment: { IDLE: "1" } }));
    await allReady(bad);
    await watch();
    return await disturb(async () => {
      await kill(bad);
      return within(15, await untilWhole());
    });
  },

  async "bad release: two of six instances crash again and again, and are deleted"() {
    await start().ready;
    const environment = { IDLE: "1" };
    let bad = startMany(2, { environment });
    await allReady(bad);
    await stop((await voters()).filter((each) => !bad.includes(each)).slice(0, 2));
    return await disturb(async () => {
      for (let crashes = 0; crashes < 2; crashes += 1) {
        await kill(bad, { keepsDisk: true });
        bad = bad.map((each) => start({ ...each, environment }));
        await watch();
      }
      await kill(bad);
      return within(15, await untilWhole());
    });
  },

  async "late successors: two of three instances get SIGTERM 15 s before them"() {
    await stop(await learners());
    const stopped = stop((await voters()).slice(1));
    await pause(15_000);
    await allReady(startMany(2));
    return `the longest stop took ${await stopped} s`;
  },

  "late successors: they are cut off for 16 s, while all old instances get SIGTERM"() {
    return disturb(async () => {
      const [old, fresh] = [[...running], startMany(3)];
      for (const { name } of fresh) shell(`ip link set ${name} master island`);
      const stopped = stop(old);
      await pause(16_000);
      for (const { name } of fresh) shell(`ip link set ${name} master hub`);
      await allReady(fresh);
      return `the longest stop took ${await stopped} s`;
    });
  },

  async "late successors: ephemeral instances are scaled from six to one and back"() {
    const six = await redeploy(6, { environment: { QUORATE_EPHEMERAL_DISK: "true" } });
    const [last] = await learners();
    const result = await disturb(async () => {
      const stopped = await stop(six.filter((each) => each !== last));
      await assert.rejects(platform.db.put("lonely", 1), /only one voter/);
      assert.match(await quorate("members", "--endpoints", NAME), /only one voter/);
      await quorate("backup", join(platform.folder, "lonely.backup"), "--endpoints", NAME);
      await allReady(startMany(5));
      return `the longest stop took ${within(15, stopped)}`;
    });
    await stop([last]);
    return result;
  },

  async "unhealthy voter: its disk is full"() {
    const data = join(platform.folder, "small");
    shell(`mkdir ${data}; mount -t tmpfs -o size=1g none ${data}`);
    const [replaced] = await redeploy(3);
    const voter = start({ data: join(data, "data") });
    await voter.ready;
    await stop([replaced]);
    await start().ready;
    assert((await voters()).includes(voter));
    const fill = async () => {
      shell(`fallocate -l 950m ${data}/other`);
      // The load uses up the last megabytes.
      await until("new data is refused", () =>
        platform.db.put("small", 1).then(
          () => false,
          ({ code }) => code === "RAFT_NO_SPACE",
        ),
      );
    };
    const result = await swapUnhealthy(voter, fill, `rm ${data}/other`);
    await stop([voter]);
    shell(`umount --lazy ${data}`);
    return result;
  },

  async "unhealthy voter: it loses large packets"() {
    await redeploy(5);
    const voter = await follower();
    const link = `ip link set ${voter.name} mtu`;
    // Otherwise the kernel passes large segments between the namespaces without looking at the MTU.
    for (const { name } of running) shell(`ip -n ${name} link set eth0 gso_max_segs 1`);
    return await swapUnhealthy(voter, () => shell(`${link} 1000`), `${link} 1500`);
  },

  "two voters are lost, and a new cluster begins with a backup of the survivors"() {
    return disturb(async () => {
      const [file, kept] = [join(platform.folder, "last.backup"), [...orders.acknowledged]];
      // The survivors lack the last writes.
      await pause(1000);
      await kill((await voters()).slice(0, 2));
      const output = await quorate("backup", file, "--without-leader", "--endpoints", NAME);
      const [survivors, fresh] = [[...running], startMany(3)];
      await allRun(fresh);
      await assert.rejects(
        quorate("bootstrap", NAME, "--backup", file, "--jobs=run"),
        /there is a cluster already/,
      );
      await kill(survivors);
      orders.acknowledged = kept;
      await assertNoCluster(fresh);
      await quorate("bootstrap", NAME, "--backup", file, "--jobs=run");
      await Promise.all([allReady(fresh), platform.reconnect()]);
      return `\n${output.trimEnd().replaceAll(/^/gm, "    ")}`;
    });
  },

  async "a cluster with peers moves to discover"() {
    await platform.audit();
    await disturb(() => kill(running));
    orders.acknowledged = [];
    const hosts = [1, 2, 3].map((each) => platform.hostOf(platform.started + each));
    const QUORATE_PEERS = hosts.map((host, at) => `n${at}=${host}:7000`).join();
    const fixed = hosts.map(() => start({ environment: { QUORATE_DISCOVER: "", QUORATE_PEERS } }));
    await Promise.all([allReady(fixed), platform.reconnect()]);
    for (const instance of fixed) {
      await stop([instance], { keepsDisk: true });
      await start(instance).ready;
    }
    const old = [...running];
    await allReady(startMany(3));
    await stop(old);
  },
};

const first = [0, 0, 0, 1, 2].map((zone) => start({ zone: `zone-${zone}` }));
await allRun(first);
await assertNoCluster(first);
await quorate("bootstrap", NAME);
await allReady(first);

for (const [title, drill] of Object.entries(DRILLS)) {
  if (!new RegExp(process.argv[2] ?? "").test(title)) continue;
  console.log(`${title}: ${(await drill()) ?? "passed"}`);
  assert.deepEqual(orders.failures, []);
  await allReady(startMany(Math.max(0, 5 - running.size)));
  await untilTidy();
  await stop((await learners()).slice(2));
  // The leader spreads the voters over the zones after a learner has kept up for three seconds.
  await pause(5000);
}
await platform.audit();
console.log(platform.summary());
process.exit(0);
