/** Tests of a leader that judges by progress whether it still does its job, and of elections on slow hosts. */

import { describe, expect, test } from "vitest";
import type { Message } from "../../src/core/message.ts";
import { Network } from "./support/network.ts";
import { from } from "./support/say.ts";
import { ELECTION_MS, Server } from "./support/server.ts";

/** Loses the appends with entries from a to these servers, like a link with a wrong MTU. */
const entriesTo =
  (ids: string) =>
  (message: Message): boolean =>
    message.type === "AppendEntries" &&
    message.entries.length > 0 &&
    message.from === "a" &&
    ids.includes(message.to);

const leaders = (network: Network): string[] =>
  network.all().flatMap(({ id, role }) => (role === "leader" ? [id] : []));

const stalled = (leader: Server): string[] =>
  leader.raft.status().peers.flatMap(({ id, stalled: isStalled }) => (isStalled ? [id] : []));

/** Lets time pass, while b and c receive parts of a message from a. */
function whileReceiving(network: Network, ms: number): void {
  for (let passed = 0; passed < ms; passed += 20) {
    for (const id of "bc") network.server(id).step({ type: "receiving", from: "a" });
    network.advance(20);
  }
}

/** Completes each write of each server after `writeMs`. */
function withSlowDisks(network: Network, writeMs: number, forMs: number): void {
  const startedAt = new Map<unknown, number>();
  for (let now = 0; now < forMs; now += 1) {
    for (const server of network.all()) {
      const [write] = server.writes;
      if (write === undefined) continue;
      if (!startedAt.has(write)) startedAt.set(write, now);
      if (now - (startedAt.get(write) ?? now) >= writeMs) server.finishWrite();
    }
    network.advance(1);
  }
}

describe("rule 104: a leader needs progress, not only responses", () => {
  test.each<[string, (message: Message) => boolean]>([
    ["entries", entriesTo("bc")],
    ["all appends", (message) => message.type === "AppendEntries" && message.from === "a"],
    ["acknowledgements", ({ type, to }) => type === "AppendEntriesResponse" && to === "a"],
  ])("a leader whose links lose %s steps down, and another server leads", (_, drops) => {
    const network = new Network().elect("a");
    const a = network.server("a");
    network.drops = drops;

    a.propose("large");
    network.advance(5 * ELECTION_MS);

    expect(a.role).toBe("follower");
    expect(a.state.stepDown).toEqual({ term: 1, reason: "stall", members: ["b", "c"] });
    network.advance(4 * ELECTION_MS);
    const [next = "a"] = leaders(network);
    expect(next).not.toBe("a");
    expect(network.server(next).state.commitIndex).toBe(network.server(next).lastIndex);
  });

  test("a leader that cannot confirm reads steps down, although its entries are acknowledged", () => {
    const network = new Network().elect("a");
    const a = network.server("a");
    network.drops = ({ type }) => type === "Heartbeat";

    for (let n = 0; n < 25; n += 1) {
      a.propose("x");
      network.advance(ELECTION_MS / 5);
    }

    expect(a.state.stepDown).toMatchObject({ reason: "stall" });
  });

  test("a stalled leader that alone has the longest log leads again after a pause", () => {
    const network = new Network({ voters: "ab" }).elect("a");
    const a = network.server("a");
    network.drops = entriesTo("b");
    a.propose("large");
    for (let ms = 0; ms < 5 * ELECTION_MS && a.role === "leader"; ms += 1) network.advance(1);
    network.heal();

    network.advance(8 * ELECTION_MS);
    expect(leaders(network)).toEqual([]);
    network.advance(3 * ELECTION_MS);

    expect(leaders(network)).toEqual(["a"]);
    expect(network.server("b").applied.map(({ command }) => command)).toContain("large");
  });

  test("a leader stays if only a minority is stalled, and names it until it makes progress", () => {
    const network = new Network().elect("a");
    const a = network.server("a");
    network.drops = entriesTo("c");

    a.propose("large");
    network.advance(20 * ELECTION_MS);

    expect([a.role, stalled(a)]).toEqual(["leader", ["c"]]);
    network.heal().advance(2 * ELECTION_MS);
    expect(stalled(a)).toEqual([]);
  });

  test("a follower that is down does not count as stalled, and neither does one that has nothing to store", () => {
    const network = new Network().elect("a").isolate("c");
    const a = network.server("a").propose("x");

    network.advance(30 * ELECTION_MS);

    expect([a.role, stalled(a)]).toEqual(["leader", []]);
  });

  test("a leader stays as long as parts of a large entry arrive", () => {
    const network = new Network().elect("a");
    const a = network.server("a");
    // The empty appends wait behind the large one.
    network.drops = ({ type }) => type === "AppendEntries";

    a.propose("large");
    whileReceiving(network, 100 * ELECTION_MS);

    expect([a.role, a.state.currentTerm, stalled(a)]).toEqual(["leader", 1, []]);
  });

  test("a leader steps down if a large entry begins to arrive again and again, but never ends", () => {
    const network = new Network().elect("a");
    const a = network.server("a");
    network.drops = entriesTo("bc");

    a.propose("large");
    whileReceiving(network, 8 * ELECTION_MS);

    expect(a.state.stepDown).toMatchObject({ term: 1, reason: "stall" });
  });

  test("a leader whose disk is slow to compact the log stays, unless entries wait for that", () => {
    const network = new Network().elect("a");
    const a = network.server("a").propose("x");
    network.advance(ELECTION_MS);

    a.hold("writes").snapshot();
    network.advance(5 * ELECTION_MS);
    expect([a.writes.length, a.role, a.state.currentTerm]).toEqual([1, "leader", 1]);
    a.propose("y");
    network.advance(ELECTION_MS);

    expect(a.state.stepDown).toMatchObject({ term: 1, reason: "disk" });
  });

  test("a follower does not count as stalled because its snapshot has taken long", () => {
    const network = new Network({ voters: "abc" }).elect("a").isolate("c");
    const a = network.server("a").propose("x");
    network.settle();
    a.snapshot();
    for (let round = 1000; round < 1010; round += 1) {
      a.receive(from("b", 1).heartbeatResponse(round)).receive(
        from("c", 1).heartbeatResponse(round),
      );
      a.receive(from("c", 1).refuses(a.lastIndex, [0, 0])).advance(ELECTION_MS);
    }
    expect(a.state.leadership?.progress.get("c")?.mode).toBe("snapshot");

    a.step({ type: "snapshotSent", peer: "c", id: a.state.snapshot.id, delivered: true });

    expect(stalled(a)).toEqual([]);
  });

  test("a leader waits for the slow disks of its followers, but not for disks that hang", () => {
    const network = new Network().elect("a");
    const a = network.server("a");
    for (const id of "bc") network.server(id).hold("writes");

    a.propose("x");
    network.advance(15 * ELECTION_MS);
    expect(a.role).toBe("leader");
    network.advance(10 * ELECTION_MS);

    expect(a.state.stepDown).toMatchObject({ term: 1, reason: "stall" });
  });
});

