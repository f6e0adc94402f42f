/** Runs schedules as the playground does, and opens its page. The page is the one in `dist`. */

import { fileURLToPath } from "node:url";
import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { expect, onTestFinished } from "vitest";
import { readMutants } from "../../../sim/tools/mutants/mutant.ts";
import { record, type PlayEvent } from "../../../sim/playground/recording.ts";
import type { Schedule } from "../../../sim/simulator/schedule/schedule.ts";

export const PAGE = new URL("../../../dist/bundles/playground.html", import.meta.url);

export async function traceOf(schedule: Schedule) {
  const events: PlayEvent[] = [];
  const { hash, violation } = await record(schedule, (event) => events.push(event));
  return { schedule, events, hash, violation };
}

/** Returns the events before a time. The duration of a fault is left out, because a later click changes it. */
export function pastOf(events: readonly PlayEvent[], timeUs: number): unknown[] {
  return events
    .filter((event) => event.timeUs < timeUs)
    .map((event) => ("action" in event ? [event.type, event.timeUs] : event));
}

/** Returns the properties that a known bug should violate. */
export function brokenBy(bug: string): readonly string[] {
  const mutants = readMutants(fileURLToPath(new URL("../../mutants", import.meta.url)));
  return mutants.find(({ id }) => id === bug)?.breaks ?? [];
}

/** Opens the page. The test fails if the page reports an error or makes a request. */
export async function visit(
  browser: Browser,
  fragment: string,
  options: BrowserContextOptions = {},
): Promise<Page> {
  const page = await browser.newPage({ reducedMotion: "reduce", ...options });
  const problems: string[] = [];
  page.on("pageerror", ({ message }) => problems.push(message));
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  page.on("request", (sent) => {
    if (!sent.url().startsWith(PAGE.href) && !sent.url().startsWith("blob:"))
      problems.push(sent.url());
  });
  onTestFinished(async () => {
    await page.close();
    expect(problems).toEqual([]);
  });
  await page.goto(`${PAGE.href}#${fragment}`);
  await hashIn(page);
  return page;
}

/** Waits until the page has drawn the effect of the last input. */
export async function drawn(page: Page): Promise<void> {
  await page.evaluate(
    "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
  );
}

/** Waits until the run is complete, and returns its hash. */
export async function hashIn(page: Page): Promise<string> {
  await drawn(page);
  return await page.locator("#hash", { hasText: /^[\da-f]{16}$/ }).innerText();
}

export async function press(page: Page, name: string): Promise<void> {
  await page.getByRole("button", { name, exact: true }).first().click();
  await drawn(page);
}
