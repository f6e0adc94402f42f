/** Tests that other programs on the machine cannot use up the connections of the page. */

import { expect, onTestFinished, test } from "vitest";
import { Dashboard } from "../../src/tools/dashboard/server.ts";
import { connectionLimits } from "../../src/raft/util/ports.ts";
import { requestsParsedOf, strangers } from "../support/strangers.ts";

test.each([
  ["say nothing", undefined],
  ["lack the token", "GET / HTTP/1.1\r\nhost: localhost\r\n\r\n"],
])("connections that %s are limited, and do not disturb the page", async (_, says) => {
  const page = await Dashboard.start({ endpoints: ["127.0.0.1:1"], allowsChanges: false, port: 0 });
  onTestFinished(() => page.close());
  const events = (await fetch(`${page.url}events`)).body?.getReader();
  let isFollowing = true;
  void events?.closed.catch(() => undefined).then(() => (isFollowing = false));
  const port = Number(new URL(page.url).port);

  const crowd = await strangers(port, connectionLimits().web + 20, { says, reconnects: true });
  await crowd.closed(40);

  expect((await fetch(page.url)).status).toBe(200);
  expect(isFollowing).toBe(true);
});

test("a connection without the token gets only one request parsed, and is told not to send more", async () => {
  const page = await Dashboard.start({ endpoints: ["127.0.0.1:1"], allowsChanges: false, port: 0 });
  onTestFinished(() => page.close());
  const { port, origin } = new URL(page.url);

  expect(await requestsParsedOf(Number(port), "/")).toBe(1);
  expect((await fetch(origin)).headers.get("connection")).toBe("close");
});
