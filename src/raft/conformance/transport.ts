/**
 * Conformance suite for implementations of `Transport` and `ClientLink`.
 *
 * ```ts
 * for (const { name, run } of transportConformance(openHarness)) test(name, run);
 * ```
 *
 * A transport may lose messages, so the cases send a message repeatedly until it arrives.
 */

import assert from "node:assert/strict";
import type { Entry } from "../../core/types.ts";
import { MAX_CHUNK_BYTES } from "../interfaces/storage.ts";
import type { PeerIdentity, PeerMessage, PeerRefusal } from "../interfaces/transport.ts";
import { assertRejects, casesOf, command, plain, snapshotAt } from "./cases.ts";
import type { ConformanceCase, Tests } from "./cases.ts";
import { Client, heartbeat, messagesOfEveryType, peerAt, World } from "./transport-world.ts";
import type { Node, TransportFixture } from "./transport-world.ts";
import { isRaftError, type RaftErrorCode } from "../errors.ts";

export type { TransportFixture };

/**
 * Returns the tests that every `Transport` must pass. Each test calls `open` for a new fixture, and closes the transports and links that it
 * uses.
 */
export function transportConformance(open: () => TransportFixture): readonly ConformanceCase[] {
  return casesOf(
    "transport",
    { ...MESSAGE_TESTS, ...PEER_TESTS, ...CLIENT_TESTS },
    async (test) => {
      const world = new World(open());
      try {
        await test(world);
      } finally {
        await world.close();
      }
    },
  );
}

