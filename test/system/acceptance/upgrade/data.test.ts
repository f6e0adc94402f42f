/** Tests the promises of docs/reference/versions.md with real members of 0.2.0, which have data of every kind and are killed under load. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Level } from "level";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { clientsOf } from "../../../../bench/quorate/build.ts";
import { HistoryRecorder } from "../../../../sim/simulator/history/history.ts";
import type { HistoryValue } from "../../../../sim/simulator/history/history.ts";
import { checkLinearizability } from "../../../../sim/simulator/history/linearizability.ts";
import { connect, defineMachine, saga, table } from "../../../../src/index.ts";
import type { KvClient } from "../../../../src/index.ts";
import { listTwoPhase, twoPhase } from "../../../../src/store/two-phase/index.ts";
import { FakeSource, refuse } from "../../../store/support/fake-source.ts";
import { order } from "../../../store/two-phase/shop.ts";
import { Deployment, IDS } from "./deployment.ts";
import type { Version } from "./deployment.ts";
import { commit, earlierBuild, FIRST_RELEASE, TIMEOUT_MS } from "./earlier-build.ts";
import { Repeated } from "./repeated.ts";

const PATIENT = { timeout: 60_000, interval: 50 };
const DAY_MS = 86_400_000;
const SILENT = { info: () => undefined, warn: () => undefined, error: () => undefined };

/** The names and types of `bank.mjs`. Clients run none of its code. */
const bank = defineMachine("bank", {
  tables: { accounts: table<number>() },
  commands: { deposit: (_tables, _name: string): number => 0 },
  queries: { balance: (_tables, _name: string): number => 0 },
});

let checkout = "";

beforeAll(async () => {
  const [folder, remove] = await earlierBuild();
  checkout = folder;
  return remove;
}, TIMEOUT_MS);

async function clientOf(version: Version, endpoints: readonly string[]): Promise<KvClient> {
  const options = { endpoints, timeoutMs: PATIENT.timeout, leaseTtlMs: 20_000, logger: SILENT };
  const client = (version === "old" ? await clientsOf(checkout) : connect)(options);
  onTestFinished(() => client.close());
  return client;
}

/** Leaves data of each kind, and work that is half done, with the client of 0.2.0. Returns the sources of the two-phase commit. */
async function fill(old: KvClient): Promise<Record<"a" | "b", FakeSource>> {
  await old.put("kept", { text: "tea", bytes: Uint8Array.of(0, 255) });
  await old.put("passing", 1, { ttlMs: DAY_MS });
  await old.use(bank).deposit("ann");
  await old.queue("later").enqueue("now", { id: "waiting" });
  await old.queue("later").enqueue("tomorrow", { id: "delayed", delayMs: DAY_MS });
  await old.schedule("tick", { everyMs: 1000, queue: "orders", data: null });

  const stop = new AbortController();
  const options = { signal: stop.signal, graceMs: 0 };
  const oldKv = pathToFileURL(createRequire(join(checkout, "package.json")).resolve("quorate/kv"));
  const { saga: oldSaga } = (await import(oldKv.href)) as { saga: typeof saga };
  let isBetweenSteps = false;
  const trip = oldSaga([
    { name: "flight", run: () => "booked", undo: () => undefined },
    {
      name: "hotel",
      async run(_, { signal }) {
        isBetweenSteps = true;
        await once(signal, "abort");
        signal.throwIfAborted();
      },
    },
  ]);
  const workers = [
    old.queue("trips").work(trip, options),
    old.queue("broken").work(refuse, options),
  ];
  await old.queue("trips").enqueue(null, { id: "trip" });
  await old.queue("broken").enqueue(null, { id: "dead", maxAttempts: 1 });
  await expect.poll(() => isBetweenSteps, PATIENT).toBe(true);
  await expect
    .poll(() => old.queue("broken").get("dead"), PATIENT)
    .toMatchObject({ state: "dead" });
  stop.abort();
  await Promise.all(workers);

  const sources = { a: new FakeSource(), b: new FakeSource() };
  sources.b.before.commit = refuse;
  const coordinator = old as unknown as {
    twoPhase(name: string, sources: object): { run(work: typeof order): Promise<object> };
  };
  expect(await coordinator.twoPhase("orders", sources).run(order)).toMatchObject({
    pending: ["b"],
  });
  return sources;
}

/** Checks that all data of `fill` is there, and finishes its work with a new client. */
async function finish(client: KvClient, sources: Record<"a" | "b", FakeSource>): Promise<void> {
  expect((await client.get("kept")).value).toEqual({ text: "tea", bytes: Uint8Array.of(0, 255) });
  expect((await client.get("passing")).expiresInMs).toBeGreaterThan(DAY_MS - TIMEOUT_MS);
  expect(await client.use(bank).balance("ann")).toBe(1);
  expect(await client.queue("broken").get("dead")).toMatchObject({ state: "dead", attempts: 1 });
  expect(await client.listSchedules()).toMatchObject([{ name: "tick" }]);

  const ran: unknown[] = [];
  const steps = ["flight", "hotel"].map((name) => ({ name, run: () => void ran.push(name) }));
  void client.queue("trips").work(saga(steps));
  await client.queue("trips").result("trip", { timeoutMs: PATIENT.timeout });
  void client.queue("later").work(({ data }) => void ran.push(data));
  await client.queue("later").result("waiting", { timeoutMs: PATIENT.timeout });
  expect(ran).toEqual(["hotel", "now"]);
  expect(await client.queue("later").get("delayed")).toMatchObject({ state: "delayed" });

  void twoPhase(client, "orders", sources).recover({ intervalMs: 50 });
  await expect.poll(() => listTwoPhase(client), PATIENT).toEqual([]);
  expect([sources.a.rows.length, sources.b.rows.length]).toEqual([1, 1]);
}

