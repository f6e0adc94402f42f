/** Tests of the page with a real browser and with a plain HTTP client. The page runs from `dist`. */

import { request, type IncomingMessage, type RequestOptions } from "node:http";
import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { withClients } from "../../../src/raft/client/index.ts";
import { jsonState, memoryStorage, RaftNode } from "../../../src/raft/index.ts";
import { Client } from "../../../src/store/client/client.ts";
import { kvStore } from "../../../src/store/member/index.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import {
  endpointsFrom,
  freePorts,
  LONG_TIMEOUT_MS,
  Program,
  quorate,
  temporaryFolder,
  TIMING,
} from "../cli/support.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";

const LINK = /http:\/\/127\.0\.0\.1:\d+\/[\w-]{32}\//;
const HTML = "<img src=x onerror=document.title='attack'>";

async function linkOf(program: Program): Promise<string> {
  return (await program.shows(LINK))[0];
}

test("a click kills the leader, another member leads, and the counter goes on; keys are text that can be changed", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const basePort = await freePorts();
  const place = ["--data", await temporaryFolder(), "--base-port", String(basePort)];
  const program = new Program("start", ...place, ...TIMING);
  const link = await linkOf(program);
  await program.shows(/n\d leads/);
  const put = ["kv", "put", HTML, `</script>${HTML}`, "--endpoints", endpointsFrom(basePort)];
  expect(await quorate(...put)).toMatchObject({ code: 0 });
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(LONG_TIMEOUT_MS);
  const errors: string[] = [];
  const urls: string[] = [];
  page.on("pageerror", ({ message }) => errors.push(message));
  page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  page.on("request", (sent) => urls.push(sent.url()));
  await page.goto(link);
  const counter = async (): Promise<number> =>
    Number((await page.locator("#counter strong").textContent())?.replaceAll(",", ""));

  // Text of the store stays text, and the browser refuses everything else.
  await page.getByRole("link", { name: "Tables" }).click();
  await page.getByRole("link", { name: "<img src=x" }).click();
  await page.locator(".panel pre", { hasText: `</script>${HTML}` }).waitFor();
  expect(await page.locator("img").count()).toBe(0);
  await expect(page.evaluate(`document.body.innerHTML = "text"`)).rejects.toThrow("TrustedHTML");
  expect(errors.splice(0).join()).toMatch(/TrustedHTML|trusted/i);

  await page.getByRole("button", { name: "Edit" }).click();
  await page.getByLabel("Value").fill('"changed on the page"');
  await page.getByRole("button", { name: "Save" }).click();
  await page.locator("tr", { hasText: "changed on the page" }).waitFor();

  // The list follows the writes of other clients.
  await quorate("kv", "put", "later", "from a terminal", "--endpoints", endpointsFrom(basePort));
  await page.locator("tr", { hasText: "from a terminal" }).waitFor();

  await page.getByRole("button", { name: "Close" }).click();
  await page.getByRole("link", { name: "Cluster" }).click();
  const leader = (await page.locator("#members li.leader").getAttribute("data-member")) ?? "";
  await page.getByRole("button", { name: `Kill ${leader}` }).click();
  await page.locator(`#members li.leader:not([data-member="${leader}"])`).waitFor();
  await page.getByText("If a voter fails now, writes must wait.").waitFor();
  await page.getByRole("button", { name: `Start ${leader}` }).click();
  const before = await counter();
  await expect.poll(counter, { timeout: LONG_TIMEOUT_MS }).toBeGreaterThan(before + 10);
  await page
    .getByText("All 3 members answer. The cluster survives the failure of one voter.")
    .waitFor();
  expect(await page.locator("#verdict").innerText()).toMatch("No acknowledged write is missing.");

  await page.locator("#locks", { hasText: "demo/dispatcher" }).waitFor();
  await page.getByRole("link", { name: "Queues" }).click();
  for (const name of ["demo-mails", "demo-orders"]) await page.getByText(name).waitFor();
  await page.getByRole("link", { name: "Cluster" }).click();

  // The page notices that the dashboard has stopped, and that it is back.
  program.signal("SIGSTOP");
  await page.getByText("Not connected, trying again.").waitFor();
  program.signal("SIGCONT");
  await page.getByText("Live", { exact: true }).waitFor();

  expect(errors).toEqual([]);
  expect(urls.filter((url) => !url.startsWith(link) && !url.startsWith("data:"))).toEqual([]);
  program.signal("SIGINT");
  expect(await program.ended).toMatchObject({ code: 0 });
});

