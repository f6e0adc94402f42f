/** Tests in a real browser that the page tells the truth about faults that nobody has told it about, and keeps what the user has typed. */

import { chromium, type Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import {
  LONG_TIMEOUT_MS,
  Program,
  quorate,
  runningCluster,
  temporaryFolder,
} from "../cli/support.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";

/** Starts three members, `quorate dashboard` in a process of its own, and a browser that shows the healthy cluster. */
async function start() {
  const cluster = await runningCluster(await temporaryFolder());
  onTestFinished(() => cluster.stop());
  const at = ["--endpoints", cluster.endpoints.join()];
  const dashboard = new Program("dashboard", "--allow-changes", ...at);
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(LONG_TIMEOUT_MS);
  await page.goto((await dashboard.shows(/http:\S+/))[0]);
  await headline(page, "good", "The cluster survives the failure of one voter.");
  return { cluster, dashboard, page, at };
}

const headline = (page: Page, type: string, hasText: string | RegExp) =>
  page.locator(`#summary.${type}`, { hasText }).waitFor();
const follow = (page: Page, name: string) => page.getByRole("link", { name, exact: true }).click();
const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();

test("the page reports a partition, the true times, a lost majority and its own end", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const { cluster, dashboard, page } = await start();
  const [first = "", second = ""] = cluster.ids.filter((id) => id !== cluster.leadership?.id);

  cluster.member(first).connectPeers(false);
  await headline(page, "warning", new RegExp(`${first} is cut off.*If a voter fails now, writes`));
  expect(await page.innerText(`[data-member=${first}]`)).not.toContain("up to date");
  cluster.member(first).connectPeers(true);
  await headline(page, "good", "survives the failure of one voter");

  const killedAt = Date.now();
  await cluster.member(first).kill();
  const event = page.locator("#events li", { hasText: `${first} does not answer` }).locator("time");
  const time = await event.innerText();
  const seconds = Math.ceil((Date.now() - killedAt) / 1000) + 1;
  expect(
    Array.from({ length: seconds }, (_, at) =>
      new Date(killedAt + 1000 * at).toLocaleTimeString("en-GB"),
    ),
  ).toContain(time);
  await follow(page, "Queues");
  await page.clock.setSystemTime(Date.now() + 30_000);
  await follow(page, "Cluster");
  expect(await event.innerText()).toBe(time);

  await cluster.member(second).kill();
  await headline(page, "bad", "No leader");
  const views = ["queues", "schedules", "tables", "usage", "releases"].map(async (view) => {
    const other = await (page.context().browser()?.newPage() as Promise<Page>);
    other.setDefaultTimeout(LONG_TIMEOUT_MS);
    await other.goto(page.url().replace(/#.*/, `#${view}`));
    await other.getByRole("alert").getByText("The cluster does not answer.").first().waitFor();
    expect(await other.innerText("#connection"), view).toBe("No answer from the cluster");
    expect(await other.innerText("main"), view).not.toContain("RAFT_");
    await other.close();
  });
  await Promise.all(views);

  dashboard.signal("SIGKILL");
  await headline(page, "bad", /^Not connected.*as of \d\d:\d\d/);
});

test("the page refuses a key that is too long, and asks before it drops an edit", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const { page, at } = await start();
  for (const key of ["ann", "bob"]) await quorate("kv", "put", key, "old", ...at);
  const answers: boolean[] = [];
  let questions = 0;
  page.on("dialog", (dialog) => {
    questions += 1;
    void (answers.shift() === true ? dialog.accept() : dialog.dismiss());
  });
  const asked = (count: number) => expect.poll(() => questions).toBe(count);
  await follow(page, "Tables");

  const long = "k".repeat(2003);
  const [refusal] = (await quorate("kv", "put", long, "1", ...at)).stderr.split("\n");
  await press(page, "New key");
  await page.getByLabel("Key", { exact: true }).fill(long);
  await page.getByLabel("Value").fill("1");
  await press(page, "Save");
  expect(await page.locator("#message:visible p").innerText()).toBe(
    `Nothing was changed. ${refusal}`,
  );
  await press(page, "OK");
  await press(page, "Close");
  await asked(1);
  answers.push(true);
  await press(page, "Close");

  await follow(page, "ann");
  await press(page, "Edit");
  await page.getByLabel("Value").fill('"new"');
  await follow(page, "bob");
  await asked(3);
  await follow(page, "Queues");
  await asked(4);
  await press(page, "New key");
  await asked(5);
  await page.getByLabel("Search by prefix").fill("b");
  await page.waitForURL(/key=ann&search=b/);
  expect(await page.getByLabel("Value").inputValue()).toBe('"new"');
  answers.push(true);
  await follow(page, "bob");
  await press(page, "Edit");
  await press(page, "Close");
  await page.locator(".panel").waitFor({ state: "detached" });
  expect(questions).toBe(6);
});
