/** The acceptance tests of the playground, in Chromium. `npm run test:separate -- playground/browser` runs them. */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { deflateSync } from "node:zlib";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BUGS } from "../../../sim/playground/bugs.ts";
import { LESSONS } from "../../../sim/playground/lessons.ts";
import { fragmentOf, sharedIn } from "../../../sim/playground/link.ts";
import { calmSchedule, scheduleOfSeed, withAdded } from "../../../sim/playground/schedules.ts";
import { begin } from "../../../sim/playground/script.ts";
import { runProfile } from "../../../sim/simulator/profiles/run.ts";
import type { Action } from "../../../sim/simulator/schedule/action.ts";
import type { Schedule } from "../../../sim/simulator/schedule/schedule.ts";
import { version } from "../../../src/raft/util/environment.ts";
import { CHROMIUM_OPTIONS } from "../../support/chromium.ts";
import { brokenBy, drawn, hashIn, PAGE, pastOf, press, traceOf, visit } from "./support.ts";

let browser: Browser;
beforeAll(async () => {
  browser = await chromium.launch(CHROMIUM_OPTIONS);
});
afterAll(() => browser.close());

const linkTo = (schedule: Schedule, timeUs = 0): Promise<string> =>
  fragmentOf({ version: version(), bug: undefined, timeUs, schedule });

/** Shares the run, and returns the fragment of its link. */
async function share(page: Page): Promise<string> {
  await press(page, "Share");
  await page.locator("#notice", { hasText: "link to this moment" }).waitFor();
  await press(page, "Close");
  return await page.evaluate<string>("location.hash.slice(1)");
}

test.each(Array.from({ length: 20 }, (_, at) => at + 1))(
  "seed %i has the same hash in the page and in Node",
  async (seed) => {
    const page = await visit(browser, `seed=${seed}`);

    expect(await hashIn(page)).toBe((await runProfile(scheduleOfSeed(seed))).hash);
  },
);

test("each kind of click leaves the past unchanged, and a link and a saved schedule repeat the run", async () => {
  let schedule = calmSchedule(3);
  const page = await visit(browser, await linkTo(schedule));
  const link = "the link between n1 and n2";
  const clicks = [
    "Write",
    "Read",
    "Slow disk",
    "Fast disk",
    "Stall disk",
    "Write",
    "Unstall",
    `Cut ${link}`,
    `Heal ${link}`,
    "Freeze",
    "Resume",
    "Isolate",
    "Reconnect",
    "Crash",
    "Restart",
    "Time out",
    "Make leader",
  ];

  for (const [at, name] of clicks.entries()) {
    const timeMs = 600 + 150 * at;
    const before = await traceOf(schedule);
    await page.getByLabel("Time", { exact: true }).fill(String(timeMs));
    if (name === "Time out") await page.getByRole("button", { name: /^n2:/ }).click();
    await drawn(page);
    await press(page, name);
    const hash = await hashIn(page);
    ({ schedule } = await sharedIn(await share(page)));
    const after = await traceOf(schedule);
    expect(after.hash, name).toBe(hash);
    expect(after.hash, name).not.toBe(
      (await traceOf({ ...before.schedule, durationMs: schedule.durationMs })).hash,
    );
    expect(pastOf(after.events, 1000 * (timeMs + 1)), name).toEqual(
      pastOf(before.events, 1000 * (timeMs + 1)),
    );
  }

  const hash = await hashIn(page);
  const other = await visit(browser, await share(page));
  expect(await hashIn(other)).toBe(hash);
  expect(await other.innerText("#events")).toBe(await page.innerText("#events"));
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Save")]);
  const file = await download.path();
  expect(JSON.parse(readFileSync(file, "utf8"))).toEqual(schedule);
  const main = fileURLToPath(new URL("../../../dist/sim/main.js", import.meta.url));
  expect(
    (await promisify(execFile)(process.execPath, [main, "--json", "--schedule", file])).stdout,
  ).toContain(hash);
});

test.each(BUGS)(
  "the page catches the bug $id, and its schedule passes without it",
  async ({ id, mutant }) => {
    const page = await visit(browser, `bug=${id}`);
    expect(await page.locator("#code ins").count()).toBeGreaterThan(0);

    await press(page, "Run with the bug");
    const [, property] =
      /property ([\w-]+) (?:\(.+\) )?is violated/.exec(await page.innerText("#verdict")) ?? [];
    expect(brokenBy(mutant)).toContain(property);
    expect(await (await visit(browser, await share(page))).innerText("#verdict")).toContain(
      property,
    );

    await page.getByLabel("The bug is on").uncheck();
    await hashIn(page);
    await press(page, "Run without the bug");
    expect(await page.innerText("#verdict")).toContain("the same schedule passes");
  },
);

