/** Read leases: while a member holds one, its log has every committed entry. */

import { describe, expect, test } from "vitest";
import { cancel, change, activeOn } from "../support/change.ts";
import { Network, type NetworkSetup } from "../support/network.ts";
import { from } from "../support/say.ts";
import { ELECTION_MS, HEARTBEAT_MS, type Server } from "../support/server.ts";

const PROMISE_MS = 0.4 * ELECTION_MS;

const holds = (server: Server): boolean => server.now < server.state.readLease.until;

/** Advances the time while these servers want a read lease. Fails if a holder lacks a committed entry. */
function read(network: Network, ids: string, ms: number): Network {
  for (let passed = 0; passed < ms; passed += 1) {
    for (const id of ids) network.server(id).step({ type: "reading" });
    network.advance(1);
    const committed = Math.max(...network.all().map(({ state }) => state.commitIndex));
    for (const { state } of network.all().filter(holds))
      expect(state.log.durableIndex).toBeGreaterThanOrEqual(committed);
  }
  return network;
}

/** Returns a network that a leads, in which these servers have read for a while. */
function reading(ids: string, setup: NetworkSetup = {}): Network {
  return read(new Network(setup).elect("a"), ids, 4 * HEARTBEAT_MS);
}

describe("rule 114: the leader commits only what all holders have stored", () => {
  test("the leader, a follower and a learner hold a lease for as long as they read", () => {
    const network = reading("abd", { learners: "d" });

    for (let ms = 0; ms < 3 * ELECTION_MS; ms += 1)
      expect(read(network, "abd", 1).all().map(holds)).toEqual([true, true, false, true]);
    expect(read(network, "", PROMISE_MS).all().filter(holds)).toEqual([]);
  });

  test("a holder that is cut off delays a commit by less than a promise and a heartbeat", () => {
    const network = reading("c").isolate("c");
    const a = network.server("a").propose("x");

    expect(network.settle().server("b").lastIndex).toBe(a.lastIndex);
    expect(a.state.commitIndex).toBe(a.lastIndex - 1);
    read(network, "c", PROMISE_MS + HEARTBEAT_MS);
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test.each(["a", "c"])("the holder %s loses its lease if its disk hangs", (id) => {
    const network = reading(id);
    network.server(id).hold("writes");
    const a = network.server("a").propose("x");

    read(network, id, PROMISE_MS + 3 * HEARTBEAT_MS);

    expect(holds(network.server(id))).toBe(false);
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test("a member that is far behind gets no lease, and delays no commit", () => {
    const network = reading("b");
    network.drops = ({ type, to }) => type === "AppendEntries" && to === "c";
    const a = network.server("a").propose("x");
    read(network.settle(), "bc", 3 * HEARTBEAT_MS);

    a.propose("y");

    expect(holds(network.settle().server("c"))).toBe(false);
    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test("the leader waits for a holder whose addition is cancelled for the second time", () => {
    const network = reading("a", { blank: "de" }).isolate("e");
    const [a, d] = [network.server("a"), network.server("d")];
    const addAndCancel = (): void => {
      expect(change(a, { add: "de" })).toBe("accepted");
      network.settle();
      d.step({ type: "reading" });
      network.settle();
      expect(cancel(a)).toBe("accepted");
      network.settle();
    };
    addAndCancel();
    read(network, "a", ELECTION_MS + HEARTBEAT_MS - 1);
    addAndCancel();
    expect(holds(d)).toBe(true);

    network.isolate("d");
    a.propose("x");
    read(network, "a", PROMISE_MS + HEARTBEAT_MS);

    expect(a.state.commitIndex).toBe(a.lastIndex);
  });

  test("a new leader grants no lease before it has committed an entry of its own term", () => {
    const network = new Network();
    network.drops = ({ type }) => type === "AppendEntries";

    read(network.elect("a"), "abc", 4 * HEARTBEAT_MS);

    expect(network.all().filter(holds)).toEqual([]);
  });
});

describe("rule 115: a read lease ends within the lease of the leader", () => {
  test("a leader without a majority extends no lease beyond the promises", () => {
    const network = reading("ad", { learners: "d" }).isolate("b", "c");

    expect(
      read(network, "ad", 0.9 * PROMISE_MS)
        .all()
        .filter(holds),
    ).toEqual([]);
  });

  test("a lease counts from the request, and is a tenth shorter than the leader says", () => {
    const b = new Network().elect("a").server("b").step({ type: "reading" });
    const [request] = b.sentOf("ReadLeaseRequest");
    const { run = 0, askedAt = 0, term = 0 } = request ?? {};
    const grant = { type: "ReadLeaseGrant", from: "a", to: "b", term, run, askedAt } as const;

    b.advance(5).receive({ ...grant, durationMs: 30 });
    expect(b.state.readLease.until).toBe(askedAt + 27);

    // The clock of another process says nothing.
    expect(holds(b.restart().receive({ ...grant, durationMs: 30 }))).toBe(false);
  });

  test("a learner gets no lease from an only voter, which leads at once after a restart", () => {
    const network = reading("ab", { voters: "a", learners: "b" });

    expect(network.all().map(holds)).toEqual([true, false]);
  });

  test.each([{ remove: "ac" }, { learners: "ac" }])(
    "the leader's read lease has ended when %o leaves another only voter",
    (letters) => {
      const network = reading("a");
      const a = network.server("a");
      change(a, letters);

      for (let ms = 0; ms < ELECTION_MS && activeOn(a).includes("abc"); ms += 1)
        read(network, "a", 1);

      expect(activeOn(a)).toMatch(/^b(\+ac)?$/);
      expect(holds(a)).toBe(false);
    },
  );
});

describe("rule 116: the leader does not end its own lease while a read lease lasts", () => {
  test("a leader that has stepped down refuses its vote", () => {
    const network = reading("b");
    const a = network.server("a");
    const term = a.state.currentTerm + 1;
    a.receive(from("c", term).heartbeatResponse());
    expect(a.role).toBe("follower");

    expect(a.receive(from("c", term).requestVote([term, 9])).state.votedFor).toBeUndefined();
    a.advance(PROMISE_MS);
    expect(a.receive(from("c", term).requestVote([term, 9])).state.votedFor).toBe("c");
  });

  test("a transfer waits for the end of the leases, and then succeeds", () => {
    const network = reading("ac").isolate("c");
    network.server("a").step({ type: "transfer", target: "b" });

    expect(network.settle().server("b").role).toBe("follower");
    expect(read(network, "ac", PROMISE_MS).server("b").role).toBe("leader");
  });

  test("a change of the voters waits for the end of all leases, and new ones follow its last commit", () => {
    const network = reading("ab", { voters: "abc", blank: "de" });
    const a = network.server("a");
    const first = a.lastIndex;
    // The pending change, the joint configuration and the last one.
    const isDone = (): boolean => a.state.commitIndex === first + 3;
    network.drops = (message) => message.type === "AppendEntries" && a.lastIndex === first + 3;
    change(a, { add: "de", remove: "c" });

    for (let ms = 0; ms < PROMISE_MS + 4 * HEARTBEAT_MS; ms += 1) {
      const holders = read(network, "ab", 1).all().filter(holds);
      if (a.lastIndex > first + 1) expect(holders).toEqual([]);
    }
    expect([activeOn(a), isDone()]).toEqual(["abde", false]);
    read(network.heal(), "ab", 4 * HEARTBEAT_MS);

    expect(isDone()).toBe(true);
    expect(network.all().map(holds)).toEqual([true, true, false, false, false]);
  });

  test("leases resume an election timeout after the new voter has fallen behind again", () => {
    const network = reading("b", { blank: "d" });
    const [a, b] = [network.server("a"), network.server("b")];
    change(a, { add: "d" });
    // The first round ends while b holds a lease, and d misses the second one.
    read(network.isolate("d"), "b", ELECTION_MS - 2 * HEARTBEAT_MS);
    read(network.heal(), "b", 2 * HEARTBEAT_MS - 1).isolate("d");

    expect(holds(read(network, "b", ELECTION_MS - HEARTBEAT_MS).server("b"))).toBe(false);
    read(network, "b", 3 * HEARTBEAT_MS);

    expect(a.state.configurations.at(-1)?.configuration.votersOutgoing).toEqual([]);
    expect(holds(b)).toBe(true);
  });

  test("a member that has fallen behind during a change of the voters delays no commit after it", () => {
    const network = reading("b", { blank: "d" });
    const a = network.server("a");
    const [joint, last] = [a.lastIndex + 2, a.lastIndex + 3];
    network.drops = ({ type, to }) =>
      type === "AppendEntries" && a.lastIndex >= (to === "b" ? joint : last);
    change(a, { add: "d" });
    read(network, "b", PROMISE_MS + 3 * HEARTBEAT_MS);
    network.drops = ({ type, to }) => type === "AppendEntries" && to === "b";
    read(network, "b", 3 * HEARTBEAT_MS);
    expect(a.state.commitIndex).toBe(last);

    a.propose("x");
    network.settle();

    expect(a.state.commitIndex).toBe(last + 1);
  });

  test("a holder gets a lease at its first request after a long change of the voters", () => {
    const network = reading("b", { blank: "d" });
    const a = network.server("a");
    const last = a.lastIndex + 3;
    network.drops = ({ type, to }) =>
      type === "AppendEntries" && a.lastIndex === last && to !== "b";
    change(a, { add: "d" });
    read(network, "b", 2.5 * ELECTION_MS);
    expect(a.state.commitIndex).toBe(last - 1);

    network.heal();
    for (let ms = 0; ms < ELECTION_MS && a.state.commitIndex < last; ms += 1) read(network, "b", 1);

    expect(holds(read(network, "b", 0.8 * HEARTBEAT_MS).server("b"))).toBe(true);
  });

  test.each([{ add: "d" }, { learners: "e" }])(
    "leases go on while %o changes no voters, or waits for a silent one",
    (letters) => {
      const network = reading("b", { blank: "de" }).isolate("d");
      change(network.server("a"), letters);

      for (let ms = 0; ms < 2 * ELECTION_MS; ms += 1)
        expect(holds(read(network, "b", 1).server("b"))).toBe(true);
    },
  );
});
