/**
 * Tests of a report page in a real browser: it draws without errors and without network access, shows details under the
 * pointer, and zooms. They are skipped without Chromium.
 */

import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { simulate } from "../../../../sim/user-code/index.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { reportHtml } from "../../../../sim/simulator/report/report.ts";
import type { Outcome } from "../../../../sim/simulator/cluster/outcome.ts";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../../support/chromium.ts";

describe("the report page", () => {
  let folder: string;
  let browser: Browser;
  let page: Page;
  const errors: string[] = [];
  const requests: string[] = [];

  beforeAll(async () => {
    if (CHROMIUM === undefined) return;
    folder = await mkdtemp(join(tmpdir(), "quorate-report-"));
    const file = join(folder, "run.html");
    await writeFile(file, await violatedRun());
    browser = await chromium.launch(CHROMIUM_OPTIONS);
    page = await browser.newPage({ viewport: { width: 1400, height: 900 } });
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (message) => {
      if (message.type() === "error") errors.push(message.text());
    });
    page.on("request", (request) => requests.push(request.url()));
    await page.goto(pathToFileURL(file).href);
  });

  afterAll(async () => {
    if (CHROMIUM === undefined) return;
    await browser.close();
    await rm(folder, { recursive: true });
  });

  test("the page shows the violation, the nodes and the main events without network access", async ({
    skip,
  }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    expect(await page.title()).toContain("seed 6");
    expect(await page.locator(".verdict").textContent()).toContain("n2 <b>leads</b> without entry");
    expect(await page.locator("#picture text.name").allTextContents()).toEqual(["n1", "n2", "n3"]);
    expect(await page.locator("#picture .violation").count()).toBe(2);
    expect(await page.locator("pre").textContent()).toContain("leader-completeness is violated");
    expect(requests).toHaveLength(1);
    expect(errors).toEqual([]);
  });

  test("the page of a service has labelled bars, and shows the members only on request", async ({
    skip,
  }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const report = join(folder, "service.html");
    const run = simulate({
      members: 1,
      profile: "calm",
      durationMs: 100,
      shrinkRuns: 0,
      report,
      workload: ({ db }) => db.lock("<file>").run(() => db.put("n", 1)),
      invariant({ keys }) {
        if (keys.has("n")) throw new Error("n is written");
      },
    });
    await expect(run).rejects.toThrow("n is written");
    const own = await browser.newPage();
    own.on("pageerror", (error) => errors.push(error.message));

    await own.goto(pathToFileURL(report).href);

    const labels = (await own.locator("#picture .label").allTextContents()).join("\n");
    expect(labels).toMatch(/^request 1$[^]*^holds the lock '<file>' with the token \d+$/m);
    expect(labels).toContain("db.put('n', 1)");
    expect(await own.locator("pre").textContent()).not.toContain("appends");
    expect(await own.locator("#picture text.name").allTextContents()).toEqual([]);
    await own.check("#members");
    expect(await own.locator("#picture text.name").allTextContents()).toEqual(["n1"]);
    expect(errors).toEqual([]);
    await own.close();
  });

  test("the page opens with quiet periods shortened, and supports dark mode", async ({ skip }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    expect(await page.locator("#squeeze").isChecked()).toBe(true);
    expect(await page.locator("#range").textContent()).toMatch(/^0\.0 to \d{3}\.\d ms$/);
    const paper = (): Promise<string> =>
      page.evaluate("getComputedStyle(document.documentElement).backgroundColor");
    const light = await paper();
    await page.emulateMedia({ colorScheme: "dark" });
    expect([light, await paper()]).toEqual(["rgb(255, 255, 255)", "rgb(20, 24, 30)"]);
    await page.emulateMedia({ colorScheme: "light" });
  });

  test("details of a message, a node, a fault and a commit appear under the pointer", async ({
    skip,
  }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const { tips, last } = await hoverOver(page, ".hit");
    expect(tips).toMatch(/n\d → n\d\nterm \d+, .*\nsent [\d.]+ ms/);
    expect(last).toBe(true);
    expect((await hoverOver(page, "rect[data-node]")).tips).toMatch(
      /leader in term|follower in term/,
    );
    expect((await hoverOver(page, ".fault")).tips).toMatch(/n1 is cut off/);
    expect((await hoverOver(page, ".mark.commit")).tips).toMatch(/n\d commits up to \d+/);
    expect((await hoverOver(page, ".operation")).tips).toMatch(/c\d: [\w-]+ .*\nc\d's/);
    expect(errors).toEqual([]);
  });

  test("a restarted member is shown with the entries and the term on its disk", async ({
    skip,
  }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const restarted = await browser.newPage({ viewport: { width: 1400, height: 900 } });
    await restarted.setContent(restartedRun());
    const { tips } = await hoverOver(restarted, "rect[data-node]");
    expect(tips).toMatch(
      /^n1 at .*\nfollower in term 3\nlast entry 4, durable 4, committed 0, applied 0$/,
    );
    await restarted.close();
  });

  test("the keyboard alone moves in time, and shows the details of a crash", async ({ skip }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    await using own = await browser.newPage();
    await own.setContent(restartedRun());
    const after = async (key: string, selector: string): Promise<string> => {
      await own.keyboard.press(key);
      return await own.innerText(selector);
    };
    for (let tabs = 0; (await own.evaluate("document.activeElement.id")) !== "picture"; tabs += 1) {
      expect(tabs).toBeLessThan(20);
      await own.keyboard.press("Tab");
    }

    const near = await after("+", "#range");
    expect(await after("ArrowRight", "#range")).not.toBe(near);
    expect(await after("ArrowLeft", "#range")).toBe(near);
    expect(await after("PageUp", "#tip")).toMatch(/^n1 crashes/);
    expect(await own.locator("#picture .mark.crash.chosen").count()).toBe(1);
    expect(await after("ArrowUp", "#tip")).toMatch(/^n1 commits up to 4/);
    await own.keyboard.press("Escape");
    expect(await own.locator("#tip").isHidden()).toBe(true);
  });

  test("a finger moves in time, and a tap near a mark shows its details", async ({ skip }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const viewport = { width: 400, height: 900 };
    await using own = await browser.newPage({ hasTouch: true, viewport });
    await own.setContent(restartedRun(100_000));
    const box = await own.locator("#picture .mark.crash").boundingBox();
    if (box === null) throw new Error("the crash has no mark");
    const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];

    await own.touchscreen.tap(x, y - 16);
    expect(await own.innerText("#tip:visible")).toMatch(/^n1 crashes/);
    await own.tap("#zoom-in");
    const near = await own.innerText("#range");
    await own.tap("#later");
    const later = await own.innerText("#range");
    const session = await own.context().newCDPSession(own);
    for (const [type, at] of [
      ["touchStart", 150],
      ["touchMove", 200],
      ["touchMove", 250],
    ] as const)
      await session.send("Input.dispatchTouchEvent", { type, touchPoints: [{ x: at, y }] });
    await expect.poll(() => own.innerText("#range")).not.toBe(later);
    expect(later).not.toBe(near);
    expect(await own.evaluate("document.documentElement.scrollWidth")).toBe(400);
  });

  test("the legend has each mark", async ({ skip }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const legend = await page.innerText(".legend");
    const marks = ["start", "crash", "stop", "commit", "append", "truncate", "snapshot"];
    for (const name of [...marks, "fault", "cut off", "reads", "not ended", "violation"])
      expect(legend).toMatch(new RegExp(String.raw`\b${name}\b`));
  });

  test("the wheel zooms, dragging moves, and a double click shows the whole run", async ({
    skip,
  }) => {
    skip(CHROMIUM === undefined, WHY_NOT);
    const range = (): Promise<string | null> => page.locator("#range").textContent();
    await page.locator("#squeeze").uncheck();
    await page.locator("#all").click();
    const whole = await range();
    const box = await page.locator("#picture").boundingBox();
    if (box === null) throw new Error("the picture has no size");
    await page.mouse.move(box.x + box.width / 2, box.y + 20);
    await page.mouse.wheel(0, -300);
    const near = await range();
    expect(near).not.toBe(whole);
    await page.mouse.down();
    await page.mouse.move(box.x + box.width / 2 + 200, box.y + 20);
    await page.mouse.up();
    expect(await range()).not.toBe(near);
    await page.locator("#picture").dblclick({ position: { x: 700, y: 20 } });
    expect(await range()).toBe(whole);
    expect(errors).toEqual([]);
  });
});

