/**
 * Tests values of the maximum size, which together exceed all queues of the connection. Uses TCP, because the limits of
 * its queues matter.
 */

import { expect, onTestFinished, test } from "vitest";
import { RaftNode } from "../../../../src/raft/index.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { kvStore } from "../../../../src/store/member/kv-store.ts";
import { MAX_VALUE_LENGTH } from "../../../../src/store/protocol/values.ts";
import { TcpClientLink } from "../../../../src/raft/transport/tcp-client.ts";
import { TcpTransport } from "../../../../src/raft/transport/tcp.ts";
import { MemoryDisk, memoryStorage } from "../../../../src/raft/storage/memory.ts";

test("64 values of 1 MiB are written, replaced and read concurrently", async () => {
  const transport = new TcpTransport({ listen: "127.0.0.1:0" });
  const node = await RaftNode.start({
    id: "n1",
    members: [{ id: "n1", address: "127.0.0.1:1" }],
    storage: memoryStorage(new MemoryDisk()),
    transport,
    ...kvStore(),
  });
  onTestFinished(() => node.stop());
  await node.waitForLeader();
  const client = Client.connect({
    endpoints: [transport.address ?? ""],
    link: new TcpClientLink(),
    timeoutMs: 60_000,
    // On a busy host the first answer can take seconds. The client would then write all values again, and the cluster does
    // not keep that many large results for a second answer.
    attemptTimeoutMs: 60_000,
  });
  onTestFinished(() => client.close());

  const keys = Array.from({ length: 64 }, (_, n) => `key ${n}`);
  const all = <Result>(call: (key: string, n: number) => Promise<Result>): Promise<Result[]> =>
    Promise.all(keys.map((key, n) => call(key, n)));
  await all((key, n) => client.put(key, new Uint8Array(MAX_VALUE_LENGTH).fill(n)));
  const replaced = await all((key) =>
    client.put(key, new Uint8Array(MAX_VALUE_LENGTH), { previous: true }),
  );
  const previousValues = replaced.map(({ previous }) => Buffer.from(previous?.value as Uint8Array));
  expect(previousValues.map((bytes) => bytes[0])).toEqual([...keys.keys()]);
  expect(previousValues.every((bytes) => bytes.length === MAX_VALUE_LENGTH)).toBe(true);
  const read = await all((key) => client.get(key));
  expect(read.map(({ modifiedIndex }) => modifiedIndex)).toEqual(
    replaced.map(({ index }) => index),
  );
});
