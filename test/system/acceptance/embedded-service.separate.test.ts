/**
 * Disturbs real processes of the Fastify example while outside clients reserve seats. The tests take minutes and install pm2 from the npm
 * registry, so only `npm run tool -- acceptance` runs them.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, defineModule, table } from "../../../src/index.ts";
import { MemberClient } from "../../../src/raft/client/index.ts";
import type { Client } from "../../../src/store/client/client.ts";
import { freePorts, LONG_TIMEOUT_MS, temporaryFolder } from "../../tools/cli/support.ts";
import { ask, IDS, memberEnvironment, Project } from "../../support/example.ts";
import type { Environment, Running } from "../../support/example.ts";
import { Buyers } from "./buyers.ts";

const PM2 = "pm2@7.1.5";

vi.setConfig({ testTimeout: 240_000 });

/** The example with one more route, which describes the process that answers. */
class Service {
  readonly project: Project;
  readonly ports: readonly [number, number, number];
  readonly #memberPort: number;

  private constructor(project: Project, port: number, memberPort: number) {
    this.project = project;
    this.ports = [port, port + 1, port + 2];
    this.#memberPort = memberPort;
    this.add(`app.get("/inspect", async () =>
      ({ pid: process.pid, hasMember: db.member.isHere, jobs: (await db.queue(expiry).status()).delayed }));`);
  }

  static async prepare(): Promise<Service> {
    return new Service(await Project.of("fastify"), await freePorts(), await freePorts());
  }

  /** Adds code that runs before the server listens. */
  add(code: string): void {
    this.project.edit("server.ts", "const address =", `${code}\n$&`);
  }

