/** Tests of many clients with large values, at real nodes. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import { World } from "../support/world.ts";

const LARGE = new Uint8Array(900 * 1024);

test("store rule 118: a large write never runs if its caller gives up while it waits", async () => {
  let diskMs = 0;
  const world = await World.start({ diskMs: () => diskMs });
  const { clock } = world.cluster;
  const { id } = (await world.cluster.leader()).status();
  const clients = Array.from({ length: 7 }, () => world.client(id));
  await clock.settle(Promise.all(clients.map((db) => db.put("session", 1))));
  diskMs = 400;

  const puts = clients.map((db, at) =>
    db.put(`k${at}`, LARGE, { timeoutMs: 300 }).catch((error: unknown) => error),
  );
  await clock.settle(Promise.all(puts));
  await clock.advance(5000);

  const found = await clock.settle(Promise.all(clients.map((db, at) => db.get(`k${at}`))));
  // The first five have begun at once.
  expect(found.filter(({ value }) => value !== undefined)).toHaveLength(5);
  diskMs = 0;
  await world.stop();
});