const MESSAGE_TESTS: Tests<World> = {
  async "every type of message arrives unchanged"(world) {
    const [n1, n2] = await world.cluster();
    for (const message of messagesOfEveryType("n1/a", "n2/a")) {
      assert.deepEqual(plain(await world.deliver(n1, n2, message)), plain(message));
    }
    for (const message of messagesOfEveryType("n2/a", "n1/a")) {
      assert.deepEqual(plain(await world.deliver(n2, n1, message)), plain(message));
    }
  },

  async "a received message shares no memory with the sent one"(world) {
    const [n1, n2] = await world.cluster();
    const payload = Buffer.from("before");
    const entry = command(1, 2, payload);
    const received = await world.deliver(n1, n2, append(2, [entry]));
    payload.fill("x");
    entry.encoded?.block.fill(0);
    assert(received.type === "AppendEntries");
    const [copy] = received.entries;
    assert(copy?.kind === "command");
    assert.equal(Buffer.from(copy.payload).toString(), "before");
    await world.deliver(n1, n2, append(3, [command(1, 2, Buffer.from("another one"))]));
    assert.equal(Buffer.from(copy.payload).toString(), "before");

    const first = await world.deliver(n1, n2, chunk(2, Buffer.from("first")));
    await world.deliver(n1, n2, chunk(3, Buffer.from("other")));
    assert(first.type === "SnapshotChunk");
    assert.equal(Buffer.from(first.data).toString(), "first");
  },

  async "a message is delivered only to the member that it is sent to"(world) {
    const [n1, n2, n3] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a", 2));
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a", 3));
    await world.deliver(n2, n1, heartbeat("n2/a", "n1/a", 1));
    for (const [at, node] of [n1, n2, n3].entries()) {
      for (const message of node.received) {
        const expected = heartbeat(node === n1 ? "n2/a" : "n1/a", node.id, at + 1);
        assert.deepEqual(message, expected);
      }
    }
  },

  async "a message in the name of another member is not delivered"(world) {
    const [n1, n2] = await world.cluster();
    for (const round of [1, 2, 3]) {
      await world.deliver(n1, n2, heartbeat("n1/a", "n2/a", round));
      n1.transport.send(heartbeat("n3/a", "n2/a", 99));
    }
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a", 4));
    assert(n2.received.every(({ from }) => from === "n1/a"));
  },

  async "an AppendEntries with a command of 8 MiB arrives unchanged"(world) {
    await appendArrives(world, [command(1, 2, Buffer.alloc(MAX_ENTRIES_BYTES, "large"))]);
  },

  async "an AppendEntries with 8 MiB of small entries arrives unchanged"(world) {
    const count = MAX_ENTRIES_BYTES / ENTRY_OVERHEAD_BYTES;
    const nothing = Buffer.alloc(0);
    await appendArrives(
      world,
      Array.from({ length: count }, (_, at) => command(at + 1, 2, nothing)),
    );
  },

  async "a snapshot chunk of 128 KiB arrives unchanged"(world) {
    const [n1, n2] = await world.cluster();
    const data = Buffer.alloc(MAX_CHUNK_BYTES, "chunk");
    const received = await world.deliverLarge(n1, n2, chunk(2, data));
    assert(received.type === "SnapshotChunk");
    assert(data.equals(received.data), "the chunk has arrived changed");
  },

  async "send never throws: not for an unknown receiver, before start or after close"(world) {
    const late = world.node("n3/a");
    late.transport.send(heartbeat("n3/a", "n1/a"));
    const [n1, n2] = await world.cluster();
    n1.transport.send(heartbeat("n1/a", "unknown"));
    n1.transport.send(heartbeat("n1/a", "n1/a"));
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await n1.transport.close();
    n1.transport.send(heartbeat("n1/a", "n2/a", 99));
    assert.deepEqual(n1.received, []);
    assert(n2.received.every((message) => message.type === "Heartbeat" && message.round === 1));
  },

  async "send does not throw if too many messages are waiting"(world) {
    const [n1, n2, n3] = await world.cluster();
    await n3.transport.close();
    for (let round = 1; round <= 10_000; round += 1) {
      n1.transport.send(heartbeat("n1/a", "n3/a", round));
      n1.transport.send(heartbeat("n1/a", "n2/a", round));
    }
    await world.deliver(n1, n2, { ...heartbeat("n1/a", "n2/a"), term: 2 });
  },

  async "no message is delivered after close has been called"(world) {
    const [n1, n2, n3] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    const before = n2.received.length;
    n1.transport.send(heartbeat("n1/a", "n2/a"));
    const closed = n2.transport.close();
    n1.transport.send(heartbeat("n1/a", "n2/a"));
    await closed;
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a"));
    assert.equal(n2.received.length, before);
  },

  async "close is idempotent, and a new transport can use the address afterwards"(world) {
    const [n1, n2] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    const { address } = n2;
    await Promise.all([n2.transport.close(), n2.transport.close()]);
    await n2.transport.close();

    const newcomer = world.node("n2/a", address);
    await newcomer.start();
    newcomer.setPeers(n1, newcomer);
    await world.deliver(n1, newcomer, heartbeat("n1/a", "n2/a"));
    await world.deliver(newcomer, n1, heartbeat("n2/a", "n1/a"));
  },

  async "a second transport at the same address is refused"(world) {
    const [n1] = await world.cluster();
    const rival = world.node("n3/a", n1.address);
    await assertRejects(rival.start(), "RAFT_ADDRESS_IN_USE");
  },
};

/** Returns a message from n1 to n2 with these entries. */
function append(term: number, entries: readonly Entry[]): PeerMessage {
  const prevLog = { term: 0, index: 0 };
  return {
    type: "AppendEntries",
    from: "n1/a",
    to: "n2/a",
    term,
    prevLog,
    leaderCommit: 0,
    entries,
  };
}

/** Returns a message from n1 to n2 with a part of a snapshot. */
function chunk(term: number, data: Uint8Array): PeerMessage {
  const snapshot = snapshotAt(5, 1);
  return {
    type: "SnapshotChunk",
    from: "n1/a",
    to: "n2/a",
    term,
    snapshot,
    chunk: 0,
    data,
    done: false,
  };
}

/** Maximum size of the entries in one message, see `Transport.send`. */
const MAX_ENTRIES_BYTES = 8 * 1024 * 1024;
/** Size of an entry in addition to its payload, as in `sizeOf` of `core/log.ts`. */
const ENTRY_OVERHEAD_BYTES = 64;