describe("rule 105: a leader hands over if its state machine hangs", () => {
  test("a follower that has applied the same entries takes over", () => {
    const network = new Network().elect("a");
    const a = network.server("a").hold("applies");

    a.propose("x");
    network.advance(5 * ELECTION_MS);

    expect(a.state.stepDown).toMatchObject({ term: 1, reason: "apply" });
    expect(leaders(network)).toHaveLength(1);
    expect(a.role).toBe("follower");
  });

  test.each(["b", "c"])("the leader does not choose %s if that gets no more entries", (id) => {
    const network = new Network().elect("a");
    const a = network.server("a").hold("applies").propose("x");
    network.advance(ELECTION_MS);
    network.drops = entriesTo(id);

    a.propose("large");
    network.advance(5 * ELECTION_MS);

    expect(leaders(network)).toEqual([id === "b" ? "c" : "b"]);
  });

  test("a leader stays if a command takes long on all servers", () => {
    const network = new Network().elect("a");
    for (const server of network.all()) server.hold("applies");

    network.server("a").propose("x");
    network.advance(30 * ELECTION_MS);

    expect(network.server("a").state).toMatchObject({ role: "leader", currentTerm: 1 });
  });
});

describe("rule 106: timeouts grow while elections fail", () => {
  test.each([1.2, 2.5])(
    "two servers elect a leader that commits, if each write takes %d election timeouts",
    (timeouts) => {
      const network = new Network().isolate("c");
      for (const server of network.all()) server.hold("writes");

      withSlowDisks(network, timeouts * ELECTION_MS, 60 * ELECTION_MS);
      const [id = ""] = leaders(network);
      const leader = network.server(id).propose("x");
      withSlowDisks(network, timeouts * ELECTION_MS, 10 * ELECTION_MS);

      expect(leader.applied.at(-1)?.command).toBe("x");
    },
  );

  test("the timeout doubles with each failed election, up to 8 times, and a leader resets it", () => {
    const a = new Server({ options: { preVote: false } });
    const factor = (): number =>
      2 ** Math.floor(Math.log2((a.raft.deadline - a.now) / ELECTION_MS));

    const factors = Array.from({ length: 6 }, () => a.timeOut() && factor());
    a.receive(from("b", 6).heartbeat());

    expect([...factors, factor()]).toEqual([1, 2, 4, 8, 8, 8, 1]);
  });
});

test("rule 107: a follower that acknowledges an entry long after its commit learns of the commit at once", () => {
  const network = new Network({ options: { heartbeatIntervalMs: 30 } }).elect("a");
  const c = network.server("c").hold("writes");
  network.server("a").propose("x");
  network.advance(5);

  c.release("writes");
  network.settle().advance(1);

  expect(c.applied.at(-1)?.command).toBe("x");
});

describe("members allow for the pauses of a large state", () => {
  test("a silent leader is replaced only after the grace", () => {
    const network = silenced();

    network.advance(9 * ELECTION_MS);
    expect(leaders(network)).toEqual(["a"]);
    network.advance(6 * ELECTION_MS);

    expect(leaders(network).join()).toMatch(/^[bc]$/);
  });

  test("a leader whose process is gone gets no grace", () => {
    const network = silenced();

    for (const id of "bc") network.server(id).step({ type: "peerGone", from: "a" });
    network.advance(3 * ELECTION_MS);

    expect(leaders(network).join()).toMatch(/[bc]/);
  });

  test("a leader does not hand over while it captures its state", () => {
    const network = new Network().elect("a");
    const a = network.server("a").hold("applies").propose("x");

    a.step({ type: "load", graceMs: 0, isHolding: true });
    network.advance(30 * ELECTION_MS);

    expect(leaders(network)).toEqual(["a"]);
  });
});

function silenced(): Network {
  const network = new Network().elect("a");
  for (const each of network.all())
    each.step({ type: "load", graceMs: 10 * ELECTION_MS, isHolding: false });
  network.isolate("a");
  return network;
}
