/** Tests which calls of a client go on while a disk is full. */

import { expect, test } from "vitest";
import type { ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import { failureOf } from "../../../raft/node/support/outcome.ts";
import { Disks, EXHAUSTED, FULL, ROOMY } from "../../../support/disks.ts";
import { World } from "../../support/world.ts";

const NO_SPACE = { code: "RAFT_NO_SPACE", outcome: "rejected" };

async function start() {
  const disks = new Disks();
  const world = await World.start({ storage: disks.storage });
  const { clock } = world.cluster;
  const set = async (disk: typeof FULL): Promise<void> => {
    disks.set(disk, "n2");
    await clock.advance(200);
  };
  return { world, clock, client: world.client("n1"), set };
}

test("every way to add data is refused, and changes nothing", async () => {
  const { world, clock, client, set } = await start();
  await clock.settle(client.put("old", "a"));
  await set(FULL);

  const calls: (() => Promise<unknown>)[] = [
    () => client.put("new", "a"),
    () => client.put("new", "a", { ttlMs: 1000 }),
    () => client.append("old", "b"),
    () => client.increment("new"),
    () => client.queue("mail").enqueue({}),
    () => client.topic("news").publish({}),
    () =>
      client.transaction((tx) => {
        tx.delete("old");
        tx.put("new", "a");
      }),
  ];

  for (const call of calls) expect(await failureOf(clock.settle(call()))).toMatchObject(NO_SPACE);
  expect(await clock.settle(client.get("old"))).toMatchObject({ value: "a" });
  expect(await clock.settle(client.get("new"))).toMatchObject({ value: undefined });
  await world.stop();
});

test("a new client can delete keys and hold a lock, even when the reserve is exhausted", async () => {
  const { world, clock, client, set } = await start();
  await clock.settle(Promise.all([client.put("a", 1), client.put("b", 1)]));
  await set(EXHAUSTED);
  const late = world.client("n3");

  await clock.settle(late.delete("a"));
  await clock.settle(late.transaction((tx) => tx.delete("b")));
  const lock = await clock.settle(late.lock("door").acquire());
  await clock.advance(60_000);

  expect(lock.signal.aborted).toBe(false);
  await clock.settle(lock.release());
  expect(await clock.settle(late.get("b"))).toMatchObject({ value: undefined });
  await world.stop();
});

test.each([
  ["full", FULL, 1],
  ["exhausted", EXHAUSTED, undefined],
])(
  "the end of a job that writes waits only if the reserve is exhausted: %s",
  async (_, disk, early) => {
    const { world, clock, client, set } = await start();
    const queue = client.queue("mail");
    await clock.settle(queue.enqueue({}));
    await set(disk);
    const sent = async (): Promise<unknown> => {
      await clock.advance(3000);
      return (await clock.settle(client.get("sent")))?.value;
    };

    const working = queue.work((_job, tx) => tx.increment("sent"));
    const before = await sent();
    await set(ROOMY);

    expect([before, await sent()]).toEqual([early, 1]);
    await world.stop();
    await working;
  },
);

test("a refused retry has an unknown outcome, because its first attempt may have taken effect", async () => {
  const { world, clock, set } = await start();
  const direct = world.cluster.network.clientLink("deaf");
  let isDeaf = false;
  const link: ClientLink = {
    connect: (address, handler, signal) => {
      const onFrame = (frame: Uint8Array): void => (isDeaf ? undefined : handler.onFrame(frame));
      return direct.connect(
        address,
        { onFrame, onClose: (error) => handler.onClose(error) },
        signal,
      );
    },
    close: () => direct.close(),
  };
  const client = world.client("n1", { link });
  await clock.settle(client.put("first", 1));
  isDeaf = true;

  const failure = failureOf(client.put("second", 2, { timeoutMs: 60_000 }));
  await clock.advance(100);
  await set(FULL);
  // The client gives up the connection.
  await clock.advance(2000);
  isDeaf = false;

  expect(await clock.settle(failure)).toMatchObject({ ...NO_SPACE, outcome: "unknown" });
  expect(await clock.settle(client.get("second"))).toMatchObject({ value: 2 });
  await world.stop();
});
