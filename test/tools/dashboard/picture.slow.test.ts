/**
 * Makes the picture in the README, which shows a cluster after its leader was killed:
 *
 *     npm run build && PICTURE=docs/images/dashboard.png npx vitest run test/tools/dashboard/picture.slow.test.ts
 */

import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { freePorts, Program, temporaryFolder } from "../cli/support.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";

const path = process.env["PICTURE"];

test("the picture shows a cluster with a new leader", async ({ skip }) => {
  skip(path === undefined, "only makes a picture if PICTURE names the file");
  skip(CHROMIUM === undefined, WHY_NOT);
  const basePort = await freePorts();
  const place = ["--data", await temporaryFolder(), "--base-port", String(basePort)];
  const program = new Program("start", ...place);
  await program.shows(/n\d leads/);
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1120, height: 506 } });
  await page.goto((await program.shows(/http:\S+/))[0]);
  const startOf = (id: string): Promise<number> =>
    page
      .locator(`[data-member=${id}] .lane span`)
      .first()
      .evaluate((span) => parseFloat(span.style.left));

  const leader = (await page.locator("#members li.leader").getAttribute("data-member")) ?? "";
  await expect.poll(() => startOf(leader), { timeout: 60_000 }).toBeLessThan(45);
  await page.getByRole("button", { name: `Kill ${leader}` }).click();
  await expect.poll(() => startOf(leader), { timeout: 60_000 }).toBeLessThan(20);
  await page.getByRole("button", { name: `Start ${leader}` }).click();
  await expect.poll(() => startOf(leader), { timeout: 60_000 }).toBe(0);
  await page.getByText("All 3 members answer.").waitFor();
  await page.mouse.move(0, 0);
  await page.screenshot({ path: path ?? "" });
});
