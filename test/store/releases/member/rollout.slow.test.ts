/** Releases during deployments and rollbacks, on real members with a simulated network and clock. */

import { describe, expect, test, vi } from "vitest";
import { defineModule, table } from "../../../../src/index.ts";
import { memoryTables } from "../../../../src/tables/memory.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { releaseOf } from "../../../../src/store/releases/protocol.ts";
import { plainCodec } from "../../../../src/store/state/record-codecs.ts";
import { testCluster } from "../../../../src/store/testing/index.ts";
import { describeRollout } from "../../../../src/tools/dashboard/rollout.ts";
import type { JournalOptions } from "../../../support/cluster.ts";
import { newBilling, oldBilling } from "../../support/billing.ts";
import { start } from "../../support/rollouts.ts";
import { TestStore } from "../../support/test-store.ts";

const [V1, V2] = [oldBilling(1), newBilling(2)];

function named(name: string, version?: number) {
  return defineModule(name, { version, commands: { run: () => version ?? 0 } });
}

const tables = { frozen: table<boolean>() };
const plain = defineModule("bank", { version: 1, tables, commands: { withdraw: () => "paid" } });
const freezing = defineModule("bank", {
  version: 2,
  tables,
  commands: {
    freeze: ({ frozen }) => frozen.set("ann", true),
    withdraw: ({ frozen }) => (frozen.has("ann") ? "refused" : "paid"),
  },
});

describe("a release becomes active when two thirds of the instances have it", () => {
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
    const { cluster, db, done, deploy, lead, activeVersion } = await start([V1]);
    await done(db.use(V1).add(100));

    await deploy("n3", [V2]);
    await lead("n3");
    expect(await done(db.use(V2).add(100))).toBe(200);
    await deploy("n3", [V1]);

    expect((await done(db.get("billing/totals/all"))).value).toBe(200);
    expect(await activeVersion()).toBe(1);
    expect(cluster.log.join()).toMatch(
      /hands over to n[12], because this member has the release \w+, while \w+ is active/,
    );
  });

  test("a rollback needs no higher number", async () => {
    const { db, done, deploy } = await start([V2]);

    for (const id of ["n1", "n2"]) await deploy(id, [V1]);

    expect(await done(db.use(V1).add(1))).toBe(1);
    expect(await done(db.use(V1).total())).toEqual({ total: 1, code: "old" });
  });

  test("an unreachable instance counts against the new side of blue-green, which needs a promotion", async () => {
    const { cluster, clock, db, done, deploy, activeVersion } = await start([V1], { size: 4 });
    for (const id of ["n3", "n4"]) await deploy(id, [V2]);
    await cluster.shutDown("n2");
    await clock.advance(5000);
    expect(await activeVersion()).toBe(1);

    const { id } = releaseOf([V2]);
    await done(partsOf(db).leases.calls.call({ type: "steer-release", action: "promote", id }));
    await deploy("n2", [V1]);

    expect(await activeVersion()).toBe(2);
  });

  test("a single member runs its new version at once", async () => {
    const { db, done, deploy } = await start([V1], { size: 1 });
    await done(db.use(V1).add(100));

    await deploy("n1", [V2]);

    expect(await done(db.use(V1).total())).toEqual({ total: 100, code: "new" });
  });
});

describe("apply refuses the effects of a release that is not active", () => {
  const parts = [{ reads: [], operations: [], outcome: { type: "returned" } }] as const;
  const [first, second] = [releaseOf([V1]), releaseOf([V2])];

  test("an entry that was in flight while the release changed must run again", async () => {
    const store = new TestStore();
    await store.apply({ type: "begin-release", indexes: [], release: first });
    await store.apply({ type: "begin-release", indexes: [], release: second, after: first.id });
    // This leader has missed the change.
    await store.apply({ type: "begin-release", indexes: [], release: first });

    const statusOf = async (release?: string) =>
      (await store.apply({ type: "effects", parts, release })).status;

    expect([await statusOf(), await statusOf(first.id), await statusOf(second.id)]).toEqual([
      "again",
      "again",
      "ended",
    ]);
  });
});

