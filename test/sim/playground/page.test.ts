/** A short test of the playground in a real browser. `npm run test:separate -- playground/browser` has the long ones. */
// @module-tag slow

import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";
import { hashIn, press, visit } from "./support.ts";

test("the page stops at a bug, passes without it, and follows a click", async ({ skip }) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await visit(browser, "bug=vote-for-any-log");

  await press(page, "Run with the bug");
  expect(await page.innerText("#verdict")).toMatch(
    /leader-completeness[^]*n3 leads term 3 without entry 3\.2/,
  );

  await page.getByLabel("The bug is on").uncheck();
  const correct = await hashIn(page);
  await press(page, "Run without the bug");
  expect(await page.innerText("#verdict")).toContain("the same schedule passes");

  await press(page, "Restart");
  expect(await hashIn(page)).not.toBe(correct);
  expect(await page.innerText("#events")).toContain("n1 restarts");
});
