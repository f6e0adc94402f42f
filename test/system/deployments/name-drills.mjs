/** The drills in which the name has other records than one for each instance. */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { connect, embed } from "../../../dist/bundles/src/index.js";
import * as platform from "./platform.mjs";

const { allReady, disturb, kill, NAME, records, running, seconds, secret, shell } = platform;

/** Adds addresses to the name while `work` runs. */
async function withRecords(hosts, work) {
  for (const host of hosts) records.add(host);
  platform.publish();
  // dnsmasq needs a moment to read its file.
  await pause(500);
  const result = await work();
  records.clear();
  platform.publish();
  return result;
}

/** Adds a record that leads to another cluster, and one that leads nowhere. Returns the time of the slowest of twelve new clients. */
async function withStranger(name, itsSecret, check) {
  const logger = { info() {}, warn() {}, error() {} };
  const [data, address] = [join(platform.folder, name), "10.88.0.1:7000"];
  const stranger = await embed({ data, address, secret: itsSecret, logger });
  await stranger.ready();
  const times = [];
  await withRecords(["10.88.0.1", "10.88.0.2"], async () => {
    while (times.length < 12) {
      const db = connect({ endpoints: NAME, secret });
      times.push(await seconds(() => check(db.increment(name), stranger)));
      await db.close();
    }
  });
  assert.equal((await stranger.get(name)).value, undefined);
  await stranger.close();
  return `the slowest client took ${Math.max(...times)} s`;
}

export const NAME_DRILLS = {
  "a stale record leads to a cluster with another secret"() {
    return withStranger("other-secret", randomBytes(32).toString("base64url"), (write) => write);
  },

  "a stale record leads to a cluster with the same secret"() {
    return withStranger("same-secret", secret, async (write, stranger) => {
      const error = await write.catch((cause) => cause);
      assert.equal(error.code, "RAFT_WRONG_CLUSTER");
      for (const db of [platform.db, stranger])
        assert(error.message.includes((await db.waitForLeader()).clusterUid), error.message);
    });
  },

  async "a new cluster has records of IPv4 and IPv6"() {
    await platform.audit();
    await disturb(() => kill(running));
    platform.orders.acknowledged = [];
    const fresh = platform.startMany(3);
    const hosts = fresh.map((_, at) => `fd88::1:${at}`);
    shell("ip address add fd88::1/64 dev hub nodad");
    for (const [at, { name }] of fresh.entries())
      shell(`ip -n ${name} address add ${hosts[at]}/64 dev eth0 nodad`);
    await withRecords(hosts, async () => {
      await Promise.all(fresh.map(({ runs }) => runs));
      await platform.quorate("bootstrap", NAME);
      await Promise.all([allReady(fresh), platform.reconnect()]);
      await platform.untilWhole();
    });
  },
};
