/** Tests of queries that wait for a change, with real members and clients in virtual time. */

import { describe, expect, test } from "vitest";
import { RaftClient } from "../../../src/raft/client/client.ts";
import { withClients } from "../../../src/raft/server/with-clients.ts";
import { jsonCommand } from "../../../src/replicate/definition/commands.ts";
import { jsonState } from "../../../src/replicate/definition/json-state.ts";
import type { ClientLink } from "../../../src/raft/interfaces/transport.ts";
import { Notifier } from "../../../src/raft/interfaces/waiting.ts";
import { World } from "../../store/support/world.ts";
import { watch, Wire } from "../node/support/outcome.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { seededRandom } from "../../support/random.ts";

const NO_LETTERS: Record<string, string> = {};

/**
 * Starts members whose queries wait for the letter of a user. The query "slow" takes five seconds without a subject. The query "remote"
 * is for ann, and takes as long to return its result.
 */
async function mailboxes() {
  const notifier = new Map<string, Notifier>();
  const wire = new Wire();
  const counts = { queries: 0 };
  const machine = (id: string) => {
    const own = new Notifier();
    notifier.set(id, own);
    const inner = jsonState({
      name: "unnamed",
      initial: NO_LETTERS,
      commands: {
        send(letters, [user, text]: readonly [string, string]) {
          letters[user] = text;
          own.notify(user);
        },
      },
      query: (letters, user: string) => letters[user] ?? own.wait(user),
    });
    // The query of a definition must be synchronous.
    const query = (user: string) => {
      counts.queries += 1;
      if (user !== "slow" && user !== "remote") return inner.query(user);
      const result = user === "slow" ? "late" : inner.query("ann");
      return new Promise((resolve) => cluster.clock.setTimer(5000, () => resolve(result)));
    };
    return { ...inner, query };
  };
  const cluster: Cluster = Cluster.prepare({
    policy: wire.policy,
    node: (id) => ({
      ...(withClients(machine(id), { clock: cluster.clock }) as unknown as JournalOptions),
      snapshot: { everyEntries: 5, keepEntries: 0 },
    }),
  });
  for (const id of cluster.ids) await cluster.boot(id);
  const leader = await cluster.leader();
  const { clock, network } = cluster;
  const connect = (id: string, name = "client"): RaftClient =>
    RaftClient.connect({
      endpoints: [`${id}:1`],
      link: network.clientLink(name),
      clock,
      random: seededRandom(name.length),
    });
  const waitingFor = (user: string): number =>
    [...notifier.values()].reduce((sum, each) => sum + each.count(user), 0);
  return { cluster, clock, wire, leader, connect, waitingFor, counts };
}

/** Returns a link on which nothing arrives from the addresses in `frozen`, although the connections stay open. */
function deafTo(frozen: ReadonlySet<string>, link: ClientLink): ClientLink {
  return {
    connect: (address, handler, signal) => {
      const onFrame = (frame: Uint8Array): void => {
        if (!frozen.has(address)) handler.onFrame(frame);
      };
      return link.connect(address, { onFrame, onClose: (error) => handler.onClose(error) }, signal);
    },
    close: () => link.close(),
  };
}

const letter = (user: string, text: string): Uint8Array => jsonCommand("send", [user, text]);
const LONG_TIMEOUT = { timeoutMs: 600_000 };

