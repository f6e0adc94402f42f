/** A short test of the playground in a real browser. `npm run test:separate -- playground/browser` has the long ones. */

import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";
import { drawn, hashIn, press, visit } from "./support.ts";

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

test("a reload keeps the run, and a lesson goes on after the visitor's turn", async ({ skip }) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await visit(browser, "free=3");
  const shown = async () => ({
    hash: await hashIn(page),
    texts: await page.locator("#clock, #events, #faults, #card").allInnerTexts(),
  });
  const survivesReload = async (act: () => Promise<unknown>): Promise<void> => {
    const address = page.url();
    await act();
    const before = await shown();
    await page.waitForURL(({ href }) => href !== address);
    await page.reload();
    expect(await shown()).toEqual(before);
  };

  await survivesReload(() => press(page, "Isolate"));
  await survivesReload(() => page.getByLabel("Time", { exact: true }).fill("1500"));
  await press(page, "Share");
  await survivesReload(() => press(page, "Reconnect"));
  await page.getByLabel("Known bug").selectOption("vote-twice");
  await hashIn(page);
  await survivesReload(() => page.getByLabel("The bug is on").uncheck());

  await page.getByLabel("Lesson").selectOption("election");
  await hashIn(page);
  while ((await page.innerText("#next")) === "Next") await press(page, "Next");
  const step = await page.innerText("#kicker");
  expect(page.url()).toMatch(/#lesson=election$/);
  await survivesReload(() => press(page, "Restart"));
  expect(await page.innerText("#text")).toContain("Your turn: restart n1");
  await press(page, "Back to the story");
  await hashIn(page);
  expect(await page.innerText("#kicker")).toBe(step);
  await press(page, "Restart");
  await press(page, "Next lesson");
  await page.waitForURL(/#lesson=/);
  await drawn(page);
  expect(await page.innerText("#kicker")).toMatch(/^Lesson 2 /i);
});