describe("other members pass calls on and hand over", () => {
  test("a rolling deployment under load fails no call, and old code never runs after new code", async () => {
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

    expect((await done(db.status())).remark).toMatch(/^has the release \w+, while \w+ is active$/);
    expect((await done(db.use(V1, { consistency: "local" }).total())).code).toBe("new");
    expect((await done(db.status())).remark).toBeUndefined();
  });

  test("a leader whose target never takes over accepts writes most of the time", async () => {
    const { cluster, clock, deploy, lead, lost } = await start([V1]);
    await deploy("n3", [V2]);
    await deploy("n2", [oldBilling(3)]);
    await lead("n3");
    lost.add("TimeoutNow");
    const { state } = cluster.node("n3");

    let blocked = 0;
    for (let step = 0; step < 70; step += 1) {
      await clock.advance(100);
      if (state.leadership?.transfer !== undefined) blocked += 1;
    }

    expect(state.role).toBe("leader");
    expect(blocked).toBeGreaterThan(10);
    expect(blocked).toBeLessThan(25);
  });

  test("a leader does not hand over to a member in quarantine, which would hand back", async () => {
    const { cluster, clock, db, done, deploy, lead } = await start([V1]);
    await deploy("n2", [V2]);
    await cluster.shutDown("n3");
    const kept = memoryTables();
    const store = kvStore({ clock, modules: [V2], tables: kept });
    await cluster.boot("n3", undefined, store as unknown as JournalOptions);
    await clock.advance(1000);
    await lead("n2");
    kept.table("stray", plainCodec()).set("key", 1);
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

describe("adding or removing a command fails no call", () => {
  test("a canary runs all commands from the first call of its new one, until it is withdrawn", async () => {
    const { cluster, db, done, deploy, lead, activeVersion } = await start([plain]);
    await deploy("n3", [freezing]);
    expect(await activeVersion()).toBe(1);

    await done(db.use(freezing).freeze());
    await lead("n1");
    expect(await done(db.use(plain).withdraw())).toBe("refused");
    await deploy("n3", [plain]);

    expect(await done(db.use(plain).withdraw())).toBe("paid");
    expect(cluster.log.join()).toContain("its new command bank.freeze was called. It now runs all");
  });

  test("the next leader after a stopping canary does not hand the leadership back to it", async () => {
    const { cluster, clock, db, done, deploy } = await start([plain]);
    await deploy("n3", [freezing]);
    await done(db.use(freezing).freeze());
    const logged = cluster.log.length;

    await done(cluster.node("n3").stop());
    await clock.advance(1000);

    expect(cluster.log.slice(logged).join()).not.toContain("hands over to n3");
  });

  test("a removed command works until its last instance has stopped", async () => {
    const { db, done, deploy, activeVersion } = await start([freezing]);

    for (const id of ["n1", "n2"]) await deploy(id, [plain]);
    expect(await activeVersion()).toBe(2);
    await done(db.use(freezing).freeze());
    await deploy("n3", [plain]);

    expect(await activeVersion()).toBe(1);
  });

  test("a canary that has become unreachable is replaced within four seconds, and takes over only once more", async () => {
    const { cluster, db, done, failure, deploy } = await start([plain]);
    await deploy("n3", [freezing]);

    for (let crashes = 0; crashes < 2; crashes += 1) {
      await done(db.use(freezing).freeze());
      await cluster.shutDown("n3");
      expect(await done(db.use(plain, { timeoutMs: 4000 }).withdraw())).toBe("paid");
      await deploy("n3", [freezing]);
    }

    expect(await failure(db.use(freezing, { timeoutMs: 2000 }).freeze())).toMatchObject({
      code: "RAFT_VERSION_MISMATCH",
      outcome: "rejected",
    });
  });

  test("a new command also works in a test cluster, whose time stands still", async () => {
    await using db = await testCluster({ modules: [plain] });
    await db.deploy([freezing], { members: 1 });

    await db.use(freezing).freeze();

    expect(await db.use(plain).withdraw()).toBe("refused");
  });
});

describe("the commonest release follows if the active one cannot run", () => {
  test("releases do not alternate while the instances stay the same", async () => {
    const { cluster, clock, db, done, deploy } = await start([named("a", 9)]);
    for (const number of [1, 2, 3]) await deploy(`n${number}`, [named("a", number)]);
    const first = await done(db.use(named("a")).run());
    const { currentTerm } = (await cluster.leader()).status();

    await clock.advance(12_000);

    expect((await cluster.leader()).status().currentTerm).toBe(currentTerm);
    expect(await done(db.use(named("a")).run())).toBe(first);
  });

  test("a release that only a fixed learner has is replaced", async () => {
    const { db, done, deploy, join } = await start([freezing]);
    await join("n4", [freezing], true);
    await done(db.use(freezing).freeze());

    for (const id of ["n1", "n2", "n3"]) await deploy(id, [plain]);

    expect(await done(db.use(plain).withdraw())).toBe("paid");
  });

  test("a command that no instance has rejects at its time limit, and names the remedy", async () => {
    const { db, failure } = await start([plain]);

    expect(await failure(db.use(freezing, { timeoutMs: 500 }).freeze())).toMatchObject({
      code: "RAFT_VERSION_MISMATCH",
      message: expect.stringContaining("no instance has the command bank.freeze: deploy") as string,
    });
  });
});

describe("a release follows from the names in the code", () => {
  test("the order of the modules and the bodies of their functions do not count", () => {
    expect(releaseOf([oldBilling(), plain])).toEqual(releaseOf([plain, newBilling()]));
    expect(releaseOf([V1]).id).not.toBe(releaseOf([oldBilling()]).id);
  });

  test("an invalid version and too many names are refused", () => {
    const many = Array.from({ length: 1000 }, (_, at) => named(`${"m".repeat(60)}${at}`));
    expect(() => defineModule("a", { version: Number.NaN })).toThrow("version must be");
    expect(() => kvStore({ modules: many })).toThrow("the names in all modules must have at most");
  });
});

describe("a program can list the releases, and wait for the end of a rollout", () => {
  test("waitForRelease outlasts changes of the leader, and keeps its time limit", async () => {
    const { db, done, failure, deploy } = await start([V1]);
    await deploy("n3", [V2]);
    const waiting = db.waitForRelease();

    expect(await failure(db.waitForRelease({ timeoutMs: 500 }))).toMatchObject({
      code: "RAFT_TIMEOUT",
    });
    for (const id of ["n2", "n1"]) await deploy(id, [V2]);

    expect(await done(waiting)).toBeUndefined();
  });

  test("waitForRelease accepts an active release with a further module that has no command", async () => {
    const reports = defineModule("reports", { queries: { all: () => 0 } });
    const { db, done, deploy } = await start([plain, reports]);

    for (const id of ["n2", "n3"]) await deploy(id, [plain]);

    expect(await done(db.waitForRelease({ timeoutMs: 5000 }))).toBeUndefined();
  });

  test("waitForRelease waits for a new version that has lost a command", async () => {
    const { db, done, failure, deploy, activeVersion } = await start([freezing]);

    for (const id of ["n3", "n2"]) await deploy(id, [plain]);
    expect(await activeVersion()).toBe(2);
    expect(await failure(db.waitForRelease({ timeoutMs: 5000 }))).toMatchObject({
      code: "RAFT_TIMEOUT",
    });
    await deploy("n1", [plain]);

    await done(db.waitForRelease());
    expect(await activeVersion()).toBe(1);
  });

  test("listReleases names the instances and the changes", async () => {
    const { db, done, deploy } = await start([plain]);

    await deploy("n3", [freezing]);

    expect(await done(db.listReleases())).toMatchObject([
      { isActive: true, changes: [], instances: [{ id: "n1" }, { id: "n2" }] },
      {
        isActive: false,
        changes: ["adds the command bank.freeze"],
        instances: [{ id: "n3", state: "ready" }],
      },
    ]);
  });
});

describe("the messages of a rollout", () => {
  const accounts = table<{ city: string }>().index("byCity", "city");
  const old = defineModule("bank", { tables: { accounts } });
  const next = defineModule("bank", {
    tables: {
      accounts: accounts.migrate("cents", (row: { city: string }) => ({ ...row, cents: 0 })),
    },
  });

  test("the advice is to stop a canary whose new command was called", async () => {
    const { db, done, deploy } = await start([plain]);
    const remarks = async () => (await done(describeRollout(db))).remarks.join();
    await deploy("n3", [freezing]);
    expect(await remarks()).toContain("go on with its rollout");

    await done(db.use(freezing).freeze());

    expect(await remarks()).toContain("stop all instances of the active release");
  });

  test("a migration reports its end and the outdated instances, but no index that it leaves unchanged", async () => {
    const { cluster, clock, db, done, deploy, lead } = await start([old]);
    await done(db.table(old, "accounts").put("ann", { city: "Oslo" }));
    await lead("n1");

    for (const id of ["n2", "n3"]) await deploy(id, [next]);
    await clock.advance(2000);

    expect(cluster.log.join()).toContain("has rewritten 1 rows, and any others had the new shape");
    expect(cluster.log.join()).not.toContain("waits for the migration");
    expect((await done(describeRollout(db))).remarks.join()).toContain("replace its instances");
  });

  test("an instance shows the progress of a long dry run in its log and its status", async () => {
    const { cluster, clock, db, done, deploy, lead } = await start([old]);
    await done(db.table(old, "accounts").put("ann", { city: "Oslo" }));
    await lead("n1");
    const stalling = accounts.migrate("stall", (row: { city: string }) => {
      // The dry run never gets its next turn.
      vi.spyOn(clock, "defer").mockImplementationOnce(() => undefined);
      return row;
    });

    await deploy("n3", [defineModule("bank", { tables: { accounts: stalling } })]);
    await clock.advance(7000);

    const text = "it tries its new migrations on all rows of bank.accounts: 1 so far";
    expect(cluster.node("n3").status().waitingFor).toBe(text);
    expect(cluster.log.filter((line) => line.includes(text))).toHaveLength(1);
  });
});
