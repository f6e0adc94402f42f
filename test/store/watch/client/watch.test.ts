/** Tests of `client.watch` at a cluster whose members share one state machine. */

import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { RaftError } from "../../../../src/raft/errors.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import type { WatchEvent } from "../../../../src/store/watch/client/watch.ts";
import { collectGarbage } from "../../../support/garbage.ts";
import { failure, outcome, setUp, type Setup } from "../../support/client.ts";

type Events = AsyncIterator<WatchEvent>;

/** Applies an operation at the next log index, without a client. */
function apply({ cluster }: Setup, operation: KeyOperation): void {
  const payload = encodeCommand(operation);
  cluster.apply(encodeSessionCommand({ type: "plain", payload }));
}

/** Restarts all members. They restore the state from a snapshot, and have no recent changes. */
async function restart({ clock, cluster }: Setup): Promise<void> {
  const restored = kvStore({ clock });
  await restored.stateMachine.restore(cluster.store.stateMachine.snapshot());
  cluster.store = restored;
  for (const member of cluster.members) cluster.cut(member);
}

async function nextOf({ clock }: Setup, events: Events): Promise<WatchEvent | undefined> {
  const { value, done } = await outcome(clock, events.next());
  return done === true ? undefined : value;
}

/** Returns the type, the log index and the changes of an event in a short form. */
function short(event: WatchEvent | undefined): readonly unknown[] | undefined {
  const changes = event?.changes.map(({ type, key, value }) =>
    type === "put"
      ? `${key}=${typeof value === "string" ? value : JSON.stringify(value)}`
      : `${type} ${key}`,
  );
  return event && [event.type, event.index, ...(changes ?? [])];
}

describe("the state", () => {
  test("the first event is the state, with all writes that were acknowledged", async () => {
    const world = setUp();
    const { clock, client } = world;
    await outcome(
      clock,
      Promise.all([client.put("a/2", 2), client.put("b", "x"), client.put("a/1", "y")]),
    );
    expect(short(await nextOf(world, client.watch({ prefix: "a/" })))).toEqual([
      "state",
      2,
      "a/1=y",
      "a/2=2",
    ]);
    expect(short(await nextOf(world, client.watch({ key: "a/1" })))).toEqual(["state", 2, "a/1=y"]);
    expect(short(await nextOf(world, client.watch({ prefix: "" })))).toHaveLength(5);
  });

  test("the first event is the state, even if no key matches", async () => {
    const world = setUp();
    const { clock, client } = world;
    expect(short(await nextOf(world, client.watch({ prefix: "a/" })))).toEqual(["state", 0]);
    await outcome(clock, client.put("a", "x"));
    expect(short(await nextOf(world, client.watch({ prefix: "a/" })))).toEqual(["state", 2]);
    expect(short(await nextOf(world, client.watch({ key: "a/" })))).toEqual(["state", 2]);
  });
});

describe("changes", () => {
  test("every change arrives once and in log order after the state (etcd#15220)", async () => {
    const world = setUp();
    const { clock, client } = world;
    const events = client.watch({ prefix: "a" });
    await nextOf(world, events);
    const next = nextOf(world, events);
    await outcome(clock, client.put("a", 1));
    expect(short(await next)).toEqual(["changes", 2, "a=1"]);
    await outcome(clock, client.increment("a"));
    await outcome(clock, client.put("b", "x"));
    await outcome(clock, client.delete("a"));
    await outcome(clock, client.delete("a"));
    await outcome(clock, client.compareAndSet("a", { type: "absent" }, 5));
    await outcome(clock, client.compareAndSet("a", { type: "absent" }, 6));
    expect(short(await nextOf(world, events))).toEqual(["changes", 8, "a=2", "delete a", "a=5"]);
  });

  test("a change arrives that was made while the watch had no connection (dotnet-etcd PR #310)", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    const events = client.watch({ key: "a" });
    await nextOf(world, events);
    const next = nextOf(world, events);
    await clock.settle();
    for (const node of cluster.members) cluster.cut(node);
    apply(world, { type: "put", key: "a", value: "x" });
    expect(short(await next)).toEqual(["changes", 1, "a=x"]);
  });

  test("all changes of one transaction arrive in one event, and each key once (python-etcd3#729, etcd PR #20020)", async () => {
    const world = setUp();
    const { clock, client } = world;
    await outcome(clock, client.put("old", "x"));
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    const then = [
      { type: "put", key: "a", value: 1 },
      { type: "put", key: "b", value: 1 },
      { type: "increment", key: "a", by: 1 },
      { type: "delete", key: "old" },
      { type: "delete", key: "old" },
      { type: "delete", key: "missing" },
    ] as const;
    await outcome(clock, client.transaction({ then }));
    const event = await nextOf(world, events);
    expect(short(event)).toEqual(["changes", 3, "b=1", "a=2", "delete old"]);
    const failed = client.transaction({
      then: [
        { type: "put", key: "a", value: "x" },
        { type: "increment", key: "a", by: 1 },
      ],
    });
    expect((await outcome(clock, failed)).status).toBe("aborted");
    await outcome(clock, client.put("b", 2));
    expect(short(await nextOf(world, events))).toEqual(["changes", 5, "b=2"]);
  });

  test("the position advances although only other keys change (cn-infra PR #265)", async () => {
    const world = setUp();
    const { clock, client } = world;
    const events = client.watch({ prefix: "a/" });
    await nextOf(world, events);
    await outcome(clock, client.put("b", 1));
    const quiet = await nextOf(world, events);
    expect(short(quiet)).toEqual(["changes", 2]);

    await outcome(clock, client.put("a/1", 1));
    await restart(world);
    const again = client.watch({ prefix: "a/", after: 3 });
    await outcome(clock, client.put("a/2", 2));
    expect(short(await nextOf(world, again))).toEqual(["changes", 4, "a/2=2"]);
  });

  test("a watch without any change delivers no event", async () => {
    const world = setUp();
    const events = world.client.watch({ prefix: "a/" });
    await nextOf(world, events);
    const progress = { hasEvent: false };
    void events.next().then(() => (progress.hasEvent = true));
    await world.clock.advance(60_000);
    expect(progress.hasEvent).toBe(false);
  });
});

