/** Tests clients with default settings that cannot reach the leader. Disks, network and time are simulated. */

import { expect, test } from "vitest";
import { RaftError } from "../../../../src/raft/errors.ts";
import type { ClientLink, Connection } from "../../../../src/raft/interfaces/transport.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import { onAbort } from "../../../../src/raft/util/scope.ts";
import { World } from "../../support/world.ts";

/** A link on which only the addresses in `routes` work. All others drop packets. */
class Firewall implements ClientLink {
  /** The members behind each address, which take turns. */
  readonly routes: Record<string, readonly string[]>;
  /** The member of the last connection, and the leader that the client has asked it for. */
  last: { readonly member: string; readonly relayTo: string | undefined } | undefined;
  /** Called instead of delivering the next frame to the client. */
  onNextFrame: (() => void) | undefined;
  /** Awaited before each connection to an address that works. */
  travelTo: ((address: string) => Promise<void>) | undefined;
  readonly #link: ClientLink;
  #turn = 0;

  constructor(link: ClientLink, routes: Record<string, readonly string[]>) {
    this.#link = link;
    this.routes = routes;
  }

  async connect(
    ...[address, handler, signal, relayTo]: Parameters<ClientLink["connect"]>
  ): Promise<Connection> {
    const members = this.routes[address];
    if (members === undefined) {
      await new Promise<void>((resolve) => onAbort(signal, resolve));
      throw new RaftError("RAFT_ABORTED", "aborted");
    }
    await this.travelTo?.(address);
    const member = members[this.#turn++ % members.length] ?? "";
    const onFrame = (frame: Uint8Array): void => {
      const instead = this.onNextFrame;
      this.onNextFrame = undefined;
      if (instead === undefined) handler.onFrame(frame);
      else instead();
    };
    const inner = { onFrame, onClose: (error?: Error) => handler.onClose(error) };
    const connection = await this.#link.connect(`${member}:1`, inner, signal, relayTo);
    this.last = { member, relayTo };
    return connection;
  }

  close(): Promise<void> {
    return this.#link.close();
  }
}

async function setUp() {
  const world = await World.start();
  const { cluster } = world;
  const { clock } = cluster;
  await clock.advance(1500);
  const { id: leader } = await cluster.leader();
  const [first = "", second = ""] = cluster.ids.filter((id) => id !== leader);
  const behind = (routes: Firewall["routes"]): { client: Client; link: Firewall } => {
    const link = new Firewall(
      cluster.network.clientLink(`outside ${world.clients.length}`),
      routes,
    );
    return { client: world.client("", { endpoints: Object.keys(routes), link }), link };
  };
  const durationOf = async (call: Promise<unknown>): Promise<number> => {
    const startedAt = clock.now();
    await clock.settle(call);
    return clock.now() - startedAt;
  };
  const isolate = (id: string): void => {
    for (const other of cluster.ids) {
      cluster.network.cut(id, other);
      cluster.network.cut(other, id);
    }
  };
  return { world, cluster, clock, leader, first, second, behind, durationOf, isolate };
}

test("the first write through a follower takes a quarter of a second if the leader's address is silent", async () => {
  const { world, leader, first, second, behind, durationOf } = await setUp();

  const routes = [{ "lb:1": [first] }, { "lb:1": [first, second] }, { [`${first}:1`]: [first] }];
  for (const each of routes) {
    const { client, link } = behind(each);

    expect(await durationOf(client.put("k", 1))).toBeLessThan(300);
    expect(link.last?.relayTo).toBe(leader);
    expect(await durationOf(client.put("k", 2))).toBeLessThan(10);
  }
  expect(await world.stop()).toBe(0);
});

test("watches, locks, workers and a change of the leader work through a follower", async () => {
  const { world, clock, first, second, behind } = await setUp();
  const { client } = behind({ "lb:1": [first] });
  const cache = await clock.settle(client.cache({ prefix: "k" }));
  const done: unknown[] = [];
  void client
    .queue("mail")
    .work((job) => void done.push(job.data))
    .catch(() => undefined);

  await clock.settle(client.queue("mail").enqueue("before"));
  await clock.settle(client.transferLeadership(second));
  await clock.settle(client.queue("mail").enqueue("after"));
  await clock.settle(client.lock("door").acquire());
  await clock.settle(client.put("k", 1));
  await clock.advance(100);

  expect(await clock.settle(client.waitForLeader())).toMatchObject({ id: second });
  expect([done, cache.get("k")]).toEqual([["before", "after"], 1]);
  await world.stop();
});

test("a client talks to the leader directly if another endpoint leads there", async () => {
  const { world, clock, leader, first, second, behind } = await setUp();

  for (let count = 0; count < 6; count += 1) {
    const { client, link } = behind({ "a:1": [first], "b:1": [second], "c:1": [leader] });
    await clock.settle(client.put("k", 1));

    expect(link.last?.member).toBe(leader);
  }
  await world.stop();
});

test("a client leaves the relay when it can reach the leader", async () => {
  const { world, clock, leader, first, behind } = await setUp();
  const { client, link } = behind({ "lb:1": [first] });
  await clock.settle(client.put("k", 1));
  await clock.advance(25_000);
  expect(link.last?.member).toBe(first);

  link.routes[`${leader}:1`] = [leader];
  await clock.advance(11_000);
  link.last = undefined;
  await clock.settle(client.put("k", 2));

  expect(link.last).toEqual({ member: leader, relayTo: undefined });
  await world.stop();
});

test("a client talks directly to a new leader that it can reach", async () => {
  const { world, cluster, clock, leader, first, second, behind } = await setUp();
  const { client, link } = behind({ "lb:1": [first] });
  await clock.settle(client.put("k", 1));
  link.routes[`${second}:1`] = [second];

  await clock.settle(cluster.node(leader).transferLeadership(second));
  await clock.settle(client.put("k", 2));

  expect(link.last?.member).toBe(second);
  await world.stop();
});

test("a write takes effect once if the member in between dies before its answer arrives", async () => {
  const { world, cluster, clock, first, second, behind } = await setUp();
  const { client, link } = behind({ "lb:1": [first] });
  await clock.settle(client.increment("n"));
  link.routes["lb:1"] = [second];
  link.onNextFrame = () => cluster.crash(first);

  expect(await clock.settle(client.increment("n"))).toMatchObject({ value: 2 });
  expect(link.last?.member).toBe(second);
  expect(await clock.settle(client.get("n"))).toMatchObject({ value: 2 });
  await world.stop();
});

test("the outcome of a write is unknown if the only member that the client reaches dies before its answer arrives", async () => {
  const { world, cluster, clock, leader, first, behind } = await setUp();
  const { client, link } = behind({ "lb:1": [first] });
  await clock.settle(client.increment("n"));
  link.onNextFrame = () => cluster.crash(first);

  const error = await clock.settle(client.increment("n").catch((each: unknown) => each));

  expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "unknown" });
  expect(await clock.settle(world.client(leader).get("n"))).toMatchObject({ value: 2 });
  await world.stop();
});

