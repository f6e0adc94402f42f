/** Runs the recipe for live pages with a real browser. */

import { readFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { stripTypeScriptTypes } from "node:module";
import { runInNewContext } from "node:vm";
import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { testCluster } from "../../src/store/testing/index.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../support/chromium.ts";
import { serve } from "../system/acceptance/serve.ts";

type Live = (response: ServerResponse, prefix: string, query: () => unknown) => Promise<void>;

function functionIn(path: string, start: string): string {
  const text = readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
  return RegExp(`^${start}[^]*?^}`, "m").exec(text)?.[0] ?? "";
}

test("a live page recovers from a failed first query, and from the 502 of a proxy", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  await using db = await testCluster();
  const route = functionIn("examples/recipes/live.ts", "async function live");
  const live = runInNewContext(`(${stripTypeScriptTypes(route)})`, { db, AbortController }) as Live;
  const answers: ((response: ServerResponse) => unknown)[] = [
    (response) => live(response, "a", () => db.get("")).catch(() => response.destroy()),
    (response) => response.writeHead(502).end(),
    (response) => live(response, "a", () => "recovered"),
  ];
  const url = await serve((request, response) => {
    if (request.url === "/live") answers.shift()?.(response);
    else response.writeHead(200, { "content-type": "text/html" }).end("<p>");
  });
  const browser = await chromium.launch(CHROMIUM_OPTIONS);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  await page.goto(url);
  const statuses: number[] = [];
  page.on("response", (each) => each.url().endsWith("/live") && statuses.push(each.status()));

  const follow = functionIn("docs/guides/keys.md", "function follow");
  const shown = await page.evaluate(`new Promise((show) => (${follow})("/live", show))`);

  expect([shown, statuses]).toEqual(["recovered", [200, 502, 200]]);
});
