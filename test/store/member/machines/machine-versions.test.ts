/** Versions of machines during deployments, on real members with a simulated network and clock. */

import { describe, expect, onTestFinished, test } from "vitest";
import { defineMachine } from "../../../../src/index.ts";
import type { Machine } from "../../../../src/index.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { memoryTables } from "../../../../src/raft/tables/memory.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { plainCodec } from "../../../../src/store/state/record-codecs.ts";
import { Cluster } from "../../../support/cluster.ts";
import type { JournalOptions } from "../../../support/cluster.ts";
import { seededRandom } from "../../../support/random.ts";
import { newBilling, oldBilling } from "../../support/billing.ts";
import { TestStore } from "../../support/test-store.ts";

const [V1, V2] = [oldBilling(1), newBilling(2)];

function named(name: string, version?: number) {
  return defineMachine(name, { version, commands: { run: () => version ?? 0 } });
}

/** Starts members with these machines. `build` is their highest format version. */
async function start(machines: readonly Machine[], { size = 3 } = {}) {
  /** The types of messages that never arrive. */
  const lost = new Set<string>();
  const cluster = Cluster.prepare({ size, policy: ({ type }) => (lost.has(type) ? [] : [2]) });
  const { clock, network } = cluster;
  const optionsOf = (own: readonly Machine[]) =>
    kvStore({ clock, machines: own }) as unknown as JournalOptions;
  for (const id of cluster.ids) await cluster.boot(id, undefined, optionsOf(machines));
  const clients: Client[] = [];
  const connect = (id: string): Client => {
    const link = network.clientLink(`client ${clients.length}`);
    const client = Client.connect({
      endpoints: [`${id}:1`],
      link,
      clock,
      random: seededRandom(1),
    });
    clients.push(client);
    return client;
  };
  onTestFinished(async () => {
    for (const client of clients) await clock.settle(client.close());
    await cluster.stop();
  });
  const db = connect("n1");
  const done = <Value>(call: Promise<Value>) => clock.settle(call);
  const failure = (call: Promise<unknown>) => done(call.catch((error: unknown) => error));
  const deploy = async (id: string, own: readonly Machine[], downMs = 0): Promise<void> => {
    if (cluster.server(id).isUp) await cluster.shutDown(id);
    await clock.advance(downMs);
    await cluster.boot(id, undefined, optionsOf(own));
    await clock.advance(1000);
  };
  const lead = async (id: string): Promise<void> => {
    await failure((await cluster.leader()).transferLeadership(id));
  };
  const join = async (id: string, own: readonly Machine[], learner: boolean): Promise<void> => {
    const place = { members: undefined, join: ["n1:1"], address: `${id}:1` };
    await cluster.boot(id, new MemoryDisk(), { ...optionsOf(own), ...place });
    await done(db.changeMembers({ add: [{ id, address: `${id}:1`, learner }] }));
  };
  const inForce = () => done(db.waitForVersion(oldBilling()));
  return { cluster, clock, db, connect, done, failure, deploy, lead, join, inForce, lost };
}

