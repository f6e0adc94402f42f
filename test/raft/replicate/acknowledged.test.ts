/** Acknowledged commands stay true through kills, typos, canaries and the printed advice. All members are real processes. */
// @module-tag slow

import { cp, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePorts, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { banksOf, repeat, SOON, startBank, type Bank } from "./banks.ts";

const THREE = ["right", "right", "right"] as const;
const ACCEPT = /give up (\d+) commands? for good.*QUORATE_ACCEPT_FAILURE=(\S+)$/;
const REPAIR = /run "(quorate repair [^"]+)"/;

/** Without comparisons, no early snapshot shortens a replay. */
const NO_COMPARISONS = { verifyEveryMs: 0 };

test.each([1, 3])(
  "%i members that throw in a replay keep their logs, and take corrected code one by one",
  async (size) => {
    const banks = await banksOf(THREE.slice(0, size), NO_COMPARISONS);
    await repeat(100, () => banks.at(1).propose("deposit", 100));
    await banks.totals();
    await banks.killAll();

    for (const bank of await banks.startAll("late helper")) {
      expect((await bank.says(ACCEPT))[1]).toBe("100");
      await bank.says(/before initialization.*Start n\d with the code .*, or with corrected code/);
      await expect(bank.ask("total", { timeoutMs: 100 })).rejects.toThrow("answers no clients");
      expect(await bank.ask("probe", "/healthz")).toBe(200);
    }
    expect((await banks.run("status")).code).toBe(1);
    for (const n of banks.numbers.toReversed()) {
      await banks.at(n).close();
      const corrected = await banks.start(n, "right");
      await expect.poll(() => corrected.ask("probe", "/readyz"), SOON).toBe(200);
    }

    expect(await banks.totals()).toEqual(banks.numbers.map(() => 10_000));
  },
);

test("the payment of a canary that was rolled back returns with the code that the status names", async () => {
  const banks = await banksOf(["canary", "right", "right"], NO_COMPARISONS);
  expect(await banks.at(1).propose("pay", 7)).toBe(7);
  await banks.at(1).kill();
  await banks
    .at(2)
    .says(/n1 was the leader, and may have acknowledged.*Start n1 with the code that it ran then/);
  await (
    await banks.start(1, "right")
  ).says(/Start n1 with the code that it ran before.*give up 1 command /);

  await banks.at(1).close();
  await banks.start(1, "canary");
  for (const n of [2, 3]) await banks.follow((await banks.at(n).says(REPAIR))[1]);

  expect(await banks.totals()).toEqual([7, 7, 7]);
});

test("an operator can give up a payment, which a copy of the log keeps, and the setting gives up nothing else", async () => {
  const banks = await banksOf(["canary", "right", "right"], NO_COMPARISONS);
  await banks.at(1).propose("deposit", 100);
  await banks.at(1).propose("pay", 7);
  await banks.at(1).kill();
  const [, count, QUORATE_ACCEPT_FAILURE] = await banks.at(2).says(ACCEPT);
  expect(count).toBe("1");

  await banks.at(2).close();
  await banks.start(2, "right", { QUORATE_ACCEPT_FAILURE });
  expect(await banks.at(3).propose("deposit", 1)).toBe(101);
  await banks.start(1, "canary");
  expect(await banks.totals()).toEqual([101, 101, 101]);

  const [, copy = ""] =
    /copy of the log is in (\S+)/.exec(banks.at(2).log() + banks.at(3).log()) ?? [];
  const data = await temporaryFolder();
  expect(await quorate("bootstrap", "--data", data, "--backup", copy)).toMatchObject({ code: 0 });
  expect(await (await startBank("canary", { data })).total()).toBe(107);

  await banks.at(3).propose("deposit", 1);
  await banks.totals();
  await banks.killAll();
  for (const bank of await banks.startAll("late helper", { QUORATE_ACCEPT_FAILURE }))
    await bank.says(ACCEPT);
  await banks.killAll();
  await banks.startAll("right", { QUORATE_ACCEPT_FAILURE });
  expect(await banks.totals()).toEqual([102, 102, 102]);
});

test("members that stay silent after the rollback of a canary with a snapshot name a repair that works", async () => {
  const banks = await banksOf(["canary", "right", "right"], NO_COMPARISONS);
  await banks.at(1).propose("pay", 7);
  await banks.follow((await banks.at(2).says(REPAIR))[1]);
  await banks.at(1).propose("pay", 7);
  await banks.follow((await banks.at(3).says(REPAIR))[1]);
  await banks.at(1).kill();
  await banks.start(1, "right");

  for (const n of [1, 2]) await banks.follow((await banks.at(n).says(REPAIR))[1]);

  expect(await banks.totals()).toEqual([14, 14, 14]);
});

