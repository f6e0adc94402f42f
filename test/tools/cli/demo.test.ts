/** Tests the clients that give the page of `quorate start` something to show. */

import { expect, onTestFinished, test, vi } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { LocalCluster } from "../../../src/tools/cli/local-cluster/cluster.ts";
import { LocalDemo } from "../../../src/tools/cli/local-cluster/demo.ts";

test("a page that is opened while the members stop starts no work", async () => {
  const cluster = new LocalCluster({ folder: "unused", basePort: 1 });
  const demo = new LocalDemo(cluster);
  const calls = [vi.spyOn(Client.prototype, "increment"), vi.spyOn(Client.prototype, "lock")];
  onTestFinished(() => void vi.restoreAllMocks());
  await demo.close();

  demo.onPages(true);
  // A counter with a closed client would block the event loop forever.
  await demo.close();

  expect(calls.map(({ mock }) => mock.results.length)).toEqual([0, 0]);
});
