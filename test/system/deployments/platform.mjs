/**
 * Plays a platform for real processes. Each instance has a host name, a network namespace, an address and a folder of its own, and finds
 * the others through dnsmasq. Needs root, `ip` and `dnsmasq`. `npm run tool` starts it in namespaces of their own, so it leaves
 * the host unchanged. `LOGS=1` shows the logs of the instances.
 */

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { connect } from "../../../dist/bundles/src/index.js";
import manifest from "../../../package.json" with { type: "json" };

export const NAME = "shop.internal:7000";
const pathOf = (path) => fileURLToPath(new URL(path, import.meta.url));
export const shell = (command) => execFileSync("sh", ["-ec", command], { stdio: "inherit" });

const [own, outer] = ["self", process.ppid].map((id) => readlinkSync(`/proc/${id}/ns/mnt`));
assert.notEqual(own, outer, "start this check with npm run tool");
export const folder = mkdtempSync(join(tmpdir(), "quorate-deployments-"));
const [hosts, resolver] = ["hosts", "resolv.conf"].map((name) => join(folder, name));
writeFileSync(hosts, "");
writeFileSync(resolver, "nameserver 10.88.0.1\n");
shell(`mount --bind ${resolver} /etc/resolv.conf; mount -t tmpfs none /run; ip link set lo up
  ip link add name hub address 02:00:00:00:00:01 type bridge; ip address add 10.88.0.1/16 dev hub; ip link set hub up
  ip link add name island type bridge; ip link set island up`);
const dnsFlags = `--no-daemon --no-resolv --no-hosts --local=/internal/ --addn-hosts=${hosts}`;
const dns = spawn("dnsmasq", dnsFlags.split(" "), { stdio: ["ignore", "ignore", "pipe"] });
let dnsLog = "";
dns.stderr.on("data", (text) => (dnsLog = String(text)));
dns.on("close", (code, signal) =>
  assert.fail(`dnsmasq has ended with ${signal ?? code}: ${dnsLog}`),
);
// SIGHUP would end dnsmasq before it has set up its signals. It logs only after that.
await once(dns.stderr, "data");
export const secret = randomBytes(32).toString("base64url");
const env = { ...process.env, QUORATE_DISCOVER: NAME, QUORATE_SECRET: secret };