describe("store rule 153: a higher version comes into force when a quorum has it", () => {
  test.each([
    ["without versions, the third total is wrong", oldBilling(), newBilling(), [100, 200, 100]],
    ["with versions, no write is lost", V1, V2, [100, 200, 300]],
    ["with the first version, no write is lost", oldBilling(), V2, [100, 200, 300]],
  ])("an old, a new and an old member lead: %s", async (_, old, next, expected) => {
    const { db, done, deploy, lead } = await start([old]);
    const { add } = db.use(old);

    const totals = [await done(add(100))];
    for (const id of ["n2", "n3"]) await deploy(id, [next]);
    for (const id of ["n2", "n1"]) {
      await lead(id);
      totals.push(await done(add(100)));
    }

    expect(totals).toEqual(expected);
  });

  test("one new member runs nothing, even as the leader, and can be taken back", async () => {
    const { cluster, db, done, deploy, lead, inForce } = await start([V1]);
    await done(db.use(V1).add(100));

    await deploy("n3", [V2]);
    await lead("n3");
    expect(await done(db.use(V2).add(100))).toBe(200);
    await deploy("n3", [V1]);

    expect((await done(db.get("billing/totals/all"))).value).toBe(200);
    expect(await inForce()).toBe(1);
    expect(cluster.log.join()).toMatch(
      /hands over to n[12], because this member has version 2 of billing, but version 1 is in force/,
    );
  });

  test("the status of a member with a higher version says what that version waits for", async () => {
    const { connect, done, join } = await start([oldBilling()]);

    await join("n4", [V2], true);

    expect((await done(connect("n4").status())).note).toBe(
      "has version 2 of billing, but version 0 is in force until most voters are upgraded or replaced",
    );
  });

  test("a voter that is silent does not count, and neither does a learner", async () => {
    const { cluster, clock, deploy, join, inForce } = await start([V1]);
    await deploy("n3", [V2]);
    await join("n4", [V2], true);
    await join("n5", [V2], true);
    expect(await inForce()).toBe(1);

    await cluster.shutDown("n3");
    await clock.advance(1000);
    await deploy("n2", [V2]);
    expect(await inForce()).toBe(1);

    await deploy("n3", [V2]);
    expect(await inForce()).toBe(2);
  });

  test("new voters that replace the old ones bring their version into force", async () => {
    const { db, done, join, inForce } = await start([V1]);
    await done(db.waitForVersion(V1));
    await join("n4", [V2], false);
    await join("n5", [V2], false);
    expect(await inForce()).toBe(1);

    await done(db.changeMembers({ remove: ["n2", "n3"] }));

    expect(await done(db.waitForVersion(V2))).toBe(2);
  });

  test("a single member runs its new version at once", async () => {
    const { db, done, deploy } = await start([V1], { size: 1 });
    await done(db.use(V1).add(100));

    await deploy("n1", [V2]);

    expect(await done(db.use(V1).total())).toEqual({ total: 100, code: "new" });
  });
});

describe("store rule 154: apply refuses the effects of a version that is not in force", () => {
  const put = { type: "put", key: "k", value: 1 } as const;
  const effects = { reads: [], operations: [put], outcome: { type: "returned" } } as const;

  test("an entry that was in flight while the version changed must run again", async () => {
    const store = new TestStore();
    const statusOf = async (machine: string, version: number) =>
      (await store.apply({ type: "effects", parts: [{ by: { machine, version }, ...effects }] }))
        .status;
    expect(await store.apply({ type: "effects", parts: [effects] })).toMatchObject({
      status: "ended",
    });

    await store.apply({ type: "raise-versions", versions: "a=2" });
    await store.apply({ type: "raise-versions", versions: "a=1" });

    expect(await store.apply({ type: "effects", parts: [effects] })).toEqual({ status: "again" });
    expect([await statusOf("a", 0), await statusOf("a", 1), await statusOf("a", 3)]).toEqual([
      "again",
      "again",
      "again",
    ]);
    expect([await statusOf("a", 2), await statusOf("b", 0)]).toEqual(["ended", "ended"]);
  });
});