describe("a query of any state machine can wait", () => {
  test("the query is repeated only when its subject is notified, and writes go on meanwhile", async () => {
    const { cluster, clock, leader, connect, counts } = await mailboxes();
    const client = connect(leader.id);

    const read = watch(client.read("ann", LONG_TIMEOUT));
    await clock.advance(60_000);
    await clock.settle(client.propose(letter("bob", "other")));
    const { index } = await clock.settle(client.propose(letter("ann", "hello")));
    await clock.advance(0);

    expect(read).toEqual({ state: "done", value: { index, answer: "hello" } });
    expect(counts.queries).toBe(2);
    await clock.settle(client.close());
    await cluster.stop();
    expect(clock.timers).toBe(0);
  });

  test("a read of the member itself waits, too, and ends when its signal aborts or the member stops", async () => {
    const { cluster, clock, leader, waitingFor } = await mailboxes();
    const node = leader as unknown as { read(user: string, options?: object): Promise<unknown> };
    const aborting = new AbortController();
    const [ann, bob, eve] = [
      node.read("ann"),
      node.read("bob", { signal: aborting.signal }),
      node.read("eve"),
    ].map(watch);
    await clock.advance(100);

    aborting.abort();
    await clock.settle(leader.propose(letter("ann", "hello")));
    expect(waitingFor("bob")).toBe(0);
    await cluster.stop();

    expect([ann, bob, eve]).toMatchObject([
      { value: { answer: "hello" } },
      { value: { code: "RAFT_ABORTED" } },
      { value: { code: "RAFT_STOPPED" } },
    ]);
    expect(waitingFor("eve")).toBe(0);
  });

  test.each(["is aborted", "times out", "loses its client"])(
    "the member knows at once that a query %s",
    async (how) => {
      const { cluster, clock, leader, connect, waitingFor } = await mailboxes();
      const client = connect(leader.id);
      const aborting = new AbortController();
      const read = watch(client.read("ann", { signal: aborting.signal, timeoutMs: 1000 }));
      await clock.advance(999);
      expect(waitingFor("ann")).toBe(1);

      if (how === "is aborted") aborting.abort();
      if (how === "loses its client") void client.close();
      await clock.advance(how === "times out" ? 1 : 0);

      expect([waitingFor("ann"), read.state]).toEqual([0, "failed"]);
      await clock.settle(client.close());
      await cluster.stop();
    },
  );

  test("a query that is aborted before the client knows that it waits is cancelled, too", async () => {
    const { cluster, clock, leader, connect, waitingFor } = await mailboxes();
    const client = connect(leader.id);
    const aborting = new AbortController();
    watch(client.read("ann", { signal: aborting.signal }));
    await clock.until(() => waitingFor("ann") === 1);

    aborting.abort();
    await clock.advance(20);

    expect(waitingFor("ann")).toBe(0);
    await clock.settle(client.close());
    await cluster.stop();
  });

  test("a query that waits on a follower is repeated after a snapshot has replaced the state", async () => {
    const { cluster, clock, wire, leader, connect } = await mailboxes();
    const id = cluster.followersOf(leader)[0]?.id ?? "";
    const client = connect(id);
    const read = watch(client.read("ann", { ...LONG_TIMEOUT, consistency: "local" }));
    await clock.advance(100);

    wire.fate = (_, __, to) => (to === id ? [] : [0]);
    for (let n = 0; n < 30; n += 1) await clock.settle(leader.propose(letter("ann", `${n}`)));
    wire.fate = () => [0];
    await clock.until(() => read.state !== "pending");

    expect(wire.count("SnapshotChunk")).toBeGreaterThan(0);
    expect(read.state).toBe("done");
    await clock.settle(client.close());
    await cluster.stop();
  });

  test("an asynchronous query does not wait if a snapshot has replaced the state while it ran", async () => {
    const { cluster, clock, wire, leader, connect, waitingFor } = await mailboxes();
    const id = cluster.followersOf(leader)[0]?.id ?? "";
    const client = connect(id);
    const read = watch(client.read("remote", { ...LONG_TIMEOUT, consistency: "local" }));
    await clock.advance(100);

    wire.fate = (_, __, to) => (to === id ? [] : [0]);
    for (let n = 0; n < 30; n += 1) await clock.settle(leader.propose(letter("ann", "hello")));
    wire.fate = () => [0];
    await clock.advance(11_000);

    expect(wire.count("SnapshotChunk")).toBeGreaterThan(0);
    expect([read, waitingFor("ann")]).toMatchObject([{ value: { answer: "hello" } }, 0]);
    await clock.settle(client.close());
    await cluster.stop();
  });

  test("a query leaves a member that is cut off, although that answers other calls of the client", async () => {
    const { cluster, clock, wire, leader, connect } = await mailboxes();
    const id = cluster.followersOf(leader)[0]?.id ?? "";
    const client = connect(id);
    const read = watch(client.read("ann", LONG_TIMEOUT));
    await clock.advance(100);

    wire.fate = (_, from, to) => (from === id || to === id ? [] : [0]);
    await clock.settle(leader.propose(letter("ann", "hello")));
    for (let n = 0; n < 7; n += 1) {
      watch(client.status());
      await clock.advance(500);
    }

    expect(read).toMatchObject({ value: { answer: "hello" } });
    await clock.settle(client.close());
    await cluster.stop();
  });

  test("a query leaves a follower that no longer gets the log", async () => {
    const { cluster, clock, wire, leader, connect } = await mailboxes();
    const id = cluster.followersOf(leader)[0]?.id ?? "";
    const client = connect(id);
    const read = watch(client.read("ann", LONG_TIMEOUT));
    await clock.advance(100);

    wire.fate = ({ type }, _, to) => (to === id && type === "AppendEntries" ? [] : [0]);
    await clock.settle(leader.propose(letter("ann", "hello")));
    await clock.advance(2500);

    expect(read).toMatchObject({ value: { answer: "hello" } });
    await clock.settle(client.close());
    await cluster.stop();
  });
});

test("a query that waits at another member does not look like a rollback of the cluster", async () => {
  const world = await World.start({ diskMs: () => 30 });
  const { cluster } = world;
  const { clock } = cluster;
  const client = world.client(cluster.followersOf(await cluster.leader())[0]?.id ?? "");
  // The log has no command yet, so only this answer tells the client a log index.
  await clock.settle(client.cache({ prefix: "k" }));
  await clock.advance(100);

  await expect(clock.settle(client.put("k", "v"))).resolves.toBeDefined();

  await world.stop();
});

describe("a client waits for a member that is slow, but works", () => {
  test("a query that takes five seconds runs once, and delays no write", async () => {
    const { cluster, clock, leader, connect, counts } = await mailboxes();
    const client = connect(leader.id);

    const read = watch(client.read("slow"));
    await clock.advance(3000);
    const write = watch(client.propose(letter("ann", "hello")));
    await clock.advance(10);
    expect(write.state).toBe("done");
    await clock.advance(2000);

    expect([read, counts.queries]).toMatchObject([{ value: { answer: "late" } }, 1]);
    await clock.settle(client.close());
    await cluster.stop();
  });
});

describe("waiters of the store", () => {
  test("a client hears of a change within a second of writing again after its member has frozen", async () => {
    const world = await World.start();
    const { cluster } = world;
    const { clock } = cluster;
    const { id } = await cluster.leader();
    const frozen = new Set<string>();
    const connect = (name: string) =>
      world.client(id, { link: deafTo(frozen, cluster.network.clientLink(name)) });
    const [writer, watcher] = [connect("writer"), connect("watcher")];
    await clock.settle(writer.put("k", "old"));
    const caches = await clock.settle(
      Promise.all([writer.cache({ prefix: "k" }), watcher.cache({ prefix: "k" })]),
    );
    await clock.advance(1234);

    cluster.cutOff(id);
    frozen.add(`${id}:1`);
    await clock.settle(writer.put("k", "new"));
    await clock.advance(1000);

    expect(caches.map((cache) => cache.get("k"))).toEqual(["new", "new"]);
    await world.stop();
  });
});
