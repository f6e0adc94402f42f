/** A member replaces its state by that of the others, while the cluster goes on. */

import { describe, expect, test } from "vitest";
import type { Backup } from "../../../src/raft/interfaces/state-machine.ts";
import type { Storage } from "../../../src/raft/interfaces/storage.ts";
import { memoryTables } from "../../../src/tables/memory.ts";
import { numberCodec } from "../../tables/support.ts";
import { Ledgers, resultsOf } from "./support/ledger.ts";
import { watch, Wire } from "./support/outcome.ts";
import { type Options, forked, valueAt, expectSafeRepairs } from "./repair.support.ts";

const ALL_EQUAL = { n1: "equal", n2: "equal", n3: "equal" };

function keeping(
  keepAside: (backup: Backup) => Promise<string>,
  dropAside?: (place: string) => Promise<void>,
): Options {
  return { storage: (storage: Storage) => Object.assign(storage, { keepAside, dropAside }) };
}

test("a repair whose snapshot has not fitted on the disk resolves when there is room", async () => {
  const diskUsage = { usedBytes: 0, freeBytes: 2 ** 40, reserveBytes: 8, availableBytes: 2 ** 40 };
  const { cluster } = await forked(["n2"], {
    inMemory: true,
    storage: (storage: Storage) =>
      Object.defineProperty(storage, "diskUsage", { value: diskUsage }),
    change: (machine) => ({
      ...machine,
      restore: (chunks) => machine.restore(chunks).then(() => void (diskUsage.freeBytes = 0)),
    }),
  });
  const repair = watch(cluster.node("n2").repair());
  await cluster.clock.advance(300);
  expect([repair.state, diskUsage.freeBytes]).toEqual(["pending", 0]);

  diskUsage.freeBytes = 2 ** 40;
  await cluster.clock.advance(6000);

  expect(repair.state).toBe("done");
});

describe.each([{ inMemory: false }, { inMemory: true }])("with %o", (options) => {
  test("the member gets the state of the majority under load, and keeps its log and its term", async () => {
    const ledgers = await forked(["n2"], { ...options, diskMs: (random) => 5 * random() });
    const { cluster } = ledgers;
    const before = cluster.node("n2").status();
    const leader = await cluster.leader();
    let [isWriting, acknowledged] = [true, 0];
    const writing = (async () => {
      // oxlint-disable-next-line no-unmodified-loop-condition
      for (; isWriting; acknowledged += 1) await leader.propose(Buffer.from("k100"));
    })();
    await cluster.clock.advance(50);
    await cluster.clock.settle(cluster.node("n2").repair());
    await cluster.clock.advance(50);
    isWriting = false;
    await cluster.clock.settle(writing);
    expect(await valueAt(ledgers, "n2")).toBe(2 + acknowledged);
    const after = cluster.node("n2").status();
    expect([after.currentTerm, after.members[1]?.storageId]).toEqual([
      before.currentTerm,
      before.members[1]?.storageId,
    ]);
    expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
  });

  test("a restart after the repair does not bring the wrong state back, although no entry has followed", async () => {
    const ledgers = await forked(["n2"], options);
    const { cluster } = ledgers;
    await cluster.clock.settle(cluster.node("n2").repair());
    await ledgers.verify();
    cluster.crash("n2");
    ledgers.disk("n2").crash();
    await cluster.boot("n2");
    await cluster.agreement();
    expect(await valueAt(ledgers, "n2")).toBe(2);
  });

  test("a repair with a state that is ahead of the log resolves only when it survives a crash", async () => {
    const wire = new Wire();
    const ledgers = await forked(["n2"], { ...options, policy: wire.policy });
    const { cluster } = ledgers;
    wire.fate = ({ type }, _, to) => (type === "AppendEntries" && to === "n2" ? [] : [0]);
    await cluster.clock.settle((await cluster.leader()).propose(Buffer.from("k1")));
    await cluster.clock.advance(100);

    const repair = watch(cluster.node("n2").repair());
    await cluster.clock.advance(300);
    expect([repair.state, ledgers.quarantined]).toEqual(["pending", []]);
    wire.fate = () => [0];
    await cluster.clock.until(() => repair.state === "done");
    cluster.crash("n2");
    ledgers.disk("n2").crash();
    await cluster.boot("n2");

    expect(await valueAt(ledgers, "n2")).toBe(2);
  });

  test("if the majority is wrong, the operator takes the state of the member in quarantine", async () => {
    const ledgers = await forked(["n1", "n3"], options);
    const { cluster } = ledgers;
    expect(ledgers.quarantined).toEqual(["n2"]);
    await cluster.clock.settle(cluster.node("n1").repair({ from: ["n2"] }));
    await cluster.clock.advance(1000);
    await ledgers.verify();
    expect(ledgers.quarantined).toEqual(["n3"]);
    await cluster.clock.settle(cluster.node("n3").repair());
    expect(resultsOf(await ledgers.verify())).toEqual(ALL_EQUAL);
    for (const id of cluster.ids) expect(await valueAt(ledgers, id)).toBe(2);
  });
});