describe("store rule 155: other members pass calls on and hand over", () => {
  test("a rolling deployment under load fails no call, and old code never runs after new code @slow", async () => {
    const { clock, db, connect, done, deploy } = await start([V1]);
    let isOver = false;
    const totals: number[] = [];
    const codes: string[] = [];
    const calls = ["n1", "n2", "n3"].map(async (id) => {
      const { add, total } = connect(id).use(V1);
      // oxlint-disable-next-line no-unmodified-loop-condition -- The test ends the loop.
      while (!isOver) {
        totals.push(await add(1));
        if (id === "n1") codes.push((await total()).code);
        await pause(clock, 60);
      }
    });

    await clock.advance(500);
    for (const id of ["n1", "n2", "n3"]) await deploy(id, [V2], 300);
    isOver = true;
    await done(Promise.all(calls));

    expect(totals.toSorted((a, b) => a - b)).toEqual(totals.map((_, at) => at + 1));
    expect(codes.filter((code, at) => code !== codes[at - 1])).toEqual(["old", "new"]);
    expect((await done(db.use(V2).total())).total).toBe(totals.length);
  });

  test("a follower with another version answers no query, and says so in its status", async () => {
    const { connect, done, deploy } = await start([V1]);
    for (const id of ["n2", "n3"]) await deploy(id, [V2]);
    const db = connect("n1");

    expect((await done(db.status())).note).toBe(
      "has version 1 of billing, but version 2 is in force",
    );
    expect((await done(db.use(V1, { consistency: "local" }).total())).code).toBe("new");
    expect((await done(db.status())).note).toBe("runs version 2 of billing");
  });

  test("a leader whose successor never takes over accepts writes most of the time", async () => {
    const { cluster, clock, deploy, lead, lost } = await start([V1]);
    await deploy("n3", [V2]);
    await deploy("n2", [oldBilling(3)]);
    await lead("n3");
    lost.add("TimeoutNow");
    const { state } = cluster.node("n3");

    let blocked = 0;
    for (let step = 0; step < 100; step += 1) {
      await clock.advance(100);
      if (state.leadership?.transfer !== undefined) blocked += 1;
    }

    expect(state.role).toBe("leader");
    expect(blocked).toBeGreaterThan(10);
    expect(blocked).toBeLessThan(35);
  });

  test("a leader does not hand over to a member in quarantine, which would hand back", async () => {
    const { cluster, clock, db, done, deploy, lead } = await start([V1]);
    await deploy("n2", [V2]);
    await cluster.shutDown("n3");
    const tables = memoryTables();
    const store = kvStore({ clock, machines: [V2], tables });
    await cluster.boot("n3", undefined, store as unknown as JournalOptions);
    await done(db.waitForVersion(V2));
    await lead("n2");
    tables.table("stray", plainCodec()).set("key", 1);
    await done(db.verify());
    await clock.advance(1000);
    expect(cluster.node("n3").status().waitingFor).toContain("quorate repair n3");

    await cluster.shutDown("n2");
    await clock.advance(2000);
    const { currentTerm } = cluster.node("n1").status();
    await clock.advance(5000);

    expect(cluster.node("n1").status()).toMatchObject({ role: "leader", currentTerm });
  });
});

describe("store rule 156: with several machines, the leadership comes to rest", () => {
  test("the latest version decides if no member has all that are in force", async () => {
    const { cluster, clock, db, done, failure, deploy } = await start([
      named("a", 1),
      named("b", 1),
    ]);
    await deploy("n1", [named("a", 2), named("b", 1)]);
    await deploy("n2", [named("a", 2), named("b", 1)]);
    await deploy("n3", [named("a", 1), named("b", 2)]);
    await deploy("n2", [named("a", 1), named("b", 2)]);
    const { currentTerm } = (await cluster.leader()).status();

    await clock.advance(20_000);

    expect((await cluster.leader()).status().currentTerm).toBe(currentTerm);
    expect(await done(db.use(named("b")).run())).toBe(2);
    expect(await failure(db.use(named("a")).run())).toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  });

  test("a deployment can remove one machine and raise another one", async () => {
    const { db, done, deploy } = await start([named("a", 1), named("b", 1)]);

    for (const id of ["n2", "n3"]) await deploy(id, [named("a", 2)]);

    expect(await done(db.use(named("a")).run())).toBe(2);
  });

  test("a machine without a version goes on next to one with a version", async () => {
    const { db, done } = await start([named("a", 1), named("b")]);

    expect([await done(db.use(named("a")).run()), await done(db.use(named("b")).run())]).toEqual([
      1, 0,
    ]);
  });

  test("invalid versions, and more than fit into a handshake, are refused", () => {
    const many = Array.from({ length: 40 }, (_, n) => named(`m${n}`.padEnd(60, "x"), 1));

    for (const version of [0, 1.5, 10 ** 15])
      expect(() => named("a", version)).toThrow(/version must/);
    expect(() => kvStore({ machines: many })).toThrow(/at most 2048 characters/);
  });
});

