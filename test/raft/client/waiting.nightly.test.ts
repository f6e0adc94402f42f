/** Tests a client with very many waiting calls. */

import { describe, expect, test } from "vitest";
import { World } from "../../store/support/world.ts";

describe("waiters of the store", () => {
  test("10,000 waiters of one client get their permits at once, and delay no other call", async () => {
    const world = await World.start({ diskMs: () => 1 });
    const { clock } = world.cluster;
    const client = world.client("n1");
    const semaphore = client.semaphore("s", { permits: 100 });
    let granted = 0;
    const work = (): Promise<void> => {
      granted += 1;
      return new Promise((resolve) => clock.setTimer(10, resolve));
    };

    const all = Promise.all(Array.from({ length: 10_000 }, () => semaphore.run(work)));
    // At this moment, the client has sent few of the requests.
    await clock.until(() => granted > 0);
    const startedAt = clock.now();
    const { index } = await clock.settle(client.put("k", "v"));
    expect(index).toBeLessThan(2000);
    await clock.settle(client.lock("other").run(() => undefined));
    await clock.settle(all);

    // 100 rounds of 10 ms, and the writes in between.
    expect(clock.now() - startedAt).toBeLessThan(2000);
    expect(await world.stop()).toBe(0);
  });
});
