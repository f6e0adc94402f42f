import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MAX_CLIENT_FRAME_BYTES } from "../../../src/raft/protocol/responses.ts";
import {
  decodeRequests,
  encodeQuery,
  encodeRequests,
} from "../../../src/raft/protocol/requests.ts";
import type { ClientRequest, RequestBody } from "../../../src/raft/protocol/requests.ts";
import { encodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { isRaftError } from "../../../src/raft/errors.ts";
import { encode } from "../../../src/raft/codec/msgpack.ts";
import { range } from "../../store/support/histories.ts";
import { rawFrame, requestFrame } from "../../store/support/request-frame.ts";

const payload = fc.uint8Array({ maxLength: 50 });
const number = fc.integer({ min: 1, max: 2 ** 40 });
const sessionKey = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });

const sessionCommand = fc.oneof(
  fc.record({ type: fc.constant("plain" as const), payload }),
  fc.record({ type: fc.constant("open" as const), sessionKey }),
  fc.record({ type: fc.constant("close" as const), sessionKey, sessionId: number }),
  fc.record({
    type: fc.constant("command" as const),
    sessionKey,
    sessionId: number,
    sequence: number,
    lowestOutstanding: number,
    payload,
  }),
);

/** A request of a client, and the request that the node decodes. */
interface Sent {
  readonly body: RequestBody;
  readonly request: (id: number) => ClientRequest;
}

const sent: fc.Arbitrary<Sent> = fc.oneof(
  sessionCommand.map((command): Sent => {
    const bytes = Buffer.from(encodeSessionCommand(command));
    return {
      body: { type: "propose", command },
      request: (id) => ({ type: "propose", id, command: bytes }),
    };
  }),
  fc
    .oneof(
      fc.tuple(fc.constantFrom("read", "lease-read", "local-read"), range),
      fc.tuple(fc.constant("members"), fc.constantFrom(["cancel"], ["transfer", "n2", "n1"])),
    )
    .map(([type, query]): Sent => {
      const encoded = encode(query);
      const size = type === "members" ? {} : { bytes: encoded.length };
      return { body: { type, query: encoded }, request: (id) => ({ type, id, query, ...size }) };
    }),
  fc.constant<Sent>({ body: { type: "status" }, request: (id) => ({ type: "status", id }) }),
);

test("requests are decoded to the same values in the same order, even from several frames", async () => {
  const first = fc.integer({ min: 0, max: 2 ** 40 });
  await fc.assert(
    fc.property(fc.array(sent, { maxLength: 40 }), first, (asked, firstId) => {
      const requests = asked.map(({ request }, n) => request(firstId + n));
      const frames = encodeRequests(asked, firstId);
      expect(frames.flatMap(decodeRequests)).toEqual(requests);
      if (asked.length > 0) expect(frames).toEqual([requestFrame(requests)]);
    }),
  );
});

test("requests are sent in frames of at most 1024 items and 128 KiB, and larger ones in a frame of their own", () => {
  const small = Array.from({ length: 1000 }, () => ({ body: { type: "status" } as const }));
  expect(encodeRequests(small, 0)).toHaveLength(1);
  expect(encodeRequests([...small, ...small], 0).length).toBe(2);
  expect(encodeRequests([], 0)).toEqual([]);

  const large = Array.from({ length: 20 }, (_, n) => {
    const bytes = new Uint8Array(n === 7 ? 300_000 : 30_000);
    return { body: { type: "propose", command: { type: "plain", payload: bytes } } as const };
  });
  const frames = encodeRequests(large, 0);
  expect(frames.filter(({ length }) => length > 128 * 1024)).toHaveLength(1);
  expect(frames.flatMap(decodeRequests).map((each) => each.id)).toEqual([...large.keys()]);
});

test("a truncated frame of requests throws RAFT_BAD_FRAME, and an altered one throws it or is decoded", async () => {
  const damage = fc.record({ cut: fc.nat(60), at: fc.nat(300), byte: fc.nat(255) });
  await fc.assert(
    fc.property(fc.array(sent, { minLength: 1, maxLength: 5 }), damage, (asked, how) => {
      const [frame] = encodeRequests(asked, 0);
      if (frame === undefined) throw new TypeError("no frame");
      expectRefusal(() => decodeRequests(frame.subarray(0, -1 - (how.cut % frame.length))));
      const altered = Uint8Array.from(frame);
      altered[how.at % frame.length] = how.byte;
      expect(isDecodedOrRejected(altered)).toBe(true);
    }),
    { numRuns: 500 },
  );
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 50 }), (bytes) => {
      expectRefusal(() => decodeRequests(bytes));
    }),
  );
});

