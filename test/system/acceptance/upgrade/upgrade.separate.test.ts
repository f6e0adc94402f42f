/** Tests the promises of docs/reference/compatibility.md with real processes. It upgrades from the last release to this build, and from this build to one with the next format. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Level } from "level";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { clientsOf, importFrom } from "../../../../bench/quorate/build.ts";
import { HistoryRecorder, type HistoryValue } from "../../../../sim/simulator/history/history.ts";
import { checkLinearizability } from "../../../../sim/simulator/history/linearizability.ts";
import { defineModule, table, type Client } from "../../../../src/index.ts";
import * as raft from "../../../../src/raft/index.ts";
import * as remote from "../../../../src/raft/client/index.ts";
import { temporaryFolder } from "../../../tools/cli/support.ts";
import { faulty } from "../../../formats/definitions.ts";
import { copyOf, QUIET } from "../../../formats/replicate-recording.ts";
import { Deployment, IDS, type Builds, type Version } from "./deployment.ts";
import { depositor } from "./depositor.ts";
import { newCalls, writeNextBuild } from "./next-build.ts";
import { writeReleasedBuild } from "./released-build.ts";
import { Repeated } from "./repeated.ts";
import { ROOT } from "../../../support/paths.ts";

const TIMEOUT_MS = 10 * 60_000;
const LONG_TIMEOUT = { timeout: 60_000, interval: 50 };
const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined };

/** The names and types of `bank.mjs`. Clients run none of its code. */
const bank = defineModule("bank", {
  tables: { accounts: table<number>() },
  commands: { deposit: (_tables, _name: string): number => 0 },
  queries: { balance: (_tables, _name: string): number => 0 },
});

const toNext = { old: ROOT, new: mkdtempSync(join(tmpdir(), "quorate-test-")) };
const fromRelease = { old: mkdtempSync(join(tmpdir(), "quorate-test-")), new: ROOT };

beforeAll(
  () => Promise.all([writeNextBuild(toNext.new), writeReleasedBuild(fromRelease.old)]),
  TIMEOUT_MS,
);
afterAll(() => {
  for (const folder of [toNext.new, fromRelease.old]) rmSync(folder, { recursive: true });
}, TIMEOUT_MS);

/** The members that restart, each with its build and the signal that ends it. The last one completes the upgrade. */
const STEPS = [
  ["n1", "new", "SIGTERM"],
  ["n2", "new", "SIGKILL"],
  ["n2", "old", "SIGKILL"],
  ["n1", "old", "SIGTERM"],
  ["n3", "new", "SIGKILL"],
  ["n1", "new", "SIGTERM"],
  ["n2", "new", "SIGTERM"],
] as const;

/** Restarts a member with a build. The member then leads, is killed, and leads again. `step` waits for further calls. */
async function replace(
  deployment: Deployment,
  [id, version, first]: (typeof STEPS)[number],
  client: { transferLeadership(id: string): Promise<unknown> },
  step: () => Promise<unknown>,
): Promise<void> {
  for (const signal of [first, "SIGKILL"] as const) {
    await deployment.end(id, signal);
    await step();
    void deployment.start(id, version);
    await expect.poll(() => client.transferLeadership(id).then(() => id), LONG_TIMEOUT).toBe(id);
    await step();
  }
}

async function clientOf(build: string, endpoints: readonly string[]): Promise<Client> {
  const options = {
    endpoints,
    timeoutMs: LONG_TIMEOUT.timeout,
    leaseTtlMs: 20_000,
    logger: SILENT,
  };
  const client = (await clientsOf(build))(options);
  onTestFinished(() => client.close());
  return client;
}

async function fill(client: Client): Promise<void> {
  await client.put("kept", { text: "tea", bytes: Uint8Array.of(0, 255) });
  await client.use(bank).deposit("ann");
  await client.queue("later").enqueue("now", { id: "waiting" });
  await client.schedule("tick", { everyMs: 1000, queue: "orders", data: null });
}