export const running = new Set();
process.on("exit", () => {
  for (const child of [dns, ...[...running].map((each) => each.child)]) child.kill("SIGKILL");
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

/** The orders of all instances. A failure is excused if it happens within `disturb`. */
export const orders = { acknowledged: [], failures: [], excused: 0, slowestMs: 0 };
export let started = 0;
let isDisturbed = false;

/** A client outside of the instances, which knows only the name. */
export let db = connect({ endpoints: NAME, secret });

/** A client refuses a new cluster at other addresses. */
export async function reconnect() {
  await db.close();
  db = connect({ endpoints: NAME, secret });
}

export const members = async () => (await db.waitForLeader({ timeoutMs: 2000 })).members;
export const voters = async () => (await members()).filter(({ learner }) => !learner);
export const instanceOf = ({ id }) => [...running].find((each) => each.id === id);
export const hostOf = (number) => `10.88.${1 + (number >> 7)}.${1 + (number % 128)}`;

/** Runs the command line, and returns what it prints. */
export async function quorate(...args) {
  const cli = pathOf(`../../../${manifest.bin.quorate}`);
  return (await promisify(execFile)(process.execPath, [cli, ...args], { env })).stdout;
}

/** Further addresses of the name, at which no instance of the cluster listens. */
export const records = new Set();

export function publish() {
  const all = [...[...running].map(({ host }) => host), ...records];
  writeFileSync(hosts, all.map((host) => `${host} shop.internal\n`).join(""));
  dns.kill("SIGHUP");
}

/** Starts an instance. It has a new disk and a new address, unless it gets those of an instance that has stopped. */
export function start({ data, zone, host, environment } = {}) {
  started += 1;
  const name = `i${started}`;
  const instance = {
    name,
    host: host ?? hostOf(started),
    data: data ?? join(folder, name),
    zone: zone ?? `zone-${started % 3}`,
  };
  // An address keeps its hardware address, so that no neighbour has a stale one in its cache.
  const bytes = instance.host.split(".").map((each) => Number(each).toString(16));
  shell(`ip netns add ${name}; ip link add name ${name} type veth peer name eth0 address 02:01:${bytes.join(":")} netns ${name}
    ip link set ${name} master hub up; ip -n ${name} address add ${instance.host}/16 dev eth0
    ip -n ${name} link set eth0 up; ip -n ${name} link set lo up`);
  const command = `hostname ${name}; exec "${process.execPath}" "${pathOf("instance.mjs")}"`;
  const child = spawn("ip", ["netns", "exec", name, "unshare", "--uts", "sh", "-c", command], {
    env: { ...env, QUORATE_DATA: instance.data, QUORATE_ZONE: instance.zone, ...environment },
    stdio: ["ignore", "inherit", process.env.LOGS ? "inherit" : "ignore", "ipc"],
  });
  const exit = once(child, "exit");
  const ended = exit.then(([code]) => assert.fail(`${name} has ended with the code ${code}`));
  const next = (type) => {
    const message = new Promise((resolve) => {
      child.on("message", function listener(each) {
        if (each.type !== type) return;
        child.off("message", listener);
        resolve(each);
      });
    });
    const result = Promise.race([message, ended]);
    // A drill may kill an instance that it does not wait for.
    result.catch(() => undefined);
    return result;
  };
  child.on("message", (message) => {
    if (message.type === "started") instance.id = message.id;
    else if (message.type === "ready") instance.isReady = true;
    else record(message);
  });
  running.add(
    Object.assign(instance, { child, exit, next, runs: next("started"), ready: next("ready") }),
  );
  publish();
  return instance;
}

function record({ type, name, ms, text }) {
  if (type === "acknowledged") orders.acknowledged.push(name);
  else if (type === "failed" && isDisturbed) orders.excused += 1;
  else if (type === "failed") orders.failures.push(text);
  if (!isDisturbed) orders.slowestMs = Math.max(orders.slowestMs, ms ?? 0);
}

/** Stops instances at the same time, and returns the seconds that the slowest one took. */
export function stop(instances, { signal = "SIGTERM", keepsDisk = false } = {}) {
  const stopOne = async (instance) => {
    instance.child.kill(signal);
    const [code] = await instance.exit;
    assert(signal === "SIGKILL" || code === 0, `${instance.name} has ended with the code ${code}`);
    running.delete(instance);
    publish();
    shell(`ip link delete ${instance.name}; ip netns delete ${instance.name}`);
    if (!keepsDisk) rmSync(instance.data, { recursive: true, force: true });
  };
  return seconds(() => Promise.all([...instances].map(stopOne)));
}

export const kill = (instances, options) => stop(instances, { ...options, signal: "SIGKILL" });
export const startMany = (count, options) => Array.from({ length: count }, () => start(options));
export const allReady = (instances) => Promise.all(instances.map(({ ready }) => ready));

/** Starts instances, and bootstraps their cluster. Returns what the command prints. */
export async function bootstrap(count, options, ...flags) {
  const instances = startMany(count, options);
  await Promise.all(instances.map(({ runs }) => runs));
  const output = await quorate("bootstrap", NAME, ...flags);
  await allReady(instances);
  return output;
}

/** Runs a fault, during which calls may fail. */
export async function disturb(fault) {
  isDisturbed = true;
  const result = await fault();
  // Calls that began during the fault can still time out.
  await Promise.all([...running].map((each) => each.next("acknowledged")));
  isDisturbed = false;
  return result;
}

/** Returns the seconds that `work` takes, with one decimal. */
export async function seconds(work) {
  const startedAt = performance.now();
  await work();
  return Math.round((performance.now() - startedAt) / 100) / 10;
}

/** Waits until `isDone` resolves with true, and returns the seconds that this took. */
export function until(what, isDone) {
  const deadline = performance.now() + 120_000;
  return seconds(async () => {
    while (!(await isDone().catch(() => false))) {
      assert(performance.now() < deadline, `after two minutes, still not true: ${what}`);
      await pause(250);
    }
  });
}

/** Waits until three voters run, other than those in `but`. */
export function untilWhole(but = []) {
  return until("three voters run", async () => {
    const all = (await voters()).map(instanceOf);
    return all.length === 3 && all.every((each) => each !== undefined && !but.includes(each));
  });
}

/** Waits until the members are exactly the instances that run. */
export function untilTidy() {
  return until("the members are the instances", async () => {
    const all = await members();
    const count = all.filter(({ learner }) => !learner).length;
    return all.length === running.size && count === 3 && all.every(instanceOf);
  });
}

/** Checks that each acknowledged order has taken effect once, and that no call has failed outside of the faults. */
export async function audit() {
  for (const name of orders.acknowledged.map(String)) {
    const keys = ["written", "sent", "charged", "shipped"].map((each) => `${each}/${name}`);
    const values = () => Promise.all(keys.map(async (key) => (await db.get(key))?.value));
    await until(`${name} is done`, async () => !(await values()).includes(undefined));
    assert.deepEqual(await values(), [1, 1, 1, 1], name);
  }
  assert.deepEqual(orders.failures, []);
}

export function summary() {
  return `${started} instances; each of ${orders.acknowledged.length} orders took effect once
${orders.excused} calls failed during faults, and none at other times, when the slowest order took ${Math.round(orders.slowestMs)} ms`;
}
