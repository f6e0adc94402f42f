/** The clients of the benchmark. */

import { expect, test } from "vitest";
import { clientsFor } from "../../bench/quorate/access.ts";
import { THIS_BUILD } from "../../bench/quorate/build.ts";
import { clusterArguments, freePorts, startMember, temporaryFolder } from "../tools/cli/support.ts";

test("a client that gets the address of a relay connects to the member behind it", async () => {
  const port = await freePorts();
  const [args = []] = clusterArguments(await temporaryFolder(), port, ["n1"]);
  startMember(...args);
  // Nothing listens at the address of the relay.
  const relay = `127.0.0.1:${port + 1}`;
  const shortcuts = { [relay]: `127.0.0.1:${port}` };
  const connect = await clientsFor({
    folder: THIS_BUILD.folder,
    endpoints: [relay],
    credentials: {},
    shortcuts,
  });
  await using client = connect({ timeoutMs: 30_000 });

  expect(await client.put("key", 1)).toMatchObject({ status: "ok" });
});
