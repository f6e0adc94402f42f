import { expect, test } from "vitest";
import { FakeMembers, TestClient } from "../../support/fake-members.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const KEY = "_service/thumbnails/10.0.0.7:80";

interface Setup {
  readonly clock: ManualClock;
  readonly members: FakeMembers;
  readonly client: TestClient;
}

function start(): Setup {
  const clock = new ManualClock();
  const members = new FakeMembers(clock);
  return { clock, members, client: new TestClient(members) };
}

test("an instance is removed at once when its client is closed", async () => {
  const { clock, members, client } = start();
  void client.register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(60_000);
  expect(members.valueOf(KEY)).toBe(0);
  void client.close();
  await clock.advance(2);
  expect(members.valueOf(KEY)).toBeUndefined();
  await clock.advance(10);
  expect(client.clock.timers).toBe(0);
});

test("an instance that is killed is removed after the TTL (eureka-js-client#123)", async () => {
  const { clock, members, client } = start();
  void client.register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(10);
  client.clock.pause();
  await clock.advance(14_900);
  expect(members.valueOf(KEY)).toBe(0);
  await clock.advance(110);
  expect(members.valueOf(KEY)).toBeUndefined();
});

test("an instance whose process was blocked for longer than the TTL is registered again (moleculer PR #918)", async () => {
  const { clock, members, client } = start();
  void client.register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(10);
  for (let block = 0; block < 3; block += 1) {
    client.clock.pause();
    await clock.advance(20_000);
    expect(members.valueOf(KEY)).toBeUndefined();
    client.clock.resume();
    await clock.advance(10);
    expect(members.valueOf(KEY)).toBe(0);
  }
  await clock.advance(60_000);
  expect(members.valueOf(KEY)).toBe(0);
});

test("an instance is registered again after a long time without a leader", async () => {
  const { clock, members, client } = start();
  void client.register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(10);
  members.stopLeader();
  await clock.advance(120_000);
  members.startLeader();
  await clock.advance(30_000);
  expect(members.valueOf(KEY)).toBe(0);
});

test.each([16_000, 120_000])(
  "instances stay listed at every moment after %i ms without a leader, and the old lease ends",
  async (outageMs) => {
    const { clock, members, client } = start();
    const keys = [KEY, KEY.replace(":80", ":81")];
    for (const port of [80, 81])
      void client.register("thumbnails", { address: `10.0.0.7:${port}` });
    await clock.advance(10);
    members.stopLeader();
    await clock.advance(outageMs);
    const seen: unknown[] = [];
    const commands: string[] = [];
    members.fateOf = (name) => {
      commands.push(name);
      seen.push(...keys.map((key) => members.valueOf(key)));
      return "done";
    };

    members.startLeader();
    await clock.advance(30_000);

    expect(new Set(seen)).toEqual(new Set([0]));
    expect(commands.filter((name) => name === "end-lease")).toHaveLength(1);
  },
);

test("an instance that is released without a leader is removed when the cluster is back", async () => {
  const { clock, members, client } = start();
  const registration = client.register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(10);
  members.stopLeader();
  await clock.advance(20_000);

  await clock.settle((await registration).release());
  members.startLeader();
  await clock.advance(2000);

  expect(members.valueOf(KEY)).toBeUndefined();
});

test("an instance reports its load every 5 seconds, if it has changed", async () => {
  const { clock, members, client } = start();
  let load = 3;
  let puts = 0;
  members.fateOf = (name) => {
    puts += name === "put" ? 1 : 0;
    return "done";
  };
  void client.register("thumbnails", { address: "10.0.0.7:80", load: () => load });
  await clock.advance(10);
  expect(members.valueOf(KEY)).toBe(3);
  load = 5;
  await clock.advance(5_000);
  expect(members.valueOf(KEY)).toBe(5);
  load = Number.NaN;
  await clock.advance(30_000);
  expect(members.valueOf(KEY)).toBe(5);
  expect(puts).toBe(2);
});

test("an instance stays registered when an older process with the same address stops", async () => {
  const { clock, members, client } = start();
  let load = 1;
  const old = client.register("thumbnails", { address: "10.0.0.7:80", load: () => load });
  await clock.advance(10);
  void new TestClient(members).register("thumbnails", { address: "10.0.0.7:80" });
  await clock.advance(10);
  load = 2;
  await clock.advance(5_000);
  void (await old).release();
  await clock.advance(5_000);
  expect(members.valueOf(KEY)).toBe(0);
});

test("the release of a registration removes the instance, and the client keeps its other registrations", async () => {
  const { clock, members, client } = start();
  const call = client.register("thumbnails", { address: "10.0.0.7:80" });
  void client.register("thumbnails", { address: "10.0.0.8:80" });
  await clock.advance(10);
  const registration = await call;
  void registration.release();
  await clock.advance(10);
  await registration.release();
  expect(members.valueOf(KEY)).toBeUndefined();
  await clock.advance(60_000);
  expect(members.valueOf("_service/thumbnails/10.0.0.8:80")).toBe(0);
});

test("a registration that fails leaves nothing behind", async () => {
  const { clock, members, client } = start();
  members.fateOf = (name) => (name === "put" ? "unanswered" : "done");
  const call = Promise.allSettled([client.register("thumbnails", { address: "10.0.0.7:80" })]);
  await clock.advance(10_500);
  expect(await call).toMatchObject([{ reason: { code: "RAFT_TIMEOUT" } }]);
  members.fateOf = () => "done";
  await clock.advance(30_000);
  expect(members.valueOf(KEY)).toBeUndefined();
  expect(client.clock.timers).toBe(0);
});

test("the release of a registration resolves although the members always refuse the key", async () => {
  const { clock, members, client } = start();
  // Something else keeps the lease.
  void client.lock("l").acquire();
  members.fateOf = (name) => (name === "put" ? "refused" : "done");
  const call = Promise.allSettled([client.register("thumbnails", { address: "10.0.0.7:80" })]);
  await clock.advance(10_500);
  expect(await call).toMatchObject([{ reason: { code: "RAFT_TIMEOUT" } }]);
  let puts = 0;
  members.fateOf = (name) => {
    puts += name === "put" ? 1 : 0;
    return name === "put" ? "refused" : "done";
  };
  await clock.advance(60_000);
  expect(puts).toBeLessThan(2);
});

test("a registration refuses an invalid address, name or load", async () => {
  const { client } = start();
  const address = "10.0.0.7:80";
  for (const [service, options, message] of [
    ["s", { address: "10.0.0.7" }, "address must be host:port"],
    ["s", { address: "http://a:80" }, "address must be host:port"],
    ["", { address }, "the name of a service must be a text of 1 to 1003 characters"],
    ["s", { address, load: () => -1 }, "load must return a number of at least 0, not -1"],
  ] as const)
    await expect(client.register(service, options)).rejects.toThrow(message);
});
