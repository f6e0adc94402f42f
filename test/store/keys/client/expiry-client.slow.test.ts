/** Tests expiry in an idle cluster. */

import { expect, test } from "vitest";
import { Client } from "../../../../src/store/client/client.ts";
import { startSolo } from "../../support/world.ts";

test("a key expires in an idle cluster, which then writes nothing", async () => {
  const { cluster, clock, node } = await startSolo();
  const client = Client.connect(cluster.clientOptions());
  await clock.settle(client.waitForLeader());
  // The leader raises the format version first.
  await clock.advance(1_000);
  const { index } = await clock.settle(client.put("k", "v", { ttlMs: 100_000 }));
  await clock.advance(99_000);
  expect((await clock.settle(client.get("k"))).value).toBe("v");
  await clock.advance(2_000);
  expect((await clock.settle(client.get("k"))).value).toBeUndefined();
  // One tick after a minute, and one when the key is due.
  expect(node.status().lastIndex).toBe(index + 2);
  await clock.advance(1_000_000);
  expect(node.status().lastIndex).toBe(index + 2);
  await clock.settle(client.close());
  await clock.settle(node.stop());
});
