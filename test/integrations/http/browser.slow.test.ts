/** Tests with a real browser that a web page cannot write through a server without a token. */

import { chromium } from "playwright-core";
import { expect, onTestFinished, test, vi } from "vitest";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { testCluster } from "../../../src/store/testing/index.ts";
import { serve } from "../../system/acceptance/serve.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { CHROMIUM, CHROMIUM_OPTIONS, WHY_NOT } from "../../support/chromium.ts";

/** A form sends `name=value`, so the body has an equals sign. */
const BODY = '{"key": "stolen", "value": "="}';
const AS_JSON = { "content-type": "application/json" };

const FETCH = `fetch(url, { method: "POST", body, headers: ${JSON.stringify(AS_JSON)} })`;

/** Scripts of a page, which has the variables `url` and `body`. */
const ATTACKS = [
  FETCH,
  'fetch(url, { method: "POST", body, mode: "no-cors" })',
  'fetch(url, { method: "POST", body: new Blob([body]), mode: "no-cors", referrerPolicy: "no-referrer" })',
  "navigator.sendBeacon(url, body)",
  `Object.assign(document.forms[0], { action: url, method: "post", enctype: "text/plain" }).submit()`,
];

test("a page cannot write with fetch, a beacon or a form, nor after its name was pointed at the server", async ({
  skip,
}) => {
  skip(CHROMIUM === undefined, WHY_NOT);
  const client = await testCluster();
  onTestFinished(() => client.close());
  const handler = httpHandler(client);
  const statuses: number[] = [];
  const store = await serve((request, response) => {
    if (request.url === "/v1/keys/put")
      response.on("finish", () => statuses.push(response.statusCode));
    handler(request, response);
  });
  const [name, value] = BODY.split("=");
  const site = await serve((_, response) => {
    response.setHeader("content-type", "text/html");
    response.end(`<form><input name='${name}' value='${value}'></form>`);
  });
  const args = [...CHROMIUM_OPTIONS.args, "--host-resolver-rules=MAP shop.example 127.0.0.1"];
  const browser = await chromium.launch({ ...CHROMIUM_OPTIONS, args });
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  /** Returns the status, which also shows that the browser has sent the request. */
  const run = async (script: string, url: string): Promise<number | undefined> => {
    const variables = `const [url, body] = ${JSON.stringify([url, BODY])};`;
    await page.evaluate(`{ ${variables} Promise.resolve(${script}).catch(() => {}); 0 }`);
    await vi.waitUntil(() => statuses.length > 0, LONG_TIMEOUT_MS);
    return statuses.shift();
  };

  await page.goto(site);
  for (const script of ATTACKS) expect(await run(script, `${store}/v1/keys/put`), script).toBe(403);
  await page.waitForURL(`${store}/v1/keys/put`);
  // A navigation has no Origin, so only the Host gives it away.
  const rebound = await page.goto(`${store.replace("127.0.0.1", "shop.example")}/v1/keys/get`);
  expect(rebound?.status()).toBe(403);
  expect(await run(FETCH, "/v1/keys/put")).toBe(403);

  expect((await client.get("stolen")).value).toBeUndefined();
  await fetch(`${store}/v1/keys/put`, { method: "POST", body: BODY, headers: AS_JSON });
  expect((await client.get("stolen")).value).toBe("=");
});