test("a write behind a balancer succeeds within a second of each kill of the leader", async () => {
  const { world, cluster, clock, behind, durationOf } = await setUp();
  const clients = [0, 1, 2].map(() => behind({ "lb:1": cluster.ids }).client);

  for (let kill = 1; kill <= 6; kill += 1) {
    await clock.advance(1500);
    await clock.settle(Promise.all(clients.map((client) => client.put("k", "before"))));
    const { id } = await cluster.leader();
    await cluster.kill(id);

    const writes = Promise.all(clients.map((client) => client.put("k", kill)));
    expect(await durationOf(writes)).toBeLessThan(1000);
    await cluster.boot(id);
  }
  await world.stop();
});

test("a write succeeds in time if the balancer chooses a cut-off member twelve times before a good one", async () => {
  const { world, clock, leader, first, behind, isolate } = await setUp();
  isolate(first);
  await clock.advance(2000);
  const { client } = behind({ "lb:1": [...Array.from({ length: 12 }, () => first), leader] });

  await clock.settle(client.put("k", 1));

  expect(await clock.settle(client.get("k"))).toMatchObject({ value: 1 });
  await world.stop();
});

test.each(["is cut off from them", "has become silent"])(
  "a client finds members that are far away if its endpoint %s",
  async (problem) => {
    const { world, cluster, clock, leader, first, second, behind, isolate } = await setUp();
    const { client, link } = behind({ "near:1": [first] });
    await clock.settle(client.put("k", 1));
    for (const id of [leader, second]) link.routes[`${id}:1`] = [id];
    link.travelTo = (address) =>
      new Promise((resolve) => clock.setTimer(address === "near:1" ? 0 : 400, resolve));

    if (problem === "has become silent") delete link.routes["near:1"];
    cluster.crash(first);
    await cluster.boot(first);
    isolate(first);
    await clock.settle(client.put("k", 2, { timeoutMs: 20_000 }));

    expect([leader, second]).toContain(link.last?.member);
    await world.stop();
  },
);

test("a member that cannot connect to the leader logs it, and serves the client itself", async () => {
  const { world, cluster, clock, leader, first, behind } = await setUp();
  const { client } = behind({ "lb:1": [first] });
  cluster.server(first).transport.relay = () => Promise.reject(new Error("no route"));

  const error = await clock.settle(client.put("k", 1).catch((each: unknown) => each));

  expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
  expect(cluster.log.join("\n")).toContain(
    `cannot pass a client on to the leader ${leader}: no route`,
  );
  expect(await clock.settle(client.status())).toMatchObject({ id: first });
  await world.stop();
});