async function appendArrives(world: World, entries: readonly Entry[]): Promise<void> {
  const [n1, n2] = await world.cluster();
  const received = await world.deliverLarge(n1, n2, append(2, entries));
  assert(received.type === "AppendEntries");
  assert.equal(received.entries.length, entries.length);
  // Compares the entries one by one, because `deepEqual` would take long.
  for (const [at, entry] of entries.entries()) {
    const copy: Entry | undefined = received.entries[at];
    assert(entry.kind === "command" && copy?.kind === "command");
    const isSame: boolean =
      copy.index === entry.index &&
      copy.term === entry.term &&
      copy.time === entry.time &&
      Buffer.compare(copy.payload, entry.payload) === 0;
    assert(isSame, `entry ${entry.index} has arrived changed`);
  }
}

/** Cases about who reaches whom: stores, addresses, admission. */
const PEER_TESTS: Tests<World> = {
  async "a message is not delivered if another member listens at the receiver's address"(world) {
    const [n1, n2, n3] = await world.strangers();
    n1.transport.setPeers([peerAt("n2", n3.address)]);
    n2.setPeers(n2, n3);
    n3.setPeers(n2, n3);
    // Sends many messages, so that n1 has enough time to connect.
    for (let round = 1; round <= 50; round += 1) {
      n1.transport.send(heartbeat("n1/a", "n2/a", round));
      await world.deliver(n2, n3, heartbeat("n2/a", "n3/a", round));
    }
    // When a message of n1 reaches n3, earlier ones to n2 would have arrived there, too.
    n1.setPeers(n1, n2, n3);
    n3.setPeers(n1, n2, n3);
    await world.deliver(n1, n3, { ...heartbeat("n1/a", "n3/a"), term: 2 });
    assert.deepEqual(
      n3.received.filter(({ to }) => to !== "n3/a"),
      [],
    );
  },

  async "a message is delivered only to the store that it is sent to, not to another one of the same name"(
    world,
  ) {
    const [n1, n2] = await world.cluster();
    const successor = world.node("n2/b");
    await successor.start();
    n1.transport.setPeers([peerAt("n2", n2.address, successor.address)]);
    successor.setPeers(n1);
    for (const round of [1, 2, 3]) {
      await world.deliver(n1, n2, heartbeat("n1/a", "n2/a", round));
      await world.deliver(n1, successor, heartbeat("n1/a", "n2/b", round));
    }
    assert(n2.received.every(({ to }) => to === "n2/a"));
    assert(successor.received.every(({ to }) => to === "n2/b"));
  },

  async "a store is reached although an older store of the same name listens at the first address"(
    world,
  ) {
    const [n1, n2] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await world.deliver(n2, n1, heartbeat("n2/a", "n1/a"));
    // Unlike in the previous case, the new store does not know the address of n1.
    const successor = world.node("n2/b");
    await successor.start();
    n1.transport.setPeers([peerAt("n2", n2.address, successor.address)]);
    await world.deliver(n1, successor, heartbeat("n1/a", "n2/b"));
    await world.deliver(n1, n2, { ...heartbeat("n1/a", "n2/a"), term: 2 });
  },

  async "a bootstrap message to a name reaches the peer of that name"(world) {
    const [n1, n2, n3] = await world.cluster();
    const bootstrap = messagesOfEveryType("n1/a", "n2").find(({ type }) => type === "Bootstrap");
    assert(bootstrap !== undefined);
    assert.deepEqual(plain(await world.deliver(n1, n2, bootstrap)), plain(bootstrap));
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a"));
    assert(n3.received.every(({ to }) => to === "n3/a"));
  },

  async "a peer is reached at any of its addresses, even if others lead nowhere or to another member"(
    world,
  ) {
    const [n1, n2, n3] = await world.strangers();
    const closed = world.node("n2/b");
    await closed.start();
    const { address } = closed;
    await closed.transport.close();
    n1.transport.setPeers([peerAt("n2", address, n3.address, n2.address)]);
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    assert.deepEqual(n3.received, []);
  },

  async "a peer that moves is reached at its new address"(world) {
    const [n1, n2] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await n2.transport.close();
    const moved = world.node("n2/a");
    await moved.start();
    n1.setPeers(moved);
    await world.deliver(n1, moved, heartbeat("n1/a", "n2/a"));
  },

  async "a peer whose transport is closed is reported as gone, and no other one is"(world) {
    const [n1, n2, n3] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a"));
    await n2.transport.close();
    await world.until("the report that n2 is gone", () => n1.gone.length > 0);
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a"));
    assert.deepEqual([...new Set(n1.gone)], ["n2/a"]);
    assert.deepEqual(n2.gone, []);
  },

  async "identify returns what the member at an address says about itself, without admitting it"(
    world,
  ) {
    const [n1, n2] = await world.strangers();
    n1.admit = () => REMOVED;
    n2.admit = () => REMOVED;
    const { signal } = new AbortController();
    assert.deepEqual(await n1.transport.identify(n2.address, signal), n2.identity);
    assert.deepEqual([n1.refusals, n2.refusals, n2.clients], [[], [], []]);
  },

  async "identify rejects if there is no answer, if the cluster is another one, or if it is aborted"(
    world,
  ) {
    const [n1, n2, n3] = [world.node("n1/a"), world.node("n2/a"), world.node("n3/a")];
    await n1.start();
    await n2.start("another");
    await n3.start();
    const { address } = n3;
    await n3.transport.close();
    const { signal } = new AbortController();
    await assertRejects(n1.transport.identify(address, signal), "RAFT_CONNECTION_LOST");
    await assertRejects(n1.transport.identify(n2.address, signal), "RAFT_WRONG_CLUSTER");
    await assertRejects(n1.transport.identify(n1.address, AbortSignal.abort()), "RAFT_ABORTED");
    const controller = new AbortController();
    const asking = n1.transport.identify(n1.address, controller.signal);
    controller.abort();
    await assertRejects(asking, "RAFT_ABORTED");
  },

  async "a response reaches a peer that is not in the sender's list of peers"(world) {
    const [n1, n2] = await world.strangers();
    n1.setPeers(n1, n2);
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await world.deliver(n2, n1, heartbeat("n2/a", "n1/a"));
  },

  async "a sender that the receiver refuses is notified, and its messages are not delivered"(
    world,
  ) {
    const [n1, n2] = await world.strangers();
    const seen: PeerIdentity[] = [];
    n2.admit = (peer) => {
      seen.push(peer);
      return REMOVED;
    };
    n1.setPeers(n1, n2);
    await assertRefused(world, n1, n2, REMOVED.code);
    assert.deepEqual(seen[0], n1.identity);
    assert.equal(n1.refusals[0]?.refusal.reason, REMOVED.reason);
    // The third attempt begins after the second refusal has arrived.
    await world.until(
      "further attempts to connect",
      () => seen.length >= 3,
      () => n1.transport.send(heartbeat("n1/a", "n2/a")),
    );
    assert.equal(n1.refusals.length, 1, "onRefused was called again with the same reason");
  },

  async "a peer that was admitted is refused later, if the member has changed its mind"(world) {
    const [n1, n2] = await world.strangers();
    n1.setPeers(n1, n2);
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    n2.admit = () => REMOVED;
    await world.until(
      "the refusal",
      () => n1.refusals.some(({ refusal }) => refusal.code === REMOVED.code),
      () => n1.transport.send(heartbeat("n1/a", "n2/a")),
    );
  },

  async "a receiver that the sender refuses gets no messages"(world) {
    const [n1, n2, n3] = await world.strangers();
    const seen: PeerIdentity[] = [];
    n1.admit = (peer) => {
      seen.push(peer);
      return peer.name === "n2" ? REMOVED : undefined;
    };
    n1.setPeers(n2, n3);
    await world.until(
      "the refusal",
      () => seen.some(({ name }) => name === "n2"),
      () => n1.transport.send(heartbeat("n1/a", "n2/a")),
    );
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a"));
    assert.deepEqual(
      seen.find(({ name }) => name === "n2"),
      n2.identity,
    );
    assert.deepEqual(n2.received, []);
  },

  async "a member of another cluster is refused"(world) {
    const [n1, n2] = [world.node("n1/a"), world.node("n2/a")];
    await n1.start("mine");
    await n2.start("yours");
    n1.setPeers(n1, n2);
    await assertRefused(world, n1, n2, "RAFT_WRONG_CLUSTER");
  },

  async "no message is delivered after two members have removed each other"(world) {
    const [n1, n2, n3] = await world.cluster();
    await world.deliver(n1, n2, heartbeat("n1/a", "n2/a"));
    await world.deliver(n2, n1, heartbeat("n2/a", "n1/a"));
    n1.setPeers(n1, n3);
    n2.setPeers(n2, n3);
    // After several messages from n1 to n3, earlier ones to n2 would have arrived.
    for (let round = 2; round < 5; round += 1) {
      n1.transport.send(heartbeat("n1/a", "n2/a", 99));
      await world.deliver(n1, n3, heartbeat("n1/a", "n3/a", round));
      await world.deliver(n2, n3, heartbeat("n2/a", "n3/a", round));
    }
    const before = n2.received.length;
    n1.transport.send(heartbeat("n1/a", "n2/a", 99));
    await world.deliver(n1, n3, heartbeat("n1/a", "n3/a", 5));
    assert.equal(n2.received.length, before);
  },
};