/**
 * Moves the pointer to the centre of an element that matches `selector`. Returns the text shown there, and whether it
 * disappears when the pointer leaves.
 */
async function hoverOver(
  page: Page,
  selector: string,
): Promise<{ readonly tips: string | null; readonly last: boolean }> {
  const points = await page.locator(`#picture ${selector}`).evaluateAll((elements) =>
    elements.slice(0, 40).map((element) => {
      const { left, top, width, height } = element.getBoundingClientRect();
      return { x: left + width / 2, y: top + height / 2 };
    }),
  );
  for (const { x, y } of points) {
    // Another element may cover it.
    const isOnTop = await page.evaluate<boolean>(
      `document.elementFromPoint(${x}, ${y})?.matches(${JSON.stringify(selector)}) === true`,
    );
    if (!isOnTop) continue;
    await page.mouse.move(x, y);
    const tips = await page.locator("#tip").textContent();
    await page.mouse.move(5, 5);
    return { tips, last: await page.locator("#tip").isHidden() };
  }
  throw new Error(`no visible element matches ${selector}`);
}

/** The report of a real run with an invented violation. */
async function violatedRun(): Promise<string> {
  const events: TraceEvent[] = [];
  const schedule = {
    ...generate(6, { profile: "calm", nodes: 3, durationMs: 900 }),
    liveness: false,
    faults: [
      {
        id: 0,
        when: { type: "at", atMs: 500 },
        action: { type: "isolate", target: 0, direction: "both", clients: false, forMs: 200 },
      },
    ] as const,
  };
  const outcome = await runSchedule(schedule, { onEvent: (event) => events.push(event) });
  const violation = {
    property: "leader-completeness",
    text: "n2 <b>leads</b> without entry 1.1 </script>",
    node: 1,
    step: outcome.events,
    timeUs: 890_000,
  };
  return reportHtml({ ...outcome, violation }, events, {
    name: "seed 6",
    command: "npm run sim -- --seed 6",
  });
}

