/**
 * The acceptance tests of the page in Chromium, mounted in a service behind a login and a proxy. `npm run test:separate -- dashboard/browser` runs them. With
 * `PICTURES=FOLDER`, they also save pictures of each view: wide, dark and 400 pixels narrow.
 */

import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, request, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import express from "express";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type * as Quorate from "../../../src/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import type * as Admin from "../../../src/tools/admin/index.ts";
import { CHROMIUM_OPTIONS } from "../../support/chromium.ts";
import { addDeadLetters, fillKeys, fillQueues, HTML, idOf, LONG } from "./shop.ts";

const PICTURES = process.env["PICTURES"];
const LONG_TIMEOUT = { timeout: 30_000 };
const WIDE = { width: 1280, height: 760 };

const data = mkdtempSync(join(tmpdir(), "quorate-page-"));
let db: Quorate.Embedded;
let browser: Browser;
let servers: Server[];
let origin: string;

const portOf = (server: Server): number => (server.address() as AddressInfo).port;
const built = (path: string) =>
  import(new URL(`../../../dist/bundles/${path}`, import.meta.url).href);

beforeAll(async () => {
  const { defineModule, embed, table } = (await built("src/index.js")) as typeof Quorate;
  const { dashboardHandler } = (await built("src/tools/admin/index.js")) as typeof Admin;
  const options = { data, logger: silentLogger, timeoutMs: 60_000 };
  db = await embed(options);
  await fillKeys(db);
  await db.close();
  // The indexes come later, so that they are built, and one of them meets duplicates.
  const orders = table<{ paid: boolean; total: number }>()
    .index("byTotal", "paid", "total")
    .unique("oneTotal", "total");
  const shop = defineModule("shop", {
    tables: { orders },
    queries: { unused: () => 0, used: () => 1 },
  });
  db = await embed({ ...options, modules: [shop], thread: false });
  await fillQueues(db);
  await db.use(shop).used();
  const pages = {
    "role=admin": dashboardHandler(db, { allowChanges: true }),
    "role=support": dashboardHandler(db, { views: ["queues", "schedules"] }),
  };
  const service = express()
    .use(express.json())
    .use("/admin/quorate", (given, response) => {
      const page = pages[given.headers.cookie as keyof typeof pages];
      if (page === undefined) response.redirect("/login");
      else page(given, response);
    })
    .listen(0, "127.0.0.1");
  // Like nginx by default, the proxy changes the path and the host.
  const proxy = createServer((given, response) => {
    const { method, url = "", headers } = given;
    const target = `http://127.0.0.1:${portOf(service)}${url.replace("/ops", "/admin/quorate")}`;
    const passed = request(target, { method, headers: { ...headers, host: "service" } }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    given.pipe(passed.on("error", () => response.destroy()));
  }).listen(0, "127.0.0.1");
  servers = [service, proxy];
  await Promise.all(servers.map((server) => once(server, "listening")));
  origin = `http://127.0.0.1:${portOf(proxy)}`;
  browser = await chromium.launch(CHROMIUM_OPTIONS);
}, 300_000);

afterAll(async () => {
  await browser.close();
  for (const server of servers) server.close().closeAllConnections();
  await db.close();
  rmSync(data, { recursive: true });
});

/** Opens the page. The test fails if its script throws, or violates its policy. */
async function visit(fragment: string, role = "admin"): Promise<Page> {
  const context = await browser.newContext({ viewport: WIDE });
  await context.addCookies([{ name: "role", value: role, url: origin }]);
  const page = await context.newPage();
  const errors: string[] = [];
  page.setDefaultTimeout(LONG_TIMEOUT.timeout);
  page.on("pageerror", ({ message }) => errors.push(message));
  page.on(
    "console",
    (line) => /Content Security|Trusted/.test(line.text()) && errors.push(line.text()),
  );
  onTestFinished(async () => {
    await context.close();
    expect(errors).toEqual([]);
  });
  await page.goto(`${origin}/ops${fragment}`);
  return page;
}

const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const follow = (page: Page, name: string | RegExp) =>
  page.getByRole("link", { name }).first().click();
const shows = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor();
const firstColumn = (page: Page) =>
  expect.poll(() => page.locator(".first a").allInnerTexts(), LONG_TIMEOUT);
const ids = (first: number, length: number) => Array.from({ length }, (_, at) => idOf(first + at));

async function confirm(page: Page, name: string): Promise<void> {
  await press(page, name);
  await page.getByRole("dialog").getByRole("button", { name }).click();
}

/** Checks that the view fits a wide and a narrow window. */
async function fits(page: Page, name: string): Promise<void> {
  await page.locator("[aria-busy=true]").waitFor({ state: "detached" });
  for (const [look, viewport, colorScheme] of [
    ["narrow", { width: 400, height: 760 }, "light"],
    ["dark", WIDE, "dark"],
    ["wide", WIDE, "light"],
  ] as const) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    if (PICTURES !== undefined)
      await page.screenshot({ path: join(PICTURES, `${name}-${look}.png`) });
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(viewport.width);
  }
}

