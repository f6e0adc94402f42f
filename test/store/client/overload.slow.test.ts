/** Tests of many clients with large values, at real nodes. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import { World } from "../support/world.ts";

const LARGE = new Uint8Array(900 * 1024);

test.each([
  ["a large write", [LARGE]],
  ["a batch of writes", [LARGE.subarray(0, 9000), LARGE.subarray(0, 9000)]],
])("%s never runs if its callers give up while it waits", async (_, values) => {
  let diskMs = 0;
  const world = await World.start({ diskMs: () => diskMs });
  const { clock } = world.cluster;
  const { id } = (await world.cluster.leader()).status();
  const [first, second] = [world.client(id), world.client(id)];
  await clock.settle(Promise.all([first, second].map((db) => db.put("session", 1))));
  diskMs = 60;
  const running = [1, 2, 3, 4, 5].map((at) => first.put(`running/${at}`, LARGE));
  await clock.advance(10);

  const puts = values.map((value, at) => second.put(`late/${at}`, value, { timeoutMs: 20 }));
  await clock.settle(Promise.allSettled([...running, ...puts]));
  await clock.advance(5000);

  expect((await clock.settle(first.range({ prefix: "late/" }))).entries.length).toBe(0);
  diskMs = 0;
  await world.stop();
});
