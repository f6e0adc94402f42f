/** Mistakes in a user's state machine or validators, which the types do not always show. */

import { expect, onTestFinished, test } from "vitest";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import { memoryStorage } from "../../../src/raft/index.ts";
import { storedChunks } from "../../../src/raft/node/snapshots/stored.ts";
import { Cluster } from "../../support/cluster.ts";
import { Journal } from "../../support/journal.ts";
import { identity } from "../storage/support.ts";

async function start(methods: object, options: object = {}) {
  const cluster = Cluster.prepare({ size: 1 });
  const { clock } = cluster;
  const parts = withClients(Object.assign(new Journal(), methods), { clock, ...options });
  const { node } = await cluster.boot("n1", undefined, { ...parts, snapshot: { everyEntries: 2 } });
  const client = RaftClient.connect(cluster.clientOptions());
  onTestFinished(() => clock.settle(client.close()).then(() => cluster.stop()));
  await clock.settle(node.ready());
  return { clock, node, client };
}

const refuse = (): never => {
  throw new Error("not valid");
};

test("an async checkCommand lets no command into the log, and ends no process", async () => {
  const { clock, node, client } = await start({ checkCommand: async () => refuse() });

  for (const caller of [node, client])
    await expect(clock.settle(caller.propose(Buffer.from("a")))).rejects.toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringContaining("checkCommand must be synchronous"),
    });
});

test.each([
  ["throws any error", refuse, "not valid"],
  ["is async", async () => refuse(), "parseQuery must be synchronous"],
])("a parseQuery that %s rejects only its read", async (_, parseQuery, text) => {
  const { clock, client } = await start({}, { parseQuery });

  await expect(clock.settle(client.read(1))).rejects.toMatchObject({
    code: "RAFT_QUERY_FAILED",
    message: expect.stringContaining(text),
  });
});

test("a snapshot from a plain generator works with clients, as it does without", async () => {
  const { clock, node, client } = await start({
    *snapshot() {
      yield Buffer.from("state");
    },
  });

  for (const text of "abcdef") await clock.settle(client.propose(Buffer.from(text)));
  await clock.advance(1000);

  expect(node.failure).toBeUndefined();
  expect(node.status().snapshotIndex).toBeGreaterThan(0);
});

test("restore gets buffers from each storage, so that its code cannot work with only one", async () => {
  const storage = memoryStorage();
  await storage.open(identity);
  onTestFinished(() => storage.close());
  await storage.stageChunk("s", 0, Buffer.from("state"));

  expect((await Array.fromAsync(storedChunks(storage, "s"))).join("")).toBe("state");
});
