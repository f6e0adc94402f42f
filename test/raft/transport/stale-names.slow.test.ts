/** A member reaches a connected peer although the name of this peer does not lead to it. */

import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import { closeAll, deliver, TestNode } from "./fixtures.ts";

const handler = { onFrame() {}, onClose() {} };

afterEach(closeAll);

/** Starts n1 and n2. n2 has dialled n1, and says that it has the host name `host`. */
async function connected(host: string) {
  const [n1, n2] = [await TestNode.start("n1"), await TestNode.start("n2")];
  const address = `${host}:${n2.port}`;
  Object.defineProperty(n2, "identity", { value: { ...n2.identity, address } });
  n2.join(n1);
  await deliver(n2, n1);
  return { n1, n2, address };
}

/** Lets `from` pass a new client on to n2. */
async function relayFrom(from: TestNode): Promise<void> {
  const link = new TcpClientLink();
  onTestFinished(() => link.close());
  await link.connect(from.address, handler);
  await from.transport.relay(await from.clients.until(), "n2", handler, AbortSignal.timeout(4000));
}

test("a client is passed on to a connected peer whose name is unknown", async () => {
  const { n1, n2, address } = await connected("n2.invalid");
  n1.join({ name: "n2", address });

  await relayFrom(n1);

  expect(n2.clients.items).toHaveLength(1);
});

test("a client is passed on to a connected peer whose former address is silent", async () => {
  const { n1, n2 } = await connected("127.0.0.1");
  const silent = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void silent.close());
  n1.join({ name: "n2", address: `127.0.0.1:${(silent.address() as AddressInfo).port}` });

  await relayFrom(n1);

  expect(n2.clients.items).toHaveLength(1);
});

test("a connected peer is identified although its name is unknown", async () => {
  const { n1, n2, address } = await connected("n2.invalid");

  const { nodeId } = await n1.transport.identify(address, AbortSignal.timeout(4000));

  expect(nodeId).toBe(n2.id);
});

test("another process at the IP address of a peer is not taken for this peer", async () => {
  const [n1, n2, n3] = [
    await TestNode.start("n1"),
    await TestNode.start("n2"),
    await TestNode.start("n3"),
  ];
  const address = `n2.invalid:${n3.port}`;
  Object.defineProperty(n2, "identity", { value: { ...n2.identity, address } });
  n2.join(n1);
  await deliver(n2, n1);

  await expect(n1.transport.identify(address, AbortSignal.timeout(1000))).rejects.toThrow(address);
});

test("a client is not passed on to another process with the name and the IP address of a peer", async () => {
  const [n1, n2, twin] = [
    await TestNode.start("n1"),
    await TestNode.start("n2"),
    await TestNode.start("n2", { store: "b" }),
  ];
  const address = `n2.invalid:${twin.port}`;
  Object.defineProperty(n2, "identity", { value: { ...n2.identity, address } });
  n2.join(n1);
  await deliver(n2, n1);
  n1.join({ name: "n2", address });

  await expect(relayFrom(n1)).rejects.toThrow(address);
});
