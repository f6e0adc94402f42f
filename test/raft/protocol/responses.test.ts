import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import {
  decodeResponses,
  encodeResponses,
  MAX_ADDRESSES,
  MAX_CLIENT_FRAME_BYTES,
  PROTOCOL_VERSION,
} from "../../../src/raft/protocol/responses.ts";
import { packStatus, statusFrom, type RemoteStatus } from "../../../src/raft/protocol/status.ts";
import type { ClientResponse, ClusterInfo } from "../../../src/raft/protocol/responses.ts";

const id = fc.integer({ min: 0, max: 2 ** 40 });

const leader = fc.option(fc.record({ id: fc.string(), address: fc.string({ minLength: 1 }) }), {
  nil: undefined,
});

const error: fc.Arbitrary<RaftError> = fc
  .record({
    code: fc.constantFrom("RAFT_NOT_LEADER" as const, "RAFT_OVERLOADED" as const),
    message: fc.string(),
    outcome: fc.constantFrom("rejected" as const, "unknown" as const),
    leader,
  })
  .map(({ code, message, ...options }) => new RaftError(code, message, options));

const SENDER = { id: "n1", address: "n1:1", term: 1, spreadMs: 0 };

const response: fc.Arbitrary<ClientResponse | ClusterInfo> = fc.oneof(
  fc.record({
    type: fc.constant("done" as const),
    id,
    index: id,
    value: fc.constantFrom(null, "x", 3, [1, 2], true),
  }),
  fc.record({ type: fc.constant("failed" as const), id, error }),
  fc.record({
    type: fc.constant("cluster" as const),
    clusterUid: fc.string(),
    stateMachine: fc.string(),
    sender: fc.constant(SENDER),
    addresses: fc.array(fc.string(), { maxLength: MAX_ADDRESSES }),
  }),
);

const FAILED = { type: "failed", id: 1, code: "RAFT_NOT_LEADER", message: "text" };
const CLUSTER: ClusterInfo = {
  type: "cluster",
  clusterUid: "uid",
  addresses: ["n1:1"],
  stateMachine: "counter",
  sender: SENDER,
};
const MEMBER = {
  id: "n1",
  storageId: "6f2a91c0",
  address: "n1:1",
  learner: false,
  entriesBehind: 0,
  lastContactMs: undefined,
  stalled: false,
};
const STATUS: RemoteStatus = {
  id: "n1",
  address: "n1:1",
  clusterUid: "uid",
  stateMachine: "counter",
  role: "leader",
  currentTerm: 1,
  leaderHint: { id: "n1", address: "n1:1" },
  commitIndex: 5,
  lastApplied: 4,
  firstIndex: 1,
  lastIndex: 6,
  snapshotIndex: 0,
  members: [MEMBER],
  waitingFor: undefined,
  traffic: { writes: 1, writeMs: 2, reads: 3, readMs: 4 },
  disk: { usedBytes: 3e12, freeBytes: 4e12, reserveBytes: 5, availableBytes: -6 },
  space: "full",
};

test("responses are decoded to the same values in the same order, even from several frames", async () => {
  await fc.assert(
    fc.property(fc.array(response, { maxLength: 40 }), (responses) => {
      const decoded = [...encodeResponses(responses)].flatMap(decodeResponses);
      expect(decoded).toEqual(responses);
      for (const [n, each] of decoded.entries()) {
        const sent = responses[n];
        if (each.type !== "failed" || sent?.type !== "failed") continue;
        const { code, message, outcome, leader: hint } = each.error;
        expect({ code, message, outcome, hint }).toEqual({
          code: sent.error.code,
          message: sent.error.message,
          outcome: sent.error.outcome,
          hint: sent.error.leader,
        });
      }
    }),
  );
});

test("responses are sent in frames of at most 1024 items and 128 KiB, and larger ones in a frame of their own", () => {
  const small = Array.from({ length: 1000 }, (_, n) => done(n, 1));
  expect([...encodeResponses(small)]).toHaveLength(1);
  expect([...encodeResponses([...small, ...small])]).toHaveLength(2);
  expect([...encodeResponses([])]).toEqual([]);

  const large = Array.from({ length: 20 }, (_, n) => done(n, n === 7 ? 300_000 : 30_000));
  const frames = [...encodeResponses(large)];
  expect(frames.filter(({ length }) => length > 128 * 1024)).toHaveLength(1);
  expect(frames.flatMap(decodeResponses)).toMatchObject(large.map((each) => ({ id: each.id })));
});

