/** Tests how the command line, the metrics and the page show transactions that are decided but not finished. */

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../../src/raft/index.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { FakeParticipant, Gate, refuse } from "../../../store/support/fake-participant.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../../support/chromium.ts";
import {
  freePorts,
  LONG_TIMEOUT_MS,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "../support.ts";
import { listTwoPhase, twoPhase } from "../../../../src/integrations/two-phase/index.ts";

/** Starts a member. Two transactions wait for the participant "stock", since 1 and 10 minutes ago. A third one is not decided. */
async function startShop() {
  const port = await freePorts();
  const [address, health] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`];
  const place = ["--data", await temporaryFolder(), "--health", health];
  await untilLed([startMember("node", "--id", "n1", "--peers", `n1=${address}`, ...place)]);
  let agoMs = 0;
  const clock = {
    now: () => systemClock.now(),
    setTimer: systemClock.setTimer.bind(systemClock),
    defer: systemClock.defer.bind(systemClock),
    soon: systemClock.soon.bind(systemClock),
    wallTime: () => systemClock.wallTime() - agoMs,
  };
  const client = Client.connect({ endpoints: [address], clock, timeoutMs: 120_000 });
  onTestFinished(() => client.close());
  const [accounts, stock] = [new FakeParticipant(), new FakeParticipant()];
  const orders = twoPhase(client, "orders", { accounts, stock });
  const order = async (decidedAgoMs: number): Promise<string> => {
    agoMs = decidedAgoMs;
    const { id } = await orders.run(async (tx) => {
      await tx.prepare("accounts", (rows) => rows.push("paid"));
      await tx.prepare("stock", (rows) => rows.push("taken"));
    });
    return id;
  };
  stock.before.commit = refuse;
  const newer = await order(60_000);
  const older = await order(600_000);
  const gate = new Gate();
  orders.run(gate.wait).catch(() => undefined);
  await expect.poll(() => gate.isReached, { timeout: LONG_TIMEOUT_MS }).toBe(true);
  return {
    address,
    client,
    ids: [older, newer],
    order,
    run: (...args: readonly string[]) => quorate(...args, "--endpoints", address),
    metrics: async () => (await fetch(`http://${health}/metrics`)).text(),
    recover: async (): Promise<void> => {
      stock.before = {};
      void orders.recover();
      await expect.poll(() => listTwoPhase(client), { timeout: LONG_TIMEOUT_MS }).toEqual([]);
    },
  };
}

test("quorate two-phase lists decided transactions with their age and their participant, until they are finished", async () => {
  const { ids, run, recover } = await startShop();

  const { code, stdout } = await run("two-phase");

  expect(code).toBe(0);
  expect(stdout.trimEnd().split("\n")).toEqual([
    expect.stringMatching(/^NAME +AGE +WAITS FOR +COMMITTED +ID$/),
    expect.stringMatching(new RegExp(`^orders +6\\d\\d s +stock +accounts +${ids[0]}$`)),
    expect.stringMatching(new RegExp(`^orders +\\d+ s +stock +accounts +${ids[1]}$`)),
  ]);
  expect(JSON.parse((await run("two-phase", "--json")).stdout)).toMatchObject(
    ids.map((id) => ({
      id,
      name: "orders",
      participants: ["accounts", "stock"],
      pending: ["stock"],
    })),
  );
  await recover();
  expect((await run("two-phase")).stdout).toBe("All decided transactions are finished.\n");
});

test("quorate status and quorate report count the transactions that have been waiting for some time", async () => {
  const { order, run, recover } = await startShop();
  // It stays young however slow the test is.
  await order(-600_000);
  const path = join(await temporaryFolder(), "report.json");

  const { code, stdout } = await run("status");
  await run("report", path);

  expect(code).toBe(0);
  expect(stdout).toMatch(
    /\n2 decided transactions wait for stock, the oldest for 6\d\d s: see "quorate two-phase"\n$/,
  );
  const report = await readFile(path, "utf8");
  expect(JSON.parse(report)).toMatchObject({ twoPhase: { waiting: 2 } });
  expect(report).not.toMatch(/orders|stock/);
  await recover();
  expect((await run("status")).stdout).not.toContain("two-phase");
});

test("the metrics have the number of unfinished transactions, and the oldest decision for each participant", async () => {
  const { client, metrics, recover } = await startShop();
  const [oldest] = await listTwoPhase(client);
  const lines = async () => (await metrics()).match(/^quorate_two_phase_(unfinished|oldest).*/gm);

  expect(await lines()).toEqual([
    "quorate_two_phase_unfinished{} 2",
    `quorate_two_phase_oldest_timestamp_seconds{name="orders",participant="stock"} ${Number(oldest?.decidedAt) / 1000}`,
  ]);
  await recover();
  expect(await lines()).toEqual(["quorate_two_phase_unfinished{} 0"]);
});

test("the page shows the transactions that wait for a participant, until they are finished", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const { address, ids, recover } = await startShop();
  const [link] = await new Program("dashboard", "--endpoints", address).shows(
    /http:\S+\/[\w-]{32}\//,
  );
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(LONG_TIMEOUT_MS);

  await page.goto(link);

  const first = await page.locator("#two-phase li").first().innerText();
  expect(first).toMatch(new RegExp(`^orders\ndecided 1\\d min ago, waits for stock\n${ids[0]}$`));
  await recover();
  await page.locator("#two-phase").waitFor({ state: "hidden" });
});