const REMOVED: PeerRefusal = { code: "RAFT_REMOVED", reason: "it was removed" };

/**
 * Sends messages from n1 to n2 until n1 learns that n2 refuses it. Asserts that n1 is notified exactly once, and that n2 gets no message.
 */
async function assertRefused(world: World, n1: Node, n2: Node, code: RaftErrorCode): Promise<void> {
  await world.until(
    "the refusal",
    () => n1.refusals.length > 0,
    () => n1.transport.send(heartbeat("n1/a", "n2/a")),
  );
  assert.deepEqual(
    n1.refusals.map(({ peer, refusal }) => [peer, refusal.code]),
    [["n2", code]],
  );
  assert.deepEqual(n2.received, []);
}

/** Cases about connections between clients and members. */
const CLIENT_TESTS: Tests<World> = {
  async "frames between a client and a member arrive complete and in order"(world) {
    const [n1] = await world.cluster();
    const [client, server] = await world.connect(n1);
    const frames = Array.from({ length: 300 }, (_, at) =>
      Buffer.alloc(1 + (at % 7) * 1000 + (at === 150 ? 300_000 : 0), at),
    );
    for (const frame of frames) client.send(frame);
    await world.until("the echoes", () => client.frames.length > frames.length);
    for (const side of [server, client]) {
      const received = side.frames.slice(1);
      const wrong = frames.findIndex((frame, at) => !frame.equals(received[at] ?? Buffer.alloc(0)));
      assert.equal(wrong, -1, `frame ${wrong} has arrived changed`);
      assert.equal(received.length, frames.length);
    }
    assert.deepEqual(n1.received, []);
  },

  async "onDrained is called on each side when all its frames have left"(world) {
    const [n1] = await world.cluster();
    const sides = await world.connect(n1);
    for (const length of [10, 300_000]) {
      const before = sides.map(({ drained }) => drained.length);
      sides[0].send(Buffer.alloc(length));
      await world.until("onDrained on both sides", () =>
        sides.every(({ drained }, at) => drained.length > (before[at] ?? 0)),
      );
    }
    for (const { drained, isDrainedDuringSend } of sides) {
      assert(
        drained.every((bytes) => bytes === 0),
        "onDrained was called before all frames had left",
      );
      assert(!isDrainedDuringSend, "onDrained was called during send");
    }
  },

  async "onClose is called exactly once on each side of a client connection"(world) {
    const [n1] = await world.cluster();
    const first = await world.connect(n1);
    first[0].connection?.close();
    first[0].connection?.close();
    first[0].send(Buffer.from("ignored"));
    await untilClosed(world, ...first);

    const second = await world.connect(n1);
    second[1].connection?.close();
    await untilClosed(world, ...second);
    for (const { ends, frames } of [...first, ...second]) {
      assert.deepEqual([ends, frames.length], [1, 1]);
    }
    assert.equal(n1.clients.length, 2);
  },

  async "a transport that closes also closes its client connections"(world) {
    const [n1] = await world.cluster();
    const [client, server] = await world.connect(n1);
    await n1.transport.close();
    await untilClosed(world, client);
    assert.equal(server.ends, 1);
  },

  async "a client link that closes also closes its connections"(world) {
    const [n1] = await world.cluster();
    const link = world.link();
    const sides = await world.connect(n1, link);
    await link.close();
    await untilClosed(world, ...sides);
  },

  async "an exception in onFrame closes that connection and no other"(world) {
    const [n1] = await world.cluster();
    const [[good], [bad]] = [await world.connect(n1), await world.connect(n1)];
    n1.onFrame = (client, frame) => {
      if (Buffer.from(frame).toString() === "bad") throw new Error("a bad frame");
      client.send(frame);
    };
    bad.send(Buffer.from("bad"));
    await untilClosed(world, bad);
    good.send(Buffer.from("good"));
    await world.until("the echo", () => good.frames.length === 2);
    assert.equal(good.ends, 0);
  },

  async "a client is disconnected if onClient returns no handler"(world) {
    const [n1] = await world.cluster();
    n1.servesClients = false;
    const client = new Client();
    try {
      await world.link().connect(n1.address, client, new AbortController().signal);
    } catch (error) {
      assert(
        isRaftError(error, "RAFT_HANDSHAKE_REFUSED") || isRaftError(error, "RAFT_CONNECTION_LOST"),
      );
      return;
    }
    await untilClosed(world, client);
  },

  async "a member learns to which leader a client wants to be passed on, and connects to it with the client's caller"(
    world,
  ) {
    const [n1, n2] = await world.cluster();
    const { signal } = new AbortController();
    await world.link().connect(n1.address, new Client(), signal, "n2");
    const client = await world.until("the client", () => n1.clients[0]?.connection);
    assert.equal(client.relayTo, "n2");

    const relay = new Client();
    relay.connection = await n1.transport.relay(client, "n2", relay, signal);
    relay.send(Buffer.from("hello"));
    await world.until("the echo", () => relay.frames.length === 1);
    const [served] = n2.clients;
    assert(served !== undefined);
    assert.deepEqual(served.connection?.caller, client.caller);
    assert.equal(served.connection.relayTo, undefined);

    await n1.transport.close();
    await untilClosed(world, relay, served);
  },

  async "connecting to an address without a listener rejects"(world) {
    const [n1] = await world.cluster();
    const { address } = n1;
    await n1.transport.close();
    const client = new Client();
    const connecting = world.link().connect(address, client, new AbortController().signal);
    await assertRejects(connecting, "RAFT_CONNECTION_LOST");
    assert.equal(client.ends, 0);
  },

  async "connecting can be aborted"(world) {
    const [n1] = await world.cluster();
    const controller = new AbortController();
    const client = new Client();
    const connecting = world.link().connect(n1.address, client, controller.signal);
    controller.abort();
    await assertRejects(connecting, "RAFT_ABORTED");
    const late = world.link().connect(n1.address, client, controller.signal);
    await assertRejects(late, "RAFT_ABORTED");
    assert.deepEqual(n1.clients, []);
    assert.equal(client.ends, 0);
  },
};

function untilClosed(world: World, ...sides: readonly Client[]): Promise<boolean> {
  return world.until("the end of the connection", () => sides.every(({ ends }) => ends > 0));
}