/** The report of invented events: a member crashes and loses its last entry and its latest term. */
function restartedRun(stepUs = 1): string {
  const schedule = generate(6, { profile: "calm", nodes: 1, durationMs: 900 });
  const bodies = [
    { type: "start", node: 0, incarnation: 1 },
    { type: "durable", node: 0, term: 3, lastIndex: 4 },
    { type: "role", node: 0, role: "leader", term: 4, votedFor: "n1" },
    {
      type: "append",
      node: 0,
      first: { index: 1, term: 4 },
      last: { index: 5, term: 4 },
      lastIndex: 5,
    },
    { type: "commit", node: 0, index: 4, term: 4 },
    { type: "apply", node: 0, index: 4 },
    { type: "crash", node: 0, lostBatches: 1 },
    { type: "start", node: 0, incarnation: 2 },
  ] as const;
  const events = bodies.map((body, at) => ({ ...body, step: at, timeUs: at * stepUs }));
  const counts = { faults: {}, lost: {}, limits: {}, messages: 0, operations: 0, committed: 0 };
  const outcome = {
    schedule,
    violation: undefined,
    simulatedMs: 900,
    hash: "",
    events: events.length,
    history: [],
    counts: { ...counts, states: {} as Outcome["counts"]["states"] },
  };
  return reportHtml(outcome, events, { name: "seed 6", command: "npm run sim -- --seed 6" });
}