test("without a majority, the call must name a member, and that can be done on the leader too", async () => {
  const ledgers = await Ledgers.start();
  const { cluster } = ledgers;
  await ledgers.fork({ n2: 5, n3: 7 });
  await ledgers.verify();
  await cluster.clock.settle((await cluster.leader()).transferLeadership("n2"));
  for (const from of [undefined, [], ["n2"], ["n9"]])
    await expect(cluster.node("n2").repair({ from })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
    });
  await cluster.clock.settle(cluster.node("n2").repair({ from: ["n1"] }));
  // A leader hands over while it is repaired, and that would end a check.
  await cluster.clock.settle();
  expect(resultsOf(await ledgers.verify())).toEqual({ ...ALL_EQUAL, n3: "differs" });
});

test("a call during a repair shares its result, unless it asks for the state of another member", async () => {
  const { cluster } = await forked(["n2"]);
  const node = cluster.node("n2");

  const results = await cluster.clock.settle(
    Promise.allSettled([["n1"], ["n1"], ["n3"]].map((name) => node.repair({ from: name }))),
  );

  expect(results).toMatchObject([
    { status: "fulfilled" },
    { status: "fulfilled" },
    { reason: { code: "RAFT_CONFLICT", outcome: "rejected" } },
  ]);
});

test("the former state is kept aside", async () => {
  const kept = memoryTables();
  const counts = kept.table("counts", numberCodec);
  const ledgers = await forked(
    ["n2"],
    keeping(({ chunks }) => kept.restore(chunks).then(() => "a path")),
  );
  const { cluster } = ledgers;
  expect(await cluster.clock.settle(cluster.node("n2").repair())).toMatchObject({ kept: "a path" });
  expect(counts.get("k100")).toBe(6);
});

test("the state stays, and the member goes on applying, if it cannot be kept aside or no member sends one", async () => {
  let isFailing = true;
  const dropped: string[] = [];
  const ledgers = await forked(
    ["n2"],
    keeping(
      () => (isFailing ? Promise.reject(new Error("EIO")) : Promise.resolve("copy")),
      async (place) => void dropped.push(place),
    ),
  );
  const { cluster } = ledgers;
  const node = cluster.node("n2");
  await expect(cluster.clock.settle(node.repair())).rejects.toMatchObject({
    code: "RAFT_STORAGE_FAILED",
  });
  isFailing = false;
  await cluster.shutDown("n3");
  await expect(cluster.clock.settle(node.repair({ from: ["n3"] }))).rejects.toMatchObject({
    code: "RAFT_TIMEOUT",
    outcome: "rejected",
  });
  await cluster.boot("n3");
  await cluster.clock.advance(2000);
  await ledgers.add("k1");
  expect(ledgers.quarantined).toEqual(["n2"]);
  await cluster.clock.settle(node.repair());
  expect(await valueAt(ledgers, "n2")).toBe(2);
  expect(dropped).toEqual(["copy"]);
});

// oxlint-disable-next-line vitest/expect-expect -- The function asserts.
test("after a loss of power at every fifth step of a repair, the member has the right state or is still in quarantine", () =>
  expectSafeRepairs(5));

test("a member that stops during a repair rejects the call, and an aborted signal starts none", async () => {
  const ledgers = await forked(["n2"]);
  const { cluster } = ledgers;
  const node = cluster.node("n2");
  await expect(node.repair({ signal: AbortSignal.abort() })).rejects.toMatchObject({
    code: "RAFT_ABORTED",
    outcome: "rejected",
  });
  await cluster.clock.advance(2000);
  expect(ledgers.quarantined).toEqual(["n2"]);
  cluster.cutOff("n2");
  const repair = node.repair().catch((error: unknown) => error);
  await cluster.clock.advance(100);
  await cluster.shutDown("n2");
  expect(await repair).toMatchObject({ code: "RAFT_STOPPED" });
});