test("the page shows the members of any state machine, and leaves out what only the store has", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const port = await freePorts();
  const [address, other] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`];
  const optionsOf = (id: string) => ({
    id,
    members: [
      { id: "n1", address },
      { id: "n2", address: other },
    ],
    ...withClients(jsonState({ name: "tally", initial: {}, commands: {} })),
    storage: memoryStorage(),
    transport: new TcpTransport(),
  });
  await using n1 = await RaftNode.start(optionsOf("n1"));
  await using n2 = await RaftNode.start({ ...optionsOf("n2"), onClient: undefined });
  await n2.ready();
  // A leader abandons a transfer after an election timeout, and a busy host can need longer.
  await expect
    .poll(async () => {
      if (n1.status().role === "leader") await n1.transferLeadership("n2");
      return n2.status().role;
    })
    .toBe("leader");
  const link = await linkOf(new Program("dashboard", "--allow-changes", "--endpoints", address));
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(LONG_TIMEOUT_MS);

  await page.goto(link);

  await page.getByText("State machine: tally").waitFor();
  await page.locator('#members li[data-member="n1"]').waitFor();
  // A leader that refuses the page is not reported as missing.
  await page.locator("#summary", { hasText: /n2 leads.*n2 serves no clients/ }).waitFor();
  expect(await page.locator("#details h2:visible").allInnerTexts()).toEqual(["Events"]);
  expect(await page.getByRole("link").count()).toBe(0);
});

test("the page shows a job with its data, progress, error and result, and retries or cancels it", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const address = `127.0.0.1:${await freePorts()}`;
  const member = { id: "n1", members: [{ id: "n1", address }], storage: memoryStorage() };
  await using node = await RaftNode.start({
    ...member,
    transport: new TcpTransport(),
    ...kvStore(),
  });
  await node.waitForLeader();
  await using client = Client.connect([address]);
  const queue = client.queue("mail");
  let calls = 0;
  void queue.work((job) => {
    job.progress({ sent: calls });
    return (calls += 1) === 1 ? job.deadLetter(HTML) : { receipt: 42 };
  });
  await queue.enqueue({ order: 7 }, { id: "order-7" });
  await queue.enqueue({ order: 8 }, { id: "order-8", delayMs: 3_600_000 });
  const link = await linkOf(new Program("dashboard", "--allow-changes", "--endpoints", address));
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(LONG_TIMEOUT_MS);
  await page.goto(link);
  const shows = (text: string) =>
    page.locator(".panel").getByText(text, { exact: true }).first().waitFor();

  await page.getByRole("link", { name: "Queues" }).click();
  await page.getByRole("link", { name: "mail" }).click();
  await page.getByRole("link", { name: "order-7" }).click();
  for (const text of ["dead", "{ order: 7 }", "{ sent: 0 }", HTML]) await shows(text);
  // Some logins refuse a request with the status 200.
  await page.route(/do=retry-job/, (route) => route.fulfill({ json: { code: 401 } }), { times: 1 });
  await page.getByRole("button", { name: "Retry" }).click();
  await page.locator("#message.bad", { hasText: "does not answer (status 200)" }).waitFor();
  await page.getByRole("button", { name: "Retry" }).click();
  await shows("{ receipt: 42 }");

  await page.getByRole("link", { name: "order-8" }).click();
  await page.getByRole("button", { name: "Cancel job" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Cancel job" }).click();
  await shows("cancelled");
  await expect(queue.result("order-8")).rejects.toThrow("was cancelled");
});

/** Sends a request to the page. Resolves with the answer, whose body is discarded. */
function ask(url: string, options: RequestOptions = {}, body = ""): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const sent = request(url, options, (answer) => resolve(answer.resume()));
    sent.on("error", reject).end(body);
  });
}

test("the page answers only local requests with the token, the right Host header and no foreign origin", async () => {
  const program = new Program("dashboard", "--endpoints", "127.0.0.1:1");
  const link = await linkOf(program);
  const { host, port, origin } = new URL(link);

  const page = await ask(link, { headers: { origin } });
  expect(page.statusCode).toBe(200);
  const policy = String(page.headers["content-security-policy"]);
  expect(policy).toMatch(/^default-src 'none'; script-src 'self';/);
  expect(policy).not.toContain("unsafe");

  const wrongToken = `${origin}/${"x".repeat(32)}/`;
  for (const url of [origin, wrongToken, `${wrongToken}?ask=state`, `${wrongToken}?file=main.js`])
    expect((await ask(url)).statusCode).toBe(403);
  for (const headers of [
    { host: `attacker.example:${port}` },
    { host: `127.0.0.1.attacker.example` },
    { origin: "http://attacker.example" },
    { origin: "null" },
    { origin: `http://127.0.0.1:${Number(port) + 1}` },
  ])
    expect((await ask(`${link}?ask=state`, { headers })).statusCode).toBe(403);
  // All addresses that begin with 127 belong to this host, so a server that listens everywhere would answer.
  await expect(ask(link.replace(host, `127.0.0.2:${port}`))).rejects.toThrow("ECONNREFUSED");

  const change = JSON.stringify({ key: "k", json: "1" });
  expect((await ask(`${link}?do=save-key`, { method: "POST" }, change)).statusCode).toBe(403);
  program.signal("SIGINT");
  expect(await program.ended).toMatchObject({ code: 0, stderr: "" });
});
