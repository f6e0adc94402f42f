/** Tests of `SnapshotReceiver` with chunks that arrive late or out of order. */

import { expect, test } from "vitest";
import { SnapshotReceiver } from "../../../../src/raft/node/snapshots/incoming.ts";
import { memoryStorage } from "../../../../src/raft/storage/memory.ts";
import type { PeerMessage, SnapshotChunk } from "../../../../src/raft/interfaces/transport.ts";
import { snapshotAt } from "../../../core/support/say.ts";
import { BOUNDS } from "../../../../src/raft/util/bounds.ts";
import { systemClock } from "../../../../src/raft/interfaces/clock.ts";
import { silentLogger } from "../../../../src/raft/util/logging.ts";

function chunkOf(index: number, chunk: number, term = 3): SnapshotChunk {
  const snapshot = snapshotAt([2, index]);
  const data = Buffer.from([chunk]);
  return { type: "SnapshotChunk", from: "a", to: "b", term, snapshot, chunk, done: false, data };
}

/** Passes the chunks to a receiver one by one. Returns its responses as "index of the snapshot: next chunk". */
async function answersTo(...chunks: readonly SnapshotChunk[]): Promise<readonly string[]> {
  const storage = memoryStorage();
  await storage.open({ clusterName: "c", name: "b", stateMachine: "m", newStorageId: "s" });
  const answers: string[] = [];
  const staging: Promise<unknown>[] = [];
  const settings = {
    bounds: BOUNDS,
    storage,
    clock: systemClock,
    logger: silentLogger,
    transport: {
      send: (message: PeerMessage) => {
        if (message.type === "SnapshotChunkResponse")
          answers.push(`${message.snapshotId.split("-").at(-1)}: ${message.next}`);
      },
    },
  };
  const track = (task: Promise<unknown>): void => void staging.push(task);
  const node = { track, parts: { space: { canReceive: () => true } } };
  const stored = { drop: (id: string) => track(storage.dropSnapshot(id)) };
  const receiver = new SnapshotReceiver(settings as never, node as never, { stored } as never);
  for (const chunk of chunks) {
    const handle = (): void => receiver.onChunk(chunk, handle);
    handle();
    while (staging.length > 0) await Promise.all(staging.splice(0));
  }
  await storage.close();
  return answers;
}

test("a late chunk of an older snapshot does not discard the chunks of the current one", async () => {
  const answers = await answersTo(chunkOf(9, 0), chunkOf(9, 1), chunkOf(5, 0), chunkOf(9, 2));
  expect(answers).toEqual(["9: 1", "9: 2", "9: 3"]);
});

test("an unfinished snapshot is replaced by a newer one of the same leader, or by any of the next leader", async () => {
  const answers = await answersTo(
    chunkOf(5, 0),
    chunkOf(9, 0),
    chunkOf(5, 0, 4),
    chunkOf(5, 1, 4),
    chunkOf(9, 1),
  );
  expect(answers).toEqual(["5: 1", "9: 1", "5: 1", "5: 2", "9: 0"]);
});

test("rule 123: early chunks wait for their turn", async () => {
  const answers = await answersTo(...[0, 3, 2, 3, 1].map((chunk) => chunkOf(9, chunk)));
  expect(answers).toEqual(["9: 1", "9: 2", "9: 3", "9: 4"]);
});

test("rule 123: at most 32 chunks wait", async () => {
  const late = Array.from({ length: 40 }, (_, at) => chunkOf(9, 40 - at));
  expect((await answersTo(chunkOf(9, 0), ...late)).at(-1)).toBe("9: 33");
});