test("decoding random bytes as responses throws RAFT_BAD_FRAME", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 50 }), (bytes) => {
      expect(() => decodeResponses(bytes)).toThrow(
        expect.objectContaining({ code: "RAFT_BAD_FRAME" }),
      );
    }),
  );
});

test("a frame of responses is rejected if its version, size, number of items or content is invalid", () => {
  const valid = [0, 1, 1, null];
  expect(decodeResponses(frameOf([FAILED, CLUSTER]))).toHaveLength(2);
  expect(decodeResponses(frameOf([valid]))).toEqual([
    { type: "done", id: 1, index: 1, value: null },
  ]);
  for (const wrong of [
    [0, 1, 1],
    [0, 1, -1, 0],
    [0, -1, 1, 0],
    [0, 0.5, 1, 0],
    [1, 1, [[1]]],
    { ...FAILED, outcome: "maybe" },
    { ...FAILED, leader: { id: "n1", address: "" } },
    { ...FAILED, code: 7 },
    { ...CLUSTER, clusterUid: 1 },
    { ...CLUSTER, stateMachine: undefined },
    { ...CLUSTER, addresses: [1] },
    { ...CLUSTER, addresses: Array.from({ length: MAX_ADDRESSES + 1 }, () => "a:1") },
    { type: "waiting", ids: [-1] },
    { type: "other" },
    null,
    [3, 1, 1, 1],
  ]) {
    expectRefusal(() => decodeResponses(frameOf([wrong])));
  }
  for (const wrong of [
    encode([7, [valid]]),
    encode(1),
    frameOf(),
    frameOf([]),
    frameOf(Array.from({ length: 1025 }, () => valid)),
    frameOf([valid], 0),
    new Uint8Array(MAX_CLIENT_FRAME_BYTES + 1),
  ]) {
    expectRefusal(() => decodeResponses(wrong));
  }
});

test("an error with an unknown code is decoded as RAFT_INTERNAL with its outcome", () => {
  const frame = frameOf([{ ...FAILED, id: 5, code: "RAFT_FROM_TOMORROW", outcome: "unknown" }]);
  expect(decodeResponses(frame)).toMatchObject([
    { id: 5, error: { code: "RAFT_INTERNAL", outcome: "unknown" } },
  ]);
});

test("a client ignores additional fields of a newer member", () => {
  expect(decodeResponses(frameOf([{ ...CLUSTER, added: 1 }]))).toMatchObject([CLUSTER]);
  const members = [{ ...MEMBER, space: "new level", added: 1 }];
  expect(statusFrom({ ...STATUS, members, disk: { ...STATUS.disk, added: 1 }, added: 1 })).toEqual(
    STATUS,
  );
});

test("a status is sent with whole milliseconds, and without the other fields of the node", () => {
  const status = { ...STATUS, traffic: { ...STATUS.traffic, writeMs: 2.4 }, votedFor: "n1" };
  expect(packStatus(status)).toEqual(STATUS);
});

test.each(
  [
    null,
    [],
    { ...STATUS, role: "king" },
    { ...STATUS, traffic: undefined },
    { ...STATUS, commitIndex: -1 },
    { ...STATUS, members: [{ ...MEMBER, learner: 0 }] },
  ].map((value) => ({ value })),
)("the invalid status number %# is rejected", ({ value }) => {
  expect(() => statusFrom(value)).toThrow("malformed status of a node");
});

test("the error for an invalid response does not repeat a large value", () => {
  const frame = frameOf([{ ...FAILED, id: "x".repeat(100_000) }]);
  expect(() => decodeResponses(frame)).toThrow(/^malformed response: .{1,300}$/);
});

test("the addresses of at most 32 members are sent to a client", () => {
  const addresses = Array.from({ length: 100 }, (_, n) => `n${n}:1`);
  const frames = [...encodeResponses([{ ...CLUSTER, addresses }])];
  expect(frames.flatMap(decodeResponses)).toEqual([
    { ...CLUSTER, addresses: addresses.slice(0, 32) },
  ]);
});

function done(number: number, bytes: number): ClientResponse {
  return { type: "done", id: number, index: 1, value: new Uint8Array(bytes) };
}

function frameOf(...fields: readonly unknown[]): Uint8Array {
  return encode([PROTOCOL_VERSION, ...fields]);
}

function expectRefusal(action: () => unknown): void {
  expect(action).toThrow(expect.objectContaining({ code: "RAFT_BAD_FRAME" }));
}
