import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encode } from "../../src/codec/msgpack.ts";
import { RaftError } from "../../src/errors.ts";
import {
  decodeResponses,
  encodeResponses,
  MAX_ADDRESSES,
  MAX_CLIENT_FRAME_BYTES,
} from "../../src/protocol/responses.ts";
import { statusFrom } from "../../src/protocol/status.ts";
import type { ClientResponse, ClusterInfo } from "../../src/protocol/responses.ts";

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
    addresses: fc.array(fc.string(), { maxLength: MAX_ADDRESSES }),
  }),
);

test("responses are decoded to the same values in the same order, even from several frames", () => {
  fc.assert(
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

test("decoding random bytes as responses throws RAFT_BAD_FRAME", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 50 }), (bytes) => {
      expect(() => decodeResponses(bytes)).toThrow(
        expect.objectContaining({ code: "RAFT_BAD_FRAME" }),
      );
    }),
  );
});

test("a frame of responses is rejected if its version, size, number of items or content is invalid", () => {
  const valid = [0, 1, 1, null];
  expect(decodeResponses(frameOf([valid]))).toEqual([
    { type: "done", id: 1, index: 1, value: null },
  ]);
  for (const wrong of [
    [0, 1, 1],
    [0, 1, -1, 0],
    [0, -1, 1, 0],
    [0, 0.5, 1, 0],
    [1, 1, "RAFT_NOT_LEADER", "text", "maybe", null],
    [1, 1, "RAFT_NOT_LEADER", "text", "rejected", ["n1", ""]],
    [1, 1, 7, "text", "rejected", null],
    [2, 1, []],
    [2, "uid", [1]],
    [2, "uid", Array.from({ length: MAX_ADDRESSES + 1 }, () => "a:1")],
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
  const frame = encode([9, [[1, 5, "RAFT_FROM_TOMORROW", "text", "unknown", null]]]);
  expect(decodeResponses(frame)).toMatchObject([
    { id: 5, error: { code: "RAFT_INTERNAL", outcome: "unknown" } },
  ]);
});

test("a client ignores additional fields of a newer member", () => {
  expect(decodeResponses(frameOf([[2, "uid", ["n1:1"], "counter", "new"]]))).toEqual([
    { type: "cluster", clusterUid: "uid", addresses: ["n1:1"], stateMachine: "counter" },
  ]);
  const member = ["n1", "6f2a91c0", "n1:1", false, 0, null];
  const status = ["n1", "n1:1", "leader", null, [member], 1, 5, 5, 1, 5, 0, null, "uid", null];
  const disk = [3e12, 4e12, 5, -6, "full"];
  const newer = [...status, [...disk, "new"], null, "new"];
  newer[4] = [[...member, "new"]];
  expect(statusFrom(newer)).toEqual(statusFrom([...status, disk]));
  expect(statusFrom(newer).disk).toEqual({
    usedBytes: 3e12,
    freeBytes: 4e12,
    reserveBytes: 5,
    roomBytes: -6,
  });
  expect(statusFrom(status).disk).toBeUndefined();
});

test("the addresses of at most 32 members are sent to a client", () => {
  const addresses = Array.from({ length: 100 }, (_, n) => `n${n}:1`);
  const frames = [...encodeResponses([{ type: "cluster", clusterUid: "uid", addresses }])];
  expect(frames.flatMap(decodeResponses)).toEqual([
    { type: "cluster", clusterUid: "uid", addresses: addresses.slice(0, 32) },
  ]);
});

function done(number: number, bytes: number): ClientResponse {
  return { type: "done", id: number, index: 1, value: new Uint8Array(bytes) };
}

function frameOf(...fields: readonly unknown[]): Uint8Array {
  return encode([9, ...fields]);
}

function expectRefusal(action: () => unknown): void {
  expect(action).toThrow(expect.objectContaining({ code: "RAFT_BAD_FRAME" }));
}