/** Checks that the data of `fill` is there, and that its job runs. */
async function checkData(client: Client): Promise<void> {
  expect((await client.get("kept")).value).toEqual({ text: "tea", bytes: Uint8Array.of(0, 255) });
  expect(await client.use(bank).balance("ann")).toBe(1);
  expect(await client.listSchedules()).toMatchObject([{ name: "tick" }]);
  void client.queue("later").work(({ data }) => data);
  expect(await client.queue("later").result("waiting", { timeoutMs: LONG_TIMEOUT.timeout })).toBe(
    "now",
  );
}

/** Clients of both builds that use keys, a module, a lock and a queue. Any error of a call fails the test. */
class Load {
  readonly history = new HistoryRecorder();
  readonly jobs: string[] = [];
  readonly #users: Repeated[] = [];
  #token = 0;

  add(name: Version, client: Client): void {
    void client.queue("orders").work((job, tx) => tx.increment(`done/${job.id}`));
    const reader = new Repeated(async () => {
      const operation = this.history.start(`${name} reader`, { op: "get", key: "shared" });
      const value = (await client.get("shared")).value as HistoryValue | undefined;
      operation.complete({ status: "ok", previous: { value, index: undefined }, index: undefined });
    });
    const writer = new Repeated(async () => {
      const value = this.history.operations.length;
      const operation = this.history.start(`${name} writer`, { op: "put", key: "shared", value });
      await client.put("shared", value);
      operation.complete({ status: "ok", previous: undefined, index: undefined });
    });
    let deposits = 0;
    const customer = new Repeated(async () => {
      deposits += 1;
      assert.equal(await client.use(bank).deposit(name), deposits);
      // Only the new build remembers given ids, and must not begin while an old member runs.
      const given = deposits % 2 === 0 ? `${name}-${deposits}` : undefined;
      const { id } = await client.queue("orders").enqueue(null, { id: given, maxAttempts: 20 });
      this.jobs.push(id);
      await client.lock("door").run(({ token }) => {
        assert(token > this.#token, `the token ${token} follows ${this.#token}`);
        this.#token = token;
      });
    });
    this.#users.push(reader, writer, customer);
  }

  async step(): Promise<void> {
    await Promise.all(this.#users.map((user) => user.step(20)));
  }

  async end(): Promise<void> {
    await Promise.all(this.#users.map((user) => user.end()));
  }
}

/** Returns how often each job of the queue `orders` has taken effect. */
async function effectsOf(client: Client): Promise<Map<string, unknown>> {
  const effects = new Map<string, unknown>();
  for await (const { key, value } of client.scan({ prefix: "done/" }))
    effects.set(key.slice("done/".length), value);
  return effects;
}

/** Checks that each job takes effect once, and that the schedule goes on. */
async function checkJobs(client: Client, ids: readonly string[]): Promise<void> {
  const done = async () => [...(await effectsOf(client)).keys()];
  const ticks = async () => (await done()).filter((id) => id.startsWith("tick/")).length;
  await expect.poll(ticks, LONG_TIMEOUT).toBeGreaterThan(await ticks());
  await expect.poll(done, LONG_TIMEOUT).toEqual(expect.arrayContaining([...ids]));
  expect(new Set((await effectsOf(client)).values())).toEqual(new Set([1]));
}

/** Starts the old build on the data of an upgraded member that was killed, and of one that was stopped. */
async function checkRefusals(deployment: Deployment, client: Client): Promise<void> {
  for (const [id, signal] of [
    ["n2", "SIGKILL"],
    ["n1", "SIGTERM"],
  ] as const) {
    await deployment.end(id, signal);
    const before = await contentOf(join(deployment.folder, id));
    expect((await deployment.start(id, "old")).log).toContain("RAFT_FORMAT_VERSION");
    // After a crash, each start brings the guard up to date with the log.
    const expected = signal === "SIGKILL" ? { ...before, guard: expect.any(String) } : before;
    expect(await contentOf(join(deployment.folder, id))).toEqual(expected);
    void deployment.start(id, "new");
    await expectEqualStates(client);
  }
}

const sumOf = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

/** Returns checksums of the files and records in a data folder. LevelDB rearranges its files whenever it is opened. */
async function contentOf(folder: string): Promise<Record<string, string>> {
  const content: Record<string, string> = {};
  for (const name of readdirSync(folder, { recursive: true, encoding: "utf8" })) {
    const path = join(folder, name);
    if (!name.startsWith("state") && statSync(path).isFile())
      content[name] = sumOf(readFileSync(path));
  }
  const encodings = { keyEncoding: "hex", valueEncoding: "view" };
  const state = new Level<string, Uint8Array>(join(folder, "state"), encodings);
  for await (const [key, value] of state.iterator()) content[key] = sumOf(value);
  await state.close();
  return content;
}

/** Upgrades a cluster of the store under load, and checks its data. `whileMixed` runs after each step that leaves an old member. */
async function upgradeStore(
  builds: Builds,
  whileMixed: (client: Client) => Promise<void>,
): Promise<{ deployment: Deployment; old: Client; client: Client }> {
  const deployment = await Deployment.create(builds);
  for (const id of IDS) void deployment.start(id, "old");
  const old = await clientOf(builds.old, deployment.endpoints);
  const client = await clientOf(builds.new, deployment.endpoints);
  await fill(old);
  const held = await old.lock("held").acquire();
  const waiting = client.lock("held").acquire();
  const load = new Load();
  load.add("old", old);
  load.add("new", client);
  await load.step();

  for (const step of STEPS) {
    await replace(deployment, step, client, () => load.step());
    if (step !== STEPS.at(-1)) await whileMixed(client);
  }
  await load.step();
  await load.end();

  expect(checkLinearizability(load.history.operations)).toMatchObject({ type: "linearizable" });
  expect(held.signal.aborted).toBe(false);
  expect(await Promise.race([waiting, Promise.resolve("waits")])).toBe("waits");
  const { token } = held;
  await held.release();
  expect((await waiting).token).toBeGreaterThan(token);
  await checkJobs(client, load.jobs);
  await checkData(client);
  return { deployment, old, client };
}

async function expectEqualStates(client: Client): Promise<void> {
  const results = async () => (await client.verify()).members.map(({ result }) => result);
  await expect.poll(results, LONG_TIMEOUT).toEqual(IDS.map(() => "equal"));
}

test(
  "an upgrade of the store from the last release, with kills and a way back, loses nothing and repeats nothing",
  { timeout: TIMEOUT_MS },
  async () => {
    const { old, client } = await upgradeStore(fromRelease, expectEqualStates);

    await expectEqualStates(client);
    expect(await old.use(bank).balance("ann")).toBe(1);
  },
);

test(
  "an upgrade of replicate from the last release, with kills and a way back, loses nothing and repeats nothing",
  { timeout: TIMEOUT_MS },
  async () => {
    const deployment = await Deployment.create(fromRelease, "replicate");
    for (const id of IDS) void deployment.start(id, "old");
    const newer = await depositor(fromRelease.new, "new", deployment.endpoints);
    const all = [await depositor(fromRelease.old, "old", deployment.endpoints), newer];
    const step = () => Promise.all(all.map(({ user }) => user.step(20)));
    await step();

    for (const each of STEPS) await replace(deployment, each, newer.client, step);
    await Promise.all(all.map(({ user }) => user.end()));

    await expect
      .poll(() => deployment.quorate("new", "verify"), LONG_TIMEOUT)
      .toMatchObject({ code: 0 });
  },
);

/** Starts the program with faults on the last release. */
async function formerMember(data: string, options: object = {}) {
  const former = await importFrom(fromRelease.old, "quorate/raft");
  return former.replicate({ ...faulty, ...QUIET, data, ...options });
}

const NEEDS_FORMER = {
  code: "RAFT_FORMAT_VERSION",
  message: expect.stringContaining("quorate 0.4.0"),
};

test("clients and members of both builds read from each other, and only new ones keep a Map", async () => {
  const former = await importFrom(fromRelease.old, "quorate/raft/client");
  const definition = { name: "map", initial: { rows: new Map([["a", 5n]]) }, commands: {} };
  const [oldData, newData] = [await temporaryFolder(), await temporaryFolder()];
  await using oldMember = await formerMember(oldData, definition);
  await using newMember = await raft.replicate({ ...definition, ...QUIET, data: newData });
  const connect = ({ RaftClient }: typeof remote, { node }: Pick<typeof newMember, "node">) =>
    RaftClient.connect({ endpoints: [node.status().address], stateMachine: "map" });
  await using oldToNew = connect(former, newMember);
  await using newToOld = connect(remote, oldMember);
  await using newToNew = connect(remote, newMember);

  expect((await oldToNew.read()).answer).toEqual({ rows: { a: 5 } });
  expect((await newToOld.read()).answer).toEqual({ rows: { a: 5 } });
  expect((await newToNew.read()).answer).toEqual(definition.initial);
  await expect(newToOld.watch().next()).rejects.toMatchObject({ code: "RAFT_UNSUPPORTED" });
});

test("a state with a class instance opens after the last release has repaired and closed it", async () => {
  const data = await copyOf("0.4.0", "class-instance");
  await expect(raft.replicate({ ...faulty, ...QUIET, data })).rejects.toMatchObject(NEEDS_FORMER);

  const former = await formerMember(data);
  await former.propose("flattenPrice");
  await former.close();

  await using member = await raft.replicate({ ...faulty, ...QUIET, data });
  expect(await member.read()).toEqual({ total: 7, price: { cents: 250 } });
});

test("a tail that throws after a reboot opens after the last release has settled it, which then refuses the folder", async () => {
  const data = await copyOf("0.4.0", "unconfirmed-tail");
  await expect(raft.replicate({ ...faulty, ...QUIET, data })).rejects.toMatchObject(NEEDS_FORMER);

  const waiting = await formerMember(data);
  const token = () =>
    /QUORATE_ACCEPT_FAILURE=(\S+)/.exec(waiting.node.status().waitingFor ?? "")?.[1];
  await expect.poll(token, LONG_TIMEOUT).toBeDefined();
  const acceptFailure = token();
  await waiting.close();
  const former = await formerMember(data, { acceptFailure });
  await former.ready();
  await former.close();

  const member = await raft.replicate({ ...faulty, ...QUIET, data });
  expect(await member.propose("add", 1)).toBe(1006);
  await member.close();
  const back = await formerMember(data);
  onTestFinished(() => back.close());
  expect(await new Promise((resolve) => back.on("error", resolve))).toMatchObject({
    code: "RAFT_FORMAT_VERSION",
  });
});

test(
  "an upgrade to the next format with kills and a way back loses nothing, repeats nothing, and enables the new commands at its end",
  { timeout: TIMEOUT_MS },
  async () => {
    const { deployment, old, client } = await upgradeStore(toNext, async (mixed) => {
      for (const call of await newCalls(toNext.new, mixed, "sum"))
        await expect(call()).rejects.toMatchObject({
          code: "RAFT_FORMAT_VERSION",
          outcome: "rejected",
        });
    });

    for (const call of await newCalls(toNext.new, client, "sum"))
      await expect.poll(() => call().then(() => true), LONG_TIMEOUT).toBe(true);
    expect((await old.get("sum")).value).toBe(9);
    await checkRefusals(deployment, client);
  },
);

test("the new build restores a backup of the old one, and raises its format version", async () => {
  const deployment = await Deployment.create(toNext);
  const [address = ""] = deployment.endpoints;
  const [file, data] = [join(deployment.folder, "backup"), join(deployment.folder, "n1")];
  void deployment.start("n1", "old", ["n1"]);
  const old = await clientOf(toNext.old, [address]);
  await fill(old);
  await old.close();
  expect(await deployment.quorate("old", "backup", file)).toMatchObject({ code: 0 });
  await deployment.end("n1", "SIGKILL");
  rmSync(data, { recursive: true });

  const place = ["--id", "n1", "--address", address, "--data", data];
  expect(
    await deployment.quorate("new", "bootstrap", "--jobs=run", "--backup", file, ...place),
  ).toMatchObject({ code: 0 });
  void deployment.start("n1", "new", ["n1"]);

  const client = await clientOf(toNext.new, [address]);
  await checkData(client);
  for (const call of await newCalls(toNext.new, client, "sum"))
    await expect.poll(() => call().then(() => true), LONG_TIMEOUT).toBe(true);
  expect((await client.get("sum")).value).toBe(9);
});
