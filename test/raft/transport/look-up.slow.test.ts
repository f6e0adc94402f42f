/** Host names while the name server is silent, fails or is slow. */

import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { createServer, isIP } from "node:net";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { RaftClient, TcpClientLink, withClients } from "../../../src/raft/client/index.ts";
import { RaftNode, TcpTransport } from "../../../src/raft/index.ts";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { memoryStorage } from "../../../src/raft/storage/memory.ts";
import { addressesOf } from "../../../src/raft/transport/host-names.ts";
import { createSecret } from "../../../src/raft/transport/tokens.ts";
import { freePorts } from "../../tools/cli/support.ts";

type Answer = (error: Error | null, found?: dns.LookupAddress[]) => void;

const at = (address: string): dns.LookupAddress[] => [{ address, family: isIP(address) }];

/** Passes the look-ups of all names that end in `.test` to `onQuestion`. */
function serveNames(onQuestion: (answer: Answer) => void): void {
  const { lookup } = dns;
  const replacement = (...call: [string, dns.LookupAllOptions, Answer]): void =>
    call[0].endsWith(".test") ? onQuestion(call[2]) : lookup(...call);
  const spy = vi.spyOn(dns, "lookup").mockImplementation(replacement as typeof dns.lookup);
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

test("rule 92: a name keeps its last good addresses while look-ups fail or hang, and has only one look-up at a time", async () => {
  const questions: Answer[] = [];
  serveNames((answer) => questions.push(answer));
  const ask = (...answer: Parameters<Answer>): Promise<dns.LookupAddress[]> => {
    const asked = addressesOf("one.test", systemClock);
    questions.pop()?.(...answer);
    return asked;
  };

  await expect(ask(new Error("no such name"))).rejects.toThrow("no such name");
  expect(await ask(null, at("10.0.0.1"))).toEqual(at("10.0.0.1"));
  expect(await ask(null, at("10.0.0.2"))).toEqual(at("10.0.0.2"));
  expect(await ask(new Error("no such name"))).toEqual(at("10.0.0.2"));
  expect(await addressesOf("one.test", systemClock)).toEqual(at("10.0.0.2"));
  expect(await addressesOf("one.test", systemClock)).toEqual(at("10.0.0.2"));
  expect(questions).toHaveLength(1);

  expect(await ask(null, at("10.0.0.3"))).toEqual(at("10.0.0.3"));
  expect(await addressesOf("one.test", systemClock)).toEqual(at("10.0.0.3"));
});

test.each(["all", "leader"])(
  "rule 92: a client with the names of %s reaches members that it has never used, although the name server is silent",
  async (given) => {
    let isSilent = false;
    serveNames((answer) => (isSilent ? undefined : answer(null, at("127.0.0.1"))));
    const base = await freePorts();
    const members = [0, 1, 2].map((n) => ({
      id: `n${n}`,
      address: `${given}${n}.test:${base + n}`,
    }));
    // Members in this process would look up the names for the client, so they reach each other without names.
    const nodes = await Promise.all(
      members.map(({ id }, n) => {
        const transport = new TcpTransport({ listen: `127.0.0.1:${base + n}` });
        const setPeers = transport.setPeers.bind(transport);
        transport.setPeers = (peers) =>
          setPeers(
            peers.map(({ name }) => ({ name, addresses: [`127.0.0.1:${base + Number(name[1])}`] })),
          );
        const machine = withClients({
          apply: (commands: readonly unknown[]) => commands.map(() => "done"),
          query: () => undefined,
          async *snapshot() {},
          restore: () => Promise.resolve(),
        });
        return RaftNode.start({ id, members, transport, storage: memoryStorage(), ...machine });
      }),
    );
    onTestFinished(async () => {
      await Promise.all(nodes.map((node) => node.stop()));
    });
    await Promise.all(nodes.map((node) => node.ready()));
    const leader = nodes.findIndex((node) => node.status().role === "leader");
    const addresses = members.map(({ address }) => address);
    const endpoints = given === "all" ? addresses : addresses.slice(leader, leader + 1);
    const client = RaftClient.connect({ endpoints, random: () => (leader + 0.5) / 3 });
    onTestFinished(() => client.close());
    await client.propose(Uint8Array.of(1));

    isSilent = true;
    await nodes[leader]?.stop();

    await expect(client.propose(Uint8Array.of(2))).resolves.toMatchObject({ result: "done" });
  },
  30_000,
);

/** Starts a cluster at 127.0.0.1, another one at .2, one with another secret at .3, and a silent server at .4. */
async function neighbours() {
  const [port, secret, records] = [await freePorts(), createSecret(), { hosts: [""] }];
  serveNames((answer) => answer(null, records.hosts.flatMap(at)));
  const uids = [secret, secret, createSecret()].map(async (own, n) => {
    const node = await RaftNode.start({
      id: "n",
      members: [{ id: "n", address: `127.0.0.${n + 1}:${port}` }],
      transport: new TcpTransport({ secret: own }),
      storage: memoryStorage(),
      ...withClients({
        apply: (commands: readonly unknown[]) => commands.map(() => n + 1),
        query: () => undefined,
        async *snapshot() {},
        restore: () => Promise.resolve(),
      }),
    });
    onTestFinished(() => node.stop());
    await node.ready();
    return node.status().clusterUid;
  });
  const silent = createServer((socket) => socket.on("error", () => undefined).resume());
  silent.listen(port, "127.0.0.4");
  onTestFinished(() => void silent.close());
  const name = `stale.test:${port}`;
  const write = async (link = new TcpClientLink({ secret })) => {
    await using client = RaftClient.connect({ endpoints: [name], link, timeoutMs: 30_000 });
    return await client.propose(Uint8Array.of(1));
  };
  return { name, secret, records, write, uids: await Promise.all(uids) };
}

describe("rule 92: a name with stale records (only Linux: needs several addresses on loopback)", () => {
  test("each new client skips the addresses that refuse it, are silent or are closed", async () => {
    const { records, write } = await neighbours();
    records.hosts = ["127.0.0.3", "127.0.0.4", "127.0.0.5", "127.0.0.1"];
    for (const written of await Promise.all(records.hosts.map(() => write())))
      expect(written).toMatchObject({ result: 1 });
  });

  test("a new client that two clusters accept names both, but a link that knows its cluster stays with it", async () => {
    const { name, secret, records, write, uids } = await neighbours();
    records.hosts = ["127.0.0.1"];
    const links = [new TcpClientLink({ secret }), new TcpClientLink({ secret })];
    for (const link of links) await link.connect(name, { onFrame() {}, onClose() {} });
    records.hosts.push("127.0.0.2");

    await expect(write()).rejects.toMatchObject({
      code: "RAFT_WRONG_CLUSTER",
      outcome: "rejected",
      message: expect.stringMatching(`(?=.*${uids[0]} at 127.0.0.1).*${uids[1]} at 127.0.0.2`),
    });
    for (const link of links) expect(await write(link)).toMatchObject({ result: 1 });
  });

  test("a refusal is final only if all addresses of a family agree", async () => {
    const { name, secret, records } = await neighbours();
    const connect = () =>
      new TcpClientLink({ secret }).connect(name, { onFrame() {}, onClose() {} });

    records.hosts = ["::1", "127.0.0.3"];
    await expect(connect()).rejects.toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED" });
    records.hosts = ["127.0.0.5", "127.0.0.3"];
    await expect(connect()).rejects.toMatchObject({
      code: "RAFT_CONNECTION_LOST",
      message: expect.stringContaining("does not accept this secret"),
    });
  });
});