describe("the state again", () => {
  test("a watch delivers the state again if the members no longer have all changes", async () => {
    const world = setUp();
    const { clock, client } = world;
    await outcome(
      clock,
      client.transaction({
        then: [
          { type: "put", key: "a", value: 1 },
          { type: "put", key: "b", value: 1 },
        ],
      }),
    );
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    await outcome(clock, client.delete("a"));
    await restart(world);
    expect(short(await nextOf(world, events))).toEqual(["state", 3, "b=1"]);
    await outcome(clock, client.put("c", 1));
    expect(short(await nextOf(world, events))).toEqual(["changes", 4, "c=1"]);
  });

  test("a watch delivers the state again if the changes of one log index have more than 8 MiB", async () => {
    const world = setUp({}, { watchHistoryBytes: 2 ** 24 });
    const { clock, client } = world;
    const value = "x".repeat(1024 * 1024 - 1);
    const keys = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
    for (const key of keys) await outcome(clock, client.put(key, value));
    const [all, one] = [client.watch({ prefix: "" }), client.watch({ key: "1" })];
    await nextOf(world, all);
    await nextOf(world, one);
    await outcome(
      clock,
      client.transaction({ then: keys.map((key) => ({ type: "append", key, value: "x" })) }),
    );
    expect(short(await nextOf(world, all))?.slice(0, 2)).toEqual(["state", 11]);
    expect(short(await nextOf(world, one))?.slice(0, 2)).toEqual(["changes", 11]);
  });

  test.each([
    [undefined, "changes"],
    [2 ** 20, "state"],
  ])(
    "with watchHistoryBytes %s, a watch that is 2 MiB behind delivers the %s",
    async (watchHistoryBytes, type) => {
      const world = setUp({}, { watchHistoryBytes });
      const { clock, client } = world;
      const { index: after } = await outcome(clock, client.put("a", 1));
      for (const key of ["1", "2", "3", "4"])
        await outcome(clock, client.put(key, "x".repeat(2 ** 19)));

      const event = await nextOf(world, client.watch({ prefix: "", after }));

      expect(event?.type).toBe(type);
    },
  );

  test("a watch delivers the state again if another cluster has replaced the former one", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    await outcome(clock, client.put("a", 1));
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    cluster.replace();
    for (const key of ["b", "c", "d", "e"]) apply(world, { type: "put", key, value: 1 });
    expect(short(await nextOf(world, events))).toEqual(["state", 4, "b=1", "c=1", "d=1", "e=1"]);
  });
});

describe("other members", () => {
  test("a watch leaves a member that does not answer within 2 s", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    cluster.readScript.push("swallow");
    const next = nextOf(world, events);
    await clock.settle();
    apply(world, { type: "put", key: "a", value: 1 });
    const before = clock.now();
    expect(short(await next)).toEqual(["changes", 1, "a=1"]);
    expect(clock.now() - before).toBeLessThan(2300);
  });

  test("a watch waits for as long as there is no leader", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    cluster.leader = undefined;
    for (const node of cluster.members) cluster.cut(node);
    const next = nextOf(world, events);
    await clock.advance(15_000);
    apply(world, { type: "put", key: "a", value: 1 });
    cluster.leader = "n3";
    expect(short(await next)).toEqual(["changes", 1, "a=1"]);
  });

  test("a watch rejects if all members refuse the client", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    for (const node of cluster.members)
      cluster.refusing.set(node, new RaftError("RAFT_HANDSHAKE_REFUSED", "no clients"));
    const events = client.watch({ prefix: "" });
    expect(await failure(clock, events.next())).toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED" });
    expect(await events.next()).toEqual({ done: true, value: undefined });
  });
});