test("a workflow shows its steps, and gets a signal from the page", async () => {
  const { workflow } = (await built("src/index.js")) as typeof Quorate;
  const queue = db.queue("bookings");
  void queue.work(
    workflow(async (_, flow) => {
      await flow.step("reserve", () => ({ seat: "A1", note: LONG }));
      await flow.step("W".repeat(64), (step) => step.fail(HTML)).catch(() => undefined);
      await flow.receive("paid", { timeoutMs: 0 });
      return flow.receive("paid", { timeoutMs: 900_000 });
    }),
  );
  await queue.enqueue(null, { id: "b" });
  const page = await visit("#queues?queue=bookings&job=b");

  await shows(page, /receive paid#2 waiting until/);
  await shows(page, HTML);
  expect(await page.getByRole("button", { name: "Run now" }).count()).toBe(0);
  await press(page, "New signal");
  await page.getByLabel("Data as JSON").fill('{"cents": 1200}');
  await fits(page, "workflow");
  await press(page, "Send");

  expect(await queue.result("b")).toEqual({ cents: 1200 });
});

/** The steps take real time, so that their bars have a length. */
const work = (ms: number, result?: string) => () => setTimeout(ms, result);
const flaky = async ({ attempt }: Quorate.StepContext) => {
  await setTimeout(60);
  if (attempt < 3) throw new Error(`the bank has answered ${500 + attempt}`);
};

test("finished, failed and long workflows show their steps on a time line", async () => {
  const { workflow } = (await built("src/index.js")) as typeof Quorate;
  const queue = db.queue<string>("trips");
  void db.queue("visas").work(work(100, "granted"));
  const backoff = { baseMs: 100, maxMs: 200 };
  void queue.work(
    workflow(async (plot, flow) => {
      if (plot === "long") {
        for (let nth = 1; nth <= 250; nth += 1) await flow.step("import", () => ({ rows: nth }));
        return;
      }
      const options = plot === "undone" ? { undo: work(80) } : {};
      await Promise.all([
        flow.step("flight", work(150, "LH 401"), options),
        flow.step("hotel", work(60, "room 12"), options),
      ]);
      if (plot === "undone") await flow.child("visa", "visas", null, { id: "visa-1" });
      await flow.step("charge", flaky, { backoff, maxAttempts: plot === "failed" ? 2 : 3 });
      await Promise.race([flow.receive("confirmed"), flow.sleep("deadline", 400)]);
      await flow.step("car", (step) => step.fail("no car is left"));
    }),
  );
  for (const id of ["failed", "undone", "long"]) await queue.enqueue(id, { id });
  await Promise.allSettled(["failed", "undone", "long"].map((id) => queue.result(id)));

  const page = await visit("#queues?queue=trips&job=failed");
  await shows(page, /step charge failed/);
  await page.getByText("2 attempts", { exact: true }).click();
  await shows(page, "the bank has answered 501");
  await fits(page, "workflow-failed");

  await follow(page, /^undone$/);
  await shows(page, /receive confirmed abandoned/);
  const bar = (name: RegExp) =>
    page.locator(".steps li", { hasText: name }).locator("i").first().boundingBox();
  const [sleep, undo] = [await bar(/sleep deadline/), await bar(/undo flight/)];
  expect(undo?.x).toBeGreaterThanOrEqual((sleep?.x ?? NaN) + (sleep?.width ?? NaN));
  expect(await page.getByRole("button", { name: "New signal" }).count()).toBe(0);
  await page.locator(".steps li").last().scrollIntoViewIfNeeded();
  await fits(page, "workflow-undone");

  await follow(page, "visas / visa-1");
  await follow(page, "trips / undone");
  await shows(page, /child visa done/);

  await follow(page, /^long$/);
  await shows(page, "151 to 250 of 250");
  await fits(page, "workflow-long");
  await press(page, "Earlier");
  await shows(page, "{rows: 51}");
  await press(page, "First");
  await shows(page, "{rows: 1}");
  await queue.configure({ keep: { bytes: 2000 } });
  await shows(page, "The queue has dropped the steps");
});

test("a list shows what workflows wait for, and selects by that", async () => {
  const { workflow } = (await built("src/index.js")) as typeof Quorate;
  const queue = db.queue<string[]>("carts");
  void queue.work(
    workflow((names, flow): Promise<unknown> =>
      names.length === 0 ? flow.sleep("trial", 86_400_000) : flow.receive(names),
    ),
  );
  const waits = { a: ["paid"], b: [], c: ["paid", "W".repeat(64), "add", "remove", "checkout"] };
  for (const [id, names] of Object.entries(waits)) await queue.enqueue(names, { id });
  const page = await visit("#queues?queue=carts&state=delayed");

  await firstColumn(page).toEqual(["a", "b", "c"]);
  await shows(page, /waits for sleep trial since /);
  await fits(page, "waits");
  await follow(page, "paid");
  await firstColumn(page).toEqual(["a", "c"]);
  await page.getByLabel("Waits for").fill("checkout");
  await firstColumn(page).toEqual(["c"]);
  await page.getByLabel("Length of the wait").selectOption("for over an hour");
  await shows(page, "There are no workflows with such a wait.");
  await follow(page, /^Delayed/);
  await expect.poll(() => page.getByLabel("Waits for").inputValue()).toBe("");
  await firstColumn(page).toEqual(["a", "b", "c"]);
});

test("the queues show their numbers, and why their jobs do not run", async () => {
  const page = await visit("");

  await page.locator("tr", { hasText: /webhooks.*paused.*no worker/ }).waitFor();
  await page.locator("tr", { hasText: /mail.*10,000/ }).waitFor();
  await fits(page, "queues");
  await page.getByLabel("Search by name").fill("HOOK");
  await firstColumn(page).toEqual(["webhooks"]);
  await follow(page, "webhooks");
  await press(page, "Resume");
  await shows(page, "no longer paused");
  expect((await db.queue("webhooks").status()).isPaused).toBe(false);
  await press(page, "Pause");
  await shows(page, "so it starts no jobs");
});

test("a queue filters its jobs by state, and shows the progress and the result of each", async () => {
  const page = await visit("#queues?queue=exports");

  await shows(page, "export-hana");
  await fits(page, "jobs");
  await follow(page, /^Running/);
  await firstColumn(page).toEqual(["export-dmitri", "export-emeka"]);
  await follow(page, "export-emeka");
  await shows(page, "rows: 1200");
  await page.keyboard.press("Escape");
  await follow(page, /^Done/);
  await follow(page, "export-ann");
  await shows(page, "export-ann.csv");
  await press(page, "Copy as new");
  await page.getByLabel("Data as JSON").fill('{ "user": "ida" }');
  await fits(page, "new-job");
  await press(page, "Add");
  await shows(page, "Added the job");
  const { jobs } = await db.queue("exports").list({ state: "waiting" });
  expect(jobs.map((job) => job.data)).toContainEqual({ user: "ida" });
});

test("a support team finds one of 10,000 dead letters, reads its stack, and retries it or all", async () => {
  const page = await visit("#queues?queue=mail&state=dead");
  const { jobs } = await db.queue("mail").list({ state: "dead", limit: 100 });
  const oldest = jobs.map(({ id }) => id);

  await firstColumn(page).toEqual(oldest.slice(0, 50));
  await fits(page, "dead");
  await press(page, "Next");
  await firstColumn(page).toEqual(oldest.slice(50));
  await page.getByLabel("Search by id").fill("bob9997@");
  await firstColumn(page).toEqual([idOf(9997)]);
  await page.getByLabel("Search by id").fill(idOf(9942));
  await follow(page, idOf(9942));
  await page.getByLabel("Search by id").fill("");
  await firstColumn(page).toEqual(oldest.slice(0, 50));
  // The link has all that is needed to show the job to a colleague.
  await page.reload();
  await shows(page, /at .*sendReceipt/);
  expect(await page.locator(".failures li").count()).toBe(3);
  await fits(page, "job");
  await press(page, "Retry");
  await page.locator(".panel .badge", { hasText: "waiting" }).waitFor();
  await press(page, "Close");

  await press(page, "Delete all");
  await shows(page, "Delete 9,999 dead letters of mail?");
  await fits(page, "confirm");
  await page.keyboard.press("Escape");
  await confirm(page, "Retry all");
  await shows(page, "9,999 dead letters will run again.");
  await shows(page, "There are no dead letters.");
  await fits(page, "retried");
  expect(await db.queue("mail").status()).toMatchObject({ waiting: 10_000, dead: 0 });
});

test("one click deletes 10,000 dead letters", async () => {
  await addDeadLetters(db, "spam", 10_000);
  const page = await visit("#queues?queue=spam&state=dead");

  await confirm(page, "Delete all");

  await shows(page, "Deleted 10,000 dead letters.");
  expect(await db.queue("spam").status()).toMatchObject({ waiting: 0, dead: 0 });
});

test("a schedule shows its expression and its next run, and runs now", async () => {
  const page = await visit("#schedules");
  const row = page.locator("tr", { hasText: "sales-report" });
  const { next } = (await db.listSchedules()).find(({ name }) => name === "sales-report") ?? {};

  await row.getByText("30 2 * * MON-FRI").waitFor();
  expect(await row.locator("time").first().getAttribute("datetime")).toBe(next?.toJSON());
  await shows(page, "the previous job had not ended");
  await fits(page, "schedules");
  await row.getByRole("button", { name: "Run now" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Run now" }).click();
  await row.getByRole("link", { name: "reports" }).click();
  await shows(page, '{format: "pdf"}');
});

test("a table of a module has columns, pages and a search by prefix, among 100,000 keys", async () => {
  const page = await visit("#tables");

  await expect
    .poll(() => page.locator(".names a").allInnerTexts(), LONG_TIMEOUT)
    .toEqual(["All keys", "odd", "seats", "holds", "shop", "orders", "stock", "users"]);
  await follow(page, "orders");
  await firstColumn(page).toEqual(ids(0, 50));
  const columns = await page.locator("th").allInnerTexts();
  expect(columns.slice(1)).toEqual(["customer", "items", "paid", "placedAt", "total"]);
  await fits(page, "table");
  await press(page, "Next");
  await firstColumn(page).toEqual(ids(50, 50));
  await press(page, "Previous");
  await firstColumn(page).toEqual(ids(0, 50));
  await page.getByLabel("Search by prefix").fill("order-6999");
  await firstColumn(page).toEqual(ids(69_990, 10));
  await follow(page, /^Key/);
  await firstColumn(page).toEqual(ids(69_990, 10).toReversed());

  await follow(page, idOf(69_999));
  await shows(page, "Written by log entry");
  await fits(page, "key");
  const key = `shop/orders/${idOf(69_999)}`;
  const before = await db.get(key);
  await press(page, "Edit");
  await press(page, "Save");
  await shows(page, "The key is saved.");
  expect((await db.get(key)).value).toEqual(before.value);
  await press(page, "Edit");
  await db.put(key, "newer");
  await page.locator("td", { hasText: "newer" }).waitFor();
  await press(page, "Save");
  await shows(page, "the key has changed in the meantime");
  await fits(page, "edit");
});

test("a table is listed by an index, and a notice leads to the rows that another one refuses", async () => {
  const page = await visit("#tables?table=shop/orders/");

  await follow(page, "byTotal");
  await page.getByLabel("paid, total").fill("true, 731");
  await firstColumn(page).toEqual([1, 20_001, 40_001, 60_001].map(idOf));
  await page.getByLabel("paid, total").fill("false");
  await follow(page, /^total/);
  await shows(page, "19995");
  await fits(page, "index");

  await shows(page, "The index shop.orders.oneTotal refuses");
  await follow(page, `Open ${idOf(39_999)}`);
  await shows(page, "Written by log entry");
  expect(await page.locator("#panel-title").innerText()).toBe(`shop/orders/${idOf(39_999)}`);
});

test("odd names and values stay text, and large ones are cut", async () => {
  const page = await visit("#tables?table=odd/");
  await shows(page, "1,048,576 bytes");
  await fits(page, "odd");

  for (const [name, expected] of [
    ["<img", `</script>${HTML}`],
    ["-end", "true"],
    ["a&b=c#d?e+f %41", '""'],
    ["bytes", "1,048,576 bytes ab ab"],
    [String.raw`control\n\u202egnp.exe`, String.raw`lines\u0000`],
    ["list", "99,"],
    ["wide", "f1000: 1000"],
    ["mixed", '$bytes: "mine", at: 1970-01-01T00:00:00.000Z, file: 5,000 bytes 00'],
    ["text", "xxxx"],
  ] as const) {
    await follow(page, name);
    await page.locator(".panel pre", { hasText: expected }).waitFor();
    expect((await page.locator(".panel").innerText()).length).toBeLessThan(6000);
    if (name === "mixed") await fits(page, "odd-key");
  }
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
  expect(JSON.parse(readFileSync(await file.path(), "utf8"))).toHaveLength(2 ** 20);

  await page.goto(`${origin}/ops/#queues`);
  await follow(page, HTML);
  await follow(page, "-end");
  await page.locator(".panel", { hasText: LONG }).getByText("15,600 more characters").waitFor();
  await fits(page, "odd-job");
  expect(await page.locator("img").count()).toBe(0);
});

test("the mounted page shows the cluster", async () => {
  const page = await visit("#cluster");

  await shows(page, "It is the only member.");
  expect(await page.locator("#members li.leader").count()).toBe(1);
  await fits(page, "cluster");
});

test("the releases show their instances", async () => {
  const page = await visit("");

  await follow(page, "Releases");

  expect(await page.getByRole("row", { name: /active/ }).textContent()).toMatch(/shop.*ready/);
  await fits(page, "releases");
});

test("the usage can be sorted by each column", async () => {
  const page = await visit("#usage");
  const names = () =>
    expect.poll(
      () => page.getByRole("table", { name: "Commands" }).locator("td:first-child").allInnerTexts(),
      LONG_TIMEOUT,
    );

  await page.getByRole("row", { name: /shop.orders.byTotal index/ }).waitFor();
  await press(page, "Calls");
  await names().toEqual(["shop.used", "shop.unused"]);
  await press(page, "Calls ↓");
  await names().toEqual(["shop.unused", "shop.used"]);
  await fits(page, "usage");
});

test("a read-only page has no buttons for changes, and says when the login has ended", async () => {
  const page = await visit("#queues?queue=exports&job=export-hana", "support");

  await shows(page, 'user: "hana"');
  expect(await page.getByRole("button").allInnerTexts()).toEqual(["Close"]);
  expect(await page.locator("header a").allInnerTexts()).toEqual(["Queues", "Schedules"]);
  await press(page, "Close");
  await page.context().clearCookies();
  await shows(page, "Log in again");
  await fits(page, "logged-out");
});

test("a page on another port of the same host cannot use the login of its visitor", async () => {
  const page = await visit("");
  const other = createServer((_, response) => response.end("other")).listen(0, "127.0.0.1");
  await once(other, "listening");
  onTestFinished(() => other.close().closeAllConnections());
  await page.goto(`http://127.0.0.1:${portOf(other)}`);
  const options = {
    method: "POST",
    mode: "no-cors",
    credentials: "include",
    body: '{"queue":"exports"}',
  };

  await page.evaluate(`fetch("${origin}/ops?do=pause", ${JSON.stringify(options)}).catch(String)`);

  expect((await db.queue("exports").status()).isPaused).toBe(false);
});