test("a frame of requests is rejected if its version, size, number of items or content is invalid", () => {
  const body = new Uint8Array();
  const status = { kind: 2, id: 1, body };
  expect(decodeRequests(rawFrame([status]))).toEqual([{ type: "status", id: 1 }]);
  for (const wrong of [
    rawFrame([status], { version: 7 }),
    rawFrame([]),
    rawFrame([status], { count: 2 }),
    rawFrame([status, status], { count: 1 }),
    rawFrame(Array.from({ length: 1025 }, () => status)),
    rawFrame([{ kind: 4, id: 1, body }]),
    rawFrame([{ kind: 2, id: 2 ** 53, body }]),
    rawFrame([{ kind: 0, id: 1, body }]),
    rawFrame([{ kind: 1, id: 1, body }]),
    rawFrame([{ kind: 1, id: 1, body: Uint8Array.of(0x92) }]),
    rawFrame([{ kind: 2, id: 1, body: Uint8Array.of(0) }]),
    new Uint8Array(MAX_CLIENT_FRAME_BYTES + 1),
  ]) {
    expectRefusal(() => decodeRequests(wrong));
  }
});

test("decoding stops if a frame contains more requests than announced or allowed", () => {
  const body = new Uint8Array();
  const status = { kind: 2, id: 1, body };
  const unknown = { kind: 4, id: 1, body };
  const full = Array.from({ length: 1024 }, () => status);
  expect(decodeRequests(rawFrame(full))).toHaveLength(1024);
  expect(() => decodeRequests(rawFrame([status, unknown], { count: 1 }))).toThrow(
    "more than the announced",
  );
  expect(() => decodeRequests(rawFrame([...full, unknown]))).toThrow("announces 1025");
});

test("a query is rejected if it is larger than 16 KiB, or if references make it much larger when decoded", () => {
  const text = encode("k".repeat(16 * 1024 - 3));
  expect(text).toHaveLength(16 * 1024);
  expect(decodeRequests(rawFrame([{ kind: 1, id: 1, body: text }]))).toHaveLength(1);
  expectRefusal(() =>
    decodeRequests(rawFrame([{ kind: 1, id: 1, body: encode("k".repeat(16 * 1024 - 2)) }])),
  );
  // Each level contains the previous one twice. It uses the references that msgpackr adds to MessagePack for structured
  // clones.
  const levels = Array.from({ length: 18 }, (_, n) => {
    const former = [0xd6, 0x70, 0, 0, 0, n - 1];
    return [0xd6, 0x69, 0, 0, 0, n, ...(n === 0 ? [0x90] : [0x92, ...former, ...former])];
  });
  const tree = Uint8Array.from([0xdc, 0, levels.length, ...levels.flat()]);
  for (const kind of [1, 3]) {
    expectRefusal(() => decodeRequests(rawFrame([{ kind, id: 1, body: tree }])));
  }
});

test("a query is rejected if it has one of msgpackr's own extensions", () => {
  const [set, error, record] = [0x73, 0x65, 0x72].map((type) => [0xd4, type, 0x40, 0x90]);
  for (const bytes of [set, error, record]) {
    const body = Uint8Array.from(bytes as number[]);
    expect(() => decodeRequests(rawFrame([{ kind: 1, id: 1, body }]))).toThrow(
      "malformed extension",
    );
  }
});

test("the client refuses a query that is too deep for a member", () => {
  const query: unknown = JSON.parse("[".repeat(501) + "]".repeat(501));

  expect(() => encodeQuery(query)).toThrow(
    expect.objectContaining({ code: "RAFT_INVALID_COMMAND" }),
  );
  expectRefusal(() => decodeRequests(rawFrame([{ kind: 1, id: 1, body: encode(query) }])));
});

/** Returns whether the frame is decoded or rejected with `RAFT_BAD_FRAME`. */
function isDecodedOrRejected(frame: Uint8Array): boolean {
  try {
    return decodeRequests(frame).every((each) => Number.isSafeInteger(each.id));
  } catch (refusal) {
    return isRaftError(refusal, "RAFT_BAD_FRAME");
  }
}

function expectRefusal(action: () => unknown): void {
  expect(action).toThrow(expect.objectContaining({ code: "RAFT_BAD_FRAME" }));
}
