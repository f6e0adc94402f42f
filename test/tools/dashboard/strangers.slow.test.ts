/** Tests that other programs on the host cannot use up the connections of the page. */

import { once } from "node:events";
import { Agent, get } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { Dashboard } from "../../../src/tools/dashboard/server.ts";
import { connectionLimits } from "../../../src/raft/util/ports.ts";
import { requestsParsedOf, strangers } from "../../support/strangers.ts";

test.each([
  ["say nothing", undefined],
  ["lack the token", "GET / HTTP/1.1\r\nhost: localhost\r\n\r\n"],
])("connections that %s are limited, and do not disturb the page", async (_, says) => {
  const page = await Dashboard.start({ endpoints: ["127.0.0.1:1"], allowsChanges: false, port: 0 });
  onTestFinished(() => page.close());
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  const reusesConnection = async (): Promise<boolean> => {
    const request = get(page.url, { agent });
    const [answer] = await once(request, "response");
    await once(answer.resume(), "end");
    return request.reusedSocket;
  };
  await reusesConnection();
  const over = new AbortController();
  const keepsConnection = (async (): Promise<boolean> => {
    while (!over.signal.aborted) if (!(await reusesConnection())) return false;
    return true;
  })();
  const port = Number(new URL(page.url).port);

  const crowd = await strangers(port, connectionLimits().web + 20, { says, reconnects: true });
  await crowd.closed(40);
  over.abort();

  expect((await fetch(page.url)).status).toBe(200);
  expect(await keepsConnection).toBe(true);
});

test("a connection without the token gets only one request parsed, and is told not to send more", async () => {
  const page = await Dashboard.start({ endpoints: ["127.0.0.1:1"], allowsChanges: false, port: 0 });
  onTestFinished(() => page.close());
  const { port, origin } = new URL(page.url);

  expect(await requestsParsedOf(Number(port), "/")).toBe(1);
  expect((await fetch(origin)).headers.get("connection")).toBe("close");
});
