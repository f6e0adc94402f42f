/** Clients whose leader falls silent without closing its connections, in simulated time. */

import { expect, onTestFinished, test } from "vitest";
import type { ClientLink } from "../../../../src/raft/interfaces/transport.ts";
import type { ClientOptions } from "../../../../src/store/client/client.ts";
import { World } from "../../support/world.ts";

/** Starts a cluster. Its clients get no frames from the leader between `mute` and `unmute`. */
async function setUp() {
  const world = await World.start();
  onTestFinished(async () => expect(await world.stop()).toBe(0));
  const { cluster } = world;
  const { clock, network } = cluster;
  const leader = await cluster.leader();
  // A member that has just started does not vote.
  await clock.advance(1000);
  const dials: { readonly address: string; readonly at: number }[] = [];
  let held: (() => void)[] | undefined;

  const connect = async (options: Partial<ClientOptions> = {}, resolve = (to: string) => to) => {
    const inner = network.clientLink(`app ${world.clients.length}`);
    const link: ClientLink = {
      connect(given, handler, ...rest) {
        const address = resolve(given);
        dials.push({ address, at: clock.now() });
        const onFrame = (frame: Uint8Array): void => {
          if (held === undefined || address !== `${leader.id}:1`) handler.onFrame(frame);
          else held.push(() => handler.onFrame(frame));
        };
        const onClose = (error: Error | undefined): void => handler.onClose(error);
        return inner.connect(address, { onFrame, onClose }, ...rest);
      },
      close: () => inner.close(),
    };
    const client = world.client(leader.id, { link, ...options });
    await clock.settle(client.put("count", 0));
    dials.length = 0;
    return client;
  };
  const mute = (): void => void (held = []);
  const unmute = (): void => {
    for (const deliver of held ?? []) deliver();
    held = undefined;
  };
  const freeze = (): void => {
    mute();
    cluster.cutOff(leader.id);
  };
  const timeOf = async (call: Promise<unknown>): Promise<number> => {
    const startedAt = clock.now();
    await clock.settle(call);
    return clock.now() - startedAt;
  };
  return { cluster, clock, leader, dials, connect, mute, unmute, freeze, timeOf };
}

test("a write takes effect once and within 200 ms after the leader has frozen", async () => {
  const { clock, connect, freeze, timeOf, dials } = await setUp();
  const client = await connect();

  freeze();

  expect(await timeOf(client.increment("count"))).toBeLessThan(200);
  expect(await clock.settle(client.get("count"))).toMatchObject({ value: 1 });
  expect(dials).toHaveLength(2);
});

test("a client behind a balancer asks there, also if it first meets the frozen leader", async () => {
  const { cluster, leader, connect, freeze, timeOf } = await setUp();
  const turns = [leader, leader, ...cluster.followersOf(leader)].map(({ id }) => `${id}:1`);
  const balance = (to: string): string => (to === "balancer:1" ? (turns.shift() ?? "") : to);
  const client = await connect({ endpoints: ["balancer:1"] }, balance);

  freeze();

  expect(await timeOf(client.put("key", 1))).toBeLessThan(400);
});

test("a client next to a member asks only that one", async () => {
  const { cluster, leader, connect, freeze, timeOf, dials } = await setUp();
  const [own = leader] = cluster.followersOf(leader);
  const client = await connect({ leaderAfter: (term, signal) => own.leaderAfter(term, signal) });

  freeze();

  expect(await timeOf(client.put("key", 1))).toBeLessThan(200);
  expect(dials).toHaveLength(1);
});

test("a client stays with a slow leader that was elected after it had connected", async () => {
  const { cluster, clock, leader, connect, mute, unmute, dials } = await setUp();
  const client = await connect();
  await clock.settle(leader.transferLeadership());
  await clock.settle((await cluster.leader(leader)).transferLeadership(leader.id));

  mute();
  const written = client.put("key", 1);
  await clock.advance(400);
  unmute();
  await clock.settle(written);

  expect(dials.map(({ address }) => address)).not.toContain(`${leader.id}:1`);
  expect(dials).toHaveLength(1);
});

test("a client that only asks for the status stays with its member", async () => {
  const { clock, leader, connect, freeze, unmute, dials } = await setUp();
  const client = await connect();

  freeze();
  const status = client.status();
  await clock.advance(400);
  unmute();

  expect((await clock.settle(status)).id).toBe(leader.id);
  expect(dials).toEqual([]);
});

test("a leader that is often slow causes few connections, and is watched again after a minute", async () => {
  const { clock, connect, mute, unmute, freeze, timeOf, dials } = await setUp();
  const client = await connect();

  for (let count = 0; count < 10; count += 1) {
    mute();
    const written = client.put("key", count);
    await clock.advance(300);
    unmute();
    await clock.settle(written);
  }
  expect(dials).toHaveLength(2);

  await clock.advance(60_000);
  freeze();
  expect(await timeOf(client.put("key", 1))).toBeLessThan(200);
});

test("many clients of a slow leader do not connect at once", async () => {
  const { clock, connect, mute, unmute, dials } = await setUp();
  const clients = [];
  for (let count = 0; count < 200; count += 1) clients.push(await connect());

  mute();
  const written = Promise.all(clients.map((client) => client.put("key", 1)));
  await clock.advance(110);
  unmute();
  await clock.settle(written);

  expect(dials.length).toBeGreaterThan(0);
  expect(dials.length).toBeLessThan(50);
});