/** Clients of both builds that use keys, a machine, a lock and a queue. Any error of a call fails the test. */
class Load {
  readonly history = new HistoryRecorder();
  readonly jobs: string[] = [];
  readonly #users: Repeated[] = [];
  #token = 0;

  add(name: Version, client: KvClient): void {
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
      const { id } = await client.queue("orders").enqueue(null, { maxAttempts: 20 });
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
async function effectsOf(client: KvClient): Promise<Map<string, unknown>> {
  const effects = new Map<string, unknown>();
  for await (const { key, value } of client.scan({ prefix: "done/" }))
    effects.set(key.slice("done/".length), value);
  return effects;
}

/** Checks that each job takes effect once, and that the schedule goes on. */
async function checkJobs(client: KvClient, ids: readonly string[]): Promise<void> {
  const done = async () => [...(await effectsOf(client)).keys()];
  const ticks = async () => (await done()).filter((id) => id.startsWith("tick/")).length;
  await expect.poll(ticks, PATIENT).toBeGreaterThan(await ticks());
  await expect.poll(done, PATIENT).toEqual(expect.arrayContaining([...ids]));
  expect(new Set((await effectsOf(client)).values())).toEqual(new Set([1]));
}

/** Starts the old build on the data of an upgraded member that was killed, and of one that was stopped. */
async function checkRefusals(deployment: Deployment, client: KvClient): Promise<void> {
  const results = async () => (await client.verify()).members.map(({ result }) => result);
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
    await expect.poll(results, PATIENT).toEqual(IDS.map(() => "equal"));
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

/** Upgrades, goes back, and upgrades again. Each member leads after its restart, and is then killed. */
async function roll(deployment: Deployment, client: KvClient, load: Load): Promise<void> {
  const steps = [
    ["n1", "new", "SIGTERM"],
    ["n2", "new", "SIGKILL"],
    ["n2", "old", "SIGKILL"],
    ["n1", "old", "SIGTERM"],
    ["n3", "new", "SIGKILL"],
    ["n1", "new", "SIGTERM"],
    ["n2", "new", "SIGTERM"],
  ] as const;
  for (const [id, version, signal] of steps) {
    const lead = () => expect.poll(() => client.transferLeadership(id).then(() => id), PATIENT);
    await deployment.end(id, signal);
    void deployment.start(id, version);
    await lead().toBe(id);
    await load.step();
    await deployment.end(id, "SIGKILL");
    await load.step();
    void deployment.start(id, version);
    await lead().toBe(id);
    await load.step();
  }
}

describe.runIf(commit === FIRST_RELEASE).each(["quorate node", "embed"] as const)("%s", (shape) => {
  const options = { timeout: TIMEOUT_MS };

  test(
    "an upgrade with kills and a way back loses nothing and repeats nothing",
    options,
    async () => {
      const deployment = await Deployment.create(shape, checkout);
      for (const id of IDS) void deployment.start(id, "old");
      const old = await clientOf("old", deployment.endpoints);
      const client = await clientOf("new", deployment.endpoints);
      const sources = await fill(old);
      const held = await old.lock("held").acquire();
      const waiting = client.lock("held").acquire();
      const load = new Load();
      load.add("old", old);
      load.add("new", client);
      await load.step();

      await roll(deployment, client, load);
      await load.end();

      expect(checkLinearizability(load.history.operations)).toMatchObject({ type: "linearizable" });
      expect(held.signal.aborted).toBe(false);
      expect(await Promise.race([waiting, Promise.resolve("waits")])).toBe("waits");
      const { token } = held;
      await held.release();
      expect((await waiting).token).toBeGreaterThan(token);
      await checkJobs(client, load.jobs);
      sources.b.before = {};
      await finish(client, sources);
      await checkRefusals(deployment, client);
      const { log, code } = await deployment.quorate("new", "verify", "--json");
      expect([code, JSON.parse(log)]).toMatchObject([0, { outcome: "equal" }]);
    },
  );

  test("a backup of 0.2.0 is restored, and its unfinished work goes on", options, async () => {
    const deployment = await Deployment.create(shape, checkout);
    const [address = ""] = deployment.endpoints;
    const [file, data] = [join(deployment.folder, "backup"), join(deployment.folder, "n1")];
    void deployment.start("n1", "old", ["n1"]);
    const old = await clientOf("old", [address]);
    const sources = await fill(old);
    await old.close();
    expect(await deployment.quorate("old", "backup", file)).toMatchObject({ code: 0 });
    await deployment.end("n1", "SIGKILL");
    rmSync(data, { recursive: true });

    const place = ["--id", "n1", "--address", address, "--data", data];
    expect(await deployment.quorate("new", "restore", file, ...place)).toMatchObject({ code: 0 });
    void deployment.start("n1", "new", ["n1"]);

    const client = await clientOf("new", [address]);
    await expect.poll(async () => (await client.get("passing")).expiresInMs, PATIENT).toBeDefined();
    sources.b.before = {};
    await finish(client, sources);
  });
});