test("the advice after a changed fee repeats no old payment", async () => {
  const banks = await banksOf(THREE);
  await repeat(50, () => banks.at(1).propose("charge"));
  await banks.at(3).close();
  await (await banks.start(3, "higher fee")).ask("ready");
  await banks.at(1).propose("charge");
  await banks.run("verify");
  const [, advice = ""] = await banks
    .at(3)
    .says(/If n3 is right, run "([^"]+)".*Only after its repair/);

  for (const n of [1, 2]) {
    await banks.follow(advice.replace("OTHER", `n${n}`));
    await banks.at(n).close();
    await banks.start(n, "higher fee");
  }

  expect(await banks.totals()).toEqual([52, 52, 52]);
});

test("a snapshot after an equal comparison keeps a new fee away from old payments", async () => {
  const banks = await banksOf(THREE);
  await repeat(50, () => banks.at(1).propose("charge"));
  const { lastApplied } = await banks.at(1).status();
  await banks.run("verify");
  for (const n of banks.numbers)
    await expect
      .poll(async () => (await banks.at(n).status()).snapshotIndex, SOON)
      .toBeGreaterThanOrEqual(lastApplied);
  // The snapshot is on the disks before a later command is applied.
  await banks.at(1).propose("deposit", 0);
  await banks.totals();

  await banks.killAll();
  await banks.startAll("higher fee");

  expect(await banks.totals()).toEqual([50, 50, 50]);
});

test("an exception does not wait for a follower that is down", async () => {
  const banks = await banksOf(THREE);
  await banks.at(3).kill();

  await expect(banks.at(2).propose("fail", null, { timeoutMs: 9000 })).rejects.toMatchObject({
    code: "RAFT_APPLY_FAILED",
  });

  expect(await banks.at(2).propose("deposit", 1)).toBe(1);
});

test("a learner with other code holds up no exception, and repairs itself", async () => {
  const banks = await banksOf(["right", "right"]);
  const learner = await banks.start(3, "canary");
  expect(await banks.run("members", "add", `n3=${banks.addressOf(3)}`, "--learner")).toMatchObject({
    code: 0,
  });
  await learner.ask("ready");

  await expect(banks.at(2).propose("pay", 7)).rejects.toMatchObject({ code: "RAFT_APPLY_FAILED" });

  expect(await banks.at(2).propose("deposit", 1)).toBe(1);
  expect(await learner.total()).toBe(1);
});

test.each([1, 3])(
  "%i members that refuse acknowledged commands answer nothing until a rollback",
  async (size) => {
    const banks = await banksOf(THREE.slice(0, size), NO_COMPARISONS);
    await repeat(10, () => banks.at(1).propose("deposit", 100));
    await expect(banks.at(1).propose("deposit", -1)).rejects.toMatchObject({ code: "NOT_ALLOWED" });
    await banks.totals();
    await banks.killAll();

    for (const bank of await banks.startAll("refusing")) {
      await bank.says(/refuses command \d+ \(deposit\), which has succeeded/);
      expect((await bank.says(ACCEPT))[1]).toBe("10");
    }
    await banks.killAll();
    await banks.startAll("right");

    expect(await banks.totals()).toEqual(banks.numbers.map(() => 1000));
  },
);

test("a member that was down serves with refusing code, and a rollback brings all back", async () => {
  const banks = await banksOf(THREE, NO_COMPARISONS);
  await banks.at(3).kill();
  await repeat(10, () => banks.at(1).propose("deposit", 100));
  await banks.at(2).total();
  await banks.killAll();

  await banks.startAll("refusing");
  expect(await banks.at(3).total()).toBe(0);
  for (const n of [1, 2]) await banks.at(n).says(/which has succeeded/);
  await banks.killAll();
  await banks.startAll("right");

  expect(await banks.totals()).toEqual([1000, 1000, 1000]);
});

/** Gives the watermark the first line that it would have after a reboot. */
async function reboot(folder: string): Promise<void> {
  const path = join(folder, "log", "watermark");
  await writeFile(path, (await readFile(path, "latin1")).replace(/^[\da-f]{8}/, "00000000"));
}

async function move(folder: string): Promise<void> {
  await rename(folder, `${folder}.old`);
  await cp(`${folder}.old`, folder, { recursive: true });
}

test.each([
  ["reboot", reboot],
  ["move", move],
])(
  "after a kill and a %s, refusals get no early snapshot, and exceptions need an operator (only Linux: it has a boot id)",
  async (_name, lose) => {
    const banks = await banksOf(["right"], NO_COMPARISONS);
    await repeat(10, () => banks.at(1).propose("deposit", 100));
    await banks.killAll();
    await lose(banks.folderOf(1));

    await (await banks.start(1, "late helper")).says(/may have acknowledged.*give up 10 commands/);
    for (const _ of [1, 2]) {
      await banks.killAll();
      const refusing = await banks.start(1, "refusing");
      expect(await refusing.total()).toBe(0);
      await repeat(2, () => banks.run("verify"));
      expect(await refusing.status()).toMatchObject({
        snapshotIndex: 0,
        verification: { outcome: "equal" },
      });
    }
    await banks.killAll();
    await banks.start(1, "right");

    expect(await banks.totals()).toEqual([1000]);
  },
);

