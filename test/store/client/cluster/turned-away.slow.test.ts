/** Tests the errors of a client that connects over TCP to a node or another program that does not serve it. */

import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createSocketServer, type AddressInfo, type Server } from "node:net";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import type { RaftError } from "../../../../src/raft/errors.ts";
import { RaftNode } from "../../../../src/raft/index.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { MemoryDisk, memoryStorage } from "../../../../src/raft/storage/memory.ts";
import { frameOf } from "../../../../src/raft/transport/frame.ts";
import { TcpClientLink } from "../../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../../src/raft/transport/tcp.ts";
import type { TcpClientLinkOptions } from "../../../../src/raft/transport/tcp-client.ts";
import { certificate, closeAll, TestNode } from "../../../raft/transport/fixtures.ts";

afterEach(closeAll);

/**
 * Returns the error of a first write. With the default deadline of 60 s, the test only passes if the write rejects
 * early.
 */
async function failedWrite(
  address: string,
  { timeoutMs = 60_000, ...options }: TcpClientLinkOptions & { timeoutMs?: number } = {},
): Promise<RaftError> {
  const link = new TcpClientLink(options);
  const client = Client.connect({ endpoints: [address], link, timeoutMs });
  onTestFinished(() => client.close());
  return client.put("k", "v").then(
    () => Promise.reject(new Error("the write succeeded")),
    (error: unknown) => error as RaftError,
  );
}

async function listening(server: Server): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(() => new Promise((resolve) => server.close(() => resolve())));
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe("reasons for which a write rejects at once", () => {
  test("a write rejects at once if the node was started without kvStore()", async () => {
    const transport = new TcpTransport({ listen: "127.0.0.1:0" });
    const node = await RaftNode.start({
      id: "n1",
      members: [{ id: "n1", address: "127.0.0.1:1" }],
      storage: memoryStorage(new MemoryDisk()),
      transport,
      stateMachine: {
        apply: () => [],
        query: () => 0,
        snapshot: noChunks,
        restore: async () => {},
      },
    });
    onTestFinished(() => node.stop());

    const error = await failedWrite(transport.address ?? "");

    expect(error).toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED", outcome: "rejected" });
    expect(error.message).toContain("n1 serves no clients: start it with the option onClient");
  });

  test("a write rejects at once if the node belongs to another cluster", async () => {
    const node = await TestNode.start("n1", { clusterName: "green" });
    const error = await failedWrite(node.address, { clusterName: "blue" });
    expect(error).toMatchObject({ code: "RAFT_WRONG_CLUSTER", outcome: "rejected" });
    expect(error.message).toContain("n1 belongs to cluster green, not blue");
  });

  test("a write rejects at once if the node has another protocol version", async () => {
    const refusal = JSON.stringify(["refused", "RAFT_HANDSHAKE_REFUSED", "wire version 99"]);
    const server = createSocketServer((socket) => {
      for (const part of frameOf([Buffer.from(refusal)]).parts) socket.write(part);
      socket.resume().end();
    });
    const error = await failedWrite(await listening(server));
    expect(error).toMatchObject({ code: "RAFT_HANDSHAKE_REFUSED", outcome: "rejected" });
    expect(error.message).toContain("wire version 99");
  });

  test("a write rejects at once if another application listens at the address", async () => {
    const error = await failedWrite(await listening(createServer()));
    expect(error).toMatchObject({ code: "RAFT_BAD_FRAME", outcome: "rejected" });
  });
});

describe("reasons that a timeout error names", () => {
  test("the timeout error says that the node has no room for another client", async () => {
    const node = await TestNode.start("n1", { maxClients: 1 });
    const first = new TcpClientLink();
    onTestFinished(() => first.close());
    await first.connect(node.address, { onFrame: () => undefined, onClose: () => undefined });
    const error = await failedWrite(node.address, { timeoutMs: 300 });
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    expect(error.message).toContain(`${node.address}: no room for more clients`);
  });

  test("the timeout error says that the node may require TLS", async () => {
    const node = await TestNode.start("n1", { tls: certificate("n1") });
    const error = await failedWrite(node.address, { timeoutMs: 300 });
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    expect(error.message).toMatch(/does it want a secret or a certificate\?$/);
  });

  test.each([{}, { tls: certificate("client") }])(
    "the error first suspects that a node has stopped if it resets the connection (%#)",
    async (credentials) => {
      // The kernel does this with the connections that a killed process has not accepted yet.
      const server = createSocketServer((socket) =>
        socket.once("data", () => socket.resetAndDestroy()),
      );
      onTestFinished(() => void server.close());
      await once(server.listen(0, "127.0.0.1"), "listening");
      const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
      const link = new TcpClientLink(credentials);
      onTestFinished(() => link.close());
      const handler = { onFrame: () => undefined, onClose: () => undefined };
      await expect(link.connect(address, handler)).rejects.toThrow(": has it stopped, ");
    },
  );

  test("the timeout error says that the node may not support TLS", async () => {
    const node = await TestNode.start("n1");
    const error = await failedWrite(node.address, { tls: certificate("client"), timeoutMs: 300 });
    expect(error).toMatchObject({ code: "RAFT_TIMEOUT", outcome: "rejected" });
    expect(error.message).toMatch(/does it not speak TLS\?$/);
  });
});

async function* noChunks(): AsyncGenerator<Uint8Array> {}
