/** The rate of a snapshot on lines with a long round trip or little bandwidth, in simulated time. */

import { expect, onTestFinished, test } from "vitest";
import { MAX_CHUNK_BYTES } from "../../../../src/raft/interfaces/storage.ts";
import type { PeerMessage } from "../../../../src/raft/interfaces/transport.ts";
import { Cluster } from "../../../support/cluster.ts";
import { Journal } from "../../../support/journal.ts";
import { bytes, Wire } from "../support/outcome.ts";

const ROUND_TRIP_MS = 20;

/** The first chunk travels in five pieces, before the window begins to grow. The times below leave out these round trips. */
const EXTRA_PIECES = 4;

interface Line {
  readonly chunks: number;
  readonly bytesPerMs?: number;
  readonly loses?: (message: PeerMessage) => boolean;
}

/** Starts n3, which needs a snapshot. All messages to it share one queue. */
async function startTransfer({ chunks, bytesPerMs = 125_000, loses }: Line) {
  const wire = new Wire();
  const ballast = { ballastBytes: 0 };
  const cluster = await Cluster.startWithout("n3", {
    policy: wire.policy,
    diskMs: () => 0.5,
    node: { snapshot: { everyEntries: 3, keepEntries: 0 } },
    // Only the state that is sent is large.
    machine: () => new Journal(ballast),
  });
  onTestFinished(() => cluster.stop());
  const { clock } = cluster;
  const leader = await cluster.leader();
  for (const text of "abcd") await clock.settle(leader.propose(bytes(text)));
  await clock.advance(1000);
  ballast.ballastBytes = (chunks - 1) * MAX_CHUNK_BYTES;

  const seen = { firstAt: Infinity, longestWaitMs: 0 };
  let isFreeAt = 0;
  wire.fate = (message, from, to) => {
    if (to !== "n3") return [from === "n3" ? ROUND_TRIP_MS / 2 : 0];
    const now = clock.now();
    const size = message.type === "SnapshotChunk" ? message.data.length : 0;
    if (size > 0) seen.firstAt = Math.min(seen.firstAt, now);
    isFreeAt = Math.max(isFreeAt, now) + size / bytesPerMs;
    if (message.type === "Heartbeat")
      seen.longestWaitMs = Math.max(seen.longestWaitMs, isFreeAt - now);
    return loses?.(message) === true ? [] : [isFreeAt - now + ROUND_TRIP_MS / 2];
  };
  const { machine } = await cluster.boot("n3");
  const finish = async (): Promise<number> => {
    await clock.until(() => machine.restored > 0, 60_000);
    return clock.now() - seen.firstAt - (EXTRA_PIECES + 1) * ROUND_TRIP_MS;
  };
  return { cluster, leader, wire, seen, finish };
}

function isChunk(message: PeerMessage, from: number, to = from): boolean {
  const chunk = message.type === "SnapshotChunk" ? message.chunk - EXTRA_PIECES : -1;
  return chunk >= from && chunk <= to;
}

test("rule 123: a snapshot is ten times as fast as with one chunk per round trip", async () => {
  const { wire, finish } = await startTransfer({ chunks: 256 });
  expect(await finish()).toBeLessThan((256 * ROUND_TRIP_MS) / 10);
  expect(wire.count("SnapshotChunk")).toBe(256 + EXTRA_PIECES);
});

test.each([
  [10_000, 100],
  [1000, 270],
  [400, 330],
])(
  "rule 123: on a line with %i bytes per ms, heartbeats wait less than %i ms",
  async (bytesPerMs, maxWaitMs) => {
    const { seen, finish } = await startTransfer({ chunks: 64, bytesPerMs });
    expect(await finish()).toBeLessThan((1.15 * 64 * MAX_CHUNK_BYTES) / bytesPerMs);
    expect(seen.longestWaitMs).toBeLessThan(maxWaitMs);
  },
);

test("rule 123: the loss of many chunks in a row costs one timeout", async () => {
  let losses = 20;
  const loses = (message: PeerMessage): boolean => isChunk(message, 70, 89) && losses-- > 0;
  const { finish } = await startTransfer({ chunks: 128, loses });
  expect(await finish()).toBeLessThan(500 + 40 * ROUND_TRIP_MS);
});

test("rule 123: chunks that wait are not written after the term has changed", async () => {
  const held: PeerMessage[] = [];
  const loses = (message: PeerMessage): boolean => isChunk(message, 70) && held.push(message) > 0;
  const { cluster, leader, wire } = await startTransfer({ chunks: 128, loses });
  await cluster.clock.until(() => held.length > 0);
  await cluster.clock.advance(100);
  const { transport, node } = cluster.server("n3");
  const [missing] = held;
  if (missing?.type !== "SnapshotChunk") throw new Error("no chunk was held back");
  const before = wire.count("SnapshotChunkResponse");

  // The new term arrives while the missing chunk is written.
  const { from, to, term } = missing;
  const response = { round: 0, promiseMs: 0, busy: false, ineligible: false, lastApplied: 0 };
  cluster.cutOff(leader.id);
  transport.receive({ type: "HeartbeatResponse", from, to, term: term + 1, ...response });
  transport.receive(missing);
  await cluster.clock.advance(10);

  expect(node.state.currentTerm).toBe(term + 1);
  expect(wire.count("SnapshotChunkResponse") - before).toBeLessThanOrEqual(2);
});

test("rule 123: a follower that has given up on its leader still accepts its chunks", async () => {
  let hasBegun = false;
  const loses = ({ type }: PeerMessage): boolean =>
    (hasBegun ||= type === "SnapshotChunk") && type === "Heartbeat";
  const { finish } = await startTransfer({ chunks: 4, bytesPerMs: 125, loses });
  expect(await finish()).toBeLessThan((4 * MAX_CHUNK_BYTES) / 125);
});
