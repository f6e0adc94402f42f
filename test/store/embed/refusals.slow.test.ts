/** Tests that a `Refusal` of a command reaches callers in another thread, on a socket and over HTTP. */

import { expect, onTestFinished, test } from "vitest";
import { connect, isRefusal } from "../../../src/index.ts";
import { serveHttp } from "../../../src/integrations/http/index.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { start, threeMembers } from "./members.ts";
import { refusing } from "./refusing.ts";

test("a refusal has no effect, and reaches embedded, remote and HTTP callers", async () => {
  const { optionsOf, addressOf } = await threeMembers();
  const db = await start({
    ...optionsOf(1),
    peers: { n1: addressOf(1) },
    thread: true,
    modules: new URL("refusing.ts", import.meta.url),
    timeoutMs: LONG_TIMEOUT_MS,
  });
  await db.ready();
  await using remote = connect({ endpoints: [addressOf(1)], timeoutMs: LONG_TIMEOUT_MS });
  const server = await serveHttp(remote, { listen: "127.0.0.1:0" });
  onTestFinished(() => server.close());

  for (const client of [db, remote])
    await expect(client.use(refusing).reserve()).rejects.toSatisfy(
      (error) => isRefusal(error, "TAKEN") && error.fields["owner"] === "ann",
    );
  const response = await fetch(`${server.url}/v1/modules/call`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ module: "refusing", name: "reserve" }),
  });

  expect([response.status, await response.json()]).toMatchObject([
    422,
    { code: "TAKEN", name: "Taken", outcome: "rejected", fields: { fields: { owner: "ann" } } },
  ]);
  expect((await db.table(refusing, "seats").get("A1")).value).toBeUndefined();
});