describe("store rule 157: calls fail if no voter has the version in force", () => {
  test.each([
    ["a lower version", V1, "version 1"],
    ["no version", oldBilling(), "no version"],
  ])("after a return to %s, the error says how to go back", async (_, old, text) => {
    const { cluster, db, done, failure, deploy } = await start([V2]);
    await done(db.use(V2).add(100));

    for (const id of cluster.ids) await deploy(id, [old]);

    const advice = `has ${text} of billing, but version 2 is in force: .* deploy the old code as version 3$`;
    const message = expect.stringMatching(advice) as string;
    const error = { code: "RAFT_INVALID_COMMAND", outcome: "rejected", message };
    expect(await failure(db.use(old).add(1))).toMatchObject(error);
    expect(await failure(db.use(old).total())).toMatchObject(error);
    expect(cluster.log).toContainEqual(message);
    for (const id of ["n1", "n2"]) await deploy(id, [oldBilling(3)]);
    expect((await done(db.use(old).total())).code).toBe("old");
  });

  test("a job that ends with a command waits for the next deployment, and keeps its attempts", async () => {
    const { cluster, clock, db, done, deploy } = await start([V2]);
    await done(db.waitForVersion(V2));
    for (const id of cluster.ids) await deploy(id, [V1]);
    const queue = db.queue<number>("payments");
    const stopping = new AbortController();
    let runs = 0;
    const work = (signal?: AbortSignal) =>
      queue.work((job, tx) => ((runs += 1), tx.use(V1).add(job.data)), { signal, graceMs: 0 });
    void work(stopping.signal);

    const { id } = await done(queue.enqueue(100, { maxAttempts: 1 }));
    await clock.advance(12_000);
    expect([runs, (await done(queue.get(id)))?.state]).toEqual([1, "running"]);
    stopping.abort();
    void work();
    await clock.advance(3000);
    for (const each of ["n1", "n2"]) await deploy(each, [oldBilling(3)]);
    await done(queue.result(id));

    expect([runs, (await done(db.use(V1).total())).total]).toEqual([2, 100]);
  });

  test("a job fails if its machine was removed", async () => {
    const { cluster, db, done, failure, deploy } = await start([V2]);
    await done(db.waitForVersion(V2));
    for (const id of cluster.ids) await deploy(id, []);
    const queue = db.queue<number>("payments");
    void queue.work((job, tx) => tx.use(V2).add(job.data));

    const { id } = await done(queue.enqueue(100, { maxAttempts: 1 }));

    expect(await failure(queue.result(id))).toMatchObject({ code: "RAFT_JOB_FAILED" });
  });

  test("calls wait for ten seconds while a voter is silent", async () => {
    const { cluster, clock, db, done, failure, deploy } = await start([V2]);
    for (const id of ["n1", "n2"]) await deploy(id, [V1]);

    await cluster.shutDown("n3");
    const adding = db.use(V2).add(100);
    await deploy("n3", [V2], 5000);
    expect(await done(adding)).toBe(100);

    await cluster.shutDown("n3");
    await clock.advance(11_000);
    expect(await failure(db.use(V2).add(100))).toMatchObject({ code: "RAFT_INVALID_COMMAND" });
  });
});

describe("store rule 158: a new cluster", () => {
  test("the first calls of a new cluster wait for its version", async () => {
    const { db, done } = await start([V2]);

    const calls = [db.use(V2).add(100), db.waitForVersion(V2), db.use(V2).total()] as const;

    expect(await done(Promise.all(calls))).toMatchObject([100, 2, { code: "new" }]);
  });
});

describe("store rule 159: a program can wait for a version", () => {
  test("waitForVersion resolves when a majority has the version, and keeps its time limit", async () => {
    const { db, done, failure, deploy } = await start([V1]);
    const seen: number[] = [];
    const waiting = db.waitForVersion(V2).then((version) => seen.push(version));

    await deploy("n1", [V2]);
    expect(await failure(db.waitForVersion(V2, { timeoutMs: 20_000 }))).toMatchObject({
      code: "RAFT_TIMEOUT",
    });
    expect(seen).toEqual([]);
    await deploy("n2", [V2]);
    await done(waiting);

    expect([...seen, await done(db.waitForVersion(V1))]).toEqual([2, 2]);
  });
});
