/**
 * Tests of failover with real sockets. Each member reaches each other one through a proxy of its own. The clock advances by one millisecond
 * per turn of the event loop, so the times do not depend on the load of the host.
 */

import { expect, onTestFinished, test } from "vitest";
import type { Peer } from "../../../src/raft/interfaces/transport.ts";
import { RaftNode } from "../../../src/raft/node/node.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { TcpTransport } from "../../../src/raft/transport/tcp.ts";
import type { JournalNode } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { ManualTimers } from "../../support/manual-clock.ts";
import { TcpProxy } from "../../support/proxy.ts";
import { seededRandom } from "../../support/random.ts";
import { certificate } from "../transport/fixtures.ts";

/** The default. No ordinary election starts earlier. */
const ELECTION_TIMEOUT_MS = 500;

class ProxiedTransport extends TcpTransport {
  /** The proxies to the other members, by their names. */
  readonly proxies = new Map<string, TcpProxy>();

  override setPeers(peers: readonly Peer[]): void {
    const addressOf = (name: string): string => this.proxies.get(name)?.address ?? "";
    super.setPeers(peers.map(({ name }) => ({ name, addresses: [addressOf(name)] })));
  }
}

/** Unlike `Cluster`, it has real sockets, because the end of a connection is what these tests are about. */
class SocketCluster {
  readonly clock = new ManualTimers();
  readonly nodes: JournalNode[] = [];
  readonly transports = new Map<string, ProxiedTransport>();

  static async start(size: number, hasTls = false, leaderGraceMs = 0): Promise<SocketCluster> {
    const cluster = new SocketCluster();
    const { clock, nodes, transports } = cluster;
    const ids = Array.from({ length: size }, (_, at) => `n${at + 1}`);
    const members = ids.map((id) => ({ id, address: `${id}:1` }));
    const random = seededRandom(size);
    onTestFinished(async () => {
      await cluster.settle(Promise.all(nodes.map((node) => node.stop())));
    });
    for (const id of ids) {
      const tls = hasTls ? certificate(id) : undefined;
      const transport = new ProxiedTransport({ listen: "127.0.0.1:0", tls });
      for (const other of ids) transport.proxies.set(other, await TcpProxy.start());
      transports.set(id, transport);
      const parts = { stateMachine: new Journal(), storage: memoryStorage(), transport };
      nodes.push(await RaftNode.start({ id, members, ...parts, clock, random, leaderGraceMs }));
    }
    for (const { proxies } of transports.values())
      for (const [id, proxy] of proxies) proxy.target = transports.get(id)?.address;
    await cluster.write();
    // A member that has just started keeps the promises that it may have made before.
    await cluster.pass(ELECTION_TIMEOUT_MS);
    return cluster;
  }

  /** The leader of the highest term. */
  get leader(): JournalNode | undefined {
    const leaders = this.nodes.filter((node) => node.status().role === "leader");
    return leaders.toSorted((a, b) => b.state.currentTerm - a.state.currentTerm)[0];
  }

  /** Returns the proxies of both directions between a member and another one, or all others. */
  proxiesOf(id: string, other?: string): TcpProxy[] {
    const isLink = (one: string, two: string): boolean => one === id && two === (other ?? two);
    return [...this.transports].flatMap(([from, { proxies }]) =>
      [...proxies].filter(([to]) => isLink(from, to) || isLink(to, from)).map(([, each]) => each),
    );
  }

  /** Waits for a leader other than `but`, and returns it when it has committed a command. */
  async write(but?: JournalNode): Promise<{ leader: JournalNode; index: number }> {
    for (; ; await this.pass(1)) {
      const { leader } = this;
      if (leader === undefined || leader === but) continue;
      return { leader, index: (await this.settle(leader.propose(Buffer.from("x")))).index };
    }
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 1) await this.clock.advance(1);
  }

  async settle<Value>(promise: Promise<Value>): Promise<Value> {
    const progress = { isSettled: false };
    const mark = (): void => void (progress.isSettled = true);
    promise.then(mark, mark);
    while (!progress.isSettled) await this.pass(1);
    return promise;
  }
}

test.each([
  ["three members", 3, false],
  ["three members with TLS", 3, true],
  ["five members", 5, false],
])("%s replace dead leaders within half an election timeout", async (_, size, hasTls) => {
  const cluster = await SocketCluster.start(size, hasTls);
  for (let kills = 0; kills < (size - 1) / 2; kills += 1) {
    const { leader } = await cluster.write();
    const killedAt = cluster.clock.now();

    await cluster.transports.get(leader.id)?.close();
    await cluster.write(leader);

    expect(cluster.clock.now() - killedAt).toBeLessThan(ELECTION_TIMEOUT_MS / 2);
  }
});

test.each([3, 5])(
  "a follower whose link flaps causes no election among %i members",
  async (size) => {
    const cluster = await SocketCluster.start(size);
    const { leader } = await cluster.write();
    const { currentTerm } = leader.state;
    const follower = cluster.nodes.find((node) => node !== leader);
    let losses = 0;
    follower?.on("leader", (hint) => void (losses += hint === undefined ? 1 : 0));
    const proxies = cluster.proxiesOf(leader.id, follower?.id);
    const targets = proxies.map(({ target }) => target);

    for (let flap = 0; flap < 6; flap += 1) {
      for (const proxy of proxies) proxy.cut();
      await cluster.pass(30 * flap);
      for (const [at, proxy] of proxies.entries()) proxy.target = targets[at];
      await cluster.pass(600);
    }

    expect(losses).toBeGreaterThan(0);
    expect(cluster.nodes.map(({ state }) => state.currentTerm)).toEqual(
      Array(size).fill(currentTerm),
    );
    expect(cluster.leader).toBe(leader);
  },
);

test.each([3, 5])(
  "no lease read is stale when proxies cut off the living leader of %i members",
  async (size) => {
    const cluster = await SocketCluster.start(size);
    const { leader } = await cluster.write();
    const read = (): Promise<number | "refused"> =>
      cluster.settle(
        leader.read(undefined, { consistency: "lease" }).then(
          ({ index }) => index,
          () => "refused",
        ),
      );
    for (let count = 0; count < 20; count += 1) await read().then(() => cluster.pass(5));

    for (const proxy of cluster.proxiesOf(leader.id)) proxy.cut();
    await cluster.pass(20);
    const withLease = await read();
    await cluster.write(leader);
    const afterWrite = await read();

    expect([withLease, afterWrite]).toEqual([expect.any(Number), "refused"]);
  },
);

test.each([
  [0, true],
  [ELECTION_TIMEOUT_MS, false],
])(
  "with a leaderGraceMs of %i, a sidecar of the leader that is away for 100 ms causes an election: %s",
  async (leaderGraceMs, isReplaced) => {
    const cluster = await SocketCluster.start(3, false, leaderGraceMs);
    const { leader } = await cluster.write();
    const { currentTerm } = leader.state;
    const proxies = cluster.proxiesOf(leader.id);
    const targets = proxies.map(({ target }) => target);

    for (const proxy of proxies) proxy.cut();
    await cluster.pass(100);
    for (const [at, proxy] of proxies.entries()) proxy.target = targets[at];
    await cluster.pass(2 * ELECTION_TIMEOUT_MS);

    expect(cluster.nodes.some(({ state }) => state.currentTerm > currentTerm)).toBe(isReplaced);
  },
);