test.each(LESSONS)("the page shows each step of the lesson $id", async ({ id, steps }) => {
  const page = await visit(browser, `lesson=${id}`);

  for (const [at, [text]] of steps.entries()) {
    if (at > 0) await press(page, "Next");
    expect(await page.innerText("#text")).toBe(text);
  }
});

test("a click at 20 simulated seconds shows its effect in the next frame, and the new future within a second", async () => {
  const page = await visit(browser, await linkTo({ ...calmSchedule(5), durationMs: 24_000 }, 20e6));

  const { role, tookMs } = await page.evaluate<{ role: string; tookMs: number }>(`(async () => {
    const frame = () => new Promise(requestAnimationFrame);
    const start = performance.now();
    [...document.querySelectorAll("#actions button")].find((each) => each.textContent === "Crash").click();
    await frame();
    const role = document.querySelector(".role").textContent;
    while (document.querySelector("main").ariaBusy === "true") await frame();
    return { role, tookMs: performance.now() - start };
  })()`);

  expect(role).toBe("crashed");
  expect(tookMs).toBeLessThan(1000);
});

test("a run plays by itself, and grows when the player reaches its end", async () => {
  const page = await visit(browser, "free=3", { reducedMotion: "no-preference" });

  await page.getByLabel("Speed").selectOption("real time");

  await page.locator("#clock", { hasText: /^[5-9]\./ }).waitFor();
  await page.locator("#play").click();
  await press(page, "Time diagram");
  expect(await page.frameLocator("iframe").locator("#picture .name").first().textContent()).toBe(
    "n1",
  );
});

test("the page works with the keyboard alone, at 400 px and with reduced motion", async () => {
  const page = await visit(browser, "free", { viewport: { width: 400, height: 800 } });
  const use = async (name: RegExp, key = "Enter"): Promise<void> => {
    const focused =
      "(({ ariaLabel, textContent }) => ariaLabel ?? textContent)(document.activeElement)";
    for (let tabs = 0; !name.test(await page.evaluate<string>(focused)); tabs += 1) {
      expect(tabs, `tabs to ${name}`).toBeLessThan(100);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press(key);
    await hashIn(page);
  };
  expect(await page.innerText("#clock")).toBe("0.600 s");

  await use(/^Time$/, "PageUp");
  await use(/^Next event$/);
  await use(/^n2:/, " ");
  await use(/^Cut the link between n1 and n3$/);
  await use(/^Crash$/);

  expect(await page.innerText("#faults")).toMatch(/n1 → n3 is cut[^]*n2 is down/);
  expect(await page.evaluate("document.activeElement.textContent")).toBe("Restart");
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(400);
});

const withAction = (action: unknown): Promise<string> =>
  linkTo(withAdded(calmSchedule(3), begin(action as Action), 500), 600_000);
const HTML = "<img src=x onerror=alert(1)>";

test.each([
  ["is damaged", async () => (await linkTo(calmSchedule(3))).slice(0, -20), "damaged"],
  ["is too long", () => `run=${"A".repeat(1_000_000)}`, "characters"],
  [
    "unpacks to 20 MB",
    () => `run=${deflateSync(Buffer.alloc(2e7)).toString("base64url")}`,
    "unpacks",
  ],
  [
    "names an unknown bug",
    async () => `${await linkTo(calmSchedule(3))}&bug=constructor`,
    "unknown bug",
  ],
  [
    "is from another version",
    async () => `v=${HTML}&${await linkTo(calmSchedule(3))}`,
    "may differ",
  ],
  ["has endless work", () => withAction({ type: "propose", target: 0, count: 1e12 }), "at once"],
  [
    "has a malformed fault",
    () => withAction({ type: "filter", from: 0, messages: HTML, forMs: 9 }),
    "was ended",
  ],
])("a link that %s gives a message, and the page stays usable", async (_, fragment, message) => {
  const page = await visit(browser, await fragment());

  await page.locator("#notice", { hasText: message }).waitFor();
  await hashIn(page);

  expect(await page.locator("img").count()).toBe(0);
  await page.getByLabel("Time", { exact: true }).fill("600");
  await press(page, "Crash");
  expect(await page.innerText("#faults")).toContain("n1 is down");
});

test(
  "a run with too many events is ended, and the page stays usable",
  { timeout: 300_000 },
  async () => {
    const calm = calmSchedule(3);
    const page = await visit(browser, "free=3");

    await page.goto(
      `${PAGE.href}#${await linkTo({ ...calm, raft: { heartbeatIntervalMs: 0.01 } })}`,
    );

    await page
      .locator("#notice", { hasText: "more than 500000 events" })
      .waitFor({ timeout: 280_000 });
    expect(await hashIn(page)).toBe((await runProfile(calmSchedule(5))).hash);
  },
);
