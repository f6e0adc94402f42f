import { expect, test } from "vitest";
import type { SnapshotChunk } from "../../../src/raft/interfaces/transport.ts";
import { decodeMessage, encodeMessage } from "../../../src/raft/transport/messages.ts";

/** Returns a message whose encoded size depends on the length of one address. */
function chunkWithAddress(length: number): SnapshotChunk {
  const lengths = [...Array.from({ length: 9 }, () => 400), length];
  const configuration = {
    clusterUid: "uid",
    voters: lengths.map((size, at) => ({ id: `n${at}`, address: "a".repeat(size) })),
    votersOutgoing: [],
    learners: [],
  };
  return {
    type: "SnapshotChunk",
    from: "n1",
    to: "n2",
    term: 3,
    snapshot: {
      id: "s",
      lastIncluded: { term: 2, index: 5 },
      time: 7,
      configuration: { index: 1, configuration },
    },
    chunk: 2 ** 53 - 1,
    done: true,
    data: Buffer.from("data"),
  };
}

/** Size at which the buffer of a message grows. */
const BUFFER_BYTES = 4096;

test("a message is encoded correctly, whichever of its fields exceeds the buffer", () => {
  const otherBytes = (encodeMessage(chunkWithAddress(300))[0]?.length ?? 0) - 300;
  for (let size = BUFFER_BYTES - 16; size < BUFFER_BYTES + 16; size += 1) {
    const message = chunkWithAddress(size - otherBytes);
    const parts = encodeMessage(message);
    expect(parts[0]).toHaveLength(size);
    expect(decodeMessage(Buffer.concat(parts))).toEqual(message);
  }
});