describe("the end of a watch", () => {
  test("a new watch delivers its state at once, although 1,000 others have just ended", async () => {
    const world = setUp();
    const { clock, client } = world;
    const others = Array.from({ length: 1000 }, (_, n) => client.watch({ key: `other ${n}` }));
    await outcome(clock, Promise.all(others.map((events) => events.next())));
    const waiting = others.map((events) => events.next());
    await clock.settle();
    await Promise.all(others.map(async (events) => events.return?.()));
    await Promise.all(waiting);
    const before = clock.now();
    expect(short(await nextOf(world, client.watch({ key: "a" })))).toEqual(["state", 0]);
    expect(clock.now() - before).toBeLessThan(100);
  });

  test("a watch ends at once and without an error when its signal aborts", async () => {
    const world = setUp();
    const { clock, client } = world;
    const ending = new AbortController();
    const events = client.watch({ prefix: "", signal: ending.signal });
    await nextOf(world, events);
    const next = events.next();
    await clock.advance(1000);
    ending.abort();
    expect(await next).toEqual({ done: true, value: undefined });
    expect(await client.watch({ prefix: "", signal: ending.signal }).next()).toMatchObject({
      done: true,
    });
  });

  test("a watch ends at once when the loop is left, or when return is called during next", async () => {
    const world = setUp();
    const { clock, client } = world;
    const loop = async (): Promise<WatchEvent | undefined> => {
      for await (const event of client.watch({ prefix: "" })) return event;
      return undefined;
    };
    expect(short(await outcome(clock, loop()))).toEqual(["state", 0]);
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    const next = events.next();
    await clock.advance(1000);
    await events.return?.();
    expect(await next).toEqual({ done: true, value: undefined });
  });

  test("the watch of an election and the dead letters of a queue end at once when return is called during next", async () => {
    const { clock, client } = setUp();
    const election = client.election("cron").watch();
    await outcome(clock, election.next());
    for (const events of [election, client.queue("mail").deadLetters()]) {
      const next = events.next();
      await clock.advance(1000);
      expect(await outcome(clock, Promise.all([next, events.return?.()]), 100)).toEqual([
        { done: true, value: undefined },
        { done: true, value: undefined },
      ]);
    }
  });

  test("a watch ends without an error when the client is closed, and nothing is left", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    const next = events.next();
    await clock.advance(1000);
    await client.close();
    expect(await next).toEqual({ done: true, value: undefined });
    expect(await events.next()).toEqual({ done: true, value: undefined });
    await clock.settle();
    expect([clock.timers, cluster.connections]).toEqual([0, 0]);
    expect(() => client.watch({ prefix: "" })).toThrow("the client is closed");
  });

  test.each([
    ["neither key nor prefix", {}],
    ["both key and prefix", { key: "a", prefix: "a" }],
    ["an empty key", { key: "" }],
    ["a lone surrogate", { prefix: "\ud800" }],
    ["a negative index", { prefix: "", after: -1 }],
    ["an unknown option", { prefix: "", from: 1 }],
  ])("a watch throws RAFT_INVALID_OPTION for %s", (_, options) => {
    const { client } = setUp();
    const watch = (): unknown => client.watch(options as { readonly key: string });
    expect(watch).toThrow(expect.objectContaining({ code: "RAFT_INVALID_OPTION" }) as Error);
  });
});

describe("a slow caller", () => {
  test("a watch sends nothing until its caller wants the next event, and then delivers all changes", async () => {
    const world = setUp();
    const { clock, cluster, client } = world;
    const events = client.watch({ prefix: "" });
    await nextOf(world, events);
    await clock.settle();
    const frames = cluster.frames.length;
    for (let value = 1; value <= 1000; value += 1) apply(world, { type: "put", key: "a", value });
    await clock.advance(60_000);
    expect(cluster.frames).toHaveLength(frames);
    const event = await nextOf(world, events);
    expect(event?.changes.map(({ value }) => value)).toEqual(
      Array.from({ length: 1000 }, (_, n) => n + 1),
    );
  });
});

test("a watch that waits does not keep the values of its last event", async () => {
  const setup = setUp();
  apply(setup, { type: "put", key: "a", value: { json: "[1]" } });
  const events = setup.client.watch({ key: "a" });
  const value = await nextOf(setup, events).then(
    (event) => new WeakRef(event?.changes[0]?.value as object),
  );

  void events.next();
  await setup.clock.settle();
  await setImmediate();
  collectGarbage();

  expect(value.deref()).toBeUndefined();
});