test("a class instance reaches no snapshot and no backup, and all resumes when a command removes it", async () => {
  const banks = await banksOf(THREE, { snapshot: { everyEntries: 5, keepEntries: 1 } });
  await banks.at(3).kill();
  await repeat(15, () => banks.at(1).propose("deposit", 1));
  await repeat(15, () => banks.at(1).propose("count"));
  const backup = join(await temporaryFolder(), "backup");

  await banks.at(1).says(/state.tally is an instance of Tally.*has room for [\d.]+ \w+ more/);
  expect((await banks.run("status")).code).toBe(1);
  expect(await banks.at(1).ask("metrics")).toContain('quorate_needs_operator{member="n1"} 1');
  expect(await banks.run("backup", backup)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("instance of Tally"),
  });
  await banks.start(3, "right");
  await banks.at(3).ask("ready");
  await banks.at(1).close();
  await banks.at(2).kill();
  await Promise.all([banks.start(1, "right"), banks.start(2, "right")]);
  for (const n of banks.numbers) {
    await banks.lead(n);
    expect(await banks.at(n).propose("count")).toBe(15 + n);
  }

  await banks.at(1).propose("forget");
  await expect.poll(async () => (await banks.run("status")).code, SOON).toBe(0);
  expect((await banks.run("backup", backup)).code).toBe(0);
});

test("the folder of a survivor with a class instance gives a backup with all commands", async () => {
  const banks = await banksOf(THREE);
  await repeat(30, () => banks.at(1).propose("count"));
  await banks.killAll();
  const [backup, data] = [join(await temporaryFolder(), "backup"), await temporaryFolder()];

  const saved = await quorate("backup", backup, "--data", banks.folderOf(1), "--lost", "n2,n3");
  expect(saved).toMatchObject({ code: 0 });
  expect(await quorate("bootstrap", "--data", data, "--backup", backup)).toMatchObject({ code: 0 });

  const restored = await startBank("right", { data });
  expect(await restored.propose("count")).toBe(31);
  await restored.close();
  expect(await (await startBank("right", { data })).propose("count")).toBe(32);
});

test("at the quota, an upgrade converts a class instance, also after one that has thrown", async () => {
  const banks = await banksOf(["right"], { quotaBytes: 8 * 2 ** 20, reserveBytes: 2 ** 20 });
  await repeat(30, () => banks.at(1).propose("count"));
  await banks.at(1).says(/instance of Tally/);
  const fill = async (): Promise<void> => {
    for (;;) await banks.at(1).propose("charge", "x".repeat(50_000));
  };
  await expect(fill()).rejects.toMatchObject({ code: "RAFT_NO_SPACE" });
  const total = (await banks.at(1).total()) as number;

  await banks.at(1).close();
  const bad = await banks.start(1, "bad upgrade");
  await bad.says(
    /cannot be undone.*Correct upgrade, change nothing else, and restart this member$/,
  );
  await bad.close();
  const good = await banks.start(1, "upgrade");

  expect(await good.total()).toBe(total + 30);
  await expect.poll(() => good.propose("charge", "x".repeat(50_000)), SOON).toBe(total + 31);
});

test("new instances with corrected code and discover take over while no old one is ready", async () => {
  const [folder, ports] = [await temporaryFolder(), [await freePorts(), await freePorts()]];
  const discover = ports.flatMap((port) => [0, 1, 2].map((n) => `127.0.0.1:${port + n}`));
  const start = (n: number, code: "right" | "late helper", known: string[]) =>
    startBank(code, {
      data: join(folder, `${n}`),
      address: discover[n],
      discover: known,
      ...NO_COMPARISONS,
    });
  const first = await Promise.all([0, 1, 2].map((n) => start(n, "right", discover.slice(0, 3))));
  expect(await quorate("bootstrap", discover[0] as string)).toMatchObject({ code: 0 });
  await repeat(100, () => (first[0] as Bank).propose("deposit", 100));
  for (const bank of first) await bank.total();
  await Promise.all(first.map((bank) => bank.kill()));
  const old = await Promise.all([0, 1, 2].map((n) => start(n, "late helper", discover)));
  for (const bank of old) await bank.says(ACCEPT);

  const corrected: Bank[] = [];
  for (const [n, bank] of old.entries()) {
    corrected.push(await start(3 + n, "right", discover));
    await corrected[n]?.ask("ready");
    await bank.close();
  }

  expect(await corrected[0]?.propose("deposit", 1)).toBe(10_001);
});