  /** Without peers, the instance is a cluster of one. */
  environment(at: number, hasPeers: boolean = true): Environment {
    const member = hasPeers ? memberEnvironment(IDS[at] ?? "", this.#memberPort) : {};
    return { PORT: `${this.ports[at]}`, ...member };
  }

  async start(...numbers: readonly number[]): Promise<Running[]> {
    const instances = numbers.map((at) => this.project.run("server.ts", this.environment(at)));
    await Promise.all(instances.map((instance) => instance.listening()));
    return instances;
  }

  addressOf(at: number): string {
    return `127.0.0.1:${this.#memberPort + at}`;
  }

  /** Returns a client that first connects to this member. */
  client(at: number): Client {
    const client = connect(this.addressOf(at));
    onTestFinished(() => client.close());
    return client;
  }

  /** Returns the id of the process at the first port that runs the member. */
  memberPid(): Promise<number> {
    return vi.waitFor(async () => {
      const { body } = await ask(this.ports[0], "/inspect");
      assert(body["hasMember"], "no process runs the member");
      return Number(body["pid"]);
    }, LONG_TIMEOUT_MS);
  }

  /** Checks the answers that the buyers got, that each hold has one job, and that all members have the same keys. Returns the holds. */
  async check(buyers: Buyers, hasPeers: boolean = true): ReturnType<Buyers["check"]> {
    const holds = await buyers.check();
    assert.equal((await ask(this.ports[0], "/inspect")).body["jobs"], holds.length);
    if (!hasPeers) return holds;
    const clients = IDS.map((_, at) => this.client(at));
    await vi.waitFor(async () => {
      const [first, ...others] = await Promise.all(clients.map(localKeys));
      assert.equal(first?.length, holds.length);
      assert.deepEqual(others, [first, first]);
    }, LONG_TIMEOUT_MS);
    return holds;
  }
}

async function localKeys(client: Client): Promise<readonly unknown[]> {
  const all: { readonly key: string }[] = [];
  for (let more = true; more;) {
    const range = { start: `${all.at(-1)?.key ?? "seats/"}\0`, end: "seats0", limit: 1000 };
    const page = await client.range(range, { consistency: "local" });
    all.push(...page.entries);
    ({ more } = page);
  }
  return all;
}

test("instances that block their event loops for 3 s every 6 s cause no election, lose no lock, and run each report once", async () => {
  const service = await Service.prepare();
  // The instances block at different times. Otherwise, no follower would miss its leader.
  service.add(`
    const held = await db.lock(\`process \${process.pid}\`).acquire({ timeoutMs: 60_000 });
    held.signal.addEventListener("abort", () => console.log("the lock is lost"));
    const block = () => {
      for (const end = performance.now() + 3_000; performance.now() < end; );
      console.log("was blocked");
    };
    const offsetMs = (Number(process.env.PORT) % 3) * 2_000;
    void setTimeout(6_000 - ((Date.now() + offsetMs) % 6_000)).then(() => setInterval(block, 6_000));`);
  const instances = await service.start(0, 1, 2);
  const client = service.client(0);
  const { id, currentTerm } = await client.waitForLeader();
  const buyers = new Buyers(service.ports);

  // More than a minute, so that a report is due.
  for (let count = 1; count <= 11; count += 1)
    await Promise.all(instances.map((instance) => instance.shows(/was blocked/g, count)));

  await service.check(buyers);
  const output = instances.map((instance) => instance.output).join("");
  const reports = output.match(/report of \S+/g) ?? [];
  expect(await client.waitForLeader()).toMatchObject({ id, currentTerm });
  expect(output).not.toContain("the lock is lost");
  expect(await client.listLocks()).toHaveLength(3);
  expect(buyers.failures.join("\n")).toBe("");
  expect(reports.length).toBeGreaterThan(0);
  expect(reports).toEqual([...new Set(reports)]);
});

const CLUSTERS = [
  { cluster: "a cluster of one", hasPeers: false },
  { cluster: "a cluster of three", hasPeers: true },
];

/** Makes the member at the first port the leader, because its loss hurts most. */
async function leadFromFirst(service: Service): Promise<void> {
  const client = service.client(0);
  await vi.waitFor(() => client.transferLeadership("n1"), LONG_TIMEOUT_MS);
}

/** Installs pm2, and returns a function that runs its commands for the service. */
async function pm2For(service: Service, environment: Environment) {
  const home = await temporaryFolder();
  const run = promisify(execFile);
  await run("npm", ["install", "--prefix", home, "--ignore-scripts", "--no-audit", PM2]);
  // Without these two settings, pm2 asks a server on the internet for its latest version.
  const offline = { PM2_DISABLE_VERSION_CHECK: "true", PM2_DISCRETE_MODE: "true" };
  const env = { ...process.env, ...offline, ...environment, PM2_HOME: home };
  const pm2 = async (...args: readonly string[]): Promise<string> => {
    const options = { cwd: service.project.folder, env };
    return (await run(join(home, "node_modules/.bin/pm2"), args, options)).stdout;
  };
  onTestFinished(async () => {
    await pm2("kill");
  });
  return pm2;
}

test("a voter with discover keeps its vote during pm2 reload, and hands it over at pm2 stop", async () => {
  const service = await Service.prepare();
  service.project.edit("server.ts", "embed({", "embed({ address: process.env.ADDRESS,");
  const addresses = [0, 1, 2].map((at) => service.addressOf(at));
  const environmentOf = (at: number, port = service.ports[at]): Environment => ({
    PORT: `${port}`,
    ADDRESS: addresses[at] ?? "",
    QUORATE_ID: `n${at + 1}`,
    QUORATE_DATA: `data/${at}`,
    QUORATE_DISCOVER: addresses.slice(0, 3).join(),
  });
  const pm2 = await pm2For(service, environmentOf(0));
  await pm2("start", "pm2.config.cjs");
  await Promise.all(
    [1, 2].map((at) => service.project.run("server.ts", environmentOf(at)).listening()),
  );
  const operator = MemberClient.connect(service.addressOf(1));
  onTestFinished(() => operator.close());
  await operator.bootstrap();
  const sparePort = await freePorts();
  addresses.push(`127.0.0.1:${sparePort + 1}`);
  await service.project.run("server.ts", environmentOf(3, sparePort)).listening();
  const client = service.client(1);
  const roles = async (): Promise<string[]> =>
    (await client.waitForLeader()).members
      .map(({ id, learner }) => id + (learner ? "?" : ""))
      .toSorted();
  await expect.poll(roles, { timeout: LONG_TIMEOUT_MS }).toEqual(["n1", "n2", "n3", "n4?"]);
  const buyers = new Buyers(service.ports.slice(0, 1));

  for (let reload = 0; reload < 2; reload += 1) {
    await leadFromFirst(service);
    await buyers.progress();
    await pm2("reload", "seats");
    expect(await roles()).toEqual(["n1", "n2", "n3", "n4?"]);
  }
  await buyers.progress();
  await service.check(buyers);
  expect(buyers.failures.join("\n")).toBe("");

  await pm2("stop", "seats");
  expect(await roles()).toEqual(["n2", "n3", "n4"]);
});

test.each(CLUSTERS)("no request fails during pm2 reload in $cluster", async ({ hasPeers }) => {
  const service = await Service.prepare();
  const pm2 = await pm2For(service, service.environment(0, hasPeers));
  if (hasPeers) await service.start(1, 2);
  await pm2("start", "pm2.config.cjs");
  const buyers = new Buyers(service.ports.slice(0, 1));

  for (let reload = 0; reload < 2; reload += 1) {
    if (hasPeers) await leadFromFirst(service);
    await buyers.progress();
    const before = await service.memberPid();
    await pm2("reload", "seats");
    expect(await service.memberPid()).not.toBe(before);
  }
  await buyers.progress();

  await service.check(buyers, hasPeers);
  expect(buyers.failures.join("\n")).toBe("");
});

test.each(CLUSTERS)(
  "another worker of node:cluster takes over if the one with the member is killed in $cluster",
  async ({ hasPeers }) => {
    const service = await Service.prepare();
    const primary = service.project.run("cluster.ts", service.environment(0, hasPeers));
    if (hasPeers) await service.start(1, 2);
    await primary.listening(3);
    const buyers = new Buyers(service.ports.slice(0, 1));

    for (let kills = 1; kills <= 3; kills += 1) {
      if (hasPeers) await leadFromFirst(service);
      await buyers.progress();
      process.kill(await service.memberPid(), "SIGKILL");
      await primary.listening(3 + kills);
    }
    await buyers.progress();

    await service.check(buyers, hasPeers);
    // Only the connections of the killed workers fail.
    expect(buyers.failures.filter((failure) => /^\d/.test(`${failure}`))).toEqual([]);
  },
);

test("a rolling deployment that changes a command leaves all members with the same state", async () => {
  const service = await Service.prepare();
  const instances = await service.start(0, 1, 2);
  const buyers = new Buyers(service.ports);
  const client = service.client(0);
  await buyers.progress();

  service.project.edit("shop.ts", "isPaid: false", "$&, price: Math.ceil(Math.random() * 100)");
  for (const [at, instance] of instances.entries()) {
    buyers.ports = service.ports.toSpliced(at, 1);
    await buyers.drain();
    expect(await instance.stop()).toBe(0);
    await buyers.progress();
    await service.start(at);
    buyers.ports = service.ports;
    // A new and, while there is one, an old version lead in turn.
    for (const id of [IDS[at], "n3"]) {
      await vi.waitFor(() => client.transferLeadership(id), LONG_TIMEOUT_MS);
      await buyers.progress();
    }
  }

  const holds = await service.check(buyers);
  expect(new Set(holds.map((hold) => "price" in hold))).toEqual(new Set([true, false]));
  expect(buyers.failures.join("\n")).toBe("");
});

/** The next test adds this module to the example. Its outside client needs only the names of the commands. */
const FAULTY = `
  export const faulty = defineModule("faulty", {
    tables: { notes: table<string>() },
    commands: {
      throws({ notes }) { notes.set("a", "b"); null.seat; },
      async waits({ notes }) { notes.set("a", "b"); },
      stores({ notes }, text) { notes.set("a", text); },
      loops({ notes }) { notes.set("a", "b"); for (;;); },
    },
  });`;

const faulty = defineModule("faulty", {
  tables: { notes: table<string>() },
  commands: { throws() {}, waits() {}, stores(_context, _text: string) {}, loops() {} },
});

test("a command that throws, returns a promise, gets 20 MB or loops forever is rejected, and no member stops", async () => {
  const service = await Service.prepare();
  service.project.edit("shop.ts", "export const seats", `${FAULTY}\n$&`);
  const instances = await service.start(0, 1, 2);
  const buyers = new Buyers(service.ports);
  const client = service.client(0);
  const commands = client.use(faulty);
  await buyers.progress();
  const { currentTerm } = await client.waitForLeader();

  const calls: readonly [() => Promise<unknown>, RegExp][] = [
    [() => commands.throws(), /Cannot read properties of null/],
    [() => commands.waits(), /promise/],
    [() => commands.stores("x".repeat(20_000_000)), /argument 1 of faulty\.stores: .*\d{7}/],
    [() => commands.loops(), /loops.*\d+ ms/],
  ];
  for (const [call, message] of calls) {
    expect(await client.waitForLeader()).toMatchObject({ currentTerm });
    const error = { outcome: "rejected", message: expect.stringMatching(message) as unknown };
    await expect(call()).rejects.toMatchObject(error);
    await buyers.progress();
  }
  for (let round = 0; round < 8; round += 1)
    await expect(commands.loops()).rejects.toThrow("loops");

  await service.check(buyers);
  expect(buyers.failures.join("\n")).toBe("");
  expect((await client.range({ start: "faulty/", end: "faulty0" })).entries).toEqual([]);
  // The first loop looks like a frozen leader. After that, the members tolerate such pauses.
  expect((await client.waitForLeader()).currentTerm).toBeLessThanOrEqual(currentTerm + 2);
  for (const instance of instances) expect(await instance.stop()).toBe(0);
});
